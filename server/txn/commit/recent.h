#ifndef SERVER_TXN_RECENT_H
#define SERVER_TXN_RECENT_H
#include "server/commands/txn/txn_vote.h"
#include "server/replica/group/group.h"

/* The effects that this node has committed as a home, and that its own replicas have not applied yet. They let the next
 * batch on the same keys execute before the resolve has come back. They are only a hint, and may be dropped at any
 * time: the partitions validate what that batch has read. */

/* This is what an execution read of a key. */
struct txn_basis {
    uint8_t header[VALUE_HEADER_BYTES];
    bool exists;
    bool has_rows; /* The key had element rows. */
};
struct txn_basis txn_basis_of(struct kv_slice row); /* An empty row stands for a missing key. */

struct txn_recent_write {
    /* The caller of txn_recent_add() sets these fields. */
    struct txn_id id;
    struct kv_version grant;
    uint64_t clock_ms; /* The execution used this clock. */
    struct txn_basis basis;
    bool is_stamped; /* The effects bear the version `grant`, and not TXN_PENDING. */
    struct kv_slice key, effects;

    struct txn_recent_write *older, *newer; /* These neighbours have keys with the same hash. */
    struct txn_recent_write *next;          /* This write was added next. */
    uint64_t added_ns;
    uint8_t bytes[];
};

struct txn_recent {
    struct kv_map newest; /* This table maps the hash of a key to its last write. */
    struct txn_recent_write *first, *last;
    size_t size_bytes;
};

/* Returns this node's replica of an encoded key, or NULL if there is none whose rows can be read. */
struct group *txn_local_replica(struct worker *w, struct kv_slice key);
/* Copies a committed write. It does nothing if the key has no local replica, or if memory is short. */
void txn_recent_add(struct worker *w, const struct txn_recent_write *write);
/* Returns the first write of a key that `g` has not applied, or the one after `previous`. Returns NULL at their end.
 * The result is stamped, and valid until the next txn_recent_add() or txn_recent_trim(). */
const struct txn_recent_write *txn_recent_next(struct group *g, struct kv_slice key,
                                               const struct txn_recent_write *previous);
void txn_recent_trim(struct worker *w); /* Drops the oldest writes while they are applied, too old or too many. */
void txn_recent_free(struct txn_recent *r);
#endif
