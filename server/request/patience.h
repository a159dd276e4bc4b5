#ifndef SERVER_REQUEST_PATIENCE_H
#define SERVER_REQUEST_PATIENCE_H
#include "server/core/node.h"

/* A Redis client can neither choose a deadline nor repeat a write safely. So its request is *patient*, and so are the
 * subrequests, the transaction and the commit that serve it. They go on waiting beyond their deadlines
 *
 *   (1) after a pause of this process, as if they had begun when it resumed;
 *   (2) while this node is out of touch, until it is back or cut off (reach.h);
 *   (3) while their partition has a majority within reach, but no leader;
 *   (4) while another node reports that it is busy, since that postpones an election (node/lag.c);
 *   (5) for a few seconds after (1), (3) or (4), or after a link was lost, until abandoned locks are recovered.
 *
 * They do not wait for a partition that has lost its majority, nor longer than a few times resp.deadline, nor until a
 * write's dedup record may be gone. Nor does a write whose client has left. Once reach_is_lost(), they fail at once. */
struct partition;

struct node_patience { /* routing.patience */
    uint64_t looked_ns, resumed_ns;
    uint64_t disturbed_ns;         /* The last cause of (5) was seen at this time, or it is 0. */
    uint64_t lag_ns, lag_noted_ns; /* This much lag was reported without a break, and most recently at that time. */
    uint32_t link_count;
};

void patience_tick(struct worker *w, uint64_t now_ns);
void patience_note_lag(struct worker *w, uint64_t lag_ns, uint64_t now_ns); /* A node has been busy for so much more. */
/* Returns whether work that has been patient since `since_ns` may go on waiting. A time of 0 means that it is not
 * patient. `p` is the partition that it waits for, or NULL if that is not known. */
bool patience_lasts(struct worker *w, const struct partition *p, uint64_t since_ns);
bool patience_was_paused(struct worker *w, uint64_t since_ns); /* Tests only (1). */
#endif
