#ifndef STORAGE_BACKUP_RECORD_H
#define STORAGE_BACKUP_RECORD_H
#include "client/base/buf.h"
#include "storage/format/value.h"

/* The unit of a backup: something that belongs to one user key. Records name neither keyspace ids nor partitions nor
 * versions, so they load into any cluster. Layout: docs/reference/storage-formats.md. */
enum backup_kind {
    BACKUP_VALUE = 1,    /* a string, or the head of a collection; it follows the collection's elements */
    BACKUP_ELEMENTS = 2, /* some elements of a collection */
    BACKUP_AP = 3,       /* the row of a key in an AP keyspace, or a part of it (server/backup/ap_merge.h) */
    BACKUP_HALF = 4,     /* the first or second half of an element that is too large for one record */
    BACKUP_KEYED = 5,    /* the dedup records of an idempotency key (server/commands/keyed_records.h) */
};
enum { BACKUP_HEADER_BYTES = 8, BACKUP_RECORD_BYTES_MAX = 16 << 20 };
/* Of an element and its user key. Their record must also fit into a reply, a request and a log entry. */
enum { BACKUP_ELEMENT_BYTES_MAX = BACKUP_RECORD_BYTES_MAX - (3 << 10) };

struct backup_record {
    struct kv_slice key;
    struct kv_slice data; /* the kind in one byte, then the body */
};

/* Appends a record's start, and returns what backup_record_end() needs once the body is appended. */
size_t backup_record_begin(struct kv_buf *out, enum backup_kind kind, struct kv_slice key);
void backup_record_end(struct kv_buf *out, size_t start);
void backup_put_value(struct kv_buf *out, struct kv_slice key, const struct value *v); /* a whole record */
void backup_put_ap(struct kv_buf *out, struct kv_slice key, struct kv_slice row);      /* likewise */
/* A part of a body. `suffix`: the element's key after the prefix of its collection. */
void backup_put_element(struct kv_buf *out, struct kv_slice suffix, struct kv_slice payload);

/* Whether an element takes two records. Only feature levels below 4 let clients write one that does. */
static inline bool backup_element_has_halves(struct kv_slice key, struct kv_slice payload)
{
    return key.size + payload.size > BACKUP_ELEMENT_BYTES_MAX;
}
/* A whole record. `payload` is that of the whole element. */
void backup_put_half(struct kv_buf *out, struct kv_slice key, struct kv_slice suffix, struct kv_slice payload,
                     bool is_second);

/* The size of the record that begins with this header; 0: it is none. */
size_t backup_record_size(const uint8_t header[BACKUP_HEADER_BYTES]);
/* These take the first item off their input. False: none is left, or it does not parse. */
bool backup_record_next(struct kv_slice *records, struct backup_record *out);
bool backup_element_next(struct kv_slice *body, struct kv_slice *suffix, struct kv_slice *payload);
bool backup_value_read(struct kv_slice body, struct value *out);
/* `offset` is that of `half` in the element's payload: 0 for the first. */
bool backup_half_read(struct kv_slice body, uint32_t *offset, struct kv_slice *suffix, struct kv_slice *half);

static inline bool backup_ends_key(struct kv_slice data) /* data.size > 0 */
{
    return data.data[0] == BACKUP_VALUE || data.data[0] == BACKUP_AP;
}

static inline struct kv_slice backup_body(struct kv_slice data) /* data.size > 0 */
{
    return kv_slice(data.data + 1, data.size - 1);
}
#endif
