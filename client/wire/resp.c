/* A reader that never recurses: an aggregate is a header, its elements are the
 * next values, and whoever needs the nesting counts. Nothing is copied. */
#include "client/wire/resp.h"

#include "client/base/text.h"

#include <assert.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    LINE_BYTES_MAX = 64 << 10, /* statuses, errors, big numbers */
    NUMBER_BYTES_MAX = 21,     /* sign and 20 digits */
    ERROR_BYTES_MAX = 512
};

/* The line from `at` on, without its CRLF; *end is behind it. */
static enum kv_err resp_line(struct kv_slice in, size_t at, size_t bytes_max, struct kv_slice *line,
                             size_t *end)
{
    assert(at <= in.size);
    size_t left = in.size - at;
    size_t look = left < bytes_max + 1 ? left : bytes_max + 1;
    const uint8_t *from = in.data + at;
    const uint8_t *cr = look == 0 ? NULL : memchr(from, '\r', look);
    if (cr == NULL) {
        if (look > 0 && memchr(from, '\n', look) != NULL) return KV_MALFORMED;
        return left > bytes_max ? KV_TOO_BIG : KV_BUSY;
    }
    size_t size = (size_t)(cr - from);
    if (size > 0 && memchr(from, '\n', size) != NULL) return KV_MALFORMED;
    if (size + 1 == left) return KV_BUSY;
    if (cr[1] != '\n') return KV_MALFORMED;
    *line = kv_slice(from, size);
    *end = at + size + 2;
    return KV_OK;
}

/* The sizes and counts of every command: up to nine digits and CRLF. False: look closely. */
static bool resp_number_short(struct kv_slice in, int64_t *number, size_t *end)
{
    const uint8_t *p = in.data;
    size_t limit = in.size < 12 ? in.size : 12, at = 1;
    int64_t v = 0;
    for (; at < limit && p[at] >= '0' && p[at] <= '9'; at++) v = 10 * v + (p[at] - '0');
    if (at == 1 || at + 1 >= limit || p[at] != '\r' || p[at + 1] != '\n') return false;
    if (p[1] == '0' && at > 2) return false; /* leading zeros */
    *number = v;
    *end = at + 2;
    return true;
}

static enum kv_err resp_number(struct kv_slice in, int64_t *number, size_t *end)
{
    if (resp_number_short(in, number, end)) return KV_OK;
    struct kv_slice line;
    enum kv_err err = resp_line(in, 1, NUMBER_BYTES_MAX, &line, end);
    if (err != KV_OK) return err == KV_TOO_BIG ? KV_MALFORMED : err;
    if (line.size > 1 && line.data[0] == '+' && line.data[1] != '-') {
        line = kv_slice(line.data + 1, line.size - 1);
    }
    return kv_parse_i64(line, number) ? KV_OK : KV_MALFORMED;
}

/* "$<size>\r\n<bytes>\r\n" and its kin. */
static enum kv_err resp_bulk(struct kv_slice in, size_t bytes_max, struct resp_value *v,
                             size_t *end)
{
    int64_t size;
    enum kv_err err = resp_number(in, &size, end);
    if (err != KV_OK) return err;
    if (size == -1 && v->type == RESP_BULK) {
        v->is_null = true;
        return KV_OK;
    }
    if (size < 0) return KV_MALFORMED;
    if ((uint64_t)size > bytes_max) return KV_TOO_BIG;
    size_t left = in.size - *end;
    if (left < (size_t)size || left - (size_t)size < 2) return KV_BUSY;
    const uint8_t *bytes = in.data + *end;
    if (bytes[size] != '\r' || bytes[size + 1] != '\n') return KV_MALFORMED;
    /* Three letters name the format: "txt:", "mkd:". */
    if (v->type == RESP_VERBATIM && (size < 4 || bytes[3] != ':')) return KV_MALFORMED;
    v->text = kv_slice(bytes, (size_t)size);
    *end += (size_t)size + 2;
    return KV_OK;
}

static bool resp_is_reshaped(const struct resp_value *v, struct kv_slice raw)
{
    return (v->type == RESP_ARRAY || v->type == RESP_MAP) && raw.data[1] == '+';
}

