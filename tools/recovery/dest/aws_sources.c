#include <jansson.h>
#include <stdio.h>
#include <time.h>

#include "client/env/secret.h"
#include "tools/recovery/dest/aws_credentials.h"
#include "tools/recovery/dest/backend.h"
#include "tools/recovery/dest/libcurl.h"
#include "tools/recovery/dest/s3_reply.h"

/* The sources of credentials. Files are read anew each time, because platforms replace them before their tokens expire.
 * No message quotes an answer that may hold a secret. */
enum { ANSWER_BYTES_MAX = 64 << 10, SERVICE_MS_MAX = 10000 };

struct texts { /* NULL or "": it is missing */
    const char *key, *secret, *token, *expiration;
};

/* Parses RFC 3339. Returns 0 if the text is no such time. */
static int64_t time_parse(const char *text)
{
    struct tm parts = {0}, zone = {0};
    const char *at = strptime(text, "%Y-%m-%dT%H:%M:%S", &parts);
    if (at != NULL && *at == '.') at += 1 + strspn(at + 1, "0123456789");
    if (at != NULL) at = strptime(at, "%z", &zone);
    return at != NULL && *at == '\0' ? timegm(&parts) - zone.tm_gmtoff : 0;
}

static bool text_copy(const char *text, char *out, size_t size)
{
    if (text == NULL) text = "";
    return s3_is_plain(text) && (size_t)snprintf(out, size, "%s", text) < size;
}

static enum kv_err texts_take(struct dest *d, const char *source, struct texts t, struct aws_credentials *out)
{
    if (!text_copy(t.key, out->key, sizeof out->key) || !text_copy(t.secret, out->secret, sizeof out->secret) ||
        !text_copy(t.token, out->token, sizeof out->token))
        return dest_fail(d, KV_IO, "", "%s gives credentials that are too long, or hold blanks or odd characters",
                         source);
    if (out->key[0] == '\0' || out->secret[0] == '\0')
        return dest_fail(d, KV_IO, "", "%s gives no AccessKeyId and SecretAccessKey", source);
    bool expires = t.expiration != NULL && t.expiration[0] != '\0';
    out->expires_s = expires ? time_parse(t.expiration) : 0;
    if (!expires || out->expires_s > 0) return KV_OK;
    return dest_fail(d, KV_IO, "", "%s gives an Expiration that is no time such as 2027-01-05T14:02:00Z", source);
}

static enum kv_err json_take(struct dest *d, const char *source, const struct kv_buf *answer, const char *token_field,
                             struct aws_credentials *out)
{
    json_t *root = json_loadb((const char *)kv_buf_slice(answer).data, answer->size, 0, NULL);
    struct texts t = {.key = json_string_value(json_object_get(root, "AccessKeyId")),
                      .secret = json_string_value(json_object_get(root, "SecretAccessKey")),
                      .token = json_string_value(json_object_get(root, token_field)),
                      .expiration = json_string_value(json_object_get(root, "Expiration"))};
    json_t *version = json_object_get(root, "Version");
    enum kv_err err;
    if (root == NULL) err = dest_fail(d, KV_IO, "", "%s does not answer with JSON", source);
    else if (version != NULL && json_integer_value(version) != 1)
        err = dest_fail(d, KV_IO, "", "%s answers with another Version than 1", source);
    else err = texts_take(d, source, t, out);
    json_decref(root);
    return err;
}

/* ---- services ---- */

struct exchange {
    const char *service;
    const char *form;   /* to be posted; NULL: a GET */
    const char *header; /* NULL: none */
    long status;
    struct kv_buf answer;
};

static size_t answer_add(char *bytes, size_t, size_t size, void *context)
{
    struct kv_buf *answer = context;
    kv_buf_append(answer, bytes, size);
    return answer->failed ? 0 : size;
}

static int transfer_tick(void *context, curl_off_t, curl_off_t, curl_off_t, curl_off_t)
{
    return dest_goes_on(context) ? 0 : 1;
}

