#ifndef KVCTL_COLLECTION_ROWS_H
#define KVCTL_COLLECTION_ROWS_H
#include "client/base/arena.h"
#include "client/base/buf.h"
#include "client/base/err.h"
#include "client/base/op.h"
#include "client/wire/message.h"

/* Collections in export files (docs/reference/file-formats.md). A collection is a series of rows of bounded size, each
 * with a type and a flat array of items. The first row replaces the key; the types of the others end in "+" and add to
 * it. A string that is too long for a scan has such rows too, whose items are an offset and the bytes there. */
#define COLLECTION_EXPIRING "hash-expiring" /* field, value, and its lifetime in ms or "@" and its deadline */

struct collection_exporter {
    /* Runs a read. The reply is valid until the next call. KV_TOO_BIG: it should ask for less. */
    enum kv_err (*call)(struct collection_exporter *e, enum kv_op op, const struct kv_slice *args, uint32_t count,
                        struct kv_slice *reply);
    /* Takes one row; `items` is a JSON array. False: stop, with KV_IO. */
    bool (*row)(struct collection_exporter *e, const char *type, struct kv_slice items);
    /* Instead `items` are RESP bulk strings, no member comes twice, and a consumer has its idle time in ms too. */
    bool is_for_rdb;
    uint64_t lifetimes_from_ms; /* not 0: a field has the time that it has left from then on, not its deadline */
    struct kv_version version; /* of the key that `call` read last, which sets it */
    uint64_t string_bytes;     /* out: the size of the string whose rows it gives */
};
/* `type` as a scan reports it. Like a scan, this is no snapshot, and a key that vanishes meanwhile is no error.
 * KV_CONFLICT: a list or string that takes several reads changed between them. */
enum kv_err collection_export(struct collection_exporter *e, struct kv_slice key, struct kv_slice type);
struct kvctl;
struct kv_result;
/* These explain a failure with its key, and return the exit code. */
int collection_export_conflict(const struct kvctl *k, struct kv_slice key);
int collection_export_fail(const struct kvctl *k, struct kv_slice key, const struct kv_result *result);

struct collection_row {
    struct kv_slice key, type;
    struct kv_slice items; /* to import: RESP bulk strings; to export: a JSON array */
    uint64_t expire_ms;
    struct kv_version version; /* to export */
    uint64_t ttl_ms;           /* to import: if not 0, it counts instead of expire_ms */
};
void collection_json_row(struct kv_buf *out, const struct collection_row *row, uint64_t wall_ms, bool with_deadline);

/* NULL, or what is wrong with the row. */
const char *collection_row_check(const struct collection_row *row);
/* Appends the commands that import a checked row, as struct kv_txn_command, or sets out->failed. Their arguments
 * point into the row and into `memory`. Each is within the limits of one command if its elements are. */
void collection_row_commands(const struct collection_row *row, struct kv_buf *out, struct kv_arena *memory);
#endif
