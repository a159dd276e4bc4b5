#include "server/commands/catalog/restore_record.h"

#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "client/wire/feed.h"
#include "storage/store/store.h"

static void part_encode(const struct restore_part *p, struct kv_buf *out)
{
    const uint64_t numbers[] = {p->target, p->source, p->saved, p->keeping, p->has_saved_keys, p->budget, p->eviction};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) kv_feed_put_number(out, numbers[i]);
    kv_feed_put_bytes(out, p->name);
    kv_feed_put_bytes(out, p->from);
    kv_feed_put_bytes(out, p->to);
}

static void part_decode(struct kv_feed_input *in, struct restore_part *p)
{
    p->target = (uint32_t)kv_feed_get_number(in, INT32_MAX);
    p->source = (uint32_t)kv_feed_get_number(in, INT32_MAX);
    p->saved = (uint32_t)kv_feed_get_number(in, INT32_MAX);
    p->keeping = (enum restore_keeping)kv_feed_get_number(in, RESTORE_REFILLS);
    p->has_saved_keys = kv_feed_get_number(in, 1) != 0;
    p->budget = kv_feed_get_number(in, UINT64_MAX);
    p->eviction = (uint8_t)kv_feed_get_number(in, UINT8_MAX);
    p->name = kv_feed_get_bytes(in, KV_NAME_BYTES_MAX);
    p->from = kv_feed_get_bytes(in, KV_KEY_BYTES_MAX - sizeof(uint32_t));
    p->to = kv_feed_get_bytes(in, KV_KEY_BYTES_MAX - sizeof(uint32_t));
}

static void bound_set(struct kv_key *key, uint32_t keyspace, struct kv_slice suffix)
{
    if (suffix.size == 0) return;
    be32_put(key->bytes, keyspace);
    memcpy(key->bytes + sizeof keyspace, suffix.data, suffix.size);
    key->size = (uint16_t)(sizeof keyspace + suffix.size);
}

void restore_part_bounds(const struct restore_part *p, const struct kv_keyspace *k, struct kv_key *from,
                         struct kv_key *to)
{
    kv_key_start(k->kind, k->id, from);
    kv_key_end(k->kind, k->id, to);
    bound_set(from, k->id, p->from);
    bound_set(to, k->id, p->to);
}

void restore_record_encode(const struct restore_record *r, struct kv_buf *out)
{
    const struct restore_cursor *c = &r->cursor;
    const uint64_t numbers[] = {r->id,          r->undoes,         r->undone_by, r->phase,   r->is_cancelled,
                                r->step,        r->renewals,       r->token,     r->time_ms, c->part,
                                c->class_index, c->has_saved_keys, r->part_count};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) kv_feed_put_number(out, numbers[i]);
    kv_feed_put_bytes(out, c->key);
    kv_feed_put_bytes(out, r->why);
    for (uint32_t i = 0; i < r->part_count; i++) part_encode(&r->parts[i], out);
}

static enum kv_err record_read(struct kv_feed_input *in, struct kv_arena *arena, struct restore_record *r)
{
    r->id = (uint32_t)kv_feed_get_number(in, UINT32_MAX);
    r->undoes = (uint32_t)kv_feed_get_number(in, UINT32_MAX);
    r->undone_by = (uint32_t)kv_feed_get_number(in, UINT32_MAX);
    r->phase = (enum restore_phase)kv_feed_get_number(in, RESTORE_RETIRING);
    r->is_cancelled = kv_feed_get_number(in, 1) != 0;
    r->step = kv_feed_get_number(in, UINT64_MAX);
    r->renewals = kv_feed_get_number(in, UINT64_MAX);
    r->token = kv_feed_get_number(in, INT64_MAX / 8);
    r->time_ms = kv_feed_get_number(in, INT64_MAX);
    r->cursor.part = (uint32_t)kv_feed_get_number(in, RESTORE_PARTS_MAX);
    r->cursor.class_index = (uint32_t)kv_feed_get_number(in, STORE_CLASSES);
    r->cursor.has_saved_keys = kv_feed_get_number(in, 1) != 0;
    r->part_count = (uint32_t)kv_feed_get_number(in, RESTORE_PARTS_MAX);
    r->cursor.key = kv_feed_get_bytes(in, STORE_KEY_BYTES_MAX - sizeof(uint32_t));
    r->why = kv_feed_get_bytes(in, RESTORE_WHY_BYTES_MAX);
    r->parts = kv_arena_alloc(arena, (r->part_count + 1) * sizeof *r->parts);
    if (r->parts == nullptr) return KV_NO_MEMORY;
    for (uint32_t i = 0; i < r->part_count; i++) part_decode(in, &r->parts[i]);
    return in->failed ? KV_MALFORMED : KV_OK;
}

