#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"

/* Which replicas need rows, and which have all.
 *
 * A member that may have missed writes sends AP_WANT to the other owners until each has answered AP_DONE, at the end of
 * a repair pass. The passes run under one epoch. A sender has therefore stopped acknowledging writes of coordinators
 * that do not know the member, and the others send it their writes themselves.
 *
 * A member is *filled* once enough owners are done, and one of them had all rows. A learner is promoted only then, and
 * an owner whose directory lost data counts for no strict read until then. */
enum {
    REPEAT_MS = 250,
    RETURN_MS = 1000, /* for the other links and the shard map of a node that returns */
    HANDOFF_MS = 3000 /* hints that have not become fewer for so long wait for another node */
};

uint32_t ap_sync_reachable(const struct ap *ap, const struct ap_shard *s, uint32_t members)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if ((members >> i & 1) != 0 && !ap_reaches(ap, s->members[i].node)) members &= ~(1u << i);
    return members;
}

/* Damage changes a directory's birthmark, but if it has hurt AP rows, loss.c says so. */
static bool has_own_directory(const struct ap *ap, const struct ap_shard *s)
{
    const struct ap_member *self = &s->members[s->self];
    struct store_group stored;
    if (self->store == 0 || self->store == peer_birthmark(ap->w->peers, ap->w->node_id)) return true;
    return store_group_get(ap->w->store, s->descriptor.id, &stored) && stored.replica == self->replica;
}

bool ap_sync_has_rows(const struct ap *ap, const struct ap_shard *s)
{
    if (s->self < 0 || s->is_stale) return false;
    if (s->is_filled) return true;
    return s->members[s->self].replica != 0 && !s->is_missing && has_own_directory(ap, s);
}

bool ap_sync_is_complete(const struct ap *ap, const struct ap_shard *s)
{
    return s->self >= 0 && s->members[s->self].is_current && ap_sync_has_rows(ap, s);
}

void ap_sync_want(struct ap *ap, struct ap_shard *s)
{
    if (s->self < 0) {
        s->due = ap_shard_others(s);
        return;
    }
    s->needs = ap_shard_other_owners(s);
    s->wish = ++ap->id_next;
}

void ap_sync_begin(struct ap *ap, struct ap_shard *s, bool was_complete, bool was_behind)
{
    bool is_owner = s->self >= 0 && s->members[s->self].is_current;
    s->is_filled = s->self >= 0 && s->members[s->self].replica != 0 && was_complete;
    s->first_wish = ap->id_next;
    if (was_behind || s->self < 0 || s->members[s->self].is_learner || (is_owner && !ap_sync_is_complete(ap, s)))
        ap_sync_want(ap, s);
    if (is_owner && !s->members[s->self].is_next && descriptor_is_joint(&s->descriptor)) s->due = ap_shard_others(s);
}

void ap_sync_fill(struct ap *ap, struct ap_shard *s)
{
    if (!ap_sync_has_rows(ap, s)) ap_shard_changed(&ap->layout, s);
    s->is_filled = true;
    s->is_missing = false;
}

void ap_sync_forget(struct ap *ap, struct ap_shard *s)
{
    s->is_missing = s->self >= 0;
    s->filled_by = s->filled_by_intact = 0;
    ap_shard_changed(&ap->layout, s);
    ap_sync_begin(ap, s, false, true);
}

/* How many other owners must be done: a majority of all. In a strict keyspace they must also meet every write quorum,
 * to have its rows, and every read quorum, to turn away readers with an older epoch; but for that no owner is waited
 * for that the cluster takes for dead. */
static uint32_t sources_needed(const struct ap *ap, const struct ap_shard *s, uint32_t owners, uint64_t now_ns)
{
    const struct worker *w = ap->w;
    const struct kv_keyspace *k = keyspaces_find(w, s->descriptor.keyspace);
    uint32_t count = (uint32_t)__builtin_popcount(owners), alive = 0;
    uint32_t needed = s->owner_count / 2 + 1;
    uint32_t quorum = k == NULL ? 1 : k->read_quorum < k->write_quorum ? k->read_quorum : k->write_quorum;
    for (uint32_t i = 0; i < s->member_count; i++)
        if ((owners >> i & 1) != 0)
            alive +=
                (int)i == s->self || peer_gone_ns(w->peers, s->members[i].node, now_ns) < w->config->coordinator_dead;
    while ((k == NULL || k->strict) && needed + quorum <= s->owner_count && needed < alive) needed++;
    return needed < count ? needed : count;
}

