#include "tests/sim/row_check.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/map.h"
#include "server/commands/collection/field_deadlines.h"
#include "server/commands/collection/stream.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"
#include "server/core/limits.h"
#include "tests/sim/rank_check.h"

enum { WORD_BYTES = 8, GROUP_PENDING_WORD = 4, GROUP_CONSUMERS_WORD = 5, SHOWN_BYTES = 16 };

/* The kinds of element rows, by their tags (docs/reference/storage-formats.md). */
#define ROW_KINDS(X)                                                                                                   \
    X(POSITION, "list")                                                                                                \
    X(MEMBER, "member")                                                                                                \
    X(DUE, "due")                                                                                                      \
    X(DEADLINE, "deadline")                                                                                            \
    X(SCORE, "score")                                                                                                  \
    X(ENTRY, "entry")                                                                                                  \
    X(GROUP, "group")                                                                                                  \
    X(CONSUMER, "consumer")                                                                                            \
    X(PENDING, "pending")                                                                                              \
    X(OWNED, "pending index")                                                                                          \
    X(PIECE, "piece")                                                                                                  \
    X(UNKNOWN, "unknown")
#define X(name, text) ROW_##name,
enum row_kind { ROW_KINDS(X) ROW_KIND_COUNT };
#undef X
#define X(name, text) text,
static const char *const row_kind_names[] = {ROW_KINDS(X)};
#undef X

struct row_check_head {
    struct pieces pieces; /* of a string */
    struct element_key prefix;
    char name[SHOWN_BYTES + 16];
    size_t key_bytes;
    uint64_t first; /* of a list */
    struct value head;
    uint8_t words[sizeof(union collection_head)];
    uint64_t expected[ROW_KIND_COUNT], found[ROW_KIND_COUNT];
    struct rank_check tree;
    struct stream_id first_id, last_id; /* as the head of a stream has them */
    struct kv_buf spans;                /* the first and last id of each row of entries, and of the open block */
    struct {
        uint64_t first_ms, last_ms; /* as the head has them */
        uint64_t found_first_ms, found_last_ms;
        uint64_t balance;             /* of the hashes of both kinds of rows, which must cancel out */
        struct kv_buf timed, members; /* hashes of their subkeys */
    } fields;
};

#define VIOLATION(c, ...) ((c)->why[0] == '\0' ? (void)snprintf((c)->why, sizeof(c)->why, __VA_ARGS__) : (void)0)

static uint64_t word_at(struct kv_slice payload, size_t index)
{
    return payload.size < (index + 1) * WORD_BYTES ? 0 : le64_get(payload.data + index * WORD_BYTES);
}

static bool is_cut(const struct row_check *c, const struct row_check_head *h, struct kv_slice boundary)
{
    struct element_key anchor;
    return c->kind != KV_KEY_HASH && element_boundary_cuts(c->kind, boundary, &anchor) &&
           memcmp(anchor.bytes, h->prefix.bytes, anchor.size) == 0;
}

struct span {
    struct stream_id first, last;
    bool is_open_block;
};

/* `key` is NULL for the open block. */
static void add_block(struct row_check *c, struct row_check_head *h, const struct stream_id *key, struct kv_slice bytes)
{
    struct stream_block b;
    struct span span = {.is_open_block = key == NULL};
    struct kv_buf fields = {0};
    uint64_t before = h->found[ROW_ENTRY];
    bool is_sound = stream_block_open(&b, bytes) && (h->head.flags & COLLECTION_FLAG_PACKED) != 0;
    for (struct stream_entry e; is_sound && stream_block_next(&b, &e); span.last = e.id) {
        kv_buf_clear(&fields);
        is_sound = stream_entry_put_fields(&e, &fields) && fields.size == stream_entry_fields_bytes(&e) &&
                   stream_id_cmp(e.id, span.last) > 0;
        if (stream_id_cmp(e.id, h->first_id) < 0 && key != NULL) continue;
        if (h->found[ROW_ENTRY]++ == before) span.first = e.id;
    }
    kv_buf_free(&fields);
    if (!is_sound || b.entries.failed) VIOLATION(c, "%s has a malformed block", h->name);
    if (h->found[ROW_ENTRY] == before) VIOLATION(c, "%s has a block of trimmed entries", h->name);
    if (key != NULL && stream_id_cmp(*key, span.last) != 0) VIOLATION(c, "%s has a block under a wrong id", h->name);
    kv_buf_append(&h->spans, &span, sizeof span);
}

