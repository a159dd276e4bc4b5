#include "server/commands/txn/txn_fetch.h"

#include "server/commands/collection/zset_tree.h"
#include "server/commands/types/pieces.h"

enum {
    PAGE_ROWS = 64,
    END_ROWS = 4,       /* of each end of a large collection */
    STRING_FACTOR = 4,  /* a string of up to so many times fetch_ahead_bytes comes with its head */
    END_SHARE = 4,      /* of fetch_ahead_bytes that an end may take */
    ROW_EXTRA_BYTES = 8 /* of a row's change, beside key and value */
};

struct walk {
    struct element_key from, to; /* what is left to read */
    bool is_descending;
    bool ends_with_block; /* of a stream, which holds many entries */
    uint8_t generation;
    uint32_t rows_needed, rows_max;
    struct kv_slice end;           /* no row beyond it is needed; empty: none */
    size_t bytes_ahead, bytes_max; /* a row that is not needed must fit into the first; it stops at the second */
};

void txn_need_put(struct kv_buf *out, const struct txn_need *need)
{
    if (need->end.size > 0) txn_want_put(out, &(struct txn_want){.key = need->end, .bytes = 1});
    txn_want_put(out, &need->want);
}

bool txn_need_next(struct kv_slice *wants, struct txn_need *out)
{
    out->end = kv_slice(NULL, 0);
    if (!txn_want_next(wants, &out->want)) return false;
    if (out->want.rows > 0 || out->want.bytes == 0) return true;
    out->end = out->want.key;
    return txn_want_next(wants, &out->want);
}

static void walk_open(struct walk *w, const struct exec *x, struct kv_slice key)
{
    *w = (struct walk){.rows_max = UINT32_MAX, .bytes_max = SIZE_MAX};
    element_prefix(x->rule->kind, key, &w->from);
    w->to = w->from;
    element_key_successor(&w->to);
}

static struct kv_range range_of(const struct walk *w)
{
    return (struct kv_range){element_key_slice(&w->from), element_key_slice(&w->to)};
}

static bool takes(const struct walk *w, const struct store_row *row, uint32_t count, size_t bytes)
{
    if (bytes >= w->bytes_max) return false;
    bool is_beyond = w->end.size > 0 && (kv_slice_cmp(row->key, w->end) < 0) == w->is_descending;
    if (count < w->rows_needed && !is_beyond) return true;
    return bytes + row->key.size + row->value.size + ROW_EXTRA_BYTES <= w->bytes_ahead;
}

/* The coordinator would find the damage too, but cannot end the replica that has it (R21). */
static void put_row(struct exec *x, struct store_row row, struct kv_buf *out)
{
    row.class = STORE_ELEMENTS;
    if (!row_is_intact(row.class, row.key, row.value)) x->failed = KV_CORRUPT;
    txn_change_put(out, &(struct store_op){.kind = STORE_PUT, .row = row});
}

static bool is_block(const struct exec *x, struct kv_slice key)
{
    size_t skipped = element_prefix_size(x->rule->kind);
    return element_is_block(kv_slice(key.data + skipped, key.size - skipped));
}

/* Returns true at the end of the walk's range. */
static bool read_rows(struct exec *x, struct walk *w, struct kv_buf *out)
{
    struct store_row rows[PAGE_ROWS];
    struct element_key *near = w->is_descending ? &w->to : &w->from;
    for (uint32_t count = 0; out->size < w->bytes_max;) {
        uint32_t left = (out->size < w->bytes_ahead ? w->rows_max : w->rows_needed);
        if (count >= left) return false;
        struct exec_page page = {.range = range_of(w),
                                 .is_descending = w->is_descending,
                                 .rows_max = left - count < PAGE_ROWS ? left - count : PAGE_ROWS,
                                 .bytes_max = server_limits.fetch_answer_bytes,
                                 .rows = rows};
        if (kv_slice_cmp(page.range.from, page.range.to) >= 0) return true;
        if (!exec_found(x, x->state->get_page(x->state, &page)) || out->failed) return false;
        for (uint32_t i = 0; i < page.row_count; i++, count++) {
            bool is_taken = takes(w, &rows[i], count, out->size);
            if (!is_taken && out->size >= w->bytes_max) return false;
            element_key_set(near, rows[i].key);
            if (is_taken != w->is_descending) element_key_advance(near); /* the gap before a row left out is known */
            if (!is_taken) return false;
            put_row(x, rows[i], out);
            if (w->ends_with_block && is_block(x, rows[i].key)) return false;
        }
        if (page.row_count < page.rows_max && !page.is_cut) return true;
    }
    return false;
}

/* Returns as read_rows() does. */
static bool put_range(struct exec *x, struct walk *w, struct kv_buf *changes)
{
    struct walk start = *w;
    struct kv_buf rows = {0};
    struct store_op covered = {.kind = STORE_DELETE_RANGE, .row.class = STORE_ELEMENTS, .range = range_of(&start)};
    bool is_whole = read_rows(x, w, &rows);
    if (!is_whole) {
        if (w->is_descending) covered.range.from = range_of(w).to;
        else covered.range.to = range_of(w).from;
    }
    if (rows.failed) x->failed = KV_NO_MEMORY;
    if (kv_slice_cmp(covered.range.from, covered.range.to) < 0) txn_change_put(changes, &covered);
    kv_buf_append_slice(changes, kv_buf_slice(&rows));
    kv_buf_free(&rows);
    return is_whole;
}

