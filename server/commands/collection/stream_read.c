#include "server/commands/collection/collection_args.h"
#include "server/commands/collection/stream.h"
#include "server/commands/txn/txn_plan.h"

/* Finds the entries of a stream in its rows, its blocks and its open block. */

enum { PAGE_GROWTH = 4 };

struct stream_row stream_row_of(struct element e)
{
    bool is_block = e.subkey.size > STREAM_ID_BYTES;
    return (struct stream_row){stream_id_of_subkey(kv_slice(e.subkey.data, STREAM_ID_BYTES)), is_block, e.payload};
}

bool stream_is_beyond_rows(const struct collection *c, struct stream_id id)
{
    struct stream_entry first;
    if (stream_id_cmp(id, c->head.last_id) > 0) return true;
    return stream_block_find(c->tail, STREAM_ID_MIN, &first) == KV_OK && stream_id_cmp(id, first.id) >= 0;
}

/* ---- single entries ---- */

static bool read_row_from(struct collection *c, struct stream_id id, struct stream_row *out)
{
    struct element_key start;
    struct element_cursor cursor;
    struct element e;
    element_key_of(c, TAG_ENTRY, &start);
    element_cursor_open(&cursor, c, &start, false, 1);
    cursor.is_passing = c->stream.is_passing;
    stream_id_add_to_key(&cursor.from, id);
    if (!element_next(&cursor, &e)) return false;
    *out = stream_row_of(e);
    return true;
}

/* As with element_get(), a coordinator goes on past a row that it lacks, so that one fetch brings all of them. */
bool stream_row_from(struct collection *c, struct stream_id id, struct stream_row *out)
{
    struct exec *x = c->x;
    struct stream_state *s = &c->stream;
    if (!exec_is_running(x) || stream_is_beyond_rows(c, id)) return false;
    if (!s->has_found || stream_id_cmp(id, s->sought) < 0 || stream_id_cmp(id, s->found.last) > 0) {
        s->sought = id;
        s->has_found = read_row_from(c, id, &s->found);
        if (x->failed == TXN_NOT_FETCHED && x->reaches_all_keys && x->chunks == NULL) x->failed = KV_OK;
    }
    *out = s->found;
    return s->has_found;
}

bool stream_row_find(struct collection *c, const struct stream_row *row, struct stream_id id, struct stream_entry *out)
{
    if (!row->is_block) {
        *out = (struct stream_entry){.id = row->last, .fields = row->payload};
        return stream_id_cmp(row->last, id) >= 0;
    }
    enum kv_err err = stream_block_find(row->payload, id, out);
    return err == KV_MALFORMED ? element_malformed(c) : err == KV_OK;
}

bool stream_entry_get(struct collection *c, struct stream_id id, struct stream_entry *out)
{
    struct element_key key;
    struct stream_entry e;
    struct stream_row row = {.is_block = true, .payload = c->tail};
    *out = (struct stream_entry){.id = id};
    if (!stream_has_blocks(c)) {
        stream_entry_key(c, id, &key);
        return element_get(c, &key, &out->fields);
    }
    if (!collection_work(c->x) || c->head.count == 0 || stream_id_cmp(id, c->head.first_id) < 0) return false;
    if (stream_is_beyond_rows(c, id) ? c->tail.size == 0 : !stream_row_from(c, id, &row)) return false;
    if (!stream_row_find(c, &row, id, &e) || stream_id_cmp(e.id, id) != 0) return false;
    *out = e;
    return true;
}

/* ---- cursors ---- */

static void leave_block(struct stream_cursor *cursor)
{
    cursor->start_count = 0;
    cursor->block = (struct stream_block){0};
    cursor->block_has_row = false;
}

void stream_cursor_open(struct stream_cursor *cursor, struct collection *c, struct stream_range range,
                        bool is_descending, uint64_t expected)
{
    struct element_key start;
    struct element_cursor *rows = &cursor->rows;
    element_key_of(c, TAG_ENTRY, &start);
    element_cursor_open(rows, c, &start, is_descending, expected);
    if (stream_id_cmp(range.start, c->head.first_id) < 0) range.start = c->head.first_id; /* skips deleted rows */
    if (c->head.count == 0) range = (struct stream_range){STREAM_ID_MAX, STREAM_ID_MIN};
    cursor->range = range;
    cursor->place = STREAM_IN_ROW;
    cursor->stage = is_descending ? STREAM_AT_OPEN_BLOCK : STREAM_AT_ROWS;
    if (stream_id_cmp(range.start, range.end) > 0) cursor->stage = STREAM_AT_END;
    cursor->expected = expected;
    cursor->page_rows = 1;
    leave_block(cursor);
    /* The key of a block is its last id, so the block with the end of the range can lie beyond that. */
    if (is_descending || !stream_has_blocks(c) || cursor->stage == STREAM_AT_END) stream_cursor_narrow(rows, range);
    else stream_id_add_to_key(&rows->from, range.start);
    if (stream_has_blocks(c) && stream_is_beyond_rows(c, range.start)) rows->to = rows->from;
}

/* A block can only be read forward, so a descending cursor first notes where its entries begin. */
static void enter_block(struct stream_cursor *cursor, struct kv_slice bytes, bool has_row)
{
    struct stream_entry e;
    if (!stream_block_open(&cursor->block, bytes)) element_malformed(cursor->rows.c);
    cursor->block_has_row = has_row;
    if (!cursor->rows.is_descending) return;
    struct stream_block b = cursor->block;
    for (const uint8_t *start = b.entries.at; stream_block_next(&b, &e) && stream_id_cmp(e.id, cursor->range.end) <= 0;
         start = b.entries.at)
        cursor->starts[cursor->start_count++] = (uint16_t)(start - cursor->block.entries.at);
    if (b.entries.failed) element_malformed(cursor->rows.c);
}

