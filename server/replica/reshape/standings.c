#include "server/replica/reshape/standings.h"

#include "server/cluster/net/peer.h"
#include "server/cluster/owners.h"
#include "server/replica/group/quarantine.h"
#include "server/replica/reshape/birth.h"
#include "server/replica/reshape/state.h"

static enum standing follower_standing(const struct group *g, const struct raft_status *s,
                                       const struct roster_member *m)
{
    const struct raft_peer_status *p = group_peer_status(s, m->id);
    if (p == NULL || peer_is_stopping(g->w->peers, m->node)) return STANDING_BEHIND;
    uint64_t now_ns = env_now_ns(g->w->env), patience_ns = 2 * g->w->config->raft_election;
    struct progress_marks marks = {.due = g->catch_up.due > s->compacted ? g->catch_up.due : s->compacted,
                                   .latest = g->described > g->lead_index ? g->described : g->lead_index,
                                   .is_new = now_ns - g->led_ns < patience_ns || birth_excuses(g)};
    return standing_by_progress(marks, p->match, p->active);
}

struct roster standings_of(const struct group *g, const struct raft_status *s)
{
    const struct group_reshape *known = g->reshape;
    struct roster r = owners_roster(g->w, &g->descriptor);
    if (g->leader == 0 && group_is_out_of_touch(g, env_now_ns(g->w->env)) && !MUTANT(lost_owner_unnoticed))
        owners_discount_emptied(g->w, &g->descriptor, &r);
    for (uint32_t i = 0; i < r.count; i++) {
        struct roster_member *m = &r.at[i];
        if (m->id == g->replica) {
            if (g->is_quarantined) roster_lower(m, STANDING_QUARANTINED);
            else if (catch_up_is_behind(&g->catch_up)) roster_lower(m, STANDING_BEHIND);
        } else if (group_leads(g)) {
            roster_lower(m, follower_standing(g, s, m));
            if (quarantine_has_member(g, m->id)) roster_lower(m, STANDING_QUARANTINED);
            if (known->lost[i] && m->role != DESCRIPTOR_LEARNER) roster_lower(m, STANDING_LOST);
        }
    }
    return r;
}
