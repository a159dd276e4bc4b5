#include "server/control/removal.h"

#include <stdio.h>

#include "client/base/text.h"
#include "server/ap/quorum.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/cluster/ownership.h"
#include "server/control/jobs_impl.h"
#include "server/control/registry.h"
#include "server/core/feature.h"
#include "server/request/request.h"

/* A node is removed only when nothing is lost with it.
 * (1) No ownership row lists it, as of the entry that removes it. FORCE excuses AP replicas that cannot be moved.
 * (2) Any node that knows of a replica there refuses at once, with advice.
 * (3) It holds no hints, which may be the only copies of acknowledged writes. FORCE discards them. */
enum { POLL_MS = 100, ANSWER_MS = 500 /* kept of the deadline, to say why the node stays */ };

/* For what ends by itself in a moment. Later writes to partition 0 do not queue behind the request. */
static void wait_or_refuse(struct request *r, enum kv_err err, const char *why)
{
    if (env_now_ns(r->w->env) + KV_MS(ANSWER_MS) >= r->deadline_ns) {
        request_fail(r, err, why);
        return;
    }
    r->partition = UINT32_MAX;
    request_park(r, KV_MS(POLL_MS));
}

static void refuse_for_replicas(struct request *r, uint32_t node, uint32_t count, bool force_would_help)
{
    char text[256];
    assert(count > 0);
    if (force_would_help)
        snprintf(text, sizeof text,
                 "node %u holds %u replicas of AP partitions that have no majority to move them; next: start it again, "
                 "or kvctl node remove %u --force gives up the writes that only dead nodes have",
                 node, count, node);
    else if (!owners_is_linked(r->w, node))
        snprintf(text, sizeof text,
                 "node %u is down and still holds %u replica%s; next: kvctl node replace %u puts a new machine in its "
                 "place, or kvctl node drain %u moves them to the other nodes",
                 node, count, count == 1 ? "" : "s", node, node);
    else
        snprintf(text, sizeof text,
                 "node %u still holds %u replica%s; next: kvctl node drain %u, and remove it when they are gone", node,
                 count, count == 1 ? "" : "s", node);
    request_fail(r, KV_CONDITION, text);
}

/* Keys that no row covers. FORCE takes the map's word for them, and needs none for an AP keyspace. */
static bool has_unlisted(const struct worker *w, uint32_t node, bool is_forced, char *why, size_t why_size)
{
    const struct kv_keyspace *k;
    for (uint32_t cursor = 0; (k = ownership_next_unlisted(w, node, &cursor)) != NULL;) {
        if (is_forced && (k->mode == KV_MODE_AP || map_is_whole(w, k))) continue;
        (void)snprintf(why, why_size,
                       "whether node %u holds a replica of keyspace %.*s is not known until all its partitions have a "
                       "leader",
                       node, (int)k->name.size, (const char *)k->name.data);
        return true;
    }
    return false;
}

bool removal_is_listed(const struct worker *w, uint32_t node, bool is_forced, char *why, size_t why_size)
{
    const struct owner_row *row;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != NULL;) {
        const struct descriptor *d = &row->descriptor;
        if (!owner_row_lists(row, node) || (is_forced && keyspaces_is_ap(w, d->keyspace))) continue;
        (void)snprintf(why, why_size, "node %u may hold a replica of partition %u until its leader says otherwise",
                       node, d->id);
        return true;
    }
    return has_unlisted(w, node, is_forced, why, why_size);
}

/* After a drain the hints are gone in a moment, so the request waits for that. */
static bool refuse_for_hints(struct request *r, uint32_t node)
{
    char text[200];
    uint64_t hints = r->w->observer->hints_on(r->w, node);
    if (hints == 0) return false;
    snprintf(text, sizeof text,
             "node %u held %llu hints of AP keyspaces when last heard; next: again when their owners have them, or "
             "--force discards them",
             node, (unsigned long long)hints);
    if (r->body.hops == 0) wait_or_refuse(r, KV_CONDITION, text);
    else request_fail(r, KV_CONDITION, text);
    return true;
}

