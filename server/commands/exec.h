#ifndef SERVER_EXEC_H
#define SERVER_EXEC_H
#include "client/base/buf.h"
#include "client/base/key.h"
#include "client/base/op.h"
#include "client/wire/message.h"
#include "server/commands/entry_rules.h"
#include "server/core/limits.h"
#include "storage/format/command.h"
#include "storage/format/value.h"
#include "storage/store/store.h"

/* Commands as pure functions (R7): exec_run() is a function of (state, clock, arguments)
 * and produces a RESP3 reply and, for writes, the rows to change. It runs a write at
 * apply on every replica with the entry's stamp as clock, so the same entry gives the
 * same bytes everywhere; it runs a read on whoever serves it.
 *
 * Nothing here knows sockets, groups or time. Limits come from the descriptor and from core/limits.h.
 *
 * A command can end early in two ways, and both discard all its changes:
 * - A refusal depends only on the arguments and the state, so every replica makes it. It becomes the reply.
 * - A fault is local: I/O, memory, corruption. exec_run() returns it, and the reply must not be used.
 *
 * A fault at apply stops the replica. So the entry of a client's write has an allowance of memory, which depends only
 * on its arguments. Every replica refuses an entry that would exceed it, with KV_NO_MEMORY in `err`. The write then
 * runs in a batch, which executes on one node and logs only its effects (request/planner.h). */

/* From a state: its reader has used up a limit. The command is refused. Any other error but KV_NOT_FOUND is a fault. */
#define EXEC_EXHAUSTED KV_TOO_BIG

struct exec_page { /* the first live rows of STORE_ELEMENTS in a range */
    struct kv_range range; /* neither bound is empty */
    bool is_descending;
    uint32_t rows_max;
    struct store_row *rows; /* room for rows_max */
    uint32_t row_count;     /* out; below rows_max only if the range has no more, or with is_cut */
    bool is_passing;        /* its rows need to be valid only until the next such page */
    uint32_t bytes_max;     /* it may end with the row whose value brings it to this size; 0: no limit */
    bool may_omit_values;   /* a state may leave the values empty, so only an unlogged read sets this */
    bool is_cut;            /* out: it has ended for that reason */
};

/* For a state that fills a page: call it after each row. True: the page ends here. */
static inline bool exec_page_cut(struct exec_page *page, size_t value_bytes)
{
    page->is_cut = page->bytes_max != 0 && value_bytes >= page->bytes_max;
    if (page->bytes_max != 0 && !page->is_cut) page->bytes_max -= (uint32_t)value_bytes;
    return page->is_cut;
}

struct exec_state { /* where rows are read; implemented over store_get(), or by a test */
    /* The live DATA row of an encoded key. KV_NOT_FOUND; KV_CORRUPT, KV_IO, KV_NO_MEMORY. The slices are
     * valid until exec_run() returns. */
    enum kv_err (*get)(struct exec_state *s, struct kv_slice key, struct kv_slice *row);
    /* The same, but the row may lack its payload; *row_bytes is its size with it. NULL: use get(). */
    enum kv_err (*get_header)(struct exec_state *s, struct kv_slice key, struct kv_slice *row, size_t *row_bytes);
    /* The same for any class: sets row->value. */
    enum kv_err (*get_row)(struct exec_state *s, struct store_row *row);
    /* The same, but the value is valid only until the next call, so that it takes no memory. NULL: use get_row(). */
    enum kv_err (*get_passing)(struct exec_state *s, struct store_row *row);
    /* Fills the page; its slices too are valid until exec_run() returns. */
    enum kv_err (*get_page)(struct exec_state *s, struct exec_page *page);
    /* A hint that changes no result: all element rows of a range are read next. May be NULL. */
    void (*expect)(struct exec_state *s, struct kv_range range);
    /* False only if the key holds no collection that has elements. NULL: not known. */
    bool (*may_have_elements)(struct exec_state *s, struct kv_slice key);
    /* Whether the rows that it keeps for this command take memory, for lack of room on the disk. May be NULL. */
    bool (*is_short_of_room)(struct exec_state *s);
};

struct exec_place { /* where new partitions may live: what partition 0's descriptor says */
    uint32_t nodes[DESCRIPTOR_REPLICAS_MAX], node_count;
    uint64_t stores[DESCRIPTOR_REPLICAS_MAX]; /* birthmarks of their directories */
    uint32_t first_partitions, reserved_ids;
    uint64_t dedup_retention_ms;
};

struct exec_unranked { /* a sorted set that needs KVRANKSTEP (group/ranking.h) */
    bool is_set;
    uint32_t keyspace;
    struct kv_buf key;
};

