#ifndef SERVER_SNAPSHOT_UNOWNED_H
#define SERVER_SNAPSHOT_UNOWNED_H
#include "server/core/node.h"

/* The part of the scrub that finds rows without an owner, which earlier releases could leave. Every storage.scrub a
 * node walks through all keys of its store, one step a tick:
 *
 *   outside every replica's range   rows are counted and deleted, here alone. store_owner() decides, at the moment of
 *                                   the deletion. AP rows are not touched: only handoff and purge remove them
 *   in a partition that it leads    elements without an owner are counted, and deleted through the log (orphans.h);
 *                                   keys in the wrong group of a list keyspace are set aside (stray_search.h)
 *
 * What it cannot remove is store_stats.unowned_rows, which doctor reports. */
void unowned_tick(struct worker *w, uint64_t now_ns);
struct applying;
void unowned_observe(const struct applying *a); /* every entry, before its effects are stored */
void unowned_drop(struct worker *w); /* after store_close() */
#endif
