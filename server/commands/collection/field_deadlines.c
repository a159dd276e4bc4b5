#include "server/commands/collection/field_deadlines.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "server/commands/collection/members.h"
#include "server/commands/txn/txn_plan.h"

enum { DEADLINE_BYTES = sizeof(uint64_t) };

/* The words of the head describe the stored rows until fields_settle(). */
struct field_state {
    uint64_t clock_ms;
    uint64_t added_first_ms, added_last_ms; /* 0: the command has added no deadline */
    uint64_t added_count;
    uint64_t *removed_ms; /* full whenever the count is a power of two */
    size_t removed_count;
};

static uint64_t later(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms > b_ms ? a_ms : b_ms;
}

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms) /* 0 is never */
{
    return a_ms == 0 || (b_ms != 0 && b_ms < a_ms) ? b_ms : a_ms;
}

static uint64_t partition_clock_ms(const struct exec *x, const struct kv_key *key)
{
    const struct txn_key *k = x->locked == NULL ? NULL : txn_plan_find(x->locked, kv_key_slice(key));
    return k != NULL && k->clock_ms != 0 ? k->clock_ms : x->clock_ms;
}

/* NULL: the command has ended. */
static struct field_state *state_of(struct collection *c)
{
    if (c->fields != NULL) return c->fields;
    c->fields = upkeep_alloc(c->x, sizeof *c->fields);
    uint64_t clock_ms = later(partition_clock_ms(c->x, &c->entry.key), c->head.trailer.hidden_ms);
    if (c->fields != NULL) *c->fields = (struct field_state){.clock_ms = clock_ms};
    return c->fields;
}

static uint64_t clock_of(struct collection *c)
{
    const struct field_state *s = state_of(c);
    return s == NULL ? 0 : s->clock_ms;
}

bool fields_may_be_due(struct collection *c)
{
    return fields_have_deadlines(c) && c->head.timed_count > 0 &&
           c->head.trailer.first_ms <= later(clock_of(c), c->x->wall_ms);
}

bool field_is_due(struct collection *c, uint64_t deadline_ms)
{
    if (deadline_ms == 0) return false;
    if (deadline_ms <= clock_of(c)) return !MUTANT(due_fields_show);
    if (deadline_ms <= c->x->wall_ms) c->x->needs_clock = true; /* R14 */
    return false;
}

/* ---- one field ---- */

static void deadline_key(struct collection *c, struct kv_slice name, struct element_key *out)
{
    member_key_of_tag(c, TAG_DEADLINE, name, out);
}

static void due_key(struct collection *c, uint64_t ms, struct kv_slice name, struct element_key *out)
{
    element_key_of(c, TAG_DUE, out);
    element_key_add_u64(out, ms);
    element_key_add_name(out, name);
}

uint64_t field_deadline_get(struct collection *c, struct kv_slice name)
{
    struct element_key key;
    struct kv_slice payload;
    if (!fields_have_deadlines(c)) return 0;
    deadline_key(c, name, &key);
    return element_get(c, &key, &payload) ? le64_get(payload.data) : 0;
}

static void note_removed(struct collection *c, struct field_state *s, uint64_t ms)
{
    if ((s->removed_count & (s->removed_count - 1)) == 0) {
        uint64_t *grown = collection_alloc(c->x, s->removed_count == 0 ? 1 : 2 * s->removed_count, sizeof *grown);
        if (grown == NULL) return;
        if (s->removed_count > 0) memcpy(grown, s->removed_ms, s->removed_count * sizeof *grown);
        s->removed_ms = grown;
    }
    s->removed_ms[s->removed_count++] = ms;
}

