#ifndef SERVER_SNAPSHOT_STRAY_SEARCH_H
#define SERVER_SNAPSHOT_STRAY_SEARCH_H
#include "server/replica/group/group.h"

/* The part of the scrub that finds strays (commands/strays.h) in a partition that this node leads, and sets them aside.
 * Strays begin with a listed label, so the search takes a few seeks for each label and reads no other key. */
struct stray_search {    /* zero: at its start */
    uint32_t place;      /* counts through the ranges of all labels */
    struct row_key next; /* within that range; empty: its start */
    uint64_t strays;     /* found so far */
    uint64_t set_aside;  /* keys found so far that have the name of a former stray */
};

/* Returns whether the partition holds keys of a default group. */
bool stray_search_applies(const struct group *g);
/* Takes one bounded step. False: the search has ended. */
bool stray_search_step(struct stray_search *s, struct group *g);
#endif
