#include "server/txn/commit/listing.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/request/subrequest.h"

enum {
    TTL_MS = 1000,
    NEXT_LOCK_MS = 500, /* how long it keeps partitions locked while it waits for another */
    BACKOFF_MS = 10,    /* for each conflict, so that writers get their turn between its attempts */
    BACKOFF_MS_MAX = 300
};

enum stage { STAGE_BACKOFF, STAGE_REACH, STAGE_LOCK, STAGE_LIST, STAGE_CHECK, STAGE_IDLE, STAGE_UNLOCK };

struct txn_listing_attempt {
    struct txn_driver driver; /* has a slot for the first key of each partition */
    struct txn_driver *owner; /* NULL: it has ended, and `member` must not be used */
    struct txn_member *member;
    enum stage stage;
    uint64_t start_ns;
    struct kv_buf keys; /* The slots borrow these txn_items. The data of each is the end of the range that it locks. */
    enum kv_err err;
    char detail[160];
};

static struct txn_listing_attempt *attempt_of(struct txn_driver *d)
{
    return container_of(d, struct txn_listing_attempt, driver);
}

static void fail(struct txn_listing_attempt *a, enum kv_err err, struct kv_slice why)
{
    a->err = err;
    (void)snprintf(a->detail, sizeof a->detail, "%.*s", (int)why.size, why.size == 0 ? "" : (const char *)why.data);
}

/* ---- locking ---- */

static void add_all_partitions(struct txn_listing_attempt *a)
{
    struct kv_key from, end;
    kv_key_start(a->member->kind, a->driver.keyspace, &from);
    kv_key_end(a->member->kind, a->driver.keyspace, &end);
    for (struct kv_slice at = kv_key_slice(&from), to; kv_slice_cmp(at, kv_key_slice(&end)) < 0; at = to) {
        const struct partition *p = request_partition(a->driver.w, at);
        const struct descriptor *known = p == NULL ? NULL : map_descriptor(p);
        to = kv_key_slice(known != NULL && kv_slice_cmp(kv_key_slice(&known->to), at) > 0 ? &known->to : &end);
        txn_item_put(&a->keys, &(struct txn_item){.key = at, .data = to});
    }
}

static enum kv_err add_partitions_of_keys(struct txn_listing_attempt *a)
{
    const struct kv_request *read = &a->member->request->body;
    const struct kv_key_rule *rule = txn_rule(a->driver.w, a->driver.keyspace);
    struct kv_map added = {0};
    enum kv_err err = rule != NULL ? KV_OK : KV_NO_KEYSPACE;
    for (uint32_t i = 0; i < read->arg_count && err == KV_OK; i++) {
        struct partition *p = NULL;
        if (request_partition_of(a->driver.w, rule, read->args[i], &p) != KV_OK) err = KV_CONFLICT;
        if (err != KV_OK || kv_map_get(&added, p->id) != NULL) continue;
        const struct descriptor *d = map_descriptor(p);
        txn_item_put(&a->keys, &(struct txn_item){.key = kv_key_slice(&d->from), .data = kv_key_slice(&d->to)});
        if (!kv_map_put(&added, p->id, p)) err = KV_NO_MEMORY;
    }
    kv_map_free(&added);
    return err;
}

/* The map may be stale or have gaps. The answers show whether each slot has reached the whole of its range. */
static enum kv_err make_slots(struct txn_listing_attempt *a)
{
    enum kv_err err = KV_OK;
    if (a->member->plan.is_divided) err = add_partitions_of_keys(a);
    else add_all_partitions(a);
    if (err != KV_OK) return err;
    if (a->keys.failed || !txn_driver_take_items(&a->driver, kv_buf_slice(&a->keys))) return KV_NO_MEMORY;
    txn_driver_sort(&a->driver, 0);
    for (uint32_t i = 0; i < a->driver.slot_count; i++)
        if (txn_member_end_if_lost(a->member, request_partition(a->driver.w, a->driver.slots[i].item.key)))
            return KV_CONFLICT;
    return KV_OK;
}

