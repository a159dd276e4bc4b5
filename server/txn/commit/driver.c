#include "server/txn/commit/driver.h"

#include "server/cluster/map.h"
#include "server/replica/group/group.h"

/* A reply only records its result and marks the driver ready. txn_drivers_run() does the rest, because replies arrive
 * in the middle of applying an entry. */
enum {
    RETRY_MS = 10,
    STEP_MS_MAX = 3000, /* so that the locks which a dead coordinator asked for are not granted much later */
    CLEANUP_MS = 3000,
    RENEW_MS = 250,
    LINGER_MS = 20
};

/* What each phase sends (txn_step.h). */
static const struct {
    enum kv_op op;
    bool sends_data; /* item.data */
} steps[TXN_PHASES] = {
    [TXN_READ] = {KV_OP_TXREAD, false},
    [TXN_VALIDATE] = {KV_OP_TXREAD, false},
    [TXN_LOCK] = {KV_OP_TXLOCK, true},
    [TXN_COMMIT] = {KV_OP_TXCOMMIT, true},
    [TXN_RESOLVE] = {KV_OP_TXRESOLVE, true},
    [TXN_FORGET] = {KV_OP_TXFORGET, false},
    [TXN_ABORT] = {KV_OP_TXABORT, false},
    [TXN_STATUS] = {KV_OP_TXSTATUS, false},
    [TXN_FETCH] = {KV_OP_TXFETCH, true},
    [TXN_STAGE] = {KV_OP_TXSTAGE, true},
    [TXN_PREPARE] = {KV_OP_TXPREPARE, true},
    [TXN_PARTITION_LOCK] = {KV_OP_TXPARTLOCK, false},
    [TXN_PARTITION_CHECK] = {KV_OP_TXPARTCHECK, false},
    [TXN_PARTITION_UNLOCK] = {KV_OP_TXPARTLOCK, false},
};

void txn_drivers_free(struct worker *w)
{
    for (struct txn_driver *d = w->txn->all, *next; d != NULL; d = next) {
        next = d->next;
        d->ops->destroy(d);
    }
    kv_buf_free(&w->txn->message);
}

static void make_ready(struct txn_driver *d)
{
    if (d->is_ready) return;
    struct txn_state *s = d->w->txn;
    d->is_ready = true;
    d->next_ready = NULL;
    *s->ready_end = d;
    s->ready_end = &d->next_ready;
    worker_turn(d->w);
}

static void mark_due(struct txn_driver *d, uint32_t first, uint32_t end, bool is_due)
{
    bool needs_data = d->phase == TXN_FETCH || d->phase == TXN_PREPARE;
    for (uint32_t i = first; i < end; i++)
        d->slots[i].is_due = is_due && (!needs_data || d->slots[i].item.data.size > 0);
    if (is_due && first < end && first < d->first) d->first = first;
}

void txn_driver_begin(struct txn_driver *d, enum txn_phase phase, uint32_t first, uint32_t end)
{
    assert(d->open == 0 && first <= end && end <= d->slot_count);
    if (d->link == NULL) {
        d->link = &d->w->txn->all;
        d->next = *d->link;
        if (d->next != NULL) d->next->link = &d->next;
        *d->link = d;
        d->renew_ns = worker_event_now_ns(d->w) + KV_MS(RENEW_MS);
    }
    if (phase == TXN_LOCK && d->slot_count / KEYS_PER_MILLISECOND > d->header.ttl_ms) {
        d->header.ttl_ms = d->slot_count / KEYS_PER_MILLISECOND;
        d->renew_ns = 0;
    }
    d->phase = phase;
    d->first = d->sent_end = first;
    d->end = end;
    d->err = KV_OK;
    d->retry_ns = 0;
    d->is_in_doubt = false;
    d->is_instant = true;
    d->awaited = (struct txn_awaited){0};
    d->failure = (struct kv_reply){.err = KV_TIMEOUT};
    mark_due(d, first, end, true);
    make_ready(d);
}

void txn_driver_begin_cleanup(struct txn_driver *d, enum txn_phase phase, uint32_t first, uint32_t end)
{
    d->deadline_ns = worker_event_now_ns(d->w) + KV_MS(CLEANUP_MS);
    d->renews = false;
    txn_driver_begin(d, phase, first, end);
}

void txn_driver_defer(struct txn_driver *d, uint64_t until_ns)
{
    assert(d->open == 0 && until_ns != 0);
    d->retry_ns = until_ns;
}

