#include "tools/kvctl/transfer/lines.h"

#include <ctype.h>
#include <jansson.h>
#include <strings.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "tools/kvctl/transfer/collection_rows.h"
#include "tools/kvctl/transfer/formula.h"

/* One row of TSV or JSON lines. A function that returns text returns NULL, or what is wrong. */

static bool unescape(struct kv_slice in, struct kv_buf *out)
{
    size_t plain = 0;
    for (size_t i = 0; i < in.size; i++) {
        if (in.data[i] != '\\') continue;
        kv_buf_append(out, in.data + plain, i - plain);
        if (++i == in.size) return false;
        switch (in.data[i]) {
        case 't': kv_buf_append_u8(out, '\t'); break;
        case 'n': kv_buf_append_u8(out, '\n'); break;
        case 'r': kv_buf_append_u8(out, '\r'); break;
        case '\\': kv_buf_append_u8(out, '\\'); break;
        case 'x': {
            uint8_t byte;
            if (i + 2 >= in.size || !kv_hex_decode(kv_slice(in.data + i + 1, 2), &byte, 1)) return false;
            kv_buf_append_u8(out, byte);
            i += 2;
            break;
        }
        default: return false;
        }
        plain = i + 1;
    }
    if (in.size > plain) kv_buf_append(out, in.data + plain, in.size - plain);
    return true;
}

struct kv_slice lines_cut(struct kv_slice *rest, uint8_t delimiter, bool *more)
{
    const uint8_t *end = rest->size == 0 ? NULL : memchr(rest->data, delimiter, rest->size);
    struct kv_slice cell = kv_slice(rest->data, end == NULL ? rest->size : (size_t)(end - rest->data));
    *more = end != NULL;
    *rest = end == NULL ? kv_slice(NULL, 0) : kv_slice(end + 1, rest->size - cell.size - 1);
    return cell;
}

struct kv_slice lines_trim(struct kv_slice text)
{
    while (text.size > 0 && isblank(text.data[0])) text = kv_slice(text.data + 1, text.size - 1);
    while (text.size > 0 && isblank(text.data[text.size - 1])) text.size--;
    return text;
}

bool lines_same_name(struct kv_slice a, struct kv_slice b)
{
    a = lines_trim(a);
    b = lines_trim(b);
    return a.size == b.size && (a.size == 0 || strncasecmp((const char *)a.data, (const char *)b.data, a.size) == 0);
}

static bool begins_like(struct kv_slice name, const char *start)
{
    return name.size >= strlen(start) && strncasecmp((const char *)name.data, start, strlen(start)) == 0;
}

bool lines_may_name_expiry(struct kv_slice name)
{
    return begins_like(lines_trim(name), "ttl") || begins_like(lines_trim(name), "expir");
}

/* A whole number as spreadsheets write large ones: 1E+05, 8.64E+07 or 8,64E+07. *may_be_rounded: not all of its digits
 * are written. */
static bool scientific_parse(struct kv_slice text, uint64_t *out, bool *may_be_rounded)
{
    enum { DIGITS_MAX = 19 };
    size_t at = 0;
    int digits = 0, exponent = 0;
    for (*out = 0; at < text.size && tolower(text.data[at]) != 'e'; at++) {
        if (at == 1 && (text.data[at] == '.' || text.data[at] == ',')) continue;
        if (!isdigit(text.data[at]) || at == 1 || ++digits > DIGITS_MAX) return false;
        *out = *out * 10 + (uint64_t)(text.data[at] - '0');
    }
    at += at + 1 < text.size && text.data[at + 1] == '+' ? 2 : 1;
    if (digits == 0 || at >= text.size) return false;
    for (; at < text.size && isdigit(text.data[at]) && exponent < DIGITS_MAX; at++)
        exponent = exponent * 10 + text.data[at] - '0';
    if (at < text.size || exponent >= DIGITS_MAX) return false;
    *may_be_rounded = digits <= exponent;
    for (; digits <= exponent; digits++) *out *= 10;
    for (; digits > exponent + 1 && *out % 10 == 0; digits--) *out /= 10;
    return digits == exponent + 1;
}

