#ifndef SERVER_NET_PEER_CLOCK_H
#define SERVER_NET_PEER_CLOCK_H
#include "server/cluster/net/peer.h"

/* Nodes tell each other the time in the answers to heartbeats, and core/clock.h judges it. */
void peer_clock_fill(const struct worker *w, struct peer_beat *answer);
struct peer;
void peer_clock_answered(struct peer *peer, const struct peer_beat *answer, uint64_t asked_ns);
void peer_clock_compare(struct peers *p); /* at the start, and every tick */

static inline uint64_t peer_clock_now_ms(struct worker *w) /* the believed time of this event */
{
    return clock_believed_ms(&w->clock, worker_event_now_ns(w), worker_event_wall_ms(w));
}

static inline uint64_t peer_clock_latest_ms(struct worker *w) /* clock_latest_ms() of this event */
{
    return w->clock.doubt_ms == 0 ? 0 : clock_latest_ms(&w->clock, worker_event_now_ns(w));
}

static inline uint64_t peer_clock_lifetime_start_ms(struct worker *w) /* a duration from now ends that long after it */
{
    return w->clock.doubt_ms == 0 ? peer_clock_now_ms(w) : peer_clock_latest_ms(w);
}

/* The node does not know the time, but will in a moment. Requests that depend on it wait. */
static inline bool peer_clock_is_awaited(struct worker *w)
{
    return w->clock.trust == CLOCK_UNKNOWN &&
           (worker_event_now_ns(w) < w->started_ns + KV_SECONDS(1) || peer_connected_count(w->peers) > 0);
}
#endif
