#include "server/ap/operation.h"
#include "server/cluster/net/peer.h"
#include "server/core/members.h"

/* The preference list of a shard is its members, then the other storage nodes as a ring. Every node computes the same
 * ring, so a read finds the hints that a write left. Only a sloppy quorum goes on to the ring, and only for members
 * that are out of reach or refuse. */

static uint32_t next_fallback(struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k, uint32_t *cursor)
{
    uint32_t count = 0;
    while (!k->strict && nodes_at(ap->w, count) != NULL) count++;
    while (*cursor < count) {
        struct kv_node_info n = nodes_info(nodes_at(ap->w, (s->descriptor.id + (*cursor)++) % count));
        if (ap_shard_member(s, n.id) < 0 && ap_may_stand_in(&n, k) && ap_reaches(ap, n.id)) return n.id;
    }
    return 0;
}

uint32_t ap_targets_reachable(struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k, uint32_t enough)
{
    uint32_t count = 0, cursor = 0;
    for (uint32_t i = 0; i < s->member_count && count < enough; i++)
        count += (s->members[i].is_current || !k->strict) && ap_reaches(ap, s->members[i].node);
    while (count < enough && next_fallback(ap, s, k, &cursor) != 0) count++;
    return count;
}

static bool has_room(const struct ap *ap, uint32_t node)
{
    return node == ap->w->node_id ? !store_is_full(ap->w->store) : !peer_is_full(ap->w->peers, node);
}

static uint32_t first_of(struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k, bool needs_room)
{
    uint32_t cursor = 0, node = ap->w->node_id;
    if (s->self >= 0 && (!needs_room || has_room(ap, node))) return node;
    for (uint32_t i = 0; i < s->member_count; i++) {
        node = s->members[i].node;
        if (ap_reaches(ap, node) && (!needs_room || has_room(ap, node))) return node;
    }
    do node = next_fallback(ap, s, k, &cursor);
    while (node != 0 && needs_room && !has_room(ap, node));
    return node;
}

uint32_t ap_targets_first(struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k)
{
    uint32_t node = first_of(ap, s, k, true);
    return node != 0 ? node : first_of(ap, s, k, false);
}

/* This node comes first. The others take turns, which spreads reads. */
void ap_targets_begin(struct ap_targets *t, struct ap *ap, const struct ap_shard *s, const struct kv_keyspace *k,
                      uint32_t quorum, bool is_write)
{
    t->rule = quorum;
    t->quorum = ap_quorum_among(quorum, s->owner_count, k);
    t->is_write = is_write;
    t->is_strict = k->strict;
    t->is_hedged = false;
    t->fallback_cursor = 0;
    t->count = s->member_count;
    uint64_t turn = ap->stats.reads + ap->stats.writes;
    for (uint32_t i = 0; i < s->member_count; i++) {
        const struct ap_member *m = &s->members[(turn + i) % s->member_count];
        t->list[i] = (struct ap_target){.node = m->node, .is_current = m->is_current, .is_next = m->is_next};
        if (m->node != ap->w->node_id) continue;
        struct ap_target self = t->list[i];
        t->list[i] = t->list[0];
        t->list[0] = self;
    }
}

struct ap_target *ap_targets_find(struct ap_targets *t, uint32_t node)
{
    for (uint32_t i = 0; i < t->count; i++)
        if (t->list[i].node == node) return &t->list[i];
    return NULL;
}

struct tally {
    uint32_t owners, owners_asked; /* current owners that answered in full; that are still to answer */
    uint32_t incomplete;           /* current owners that answered, but not in full */
    uint32_t others, others_asked; /* all that are no current owners */
    uint32_t next, next_asked, next_count;
};

static bool has_answered(const struct ap_target *target)
{
    return target->state == AP_TARGET_ANSWERED || target->state == AP_TARGET_INCOMPLETE;
}

static struct tally tally_of(const struct ap_targets *t)
{
    struct tally n = {0};
    for (uint32_t i = 0; i < t->count; i++) {
        const struct ap_target *x = &t->list[i];
        bool is_asked = x->state == AP_TARGET_ASKED;
        if (x->is_current) {
            n.owners += x->state == AP_TARGET_ANSWERED;
            n.incomplete += x->state == AP_TARGET_INCOMPLETE;
            n.owners_asked += is_asked;
        } else {
            n.others += has_answered(x);
            n.others_asked += is_asked;
        }
        n.next += x->is_next && has_answered(x);
        n.next_asked += x->is_next && is_asked;
        n.next_count += x->is_next;
    }
    return n;
}

