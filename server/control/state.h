#ifndef SERVER_CONTROL_STATE_H
#define SERVER_CONTROL_STATE_H
#include "server/control/gather.h"
#include "server/control/registry.h"
#include "server/core/node.h"

/* A partition that was split by load. It keeps its id through that, and through a join that undoes it. */
struct load_split {
    uint32_t partition;
    uint32_t undone_count; /* splits in a row that a join has undone */
    bool is_undone;        /* the last one is */
    uint64_t ns;           /* of that split, or else of its join; 0: the entry is free */
};
enum { LOAD_SPLITS_MAX = 256 };

/* The state of control/: worker.control. */
struct control {
    struct merge *merges;             /* driven from here (merge.c) */
    struct jobs *placements;          /* changes of placement that it runs while it leads partition 0 (jobs.h) */
    uint64_t coordinate_ns; /* not before this (coordinator.c), */
    bool coordinates_soon;  /* but for replicas: there is room for another move */
    uint64_t place_ns;      /* likewise (place.c) */
    uint64_t placed;        /* all partitions of keyspaces are there as of this state of partition 0; 0: to be looked at */
    uint32_t first_own_keyspace; /* those from this id on were created in its term; 0: it does not lead */
    /* [n]: when more than n nodes were last out of reach in that term, or it began */
    uint64_t unlinked_ns[(KV_REPLICAS_MAX + 1) / 2];

    uint64_t give_up_ns; /* no successor is offered before this (give_up.c) */

    struct registry registry;
    struct gather gather;

    struct load_split load_splits[LOAD_SPLITS_MAX]; /* the latest ones (shape.c) */

    /* regrow.c */
    uint64_t regrow_ns; /* no look before this */
    uint32_t regrowing; /* open requests */

    bool is_releasing; /* numbers.c has a request open */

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
