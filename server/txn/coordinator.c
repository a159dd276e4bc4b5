#include "server/txn/coordinator.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/txn/coordinator_impl.h"
#include "server/txn/retention.h"

/* The coordinator of one transaction. It keeps nothing durable: if it dies, recovery.c finishes its work.
 *
 *   READ -> execute -> VALIDATE -> reply                       read-only, and nothing changed in between
 *               .---------'
 *               v
 *             LOCK -> execute -> COMMIT -> reply -> RESOLVE -> FORGET
 *              ^ |                  |
 *              | v                  | recovery aborted it first
 *             ABORT <---------------+
 *
 * An execution that lacks elements is repeated after a FETCH. One that meets new keys is repeated after they are read
 * or locked; such locks are out of order, so on a conflict the coordinator aborts, and starts again with all keys.
 * Errands are ordinary requests that it sends while it holds no lock: for its scripts before it begins, and for a
 * listing of keys that an execution lacked. A listing would wait for its own locks, so it aborts first.
 * While the outcome of a commit is unknown, it releases no lock.
 *
 * limit.client_memory may refuse it until COMMIT begins. It then goes on as if its client had given up, and aborts. */
enum {
    TTL_MS = 1000, /* of the first attempt's locks; it grows with each attempt */
    TTL_MS_MAX = 3000
};

/* ---- phases ---- */

static void give_up(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    txn_result_free(&c->result);
    txn_workspace_drop_data(&c->space); /* the abort may take long */
    coordinator_reply_failure(c, err == KV_IO ? KV_BUSY : err);
    (void)coordinator_charge(c);
    bool is_in_order = d->phase == TXN_LOCK && (d->header.flags & TXN_STEP_NO_WAIT) == 0;
    txn_driver_begin_cleanup(d, TXN_ABORT, 0, !is_locking(c) ? 0 : is_in_order ? d->sent_end : d->slot_count);
}

static void begin_attempt(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    uint32_t ttl_ms = TTL_MS * ++c->receipt.attempts;
    bool adds_data = c->space.plan.adds_data || (c->space.plan.script_may_add_data && !c->is_disk_full);
    d->header = (struct txn_step){.flags = adds_data ? TXN_STEP_ADDS_DATA : 0,
                                  .node = d->w->node_id,
                                  .ttl_ms = ttl_ms < TTL_MS_MAX ? ttl_ms : TTL_MS_MAX};
    d->header.id.nonce[0] = worker_random(d->w);
    d->header.id.nonce[1] = worker_random(d->w);
    c->receipt.partition_count = c->done_count = c->answer_count = 0;
    c->has_executed = false;
    coordinator_extend_deadline(c);
    enum kv_err err = txn_workspace_reset(&c->space, c->has_sequence ? c->sequence_sub : NULL);
    if (err == KV_OK) txn_driver_begin(d, TXN_LOCK, 0, d->slot_count);
    else give_up(c, err);
    coordinator_set_pinned(c, c->request == NULL);
    (void)coordinator_charge(c);
}

bool coordinator_has_time_left(const struct coordinator *c)
{
    return c->request != NULL &&
           (c->request->body.deadline_ms != 0 ||
            c->deadline_ns < c->started_ns + KV_MS(CONTENTION_MS) + c->driver.w->config->resp_deadline);
}

void coordinator_begin_work(struct coordinator *c)
{
    const struct txn_plan *plan = &c->space.plan;
    if (is_locking(c) || (!plan->is_read_only && plan->key_count > 0)) {
        begin_attempt(c);
        return;
    }
    c->answer_count = 0;
    c->has_executed = false;
    coordinator_extend_deadline(c);
    if (txn_workspace_reset(&c->space, NULL) == KV_OK) txn_driver_begin(&c->driver, TXN_READ, 0, plan->key_count);
    else give_up(c, KV_BUSY);
}

/* ---- from execution to commit ---- */

