#include "server/txn/schedule/scheduler.h"

#include <stdlib.h>

struct txn_scheduler *scheduler_create(struct worker *w)
{
    struct txn_scheduler *s = calloc(1, sizeof *s);
    if (s == NULL) return NULL;
    s->w = w;
    struct kv_list *lists[] = {&s->homeless, &s->away, &s->queue, &s->stations};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) kv_list_init(lists[i]);
    return s;
}

void scheduler_destroy(struct txn_scheduler *s)
{
    if (s == NULL) return;
    kv_list_each(at, &s->homeless) transaction_free(transaction_at(at));
    kv_list_each(at, &s->away) transaction_free(transaction_at(at));
    batcher_free(s);
    free(s);
}

bool scheduler_has_work(const struct txn_scheduler *s)
{
    return s->w->txn->has_news;
}

void scheduler_run(struct txn_scheduler *s)
{
    home_run(s);
    s->w->txn->has_news = false;
    batcher_run(s);
}

void scheduler_tick(struct txn_scheduler *s, uint64_t now_ns)
{
    forward_tick(s, now_ns);
    batcher_tick(s, now_ns);
    if (!kv_list_is_empty(&s->homeless)) txn_note_news(s->w);
}

static void abandon(struct request *r, void *holder)
{
    struct txn_member *m = holder;
    struct transaction *t = transaction_of(m);
    bool is_committing = m->batch != NULL && m->batch->is_committing && m->has_effects;
    if (is_committing || (t->stage == STAGE_AWAY && !m->plan.is_read_only)) request_doubt(r);
    if (t->stage == STAGE_AWAY) forward_abandon(t);
    (void)txn_member_detach(m);
}

struct transaction *transaction_make(struct request *r, enum kv_key_kind kind, struct txn_plan *plan,
                                     const struct txn_run_header *header)
{
    struct transaction *t = calloc(1, sizeof *t);
    if (t == NULL) {
        txn_plan_free(plan);
        request_fail(r, KV_BUSY, "out of memory");
        return NULL;
    }
    struct txn_member *m = &t->member;
    m->guest.is_guest = header != NULL;
    if (header != NULL) m->guest.header = *header;
    if (plan->idempotency_key.size > 0 && plan->body.retention_ms == 0)
        plan->body.retention_ms = txn_retention_ms(r->w, r->body.keyspace);
    if (txn_member_init(m, r, kind, plan)) {
        request_suspend(r, m, abandon);
        order_enter_batch(r);
        return t;
    }
    txn_member_free(m);
    free(t);
    request_fail(r, KV_BUSY, "out of memory");
    return NULL;
}

void transaction_free(struct transaction *t)
{
    kv_list_remove(&t->in_stage);
    budget_charge(&t->member.w->budget, &t->account, 0);
    errands_free(t);
    txn_member_free(&t->member);
    free(t);
}
