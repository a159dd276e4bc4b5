#ifndef SERVER_ADMIN_MONITOR_HISTORY_H
#define SERVER_ADMIN_MONITOR_HISTORY_H
#include "client/base/json.h"
#include "server/protocol/admin/status.h"
#include "server/protocol/gateway/traffic.h"

/* A node's load in the last hour: a ring in memory, which a restart empties. Samples end on a fixed grid, so that those
 * of several nodes can be added up by their age. */
enum { HISTORY_INTERVAL_MS = 10000, HISTORY_SAMPLES = 360 };

struct history_counters {                                    /* modulo 2^32: only differences matter */
    uint32_t latency[TRAFFIC_WRITE + 1][TRAFFIC_BOUNDS + 1]; /* requests of all protocols, by kind and bucket */
    uint32_t failures, cpu_ms, uptime_ms;
};

struct history_sample {
    uint64_t end_ns;
    uint64_t free_bytes;          /* at its end; may be STATUS_UNKNOWN */
    struct history_counters rise; /* since the sample before */
    uint32_t nodes;               /* This node and those to which it had a link at the end. */
};

struct history { /* all zero is empty */
    uint64_t next_ns;
    uint64_t count; /* ever taken; sample i is ring[i % HISTORY_SAMPLES] */
    struct history_counters totals;
    struct history_sample ring[HISTORY_SAMPLES];
};

void history_record(struct history *h, const struct node_status *s, uint64_t now_ns); /* if a sample is due */
void history_json(const struct history *h, uint64_t now_ns, struct kv_json *j);       /* members of the open object */
/* In how many milliseconds the disk is full, at the slowest of its rates in the last three spans of five minutes.
 * UINT64_MAX: free space did not fall in all three, so a single large file predicts nothing. */
uint64_t history_disk_full_in_ms(const struct history *h);
#endif
