#include "server/commands/rdb/packed.h"

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/commands/rdb/format.h"

enum { LONG_HEAD_BYTES = 5 }; /* of a listpack's string of 4,096 bytes or more */

/* If the bytes are not there, the result is empty and the container malformed. */
static struct kv_slice take(struct packed *p, uint64_t size)
{
    if (size > p->rest.size) p->is_malformed = true;
    if (p->is_malformed || size == 0) return kv_slice("", 0);
    struct kv_slice taken = kv_slice(p->rest.data, size);
    p->rest = kv_slice(p->rest.data + size, p->rest.size - size);
    return taken;
}

static uint64_t little_endian(struct kv_slice bytes)
{
    uint64_t number = 0;
    for (size_t i = bytes.size; i > 0; i--) number = number << 8 | bytes.data[i - 1];
    return number;
}

static uint64_t take_unsigned(struct packed *p, size_t size)
{
    return little_endian(take(p, size));
}

int64_t packed_signed(struct kv_slice bytes)
{
    if (bytes.size == 0) return 0;
    uint64_t sign = UINT64_C(1) << (8 * bytes.size - 1);
    return (int64_t)((little_endian(bytes) ^ sign) - sign);
}

void packed_open(struct packed *p, enum packed_kind kind, struct kv_slice bytes)
{
    *p = (struct packed){.kind = kind, .rest = bytes, .count_stated = UINT64_MAX};
    switch (kind) {
    case PACKED_LISTPACK:
    case PACKED_ZIPLIST:
        if (take_unsigned(p, 4) != bytes.size) p->is_malformed = true;
        if (kind == PACKED_ZIPLIST) (void)take(p, 4); /* where the last element is */
        p->count_stated = take_unsigned(p, 2);
        if (p->count_stated == PACKED_COUNT_UNKNOWN) p->count_stated = UINT64_MAX;
        break;
    case PACKED_INTSET:
        p->width = take_unsigned(p, 4);
        p->count_stated = take_unsigned(p, 4);
        if (p->width != 2 && p->width != 4 && p->width != 8) p->is_malformed = true;
        return;
    case PACKED_ZIPMAP: (void)take(p, 1); break;
    }
    if (p->rest.size == 0 || p->rest.data[p->rest.size - 1] != PACKED_END) p->is_malformed = true;
    else p->rest.size--;
}

static void set_number(struct packed_value *v, int64_t number)
{
    v->is_number = true;
    v->number = number;
}

/* A listpack element ends in its own size, seven bits a byte. Redis moves to the next width one value early. */
static size_t back_length_bytes(size_t size)
{
    if (size < 128) return 1;
    size_t bytes = 2;
    while (bytes < 5 && size >= ((size_t)1 << (7 * bytes)) - 1) bytes++;
    return bytes;
}

static bool may_be_compact(size_t size)
{
    size_t width = back_length_bytes(size);
    return width > 2 && size == ((size_t)1 << (7 * (width - 1))) - 1;
}

bool listpack_has_two_forms(size_t string_bytes)
{
    return may_be_compact(LONG_HEAD_BYTES + string_bytes);
}

static void listpack_next(struct packed *p, struct packed_value *v)
{
    static const uint8_t widths[] = {2, 3, 4, 8};
    size_t before = p->rest.size;
    uint64_t tag = take_unsigned(p, 1);
    if (tag < 0x80) set_number(v, (int64_t)tag);
    else if (tag < 0xc0) v->bytes = take(p, tag & 0x3f);
    else if (tag < 0xe0) set_number(v, (int64_t)(((tag & 0x1f) << 8 | take_unsigned(p, 1)) ^ 0x1000) - 0x1000);
    else if (tag < 0xf0) v->bytes = take(p, (tag & 0x0f) << 8 | take_unsigned(p, 1));
    else if (tag == 0xf0) v->bytes = take(p, take_unsigned(p, 4));
    else if (tag <= 0xf4) set_number(v, packed_signed(take(p, widths[tag - 0xf1])));
    else p->is_malformed = true;
    /* At the sizes where the width changes early, some versions write the shorter form: it has no leading zero. */
    size_t size = before - p->rest.size, width = back_length_bytes(size);
    if (may_be_compact(size) && p->rest.size > 0 && p->rest.data[0] != 0) width--;
    (void)take(p, width);
}