void field_deadline_move(struct collection *c, struct kv_slice name, uint64_t old_ms, uint64_t new_ms)
{
    struct element_key key;
    uint8_t payload[DEADLINE_BYTES];
    struct field_state *s = state_of(c);
    if (s == NULL) return;
    /* The command's own clock has not reached it, so the field must live for now. */
    if (new_ms != 0 && new_ms <= s->clock_ms) new_ms = s->clock_ms + 1;
    c->is_changed = true;
    if (old_ms == new_ms) return;
    deadline_key(c, name, &key);
    le64_put(payload, new_ms);
    /* This row comes first: a pack that spills here writes no other row of the field. */
    if (new_ms == 0) element_delete(c, &key);
    else element_put(c, &key, kv_slice(payload, sizeof payload), kv_slice(NULL, 0));
    if (old_ms != 0) {
        due_key(c, old_ms, name, &key);
        element_delete(c, &key);
        note_removed(c, s, old_ms);
    }
    if (new_ms == 0) return;
    due_key(c, new_ms, name, &key);
    element_put(c, &key, kv_slice(NULL, 0), kv_slice(NULL, 0));
    s->added_first_ms = earlier(s->added_first_ms, new_ms);
    s->added_last_ms = later(s->added_last_ms, new_ms);
    s->added_count++;
    c->flags |= VALUE_FLAG_FIELD_DEADLINES | COLLECTION_FLAG_LARGE; /* Valkey has no compact form for them */
}

/* ---- in the order of their deadlines ---- */

/* The head's bounds keep it from passing over the rows that were deleted beyond them. */
static void open_between(struct element_cursor *cursor, struct collection *c, uint64_t from_ms, uint64_t until_ms,
                         bool is_descending, uint64_t expected)
{
    struct element_key start;
    element_key_of(c, TAG_DUE, &start);
    element_cursor_open(cursor, c, &start, is_descending, expected);
    element_key_add_u64(&cursor->from, later(from_ms, c->head.trailer.first_ms));
    element_key_of(c, TAG_DUE, &cursor->to);
    element_key_add_u64(&cursor->to, (until_ms < c->head.last_ms ? until_ms : c->head.last_ms) + 1);
    cursor->is_passing = true;
}

static uint64_t deadline_of(struct element e)
{
    return be64_get(e.subkey.data);
}

uint64_t fields_count_due(struct collection *c)
{
    struct element_cursor cursor;
    uint64_t count = 0;
    if (!fields_may_be_due(c)) return 0;
    if (c->head.last_ms <= clock_of(c) && c->head.timed_count < c->head.count) return c->head.timed_count;
    open_between(&cursor, c, 0, later(clock_of(c), c->x->wall_ms), false, 0);
    for (struct element e; element_next(&cursor, &e) && field_is_due(c, deadline_of(e));) count++;
    return count < c->head.count ? count : c->head.count;
}

uint64_t fields_remove_due(struct collection *c, uint64_t count_max)
{
    struct element_cursor cursor;
    struct element e;
    uint64_t count = 0;
    bool has_next;
    if (!fields_may_be_due(c)) return 0;
    open_between(&cursor, c, 0, UINT64_MAX, false, 0);
    for (; (has_next = element_next(&cursor, &e)) && count < count_max && deadline_of(e) <= clock_of(c); count++) {
        struct element_key key;
        uint64_t ms = deadline_of(e);
        struct kv_slice name = element_take_name(&e, DEADLINE_BYTES);
        due_key(c, ms, name, &key);
        element_delete(c, &key);
        deadline_key(c, name, &key);
        element_delete(c, &key);
        member_key(c, name, &key);
        element_delete(c, &key);
    }
    /* Even if the rows disagree with the head, it must change, or the key would be found again and again. */
    c->head.count -= count < c->head.count ? count : c->head.count;
    c->head.timed_count = has_next && count < c->head.timed_count ? c->head.timed_count - count : 0;
    if (has_next) c->head.trailer.first_ms = deadline_of(e);
    c->is_changed = true;
    return count;
}

/* ---- the head ---- */

static int ms_order(const void *a, const void *b)
{
    uint64_t first = *(const uint64_t *)a, second = *(const uint64_t *)b;
    return (first > second) - (first < second);
}

/* The earliest or latest stored deadline that the command has left; `bound_ms` is the one that it found. Stored and
 * removed deadlines are walked side by side up to their first difference. */
