#include <llhttp.h>
#include <stdio.h>

#include "server/protocol/gateway/host.h"
#include "server/protocol/http/exchange.h"
#include "server/protocol/http/syntax.h"

/* HTTP/1.1 connections. llhttp parses; it is paused after the head and after the body of each request, so that nothing
 * else runs inside its callbacks.
 *
 * (1) A connection has one exchange at a time. Pipelined requests wait in the host's buffer.
 * (2) No body is kept before the request is routed and authenticated.
 * (3) Every phase that waits for the peer has a deadline. */
enum {
    IDLE_SECONDS = 75,
    LINGER_SECONDS = 2,
    PING_SECONDS = 20,
    BODY_BYTES_PER_SECOND_MIN = 32 << 10, /* after limit.handshake */
    OUTPUT_BYTES_MAX = 32 << 10,          /* unsent; beyond it nothing more is produced */
    KEPT_BYTES = 1024                     /* of a buffer, between requests */
};

enum phase {
    PHASE_IDLE,
    PHASE_HEAD,
    PHASE_ADMITTING, /* the head is complete */
    PHASE_BODY,
    PHASE_HANDLING,
    PHASE_STREAMING, /* server-sent events, or a WebSocket */
    PHASE_LINGERING  /* the last response is sent; closing with unread input would reset the connection and lose it */
};

struct connection {
    struct http_connection base;
    llhttp_t parser;
    enum phase phase;
    struct env_timer timer;
    uint64_t since_ns, timer_ns; /* when the phase began; when the timer fires */
    size_t head_bytes, body_bytes_max;
    struct kv_buf target, name, value; /* of the request line, and of the header being read */
    struct http_lines lines;
    const char *unchecked; /* during llhttp_execute(): the first byte that is neither content nor seen by `lines` */
    bool has_body;
    bool is_last; /* no request follows this one */
    /* Set by a callback that stops the parser. */
    unsigned refusal_status;
    const char *refusal;
};

static struct connection *connection_of(struct http_connection *c)
{
    return container_of(c, struct connection, base);
}

/* ---- deadlines ---- */

static uint64_t deadline_of(const struct connection *c)
{
    uint64_t patience_ns = c->base.w->config->handshake_seconds;
    switch (c->phase) {
    case PHASE_IDLE: return c->since_ns + (c->base.next_id == 0 ? patience_ns : KV_SECONDS(IDLE_SECONDS));
    case PHASE_HEAD: return c->since_ns + patience_ns;
    case PHASE_BODY:
        return c->since_ns + patience_ns + KV_SECONDS(c->base.exchanges->body.size / BODY_BYTES_PER_SECOND_MIN);
    case PHASE_STREAMING: return c->since_ns + KV_SECONDS(PING_SECONDS);
    case PHASE_LINGERING: return c->since_ns + KV_SECONDS(LINGER_SECONDS);
    case PHASE_ADMITTING:
    case PHASE_HANDLING: break;
    }
    return UINT64_MAX;
}

/* The timer only ever moves forward in time when it fires, so most requests do not touch it. */
static void timer_arm(struct connection *c)
{
    uint64_t deadline_ns = deadline_of(c);
    if (deadline_ns >= c->timer_ns) return;
    struct env *env = c->base.w->env;
    uint64_t now_ns = env_now_ns(env);
    c->timer_ns = deadline_ns;
    env->ops->timer_start(env, &c->timer, deadline_ns > now_ns ? deadline_ns - now_ns : 0);
}

static void phase_enter(struct connection *c, enum phase phase)
{
    c->phase = phase;
    c->since_ns = worker_event_now_ns(c->base.w);
    timer_arm(c);
}

static void deadline_passed(struct connection *c)
{
    if (c->phase == PHASE_HEAD || c->phase == PHASE_BODY) {
        http_refuse(c->base.exchanges, 408, KV_TIMEOUT, "the request did not arrive within limit.handshake");
    } else if (c->phase == PHASE_STREAMING) {
        if (c->base.websocket != NULL) websocket_ping(&c->base);
        phase_enter(c, PHASE_STREAMING);
    } else {
        c->base.gate->closing = true;
        host_touch(c->base.gate);
    }
}

