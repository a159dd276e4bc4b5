#ifndef SERVER_TXN_STEP_H
#define SERVER_TXN_STEP_H
#include "server/commands/exec.h"

/* The messages of two-phase commit (docs/design/transactions.md) and the lock rows they leave. A step has two
 * arguments: an encoded key that routes it, and a header followed by an item for each key. A partition handles the
 * leading items that are in its range and says how many those were, so the sender need not know about splits and
 * merges.
 *
 *   step        item.data                      effect
 *   TXLOCK      subs of idempotency records    locks the keys; returns their rows, those records and the grants.
 *                                              With TXN_STEP_VOTE it has effects too, and is a prepare (txn_vote.h)
 *   TXPREPARE   effects                        stores them in the locks, if they are too many for a commit;
 *                                              KV_NOT_FOUND if a lock is lost
 *   TXCOMMIT    effects                        the commit point: resolves the keys here, and turns the primary's
 *                                              lock into the commit record, which holds all other items, if any
 *   TXRESOLVE   effects                        applies them, after any that are in the lock, and unlocks
 *   TXFORGET                                   deletes the commit record, or votes
 *   TXABORT                                    unlocks; never removes a commit record. With TXN_STEP_FENCES it makes
 *                                              votes final instead, and returns them
 *   TXSTATUS                                   read: KV_NOT_FOUND unless the primary's lock or the record is there
 *   TXREAD                                     read: returns live rows, and a token that every write changes
 *   TXFETCH     txn_wants                      read: returns elements; KV_NOT_FOUND if the key's lock is lost, and
 *                                              without a lock KV_CONFLICT if the key has changed since TXREAD
 *   TXSTAGE     element rows                   writes rows that the key's head hides, and makes the lock a long one
 *
 * txn/locks/partition_lock.h has the two steps on whole partitions.
 * Every step may be repeated or arrive late. Fields are varints and length-prefixed bytes, in a fixed order. */
static inline bool txn_is_step(enum kv_op op)
{
    return kv_op_route(op) == KV_CMD_ROUTE_STEP;
}

/* Exempt from backpressure: other requests wait until these are applied. */
static inline bool txn_step_unlocks(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_UNLOCKS);
}

struct txn_id {
    uint64_t nonce[2];       /* random, new for each attempt */
    struct kv_version grant; /* of the primary's lock; zero until it is known. A late TXLOCK gets another one */
};
bool txn_id_eq(const struct txn_id *a, const struct txn_id *b);
static inline bool txn_id_same_attempt(const struct txn_id *a, const struct txn_id *b)
{
    return a->nonce[0] == b->nonce[0] && a->nonce[1] == b->nonce[1];
}

enum txn_step_flag {
    TXN_STEP_ENDS = 0x1000,     /* TXSTAGE, and in a row: the commit may follow, so reads wait for this long lock */
    TXN_STEP_STAGED = 0x2000,   /* in a row: the key has staged rows (bulk/staging.h) */
    TXN_STEP_LONG = 0x4000,     /* in a row: a large command holds it */
    TXN_STEP_RESERVES = 0x8000, /* in a row: no write of the partition goes on until its coordinator has come */
    TXN_STEP_ADDS_DATA = 1,     /* TXLOCK, TXPREPARE: refuse it on a full disk */
    TXN_STEP_RENEW = 2,         /* TXSTATUS: the coordinator is alive */
    TXN_STEP_NO_ROWS = 4,       /* TXREAD: tokens only */
    TXN_STEP_COMMITTED = 8,     /* in a row: it is the commit record */
    TXN_STEP_NO_WAIT = 16,      /* TXLOCK out of key order: KV_CONFLICT rather than wait for another transaction */
    /* TXLOCK, TXREAD: pass over the keys that are locked, and in a TXLOCK those whose item has a grant.
     * Their answers have a zero grant and no rows. */
    TXN_STEP_TRY = 64,
    TXN_STEP_HAS_RIVAL = 128, /* TXLOCK, by the leader: it waited for another node. Its answer gets an extra item */
    /* TXLOCK: KV_CONFLICT rather than wait with a reservation, or with locks for a large command. */
    TXN_STEP_YIELDS = 256,
    TXN_STEP_MAY_BE_LARGE = 512, /* TXLOCK, and in a row: its command may turn out to be a large one */
    /* TXLOCK, and in a row: the lock stops all reads, writes, other locks and splits of its partition. The effects of
     * its key may delete any range of that partition. This flag needs feature level 7. */
    TXN_STEP_FLUSHES = 0x400000,
    TXN_STEP_REHEARSAL = 32, /* TXFETCH, never sent: check neither locks nor versions */

    TXN_STEP_NEEDS_BUDGET = 0x800000, /* TXSTAGE: a keyspace that is full refuses its command. */

