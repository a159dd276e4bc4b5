#include "tools/kvctl/migrate/connection.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/host.h"
#include "client/base/text.h"
#include "client/env/lookup.h"

enum {
    DEFAULT_PORT = 6379,
    CONNECT_TIMEOUT_MS = 5000,
    REPLY_TIMEOUT_MS = 30000,
    READ_BYTES = 256 << 10,
    REPLY_BYTES_MAX = 1 << 30
};

/* ---- the URL ---- */

static bool percent_decode(const char *from, const char *end, char out[CONNECTION_SECRET_BYTES])
{
    size_t size = 0;
    for (; from < end && size + 1 < CONNECTION_SECRET_BYTES; size++) {
        uint8_t byte = (uint8_t)*from++;
        if (byte == '%') {
            if (end - from < 2 || !kv_hex_decode(kv_slice(from, 2), &byte, 1) || byte == 0) return false;
            from += 2;
        }
        out[size] = (char)byte;
    }
    out[size] = '\0';
    return from == end;
}

/* Returns NULL, or what is wrong. No message quotes the URL, since a mistyped one may have its password anywhere. */
static const char *url_parse(const char *rest, struct endpoint *at, struct credentials *out)
{
    const char *sign = strrchr(rest, '@');
    if (sign != NULL) {
        const char *colon = memchr(rest, ':', (size_t)(sign - rest));
        if ((colon != NULL && !percent_decode(rest, colon, out->user)) ||
            !percent_decode(colon != NULL ? colon + 1 : rest, sign, out->password))
            return "the user or password is too long or has a bad escape; write % as %25";
        rest = sign + 1;
    }
    bool is_bracketed = *rest == '[';
    rest += is_bracketed;
    size_t size = strcspn(rest, is_bracketed ? "]" : ":/?");
    if (size == 0 || size >= sizeof at->host || (is_bracketed && rest[size] != ']')) return "it names no valid host";
    (void)snprintf(at->host, sizeof at->host, "%.*s", (int)size, rest);
    rest += size + is_bracketed;
    uint64_t port = DEFAULT_PORT;
    if (*rest == ':') {
        size = strcspn(++rest, "/?");
        if (!kv_parse_u64(kv_slice(rest, size), &port) || port == 0 || port > UINT16_MAX)
            return "the port is not a number from 1 to 65535";
        rest += size;
    }
    at->port = (uint16_t)port;
    if (*rest == '\0' || (*rest == '/' && percent_decode(rest + 1, rest + strlen(rest), out->master))) return NULL;
    return "only /NAME, the name of a Sentinel's master, may follow the port";
}

bool endpoint_parse(struct kv_slice host, struct kv_slice port, struct endpoint *out)
{
    uint64_t number = 0;
    if (host.size == 0 || host.size >= sizeof out->host || !kv_parse_u64(port, &number) || number > UINT16_MAX)
        return false;
    *out = (struct endpoint){.port = (uint16_t)number};
    memcpy(out->host, host.data, host.size);
    return true;
}

static const char *tls_reason(void)
{
    unsigned long error = ERR_peek_error();
    const char *reason = ERR_SYSTEM_ERROR(error) ? strerror(ERR_GET_REASON(error)) : ERR_reason_error_string(error);
    return reason != NULL ? reason : "the connection was closed";
}

static int tls_prepare(const struct kvctl *k, const struct args *a, struct credentials *out)
{
    const char *ca = args_get(a, "tls-ca"), *cert = args_get(a, "tls-cert"), *key = args_get(a, "tls-key");
    if ((cert == NULL) != (key == NULL)) return kvctl_usage(k, "--tls-cert and --tls-key go together");
    SSL_CTX *tls = out->tls = SSL_CTX_new(TLS_client_method());
    if (tls == NULL || SSL_CTX_set_min_proto_version(tls, TLS1_2_VERSION) != 1)
        return kvctl_usage(k, "TLS: %s", tls_reason());
    SSL_CTX_set_verify(tls, SSL_VERIFY_PEER, NULL);
    if ((ca != NULL ? SSL_CTX_load_verify_locations(tls, ca, NULL) : SSL_CTX_set_default_verify_paths(tls)) != 1)
        return kvctl_usage(k, "%s: %s", ca != NULL ? ca : "the system's certificates", tls_reason());
    if (cert != NULL && SSL_CTX_use_certificate_chain_file(tls, cert) != 1)
        return kvctl_usage(k, "%s: %s", cert, tls_reason());
    if (key != NULL && SSL_CTX_use_PrivateKey_file(tls, key, SSL_FILETYPE_PEM) != 1)
        return kvctl_usage(k, "%s: %s", key, tls_reason());
    return EXIT_OK;
}

