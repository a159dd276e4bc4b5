#ifndef STORAGE_STORE_H
#define STORAGE_STORE_H
#include "storage/checkpoint/checkpoint.h"
#include "storage/disk/disk.h"
#include "storage/log/log.h"

/* The store of a node: a log shared by all its groups, one memtable and one
 * checkpoint keyed by encoded key, so that splits and merges rewrite nothing.
 * Not thread-safe; belongs to its worker's loop. Path of a write:
 *
 *   store_append -> (durable, raft commits) -> store_apply -> memtable
 *   -> frozen memtable -> one sorted checkpoint transaction off the loop
 *
 * Rows found anywhere shadow the same row further right: memtable, frozen
 * memtable, checkpoint. Deletions are rows too until they reach the checkpoint. */
struct store;

struct store_options {
    struct disk *disk;
    struct checkpoint *checkpoint;     /* owned by the caller, outlives the store */
    uint64_t (*now_ns)(void *context); /* env time, for the rate of checkpoints and sync times */
    void (*poisoned)(void *context, enum kv_err err);
    void *context;
    uint64_t (*spare_bytes)(void);  /* of memory that the machine could give now, page cache included; NULL: none */
    bool may_borrow;                /* the row cache may grow into that, beyond cache_bytes_max */
    uint64_t memtable_bytes_max;    /* active and frozen together; 0 = 64 MiB; a checkpoint starts at half or before */
    uint64_t cache_bytes_max;       /* of the row cache; 0 = an eighth of memtable_bytes_max */
    uint64_t transaction_bytes_max; /* dirty pages that a checkpoint should stay within; 0 = no limit */
    uint64_t checkpoint_bytes_log;  /* also when this much log is live; 0 = 128 MiB, more for a large state */
    uint64_t dedup_retention_ms;   /* of groups whose descriptor does not say; 0 = keep */
    bool is_original;              /* of a directory that is made now: the cluster begins with it */
    uint64_t reserve_bytes;        /* claimed of the device; users' writes end when it had to be given back; 0 = 64 MiB (R15) */
    uint32_t shadow_steps;         /* hidden rows that an iterator passes before it notes them; 0 = 16 */
    struct log_options log;        /* disk, poisoned and context are filled in by the store */
};

/* Recovery. Blocking; call inside work() or before the loop runs. Reads the identity
 * file (created with `store_id_seed` when the directory is empty), the checkpoint's
 * marks, the log. KV_VERSION: a newer format; KV_CONFLICT: another node's directory;
 * KV_CORRUPT: identity or checkpoint. After an error *out, if not NULL, is good only
 * for store_damage() and store_close(). Damage in the log alone is no error: the groups it
 * may have hurt have log.damaged set, and store_damage() says where. */
enum kv_err store_open(const struct store_options *o, uint64_t store_id_seed, uint32_t node_id,
                       struct store **out);
uint64_t store_id(const struct store *s);
/* What a descriptor calls the directory that holds a replica: STORE_ORIGINAL if it was made when the cluster began, else
 * its id; another each time damage is found in it, since it may then have forgotten replicas that it held. A directory
 * remembers each replica that it was given under its birthmark, so one it does not know was never here (R4). */
uint64_t store_birthmark(const struct store *s);
bool store_is_fresh(const struct store *s);      /* the directory was empty */
bool store_is_unused(const struct store *s);     /* it holds no group and no tombstone */
/* Makes the birthmark STORE_ORIGINAL, off the loop; store_birthmark() says so once that is durable. A failed write
 * poisons the store. False: out of memory. */
bool store_mark_original(struct store *s);
const char *store_damage(const struct store *s); /* text for people, NULL: intact */
/* Drains the disk; requests under way are forgotten without done. Before the checkpoint is
 * destroyed (or crashed) and before the disk is. */
void store_close(struct store *s);
bool store_is_idle(const struct store *s); /* nothing is under way, everything appended is durable */

/* The group under which rows of STORE_AP are logged. It has no range, so its mark commits in the last transaction of a
 * checkpoint. After a crash its rows may be ahead of the mark: replay must be idempotent. */
#define STORE_GROUP_AP (UINT32_MAX - 1)

