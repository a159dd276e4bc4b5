#include "server/commands/types/exec_bits.h"
#include "server/commands/bulk/chunks.h"
#include "server/commands/events.h"
#include "server/commands/types/string_builder.h"
#include "server/commands/types/vector_clones.h"

#include <stdckdint.h>

/* Strings as arrays of bits, the highest bit of a byte first. */

bool exec_bit_offset(struct exec *x, struct kv_slice text, unsigned scale, uint64_t *out)
{
    bool is_scaled = scale > 0 && text.size > 0 && text.data[0] == '#';
    if (is_scaled) text = kv_slice(text.data + 1, text.size - 1);
    int64_t offset, bytes_max = entry_has(x, ENTRY_LONG_STRINGS) ? VALUE_STRING_BYTES_MAX : exec_whole_bytes_max(x);
    if (!kv_parse_i64(text, &offset) || (is_scaled && ckd_mul(&offset, offset, (int64_t)scale)) || offset < 0 ||
        offset >> 3 >= bytes_max)
        return exec_refuse(x, KV_BAD_ARGUMENT, "ERR bit offset is not an integer or out of range");
    *out = (uint64_t)offset;
    return true;
}

void exec_setbit(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    uint64_t offset = 0;
    int64_t bit;
    struct exec_entry e;
    if (!exec_bit_offset(x, a[1], 0, &offset)) return;
    if (!kv_parse_i64(a[2], &bit) || (bit != 0 && bit != 1)) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR bit is not an integer or out of range");
        return;
    }
    uint8_t byte, mask = (uint8_t)(0x80u >> (offset & 7));
    if (!string_open_part(x, a[0], &e) || !string_read(x, &e, offset >> 3, 1, &byte)) return;
    bool was_set = (byte & mask) != 0, has_grown = offset >> 3 >= string_size(&e);
    byte = (uint8_t)(bit == 1 ? byte | mask : byte & ~mask);
    bool is_same = !has_grown && was_set == (bit == 1);
    bool is_spared = is_same && (e.value.flags & VALUE_FLAG_RAW) != 0 && entry_has(x, ENTRY_UNCHANGED_BITS);
    if (!is_spared && !string_write(x, &e, offset >> 3, kv_slice(&byte, 1), VALUE_FLAG_RAW)) return;
    if (is_same) events_mark(x, &e.key, EVENT_MARK_UNCHANGED);
    resp_put_integer(x->reply, was_set);
}

void exec_getbit(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    uint64_t offset = 0;
    struct exec_entry e;
    uint8_t byte;
    if (exec_bit_offset(x, a[1], 0, &offset) && string_open_part(x, a[0], &e) &&
        string_read(x, &e, offset >> 3, 1, &byte))
        resp_put_integer(x->reply, (byte & (0x80u >> (offset & 7))) != 0);
}

struct span { /* bits [first, last] of a string; empty if first > last */
    int64_t first, last;
};

/* `[start [end [BYTE|BIT]]]`, negative from the end. */
static bool span_parse(struct exec *x, const struct kv_slice *a, uint32_t n, size_t size,
                       struct span *out)
{
    int64_t start = 0, end = -1, unit = 8;
    if (n >= 1 && !exec_integer(x, a[0], &start)) return false;
    if (n == 3) { /* Redis looks at the unit first, then at `end` */
        if (exec_word(a[2], "BIT"))
            unit = 1;
        else if (!exec_word(a[2], "BYTE"))
            return exec_refuse_syntax(x);
    }
    if (n >= 2 && !exec_integer(x, a[1], &end)) return false;
    int64_t total = (int64_t)size * 8 / unit;
    if (start < 0) start = start < -total ? 0 : start + total;
    if (end < 0) end = end < -total ? 0 : end + total;
    if (end >= total) end = total - 1;
    *out = start > end ? (struct span){0, -1} : (struct span){start * unit, end * unit + unit - 1};
    return true;
}

struct span_part { /* the bits of a span that lie together in memory */
    const uint8_t *bytes;
    struct span span; /* within `bytes` */
    bool is_hole;     /* all its bits are 0 */
    int64_t base;     /* the number of the first bit of `bytes` in the string */
};

