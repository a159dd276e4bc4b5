#ifndef SERVER_COMMANDS_KEYED_RECORDS_H
#define SERVER_COMMANDS_KEYED_RECORDS_H
#include "client/base/key.h"
#include "storage/checkpoint/checkpoint.h"
#include "storage/format/backup_record.h"

/* The dedup records (dedup.h) that a caller may need after a restore: those of idempotency keys, and those under a
 * client id that the caller chose.
 *
 *   KEYEDLOAD key rows [key rows ..]   stores the rows of the leading encoded keys that lie in the first one's
 *                                      partition, and replies with their number
 *   KEYEDCLEAR from to                 deletes all dedup records of that range in the partition of `from`, and replies
 *                                      with the key where it stopped */

/* Whether a row of STORE_DEDUP is such a record. Its continuations are saved with it. */
bool keyed_row_is_saved(const struct store_row *row);

/* Begins a BACKUP_KEYED record. Add each row with backup_put_element(sub, value), then call backup_record_end(). */
size_t keyed_record_begin(struct kv_buf *out, enum kv_key_kind kind, struct kv_slice encoded_key);
/* Where its rows belong under `rule`, if they were saved under `saved`. Returns the number of keys. 0: it is
 * malformed, or it has only a hash of its key, which this kind of keyspace cannot use. */
enum { KEYED_PLACES_MAX = 2 };
uint32_t keyed_record_place(const struct backup_record *record, const struct kv_key_rule *saved,
                            const struct kv_key_rule *rule, struct kv_key keys[KEYED_PLACES_MAX],
                            struct kv_slice *rows);
#endif
