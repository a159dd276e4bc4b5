#ifndef SERVER_QUORUM_NEEDS_H
#define SERVER_QUORUM_NEEDS_H
#include "client/wire/zone.h"

/* How many answers a request needs, and who may give them, as pure functions. Requests count by them (targets.c), and
 * so does the question whether a node may stop (admin/survey.h). `quorum` is a number or a word of wire/quorum.h. */

/* A partition that has fewer than N owners counts a word among those that it has. */
static inline uint32_t ap_quorum_among(uint32_t quorum, uint32_t owners, const struct kv_keyspace *k)
{
    return kv_quorum_count(quorum, owners > 0 && owners < k->replicas ? owners : k->replicas);
}

/* There are more owners than N between adding a replica and removing another, and while a keyspace shrinks. A strict
 * quorum grows by that surplus. */
static inline uint32_t ap_quorum_needed(uint32_t quorum, uint32_t owners, const struct kv_keyspace *k, bool is_strict)
{
    return ap_quorum_among(quorum, owners, k) + (is_strict && owners > k->replicas ? owners - k->replicas : 0);
}

/* Only owners count. A stand-in has only some of the keys, so it cannot answer a scan. */
static inline bool ap_quorum_is_strict(const struct kv_keyspace *k, bool is_scan)
{
    return k->strict || is_scan;
}

static inline bool ap_may_stand_in(const struct kv_node_info *n, const struct kv_keyspace *k)
{
    return !k->strict && n->state < KV_NODE_DRAINING && kv_node_has(n->roles, KV_NODE_STORAGE) &&
           kv_zone_is_allowed(k, n->zone);
}
#endif
