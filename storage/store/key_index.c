#include "storage/store/key_index.h"

#include <assert.h>

#include "client/base/endian.h"
#include "storage/format/stored_row.h"

/* Invariants, at every commit, for the keys below the watermark:
 * (1) A block's tally is that of the rows from its key up to the next block's. The first block has the empty key.
 * (2) There is a deadline for exactly those times that the summaries of the rows have.
 * An index with a damaged block or run loses its watermark, and is built again. */
enum {
    TAG_BLOCK = 'b',
    TAG_WATERMARK = 'w',
    BLOCK_BYTES = ROW_CHECKSUM_BYTES + 3 * 8,
    BOUNDARY_BYTES_MAX = STORE_KEY_BYTES_MAX - 1,
};
static const uint8_t watermark_key[] = {TAG_WATERMARK};

struct row_summary row_summary(struct kv_slice key, struct kv_slice value)
{
    struct value v;
    size_t plain_bytes = stored_row_peek(value, &v);
    bool is_key = (v.flags & VALUE_FLAG_PLACEHOLDER) == 0;
    uint64_t fields_ms = value_has_field_deadlines(&v) ? value_trailer_read(value).first_ms : 0;
    return (struct row_summary){
        .tally = {.keys = is_key, .expiring = is_key && v.expire_ms != 0, .bytes = key.size + plain_bytes},
        .remove_ms = is_key ? v.expire_ms : v.expire_ms + STORE_PLACEHOLDER_MS,
        .fields_ms = v.expire_ms == 0 || fields_ms < v.expire_ms ? fields_ms : 0};
}

void tally_add(struct store_tally *to, const struct store_tally *t, int64_t times)
{
    to->keys += t->keys * (uint64_t)times;
    to->expiring += t->expiring * (uint64_t)times;
    to->bytes += t->bytes * (uint64_t)times;
}

/* ---- encoding ---- */

static struct kv_slice block_key(struct kv_slice boundary, struct row_key *memory)
{
    size_t size = boundary.size < BOUNDARY_BYTES_MAX ? boundary.size : BOUNDARY_BYTES_MAX;
    memory->bytes[0] = TAG_BLOCK;
    if (size > 0) memcpy(memory->bytes + 1, boundary.data, size);
    memory->size = (uint16_t)(1 + size);
    return row_key_slice(memory);
}

static bool is_block(const struct store_row *row)
{
    return row->key.data[0] == TAG_BLOCK;
}

static struct kv_slice block_boundary(const struct store_row *row)
{
    return kv_slice(row->key.data + 1, row->key.size - 1);
}

static bool block_read(const struct store_row *row, struct store_tally *out)
{
    struct kv_slice p;
    if (row->value.size != BLOCK_BYTES || row_unseal(row->key, row->value, &p) != KV_OK) return false;
    *out = (struct store_tally){le64_get(p.data), le64_get(p.data + 8), le64_get(p.data + 16)};
    return true;
}

static enum kv_err block_write(struct checkpoint *c, struct kv_slice boundary, const struct store_tally *t)
{
    struct row_key key;
    uint8_t value[BLOCK_BYTES];
    struct store_row row = {.class = STORE_INDEX, .key = block_key(boundary, &key), .value = {value, sizeof value}};
    if (t->bytes == 0) return c->ops->del(c, &row); /* its keys fall to the block before */
    le64_put(value + ROW_CHECKSUM_BYTES, t->keys);
    le64_put(value + ROW_CHECKSUM_BYTES + 8, t->expiring);
    le64_put(value + ROW_CHECKSUM_BYTES + 16, t->bytes);
    row_seal(row.key, value, sizeof value);
    return c->ops->put(c, &row);
}

static struct store_row watermark_row(void)
{
    return (struct store_row){.class = STORE_INDEX, .key = kv_slice(watermark_key, sizeof watermark_key)};
}

/* ---- reading ---- */

bool index_is_complete(const struct checkpoint *c, struct checkpoint_view *v)
{
    struct store_row row = watermark_row();
    struct kv_slice watermark;
    return c->ops->get(v, STORE_INDEX, row.key, row.sub, &row.value) == KV_OK &&
           row_unseal(row.key, row.value, &watermark) == KV_OK && watermark.size == 0;
}

