#include "server/txn/commit/large.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/net/peer_clock.h"
#include "server/commands/bulk/chunks.h"
#include "server/commands/bulk/staging.h"
#include "server/commands/exec_setup.h"
#include "server/commands/full_disk.h"
#include "server/core/feature.h"
#include "server/pubsub/changes.h"
#include "server/replica/group/state.h"
#include "server/txn/commit/driver.h"
#include "server/txn/commit/member.h"

/* The coordinator of one large command. Like that of a transaction it keeps nothing durable, and recovery.c
 * finishes its work if it dies.
 *
 *                      .-----------------------.
 *                      v                       |
 *   LOCK -> STAGE -> run a chunk -> STAGE -> FETCH
 *                      |
 *                      '-> STAGE -> COMMIT -> reply -> RESOLVE -> FORGET        before COMMIT, any failure -> ABORT
 *
 * The first STAGE has no rows: it makes the locks long ones, which reads pass, and ends a reservation. The last has
 * none either: it makes reads wait again (commands/bulk/staging.h).
 * A reservation stops the writes of its whole partition, and an ordinary lock the reads of its key. So it
 * makes the locks that it has long ones before it waits with a reservation, or for another large command.
 * It does not start again after an abort, since writes that were pipelined behind it may have gone on by then. */
enum {
    TTL_MS = 3000,
    STEP_MS = 10000,     /* for a request without a deadline of its own; a STAGE may wait for a checkpoint */
    FETCHES_IN_A_ROW = 4 /* a local FETCH is answered at once, so after so many the event loop gets a turn */
};

struct large {
    struct txn_driver driver;
    struct request *request; /* NULL: it has ended. The plan's command must not be used then */
    struct txn_plan plan;
    struct chunks chunks;
    struct kv_buf refusal; /* the reply of the ordinary path */
    struct exec_events events;
    uint8_t sequence_sub[STORE_SUB_BYTES];
    bool has_sequence, is_evicted, has_all_locks;
    uint32_t value_bytes_max;
    uint32_t locked_count;   /* keys whose rows it has */
    uint32_t resolved_count; /* keys that the commit itself has resolved */
    uint32_t fetch_count, chunk_count;
    uint64_t latest_ms, clock_ms; /* of the partitions' clocks; the same when they were locked, at which it runs */
    uint64_t started_ns;
    uint64_t deadline_ns; /* of the whole command */
    struct budget_account account;
};

static struct large *large_of(struct txn_driver *d)
{
    return container_of(d, struct large, driver);
}

static const uint8_t *sequence_of(const struct large *b)
{
    return b->has_sequence ? b->sequence_sub : NULL;
}

/* ---- the client's request ---- */

static struct request *detach(struct large *b)
{
    struct request *r = b->request;
    b->request = NULL;
    request_resume(r, b);
    return r;
}

static void abandon(struct request *r, void *holder)
{
    struct large *b = holder;
    if (b->driver.phase == TXN_COMMIT) request_doubt(r);
    (void)detach(b);
}

static void reply_value(struct large *b, struct kv_reply reply)
{
    if (b->request == NULL) return;
    reply.applied = KV_APPLIED_YES;
    reply.phase = KV_PHASE_APPLY;
    reply.node = b->driver.w->node_id;
    reply.partition = txn_partition_id(b->driver.w, b->plan.first_key);
    request_conclude(detach(b), &reply);
}

static void reply_failure(struct large *b, enum kv_err err, const char *why)
{
    const struct txn_driver *d = &b->driver;
    if (b->request == NULL) return;
    struct request *r = detach(b);
    struct kv_reply reply = {.err = err, .phase = r->phase, .detail = why == NULL ? kv_slice(NULL, 0) : kv_str(why)};
    if (why == NULL && d->failure.err == err) reply = d->failure;
    if (err == KV_TOO_BIG && !request_may_have_applied(r)) reply.value = kv_buf_slice(&b->refusal);
    reply.applied = request_applied(r);
    reply.node = d->w->node_id;
    request_conclude(r, &reply);
}

static void evict(struct budget_account *a, size_t bytes)
{
    struct large *b = container_of(a, struct large, account);
    b->is_evicted = true;
    txn_note_eviction(b->driver.w, bytes);
}

