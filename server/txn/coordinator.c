#include "server/txn/coordinator.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/events.h"
#include "server/commands/txn/txn_listing.h"
#include "server/core/feature.h"
#include "server/pubsub/changes.h"
#include "server/script/script.h"
#include "server/txn/receipt.h"
#include "server/txn/retention.h"
#include "server/txn/workspace.h"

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
    TTL_MS_MAX = 3000,
    CONTENTION_MS = 10000, /* how long a request without a deadline of its own may keep waiting for locks and rows */
    GRACE_MS = 200,        /* the request outlives its steps, whose errors say more than its own timeout */
    EVAL_ERRANDS_MAX = 32, /* further scripts that bring their source run without being stored */
    BUSY_MS_MAX = 20       /* after executions of that length, the event loop gets time for its other work */
};

struct coordinator {
    struct txn_driver driver;
    struct request *request; /* NULL: answered. The plan's commands must not be used then */
    struct txn_workspace space;
    struct txn_result result;
    struct exec_events events;
    struct script_session scripts;
    struct txn_listings listings;
    struct {
        struct script_errand script;
        uint32_t command, count; /* the next to look at; those sent for scripts */
        enum kv_err err;
        char detail[160];
        bool is_running, is_open; /* the driver is idle meanwhile; a request is under way */
    } errands;
    uint8_t sequence_sub[STORE_SUB_BYTES];
    bool has_sequence;
    bool is_disk_full;            /* it locks as one that adds no data, and commits only if its scripts add none */
    bool has_executed;            /* in this attempt */
    uint64_t clock_ms, latest_ms; /* of the execution; of the partitions */
    uint64_t seed;
    uint32_t value_bytes_max;
    uint32_t answer_count; /* that brought rows */
    uint32_t done_count;   /* keys locked so far; after the commit, keys resolved by it */
    uint64_t started_ns, phase_started_ns, deadline_ns;
    struct txn_receipt receipt;
    struct budget_account account; /* pinned from COMMIT on, and once the request is answered */
    size_t request_bytes;
    bool is_evicted; /* it has dropped its rows and its result, and must not commit */
};

static struct coordinator *coordinator_of(struct txn_driver *d)
{
    return container_of(d, struct coordinator, driver);
}

static const struct kv_key_rule *rule_of(const struct coordinator *c)
{
    if (c->driver.keyspace == KV_KEYSPACE_DEFAULT) return &kv_key_rule_default;
    const struct kv_keyspace *k = keyspaces_find(c->driver.w, c->driver.keyspace);
    return k == NULL ? NULL : &k->rule;
}

/* ---- limit.client_memory ---- */

static void evict(struct budget_account *a, size_t bytes)
{
    struct coordinator *c = container_of(a, struct coordinator, account);
    struct worker *w = c->driver.w;
    assert(c->request != NULL && c->driver.phase != TXN_COMMIT && !c->is_evicted);
    c->is_evicted = true;
    txn_cache_clear(&c->space.cache);
    txn_result_free(&c->result);
    txn_driver_wake(&c->driver);
    w->budget.transactions_refused++;
    JOURNAL(w->journal, client, WARN, "transaction-evicted", "bytes=%zu limit=%" PRIu64 " reason=limit.client_memory",
            bytes, w->budget.limit_bytes);
}

/* After its memory has changed. False: it is evicted. */
static bool charge(struct coordinator *c)
{
    if (c->request == NULL || c->is_evicted) { /* nothing will be executed */
        txn_cache_clear(&c->space.cache);
        txn_listings_free(&c->listings);
    }
    size_t bytes = sizeof *c + (c->request != NULL ? c->request_bytes : 0) + txn_workspace_bytes(&c->space) +
                   c->listings.memory.size + c->result.effects.size_bytes + c->result.value.size +
                   budget_buffer_bytes(&c->scripts.messages);
    budget_charge(&c->driver.w->budget, &c->account, c->is_evicted && c->request != NULL ? 0 : bytes);
    return !c->is_evicted;
}

static void set_pinned(struct coordinator *c, bool is_pinned)
{
    budget_set_pinned(&c->driver.w->budget, &c->account, is_pinned);
}

