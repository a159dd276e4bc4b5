#include "server/control/coordinator.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/wire/zone.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/cluster/ownership.h"
#include "server/control/gather.h"
#include "server/control/jobs.h"
#include "server/control/placement.h"
#include "server/control/shape.h"
#include "server/control/state.h"
#include "server/core/machine.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"

enum { SLACK = 2,
       STEPS_MAX = 16,
       CALM_RATE = 100 }; /* requests a second for each node: moves may follow each other at once, hardly anybody waits for them */

/* Numbers a node's machine by the first node on it. */
static uint32_t machine_number(const struct worker *w, const struct nodes_entry *node)
{
    uint32_t first = 0;
    while (!machine_is_shared(nodes_at(w, first), node)) first++;
    return first;
}

/* Numbers a node's zone by the first node in it. A machine without a zone is a zone of its own. */
static uint32_t zone_of(const struct worker *w, const struct nodes_entry *node, uint32_t at)
{
    for (uint32_t i = 0; i < at && node->zone[0] != '\0'; i++)
        if (strcmp(nodes_at(w, i)->zone, node->zone) == 0) return i;
    return node->zone[0] != '\0' ? at : machine_number(w, node);
}

static uint8_t lacks_of(const struct nodes_entry *node)
{
    unsigned lacks = 0;
    if (!kv_node_has(node->roles, KV_NODE_STORAGE)) lacks |= 1u << PLACEMENT_STORAGE;
    if (!kv_node_has(node->roles, KV_NODE_COORDINATOR)) lacks |= 1u << PLACEMENT_COORDINATOR;
    return (uint8_t)lacks;
}

/* A node that was removed has no replicas to speak of; should one show up there yet, it must leave. */
static void node_see(const struct worker *w, const struct nodes_entry *node, uint32_t at, uint64_t now_ns, struct placement_node *out)
{
    bool drains = node->state == KV_NODE_DRAINING && !jobs_is_paused(w, KV_JOB_DRAIN, node->id);
    bool leaves = drains || node->state == KV_NODE_REMOVED;
    uint64_t gone_ns = node->id == w->node_id || node->state == KV_NODE_REMOVED ? 0 : peer_gone_ns(w->peers, node->id, now_ns);
    *out = (struct placement_node){.id = node->id,
                                   .zone = zone_of(w, node, at),
                                   .machine = machine_number(w, node),
                                   .capacity = node->capacity,
                                   .is_away = gone_ns > 0 || node->state == KV_NODE_REMOVED,
                                   .may_take = node->state == KV_NODE_UP && owners_takes_copy(w, node->id),
                                   .lacks = lacks_of(node),
                                   .must_leave = leaves || gone_ns >= w->config->coordinator_dead};
}

/* One that drains counts: its replicas wait for another place, they are not given up. */
static uint32_t nodes_left(const struct worker *w, enum kv_node_role role)
{
    const struct nodes_entry *n;
    uint32_t count = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) count += n->state != KV_NODE_REMOVED && kv_node_has(n->roles, role);
    return count;
}

static uint32_t wanted(const struct worker *w, uint32_t keyspace, uint32_t left)
{
    const struct kv_keyspace *k = keyspaces_find(w, keyspace);
    uint32_t replicas = k == NULL || k->replicas == 0 ? (uint32_t)w->config->cluster_replicas : k->replicas;
    return replicas < left ? replicas : left;
}

uint32_t coordinator_replicas(const struct worker *w, uint32_t keyspace)
{
    return wanted(w, keyspace, nodes_left(w, keyspace == KV_KEYSPACE_SYSTEM ? KV_NODE_COORDINATOR : KV_NODE_STORAGE));
}

bool coordinator_is_on_all_nodes(const struct worker *w, uint32_t keyspace)
{
    uint32_t left = nodes_left(w, KV_NODE_STORAGE);
    return wanted(w, keyspace, left) == left;
}

bool coordinator_may_place(const struct worker *w, const struct descriptor *d, const struct nodes_entry *n)
{
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    if (n->state != KV_NODE_UP || !kv_node_has(n->roles, nodes_role_for(d->id))) return false;
    return kv_zone_is_allowed(k, kv_str(n->zone));
}

