#include "server/replica/group/witnesses.h"

#include <assert.h>

static_assert((int)RAFT_MEMBERS_MAX <= (int)KV_RECEIPT_NODES_MAX, "a receipt can name every voter");

void witnesses_of_write(const struct group *g, uint64_t index, struct kv_quorum_receipt *out)
{
    struct raft_status s;
    raft_status(g->raft, env_now_ns(g->w->env), &s);
    if (s.role != RAFT_LEADER) return;
    out->asked = (uint8_t)(s.conf.voter_count / 2 + 1);
    for (uint8_t i = 0; i < s.peer_count; i++) {
        if (!s.peers[i].voter) continue;
        out->replicas++;
        if (s.peers[i].match >= index) out->nodes[out->answered++] = group_node_of(g, s.peers[i].id);
    }
}

void witnesses_of_read(const struct group *g, struct kv_quorum_receipt *out)
{
    if (g == NULL) return;
    for (uint32_t i = 0; i < g->descriptor.replica_count; i++)
        if (g->descriptor.replicas[i].role != DESCRIPTOR_LEARNER) out->replicas++;
    out->asked = out->answered = 1;
    out->nodes[0] = g->w->node_id;
}
