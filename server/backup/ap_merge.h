#ifndef SERVER_BACKUP_AP_MERGE_H
#define SERVER_BACKUP_AP_MERGE_H
#include "client/wire/message.h"
#include "server/ap/row.h"
#include "storage/format/backup_record.h"

/* Merges several copies of an AP keyspace into one row a key, and leaves deleted keys out. A restore must not send
 * copies one after the other: the cluster may purge a tombstone before the stale copy that it covers arrives.
 * It does no I/O, and holds one row of each copy.
 *
 * Replicas that were apart may together hold more of a key than AP_ROW_BYTES_MAX. Such a row becomes several records,
 * each within that limit, which merge to the whole row again. */
struct ap_merge {
    const struct kv_keyspace *keyspace; /* as it was when the copies were made */
    uint32_t copies;
    void *context;
    /* The next record of that copy, in the order of encoded keys; valid until the next call for the same copy.
     * KV_NOT_FOUND: it has no more. Any other error ends the merge. */
    enum kv_err (*next)(void *context, uint32_t copy, struct backup_record *out);
    /* Takes the encoded records of one key. An error ends the merge. */
    enum kv_err (*each)(void *context, struct kv_slice records);
};
/* Errors of the callbacks; KV_MALFORMED: a record is out of order, or no row of this keyspace; KV_NO_MEMORY. */
enum kv_err ap_merge_run(const struct ap_merge *m);

/* Keeps each member once, with its latest deadline, and returns their number. */
uint32_t ap_members_make_distinct(struct ap_entry *entries, uint32_t count);
/* Whether these siblings or members are more than writes may leave in a key. */
bool ap_values_are_over_limit(enum kv_conflict conflict, const struct ap_entry *entries, uint32_t count);
/* Appends the records that add these siblings or members to a key, as concurrent writes would. Each is within
 * AP_ROW_BYTES_MAX, and they are few. It reads `value` and `expire_ms` of the entries, and reorders them. Members all
 * get the latest of their deadlines. */
void ap_concurrent_parts(enum kv_conflict conflict, struct kv_slice key, struct ap_entry *entries, uint32_t count,
                         uint64_t now_ms, struct kv_buf *out);

#endif
