#include "client/wire/feed.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/json.h"

enum {
    VARINT_BYTES_MAX = 10,
    EVENT_HAS_VALUE = 0x10, /* beside the type */
    CURSOR_FORMAT = 1,
    CHECKSUM_BYTES = 4,
    KEYSPACE_BYTES = 4,
    BASE64 = sodium_base64_VARIANT_URLSAFE_NO_PADDING,
};

void kv_feed_put_number(struct kv_buf *out, uint64_t number)
{
    uint8_t *to = kv_buf_reserve(out, VARINT_BYTES_MAX);
    if (to == NULL) return;
    size_t size = 0;
    for (; number >= 0x80; number >>= 7) to[size++] = (uint8_t)(number | 0x80);
    to[size++] = (uint8_t)number;
    kv_buf_commit(out, size);
}

void kv_feed_put_bytes(struct kv_buf *out, struct kv_slice bytes)
{
    kv_feed_put_number(out, bytes.size);
    kv_buf_append_slice(out, bytes);
}

static struct kv_slice skip(struct kv_slice bytes, size_t size)
{
    return size == 0 ? bytes : kv_slice(bytes.data + size, bytes.size - size);
}

uint64_t kv_feed_get_number(struct kv_feed_input *in, uint64_t max)
{
    uint64_t number = 0;
    for (size_t i = 0; i < in->rest.size && i < VARINT_BYTES_MAX && !in->failed; i++) {
        number |= (uint64_t)(in->rest.data[i] & 0x7F) << 7 * i;
        if (in->rest.data[i] >= 0x80) continue;
        if (number > max) break;
        in->rest = skip(in->rest, i + 1);
        return number;
    }
    in->failed = true;
    return 0;
}

struct kv_slice kv_feed_get_bytes(struct kv_feed_input *in, size_t size_max)
{
    size_t size = kv_feed_get_number(in, size_max);
    if (size > in->rest.size) in->failed = true;
    if (in->failed) return kv_slice(NULL, 0);
    struct kv_slice bytes = kv_slice(in->rest.data, size);
    in->rest = skip(in->rest, size);
    return bytes;
}

/* ---- events ---- */

const char *kv_event_type_text(enum kv_event_type type)
{
    switch (type) {
    case KV_EVENT_PUT: return "put";
    case KV_EVENT_DELETE: return "delete";
    case KV_EVENT_EXPIRE: return "expire";
    case KV_EVENT_FLUSH: return "flush";
    }
    return "unknown";
}

static size_t key_prefix_bytes(enum kv_key_kind kind)
{
    return kind == KV_KEY_RANGE ? KEYSPACE_BYTES : KV_KEY_PREFIX_BYTES_MAX;
}

/* The user key is written only if the encoded key does not end in it. */
void kv_event_encode(const struct kv_event *e, struct kv_buf *out)
{
    struct kv_slice from = e->range.from;
    bool is_inside = e->key.size <= from.size && kv_slice_eq(e->key, skip(from, from.size - e->key.size));
    kv_feed_put_number(out, (uint64_t)e->type | (e->has_value ? EVENT_HAS_VALUE : 0));
    kv_feed_put_number(out, e->time_ms);
    kv_feed_put_number(out, e->version.epoch);
    kv_feed_put_number(out, e->version.index);
    kv_feed_put_number(out, e->expire_ms);
    kv_feed_put_bytes(out, from);
    if (e->type == KV_EVENT_FLUSH) kv_feed_put_bytes(out, e->range.to);
    else kv_feed_put_bytes(out, is_inside ? kv_slice(NULL, 0) : e->key);
    if (e->has_value) kv_buf_append_slice(out, e->value);
}

bool kv_event_decode(struct kv_slice bytes, enum kv_key_kind kind, struct kv_event *out)
{
    struct kv_feed_input in = {.rest = bytes};
    uint64_t head = kv_feed_get_number(&in, UINT8_MAX), type = head & ~(uint64_t)EVENT_HAS_VALUE;
    if (type < KV_EVENT_PUT || type > KV_EVENT_FLUSH) return false;
    *out = (struct kv_event){.type = (enum kv_event_type)type, .has_value = (head & EVENT_HAS_VALUE) != 0};
    out->time_ms = kv_feed_get_number(&in, UINT64_MAX);
    out->version.epoch = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    out->version.index = kv_feed_get_number(&in, UINT64_MAX);
    out->expire_ms = kv_feed_get_number(&in, UINT64_MAX);
    out->range.from = kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX);
    struct kv_slice second = kv_feed_get_bytes(&in, SIZE_MAX);
    out->value = in.rest;
    if (in.failed || out->range.from.size < key_prefix_bytes(kind)) return false;
    if (out->type == KV_EVENT_FLUSH) out->range.to = second;
    else out->key = second.size > 0 ? second : skip(out->range.from, key_prefix_bytes(kind));
    return true;
}