/* False: the request is no removal. */
static bool parse_removal(const struct request *r, uint32_t *node, bool *is_forced)
{
    uint64_t id;
    assert(r->body.arg_count >= 2); /* request_start() checks the arity */
    if (!kv_slice_eq(r->body.args[1], kv_str("removed")) || !kv_parse_u64(r->body.args[0], &id) || id > UINT32_MAX)
        return false;
    *node = (uint32_t)id;
    *is_forced = r->body.arg_count == 3 && kv_slice_eq(r->body.args[2], kv_str("FORCE"));
    return true;
}

bool removal_refuse(struct request *r)
{
    uint32_t node;
    bool is_forced;
    if (!parse_removal(r, &node, &is_forced)) return jobs_refuse_drain(r);
    const struct group *catalog = worker_group(r->w, KV_PARTITION_SYSTEM);
    uint32_t count = nodes_replicas(r->w, node);
    uint32_t stranded = quorum_stranded_on(r->w, node, is_forced && (catalog == NULL || !group_leads(catalog)));
    if (is_forced) count -= stranded;
    if (count == 0) return !is_forced && refuse_for_hints(r, node);
    refuse_for_replicas(r, node, count, !is_forced && count == stranded);
    return true;
}

bool removal_before_propose(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    char why[200] = "the catalog is being changed", text[sizeof why + 100];
    uint32_t node;
    bool is_forced;
    const struct nodes_entry *n = parse_removal(r, &node, &is_forced) ? nodes_find(g->w, node) : NULL;
    if (n == NULL || n->state == KV_NODE_REMOVED) return true; /* the entry answers that */
    if (registry_is_settled(g) && !removal_is_listed(g->w, node, is_forced, why, sizeof why)) return true;
    (void)snprintf(text, sizeof text, "%s; next: kvctl status, or see docs/guide/runbook.md", why);
    wait_or_refuse(r, KV_UNAVAILABLE, text);
    return false;
}

/* ---- replacement ---- */

static bool refuse_for_life(struct request *r, uint32_t node)
{
    char text[160];
    if (!owners_is_linked(r->w, node)) return false;
    snprintf(text, sizeof text, "node %u is running, and only a dead node is replaced; next: stop it, then again",
             node);
    request_fail(r, KV_CONDITION, text);
    return true;
}

static bool votes_in(const struct descriptor *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == node && d->replicas[i].role != DESCRIPTOR_LEARNER) return true;
    return false;
}

/* Only a majority can give a lost replica a successor, and the old machine could not come back to help. An AP partition
 * begins again from any intact owner (ap/recovery.c), or once it is given up. */
static const struct partition *partition_needing(const struct worker *w, uint32_t node)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        struct roster r = owners_roster(w, d);
        if (!map_is_led_lately(w, p)) owners_discount_emptied(w, d, &r);
        if (!votes_in(d, node) || verdict_of(&r, 0).is_firm) continue;
        if (!keyspaces_is_ap(w, d->keyspace)) return p;
    }
    return NULL;
}