static void timer_fired(struct env_timer *t)
{
    struct connection *c = container_of(t, struct connection, timer);
    worker_clock_forget(c->base.w);
    c->timer_ns = UINT64_MAX;
    if (worker_event_now_ns(c->base.w) >= deadline_of(c)) deadline_passed(c);
    else timer_arm(c);
}

/* ---- the parser's callbacks ---- */

static int parser_stop(struct connection *c, unsigned status, const char *message)
{
    c->refusal_status = status;
    c->refusal = message;
    return -1;
}

static bool lines_check(struct connection *c, const char *end)
{
    const char *fault = http_lines_check(&c->lines, kv_slice(c->unchecked, (size_t)(end - c->unchecked)));
    c->unchecked = end;
    if (fault != NULL) (void)parser_stop(c, 400, fault);
    return fault == NULL;
}

static int on_url(llhttp_t *p, const char *at, size_t size)
{
    struct connection *c = p->data;
    c->base.exchanges->is_head = p->method == HTTP_HEAD;
    kv_buf_append(&c->target, at, size);
    return 0;
}

/* The URL of a route that takes keys has a limit of its own. */
static size_t key_url_bytes(const struct connection *c)
{
    enum { START_BYTES = 300 }; /* with room for a scheme and a host */
    static const char keys[] = "/v1/kv/", watch[] = "/v1/watch/";
    size_t size = c->target.size < START_BYTES ? c->target.size : START_BYTES;
    bool takes_keys = size > 0 && (memmem(c->target.data, size, keys, sizeof keys - 1) != NULL ||
                                   memmem(c->target.data, size, watch, sizeof watch - 1) != NULL);
    return takes_keys ? c->target.size : 0;
}

static size_t head_bytes_max(const struct connection *c)
{
    return HTTP_HEAD_BYTES_MAX + key_url_bytes(c);
}

/* Trailers come this way too. */
static int field_append(struct connection *c, struct kv_buf *to, const char *at, size_t size)
{
    if (c->phase == PHASE_BODY) {
        c->head_bytes += size;
        if (c->head_bytes > head_bytes_max(c)) return parser_stop(c, 431, "the headers and trailers are over 64 KiB");
    }
    kv_buf_append(to, at, size);
    return 0;
}

static int on_header_field(llhttp_t *p, const char *at, size_t size)
{
    struct connection *c = p->data;
    return field_append(c, &c->name, at, size);
}

static int on_header_value(llhttp_t *p, const char *at, size_t size)
{
    struct connection *c = p->data;
    return field_append(c, &c->value, at, size);
}

static int on_header_complete(llhttp_t *p)
{
    struct connection *c = p->data;
    struct kv_slice name = kv_buf_slice(&c->name);
    enum http_field f = http_field_of_header(name);
    if (c->name.failed || c->value.failed) return parser_stop(c, 503, "out of memory");
    /* Even when strict, llhttp 8 lets spaces follow the names that it knows. */
    if (name.size == 0 || http_trim(name).size != name.size)
        return parser_stop(c, 400, "a header needs a name, and no whitespace before its colon");
    if (f != HTTP_FIELD_COUNT && c->phase == PHASE_BODY)
        return parser_stop(c, 400, "a trailer has a field that must be a header");
    if (f != HTTP_FIELD_COUNT && !http_header_add(c->base.exchanges, f, http_trim(kv_buf_slice(&c->value))))
        return parser_stop(c, 400, "a header that takes one value is repeated");
    kv_buf_clear(&c->name);
    kv_buf_clear(&c->value);
    return 0;
}