static void json_range(struct kv_json *json, enum kv_key_kind kind, struct kv_range range)
{
    if (kind == KV_KEY_HASH && range.to.size >= KV_KEY_PREFIX_BYTES_MAX) {
        kv_json_array(json, "slots");
        kv_json_i64(json, NULL, kv_key_slot(range.from));
        kv_json_i64(json, NULL, kv_key_slot(range.to) - 1);
        kv_json_array_end(json);
        return;
    }
    kv_json_hex(json, "from", range.from);
    kv_json_hex(json, "to", range.to);
}

void kv_event_json(const struct kv_event *e, enum kv_key_kind kind, struct kv_buf *out)
{
    struct kv_json json = kv_json_members(out);
    kv_json_str(&json, "type", kv_event_type_text(e->type));
    if (e->type == KV_EVENT_FLUSH) json_range(&json, kind, e->range);
    else kv_json_bytes_member(&json, "key", e->key);
    if (e->has_value) kv_json_bytes_member(&json, "value", e->value);
    kv_json_format(&json, "version", "%u:%" PRIu64, e->version.epoch, e->version.index);
    kv_json_u64(&json, "time_ms", e->time_ms);
    if (e->expire_ms != 0) kv_json_u64(&json, "expire_ms", e->expire_ms);
}

/* ---- cursors ---- */

/* The keys of the span are `head` followed by those of `span`. */
static bool insert(struct kv_cursor *c, uint32_t at, struct kv_slice head, const struct kv_span *span)
{
    struct kv_span copy = *span;
    struct kv_buf keys = {0};
    kv_buf_append_slice(&keys, head);
    kv_buf_append_slice(&keys, span->from);
    copy.from.size = keys.size;
    kv_buf_append_slice(&keys, head);
    kv_buf_append_slice(&keys, span->segment);
    uint8_t *bytes = keys.failed || keys.size == 0 ? NULL : malloc(keys.size);
    struct kv_span *spans = bytes == NULL ? NULL : realloc(c->spans, (c->count + 1) * sizeof *spans);
    if (spans == NULL) {
        free(bytes);
    } else {
        memcpy(bytes, keys.data, keys.size);
        copy.from.data = bytes;
        copy.segment = kv_slice(bytes + copy.from.size, keys.size - copy.from.size);
        memmove(spans + at + 1, spans + at, (c->count - at) * sizeof *spans);
        spans[at] = copy;
        c->spans = spans;
        c->count++;
    }
    kv_buf_free(&keys);
    return spans != NULL;
}

bool kv_cursor_insert(struct kv_cursor *c, uint32_t at, const struct kv_span *span)
{
    return insert(c, at, kv_slice(NULL, 0), span);
}

void kv_cursor_remove(struct kv_cursor *c, uint32_t at)
{
    free((void *)c->spans[at].from.data);
    c->count--;
    memmove(c->spans + at, c->spans + at + 1, (c->count - at) * sizeof *c->spans);
}

void kv_cursor_free(struct kv_cursor *c)
{
    while (c->count > 0) kv_cursor_remove(c, c->count - 1);
    free(c->spans);
    c->spans = NULL;
}