static int span_order(const void *a, const void *b)
{
    return stream_id_cmp(((const struct span *)a)->first, ((const struct span *)b)->first);
}

static void check_spans(struct row_check *c, struct row_check_head *h)
{
    struct span *spans = (void *)h->spans.data;
    size_t count = h->spans.size / sizeof *spans;
    if (count == 0) return;
    qsort(spans, count, sizeof *spans, span_order);
    if (stream_id_cmp(spans[0].first, h->first_id) != 0 || stream_id_cmp(spans[count - 1].last, h->last_id) > 0)
        VIOLATION(c, "the entries of %s disagree with its first or last id", h->name);
    for (size_t i = 1; i < count; i++)
        if (spans[i - 1].is_open_block || stream_id_cmp(spans[i - 1].last, spans[i].first) >= 0)
            VIOLATION(c, "the blocks of %s overlap", h->name);
    kv_buf_free(&h->spans);
}

static void add_head(struct row_check *c, struct kv_slice key, const struct value *v)
{
    c->heads = realloc(c->heads, (c->head_count + 1) * sizeof *c->heads);
    assert(c->heads != NULL);
    struct row_check_head *h = &c->heads[c->head_count++];
    union collection_head head;
    for (size_t i = 0; i < sizeof head.words / sizeof head.words[0]; i++) head.words[i] = word_at(v->payload, i);
    *h = (struct row_check_head){.first = head.first, .first_id = head.first_id, .last_id = head.last_id};
    element_prefix(c->kind, key, &h->prefix);
    h->head = (struct value){.type = v->type, .flags = v->flags, .payload.size = sizeof h->words};
    for (size_t i = 0; i < sizeof head.words / WORD_BYTES; i++) le64_put(h->words + i * WORD_BYTES, head.words[i]);
    rank_check_head(&h->tree, v);
    struct kv_slice user_key = value_user_key(c->kind, key, v);
    h->key_bytes = user_key.size;
    size_t shown = user_key.size < SHOWN_BYTES ? user_key.size : SHOWN_BYTES;
    (void)snprintf(h->name, sizeof h->name, "%s %s%.*s", value_type_name(v->type), shown < user_key.size ? ".." : "",
                   (int)shown, (const char *)user_key.data + user_key.size - shown);
    struct pieces pieces;
    if (v->type == VALUE_STRING) {
        h->expected[ROW_PIECE] = 1; /* the first; any other may be missing */
        if (value_is_string_head(v) && pieces_open(&pieces, c->kind, key, v)) h->pieces = pieces;
        else VIOLATION(c, "%s has a malformed head", h->name);
        if (is_cut(c, h, c->range.from) || is_cut(c, h, c->range.to))
            VIOLATION(c, "a partition boundary can divide %s", h->name);
        return;
    }
    h->expected[v->type == VALUE_LIST ? ROW_POSITION : v->type == VALUE_STREAM ? ROW_ENTRY : ROW_MEMBER] = head.count;
    if (value_has_field_deadlines(v)) {
        if (!fields_head_is_sound(v)) VIOLATION(c, "the deadlines in the head of %s disagree", h->name);
        h->expected[ROW_DUE] = h->expected[ROW_DEADLINE] = head.timed_count;
        h->fields.first_ms = head.trailer.first_ms;
        h->fields.last_ms = head.last_ms;
    }
    if (v->type == VALUE_ZSET) h->expected[ROW_SCORE] = head.count;
    if (v->type == VALUE_STREAM) h->expected[ROW_GROUP] = head.group_count;
    else if (head.count == 0) VIOLATION(c, "%s is empty", h->name);
    if (v->type == VALUE_STREAM && head_tail(v).size > 0) add_block(c, h, NULL, head_tail(v));
    bool has_rows =
        head.count > 0 || head.group_count > 0; /* a split may cut an empty stream, as it may a missing key */
    if (has_rows && (is_cut(c, h, c->range.from) || is_cut(c, h, c->range.to)))
        VIOLATION(c, "a partition boundary can divide %s", h->name);
}

