#include "server/cluster/map.h"
#include "server/txn/schedule/scheduler.h"

/* A TXRUN at its home. It is queued like a transaction of this node's own, behind the sending that it names. If that
 * is neither in the queue nor has committed here, it is returned, and its origin restores the order. */
enum { FOLLOWABLE_MAX = 8192 }; /* tokens in each generation; one that is forgotten only costs a return */

static bool was_followable(const struct txn_scheduler *s, uint64_t token)
{
    return kv_map_get(&s->followable[0], token) != NULL || kv_map_get(&s->followable[1], token) != NULL;
}

void guest_forget(struct transaction *t)
{
    struct txn_scheduler *s = t->member.w->txn->scheduler;
    uint64_t token = t->member.guest.header.token;
    if (token == 0) return;
    if (kv_map_get(&s->guests, token) == t) (void)kv_map_remove(&s->guests, token);
    if (!t->member.guest.is_followable) return;
    if (s->followable[0].count == FOLLOWABLE_MAX) {
        kv_map_free(&s->followable[1]);
        s->followable[1] = s->followable[0];
        kv_map_init(&s->followable[0]);
    }
    (void)kv_map_put(&s->followable[0], token, s);
}

/* False: it is out of order. A second follower is the same one, sent again. */
static bool follow(struct txn_scheduler *s, struct txn_member *m, uint64_t token)
{
    struct transaction *t = kv_map_get(&s->guests, token);
    if (t == NULL) return was_followable(s, token);
    struct txn_member *before = &t->member;
    if (before->request == NULL) return before->guest.is_followable;
    if (before->after != NULL) return false;
    before->after = m;
    m->before = before;
    return true;
}

static void take(struct request *r, const struct kv_key_rule *rule, struct group *g)
{
    struct txn_scheduler *s = r->w->txn->scheduler;
    struct txn_run_header header;
    struct txn_plan plan;
    if (!request_own(r)) return;
    if (!txn_run_header_parse(r->body.args[TXN_RUN_HEADER], &header)) {
        request_fail(r, KV_MALFORMED, "the header of TXRUN does not parse");
        return;
    }
    struct kv_txn_command own = {header.op, r->body.args + TXN_RUN_OWN, r->body.arg_count - TXN_RUN_OWN};
    bool is_planned = txn_plan_make(&plan, rule, &own) == KV_OK && plan.key_count > 0;
    if (!is_planned) { /* its origin says why */
        txn_plan_free(&plan);
        plan = (struct txn_plan){0};
    }
    struct transaction *t = transaction_make(r, rule->kind, &plan, &header);
    if (t == NULL) return;
    struct txn_member *m = &t->member;
    m->needs_two_phases = header.is_across;
    if (!is_planned) m->guest.verdict = TXN_GIVEN_UP;
    else if (header.after != 0 && !follow(s, m, header.after)) m->guest.verdict = TXN_OUT_OF_ORDER;
    if (header.token != 0) (void)kv_map_put(&s->guests, header.token, t); /* without it, its follower is returned */
    batcher_add(t, g);
}

bool guest_take_across(struct request *r, const struct kv_key_rule *rule, const struct partition *p)
{
    struct txn_run_header header;
    if (!txn_run_header_parse(r->body.args[TXN_RUN_HEADER], &header) || !header.is_across) return false;
    if (r->body.hops == 0 && (p == NULL || map_leader(p) != r->w->node_id)) return false;
    take(r, rule, NULL);
    return true;
}

void guest_take(struct group *g, struct request *r)
{
    const struct kv_key_rule *rule = one_phase_rule(g);
    if (g->role == RAFT_LEADER && rule != NULL) take(r, rule, g);
    else request_park(r, 1);
}
