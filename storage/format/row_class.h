#ifndef STORAGE_ROW_CLASS_H
#define STORAGE_ROW_CLASS_H
#include "client/base/err.h"
#include "client/base/slice.h"

/* Row classes are the store's column families. Each is ordered by key, and a partition's range is the same interval in
 * all of them. The numbers of replicated classes appear in snapshot files and scrub hashes: never change them. */
enum store_class {
    STORE_DATA,     /* one row per user key (value.h) */
    STORE_LOCKS,    /* transaction locks */
    STORE_DEDUP,    /* idempotency records: several per key, told apart by `sub` */
    STORE_ELEMENTS, /* members of collections */
    STORE_FEED,     /* change events */
    STORE_AP,       /* rows of leaderless keyspaces */
    STORE_CLASSES
};
enum {
    /* Classes below this number belong to Raft replicas: snapshots carry them, and removing a replica deletes them. */
    STORE_REPLICATED_CLASSES = STORE_AP,
    STORE_KEY_BYTES_MAX = 511, /* LMDB's limit */
    ROW_CHECKSUM_BYTES = 4,
};

/* Formats of the durable state. A binary refuses a format above its STORE_FORMAT_LATEST. */
enum {
    STORE_FORMAT_BASE = 2,
    STORE_FORMAT_LATEST = 8,
};

enum row_checksum {
    ROW_CHECKSUM_NONE,  /* the store treats values as opaque */
    ROW_CHECKSUM_VALUE, /* in the header of value.h */
    ROW_CHECKSUM_SEAL,  /* row_seal() */
};
struct row_class {
    const char *name; /* of its LMDB database */
    uint32_t format;  /* the lowest state format that may hold such rows */
    uint32_t key_bytes_max;
    enum row_checksum checksum;
    bool is_scrubbed; /* identical on all replicas at one applied index */
    bool is_sized;    /* counts towards the size at which a partition splits */
    bool is_compressed; /* stored_row.h */
};
extern const struct row_class row_classes[STORE_CLASSES];

/* Returns STORE_CLASSES if no class has that name. */
enum store_class row_class_named(const char *name);

/* Of the key and of `value` behind its first ROW_CHECKSUM_BYTES, which it must have. */
uint32_t row_checksum(struct kv_slice key, struct kv_slice value);
/* Overwrites the first ROW_CHECKSUM_BYTES of `value` with a checksum of the key and the remaining bytes. */
void row_seal(struct kv_slice key, uint8_t *value, size_t size);
/* Points `payload` at the bytes after the checksum, or returns KV_CORRUPT. */
enum kv_err row_unseal(struct kv_slice key, struct kv_slice value, struct kv_slice *payload);
/* Verifies whichever checksum the class has. */
bool row_is_intact(enum store_class class, struct kv_slice key, struct kv_slice value);
#endif
