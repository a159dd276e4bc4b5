#include "server/replica/group/group_impl.h"

#include <stdlib.h>

#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_clock.h"
#include "server/cluster/owners.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/full_disk.h"
#include "server/commands/txn/txn_vote.h"
#include "server/core/archive_clock.h"
#include "server/core/feature.h"
#include "server/core/resources.h"
#include "server/replica/group/poll.h"
#include "server/replica/group/rest.h"
#include "server/request/request.h"

/* Writes: from a request to an entry that the core has taken. */
enum { FULL_ROOM_BYTES = 256 << 10, COMMIT_MS = 100 };

/* 0 while the time is unknown: stamps then go on from the group clock. */
static uint64_t known_time_ms(struct worker *w)
{
    return w->clock.trust == CLOCK_UNKNOWN ? 0 : peer_clock_now_ms(w);
}

static uint64_t stamp_now(struct group *g, struct clock_stamp *s)
{
    if (g->w->hooks->clock_fence(g) != CLOCK_FENCE_NONE) return g->clock_ms;
    return clock_stamp_now(s, g->clock_ms, known_time_ms(g->w), worker_event_now_ns(g->w));
}

uint64_t group_time_ms(struct group *g)
{
    /* A follower stamps nothing, so an unchecked wall clock only decides what its reads at level any hide. */
    if (g->role != RAFT_LEADER && g->w->clock.trust == CLOCK_UNKNOWN && peer_clock_now_ms(g->w) > g->clock_ms)
        return peer_clock_now_ms(g->w);
    struct clock_stamp s = g->role == RAFT_LEADER ? g->stamp : (struct clock_stamp){0}; /* a copy leaves no trace */
    return stamp_now(g, &s);
}

/* The group clock is ahead, and an unapplied entry may set it back. A stamp taken from it would undo that. */
static bool may_be_set_back(struct group *g)
{
    if (group_has_caught_up(g)) return g->w->hooks->clock_fence(g) == CLOCK_FENCE_COMMITTING;
    return g->clock_ms > known_time_ms(g->w) + CLOCK_SKEW_MS_MAX;
}

void group_raise_clock(struct group *g, uint64_t time_ms)
{
    bool is_near = time_ms <= known_time_ms(g->w) + CLOCK_SKEW_MS_MAX;
    if (is_near && time_ms > g->stamp.ms && g->w->hooks->clock_fence(g) == CLOCK_FENCE_NONE) g->stamp.ms = time_ms;
}

static bool is_fenced_out(const struct group *g, enum kv_op op)
{
    enum clock_fence fence = g->w->hooks->clock_fence(g);
    if (fence == CLOCK_FENCE_NONE || op == KV_OP_CLOCKSTEP) return false;
    return fence != CLOCK_FENCE_DRAINING || !txn_step_unlocks(op);
}

static enum kv_err verdict_err(enum raft_verdict v)
{
    switch (v) {
    case RAFT_OK: return KV_OK;
    case RAFT_NOT_LEADER: return KV_NOT_LEADER;
    case RAFT_WINDOW_FULL:
    case RAFT_CONF_PENDING: return KV_BUSY;
    case RAFT_STALE: return KV_NOT_LEADER;
    }
    return KV_NOT_LEADER;
}

/* No segment can be claimed, and what was claimed before is almost used up: what came now would wait. */
bool log_is_short(const struct log *l)
{
    return log_is_full(l) && log_bytes_claimed(l) < FULL_ROOM_BYTES;
}

void room_look(struct worker *w)
{
    const struct log *l = store_log(w->store);
    if (store_writes_must_wait(w->store) || log_is_busy(l)) w->replicas->room = KV_BUSY;
    else w->replicas->room = log_is_short(l) ? KV_NO_SPACE : KV_OK;
}

static bool majority_has_room(const struct group *g)
{
    struct roster r = owners_roster(g->w, &g->descriptor);
    for (struct roster_member *m = r.at; m < r.at + r.count; m++)
        m->standing = peer_is_full(g->w->peers, m->node) ? STANDING_BEHIND : STANDING_WHOLE;
    return verdict_of(&r, 0).is_firm;
}

/* A backup waits until no vote is left (backup/backup.c). So a transaction with votes may commit under its fence, and
 * gives up rather than wait for further locks. */
