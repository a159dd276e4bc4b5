#include "server/keys/feed/feed_segment.h"

#include "client/base/endian.h"
#include "storage/store/store_iterator.h"

enum {
    ANCHOR_USER_BYTES = 128, /* a split key is no longer, and does not end in a zero byte */
    EPOCH_BYTES = 4,
    PLACE_BYTES = 8,
    HEADER_PLACE = 0,
};
#define END_PLACE UINT64_MAX

static struct kv_slice key_at(const struct segment *s, uint64_t place, struct segment_key *key)
{
    memcpy(key->bytes, s->name, s->name_size);
    be32_put(key->bytes + s->name_size, (uint32_t)(place >> 32));
    be32_put(key->bytes + s->name_size + 4, (uint32_t)place);
    return kv_slice(key->bytes, s->name_size + PLACE_BYTES);
}

static struct kv_range range_of(const struct group *g)
{
    return (struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
}

static bool fail(const struct segment *s, enum kv_err err)
{
    s->x->failed = err;
    return false;
}

static bool header_read(struct segment *s, struct kv_slice key, struct kv_slice value)
{
    struct kv_feed_input in = {0};
    if (row_unseal(key, value, &in.rest) != KV_OK) return fail(s, KV_CORRUPT);
    s->exists = true;
    s->floor = kv_feed_get_number(&in, INT64_MAX);
    s->head = kv_feed_get_number(&in, INT64_MAX);
    s->closed_ms = kv_feed_get_number(&in, UINT64_MAX);
    s->next_epoch = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    s->next_from = kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX);
    s->split_at = kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX);
    if (s->is_of_archive) {
        s->archive_clock = kv_feed_get_number(&in, UINT64_MAX);
        s->origin = (uint8_t)kv_feed_get_number(&in, UINT8_MAX);
    }
    s->first_to = s->is_of_archive || in.rest.size > 0 ? kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX) : kv_str("");
    if (!s->is_of_archive && s->first_to.size > 0) s->listing_offset = kv_feed_get_number(&in, INT64_MAX);
    return (!in.failed && s->floor <= s->head) || fail(s, KV_CORRUPT);
}

bool segment_open(struct segment *s, struct group *g, struct exec *x, struct kv_slice from, uint32_t epoch)
{
    size_t size = g->descriptor.kind == DESCRIPTOR_RANGE ? sizeof(uint32_t) : KV_KEY_PREFIX_BYTES_MAX;
    if (g->descriptor.kind != DESCRIPTOR_HASH) size += ANCHOR_USER_BYTES;
    /* A zero byte keeps the name below a boundary that merely extends `from`. Feeds were stored without it. */
    size_t from_bytes = from.size + (g->descriptor.kind != DESCRIPTOR_HASH && (epoch & SEGMENT_OF_ARCHIVE) != 0);
    if (size < from_bytes) size = from_bytes;
    *s = (struct segment){.store = g->w->store, .x = x, .name_size = size + EPOCH_BYTES};
    s->is_of_archive = (epoch & SEGMENT_OF_ARCHIVE) != 0;
    if (s->name_size + PLACE_BYTES > sizeof s->name) return false;
    memcpy(s->name, from.data, from.size);
    be32_put(s->name + size, epoch);

    struct segment_key memory;
    if (!kv_range_has(range_of(g), key_at(s, END_PLACE, &memory))) return false;
    struct kv_slice key = key_at(s, HEADER_PLACE, &memory), value;
    enum kv_err err = store_get(s->store, STORE_FEED, key, kv_slice(NULL, 0), &value);
    if (err == KV_OK) return header_read(s, key, value);
    return err == KV_NOT_FOUND || fail(s, err);
}

bool segment_next(struct segment *s, const struct group *g)
{
    struct segment_key key;
    struct kv_range range = range_of(g);
    struct store_row row;
    do {
        if (s->name_size > 0) range.from = key_at(s, END_PLACE, &key);
        enum kv_err err = store_first(s->store, STORE_FEED, range, STORE_ASCENDING, &row);
        if (err != KV_OK) return err != KV_NOT_FOUND && fail(s, err);
        if (row.key.size <= EPOCH_BYTES + PLACE_BYTES) return fail(s, KV_CORRUPT);
        s->name_size = row.key.size - PLACE_BYTES;
        memcpy(s->name, row.key.data, s->name_size);
    } while (((be32_get(s->name + s->name_size - EPOCH_BYTES) & SEGMENT_OF_ARCHIVE) != 0) != s->is_of_archive);
    return header_read(s, row.key, row.value);
}

