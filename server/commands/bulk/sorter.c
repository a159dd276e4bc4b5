#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/bulk/chunked.h"

/* A record is its key and tie as big-endian words, which are inverted for a descending sort, then that direction, the
 * score and the name. The subkey of its row is the numbers of the sorter and the run, and its place there. */
enum {
    WORD_BYTES = 8,
    DIRECTION_AT = 2 * WORD_BYTES,
    SCORE_AT = DIRECTION_AT + 1,
    NAME_AT = SCORE_AT + WORD_BYTES,
    SIZE_BYTES = 4,
    ROW_OVERHEAD_BYTES = 16
};

static void word_put(uint8_t *at, uint64_t word)
{
    be32_put(at, (uint32_t)(word >> 32));
    be32_put(at + sizeof(uint32_t), (uint32_t)word);
}

static struct kv_slice name_of(struct kv_slice record)
{
    return kv_slice(record.data + NAME_AT, record.size - NAME_AT);
}

static int record_order(const void *left, const void *right)
{
    const struct kv_slice *a = left, *b = right;
    int order = memcmp(a->data, b->data, DIRECTION_AT);
    if (order != 0) return order;
    return a->data[DIRECTION_AT] != 0 ? kv_slice_cmp(name_of(*b), name_of(*a)) : kv_slice_cmp(name_of(*a), name_of(*b));
}

static int row_order(const struct element *a, const struct element *b)
{
    return record_order(&a->payload, &b->payload);
}

static void run_key(const struct sorter *s, struct collection *target, uint32_t run, struct element_key *out)
{
    element_key_of(target, TAG_RUN, out);
    element_key_add_u8(out, s->number);
    element_key_add_u32(out, run);
}

static void write_run(struct sorter *s, struct collection *target)
{
    struct kv_buf index = {0};
    struct kv_slice all = kv_buf_slice(s->records);
    for (size_t at = 0; at < all.size && !s->records->failed;) {
        struct kv_slice record = kv_slice(all.data + at + SIZE_BYTES, le32_get(all.data + at));
        kv_buf_append(&index, &record, sizeof record);
        at += SIZE_BYTES + record.size;
    }
    if (index.failed || s->records->failed) target->x->failed = KV_NO_MEMORY;
    struct kv_slice *records = (void *)index.data;
    uint32_t count = (uint32_t)(index.size / sizeof *records);
    if (count > 1) qsort(records, count, sizeof *records, record_order);
    for (uint32_t i = 0; i < count; i++) {
        struct element_key key;
        run_key(s, target, s->run_count, &key);
        element_key_add_u32(&key, i);
        element_put(target, &key, records[i], kv_slice(NULL, 0));
    }
    kv_buf_free(&index);
    kv_buf_clear(s->records);
    s->run_bytes = 0;
    s->run_count++;
}

void sorter_add(struct sorter *s, struct collection *target, struct sort_record record, bool is_descending)
{
    uint8_t head[SIZE_BYTES + NAME_AT], *at = head + SIZE_BYTES;
    if (s->records == NULL) s->records = chunks_buffer(target->x);
    if (s->records == NULL) return;
    le32_put(head, (uint32_t)(NAME_AT + record.name.size));
    word_put(at, is_descending ? ~record.key : record.key);
    word_put(at + WORD_BYTES, is_descending ? ~record.tie : record.tie);
    at[DIRECTION_AT] = is_descending;
    memcpy(at + SCORE_AT, &record.score, sizeof record.score);
    kv_buf_append(s->records, head, sizeof head);
    kv_buf_append_slice(s->records, record.name);
    s->run_bytes += element_prefix_size(target->x->rule->kind) + ROW_OVERHEAD_BYTES + NAME_AT + record.name.size;
    if (s->run_bytes >= server_limits.bulk_chunk_bytes) write_run(s, target);
}

static void open_runs(struct sorter *s, struct collection *target)
{
    if (s->run_bytes > 0) write_run(s, target);
    if (!merge_init(target->x, &s->merge, s->run_count)) return;
    s->merge.compare = row_order;
    for (uint32_t i = 0; i < s->run_count; i++) {
        struct element_key start;
        struct element_cursor cursor;
        run_key(s, target, i, &start);
        element_cursor_open(&cursor, target, &start, false, 0);
        cursor.is_opaque = true;
        merge_add(&s->merge, chunk_reader_open(&cursor));
    }
}

bool sorter_next(struct sorter *s, struct collection *target, struct sort_record *out)
{
    struct element e;
    if (!chunks_go_on(target->x)) return false;
    if (s->merge.readers == NULL) open_runs(s, target);
    if (!merge_next(target->x, &s->merge, &e)) return false;
    *out = (struct sort_record){.name = name_of(e.payload)};
    memcpy(&out->score, e.payload.data + SCORE_AT, sizeof out->score);
    return true;
}

void sorter_end(const struct sorter *s, struct collection *target)
{
    struct element_key from, to;
    if (s->run_count == 0 || target->head.count == 0) return; /* an empty target is deleted with all its rows */
    run_key(s, target, 0, &from);
    run_key(s, target, s->run_count, &to);
    element_delete_range(target, &from, &to);
}
