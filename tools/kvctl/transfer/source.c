#include "tools/kvctl/transfer/source.h"

#include <ctype.h>
#include <errno.h>

#include "client/base/key.h"
#include "client/base/text.h"
#include "tools/kvctl/transfer/formula.h"

enum { SHORT_TTL_MS = 10000, LABEL_BYTES_MAX = 40, FOOTER_ROWS_MAX = 2 /* below a total */ };

void source_init(struct source *s, FILE *file, const struct source_options *options)
{
    *s = (struct source){.options = *options, .reader = {.file = file, .encoding = options->encoding}};
}

void source_free(struct source *s)
{
    lines_free(&s->reader);
    if (s->started) record_free(&s->record);
}

static enum kv_err refuse(struct source *s, const char *why)
{
    if (why != s->why) snprintf(s->why, sizeof s->why, "%s", why);
    return KV_MALFORMED;
}

static void warn_if(struct source *s, enum source_warning warning, bool applies)
{
    if (applies && s->warnings[warning].rows++ == 0) s->warnings[warning].first_line = s->line;
}

static enum kv_err line_read(struct source *s, struct kv_slice *line)
{
    enum kv_err err = lines_next(&s->reader, line);
    if (err == KV_OK || err == KV_NOT_FOUND) return err;
    s->line = s->reader.number + 1;
    if (err == KV_TOO_BIG) return refuse(s, "a line of more than 96 MiB");
    if (err == KV_BAD_ARGUMENT) return refuse(s, "unknown --encoding; iconv --list shows the names");
    if (err == KV_MALFORMED)
        snprintf(s->why, sizeof s->why, "not valid %.40s; name the encoding with --encoding", s->reader.encoding);
    if (err == KV_IO) snprintf(s->why, sizeof s->why, "%s", strerror(errno));
    return err;
}

/* The next line that begins a row. In TSV, spaces beside a tab are a key or a value. */
static enum kv_err row_line_read(struct source *s, struct kv_slice *line)
{
    enum kv_err err;
    while ((err = line_read(s, line)) == KV_OK) {
        s->line = s->reader.number;
        if (s->line <= s->options.skip_lines) continue;
        bool has_cells = s->options.format == LINES_TSV && lines_has(*line, '\t');
        if (lines_trim(*line).size > 0 || (has_cells && lines_has(*line, ' '))) break;
        warn_if(s, WARNING_empty_row, has_cells);
    }
    return err;
}

static bool has_unquoted(struct kv_slice line, uint8_t byte)
{
    bool quoted = false;
    for (size_t i = 0; i < line.size; i++) {
        quoted ^= line.data[i] == '"';
        if (!quoted && line.data[i] == byte) return true;
    }
    return false;
}

static bool is_header(struct kv_slice key, struct kv_slice value)
{
    return lines_same_name(key, kv_str("key")) && lines_same_name(value, kv_str("value"));
}

/* A TSV file stays TSV under any name, and JSON lines need no name. */
static enum lines_format format_detect(enum lines_format named, struct kv_slice line)
{
    bool is_json = lines_starts_with(lines_trim(line), "{") || lines_starts_with(lines_trim(line), "[");
    if (named == LINES_TSV) return is_json && !lines_has(line, '\t') ? LINES_JSONL : LINES_TSV;
    if (named == LINES_JSONL && is_json) return LINES_JSONL;
    bool more;
    struct kv_slice rest = line, first = lines_cut(&rest, '\t', &more), second = lines_cut(&rest, '\t', &more);
    if (named == LINES_CSV && is_header(first, second)) return LINES_CSV;
    return has_unquoted(line, '\t') ? LINES_TSV : named;
}

static enum kv_err delimiter_detect(struct source *s, struct kv_slice line)
{
    bool comma = has_unquoted(line, ','), semicolon = has_unquoted(line, ';');
    if (has_unquoted(line, '\t')) s->options.delimiter = '\t';
    else if (comma != semicolon) s->options.delimiter = comma ? ',' : ';';
    else if (comma) return refuse(s, "both commas and semicolons; say --delimiter , or --delimiter ';'");
    else return refuse(s, "no comma or semicolon; if this is a title, add --skip LINES, else name the --delimiter");
    return KV_OK;
}

