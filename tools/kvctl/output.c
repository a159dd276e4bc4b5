#include "tools/kvctl/output.h"

#include <assert.h>
#include <locale.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <wchar.h>

#include "client/base/host.h"
#include "client/base/text.h"

enum { CELL_BYTES = 512 };

struct kv_json output_record(struct kv_buf *b)
{
    struct kv_json json = kv_json_writer(b);
    kv_json_object(&json, NULL);
    return json;
}

void output_record_end(struct kv_json *json)
{
    kv_json_object_end(json);
    kv_json_line_end(json);
}

void output_json_nonzero(struct kv_json *json, const char *name, uint64_t value)
{
    if (value == 0) kv_json_null(json, name);
    else kv_json_u64(json, name, value);
}

void output_json_ids(struct kv_json *json, const char *name, const uint32_t *ids, uint32_t count)
{
    kv_json_array(json, name);
    for (uint32_t i = 0; i < count; i++) kv_json_u64(json, NULL, ids[i]);
    kv_json_array_end(json);
}

void output_json_version(struct kv_json *json, struct kv_version version)
{
    kv_json_format(json, "version", "%u:%llu", version.epoch, (unsigned long long)version.index);
}

uint64_t output_ttl_ms(uint64_t expire_ms, uint64_t wall_ms)
{
    if (expire_ms == 0) return 0;
    return expire_ms > wall_ms ? expire_ms - wall_ms : 1;
}

void output_row_members(struct kv_json *json, const struct output_row *row, uint64_t wall_ms)
{
    kv_json_bytes(json, "key", row->key);
    kv_json_bytes(json, "value", row->value);
    output_json_version(json, row->version);
    output_json_nonzero(json, "ttl_ms", output_ttl_ms(row->expire_ms, wall_ms));
}

void output_json_row(struct kv_buf *b, const struct output_row *row, uint64_t wall_ms)
{
    struct kv_json json = output_record(b);
    output_row_members(&json, row, wall_ms);
    if (row->expire_ms != 0) kv_json_u64(&json, "expires_at_ms", row->expire_ms);
    output_record_end(&json);
}

void output_escaped(struct kv_buf *b, struct kv_slice bytes)
{
    kv_escape(b, bytes, KV_ESCAPE_CONTROLS, "\t\n\r\\");
}

void output_name(struct kv_buf *b, struct kv_slice name)
{
    enum { BYTES_SHOWN = 60 };
    output_escaped(b, kv_slice(name.data, name.size < BYTES_SHOWN ? name.size : BYTES_SHOWN));
    if (name.size > BYTES_SHOWN) kv_buf_append_text(b, "..");
}

void output_tsv_row(struct kv_buf *b, const struct output_row *row, uint64_t wall_ms)
{
    output_escaped(b, row->key);
    kv_buf_append_u8(b, '\t');
    output_escaped(b, row->value);
    if (row->expire_ms != 0)
        kv_buf_printf(b, "\t%llu", (unsigned long long)output_ttl_ms(row->expire_ms, wall_ms));
    kv_buf_append_u8(b, '\n');
}

void output_table_init(struct output_table *t, uint32_t columns, const char *right)
{
    assert(columns <= sizeof t->right / sizeof t->right[0]);
    memset(t, 0, sizeof *t);
    kv_buf_init(&t->cells, 0);
    t->columns = columns;
    for (uint32_t i = 0; i < columns && right[i] != 0; i++) t->right[i] = right[i] == 'r';
}

void output_table_cell(struct output_table *t, const char *format, ...)
{
    char text[CELL_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    kv_escape(&t->cells, kv_str(text), KV_ESCAPE_CONTROLS, "\t\n\r"); /* what is escaped already stays as it is */
    kv_buf_append_u8(&t->cells, 0);
    t->count++;
}

void output_table_address(struct output_table *t, const char *host, uint16_t port)
{
    output_table_cell(t, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", kv_host_name(host), port);
}

/* Cells are UTF-8 in any locale. Without C.UTF-8, or with an unknown character, it counts characters. */
static uint32_t width_of(const char *text)
{
    static locale_t utf8;
    if (utf8 == (locale_t)0) utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    wchar_t wide[CELL_BYTES];
    locale_t before = uselocale(utf8);
    size_t count = mbstowcs(wide, text, CELL_BYTES);
    int width = count < CELL_BYTES ? wcswidth(wide, count) : -1;
    (void)uselocale(before);
    if (width >= 0) return (uint32_t)width;
    for (width = 0; *text != 0; text++) width += ((uint8_t)*text & 0xC0) != 0x80; /* UTF-8 continuation */
    return (uint32_t)width;
}

void output_table_print(struct output_table *t, struct kv_buf *out)
{
    uint32_t widths[16] = {0};
    assert(t->count % t->columns == 0);
    if (t->cells.failed) out->failed = true;
    const char *cells = (const char *)kv_buf_slice(&t->cells).data, *at = cells;
    uint32_t count = t->cells.failed ? 0 : t->count;
    assert(at != NULL || count == 0);
    for (uint32_t i = 0; i < count; i++, at += strlen(at) + 1)
        if (width_of(at) > widths[i % t->columns]) widths[i % t->columns] = width_of(at);
    at = cells;
    for (uint32_t i = 0; i < count; i++, at += strlen(at) + 1) {
        uint32_t column = i % t->columns;
        bool last = column + 1 == t->columns;
        int pad = (int)(widths[column] - width_of(at));
        if (t->right[column]) kv_buf_printf(out, "%*s", pad, "");
        kv_buf_append_text(out, at);
        if (!t->right[column] && !last) kv_buf_printf(out, "%*s", pad, "");
        if (!last) kv_buf_append_text(out, "  ");
        if (!last) continue;
        struct kv_slice line = kv_buf_slice(out); /* no blanks before a line's end */
        while (line.size > 0 && line.data[line.size - 1] == ' ') line.size--;
        out->size = line.size;
        kv_buf_append_u8(out, '\n');
    }
    kv_buf_free(&t->cells);
}
