#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "client/wire/zone.h"
#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/owners.h"
#include "server/cluster/ownership.h"
#include "server/core/members.h"
#include "server/replica/group/group.h"
#include "server/replica/reshape/ownership_ask.h"

/* Which voters of a partition still have its rows, and which their votes. Each node says so of itself, with its
 * AP_STATUS, so nothing here is inferred from silence or from time.
 *
 * A voter that has the rows is *intact*. A partition is *lost* if every voter is removed or says that it is not.
 * (1) A voter becomes intact only by copying from an intact one (sync.c), or because the operator gives up the rest.
 * (2) Only an intact voter restarts a group (recovery.c).
 * (3) A voter goes without a successor, and a node is removed or replaced by force, only while another voter is intact
 *     and in reach, or after giving up.
 * (4) Giving up is committed in the partition's ownership row, and lapses once a voter is intact.
 *
 * A report lists the shards of which its sender lacks something: a u64 ap_shard_digest(), and a u8 of enum lack. */
enum lack { LACKS_ROWS = 1, LACKS_VOTE = 2 };
enum { ENTRY_BYTES = sizeof(uint64_t) + 1, GIVEN_UP_LOOK_MS = 250 };

/* ---- reports ---- */

/* A replica never begins again once it is damaged, or in another directory. One that was to leave and has ended is not
 * meant, unless that was for a recovery: it may have been removed by a descriptor that this node has yet to learn. */
static bool has_lost_vote(const struct worker *w, const struct ap_shard *s)
{
    const struct ap_member *self = &s->members[s->self];
    struct store_group stored;
    bool is_known = store_group_get(w->store, s->descriptor.id, &stored);
    if (is_known && stored.replica == self->replica && stored.state == CHECKPOINT_GROUP_TOMBSTONE)
        return stored.absorbed == 0 && (self->is_next || s->recoverer == w->node_id);
    if (is_known && stored.replica == self->replica) return stored.log.damaged;
    if (self->store == 0 || self->store == peer_birthmark(w->peers, w->node_id)) return false;
    return is_known ? stored.replica < self->replica : !store_group_is_coming(w->store, s->descriptor.id);
}

static uint8_t own_lacks(const struct ap *ap, const struct ap_shard *s)
{
    if (s->self < 0 || s->members[s->self].replica == 0) return 0;
    return (uint8_t)((ap_sync_has_rows(ap, s) ? 0 : LACKS_ROWS) | (has_lost_vote(ap->w, s) ? LACKS_VOTE : 0));
}

void ap_copies_report(const struct ap *ap, struct kv_buf *out)
{
    uint32_t cursor = 0;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        uint8_t entry[ENTRY_BYTES] = {[sizeof(uint64_t)] = own_lacks(ap, s)};
        le64_put(entry, ap_shard_digest(s));
        if (entry[sizeof(uint64_t)] != 0) kv_buf_append(out, entry, sizeof entry);
    }
}

void ap_copies_hear(struct ap *ap, struct ap_peer *p, struct kv_slice report)
{
    bool is_whole = true;
    kv_map_free(&p->lacks);
    kv_map_init(&p->lacks);
    for (size_t at = 0; at + ENTRY_BYTES <= report.size; at += ENTRY_BYTES) {
        uintptr_t lacks = report.data[at + sizeof(uint64_t)];
        if (lacks != 0) is_whole &= kv_map_put(&p->lacks, le64_get(report.data + at), (void *)lacks);
    }
    if (!is_whole || ap_horizon_distrusts(ap, p)) p->agreed_serial = 0;
    else if (p->digest == ap->layout.digest) p->agreed_serial = ap->layout.serial;
}

/* False: that node is out of reach, or has not reported on this shard. */
static bool lacks_of(const struct ap *ap, const struct ap_shard *s, uint32_t node, uint8_t *lacks)
{
    if (node == ap->w->node_id) {
        *lacks = ap->is_loaded ? own_lacks(ap, s) : 0;
        return ap->is_loaded;
    }
    const struct ap_peer *p = ap_gossip_peer(ap, node);
    *lacks = p == NULL ? 0 : (uint8_t)(uintptr_t)kv_map_get(&p->lacks, ap_shard_digest(s));
    return p != NULL && ap_reaches(ap, node) && (*lacks != 0 || s->serial <= p->agreed_serial);
}