/* The last chance to refuse it. False: it is evicted. */
static bool pin_for_commit(struct coordinator *c)
{
    struct budget *budget = &c->driver.w->budget;
    if (!charge(c)) return false;
    if (budget_may_pin(budget, &c->account)) {
        set_pinned(c, true);
        return true;
    }
    size_t bytes = c->account.bytes;
    budget_charge(budget, &c->account, 0);
    evict(&c->account, bytes);
    return false;
}

/* ---- the client's request ---- */

static struct request *detach(struct coordinator *c)
{
    struct request *r = c->request;
    c->request = NULL;
    set_pinned(c, true);
    (void)charge(c);
    r->children = NULL;
    r->state = REQUEST_NEW;
    return r;
}

static void abandon(struct request *r)
{
    struct coordinator *c = r->children;
    if (c->driver.phase == TXN_COMMIT) r->maybe = true;
    (void)detach(c);
}

/* Without a deadline of the client's own, resp.deadline bounds each step and not the whole transaction. */
static void extend_deadline(struct coordinator *c)
{
    struct worker *w = c->driver.w;
    if (c->request == NULL) return;
    if (c->request->body.deadline_ms == 0) c->deadline_ns = worker_event_now_ns(w) + w->config->resp_deadline;
    uint64_t last_ns = c->started_ns + KV_MS(KV_REPEAT_MS_MAX); /* a repeated commit must still be remembered */
    if (c->deadline_ns > last_ns) c->deadline_ns = last_ns;
    c->driver.deadline_ns = c->deadline_ns;
    c->request->deadline_ns = c->deadline_ns + KV_MS(GRACE_MS);
}

static void reply_result(struct coordinator *c)
{
    assert(!c->is_evicted);
    set_pinned(c, true);
    if (c->result.reply.err == KV_OK) script_session_publish(&c->scripts);
    if (c->request == NULL) return;
    struct kv_reply reply = c->result.reply;
    struct kv_buf receipt = {0};
    if ((c->space.plan.body.flags & KV_TXN_RECEIPT) != 0 && reply.detail.size == 0) {
        txn_receipt_json(&c->receipt, &c->driver.header.id, &receipt);
        reply.detail = kv_buf_slice(&receipt);
    }
    reply.applied = KV_APPLIED_YES;
    reply.phase = c->space.plan.is_read_only ? KV_PHASE_READ : KV_PHASE_APPLY;
    reply.node = c->driver.w->node_id;
    request_finish(detach(c), &reply);
    kv_buf_free(&receipt);
}

void txn_refuse(struct request *r, enum kv_err err, const char *why)
{
    struct kv_buf text = {0};
    if (!r->maybe) resp_put_error(&text, "ERR %s%s", why, r->is_write ? " (applied: no)" : "");
    struct kv_reply reply = {.err = err,
                             .applied = r->maybe ? KV_APPLIED_MAYBE : KV_APPLIED_NO,
                             .phase = KV_PHASE_PARSE,
                             .node = r->w->node_id,
                             .value = kv_buf_slice(&text),
                             .detail = kv_str(why)};
    request_finish(r, &reply);
    kv_buf_free(&text);
}

/* A read of values that are too large for one transaction may fetch them key by key. */
static bool may_read_in_parts(const struct request *r)
{
    return kv_op_has(r->body.op, KV_CMD_PER_KEY) && !kv_op_has(r->body.op, KV_CMD_BLIND);
}

static void reply_failure(struct coordinator *c, enum kv_err err)
{
    const struct txn_driver *d = &c->driver;
    if (c->request == NULL) return;
    struct request *r = detach(c);
    bool may_commit = d->phase == TXN_COMMIT && d->is_in_doubt && !c->space.plan.is_read_only;
    if (may_commit) r->maybe = true;
    if (c->is_evicted) {
        request_fail(r, KV_BUSY, "the node is over limit.client_memory");
    } else if (err == KV_TOO_BIG && may_read_in_parts(r) && rule_of(c) != NULL) {
        if (!fan_start(r, rule_of(c))) request_park(r, 1); /* key by key; or its partitions have merged */
    } else if (err == KV_TOO_BIG || c->space.plan.error[0] != 0) {
        txn_refuse(r, err,
                   c->space.plan.error[0] != 0 ? c->space.plan.error : "transaction reads or writes more than 15 MiB");
    } else {
        struct kv_reply reply = d->failure.err == err ? d->failure : (struct kv_reply){.err = err};
        reply.applied = r->maybe ? KV_APPLIED_MAYBE : KV_APPLIED_NO;
        reply.node = d->w->node_id;
        request_finish(r, &reply);
    }
}

