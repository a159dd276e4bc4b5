#ifndef SERVER_ARCHIVE_CLIENT_FETCH_H
#define SERVER_ARCHIVE_CLIENT_FETCH_H
#include "storage/checkpoint/checkpoint.h"
#include "tools/recovery/archive/cursors.h"

/* An archiver's requests to the cluster. Each returns KV_CURSOR_EXPIRED if the generation cannot go on. */
struct archiver;

enum kv_err fetch_generation(struct archive_link *l, uint32_t *generation); /* of partition 0 */
enum kv_err fetch_sync_one(struct archive_link *l, struct kv_slice key, uint32_t generation);
/* Calls `each` with every row of one class in a range of encoded keys, until it fails. */
enum kv_err fetch_rows(struct archive_link *l, enum store_class class, struct kv_range range, uint32_t patience_ms,
                       enum kv_err (*each)(void *context, const struct store_row *row), void *context);
/* Appends the value of a row of partition 0 to `out`, if there is such a row. It works in any generation. */
enum kv_err fetch_catalog_row(struct archive_link *l, struct kv_slice name, struct kv_buf *out);
/* Likewise calls `each` with the name and the value of every row whose name is in the range, until it fails. */
enum kv_err fetch_catalog_rows(struct archive_link *l, struct kv_range names,
                               enum kv_err (*each)(void *context, struct kv_slice name, struct kv_slice value),
                               void *context);
enum kv_err fetch_hold(struct archive_link *l, struct kv_slice key, enum hold_state *state); /* of its partition */
struct fetched_partition {
    bool is_closed;         /* It refuses all commands, and waits for a restore. */
    uint32_t version_epoch; /* 0: its node does not tell. */
};
/* Describes the partition of `key`, and moves `key` to the end of that partition. */
enum kv_err fetch_partition(struct archive_link *l, struct kv_key *key, struct fetched_partition *out);
/* Counts the partitions of a CP keyspace, and those of them that refuse all commands. */
enum kv_err fetch_count_closed(struct archive_link *l, const struct kv_keyspace *k, uint32_t *partitions,
                               uint32_t *closed);
/* Makes the cursors of a keyspace, which begin with the generation. */
enum kv_err fetch_discover(struct archiver *a, struct archive_keyspace *k, bool must_be_empty);
/* Logs the time in the partitions of these keyspaces, and appends their streams to a->frames. */
enum kv_err fetch_streams(struct archiver *a, uint32_t first, uint32_t end);
/* Appends the next page of the base. KV_NOT_FOUND: there is no more. */
enum kv_err fetch_page(struct archiver *a);
#endif