/* Settles format and delimiter by the first line. */
static enum kv_err dialect_detect(struct source *s)
{
    struct source_options *o = &s->options;
    struct kv_slice line;
    enum kv_err err = row_line_read(s, &line);
    if (err != KV_OK) return err;
    if (o->encoding == NULL && lines_starts_with(line, "\x1F\x8B\x08"))
        return refuse(s, "this file is compressed; use: zcat FILE | kvctl import -");
    if (o->encoding == NULL && (lines_starts_with(line, "PK\x03\x04") || lines_starts_with(line, "\xD0\xCF\x11\xE0")))
        return refuse(s, "this is a workbook or a ZIP archive; save the sheet as CSV");
    if (!o->format_is_given) o->format = format_detect(o->format, line);
    if (o->format == LINES_JSONL && (o->columns != NULL || o->header == HEADER_PRESENT || o->no_escapes))
        return refuse(s, "--columns, --header and --no-escapes do not apply to JSON lines");
    if (o->format == LINES_JSONL && o->has_escaped_formulas)
        return refuse(s, "--spreadsheet does not apply to JSON lines");
    if (o->format == LINES_CSV && line.size == strlen("sep=;") && lines_starts_with(line, "sep=")) { /* Excel's hint */
        if (o->delimiter == 0) o->delimiter = line.data[line.size - 1];
    } else {
        lines_unread(&s->reader);
    }
    if (o->format == LINES_CSV)
        s->reader.cr_ends_line = true; /* as for libcsv, so that a line ends at most one record */
    if (o->format == LINES_CSV && o->delimiter == 0) err = delimiter_detect(s, line);
    record_init(&s->record, o->delimiter);
    s->started = true;
    return err;
}

static enum kv_err record_read(struct source *s)
{
    struct kv_slice line;
    enum kv_err err = row_line_read(s, &line);
    while (err == KV_OK) {
        const char *wrong = record_feed(&s->record, line, kv_slice(line.data + line.size, s->reader.taken - line.size));
        if (wrong != NULL) return refuse(s, wrong);
        if (s->record.is_whole) break;
        err = line_read(s, &line);
        if (err == KV_NOT_FOUND) return refuse(s, "a quote in this row is never closed");
    }
    return err;
}

static bool is_quoted(struct kv_slice cell)
{
    return cell.size >= 2 && cell.data[0] == '"' && cell.data[cell.size - 1] == '"';
}

static bool has_spaces_around(struct kv_slice cell)
{
    for (size_t size = 2; size <= 3 && size <= cell.size; size++)
        if (kv_no_break_space_at(kv_slice(cell.data + cell.size - size, size)) && cell.data[cell.size - 1] >= 0x80)
            return true;
    return lines_trim(cell).size < cell.size || kv_no_break_space_at(cell);
}

static bool either_has(struct kv_slice key, struct kv_slice value, uint8_t byte)
{
    return lines_has(key, byte) || lines_has(value, byte);
}

/* Words such as "Unit price" or "user_id". */
static bool is_label(struct kv_slice cell)
{
    for (size_t i = 0; i < cell.size; i++)
        if (!isalpha(cell.data[i]) && memchr(" _-()", cell.data[i], 5) == NULL) return false;
    return cell.size > 0 && cell.size <= LABEL_BYTES_MAX && isalpha(cell.data[0]);
}

/* By its last word. */
static bool is_usual_label(struct kv_slice cell)
{
    static const char *const usual[] = {"key",   "value",       "val",   "id",       "name",  "sku",
                                        "code",  "user",        "email", "data",     "price", "amount",
                                        "count", "description", "title", "text",     "url",   "city",
                                        "score", "product",     "item",  "username", "field", "country"};
    size_t start = cell.size;
    while (start > 0 && isalpha(cell.data[start - 1])) start--;
    for (size_t i = 0; i < sizeof usual / sizeof usual[0]; i++)
        if (lines_same_name(kv_slice(cell.data + start, cell.size - start), kv_str(usual[i]))) return true;
    return false;
}

