#include "server/commands/collection/pack_draft.h"

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "server/commands/collection/members.h"

enum { MEMBER_NAME_AT = 1 + sizeof(uint32_t), POSITION_SUFFIX_BYTES = 1 + sizeof(uint64_t), SPARE_SLOTS = 2 };

struct target { /* what a suffix names */
    struct kv_slice name;
    uint64_t position;
};

/* False: no item has such a row. */
static bool target_of(enum value_type type, struct kv_slice suffix, struct target *out)
{
    if (suffix.size < MEMBER_NAME_AT || suffix.data[0] != pack_tag(type)) return false;
    *out = (struct target){0};
    if (type != VALUE_LIST) out->name = kv_slice(suffix.data + MEMBER_NAME_AT, suffix.size - MEMBER_NAME_AT);
    else if (suffix.size == POSITION_SUFFIX_BYTES) out->position = be64_get(suffix.data + 1);
    else return false;
    return out->name.size <= ELEMENT_NAME_BYTES;
}

/* Names of one collection tend to differ at their end. */
static bool names_equal(struct kv_slice a, struct kv_slice b)
{
    return a.size == b.size && (a.size == 0 || (a.data[a.size - 1] == b.data[a.size - 1] && kv_slice_eq(a, b)));
}

struct pack_item pack_draft_item(const struct pack_draft *d, uint32_t index)
{
    struct kv_wire_cursor from = kv_wire_cursor(d->slots[index].item);
    struct pack_item item = {0};
    (void)pack_item_next(d->stored.type, &from, &item);
    return item;
}

uint64_t pack_draft_place(const struct pack_draft *d, uint32_t index)
{
    if (d->stored.type == VALUE_LIST || d->stored.type == VALUE_HASH) return d->slots[index].place;
    struct pack_item item = pack_draft_item(d, index);
    return pack_place(d->stored.type, &item, index);
}

static bool slot_has_name(const struct pack_slot *slot, struct kv_slice name)
{
    struct kv_wire_cursor from = kv_wire_cursor(slot->item);
    return kv_varint_get(&from) == name.size && names_equal(kv_slice(from.at, name.size), name);
}

/* Returns d->count if there is none. */
static uint32_t slot_of(const struct pack_draft *d, struct target t)
{
    uint32_t i = 0;
    if (d->stored.type == VALUE_LIST)
        while (i < d->count && d->slots[i].place != t.position) i++;
    else
        while (i < d->count && !slot_has_name(&d->slots[i], t.name)) i++;
    return i;
}

static bool find_stored(const struct pack *p, struct target t, struct pack_item *out, uint64_t *index)
{
    struct kv_wire_cursor from = kv_wire_cursor(p->items);
    for (*index = 0; pack_item_next(p->type, &from, out); ++*index)
        if (p->type == VALUE_LIST ? PACK_FIRST_POSITION + *index == t.position : names_equal(out->name, t.name))
            return true;
    return false;
}

static bool is_deadline_row(const struct pack_draft *d, struct kv_slice suffix)
{
    return d->stored.type == VALUE_HASH && suffix.size >= MEMBER_NAME_AT && suffix.data[0] == TAG_DEADLINE;
}

/* Returns `count` if there is none. */
static uint32_t deadline_of(const struct pack_deadline *deadlines, uint32_t count, struct kv_slice suffix)
{
    struct kv_slice name = kv_slice(suffix.data + MEMBER_NAME_AT, suffix.size - MEMBER_NAME_AT);
    uint32_t i = 0;
    while (i < count && !names_equal(deadlines[i].name, name)) i++;
    return i;
}

static bool get_deadline(const struct pack_draft *d, struct kv_slice suffix, bool sees_changes,
                         struct kv_slice *payload)
{
    struct pack_deadline stored[PACK_DEADLINES_MAX];
    bool is_draft = sees_changes && d->slots != NULL;
    const struct pack_deadline *deadlines = is_draft ? d->deadlines : stored;
    uint32_t count = is_draft ? d->deadline_count : pack_deadlines(&d->stored, stored);
    uint32_t at = deadline_of(deadlines, count, suffix);
    if (at == count || payload == NULL) return at < count;
    uint8_t *bytes = upkeep_alloc(d->x, sizeof(uint64_t));
    if (bytes != NULL) le64_put(bytes, deadlines[at].ms);
    *payload = kv_slice(bytes, sizeof(uint64_t));
    return bytes != NULL;
}

