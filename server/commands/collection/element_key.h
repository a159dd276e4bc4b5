#ifndef SERVER_ELEMENT_KEY_H
#define SERVER_ELEMENT_KEY_H
#include "client/base/key.h"
#include "storage/format/row_class.h"
#include "storage/format/value.h"

/* Keys of STORE_ELEMENTS rows:
 *
 *     anchor | digest of the user key | tag | subkey
 *     '---------- prefix -----------'
 *
 * The anchor keeps elements in the partition of their key. In a hash keyspace it is the keyspace and the slot.
 * Elsewhere it is the encoded key with its user part cut or zero-padded to ELEMENT_ANCHOR_BYTES. A partition boundary
 * can then separate elements from their key only if its user part is longer than that or ends in a zero byte. */
enum {
    ELEMENT_ANCHOR_BYTES = 128,
    ELEMENT_DIGEST_BYTES = KV_KEY_DIGEST_BYTES,
    ELEMENT_PREFIX_BYTES_MAX = KV_KEY_PREFIX_BYTES_MAX + ELEMENT_ANCHOR_BYTES + ELEMENT_DIGEST_BYTES,
    ELEMENT_NAME_BYTES = 256 /* a longer name is stored in a key as that many bytes and its digest */
};

/* The top bit of a tag is its generation. A flag of the head says which generation is the collection's. A large command
 * stages rows where the head hides them: in the other generation, or under a group number that a stream has not given
 * out yet. Such rows exist only while the key is locked (bulk/staging.h). */
enum { ELEMENT_TAG_ODD = 0x80, COLLECTION_FLAG_ODD = 0x40 };

struct element_key {
    struct kv_slice long_name; /* borrowed: the name at the end of the key, if it was shortened */
    uint16_t size;
    uint8_t bytes[STORE_KEY_BYTES_MAX];
};

static inline struct kv_slice element_key_slice(const struct element_key *k)
{
    return kv_slice(k->bytes, k->size);
}

size_t element_prefix_size(enum kv_key_kind kind);
void element_prefix(enum kv_key_kind kind, struct kv_slice encoded_key, struct element_key *out);

void element_key_set(struct element_key *k, struct kv_slice bytes);
void element_key_add(struct element_key *k, struct kv_slice bytes);
void element_key_add_u8(struct element_key *k, uint8_t number);
void element_key_add_u32(struct element_key *k, uint32_t number); /* big-endian, so that numbers sort */
void element_key_add_u64(struct element_key *k, uint64_t number);
void element_key_add_name(struct element_key *k, struct kv_slice name); /* the last part of a key */
/* Makes it the least key above all that begin with it. */
void element_key_successor(struct element_key *k);
/* Makes it the least key above it. */
void element_key_advance(struct element_key *k);

static inline uint8_t element_generation(uint8_t head_flags)
{
    return (head_flags & COLLECTION_FLAG_ODD) != 0 ? ELEMENT_TAG_ODD : 0;
}
/* The number that the next consumer group of a stream gets. */
uint64_t element_next_group(const struct value *head);
/* Whether the head hides a row. `suffix` is the row's key from the tag on. */
bool element_is_staged(const struct value *head, struct kv_slice suffix);

/* Backups hold neither staged nor derived rows, and only the even generation. False: the row is left out. */
bool element_suffix_for_backup(const struct value *head, struct kv_slice suffix, struct element_key *out);
struct value element_head_for_backup(struct value head);

/* The longest start of an encoded key that, as a boundary, separates no elements from their key. */
struct kv_slice element_safe_boundary(enum kv_key_kind kind, struct kv_slice encoded_key);
/* Whether the boundary can separate elements from their key; if so, all such elements begin with *anchor. */
bool element_boundary_cuts(enum kv_key_kind kind, struct kv_slice boundary, struct element_key *anchor);
/* Whether a bound of the partition's range cuts the anchor of this key, which then cannot hold a collection. */
bool element_range_cuts(enum kv_key_kind kind, struct kv_range range, struct kv_slice encoded_key);
#endif