/* ---- questions ---- */

enum ap_copy ap_copy_of(const struct ap *ap, const struct ap_shard *s, const struct ap_member *m)
{
    uint8_t lacks;
    if (m->replica == 0 || ap_is_removed(ap, m->node)) return AP_COPY_NONE;
    if (!lacks_of(ap, s, m->node, &lacks)) return owners_is_linked(ap->w, m->node) ? AP_COPY_UNTOLD : AP_COPY_AWAY;
    return (lacks & LACKS_ROWS) != 0 ? AP_COPY_NONE : AP_COPY_INTACT;
}

enum ap_copy ap_copies_best(const struct ap *ap, const struct ap_shard *s, uint32_t without)
{
    enum ap_copy best = AP_COPY_NONE;
    for (const struct ap_member *m = s->members; m < s->members + s->member_count && best != AP_COPY_INTACT; m++) {
        enum ap_copy copy = m->node == without ? AP_COPY_NONE : ap_copy_of(ap, s, m);
        if (copy < best) best = copy;
    }
    return best;
}

struct verdict ap_copies_verdict(const struct ap *ap, const struct ap_shard *s)
{
    struct roster r = owners_roster(ap->w, &s->descriptor);
    uint8_t lacks;
    for (struct roster_member *m = r.at; m < r.at + r.count; m++)
        if (m->id == s->members[ap_shard_member(s, m->node)].replica && lacks_of(ap, s, m->node, &lacks) &&
            (lacks & LACKS_VOTE) != 0)
            roster_lower(m, STANDING_LOST);
    return verdict_of(&r, 0);
}

/* That partition, or a later owner of its first key. NULL: the layout is behind the map. */
static const struct ap_shard *shard_of(const struct worker *w, const struct descriptor *d)
{
    const struct ap_shard *s = ap_layout_find(&w->ap->layout, kv_key_slice(&d->from), NULL);
    return s != NULL && s->epoch >= ap_epoch(d) ? s : NULL;
}

enum ap_copy quorum_best_copy(const struct worker *w, const struct descriptor *d, uint32_t without)
{
    const struct ap_shard *s = shard_of(w, d);
    return s == NULL ? AP_COPY_UNTOLD : ap_copies_best(w->ap, s, without);
}

enum kv_err quorum_may_drop(struct worker *w, const struct descriptor *d, uint32_t node)
{
    if (!keyspaces_is_ap(w, d->keyspace)) return KV_OK;
    ap_layout_learn(w->ap, d);
    const struct ap_shard *s = shard_of(w, d);
    int member = s == NULL ? -1 : ap_shard_member(s, node);
    enum ap_copy best = member < 0 ? AP_COPY_UNTOLD : ap_copies_best(w->ap, s, node);
    if (best <= AP_COPY_UNTOLD) return best == AP_COPY_INTACT ? KV_OK : KV_BUSY;
    return ap_is_removed(w->ap, node) ? KV_OK : KV_CONDITION; /* stale rows may be the last ones too */
}

uint32_t quorum_stranded_on(const struct worker *w, uint32_t node, bool assumes_given_up)
{
    const struct partition *p;
    uint32_t count = 0;
    for (uint32_t i = 0; !owners_is_linked(w, node) && (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        const struct ap_shard *s = shard_of(w, d);
        if (s == NULL || ap_copies_verdict(w->ap, s).has_quorum) continue;
        bool is_given_up = assumes_given_up || quorum_is_given_up(w, d) || MUTANT(ap_last_copy_removed);
        if (ap_copies_best(w->ap, s, node) != AP_COPY_INTACT && !is_given_up) continue;
        for (uint32_t r = 0; r < d->replica_count; r++) count += d->replicas[r].node == node;
    }
    return count;
}

/* ---- giving up ---- */

static bool is_row_of(const struct owner_row *row, const struct ap_shard *s)
{
    return s != NULL && row->descriptor.id == s->descriptor.id && ap_epoch(&row->descriptor) == s->epoch;
}

bool quorum_is_given_up(const struct worker *w, const struct descriptor *d)
{
    const struct owner_row *row;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != NULL;)
        if (row->is_given_up && is_row_of(row, shard_of(w, d))) return true;
    return false;
}

