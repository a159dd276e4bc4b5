#include "server/commands/collection/collection.h"
#include "server/commands/events.h"
#include "server/commands/types/exec_bits.h"
#include <assert.h>
#include <stdlib.h>

/* BITFIELD: integers of 1 to 64 bits at any bit offset. A command is parsed whole before
 * anything is read, so that a bad word changes nothing. */

__extension__ typedef __int128 wide; /* holds every sum of two 64-bit numbers */

enum field_op { FIELD_GET, FIELD_SET, FIELD_INCRBY };
enum field_overflow { FIELD_WRAP, FIELD_SAT, FIELD_FAIL };
struct field {
    enum field_op op;
    enum field_overflow overflow;
    bool is_signed;
    unsigned bits;
    uint64_t offset; /* in bits */
    int64_t number;  /* of SET and INCRBY */
};

static bool type_parse(struct exec *x, struct kv_slice text, struct field *f)
{
    int64_t bits;
    if (text.size >= 2 && (text.data[0] == 'i' || text.data[0] == 'u') &&
        kv_parse_i64(kv_slice(text.data + 1, text.size - 1), &bits) && bits >= 1 &&
        bits <= (text.data[0] == 'i' ? 64 : 63)) {
        f->is_signed = text.data[0] == 'i';
        f->bits = (unsigned)bits;
        return true;
    }
    return exec_refuse(x, KV_BAD_ARGUMENT,
                       "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not "
                       "supported but i64 is.");
}

static bool overflow_parse(struct exec *x, struct kv_slice word, enum field_overflow *out)
{
    if (exec_word(word, "WRAP"))
        *out = FIELD_WRAP;
    else if (exec_word(word, "SAT"))
        *out = FIELD_SAT;
    else if (exec_word(word, "FAIL"))
        *out = FIELD_FAIL;
    else
        return exec_refuse(x, KV_BAD_ARGUMENT, "ERR Invalid OVERFLOW type specified");
    return true;
}

/* One operation, or an OVERFLOW for those behind it; *used: arguments taken. */
static bool field_parse(struct exec *x, const struct kv_slice *a, uint32_t n, struct field *f,
                        uint32_t *used)
{
    if (exec_word(a[0], "OVERFLOW") && n >= 2) {
        *used = 2;
        return overflow_parse(x, a[1], &f->overflow);
    }
    if (exec_word(a[0], "GET") && n >= 3)
        f->op = FIELD_GET;
    else if (exec_word(a[0], "SET") && n >= 4)
        f->op = FIELD_SET;
    else if (exec_word(a[0], "INCRBY") && n >= 4)
        f->op = FIELD_INCRBY;
    else
        return exec_refuse_syntax(x);
    *used = f->op == FIELD_GET ? 3 : 4;
    return type_parse(x, a[1], f) && exec_bit_offset(x, a[2], f->bits, &f->offset) &&
           (f->op == FIELD_GET || exec_integer(x, a[3], &f->number));
}

static uint64_t bits_read(const uint8_t *bytes, size_t size, uint64_t offset, unsigned bits)
{
    uint64_t value = 0;
    for (uint64_t i = offset; i < offset + bits; i++) {
        bool is_set = i >> 3 < size && (bytes[i >> 3] & (0x80u >> (i & 7))) != 0;
        value = value << 1 | is_set;
    }
    return value;
}

static void bits_write(uint8_t *bytes, uint64_t offset, unsigned bits, uint64_t value)
{
    assert(bytes != NULL); /* a field that writes made room */
    for (unsigned i = 0; i < bits; i++) {
        uint8_t mask = (uint8_t)(0x80u >> ((offset + i) & 7));
        uint8_t *byte = &bytes[(offset + i) >> 3];
        *byte = (uint8_t)(value >> (bits - 1 - i) & 1 ? *byte | mask : *byte & ~mask);
    }
}

static int64_t sign_extend(uint64_t raw, unsigned bits)
{
    return (int64_t)(raw << (64 - bits)) >> (64 - bits);
}

