#include "server/backup/ap_merge.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/proto_wire.h"
#include "server/ap/command.h"
#include "server/ap/table.h"

static const uint8_t stored_header[AP_STORED_HEADER_BYTES]; /* means nothing outside the node that stored the row */

struct head { /* the first row of a copy that is not merged yet */
    bool has_row;
    struct kv_key key;
    struct kv_slice user_key, row;
};

struct merging {
    const struct ap_merge *m;
    struct head *heads;
    struct kv_arena arena;
    struct kv_buf user_key, row, joined, record;
};

static enum kv_err head_advance(struct merging *x, uint32_t copy)
{
    struct head *h = &x->heads[copy];
    struct backup_record record;
    struct kv_key key;
    enum kv_err err = x->m->next(x->m->context, copy, &record);
    h->has_row = err == KV_OK;
    if (err != KV_OK) return err == KV_NOT_FOUND ? KV_OK : err;
    struct kv_slice stored = backup_body(record.data);
    if (record.data.data[0] != BACKUP_AP || stored.size <= AP_STORED_HEADER_BYTES ||
        kv_key_encode(&x->m->keyspace->rule, record.key, &key) != KV_OK ||
        kv_slice_cmp(kv_key_slice(&key), kv_key_slice(&h->key)) < 0)
        return KV_MALFORMED;
    h->key = key;
    h->user_key = record.key;
    h->row = kv_slice(stored.data + AP_STORED_HEADER_BYTES, stored.size - AP_STORED_HEADER_BYTES);
    return KV_OK;
}

static const struct head *head_least(const struct merging *x)
{
    const struct head *least = NULL;
    for (const struct head *h = x->heads; h < x->heads + x->m->copies; h++)
        if (h->has_row && (least == NULL || kv_slice_cmp(kv_key_slice(&h->key), kv_key_slice(&least->key)) < 0))
            least = h;
    return least;
}

static enum kv_err row_absorb(struct merging *x, struct kv_slice row)
{
    if (kv_slice_eq(row, kv_buf_slice(&x->row))) return KV_OK;
    kv_arena_reset(&x->arena);
    kv_buf_clear(&x->joined);
    enum kv_err err = ap_row_merge(kv_buf_slice(&x->row), row, &x->arena, &x->joined);
    struct kv_buf spare = x->row;
    x->row = x->joined;
    x->joined = spare;
    return err;
}

static void record_put(struct merging *x, struct kv_slice row)
{
    size_t start = backup_record_begin(&x->record, BACKUP_AP, kv_buf_slice(&x->user_key));
    kv_buf_append(&x->record, stored_header, sizeof stored_header);
    kv_buf_append_slice(&x->record, row);
    backup_record_end(&x->record, start);
}

/* Extends a part by the next actor of the row's clock, with its entries. */
static void part_grow(struct ap_row *part, const struct ap_row *row)
{
    uint64_t actor = part->clock[part->clock_count++].actor;
    const struct ap_entry *end = row->entries + row->entry_count;
    while (part->entries + part->entry_count < end && part->entries[part->entry_count].dot.actor == actor)
        part->entry_count++;
}

static bool part_encode(struct merging *x, const struct ap_row *part)
{
    kv_buf_clear(&x->joined);
    ap_row_encode(part, &x->joined);
    x->record.failed |= x->joined.failed;
    return x->joined.size <= AP_ROW_BYTES_MAX;
}

/* A part has the clock and the entries of some actors, so it neither covers nor deletes those of another part. One
 * actor always fits, since its node held all its entries in one row. */
static void parts_put(struct merging *x, const struct ap_row *row)
{
    struct ap_row part = *row;
    while (part.clock < row->clock + row->clock_count) {
        part.clock_count = part.entry_count = 0;
        part_grow(&part, row);
        for (struct ap_row larger = part; part.clock + part.clock_count < row->clock + row->clock_count;
             part = larger) {
            part_grow(&larger, row);
            if (!part_encode(x, &larger)) break;
        }
        (void)part_encode(x, &part);
        record_put(x, kv_buf_slice(&x->joined));
        part.clock += part.clock_count;
        part.entries += part.entry_count;
    }
}

/* Expired rows are kept, so that no clock but the cluster's decides on them. */
static enum kv_err row_emit(struct merging *x)
{
    struct ap_row row;
    kv_arena_reset(&x->arena);
    enum kv_err err = ap_row_decode(kv_buf_slice(&x->row), &x->arena, &row);
    if (err != KV_OK) return err;
    if (row.conflict != x->m->keyspace->conflict) return KV_MALFORMED;
    if (!ap_row_is_live(&row, 0)) return KV_OK;
    kv_buf_clear(&x->record);
    if (x->row.size <= AP_ROW_BYTES_MAX || row.clock_count == 0) record_put(x, kv_buf_slice(&x->row));
    else parts_put(x, &row);
    return x->record.failed || x->user_key.failed ? KV_NO_MEMORY : x->m->each(x->m->context, kv_buf_slice(&x->record));
}