bool coordinator_is_place(const struct worker *w, const struct descriptor *d, const struct nodes_entry *n)
{
    for (uint32_t r = 0; r < d->replica_count; r++)
        if (d->replicas[r].node == n->id) return false;
    return coordinator_may_place(w, d, n);
}

bool coordinator_has_place(const struct worker *w, const struct descriptor *d)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (coordinator_is_place(w, d, n)) return true;
    return false;
}

/* Those that its keyspace names, by the numbers of zone_of(); none, if no node is in any of them. */
static uint64_t zones_of(const struct worker *w, const struct kv_keyspace *k)
{
    uint64_t zones = 0;
    const struct nodes_entry *n;
    for (uint32_t z = 0; z < k->zone_count; z++)
        for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) /* KV_NODES_MAX of them at most */
            if (kv_slice_eq(kv_str(n->zone), k->zones[z])) zones |= UINT64_C(1) << zone_of(w, n, i);
    return zones;
}

/* Of its voters those on nodes that may have them for good. */
static uint32_t placed(const struct worker *w, uint32_t partition, const struct placement_partition *p)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < p->count; i++) {
        const struct nodes_entry *n = nodes_find(w, p->nodes[i]);
        count += n != NULL && n->state != KV_NODE_REMOVED && nodes_may_hold(w, n->id, partition);
    }
    return count;
}

/* Counts a move as done, if it can go on. Otherwise each plan would repeat it with another partition, and later ones
 * undo that. An operator's move counts only once it has begun, because until then it may be refused. */
static void move_see(const struct worker *w, const struct descriptor *d, struct placement_partition *p)
{
    const struct kv_job *j = jobs_on(w, d->id);
    if (j == NULL || j->kind != KV_JOB_MOVE || j->state == KV_JOB_CANCELLING) return;
    if (!j->automatic && !descriptor_is_changing(d)) return;
    if (!jobs_advance_on(w, d->id) || !owners_verdict(w, d).has_quorum) return;
    assert(p->is_busy);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < p->count; i++)
        if (p->nodes[i] != j->from && p->nodes[i] != j->to) p->nodes[kept++] = p->nodes[i];
    if (j->to != 0 && kept < PLACEMENT_REPLICAS_MAX) p->nodes[kept++] = j->to;
    p->count = kept;
}

/* Busy: somebody is at it, or nobody could be asked. Where an alteration is paused its replicas are right as they are. */
static void partition_see(const struct worker *w, const struct partition *p, const uint32_t left_of[PLACEMENT_ROLES], struct placement_partition *out)
{
    const struct descriptor *d = map_newest_descriptor(p);
    const struct kv_keyspace *k = keyspaces_find(w, d->keyspace);
    enum placement_role role = p->id == KV_PARTITION_SYSTEM ? PLACEMENT_COORDINATOR : PLACEMENT_STORAGE;
    bool changes =
        descriptor_is_changing(d) || d->frozen_merge != 0 || jobs_on(w, p->id) != NULL || !ownership_confirms(w, d);
    *out = (struct placement_partition){.id = p->id, .role = role, .is_busy = changes || !jobs_may_change(w, p)};
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (descriptor_will_vote(&d->replicas[i])) out->nodes[out->count++] = d->replicas[i].node;
    move_see(w, d, out);
    bool is_paused = k != NULL && jobs_is_paused(w, KV_JOB_ALTER, k->id);
    out->wanted = is_paused ? out->count : wanted(w, d->keyspace, left_of[role]);
    bool is_declared = k != NULL && k->replicas != 0;
    uint32_t own = is_declared ? 0 : placed(w, p->id, out); /* of `default` those that came by hand stay */
    if (out->wanted < own) out->wanted = own;
    out->is_zoned = !is_paused && k != NULL && k->zone_count > 0;
    if (out->is_zoned) out->zones = zones_of(w, k);
}

/* Its change is under way and can go on. One that waits must not use up the moves of the others. */
static bool holds_slot(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = map_newest_descriptor(p);
    if (!jobs_may_change(w, p)) return false;
    for (const struct descriptor_replica *r = d->replicas; r < d->replicas + d->replica_count; r++)
        if (r->role != DESCRIPTOR_VOTER && (owners_takes_copy(w, r->node) || MUTANT(learner_waits_for_dead_node)))
            return true;
    return d->frozen_merge != 0 || jobs_advance_on(w, p->id);
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct worker *w = r->owner;
    if (reply->err != KV_OK)
        JOURNAL(w->journal, main, DEBUG, "placement-refused", "err=%s why=\"%.*s\"", kv_err_name(reply->err),
                (int)(reply->detail.size < 80 ? reply->detail.size : 80), reply->detail.size == 0 ? "" : (const char *)reply->detail.data);
}

