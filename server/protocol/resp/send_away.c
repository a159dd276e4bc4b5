#include "server/protocol/resp/send_away.h"

#include "server/protocol/gateway/host.h"
#include "server/request/reach.h"

/* Some libraries send READONLY on every connection, also on those that write, wait or subscribe. */
static bool is_served(struct gate *g, bool only_reads)
{
    const struct worker *w = resp_worker(g);
    const struct resp_conn *c = resp_conn(g);
    return !w->poisoned && ((c->is_readonly && only_reads) || reach_serves(w, c->keyspace));
}

void resp_send_away(struct gate *g)
{
    const struct resp_conn *c = resp_conn(g);
    if (is_served(g, c->blocked == NULL && c->subscriber == NULL)) return;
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
    bool only_reads = local == NULL ? !kv_op_writes(op) : local->run == resp_run_ping || local->run == resp_run_role;
    if (!needs_cluster(local) || is_served(g, only_reads)) return false;
    struct kv_reply refusal = {.err = w->poisoned ? KV_POISONED : KV_UNAVAILABLE,
                               .applied = KV_APPLIED_NO,
                               .node = w->node_id,
                               .detail = kv_str(w->poisoned ? REACH_DISK_FAILED : reach_why_not(w))};
    resp_error_of(g, &refusal, local == NULL && kv_op_writes(op), out);
    g->closing = true;
    return true;
}

bool resp_away_if_unserved(struct gate *g)
{
    const struct worker *w = resp_worker(g);
    if (w == NULL || reach_serves(w, resp_conn(g)->keyspace)) return false;
    g->closing = true;
    return true;
}

bool resp_away_withholds(struct gate *g, const struct kv_reply *failure)
{
    const struct worker *w = resp_worker(g);
    if (w == NULL || failure->applied != KV_APPLIED_MAYBE || !resp_is_outage(failure->err)) return false;
    return reach_state(w) != REACH_IN_TOUCH && resp_away_if_unserved(g);
}
