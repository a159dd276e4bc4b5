#include "server/replica/group/rollback.h"

#include "server/cluster/net/peer_codec.h"
#include "server/replica/group/diverged.h"

#define REBUILT "it is rebuilt from the other nodes"

void rollback_report(struct group *g, const char *why, const char *action)
{
    g->w->replicas->rolled_back++;
    JOURNAL(g->w->journal, raft, ERROR, "replica-rolled-back",
            "group=%u replica=%u applied=%llu why=\"%s\" action=\"%s\"", g->id, g->replica,
            (unsigned long long)g->applied, why, action);
}

/* A diverged replica keeps its rows and its vote: the leader may be the one that is wrong. A leader replaces it only
 * if the others make a quorum (member.c). */
static void ask_for_successor(struct group *g, raft_id leader)
{
    peer_send_lost(g->w->peers, group_node_of(g, leader), &(struct peer_lost){.group = g->id, .replica = g->replica});
}

/* ---- entries that may be committed ---- */

/* The commit index on the disk lags behind the log. So after a restart, Raft may take committed entries for ones that
 * were never committed. So the index is stored soon, and the other nodes' marks are consulted. */

void rollback_store_commit(struct group *g)
{
    if (g->dead || g->rowless || g->installing || g->appends_open > 0 || g->w->poisoned) return;
    if (g->applied <= g->commit_synced || g->applied <= g->checkpointed) return;
    /* On a slow disk, clients' writes would miss their deadlines behind this sync. The next write stores the index. */
    constexpr uint64_t SLOW_SYNC_MS = 250;
    if (log_sync_ns_max(store_log(g->w->store)) > KV_MS(SLOW_SYNC_MS)) return;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
        uint32_t node = g->descriptor.replicas[i].node;
        if (node == g->w->node_id || peer_is_heard(g->w->peers, node)) continue;
        raft_store_commit(g->raft);
        history_save_soon(peers_history(g->w->peers));
        group_touch(g);
        return;
    }
}

static bool truncates_old_entry(const struct group *g, const struct raft_msg *m, const struct log_entry *entries)
{
    if (m->term < raft_term_now(g->raft)) return false;
    for (uint64_t i = 0, index = m->index + 1; i < m->entry_count && index <= g->replay_to; i++, index++) {
        uint64_t term = log_term(store_log(g->w->store), g->id, index);
        if (term != 0 && term != entries[i].term) return index > g->apply_to;
    }
    return false;
}

enum copy_verdict { COPY_CURRENT, COPY_UNKNOWN, COPY_OLDER };

/* A node learns that it is an older copy when it dials this one. It then sends no mark until its epoch is raised. */
static enum copy_verdict verdict_on(const struct worker *w, uint32_t node, uint64_t wait_s)
{
    const struct history *h = peers_history(w->peers);
    const struct peer_beat *beat = peer_latest_beat(w->peers, node);
    if (history_saw_rollback(h, node)) return COPY_OLDER;
    if (history_mark_of(h, node).run == 0 || (beat != nullptr && beat->mark.run != 0)) return COPY_CURRENT;
    if (env_now_ns(w->env) - w->started_ns >= KV_SECONDS(wait_s)) return COPY_CURRENT;
    return peer_connected(w->peers, node) || !peers_are_tried(w->peers) ? COPY_UNKNOWN : COPY_CURRENT;
}

/* Returns true if no other node of the group is an older copy, or once the replica is saved. For `wait_s` after the
 * start it waits for nodes that have not shown which they are. */
static bool may_overwrite(struct group *g, uint64_t wait_s)
{
    if (diverged_was_saved(g)) return true;
    enum copy_verdict worst = COPY_CURRENT;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++) {
        uint32_t node = g->descriptor.replicas[i].node;
        enum copy_verdict verdict = node == g->w->node_id ? COPY_CURRENT : verdict_on(g->w, node, wait_s);
        if (verdict > worst) worst = verdict;
    }
    return worst == COPY_CURRENT || (worst == COPY_OLDER && diverged_save(g));
}

bool rollback_allows_append(struct group *g, const struct raft_msg *m, const struct log_entry *entries)
{
    constexpr uint64_t WAIT_S = 2;
    return m->index >= g->replay_to || !truncates_old_entry(g, m, entries) || may_overwrite(g, WAIT_S);
}

/* ---- replicas that no leader compares with its log ---- */

/* Whether the replica has been out of touch, and has not caught up with a leader since. */
static bool is_unconfirmed(const struct group *g)
{
    if (g->dead || g->rowless || g->installing || g->state != REPLICA_MEMBER) return false;
    return g->catch_up.state != CATCH_UP_CURRENT && !group_leads(g);
}

bool rollback_protects(struct worker *w, struct kv_range range)
{
    constexpr uint64_t WAIT_S = 10;
    bool protects = diverged_protects(w, range);
    uint64_t id;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &value);) {
        struct group *g = value;
        struct kv_range held = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
        if (is_unconfirmed(g) && kv_range_meets(range, held)) protects |= !may_overwrite(g, WAIT_S);
    }
    return protects;
}

void rollback_review(struct worker *w)
{
    struct history *h = peers_history(w->peers);
    uint64_t id;
    void *value;
    if (!history_saw_any_rollback(h)) return;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &value);)
        if (is_unconfirmed(value) && !diverged_was_saved(value)) return;
    history_forget_rollbacks(h);
}

/* ---- entries that are committed ---- */

void rollback_check(struct group *g, const struct raft_msg *m)
{
    switch (raft_log_fault_take(g->raft)) {
    case RAFT_LOG_SOUND: return;
    case RAFT_LOG_REGRESSED:
        rollback_report(g, "it lacks entries that it acknowledged: this directory is an older copy", REBUILT);
        group_corrupt(g, "its log went backwards", g->applied);
        return;
    case RAFT_LOG_DIVERGED:
        JOURNAL(g->w->journal, raft, ERROR, "replica-diverged",
                "group=%u replica=%u applied=%llu why=\"%s\" action=\"%s\"", g->id, g->replica,
                (unsigned long long)g->applied,
                "the leader lacks entries committed here: another node was restored from an older copy",
                "it is set aside, and then rebuilt from the other nodes");
        [[fallthrough]];
    case RAFT_LOG_STILL_DIVERGED:
        if (diverged_save(g)) ask_for_successor(g, m->from);
        return;
    }
}
