/* reader_stream.c shows the layout of a stream. */
#include "server/commands/rdb/writer.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/commands/rdb/format.h"
#include "server/commands/rdb/packed.h"

enum { NODE_ENTRIES = 100, NODE_BYTES = 4096 }; /* Redis's defaults */

static void put_le64(struct kv_buf *out, uint64_t number)
{
    uint8_t bytes[8];
    le64_put(bytes, number);
    kv_buf_append(out, bytes, sizeof bytes);
}

static void put_be(struct kv_buf *out, uint64_t number, size_t size)
{
    for (; size > 0; size--) kv_buf_append_u8(out, (uint8_t)(number >> (8 * (size - 1))));
}

static void put_length(struct kv_buf *out, uint64_t length)
{
    if (length < 1 << 6) put_be(out, length, 1);
    else if (length < 1 << 14) put_be(out, LENGTH_14 << 8 | length, 2);
    else kv_buf_append_u8(out, length <= UINT32_MAX ? LENGTH_32 : LENGTH_64);
    if (length >= 1 << 14) put_be(out, length, length <= UINT32_MAX ? 4 : 8);
}

static void put_string(struct kv_buf *out, struct kv_slice string)
{
    int64_t number = 0;
    if (!kv_parse_i64(string, &number) || number != (int32_t)number) {
        put_length(out, string.size);
        kv_buf_append_slice(out, string);
        return;
    }
    uint8_t bytes[5] = {STRING_INT32};
    if (number == (int16_t)number) bytes[0] = number == (int8_t)number ? STRING_INT8 : STRING_INT16;
    le32_put(bytes + 1, (uint32_t)number);
    kv_buf_append(out, bytes, 1 + ((size_t)1 << (bytes[0] - STRING_INT8)));
}

static void put_id(struct kv_buf *out, struct rdb_id id)
{
    put_length(out, id.ms);
    put_length(out, id.sequence);
}

static void put_raw_id(struct kv_buf *out, struct rdb_id id)
{
    put_be(out, id.ms, 8);
    put_be(out, id.sequence, 8);
}

static void count_begin(struct rdb_writer *w)
{
    kv_buf_append_u8(w->out, LENGTH_32);
    w->count = 0;
    w->count_offset = w->taken + w->out->size;
    put_be(w->out, 0, 4);
}

static void count_end(struct rdb_writer *w)
{
    uint8_t bytes[4];
    be32_put(bytes, (uint32_t)w->count);
    if (w->count > UINT32_MAX) w->out->failed = w->out->is_over_limit = true;
    if (w->out->failed) return;
    if (w->count_offset < w->taken) w->overwrite(w, w->count_offset, kv_slice(bytes, sizeof bytes));
    else memcpy(w->out->data + w->out->start + (w->count_offset - w->taken), bytes, sizeof bytes);
}

/* ---- the entries of a stream ---- */

static void node_end(struct rdb_writer *w)
{
    struct rdb_stream_writer *s = &w->stream;
    if (s->node_entries == 0) return;
    struct kv_buf *head = &w->scratch;
    kv_buf_clear(head);
    listpack_put_number(head, (int64_t)s->node_entries);
    listpack_put_number(head, 0);
    listpack_put_number(head, (int64_t)s->node_pairs);
    kv_buf_append_slice(head, kv_buf_slice(&w->fields));
    listpack_put_number(head, 0);
    uint8_t header[LISTPACK_HEADER_BYTES];
    uint64_t size = sizeof header + head->size + w->node.size + 1, elements = 4 + s->node_pairs + s->node_elements;
    le32_put(header, (uint32_t)size);
    le16_put(header + 4, elements < PACKED_COUNT_UNKNOWN ? (uint16_t)elements : PACKED_COUNT_UNKNOWN);
    put_length(w->out, FORMAT_ID_BYTES);
    put_raw_id(w->out, s->base);
    put_length(w->out, size);
    kv_buf_append(w->out, header, sizeof header);
    kv_buf_append_slice(w->out, kv_buf_slice(head));
    kv_buf_append_slice(w->out, kv_buf_slice(&w->node));
    kv_buf_append_u8(w->out, PACKED_END);
    if (head->failed || w->node.failed || w->fields.failed) w->out->failed = true;
    kv_buf_clear(&w->node);
    s->node_entries = s->node_elements = 0;
    w->count++;
}

