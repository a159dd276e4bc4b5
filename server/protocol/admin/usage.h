#ifndef SERVER_ADMIN_USAGE_H
#define SERVER_ADMIN_USAGE_H
#include "server/core/node.h"

/* What a node uses and does. */

struct process_usage { /* zero where the system does not tell */
    uint64_t resident_bytes;
    uint64_t own_bytes; /* without mapped files */
    double user_seconds, system_seconds;
    uint64_t log_lines_dropped;
};
struct process_usage process_usage(void);

struct store_stats node_store_stats(const struct worker *w);

struct node_reads {
    uint64_t of[KV_LEVEL_ANY + 1], rounds, sent;
};
struct node_reads node_reads(const struct worker *w);

struct node_served {
    uint64_t reads, writes;
};
struct node_served node_served(const struct worker *w);
#endif
