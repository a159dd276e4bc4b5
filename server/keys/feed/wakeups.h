#ifndef SERVER_GROUP_WAKEUPS_H
#define SERVER_GROUP_WAKEUPS_H
#include "client/base/hash.h"
#include "server/replica/group/group.h"

/* Long polls at a leader. A request waits for a topic: the feed of a partition, or a key. It is routed again when the
 * topic changes, when its time is over, or when its group no longer leads that range. Waking early is harmless.
 *
 * Of the requests that name the same turn, other than 0, a change wakes only the first. The others are passed over:
 * each is woken by a later change, by wakeups_pass(), or after a short grace period. So none misses a change. */
struct wakeups;

static inline uint64_t wakeups_topic_of_feed(uint32_t partition)
{
    return partition;
}
uint64_t wakeups_topic_of_key(struct kv_slice encoded);
/* Names the clients that compete for the same elements, on all nodes. `group` is empty but for a stream. */
static inline uint32_t wakeups_turn(enum value_type type, struct kv_slice group)
{
    return (uint32_t)kv_hash64(group, type) | 1;
}

/* A request waits again only after a change for which it took turns, and never while the node stops. */
bool wakeups_may_wait(const struct request *r);
bool wakeups_has_time(const struct request *r); /* to wait before its deadline */
void wakeups_forbid(struct request *r);         /* leaves it none, here or where it is forwarded to */
/* Takes the request. */
void wakeups_wait(struct group *g, struct request *r, uint64_t topic, uint32_t turn, uint32_t wait_ms);
void wakeups_pass(struct worker *w, uint64_t topic, uint32_t turn); /* wakes the first that was passed over */
/* Like that, it may be called in the middle of an entry: requests go on in wakeups_run(). */
void wakeups_wake(struct worker *w, uint64_t topic);
bool wakeups_have_keys(const struct worker *w); /* some request waits for a key */

void wakeups_run(struct worker *w);
bool wakeups_have_work(const struct worker *w);
void wakeups_tick(struct worker *w, uint64_t now_ns);
void wakeups_free(struct worker *w); /* the requests are not answered */
#endif