static enum kv_err resp_count(struct kv_slice in, struct resp_value *v, size_t *end)
{
    enum kv_err err = resp_number(in, &v->number, end);
    if (err != KV_OK) return err;
    if (v->number == -1 && v->type == RESP_ARRAY) {
        v->is_null = true;
        v->number = 0;
        return KV_OK;
    }
    if (v->number < 0) return KV_MALFORMED;
    bool pairs = v->type == RESP_MAP || v->type == RESP_ATTRIBUTE || resp_is_reshaped(v, in);
    return v->number > (pairs ? RESP_COUNT_MAX / 2 : RESP_COUNT_MAX) ? KV_TOO_BIG : KV_OK;
}

static size_t resp_digits(struct kv_slice s, size_t at)
{
    size_t n = 0;
    while (at + n < s.size && s.data[at + n] >= '0' && s.data[at + n] <= '9') n++;
    return n;
}

static bool resp_is_bignum(struct kv_slice s)
{
    size_t sign = s.size > 0 && (s.data[0] == '-' || s.data[0] == '+');
    size_t digits = resp_digits(s, sign);
    return digits > 0 && sign + digits == s.size;
}

static bool resp_is_double(struct kv_slice s)
{
    if (kv_slice_eq(s, kv_str("inf")) || kv_slice_eq(s, kv_str("-inf"))) return true;
    if (kv_slice_eq(s, kv_str("nan"))) return true;
    size_t at = s.size > 0 && (s.data[0] == '-' || s.data[0] == '+');
    size_t digits = resp_digits(s, at);
    if (digits == 0) return false;
    at += digits;
    if (at < s.size && s.data[at] == '.') {
        digits = resp_digits(s, ++at);
        if (digits == 0) return false;
        at += digits;
    }
    if (at < s.size && (s.data[at] == 'e' || s.data[at] == 'E')) {
        at++;
        if (at < s.size && (s.data[at] == '-' || s.data[at] == '+')) at++;
        digits = resp_digits(s, at);
        if (digits == 0) return false;
        at += digits;
    }
    return at == s.size;
}

/* The types that are one line. */
static enum kv_err resp_simple(struct kv_slice in, struct resp_value *v, size_t *end)
{
    enum kv_err err = resp_line(in, 1, LINE_BYTES_MAX, &v->text, end);
    if (err != KV_OK) return err;
    bool legal = true;
    if (v->type == RESP_NULL) {
        legal = v->text.size == 0;
        v->is_null = true;
    } else if (v->type == RESP_BOOL) {
        legal = v->text.size == 1 && (v->text.data[0] == 't' || v->text.data[0] == 'f');
        v->number = legal && v->text.data[0] == 't';
    } else if (v->type == RESP_DOUBLE) {
        legal = resp_is_double(v->text);
    } else if (v->type == RESP_BIGNUM) {
        legal = resp_is_bignum(v->text);
    }
    return legal ? KV_OK : KV_MALFORMED;
}

enum kv_err resp_next(struct kv_slice *in, size_t bulk_bytes_max, struct resp_value *out)
{
    if (in->size == 0) return KV_BUSY;
    struct resp_value v = {.type = (enum resp_type)in->data[0]};
    size_t end = 0;
    enum kv_err err = KV_MALFORMED;
    switch (in->data[0]) {
    case RESP_BULK:
    case RESP_BULK_ERROR:
    case RESP_VERBATIM: err = resp_bulk(*in, bulk_bytes_max, &v, &end); break;
    case RESP_ARRAY:
    case RESP_MAP:
    case RESP_SET:
    case RESP_PUSH:
    case RESP_ATTRIBUTE: err = resp_count(*in, &v, &end); break;
    case RESP_INTEGER: err = resp_number(*in, &v.number, &end); break;
    case RESP_STATUS:
    case RESP_ERROR:
    case RESP_NULL:
    case RESP_BOOL:
    case RESP_DOUBLE:
    case RESP_BIGNUM: err = resp_simple(*in, &v, &end); break;
    default: break; /* a byte from outside, not an enum value */
    }
    if (err != KV_OK) return err;
    assert(end > 0 && end <= in->size);
    *in = kv_slice(in->data + end, in->size - end);
    *out = v;
    return KV_OK;
}