static size_t digits_in(struct kv_slice cell)
{
    size_t count = 0;
    for (size_t i = 0; i < cell.size; i++) count += isdigit(cell.data[i]) != 0;
    return count;
}

/* A first row of labels looks like a header if they are usual ones, or if numbers stand below them. */
static void tsv_header_inspect(struct source *s, struct kv_slice key, struct kv_slice value)
{
    s->tsv_rows++;
    if (s->tsv_rows == 1 && is_label(key) && is_label(value) && !is_header(key, value)) {
        s->is_key_label = is_usual_label(key);
        if (s->is_key_label && is_usual_label(value)) warn_if(s, WARNING_header, true);
        else s->label_line = s->line;
    } else if (s->tsv_rows == 2 && s->label_line != 0) {
        if (2 * digits_in(value) <= value.size && !(s->is_key_label && digits_in(key) > 0)) return;
        warn_if(s, WARNING_header, true);
        s->warnings[WARNING_header].first_line = s->label_line;
    }
}

/* Such as "Total", "Grand total:" or "TOTAL (EUR)". */
static bool is_total_label(struct kv_slice cell)
{
    static const char *const words[] = {"total",  "totals", "grand total",   "subtotal",       "sum",
                                        "summe",  "gesamt", "gesamtsumme",   "gesamtergebnis", "totale",
                                        "totaal", "suma",   "total general", "total général",  "合計",
                                        "合计",   "总计"};
    bool more;
    cell = lines_trim(lines_cut(&cell, '(', &more));
    if (cell.size > 0 && cell.data[cell.size - 1] == ':') cell.size--;
    for (size_t i = 0; cell.size <= LABEL_BYTES_MAX && i < sizeof words / sizeof words[0]; i++)
        if (lines_same_name(cell, kv_str(words[i]))) return true;
    return false;
}

/* At the end of the file. Further up, "total" is an ordinary key. */
static void total_inspect(struct source *s)
{
    if (s->total_line == 0 || s->rows_after_total > FOOTER_ROWS_MAX) return;
    s->warnings[WARNING_total].rows = 1;
    s->warnings[WARNING_total].first_line = s->total_line;
}

/* Looks at the cells as the file spells them: an escaped byte is there on purpose. */
static void cells_inspect(struct source *s, struct kv_slice key, struct kv_slice value)
{
    bool is_tsv = s->options.format == LINES_TSV;
    bool has_control = either_has(key, value, 0) || (is_tsv && either_has(key, value, '\r'));
    warn_if(s, WARNING_escapes, is_tsv && !s->options.no_escapes && either_has(key, value, '\\'));
    warn_if(s, WARNING_quotes, is_tsv && (is_quoted(key) || is_quoted(value)));
    warn_if(s, WARNING_header, s->options.header != HEADER_ABSENT && is_header(key, value));
    if (is_tsv && s->options.header == HEADER_DETECT && !s->columns.has_header) tsv_header_inspect(s, key, value);
    s->rows_after_total++;
    if (is_total_label(key)) {
        s->total_line = s->line;
        s->rows_after_total = 0;
    }
    warn_if(s, WARNING_spaces, has_spaces_around(key) || (!is_tsv && has_spaces_around(value)));
    warn_if(s, WARNING_empty_key, key.size == 0);
    warn_if(s, WARNING_empty_value, value.size == 0);
    warn_if(s, WARNING_not_utf8, s->options.encoding == NULL && !(kv_utf8_valid(key) && kv_utf8_valid(value)));
    warn_if(s, WARNING_control, s->options.encoding == NULL && (has_control || lines_starts_with(key, LINES_BOM)));
}

