#include "server/node/worker.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/ap/quorum.h"
#include "server/backup/archive/archive.h"
#include "server/backup/backup.h"
#include "server/backup/restore/swap.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/lineage.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/ownership.h"
#include "server/cluster/upgrade.h"
#include "server/control/coordinator.h"
#include "server/control/give_up.h"
#include "server/control/jobs.h"
#include "server/control/merge.h"
#include "server/control/numbers.h"
#include "server/control/place.h"
#include "server/control/registry.h"
#include "server/control/regrow.h"
#include "server/control/state.h"
#include "server/core/resources.h"
#include "server/fanout/fan.h"
#include "server/fanout/led_slots.h"
#include "server/keys/eviction/quota.h"
#include "server/keys/expiry/expiry.h"
#include "server/keys/feed/feed.h"
#include "server/node/loop.h"
#include "server/protocol/admin/compact.h"
#include "server/protocol/admin/health.h"
#include "server/protocol/admin/monitor/monitor.h"
#include "server/protocol/gateway/auth.h"
#include "server/protocol/gateway/blocking.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/sentinel/sentinel.h"
#include "server/pubsub/changes.h"
#include "server/pubsub/pubsub.h"
#include "server/replica/group/execute.h"
#include "server/replica/group/group.h"
#include "server/replica/group/log_retention.h"
#include "server/replica/group/quarantine.h"
#include "server/replica/group/rest.h"
#include "server/replica/reshape/founding.h"
#include "server/replica/reshape/heirs.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/snapshot/scrub.h"
#include "server/replica/snapshot/transfer.h"
#include "server/replica/snapshot/unowned.h"
#include "server/request/access/access.h"
#include "server/request/request.h"
#include "server/txn/txn.h"

/* ---- life ---- */

static void store_poisoned(void *context, enum kv_err err)
{
    worker_poison(context, err);
}

static uint64_t store_now(void *context)
{
    return env_now_ns(((struct worker *)context)->env);
}

static enum kv_err open_groups(struct worker *w, char *why, size_t why_size)
{
    uint32_t cursor = 0, id;
    while (store_group_next(w->store, &cursor, &id)) {
        struct store_group sg;
        if (!store_group_get(w->store, id, &sg) || sg.state == CHECKPOINT_GROUP_TOMBSTONE) continue;
        if (id == STORE_GROUP_AP) continue; /* no Raft group: ap/table.h */
        if (sg.unborn) continue; /* until its parent has applied its birth again */
        if (sg.log.damaged) {
            /* Not proven intact: it stays away, says so, and gets a successor (R4). */
            JOURNAL(w->journal, store, WARN, "replica-not-intact", "group=%u replica=%u why=damaged", id, sg.replica);
            if (!nodes_are_one(w)) continue;
            snprintf(why, why_size, "%s/%s; no other node has a copy. Next: kvlog salvage %s, or restore a backup",
                     w->config->node_data, store_damage(w->store), w->config->node_data);
            return KV_CORRUPT;
        }
        struct group *g = NULL;
        enum kv_err err = group_open(w, &sg, false, &g);
        if (err == KV_CORRUPT) continue; /* likewise */
        if (err != KV_OK) {
            snprintf(why, why_size, "partition %u cannot be opened: %s", id, disk_error_text(err));
            return err;
        }
        if (g->rowless)
            JOURNAL(w->journal, store, WARN, "replica-rowless", "group=%u replica=%u why=snapshot-interrupted", id,
                    g->replica);
        worker_add_group(w, g);
    }
    return KV_OK;
}

static void free_state(struct worker *w)
{
    worker_unwire_groups(w);
    replicas_free(w);
    txn_free(w);
    backup_free(w);
    monitor_free(w);
    feed_free(w);
    blocking_free(w);
    changes_free(w);
    pubsub_free(w);
    fan_free_cursors(w);
    led_slots_free(w);
    routing_free(w);
    map_free(w);
    ownership_free(w);
    free(w->lineage);
    coordinator_free(w);
    free(w->control);
    free(w->loop);
    free(w);
}

