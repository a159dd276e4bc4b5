#include "server/core/resources.h"

#include <inttypes.h>
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "client/base/text.h"
#include "server/core/budget.h"

enum {
    FILES_PER_PROCESS = 48,   /* standard streams, listeners, key files, connections on probation */
    FILES_PER_STORE = 40,     /* event loop, LMDB, snapshots, spare log segments */
    FILES_PER_PEER = 5,       /* a link and a keepalive each way, and one that is being replaced */
    FILES_PER_THREAD = 6,     /* the event loop of an I/O thread */
    MEMORY_DEFAULT_SHARE = 4, /* a quarter; the page cache needs the rest */
    MEMORY_RESERVE_SHARE = 8, /* is never counted as spare */
};
enum {
    THREADS_CORES_MIN = 4, /* with fewer, checkpoints and the kernel need the rest */
    THREADS_FILES_MIN = 1024,
    WORKERS_DEFAULT_MAX = 8, /* by then the state thread is the limit */
};
#define MIB(n)             ((uint64_t)(n) << 20)
#define MEMORY_MIN         MIB(32)
#define STORE_BYTES        MIB(40)   /* mostly pages that a transaction has changed before its last group */
#define MEMORY_DEFAULT_MAX MIB(2048) /* more would lengthen the log that a restart replays */

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* The number that is word `index` of a file of a cgroup. UINT64_MAX: none, as for "max" or "-1". */
static uint64_t number_in_file(const char *directory, const char *name, uint32_t index)
{
    char path[PATH_MAX + 32], text[64] = "", *rest = text, *word = NULL;
    uint64_t number = 0;
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    FILE *f = fopen(path, "re");
    if (f == NULL) return UINT64_MAX;
    if (fgets(text, sizeof text, f) == NULL) rest = NULL;
    fclose(f);
    for (uint32_t i = 0; i <= index; i++) word = strsep(&rest, " \n");
    return word != NULL && kv_parse_u64(kv_str(word), &number) ? number : UINT64_MAX;
}

typedef uint64_t cgroup_limit(const char *directory, bool is_version_2);

static uint64_t memory_limit(const char *directory, bool is_version_2)
{
    return number_in_file(directory, is_version_2 ? "memory.max" : "memory.limit_in_bytes", 0);
}

static uint64_t cores_limit(const char *directory, bool is_version_2)
{
    uint64_t quota_us = number_in_file(directory, is_version_2 ? "cpu.max" : "cpu.cfs_quota_us", 0);
    uint64_t period_us = number_in_file(directory, is_version_2 ? "cpu.max" : "cpu.cfs_period_us", is_version_2);
    if (quota_us == UINT64_MAX || period_us == UINT64_MAX || period_us == 0) return UINT64_MAX;
    return quota_us < period_us ? 1 : quota_us / period_us;
}

/* The number behind `name` at the start of a line. 0: none. */
static uint64_t field_in_file(const char *directory, const char *file, const char *name)
{
    char path[PATH_MAX + 32], line[128];
    uint64_t number = 0;
    (void)snprintf(path, sizeof path, "%s/%s", directory, file);
    FILE *f = fopen(path, "re");
    if (f == NULL) return 0;
    while (fgets(line, sizeof line, f) != NULL) {
        char *rest = line;
        if (strcmp(strsep(&rest, " "), name) != 0 || rest == NULL) continue;
        rest += strspn(rest, " ");
        if (!kv_parse_u64(kv_slice(rest, strcspn(rest, " \n")), &number)) number = 0;
        break;
    }
    fclose(f);
    return number;
}

static uint64_t spare_of(uint64_t total_bytes, uint64_t available_bytes)
{
    return available_bytes - smaller(total_bytes / MEMORY_RESERVE_SHARE, available_bytes);
}

/* The kernel takes cached files back when it needs their memory. It throttles a cgroup above memory.high. */
static uint64_t spare_limit(const char *directory, bool is_version_2)
{
    uint64_t limit = memory_limit(directory, is_version_2);
    if (is_version_2) limit = smaller(limit, number_in_file(directory, "memory.high", 0));
    if (limit >= UINT64_MAX / 4) return UINT64_MAX; /* version 1 has no word for that */
    uint64_t used = number_in_file(directory, is_version_2 ? "memory.current" : "memory.usage_in_bytes", 0);
    uint64_t files = field_in_file(directory, "memory.stat", is_version_2 ? "active_file" : "total_active_file") +
                     field_in_file(directory, "memory.stat", is_version_2 ? "inactive_file" : "total_inactive_file");
    return spare_of(limit, limit - smaller(used - smaller(files, used), limit));
}

