#include "server/txn/member.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/core/feature.h"
#include "server/txn/coordinator.h"
#include "server/txn/driver.h"
#include "server/txn/queue.h"
#include "server/txn/retention.h"

static void abandon(struct request *r, void *holder)
{
    struct txn_member *m = holder;
    if (m->is_away || (m->coordinator != NULL && coordinator_is_committing(m->coordinator))) r->maybe = true;
    (void)txn_member_detach(m);
    if (m->coordinator != NULL) coordinator_member_ended(m->coordinator);
}

struct txn_member *txn_member_make(struct request *r, enum kv_key_kind kind, struct txn_plan *plan)
{
    struct worker *w = r->w;
    size_t bytes = 0;
    for (uint32_t i = 0; i < r->body.arg_count; i++) bytes += sizeof *r->body.args + r->body.args[i].size;
    bool may_share =
        feature_has(w, FEATURE_BATCHES) && bytes <= TXN_SHARING_BYTES_MAX && plan->key_count <= TXN_SHARING_KEYS_MAX;
    uint32_t hash_count = may_share ? plan->key_count : 0;
    if (may_share && !txn_meeting_prepare(r)) {
        txn_plan_free(plan);
        return NULL;
    }
    struct txn_member *m = malloc(sizeof *m + hash_count * sizeof m->hashes[0]);
    if (m == NULL) {
        txn_plan_free(plan);
        request_fail(r, KV_BUSY, "out of memory");
        return NULL;
    }
    *m = (struct txn_member){.w = w,
                             .request = r,
                             .plan = *plan,
                             .kind = kind,
                             .habit = txn_habit_name(plan),
                             .seed = worker_random(w),
                             .has_sequence = r->body.sequence != 0 && !plan->is_read_only && plan->first_key.size > 0,
                             .started_ns = worker_event_now_ns(w),
                             .deadline_ns = r->deadline_ns,
                             .request_bytes = bytes,
                             .is_reader = plan->is_read_only,
                             .is_alone = hash_count == 0 || (plan->body.flags & KV_TXN_RECEIPT) != 0,
                             .hash_count = hash_count};
    for (uint32_t i = 0; i < hash_count; i++) {
        m->hashes[i] = kv_hash64(plan->keys[i].key, 0);
        m->keys_hash += m->hashes[i];
    }
    if (m->plan.body.retention_ms == 0) m->plan.body.retention_ms = txn_retention_ms(w, r->body.keyspace);
    m->plan.scripts = &m->scripts.runner;
    m->plan.listings = &m->listings;
    struct command sequence = {.sequence = r->body.sequence};
    memcpy(sequence.client, r->body.client, sizeof sequence.client);
    command_sub(&sequence, m->sequence_sub);

    request_suspend(r, m, abandon);
    txn_member_extend_deadline(m, 0);
    return m;
}

void txn_member_free(struct txn_member *m)
{
    kv_list_remove(&m->link);
    budget_charge(&m->w->budget, &m->account, 0);
    txn_result_free(&m->result);
    script_session_free(&m->scripts);
    txn_listings_free(&m->listings);
    txn_plan_free(&m->plan);
    free(m);
}

size_t txn_member_bytes(const struct txn_member *m)
{
    return sizeof *m + m->hash_count * sizeof m->hashes[0] + (m->request != NULL ? m->request_bytes : 0) +
           m->plan.memory.size + m->listings.memory.size + m->result.effects.size_bytes + m->result.value.size +
           budget_buffer_bytes(&m->scripts.messages);
}

struct request *txn_member_detach(struct txn_member *m)
{
    struct request *r = m->request;
    m->request = NULL;
    request_resume(r, m);
    txn_queue_answered(m);
    return r;
}

void txn_member_extend_deadline(struct txn_member *m, uint64_t least_ns)
{
    struct request *r = m->request;
    if (r == NULL) return;
    if (r->body.deadline_ms == 0) {
        m->deadline_ns = worker_event_now_ns(m->w) + m->w->config->resp_deadline;
        if (m->deadline_ns < least_ns) m->deadline_ns = least_ns;
    }
    uint64_t last_ns = m->started_ns + KV_MS(KV_REPEAT_MS_MAX); /* a repeated commit must still be remembered */
    if (m->deadline_ns > last_ns) m->deadline_ns = last_ns;
    r->deadline_ns = m->deadline_ns + KV_MS(TXN_GRACE_MS);
}

bool txn_member_has_time_left(const struct txn_member *m)
{
    if (m->request == NULL) return false;
    return m->request->body.deadline_ms != 0 || worker_event_now_ns(m->w) < m->started_ns + KV_MS(TXN_CONTENTION_MS);
}

bool txn_member_may_read_in_parts(const struct txn_member *m)
{
    return kv_op_has(m->request->body.op, KV_CMD_PER_KEY) && !kv_op_has(m->request->body.op, KV_CMD_BLIND);
}

void txn_note_eviction(struct worker *w, size_t bytes)
{
    w->budget.transactions_refused++;
    JOURNAL(w->journal, client, WARN, "transaction-evicted", "bytes=%zu limit=%" PRIu64 " reason=limit.client_memory",
            bytes, w->budget.limit_bytes);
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
