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
    HOLD_CLOSED,   /* about to be dropped, and no replay's. The round is the second since 1970 at which this lapses */
};
enum { HOLD_STATES = 4, HOLD_ROUND_BITS = 36, HOLD_CLOSED_SECONDS = 4 };
#define HOLD_ROUND_MASK    ((UINT64_C(1) << HOLD_ROUND_BITS) - 1)
#define HOLD_LOADING_WHY "the keyspace is being restored"
#define HOLD_READ_ONLY_WHY "this is a standby, or the keyspace is being restored or dropped; next: kvctl doctor"

static inline bool hold_is_on(uint64_t hold)
{
    return hold % HOLD_STATES != HOLD_RELEASED;
}

/* Its rows are then in no state that may be saved. */
static inline bool hold_is_of_replay(uint64_t hold)
{
    return hold_is_on(hold) && hold % HOLD_STATES != HOLD_CLOSED;
}

/* For a write, and for a read in HOLD_LOADING. A held partition has no locks, so steps that unlock do nothing. */
static inline bool hold_refuses(uint64_t hold, enum kv_op op)
{
    return hold_is_on(hold) && !kv_op_has(op, KV_CMD_HELD | KV_CMD_UPKEEP | KV_CMD_UNLOCKS);
}
#endif
