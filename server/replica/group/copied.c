#include "server/replica/group/copied.h"

#include <stdio.h>

#include "server/cluster/nodes.h"
#include "server/cluster/original.h"
#include "server/replica/group/group.h"
#include "server/replica/group/state.h"

enum { FIRST_REPORT_MS = 3000, REPORT_MS = 30000 };

void copied_begin(struct worker *w)
{
    uint64_t id;
    void *value;
    w->replicas->is_copy = true;
    w->replicas->copy_report_ns = env_now_ns(w->env) + KV_MS(FIRST_REPORT_MS);
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &value);)
        raft_distrust(((struct group *)value)->raft);
    JOURNAL(w->journal, store, INFO, "directory-copied", "data=\"%s\"", w->config->node_data);
}

bool copied_is_pending(const struct worker *w)
{
    return w->replicas->is_copy;
}

static bool waits(const struct group *g)
{
    return !g->dead && raft_is_distrusted(g->raft) && raft_leader_now(g->raft) == 0;
}

static bool awaits_node(const struct worker *w, uint32_t node)
{
    uint64_t id;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &value);) {
        const struct group *g = value;
        const struct descriptor *d = &g->descriptor;
        for (uint32_t i = 0; i < d->replica_count && waits(g); i++)
            if (d->replicas[i].node == node && raft_awaits(g->raft, d->replicas[i].id)) return true;
    }
    return false;
}

struct copied_wait copied_wait(const struct worker *w)
{
    struct copied_wait out = {.peers = "the node with the newest log"};
    uint64_t id;
    void *value;
    if (!w->replicas->is_copy) return out;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &value);) out.partitions += waits(value);
    const struct nodes_entry *n;
    size_t used = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != nullptr && used < sizeof out.peers; i++)
        if (awaits_node(w, n->id))
            used +=
                (size_t)snprintf(out.peers + used, sizeof out.peers - used, "%snode %u", used > 0 ? ", " : "", n->id);
    return out;
}

void copied_review(struct worker *w)
{
    struct group_state *s = w->replicas;
    uint64_t id, now_ns = env_now_ns(w->env);
    void *value;
    if (!s->is_copy) return;
    s->is_copy = false;
    for (uint32_t cursor = 0; kv_map_next(&w->groups, &cursor, &id, &value);)
        s->is_copy |= raft_is_distrusted(((struct group *)value)->raft);
    if (!s->is_copy) JOURNAL(w->journal, store, INFO, "copy-caught-up", "data=\"%s\"", w->config->node_data);
    if (now_ns < s->copy_report_ns) return;
    s->copy_report_ns = now_ns + KV_MS(REPORT_MS);
    struct copied_wait wait = copied_wait(w);
    if (wait.partitions > 0)
        JOURNAL(w->journal, store, WARN, "copy-waits", "partitions=%u for=\"%s\" why=\"%s\" next=\"%s%s/%s%s\"",
                wait.partitions, wait.peers, "this directory is a copy, and may lack acknowledged writes",
                "start those; if they are lost, delete ", w->config->node_data, ORIGINAL_FILE,
                " and restart this node");
}
