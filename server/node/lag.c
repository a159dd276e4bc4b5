#include "server/cluster/net/keepalive.h"
#include "server/cluster/net/peer.h"
#include "server/node/loop.h"
#include "server/replica/group/rest.h"
#include "server/request/patience.h"
#include "server/txn/txn.h"

/* Event-loop lag. Silence is a sign of failure only for the time in which the other node could speak and this one could
 * listen. The other's lag is reported by its keepalive; ours shows as a late tick. */
enum { LOGGED_MS = 500, STALL_MS = 100 };

void lag_excuse(struct worker *w, uint32_t node, uint64_t lag_ns)
{
    uint64_t now_ns = env_now_ns(w->env);
    peers_excuse(w->peers, node, lag_ns, now_ns);
    rest_excuse(w, node, lag_ns, now_ns);
    txn_excuse(w, node, lag_ns, now_ns);
    if (node != 0) patience_note_lag(w, lag_ns, now_ns);
}

void lag_tick(struct worker *w, uint64_t now_ns)
{
    struct loop *l = w->loop;
    uint64_t listened_ns = w->tick_ns != 0 ? w->tick_ns : now_ns;
    if (now_ns - listened_ns >= KV_MS(LOGGED_MS))
        JOURNAL(w->journal, main, WARN, "loop-stalled", "ms=%llu",
                (unsigned long long)((now_ns - listened_ns) / KV_MS(1)));
    uint64_t stalled_ns = now_ns - listened_ns > KV_MS(STALL_MS) ? now_ns - listened_ns - KV_MS(STALL_MS) : 0;
    w->listened_ns += now_ns - listened_ns - stalled_ns;
    w->tick_ns = now_ns;
    if (w->o.keepalive == NULL || w->config->raft_busy_max == 0) return; /* it reports only loops that have ticked */
    keepalive_note_tick(w->o.keepalive, now_ns);
    uint64_t from_ns = listened_ns + w->config->raft_heartbeat + KV_MS(NODE_TICK_MS);
    if (from_ns < l->excused_ns) from_ns = l->excused_ns;
    if (from_ns >= now_ns) return;
    l->excused_ns = now_ns;
    lag_excuse(w, 0, now_ns - from_ns);
}