/* An owner that lacks rows stands in for a missing source only if no owner in reach is left to ask. */
static bool has_enough_sources(const struct ap *ap, const struct ap_shard *s, uint64_t now_ns)
{
    uint32_t owners = ap_shard_other_owners(s);
    for (uint32_t i = 0; i < s->member_count; i++)
        if (ap_is_removed(ap, s->members[i].node)) owners &= ~(1u << i);
    int needed = (int)sources_needed(ap, s, owners, now_ns), intact = __builtin_popcount(s->filled_by_intact);
    if (intact == 0 && !ap_sync_has_rows(ap, s) && !MUTANT(ap_emptied_is_survivor)) return false;
    if (intact >= needed) return true;
    return __builtin_popcount(s->filled_by) >= needed && ap_sync_reachable(ap, s, owners & ~s->filled_by) == 0;
}

/* A source that lacked rows when it answered may have got them since. */
static void follow_filling(struct ap *ap, struct ap_shard *s, uint64_t now_ns)
{
    if (!s->is_filled && has_enough_sources(ap, s, now_ns)) ap_sync_fill(ap, s);
    if (ap_sync_has_rows(ap, s) || s->filled_by_intact != 0 || ap_sync_reachable(ap, s, s->needs) != 0) return;
    if (ap_copies_best(ap, s, ap->w->node_id) == AP_COPY_INTACT) ap_sync_want(ap, s);
}

void ap_sync_served(struct ap *ap, struct ap_shard *s, uint32_t member, uint64_t wish, bool is_all)
{
    struct ap_member *m = &s->members[member];
    struct ap_message done = ap_notice(AP_DONE, s);
    if (wish == 0 || !s->is_saved) return;
    m->wish_done = done.number = wish;
    m->was_served_all = done.flag = is_all;
    ap_send_synced(ap, m->node, &done); /* so the epoch is durable too */
}

void ap_sync_receive(struct ap *ap, struct ap_shard *s, uint32_t node, const struct ap_message *m)
{
    int at = ap_shard_member(s, node);
    if (m->kind == AP_SUMMARY) {
        ap_repair_serve_summary(ap, node, m);
        return;
    }
    if (at < 0 || s->self < 0) return;
    uint32_t member = (uint32_t)at, bit = 1u << member;
    if (m->kind == AP_READY) {
        s->ready |= bit;
    } else if (m->kind == AP_WANT && m->number == s->members[member].wish_done) {
        ap_sync_served(ap, s, member, m->number, s->members[member].was_served_all);
    } else if (m->kind == AP_WANT && !ap_repair_serves(s, member, m->number)) {
        s->members[member].wish = m->number;
        s->due |= bit;
    } else if (m->kind == AP_DONE && m->number > s->first_wish && m->number <= s->wish) {
        if (m->number == s->wish) s->needs &= ~bit;
        s->filled_by |= bit;
        if (m->flag) s->filled_by_intact |= bit;
        ap_settle_served(s, member, m->number);
        if (m->flag && node == s->members[s->self].predecessor) ap_sync_fill(ap, s);
        s->wished_ns = 0;
    }
}

static void send_to(struct ap *ap, const struct ap_shard *s, uint32_t members, const struct ap_message *m)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if ((members >> i & 1) != 0) (void)ap_send(ap, s->members[i].node, m);
}

/* A learner first copies from its predecessor alone, so that the rows travel once. */
static uint32_t sources(const struct ap *ap, const struct ap_shard *s)
{
    uint32_t reachable = ap_sync_reachable(ap, s, s->needs);
    int predecessor = ap_shard_member(s, s->members[s->self].predecessor);
    uint32_t first = predecessor < 0 || s->is_filled ? 0 : 1u << predecessor & reachable & ~s->filled_by;
    return first != 0 ? first : reachable;
}

static bool is_ready(const struct ap *ap, const struct ap_shard *s)
{
    const struct ap_member *self = &s->members[s->self];
    if (self->is_learner) return s->is_filled;
    return !self->is_next && descriptor_is_joint(&s->descriptor) && s->is_saved && s->pass == NULL &&
           ap_sync_reachable(ap, s, s->due) == 0;
}

static void replace_rotten_rows(struct ap *ap, struct ap_shard *s)
{
    const struct ap_summary *summary = &ap->table.summary;
    if (s->rotten_found == summary->rotten_found) return;
    s->rotten_found = summary->rotten_found;
    if (ap_summary_has_rot(summary, ap_shard_range(s))) ap_sync_want(ap, s);
}

