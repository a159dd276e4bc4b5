#ifndef KVCTL_MIGRATION_H
#define KVCTL_MIGRATION_H
#include <signal.h>

#include "client/base/map.h"
#include "tools/kvctl/load/batch_size.h"
#include "tools/kvctl/migrate/link.h"
#include "tools/kvctl/migrate/translate.h"
#include "tools/kvctl/redis/databases.h"
#include "tools/kvctl/redis/libraries.h"

/* `kvctl migrate` (docs/guide/migration.md). Each keyspace holds a checkpoint under CHECKPOINT_KEY.
 * (1) A transaction that applies writes also replaces the checkpoint of its keyspace, on the condition that nobody else
 *     has changed it. So it applies at most once, and of two migrators only one goes on.
 * (2) The checkpoint of the first keyspace, the home, is written last. Every write up to its offsets is applied.
 * (3) Another keyspace may be ahead of the home. The writes up to its own offsets are then passed over.
 * (4) A write that takes several transactions begins when the home stands just before it, and no later write of its
 *     shard is applied until the home stands behind it. Meanwhile a position just before it records the progress. */

enum phase { PHASE_NONE, PHASE_COPY, PHASE_FOLLOW, PHASE_FINISH };

struct position {
    char id[SOURCE_ID_BYTES + 1];
    uint64_t offset;
    uint32_t database; /* that the stream has selected there */
    uint64_t progress; /* of the write that follows; 0: it has not begun, else 1 + the steps that are done */
    uint64_t witness;  /* not 0: the next step may have been sent, when its keys had versions with this digest */
};

#define SEQUENCES_PER_COPY (UINT64_C(1) << 40)

enum { HELLO_BYTES = 1024 };

struct budget {
    uint64_t bytes;
    enum kv_eviction eviction; /* With KV_EVICTION_NONE, the migration leaves the budget alone. */
};

struct checkpoint {
    enum phase phase;
    uint64_t owner;     /* a random number of the running migrator; 0: it has stopped */
    uint64_t sequence;  /* grows with every change, and to the next multiple of SEQUENCES_PER_COPY with every copy */
    uint64_t layout;    /* source_layout() */
    uint64_t selection; /* migration_selection() */
    uint64_t writes;    /* applied since the copy */
    uint64_t updates;   /* grows with those that are not expiries */
    uint32_t shard_count;
    struct position positions[SOURCE_SHARDS_MAX];
    /* The libraries that this migration may replace and delete. Only the home destination has them. */
    struct library_names brought;
    struct budget lifted[KV_DATABASE_MAX + 1]; /* The budgets to restore at the finish. Only the home has them. */
    /* These describe a source of one shard, and only the home destination has them. */
    uint64_t written_offset; /* The replication stream has no write between this offset and the position. */
    uint64_t hello_count;    /* the number of Sentinels' announcements in the replication stream */
    char hello[HELLO_BYTES]; /* the latest announcement of the highest epoch */
};

struct destination {
    uint32_t number; /* of its database */
    bool is_protected, has_feed;
    struct budget budget;
    struct kv *kv;   /* NULL: it is not in use */
    struct kv_buf stored;
    struct checkpoint checkpoint; /* as in `stored`; changed just before a commit */
    struct transaction txn;
};

struct shard {
    struct link link;
    struct kv_buf input;    /* the stream from the home's offset on */
    uint64_t retry_ms;      /* when to connect again */
    struct batch_size size; /* units in a round */
    uint64_t divided;       /* 1 + the offset of a unit that kvd refuses as one transaction */
    uint64_t units;         /* applied since the last such unit */
    bool is_lost;           /* the loss of its link was reported */
    struct kv_buf arrivals; /* offsets that are not yet applied, and when each had arrived */
    uint64_t noted_ms;      /* the time of the last of them */
    uint64_t current_ms;    /* all that had arrived by then is applied */
};

struct migration {
    struct kvctl *k;
    struct source source;
    struct databases databases;
    struct destination destinations[KV_DATABASE_MAX + 1]; /* the home is first */
    struct shard shards[SOURCE_SHARDS_MAX];
    struct outbound *outbound; /* It is set while the keys go from kvd to Redis. */
    bool is_outbound;          /* --to */
    bool is_verified;          /* migration_verify() has found no difference but keys that keep changing. */
    bool skips, shows_lag;
    bool is_forced;      /* `finish --force` goes on without a server that does not answer. */
    bool has_gone_on;    /* `finish --force` has given up on such a server, and has printed its warning. */
    bool may_copy_again; /* The caller of migration_follow() handles MIGRATION_DIVERGED. */
    bool is_owner;
    uint64_t owner;
    uint64_t beat_ms, surveyed_ms, shown_ms, shown_digest;
    uint64_t skipped;
    struct kv_map skipped_names;
    struct kv_buf words, request;
    char refusal[KV_TEXT_BYTES]; /* the cause of the last MIGRATION_REFUSED */
};

