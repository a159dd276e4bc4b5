#include "tools/kvctl/transfer/lines.h"

#include <errno.h>
#include <strings.h>

enum {
    SNIFF_BYTES = 256,
    LOOKAHEAD_BYTES = 9 << 20, /* for a first LF: more than the largest value */
    DECODED_PER_BYTE_MAX = 4
};

bool lines_format_find(const char *name, enum lines_format *format)
{
    if (strcasecmp(name, "tsv") == 0) *format = LINES_TSV;
    else if (strcasecmp(name, "csv") == 0) *format = LINES_CSV;
    else if (strcasecmp(name, "jsonl") == 0) *format = LINES_JSONL;
    else return false;
    return true;
}

enum lines_format lines_format_of(const char *path)
{
    enum lines_format format;
    const char *dot = strrchr(path, '.');
    if (dot == NULL || dot == path) return LINES_TSV;
    if (strcasecmp(dot, ".json") == 0 || strcasecmp(dot, ".ndjson") == 0) return LINES_JSONL;
    return lines_format_find(dot + 1, &format) ? format : LINES_TSV;
}

bool lines_delimiter_find(const char *name, uint8_t *delimiter)
{
    if (strcmp(name, "tab") == 0 || strcmp(name, "\\t") == 0) name = "\t";
    *delimiter = (uint8_t)name[0];
    return strlen(name) == 1 && strchr(",;\t|: ", name[0]) != NULL;
}

/* By the byte order mark. Without one, UTF-16 shows by a NUL in most odd or most even places, and none in the others. */
static const char *encoding_detect(struct kv_slice head)
{
    if (head.size < 2) return NULL;
    if (head.size >= 4 && memcmp(head.data, "\xFF\xFE\0\0", 4) == 0) return "UTF-32LE";
    if (head.size >= 4 && memcmp(head.data, "\0\0\xFE\xFF", 4) == 0) return "UTF-32BE";
    if (lines_starts_with(head, "\xFF\xFE")) return "UTF-16LE";
    if (lines_starts_with(head, "\xFE\xFF")) return "UTF-16BE";
    size_t nuls[2] = {0}, size = head.size < SNIFF_BYTES ? head.size : SNIFF_BYTES;
    for (size_t i = 0; i < size; i++) nuls[i % 2] += head.data[i] == 0;
    if (head.data[1] == 0 && nuls[0] == 0 && nuls[1] > size / 4) return "UTF-16LE";
    if (head.data[0] == 0 && nuls[1] == 0 && nuls[0] > size / 4) return "UTF-16BE";
    return NULL;
}

/* Moves whole characters from `undecoded` to `buf`. The text before a bad one is kept, so the error names its line. */
static enum kv_err decode(struct lines_reader *r)
{
    struct kv_slice raw = kv_buf_slice(&r->undecoded);
    size_t in_left = raw.size, room = DECODED_PER_BYTE_MAX * raw.size, out_left = room;
    char *in = (char *)(uintptr_t)raw.data, *out = (char *)kv_buf_reserve(&r->buf, room);
    if (out == NULL) return KV_NO_SPACE;
    r->is_undecodable = iconv(r->decoder, &in, &in_left, &out, &out_left) == (size_t)-1 && errno != EINVAL;
    kv_buf_commit(&r->buf, room - out_left);
    kv_buf_consume(&r->undecoded, raw.size - in_left);
    return KV_OK;
}

static enum kv_err fill(struct lines_reader *r)
{
    if (r->is_undecodable) return KV_MALFORMED;
    struct kv_buf *into = r->has_decoder ? &r->undecoded : &r->buf;
    uint8_t *at = kv_buf_reserve(into, LINES_CHUNK_BYTES);
    if (at == NULL) return KV_NO_SPACE;
    size_t got = fread(at, 1, LINES_CHUNK_BYTES, r->file);
    kv_buf_commit(into, got);
    r->file_bytes += got;
    if (got > 0) return r->has_decoder ? decode(r) : KV_OK;
    if (ferror(r->file)) return KV_IO;
    r->is_undecodable = r->undecoded.size > 0;
    r->at_end = !r->is_undecodable;
    return KV_OK;
}

static enum kv_err start(struct lines_reader *r)
{
    r->started = true;
    enum kv_err err = fill(r);
    if (err != KV_OK || r->at_end) return err;
    if (r->encoding == NULL) r->encoding = encoding_detect(kv_buf_slice(&r->buf));
    bool is_binary = r->encoding != NULL && strcasecmp(r->encoding, "binary") == 0;
    if (r->encoding != NULL && !is_binary) {
        r->decoder = iconv_open("UTF-8", r->encoding);
        r->has_decoder = (intptr_t)r->decoder != -1;
        if (!r->has_decoder) return KV_BAD_ARGUMENT;
        r->undecoded = r->buf;
        r->buf = (struct kv_buf){0};
        err = decode(r);
    }
    if (is_binary) return KV_OK;
    if (lines_starts_with(kv_buf_slice(&r->buf), LINES_BOM)) r->offset = r->taken = strlen(LINES_BOM);
    while (err == KV_OK && !lines_has(kv_buf_slice(&r->buf), '\n')) {
        if (r->at_end || r->is_undecodable || r->buf.size > LOOKAHEAD_BYTES) {
            r->cr_ends_line = lines_has(kv_buf_slice(&r->buf), '\r');
            break;
        }
        err = fill(r);
    }
    return err;
}

/* The place of the first line ending from `from` on, or text.size. Of CR LF, that of the LF. */
static size_t ending_find(const struct lines_reader *r, struct kv_slice text, size_t from)
{
    if (!r->cr_ends_line) {
        const uint8_t *lf = from < text.size ? memchr(text.data + from, '\n', text.size - from) : NULL;
        return lf == NULL ? text.size : (size_t)(lf - text.data);
    }
    for (size_t i = from; i < text.size; i++)
        if (text.data[i] == '\n' || (text.data[i] == '\r' && i + 1 < text.size && text.data[i + 1] != '\n')) return i;
    return text.size;
}

enum kv_err lines_next(struct lines_reader *r, struct kv_slice *line)
{
    enum kv_err err = r->started ? KV_OK : start(r);
    kv_buf_consume(&r->buf, r->taken);
    r->taken = 0;
    for (size_t searched = 0; err == KV_OK; err = fill(r)) {
        struct kv_slice have = kv_buf_slice(&r->buf);
        size_t size = ending_find(r, have, searched);
        if (size < have.size || (r->at_end && have.size > 0)) {
            r->taken = size + (size < have.size);
            *line = kv_slice(have.data, size);
            if (size > 0 && have.data[size - 1] == '\r') line->size--;
            r->offset += r->taken;
            r->number++;
            return KV_OK;
        }
        if (r->at_end) return KV_NOT_FOUND;
        if (have.size > LINES_BYTES_MAX) return KV_TOO_BIG;
        searched = have.size > 0 ? have.size - 1 : 0; /* a final CR is still undecided */
    }
    return err;
}

void lines_unread(struct lines_reader *r)
{
    assert(r->taken > 0);
    r->offset -= r->taken;
    r->number--;
    r->taken = 0;
}

void lines_free(struct lines_reader *r)
{
    if (r->has_decoder) iconv_close(r->decoder);
    kv_buf_free(&r->buf);
    kv_buf_free(&r->undecoded);
}
