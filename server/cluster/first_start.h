#ifndef SERVER_CLUSTER_FIRST_START_H
#define SERVER_CLUSTER_FIRST_START_H
#include "client/wire/channel.h"
#include "server/core/config.h"
#include "storage/disk/disk.h"

/* Tells a first start from the start of a node that has lost its data, before anything is founded or joined.
 *
 * A key that has been used, beside a directory without data, means lost data. Key files are never rewritten, so empty
 * files beside them say which keys have been used:
 *
 *   node.key.unused   made with every key of that name, and deleted by the first start that creates a store.
 *                     A key in the data directory counts as used without it, since emptying would delete any mark.
 *   KEY.used          made beside a key outside the data directory, if that place can be written
 *
 * All functions block. Those that return KV_CONFLICT set `why`, which names the directory. */

void first_start_mark_unused(const char *key_path); /* before the key is made */
/* Before the keys are loaded. KV_CONFLICT: the start would found or serve an accidental cluster, or ignore --join. */
enum kv_err first_start_check(const struct config *c, struct disk *d, char *why, size_t why_size);
/* With the node's key. Drops cluster.nodes from the configuration if it describes the machine that this one replaces.
 * KV_CONFLICT: --join is given, and the directory is that of a machine with another key. */
enum kv_err first_start_check_key(struct config *c, struct disk *d, const uint8_t key[CHANNEL_KEY_BYTES], char *why,
                                  size_t why_size);
void first_start_done(const struct config *c); /* the store exists; called at every start */
#endif
