#ifndef SIM_ARCHIVE_CHUNKS_H
#define SIM_ARCHIVE_CHUNKS_H
#include "tests/sim/workloads/workload_plugin.h"
#include "tools/recovery/archive/link.h"

/* Checks a whole archive for what a restore to a random moment would seldom show:
 * (1) No record of the keyspace is archived after its moment was called complete.
 * (2) Each restart point gives the same catalog, and the same locks of the keyspace, as the base before it. */
void archive_chunks_check(struct workload_context *x, struct archive_link *l, uint32_t keyspace);
#endif
