#include <stdlib.h>

#include "client/base/hash.h"
#include "server/group/group_impl.h"
#include "server/txn/batch/batch_impl.h"
#include "server/txn/driver.h"
#include "server/txn/locks.h"
#include "server/txn/retention.h"

/* When a partition's next batch runs. A member waits for the entries that were committed when it came. From then on a
 * batch is correct whenever it runs, since its entry is validated; these rules make conflicts rare and ensure progress:
 * (1) A partition has one batch under way at a time.
 * (2) While members wait, writes and locks on the keys of recent members are held back. They are proposed right behind
 *     the next batch, and the batch after that waits until they are applied.
 * (3) A member that meets a lock steps aside, and runs ahead of the next locker once the key is free. If that takes
 *     long, it is returned: a coordinator has a place in the lock queue.
 * (4) Members rest with the coordinators' executions (pacing.h). A slow one steps aside meanwhile, and is returned once
 *     its deadline leaves no time for a whole run: a coordinator prolongs it.
 * The queue is bounded by limit.queue, and each wait by its request's deadline. */
enum {
    WAIT_MS = 200,  /* for a lock or a rest, at least */
    ANSWER_MS = 60, /* before its deadline, so that the sender learns that nothing was applied */
    LINGER_MS = 200,
    HOT_KEYS_MAX = HOT_BITS / 16,
    TOKENS_MAX = 4096,
    RUN_MS_MAX = 20 /* of batches in a row; then the event loop goes on */
};

static struct member *member_at(struct kv_list *link)
{
    return container_of(link, struct member, link);
}

static struct queue *queue_at(struct kv_list *link)
{
    return container_of(link, struct queue, link);
}

static bool belongs_to(const struct queue *q, const struct group *g)
{
    return g != NULL && g->life == q->life && g->role == RAFT_LEADER && g->lead_term == q->term &&
           g->descriptor.range_epoch == q->range_epoch;
}

static struct queue *queue_of(const struct group *g)
{
    struct queue *q = kv_map_get(&g->w->txn->batches->queue_of_group, g->id);
    return q != NULL && belongs_to(q, g) ? q : NULL;
}

/* NULL: it can run no batch for this queue. */
static struct group *group_of_queue(const struct queue *q)
{
    struct group *g = worker_group(q->all->w, q->group);
    if (!belongs_to(q, g) || !group_is_running(g) || g->is_quarantined) return NULL;
    return group_is_frozen_for(g, KV_OP_TXBATCH) ? NULL : g;
}

uint64_t queue_last_index(struct group *g)
{
    struct raft_status status;
    raft_status(g->raft, env_now_ns(g->w->env), &status);
    return status.last;
}

bool queue_is_locked(struct group *g, struct kv_slice key)
{
    if (locks_of(g)->table.count == 0) return false;
    const struct lock *lock = locks_find(g, key);
    return lock != NULL && !lock->is_committed;
}

bool queue_has_ready(const struct queue *q, const struct group *g)
{
    if (kv_list_is_empty(&q->waiting)) return false;
    const struct member *first = member_at(q->waiting.next);
    return first->warming == NULL && first->commit_index <= g->applied;
}

/* ---- tokens ---- */

bool queue_may_follow(const struct queue *q, uint64_t token)
{
    return token == 0 || kv_map_get(&q->tokens[0], token) != NULL || kv_map_get(&q->tokens[1], token) != NULL;
}

void queue_add_token(struct queue *q, uint64_t token)
{
    if (q->tokens[0].count == TOKENS_MAX) {
        kv_map_free(&q->tokens[1]);
        q->tokens[1] = q->tokens[0];
        kv_map_init(&q->tokens[0]);
    }
    if (token != 0) (void)kv_map_put(&q->tokens[0], token, q); /* without it, its successor is sent again */
}

void queue_remove_token(struct queue *q, uint64_t token)
{
    (void)kv_map_remove(&q->tokens[0], token);
    (void)kv_map_remove(&q->tokens[1], token);
}

/* ---- members ---- */

