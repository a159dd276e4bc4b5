#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/txn/schedule/scheduler.h"

/* Chooses the node that runs a transaction, which is its home. That is the leader of its partition if one phase may do,
 * else the leader of its contended key, else this node. A transaction with a predecessor on its connection goes where
 * that one is, or waits until that one has ended (request/order.h). */

void home_take(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan)
{
    struct worker *w = r->w;
    if (order_has_predecessor(r) && !plan_is_pipelined(r->reason)) { /* Its predecessor is in no batch. */
        txn_plan_free(plan);
        order_wait(r);
        return;
    }
    bool may_be_in_one_partition = plan->finds_keys || plan->runs_at_leader || plan_is_pipelined(r->reason);
    bool may_be_sent = may_be_in_one_partition || worker_event_now_ns(w) < w->txn->contended_until_ns;
    bool is_homebound = !may_be_sent && r->memory == NULL;
    if ((may_be_sent || order_is_queued(r)) && !request_own(r)) {
        txn_plan_free(plan);
        return;
    }
    struct transaction *t = transaction_make(r, rule->kind, plan, NULL);
    if (t == NULL) return;
    t->is_homebound = is_homebound;
    t->member.needs_two_phases = !may_be_in_one_partition || t->member.plan.has_watch_token;
    home_return(t);
}

void home_return(struct transaction *t)
{
    struct worker *w = t->member.w;
    assert(t->member.batch == NULL && !t->member.guest.is_guest);
    t->stage = STAGE_HOMELESS;
    kv_list_append(&w->txn->scheduler->homeless, &t->in_stage);
    txn_note_news(w);
}

/* Returns the partition that holds all of the member's keys, or NULL if there are several or it is not known. */
static const struct partition *only_partition(const struct txn_member *m)
{
    const struct txn_plan *plan = &m->plan;
    if (plan->key_count == 0) return NULL;
    const struct partition *p = request_partition(m->w, plan->keys[0].key); /* The keys are sorted. */
    return plan->key_count == 1 || p == request_partition(m->w, plan->keys[plan->key_count - 1].key) ? p : NULL;
}

/* Returns whether a transaction across partitions may run on another node. Most plain Redis commands may not, because
 * they can turn out to be large, or belong to a blocked client. */
static bool may_go_across(const struct transaction *t)
{
    const struct txn_member *m = &t->member;
    const struct request *r = m->request;
    if (t->is_homebound || m->is_reader || m->hash_count == 0 || m->share_max == 1 || r->internal) return false;
    return plan_is_pipelined(r->reason) || kv_op_is_script(m->op) || kv_op_has(m->op, KV_CMD_BLIND) ||
           !kv_op_is_redis(m->op);
}

/* Returns the leader of a contended key as the home. The transactions of all nodes then form one batch there, instead
 * of several batches that take turns at the key's lock. */
static struct txn_home contended_home(const struct transaction *t)
{
    const struct txn_member *m = &t->member;
    const struct txn_state *s = m->w->txn;
    uint64_t now_ns = worker_event_now_ns(m->w);
    for (uint32_t i = 0; now_ns < s->contended_until_ns && i < m->hash_count; i++) {
        size_t at = m->hashes[i] % TXN_CONTENDED_KEYS;
        if (s->contended[at].hash != m->hashes[i] || s->contended[at].until_ns <= now_ns) continue;
        const struct partition *p = request_partition(m->w, m->plan.keys[i].key);
        uint32_t node = p == NULL ? 0 : map_leader(p);
        if (node == 0 || node == m->w->node_id || !peer_is_heard(m->w->peers, node) || !may_go_across(t)) break;
        return (struct txn_home){.partition = p->id, .key = m->plan.keys[i].key, .is_across = true};
    }
    return (struct txn_home){0};
}

void home_look_ahead(struct transaction *t)
{
    struct txn_member *m = &t->member;
    if (t->has_looked_ahead || m->guest.is_guest || !txn_member_is_first(m)) return;
    t->has_looked_ahead = true;
    m->needs_two_phases |= order_is_scattered(m->request);
}

/* The transaction stays in the list if it has to wait for its predecessor. */
static void choose_home(struct transaction *t)
{
    struct txn_member *m = &t->member;
    bool is_first = !order_has_predecessor(m->request);
    bool follows_here = transaction_follows_here(t);
    home_look_ahead(t);
    const struct partition *p = m->needs_two_phases ? NULL : only_partition(m);
    struct group *g = p == NULL ? NULL : one_phase_group(m->w, p->id);
    struct txn_home home = {0};
    m->needs_two_phases = p == NULL;
    if (!is_first && !follows_here) {
        txn_member_begin_wait(m);
        const struct request *before = order_sent_predecessor(m->request);
        if (before == NULL) return;
        home = transaction_of(before->holder)->sending.home;
        if (home.is_across ? !may_go_across(t) : p == NULL || p->id != home.partition) return;
    } else if (is_first && p == NULL) {
        home = contended_home(t);
    } else if (is_first && g == NULL) {
        home.partition = p->id;
    }
    if (home.partition == 0) {
        batcher_add(t, g);
        return;
    }
    if (!home.is_across) home.key = m->plan.first_key;
    if (forward_send(t, home)) return;
    t->is_homebound = m->needs_two_phases = true;
    if (is_first) batcher_add(t, NULL);
}

void home_run(struct txn_scheduler *s)
{
    kv_list_each(at, &s->homeless)
    {
        struct transaction *t = transaction_at(at);
        if (t->errands.is_open) continue;
        if (t->member.request == NULL) transaction_free(t);
        else if (errands_prepare_scripts(t)) choose_home(t);
    }
}
