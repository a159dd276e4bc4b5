#include "server/replica/group/quarantine.h"
#include "server/replica/group/rest.h"
#include "server/request/request.h"

/* A Raft group behind the interface of cluster/replica.h. */

static struct group *group(const struct replica *replica)
{
    return container_of(replica, struct group, base);
}

static void replica_write(struct replica *replica, struct request *r)
{
    struct group *g = group(replica);
    if (!g->is_quarantined || !quarantine_diverts(g, r)) group_write(g, r);
}

static void replica_read(struct replica *replica, struct request *r)
{
    struct group *g = group(replica);
    if (!g->is_quarantined || !quarantine_diverts(g, r)) group_read(g, r);
}

static void replica_cancel(struct replica *replica, struct request *r)
{
    struct group *g = group(replica);
    if (r->state == REQUEST_AWAITING) acks_forget(g, r);
    struct request **link, **tail;
    if (r->state == REQUEST_PROPOSED) link = &g->waiting_head, tail = &g->waiting_tail;
    else if (r->state == REQUEST_READING) link = &g->reads_head, tail = &g->reads_tail;
    else return;
    struct request *last = NULL;
    for (; *link != NULL; last = *link, link = &(*link)->queue_next) {
        if (*link != r) continue;
        *link = r->queue_next;
        if (*tail == r) *tail = last;
        r->queue_next = NULL;
        return;
    }
}

static raft_id replica_id(const struct replica *replica)
{
    return group(replica)->replica;
}

static bool replica_leads(const struct replica *replica)
{
    return group_leads(group(replica));
}

static uint32_t replica_leader(const struct replica *replica)
{
    const struct group *g = group(replica);
    /* A candidate that cannot sync its vote learns of no leader by Raft, nor does a replica while it installs a
     * snapshot. So the announced one serves. */
    bool is_deaf = g->installing || (g->leader == 0 && g->w->replicas->stall.state != STALL_NONE);
    const struct partition *p = is_deaf ? map_get(g->w, g->id) : NULL;
    return p == NULL || p->leader == 0 || p->leader == g->w->node_id ? group_leader_node(g) : p->leader;
}

static uint64_t replica_term(const struct replica *replica)
{
    return raft_term_now(group(replica)->raft);
}

static bool replica_has_rows(const struct replica *replica)
{
    const struct group *g = group(replica);
    return g->applied > 0 && !g->installing && !g->rowless;
}

static bool replica_can_serve(const struct replica *replica)
{
    const struct group *g = group(replica);
    return !g->installing && !g->rowless && !g->dead;
}

static enum obstacle replica_obstacle(const struct replica *replica)
{
    return group_obstacle(group(replica));
}

static bool replica_must_wait(const struct replica *replica, enum kv_op op)
{
    return group_holds_back(group(replica), op);
}

static bool replica_is_out_of_touch(const struct replica *replica, uint64_t now_ns)
{
    return group_is_out_of_touch(group(replica), now_ns);
}

static bool replica_refuse_leaderless(struct replica *replica, struct request *r)
{
    return quarantine_refuse_leaderless(group(replica), r);
}

static void replica_wake(struct replica *replica)
{
    rest_wake(group(replica));
}

static void replica_described(struct replica *replica, const struct descriptor *d)
{
    struct group *g = group(replica);
    g->w->hooks->described(g, d);
}

static void replica_prefetch(const struct worker *w, const struct replica *replica)
{
    group_prefetch(w, group(replica));
}

const struct replica_ops group_replica_ops = {
    .write = replica_write,
    .read = replica_read,
    .cancel = replica_cancel,
    .id = replica_id,
    .leads = replica_leads,
    .leader = replica_leader,
    .term = replica_term,
    .has_rows = replica_has_rows,
    .can_serve = replica_can_serve,
    .obstacle = replica_obstacle,
    .must_wait = replica_must_wait,
    .is_out_of_touch = replica_is_out_of_touch,
    .refuse_leaderless = replica_refuse_leaderless,
    .wake = replica_wake,
    .described = replica_described,
    .prefetch = replica_prefetch,
};