void txn_driver_linger(struct txn_driver *d)
{
    assert(d->open == 0 && d->end == d->first + 1);
    d->retry_ns = worker_event_now_ns(d->w) + KV_MS(LINGER_MS);
    d->lingers_for = request_partition(d->w, d->slots[d->first].item.key);
    kv_list_append(&d->w->txn->lingering, &d->lingering);
}

static void end_lingering(struct worker *w, struct kv_slice key)
{
    const struct partition *p = kv_list_is_empty(&w->txn->lingering) ? NULL : request_partition(w, key);
    kv_list_each(at, &w->txn->lingering)
    {
        struct txn_driver *d = container_of(at, struct txn_driver, lingering);
        if (d->lingers_for != p) continue;
        kv_list_remove(at);
        d->retry_ns = 0;
        make_ready(d);
    }
}

void txn_driver_wake(struct txn_driver *d)
{
    assert(d->link != NULL);
    make_ready(d);
}

void txn_driver_end(struct txn_driver *d)
{
    assert(d->open == 0 && !d->is_ready);
    kv_list_remove(&d->lingering);
    *d->link = d->next;
    if (d->next != NULL) d->next->link = d->link;
    d->ops->destroy(d);
}

/* ---- replies ---- */

bool txn_error_is_transient(enum kv_err err)
{
    return err == KV_NO_LEADER || err == KV_NOT_LEADER || err == KV_WRONG_SHARD || err == KV_BUSY ||
           err == KV_UNAVAILABLE || err == KV_TIMEOUT || err == KV_THROTTLED || err == KV_LOADING;
}

/* Only the commit is prolonged here. Before it a batch can give up, and its members wait in the scheduler. */
static bool has_time_at(struct txn_driver *d, uint64_t at_ns)
{
    if (at_ns < d->deadline_ns) return true;
    if (d->phase != TXN_COMMIT || !patience_lasts(d->w, request_partition(d->w, d->slots[0].item.key), d->patient_ns))
        return false;
    d->deadline_ns = at_ns + d->w->config->resp_deadline / 4; /* before its members' requests end */
    return true;
}

static void step_failed(struct txn_driver *d, const struct kv_reply *reply)
{
    if (reply->applied == KV_APPLIED_MAYBE) d->is_in_doubt = true;
    if (d->err != KV_OK) return;
    size_t size = reply->detail.size < sizeof d->detail ? reply->detail.size : sizeof d->detail;
    if (size > 0) memcpy(d->detail, reply->detail.data, size);
    d->awaited = txn_awaited_of(reply);
    d->failure = *reply;
    d->failure.value = kv_slice(NULL, 0);
    d->failure.detail = kv_slice(d->detail, size);
    d->retry_ns = env_now_ns(d->w->env) + KV_MS(RETRY_MS);
    bool may_retry = txn_error_is_transient(reply->err) && !(reply->err == KV_NO_LEADER && d->roams);
    /* A retry just before the deadline could only replace this error by a vaguer one. */
    if (!may_retry || !has_time_at(d, d->retry_ns + KV_MS(5 * RETRY_MS))) d->err = reply->err;
}

static void step_done(struct request *r, const struct kv_reply *reply)
{
    struct txn_driver *d = r->owner;
    uint32_t first = (uint32_t)(r->owner_id >> 32), end = (uint32_t)r->owner_id;
    struct txn_answer answer = {0};
    d->open--;
    make_ready(d);
    if (reply->err != KV_OK) {
        step_failed(d, reply);
    } else if (!txn_answer_parse(reply->value, &answer) || answer.count == 0 || answer.count > end - first) {
        step_failed(d, &(struct kv_reply){.err = KV_MALFORMED, .applied = KV_APPLIED_MAYBE});
        return;
    } else if (d->ops->answered != NULL && d->err == KV_OK) {
        if (d->phase == TXN_LOCK) d->awaited = (struct txn_awaited){0};
        d->err = d->ops->answered(d, first, answer, reply->partition);
    }
    mark_due(d, first + answer.count, end < d->end ? end : d->end, true);
}

/* ---- sending ---- */

uint32_t txn_partition_id(const struct worker *w, struct kv_slice encoded_key)
{
    const struct partition *p = request_partition(w, encoded_key);
    return p == NULL ? UINT32_MAX : p->id;
}