struct exec_use {    /* what eviction knows of a key */
    bool is_counted; /* its policy goes by frequency, and not by idle time */
    uint32_t count;
    uint64_t idle_ms;
};
/* This node's record of when keys were used (eviction/uses.h). Keys are encoded. */
struct exec_uses {
    /* `logged_ms` is the clock of the entry that uses the key on every replica; 0: only this node runs the command. */
    void (*note)(struct exec_uses *u, struct kv_slice key, uint64_t logged_ms);
    /* False: the key's keyspace tracks no uses. */
    bool (*find)(struct exec_uses *u, struct kv_slice key, struct exec_use *out);
};

struct exec {
    /* in: exec_init() sets them (exec_setup.h) */
    struct exec_state *state;
    const struct kv_key_rule *rule; /* how the partition's keys are encoded */
    uint64_t clock_ms;              /* expiry is judged by this alone (R14) */
    uint64_t latest_ms;             /* the time may be as late as this; 0: it is not in doubt */
    uint64_t wall_ms;               /* reads only: a deadline in (clock_ms, wall_ms] sets needs_clock */
    struct kv_slice known;          /* the user key that known_key encodes, if its caller has done so; by address */
    const struct kv_key *known_key;
    struct kv_version version; /* of the rows written */
    uint32_t value_bytes_max;  /* the keyspace's limit; see exec_whole_bytes_max() and exec_string_bytes_max() */
    uint32_t feature; /* the partition's feature level, this entry's included; in exec_check() the highest */
    const struct exec_place *place; /* NULL: not partition 0, which alone holds keyspaces */
    struct kv_buf *reply;           /* one RESP3 value is appended */
    struct kv_buf *rows;            /* memory for new rows; cleared by the caller */
    struct kv_range range;          /* of the partition; transactions need it, and collections outside hash keyspaces */
    uint64_t seed;                  /* of random choices, which advance it; the same on every replica for a write */
    uint64_t dedup_retention_ms;
    const struct deletions *deletions; /* TXREAD only */
    /* A coordinator has no range. Its plan says which keys a boundary of their partition cuts (element_key.h). */
    const struct txn_plan *locked;
    bool reaches_all_keys;             /* the state is a coordinator's, and not one partition's */
    bool feeds_whole_strings;          /* Rule (3) of types/pieces.h keeps strings from being changed in place. */
    struct exec_events *events;        /* writes add to these (events.h); NULL: nobody listens */
    struct exec_unranked *unranked;    /* any command may set it; no result depends on it; may be NULL */
    struct exec_uses *uses;            /* hears of each live key that a command loads; may be NULL */
    struct slot_span *used_slots;      /* widened by the slot of each key that a command uses; may be NULL */
    uint64_t allowance_bytes;          /* exec_run() sets it for a client's write at apply. It is 0 otherwise. */
    /* out */
    struct store_op *ops; /* writes: changes in order; points into memory owned by this struct */
    uint32_t op_count, op_capacity;
    size_t *op_offsets;             /* private */
    struct kv_version read_version; /* KVGET, KVPUT, KVCAS, KVINCR..: of the key after the command; GET too */
    uint64_t expire_ms;             /* likewise */
    struct descriptor *born;        /* KSCREATE: the partitions that begin with this entry, in key order */
    uint32_t born_count;
    struct kv_arena born_memory;   /* private: what they borrow; until the next run */
    struct kv_arena scratch;       /* private: what one command needs while it runs */
    uint32_t work;                 /* of this run: elements read, or what takes as long */
    uint32_t rank_pages;           /* private: read to cut leaves of rank trees, in all runs at a coordinator */
    uint64_t read_bytes;           /* private: exec_charge() */
    uint64_t kept_bytes;           /* private: exec_keep() */
    uint32_t upkeep_bytes;         /* of this run's changes: spilled packs, and sealed or rewritten stream blocks */
    int64_t cost_bytes;            /* of this run: what a transaction counts as work besides the size of its rows */
    uint32_t glob_steps;           /* of this run: exec_matches() */
    bool is_metered;               /* private: read_bytes has a limit */
    struct exec_long_key *long_keys; /* private: those this run has encoded, newest first */
    const struct kv_key *plain_key; /* private: the key loaded last, if it holds no collection; by address */
    bool needs_clock;              /* a read met a deadline past clock_ms but not past wall_ms */
    enum kv_err failed;            /* private: the fault */
    enum kv_err refused;           /* private: why the command was refused: BAD_ARGUMENT, TOO_BIG, WRONG_TYPE */
    size_t reply_start, reply_end; /* private: where the reply begins; where a refusal ends */
    bool probing;                  /* private: exec_check() runs the command up to its first read */
    bool is_write;                 /* private: what exceeds a limit of ours then says that nothing was applied */
    bool is_use;                   /* private: eviction counts each key that this command loads as used */
    bool is_unlimited;             /* private: it bounds its own work, and no limit of a command refuses it */
    /* Large commands (bulk/chunks.h). A nested run inherits none of these. */
    struct chunks *chunks;         /* in: the command runs a chunk at a time */
    bool may_reserve;              /* in: this is a log entry of its own */
    bool is_bare;                  /* in: it is all of a transaction */
    bool is_divisible;             /* private: the command could run in chunks */
    bool is_oversized;             /* It was refused for a limit that chunks or a batch do not have, as `err` says. */
    bool is_over_allowance;        /* private: its fault only stands for an exceeded allowance */
    enum kv_err err;               /* KV_OK, also when the reply is a Redis error such as -WRONGTYPE; KVCAS, KVPUT NX, KVDEL: KV_CONDITION, KV_NOT_FOUND */
};

