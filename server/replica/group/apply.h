#ifndef SERVER_GROUP_APPLY_H
#define SERVER_GROUP_APPLY_H
#include "server/replica/group/group.h"

/* Executes committed entries, and answers them on the proposer's node. They come decoded (group_apply.c). */
enum { APPLY_AHEAD_MAX = 32 };
struct apply_ahead {
    struct command command; /* in the worker's arena until the next look ahead */
    enum kv_err err;        /* of decoding it */
    bool has_key;
    bool is_voided;           /* it is refused, not executed (quarantine.h) */
    struct kv_slice user_key; /* its first key, and that encoded */
    struct kv_key key;
    uint8_t sub[STORE_SUB_BYTES]; /* of its idempotency record, if it has a sequence */
};
/* False: it was not applied, and nothing may be behind it; the group is dead or the node poisoned. */
bool apply_entry(struct group *g, uint64_t index, const struct log_entry *e, const struct apply_ahead *ahead,
                 struct request *waiting);

/* One entry while it is applied, as the hooks see it. */
struct applying {
    struct group *g;
    uint64_t index, term;
    const struct command *command;
    struct exec *x; /* x->ops are its effects */
    struct kv_reply reply;
    uint32_t range_epoch_before;
    bool is_upkeep;       /* it rewrites keys without changing them, so no client is told */
    bool is_replay;       /* it loads rows of an archive, or ends that */
    bool is_archive_sync; /* its effects are derived (archive/stream.c) */
    bool changes_catalog; /* known when its effects are observed */
};

/* An entry of several transactions may change a key more than once, and the store has only what stood before the
 * first change. Call this for each effect on STORE_DATA in order, with a map that was zeroed and is freed afterwards.
 * Returns the last change of the same key before `op`; NULL: none. */
const struct store_op *apply_earlier_change(const struct applying *a, struct kv_map *latest, const struct store_op *op);

/* For group_op.apply. Nothing was applied, and `why` is a constant that says so. */
void apply_refuse(struct applying *a, enum kv_err err, const char *why);
/* Likewise: writes the descriptor that the group has just taken to the store. */
void apply_store_descriptor(struct group *g, const struct descriptor *d);
void apply_nothing(struct applying *a);
void apply_flush(struct applying *a);    /* KVFLUSH and KVCLEAR */
void apply_raise_limit(struct applying *a); /* VALUELIMIT */
void apply_describe(struct applying *a); /* DESCRIBE */

/* Runs a read on the applied state; false: it has to wait for a CLOCK entry first (R14). */
bool apply_read(struct group *g, struct request *r, struct kv_reply *reply);
/* The same for a read whose own entry was applied last. */
void apply_read_in_log(struct group *g, const struct command *c, struct kv_reply *reply);
#endif