/* "<type><number>\r\n" into `p`, which has room for NUMBER_BYTES_MAX + 3. */
static size_t resp_header(uint8_t *p, enum resp_type type, int64_t number)
{
    size_t size = kv_format_i64(number, (char *)p + 1);
    p[0] = (uint8_t)type;
    p[size + 1] = '\r';
    p[size + 2] = '\n';
    return size + 3;
}

static void resp_put_number(struct kv_buf *b, enum resp_type type, int64_t number)
{
    uint8_t *p = kv_buf_reserve(b, NUMBER_BYTES_MAX + 3);
    if (p != NULL) kv_buf_commit(b, resp_header(p, type, number));
}

void resp_put_status(struct kv_buf *b, const char *text)
{
    kv_buf_append_u8(b, RESP_STATUS);
    kv_buf_append_text(b, text);
    kv_buf_append(b, "\r\n", 2);
}

/* A line break inside would let a key or a value forge the next reply. */
static void resp_put_error_line(struct kv_buf *b, struct kv_slice text)
{
    if (text.size > LINE_BYTES_MAX) text.size = LINE_BYTES_MAX;
    uint8_t *p = kv_buf_reserve(b, text.size + 3);
    if (p == NULL) return;
    *p++ = RESP_ERROR;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];
        *p++ = c == '\r' || c == '\n' ? ' ' : c;
    }
    memcpy(p, "\r\n", 2);
    kv_buf_commit(b, text.size + 3);
}

void resp_put_error(struct kv_buf *b, const char *format, ...)
{
    char text[ERROR_BYTES_MAX];
    va_list args;
    va_start(args, format);
    int size = vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (size < 0) {
        b->failed = true;
        return;
    }
    if ((size_t)size >= sizeof text) size = sizeof text - 1;
    resp_put_error_line(b, kv_slice(text, (size_t)size));
}

void resp_put_integer(struct kv_buf *b, int64_t v)
{
    resp_put_number(b, RESP_INTEGER, v);
}

void resp_put_bulk(struct kv_buf *b, struct kv_slice s)
{
    assert(s.size <= SIZE_MAX / 2);
    uint8_t *p = kv_buf_reserve(b, NUMBER_BYTES_MAX + 5 + s.size);
    if (p == NULL) return;
    size_t header = resp_header(p, RESP_BULK, (int64_t)s.size);
    if (s.size > 0) memcpy(p + header, s.data, s.size);
    memcpy(p + header + s.size, "\r\n", 2);
    kv_buf_commit(b, header + s.size + 2);
}

void resp_put_null(struct kv_buf *b)
{
    kv_buf_append(b, "_\r\n", 3);
}

void resp_put_array(struct kv_buf *b, size_t count)
{
    assert(count <= RESP_COUNT_MAX);
    resp_put_number(b, RESP_ARRAY, (int64_t)count);
}

void resp_put_map(struct kv_buf *b, size_t pairs)
{
    assert(pairs <= RESP_COUNT_MAX / 2);
    resp_put_number(b, RESP_MAP, (int64_t)pairs);
}

void resp_put_set(struct kv_buf *b, size_t count)
{
    assert(count <= RESP_COUNT_MAX);
    resp_put_number(b, RESP_SET, (int64_t)count);
}

struct decimal { /* digits times ten to the exponent */
    int64_t digits;
    int exponent;
};

static bool reads_as(struct decimal d, double v)
{
    char text[2 * RESP_DOUBLE_BYTES];
    size_t size = kv_format_i64(d.digits, text);
    text[size++] = 'e';
    text[size + kv_format_i64(d.exponent, text + size)] = '\0';
    return strtod(text, NULL) == v;
}

__extension__ typedef unsigned __int128 wide;

/* A positive number, rounded to 17 digits. If `gap` is not 0, the number is exactly scaled / 2^shift in units of the
 * last digit, and the next double lies gap / 2^shift above it. */
struct rounded {
    struct decimal d;
    wide scaled, gap;
    int shift;
};

