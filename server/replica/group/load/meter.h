#ifndef SERVER_REPLICA_GROUP_LOAD_METER_H
#define SERVER_REPLICA_GROUP_LOAD_METER_H
#include "client/base/map.h"
#include "server/core/sketch.h"

/* The rates and hot keys of the requests that this node coordinates. These are the requests of AP keyspaces, which each
 * of several replicas sees as reads and writes, and the transactions of two-phase batches, whose keys and writes no
 * replica counts (load.h). A meter counts such a request once, under its first key, so the meters of all nodes add up.
 *
 * Meters are for operators, through KVSTATUS and KVHOT. Nothing is decided by them. */
struct worker;

struct meter_partition {
    uint32_t id, keyspace, range_epoch;
};

struct meter { /* A meter exists only while its partition has such requests. */
    struct meter_partition partition;
    double reads, writes; /* These decay like the weights in `hot`; meter_seconds() turns them into rates. */
    struct sketch hot;    /* The sketch holds encoded keys. */
    /* private */
    double seconds;
    uint32_t requests_to_sample;
};

struct meters { /* All zero is empty. */
    struct kv_map by_partition;
    uint64_t counted; /* All meters have counted this many requests since the last decay. */
    uint32_t gap;     /* One request in this many is sampled, to take about LOAD_SAMPLES_MAX samples a second. */
    uint64_t random;
};

/* Counts one request, unless memory runs out. `key` is encoded, or empty for a scan, which has no key. */
void meter_count(struct worker *w, struct meter_partition partition, struct kv_slice key, bool is_write);
void meters_decay(struct meters *all, double seconds); /* `seconds` have passed since the last call. */
void meters_free(struct meters *all);

/* Returns each meter once, and then nullptr. *cursor begins at 0. */
const struct meter *meter_next(const struct worker *w, uint32_t *cursor);
/* Returns the time by which the meter's counts, and the weights of its hot keys, are divided to give rates. */
double meter_seconds(const struct worker *w, const struct meter *m);
#endif
