#ifndef SERVER_REQUEST_REACH_H
#define SERVER_REQUEST_REACH_H
#include "server/core/node.h"

/* Whether this node can serve CP keyspaces at all, judged by its links. It decides who waits and who is sent to another
 * node, never what is read or written.
 *
 *   in touch --no majority of partition 0, nor of any partition of `default`--> out of touch --resp.deadline--> cut off
 *
 * Any such majority puts it back in touch. A node starts out of touch. */
struct partition;

#define REACH_SHUNNED                                                                                                  \
    "the other nodes refuse this one, as if it had been removed; next: kvctl node list, asking another node"
#define REACH_NO_MAJORITY "no contact with a leader, or with a majority, of the partition"
#define REACH_DISK_FAILED "this node's disk failed; ask another node"

enum reach_state { REACH_OUT_OF_TOUCH, REACH_CUT_OFF, REACH_IN_TOUCH };
struct node_reach { /* routing.reach */
    enum reach_state state;
    uint64_t lost_ns; /* since when it is not in touch; 0: it is, or it has not looked yet */
    bool is_main_side;
};

void reach_tick(struct worker *w, uint64_t now_ns);
enum reach_state reach_state(const struct worker *w); /* as of the last tick */
bool reach_has_majority(const struct worker *w, const struct partition *p);
/* Tests whether the partition has had no majority within reach for resp.deadline. Nothing waits for it from then on. */
bool reach_is_lost(const struct worker *w, const struct partition *p);
/* It is an AP keyspace, or this node reaches a majority of one of its partitions. */
bool reach_serves(const struct worker *w, uint32_t keyspace);
/* Both sides of a split may be in touch, but at most one is the main side: that with a majority of every partition of
 * `default`, or else of some and of the nodes. Partition 0 breaks a tie of nodes. */
bool reach_is_main_side(const struct worker *w);   /* as of the last tick */
const char *reach_why_not(const struct worker *w); /* for the error of a node that is not in touch */
#endif
