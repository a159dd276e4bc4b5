#include "server/replica/group/deposed.h"

#include "server/request/request.h"

enum { HOLD_ELECTIONS = 3 };

static bool is_covered(const struct request *r)
{
    return r->patient_ns != 0 && r->body.hops == 0;
}

void deposed_begin(struct group *g)
{
    const struct request *r = g->waiting_head;
    while (r != NULL && !is_covered(r)) r = r->queue_next;
    g->deposed_term = r != NULL ? g->lead_term : 0;
    g->deposed_ns = 0;
}

bool deposed_holds_writes(struct group *g)
{
    if (g->deposed_term == 0) return false;
    uint64_t now_ns = env_now_ns(g->w->env);
    if (g->deposed_ns == 0 || !reach_has_majority(g->w, g->at)) g->deposed_ns = now_ns;
    if (g->waiting_head != NULL && now_ns - g->deposed_ns < HOLD_ELECTIONS * g->w->config->raft_election) return true;
    g->deposed_term = 0;
    request_wake(g->w);
    return false;
}

bool deposed_may_resend(const struct group *g, const struct request *r)
{
    return is_covered(r) && r->term == g->deposed_term && (r->memory != NULL || r->body.arg_count == 0);
}
