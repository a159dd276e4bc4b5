#include "server/request/request_impl.h"

#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/request/pace.h"

/* This is the last step of routing. A request goes to its partition's leader, here or on another node, or it waits
 * until there is one. */

void request_forward(struct request *r, uint32_t node)
{
    struct worker *w = r->w;
    assert(node != 0);
    if (!order_may_send(r, node)) {
        order_wait(r);
        return;
    }
    w->reads_sent += request_is_anywhere(r);
    if (!request_own(r)) return;
    if (r->is_write && r->body.sequence == 0) session_stamp(r); /* A repeat is then harmless. */
    r->phase = KV_PHASE_FORWARD;
    if (peer_forward(w->peers, node, r) == KV_OK) return;
    session_settle(r, true);
    request_park(r, KV_MS(20));
}

/* A read at level any needs one replica and no leader. Without a majority nobody announces the partition, and the
 * nodes that its descriptor names may be empty, so the read is offered to a connected node drawn at random, again
 * after each refusal. Returns false if it is no such read, or no node is connected. */
static bool offer_to_any_node(struct request *r)
{
    struct worker *w = r->w;
    if (r->body.level != KV_LEVEL_ANY || !request_is_anywhere(r) || r->body.hops > 0) return false;
    uint32_t chosen = 0, connected = 0;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || !peer_connected(w->peers, n->id)) continue;
        if (worker_random(w) % ++connected == 0) chosen = n->id;
    }
    if (chosen != 0) request_forward(r, chosen);
    return chosen != 0;
}

void request_route(struct request *r, struct partition *p)
{
    struct worker *w = r->w;
    if (p == nullptr) {
        r->partition = UINT32_MAX;
        if (!offer_to_any_node(r)) request_absent(r);
        return;
    }
    struct replica *replica = p->replica;
    bool is_anywhere = request_is_anywhere(r) && r->reason != PLAN_REPLICA_DECLINED;
    r->partition = p->id;
    r->tries++;
    if (w->poisoned) {
        request_fail(r, KV_POISONED, REACH_DISK_FAILED);
        return;
    }
    /* The rows of a replica that is frozen for a merge may be old, so they serve only reads at the level `any`. */
    bool takes_old_rows = is_anywhere && r->body.level == KV_LEVEL_ANY;
    if (replica != NULL && replica->ops->must_wait(replica, r->body.op) && !takes_old_rows) {
        request_park(r, KV_MS(20));
        return;
    }
    if (is_anywhere && map_serves(p)) {
        if (!pace_admit(r)) return;
        replica->ops->read(replica, r);
        return;
    }
    if (replica != NULL && replica->ops->leads(replica)) {
        if (!pace_admit(r)) return;
        if (r->is_write) replica->ops->write(replica, r);
        else replica->ops->read(replica, r);
        return;
    }
    if (replica != NULL && replica->ops->refuse_leaderless(replica, r)) return;
    uint32_t next_hop = map_way(w, p);
    if (replica == NULL && nodes_are_one(w)) {
        request_absent(r);
        return;
    }
    if (is_anywhere && map_nearest(w, p) != 0) next_hop = map_nearest(w, p);
    else if (r->body.level == KV_LEVEL_ANY && offer_to_any_node(r)) return;
    if (r->body.hops >= NODE_FORWARD_HOPS_MAX || next_hop == 0 || next_hop == w->node_id) {
        request_park(r, replica != NULL ? 0 : KV_MS(50)); /* Only a local replica wakes it for a new leader. */
        return;
    }
    request_forward(r, next_hop);
}

void request_to_leader(struct request *r)
{
    struct partition *p = map_get(r->w, r->partition);
    if (request_is_anywhere(r)) r->reason = PLAN_REPLICA_DECLINED;
    if (p == NULL || r->body.hops > 0) request_park(r, 0); /* Its origin asks the leader next. */
    else request_route(r, p);
}

/* The first partitions may still be being made, or the successor of a damaged one. */
void request_absent(struct request *r)
{
    struct worker *w = r->w;
    if (nodes_are_one(w) && store_damage(w->store) != NULL) {
        request_fail(r, KV_CORRUPT, "the only replica of that partition is damaged: stop the node, then kvlog salvage");
        return;
    }
    r->partition = UINT32_MAX;
    request_park(r, KV_MS(50));
}