static int on_headers_complete(llhttp_t *p)
{
    struct connection *c = p->data;
    c->has_body = (p->flags & F_CHUNKED) != 0 || ((p->flags & F_CONTENT_LENGTH) != 0 && p->content_length > 0);
    c->is_last = !llhttp_should_keep_alive(p);
    c->phase = PHASE_ADMITTING;
    /* An upgrade that is declined, as to HTTP/2, must not make the parser skip the body. */
    if (c->has_body) p->upgrade = 0;
    return HPE_PAUSED;
}

static int on_body(llhttp_t *p, const char *at, size_t size)
{
    struct connection *c = p->data;
    struct kv_buf *body = &c->base.exchanges->body;
    bool is_value = c->base.exchanges->route->body == HTTP_BODY_VALUE;
    if (!lines_check(c, at)) return -1;
    c->unchecked = at + size;
    if (size > c->body_bytes_max - body->size)
        return parser_stop(c, 413, is_value ? "the body is over its limit (limit.value)" : "the body is over 32 MiB");
    size_t bytes = c->head_bytes + body->size + size; /* only a chunked body outgrows what body_expect() has claimed */
    if (bytes > c->base.buffered_bytes && !http_buffer_claim(&c->base, bytes))
        return parser_stop(c, 503, "too many uploads at once");
    kv_buf_append(body, at, size);
    return 0;
}

static int on_message_complete(llhttp_t *p)
{
    ((struct connection *)p->data)->phase = PHASE_HANDLING;
    return HPE_PAUSED;
}

static const llhttp_settings_t settings = {.on_url = on_url,
                                           .on_header_field = on_header_field,
                                           .on_header_value = on_header_value,
                                           .on_header_value_complete = on_header_complete,
                                           .on_headers_complete = on_headers_complete,
                                           .on_body = on_body,
                                           .on_message_complete = on_message_complete};

/* ---- one request ---- */

static void request_run(struct connection *c)
{
    c->phase = PHASE_HANDLING;
    c->base.gate->commands++;
    (void)http_buffer_claim(&c->base, 0);
    http_route_run(c->base.exchanges);
}

/* A declared length is claimed and allocated at once. Bodies that grow side by side leave holes in the heap, and fill
 * the budget with parts of which most are then refused. */
static void body_expect(struct connection *c)
{
    struct http_exchange *x = c->base.exchanges;
    bool is_value = x->route->body == HTTP_BODY_VALUE;
    c->body_bytes_max = is_value ? c->base.gate->services->value_bytes_max : HTTP_JSON_BYTES_MAX;
    if (x->route->body == HTTP_BODY_NONE) {
        http_refuse(x, 400, KV_BAD_ARGUMENT, "%s takes no body here", x->route->method);
    } else if (c->parser.content_length > c->body_bytes_max) {
        http_refuse(x, 413, KV_TOO_BIG, "the body is over %zu bytes%s", c->body_bytes_max,
                    is_value ? " (limit.value)" : "");
    } else if (!http_buffer_claim(&c->base, c->head_bytes + c->parser.content_length)) {
        http_refuse(x, 503, KV_BUSY, "too many uploads at once");
    } else if (c->parser.content_length > 0 && kv_buf_reserve(&x->body, c->parser.content_length) == NULL) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
    } else {
        /* RFC 9110, 10.1.1: HTTP/1.0 has no interim responses. */
        if (c->parser.http_minor > 0 && http_list_has(http_field(x, HTTP_EXPECT), kv_str("100-continue")))
            kv_buf_append_text(c->base.gate->out, "HTTP/1.1 100 Continue\r\n\r\n");
        llhttp_resume(&c->parser);
        phase_enter(c, PHASE_BODY);
    }
}

static void authenticated(struct gate *g, enum kv_err err, const struct gate_user *user)
{
    struct connection *c = g->state;
    struct http_exchange *x = c->base.exchanges;
    g->caller = user != NULL ? access_password_caller(user->name, user->mark) : access_anonymous();
    if (err != KV_OK) http_guard_refuse_login(x, err);
    else if (c->has_body) body_expect(c);
    else request_run(c);
}