/* Keys are written without the keyspace id, and a segment's key only if it differs from the span's. */
void kv_cursor_encode(const struct kv_cursor *c, struct kv_buf *out)
{
    struct kv_buf bytes = {0};
    kv_feed_put_number(&bytes, CURSOR_FORMAT << 2 | (unsigned)c->kind);
    kv_feed_put_number(&bytes, c->cluster);
    kv_feed_put_number(&bytes, c->keyspace);
    for (const struct kv_span *s = c->spans; s < c->spans + c->count; s++) {
        bool differs = !kv_slice_eq(s->from, s->segment);
        kv_feed_put_bytes(&bytes, skip(s->from, KEYSPACE_BYTES));
        kv_feed_put_number(&bytes, (uint64_t)s->epoch << 1 | differs);
        if (differs) kv_feed_put_bytes(&bytes, skip(s->segment, KEYSPACE_BYTES));
        kv_feed_put_number(&bytes, s->offset);
    }
    uint8_t checksum[CHECKSUM_BYTES];
    le32_put(checksum, kv_hash32(kv_buf_slice(&bytes), 0));
    kv_buf_append(&bytes, checksum, sizeof checksum);
    size_t room = sodium_base64_encoded_len(bytes.size, BASE64);
    char *text = bytes.failed ? NULL : (char *)kv_buf_reserve(out, room);
    if (text == NULL) out->failed = true;
    else kv_buf_commit(out, strlen(sodium_bin2base64(text, room, bytes.data, bytes.size, BASE64)));
    kv_buf_free(&bytes);
}

/* The spans ascend from the start of the keyspace, and none begins before its segment. */
static bool is_well_formed(const struct kv_cursor *c)
{
    struct kv_key start, end;
    kv_key_start(c->kind, c->keyspace, &start);
    kv_key_end(c->kind, c->keyspace, &end);
    for (uint32_t i = 0; i < c->count; i++) {
        const struct kv_span *s = &c->spans[i];
        if (i == 0 ? !kv_slice_eq(s->from, kv_key_slice(&start)) : kv_slice_cmp(s[-1].from, s->from) >= 0) return false;
        if (kv_slice_cmp(s->from, kv_key_slice(&end)) >= 0 || kv_slice_cmp(s->segment, s->from) > 0) return false;
        if (s->epoch == 0 || s->segment.size < key_prefix_bytes(c->kind)) return false;
    }
    return c->count > 0;
}

static enum kv_err cursor_read(struct kv_slice bytes, struct kv_cursor *c)
{
    struct kv_feed_input in = {.rest = bytes};
    uint64_t head = kv_feed_get_number(&in, UINT8_MAX);
    if (head >> 2 != CURSOR_FORMAT || (head & 3) > KV_KEY_LIST) return KV_MALFORMED;
    c->kind = (enum kv_key_kind)(head & 3);
    c->cluster = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    c->keyspace = (uint32_t)kv_feed_get_number(&in, INT32_MAX);
    uint8_t keyspace[KEYSPACE_BYTES];
    be32_put(keyspace, c->keyspace);
    while (in.rest.size > 0 && !in.failed) {
        struct kv_span s = {.from = kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX - KEYSPACE_BYTES)};
        uint64_t epoch = kv_feed_get_number(&in, (uint64_t)UINT32_MAX << 1 | 1);
        s.epoch = (uint32_t)(epoch >> 1);
        s.segment = (epoch & 1) != 0 ? kv_feed_get_bytes(&in, KV_KEY_BYTES_MAX - KEYSPACE_BYTES) : s.from;
        s.offset = kv_feed_get_number(&in, INT64_MAX);
        if (c->count == KV_PARTITIONS_MAX) return KV_MALFORMED;
        if (!insert(c, c->count, kv_slice(keyspace, sizeof keyspace), &s)) return KV_NO_MEMORY;
    }
    return !in.failed && is_well_formed(c) ? KV_OK : KV_MALFORMED;
}

enum kv_err kv_cursor_decode(struct kv_slice text, struct kv_cursor *out)
{
    *out = (struct kv_cursor){0};
    if (text.size == 0 || text.size > KV_CURSOR_BYTES_MAX) return KV_MALFORMED;
    uint8_t *bytes = malloc(text.size);
    if (bytes == NULL) return KV_NO_MEMORY;
    size_t size = 0;
    enum kv_err err = KV_MALFORMED;
    if (sodium_base642bin(bytes, text.size, (const char *)text.data, text.size, NULL, &size, NULL, BASE64) == 0 &&
        size > CHECKSUM_BYTES) {
        struct kv_slice body = kv_slice(bytes, size - CHECKSUM_BYTES);
        if (le32_get(bytes + body.size) == kv_hash32(body, 0)) err = cursor_read(body, out);
    }
    free(bytes);
    if (err != KV_OK) kv_cursor_free(out);
    return err;
}