bool pack_draft_get(const struct pack_draft *d, struct kv_slice suffix, bool sees_changes, struct kv_slice *payload)
{
    struct target t;
    struct pack_item item;
    uint64_t sequence;
    if (!target_of(d->stored.type, suffix, &t))
        return is_deadline_row(d, suffix) && get_deadline(d, suffix, sees_changes, payload);
    if (sees_changes && d->slots != NULL && !MUTANT(pack_hides_own_writes)) {
        uint32_t at = slot_of(d, t);
        if (at == d->count) return false;
        item = pack_draft_item(d, at);
        sequence = d->slots[at].place;
    } else if (!find_stored(&d->stored, t, &item, &sequence)) {
        return false;
    }
    if (payload == NULL) return true;
    *payload = item.value;
    if (d->stored.type != VALUE_HASH) return true;
    uint8_t *bytes = collection_alloc(d->x, 1, MEMBER_SEQUENCE_BYTES + item.value.size);
    if (bytes == NULL) return false;
    le32_put(bytes, (uint32_t)sequence);
    if (item.value.size > 0) memcpy(bytes + MEMBER_SEQUENCE_BYTES, item.value.data, item.value.size);
    *payload = kv_slice(bytes, MEMBER_SEQUENCE_BYTES + item.value.size);
    return true;
}

/* ---- changing ---- */

static bool reserve(struct pack_draft *d, uint32_t capacity)
{
    struct pack_slot *slots = upkeep_alloc(d->x, capacity * sizeof *slots);
    if (slots == NULL) return false;
    if (d->slots != NULL) memcpy(slots, d->slots, d->count * sizeof *slots);
    d->slots = slots;
    d->capacity = capacity;
    return true;
}

static bool reserve_deadlines(struct pack_draft *d)
{
    if (d->deadlines == NULL) d->deadlines = upkeep_alloc(d->x, PACK_DEADLINES_MAX * sizeof *d->deadlines);
    return d->deadlines != NULL;
}

bool pack_draft_begin(struct pack_draft *d)
{
    if (d->slots != NULL) return true;
    if (d->stored.deadlines.size > 0) {
        if (!reserve_deadlines(d)) return false;
        d->deadline_count = pack_deadlines(&d->stored, d->deadlines);
    }
    if (!reserve(d, d->stored.count + SPARE_SLOTS)) return false;
    enum value_type type = d->stored.type;
    struct kv_wire_cursor from = kv_wire_cursor(d->stored.items);
    struct pack_item item;
    uint64_t first_place = type == VALUE_LIST ? PACK_FIRST_POSITION : 0;
    uint32_t count = 0;
    for (const uint8_t *start = from.at; pack_item_next(type, &from, &item); start = from.at, count++)
        d->slots[count] = (struct pack_slot){kv_slice(start, (size_t)(from.at - start)), first_place + count};
    d->count = count;
    d->item_bytes = d->stored.items.size;
    return true;
}

/* Whether the pack stays within its limits if it gets so much more. */
static bool has_room(const struct pack_draft *d, uint32_t rows, size_t bytes, uint64_t deadline_ms)
{
    rows += d->count * pack_rows_of_item(d->stored.type) + d->deadline_count * PACK_ROWS_OF_DEADLINE;
    bytes += PACK_OPTIONS_BYTES + d->item_bytes;
    if (deadline_ms != 0) bytes += 1 + kv_varint_size(deadline_ms);
    if (deadline_ms != 0 || d->deadline_count > 0) bytes += 1 + VALUE_TRAILER_BYTES;
    for (uint32_t i = 0; i < d->deadline_count; i++) bytes += 1 + kv_varint_size(d->deadlines[i].ms);
    return rows <= server_limits.pack_rows && bytes <= server_limits.pack_bytes;
}

static bool put_deadline(struct pack_draft *d, struct kv_slice suffix, struct kv_slice payload)
{
    size_t name_size = suffix.size - MEMBER_NAME_AT;
    uint64_t ms = payload.size == sizeof ms ? le64_get(payload.data) : 0;
    if (ms == 0 || ms > INT64_MAX || name_size > ELEMENT_NAME_BYTES || d->deadline_count == PACK_DEADLINES_MAX)
        return false;
    uint8_t *name = has_room(d, PACK_ROWS_OF_DEADLINE, 0, ms) ? upkeep_alloc(d->x, name_size + 1) : NULL;
    if (name == NULL || !reserve_deadlines(d)) return false;
    memcpy(name, suffix.data + MEMBER_NAME_AT, name_size);
    d->deadlines[d->deadline_count++] = (struct pack_deadline){kv_slice(name, name_size), ms};
    return true;
}

void pack_draft_delete(struct pack_draft *d, struct kv_slice suffix)
{
    struct target t;
    if (is_deadline_row(d, suffix) && pack_draft_begin(d)) {
        uint32_t at = deadline_of(d->deadlines, d->deadline_count, suffix);
        if (at < d->deadline_count) d->deadlines[at] = d->deadlines[--d->deadline_count];
    }
    if (!target_of(d->stored.type, suffix, &t) || !pack_draft_begin(d)) return;
    uint32_t at = slot_of(d, t);
    if (at == d->count) return;
    d->item_bytes -= d->slots[at].item.size;
    memmove(d->slots + at, d->slots + at + 1, (--d->count - at) * sizeof *d->slots);
}

