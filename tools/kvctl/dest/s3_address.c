#include "tools/kvctl/dest/s3_address.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "tools/kvctl/dest/backend.h"

static const char scheme[] = "s3://";

bool s3_is_location(const char *location)
{
    return strncasecmp(location, scheme, sizeof scheme - 1) == 0;
}

/* The first of the two that is set and not empty, or NULL. `second` may be NULL. */
static const char *variable(struct dest *d, const char *first, const char *second, enum kv_err *err)
{
    const char *name = first, *value = getenv(first);
    if ((value == NULL || value[0] == '\0') && second != NULL) value = getenv(name = second);
    if (value == NULL || value[0] == '\0') return NULL;
    for (const char *c = value; *c != '\0'; c++) {
        if ((uint8_t)*c > ' ' && (uint8_t)*c < 0x7f && *c != '"') continue;
        *err = dest_fail(d, KV_BAD_ARGUMENT, "",
                         "%s holds a blank, a quote, a line end or a character that is not ASCII", name);
        break;
    }
    return value;
}

/* Names are kept plain because versions of libcurl disagree on how to sign other characters. */
static enum kv_err location_split(struct dest *d, char bucket[DEST_NAME_BYTES], struct s3_address *out)
{
    const char *name = d->location + sizeof scheme - 1, *prefix = name + strcspn(name, "/");
    int bucket_size = snprintf(bucket, DEST_NAME_BYTES, "%.*s", (int)(prefix - name), name);
    if (bucket_size >= DEST_NAME_BYTES || !dest_name_is_valid(bucket))
        return dest_fail(d, KV_BAD_ARGUMENT, "", "expected s3://BUCKET/PREFIX; a server is named by AWS_ENDPOINT_URL");
    if (*prefix == '/') prefix++;
    size_t size = strlen(prefix);
    while (size > 0 && prefix[size - 1] == '/') size--;
    if (size == 0) return KV_OK;
    (void)snprintf(out->prefix, DEST_NAME_BYTES, "%.*s", (int)size, prefix);
    if (size >= DEST_NAME_BYTES || !dest_name_is_valid(out->prefix))
        return dest_fail(d, KV_BAD_ARGUMENT, "",
                         "a prefix is up to %d letters, digits, '-', '_', '.' and single '/', with no '.' after a '/'",
                         DEST_NAME_BYTES - 1);
    out->prefix[size] = '/';
    return KV_OK;
}

static enum kv_err url_make(struct dest *d, const char *endpoint, const char *bucket, struct s3_address *out)
{
    const char *domain = strncmp(out->region, "cn-", 3) == 0 ? "amazonaws.com.cn" : "amazonaws.com";
    int size;
    if (endpoint != NULL) {
        bool is_http = strncasecmp(endpoint, "https://", 8) == 0 || strncasecmp(endpoint, "http://", 7) == 0;
        if (!is_http || strpbrk(endpoint, "?#@") != NULL)
            return dest_fail(d, KV_BAD_ARGUMENT, "",
                             "AWS_ENDPOINT_URL must be https://HOST[:PORT] or http://HOST[:PORT]");
        bool has_slash = endpoint[strlen(endpoint) - 1] == '/';
        size = snprintf(out->bucket_url, S3_URL_BYTES, "%s%s%s", endpoint, has_slash ? "" : "/", bucket);
    } else if (strchr(bucket, '.') != NULL) { /* the certificate of AWS does not cover such a host */
        size = snprintf(out->bucket_url, S3_URL_BYTES, "https://s3.%s.%s/%s", out->region, domain, bucket);
    } else {
        size = snprintf(out->bucket_url, S3_URL_BYTES, "https://%s.s3.%s.%s", bucket, out->region, domain);
    }
    return size < S3_URL_BYTES ? KV_OK
                               : dest_fail(d, KV_BAD_ARGUMENT, "", "its URL is over %d bytes", S3_URL_BYTES - 1);
}

enum kv_err s3_address_read(struct dest *d, struct s3_address *out)
{
    assert(s3_is_location(d->location));
    char bucket[DEST_NAME_BYTES];
    enum kv_err err = KV_OK;
    const char *endpoint = variable(d, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", &err);
    *out = (struct s3_address){.ca_bundle = getenv("AWS_CA_BUNDLE")};
    out->region = variable(d, "AWS_REGION", "AWS_DEFAULT_REGION", &err);
    out->key = variable(d, "AWS_ACCESS_KEY_ID", NULL, &err);
    out->secret = variable(d, "AWS_SECRET_ACCESS_KEY", NULL, &err);
    out->token = variable(d, "AWS_SESSION_TOKEN", NULL, &err);
    if (out->ca_bundle != NULL && out->ca_bundle[0] == '\0') out->ca_bundle = NULL;
    if (out->region == NULL) out->region = "us-east-1";
    if (err == KV_OK) err = location_split(d, bucket, out);
    if (err != KV_OK) return err;
    if (out->key == NULL || out->secret == NULL)
        return dest_fail(d, KV_BAD_ARGUMENT, "",
                         "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; kvctl reads no profile");
    if (!dest_name_is_valid(out->region) || strpbrk(out->region, "./") != NULL)
        return dest_fail(d, KV_BAD_ARGUMENT, "", "AWS_REGION must be a name such as eu-west-1");
    return url_make(d, endpoint, bucket, out);
}
