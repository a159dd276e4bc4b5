#include "server/commands/collection/collection_args.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

bool args_at_least(struct exec *x, struct kv_slice text, int64_t min, const char *error, int64_t *out)
{
    bool is_integer = kv_parse_i64(text, out);
    if (is_integer && *out >= min) return true;
    if (error != NULL) return args_refuse(x, "%s", error);
    if (!is_integer) return exec_refuse_integer(x);
    return args_refuse(x, "value is out of range, value must between %" PRId64 " and %" PRId64, min, INT64_MAX);
}

bool args_count(struct exec *x, struct kv_slice text, int64_t *out)
{
    return args_at_least(x, text, 0, "value is out of range, must be positive", out);
}

bool args_choice(struct exec *x, struct kv_slice text, const char *first, const char *second, bool *is_second)
{
    *is_second = exec_word(text, second);
    return *is_second || exec_word(text, first) || exec_refuse_syntax(x);
}

/* A number such as -12.5, of at most 15 digits. Its digits and its power of ten are exact doubles, so their quotient is
 * rounded as by strtod() (Clinger, "How to read floating point numbers accurately", 1990). */
static bool parse_short_decimal(struct kv_slice text, double *out)
{
    enum { DIGITS_MAX = 15 };
    bool is_negative = text.size > 0 && text.data[0] == '-', has_point = false;
    int64_t digits = 0, divisor = 1, count = 0;
    for (size_t i = is_negative; i < text.size; i++) {
        if (text.data[i] == '.' && !has_point) {
            has_point = true;
            continue;
        }
        if (text.data[i] < '0' || text.data[i] > '9' || ++count > DIGITS_MAX) return false;
        digits = digits * 10 + (text.data[i] - '0');
        if (has_point) divisor *= 10;
    }
    *out = (double)digits / (double)(is_negative ? -divisor : divisor);
    return count > 0;
}

bool args_parse_double(struct kv_slice text, bool is_strict, double *out)
{
    enum { TEXT_BYTES_MAX = 5 * 1024 };
    char copy[TEXT_BYTES_MAX], *end;
    if (parse_short_decimal(text, out)) return true;
    if (text.size >= sizeof copy || (is_strict && (text.size == 0 || isspace(text.data[0])))) return false;
    if (text.size > 0) memcpy(copy, text.data, text.size);
    copy[text.size] = '\0';
    errno = 0;
    *out = strtod(copy, &end);
    if (isnan(*out)) return false;
    if (!is_strict) return *end == '\0';
    return end == copy + text.size && !(errno == ERANGE && (isinf(*out) || *out == 0));
}

struct kv_slice exec_score_text(const struct exec *x, double score, char text[RESP_DOUBLE_BYTES])
{
    if (entry_has(x, ENTRY_VALKEY_REPLIES) || !isfinite(score)) return resp_format_double(score, text);
    return kv_slice(text, (size_t)snprintf(text, RESP_DOUBLE_BYTES, "%.17g", score));
}

void exec_reply_score(struct exec *x, double score)
{
    char text[RESP_DOUBLE_BYTES];
    kv_buf_append_u8(x->reply, RESP_DOUBLE);
    kv_buf_append_slice(x->reply, exec_score_text(x, score, text));
    kv_buf_append(x->reply, "\r\n", 2);
}

struct index_range args_index_range(int64_t start, int64_t stop, uint64_t size)
{
    if (start < 0) start += (int64_t)size;
    if (stop < 0) stop += (int64_t)size;
    if (start < 0) start = 0;
    if (stop >= (int64_t)size) stop = (int64_t)size - 1;
    if (start > stop) return (struct index_range){0, 0};
    return (struct index_range){(uint64_t)start, (uint64_t)(stop - start) + 1};
}

bool args_multi_pop(struct exec *x, const struct kv_slice *a, uint32_t n, const char *low_end, const char *high_end,
                    struct multi_pop *out)
{
    int64_t key_count;
    *out = (struct multi_pop){.count = 1};
    if (!args_at_least(x, a[0], 1, "numkeys should be greater than 0", &key_count)) return false;
    if (key_count >= n - 1) return exec_refuse_syntax(x);
    out->key_count = (uint32_t)key_count;
    uint32_t at = out->key_count + 1;
    if (!args_choice(x, a[at++], low_end, high_end, &out->is_high_end)) return false;
    if (at + 1 < n && exec_word(a[at], "COUNT")) {
        if (!args_at_least(x, a[at + 1], 1, "count should be greater than 0", &out->count)) return false;
        at += 2;
    }
    return at == n || exec_refuse_syntax(x);
}

bool args_random_count(struct exec *x, const struct kv_slice *a, uint32_t n, const char *word, int64_t *count)
{
    if (!args_at_least(x, a[0], -INT64_MAX, NULL, count)) return false;
    if (n > 2 || (n == 2 && !exec_word(a[1], word))) return exec_refuse_syntax(x);
    return n == 1 || llabs(*count) <= INT64_MAX / 2 || args_refuse(x, "value is out of range");
}
