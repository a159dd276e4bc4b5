#include "server/commands/bulk/chunks.h"
#include "server/commands/txn/txn_step.h"

/* Readers page through the elements of locked keys. When one has run out, a single TXFETCH fills all that are low, so
 * a merge of many needs no round trip for each. Together they hold about FETCH_CHUNKS chunks. */
enum { FETCH_CHUNKS = 2 };

static struct kv_range unfetched(const struct chunk_reader *r)
{
    return (struct kv_range){element_key_slice(&r->from), element_key_slice(&r->to)};
}

static bool has_unfetched(const struct chunk_reader *r)
{
    return kv_slice_cmp(unfetched(r).from, unfetched(r).to) < 0;
}

static struct chunk_reader *reader_make(struct exec *x, const struct element_key *from, const struct element_key *to)
{
    struct chunks *ch = x->chunks;
    struct chunk_reader *r = chunks_alloc(x, sizeof *r);
    struct kv_buf *page = chunks_buffer(x);
    if (page == NULL) return NULL;
    r->next = ch->readers;
    r->key = chunks_owner(ch, element_key_slice(from));
    r->page = page;
    element_key_set(&r->from, element_key_slice(from));
    element_key_set(&r->to, element_key_slice(to));
    assert(r->key != UINT32_MAX);
    return ch->readers = r;
}

/* The head of a pack has all its rows, so the reader has nothing to fetch. */
static void take_pack(struct chunk_reader *r, const struct collection *c)
{
    struct store_row rows[PACK_ROWS_MAX];
    uint8_t memory[PACK_ROWS_BYTES_MAX], value[ROW_CHECKSUM_BYTES + PACK_ROW_BYTES_MAX + PACK_BYTES_MAX];
    size_t skipped = element_prefix_size(c->x->chunks->kind);
    struct kv_range suffixes = {kv_slice(r->from.bytes + skipped, r->from.size - skipped),
                                kv_slice(r->to.bytes + skipped, r->to.size - skipped)};
    uint32_t count = pack_rows(&c->pack.stored, suffixes, memory, rows);
    for (uint32_t i = 0; i < count; i++) {
        struct store_row row = rows[r->is_descending ? count - 1 - i : i];
        struct element_key key;
        element_key_set(&key, kv_slice(r->from.bytes, skipped));
        element_key_add(&key, row.key);
        if (row.value.size > 0) memcpy(value + ROW_CHECKSUM_BYTES, row.value.data, row.value.size);
        row.key = element_key_slice(&key);
        row.value = kv_slice(value, ROW_CHECKSUM_BYTES + row.value.size);
        row_seal(row.key, value, row.value.size);
        txn_change_put(r->page, &(struct store_op){.kind = STORE_PUT, .row = row});
    }
    if (r->page->failed) c->x->failed = KV_NO_MEMORY;
    r->to = r->from;
}

struct chunk_reader *chunk_reader_open(const struct element_cursor *cursor)
{
    const struct collection *c = cursor->c;
    struct chunk_reader *r = reader_make(c->x, &cursor->from, c->exists || c->is_staged ? &cursor->to : &cursor->from);
    if (r == NULL) return NULL;
    if (!c->is_staged) c->x->chunks->keys[r->key].is_source = true;
    r->type = c->type;
    r->is_descending = cursor->is_descending;
    r->is_opaque = cursor->is_opaque;
    if (c->was_packed) take_pack(r, c);
    return r;
}

struct chunk_reader *chunk_reader_of_tag(struct collection *c, uint8_t tag)
{
    struct element_key start;
    struct element_cursor cursor;
    element_key_of(c, tag, &start);
    element_cursor_open(&cursor, c, &start, false, 0);
    return chunk_reader_open(&cursor);
}

/* False: the page is empty. */
static bool first_row(const struct chunk_reader *r, struct store_row *row, size_t *bytes)
{
    struct kv_slice rest = kv_buf_slice(r->page);
    struct store_op op;
    if (!txn_change_next(&rest, &op)) return false;
    *row = op.row;
    *bytes = r->page->size - rest.size;
    return true;
}

static void starve(struct chunks *ch, struct chunk_reader *r)
{
    r->is_starved = ch->is_paused = true;
}

bool chunk_reader_peek(struct exec *x, struct chunk_reader *r, struct element *out)
{
    struct store_row row;
    if (r == NULL || !chunks_have_room(x)) return false;
    if (r->row_bytes == 0) {
        if (!first_row(r, &row, &r->row_bytes)) {
            if (has_unfetched(r)) starve(x->chunks, r);
            return false;
        }
        size_t prefix_size = element_prefix_size(x->chunks->kind);
        struct kv_slice suffix = kv_slice(row.key.data + prefix_size, row.key.size - prefix_size);
        if (row_unseal(row.key, row.value, &r->row.payload) != KV_OK) x->failed = KV_CORRUPT;
        else if (suffix.size == 0 || (!r->is_opaque && !element_is_well_formed(r->type, suffix, r->row.payload)))
            exec_refuse(x, KV_WRONG_TYPE, "ERR an element of this collection is not of its type (applied: no)");
        if (!exec_is_running(x)) return false;
        r->row.subkey = kv_slice(suffix.data + 1, suffix.size - 1);
    }
    *out = r->row;
    return true;
}