static enum row_kind kind_of(struct kv_slice tail)
{
    uint8_t tag = tail.data[0], part = tail.size > 1 + WORD_BYTES ? tail.data[1 + WORD_BYTES] : 0;
    if (tag == 'G')
        return part == 'c' ? ROW_CONSUMER : part == 'p' ? ROW_PENDING : part == 'o' ? ROW_OWNED : ROW_UNKNOWN;
    static const char tags[] = {[ROW_POSITION] = 'l', [ROW_MEMBER] = 'm', [ROW_SCORE] = 's', [ROW_ENTRY] = 'e',
                                [ROW_GROUP] = 'g',    [ROW_PIECE] = 'p',  [ROW_DUE] = 'd',   [ROW_DEADLINE] = 'f'};
    const char *found = memchr(tags, tag, sizeof tags);
    return found == NULL ? ROW_UNKNOWN : (enum row_kind)(found - tags);
}

static void add_of_field(struct row_check_head *h, enum row_kind kind, struct kv_slice tail, struct kv_slice payload)
{
    size_t name_at = kind == ROW_DUE ? 1 + WORD_BYTES : 1 + sizeof(uint32_t);
    uint64_t name = kv_hash64(kv_slice(tail.data + name_at, tail.size - name_at), 0);
    if (kind != ROW_DUE) kv_buf_append(kind == ROW_MEMBER ? &h->fields.members : &h->fields.timed, &name, sizeof name);
    if (kind == ROW_MEMBER) return;
    uint64_t ms = kind == ROW_DUE ? be64_get(tail.data + 1) : le64_get(payload.data + payload.size - WORD_BYTES);
    h->fields.balance ^= kv_hash64(kv_slice(&ms, sizeof ms), name);
    if (h->fields.found_first_ms == 0 || ms < h->fields.found_first_ms) h->fields.found_first_ms = ms;
    if (ms > h->fields.found_last_ms) h->fields.found_last_ms = ms;
}

static void check_fields(struct row_check *c, struct row_check_head *h)
{
    struct kv_map members = {0};
    for (size_t at = 0; at < h->fields.members.size; at += WORD_BYTES)
        (void)kv_map_put(&members, le64_get(h->fields.members.data + at), h);
    for (size_t at = 0; at < h->fields.timed.size; at += WORD_BYTES)
        if (kv_map_get(&members, le64_get(h->fields.timed.data + at)) == NULL)
            VIOLATION(c, "%s has a deadline without a field", h->name);
    if (h->fields.balance != 0) VIOLATION(c, "the two rows of a deadline of %s disagree", h->name);
    if (h->fields.first_ms != h->fields.found_first_ms || h->fields.last_ms != h->fields.found_last_ms)
        VIOLATION(c, "the head of %s has a wrong first or last deadline", h->name);
    kv_map_free(&members);
    kv_buf_free(&h->fields.members);
    kv_buf_free(&h->fields.timed);
}

