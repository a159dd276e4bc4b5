#ifndef SERVER_AP_CENSUS_H
#define SERVER_AP_CENSUS_H
#include "server/core/node.h"

/* The *census* counts the live keys of the AP partitions that this node owns, for operators. It reads the rows in the
 * background, so it costs writes nothing, and its figures lag. It runs only for a minute after somebody has asked for
 * the node's status. */
struct ap;

struct ap_census {
    uint64_t wanted_until_ns;         /* The census runs until this time, which is 0 while it does not run. */
    uint64_t begun_ns, rest_until_ns; /* The current round began at the first time, which is 0 between rounds. */
    struct kv_key next;               /* The round has read all rows before this key. */
    uint64_t shard_serial;            /* This identifies the shard that is being counted. */
    uint64_t keys, bytes;             /* These totals cover the rows of that shard that have been read so far. */
};

struct ap_census_result {
    uint32_t partition, keyspace;
    uint64_t keys, bytes;
};

void ap_census_want(struct worker *w);
void ap_census_tick(struct ap *ap, uint64_t now_ns);
/* Gives the figures of each partition that has been counted, and then returns false. *cursor begins at 0. */
bool ap_census_next(const struct worker *w, uint32_t *cursor, struct ap_census_result *out);
#endif
