#include "client/base/endian.h"
#include "server/ap/ap.h"
#include "server/cluster/net/peer.h"
#include "server/core/members.h"

/* Every node sends an AP_STATUS to every other, five times a second. It spreads descriptors without leaders, tells a
 * node that it may have missed writes, and is the barrier behind which tombstones and expired entries go.
 *
 * A tombstone that all owners hold may be purged once no older copy of its row exists anywhere: as a hint, in an
 * operation, or on a link. That is found out as in epoch-based memory reclamation. A node enters round n + 1 when all
 * nodes have reached round n and its own operations of round n - 1 have ended. So rounds differ by one at most. If the
 * owners had the tombstone in round c, then
 *
 *   c + 1   no operation that could read the old row begins later
 *   c + 3   those operations have ended
 *   c + 4   their messages have arrived, since links keep order
 *   c + 5   every hint that they made has been reported
 *
 * A node that has just started, or knows other descriptors than a peer, marks the round as unsettled, which voids the
 * confirmation. One that holds a hint does so for that keyspace. Every node must also have checkpointed past c, or
 * the loss of its log would bring the old row back. A node that is down may hold any old row, so it
 * stops the rounds until it is removed from the cluster, and then the purge for as long as it may hand rows over. */
enum { STATUS_MS = 200, DESCRIBE_MS = 1000, ROUNDS_TO_PURGE = 5 };
/* The body: a u64 each, and then the report of copies.c. */
enum { ROUND, UNSETTLED_ROUND, SAVED_ROUND, DIGEST, HINTS, HINTED_ROUNDS };
enum { HORIZON = HINTED_ROUNDS + AP_KEYSPACE_CLASSES, PURGED, AWAITS_HANDOVER, STATUS_FIELDS };

struct ap_peer *ap_gossip_peer(const struct ap *ap, uint32_t node)
{
    const struct ap_gossip *g = &ap->gossip;
    for (uint32_t i = 0; i < g->peer_count; i++)
        if (g->peers[i].node == node) return (struct ap_peer *)&g->peers[i];
    return NULL;
}

static bool is_peer(const struct worker *w, const struct nodes_entry *n)
{
    return n != NULL && n->id != w->node_id && n->state != KV_NODE_REMOVED;
}

/* The node may have sent writes to other owners and not to this one. */
static void want_all(struct ap *ap, uint32_t node)
{
    uint32_t cursor = 0;
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;)
        if (s->self >= 0 || ap_shard_member(s, node) >= 0) ap_sync_want(ap, s);
}

void ap_gossip_follow_nodes(struct ap *ap)
{
    struct ap_gossip *g = &ap->gossip;
    const struct nodes_entry *n;
    for (uint32_t i = g->peer_count; i-- > 0;) {
        uint8_t *key = g->peers[i].key;
        n = nodes_find(ap->w, g->peers[i].node);
        if (is_peer(ap->w, n) && memcmp(key, n->key, sizeof n->key) == 0) continue;
        ap_handover_expect(ap, key);
        if (is_peer(ap->w, n)) { /* it was replaced */
            memcpy(key, n->key, sizeof n->key);
            continue;
        }
        want_all(ap, g->peers[i].node);
        kv_map_free(&g->peers[i].lacks);
        g->peers[i] = g->peers[--g->peer_count];
    }
    for (uint32_t i = 0; (n = nodes_at(ap->w, i)) != NULL && g->peer_count < KV_NODES_MAX; i++) {
        if (!is_peer(ap->w, n) || ap_gossip_peer(ap, n->id) != NULL) continue;
        struct ap_peer *p = &g->peers[g->peer_count++];
        *p = (struct ap_peer){.node = n->id, .has_missed = true, .saved_ns = env_now_ns(ap->w->env)};
        memcpy(p->key, n->key, sizeof p->key);
    }
}

void ap_gossip_missed(struct ap *ap, uint32_t node)
{
    struct ap_peer *p = ap_gossip_peer(ap, node);
    if (p == NULL) return;
    p->has_missed = true;
    p->digest = 0; /* it may come back empty */
}

void ap_gossip_link_ended(struct ap *ap, uint32_t node)
{
    struct ap_peer *p = ap_gossip_peer(ap, node);
    if (p == NULL) return;
    ap_gossip_missed(ap, node);
    ap_copies_hear(ap, p, kv_slice(NULL, 0));
    p->agreed_serial = 0;
    p->is_greeted = p->has_reported = false;
}

void ap_gossip_free(struct ap *ap)
{
    for (uint32_t i = 0; i < ap->gossip.peer_count; i++) kv_map_free(&ap->gossip.peers[i].lacks);
}

