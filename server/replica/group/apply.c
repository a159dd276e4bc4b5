#include "server/replica/group/apply.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/commands/change_sort.h"
#include "server/commands/entry.h"
#include "server/commands/txn/txn_step.h"
#include "server/core/feature.h"
#include "server/replica/group/execute.h"
#include "server/replica/group/logged.h"
#include "server/replica/group/witnesses.h"
#include "server/request/request.h"

/* Executing committed entries (R7): a pure function of (state, entry). An entry goes through four steps:
 *
 *   begin    the feature level and the group clock advance
 *   decide   it is misrouted, a repeat, voided, or executed; that gives reply and effects (commands/entry.h)
 *   commit   the hooks see the effects, and the store takes them
 *   answer   whoever waits here gets the reply, or is routed again
 *
 * (1) Entries are applied in the order of their indexes, each whole or not at all.
 * (2) A misrouted entry and a repeat have no effects of their own.
 * (3) The idempotency record of a write stands at its first key and commits in the same entry (commands/dedup.h).
 * (4) After a fault nothing reaches the store, and the replica applies no further entry. */
enum { JOB_STEP_OPS = 2 }; /* a step's row and its idempotency record; more: it changed a keyspace's row, or ended */
static_assert((int)COMMAND_SUB_BYTES == (int)STORE_SUB_BYTES, "as the store keeps them");

enum outcome { OUTCOME_MISROUTED, OUTCOME_REPEATED, OUTCOME_VOIDED, OUTCOME_EXECUTED };

static struct entry entry_of(struct applying *a)
{
    return (struct entry){&a->g->descriptor, a->command, a->index, a->x, &a->reply, .context = a};
}

void apply_refuse(struct applying *a, enum kv_err err, const char *why)
{
    struct entry e = entry_of(a);
    entry_refuse(&e, err, why);
}

const struct store_op *apply_earlier_change(const struct applying *a, struct kv_map *latest, const struct store_op *op)
{
    bool may_repeat = a->command->op == KV_OP_TXBATCH || a->is_replay ||
                      (txn_is_step(a->command->op) && entry_has(a->x, ENTRY_BATCHES));
    if (!may_repeat || op->kind == STORE_DELETE_RANGE) return NULL;
    uint64_t place = kv_hash64(op->row.key, 0);
    const struct store_op *earlier;
    while ((earlier = kv_map_get(latest, place)) != NULL && !kv_slice_eq(earlier->row.key, op->row.key)) place++;
    if (!kv_map_put(latest, place, &a->x->ops[op - a->x->ops])) abort(); /* mid-apply: the log replays it exactly */
    return earlier;
}

void apply_nothing(struct applying *a)
{
    (void)a;
}

void apply_flush(struct applying *a)
{
    struct entry e = entry_of(a);
    entry_flush(&e);
}

void apply_raise_limit(struct applying *a)
{
    struct entry e = entry_of(a);
    a->g->descriptor.value_bytes_max = entry_raise_limit(&e);
    apply_store_descriptor(a->g, &a->g->descriptor);
}

/* ---- begin ---- */

static struct exec *begin(struct group *g, uint64_t index, const struct log_entry *e, const struct apply_ahead *ahead)
{
    struct worker *w = g->w;
    const struct command *c = &ahead->command;
    /* The partition keeps the level, so it does not fall under a leader that has not yet heard of the upgrade. */
    if (c->feature > descriptor_feature(&g->descriptor)) {
        g->descriptor.feature = c->feature;
        apply_store_descriptor(g, &g->descriptor);
        feature_learn(w, c->feature);
        map_tell(g);
    }
    if (c->stamp_ms > g->clock_ms) g->clock_ms = c->stamp_ms;
    if (w->o.keeps_history) g->hash = kv_hash64(e->bytes, g->hash ^ index);

    uint64_t clock_ms = g->clock_ms;
    if (MUTANT(ttl_by_local_clock) && env_wall_ms(w->env) > clock_ms + 4000) clock_ms = env_wall_ms(w->env);
    struct exec_events *events = w->changes_wanted != 0 ? w->hooks->events(g, e->term) : NULL;
    struct exec *x = execute_prepare(g, c->op, clock_ms, events);
    x->latest_ms = c->latest_ms;
    if (ahead->has_key) {
        x->known = ahead->user_key;
        x->known_key = &ahead->key;
    }
    return x;
}

/* ---- decide ---- */

