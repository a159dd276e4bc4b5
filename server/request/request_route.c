#include "server/request/request_impl.h"

#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/request/pace.h"

/* The last step of routing. A request goes to its partition's leader: here, or over a link, or it waits for
 * one to appear. It may go round several times inside its deadline, but never again once
 * its effect is uncertain and nothing makes a repeat harmless. */

/* Proposed writes may come back: they are behind a split, a freeze or a large command, or of an earlier term. */
static bool has_misrouted(const struct partition *p)
{
    return p->replica != NULL && p->replica->ops->has_misrouted(p->replica);
}

/* The same before the leader here has applied that entry, if another node has announced its result. */
static bool will_misroute(const struct worker *w, const struct partition *p)
{
    if (!p->line.is_superseded || p->replica == NULL || !p->replica->ops->leads(p->replica)) return false;
    uint64_t place = 0;
    for (const struct request *r; (r = request_open_next(w, &place)) != NULL;)
        if (r->stands && r->partition == p->id && r->state != REQUEST_PARKED) return !MUTANT(fence_ignores_leader);
    return false;
}

/* What was sent to one place must be back before anything goes to another, or runs here. */
static bool must_drain(const struct worker *w, const struct partition *p)
{
    const struct sent_writes *sent = &p->line.sent;
    return sent->count > 0 && (sent->is_refused || sent->to != map_way(w, p));
}

/* A key's earlier writes may stand in the line of its former owner, or in none if it had no owner for a moment. So the
 * fences of a keyspace go together, once all of those writes are parked, and these are routed again oldest first. */
void request_lift_fences(struct worker *w)
{
    if (!w->map->has_fences) return;
    struct kv_map draining = {0}; /* by keyspace */
    bool has_lifted = false, is_known = true;
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&w->map->partitions, &cursor, &id, &v);) {
        struct partition *p = v;
        if (p->line.is_fenced && (p->line.sent.count > 0 || has_misrouted(p) || will_misroute(w, p)))
            is_known &= kv_map_put(&draining, p->keyspace, p);
    }
    for (uint32_t cursor = 0; is_known && kv_map_next(&w->map->partitions, &cursor, &id, &v);) {
        struct partition *p = v;
        if (!p->line.is_fenced || kv_map_get(&draining, p->keyspace) != NULL) continue;
        p->line.is_fenced = false;
        has_lifted = true;
    }
    w->map->has_fences = !is_known || draining.count > 0;
    kv_map_free(&draining);
    if (has_lifted) request_wake(w);
}

/* Must this write wait behind earlier ones? Those parked are walked in the order they came, so in a
 * walk only those met before count. Another node's write stands in that node's line. */
static bool stands_in_line(const struct request *r, struct partition *p)
{
    struct worker *w = r->w;
    const struct line *l = &p->line;
    if (!r->stands) return false;
    if (l->is_fenced || has_misrouted(p)) return true;
    if (r->body.hops > 0) return false;
    if (w->routing->open.is_walked ? l->is_held && l->blocked_walk == w->routing->walk : l->is_held) return true;
    return must_drain(w, p);
}

static void send_to(struct request *r, struct partition *p, uint32_t node)
{
    struct worker *w = r->w;
    struct sent_writes *sent = r->stands && p != NULL ? &p->line.sent : NULL;
    assert(node != 0);
    assert(!r->is_in_line); /* it is counted in a line once, until request_returned() */
    w->reads_sent += request_is_anywhere(r);
    if (!request_own(r)) return;
    if (r->is_write && r->body.sequence == 0) session_stamp(r); /* so that a repeat is harmless */
    r->phase = KV_PHASE_FORWARD;
    uint32_t senders_line = r->body.line, senders_round = r->body.round; /* a refusal must name that line */
    if (sent != NULL) {
        assert(sent->count == 0 || sent->to == node);
        r->body.line = p->id;
        r->body.round = sent->round + 1;
    }
    enum kv_err err = peer_forward(w->peers, node, r);
    r->body.line = senders_line;
    r->body.round = senders_round;
    if (err != KV_OK) {
        session_settle(r, true);
        request_park(r, KV_MS(20));
    } else if (sent != NULL) {
        r->is_in_line = true;
        sent->count++;
        sent->to = node;
    }
}

