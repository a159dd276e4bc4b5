/* A batch leaves as one frame if the link has room for it. Otherwise it is taken apart: entries, snapshots and the
 * messages of AP keyspaces wait in their flows, and all other parts go ahead. To the receiver that is the same as if
 * the waiting parts had been lost and sent again, which any link may do. */
#include "client/base/proto_wire.h"
#include "client/wire/message.h"
#include "server/cluster/net/peer_impl.h"

/* Entries and snapshots are sent again if they are lost, so they give way: requests keep half of the backlog. */
enum { REPLICATION_BYTES_MAX = PEER_BACKLOG_MAX / 2, SMALL_BYTES = 64 << 10 };

struct sorter {
    struct flows *flows;
    struct kv_buf urgent;
    uint64_t now_ns;
};

static void send_urgent(struct sorter *s)
{
    if (s->urgent.failed) s->flows->failed = true;
    else if (s->urgent.size > 0) flows_send_urgent(s->flows, KV_FRAME_PEER, kv_buf_slice(&s->urgent));
    kv_buf_clear(&s->urgent);
}

static void send_in_flow(struct sorter *s, uint64_t flow, struct kv_slice part)
{
    send_urgent(s); /* no part arrives later than one that followed it */
    flows_send(s->flows, flow, KV_FRAME_PEER, part, s->now_ns);
}

/* False: the part is dropped. */
static bool send_replication(struct sorter *s, uint32_t group, struct kv_slice part)
{
    if (s->flows->queued_bytes > (part.size > SMALL_BYTES ? REPLICATION_BYTES_MAX : PEER_BACKLOG_MAX)) return false;
    send_in_flow(s, flow_id(FLOW_GROUP, group), part);
    return true;
}

static bool has_waiting(const struct sorter *s, uint32_t group)
{
    return flows_queued_bytes(s->flows, flow_id(FLOW_GROUP, group)) > 0;
}

static void sort_raft(struct sorter *s, struct kv_slice part, struct kv_slice message)
{
    struct raft_msg m;
    uint32_t group;
    bool is_read = peer_raft_head(message, &group, &m);
    assert(is_read); /* this node wrote it */
    if (m.type == RAFT_APPEND) {
        if (send_replication(s, group, part) && !has_waiting(s, group)) return;
        /* The leader counts an APPEND as a heartbeat, so that much of it must go ahead. */
        m = (struct raft_msg){.type = RAFT_HEARTBEAT, .from = m.from, .to = m.to, .term = m.term, .context = m.context};
        m.overtakes = true;
    } else if (m.type == RAFT_HEARTBEAT) {
        m.overtakes = has_waiting(s, group);
    }
    peer_put_raft(&s->urgent, group, &m, NULL, 0);
}

static void sort_parts(struct flows *flows, struct kv_slice batch, uint64_t now_ns)
{
    struct sorter s = {.flows = flows, .now_ns = now_ns};
    struct kv_wire_cursor c = kv_wire_cursor(batch);
    const uint8_t *from = c.at;
    for (struct kv_wire_item i; kv_wire_next(&c, &i); from = c.at) {
        struct kv_slice part = kv_slice(from, (size_t)(c.at - from));
        if (i.field == PEER_FIELD_RAFT) sort_raft(&s, part, i.bytes);
        else if (i.field == PEER_FIELD_SNAPSHOT) (void)send_replication(&s, peer_raft_group(i.bytes), part);
        else if (i.field == PEER_FIELD_QUORUM) send_in_flow(&s, flow_id(FLOW_QUORUM, 0), part);
        else kv_buf_append_slice(&s.urgent, part);
    }
    assert(!c.failed);
    send_urgent(&s);
    kv_buf_free(&s.urgent);
}

void link_seal(struct peer *peer)
{
    peer->has_directory = false;
    if (peer->batch.size == 0) return;
    if (peer->state == LINK_UP && !peer->batch.failed) {
        struct kv_slice batch = kv_buf_slice(&peer->batch);
        uint64_t now_ns = worker_event_now_ns(peer->p->w);
        if (flows_has_room(&peer->flows, 1 + batch.size, now_ns)) flows_send_urgent(&peer->flows, KV_FRAME_PEER, batch);
        else sort_parts(&peer->flows, batch, now_ns);
        if (peer->flows.failed) link_drop(peer, "a batch over the frame limit, or out of memory");
    }
    kv_buf_clear(&peer->batch);
}
