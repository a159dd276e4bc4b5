#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/net/peer_clock.h"
#include "server/commands/events.h"
#include "server/commands/exec_setup.h"
#include "server/commands/txn/txn_batch.h"
#include "server/core/feature.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/execute.h"
#include "server/replica/group/group.h"
#include "server/txn/commit/batch.h"
#include "server/txn/locks/locks.h"
#include "server/txn/locks/turns.h"

/* One-phase commit, at a partition's leader. The members run in order over the applied rows, without locks. What they
 * did is proposed as TXBATCH before anything else is, so the entry's index is known while they run. Apply validates it
 * (commands/txn/txn_batch.h). A batch without effects has no entry, and instead confirms afterwards, as a read does,
 * that this replica still leads. */
enum {
    ENTRY_BYTES_MAX = LOG_ENTRY_BYTES_MAX - (64 << 10),
    CHANGE_OVERHEAD_BYTES = 12, /* of txn_change_put() */
    CONFLICTS_TO_HOLD_ALL = 2,
    RUN_MS = 5, /* after so long a batch takes no further member */
    RETRY_MS = 5
};

struct one_phase {
    struct txn_batch batch;
    struct kv_list link; /* in txn_state.logging or .logged */
    uint64_t life;       /* of its group */
    size_t reply_bytes;
    struct kv_reply outcome;
    char detail[160];
};

struct execution {
    struct one_phase *o;
    struct group *g;
    struct txn_reader reader;
    struct txn_series series;
    struct exec context;
    struct exec_events member_events;
    struct kv_buf effects, events;
    size_t effect_bytes, reply_bytes;
    bool is_contested; /* entries that it has not seen stand before its own */
    bool keeps_each;   /* the entry has each member's effects, and not only their sum */
    bool has_settled, adds_data, shows_versions, is_closed;
};

struct group *one_phase_group(struct worker *w, uint32_t id)
{
    struct group *g = worker_group(w, id);
    if (g == NULL || g->role != RAFT_LEADER || !group_is_running(g) || g->is_quarantined || w->poisoned) return NULL;
    return group_is_frozen_for(g, KV_OP_TXBATCH) ? NULL : g;
}

const struct kv_key_rule *one_phase_rule(const struct group *g)
{
    return g->rule.kind == KV_KEY_LIST ? txn_rule(g->w, g->descriptor.keyspace) : &g->rule;
}

struct txn_batch *one_phase_make(struct group *g)
{
    struct one_phase *o = calloc(1, sizeof *o);
    if (o == NULL) return NULL;
    txn_batch_init(&o->batch, g->w);
    o->batch.group = g->id;
    o->life = g->life;
    return &o->batch;
}

static void charge(struct worker *w, size_t bytes)
{
    w->txn->reply_bytes = bytes;
    budget_charge(&w->budget, &w->txn->account, bytes);
}

static bool may_charge_more(const struct worker *w, size_t bytes)
{
    struct budget_account unpinned = {.bytes = w->txn->reply_bytes - w->txn->account.bytes + bytes};
    return budget_may_pin(&w->budget, &unpinned);
}

/* ---- the end of a batch ---- */

static bool adds_data(const struct txn_member *m)
{
    return m->has_effects && (m->plan.adds_data || m->result.script_added_data);
}

static bool is_to_blame(const struct txn_member *m, const struct kv_reply *outcome)
{
    return disk_error_is_shortage(outcome->err) ? adds_data(m) : m->has_effects;
}

/* Its entry has conflicted, or would not fit with its reads. `turns` may be NULL. */
static void note_conflict(struct txn_member *m, struct lock_turns *turns)
{
    m->needs_two_phases |= ++m->conflict_count > TXN_CONFLICTS_MAX;
    if (turns != NULL) turns_note_failure(turns, m->conflict_count >= CONFLICTS_TO_HOLD_ALL);
}