/* False: 128 bits do not hold it. */
static bool round_in_integers(double v, struct rounded *out)
{
    const uint64_t hidden_bit = UINT64_C(1) << 52, digits_end = UINT64_C(100000000000000000);
    if (v < 1e-12 || v >= 1e15) return false;
    uint64_t bits;
    memcpy(&bits, &v, sizeof bits);
    uint64_t mantissa = bits % hidden_bit + hidden_bit;
    int binary = (int)(bits >> 52) - 1023;
    /* 1233 / 4096 is about log10(2), so this many decimals give 17 or 18 digits. */
    for (int decimals = 16 - (binary + 4096) * 1233 / 4096 + 1233;; decimals--) {
        wide gap = 1;
        for (uint64_t rest = (uint64_t)decimals, square = 5; rest > 0; rest /= 2, square *= square)
            if (rest % 2 == 1) gap *= square;
        int shift = 52 - binary - decimals;
        wide scaled = mantissa * gap, half = (wide)1 << (shift - 1);
        uint64_t digits = (uint64_t)(scaled >> shift);
        if (digits >= digits_end) continue;
        digits += (scaled & (2 * half - 1)) + digits % 2 > half; /* ties to even */
        *out = (struct rounded){{(int64_t)digits, -decimals}, scaled, gap, shift};
        return true;
    }
}

static struct rounded round_by_printf(double v)
{
    char text[RESP_DOUBLE_BYTES];
    (void)snprintf(text, sizeof text, "%.16e", v);
    struct decimal d = {0};
    const char *at = text;
    for (; *at != 'e'; at++)
        if (*at >= '0' && *at <= '9') d.digits = d.digits * 10 + (*at - '0');
    d.exponent = (int)strtol(at + 1, NULL, 10) - 16;
    return (struct rounded){.d = d};
}

/* Whether other digits in the same places read back as the number. */
static bool is_as_good(const struct rounded *r, int64_t digits, double v)
{
    if (r->gap == 0) return reads_as((struct decimal){digits, r->d.exponent}, v);
    wide other = (wide)digits << r->shift;
    if (other >= r->scaled) return 2 * (other - r->scaled) < r->gap; /* a gap is odd, so there is no tie */
    bool is_power_of_two = r->scaled == r->gap << 52;                /* the gap below it is half as wide */
    return (is_power_of_two ? 4 : 2) * (r->scaled - other) < r->gap;
}

/* Of a positive number: the first of 15, 16 and 17 digits that reads back as it, without trailing zeros. */
static struct decimal decimal_of(double v)
{
    enum { HALF_GAP_MAX = 12 }; /* between neighbouring doubles, in units of the 17th digit */
    struct rounded r;
    if (!round_in_integers(v, &r)) r = round_by_printf(v);
    struct decimal d = r.d;
    const int64_t shorter[] = {(d.digits + 50) / 100 * 100, (d.digits + 5) / 10 * 10};
    for (size_t i = 0; i < 2; i++) {
        if (llabs(shorter[i] - d.digits) > HALF_GAP_MAX || !is_as_good(&r, shorter[i], v)) continue;
        d.digits = shorter[i];
        break;
    }
    for (; d.digits % 10000 == 0; d.digits /= 10000) d.exponent += 4;
    for (; d.digits % 10 == 0; d.digits /= 10) d.exponent++;
    return d;
}

struct kv_slice resp_format_double(double v, char text[RESP_DOUBLE_BYTES])
{
    if (v == 0) return kv_str(signbit(v) ? "-0" : "0");
    if (fabs(v) <= 0x1p62 && v == (double)(int64_t)v) return kv_slice(text, kv_format_i64((int64_t)v, text));
    if (isinf(v)) return kv_str(v > 0 ? "inf" : "-inf");
    if (isnan(v)) return kv_str("nan");
    struct decimal d = decimal_of(fabs(v));
    char digits[21], *at = text;
    int count = (int)kv_format_i64(d.digits, digits), whole = count + d.exponent;
    bool is_scientific = d.exponent >= 8 || (d.exponent <= -7 && abs(whole - 1) >= 4);
    int point = is_scientific ? 1 : whole; /* digits before it; zeros fill the places outside `digits` */
    if (v < 0) *at++ = '-';
    for (int i = point > 0 ? 0 : point - 1; i < count || i < point; i++) {
        if (i == point) *at++ = '.';
        *at++ = (char)(i >= 0 && i < count ? digits[i] : '0');
    }
    if (is_scientific) at += snprintf(at, sizeof "e+308", "e%+d", (whole - 1) % 1000);
    return kv_slice(text, (size_t)(at - text));
}