static enum kv_err backup_refusal(const struct command *c)
{
    struct txn_step step;
    if (c->arg_count == 2 && txn_is_step(c->op) && txn_step_parse(c->args[1], &step) && txn_has_votes(&step.id))
        return txn_step_unlocks(c->op) ? KV_OK : KV_CONFLICT;
    return c->op == KV_OP_TXCOMMIT || !txn_step_unlocks(c->op) ? KV_THROTTLED : KV_OK;
}

/* Space and pressure are asked before the core is: what it took must reach the log. */
static enum kv_err propose_refusal(struct group *g, const struct command *c)
{
    enum kv_op op = c->op;
    struct worker *w = g->w;
    if (w->poisoned) return KV_POISONED;
    if (g->stalled != NULL) return KV_THROTTLED;
    if (g->lead_index == 0 && op != KV_OP_NOOP && op != KV_OP_RECLAIM && w->hooks->holds_leader(g)) return KV_THROTTLED;
    if (kv_op_is_maintenance(op)) return KV_OK; /* raft's own: without them nobody could even read (R15) */
    if (peer_clock_is_awaited(w) || may_be_set_back(g) || is_fenced_out(g, op)) return KV_THROTTLED;
    enum kv_err paused = w->replicas->is_fenced && g->id != KV_PARTITION_SYSTEM ? backup_refusal(c) : KV_OK;
    if (paused != KV_OK) return paused;
    if (txn_step_unlocks(op)) return KV_OK;
    /* The group clock will leap once the time is known, past new deadlines and dedup records. The catalog goes on, so
     * that the nodes which are not heard can be replaced or removed. */
    if (w->clock.trust == CLOCK_UNKNOWN && g->id != KV_PARTITION_SYSTEM) return KV_THROTTLED;
    if (w->replicas->has_full && command_adds_data(op, c->args, c->arg_count)) {
        if (!majority_has_room(g)) return KV_NO_SPACE;    /* one more could lose the quorum */
        if (store_is_full(w->store)) return KV_THROTTLED; /* until one with room leads: member.c */
    }
    return w->replicas->room;
}

/* What was encoded last is not proposed after all. */
static void unstage(struct group *g)
{
    staged_undo(g->staged);
    if (g->staged->count > 0) return;
    staged_end(g->w, g->staged);
    g->staged = NULL;
}

/* A partition that knows of the archive's end needs no clock in its entries. Nor does one that no archiver follows. */
static uint64_t archive_stamp(struct group *g)
{
    uint64_t *clock = &g->w->archive_clock;
    if (g->descriptor.archive_clock == 0 && keyspace_is_left_out(keyspaces_find(g->w, g->descriptor.keyspace)))
        return 0;
    archive_clock_raise(clock, g->descriptor.archive_clock);
    if (!archive_is_on(*clock)) return *clock > g->descriptor.archive_clock ? *clock : 0;
    uint64_t now = archive_clock_make(archive_generation(*clock), known_time_ms(g->w));
    archive_clock_raise(clock, now);
    return MUTANT(archive_by_wall_clock) ? now : *clock;
}

/* Applying an entry takes several times its size, mostly for each of its rows. A leader refuses a client's large write
 * if its own process cannot get that memory. The end of a transaction cannot be refused. */
static bool lacks_memory(const struct command *c, size_t entry_bytes)
{
    enum { CHECKED_BYTES = 64 << 10, ROW_BYTES = 384, EFFECT_BYTES = 48, COPIES = 4 };
    if (entry_bytes < CHECKED_BYTES || command_source(c->op) == WRITE_OF_UPKEEP || txn_step_unlocks(c->op))
        return false;
    size_t rows = kv_op_is_redis(c->op) ? c->arg_count : entry_bytes / EFFECT_BYTES;
    return !resources_can_allocate(COPIES * entry_bytes + ROW_BYTES * rows);
}

