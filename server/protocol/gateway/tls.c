#include "server/protocol/gateway/tls.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { RECORD_BYTES = 16 << 10, RECORD_HANDSHAKE = 22 };

struct tls {
    SSL_CTX *context; /* each session holds a reference, so it can be replaced at any time */
    const char *cert_path, *key_path;
};

struct tls_session {
    struct env_filter filter;
    SSL *ssl;
    const char *refusal; /* for a client that does not speak TLS, in its own protocol; NULL: none, or sent */
    bool has_input, has_failed;
};

static const char *last_error(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    return reason != NULL ? reason : "unknown error";
}

/* Without this, OpenSSL would ask for the passphrase on the terminal. */
static int no_passphrase(char *buffer, int size, int is_writing, void *context)
{
    (void)buffer, (void)size, (void)is_writing, (void)context;
    return 0;
}

static void check_file(const char *key, const char *path, char *why, size_t why_size)
{
    struct stat st;
    bool is_readable = stat(path, &st) == 0 && access(path, R_OK) == 0;
    if (is_readable && S_ISREG(st.st_mode)) return;
    size_t used = strlen(why);
    (void)snprintf(why + used, why_size - used, "%s%s: %s: %s", used == 0 ? "" : "; ", key, path,
                   is_readable ? "not a file" : strerror(errno));
}

static bool use_files(SSL_CTX *context, const struct tls *t, char *why, size_t why_size)
{
    if (SSL_CTX_use_certificate_chain_file(context, t->cert_path) != 1) {
        (void)snprintf(why, why_size, "tls.cert: %s: not a usable PEM certificate (%s)", t->cert_path, last_error());
        return false;
    }
    if (SSL_CTX_use_PrivateKey_file(context, t->key_path, SSL_FILETYPE_PEM) == 1 &&
        SSL_CTX_check_private_key(context) == 1)
        return true;
    (void)snprintf(why, why_size, "tls.key: %s: not the unencrypted PEM key of tls.cert (%s)", t->key_path,
                   last_error());
    return false;
}

/* Whether clients would reject a certificate of the chain for its dates. */
static bool is_out_of_date(SSL_CTX *context, const char *path, char *why, size_t why_size)
{
    STACK_OF(X509) *chain = NULL;
    (void)SSL_CTX_get0_chain_certs(context, &chain);
    for (int i = 0; i <= (chain == NULL ? 0 : sk_X509_num(chain)); i++) {
        const X509 *cert = i == 0 ? SSL_CTX_get0_certificate(context) : sk_X509_value(chain, i - 1);
        bool has_expired = X509_cmp_current_time(X509_get0_notAfter(cert)) < 0;
        if (!has_expired && X509_cmp_current_time(X509_get0_notBefore(cert)) <= 0) continue;
        struct tm utc;
        char date[32] = "?";
        if (ASN1_TIME_to_tm(has_expired ? X509_get0_notAfter(cert) : X509_get0_notBefore(cert), &utc) == 1)
            (void)strftime(date, sizeof date, "%FT%TZ", &utc);
        (void)snprintf(why, why_size, "tls.cert: %s: %s %s %s", path,
                       i == 0 ? "the certificate" : "a certificate of the chain",
                       has_expired ? "expired at" : "is not yet valid; it begins at", date);
        return true;
    }
    return false;
}

bool tls_is_out_of_date(const struct tls *t, char *why, size_t why_size)
{
    return is_out_of_date(t->context, t->cert_path, why, why_size);
}

enum kv_err tls_reload(struct tls *t, char *why, size_t why_size)
{
    why[0] = '\0';
    check_file("tls.cert", t->cert_path, why, why_size);
    check_file("tls.key", t->key_path, why, why_size);
    if (why[0] != '\0') return KV_BAD_ARGUMENT;
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    if (context == NULL) {
        (void)snprintf(why, why_size, "OpenSSL does not start (%s)", last_error());
        return KV_NO_MEMORY;
    }
    SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF); /* tickets resume sessions without memory here */
    SSL_CTX_set_default_passwd_cb(context, no_passphrase);
    bool has_valid = t->context != NULL && !tls_is_out_of_date(t, NULL, 0);
    if (!use_files(context, t, why, why_size) || (has_valid && is_out_of_date(context, t->cert_path, why, why_size))) {
        SSL_CTX_free(context);
        return KV_BAD_ARGUMENT;
    }
    SSL_CTX_free(t->context);
    t->context = context;
    return KV_OK;
}

enum kv_err tls_load(const char *cert_path, const char *key_path, struct tls **out, char *why, size_t why_size)
{
    struct tls *t = calloc(1, sizeof *t);
    if (t == NULL) return KV_NO_MEMORY;
    t->cert_path = cert_path;
    t->key_path = key_path;
    enum kv_err err = tls_reload(t, why, why_size);
    if (err == KV_OK) *out = t;
    else free(t);
    return err;
}

void tls_free(struct tls *t)
{
    if (t != NULL) SSL_CTX_free(t->context);
    free(t);
}