static void formulas_restore(struct source *s, struct lines_cells *cells)
{
    struct kv_slice key = formula_unescape(cells->key), value = formula_unescape(cells->value);
    if (s->options.has_escaped_formulas || s->columns.has_escaped_formulas) {
        cells->key = key;
        cells->value = value;
    }
    warn_if(s, WARNING_apostrophe, key.size < cells->key.size || value.size < cells->value.size);
}

static enum kv_err row_from_columns(struct source *s, struct kv_buf *storage, struct lines_row *row)
{
    const struct source_options *o = &s->options;
    for (bool is_data = false; !is_data;) {
        enum kv_err err = record_read(s);
        if (err != KV_OK) return err;
        is_data = record_width(&s->record) > 0;
        warn_if(s, WARNING_empty_row, !is_data);
        if (!is_data || s->has_columns) continue;
        const char *wrong = columns_choose(&s->columns, &s->record, o->columns, o->header, s->why);
        if (wrong != NULL) return refuse(s, wrong);
        s->has_columns = true;
        is_data = !s->columns.has_header;
        warn_if(s, WARNING_unknown_column, s->columns.has_unknown);
        warn_if(s, WARNING_first_row, is_data && o->format == LINES_CSV && o->header == HEADER_DETECT);
    }
    struct lines_cells cells;
    const char *wrong = columns_pick(&s->columns, &s->record, &cells);
    if (wrong != NULL) return refuse(s, wrong);
    if (o->format == LINES_CSV) formulas_restore(s, &cells);
    cells.is_escaped = o->format == LINES_TSV && !o->no_escapes;
    enum kv_err err = lines_parse_cells(&cells, storage, row, s->why);
    if (err == KV_OK && row->type[0] == '\0') cells_inspect(s, cells.key, cells.value);
    return err;
}

static bool is_label_row(struct kv_slice line)
{
    uint32_t count = 0;
    for (bool more = true; more; count++)
        if (!is_label(lines_cut(&line, '\t', &more))) return false;
    return count > 2;
}

static enum kv_err row_from_line(struct source *s, struct kv_buf *storage, struct lines_row *row)
{
    struct kv_slice line;
    enum kv_err err = row_line_read(s, &line);
    if (err != KV_OK) return err;
    err = lines_parse(s->options.format, line, storage, row, s->why);
    if (err == KV_MALFORMED && s->options.format == LINES_TSV && s->tsv_rows == 0 && is_label_row(line))
        return refuse(s, "this row looks like a header; add --header, or --columns KEY,VALUE[,TTL] with its names");
    if (err != KV_OK || s->options.format != LINES_TSV || row->type[0] != '\0') return err;
    bool more;
    struct kv_slice key = lines_cut(&line, '\t', &more);
    cells_inspect(s, key, lines_cut(&line, '\t', &more));
    return KV_OK;
}

enum kv_err source_next(struct source *s, struct kv_buf *storage, struct lines_row *row)
{
    const struct source_options *o = &s->options;
    enum kv_err err = s->started ? KV_OK : dialect_detect(s);
    bool by_columns = o->format == LINES_CSV || o->columns != NULL || o->header == HEADER_PRESENT || o->no_escapes;
    if (err == KV_OK) err = by_columns ? row_from_columns(s, storage, row) : row_from_line(s, storage, row);
    if (err == KV_NOT_FOUND) total_inspect(s);
    if (err == KV_NO_SPACE) snprintf(s->why, sizeof s->why, "out of memory");
    if (err != KV_OK) return err;
    if (row->key.size > KV_USER_KEY_BYTES_MAX) {
        snprintf(s->why, sizeof s->why, "a key of %zu bytes; the limit is %d", row->key.size, KV_USER_KEY_BYTES_MAX);
        return KV_MALFORMED;
    }
    warn_if(s, WARNING_short_ttl, o->format != LINES_JSONL && row->ttl_ms > 0 && row->ttl_ms < SHORT_TTL_MS);
    warn_if(s, WARNING_ttl_column,
            o->format == LINES_TSV && o->columns == NULL && !s->columns.has_header && row->ttl_ms > 0);
    warn_if(s, WARNING_unknown_field, row->has_unknown_field);
    return KV_OK;
}
