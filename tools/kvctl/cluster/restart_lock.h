#ifndef KVCTL_RESTART_LOCK_H
#define KVCTL_RESTART_LOCK_H
#include "tools/kvctl/nodes.h"

/* The lock that keeps two runs of `kvctl node restart` from stopping their nodes together.
 *
 * A *claim* is a setting in the access table. Its name is "restart:CLUSTER:RANDOM", and its value is
 * "NODE:SINCE_MS:ATTENDED_MS:UNTIL_MS". The table has no compare-and-set, but its reads and writes are linearizable. A
 * run first writes its own claim and then reads the table, and it holds the lock if no other claim stands in its way.
 * Of two runs, at least one thus sees the other.
 *
 * A claim says that a command may stop the process that has served as NODE since before SINCE_MS. Until ATTENDED_MS,
 * its run is alive and still expects that stop. From then on, the claim ends as soon as NODE has a newer process, and
 * at UNTIL_MS at the latest. So a second run for the node ends a claim by restarting the node, and never deletes a
 * claim that is in force.
 *
 * The times are those of the nodes' wall clocks, so the clock of kvctl's machine does not matter. The kvctl of 0.5.0
 * copies claims to other clusters when it restores or follows, so only those with this cluster's id count. */
constexpr uint32_t RESTART_ATTENDED_MS = 15'000; /* A claim counts as attended for this long after it was written. */

struct restart_lock {
    struct kvctl *k;
    uint32_t node, lease_ms;
    char name[64];
    size_t prefix_size;      /* The names of this cluster's claims share so many bytes. */
    int64_t clock_offset_ms; /* The caller sets this to the nodes' wall clock minus kvctl_now_ms(). */
    bool may_be_claimed;
    bool is_attended;    /* The last successful write has marked the claim as attended. */
    uint64_t claimed_ms; /* That write was sent at this time of kvctl_now_ms(). It is 0 if there is no claim. */
    uint64_t since_ms;
};
struct restart_rival {
    uint32_t node;
    bool is_attended;
    uint64_t left_ms;
};
struct restart_rivals { /* Each node has at most one entry, which sums up its claims. */
    struct restart_rival at[KV_NODES_MAX];
    uint32_t count;
};
struct restart_statuses {
    const struct node *nodes; /* They hold the answers to KVSTATUS. */
    uint32_t count;
    uint64_t asked_ms; /* The nodes were asked at this time of kvctl_now_ms(). */
};

/* The handle of `k` must read linearizably, and a node must have answered it. */
void restart_lock_init(struct restart_lock *lock, struct kvctl *k, uint32_t node, uint32_t lease_ms);
/* Writes an attended claim on the node's present process. After an error, the claim may be written all the same. */
[[nodiscard]] enum kv_err restart_lock_claim(struct restart_lock *lock, struct kv_result *result);
/* Writes the claim again, so that it lasts for another lease. */
[[nodiscard]] enum kv_err restart_lock_renew(struct restart_lock *lock, bool is_attended, struct kv_result *result);
/* Finds the claims of other runs on nodes of the cluster, and deletes claims that have ended. */
[[nodiscard]] enum kv_err restart_lock_find_rivals(struct restart_lock *lock, struct restart_statuses statuses,
                                                   struct restart_rivals *rivals, struct kv_result *result);
/* Deletes this run's claim, if it may have one. After a failure, `may_be_claimed` stays set. */
void restart_lock_release(struct restart_lock *lock);
#endif