static void tick(struct env_timer *t);
enum kv_err worker_create(const struct worker_options *o, struct worker **out, char *why, size_t why_size)
{
    struct worker *w = calloc(1, sizeof *w);
    if (w == NULL) return KV_NO_SPACE;
    w->o = *o;
    w->config = o->config;
    w->env = o->env;
    w->journal = o->journal;
    w->node_id = (uint32_t)o->config->node_id;
    budget_init(&w->budget, budget_limit(o->config));
    worker_wire(w);
    w->loop = calloc(1, sizeof *w->loop);
    w->control = calloc(1, sizeof *w->control);
    w->started_ns = env_now_ns(w->env);
    w->checkpoint_ms = env_wall_ms(w->env);
    if (w->loop == NULL || w->control == NULL || !map_init(w) || !routing_init(w) ||
        !txn_init(w, &wiring_script_host) || !feed_init(w) || !changes_init(w) ||
        !replicas_init(w) || !ownership_init(w) || !worker_wire_groups(w)) {
        snprintf(why, why_size, "out of memory");
        free_state(w);
        return KV_NO_SPACE;
    }
    w->loop->w = w;
    w->loop->tick.fire = tick;
    turn_init(w);
    kv_hex_decode(kv_str(o->config->cluster_id), w->cluster_id, sizeof w->cluster_id);
    enum kv_err err = nodes_create(w, why, why_size);
    if (err != KV_OK) goto fail;
    struct store_options so = {.disk = o->disk,
                               .checkpoint = o->checkpoint,
                               .now_ns = store_now,
                               .poisoned = store_poisoned,
                               .context = w,
                               .spare_bytes = o->spare_bytes,
                               .may_borrow = o->may_borrow,
                               .memtable_bytes_max = o->config->storage_memtable,
                               .cache_bytes_max = resources_row_cache_bytes(o->config),
                               .transaction_bytes_max = resources_transaction_bytes(o->config),
                               .dedup_retention_ms = KV_DEDUP_MS,
                               .shadow_steps = server_limits.store_shadow_steps,
                               .is_original = nodes_are_one(w),
                               .reserve_bytes = o->config->storage_reserve,
                               .log = {.segment_bytes = o->config->storage_segment,
                                       .segment_bytes_max = o->config->storage_segment_max,
                                       .cache_bytes_max = o->config->storage_log_cache}};
    err = store_open(&so, worker_random(w), w->node_id, &w->store);
    if (err != KV_OK) {
        const char *what = w->store == NULL ? NULL : store_damage(w->store);
        snprintf(why, why_size, "cannot open the data in %s: %s%s%s%s", o->config->node_data,
                 err == KV_CONFLICT ? "it belongs to another node" : disk_error_text(err), what != NULL ? " (" : "",
                 what != NULL ? what : "", what != NULL ? ")" : "");
        goto fail;
    }
    if (o->config->cluster_id[0] == '\0') { /* a single node: its own, as lasting as its data */
        le64_put(w->cluster_id, store_id(w->store));
        le64_put(w->cluster_id + 8, ~store_id(w->store));
    }
    err = lineage_open(w, why, why_size);
    if (err != KV_OK) goto fail;
    bootstrap_open(w);
    upgrade_open(w);
    if (store_damage(w->store) != NULL)
        JOURNAL(w->journal, store, ERROR, "damage", "what=\"%s\"", store_damage(w->store));
    snprintf(why, why_size, "out of memory");
    err = KV_NO_SPACE;
    w->auth = auth_create(w);
    w->keyspaces = keyspaces_create();
    w->control->placements = jobs_create(w);
    if (w->auth == NULL || w->keyspaces == NULL || w->control->placements == NULL) goto fail;
    err = access_create(w, why, why_size);
    if (err == KV_OK) err = peers_create(w, &w->peers);
    if (err == KV_OK) err = host_create(w, &w->host);
    if (err == KV_OK && !quorum_init(w)) err = KV_NO_SPACE;
    if (err == KV_OK && !sentinel_init(w)) err = KV_NO_SPACE;
    if (err == KV_OK && !monitor_init(w)) err = KV_NO_SPACE;
    if (err == KV_OK) err = quarantine_open(w, why, why_size);
    if (err == KV_OK) err = open_groups(w, why, why_size);
    if (err != KV_OK) goto fail;
    *out = w;
    return KV_OK;
fail:
    worker_destroy(w);
    return err;
}

