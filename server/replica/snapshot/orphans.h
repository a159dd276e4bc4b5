#ifndef SERVER_SNAPSHOT_ORPHANS_H
#define SERVER_SNAPSHOT_ORPHANS_H
#include "server/commands/collection/element_key.h"
#include "server/replica/group/apply.h"

/* Orphans are elements of a collection whose key has neither a head nor a lock. An expired head, or that of a restore
 * under way, counts as a head. Below feature level 4, an interrupted restore leaves orphans.
 *
 * An element's key holds only a digest of its owner's key, so proving that there is no owner takes a look at all keys
 * with the same anchor (element_key.h). Elements whose anchor a partition boundary cuts are never orphans.
 *
 * Each replica takes that look when it applies a SWEEP. An anchor with more than server_limits.sweep_rows keys and
 * locks is *crowded*: there the leader looks in steps, and its SWEEP says up to which entry there was no owner. */
struct orphan_search { /* in one partition */
    enum kv_key_kind kind;
    struct kv_key from, to; /* its range */
    struct row_key next;    /* in and out: where the search goes on; empty at the end */
    /* out */
    uint64_t rows; /* of the orphaned collection that this step has found; 0: none */
    struct element_key prefix;
    bool is_crowded;
};
/* One step, off the loop. The view may be outdated, so the result is only a suspicion. */
enum kv_err orphans_search(struct orphan_search *s, const struct checkpoint_ops *ops, struct checkpoint_view *view);

/* A look for the owner of some elements in the current rows of one replica. */
struct owner_search { /* set `prefix`, and zero the rest */
    struct element_key prefix;
    uint32_t class;      /* where it goes on: the index of a class, */
    struct row_key next; /* and a key; empty: the first */
    uint64_t rows;       /* that it has read */
};
/* KV_OK: there is an owner. KV_NOT_FOUND: none is left to look at. KV_TOO_BIG: it has read `rows_max` more rows.
 * KV_BAD_ARGUMENT: the partition does not hold the whole anchor. Any other error is a fault. */
enum kv_err orphans_find_owner(const struct group *g, struct owner_search *s, uint32_t rows_max);
/* Whether the entry writes an owner of these elements, which a search in steps may have passed. */
bool orphans_gain_owner(const struct applying *a, struct kv_slice prefix);

/* group_op.apply of SWEEP prefix [index]. It deletes the elements unless it finds an owner. If their anchor is crowded,
 * `index` (u64) must be that of the entry before. */
void orphans_apply(struct applying *a);
#endif
