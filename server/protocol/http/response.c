#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/http/exchange.h"

/* Responses: status lines, errors and receipts. */

static const char *reason_of(unsigned status)
{
    static const struct {
        unsigned status;
        const char *text;
    } reasons[] = {{200, "OK"},
                   {101, "Switching Protocols"},
                   {201, "Created"},
                   {204, "No Content"},
                   {300, "Multiple Choices"},
                   {304, "Not Modified"},
                   {400, "Bad Request"},
                   {401, "Unauthorized"},
                   {403, "Forbidden"},
                   {404, "Not Found"},
                   {405, "Method Not Allowed"},
                   {408, "Request Timeout"},
                   {409, "Conflict"},
                   {410, "Gone"},
                   {412, "Precondition Failed"},
                   {413, "Content Too Large"},
                   {414, "URI Too Long"},
                   {415, "Unsupported Media Type"},
                   {417, "Expectation Failed"},
                   {421, "Misdirected Request"},
                   {422, "Unprocessable Content"},
                   {426, "Upgrade Required"},
                   {429, "Too Many Requests"},
                   {431, "Request Header Fields Too Large"},
                   {501, "Not Implemented"},
                   {503, "Service Unavailable"},
                   {504, "Gateway Timeout"},
                   {507, "Insufficient Storage"}};
    for (size_t i = 0; i < sizeof reasons / sizeof reasons[0]; i++)
        if (reasons[i].status == status) return reasons[i].text;
    return "Internal Server Error";
}

static const char *date_now(struct http_connection *c)
{
    struct http_server *s = c->server;
    time_t now = (time_t)(worker_event_wall_ms(c->w) / 1000);
    struct tm parts;
    if ((uint64_t)now != s->date_seconds && gmtime_r(&now, &parts) != NULL) {
        (void)strftime(s->date, sizeof s->date, "%a, %d %b %Y %H:%M:%S GMT", &parts);
        s->date_seconds = (uint64_t)now;
    }
    return s->date;
}

void http_head_write(struct http_exchange *x, unsigned status)
{
    struct http_connection *c = x->connection;
    c->server->responses[status / 100]++;
    kv_buf_printf(c->gate->out,
                  "HTTP/1.1 %u %s\r\nDate: %s\r\nCache-Control: no-cache\r\nX-Content-Type-Options: nosniff\r\n",
                  status, reason_of(status), date_now(c));
    kv_buf_append_slice(c->gate->out, kv_buf_slice(&x->headers));
    host_touch(c->gate);
}

/* As in the IETF draft "RateLimit header fields for HTTP". */
static void quota_headers(struct http_exchange *x)
{
    struct access_quota q;
    if (!access_quota(x->connection->w, &x->connection->gate->caller, x->options.keyspace, &q)) return;
    kv_buf_printf(&x->headers,
                  "RateLimit-Limit: %u\r\nRateLimit-Remaining: %u\r\nRateLimit-Reset: %u\r\n"
                  "RateLimit-Policy: %u;w=%u\r\n",
                  q.limit, q.remaining, (q.reset_ms + 999) / 1000, q.limit, (q.period_ms + 999) / 1000);
}

void http_respond(struct http_exchange *x, unsigned status, const char *type, struct kv_slice body)
{
    struct http_connection *c = x->connection;
    bool is_untagged_read =
        status == 200 && http_route_is_safe(x->route) && x->route->conditions == HTTP_CONDITIONS_NONE;
    if (is_untagged_read && !http_conditions_hold(x, "")) return;
    host_excuse_reply(c->gate, body.size);
    if (c->websocket != NULL) {
        c->server->responses[status / 100]++;
        websocket_send(x, status, body);
        http_exchange_end(x);
        return;
    }
    bool has_body = status != 204 && status != 304;
    if (x->is_in_keyspace) quota_headers(x);
    http_head_write(x, status);
    if (has_body) kv_buf_printf(c->gate->out, "Content-Type: %s\r\nContent-Length: %zu\r\n", type, body.size);
    http_connection_end_head(c);
    if (has_body && !x->is_head) kv_buf_append_slice(c->gate->out, body);
    http_exchange_end(x);
    http_connection_responded(c);
}

/* The body for `status` could not be built. A write that succeeded keeps its status, or its client would repeat it. */
static void respond_unbuilt(struct http_exchange *x, unsigned status, enum kv_err err)
{
    char body[192];
    bool has_written = status / 100 == 2 && x->route != NULL && !http_route_is_safe(x->route);
    enum kv_applied applied = has_written ? KV_APPLIED_YES : status == 504 ? KV_APPLIED_MAYBE : KV_APPLIED_NO;
    (void)snprintf(body, sizeof body, "{\"error\":{\"code\":\"%s\",\"message\":\"%s\",\"applied\":\"%s\"}}\n",
                   kv_err_name(err), kv_err_text(err), kv_applied_text(applied));
    http_respond(x, applied == KV_APPLIED_NO ? 500 : status, "application/json", kv_str(body));
}

void http_respond_json(struct http_exchange *x, unsigned status, struct kv_buf *json)
{
    kv_buf_append_u8(json, '\n');
    if (json->failed) respond_unbuilt(x, status, json->has_bug ? KV_INTERNAL : KV_NO_MEMORY);
    else http_respond(x, status, "application/json", kv_buf_slice(json));
    kv_buf_free(json);
}

