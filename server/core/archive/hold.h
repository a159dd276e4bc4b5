#ifndef SERVER_CORE_ARCHIVE_HOLD_H
#define SERVER_CORE_ARCHIVE_HOLD_H
#include "client/base/op.h"

/* A partition into which an archive is replayed is *held*: nothing else changes its rows, so no key expires or is
 * evicted. descriptor.hold is the fencing token of the last ARCHIVELOAD, times HOLD_STATES, plus the state it left. */
enum hold_state {
    HOLD_RELEASED,
    HOLD_READABLE, /* each key is whole */
    HOLD_LOADING,  /* a key may lack its elements, which a command would take for damage */
};
enum { HOLD_STATES = 4 };
#define HOLD_LOADING_WHY "the keyspace is being restored"
#define HOLD_READ_ONLY_WHY                                                                                             \
    "the keyspace is a standby, or is being restored; next: kvctl backup promote, or end the restore"

static inline bool hold_is_on(uint64_t hold)
{
    return hold % HOLD_STATES != HOLD_RELEASED;
}

/* For a write, and for a read in HOLD_LOADING. A held partition has no locks, so steps that unlock do nothing. */
static inline bool hold_refuses(uint64_t hold, enum kv_op op)
{
    return hold_is_on(hold) && !kv_op_has(op, KV_CMD_HELD | KV_CMD_UPKEEP | KV_CMD_UNLOCKS);
}
#endif