int credentials_parse(const struct kvctl *k, const struct args *a, const char *option, struct endpoint *at,
                      struct credentials *out)
{
    const char *url = args_get(a, option), *password = getenv("REDISCLI_AUTH");
    bool is_tls = url != NULL && strncmp(url, "rediss://", 9) == 0;
    if (!is_tls && (url == NULL || strncmp(url, "redis://", 8) != 0))
        return kvctl_usage(k, "--%s takes redis://[[USER]:PASSWORD@]HOST[:PORT][/MASTER], or rediss:// for TLS",
                           option);
    const char *wrong = url_parse(url + 8 + is_tls, at, out);
    if (wrong != NULL) return kvctl_usage(k, "--%s: %s", option, wrong);
    if (out->password[0] == '\0' && password != NULL)
        (void)snprintf(out->password, sizeof out->password, "%s", password);
    if (is_tls) return tls_prepare(k, a, out);
    if (args_get(a, "tls-ca") != NULL || args_get(a, "tls-cert") != NULL || args_get(a, "tls-key") != NULL)
        return kvctl_usage(k, "the --tls options need a rediss:// address");
    return EXIT_OK;
}

void credentials_free(struct credentials *c)
{
    SSL_CTX_free(c->tls);
    explicit_bzero(c, sizeof *c);
}

/* ---- bytes ---- */

bool connection_fail(struct connection *c, int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    size_t size = (size_t)snprintf(c->why, sizeof c->why, "%s: ", c->name);
    (void)vsnprintf(c->why + size, sizeof c->why - size, format, args);
    va_end(args);
    c->code = code;
    return false;
}

static bool is_ready(const struct connection *c, short events, int timeout_ms)
{
    struct pollfd wanted = {.fd = c->fd, .events = events};
    int count = poll(&wanted, 1, timeout_ms);
    return count > 0;
}

/* After a call that moved no byte: the event to wait for, or 0 if the connection has failed. */
static short blocked_on(struct connection *c, ssize_t result, short event)
{
    if (c->ssl == NULL) {
        if (result < 0 && (errno == EAGAIN || errno == EINTR)) return event;
        (void)connection_fail(c, EXIT_NO_QUORUM, "%s", result == 0 ? "the connection was closed" : strerror(errno));
        return 0;
    }
    int error = SSL_get_error(c->ssl, (int)result);
    if (error == SSL_ERROR_WANT_READ) return POLLIN;
    if (error == SSL_ERROR_WANT_WRITE) return POLLOUT;
    long verdict = SSL_get_verify_result(c->ssl);
    if (verdict == X509_V_OK) (void)connection_fail(c, EXIT_NO_QUORUM, "TLS: %s", tls_reason());
    else (void)connection_fail(c, EXIT_AUTH, "its certificate: %s", X509_verify_cert_error_string(verdict));
    return 0;
}

bool connection_flush(struct connection *c)
{
    if (c->out.failed) return connection_fail(c, EXIT_INTERNAL, "out of memory");
    while (c->out.size > 0) {
        struct kv_slice bytes = kv_buf_slice(&c->out);
        int size = bytes.size < READ_BYTES ? (int)bytes.size : READ_BYTES;
        ERR_clear_error();
        ssize_t sent = c->ssl != NULL ? SSL_write(c->ssl, bytes.data, size) : write(c->fd, bytes.data, (size_t)size);
        if (sent > 0) {
            kv_buf_consume(&c->out, (size_t)sent);
            continue;
        }
        short event = blocked_on(c, sent, POLLOUT);
        if (event == 0) return false;
        if (!is_ready(c, event, REPLY_TIMEOUT_MS)) return connection_fail(c, EXIT_TIMEOUT, "it takes no more bytes");
    }
    return true;
}