static uint32_t needed(const struct ap_targets *t, uint32_t owners, const struct kv_keyspace *k)
{
    return ap_quorum_needed(t->rule, owners, k, t->is_strict);
}

/* A sloppy read hears as many owners as a strict one, if they are in reach. */
static uint32_t wanted_by_read(const struct ap_targets *t, const struct ap_shard *s, const struct kv_keyspace *k)
{
    return ap_quorum_needed(t->rule, s->owner_count, k, true);
}

struct ap_target *ap_targets_next(struct ap_targets *t, struct ap *ap, const struct ap_shard *s,
                                  const struct kv_keyspace *k)
{
    struct tally n = tally_of(t);
    uint32_t need = needed(t, s->owner_count, k);
    bool asks_all = t->is_write || t->is_hedged || s->is_changing;
    for (uint32_t i = 0; i < t->count && (asks_all || n.owners + n.owners_asked < wanted_by_read(t, s, k)); i++) {
        struct ap_target *x = &t->list[i];
        if (x->state != AP_TARGET_IDLE) continue;
        x->state = ap_reaches(ap, x->node) ? AP_TARGET_ASKED : AP_TARGET_DOWN;
        if (x->state == AP_TARGET_ASKED) return x;
        if (t->is_write) ap_gossip_missed(ap, x->node);
    }
    uint32_t copies = n.owners + n.owners_asked + n.incomplete + n.others + n.others_asked;
    if (t->is_write && need < s->owner_count) need = s->owner_count; /* a write keeps N copies */
    uint32_t node = copies < need && t->count < AP_TARGETS_MAX ? next_fallback(ap, s, k, &t->fallback_cursor) : 0;
    if (node == 0) return NULL;
    t->list[t->count] = (struct ap_target){.node = node, .state = AP_TARGET_ASKED};
    return &t->list[t->count++];
}

/* While members change, a quorum is needed both among the current owners and among the next. A sloppy quorum waits for
 * that only as long as it can still come. A sloppy read counts a node that may lack writes only once every owner within
 * reach has answered. */
enum ap_count ap_targets_count(const struct ap_targets *t, const struct ap_shard *s, const struct kv_keyspace *k)
{
    struct tally n = tally_of(t);
    uint32_t need = needed(t, s->owner_count, k), need_next = s->is_changing ? needed(t, n.next_count, k) : 0;
    if (need_next > n.next_count) need_next = n.next_count;
    if (MUTANT(ap_read_one_short) && !t->is_write && need > 1) need--;
    if (!t->is_write && !t->is_strict && n.owners < wanted_by_read(t, s, k) && n.owners_asked > 0) return AP_WAITING;
    if (n.owners >= need && n.next >= need_next) return AP_REACHED;
    if (t->is_strict) {
        bool may_come = n.owners + n.owners_asked + n.incomplete >= need && n.next + n.next_asked >= need_next;
        return may_come ? AP_WAITING : AP_UNREACHABLE;
    }
    uint32_t answers = n.owners + n.incomplete + n.others;
    bool may_improve = (n.owners < need && n.owners_asked > 0) || (n.next < need_next && n.next_asked > 0);
    if (answers >= need && (!may_improve || t->is_hedged)) return AP_REACHED;
    return answers + n.owners_asked + n.others_asked >= need ? AP_WAITING : AP_UNREACHABLE;
}

bool ap_targets_are_unsure(const struct ap_targets *t)
{
    return !t->is_write && tally_of(t).owners < t->quorum;
}

bool ap_targets_lack_rows(const struct ap_targets *t)
{
    struct tally n = tally_of(t);
    return n.owners == 0 && n.incomplete > 0;
}

void ap_targets_receipt(const struct ap_targets *t, const struct kv_keyspace *k, struct kv_quorum_receipt *out)
{
    out->replicas = (uint8_t)k->replicas;
    out->asked = (uint8_t)t->quorum;
    for (uint32_t i = 0; i < t->count && out->answered < KV_RECEIPT_NODES_MAX; i++) {
        const struct ap_target *x = &t->list[i];
        if (t->is_strict ? x->state != AP_TARGET_ANSWERED : !has_answered(x)) continue;
        out->nodes[out->answered++] = x->node;
        if (!x->is_current && !x->is_next) out->hints++; /* fallbacks stand last in the list */
    }
}