/* This and the next two return false after refusing the request. */
static bool framing_admit(struct connection *c)
{
    struct http_exchange *x = c->base.exchanges;
    const char *fault = NULL;
    bool is_coded = http_has(x, HTTP_TRANSFER);
    if (c->parser.http_major != 1) fault = "only HTTP/1.0 and HTTP/1.1 are supported";
    else if (is_coded && c->parser.http_minor == 0) fault = "HTTP/1.0 has no Transfer-Encoding"; /* RFC 9112, 6.1 */
    else if (is_coded && (c->parser.flags & F_CONTENT_LENGTH) != 0)
        fault = "Content-Length and Transfer-Encoding clash";
    else if (is_coded &&
             ((c->parser.flags & F_CHUNKED) == 0 || !http_equals_nocase(http_field(x, HTTP_TRANSFER), "chunked")))
        fault = "the only Transfer-Encoding supported is chunked";
    if (fault == NULL) return true;
    c->has_body = true; /* of unknown length, so no request can follow */
    return http_refuse(x, 400, KV_MALFORMED, "%s", fault);
}

/* RFC 9112, 3.2. */
static bool target_admit(struct connection *c, struct http_target *out)
{
    struct http_exchange *x = c->base.exchanges;
    if (c->target.failed) return http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
    if (c->parser.http_minor > 0 && !http_has(x, HTTP_HOST))
        return http_refuse(x, 400, KV_MALFORMED, "the Host header is missing");
    if (!http_authority_is_valid(http_field(x, HTTP_HOST)))
        return http_refuse(x, 400, KV_MALFORMED, "the Host header must be HOST or HOST:PORT");
    const char *fault = http_target_parse(kv_buf_slice(&c->target), out);
    if (fault != NULL) return http_refuse(x, 400, KV_MALFORMED, "%s", fault);
    if (http_equals_nocase(out->scheme, "https") && c->base.gate->transport == TRANSPORT_PLAIN) /* RFC 9110, 7.4 */
        return http_refuse(x, 421, KV_BAD_ARGUMENT, "the URL says https, but the connection has no TLS");
    if (out->authority.size > 0) http_field_set(x, HTTP_HOST, out->authority);
    return true;
}

static bool list_has_only(struct kv_slice list, const char *allowed)
{
    for (struct kv_slice item; http_list_next(&list, &item);)
        if (!http_equals_nocase(item, allowed)) return false;
    return true;
}

static bool content_admit(struct http_exchange *x)
{
    if (!list_has_only(http_field(x, HTTP_EXPECT), "100-continue"))
        return http_refuse(x, 417, KV_BAD_ARGUMENT, "the only Expect supported is 100-continue");
    if (http_route_is_safe(x->route)) return true;
    if (http_has(x, HTTP_CONTENT_RANGE)) /* RFC 9110, 14.5 */
        return http_refuse(x, 400, KV_BAD_ARGUMENT, "Content-Range is not supported; send the whole body");
    if (x->route->body == HTTP_BODY_NONE || list_has_only(http_field(x, HTTP_ENCODING), "identity")) return true;
    kv_buf_append_text(&x->headers, "Accept-Encoding: identity\r\n");
    return http_refuse(x, 415, KV_BAD_ARGUMENT,
                       "Content-Encoding is not supported; send the body as it is to be stored");
}

/* Beyond limit.connections, a connection is good for one request that reads the node's state. */
static bool surplus_admit(struct connection *c, struct http_exchange *x)
{
    const struct http_route *r = x->route;
    if (!host_is_surplus(c->base.gate)) return true;
    bool inspects = r->op == NULL && r->run != websocket_open && http_route_is_safe(r);
    if (!inspects && host_admit(c->base.gate)) return true;
    c->is_last = true;
    if (inspects) return true;
    return http_refuse(x, 503, KV_BUSY, "over limit.connections");
}

