#include "server/protocol/resp/gate_resp.h"
#include <assert.h>
#include <stdlib.h>

#include "server/protocol/gateway/buffer_pool.h"

/* Replies in the order of the requests. The oldest unanswered command writes straight into
 * `out`; a reply that comes too early waits in its slot, or beside it if it is long. */

enum { HELD_KEEP_BYTES = 1 << 10 };

struct resp_slot *resp_slot(struct resp_conn *c, uint64_t id)
{
    assert(id >= c->head && id < c->tail);
    return &c->ring[id & (c->capacity - 1)];
}

static bool ring_grow(struct resp_conn *c)
{
    uint32_t capacity = c->capacity == 0 ? RESP_RING_FEW : c->capacity * 2;
    if (capacity > RESP_RING_MAX) return false;
    struct resp_slot *ring = c->capacity == 0 ? c->few : calloc(capacity, sizeof *ring);
    struct kv_buf *held = calloc(capacity, sizeof *held);
    if (ring == NULL || held == NULL) {
        if (ring != c->few) free(ring);
        free(held);
        return false;
    }
    for (uint64_t id = c->tail - c->capacity; id != c->tail; id++) {
        ring[id & (capacity - 1)] = c->ring[id & (c->capacity - 1)];
        held[id & (capacity - 1)] = c->held[id & (c->capacity - 1)];
    }
    if (c->ring != c->few) free(c->ring);
    free(c->held);
    c->ring = ring;
    c->held = held;
    c->capacity = capacity;
    return true;
}

enum kv_err resp_slot_open(struct resp_conn *c, bool is_write, uint64_t *id)
{
    if (c->tail - c->head == c->capacity && !ring_grow(c)) return KV_BUSY;
    *id = c->tail++;
    struct resp_slot *s = resp_slot(c, *id);
    s->is_done = false;
    s->is_write = is_write;
    s->is_sized = s->is_exec = false;
    s->is_silent = c->mode != RESP_REPLY_ON;
    s->protocol = c->protocol;
    s->brief_size = 0;
    return KV_OK;
}

void resp_slot_cancel(struct resp_conn *c, uint64_t id)
{
    assert(id + 1 == c->tail && !resp_slot(c, id)->is_done);
    c->tail--;
}

/* Most replies are the same in both protocols; null differs in its bytes alone. */
static bool is_rendered(struct kv_slice value, uint8_t protocol)
{
    uint8_t type = value.size > 0 ? value.data[0] : 0;
    return (protocol == 3 && type == '_') || type == '$' || type == ':' || type == '+' || type == '-';
}

static void render(struct kv_slice value, uint8_t protocol, struct kv_buf *out)
{
    if (is_rendered(value, protocol))
        kv_buf_append_slice(out, value);
    else if (protocol == 3)
        resp_to_resp3(value, out);
    else if (value.size > 0 && value.data[0] == '_')
        kv_buf_append(out, "$-1\r\n", 5);
    else
        resp_to_resp2(value, out);
}

/* Takes a pooled buffer for large output. The budget charges half of its capacity, which must fit the share. */
static void reserve_output(struct gate *g, size_t size)
{
    const struct gate_services *s = g->services;
    if (g->out->size + size <= BUFFER_POOL_SMALL_BYTES || s->pool == nullptr) return;
    buffer_pool_reserve(s->pool, g->out, size, s->output_share_bytes == 0 ? SIZE_MAX : 2 * s->output_share_bytes);
}

static struct kv_buf *slot_held(struct resp_conn *c, uint64_t id)
{
    return &c->held[id & (c->capacity - 1)];
}

static void hold(struct gate *g, uint64_t id, struct kv_slice value)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_slot *s = resp_slot(c, id);
    if (value.size > 0 && value.size <= sizeof s->brief && is_rendered(value, s->protocol)) {
        memcpy(s->brief, value.data, value.size);
        s->brief_size = (uint8_t)value.size;
        c->held_bytes += value.size;
        return;
    }
    struct kv_buf *held = slot_held(c, id);
    size_t capacity = held->capacity;
    render(value, s->protocol, held);
    if (held->capacity != capacity) c->held_capacity += held->capacity - capacity;
    c->held_bytes += held->size;
    if (held->failed) g->closing = true; /* a reply is lost: no later one may take its place */
}

static void release(struct gate *g, uint64_t id)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_slot *s = resp_slot(c, id);
    c->sized_count -= s->is_sized;
    if (s->brief_size > 0) {
        c->held_bytes -= s->brief_size;
        kv_buf_append(g->out, s->brief, s->brief_size);
        return;
    }
    struct kv_buf *held = slot_held(c, id);
    c->held_bytes -= held->size;
    reserve_output(g, held->size);
    kv_buf_append_slice(g->out, kv_buf_slice(held));
    kv_buf_clear(held);
    if (held->capacity <= HELD_KEEP_BYTES) return;
    c->held_capacity -= held->capacity;
    kv_buf_free(held);
}

void resp_slot_answer(struct gate *g, uint64_t id, struct kv_slice value)
{
    struct resp_conn *c = resp_conn(g);
    struct resp_slot *s = resp_slot(c, id);
    assert(!s->is_done);
    s->is_done = true;
    if (id != c->head) { /* with many partitions most are: the rest is done when its turn comes, for all in a row */
        if (!s->is_silent) hold(g, id, value);
        return;
    }
    c->sized_count -= s->is_sized;
    if (!s->is_silent) {
        reserve_output(g, value.size);
        render(value, s->protocol, g->out);
    }
    for (c->head++; c->head != c->tail && resp_slot(c, c->head)->is_done; c->head++) release(g, c->head);
}

void resp_slots_free(struct resp_conn *c)
{
    for (uint32_t i = 0; i < c->capacity; i++)
        kv_buf_free(&c->held[i]);
    if (c->ring != c->few) free(c->ring);
    free(c->held);
    c->ring = NULL;
    c->held = NULL;
    c->capacity = 0;
    c->held_capacity = 0;
    c->head = c->tail;
}
