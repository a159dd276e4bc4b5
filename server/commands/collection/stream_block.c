#include "server/commands/collection/stream_block.h"

#include "client/wire/resp.h"
#include "server/core/limits.h"

enum { ENTRY_OVERHEAD_BYTES_MAX = 3 * 10 + 2 * 2 }; /* the base, the id, and two sizes */

/* ---- entries ---- */

static bool string_next(struct kv_wire_cursor *list, struct kv_slice *out)
{
    if (list->at == list->end || list->failed) return false;
    *out = kv_wire_bytes_get(list, kv_varint_get(list));
    return !list->failed;
}

static size_t header_bytes(size_t number) /* of an array or a bulk string */
{
    size_t bytes = sizeof "$0\r\n" - 1;
    for (; number >= 10; number /= 10) bytes++;
    return bytes;
}

static size_t bulk_bytes(struct kv_slice word)
{
    return header_bytes(word.size) + word.size + sizeof "\r\n" - 1;
}

size_t stream_words_bytes(const struct kv_slice *words, uint32_t count)
{
    size_t bytes = header_bytes(count);
    for (uint32_t i = 0; i < count; i++) bytes += bulk_bytes(words[i]);
    return bytes;
}

size_t stream_entry_fields_bytes(const struct stream_entry *e)
{
    if (e->names.size == 0) return e->fields.size;
    struct kv_wire_cursor lists[] = {kv_wire_cursor(e->names), kv_wire_cursor(e->fields)};
    size_t bytes = 0, count = 0;
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
        for (struct kv_slice word; string_next(&lists[i], &word); count++) bytes += bulk_bytes(word);
    return header_bytes(count) + bytes;
}

bool stream_entry_put_fields(const struct stream_entry *e, struct kv_buf *out)
{
    if (e->names.size == 0) {
        kv_buf_append_slice(out, e->fields);
        return true;
    }
    struct kv_wire_cursor names = kv_wire_cursor(e->names), values = kv_wire_cursor(e->fields);
    struct kv_slice name, value;
    size_t count = 0;
    while (string_next(&names, &name)) count++;
    if (names.failed) return false;
    resp_put_array(out, 2 * count);
    for (names = kv_wire_cursor(e->names); string_next(&names, &name);) {
        if (!string_next(&values, &value)) return false;
        resp_put_bulk(out, name);
        resp_put_bulk(out, value);
    }
    return values.at == values.end;
}

/* ---- reading ---- */

bool stream_block_open(struct stream_block *b, struct kv_slice bytes)
{
    b->entries = kv_wire_cursor(bytes);
    b->base_ms = kv_varint_get(&b->entries);
    b->names = kv_wire_bytes_get(&b->entries, kv_varint_get(&b->entries));
    b->entries.failed |= bytes.size > STREAM_BLOCK_BYTES_MAX || b->names.size == 0 || b->entries.at == b->entries.end;
    return !b->entries.failed;
}

enum kv_err stream_block_find(struct kv_slice bytes, struct stream_id id, struct stream_entry *out)
{
    struct stream_block b;
    (void)stream_block_open(&b, bytes);
    while (stream_block_next(&b, out))
        if (stream_id_cmp(out->id, id) >= 0) return KV_OK;
    return b.entries.failed ? KV_MALFORMED : KV_NOT_FOUND;
}

uint32_t stream_block_count(struct kv_slice bytes, struct stream_id *last)
{
    struct stream_block b;
    uint32_t count = 0;
    (void)stream_block_open(&b, bytes);
    for (struct stream_entry e; stream_block_next(&b, &e); count++) *last = e.id;
    return b.entries.failed ? 0 : count;
}

/* ---- writing ---- */

/* Of every second word. */
static size_t list_bytes(const struct kv_slice *words, uint32_t count)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < count; i += 2) bytes += kv_varint_size(words[i].size) + words[i].size;
    return bytes;
}

static uint8_t *list_put(uint8_t *to, const struct kv_slice *words, uint32_t count)
{
    for (uint32_t i = 0; i < count; i += 2) {
        to = kv_varint_put(to, words[i].size);
        if (words[i].size > 0) memcpy(to, words[i].data, words[i].size);
        to += words[i].size;
    }
    return to;
}

static bool list_is(struct kv_slice list, const struct kv_slice *words, uint32_t count)
{
    struct kv_wire_cursor from = kv_wire_cursor(list);
    struct kv_slice word;
    for (uint32_t i = 0; i < count; i += 2)
        if (!string_next(&from, &word) || !kv_slice_eq(word, words[i])) return false;
    return from.at == from.end;
}

bool stream_block_takes(const struct kv_slice *words, uint32_t count)
{
    if (count == 0 || count % 2 != 0 || count > STREAM_BLOCK_WORDS_MAX) return false;
    return list_bytes(words, count) + list_bytes(words + 1, count - 1) <= server_limits.stream_block_bytes / 2;
}

bool stream_block_is_full(size_t size)
{
    return size >= server_limits.stream_block_bytes;
}

size_t stream_block_append(uint8_t block[STREAM_BLOCK_BYTES_MAX], size_t size, struct stream_id id,
                           const struct kv_slice *words, uint32_t count)
{
    assert(size + server_limits.stream_block_bytes / 2 + ENTRY_OVERHEAD_BYTES_MAX <= STREAM_BLOCK_BYTES_MAX);
    struct stream_block b = {.base_ms = id.ms};
    if (size > 0 && !stream_block_open(&b, kv_slice(block, size))) return 0;
    size_t names_bytes = list_bytes(words, count), body_bytes = list_bytes(words + 1, count - 1);
    bool has_own_names = size > 0 && !list_is(b.names, words, count);
    if (has_own_names) body_bytes += kv_varint_size(names_bytes) + names_bytes;

    uint8_t *at = block + size;
    if (size == 0) at = list_put(kv_varint_put(kv_varint_put(at, b.base_ms), names_bytes), words, count);
    at = kv_varint_put(kv_varint_put(at, id.ms - b.base_ms), id.sequence);
    at = kv_varint_put(at, 2 * body_bytes + has_own_names);
    if (has_own_names) at = list_put(kv_varint_put(at, names_bytes), words, count);
    return (size_t)(list_put(at, words + 1, count - 1) - block);
}

bool stream_block_remove(struct kv_slice bytes, struct stream_removal *r, uint8_t to[STREAM_BLOCK_BYTES_MAX])
{
    struct stream_block b;
    struct stream_entry e;
    if (!stream_block_open(&b, bytes)) return false;
    size_t header_size = (size_t)(b.entries.at - bytes.data), size = header_size, next = 0;
    memmove(to, bytes.data, header_size);
    r->removed = 0;
    for (const uint8_t *start = b.entries.at; stream_block_next(&b, &e); start = b.entries.at) {
        if (stream_id_cmp(e.id, r->first) < 0) continue;
        while (next < r->id_count && stream_id_cmp(r->ids[next], e.id) < 0) next++;
        if (next < r->id_count && stream_id_cmp(r->ids[next], e.id) == 0) {
            r->removed++;
            r->last_removed = e.id;
            continue;
        }
        memmove(to + size, start, (size_t)(b.entries.at - start));
        size += (size_t)(b.entries.at - start);
        r->last = e.id;
    }
    r->size = size == header_size ? 0 : size;
    return !b.entries.failed;
}