/* Takes 60000.0, as data frames write whole numbers, but not 60.000, where the point may separate thousands. */
static const char *expiry_parse(const struct lines_cells *cells, struct lines_row *out)
{
    struct kv_slice text = lines_trim(cells->expiry);
    if (text.size == 0) return NULL;
    text = formula_unescape(text);
    bool marked = text.data[0] == '@';
    if (marked) text = kv_slice(text.data + 1, text.size - 1);
    if (text.size > 2 && memcmp(text.data + text.size - 2, ".0", 2) == 0) text.size -= 2;
    uint64_t *ms = marked || cells->is_absolute ? &out->expires_at_ms : &out->ttl_ms;
    bool may_be_rounded = false;
    bool is_time = (kv_parse_u64(text, ms) || scientific_parse(text, ms, &may_be_rounded)) && *ms <= INT64_MAX;
    if (is_time && may_be_rounded && ms == &out->expires_at_ms) /* 1.8E+12 is any time within three years */
        return "the expiry time is rounded, as in 1.8E+12; format the column as a number without decimals";
    if (is_time) return NULL;
    if (lines_starts_with(text, "\""))
        return "the TTL is in quotes, which are data in TSV; remove them, or use --format csv";
    if (kv_no_break_space_in(text)) return "the TTL has a no-break space; write plain digits, such as 60000";
    return "the TTL column holds no time in whole ms, such as 60000; --header skips a header, --columns 1,2 ignores "
           "the column";
}

static const char *cells_parse(const struct lines_cells *cells, struct kv_buf *storage, struct lines_row *out)
{
#define ESCAPES " (known are \\t \\n \\r \\\\ \\xHH); --no-escapes keeps backslashes"
    if (!cells->is_escaped) kv_buf_append_slice(storage, cells->key);
    else if (!unescape(cells->key, storage)) return "a bad escape in the key" ESCAPES;
    out->key.size = storage->size;
    if (!cells->is_escaped) kv_buf_append_slice(storage, cells->value);
    else if (!unescape(cells->value, storage)) return "a bad escape in the value" ESCAPES;
    return expiry_parse(cells, out);
#undef ESCAPES
}

/* False: it is neither a string nor valid {"base64":..}. */
static bool json_text(json_t *v, struct kv_buf *out)
{
    json_t *base64 = json_object_get(v, "base64");
    if (json_is_string(v)) kv_buf_append(out, json_string_value(v), json_string_length(v));
    if (json_is_string(v)) return true;
    return json_is_string(base64) && json_object_size(v) == 1 &&
           kv_base64_decode(out, kv_slice(json_string_value(base64), json_string_length(base64)));
}

/* The value of a collection's row. */
static const char *items_parse(json_t *items, struct kv_slice type, struct kv_buf *storage, struct lines_row *out)
{
    struct kv_buf item = {0};
    bool is_valid = json_is_array(items);
    for (size_t i = 0; i < json_array_size(items) && is_valid; i++) {
        kv_buf_clear(&item);
        is_valid = json_text(json_array_get(items, i), &item);
        resp_put_bulk(storage, kv_buf_slice(&item));
        storage->failed |= item.failed;
    }
    kv_buf_free(&item);
    if (!is_valid) return "the value of a collection must be a JSON array of strings or {\"base64\":..}";
    if (storage->failed) return NULL;
    snprintf(out->type, sizeof out->type, "%.*s", (int)type.size, (const char *)type.data);
    struct kv_slice all = kv_buf_slice(storage);
    struct kv_slice value = all.size == 0 ? all : kv_slice(all.data + out->key.size, all.size - out->key.size);
    return collection_row_check(&(struct collection_row){.type = type, .items = value});
}

