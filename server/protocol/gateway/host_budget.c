#include <assert.h>
#include <inttypes.h>

#include "server/protocol/gateway/host_impl.h"

/* A connection's part in limit.client_memory (core/budget.h). As the budget fills, pipelines are paused earlier and
 * spare buffers are freed, so that only a client which does not read, or holds much, is closed.
 *
 * A connection is charged after each piece of input, write and turn, and in between when its output grows by much.
 * The arguments of open requests have one account for all connections, since they outlive a connection that is closed.
 *
 * Long commands that arrive side by side would fill the budget before any is complete. So from half of the budget on,
 * their connections take turns, and each turn waits until most of the earlier requests have ended. */
enum {
    UPLOAD_BYTES = 64 << 10, /* An incomplete command of this size needs a turn, */
    UPLOAD_MS = 500,         /* and keeps it while as much arrives within this time. */
    SPARE_BYTES = 64 << 10,  /* that an empty buffer may keep */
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

static void charge_requests(struct host *h)
{
    if (h->request_bytes != h->requests.bytes) budget_charge(&h->w->budget, &h->requests, h->request_bytes);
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

static uint64_t share_of(const struct host *h)
{
    uint32_t open = h->w->routing->open.count; /* a burst shows here before the next tick */
    uint64_t busy = open < h->count ? open : h->count;
    if (busy < h->busy_count) busy = h->busy_count;
    /* Each may have its share in `out` and again in `sending`, and more connections may wake up. */
    uint64_t share = budget_slack(&h->w->budget) / (2 * (busy + 2));
    return share > SHARE_BYTES_MIN ? share : SHARE_BYTES_MIN;
}

void host_budget_share(struct conn *c)
{
    c->h->services.output_share_bytes = c->gate.is_node ? 0 : share_of(c->h);
}

size_t host_budget_reply_bytes(struct conn *c)
{
    uint64_t bytes = c->h->w->config->output_max, share = share_of(c->h);
    return c->gate.is_node || bytes < 4 * share ? bytes : 4 * share;
}

void host_budget_leave(struct conn *c)
{
    kv_list_remove(&c->in_uploads);
    if (c->h->uploads.current == c) c->h->uploads.current = nullptr;
}

void host_budget_pace(struct conn *c, size_t bytes, bool has_ended_command)
{
    struct host *h = c->h;
    host_budget_charge(c);
    charge_requests(h);
    size_t output_bytes = budget_buffer_bytes(&c->out) + budget_buffer_bytes(&c->sending) + c->shared.held_bytes;
    if (has_ended_command || c->account.bytes < output_bytes + UPLOAD_BYTES) host_budget_leave(c);
    else if (h->uploads.current == c) h->uploads.bytes += bytes;
    else if (bytes > 0 && !c->blocked && budget_slack(&h->w->budget) == 0 && !kv_list_is_linked(&c->in_uploads))
        kv_list_append(&h->uploads.waiting, &c->in_uploads);
}

static bool upload_may_begin(struct host *h, uint64_t now_ns)
{
    if (budget_slack(&h->w->budget) > 0) return true;
    if (h->uploads.bytes >= UPLOAD_BYTES) {
        h->uploads.bytes = 0;
        h->uploads.due_ns = now_ns + KV_MS(UPLOAD_MS);
    }
    bool is_free = h->uploads.current == nullptr || now_ns >= h->uploads.due_ns;
    return is_free && h->request_bytes <= h->w->budget.limit_bytes / 8;
}

void host_budget_settle(struct host *h)
{
    charge_requests(h);
    while (!kv_list_is_empty(&h->uploads.waiting) && upload_may_begin(h, worker_event_now_ns(h->w))) {
        struct conn *c = container_of(h->uploads.waiting.next, struct conn, in_uploads);
        kv_list_remove(&c->in_uploads);
        h->uploads.current = c;
        h->uploads.bytes = 0;
        h->uploads.due_ns = worker_event_now_ns(h->w) + KV_MS(UPLOAD_MS);
        host_io_update_reading(c);
    }
}

bool host_is_charged(const struct host *h)
{
    if (!host_requests_are_counted(h) || (h->dirty == nullptr && h->requests.bytes < h->request_bytes)) return false;
    for (const struct conn *c = h->conns; c != NULL; c = c->next) {
        if (c->gate.is_node && (c->is_evicted || c->account.bytes > 0)) return false;
        if (!c->is_dirty && held_bytes(c) > c->account.bytes) return false;
    }
    return true;
}