static const struct ap_shard *shard_named(const struct ap *ap, struct kv_slice text)
{
    uint64_t id;
    uint32_t cursor = 0;
    if (!kv_parse_u64(text, &id)) return NULL;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;)
        if (s->descriptor.id == id) return s;
    return NULL;
}

bool quorum_before_give_up(struct group *g, struct request *r, struct kv_buf *argument)
{
    const struct ap_shard *s = shard_named(g->w->ap, r->body.args[0]);
    enum ap_copy best = s == NULL ? AP_COPY_NONE : ap_copies_best(g->w->ap, s, 0);
    if (s == NULL) request_fail(r, KV_NOT_FOUND, "no AP keyspace has that partition; next: kvctl doctor");
    else if (best == AP_COPY_INTACT)
        request_fail(r, KV_CONDITION, "an owner in reach has its rows, so nothing is given up; next: kvctl doctor");
    else if (best == AP_COPY_UNTOLD)
        request_fail(r, KV_UNAVAILABLE, "an owner has yet to say whether it has the rows; next: again in a moment");
    else descriptor_encode(&s->descriptor, argument);
    if (argument->failed) request_fail(r, KV_NO_MEMORY, NULL);
    return argument->size > 0 && !argument->failed;
}

void ap_copies_accept(struct ap *ap, struct ap_shard *s)
{
    if (ap_recovery_is_orphaned(ap, s)) {
        ap_recovery_adopt(ap, s);
        return;
    }
    if (s->self < 0 || s->members[s->self].replica == 0 || ap_copies_best(ap, s, 0) <= AP_COPY_UNTOLD) return;
    JOURNAL(ap->w->journal, store, WARN, "ap-partition-given-up", "group=%u action=\"%s\"", s->descriptor.id,
            "it goes on with the rows that are left");
    ap_sync_fill(ap, s);
    s->is_stale = false;
}

static void taken_back(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply; /* the next look asks again if need be */
}

/* The node that has claimed it, or else the first that may hold it; 0: none. */
static uint32_t adopter_of(const struct ap *ap, const struct owner_row *row)
{
    const struct kv_keyspace *k = keyspaces_find(ap->w, row->descriptor.keyspace);
    const struct nodes_entry *n;
    if (row->recoverer != 0 && !ap_is_removed(ap, row->recoverer)) return row->recoverer;
    for (uint32_t i = 0; k != NULL && (n = nodes_at(ap->w, i)) != NULL; i++)
        if (n->state == KV_NODE_UP && kv_node_has(n->roles, KV_NODE_STORAGE) && kv_zone_is_allowed(k, kv_str(n->zone)))
            return n->id;
    return 0;
}

static void follow_given_up(struct ap *ap, struct ap_shard *s, const struct owner_row *row)
{
    if (ap_copies_best(ap, s, 0) == AP_COPY_INTACT) {
        struct ownership_ask ask = {.verb = OWNERSHIP_KEEP, .descriptor = &s->descriptor, .done = taken_back};
        (void)ownership_ask(ap->w, &ask);
        return;
    }
    struct ap_message accept = ap_notice(AP_ACCEPT, s);
    uint32_t adopter = ap_recovery_is_orphaned(ap, s) ? adopter_of(ap, row) : 0;
    if (adopter == ap->w->node_id) ap_copies_accept(ap, s);
    else if (adopter != 0) (void)ap_send(ap, adopter, &accept);
    for (uint32_t i = 0; adopter == 0 && i < s->member_count; i++)
        if ((int)i == s->self) ap_copies_accept(ap, s);
        else (void)ap_send(ap, s->members[i].node, &accept);
}

void ap_copies_tick(struct ap *ap, uint64_t now_ns)
{
    if (now_ns < ap->given_up_look_ns) return;
    ap->given_up_look_ns = now_ns + KV_MS(GIVEN_UP_LOOK_MS);
    const struct group *g = worker_group(ap->w, KV_PARTITION_SYSTEM);
    const struct owner_row *row;
    if (g == NULL || !group_leads(g) || !group_has_caught_up(g)) return;
    for (uint32_t cursor = 0; (row = ownership_next(ap->w, &cursor)) != NULL;) {
        if (!row->is_given_up) continue;
        struct ap_shard *s = ap_layout_find(&ap->layout, kv_key_slice(&row->descriptor.from), NULL);
        if (is_row_of(row, s)) follow_given_up(ap, s, row);
    }
}
