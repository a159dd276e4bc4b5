#include "server/cluster/map.h"
#include "server/commands/collection/element_key.h"
#include "server/core/feature.h"
#include "server/pubsub/changes.h"
#include "server/txn/coordinator_impl.h"

/* A coordinator takes rows from the answers to its steps, and executes over them. */
enum { BUSY_MS_MAX = 20 }; /* after executions of that length, the event loop gets time for its other work */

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

enum kv_err coordinator_answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition)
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
    coordinator_extend_deadline(c);
    enum kv_err err = KV_OK;
    struct txn_item item;
    for (uint32_t i = first; i < first + answer.count && err == KV_OK; i++)
        err = txn_item_next(&answer.items, &item) ? take_item(c, i, item, answer.clock_ms) : KV_MALFORMED;
    (void)coordinator_charge(c);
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

enum kv_err coordinator_execute(struct coordinator *c)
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
                           .rule = coordinator_rule(c),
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
    bool is_too_big = err == KV_OK && c->result.reply.err == KV_TOO_BIG;
    return is_too_big && coordinator_may_read_in_parts(c->request) ? KV_TOO_BIG : err;
}