static enum kv_err key_merge(struct merging *x, const struct head *least)
{
    struct kv_key key = least->key;
    enum kv_err err = KV_OK;
    kv_buf_clear(&x->user_key);
    kv_buf_append_slice(&x->user_key, least->user_key);
    kv_buf_clear(&x->row);
    for (uint32_t i = 0; err == KV_OK && i < x->m->copies; i++) {
        while (err == KV_OK && x->heads[i].has_row && kv_slice_eq(kv_key_slice(&x->heads[i].key), kv_key_slice(&key))) {
            err = row_absorb(x, x->heads[i].row);
            if (err == KV_OK) err = head_advance(x, i);
        }
    }
    return err == KV_OK ? row_emit(x) : err;
}

enum kv_err ap_merge_run(const struct ap_merge *m)
{
    struct merging x = {.m = m, .heads = calloc(m->copies + 1, sizeof *x.heads)};
    if (x.heads == NULL) return KV_NO_MEMORY;
    enum kv_err err = KV_OK;
    for (uint32_t i = 0; err == KV_OK && i < m->copies; i++) err = head_advance(&x, i);
    for (const struct head *least; err == KV_OK && (least = head_least(&x)) != NULL;) err = key_merge(&x, least);
    kv_buf_free(&x.record);
    kv_buf_free(&x.joined);
    kv_buf_free(&x.row);
    kv_buf_free(&x.user_key);
    kv_arena_free(&x.arena);
    free(x.heads);
    return err;
}

uint32_t ap_members_make_distinct(struct ap_entry *entries, uint32_t count)
{
    uint32_t kept = 0;
    qsort(entries, count, sizeof *entries, ap_entry_value_order);
    for (uint32_t i = 0; i < count; i++) {
        if (kept == 0 || !kv_slice_eq(entries[i].value, entries[kept - 1].value)) entries[kept++] = entries[i];
        else if (entries[i].expire_ms - 1 > entries[kept - 1].expire_ms - 1) entries[kept - 1] = entries[i];
    }
    return kept;
}

bool ap_values_are_over_limit(enum kv_conflict conflict, const struct ap_entry *entries, uint32_t count)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) bytes += sizeof entries[i].dot + entries[i].value.size;
    if (conflict == KV_CONFLICT_SET) return bytes > AP_VALUES_BYTES_MAX;
    /* A put does not count the dot of its own sibling. */
    return count > AP_SIBLINGS_MAX || (count > 1 && bytes - sizeof entries->dot > AP_VALUES_BYTES_MAX);
}

static int largest_first(const void *a, const void *b)
{
    struct kv_slice x = ((const struct ap_entry *)a)->value, y = ((const struct ap_entry *)b)->value;
    return x.size != y.size ? (x.size < y.size) - (x.size > y.size) : kv_slice_cmp(x, y);
}

/* Moves the entries that fit into one row to the front, and returns their number. */
static uint32_t part_choose(enum kv_conflict conflict, struct ap_entry *entries, uint32_t count)
{
    enum { ROW_HEAD_BYTES_MAX = 64 };
    uint32_t taken = 0;
    size_t bytes = ROW_HEAD_BYTES_MAX;
    qsort(entries, count, sizeof *entries, largest_first);
    for (uint32_t i = 0; i < count; i++) {
        struct ap_entry e = entries[i];
        size_t size = sizeof e.dot + kv_varint_size(conflict == KV_CONFLICT_SET ? 0 : e.expire_ms) +
                      kv_varint_size(e.value.size) + e.value.size;
        if (taken > 0 && bytes + size > AP_ROW_BYTES_MAX) continue;
        bytes += size;
        entries[i] = entries[taken];
        entries[taken++] = e;
    }
    return taken;
}

/* The actor of a part follows from its values, so a repeated part replaces the earlier one. */
void ap_concurrent_parts(enum kv_conflict conflict, struct kv_slice key, struct ap_entry *entries, uint32_t count,
                         uint64_t now_ms, struct kv_buf *out)
{
    uint64_t set_expire_ms = conflict == KV_CONFLICT_SET;
    for (uint32_t i = 0; i < count; i++) /* 0, which is never, becomes the greatest */
        if (entries[i].expire_ms - 1 > set_expire_ms - 1) set_expire_ms = entries[i].expire_ms;
    for (uint32_t taken; count > 0; entries += taken, count -= taken) {
        struct ap_dot dot = {0, now_ms << AP_STAMP_SHIFT};
        taken = part_choose(conflict, entries, count);
        for (uint32_t i = 0; i < taken; i++) dot.actor = kv_hash64(entries[i].value, dot.actor) | 1;
        for (uint32_t i = 0; i < taken; i++) {
            dot.stamp++;
            entries[i].dot = dot;
            if (conflict == KV_CONFLICT_SET) entries[i].expire_ms = 0;
        }
        struct ap_row row = {
            .conflict = conflict, .clock = &dot, .clock_count = 1, .entries = entries, .entry_count = taken};
        row.expire_ms = set_expire_ms;
        row.expire_stamp = set_expire_ms == 0 ? 0 : dot.stamp;
        size_t start = backup_record_begin(out, BACKUP_AP, key);
        kv_buf_append(out, stored_header, sizeof stored_header);
        ap_row_encode(&row, out);
        backup_record_end(out, start);
    }
}