/* The cells are in `storage`; its value, a JSON array, is replaced by the items. */
static const char *cell_items_parse(struct kv_slice type, struct kv_buf *storage, struct lines_row *out)
{
    size_t size = storage->size - out->key.size;
    const char *text = size == 0 ? "" : (const char *)kv_buf_slice(storage).data + out->key.size;
    json_t *items = json_loadb(text, size, JSON_ALLOW_NUL, NULL);
    storage->size = out->key.size;
    const char *wrong = items_parse(items, type, storage, out);
    json_decref(items);
    return wrong;
}

static const char *tsv_parse(struct kv_slice line, struct kv_buf *storage, struct lines_row *out)
{
    bool more;
    struct lines_cells cells = {.key = lines_cut(&line, '\t', &more), .is_escaped = true};
    if (!more)
        return "not KEY<TAB>VALUE[<TAB>TTL_MS]: the line has no tab; --format csv reads CSV, --skip LINES skips a "
               "title";
    cells.value = lines_cut(&line, '\t', &more);
    cells.expiry = lines_cut(&line, '\t', &more);
    struct kv_slice type = lines_trim(line);
    const char *wrong = type.size > 0 && !lines_starts_with(cells.value, "[")
                            ? "more than three columns; choose with --columns KEY,VALUE[,TTL]"
                            : cells_parse(&cells, storage, out);
    if (wrong != NULL && cells.key.size == 0)
        return "the line begins with a tab, so its key is empty; remove the indentation, or use --columns 2,3";
    return wrong != NULL || type.size == 0 ? wrong : cell_items_parse(type, storage, out);
}

static const char *json_bytes(json_t *row, const char *name, struct kv_buf *storage, char *why)
{
    json_t *v = json_object_get(row, name), *base64 = json_object_get(v, "base64");
    if (v == NULL) return "lacks \"key\" or \"value\"";
    if (json_text(v, storage)) return NULL;
    if (json_is_string(base64) && json_object_size(v) == 1) return "bad base64";
    snprintf(
        why, LINES_WHY_BYTES,
        "\"%s\" is %sneither a string nor {\"base64\":..}; write it in quotes, or convert with jq -c '.%s |= tostring'",
        name, json_is_number(v) ? "a number, " : "", name);
    return why;
}

static const char *json_time(json_t *row, const char *name, uint64_t *ms, char *why)
{
    json_t *v = json_object_get(row, name);
    if (v == NULL || json_is_null(v)) return NULL;
    json_int_t whole = json_integer_value(v);
    double real = json_real_value(v);
    if (real >= 1 && real < 0x1p53 && (double)(json_int_t)real == real) whole = (json_int_t)real;
    *ms = (uint64_t)whole;
    if (whole >= 1) return NULL;
    if (json_is_string(v)) {
        snprintf(why, LINES_WHY_BYTES, "\"%s\" is in quotes; write a number, as in \"%s\":60000, or null", name, name);
        return why;
    }
    snprintf(why, LINES_WHY_BYTES, "\"%s\" is no time: it must be a whole number of milliseconds from 1 on, or null",
             name);
    return why;
}

/* Other fields are ignored, but a misspelled expiry would keep a key for ever. */
static const char *json_other_fields(json_t *row, struct lines_row *out, char *why)
{
    static const char *const known[] = {"key", "value", "version", "ttl_ms", "expires_at_ms"};
    for (void *at = json_object_iter(row); at != NULL; at = json_object_iter_next(row, at)) {
        const char *name = json_object_iter_key(at);
        bool is_known = out->type[0] != '\0' && strcmp(name, "type") == 0;
        for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) is_known |= strcmp(name, known[i]) == 0;
        if (is_known) continue;
        out->has_unknown_field = true;
        bool is_ttl = strncasecmp(name, "ttl", 3) == 0;
        if (!lines_may_name_expiry(kv_str(name)) || json_object_get(row, "ttl_ms") != NULL) continue;
        snprintf(why, LINES_WHY_BYTES, "unknown field \"%.40s\"; did you mean \"%s\"?", name,
                 is_ttl ? "ttl_ms" : "expires_at_ms");
        return why;
    }
    return NULL;
}

