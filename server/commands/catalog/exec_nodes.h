#ifndef SERVER_EXEC_NODES_H
#define SERVER_EXEC_NODES_H
#include "client/wire/message.h"
#include "server/commands/exec.h"

/* What partition 0 knows of nodes, as rows of its own range keyspace, by user key:
 *
 *   a/nodes   "NEXT ID ID ..": the next id to be given, then those there are, ascending; the version of this row
 *             is the version of the list, and changes with every node
 *   n/ID      an encoded Node. That of a removed one stays, so that its key is refused by name, until there are
 *             KV_NODES_MAX rows and a new node needs the place
 *   t/HASH    a join token by the hash of its secret, 64 hex digits; 44 bytes, little-endian:
 *              0  u64  good until, in ms of the group clock
 *              8  u32  id of the node that used it; 0: nobody yet
 *             12  32 B its key
 *             A token of KSREPLACE has 4 bytes more. Until it is used, its key is that of the machine to be replaced:
 *             44  u32  id of the node whose place it gives away
 *             48  u8   1; only if it was made without FORCE, from feature level 5 on
 *             One that nobody used is forgotten EXEC_TOKEN_KEPT_MS after it expired.
 *
 * Ids are given in order and never again. A replacement keeps the id and changes the key, so every node that has the
 * new list refuses the old machine. The new one starts empty, so its replicas get new ids as after a lost disk (R4).
 *
 * KSJOIN answers with an encoded Map. If the node has published client keys, the answer is an array of
 * that Map and the text of a clients.keys file: the file was lost with the directory. */
#define EXEC_ROW_NODES "a/nodes"
/* KSNODE id self Node: what a node says of itself when that has changed: zone, machine, capacity, roles, addresses. */
#define EXEC_NODE_SELF "self"
enum {
    EXEC_ROW_NODE_BYTES_MAX = 16,
    EXEC_TOKEN_HASH_BYTES = 32,
    EXEC_TOKEN_BYTES = 44,
    EXEC_TOKEN_REPLACING_BYTES = 48,
    EXEC_TOKEN_GUARDED_BYTES = 49,
    EXEC_TOKEN_ROW_BYTES = 2 + 2 * EXEC_TOKEN_HASH_BYTES,
    EXEC_TOKEN_KEPT_MS = 3600000,
    EXEC_TOKEN_DAYS_MAX = 30
};
struct kv_slice exec_node_row(uint32_t id, char out[EXEC_ROW_NODE_BYTES_MAX]); /* "n/ID" */
struct kv_slice exec_token_row(struct kv_slice hash, char out[EXEC_TOKEN_ROW_BYTES + 1]); /* "t/HASH" */
/* The node that a token's row is about to replace; 0: the token adds a node, or was used. *is_guarded: the
 * partitions of that node must be able to do without it. */
uint32_t exec_token_replaces(struct kv_slice row, bool *is_guarded);
/* NEXT and the ids of a/nodes; false: it does not parse. */
bool exec_node_ids(struct kv_slice row, uint32_t *next, uint32_t ids[KV_NODES_MAX], uint32_t *count);
/* For other commands: a draining node is up again; others stay as they are. False: stop. */
bool exec_node_undrain(struct exec *x, uint32_t id);
bool exec_node_is_removed(struct exec *x, uint32_t id, bool *is_removed); /* false: stop */
/* Nodes that are not removed and have the role storage, in one of these zones; without zones all. False: stop. */
bool exec_nodes_in(struct exec *x, const struct kv_slice *zones, uint32_t zone_count, uint32_t *count);
#endif