static inline bool entry_has(const struct exec *x, enum entry_rule rule)
{
    return x->feature >= (uint32_t)rule;
}
/* Returns the limit of an element, and of a string that is written whole. */
static inline uint32_t exec_whole_bytes_max(const struct exec *x)
{
    return x->value_bytes_max < VALUE_WHOLE_BYTES_MAX ? x->value_bytes_max : VALUE_WHOLE_BYTES_MAX;
}
/* Returns the limit of a string in pieces. exec_check() does not know the keyspace, and leaves that to the run. */
static inline uint32_t exec_string_bytes_max(const struct exec *x)
{
    if (x->probing) return VALUE_STRING_BYTES_MAX;
    return entry_has(x, ENTRY_LONG_STRINGS) ? x->value_bytes_max : exec_whole_bytes_max(x);
}
/* Frees the memory that survives between runs. */
void exec_free(struct exec *x);

/* Runs one command whose arity was checked with kv_op_info(). The return value is a
 * fault only (KV_CORRUPT, KV_IO; KV_NO_MEMORY, which is no refusal, since a replica that
 * skips a write for want of memory would diverge); what the caller did wrong
 * is in the reply (a Redis error) and, for KV* operations, in x->err too. Writes with an
 * error reply change nothing. If the reply passes the buffer's size_max, the caller sees
 * that in reply->is_over_limit, replaces the reply and applies nothing.
 * `ops` point into `rows` and stay valid until it is changed. */
enum kv_err exec_run(struct exec *x, enum kv_op op, const struct kv_slice *args, uint32_t arg_count);

static inline uint64_t exec_seed_of_entry(uint64_t index, uint64_t stamp_ms)
{
    return index ^ stamp_ms << 20;
}

/* A fresh struct with the inputs of `x`, to run commands from inside one. Give it `reply` and `rows` of its own. */
struct exec exec_nested(const struct exec *x);
/* Where a new lifetime counts from, so that it is not cut short if the group clock leaps to another node's (R14). */
static inline uint64_t exec_lifetime_start(const struct exec *x)
{
    return x->latest_ms > x->clock_ms ? x->latest_ms : x->clock_ms;
}
/* Takes what a function of the state returned. True: KV_OK. An error but KV_NOT_FOUND becomes a refusal or a fault. */
bool exec_found(struct exec *x, enum kv_err err);
/* Reads a row of any class. False: there is none, or the command has ended. */
bool exec_get_row(struct exec *x, struct store_row *row);
/* Adds a copy of a change of any class to x->ops. Outside exec_run(), call exec_seal() before using the ops. */
void exec_emit(struct exec *x, const struct store_op *op);
void exec_seal(struct exec *x);

/* Syntax that can be refused before proposing, so that no bad command enters the log:
 * arity, key and value sizes, option syntax, number ranges, exactly as exec_run() would
 * refuse them. Appends the Redis error to `reply` and returns KV_BAD_ARGUMENT or KV_TOO_BIG;
 * KV_OK: worth running. Relative expiry (EX, PX, EXPIRE ..) stays relative: apply adds the
 * entry's stamp (R14). */
enum kv_err exec_check(enum kv_op op, const struct kv_slice *args, uint32_t arg_count, uint32_t value_bytes_max,
                       struct kv_buf *reply);
/* Whether it replaces its keys whatever they hold, and so reads only those that may have elements. */
bool exec_overwrites(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
/* Whether it may read keys that its arguments do not name: a script, or SORT with a pattern. */
bool exec_finds_keys(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
/* Whether exec_run() knows the operation; the others concern whole partitions or the node. */
bool exec_runs(enum kv_op op);
#endif
