#include <assert.h>
#include <inttypes.h>

#include "server/protocol/gateway/host_impl.h"

/* A connection's part in limit.client_memory (core/budget.h). As the budget fills, pipelines are paused earlier and
 * spare buffers are freed, so that only a client which does not read, or holds much, is closed.
 *
 * A connection is charged after each piece of input, write and turn, and in between when its output grows by much. */
enum {
    SPARE_BYTES = 64 << 10, /* that an empty buffer may keep */
    SPARE_TIGHT_BYTES = 1 << 10,
    SHARE_BYTES_MIN = 8 << 10,
    HANDSHAKE_BYTES = 8 << 10
};

static size_t held_bytes(const struct conn *c)
{
    const struct gate *g = &c->gate;
    if (c->dead || c->is_evicted || g->is_node) return 0;
    size_t encrypted_bytes = c->socket.filter != NULL && c->writing ? c->part.size : 0; /* the filter's copy */
    size_t bytes = budget_buffer_bytes(&c->in) + budget_buffer_bytes(&c->out) + budget_buffer_bytes(&c->sending) +
                   c->shared.held_bytes + g->ops->held_bytes(g) + encrypted_bytes;
    bool may_be_node = g->ops->serves_nodes && g->is_stranger && bytes <= HANDSHAKE_BYTES;
    return may_be_node ? 0 : bytes;
}

void host_budget_charge(struct conn *c)
{
    size_t bytes = held_bytes(c);
    c->charged_out_bytes = c->out.size;
    if (bytes != c->account.bytes) budget_charge(&c->h->w->budget, &c->account, bytes);
}

/* The gate may be running, with arguments in `in`, and a write borrows `sending`. Both go once it has closed. */
void host_budget_evict(struct budget_account *a, size_t bytes)
{
    struct conn *c = container_of(a, struct conn, account);
    struct worker *w = c->h->w;
    assert(!c->dead && !c->is_evicted);
    if (c->gate.is_node) return; /* its handshake has only just shown that */
    JOURNAL(w->journal, client, WARN, "client-evicted",
            "peer=%s:%u protocol=%s bytes=%zu limit=%" PRIu64 " reason=limit.client_memory", c->gate.peer.host,
            c->gate.peer.port, c->gate.ops->name, bytes, w->budget.limit_bytes);
    w->budget.connections_closed++;
    c->is_evicted = c->gate.closing = true;
    kv_buf_free(&c->out);
    c->out.failed = true; /* nothing may follow the gap */
    host_conn_close(c);
}

void host_budget_trim(struct conn *c)
{
    c->is_trimmed = !c->gate.is_node && budget_slack(&c->h->w->budget) == 0;
    size_t spare_bytes = c->is_trimmed ? SPARE_TIGHT_BYTES : SPARE_BYTES;
    if (!c->gate.is_node) buffer_pool_put(&c->h->pool, &c->sending, budget_slack(&c->h->w->budget));
    kv_buf_shrink(&c->sending, spare_bytes);
    if (!c->dead && !c->gate.is_node) {
        kv_buf_shrink(&c->out, spare_bytes);
        if (c->gate.ops->trim != NULL) c->gate.ops->trim(&c->gate, spare_bytes);
    }
    host_budget_charge(c);
}

void host_budget_share(struct conn *c)
{
    struct host *h = c->h;
    uint32_t open = h->w->routing->open.count; /* a burst shows here before the next tick */
    uint64_t busy = open < h->count ? open : h->count;
    if (busy < h->busy_count) busy = h->busy_count;
    /* Each may have its share in `out` and again in `sending`, and more connections may wake up. */
    uint64_t share = budget_slack(&h->w->budget) / (2 * (busy + 2));
    h->services.output_share_bytes = c->gate.is_node ? 0 : share > SHARE_BYTES_MIN ? share : SHARE_BYTES_MIN;
}

bool host_is_charged(const struct host *h)
{
    for (const struct conn *c = h->conns; c != NULL; c = c->next) {
        if (c->gate.is_node && (c->is_evicted || c->account.bytes > 0)) return false;
        if (!c->is_dirty && held_bytes(c) > c->account.bytes) return false;
    }
    return true;
}
