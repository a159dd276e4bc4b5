#include "server/group/apply.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/commands/dedup.h"
#include "server/commands/flush.h"
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"
#include "server/core/feature.h"
#include "server/group/execute.h"
#include "server/group/witnesses.h"
#include "server/group/write/deposed.h"
#include "server/request/request.h"

/* Executing committed entries (R7): a pure function of (state, entry). An entry goes through four steps:
 *
 *   begin    the feature level and the group clock advance
 *   decide   it is misrouted, a repeat, voided, or executed; that gives the reply and the effects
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

void apply_refuse(struct applying *a, enum kv_err err, const char *why)
{
    assert(err != KV_OK && a->x->op_count == 0);
    resp_put_error(a->x->reply, "ERR %s", why);
    a->reply.err = err;
    a->reply.applied = KV_APPLIED_NO;
    a->reply.value = kv_buf_slice(a->x->reply);
    a->reply.detail = kv_str(why);
}

const struct store_op *apply_earlier_change(const struct applying *a, struct kv_map *latest, const struct store_op *op)
{
    bool may_repeat =
        a->command->op == KV_OP_TXBATCH || (txn_is_step(a->command->op) && entry_has(a->x, ENTRY_BATCHES));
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

/* The reply of one who named a key says where it ended. */
void apply_flush(struct applying *a)
{
    struct kv_range range;
    if (!flush_range(&a->g->descriptor, a->command, &range)) {
        apply_refuse(a, KV_BAD_ARGUMENT, "the range is empty or does not begin in this partition");
        return;
    }
    if (a->command->arg_count == 0) resp_put_status(a->x->reply, "OK");
    else resp_put_bulk(a->x->reply, range.to);
    a->reply.value = kv_buf_slice(a->x->reply);
    exec_emit(a->x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_DATA, .range = range});
    exec_emit(a->x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range});
    flush_keep_placeholders(a->x, a->command, range);
    exec_seal(a->x);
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

/* R12: what was proposed behind a split does nothing. Leaders propose nothing behind a lock either, but isolation does
 * not rest on that. */
static bool is_misrouted(struct group *g, const struct apply_ahead *ahead)
{
    const struct command *c = &ahead->command;
    bool is_stale = c->range_epoch != g->descriptor.range_epoch && !MUTANT(write_across_split);
    if ((is_stale || group_is_frozen_for(g, c->op)) && kv_op_route(c->op) != KV_CMD_ROUTE_LOG) return true;
    return !g->is_unlocked && !ahead->is_voided && g->w->hooks->locks.blocks(g, c);
}

static void execute(struct applying *a)
{
    struct exec *x = a->x;
    x->version = (struct kv_version){a->g->descriptor.range_epoch, a->index};
    x->seed = exec_seed_of_entry(a->index, a->command->stamp_ms);
    a->reply.err = execute_run(a->g, a->command, x);
    if (a->reply.err != KV_OK) return;
    a->reply.err = x->err;
    if (x->is_oversized) a->reply.applied = KV_APPLIED_NO; /* so it gets no dedup record */
    a->reply.version = x->read_version;
    a->reply.expire_ms = x->expire_ms;
    a->reply.value = kv_buf_slice(x->reply);
}

#define VOIDED_WHY "an administrator voided this write, because it stopped the nodes"
static void refuse_voided(struct applying *a)
{
    const struct command *c = a->command;
    struct worker *w = a->g->w;
    a->reply.err = KV_VOIDED;
    a->reply.value = kv_str("-ERR " VOIDED_WHY " (applied: no)\r\n");
    a->reply.detail = kv_str(VOIDED_WHY);
    if (c->op == KV_OP_TXN) txn_record_refusal(a->x, &(struct kv_txn_command){c->op, c->args, c->arg_count}, &a->reply);
    JOURNAL(w->journal, raft, WARN, "entry-voided", "group=%u index=%llu", a->g->id, (unsigned long long)a->index);
    store_checkpoint(w->store, NULL);
}

static void remember(struct applying *a, struct dedup_id id)
{
    struct exec *x = a->x;
    bool keeps_long = entry_has(x, ENTRY_IDEMPOTENCY_KEYS) && !kv_op_is_directory(a->command->op);
    x->clock_ms = a->command->stamp_ms;
    dedup_record(x, id, &a->reply, keeps_long ? DEDUP_LONG_REPLY_BYTES : DEDUP_SHORT_REPLY_BYTES);
    exec_seal(x);
}

/* The range is asked before the idempotency records, which went with their keys. */
static enum outcome decide(struct applying *a, const struct apply_ahead *ahead)
{
    struct group *g = a->g;
    const struct command *c = a->command;
    bool misrouted = is_misrouted(g, ahead);
    if (kv_op_has(c->op, KV_CMD_RESHAPES)) g->w->hooks->locks.park(g);
    if (misrouted) return OUTCOME_MISROUTED;

