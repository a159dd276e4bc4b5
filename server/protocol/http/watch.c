#include "server/keys/feed/watch.h"

#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/http/exchange.h"

/* A change feed as server-sent events, or as messages of a WebSocket. Each event carries the cursor that follows it.
 *
 * (1) The response begins only when the watch has its place in the feed. So a bad cursor gets an HTTP status, and a
 *     client that has seen 200 gets every later change.
 * (2) Events are pulled only while the connection's output is short. A slow consumer falls behind in the feed and costs
 *     no memory; one that is stalled for half of limit.output_time (host_stalled_ns()) is sent its cursor and
 *     closed. */
enum { START_SECONDS = 5, HEARTBEAT_SECONDS = 10, STALL_POLL_MS_MAX = 100 };

struct watch {
    struct feed_watch *feed;
    bool has_started;
    uint64_t stalled_ns; /* since when the output is full; 0: it is not */
};

static void watch_free(struct http_exchange *x)
{
    feed_watch_close(((struct watch *)x->state)->feed);
    x->connection->watch_count--;
    x->connection->server->watches--;
}

size_t http_watch_bytes(const struct http_exchange *x)
{
    return x->on_end == watch_free ? feed_watch_bytes(((const struct watch *)x->state)->feed) : 0;
}

/* Ends the open object of `j` with the cursor, sends it, and frees its buffer. */
static void emit(struct http_exchange *x, const char *name, unsigned status, struct kv_json *j)
{
    struct kv_buf cursor = {0}, text = {0}, *json = j->out;
    (void)feed_watch_cursor(((struct watch *)x->state)->feed, &cursor);
    if (x->connection->websocket != NULL || status != 0) kv_json_bytes_member(j, "cursor", kv_buf_slice(&cursor));
    kv_json_object_end(j);
    (void)KV_EXPECT(json, j->depth == 0);
    if (name != NULL) kv_buf_printf(&text, "event: %s\n", name);
    if (x->connection->websocket == NULL) {
        kv_buf_append_text(&text, "id: ");
        kv_buf_append_slice(&text, kv_buf_slice(&cursor));
        kv_buf_append_text(&text, "\ndata: ");
        kv_buf_append_slice(&text, kv_buf_slice(json));
        kv_buf_append_text(&text, "\n\n");
    }
    host_excuse_reply(x->connection->gate, json->size);
    if (json->failed || cursor.failed || text.failed) x->connection->gate->out->failed = true; /* closed; never a gap */
    else if (x->connection->websocket != NULL) websocket_send(x, status, kv_buf_slice(json));
    else http_connection_chunk(x->connection, kv_buf_slice(&text));
    host_touch(x->connection->gate);
    kv_buf_free(json);
    kv_buf_free(&cursor);
    kv_buf_free(&text);
}

static void emit_cursor(struct http_exchange *x, unsigned status)
{
    struct kv_buf json = {0};
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    emit(x, "cursor", status, &j);
}

static void watch_fail(struct http_exchange *x, enum kv_err err, const char *why)
{
    struct http_connection *c = x->connection;
    struct kv_reply reply = {.err = err, .detail = kv_str(why)};
    struct kv_buf json = {0};
    if (!((struct watch *)x->state)->has_started) {
        (void)http_failed(x, &reply);
        return;
    }
    struct kv_json j = kv_json_writer(&json);
    kv_json_object(&j, NULL);
    http_error_open(&j, &reply);
    kv_json_object_end(&j);
    emit(x, "error", http_status_of(&reply), &j);
    http_exchange_end(x);
    if (c->websocket != NULL) return;
    http_connection_chunk(c, kv_str(""));
    c->gate->closing = true;
}

static void close_slow(struct http_connection *c)
{
    for (struct http_exchange *x = c->exchanges, *next; x != NULL; x = next) {
        next = x->next;
        if (x->on_end == watch_free) watch_fail(x, KV_BUSY, "the consumer is too slow; resume from the cursor");
    }
    c->server->slow_consumers++;
    if (c->websocket != NULL) websocket_close(c, "slow consumer");
}

static void heartbeat(struct http_exchange *x);

static void pump(struct http_exchange *x);

static void stall(struct http_exchange *x)
{
    struct watch *s = x->state;
    uint64_t now_ns = env_now_ns(x->connection->w->env);
    if (s->stalled_ns == 0) s->stalled_ns = now_ns;
    uint64_t waited_ns = now_ns - s->stalled_ns;
    if (websocket_input_waits(x->connection)) host_touch(x->connection->gate);
    if (host_stalled_ns(x->connection->gate) > x->connection->w->config->output_seconds / 2) close_slow(x->connection);
    else http_exchange_after(x, waited_ns < KV_MS(STALL_POLL_MS_MAX) ? waited_ns + 1 : KV_MS(STALL_POLL_MS_MAX), pump);
}

static void pump(struct http_exchange *x)
{
    struct http_connection *c = x->connection;
    struct watch *s = x->state;
    struct kv_event event;
    struct kv_request feed = {.op = KV_OP_KVWATCH, .keyspace = x->options.keyspace};
    if (!access_allows(c->w, &c->gate->caller, feed.keyspace, RIGHT_READ) ||
        !access_permits_prefix(c->w, &c->gate->caller, nullptr, &feed, http_field(x, HTTP_PREFIX), nullptr)) {
        watch_fail(x, KV_DENIED, "the user may no longer read these keys");
        return;
    }
    while (!http_output_is_full(c) && !websocket_input_waits(c)) {
        if (s->stalled_ns != 0) http_exchange_after(x, KV_SECONDS(HEARTBEAT_SECONDS), heartbeat);
        s->stalled_ns = 0;
        enum kv_err err = feed_watch_next(s->feed, &event);
        if (err != KV_OK) {
            if (err != KV_BUSY) watch_fail(x, err, feed_watch_why(s->feed));
            return;
        }
        struct kv_buf members = {0}, json = {0};
        struct kv_json j = kv_json_writer(&json);
        kv_event_json(&event, feed_watch_kind(s->feed), &members);
        json.failed = members.failed;
        kv_json_object(&j, NULL);
        kv_json_raw_members(&j, kv_buf_slice(&members));
        kv_buf_free(&members);
        emit(x, NULL, 0, &j);
    }
    stall(x);
}

