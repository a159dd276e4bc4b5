#include "client/base/endian.h"
#include "server/commands/types/pieces.h"
#include "tools/kvlog/salvage.h"

/* Joins the pieces of long strings. The state can only be read in order, so the heads are kept during one pass, and
 * each string is collected from its adjacent pieces during another. */
struct joining {
    struct salvage_visit *visit;
    struct memtable *heads; /* STORE_DATA: their rows; STORE_ELEMENTS: the first piece's key -> encoded key */
    struct row_key key;     /* of the string that is being collected; empty: none */
    struct pieces pieces;
    size_t start; /* of the payload in `row` */
    struct kv_buf row;
    bool has_no_memory;
};

/* A row does not tell the kind of its keyspace, so the head is filed for each. */
static bool head_keep(void *context, struct kv_slice key, struct kv_slice row)
{
    struct joining *j = context;
    struct value v;
    value_peek(row, &v);
    if (!value_has_pieces(&v) || value_read(key, row, &v) != KV_OK) return j->visit->row(j->visit->context, key, row);
    bool ok = memtable_put(j->heads, &(struct store_row){STORE_DATA, .key = key, .value = row});
    for (int kind = KV_KEY_RANGE; kind <= KV_KEY_LIST && ok; kind++) {
        struct pieces p;
        bool fits_kind = kind == KV_KEY_RANGE || key.size >= KV_KEY_PREFIX_BYTES_MAX;
        if (fits_kind && pieces_open(&p, (enum kv_key_kind)kind, key, &v))
            ok = memtable_put(j->heads, &(struct store_row){STORE_ELEMENTS, .key = piece_key(&p, 0), .value = key});
    }
    j->has_no_memory = !ok;
    return ok;
}

static void string_begin(struct joining *j, struct kv_slice first_piece)
{
    struct kv_slice none = {0}, key, head;
    struct value v;
    if (memtable_get(j->heads, STORE_ELEMENTS, first_piece, none, &key) != MEMTABLE_VALUE ||
        memtable_get(j->heads, STORE_DATA, key, none, &head) != MEMTABLE_VALUE)
        return;
    value_peek(head, &v);
    if (!pieces_open(&j->pieces, KV_KEY_RANGE, key, &v)) return;
    element_key_set(&j->pieces.key, first_piece);
    row_key_set(&j->key, key);
    kv_buf_clear(&j->row);
    j->start = value_payload_offset(head);
    kv_buf_append(&j->row, head.data, j->start);
    uint8_t *payload = kv_buf_reserve(&j->row, j->pieces.size);
    if (payload == NULL) return;
    memset(payload, 0, j->pieces.size);
    kv_buf_commit(&j->row, j->pieces.size);
}

static bool string_end(struct joining *j)
{
    struct kv_slice key = row_key_slice(&j->key);
    struct value v;
    j->has_no_memory = j->row.failed || !memtable_delete(j->heads, &(struct store_row){STORE_DATA, .key = key});
    if (j->has_no_memory) return false;
    value_peek(kv_buf_slice(&j->row), &v);
    v.flags &= (uint8_t)~VALUE_FLAGS_OF_PIECES;
    value_header_write(key, &v, j->row.data);
    j->key.size = 0;
    return j->visit->row(j->visit->context, key, kv_buf_slice(&j->row));
}

/* The index of a piece of the string that is being collected; UINT32_MAX: the row is none. */
static uint32_t index_of(struct joining *j, struct kv_slice key)
{
    if (key.size != j->pieces.key.size) return UINT32_MAX;
    uint32_t index = be32_get(key.data + key.size - sizeof index);
    return index < pieces_count(&j->pieces) && kv_slice_eq(key, piece_key(&j->pieces, index)) ? index : UINT32_MAX;
}

/* A missing piece is zeros. salvage_holes.c doubts a string whose pieces lie where the file could not be read. */
static bool piece_take(void *context, struct kv_slice key, struct kv_slice row)
{
    struct joining *j = context;
    struct kv_slice piece;
    if (j->key.size > 0 && index_of(j, key) == UINT32_MAX) {
        if (row_unseal(key, row, &piece) != KV_OK) j->key.size = 0; /* a damaged key may be that of its next piece */
        else if (!string_end(j)) return false;
    }
    if (j->key.size == 0) string_begin(j, key);
    if (j->key.size == 0) return true;
    uint32_t index = index_of(j, key);
    if (row_unseal(key, row, &piece) != KV_OK || piece.size > piece_size(&j->pieces, index)) {
        j->key.size = 0;
        return true;
    }
    if (!j->row.failed) memcpy(j->row.data + j->start + (size_t)index * j->pieces.piece_bytes, piece.data, piece.size);
    return index + 1 < pieces_count(&j->pieces) || string_end(j);
}

static enum kv_err incomplete_tell(struct joining *j)
{
    struct memtable_cursor at;
    struct store_row head;
    bool deleted;
    if (!memtable_seek(j->heads, STORE_DATA, kv_slice(NULL, 0), &at)) return KV_BUSY;
    while (memtable_next(&at, &head, &deleted))
        if (!deleted && !j->visit->row(j->visit->context, head.key, kv_str(""))) return KV_IO;
    return KV_OK;
}

static void gap_pass(void *context, struct kv_range range)
{
    const struct salvage_visit *visit = ((const struct joining *)context)->visit;
    if (visit->gap != NULL) visit->gap(visit->context, range);
}

enum kv_err salvage_visit(const struct salvage *s, struct salvage_visit *visit)
{
    enum { HEADS_BYTES = 1 << 20 }; /* a hint; the table grows */
    if (visit->class != STORE_DATA) return salvage_visit_stored(s, visit);
    struct joining j = {.visit = visit, .heads = memtable_create(HEADS_BYTES)};
    if (j.heads == NULL) return KV_BUSY;
    enum kv_err err = salvage_visit_stored(s, &(struct salvage_visit){STORE_DATA, &j, head_keep, gap_pass});
    if (err == KV_OK && !memtable_is_empty(j.heads))
        err = salvage_visit_stored(s, &(struct salvage_visit){STORE_ELEMENTS, &j, piece_take, NULL});
    if (err == KV_OK && j.key.size > 0 && !string_end(&j)) err = KV_IO;
    if (err == KV_OK) err = incomplete_tell(&j);
    memtable_destroy(j.heads);
    kv_buf_free(&j.row);
    return j.has_no_memory ? KV_BUSY : err;
}