void chunk_reader_skip(struct chunk_reader *r)
{
    assert(r->row_bytes > 0);
    kv_buf_consume(r->page, r->row_bytes);
    r->row_bytes = 0;
}

bool chunk_reader_next(struct exec *x, struct chunk_reader *r, struct element *out)
{
    if (!chunk_reader_peek(x, r, out)) return false;
    chunk_reader_skip(r);
    return true;
}

void chunk_reader_seek(struct chunk_reader *r, const struct element_key *key)
{
    struct store_row row;
    if (r == NULL) return;
    assert(!r->is_descending);
    while (first_row(r, &row, &r->row_bytes) && kv_slice_cmp(row.key, element_key_slice(key)) < 0) chunk_reader_skip(r);
    r->row_bytes = 0;
    if (kv_slice_cmp(unfetched(r).from, element_key_slice(key)) < 0) element_key_set(&r->from, element_key_slice(key));
}

void chunk_reader_close(struct chunk_reader *r)
{
    if (r == NULL) return;
    r->to = r->from;
    r->row_bytes = 0;
    kv_buf_free(r->page);
}

/* The reader of one row keeps that row, and its key in `from`. */
enum kv_err chunk_reader_get(struct exec *x, struct store_row *row)
{
    struct chunk_reader *r = x->chunks->readers;
    struct store_row found;
    size_t bytes;
    while (r != NULL && !(r->is_point && kv_slice_eq(unfetched(r).from, row->key))) r = r->next;
    if (r != NULL && !has_unfetched(r)) {
        if (!first_row(r, &found, &bytes)) return KV_NOT_FOUND;
        row->value = found.value;
        return KV_OK;
    }
    (void)KV_EXPECT(x->reply, x->op_count == 0); /* the miss would discard them */
    struct element_key from, to;
    element_key_set(&from, row->key);
    to = from;
    element_key_advance(&to);
    if (r == NULL) r = reader_make(x, &from, &to);
    if (r == NULL) return x->failed != KV_OK ? x->failed : TXN_NOT_FETCHED;
    r->is_point = true;
    starve(x->chunks, r);
    return TXN_NOT_FETCHED;
}

/* ---- fetching ---- */

bool chunks_want(struct chunks *ch)
{
    uint32_t open_count = 0;
    bool is_starved = false;
    for (const struct chunk_reader *r = ch->readers; r != NULL; r = r->next) {
        open_count += has_unfetched(r);
        is_starved = is_starved || (r->is_starved && has_unfetched(r));
    }
    if (!is_starved) return false;
    assert(open_count > 0);
    uint32_t page_bytes = FETCH_CHUNKS * server_limits.bulk_chunk_bytes / open_count;
    for (uint32_t i = 0; i < ch->plan->key_count; i++) kv_buf_clear(&ch->keys[i].data);
    for (struct chunk_reader *r = ch->readers; r != NULL; r = r->next) {
        if (r->page->size == 0 && !has_unfetched(r)) kv_buf_free(r->page);
        r->is_starved = false;
        r->is_asked = has_unfetched(r) && r->page->size <= page_bytes / 2;
        if (!r->is_asked) continue;
        struct txn_want want = {.key = r->is_descending ? unfetched(r).to : unfetched(r).from,
                                .rows = 1,
                                .bytes = r->is_point ? 0 : page_bytes - (uint32_t)r->page->size,
                                .is_descending = r->is_descending};
        txn_want_put(&ch->keys[r->key].data, &want);
    }
    return true;
}

/* The answer to a want is the range that it covers, then the rows in that range. False: the answer has ended. */
static bool take_page(struct chunk_reader *r, struct kv_slice *changes)
{
    struct store_op covered, op;
    if (!txn_change_next(changes, &covered) || covered.kind != STORE_DELETE_RANGE) return false;
    for (struct kv_slice rest = *changes; txn_change_next(&rest, &op) && op.kind == STORE_PUT; *changes = rest)
        if (kv_range_has(unfetched(r), op.row.key)) kv_buf_append(r->page, changes->data, changes->size - rest.size);
    r->row_bytes = 0; /* the page may have moved */
    if (r->is_point) r->to = r->from;
    else if (r->is_descending) element_key_set(&r->to, covered.range.from);
    else element_key_set(&r->from, covered.range.to);
    return true;
}

void chunks_take(struct chunks *ch, uint32_t key, struct kv_slice changes)
{
    for (struct chunk_reader *r = ch->readers; r != NULL && changes.size > 0; r = r->next) {
        if (r->key != key || !r->is_asked) continue;
        r->is_asked = false;
        if (!take_page(r, &changes)) return;
    }
}
