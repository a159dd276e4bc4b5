#include "server/txn/commit/driver.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "server/cluster/map.h"
#include "server/replica/group/group.h"
#include "server/request/subrequest.h"

/* A reply only records its result and marks the driver ready. txn_drivers_run() does the rest, because replies arrive
 * in the middle of applying an entry. */
enum {
    RETRY_MS = 10,
    STEP_MS_MAX = 3000, /* A dead coordinator's request for a lock can be granted at most so much later. */
    CLEANUP_MS = 3000,
    RENEW_MS = 250,
    LINGER_MS = 20
};

/* This table says which step each phase sends (txn_step.h). */
static const struct {
    const char *name;
    enum kv_op op;
    bool sends_data; /* The step carries each slot's item.data. */
    uint32_t flags;  /* These are added to those of the driver's header. */
} steps[TXN_PHASES] = {
    [TXN_READ] = {"read", KV_OP_TXREAD, false, 0},
    [TXN_VALIDATE] = {"validate", KV_OP_TXREAD, false, TXN_STEP_NO_ROWS},
    [TXN_VOTE] = {"vote", KV_OP_TXLOCK, true, TXN_STEP_VOTE},
    [TXN_LOCK] = {"lock", KV_OP_TXLOCK, true, 0},
    [TXN_COMMIT] = {"commit", KV_OP_TXCOMMIT, true, 0},
    [TXN_RESOLVE] = {"resolve", KV_OP_TXRESOLVE, true, 0},
    [TXN_FORGET] = {"forget", KV_OP_TXFORGET, false, 0},
    [TXN_ABORT] = {"abort", KV_OP_TXABORT, false, 0},
    [TXN_FENCE] = {"fence", KV_OP_TXABORT, false, TXN_STEP_FENCES},
    [TXN_WITHDRAW] = {"withdraw", KV_OP_TXABORT, false, TXN_STEP_FENCES | TXN_STEP_WITHDRAWS},
    [TXN_STATUS] = {"status", KV_OP_TXSTATUS, false, 0},
    [TXN_FETCH] = {"fetch", KV_OP_TXFETCH, true, 0},
    [TXN_STAGE] = {"stage", KV_OP_TXSTAGE, true, 0},
    [TXN_PREPARE] = {"prepare", KV_OP_TXPREPARE, true, 0},
    [TXN_PARTITION_LOCK] = {"list", KV_OP_TXPARTLOCK, false, 0},
    [TXN_PARTITION_CHECK] = {"check", KV_OP_TXPARTCHECK, false, 0},
    [TXN_PARTITION_UNLOCK] = {"unlock", KV_OP_TXPARTLOCK, false, 0},
    [TXN_ENTRY] = {"entry", KV_OP_TXCONFIRM, false, 0},
};

const char *txn_phase_name(enum txn_phase phase)
{
    return steps[phase].name;
}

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

static bool asks_for_votes(enum txn_phase phase)
{
    return phase == TXN_VOTE || phase == TXN_FENCE || phase == TXN_WITHDRAW;
}

/* Returns whether the phase sends a slot. In TXN_VOTE only votes count, since each takes its keys along. */
static bool takes_part(const struct txn_driver *d, uint32_t i)
{
    const struct txn_slot *slot = &d->slots[i];
    if (d->phase == TXN_FETCH || d->phase == TXN_PREPARE) return slot->item.data.size > 0;
    if (asks_for_votes(d->phase) || (d->phase == TXN_FORGET && txn_has_votes(&d->header.id))) return slot->is_vote;
    return d->phase != TXN_RESOLVE || !slot->is_vote || i == 0;
}

static void mark_due(struct txn_driver *d, uint32_t first, uint32_t end, bool is_due)
{
    for (uint32_t i = first; i < end; i++) d->slots[i].is_due = is_due && takes_part(d, i);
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
    if (phase == TXN_COMMIT) d->commit_wall_ms = worker_event_wall_ms(d->w);
    d->phase = phase;
    d->first = d->sent_end = first;
    d->end = end;
    d->err = KV_OK;
    d->retry_ns = 0;
    d->is_in_doubt = false;
    d->is_instant = true;
    d->awaited = (struct txn_awaited){0};
    d->reply = (struct kv_reply){.err = KV_TIMEOUT};
    mark_due(d, first, end, true);
    make_ready(d);
}

void txn_driver_skip(struct txn_driver *d, uint32_t slot)
{
    assert(d->open == 0);
    d->slots[slot].is_due = false;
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
    if (d->link != NULL) *d->link = d->next;
    if (d->next != NULL) d->next->link = d->link;
    d->ops->destroy(d);
}

