#include "server/commands/types/string_builder.h"

#include "client/base/endian.h"
#include "server/commands/bulk/chunks.h"
#include "server/commands/types/string_access.h"

/* A run of a large command pauses after looking at sources so often. Where all are zeros, nothing else pauses it. */
constexpr uint32_t RUN_VISITS_MAX = 32 << 10;

struct string_source {
    struct kv_slice whole; /* if it is one row */
    struct pieces *pieces; /* else */
};

struct progress { /* of a large command */
    uint32_t index;
    struct chunk_reader *readers[];
};

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* ---- opening ---- */

static struct chunk_reader *reader_open(struct exec *x, const struct exec_entry *e)
{
    struct collection c;
    if (!collection_open_row(x, kv_key_slice(&e->key), &e->value, &c)) return NULL;
    struct chunk_reader *r = chunk_reader_of_tag(&c, TAG_PIECE);
    if (r != NULL) r->is_opaque = true;
    return r;
}

static bool source_open(struct string_builder *b, uint32_t i, struct kv_slice user_key)
{
    struct exec *x = b->x;
    struct string_source *s = &b->sources[i];
    struct exec_entry e;
    if (!string_open(x, user_key, &e)) return false;
    *s = (struct string_source){.whole = e.live ? e.value.payload : kv_str("")};
    if (!e.live || !value_is_string_head(&e.value)) return true;
    s->pieces = upkeep_alloc(x, sizeof *s->pieces);
    if (s->pieces == NULL) return false;
    if (!pieces_open(s->pieces, x->rule->kind, kv_key_slice(&e.key), &e.value) ||
        s->pieces->piece_bytes != b->pieces.piece_bytes)
        return exec_refuse_missing(x);
    if (b->readers == NULL) string_expect(x, &e, 0, string_size(&e));
    else if (b->readers[i] == NULL) b->readers[i] = reader_open(x, &e);
    return exec_is_running(x);
}

/* The pieces go into the generation that the key does not use, where its head hides them until the commit. */
static bool target_stage(struct string_builder *b, struct kv_slice target)
{
    struct collection staged;
    struct progress *p = chunks_state(b->x, sizeof *p + b->source_count * sizeof(struct chunk_reader *));
    if (p == NULL || !chunks_target_open(b->x, target, VALUE_STRING, &staged)) return false;
    b->index = &p->index;
    b->readers = p->readers;
    b->flags = staged.flags & VALUE_FLAG_ODD_PIECES;
    return true;
}

static bool target_open(struct string_builder *b, struct kv_slice target, size_t size)
{
    struct exec *x = b->x;
    struct exec_entry old;
    if (x->chunks != NULL ? !pieces_are_due(size) : !string_needs_pieces(x, &b->key, size)) {
        b->whole = exec_put_begin(x, &b->key, size);
        return b->whole != NULL;
    }
    if (!string_fits(x, size) || !string_may_have_pieces(x, &b->key)) return false;
    if (chunks_divide(x)) return target_stage(b, target);
    if (size > server_limits.command_write_bytes && exec_can_go_on_in_chunks(x)) return collection_refuse_writes(x);
    if (!exec_may_hold(x, size) || !exec_load_header(x, target, &old)) return false;
    if (old.stored && head_has_rows(&old.value)) exec_delete_elements(x, &b->key);
    return true;
}

bool string_builder_open(struct string_builder *b, struct exec *x, struct kv_slice target, size_t size,
                         const struct kv_slice *sources, uint32_t source_count)
{
    assert(size > 0);
    *b = (struct string_builder){.x = x, .source_count = source_count, .index = &b->own_index};
    if (!exec_key(x, target, &b->key) || !target_open(b, target, size)) return false;
    if (b->whole == NULL) pieces_init(&b->pieces, x->rule->kind, kv_key_slice(&b->key), size, b->flags);
    b->pieces.size = size;
    b->pieces.piece_bytes = server_limits.string_piece_bytes;
    b->sources = upkeep_alloc(x, (source_count + 1) * sizeof *b->sources);
    for (uint32_t i = 0; i < source_count && b->sources != NULL; i++)
        if (!source_open(b, i, sources[i])) return false;
    return b->sources != NULL;
}

