#ifndef SERVER_RDB_WRITER_H
#define SERVER_RDB_WRITER_H
#include "client/base/buf.h"
#include "server/commands/rdb/rdb.h"

/* Redis and Valkey each have their own format for field deadlines, and refuse the other's. Their versions also differ
 * in how a stream holds a field or value of some exact sizes (packed.h). */
enum rdb_dialect {
    RDB_REDIS_7_0, /* version 10, which all later servers load too; it has no field deadlines */
    RDB_REDIS_7_4,
    RDB_VALKEY_9,
    RDB_REDIS_8_8, /* the last two write the compact form, which all later versions read too */
    RDB_VALKEY_9_1
};

/* Turns items (rdb.h) into bytes. It does not compress, so the same items always give the same bytes. A lack of memory
 * sets out->failed.
 *
 *     payload   the items of one key with `is_payload`, then rdb_write_payload_end()
 *     file      rdb_write_file_begin(); rdb_write_database() before its keys; rdb_write_file_end()
 *
 * Members must be distinct, and the ids of entries must ascend. A stream may have been read while it changed: pending
 * entries may come in any order within their group, twice, or without their consumer, and counters that lag are
 * raised. Those of one group are held in memory. */
struct rdb_writer {
    struct kv_buf *out;
    enum rdb_dialect dialect;
    bool is_payload; /* RDB_KEY writes neither name nor deadline */
    /* A count precedes its elements and is filled in later. A caller that takes bytes off the front of `out` in the
     * middle of a key adds them to `taken`, and must be able to overwrite them. `offset` counts as `taken` does. */
    uint64_t taken;
    void (*overwrite)(struct rdb_writer *w, uint64_t offset, struct kv_slice bytes);
    /* After RDB_KEY_END: the key had no element, or the stream no RDB_STATE. Its bytes must be thrown away. */
    bool is_empty;
    enum rdb_type type; /* of the last RDB_KEY */
    size_t disputed_bytes; /* the size of a string in the last key that some servers would misread; 0: there is none */

    /* private */
    bool has_field_deadlines;
    uint64_t count, count_offset;
    struct rdb_stream_writer {
        uint64_t length, added, node_entries, node_elements, node_pairs;
        struct rdb_id first, top, base;
        bool has_group;
    } stream;
    struct kv_buf node, fields, scratch, names, claims;
};

void rdb_write(struct rdb_writer *w, const struct rdb_item *item);
void rdb_writer_free(struct rdb_writer *w); /* not `out` */

void rdb_write_library(struct kv_buf *out, struct kv_slice code); /* between keys, or for FUNCTION DUMP */
void rdb_write_payload_end(struct kv_buf *out, enum rdb_dialect dialect); /* which holds the payload and nothing else */
void rdb_write_file_begin(struct kv_buf *out, enum rdb_dialect dialect);  /* always the same number of bytes */
void rdb_write_database(struct kv_buf *out, uint32_t number);
/* `checksum` is rdb_checksum() of the file's bytes before those in `out`. */
void rdb_write_file_end(struct kv_buf *out, uint64_t checksum);
#endif
