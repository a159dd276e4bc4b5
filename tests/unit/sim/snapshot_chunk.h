#ifndef TESTS_UNIT_SIM_SNAPSHOT_CHUNK_H
#define TESTS_UNIT_SIM_SNAPSHOT_CHUNK_H
#include "server/replica/group/group.h"
#include "server/replica/snapshot/transfer.h"

/* Delivers the first four bytes of a snapshot of `size` bytes to `follower`, as if `leader` had sent them. */
static inline void receive_first_chunk(struct group *follower, const struct group *leader, uint64_t index,
                                       uint64_t size)
{
    struct kv_buf descriptor = {0};
    raft_term term = raft_term_now(leader->raft);
    descriptor_encode(&follower->descriptor, &descriptor);
    transfer_receive(follower->w, leader->w->node_id,
                     &(struct peer_snapshot){.group = follower->id,
                                             .from = leader->replica,
                                             .to = follower->replica,
                                             .id = 7,
                                             .term = term,
                                             .index = index,
                                             .index_term = term,
                                             .descriptor = kv_buf_slice(&descriptor),
                                             .size = size,
                                             .data = kv_str("rows")});
    kv_buf_free(&descriptor);
}

#endif