/* Groups: what recovery found and what was made since. */
struct store_group {
    struct log_group log; /* hard state, runs, compaction point */
    uint64_t applied, applied_term, clock_ms;
    uint64_t checkpointed;          /* index of the last committed mark: entries above it are needed */
    uint64_t owed_index, owed_term; /* INSTALLING: the snapshot that its rows and log were given up for */
    struct kv_slice descriptor;     /* as of `applied`; valid until the next store_describe */
    uint32_t replica;
    enum checkpoint_group_state state;
    bool unborn;       /* see store_group_birth(); counts as damaged until then */
    uint32_t absorbed; /* TOMBSTONE: the range epoch of who owns its rows; 0: it did not end by a merge */
};
/* Tombstoned groups are found (state TOMBSTONE, `replica` the highest that was here, no
 * descriptor, no log), groups still being created are not. */
bool store_group_get(const struct store *s, uint32_t group, struct store_group *out);
bool store_group_is_coming(const struct store *s, uint32_t group);                     /* it is still being created */
bool store_group_next(const struct store *s, uint32_t *cursor, uint32_t *group);       /* ascending; without tombstones */
bool store_group_next_known(const struct store *s, uint32_t *cursor, uint32_t *group); /* with them */
/* Begins a life: refused (KV_CONFLICT) if this or a later replica of the group was here
 * (R4), KV_BUSY while an earlier one still is; else as log_append(). The group exists when
 * done(KV_OK), which comes after a checkpoint. The descriptor is that of index 0; or, `owed_index` not 0, that of the
 * snapshot which is to be installed: until then it is INSTALLING, also after a restart, as applying the log from its
 * beginning under a later descriptor would not give the same rows. `a` may carry a hard state; its entries must be none. */
enum kv_err store_group_create(struct store *s, uint32_t group, uint32_t replica, struct kv_slice descriptor,
                               uint64_t owed_index, uint64_t owed_term, struct log_append *a);
/* A group comes to life by an entry of another one, as part of applying that: its rows are those which stand in its
 * range already. Exists at once; no disk is waited for. It becomes durable as rows do, with the checkpoint that holds the
 * parent's entry, or by applying that again: a life that the log then knows already goes on (unborn until then).
 * All replicas begin alike behind an index of its own, so that one can be sent to who was not there.
 * KV_CONFLICT: this or a later replica is or was here (R4), nothing happens. Other errors poison. */
enum { STORE_BIRTH_INDEX = 1,
       STORE_BIRTH_TERM = 1 };
enum kv_err store_group_birth(struct store *s, struct log_position cause, uint32_t group, uint32_t replica,
                              struct kv_slice descriptor, uint64_t clock_ms);
/* Ends an unborn replica. It has no rows; a tombstone stays. */
enum kv_err store_group_discard(struct store *s, uint32_t group);
bool store_has_room(const struct store *s, uint32_t groups); /* for so many births; else apply the entry later */
/* One group takes over another that lives here, as part of applying an entry of its own which also describes it anew
 * (store_describe): `right` is a tombstone from now on, its rows stay. Both become durable with one checkpoint, then the log
 * of `right` goes. `range_epoch`: of the new owner. Errors poison. */
enum kv_err store_group_absorb(struct store *s, uint32_t right, uint32_t range_epoch);
/* The partition does not exist any more, says a node that knows (R9). Forgotten by a restart. */
void store_group_gone(struct store *s, uint32_t group);
/* A group other than `except` that has rows in the range by its descriptor, and may not be evicted by who owns the range
 * as of `range_epoch` (R9); UINT32_MAX: none. Evicted may be who is of a lower range epoch and wholly inside, or gone. */
uint32_t store_overlap(const struct store *s, struct kv_range range, uint32_t range_epoch, uint32_t except);
/* Ends those groups and deletes all their rows, durably with the next checkpoint. */
void store_evict(struct store *s, struct kv_range range, uint32_t range_epoch, uint32_t except);
/* A group owns the replicated rows of its range in every state but TOMBSTONE, and while it installs a snapshot those of
 * the snapshot's range too. What a group gives up is deleted in the same step, unless another one here owns it.
 * Returns the owner of the key, or STORE_NO_OWNER. The same holds for all keys up to *until (empty: the end), which
 * is borrowed until a group changes. */
#define STORE_NO_OWNER UINT32_MAX
uint32_t store_owner(const struct store *s, struct kv_slice key, struct kv_slice *until);
/* Deletes the replicated rows of the range that have no owner, durably with the next checkpoint. Errors poison. */
void store_wipe_unowned(struct store *s, struct kv_range range);
/* Nobody will ask again for the idempotency records of that session whose sequence is below `floor`, so they may be
 * dropped, also when they are applied later. Their `sub` is the id, then the sequence, big-endian. An origin has one
 * session at a time; the records of its earlier ones stay. */
