#include <inttypes.h>
#include <openssl/evp.h>
#include <sodium.h>
#include <stdlib.h>
#include <unistd.h>

#include "tools/recovery/dest/aws_credentials.h"
#include "tools/recovery/dest/backend.h"
#include "tools/recovery/dest/libcurl.h"
#include "tools/recovery/dest/s3_reply.h"

/* A dest in an S3 bucket. libcurl signs the requests. Old versions sign the query as it stands, so it is written
 * sorted and escaped. They also sign a header that is given only to remove it, so none is. Redirects are not followed:
 * credentials go to the one endpoint. */
enum {
    STALL_SECONDS = 15,       /* an attempt ends if, for this long, ... */
    STALL_BYTES_PER_S = 1024, /* ... it moves less than this */
    BACKOFF_MS_MIN = 50,
    BACKOFF_MS_MAX = 1000,
    FIRST_CONTACT_ATTEMPTS = 3, /* a store that has never answered is more often misspelt than down */
    DOCUMENT_BYTES_MAX = 16 << 20,
    EMPTY_PAGES_MAX = 1000,
};

struct s3 {
    struct s3_address address;
    CURL *curl; /* keeps the connection */
    struct aws_credentials credentials;
    bool has_answered;
    char curl_error[CURL_ERROR_SIZE];
};

struct request {
    const char *method, *name; /* "": the bucket */
    const char *query;         /* NULL: none */
    struct kv_slice body;
    bool is_exclusive;
    const struct dest_range *range;
    struct kv_buf *out; /* the body of the answer */
    size_t out_bytes_max;
    char hash[2 * crypto_hash_sha256_BYTES + 1]; /* of the body, in hex */
    const char *checksum_name;                   /* NULL: it has no body */
    char checksum[sodium_base64_ENCODED_LEN(EVP_MAX_MD_SIZE, sodium_base64_VARIANT_ORIGINAL)];

    /* of the last attempt */
    CURLcode result;
    long status;
    bool is_too_big;
};

static enum kv_err s3_open(struct dest *d, const struct dest_options *)
{
    struct s3 *s = d->state = calloc(1, sizeof *s);
    if (s == NULL) return dest_fail(d, KV_NO_MEMORY, "", "out of memory");
    enum kv_err err = s3_address_read(d, &s->address);
    if (err != KV_OK) return err;
    const char *why = libcurl_load();
    if (why != NULL) return dest_fail(d, KV_IO, "", "S3 needs libcurl 7.75 or later: %s", why);
    s->curl = libcurl.easy_init();
    return s->curl != NULL ? KV_OK : dest_fail(d, KV_NO_MEMORY, "", "libcurl does not start");
}

static void s3_close(struct dest *d)
{
    struct s3 *s = d->state;
    if (s->curl != NULL) libcurl.easy_cleanup(s->curl);
    s3_address_free(&s->address);
    sodium_memzero(&s->credentials, sizeof s->credentials);
    free(s);
}

/* ---- one request ---- */

static size_t answer_add(char *bytes, size_t one, size_t size, void *context)
{
    (void)one;
    struct request *r = context;
    r->is_too_big = r->out->size + size > r->out_bytes_max;
    if (!r->is_too_big) kv_buf_append(r->out, bytes, size);
    return r->is_too_big || r->out->failed ? 0 : size;
}

static int transfer_tick(void *context, curl_off_t to_get, curl_off_t got, curl_off_t to_send, curl_off_t sent)
{
    (void)to_get;
    (void)got;
    (void)to_send;
    (void)sent;
    return dest_goes_on(context) ? 0 : 1;
}

static bool header_add(struct curl_slist **list, const char *name, const char *value)
{
    struct kv_buf line = {0};
    kv_buf_printf(&line, "%s: %s%c", name, value, 0);
    struct curl_slist *longer = line.failed ? NULL : libcurl.slist_append(*list, (const char *)line.data);
    kv_buf_free(&line);
    if (longer != NULL) *list = longer;
    return longer != NULL;
}

/* The store compares the body with its signed hash, so it keeps nothing that was damaged on the way. Object Lock also
 * demands a checksum. Every store knows Content-MD5, so the newer header is sent only where a policy forbids MD5. */
