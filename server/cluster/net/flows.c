/* (1) confirmed_bytes <= pinged_bytes <= sent_bytes. A PING carries sent_bytes, and its PONG confirms as many.
 * (2) A queue is in `queues` and in `turns` exactly while it has a frame.
 * (3) After flows_pump(), frames wait only if a PONG is due that will open the window.
 *
 * The body of a KV_FRAME_PIECE: the flow (u64, little-endian), 1 in the last piece or else 0 (u8), bytes of a frame. */
#include "server/cluster/net/flows.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/env/env.h"
#include "client/wire/message.h"
#include "server/core/limits.h"

enum { PIECE_HEAD_BYTES = 9, STEP_BYTES_MAX = 1 << 20, STEPS_PER_WINDOW = 4 };

struct frame {
    struct frame *next;
    size_t size, sent;
    uint8_t bytes[];
};

struct queue {
    struct kv_list turn;
    uint64_t flow;
    size_t unsent_bytes;
    struct frame *first, *last;
};

void flows_init(struct flows *f, const struct flows_options *o)
{
    *f = (struct flows){.o = *o};
    kv_list_init(&f->turns);
}

static void queue_pop(struct queue *q)
{
    struct frame *frame = q->first;
    q->first = frame->next;
    free(frame);
}

void flows_free(struct flows *f)
{
    uint64_t flow;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&f->queues, &cursor, &flow, &v); free(v))
        for (struct queue *q = v; q->first != NULL;) queue_pop(q);
    for (uint32_t cursor = 0; kv_map_next(&f->partial, &cursor, &flow, &v); free(v)) kv_buf_free(v);
    kv_map_free(&f->queues);
    kv_map_free(&f->partial);
    kv_buf_free(&f->whole);
    *f = (struct flows){0};
}

/* ---- the window ---- */

/* It fades linearly, so at a steady rate it is that rate times the horizon. */
static uint64_t recent_bytes(const struct flows *f, uint64_t now_ns)
{
    enum { PARTS = 1 << 16 };
    uint64_t horizon_ns = f->o.horizon_ns > 2 * f->round_trip_ns_min ? f->o.horizon_ns : 2 * f->round_trip_ns_min;
    uint64_t age_ns = now_ns > f->confirmed_ns ? now_ns - f->confirmed_ns : 0;
    return age_ns >= horizon_ns ? 0 : f->recent_bytes * ((horizon_ns - age_ns) * PARTS / horizon_ns) / PARTS;
}

static uint64_t window_bytes(const struct flows *f, uint64_t now_ns)
{
    return server_limits.link_window_bytes + recent_bytes(f, now_ns);
}

/* What a flow sends in its turn, and the distance between two PINGs. A full window thus holds a PING (3). */
static size_t step_bytes(uint64_t window)
{
    return window / STEPS_PER_WINDOW < STEP_BYTES_MAX ? (size_t)(window / STEPS_PER_WINDOW) : STEP_BYTES_MAX;
}

bool flows_has_room(const struct flows *f, size_t bytes, uint64_t now_ns)
{
    return f->queued_bytes == 0 && bytes < CHANNEL_FRAME_BYTES_MAX &&
           f->sent_bytes - f->confirmed_bytes + bytes <= window_bytes(f, now_ns);
}

bool flows_is_slow(const struct flows *f, uint64_t now_ns)
{
    return f->queued_bytes > 0 && now_ns >= f->queued_ns + KV_MS(FLOWS_SLOW_MS) &&
           now_ns < f->confirmed_ns + KV_MS(FLOWS_SLOW_MS) + f->round_trip_ns_min;
}

static enum kv_err confirm(struct flows *f, uint64_t bytes, uint64_t now_ns)
{
    if (bytes <= f->confirmed_bytes || bytes > f->pinged_bytes) return KV_MALFORMED;
    if (bytes == f->timed_bytes && now_ns > f->timed_ns &&
        (f->round_trip_ns_min == 0 || now_ns - f->timed_ns < f->round_trip_ns_min))
        f->round_trip_ns_min = now_ns - f->timed_ns;
    f->recent_bytes = recent_bytes(f, now_ns) + (bytes - f->confirmed_bytes);
    f->confirmed_bytes = bytes;
    f->confirmed_ns = now_ns;
    return KV_OK;
}

/* ---- sending ---- */

static void put(struct flows *f, struct kv_slice head, struct kv_slice body)
{
    if (channel_send(f->o.channel, (struct kv_slice[]){head, body}, 2) != KV_OK) f->failed = true;
}

void flows_send_urgent(struct flows *f, uint8_t kind, struct kv_slice body)
{
    put(f, kv_slice(&kind, 1), body);
    f->sent_bytes += 1 + body.size;
}

static void ping(struct flows *f, uint64_t now_ns)
{
    uint8_t frame[1 + sizeof(uint64_t)] = {KV_FRAME_PING};
    le64_put(frame + 1, f->pinged_bytes = f->sent_bytes);
    put(f, kv_slice(frame, sizeof frame), kv_slice(NULL, 0));
    if (f->timed_bytes > f->confirmed_bytes) return;
    f->timed_bytes = f->pinged_bytes;
    f->timed_ns = now_ns;
}