bool txn_driver_take_items(struct txn_driver *d, struct kv_slice items)
{
    struct txn_item item;
    uint32_t count = 0;
    for (struct kv_slice rest = items; txn_item_next(&rest, &item);) count++;
    free(d->slots);
    d->slots = count == 0 ? NULL : calloc(count, sizeof *d->slots);
    d->slot_count = d->slots == NULL ? 0 : count;
    for (struct txn_slot *slot = d->slots; count-- > 0 && slot != NULL && txn_item_next(&items, &slot->item); slot++)
        slot->is_vote = slot->may_be_cast =
            txn_has_votes(&d->header.id) && txn_names_own_key(&d->header.id, slot->item.key);
    return d->slots != NULL;
}

static int slot_order(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct txn_slot *)a)->item.key, ((const struct txn_slot *)b)->item.key);
}

void txn_driver_sort(struct txn_driver *d, uint32_t first)
{
    qsort(d->slots + first, d->slot_count - first, sizeof *d->slots, slot_order);
}

/* ---- votes ---- */

static uint32_t prepare_end(const struct txn_driver *d, uint32_t vote)
{
    uint32_t end = vote + 1;
    while (end < d->slot_count && !d->slots[end].is_vote) end++;
    return end;
}

static enum txn_holding holding_of(const struct txn_slot *slot)
{
    return slot->vote == TXN_VOTE_MISSING && !slot->may_be_cast ? TXN_HOLDS_NOTHING : txn_holding_of_vote(slot->vote);
}

enum txn_outcome txn_driver_outcome(const struct txn_driver *d)
{
    assert(d->open == 0 && d->slot_count > 0 && d->slots[0].is_vote);
    struct txn_evidence evidence = {.primary = holding_of(&d->slots[0])};
    for (uint32_t i = 1; i < d->slot_count; i++) evidence.others[holding_of(&d->slots[i])] += d->slots[i].is_vote;
    return txn_outcome_of(&evidence);
}

/* Takes the votes off the front of an answer. One entry has granted a yes and the locks of all its keys. */
static bool take_votes(struct txn_driver *d, uint32_t first, struct txn_answer *answer)
{
    uint32_t end = first + (d->phase == TXN_VOTE ? 1 : answer->count);
    struct txn_item item;
    for (uint32_t i = first; i < end; i++) {
        if (!txn_item_next(&answer->items, &item) || item.data.size != 1 || item.data.data[0] == TXN_VOTE_MISSING)
            return false;
        d->slots[i].vote = (enum txn_vote)item.data.data[0];
        uint32_t granted_end = txn_vote_is_yes(d->slots[i].vote) ? prepare_end(d, i) : i + 1;
        for (uint32_t k = i; k < granted_end; k++) d->slots[k].item.grant = item.grant;
    }
    return true;
}

/* ---- replies ---- */

/* KV_LOADING lasts: it comes from a partition that a restore has replaced, or has yet to fill. */
bool txn_error_is_transient(enum kv_err err)
{
    return err == KV_NO_LEADER || err == KV_NOT_LEADER || err == KV_WRONG_SHARD || err == KV_BUSY ||
           err == KV_UNAVAILABLE || err == KV_TIMEOUT || err == KV_THROTTLED;
}

/* Returns whether a step may still be sent at that time. Only the commit gets more time during a failover. In an
 * earlier phase the batch gives up, and its members wait in the scheduler. */
static bool has_time_at(struct txn_driver *d, uint64_t at_ns)
{
    if (at_ns < d->deadline_ns) return true;
    if (d->phase != TXN_COMMIT || !patience_lasts(d->w, request_partition(d->w, d->slots[0].item.key), d->patient_ns))
        return false;
    d->deadline_ns = at_ns + d->w->config->resp_deadline / 4; /* The members' requests get twice as much. */
    return true;
}

static void keep_reply(struct txn_driver *d, const struct kv_reply *reply)
{
    size_t size = reply->detail.size < sizeof d->detail ? reply->detail.size : sizeof d->detail;
    if (size > 0) memcpy(d->detail, reply->detail.data, size);
    d->reply = *reply;
    d->reply.value = kv_slice(NULL, 0);
    d->reply.detail = kv_slice(d->detail, size);
}

static void step_failed(struct txn_driver *d, const struct kv_reply *reply)
{
    if (reply->applied == KV_APPLIED_MAYBE) d->is_in_doubt = true;
    if (d->err != KV_OK) return;
    keep_reply(d, reply);
    d->awaited = txn_awaited_of(reply);
    d->retry_ns = env_now_ns(d->w->env) + KV_MS(RETRY_MS);
    bool may_retry = txn_error_is_transient(reply->err) && !(reply->err == KV_NO_LEADER && d->roams);
    /* A retry just before the deadline could only replace this error by a vaguer one. */
    if (!may_retry || !has_time_at(d, d->retry_ns + KV_MS(5 * RETRY_MS))) d->err = reply->err;
}

