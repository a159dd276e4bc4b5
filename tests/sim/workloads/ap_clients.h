#ifndef SIM_AP_CLIENTS_H
#define SIM_AP_CLIENTS_H
#include "client/kv_client.h"
#include "server/ap/command.h"
#include "tests/sim/workloads/workload_plugin.h"

/* What the workloads in AP keyspaces share: libkv clients that call through any node, the rule for which writes the
 * faults may destroy, and the check that replicas converge. */
enum { AP_CLIENTS = 4 };

struct ap_client {
    struct ap_clients *all;
    uint32_t number;
    struct sim_event next;
    struct kv_call call;
    struct kv_slice args[4];
    char key[16], value[24];
    uint64_t started_ns;
    bool is_busy;
};

struct ap_clients { /* a workload's state begins with it */
    /* set before ap_clients_start() */
    struct workload_context *x;
    struct kv_keyspace wanted;
    void (*plan)(struct ap_client *c); /* sets the key, and calls ap_client_call() */
    void (*done)(struct ap_client *c, const struct kv_result *result);
    bool alters; /* the keyspace gains replicas and loses them again, until the faults end */

    struct sim_event alteration;
    uint32_t keyspace;
    struct kv_client *client;
    struct ap_client clients[AP_CLIENTS];
    bool is_stopped;
    struct ap_node_fate {
        uint64_t store, harmed_ns; /* when it last lost synced data, or may have; 0: never */
        uint32_t generation;
    } fates[CLUSTER_NODES_MAX + 1];
};

/* A write as its client saw it. */
struct ap_write {
    uint64_t started_ns, ended_ns; /* started_ns 0: there was none; ended_ns UINT64_MAX: it may still take effect */
    enum kv_applied applied;
    uint32_t nodes; /* bits: those of its receipt */
};
struct ap_write ap_write_of(const struct ap_client *c, const struct kv_result *result);
/* It was acknowledged, and at least one of the nodes that did so has kept its disk since. */
bool ap_write_must_last(const struct ap_clients *all, const struct ap_write *write);
/* A node came back from an older copy of its directory. Until it meets a node that heard the original, it answers
 * stale reads. It also keeps deleted content in the rows that it writes meanwhile. */
bool ap_clients_saw_restore(const struct ap_clients *all);
bool ap_clients_were_harmed(const struct ap_clients *all, uint64_t since_ns); /* any node's disk, or by a restore */
uint64_t ap_clients_wall_ms(const struct ap_clients *all);

void ap_clients_start(struct ap_clients *all);
void ap_client_call(struct ap_client *c, enum kv_op op, uint32_t arg_count); /* args[0] is the key */
/* Members of struct workload_plugin. Idle means converged: no hint is left, and all owners hold the same rows. */
void ap_clients_stop(void *state);
bool ap_clients_are_idle(const void *state);
void ap_clients_close(struct ap_clients *all);
/* For check(): fails the seed unless the replicas have converged. */
void ap_clients_check(struct ap_clients *all);
/* What the key's first owner holds; `out` lies in the arena and that node's store. */
void ap_clients_view(struct ap_clients *all, const char *key, struct kv_arena *arena, struct ap_view *out);
#endif