enum { STORE_SESSION_BYTES = STORE_SUB_BYTES - 8 };
void store_release_records(struct store *s, uint32_t origin, const uint8_t id[STORE_SESSION_BYTES], uint64_t floor);
/* Tombstones the replica durably and deletes its rows and those of `range`, with the next checkpoint;
 * done on the loop. The rows are gone at once. KV_NOT_FOUND: no such group. */
struct store_destroy {
    void (*done)(struct store_destroy *d, enum kv_err err);
    uint32_t group;
    struct kv_range range;
    struct disk_request io;
};
void store_group_destroy(struct store *s, struct store_destroy *d);
/* A row of the group was found rotten (R21): the group is damaged from now on, durably with the next
 * flush, and may only be destroyed. What is there stays for kvlog salvage. */
void store_group_damage(struct store *s, uint32_t group, const char *why);

/* The log; see log.h. Appends of many groups share one write and one fdatasync:
 * call store_flush() at the end of each turn. */
enum kv_err store_append(struct store *s, struct log_append *a);
bool store_append_with(struct store *s, const struct log_append *a, const struct log_append *told); /* log_append_with() */
void store_flush(struct store *s, bool inline_ok);
struct log *store_log(struct store *s); /* for queries, log_cached() and log_fetch() */
/* Nobody else needs the group's entries <= index. The store releases them from the log as
 * far as they are in a committed checkpoint, now and after each later one. */
void store_release(struct store *s, uint32_t group, uint64_t index);

/* The state. Rows of one applied entry become visible together and in memory;
 * the log makes them durable. `index` = applied + 1. */
enum store_op_kind { STORE_PUT,
                     STORE_DELETE,
                     STORE_DELETE_RANGE };
struct store_op {
    enum store_op_kind kind;
    struct store_row row;  /* PUT, DELETE */
    struct kv_range range; /* DELETE_RANGE: rows of row.class */
};
/* Something of it is appended or applied soon. */
void store_prefetch(const struct store *s, uint32_t group);
/* memtable_hint() for the row cache, and for the table that the next store_apply() writes. */
uint32_t store_hint(const struct store *s, enum store_class class, struct kv_slice key, struct kv_slice sub);
void store_hint_row(const struct store *s, uint32_t hint);
void store_hint_next(const struct store *s, uint32_t hint);
/* All of that for rows of STORE_DATA that are read soon, and the checkpoint's search for those that are in no table. */
void store_hint_reads(const struct store *s, const struct kv_slice *keys, uint32_t count);
void store_apply(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t clock_ms,
                 const struct store_op *ops, uint32_t op_count);
void store_describe(struct store *s, uint32_t group, struct kv_slice descriptor); /* part of the entry being applied */
/* The row as of now. The slice is valid until the next store_apply, store_flush, store_rows_release or callback
 * on the loop. KV_NOT_FOUND; KV_CORRUPT, KV_IO: the checkpoint is damaged, and the store poisoned.
 * KV_NO_MEMORY poisons the store too, so that no caller goes on as if the row were missing. */
enum kv_err store_get(struct store *s, enum store_class class, struct kv_slice key,
                      struct kv_slice sub, struct kv_slice *value);
/* store_get() for a caller that handles KV_NO_MEMORY, which then leaves the store usable. Sets row->value. */
enum kv_err store_read(struct store *s, struct store_row *row);

/* store_read() in STORE_DATA that may leave out the payload. The row is intact either way, and *value_bytes is its size
 * with the payload. */
enum kv_err store_get_header(struct store *s, struct kv_slice key, struct kv_slice *value, size_t *value_bytes);
/* store_read() whose value is also invalidated by the next call of this function. */
enum kv_err store_get_passing(struct store *s, struct store_row *row);
/* Frees the rows that were decompressed for readers. Call it between reads, so that they do not add up. */
void store_rows_release(struct store *s);
/* Whether some of those rows are on the heap because the disk had no room for them. */
bool store_rows_overflow(const struct store *s);

/* store_get() that never reads the checkpoint, and says KV_BUSY instead. */
enum kv_err store_peek(struct store *s, struct store_row *row);

/* False only if the store has no row of that class. */
bool store_may_have(const struct store *s, enum store_class class);
/* False only if the key holds no collection that has elements. It reads no row, and replicas may answer differently. */
bool store_may_have_elements(struct store *s, struct kv_slice key);

/* While the store is cold, recent reads have waited for the disk. Callers then have rows brought into the page cache
 * by other threads before they read them. This changes no result. */
