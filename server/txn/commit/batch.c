#include "server/txn/commit/coordinator.h"

/* The numbers refer to the invariants in batch.h. */

void txn_batch_add(struct txn_batch *b, struct txn_member *m)
{
    struct coordinator *c = coordinator_of(b);
    assert(m->batch == NULL && m->request != NULL && !b->is_committing);
    assert(txn_member_is_in_order(m, b) || c->machine.mode == COMMIT_LARGE);
    kv_list_append(&b->members, &m->in_batch);
    b->member_count++;
    m->batch = b;
    kv_buf_free(&m->found);
    script_session_free(&m->scripts);
    script_session_init(&m->scripts, m->w->txn->scripts, m->request->body.keyspace);
    m->scripts.right = request_client(m->request)->rights.keyspace;
    m->scripts.cluster_right = request_client(m->request)->rights.cluster;
    m->scripts.is_guest = m->guest.is_guest;
    m->scripts.ticket = m->guest.is_guest ? m->guest.header.ticket : request_client(m->request)->ticket;
    m->scripts.access_version = m->guest.is_guest ? m->guest.header.access_version : 0;
    if (m->guest.is_guest) m->scripts.audience = &m->guest.header.audience;
    else if (m->scripts.ticket != 0) m->scripts.peer = *request_client(m->request)->peer;
    m->is_late = b->is_started && c->driver.sent_end == c->driver.slot_count;
    if (b->is_started) (void)coordinator_charge(c);
}

bool txn_batch_is_open(const struct txn_batch *b)
{
    for (struct kv_list *at = b->members.next; at != &b->members; at = at->next)
        if (txn_member_at(at)->request != NULL) return true;
    return false;
}

static void restore_deadline(struct txn_member *m)
{
    if (m->request == NULL) return;
    request_restore_deadline(m->request, m->expiry_ns);
    if (m->guest.is_guest) m->request->patient_ns = 0;
}

void txn_batch_end_commit(struct txn_batch *b)
{
    b->is_committing = false;
    kv_list_each(at, &b->members) restore_deadline(txn_member_at(at));
}

void txn_batch_remove(struct txn_member *m)
{
    assert(m->request == NULL || !m->batch->is_committing); /* (2) */
    m->batch->has_lost_effects |= m->is_settled;
    kv_list_remove(&m->in_batch);
    m->batch = NULL;
    m->is_settled = m->is_late = false;
    txn_result_free(&m->result);
    txn_listings_forget_keys(&m->listings);
    restore_deadline(m);
    txn_note_news(m->w);
}

uint64_t txn_batch_begin_commit(struct txn_batch *b, uint64_t step_ns)
{
    uint64_t due_ns = worker_event_now_ns(b->w) + step_ns, last_ns = 0;
    assert(!b->has_lost_effects || MUTANT(txn_batch_keeps_failed)); /* (3) */
    b->is_committing = true;
    kv_list_each(at, &b->members)
    {
        struct txn_member *m = txn_member_at(at);
        assert(m->is_settled);
        uint64_t own_ns = m->deadline_ns != 0 ? m->deadline_ns : due_ns;
        if (own_ns > last_ns) last_ns = own_ns;
        if (m->request != NULL && m->deadline_ns == 0 && due_ns + KV_MS(DEADLINE_GRACE_MS) < m->expiry_ns) {
            request_set_timeout(m->request, step_ns);
            request_update_deadline(m->request, DEADLINE_DELEGATED);
        }
        if (m->request != NULL && m->guest.is_guest) m->request->patient_ns = m->patient_ns;
        if (m->patient_ns != 0 && (b->patient_ns == 0 || m->patient_ns < b->patient_ns)) b->patient_ns = m->patient_ns;
    }
    return last_ns;
}
