#include "client/base/mutant.h"
#include "server/cluster/keyspaces.h"
#include "server/txn/coordinator_impl.h"

/* What a coordinator owes its members: their replies, their deadlines, and an account of their memory. */
enum {
    MIXED_PATIENCE_MS = 300, /* how long a step may keep a batch waiting before its members try alone */
    SHARED_PATIENCE_MS = 1000,
    MIXED_CONFLICTS_MAX = 3 /* until then a member tries again with the next mixed batch */
};

const struct kv_key_rule *coordinator_rule(const struct coordinator *c)
{
    if (c->driver.keyspace == KV_KEYSPACE_DEFAULT) return &kv_key_rule_default;
    const struct kv_keyspace *k = keyspaces_find(c->driver.w, c->driver.keyspace);
    return k == NULL ? NULL : &k->rule;
}

/* ---- limit.client_memory ---- */

void coordinator_evict(struct budget_account *a, size_t bytes)
{
    struct coordinator *c = container_of(a, struct coordinator, account);
    assert(c->driver.phase != TXN_COMMIT && !c->is_evicted);
    c->is_evicted = true;
    coordinator_drop_results(c);
    txn_cache_clear(&c->space.cache);
    txn_driver_wake(&c->driver);
    if (!is_shared(c)) txn_note_eviction(c->driver.w, bytes);
}

bool coordinator_charge(struct coordinator *c)
{
    bool is_open = first_open(c) != NULL, executes = is_open && !c->is_evicted;
    if (!executes) txn_cache_clear(&c->space.cache);
    if (!is_open) coordinator_set_pinned(c, true);
    size_t bytes = sizeof *c + txn_workspace_bytes(&c->space) + c->series.effects.size_bytes + c->writes.size;
    kv_list_each(at, &c->members)
    {
        if (!executes) txn_listings_free(&txn_member_of(at)->listings);
        bytes += txn_member_bytes(txn_member_of(at));
    }
    budget_charge(&c->driver.w->budget, &c->account, c->is_evicted && is_open ? 0 : bytes);
    return !c->is_evicted;
}

void coordinator_set_pinned(struct coordinator *c, bool is_pinned)
{
    budget_set_pinned(&c->driver.w->budget, &c->account, is_pinned);
}

bool coordinator_pin_for_commit(struct coordinator *c)
{
    struct budget *budget = &c->driver.w->budget;
    if (!coordinator_charge(c)) return false;
    if (budget_may_pin(budget, &c->account)) {
        coordinator_set_pinned(c, true);
        return true;
    }
    size_t bytes = c->account.bytes;
    budget_charge(budget, &c->account, 0);
    coordinator_evict(&c->account, bytes);
    return false;
}

/* ---- coming and going ---- */

/* It executes over what is locked, and its other keys are found as a script's are. Idempotency records are not. */
bool coordinator_takes_late(const struct coordinator *c, const struct txn_member *m)
{
    const struct txn_plan *plan = &c->space.plan;
    if (!plan->finds_keys || c->driver.phase != TXN_LOCK || c->execution_count > 0 || c->is_evicted) return false;
    if (c->receipt.attempts != 1 || c->driver.err != KV_OK || first_open(c) == NULL) return false;
    bool has_records = m->has_sequence || m->plan.idempotency_key.size > 0;
    bool adds_data = m->plan.adds_data || m->plan.script_may_add_data;
    return (!has_records || MUTANT(txn_late_member_unrecorded)) &&
           (!adds_data || plan->adds_data || plan->script_may_add_data);
}

void coordinator_add(struct coordinator *c, struct txn_member *m)
{
    kv_list_append(&c->members, &m->link);
    m->coordinator = c;
    m->is_late = c->batch.is_started && c->driver.sent_end == c->driver.slot_count;
    script_session_free(&m->scripts);
    script_session_init(&m->scripts, m->w->txn->scripts, c->batch.keyspace);
    m->scripts.miss_count = m->listings.miss_count = &c->space.cache.miss_count;
    if (!c->batch.is_started) return;
    txn_member_extend_deadline(m, c->driver.deadline_ns);
    (void)coordinator_charge(c);
}

void coordinator_send_back(struct txn_member *m)
{
    for (struct coordinator *c = m->coordinator; m != NULL && m->coordinator == c; m = m->after) {
        txn_result_free(&m->result);
        m->is_settled = false;
        txn_queue_return(m);
    }
}

static bool has_all_keys(const struct coordinator *c, const struct txn_member *m)
{
    for (uint32_t i = 0; i < m->plan.key_count; i++) {
        uint32_t slot = txn_plan_find(&c->space.plan, m->plan.keys[i].key)->slot;
        if (txn_is_passed_over(c->driver.slots[slot].item.grant)) return false;
    }
    return true;
}

/* From the last to the first, since each takes only later ones along. */
void coordinator_send_back_passed_over(struct coordinator *c)
{
    assert(!c->space.plan.finds_keys); /* a script could reach a key that is not locked */
    for (struct kv_list *at = c->members.previous, *previous; at != &c->members; at = previous) {
        struct txn_member *m = txn_member_of(at);
        previous = at->previous;
        if (m->request == NULL || has_all_keys(c, m) || MUTANT(txn_batch_ignores_conflict)) continue;
        m->is_contended = ++m->conflict_count >= MIXED_CONFLICTS_MAX || !c->batch.is_mixed;
        coordinator_send_back(m);
    }
}