/* Leaders propose nothing behind a lock, but isolation does not rest on that. */
static bool is_misrouted(struct group *g, const struct apply_ahead *ahead)
{
    const struct command *c = &ahead->command;
    if (entry_is_stale(&g->descriptor, c)) return true;
    return !g->is_unlocked && !ahead->is_voided && g->w->hooks->locks.blocks(g, c);
}

static void run(const struct entry *e)
{
    struct applying *a = e->context;
    const struct group_op *own = &a->g->w->group_ops[e->command->op];
    if (own->apply != NULL) {
        own->apply(a);
        return;
    }
    entry_execute_begin(e);
    entry_execute_end(e, execute_run(a->g, e->command, e->x));
}

static enum outcome decide(struct applying *a, const struct apply_ahead *ahead)
{
    struct group *g = a->g;
    const struct command *c = a->command;
    bool misrouted = is_misrouted(g, ahead);
    if (kv_op_has(c->op, KV_CMD_RESHAPES)) g->w->hooks->locks.park(g);
    if (misrouted) return OUTCOME_MISROUTED;
    if (g->descriptor.archive_clock != 0 && kv_op_has(c->op, KV_CMD_RESHAPES)) g->w->hooks->before_reshape(a);

    struct entry e = entry_of(a);
    e.is_voided = ahead->is_voided;
    if (c->sequence != 0 && ahead->has_key) e.dedup = (struct dedup_id){kv_key_slice(&ahead->key), ahead->sub};
    switch (entry_decide(&e, run)) {
    case ENTRY_REPEATED:
        JOURNAL(g->w->journal, raft, DEBUG, "dedup-hit", "group=%u index=%llu", g->id, (unsigned long long)a->index);
        return OUTCOME_REPEATED;
    case ENTRY_VOIDED:
        JOURNAL(g->w->journal, raft, WARN, "entry-voided", "group=%u index=%llu", g->id, (unsigned long long)a->index);
        store_checkpoint(g->w->store, NULL);
        return OUTCOME_VOIDED;
    case ENTRY_EXECUTED: break;
    }
    return OUTCOME_EXECUTED;
}

/* ---- commit ---- */

/* (4). False: the state could not be read, and stays as it is. */
static bool is_sound(const struct applying *a)
{
    if (a->x->failed != KV_OK) execute_fault(a->g, "apply-failed", a->index, a->x->failed);
    return !a->g->w->poisoned && !a->g->dead;
}

static void catalog_changed(const struct applying *a)
{
    struct worker *w = a->g->w;
    enum kv_op op = a->command->op;
    bool is_step = (op == KV_OP_JOBSTEP || op == KV_OP_KSRESTORE) && a->x->op_count <= JOB_STEP_OPS;
    bool is_of_jobs_alone = op == KV_OP_JOBOPEN || op == KV_OP_JOBCLAIM || is_step;
    if (!is_of_jobs_alone && op != KV_OP_OWNERSET) keyspaces_load(w);
    w->observer->catalog_applied(w);
}

static bool commit(struct applying *a, enum outcome outcome, uint64_t term)
{
    struct group *g = a->g;
    struct worker *w = g->w;
    const struct exec *x = a->x;
    if (!is_sound(a)) return false;
    assert(x->op_count == 0 || outcome == OUTCOME_EXECUTED || outcome == OUTCOME_VOIDED); /* (2) */
    if (outcome == OUTCOME_EXECUTED || outcome == OUTCOME_REPEATED) {
        w->hooks->derive(a);
        if (!is_sound(a)) return false;
    }
    a->changes_catalog |= g->id == KV_PARTITION_SYSTEM && outcome == OUTCOME_EXECUTED &&
                          kv_op_is_directory(a->command->op) && !kv_op_has(a->command->op, KV_CMD_OF_SCRIPTS) &&
                          x->op_count > 0;
    w->hooks->observe(a);
    struct entry e = entry_of(a);
    entry_finish(&e);
    if ((a->command->archive_clock | g->descriptor.archive_clock) != 0 && is_sound(a)) w->hooks->archive(a);
    if (!is_sound(a)) return false;
    changes_sort(a->x);
    store_apply(w->store, g->id, a->index, term, g->clock_ms, x->ops, x->op_count);
    assert(g->descriptor.range_epoch >= a->range_epoch_before);
    if (g->descriptor.range_epoch != a->range_epoch_before) w->hooks->locks.reload(g);
    if (a->changes_catalog) catalog_changed(a);
    g->applied = a->index;
    /* A group clock that this leader did not stamp may be ahead, and must run without writes too. */
    if (g->stamp.ms < g->clock_ms && group_has_caught_up(g))
        g->stamp = (struct clock_stamp){.ms = g->clock_ms, .pace_ns = env_now_ns(w->env), .pace_ms = g->clock_ms};
    if (w->o.keeps_history) g->applied_term = term;
    return true;
}

