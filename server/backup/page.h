#ifndef SERVER_BACKUP_PAGE_H
#define SERVER_BACKUP_PAGE_H
#include "server/backup/state_classes.h"
#include "server/request/request.h"

/* Answers the step SALVAGE or KEYED with about 1 MiB of a pinned view. Its last three arguments are the encoded keys
 * `from` and `to`, and the element of the collection at `from` to go on with, or nothing. The reply holds u16 size and
 * bytes of the next `from` (empty: the end), the same of the next element, then records
 * (storage/format/backup_record.h). KV_BUSY: the checkpoint is still being written. A rotten row is KV_CORRUPT, but one
 * of an AP keyspace becomes a record without a body. */
void page_start(struct request *r, struct store_pin *pin, enum state_saving what);
#endif
