#include "server/protocol/gateway/tls.h"

#include <assert.h>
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
    const struct config *config;
    struct tls_authorities authorities;
};

struct tls_session {
    struct env_filter filter;
    SSL *ssl;
    const char *refusal; /* for a client that does not speak TLS, in its own protocol; NULL: none, or sent */
    bool has_input, has_failed;
    bool allows_plain, is_plain, is_established;
    struct tls_client client;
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
    if (SSL_CTX_use_certificate_chain_file(context, t->config->tls_cert) != 1) {
        (void)snprintf(why, why_size, "tls.cert: %s: not a usable PEM certificate (%s)", t->config->tls_cert,
                       last_error());
        return false;
    }
    if (SSL_CTX_use_PrivateKey_file(context, t->config->tls_key, SSL_FILETYPE_PEM) == 1 &&
        SSL_CTX_check_private_key(context) == 1)
        return true;
    (void)snprintf(why, why_size, "tls.key: %s: not the unencrypted PEM key of tls.cert (%s)", t->config->tls_key,
                   last_error());
    return false;
}

/* OpenSSL checks no certificate when it resumes a session, and issues a fresh ticket each time. So a client whose
 * certificate has expired must be sent through a full handshake. */
static SSL_TICKET_RETURN judge_ticket(SSL *, SSL_SESSION *session, const unsigned char *, size_t,
                                      SSL_TICKET_STATUS status, void *)
{
    if (status != SSL_TICKET_SUCCESS && status != SSL_TICKET_SUCCESS_RENEW) return SSL_TICKET_RETURN_IGNORE_RENEW;
    const X509 *cert = SSL_SESSION_get0_peer(session);
    if (cert != nullptr && X509_cmp_current_time(X509_get0_notAfter(cert)) <= 0) return SSL_TICKET_RETURN_IGNORE_RENEW;
    return status == SSL_TICKET_SUCCESS ? SSL_TICKET_RETURN_USE : SSL_TICKET_RETURN_USE_RENEW;
}

static bool use_authorities(SSL_CTX *context, const struct config *c, char *why, size_t why_size)
{
    static const uint8_t session_id[] = "kvd"; /* OpenSSL resumes no verified session without one. */
    if (c->tls_client_ca[0] == '\0') return true;
    STACK_OF(X509_NAME) *names = SSL_load_client_CA_file(c->tls_client_ca);
    if (names != nullptr) SSL_CTX_set_client_CA_list(context, names);
    if (names == nullptr || SSL_CTX_load_verify_file(context, c->tls_client_ca) != 1 ||
        SSL_CTX_set_session_id_context(context, session_id, sizeof session_id) != 1) {
        (void)snprintf(why, why_size, "tls.client_ca: %s: not usable PEM certificates (%s)", c->tls_client_ca,
                       last_error());
        return false;
    }
    /* An intermediate authority may be trusted without its root, which would admit that root's other clients. */
    (void)X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), X509_V_FLAG_PARTIAL_CHAIN);
    (void)SSL_CTX_set_session_ticket_cb(context, nullptr, judge_ticket, nullptr);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | (c->tls_client_optional ? 0 : SSL_VERIFY_FAIL_IF_NO_PEER_CERT),
                       nullptr);
    return true;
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
    return is_out_of_date(t->context, t->config->tls_cert, why, why_size);
}

/* Returns when a certificate expires, in seconds since 1970. It is never 0. */
static uint64_t expiry_s(const X509 *cert)
{
    struct tm utc;
    if (ASN1_TIME_to_tm(X509_get0_notAfter(cert), &utc) != 1) return UINT32_MAX;
    time_t end = timegm(&utc);
    return end > 0 ? (uint64_t)end : 1;
}

/* An authority that was renewed under the same name lasts as long as its newest certificate. */
static struct tls_authorities authorities_of(SSL_CTX *context)
{
    struct tls_authorities a = {};
    STACK_OF(X509) *all = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(context));
    for (int i = 0; i < sk_X509_num(all); i++) {
        const X509 *cert = sk_X509_value(all, i);
        uint64_t end_s = expiry_s(cert);
        for (int j = 0; j < sk_X509_num(all); j++) {
            const X509 *other = sk_X509_value(all, j);
            if (X509_subject_name_cmp(cert, other) == 0 && expiry_s(other) > end_s) end_s = expiry_s(other);
        }
        if (end_s > a.last_expiry_s) a.last_expiry_s = end_s;
        if (a.first_expiry_s == 0 || end_s < a.first_expiry_s) a.first_expiry_s = end_s;
    }
    sk_X509_pop_free(all, X509_free);
    assert(a.first_expiry_s <= a.last_expiry_s);
    return a;
}

