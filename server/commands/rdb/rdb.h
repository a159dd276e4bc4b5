#ifndef SERVER_RDB_H
#define SERVER_RDB_H
#include "client/base/slice.h"

/* Redis's serialization, as it appears in RDB files, in the payloads of DUMP and RESTORE, and in a full
 * synchronization. reader.h turns the bytes into a series of items, and writer.h does the reverse. One item is one
 * element, so neither holds a whole collection. A key is this series:
 *
 *     RDB_KEY, then by its type
 *         string                   one RDB_ELEMENT, or one for each part of a long string
 *         list, set, zset, hash    an RDB_ELEMENT for each; there may be none, and names may repeat
 *         stream                   RDB_ENTRY .., RDB_STATE, then for each group
 *                                      RDB_GROUP, then for each consumer: RDB_CONSUMER, RDB_PENDING ..
 *     RDB_KEY_END
 *
 * RDB_UNSUPPORTED may stand in place of the rest of a value, or between keys. */
enum rdb_type { RDB_STRING, RDB_LIST, RDB_SET, RDB_ZSET, RDB_HASH, RDB_STREAM, RDB_OTHER };

enum rdb_item_kind {
    RDB_AUX, /* between keys: a property of the file, such as "repl-offset" */
    RDB_KEY,
    RDB_ELEMENT,
    RDB_ENTRY,
    RDB_STATE,
    RDB_GROUP,
    RDB_CONSUMER,
    RDB_PENDING,
    RDB_UNSUPPORTED,
    RDB_KEY_END
};

enum rdb_unsupported {
    RDB_MODULE_VALUE, /* `name` is the module's type */
    RDB_ARRAY_VALUE,
    RDB_OTHER_VALUE, /* `name` describes a type that kvd lacks */
    RDB_OVERSIZED,   /* over a limit of the reader */
    RDB_MODULE_DATA, /* between keys; `name` is the module's type */
    RDB_FUNCTIONS    /* between keys; `value` is a library, or empty if it is too large; `name` is its first line */
};

struct rdb_id {
    uint64_t ms, sequence;
};

struct rdb_item {
    enum rdb_item_kind kind;
    /* Of a key, property, group or consumer; a member or field; the value of a string or a list element; the consumer
     * of a pending entry. */
    struct kv_slice name;
    struct kv_slice value; /* of a hash field or a property */
    double score;          /* never NaN */
    /* Unix time. The deadline of a key or hash field (0: none), when a consumer was seen, or when a pending entry was
     * delivered. At most INT64_MAX. */
    uint64_t time_ms;
    /* Of an entry or pending entry; the last one added to a stream, or delivered to a group. */
    struct rdb_id id;
    /* RDB_STATE: entries ever added. RDB_GROUP: entries read, or -1. RDB_PENDING: deliveries. */
    int64_t count;
    union {
        struct { /* RDB_KEY */
            enum rdb_type type;
            uint32_t database;
            bool has_field_deadlines; /* to the writer: they may follow */
        };
        struct { /* RDB_ELEMENT of a string. Its parts come in order, without gaps */
            uint64_t part_offset;
            uint64_t string_bytes; /* of all parts; 0: the item is the whole string */
        };
        struct { /* RDB_ENTRY: field, value, field, value ..; at least one pair */
            const struct kv_slice *words;
            size_t word_count;
        };
        struct { /* RDB_STATE */
            struct rdb_id max_deleted_id;
            bool is_repaired; /* see rdb_reader.repairs */
        };
        enum rdb_unsupported unsupported; /* RDB_UNSUPPORTED */
    };
};

static inline int rdb_id_cmp(struct rdb_id a, struct rdb_id b)
{
    if (a.ms != b.ms) return a.ms < b.ms ? -1 : 1;
    return a.sequence < b.sequence ? -1 : a.sequence > b.sequence;
}

/* Continues Redis's CRC-64, which starts at 0. */
uint64_t rdb_checksum(uint64_t before, struct kv_slice bytes);
#endif
