#include <stdlib.h>

#include "server/backup/archive/archive.h"
#include "server/cluster/ownership.h"
#include "server/control/merge.h"
#include "server/control/registry.h"
#include "server/keys/eviction/quota.h"
#include "server/keys/expiry/expiry.h"
#include "server/keys/feed/feed.h"
#include "server/keys/feed/feed_log.h"
#include "server/keys/feed/wakeups.h"
#include "server/node/loop.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/logged.h"
#include "server/replica/reshape/absorb.h"
#include "server/replica/reshape/birth.h"
#include "server/replica/reshape/heirs.h"
#include "server/replica/reshape/leave.h"
#include "server/replica/reshape/member.h"
#include "server/replica/reshape/recheck.h"
#include "server/replica/reshape/split.h"
#include "server/replica/reshape/state.h"
#include "server/replica/snapshot/orphans.h"
#include "server/replica/snapshot/scrub.h"
#include "server/replica/snapshot/state.h"
#include "server/replica/snapshot/transfer.h"
#include "server/replica/snapshot/unowned.h"
#include "server/txn/locks/locks.h"
#include "server/txn/missing_keys.h"
#include "server/txn/schedule/scheduler.h"

/* Attaches transactions, feeds, expiry, reshaping and snapshots to the Raft groups (group/hooks.h). */

static enum kv_err execute_lock(struct group *g, const struct command *c, struct exec *x)
{
    enum kv_err err = locks_execute_write(g, c, x);
    if (err == KV_OK) missing_keys_add_tokens(g, c, x);
    return err;
}

static const struct group_op group_ops[KV_OP_CODE_MAX + 1] = {
    [KV_OP_NOOP] = {.apply = apply_nothing},
    [KV_OP_CLOCK] = {.apply = apply_nothing},
    [KV_OP_DESCRIBE] = {.apply = apply_describe},
    [KV_OP_KVFLUSH] = {.apply = apply_flush},
    [KV_OP_KVCLEAR] = {.apply = apply_flush},
    [KV_OP_KVAWAIT] = {.serve = acks_await},
    [KV_OP_KVREAD] = {.execute = logged_read_execute},
    [KV_OP_KVSCAN] = {.scan = scan_start},
    [KV_OP_KVCOUNT] = {.scan = count_start},

    [KV_OP_KSCREATE] = {.must_wait = birth_keyspace_must_wait},
    [KV_OP_SPLIT] = {.must_wait = split_must_wait, .apply = split_apply},
    [KV_OP_RECLAIM] = {.must_wait = split_must_wait, .apply = split_apply_reclaim},
    [KV_OP_FREEZE] = {.apply = merge_apply_freeze},
    [KV_OP_ABSORB] = {.must_wait = merge_must_wait, .apply = merge_apply_absorb},
    [KV_OP_VOID] = {.apply = merge_apply_void},
    [KV_OP_UNFREEZE] = {.apply = merge_apply_unfreeze},
    [KV_OP_KVMOVE] = {.serve = member_move},
    [KV_OP_KVLEAD] = {.serve = member_lead},
    [KV_OP_KVFENCE] = {.serve = member_fence},
    [KV_OP_OWNERGET] = {.answer = registry_get},
    [KV_OP_MAYBEGIN] = {.answer = registry_may_begin},
    [KV_OP_KVLABELS] = {.serve = member_labels},

    [KV_OP_TXLOCK] = {.write = locks_queue_write, .execute = execute_lock},
    [KV_OP_TXCOMMIT] = {.execute = locks_execute_write},
    [KV_OP_TXRESOLVE] = {.execute = locks_execute_write},
    [KV_OP_TXREAD] = {.execute = locks_execute_read},
    [KV_OP_TXFETCH] = {.execute = locks_execute_read},
    [KV_OP_TXSTATUS] = {.execute = locks_execute_read, .reads_when_retired = true},
    [KV_OP_TXPARTLOCK] = {.serve = partition_lock_serve},
    [KV_OP_TXPARTCHECK] = {.execute = partition_lock_execute_check},
    [KV_OP_TXLIST] = {.execute = locks_execute_list},
    [KV_OP_TXPEEK] = {.execute = missing_keys_execute_peek},
    [KV_OP_TXRUN] = {.write = guest_take},
    [KV_OP_TXCONFIRM] = {.answer = one_phase_confirm},

    [KV_OP_KVEXPIRE] = {.execute = expiry_execute},
    [KV_OP_KVEVICT] = {.execute = quota_execute_evict},
    [KV_OP_VALUELIMIT] = {.apply = apply_raise_limit},
    [KV_OP_SWEEP] = {.apply = orphans_apply},
    [KV_OP_CLOCKSTEP] = {.execute = clock_reset_apply},

    [KV_OP_FEEDSYNC] = {.apply = apply_nothing}, /* its effects are derived */
    [KV_OP_FEEDREAD] = {.answer = feed_log_read},

    [KV_OP_ARCHIVESYNC] = {.apply = archive_sync},
    [KV_OP_ARCHIVEREAD] = {.answer = archive_read},
    [KV_OP_ARCHIVESCAN] = {.scan = archive_scan},
    [KV_OP_ARCHIVELOAD] = {.apply = archive_load},
    [KV_OP_ARCHIVENOTE] = {.apply = archive_note_apply},
};

