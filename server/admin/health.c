#include "server/admin/health.h"

#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/owners.h"
#include "server/cluster/seats.h"
#include "server/cluster/upgrade.h"
#include "server/group/state.h"
#include "server/net/siblings.h"
#include "server/quorum/quorum.h"
#include "server/request/request.h"

enum stall health_disk_stall(const struct worker *w)
{
    enum stall stall = w->replicas->stall.state;
    for (uint32_t k = 1; k < siblings_count(w) && stall == STALL_NONE; k++)
        stall = (enum stall)siblings_state(w, k)->stall;
    return stall;
}

uint32_t health_replicas_rolled_back(const struct worker *w)
{
    uint32_t count = w->replicas->rolled_back;
    for (uint32_t k = 1; k < siblings_count(w); k++) count += siblings_state(w, k)->rolled_back;
    return count;
}

static bool lacks_voter(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = map_descriptor(p);
    if (map_leader(p) == 0 || seats_server(w, p) != 0) return false;
    if (p->id != KV_PARTITION_SYSTEM && keyspaces_find(w, d->keyspace) == NULL) return false; /* it is being dropped */
    struct roster r = owners_roster(w, d);
    raft_id held = p->replica == NULL ? 0 : p->replica->ops->id(p->replica);
    bool is_expected = false;
    for (const struct roster_member *m = r.at; m < r.at + r.count; m++) {
        if (m->node != w->node_id || m->role == DESCRIPTOR_LEARNER) continue;
        if (m->id == held && m->standing == STANDING_WHOLE) return false;
        is_expected = is_expected || m->role != DESCRIPTOR_VOTER_OUTGOING;
    }
    return is_expected;
}

uint32_t health_replicas_behind(const struct worker *w)
{
    const struct partition *p;
    uint32_t count = w->replicas->behind;
    for (uint32_t k = 1; k < siblings_count(w); k++) count += siblings_state(w, k)->behind;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++)
        count += lacks_voter(w, p) || quorum_is_catching_up(w, map_descriptor(p));
    return count;
}

void health_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    beat->stopping = beat->stopping || health_disk_stall(w) != STALL_NONE;
}

void health_finalize_start(struct request *r)
{
    char why[128];
    enum kv_err err = upgrade_finalize(r->w, why, sizeof why);
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_str("$2\r\nOK\r\n")};
    if (err == KV_OK) request_finish(r, &reply);
    else request_fail(r, err, why);
}
