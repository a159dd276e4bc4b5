#ifndef KVCTL_OUTBOUND_H
#define KVCTL_OUTBOUND_H
#include "client/kv_watch.h"
#include "tools/kvctl/migrate/migration.h"

/* `kvctl migrate --to` keeps a Redis server up to date from kvd. The feed only says which keys have changed, and each
 * one is copied whole. In struct migration, `source` is still the Redis side and `destinations` the kvd side.
 * Each database of Redis holds a checkpoint, a hash under CHECKPOINT_KEY.
 * (1) Every write to Redis is a transaction that depends on the checkpoint's `owner`. So once another process has
 *     claimed or deleted the checkpoint, nothing more is written.
 * (2) A key that differs from kvd has an event after the `cursor`, is listed in `postponed`, or is still ahead of the
 *     `scan` of the first copy. Without a cursor, any key may differ.
 * (3) The checkpoint is written after the keys. So (2) also holds in a server that has lost its last writes.
 * (4) Only a checkpoint shows that keys are a copy. A database that has keys but no checkpoint is never claimed, and no
 *     option overrides that, because a supervisor would repeat the option after the applications have moved. */

struct key_list {
    struct kv_buf slices;
    struct kv_map members; /* by hash */
    struct kv_arena memory;
    bool failed; /* out of memory */
};
void key_list_add(struct key_list *l, struct kv_slice key); /* leaves out repeats and the checkpoint */
size_t key_list_count(const struct key_list *l);
void key_list_free(struct key_list *l); /* The list is then empty, and may be used again. */

/* A key that takes long to copy is not copied again before `due_ms`. */
struct large_key {
    uint64_t due_ms;
    uint64_t changed_ms; /* The copy has been stale since this time. 0: the copy is up to date. */
    size_t size;
    uint8_t bytes[];
};

struct outbound_database {
    struct outbound *o;
    uint32_t number;
    struct destination *keyspace;
    struct connection redis;
    struct transaction batch; /* for Redis */
    struct kv_watch *watch;   /* NULL: the database is not being copied */
    struct kv_scan *scan;     /* Lists the keys that the first copy has not reached. NULL: that copy is complete. */
    struct kv_map large_keys; /* by hash; owned */
    uint64_t current_ms;      /* Redis has all changes up to this time, except those of large keys. */
    uint64_t saved_digest;
    bool is_wanted, has_keys;

    /* The checkpoint. */
    uint64_t owner;         /* odd: a migrator; even: `migrate finish`; 0: there is no checkpoint */
    uint64_t asked;         /* `migrate verify` increments this to ask the migrator to catch up. */
    uint64_t served;        /* The migrator sets this to `asked` when it has caught up. */
    bool is_running;        /* A migrator has claimed the checkpoint, and has not exited cleanly since. */
    struct kv_buf cursor, scan_cursor, postponed;
    struct kv_buf verified; /* the cursor at the end of the last `migrate verify` that found no difference */
};

static inline bool owner_is_finish(uint64_t owner)
{
    return owner != 0 && owner % 2 == 0;
}

struct outbound {
    struct migration *m;
    struct outbound_database databases[KV_DATABASE_MAX + 1]; /* the home is first */
    uint64_t owner;
    bool has_claimed;
    bool copies_all; /* --restart was given, and no claim has yet dropped the cursors. */
    uint64_t copied, libraries_digest;
    char why[CONNECTION_WHY_BYTES]; /* the cause of the last MIGRATION_DISCONNECTED */
};

/* outbound_redis.c. These return MIGRATION_DISCONNECTED if Redis fails in a way that may pass. */
/* Reports the failure of the database's connection, unless it may pass. */
int outbound_failed(struct outbound_database *db);
/* Connects if need be, and reads the checkpoint. MIGRATION_REFUSED: Redis has no database of that number. */
int outbound_checkpoint_read(struct outbound_database *db);
/* These add the change of one field of the checkpoint to the batch. */
void outbound_checkpoint_put(struct outbound_database *db, const char *field, struct kv_slice value);
void outbound_checkpoint_put_number(struct outbound_database *db, const char *field, uint64_t value);
/* Applies and empties the batch, if `owner` still owns the checkpoint. MIGRATION_REFUSED: Redis has refused commands,
 * and `refused`, unless it is NULL, has the keys that were not written. */
int outbound_commit(struct outbound_database *db, struct key_list *refused);
int outbound_checkpoints_delete(struct outbound *o); /* Deletes them in one transaction. */

/* outbound_keys.c */
/* Keeps a key from being copied for `wait_ms`. With `is_changed`, the key is copied when that time has passed. */
void outbound_postpone(struct outbound_database *db, struct kv_slice key, uint64_t wait_ms, bool is_changed);
/* Copies a bounded number of changed keys, and the next page of the first copy. A large key waits for its time unless
 * `is_urgent`. MIGRATION_EXPIRED: kvd can no longer continue from the checkpoint. */
int outbound_round(struct outbound_database *db, bool is_urgent, bool *has_caught_up);
/* Opens the watch and the scan at the checkpoint. Without a cursor, it deletes the keys that kvd lacks, and begins the
 * first copy. */
int outbound_copy_open(struct outbound_database *db);
/* Calls `visit` with the keys that have changed since `verified`. Sets *is_unknown if the feed cannot list them. */
int outbound_changes_visit(struct outbound_database *db, row_visitor *visit, void *context, bool *is_unknown);
int outbound_watch_open(struct outbound_database *db, struct kv_slice cursor, struct kv_watch **out);
/* Reads the next event. MIGRATION_CAUGHT_UP: there is none. */
int outbound_event_read(struct outbound_database *db, struct kv_watch *watch, struct kv_event *e);

/* outbound.c: the commands. */
int outbound_follow(struct migration *m, const struct args *a);
int outbound_verify(struct migration *m, const struct args *a);
int outbound_finish(struct migration *m, const struct args *a);
int outbound_abandon(struct migration *m); /* `finish --force`, when kvd does not answer */
struct outbound_database *outbound_database_of(struct outbound *o, uint32_t number); /* NULL: it is left out */
/* Waits until the migrator has copied a database's changes so far. See MIGRATION_UNFOLLOWED and MIGRATION_BEHIND. */
int outbound_catch_up(struct outbound *o, uint32_t number);
#endif