/* ---- piece by piece ---- */

/* Whether each source's next row has arrived, if it has one. Otherwise the run is paused. */
static bool readers_are_ready(struct string_builder *b)
{
    struct element row;
    if (b->visit_count >= RUN_VISITS_MAX) chunks_pause(b->x);
    b->visit_count += b->source_count;
    for (uint32_t i = 0; i < b->source_count; i++) (void)chunk_reader_peek(b->x, b->readers[i], &row);
    return chunks_have_room(b->x);
}

bool string_builder_next(struct string_builder *b)
{
    if (*b->index == pieces_count(&b->pieces) || !exec_is_running(b->x)) return false;
    b->offset = (size_t)*b->index * b->pieces.piece_bytes;
    b->size = piece_size(&b->pieces, *b->index);
    return b->readers == NULL || readers_are_ready(b);
}

static bool piece_take(struct string_builder *b, struct chunk_reader *reader, struct kv_slice *out)
{
    struct element row;
    if (!chunk_reader_peek(b->x, reader, &row)) return exec_is_running(b->x);
    if (row.subkey.size != sizeof(uint32_t) || row.payload.size > b->size) return exec_refuse_missing(b->x);
    if (be32_get(row.subkey.data) != *b->index) return true;
    *out = row.payload;
    chunk_reader_skip(reader);
    return true;
}

bool string_builder_source(struct string_builder *b, uint32_t source, struct kv_slice *out)
{
    const struct string_source *s = &b->sources[source];
    *out = kv_str("");
    if (s->pieces == NULL && b->offset < s->whole.size)
        *out = kv_slice(s->whole.data + b->offset, smaller(s->whole.size - b->offset, b->size));
    if (s->pieces == NULL || b->offset >= s->pieces->size) return true;
    if (b->readers != NULL) return piece_take(b, b->readers[source], out);
    return string_piece_read(b->x, s->pieces, *b->index, out);
}

void string_builder_put(struct string_builder *b, struct kv_slice bytes)
{
    struct exec *x = b->x;
    uint32_t index = (*b->index)++;
    assert(bytes.size <= b->size);
    if (b->whole != NULL) {
        if (bytes.size > 0) memcpy(b->whole + b->offset, bytes.data, bytes.size);
        memset(b->whole + b->offset + bytes.size, 0, b->size - bytes.size);
        return;
    }
    bytes = piece_trimmed(bytes);
    if (bytes.size > 0 || index == 0) (void)piece_put(x, &b->pieces, index, bytes);
    if (b->readers == NULL && x->rows->size > server_limits_default.command_write_bytes) collection_refuse_writes(x);
}

bool string_builder_close(struct string_builder *b, uint8_t flags, uint64_t expire_ms)
{
    if (*b->index < pieces_count(&b->pieces) || !exec_is_running(b->x)) return false;
    flags &= (uint8_t)~VALUE_FLAGS_OF_PIECES;
    if (b->whole == NULL) return string_head_put(b->x, &b->key, &b->pieces, flags | b->flags, expire_ms);
    exec_put_end(b->x, &b->key, flags, expire_ms);
    return true;
}

/* ---- copying ---- */

bool string_copy(struct exec *x, const struct kv_slice keys[2], struct exec_entry *from, const struct kv_key *to)
{
    struct string_builder b;
    struct kv_slice bytes;
    size_t size = string_size(from);
    if (!value_is_string_head(&from->value) || (x->chunks == NULL && !string_needs_pieces(x, to, size)))
        return string_join(x, from) && exec_put(x, to, from->value.payload, from->value.flags, from->value.expire_ms);
    if (!string_builder_open(&b, x, keys[1], size, keys, 1)) return false;
    while (string_builder_next(&b) && string_builder_source(&b, 0, &bytes)) string_builder_put(&b, bytes);
    return string_builder_close(&b, from->value.flags, from->value.expire_ms);
}
