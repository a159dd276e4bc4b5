#ifndef SERVER_LOCKS_H
#define SERVER_LOCKS_H
#include "server/commands/txn/deletions.h"
#include "server/commands/txn/txn_step.h"
#include "server/replica/group/group.h"
#include "server/txn/locks/partition_lock.h"

/* The transaction locks of one replica. The rows of STORE_LOCKS are the truth. The lock table is an index of them in
 * memory, and the lock queue is where requests wait for them at the leader. While both are empty, group.is_unlocked
 * is set and ordinary requests look at nothing else. */
struct lock {
    struct lock *chain;             /* of the same hash */
    struct kv_list among_primaries; /* if it is one */
    struct txn_id id;
    uint64_t index;      /* applied index when it entered the table */
    uint64_t since_ns;   /* the time then */
    uint64_t due_ns;     /* recovery looks at it from then on */
    uint64_t excused_ns; /* added to due_ns for busy nodes since the last renewal */
    uint32_t ttl_ms;
    uint32_t flags; /* of its row */
    uint32_t node; /* its coordinator */
    bool is_primary;
    bool is_leaving;   /* this leader has been asked to remove it */
    bool is_committed; /* a commit record: the key's own effects are applied, so only TXLOCK has to wait */
    struct kv_slice key;
    uint8_t bytes[];
};

static inline bool lock_is_vote(const struct lock *lock)
{
    return (lock->flags & TXN_STEP_VOTE) != 0;
}

/* Returns whether a user's key may still get effects under this lock. */
static inline bool lock_guards_key(const struct lock *lock)
{
    return !lock->is_committed && !lock_is_vote(lock);
}

static inline bool lock_stops_reads(const struct lock *lock)
{
    return lock_guards_key(lock) && (lock->flags & (TXN_STEP_LONG | TXN_STEP_ENDS)) != TXN_STEP_LONG;
}

/* A step that fails in the lock queue has the key that it waited for as its value. */
struct txn_awaited {
    uint64_t hash; /* 0: not known */
    bool is_long;  /* a large command holds it */
};
struct txn_awaited txn_awaited_of(const struct kv_reply *failure);

struct lock_waiter;
struct group_locks {
    bool is_loaded;
    struct kv_map table;      /* hash of the key -> struct lock */
    struct kv_list primaries; /* of the table, which may hold thousands of other locks for each */
    struct deletions deletions;
    struct partition_lock whole;
    uint32_t long_count, reserving_count; /* locks of large commands (commands/bulk/staging.h) */
    uint32_t flush_count;                 /* This many locks have TXN_STEP_FLUSHES. */
    uint64_t prolong_ns;
    struct lock_turns *turns; /* turns.h; NULL: no one-phase batch has run lately */

    struct lock_waiter *waiting, **waiting_end; /* in order of arrival */
    struct lock_waiter *proposed;               /* TXLOCK entries that are not applied yet */
    struct kv_map claims;                       /* hashes of the keys of both lists */
    bool is_all_claimed;                        /* a flush waits, or `claims` had no memory */
    uint32_t kept_count;                        /* of the waiters: places without a request */
    bool has_changed, is_serving;
    bool awaits_room;     /* some waiter does, in its keyspace's budget */
    bool has_passed_room; /* The last room that was offered went to a one-phase batch first. */
    bool admits_rival; /* the TXLOCK that is being proposed has waited for another node */
    bool may_inherit; /* unapplied locks, as of the beginning of inherited_term */
    raft_term inherited_term;
};

/* ---- table.c ---- */

struct group_locks *locks_of(struct group *g);                  /* loads the table if necessary */
void locks_reload(struct group *g);                             /* the range changed, or a snapshot replaced the rows */
void locks_free(struct group *g);                               /* waiting requests are not answered */
void locks_observe(struct group *g, enum kv_op op, const struct store_op *ops, uint32_t count); /* of every entry */
struct lock *locks_find(struct group *g, struct kv_slice key);
bool locks_is_taken(struct group *g, uint64_t hash); /* by a lock that is no commit record, or with its partition */
bool locks_of_others_stop_listing(struct group *g, const struct txn_id *own);
/* All locks, in no order: start with *cursor 0 and `previous` NULL. NULL at the end. */
struct lock *locks_next(struct group *g, uint32_t *cursor, const struct lock *previous);
/* The row of a lock, valid until the next entry is applied. False: the replica is damaged, and has been stopped. */
bool locks_read_row(struct group *g, const struct lock *lock, struct txn_lock *out);
/* group_op.execute: of TXLIST, of the steps that only read, and of those that lock or resolve many keys. */
enum kv_err locks_execute_list(struct group *g, const struct command *c, struct exec *x);
enum kv_err locks_execute_read(struct group *g, const struct command *c, struct exec *x);
enum kv_err locks_execute_write(struct group *g, const struct command *c, struct exec *x);

/* ---- queue.c ---- */

/* Whether the command touches a key that is locked in the applied state: the same on every replica. */
bool locks_block(struct group *g, const struct command *c);
bool locks_listings_ignore(enum kv_op op);                  /* no listing of keys shows what it changes */
void locks_renew(struct group *g, const struct request *r); /* any read; a TXSTATUS may renew a lock */
/* At the leader. Both take the request, and pass it on to group_propose_write() or group_read_unlocked(). */
void locks_queue_write(struct group *g, struct request *r);
void locks_queue_read(struct group *g, struct request *r);
void locks_queue_partition_lock(struct group *g, struct request *r); /* passes it on to partition_lock_grant() */
bool locks_before_propose(struct group *g, struct request *r, struct kv_buf *argument); /* of TXLOCK */
/* Runs before a TXABORT is proposed, and turns a withdrawal into a count if the partition is archived. The successor
 * of a lost partition refuses to answer for votes. */
bool locks_before_abort(struct group *g, struct request *r, struct kv_buf *argument);
/* Runs before a TXCOMMIT or TXRESOLVE is proposed, and raises the partition's clock to the time that the step names. */
bool locks_before_resolve(struct group *g, struct request *r, struct kv_buf *argument);
void locks_serve(struct group *g); /* after entries were applied */
void locks_wake(struct group *g);  /* turns_hold() or the partition lock may have changed */
bool locks_offer_room(struct group *g); /* group_lacks_room() may have changed. True: a request still waits for room */
void locks_tick(struct group *g, uint64_t now_ns);
/* Sends all waiting requests back to the router: leadership is lost, or the range is about to change. */
void locks_park(struct group *g);
void locks_queue_free(struct group_locks *l);
#endif
