#ifndef SERVER_TXN_VIEW_H
#define SERVER_TXN_VIEW_H
#include "server/commands/txn/txn_plan.h"
#include "server/txn/commit/recent.h"

/* A read set has the header of each key that an execution without locks has read, and each dedup record that it has
 * found missing. Elements are not listed, since every change of one rewrites the row of its key. */
struct txn_read {
    const struct txn_read *earlier;
    struct kv_slice key, sub; /* Only a dedup record has a sub. */
    struct txn_basis basis;
};

struct txn_read_set {
    const struct txn_read *last;
    size_t size_bytes;     /* Its encoding takes about this much. */
    struct kv_map by_hash; /* This table has the reads of keys. After a collision, a key takes the next free hash. */
    struct kv_arena memory;
};

const struct txn_read *txn_read_set_find(const struct txn_read_set *set, struct kv_slice key);
void txn_read_set_encode(const struct txn_read_set *set, struct kv_buf *out); /* See commands/txn/txn_batch.h. */
void txn_read_set_free(struct txn_read_set *set);                             /* The set can be used again. */

enum txn_obstacle : uint8_t { TXN_NO_OBSTACLE, TXN_FOREIGN_KEY, TXN_LOCKED_KEY, TXN_TOO_MANY_KEYS };

/* The rows of this node's replicas, however stale, together with its recent writes (recent.h). A view serves one
 * execution, during which no entry is applied.
 *
 * Partitions validate only the header of a key's row. So a view may be wrong about which head a key has, but never
 * about the elements that go with that head. */
struct txn_view {
    /* A batch executes over this state, which records the reads. After an obstacle, each read fails. */
    struct exec_state state;
    enum txn_obstacle obstacle;
    struct kv_key obstacle_key;
    bool needs_clock; /* A key has expired by `clock_ms`, but not yet by the clock in the leader's log. */

    struct overlay rows;      /* Read only those elements from it that txn_view_has_element() allows. */
    uint64_t clock_ms;        /* This is the latest clock of the replicas and writes that the view has used. */
    uint32_t value_bytes_max; /* This is the limit on values in the last replica that the view has used, or 0. */
    bool has_rival;           /* Another node has locked one of the loaded keys. */

    struct exec_state replicas; /* This state reads from the store, and stops a replica whose row is damaged. */
    struct txn_read_set *reads;
    struct group *leader;
    uint32_t key_count;            /* The running member has added this many keys to the read set. */
    size_t key_bytes, value_bytes; /* These are the sizes of those keys, and of all values that were guessed. */
    struct worker *w;
    enum kv_key_kind kind;
    struct kv_map prefixes; /* This table maps the hash of each allowed prefix of element keys to its bytes. */
    struct kv_arena memory;
};

void txn_view_init(struct txn_view *v, struct worker *w, enum kv_key_kind kind, uint64_t seed);
void txn_view_free(struct txn_view *v);
/* Call it before executing over `state`. With a `leader`, the view has only the applied and unlocked rows of that
 * partition, and the caller sets `clock_ms`. */
void txn_view_record(struct txn_view *v, struct txn_read_set *reads, struct group *leader);
void txn_view_begin_member(struct txn_view *v);                     /* Forgets the obstacle of the last member. */
enum kv_err txn_view_note(struct txn_view *v, struct kv_slice key); /* Records a key as if it had been read. */
/* Records a row that has come from another node. Returns false if it has elements, or if memory is short. */
bool txn_view_assume(struct txn_view *v, struct kv_slice key, struct kv_slice row);
/* Finds the row of an encoded key, which is empty if the key is missing. Call it at most once for a key. Returns false
 * if the key has no local replica, is cut by a boundary, or belongs to a large command, and after any failure. */
bool txn_view_load(struct txn_view *v, struct kv_slice key, struct kv_slice *row);
/* Lets an execution that uses the loaded row of a key read its elements. Returns false if memory is short. */
bool txn_view_allow(struct txn_view *v, struct kv_slice key);
bool txn_view_has_element(const struct txn_view *v, struct kv_slice element);
#endif
