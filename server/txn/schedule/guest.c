#include "server/cluster/map.h"
#include "server/txn/schedule/scheduler.h"

/* A TXRUN at its home is queued like a transaction of this node's own. */

static void take(struct request *r, const struct kv_key_rule *rule, struct group *g)
{
    struct txn_run_header header;
    struct txn_plan plan;
    if (!request_own(r)) return;
    if (!txn_run_header_parse(r->body.args[TXN_RUN_HEADER], &header)) {
        request_fail(r, KV_MALFORMED, "the header of TXRUN does not parse");
        return;
    }
    struct kv_txn_command own = {header.op, r->body.args + TXN_RUN_OWN, r->body.arg_count - TXN_RUN_OWN};
    bool is_planned = txn_plan_make(&plan, rule, &own) == KV_OK && plan.key_count > 0;
    if (!is_planned) { /* The guest is returned, and its origin reports the error. */
        txn_plan_free(&plan);
        plan = (struct txn_plan){0};
    }
    struct transaction *t = transaction_make(r, rule->kind, &plan, &header);
    if (t == NULL) return;
    struct txn_member *m = &t->member;
    m->needs_two_phases = header.is_across;
    if (!is_planned) m->guest.verdict = TXN_GIVEN_UP;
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