enum kv_err tls_reload(struct tls *t, char *why, size_t why_size)
{
    why[0] = '\0';
    check_file("tls.cert", t->config->tls_cert, why, why_size);
    check_file("tls.key", t->config->tls_key, why, why_size);
    if (t->config->tls_client_ca[0] != '\0') check_file("tls.client_ca", t->config->tls_client_ca, why, why_size);
    if (why[0] != '\0') return KV_BAD_ARGUMENT;
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    if (context == NULL) {
        (void)snprintf(why, why_size, "OpenSSL does not start (%s)", last_error());
        return KV_NO_MEMORY;
    }
    SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
    /* The node's chain is what tls.cert holds. OpenSSL would otherwise try to build one at every handshake. */
    SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF); /* tickets resume sessions without memory here */
    SSL_CTX_set_default_passwd_cb(context, no_passphrase);
    bool has_valid = t->context != NULL && !tls_is_out_of_date(t, NULL, 0);
    if (!use_files(context, t, why, why_size) || !use_authorities(context, t->config, why, why_size) ||
        (has_valid && is_out_of_date(context, t->config->tls_cert, why, why_size))) {
        SSL_CTX_free(context);
        return KV_BAD_ARGUMENT;
    }
    SSL_CTX_free(t->context);
    t->context = context;
    t->authorities = authorities_of(context);
    return KV_OK;
}

enum kv_err tls_load(const struct config *c, struct tls **out, char *why, size_t why_size)
{
    struct tls *t = calloc(1, sizeof *t);
    if (t == NULL) return KV_NO_MEMORY;
    t->config = c;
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
        uint64_t end_s = expiry_s(i == 0 ? SSL_CTX_get0_certificate(t->context) : sk_X509_value(chain, i - 1));
        if (first_s == 0 || end_s < first_s) first_s = end_s;
    }
    return first_s;
}

struct tls_authorities tls_authorities(const struct tls *t)
{
    return t == nullptr ? (struct tls_authorities){} : t->authorities;
}

static struct tls_session *session_of(struct env_filter *f)
{
    return container_of(f, struct tls_session, filter);
}

static bool tls_is_established(struct env_filter *f)
{
    return session_of(f)->is_established;
}

const struct tls_client *tls_session_client(struct env_filter *session)
{
    return &session_of(session)->client;
}

static void common_name_copy(const X509 *cert, char name[KV_NAME_BYTES_MAX + 1])
{
    const X509_NAME *subject = X509_get_subject_name(cert);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (at < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, at) >= 0) return;
    uint8_t *text = nullptr;
    int size = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    if (size > 0 && kv_name_is_valid(kv_slice(text, (size_t)size)))
        (void)snprintf(name, KV_NAME_BYTES_MAX + 1, "%.*s", size, (const char *)text);
    OPENSSL_free(text);
}

/* A certificate that does not verify fails the handshake, so one that is there afterwards is trusted. */
static void note_handshake(struct tls_session *s)
{
    if (s->is_established || SSL_is_init_finished(s->ssl) != 1) return;
    const X509 *cert = SSL_get0_peer_certificate(s->ssl);
    s->client.transport = cert != nullptr ? TRANSPORT_MUTUAL_TLS : TRANSPORT_TLS;
    if (cert != nullptr) common_name_copy(cert, s->client.name);
    s->is_established = true;
}

static const char *failure_of(const struct tls_session *s)
{
    long verdict = SSL_get_verify_result(s->ssl);
    const char *reason = last_error();
    return verdict != X509_V_OK ? X509_verify_cert_error_string(verdict) : reason;
}

static void fall_back_to_plain(struct tls_session *s)
{
    SSL_free(s->ssl);
    s->ssl = nullptr;
    s->client.transport = TRANSPORT_PLAIN;
    s->is_plain = s->is_established = true;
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
    bool begins_plain = !s->has_input && bytes.data[0] != RECORD_HANDSHAKE;
    s->has_input = true;
    if (begins_plain && s->allows_plain) {
        fall_back_to_plain(s);
    } else if (begins_plain) {
        s->refusal = refusal_for(bytes);
        s->has_failed = true;
    }
    if (s->is_plain) {
        kv_buf_append_slice(plain, bytes);
        *why = "out of memory";
        return plain->failed ? KV_MALFORMED : KV_OK;
    }
    *why = "the client does not speak TLS";
    if (s->has_failed) return KV_MALFORMED;
    ERR_clear_error();
    bool has_memory = BIO_write_ex(SSL_get_rbio(s->ssl), bytes.data, bytes.size, &size) == 1;
    for (uint8_t *room; has_memory && (room = kv_buf_reserve(plain, RECORD_BYTES)) != NULL;) {
        int error = SSL_get_error(s->ssl, SSL_read_ex(s->ssl, room, RECORD_BYTES, &size));
        note_handshake(s);
        if (error == SSL_ERROR_NONE) {
            kv_buf_commit(plain, size);
            continue;
        }
        if (error == SSL_ERROR_WANT_READ) return KV_OK;
        if (error == SSL_ERROR_ZERO_RETURN) return KV_CLOSED;
        break;
    }
    s->has_failed = true;
    *why = has_memory && !plain->failed ? failure_of(s) : "out of memory";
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
    return s->is_plain ? 0 : BIO_ctrl_pending(SSL_get_wbio(s->ssl));
}

static void tls_seal(struct env_filter *f, struct kv_slice plain, bool is_last, struct kv_buf *out)
{
    struct tls_session *s = session_of(f);
    if (s->is_plain) {
        kv_buf_append_slice(out, plain);
        return;
    }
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
    s->allows_plain = t->config->tls_allow_plain;
    s->filter.ops = &session_ops;
    return &s->filter;
}

void tls_session_free(struct env_filter *session)
{
    if (session == NULL) return;
    SSL_free(session_of(session)->ssl);
    free(session_of(session));
}