/* The request borrows `args` and the worker's message buffer until it is started. NULL: over a limit. */
static struct request *step_make(struct txn_driver *d, enum txn_phase phase, const struct txn_step *header,
                                 uint32_t first, uint32_t end, struct kv_slice args[2])
{
    enum kv_op op = steps[phase].op;
    assert(txn_is_step(op));
    assert(first < end);
    struct kv_buf *message = &d->w->txn->message;
    kv_buf_clear(message);
    txn_step_put(message, header);
    for (uint32_t i = first; i < end; i++) {
        struct txn_item item = d->slots[i].item;
        if (!steps[phase].sends_data) item.data.size = 0;
        txn_item_put(message, &item);
    }
    struct request *r = message->failed ? NULL : request_make(d->w);
    if (r == NULL) return NULL;
    args[0] = d->slots[first].item.key;
    args[1] = kv_buf_slice(message);
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = 2, .keyspace = d->keyspace, .roams = d->roams};
    r->internal = true;
    return r;
}

/* A step asks for at most this many values. They fit its answer, since a string in pieces comes as its head. */
constexpr uint32_t STEP_VALUES_MAX = KV_TXN_BYTES_MAX / (17 << 10);

/* The end of the due keys from d->first on that share a partition, as far as this worker knows. A step that returns
 * heads takes only as many as always fit its answer, and one that prepares takes a chunk of effects. */
static uint32_t run_end(const struct txn_driver *d)
{
    if (d->phase == TXN_COMMIT) return d->slot_count; /* the commit record holds all effects */
    const struct partition *p = request_partition(d->w, d->slots[d->first].item.key);
    uint32_t end = d->first + 1, end_max = d->end, heads_max = server_limits.txn_step_keys;
    if ((d->phase == TXN_READ || d->phase == TXN_LOCK) && end_max - d->first > heads_max)
        end_max = d->first + heads_max;
    uint32_t value_count = 1;
    for (size_t bytes = d->slots[d->first].item.data.size; end < end_max; end++) {
        const struct txn_slot *next = &d->slots[end];
        value_count += (d->phase == TXN_READ || d->phase == TXN_LOCK) && next->item.needs_value;
        if (value_count > STEP_VALUES_MAX) break;
        bool has_no_effects = d->phase == TXN_PREPARE && next->item.data.size == 0; /* and must not end the step */
        bytes += next->item.key.size + next->item.data.size;
        if (!(next->is_due || has_no_effects) || request_partition(d->w, next->item.key) != p) break;
        if (d->phase == TXN_PREPARE && bytes > server_limits.bulk_chunk_bytes) break;
    }
    return end;
}

/* Its leader would have to be asked, or to ask a majority, and the replica here is likely to have the same rows. */
static bool is_worth_guessing(struct worker *w, struct kv_slice key)
{
    const struct partition *p = request_partition(w, key);
    const struct group *g = p != NULL && map_serves(p) ? worker_group(w, p->id) : NULL;
    if (g == NULL || g->leader == 0 || g->applied != g->apply_to || !g->is_unlocked) return false;
    return g->role != RAFT_LEADER || !raft_may_hold_lease(g->raft);
}

static void send_next(struct txn_driver *d, uint64_t now_ns)
{
    uint32_t first = d->first, end = run_end(d);
    struct txn_step header = d->header;
    kv_list_remove(&d->lingering);
    if (kv_op_writes(steps[d->phase].op)) end_lingering(d->w, d->slots[first].item.key);
    if (d->phase == TXN_LOCK) header.primary = d->slots[0].item.key;
    if (d->phase == TXN_LOCK && first > 0) header.held = d->slots[first - 1].item.key;
    if (d->waits_first && header.id.grant.index == 0) header.flags &= ~(uint32_t)TXN_STEP_TRY;
    if (d->phase == TXN_VALIDATE) header.flags |= TXN_STEP_NO_ROWS;
    struct kv_slice args[2];
    struct request *r = step_make(d, d->phase, &header, first, end, args);
    if (r == NULL) {
        step_failed(d, &(struct kv_reply){.err = KV_BUSY, .detail = kv_str("the node is over limit.queue")});
        return;
    }
    uint64_t left_ms = (d->deadline_ns - now_ns) / KV_MS(1) + 1;
    r->body.deadline_ms = left_ms < STEP_MS_MAX ? (uint32_t)left_ms : STEP_MS_MAX;
    if (d->phase == TXN_READ && d->may_guess && is_worth_guessing(d->w, args[0])) {
        r->body.level = KV_LEVEL_ANY;
        d->has_guessed = true;
    }
    r->done = step_done;
    r->owner = d;
    r->owner_id = (uint64_t)first << 32 | end;
    mark_due(d, first, end, false);
    if (end > d->sent_end) d->sent_end = end;
    d->open++;
    request_start(r);
}