/* The members that did not cause the failure run again. If none did, all share it. */
static void fail_members(struct one_phase *o, struct lock_turns *turns)
{
    const struct kv_reply *outcome = &o->outcome;
    bool is_in_doubt = outcome->applied == KV_APPLIED_MAYBE, has_culprit = false;
    bool is_elsewhere = outcome->err == KV_NOT_LEADER || outcome->err == KV_WRONG_SHARD;
    if (outcome->err == KV_CONFLICT)
        JOURNAL(o->batch.w->journal, raft, DEBUG, "batch-conflict", "group=%u", o->batch.group);
    if (turns != NULL) turns_note_failure(turns, false);
    kv_list_each(at, &o->batch.members) has_culprit |= is_to_blame(txn_member_at(at), outcome);
    kv_list_each(at, &o->batch.members)
    {
        struct txn_member *m = txn_member_at(at);
        if (m->request == NULL || outcome->err == KV_THROTTLED) continue;
        if (is_in_doubt && m->has_effects) request_doubt(m->request);
        if (is_in_doubt) txn_member_fail(m, *outcome); /* run again, even a reader might see its follower's write */
        else if (outcome->err == KV_CONFLICT) note_conflict(m, turns);
        else if (is_elsewhere) m->retry_ns = worker_event_now_ns(m->w) + KV_MS(RETRY_MS);
        else if (!has_culprit || is_to_blame(m, outcome)) txn_member_fail(m, *outcome);
    }
    o->batch.is_committing = is_in_doubt;
}

static void end(struct one_phase *o)
{
    struct worker *w = o->batch.w;
    struct group *g = worker_group(w, o->batch.group);
    struct lock_turns *turns = g != NULL && g->life == o->life && g->locks != NULL ? g->locks->turns : NULL;
    if (turns != NULL) turns->is_running = false;
    if (turns != NULL && o->outcome.err == KV_OK) turns->committed_ns = worker_event_now_ns(w);
    charge(w, w->txn->reply_bytes - o->reply_bytes);
    txn_batch_count_ending(&o->batch, o->outcome.err == KV_OK ? TXN_ENDING_ONE_PHASE : TXN_ENDING_FAILED);
    if (o->outcome.err != KV_OK) fail_members(o, turns);
    else kv_list_each(at, &o->batch.members)
        {
            struct txn_member *m = txn_member_at(at);
            enum load_kind kind = m->has_effects ? LOAD_WRITE : LOAD_READ;
            if (g != NULL && load_count(&w->replicas->loads, &g->load, kind))
                load_sample_transaction(g, kind, &m->plan, m->result.found);
            txn_member_succeed(m, o->outcome);
        }
    txn_batch_dissolve(&o->batch);
    free(o);
}

void one_phase_run(struct worker *w)
{
    for (struct kv_list *at; (at = kv_list_pop(&w->txn->logged)) != NULL;)
        end(container_of(at, struct one_phase, link));
}

void one_phase_free_all(struct worker *w)
{
    kv_list_each(at, &w->txn->logging) free(container_of(at, struct one_phase, link));
    kv_list_each(at, &w->txn->logged) free(container_of(at, struct one_phase, link));
    budget_charge(&w->budget, &w->txn->account, 0);
}

/* May run while an entry is being applied. */
static void note_outcome(struct one_phase *o, const struct kv_reply *outcome)
{
    size_t size = outcome->detail.size < sizeof o->detail ? outcome->detail.size : sizeof o->detail;
    if (size > 0) memcpy(o->detail, outcome->detail.data, size);
    o->outcome = *outcome;
    o->outcome.value = kv_slice(NULL, 0);
    o->outcome.detail = kv_slice(o->detail, size);
    kv_list_append(&o->batch.w->txn->logged, &o->link);
    txn_note_news(o->batch.w);
}

static void entry_ended(struct request *r, const struct kv_reply *outcome)
{
    note_outcome(r->owner, outcome);
}

/* ---- proposing ---- */

void one_phase_refuse(struct request *r)
{
    request_fail(r, KV_DENIED, "only the leader of a partition asks that, for itself");
}

void one_phase_confirm(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply)
{
    (void)x, (void)args;
    *reply = (struct kv_reply){.index = g->applied, .phase = KV_PHASE_READ};
}

static void put_effects(struct kv_buf *out, const struct overlay *effects)
{
    for (const struct overlay_change *c = effects->first; c != NULL; c = c->next) txn_change_put(out, &c->op);
}

