#include "server/commands/rdb/input.h"

#if __has_include(<liblzf/lzf.h>)
#include <liblzf/lzf.h>
#else
#include <lzf.h>
#endif
#include <stdarg.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/text.h"

enum { LZF_EXPANSION_MAX = 88 }; /* three bytes stand for at most 264 */

void input_fail(struct rdb_reader *r, enum kv_err err, const char *format, ...)
{
    if (!input_ok(r)) return;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(r->why, sizeof r->why, format, args);
    va_end(args);
    r->err = err;
}

void input_malformed(struct rdb_reader *r, const char *what)
{
    input_fail(r, KV_MALFORMED, "%s", what);
}

/* At least one and at most `size` bytes, unless there is an error. */
static struct kv_slice take_some(struct rdb_reader *r, uint64_t size)
{
    if (input_ok(r) && r->input.size == 0 && r->fill != NULL) r->err = r->fill(r->context, &r->input);
    if (r->input.size == 0) input_malformed(r, "the data ends early");
    if (!input_ok(r)) return kv_slice(NULL, 0);
    struct kv_slice taken = kv_slice(r->input.data, size < r->input.size ? size : r->input.size);
    r->input = kv_slice(taken.data + taken.size, r->input.size - taken.size);
    r->offset += taken.size;
    r->checksum = rdb_checksum(r->checksum, taken);
    return taken;
}

void input_bytes(struct rdb_reader *r, uint8_t *out, size_t size)
{
    memset(out, 0, size);
    for (size_t done = 0; done < size && input_ok(r);) {
        struct kv_slice some = take_some(r, size - done);
        if (some.size > 0) memcpy(out + done, some.data, some.size);
        done += some.size;
    }
}

void input_skip(struct rdb_reader *r, uint64_t size)
{
    while (size > 0 && input_ok(r)) size -= take_some(r, size).size;
}

uint8_t input_byte(struct rdb_reader *r)
{
    struct kv_slice byte = take_some(r, 1);
    return byte.size == 0 ? 0 : byte.data[0];
}

uint64_t input_le64(struct rdb_reader *r)
{
    uint8_t bytes[8];
    input_bytes(r, bytes, sizeof bytes);
    return le64_get(bytes);
}

static uint64_t length_from(struct rdb_reader *r, uint8_t first)
{
    uint8_t bytes[8];
    if (first < LENGTH_14) return first;
    if (first < LENGTH_32) return (uint64_t)(first - LENGTH_14) << 8 | input_byte(r);
    if (first > LENGTH_64) input_malformed(r, "a length has an unknown encoding");
    input_bytes(r, bytes, first == LENGTH_32 ? 4 : 8);
    return first == LENGTH_32 ? be32_get(bytes) : be64_get(bytes);
}

uint64_t input_length(struct rdb_reader *r)
{
    return length_from(r, input_byte(r));
}

void input_skip_lengths(struct rdb_reader *r, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) (void)input_length(r);
}

/* The buffer grows as the bytes arrive, so a false length takes no memory. */
static void append_plain(struct rdb_reader *r, uint64_t size, struct kv_buf *out)
{
    while (out->size < size && input_ok(r)) {
        kv_buf_append_slice(out, take_some(r, size - out->size));
        if (out->failed) input_fail(r, KV_NO_MEMORY, "out of memory");
    }
}

static void append_compressed(struct rdb_reader *r, uint64_t stored, uint64_t size, struct kv_buf *out)
{
    kv_buf_clear(&r->compressed);
    append_plain(r, stored, &r->compressed);
    if (stored == 0 || size == 0 || size > stored * LZF_EXPANSION_MAX) input_malformed(r, "bad compressed data");
    if (!input_ok(r)) return;
    uint8_t *to = kv_buf_reserve(out, size);
    if (to == NULL) input_fail(r, KV_NO_MEMORY, "out of memory");
    else if (lzf_decompress(r->compressed.data, (unsigned)stored, to, (unsigned)size) == size) kv_buf_commit(out, size);
    else input_malformed(r, "bad compressed data");
}

struct string_header {
    uint8_t first;
    uint64_t stored, size; /* both 0 for an integer */
};

static struct string_header header_read(struct rdb_reader *r)
{
    struct string_header h = {.first = input_byte(r)};
    if (h.first >= STRING_INT8 && h.first <= STRING_INT32) return h;
    h.stored = h.first == STRING_LZF ? input_length(r) : length_from(r, h.first);
    h.size = h.first == STRING_LZF ? input_length(r) : h.stored;
    return h;
}

/* False: it was skipped, because it is over the limit or `out` is NULL. */
static bool string_read(struct rdb_reader *r, struct string_header h, struct kv_buf *out)
{
    uint8_t first = h.first;
    if (first >= STRING_INT8 && first <= STRING_INT32) {
        uint8_t bytes[4];
        char digits[21];
        size_t size = (size_t)1 << (first - STRING_INT8);
        input_bytes(r, bytes, size);
        if (out != NULL) kv_buf_append(out, digits, kv_format_i64(packed_signed(kv_slice(bytes, size)), digits));
        return out != NULL;
    }
    uint64_t stored = h.stored, size = h.size;
    bool is_wanted = out != NULL && stored <= r->bytes_max && size <= r->bytes_max;
    if (is_wanted && first == STRING_LZF && r->expanded_bytes_max != 0) {
        r->expanded_bytes += size;
        is_wanted = r->expanded_bytes <= r->expanded_bytes_max;
    }
    if (!is_wanted) input_skip(r, stored);
    else if (first == STRING_LZF) append_compressed(r, stored, size, out);
    else append_plain(r, size, out);
    return is_wanted;
}

