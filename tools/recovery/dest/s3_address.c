#include "tools/recovery/dest/s3_address.h"

#include <stdio.h>
#include <strings.h>

#include "tools/recovery/dest/backend.h"

static const char scheme[] = "s3://";

bool s3_is_location(const char *location)
{
    return strncasecmp(location, scheme, sizeof scheme - 1) == 0;
}

bool s3_is_plain(const char *text)
{
    for (const char *c = text; *c != '\0'; c++)
        if ((uint8_t)*c <= ' ' || (uint8_t)*c >= 0x7f || *c == '"') return false;
    return true;
}

/* The first of the two that is set and not empty, or NULL. `second` may be NULL. */
static const char *variable(struct dest *d, const char *first, const char *second, enum kv_err *err)
{
    const char *name = aws_variable(first) != NULL || second == NULL ? first : second, *value = aws_variable(name);
    if (value != NULL && !s3_is_plain(value))
        *err = dest_fail(d, KV_BAD_ARGUMENT, "",
                         "%s holds a blank, a quote, a line end or a character that is not ASCII", name);
    return value;
}

static bool is_http(const char *url)
{
    return (strncasecmp(url, "https://", 8) == 0 || strncasecmp(url, "http://", 7) == 0) && s3_is_plain(url) &&
           strpbrk(url, "#@") == NULL;
}

static const char *domain_of(const char *region)
{
    return strncmp(region, "cn-", 3) == 0 ? "amazonaws.com.cn" : "amazonaws.com";
}

