/* Takes in what another node says on its connections, and shows it to the folders above the links. */
#include "server/cluster/net/peer_clock.h"
#include "server/cluster/net/peer_impl.h"

static struct peer_report report_of(const struct peer *peer)
{
    static const struct peer_beat no_beat;
    if (peer == nullptr) return (struct peer_report){.beat = &no_beat, .mismatch = ""};
    return (struct peer_report){.node = &peer->node,
                                .beat = &peer->beat,
                                .supported_level = peer->supported_level,
                                .store = peer->store,
                                .is_unreachable = peer->reported && peer->inbound == nullptr,
                                .mismatch = peer->mismatch};
}

struct peer_report peer_report_of(const struct peers *p, uint32_t node)
{
    return report_of(peer_find(p, node));
}

struct peer_report peer_report_at(const struct peers *p, uint32_t position)
{
    return report_of(position < p->count ? p->list[position] : nullptr);
}

struct kv_arena *peers_frame_arena(struct peers *p)
{
    kv_arena_reset(&p->arena);
    return &p->arena;
}

enum kv_err peer_read_batch(struct peers *p, uint32_t node, struct kv_slice bytes, const struct peer_reader *reader)
{
    return peer_find(p, node) == nullptr ? KV_AUTH : peer_batch_read(bytes, peers_frame_arena(p), reader);
}

void peer_take_beat(struct peers *p, uint32_t node, const struct peer_beat *beat, struct kv_buf *reply)
{
    struct peer *peer = peer_find(p, node);
    if (peer == nullptr) return;
    peer->beat = *beat;
    peer->clients = beat->clients;
    peer->is_full = beat->full;
    peer->is_stopping = beat->stopping;
    peer->birthmark = beat->birthmark;
    if (peer_is_heard(p, node)) history_witness(p->history, node, &beat->mark);
    struct peer_beat answer = {.answers = beat->sequence};
    peer_clock_fill(p->w, &answer);
    kv_buf_append_u8(reply, KV_FRAME_PEER);
    peer_put_beat(reply, &answer);
}

void peer_take_address(struct peers *p, uint32_t node, struct kv_slice address)
{
    link_moved(peer_find(p, node), address);
}