/* base + delta within the field; false: it does not fit, and *out wrapped or saturated. Both
 * are exact in 128 bits. */
static bool field_add(const struct field *f, wide base, int64_t delta, uint64_t *out)
{
    wide sum = base + delta;
    wide one = 1;
    wide max = (one << (f->is_signed ? f->bits - 1 : f->bits)) - 1;
    wide min = f->is_signed ? -max - 1 : 0;
    *out = (uint64_t)sum;
    if (sum >= min && sum <= max) return true;
    if (f->overflow == FIELD_SAT) *out = (uint64_t)(sum > max ? max : min);
    return false;
}

/* SET of an unsigned field reads its number as unsigned, so -1 is too large, not too small. */
static wide field_set_base(const struct field *f)
{
    return f->is_signed ? (wide)f->number : (wide)(uint64_t)f->number;
}

enum field_outcome { FIELD_UNWRITTEN, FIELD_SAME, FIELD_CHANGED };

static enum field_outcome field_run(struct exec *x, const struct field *f, uint8_t *bytes, size_t size)
{
    uint64_t raw = bits_read(bytes, size, f->offset, f->bits);
    int64_t old = f->is_signed ? sign_extend(raw, f->bits) : (int64_t)raw;
    if (f->op == FIELD_GET) {
        resp_put_integer(x->reply, old);
        return FIELD_UNWRITTEN;
    }
    uint64_t updated;
    bool fits = f->op == FIELD_SET ? field_add(f, field_set_base(f), 0, &updated)
                                   : field_add(f, old, f->number, &updated);
    if (!fits && f->overflow == FIELD_FAIL) {
        resp_put_null(x->reply);
        return FIELD_UNWRITTEN;
    }
    bits_write(bytes, f->offset, f->bits, updated);
    updated = bits_read(bytes, size, f->offset, f->bits);
    int64_t now = f->is_signed ? sign_extend(updated, f->bits) : (int64_t)updated;
    resp_put_integer(x->reply, f->op == FIELD_SET ? old : now);
    return now == old ? FIELD_SAME : FIELD_CHANGED;
}

/* ---- the bytes that fields touch ---- */

enum { WINDOW_GAP_BYTES = 128 }; /* fields that lie closer together are read together */

struct window {
    size_t from, end;
    size_t write_end; /* 0: no field in it writes */
    uint8_t *bytes;
};

struct windows {
    struct window *at; /* ascending and disjoint, after windows_merge() */
    size_t count;
};

static int window_order(const void *a, const void *b)
{
    size_t first = ((const struct window *)a)->from, second = ((const struct window *)b)->from;
    return (first > second) - (first < second);
}

static size_t larger(size_t a, size_t b)
{
    return a > b ? a : b;
}

/* Below ENTRY_LONG_STRINGS one window spans all fields. */
static void windows_merge(const struct exec *x, struct windows *w)
{
    size_t count = 0;
    qsort(w->at, w->count, sizeof *w->at, window_order);
    for (size_t i = 0; i < w->count; i++) {
        struct window *last = count > 0 ? &w->at[count - 1] : NULL;
        if (last == NULL || (entry_has(x, ENTRY_LONG_STRINGS) && w->at[i].from > last->end + WINDOW_GAP_BYTES)) {
            w->at[count++] = w->at[i];
            continue;
        }
        last->end = larger(last->end, w->at[i].end);
        last->write_end = larger(last->write_end, w->at[i].write_end);
    }
    w->count = count;
}

/* Reads each window, as far as the string reaches once it has `size` bytes. */
static bool windows_read(struct exec *x, const struct exec_entry *e, struct windows *w, size_t size)
{
    for (struct window *at = w->at; at < w->at + w->count; at++) {
        if (at->end > size) at->end = larger(size, at->from);
        at->bytes = upkeep_alloc(x, at->end - at->from + 1);
        if (at->end - at->from > WINDOW_GAP_BYTES) string_expect(x, e, at->from, at->end - at->from);
        if (at->bytes == NULL || !string_read(x, e, at->from, at->end - at->from, at->bytes)) return false;
    }
    return true;
}