/* False: the payload is not of this type. */
static bool item_of(enum value_type type, struct target t, struct kv_slice first, struct kv_slice second,
                    struct pack_item *item, uint64_t *place)
{
    *item = (struct pack_item){t.name, type == VALUE_HASH ? second : first};
    if (type == VALUE_HASH ? first.size != MEMBER_SEQUENCE_BYTES : second.size != 0) return false;
    if ((type == VALUE_SET && first.size != 0) || (type == VALUE_ZSET && first.size != MEMBER_SCORE_BYTES))
        return false;
    *place = type == VALUE_HASH ? le32_get(first.data) : type == VALUE_LIST ? t.position : pack_place(type, item, 0);
    return true;
}

static uint32_t slots_before(const struct pack_draft *d, uint64_t place, struct kv_slice name)
{
    uint32_t low = 0;
    for (uint32_t high = d->count; low < high;) {
        uint32_t middle = (low + high) / 2;
        uint64_t other = pack_draft_place(d, middle);
        if (other != place ? other < place : kv_slice_cmp(pack_draft_item(d, middle).name, name) < 0) low = middle + 1;
        else high = middle;
    }
    return low;
}

bool pack_draft_put(struct pack_draft *d, struct kv_slice suffix, struct kv_slice first, struct kv_slice second)
{
    enum value_type type = d->stored.type;
    struct target t;
    struct pack_item item;
    uint64_t place;
    assert(server_limits.pack_rows <= PACK_ROWS_MAX && server_limits.pack_bytes <= PACK_BYTES_MAX);
    if (type == VALUE_ZSET && suffix.size > 0 && suffix.data[0] == TAG_SCORE) return true; /* repeats the member */
    if (type == VALUE_HASH && suffix.size > 0 && suffix.data[0] == TAG_DUE) return true;   /* repeats the deadline */
    pack_draft_delete(d, suffix);
    if (d->slots != NULL && is_deadline_row(d, suffix)) return put_deadline(d, suffix, first);
    if (d->slots == NULL || !target_of(type, suffix, &t) || !item_of(type, t, first, second, &item, &place))
        return false;
    size_t size = pack_item_size(type, &item);
    if (!has_room(d, pack_rows_of_item(type), size, 0)) return false;
    uint8_t *bytes = upkeep_alloc(d->x, size);
    if (bytes == NULL || (d->count == d->capacity && !reserve(d, 2 * d->count))) return false;
    pack_item_put(type, &item, bytes);
    uint32_t at = slots_before(d, place, item.name);
    memmove(d->slots + at + 1, d->slots + at, (d->count++ - at) * sizeof *d->slots);
    d->slots[at] = (struct pack_slot){kv_slice(bytes, size), place};
    d->item_bytes += size;
    return true;
}

/* NULL: a deadline has no field. */
static uint8_t *encode_deadlines(const struct pack_draft *d, uint8_t *at)
{
    static_assert(PACK_ROWS_MAX <= 128, "the varint of an index is one byte");
    uint32_t found = 0;
    *at++ = (uint8_t)d->deadline_count;
    for (uint32_t i = 0; i < d->count; i++) {
        uint32_t k = 0;
        while (k < d->deadline_count && !slot_has_name(&d->slots[i], d->deadlines[k].name)) k++;
        if (k == d->deadline_count) continue;
        if (found++ == d->deadline_count) return NULL;
        at = kv_varint_put(kv_varint_put(at, i), d->deadlines[k].ms);
    }
    return found == d->deadline_count ? at : NULL;
}

size_t pack_draft_encode(struct pack_draft *d, const struct value_trailer *trailer, uint8_t to[PACK_BYTES_MAX])
{
    if (!pack_draft_begin(d)) return 0;
    assert(PACK_OPTIONS_BYTES + d->item_bytes <= PACK_BYTES_MAX);
    uint8_t *at = to;
    *at++ = d->deadline_count > 0 ? PACK_DEADLINES : 0;
    if (d->deadline_count > 0 && (at = encode_deadlines(d, at)) == NULL) return 0;
    for (uint32_t i = 0; i < d->count;) {
        struct kv_slice run = d->slots[i++].item; /* items that are neighbours in memory */
        while (i < d->count && d->slots[i].item.data == run.data + run.size) run.size += d->slots[i++].item.size;
        memcpy(at, run.data, run.size);
        at += run.size;
    }
    if (d->deadline_count == 0) return (size_t)(at - to);
    value_trailer_write(*trailer, at);
    return (size_t)(at - to) + VALUE_TRAILER_BYTES;
}
