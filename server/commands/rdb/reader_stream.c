/* A stream: nodes of entries, its counters, then its groups. A node is a base id and a listpack:
 *
 *     live, deleted, n, field 1 .. field n, 0
 *     flags, ms - base, sequence - base, value 1 .. value n, elements             an entry with ENTRY_SAME_FIELDS
 *     flags, ms - base, sequence - base, m, field 1, value 1 .. value m, elements  any other
 *
 * A group lists its pending entries with their times, and then its consumers with the ids that each of them owns. */
#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/rdb/input.h"

enum { DIGITS_BYTES = sizeof((struct packed_value){0}).digits, WORD_BYTES = 40 };
static_assert(WORD_BYTES >= sizeof(struct kv_slice) + DIGITS_BYTES, "reader.h states it");

struct stream {
    struct rdb_reader *r;
    uint8_t code;
    uint64_t length;
    struct rdb_id top; /* of the entries so far */
    bool has_miscounted_node;
};

struct pending {
    struct rdb_id id;
    uint64_t delivered_ms;
    int64_t deliveries;
    bool is_owned;
};

static struct rdb_id id_of_bytes(const uint8_t bytes[FORMAT_ID_BYTES])
{
    return (struct rdb_id){be64_get(bytes), be64_get(bytes + 8)};
}

static struct rdb_id id_read_raw(struct rdb_reader *r)
{
    uint8_t bytes[FORMAT_ID_BYTES];
    input_bytes(r, bytes, sizeof bytes);
    return id_of_bytes(bytes);
}

static struct rdb_id id_read(struct rdb_reader *r)
{
    uint64_t ms = input_length(r);
    return (struct rdb_id){ms, input_length(r)};
}

static uint64_t time_read(struct rdb_reader *r)
{
    uint64_t time_ms = input_le64(r);
    return time_ms > INT64_MAX ? 0 : time_ms;
}

/* ---- entries ---- */

static uint64_t number_take(struct packed *p)
{
    struct packed_value v;
    if (!packed_next(p, &v) || !v.is_number) p->is_malformed = true;
    return (uint64_t)v.number;
}

static void elements_skip(struct packed *p, uint64_t count)
{
    struct packed_value v;
    for (; count > 0 && !p->is_malformed; count--)
        if (!packed_next(p, &v)) p->is_malformed = true;
}

/* Takes the values from `node`, and the fields from `fields`, which may be the same. */
static void entry_emit(struct rdb_reader *r, struct rdb_id id, uint64_t pairs, struct packed *fields,
                       struct packed *node)
{
    if (pairs > r->bytes_max / WORD_BYTES / 2) {
        input_pass_over(r, RDB_OVERSIZED, kv_str(""));
        return;
    }
    size_t count = 2 * pairs;
    struct kv_slice *words = (void *)kv_buf_reserve(&r->words, count * sizeof *words);
    uint8_t *digits = kv_buf_reserve(&r->digits, count * DIGITS_BYTES);
    if (words == NULL || digits == NULL) {
        input_fail(r, KV_NO_MEMORY, "out of memory");
        return;
    }
    for (size_t i = 0; i < count; i++) {
        struct packed_value v;
        if (!packed_next(i % 2 == 0 ? fields : node, &v)) {
            node->is_malformed = true;
            return;
        }
        words[i] = packed_text(&v);
        if (v.is_number) words[i].data = memcpy(digits + i * DIGITS_BYTES, v.digits, DIGITS_BYTES);
    }
    input_emit(r, &(struct rdb_item){.kind = RDB_ENTRY, .id = id, .words = words, .word_count = count});
}

static void entry_read(struct stream *s, struct packed *node, struct rdb_id base, struct packed fields, uint64_t pairs)
{
    uint64_t flags = number_take(node);
    struct rdb_id id = base;
    id.ms += number_take(node);
    id.sequence += number_take(node);
    bool has_own_fields = (flags & ENTRY_SAME_FIELDS) == 0;
    if (has_own_fields) pairs = number_take(node);
    if (pairs == 0 || pairs > node->rest.size) node->is_malformed = true;
    if (node->is_malformed) return;
    if ((flags & ENTRY_DELETED) != 0) {
        elements_skip(node, has_own_fields ? 2 * pairs : pairs);
    } else {
        if (rdb_id_cmp(id, s->top) <= 0) input_malformed(s->r, "the ids of a stream do not ascend");
        s->top = id;
        s->length++;
        entry_emit(s->r, id, pairs, has_own_fields ? node : &fields, node);
    }
    (void)number_take(node);
}

static void node_read(struct stream *s)
{
    struct rdb_reader *r = s->r;
    struct packed node;
    struct kv_slice base = input_string(r, &r->name);
    if (!input_packed(r, PACKED_LISTPACK, &node)) return;
    uint64_t length_before = s->length, live = number_take(&node);
    (void)number_take(&node);
    uint64_t pairs = number_take(&node);
    struct packed fields = node;
    elements_skip(&node, pairs);
    if (number_take(&node) != 0 || base.size != FORMAT_ID_BYTES) node.is_malformed = true;
    while (node.rest.size > 0 && !node.is_malformed && input_ok(r) && !r->is_passing_over)
        entry_read(s, &node, id_of_bytes(base.data), fields, pairs);
    s->has_miscounted_node = s->has_miscounted_node || s->length - length_before != live;
    if (!r->is_passing_over && (node.is_malformed || (s->has_miscounted_node && !r->repairs)))
        input_malformed(r, "a node of a stream does not parse");
}

