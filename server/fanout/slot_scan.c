#include "server/fanout/slot_scan.h"

#include "client/wire/resp.h"
#include "server/commands/scan_position.h"

enum {
    SLOT_KEYS_MANY = 1000, /* a slot with more keys is divided among several replies, */
    SLOT_SHARE_MIN = 8
}; /* down to about an eighth each, which bounds how often it is read */

bool slot_scan_init(struct slot_scan *s, uint64_t cursor, size_t slot_bytes_max)
{
    uint64_t position = scan_position_of_cursor(cursor);
    *s = (struct slot_scan){.slot = (uint32_t)(position / SCAN_HASH_END),
                            .hash_from = position % SCAN_HASH_END,
                            .hash_to = SCAN_HASH_END,
                            .slot_bytes_max = slot_bytes_max};
    return s->slot < KV_SLOTS;
}

uint64_t slot_scan_cursor(const struct slot_scan *s)
{
    return scan_position_cursor(s->slot * SCAN_HASH_END | s->hash_from);
}

static bool is_in_range(const struct slot_scan *s, struct kv_slice key)
{
    uint64_t hash = scan_hash_of(key);
    return hash >= s->hash_from && hash < s->hash_to;
}

static bool is_too_large(const struct slot_scan *s)
{
    uint64_t width = s->hash_to - s->hash_from;
    if (s->keys.size - s->slot_offset > s->slot_bytes_max) return width > 1;
    return s->slot_key_count > SLOT_KEYS_MANY && width > SCAN_HASH_END / SLOT_SHARE_MIN;
}

/* Leaves the upper half of the hash range to a later reply. */
static void halve_range(struct slot_scan *s)
{
    s->hash_to -= (s->hash_to - s->hash_from) / 2;
    struct kv_slice in = kv_slice(s->keys.data + s->slot_offset, s->keys.size - s->slot_offset);
    s->keys.size = s->slot_offset;
    struct resp_value key;
    for (const uint8_t *at = in.data; resp_next(&in, SIZE_MAX, &key) == KV_OK; at = in.data) {
        if (is_in_range(s, key.text)) {
            memmove(s->keys.data + s->keys.size, at, (size_t)(in.data - at));
            s->keys.size += (size_t)(in.data - at);
        } else {
            s->slot_key_count--;
        }
    }
}

void slot_scan_add(struct slot_scan *s, struct kv_slice key)
{
    if (!is_in_range(s, key)) return;
    resp_put_bulk(&s->keys, key);
    s->slot_key_count++;
    while (!s->keys.failed && is_too_large(s)) halve_range(s);
}

bool slot_scan_advance(struct slot_scan *s, uint32_t slot)
{
    assert(slot <= KV_SLOTS);
    s->key_count += s->slot_key_count;
    s->slot_key_count = 0;
    s->slot_offset = s->keys.size;
    if (s->hash_to < SCAN_HASH_END) {
        s->hash_from = s->hash_to;
        return false;
    }
    s->slot = slot;
    s->hash_from = 0;
    return true;
}