/* ---- the bucket ---- */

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
    const char *domain = domain_of(out->region);
    int size;
    if (endpoint != NULL) {
        if (!is_http(endpoint) || strchr(endpoint, '?') != NULL)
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

/* ---- the source of credentials ---- */

static enum kv_err source_url_set(struct dest *d, const char *variable_name, const char *url, struct s3_address *out)
{
    if (is_http(url) && snprintf(out->source_url, S3_URL_BYTES, "%s", url) < S3_URL_BYTES) return KV_OK;
    return dest_fail(d, KV_BAD_ARGUMENT, "", "%s must be an http:// or https:// URL of under %d bytes", variable_name,
                     S3_URL_BYTES);
}

/* The token of another store's user must not go to AWS. */
static enum kv_err token_service_find(struct dest *d, bool is_aws, struct s3_address *out)
{
    enum kv_err err = KV_OK;
    const char *url = variable(d, "AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL", &err);
    if (err != KV_OK) return err;
    if (out->profile.role_arn == NULL)
        return dest_fail(d, KV_BAD_ARGUMENT, "", "a web identity token needs AWS_ROLE_ARN, or role_arn in its profile");
    if (url == NULL) url = out->profile.endpoint_url;
    if (url != NULL) return source_url_set(d, "AWS_ENDPOINT_URL_STS", url, out);
    if (!is_aws)
        return dest_fail(d, KV_BAD_ARGUMENT, "", "with AWS_ENDPOINT_URL_S3, a web identity needs AWS_ENDPOINT_URL_STS");
    (void)snprintf(out->source_url, S3_URL_BYTES, "https://sts.%s.%s/", out->region, domain_of(out->region));
    return KV_OK;
}

/* A relative URI names no host, and kvctl contacts only addresses that it was given. */
static enum kv_err container_find(struct dest *d, struct s3_address *out)
{
    const char *url = aws_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    out->source = AWS_SOURCE_CONTAINER;
    if (url != NULL) return source_url_set(d, "AWS_CONTAINER_CREDENTIALS_FULL_URI", url, out);
    if (aws_variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != NULL)
        return dest_fail(
            d, KV_BAD_ARGUMENT, "",
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI names no host; next, on ECS: export "
            "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://169.254.170.2$AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    return dest_fail(d, KV_BAD_ARGUMENT, "",
                     "there are no credentials; next: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
                     "AWS_WEB_IDENTITY_TOKEN_FILE, AWS_PROFILE or AWS_CONTAINER_CREDENTIALS_FULL_URI");
}

/* A profile that kvctl cannot follow is refused, since the next source would be another identity. */
static enum kv_err profile_choose(struct dest *d, struct s3_address *out)
{
    const struct aws_profile *p = &out->profile;
    if (p->web_identity_token_file != NULL) out->source = AWS_SOURCE_WEB_IDENTITY;
    else if (p->role_arn != NULL || p->sso_account_id != NULL)
        return dest_fail(d, KV_BAD_ARGUMENT, "",
                         "profile %s assumes a role or uses SSO; next: use another profile with credential_process = "
                         "aws configure export-credentials --profile %s",
                         p->name, p->name);
    else if (p->aws_access_key_id != NULL) out->source = AWS_SOURCE_PROFILE_KEYS;
    else if (p->credential_process != NULL) out->source = AWS_SOURCE_PROCESS;
    else return container_find(d, out);
    return KV_OK;
}

/* The order is that of AWS's own tools. */
static enum kv_err source_choose(struct dest *d, struct s3_address *out)
{
    enum kv_err err = KV_OK;
    const char *key = variable(d, "AWS_ACCESS_KEY_ID", NULL, &err);
    const char *secret = variable(d, "AWS_SECRET_ACCESS_KEY", NULL, &err);
    (void)variable(d, "AWS_SESSION_TOKEN", NULL, &err);
    if (err == KV_OK && (key == NULL) != (secret == NULL))
        err = dest_fail(d, KV_BAD_ARGUMENT, "", "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither");
    out->source = AWS_SOURCE_VARIABLES;
    if (err != KV_OK || key != NULL) return err;
    const char *token_file = aws_variable("AWS_WEB_IDENTITY_TOKEN_FILE");
    if (token_file == NULL) return profile_choose(d, out);
    out->source = AWS_SOURCE_WEB_IDENTITY;
    out->profile.web_identity_token_file = token_file;
    out->profile.role_arn = aws_variable("AWS_ROLE_ARN");
    out->profile.role_session_name = aws_variable("AWS_ROLE_SESSION_NAME");
    return KV_OK;
}

enum kv_err s3_address_read(struct dest *d, struct s3_address *out)
{
    assert(s3_is_location(d->location));
    char bucket[DEST_NAME_BYTES];
    const struct aws_profile *p = &out->profile;
    enum kv_err err = KV_OK;
    const char *endpoint = variable(d, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", &err);
    *out = (struct s3_address){.ca_bundle = aws_variable("AWS_CA_BUNDLE")};
    out->region = variable(d, "AWS_REGION", "AWS_DEFAULT_REGION", &err);
    if (err == KV_OK) err = location_split(d, bucket, out);
    if (err == KV_OK) err = aws_profile_read(d, &out->arena, &out->profile);
    if (err == KV_OK) err = source_choose(d, out);
    if (err != KV_OK) return err;
    if (endpoint == NULL && p->services != NULL)
        return dest_fail(d, KV_BAD_ARGUMENT, "",
                         "profile %s has `services`, which kvctl does not read; next: set AWS_ENDPOINT_URL_S3",
                         p->name);
    if (endpoint == NULL) endpoint = p->endpoint_url;
    if (out->ca_bundle == NULL) out->ca_bundle = p->ca_bundle;
    if (out->region == NULL) out->region = p->region != NULL ? p->region : "us-east-1";
    if (!dest_name_is_valid(out->region) || strpbrk(out->region, "./") != NULL)
        return dest_fail(d, KV_BAD_ARGUMENT, "", "AWS_REGION must be a name such as eu-west-1");
    err = url_make(d, endpoint, bucket, out);
    return err == KV_OK && out->source == AWS_SOURCE_WEB_IDENTITY ? token_service_find(d, endpoint == NULL, out) : err;
}

void s3_address_free(struct s3_address *a)
{
    kv_arena_free(&a->arena);
}