static enum kv_err answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t)
{
    struct txn_listing_attempt *a = attempt_of(d);
    struct txn_item item;
    if (a->stage != STAGE_REACH && a->stage != STAGE_LOCK) return KV_OK;
    if (a->owner == NULL) return KV_CLOSED;
    for (uint32_t i = first; i < first + answer.count; i++) {
        if (!txn_item_next(&answer.items, &item)) return KV_MALFORMED;
        if (item.data.size > 0 && kv_slice_cmp(item.data, d->slots[i].item.data) < 0)
            return KV_CONFLICT; /* it has been split */
        if (a->stage == STAGE_LOCK) d->slots[i].item.grant = item.grant;
    }
    if (a->stage == STAGE_LOCK)
        d->deadline_ns = worker_event_now_ns(d->w) + peers_allow_distance(d->w, KV_MS(NEXT_LOCK_MS));
    return KV_OK;
}

static void begin_steps(struct txn_listing_attempt *a, enum stage stage, enum txn_phase phase)
{
    struct txn_driver *d = &a->driver;
    const struct request *r = a->member->request;
    uint32_t key_count = r != nullptr && a->member->plan.is_divided ? r->body.arg_count : 0;
    a->stage = stage;
    d->deadline_ns = worker_event_now_ns(d->w) + d->w->config->resp_deadline + KV_MS(key_count / KEYS_PER_MILLISECOND);
    txn_driver_begin(d, phase, 0, d->slot_count);
}

static void unlock(struct txn_listing_attempt *a)
{
    struct txn_driver *d = &a->driver;
    uint32_t count = d->renews_partitions ? d->slot_count : 0;
    a->stage = STAGE_UNLOCK;
    d->renews_partitions = false;
    d->header.flags = TXN_STEP_ENDS;
    txn_driver_begin_cleanup(d, TXN_PARTITION_UNLOCK, 0, count);
}

/* ---- listing ---- */

static void listed(struct request *r, const struct kv_reply *reply)
{
    struct txn_listing_attempt *a = r->owner;
    txn_driver_wake(&a->driver);
    if (a->owner == NULL) return;
    fail(a, reply->err, reply->err == KV_OK ? kv_str("") : reply->detail);
    struct txn_listings *listings = &a->member->listings;
    if (a->err == KV_OK && !a->member->plan.is_divided) a->err = txn_listings_fill_keys(listings, reply->value);
    else if (a->err == KV_OK) kv_buf_append_slice(&listings->reply, reply->value);
    if (listings->reply.failed) a->err = KV_NO_MEMORY;
    if (a->err == KV_TOO_BIG && a->detail[0] == '\0')
        (void)snprintf(a->detail, sizeof a->detail,
                       "transaction lists more than %s of key names; next: SCAN outside it",
                       limit_text(server_limits.txn_read_bytes).text);
}

/* Returns the next read that the transaction needs. Its op is KV_OP_NONE if there is none. */
static struct kv_txn_command next_read(const struct txn_member *m)
{
    if (m->plan.is_divided && m->listings.reply.size == 0) return m->plan.body.commands[0];
    const struct txn_listing *wanted = txn_listings_wanted_keys(&m->listings);
    if (wanted == NULL) return (struct kv_txn_command){};
    if (wanted->question.op != KV_OP_NONE) return wanted->question;
    return (struct kv_txn_command){wanted->is_count ? KV_OP_DBSIZE : KV_OP_KEYS, &wanted->pattern, !wanted->is_count};
}

/* False: nothing is left to list, or the attempt has failed. */
static bool list_next(struct txn_listing_attempt *a)
{
    struct kv_txn_command read = next_read(a->member);
    if (read.op == KV_OP_NONE) return false;
    struct subrequest s = {.op = read.op, .args = read.args, .arg_count = read.arg_count, .done = listed, .owner = a};
    struct request *r = subrequest_make(a->member->request, s);
    if (r == NULL) {
        fail(a, KV_BUSY, kv_str("the node is over limit.queue"));
        return false;
    }
    r->patient_ns = 0; /* The transaction waits for a lost partition later, without its locks. */
    r->reason = PLAN_LOCKED;
    a->stage = STAGE_LIST;
    if (request_own(r)) request_start(r);
    return true;
}

/* ---- stages ---- */

