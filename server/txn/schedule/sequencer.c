#include <stdlib.h>

#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/request/path.h"
#include "server/txn/schedule/scheduler.h"

/* The open transactions of a Redis connection form a sequence. Any other transaction has a sequence of its own.
 * (1) A connection adds one only if all its open requests are in the sequence. The gateway holds back the rest.
 * (2) A transaction starts only if all before it have started, and at their home. There they keep their order.
 * (3) Once one is returned from its home, none starts until all are back.
 * (4) Each change of partition costs a commit. So if there are many, the transactions share two-phase batches.
 *
 * The home is the leader of its partition if one phase may do, else the leader of its contended key, else this
 * worker. */
enum { SCATTER_STEP = 4, SCATTER_TWO_PHASES = 4 * SCATTER_STEP, SCATTER_MAX = 2 * SCATTER_TWO_PHASES };

struct sequence {
    struct kv_list link, transactions;
    struct txn_scheduler *s;
    const void *connection; /* NULL: it has a single transaction */
    uint32_t open_count, away_count;
    uint32_t last_partition, scatter; /* (4): it rises with each change, and otherwise falls by one */
    bool is_draining; /* (3) */
};

static struct transaction *in_sequence(struct kv_list *link)
{
    return container_of(link, struct transaction, in_sequence);
}

void sequencer_wake(struct sequence *q)
{
    kv_list_append(&q->s->due, &q->link);
    worker_turn(q->s->w);
}

/* ---- coming ---- */

/* Scripts, writes such as MSET, and what is pipelined: whatever they meet, their reply comes from a batch. */
static bool is_sequenced(const struct kv_request *request)
{
    enum kv_op op = request->op;
    return request->is_pipelined || kv_op_is_script(op) ||
           (kv_op_writes(op) && txn_allows(op) && kv_op_has(op, KV_CMD_BLIND));
}

/* NULL: several, or not known. */
static const struct partition *only_partition(const struct txn_member *m)
{
    const struct txn_plan *plan = &m->plan;
    if (plan->key_count == 0) return NULL;
    const struct partition *p = request_partition(m->w, plan->keys[0].key); /* a partition is a range of sorted keys */
    return plan->key_count == 1 || p == request_partition(m->w, plan->keys[plan->key_count - 1].key) ? p : NULL;
}

/* (4) */
static void note_partition(struct sequence *q, const struct txn_member *m)
{
    const struct partition *p = only_partition(m);
    uint32_t id = p == NULL ? 0 : p->id;
    if (m->before == NULL) q->scatter = 0;
    else if (id != q->last_partition) q->scatter += q->scatter < SCATTER_MAX ? SCATTER_STEP : 0;
    else q->scatter -= q->scatter > 0;
    q->last_partition = id;
}

/* The last that is not answered; NULL: none. */
static struct txn_member *last_open(const struct sequence *q)
{
    for (struct kv_list *at = q->transactions.previous; at != &q->transactions; at = at->previous)
        if (in_sequence(at)->member.request != NULL) return &in_sequence(at)->member;
    return NULL;
}

bool sequencer_admits(struct worker *w, const void *connection, uint32_t open_count, const struct kv_request *request,
                      bool is_reader)
{
    const struct sequence *q = kv_map_get(&w->txn->scheduler->sequences, (uintptr_t)connection);
    if (q == NULL || q->open_count != open_count || open_count == 0 || !is_sequenced(request)) return false;
    const struct txn_member *last = last_open(q);
    /* A reader leaves no record, so if it were sent again it might see what a later writer has done. */
    if (last->request->body.keyspace != request->keyspace || last->plan.is_read_only != is_reader) return false;
    if (open_count >= server_limits.batch_members) return false;
    if (kv_op_is_script(request->op) || request->is_pipelined) return true;
    const struct kv_key_rule *rule = txn_rule(w, request->keyspace);
    if (w->map->is_stale) map_settle(w); /* as the router will */
    return rule != NULL && request->arg_count <= PATH_ATOMIC_KEYS_MAX && request_spans_partitions(w, request, rule);
}

/* NULL: out of memory. */
static struct sequence *sequence_for(struct txn_scheduler *s, const struct request *r)
{
    bool is_of_redis = r->body.stream != 0 && !r->body.roams && r->body.hops == 0 && !r->internal;
    const void *connection = is_of_redis && is_sequenced(&r->body) ? r->owner : NULL;
    struct sequence *q = connection == NULL ? NULL : kv_map_get(&s->sequences, (uintptr_t)connection);
    if (q != NULL) return q;
    q = malloc(sizeof *q);
    if (q == NULL || (connection != NULL && !kv_map_put(&s->sequences, (uintptr_t)connection, q))) {
        free(q);
        return NULL;
    }
    *q = (struct sequence){.s = s, .connection = connection};
    kv_list_init(&q->transactions);
    return q;
}

