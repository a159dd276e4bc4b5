#include "server/cluster/net/peer_impl.h"

/* Parts for other nodes: each goes into the batch of the turn that leads there. */

struct peer *peer_ready(struct peers *p, uint32_t node)
{
    struct peer *peer = peer_find(p, node);
    if (peer == NULL || peer->state != LINK_UP) return NULL;
    if (peer_backlog(p, node) - peer->flows.queued_bytes > PEER_BACKLOG_MAX) return NULL;
    if (peer->batch.size > PEER_BATCH_BYTES) {
        link_seal(peer);
        if (peer->state != LINK_UP) return NULL;
        channel_flush(peer->channel, &peer->out);
    }
    worker_turn(p->w);
    return peer;
}

struct peer *peer_ready_for_data(struct peers *p, uint32_t node)
{
    return peer_backlog(p, node) > PEER_BACKLOG_MAX ? NULL : peer_ready(p, node);
}

/* Where parts for that node go this turn; NULL: nowhere, they are lost. */
static struct kv_buf *ready_batch(struct peers *p, uint32_t node)
{
    struct peer *peer = peer_ready(p, node);
    return peer == NULL ? NULL : &peer->batch;
}

void peer_send_raft(struct peers *p, uint32_t node, uint32_t group, const struct raft_msg *m,
                    const struct log_entry *entries, uint32_t entry_count)
{
    struct kv_buf *batch = ready_batch(p, node);
    if (batch != NULL) peer_put_raft(batch, group, m, entries, entry_count);
}

void peer_send_lost(struct peers *p, uint32_t node, const struct peer_lost *l)
{
    struct kv_buf *batch = ready_batch(p, node);
    if (batch != NULL) peer_put_lost(batch, l);
}

void peer_send_birth(struct peers *p, uint32_t node, const struct peer_birth *offer)
{
    struct kv_buf *batch = ready_batch(p, node);
    if (batch != NULL) peer_put_birth(batch, offer);
}

void peer_send_nodes(struct peers *p, uint32_t node)
{
    struct peer *peer = peer_find(p, node);
    struct kv_buf bytes = {0};
    if (peer == NULL || peer->state != LINK_UP || nodes_version(p->w) == 0) return; /* it has its own configuration */
    nodes_put(peer->p->w, &bytes);
    if (!bytes.failed) peer_put_nodes(&peer->batch, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    worker_turn(peer->p->w);
}

void peers_send_nodes(struct peers *p)
{
    for (uint32_t i = 0; i < p->count; i++) peer_send_nodes(p, p->list[i]->node.id);
}

void peers_send_directory(struct peers *p, uint32_t node, const struct peer_directory *d)
{
    for (uint32_t i = 0; i < p->count; i++) {
        if (node != 0 && p->list[i]->node.id != node) continue;
        struct peer *peer = peer_ready(p, p->list[i]->node.id);
        if (peer != NULL && peer->has_directory) link_seal(peer);
        if (peer == NULL || peer->state != LINK_UP) continue;
        peer_put_directory(&peer->batch, d);
        peer->has_directory = true;
    }
}

void peers_send_descriptor(struct peers *p, const struct peer_told *told)
{
    for (uint32_t i = 0; i < p->count; i++) {
        struct peer *peer = peer_ready(p, p->list[i]->node.id);
        if (peer != NULL) peer_put_descriptor(&peer->batch, told);
    }
}

void peers_send_restoring(struct peers *p, uint32_t keyspace)
{
    for (uint32_t i = 0; i < p->count; i++) {
        struct peer *peer = peer_ready(p, p->list[i]->node.id);
        if (peer != NULL) peer_put_restoring(&peer->batch, keyspace);
    }
}

void peers_send_usage(struct peers *p, const struct peer_usage *u)
{
    for (uint32_t i = 0; i < p->count; i++) {
        struct peer *peer = peer_ready(p, p->list[i]->node.id);
        if (peer != NULL) peer_put_usage(&peer->batch, u);
    }
}

void peer_send_scrub(struct peers *p, uint32_t node, const struct peer_scrub *s)
{
    struct kv_buf *batch = ready_batch(p, node);
    if (batch != NULL) peer_put_scrub(batch, s);
}

void peer_send_snapshot(struct peers *p, uint32_t node, const struct peer_snapshot *s)
{
    struct kv_buf *batch = ready_batch(p, node);
    if (batch != NULL) peer_put_snapshot(batch, s);
}

void peer_send_merge(struct peers *p, uint32_t node, const struct peer_merge *m)
{
    struct kv_buf *batch = ready_batch(p, node);
    if (batch != NULL) peer_put_merge(batch, m);
}

bool peer_send_quorum(struct peers *p, uint32_t node, const struct kv_slice *parts, uint32_t count)
{
    struct kv_buf *batch = peer_backlog(p, node) > PEER_BACKLOG_MAX ? NULL : ready_batch(p, node);
    if (batch != NULL) peer_put_quorum(batch, parts, count);
    return batch != NULL;
}

void peer_send_load(struct peers *p, uint32_t node, const struct peer_load *l)
{
    struct kv_buf *batch = ready_batch(p, node);
    if (batch != NULL) peer_put_load(batch, l);
}

bool peer_send_access(struct peers *p, uint32_t node, struct kv_slice message)
{
    struct peer *peer = peer_ready(p, node);
    if (peer != nullptr) peer_put_access(&peer->batch, message);
    return peer != nullptr;
}

bool peer_send_uses(struct peers *p, uint32_t node, struct kv_slice message)
{
    struct peer *peer = peer_ready_for_data(p, node);
    if (peer != nullptr) peer_put_uses(&peer->batch, message);
    return peer != nullptr;
}

struct flows *peer_flows_with_room(struct peers *p, uint32_t node)
{
    struct peer *peer = peer_ready_for_data(p, node);
    return peer == nullptr ? nullptr : &peer->flows;
}