bool connection_receive(struct connection *c, int timeout_ms)
{
    kv_buf_consume(&c->in, c->reply_bytes);
    c->reply_bytes = 0;
    uint8_t *room = c->in.size < REPLY_BYTES_MAX ? kv_buf_reserve(&c->in, READ_BYTES) : NULL;
    if (room == NULL) return connection_fail(c, EXIT_INTERNAL, "a reply is over 1 GiB, or memory ran out");
    for (bool has_waited = false;; has_waited = true) {
        ERR_clear_error();
        ssize_t got = c->ssl != NULL ? SSL_read(c->ssl, room, READ_BYTES) : read(c->fd, room, READ_BYTES);
        if (got > 0) {
            kv_buf_commit(&c->in, (size_t)got);
            return true;
        }
        short event = blocked_on(c, got, POLLIN);
        if (event == 0) return false;
        if (has_waited || !is_ready(c, event, timeout_ms)) return true;
    }
}

/* ---- commands ---- */

struct resp_value reply_take(struct kv_slice *reply)
{
    struct resp_value v = {0};
    if (resp_next(reply, SIZE_MAX, &v) == KV_OK) return v;
    reply->size = 0;
    return (struct resp_value){.type = RESP_NULL, .is_null = true, .text = kv_str("")};
}

enum kv_err reply_skip(struct kv_slice *reply, int64_t count)
{
    for (struct resp_value v; count > 0; count--) {
        enum kv_err err = resp_next(reply, REPLY_BYTES_MAX, &v);
        if (err != KV_OK) return err;
        if (v.type == RESP_ARRAY) count += v.number;
    }
    return KV_OK;
}

struct resp_value reply_field(struct kv_slice reply, const char *name)
{
    for (int64_t left = reply_take(&reply).number; left >= 2; left -= 2) {
        if (kv_slice_eq(reply_take(&reply).text, kv_str(name))) return reply_take(&reply);
        if (reply_skip(&reply, 1) != KV_OK) break;
    }
    return (struct resp_value){.number = -1};
}

void connection_queue(struct connection *c, const char *name, const struct kv_slice *args, uint32_t count)
{
    resp_put_array(&c->out, (size_t)count + 1);
    resp_put_bulk(&c->out, kv_str(name));
    for (uint32_t i = 0; i < count; i++) resp_put_bulk(&c->out, args[i]);
}

bool connection_reply(struct connection *c, struct kv_slice *reply)
{
    kv_buf_consume(&c->in, c->reply_bytes);
    c->reply_bytes = 0;
    if (!connection_flush(c)) return false;
    for (uint64_t heard_ms = kvctl_now_ms(); kvctl_now_ms() - heard_ms < REPLY_TIMEOUT_MS;) {
        /* A server sends newlines while a replica waits for its snapshot. */
        while (c->in.size > 0 && kv_buf_slice(&c->in).data[0] == '\n') kv_buf_consume(&c->in, 1);
        struct kv_slice rest = kv_buf_slice(&c->in);
        enum kv_err err = rest.size == 0 ? KV_BUSY : reply_skip(&rest, 1);
        if (err == KV_OK) {
            c->reply_bytes = c->in.size - rest.size;
            *reply = kv_slice(kv_buf_slice(&c->in).data, c->reply_bytes);
            return true;
        }
        if (err != KV_BUSY) return connection_fail(c, EXIT_USAGE, "it does not answer as Redis does");
        size_t before = c->in.size;
        if (!connection_receive(c, 1000)) return false;
        if (c->in.size > before) heard_ms = kvctl_now_ms();
    }
    return connection_fail(c, EXIT_TIMEOUT, "no answer in %d s", REPLY_TIMEOUT_MS / 1000);
}

static bool begins_with(struct kv_slice text, const char *word)
{
    return text.size >= strlen(word) && memcmp(text.data, word, strlen(word)) == 0;
}

bool connection_call(struct connection *c, const char *name, const struct kv_slice *args, uint32_t count,
                     struct kv_slice *reply)
{
    connection_queue(c, name, args, count);
    if (!connection_reply(c, reply)) return false;
    struct kv_slice rest = *reply;
    struct resp_value v = reply_take(&rest);
    if (v.type != RESP_ERROR) return true;
    /* An error may quote the arguments. */
    if (strcmp(name, "AUTH") == 0) return connection_fail(c, EXIT_AUTH, "it refuses the user or password");
    int code = begins_with(v.text, "NOAUTH") || begins_with(v.text, "NOPERM") ? EXIT_AUTH
               : begins_with(v.text, "ERR")                                   ? EXIT_CONDITION
                                                                              : EXIT_NO_QUORUM;
    return connection_fail(c, code, "%s: %.*s", name, (int)v.text.size, (const char *)v.text.data);
}

