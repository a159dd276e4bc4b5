#include "server/commands/types/exec_bits.h"
#include "client/base/endian.h"
#include "server/commands/bulk/chunks.h"
#include "server/commands/events.h"
#include "server/commands/types/string_builder.h"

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

static void span_expect(struct exec *x, const struct exec_entry *e, struct span s)
{
    if (s.first <= s.last) string_expect(x, e, (size_t)(s.first >> 3), (size_t)((s.last >> 3) - (s.first >> 3) + 1));
}

/* Takes the next part off `rest`. False: nothing is left, or the command has ended. */
static bool span_next(struct exec *x, const struct exec_entry *e, struct span *rest, struct span_part *out)
{
    struct kv_slice part;
    if (rest->first > rest->last || !string_part(x, e, (size_t)(rest->first >> 3), &part)) return false;
    int64_t base = rest->first & ~INT64_C(7), end = base + (int64_t)part.size * 8;
    *out = (struct span_part){part.data,
                              {rest->first - base, (rest->last < end ? rest->last : end - 1) - base},
                              string_part_is_hole(part),
                              base};
    rest->first = end;
    return true;
}

/* Two words that the compiler handles with the vector instructions which every supported processor has. */
typedef uint64_t block __attribute__((vector_size(16)));

static block block_get(const uint8_t *bytes)
{
    block b;
    memcpy(&b, bytes, sizeof b);
    return b;
}

/* Adds three bits in each position: *low takes the sums, and the carries are returned. */
static block block_add(block *low, block a, block b)
{
    block odd = *low ^ a, carries = (*low & a) | (odd & b);
    *low = odd ^ b;
    return carries;
}

/* Adds four blocks to two counters, and returns the carries, which count four times. */
static inline block block_add_four(block *ones, block *twos, const uint8_t *bytes)
{
    block first = block_add(ones, block_get(bytes), block_get(bytes + sizeof(block)));
    return block_add(twos, first,
                     block_add(ones, block_get(bytes + 2 * sizeof(block)), block_get(bytes + 3 * sizeof(block))));
}

static int64_t block_count(block b)
{
    b -= b >> 1 & 0x5555555555555555;
    b = (b & 0x3333333333333333) + (b >> 2 & 0x3333333333333333);
    b = (b + (b >> 4)) & 0x0f0f0f0f0f0f0f0f;
    return (int64_t)((b[0] + b[1]) * 0x0101010101010101 >> 56);
}

/* Harley and Seal's method: carry-save adders leave one block in 16 to be counted. */
enum { RUN_BYTES = 16 * sizeof(block) };
static int64_t runs_count(const uint8_t *bytes, int64_t runs)
{
    block ones = {0}, twos = {0}, fours = {0}, eights = {0}, carries[2];
    int64_t sixteens = 0;
    for (; runs > 0; runs--) {
        for (int half = 0; half < 2; half++, bytes += RUN_BYTES / 2) {
            block first = block_add_four(&ones, &twos, bytes);
            carries[half] = block_add(&fours, first, block_add_four(&ones, &twos, bytes + RUN_BYTES / 4));
        }
        sixteens += block_count(block_add(&eights, carries[0], carries[1]));
    }
    return 16 * sixteens + 8 * block_count(eights) + 4 * block_count(fours) + 2 * block_count(twos) + block_count(ones);
}

static int64_t bits_count(const uint8_t *bytes, struct span s)
{
    if (s.first > s.last) return 0;
    int64_t first = s.first >> 3, last = s.last >> 3, runs = (last + 1 - first) / RUN_BYTES;
    int64_t count = runs_count(bytes + first, runs), i = first + runs * RUN_BYTES;
    for (; i + (int64_t)sizeof(block) <= last + 1; i += (int64_t)sizeof(block))
        count += block_count(block_get(bytes + i));
    for (; i <= last; i++)
        count += __builtin_popcount(bytes[i]);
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
    span_expect(x, &e, s);
    for (struct span_part part; span_next(x, &e, &s, &part);)
        if (!part.is_hole) count += bits_count(part.bytes, part.span);
    resp_put_integer(x->reply, count);
}

/* The first bit of that value in the span, or -1. */
static int64_t bits_find(const uint8_t *bytes, struct span s, bool wanted)
{
    const uint64_t skipped = wanted ? 0 : UINT64_MAX; /* a word without the wanted bit */
    for (int64_t i = s.first; i <= s.last;) {
        if ((i & 7) == 0 && i + 63 <= s.last && le64_get(bytes + (i >> 3)) == skipped) i += 64;
        else if (((bytes[i >> 3] & (0x80u >> (i & 7))) != 0) == wanted)
            return i;
        else
            i++;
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
    span_expect(x, &e, s);
    for (struct span_part part; found < 0 && span_next(x, &e, &rest, &part);) {
        found = part.is_hole && bit == 1 ? -1 : bits_find(part.bytes, part.span, bit == 1);
        if (found >= 0) found += part.base;
    }
    /* Without an end the string counts as followed by zeros. */
    if (found < 0 && bit == 0 && n < 4 && s.first <= s.last) found = s.last + 1;
    resp_put_integer(x->reply, found);
}

/* DIFF, DIFF1 and ANDOR combine the first source with the union of the others. ONE keeps the bits of exactly one. */
enum bitop { BITOP_AND, BITOP_OR, BITOP_XOR, BITOP_NOT, BITOP_ONE, BITOP_DIFF, BITOP_DIFF1, BITOP_ANDOR, BITOP_COUNT };

static inline block block_combine(block so_far, block next, enum bitop op)
{
    switch (op) {
    case BITOP_AND:
    case BITOP_ANDOR: return so_far & next;
    case BITOP_OR: return so_far | next;
    case BITOP_XOR:
    case BITOP_ONE: return so_far ^ next;
    case BITOP_DIFF: return next & ~so_far;
    case BITOP_DIFF1: return so_far & ~next;
    case BITOP_NOT:
    case BITOP_COUNT: break;
    }
    return ~next;
}

static void bits_combine(uint8_t *into, struct kv_slice s, enum bitop op)
{
    size_t i = 0;
    for (; i + sizeof(block) <= s.size; i += sizeof(block)) {
        block b = block_combine(block_get(into + i), block_get(s.data + i), op);
        memcpy(into + i, &b, sizeof b);
    }
    for (; i < s.size; i++) into[i] = (uint8_t)block_combine((block){into[i]}, (block){s.data[i]}, op)[0];
}

/* Adds a source of BITOP ONE. `seen` has the bits of all earlier sources, and `once` those of only one of them. */
static void bits_count_once(uint8_t *restrict once, uint8_t *restrict seen, struct kv_slice s)
{
    for (size_t i = 0; i < s.size; i++) {
        once[i] = (uint8_t)((once[i] & ~s.data[i]) | (s.data[i] & ~seen[i]));
        seen[i] |= s.data[i];
    }
}

/* Computes the builder's current piece. It is only as long as its longest source, since zeros give zeros. */
static bool piece_combine(struct exec *x, struct string_builder *b, uint32_t source_count, enum bitop op)
{
    uint8_t result[PIECE_BYTES_MAX], seen[PIECE_BYTES_MAX];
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
        if (part.size > size && op == BITOP_ONE) memset(seen + size, 0, part.size - size);
        if (part.size > size || step == BITOP_AND || step == BITOP_ANDOR || step == BITOP_DIFF) size = part.size;
        if (op == BITOP_ONE) bits_count_once(result, seen, part);
        else bits_combine(result, part, step);
    }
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
