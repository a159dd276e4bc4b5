#ifndef SERVER_CLUSTER_FIRST_START_H
#define SERVER_CLUSTER_FIRST_START_H
#include "client/wire/channel.h"
#include "server/core/config.h"
#include "storage/disk/disk.h"

/* Tells a first start from the start of a node that has lost its data, before anything is founded or joined.
 *
 * An empty directory may be a lost one, so a node with an advertised address founds a cluster only with --bootstrap.
 * A key that has been used, beside a directory without data, means lost data. A key counts as used only with a mark:
 *
 *   mixed case   in node.key of the data directory, if kvd made it at a start. The mark is inside the file, since
 *                emptying the directory deletes any other. Digits of either case give the same key, so a
 *                torn write does no harm. A key that the operator brought is never rewritten.
 *   KEY.used     a file beside any key, once the node has had peers and if that place can be written. It holds the
 *                u64 id of the store
 *
 * All functions block. Those that return KV_CONFLICT set `why`, which names the directory. */

void first_start_forget_key(const char *key_path); /* before a key is made: deletes the mark of an earlier one */
/* Before the keys are loaded. KV_CONFLICT: the start would found or serve an accidental cluster, or ignore --join. */
enum kv_err first_start_check(const struct config *c, struct disk *d, char *why, size_t why_size);
/* With the node's key. Drops cluster.nodes from the configuration if it describes the machine that this one replaces.
 * KV_CONFLICT: --join is given, and the directory is that of a machine with another key. */
enum kv_err first_start_check_key(struct config *c, struct disk *d, const uint8_t key[CHANNEL_KEY_BYTES], char *why,
                                  size_t why_size);
void first_start_mark_own_key(const struct config *c); /* this start has made the key, and the store exists */
void first_start_mark_member(const struct config *c, uint64_t store); /* the node has peers */
bool first_start_was_member(const struct config *c, uint64_t store);
#endif
