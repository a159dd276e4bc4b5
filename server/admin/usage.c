#include "server/admin/usage.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "server/cluster/keyspaces.h"
#include "server/expiry/expiry.h"
#include "server/group/group.h"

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
                                  .own_bytes = (pages - shared) * page,
                                  .user_seconds = (double)used.ru_utime.tv_sec + (double)used.ru_utime.tv_usec / 1e6,
                                  .system_seconds = (double)used.ru_stime.tv_sec + (double)used.ru_stime.tv_usec / 1e6};
}

struct store_stats node_store_stats(const struct worker *w)
{
    struct store_stats st;
    store_stats(w->store, &st);
    for (uint32_t k = 1; k < siblings_count(w); k++) {
        const struct store_stats *x = &siblings_state(w, k)->stats;
        st.log_bytes += x->log_bytes;
        st.checkpoint_bytes += x->checkpoint_bytes;
        st.memtable_bytes += x->memtable_bytes;
        st.frozen_bytes += x->frozen_bytes;
        st.checkpoints += x->checkpoints;
        st.syncs += x->syncs;
        st.appends += x->appends;
        st.cold_reads += x->cold_reads;
    }
    return st;
}

struct node_reads node_reads(const struct worker *w)
{
    struct node_reads r = {.rounds = w->replicas->read_rounds};
    memcpy(r.served, w->replicas->loads.served, sizeof r.served);
    memcpy(r.of, w->replicas->reads, sizeof r.of);
    for (uint32_t k = 1; k < siblings_count(w); k++) {
        r.rounds += siblings_state(w, k)->read_rounds;
        for (int kind = 0; kind < 2; kind++) r.served[kind] += siblings_state(w, k)->served[kind];
        for (int level = 0; level <= KV_LEVEL_ANY; level++) r.of[level] += siblings_state(w, k)->reads[level];
    }
    return r;
}

static void count_add(struct key_count *sum, uint64_t keys, uint64_t expiring)
{
    sum->keys += keys;
    sum->expiring += expiring;
}

void worker_census(const struct worker *w, struct key_census *sum)
{
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    sum->expired += w->expiry->expired_keys;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) {
        const struct group *g = v;
        const struct kv_keyspace *k = keyspaces_find(w, g->descriptor.keyspace);
        uint32_t database = k == NULL ? 0 : kv_database_number(k->name);
        if (database == 0 && g->descriptor.keyspace != KV_KEYSPACE_DEFAULT) continue;
        struct store_tally t = store_tally(w->store, g->id);
        count_add(&sum->held[database], t.keys, t.expiring);
        if (database == 0 && group_leads(g)) count_add(&sum->led, t.keys, t.expiring);
    }
}

struct key_census node_census(const struct worker *w)
{
    struct key_census sum = {0};
    worker_census(w, &sum);
    for (uint32_t k = 1; k < siblings_count(w); k++) {
        const struct key_census *x = &siblings_state(w, k)->census;
        sum.expired += x->expired;
        count_add(&sum.led, x->led.keys, x->led.expiring);
        for (int i = 0; i < KV_DATABASE_MAX + 1; i++) count_add(&sum.held[i], x->held[i].keys, x->held[i].expiring);
    }
    return sum;
}