enum kv_err worker_start(struct worker *w, char *why, size_t why_size)
{
    if (nodes_are_one(w)) founding_begin(w);
    enum kv_err err = host_listen(w->host, why, why_size);
    if (err != KV_OK) return err;
    peers_start(w->peers);
    w->env->ops->timer_start(w->env, &w->loop->tick, KV_MS(NODE_TICK_MS));
    worker_turn(w);
    return KV_OK;
}

/* After a checkpoint the log may shrink. */
static void release_log(struct worker *w)
{
    struct store_stats st;
    store_stats(w->store, &st);
    if (st.checkpoints == w->loop->checkpoints_seen) return;
    w->loop->checkpoints_seen = st.checkpoints;
    w->checkpoint_ms = env_wall_ms(w->env);
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) {
        struct store_group sg;
        struct group *g = v;
        if (store_group_get(w->store, g->id, &sg)) g->checkpointed = sg.checkpointed;
    }
    log_retention_apply(w);
}

/* Gives away what it leads, again where that failed; false: it leads nothing any more that somebody else could. */
static bool hand_over(struct worker *w, uint64_t now_ns)
{
    uint32_t cursor = 0, left = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) left += group_leads(v) && group_hand_over(v, now_ns);
    return left > 0;
}

static void stop_step(struct worker *w, uint64_t now_ns)
{
    bool late = now_ns >= w->loop->stop_deadline_ns || w->poisoned; /* poisoned: no answer is coming */
    bool others = !nodes_are_one(w) && !w->poisoned;
    bool hands_over = others && !late && now_ns + KV_SECONDS(2) < w->loop->stop_deadline_ns;
    if (hands_over && hand_over(w, now_ns)) return;
    if (!w->loop->host_stopped) {
        w->loop->host_stopped = true;
        host_stop(w->host);
    }
    if (w->loop->closing) {
        request_drop_all(w); /* begun since; without links they could only time out */
        if (!host_is_empty(w->host) && !late) return;
        w->env->ops->timer_stop(w->env, &w->loop->tick);
        void (*stopped)(void *) = w->loop->stopped;
        w->loop->stopped = NULL;
        if (stopped != NULL) stopped(w->loop->stopped_context);
        return;
    }
    if ((w->routing->open.count > 0 || txn_is_driving(w)) && !late) return;
    w->loop->closing = true;
    request_drop_all(w);
    host_flush(w->host);
    peers_stop(w->peers);
    host_close_all(w->host);
}

/* R15: leaderships go to whoever is most advanced, at once; nothing else leaves any more. */
static bool poison_step(struct worker *w, uint64_t now_ns)
{
    if (!w->poisoned || w->loop->yielded) return false;
    w->loop->yielded = true;
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) group_yield(v, now_ns);
    return true;
}