static void woken(struct txn_driver *d)
{
    struct coordinator *c = coordinator_of(d);
    if (c->is_evicted) reply_failure(c, KV_BUSY);
}

/* ---- fetching and executing ---- */

static bool is_locking(const struct coordinator *c)
{
    return c->receipt.attempts > 0;
}

/* A participant of an earlier release does not say so itself. */
static bool is_cut_in_map(const struct coordinator *c, struct kv_slice key)
{
    if (c->space.cache.kind == KV_KEY_HASH || feature_level(c->driver.w) >= 3) return false;
    const struct partition *p = request_partition(c->driver.w, key);
    const struct descriptor *d = p == NULL ? NULL : map_descriptor(p);
    if (d == NULL) return false;
    struct kv_range range = {kv_key_slice(&d->from), kv_key_slice(&d->to)};
    return element_range_cuts(c->space.cache.kind, range, key);
}

/* The answer holds until the commit, since a split that would cut a key waits for all locks (txn/lock_queue.c). */
static bool is_cut(const struct exec *x, struct kv_slice key)
{
    const struct txn_key *k = txn_plan_find(x->is_cut_context, key);
    return k != NULL && k->is_cut && !MUTANT(script_ignores_boundary);
}

static enum kv_err take_item(struct coordinator *c, uint32_t i, struct txn_item item, uint64_t clock_ms)
{
    struct txn_driver *d = &c->driver;
    if (d->phase == TXN_VALIDATE)
        return kv_version_cmp(item.grant, d->slots[i].item.grant) == 0 || MUTANT(txn_read_unvalidated) ? KV_OK
                                                                                                       : KV_CONFLICT;
    if (d->phase != TXN_FETCH) d->slots[i].item.grant = item.grant;
    if (d->phase == TXN_LOCK) {
        struct txn_key *key = txn_plan_find(&c->space.plan, d->slots[i].item.key);
        key->grant = item.grant;
        key->clock_ms = clock_ms;
        key->is_cut = item.is_cut || is_cut_in_map(c, key->key);
        d->header.id.grant = d->slots[0].item.grant;
        d->renews = true;
    }
    return txn_cache_add(&c->space.cache, item.data);
}

static enum kv_err answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition)
{
    struct coordinator *c = coordinator_of(d);
    c->done_count = first + answer.count;
    if (d->phase > TXN_LOCK && d->phase != TXN_FETCH) return KV_OK;
    if (d->phase == TXN_READ || d->phase == TXN_LOCK) {
        /* Without locks each partition has judged expiry, and what it returned is alive at the earliest clock. */
        bool is_later = answer.clock_ms > c->latest_ms;
        if (c->answer_count == 0 || is_later == is_locking(c)) c->latest_ms = answer.clock_ms;
        c->value_bytes_max = answer.value_bytes_max;
        txn_receipt_add(&c->receipt, partition);
    }
    c->answer_count++;
    extend_deadline(c);
    enum kv_err err = KV_OK;
    struct txn_item item;
    for (uint32_t i = first; i < first + answer.count && err == KV_OK; i++)
        err = txn_item_next(&answer.items, &item) ? take_item(c, i, item, answer.clock_ms) : KV_MALFORMED;
    (void)charge(c);
    return err;
}

/* Executions keep their clock unless a key's expiry tells the difference. Otherwise a script that names a key after
 * the time would need another key in each. */
static void set_clock(struct coordinator *c)
{
    bool may_stay = c->has_executed && c->clock_ms <= c->latest_ms &&
                    !txn_cache_has_expiry(&c->space.cache, c->clock_ms, c->latest_ms);
    if (!may_stay) c->clock_ms = c->latest_ms;
    c->has_executed = true;
}

