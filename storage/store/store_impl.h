#ifndef STORAGE_STORE_IMPL_H
#define STORAGE_STORE_IMPL_H
#include "client/base/key.h"
#include "client/base/map.h"
#include "client/base/slab.h"
#include "storage/disk/identity.h"
#include "storage/format/stored_row.h"
#include "storage/memtable/memtable.h"
#include "storage/store/key_index.h"
#include "storage/store/row_cache.h"
#include "storage/store/store.h"

/* What the files of the store share. Reading order: store.c (open, apply, flush), store_get.c,
 * store_group.c (which groups there are), store_life.c (how they begin and end), store_recover.c (what a start makes of
 * them), store_fold.c (checkpoints), store_scan.c, then snapshot_*.c. */

/* A request under way on the checkpoint thread, listed so that store_close() can free it
 * when the disk has forgotten it. `run` touches only memory of the job (R24). */
struct job {
    struct disk_request io;
    struct store *store;
    enum kv_err err; /* set by run; KV_CLOSED if it never ran, because the machine stopped */
    struct job *next, **link;
    void (*run)(struct job *j);     /* off the loop; NULL: nothing to do there */
    void (*done)(struct job *j);    /* on the loop; ends or submits the job again */
    void (*discard)(struct job *j); /* the store closes: free everything */
};
void job_begin(struct store *s, struct job *j);
void job_work(struct job *j); /* in DISK_LANE_CHECKPOINT */
void job_work_in(struct job *j, enum disk_lane lane);
void job_end(struct job *j); /* the memory is the caller's again */
/* An answer that is known at once, but may not come inside the call: through the caller's own
 * request, which needs no memory. */
void store_refuse(struct store *s, struct disk_request *io,
                  void (*done)(struct disk_request *q, enum kv_err err));

struct meter { /* of a group (store_size.c) */
    bool is_known;
    int64_t element_bytes, growth;
    uint64_t uncounted;  /* deleted ranges that element_bytes still includes */
    uint64_t generation; /* changes when a scan under way becomes worthless */
    uint32_t scans;
};

/* What each applied entry looks at stands in front. */
struct group {
    uint32_t group, replica;
    enum checkpoint_group_state state;
    bool creating;   /* until mark and log record are durable */
    bool destroying; /* a tombstone, but not yet a durable one */
    bool installing; /* a snapshot is on its way in */
    bool damaged;
    bool unborn;  /* the log knows it, and the entry of another group that it was born by is to be applied again */
    bool newborn; /* without a committed mark yet: its first one stands beside its parent's */
    bool dirty;   /* its mark goes with the next checkpoint */
    bool narrows; /* by the entry being applied; its range had ended at `former_to` */
    bool is_metered;
    uint64_t applied, applied_term, clock_ms;
    uint64_t table_rows; /* that it added to the active memtable */
    struct {
        bool is_known, is_exact;
        struct store_tally sum; /* an estimate may fall below zero, modulo 2^64 */
        uint64_t generation;    /* changes when a count under way becomes worthless */
        uint64_t estimates;     /* how often it has missed a write */
        uint64_t asked_at;      /* `estimates` at the last store_count_at_once() */
    } tally;
    uint64_t checkpointed, released;
    uint64_t owed_index, owed_term; /* INSTALLING: the snapshot's, of which the mark says them too */
    uint64_t checkpointed_clock_ms; /* of the last committed mark: no entry is applied again with an earlier one */
    struct kv_slice descriptor;     /* owned */
    struct kv_slice wipe;           /* owned; INSTALLING: the mark's descriptor, see install_mark_write() */
    /* From the descriptor, for the dedup sweep; no range if it does not decode. */
    bool has_range;
    struct kv_slice from, to, former_to; /* owned */
    uint32_t range_epoch;
    uint64_t retention_ms;
    uint32_t absorbed; /* TOMBSTONE: by whom owns its rows, as of that range epoch */
    bool gone;         /* LIVE: absorbed, says another node */
    struct meter meter;
};

enum { SNAPSHOT_FILE_BYTES = 64 };

enum { GROUPS_NEAR = 64 };

struct record_place { /* among idempotency records as they lie */
    uint32_t run;
    struct kv_key key; /* size 0: the first one */
};