static void add_piece(struct row_check *c, struct row_check_head *h, struct kv_slice tail, struct kv_slice payload)
{
    uint32_t index = tail.size == 1 + sizeof index ? be32_get(tail.data + 1) : UINT32_MAX;
    if (h->pieces.size == 0 || index >= pieces_count(&h->pieces) || payload.size > piece_size(&h->pieces, index))
        VIOLATION(c, "%s has a piece beyond its end", h->name);
    h->found[ROW_PIECE] += index == 0;
}

static void add_element(struct row_check *c, struct row_check_head *h, struct kv_slice tail, struct kv_slice payload)
{
    rank_check_add(&h->tree, tail, payload);
    if (element_is_derived(tail)) return;
    enum row_kind kind = kind_of(tail);
    if (kind == ROW_ENTRY && tail.size > STREAM_ID_BYTES) {
        struct stream_id id = stream_id_of_subkey(kv_slice(tail.data + 1, STREAM_ID_BYTES));
        if (element_is_block(tail)) {
            add_block(c, h, &id, payload);
            return;
        }
        kv_buf_append(&h->spans, &(struct span){id, id, false}, sizeof(struct span));
    }
    if (kind == ROW_PIECE && h->head.type == VALUE_STRING) {
        add_piece(c, h, tail, payload);
        return;
    }
    h->found[kind]++;
    if (value_has_field_deadlines(&h->head) && (kind == ROW_MEMBER || kind == ROW_DUE || kind == ROW_DEADLINE))
        add_of_field(h, kind, tail, payload);
    if (h->key_bytes + ROW_CHECKSUM_BYTES + payload.size > server_limits.element_bytes)
        VIOLATION(c, "%s has a %s row of %zu bytes, over the limit", h->name, row_kind_names[kind], payload.size);
    if (kind == ROW_POSITION) {
        uint64_t position = (uint64_t)be32_get(tail.data + 1) << 32 | be32_get(tail.data + 1 + sizeof(uint32_t));
        if (position - h->first >= h->expected[ROW_POSITION]) VIOLATION(c, "%s has a row beyond its ends", h->name);
    } else if (kind == ROW_GROUP) {
        size_t name_bytes = tail.size - 1 > ELEMENT_NAME_BYTES ? sizeof(uint32_t) + le32_get(payload.data) : 0;
        payload = kv_slice(payload.data + name_bytes, payload.size - name_bytes);
        h->expected[ROW_CONSUMER] += word_at(payload, GROUP_CONSUMERS_WORD);
        h->expected[ROW_PENDING] += word_at(payload, GROUP_PENDING_WORD);
        h->expected[ROW_OWNED] += word_at(payload, GROUP_PENDING_WORD);
    }
}

static bool items_ascend(const struct pack *p)
{
    struct kv_wire_cursor from = kv_wire_cursor(p->items);
    struct pack_item item, previous = {0};
    for (uint32_t i = 0; pack_item_next(p->type, &from, &item); previous = item, i++) {
        if (i == 0) continue;
        uint64_t place = pack_place(p->type, &item, i), before = pack_place(p->type, &previous, i - 1);
        if (place < before || (place == before && kv_slice_cmp(item.name, previous.name) <= 0)) return false;
    }
    return true;
}

/* It is checked as the head and the rows that it stands for, so any real row is one too many. */
static void add_pack(struct row_check *c, struct kv_slice key, struct value v)
{
    struct pack p;
    union collection_head words;
    struct store_row rows[PACK_ROWS_MAX];
    uint8_t memory[PACK_ROWS_BYTES_MAX], plain[sizeof words];
    if (!pack_open(&v, &p, &words) || !pack_plain_head(&v, plain)) {
        VIOLATION(c, "a pack is malformed");
        return;
    }
    add_head(c, key, &v);
    struct row_check_head *h = &c->heads[c->head_count - 1];
    if (!items_ascend(&p)) VIOLATION(c, "the pack of %s is out of order", h->name);
    if (c->kind != KV_KEY_HASH && element_safe_boundary(c->kind, key).size != key.size)
        VIOLATION(c, "a split would overlook the pack of %s", h->name);
    uint32_t count = pack_rows(&p, PACK_ALL_ROWS, memory, rows);
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0 && kv_slice_cmp(rows[i - 1].key, rows[i].key) >= 0)
            VIOLATION(c, "the pack of %s has an element twice", h->name);
        add_element(c, h, rows[i].key, rows[i].value);
    }
}