/* Redirects are not followed. A container's address is local to it, so no proxy may see the request. */
static enum kv_err exchange_run(struct dest *d, const struct s3_address *a, struct exchange *x)
{
    char why[CURL_ERROR_SIZE] = "";
    CURL *c = libcurl.easy_init();
    struct curl_slist *headers = x->header != NULL ? libcurl.slist_append(NULL, x->header) : NULL;
    long timeout_ms = d->patience_ms < SERVICE_MS_MAX ? d->patience_ms : SERVICE_MS_MAX;
    kv_buf_init(&x->answer, ANSWER_BYTES_MAX);
#define SET(option, value) (libcurl.easy_setopt(c, CURLOPT_##option, value) == CURLE_OK)
    bool ok = c != NULL && (x->header == NULL || headers != NULL) && SET(URL, a->source_url) &&
              SET(HTTPHEADER, headers) && SET(NOSIGNAL, 1L) && SET(ERRORBUFFER, why) && SET(TIMEOUT_MS, timeout_ms) &&
              SET(WRITEFUNCTION, answer_add) && SET(WRITEDATA, &x->answer) && SET(XFERINFOFUNCTION, transfer_tick) &&
              SET(XFERINFODATA, d) && SET(NOPROGRESS, 0L) && (x->form == NULL || SET(POSTFIELDS, x->form)) &&
              (a->ca_bundle == NULL || SET(CAINFO, a->ca_bundle)) &&
              (a->source != AWS_SOURCE_CONTAINER || SET(NOPROXY, "*"));
#undef SET
    CURLcode result = ok ? libcurl.easy_perform(c) : CURLE_OUT_OF_MEMORY;
    if (ok) (void)libcurl.easy_getinfo(c, CURLINFO_RESPONSE_CODE, &x->status);
    if (c != NULL) libcurl.easy_cleanup(c);
    libcurl.slist_free_all(headers);
    if (result == CURLE_OK) return KV_OK;
    if (result == CURLE_ABORTED_BY_CALLBACK) return dest_fail(d, KV_CLOSED, "", "interrupted");
    if (x->answer.is_over_limit)
        return dest_fail(d, KV_IO, "", "%s answers with over %d KiB", x->service, ANSWER_BYTES_MAX >> 10);
    return dest_fail(d, KV_UNAVAILABLE, "", "%s at %.200s: %s", x->service, a->source_url,
                     why[0] != '\0' ? why : libcurl.easy_strerror(result));
}

static enum kv_err refusal_explain(struct dest *d, const struct exchange *x, const char *code, const char *message)
{
    bool is_transient = x->status >= 500 || x->status == 408 || x->status == 429 || strcmp(code, "Throttling") == 0 ||
                        strcmp(code, "IDPCommunicationError") == 0;
    return dest_fail(d, is_transient ? KV_UNAVAILABLE : KV_DENIED, "", "%s answers %ld%s%.60s%s%.200s", x->service,
                     x->status, code[0] != '\0' ? " " : "", code, message[0] != '\0' ? ": " : "", message);
}

static enum kv_err token_read(struct dest *d, const char *path, struct kv_buf *out)
{
    static const struct secret_format format = {.noun = "token", .bytes_max = AWS_FILE_BYTES_MAX, .is_padded = true};
    struct secret token;
    char why[256];
    enum kv_err err = secret_load(path, &format, &token, why, sizeof why);
    if (err == KV_OK) kv_buf_append(out, token.text.data, token.text.size + 1);
    secret_free(&token);
    if (err != KV_OK) return dest_fail(d, KV_IO, "", "token file %s", why);
    return out->failed ? dest_fail(d, KV_NO_MEMORY, "", "out of memory") : KV_OK;
}

static void field_add(struct kv_buf *form, const char *name, const char *value)
{
    char *escaped = libcurl.easy_escape(NULL, value, 0);
    if (escaped == NULL) form->failed = true;
    else kv_buf_printf(form, "&%s=%s", name, escaped);
    libcurl.free(escaped);
}