static bool replica_open(struct group *g)
{
    g->reshape = calloc(1, sizeof *g->reshape);
    g->snapshots = calloc(1, sizeof *g->snapshots);
    leave_look_again(g->w);
    return g->reshape != NULL && g->snapshots != NULL;
}

static void replica_close(struct group *g)
{
    locks_free(g);
    if (g->snapshots != NULL) transfer_close(g);
    free(g->snapshots);
    free(g->reshape);
}

static void replica_tick(struct group *g, uint64_t now_ns)
{
    birth_tick(g, now_ns);
    recheck_tick(g, now_ns);
    merge_tick(g, now_ns);
}

static void leader_beat(struct group *g, uint64_t now_ns)
{
    struct raft_status s;
    raft_status(g->raft, now_ns, &s);
    member_tick(g, &s);
    scrub_tick(g, now_ns);
}

static bool is_busy(const struct group *g)
{
    bool merges = g->descriptor.frozen_merge != 0 || g->state == REPLICA_MERGED; /* merge_tick() looks after it */
    return merges || g->snapshots->transfers != NULL || g->snapshots->scrub.asked_ns != 0;
}

/* Every change of a row passes here, whatever command or transaction made it. */
static void observe(const struct applying *a)
{
    struct group *g = a->g;
    const struct exec *x = a->x;
    for (uint32_t i = 0; a->changes_catalog && i < x->born_count; i++) birth_apply(g, &x->born[i]);
    if (a->changes_catalog) ownership_observe(g->w, x->ops, x->op_count);
    if (g->w->wakeups != NULL) feed_wake_key_waits(g, a->command, x->ops, x->op_count);
    if (g->w->changes_wanted != 0) changes_observe(a);
    if (x->op_count > 0 && a->command->op == KV_OP_KVRESTORE) expiry_observe_restore(g, a->command);
    if (g->w->replicas->has_budgets) quota_observe(a);
    unowned_observe(a);
    if (a->command->op != KV_OP_KVEXPIRE) missing_keys_observe(a); /* An expired key was missing already. */
    locks_observe(g, a->command->op, x->ops, x->op_count);
}

static const struct group_hooks hooks = {
    .open = replica_open,
    .close = replica_close,
    .tick = replica_tick,
    .leader_beat = leader_beat,
    .is_busy = is_busy,
    .holds_leader = recheck_holds,
    .events = changes_events,
    .derive = feed_log_apply,
    .observe = observe,
    .applied = scrub_applied,
    .before_reshape = archive_before_reshape,
    .archive = archive_record,
    .wants_member_change = member_wants,
    .members_reset = member_forget,
    .member_refused = member_refused,
    .holds_snapshot = member_holds_snapshot,
    .described = leave_described,
    .heirs_need = heirs_need,
    .is_needed = absorbed_is_needed,
    .snapshot_send = transfer_send,
    .snapshot_tick = transfer_tick,
    .scrub_tick = scrub_tick,
    .log_floor = transfer_log_floor,
    .clock_fence = clock_reset_fence,
    .budgets.lacks_room = quota_lacks_room,
    .budgets.admit = quota_admit,
    .budgets.is_spent = quota_is_spent,
    .budgets.batch_bytes = quota_batch_bytes,
    .budgets.spare_bytes = quota_spare_bytes,
    .locks.blocks = locks_block,
    .locks.renew = locks_renew,
    .locks.queue_write = locks_queue_write,
    .locks.queue_read = locks_queue_read,
    .locks.serve = locks_serve,
    .locks.tick = locks_tick,
    .locks.park = locks_park,
    .locks.reload = locks_reload,
};

bool worker_wire_groups(struct worker *w)
{
    w->hooks = &hooks;
    w->group_ops = group_ops;
    w->snapshots = calloc(1, sizeof *w->snapshots);
    w->reshape = calloc(1, sizeof *w->reshape);
    w->expiry = calloc(1, sizeof *w->expiry);
    w->quotas = quotas_create(w);
    return w->snapshots != NULL && w->reshape != NULL && w->expiry != NULL && w->quotas != NULL;
}

void worker_unwire_groups(struct worker *w)
{
    quotas_destroy(w->quotas);
    free(w->expiry);
    if (w->reshape != NULL) kv_map_free(&w->reshape->offers);
    free(w->reshape);
    free(w->snapshots);
}
