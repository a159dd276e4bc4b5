#ifndef KVCTL_LINES_H
#define KVCTL_LINES_H
#include <iconv.h>
#include <stdio.h>

#include "client/base/buf.h"
#include "client/base/err.h"

/* Text files of rows (docs/reference/file-formats.md): their encodings, lines, and formats with one row a line. */
enum lines_format { LINES_TSV, LINES_JSONL, LINES_CSV };
/* A line holds the largest stream entry, also if JSON writes each byte as six. */
enum { LINES_BYTES_MAX = 96 << 20, LINES_CHUNK_BYTES = 64 << 10, LINES_WHY_BYTES = 300 };

/* By the extension, in any case: .jsonl, .ndjson, .json, .csv; everything else is TSV. */
enum lines_format lines_format_of(const char *path);
/* The values of --format and --delimiter. False: not one of them. */
bool lines_format_find(const char *name, enum lines_format *format);
bool lines_delimiter_find(const char *name, uint8_t *delimiter);

/* Reads line by line in bounded memory. Zero it and set `file`. A byte order mark is dropped, and UTF-16 and UTF-32
 * become UTF-8; other bytes pass unchanged unless `encoding` is set. */
struct lines_reader {
    FILE *file;
    const char *encoding; /* a name for iconv; NULL: set by the first read if it detects one */
    bool cr_ends_line;    /* a lone CR too; set by the first read if the file has no LF */
    uint64_t offset;      /* behind the last line returned, in the decoded text */
    uint64_t number;      /* of the last line returned, from 1 */
    uint64_t file_bytes;  /* read from the file so far */
    size_t taken;         /* bytes of the last line with its ending, which follows it in memory */
    /* private */
    struct kv_buf buf, undecoded;
    iconv_t decoder;
    bool started, has_decoder, is_undecodable, at_end;
};
/* The next line without its ending, valid until the next call. A last line without an ending counts.
 * KV_NOT_FOUND: the end; KV_TOO_BIG: over LINES_BYTES_MAX; KV_MALFORMED: not valid in the encoding;
 * KV_BAD_ARGUMENT: unknown encoding; KV_IO; KV_NO_SPACE. */
enum kv_err lines_next(struct lines_reader *r, struct kv_slice *line);
void lines_unread(struct lines_reader *r); /* the last line will be returned again */
void lines_free(struct lines_reader *r);   /* does not close the file */

struct lines_row {
    struct kv_slice key, value;     /* inside `storage` */
    uint64_t ttl_ms, expires_at_ms; /* 0: none; at most one is set */
    char type[24];                  /* empty for a string; else `value` holds items (collection_rows.h) */
    bool has_unknown_field;         /* JSON */
};
/* One line of TSV or JSON. KV_MALFORMED: `why` says what is wrong; KV_NO_SPACE. `storage` is cleared first. */
enum kv_err lines_parse(enum lines_format format, struct kv_slice line, struct kv_buf *storage, struct lines_row *out,
                        char why[LINES_WHY_BYTES]);

struct lines_cells {
    struct kv_slice key, value;
    struct kv_slice expiry; /* empty, a TTL in ms, or @ and Unix time in ms */
    struct kv_slice type;   /* empty, "string", or that of a collection's row */
    bool is_absolute;       /* `expiry` is Unix time even without the @ */
    bool is_escaped;        /* key and value use the escapes of TSV */
};
/* As lines_parse(), for a row that is already split. */
enum kv_err lines_parse_cells(const struct lines_cells *cells, struct kv_buf *storage, struct lines_row *out,
                              char why[LINES_WHY_BYTES]);

/* Takes the text before the first delimiter off `rest`. *more: there was a delimiter. */
struct kv_slice lines_cut(struct kv_slice *rest, uint8_t delimiter, bool *more);
struct kv_slice lines_trim(struct kv_slice text);           /* of spaces and tabs */
bool lines_may_name_expiry(struct kv_slice name);           /* it begins with "ttl" or "expir" */
bool lines_same_name(struct kv_slice a, struct kv_slice b); /* ignoring ASCII case and surrounding spaces */

static inline bool lines_has(struct kv_slice text, uint8_t byte)
{
    return text.size > 0 && memchr(text.data, byte, text.size) != NULL;
}

static inline bool lines_starts_with(struct kv_slice text, const char *prefix)
{
    return text.size > 0 && text.size >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}
#define LINES_BOM "\xEF\xBB\xBF"
#endif
