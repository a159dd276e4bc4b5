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
 *   counter   One entry per actor, holding a struct ap_tally. There is no clock. SET writes the entry of AP_ACTOR_SET,
 *             so that the last of several wins.
 *
 * Deadlines are last-write-wins registers beside the values. Each entry has one, which its write sets or inherits, and
 * which an EXPIRE that sees the entry replaces. The row has one for the entries that an EXPIRE did not see.
 * ap_entry_deadline() chooses between the two. A sibling's deadline never changes.
 *
 * An entry is *doubted* if it comes from an older copy of a directory, and may have been deleted and purged since. It
 * is not live, and no trim takes it. A merge with a row that has the entry undoubted ends that (feature level 5).
 *
 * A row is *extended* if it holds more than feature level 2 can encode. Merging two others never gives one.
 * The encoding is in docs/reference/storage-formats.md. No bytes at all stand for a key of which nothing is known. */
enum {
    AP_STAMP_SHIFT = 16, /* a stamp is a hybrid clock: milliseconds << 16, plus a count */
    AP_TALLY_BYTES = 24,
    AP_ACTOR_SET = 0,           /* no node writes under it */
    AP_ROW_BYTES_MAX = 14 << 20 /* a row fits into one frame and one log entry */
};
#define AP_STAMP_MAX (UINT64_C(1) << 62)

struct ap_dot { /* names one write; an actor's stamps on one key increase */
    uint64_t actor, stamp;
};
struct ap_entry {
    struct ap_dot dot;
    uint64_t expire_stamp, expire_ms; /* its own deadline; 0 ms: never */
    uint64_t seen_stamp, seen_total;  /* counter: the tally as the last EXPIRE saw it */
    struct kv_slice value;
    bool is_doubted;
};
struct ap_row {
    enum kv_conflict conflict;
    uint64_t expire_stamp, expire_ms; /* the key's latest deadline; not in siblings */
    uint64_t expire_actor;            /* who set it; 0: a delete, or a write below feature level 3 */
    uint64_t expire_age_ms;           /* for how long the key had lived without a break when it was set */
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

bool ap_row_is_extended(const struct ap_row *row);
bool ap_row_covers(const struct ap_row *row, struct ap_dot dot);
uint64_t ap_row_stamp(const struct ap_row *row); /* the highest in it */
/* Since when the key's deadline has been extended in time, however often. */
uint64_t ap_row_since_ms(const struct ap_row *row);

struct ap_deadline {
    uint64_t stamp, ms; /* when it was set, and when it passes; 0 ms: never */
};
/* A deadline covers only writes stamped before it was set or before it passes. If a fast clock has raised the key's
 * stamps beyond it, they only count and tell no time: then it covers the writes that count on from about its own. */
bool ap_deadline_covers(struct ap_deadline deadline, uint64_t write_stamp);
/* The deadline that applies to an entry.
 * The row's does not apply to an entry that had expired by ap_row_since_ms(), or whose write named its own. */
struct ap_deadline ap_entry_deadline(const struct ap_row *row, const struct ap_entry *e);
bool ap_entry_is_live(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms);
/* The deadline that has passed and hides the entry, or a part of its tally; all zero if there is none. */
struct ap_deadline ap_entry_hidden_by(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms);
/* A counter entry's tally, with the increments that have expired counted as deleted. */
struct ap_tally ap_entry_tally(const struct ap_row *row, const struct ap_entry *e, uint64_t now_ms);
bool ap_row_is_live(const struct ap_row *row, uint64_t now_ms);
/* The deadline of a counter or set has passed. Later writes may still be live. */
bool ap_row_has_expired(const struct ap_row *row, uint64_t now_ms);

/* Appends the row to `out`, with the entries that were written before `stamp` doubted. KV_MALFORMED, KV_NO_MEMORY. */
enum kv_err ap_row_doubt(struct kv_slice bytes, uint64_t stamp, struct kv_arena *arena, struct kv_buf *out);

/* Removes the members or siblings that had expired by then, which no merge undoes. False: there were none. */
bool ap_row_trim(struct ap_row *row, uint64_t settled_ms);

/* These change a row that is not `lww`, and extend none. False: out of memory. */
void ap_row_clear_deadline(struct ap_row *row);
bool ap_row_clear_values(struct ap_row *row, struct kv_arena *arena);
bool ap_row_clear(struct ap_row *row, struct kv_arena *arena); /* both */
#endif