/* Narrows a walk over a whole collection to the rows of one tag. */
static void walk_tag(struct walk *w, enum element_tag tag)
{
    w->to = w->from;
    element_key_add_u8(&w->from, (uint8_t)tag | w->generation);
    element_key_add_u8(&w->to, (uint8_t)tag | w->generation);
}

/* Narrows it to the rows that the type keeps in order, as its cursors do. False: the type has none. */
static bool walk_ordered(struct walk *w, enum value_type type, const union collection_head *head)
{
    switch (type) {
    case VALUE_STRING:
    case VALUE_HASH:
    case VALUE_SET: return false;
    case VALUE_LIST:
        walk_tag(w, TAG_POSITION);
        element_key_add_u64(&w->from, head->first);
        element_key_add_u64(&w->to, head->first + head->count);
        break;
    case VALUE_ZSET:
        walk_tag(w, TAG_SCORE);
        element_key_add_u64(&w->from, head->low);
        element_key_add_u64(&w->to, head->high + 1);
        break;
    case VALUE_STREAM:
        walk_tag(w, TAG_ENTRY);
        element_key_add_u64(&w->from, head->first_id.ms);
        element_key_add_u64(&w->from, head->first_id.sequence);
        element_key_successor(&w->to);
        break;
    }
    return true;
}

static void put_ends(struct exec *x, struct walk w, bool lacks_back, struct kv_buf *changes)
{
    w.rows_max = END_ROWS;
    w.ends_with_block = true;
    w.bytes_ahead = server_limits.fetch_ahead_bytes / END_SHARE;
    struct walk back = w;
    back.is_descending = true;
    put_range(x, &w, changes);
    if (lacks_back) put_range(x, &back, changes);
}

/* Without their consumers and pending entries, which may be many. */
static void put_groups(struct exec *x, struct walk w, struct kv_buf *changes)
{
    walk_tag(&w, TAG_GROUP);
    element_key_successor(&w.to);
    w.rows_max = 4 * END_ROWS;
    w.bytes_ahead = server_limits.fetch_ahead_bytes / END_SHARE;
    put_range(x, &w, changes);
}

static void put_pieces(struct exec *x, struct kv_slice key, const struct value *head, struct kv_buf *changes)
{
    struct walk w;
    if (pieces_size(head) > (uint64_t)STRING_FACTOR * server_limits.fetch_ahead_bytes) return;
    walk_open(&w, x, key);
    w.generation = element_generation(head->flags);
    walk_tag(&w, TAG_PIECE);
    element_key_successor(&w.to);
    w.rows_needed = UINT32_MAX;
    put_range(x, &w, changes);
}

void txn_fetch_ahead(struct exec *x, struct kv_slice key, const struct value *head, struct kv_buf *changes)
{
    if (head->type == VALUE_STRING) put_pieces(x, key, head, changes);
    if (head->type == VALUE_STRING || head_is_pack(head)) return;
    zset_tree_inspect(x, key, head);
    union collection_head h = head_words_get(head);
    bool is_small = head->payload.size >= sizeof h.count && h.count <= server_limits.fetch_ahead_elements;
    bool is_unordered = head->type == VALUE_HASH || head->type == VALUE_SET;
    if (!is_small && (!entry_has(x, ENTRY_PARTIAL_READS) || is_unordered))
        return; /* the size of its answer can refuse a TXLOCK */
    struct walk w;
    walk_open(&w, x, key);
    if (!entry_has(x, ENTRY_PARTIAL_READS)) {
        w.rows_needed = UINT32_MAX;
        w.bytes_max = server_limits.fetch_ahead_bytes;
        put_range(x, &w, changes);
        return;
    }
    w.generation = element_generation(head->flags);
    struct walk ordered = w;
    bool has_ends = walk_ordered(&ordered, head->type, &h);
    if (is_small) {
        struct walk all = head->type == VALUE_LIST ? ordered : w;
        all.bytes_ahead = server_limits.fetch_ahead_bytes;
        if (put_range(x, &all, changes)) return;
    }
    bool has_open_block = head->type == VALUE_STREAM && head_tail(head).size > 0;
    if (has_ends) put_ends(x, ordered, !has_open_block, changes);
    if (head->type == VALUE_STREAM && h.group_count > 0) put_groups(x, w, changes);
}

void txn_fetch_wanted(struct exec *x, const struct txn_item *item, size_t bytes_max, struct kv_buf *changes)
{
    struct walk whole;
    struct txn_need need;
    walk_open(&whole, x, item->key);
    for (struct kv_slice rest = item->data; changes->size < bytes_max && txn_need_next(&rest, &need);) {
        const struct txn_want *want = &need.want;
        struct store_row row = {.class = STORE_ELEMENTS, .key = want->key};
        bool is_inside = kv_range_has(range_of(&whole), want->key);
        if (want->rows == 0) {
            if (is_inside && exec_get_row(x, &row)) put_row(x, row, changes);
            else txn_change_put(changes, &(struct store_op){.kind = STORE_DELETE, .row = row});
            continue;
        }
        struct walk w = whole;
        if (is_inside) element_key_set(want->is_descending ? &w.to : &w.from, want->key);
        w.is_descending = want->is_descending;
        w.rows_needed = want->rows;
        w.end = need.end;
        w.bytes_ahead = want->bytes;
        w.bytes_max = bytes_max - changes->size;
        put_range(x, &w, changes);
    }
}
