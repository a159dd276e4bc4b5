#ifndef KVCTL_RESTART_LOCK_H
#define KVCTL_RESTART_LOCK_H
#include "tools/kvctl/kvctl.h"

/* The lock that keeps two runs of `kvctl node restart` from stopping their nodes together.
 *
 * A *claim* is a setting in the access table: its name is "restart:CLUSTER:RANDOM", and its value "NODE:UNTIL_MS". The
 * table has no compare-and-set, but its reads and writes are linearizable. A run first writes its own claim and then
 * reads the table, and it holds the lock if it finds no other claim. Of two runs, at least one thus sees the other.
 *
 * UNTIL_MS is a time of the nodes' wall clocks, so the clock of kvctl's machine does not matter. The cluster's id is in
 * the name because a standby and a restore copy the settings of another cluster. */
struct restart_lock {
    struct kvctl *k;
    uint32_t node;
    char name[64];
    size_t prefix_size;      /* The names of this cluster's claims share so many bytes. */
    int64_t clock_offset_ms; /* The caller sets this to the nodes' wall clock minus kvctl_now_ms(). */
    bool may_be_claimed;
    uint64_t claimed_ms; /* The last successful claim was sent at this time of kvctl_now_ms(). */
};
struct restart_rival {
    uint32_t node; /* It is 0 if there is no other claim. */
    uint64_t left_ms;
};

/* The handle of `k` must read linearizably, and a node must have answered it. */
void restart_lock_init(struct restart_lock *lock, struct kvctl *k, uint32_t node);
/* Writes this run's claim, or changes its end. After an error, the claim may be written all the same. */
[[nodiscard]] enum kv_err restart_lock_claim(struct restart_lock *lock, uint64_t lease_ms, struct kv_result *result);
/* Finds the claim of another run, and deletes claims that have expired. */
[[nodiscard]] enum kv_err restart_lock_find_rival(struct restart_lock *lock, struct restart_rival *rival,
                                                  struct kv_result *result);
/* Deletes this run's claim, if it may have one. After a failure, `may_be_claimed` stays set. */
void restart_lock_release(struct restart_lock *lock);
#endif