void request_returned(struct request *r, bool refused)
{
    struct worker *w = r->w;
    if (!r->is_in_line) return;
    r->is_in_line = false;
    struct partition *p = map_get(w, r->partition);
    struct sent_writes *sent = &p->line.sent;
    assert(sent->count > 0 && sent->to == r->forward_node);
    sent->count--;
    sent->is_refused |= refused;
    if (sent->count > 0 || (!sent->is_refused && !p->line.is_held && !p->line.is_fenced)) return;
    sent->round += sent->is_refused;
    sent->is_refused = false;
    w->routing->woken = true; /* who stands in line goes on */
    worker_turn(w);
}

void request_forward(struct request *r, uint32_t node)
{
    assert(!r->stands);
    send_to(r, NULL, node);
}

/* A read at level any needs one replica and no leader. Without a majority nobody announces the partition, and the
 * nodes that its descriptor names may be empty, so the read is offered to a connected node drawn at random, again
 * after each refusal. False: it is no such read, or no node is connected. */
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
    if (chosen != 0) send_to(r, NULL, chosen);
    return chosen != 0;
}

void request_route(struct request *r, struct partition *p)
{
    struct worker *w = r->w;
    struct replica *replica = p->replica;
    bool is_anywhere = request_is_anywhere(r) && !r->wants_leader;
    assert(r->is_write || !r->stands);
    r->partition = p->id;
    r->tries++;
    if (w->poisoned) {
        request_fail(r, KV_POISONED, REACH_DISK_FAILED);
        return;
    }
    /* Frozen rows stand as they were until they are absorbed: old, and so good enough for `any` alone. */
    if (replica != NULL && replica->ops->must_wait(replica, r->body.op) && !(is_anywhere && r->body.level == KV_LEVEL_ANY)) {
        request_park(r, KV_MS(20));
        return;
    }
    if (is_anywhere && map_serves(p)) {
        if (!pace_admit(r)) return;
        replica->ops->read(replica, r);
        return;
    }
    if (stands_in_line(r, p)) {
        request_park(r, 1);
        return;
    }
    if (replica != NULL && replica->ops->leads(replica)) {
        if (!pace_admit(r)) return;
        if (r->is_write) replica->ops->write(replica, r);
        else replica->ops->read(replica, r);
        return;
    }
    if (replica != NULL && replica->ops->refuse_leaderless(replica, r)) return;
    uint32_t way = map_way(w, p);
    if (replica == NULL && nodes_are_one(w)) {
        request_absent(r);
        return;
    }
    if (is_anywhere && map_nearest(w, p) != 0) way = map_nearest(w, p);
    else if (r->body.level == KV_LEVEL_ANY && offer_to_any_node(r)) return;
    if (r->body.hops >= NODE_FORWARD_HOPS_MAX || way == 0 || way == w->node_id) {
        request_park(r, replica != NULL ? 0 : KV_MS(50)); /* nobody says when one we have no replica of gets a leader */
        return;
    }
    send_to(r, p, way);
}

void request_to_leader(struct request *r)
{
    struct partition *p = map_get(r->w, r->partition);
    r->wants_leader = true;
    if (p == NULL || r->body.hops > 0) request_park(r, 0); /* who forwarded it asks the leader next */
    else request_route(r, p);
}

/* Its partition is not known: the first ones are still being made, or it was damaged and its successor is on the way. */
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

void request_route_unknown(struct request *r)
{
    r->partition = UINT32_MAX;
    if (!offer_to_any_node(r)) request_absent(r);
}
