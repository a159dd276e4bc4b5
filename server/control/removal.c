#include "server/control/removal.h"

#include <stdio.h>

#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "server/control/jobs_impl.h"
#include "server/request/request.h"

/* A node is removed only when nothing is lost with it.
 * (1) The map shows no replica on it: each would be a voter less. FORCE excuses AP replicas that cannot be moved.
 * (2) The leader of partition 0, which decides, knows the members of all partitions. It may have been away. FORCE is
 *     for AP partitions without a leader, so of those it takes what was last known.
 * (3) It holds no hints, which may be the only copies of acknowledged writes. FORCE discards them. */
enum { HINTS_POLL_MS = 100, HINTS_ANSWER_MS = 500 /* kept of the deadline, to say why the node stays */ };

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

static bool refuse_for_unknown_partitions(struct request *r, uint32_t node, bool excuses_ap, const char *or_else)
{
    const struct replica *system = map_replica(r->w, KV_PARTITION_SYSTEM);
    if (system == NULL || !system->ops->leads(system)) return false;
    const struct kv_keyspace *k = map_first_doubtful(r->w, excuses_ap);
    if (k == NULL) return false;
    if (k->mode == KV_MODE_AP && !excuses_ap) or_else = "; --force excuses AP keyspaces, and discards hints";
    char text[320];
    snprintf(text, sizeof text,
             "whether node %u holds a replica of keyspace %.*s is not known yet; next: kvctl status, and again "
             "when all its partitions have a leader, or see docs/guide/runbook.md%s",
             node, (int)(k->name.size < 64 ? k->name.size : 64), (const char *)k->name.data, or_else);
    request_fail(r, KV_UNAVAILABLE, text);
    return true;
}

/* After a drain the hints are gone in a moment, so the request waits for that. */
static bool refuse_for_hints(struct request *r, uint32_t node)
{
    char text[200];
    uint64_t hints = r->w->observer->hints_on(r->w, node);
    if (hints == 0) return false;
    if (r->body.hops == 0 && env_now_ns(r->w->env) + KV_MS(HINTS_ANSWER_MS) < r->deadline_ns) {
        r->partition = UINT32_MAX;
        request_park(r, KV_MS(HINTS_POLL_MS));
        return true;
    }
    snprintf(text, sizeof text,
             "node %u held %llu hints of AP keyspaces when last heard; next: again when their owners have them, or "
             "--force discards them",
             node, (unsigned long long)hints);
    request_fail(r, KV_CONDITION, text);
    return true;
}

bool removal_refuse(struct request *r)
{
    uint64_t id;
    assert(r->body.arg_count >= 2); /* request_start() checks the arity */
    if (!kv_slice_eq(r->body.args[1], kv_str("removed"))) return jobs_refuse_drain(r);
    if (!kv_parse_u64(r->body.args[0], &id) || id > UINT32_MAX) return false;
    uint32_t node = (uint32_t)id;
    bool is_forced = r->body.arg_count == 3 && kv_slice_eq(r->body.args[2], kv_str("FORCE"));
    uint32_t count = nodes_replicas(r->w, node), stranded = owners_stranded_on(r->w, node);
    if (is_forced) count -= stranded;
    if (count == 0)
        return refuse_for_unknown_partitions(r, node, is_forced, "") || (!is_forced && refuse_for_hints(r, node));
    refuse_for_replicas(r, node, count, !is_forced && count == stranded);
    return true;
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

/* Only a majority can give a lost replica a successor, and the old machine could not come back to help. An AP
 * partition begins again from any owner (quorum/recovery.c). */
const struct partition *removal_partition_needing(const struct worker *w, uint32_t node)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct descriptor *d = map_newest_descriptor(p);
        bool votes = false;
        for (uint32_t k = 0; k < d->replica_count; k++)
            votes = votes || (d->replicas[k].node == node && d->replicas[k].role != DESCRIPTOR_LEARNER);
        if (!votes) continue;
        struct verdict v = owners_verdict_without_emptied(w, p);
        if (!v.is_firm && !(keyspaces_is_ap(w, d->keyspace) && v.serves)) return p;
    }
    return NULL;
}

static bool refuse_for_majority(struct request *r, uint32_t node)
{
    const struct partition *p = removal_partition_needing(r->w, node);
    if (p == NULL) return refuse_for_unknown_partitions(r, node, true, "; --force replaces the node all the same");
    char text[256];
    snprintf(text, sizeof text,
             "partition %u has no majority without node %u, so a new machine could not get its data; next: start "
             "its other nodes, or see docs/guide/runbook.md; --force replaces the node all the same",
             p->id, node);
    request_fail(r, KV_CONDITION, text);
    return true;
}

bool removal_refuse_replace(struct request *r)
{
    uint64_t id;
    assert(r->body.arg_count >= 3); /* request_start() checks the arity */
    if (!kv_parse_u64(r->body.args[2], &id) || id > UINT32_MAX) return false;
    return refuse_for_life(r, (uint32_t)id) || (r->body.arg_count == 3 && refuse_for_majority(r, (uint32_t)id));
}

bool removal_refuse_join(struct request *r)
{
    uint32_t node = nodes_replaced_by(r->w, r->body.args[0]);
    return node != 0 && refuse_for_life(r, node);
}
