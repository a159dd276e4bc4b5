#ifndef SERVER_GATEWAY_TRAFFIC_H
#define SERVER_GATEWAY_TRAFFIC_H
#include "server/protocol/gateway/gate.h"

/* Counts the requests of this node's clients, for /metrics, INFO and SLOWLOG. What other nodes forward is counted where
 * it came in, so sums over nodes are right. A request's time runs from reading its bytes to having its reply. */
enum traffic_protocol { TRAFFIC_NATIVE, TRAFFIC_RESP, TRAFFIC_HTTP, TRAFFIC_PROTOCOLS };
enum traffic_kind {
    TRAFFIC_READ,
    TRAFFIC_WRITE,
    TRAFFIC_OTHER,
    TRAFFIC_KINDS
}; /* other: administration, and waiting */
enum traffic_outcome { TRAFFIC_COMMITTED, TRAFFIC_ABORTED, TRAFFIC_FAILED, TRAFFIC_UNCERTAIN, TRAFFIC_OUTCOMES };
enum {
    TRAFFIC_BOUNDS = 17,
    TRAFFIC_ERRORS = 128,         /* codes of enum kv_err */
    TRAFFIC_LOCAL_COMMANDS = 128, /* rows of resp_commands */
    TRAFFIC_INFO_STATS = 32,      /* fields of INFO's section Stats */
    SLOWLOG_ENTRIES = 128,
    SLOWLOG_KEY_BYTES = 38
};
extern const uint64_t traffic_bounds_ns[TRAFFIC_BOUNDS];

struct traffic_histogram {
    uint64_t counts[TRAFFIC_BOUNDS + 1]; /* not cumulative; the last is above all bounds */
    uint64_t sum_ns;
};

struct traffic_command {
    uint64_t calls, total_ns;
    uint64_t rejected, failed; /* by a right or a limit; otherwise */
};

struct slowlog_entry { /* values are never kept */
    uint64_t id, wall_ms, took_ns;
    enum kv_op op;
    uint32_t arg_count, key_size; /* key_size: of the whole first argument */
    uint8_t key[SLOWLOG_KEY_BYTES];
    struct env_addr peer;
};

struct traffic {
    struct traffic_histogram latency[TRAFFIC_PROTOCOLS][TRAFFIC_KINDS];
    struct traffic_command commands[KV_OP_CODE_MAX + 1], local_commands[TRAFFIC_LOCAL_COMMANDS];
    uint64_t errors[TRAFFIC_ERRORS];
    uint64_t transactions[TRAFFIC_OUTCOMES];
    uint64_t hits, misses;
    uint64_t failures; /* reads and writes that the cluster could not serve, through no fault of the client */
    uint64_t slow_ns;  /* This is slowlog.threshold, which CONFIG SET can change. UINT64_MAX turns the log off. */
    uint64_t slow_count, slow_cleared; /* entry i is slowlog[i % SLOWLOG_ENTRIES]; those below slow_cleared are gone */
    uint64_t latency_cleared;          /* likewise for LATENCY */
    struct slowlog_entry slowlog[SLOWLOG_ENTRIES];
    struct {
        struct traffic_command commands[KV_OP_CODE_MAX + 1], local_commands[TRAFFIC_LOCAL_COMMANDS];
        uint64_t stats[TRAFFIC_INFO_STATS];
    } at_reset; /* the counts at the last CONFIG RESETSTAT, which INFO subtracts */
};

struct request;
void traffic_begin(struct request *r); /* while its arguments are valid */
void traffic_end(struct traffic *t, const struct gate *g, const struct request *r, const struct kv_reply *reply);
uint64_t traffic_slowlog_length(const struct traffic *t);
/* Counts row `command` of resp_commands. `t` may be NULL. */
void traffic_local(struct traffic *t, uint32_t command, uint64_t took_ns, struct kv_slice reply);
#endif