enum kv_err index_sum(const struct checkpoint *c, struct checkpoint_view *v, struct kv_range range,
                      struct store_tally *sum, struct row_key *from, struct row_key *to)
{
    struct checkpoint_cursor *cursor;
    struct store_row row;
    struct store_tally open = {0}; /* of the block whose end is not known yet */
    uint64_t boundaries = 0;
    *sum = open;
    enum kv_err err = c->ops->seek(v, STORE_INDEX, block_key(range.from, from), &cursor);
    if (err != KV_OK) return err;
    while ((err = c->ops->next(cursor, &row)) == KV_OK && is_block(&row)) {
        struct kv_slice boundary = block_boundary(&row);
        if (kv_slice_cmp(boundary, range.from) < 0) continue;
        if (!kv_range_has(range, boundary)) break;
        if (boundaries++ == 0) row_key_set(from, boundary);
        row_key_set(to, boundary);
        tally_add(sum, &open, 1);
        if (block_read(&row, &open)) continue;
        boundaries = 0;
        break;
    }
    c->ops->close(cursor);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    return boundaries < 2 ? KV_NOT_FOUND : KV_OK;
}

/* Adds the rows of a range that lies within two blocks. False: it has more than they should. */
static bool rows_add(const struct checkpoint *c, struct checkpoint_view *v, struct kv_range range,
                     struct store_tally *sum)
{
    enum { ROWS_MAX = 4 * INDEX_BLOCK_KEYS };
    struct checkpoint_cursor *cursor;
    struct store_row row;
    uint32_t count = 0;
    enum kv_err err = c->ops->seek(v, STORE_DATA, range.from, &cursor);
    if (err != KV_OK) return false;
    while ((err = c->ops->next(cursor, &row)) == KV_OK && kv_range_has(range, row.key) && ++count < ROWS_MAX) {
        struct row_summary summary = row_summary(row.key, row.value);
        tally_add(sum, &summary.tally, 1);
    }
    c->ops->close(cursor);
    return (err == KV_OK || err == KV_NOT_FOUND) && count < ROWS_MAX;
}

bool index_tally(const struct checkpoint *c, struct checkpoint_view *v, struct kv_range range, struct store_tally *sum)
{
    struct row_key from, to;
    if (!index_is_complete(c, v)) return false;
    enum kv_err err = index_sum(c, v, range, sum, &from, &to);
    if (err != KV_OK) {
        *sum = (struct store_tally){0};
        return err == KV_NOT_FOUND && rows_add(c, v, range, sum);
    }
    return (from.size == 0 || rows_add(c, v, (struct kv_range){range.from, row_key_slice(&from)}, sum)) &&
           rows_add(c, v, (struct kv_range){row_key_slice(&to), range.to}, sum);
}

/* ---- blocks ---- */

static bool is_indexed(const struct indexer *x, struct kv_slice key)
{
    return x->is_complete || kv_slice_cmp(key, row_key_slice(&x->watermark)) < 0;
}

static struct kv_range block_range(const struct indexer *x)
{
    return (struct kv_range){row_key_slice(&x->from), row_key_slice(&x->to)};
}

/* Counts the block's rows anew, into blocks that are half full. */
static enum kv_err block_split(struct indexer *x)
{
    struct checkpoint *c = x->c;
    struct row_key start = x->from, at;
    struct store_tally piece = {0};
    struct store_row row;
    enum kv_err err = c->ops->find(c, STORE_DATA, row_key_slice(&start), CHECKPOINT_AT_OR_AFTER, &row);
    while (err == KV_OK && kv_range_has(block_range(x), row.key) && is_indexed(x, row.key)) {
        struct row_summary summary = row_summary(row.key, row.value);
        row_key_set(&at, row.key);
        if (piece.keys >= INDEX_BLOCK_KEYS / 2 && at.size <= BOUNDARY_BYTES_MAX) {
            err = block_write(c, row_key_slice(&start), &piece);
            start = at;
            piece = (struct store_tally){0};
        }
        tally_add(&piece, &summary.tally, 1);
        if (err == KV_OK) err = c->ops->find(c, STORE_DATA, row_key_slice(&at), CHECKPOINT_AFTER, &row);
    }
    return err == KV_OK || err == KV_NOT_FOUND ? block_write(c, row_key_slice(&start), &piece) : err;
}