/* ---- phases ---- */

static void begin(struct large *b, enum txn_phase phase, uint32_t first, uint32_t end)
{
    struct txn_driver *d = &b->driver;
    uint64_t step_ns = d->w->config->resp_deadline > KV_MS(STEP_MS) ? d->w->config->resp_deadline : KV_MS(STEP_MS);
    d->deadline_ns = worker_event_now_ns(d->w) + step_ns;
    if (d->deadline_ns > b->deadline_ns) d->deadline_ns = b->deadline_ns;
    request_adopt_deadline(b->request, d->deadline_ns + KV_MS(TXN_GRACE_MS));
    txn_driver_begin(d, phase, first, end);
}

static void release(struct large *b)
{
    for (uint32_t i = 0; i < b->driver.slot_count; i++) b->driver.slots[i].item.data = kv_slice(NULL, 0);
    chunks_free(&b->chunks);
    budget_charge(&b->driver.w->budget, &b->account, 0);
}

static void give_up(struct large *b, enum kv_err err, const char *why)
{
    reply_failure(b, err, why);
    release(b);
    txn_driver_begin_cleanup(&b->driver, TXN_ABORT, 0, b->driver.slot_count);
}

/* Sends the keys' data with a step, from the first key that has any to the last. False: none has. */
static bool send_data(struct large *b, enum txn_phase phase)
{
    uint32_t first = UINT32_MAX, end = 0;
    for (uint32_t i = 0; i < b->plan.key_count; i++) {
        struct kv_slice data = b->driver.slots[i].item.data = kv_buf_slice(&b->chunks.keys[i].data);
        if (data.size > 0 && first > i) first = i;
        if (data.size > 0) end = i + 1;
    }
    if (phase == TXN_COMMIT) begin(b, phase, 0, 1); /* also without effects: it proves that the locks were still held */
    else if (end > 0) begin(b, phase, first, end);
    return end > 0;
}

/* False: the keyspace was dropped, and the command has given up. */
static bool context_init(struct large *b, struct exec *context)
{
    struct worker *w = b->driver.w;
    const struct kv_key_rule *rule = txn_rule(w, b->driver.keyspace);
    if (rule == NULL) {
        give_up(b, KV_NO_KEYSPACE, "it was dropped");
        return false;
    }
    exec_init(context, &(struct exec_setup){.scope = EXEC_SCOPE_ALL_KEYS,
                                            .rule = rule,
                                            .feature = feature_level(w),
                                            .value_bytes_max = b->value_bytes_max,
                                            .clock_ms = b->clock_ms,
                                            .latest_ms = peer_clock_latest_ms(w),
                                            .dedup_retention_ms = b->clock_ms, /* it was sent only what is retained */
                                            .state = EXEC_ABSENT,
                                            .place = EXEC_ABSENT,
                                            .range = EXEC_ABSENT,
                                            .locked = &b->plan,
                                            .events = changes_are_wanted(w, CHANGES_EVENTS) ? &b->events : EXEC_ABSENT,
                                            .unranked = &w->replicas->ranking.wanted,
                                            .uses = w->replicas->has_budgets ? w->replicas->uses : EXEC_ABSENT});
    return true;
}

/* A STAGE of the first keys, without rows. */
static void mark_locks(struct large *b, uint32_t count, uint32_t flags)
{
    struct txn_driver *d = &b->driver;
    for (uint32_t i = 0; i < count; i++) d->slots[i].item.data = kv_slice(NULL, 0);
    d->header.flags = (d->header.flags & ~(uint32_t)TXN_STEP_YIELDS) | flags;
    begin(b, TXN_STAGE, 0, count);
}

static void lock_rest(struct large *b)
{
    struct txn_driver *d = &b->driver;
    for (uint32_t i = b->locked_count; i < d->slot_count; i++)
        if (b->has_sequence && kv_slice_eq(d->slots[i].item.key, b->plan.first_key))
            d->slots[i].item.data = kv_slice(b->sequence_sub, sizeof b->sequence_sub);
    begin(b, TXN_LOCK, b->locked_count, d->slot_count);
}