/* For the lock of a large command, and the pending head of a restore. */
static void allow_staging(struct row_check *c, struct kv_slice key)
{
    struct element_key prefix;
    element_prefix(c->kind, key, &prefix);
    kv_buf_append_slice(&c->staging, element_key_slice(&prefix));
}

static void add_lock(struct row_check *c, const struct store_row *row)
{
    struct txn_lock lock;
    if (txn_lock_parse(row, &lock) && !txn_lock_is_committed(&lock) && (lock.step.flags & TXN_STEP_STAGED) != 0)
        allow_staging(c, row->key);
}

static bool may_stage(const struct row_check *c, struct kv_slice element)
{
    size_t size = element_prefix_size(c->kind);
    for (size_t at = 0; at < c->staging.size && element.size > size; at += size)
        if (memcmp(c->staging.data + at, element.data, size) == 0) return true;
    return false;
}

/* False: no head shows the row. */
static bool add_to_head(struct row_check *c, struct kv_slice element, struct kv_slice payload)
{
    size_t size = element_prefix_size(c->kind);
    for (uint32_t i = 0; i < c->head_count && element.size > size; i++) {
        struct row_check_head *h = &c->heads[i];
        struct element_key suffix;
        if (memcmp(element.data, h->prefix.bytes, size) != 0) continue;
        element_key_set(&suffix, kv_slice(element.data + size, element.size - size));
        h->head.payload.data = h->words;
        if (element_is_staged(&h->head, element_key_slice(&suffix))) return false;
        suffix.bytes[0] ^= element_generation(h->head.flags);
        add_element(c, h, element_key_slice(&suffix), payload);
        return true;
    }
    return false;
}

void row_check_add(struct row_check *c, const struct store_row *row)
{
    struct value v;
    struct kv_slice payload;
    if (row->class == STORE_LOCKS) {
        add_lock(c, row);
        return;
    }
    enum kv_err err =
        row->class == STORE_DATA ? value_read(row->key, row->value, &v) : row_unseal(row->key, row->value, &payload);
    if (err != KV_OK) {
        VIOLATION(c, "a row fails its checksum");
    } else if (row->class == STORE_DATA) {
        if (v.type != VALUE_STRING && (v.flags & VALUE_FLAG_PLACEHOLDER) != 0) allow_staging(c, row->key);
        else if (head_is_pack(&v)) add_pack(c, row->key, v);
        else if (value_may_have_elements(&v)) add_head(c, row->key, &v);
    } else if (!add_to_head(c, row->key, payload) && !may_stage(c, row->key)) {
        VIOLATION(c, "an element row has outlived its key");
    }
}

bool row_check_end(struct row_check *c)
{
    for (uint32_t i = 0; i < c->head_count; i++) {
        struct row_check_head *h = &c->heads[i];
        check_spans(c, h);
        check_fields(c, h);
        const char *why = rank_check_end(&h->tree);
        if (why != NULL) VIOLATION(c, "the rank tree of %s %s", h->name, why);
        for (uint32_t k = 0; k < ROW_KIND_COUNT; k++)
            if (h->found[k] != h->expected[k])
                VIOLATION(c, "%s has %llu %s rows, and counts %llu", h->name, (unsigned long long)h->found[k],
                          row_kind_names[k], (unsigned long long)h->expected[k]);
    }
    free(c->heads);
    kv_buf_free(&c->staging);
    c->heads = NULL;
    c->head_count = 0;
    return c->why[0] == '\0';
}