/* ---- connecting ---- */

static bool socket_connect(struct connection *c, const struct endpoint *at)
{
    char port[8];
    const struct addrinfo *found;
    (void)snprintf(port, sizeof port, "%u", at->port);
    struct lookup *lookup = lookup_start(at->host, port, nullptr, nullptr);
    int error = lookup_wait(lookup, CONNECT_TIMEOUT_MS, &found);
    if (error != 0) {
        lookup_end(lookup);
        return connection_fail(c, EXIT_NO_QUORUM, "%s", gai_strerror(error == EAI_INPROGRESS ? EAI_AGAIN : error));
    }
    for (const struct addrinfo *a = found; a != NULL && !c->is_open; a = a->ai_next) {
        socklen_t size = sizeof error;
        c->fd = socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        if (c->fd < 0 || (connect(c->fd, a->ai_addr, a->ai_addrlen) != 0 && errno != EINPROGRESS)) error = errno;
        else if (!is_ready(c, POLLOUT, CONNECT_TIMEOUT_MS)) error = ETIMEDOUT;
        else (void)getsockopt(c->fd, SOL_SOCKET, SO_ERROR, &error, &size);
        c->is_open = error == 0;
        if (c->is_open) (void)setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        else if (c->fd >= 0) close(c->fd);
        (void)getnameinfo(a->ai_addr, a->ai_addrlen, c->address, sizeof c->address, NULL, 0, NI_NUMERICHOST);
    }
    lookup_end(lookup);
    return c->is_open || connection_fail(c, EXIT_NO_QUORUM, "%s", strerror(error));
}

static bool tls_connect(struct connection *c, struct endpoint at, SSL_CTX *tls)
{
    c->ssl = SSL_new(tls);
    bool is_set = c->ssl != NULL && SSL_set_fd(c->ssl, c->fd) == 1;
    if (kv_host_is_literal(kv_str(at.host)))
        is_set = is_set && X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(c->ssl), at.host) == 1;
    else is_set = is_set && SSL_set1_host(c->ssl, at.host) == 1 && SSL_set_tlsext_host_name(c->ssl, at.host) == 1;
    if (!is_set) return connection_fail(c, EXIT_INTERNAL, "TLS: %s", tls_reason());
    for (;;) {
        ERR_clear_error();
        int result = SSL_connect(c->ssl);
        if (result == 1) return true;
        short event = blocked_on(c, result, POLLIN);
        if (event == 0) return false;
        if (!is_ready(c, event, CONNECT_TIMEOUT_MS))
            return connection_fail(c, EXIT_TIMEOUT, "no answer to the TLS handshake; is this its TLS port?");
    }
}

bool connection_open(struct connection *c, const struct endpoint *at, const struct credentials *credentials)
{
    assert(!c->is_open);
    bool is_ipv6 = strchr(at->host, ':') != NULL;
    (void)snprintf(c->name, sizeof c->name, "%s%s%s:%u", is_ipv6 ? "[" : "", at->host, is_ipv6 ? "]" : "", at->port);
    c->port = at->port;
    struct kv_slice reply, login[] = {kv_str(credentials->user), kv_str(credentials->password)};
    uint32_t count = login[0].size > 0 ? 2 : login[1].size > 0;
    bool is_ok = socket_connect(c, at) && (credentials->tls == NULL || tls_connect(c, *at, credentials->tls)) &&
                 (count == 0 || connection_call(c, "AUTH", login + 2 - count, count, &reply));
    if (!is_ok) connection_close(c);
    return is_ok;
}

void connection_close(struct connection *c)
{
    SSL_free(c->ssl);
    if (c->is_open) close(c->fd);
    kv_buf_free(&c->in);
    kv_buf_free(&c->out);
    c->ssl = NULL;
    c->is_open = false;
    c->reply_bytes = 0;
}
