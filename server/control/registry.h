#ifndef SERVER_CONTROL_REGISTRY_H
#define SERVER_CONTROL_REGISTRY_H
#include "server/replica/group/group.h"

/* The coordinator keeps the ownership rows (cluster/ownership.h) short and known:
 *
 *   confirm   writes the descriptors that leaders announce, which unlists the nodes that they have removed
 *   forget    deletes obsolete rows
 *   fence     has a partition raise its conf epoch if a listed node has not been added, so that it never will be
 *   relay     tells all nodes of the partitions that have no leader to do so
 *
 * No step has to be timely: a late one only leaves a node listed for longer. */
struct registry {
    bool is_writing;       /* an OWNERSET of its own is under way */
    uint64_t write_ns;     /* no other before this */
    uint64_t review_ns;    /* next look for rows to forget or to fence */
    uint64_t relay_ns;     /* next round of relaying */
    uint32_t relay_cursor; /* in the round under way */
    uint64_t change_index; /* of the last OWNERSET that this node proposed */
};

void registry_tick(struct worker *w, uint64_t now_ns);
void registry_relay_soon(struct worker *w); /* a link came up */
/* At the leader of partition 0: the rows as applied are those that its next entry will see. */
bool registry_is_settled(const struct group *g);
bool registry_before_propose(struct group *g, struct request *r, struct kv_buf *argument); /* of OWNERSET */
/* group_op.answer of OWNERGET and MAYBEGIN. */
void registry_get(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply);
void registry_may_begin(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply);
#endif