static uint64_t bound_left(struct collection *c, const struct field_state *s, uint64_t bound_ms, bool is_latest)
{
    struct element_cursor cursor;
    size_t count = s->removed_count, i = 0;
    if (count >= c->head.timed_count) return 0;
    if (count == 0 || s->removed_ms[is_latest ? count - 1 : 0] != bound_ms) return bound_ms;
    open_between(&cursor, c, 0, UINT64_MAX, is_latest, count + 1);
    for (struct element e; element_next(&cursor, &e); i++)
        if (i == count || s->removed_ms[is_latest ? count - 1 - i : i] != deadline_of(e)) return deadline_of(e);
    return element_missing(c);
}

static uint64_t end_of(const union collection_head *head)
{
    return earlier(head->trailer.own_ms, head->timed_count >= head->count ? head->last_ms : 0);
}

bool fields_settle(struct collection *c, uint64_t *expire_ms)
{
    struct field_state *s = state_of(c);
    union collection_head *head = &c->head;
    if (s == NULL) return true;
    if (s->removed_count > 1) qsort(s->removed_ms, s->removed_count, sizeof *s->removed_ms, ms_order);
    uint64_t first_ms = earlier(bound_left(c, s, head->trailer.first_ms, false), s->added_first_ms);
    head->last_ms = later(bound_left(c, s, head->last_ms, true), s->added_last_ms);
    head->timed_count -= s->removed_count < head->timed_count ? s->removed_count : head->timed_count;
    head->timed_count += s->added_count;
    uint64_t hidden_ms = first_ms <= head->trailer.hidden_ms ? head->trailer.hidden_ms : 0;
    head->trailer = (struct value_trailer){.first_ms = first_ms, .hidden_ms = hidden_ms, .own_ms = *expire_ms};
    *s = (struct field_state){.clock_ms = s->clock_ms};
    if (head->timed_count == 0) {
        c->flags &= (uint8_t)~VALUE_FLAG_FIELD_DEADLINES;
        return true;
    }
    *expire_ms = end_of(head);
    return head->timed_count < head->count || head->last_ms > later(s->clock_ms, c->x->clock_ms);
}

bool fields_keep_hidden(struct exec *x, struct exec_entry *e)
{
    struct kv_slice payload = e->value.payload;
    if (!value_has_field_deadlines(&e->value)) return true;
    struct value_trailer trailer = value_trailer_read(payload);
    trailer.hidden_ms = later(trailer.hidden_ms, later(partition_clock_ms(x, &e->key), x->clock_ms));
    if (trailer.first_ms == 0 || trailer.first_ms > trailer.hidden_ms) return true;
    uint8_t *copy = upkeep_alloc(x, payload.size);
    if (copy == NULL) return false;
    memcpy(copy, payload.data, payload.size);
    value_trailer_write(trailer, copy + payload.size - VALUE_TRAILER_BYTES);
    e->value.payload.data = copy;
    return true;
}

uint64_t fields_next_deadline(struct exec *x, struct kv_slice key, const struct value *head)
{
    struct collection c;
    struct element_cursor cursor;
    struct element e;
    if (!value_has_field_deadlines(head)) return 0;
    if (!value_has_due_fields(head, x->clock_ms)) return value_trailer_read(head->payload).first_ms;
    if (!collection_open_row(x, key, head, &c)) return 0;
    open_between(&cursor, &c, x->clock_ms + 1, UINT64_MAX, false, 1);
    bool was_unlimited = x->is_unlimited;
    x->is_unlimited = true;
    uint64_t ms = element_next(&cursor, &e) ? deadline_of(e) : 0;
    x->is_unlimited = was_unlimited;
    return ms;
}

bool fields_head_is_sound(const struct value *head)
{
    uint8_t bytes[sizeof(union collection_head)];
    union collection_head h = head_words_get(head);
    return h.timed_count > 0 && h.timed_count <= h.count &&
           head->payload.size == head_words_put(head->type, &h, bytes) && h.trailer.first_ms > 0 &&
           h.trailer.first_ms <= h.last_ms && h.last_ms <= INT64_MAX && h.trailer.hidden_ms < INT64_MAX &&
           head->expire_ms == end_of(&h);
}
