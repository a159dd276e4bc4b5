#include "server/commands/collection/stream.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "server/commands/collection/collection_args.h"

bool stream_id_next(struct stream_id *id)
{
    return ++id->sequence != 0 || ++id->ms != 0;
}

void stream_id_add_to_key(struct element_key *key, struct stream_id id)
{
    element_key_add_u64(key, id.ms);
    element_key_add_u64(key, id.sequence);
}

struct stream_id stream_id_of_subkey(struct kv_slice subkey)
{
    assert(subkey.size >= STREAM_ID_BYTES);
    const uint8_t *bytes = subkey.data + subkey.size - STREAM_ID_BYTES;
    return (struct stream_id){be64_get(bytes), be64_get(bytes + sizeof(uint64_t))};
}

struct kv_slice stream_id_format(struct stream_id id, char text[STREAM_ID_TEXT_BYTES])
{
    if (id.ms > INT64_MAX || id.sequence > INT64_MAX)
        return kv_slice(text, (size_t)snprintf(text, STREAM_ID_TEXT_BYTES, "%" PRIu64 "-%" PRIu64, id.ms, id.sequence));
    size_t size = kv_format_i64((int64_t)id.ms, text); /* several times as fast */
    text[size++] = '-';
    return kv_slice(text, size + kv_format_i64((int64_t)id.sequence, text + size));
}

void stream_id_reply(struct exec *x, struct stream_id id)
{
    char text[STREAM_ID_TEXT_BYTES];
    resp_put_bulk(x->reply, stream_id_format(id, text));
}

static bool read_number(struct kv_slice text, uint64_t *out)
{
    while (text.size > 1 && text.data[0] == '0') text = kv_slice(text.data + 1, text.size - 1);
    return kv_parse_u64(text, out);
}

bool stream_id_read(struct kv_slice text, uint64_t missing_sequence, struct stream_id *out)
{
    const uint8_t *dash = text.size == 0 ? NULL : memchr(text.data, '-', text.size);
    out->sequence = missing_sequence;
    if (dash == NULL) return read_number(text, &out->ms);
    size_t size = (size_t)(dash - text.data);
    return read_number(kv_slice(text.data, size), &out->ms) &&
           read_number(kv_slice(dash + 1, text.size - size - 1), &out->sequence);
}

bool stream_id_refuse(struct exec *x)
{
    return args_refuse(x, "Invalid stream ID specified as stream command argument");
}

bool stream_id_parse(struct exec *x, struct kv_slice text, struct stream_id *out)
{
    return stream_id_read(text, 0, out) || stream_id_refuse(x);
}

static bool parse_bound(struct exec *x, struct kv_slice text, bool is_end, struct stream_id *out)
{
    bool is_excluded = text.size > 1 && text.data[0] == '(';
    if (is_excluded) text = kv_slice(text.data + 1, text.size - 1);
    if (!is_excluded && (exec_word(text, "-") || exec_word(text, "+"))) {
        *out = text.data[0] == '-' ? STREAM_ID_MIN : STREAM_ID_MAX;
        return true;
    }
    if (!stream_id_read(text, is_end ? UINT64_MAX : 0, out)) return stream_id_refuse(x);
    if (!is_excluded) return true;
    if (!is_end) return stream_id_next(out) || args_refuse(x, "invalid start ID for the interval");
    return out->sequence-- != 0 || out->ms-- != 0 || args_refuse(x, "invalid end ID for the interval");
}

bool stream_id_parse_start(struct exec *x, struct kv_slice text, struct stream_id *out)
{
    return parse_bound(x, text, false, out);
}

bool stream_id_parse_end(struct exec *x, struct kv_slice text, struct stream_id *out)
{
    return parse_bound(x, text, true, out);
}

void stream_cursor_narrow(struct element_cursor *cursor, struct stream_range range)
{
    element_key_set(&cursor->to, element_key_slice(&cursor->from));
    stream_id_add_to_key(&cursor->from, range.start);
    stream_id_add_to_key(&cursor->to, range.end);
    element_key_add_u8(&cursor->to, 0);
}

void stream_entry_key(struct collection *c, struct stream_id id, struct element_key *out)
{
    element_key_of(c, TAG_ENTRY, out);
    stream_id_add_to_key(out, id);
}