static void word_put(struct rdb_writer *w, struct kv_buf *out, struct kv_slice word)
{
    if (listpack_has_two_forms(word.size)) w->disputed_bytes = word.size;
    listpack_put_bytes(out, word, w->dialect == RDB_REDIS_8_8 || w->dialect == RDB_VALKEY_9_1);
}

static void entry_write(struct rdb_writer *w, const struct rdb_item *entry)
{
    struct rdb_stream_writer *s = &w->stream;
    size_t pairs = entry->word_count / 2;
    if (s->node_entries == NODE_ENTRIES || w->node.size >= NODE_BYTES) node_end(w);
    struct kv_buf *fields = s->node_entries == 0 ? &w->fields : &w->scratch;
    kv_buf_clear(fields);
    for (size_t i = 0; i < pairs; i++) word_put(w, fields, entry->words[2 * i]);
    if (fields->failed) w->out->failed = true;
    if (s->node_entries++ == 0) {
        s->base = entry->id;
        s->node_pairs = pairs;
    }
    bool is_same = kv_slice_eq(kv_buf_slice(fields), kv_buf_slice(&w->fields));
    listpack_put_number(&w->node, is_same ? ENTRY_SAME_FIELDS : 0);
    listpack_put_number(&w->node, (int64_t)(entry->id.ms - s->base.ms));
    listpack_put_number(&w->node, (int64_t)(entry->id.sequence - s->base.sequence));
    if (!is_same) listpack_put_number(&w->node, (int64_t)pairs);
    for (size_t i = 0; i < 2 * pairs; i++)
        if (!is_same || i % 2 == 1) word_put(w, &w->node, entry->words[i]);
    size_t elements = is_same ? 3 + pairs : 4 + 2 * pairs;
    listpack_put_number(&w->node, (int64_t)elements);
    s->node_elements += elements + 1;
    if (s->length++ == 0) s->first = entry->id;
    s->top = entry->id;
}

static void state_write(struct rdb_writer *w, const struct rdb_item *state)
{
    struct rdb_stream_writer *s = &w->stream;
    node_end(w);
    count_end(w);
    s->added = (uint64_t)state->count > s->length ? (uint64_t)state->count : s->length;
    put_length(w->out, s->length);
    put_id(w->out, rdb_id_cmp(state->id, s->top) > 0 ? state->id : s->top);
    put_id(w->out, s->first);
    put_id(w->out, state->max_deleted_id);
    put_length(w->out, s->added);
    count_begin(w);
    w->is_empty = false;
}

/* ---- groups ---- */

/* A pending entry, or a consumer, which has the id 0-0 that no entry has. */
struct claim {
    struct rdb_id id;
    uint64_t time_ms, deliveries;
    size_t name_offset; /* in `names` */
    struct kv_slice name;
};

static bool is_pending(const struct claim *c)
{
    return c->id.ms != 0 || c->id.sequence != 0;
}

static void claim_add(struct rdb_writer *w, const struct rdb_item *item)
{
    struct claim c = {.time_ms = item->time_ms, .name.size = item->name.size};
    if (item->kind == RDB_PENDING) {
        c.id = item->id;
        c.deliveries = (uint64_t)item->count;
    }
    struct kv_slice names = kv_buf_slice(&w->names);
    bool is_last_name = c.name.size > 0 && names.size >= c.name.size &&
                        kv_slice_eq(kv_slice(names.data + names.size - c.name.size, c.name.size), item->name);
    if (!is_last_name) kv_buf_append_slice(&w->names, item->name);
    c.name_offset = w->names.size - c.name.size;
    kv_buf_append(&w->claims, &c, sizeof c);
    if (w->names.failed || w->claims.failed) w->out->failed = true;
}

static int id_order(const void *a, const void *b)
{
    return rdb_id_cmp(((const struct claim *)a)->id, ((const struct claim *)b)->id);
}

