#ifndef SERVER_GROUP_DIVERGED_H
#define SERVER_GROUP_DIVERGED_H
#include "client/base/key.h"
#include "server/core/node.h"
#include "storage/store/diverged_file.h"

/* A replica has diverged if its leader lacks entries that are committed here (raft/rollback.c). It then has the last
 * copy of acknowledged writes. So it is saved into two files of the data directory before anything may replace or
 * delete it. Only kvlog reads them, and only the operator deletes them. */

/* Returns true if all of the replica is saved. Otherwise it begins to save it, unless that is under way. */
bool diverged_save(struct group *g);
bool diverged_was_saved(const struct group *g); /* at least once since the start */
/* Whether some keys of the range are in a replica that is not saved yet. A failed attempt is then repeated. */
bool diverged_protects(struct worker *w, struct kv_range range);

bool diverged_is_saving(const struct worker *w);
enum kv_err diverged_error(const struct worker *w);    /* Why a replica could not be saved yet, or KV_OK. */
uint32_t diverged_saved_count(const struct worker *w); /* It counts from the start of the process. */
void diverged_free(struct worker *w);                  /* Call it once the store is closed. */
#endif