static enum txn_phase phase_of_step(const struct txn_driver *d, uint32_t first)
{
    return d->phase == TXN_RESOLVE && first == 0 ? TXN_COMMIT : d->phase;
}

/* A commit is also refused if it has succeeded before and the record of that has expired. Deadlines do not rule this
 * out, because the monotonic clock stands still in a suspended machine. */
static bool may_have_forgotten_commit(const struct txn_driver *d, const struct kv_reply *reply)
{
    return d->phase == TXN_COMMIT && reply->err == KV_NOT_FOUND &&
           worker_event_wall_ms(d->w) > d->commit_wall_ms + TXN_OUTCOME_MS;
}

static void step_done(struct request *r, const struct kv_reply *reply)
{
    struct txn_driver *d = r->owner;
    uint32_t first = (uint32_t)(r->owner_id >> 32), end = (uint32_t)r->owner_id;
    struct txn_answer answer = {0};
    d->open--;
    make_ready(d);
    if (d->phase == TXN_VOTE) d->slots[first].may_be_cast |= reply->err == KV_OK || reply->applied != KV_APPLIED_NO;
    uint32_t sent_end = phase_of_step(d, first) == TXN_COMMIT ? d->slot_count : end;
    if (may_have_forgotten_commit(d, reply)) {
        step_failed(d, &(struct kv_reply){.err = KV_TIMEOUT, .applied = KV_APPLIED_MAYBE});
        d->err = KV_TIMEOUT; /* A repeat would get the same answer. */
    } else if (reply->err != KV_OK) {
        step_failed(d, reply);
    } else if (!txn_answer_parse(reply->value, &answer) || answer.count == 0 || answer.count > sent_end - first ||
               (asks_for_votes(d->phase) && !take_votes(d, first, &answer))) {
        step_failed(d, &(struct kv_reply){.err = KV_MALFORMED, .applied = KV_APPLIED_MAYBE});
        return;
    } else if (d->ops->answered != NULL && d->err == KV_OK) {
        if (d->phase == TXN_LOCK || d->phase == TXN_VOTE) d->awaited = (struct txn_awaited){0};
        d->err = d->ops->answered(d, first, answer, reply->partition);
    }
    if (answer.clock_ms > d->heard_clock_ms) d->heard_clock_ms = answer.clock_ms;
    mark_due(d, first + answer.count, end < d->end ? end : d->end, true);
}

static void entry_done(struct request *r, const struct kv_reply *reply)
{
    struct txn_driver *d = r->owner;
    assert(d->phase == TXN_ENTRY && d->open == 1);
    d->open = 0;
    d->err = reply->err;
    d->is_in_doubt = reply->applied == KV_APPLIED_MAYBE;
    keep_reply(d, reply);
    make_ready(d);
}

/* ---- sending ---- */

struct request *txn_driver_begin_entry(struct txn_driver *d)
{
    struct subrequest entry = {.op = steps[TXN_ENTRY].op, .done = entry_done, .owner = d};
    struct request *r =
        subrequest_make_step(d->w, (struct subrequest_origin){d->keyspace, false, d->patient_ns}, entry);
    txn_driver_begin(d, TXN_ENTRY, 0, 0);
    d->open = r != NULL;
    if (r != NULL) return r;
    d->reply = TXN_BUSY("the node is over limit.queue");
    d->err = KV_BUSY;
    return NULL;
}

uint32_t txn_partition_id(const struct worker *w, struct kv_slice encoded_key)
{
    const struct partition *p = request_partition(w, encoded_key);
    return p == NULL ? UINT32_MAX : p->id;
}

/* Makes the request for one step, which borrows `args` and the worker's message buffer until it is started. Returns
 * NULL if the node is over limit.queue or out of memory. */
static struct request *step_make(struct txn_driver *d, enum txn_phase phase, const struct txn_step *header,
                                 uint32_t first, uint32_t end, struct kv_slice args[2], struct subrequest step)
{
    step.op = steps[phase].op;
    step.args = args;
    step.arg_count = 2;
    assert(txn_is_step(step.op));
    assert(first < end);
    struct kv_buf *message = &d->w->txn->message;
    kv_buf_clear(message);
    txn_step_put(message, header);
    for (uint32_t i = first; i < end; i++) {
        struct txn_item item = d->slots[i].item;
        if (!steps[phase].sends_data) item.data.size = 0;
        txn_item_put(message, &item);
    }
    args[0] = d->slots[first].item.key;
    args[1] = kv_buf_slice(message);
    return message->failed ? NULL
                           : subrequest_make_step(d->w, (struct subrequest_origin){d->keyspace, d->roams, 0}, step);
}