static void span_open(struct string_reader *r, struct exec *x, const struct exec_entry *e, struct span s)
{
    size_t size = s.first <= s.last ? (size_t)((s.last >> 3) - (s.first >> 3) + 1) : 0;
    string_reader_open(r, x, e, (size_t)(s.first >> 3), size);
}

/* Takes the next part off `rest`. False: nothing is left, or the command has ended. */
static bool span_next(struct string_reader *r, struct span *rest, struct span_part *out)
{
    struct kv_slice part;
    if (rest->first > rest->last || !string_reader_next(r, &part)) return false;
    int64_t base = rest->first & ~INT64_C(7), end = base + (int64_t)part.size * 8;
    *out = (struct span_part){part.data,
                              {rest->first - base, (rest->last < end ? rest->last : end - 1) - base},
                              string_part_is_hole(part),
                              base};
    rest->first = end;
    return true;
}

/* The loops below take blocks of a fixed size, which the compiler unrolls or turns into vector instructions. */
constexpr size_t BLOCK_BYTES = 64;

static uint64_t word_get(const uint8_t *bytes)
{
    uint64_t word;
    memcpy(&word, bytes, sizeof word);
    return word;
}

VECTOR_CLONES static int64_t bytes_count(const uint8_t *bytes, size_t size)
{
    int64_t count = 0;
    size_t i = 0;
    for (; i + BLOCK_BYTES <= size; i += BLOCK_BYTES) {
#pragma GCC unroll 8
        for (size_t k = 0; k < BLOCK_BYTES; k += sizeof(uint64_t))
            count += __builtin_popcountll(word_get(bytes + i + k));
    }
    for (; i < size; i++) count += __builtin_popcount(bytes[i]);
    return count;
}

static int64_t bits_count(const uint8_t *bytes, struct span s)
{
    if (s.first > s.last) return 0;
    int64_t first = s.first >> 3, last = s.last >> 3, count = bytes_count(bytes + first, (size_t)(last + 1 - first));
    count -= __builtin_popcount(bytes[first] & ~(0xFFu >> (s.first & 7)) & 0xFF);
    count -= __builtin_popcount(bytes[last] & (0x7Fu >> (s.last & 7)));
    return count;
}

/* Valkey checks the range before the key. */
static bool span_check(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (!entry_has(x, ENTRY_VALKEY_REPLIES)) return true;
    return n > 3 ? exec_refuse_syntax(x) : span_parse(x, a, n, 0, &(struct span){0});
}

/* After that in the order of Redis 7.0: the key, how many arguments, both numbers, whether they are
 * crossed (empty, even where clamping would leave one byte), and only then the unit. */
void exec_bitcount(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_entry e;
    struct span s = {0, -1};
    int64_t start = 0, end = 0, count = 0;
    if (!span_check(x, a + 1, n - 1) || !string_open(x, a[0], &e)) return;
    if (!e.live) {
        resp_put_integer(x->reply, 0);
        return;
    }
    if ((n == 2 && !entry_has(x, ENTRY_VALKEY_REPLIES)) || n > 4) {
        exec_refuse_syntax(x);
        return;
    }
    if (n > 2 && (!exec_integer(x, a[1], &start) || !exec_integer(x, a[2], &end))) return;
    if (start < 0 && end < 0 && start > end) {
        resp_put_integer(x->reply, 0);
        return;
    }
    if (!span_parse(x, a + 1, n - 1, string_size(&e), &s)) return;
    struct string_reader reader;
    span_open(&reader, x, &e, s);
    for (struct span_part part; span_next(&reader, &s, &part);)
        if (!part.is_hole) count += bits_count(part.bytes, part.span);
    resp_put_integer(x->reply, count);
}

/* Returns the number of leading bytes that equal `filler`. */
VECTOR_CLONES static size_t bytes_skip(const uint8_t *bytes, size_t size, uint8_t filler)
{
    size_t i = 0;
    for (; i + BLOCK_BYTES <= size; i += BLOCK_BYTES) {
        uint8_t differences = 0;
        for (size_t k = 0; k < BLOCK_BYTES; k++) differences |= (uint8_t)(bytes[i + k] ^ filler);
        if (differences != 0) break;
    }
    while (i < size && bytes[i] == filler) i++;
    return i;
}