static enum kv_err block_leave(struct indexer *x)
{
    bool is_dirty = x->has_block && x->is_dirty;
    x->has_block = x->is_dirty = false;
    if (!is_dirty) return KV_OK;
    return x->tally.keys > INDEX_BLOCK_KEYS ? block_split(x) : block_write(x->c, row_key_slice(&x->from), &x->tally);
}

enum kv_err indexer_discard(struct indexer *x)
{
    struct store_row row = watermark_row();
    *x = (struct indexer){.c = x->c, .is_compact = x->is_compact};
    return x->c->ops->del(x->c, &row);
}

/* Makes the block of `key` the current one, unless the index turns out to be damaged. */
static enum kv_err block_enter(struct indexer *x, struct kv_slice key)
{
    if (x->has_block && kv_range_has(block_range(x), key)) return KV_OK;
    struct checkpoint *c = x->c;
    struct row_key memory;
    struct kv_slice target = block_key(key, &memory);
    struct store_row row;
    enum kv_err err = block_leave(x);
    x->from.size = x->to.size = 0;
    x->tally = (struct store_tally){0};
    if (err == KV_OK) err = c->ops->find(c, STORE_INDEX, target, CHECKPOINT_AT_OR_BEFORE, &row);
    if (err == KV_OK && !block_read(&row, &x->tally)) return indexer_discard(x);
    if (err == KV_OK) row_key_set(&x->from, block_boundary(&row));
    if (err == KV_OK || err == KV_NOT_FOUND) err = c->ops->find(c, STORE_INDEX, target, CHECKPOINT_AFTER, &row);
    if (err == KV_OK && is_block(&row)) row_key_set(&x->to, block_boundary(&row));
    x->has_block = err == KV_OK || err == KV_NOT_FOUND;
    return x->has_block ? KV_OK : err;
}

static enum kv_err deadline_put(struct indexer *x, struct deadline d, bool removes)
{
    return d.remove_ms == 0 ? KV_OK : deadline_change(x->c, &d, removes, x->is_compact);
}

/* A row of the current block has changed. */
static enum kv_err account(struct indexer *x, struct kv_slice key, const struct row_summary *before,
                           const struct row_summary *after)
{
    enum kv_err err = KV_OK;
    if (!x->has_block) return KV_OK; /* discarded */
    tally_add(&x->tally, &before->tally, -1);
    tally_add(&x->tally, &after->tally, 1);
    x->is_dirty |= memcmp(&before->tally, &after->tally, sizeof after->tally) != 0;
    bool key_moves = before->remove_ms != after->remove_ms || before->tally.keys != after->tally.keys;
    bool fields_move = before->fields_ms != after->fields_ms;
    /* Removals come first, since one deadline may take the time of the other. */
    if (key_moves) err = deadline_put(x, summary_deadline(key, before), true);
    if (err == KV_OK && fields_move) err = deadline_put(x, summary_fields_deadline(key, before), true);
    if (err == KV_OK && key_moves) err = deadline_put(x, summary_deadline(key, after), false);
    if (err == KV_OK && fields_move) err = deadline_put(x, summary_fields_deadline(key, after), false);
    return err == KV_CONDITION ? indexer_discard(x) : err;
}

/* ---- transactions ---- */

enum kv_err indexer_begin(struct indexer *x, struct checkpoint *c)
{
    struct store_row row = watermark_row();
    struct kv_slice key = row.key, watermark;
    *x = (struct indexer){.c = c};
    uint32_t format = 0;
    enum kv_err err = c->ops->begin(c);
    if (err == KV_OK) err = c->ops->format_written(c, &format);
    x->is_compact = format >= STORED_ROW_FORMAT;
    if (err == KV_OK) err = c->ops->find(c, STORE_INDEX, key, CHECKPOINT_AT, &row);
    if (err != KV_OK) return err == KV_NOT_FOUND ? KV_OK : err;
    if (row_unseal(key, row.value, &watermark) != KV_OK) return KV_OK;
    x->is_complete = watermark.size == 0;
    row_key_set(&x->watermark, watermark);
    return KV_OK;
}