/* store_seen.c: which rows of some kind there may be, by memtable_hash(). */
struct seen {
    enum store_class class;            /* STORE_DEDUP: idempotency records; STORE_DATA: heads of collections */
    struct seen_filter *whole, *young; /* NULL: none */
    bool is_cut_durable;               /* the checkpoint has all rows from before `young` began */
    bool is_wanted;                    /* somebody has asked since `whole` was made */
    struct seen_walk *walk;            /* on its way through the checkpoint, for `young` */
};

struct garbage {    /* store_garbage.c */
    uint64_t bytes; /* of checkpointed elements that the active memtable deletes, at least */
    uint64_t rest_until_ns;
    bool has_grown, is_measuring; /* has_grown: perhaps, since the last pass began */
};

enum { BUDGET_IDLE_BYTES = 32 << 20 }; /* an idle store checkpoints once it has written or deleted so much */

struct budget {                    /* store_budget.c */
    uint64_t state_bytes;          /* pages in use in the checkpoint */
    uint64_t rows, group_rows_max; /* in the active memtable: of all groups, of the busiest one */
    uint64_t deleted_bytes;        /* since the last cut */
    uint64_t allowance;            /* during a checkpoint: bytes that the active memtable may have by now */
    uint64_t cut_ns, paced_ns, deferred_until_ns;
    uint64_t overdraft_bytes, overdraft_ns; /* while checkpoints fail: what apply may fill; when that rises next */
    uint64_t window_ns, window_bytes; /* applied since then */
    bool is_idle;
    struct garbage garbage;
};

struct tallies { /* store_tally.c */
    uint32_t lookups_spent, countdown;
    uint64_t writes; /* since the last step */
    uint64_t refilled_ms, random, generation;
    bool has_work, is_counting;
    bool is_disturbed; /* some tally has become an estimate since the recount began */
    uint32_t cursor;   /* into store.ordered */
    uint64_t rest_until_ns;
    /* The recount under way, and its group as it began. */
    uint32_t group, pages;
    uint64_t group_generation, applied, started_ns;
    struct store_tally before, counted;
    struct store_count count;
    struct row_key from, to;
};

struct meters { /* store_size.c */
    bool has_work, is_scanning;
    uint32_t cursor; /* into store.ordered */
    uint64_t generation;
    uint64_t entry_rows, entry_bytes; /* read of the ranges that the current entry deletes */
    /* The scan under way, and its group as it began. */
    uint32_t group;
    struct meter before;
    struct store_scan scan;
    struct row_key from, to;
};

struct expiry {                       /* store_expiry.c */
    uint64_t floor_ms, next_floor_ms; /* next: as far as the pass under way knows */
    uint64_t until_ms, rest_until_ns, build_ns;
    bool is_indexed, is_building, is_in_pass, is_reading;
    bool is_damaged; /* a pass has met a damaged run of deadlines */
    store_expired_fn *found;
    void *context;
    struct store_scan scan;
    struct row_key from;
};

struct cold { /* store_cold.c */
    bool is_cold;
    uint64_t debt_ns, fault_ns; /* fault_ns: how long one takes, a moving average */
    uint64_t checked_ns;        /* 0: not in this turn */
    uint32_t waiting_count, batches;
    uint64_t reads_unchecked, loop_faults;
    struct warm_row *waiting, *waiting_last;
    uint64_t file_ahead_ns; /* the file is not read ahead before; UINT64_MAX: it is being read */
};

enum { CACHE_BYTES_MIN = 1 << 20 };
struct cache_loan { /* cache_size.c */
    uint64_t bytes_max;
    uint64_t look_ns, grow_ns; /* not before */
};

struct cache_fill { /* cache_fill.c */
    const struct row *written; /* This row of the frozen or the spare table is cached next, unless it is NULL. */
    bool is_pass_due;          /* The store has just opened, so a pass need not wait for misses. */
    uint64_t misses;           /* Since the last pass, reads have missed so many rows that a pass would cache. */
    struct cache_pass *pass;   /* This is NULL unless a pass is under way. */
};

struct plain {               /* store_get.c */
    struct kv_arena rows;    /* until store_rows_release() */
    struct kv_arena passing; /* until plain_pass() */
    struct kv_arena peeked;  /* until the next store_get_passing() */
    bool has_spilled, has_overflowed;
};

