#include "server/protocol/admin/usage.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "client/env/env_uv_stderr.h"
#include "server/replica/group/group.h"

struct process_usage process_usage(void)
{
    char line[128] = "", *at = line; /* "size resident shared ...", in pages */
    struct rusage used = {0};
    FILE *f = fopen("/proc/self/statm", "re");
    if (f != NULL && fgets(line, sizeof line, f) == NULL) line[0] = '\0';
    if (f != NULL) fclose(f);
    (void)strtoull(line, &at, 10);
    uint64_t pages = strtoull(at, &at, 10), shared = strtoull(at, &at, 10), page = (uint64_t)sysconf(_SC_PAGESIZE);
    (void)getrusage(RUSAGE_SELF, &used);
    return (struct process_usage){.resident_bytes = pages * page,
                                  .log_lines_dropped = env_stderr_dropped(),
                                  .own_bytes = (pages - shared) * page,
                                  .user_seconds = (double)used.ru_utime.tv_sec + (double)used.ru_utime.tv_usec / 1e6,
                                  .system_seconds = (double)used.ru_stime.tv_sec + (double)used.ru_stime.tv_usec / 1e6};
}

struct store_stats node_store_stats(const struct worker *w)
{
    struct store_stats st;
    store_stats(w->store, &st);
    return st;
}

struct node_reads node_reads(const struct worker *w)
{
    struct node_reads r = {.rounds = w->replicas->read_rounds, .sent = w->reads_sent};
    memcpy(r.of, w->replicas->reads, sizeof r.of);
    return r;
}

struct node_served node_served(const struct worker *w)
{
    return (struct node_served){w->replicas->loads.served[LOAD_READ], w->replicas->loads.served[LOAD_WRITE]};
}