/* Amid a clock reset, the latest clock may be far ahead of a key's own, and would delete it while it is alive. */
static bool would_expire_live_key(struct coordinator *c)
{
    struct exec_state *state = &c->space.cache.rows.state;
    for (uint32_t i = 0; i < c->space.plan.key_count; i++) {
        const struct txn_key *k = &c->space.plan.keys[i];
        struct kv_slice row;
        struct value v;
        if (k->grant.index == 0 || k->clock_ms + CLOCK_GROUPS_APART_MS >= c->clock_ms) continue;
        if (state->get(state, k->key, &row) != KV_OK) continue;
        value_peek(row, &v);
        if (v.expire_ms > k->clock_ms && v.expire_ms <= c->clock_ms) return true;
    }
    return false;
}

static void account_busy(struct worker *w, uint64_t began_ns)
{
    uint64_t now_ns = env_now_ns(w->env);
    w->txn->busy_ns += now_ns - began_ns;
    if (w->txn->busy_ns < KV_MS(BUSY_MS_MAX)) return;
    w->txn->rest_until_ns = now_ns + w->txn->busy_ns / 2;
    w->txn->busy_ns = 0;
    worker_clock_forget(w);
}

static enum kv_err execute(struct coordinator *c)
{
    if (c->request == NULL) return KV_TIMEOUT;
    if (request_is_orphan(c->request)) return KV_CLOSED;
    set_clock(c);
    if (would_expire_live_key(c)) {
        c->driver.failure = (struct kv_reply){
            .err = KV_BUSY, .detail = kv_str("the clocks of its partitions differ; next: kvctl clock reset")};
        return KV_BUSY;
    }
    struct exec context = {.state = &c->space.cache.rows.state,
                           .rule = rule_of(c),
                           .feature = feature_level(c->driver.w),
                           .clock_ms = c->clock_ms,
                           .seed = c->seed,
                           .is_cut = is_cut,
                           .is_cut_context = &c->space.plan,
                           .reaches_all_keys = true,
                           .value_bytes_max = c->value_bytes_max,
                           .dedup_retention_ms = c->clock_ms}; /* the partitions sent only what they retain */
    if (context.rule == NULL) return KV_NO_KEYSPACE;
    txn_result_free(&c->result);
    events_clear(&c->events);
    if (changes_are_wanted(c->driver.w, CHANGES_EVENTS)) context.events = &c->events;
    txn_cache_forget_misses(&c->space.cache);
    script_session_restart(&c->scripts);
    uint64_t began_ns = env_now_ns(c->driver.w->env);
    enum kv_err err = txn_execute(&c->space.plan, &context, c->has_sequence ? c->sequence_sub : NULL, &c->result);
    account_busy(c->driver.w, began_ns);
    if (c->space.cache.miss_count > 0) return err == KV_IO ? KV_BUSY : KV_OK;
    return err == KV_OK && c->result.reply.err == KV_TOO_BIG && may_read_in_parts(c->request) ? KV_TOO_BIG : err;
}

/* ---- phases ---- */

static void give_up(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    txn_result_free(&c->result);
    txn_workspace_drop_data(&c->space); /* the abort may take long */
    reply_failure(c, err == KV_IO ? KV_BUSY : err);
    (void)charge(c);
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
    extend_deadline(c);
    enum kv_err err = txn_workspace_reset(&c->space, c->has_sequence ? c->sequence_sub : NULL);
    if (err == KV_OK) txn_driver_begin(d, TXN_LOCK, 0, d->slot_count);
    else give_up(c, err);
    set_pinned(c, c->request == NULL);
    (void)charge(c);
}

static bool has_time_left(const struct coordinator *c)
{
    return c->request != NULL &&
           (c->request->body.deadline_ms != 0 ||
            c->deadline_ns < c->started_ns + KV_MS(CONTENTION_MS) + c->driver.w->config->resp_deadline);
}

static void begin_work(struct coordinator *c)
{
    const struct txn_plan *plan = &c->space.plan;
    if (is_locking(c) || (!plan->is_read_only && plan->key_count > 0)) {
        begin_attempt(c);
        return;
    }
    c->answer_count = 0;
    c->has_executed = false;
    extend_deadline(c);
    if (txn_workspace_reset(&c->space, NULL) == KV_OK) txn_driver_begin(&c->driver, TXN_READ, 0, plan->key_count);
    else give_up(c, KV_BUSY);
}

