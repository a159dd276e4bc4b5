#ifndef SERVER_CORE_STATE_OPEN_H
#define SERVER_CORE_STATE_OPEN_H
#include "server/core/config.h"
#include "server/core/journal.h"
#include "storage/checkpoint/checkpoint.h"

/* Opens the LMDB checkpoint in `directory`/state. Blocking; `why` explains an error.
 *
 * A damaged checkpoint is no loss while other nodes hold the same rows: it is set aside, the node begins with an empty
 * one, and its replicas get successors (R4, R21). `has_others`: the data directory knows of other nodes. */
enum kv_err state_open(const struct config *c, const char *directory, bool has_others, struct journal *j,
                       struct checkpoint **out, char *why, size_t why_size);
#endif
