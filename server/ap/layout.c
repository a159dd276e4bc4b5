#include <stdlib.h>

#include "client/base/hash.h"
#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"

/* Spans are sorted, neighbours refer to different shards, and the last refers to none. Running out of memory here ends
 * the process: a node that went on with an older layout would break its promise to refuse older epochs. */

void ap_key_set(struct kv_key *k, struct kv_slice bytes)
{
    k->size = (uint16_t)(bytes.size < sizeof k->bytes ? bytes.size : sizeof k->bytes);
    if (k->size > 0) memmove(k->bytes, bytes.data, k->size);
}

/* ---- shards ---- */

int ap_shard_member(const struct ap_shard *s, uint32_t node)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (s->members[i].node == node) return (int)i;
    return -1;
}

uint32_t ap_shard_others(const struct ap_shard *s)
{
    return ((1u << s->member_count) - 1) & ~(s->self < 0 ? 0 : 1u << s->self);
}

uint32_t ap_shard_other_owners(const struct ap_shard *s)
{
    uint32_t mask = 0;
    for (uint32_t i = 0; i < s->member_count; i++) mask |= (uint32_t)s->members[i].is_current << i;
    return mask & ap_shard_others(s);
}

static bool succeeds(const struct descriptor_replica *learner, const struct descriptor_replica *voter)
{
    if (learner->role != DESCRIPTOR_LEARNER || voter->role != DESCRIPTOR_VOTER) return false;
    return learner->succeeds != 0 ? learner->succeeds == voter->id : learner->node == voter->node;
}

static void member_add(struct ap_shard *s, const struct descriptor_replica *r)
{
    const struct descriptor *d = &s->descriptor;
    int at = ap_shard_member(s, r->node);
    struct ap_member *m = &s->members[at >= 0 ? (uint32_t)at : s->member_count++];
    bool stays = r->role != DESCRIPTOR_VOTER_OUTGOING;
    for (uint32_t i = 0; i < d->replica_count; i++) {
        stays = stays && !succeeds(&d->replicas[i], r);
        if (succeeds(r, &d->replicas[i])) m->predecessor = d->replicas[i].node;
    }
    m->node = r->node;
    m->is_next |= stays;
    m->is_learner |= r->role == DESCRIPTOR_LEARNER;
    if (r->role == DESCRIPTOR_LEARNER || (r->role == DESCRIPTOR_VOTER_INCOMING && m->is_current)) return;
    m->replica = r->id;
    m->store = r->store;
    if (r->role == DESCRIPTOR_VOTER_INCOMING) return;
    s->owner_count += !m->is_current;
    m->is_current = true;
}

void ap_shard_changed(struct ap_layout *l, struct ap_shard *s)
{
    s->is_saved = false;
    l->is_dirty = true;
}

static struct ap_shard *shard_make(struct ap *ap, const struct descriptor *d)
{
    struct ap_shard *s = calloc(1, sizeof *s);
    if (s == NULL) abort();
    s->descriptor = *d;
    s->descriptor.list = kv_slice(NULL, 0);
    s->epoch = ap_epoch(d);
    s->serial = ++ap->layout.serial;
    for (uint32_t i = 0; i < d->replica_count; i++) member_add(s, &d->replicas[i]);
    for (uint32_t i = 0; i < s->member_count; i++) s->is_changing |= s->members[i].is_current != s->members[i].is_next;
    s->self = ap_shard_member(s, ap->w->node_id);
    return s;
}

/* ---- spans ---- */

static uint32_t spans_up_to(const struct ap_layout *l, struct kv_slice key) /* that begin at or before it */
{
    uint32_t low = 0, high = l->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (kv_slice_cmp(kv_key_slice(&l->spans[middle].from), key) <= 0) low = middle + 1;
        else high = middle;
    }
    return low;
}

struct ap_shard *ap_layout_find(const struct ap_layout *l, struct kv_slice key, struct kv_slice *end)
{
    uint32_t next = spans_up_to(l, key);
    if (next == 0 || next == l->count) return NULL;
    if (end != NULL) *end = kv_key_slice(&l->spans[next].from);
    return l->spans[next - 1].shard;
}

