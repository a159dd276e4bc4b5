#include <assert.h>
#include <stdlib.h>

#include "server/protocol/gateway/host_impl.h"

/* Output that many connections send, as a published message is. The node keeps one copy, and each connection takes a
 * step of it whenever its last write has ended.
 *
 * Of the connections that still need a copy, the first is charged for it. So it counts once, and ends up with those
 * that do not read. */
enum { SHARED_BYTES_MIN = 1 << 10, STEP_BYTES_MIN = 4 << 10 };

struct host_shared {
    struct kv_list uses; /* it is freed with the last */
    size_t size;
    uint8_t bytes[];
};

struct shared_use {
    struct kv_list in_conn, in_shared;
    struct conn *conn;
    struct host_shared *shared;
    size_t gap_bytes;   /* of the connection's `out`, between the use before and this one */
    size_t taken_bytes; /* of the shared ones */
};

static struct host_shared *shared_make(struct kv_slice bytes)
{
    struct host_shared *s = malloc(sizeof *s + bytes.size);
    if (s == NULL) return NULL;
    kv_list_init(&s->uses);
    s->size = bytes.size;
    memcpy(s->bytes, bytes.data, bytes.size);
    return s;
}

void host_put_shared(struct gate *g, struct kv_slice bytes, struct host_shared **copy)
{
    struct conn *c = conn_of(g);
    struct shared_use *u = bytes.size < SHARED_BYTES_MIN || c->out.failed ? NULL : malloc(sizeof *u);
    if (u != NULL && *copy == NULL) *copy = shared_make(bytes);
    if (u == NULL || *copy == NULL) {
        free(u);
        kv_buf_append_slice(&c->out, bytes);
        return;
    }
    assert(!c->dead && (*copy)->size == bytes.size && c->shared.gap_bytes <= c->out.size);
    *u = (struct shared_use){.conn = c, .shared = *copy, .gap_bytes = c->out.size - c->shared.gap_bytes};
    c->shared.gap_bytes = c->out.size;
    c->gate.shared_bytes += bytes.size;
    c->shared.held_bytes += sizeof *u + (kv_list_is_empty(&u->shared->uses) ? bytes.size : 0);
    c->h->sharing_count += kv_list_is_empty(&c->shared.uses);
    kv_list_append(&c->shared.uses, &u->in_conn);
    kv_list_append(&u->shared->uses, &u->in_shared);
    host_budget_charge(c);
}

size_t host_queued_bytes(struct gate *g)
{
    return g->out->size + g->shared_bytes;
}

static void use_end(struct shared_use *u)
{
    struct conn *c = u->conn;
    struct host_shared *s = u->shared;
    bool was_charged = s->uses.next == &u->in_shared;
    c->shared.gap_bytes -= u->gap_bytes;
    c->gate.shared_bytes -= s->size - u->taken_bytes;
    c->shared.held_bytes -= sizeof *u + (was_charged ? s->size : 0);
    kv_list_remove(&u->in_conn);
    kv_list_remove(&u->in_shared);
    c->h->sharing_count -= kv_list_is_empty(&c->shared.uses);
    free(u);
    if (kv_list_is_empty(&s->uses)) {
        free(s);
    } else if (was_charged) {
        struct conn *next = container_of(s->uses.next, struct shared_use, in_shared)->conn;
        next->shared.held_bytes += s->size;
        host_budget_charge(c); /* first, so that the copy never counts twice */
        host_budget_charge(next);
    }
}

void host_shared_drop(struct conn *c)
{
    kv_list_each(at, &c->shared.uses) use_end(container_of(at, struct shared_use, in_conn));
    assert(c->shared.gap_bytes == 0 && c->gate.shared_bytes == 0 && c->shared.held_bytes == 0);
}

/* The steps of all connections together take a small part of the budget, or half of its slack. */
static size_t step_bytes(const struct host *h)
{
    const struct budget *b = &h->w->budget;
    uint64_t all = budget_slack(b) / 2 > b->limit_bytes / 8 ? budget_slack(b) / 2 : b->limit_bytes / 8;
    uint64_t each = all / (h->sharing_count + 1);
    return each > STEP_BYTES_MIN ? each : STEP_BYTES_MIN;
}

/* Copies as many of the bytes as there is room for, and returns their number. */
static size_t take(struct kv_buf *step, struct kv_slice bytes, size_t *room)
{
    size_t size = bytes.size < *room ? bytes.size : *room;
    kv_buf_append(step, bytes.data, size);
    *room -= size;
    return size;
}

void host_shared_take(struct conn *c, struct kv_buf *step)
{
    size_t room = step_bytes(c->h);
    kv_list_each(at, &c->shared.uses)
    {
        struct shared_use *u = container_of(at, struct shared_use, in_conn);
        if (c->out.failed) return; /* use_end() may evict it */
        size_t own = take(step, kv_slice(kv_buf_slice(&c->out).data, u->gap_bytes), &room);
        kv_buf_consume(&c->out, own);
        u->gap_bytes -= own;
        c->shared.gap_bytes -= own;
        size_t size = take(step, kv_slice(u->shared->bytes + u->taken_bytes, u->shared->size - u->taken_bytes), &room);
        u->taken_bytes += size;
        c->gate.shared_bytes -= size;
        if (u->taken_bytes < u->shared->size) return;
        use_end(u);
    }
    kv_buf_consume(&c->out, take(step, kv_buf_slice(&c->out), &room));
}
