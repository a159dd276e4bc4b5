#include "server/control/give_up.h"

#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/zone.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/cluster/ownership.h"
#include "server/commands/catalog/restore_record.h"
#include "server/control/place.h"
#include "server/control/registry.h"
#include "server/control/state.h"
#include "server/request/request.h"

enum { OFFER_MS = 250 };

static struct kv_range range_of(const struct descriptor *d)
{
    return (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
}

/* Ends `d` where a later partition begins, such as the half of a split. False: one has its first key. */
static bool clip(struct descriptor *d, const struct descriptor *other)
{
    if (other->id == d->id || other->range_epoch <= d->range_epoch || !kv_range_meets(range_of(d), range_of(other)))
        return true;
    if (kv_range_has(range_of(other), range_of(d).from)) return false;
    d->to = other->from;
    return true;
}

/* Finds the newest descriptor of the partition, cut down to the keys that it still owns. False: it owns none. */
static bool lost_find(const struct worker *w, uint32_t id, struct descriptor *out)
{
    const struct partition *p = map_get(w, id);
    const struct descriptor *newest = p != nullptr ? map_newest_descriptor(p) : nullptr;
    const struct owner_row *row;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != nullptr;)
        if (row->descriptor.id == id &&
            (newest == nullptr || descriptor_epochs(&row->descriptor) > descriptor_epochs(newest)))
            newest = &row->descriptor;
    if (newest == nullptr) return false;
    *out = *newest;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != nullptr;)
        if (!clip(out, &row->descriptor)) return false;
    for (uint32_t i = 0; (p = map_at(w, i)) != nullptr; i++)
        if (!clip(out, map_newest_descriptor(p))) return false;
    return true;
}

static bool has_majority(const struct worker *w, const struct descriptor *d)
{
    const struct partition *p = map_get(w, d->id);
    struct roster r = owners_roster(w, d);
    owners_discount_emptied(w, d, &r);
    return (p != nullptr && map_is_led_lately(w, p)) || verdict_of(&r, 0).has_quorum;
}

/* A store holds no two replicas of one key. A node with a survivor can join later, by a snapshot that evicts it. */
static bool may_begin_on(const struct worker *w, const struct kv_keyspace *k, const struct descriptor *lost,
                         const struct nodes_entry *n)
{
    for (const struct descriptor_replica *r = lost->replicas; r < lost->replicas + lost->replica_count; r++)
        if (r->node == n->id && !owners_has_other_directory(w, r)) return false;
    return n->state == KV_NODE_UP && kv_node_has(n->roles, KV_NODE_STORAGE) && kv_zone_is_allowed(k, kv_str(n->zone)) &&
           owners_takes_copy(w, n->id) && peer_birthmark(w->peers, n->id) != 0;
}

/* The entry gives the successor its id. The coordinator later adds the replicas that it lacks. */
static struct descriptor successor_plan(const struct worker *w, const struct kv_keyspace *k,
                                        const struct descriptor *lost)
{
    struct descriptor d = {.id = lost->id,
                           .keyspace = lost->keyspace,
                           .kind = lost->kind,
                           .from = lost->from,
                           .to = lost->to,
                           .range_epoch = lost->range_epoch + OWNER_SUCCESSOR_EPOCHS,
                           .to_epoch = lost->range_epoch + OWNER_SUCCESSOR_EPOCHS,
                           .version_base = lost->version_base,
                           .conf_epoch = 1,
                           .hold = HOLD_OF_SUCCESSOR,
                           .value_bytes_max = lost->value_bytes_max,
                           .dedup_retention_ms = lost->dedup_retention_ms};
    uint32_t wanted = 0, count = 0;
    const struct nodes_entry *n;
    for (uint32_t i = 0; i < lost->replica_count; i++) wanted += descriptor_will_vote(&lost->replicas[i]);
    while (nodes_at(w, count) != nullptr) count++;
    for (uint32_t i = 0; i < count && d.replica_count < wanted; i++) {
        n = nodes_at(w, (lost->id + i) % count);
        if (!may_begin_on(w, k, lost, n)) continue;
        d.replicas[d.replica_count] = (struct descriptor_replica){.id = d.replica_count + 1,
                                                                  .node = n->id,
                                                                  .role = DESCRIPTOR_VOTER,
                                                                  .store = peer_birthmark(w->peers, n->id)};
        d.replica_count++;
    }
    d.replica_next = d.replica_count + 1;
    return d;
}

static bool refuse(struct request *r, enum kv_err err, const char *why)
{
    request_fail(r, err, why);
    return false;
}

bool give_up_before_propose(struct group *g, struct request *r, struct kv_buf *argument)
{
    struct worker *w = g->w;
    struct descriptor lost;
    uint64_t id;
    if (!registry_is_settled(g)) {
        request_park(r, KV_MS(NODE_TICK_MS));
        return false;
    }
    if (!kv_parse_u64(r->body.args[0], &id) || id > UINT32_MAX || !lost_find(w, (uint32_t)id, &lost))
        return refuse(r, KV_NOT_FOUND, "there is no such partition, or it was given up already; next: kvctl doctor");
    const struct kv_keyspace *k = keyspaces_find(w, lost.keyspace);
    if (k == nullptr || k->mode != KV_MODE_CP)
        return refuse(r, KV_NOT_FOUND, "no CP keyspace has that partition; next: kvctl doctor");
    if (keyspace_is_hidden(k))
        return refuse(r, KV_CONDITION, "its keyspace is a restore's; next: kvctl backup restores, and forget that one");
    if (has_majority(w, &lost))
        return refuse(r, KV_CONDITION,
                      "a majority of its nodes is in reach, so nothing is given up; next: kvctl doctor");
    struct descriptor successor = successor_plan(w, k, &lost);
    if (successor.replica_count == 0)
        return refuse(r, KV_CONDITION, "its successor needs a node without a replica of it; next: kvctl node add");
    descriptor_encode(&successor, argument);
    return argument->failed ? refuse(r, KV_NO_MEMORY, nullptr) : registry_before_propose(g, r, argument);
}

/* A row has no labels. A partition of a list keyspace has those of the buckets between its bounds. */
static void offer(struct worker *w, const struct kv_keyspace *k, struct descriptor d)
{
    struct kv_buf list = {0};
    if (k->kind == KV_KEY_LIST) {
        struct kv_range range = range_of(&d);
        bool is_last = kv_key_keyspace(range.to) != k->id;
        bool ends_inside = !is_last && range.to.size > KV_KEY_PREFIX_BYTES_MAX;
        descriptor_list_encode(&k->rule, range.from.size < KV_KEY_PREFIX_BYTES_MAX ? 0 : kv_key_slot(range.from),
                               is_last ? KV_LABELS_MAX + 1U : (uint32_t)kv_key_slot(range.to) + ends_inside, &list);
    }
    d.list = kv_buf_slice(&list);
    if (!list.failed) place_offer(w, &d);
    kv_buf_free(&list);
}

void give_up_tick(struct worker *w, uint64_t now_ns)
{
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    if (now_ns < w->control->give_up_ns || w->poisoned || g == nullptr || !group_leads(g) || !group_has_caught_up(g))
        return;
    w->control->give_up_ns = now_ns + KV_MS(OFFER_MS);
    const struct owner_row *row;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != nullptr;) {
        const struct kv_keyspace *k = row->has_begun ? nullptr : keyspaces_find(w, row->descriptor.keyspace);
        if (k != nullptr && row->descriptor.hold == HOLD_OF_SUCCESSOR) offer(w, k, row->descriptor);
    }
}