static const char *json_parse(struct kv_slice line, struct kv_buf *storage, struct lines_row *out, char *why)
{
    if (lines_starts_with(lines_trim(line), "["))
        return "this is a JSON array, not a JSON object; import needs one object per line, as from jq -c '.[]'";
    json_error_t at;
    json_t *row = json_loadb((const char *)line.data, line.size, JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES, &at);
    if (row == NULL) {
        const char *hint = "import needs one object per line";
        if (!kv_utf8_valid(line)) hint = "the line is not UTF-8, see --encoding";
        else if (kv_no_break_space_in(kv_str(at.text))) hint = "that is a no-break space; replace it by a plain one";
        snprintf(why, LINES_WHY_BYTES, "not a JSON object: %s; %s", at.text, hint);
        return why;
    }
    const char *wrong = json_bytes(row, "key", storage, why);
    out->key.size = storage->size;
    json_t *value = json_object_get(row, "value"), *type = json_object_get(row, "type");
    if (wrong == NULL && json_is_array(value) && json_is_string(type))
        wrong = items_parse(value, kv_str(json_string_value(type)), storage, out);
    else if (wrong == NULL) wrong = json_bytes(row, "value", storage, why);
    if (wrong == NULL) wrong = json_time(row, "ttl_ms", &out->ttl_ms, why);
    if (wrong == NULL) wrong = json_time(row, "expires_at_ms", &out->expires_at_ms, why);
    if (wrong == NULL) wrong = json_other_fields(row, out, why);
    if (out->expires_at_ms != 0) out->ttl_ms = 0;
    json_decref(row);
    return wrong;
}

/* Points key and value into `storage`, which no longer moves. */
static enum kv_err row_finish(const char *wrong, const struct kv_buf *storage, struct lines_row *out, char *why)
{
    if (wrong != NULL) {
        if (wrong != why) snprintf(why, LINES_WHY_BYTES, "%s", wrong);
        for (char *c = why; *c != 0; c++) /* it may quote the file, and goes to a terminal */
            if (*c < ' ' || *c > '~') *c = '?';
        return KV_MALFORMED;
    }
    if (storage->failed) return KV_NO_SPACE;
    struct kv_slice all = kv_buf_slice(storage);
    out->key.data = all.data;
    out->value = kv_slice(all.data == NULL ? NULL : all.data + out->key.size, all.size - out->key.size);
    return KV_OK;
}

enum kv_err lines_parse_cells(const struct lines_cells *cells, struct kv_buf *storage, struct lines_row *out,
                              char why[LINES_WHY_BYTES])
{
    kv_buf_clear(storage);
    *out = (struct lines_row){0};
    const char *wrong = cells_parse(cells, storage, out);
    struct kv_slice type = lines_trim(cells->type);
    if (wrong != NULL || type.size == 0 || kv_slice_eq(type, kv_str("string")))
        return row_finish(wrong, storage, out, why);
    wrong = lines_starts_with(cells->value, "[")
                ? cell_items_parse(type, storage, out)
                : "the column type is not \"string\", and the value is no collection; --columns key,value ignores it";
    return row_finish(wrong, storage, out, why);
}

enum kv_err lines_parse(enum lines_format format, struct kv_slice line, struct kv_buf *storage, struct lines_row *out,
                        char why[LINES_WHY_BYTES])
{
    assert(format != LINES_CSV);
    kv_buf_clear(storage);
    *out = (struct lines_row){0};
    const char *wrong = format == LINES_TSV ? tsv_parse(line, storage, out) : json_parse(line, storage, out, why);
    return row_finish(wrong, storage, out, why);
}
