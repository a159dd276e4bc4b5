#include "tests/sim/workloads/ap_clients.h"

#include <stdio.h>

#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "tests/sim/ap_summary_check.h"
#include "tests/sim/cluster_impl.h"
#include "tests/sim/swarm_impl.h"

/* ---- which writes must last ---- */

static void follow_fates(struct ap_clients *all)
{
    const struct swarm *s = all->x->swarm;
    for (uint32_t node = 1; node <= cluster_size(s->cluster); node++) {
        struct ap_node_fate *f = &all->fates[node];
        const struct worker *w = cluster_worker(s->cluster, node);
        bool is_harmed = s->struck[node] || s->tainted[node] || cluster_is_removed(s->cluster, node);
        if (w != NULL) {
            is_harmed |= f->store != 0 && f->store != store_id(w->store);
            is_harmed |= w->ap->table.generation > 1 && w->ap->table.generation != f->generation;
            f->store = store_id(w->store);
            f->generation = w->ap->table.generation;
        }
        if (is_harmed) f->harmed_ns = sim_now_ns(s->sim);
    }
}

struct ap_write ap_write_of(const struct ap_client *c, const struct kv_result *result)
{
    struct ap_write write = {.started_ns = c->started_ns, .ended_ns = sim_now_ns(c->all->x->sim)};
    write.applied = result->err == KV_OK ? KV_APPLIED_YES : result->applied;
    if (write.applied == KV_APPLIED_MAYBE) write.ended_ns = UINT64_MAX;
    for (uint32_t i = 0; i < result->quorum.answered; i++) write.nodes |= 1u << result->quorum.nodes[i];
    uint32_t quorum = c->all->wanted.write_quorum;
    if (result->err == KV_OK && result->quorum.answered < (kv_quorum_is_word(quorum) ? result->quorum.asked : quorum))
        workload_fail(c->all->x, "a write of %s was acknowledged by %u nodes", c->key, result->quorum.answered);
    return write;
}

bool ap_write_must_last(const struct ap_clients *all, const struct ap_write *write)
{
    for (uint32_t node = 1; write->applied == KV_APPLIED_YES && node <= CLUSTER_NODES_MAX; node++)
        if ((write->nodes >> node & 1) != 0 && all->fates[node].harmed_ns < write->started_ns) return true;
    return false;
}

bool ap_clients_saw_restore(const struct ap_clients *all)
{
    for (uint32_t node = 1; node <= cluster_size(all->x->cluster); node++)
        if (node_of(all->x->cluster, node)->was_restored) return true;
    return false;
}

bool ap_clients_were_harmed(const struct ap_clients *all, uint64_t since_ns)
{
    for (uint32_t node = 1; node <= CLUSTER_NODES_MAX; node++)
        if (all->fates[node].harmed_ns >= since_ns) return true;
    return ap_clients_saw_restore(all);
}

uint64_t ap_clients_wall_ms(const struct ap_clients *all)
{
    return env_wall_ms(sim_host_env(all->x->host));
}

/* ---- alterations ---- */

/* The cluster's checks expect the usual number of replicas in the end, and its faults never fewer. */
static void alter(struct sim_event *event)
{
    struct ap_clients *all = container_of(event, struct ap_clients, alteration);
    struct workload_context *x = all->x;
    bool is_over = x->swarm->healed || all->is_stopped;
    uint32_t node = 1 + (uint32_t)workload_below(x, cluster_size(x->cluster));
    const struct worker *w = cluster_is_member(x->cluster, node) ? cluster_worker(x->cluster, node) : NULL;
    const struct kv_keyspace *known = w == NULL || all->keyspace == 0 ? NULL : keyspaces_find(w, all->keyspace);
    uint32_t replicas = cluster_replicas(x->cluster, 1) + (is_over ? 0 : (uint32_t)workload_below(x, 3));
    sim_after(x->sim, x->host, event, KV_MS(is_over ? 300 : 500 + workload_below(x, 3000)));
    if (known == NULL || known->replicas == replicas || !cluster_up(x->cluster, node)) return;
    struct kv_keyspace k = *known;
    struct kv_buf bytes = {0};
    k.replicas = replicas;
    /* `known` may be out of date: a word follows N only if it is said again. */
    if (kv_quorum_is_word(all->wanted.read_quorum)) k.read_quorum = all->wanted.read_quorum;
    if (kv_quorum_is_word(all->wanted.write_quorum)) k.write_quorum = all->wanted.write_quorum;
    kv_keyspace_encode(&k, &bytes);
    sim_note(x->sim, x->host, "%s: asks for %u replicas", x->name, replicas);
    node_ask(node_of(x->cluster, node), KV_OP_KSALTER, KV_KEYSPACE_DEFAULT,
             (struct kv_slice[]){all->wanted.name, kv_buf_slice(&bytes)}, 2);
    kv_buf_free(&bytes);
}

