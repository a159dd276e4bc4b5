#ifndef SERVER_ARCHIVE_CLIENT_LOADER_H
#define SERVER_ARCHIVE_CLIENT_LOADER_H
#include "storage/store/store.h"
#include "tools/recovery/archive/link.h"

/* Sends row changes to held partitions (core/archive_hold.h), in rounds. A round has at most one request for each
 * range, and a fencing token of its own, and ends before the next begins. So the changes of a key keep their
 * order through retries, splits and merges. */
struct loader_target {
    uint32_t source, id; /* the keyspace's id in the archive, and in this cluster */
    enum kv_key_kind kind;
    bool is_hidden; /* it stays in HOLD_LOADING, whatever state the others get */
    bool is_skipped;   /* Rounds leave it out, and drop its changes. */
    bool has_diverted; /* One of its changes has gone into loader.diverted. */
    struct kv_key from, to; /* These bound the keys that it takes, and are this cluster's. */
    /* private */
    uint16_t *buckets; /* of a list keyspace: its own for each of the archive's */
    uint32_t bucket_count;
    struct loader_range *ranges; /* its partitions, as last seen */
    uint32_t range_count;
};

struct loader {
    /* in */
    struct archive_link *link;
    uint32_t patience_ms; /* for a partition that does not answer; 0: ARCHIVE_PATIENCE_MS */
    uint32_t absence_ms;  /* If this is set, a target that does not answer for so long is skipped instead of failing. */
    uint32_t version_epoch; /* If this is set, the partitions' versions get at least this epoch. That needs level 7. */
    /* If `diverted` is set, changes are appended to it with this cluster's keys, and are not sent. */
    struct kv_buf *diverted;
    enum kv_err (*relieve_diverted)(struct loader *l); /* It stands in for loader_relieve(), and may be NULL. */
    /* out */
    struct loader_target *targets;
    uint32_t target_count;
    uint64_t bytes;
    bool is_loading; /* keys may be incomplete, so their partitions are to refuse reads */
    bool has_met_successor; /* A target was skipped because one of its partitions has been given up. */
    /* private */
    uint64_t token;
    size_t queued_bytes, range_bytes_max;
};

/* Takes a token above that of every earlier loader of the cluster. */
enum kv_err loader_open(struct loader *l);
void loader_close(struct loader *l);
/* Whether both give every key the same place, but for the numbers of their buckets. */
bool loader_fits(const struct kv_keyspace *source, const struct kv_keyspace *target);
enum kv_err loader_add_target(struct loader *l, const struct kv_keyspace *source, const struct kv_keyspace *target);
/* Adds a target that is only a range of the keyspace. The ranges of one keyspace must not overlap. */
enum kv_err loader_add_range(struct loader *l, const struct kv_keyspace *source, const struct kv_keyspace *target,
                             struct kv_range range);
void loader_remove_target(struct loader *l, uint32_t source);
struct loader_target *loader_target(const struct loader *l, uint32_t source); /* NULL: none */

/* Queues a change, whose keys are the archive's. It sends the queue only if it must, and then sets `is_loading`. */
enum kv_err loader_put(struct loader *l, struct loader_target *t, const struct store_op *op);
enum kv_err loader_put_own(struct loader *l, struct loader_target *t, const struct store_op *op); /* a diverted one */
void loader_clear(struct loader *l, struct loader_target *t); /* queues the deletion of all its rows */
/* Call these between records. The first sends the queue if it is long. */
enum kv_err loader_relieve(struct loader *l);
enum kv_err loader_flush(struct loader *l);

/* Sends the queue, and brings every partition of the targets into that state. KV_CONDITION, here and above: a later
 * loader has taken over. */
enum kv_err loader_announce(struct loader *l, enum hold_state state);
/* Likewise for one keyspace of this cluster, which may be AP. The loader has no targets. */
enum kv_err loader_mark(struct loader *l, const struct kv_keyspace *k, enum hold_state state);
/* Makes the targets refuse writes for the next HOLD_CLOSED_SECONDS. */
enum kv_err loader_close_targets(struct loader *l);
#endif