/* The command takes effect when its locks end, so what it has read must still be alive then. */
static bool has_expired_key(struct large *b)
{
    struct exec_state *state = &b->chunks.rows.state;
    for (uint32_t i = 0; i < b->plan.key_count; i++) {
        const struct chunk_key *role = &b->chunks.keys[i];
        struct kv_slice row;
        struct value v;
        if ((role->is_target && !role->is_source) || state->get(state, b->plan.keys[i].key, &row) != KV_OK) continue;
        value_peek(row, &v);
        if (v.expire_ms > b->plan.keys[i].clock_ms && v.expire_ms <= b->latest_ms) return true;
    }
    return false;
}

static void commit(struct large *b)
{
    struct budget *budget = &b->driver.w->budget;
    if (has_expired_key(b)) {
        give_up(b, KV_BUSY, "one of its keys expired while it ran");
    } else if (b->is_evicted || !budget_may_pin(budget, &b->account)) {
        give_up(b, KV_BUSY, REQUEST_EVICTED_WHY);
    } else {
        budget_set_pinned(budget, &b->account, true);
        (void)send_data(b, TXN_COMMIT);
    }
}

/* Runs chunks until one needs a step. */
static void run(struct large *b)
{
    struct txn_driver *d = &b->driver;
    struct exec context = {0};
    if (!context_init(b, &context)) return;
    b->chunks.record_ms = b->latest_ms;
    enum chunks_outcome outcome = chunks_run(&b->chunks, &context, sequence_of(b));
    budget_charge(&d->w->budget, &b->account, chunks_bytes(&b->chunks) + b->plan.memory.size);
    if (b->is_evicted) {
        give_up(b, KV_BUSY, REQUEST_EVICTED_WHY);
        return;
    }
    switch (outcome) {
    case CHUNKS_DONE: mark_locks(b, d->slot_count, TXN_STEP_ENDS); break;
    case CHUNKS_UNDIVIDED: give_up(b, KV_TOO_BIG, "this form of the command cannot run in chunks"); break;
    case CHUNKS_CORRUPT: give_up(b, KV_CORRUPT, "an element fails its checksum"); break;
    case CHUNKS_NO_MEMORY: give_up(b, KV_BUSY, "out of memory"); break;
    case CHUNKS_PAUSED:
        if (send_data(b, TXN_STAGE)) {
            b->chunk_count++;
            b->fetch_count = 0;
        } else {
            begin(b, TXN_STAGE, 0, 0); /* ends at once */
        }
        break;
    }
}

/* Returns whether the keyspace's budget is spent and the command would add data. Leaders do not check the budget for
 * the steps of a transaction, and a SET of a long value reaches them only as such steps. */
static bool is_over_budget(const struct large *b)
{
    struct worker *w = b->driver.w;
    const struct kv_txn_command *c = &b->plan.body.commands[0];
    return w->replicas->has_budgets && command_needs_budget(c->op, c->args, c->arg_count) &&
           w->hooks->budgets.is_spent(w, b->driver.keyspace);
}

static void locked(struct large *b)
{
    b->has_all_locks = true;
    b->clock_ms = b->latest_ms;
    struct exec context = {0};
    if (!context_init(b, &context)) return;
    struct kv_reply earlier = {0};
    if (b->has_sequence && !MUTANT(bulk_retry_runs_again) &&
        chunks_find_record(&b->chunks, &context, b->sequence_sub, &earlier)) {
        reply_value(b, earlier);
        give_up(b, KV_OK, NULL);
    } else if (is_over_budget(b)) {
        give_up(b, KV_OVER_BUDGET, NULL);
    } else {
        mark_locks(b, b->driver.slot_count, 0);
    }
}

