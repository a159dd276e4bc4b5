#include <openssl/sha.h>
#include <stdlib.h>
#include <wslay/wslay.h>

#include "client/base/text.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/http/exchange.h"

/* /v1/ws. wslay does the framing. Each text message is a JSON object that becomes an exchange: `op` selects the route,
 * and the other members are its fields. Responses carry the message's `id` and may come in any order. */
enum {
    SMALL_READ_BYTES = 128,
    RUNNING_MAX = 32, /* requests without a response; further messages wait in the socket */
    USUAL_VALUE_BYTES = 1 << 20,
    REPEAT_MS = 5
};

struct websocket {
    wslay_event_context_ptr frames;
    struct kv_slice input; /* being fed */
    size_t message_bytes;  /* announced of the message being received */
    size_t reply_bytes;    /* the size of recent replies: a maximum that decays */
    bool is_over_budget;
    bool input_waits; /* the output was full when it was last fed */
};

/* The responses of running requests may arrive all at once, and must then fit into limit.output. */
static bool has_room(const struct http_connection *c, uint64_t running)
{
    uint64_t bytes = c->gate->services->value_bytes_max;
    if (bytes > USUAL_VALUE_BYTES) bytes = USUAL_VALUE_BYTES;
    if (bytes < c->websocket->reply_bytes) bytes = c->websocket->reply_bytes;
    if (http_output_is_full(c) || running >= RUNNING_MAX) return false;
    return running == 0 || (running + 1) * 2 * bytes <= c->w->config->output_max;
}

static bool is_backlogged(const struct http_connection *c)
{
    assert(c->watch_count <= c->exchange_count);
    return !has_room(c, c->exchange_count - c->watch_count);
}

static void repeat_get(struct http_exchange *x)
{
    uint64_t submitted = 0;
    for (const struct http_exchange *other = x->connection->exchanges; other != NULL; other = other->next)
        submitted += other->on_reply != NULL && other->route->run != http_watch;
    if (has_room(x->connection, submitted)) x->route->run(x);
    else http_exchange_after(x, KV_MS(REPEAT_MS), repeat_get);
}

bool websocket_takes(struct http_exchange *x, const struct kv_reply *reply)
{
    struct http_connection *c = x->connection;
    struct websocket *ws = c->websocket;
    size_t bytes = reply->value.size;
    if (x->route->run == http_watch) return true;
    ws->reply_bytes -= ws->reply_bytes / 16;
    if (ws->reply_bytes < bytes) ws->reply_bytes = bytes;
    bool fits = !http_output_is_full(c) || c->gate->out->size + 2 * bytes <= c->w->config->output_max / 2;
    if (fits || bytes <= USUAL_VALUE_BYTES || x->route->run != http_key_get) return true;
    http_exchange_after(x, KV_MS(REPEAT_MS), repeat_get);
    return false;
}

bool websocket_input_waits(const struct http_connection *c)
{
    return c->websocket != NULL && c->websocket->input_waits;
}

static ssize_t input_read(wslay_event_context_ptr frames, uint8_t *to, size_t size, int flags, void *context)
{
    struct http_connection *c = context;
    struct kv_slice *input = &c->websocket->input;
    (void)flags;
    if (input->size == 0 || is_backlogged(c) || c->websocket->is_over_budget) {
        wslay_event_set_error(frames, WSLAY_ERR_WOULDBLOCK);
        return -1;
    }
    /* wslay runs every message in what it is given, and each may have a large response. */
    if (size > SMALL_READ_BYTES && c->websocket->message_bytes < size) size = SMALL_READ_BYTES;
    if (size > input->size) size = input->size;
    memcpy(to, input->data, size);
    *input = kv_slice(input->data + size, input->size - size);
    return (ssize_t)size;
}

static ssize_t output_write(wslay_event_context_ptr frames, const uint8_t *bytes, size_t size, int flags, void *context)
{
    struct http_connection *c = context;
    (void)frames, (void)flags;
    kv_buf_append(c->gate->out, bytes, size);
    return (ssize_t)size;
}

static void flush(struct http_connection *c)
{
    if (wslay_event_send(c->websocket->frames) != 0) c->gate->closing = true;
    host_touch(c->gate);
}

void websocket_send(struct http_exchange *x, unsigned status, struct kv_slice json)
{
    struct http_connection *c = x->connection;
    struct kv_buf text = {0};
    char *id = x->message_id == NULL ? NULL : json_dumps(x->message_id, JSON_ENCODE_ANY | JSON_COMPACT);
    if (!KV_EXPECT(&text, json.size >= 2 && json.data[0] == '{')) json = kv_str("{}");
    if (json.data[json.size - 1] == '\n') json.size--;
    struct kv_json j = kv_json_writer(&text);
    kv_json_object(&j, NULL);
    if (id == NULL) kv_json_null(&j, "id");
    else kv_json_raw(&j, "id", kv_str(id));
    free(id);
    if (status != 0) kv_json_u64(&j, "status", status);
    kv_json_raw_members(&j, kv_slice(json.data + 1, json.size - 2));
    kv_json_object_end(&j);
    struct wslay_event_msg message = {WSLAY_TEXT_FRAME, text.data, text.size};
    if (text.failed || wslay_event_queue_msg(c->websocket->frames, &message) == WSLAY_ERR_NOMEM)
        c->gate->closing = true;
    kv_buf_free(&text);
    flush(c);
}

