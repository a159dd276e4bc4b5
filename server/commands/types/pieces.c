#include "server/commands/types/pieces.h"

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/map.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/exec_command.h"

enum { INDEX_BYTES = 4 };
static_assert((int)VALUE_FLAG_ODD_PIECES == (int)COLLECTION_FLAG_ODD, "strings are staged as collections are");

/* ---- layout ---- */

uint64_t pieces_size(const struct value *head)
{
    return head->payload.size == PIECES_HEAD_BYTES ? le64_get(head->payload.data) : 0;
}

void pieces_init(struct pieces *p, enum kv_key_kind kind, struct kv_slice encoded_key, uint64_t size, uint8_t flags)
{
    p->size = size;
    p->piece_bytes = server_limits.string_piece_bytes;
    element_prefix(kind, encoded_key, &p->key);
    element_key_add_u8(&p->key, TAG_PIECE | element_generation(flags));
    element_key_add_u32(&p->key, 0);
}

bool pieces_are_due(size_t size)
{
    return size > server_limits.string_piece_bytes && size > PIECES_HEAD_BYTES;
}

/* The catalog is read without commands. A key that fills its anchor shares it with others, and a partition could not
 * be split between them once one had pieces. */
bool pieces_suit_key(enum kv_key_kind kind, struct kv_slice key)
{
    if (kv_key_keyspace(key) == KV_KEYSPACE_SYSTEM) return false;
    return kind == KV_KEY_HASH ||
           (kv_key_user(kind, key).size < ELEMENT_ANCHOR_BYTES && element_safe_boundary(kind, key).size == key.size);
}

bool pieces_open(struct pieces *p, enum kv_key_kind kind, struct kv_slice encoded_key, const struct value *head)
{
    if (head->payload.size != PIECES_HEAD_BYTES) return false;
    pieces_init(p, kind, encoded_key, pieces_size(head), head->flags);
    p->piece_bytes = le32_get(head->payload.data + 8);
    return p->size > 0 && p->size <= VALUE_STRING_BYTES_MAX && p->piece_bytes > 0 && p->piece_bytes <= PIECE_BYTES_MAX;
}

void pieces_head_write(const struct pieces *p, uint8_t payload[PIECES_HEAD_BYTES])
{
    le64_put(payload, p->size);
    le32_put(payload + 8, p->piece_bytes);
}

size_t piece_size(const struct pieces *p, uint32_t index)
{
    assert(index < pieces_count(p));
    uint64_t rest = p->size - (uint64_t)index * p->piece_bytes;
    return rest < p->piece_bytes ? rest : p->piece_bytes;
}

struct kv_slice piece_key(struct pieces *p, uint32_t index)
{
    be32_put(p->key.bytes + p->key.size - INDEX_BYTES, index);
    return element_key_slice(&p->key);
}

bool piece_put(struct exec *x, struct pieces *p, uint32_t index, struct kv_slice bytes)
{
    assert(bytes.size <= piece_size(p, index));
    struct kv_slice key = piece_key(p, index);
    uint8_t *row = exec_add_change(x, STORE_PUT, STORE_ELEMENTS, key, ROW_CHECKSUM_BYTES + bytes.size);
    if (row == NULL) return false;
    if (bytes.size > 0) memcpy(row + ROW_CHECKSUM_BYTES, bytes.data, bytes.size);
    row_seal(key, row, ROW_CHECKSUM_BYTES + bytes.size);
    return true;
}

/* ---- joining ---- */

void pieces_expect(struct pieces *p, struct exec_state *state, size_t offset, size_t size)
{
    if (state->expect == NULL || size == 0) return;
    struct element_key from;
    element_key_set(&from, piece_key(p, (uint32_t)(offset / p->piece_bytes)));
    struct kv_slice to = piece_key(p, (uint32_t)((offset + size - 1) / p->piece_bytes + 1));
    state->expect(state, (struct kv_range){element_key_slice(&from), to});
}

static enum kv_err piece_unseal(const struct pieces *p, uint32_t index, const struct store_row *row,
                                struct kv_slice *out)
{
    enum kv_err err = row_unseal(row->key, row->value, out);
    return err == KV_OK && out->size > piece_size(p, index) ? KV_NOT_FOUND : err;
}