static void commit_ended(struct large *b, enum kv_err err)
{
    struct txn_driver *d = &b->driver;
    if (err == KV_OK) {
        JOURNAL(d->w->journal, client, INFO, "large-command", "command=%s chunks=%u ms=%" PRIu64,
                kv_op_info(b->plan.body.commands[0].op)->name, b->chunk_count,
                (worker_event_now_ns(d->w) - b->started_ns) / KV_MS(1));
        reply_value(b, (struct kv_reply){.value = kv_buf_slice(&b->chunks.reply)});
        kv_buf_free(&b->chunks.reply);
        budget_charge(&d->w->budget, &b->account, chunks_bytes(&b->chunks));
        if (b->resolved_count == d->slot_count) txn_driver_end(d); /* one partition, which keeps no record */
        else txn_driver_begin_cleanup(d, TXN_RESOLVE, b->resolved_count, d->slot_count);
    } else if (err == KV_NOT_FOUND) {
        give_up(b, KV_BUSY, "it lost its locks");
    } else { /* recovery decides from the primary's log */
        if (b->request != NULL && d->is_in_doubt) request_doubt(b->request);
        reply_failure(b, err, NULL);
        txn_driver_end(d);
    }
}

/* After LOCK, STAGE and FETCH. */
static void go_on(struct large *b, enum kv_err err)
{
    struct txn_driver *d = &b->driver;
    uint64_t now_ns = worker_event_now_ns(d->w);
    bool has_time = now_ns + KV_MS(TXN_GRACE_MS) < b->deadline_ns;
    if (b->request == NULL || request_is_orphan(b->request)) {
        give_up(b, KV_CLOSED, "the connection is closing");
    } else if (err == KV_BUSY && d->phase == TXN_LOCK && d->failure.phase == KV_PHASE_PROPOSE && has_time) {
        if (b->locked_count == 0 && d->slots[0].item.grant.index == 0) d->renews = false; /* a reservation is to end */
        lock_rest(b);
    } else if (err == KV_CONFLICT && d->phase == TXN_LOCK) { /* it has yielded, perhaps with only its reservation */
        d->slots[0].item.grant = d->header.id.grant;
        mark_locks(b, b->locked_count > 0 ? b->locked_count : 1, 0);
    } else if (err == KV_NOT_FOUND) {
        give_up(b, KV_BUSY, "it lost its locks");
    } else if (err != KV_OK) {
        give_up(b, err == KV_NO_MEMORY ? KV_BUSY : err, err == KV_NO_MEMORY ? "out of memory" : NULL);
    } else if (d->phase == TXN_LOCK) {
        locked(b);
    } else if (!b->has_all_locks) {
        lock_rest(b);
    } else if ((d->header.flags & TXN_STEP_ENDS) != 0) {
        commit(b);
    } else if (b->fetch_count == FETCHES_IN_A_ROW) {
        b->fetch_count = 0;
        txn_driver_defer(d, now_ns + 1);
    } else if (d->phase == TXN_STAGE && chunks_want(&b->chunks) && send_data(b, TXN_FETCH)) {
        b->fetch_count++;
    } else {
        b->fetch_count += d->phase == TXN_STAGE; /* A run that neither stages nor fetches must yield too. */
        run(b);
    }
}

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    if (d->phase == TXN_LOCK || d->phase == TXN_STAGE || d->phase == TXN_FETCH) go_on(large_of(d), err);
    else if (d->phase == TXN_COMMIT) commit_ended(large_of(d), err);
    else if (d->phase == TXN_RESOLVE && err == KV_OK) txn_driver_begin_cleanup(d, TXN_FORGET, 0, 1);
    else txn_driver_end(d);
}

static enum kv_err take_lock(struct large *b, uint32_t i, struct txn_item item, uint64_t clock_ms)
{
    struct txn_driver *d = &b->driver;
    struct txn_key *key = &b->plan.keys[i];
    key->grant = d->slots[i].item.grant = item.grant;
    key->clock_ms = clock_ms;
    key->is_cut = item.is_cut;
    if (i == 0 && d->header.id.grant.index == 0) d->header.id.grant = item.grant;
    if (i == 0 && kv_version_cmp(d->header.id.grant, item.grant) != 0) return KV_NOT_FOUND; /* no longer reserved */
    d->renews = true;
    for (struct store_op op; txn_change_next(&item.data, &op);)
        if (op.row.class != STORE_ELEMENTS && overlay_apply(&b->chunks.rows, &op) == NULL) return KV_NO_MEMORY;
    return KV_OK;
}