/* Its entry cannot wait, since it names its own index. The members run again once the budget has room. */
static void await_room(struct group *g, struct request *r)
{
    g->locks->turns->awaits_room = true;
    request_fail(r, KV_THROTTLED, NULL);
}

static void propose(struct execution *e, struct request *r)
{
    uint8_t header[TXN_BATCH_HEADER_BYTES];
    txn_batch_header_put(&(struct txn_batch_header){e->context.version, e->context.clock_ms, e->adds_data}, header);
    if (!e->keeps_each) put_effects(&e->effects, &e->series.effects);
    struct kv_slice args[TXN_BATCH_ARGS] = {
        [TXN_BATCH_HEADER] = kv_slice(header, sizeof header), [TXN_BATCH_EFFECTS] = kv_buf_slice(&e->effects)};
    if (e->is_contested) args[TXN_BATCH_READS] = kv_buf_slice(&e->reader.reads);
    if (!e->events.failed) args[TXN_BATCH_EVENTS] = kv_buf_slice(&e->events);
    r->body.op = KV_OP_TXBATCH;
    r->body.args = args;
    r->body.arg_count = TXN_BATCH_ARGS;
    r->is_write = true;
    r->phase = KV_PHASE_PROPOSE;
    if (e->effects.failed || e->reader.reads.failed) request_fail(r, KV_BUSY, "out of memory");
    else if (!group_lacks_room(e->g, r)) (void)group_propose_write(e->g, r);
    else await_room(e->g, r);
}

/* Its request counts as forwarded, so it fails rather than go to another leader. */
static void commit(struct execution *e)
{
    struct one_phase *o = e->o;
    struct worker *w = o->batch.w;
    struct request *r = group_is_running(e->g) ? request_make(w) : NULL;
    kv_list_append(&w->txn->logging, &o->link);
    e->g->locks->turns->is_running = true;
    if (r == NULL) {
        struct kv_reply busy = TXN_BUSY("the node is over limit.queue");
        note_outcome(o, group_is_running(e->g) ? &busy : &(struct kv_reply){.err = KV_NOT_LEADER});
        return;
    }
    r->body = (struct kv_request){.op = KV_OP_TXCONFIRM, .keyspace = e->g->descriptor.keyspace, .hops = 1};
    r->partition = e->g->id;
    r->internal = true;
    r->owner = o;
    r->done = entry_ended;
    request_adopt_deadline(r, txn_batch_begin_commit(&o->batch, txn_attempt_ns(w)));
    r->patient_ns = o->batch.patient_ns;
    kv_list_each(at, &o->batch.members) r->body.wants_receipt |= txn_member_at(at)->request->body.wants_receipt;
    o->reply_bytes = e->reply_bytes;
    charge(w, w->txn->reply_bytes + o->reply_bytes);
    if (e->effect_bytes > 0 || e->reader.needs_clock) propose(e, r);
    else group_read_warm(e->g, r);
}

/* ---- executing ---- */

static bool is_locked(struct txn_reader *reader, struct kv_slice key)
{
    struct group *g = container_of(reader, struct execution, reader)->g;
    const struct lock *lock = g->locks->table.count == 0 ? NULL : locks_find(g, key);
    return (lock != NULL && !lock->is_committed) || partition_is_locked(g);
}

static size_t encoded_bytes(const struct overlay *effects)
{
    size_t bytes = effects->size_bytes;
    for (const struct overlay_change *c = effects->first; c != NULL; c = c->next) bytes += CHANGE_OVERHEAD_BYTES;
    return bytes;
}

static size_t entry_bytes(const struct execution *e)
{
    return e->effect_bytes + e->events.size + (e->is_contested ? e->reader.reads.size : 0);
}

