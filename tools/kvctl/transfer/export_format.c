#include "tools/kvctl/transfer/export_format.h"

#include <csv.h>
#include <inttypes.h>

#include "client/base/text.h"
#include "tools/kvctl/transfer/formula.h"

static const char *const column_names[EXPORT_COLUMNS] = {"key", "value", "ttl_ms", "expires_at_ms", "version", "type"};

static bool columns_parse(struct export_format *f, struct kv_slice list)
{
    for (bool more = true; more;) {
        struct kv_slice name = lines_cut(&list, ',', &more);
        enum export_column column = EXPORT_KEY;
        while (column < EXPORT_COLUMNS && !lines_same_name(name, kv_str(column_names[column]))) column++;
        if (column == EXPORT_COLUMNS || f->column_count == EXPORT_COLUMNS) return false;
        f->columns[f->column_count++] = column;
    }
    return true;
}

const char *export_format_parse(struct export_format *f, const struct args *a, const char *path)
{
    const char *format = args_get(a, "format"), *delimiter = args_get(a, "delimiter"),
               *columns = args_get(a, "columns");
    *f = (struct export_format){.format = delimiter != NULL ? LINES_CSV : lines_format_of(path),
                                .absolute_expiry = args_get(a, "relative-expiry") == NULL,
                                .for_spreadsheet = args_get(a, "spreadsheet") != NULL,
                                .delimiter = ',',
                                .has_header = args_get(a, "no-header") == NULL};
    if (format != NULL && !lines_format_find(format, &f->format)) return "--format takes tsv, csv, jsonl or rdb";
    if (f->format != LINES_CSV && (delimiter != NULL || columns != NULL))
        return "--delimiter and --columns need --format csv";
    if (f->format == LINES_JSONL && f->for_spreadsheet) return "--spreadsheet needs --format csv or tsv";
    if (delimiter != NULL && !lines_delimiter_find(delimiter, &f->delimiter))
        return "--delimiter takes , ; | : a space or tab";
    if (columns == NULL) columns = f->absolute_expiry ? "key,value,expires_at_ms" : "key,value,ttl_ms";
    if (!columns_parse(f, kv_str(columns)))
        return "--columns takes a list of key, value, ttl_ms, expires_at_ms, version and type";
    return NULL;
}

/* `mark` is the row's cell in FORMULA_COLUMN. */
static void cell_end(const struct export_format *f, uint32_t index, const char *mark, struct kv_buf *out)
{
    bool is_last = index + 1 == f->column_count;
    if (is_last && f->for_spreadsheet && f->has_header) kv_buf_printf(out, "%c%s", f->delimiter, mark);
    kv_buf_append_u8(out, is_last ? '\n' : f->delimiter);
}

/* What marks a Unix time where no header does. */
static const char *time_mark(const struct export_format *f)
{
    return f->for_spreadsheet ? "'@" : "@";
}

void export_format_header(const struct export_format *f, struct kv_buf *out)
{
    for (uint32_t i = 0; f->format == LINES_CSV && f->has_header && i < f->column_count; i++) {
        kv_buf_append_text(out, column_names[f->columns[i]]);
        cell_end(f, i, FORMULA_COLUMN, out);
    }
}

static void csv_text(struct export_format *f, struct kv_slice text, struct kv_buf *out)
{
    struct kv_buf escaped = {0};
    bool needs_apostrophe = f->for_spreadsheet && formula_needs_escape(text);
    f->formulas += formula_is(text);
    if (needs_apostrophe) kv_buf_append_u8(&escaped, '\'');
    if (f->to_terminal || needs_apostrophe) {
        if (f->to_terminal) output_escaped(&escaped, text);
        else kv_buf_append_slice(&escaped, text);
        text = kv_buf_slice(&escaped);
    }
    if (text.size == 0) text = kv_str(""); /* csv_write() writes nothing for NULL */
    size_t room = 2 * text.size + 2;
    uint8_t *at = kv_buf_reserve(out, room);
    if (at != NULL) kv_buf_commit(out, csv_write(at, room, text.data, text.size));
    out->failed |= escaped.failed;
    kv_buf_free(&escaped);
}

/* Import skips a row of empty cells, so that one gets an explicit 0, which means no expiry. */
static bool needs_expiry(const struct output_row *row)
{
    return row->expire_ms != 0 || row->key.size + row->value.size == 0;
}