static void body_digest(struct request *r)
{
    uint8_t sha256[crypto_hash_sha256_BYTES], md5[EVP_MAX_MD_SIZE];
    unsigned md5_size = 0;
    if (r->body.size == 0 || EVP_Digest(r->body.data, r->body.size, sha256, NULL, EVP_sha256(), NULL) != 1)
        crypto_hash_sha256(sha256, r->body.data, r->body.size); /* It is slower, but cannot fail. */
    (void)sodium_bin2hex(r->hash, sizeof r->hash, sha256, sizeof sha256);
    if (r->body.data == NULL) return;
    bool has_md5 = EVP_Digest(r->body.data, r->body.size, md5, &md5_size, EVP_md5(), NULL) == 1;
    r->checksum_name = has_md5 ? "Content-MD5" : "x-amz-checksum-sha256";
    (void)sodium_bin2base64(r->checksum, sizeof r->checksum, has_md5 ? md5 : sha256, has_md5 ? md5_size : sizeof sha256,
                            sodium_base64_VARIANT_ORIGINAL);
}

static bool headers_make(const struct s3 *s, const struct request *r, struct curl_slist **list)
{
    const char *token = s->credentials.token;
    return header_add(list, "x-amz-content-sha256", r->hash) &&
           (token[0] == '\0' || header_add(list, "x-amz-security-token", token)) &&
           (r->body.data == NULL || header_add(list, "Content-Type", "application/octet-stream")) &&
           (r->checksum_name == NULL || header_add(list, r->checksum_name, r->checksum)) &&
           (!r->is_exclusive || header_add(list, "If-None-Match", "*"));
}