/* Completes the command, which is the caller's. */
static enum kv_err propose(struct group *g, struct command *c, bool is_conf, uint64_t *index)
{
    enum kv_err err = propose_refusal(g, c);
    if (err != KV_OK) return err;
    struct worker *w = g->w;
    c->keyspace = g->descriptor.keyspace;
    c->range_epoch = g->descriptor.range_epoch;
    c->stamp_ms = may_be_set_back(g) ? known_time_ms(w) : stamp_now(g, &g->stamp);
    c->feature = feature_level(w);
    c->latest_ms = peer_clock_latest_ms(w);
    if ((w->archive_clock | g->descriptor.archive_clock) != 0) c->archive_clock = archive_stamp(g);
    if (g->staged == NULL) g->staged = staged_make(w);
    struct group_staged *staged = g->staged;
    command_encode(c, &staged->bytes);
    size_t entry_bytes = staged->bytes.size - staged->used;
    if (entry_bytes > LOG_ENTRY_BYTES_MAX) err = KV_TOO_BIG;
    else if (staged->bytes.failed || lacks_memory(c, entry_bytes)) err = KV_NO_MEMORY;
    if (err != KV_OK) {
        unstage(g);
        return err;
    }
    raft_index first;
    enum raft_verdict v = raft_propose(g->raft, 1, is_conf, &first, worker_event_now_ns(w));
    if (v != RAFT_OK) {
        unstage(g);
        return v == RAFT_WINDOW_FULL ? KV_THROTTLED : verdict_err(v); /* a full window, or a transfer, passes by itself */
    }
    bool added = staged_add(staged, first, raft_term_now(g->raft), is_conf ? LOG_ENTRY_CONF : 0);
    if (!added) abort(); /* out of memory between the core and the log: crash, recovery is exact */
    *index = first;
    group_touch(g);
    return KV_OK;
}

enum kv_err group_propose_descriptor(struct group *g, const struct descriptor *d)
{
    struct kv_buf bytes = {0};
    descriptor_encode(d, &bytes);
    struct kv_slice arg = kv_buf_slice(&bytes);
    uint64_t index;
    enum kv_err err = bytes.failed ? KV_NO_SPACE
                                   : propose(g, &(struct command){.op = KV_OP_DESCRIBE, .args = &arg, .arg_count = 1},
                                             true, &index);
    kv_buf_free(&bytes);
    return err;
}

enum kv_err group_propose_clock(struct group *g)
{
    if (g->clock_index != 0) return KV_OK;
    JOURNAL(g->w->journal, raft, DEBUG, "clock-entry", "group=%u", g->id);
    return propose(g, &(struct command){.op = KV_OP_CLOCK}, false, &g->clock_index);
}

/*
 * By index: a leader that lost its place and has it again may propose below what it queued before. What was queued
 * for the same index in an older term waits on, as a third node could still bring it to be committed (figure 8).
 */
static void waiting_add(struct group *g, struct request *r)
{
    bool is_first = g->waiting_head == NULL, is_last = is_first || g->waiting_last <= r->index;
    struct request **at = is_last && !is_first ? &g->waiting_tail->queue_next : &g->waiting_head;
    while (!is_last && *at != NULL && (*at)->index <= r->index) at = &(*at)->queue_next;
    r->queue_next = is_last ? NULL : *at; /* the one before is cold, and not read */
    *at = r;
    if (r->queue_next == NULL) g->waiting_tail = r;
    if (is_last) g->waiting_last = r->index;
}

/* Returns the final error that a write would get even without the failure before it, or KV_OK. */
static enum kv_err own_refusal(struct group *g, struct request *r, const struct command *c)
{
    if (propose_refusal(g, c) == KV_NO_SPACE) return store_is_full(g->w->store) ? store_shortage(g->w->store) : KV_NO_SPACE;
    bool is_over_budget = g->w->replicas->has_budgets && g->w->hooks->budgets.admit(g, r) == KV_OVER_BUDGET;
    return is_over_budget ? KV_OVER_BUDGET : KV_OK;
}

