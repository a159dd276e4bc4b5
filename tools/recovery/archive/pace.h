#ifndef SERVER_ARCHIVE_CLIENT_PACE_H
#define SERVER_ARCHIVE_CLIENT_PACE_H
#include "tools/recovery/archive/chunk.h"

/* How often an archive grows. Changes are stored in the round that reads them. An idle cluster gets empty chunks, which
 * only move the newest moment on. Each covers a round more than the one before it, up to ARCHIVE_IDLE_MS. So a
 * reader can tell from the two newest chunks when the next one is due. */
enum { ARCHIVER_ROUND_MS = 1000, ARCHIVE_IDLE_MS = 10000 };

/* Returns the newest moment from which an empty chunk is due after `stored`. `before_ms` is the newest moment of the
 * chunk before `stored`. */
uint64_t archive_idle_due_ms(const struct archive_chunk *stored, uint64_t before_ms);
/* Finds out whether an archiver is writing the archive. Returns as soon as a chunk is added, or once the next one is
 * five seconds overdue. Do not use a fixed pause instead, since an idle archive may stand still for longer. */
enum kv_err archive_watch_growth(struct archive_link *l, bool *grows);
#endif