/* Whom a partition prefers as its leader is one entry of its log: it is asked for at once, and is no job. */
static void prefer(struct worker *w, const struct placement_step *s)
{
    char text[2][24];
    struct request *r = request_make(w);
    if (r == NULL) return;
    snprintf(text[0], sizeof text[0], "%u", s->partition);
    snprintf(text[1], sizeof text[1], "%u", s->to);
    struct kv_slice args[2] = {kv_str(text[0]), kv_str(text[1])};
    JOURNAL(w->journal, main, INFO, "placement", "kind=lead partition=%u reason=lead from=%u to=%u", s->partition, s->from, s->to);
    r->done = answered;
    r->owner = w;
    r->internal = true;
    r->body = (struct kv_request){.op = KV_OP_KVLEAD, .args = args, .arg_count = 2, .keyspace = KV_KEYSPACE_DEFAULT};
    request_start(r);
}

static const char *placement_text(enum placement_reason reason)
{
    switch (reason) {
    case PLACEMENT_LEAVE: return "leave";
    case PLACEMENT_COMPLETE: return "complete";
    case PLACEMENT_SHRINK: return "shrink";
    case PLACEMENT_SPREAD: return "spread";
    case PLACEMENT_BALANCE: return "balance";
    case PLACEMENT_LEAD: return "lead";
    }
    return "unknown";
}

static void ask_place(struct worker *w, const struct placement_step *s)
{
    const struct partition *p = map_get(w, s->partition);
    const struct descriptor *d = p == NULL ? NULL : map_newest_descriptor(p);
    if (s->reason == PLACEMENT_LEAD) prefer(w, s);
    else if (d != NULL)
        jobs_open(w, &(struct kv_job){.kind = KV_JOB_MOVE,
                                      .partition = s->partition,
                                      .keyspace = d->keyspace,
                                      .from = s->from,
                                      .to = s->to,
                                      .range_epoch = d->range_epoch,
                                      .conf_epoch = d->conf_epoch,
                                      .reason = kv_str(placement_text(s->reason))});
}

static const char *shaping_text(enum shaping_reason reason)
{
    switch (reason) {
    case SHAPING_SPLIT_LOAD: return "split-load";
    case SHAPING_SPLIT_BYTES: return "split-bytes";
    case SHAPING_MERGE: return "merge";
    case SHAPING_JOIN: return "merge-crossed";
    }
    return "unknown";
}

/* A merge's job is about the right one, whose first key is where they meet, and into the left one. */
static void ask_shape(struct worker *w, const struct shape *shape, const struct shaping_step *s)
{
    const struct shaping_partition *p = &shape->partitions[s->at];
    bool merges = shaping_merges(s->reason);
    const struct partition *about = map_at(w, s->at + merges);
    const struct descriptor *d = map_descriptor(about);
    JOURNAL(w->journal, main, INFO, "shaping", "partition=%u reason=%s rate=%llu bytes=%llu", p->id,
            shaping_text(s->reason), (unsigned long long)p->load, (unsigned long long)p->bytes);
    jobs_open(w, &(struct kv_job){.kind = merges ? KV_JOB_MERGE : KV_JOB_SPLIT,
                                  .partition = about->id,
                                  .other = merges ? p->id : 0,
                                  .keyspace = d->keyspace,
                                  .key = shape_key(w, s),
                                  .range_epoch = d->range_epoch,
                                  .reason = kv_str(shaping_text(s->reason))});
}

/* By load from so much on, and until it is half of that: the two would send leaders to and fro. */
static bool weighs(struct worker *w, const struct shape *s, uint32_t nodes)
{
    uint64_t least = nodes * w->config->coordinator_balance_load;
    w->replicas->loads.weighs = s->is_saturated || s->load_all >= (w->replicas->loads.weighs ? least / 2 : least);
    return w->replicas->loads.weighs;
}

