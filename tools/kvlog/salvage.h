#ifndef TOOLS_KVLOG_SALVAGE_H
#define TOOLS_KVLOG_SALVAGE_H
#include "client/base/map.h"
#include "client/wire/message.h"
#include "storage/format/command.h"
#include "storage/memtable/memtable.h"
#include "storage/store/store.h"
#include "tools/kvlog/kvlog.h"

/* One group of a damaged directory: its mark in the state, and its log behind that mark. */
struct salvage_entry {
    uint64_t term;
    uint8_t *bytes; /* NULL: not found, or cut */
    uint32_t size;
};
struct salvage_group {
    uint32_t group;
    bool has_mark, installing;
    bool is_diverged; /* It was set aside, and counts before any other replica. */
    struct checkpoint_mark mark; /* without descriptor */
    struct descriptor descriptor;
    struct kv_key_rule rule; /* of the descriptor; both lie in memory */
    struct kv_arena memory;
    uint64_t commit; /* highest the log knows of */
    uint64_t first;  /* index of entries[0] */
    struct salvage_entry *entries;
    size_t count, capacity;
    uint64_t applied, applied_term; /* how far the log was replayed */
    uint32_t logged_epoch;          /* the highest range epoch that an entry was proposed for */
};
struct salvage_holes {
    struct memtable *verdicts;    /* NULL: there is no other store, so nobody asks */
    struct kv_buf data, elements; /* of struct kv_range */
    struct kv_arena memory;
    struct row_key last_intact;
    bool is_open; /* a rotten row has followed that one */
};
struct salvage { /* of one store */
    struct kvlog *k;
    struct salvage_group **groups; /* by id, once the log is read */
    size_t group_count;
    struct memtable *wanted; /* keys that the log touches */
    struct memtable *base;   /* what the state has of them */
    struct memtable *newer;  /* what the log makes of them: shadows the state */
    struct salvage_holes holes;
    struct kv_buf ended;     /* The ids of the groups whose marks are tombstones. */
    uint64_t lost, clock_ms; /* lost: things told to be */
    bool out_of_memory;
};

enum kv_err salvage_walk(const struct salvage *s, struct lmdb_walk *w);   /* its state, if any, with plain rows */
struct salvage_group *salvage_find(const struct salvage *s, uint64_t id); /* NULL: none */
/* Takes a descriptor, with a copy of it; false: it does not decode. */
bool salvage_describe(struct salvage_group *g, struct kv_slice bytes);

/* salvage_replay.c: executes the entries behind the marks, as the node would have (R7), up to the first
 * that is missing in each group. Notes the keys first, so that their rows can be read before. */
void salvage_keys(struct salvage *s);
void salvage_replay(struct salvage *s);
void salvage_want(struct salvage *s, enum kv_key_kind kind, struct kv_slice encoded_key); /* and its elements */
/* To `newer`. `is_doubted`: they depend on a damaged key. False: no memory. */
bool salvage_apply(struct salvage *s, const struct store_op *ops, uint32_t count, bool is_doubted);

/* salvage_holes.c, in the order of the passes. */
void salvage_holes_see_row(struct salvage *s, enum store_class class, struct kv_slice key, struct kv_slice value);
void salvage_holes_see_damage(void *salvage, const struct lmdb_damage *d);
void salvage_holes_sort(struct salvage *s);
bool salvage_is_doubted(const struct salvage *s, struct kv_slice key); /* its row may be missing or wrong */
bool salvage_holes_see_change(struct salvage *s, const struct store_op *op, bool is_doubted); /* false: no memory */
enum kv_err salvage_holes_settle(struct salvage *stores, uint32_t count);
bool salvage_is_damaged(const struct salvage *s, struct kv_slice key); /* another store's is to be preferred */
bool salvage_has_holes(const struct salvage *s, const struct salvage_group *g);
void salvage_holes_free(struct salvage_holes *h);