static int consumer_order(const void *a, const void *b)
{
    int order = kv_slice_cmp(((const struct claim *)a)->name, ((const struct claim *)b)->name);
    return order != 0 ? order : id_order(a, b);
}

/* Drops repeated ids, and returns how many claims are left. */
static size_t pendings_write(struct kv_buf *out, struct claim *claims, size_t count)
{
    size_t kept = 0, pending = 0;
    if (count > 0) qsort(claims, count, sizeof *claims, id_order);
    for (size_t i = 0; i < count; i++) {
        if (kept > 0 && is_pending(&claims[i]) && id_order(&claims[i], &claims[kept - 1]) == 0) continue;
        pending += is_pending(&claims[i]);
        claims[kept++] = claims[i];
    }
    put_length(out, pending);
    for (size_t i = kept - pending; i < kept; i++) {
        put_raw_id(out, claims[i].id);
        put_le64(out, claims[i].time_ms);
        put_length(out, claims[i].deliveries);
    }
    return kept;
}

static void consumers_write(struct kv_buf *out, struct claim *claims, size_t count)
{
    size_t consumers = 0;
    if (count > 0) qsort(claims, count, sizeof *claims, consumer_order);
    for (size_t i = 0; i < count; i++) consumers += i == 0 || !kv_slice_eq(claims[i].name, claims[i - 1].name);
    put_length(out, consumers);
    for (size_t first = 0, end = 0; first < count; first = end) {
        size_t owned = 0;
        for (; end < count && kv_slice_eq(claims[end].name, claims[first].name); end++)
            owned += is_pending(&claims[end]);
        put_string(out, claims[first].name);
        put_le64(out, claims[first].time_ms);
        put_length(out, owned);
        for (size_t i = end - owned; i < end; i++) put_raw_id(out, claims[i].id);
    }
}

static void group_end(struct rdb_writer *w)
{
    struct claim *claims = (void *)w->claims.data;
    size_t count = w->claims.size / sizeof *claims;
    if (!w->stream.has_group) return;
    for (size_t i = 0; i < count; i++)
        claims[i].name.data = claims[i].name.size == 0 ? NULL : w->names.data + claims[i].name_offset;
    consumers_write(w->out, claims, pendings_write(w->out, claims, count));
    w->stream.has_group = false;
}

static void group_write(struct rdb_writer *w, const struct rdb_item *group)
{
    group_end(w);
    kv_buf_clear(&w->claims);
    kv_buf_clear(&w->names);
    put_string(w->out, group->name);
    put_id(w->out, group->id);
    /* Newer servers refuse a group that has read more entries than were added. */
    put_length(w->out, group->count > (int64_t)w->stream.added ? w->stream.added : (uint64_t)group->count);
    w->stream.has_group = true;
    w->count++;
}

/* ---- keys ---- */

#define REDIS_FIELD_MS_MAX ((UINT64_C(1) << 46) - 1) /* in the year 4199; Redis takes no later deadline */

static bool is_valkey(enum rdb_dialect dialect)
{
    return dialect == RDB_VALKEY_9 || dialect == RDB_VALKEY_9_1;
}

static void key_write(struct rdb_writer *w, const struct rdb_item *key)
{
    static const uint8_t codes[] = {[RDB_STRING] = CODE_STRING, [RDB_LIST] = CODE_LIST, [RDB_SET] = CODE_SET,
                                    [RDB_ZSET] = CODE_ZSET,     [RDB_HASH] = CODE_HASH, [RDB_STREAM] = CODE_STREAM_2};
    static_assert(sizeof codes / sizeof codes[0] == RDB_OTHER, "one for each");
    assert(key->type < RDB_OTHER);
    w->type = key->type;
    w->is_empty = true;
    w->disputed_bytes = 0;
    w->stream = (struct rdb_stream_writer){0};
    kv_buf_clear(&w->node);
    if (!w->is_payload && key->time_ms != 0) {
        kv_buf_append_u8(w->out, CODE_DEADLINE_MS);
        put_le64(w->out, key->time_ms);
    }
    w->has_field_deadlines = key->type == RDB_HASH && key->has_field_deadlines;
    assert(!w->has_field_deadlines || w->dialect != RDB_REDIS_7_0);
    uint8_t timed_code = is_valkey(w->dialect) ? CODE_VALKEY_HASH_DEADLINES : CODE_HASH_DEADLINES;
    kv_buf_append_u8(w->out, w->has_field_deadlines ? timed_code : codes[key->type]);
    if (!w->is_payload) put_string(w->out, key->name);
    /* Redis adds each field's number to this one, less 1. */
    if (w->has_field_deadlines && !is_valkey(w->dialect)) put_le64(w->out, 1);
    if (key->type != RDB_STRING) count_begin(w);
}