void ap_sync_tick(struct ap *ap, struct ap_shard *s, uint64_t now_ns)
{
    if (s->self < 0 || (s->wished_ns != 0 && now_ns - s->wished_ns < KV_MS(REPEAT_MS))) return;
    follow_filling(ap, s, now_ns);
    s->wished_ns = now_ns;
    ap_recovery_consider(ap, s);
    replace_rotten_rows(ap, s);
    if (s->needs != 0 && ap_table_room(&ap->table, false) == KV_OK && !ap_repair_awaits_summary(ap, now_ns)) {
        struct ap_message want = ap_notice(AP_WANT, s);
        want.number = s->wish;
        send_to(ap, s, sources(ap, s), &want);
    }
    if (is_ready(ap, s)) {
        struct ap_message ready = ap_notice(AP_READY, s);
        s->ready |= 1u << s->self;
        send_to(ap, s, ap_shard_others(s), &ready);
    }
}

bool quorum_awaits_owner(const struct worker *w, const struct descriptor *d)
{
    if (!keyspaces_is_ap(w, d->keyspace)) return false;
    const struct ap_shard *s = ap_layout_find(&w->ap->layout, kv_key_slice(&d->from), NULL);
    uint32_t owners = 0, reached = 0;
    for (uint32_t i = 0; s != NULL && i < s->member_count; i++) {
        owners |= (uint32_t)s->members[i].is_current << i;
        reached += s->members[i].is_current && ((int)i == s->self || ap_reaches(w->ap, s->members[i].node));
    }
    return s != NULL && reached < sources_needed(w->ap, s, owners, env_now_ns(w->env));
}

bool quorum_is_copied(struct worker *w, const struct descriptor *d, uint32_t node)
{
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    if (d->keyspace <= KV_KEYSPACE_DEFAULT || (k != NULL && k->mode != KV_MODE_AP)) return true;
    if (k == NULL) return keyspaces_is_gone(w, d->keyspace);
    ap_layout_learn(w->ap, d);
    const struct ap_shard *s = ap_layout_find(&w->ap->layout, kv_key_slice(&d->from), NULL);
    int member = s == NULL || s->epoch != ap_epoch(d) ? -1 : ap_shard_member(s, node);
    if (member < 0) return false;
    return (s->ready >> member & 1) != 0 || (!s->members[member].is_learner && !ap_reaches(w->ap, node));
}

/* ---- whether this node has caught up ---- */

/* A peer does not say whom its hints are for, so only a node that returns takes them for its own. */
static bool may_hand_off(const struct ap *ap, const struct ap_peer *p)
{
    return !ap->has_caught_up && p->hints > 0 && env_now_ns(ap->w->env) - p->drained_ns < KV_MS(HANDOFF_MS);
}

/* Nodes that are away, or whose disks complete nothing, are not waited for: they must not fail the others. */
static bool lacks_rows(const struct ap *ap, const struct ap_shard *s)
{
    if (s->self < 0 || !s->members[s->self].is_current || MUTANT(behind_counts_as_whole)) return false;
    for (const struct ap_peer *p = ap->gossip.peers; p < ap->gossip.peers + ap->gossip.peer_count; p++) {
        int member = ap_shard_member(s, p->node);
        bool is_needed = member >= 0 && (s->needs >> member & 1) != 0;
        bool is_unheard = p->digest == 0; /* it may be about to say that writes were missed */
        if ((is_needed || is_unheard || may_hand_off(ap, p)) && owners_takes_copy(ap->w, p->node)) return true;
    }
    return !ap_sync_is_complete(ap, s) && ap_copies_best(ap, s, 0) != AP_COPY_NONE; /* else no wait would help */
}

void ap_sync_follow_return(struct ap *ap, uint64_t now_ns)
{
    const struct nodes_entry *n;
    uint32_t nodes = 0, reached = 0, cursor = 0;
    for (uint32_t i = 0; (n = nodes_at(ap->w, i)) != NULL; i++) {
        nodes += n->state != KV_NODE_REMOVED;
        reached += n->state != KV_NODE_REMOVED && owners_is_linked(ap->w, n->id);
    }
    if (!ap->is_loaded || 2 * reached < nodes) {
        ap->has_caught_up = false;
        ap->apart_ns = now_ns;
    }
    if (ap->has_caught_up || now_ns < ap->apart_ns + KV_MS(RETURN_MS)) return;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;)
        if (lacks_rows(ap, s)) return;
    ap->has_caught_up = true;
}

static const struct ap_shard *shard_of(const struct worker *w, const struct descriptor *d) /* NULL: none */
{
    return ap_layout_find(&w->ap->layout, kv_key_slice(&d->from), NULL);
}

bool quorum_lacks_rows(const struct worker *w, const struct descriptor *d)
{
    const struct ap_shard *s = shard_of(w, d);
    return s != NULL && (w->ap->is_loaded ? lacks_rows(w->ap, s) : s->self >= 0);
}

bool quorum_is_catching_up(const struct worker *w, const struct descriptor *d)
{
    return quorum_lacks_rows(w, d) && (!w->ap->has_caught_up || !ap_sync_is_complete(w->ap, shard_of(w, d)));
}
