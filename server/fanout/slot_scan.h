#ifndef SERVER_FANOUT_SLOT_SCAN_H
#define SERVER_FANOUT_SLOT_SCAN_H
#include "client/base/buf.h"

/* One SCAN reply over a hash keyspace, with a cursor that needs no state on any node.
 *
 * A key does not fit into a cursor, so SCAN orders keys by (slot, 32-bit hash of the key), and the cursor is a position
 * in that order. A key that exists throughout a scan is returned exactly once. Rows are stored by (slot, key), so a
 * slot is always read whole. A large slot, as a hash tag makes it, is read several times, for a range of hashes each. */
struct slot_scan {
    uint32_t slot;               /* being read; KV_SLOTS at the end */
    uint64_t hash_from, hash_to; /* the keys of this slot that belong in the reply */
    struct kv_buf keys;          /* the reply so far, as bulk strings; the caller frees it and checks `failed` */
    uint64_t key_count;
    size_t slot_offset; /* where this slot's keys begin in `keys` */
    uint64_t slot_key_count;
    size_t slot_bytes_max;
};

/* False: no SCAN returns such a cursor. One slot contributes about `slot_bytes_max` bytes at most. */
bool slot_scan_init(struct slot_scan *s, uint64_t cursor, size_t slot_bytes_max);
/* Offers a key of the current slot. */
void slot_scan_add(struct slot_scan *s, struct kv_slice key);
/* The current slot has been read to its end, and `slot` is the next that may have keys. False: the reply must end here,
 * because it holds only part of the current slot. */
bool slot_scan_advance(struct slot_scan *s, uint32_t slot);
/* Valid right after slot_scan_advance(). 0 at the end, and always below 2^53, so that a double can hold it. */
uint64_t slot_scan_cursor(const struct slot_scan *s);
#endif