/* ---- errands ---- */

static void errand_ended(struct coordinator *c)
{
    c->errands.is_open = false;
    txn_driver_wake(&c->driver);
}

static void script_prepared(struct script_errand *e)
{
    errand_ended(container_of(e, struct coordinator, errands.script));
}

static void listed(struct request *r, const struct kv_reply *reply)
{
    struct coordinator *c = r->owner;
    enum kv_err err = reply->err;
    if (err == KV_OK && c->request != NULL && !c->is_evicted) err = txn_listings_fill(&c->listings, reply->value);
    if (err == KV_TOO_BIG)
        (void)snprintf(c->space.plan.error, sizeof c->space.plan.error,
                       "transaction lists more than %s of key names, or limit.output; next: SCAN outside it",
                       limit_text(server_limits.txn_read_bytes).text);
    c->errands.err = err;
    if (reply->detail.size > 0)
        (void)snprintf(c->errands.detail, sizeof c->errands.detail, "%.*s", (int)reply->detail.size,
                       (const char *)reply->detail.data);
    (void)charge(c);
    errand_ended(c);
}

/* A listing takes as long as its keyspace is large, so it may use all the time that the transaction has. */
static void list_keys(struct coordinator *c, const struct txn_listing *wanted)
{
    struct worker *w = c->driver.w;
    struct request *r = request_make(w);
    if (r == NULL) {
        c->errands.err = KV_BUSY;
        errand_ended(c);
        return;
    }
    if (c->request->body.deadline_ms == 0) c->request->deadline_ns += KV_MS(CONTENTION_MS);
    struct kv_slice pattern = wanted->pattern;
    r->body = (struct kv_request){.op = wanted->is_count ? KV_OP_DBSIZE : KV_OP_KEYS,
                                  .args = &pattern,
                                  .arg_count = wanted->is_count ? 0 : 1,
                                  .keyspace = c->driver.keyspace,
                                  .roams = c->driver.roams};
    r->done = listed;
    r->owner = c;
    request_start(r);
}

/* The next command whose script needs an errand; NULL: none. */
static const struct kv_txn_command *script_to_prepare(struct coordinator *c)
{
    const struct kv_txn_body *t = &c->space.plan.body;
    for (; c->space.plan.finds_keys && c->errands.command < t->command_count; c->errands.command++) {
        const struct kv_txn_command *command = &t->commands[c->errands.command];
        if (c->errands.count >= EVAL_ERRANDS_MAX && !kv_op_has(command->op, KV_CMD_BY_SHA)) continue;
        if (script_needs_errand(c->driver.w->txn->scripts, command)) return command;
    }
    return NULL;
}

/* Sends the next errand, or begins the work after the last. */
static void run_errands(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    if (c->errands.is_open) return;
    if (c->errands.err == KV_OK && !has_time_left(c)) c->errands.err = KV_TIMEOUT;
    if (c->errands.err != KV_OK) {
        enum kv_err err = c->errands.err == KV_IO ? KV_BUSY : c->errands.err;
        d->failure = (struct kv_reply){.err = err, .detail = kv_str(c->errands.detail)};
        reply_failure(c, err);
        txn_driver_end(d);
        return;
    }
    const struct kv_txn_command *command = script_to_prepare(c);
    const struct txn_listing *wanted = txn_listings_wanted(&c->listings);
    c->errands.is_running = c->errands.is_open = command != NULL || wanted != NULL;
    extend_deadline(c);
    if (command != NULL) {
        c->errands.command++;
        c->errands.count++;
        script_errand_start(&c->errands.script, d->w->txn->scripts, command);
    } else if (wanted != NULL) {
        list_keys(c, wanted);
    } else {
        begin_work(c);
    }
}

/* Releases all locks first. */
static void begin_errands(struct coordinator *c)
{
    c->errands.is_running = true;
    txn_cache_clear(&c->space.cache);
    txn_driver_begin_cleanup(&c->driver, TXN_ABORT, 0, is_locking(c) ? c->driver.slot_count : 0);
}

/* ---- from execution to commit ---- */

