#include "client/base/text.h"

#include <assert.h>
#include <sodium.h>
#include <stdckdint.h>

bool kv_parse_u64(struct kv_slice text, uint64_t *out)
{
    if (text.size == 0 || text.size > 20) return false;
    if (text.data[0] == '0' && text.size > 1) return false;
    uint64_t v = 0;
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < '0' || text.data[i] > '9') return false;
        uint64_t digit = (uint64_t)(text.data[i] - '0');
        if (ckd_mul(&v, v, UINT64_C(10))) return false;
        if (ckd_add(&v, v, digit)) return false;
    }
    *out = v;
    return true;
}

bool kv_parse_i64(struct kv_slice text, int64_t *out)
{
    bool negative = text.size > 0 && text.data[0] == '-';
    if (negative) text = kv_slice(text.data + 1, text.size - 1);
    uint64_t v;
    if (!kv_parse_u64(text, &v)) return false;
    if (negative) {
        if (v == 0 || v > (uint64_t)INT64_MAX + 1) return false;
        *out = v == (uint64_t)INT64_MAX + 1 ? INT64_MIN : -(int64_t)v;
        return true;
    }
    if (v > INT64_MAX) return false;
    *out = (int64_t)v;
    return true;
}

size_t kv_format_i64(int64_t value, char out[21])
{
    uint64_t v = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    size_t size = value < 0 ? 2 : 1;
    for (uint64_t power = 10; v >= power; power *= 10) size++; /* v < 10^19, so it does not overflow */
    out[0] = '-';
    char *at = out + size;
    for (; v >= 100; v /= 100) {
        unsigned pair = (unsigned)(v % 100);
        *--at = (char)('0' + pair % 10);
        *--at = (char)('0' + pair / 10);
    }
    *--at = (char)('0' + v % 10);
    if (v >= 10) *--at = (char)('0' + v / 10);
    return size;
}

struct text_unit {
    const char *name;
    uint64_t factor;
};

/* Moves past "15", "1.5" or "1.5e+06", whose value is *digits * 10^*exponent. Templates write large numbers so. */
static bool take_decimal(const char **text, uint64_t *digits, int *exponent)
{
    static const char decimal[] = "0123456789";
    const char *at = *text + strspn(*text, decimal);
    if (!kv_parse_u64(kv_slice(*text, (size_t)(at - *text)), digits)) return false;
    *exponent = 0;
    if (at[0] == '.' && strspn(at + 1, decimal) > 0)
        for (at++; *at >= '0' && *at <= '9'; at++, --*exponent)
            if (*exponent < -18 || ckd_mul(digits, *digits, 10U) ||
                ckd_add(digits, *digits, (unsigned)(*at - '0')))
                return false;
    if (strncmp(at, "e+", 2) == 0 && strspn(at + 2, decimal) == 2) {
        *exponent += 10 * (at[2] - '0') + at[3] - '0';
        at += 4;
    }
    *text = at;
    return true;
}

/* A number, perhaps a space, and a unit of the table. The result is rounded down, but never to zero. */
static bool text_parse_unit(const char *text, const struct text_unit *units, size_t count,
                            int (*compare)(const char *, const char *), uint64_t *out)
{
    uint64_t v;
    int exponent;
    if (!take_decimal(&text, &v, &exponent)) return false;
    bool is_zero = v == 0;
    if (text[0] == ' ') text++;
    size_t i = 0;
    while (i < count && compare(text, units[i].name) != 0) i++;
    if (i == count || ckd_mul(&v, v, units[i].factor)) return false;
    for (; exponent < 0; exponent++) v /= 10;
    for (; exponent > 0; exponent--)
        if (ckd_mul(&v, v, 10U)) return false;
    if (v > INT64_MAX || (v == 0) != is_zero) return false;
    *out = v;
    return true;
}

bool kv_parse_size(const char *text, uint64_t *bytes)
{
    /* As in redis.conf, a letter alone is a power of 1000, and with a B a power of 1024. */
#define UNITS(letter, decimal, bits)                                                                                   \
    {letter, UINT64_C(decimal)}, {letter "b", UINT64_C(1) << (bits)}, {letter "i", UINT64_C(1) << (bits)},             \
    {                                                                                                                  \
        letter "ib", UINT64_C(1) << (bits)                                                                             \
    }
    static const struct text_unit units[] = {
        {"", 1},
        {"b", 1},
        UNITS("k", 1000, 10),
        UNITS("m", 1000000, 20),
        UNITS("g", 1000000000, 30),
        UNITS("t", 1000000000000, 40),
    };
#undef UNITS
    return text_parse_unit(text, units, sizeof units / sizeof units[0], strcasecmp, bytes);
}