static struct queue *queue_open(struct flows *f, uint64_t flow)
{
    struct queue *q = kv_map_get(&f->queues, flow);
    if (q != NULL) return q;
    q = calloc(1, sizeof *q);
    if (q == NULL || !kv_map_put(&f->queues, flow, q)) {
        free(q);
        return NULL;
    }
    q->flow = flow;
    kv_list_append(&f->turns, &q->turn);
    return q;
}

void flows_send(struct flows *f, uint64_t flow, uint8_t kind, struct kv_slice body, uint64_t now_ns)
{
    if (flows_has_room(f, 1 + body.size, now_ns)) {
        flows_send_urgent(f, kind, body);
        return;
    }
    struct frame *frame = malloc(sizeof *frame + 1 + body.size);
    struct queue *q = frame != NULL ? queue_open(f, flow) : NULL;
    if (q == NULL) {
        free(frame);
        f->failed = true;
        return;
    }
    *frame = (struct frame){.size = 1 + body.size};
    frame->bytes[0] = kind;
    if (body.size > 0) memcpy(frame->bytes + 1, body.data, body.size);
    if (q->first == NULL) q->first = frame;
    else q->last->next = frame;
    q->last = frame;
    q->unsent_bytes += frame->size;
    if (f->queued_bytes == 0) f->queued_ns = now_ns;
    f->queued_bytes += frame->size;
}

size_t flows_queued_bytes(const struct flows *f, uint64_t flow)
{
    const struct queue *q = kv_map_get(&f->queues, flow);
    return q != NULL ? q->unsent_bytes : 0;
}

/* Sends the first frame, or its next piece. Returns how many bytes that was. */
static size_t queue_send(struct flows *f, struct queue *q, size_t bytes_max)
{
    struct frame *frame = q->first;
    size_t left = frame->size - frame->sent, size = left < bytes_max ? left : bytes_max;
    uint8_t head[1 + PIECE_HEAD_BYTES] = {KV_FRAME_PIECE, [PIECE_HEAD_BYTES] = size == left};
    le64_put(head + 1, q->flow);
    put(f, kv_slice(head, size == frame->size ? 0 : sizeof head), kv_slice(frame->bytes + frame->sent, size));
    frame->sent += size;
    if (size == left) queue_pop(q);
    q->unsent_bytes -= size;
    f->queued_bytes -= size;
    f->sent_bytes += size;
    return size;
}

static void take_turn(struct flows *f, size_t step)
{
    struct queue *q = container_of(kv_list_pop(&f->turns), struct queue, turn);
    size_t sent = queue_send(f, q, step);
    while (q->first != NULL && sent + q->first->size <= step) sent += queue_send(f, q, step);
    if (q->first != NULL) kv_list_append(&f->turns, &q->turn);
    else free(kv_map_remove(&f->queues, q->flow));
}

void flows_pump(struct flows *f, uint64_t now_ns)
{
    uint64_t window = window_bytes(f, now_ns);
    size_t step = step_bytes(window);
    for (;;) {
        if (f->sent_bytes - f->pinged_bytes >= step) ping(f, now_ns);
        bool overflows = f->o.queue_bytes_max != 0 && f->queued_bytes > f->o.queue_bytes_max;
        if (f->queued_bytes == 0 || (f->sent_bytes - f->confirmed_bytes >= window && !overflows)) return;
        take_turn(f, step);
    }
}

/* ---- receiving ---- */

static enum kv_err take_piece(struct flows *f, struct kv_slice body, struct kv_slice *frame)
{
    if (body.size <= PIECE_HEAD_BYTES) return KV_MALFORMED;
    uint64_t flow = le64_get(body.data);
    struct kv_slice bytes = kv_slice(body.data + PIECE_HEAD_BYTES, body.size - PIECE_HEAD_BYTES);
    if (f->partial_bytes + bytes.size > FLOWS_PARTIAL_BYTES_MAX) return KV_TOO_BIG;
    struct kv_buf *pieces = kv_map_get(&f->partial, flow);
    if (pieces == NULL && ((pieces = calloc(1, sizeof *pieces)) == NULL || !kv_map_put(&f->partial, flow, pieces))) {
        free(pieces);
        return KV_NO_MEMORY;
    }
    kv_buf_append_slice(pieces, bytes);
    if (pieces->failed) return KV_NO_MEMORY;
    f->partial_bytes += bytes.size;
    if (body.data[PIECE_HEAD_BYTES - 1] == 0) return KV_OK;
    f->partial_bytes -= pieces->size;
    f->whole = *pieces;
    free(kv_map_remove(&f->partial, flow));
    *frame = kv_buf_slice(&f->whole);
    return KV_OK;
}

enum kv_err flows_receive(struct flows *f, struct kv_slice *frame, uint64_t now_ns)
{
    assert(frame->size > 0);
    if (f->whole.data != NULL) kv_buf_free(&f->whole);
    uint8_t kind = frame->data[0];
    struct kv_slice body = kv_slice(frame->data + 1, frame->size - 1);
    if (kind != KV_FRAME_PING && kind != KV_FRAME_PONG && kind != KV_FRAME_PIECE) return KV_OK;
    *frame = kv_slice(NULL, 0);
    if (kind == KV_FRAME_PIECE) return take_piece(f, body, frame);
    if (body.size != sizeof(uint64_t)) return KV_MALFORMED;
    if (kind == KV_FRAME_PONG) return confirm(f, le64_get(body.data), now_ns);
    put(f, kv_slice(&(uint8_t){KV_FRAME_PONG}, 1), body);
    return KV_OK;
}
