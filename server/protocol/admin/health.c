#include "server/protocol/admin/health.h"

#include <stdio.h>

#include "server/ap/quorum.h"
#include "server/backup/archive/archive.h"
#include "server/backup/restore/swap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/owners.h"
#include "server/cluster/upgrade.h"
#include "server/commands/catalog/restore_record.h"
#include "server/core/feature.h"
#include "server/replica/group/state.h"
#include "server/replica/reshape/birth.h"
#include "server/request/request.h"

enum { LOOK_MS = 1000, LOOK_AGAIN_MS = 100, EXCUSED_ELECTIONS = 3 };

struct health_leaders health_leaders(const struct worker *w)
{
    const struct partition *p;
    uint64_t now_ns = env_now_ns(w->env);
    bool is_excused = now_ns < w->replicas->leaders_excused_ns;
    struct health_leaders l = {.is_map_whole = map_is_whole(w, keyspaces_default(w))};
    l.is_lacking = !l.is_map_whole && !is_excused;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        const struct kv_keyspace *k = keyspaces_find(w, map_descriptor(p)->keyspace);
        if (k == NULL || k->mode == KV_MODE_AP || keyspace_is_hidden(k)) continue;
        if (map_is_silent(p) && !kv_keyspace_is_default(k)) continue; /* a lost keyspace keeps no node from starting */
        l.partitions++;
        if (map_is_led(w, p)) continue;
        l.leaderless++;
        l.is_lacking = l.is_lacking || !is_excused || map_is_out_of_touch(w, p, now_ns);
    }
    return l;
}

/* A standby hides its rows briefly with each moment, and only a replica can tell that from a load. */
uint32_t health_partitions_loading(const struct worker *w)
{
    const struct partition *p;
    uint32_t count = 0;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++) {
        if (map_obstacle(p) != OBSTACLE_RESTORING) continue;
        const struct kv_keyspace *k = keyspaces_find(w, map_descriptor(p)->keyspace);
        const struct group *g = worker_group(w, p->id);
        if (k == NULL || k->mode == KV_MODE_AP || keyspaces_is_hidden(w, k->id)) continue;
        count += g != NULL ? group_hides_rows(g) && !group_may_soon_show_rows(g) : !archive_is_standby(w);
    }
    return count;
}

/* Only a look that finds all leaders excuses the next gap, so a node that has just started has no excuse. */
void health_tick(struct worker *w, uint64_t now_ns)
{
    struct group_state *s = w->replicas;
    if (now_ns < s->leaders_look_ns || w->poisoned) return;
    struct health_leaders l = health_leaders(w);
    bool has_all = l.is_map_whole && l.leaderless == 0;
    s->leaders_look_ns = now_ns + KV_MS(has_all ? LOOK_MS : LOOK_AGAIN_MS);
    if (has_all) s->leaders_excused_ns = s->leaders_look_ns + EXCUSED_ELECTIONS * w->config->raft_election;
}

/* Another replica here holds its keys, and has the split yet to apply. */
static bool is_unborn(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = map_descriptor(p);
    struct kv_range range = {kv_key_slice(&d->from), kv_key_slice(&d->to)};
    return birth_is_unknown(w, p->id) && store_overlap(w->store, range, 0, p->id) != UINT32_MAX;
}

static bool lacks_voter(const struct worker *w, const struct partition *p)
{
    const struct descriptor *d = map_descriptor(p);
    if (map_leader(p) == 0) return false;
    if (p->id != KV_PARTITION_SYSTEM && keyspaces_find(w, d->keyspace) == NULL) return false; /* it is being dropped */
    struct roster r = owners_roster(w, d);
    raft_id held = p->replica == NULL ? 0 : p->replica->ops->id(p->replica);
    bool is_expected = false;
    for (const struct roster_member *m = r.at; m < r.at + r.count; m++) {
        if (m->node != w->node_id || m->role == DESCRIPTOR_LEARNER) continue;
        if (m->id == held && m->standing == STANDING_WHOLE) return false;
        is_expected = is_expected || m->role != DESCRIPTOR_VOTER_OUTGOING;
    }
    return is_expected && !is_unborn(w, p);
}

uint32_t health_replicas_behind(const struct worker *w)
{
    const struct partition *p;
    uint32_t count = w->replicas->behind;
    for (uint32_t i = 0; (p = map_at(w, i)) != NULL; i++)
        count += lacks_voter(w, p) || quorum_is_catching_up(w, map_descriptor(p));
    return count;
}

void health_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    beat->stopping = beat->stopping || w->replicas->stall.state != STALL_NONE;
}

void health_finalize_start(struct request *r)
{
    char why[128];
    uint32_t swap = feature_level(r->w) < FEATURE_LEVEL_TOP ? swap_running(r->w) : 0;
    if (swap != 0)
        (void)snprintf(why, sizeof why, "restore %u is swapping; next: wait for it, or kvctl backup undo %u", swap,
                       swap);
    enum kv_err err =
        swap != 0 ? KV_CONDITION : upgrade_finalize(r->w, r->body.args, r->body.arg_count, why, sizeof why);
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_str("$2\r\nOK\r\n")};
    if (err == KV_OK) request_finish(r, &reply);
    else request_fail(r, err, why);
}