static enum kv_err change(struct indexer *x, const struct store_row *row, bool deletes)
{
    struct checkpoint *c = x->c;
    enum kv_err (*write)(struct checkpoint *, const struct store_row *) = deletes ? c->ops->del : c->ops->put;
    if (row->class != STORE_DATA || !is_indexed(x, row->key)) return write(c, row);
    struct store_row old;
    struct row_summary before = {0}, after = {0};
    enum kv_err err = block_enter(x, row->key);
    if (err == KV_OK) err = c->ops->find(c, STORE_DATA, row->key, CHECKPOINT_AT, &old);
    if (err == KV_OK) before = row_summary(old.key, old.value);
    else if (err != KV_NOT_FOUND) return err;
    else if (deletes) return KV_OK;
    if (!deletes) after = row_summary(row->key, row->value);
    err = write(c, row);
    return err == KV_OK ? account(x, row->key, &before, &after) : err;
}

enum kv_err indexer_put(struct indexer *x, const struct store_row *row)
{
    if (!x->is_compact) return change(x, row, false);
    struct kv_buf memory = {0};
    struct store_row stored = *row;
    stored.value = stored_row_encode(row->class, row->key, row->value, &memory);
    enum kv_err err = change(x, &stored, false);
    kv_buf_free(&memory);
    return err;
}

bool indexer_has(struct indexer *x, const struct store_row *row)
{
    struct kv_arena memory = {0};
    struct store_row old;
    bool has = x->c->ops->find(x->c, row->class, row->key, CHECKPOINT_AT, &old) == KV_OK &&
               stored_row_decode(row->class, row->key, &old.value, &memory) && kv_slice_eq(old.value, row->value);
    kv_arena_free(&memory);
    return has;
}

enum kv_err indexer_del(struct indexer *x, const struct store_row *row)
{
    return change(x, row, true);
}

enum kv_err indexer_delete_range(struct indexer *x, enum store_class class, struct kv_range range)
{
    struct checkpoint *c = x->c;
    struct row_key key;
    struct store_row row;
    while (class == STORE_DATA) {
        enum kv_err err = c->ops->find(c, class, range.from, CHECKPOINT_AT_OR_AFTER, &row);
        if (err != KV_OK) return err == KV_NOT_FOUND ? KV_OK : err;
        if (!kv_range_has(range, row.key) || !is_indexed(x, row.key)) break;
        row_key_set(&key, row.key);
        err = indexer_del(x, &(struct store_row){.class = class, .key = row_key_slice(&key)});
        if (err != KV_OK) return err;
    }
    return c->ops->delete_range(c, class, range);
}

static enum kv_err watermark_write(struct indexer *x)
{
    uint8_t value[ROW_CHECKSUM_BYTES + STORE_KEY_BYTES_MAX];
    struct store_row row = watermark_row();
    if (x->is_complete) x->watermark.size = 0;
    memcpy(value + ROW_CHECKSUM_BYTES, x->watermark.bytes, x->watermark.size);
    row.value = kv_slice(value, ROW_CHECKSUM_BYTES + (size_t)x->watermark.size);
    row_seal(row.key, value, row.value.size);
    return x->c->ops->put(x->c, &row);
}

enum kv_err indexer_build(struct indexer *x, uint32_t rows_max)
{
    struct checkpoint *c = x->c;
    struct store_row row;
    if (x->is_complete) return KV_OK;
    enum kv_err err = x->watermark.size > 0 ? KV_OK : c->ops->delete_range(c, STORE_INDEX, (struct kv_range){0});
    if (err == KV_OK) err = c->ops->find(c, STORE_DATA, row_key_slice(&x->watermark), CHECKPOINT_AT_OR_AFTER, &row);
    for (; err == KV_OK; rows_max--) {
        struct row_summary summary = row_summary(row.key, row.value);
        row_key_set(&x->watermark, row.key);
        if (rows_max == 0) break;
        struct kv_slice key = row_key_slice(&x->watermark);
        err = block_enter(x, key);
        if (err != KV_OK || !x->has_block) return err;
        err = account(x, key, &(struct row_summary){0}, &summary);
        if (!x->has_block) return err;
        if (err == KV_OK) err = c->ops->find(c, STORE_DATA, key, CHECKPOINT_AFTER, &row);
    }
    x->is_complete = err == KV_NOT_FOUND;
    return err == KV_OK || x->is_complete ? watermark_write(x) : err;
}

enum kv_err indexer_commit(struct indexer *x)
{
    enum kv_err err = block_leave(x);
    return err == KV_OK ? x->c->ops->commit(x->c) : err;
}