/* Asks for what the last execution lacked: listings if there are any, else new keys, else elements. */
static enum kv_err fetch_missed(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    uint32_t known = d->slot_count;
    txn_result_free(&c->result);
    if (!has_time_left(c)) {
        (void)snprintf(c->space.plan.error, sizeof c->space.plan.error,
                       "transaction still lacks keys or elements after %d s; next: declare its keys",
                       CONTENTION_MS / 1000);
        return KV_TIMEOUT;
    }
    if (txn_listings_wanted(&c->listings) != NULL) {
        begin_errands(c);
        return KV_OK;
    }
    bool has_keys = c->space.cache.missed_keys.size > 0;
    enum kv_err err = has_keys ? txn_workspace_add_missed_keys(&c->space) : txn_workspace_attach_wants(&c->space);
    if (err != KV_OK) return err;
    if (!charge(c)) return KV_BUSY;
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
    reply_result(c);
    txn_driver_end(&c->driver);
}

static enum kv_err commit(struct coordinator *c)
{
    txn_cache_clear(&c->space.cache);
    enum kv_err err = txn_workspace_attach_effects(&c->space, &c->result.effects);
    if (err == KV_OK) err = txn_workspace_attach_events(&c->space, rule_of(c), kv_buf_slice(&c->events.list));
    events_release(&c->events);
    if (err != KV_OK) return err;
    if (!pin_for_commit(c)) return KV_BUSY;
    if (MUTANT(txn_reply_before_commit)) reply_result(c);
    txn_driver_begin(&c->driver, TXN_COMMIT, 0, 1); /* also without effects: it proves that the locks were still held */
    return KV_OK;
}

static enum kv_err go_on_with_rows(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    if (d->w->txn->rest_until_ns > c->phase_started_ns) {
        extend_deadline(c);
        txn_driver_defer(d, d->w->txn->rest_until_ns);
        return KV_OK;
    }
    enum kv_err err = execute(c);
    if (err != KV_OK) return err;
    if (c->space.cache.miss_count > 0) return fetch_missed(c);
    if (c->is_disk_full && c->result.script_added_data) return KV_NO_SPACE;
    if (is_locking(c)) return commit(c);
    txn_cache_clear(&c->space.cache);
    if (!charge(c)) return KV_BUSY;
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
        extend_deadline(c);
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
        reply_result(c);
        txn_result_free(&c->result);
        (void)charge(c);
        if (c->done_count == d->slot_count) txn_driver_end(d); /* one partition, which keeps no record */
        else txn_driver_begin_cleanup(d, TXN_RESOLVE, c->done_count, d->slot_count);
    } else if (err == KV_NOT_FOUND) {
        txn_driver_begin_cleanup(d, TXN_ABORT, 1, d->slot_count);
    } else { /* recovery decides from the primary's log */
        reply_failure(c, err);
        txn_driver_end(d);
    }
}

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    struct coordinator *c = coordinator_of(d);
    uint64_t now_ns = env_now_ns(d->w->env);
    if (c->errands.is_running) {
        c->phase_started_ns = now_ns;
        run_errands(c);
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
        .answered = answered, .phase_ended = phase_ended, .destroy = destroy, .woken = woken};
    struct worker *w = r->w;
    struct coordinator *c = calloc(1, sizeof *c);
    if (c == NULL) {
        txn_plan_free(plan);
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    c->request = r;
    c->account.evict = evict;
    for (uint32_t i = 0; i < r->body.arg_count; i++) c->request_bytes += sizeof *r->body.args + r->body.args[i].size;
    c->driver = (struct txn_driver){.ops = &ops, .w = w, .keyspace = r->body.keyspace, .roams = r->body.roams};
    if (plan->body.retention_ms == 0) plan->body.retention_ms = txn_retention_ms(w, r->body.keyspace);
    script_session_init(&c->scripts, w->txn->scripts, r->body.keyspace);
    c->scripts.miss_count = &c->space.cache.miss_count;
    plan->scripts = &c->scripts.runner;
    c->listings.miss_count = &c->space.cache.miss_count;
    plan->listings = &c->listings;
    c->errands.script.done = script_prepared;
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
    r->abandon = abandon;
    extend_deadline(c);
    if (script_to_prepare(c) != NULL) begin_errands(c);
    else begin_work(c);
    (void)charge(c);
}