void http_error_open(struct kv_json *j, const struct kv_reply *reply)
{
    kv_json_object(j, "error");
    kv_json_str(j, "code", kv_err_name(reply->err));
    kv_json_text(j, "message", reply->detail.size > 0 ? reply->detail : kv_str(kv_err_text(reply->err)));
    kv_json_str(j, "applied", reply->applied == KV_APPLIED_MAYBE ? "maybe" : "no");
    if (reply->retry_after_ms != 0) kv_json_u64(j, "retry_after_ms", reply->retry_after_ms);
}

static void respond_error(struct http_exchange *x, unsigned status, const struct kv_reply *reply)
{
    struct kv_buf json = {0};
    if (status == 429 || status == 503)
        kv_buf_printf(&x->headers, "Retry-After: %u\r\n",
                      reply->retry_after_ms == 0 ? 1 : (reply->retry_after_ms - 1) / 1000 + 1);
    if (status == 401) kv_buf_append_text(&x->headers, "WWW-Authenticate: Basic realm=\"kvd\", charset=\"UTF-8\"\r\n");
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    http_error_open(&j, reply);
    kv_json_object_end(&j);
    kv_json_object_end(&j);
    http_respond_json(x, status, &json);
}

bool http_refuse(struct http_exchange *x, unsigned status, enum kv_err err, const char *format, ...)
{
    char message[512];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(message, sizeof message, format, list);
    va_end(list);
    respond_error(x, status, &(struct kv_reply){.err = err, .detail = kv_str(message)});
    return false;
}

unsigned http_status_of(const struct kv_reply *reply)
{
    static const uint16_t statuses[] = {
        [KV_MALFORMED] = 400,  [KV_BAD_ARGUMENT] = 400, [KV_CROSS_SHARD] = 400,    [KV_AUTH] = 401,
        [KV_DENIED] = 403,     [KV_NOT_FOUND] = 404,    [KV_NO_KEYSPACE] = 404,    [KV_CONFLICT] = 409,
        [KV_WRONG_TYPE] = 409, [KV_ROLLED_BACK] = 409,  [KV_CONDITION] = 412,      [KV_TOO_BIG] = 413,
        [KV_KEY_REUSED] = 422, [KV_THROTTLED] = 429,    [KV_CORRUPT] = 500,        [KV_IO] = 500,
        [KV_VERSION] = 501,    [KV_NO_FEED] = 409,      [KV_CURSOR_EXPIRED] = 410, [KV_NO_SPACE] = 507,
        [KV_MAP_FULL] = 507,   [KV_VOIDED] = 409,       [KV_INTERNAL] = 500,       [KV_OVER_BUDGET] = 507};
    if (reply->applied == KV_APPLIED_MAYBE) return 504;
    bool is_listed = (size_t)reply->err < sizeof statuses / sizeof statuses[0] && statuses[reply->err] != 0;
    return is_listed ? statuses[reply->err] : 503;
}

/* A Redis command reports a refusal only in its value, whose first word is the code. */
static void take_redis_error(struct kv_reply *error, struct kv_slice text)
{
    struct kv_slice rest = text, word = http_split(&rest, ' ');
    error->detail = kv_slice_eq(word, kv_str("ERR")) ? rest : text;
    if (error->err == KV_OK) error->err = kv_slice_eq(word, kv_str("WRONGTYPE")) ? KV_WRONG_TYPE : KV_BAD_ARGUMENT;
}

bool http_failed(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_reply error = *reply;
    struct kv_slice value = reply->value;
    struct resp_value v;
    if (value.size > 0 && value.data[0] == RESP_ERROR && resp_next(&value, SIZE_MAX, &v) == KV_OK)
        take_redis_error(&error, v.text);
    if (error.err == KV_OK) return false;
    http_receipt_headers(x, reply);
    if (error.err == KV_INTERNAL && error.applied == KV_APPLIED_YES && !http_route_is_safe(x->route))
        respond_unbuilt(x, 200, KV_INTERNAL);
    else respond_error(x, http_status_of(&error), &error);
    return true;
}

void http_receipt_headers(struct http_exchange *x, const struct kv_reply *reply)
{
    struct kv_buf *h = &x->headers;
    const struct kv_quorum_receipt *q = &reply->quorum;
    if (reply->node != 0) kv_buf_printf(h, "Kv-Node: %u\r\n", reply->node);
    if (reply->partition != 0 && reply->partition != UINT32_MAX)
        kv_buf_printf(h, "Kv-Partition: %u\r\n", reply->partition);
    if (q->replicas == 0) return;
    kv_buf_printf(h, "Kv-Quorum: n=%u, required=%u, answered=%u, hints=%u%s\r\n", q->replicas, q->asked, q->answered,
                  q->hints, kv_reply_is_unsure(reply) ? ", unsure" : "");
    for (uint32_t i = 0; i < q->answered && i < KV_RECEIPT_NODES_MAX; i++)
        kv_buf_printf(h, "%s%u", i == 0 ? "Kv-Replicas: " : ", ", q->nodes[i]);
    if (q->answered > 0) kv_buf_append_text(h, "\r\n");
}
