#ifndef SERVER_TXN_WORKSPACE_H
#define SERVER_TXN_WORKSPACE_H
#include "server/txn/commit/cache.h"
#include "server/txn/commit/driver.h"

/* A workspace holds a coordinator's keys: the plan, the fetched rows, and the data that the next step carries for each
 * of the driver's slots. Its functions return KV_NO_MEMORY, KV_TOO_BIG or KV_BAD_ARGUMENT, and may set plan.error. */
struct txn_workspace {
    struct txn_plan plan;
    struct txn_cache cache;
    struct txn_read_set reads; /* An execution over a view has read these keys. */
    bool needs_prepare;        /* The attached effects are too large for one commit. */
    size_t data_bytes;  /* The keys and data of all slots together have this size. */
    /* Only workspace.c uses these fields. */
    struct txn_driver *driver;
    struct slot_data *data; /* This array is parallel to the driver's slots. */
    struct kv_key primary;  /* This is the key that `own_primary` asks for, or it is empty. */
    uint32_t own_count;     /* This many slots have a vote key, or a primary that is no user's key. */
    size_t step_bytes;      /* No step carries more bytes of data or of keys than this. */
};

/* Initializes a workspace whose plan has no commands, and no keys yet. */
void txn_workspace_init(struct txn_workspace *s, struct txn_driver *d, enum kv_key_kind kind);
/* Makes room for the keys of all plans, then copies their keys and properties, and then puts the keys in order. */
enum kv_err txn_workspace_reserve(struct txn_workspace *s, uint32_t key_count);
enum kv_err txn_workspace_add_plan(struct txn_workspace *s, const struct txn_plan *plan);
void txn_workspace_sort(struct txn_workspace *s);
void txn_workspace_free(struct txn_workspace *s);
size_t txn_workspace_bytes(const struct txn_workspace *s); /* Includes the copies that its steps cause. */
void txn_workspace_drop_data(struct txn_workspace *s);     /* Frees the data that is attached to the slots. */
/* Gives each key a slot: in key order from keys[first] on, then the lower ones. With `own_primary` they follow a key
 * that nobody uses, named after the driver's id and placed beside the first. The commit record then keeps no
 * user's key. */
enum kv_err txn_workspace_make_slots(struct txn_workspace *s, uint32_t first, bool own_primary);
/* Gives a slot only to each key that has no local replica. */
enum kv_err txn_workspace_make_remote_slots(struct txn_workspace *s);
/* Gives each key a slot in key order, and puts a vote before the keys of each step. Returns false if a vote key would
 * not lie beside its keys, or if memory is short. It also does if a partition has no leader: should the home then die,
 * recovery could unlock no key until that partition is back. */
bool txn_workspace_make_votes(struct txn_workspace *s);
void txn_workspace_drop_slots(struct txn_workspace *s); /* Call it only while no key is locked. */
static inline bool txn_workspace_has_own_primary(const struct txn_workspace *s)
{
    return s->primary.size > 0;
}
/* Makes the slots ask for the idempotency records of one of its plans. Call it for each, then _attach_asked(). */
void txn_workspace_ask_records(struct txn_workspace *s, const struct txn_plan *plan, const uint8_t *sequence_sub);
enum kv_err txn_workspace_attach_asked(struct txn_workspace *s);
/* Replaces _attach_asked() for prepares: writes the ballots, and the proposals without effects. Attach those next. */
void txn_workspace_propose(struct txn_workspace *s, struct txn_ballot ballot);
/* Copies what the execution has read of each key, for txn_workspace_keep_recent(). */
void txn_workspace_note_bases(struct txn_workspace *s);
/* Hands the attached effects, which have been committed, to recent.h. */
void txn_workspace_keep_recent(struct txn_workspace *s, uint64_t clock_ms);
enum kv_err txn_workspace_add_missed_keys(struct txn_workspace *s); /* Appends their slots. */
enum kv_err txn_workspace_attach_wants(struct txn_workspace *s);    /* Prepares TXN_FETCH. */
/* Moves the effects into the slots. `writes` is a list of changes. Unless it is empty, it replaces the effects of class
 * STORE_DATA. */
enum kv_err txn_workspace_attach_effects(struct txn_workspace *s, struct overlay *effects, struct kv_slice writes);
/* Then adds the events (commands/events.h) to the effects of their keys, if the commit has room for them all. */
enum kv_err txn_workspace_attach_events(struct txn_workspace *s, const struct kv_key_rule *rule,
                                        struct kv_slice events);
#endif