struct ap_shard *ap_layout_next(const struct ap_layout *l, uint32_t *cursor)
{
    while (*cursor < l->count) {
        uint32_t at = (*cursor)++, first = 0;
        struct ap_shard *s = l->spans[at].shard;
        if (s == NULL) continue;
        if (s->spans == 1) return s;
        while (l->spans[first].shard != s) first++;
        if (first == at) return s;
    }
    return NULL;
}

bool ap_shard_is_whole(const struct ap_layout *l, const struct ap_shard *s)
{
    struct kv_slice end;
    return ap_layout_find(l, kv_key_slice(&s->descriptor.from), &end) == s &&
           kv_slice_eq(end, kv_key_slice(&s->descriptor.to));
}

/* Makes a span begin at the key, and returns its index. */
static uint32_t cut(struct ap_layout *l, const struct kv_key *key)
{
    uint32_t at = spans_up_to(l, kv_key_slice(key));
    if (at > 0 && kv_slice_eq(kv_key_slice(&l->spans[at - 1].from), kv_key_slice(key))) return at - 1;
    if (l->count == l->capacity) {
        l->capacity = l->capacity * 2 + 16;
        struct ap_span *spans = realloc(l->spans, l->capacity * sizeof *spans);
        if (spans == NULL) abort();
        l->spans = spans;
    }
    memmove(l->spans + at + 1, l->spans + at, (l->count++ - at) * sizeof *l->spans);
    l->spans[at] = (struct ap_span){*key, at == 0 ? NULL : l->spans[at - 1].shard};
    if (l->spans[at].shard != NULL) l->spans[at].shard->spans++;
    return at;
}

uint64_t ap_shard_digest(const struct ap_shard *s)
{
    uint64_t state = s->epoch;
    state = kv_random_next(&state) + s->descriptor.id;
    return kv_random_next(&state);
}

static void span_set(struct ap *ap, struct ap_span *span, struct ap_shard *s)
{
    struct ap_layout *l = &ap->layout;
    struct ap_shard *old = span->shard;
    span->shard = s;
    if (s != NULL && s->spans++ == 0) l->digest ^= ap_shard_digest(s);
    l->is_dirty = true;
    ap_gossip_unsettle(ap);
    if (old == NULL) return;
    ap_repair_cancel(ap, old);
    ap_hints_recount(ap, old);
    if (--old->spans > 0) return;
    l->digest ^= ap_shard_digest(old);
    old->next = l->retired;
    l->retired = old;
}

static void coalesce(struct ap_layout *l)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < l->count; i++) {
        struct ap_shard *s = l->spans[i].shard;
        if (s != (kept == 0 ? NULL : l->spans[kept - 1].shard)) {
            if (kept++ != i) l->spans[kept - 1] = l->spans[i];
        } else if (s != NULL) {
            s->spans--;
        }
    }
    l->count = kept;
}

static bool is_news(const struct ap_layout *l, const struct descriptor *d)
{
    struct kv_slice at = kv_key_slice(&d->from);
    while (kv_slice_cmp(at, kv_key_slice(&d->to)) < 0) {
        const struct ap_shard *s = ap_layout_find(l, at, &at);
        if (s == NULL || s->epoch < ap_epoch(d)) return true;
    }
    return false;
}

/* Rows are asked of owners only. A learner counts towards sloppy quorums, so it may bring writes that no owner has. */
static bool has_new_owner(const struct ap_shard *s, const struct ap_shard *old)
{
    uint32_t owners = ap_shard_other_owners(s);
    for (uint32_t i = 0; i < s->member_count; i++) {
        int was = ap_shard_member(old, s->members[i].node);
        if ((owners >> i & 1) != 0 && (was < 0 || !old->members[was].is_current)) return true;
    }
    return false;
}