bool store_is_cold(const struct store *s);
/* For a reader on the loop that has not waited for them: if the store is cold, requests these rows all at once. */
void store_expect(struct store *s, enum store_class class, struct kv_range range);
struct store_warm {                     /* the caller's memory until done, or until store_close() */
    void (*done)(struct store_warm *w); /* when `pending` has fallen to 0 */
    uint32_t pending;                   /* stays 0 if all rows were in memory */
};
/* Both copy what they are given. The work begins with the next store_flush(). */
void store_warm_row(struct store *s, struct store_warm *w, const struct store_row *row);
typedef void store_warm_fn(struct kv_slice input, const struct checkpoint_ops *ops, struct checkpoint_view *view);
void store_warm_run(struct store *s, struct store_warm *w, store_warm_fn *read, struct kv_slice input);

/* Background work: recounts, the key index, compaction. Call it about every 10 ms. */
void store_upkeep(struct store *s);

/* Begins to give the checkpoint's free pages back to the file system, unless that is under way. */
void store_compact(struct store *s);
bool store_wants_compaction(const struct store *s); /* most of the file has been free for a while */
struct store_compaction {
    bool is_running;
    enum kv_err err; /* of the last one */
    uint64_t copied_bytes, used_bytes;
};
void store_compaction(const struct store *s, struct store_compaction *out);

struct store_tally { /* of rows of STORE_DATA */
    uint64_t keys;
    uint64_t expiring; /* keys with a deadline */
    uint64_t bytes;    /* of keys and values */
};
/* A group's tally, in constant time. It includes expired keys that are not removed yet. It is exact up to about 20,000
 * writes a second, unless the store is cold. Otherwise it is an estimate until the next checkpoint or recount. */
struct store_tally store_tally(const struct store *s, uint32_t group);
bool store_tally_is_known(const struct store *s, uint32_t group); /* not just after a start or a change of range */

/* Returns how many keys of all groups have a deadline, or UINT64_MAX while the key index does not list them all. */
uint64_t store_deadline_count(const struct store *s);

/* A metered group looks up every row that it replaces or deletes, and so knows its size with its elements. Turning it
 * on reads all of those once, as does a change of its range. A restart turns it off. */
void store_meter(struct store *s, uint32_t group, bool is_on);
struct store_usage {
    bool is_known;           /* else only the last two are of use */
    bool is_overstated;      /* by a large deletion, until `scans` rises */
    uint32_t scans;          /* of its elements */
    struct store_tally live; /* its bytes include the elements */
    int64_t growth;          /* in bytes, since the last call */
};
struct store_usage store_usage_take(struct store *s, uint32_t group);

/* Counts the live keys of the first page of a range exactly, as of this call. The cost follows the rows in the
 * memtables, not those in the checkpoint. */
struct store_count {
    void (*done)(struct store_count *n, enum kv_err err);
    struct kv_range range; /* borrowed until done */
    uint64_t clock_ms;     /* keys with a deadline up to this are left out; their bytes are not */
    uint64_t wall_ms;
    /* out */
    struct store_tally live;
    bool is_undecided;   /* a key has a deadline in (clock_ms, wall_ms] */
    struct row_key next; /* where the next page begins; empty: this was the last */
};
enum kv_err store_count(struct store *s, struct store_count *n); /* an error is told at once, and done not called */
/* The same for a group's whole range, in constant time. False: its tally is an estimate, or a key may have expired by
 * `now_ms`. An estimate that has stopped changing is then corrected at once, for the next call. */
bool store_count_at_once(struct store *s, uint32_t group, struct kv_range range, uint64_t now_ms, uint64_t *keys);

/* Reports the next page of keys whose rows may be removed at `now_ms`, later and on the loop. It does nothing while a
 * page is being read, or if nothing is due. A key is reported again about every 100 ms until its row is gone, and may
 * have been written since. Needs state format 3. */
enum { STORE_PLACEHOLDER_MS = 3600 * 1000 }; /* a WATCH placeholder may be removed so long after it was last watched */
typedef void store_expired_fn(void *context, struct kv_slice *keys, uint32_t count); /* may reorder them */
void store_find_expired(struct store *s, uint64_t now_ms, store_expired_fn *found, void *context);
void store_hurry_expiry(struct store *s); /* the next search begins without the usual rest after the last one */

/* A scan sees one instant (R6): memtables are copied within the budget on the loop, the
 * checkpoint's part is read in work(), and the merge is done before `done`. */