/* ---- clients ---- */

static void pause_client(struct ap_client *c, uint64_t ms)
{
    sim_after(c->all->x->sim, c->all->x->host, &c->next, KV_MS(ms));
}

static void call_done(struct kv_call *call)
{
    struct ap_client *c = call->context;
    enum kv_err err = call->result.err;
    c->is_busy = false;
    follow_fates(c->all);
    if (err == KV_BAD_ARGUMENT || err == KV_WRONG_TYPE || err == KV_MALFORMED || err == KV_CORRUPT)
        workload_fail(c->all->x, "%s %s: %s", kv_op_info(call->op)->name, c->key, call->result.text);
    c->all->done(c, &call->result);
    if (!c->is_busy) pause_client(c, 1 + workload_below(c->all->x, 60));
}

void ap_client_call(struct ap_client *c, enum kv_op op, uint32_t arg_count)
{
    struct workload_context *x = c->all->x;
    uint32_t node = 1 + (uint32_t)workload_below(x, cluster_size(x->cluster));
    c->args[0] = kv_str(c->key);
    c->call = (struct kv_call){.op = op, .args = c->args, .arg_count = arg_count, .done = call_done, .context = c};
    if (cluster_is_member(x->cluster, node) && cluster_up(x->cluster, node) &&
        cluster_has_role(x->cluster, node, KV_NODE_GATEWAY))
        c->call.node = node;
    c->started_ns = sim_now_ns(x->sim);
    c->is_busy = true;
    if (workload_below(x, 100) == 0) workload_reshape(x, c->all->keyspace, c->args[0]);
    kv_client_call(c->all->client, &c->call);
}

static bool open_client(struct ap_clients *all)
{
    struct workload_context *x = all->x;
    all->keyspace = workload_keyspace(x, &all->wanted);
    if (all->keyspace == 0) return false;
    struct kv_client_options o = {.env = sim_host_env(x->host), .keyspace = all->keyspace, .timeout_ms = 1500};
    for (; o.seed_count < cluster_size(x->cluster); o.seed_count++) {
        (void)snprintf(o.seeds[o.seed_count].host, sizeof o.seeds[0].host, "10.0.0.%u", o.seed_count + 1);
        o.seeds[o.seed_count].port = CLUSTER_NATIVE_PORT;
    }
    cluster_client_identity(x->cluster, &o.identity);
    return kv_client_create(&o, &all->client) == KV_OK;
}

/* Nodes get different, small numbers of buckets, so that they join them and must agree on their boundaries. */
static void check_summary(struct ap_clients *all)
{
    uint32_t node = 1 + (uint32_t)workload_below(all->x, cluster_size(all->x->cluster));
    const struct worker *w = cluster_worker(all->x->cluster, node);
    if (w == NULL || !w->ap->is_loaded) return;
    w->ap->table.summary.buckets_max = 4 * node;
    if (!ap_summary_check(w->ap, &all->x->checked))
        workload_fail(all->x, "a hash that node %u keeps for repair is not that of its rows", node);
}

static void client_next(struct sim_event *event)
{
    struct ap_client *c = container_of(event, struct ap_client, next);
    follow_fates(c->all);
    if (c->all->is_stopped) return;
    if (c->number == 0) check_summary(c->all);
    if (c->all->client != NULL || open_client(c->all)) c->all->plan(c);
    if (!c->is_busy) pause_client(c, c->all->client == NULL ? 400 : 20);
}

void ap_clients_start(struct ap_clients *all)
{
    for (uint32_t i = 0; i < AP_CLIENTS; i++) {
        all->clients[i] = (struct ap_client){.all = all, .number = i, .next.fire = client_next};
        pause_client(&all->clients[i], 100 * (uint64_t)i);
    }
    all->alteration.fire = alter;
    if (all->alters) sim_after(all->x->sim, all->x->host, &all->alteration, KV_SECONDS(2));
}

void ap_clients_stop(void *state)
{
    ((struct ap_clients *)state)->is_stopped = true;
}

static void client_closed(void *context)
{
    ((struct ap_clients *)context)->client = NULL;
}

