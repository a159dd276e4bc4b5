#include <inttypes.h>

#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/txn/coordinator.h"
#include "server/txn/coordinator_impl.h"

/* What a coordinator owes its client: the reply, the deadline, and an account of its memory. */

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

bool coordinator_charge(struct coordinator *c)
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

/* ---- the client's request ---- */

static struct request *detach(struct coordinator *c)
{
    struct request *r = c->request;
    c->request = NULL;
    coordinator_set_pinned(c, true);
    (void)coordinator_charge(c);
    r->children = NULL;
    r->state = REQUEST_NEW;
    return r;
}

void coordinator_abandon(struct request *r)
{
    struct coordinator *c = r->children;
    if (c->driver.phase == TXN_COMMIT) r->maybe = true;
    (void)detach(c);
}

void coordinator_extend_deadline(struct coordinator *c)
{
    struct worker *w = c->driver.w;
    if (c->request == NULL) return;
    if (c->request->body.deadline_ms == 0) c->deadline_ns = worker_event_now_ns(w) + w->config->resp_deadline;
    uint64_t last_ns = c->started_ns + KV_MS(KV_REPEAT_MS_MAX); /* a repeated commit must still be remembered */
    if (c->deadline_ns > last_ns) c->deadline_ns = last_ns;
    c->driver.deadline_ns = c->deadline_ns;
    c->request->deadline_ns = c->deadline_ns + KV_MS(GRACE_MS);
}

void coordinator_reply_result(struct coordinator *c)
{
    assert(!c->is_evicted);
    coordinator_set_pinned(c, true);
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

bool coordinator_may_read_in_parts(const struct request *r)
{
    return kv_op_has(r->body.op, KV_CMD_PER_KEY) && !kv_op_has(r->body.op, KV_CMD_BLIND);
}

void coordinator_reply_failure(struct coordinator *c, enum kv_err err)
{
    const struct txn_driver *d = &c->driver;
    if (c->request == NULL) return;
    struct request *r = detach(c);
    bool may_commit = d->phase == TXN_COMMIT && d->is_in_doubt && !c->space.plan.is_read_only;
    if (may_commit) r->maybe = true;
    if (c->is_evicted) {
        request_fail(r, KV_BUSY, "the node is over limit.client_memory");
    } else if (err == KV_TOO_BIG && coordinator_may_read_in_parts(r) && coordinator_rule(c) != NULL) {
        if (!fan_start(r, coordinator_rule(c))) request_park(r, 1); /* key by key; or its partitions have merged */
    } else if (err == KV_TOO_BIG || c->space.plan.error[0] != 0) {
        txn_refuse(r, err, c->space.plan.error[0] != 0 ? c->space.plan.error : TXN_CACHE_TOO_BIG);
    } else {
        struct kv_reply reply = d->failure.err == err ? d->failure : (struct kv_reply){.err = err};
        reply.applied = r->maybe ? KV_APPLIED_MAYBE : KV_APPLIED_NO;
        reply.node = d->w->node_id;
        request_finish(r, &reply);
    }
}

void coordinator_woken(struct txn_driver *d)
{
    struct coordinator *c = coordinator_of(d);
    if (c->is_evicted) coordinator_reply_failure(c, KV_BUSY);
}
