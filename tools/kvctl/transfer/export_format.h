#ifndef KVCTL_EXPORT_FORMAT_H
#define KVCTL_EXPORT_FORMAT_H
#include "tools/kvctl/args.h"
#include "tools/kvctl/transfer/collection_rows.h"
#include "tools/kvctl/transfer/lines.h"
#include "tools/kvctl/output.h"

/* How `kvctl export` spells its rows. */
enum export_column {
    EXPORT_KEY,
    EXPORT_VALUE,
    EXPORT_TTL,
    EXPORT_EXPIRES_AT,
    EXPORT_VERSION,
    EXPORT_TYPE,
    EXPORT_COLUMNS
};

struct export_format {
    enum lines_format format;
    bool absolute_expiry;
    bool for_spreadsheet; /* formulas are escaped (formula.h) */
    uint64_t formulas;    /* keys and values written so far that look like one */
    /* CSV only */
    enum export_column columns[EXPORT_COLUMNS];
    uint32_t column_count;
    uint8_t delimiter;
    bool has_header;
    bool to_terminal; /* control characters are escaped */
};

/* From the options and the file's name. Returns NULL, or what is wrong. */
const char *export_format_parse(struct export_format *f, const struct args *a, const char *path);
void export_format_header(const struct export_format *f, struct kv_buf *out);
void export_format_row(struct export_format *f, const struct output_row *row, uint64_t wall_ms, struct kv_buf *out);
bool export_format_has_lifetimes(const struct export_format *f);     /* in place of deadlines */
bool export_format_holds_collections(const struct export_format *f); /* CSV does with the column `type` */
void export_format_collection(struct export_format *f, const struct collection_row *row, uint64_t wall_ms,
                              struct kv_buf *out);
#endif