/* The cursor moves over events that the prefix hides. Passing it on keeps a quiet consumer's from expiring. */
static void heartbeat(struct http_exchange *x)
{
    http_exchange_after(x, KV_SECONDS(HEARTBEAT_SECONDS), heartbeat);
    if (!http_output_is_full(x->connection)) emit_cursor(x, 0);
    pump(x);
}

/* ---- starting ---- */

static void feed_ready(void *context);

/* EventSource reconnects to the same URL, so the header wins over the parameter. */
static struct kv_slice cursor_of(const struct http_exchange *x)
{
    return http_field(x, http_field(x, HTTP_LAST_EVENT_ID).size > 0 ? HTTP_LAST_EVENT_ID : HTTP_CURSOR);
}

/* False: the exchange has ended. */
static bool feed_open(struct http_exchange *x, bool is_probe)
{
    struct watch *s = x->state;
    const char *why;
    struct feed_watch_options o = {.keyspace = x->options.keyspace,
                                   .prefix = http_field(x, HTTP_PREFIX),
                                   .cursor = cursor_of(x),
                                   .ready = feed_ready,
                                   .context = x,
                                   .catches_up = is_probe};
    feed_watch_close(s->feed);
    s->feed = NULL;
    enum kv_err err = feed_watch_open(x->connection->w, &o, &s->feed, &why);
    if (err != KV_OK) watch_fail(x, err, why);
    return err == KV_OK;
}

static void stream_start(struct http_exchange *x)
{
    struct http_connection *c = x->connection;
    if (!http_conditions_hold(x, "") || (cursor_of(x).size > 0 && !feed_open(x, false))) return;
    ((struct watch *)x->state)->has_started = true;
    if (c->websocket == NULL) {
        kv_buf_append_text(&x->headers, "Content-Type: text/event-stream\r\nX-Accel-Buffering: no\r\n");
        http_head_write(x, 200);
        http_connection_begin_chunks(c);
        http_connection_chunk(c, kv_str("retry: 500\n"));
    }
    emit_cursor(x, 200);
    http_exchange_after(x, KV_SECONDS(HEARTBEAT_SECONDS), heartbeat);
    pump(x);
}

static bool is_placed(const struct watch *s)
{
    struct kv_buf cursor = {0};
    bool has_cursor = feed_watch_cursor(s->feed, &cursor);
    kv_buf_free(&cursor);
    return has_cursor;
}

/* A given cursor is tried out first, by a reader that stops at the end of the feed. A watch from now on starts when it
 * has a cursor; an event that it meets in that step precedes the response, so it is not owed. */
static void feed_ready(void *context)
{
    struct http_exchange *x = context;
    struct watch *s = x->state;
    struct kv_event event;
    if (s->has_started) {
        pump(x);
        return;
    }
    bool is_probe = cursor_of(x).size > 0;
    enum kv_err err = feed_watch_next(s->feed, &event);
    if (err == KV_OK || (err == KV_BUSY && (is_probe ? feed_watch_has_caught_up(s->feed) : is_placed(s))))
        stream_start(x);
    else if (err != KV_BUSY) watch_fail(x, err, feed_watch_why(s->feed));
}

/* With a cursor, the partitions that do answer can be followed meanwhile. */
static void start_timed_out(struct http_exchange *x)
{
    if (cursor_of(x).size > 0) stream_start(x);
    else watch_fail(x, KV_UNAVAILABLE, "not every partition of the keyspace answers");
}

static struct http_exchange *watch_find(const struct http_exchange *x, const json_t *id)
{
    struct http_exchange *other = x->connection->exchanges;
    while (other != NULL && (other->on_end != watch_free || !json_equal(other->message_id, id))) other = other->next;
    return other;
}

void http_watch(struct http_exchange *x)
{
    struct http_connection *c = x->connection;
    x->options.keyspace = keyspaces_first_id(x->connection->w, x->options.keyspace); /* It may outlast a restore. */
    if (!http_admit_read(x, x->options.keyspace, "WATCH")) return;
    if (x->is_head || (x->message_id != NULL && watch_find(x, x->message_id) != NULL)) {
        http_refuse(x, 400, KV_BAD_ARGUMENT, x->is_head ? "a watch needs GET" : "a watch with this id is open");
        return;
    }
    struct watch *s = calloc(1, sizeof *s);
    if (s == NULL) {
        http_refuse(x, 503, KV_NO_MEMORY, "out of memory");
        return;
    }
    x->state = s;
    x->on_end = watch_free;
    c->watch_count++;
    c->server->watches++;
    if (feed_open(x, cursor_of(x).size > 0)) http_exchange_after(x, KV_SECONDS(START_SECONDS), start_timed_out);
}

/* Its `id` is that of the watch. */
void http_unwatch(struct http_exchange *x)
{
    struct http_exchange *watch = watch_find(x, x->message_id);
    if (watch == NULL) {
        http_refuse(x, 404, KV_NOT_FOUND, "no watch with this id is open");
        return;
    }
    emit_cursor(watch, 204);
    http_exchange_end(watch);
    http_exchange_end(x);
}
