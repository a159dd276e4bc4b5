#include "server/commands/collection/pack.h"

#include "client/base/hash.h"
#include "server/commands/collection/zset.h"

static_assert((int)PACK_ROWS_MAX <= (int)ELEMENT_PAGE_ROWS, "a cursor holds all rows of a pack");
static_assert(MEMBER_SCORE_BYTES == 8, "as pack_item_next() reads it");

/* ---- items ---- */

static size_t string_size(struct kv_slice text)
{
    return kv_varint_size(text.size) + text.size;
}

static uint8_t *append(uint8_t *to, struct kv_slice bytes)
{
    if (bytes.size > 0) memcpy(to, bytes.data, bytes.size);
    return to + bytes.size;
}

size_t pack_item_size(enum value_type type, const struct pack_item *item)
{
    size_t size = type == VALUE_LIST ? 0 : string_size(item->name);
    return size + (type == VALUE_LIST || type == VALUE_HASH ? string_size(item->value) : item->value.size);
}

void pack_item_put(enum value_type type, const struct pack_item *item, uint8_t *to)
{
    if (type != VALUE_LIST) to = append(kv_varint_put(to, item->name.size), item->name);
    if (type == VALUE_LIST || type == VALUE_HASH) to = kv_varint_put(to, item->value.size);
    append(to, item->value);
}

uint64_t pack_place(enum value_type type, const struct pack_item *item, uint32_t index)
{
    if (type == VALUE_SET) return kv_hash32(item->name, 0);
    if (type == VALUE_ZSET) return zset_sortable(member_score(item->value));
    return type == VALUE_LIST ? PACK_FIRST_POSITION + index : index;
}

/* Takes what PACK_DEADLINES adds off both ends of `items`, and fills the words for it. *items_min is what the deadlines
 * refer to. */
static bool open_deadlines(struct kv_slice *items, struct kv_slice *deadlines, union collection_head *words,
                           uint32_t *items_min)
{
    if (items->size <= VALUE_TRAILER_BYTES) return false;
    words->trailer = value_trailer_read(*items);
    words->timed_count = items->data[0];
    struct kv_wire_cursor from = kv_wire_cursor(kv_slice(items->data + 1, items->size - 1 - VALUE_TRAILER_BYTES));
    uint64_t first_ms = UINT64_MAX;
    for (uint32_t i = 0; i < words->timed_count; i++) {
        uint64_t index = kv_varint_get(&from), ms = kv_varint_get(&from);
        if (from.failed || index < *items_min || index >= PACK_ROWS_MAX || ms == 0 || ms > INT64_MAX) return false;
        *items_min = (uint32_t)index + 1;
        if (ms < first_ms) first_ms = ms;
        if (ms > words->last_ms) words->last_ms = ms;
    }
    *deadlines = kv_slice(items->data + 1, (size_t)(from.at - items->data) - 1);
    *items = kv_slice(from.at, (size_t)(from.end - from.at));
    return words->timed_count > 0 && first_ms == words->trailer.first_ms;
}

bool pack_open(const struct value *head, struct pack *out, union collection_head *words)
{
    struct kv_slice payload = head->payload;
    enum value_type type = head_form(head->type, head->flags);
    assert(head_is_pack(head));
    uint8_t options = value_has_field_deadlines(head) ? PACK_DEADLINES : 0;
    if (payload.size <= PACK_OPTIONS_BYTES || payload.size > PACK_BYTES_MAX || payload.data[0] != options) return false;
    struct kv_slice items = kv_slice(payload.data + PACK_OPTIONS_BYTES, payload.size - PACK_OPTIONS_BYTES);
    struct kv_slice deadlines = {0};
    uint32_t count_min = 0;
    *words = (union collection_head){0};
    if (options != 0 && !open_deadlines(&items, &deadlines, words, &count_min)) return false;
    struct kv_wire_cursor from = kv_wire_cursor(items);
    struct pack_item first, last;
    if (!pack_item_next(type, &from, &first)) return false;
    uint32_t count = 0;
    last = first;
    do {
        if (last.name.size > ELEMENT_NAME_BYTES) return false;
        count++;
    } while (pack_item_next(type, &from, &last));
    uint64_t rows = (uint64_t)count * pack_rows_of_item(type) + words->timed_count * PACK_ROWS_OF_DEADLINE;
    if (from.failed || rows > PACK_ROWS_MAX || count < count_min) return false;

    *out = (struct pack){type, count, items, deadlines};
    words->count = count;
    if (type == VALUE_HASH) words->next_sequence = count;
    if (type == VALUE_LIST) words->first = PACK_FIRST_POSITION;
    if (type == VALUE_ZSET) {
        words->low = pack_place(type, &first, 0);
        words->high = pack_place(type, &last, count - 1);
    }
    return true;
}

uint32_t pack_deadlines(const struct pack *p, struct pack_deadline out[PACK_DEADLINES_MAX])
{
    if (p->deadlines.size == 0) return 0;
    struct kv_wire_cursor from = kv_wire_cursor(p->deadlines), items = kv_wire_cursor(p->items);
    struct pack_item item = {0};
    uint32_t count = 0;
    for (uint64_t taken = 0; from.at < from.end; count++) {
        for (uint64_t index = kv_varint_get(&from); taken <= index; taken++)
            (void)pack_item_next(p->type, &items, &item);
        assert(count < PACK_DEADLINES_MAX);
        out[count] = (struct pack_deadline){item.name, kv_varint_get(&from)};
    }
    return count;
}

