#ifndef SERVER_CORE_ARCHIVE_HOLD_H
#define SERVER_CORE_ARCHIVE_HOLD_H
#include "client/base/op.h"

/* A partition into which an archive is replayed is *held*: nothing else changes its rows, so no key expires or is
 * evicted. descriptor.hold is the fencing token of the last ARCHIVELOAD, times HOLD_STATES, plus the state it left.
 * A token is the number of its sender, and below that HOLD_ROUND_BITS that count its rounds. */
enum hold_state {
    HOLD_RELEASED,
    HOLD_READABLE, /* each key is whole */
    HOLD_LOADING,  /* a key may lack its elements, which a command would take for damage */
    HOLD_FILLING,  /* A restore is loading the partition with ordinary commands, so no command is refused. */
    HOLD_CLOSED,   /* Writes are refused until the Unix time in the token's round, and on a standby for good. */
};
enum { HOLD_STATES = HOLD_CLOSED + 1, HOLD_ROUND_BITS = 36, HOLD_CLOSED_SECONDS = 4 };
enum {
    HOLD_EPOCHS_AHEAD = 1024
}; /* Restored storage starts so far above the one it replaces, which may still split. */
enum { HOLD_OF_SUCCESSOR = HOLD_LOADING }; /* with no token: the partition replaces a lost one (control/give_up.h) */
#define HOLD_ROUND_MASK    ((UINT64_C(1) << HOLD_ROUND_BITS) - 1)
#define HOLD_ROUND_OF_SWAP (UINT64_C(1) << (HOLD_ROUND_BITS - 1)) /* A swap counts its rounds from here. */
#define HOLD_ROUND_RETIRES (UINT64_C(1) << (HOLD_ROUND_BITS - 2)) /* See hold_is_retired(). */
#define HOLD_LOADING_WHY "the keyspace is being restored"
#define HOLD_READ_ONLY_WHY "this is a standby, or the keyspace is being restored or dropped; next: kvctl doctor"

static inline bool hold_is_of_replay(uint64_t hold)
{
    return hold % HOLD_STATES == HOLD_READABLE || hold % HOLD_STATES == HOLD_LOADING;
}

static inline bool hold_is_of_swap(uint64_t hold)
{
    return hold_is_of_replay(hold) && (hold / HOLD_STATES & HOLD_ROUND_OF_SWAP) != 0;
}

/* The rows are whole, but their storage is about to lose or to get its keyspace's name, or has lost it. The partition
 * refuses reads too, since a node that has not heard of the swap would otherwise serve outdated keys. */
static inline bool hold_is_retired(uint64_t hold)
{
    return hold % HOLD_STATES == HOLD_READABLE && (hold / HOLD_STATES & HOLD_ROUND_RETIRES) != 0;
}

static inline bool hold_is_on(uint64_t hold)
{
    return hold_is_of_replay(hold) || hold % HOLD_STATES == HOLD_CLOSED;
}

/* Its rows are then in no state that may be saved. */
static inline bool hold_is_of_restore(uint64_t hold)
{
    return (hold_is_of_replay(hold) && !hold_is_retired(hold)) || hold % HOLD_STATES == HOLD_FILLING;
}

/* Unlike a standby's, its rows are not even those of some earlier time. */
static inline bool hold_lacks_keys(uint64_t hold)
{
    return hold % HOLD_STATES == HOLD_LOADING || hold % HOLD_STATES == HOLD_FILLING;
}

/* Of the partitions of a new keyspace. No archive is replayed into an AP keyspace. */
static inline enum hold_state hold_at_creation(bool is_held, bool is_ap)
{
    return !is_held ? HOLD_RELEASED : is_ap ? HOLD_FILLING : HOLD_READABLE;
}

/* For a write, and for a read of hidden rows. A held partition has no locked key, so steps that unlock change
 * only votes. */
static inline bool hold_refuses(uint64_t hold, enum kv_op op)
{
    return hold_is_on(hold) && !kv_op_has(op, KV_CMD_HELD | KV_CMD_UPKEEP | KV_CMD_UNLOCKS);
}
#endif
