#ifndef SERVER_CONTROL_STATE_H
#define SERVER_CONTROL_STATE_H
#include "server/core/node.h"

/* The state of control/: worker.control. */
struct control {
    struct merge *merges;               /* driven from here (merge.c) */
    struct jobs *placements;          /* changes of placement that it runs while it leads partition 0 (jobs.h) */
    uint64_t coordinate_ns; /* not before this (coordinator.c), */
    bool coordinates_soon;  /* but for replicas: there is room for another move */
    uint64_t place_ns;      /* likewise (place.c) */
    uint64_t placed;        /* all partitions of keyspaces are there as of this state of partition 0; 0: to be looked at */

    /* regrow.c */
    uint64_t regrow_ns; /* no look before this */
    uint32_t regrowing; /* open requests */

    /* register.c */
    uint64_t seed_ns; /* not asked for the first rows before this */
    bool seeding;
    uint64_t say_ns; /* partition 0 is not asked to write down what this node is before this */
    bool is_saying;
};

/* Writes the first rows where this node leads partition 0, and what is new to the disk; has the rows say with which roles
 * this node was started, where it stands and how much it holds. */
void nodes_tick(struct worker *w);
/* split.c: KVSPLIT key: an id from partition 0, then SPLIT in the key's partition. */
void split_start(struct request *r);
#endif