struct store_scan {
    void (*done)(struct store_scan *s, enum kv_err err);
    enum store_class class;
    struct kv_range range; /* borrowed until done */
    uint32_t rows_max;     /* budgets: stops after either; at least one row */
    size_t bytes_max;
    bool keys_only; /* STORE_DATA: values come without their payload, and those found damaged come empty */
    /* STORE_DATA: the page also ends after so many deleted rows, even without a row. 0: no limit. */
    uint32_t deletions_max;
    bool only_measures; /* it returns no rows, but `bytes`; give it no budgets */
    bool may_end_at_once; /* a short page of keys may be read on the loop, and `done` called before it returns */
    /* out, owned by the scan until store_scan_free() */
    uint64_t bytes; /* of the rows */
    struct store_row *rows;
    uint32_t row_count;
    bool more; /* the range may hold rows behind the last one */
    struct kv_slice next; /* if deletions_max ended the page: where the next begins, a short key; else empty */
    uint64_t visits;      /* rows and tree nodes looked at, deleted ones included */
    void *memory;
    struct disk_request io;
};
void store_scan(struct store *s, struct store_scan *scan);
void store_scan_free(struct store_scan *scan);

/* Checkpoints start by themselves from store_flush(); this asks for one at
 * the next flush. `w` and its done may be NULL. */
struct store_wait {
    void (*done)(struct store_wait *w, enum kv_err err);
    struct store_wait *next;
    bool is_exact; /* it needs the state as of the next cut, and gets KV_NO_SPACE if that has to be cut again */
};
void store_checkpoint(struct store *s, struct store_wait *w); /* waits for one that covers all applied now */
/* The durable state format. A store stays at STORE_FORMAT_BASE, which earlier releases open, until it is raised. */
uint32_t store_format(const struct store *s);
/* Raises the format for good with the next checkpoint; `w` as in store_checkpoint(). */
void store_format_raise(struct store *s, uint32_t format, struct store_wait *w);
/* Three stages of writes outrunning checkpoints. Behind: slow writers down. Pressure, in percent of
 * memtable_bytes_max, beyond 100: propose no more writes. Overrun: take no entries from leaders either, unless the
 * disk is full. */
bool store_is_behind(const struct store *s);
uint32_t store_pressure(const struct store *s);
bool store_is_overrun(const struct store *s);
/* The memtables are full: apply no entry that adds rows. It ends by itself, also if checkpoints find no disk space. */
bool store_apply_must_wait(const struct store *s);
bool store_is_exhausted(const struct store *s);     /* even on a full disk, apply only entries that add no data */
bool store_writes_must_wait(const struct store *s); /* for a checkpoint: propose none now */
bool store_is_full(const struct store *s); /* the disk is: refuse writes with KV_NO_SPACE (R15) */
/* What ran out: KV_NO_SPACE, KV_MAP_FULL, KV_NO_FILES or KV_NO_MEMORY. KV_OK unless store_is_full(). */
enum kv_err store_shortage(const struct store *s);

/* Snapshots of one group (R11). Export copies under one view into a sealed file whose index, and range, are those of
 * that view's mark; chunks of it are then read and sent. */
struct store_snapshot {
    uint64_t index, term, clock_ms; /* the mark */
    struct kv_slice descriptor;     /* owned by the snapshot */
    uint64_t bytes;
    uint64_t checksum; /* XXH3-64 of the whole file */
    char file[64];
};
struct store_export {
    void (*done)(struct store_export *e, enum kv_err err); /* KV_NOT_FOUND: nothing applied yet, or no such group */
    uint32_t group;
    struct store_snapshot out; /* descriptor freed, file removed by store_export_free() */
    struct disk_request io;
    void *impl;
};
void store_export(struct store *s, struct store_export *e);
void store_export_free(struct store *s, struct store_export *e);
struct store_chunk { /* reads or writes a piece of a snapshot file, off the loop */
    void (*done)(struct store_chunk *c, enum kv_err err);
    char file[64];
    uint64_t offset;
    uint8_t *bytes; /* the caller's */
    size_t size, got;
    struct disk_request io;
    void *impl;
};
/* Snapshot files end in ".snap" (else KV_BAD_ARGUMENT) and live as long as the process: store_open
 * removes them. Exports take names that begin with "export-". */
