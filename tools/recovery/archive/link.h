#ifndef SERVER_ARCHIVE_CLIENT_LINK_H
#define SERVER_ARCHIVE_CLIENT_LINK_H
#include "client/kv_client.h"
#include "server/backup/archive/protocol.h"

/* What an archiver and a replay need of the world: a cluster, and a store of objects. Their functions block, and put
 * the cause of an error into `why`. KV_CLOSED means that `turn` asked them to stop. */
enum { ARCHIVE_WHY_BYTES = 1024, ARCHIVE_PATIENCE_MS = 60000 /* for a partition that does not answer */ };

enum archive_store_call : uint8_t { ARCHIVE_STORE_GET, ARCHIVE_STORE_LIST, ARCHIVE_STORE_REMOVE };

struct archive_store { /* objects appear whole, and are durable once written. Errors set the link's `why` */
    enum kv_err (*create)(void *context, const char *name, struct kv_slice bytes); /* KV_CONFLICT: it exists */
    enum kv_err (*put)(void *context, const char *name, struct kv_slice bytes);
    enum kv_err (*get)(void *context, const char *name, struct kv_buf *out); /* KV_NOT_FOUND */
    enum kv_err (*remove)(void *context, const char *name);
    enum kv_err (*list)(void *context, const char *prefix, const char *after,
                        void (*each)(void *argument, const char *name),
                        void *argument); /* in order; `after` may be NULL */
    /* Optional, but without it no chunks are combined. It lists a whole prefix, with the stored sizes. */
    enum kv_err (*list_sizes)(void *context, const char *prefix,
                              void (*each)(void *argument, const char *name, uint64_t bytes), void *argument);
    /* Optional. Says that this call will follow, so that a slow store can make several at once. A list begins at the
     * start of its prefix. The result of the call may be as old as this. */
    void (*begin)(void *context, enum archive_store_call call, const char *name);
};

/* A key of a transaction whose outcome was lost with a partition (restore/in_doubt.h). */
struct archive_guess {
    struct kv_slice keyspace, key;
    uint64_t transaction;
    bool is_committed;
};

struct archive_link {
    struct kv_client *client;    /* of the keyspace `default`; may be replaced between calls */
    bool (*turn)(void *context); /* waits for an event of the client's loop; false: stop */
    void (*guessed)(void *context, const struct archive_guess *guess); /* may be NULL */
    const struct archive_store *store;
    void *context;
    uint32_t timeout_ms_max; /* of a call that sets its own; 0: none */
    uint32_t group_chunks;   /* 0: ARCHIVE_GROUP_CHUNKS. The simulator shrinks it to 10. */
    bool refuses_deletions;  /* see archive_remove() */
    bool lacks_right;        /* The store's last error was a missing right, or a read-only mount. */
    bool is_bound;           /* Reading a chunk of any archive but `bound_id` fails with KV_WRONG_CLUSTER. */
    uint8_t bound_id[ARCHIVE_ID_BYTES];
    uint64_t place; /* a hash of the name of the store, for the report */
    char why[ARCHIVE_WHY_BYTES];
};
enum kv_err archive_fail(struct archive_link *l, enum kv_err err, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
enum kv_err archive_no_memory(struct archive_link *l);
enum kv_err archive_bad_reply(struct archive_link *l); /* KV_MALFORMED */
/* Puts text around the cause of `err`, and returns that. */
enum kv_err archive_explain(struct archive_link *l, enum kv_err err, const char *before, const char *after);
/* Waiting, or another node, may help. */
bool archive_is_transient(enum kv_err err);
/* An object is missing or damaged. This is for callers that have read another object with the same key. */
bool archive_is_damage(enum kv_err err);
void archive_store_begin(struct archive_link *l, enum archive_store_call call, const char *name);
/* Deletes an object if the store allows that. A refusal is no error: it sets `refuses_deletions`, and no deletion is
 * tried until that is cleared. */
enum kv_err archive_remove(struct archive_link *l, const char *name);

struct archive_call {
    enum kv_op op;
    struct kv_slice args[5];
    uint32_t arg_count, timeout_ms;
    uint32_t patience_ms; /* For so long, archive_call_run() repeats it after a transient error. */
    struct kv_buf own; /* for the caller's arguments */
    /* out */
    enum kv_err err;
    struct kv_buf reply;
    /* private */
    struct kv_call call;
    struct archive_link *link;
    bool is_open;
};
/* Sends them together, and waits for all. Each has its own error; `why` describes one of them. */
enum kv_err archive_calls_run(struct archive_link *l, struct archive_call *calls, uint32_t count);
enum kv_err archive_call_run(struct archive_link *l, struct archive_call *call); /* returns its error */
void archive_call_free(struct archive_call *call);
enum kv_err archive_map_refresh(struct archive_link *l); /* and the cluster's time */
enum kv_err archive_keyspaces_read(struct archive_link *l, struct kv_arena *arena, struct kv_keyspace **list,
                                   uint32_t *count); /* The arena holds them. */
/* Also lists the hidden keyspaces that an archive follows. */
enum kv_err archive_keyspaces_read_all(struct archive_link *l, struct kv_arena *arena, struct kv_keyspace **list,
                                       uint32_t *count);
struct kv_keyspace *archive_keyspace_named(struct kv_keyspace *list, uint32_t count,
                                           struct kv_slice name); /* or NULL */
/* Whether a restore can give the name of a CP keyspace to other storage, by the client's map. That needs level 7. */
bool archive_swaps_names(const struct archive_link *l);
enum kv_err archive_pause(struct archive_link *l, uint32_t ms);
uint64_t archive_now_ms(struct archive_link *l); /* monotonic */

/* Sets a note if it is `old`, or only reads it if `wanted` is NULL. `current` gets its value, and may hold `old`. */
enum kv_err archive_note_swap(struct archive_link *l, const char *name, struct kv_slice old,
                              const struct kv_slice *wanted, struct kv_buf *current);
#endif