/* Functions return an exit code and have explained a failure; or one of these, which they have not. */
enum {
    MIGRATION_INTERRUPTED = -1, /* by a signal */
    MIGRATION_FINISHED = -2,    /* by `migrate finish` in another process */
    MIGRATION_REFUSED = -3,     /* a request that may be divided or skipped; it changed nothing */
    MIGRATION_TAKEN = -4,       /* somebody else has changed the checkpoint */
    MIGRATION_DIVERGED = -5,    /* A failover has discarded writes that kvd has. */
    MIGRATION_CHANGED = -6,     /* A key has changed while it was read in pieces. */
    MIGRATION_UNFOLLOWED = -7,  /* No migrator is running. */
    MIGRATION_BEHIND = -8,      /* The migrator has not caught up within the timeout. */
    /* Only the way back (outbound.h) has these. */
    MIGRATION_DISCONNECTED = -9, /* Redis has failed in a way that may pass. */
    MIGRATION_EXPIRED = -10,     /* kvd can no longer continue from the checkpoint. */
    MIGRATION_CAUGHT_UP = -11    /* The feed has no further event. */
};
extern volatile sig_atomic_t migration_must_stop;

/* destination.c: the kvd side. It waits through an outage of kvd. */
/* Decodes into a zeroed or earlier checkpoint. Returns false if the bytes are no checkpoint. */
bool checkpoint_decode(struct kv_slice bytes, struct checkpoint *c);
/* Opens the keyspaces that exist, and reads their checkpoints. */
int destinations_open(struct migration *m);
/* Creates the keyspace if need be. *out is NULL if none stands for the database. */
int destination_of(struct migration *m, uint32_t number, struct destination **out);
int destination_read(struct migration *m, struct destination *d);
/* Whether the caller answers a refusal with smaller transactions or skips the write, and so wants MIGRATION_REFUSED. */
enum division { DIVIDE_NEVER, DIVIDE_IF_REFUSED };
/* Applies d->txn and stores d->checkpoint, as one step. Empties the transaction. */
int destination_commit(struct migration *m, struct destination *d, enum division division);
/* Sets a shard's position in d->checkpoint. The progress that is recorded at the same offset stays. */
struct position *destination_place(struct migration *m, struct destination *d, uint32_t shard, struct position at);
/* Sends d->txn alone, without the checkpoint. */
void destination_send(struct migration *m, struct destination *d, struct kv_result *r);
/* A command that may be repeated. Its result is an answer of kvd, unless the migration must stop. */
enum kv_err destination_call(struct migration *m, struct destination *d, const struct kv_txn_command *c,
                             struct kv_result *r);
int destination_forget(struct migration *m, struct destination *d); /* deletes the checkpoint */
/* Calls `visit` for each key but the checkpoint, until it returns other than EXIT_OK. */
typedef int row_visitor(struct migration *m, struct destination *d, const struct kv_row *row, void *context);
int destination_scan(struct migration *m, struct destination *d, row_visitor *visit, void *context);
/* Deletes the keys of one shard (SOURCE_SHARDS_MAX: of all) that are in one slot (KV_SLOTS: in any). The
 * checkpoint stays. */
int destination_clear(struct migration *m, struct destination *d, uint32_t shard, uint32_t slot);
/* Whether the failure may pass; then it has waited. */
bool migration_waits_out(const struct migration *m, const struct kv_result *r);
/* Makes the next run copy again. That is needed if kvd may have evicted keys, or if after MIGRATION_TAKEN a write
 * without a condition may have arrived late. */
void migration_void(struct migration *m);
/* Shows that the owner is alive, if that is due. */
int migration_beat(struct migration *m);
int migration_source_failed(const struct migration *m, const struct connection *c);
/* Which keyspaces the options give to the migration: all, the named one, or else 1 + the number of --db. */
#define SELECTION_ALL   0
#define SELECTION_NAMED UINT32_MAX
uint64_t migration_selection(const struct migration *m);
int migration_out_of_memory(const struct migration *m);
int migration_stop(const struct migration *m, const char *why);    /* Prints the reason, and returns EXIT_CONDITION. */
int migration_refused(struct migration *m, struct kv_slice cause); /* notes it, and returns MIGRATION_REFUSED */
/* Of a command that has failed: MIGRATION_REFUSED if it is at fault, and else the exit code. */
int migration_judge(struct migration *m, const struct kv_result *r);
uint32_t migration_timeout_ms(const struct migration *m);                /* of an ordinary call */
uint64_t migration_wall_ms(const struct migration *m);
void migration_describe(struct kv_buf *out, uint32_t database, struct kv_slice command, struct kv_slice key);

