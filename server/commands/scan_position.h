#ifndef SERVER_SCAN_POSITION_H
#define SERVER_SCAN_POSITION_H
#include "client/base/hash.h"
#include "client/base/key.h"

/* The order of a SCAN whose cursor needs no state: a key's position is its slot << 32 | a 32-bit hash of the key.
 * A cursor is a position with a tag, which sets it apart from the 48-bit handles of fanout/fan_walk.c. */
#define SCAN_CURSOR_TAG   (UINT64_C(1) << 52)
#define SCAN_HASH_END     (UINT64_C(1) << 32)
#define SCAN_POSITION_END (KV_SLOTS * SCAN_HASH_END)

static inline uint64_t scan_hash_of(struct kv_slice key)
{
    return kv_hash64(key, 0) % SCAN_HASH_END;
}

static inline uint64_t scan_position_of(struct kv_slice key)
{
    return kv_slot(key) * SCAN_HASH_END | scan_hash_of(key);
}

/* SCAN_POSITION_END or more: no SCAN returns such a cursor. */
static inline uint64_t scan_position_of_cursor(uint64_t cursor)
{
    return cursor == 0 ? 0 : cursor ^ SCAN_CURSOR_TAG;
}

static inline uint64_t scan_position_cursor(uint64_t position)
{
    return position >= SCAN_POSITION_END ? 0 : SCAN_CURSOR_TAG | position;
}
#endif