bool group_propose_write(struct group *g, struct request *r)
{
    struct command c = {.op = r->body.op, .args = r->body.args, .arg_count = r->body.arg_count, .sequence = r->body.sequence};
    memcpy(c.client, r->body.client, sizeof c.client);
    rest_wake(g); /* also for what is refused: member.c may have to find a leader that can take it */
    if (request_is_orphan(r)) { /* it may have waited for a lock */
        request_fail(r, KV_CLOSED, "the connection is closing");
        return false;
    }
    uint64_t term = raft_term_now(g->raft);
    if (!order_may_propose(r, g->id, term, g->descriptor.range_epoch)) {
        enum kv_err own_err = order_follows_failure(r) ? own_refusal(g, r, &c) : KV_OK;
        if (own_err == KV_OK) order_wait(r);
        else request_fail(r, own_err, NULL);
        return false;
    }
    /* The write is routed again if another leader overwrites its entry. */
    if (r->patient_ns != 0 && r->body.hops == 0 && !g->w->is_alone && !request_own(r)) return false;
    uint64_t index = 0;
    struct kv_buf chosen = {0};
    struct kv_slice args[3];
    const struct op_handler *handler = &g->w->handlers[c.op];
    if (handler->before_propose != NULL && !handler->before_propose(g, r, &chosen)) {
        kv_buf_free(&chosen);
        return false;
    }
    if (chosen.size > 0) {
        assert(c.arg_count == 2);
        args[0] = c.args[0];
        args[1] = c.args[1];
        if (kv_op_has(c.op, KV_CMD_FLUSH)) c.arg_count++;
        args[c.arg_count - 1] = kv_buf_slice(&chosen);
        c.args = args;
    }
    enum kv_err err = g->w->replicas->has_budgets ? g->w->hooks->budgets.admit(g, r) : KV_OK;
    if (err == KV_OK) err = propose(g, &c, false, &index);
    kv_buf_free(&chosen);
    /* The store has no room: the write waits for as long as it could still commit in time. */
    if (err == KV_BUSY && worker_event_now_ns(g->w) + KV_MS(COMMIT_MS) < r->deadline_ns) err = KV_THROTTLED;
    if (err == KV_NOT_LEADER || err == KV_THROTTLED) {
        request_park(r, err == KV_THROTTLED ? KV_MS(5) : 0);
        return false;
    }
    if (err == KV_NO_SPACE && store_is_full(g->w->store)) err = store_shortage(g->w->store);
    /* The phase tells a client's later commands that the whole partition is busy, and not only one key. */
    if (err == KV_BUSY && kv_op_route(c.op) != KV_CMD_ROUTE_STEP) r->phase = KV_PHASE_REPLICATE;
    if (err != KV_OK) {
        request_fail(r, err, err == KV_NO_MEMORY ? "out of memory" : NULL);
        return false;
    }
    request_enter(r, REQUEST_PROPOSED);
    r->phase = KV_PHASE_REPLICATE;
    request_attempt_began(r);
    r->index = index;
    r->term = term;
    r->range_epoch = g->descriptor.range_epoch;
    r->partition = g->id;
    if (kv_op_has(c.op, KV_CMD_RESHAPES)) g->reshape_index = index;
    waiting_add(g, r);
    return true;
}

bool group_lacks_room(struct group *g, const struct request *r)
{
    return g->w->replicas->has_budgets && r->is_write && g->w->hooks->budgets.lacks_room(g, r);
}

void group_write(struct group *g, struct request *r)
{
    r->phase = KV_PHASE_PROPOSE;
    const struct group_op *own = &g->w->group_ops[r->body.op];
    if (hold_refuses(g->descriptor.hold, r->body.op) && group_has_caught_up(g))
        request_fail(r, KV_DENIED, HOLD_READ_ONLY_WHY);
    else if (own->write != NULL) own->write(g, r);
    else if (r->body.is_poll && poll_may_be_read(r)) group_read(g, r);
    else if (g->is_unlocked && group_has_caught_up(g) && !group_lacks_room(g, r)) (void)group_propose_write(g, r);
    else g->w->hooks->locks.queue_write(g, r);
}

enum kv_err group_propose_own(struct group *g, struct command *c, uint64_t *index)
{
    return propose(g, c, false, index);
}

enum kv_err group_propose_noop(struct group *g, uint64_t *index)
{
    return propose(g, &(struct command){.op = KV_OP_NOOP}, false, index);
}

/* A leader's first entry; until it is applied nothing is served (R2). */
void lead_begin(struct group *g)
{
    uint64_t index;
    if (g->w->hooks->holds_leader(g)) return; /* group_tick() comes back */
    g->stamp = (struct clock_stamp){0}; /* a snapshot may have set the group clock back since */
    if (propose(g, &(struct command){.op = KV_OP_NOOP}, false, &index) == KV_OK) g->lead_index = index;
}