void websocket_ping(struct http_connection *c)
{
    (void)wslay_event_queue_msg(c->websocket->frames, &(struct wslay_event_msg){.opcode = WSLAY_PING});
    flush(c);
}

static void finish(struct http_connection *c)
{
    while (c->exchanges != NULL) http_exchange_end(c->exchanges);
    if (wslay_event_get_close_received(c->websocket->frames)) c->gate->closing = true;
    http_connection_linger(c);
}

void websocket_close(struct http_connection *c, const char *reason)
{
    (void)wslay_event_queue_close(c->websocket->frames, WSLAY_CODE_POLICY_VIOLATION, (const uint8_t *)reason,
                                  strlen(reason));
    flush(c);
    finish(c);
}

void websocket_evict(struct http_connection *c, const char *reason)
{
    if (c->exchange_count > c->watch_count && is_backlogged(c)) return; /* its input waits for replies */
    websocket_close(c, reason);
    websocket_free(c);
    (void)http_buffer_claim(c, 0);
}

/* ---- messages ---- */

/* Moves one member of a message into the exchange. False: refused. */
static bool member_take(struct http_exchange *x, const json_t *message, const char *member)
{
    static const char suffix[] = "_base64";
    static const uint64_t everywhere = HTTP_BIT(KEYSPACE) | HTTP_BIT(IF_MATCH) | HTTP_BIT(IF_NONE_MATCH) |
                                       HTTP_BIT(IDEMPOTENCY_KEY) | HTTP_BIT(CONTEXT);
    char name[32] = "";
    size_t size = strlen(member);
    if (size >= sizeof suffix && strcmp(member + size - (sizeof suffix - 1), suffix) == 0) size -= sizeof suffix - 1;
    memcpy(name, member, size < sizeof name ? size : sizeof name - 1);
    bool is_body = x->route->body == HTTP_BODY_VALUE && strcmp(name, "value") == 0;
    enum http_field f = http_field_of_parameter(kv_str(name));
    if (!is_body && (everywhere >> f & 1) == 0 && !http_parameter_accept(x, kv_str(name), &f)) return false;

    const json_t *value = json_object_get(message, member);
    struct kv_buf bytes = {0};
    bool is_good = true;
    if (f == HTTP_VALUES && json_is_boolean(value)) kv_buf_append_text(&bytes, json_is_true(value) ? "true" : "false");
    else is_good = http_json_get(message, name, is_body ? &x->body : &bytes) == KV_OK && !bytes.failed;
    if (!is_body) http_field_set(x, f, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    return is_good || http_refuse(x, 400, KV_BAD_ARGUMENT, "%s must be a string or an integer, and given once", name);
}

static bool members_take(struct http_exchange *x, json_t *message)
{
    bool has_value = false;
    if (x->route->body == HTTP_BODY_JSON) x->json = json_object();
    for (void *at = json_object_iter(message); at != NULL; at = json_object_iter_next(message, at)) {
        const char *name = json_object_iter_key(at);
        if (strcmp(name, "id") == 0 || strcmp(name, "op") == 0) continue;
        has_value = has_value || strcmp(name, "value") == 0 || strcmp(name, "value_base64") == 0;
        if (x->json != NULL && http_field_of_parameter(kv_str(name)) == HTTP_FIELD_COUNT) {
            if (json_object_set(x->json, name, json_object_iter_value(at)) != 0) x->text.failed = true;
        } else if (!member_take(x, message, name)) {
            return false;
        }
    }
    return has_value || x->route->body != HTTP_BODY_VALUE || http_refuse(x, 400, KV_BAD_ARGUMENT, "value is missing");
}

static void message_run(struct http_exchange *x, json_t *message)
{
    enum { ID_BYTES_MAX = 128 };
    json_t *id = json_object_get(message, "id");
    const char *op = json_string_value(json_object_get(message, "op"));
    if (!json_is_integer(id) && !(json_is_string(id) && json_string_length(id) <= ID_BYTES_MAX)) {
        http_refuse(x, 400, KV_BAD_ARGUMENT, "id must be an integer, or a string of up to %d bytes", ID_BYTES_MAX);
        return;
    }
    x->message_id = json_incref(id);
    x->route = op == NULL ? NULL : http_route_of_op(kv_str(op));
    if (x->route == NULL)
        http_refuse(x, 400, KV_BAD_ARGUMENT, "op must be get, put, delete, incr, scan, txn, watch or unwatch");
    else if (x->connection->exchange_count > HTTP_EXCHANGES_MAX && x->route->run != http_unwatch)
        http_refuse(x, 503, KV_BUSY, "more than %d requests and watches are open on this WebSocket",
                    HTTP_EXCHANGES_MAX);
    else if (members_take(x, message)) http_route_run(x);
}

static void frame_begun(wslay_event_context_ptr frames, const struct wslay_event_on_frame_recv_start_arg *frame,
                        void *context)
{
    struct http_connection *c = context;
    struct websocket *ws = c->websocket;
    enum { FRAGMENT_BYTES = 64 }; /* wslay allocates for each, even an empty one */
    if (wslay_is_ctrl_frame(frame->opcode)) return;
    ws->message_bytes += (size_t)frame->payload_length + FRAGMENT_BYTES;
    if (http_buffer_claim(c, ws->message_bytes)) return;
    ws->is_over_budget = true;
    (void)wslay_event_queue_close(frames, WSLAY_CODE_MESSAGE_TOO_BIG, NULL, 0);
}

static void message_received(wslay_event_context_ptr frames, const struct wslay_event_on_msg_recv_arg *message,
                             void *context)
{
    struct http_connection *c = context;
    if (wslay_is_ctrl_frame(message->opcode) || c->websocket->is_over_budget) return;
    c->websocket->message_bytes = 0;
    (void)http_buffer_claim(c, 0);
    struct http_exchange *x = message->opcode == WSLAY_TEXT_FRAME ? http_exchange_open(c) : NULL;
    if (x == NULL) {
        (void)wslay_event_queue_close(frames, WSLAY_CODE_UNSUPPORTED_DATA, NULL, 0);
        return;
    }
    c->gate->commands++;
    json_t *json = http_json_parse(x, kv_slice(message->msg, message->msg_length));
    if (json != NULL) message_run(x, json);
    json_decref(json);
}

enum kv_err websocket_feed(struct http_connection *c, struct kv_slice in, size_t *consumed)
{
    struct websocket *ws = c->websocket;
    ws->input = in;
    ws->input_waits = in.size > 0 && http_output_is_full(c);
    int failure = wslay_event_recv(ws->frames);
    *consumed = in.size - ws->input.size;
    flush(c);
    if (failure == 0 && !wslay_event_get_close_sent(ws->frames)) return *consumed < in.size ? KV_BUSY : KV_OK;
    finish(c);
    *consumed = in.size;
    return KV_OK;
}

/* ---- the handshake (RFC 6455, 4.2) ---- */

static struct websocket *websocket_create(struct http_connection *c)
{
    static const struct wslay_event_callbacks callbacks = {.recv_callback = input_read,
                                                           .send_callback = output_write,
                                                           .on_frame_recv_start_callback = frame_begun,
                                                           .on_msg_recv_callback = message_received};
    struct websocket *ws = calloc(1, sizeof *ws);
    if (ws == NULL || wslay_event_context_server_init(&ws->frames, &callbacks, c) != 0) {
        free(ws);
        return NULL;
    }
    wslay_event_config_set_max_recv_msg_length(ws->frames, HTTP_JSON_BYTES_MAX);
    return ws;
}

void websocket_open(struct http_exchange *x)
{
    enum { KEY_BYTES = 24 };
    uint8_t challenge[] = "........................258EAFA5-E914-47DA-95CA-C5AB0DC85B11", digest[SHA_DIGEST_LENGTH];
    struct http_connection *c = x->connection;
    struct kv_slice key = http_field(x, HTTP_WEBSOCKET_KEY);
    if (!http_list_has(http_field(x, HTTP_UPGRADE), kv_str("websocket")) || key.size != KEY_BYTES || x->is_head ||
        !http_connection_may_upgrade(c) || !kv_slice_eq(http_field(x, HTTP_WEBSOCKET_VERSION), kv_str("13"))) {
        kv_buf_append_text(&x->headers, "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n");
        http_refuse(x, 426, KV_BAD_ARGUMENT, "this URL takes a WebSocket handshake of version 13");
        return;
    }
    struct websocket *ws = websocket_create(c);
    if (ws == NULL) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
        return;
    }
    memcpy(challenge, key.data, KEY_BYTES);
    SHA1(challenge, sizeof challenge - 1, digest);
    http_head_write(x, 101);
    kv_buf_append_text(c->gate->out, "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ");
    kv_base64_encode(c->gate->out, kv_slice(digest, sizeof digest));
    kv_buf_append_text(c->gate->out, "\r\n\r\n");
    http_exchange_end(x);
    c->websocket = ws;
    c->server->websockets++;
    http_connection_stream(c);
}

void websocket_free(struct http_connection *c)
{
    if (c->websocket == NULL) return;
    wslay_event_context_free(c->websocket->frames);
    free(c->websocket);
    c->websocket = NULL;
    c->server->websockets--;
}