bool pack_plain_head(struct value *head, uint8_t memory[sizeof(union collection_head)])
{
    struct pack p;
    union collection_head words;
    if (!pack_open(head, &p, &words)) return false;
    head->flags &= (uint8_t)~COLLECTION_FLAG_PACKED;
    head->payload = kv_slice(memory, head_words_put(p.type, &words, memory));
    return true;
}

/* ---- rows ---- */

uint8_t *pack_row(enum value_type type, enum element_tag tag, const struct pack_item *item, uint64_t place,
                  uint8_t *memory, struct store_row *row)
{
    uint8_t *at = memory;
    *at++ = (uint8_t)tag;
    if (tag != TAG_MEMBER) {
        be32_put(at, (uint32_t)(place >> 32));
        at += sizeof(uint32_t);
    }
    be32_put(at, tag != TAG_MEMBER || type == VALUE_SET ? (uint32_t)place : kv_hash32(item->name, 0));
    at = append(at + sizeof(uint32_t), item->name);
    *row = (struct store_row){.class = STORE_ELEMENTS, .key = kv_slice(memory, (size_t)(at - memory))};
    row->value = item->value;
    if (type != VALUE_HASH) return at;
    le32_put(at, (uint32_t)place);
    row->value = kv_slice(at, MEMBER_SEQUENCE_BYTES + item->value.size);
    return append(at + MEMBER_SEQUENCE_BYTES, item->value);
}

uint8_t *pack_deadline_row(enum element_tag tag, struct pack_deadline deadline, uint8_t *memory, struct store_row *row)
{
    const struct pack_item item = {.name = deadline.name};
    if (tag == TAG_DUE) return pack_row(VALUE_SET, tag, &item, deadline.ms, memory, row);
    uint8_t *at = pack_row(VALUE_SET, TAG_MEMBER, &item, kv_hash32(item.name, 0), memory, row);
    memory[0] = TAG_DEADLINE;
    le64_put(at, deadline.ms);
    row->value = kv_slice(at, sizeof deadline.ms);
    return at + sizeof deadline.ms;
}

/* Every key has four bytes behind its tag, and those mostly decide. */
static bool sorts_before(struct kv_slice key, struct kv_slice other)
{
    uint32_t start = be32_get(key.data + 1), other_start = be32_get(other.data + 1);
    return start != other_start ? start < other_start : kv_slice_cmp(key, other) < 0;
}

/* An insertion sort, since the items of most types are in the order of their rows already. */
static void insert_row(struct store_row *rows, uint32_t count, struct store_row row)
{
    for (; count > 0 && sorts_before(row.key, rows[count - 1].key); count--) rows[count] = rows[count - 1];
    rows[count] = row;
}

static uint32_t insert_deadline_rows(const struct pack *p, enum element_tag tag, uint8_t **memory,
                                     struct store_row *rows)
{
    struct pack_deadline deadlines[PACK_DEADLINES_MAX];
    uint32_t count = pack_deadlines(p, deadlines);
    for (uint32_t i = 0; i < count; i++) {
        struct store_row row;
        *memory = pack_deadline_row(tag, deadlines[i], *memory, &row);
        insert_row(rows, i, row);
    }
    return count;
}

static uint32_t insert_item_rows(const struct pack *p, enum element_tag tag, uint8_t **memory, struct store_row *rows)
{
    struct kv_wire_cursor from = kv_wire_cursor(p->items);
    uint32_t count = 0;
    for (struct pack_item item; pack_item_next(p->type, &from, &item); count++) {
        struct store_row row;
        *memory = pack_row(p->type, tag, &item, pack_place(p->type, &item, count), *memory, &row);
        insert_row(rows, count, row);
    }
    return count;
}

static uint32_t rows_of_tag(const struct pack *p, enum element_tag tag, struct kv_range suffixes, uint8_t **memory,
                            struct store_row *rows)
{
    uint8_t byte = (uint8_t)tag;
    if (suffixes.to.size == 0 || suffixes.to.data[0] < byte) return 0;
    if (suffixes.from.size > 0 && suffixes.from.data[0] > byte) return 0;
    if (kv_slice_eq(suffixes.to, kv_slice(&byte, 1))) return 0;
    uint32_t count = tag == TAG_DUE || tag == TAG_DEADLINE ? insert_deadline_rows(p, tag, memory, rows)
                                                           : insert_item_rows(p, tag, memory, rows);
    uint32_t low = 0;
    while (low < count && kv_slice_cmp(rows[low].key, suffixes.from) < 0) low++;
    while (count > low && kv_slice_cmp(rows[count - 1].key, suffixes.to) >= 0) count--;
    if (low > 0) memmove(rows, rows + low, (count - low) * sizeof *rows);
    return count - low;
}

uint32_t pack_rows(const struct pack *p, struct kv_range suffixes, uint8_t *memory,
                   struct store_row rows[PACK_ROWS_MAX])
{
    static_assert(TAG_DUE < TAG_DEADLINE && TAG_DEADLINE < TAG_MEMBER && TAG_MEMBER < TAG_SCORE, "the rows' order");
    uint32_t count = 0;
    if (p->deadlines.size > 0) {
        count = rows_of_tag(p, TAG_DUE, suffixes, &memory, rows);
        count += rows_of_tag(p, TAG_DEADLINE, suffixes, &memory, rows + count);
    }
    count += rows_of_tag(p, pack_tag(p->type), suffixes, &memory, rows + count);
    return count + (p->type == VALUE_ZSET ? rows_of_tag(p, TAG_SCORE, suffixes, &memory, rows + count) : 0);
}
