#ifndef SIM_WORKLOAD_PLUGIN_H
#define SIM_WORKLOAD_PLUGIN_H
#include "tests/sim/cluster.h"

/* Workloads that run beside the single-key clients of workload.h. Each has its own file, keyspace, model and checker,
 * and one row in sim_workloads.h. A seed runs a subset of them; `kvsim --workloads` chooses instead.
 *
 *   start -> faults -> healing -> stop -> idle -> all nodes restart -> read_back -> idle -> check -> destroy
 *
 * After a failure the run skips to stop and destroy. */
struct workload_context {
    const char *name;
    struct sim *sim;
    struct cluster *cluster;
    struct sim_host *host; /* for this workload's clients and timers; it is never killed */
    uint64_t random;       /* state of workload_below() */
    bool wall_is_sane;     /* no wall clock jumps in this run */
    uint64_t checked;      /* count each reply that the checker judges; kvsim prints the sum */
    /* private */
    struct swarm *swarm;
    uint32_t reshapes;
};

struct workload_plugin {
    /* Returns the state that the other functions get. No partition has a leader yet. `x` outlives the state. */
    void *(*start)(struct workload_context *x);
    /* Begin no new operation. Called exactly once. */
    void (*stop)(void *state);
    /* No operation is open. It must become true within 30 simulated seconds of stop and of read_back. */
    bool (*is_idle)(const void *state);
    /* Optional: begin the final reads. */
    void (*read_back)(void *state);
    /* The final verdict, reported by workload_fail(). Every replica has applied its whole log. */
    void (*check)(void *state);
    /* Operations may still be open. It may run the simulator to let connections close. */
    void (*destroy)(void *state);
};

/* Fails the seed, at any time. The first failure is the one reported. */
void workload_fail(struct workload_context *x, const char *format, ...) __attribute__((format(printf, 2, 3)));
uint64_t workload_below(struct workload_context *x, uint64_t n); /* uniform in [0, n) */
/* How often an outage or overload has kept a node from trying a blocking command. That may then time out with a null
 * reply, whatever its keys hold. */
uint64_t workload_attempts_put_off(const struct workload_context *x);
uint32_t workload_first_level(const struct workload_context *x); /* the feature level at which the cluster begins */
/* Returns the id of the keyspace with that name. If a random node does not know it, asks that node to create it and
 * returns 0: call again after 200 ms or so. `replicas` 0 means as many as `default` has. */
uint32_t workload_keyspace(struct workload_context *x, const struct kv_keyspace *wanted);
/* Asks for a split at a user key, or for a merge of its partition, if the seed has such faults and has not healed.
 * The swarm itself splits and merges only `default`; it moves the replicas of every keyspace. */
void workload_reshape(struct workload_context *x, uint32_t keyspace, struct kv_slice key);
/* Leaves the node's disks no room for that long, if the seed has such faults and has not healed. */
void workload_fill_disk(struct workload_context *x, uint32_t node, uint64_t for_ns);
void workload_drop_keyspace(struct workload_context *x, struct kv_slice name); /* asks once; it may not happen */
/* Sends a request through a random node, unless that is down. The answer goes only into the trace. */
void workload_ask(struct workload_context *x, enum kv_op op, const struct kv_slice *args, uint32_t count);

/* At any time. Fails the seed unless the rows of the keyspace's leaders pass row_check.h. */
void workload_check_rows(struct workload_context *x, uint32_t keyspace);
/* For check(). Some node has coordinated a transaction across partitions since it started, or one of the keyspace's
 * first partitions has been split or merged. */
bool workload_has_crossed(struct workload_context *x, uint32_t keyspace);
/* For check(). Fails the seed unless the history (tools/check/history.h) is linearizable, and its connections
 * keep the order that `kvsim --order` demands. */
struct history;
void workload_check_history(struct workload_context *x, const struct history *h);
/* For check(). Fails the seed unless every Raft replica of the key stores that string, or no row if it is NULL. */
void workload_check_replicas(struct workload_context *x, uint32_t keyspace, const char *key, const char *expected);
#endif