void store_chunk_read(struct store *s, struct store_chunk *c);
void store_chunk_write(struct store *s, struct store_chunk *c); /* creates the file at offset 0 */
void store_file_remove(struct store *s, const char *file);      /* behind what is under way */
/* Installs a received file: checks it whole first (KV_CORRUPT), marks the group
 * `installing`, replaces the rows of `range`, sets the mark; the log is reset behind
 * the snapshot's index, term and vote are kept. A crash in between is found by
 * store_open (state INSTALLING, rows wiped) and the install begins anew.
 * The group must exist (KV_NOT_FOUND), and neither apply nor append from the call to done.
 * KV_BUSY: an install is under way; KV_NO_MEMORY; KV_CONFLICT: the snapshot is not ahead of
 * what is applied; KV_NO_SPACE: try again later. After an error the group is as it was if
 * its state is still LIVE, else it has no rows and waits for another install. */
struct store_install {
    void (*done)(struct store_install *i, enum kv_err err);
    uint32_t group;
    struct kv_range range;          /* borrowed until done */
    bool keep_rows;                 /* the snapshot has the same: only mark and log move on. A merge counts on what is here (R9) */
    uint32_t range_epoch;           /* of the snapshot: who is in its way is evicted with the mark, in one step (R9) */
    struct store_snapshot snapshot; /* what the sender said; index, term, bytes, checksum, file are looked at */
    struct disk_request io;
    void *impl;
};
void store_install(struct store *s, struct store_install *i);

/* A hash of the group's rows (of every scrubbed class) as they are at this call: right after an entry was applied,
 * every whole replica has the same. */
struct store_hash {
    void (*done)(struct store_hash *h, enum kv_err err); /* KV_BUSY: try again; KV_CORRUPT: a row is rotten */
    uint32_t group;
    struct kv_range range;      /* borrowed until done */
    uint64_t index, hash, rows; /* out */
};
/* An error is told at once, and done not called. KV_BUSY: a checkpoint is under way. */
enum kv_err store_hash(struct store *s, struct store_hash *h);

/* For backups: a lasting view of the whole store as it is at this call, once that is checkpointed. While it exists the
 * file grows by what checkpoints rewrite. store_close() frees it. KV_BUSY: a checkpoint is under way. */
struct store_pin;
enum kv_err store_pin(struct store *s, struct store_pin **out);
void store_pin_release(struct store_pin *p); /* NULL is fine; a read under way still ends */
/* Starts no checkpoint by itself for so long, memory permitting, or until store_pin(). True: none is under way. */
bool store_defer_checkpoints(struct store *s, uint64_t for_ns);
struct store_pin_read {
    enum kv_err (*run)(struct store_pin_read *r, const struct checkpoint_ops *ops, struct checkpoint_view *view);
    void (*done)(struct store_pin_read *r, enum kv_err err); /* on the loop, with what run() returned off it */
};
/* An error is told at once. KV_BUSY: the checkpoint is not written yet, or another read is under way. */
enum kv_err store_pin_read(struct store_pin *p, struct store_pin_read *r);
/* The same with a view of the last checkpoint, which lasts for this one read. KV_NO_MEMORY. */
enum kv_err store_checkpoint_read(struct store *s, struct store_pin_read *r);

/* About how large ranges are, in order and disjoint, as of the last checkpoint; off the loop. The caller's memory until done, or
 * until store_close(). KV_CORRUPT, KV_IO: not known. */
struct store_sizes {
    void (*done)(struct store_sizes *x, enum kv_err err);
    struct checkpoint_size *of;
    uint32_t count;
    struct checkpoint *checkpoint; /* private, as are the rest */
    enum kv_err err;
    struct disk_request io;
};
void store_sizes(struct store *s, struct store_sizes *x);

struct store_stats {
    uint64_t memtable_bytes, frozen_bytes, checkpoint_bytes, log_bytes, checkpoints, checkpoint_ns_last;
    uint64_t appends, syncs, rows_folded;
    uint64_t entry_bytes_max;     /* the most that one entry added to the memtable */
    uint64_t overdraft_bytes_max; /* the most that apply was allowed to fill while checkpoints failed */
    uint64_t compactions;
    uint64_t compactions_running; /* 0 or 1 */
    uint64_t cache_bytes, cache_bytes_max;
    uint64_t cache_hits, cache_misses; /* a miss reads the checkpoint; what a memtable answers is neither */
    uint64_t cold_reads; /* rows fetched off the loop */
    uint64_t free_bytes; /* of the file system, at the last look; UINT64_MAX: unknown */
    uint64_t unowned_rows; /* that the last scrub found and could not remove */
};
void store_stats(const struct store *s, struct store_stats *out);
void store_scrubbed(struct store *s, uint64_t unowned_rows);
#endif