/* Returns the end of the slots that the next step takes. They begin at d->first, are due, and lie in one partition by
 * this node's map. A step that returns rows takes only as many keys as always fit its answer, and a TXPREPARE takes one
 * chunk of effects. */
static uint32_t run_end(const struct txn_driver *d)
{
    if (d->phase == TXN_COMMIT) return d->slot_count; /* The commit record holds all effects. */
    if (d->phase == TXN_VOTE) return prepare_end(d, d->first);
    const struct partition *p = request_partition(d->w, d->slots[d->first].item.key);
    uint32_t end = d->first + 1, end_max = d->end, heads_max = server_limits.txn_step_keys;
    if ((d->phase == TXN_READ || d->phase == TXN_LOCK) && end_max - d->first > heads_max)
        end_max = d->first + heads_max;
    uint32_t value_count = 1;
    for (size_t bytes = d->slots[d->first].item.data.size; end < end_max; end++) {
        const struct txn_slot *next = &d->slots[end];
        value_count += (d->phase == TXN_READ || d->phase == TXN_LOCK) && next->item.needs_value;
        if (value_count > TXN_STEP_VALUES_MAX) break;
        bool has_no_effects =
            d->phase == TXN_PREPARE && next->item.data.size == 0; /* Such a key must not end the step. */
        bytes += next->item.key.size + next->item.data.size;
        if (!(next->is_due || has_no_effects) || request_partition(d->w, next->item.key) != p) break;
        if (d->phase == TXN_PREPARE && bytes > server_limits.bulk_chunk_bytes) break;
    }
    return end;
}

/* Returns whether to read a key from the local replica without confirmation. That pays if a confirmed read would need a
 * round trip, and if the replica is likely to be current. */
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
    if (d->phase == TXN_LOCK || d->phase == TXN_VOTE) header.primary = d->slots[0].item.key;
    if (d->phase == TXN_LOCK && first > 0) header.held = d->slots[first - 1].item.key;
    uint8_t time[sizeof d->time_ms];
    le64_put(time, d->time_ms);
    if (d->time_ms != 0 && (d->phase == TXN_COMMIT || d->phase == TXN_RESOLVE))
        header.time = kv_slice(time, sizeof time);
    if (d->waits_first && header.id.grant.index == 0) header.flags &= ~(uint32_t)TXN_STEP_TRY;
    header.flags |= steps[d->phase].flags;
    struct kv_slice args[2];
    enum txn_phase phase = phase_of_step(d, first);
    struct subrequest step = {.deadline_ns = d->deadline_ns, .done = step_done, .owner = d};
    if (step.deadline_ns > now_ns + KV_MS(STEP_MS_MAX)) step.deadline_ns = now_ns + KV_MS(STEP_MS_MAX);
    step.owner_id = (uint64_t)first << 32 | end;
    struct request *r = step_make(d, phase, &header, first, phase == TXN_COMMIT ? d->slot_count : end, args, step);
    if (r == NULL) {
        step_failed(d, &TXN_BUSY("the node is over limit.queue"));
        return;
    }
    if (d->phase == TXN_READ && (d->must_guess || (d->may_guess && is_worth_guessing(d->w, args[0])))) {
        r->body.level = KV_LEVEL_ANY;
        d->has_guessed = true;
    }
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
        if (!has_time_at(d, now_ns)) d->err = d->reply.err;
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

/* The reply to a renewal is ignored. If recovery has aborted the transaction meanwhile, its commit is refused. */
static void renewed(struct request *, const struct kv_reply *)
{
}

/* A listing that has lost one partition lock releases all of them. Otherwise it could wait in that partition for a
 * transaction that in turn waits for another of its partitions. The driver may have ended, so it is looked up by id. */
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
    bool holds_partition = phase == TXN_PARTITION_LOCK && !txn_is_passed_over(d->slots[slot].item.grant);
    struct subrequest step = {.deadline_ns = worker_event_now_ns(d->w) + KV_MS(2 * RENEW_MS),
                              .done = holds_partition ? partition_renewed : renewed,
                              .owner_id = d->header.id.nonce[0]};
    struct request *r = step_make(d, phase, &header, slot, slot + 1, args, step);
    if (r != NULL) request_start(r);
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
