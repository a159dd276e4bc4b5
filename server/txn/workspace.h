#ifndef SERVER_TXN_WORKSPACE_H
#define SERVER_TXN_WORKSPACE_H
#include "server/txn/cache.h"
#include "server/txn/driver.h"

/* A coordinator's keys: the plan, the rows fetched, and the driver's slots with what the next step carries for each.
 * Errors: KV_IO, out of memory; KV_TOO_BIG and KV_BAD_ARGUMENT, perhaps with plan.error. */
struct txn_workspace {
    struct txn_plan plan;
    struct txn_cache cache;
    /* private */
    struct txn_driver *driver;
    struct slot_data *data; /* one for each slot */
    size_t data_bytes;      /* attached to all slots */
};

/* Takes over the plan. There are no slots yet. */
void txn_workspace_init(struct txn_workspace *s, struct txn_driver *d, enum kv_key_kind kind,
                        const struct txn_plan *plan);
void txn_workspace_free(struct txn_workspace *s);
size_t txn_workspace_bytes(const struct txn_workspace *s); /* its memory, and the copies that its steps cause */
void txn_workspace_drop_data(struct txn_workspace *s);     /* frees what is attached to the slots */
/* Forgets rows and grants, and puts all slots in key order. They ask for the transaction's idempotency records. */
enum kv_err txn_workspace_reset(struct txn_workspace *s, const uint8_t *sequence_sub);
enum kv_err txn_workspace_add_missed_keys(struct txn_workspace *s);                         /* their slots come last */
enum kv_err txn_workspace_attach_wants(struct txn_workspace *s);                            /* for TXN_FETCH */
enum kv_err txn_workspace_attach_effects(struct txn_workspace *s, struct overlay *effects); /* and clears them */
/* Then adds the events (commands/events.h) to the effects of their keys, if the commit has room for them all. */
enum kv_err txn_workspace_attach_events(struct txn_workspace *s, const struct kv_key_rule *rule,
                                        struct kv_slice events);
#endif
