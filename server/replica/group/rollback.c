#include "server/replica/group/rollback.h"

#include "server/cluster/net/peer_codec.h"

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

void rollback_check(struct group *g, const struct raft_msg *m)
{
    switch (raft_log_fault_take(g->raft)) {
    case RAFT_LOG_SOUND: return;
    case RAFT_LOG_REGRESSED:
        rollback_report(g, "it lacks entries that it acknowledged: this directory is an older copy", REBUILT);
        group_corrupt(g, "its log went backwards", g->applied);
        return;
    case RAFT_LOG_DIVERGED:
        rollback_report(g, "the leader lacks entries committed here: some node was restored from an older copy",
                        REBUILT);
        ask_for_successor(g, m->from);
        return;
    case RAFT_LOG_STILL_DIVERGED: ask_for_successor(g, m->from); return;
    }
}