static const struct window *window_of(const struct windows *w, size_t byte)
{
    size_t low = 0;
    for (size_t high = w->count; high - low > 1;) {
        size_t middle = low + (high - low) / 2;
        if (w->at[middle].from <= byte) low = middle;
        else high = middle;
    }
    return &w->at[low];
}

static void windows_write(struct exec *x, struct exec_entry *e, const struct windows *w)
{
    struct string_edit *edits = upkeep_alloc(x, w->count * sizeof *edits);
    size_t count = 0;
    if (edits == NULL) return;
    for (const struct window *at = w->at; at < w->at + w->count; at++)
        if (at->write_end > 0)
            edits[count++] = (struct string_edit){at->from, kv_slice(at->bytes, at->write_end - at->from)};
    string_edit(x, e, edits, count, VALUE_FLAG_RAW);
}

/* ---- commands ---- */

/* Checks all syntax, and gives each field a window. *write_end is where the last written field ends; 0: none writes. */
static bool fields_parse(struct exec *x, const struct kv_slice *a, uint32_t n, struct windows *w, size_t *write_end)
{
    struct field f = {.overflow = FIELD_WRAP};
    *w = (struct windows){.at = x->probing ? NULL : upkeep_alloc(x, (n / 3 + 1) * sizeof *w->at)};
    if (!exec_is_running(x)) return false;
    for (uint32_t i = 0, used = 0; i < n; i += used) {
        if (!field_parse(x, a + i, n - i, &f, &used)) return false;
        if (used == 2) continue;
        size_t end = (f.offset + f.bits + 7) >> 3;
        if (w->at != NULL)
            w->at[w->count++] = (struct window){f.offset >> 3, end, .write_end = f.op == FIELD_GET ? 0 : end};
        if (f.op != FIELD_GET) *write_end = larger(*write_end, end);
    }
    return true;
}

static void bitfield(struct exec *x, const struct kv_slice *a, uint32_t n, bool is_read_only)
{
    struct windows w;
    struct exec_entry e;
    size_t write_end = 0;
    if (!fields_parse(x, a + 1, n - 1, &w, &write_end)) return;
    if (write_end > 0 && is_read_only) {
        exec_refuse(x, KV_BAD_ARGUMENT, "ERR BITFIELD_RO only supports the GET subcommand");
        return;
    }
    if (!string_fits(x, write_end) || !string_open_part(x, a[0], &e)) return;
    size_t field_count = w.count;
    bool has_grown = !e.live || write_end > string_size(&e), has_changed = false;
    windows_merge(x, &w);
    if (!windows_read(x, &e, &w, larger(write_end, string_size(&e)))) return;
    resp_put_array(x->reply, field_count);
    struct field f = {.overflow = FIELD_WRAP};
    for (uint32_t i = 1, used = 0; i < n; i += used) {
        if (!field_parse(x, a + i, n - i, &f, &used)) return;
        if (used == 2) continue;
        const struct window *at = window_of(&w, f.offset >> 3);
        f.offset -= 8 * (uint64_t)at->from;
        enum field_outcome outcome = field_run(x, &f, at->bytes, at->end - at->from);
        has_changed |= outcome == FIELD_CHANGED || (outcome == FIELD_SAME && has_grown);
    }
    bool is_spared =
        !has_changed && !has_grown && (e.value.flags & VALUE_FLAG_RAW) != 0 && entry_has(x, ENTRY_UNCHANGED_FIELDS);
    if (write_end > 0 && !is_spared) windows_write(x, &e, &w);
    if (!has_changed) events_mark(x, &e.key, EVENT_MARK_UNCHANGED);
}

void exec_bitfield(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    bitfield(x, a, n, false);
}

void exec_bitfield_ro(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    bitfield(x, a, n, true);
}