/* False: it cannot join this entry, or limit.client_memory has no room for its reply. */
static bool settle(struct execution *e, struct txn_member *m)
{
    size_t bytes = encoded_bytes(&m->result.effects);
    size_t reply_bytes = e->reply_bytes + m->result.value.size + m->scripts.runner.messages.size;
    if (entry_bytes(e) + bytes > ENTRY_BYTES_MAX || !may_charge_more(m->w, reply_bytes)) return false;
    if (e->context.events != NULL && txn_series_recreates_key(&e->series, &m->result)) return false;
    if (e->shows_versions && txn_series_rewrites_key(&e->series, &m->result)) return false;
    if (e->keeps_each) put_effects(&e->effects, &m->result.effects);
    if (txn_series_keep(&e->series, &m->result) != KV_OK) e->effects.failed = true;
    e->effect_bytes += bytes;
    struct kv_slice events = kv_buf_slice(&e->member_events.list);
    if (entry_bytes(e) + events.size <= ENTRY_BYTES_MAX) kv_buf_append_slice(&e->events, events);
    e->reply_bytes = reply_bytes;
    e->adds_data |= adds_data(m);
    /* The client of such a command speaks RESP, which has no versions. */
    bool is_pipelined =
        plan_is_pipelined(m->request->reason) || m->guest.header.is_pipelined || kv_op_has(m->op, KV_CMD_BLIND);
    e->shows_versions |= txn_series_shows_versions(&m->plan) && !is_pipelined && !MUTANT(batch_shares_version);
    e->is_closed |= e->effects.failed;
    m->is_settled = e->has_settled = true;
    return true;
}

static enum kv_err run(struct execution *e, struct txn_member *m, enum txn_lane lane)
{
    m->scripts.miss_count = m->listings.miss_count = &e->reader.miss_count;
    e->reader.obstacle = TXN_NO_OBSTACLE;
    e->reader.miss_count = e->reader.key_count = 0;
    txn_pacing_cut_in(&m->w->txn->pacing, lane);
    enum kv_err err = txn_member_run(m, &m->plan, &e->series, &e->context, lane);
    for (const struct overlay_change *c = m->result.effects.first; c != NULL && err == KV_OK; c = c->next)
        if (c->op.row.class == STORE_DATA) err = txn_reader_note(&e->reader, c->op.row.key);
    return err;
}

/* Settles the member, answers it, or notes why it has to leave. */
static void judge(struct execution *e, struct txn_member *m, enum kv_err err)
{
    struct kv_slice key = kv_key_slice(&e->reader.obstacle_key);
    if (e->reader.miss_count > 0 || e->reader.obstacle == TXN_FOREIGN_KEY) { /* the first: it lists keys */
        if (e->reader.obstacle == TXN_FOREIGN_KEY) txn_item_put(&m->found, &(struct txn_item){.key = key});
        m->needs_two_phases = true;
        txn_member_learn(m, kv_buf_slice(&m->found));
    } else if (e->reader.obstacle == TXN_LOCKED_KEY) {
        m->locked_hash = kv_hash64(key, 0);
        turns_heat(e->g->locks->turns, m->locked_hash);
    } else if (e->reader.obstacle == TXN_TOO_MANY_KEYS) {
        e->is_closed = true;
        txn_member_refuse(m, KV_TOO_BIG, "transaction exceeds the limit on the keys that it finds");
    } else if (err == KV_NO_MEMORY) {
        e->is_closed = true;
        txn_member_fail(m, TXN_BUSY("out of memory"));
    } else if (err != KV_OK) {
        e->is_closed = true;
        execute_fault(e->g, "read-failed", e->g->applied, err);
        txn_member_fail(m, (struct kv_reply){.err = err});
    } else if (txn_member_is_oversized(m)) {
        m->runs_alone = true;
    } else if (!settle(e, m)) {
        e->is_closed = true;
        if (!e->has_settled && e->is_contested) note_conflict(m, e->g->locks->turns);
        else if (!e->has_settled) m->needs_two_phases = true; /* no entry can take it */
    }
}

static void take(struct execution *e, struct txn_member *m)
{
    struct worker *w = m->w;
    enum txn_lane lane = txn_member_lane(m);
    size_t listed_bytes = e->reader.reads.size;
    if (lane == TXN_LANE_SLOW && !txn_pacing_may_cut_in(&w->txn->pacing, lane, env_now_ns(w->env))) return;
    if (!txn_member_may_run(m)) return;
    enum kv_err err = run(e, m, lane);
    if (txn_member_may_stay(m)) judge(e, m, err);
    if (e->is_contested && entry_bytes(e) > ENTRY_BYTES_MAX) { /* by the reads of a member that leaves */
        e->reader.reads.size = listed_bytes;
        e->is_closed = true;
    }
}