/* The first bit of that value in the span, or -1. */
static int64_t bits_find(const uint8_t *bytes, struct span s, bool wanted)
{
    for (int64_t i = s.first; i <= s.last; i++) {
        if ((i & 7) == 0) i += 8 * (int64_t)bytes_skip(bytes + (i >> 3), (size_t)(s.last - i) / 8, wanted ? 0 : 0xFF);
        if (((bytes[i >> 3] & (0x80u >> (i & 7))) != 0) == wanted) return i;
    }
    return -1;
}

void exec_bitpos(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    int64_t bit;
    struct exec_entry e;
    struct span s = {0, -1};
    if (!exec_integer(x, a[1], &bit)) return;
    if (bit != 0 && bit != 1) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR The bit argument must be 1 or 0.");
        return;
    }
    if (!span_check(x, a + 2, n - 2) || !string_open(x, a[0], &e)) return;
    if (!e.live) { /* an endless run of zeros */
        resp_put_integer(x->reply, bit == 1 ? -1 : 0);
        return;
    }
    if (n > 5) {
        exec_refuse_syntax(x);
        return;
    }
    if (!span_parse(x, a + 2, n - 2, string_size(&e), &s)) return;
    int64_t found = -1;
    struct span rest = s;
    struct string_reader reader;
    span_open(&reader, x, &e, s);
    for (struct span_part part; found < 0 && span_next(&reader, &rest, &part);) {
        found = part.is_hole && bit == 1 ? -1 : bits_find(part.bytes, part.span, bit == 1);
        if (found >= 0) found += part.base;
    }
    /* Without an end the string counts as followed by zeros. */
    if (found < 0 && bit == 0 && n < 4 && s.first <= s.last) found = s.last + 1;
    resp_put_integer(x->reply, found);
}

/* DIFF, DIFF1 and ANDOR combine the first source with the union of the others. ONE keeps the bits of exactly one. */
enum bitop { BITOP_AND, BITOP_OR, BITOP_XOR, BITOP_NOT, BITOP_ONE, BITOP_DIFF, BITOP_DIFF1, BITOP_ANDOR, BITOP_COUNT };

/* A step that combines the bits so far, a, with those of the next source, b, is the exclusive or of some of the terms
 * 1, a, b and a & b. Each field is all ones if its term takes part. */
static const struct terms {
    uint8_t one, a, b, both;
} step_terms[BITOP_COUNT] = {[BITOP_AND] = {.both = 0xFF},
                             [BITOP_ANDOR] = {.both = 0xFF},
                             [BITOP_OR] = {0, 0xFF, 0xFF, 0xFF},
                             [BITOP_XOR] = {.a = 0xFF, .b = 0xFF},
                             [BITOP_NOT] = {.one = 0xFF, .b = 0xFF},
                             [BITOP_DIFF] = {.b = 0xFF, .both = 0xFF},
                             [BITOP_DIFF1] = {.a = 0xFF, .both = 0xFF}};

static inline void byte_combine(uint8_t *a, uint8_t b, struct terms t)
{
    *a = (uint8_t)(t.one ^ (*a & t.a) ^ (b & (t.b ^ (*a & t.both))));
}

VECTOR_CLONES static void bits_combine(uint8_t *restrict into, const uint8_t *restrict from, size_t size,
                                       struct terms t)
{
    size_t i = 0;
    for (; i + BLOCK_BYTES <= size; i += BLOCK_BYTES)
        for (size_t k = 0; k < BLOCK_BYTES; k++) byte_combine(into + i + k, from[i + k], t);
    for (; i < size; i++) byte_combine(into + i, from[i], t);
}