enum kv_err restore_record_decode(struct kv_slice bytes, struct kv_arena *arena, struct restore_record *out)
{
    struct kv_feed_input in = {.rest = bytes};
    enum kv_err err = record_read(&in, arena, out);
    return err == KV_OK && in.rest.size > 0 ? KV_MALFORMED : err;
}

void restore_list_encode(const struct restore_list *list, struct kv_buf *out)
{
    kv_feed_put_number(out, list->next_id);
    for (uint32_t i = 0; i < list->count; i++) restore_record_encode(&list->records[i], out);
}

enum kv_err restore_list_decode(struct kv_slice bytes, struct kv_arena *arena, struct restore_list *out)
{
    struct kv_feed_input in = {.rest = bytes};
    *out = (struct restore_list){.next_id = bytes.size == 0 ? 1 : (uint32_t)kv_feed_get_number(&in, UINT32_MAX),
                                 .records = kv_arena_alloc(arena, RESTORES_MAX * sizeof *out->records)};
    enum kv_err err = out->records == nullptr ? KV_NO_MEMORY : in.failed ? KV_MALFORMED : KV_OK;
    while (err == KV_OK && in.rest.size > 0)
        err = out->count == RESTORES_MAX ? KV_MALFORMED : record_read(&in, arena, &out->records[out->count++]);
    return err;
}

struct restore_record *restore_list_find(const struct restore_list *list, uint32_t id)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (list->records[i].id == id) return &list->records[i];
    return nullptr;
}

struct restore_record *restore_list_swapping(const struct restore_list *list)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (restore_is_swapping(&list->records[i])) return &list->records[i];
    return nullptr;
}

static bool record_needs(const struct restore_record *r, const struct kv_keyspace *hidden)
{
    if (r->phase == RESTORE_LOADING) return hidden_name_restore(hidden->name) == r->id;
    bool is_kept = restore_has_succeeded(r) && r->undone_by == 0;
    for (const struct restore_part *p = r->parts; p < r->parts + r->part_count; p++) {
        if (p->saved == hidden->id && (is_kept || restore_is_swapping(r))) return true;
        if (p->source == hidden->id && restore_is_swapping(r)) return true;
    }
    return false;
}

bool restore_list_needs(const struct restore_list *list, const struct kv_keyspace *hidden)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (record_needs(&list->records[i], hidden)) return true;
    return hidden_name_restore(hidden->name) == RESTORE_OF_STANDBY;
}

struct kv_slice hidden_name(uint32_t restore, uint32_t number, char out[KV_NAME_BYTES_MAX + 1])
{
    (void)snprintf(out, KV_NAME_BYTES_MAX + 1, HIDDEN_PREFIX "%u.%u", restore, number);
    return kv_str(out);
}

uint32_t hidden_name_restore(struct kv_slice name)
{
    const size_t skip = sizeof HIDDEN_PREFIX - 1;
    if (name.size <= skip || memcmp(name.data, HIDDEN_PREFIX, skip) != 0) return 0;
    const uint8_t *id = name.data + skip, *end = name.data + name.size, *dot = memchr(id, '.', name.size - skip);
    uint64_t restore, number;
    bool parses = dot != nullptr && kv_parse_u64(kv_slice(id, (size_t)(dot - id)), &restore) &&
                  kv_parse_u64(kv_slice(dot + 1, (size_t)(end - dot - 1)), &number);
    return parses && restore <= UINT32_MAX ? (uint32_t)restore : 0;
}

struct kv_slice restore_ids_row(struct kv_slice name, char out[RESTORE_IDS_ROW_BYTES_MAX])
{
    (void)snprintf(out, RESTORE_IDS_ROW_BYTES_MAX, EXEC_ROW_IDS "%.*s", (int)name.size, (const char *)name.data);
    return kv_str(out);
}

/* A rule's labels are sorted by their text. */
bool restore_rows_fit(const struct kv_keyspace *from, const struct kv_keyspace *to)
{
    const struct kv_key_rule *a = &from->rule, *b = &to->rule;
    if (from->kind != to->kind) return false;
    if (from->kind != KV_KEY_LIST) return true;
    if (a->delimiter != b->delimiter || a->has_rest != b->has_rest || (a->has_rest && a->rest != b->rest)) return false;
    uint32_t found = 0;
    for (uint32_t i = 0; i < b->label_count && found < a->label_count; i++)
        found +=
            kv_slice_eq(a->labels[found].text, b->labels[i].text) && a->labels[found].bucket == b->labels[i].bucket;
    return found == a->label_count && (!a->has_rest || found == b->label_count);
}