static void csv_row(struct export_format *f, const struct output_row *row, struct kv_slice type, uint64_t wall_ms,
                    struct kv_buf *out)
{
    for (uint32_t i = 0; i < f->column_count; i++) {
        switch (f->columns[i]) {
        case EXPORT_KEY: csv_text(f, row->key, out); break;
        case EXPORT_VALUE: csv_text(f, row->value, out); break;
        case EXPORT_TTL:
            if (needs_expiry(row)) kv_buf_printf(out, "%" PRIu64, output_ttl_ms(row->expire_ms, wall_ms));
            break;
        case EXPORT_EXPIRES_AT:
            if (needs_expiry(row)) kv_buf_printf(out, "%s%" PRIu64, f->has_header ? "" : time_mark(f), row->expire_ms);
            break;
        case EXPORT_VERSION: kv_buf_printf(out, "\"%u:%" PRIu64 "\"", row->version.epoch, row->version.index); break;
        case EXPORT_TYPE: kv_buf_append_slice(out, type); break;
        case EXPORT_COLUMNS: break;
        }
        cell_end(f, i, "", out);
    }
}

/* A spreadsheet removes the quotes around a cell, and TSV has none of its own. */
static void tsv_text(struct export_format *f, struct kv_slice text, struct kv_buf *out)
{
    bool is_quoted = lines_starts_with(text, "\"");
    bool is_formula = formula_is(is_quoted ? kv_slice(text.data + 1, text.size - 1) : text);
    f->formulas += is_formula;
    if (f->for_spreadsheet && (is_formula || is_quoted)) {
        size_t size = text.data[0] < 0x80 ? 1 : strlen("\uFF1D"); /* of the first character */
        kv_escape(out, kv_slice(text.data, size), KV_ESCAPE_ALL, "");
        text = kv_slice(text.data + size, text.size - size);
    }
    output_escaped(out, text);
}

static void tsv_row(struct export_format *f, const struct output_row *row, uint64_t wall_ms, struct kv_buf *out)
{
    struct kv_slice key = row->key;
    if (lines_starts_with(key, LINES_BOM)) { /* import drops a byte order mark at the start of a file */
        kv_buf_append_text(out, "\\xef\\xbb\\xbf");
        key = kv_slice(key.data + strlen(LINES_BOM), key.size - strlen(LINES_BOM));
    }
    tsv_text(f, key, out);
    kv_buf_append_u8(out, '\t');
    tsv_text(f, row->value, out);
    if (needs_expiry(row) && f->absolute_expiry) kv_buf_printf(out, "\t%s%" PRIu64, time_mark(f), row->expire_ms);
    else if (needs_expiry(row)) kv_buf_printf(out, "\t%" PRIu64, output_ttl_ms(row->expire_ms, wall_ms));
    kv_buf_append_u8(out, '\n');
}

static void json_row(const struct export_format *f, const struct output_row *row, uint64_t wall_ms, struct kv_buf *out)
{
    struct kv_json json = output_record(out);
    output_row_members(&json, row, wall_ms);
    if (f->absolute_expiry && row->expire_ms != 0) kv_json_u64(&json, "expires_at_ms", row->expire_ms);
    output_record_end(&json);
}

bool export_format_has_lifetimes(const struct export_format *f)
{
    bool has_lifetimes = !f->absolute_expiry;
    for (uint32_t i = 0; f->format == LINES_CSV && i < f->column_count; i++) {
        if (f->columns[i] == EXPORT_EXPIRES_AT) return false;
        has_lifetimes |= f->columns[i] == EXPORT_TTL;
    }
    return has_lifetimes;
}

bool export_format_holds_collections(const struct export_format *f)
{
    for (uint32_t i = 0; i < f->column_count; i++)
        if (f->columns[i] == EXPORT_TYPE) return true;
    return f->format != LINES_CSV;
}

void export_format_collection(struct export_format *f, const struct collection_row *row, uint64_t wall_ms,
                              struct kv_buf *out)
{
    assert(export_format_holds_collections(f));
    if (f->format == LINES_JSONL) {
        collection_json_row(out, row, wall_ms, f->absolute_expiry);
        return;
    }
    struct output_row cells = {row->key, row->items, row->version, row->expire_ms};
    if (f->format == LINES_CSV) {
        csv_row(f, &cells, row->type, wall_ms, out);
        return;
    }
    tsv_row(f, &cells, wall_ms, out);
    if (out->failed) return;
    out->size -= strlen("\n");
    kv_buf_printf(out, "%s\t%.*s\n", row->expire_ms == 0 ? "\t" : "", (int)row->type.size,
                  (const char *)row->type.data);
}

void export_format_row(struct export_format *f, const struct output_row *row, uint64_t wall_ms, struct kv_buf *out)
{
    switch (f->format) {
    case LINES_TSV: tsv_row(f, row, wall_ms, out); break;
    case LINES_CSV: csv_row(f, row, kv_str("string"), wall_ms, out); break;
    case LINES_JSONL: json_row(f, row, wall_ms, out); break;
    }
}