/* Adds a source of BITOP ONE. The result has the bits of an odd number of sources, until `twice` is taken from it. */
static void bits_count_twice(uint8_t *odd, uint8_t *twice, struct kv_slice s)
{
    uint8_t again[PIECE_BYTES_MAX];
    memcpy(again, odd, s.size);
    bits_combine(again, s.data, s.size, step_terms[BITOP_AND]);
    bits_combine(twice, again, s.size, step_terms[BITOP_OR]);
    bits_combine(odd, s.data, s.size, step_terms[BITOP_XOR]);
}

/* Computes the builder's current piece. It is only as long as its longest source, since zeros give zeros. */
static bool piece_combine(struct exec *x, struct string_builder *b, uint32_t source_count, enum bitop op)
{
    uint8_t result[PIECE_BYTES_MAX], twice[PIECE_BYTES_MAX];
    size_t size = op == BITOP_NOT ? b->size : 0;
    bool takes_first_last = op >= BITOP_DIFF;
    memset(result, 0xFF, size);
    if (entry_has(x, ENTRY_LONG_STRINGS)) x->work += source_count; /* for sources that lack the piece */
    for (uint32_t i = 0; i < source_count; i++) {
        bool adds_to_union = takes_first_last ? i + 1 < source_count : i == 0 && op == BITOP_AND;
        enum bitop step = adds_to_union ? BITOP_OR : op;
        struct kv_slice part;
        if (!string_builder_source(b, takes_first_last ? (i + 1) % source_count : i, &part)) return false;
        string_count_work(x, part.size);
        if (part.size > size) memset(result + size, 0, part.size - size);
        if (part.size > size && op == BITOP_ONE) memset(twice + size, 0, part.size - size);
        if (part.size > size || step == BITOP_AND || step == BITOP_ANDOR || step == BITOP_DIFF) size = part.size;
        if (op == BITOP_ONE) bits_count_twice(result, twice, part);
        else bits_combine(result, part.data, part.size, step_terms[step]);
    }
    if (op == BITOP_ONE) bits_combine(result, twice, size, step_terms[BITOP_DIFF1]);
    string_builder_put(b, kv_slice(result, size));
    return true;
}

void exec_bitop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    static const char *const names[] = {"AND", "OR", "XOR", "NOT", "ONE", "DIFF", "DIFF1", "ANDOR"};
    unsigned op = 0;
    while (op < BITOP_COUNT && !exec_word(a[0], names[op])) op++;
    if (op == BITOP_COUNT || (op > BITOP_NOT && !entry_has(x, ENTRY_REDIS_8_OPTIONS))) {
        exec_refuse_syntax(x);
        return;
    }
    bool takes_first_last = op >= BITOP_DIFF;
    if (takes_first_last && n < 4) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR BITOP %s must be called with at least two source keys.", names[op]);
        return;
    }
    if (op == BITOP_NOT && n != 3) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR BITOP NOT must be called with a single source key.");
        return;
    }
    struct kv_key target;
    struct exec_entry e;
    if (!exec_key(x, a[1], &target)) return;
    size_t size = 0;
    for (uint32_t i = 2; i < n; i++) {
        if (!string_open(x, a[i], &e)) return;
        if (string_size(&e) > size) size = string_size(&e);
    }
    if (size == 0) {
        if (!exec_load(x, a[1], &e)) return;
        if (e.stored && !exec_delete(x, &e.key)) return;
        resp_put_integer(x->reply, 0);
        return;
    }
    struct string_builder b;
    x->is_divisible = entry_has(x, ENTRY_LONG_STRINGS) && size > VALUE_WHOLE_BYTES_MAX;
    /* A shorter source counts as padded. */
    if (x->chunks == NULL && !exec_charge(x, (uint64_t)size * (n - 2))) return;
    if (x->chunks != NULL && !chunks_expect(x, (uint64_t)size / server_limits.string_piece_bytes * (n - 2))) return;
    if (!string_builder_open(&b, x, a[1], size, a + 2, n - 2)) return;
    while (string_builder_next(&b) && piece_combine(x, &b, n - 2, (enum bitop)op)) continue;
    if (string_builder_close(&b, VALUE_FLAG_RAW, 0)) resp_put_integer(x->reply, (int64_t)size);
}