static bool options_set(struct dest *d, struct request *r, const char *url, struct curl_slist *headers)
{
    struct s3 *s = d->state;
    CURL *c = s->curl;
    char signing[DEST_NAME_BYTES + 16], range[48];
    long stall_seconds = d->patience_ms / 1000 < STALL_SECONDS ? d->patience_ms / 1000 + 1 : STALL_SECONDS;
    (void)snprintf(signing, sizeof signing, "aws:amz:%s:s3", s->address.region);
    libcurl.easy_reset(c);
#define SET(option, value) (libcurl.easy_setopt(c, CURLOPT_##option, value) == CURLE_OK)
    bool ok = SET(URL, url) && SET(CUSTOMREQUEST, r->method) && SET(HTTPHEADER, headers) && SET(AWS_SIGV4, signing) &&
              SET(USERNAME, s->credentials.key) && SET(PASSWORD, s->credentials.secret) && SET(NOSIGNAL, 1L) &&
              SET(ERRORBUFFER, s->curl_error) && SET(WRITEFUNCTION, answer_add) && SET(WRITEDATA, r) &&
              SET(XFERINFOFUNCTION, transfer_tick) && SET(XFERINFODATA, d) && SET(NOPROGRESS, 0L) &&
              SET(CONNECTTIMEOUT, stall_seconds) && SET(LOW_SPEED_TIME, stall_seconds) &&
              SET(LOW_SPEED_LIMIT, (long)STALL_BYTES_PER_S) && SET(HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    if (ok && s->address.ca_bundle != NULL) ok = SET(CAINFO, s->address.ca_bundle);
    if (ok && r->body.data != NULL)
        ok = SET(POSTFIELDSIZE_LARGE, (curl_off_t)r->body.size) && SET(POSTFIELDS, (const char *)r->body.data);
    if (ok && r->range != NULL) {
        (void)snprintf(range, sizeof range, "%" PRIu64 "-%" PRIu64, r->range->offset,
                       r->range->offset + r->range->size - 1);
        ok = SET(RANGE, range);
    }
#undef SET
    return ok;
}

static enum kv_err transfer_explain(struct dest *d, const struct request *r)
{
    const struct s3 *s = d->state;
    if (r->result == CURLE_ABORTED_BY_CALLBACK) return dest_fail(d, KV_CLOSED, r->name, "interrupted");
    if (r->is_too_big) return dest_fail(d, KV_TOO_BIG, r->name, "the answer is over %zu MiB", r->out_bytes_max >> 20);
    if (r->out->failed || r->result == CURLE_OUT_OF_MEMORY) return dest_fail(d, KV_NO_MEMORY, r->name, "out of memory");
    bool is_lasting = r->result == CURLE_URL_MALFORMAT || r->result == CURLE_UNSUPPORTED_PROTOCOL ||
                      r->result == CURLE_PEER_FAILED_VERIFICATION || r->result == CURLE_SSL_CACERT_BADFILE;
    return dest_fail(d, is_lasting ? KV_IO : KV_UNAVAILABLE, r->name, "%s: %s", s->address.bucket_url,
                     s->curl_error[0] != '\0' ? s->curl_error : libcurl.easy_strerror(r->result));
}

static bool is_method(const struct request *r, const char *method)
{
    return strcmp(r->method, method) == 0;
}

static bool is_expiry(const char *code)
{
    return strcmp(code, "ExpiredToken") == 0 || strcmp(code, "TokenRefreshRequired") == 0;
}

/* Stores send one code with different statuses: a full quota is a 400 from MinIO, and a 403 from Ceph. So the status
 * decides only for a code that is not listed. A row also matches the end of a code, since stores add prefixes. */
static const struct {
    const char *code;
    enum kv_err err;
} refusals[] = {
    {"QuotaExceeded", KV_IO},
    {"CapExceeded", KV_IO},
    {"StorageFull", KV_IO},
    {"InsufficientCapacity", KV_IO},
    {"InsufficientStorage", KV_IO},
    {"ExpiredToken", KV_DENIED},
    {"TokenRefreshRequired", KV_DENIED},
    {"InvalidToken", KV_DENIED},
    {"SlowDown", KV_UNAVAILABLE},
    {"TooManyRequests", KV_UNAVAILABLE},
    {"RequestLimitExceeded", KV_UNAVAILABLE},
    {"RequestTimeout", KV_UNAVAILABLE},
    {"RequestTimeTooSkewed", KV_UNAVAILABLE},
    {"OperationAborted", KV_UNAVAILABLE},
    {"ConditionalRequestConflict", KV_UNAVAILABLE},
    {"BadDigest", KV_UNAVAILABLE},
    {"XAmzContentSHA256Mismatch", KV_UNAVAILABLE},
};

/* KV_UNAVAILABLE: worth another attempt. KV_IO: it lasts, as when the store is full. */
static enum kv_err refusal_classify(const struct request *r, const char *code)
{
    long status = r->status;
    for (size_t i = 0; i < sizeof refusals / sizeof refusals[0] && status != 429; i++) {
        size_t size = strlen(refusals[i].code);
        if (strlen(code) >= size && strcmp(code + strlen(code) - size, refusals[i].code) == 0) return refusals[i].err;
    }
    bool is_unknown = status == 501 || strcmp(code, "NotImplemented") == 0;
    if (status == 401 || status == 403) return KV_DENIED;
    if (is_method(r, "DELETE") && (is_unknown || status == 405)) return KV_DENIED;
    if (is_unknown) return r->is_exclusive ? KV_VERSION : KV_IO;
    return (status >= 500 && status != 507) || status == 408 || status == 429 ? KV_UNAVAILABLE : KV_IO;
}

static const char *refusal_advice(const struct request *r, const char *code, enum kv_err err)
{
    if (r->status >= 300 && r->status < 400) return "; next: check AWS_REGION and AWS_ENDPOINT_URL";
    if (err == KV_VERSION) return "; it takes no If-None-Match, so it cannot keep two writers apart";
    if (is_expiry(code)) return "; the credentials have expired; next: give new ones, or a source that renews them";
    if (strcmp(code, "RequestTimeTooSkewed") == 0) return "; next: set this machine's clock";
    if (strcmp(code, "AccessDenied") != 0) return "";
    if (is_method(r, "PUT")) return "; this needs the right s3:PutObject";
    if (is_method(r, "DELETE")) return "; this needs the right s3:DeleteObject";
    return r->query != NULL ? "; this needs the right s3:ListBucket" : "; this needs the right s3:GetObject";
}

static enum kv_err status_explain(struct dest *d, const struct request *r)
{
    long status = r->status;
    if (status >= 200 && status < 300) return KV_OK;
    if (status == 412 && r->is_exclusive) return KV_CONFLICT;
    if (status == 416 && r->range != NULL) {
        kv_buf_clear(r->out);
        return KV_OK;
    }
    struct s3_reply reply;
    s3_reply_parse(&reply, kv_buf_slice(r->out));
    enum kv_err err = refusal_classify(r, reply.code);
    if (status == 404 && strcmp(reply.code, "NoSuchKey") == 0 && r->name[0] != '\0')
        err = dest_fail(d, KV_NOT_FOUND, r->name, "it is missing");
    else
        (void)dest_fail(d, err, r->name, "the store answers %ld %.60s%s%.200s%s", status, reply.code,
                        reply.message[0] != '\0' ? ": " : "", reply.message, refusal_advice(r, reply.code, err));
    s3_reply_free(&reply);
    return err;
}

static enum kv_err attempt_send(struct dest *d, struct request *r, const char *url)
{
    struct s3 *s = d->state;
    struct curl_slist *headers = NULL;
    enum kv_err err;
    kv_buf_clear(r->out);
    if (!headers_make(s, r, &headers)) {
        err = dest_fail(d, KV_NO_MEMORY, r->name, "out of memory");
    } else if (!options_set(d, r, url, headers)) {
        err = dest_fail(d, KV_IO, r->name, "S3 needs libcurl 7.75 or later");
    } else {
        r->result = libcurl.easy_perform(s->curl);
        (void)libcurl.easy_getinfo(s->curl, CURLINFO_RESPONSE_CODE, &r->status);
        s->has_answered |= r->status != 0;
        err = r->result == CURLE_OK ? status_explain(d, r) : transfer_explain(d, r);
    }
    libcurl.slist_free_all(headers);
    return err;
}

/* Stores name expired credentials in many ways, so any refusal is answered with new ones, once. */
static enum kv_err attempt_run(struct dest *d, struct request *r, const char *url)
{
    struct s3 *s = d->state;
    enum kv_err err = aws_credentials_get(d, &s->address, false, &s->credentials);
    if (err != KV_OK) return err;
    err = attempt_send(d, r, url);
    if (err != KV_DENIED || s->address.source == AWS_SOURCE_VARIABLES) return err;
    err = aws_credentials_get(d, &s->address, true, &s->credentials);
    return err == KV_OK ? attempt_send(d, r, url) : err;
}

static enum kv_err attempts_run(struct dest *d, struct request *r, const char *url)
{
    const struct s3 *s = d->state;
    uint64_t deadline_ms = dest_now_ms() + d->patience_ms;
    for (uint32_t backoff_ms = BACKOFF_MS_MIN, count = 1;; backoff_ms *= 2, count++) {
        enum kv_err err = attempt_run(d, r, url);
        if (err != KV_UNAVAILABLE || (!s->has_answered && count == FIRST_CONTACT_ATTEMPTS)) return err;
        if (count > 1 && dest_now_ms() >= deadline_ms) return err; /* a long transfer gets a second attempt too */
        if (backoff_ms > BACKOFF_MS_MAX) backoff_ms = BACKOFF_MS_MAX;
        (void)usleep(1000 * (backoff_ms / 2 + randombytes_uniform(backoff_ms / 2)));
        if (!dest_goes_on(d)) return dest_fail(d, KV_CLOSED, r->name, "interrupted");
    }
}

static enum kv_err request_run(struct dest *d, struct request *r)
{
    const struct s3 *s = d->state;
    struct kv_buf url = {0}, unused = {0};
    if (r->out == NULL) r->out = &unused;
    if (r->out_bytes_max < DOCUMENT_BYTES_MAX) r->out_bytes_max = DOCUMENT_BYTES_MAX;
    if (r->query != NULL) kv_buf_printf(&url, "%s/?%s%c", s->address.bucket_url, r->query, 0);
    else kv_buf_printf(&url, "%s/%s%s%c", s->address.bucket_url, s->address.prefix, r->name, 0);
    body_digest(r);
    enum kv_err err =
        url.failed ? dest_fail(d, KV_NO_MEMORY, r->name, "out of memory") : attempts_run(d, r, (const char *)url.data);
    if (r->out == &unused) r->out = NULL;
    kv_buf_free(&url);
    kv_buf_free(&unused);
    return err;
}

/* ---- objects ---- */

static enum kv_err s3_write(struct dest *d, const char *name, struct kv_slice bytes, bool is_exclusive)
{
    struct request r = {.method = "PUT", .name = name, .is_exclusive = is_exclusive};
    r.body = bytes.size > 0 ? bytes : kv_str("");
    return request_run(d, &r);
}

static enum kv_err s3_read(struct dest *d, const char *name, const struct dest_range *range, struct kv_buf *out)
{
    struct request r = {.method = "GET", .name = name, .range = range, .out = out};
    r.out_bytes_max = range != NULL ? range->size : DEST_STORED_BYTES_MAX;
    enum kv_err err = request_run(d, &r);
    if (err != KV_OK || range == NULL) return err;
    bool is_range = out->size <= range->size && (r.status != 200 || range->offset == 0);
    return is_range ? KV_OK : dest_fail(d, KV_IO, name, "the store ignores the range that it was asked for");
}

static enum kv_err s3_remove(struct dest *d, const char *name)
{
    enum kv_err err = request_run(d, &(struct request){.method = "DELETE", .name = name});
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* ---- listing ---- */

static void escaped_add(const struct s3 *s, struct kv_buf *query, const char *text)
{
    char *escaped = libcurl.easy_escape(s->curl, text, 0);
    if (escaped == NULL) query->failed = true;
    else kv_buf_append_text(query, escaped);
    libcurl.free(escaped);
}

/* False: asking on would give the same page for ever. */
static bool page_advances(const struct s3_reply *page, const struct s3_reply *last)
{
    if (page->is_truncated && (page->token[0] == '\0' || strcmp(page->token, last->token) == 0)) return false;
    return page->object_count == 0 || last->object_count == 0 ||
           strcmp(page->objects[0].name, last->objects[last->object_count - 1].name) > 0;
}

/* Replaces *page with the next one, which begins after its last key. Only an empty page needs its token: tokens may
 * hold a '+', which libcurl 8.14 signs wrongly. */
static enum kv_err page_next(struct dest *d, const struct dest_listing *l, struct s3_reply *page)
{
    const struct s3 *s = d->state;
    struct kv_buf query = {0}, body = {0};
    struct s3_reply last = *page;
    if (last.is_truncated && last.object_count == 0) {
        kv_buf_append_text(&query, "continuation-token=");
        escaped_add(s, &query, last.token);
        kv_buf_append_text(&query, "&");
    }
    kv_buf_append_text(&query, "list-type=2&prefix=");
    escaped_add(s, &query, s->address.prefix);
    escaped_add(s, &query, l->prefix);
    if (last.object_count > 0) {
        kv_buf_append_text(&query, "&start-after=");
        escaped_add(s, &query, last.objects[last.object_count - 1].name);
    } else if (!last.is_truncated && l->after[0] != '\0') {
        kv_buf_append_text(&query, "&start-after=");
        escaped_add(s, &query, s->address.prefix);
        escaped_add(s, &query, l->after);
    }
    kv_buf_append_u8(&query, 0);
    struct request r = {.method = "GET", .name = "", .query = (const char *)query.data, .out = &body};
    enum kv_err err = query.failed ? dest_fail(d, KV_NO_MEMORY, "", "out of memory") : request_run(d, &r);
    s3_reply_parse(page, kv_buf_slice(&body));
    if (err == KV_OK && page->kind != S3_REPLY_PAGE)
        err = dest_fail(d, KV_IO, "", "%s does not answer with an S3 listing", s->address.bucket_url);
    else if (err == KV_OK && !page_advances(page, &last))
        err = dest_fail(d, KV_IO, "", "the store's listing does not lead to its next page");
    s3_reply_free(&last);
    kv_buf_free(&query);
    kv_buf_free(&body);
    return err;
}

/* False: the caller has had enough. Consoles and gateways show a folder as a key that ends with '/'. */
static bool page_each(const struct s3 *s, const struct dest_listing *l, const struct s3_reply *page)
{
    size_t skipped = strlen(s->address.prefix);
    for (size_t i = 0; i < page->object_count; i++) {
        struct dest_object object = page->objects[i];
        if (strncmp(object.name, s->address.prefix, skipped) != 0) continue;
        object.name += skipped;
        if (strncmp(object.name, l->prefix, strlen(l->prefix)) != 0 || strcmp(object.name, l->after) <= 0) continue;
        if (object.name[strlen(object.name) - 1] != '/' && !l->each(l->context, &object)) return false;
    }
    return true;
}

static enum kv_err s3_list(struct dest *d, const struct dest_listing *l)
{
    struct s3_reply page = {.token = ""};
    enum kv_err err;
    uint32_t empty_pages = 0;
    while ((err = page_next(d, l, &page)) == KV_OK && page_each(d->state, l, &page) && page.is_truncated) {
        empty_pages = page.object_count == 0 ? empty_pages + 1 : 0;
        if (empty_pages <= EMPTY_PAGES_MAX) continue;
        err = dest_fail(d, KV_IO, "", "the store's listing has over %d empty pages in a row", EMPTY_PAGES_MAX);
        break;
    }
    s3_reply_free(&page);
    return err;
}

static const struct dest_backend backend = {s3_open,   s3_close, s3_write,         s3_read,
                                            s3_remove, s3_list,  .is_remote = true};

enum kv_err dest_open(struct dest *d, const struct dest_options *o)
{
    return s3_is_location(o->location) ? dest_open_on(d, o, &backend) : dest_open_directory(d, o);
}