static bool has_due(struct txn_driver *d)
{
    while (d->first < d->end && !d->slots[d->first].is_due) d->first++;
    return d->first < d->end;
}

static void advance(struct txn_driver *d)
{
    if (d->ops->woken != NULL) d->ops->woken(d);
    uint64_t now_ns = worker_event_now_ns(d->w);
    /* Locks that wait are taken in key order, so that no two transactions can wait for each other. The primary always
     * comes first, because recovery removes a lock whose primary is missing. */
    bool waits = (d->header.flags & (TXN_STEP_NO_WAIT | TXN_STEP_TRY)) == 0;
    bool is_serial = d->phase == TXN_PREPARE || d->phase == TXN_PARTITION_LOCK ||
                     (d->phase == TXN_LOCK && (waits || d->header.id.grant.index == 0));
    while (d->err == KV_OK && d->retry_ns == 0 && has_due(d) && (!is_serial || d->open == 0)) {
        if (!has_time_at(d, now_ns)) d->err = d->failure.err;
        else send_next(d, now_ns);
    }
    d->is_instant &= d->open == 0 && !has_due(d) && !d->has_guessed;
    if (d->open == 0 && !d->is_ready && (d->err != KV_OK || !has_due(d))) d->ops->phase_ended(d, d->err);
}

void txn_drivers_run(struct worker *w)
{
    struct txn_state *s = w->txn;
    for (struct txn_driver *d; (d = s->ready) != NULL;) {
        s->ready = d->next_ready;
        if (s->ready == NULL) s->ready_end = &s->ready;
        d->is_ready = false;
        advance(d);
    }
}

/* A lost renewal costs at most a restart of the transaction, which its commit finds out. */
static void renewed(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply;
}

/* In a partition whose lock is lost, the listing may wait for a transaction that in turn waits for one of its other
 * partitions. So it releases them all. The driver may have ended meanwhile, and is therefore looked up. */
static void partition_renewed(struct request *r, const struct kv_reply *reply)
{
    if (reply->err != KV_CONFLICT) return;
    for (struct txn_driver *d = r->w->txn->all; d != NULL; d = d->next) {
        if (!d->renews_partitions || d->has_lost_partition || d->header.id.nonce[0] != r->owner_id) continue;
        d->has_lost_partition = true;
        d->renew_ns = 0;
    }
}

static void renew(struct txn_driver *d, enum txn_phase phase, uint32_t slot)
{
    struct kv_slice args[2];
    uint32_t flags = d->has_lost_partition ? TXN_STEP_ENDS : TXN_STEP_RENEW;
    struct txn_step header = {.id = d->header.id, .flags = flags, .ttl_ms = d->header.ttl_ms};
    struct request *r = step_make(d, phase, &header, slot, slot + 1, args);
    if (r == NULL) return;
    r->body.deadline_ms = 2 * RENEW_MS;
    bool holds_partition = phase == TXN_PARTITION_LOCK && !txn_is_passed_over(d->slots[slot].item.grant);
    r->done = holds_partition ? partition_renewed : renewed;
    r->owner_id = d->header.id.nonce[0];
    request_start(r);
}

void txn_drivers_tick(struct worker *w, uint64_t now_ns)
{
    for (struct txn_driver *d = w->txn->all; d != NULL; d = d->next) {
        if ((d->renews || d->renews_partitions) && d->renew_ns <= now_ns) {
            d->renew_ns = now_ns + KV_MS(RENEW_MS);
            if (d->renews) renew(d, TXN_STATUS, 0);
            for (uint32_t i = 0; d->renews_partitions && i < d->slot_count; i++) renew(d, TXN_PARTITION_LOCK, i);
        }
        if (d->retry_ns == 0 || d->retry_ns > now_ns) continue;
        d->retry_ns = 0;
        make_ready(d);
    }
    if (w->txn->all == NULL) kv_buf_free(&w->txn->message);
}