enum kv_err piece_get(struct pieces *p, struct exec_state *state, uint32_t index, struct kv_slice *out)
{
    struct store_row row = {.class = STORE_ELEMENTS, .key = piece_key(p, index)};
    enum kv_err err = (state->get_passing != NULL ? state->get_passing : state->get_row)(state, &row);
    *out = kv_str("");
    if (err == KV_NOT_FOUND) return KV_OK;
    return err == KV_OK ? piece_unseal(p, index, &row, out) : err;
}

/* A state without get_passing() would keep every page until the command ends. */
void piece_cursor_open(struct piece_cursor *r, struct exec_state *state, size_t offset, size_t size,
                       bool may_take_pages)
{
    constexpr size_t LOOKED_UP_PIECES_MAX = 1024;
    assert(size > 0);
    r->state = state;
    r->takes_pages = may_take_pages && size > LOOKED_UP_PIECES_MAX * r->layout.piece_bytes &&
                     state->get_passing != nullptr && state->get_page != nullptr;
    r->has_more = true;
    r->index_end = (uint32_t)((offset + size - 1) / r->layout.piece_bytes + 1);
    r->row_count = r->row_next = 0;
}

static enum kv_err page_read(struct piece_cursor *r, uint32_t index)
{
    struct element_key from;
    element_key_set(&from, piece_key(&r->layout, index));
    struct exec_page page = {.range = {element_key_slice(&from), piece_key(&r->layout, r->index_end)},
                             .rows_max = PIECE_PAGE_ROWS,
                             .rows = r->rows,
                             .is_passing = true,
                             .bytes_max = 2 * PIECE_BYTES_MAX};
    enum kv_err err = r->state->get_page(r->state, &page);
    r->row_count = err == KV_OK ? page.row_count : 0;
    r->row_next = 0;
    r->has_more = page.row_count == page.rows_max || page.is_cut;
    return err;
}

enum kv_err piece_cursor_get(struct piece_cursor *r, uint32_t index, struct kv_slice *out)
{
    assert(index < r->index_end);
    if (!r->takes_pages) return piece_get(&r->layout, r->state, index, out);
    *out = kv_str("");
    for (;; r->row_next++) {
        enum kv_err err = r->row_next == r->row_count && r->has_more ? page_read(r, index) : KV_OK;
        if (err != KV_OK || r->row_next == r->row_count) return err;
        const struct store_row *row = &r->rows[r->row_next];
        int order = kv_slice_cmp(row->key, piece_key(&r->layout, index));
        if (order >= 0) return order == 0 ? piece_unseal(&r->layout, index, row, out) : KV_OK;
    }
}

enum kv_err pieces_join(struct exec_state *state, enum kv_key_kind kind, struct kv_slice encoded_key, struct value *v,
                        struct kv_arena *memory)
{
    struct pieces p;
    if (!value_is_string_head(v)) return KV_OK;
    if (!pieces_open(&p, kind, encoded_key, v)) return KV_NOT_FOUND;
    size_t offset = VALUE_HEADER_BYTES + v->long_key.size; /* room for pieces_joined_row() */
    uint8_t *row = kv_arena_alloc(memory, offset + p.size);
    if (row == NULL) return KV_NO_MEMORY;
    pieces_expect(&p, state, 0, p.size);
    for (uint32_t i = 0; i < pieces_count(&p); i++) {
        struct kv_slice piece;
        enum kv_err err = piece_get(&p, state, i, &piece);
        if (err != KV_OK) return err;
        uint8_t *to = row + offset + (size_t)i * p.piece_bytes;
        memcpy(to, piece.data, piece.size);
        memset(to + piece.size, 0, piece_size(&p, i) - piece.size);
    }
    v->payload = kv_slice(row + offset, p.size);
    v->flags |= VALUE_FLAG_JOINED;
    return KV_OK;
}