static void element_write(struct rdb_writer *w, const struct rdb_item *element)
{
    uint64_t bits = 0;
    memcpy(&bits, &element->score, sizeof bits);
    if (w->has_field_deadlines && !is_valkey(w->dialect))
        put_length(w->out, element->time_ms < REDIS_FIELD_MS_MAX ? element->time_ms : REDIS_FIELD_MS_MAX);
    bool is_part = w->type == RDB_STRING && element->string_bytes != 0;
    if (is_part && element->part_offset == 0) put_length(w->out, element->string_bytes);
    if (is_part) kv_buf_append_slice(w->out, element->name);
    else put_string(w->out, element->name);
    if (w->type == RDB_HASH) put_string(w->out, element->value);
    if (w->has_field_deadlines && is_valkey(w->dialect))
        put_le64(w->out, element->time_ms == 0 ? UINT64_MAX : element->time_ms);
    if (w->type == RDB_ZSET) put_le64(w->out, bits);
    w->count++;
    w->is_empty = false;
}

void rdb_write(struct rdb_writer *w, const struct rdb_item *item)
{
    if (w->out->failed) return;
    switch (item->kind) {
    case RDB_KEY: key_write(w, item); break;
    case RDB_ELEMENT: element_write(w, item); break;
    case RDB_ENTRY: entry_write(w, item); break;
    case RDB_STATE: state_write(w, item); break;
    case RDB_GROUP: group_write(w, item); break;
    case RDB_CONSUMER:
    case RDB_PENDING: claim_add(w, item); break;
    case RDB_KEY_END:
        group_end(w);
        if (w->type != RDB_STRING) count_end(w);
        break;
    case RDB_AUX:
    case RDB_UNSUPPORTED: assert(false && "no part of a key");
    }
}

void rdb_writer_free(struct rdb_writer *w)
{
    struct kv_buf *buffers[] = {&w->node, &w->fields, &w->scratch, &w->names, &w->claims};
    for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) kv_buf_free(buffers[i]);
}

void rdb_write_library(struct kv_buf *out, struct kv_slice code)
{
    kv_buf_append_u8(out, CODE_FUNCTIONS);
    put_string(out, code);
}

static const uint8_t versions[] = {[RDB_REDIS_7_0] = FORMAT_VERSION_WRITTEN,
                                   [RDB_REDIS_7_4] = FORMAT_VERSION_FIELDS,
                                   [RDB_VALKEY_9] = FORMAT_VERSION_VALKEY,
                                   [RDB_REDIS_8_8] = FORMAT_VERSION_REDIS_8_8,
                                   [RDB_VALKEY_9_1] = FORMAT_VERSION_VALKEY};

void rdb_write_payload_end(struct kv_buf *out, enum rdb_dialect dialect)
{
    kv_buf_append(out, (const uint8_t[]){versions[dialect], 0}, 2);
    put_le64(out, rdb_checksum(0, kv_buf_slice(out)));
}

void rdb_write_file_begin(struct kv_buf *out, enum rdb_dialect dialect)
{
    if (is_valkey(dialect)) kv_buf_printf(out, "VALKEY%03d", versions[dialect]);
    else kv_buf_printf(out, "REDIS%04d", versions[dialect]);
}

void rdb_write_database(struct kv_buf *out, uint32_t number)
{
    kv_buf_append_u8(out, CODE_DATABASE);
    put_length(out, number);
}

void rdb_write_file_end(struct kv_buf *out, uint64_t checksum)
{
    kv_buf_append_u8(out, CODE_END);
    put_le64(out, rdb_checksum(checksum, kv_buf_slice(out)));
}
