#ifndef SERVER_NODES_H
#define SERVER_NODES_H
#include "server/core/members.h"

/* The nodes of the cluster, as this node knows them: what the configuration says at first, then the rows of partition
 * 0 (exec_nodes.h), read anew after each change where a replica of it is, and told to all other nodes. Of two lists
 * the one of the higher version stays. It is kept in the data directory, so that a restart needs no list; what is
 * written there may be behind, and is caught up with as soon as another node is heard.
 *
 * `membership`, little-endian, replaced whole:
 *
 *    0  8 B  magic "kvnodes\n"
 *    8  u32  format
 *   12  u32  id of this node
 *   16 16 B  cluster id
 *   32  u8   size of the cluster's name, then up to 64 B of it
 *   97  3 B  zero
 *  100  u32  size of the list
 *  104  ..   an encoded Map of the nodes, with their version
 *       u64  XXH3-64 over all before */
struct nodes;
/* From `membership`, else from the configuration. KV_CORRUPT, KV_VERSION, KV_CONFLICT, KV_IO: `why` says what is wrong. */
enum kv_err nodes_create(struct worker *w, char *why, size_t why_size);
void nodes_destroy(struct nodes *n);

/* Whether replicas of that partition belong on that node, by its roles; an unknown one is given the benefit of the doubt. */
bool nodes_may_hold(const struct worker *w, uint32_t id, uint32_t partition);
bool nodes_takes_clients(const struct worker *w); /* this one, as it was started: the rows may not say so yet */
/* Those of the native port: also as long as the rows send them here, since nobody else may take them (exec_nodes.c). */
bool nodes_serves_clients(const struct worker *w);
static inline enum kv_node_role nodes_role_for(uint32_t partition)
{
    return partition == KV_PARTITION_SYSTEM ? KV_NODE_COORDINATOR : KV_NODE_STORAGE;
}
bool nodes_are_one(const struct worker *w);                 /* this node is all there is: nobody else joined yet */

uint32_t nodes_roles(const struct worker *w); /* that this node was started with; 0: all */
void nodes_ports_set(struct nodes_entry *n, uint16_t resp, uint16_t resp_cluster);
void nodes_save(struct worker *w); /* starts writing the list, if it changed */

enum kv_err nodes_load(struct worker *w);                   /* rows of partition 0 may have changed */
void nodes_told(struct worker *w, struct kv_slice encoded); /* by another node */

/* The node that the unused token with this hash would replace, by the local replica of partition 0; 0: none. */
uint32_t nodes_replaced_by(struct worker *w, struct kv_slice token_hash, bool *is_guarded);

/* How many replicas of partitions that this node knows of are on that node. */
uint32_t nodes_replicas(const struct worker *w, uint32_t id);

/* ---- before there is a worker; blocking ---- */

/* KV_NOT_FOUND; KV_CORRUPT, KV_VERSION, KV_IO with `why`. */
enum kv_err membership_read(struct disk *d, struct membership *out, char *why, size_t why_size);
enum kv_err membership_write(struct disk *d, const struct membership *m);
bool membership_decode(struct kv_slice map, struct membership *out); /* version, count and list */
/* Takes what the directory says of this node and its cluster into the configuration. KV_NOT_FOUND: it says nothing;
 * KV_CONFLICT: it says otherwise than the configuration; else as membership_read(). */
enum kv_err membership_overlay(struct disk *d, struct config *c, char *why, size_t why_size);
#endif
