#include "server/gateway/nodes/send_away.h"

#include "server/gateway/host.h"
#include "server/request/reach.h"

static bool is_served(struct gate *g)
{
    const struct worker *w = resp_worker(g);
    const struct resp_conn *c = resp_conn(g);
    return !w->poisoned && (c->is_readonly || reach_serves(w, c->keyspace));
}

void resp_send_away(struct gate *g)
{
    if (is_served(g)) return;
    g->closing = true;
    host_touch(g);
}

static bool needs_cluster(const struct resp_command *local)
{
    if (local == NULL || local->run == resp_run_ping || local->run == resp_run_role) return true;
    return local->row.right == KV_CMD_RIGHT_READ || local->row.right == KV_CMD_RIGHT_WRITE;
}

bool resp_away_refuses(struct gate *g, enum kv_op op, const struct resp_command *local, struct kv_buf *out)
{
    const struct worker *w = resp_worker(g);
    if (!needs_cluster(local) || is_served(g)) return false;
    struct kv_reply refusal = {.err = w->poisoned ? KV_POISONED : KV_UNAVAILABLE,
                               .applied = KV_APPLIED_NO,
                               .node = w->node_id,
                               .detail = kv_str(w->poisoned ? REACH_DISK_FAILED : reach_why_not(w))};
    resp_error_of(g, &refusal, local == NULL && kv_op_writes(op), out);
    g->closing = true;
    return true;
}

bool resp_away_has_lost_touch(struct gate *g)
{
    const struct worker *w = resp_worker(g);
    return w != NULL && reach_state(w) != REACH_IN_TOUCH && !reach_serves(w, resp_conn(g)->keyspace);
}

bool resp_away_withholds(struct gate *g, const struct kv_reply *failure)
{
    if (failure->applied != KV_APPLIED_MAYBE || !resp_is_outage(failure->err)) return false;
    if (!resp_away_has_lost_touch(g)) return false;
    g->closing = true;
    return true;
}