static void request_admit(struct connection *c)
{
    struct http_exchange *x = c->base.exchanges;
    struct http_target target = {0};
    const char *method = x->is_head ? "GET" : llhttp_method_name((llhttp_method_t)c->parser.method);
    if (framing_admit(c) && target_admit(c, &target) && http_guard_origin(x) &&
        http_route_find(x, method, target.path, target.query) && surplus_admit(c, x) && http_guard_host(x) &&
        content_admit(x))
        http_guard_authenticate(x, authenticated);
}

/* Each request gets a fresh parser, so one without a body needs no parsing after its head. */
static bool request_begin(struct connection *c)
{
    if (http_exchange_open(&c->base) == NULL) return false;
    llhttp_init(&c->parser, HTTP_REQUEST, &settings);
    c->parser.data = c;
    c->head_bytes = 0;
    c->lines = (struct http_lines){0};
    c->has_body = false;
    c->phase = PHASE_HEAD;
    c->since_ns = worker_event_now_ns(c->base.w);
    return true;
}

static void parse_failed(struct connection *c)
{
    struct http_exchange *x = c->base.exchanges;
    c->phase = PHASE_HEAD; /* whatever follows cannot be trusted to be a request */
    if (c->refusal == NULL) http_refuse(x, 400, KV_MALFORMED, "bad HTTP: %s", llhttp_get_error_reason(&c->parser));
    else if (c->refusal_status == 400) http_refuse(x, 400, KV_MALFORMED, "%s", c->refusal);
    else http_refuse(x, c->refusal_status, c->refusal_status == 503 ? KV_BUSY : KV_TOO_BIG, "%s", c->refusal);
}

/* Runs the parser, and leaves in `in` what it took. */
static llhttp_errno_t parser_run(struct connection *c, struct kv_slice *in)
{
    const char *start = (const char *)in->data;
    c->unchecked = start;
    llhttp_errno_t err = llhttp_execute(&c->parser, start, in->size);
    if (err == HPE_PAUSED) in->size = (size_t)(llhttp_get_error_pos(&c->parser) - start);
    if ((err == HPE_OK || err == HPE_PAUSED) && !lines_check(c, start + in->size)) err = HPE_USER;
    c->unchecked = nullptr;
    return err;
}

/* Likewise, for the head. curl sends the bytes of a query that are not ASCII as they are, and llhttp refuses them, so
 * it is given their escapes. */
static llhttp_errno_t head_run(struct connection *c, struct kv_slice *in)
{
    char text[4];
    size_t room = head_bytes_max(c) - c->head_bytes, plain = 0;
    assert(c->head_bytes < head_bytes_max(c));
    if (in->size > room) in->size = room;
    if (!c->lines.is_past_request_line) {
        while (plain < in->size && in->data[plain] < 0x80 && in->data[plain] != '\n') plain++;
        if (plain < in->size && in->data[plain] != '\n') in->size = plain;
    }
    if (in->size > 0) {
        llhttp_errno_t err = parser_run(c, in);
        c->head_bytes += in->size;
        return err;
    }
    struct kv_slice escape = kv_slice(text, (size_t)snprintf(text, sizeof text, "%%%02X", in->data[0]));
    in->size = 1;
    c->head_bytes += escape.size;
    return parser_run(c, &escape);
}

/* Returns the bytes that it used. */
static size_t parse(struct connection *c, struct kv_slice in)
{
    bool is_head = c->phase == PHASE_HEAD;
    llhttp_errno_t err = is_head ? head_run(c, &in) : parser_run(c, &in);
    if (err != HPE_OK && err != HPE_PAUSED) {
        parse_failed(c);
    } else if (is_head && key_url_bytes(c) > HTTP_KEY_URL_BYTES_MAX) {
        http_refuse(c->base.exchanges, 414, KV_TOO_BIG, "the URL is over %d bytes", HTTP_KEY_URL_BYTES_MAX);
    } else if (err == HPE_PAUSED) {
        if (is_head) request_admit(c);
        else request_run(c);
    } else if (is_head && c->head_bytes >= head_bytes_max(c)) {
        http_refuse(c->base.exchanges, c->target.size - key_url_bytes(c) > HTTP_HEAD_BYTES_MAX / 2 ? 414 : 431,
                    KV_TOO_BIG, "the request line and headers are over %d bytes", HTTP_HEAD_BYTES_MAX);
    } else if (is_head && !http_buffer_claim(&c->base, c->head_bytes)) {
        http_refuse(c->base.exchanges, 503, KV_BUSY, "too many incomplete requests at once");
    } else {
        timer_arm(c);
    }
    return in.size;
}