struct request *member_end(struct member *m)
{
    struct request *r = m->request;
    kv_list_remove(&m->link);
    member_warm_cancel(m);
    txn_plan_free(&m->plan);
    kv_buf_free(&m->locked_key);
    kv_buf_free(&m->answer);
    if (r != NULL) request_resume(r, m);
    free(m);
    return r;
}

void member_return(struct member *m, enum batch_verdict verdict)
{
    struct kv_buf bytes = {0};
    struct kv_reply reply = {.applied = KV_APPLIED_NO, .phase = KV_PHASE_PROPOSE, .partition = m->queue->group};
    struct request *r = member_end(m);
    batch_answer_put(&(struct batch_answer){.verdict = verdict}, &bytes);
    reply.node = r->w->node_id;
    reply.value = kv_buf_slice(&bytes);
    if (bytes.failed) request_fail(r, KV_BUSY, "out of memory");
    else request_finish(r, &reply);
    kv_buf_free(&bytes);
}

static void abandon(struct request *r, void *holder)
{
    struct member *m = holder;
    r->maybe |= m->is_running && m->has_effects;
    m->request = NULL;
    if (!m->is_running) (void)member_end(m);
}

enum txn_lane member_lane(const struct member *m)
{
    return txn_habit_of(&m->queue->all->w->txn->pacing, m->habit, &m->plan).is_slow ? TXN_LANE_SLOW : TXN_LANE_CHEAP;
}

bool member_is_late(const struct member *m, uint64_t now_ns)
{
    if (now_ns < m->arrived_ns + KV_MS(ANSWER_MS)) return false;
    uint64_t end_ns = now_ns + KV_MS(ANSWER_MS);
    if (now_ns >= m->arrived_ns + KV_MS(WAIT_MS)) {
        if (m->locked_key.size > 0) return true;                                           /* (3) */
        if (member_lane(m) == TXN_LANE_SLOW) end_ns += script_run_limit_ns(m->request->w); /* (4) */
    }
    return m->request->deadline_ns <= end_ns;
}

/* Also asked between turns, where reading the worker's event clock would begin another turn. */
static bool is_resting(const struct worker *w, enum txn_lane lane)
{
    return !txn_pacing_may_cut_in(&w->txn->pacing, lane, env_now_ns(w->env));
}

/* Members whose wait is over go before all others. */
static void review_deferred(struct queue *q, struct group *g)
{
    bool has_rested = !kv_list_is_empty(&q->deferred) && !is_resting(g->w, TXN_LANE_SLOW);
    bool has_applied = q->reviewed_index != g->applied;
    struct kv_list *first = q->waiting.next;
    q->reviewed_index = g->applied;
    if (!has_rested && !has_applied) return;
    kv_list_each(at, &q->deferred)
    {
        struct kv_slice key = kv_buf_slice(&member_at(at)->locked_key);
        if (key.size == 0 ? has_rested : has_applied && !queue_is_locked(g, key)) kv_list_append(first, at);
    }
}

/* ---- taking turns with other writes ---- */

static bool has_bit(const struct hot_keys *hot, uint64_t hash)
{
    return (hot->bits[hash % HOT_BITS / 64] >> hash % 64 & 1) != 0;
}

static void age_hot_keys(struct queue *q)
{
    q->hot[1] = q->hot[0];
    q->hot[0] = (struct hot_keys){0};
    q->aged_ns = worker_event_now_ns(q->all->w);
}

void queue_heat(struct queue *q, uint64_t hash)
{
    if (has_bit(&q->hot[0], hash)) return;
    q->hot[0].bits[hash % HOT_BITS / 64] |= UINT64_C(1) << hash % 64;
    q->hot[0].count++;
}

bool batch_is_active(const struct group *g)
{
    return queue_of(g) != NULL;
}

bool batch_holds(struct group *g, const uint64_t *hashes, uint32_t count)
{
    struct queue *q = queue_of(g);
    if (q == NULL) return false;
    bool is_hot = q->holds_all;
    for (uint32_t i = 0; i < count && !is_hot; i++)
        is_hot = has_bit(&q->hot[0], hashes[i]) || has_bit(&q->hot[1], hashes[i]);
    if (!is_hot) return false;
    if (q->reviewed_index != g->applied) review_deferred(q, g);
    bool holds = !q->is_releasing && !kv_list_is_empty(&q->waiting) && !is_resting(g->w, TXN_LANE_CHEAP);
    q->has_held |= holds;
    q->has_passed |= !holds;
    return holds;
}

