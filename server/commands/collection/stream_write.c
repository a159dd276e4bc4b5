#include <stdlib.h>

#include "client/base/mutant.h"
#include "server/commands/collection/stream.h"

/* Adds and removes the entries of a stream, and keeps the invariants of stream.h. */

void stream_block_key(struct stream_id last, struct element_key *key)
{
    stream_id_add_to_key(key, last);
    element_key_add_u8(key, STREAM_BLOCK_MARK);
}

static void block_key(struct collection *c, struct stream_id last, struct element_key *out)
{
    element_key_of(c, TAG_ENTRY, out);
    stream_block_key(last, out);
}

/* ---- the open block ---- */

/* Moves it into memory that may be changed. NULL: the command has ended. */
static uint8_t *own_open_block(struct collection *c)
{
    struct stream_state *s = &c->stream;
    if (c->tail.size > STREAM_BLOCK_BYTES_MAX) element_malformed(c);
    if (s->memory == NULL) s->memory = upkeep_alloc(c->x, STREAM_BLOCK_BYTES_MAX);
    if (!exec_is_running(c->x)) return NULL;
    if (c->tail.size > 0 && c->tail.data != s->memory) memcpy(s->memory, c->tail.data, c->tail.size);
    c->tail.data = s->memory;
    c->is_changed = true;
    return s->memory;
}

static void seal_if_due(struct collection *c)
{
    struct element_key key;
    struct stream_id last;
    bool is_due = c->stream.is_overtaken || stream_block_is_full(c->tail.size);
    c->stream.is_overtaken = false;
    if (!is_due || c->tail.size == 0) return;
    if (stream_block_count(c->tail, &last) == 0) {
        element_malformed(c);
        return;
    }
    block_key(c, last, &key);
    element_put(c, &key, c->tail, kv_slice(NULL, 0));
    c->tail.size = 0;
}

static void put_row(struct collection *c, struct stream_id id, const struct kv_slice *words, uint32_t count)
{
    struct element_key key;
    struct kv_buf payload = {0};
    resp_put_array(&payload, count);
    for (uint32_t i = 0; i < count; i++) resp_put_bulk(&payload, words[i]);
    if (payload.failed) c->x->failed = KV_NO_MEMORY;
    stream_entry_key(c, id, &key);
    element_put(c, &key, kv_buf_slice(&payload), kv_slice(NULL, 0));
    kv_buf_free(&payload);
    c->stream.is_overtaken = !MUTANT(stream_row_overtakes_block);
}

static void put_in_block(struct collection *c, struct stream_id id, const struct kv_slice *words, uint32_t count)
{
    uint8_t *block = own_open_block(c);
    if (block == NULL || !element_fits(c, ROW_CHECKSUM_BYTES + stream_words_bytes(words, count))) return;
    c->flags |= COLLECTION_FLAG_PACKED;
    c->tail.size = stream_block_append(block, c->tail.size, id, words, count);
    if (c->tail.size == 0) element_malformed(c);
}

/* The open block is sealed as late as possible, because the command's cursors would not see its new row. */
bool stream_append(struct collection *c, struct stream_id id, const struct kv_slice *words, uint32_t count)
{
    bool is_small = (stream_has_blocks(c) || entry_has(c->x, ENTRY_STREAM_BLOCKS)) && stream_block_takes(words, count);
    seal_if_due(c); /* only after an earlier entry of the same command */
    c->before_save = seal_if_due;
    if (is_small) put_in_block(c, id, words, count);
    else put_row(c, id, words, count);
    if (c->head.count++ == 0) c->head.first_id = id;
    c->head.last_id = id;
    c->head.entries_added++;
    return is_small;
}

/* ---- trimming ---- */

void stream_trim_entry(struct collection *c, struct stream_id id, enum stream_place place)
{
    struct element_key key;
    if (place == STREAM_IN_BLOCK) return;
    if (place == STREAM_IN_ROW) stream_entry_key(c, id, &key);
    else block_key(c, id, &key);
    element_delete(c, &key);
}

