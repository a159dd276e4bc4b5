#include "server/core/resources.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#include "client/base/text.h"
#include "server/core/budget.h"

enum {
    FILES_PER_PROCESS = 48,   /* standard streams, listeners, key files, connections on probation */
    FILES_PER_STORE = 40,     /* event loop, LMDB, snapshots, spare log segments */
    FILES_PER_PEER = 5,       /* a link and a keepalive each way, and one that is being replaced */
    MEMORY_DEFAULT_SHARE = 4, /* a quarter; the page cache needs the rest */
};
#define MIB(n)             ((uint64_t)(n) << 20)
#define MEMORY_MIN         MIB(32)
#define STORE_BYTES        MIB(40)   /* mostly pages that a transaction has changed before its last group */
#define MEMORY_DEFAULT_MAX MIB(2048) /* more would lengthen the log that a restart replays */

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t limit_in_file(const char *path)
{
    char text[32];
    uint64_t limit = 0;
    FILE *f = fopen(path, "re");
    if (f == NULL) return UINT64_MAX;
    bool is_number = fgets(text, sizeof text, f) != NULL && kv_parse_u64(kv_slice(text, strcspn(text, "\n")), &limit);
    fclose(f);
    return is_number ? limit : UINT64_MAX;
}

/* Shortens `group` on the way up. */
static uint64_t limit_of_ancestors(const char *mount, char *group, bool is_version_2)
{
    uint64_t limit = UINT64_MAX;
    for (char *end = group + strcspn(group, "\n"); end != NULL; end = strrchr(group, '/')) {
        char path[PATH_MAX];
        *end = '\0';
        int size = snprintf(path, sizeof path, is_version_2 ? "%s%s/memory.max" : "%s/memory%s/memory.limit_in_bytes",
                            mount, group);
        if (size > 0 && (size_t)size < sizeof path) limit = smaller(limit, limit_in_file(path));
    }
    return limit;
}

uint64_t resources_cgroup_memory(const char *membership, const char *mount)
{
    uint64_t limit = UINT64_MAX;
    char line[PATH_MAX]; /* id:controllers:path */
    FILE *f = fopen(membership, "re");
    if (f == NULL) return limit;
    while (fgets(line, sizeof line, f) != NULL) {
        char *group = strchr(line, '/');
        bool is_version_2 = strncmp(line, "0::", 3) == 0;
        if (group != NULL && (is_version_2 || strstr(line, ":memory:") != NULL))
            limit = smaller(limit, limit_of_ancestors(mount, group, is_version_2));
    }
    fclose(f);
    return limit;
}

struct resources resources_detect(void)
{
    struct resources r = {.files = UINT64_MAX,
                          .memory_bytes = resources_cgroup_memory("/proc/self/cgroup", "/sys/fs/cgroup")};
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        r.files = limit.rlim_cur;
        limit.rlim_cur = limit.rlim_max;
        if (setrlimit(RLIMIT_NOFILE, &limit) == 0) r.files = limit.rlim_max;
    }
    if (getrlimit(RLIMIT_DATA, &limit) == 0) r.memory_bytes = smaller(r.memory_bytes, limit.rlim_cur);
    long pages = sysconf(_SC_PHYS_PAGES);
    if (pages > 0) r.memory_bytes = smaller(r.memory_bytes, (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE));
    return r;
}

enum kv_err resources_fit_files(struct config *c, uint64_t files, char *why, size_t why_size)
{
    uint64_t needed = FILES_PER_PROCESS + FILES_PER_STORE;
    if (files < 2 * needed) {
        snprintf(why, why_size,
                 "the limit on open files is %" PRIu64 ", and kvd needs at least %" PRIu64
                 "; next: raise it (ulimit -n)",
                 files, 2 * needed);
        return KV_NO_FILES;
    }
    uint64_t log_bytes = c->raft_log_keep + c->storage_memtable + MIB(256); /* all segments stay open */
    uint64_t wanted = needed + (uint64_t)CONFIG_NODES_MAX * FILES_PER_PEER + log_bytes / c->storage_segment_max;
    c->connections_max = smaller(c->connections_max, files - smaller(wanted, files / 4 * 3));
    return KV_OK;
}

void resources_fit_memory(struct config *c, uint64_t memory_bytes)
{
    if (c->memory == 0) c->memory = smaller(memory_bytes / MEMORY_DEFAULT_SHARE, MEMORY_DEFAULT_MAX);
    if (c->memory < MEMORY_MIN) c->memory = MEMORY_MIN;
    c->client_memory = budget_limit(c);
    if (c->places[CONFIG_ROW_storage_memtable] == CONFIG_PLACE_DEFAULT) c->storage_memtable = c->memory / 8 * 3;
    if (c->places[CONFIG_ROW_storage_log_cache] == CONFIG_PLACE_DEFAULT)
        c->storage_log_cache = smaller(c->storage_log_cache, c->memory / 16);
}

uint64_t resources_transaction_bytes(const struct config *c)
{
    return c->memory / 4;
}

uint64_t resources_row_cache_bytes(const struct config *c)
{
    uint64_t memtables = c->storage_memtable / 8 * 9; /* with the spare one */
    uint64_t others = memtables + resources_transaction_bytes(c) + c->storage_log_cache + STORE_BYTES;
    uint64_t left = (c->memory - smaller(others, c->memory)) / 9 * 8; /* two filters of heads take the rest */
    return left < c->memory / 16 ? c->memory / 16 : smaller(left, c->memory / 4);
}
