#include "server/replica/group/rest.h"

#include "client/base/prefetch.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/replica/group/copied.h"
#include "server/replica/group/rollback.h"
#include "server/replica/group/stall.h"

/*
 * (1) A group that is not on the active list is quiet, and nothing of it waits here. group_touch() puts it there.
 * (2) A quiet replica has, both ways, a connection to each node that may need it: a leader to those of all members, a
 *     follower to that of its leader. When one ends it is woken.
 * (3) Every group is looked at within some seconds all the same, a few with each tick: for what has no other event
 *     (a scrub that is due, a preferred leader that is back), and as a second line for (2).
 */
enum { CAMPAIGNS_PER_TICK = 64,
       LOOK_TICKS = 100, /* in so many ticks all groups have been looked at */
       AHEAD = 4 /* groups that are fetched from memory while another one is looked at */ };

void rest_activate(struct group *g)
{
    struct worker *w = g->w;
    if (g->is_active) return;
    g->is_active = true;
    g->active_at = w->active.count;
    group_line_put(&w->active, g);
}

void rest_forget(struct group *g)
{
    struct group_line *l = &g->w->active;
    if (!g->is_active) return;
    g->is_active = false;
    struct group *last = l->at[--l->count];
    l->at[g->active_at] = last;
    last->active_at = g->active_at;
}

/* Nothing here waits for this group, nor it for anything. */
static bool is_idle(const struct group *g)
{
    bool waits = g->waiting_head != NULL || g->reads_head != NULL || g->acks_head != NULL;
    bool works = g->stalled != NULL || g->fetching || g->appends_open > 0 || g->staged != NULL || g->applied < g->apply_to;
    bool cares = g->w->hooks->is_busy(g) || g->sends != NULL || g->clock_index != 0;
    return !waits && !works && !cares && !g->dead && !g->installing && !g->rowless;
}

/* In line it is pumped or settled before the next tick. A node that stood still between what happened and its turn may be late by as much. */
static bool is_due_in_time(const struct group *g)
{
    uint64_t deadline_ns = raft_deadline(g->raft);
    return g->is_dirty || g->settles || g->dead || g->installing || g->due_ns <= deadline_ns || g->due_ns - deadline_ns <= KV_SECONDS(5);
}

bool rest_is_sound(const struct group *g)
{
    return g->is_active ? is_due_in_time(g) : raft_is_quiet(g->raft) && is_idle(g);
}

void rest_wake(struct group *g)
{
    if (!raft_is_quiet(g->raft)) return;
    raft_wake(g->raft, env_now_ns(g->w->env));
    group_touch(g);
}

void rest_offer(struct group *g, uint64_t now_ns)
{
    struct worker *w = g->w;
    if (g->was_read) g->read_ns = now_ns;
    g->was_read = false;
    if (!g->is_unlocked) return; /* recovery looks only at active groups */
    if (w->stopping || w->config->raft_quiet == 0 || g->lead_index == 0 || g->applied < g->lead_index || !is_idle(g) ||
        now_ns - g->read_ns < w->config->raft_quiet || descriptor_is_joint(&g->descriptor) ||
        g->w->hooks->wants_member_change(g))
        return;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
        uint32_t node = g->descriptor.replicas[i].node;
        if (node != w->node_id && !peer_is_heard(w->peers, node)) return;
    }
    raft_rest(g->raft, now_ns);
}

bool rest_agrees(const struct group *g, uint32_t node)
{
    return is_idle(g) && peer_is_heard(g->w->peers, node);
}

/* A quiet group in its turn. */
static void look_at(struct group *g, uint64_t now_ns)
{
    if (g->dead || g->installing || !raft_is_quiet(g->raft)) return;
    uint32_t leader = group_leader_node(g);
    if (!group_leads(g)) {
        if (leader != 0 && !peer_is_heard(g->w->peers, leader)) group_peer_closed(g, leader, 0);
        return;
    }
    if (g->w->stopping || g->w->hooks->wants_member_change(g)) rest_wake(g);
    else g->w->hooks->scrub_tick(g, now_ns);
}

static void look(struct worker *w, uint64_t now_ns)
{
    uint64_t id;
    void *v;
    for (uint32_t left = 1 + w->groups.count / LOOK_TICKS; left > 0; left--) {
        if (!kv_map_next(&w->groups, &w->replicas->look_cursor, &id, &v)) {
            w->replicas->look_cursor = 0;
            return;
        }
        look_at(v, now_ns);
    }
}

/* What group_tick() looks at of a group that has nothing to do, which are most. */
static void fetch(const struct group *g)
{
    kv_prefetch(&g->installing);
    kv_prefetch(&g->acks_head);
    kv_prefetch(&g->due_ns);
    kv_prefetch(&g->descriptor.frozen_merge);
    kv_prefetch(&g->reshape);
}

void rest_tick(struct worker *w, uint64_t now_ns)
{
    constexpr uint64_t COMMIT_STORE_MS = 500;
    const struct group_line *l = &w->active;
    bool stores_commits = now_ns >= w->replicas->commit_store_ns;
    if (stores_commits) {
        w->replicas->commit_store_ns = now_ns + KV_MS(COMMIT_STORE_MS);
        rollback_review(w);
        copied_review(w);
    }
    for (uint32_t i = l->count; i-- > 0;) { /* downwards: in place of who leaves comes one that was looked at */
        if (i >= l->count) continue;
        struct group *g = l->at[i];
        if (i >= AHEAD) fetch(l->at[i - AHEAD]);
        if (stores_commits) rollback_store_commit(g);
        group_tick(g, now_ns);
        if (g->is_dirty || !raft_is_quiet(g->raft) || !is_idle(g)) continue;
        rest_forget(g);
    }
    look(w, now_ns);
    stall_tick(w, now_ns);
}

void rest_peer_closed(struct worker *w, uint32_t node)
{
    uint32_t cursor = 0, led = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) {
        struct group *g = v;
        bool leads = group_leader_node(g) == node;
        group_peer_closed(g, node, led / CAMPAIGNS_PER_TICK * KV_MS(NODE_TICK_MS));
        led += leads;
    }
}

void rest_excuse(struct worker *w, uint32_t node, uint64_t silence_ns, uint64_t now_ns)
{
    for (uint32_t i = 0; i < w->active.count; i++) {
        struct group *g = w->active.at[i];
        for (uint32_t k = 0; k < g->descriptor.replica_count && !g->dead; k++) {
            const struct descriptor_replica *r = &g->descriptor.replicas[k];
            if ((node == 0 || r->node == node) && peer_is_heard(w->peers, r->node))
                raft_excuse(g->raft, r->id, silence_ns, w->config->raft_busy_max, now_ns);
        }
    }
}

void rest_lost(struct group *g)
{
    uint32_t leader = group_leader_node(g);
    if (raft_is_quiet(g->raft) && g->state != REPLICA_REMOVED && leader != 0 && leader != g->w->node_id)
        peer_send_lost(g->w->peers, leader, &(struct peer_lost){.group = g->id, .replica = g->replica});
}