/* Begins the next stage. False: none is left, so the owner is to be woken. */
static bool go_on(struct txn_listing_attempt *a)
{
    struct txn_driver *d = &a->driver;
    if (a->stage == STAGE_BACKOFF && worker_event_now_ns(d->w) < a->start_ns) {
        txn_driver_defer(d, a->start_ns);
    } else if (a->stage == STAGE_BACKOFF && !MUTANT(txn_listing_unlocked)) {
        a->err = make_slots(a);
        if (a->err != KV_OK) return false;
        begin_steps(a, STAGE_REACH, TXN_PARTITION_CHECK);
    } else if (a->stage == STAGE_REACH) {
        d->renews_partitions = true;
        begin_steps(a, STAGE_LOCK, TXN_PARTITION_LOCK);
    } else {
        return a->stage != STAGE_CHECK && list_next(a);
    }
    return true;
}

static void phase_ended(struct txn_driver *d, enum kv_err err)
{
    struct txn_listing_attempt *a = attempt_of(d);
    if (a->stage == STAGE_UNLOCK) {
        txn_driver_end(d);
        return;
    }
    if (a->owner == NULL) {
        unlock(a);
        return;
    }
    if (err != KV_OK)
        fail(a, a->stage == STAGE_LOCK && txn_error_is_transient(err) ? KV_CONFLICT : err, d->reply.detail);
    if (a->err == KV_OK && a->member->request == NULL) a->err = KV_TIMEOUT;
    if (a->err == KV_OK && go_on(a)) return;
    a->stage = STAGE_IDLE;
    txn_driver_wake(a->owner);
}

static void destroy(struct txn_driver *d)
{
    struct txn_listing_attempt *a = attempt_of(d);
    kv_buf_free(&a->keys);
    free(d->slots);
    free(a);
}

struct txn_listing_attempt *listing_begin(struct txn_member *m, struct txn_driver *owner)
{
    static const struct txn_driver_ops ops = {.answered = answered, .phase_ended = phase_ended, .destroy = destroy};
    struct worker *w = m->w;
    struct txn_listing_attempt *a = calloc(1, sizeof *a);
    if (a == NULL) return NULL;
    uint64_t backoff_ms = (uint64_t)BACKOFF_MS * m->conflict_count;
    a->driver = (struct txn_driver){.ops = &ops, .w = w, .keyspace = owner->keyspace, .roams = owner->roams};
    a->driver.header = (struct txn_step){.node = w->node_id, .ttl_ms = TTL_MS};
    a->driver.header.id.nonce[0] = worker_random(w);
    a->driver.header.id.nonce[1] = worker_random(w);
    a->owner = owner;
    a->member = m;
    a->start_ns = worker_event_now_ns(w) + KV_MS(backoff_ms < BACKOFF_MS_MAX ? backoff_ms : BACKOFF_MS_MAX);
    if (m->conflict_count > 0 && !txn_member_has_time(m))
        fail(a, KV_BUSY, kv_str("other transactions kept its keyspace for too long; next: kvctl txn list"));
    txn_driver_begin(&a->driver, TXN_PARTITION_CHECK, 0, 0);
    return a;
}

void listing_check(struct txn_listing_attempt *a)
{
    assert(a->stage == STAGE_IDLE && a->err == KV_OK);
    begin_steps(a, STAGE_CHECK, TXN_PARTITION_CHECK);
}

void listing_end(struct txn_listing_attempt *a)
{
    if (a == NULL) return;
    a->owner = NULL;
    if (a->stage == STAGE_IDLE) unlock(a);
}

bool listing_is_pending(const struct txn_listing_attempt *a)
{
    return a->stage != STAGE_IDLE;
}

struct kv_reply listing_result(const struct txn_listing_attempt *a)
{
    assert(a->stage == STAGE_IDLE);
    return (struct kv_reply){.err = a->err, .phase = KV_PHASE_READ, .detail = kv_str(a->detail)};
}

struct kv_slice listing_partitions(const struct txn_listing_attempt *a)
{
    return kv_buf_slice(&a->keys);
}

const struct txn_id *listing_lock_id(const struct txn_listing_attempt *a)
{
    return a != NULL && !MUTANT(txn_listing_unlocked) ? &a->driver.header.id : NULL;
}