void stream_trim_through(struct collection *c, struct stream_id id)
{
    struct element_key from, to;
    stream_entry_key(c, c->head.first_id, &from);
    stream_entry_key(c, id, &to);
    element_key_add_u8(&to, stream_has_blocks(c) ? STREAM_BLOCK_MARK + 1 : 0);
    element_delete_range(c, &from, &to);
}

static void remove_from_open_block(struct collection *c, struct stream_removal *r)
{
    uint8_t *block = own_open_block(c);
    if (block == NULL) return;
    if (stream_block_remove(c->tail, r, block)) c->tail.size = r->size;
    else element_malformed(c);
}

void stream_trim_end(struct collection *c)
{
    struct stream_entry first;
    c->is_changed = true;
    if (c->head.count == 0) c->tail.size = 0;
    if (stream_block_find(c->tail, STREAM_ID_MIN, &first) == KV_OK && stream_id_cmp(first.id, c->head.first_id) < 0)
        remove_from_open_block(c, &(struct stream_removal){.first = c->head.first_id});
}

/* ---- deleting ---- */

static int id_order(const void *a, const void *b)
{
    return stream_id_cmp(*(const struct stream_id *)a, *(const struct stream_id *)b);
}

static struct stream_id first_kept(struct collection *c, const struct stream_id *ids, size_t count)
{
    struct stream_cursor cursor;
    if (bsearch(&c->head.first_id, ids, count, sizeof *ids, id_order) == NULL) return c->head.first_id;
    stream_cursor_open(&cursor, c, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, false, count + 1);
    cursor.rows.is_passing = true;
    for (struct stream_entry e; stream_next(&cursor, &e);)
        if (bsearch(&e.id, ids, count, sizeof *ids, id_order) == NULL) return e.id;
    return STREAM_ID_MIN;
}

static void remove_from_row(struct collection *c, const struct stream_row *row, struct stream_removal *r)
{
    struct element_key key;
    uint8_t rest[STREAM_BLOCK_BYTES_MAX];
    if (!row->is_block) {
        r->removed = bsearch(&row->last, r->ids, r->id_count, sizeof *r->ids, id_order) != NULL;
        r->last_removed = row->last;
    } else if (!stream_block_remove(row->payload, r, rest)) {
        element_malformed(c);
        return;
    }
    if (r->removed == 0) return;
    if (r->size == 0 || stream_id_cmp(r->last, row->last) != 0)
        stream_trim_entry(c, row->last, row->is_block ? STREAM_ENDS_BLOCK : STREAM_IN_ROW);
    if (r->size == 0) return;
    block_key(c, r->last, &key);
    element_put(c, &key, kv_slice(rest, r->size), kv_slice(NULL, 0));
}

static void count_removed(struct collection *c, const struct stream_removal *r)
{
    c->head.count -= r->removed;
    if (r->removed > 0 && stream_id_cmp(r->last_removed, c->head.max_deleted_id) > 0)
        c->head.max_deleted_id = r->last_removed;
}

void stream_delete(struct collection *c, struct stream_id *ids, size_t count)
{
    uint64_t before = c->head.count;
    if (before == 0 || count == 0) return;
    qsort(ids, count, sizeof *ids, id_order);
    struct stream_id first = first_kept(c, ids, count);
    struct stream_row row;
    c->stream.is_passing = true;
    for (size_t i = 0; i < count && collection_work(c->x);) {
        struct stream_removal r = {.first = c->head.first_id, .ids = ids + i, .id_count = count - i};
        struct stream_id id = ids[i++];
        if (stream_id_cmp(id, r.first) < 0 || !stream_row_from(c, id, &row)) continue;
        remove_from_row(c, &row, &r);
        count_removed(c, &r);
        while (i < count && stream_id_cmp(ids[i], row.last) <= 0) i++;
    }
    c->stream.is_passing = c->stream.has_found = false;
    struct stream_removal r = {.first = c->head.first_id, .ids = ids, .id_count = count};
    if (c->tail.size > 0 && stream_is_beyond_rows(c, ids[count - 1])) remove_from_open_block(c, &r);
    count_removed(c, &r);
    c->head.first_id = first;
    c->is_changed = c->head.count != before;
}