void sequencer_take(struct request *r, const struct kv_key_rule *rule, struct txn_plan *plan)
{
    struct worker *w = r->w;
    bool may_be_in_one_partition = plan->finds_keys || plan->runs_at_leader || r->body.is_pipelined;
    bool may_be_sent = may_be_in_one_partition || worker_event_now_ns(w) < w->txn->contended_until_ns;
    bool is_homebound = !may_be_sent && r->memory == NULL;
    bool may_restart = r->outlasts_elections && !w->is_alone; /* after a pause (request.c) */
    if ((may_be_sent || may_restart) && !request_own(r)) {
        txn_plan_free(plan);
        return;
    }
    struct transaction *t = transaction_make(r, rule->kind, plan, NULL);
    if (t == NULL) return;
    struct txn_member *m = &t->member;
    struct sequence *q = t->sequence = sequence_for(w->txn->scheduler, r);
    if (q == NULL) {
        txn_member_fail(m, TXN_BUSY("out of memory"));
        transaction_free(t);
        return;
    }
    t->is_homebound = is_homebound;
    m->needs_two_phases = !may_be_in_one_partition;
    m->before = last_open(q);
    if (m->before != NULL) m->before->after = m;
    if (q->connection != NULL) note_partition(q, m);
    m->open_count = &q->open_count;
    q->open_count++;
    kv_list_append(&q->transactions, &t->in_sequence);
    sequencer_wake(q);
}

void sequencer_return(struct transaction *t)
{
    struct sequence *q = t->sequence;
    assert(t->stage != STAGE_SEQUENCED && t->member.batch == NULL);
    q->away_count -= t->stage == STAGE_AWAY;
    q->is_draining |= t->stage == STAGE_AWAY && t->member.request != NULL;
    t->stage = STAGE_SEQUENCED;
    kv_list_remove(&t->in_stage);
    sequencer_wake(q);
}

/* ---- homes ---- */

/* Other Redis commands stay: they may turn out to be large, or belong to a blocked client. */
static bool may_go_across(const struct transaction *t)
{
    const struct txn_member *m = &t->member;
    const struct request *r = m->request;
    if (t->is_homebound || m->is_reader || m->hash_count == 0 || m->share_max == 1 || r->internal) return false;
    return is_sequenced(&r->body) || !kv_op_is_redis(m->op);
}

/* The batches of several nodes would take turns at its lock. At one node they are a single batch. */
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

/* `before` has started, or is NULL. False: it has to wait for that one. */
static bool start(struct transaction *t, const struct transaction *before)
{
    struct txn_member *m = &t->member;
    m->needs_two_phases |= t->sequence->scatter >= SCATTER_TWO_PHASES; /* (4) */
    const struct partition *p = m->needs_two_phases ? NULL : only_partition(m);
    struct group *g = p == NULL ? NULL : one_phase_group(m->w, p->id);
    struct txn_home home = {0};
    m->needs_two_phases = p == NULL;
    if (before != NULL && before->stage == STAGE_AWAY) { /* (2) */
        home = before->sending.home;
        if (home.is_across ? !may_go_across(t) : p == NULL || p->id != home.partition) return false;
    } else if (before == NULL && p == NULL) {
        home = contended_home(t);
    } else if (before == NULL && g == NULL) {
        home.partition = p->id;
    }
    if (home.partition == 0) {
        batcher_add(t, g);
        return true;
    }
    if (!home.is_across) home.key = m->plan.first_key;
    t->sequence->away_count++;
    if (forward_send(t, home, before)) return t->stage == STAGE_AWAY;
    t->sequence->away_count--;
    t->is_homebound = m->needs_two_phases = true;
    if (before == NULL) batcher_add(t, NULL);
    return before == NULL;
}

/* ---- the loop ---- */

static void sequence_free(struct sequence *q)
{
    kv_list_each(at, &q->transactions) transaction_free(in_sequence(at));
    if (q->connection != NULL) (void)kv_map_remove(&q->s->sequences, (uintptr_t)q->connection);
    kv_list_remove(&q->link);
    free(q);
}

static void sequence_run(struct sequence *q)
{
    const struct transaction *before = NULL;
    q->is_draining &= q->away_count > 0;
    bool may_start = !q->is_draining;
    kv_list_each(at, &q->transactions)
    {
        struct transaction *t = in_sequence(at);
        if (t->member.request == NULL) {
            may_start &= t->stage != STAGE_AWAY; /* it has timed out, and may still run */
            if (t->stage == STAGE_SEQUENCED && !t->errands.is_open) transaction_free(t);
            continue;
        }
        if (t->stage == STAGE_SEQUENCED && may_start) may_start = errands_prepare_scripts(t) && start(t, before);
        before = t;
    }
    if (kv_list_is_empty(&q->transactions)) sequence_free(q);
}

void sequencer_run(struct txn_scheduler *s)
{
    while (!kv_list_is_empty(&s->due)) {
        struct sequence *q = container_of(s->due.next, struct sequence, link);
        kv_list_append(&s->idle, &q->link);
        sequence_run(q);
    }
}

void sequencer_free(struct txn_scheduler *s)
{
    kv_list_each(at, &s->idle) sequence_free(container_of(at, struct sequence, link));
    kv_list_each(at, &s->due) sequence_free(container_of(at, struct sequence, link));
    kv_map_free(&s->sequences);
}