bool coordinator_members_have_time(const struct coordinator *c)
{
    uint64_t now_ns = worker_event_now_ns(c->driver.w);
    for (struct kv_list *at = c->members.next; at != &c->members; at = at->next) {
        const struct txn_member *m = txn_member_of(at);
        if (m->request == NULL) continue;
        if (now_ns >= m->started_ns + KV_MS(TXN_CONTENTION_MS / 2)) return false;
        if (m->request->body.deadline_ms != 0 && now_ns + KV_MS(SHARED_PATIENCE_MS) >= m->deadline_ns) return false;
    }
    return true;
}

void coordinator_regroup(struct coordinator *c)
{
    kv_list_each(at, &c->members) txn_member_of(at)->is_regrouping = txn_member_of(at)->is_contended = true;
    for (struct txn_member *m; (m = first_open(c)) != NULL;) coordinator_send_back(m);
}

void coordinator_member_ended(struct coordinator *c)
{
    (void)coordinator_charge(c);
}

bool coordinator_is_committing(const struct coordinator *c)
{
    return c->driver.phase == TXN_COMMIT;
}

void coordinator_extend_deadline(struct coordinator *c)
{
    struct txn_driver *d = &c->driver;
    uint64_t patience_ns = 0, last_ns = 0;
    if (is_shared(c) && d->phase != TXN_COMMIT)
        patience_ns = worker_event_now_ns(d->w) + KV_MS(c->batch.is_mixed ? MIXED_PATIENCE_MS : SHARED_PATIENCE_MS);
    uint64_t many_keys_ns =
        worker_event_now_ns(d->w) + d->w->config->resp_deadline + KV_MS(d->slot_count / TXN_KEYS_PER_MS);
    kv_list_each(at, &c->members)
    {
        struct txn_member *m = txn_member_of(at);
        txn_member_extend_deadline(m, patience_ns != 0 ? patience_ns : many_keys_ns);
        if (m->request != NULL && m->deadline_ns > last_ns) last_ns = m->deadline_ns;
    }
    if (last_ns != 0) d->deadline_ns = patience_ns != 0 ? patience_ns : last_ns;
}

/* ---- replies ---- */

static void reply_result(struct coordinator *c, struct txn_member *m)
{
    struct kv_reply reply = m->result.reply;
    struct kv_buf receipt = {0};
    if ((m->plan.body.flags & KV_TXN_RECEIPT) != 0 && reply.detail.size == 0) {
        txn_receipt_json(&c->receipt, &c->driver.header.id, &receipt);
        reply.detail = kv_buf_slice(&receipt);
    }
    /* A later member may have written the key under the same version. */
    if (c->batch.overlaps && kv_op_is_redis(m->request->body.op)) reply.version = (struct kv_version){0};
    reply.applied = KV_APPLIED_YES;
    reply.phase = m->plan.is_read_only ? KV_PHASE_READ : KV_PHASE_APPLY;
    reply.node = c->driver.w->node_id;
    request_finish(txn_member_detach(m), &reply);
    kv_buf_free(&receipt);
}

void coordinator_reply_results(struct coordinator *c)
{
    assert(!c->is_evicted);
    coordinator_set_pinned(c, true);
    txn_queue_release(c->driver.w, &c->batch);
    kv_list_each(at, &c->members)
    {
        struct txn_member *m = txn_member_of(at);
        assert(m->is_settled || m->request == NULL);
        if (m->is_settled && m->result.reply.err == KV_OK) script_session_publish(&m->scripts);
        if (m->request != NULL) reply_result(c, m);
        txn_member_free(m);
    }
    (void)coordinator_charge(c);
}

static void reply_failure(struct coordinator *c, struct txn_member *m, enum kv_err err)
{
    const struct txn_driver *d = &c->driver;
    const char *error = c->space.plan.error;
    bool reads_in_parts = err == KV_TOO_BIG && txn_member_may_read_in_parts(m) && coordinator_rule(c) != NULL;
    struct request *r = txn_member_detach(m);
    if (d->phase == TXN_COMMIT && d->is_in_doubt && !m->plan.is_read_only) r->maybe = true;
    if (c->is_evicted) {
        request_fail(r, KV_BUSY, TXN_EVICTED_TEXT);
    } else if (reads_in_parts) {
        if (!fan_start(r, coordinator_rule(c))) request_park(r, 1); /* key by key; or its partitions have merged */
    } else if (err == KV_TOO_BIG || error[0] != 0) {
        txn_refuse(r, err, error[0] != 0 ? error : TXN_CACHE_TOO_BIG);
    } else {
        struct kv_reply reply = d->failure.err == err ? d->failure : (struct kv_reply){.err = err};
        reply.applied = r->maybe ? KV_APPLIED_MAYBE : KV_APPLIED_NO;
        reply.node = d->w->node_id;
        request_finish(r, &reply);
    }
}

void coordinator_fail(struct coordinator *c, enum kv_err err)
{
    bool is_decided = c->driver.phase == TXN_COMMIT && !MUTANT(txn_batch_repeats_doubt);
    txn_queue_forget(c->driver.w, &c->batch);
    coordinator_set_pinned(c, true); /* a reply may charge the budget */
    if (is_shared(c) && !is_decided) {
        kv_list_each(at, &c->members) txn_member_of(at)->is_alone = true;
        for (struct txn_member *m; (m = first_open(c)) != NULL;) coordinator_send_back(m);
    }
    kv_list_each(at, &c->members) if (txn_member_of(at)->request != NULL) reply_failure(c, txn_member_of(at), err);
    (void)coordinator_charge(c);
}