bool segment_next_at_anchor(struct segment *s, const struct group *g)
{
    struct segment next = *s;
    if (!segment_next(&next, g) || next.name_size != s->name_size ||
        memcmp(next.name, s->name, s->name_size - EPOCH_BYTES) != 0)
        return false;
    *s = next;
    return true;
}

uint32_t segment_epoch(const struct segment *s)
{
    return be32_get(s->name + s->name_size - EPOCH_BYTES) & ~SEGMENT_OF_ARCHIVE;
}

static void put(const struct segment *s, uint64_t place, struct kv_slice payload)
{
    struct segment_key memory;
    struct kv_slice key = key_at(s, place, &memory);
    struct kv_buf *rows = s->x->rows;
    /* The row is emitted with its checksum field only. The payload then extends it at the end of x->rows. */
    static const uint8_t blank[ROW_CHECKSUM_BYTES];
    struct store_row row = {.class = STORE_FEED, .key = key, .value = kv_slice(blank, sizeof blank)};
    exec_emit(s->x, &(struct store_op){.kind = STORE_PUT, .row = row});
    kv_buf_append_slice(rows, payload);
    if (rows->failed) s->x->failed = KV_NO_MEMORY;
    if (s->x->failed != KV_OK) return;
    size_t size = sizeof blank + payload.size;
    s->x->ops[s->x->op_count - 1].row.value.size = size;
    row_seal(key, rows->data + rows->start + rows->size - size, size);
}

void segment_save(const struct segment *s)
{
    struct kv_buf header = {0};
    kv_feed_put_number(&header, s->floor);
    kv_feed_put_number(&header, s->head);
    kv_feed_put_number(&header, s->closed_ms);
    kv_feed_put_number(&header, s->next_epoch);
    kv_feed_put_bytes(&header, s->next_from);
    kv_feed_put_bytes(&header, s->split_at);
    if (s->is_of_archive) {
        kv_feed_put_number(&header, s->archive_clock);
        kv_feed_put_number(&header, s->origin);
    }
    if (s->is_of_archive || s->first_to.size > 0) kv_feed_put_bytes(&header, s->first_to);
    if (!s->is_of_archive && s->first_to.size > 0) kv_feed_put_number(&header, s->listing_offset);
    if (header.failed) s->x->failed = KV_NO_MEMORY;
    put(s, HEADER_PLACE, kv_buf_slice(&header));
    kv_buf_free(&header);
}

void segment_append(struct segment *s, struct kv_slice event)
{
    assert(s->next_epoch == 0 && event.size > 0);
    put(s, s->head + 1, event);
    s->head += event.size;
}

static void delete_places(const struct segment *s, uint64_t first, uint64_t end)
{
    struct segment_key keys[2];
    struct kv_range range = {key_at(s, first, &keys[0]), key_at(s, end, &keys[1])};
    exec_emit(s->x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_FEED, .range = range});
}

void segment_trim(struct segment *s, uint64_t floor)
{
    assert(s->floor < floor && floor <= s->head);
    delete_places(s, s->floor + 1, floor + 1);
    s->floor = floor;
    segment_save(s);
}

void segment_delete(const struct segment *s)
{
    delete_places(s, HEADER_PLACE, END_PLACE);
}

void segment_delete_all(struct group *g, struct exec *x, bool is_of_archive)
{
    struct segment s = {.store = g->w->store, .x = x, .is_of_archive = is_of_archive};
    while (x->failed == KV_OK && segment_next(&s, g)) segment_delete(&s);
}

struct kv_range segment_range(const struct segment *s, uint64_t offset, struct segment_key keys[2])
{
    return (struct kv_range){key_at(s, offset + 1, &keys[0]), key_at(s, END_PLACE, &keys[1])};
}

bool segment_event(const struct segment *s, const struct store_row *row, uint64_t *offset, struct kv_slice *event)
{
    if (row->key.size != s->name_size + PLACE_BYTES || row_unseal(row->key, row->value, event) != KV_OK)
        return fail(s, KV_CORRUPT);
    *offset = be64_get(row->key.data + s->name_size) - 1;
    return true;
}