void resp_put_double(struct kv_buf *b, double v)
{
    char text[RESP_DOUBLE_BYTES];
    kv_buf_append_u8(b, RESP_DOUBLE);
    kv_buf_append_slice(b, resp_format_double(v, text));
    kv_buf_append(b, "\r\n", 2);
}

void resp_put_bignum(struct kv_buf *b, struct kv_slice text)
{
    if (text.size > LINE_BYTES_MAX || !resp_is_bignum(text)) {
        resp_put_bulk(b, text);
        return;
    }
    kv_buf_append_u8(b, RESP_BIGNUM);
    kv_buf_append_slice(b, text);
    kv_buf_append(b, "\r\n", 2);
}

void resp_put_verbatim(struct kv_buf *b, const struct kv_buf *text)
{
    kv_buf_printf(b, "=%zu\r\ntxt:", strlen("txt:") + text->size);
    kv_buf_append_slice(b, kv_buf_slice(text));
    kv_buf_append(b, "\r\n", 2);
    b->failed |= text->failed;
}

void resp_put_null_array(struct kv_buf *b)
{
    kv_buf_append(b, "*-1\r\n", 5);
}

static void resp_insert(struct kv_buf *b, size_t at, const void *bytes, size_t size)
{
    assert(at <= b->size);
    if (size == 0 || kv_buf_reserve(b, size) == NULL) return;
    uint8_t *values = b->data + b->start + at;
    memmove(values + size, values, b->size - at);
    memcpy(values, bytes, size);
    kv_buf_commit(b, size);
}

void resp_insert_bulk(struct kv_buf *b, size_t at, struct kv_slice s)
{
    uint8_t header[NUMBER_BYTES_MAX + 3];
    resp_insert(b, at, "\r\n", 2);
    resp_insert(b, at, s.data, s.size);
    resp_insert(b, at, header, resp_header(header, RESP_BULK, (int64_t)s.size));
}

void resp_insert_header(struct kv_buf *b, size_t at, enum resp_shape shape, size_t count)
{
    assert(count <= RESP_COUNT_MAX / 2);
    uint8_t header[NUMBER_BYTES_MAX + 4] = {shape == RESP_SHAPE_PAIRED_MAP ? RESP_MAP : RESP_ARRAY};
    size_t size = shape == RESP_SHAPE_ARRAY ? resp_header(header, RESP_ARRAY, (int64_t)count)
                                            : 1 + resp_header(header + 1, (enum resp_type)'+', (int64_t)count);
    resp_insert(b, at, header, size);
}

void resp_put_header(struct kv_buf *b, enum resp_shape shape, size_t count)
{
    resp_insert_header(b, b->size, shape, count);
}

/* How many values follow as the aggregate's own. */
static uint64_t resp_children(const struct resp_value *v)
{
    switch (v->type) {
    case RESP_ARRAY:
    case RESP_SET:
    case RESP_PUSH: return (uint64_t)v->number;
    case RESP_MAP:
    case RESP_ATTRIBUTE: return 2 * (uint64_t)v->number;
    case RESP_STATUS:
    case RESP_ERROR:
    case RESP_INTEGER:
    case RESP_BULK:
    case RESP_NULL:
    case RESP_BOOL:
    case RESP_DOUBLE:
    case RESP_BIGNUM:
    case RESP_BULK_ERROR:
    case RESP_VERBATIM: return 0;
    }
    return 0;
}

/* `raw` is the value as it stood in the input. */
static void resp_put_as_resp2(struct kv_buf *b, const struct resp_value *v, struct kv_slice raw)
{
    switch (v->type) {
    case RESP_STATUS:
    case RESP_ERROR:
    case RESP_INTEGER:
    case RESP_BULK:
    case RESP_ARRAY: kv_buf_append_slice(b, raw); break;
    case RESP_NULL: kv_buf_append(b, "$-1\r\n", 5); break;
    case RESP_BOOL: resp_put_integer(b, v->number); break;
    case RESP_DOUBLE:
    case RESP_BIGNUM: resp_put_bulk(b, v->text); break;
    case RESP_BULK_ERROR: resp_put_error_line(b, v->text); break;
    case RESP_VERBATIM: resp_put_bulk(b, kv_slice(v->text.data + 4, v->text.size - 4)); break;
    case RESP_SET:
    case RESP_PUSH:
    case RESP_MAP: resp_put_number(b, RESP_ARRAY, (int64_t)resp_children(v)); break;
    case RESP_ATTRIBUTE: break; /* RESP2 has no place for it; the caller skips its pairs */
    }
}

