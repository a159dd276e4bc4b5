#ifndef SERVER_RDB_READER_H
#define SERVER_RDB_READER_H
#include "client/base/buf.h"
#include "client/base/err.h"
#include "client/base/map.h"
#include "server/commands/rdb/rdb.h"

/* Reads what Redis up to 8.12 and Valkey up to 9.2 write, and passes the items (rdb.h) to a callback.
 *
 *     struct rdb_reader r = {.fill = read_more, .item = store, .context = mine, .bytes_max = 64 << 20};
 *     if (rdb_read_file(&r) != KV_OK) puts(r.why);
 *
 * Any input is safe, and the result depends on nothing else but a lack of memory. Of a stream it checks that the ids
 * of entries ascend, that the counters agree with them, and that each pending entry has one consumer. A pending entry
 * that XNACK released comes under a consumer with the empty name. The records of idempotent producers are dropped.
 * It does not look for repeated keys, members, groups or consumers. Items are passed on before the checksum at the end
 * of a file is known. */
#define RDB_VALKEY_RELEASE "9.2.0" /* the newest whose format it reads */

struct rdb_reader {
    /* Makes `*bytes` the next bytes, valid until the next call; none at the end. May block. NULL: `input` is all. */
    enum kv_err (*fill)(void *context, struct kv_slice *bytes);
    /* The item is valid during the call, and the name of a key until RDB_KEY_END. Any error ends the reading. */
    enum kv_err (*item)(void *context, const struct rdb_item *item);
    void *context;
    /* Bounds each buffer: a string or packed container, the index of one stream entry (40 bytes a word), and the
     * pending entries of one group (40 bytes each). A key that needs more is passed over with RDB_OVERSIZED. So are the
     * hashes whose template does not fit beside the earlier ones. */
    size_t bytes_max;
    size_t whole_bytes_max; /* the value of a string key that is longer comes in parts, whatever bytes_max; 0: never */
    uint64_t expanded_bytes_max; /* likewise of all compressed strings together, which bounds the time; 0: no limit */
    /* Takes a stream whose counters contradict its entries, as Redis does: the entries count, and RDB_STATE says that
     * it was repaired. Otherwise that is KV_MALFORMED. */
    bool repairs;
    bool refuses_recent;   /* knows only the versions up to Redis 8.8 and Valkey 9.1, as feature level 5 does */
    struct kv_slice input; /* bytes to read first; afterwards, those that were filled and not read */

    uint64_t offset;   /* bytes read */
    uint32_t version;  /* of the format */
    bool has_checksum; /* Redis writes none with `rdbchecksum no` */
    char why[160];     /* of an error that did not come from a callback */

    /* private */
    enum kv_err err;
    bool is_passing_over; /* the rest of this value gives no items */
    uint64_t checksum, expanded_bytes;
    struct kv_buf key, name, value, compressed, words, digits, pending;
    struct kv_buf template;  /* the one that is being read */
    struct kv_map templates; /* of a file, by their ids */
    size_t template_bytes;
};

/* Whether the bytes begin as an RDB file does. It needs ten to say yes. */
enum { RDB_SIGNATURE_BYTES = 10 };
bool rdb_has_signature(struct kv_slice bytes);

/* Each runs once on a reader, and leaves nothing to free. Errors are those of the callbacks, and:
 *   KV_MALFORMED   the bytes do not parse, or end early
 *   KV_CORRUPT     the checksum is wrong
 *   KV_VERSION     a version, encoding or record that this reader does not know
 *   KV_NO_MEMORY */
enum kv_err rdb_read_file(struct rdb_reader *r); /* stops behind the checksum */
/* `input` is the payload of a DUMP. It gives one key without a name, and only after it has checked the footer. */
enum kv_err rdb_read_payload(struct rdb_reader *r);
enum kv_err rdb_read_libraries(struct rdb_reader *r); /* likewise of FUNCTION DUMP: it gives RDB_FUNCTIONS items */
bool rdb_payload_has_field_deadlines(struct kv_slice payload); /* by its first byte */
#endif