/* The old machine may have the last intact copy of AP partitions. Even with FORCE, the operator must name them. */
static enum kv_err check_last_copies(const struct worker *w, uint32_t node, char *why, size_t why_size)
{
    enum { NAMED_MAX = 8 };
    char ids[NAMED_MAX * 12] = "";
    const struct partition *p, *untold = NULL;
    uint32_t named = 0;
    for (uint32_t i = 0; named < NAMED_MAX && (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        enum ap_copy best =
            votes_in(d, node) && keyspaces_is_ap(w, d->keyspace) ? quorum_best_copy(w, d, node) : AP_COPY_INTACT;
        if (best == AP_COPY_UNTOLD) untold = p;
        if (best <= AP_COPY_UNTOLD || quorum_is_given_up(w, d)) continue;
        (void)snprintf(ids + strlen(ids), sizeof ids - strlen(ids), " %u", p->id);
        named++;
    }
    if (ids[0] != '\0') {
        (void)snprintf(why, why_size, "no other node in reach has the rows of AP partition%s%s", ids,
                       named == NAMED_MAX ? ", and perhaps more" : "");
        return KV_CONDITION;
    }
    if (untold != NULL) (void)snprintf(why, why_size, "the owners of partition %u have yet to report", untold->id);
    return untold != NULL ? KV_UNAVAILABLE : KV_OK;
}

/* Only the leader of partition 0 is sure to know what was given up. */
static bool refuse_for_last_copies(struct request *r, uint32_t node)
{
    const struct group *g = worker_group(r->w, KV_PARTITION_SYSTEM);
    char why[200] = "partition 0 has a new leader", text[sizeof why + 160];
    if (g == NULL || !group_leads(g)) return false;
    enum kv_err err = group_has_caught_up(g) ? check_last_copies(r->w, node, why, sizeof why) : KV_UNAVAILABLE;
    if (err == KV_UNAVAILABLE) wait_or_refuse(r, err, why);
    if (err != KV_CONDITION) return err != KV_OK;
    (void)snprintf(text, sizeof text,
                   "%s; next: start node %u or another owner; if their data is gone, kvctl partition give-up with "
                   "those ids, or drop the keyspace",
                   why, node);
    request_fail(r, err, text);
    return true;
}

/* A row lists the node for keys whose members the map may not have: the partition has lost its leader in a move to that
 * node, or just after a split. */
static const struct owner_row *row_ahead_of_map(const struct worker *w, uint32_t node)
{
    const struct owner_row *row;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != NULL;) {
        const struct kv_keyspace *k = keyspaces_find(w, row->descriptor.keyspace);
        const struct partition *p = map_get(w, row->descriptor.id);
        if (k == NULL || k->mode == KV_MODE_AP || !owner_row_lists(row, node)) continue;
        bool is_moving = row->incoming_count > 0 && (p == NULL || !map_is_led_lately(w, p));
        if (is_moving || !row->has_begun || (ownership_is_superseded(w, &row->descriptor) && !map_is_whole(w, k)))
            return row;
    }
    return NULL;
}

static enum kv_err check_majorities(const struct worker *w, uint32_t node, char *why, size_t why_size)
{
    const struct partition *p = partition_needing(w, node);
    const struct owner_row *row = p == NULL ? row_ahead_of_map(w, node) : NULL;
    if (p != NULL) (void)snprintf(why, why_size, "partition %u has no majority without node %u", p->id, node);
    if (row != NULL) (void)snprintf(why, why_size, "partition %u may need node %u", row->descriptor.id, node);
    if (p != NULL) return KV_CONDITION;
    return row != NULL || has_unlisted(w, node, true, why, why_size) ? KV_UNAVAILABLE : KV_OK;
}

enum kv_err removal_check_replace(const struct worker *w, uint32_t node, char *why, size_t why_size)
{
    enum kv_err err = check_majorities(w, node, why, why_size);
    return err == KV_OK ? check_last_copies(w, node, why, why_size) : err;
}

/* Any node refuses what it knows to be wrong. What is not known is left to the leader of partition 0. */
static bool refuse_for_majority(struct request *r, uint32_t node)
{
    const struct group *g = worker_group(r->w, KV_PARTITION_SYSTEM);
    bool decides = g != NULL && group_leads(g);
    char why[200] = "partition 0 has a new leader", text[sizeof why + 160];
    enum kv_err err = KV_UNAVAILABLE;
    if (!decides || group_has_caught_up(g)) err = check_majorities(r->w, node, why, sizeof why);
    if (err == KV_OK || (err == KV_UNAVAILABLE && !decides)) return false;
    (void)snprintf(text, sizeof text,
                   "%s, so a new machine %s not get its data; next: start its other nodes, or see "
                   "docs/guide/runbook.md; --force replaces the node all the same",
                   why, err == KV_CONDITION ? "could" : "might");
    if (err == KV_CONDITION) request_fail(r, err, text);
    else wait_or_refuse(r, err, text);
    return true;
}

static bool refuse_replacement(struct request *r, uint32_t node, bool is_forced)
{
    return refuse_for_life(r, node) || (!is_forced && refuse_for_majority(r, node)) || refuse_for_last_copies(r, node);
}

bool removal_refuse_replace(struct request *r)
{
    uint64_t id;
    assert(r->body.arg_count >= 3); /* request_start() checks the arity */
    if (!kv_parse_u64(r->body.args[2], &id) || id > UINT32_MAX) return false;
    return refuse_replacement(r, (uint32_t)id, r->body.arg_count > 3);
}

bool removal_refuse_join(struct request *r)
{
    bool is_guarded = false;
    uint32_t node = nodes_replaced_by(r->w, r->body.args[0], &is_guarded);
    return node != 0 && refuse_replacement(r, node, !is_guarded);
}