/* `rule` is the keyspace's. A partition's own rule lacks the labels of other partitions, and would take their keys for
 * keys of the default group. */
static void begin(struct execution *e, const struct kv_key_rule *rule)
{
    struct group *g = e->g;
    struct worker *w = g->w;
    const struct descriptor *d = &g->descriptor;
    uint64_t last = turns_last_index(g);
    bool has_events = changes_are_wanted(w, CHANGES_EVENTS);
    e->is_closed = !txn_pacing_may_cut_in(&w->txn->pacing, TXN_LANE_CHEAP, env_now_ns(w->env));
    e->is_contested = last != g->applied;
    e->keeps_each = e->is_contested || has_events || d->feed_ms != 0; /* an entry before it may turn the feed on */
    exec_init(&e->context,
              &(struct exec_setup){.scope = EXEC_SCOPE_ALL_KEYS,
                                   .rule = rule,
                                   .feature = feature_level(w),
                                   .value_bytes_max = d->value_bytes_max,
                                   .clock_ms = group_time_ms(g),
                                   .latest_ms = peer_clock_latest_ms(w),
                                   .dedup_retention_ms = d->dedup_retention_ms,
                                   .has_feed = d->feed_ms != 0,
                                   .state = EXEC_ABSENT,
                                   .place = EXEC_ABSENT,
                                   .range = &(struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)},
                                   .locked = EXEC_ABSENT,
                                   .events = has_events ? &e->member_events : EXEC_ABSENT,
                                   .unranked = &w->replicas->ranking.wanted,
                                   .uses = w->replicas->has_budgets ? w->replicas->uses : EXEC_ABSENT});
    e->context.version = (struct kv_version){d->range_epoch, last + 1};
    e->reader.base = &w->replicas->exec_state;
    e->reader.range = e->context.range;
    e->reader.logged_clock_ms = g->clock_ms;
    e->reader.clock_ms = e->context.clock_ms;
    e->reader.dedup_retention_ms = d->dedup_retention_ms;
    e->reader.is_locked = is_locked;
    txn_reader_init(&e->reader);
    txn_series_init(&e->series, &e->reader.state, worker_random(w));
}

void one_phase_start(struct txn_batch *b, struct group *g)
{
    struct execution e = {.o = container_of(b, struct one_phase, batch), .g = g};
    struct lock_turns *turns = locks_of(g)->turns;
    uint64_t until_ns = env_now_ns(g->w->env) + KV_MS(RUN_MS), hash;
    size_t effect_bytes_max = txn_budgeted_bytes(g->w, g->descriptor.keyspace);
    b->is_started = true;
    turns_begin_batch(turns);
    const struct kv_key_rule *rule = one_phase_rule(g);
    if (rule != NULL) begin(&e, rule);
    else e.is_closed = true;
    kv_list_each(at, &b->members)
    {
        struct txn_member *m = txn_member_at(at);
        m->needs_two_phases |= rule == NULL;
        if (!e.is_closed) take(&e, m);
        if (!m->is_settled) txn_batch_remove(m);
        e.is_closed = e.is_closed || entry_bytes(&e) + e.reply_bytes >= server_limits.batch_bytes ||
                      e.effect_bytes >= effect_bytes_max || env_now_ns(g->w->env) >= until_ns;
    }
    worker_clock_forget(g->w);

    void *place;
    for (uint32_t cursor = 0; kv_map_next(&e.reader.seen, &cursor, &hash, &place);) turns_heat(turns, hash);
    if (e.has_settled) {
        commit(&e);
    } else {
        txn_batch_count_ending(b, TXN_ENDING_FAILED);
        free(e.o);
    }
    txn_series_free(&e.series);
    txn_reader_free(&e.reader);
    events_release(&e.member_events);
    kv_buf_free(&e.effects);
    kv_buf_free(&e.events);
}