bool kv_parse_duration(const char *text, uint64_t *ns)
{
    static const struct text_unit units[] = {
        {"ns", 1}, {"us", 1000}, {"ms", 1000000}, {"s", UINT64_C(1000000000)},
        {"m", UINT64_C(60) * 1000000000}, {"h", UINT64_C(3600) * 1000000000},
        {"d", UINT64_C(86400) * 1000000000},
    };
    if (strcmp(text, "0") == 0) text = "0s";
    return text_parse_unit(text, units, sizeof units / sizeof units[0], strcmp, ns);
}

/* Skips whole blocks of printable ASCII without quotes and backslashes, which the compiler tests with vector
 * instructions. Returns the position after them, or `at` if it has skipped none. At least one byte of `s` is left. */
static inline size_t skip_plain_blocks(struct kv_slice s, size_t at)
{
    constexpr size_t BLOCK_BYTES = 16;
    assert(at < s.size);
    for (; at % BLOCK_BYTES == 0 && s.size - at > BLOCK_BYTES; at += BLOCK_BYTES) {
        uint8_t has_special = 0;
        for (size_t i = 0; i < BLOCK_BYTES; i++) {
            uint8_t c = s.data[at + i];
            has_special |= (uint8_t)((c < 0x20) | (c >= 0x7F) | (c == '"') | (c == '\\'));
        }
        if (has_special != 0) break;
    }
    return at;
}

/* The Unicode Standard, table 3-7: the second byte's range depends on the first. */
bool kv_utf8_valid(struct kv_slice s)
{
    size_t i = 0;
    while (i < s.size) {
        i = skip_plain_blocks(s, i);
        uint8_t c = s.data[i++];
        if (c < 0x80) continue;
        size_t more;
        uint8_t low = 0x80, high = 0xBF;
        if (c >= 0xC2 && c <= 0xDF) {
            more = 1;
        } else if (c >= 0xE0 && c <= 0xEF) {
            more = 2;
            if (c == 0xE0) low = 0xA0;  /* overlong below */
            if (c == 0xED) high = 0x9F; /* surrogates above */
        } else if (c >= 0xF0 && c <= 0xF4) {
            more = 3;
            if (c == 0xF0) low = 0x90;
            if (c == 0xF4) high = 0x8F; /* U+10FFFF is the last */
        } else {
            return false;
        }
        if (more > s.size - i) return false;
        if (s.data[i] < low || s.data[i] > high) return false;
        for (size_t k = 1; k < more; k++) {
            if (s.data[i + k] < 0x80 || s.data[i + k] > 0xBF) return false;
        }
        i += more;
    }
    return true;
}

size_t kv_control_size(struct kv_slice s)
{
    if (s.size >= 1 && (s.data[0] < 0x20 || s.data[0] == 0x7F)) return 1;
    return s.size >= 2 && s.data[0] == 0xC2 && s.data[1] >= 0x80 && s.data[1] < 0xA0 ? 2 : 0;
}

static void append_what_fits(struct kv_buf *out, const uint8_t *bytes, size_t size)
{
    size_t fits = out->size_max != 0 && size > out->size_max - out->size ? out->size_max - out->size : size;
    kv_buf_append(out, bytes, fits);
    kv_buf_append(out, bytes + fits, size - fits); /* fails the buffer */
}

void kv_escape(struct kv_buf *out, struct kv_slice s, enum kv_escape mode, const char *named)
{
    static const char bytes[] = "\\\"\n\r\t\a\b", letters[] = "\\\"nrtab";
    assert(named[strspn(named, bytes)] == '\0');
    bool keeps_high = mode == KV_ESCAPE_CONTROLS && kv_utf8_valid(s);
    size_t plain = 0; /* start of the run not yet written */
    for (size_t i = 0, control_end = 0; i < s.size; i++) {
        if (mode == KV_ESCAPE_CONTROLS || mode == KV_ESCAPE_NON_ASCII) i = skip_plain_blocks(s, i);
        uint8_t c = s.data[i];
        if (i >= control_end) control_end = i + kv_control_size(kv_slice(s.data + i, s.size - i));
        bool is_named = c != 0 && (c < ' ' || c == '\\' || c == '"') && strchr(named, c) != NULL;
        bool is_hex = i < control_end || (c >= 0x80 && !keeps_high) || mode == KV_ESCAPE_ALL ||
                      (mode == KV_ESCAPE_WORD && (c == ' ' || c == '\\'));
        if (!is_named && !is_hex) continue;
        append_what_fits(out, s.data + plain, i - plain);
        plain = i + 1;
        char text[5] = "\\x";
        if (is_named) text[1] = letters[strchr(bytes, c) - bytes];
        else (void)sodium_bin2hex(text + 2, 3, &c, 1);
        kv_buf_append(out, text, is_named ? 2 : 4);
    }
    if (s.size > plain) append_what_fits(out, s.data + plain, s.size - plain);
}