/* Asks for what the last execution lacked: listings if there are any, else new keys, else elements. */
static enum kv_err fetch_missed(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    uint32_t known = d->slot_count;
    txn_result_free(&c->result);
    if (!coordinator_has_time_left(c)) {
        (void)snprintf(c->space.plan.error, sizeof c->space.plan.error,
                       "transaction still lacks keys or elements after %d s; next: declare its keys",
                       CONTENTION_MS / 1000);
        return KV_TIMEOUT;
    }
    if (txn_listings_wanted(&c->listings) != NULL) {
        coordinator_begin_errands(c);
        return KV_OK;
    }
    bool has_keys = c->space.cache.missed_keys.size > 0;
    enum kv_err err = has_keys ? txn_workspace_add_missed_keys(&c->space) : txn_workspace_attach_wants(&c->space);
    if (err != KV_OK) return err;
    if (!coordinator_charge(c)) return KV_BUSY;
    if (!has_keys) {
        txn_driver_begin(d, TXN_FETCH, 0, d->slot_count);
    } else if (known == 0 && !c->space.plan.is_read_only) {
        begin_attempt(c);
    } else {
        if (is_locking(c)) d->header.flags |= TXN_STEP_NO_WAIT;
        txn_driver_begin(d, is_locking(c) ? TXN_LOCK : TXN_READ, known, d->slot_count);
    }
    return KV_OK;
}

static void finish_unlocked(struct coordinator *c)
{
    coordinator_reply_result(c);
    txn_driver_end(&c->driver);
}

static enum kv_err commit(struct coordinator *c)
{
    txn_cache_clear(&c->space.cache);
    enum kv_err err = txn_workspace_attach_effects(&c->space, &c->result.effects);
    if (err == KV_OK) err = txn_workspace_attach_events(&c->space, coordinator_rule(c), kv_buf_slice(&c->events.list));
    events_release(&c->events);
    if (err != KV_OK) return err;
    if (!coordinator_pin_for_commit(c)) return KV_BUSY;
    if (MUTANT(txn_reply_before_commit)) coordinator_reply_result(c);
    txn_driver_begin(&c->driver, TXN_COMMIT, 0, 1); /* also without effects: it proves that the locks were still held */
    return KV_OK;
}

static enum kv_err go_on_with_rows(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    if (txn_cache_resume_fetch(&c->space.cache)) return fetch_missed(c);
    if (d->w->txn->rest_until_ns > c->phase_started_ns) {
        coordinator_extend_deadline(c);
        txn_driver_defer(d, d->w->txn->rest_until_ns);
        return KV_OK;
    }
    enum kv_err err = coordinator_execute(c);
    if (err != KV_OK) return err;
    if (c->space.cache.miss_count > 0) return fetch_missed(c);
    if (c->is_disk_full && c->result.script_added_data) return KV_NO_SPACE;
    if (is_locking(c)) return commit(c);
    txn_cache_clear(&c->space.cache);
    if (!coordinator_charge(c)) return KV_BUSY;
    /* If every key is unlocked and unchanged in a second round, the first saw the state between the two. */
    if (c->answer_count > 1) txn_driver_begin(d, TXN_VALIDATE, 0, d->slot_count);
    else finish_unlocked(c);
    return KV_OK;
}

static bool may_keep_waiting(const struct coordinator *c)
{
    return c->request != NULL && c->request->body.deadline_ms == 0 && c->driver.failure.err == KV_BUSY &&
           c->driver.failure.phase == KV_PHASE_PROPOSE && c->deadline_ns < c->started_ns + KV_MS(CONTENTION_MS) &&
           c->driver.w->config->resp_deadline >= KV_MS(GRACE_MS) && (c->driver.header.flags & TXN_STEP_NO_WAIT) == 0;
}

/* After READ, LOCK and FETCH. */
static void gathering_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (err == KV_BUSY && d->phase == TXN_LOCK && may_keep_waiting(c)) {
        coordinator_extend_deadline(c);
        txn_driver_begin(d, TXN_LOCK, c->done_count, d->slot_count);
    } else if (err == KV_CONFLICT && !is_locking(c)) { /* a key has changed since it was read */
        if (c->request != NULL) begin_attempt(c);
        else give_up(c, err);
    } else if (disk_error_is_shortage(err) && c->space.plan.script_may_add_data && !c->space.plan.adds_data &&
               d->phase == TXN_LOCK && !c->is_disk_full) {
        c->is_disk_full = true;
        txn_driver_begin_cleanup(d, TXN_ABORT, 0, d->slot_count);
    } else if (err == KV_CONFLICT || err == KV_NOT_FOUND) { /* a new key is locked, or recovery took the locks */
        txn_driver_begin_cleanup(d, TXN_ABORT, 0, d->slot_count);
    } else {
        if (err == KV_OK) err = go_on_with_rows(c);
        if (err != KV_OK) give_up(c, err);
    }
}