static void release_writes(struct queue *q)
{
    struct group *g = worker_group(q->all->w, q->group);
    if (!q->has_held || g == NULL || g->life != q->life || !group_is_running(g)) return;
    q->has_held = false;
    q->is_releasing = true;
    locks_wake(g);
    q->is_releasing = false;
}

static bool has_passed_barrier(struct queue *q, struct group *g)
{
    if (q->has_passed) q->barrier = queue_last_index(g);
    q->has_passed = false;
    return g->applied >= q->barrier && group_has_caught_up(g);
}

/* ---- queues ---- */

static void queue_free(struct queue *q)
{
    struct kv_list *lists[] = {&q->waiting, &q->deferred, &q->running};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) kv_list_each(at, lists[i])
        {
            member_at(at)->request = NULL;
            (void)member_end(member_at(at));
        }
    if (kv_map_get(&q->all->queue_of_group, q->group) == q) (void)kv_map_remove(&q->all->queue_of_group, q->group);
    kv_list_remove(&q->link);
    kv_map_free(&q->tokens[0]);
    kv_map_free(&q->tokens[1]);
    free(q);
}

static struct queue *queue_make(struct group *g)
{
    struct batches *b = g->w->txn->batches;
    struct queue *q = malloc(sizeof *q);
    if (q == NULL || !kv_map_put(&b->queue_of_group, g->id, q)) {
        free(q);
        return NULL;
    }
    *q = (struct queue){
        .all = b, .group = g->id, .range_epoch = g->descriptor.range_epoch, .life = g->life, .term = g->lead_term};
    kv_list_init(&q->waiting);
    kv_list_init(&q->deferred);
    kv_list_init(&q->running);
    kv_list_append(&b->queues, &q->link);
    g->is_unlocked = false;
    return q;
}

static enum kv_err member_read(struct member *m, struct group *g, const struct kv_request *body)
{
    if (!batch_header_parse(body->args[BATCH_ARG_HEADER], &m->header)) return KV_MALFORMED;
    struct kv_txn_command request = {m->header.op, body->args + BATCH_ARGS_OWN, body->arg_count - BATCH_ARGS_OWN};
    enum kv_err err = txn_plan_make(&m->plan, &g->rule, &request);
    if (err != KV_OK) return err;
    if (m->plan.idempotency_key.size > 0 && m->plan.body.retention_ms == 0)
        m->plan.body.retention_ms = txn_retention_ms(g->w, body->keyspace);
    m->habit = txn_habit_name(&m->plan);
    return m->plan.key_count > 0 ? KV_OK : KV_MALFORMED;
}