/* ---- what responses need ---- */

static bool has_unread_input(const struct connection *c)
{
    return c->phase == PHASE_HEAD || c->phase == PHASE_BODY || (c->phase == PHASE_ADMITTING && c->has_body);
}

void http_connection_end_head(struct http_connection *base)
{
    struct connection *c = connection_of(base);
    c->is_last = c->is_last || has_unread_input(c) || base->w->stopping;
    if (c->is_last) kv_buf_append_text(base->gate->out, "Connection: close\r\n");
    else if (c->parser.http_minor == 0) kv_buf_append_text(base->gate->out, "Connection: keep-alive\r\n");
    kv_buf_append_text(base->gate->out, "\r\n");
}

bool http_connection_may_upgrade(struct http_connection *base)
{
    const llhttp_t *p = &connection_of(base)->parser;
    return p->http_minor > 0 && (p->flags & F_CONNECTION_UPGRADE) != 0;
}

static void buffers_release(struct connection *c)
{
    struct kv_buf *buffers[] = {&c->target, &c->name, &c->value};
    for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) {
        kv_buf_clear(buffers[i]);
        kv_buf_shrink(buffers[i], KEPT_BYTES);
    }
    (void)http_buffer_claim(&c->base, 0);
}

void http_connection_responded(struct http_connection *base)
{
    struct connection *c = connection_of(base);
    buffers_release(c);
    if (c->is_last && !has_unread_input(c)) base->gate->closing = true;
    phase_enter(c, c->is_last ? PHASE_LINGERING : PHASE_IDLE);
}

void http_connection_stream(struct http_connection *base)
{
    buffers_release(connection_of(base));
    phase_enter(connection_of(base), PHASE_STREAMING);
    host_stream(base->gate);
}

void http_connection_begin_chunks(struct http_connection *base)
{
    if (connection_of(base)->parser.http_minor > 0)
        kv_buf_append_text(base->gate->out, "Transfer-Encoding: chunked\r\n");
    kv_buf_append_text(base->gate->out, "Connection: close\r\n\r\n");
    http_connection_stream(base);
}

void http_connection_chunk(struct http_connection *base, struct kv_slice bytes)
{
    bool is_chunked = connection_of(base)->parser.http_minor > 0;
    if (is_chunked) kv_buf_printf(base->gate->out, "%zx\r\n", bytes.size);
    kv_buf_append_slice(base->gate->out, bytes);
    if (is_chunked) kv_buf_append_text(base->gate->out, "\r\n");
}

void http_connection_linger(struct http_connection *base)
{
    phase_enter(connection_of(base), PHASE_LINGERING);
}

void http_connection_evict(struct http_connection *base)
{
    static const char reason[] = "the request stalled while other uploads needed its memory";
    enum phase phase = connection_of(base)->phase;
    if (base->websocket != NULL) websocket_evict(base, reason);
    else if (phase == PHASE_HEAD || phase == PHASE_BODY) http_refuse(base->exchanges, 408, KV_TIMEOUT, "%s", reason);
}

bool http_output_is_full(const struct http_connection *c)
{
    return c->gate->out->size >= OUTPUT_BYTES_MAX;
}

/* ---- the gate ---- */