static void ziplist_next(struct packed *p, struct packed_value *v)
{
    if (take_unsigned(p, 1) == 0xfe) (void)take(p, 4); /* the size of the element before */
    uint64_t tag = take_unsigned(p, 1);
    if (tag < 0x40) v->bytes = take(p, tag);
    else if (tag < 0x80) v->bytes = take(p, (tag & 0x3f) << 8 | take_unsigned(p, 1));
    else if (tag < 0xc0) v->bytes = take(p, __builtin_bswap32((uint32_t)take_unsigned(p, 4)));
    else if (tag == 0xc0) set_number(v, packed_signed(take(p, 2)));
    else if (tag == 0xd0) set_number(v, packed_signed(take(p, 4)));
    else if (tag == 0xe0) set_number(v, packed_signed(take(p, 8)));
    else if (tag == 0xf0) set_number(v, packed_signed(take(p, 3)));
    else if (tag == 0xfe) set_number(v, packed_signed(take(p, 1)));
    else if (tag > 0xf0 && tag < 0xfe) set_number(v, (int64_t)tag - 0xf1);
    else p->is_malformed = true;
}

static void zipmap_next(struct packed *p, struct packed_value *v)
{
    uint64_t size = take_unsigned(p, 1);
    if (size == 0xfe) size = take_unsigned(p, 4);
    uint64_t padding = p->count % 2 == 1 ? take_unsigned(p, 1) : 0; /* only values have some */
    v->bytes = take(p, size);
    (void)take(p, padding);
}

bool packed_next(struct packed *p, struct packed_value *out)
{
    *out = (struct packed_value){0};
    if (p->rest.size == 0 && p->count_stated != UINT64_MAX && p->count != p->count_stated) p->is_malformed = true;
    if (p->rest.size == 0 || p->is_malformed) return false;
    switch (p->kind) {
    case PACKED_LISTPACK: listpack_next(p, out); break;
    case PACKED_ZIPLIST: ziplist_next(p, out); break;
    case PACKED_INTSET: set_number(out, packed_signed(take(p, p->width))); break;
    case PACKED_ZIPMAP: zipmap_next(p, out); break;
    }
    p->count++;
    return !p->is_malformed;
}

struct kv_slice packed_text(struct packed_value *v)
{
    return v->is_number ? kv_slice(v->digits, kv_format_i64(v->number, v->digits)) : v->bytes;
}

static void listpack_put(struct kv_buf *out, struct kv_slice head, struct kv_slice body, bool is_compact)
{
    size_t size = head.size + body.size, width = back_length_bytes(size) - (is_compact && may_be_compact(size));
    kv_buf_append_slice(out, head);
    kv_buf_append_slice(out, body);
    for (size_t i = 0; i < width; i++)
        kv_buf_append_u8(out, (uint8_t)((size >> (7 * (width - 1 - i)) & 0x7f) | (i > 0 ? 0x80 : 0)));
}

void listpack_put_number(struct kv_buf *out, int64_t number)
{
    uint8_t head[9] = {(uint8_t)number};
    size_t size = 1;
    if (number < 0 || number > INT8_MAX) {
        bool is_short = number >= INT16_MIN && number <= INT16_MAX;
        head[0] = is_short ? 0xf1 : 0xf4;
        le64_put(head + 1, (uint64_t)number);
        size += is_short ? 2 : 8;
    }
    listpack_put(out, kv_slice(head, size), kv_slice(NULL, 0), false);
}

void listpack_put_bytes(struct kv_buf *out, struct kv_slice bytes, bool is_compact)
{
    uint8_t head[LONG_HEAD_BYTES] = {(uint8_t)(0x80 | bytes.size)};
    size_t size = 1;
    if (bytes.size >= 4096) {
        head[0] = 0xf0;
        le32_put(head + 1, (uint32_t)bytes.size);
        size = LONG_HEAD_BYTES;
    } else if (bytes.size >= 64) {
        be16_put(head, (uint16_t)(0xe000 | bytes.size));
        size = 2;
    }
    listpack_put(out, kv_slice(head, size), bytes, is_compact);
}
