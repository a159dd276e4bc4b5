#ifndef SERVER_GROUP_HOOKS_H
#define SERVER_GROUP_HOOKS_H
#include "raft/raft.h"
#include "server/commands/exec.h"
#include "server/core/node.h"

/* How the folders above group/ attach to a replica. node/group_wiring.c fills in both tables. */

struct applying; /* apply.h */

/* What one operation does at a replica, if not to run exec_run(). Indexed by code; any member may be NULL. */
struct group_op {
    /* A write takes this way instead of being proposed at once. */
    void (*write)(struct group *g, struct request *r);
    /* True: the committed entry cannot be applied yet. It is asked again at the next tick. */
    bool (*must_wait)(const struct group *g, const struct command *c);
    /* Applies an entry that changes more than rows. It sets the reply, and leaves sealed effects in the exec. */
    void (*apply)(struct applying *a);
    /* Stands in for exec_run(), in an entry or in a read. */
    enum kv_err (*execute)(struct group *g, const struct command *c, struct exec *x);

    /* Takes a read that asks about the replica and not about its rows, so that it needs no lease. */
    void (*serve)(struct group *g, struct request *r);
    /* Takes a read of many rows, which runs off the loop. `stale_ms` is the age of what it will read. */
    void (*scan)(struct group *g, struct request *r, uint32_t stale_ms);
    /* Answers a read from the applied state, or sets x->failed. */
    void (*answer)(struct group *g, struct exec *x, const struct kv_slice *args, struct kv_reply *reply);
    bool reads_when_retired; /* A partition that a restore has replaced still answers this read. */
};

/* Transaction locks (txn/locks/locks.h). While group.is_unlocked is set, nothing is locked and nobody waits. */
struct lock_hooks {
    bool (*blocks)(struct group *g, const struct command *c); /* it touches a key locked in the applied state */
    void (*renew)(struct group *g, const struct request *r);  /* every read that arrives while something is locked */
    /* Both take the request, and pass it on to group_propose_write() or group_read_unlocked(). */
    void (*queue_write)(struct group *g, struct request *r);
    void (*queue_read)(struct group *g, struct request *r);
    void (*serve)(struct group *g); /* entries were applied */
    void (*tick)(struct group *g, uint64_t now_ns);
    void (*park)(struct group *g);   /* those who wait go back to the router */
    void (*reload)(struct group *g); /* the range changed, or a snapshot replaced the rows */
};

/* The budgets of keyspaces (eviction/quota.h). They are called only while group_state.has_budgets is set. */
struct budget_hooks {
    /* The write has to wait in the lock queue, which is woken when that may have changed. */
    bool (*lacks_room)(struct group *g, const struct request *r);
    /* Before a write is proposed. KV_THROTTLED: it has to wait; KV_OVER_BUDGET. */
    enum kv_err (*admit)(struct group *g, const struct request *r);
    bool (*is_spent)(struct worker *w, uint32_t keyspace);   /* it refuses growth */
    /* The effects from which on a batch takes no further transaction; SIZE_MAX: the keyspace has no budget. */
    size_t (*batch_bytes)(const struct worker *w, uint32_t keyspace);
    size_t (*spare_bytes)(struct worker *w, uint32_t keyspace); /* The keyspace may grow by so much; or SIZE_MAX. */
};

/* How far a leader is with setting its group clock back (expiry/clock_reset.h). */
enum clock_fence {
    CLOCK_FENCE_NONE,
    CLOCK_FENCE_DRAINING,  /* the clock stands, and only entries that release locks are proposed */
    CLOCK_FENCE_CLOSED,    /* only the steps of the reset are proposed */
    CLOCK_FENCE_COMMITTING /* likewise, and the step that sets the clock is in the log */
};

/* Events of every replica. No member is NULL. */
struct group_hooks {
    bool (*open)(struct group *g);  /* makes the state of higher folders; false: out of memory */
    void (*close)(struct group *g); /* also after an open that failed */
    void (*tick)(struct group *g, uint64_t now_ns);
    void (*leader_beat)(struct group *g, uint64_t now_ns); /* a leader's heartbeat, unless it is quiescent */
    bool (*is_busy)(const struct group *g);                /* it must not become quiescent */
    bool (*holds_leader)(const struct group *g);           /* it must not serve or be announced yet */

    /* Where the entry of that term, which is about to be executed, leaves its events; NULL: nowhere. */
    struct exec_events *(*events)(struct group *g, uint64_t term);
    /* An entry has been executed. `derive` may add effects, and `observe` sees all of them just before the store does.
     * `applied` follows while group.scrubs is set. */
    void (*derive)(struct applying *a);
    void (*observe)(const struct applying *a);
    void (*applied)(struct group *g);
    /* Only while the entry or the partition has an archive clock: before a split or a step of a merge is executed, and
     * when the effects of any entry are final. */
    void (*before_reshape)(struct applying *a);
    void (*archive)(struct applying *a);

    bool (*wants_member_change)(const struct group *g);             /* a leader has work on members or leadership */
    void (*members_reset)(struct group *g);                         /* what a leader knew of its members is outdated */
    void (*member_refused)(struct group *g, raft_id replica);       /* it cannot use the replica that it has */
    bool (*holds_snapshot)(const struct group *g, raft_id replica); /* a leader may send it none for now */
    void (*described)(struct group *g, const struct descriptor *d); /* its leader announced `d` */

    bool (*heirs_need)(const struct worker *w, const struct descriptor *d); /* reshape/heirs.h */

    bool (*is_needed)(const struct group *g, struct kv_range evicted); /* the snapshot of another group must wait */
    void (*snapshot_send)(struct group *g, raft_id to);
    void (*snapshot_tick)(struct group *g, uint64_t now_ns);
    void (*scrub_tick)(struct group *g, uint64_t now_ns); /* a quiescent leader's, now and then */
    /* Receivers of its snapshots need its entries after this index; UINT64_MAX: there is no receiver. */
    uint64_t (*log_floor)(const struct group *g);

    enum clock_fence (*clock_fence)(const struct group *g);
    struct lock_hooks locks;
    struct budget_hooks budgets;
};
#endif