void ap_gossip_unsettle(struct ap *ap)
{
    struct ap_gossip *g = &ap->gossip;
    if (g->unsettled_round <= g->round) g->unsettled_round = g->round + 1;
}

void ap_gossip_hinted(struct ap *ap, uint32_t keyspace)
{
    struct ap_gossip *g = &ap->gossip;
    uint64_t *round = &g->hinted_rounds[keyspace % AP_KEYSPACE_CLASSES];
    if (*round <= g->round) *round = g->round + 1;
}

uint8_t ap_gossip_enter(struct ap *ap)
{
    ap->gossip.open[ap->gossip.turnover]++;
    return ap->gossip.turnover;
}

void ap_gossip_leave(struct ap *ap, uint8_t ticket)
{
    assert(ap->gossip.open[ticket] > 0);
    ap->gossip.open[ticket]--;
}

enum ap_verdict ap_gossip_flushed(const struct ap *ap, uint32_t keyspace, uint64_t round)
{
    const struct ap_gossip *g = &ap->gossip;
    if (g->unsettled_round >= round || g->hinted_rounds[keyspace % AP_KEYSPACE_CLASSES] >= round)
        return AP_BARRIER_VOID;
    return g->round >= round + ROUNDS_TO_PURGE ? AP_BARRIER_PASSED : AP_BARRIER_NOT_YET;
}

enum ap_verdict ap_gossip_saved(const struct ap *ap, uint32_t keyspace, uint64_t round)
{
    const struct ap_gossip *g = &ap->gossip;
    enum ap_verdict verdict = ap_gossip_flushed(ap, keyspace, round);
    bool is_saved = g->saved_round > round + 1 && !ap_handover_is_awaited(ap);
    for (const struct ap_peer *p = g->peers; p < g->peers + g->peer_count; p++)
        is_saved = is_saved && p->saved_round > round + 1 && !p->awaits_handover;
    return verdict == AP_BARRIER_PASSED && !is_saved ? AP_BARRIER_NOT_YET : verdict;
}

/* A clock may step back by the tolerated skew. */
static void follow_clocks(struct ap *ap)
{
    struct ap_gossip *g = &ap->gossip;
    uint64_t least_ms = ap->w->clock.trust == CLOCK_UNKNOWN ? 0 : ap_now_ms(ap);
    for (uint32_t i = 0; i < g->peer_count; i++)
        if (g->peers[i].clock_ms != 0 && g->peers[i].clock_ms < least_ms) least_ms = g->peers[i].clock_ms;
    g->passed_ms = least_ms > CLOCK_SKEW_MS_MAX ? least_ms - CLOCK_SKEW_MS_MAX : 0;
}

static void advance(struct ap_gossip *g)
{
    for (uint32_t i = 0; i < g->peer_count; i++)
        if (g->peers[i].round < g->round) return;
    if (g->open[!g->turnover] > 0) return;
    g->turnover = !g->turnover;
    g->round++;
}

static void follow_checkpoints(struct ap *ap, uint64_t now_ns)
{
    struct ap_gossip *g = &ap->gossip;
    if (ap->table.checkpointed >= g->probe_index && !ap->horizon.is_dirty) {
        g->saved_round = g->probe_round;
        g->saved_ns = now_ns;
        g->probe_index = ap->table.applied;
        g->probe_round = g->round;
        g->probe_ns = now_ns;
    } else if (now_ns - g->probe_ns > ap->w->config->ap_repair / 4) {
        g->probe_ns = now_ns;
        store_checkpoint(ap->w->store, NULL);
    }
}

static void describe_all(struct ap *ap, struct ap_peer *p, uint64_t now_ns)
{
    uint32_t cursor = 0;
    if (p->digest == ap->layout.digest) p->described_ns = now_ns;
    if (now_ns - p->described_ns < KV_MS(DESCRIBE_MS)) return;
    p->described_ns = now_ns;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) ap_describe(ap, p->node, s);
}

bool ap_gossip_is_agreed(const struct ap *ap)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(ap->w, i)) != NULL; i++) {
        if (!is_peer(ap->w, n)) continue;
        const struct ap_peer *p = ap_gossip_peer(ap, n->id);
        if (p == NULL || !ap_reaches(ap, n->id) || p->digest != ap->layout.digest) return false;
    }
    return true;
}