/* This node's voter has meanwhile been given to a directory that was mounted in place of this one. */
static bool is_for_other_directory(const struct ap *ap, const struct ap_shard *s, const struct ap_shard *old)
{
    uint64_t store = s->self < 0 ? 0 : s->members[s->self].store;
    return store != 0 && store != old->members[old->self].store &&
           store != peer_birthmark(ap->w->peers, ap->w->node_id);
}

void ap_layout_learn(struct ap *ap, const struct descriptor *d)
{
    struct ap_layout *l = &ap->layout;
    if (d->keyspace <= KV_KEYSPACE_DEFAULT || !is_news(l, d) || keyspaces_is_gone(ap->w, d->keyspace)) return;
    struct ap_shard *s = shard_make(ap, d);
    bool is_complete = true, is_behind = false, is_due = false;
    uint32_t first = cut(l, &d->from), end = cut(l, &d->to);
    for (uint32_t i = first; i < end; i++) {
        const struct ap_shard *old = l->spans[i].shard;
        if (old != NULL && old->epoch >= s->epoch) continue;
        is_complete = is_complete && old != NULL && ap_sync_has_rows(ap, old) && !is_for_other_directory(ap, s, old);
        s->is_stale |= old != NULL && old->is_stale;
        s->is_missing |= s->self >= 0 && (old != NULL && old->self >= 0 ? old->is_missing : ap->has_lost);
        is_behind = is_behind || old == NULL || old->self < 0 || old->needs != 0 || has_new_owner(s, old);
        if (old != NULL && (s->periodic_ns == 0 || old->periodic_ns < s->periodic_ns))
            s->periodic_ns = old->periodic_ns;
        is_due |= old != NULL && (old->due != 0 || old->pass != NULL);
        if (old != NULL && old->full_due_stamp != 0) s->full_due_stamp = old->full_due_stamp;
        span_set(ap, &l->spans[i], s);
    }
    coalesce(l);
    ap_hints_recount(ap, s);
    ap_sync_begin(ap, s, is_complete, is_behind);
    /* A learner gets its rows from its predecessor, and asks the others afterwards. */
    if (is_due) s->due |= ap_shard_other_owners(s);
    map_recall(ap->w, d);
}

static void forget_dropped(struct ap *ap)
{
    struct ap_layout *l = &ap->layout;
    bool has_changed = false;
    for (uint32_t i = 0; i < l->count; i++) {
        const struct ap_shard *s = l->spans[i].shard;
        if (s == NULL || !keyspaces_is_gone(ap->w, s->descriptor.keyspace)) continue;
        struct kv_range range = {kv_key_slice(&l->spans[i].from), kv_key_slice(&l->spans[i + 1].from)};
        if (ap_table_delete_range(&ap->table, range) != KV_OK) break;
        span_set(ap, &l->spans[i], NULL);
        has_changed = true;
    }
    if (has_changed) coalesce(l);
}

bool ap_has_keyspaces(const struct worker *w)
{
    uint32_t count;
    uint64_t version;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &version);
    while (count > 0 && all[count - 1].mode != KV_MODE_AP) count--;
    return count > 0;
}

void ap_layout_follow_map(struct ap *ap)
{
    const struct partition *p;
    bool has_any = ap_has_keyspaces(ap->w);
    for (uint32_t i = 0; has_any && (p = map_at(ap->w, i)) != NULL; i++) {
        if (!keyspaces_is_ap(ap->w, p->keyspace)) continue;
        if (p->replica != NULL) ap_layout_learn(ap, p->replica->descriptor);
        if (p->told != NULL) ap_layout_learn(ap, p->told);
    }
    forget_dropped(ap);
}

void ap_layout_free(struct ap_layout *l)
{
    for (uint32_t i = 0; i < l->count; i++)
        if (l->spans[i].shard != NULL && --l->spans[i].shard->spans == 0) free(l->spans[i].shard);
    for (struct ap_shard *s = l->retired, *next; s != NULL; s = next) {
        next = s->next;
        free(s);
    }
    free(l->spans);
}
