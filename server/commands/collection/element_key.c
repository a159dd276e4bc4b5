#include "server/commands/collection/element_key.h"

#include <assert.h>
#include <sodium.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/collection/collection.h"

static_assert(ELEMENT_PREFIX_BYTES_MAX + 32 + ELEMENT_NAME_BYTES + ELEMENT_DIGEST_BYTES < STORE_KEY_BYTES_MAX,
              "a name fits behind 32 bytes of tags and numbers");

static size_t routing_size(enum kv_key_kind kind)
{
    return kind == KV_KEY_RANGE ? sizeof(uint32_t) : KV_KEY_PREFIX_BYTES_MAX;
}

static size_t anchor_size(enum kv_key_kind kind)
{
    return routing_size(kind) + (kind == KV_KEY_HASH ? 0 : ELEMENT_ANCHOR_BYTES);
}

static uint8_t *grow(struct element_key *k, size_t size)
{
    assert(size <= sizeof k->bytes - k->size);
    k->size = (uint16_t)(k->size + size);
    return k->bytes + k->size - size;
}

/* Every command on a collection needs the digest of its key, so each thread remembers the recent ones. */
enum { RECENT_DIGESTS = 256, RECENT_TEXT_BYTES_MAX = 79 };
static thread_local struct recent_digest {
    uint8_t digest[ELEMENT_DIGEST_BYTES];
    uint8_t size; /* 0: unused */
    uint8_t text[RECENT_TEXT_BYTES_MAX];
} recent_digests[RECENT_DIGESTS];

static void add_digest(struct element_key *k, struct kv_slice text)
{
    uint8_t *to = grow(k, ELEMENT_DIGEST_BYTES);
    if (text.size == 0 || text.size > RECENT_TEXT_BYTES_MAX) {
        crypto_generichash(to, ELEMENT_DIGEST_BYTES, text.data, text.size, NULL, 0);
        return;
    }
    struct recent_digest *r = &recent_digests[kv_hash32(text, 0) % RECENT_DIGESTS];
    if (!kv_slice_eq(kv_slice(r->text, r->size), text)) {
        crypto_generichash(r->digest, sizeof r->digest, text.data, text.size, NULL, 0);
        r->size = (uint8_t)text.size;
        memcpy(r->text, text.data, text.size);
    }
    memcpy(to, r->digest, sizeof r->digest);
}

static void set_anchor(struct element_key *k, enum kv_key_kind kind, struct kv_slice encoded_key)
{
    size_t size = anchor_size(kind), kept = encoded_key.size < size ? encoded_key.size : size;
    element_key_set(k, kv_slice(encoded_key.data, kept));
    memset(grow(k, size - kept), 0, size - kept);
}

size_t element_prefix_size(enum kv_key_kind kind)
{
    return anchor_size(kind) + ELEMENT_DIGEST_BYTES;
}

void element_prefix(enum kv_key_kind kind, struct kv_slice encoded_key, struct element_key *out)
{
    set_anchor(out, kind, encoded_key);
    add_digest(out, kv_key_user(kind, encoded_key)); /* without the keyspace id, which a restore changes */
}

void element_key_set(struct element_key *k, struct kv_slice bytes)
{
    k->long_name = kv_slice(NULL, 0);
    k->size = 0;
    element_key_add(k, bytes);
}

void element_key_add(struct element_key *k, struct kv_slice bytes)
{
    if (bytes.size > 0) memcpy(grow(k, bytes.size), bytes.data, bytes.size);
}

void element_key_add_u8(struct element_key *k, uint8_t number)
{
    *grow(k, 1) = number;
}

void element_key_add_u32(struct element_key *k, uint32_t number)
{
    be32_put(grow(k, sizeof number), number);
}

void element_key_add_u64(struct element_key *k, uint64_t number)
{
    element_key_add_u32(k, (uint32_t)(number >> 32));
    element_key_add_u32(k, (uint32_t)number);
}

void element_key_add_name(struct element_key *k, struct kv_slice name)
{
    if (name.size <= ELEMENT_NAME_BYTES) {
        element_key_add(k, name);
        return;
    }
    element_key_add(k, kv_slice(name.data, ELEMENT_NAME_BYTES));
    add_digest(k, name);
    k->long_name = name;
}

void element_key_successor(struct element_key *k)
{
    while (k->size > 0 && k->bytes[k->size - 1] == 0xFF) k->size--;
    assert(k->size > 0); /* no keyspace has the highest id */
    k->bytes[k->size - 1]++;
}

void element_key_advance(struct element_key *k)
{
    if (k->size < sizeof k->bytes) element_key_add_u8(k, 0);
    else element_key_successor(k);
}

uint64_t element_next_group(const struct value *head)
{
    const size_t at = offsetof(union collection_head, next_group);
    return head->payload.size < at + sizeof(uint64_t) ? 0 : le64_get(head->payload.data + at);
}

bool element_is_staged(const struct value *head, struct kv_slice suffix)
{
    if (suffix.size == 0) return false;
    uint8_t tag = suffix.data[0] ^ element_generation(head->flags);
    if (!value_may_have_elements(head) || (tag & ELEMENT_TAG_ODD) != 0) return true;
    return head->type == VALUE_STREAM && tag == TAG_OF_GROUP && suffix.size > sizeof(uint64_t) &&
           be64_get(suffix.data + 1) >= element_next_group(head);
}

bool element_suffix_for_backup(const struct value *head, struct kv_slice suffix, struct element_key *out)
{
    if (element_is_staged(head, suffix) || element_is_derived(suffix)) return false;
    element_key_set(out, suffix);
    if (suffix.size > 0) out->bytes[0] ^= element_generation(head->flags);
    return true;
}

struct value element_head_for_backup(struct value head)
{
    if (head.type != VALUE_STRING) head.flags &= (uint8_t)~COLLECTION_FLAG_ODD;
    head.payload.size -= head_tail(&head).size;
    if (head.type == VALUE_STREAM) head.flags &= (uint8_t)~COLLECTION_FLAG_PACKED;
    return head;
}

struct kv_slice element_safe_boundary(enum kv_key_kind kind, struct kv_slice encoded_key)
{
    size_t size = encoded_key.size < anchor_size(kind) ? encoded_key.size : anchor_size(kind);
    while (size > routing_size(kind) && encoded_key.data[size - 1] == 0) size--;
    return kv_slice(encoded_key.data, size);
}

bool element_boundary_cuts(enum kv_key_kind kind, struct kv_slice boundary, struct element_key *anchor)
{
    if (element_safe_boundary(kind, boundary).size == boundary.size) return false;
    set_anchor(anchor, kind, boundary);
    return true;
}

bool element_range_cuts(enum kv_key_kind kind, struct kv_range range, struct kv_slice encoded_key)
{
    const struct kv_slice bounds[] = {range.from, range.to};
    for (size_t i = 0; i < sizeof bounds / sizeof bounds[0] && kind != KV_KEY_HASH; i++) {
        struct element_key cut, own;
        if (!element_boundary_cuts(kind, bounds[i], &cut)) continue;
        set_anchor(&own, kind, encoded_key);
        if (kv_slice_eq(element_key_slice(&cut), element_key_slice(&own))) return true;
    }
    return false;
}
