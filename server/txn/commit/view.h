#ifndef SERVER_TXN_VIEW_H
#define SERVER_TXN_VIEW_H
#include "server/commands/txn/txn_plan.h"
#include "server/txn/commit/recent.h"

/* The rows of this node's replicas, however stale, together with its recent writes (recent.h). A view serves one
 * execution, during which no entry is applied.
 *
 * Partitions validate only the header of a key's row. So a view may be wrong about which head a key has, but never
 * about the elements that go with that head. */
struct txn_view {
    struct overlay rows;      /* Read only those elements from it that txn_view_has_element() allows. */
    uint64_t clock_ms;        /* This is the latest clock of the replicas and writes that the view has used. */
    uint32_t value_bytes_max; /* This is the limit on values in the last replica that the view has used, or 0. */
    bool has_rival;           /* Another node has locked one of the loaded keys. */

    struct exec_state replicas; /* This state reads from the store, and stops a replica whose row is damaged. */
    struct worker *w;
    enum kv_key_kind kind;
    struct kv_map prefixes; /* This table maps the hash of each allowed prefix of element keys to its bytes. */
    struct kv_arena memory;
};

void txn_view_init(struct txn_view *v, struct worker *w, enum kv_key_kind kind, uint64_t seed);
void txn_view_free(struct txn_view *v);
/* Finds the row of an encoded key, which is empty if the key is missing. Call it at most once for a key. Returns false
 * if the key has no local replica, is cut by a boundary, or belongs to a large command, and after any failure. */
bool txn_view_load(struct txn_view *v, struct kv_slice key, struct kv_slice *row);
/* Lets an execution that uses the loaded row of a key read its elements. Returns false if memory is short. */
bool txn_view_allow(struct txn_view *v, struct kv_slice key);
bool txn_view_has_element(const struct txn_view *v, struct kv_slice element);
#endif
