#include "server/txn/coordinator.h"

#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/core/feature.h"
#include "server/txn/driver.h"
#include "server/txn/receipt.h"
#include "server/txn/retention.h"

/* The coordinator of one transaction. It keeps nothing durable: if it dies, recovery.c finishes its work.
 *
 *   READ -> VALIDATE -> reply                                  read-only, and nothing changed in between
 *               |
 *               v
 *             LOCK -> execute -> COMMIT -> reply -> RESOLVE -> FORGET
 *              ^ |                  |
 *              | v                  | recovery aborted it first
 *             ABORT <---------------+
 *
 * While the outcome of a commit is unknown, it releases no lock. */
enum {
    TTL_MS = 1000, /* of the first attempt's locks; it grows with each attempt */
    TTL_MS_MAX = 3000,
    CONTENTION_MS = 10000, /* how long a request without a deadline of its own may keep waiting for locks */
    GRACE_MS = 200,        /* the request outlives its steps, whose errors say more than its own timeout */
    COMMIT_BYTES_MAX = LOG_ENTRY_BYTES_MAX - (64 << 10),
    ITEM_OVERHEAD_BYTES = 24
};

struct coordinator {
    struct txn_driver driver;
    struct request *request; /* NULL: answered. The plan's commands must not be used then */
    struct txn_plan plan;
    struct kv_buf *data; /* for each key: what its item carries */
    struct overlay rows; /* fetched from the partitions */
    struct txn_result result;
    uint8_t sequence_sub[STORE_SUB_BYTES];
    bool has_sequence;
    uint64_t clock_ms;
    uint32_t value_bytes_max;
    uint32_t done_count; /* keys locked so far; after the commit, keys resolved by it */
    uint64_t started_ns, phase_started_ns, deadline_ns;
    struct txn_receipt receipt;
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

/* ---- the client's request ---- */

static struct request *detach(struct coordinator *c)
{
    struct request *r = c->request;
    c->request = NULL;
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
    if (c->request == NULL) return;
    struct kv_reply reply = c->result.reply;
    struct kv_buf receipt = {0};
    if ((c->plan.body.flags & KV_TXN_RECEIPT) != 0 && reply.detail.size == 0) {
        txn_receipt_json(&c->receipt, &c->driver.header.id, &receipt);
        reply.detail = kv_buf_slice(&receipt);
    }
    reply.applied = KV_APPLIED_YES;
    reply.phase = c->plan.is_read_only ? KV_PHASE_READ : KV_PHASE_APPLY;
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

static void reply_failure(struct coordinator *c, enum kv_err err)
{
    const struct txn_driver *d = &c->driver;
    if (c->request == NULL) return;
    struct request *r = detach(c);
    bool may_commit = d->phase == TXN_COMMIT && d->is_in_doubt && !c->plan.is_read_only;
    if (may_commit) r->maybe = true;
    if (err == KV_TOO_BIG && r->body.op == KV_OP_MGET && rule_of(c) != NULL) {
        if (!fan_start(r, rule_of(c))) request_park(r, 1); /* key by key; or its partitions have merged */
    } else if (err == KV_TOO_BIG) {
        txn_refuse(r, err, "transaction reads or writes more than 15 MiB");
    } else {
        struct kv_reply reply = d->failure.err == err ? d->failure : (struct kv_reply){.err = err};
        reply.applied = r->maybe ? KV_APPLIED_MAYBE : KV_APPLIED_NO;
        reply.node = d->w->node_id;
        request_finish(r, &reply);
    }
}

/* ---- fetching and executing ---- */

static enum kv_err take_item(struct coordinator *c, uint32_t i, struct txn_item item, uint64_t clock_ms)
{
    struct txn_driver *d = &c->driver;
    if (d->phase == TXN_VALIDATE)
        return kv_version_cmp(item.grant, d->slots[i].item.grant) == 0 || MUTANT(txn_read_unvalidated) ? KV_OK
                                                                                                       : KV_CONFLICT;
    d->slots[i].item.grant = item.grant;
    if (d->phase == TXN_LOCK) {
        c->plan.keys[i].grant = item.grant;
        c->plan.keys[i].clock_ms = clock_ms;
        d->header.id.grant = c->plan.keys[0].grant;
        d->renews = true;
    }
    for (struct store_op row; txn_change_next(&item.data, &row);)
        if (overlay_apply(&c->rows, &row) == NULL) return KV_IO;
    return c->rows.size_bytes > KV_TXN_BYTES_MAX ? KV_TOO_BIG : KV_OK;
}

static enum kv_err answered(struct txn_driver *d, uint32_t first, struct txn_answer answer, uint32_t partition)
{
    struct coordinator *c = coordinator_of(d);
    c->done_count = first + answer.count;
    if (d->phase > TXN_LOCK) return KV_OK;
    if (d->phase != TXN_VALIDATE) {
        /* Without locks each partition has judged expiry, and what it returned is alive at the earliest clock. */
        bool is_later = answer.clock_ms > c->clock_ms;
        if (c->receipt.partition_count == 0 || is_later == (d->phase == TXN_LOCK)) c->clock_ms = answer.clock_ms;
        c->value_bytes_max = answer.value_bytes_max;
        txn_receipt_add(&c->receipt, partition);
    }
    extend_deadline(c);
    enum kv_err err = KV_OK;
    struct txn_item item;
    for (uint32_t i = first; i < first + answer.count && err == KV_OK; i++)
        err = txn_item_next(&answer.items, &item) ? take_item(c, i, item, answer.clock_ms) : KV_MALFORMED;
    return err;
}

static enum kv_err execute(struct coordinator *c)
{
    if (c->request == NULL) return KV_TIMEOUT;
    struct exec context = {.state = &c->rows.state,
                           .rule = rule_of(c),
                           .feature = feature_level(c->driver.w),
                           .clock_ms = c->clock_ms,
                           .value_bytes_max = c->value_bytes_max,
                           .dedup_retention_ms = c->clock_ms}; /* the partitions sent only what they retain */
    if (context.rule == NULL) return KV_NO_KEYSPACE;
    txn_result_free(&c->result);
    enum kv_err err = txn_execute(&c->plan, &context, c->has_sequence ? c->sequence_sub : NULL, &c->result);
    overlay_clear(&c->rows);
    return err == KV_OK && c->result.reply.err == KV_TOO_BIG && c->request->body.op == KV_OP_MGET ? KV_TOO_BIG : err;
}

static struct kv_buf *data_of(struct coordinator *c, const struct store_op *change)
{
    const struct txn_key *owner = txn_plan_owner(&c->plan, change);
    assert(owner != NULL);
    return &c->data[owner - c->plan.keys];
}

static void data_clear(struct coordinator *c)
{
    for (uint32_t i = 0; i < c->plan.key_count; i++) kv_buf_clear(&c->data[i]);
}

static enum kv_err data_attach(struct coordinator *c)
{
    size_t size_bytes = 0;
    for (uint32_t i = 0; i < c->plan.key_count; i++) {
        if (c->data[i].failed) return KV_BUSY;
        c->driver.slots[i].item.data = kv_buf_slice(&c->data[i]);
        size_bytes += c->data[i].size + c->plan.keys[i].key.size + ITEM_OVERHEAD_BYTES;
    }
    return size_bytes > COMMIT_BYTES_MAX ? KV_TOO_BIG : KV_OK;
}

static enum kv_err attach_effects(struct coordinator *c)
{
    data_clear(c);
    for (const struct overlay_change *change = c->result.effects.first; change != NULL; change = change->next)
        txn_change_put(data_of(c, &change->op), &change->op);
    overlay_clear(&c->result.effects);
    return data_attach(c);
}

static enum kv_err attach_record_names(struct coordinator *c)
{
    data_clear(c);
    if (c->has_sequence)
        kv_buf_append(data_of(c, &(struct store_op){.row.key = c->plan.first_key}), c->sequence_sub, STORE_SUB_BYTES);
    if (c->plan.idempotency_key.size > 0) {
        struct txn_record_subs subs;
        txn_record_subs(&c->plan, &subs);
        kv_buf_append(data_of(c, &(struct store_op){.row.key = c->plan.idempotency_key}), &subs, sizeof subs);
    }
    return data_attach(c);
}

/* ---- phases ---- */

static void give_up(struct coordinator *c, enum kv_err err, uint32_t locked_count)
{
    reply_failure(c, err);
    txn_driver_begin_cleanup(&c->driver, TXN_ABORT, 0, locked_count);
}

static void begin_attempt(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    uint32_t ttl_ms = TTL_MS * ++c->receipt.attempts;
    d->header = (struct txn_step){.flags = c->plan.adds_data ? TXN_STEP_ADDS_DATA : 0,
                                  .node = d->w->node_id,
                                  .ttl_ms = ttl_ms < TTL_MS_MAX ? ttl_ms : TTL_MS_MAX};
    d->header.id.nonce[0] = worker_random(d->w);
    d->header.id.nonce[1] = worker_random(d->w);
    c->receipt.partition_count = c->done_count = 0;
    overlay_clear(&c->rows);
    extend_deadline(c);
    enum kv_err err = attach_record_names(c);
    if (err == KV_OK) txn_driver_begin(d, TXN_LOCK, 0, d->slot_count);
    else give_up(c, err, 0);
}

/* Every key was unlocked and unchanged in both rounds, so the first round saw the state between the two. */
static void read_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (err == KV_OK && d->phase == TXN_READ && c->receipt.partition_count > 1) {
        txn_driver_begin(d, TXN_VALIDATE, 0, d->slot_count);
        return;
    }
    if (err == KV_CONFLICT && c->request != NULL) {
        begin_attempt(c);
        return;
    }
    if (err == KV_OK) err = execute(c);
    if (err == KV_OK) reply_result(c);
    else reply_failure(c, err);
    txn_driver_end(d);
}

static bool may_keep_waiting(const struct coordinator *c)
{
    return c->request != NULL && c->request->body.deadline_ms == 0 && c->driver.failure.err == KV_BUSY &&
           c->driver.failure.phase == KV_PHASE_PROPOSE && c->deadline_ns < c->started_ns + KV_MS(CONTENTION_MS) &&
           c->driver.w->config->resp_deadline >= KV_MS(GRACE_MS);
}

static void lock_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (err == KV_BUSY && may_keep_waiting(c)) {
        extend_deadline(c);
        txn_driver_begin(d, TXN_LOCK, c->done_count, d->slot_count);
        return;
    }
    if (err == KV_OK) err = execute(c);
    if (err == KV_OK) err = attach_effects(c);
    if (err != KV_OK) {
        give_up(c, err, d->sent_end);
        return;
    }
    if (MUTANT(txn_reply_before_commit)) reply_result(c);
    txn_driver_begin(d, TXN_COMMIT, 0, 1); /* also without effects: it proves that the locks were still held */
}

