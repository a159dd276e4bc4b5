#ifndef SERVER_CONTROL_REMOVAL_H
#define SERVER_CONTROL_REMOVAL_H
#include "server/request/handler.h"

/* op_handler.refuse of KSNODE: decides whether a node may be drained or removed. True: the request has been refused,
 * or waits for the node's hints to be delivered. */
bool removal_refuse(struct request *r);
/* op_handler.before_propose of KSNODE: the leader of partition 0 asks the ownership rows. */
bool removal_before_propose(struct group *g, struct request *r, struct kv_buf *argument);
/* At that leader: whether the node may still hold a replica. If so, `why` says of what. */
bool removal_is_listed(const struct worker *w, uint32_t node, bool is_forced, char *why, size_t why_size);
/* Whether the partitions of that dead node could give a new machine its data. KV_CONDITION: one could not;
 * KV_UNAVAILABLE: that is not known here. Both set `why`. */
enum kv_err removal_check_replace(const struct worker *w, uint32_t node, char *why, size_t why_size);
/* For KSREPLACE: the node runs, or may have the last copy of an AP partition; or, without FORCE, one of its partitions
 * has no majority without it. */
bool removal_refuse_replace(struct request *r);
/* For KSJOIN: the same holds, by now, for the node that the token replaces. */
bool removal_refuse_join(struct request *r);
#endif
