#ifndef SERVER_COMMANDS_KEYED_RECORDS_H
#define SERVER_COMMANDS_KEYED_RECORDS_H
#include "client/base/key.h"
#include "storage/format/backup_record.h"

/* The dedup records of the idempotency keys that callers choose, in a backup and in a restore. One use of a key leaves
 * a digest of the request, the reply and its continuations, all at one encoded key and with one stamp (dedup.h).
 *
 *   KEYEDLOAD key rows [key rows ..]   stores the rows of the leading encoded keys that lie in the first one's
 *                                      partition, and replies with their number
 *   KEYEDCLEAR from to                 deletes all dedup records of that range in the partition of `from`, and replies
 *                                      with the key where it stopped */

/* Whether a row of STORE_DEDUP is such a digest. Nothing marks one, so it is told by its shape. */
bool keyed_row_is_digest(struct kv_slice value);
bool keyed_rows_are_of_one_use(struct kv_slice digest, struct kv_slice value);

/* Begins a BACKUP_KEYED record. Add each row with backup_put_element(sub, value), then call backup_record_end(). */
size_t keyed_record_begin(struct kv_buf *out, enum kv_key_kind kind, struct kv_slice encoded_key);
/* Where its rows belong in a keyspace. KV_MALFORMED; KV_NOT_FOUND: a list keyspace has kept only a hash of the key,
 * which another kind cannot use. */
enum kv_err keyed_record_place(const struct backup_record *record, const struct kv_key_rule *rule, struct kv_key *key,
                               struct kv_slice *rows);
#endif