static bool string_take(struct rdb_reader *r, struct string_header h, struct kv_buf *buffer, struct kv_slice *out)
{
    kv_buf_clear(buffer);
    bool fits = string_read(r, h, r->is_passing_over ? NULL : buffer);
    if (buffer->failed) input_fail(r, KV_NO_MEMORY, "out of memory");
    *out = input_ok(r) && buffer->size > 0 ? kv_buf_slice(buffer) : kv_str("");
    return fits;
}

bool input_string_if_small(struct rdb_reader *r, struct kv_buf *buffer, struct kv_slice *out)
{
    return string_take(r, header_read(r), buffer, out);
}

struct kv_slice input_string(struct rdb_reader *r, struct kv_buf *buffer)
{
    struct kv_slice string;
    if (!input_string_if_small(r, buffer, &string)) input_pass_over(r, RDB_OVERSIZED, kv_str(""));
    return string;
}

void input_skip_string(struct rdb_reader *r)
{
    (void)string_read(r, header_read(r), NULL);
}

/* ---- a long string in parts ---- */

enum { PART_BYTES = 256 << 10, LZF_DISTANCE_MAX = 8 << 10, LZF_LITERAL_MAX = 32, LZF_MATCH_MAX = 264 };

/* Appends what the next literal run or match of LZF data stands for. liblzf expands only whole strings. */
static void lzf_step(struct rdb_reader *r, struct kv_buf *out)
{
    enum { LONG_MATCH = 7, MATCH_MIN = 2 };
    uint8_t control = input_byte(r), *to = kv_buf_reserve(out, LZF_MATCH_MAX);
    if (to == NULL) input_fail(r, KV_NO_MEMORY, "out of memory");
    if (to == NULL || !input_ok(r)) return;
    if (control < LZF_LITERAL_MAX) {
        input_bytes(r, to, control + 1u);
        kv_buf_commit(out, control + 1u);
        return;
    }
    size_t size = control >> 5;
    if (size == LONG_MATCH) size += input_byte(r);
    size_t distance = ((size_t)(control & 0x1F) << 8 | input_byte(r)) + 1;
    if (distance > out->size) input_malformed(r, "bad compressed data");
    if (!input_ok(r)) return;
    const uint8_t *from = to - distance;
    for (size_t i = 0; i < size + MATCH_MIN; i++) to[i] = from[i];
    kv_buf_commit(out, size + MATCH_MIN);
}

static void parts_emit(struct rdb_reader *r, struct string_header h)
{
    struct kv_buf *buffer = &r->name; /* the end of the last part, to which a match may refer, and then the next */
    uint64_t start = r->offset;
    kv_buf_clear(buffer);
    for (uint64_t done = 0; done < h.size && input_ok(r);) {
        size_t kept = buffer->size, end = kept + (h.size - done < PART_BYTES ? h.size - done : PART_BYTES);
        if (h.first != STRING_LZF) append_plain(r, end, buffer);
        while (buffer->size < end && input_ok(r)) lzf_step(r, buffer);
        size_t size = buffer->size - kept;
        uint64_t used = r->offset - start;
        if (size > h.size - done || used > h.stored || (done + size == h.size && used < h.stored))
            input_malformed(r, "bad compressed data");
        if (!input_ok(r)) return;
        input_emit(r, &(struct rdb_item){.kind = RDB_ELEMENT,
                                         .name = kv_slice(kv_buf_slice(buffer).data + kept, size),
                                         .part_offset = done,
                                         .string_bytes = h.size});
        done += size;
        if (buffer->size > LZF_DISTANCE_MAX) kv_buf_consume(buffer, buffer->size - LZF_DISTANCE_MAX);
    }
}

void input_emit_string(struct rdb_reader *r)
{
    struct string_header h = header_read(r);
    struct kv_slice string;
    if (r->whole_bytes_max != 0 && h.size > r->whole_bytes_max && !r->is_passing_over) parts_emit(r, h);
    else if (string_take(r, h, &r->name, &string))
        input_emit(r, &(struct rdb_item){.kind = RDB_ELEMENT, .name = string});
    else input_pass_over(r, RDB_OVERSIZED, kv_str(""));
}

bool input_packed(struct rdb_reader *r, enum packed_kind kind, struct packed *out)
{
    packed_open(out, kind, input_string(r, &r->value));
    return input_ok(r) && !r->is_passing_over;
}

void input_emit(struct rdb_reader *r, const struct rdb_item *item)
{
    if (input_ok(r) && !r->is_passing_over) r->err = r->item(r->context, item);
}

void input_pass_over(struct rdb_reader *r, enum rdb_unsupported what, struct kv_slice name)
{
    input_emit(r, &(struct rdb_item){.kind = RDB_UNSUPPORTED, .name = name, .unsupported = what});
    r->is_passing_over = true;
}