    bool has_dedup = c->sequence != 0 && ahead->has_key;
    struct dedup_id id = {0};
    if (has_dedup) {
        id = (struct dedup_id){kv_key_slice(&ahead->key), ahead->sub};
        a->x->dedup_retention_ms = g->descriptor.dedup_retention_ms;
    }
    if (has_dedup && !MUTANT(dedup_not_asked) && dedup_find(a->x, id, &a->reply)) {
        JOURNAL(g->w->journal, raft, DEBUG, "dedup-hit", "group=%u index=%llu", g->id, (unsigned long long)a->index);
        return OUTCOME_REPEATED;
    }

    const struct group_op *own = &g->w->group_ops[c->op];
    if (ahead->is_voided) refuse_voided(a);
    else if (own->apply != NULL) own->apply(a);
    else execute(a);
    if (has_dedup && a->reply.applied == KV_APPLIED_YES) remember(a, id);
    return ahead->is_voided ? OUTCOME_VOIDED : OUTCOME_EXECUTED;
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
    bool is_of_jobs_alone =
        op == KV_OP_JOBOPEN || op == KV_OP_JOBCLAIM || (op == KV_OP_JOBSTEP && a->x->op_count <= JOB_STEP_OPS);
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
    a->changes_catalog = g->id == KV_PARTITION_SYSTEM && outcome == OUTCOME_EXECUTED &&
                         kv_op_is_directory(a->command->op) && !kv_op_has(a->command->op, KV_CMD_OF_SCRIPTS) &&
                         x->op_count > 0;
    w->hooks->observe(a);
    pieces_split(a->x, (struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)});
    if (!is_sound(a)) return false;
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

/* Its own entry did nothing, but an earlier sending may have. Later writes may have gone to this leader's successor
 * meanwhile (deposed.h), and then this one cannot follow them. */
static void route_again(const struct applying *a, struct request *waiting)
{
    waiting->maybe = waiting->doubted;
    bool leads_on = group_leads(a->g) && waiting->term == a->g->lead_term;
    if (!leads_on && waiting->stands && waiting->body.hops == 0 && !waiting->body.pinned) {
        if (deposed_may_resend(a->g, waiting)) request_park(waiting, 1);
        else request_fail(waiting, KV_NOT_LEADER, "another leader took over while its partition changed");
        return;
    }
    if (waiting->memory == NULL) waiting->body.args = a->command->args; /* the lender has gone on; the entry has them */
    if (request_own(waiting)) request_redirect(waiting);
}

static void answer(struct applying *a, const struct apply_ahead *ahead, struct request *waiting)
{
    struct group *g = a->g;
    struct kv_reply *reply = &a->reply;
    const struct command *c = a->command;
    bool is_of_key = ahead->has_key && !kv_op_has(c->op, KV_CMD_FLUSH);
    if (is_of_key && load_count(&g->w->replicas->loads, &g->load, LOAD_WRITE))
        load_sample_command(g, LOAD_WRITE, &(struct kv_txn_command){c->op, c->args, c->arg_count});
    if (reply->err == KV_VOIDED) reply->applied = KV_APPLIED_NO; /* also where a record said so */
    if (reply->err == KV_TOO_BIG && waiting->memory == NULL) waiting->body.args = a->command->args; /* for bulk/ */
    reply->partition = g->id;
    reply->index = a->index;
    reply->range_epoch = g->descriptor.range_epoch;
    reply->node = g->w->node_id;
    if (waiting->body.wants_receipt) witnesses_of_write(g, a->index, &reply->quorum);
    request_finish(waiting, reply);
}

/* What was proposed behind this entry has no effect, whoever leads: its range epoch is over (R12). Each such request
 * goes to where its keys are now when its entry is applied. Until the last has come back, no other write of either side
 * may overtake them (replica_ops.has_misrouted). */
static void range_changed(struct group *g)
{
    g->astray_until = g->waiting_tail == NULL ? 0 : g->waiting_tail->index;
    request_wake(g->w); /* those parked are routed by their keys again, the oldest first */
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
                         .is_upkeep = ahead->command.op == KV_OP_KVRANKSTEP};
    enum outcome outcome = decide(&a, ahead);
    if (!commit(&a, outcome, e->term)) {
        if (waiting != NULL) request_fail(waiting, KV_CORRUPT, "this replica cannot apply it; it is committed");
        return false;
    }
    bool reserves = a.x->is_oversized; /* then too the writes behind it have no effect (commands/bulk/staging.h) */
    if (waiting != NULL && outcome == OUTCOME_MISROUTED) route_again(&a, waiting);
    else if (waiting != NULL) answer(&a, ahead, waiting);
    if (g->descriptor.range_epoch != a.range_epoch_before || g->descriptor.frozen_merge != frozen_before || reserves)
        range_changed(g);
    return true;
}
