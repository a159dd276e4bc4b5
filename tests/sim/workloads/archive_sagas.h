#ifndef SIM_ARCHIVE_SAGAS_H
#define SIM_ARCHIVE_SAGAS_H
#include "tests/sim/workloads/workload_plugin.h"
#include "tools/recovery/archive/replay.h"

/* The sagas of archive_workload.c. Each step of saga N increments a counter of its own, in another partition. */
enum { ARCHIVE_SAGAS_MAX = 16 };

/* Encodes the job for JOBOPEN. */
void archive_saga_encode(uint32_t keyspace, uint32_t number, struct kv_buf *out);
/* Resumes the sagas of keyspace `source` that are open at the replay's moment in `copy`, as kvctl does, and waits for
 * them. Then every saga must have run each step once, or none. `l` has a client of the copy. */
enum kv_err archive_sagas_check(struct workload_context *x, struct archive_link *l, struct replay *r, uint32_t source,
                                uint32_t copy);
#endif