/* Most of a long reply is bulk strings, which both protocols spell alike. Takes up to `count_max` off the front, and
 * returns how many. */
static uint64_t resp_skip_bulks(struct kv_slice *in, uint64_t count_max)
{
    struct kv_slice rest = *in;
    uint64_t count = 0;
    int64_t size;
    for (size_t end; count < count_max && rest.size > 0 && rest.data[0] == RESP_BULK; count++) {
        if (!resp_number_short(rest, &size, &end) || (end += (size_t)size + 2) > rest.size) break;
        if (rest.data[end - 2] != '\r' || rest.data[end - 1] != '\n') break;
        rest = kv_slice(rest.data + end, rest.size - end);
    }
    *in = rest;
    return count;
}

void resp_to_resp3(struct kv_slice value, struct kv_buf *out)
{
    struct kv_slice plain = value; /* begins at what has not been appended */
    struct resp_value v;
    for (;;) {
        (void)resp_skip_bulks(&value, UINT64_MAX);
        struct kv_slice before = value;
        if (resp_next(&value, SIZE_MAX, &v) != KV_OK) break;
        if (!resp_is_reshaped(&v, before) && !(v.type == RESP_ARRAY && v.is_null)) continue;
        kv_buf_append(out, plain.data, plain.size - before.size);
        if (v.is_null) resp_put_null(out);
        else resp_put_number(out, v.type, v.number);
        plain = value;
    }
    kv_buf_append_slice(out, plain);
}

/* The reshaped aggregate that is being converted. They do not nest. */
struct resp_pairs {
    bool is_map;
    uint64_t pairs_left, values_left; /* pairs not yet begun; values, at any depth, of the pair that has begun */
};

/* Writes the headers that reshaping changes. True: nothing more is to be written for this value. */
static bool resp_reshape(struct resp_pairs *p, const struct resp_value *v, struct kv_slice raw, struct kv_buf *out)
{
    if (p->values_left == 0 && p->pairs_left > 0) {
        p->pairs_left--;
        p->values_left = 2;
        if (!p->is_map) return true; /* the pair's own header */
        resp_put_array(out, 2);
    }
    if (p->values_left > 0) {
        p->values_left += resp_children(v);
        p->values_left--;
        return false;
    }
    if (!resp_is_reshaped(v, raw)) return false;
    *p = (struct resp_pairs){.is_map = v->type == RESP_MAP, .pairs_left = (uint64_t)v->number};
    resp_put_number(out, RESP_ARRAY, p->is_map ? v->number : 2 * v->number);
    return true;
}

void resp_to_resp2(struct kv_slice value, struct kv_buf *out)
{
    uint64_t skip = 0; /* values still to drop: they belong to an attribute */
    struct resp_pairs pairs = {0};
    while (value.size > 0) {
        struct kv_slice before = value;
        bool is_in_pairs = pairs.values_left > 0 || pairs.pairs_left > 0;
        uint64_t bulks = skip > 0 ? 0 : resp_skip_bulks(&value, is_in_pairs ? pairs.values_left : UINT64_MAX);
        if (bulks > 0) {
            if (is_in_pairs) pairs.values_left -= bulks;
            kv_buf_append(out, before.data, before.size - value.size);
            continue;
        }
        struct resp_value v;
        if (resp_next(&value, SIZE_MAX, &v) != KV_OK) {
            out->failed = true; /* half a reply is out: only closing is left */
            return;
        }
        if (skip > 0 || v.type == RESP_ATTRIBUTE) {
            /* An attribute stands before an element and does not count as one itself. The sum
             * cannot overflow: at most 2^32 at a time, for at least 4 bytes of input each. */
            skip += resp_children(&v);
            if (v.type != RESP_ATTRIBUTE) skip--;
            continue;
        }
        struct kv_slice raw = kv_slice(before.data, before.size - value.size);
        if (!resp_reshape(&pairs, &v, raw, out)) resp_put_as_resp2(out, &v, raw);
    }
}