/* ---- answer ---- */

/* Its own entry did nothing, but an earlier sending may have. */
static void route_again(const struct applying *a, struct request *waiting)
{
    request_attempt_refused(waiting);
    if (waiting->memory == NULL) waiting->body.args = a->command->args; /* the lender has gone on; the entry has them */
    if (request_own(waiting)) request_redirect(waiting);
}

static void answer(struct applying *a, const struct apply_ahead *ahead, struct request *waiting)
{
    struct group *g = a->g;
    struct kv_reply *reply = &a->reply;
    const struct command *c = a->command;
    bool is_of_key = ahead->has_key && !kv_op_has(c->op, KV_CMD_FLUSH);
    enum load_kind kind = c->op == KV_OP_KVREAD ? LOAD_READ : LOAD_WRITE;
    if (is_of_key && load_count(&g->w->replicas->loads, &g->load, kind))
        load_sample_command(g, kind, &(struct kv_txn_command){c->op, c->args, c->arg_count});
    if (reply->err == KV_VOIDED) reply->applied = KV_APPLIED_NO; /* also where a record said so */
    if (reply->err != KV_OK && waiting->memory == NULL) waiting->body.args = a->command->args; /* for a retry */
    reply->partition = g->id;
    reply->index = a->index;
    reply->range_epoch = g->descriptor.range_epoch;
    reply->node = g->w->node_id;
    if (waiting->body.wants_receipt) witnesses_of_write(g, a->index, &reply->quorum);
    request_conclude(waiting, reply);
}

bool apply_entry(struct group *g, uint64_t index, const struct log_entry *e, const struct apply_ahead *ahead,
                 struct request *waiting)
{
    assert(index == g->applied + 1 && index <= g->apply_to); /* (1) */
    assert(waiting == NULL || (waiting->index == index && waiting->term == e->term));
    if (ahead->err != KV_OK) { /* written by a newer feature level, or a bug: never guess */
        execute_fault(g, "undecodable-entry", index, ahead->err == KV_CORRUPT ? KV_VERSION : ahead->err);
        if (waiting != NULL) request_fail(waiting, ahead->err, "a log entry does not decode");
        return false;
    }
    /* Else a change of the map would route them amid the entry, and a callback that reads would reset its exec. */
    if (kv_op_has(ahead->command.op, KV_CMD_BIRTHS | KV_CMD_RESHAPES))
        while (request_route_next(g->w)) continue;
    uint64_t frozen_before = g->descriptor.frozen_merge;
    struct applying a = {.g = g,
                         .index = index,
                         .term = e->term,
                         .command = &ahead->command,
                         .x = begin(g, index, e, ahead),
                         .reply = {.applied = KV_APPLIED_YES, .phase = KV_PHASE_APPLY},
                         .range_epoch_before = g->descriptor.range_epoch,
                         .is_upkeep = ahead->command.op == KV_OP_KVRANKSTEP || ahead->command.op == KV_OP_SETASIDE};
    enum outcome outcome = decide(&a, ahead);
    if (!commit(&a, outcome, e->term)) {
        enum kv_err err = a.x->failed == KV_NO_MEMORY ? KV_NO_MEMORY : KV_CORRUPT;
        if (waiting != NULL) request_fail(waiting, err, "this replica cannot apply it; it is committed");
        return false;
    }
    bool reserves = a.x->is_oversized; /* then too the writes behind it have no effect (commands/bulk/staging.h) */
    bool reads = waiting != NULL && ahead->command.op == KV_OP_KVREAD && outcome != OUTCOME_MISROUTED;
    if (reads) logged_read_answer(&a, outcome == OUTCOME_REPEATED);
    if (waiting != NULL && outcome == OUTCOME_MISROUTED) route_again(&a, waiting);
    else if (waiting != NULL) answer(&a, ahead, waiting);
    if (g->descriptor.range_epoch != a.range_epoch_before || g->descriptor.frozen_merge != frozen_before || reserves)
        request_wake(g->w); /* The parked requests are routed by their keys again. */
    return !reads || !g->dead; /* the read may have met a damaged row */
}