static enum kv_err answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition)
{
    (void)partition;
    struct large *b = large_of(d);
    enum kv_err err = KV_OK;
    if (d->phase == TXN_COMMIT) b->resolved_count = answer.count;
    if (d->phase == TXN_LOCK) b->locked_count = first + answer.count;
    if (d->phase == TXN_LOCK) d->header.flags |= TXN_STEP_YIELDS;
    if (d->phase != TXN_FETCH && answer.clock_ms > b->latest_ms) b->latest_ms = answer.clock_ms;
    if (d->phase != TXN_LOCK && d->phase != TXN_FETCH) return KV_OK;
    b->value_bytes_max = answer.value_bytes_max;
    for (uint32_t i = first; i < first + answer.count && err == KV_OK; i++) {
        struct txn_item item;
        if (!txn_item_next(&answer.items, &item)) err = KV_MALFORMED;
        else if (d->phase == TXN_LOCK) err = take_lock(b, i, item, answer.clock_ms);
        else chunks_take(&b->chunks, i, item.data);
    }
    return err;
}

/* ---- beginning and end ---- */

static void destroy(struct txn_driver *d)
{
    struct large *b = large_of(d);
    release(b);
    txn_plan_free(&b->plan);
    kv_buf_free(&b->refusal);
    events_release(&b->events);
    free(d->slots);
    free(b);
}

/* False: out of memory, or the command is no transaction of the keys that it names. */
static bool prepare(struct large *b, const struct request *r, const struct kv_key_rule *rule)
{
    struct txn_driver *d = &b->driver;
    const struct kv_txn_command command = {r->body.op, r->body.args, r->body.arg_count};
    if (txn_plan_make(&b->plan, rule, &command) != KV_OK || b->plan.finds_keys) return false;
    d->slots = calloc(b->plan.key_count, sizeof *d->slots);
    if (d->slots == NULL || !chunks_init(&b->chunks, &b->plan, rule->kind)) return false;
    b->chunks.reply_bytes_max = d->w->config->output_max - d->w->config->output_max / 16;
    b->has_sequence = r->body.sequence != 0;
    struct command sequence = {.sequence = r->body.sequence};
    memcpy(sequence.client, r->body.client, sizeof sequence.client);
    command_sub(&sequence, b->sequence_sub);
    for (const struct txn_key *k = b->plan.keys; k < b->plan.keys + b->plan.key_count; k++)
        d->slots[d->slot_count++].item = (struct txn_item){.key = k->key, .needs_value = k->needs_value};
    return true;
}

bool large_take(struct request *r, const struct kv_reply *refusal)
{
    static const struct txn_driver_ops ops = {.answered = answered, .phase_ended = phase_ended, .destroy = destroy};
    struct worker *w = r->w;
    const struct kv_key_rule *rule = txn_rule(w, r->body.keyspace);
    assert(r->plan == PLAN_LARGE);
    if (rule == NULL) return false;
    if (!request_own(r)) return true;
    struct large *b = calloc(1, sizeof *b);
    if (b == NULL) return false;
    struct txn_driver *d = &b->driver;
    *d = (struct txn_driver){.ops = &ops, .w = w, .keyspace = r->body.keyspace, .roams = r->body.roams};
    if (!prepare(b, r, rule)) {
        destroy(d);
        return false;
    }
    d->header =
        (struct txn_step){.flags = b->plan.adds_data ? TXN_STEP_ADDS_DATA : 0, .node = w->node_id, .ttl_ms = TTL_MS};
    d->header.id.nonce[0] = worker_random(w);
    d->header.id.nonce[1] = worker_random(w);
    d->renews = refusal->version.index != 0; /* its reservation: followers may be busy with the refused entry */
    if (d->renews) d->header.id = staging_reservation_id(d->slots[0].item.key, refusal->version);
    kv_buf_append_slice(&b->refusal, refusal->value);
    b->request = r;
    b->account.evict = evict;
    b->started_ns = worker_event_now_ns(w);
    /* A repeated commit must still be remembered. */
    b->deadline_ns = b->started_ns + KV_MS(KV_REPEAT_MS_MAX);
    if (r->body.deadline_ms != 0 && r->deadline_ns < b->deadline_ns) b->deadline_ns = r->deadline_ns;
    request_suspend(r, b, abandon);
    if (d->renews) d->header.flags |= TXN_STEP_YIELDS;
    lock_rest(b);
    return true;
}