/* A node that was removed while it was cut off never gets the new list of nodes. It only finds that it is refused. */
static void follow_membership(struct ap *ap, uint64_t now_ns)
{
    enum { SHUNNED_MS = 500 }; /* each new link is up for a moment before it is refused */
    struct ap_gossip *g = &ap->gossip;
    const struct nodes_entry *self = nodes_find(ap->w, ap->w->node_id);
    if (peers_expel(ap->w->peers)) g->shunned_until_ns = now_ns + KV_MS(SHUNNED_MS);
    bool is_removed = ap->apart.expelled_by != 0 || (self != NULL && self->state == KV_NODE_REMOVED);
    g->is_outcast = now_ns < g->shunned_until_ns || is_removed;
}

/* ---- what holds up the purge, for the operator ---- */

enum hold {
    HOLD_NONE,
    HOLD_HANDOVER,
    HOLD_HINTS,
    HOLD_CHECKPOINT,
    HOLD_LAYOUT,
    HOLD_UNREACHABLE
}; /* the later often causes the earlier */

static enum hold hold_of(const struct ap *ap, const struct ap_peer *p, uint64_t now_ns)
{
    enum { CHECKPOINT_GRACE_S = 10 };
    if (!ap_reaches(ap, p->node)) return HOLD_UNREACHABLE;
    if (p->digest != ap->layout.digest) return HOLD_LAYOUT;
    if (now_ns - p->saved_ns > ap->w->config->ap_repair / 2 + KV_SECONDS(CHECKPOINT_GRACE_S)) return HOLD_CHECKPOINT;
    return p->hints > 0 ? HOLD_HINTS : p->awaits_handover ? HOLD_HANDOVER : HOLD_NONE;
}

static const char *hold_text(enum hold hold)
{
    switch (hold) {
    case HOLD_HANDOVER: return "handover";
    case HOLD_HINTS: return "hints";
    case HOLD_CHECKPOINT: return "checkpoint";
    case HOLD_LAYOUT: return "layout";
    case HOLD_UNREACHABLE: return "unreachable";
    case HOLD_NONE: break;
    }
    return NULL;
}

static void note_hold(struct ap *ap, uint64_t now_ns)
{
    struct ap_gossip *g = &ap->gossip;
    const struct ap_peer self = {.node = ap->w->node_id,
                                 .digest = ap->layout.digest,
                                 .hints = ap->stats.hints,
                                 .awaits_handover = ap_handover_is_awaited(ap),
                                 .saved_ns = g->saved_ns};
    enum hold worst = HOLD_NONE;
    ap->stats.purge_hold_node = 0;
    for (uint32_t i = 0; i <= g->peer_count; i++) {
        const struct ap_peer *p = i < g->peer_count ? &g->peers[i] : &self;
        enum hold hold = hold_of(ap, p, now_ns);
        if (hold <= worst) continue;
        worst = hold;
        ap->stats.purge_hold_node = p->node;
    }
    bool was_handover = ap->stats.purge_hold != NULL && strcmp(ap->stats.purge_hold, hold_text(HOLD_HANDOVER)) == 0;
    if (worst == HOLD_NONE || ap->stats.purge_hold == NULL || was_handover != (worst == HOLD_HANDOVER))
        g->held_ns = now_ns;
    ap->stats.purge_hold = hold_text(worst);
    ap->stats.purge_held_ms = (now_ns - g->held_ns) / KV_MS(1);
}

/* ---- status messages ---- */

static void status_encode(const struct ap *ap, struct kv_buf *body)
{
    const struct ap_gossip *g = &ap->gossip;
    uint64_t fields[STATUS_FIELDS] = {[ROUND] = g->round,
                                      [UNSETTLED_ROUND] = g->unsettled_round,
                                      [SAVED_ROUND] = g->saved_round,
                                      [DIGEST] = ap->layout.digest,
                                      [HINTS] = ap->stats.hints + ap->stats.is_counting,
                                      [HORIZON] = ap->horizon.own,
                                      [PURGED] = ap->horizon.purged,
                                      [AWAITS_HANDOVER] = ap_handover_is_awaited(ap)};
    memcpy(fields + HINTED_ROUNDS, g->hinted_rounds, sizeof g->hinted_rounds);
    uint8_t bytes[sizeof fields];
    for (size_t i = 0; i < STATUS_FIELDS; i++) le64_put(bytes + i * sizeof fields[0], fields[i]);
    kv_buf_append(body, bytes, sizeof bytes);
    ap_copies_report(ap, body);
}

static bool status_send(struct ap *ap, struct ap_peer *p, const struct kv_buf *body)
{
    struct ap_message m = {
        .kind = AP_STATUS, .flag = p->has_missed, .number = ap_now_ms(ap), .body = kv_buf_slice(body)};
    bool is_sent = !body->failed && ap_send(ap, p->node, &m);
    p->is_greeted |= is_sent;
    return is_sent;
}