uint64_t tls_expiry_s(const struct tls *t)
{
    STACK_OF(X509) *chain = NULL;
    uint64_t first_s = 0;
    if (t == NULL) return 0;
    (void)SSL_CTX_get0_chain_certs(t->context, &chain);
    for (int i = 0; i <= (chain == NULL ? 0 : sk_X509_num(chain)); i++) {
        const X509 *cert = i == 0 ? SSL_CTX_get0_certificate(t->context) : sk_X509_value(chain, i - 1);
        struct tm utc;
        if (ASN1_TIME_to_tm(X509_get0_notAfter(cert), &utc) != 1) continue;
        time_t end = timegm(&utc);
        uint64_t end_s = end > 0 ? (uint64_t)end : 1;
        if (first_s == 0 || end_s < first_s) first_s = end_s;
    }
    return first_s;
}

static struct tls_session *session_of(struct env_filter *f)
{
    return container_of(f, struct tls_session, filter);
}

static bool tls_is_established(struct env_filter *f)
{
    return SSL_is_init_finished(session_of(f)->ssl) == 1;
}

static const char *refusal_for(struct kv_slice bytes)
{
    static const char http[] = " HTTP/1.";
    if (memmem(bytes.data, bytes.size, http, strlen(http)) != NULL)
        return "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
               "this port requires TLS; use https://\n";
    return "-ERR this port requires TLS; use redis-cli --tls, or rediss://\r\n";
}

static enum kv_err tls_open(struct env_filter *f, struct kv_slice bytes, struct kv_buf *plain, const char **why)
{
    struct tls_session *s = session_of(f);
    size_t size;
    if (bytes.size == 0) return KV_OK;
    if (!s->has_input && bytes.data[0] != RECORD_HANDSHAKE) {
        s->refusal = refusal_for(bytes);
        s->has_failed = true;
    }
    s->has_input = true;
    *why = "the client does not speak TLS";
    if (s->has_failed) return KV_MALFORMED;
    ERR_clear_error();
    bool has_memory = BIO_write_ex(SSL_get_rbio(s->ssl), bytes.data, bytes.size, &size) == 1;
    for (uint8_t *room; has_memory && (room = kv_buf_reserve(plain, RECORD_BYTES)) != NULL;) {
        if (SSL_read_ex(s->ssl, room, RECORD_BYTES, &size) == 1) {
            kv_buf_commit(plain, size);
            continue;
        }
        int error = SSL_get_error(s->ssl, 0);
        if (error == SSL_ERROR_WANT_READ) return KV_OK;
        if (error == SSL_ERROR_ZERO_RETURN) return KV_CLOSED;
        break;
    }
    s->has_failed = true;
    *why = has_memory && !plain->failed ? last_error() : "out of memory";
    return KV_MALFORMED;
}

static void drain(struct tls_session *s, struct kv_buf *out)
{
    BIO *bio = SSL_get_wbio(s->ssl);
    size_t size = BIO_ctrl_pending(bio);
    uint8_t *room = size == 0 ? NULL : kv_buf_reserve(out, size);
    if (room != NULL && BIO_read_ex(bio, room, size, &size) == 1) kv_buf_commit(out, size);
}

static size_t tls_pending(struct env_filter *f)
{
    const struct tls_session *s = session_of(f);
    return BIO_ctrl_pending(SSL_get_wbio(s->ssl));
}

static void tls_seal(struct env_filter *f, struct kv_slice plain, bool is_last, struct kv_buf *out)
{
    struct tls_session *s = session_of(f);
    if (s->refusal != NULL) kv_buf_append_text(out, s->refusal);
    s->refusal = NULL;
    ERR_clear_error();
    for (size_t at = 0, size = 0; at < plain.size && !s->has_failed && !out->failed; at += size) {
        size = plain.size - at < RECORD_BYTES ? plain.size - at : RECORD_BYTES;
        if (SSL_write_ex(s->ssl, plain.data + at, size, &size) != 1) s->has_failed = out->failed = true;
        drain(s, out);
    }
    if (is_last && !s->has_failed && tls_is_established(f) && (SSL_get_shutdown(s->ssl) & SSL_SENT_SHUTDOWN) == 0)
        (void)SSL_shutdown(s->ssl);
    drain(s, out);
}

static const struct env_filter_ops session_ops = {
    .open = tls_open, .seal = tls_seal, .pending_bytes = tls_pending, .is_established = tls_is_established};

struct env_filter *tls_accept(struct tls *t)
{
    struct tls_session *s = calloc(1, sizeof *s);
    SSL *ssl = SSL_new(t->context);
    BIO *in = BIO_new(BIO_s_mem()), *out = BIO_new(BIO_s_mem());
    if (s == NULL || ssl == NULL || in == NULL || out == NULL) {
        BIO_free(in);
        BIO_free(out);
        SSL_free(ssl);
        free(s);
        return NULL;
    }
    SSL_set_bio(ssl, in, out);
    SSL_set_accept_state(ssl);
    s->ssl = ssl;
    s->filter.ops = &session_ops;
    return &s->filter;
}

void tls_session_free(struct env_filter *session)
{
    if (session == NULL) return;
    SSL_free(session_of(session)->ssl);
    free(session_of(session));
}