static void state_read(struct stream *s)
{
    struct rdb_reader *r = s->r;
    struct rdb_item state = {.kind = RDB_STATE, .max_deleted_id = {0, 0}};
    uint64_t length = input_length(r), added = s->length;
    state.id = id_read(r);
    if (s->code >= CODE_STREAM_2) {
        input_skip_lengths(r, 2); /* the first id */
        state.max_deleted_id = id_read(r);
        added = input_length(r);
    }
    if (r->is_passing_over) return;
    bool is_added_wrong = added < s->length || added > INT64_MAX, is_id_wrong = rdb_id_cmp(state.id, s->top) < 0;
    state.is_repaired = length != s->length || is_added_wrong || is_id_wrong || s->has_miscounted_node;
    if (state.is_repaired && !r->repairs) input_malformed(r, "the counters of a stream contradict its entries");
    state.count = (int64_t)(is_added_wrong ? s->length : added);
    if (is_id_wrong) state.id = s->top;
    input_emit(r, &state);
}

/* ---- groups ---- */

static int pending_cmp(const void *a, const void *b)
{
    return rdb_id_cmp(((const struct pending *)a)->id, ((const struct pending *)b)->id);
}

static void pendings_read(struct rdb_reader *r)
{
    struct pending p = {0};
    kv_buf_clear(&r->pending);
    for (uint64_t left = input_length(r); left > 0 && input_ok(r); left--) {
        struct rdb_id before = p.id;
        p.id = id_read_raw(r);
        p.delivered_ms = time_read(r);
        uint64_t deliveries = input_length(r);
        p.deliveries = deliveries > INT64_MAX ? INT64_MAX : (int64_t)deliveries;
        if (rdb_id_cmp(p.id, before) <= 0) input_malformed(r, "the ids of pending entries do not ascend");
        if (r->pending.size + sizeof p > r->bytes_max) input_pass_over(r, RDB_OVERSIZED, kv_str(""));
        if (!r->is_passing_over) kv_buf_append(&r->pending, &p, sizeof p);
        if (r->pending.failed) input_fail(r, KV_NO_MEMORY, "out of memory");
    }
}

/* Reads `count` ids, and emits the pending entries that they name. */
static uint64_t owned_read(struct rdb_reader *r, struct kv_slice consumer, uint64_t count)
{
    size_t listed = r->pending.size / sizeof(struct pending);
    for (uint64_t i = 0; i < count && input_ok(r); i++) {
        struct pending wanted = {.id = id_read_raw(r)};
        if (r->is_passing_over) continue;
        struct pending *p = listed == 0 ? NULL : bsearch(&wanted, r->pending.data, listed, sizeof *p, pending_cmp);
        if (p == NULL || p->is_owned) {
            input_malformed(r, "a consumer owns an entry that is not pending, or is another's");
            break;
        }
        p->is_owned = true;
        struct rdb_item item = {
            .kind = RDB_PENDING, .name = consumer, .id = p->id, .time_ms = p->delivered_ms, .count = p->deliveries};
        input_emit(r, &item);
    }
    return count;
}

static void group_read(struct stream *s)
{
    struct rdb_reader *r = s->r;
    struct rdb_item group = {.kind = RDB_GROUP, .name = input_string(r, &r->name), .count = -1};
    group.id = id_read(r);
    if (s->code >= CODE_STREAM_2) group.count = (int64_t)input_length(r);
    if (group.count < -1) input_malformed(r, "a group has read a negative number of entries");
    input_emit(r, &group);
    pendings_read(r);
    uint64_t owned = 0;
    bool has_nameless = false;
    for (uint64_t left = input_length(r); left > 0 && input_ok(r); left--) {
        struct rdb_item consumer = {.kind = RDB_CONSUMER, .name = input_string(r, &r->name)};
        consumer.time_ms = time_read(r);
        if (s->code >= CODE_STREAM_3) input_skip(r, 8);
        has_nameless = has_nameless || consumer.name.size == 0;
        input_emit(r, &consumer);
        owned += owned_read(r, consumer.name, input_length(r));
    }
    uint64_t released = s->code >= CODE_STREAM_5 ? input_length(r) : 0;
    if (released > 0 && !has_nameless) input_emit(r, &(struct rdb_item){.kind = RDB_CONSUMER, .name = kv_str("")});
    owned += owned_read(r, kv_str(""), released);
    if (!r->is_passing_over && owned != r->pending.size / sizeof(struct pending))
        input_malformed(r, "a pending entry has no consumer");
}

static void producers_skip(struct rdb_reader *r)
{
    input_skip_lengths(r, 2); /* how long and how many ids are kept */
    for (uint64_t producers = input_length(r); producers > 0 && input_ok(r); producers--) {
        input_skip_string(r);
        for (uint64_t left = input_length(r); left > 0 && input_ok(r); left--) {
            input_skip_string(r);
            (void)id_read(r);
        }
    }
    input_skip_lengths(r, 2); /* statistics */
}

void rdb_value_read_stream(struct rdb_reader *r, uint8_t code)
{
    struct stream s = {.r = r, .code = code};
    for (uint64_t left = input_length(r); left > 0 && input_ok(r); left--) node_read(&s);
    state_read(&s);
    for (uint64_t left = input_length(r); left > 0 && input_ok(r); left--) group_read(&s);
    if (code >= CODE_STREAM_4) producers_skip(r);
}