static void tick(struct env_timer *t)
{
    struct worker *w = container_of(t, struct loop, tick)->w;
    worker_clock_forget(w);
    uint64_t now = env_now_ns(w->env);
    worker_end_idle(w, now);
    w->env->ops->timer_start(w->env, &w->loop->tick, KV_MS(NODE_TICK_MS));
    w->is_beat = now + KV_MS(NODE_TICK_MS) / 2 - w->loop->beat_ns >= w->config->raft_heartbeat;
    if (w->is_beat) w->loop->beat_ns = now;
    lag_tick(w, now);
    if (!w->poisoned) rest_tick(w, now);
    bool yields = poison_step(w, now);
    upgrade_tick(w);
    if (bootstrap_tick(w, now)) founding_begin(w);
    lineage_save(w->lineage);
    map_tick(w, now);
    jobs_tick(w, now);
    store_upkeep(w->store);
    quarantine_tick(w, now);
    expiry_tick(w, now);
    quota_tick(w, now);
    ranking_tick(w, now);
    unowned_tick(w, now);
    compact_tick(w);
    backup_tick(w, now);
    load_tick(w, now);
    coordinator_tick(w, sentinel_master_node(w), now);
    place_tick(w, now);
    give_up_tick(w, now);
    swap_tick(w, now);
    registry_tick(w, now);
    regrow_tick(w, now);
    numbers_tick(w, now);
    reach_tick(w, now);
    sentinel_tick(w, now);
    peers_tick(w->peers, now);
    access_tick(w, now);
    changes_tick(w, now);
    pubsub_tick(w);
    host_tick(w->host, now);
    merge_tick_all(w, now);
    feed_tick(w, now);
    archive_tick(w, now);
    blocking_tick(w, now);
    txn_tick(w, now);
    quorum_tick(w, now);
    led_slots_tick(w, now);
    request_tick(w, now);
    transfer_expire_inbound(w, now);
    leave_tick(w, now);
    heirs_tick(w, now);
    nodes_tick(w);
    health_tick(w, now);
    monitor_tick(w, now);
    release_log(w);
    if (w->is_beat) execute_trim(w);
    w->replicas->has_full = peers_any_full(w->peers);
    worker_turn(w);
    if (w->stopping && !yields) stop_step(w, now); /* what was yielded leaves first */
}

void worker_recheck_clients(struct worker *w)
{
    host_recheck_clients(w->host);
    worker_turn(w);
}

void worker_stop(struct worker *w, void (*stopped)(void *context), void *context)
{
    w->loop->stopped = stopped;
    w->loop->stopped_context = context;
    if (w->stopping) return;
    w->stopping = true;
    pace_drain(w);
    w->loop->stop_deadline_ns = env_now_ns(w->env) + KV_MS(3500);
    w->loop->beat_ns = 0; /* the other nodes are told with the next tick, which hands over */
}

void worker_destroy(struct worker *w)
{
    if (w == NULL) return;
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    if (w->host != NULL && w->loop->tick.heap_index != 0) w->env->ops->timer_stop(w->env, &w->loop->tick);
    pace_close(w);
    host_destroy(w->host);
    sentinel_free(w);
    routing_discard(w);
    if (w->store != NULL) { /* what is sent hangs on the store, and the disk may be at work for it */
        w->o.disk->ops->drain(w->o.disk);
        transfer_drop_outbound(w);
        store_close(w->store);
    }
    transfer_drop_inbound(w); /* what is received too: an install reads from it until then */
    quarantine_close(w);
    quorum_free(w);
    scrub_drop(w);
    unowned_drop(w);
    leave_drop(w);
    merge_drop(w);
    while (kv_map_next(&w->groups, &cursor, &id, &v)) group_close(v);
    kv_map_free(&w->groups);
    while (w->jobs != NULL) {
        struct worker_job *j = w->jobs;
        worker_job_end(j);
        j->discard(j);
    }
    peers_destroy(w->peers);
    auth_destroy(w->auth);
    access_destroy(w->access);
    keyspaces_destroy(w->keyspaces);
    jobs_destroy(w->control->placements);
    nodes_destroy(w->nodes);
    turn_free(w);
    free_state(w);
}

void worker_check(const struct worker *w)
{
    assert(map_is_sound(w));
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) {
        const struct group *g = v;
        raft_check(g->raft);
        assert(w->poisoned || rest_is_sound(g)); /* a poisoned one does not tick; the node ends soon */
    }
}

bool worker_group_next(const struct worker *w, uint32_t *cursor, uint32_t *group, uint64_t *applied, uint64_t *hash,
                       bool *is_leader)
{
    uint64_t id;
    void *v;
    if (!kv_map_next(&w->groups, cursor, &id, &v)) return false;
    struct group *g = v;
    *group = g->id;
    *applied = g->applied;
    *hash = g->hash;
    *is_leader = group_leads(g);
    return true;
}