struct kv_slice pieces_joined_row(struct kv_slice encoded_key, const struct value *v)
{
    size_t offset = VALUE_HEADER_BYTES + v->long_key.size;
    uint8_t *row = (uint8_t *)(uintptr_t)v->payload.data - offset;
    value_header_write(encoded_key, v, row);
    if (v->long_key.size > 0) memcpy(row + VALUE_HEADER_BYTES, v->long_key.data, v->long_key.size);
    return kv_slice(row, offset + v->payload.size);
}

/* ---- splitting ---- */

static bool puts_long_string(const struct store_op *op)
{
    struct value v;
    if (op->row.value.size <= server_limits.string_piece_bytes || op->kind != STORE_PUT || op->row.class != STORE_DATA)
        return false;
    value_peek(op->row.value, &v);
    return v.type == VALUE_STRING && !value_has_pieces(&v) && pieces_are_due(v.payload.size);
}

static bool may_have_pieces(enum kv_key_kind kind, struct kv_range range, struct kv_slice key)
{
    return pieces_suit_key(kind, key) && !element_range_cuts(kind, range, key);
}

static void split(struct exec *x, uint32_t op_index)
{
    struct store_row whole = x->ops[op_index].row;
    struct pieces p;
    pieces_init(&p, x->rule->kind, whole.key, whole.value.size - value_payload_offset(whole.value), 0);
    size_t room = p.size + (size_t)pieces_count(&p) * (p.key.size + (size_t)ROW_CHECKSUM_BYTES);
    if (kv_buf_reserve(x->rows, room) == NULL) { /* so that the rows do not move while they are copied */
        x->failed = KV_NO_MEMORY;
        return;
    }
    uint8_t *key = x->rows->data + x->rows->start + x->op_offsets[op_index], *row = key + whole.key.size;
    struct value v;
    value_peek(kv_slice(row, whole.value.size), &v);
    for (uint32_t i = 0; i < pieces_count(&p); i++) {
        struct kv_slice piece = kv_slice(v.payload.data + (size_t)i * p.piece_bytes, piece_size(&p, i));
        if (entry_has(x, ENTRY_LONG_STRINGS)) piece = piece_trimmed(piece);
        if ((i == 0 || piece.size > 0) && !piece_put(x, &p, i, piece)) return;
    }
    size_t offset = whole.value.size - p.size;
    pieces_head_write(&p, row + offset);
    v.flags |= VALUE_FLAG_PIECES;
    v.payload.size = PIECES_HEAD_BYTES;
    value_header_write(kv_slice(key, whole.key.size), &v, row);
    x->ops[op_index].row.value.size = offset + PIECES_HEAD_BYTES;
}

/* Points the change at its bytes, which move when x->rows grows. */
static const struct store_op *change_at(struct exec *x, uint32_t index)
{
    struct store_row *row = &x->ops[index].row;
    row->key.data = x->rows->data + x->rows->start + x->op_offsets[index];
    row->value.data = row->key.data + row->key.size + row->sub.size;
    return &x->ops[index];
}

/* Only a key's last change is split: a later one was made without knowing of pieces, and would leave them behind. Of
 * two keys with the same hash, the earlier stays whole. */
void pieces_split(struct exec *x, struct kv_range range)
{
    uint32_t first = 0;
    while (first < x->op_count && !puts_long_string(&x->ops[first])) first++;
    if (first == x->op_count || !entry_has(x, ENTRY_STRING_PIECES) || x->refused != KV_OK) return;
    struct kv_map later = {0};
    for (uint32_t i = x->op_count; i-- > first && x->failed == KV_OK;) {
        if (x->ops[i].row.class != STORE_DATA) continue;
        if (x->ops[i].kind == STORE_DELETE_RANGE) break;
        const struct store_op *op = change_at(x, i);
        uint64_t hash = kv_hash64(op->row.key, 0);
        if (kv_map_get(&later, hash) != NULL) continue;
        if (i > first && !kv_map_put(&later, hash, x)) x->failed = KV_NO_MEMORY;
        else if (puts_long_string(op) && may_have_pieces(x->rule->kind, range, op->row.key)) split(x, i);
    }
    kv_map_free(&later);
    exec_seal(x);
}
