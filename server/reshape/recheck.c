#include "server/reshape/recheck.h"

#include "client/wire/resp.h"
#include "server/cluster/nodes.h"
#include "server/core/feature.h"
#include "server/request/ownership_ask.h"
#include "server/reshape/leave.h"
#include "server/reshape/state.h"

enum { HOLD_MS = 5000, ASK_MS = 500 };

static bool is_due(const struct group *g, uint64_t now_ns)
{
    const struct worker *w = g->w;
    return now_ns - w->started_ns < KV_MS(HOLD_MS) && !g->reshape->is_rechecked && g->id != KV_PARTITION_SYSTEM &&
           feature_level(w) >= ENTRY_OWNER_ROWS && !nodes_are_one(w) && worker_life(w, g->id).is_only_voter;
}

bool recheck_holds(const struct group *g)
{
    if (g->state == REPLICA_MEMBER) return is_due(g, env_now_ns(g->w->env));
    return worker_life(g->w, g->id).is_only_voter;
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct kv_slice value = reply->value;
    struct resp_value pair, id, row;
    struct descriptor d;
    if (reply->err != KV_OK || resp_next(&value, SIZE_MAX, &pair) != KV_OK ||
        resp_next(&value, SIZE_MAX, &id) != KV_OK || resp_next(&value, SIZE_MAX, &row) != KV_OK)
        return;
    struct group *g = worker_group(r->w, (uint32_t)id.number);
    if (g == NULL) return;
    g->reshape->is_rechecked = true;
    if (row.type != RESP_BULK || row.text.size == 0 || descriptor_decode(row.text, &d) != KV_OK) return;
    map_learn_leaderless(r->w, &d, 0);
    map_settle(r->w);
    leave_review(r->w, (uint32_t)id.number);
}

void recheck_tick(struct group *g, uint64_t now_ns)
{
    if (!is_due(g, now_ns) || now_ns < g->reshape->recheck_ns) return;
    g->reshape->recheck_ns = now_ns + KV_MS(ASK_MS);
    struct ownership_ask ask = {
        .verb = OWNERSHIP_GET, .descriptor = &g->descriptor, .deadline_ms = ASK_MS, .done = answered};
    (void)ownership_ask(g->w, &ask);
}