/* copy.c: replaces the keys by a snapshot of each shard, and leaves the links open. Only a checkpoint shows that keys
 * are a copy, so it refuses keyspaces that have keys but no checkpoint. */
int migration_copy(struct migration *m);
/* copy.c: receives a snapshot of one shard and checks it, as the copy would. It stores nothing.
 * MIGRATION_REFUSED: the shard sends none, and the connection of its link says why. */
struct loader;
int migration_inspect(struct migration *m, uint32_t shard, struct loader *out);
/* follow.c: applies what has arrived, or waits a moment. */
int migration_follow(struct migration *m);
/* These two ask for --restart. */
int migration_must_copy(struct migration *m, const char *name, const char *why);
int migration_resharded(struct migration *m);
int migration_survey(struct migration *m); /* finds new primaries, and notices moved slots */
/* round.c: applies one round of a shard's input. *is_busy: there may be more. */
int round_apply(struct migration *m, uint32_t shard, bool *is_busy);
/* Names a write that kvd cannot apply. EXIT_OK: it is to be skipped. */
int migration_unsupported(struct migration *m, uint32_t database, struct kv_slice command, struct kv_slice key,
                          const char *why);

/* Where a write that takes several transactions is applied; see invariant (4). */
struct steps {
    struct migration *m;
    struct destination *d;
    uint32_t shard;
    struct position at; /* just before the write */
    bool has_skipped;
};
/* steps.c: applies the commands of one write, or those that an earlier run has left. With --skip-unsupported it
 * leaves out only the steps that kvd refuses. */
int steps_apply(struct steps *s, const struct write *w, struct transaction *translated);
/* value.c: turns a key of kvd into commands that replace `key`, and has `commit` apply and empty each part of them. */
struct value_sink {
    struct transaction *txn;
    int (*commit)(struct value_sink *sink);
};
int value_export(struct migration *m, struct destination *from, struct kv_slice from_key, struct kv_slice key,
                 struct value_sink *sink);
/* These write a key in pieces, and may be repeated. MIGRATION_REFUSED: kvd cannot hold all of it. */
int value_copy(struct steps *s, struct kv_slice key, struct destination *from, struct kv_slice from_key);
/* Applies a SET, an MSET of one key or a SETRANGE whose value no request holds. */
int value_write(struct steps *s, const struct kv_txn_command *c);
int value_restore(struct steps *s, const struct kv_txn_command *restore);

/* functions.c. MIGRATION_REFUSED: kvd does not take the command. */
int function_apply(struct migration *m, const struct write *w);
/* Before a copy: deletes the brought libraries that are not among `own`, and records `own` as brought. */
int functions_reset(struct migration *m, const struct library_names *own);
/* Calls `report` for each library that is "missing" in kvd, is "extra" there, or has another "value". */
typedef int function_difference(void *context, const char *difference, struct kv_slice library);
int functions_compare(struct migration *m, struct connection *source, function_difference *report, void *context);

/* expiry.c */
bool expiry_may_cause(const struct write *w);
/* Finds out whether all commands of d->txn, which are such writes, delete keys that have expired in the source. */
int expiry_explains(struct migration *m, struct destination *d, bool *is_explained);

/* deadlines.c: gives keys and fields the deadlines that were suspended, and counts those of keys. */
int destination_resume_deadlines(struct migration *m, struct destination *d, uint64_t *count);

/* verify.c */
int migration_verify(struct migration *m);
/* Compares the libraries. Then it settles the streams (last_streams.c), or with --to compares the keys that have
 * changed since the last verify. Nobody may be writing. */
int migration_verify_cut_over(struct migration *m);
#define STILL_WRITTEN_TEXT "the source is still being written to; next: stop its clients"
/* finish.c: waits until kvd has every write of the source, which must be quiet and still be the master. */
int migration_await_all(struct migration *m);
/* Handles a failure of the source's connection, which is NULL if --from was not given. With `finish --force` and a
 * source that does not answer, it warns of missing writes and returns EXIT_OK. Otherwise it reports the failure. */
int migration_go_without(struct migration *m, const struct connection *c);
/* Applies the next writes if this process owns the migration. Otherwise it pauses, and rereads the checkpoint. */
int migration_advance(struct migration *m);
int migration_layout_check(const struct migration *m);
/* Waits until kvd has what the source has now. Without `is_strict`, it returns MIGRATION_BEHIND after the timeout. */
int migration_catch_up(struct migration *m, bool is_strict);
#endif