struct compaction { /* store_compact.c */
    bool is_running, is_stepping, is_replaced, is_sparse;
    enum kv_err err;
    uint64_t copied_bytes, sparse_ns, not_before_ns;
    uint64_t busy_ns;         /* The store was last busy at this time. */
    uint64_t used_bytes_peak; /* The state has had at most this size since the store opened or was compacted. */
    struct store_wait wait;
};

struct space {             /* store_space.c */
    uint64_t free_bytes;   /* at the last look, less what checkpoints may have taken since */
    uint64_t frozen_bytes; /* that the checkpoint under way may take */
    uint32_t failures;     /* checkpoints that found no room, since the last that did */
};

struct reclaim { /* store_reclaim.c */
    bool is_stepping, is_repacking;
    bool has_free_pages, has_changed_rows; /* perhaps, since the last step; since the last pass began */
    uint64_t rows_peak;                    /* since then, while space was tight */
    uint64_t not_before_ns;
    struct checkpoint_reclaim at;
};

struct store {
    struct store_options o;
    struct store_identity identity;
    uint32_t format, format_wanted; /* durable; to be written by the next checkpoint */
    bool fresh, poisoned, space_low, reserve_claimed;
    enum kv_err fold_shortage; /* why the checkpoint under way has to be retried */
    char damage[256]; /* "" = none */
    struct log *log;
    struct checkpoint_view *view;
    struct memtable *active, *frozen;
    struct memtable *spare;          /* the one checkpointed last, kept for its memory; NULL: none */
    uint64_t layering;               /* changes whenever the rows beneath `active` may change */
    struct row_cache *cache;         /* NULL: none */
    uint64_t cache_bytes_asked;
    struct cache_loan loan;
    struct cache_fill fill;
    struct plain plain;
    uint64_t read_stored_bytes, read_plain_bytes; /* of the rows that store_get() took from the checkpoint */
    struct kv_map groups;            /* -> struct group */
    struct group *near[GROUPS_NEAR]; /* that of id g, mostly, at g % GROUPS_NEAR, as in the log */
    struct kv_slab groups_slab;
    struct group **ordered;
    uint32_t group_count, group_room;
    struct fold *fold;                         /* the checkpoint under way; owns no more than it says */
    struct store_wait *waiting, **waiting_end; /* for a checkpoint cut from now on */
    bool fold_asked;
    uint64_t retry_ns, space_ns; /* not before */
    uint64_t trim_ns;            /* 0: nothing to give back */
    bool space_asked;
    uint64_t log_bytes_cut; /* appended bytes at the last cut */
    struct job *jobs;
    uint32_t job_count;
    struct record_place sweep; /* where the next dedup sweep goes on */
    struct seen records, heads;
    struct session *sessions; /* store_sessions.c */
    size_t session_bytes;     /* of the records that wait in them */
    struct budget budget;
    struct cold cold;
    struct tallies tallies;
    struct meters meters;
    struct expiry expiry;
    struct compaction compaction;
    struct space space;
    struct reclaim reclaim;
    uint64_t view_changes;   /* calls of store_view_changed() */
    uint32_t classes_stored; /* a bit for each class with rows in the view */
    uint64_t names; /* numbers of export files */
    struct store_stats stats;
};

#define STORE_SPACE_INTERVAL_NS UINT64_C(1000000000)