static enum kv_err web_identity_fetch(struct dest *d, const struct s3_address *a, struct aws_credentials *out)
{
    const struct aws_profile *p = &a->profile;
    struct kv_buf token = {0}, form = {0};
    struct exchange x = {.service = "the token service"};
    struct s3_reply reply;
    enum kv_err err = token_read(d, p->web_identity_token_file, &token);
    kv_buf_append_text(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15");
    field_add(&form, "RoleArn", p->role_arn);
    field_add(&form, "RoleSessionName", p->role_session_name != NULL ? p->role_session_name : "kvctl");
    if (err == KV_OK) field_add(&form, "WebIdentityToken", (const char *)token.data);
    kv_buf_append_u8(&form, 0);
    x.form = (const char *)form.data;
    if (err == KV_OK) err = form.failed ? dest_fail(d, KV_NO_MEMORY, "", "out of memory") : exchange_run(d, a, &x);
    s3_reply_parse(&reply, kv_buf_slice(&x.answer));
    if (err == KV_OK && x.status != 200) err = refusal_explain(d, &x, reply.code, reply.message);
    struct texts t = {reply.key, reply.secret, reply.session_token, reply.expiration};
    if (err == KV_OK) err = texts_take(d, x.service, t, out);
    s3_reply_free(&reply);
    kv_buf_free(&x.answer);
    kv_buf_free(&form);
    kv_buf_free(&token);
    return err;
}

static enum kv_err container_fetch(struct dest *d, const struct s3_address *a, struct aws_credentials *out)
{
    const char *path = aws_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    const char *token = aws_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
    struct kv_buf file = {0}, header = {0};
    struct exchange x = {.service = "the container's credentials service"};
    enum kv_err err = path != NULL ? token_read(d, path, &file) : KV_OK;
    if (path != NULL) token = (const char *)file.data;
    if (err == KV_OK && token != NULL) {
        kv_buf_printf(&header, "Authorization: %s%c", token, 0);
        x.header = (const char *)header.data;
        if (header.failed) err = dest_fail(d, KV_NO_MEMORY, "", "out of memory");
        else if (strpbrk(token, "\r\n") != NULL)
            err = dest_fail(d, KV_IO, "", "the container's authorization token has several lines");
    }
    if (err == KV_OK) err = exchange_run(d, a, &x);
    if (err == KV_OK && x.status != 200) err = refusal_explain(d, &x, "", "");
    if (err == KV_OK) err = json_take(d, x.service, &x.answer, "Token", out);
    kv_buf_free(&x.answer);
    kv_buf_free(&header);
    kv_buf_free(&file);
    return err;
}

/* ---- local sources ---- */

static enum kv_err process_fetch(struct dest *d, const struct s3_address *a, struct aws_credentials *out)
{
    struct kv_buf output;
    kv_buf_init(&output, ANSWER_BYTES_MAX);
    enum kv_err err = aws_process_run(d, a->profile.credential_process, &output);
    if (err == KV_OK) err = json_take(d, "credential_process", &output, "SessionToken", out);
    kv_buf_free(&output);
    return err;
}

static enum kv_err profile_keys_fetch(struct dest *d, struct aws_credentials *out)
{
    struct kv_arena arena = {0};
    struct aws_profile p;
    enum kv_err err = aws_profile_read(d, &arena, &p);
    struct texts t = {p.aws_access_key_id, p.aws_secret_access_key, p.aws_session_token, NULL};
    if (err == KV_OK) err = texts_take(d, "the profile", t, out);
    kv_arena_free(&arena);
    return err == KV_BAD_ARGUMENT ? KV_IO : err;
}

static enum kv_err variables_fetch(struct dest *d, struct aws_credentials *out)
{
    struct texts t = {.key = aws_variable("AWS_ACCESS_KEY_ID"),
                      .secret = aws_variable("AWS_SECRET_ACCESS_KEY"),
                      .token = aws_variable("AWS_SESSION_TOKEN")};
    return texts_take(d, "the environment", t, out);
}

enum kv_err aws_source_fetch(struct dest *d, const struct s3_address *a, struct aws_credentials *out)
{
    switch (a->source) {
    case AWS_SOURCE_VARIABLES: return variables_fetch(d, out);
    case AWS_SOURCE_WEB_IDENTITY: return web_identity_fetch(d, a, out);
    case AWS_SOURCE_PROFILE_KEYS: return profile_keys_fetch(d, out);
    case AWS_SOURCE_PROCESS: return process_fetch(d, a, out);
    case AWS_SOURCE_CONTAINER: return container_fetch(d, a, out);
    }
    return KV_BAD_ARGUMENT;
}
