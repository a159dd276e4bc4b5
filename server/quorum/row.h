#ifndef SERVER_QUORUM_ROW_H
#define SERVER_QUORUM_ROW_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "client/base/err.h"
#include "client/wire/quorum.h"

/* The state of one key in an AP keyspace: a state-based CRDT. Merging is commutative, associative and idempotent, and
 * the encoding is canonical, so replicas that have seen the same writes hold the same bytes. All functions are pure.
 *
 *   lww       `clock` is the dot of the winning write, and `entries` its value. No entry: a tombstone.
 *   siblings  A dotted version vector set. An entry survives a merge unless the other side's clock covers its dot
 *             and the other side does not have it.
 *   set       The same, with one entry for each add: an add-wins observed-remove set.
 *   counter   One entry per actor, holding a struct ap_tally. There is no clock.
 *
 * The encoding is in docs/storage-formats.md. No bytes at all stand for a key of which nothing is known. */
enum {
    AP_STAMP_SHIFT = 16, /* a stamp is a hybrid clock: milliseconds << 16, plus a count */
    AP_TALLY_BYTES = 24,
    AP_ROW_BYTES_MAX = 14 << 20 /* a row fits into one frame and one log entry */
};
#define AP_STAMP_MAX (UINT64_C(1) << 62)

struct ap_dot { /* names one write; an actor's stamps on one key increase */
    uint64_t actor, stamp;
};
struct ap_entry {
    struct ap_dot dot;
    uint64_t expire_ms; /* lww and siblings; 0: never */
    struct kv_slice value;
};
struct ap_row {
    enum kv_conflict conflict;
    uint64_t expire_stamp, expire_ms; /* counter and set: a last-write-wins register for the whole key */
    struct ap_dot *clock;             /* by actor */
    struct ap_entry *entries;         /* by actor, then stamp */
    uint32_t clock_count, entry_count;
};

/* An actor's share of a counter is total - reset_total, modulo 2^64. A delete records the total that it saw, so later
 * and concurrent increments survive it, and the deleted ones do not return with them. */
struct ap_tally {
    uint64_t total, reset_stamp, reset_total;
};
struct ap_tally ap_tally_read(struct kv_slice value);
struct kv_slice ap_tally_write(struct ap_tally tally, struct kv_arena *arena); /* data NULL: out of memory */

/* `out` points into `bytes` and the arena. Without bytes it is an empty row. KV_MALFORMED, KV_NO_MEMORY. */
enum kv_err ap_row_decode(struct kv_slice bytes, struct kv_arena *arena, struct ap_row *out);
void ap_row_encode(const struct ap_row *row, struct kv_buf *out);
/* Both rows are of one kind. `out` borrows their values. KV_NO_MEMORY. */
enum kv_err ap_row_join(const struct ap_row *a, const struct ap_row *b, struct kv_arena *arena, struct ap_row *out);
/* Appends the join of two encoded rows to `out`, which holds neither. KV_MALFORMED, KV_NO_MEMORY. */
enum kv_err ap_row_merge(struct kv_slice a, struct kv_slice b, struct kv_arena *arena, struct kv_buf *out);

bool ap_row_covers(const struct ap_row *row, struct ap_dot dot);
uint64_t ap_row_stamp(const struct ap_row *row);                    /* the highest in it */
bool ap_row_has_expired(const struct ap_row *row, uint64_t now_ms); /* a counter or set as a whole */
bool ap_entry_is_live(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms);
bool ap_row_is_live(const struct ap_row *row, uint64_t now_ms);
/* Deletes everything in a row that is not `lww`, and its expiry. False: out of memory. */
bool ap_row_clear(struct ap_row *row, struct kv_arena *arena);
#endif