static void validation_ended(struct coordinator *c, enum kv_err err)
{
    if (err == KV_OK && !c->is_evicted) finish_unlocked(c);
    else if (err == KV_CONFLICT && c->request != NULL) begin_attempt(c);
    else give_up(c, err);
}

static void commit_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (err == KV_OK) {
        coordinator_reply_result(c);
        txn_result_free(&c->result);
        (void)coordinator_charge(c);
        if (c->done_count == d->slot_count) txn_driver_end(d); /* one partition, which keeps no record */
        else txn_driver_begin_cleanup(d, TXN_RESOLVE, c->done_count, d->slot_count);
    } else if (err == KV_NOT_FOUND) {
        txn_driver_begin_cleanup(d, TXN_ABORT, 1, d->slot_count);
    } else { /* recovery decides from the primary's log */
        coordinator_reply_failure(c, err);
        txn_driver_end(d);
    }
}

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    struct coordinator *c = coordinator_of(d);
    uint64_t now_ns = env_now_ns(d->w->env);
    if (c->errands.is_running) {
        c->phase_started_ns = now_ns;
        coordinator_run_errands(c);
        return;
    }
    c->receipt.phase_ns[d->phase] += now_ns - c->phase_started_ns + 1;
    c->phase_started_ns = now_ns;
    if (d->phase == TXN_READ || d->phase == TXN_LOCK || d->phase == TXN_FETCH) gathering_ended(c, err);
    else if (d->phase == TXN_VALIDATE) validation_ended(c, err);
    else if (d->phase == TXN_COMMIT) commit_ended(c, err);
    else if (d->phase == TXN_RESOLVE && err == KV_OK) txn_driver_begin_cleanup(d, TXN_FORGET, 0, 1);
    else if (d->phase == TXN_ABORT && c->request != NULL) begin_attempt(c);
    else txn_driver_end(d);
}

static void destroy(struct txn_driver *d)
{
    struct coordinator *c = coordinator_of(d);
    budget_charge(&d->w->budget, &c->account, 0);
    txn_result_free(&c->result);
    txn_workspace_free(&c->space);
    events_release(&c->events);
    script_session_free(&c->scripts);
    script_errand_free(&c->errands.script);
    txn_listings_free(&c->listings);
    free(c);
}

void txn_coordinate(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan)
{
    static const struct txn_driver_ops ops = {
        .answered = coordinator_answered, .phase_ended = phase_ended, .destroy = destroy, .woken = coordinator_woken};
    struct worker *w = r->w;
    struct coordinator *c = calloc(1, sizeof *c);
    if (c == NULL) {
        txn_plan_free(plan);
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    c->request = r;
    c->account.evict = coordinator_evict;
    for (uint32_t i = 0; i < r->body.arg_count; i++) c->request_bytes += sizeof *r->body.args + r->body.args[i].size;
    c->driver = (struct txn_driver){.ops = &ops, .w = w, .keyspace = r->body.keyspace, .roams = r->body.roams};
    if (plan->body.retention_ms == 0) plan->body.retention_ms = txn_retention_ms(w, r->body.keyspace);
    script_session_init(&c->scripts, w->txn->scripts, r->body.keyspace);
    c->scripts.miss_count = &c->space.cache.miss_count;
    plan->scripts = &c->scripts.runner;
    c->listings.miss_count = &c->space.cache.miss_count;
    plan->listings = &c->listings;
    c->errands.script.done = coordinator_script_prepared;
    txn_workspace_init(&c->space, &c->driver, rule->kind, plan);
    c->deadline_ns = r->deadline_ns;
    c->started_ns = c->phase_started_ns = worker_event_now_ns(w);
    c->latest_ms = worker_event_wall_ms(w); /* these two serve a script that has no key */
    c->value_bytes_max = (uint32_t)w->config->value_max;
    c->seed = c->space.cache.rows.random = worker_random(w);
    c->has_sequence = r->body.sequence != 0 && !plan->is_read_only && plan->first_key.size > 0;
    struct command sequence = {.sequence = r->body.sequence};
    memcpy(sequence.client, r->body.client, sizeof sequence.client);
    command_sub(&sequence, c->sequence_sub);

    r->state = REQUEST_FANNED;
    r->children = c;
    r->abandon = coordinator_abandon;
    coordinator_extend_deadline(c);
    if (coordinator_script_to_prepare(c) != NULL) coordinator_begin_errands(c);
    else coordinator_begin_work(c);
    (void)coordinator_charge(c);
}