void ap_clients_close(struct ap_clients *all)
{
    sim_cancel(all->x->sim, &all->alteration);
    for (uint32_t i = 0; i < AP_CLIENTS; i++) {
        sim_cancel(all->x->sim, &all->clients[i].next);
        if (all->clients[i].is_busy) kv_client_cancel(all->client, &all->clients[i].call);
    }
    if (all->client != NULL) kv_client_close(all->client, client_closed, all);
    while (all->client != NULL && sim_step(all->x->sim)) continue;
}

/* ---- convergence ---- */

static struct ap *ap_of(const struct ap_clients *all, uint32_t node)
{
    struct worker *w = cluster_is_member(all->x->cluster, node) ? cluster_worker(all->x->cluster, node) : NULL;
    return w == NULL ? NULL : w->ap;
}

static uint64_t rows_hash(struct ap *ap, const struct descriptor *d)
{
    struct ap_page page = {.rows_max = UINT32_MAX, .bytes_max = SIZE_MAX};
    enum kv_err err = ap_page_read(ap, (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)}, &page);
    uint64_t hash = err == KV_OK ? ap_row_hash(kv_slice(NULL, 0), kv_buf_slice(&page.pairs)) : ap->w->node_id;
    kv_buf_free(&page.pairs);
    return hash;
}

static bool node_has_converged(const struct ap_clients *all, struct ap *ap, char *why, size_t size)
{
    uint32_t cursor = 0, node = ap->w->node_id;
    (void)snprintf(why, size, "node %u has not loaded its rows", node);
    if (!ap->is_loaded) return false;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        if (s->descriptor.keyspace != all->keyspace) continue;
        (void)snprintf(why, size, "node %u holds hints of partition %u", node, s->descriptor.id);
        if (!s->is_counted || s->hints > 0) return false;
        struct ap *first = ap_of(all, s->members[0].node);
        (void)snprintf(why, size, "nodes %u and %u differ in partition %u", node, s->members[0].node, s->descriptor.id);
        if (first == NULL || first->layout.digest != ap->layout.digest) return false;
        if (s->self > 0 && rows_hash(ap, &s->descriptor) != rows_hash(first, &s->descriptor)) return false;
    }
    return true;
}

static bool has_converged(const struct ap_clients *all, char *why, size_t size)
{
    for (uint32_t node = 1; all->keyspace != 0 && node <= cluster_size(all->x->cluster); node++) {
        struct ap *ap = ap_of(all, node);
        if (ap != NULL && !node_has_converged(all, ap, why, size)) return false;
    }
    return true;
}

bool ap_clients_are_idle(const void *state)
{
    const struct ap_clients *all = state;
    char why[96];
    for (uint32_t i = 0; i < AP_CLIENTS; i++)
        if (all->clients[i].is_busy) return false;
    if (has_converged(all, why, sizeof why)) return true;
    sim_note(all->x->sim, NULL, "%s", why);
    return false;
}

/* A purge may be on its way to some owners by now. */
void ap_clients_check(struct ap_clients *all)
{
    enum { STEPS_MAX = 100, STEP_MS = 20 };
    char why[96];
    for (int step = 0; !has_converged(all, why, sizeof why); step++) {
        if (step == STEPS_MAX) {
            workload_fail(all->x, "%s", why);
            break;
        }
        sim_run_until(all->x->sim, sim_now_ns(all->x->sim) + KV_MS(STEP_MS));
    }
    follow_fates(all);
}

void ap_clients_view(struct ap_clients *all, const char *key, struct kv_arena *arena, struct ap_view *out)
{
    struct kv_key encoded;
    struct ap_stored stored;
    struct ap_row row;
    const struct ap_shard *s = NULL;
    *out = (struct ap_view){0};
    (void)kv_key_encode(&(struct kv_key_rule){.keyspace = all->keyspace, .kind = all->wanted.kind}, kv_str(key),
                        &encoded);
    for (uint32_t node = 1; s == NULL && node <= cluster_size(all->x->cluster); node++)
        if (ap_of(all, node) != NULL) s = ap_layout_find(&ap_of(all, node)->layout, kv_key_slice(&encoded), NULL);
    struct ap *owner = s == NULL ? NULL : ap_of(all, s->members[0].node);
    if (owner == NULL || ap_table_get(&owner->table, kv_key_slice(&encoded), &stored) != KV_OK ||
        ap_row_decode(stored.row, arena, &row) != KV_OK || !ap_view(&row, ap_clients_wall_ms(all), arena, out))
        workload_fail(all->x, "no owner has a readable row of %s", key);
}