/* In between, when a move has ended, replicas alone: what was asked of the others may not be on the map yet. */
static void look(struct worker *w, uint32_t master, uint64_t now_ns, bool in_between)
{
    uint32_t busy = 0, nodes = 0, takers = 0;
    bool has_room = false, master_may_lead = false;
    uint32_t left[PLACEMENT_ROLES] = {[PLACEMENT_STORAGE] = nodes_left(w, KV_NODE_STORAGE), [PLACEMENT_COORDINATOR] = nodes_left(w, KV_NODE_COORDINATOR)};
    if (w->map->is_stale) map_settle(w); /* places in it are good for all of this */
    while (nodes_at(w, nodes) != NULL) nodes++;
    struct placement_node *n = calloc(nodes + 1, sizeof *n);
    for (uint32_t i = 0; n != NULL && i < nodes; i++) {
        node_see(w, nodes_at(w, i), i, now_ns, &n[i]);
        bool takes = n[i].may_take && (n[i].lacks >> PLACEMENT_STORAGE & 1) == 0;
        takers += takes;
        master_may_lead = master_may_lead || (takes && n[i].id == master);
        has_room = has_room || (takes && saturation_has_room(w, n[i].id));
    }
    struct shape s;
    struct shaping_step shapes[SHAPING_STEPS_MAX];
    struct placement_step places[STEPS_MAX];
    struct placement_partition *p = NULL;
    if (n == NULL || !shape_see(w, takers, has_room, now_ns, &s)) goto out; /* no memory, next time */
    p = calloc(s.count + 1, sizeof *p);
    if (p == NULL) goto seen;
    bool is_quiet = !weighs(w, &s, takers);
    w->replicas->loads.is_calm = !s.is_partial && s.load_all < (uint64_t)takers * CALM_RATE;
    for (uint32_t i = 0; i < s.count; i++) {
        partition_see(w, map_at(w, i), left, &p[i]);
        if (!is_quiet) p[i].load = s.partitions[i].load;
        bool is_system = p[i].id == KV_PARTITION_SYSTEM; /* its leader is who knows all loads */
        p[i].keeps_lead = is_system ? !is_quiet || s.known == 0 : !s.partitions[i].is_known;
        busy += holds_slot(w, map_at(w, i));
    }
    gather_plan(w, &s, master_may_lead ? master : 0, now_ns, p);
    uint32_t room = w->config->coordinator_moves > busy ? (uint32_t)w->config->coordinator_moves - busy : 0;
    if (room > STEPS_MAX) room = STEPS_MAX;
    /* Splits and merges first: what they concern is not moved meanwhile. */
    uint32_t shaped = in_between ? 0 : shape_plan(w, &s, now_ns, shapes, room);
    for (uint32_t i = 0; i < shaped; i++) {
        p[shapes[i].at].is_busy = true;
        if (shaping_merges(shapes[i].reason)) p[shapes[i].at + 1].is_busy = true;
        ask_shape(w, &s, &shapes[i]);
    }
    uint32_t placed = room == shaped ? 0 : placement_plan(n, nodes, p, s.count, SLACK, places, room - shaped);
    for (uint32_t i = 0; placed != UINT32_MAX && i < placed; i++) /* UINT32_MAX: no memory */
        if (!in_between || places[i].reason != PLACEMENT_LEAD) ask_place(w, &places[i]);
seen:
    shape_free(&s);
out:
    free(n);
    free(p);
}

void coordinator_tick(struct worker *w, uint32_t master, uint64_t now_ns)
{
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    bool in_between = now_ns < w->control->coordinate_ns;
    if (!w->config->coordinator_enabled || nodes_are_one(w) || (in_between && !w->control->coordinates_soon)) return;
    if (!in_between) w->control->coordinate_ns = now_ns + KV_SECONDS(1);
    w->control->coordinates_soon = false;
    /* A while after it began to lead it has heard of all partitions and all nodes. */
    bool settled = g != NULL && group_leads(g) && now_ns - g->leader_since_ns > w->config->coordinator_settle;
    if (settled && !w->stopping && !w->poisoned) look(w, master, now_ns, in_between);
}

void coordinator_free(struct worker *w)
{
    if (w->control != nullptr) gather_free(&w->control->gather);
}