/* `controllers` is a list such as "cpu,cpuacct". */
static bool has_controller(char *controllers, const char *wanted)
{
    while (controllers != NULL)
        if (strcmp(strsep(&controllers, ","), wanted) == 0) return true;
    return false;
}

/* The lowest limit of the process's cgroups and their ancestors. */
static uint64_t cgroup_least(const char *membership, const char *mount, const char *controller, cgroup_limit *limit_of)
{
    uint64_t limit = UINT64_MAX;
    char line[PATH_MAX], directory[PATH_MAX]; /* id:controllers:path */
    FILE *f = fopen(membership, "re");
    if (f == NULL) return limit;
    while (fgets(line, sizeof line, f) != NULL) {
        char *group = line;
        bool is_version_2 = strcmp(strsep(&group, ":"), "0") == 0;
        char *controllers = strsep(&group, ":");
        if (group == NULL || !(is_version_2 || has_controller(controllers, controller))) continue;
        for (char *end = group + strcspn(group, "\n"); end != NULL; end = strrchr(group, '/')) {
            *end = '\0';
            int size = snprintf(directory, sizeof directory, "%s/%s%s", mount, is_version_2 ? "" : controller, group);
            if (size > 0 && (size_t)size < sizeof directory) limit = smaller(limit, limit_of(directory, is_version_2));
        }
    }
    fclose(f);
    return limit;
}

uint64_t resources_cgroup_memory(const char *membership, const char *mount)
{
    return cgroup_least(membership, mount, "memory", memory_limit);
}

uint64_t resources_cgroup_cores(const char *membership, const char *mount)
{
    return cgroup_least(membership, mount, "cpu", cores_limit);
}

uint64_t resources_spare_in(const char *proc, const char *membership, const char *mount)
{
    uint64_t machine = spare_of(field_in_file(proc, "meminfo", "MemTotal:") << 10,
                                field_in_file(proc, "meminfo", "MemAvailable:") << 10);
    return smaller(machine, cgroup_least(membership, mount, "memory", spare_limit));
}

uint64_t resources_spare_bytes(void)
{
    struct rlimit data, space;
    bool is_unlimited = getrlimit(RLIMIT_DATA, &data) == 0 && data.rlim_cur == RLIM_INFINITY &&
                        getrlimit(RLIMIT_AS, &space) == 0 && space.rlim_cur == RLIM_INFINITY;
    return is_unlimited ? resources_spare_in("/proc", "/proc/self/cgroup", "/sys/fs/cgroup") : 0;
}

bool resources_can_allocate(size_t bytes)
{
    void *memory = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    return memory != MAP_FAILED && munmap(memory, bytes) == 0;
}

/* libuv counts a cgroup's quota only from 1.49 on. */
static uint64_t cores_detect(void)
{
    cpu_set_t allowed;
    long count = sched_getaffinity(0, sizeof allowed, &allowed) == 0 ? CPU_COUNT(&allowed) : CPU_SETSIZE;
    return smaller((uint64_t)count, resources_cgroup_cores("/proc/self/cgroup", "/sys/fs/cgroup"));
}

struct resources resources_detect(void)
{
    struct resources r = {.files = UINT64_MAX,
                          .cores = cores_detect(),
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

void resources_fit_workers(struct config *c, struct resources granted)
{
    if (c->workers != 0) return;
    bool has_room = granted.cores >= THREADS_CORES_MIN && granted.files >= THREADS_FILES_MIN;
    c->workers = has_room ? smaller(granted.cores * 3 / 4, WORKERS_DEFAULT_MAX) : 1;
}

enum kv_err resources_fit_files(struct config *c, uint64_t files, char *why, size_t why_size)
{
    uint64_t needed = FILES_PER_PROCESS + FILES_PER_STORE + (c->workers > 1 ? c->workers - 1 : 0) * FILES_PER_THREAD;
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