static enum kv_err http_open(struct gate *g)
{
    struct connection *c = g->state;
    struct worker *w = host_worker(g);
    c->base = (struct http_connection){.gate = g, .w = w, .server = w->http};
    c->timer.fire = timer_fired;
    c->timer_ns = UINT64_MAX;
    worker_clock_forget(w);
    phase_enter(c, PHASE_IDLE);
    return KV_OK;
}

static enum kv_err http_feed(struct gate *g, struct kv_slice in, size_t *consumed)
{
    struct connection *c = g->state;
    *consumed = 0;
    if (in.size > 0) (void)http_buffer_claim(&c->base, c->base.buffered_bytes); /* it is not silent */
    while (!g->closing && c->phase != PHASE_LINGERING) {
        struct kv_slice rest = *consumed < in.size ? kv_slice(in.data + *consumed, in.size - *consumed) : kv_str("");
        if (c->base.websocket != NULL) {
            size_t used = 0;
            enum kv_err err = websocket_feed(&c->base, rest, &used);
            *consumed += used;
            return err;
        }
        if (c->phase == PHASE_STREAMING) break;
        if (rest.size == 0) return KV_OK;
        if (c->phase == PHASE_ADMITTING || c->phase == PHASE_HANDLING) return KV_BUSY;
        if (c->phase == PHASE_IDLE && (rest.data[0] == '\r' || rest.data[0] == '\n')) { /* RFC 9112, 2.2 */
            ++*consumed;
            continue;
        }
        if (c->phase == PHASE_IDLE && http_output_is_full(&c->base)) return KV_BUSY;
        if (c->phase == PHASE_IDLE && !request_begin(c)) return KV_NO_MEMORY;
        *consumed += parse(c, rest);
    }
    *consumed = in.size;
    return KV_OK;
}

static void http_reply(struct gate *g, const struct kv_reply *reply)
{
    http_deliver(g->state, reply);
}

static void http_close(struct gate *g)
{
    struct connection *c = g->state;
    c->base.w->env->ops->timer_stop(c->base.w->env, &c->timer);
    while (c->base.exchanges != NULL) http_exchange_end(c->base.exchanges);
    websocket_free(&c->base);
    (void)http_buffer_claim(&c->base, 0);
    kv_buf_free(&c->target);
    kv_buf_free(&c->name);
    kv_buf_free(&c->value);
}

/* Other connections authenticate each request. */
static bool http_is_welcome(struct gate *g)
{
    const struct connection *c = g->state;
    return c->phase != PHASE_STREAMING || access_is_current(c->base.w, &g->caller);
}

/* Watches end with the connection, and a request that is cut short does not run. */
static bool http_input_ended(struct gate *g)
{
    const struct connection *c = g->state;
    if (c->phase == PHASE_STREAMING) return c->base.exchange_count == c->base.watch_count;
    return c->phase != PHASE_ADMITTING && c->phase != PHASE_HANDLING;
}

static size_t http_held_bytes(const struct gate *g)
{
    const struct connection *c = g->state;
    size_t bytes = c->target.capacity + c->name.capacity + c->value.capacity;
    if (c->base.websocket != NULL) bytes += c->base.buffered_bytes; /* otherwise it is in an exchange */
    for (const struct http_exchange *x = c->base.exchanges; x != NULL; x = x->next)
        bytes += sizeof *x + budget_buffer_bytes(&x->text) + budget_buffer_bytes(&x->body) + http_watch_bytes(x);
    return bytes;
}

const struct gate_ops gate_http = {
    .name = "http",
    .refusal = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\n"
               "Content-Type: application/json\r\n\r\n"
               "{\"error\":{\"code\":\"BUSY\",\"message\":\"over limit.connections\",\"applied\":\"no\"}}\n",
    .ordered = true,
    .serves_probes = true,
    .state_bytes = sizeof(struct connection),
    .open = http_open,
    .feed = http_feed,
    .reply = http_reply,
    .close = http_close,
    .is_welcome = http_is_welcome,
    .input_ended = http_input_ended,
    .held_bytes = http_held_bytes,
};