static inline uint64_t store_now(const struct store *s)
{
    return s->o.now_ns == NULL ? 0 : s->o.now_ns(s->o.context);
}
void store_poison(struct store *s, enum kv_err err);
void store_damage_set(struct store *s, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Calls destroy(memory), off the loop if unmapping so many bytes would take milliseconds. */
void store_free_memory(struct store *s, void (*destroy)(void *memory), void *memory, size_t bytes);
bool store_table_put(struct store *s, const struct store_row *row); /* into the active memtable; false: no memory */
bool store_wipe(struct store *s, struct kv_range range); /* deletes its replicated rows; false: no memory */
enum { SHADOW_STEPS_DEFAULT = 16 };
static inline uint32_t shadow_steps(const struct store *s)
{
    return s->o.shadow_steps != 0 ? s->o.shadow_steps : SHADOW_STEPS_DEFAULT;
}
void store_view_changed(struct store *s); /* it was opened, or renewed after a checkpoint or an install */

/* store_get.c. What the memtables alone say of a row, and the checkpoint alone, in stored form. Neither fills
 * the cache. */
enum memtable_found store_tables_get(const struct store *s, enum store_class class, struct kv_slice key,
                                     struct kv_slice sub, struct kv_slice *value);
enum kv_err store_checkpoint_get(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice sub,
                                 struct kv_slice *value);
void cache_applying(struct store *s, const struct store_op *op);
void cache_forget(struct store *s, struct kv_range range); /* its replicated rows have changed by other means */
bool cache_offer(struct store *s, const struct store_row *row, bool exists); /* of the checkpoint; false: not needed */

/* cache_size.c */
uint64_t cache_state_bytes(const struct store *s);
void cache_step(struct store *s);
void cache_free(struct store *s, struct row_cache *cache); /* Frees a cache that is no longer used, or NULL. */

/* cache_fill.c */
void cache_fill_step(struct store *s, bool is_tick); /* Call this after cache_step(). */
void cache_fill_frozen(struct store *s);             /* Notes that a memtable has been frozen. */
void cache_fill_fetched(struct store *s);            /* Notes that a cold read has cached a row of STORE_DATA. */
void cache_fill_free(struct store *s);               /* Ends the pass, whose job must not be running. */

/* Decodes a row of the checkpoint for store_get(), store_get_header() or store_get_passing(). False: out
 * of memory. */
enum plain_use { PLAIN_WHOLE, PLAIN_HEADER, PLAIN_PASSING, PLAIN_PEEKED };
bool plain_decode(struct store *s, enum store_class class, struct kv_slice key, struct kv_slice *value,
                  enum plain_use use);
void plain_pass(struct store *s); /* ends the rows of PLAIN_PASSING */
void plain_free(struct store *s);

/* store_sessions.c. They poison the store if memory runs out. */
bool sessions_take(struct store *s, const struct store_op *op); /* of STORE_DEDUP; false: the memtable is to take it */
bool sessions_get(const struct store *s, struct kv_slice key, struct kv_slice sub, struct kv_slice *value);
bool sessions_spill(struct store *s); /* into the memtable; false: no memory */
void sessions_free(struct store *s);
/* A checkpoint copies the floors at its cut, and leaves out the records below them. */
void sessions_copy_floors(const struct store *s, struct kv_buf *floors);
bool sessions_have_released(struct kv_slice floors, struct kv_slice sub);

/* store_pin.c */
bool checkpoints_are_deferred(const struct store *s);

/* store_compact.c */
void compaction_step(struct store *s);

/* store_cold.c */
enum { COLD_SEARCH_STEPS = 16 }; /* a search is about as likely to meet a new page as so many steps of a cursor */
void cold_note_read(struct store *s, size_t bytes, uint32_t steps); /* of the checkpoint, on the loop */
void cold_note_skipped(struct store *s);                            /* because the store is cold */
void cold_step(struct store *s);
void cold_free(struct cold *c);

/* store_tally.c */
void tally_applying(struct store *s, struct group *g, const struct store_op *op); /* of STORE_DATA, before it is */
void tally_forget(struct store *s, struct group *g); /* its range changed, or its rows did by other means */
void tally_step(struct store *s);
struct tally_cut { /* a tally that is an estimate is corrected by the next checkpoint */
    bool is_wanted, is_counted;
    uint64_t generation, estimates;     /* as of the cut, */
    struct store_tally before, counted; /* and so are both */
};
struct tally_cut tally_cut(const struct group *g);
void tally_checkpointed(struct store *s, struct group *g, const struct tally_cut *cut);

/* store_size.c */
void meter_applying(struct store *s, struct group *g, const struct store_op *op, bool is_first); /* of its entry */
void meter_note(struct group *g, int64_t bytes);     /* a change has added so many */
void meter_forget(struct store *s, struct group *g); /* its range changed, or its rows did by other means */
void meter_step(struct store *s);

/* store_expiry.c */
bool expiry_applied(struct store *s, const struct store_row *row); /* put into STORE_DATA; false: no memory */
void expiry_forget(struct store *s);                               /* rows went straight into the checkpoint */
void expiry_look(struct store *s);
void expiry_step(struct store *s);

/* store_identity.c: {store id, node id} of the directory, or a new one. Blocking. */
enum kv_err identity_impair(struct store *s); /* blocking */
enum kv_err identity_load(struct store *s, uint64_t id_seed, bool state_is_empty);

/* store_group.c */
struct group *group_find(const struct store *s, uint32_t group);
struct group *group_add(struct store *s, uint32_t group); /* NULL: no memory */
bool group_descriptor_set(struct store *s, struct group *g, struct kv_slice descriptor);
void groups_free(struct store *s);
void group_checkpointed(struct store *s, const struct checkpoint_mark *m);
/* The mark of a group as of now; borrows the group's memory. */
struct checkpoint_mark group_mark(const struct group *g);
void group_bury(struct group *g, uint32_t replica); /* a tombstone, of that replica id and all below */
void group_damaged(struct store *s, struct group *g, const char *why);
bool slice_dup(struct kv_slice from, struct kv_slice *to); /* owned copy; frees the old `to` */
void slice_free(struct kv_slice *s);

/* store_life.c */
void group_wipe(struct store *s, const struct group *g); /* all rows that it alone owns; errors poison */

/* store_recover.c */
enum kv_err groups_recover(struct store *s);

/* store_space.c: claims the reserve, blocking; looks after it once a second. */
void space_open(struct store *s);
void space_step(struct store *s);
void space_look_soon(struct store *s);
bool space_is_tight(const struct store *s);
bool space_shortage_lasts(const struct store *s); /* what the store can free by itself has not been enough */
uint64_t space_floor_bytes(const struct store *s); /* that a checkpoint which adds to the state must leave free */
bool space_wants_checkpoint(const struct store *s);
bool space_is_overdrawn(const struct store *s); /* the memtables hold all that their checkpoints have room for */
void space_cut(struct store *s);                /* before the active table is frozen */
void space_checkpointed(struct store *s);       /* or the checkpoint has failed */

/* store_garbage.c */
void garbage_step(struct store *s);

/* store_reclaim.c */
void reclaim_step(struct store *s);

/* store_budget.c */
/* The size at which a memtable is checkpointed, once the state has grown by `incoming_bytes`. */
uint64_t budget_table_bytes(const struct store *s, uint64_t incoming_bytes);
bool budget_wants_checkpoint(const struct store *s);
bool budget_is_heavy(const struct store *s, const struct group *g); /* its new rows need most of a transaction */
void budget_applied(struct store *s, struct group *g, const struct store_op *op, uint64_t new_rows);
void budget_cut(struct store *s);
void budget_measure(struct store *s); /* the view was opened or renewed */
void budget_step(struct store *s);

/* store_fold.c */
void fold_step(struct store *s); /* from store_flush() */
void fold_cut(struct store *s);  /* none is under way: cuts one here and now */

/* store_seen.c */
void seen_begin(struct store *s);                    /* the tables are empty */
void seen_hint(const struct seen *n, uint32_t hash); /* from memory */
struct seen *seen_for(struct store *s, enum store_class class);
bool seen_takes(const struct store_row *row); /* it is a record or a head, so its hash must be added when it is put */
void seen_add(struct seen *n, uint32_t hash);
bool seen_never(const struct seen *n, uint32_t hash); /* true: there is no such row */
void seen_cut(struct store *s);                       /* a checkpoint is cut */
void seen_checkpointed(struct store *s);              /* and durable */
void seen_step(struct store *s);
void seen_free(struct seen *n);

/* store_range.c: ranges wiped in transactions of bounded size. Off the loop or before it runs. */
enum kv_err range_wipe(struct checkpoint *c, struct checkpoint_view *v, struct kv_range range);
struct kv_range range_span(struct kv_range a, struct kv_range b); /* the smallest range that contains both */
/* The descriptor of an INSTALLING mark: u16 size and bytes of `from`, the same of `to`, then
 * the group's descriptor from before. */
bool install_mark_write(struct kv_range range, struct kv_slice descriptor, struct kv_slice *out);
bool install_mark_read(struct kv_slice bytes, struct kv_range *range, struct kv_slice *descriptor);
#endif