/* It comes amid other work, so it leaves the list of peers and `has_missed` to the tick. */
bool ap_gossip_greet(struct ap *ap, uint32_t node)
{
    struct ap_peer unlisted = {.node = node, .has_missed = true}, *p = ap_gossip_peer(ap, node);
    struct kv_buf body = {0};
    if (p != NULL && p->is_greeted) return true;
    if (!peer_connected(ap->w->peers, node)) return false;
    status_encode(ap, &body);
    bool is_sent = status_send(ap, p != NULL ? p : &unlisted, &body);
    kv_buf_free(&body);
    return is_sent;
}

void ap_gossip_greet_again(struct ap *ap)
{
    for (uint32_t i = 0; i < ap->gossip.peer_count; i++) ap->gossip.peers[i].is_greeted = false;
}

void ap_gossip_tick(struct ap *ap, uint64_t now_ns)
{
    struct ap_gossip *g = &ap->gossip;
    follow_membership(ap, now_ns);
    if (ap->layout.count == 0 || now_ns - g->sent_ns < KV_MS(STATUS_MS)) return;
    if (g->sent_ns == 0) g->saved_ns = now_ns;
    g->sent_ns = now_ns;
    ap_gossip_follow_nodes(ap);
    advance(g);
    follow_clocks(ap);
    follow_checkpoints(ap, now_ns);
    note_hold(ap, now_ns);
    struct kv_buf body = {0};
    status_encode(ap, &body);
    for (uint32_t i = 0; i < g->peer_count; i++) {
        struct ap_peer *p = &g->peers[i];
        if (!ap_reaches(ap, p->node) || !status_send(ap, p, &body)) continue;
        if (p->has_missed) ap_repair_repeat(ap, p->node);
        p->has_missed = false;
        describe_all(ap, p, now_ns);
    }
    kv_buf_free(&body);
}

void ap_gossip_receive(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    struct ap_gossip *g = &ap->gossip;
    uint64_t fields[STATUS_FIELDS];
    if (ap_gossip_peer(ap, node) == NULL) ap_gossip_follow_nodes(ap);
    struct ap_peer *p = ap_gossip_peer(ap, node);
    if (p == NULL || m->body.size < sizeof fields) return;
    for (size_t i = 0; i < STATUS_FIELDS; i++) fields[i] = le64_get(m->body.data + i * sizeof fields[0]);
    for (size_t i = 0; i < AP_KEYSPACE_CLASSES; i++)
        if (fields[HINTED_ROUNDS + i] > g->hinted_rounds[i]) g->hinted_rounds[i] = fields[HINTED_ROUNDS + i];
    if (p->saved_round != fields[SAVED_ROUND]) p->saved_ns = env_now_ns(ap->w->env);
    p->round = fields[ROUND];
    p->saved_round = fields[SAVED_ROUND];
    if (fields[HINTS] < p->hints || p->digest == 0 || !ap->is_loaded) p->drained_ns = env_now_ns(ap->w->env);
    p->digest = fields[DIGEST];
    p->hints = fields[HINTS];
    p->awaits_handover = fields[AWAITS_HANDOVER] != 0;
    p->clock_ms = m->number;
    p->horizon = fields[HORIZON];
    p->has_reported = true;
    p->report_stamps[1] = p->report_stamps[0];
    p->report_stamps[0] = ap_stamp(ap);
    ap_horizon_hear(ap, fields[HORIZON], fields[PURGED]);
    ap_copies_hear(ap, p, kv_slice(m->body.data + sizeof fields, m->body.size - sizeof fields));
    if (fields[UNSETTLED_ROUND] > g->unsettled_round) g->unsettled_round = fields[UNSETTLED_ROUND];
    bool is_new = p->round > g->round + 1; /* this node has started, or joined, since the others began to count */
    if (is_new) g->round = p->round - 1;
    if (is_new || p->digest != ap->layout.digest) ap_gossip_unsettle(ap);
    if (m->flag) ap_repair_repeat(ap, node);
    if (m->flag && !MUTANT(ap_missed_ignored)) want_all(ap, node);
}

uint64_t quorum_hints_on(const struct worker *w, uint32_t node)
{
    if (w->ap->layout.count == 0) return 0;
    const struct ap_peer *p = ap_gossip_peer(w->ap, node);
    return node == w->node_id ? w->ap->stats.hints : p != NULL ? p->hints : 0;
}
