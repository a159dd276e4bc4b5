#ifndef KVCTL_SOURCE_H
#define KVCTL_SOURCE_H
#include "tools/kvctl/transfer/columns.h"

/* The rows of a file to import, in any format. What cannot be decided is an error; what is valid but may not be what
 * the user meant is counted as a warning. */
#define SOURCE_WARNINGS(X)                                                                                             \
    X(short_ttl, "a TTL under 10 seconds; if that column is not a TTL in ms, use --columns 1,2")                       \
    X(ttl_column, "the third column was taken as a TTL in ms; --columns 1,2 ignores it, --columns 1,2,3 confirms it")  \
    X(escapes, "backslash escapes were decoded; --no-escapes keeps them, as in Windows paths")                         \
    X(quotes, "quotes were stored as data; if a spreadsheet added them, use --format csv")                             \
    X(apostrophe, "an apostrophe before a formula was stored; if export added it, use --spreadsheet")                  \
    X(header, "looks like a header, but was stored; --header or --skip LINES leaves it out")                           \
    X(first_row, "the first row was stored as data; say --header or --no-header")                                      \
    X(total, "looks like a total, but was stored; remove the row from the file, and delete its key")                   \
    X(unknown_column, "further columns of the header were ignored; --columns chooses which to read")                   \
    X(spaces, "spaces or no-break spaces around a cell were stored")                                                   \
    X(empty_row, "only empty cells; skipped")                                                                          \
    X(empty_key, "the key is empty; is the row indented with a tab?")                                                  \
    X(empty_value, "an empty value was stored; is this row a title or a total?")                                       \
    X(not_utf8, "not UTF-8, and stored byte for byte; to convert, use for example --encoding windows-1252")            \
    X(control, "a NUL, carriage return or byte order mark was stored; check the encoding and line endings")            \
    X(unknown_field, "fields other than key, value, ttl_ms and expires_at_ms were ignored")

enum source_warning {
#define X(name, text) WARNING_##name,
    SOURCE_WARNINGS(X)
#undef X
        WARNING_COUNT
};

struct source_options {
    enum lines_format format;
    bool format_is_given; /* else it comes from the name, and the first line may overrule it */
    uint8_t delimiter;    /* of CSV; 0: detect */
    enum header header;
    const char *columns, *encoding; /* may be NULL */
    uint64_t skip_lines;
    bool no_escapes;
    bool has_escaped_formulas; /* CSV, even if no header says so */
};

struct source {
    struct source_options options;
    struct lines_reader reader;
    uint64_t line;             /* where the last row, or the error, begins */
    char why[LINES_WHY_BYTES]; /* of the error */
    struct {
        uint64_t rows, first_line;
    } warnings[WARNING_COUNT];
    /* private */
    struct record record;
    struct columns columns;
    bool started, has_columns;
    uint64_t tsv_rows;
    uint64_t total_line, rows_after_total; /* of the last row whose key is a word for a total; 0: none */
    uint64_t label_line; /* of a first TSV row that only the second can show to be a header; else 0 */
    bool is_key_label;   /* its first cell is a usual name of a column */
};

void source_init(struct source *s, FILE *file, const struct source_options *options);
void source_free(struct source *s); /* does not close the file; a zeroed source is fine */
/* KV_NOT_FOUND: the end. KV_MALFORMED, KV_IO, KV_NO_SPACE: see s->line and s->why, and do not call it again. */
enum kv_err source_next(struct source *s, struct kv_buf *storage, struct lines_row *row);
#endif