void batch_enqueue(struct group *g, struct request *r)
{
    if (g->role != RAFT_LEADER) {
        request_park(r, 1);
        return;
    }
    if (!request_own(r)) return;
    struct queue *q = queue_of(g);
    if (q == NULL) q = queue_make(g);
    struct member *m = q == NULL ? NULL : calloc(1, sizeof *m);
    if (m == NULL) {
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    m->queue = q;
    m->request = r;
    m->commit_index = g->apply_to;
    m->arrived_ns = q->used_ns = worker_event_now_ns(g->w);
    request_suspend(r, m, abandon);
    kv_list_append(&q->waiting, &m->link);
    if (member_read(m, g, &r->body) != KV_OK) { /* a coordinator says why */
        member_return(m, BATCH_GIVEN_UP);
        return;
    }
    for (uint32_t i = 0; i < m->plan.key_count; i++) queue_heat(q, kv_hash64(m->plan.keys[i].key, 0));
    member_warm(m);
    worker_turn(g->w);
}

void batch_refuse(struct request *r)
{
    request_fail(r, KV_DENIED, "only the leader of a partition asks that, for itself");
}

void batch_confirm(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply)
{
    (void)x, (void)args;
    *reply = (struct kv_reply){.index = g->applied, .phase = KV_PHASE_READ};
}

/* ---- the worker ---- */

enum turn { TURN_NONE, TURN_PARK, TURN_RELEASE, TURN_BATCH };

static enum turn next_turn(struct queue *q)
{
    if (kv_list_is_empty(&q->waiting) && kv_list_is_empty(&q->deferred) && !q->has_held) return TURN_NONE;
    struct group *g = group_of_queue(q);
    if (g == NULL) return TURN_PARK;
    review_deferred(q, g);
    if (kv_list_is_empty(&q->waiting) || is_resting(g->w, TXN_LANE_CHEAP))
        return q->has_held ? TURN_RELEASE : TURN_NONE;
    return !q->is_under_way && queue_has_ready(q, g) && has_passed_barrier(q, g) ? TURN_BATCH : TURN_NONE;
}

static void take_turn(struct queue *q, enum turn turn)
{
    if (turn == TURN_PARK) {
        kv_list_each(at, &q->deferred) request_park(member_end(member_at(at)), KV_MS(2));
        kv_list_each(at, &q->waiting) request_park(member_end(member_at(at)), KV_MS(2));
    } else if (turn == TURN_BATCH) {
        if (q->hot[0].count > HOT_KEYS_MAX) age_hot_keys(q);
        q->holds_all = false;
        batch_run(q, group_of_queue(q));
    }
    release_writes(q);
    q->has_held = false;
}

void batches_run(struct batches *b)
{
    submissions_run(b);
    if (kv_list_is_empty(&b->queues)) return;
    struct kv_list served;
    uint64_t began_ns = 0;
    kv_list_init(&served);
    kv_list_each(at, &b->queues)
    {
        enum turn turn = next_turn(queue_at(at));
        if (turn == TURN_NONE) continue;
        if (began_ns == 0) began_ns = worker_event_now_ns(b->w);
        const struct txn_lane_state *slow = &b->w->txn->pacing.lanes[TXN_LANE_SLOW];
        uint64_t rest_ns = slow->rest_until_ns;
        take_turn(queue_at(at), turn);
        bool is_late = worker_event_now_ns(b->w) > began_ns + KV_MS(RUN_MS_MAX);
        if (queue_at(at)->is_under_way || rest_ns != slow->rest_until_ns || is_late) kv_list_append(&served, at);
        if (is_late) break;
    }
    kv_list_each(at, &served) kv_list_append(&b->queues, at);
    submissions_run(b);
}

bool batches_have_work(struct batches *b)
{
    kv_list_each(at, &b->queues) if (next_turn(queue_at(at)) != TURN_NONE) return true;
    return !kv_list_is_empty(&b->due_lanes);
}

static void return_late(struct kv_list *members, uint64_t now_ns)
{
    kv_list_each(at, members) if (member_is_late(member_at(at), now_ns)) member_return(member_at(at), BATCH_GIVEN_UP);
}

void batches_tick(struct batches *b, uint64_t now_ns)
{
    kv_list_each(at, &b->queues)
    {
        struct queue *q = queue_at(at);
        return_late(&q->deferred, now_ns);
        return_late(&q->waiting, now_ns);
        bool is_idle = kv_list_is_empty(&q->waiting) && kv_list_is_empty(&q->deferred) && !q->is_under_way;
        if (is_idle && !q->has_held && q->used_ns + KV_MS(LINGER_MS) <= now_ns) queue_free(q);
        else if (is_idle && q->aged_ns + KV_MS(LINGER_MS) <= now_ns) age_hot_keys(q);
    }
    if (batches_have_work(b)) worker_turn(b->w);
}

struct batches *batches_create(struct worker *w)
{
    struct batches *b = calloc(1, sizeof *b);
    if (b == NULL) return NULL;
    b->w = w;
    b->account.is_pinned = true;
    kv_list_init(&b->idle_lanes);
    kv_list_init(&b->due_lanes);
    kv_list_init(&b->queues);
    return b;
}

void batches_destroy(struct batches *b)
{
    if (b == NULL) return;
    submissions_free(b);
    kv_list_each(at, &b->queues) queue_free(queue_at(at));
    kv_map_free(&b->queue_of_group);
    budget_charge(&b->w->budget, &b->account, 0);
    free(b);
}
