#ifndef SERVER_MIGRATE_DATA_LEVEL_H
#define SERVER_MIGRATE_DATA_LEVEL_H
#include "server/core/config.h"
#include "server/core/journal.h"
#include "storage/checkpoint/checkpoint.h"
#include "storage/disk/disk.h"

/* Data directories below FEATURE_LEVEL_OLDEST, the lowest level that this program runs. To open one would end the
 * rollback of its whole cluster, so that takes cluster.upgrade_data. Both calls block. */

/* Judges c->node_data, which `d` has locked, and changes nothing in it. Call it before anything else does.
 * KV_OK: the node may start. If `needs_raise` is set, data_level_raise() must come before the store is opened.
 * KV_CONFLICT: the directory is refused. Other errors: it cannot be read. All errors set `why`. */
enum kv_err data_level_check(const struct config *c, struct disk *d, bool *needs_raise, char *why, size_t why_size);
/* Raises the state format to that of FEATURE_LEVEL_OLDEST in one durable transaction, which is how finalizing to that
 * level began. Releases below it refuse the directory from then on. Errors as checkpoint_ops.commit; they set `why`. */
enum kv_err data_level_raise(const struct config *c, struct checkpoint *state, struct journal *j, char *why,
                             size_t why_size);
#endif
