#ifndef SERVER_NET_FLOWS_H
#define SERVER_NET_FLOWS_H
#include "client/base/list.h"
#include "client/base/map.h"
#include "client/wire/channel.h"

/* Flow control for one end of a connection between nodes. Bytes that a socket has taken can no longer be overtaken, so
 * frames wait here instead, and only a window of them is in flight: what the other end confirmed within the last
 * horizon, and server_limits.link_window_bytes. An urgent frame is therefore delayed by little more than one horizon,
 * however slow the link and however long the queue.
 *
 * Every other frame belongs to a flow. The frames of a flow keep their order. Flows take turns, and a large frame is
 * cut into pieces. The confirmations are PONGs from the other process, so buffers in proxies count as in flight.
 *
 * It holds no socket and reads no clock. Frames go into the channel, and the owner flushes that. */
struct flows {
    struct flows_options {
        struct channel *channel;
        uint64_t horizon_ns;    /* two round trips are used if they are longer */
        size_t queue_bytes_max; /* what is queued beyond it leaves regardless of the window; 0: no limit */
    } o;
    bool failed; /* a frame is lost, for its size or for lack of memory: the owner must close the connection */
    size_t queued_bytes;
    /* private */
    struct kv_map queues; /* flow -> its waiting frames */
    struct kv_list turns; /* of those queues */
    uint64_t queued_ns;   /* since when frames have been waiting without a break */
    uint64_t sent_bytes, pinged_bytes, confirmed_bytes, confirmed_ns;
    uint64_t recent_bytes; /* confirmed within a horizon before confirmed_ns */
    uint64_t timed_bytes, timed_ns, round_trip_ns_min;
    struct kv_map partial; /* flow -> struct kv_buf, the pieces that have arrived */
    size_t partial_bytes;
    struct kv_buf whole;
};

enum {
    FLOWS_PARTIAL_BYTES_MAX = (1 << 30) + (256 << 20), /* the largest reply, and others beside it */
    FLOWS_SLOW_MS = 200,
};

/* A flow is a kind and a number. */
enum flow_kind { FLOW_GROUP, FLOW_QUORUM, FLOW_REQUESTS, FLOW_OPERATION, FLOW_REPLIES };
static inline uint64_t flow_id(enum flow_kind kind, uint32_t number)
{
    return (uint64_t)kind << 32 | number;
}

void flows_init(struct flows *f, const struct flows_options *o); /* `f` must not move afterwards */
void flows_free(struct flows *f);                                /* also of a zeroed one */

/* A frame is its kind and its body, which is copied. It may exceed CHANNEL_FRAME_BYTES_MAX. */
void flows_send(struct flows *f, uint64_t flow, uint8_t kind, struct kv_slice body, uint64_t now_ns);
void flows_send_urgent(struct flows *f, uint8_t kind, struct kv_slice body); /* ahead of all that wait */
/* Sends what the window allows. Call it before each flush of the channel, and flush after each flows_receive(). */
void flows_pump(struct flows *f, uint64_t now_ns);
bool flows_has_room(const struct flows *f, size_t bytes, uint64_t now_ns); /* they would leave at once, in any flow */
size_t flows_queued_bytes(const struct flows *f, uint64_t flow);
/* Frames have been waiting for FLOWS_SLOW_MS, and the other end has confirmed bytes within that time. */
bool flows_is_slow(const struct flows *f, uint64_t now_ns);

/* Looks at a frame of the other end. If it is a PING, a PONG or a piece, *frame becomes empty, or the frame that the
 * piece completes, which is valid until the next call. KV_MALFORMED, KV_TOO_BIG, KV_NO_MEMORY. */
enum kv_err flows_receive(struct flows *f, struct kv_slice *frame, uint64_t now_ns);
#endif