/* False: the block has no further entry from the near end of the range on. */
static bool take_from_block(struct stream_cursor *cursor, struct stream_entry *out)
{
    struct stream_block b = cursor->block;
    bool has_entry;
    if (cursor->rows.is_descending) {
        if (cursor->start_count == 0) return false;
        b.entries.at += cursor->starts[--cursor->start_count];
        has_entry = stream_block_next(&b, out);
    } else {
        while ((has_entry = stream_block_next(&b, out)) && stream_id_cmp(out->id, cursor->range.start) < 0) continue;
        cursor->block = b;
    }
    cursor->place = cursor->block_has_row && b.entries.at == b.entries.end ? STREAM_ENDS_BLOCK : STREAM_IN_BLOCK;
    return b.entries.failed ? element_malformed(cursor->rows.c) : has_entry;
}

/* The first page is one row, since one block is often enough. After a row of one entry, more of those are expected. */
static bool next_row(struct stream_cursor *cursor, struct stream_row *out)
{
    struct element_cursor *rows = &cursor->rows;
    struct element e;
    bool begins_page = rows->row_next == rows->row_count;
    if (begins_page)
        rows->expected =
            cursor->expected > 0 && cursor->expected < cursor->page_rows ? cursor->expected : cursor->page_rows;
    if (!element_next(rows, &e)) return false;
    *out = stream_row_of(e);
    if (!out->is_block) cursor->page_rows = ELEMENT_PAGE_ROWS;
    else if (begins_page && cursor->page_rows < ELEMENT_PAGE_ROWS) cursor->page_rows *= PAGE_GROWTH;
    return true;
}

/* Yields entries in order, also some beyond the far end of the range. */
static bool next_entry(struct stream_cursor *cursor, struct stream_entry *out)
{
    struct collection *c = cursor->rows.c;
    bool is_descending = cursor->rows.is_descending;
    struct stream_row row;
    while (exec_is_running(c->x)) {
        if (take_from_block(cursor, out)) return true;
        switch (cursor->stage) {
        case STREAM_AT_OPEN_BLOCK:
            cursor->stage = is_descending ? STREAM_AT_LAST_BLOCK : STREAM_AT_END;
            if (c->tail.size > 0) enter_block(cursor, c->tail, false);
            break;
        case STREAM_AT_LAST_BLOCK:
            cursor->stage = STREAM_AT_ROWS;
            if (!stream_is_beyond_rows(c, cursor->range.end) && read_row_from(c, cursor->range.end, &row) &&
                row.is_block)
                enter_block(cursor, row.payload, true);
            break;
        case STREAM_AT_ROWS:
            if (!next_row(cursor, &row)) {
                cursor->stage = is_descending ? STREAM_AT_END : STREAM_AT_OPEN_BLOCK;
            } else if (row.is_block) {
                enter_block(cursor, row.payload, true);
            } else {
                cursor->place = STREAM_IN_ROW;
                *out = (struct stream_entry){.id = row.last, .fields = row.payload};
                return true;
            }
            break;
        case STREAM_AT_END: return false;
        }
    }
    return false;
}

static void finish(struct stream_cursor *cursor)
{
    cursor->stage = STREAM_AT_END;
    leave_block(cursor);
}

static bool next_of_blocks(struct stream_cursor *cursor, struct stream_entry *out)
{
    bool is_descending = cursor->rows.is_descending;
    struct stream_id far = is_descending ? cursor->range.start : cursor->range.end;
    int side = is_descending ? -1 : 1;
    if (!next_entry(cursor, out)) return false;
    int to_far = side * stream_id_cmp(out->id, far);
    if (to_far >= 0) finish(cursor);
    if (cursor->expected > 0) cursor->expected--;
    return to_far <= 0 && (cursor->place == STREAM_IN_ROW || collection_work(cursor->rows.c->x));
}

bool stream_next(struct stream_cursor *cursor, struct stream_entry *out)
{
    struct element e;
    if (stream_has_blocks(cursor->rows.c)) return next_of_blocks(cursor, out);
    if (!element_next(&cursor->rows, &e)) return false;
    struct stream_row row = stream_row_of(e);
    *out = (struct stream_entry){.id = row.last, .fields = row.payload};
    return !row.is_block || element_malformed(cursor->rows.c);
}

bool stream_end_entry(struct collection *c, bool is_last, struct stream_entry *out)
{
    struct stream_cursor cursor;
    stream_cursor_open(&cursor, c, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, is_last, 1);
    return stream_next(&cursor, out);
}

/* ---- replies ---- */

void stream_reply_entry(struct collection *c, const struct stream_entry *e)
{
    resp_put_array(c->x->reply, 2);
    stream_id_reply(c->x, e->id);
    if (!stream_entry_put_fields(e, c->x->reply)) element_malformed(c);
}

size_t stream_reply_range(struct collection *c, struct stream_range range, bool is_descending, uint64_t count)
{
    struct stream_cursor cursor;
    size_t start = c->x->reply->size, found = 0;
    stream_cursor_open(&cursor, c, range, is_descending, count);
    cursor.rows.is_passing = true;
    for (struct stream_entry e; (count == 0 || found < count) && stream_next(&cursor, &e); found++)
        stream_reply_entry(c, &e);
    exec_reply_header(c->x, start, RESP_SHAPE_ARRAY, found);
    return found;
}