    /* The following flags belong to transactions with votes (txn_vote.h). */
    TXN_STEP_VOTE = 0x400,         /* The row is a vote; the TXLOCK casts one; the TXFORGET deletes some. */
    TXN_STEP_YES = 0x800,          /* The row is a vote to commit. */
    TXN_STEP_COUNTED = 0x10000,    /* Recovery has counted the vote in this row, so it cannot be withdrawn. */
    TXN_STEP_TENTATIVE = 0x20000,  /* The effects in this row came with a prepare. */
    TXN_STEP_BY_VOTES = 0x40000,   /* The TXCOMMIT, TXRESOLVE or commit record makes tentative effects count. */
    TXN_STEP_FENCES = 0x80000,     /* The TXABORT aborts only missing votes, and counts the others. */
    TXN_STEP_WITHDRAWS = 0x100000, /* Such a TXABORT turns a yes into a no instead of counting it. */
    TXN_STEP_REMEMBERS = 0x200000  /* The TXFORGET leaves a record of the commit at each vote key. */
};
/* From this bit on, a TXSTAGE of 0.4.0 has a hash of its connection. The lock keeps it, so that all replicas agree. */
enum { TXN_STEP_STREAM_SHIFT = 24 };

/* A primary that is no user's key: the first bytes of one, a zero byte, and nonce[0] in little-endian order. */
enum { TXN_PRIMARY_SUFFIX_BYTES = 9 };
bool txn_names_own_key(const struct txn_id *id, struct kv_slice key); /* Tests for such a primary, or a vote key. */

struct txn_step {
    struct txn_id id;
    uint32_t flags;
    uint32_t node;           /* the coordinator */
    uint32_t ttl_ms;         /* recovery begins after so long without a renewal */
    struct kv_slice primary; /* the key that the transaction locked first */
    union {
        struct kv_slice held; /* TXLOCK: the highest key it has locked already; empty: none */
        struct kv_slice time; /* TXCOMMIT, TXRESOLVE: the TIME that a script has read, as 64 bits of ms; or empty */
    };
    struct kv_slice items;
};
void txn_step_put(struct kv_buf *out, const struct txn_step *s); /* more items may be appended */
bool txn_step_parse(struct kv_slice bytes, struct txn_step *out);

struct txn_item {
    struct kv_slice key;
    union {
        bool needs_value;
        bool is_cut; /* in the answer to TXLOCK: as in txn_key */
    };
    struct kv_version grant; /* TXREAD: the token */
    struct kv_slice data;
};
void txn_item_put(struct kv_buf *out, const struct txn_item *item);
static inline bool txn_is_passed_over(struct kv_version grant)
{
    return grant.epoch == 0 && grant.index == 0;
}
/* Takes the first item off `items`. False: none is left, or it does not parse. */
bool txn_item_next(struct kv_slice *items, struct txn_item *out);

/* Elements that a coordinator lacks: one row, or those from `key` on, or those below it. */
struct txn_want {
    struct kv_slice key;
    uint32_t rows, bytes; /* at least so many of each; no rows: only that key */
    bool is_descending;
};
void txn_want_put(struct kv_buf *out, const struct txn_want *want);
bool txn_want_next(struct kv_slice *wants, struct txn_want *out);

/* Effects and fetched rows are both lists of changes. */
void txn_change_put(struct kv_buf *out, const struct store_op *op);
bool txn_change_next(struct kv_slice *changes, struct store_op *out);

/* The value of a step's reply. */
struct txn_answer {
    uint32_t count; /* of items handled */
    uint32_t value_bytes_max;
    uint64_t clock_ms;
    struct kv_slice items; /* TXLOCK, TXREAD, TXFETCH: one for each, without its key; `data` holds rows */
    /* In the answer to TXLOCK, an item has the token of a watched missing key in the place of that key. */
};
void txn_answer_put(struct kv_buf *out, const struct txn_answer *a); /* more items may be appended */
bool txn_answer_parse(struct kv_slice bytes, struct txn_answer *out);

/* A row of STORE_LOCKS, which ends in a checksum (R21). Its `step.items` are read by the functions below. */
struct txn_lock {
    struct kv_version grant; /* the entry that locked this key */
    uint64_t since_ms;
    struct txn_step step;
};
void txn_lock_encode(struct kv_slice key, const struct txn_lock *lock, struct kv_buf *out); /* replaces the content */
bool txn_lock_parse(const struct store_row *row, struct txn_lock *out);                     /* false: corrupt */
void txn_lock_put(struct exec *x, struct kv_slice key, const struct txn_lock *lock);
static inline bool txn_lock_is_committed(const struct txn_lock *lock)
{
    return (lock->step.flags & TXN_STEP_COMMITTED) != 0;
}
static inline bool txn_lock_is_vote(const struct txn_lock *lock)
{
    return (lock->step.flags & TXN_STEP_VOTE) != 0;
}
/* Returns the items that a commit record or a primary vote lists. They are empty for any other lock. */
struct kv_slice txn_lock_items(const struct txn_lock *lock);
/* Returns the stored effects that a commit with these flags applies. They may be empty. */
struct kv_slice txn_lock_effects(const struct txn_lock *lock, uint32_t commit_flags);
#endif