void kv_json_string(struct kv_buf *out, struct kv_slice s)
{
    kv_buf_append_u8(out, '"');
    size_t plain = 0; /* start of the run not yet written */
    for (size_t i = 0; i < s.size; i++) {
        i = skip_plain_blocks(s, i);
        size_t control = kv_control_size(kv_slice(s.data + i, s.size - i));
        if (control == 0 && s.data[i] != '"' && s.data[i] != '\\') continue;
        if (i > plain) kv_buf_append(out, s.data + plain, i - plain);
        if (control == 2) i++; /* the second byte equals the code point */
        uint8_t c = s.data[i];
        plain = i + 1;
        switch (c) {
        case '"': kv_buf_append_text(out, "\\\""); break;
        case '\\': kv_buf_append_text(out, "\\\\"); break;
        case '\n': kv_buf_append_text(out, "\\n"); break;
        case '\r': kv_buf_append_text(out, "\\r"); break;
        case '\t': kv_buf_append_text(out, "\\t"); break;
        default: kv_buf_printf(out, "\\u%04x", c); break;
        }
    }
    if (s.size > plain) kv_buf_append(out, s.data + plain, s.size - plain);
    kv_buf_append_u8(out, '"');
}

/* libsodium's encoder runs in constant time, and would nearly double the cost of sending a large value as JSON. */
void kv_base64_encode(struct kv_buf *out, struct kv_slice s)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    for (size_t i = 0; i < s.size; i += 3) {
        size_t n = s.size - i < 3 ? s.size - i : 3;
        uint32_t v = (uint32_t)s.data[i] << 16;
        if (n > 1) v |= (uint32_t)s.data[i + 1] << 8;
        if (n > 2) v |= s.data[i + 2];
        char text[4] = {digits[v >> 18], digits[v >> 12 & 63], n > 1 ? digits[v >> 6 & 63] : '=',
                        n > 2 ? digits[v & 63] : '='};
        kv_buf_append(out, text, sizeof text);
    }
}

bool kv_base64_decode(struct kv_buf *out, struct kv_slice text)
{
    if (text.size % 4 != 0) return false;
    if (text.size == 0) return true;
    for (size_t i = 0; i < text.size; i++)
        if (text.data[i] >= 0x80) return false; /* libsodium 1.0.18 takes these for digits */
    size_t size = text.size / 4 * 3;
    uint8_t *to = kv_buf_reserve(out, size);
    if (to == NULL || sodium_base642bin(to, size, (const char *)text.data, text.size, NULL, &size, NULL,
                                        sodium_base64_VARIANT_ORIGINAL) != 0)
        return false;
    kv_buf_commit(out, size);
    return true;
}

void kv_hex_encode(struct kv_buf *out, struct kv_slice s)
{
    char *to = s.size == 0 || s.size >= SIZE_MAX / 2 ? NULL : (char *)kv_buf_reserve(out, 2 * s.size + 1);
    if (to == NULL) return;
    (void)sodium_bin2hex(to, 2 * s.size + 1, s.data, s.size);
    kv_buf_commit(out, 2 * s.size);
}

bool kv_hex_decode(struct kv_slice text, uint8_t *out, size_t size)
{
    if (text.size / 2 != size || text.size % 2 != 0) return false;
    return size == 0 || sodium_hex2bin(out, size, (const char *)text.data, text.size, NULL, NULL, NULL) == 0;
}

bool kv_no_break_space_at(struct kv_slice text)
{
    return (text.size >= 2 && memcmp(text.data, "\xC2\xA0", 2) == 0) ||
           (text.size >= 3 && memcmp(text.data, "\xE2\x80\xAF", 3) == 0);
}

bool kv_no_break_space_in(struct kv_slice text)
{
    for (size_t i = 0; i < text.size; i++)
        if (kv_no_break_space_at(kv_slice(text.data + i, text.size - i))) return true;
    return false;
}
