#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/cluster/nodes.h"
#include "server/protocol/gateway/host_impl.h"

enum kv_err host_create(struct worker *w, struct host **out)
{
    struct host *h = calloc(1, sizeof *h);
    if (h == NULL) return KV_NO_SPACE;
    h->w = w;
    kv_list_init(&h->held);
    h->requests.is_pinned = true;
    kv_list_init(&h->uploads.waiting);
    w->routing->prefetch_owner = host_prefetch;
    w->routing->owner_is_gone = host_owner_is_gone;
    host_services_init(h);
    *out = h;
    return KV_OK;
}

void host_touch(struct gate *g)
{
    struct conn *c = conn_of(g);
    conn_set_dirty(c);
    if (c->out.size > c->charged_out_bytes + UNCHARGED_BYTES_MAX) host_budget_charge(c);
}

void host_flush(struct host *h)
{
    struct conn *c = h->dirty;
    h->dirty = NULL;
    while (c != NULL) {
        struct conn *next = c->dirty_next;
        assert(c->is_dirty);
        c->is_dirty = false;
        if (c->dead) host_conn_reap(c);
        else host_io_flush(c);
        c = next;
    }
    host_io_release(h);
    host_budget_settle(h);
}

static bool is_welcome(struct gate *g)
{
    return g->ops->is_welcome == NULL || g->ops->is_welcome(g);
}

static void close_revoked(struct host *h)
{
    h->access_serial = access_serial(h->w);
    for (struct conn *c = h->conns; c != NULL; c = c->next) {
        if (c->dead || c->gate.closing || is_welcome(&c->gate)) continue;
        char event[32];
        (void)snprintf(event, sizeof event, "%s-revoked", c->gate.ops->name);
        JOURNAL(h->w->journal, client, WARN, event, "peer=%s:%u", c->gate.peer.host, (unsigned)c->gate.peer.port);
        c->gate.closing = true;
        host_touch(&c->gate);
    }
}

static void measure_rate(struct host *h, uint64_t now_ns)
{
    if (now_ns < h->rate.at_ns + KV_SECONDS(1)) return;
    uint64_t commands = host_stats(h).commands;
    h->rate.per_second = (commands - h->rate.commands) * 1000 / ((now_ns - h->rate.at_ns) / KV_MS(1));
    h->rate.commands = commands;
    h->rate.at_ns = now_ns;
}

static void send_away_if_unable(struct host *h)
{
    bool sent_away = h->services.sends_away;
    h->services.sends_away = reach_state(h->w) == REACH_CUT_OFF || (h->w->poisoned && !nodes_are_one(h->w));
    if (sent_away || !h->services.sends_away) return;
    for (struct conn *c = h->conns; c != NULL; c = c->next)
        if (!c->dead && c->gate.ops->send_away != NULL) c->gate.ops->send_away(&c->gate);
    if (!h->w->poisoned) host_expire_closing(h); /* a client hears of each write that is known to have had no effect */
}

void host_each(struct host *h, const char *gate_name, bool (*each)(void *context, struct gate *g), void *context)
{
    for (struct conn *c = h->conns, *next; c != NULL; c = next) {
        next = c->next;
        if (!c->dead && strcmp(c->gate.ops->name, gate_name) == 0 && !each(context, &c->gate)) return;
    }
}

void host_tick(struct host *h, uint64_t now_ns)
{
    host_look_for_stall(h, now_ns);
    measure_rate(h, now_ns);
    send_away_if_unable(h);
    if (h->access_serial != access_serial(h->w)) close_revoked(h);
    uint32_t busy_count = 0;
    bool has_departed = false;
    for (struct conn *c = h->conns, *next; c != NULL; c = next) {
        next = c->next;
        busy_count += c->gate.pending > 0 || c->writing || c->blocked;
        has_departed |= host_tick_departure(c, now_ns);
        host_conn_tick(c, now_ns);
    }
    h->busy_count = busy_count;
    if (budget_slack(&h->w->budget) == 0) buffer_pool_free(&h->pool);
    else buffer_pool_tick(&h->pool, now_ns);
    if (has_departed) host_expire_departed(h, now_ns);
}

void host_stop(struct host *h)
{
    h->stopping = true;
    host_unlisten(h);
    for (struct conn *c = h->conns; c != NULL; c = c->next) {
        if (conn_is_leaving(c)) host_io_stop_reading(c);
        else if (!c->dead) c->gate.ops->drain(&c->gate);
        host_touch(&c->gate);
    }
}

bool host_is_empty(const struct host *h)
{
    return h->count == 0;
}

void host_recheck_clients(struct host *h)
{
    access_files_changed(h->w);
    close_revoked(h);
}

const struct traffic *host_traffic(const struct host *h)
{
    return &h->traffic;
}

void host_plain_clients(const struct host *h, struct plain_clients *out)
{
    uint64_t now_ns = env_now_ns(h->w->env);
    *out = h->plain_clients;
    for (const struct conn *c = h->conns; c != nullptr; c = c->next)
        if (c->is_plain && !c->dead) plain_clients_note(out, &c->gate, now_ns);
}

uint32_t host_connections(const struct host *h)
{
    return h->count;
}

struct host_stats host_stats(const struct host *h)
{
    struct host_stats s = {.connections = h->next_id,
                           .commands = h->commands,
                           .rejected = h->rejected,
                           .input_bytes = h->input_bytes,
                           .output_bytes = h->output_bytes,
                           .commands_per_second = h->rate.per_second,
                           .checkpoint_ms = h->services.checkpoint_ms(h->w)};
    for (const struct conn *c = h->conns; c != NULL; c = c->next) {
        s.commands += c->gate.commands;
        s.waiting += c->gate.pending > 0 && !c->gate.is_node;
    }
    return s;
}

void host_close_all(struct host *h)
{
    for (struct conn *c = h->conns; c != NULL; c = c->next) host_conn_close(c);
}

void host_destroy(struct host *h)
{
    if (h == NULL) return;
    h->dirty = NULL;
    for (struct conn *c = h->conns; c != NULL; c = c->next) c->is_evicted = true; /* none is charged any more */
    while (h->conns != NULL) host_conn_destroy(h->conns);
    assert(h->count == 0 && h->probation_count == 0);
    budget_charge(&h->w->budget, &h->requests, 0);
    buffer_pool_free(&h->pool);
    free(h);
}
