#include "server/backup/archive/protocol.h"

#include "client/base/endian.h"
#include "client/wire/feed.h"
#include "storage/format/row_class.h"

#define RECORD_FLUSHES (UINT64_C(1) << 63)
#define RECORD_IS_HOLD (UINT64_C(1) << 62)

void archive_position_encode(const struct archive_position *p, struct kv_buf *out)
{
    kv_feed_put_number(out, p->generation);
    kv_feed_put_number(out, p->epoch);
    kv_feed_put_number(out, p->offset);
}

bool archive_position_decode(struct kv_slice bytes, struct archive_position *out)
{
    struct kv_feed_input in = {.rest = bytes};
    out->generation = (uint32_t)kv_feed_get_number(&in, ARCHIVE_GENERATION_MAX);
    out->epoch = (uint32_t)kv_feed_get_number(&in, INT32_MAX);
    out->offset = kv_feed_get_number(&in, INT64_MAX);
    return !in.failed;
}

void archive_page_encode(const struct archive_page *p, struct kv_buf *out)
{
    kv_feed_put_number(out, p->clock);
    kv_feed_put_number(out, p->is_last);
    kv_feed_put_number(out, p->epoch);
    kv_feed_put_number(out, p->origin);
    kv_feed_put_bytes(out, p->from);
    kv_feed_put_bytes(out, p->to);
    kv_buf_append_slice(out, p->bytes);
}

bool archive_page_decode(struct kv_slice bytes, struct archive_page *out)
{
    struct kv_feed_input in = {.rest = bytes};
    out->clock = kv_feed_get_number(&in, UINT64_MAX);
    out->is_last = kv_feed_get_number(&in, 1) != 0;
    out->epoch = (uint32_t)kv_feed_get_number(&in, INT32_MAX);
    out->origin = (enum archive_origin)kv_feed_get_number(&in, ARCHIVE_BEGAN_EMPTY);
    out->from = kv_feed_get_bytes(&in, UINT16_MAX);
    out->to = kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX);
    out->bytes = in.rest;
    return !in.failed;
}

void archive_record_header(const struct archive_record *r, uint8_t out[ARCHIVE_RECORD_HEADER_BYTES])
{
    assert(r->changes.size <= UINT32_MAX);
    le32_put(out, (uint32_t)r->changes.size);
    le64_put(out + 4, r->time_ms | (r->flushes ? RECORD_FLUSHES : 0) | (r->is_hold ? RECORD_IS_HOLD : 0));
}

bool archive_record_next(struct kv_slice *bytes, struct archive_record *out)
{
    if (bytes->size < ARCHIVE_RECORD_HEADER_BYTES) return false;
    size_t size = le32_get(bytes->data), rest = bytes->size - ARCHIVE_RECORD_HEADER_BYTES;
    if (size > rest) return false;
    uint64_t word = le64_get(bytes->data + 4);
    *out = (struct archive_record){.time_ms = word & ARCHIVE_TIME_MS_MAX,
                                   .is_hold = (word & RECORD_IS_HOLD) != 0,
                                   .flushes = (word & RECORD_FLUSHES) != 0,
                                   .changes = kv_slice(bytes->data + ARCHIVE_RECORD_HEADER_BYTES, size)};
    *bytes = kv_slice(out->changes.data + size, rest - size);
    return true;
}

void archive_hold_encode(const struct archive_hold *h, struct kv_buf *out)
{
    kv_feed_put_number(out, h->is_held);
    kv_feed_put_bytes(out, h->range.from);
    kv_feed_put_bytes(out, h->range.to);
}

bool archive_hold_decode(struct kv_slice bytes, struct archive_hold *out)
{
    struct kv_feed_input in = {.rest = bytes};
    out->is_held = kv_feed_get_number(&in, 1) != 0;
    out->range.from = kv_feed_get_bytes(&in, STORE_KEY_BYTES_MAX);
    out->range.to = kv_feed_get_bytes(&in, STORE_KEY_BYTES_MAX);
    return !in.failed && out->range.from.size >= sizeof(uint32_t) && kv_slice_cmp(out->range.from, out->range.to) < 0;
}

void archive_note_encode(const struct archive_note *n, struct kv_buf *out)
{
    kv_feed_put_bytes(out, kv_slice(n->id, sizeof n->id));
    kv_feed_put_number(out, n->heard_ms);
    kv_feed_put_number(out, n->moment_ms);
    kv_feed_put_number(out, n->is_read_only);
    kv_buf_append_slice(out, n->rest);
}

bool archive_note_decode(struct kv_slice bytes, struct archive_note *out)
{
    struct kv_feed_input in = {.rest = bytes};
    struct kv_slice id = kv_feed_get_bytes(&in, sizeof out->id);
    out->heard_ms = kv_feed_get_number(&in, INT64_MAX);
    out->moment_ms = kv_feed_get_number(&in, INT64_MAX);
    out->is_read_only = kv_feed_get_number(&in, 1) != 0;
    out->rest = in.rest;
    if (in.failed || id.size != sizeof out->id) return false;
    memcpy(out->id, id.data, id.size);
    return true;
}

void archive_note_key(const char *name, struct kv_key *out)
{
    enum kv_err err = kv_key_encode(&kv_key_rule_system, kv_str(name), out);
    assert(err == KV_OK);
}