static void commit_ended(struct coordinator *c, enum kv_err err)
{
    struct txn_driver *d = &c->driver;
    if (err == KV_OK) {
        reply_result(c);
        txn_result_free(&c->result);
        txn_driver_begin_cleanup(d, TXN_RESOLVE, c->done_count, d->slot_count);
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
    c->receipt.phase_ns[d->phase] += now_ns - c->phase_started_ns + 1;
    c->phase_started_ns = now_ns;
    if (d->phase == TXN_READ || d->phase == TXN_VALIDATE) read_ended(c, err);
    else if (d->phase == TXN_LOCK) lock_ended(c, err);
    else if (d->phase == TXN_COMMIT) commit_ended(c, err);
    else if (d->phase == TXN_RESOLVE && err == KV_OK) txn_driver_begin_cleanup(d, TXN_FORGET, 0, 1);
    else if (d->phase == TXN_ABORT && c->request != NULL) begin_attempt(c);
    else txn_driver_end(d);
}

static void destroy(struct txn_driver *d)
{
    struct coordinator *c = coordinator_of(d);
    for (uint32_t i = 0; i < c->plan.key_count; i++) kv_buf_free(&c->data[i]);
    overlay_clear(&c->rows);
    txn_result_free(&c->result);
    struct txn_plan plan = c->plan; /* the coordinator itself lives in the plan's memory */
    txn_plan_free(&plan);
}

void txn_coordinate(struct request *r, struct txn_plan *plan)
{
    static const struct txn_driver_ops ops = {.answered = answered, .phase_ended = phase_ended, .destroy = destroy};
    struct coordinator *c = kv_arena_alloc(&plan->memory, sizeof *c);
    struct txn_slot *slots = kv_arena_alloc(&plan->memory, plan->key_count * sizeof *slots);
    struct kv_buf *data = kv_arena_alloc(&plan->memory, plan->key_count * sizeof *data);
    if (c == NULL || slots == NULL || data == NULL) {
        txn_plan_free(plan);
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    for (uint32_t i = 0; i < plan->key_count; i++) {
        slots[i] = (struct txn_slot){.item = {.key = plan->keys[i].key, .needs_value = plan->keys[i].needs_value}};
        data[i] = (struct kv_buf){0};
    }
    *c = (struct coordinator){.request = r, .plan = *plan, .data = data, .deadline_ns = r->deadline_ns};
    c->driver = (struct txn_driver){.ops = &ops,
                                    .w = r->w,
                                    .keyspace = r->body.keyspace,
                                    .slots = slots,
                                    .slot_count = plan->key_count,
                                    .roams = r->body.roams};
    c->started_ns = c->phase_started_ns = worker_event_now_ns(r->w);
    if (c->plan.body.retention_ms == 0) c->plan.body.retention_ms = txn_retention_ms(r->w, r->body.keyspace);
    c->has_sequence = r->body.sequence != 0 && !plan->is_read_only;
    struct command sequence = {.sequence = r->body.sequence};
    memcpy(sequence.client, r->body.client, sizeof sequence.client);
    command_sub(&sequence, c->sequence_sub);
    overlay_init(&c->rows, NULL);

    r->state = REQUEST_FANNED;
    r->children = c;
    r->abandon = abandon;
    extend_deadline(c);
    if (plan->is_read_only) txn_driver_begin(&c->driver, TXN_READ, 0, plan->key_count);
    else begin_attempt(c);
}
