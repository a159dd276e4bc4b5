#include "server/txn/locks/partition_lock.h"

#include "server/request/request.h"
#include "server/txn/locks/locks.h"
#include "server/txn/locks/turns.h"

bool partition_is_locked(const struct group *g)
{
    return g->locks != NULL && (g->locks->whole.is_held || g->locks->flush_count > 0);
}

/* Takes the first item off `items` if it is in the partition's range. */
static bool next_local(const struct group *g, struct kv_slice *items, struct txn_item *out)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    return txn_item_next(items, out) && kv_range_has(range, out->key);
}

/* Each item of the answer has the token, and as its data the end of the range that the token speaks for. */
static void put_answer(const struct group *g, struct kv_slice items, struct kv_buf *out)
{
    struct txn_answer answer = {0};
    struct txn_item own = {.grant = {g->descriptor.range_epoch, g->applied}, .data = kv_key_slice(&g->descriptor.to)};
    for (struct txn_item item; next_local(g, &items, &item);) answer.count++;
    txn_answer_put(out, &answer);
    for (uint32_t i = 0; i < answer.count; i++) txn_item_put(out, &own);
}

void partition_lock_take(struct group *g, const struct request *r)
{
    struct partition_lock *lock = &g->locks->whole;
    struct txn_step step = {0};
    assert(!lock->is_held);
    (void)txn_step_parse(r->body.args[1], &step);
    lock->is_held = g->locks->is_all_claimed = true;
    lock->id = step.id;
    lock->due_ns = worker_event_now_ns(g->w) + KV_MS(step.ttl_ms);
    lock->last_index = turns_last_index(g);
    g->is_unlocked = false;
}

void partition_lock_grant(struct group *g, struct request *r)
{
    struct txn_step step = {0};
    struct kv_buf value = {0};
    (void)txn_step_parse(r->body.args[1], &step);
    put_answer(g, step.items, &value);
    struct kv_reply reply = {.value = kv_buf_slice(&value),
                             .phase = KV_PHASE_READ,
                             .partition = g->id,
                             .range_epoch = g->descriptor.range_epoch,
                             .node = g->w->node_id};
    if (value.failed) request_fail(r, KV_BUSY, "out of memory");
    else request_conclude(r, &reply);
    kv_buf_free(&value);
}

void partition_lock_serve(struct group *g, struct request *r)
{
    struct txn_step step;
    struct txn_item first;
    if (!txn_step_parse(r->body.args[1], &step) || !next_local(g, &step.items, &first)) {
        request_fail(r, KV_WRONG_SHARD, "transaction step has no key of this partition");
        return;
    }
    if (!group_leads(g)) {
        request_park(r, 1);
        return;
    }
    if ((step.flags & (TXN_STEP_RENEW | TXN_STEP_ENDS)) == 0) {
        locks_queue_partition_lock(g, r);
        return;
    }
    struct partition_lock *lock = &locks_of(g)->whole;
    bool is_own = lock->is_held && txn_id_same_attempt(&lock->id, &step.id), ends = (step.flags & TXN_STEP_ENDS) != 0;
    if (is_own || ends) partition_lock_grant(g, r);
    else request_fail(r, KV_CONFLICT, "the partition lock is not held");
    if (is_own) lock->due_ns = worker_event_now_ns(g->w) + KV_MS(step.ttl_ms);
    if (!is_own || !ends) return;
    lock->is_held = false;
    locks_wake(g);
}

enum kv_err partition_lock_execute_check(struct group *g, const struct command *c, struct exec *x)
{
    const struct partition_lock *lock = &locks_of(g)->whole;
    struct txn_step step;
    struct txn_item item;
    x->err = KV_OK;
    if (!txn_step_parse(c->args[1], &step)) {
        x->err = KV_MALFORMED;
        return KV_OK;
    }
    struct kv_slice rest = step.items;
    if (!next_local(g, &rest, &item)) x->err = KV_WRONG_SHARD;
    for (rest = step.items; x->err == KV_OK && next_local(g, &rest, &item);) {
        if (txn_is_passed_over(item.grant) || MUTANT(txn_listing_unchecked)) continue;
        bool is_unchanged = item.grant.epoch == g->descriptor.range_epoch && item.grant.index >= lock->changed_index;
        if (!is_unchanged || locks_of_others_stop_listing(g, &step.id)) x->err = KV_CONFLICT;
    }
    if (x->err == KV_OK) put_answer(g, step.items, x->reply);
    return KV_OK;
}
