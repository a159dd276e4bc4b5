#ifndef KVCTL_FINGERPRINT_H
#define KVCTL_FINGERPRINT_H
#include "tools/kvctl/migrate/migration.h"

/* A fingerprint describes one key. The same commands compute it in Redis and in kvd, for verify.c. */
enum { ID_BYTES = 48, SHOWN_MAX = 100 };

struct fingerprint {
    char type[16];
    uint64_t value, deadline_ms;
    bool has_expired; /* The key is in kvd only because its deadline is suspended. */
};

struct verifier {
    struct migration *m;
    struct destination *d; /* NULL: the database has no keyspace */
    uint32_t database;
    int code;
    struct connection connections[SOURCE_SHARDS_MAX];
    bool is_redis_7;          /* The server has PEXPIRETIME and the counters of streams, as from Redis 7 on. */
    bool has_field_deadlines; /* The server has HPEXPIRETIME. */
    bool is_cut_over;         /* `finish --from` is comparing, so only streams and libraries are visited. */
    bool is_of_changes;       /* `finish --to` is comparing, so only changed keys and libraries are visited. */
    bool is_unfollowed;       /* No migrator keeps up with the writes, so waiting for one is useless. */
    /* A source hides expired keys and fields before it deletes them, which a replica cannot do at all. Until the delete
     * arrives, kvd still has them. So whatever expires by this time may be absent from the source. */
    uint64_t expired_by_ms;
    struct kv_buf reply, page, names, args;
    struct kv_arena keys;
    struct kv_buf doubts; /* These keys have differed once, and are compared again together. */
    struct kv_arena doubt_keys;
    uint64_t compared, different, changing;
    uint64_t different_libraries;
};

/* One side's view of a key. */
struct view {
    struct verifier *v;
    struct connection *connection; /* NULL: kvd */
    struct kv_slice key;
};

static inline struct connection *connection_of(struct verifier *v, struct kv_slice key)
{
    return &v->connections[source_shard_of(&v->m->source, key)];
}
void verifier_fail(struct verifier *v, const struct connection *c);
/* The reply in RESP2, valid until the next call. It is empty after an error, as if the key changed its type. */
struct kv_slice view_ask(const struct view *view, enum kv_op op, const struct kv_slice *args, uint32_t count);
/* Asks for the pending entries of a group from `from` on. Each is the id, consumer, idle time and delivery count. */
struct kv_slice view_pending(const struct view *view, struct kv_slice group, const char *from);
uint64_t string_hash(struct kv_slice value);
uint64_t entries_hash(const struct view *view); /* of a stream */
uint64_t deadline_meant(const struct verifier *v, uint64_t stored_ms);
uint64_t deadline_shown(const struct verifier *v, int64_t ms);
struct fingerprint fingerprint_of(const struct view *view);
const char *difference_of(const struct fingerprint *source, const struct fingerprint *copy); /* NULL: there is none */

/* last_streams.c: at the cut-over, corrects the delivery counts of a stream, and counts it if its entries differ. */
void stream_settle(struct verifier *v, struct kv_slice key);
#endif