/* salvage_shapes.c. The first lends the child its parent's key rule, so that its keys can be noted. */
void salvage_expect_split(struct salvage *s, const struct salvage_group *parent, const struct command *c);
void salvage_reshape(struct salvage *s, struct salvage_group *g, uint64_t index, const struct command *c);
void salvage_bear(struct salvage *s, const struct salvage_group *parent, const struct descriptor *d);

/* salvage_txn.c: notes the keys inside a transaction's entry. After all stores are replayed, applies what committed
 * transactions had not resolved yet (KV_BUSY: no memory). */
void salvage_txn_keys(struct salvage *s, const struct kv_key_rule *rule, const struct command *c);
bool salvage_txn_has_lock(struct salvage *s, const struct salvage_group *g, uint32_t flags); /* with all of those */
/* Whether the entry was proposed behind a reservation (server/commands/bulk/staging.h), and so had no effect. */
bool salvage_txn_is_held_back(struct salvage *s, const struct salvage_group *g, const struct command *c);
enum kv_err salvage_txn_complete(struct salvage *stores, uint32_t count);

/* salvage_merge.c: the rows of one class after the replay, in order. KV_IO: row() returned false. */
struct salvage_visit {
    enum store_class class;
    void *context;
    bool (*row)(void *context, struct kv_slice key, struct kv_slice value);
    void (*gap)(void *context, struct kv_range range); /* rows in it were on a damaged page; may be NULL */
};
enum kv_err salvage_visit_stored(const struct salvage *s, struct salvage_visit *visit);
/* salvage_strings.c: the same, but strings in pieces come last, and whole. One that lacks a piece comes as a row that
 * is not intact. KV_BUSY: no memory. */
enum kv_err salvage_visit(const struct salvage *s, struct salvage_visit *visit);
/* salvage_keyed.c: a row for each use of an idempotency key, whose value is the elements of its backup record. */
enum kv_err salvage_visit_keyed(const struct salvage *s, struct salvage_visit *visit);
bool salvage_dedup_row(const char *database, struct kv_slice key, struct kv_slice value, struct store_row *out);
/* Two stores may have rows of one key, if they are of two nodes, or unmerged stores of one node. Those count
 * whose replica is ahead. In a tie, a store that was set aside loses, and then a damaged one. */
struct salvage_owners {
    const struct salvage *stores;
    uint32_t count;
    const struct salvage_group *near[KVLOG_STORES_MAX * KV_NODES_MAX]; /* the last met in each: keys come in order */
};
/* NULL, and *store unchanged: no whole replica has the key. */
const struct salvage_group *salvage_owner(struct salvage_owners *o, struct kv_slice key, const struct salvage **store);
bool salvage_holds(const struct salvage_group *g, struct kv_slice key); /* and is whole */
/* Of a user's key. A store in which that is damaged counts only if it is in all. */
bool salvage_is_anothers(struct salvage_owners *o, const struct salvage *s, struct kv_slice key);

/* salvage_backup.c: returns an exit code. `damages`: how many the passes before have told of. */
int salvage_backup(const struct salvage *stores, uint32_t count, uint64_t damages, const char *path);

/* salvage_rows.c: what is there then goes to stdout. On an error `*at` is the store whose it is. */
struct salvage_rows {
    const char *wanted; /* the keyspace: name or id */
    uint32_t keyspace;  /* its id; 0: it was not met */
    enum kv_key_kind kind;
    uint64_t rows, rotten;
    uint64_t skipped;    /* collections and AP rows, which JSON lines cannot hold */
    uint64_t others;     /* rows of other keyspaces, */
    struct kv_buf names; /* and what those are called */
    /* To add a diverged store: hashes of the exported keys and of their values, or nullptr. */
    struct kv_map *exported;
    bool adds_missing;  /* Keys that are in `exported` are left out. */
    uint64_t differing; /* This counts the keys that were left out and have another value here. */
};
enum kv_err salvage_rows_out(const struct salvage *stores, uint32_t count, struct salvage_rows *rows, uint32_t *at);
/* Of two replicas of a partition, or of what was one: the first knows more. One without its rows knows nothing. */
bool salvage_is_ahead(const struct salvage_group *a, const struct salvage_group *b);
#endif
