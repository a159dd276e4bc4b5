#ifndef SERVER_CORE_RESOURCES_H
#define SERVER_CORE_RESOURCES_H
#include "server/core/config.h"

/* Fits the configuration to what the operating system grants the process. */
struct resources {
    uint64_t files;        /* open file descriptors */
    uint64_t memory_bytes; /* the least of physical memory, cgroup limits and RLIMIT_DATA */
    uint64_t cores;        /* the lesser of its affinity mask and its cgroups' quotas */
};

/* Also raises the soft limit on open files to the hard one. */
struct resources resources_detect(void);
/* The lowest memory limit of the cgroups named in `membership` (as /proc/self/cgroup) and of their ancestors, in a
 * version 1 or 2 hierarchy mounted under `mount`. UINT64_MAX: none. */
uint64_t resources_cgroup_memory(const char *membership, const char *mount);
uint64_t resources_cgroup_cores(const char *membership, const char *mount); /* likewise; whole cores, at least 1 */
/* The memory that the machine and the process's cgroups could give now, cached files included, less an eighth of their
 * size. 0 if that is unknown, or under a limit of `ulimit -d` or `-v`. */
uint64_t resources_spare_bytes(void);
uint64_t resources_spare_in(const char *proc, const char *membership, const char *mount); /* from other files */
bool resources_can_allocate(size_t bytes); /* Asks the kernel, which refuses under `ulimit -d` or strict overcommit. */

void resources_fit_workers(struct config *c, struct resources granted); /* resolves `workers: 0`; call it first */
/* Lowers limit.connections until clients cannot take the descriptors that storage and peers need.
 * KV_NO_FILES, explained in `why`: there are too few to run at all. */
enum kv_err resources_fit_files(struct config *c, uint64_t files, char *why, size_t why_size);
/* Resolves `memory: 0`, and derives storage.memtable, storage.log_cache and limit.client_memory from it unless they
 * were given. */
void resources_fit_memory(struct config *c, uint64_t memory_bytes);
/* Shares of `memory`. The row cache gets what the others leave, within bounds. */
uint64_t resources_transaction_bytes(const struct config *c);
uint64_t resources_row_cache_bytes(const struct config *c);
#endif
