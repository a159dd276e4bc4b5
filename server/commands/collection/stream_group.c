#include "server/commands/collection/stream_group.h"

#include "server/commands/events.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "server/commands/collection/collection_args.h"

enum { WORD_BYTES = 8, WORDS_MAX = 7, CONSUMER_NAME_AT = WORD_BYTES + 1 };

static void put_words(struct collection *c, const struct element_key *key, const uint64_t *words, size_t count,
                      struct kv_slice rest)
{
    uint8_t bytes[WORDS_MAX * WORD_BYTES];
    assert(count <= WORDS_MAX);
    for (size_t i = 0; i < count; i++) le64_put(bytes + i * WORD_BYTES, words[i]);
    element_put(c, key, kv_slice(bytes, count * WORD_BYTES), rest);
}

static uint64_t take_word(struct kv_slice *payload)
{
    assert(payload->size >= WORD_BYTES);
    *payload = kv_slice(payload->data + WORD_BYTES, payload->size - WORD_BYTES);
    return le64_get(payload->data - WORD_BYTES);
}

static void part_key(const struct stream_group *g, uint8_t part, struct element_key *out)
{
    element_key_of(g->c, TAG_OF_GROUP, out);
    element_key_add_u64(out, g->number);
    element_key_add_u8(out, part);
}

static void delete_all_below(struct collection *c, const struct element_key *start)
{
    struct element_key end = *start;
    element_key_successor(&end);
    element_delete_range(c, start, &end);
}

/* ---- groups ---- */

static void group_key(struct collection *c, struct kv_slice name, struct element_key *out)
{
    element_key_of(c, TAG_GROUP, out);
    element_key_add_name(out, name);
}

static void group_decode(struct collection *c, struct kv_slice name, struct kv_slice payload, struct stream_group *g)
{
    *g = (struct stream_group){.c = c, .name = name, .number = take_word(&payload)};
    g->last_id.ms = take_word(&payload);
    g->last_id.sequence = take_word(&payload);
    g->entries_read = (int64_t)take_word(&payload);
    g->pending_count = take_word(&payload);
    g->consumer_count = take_word(&payload);
    g->next_consumer = take_word(&payload);
}

/* A long name comes first, so the words are found from the end. */
uint64_t stream_group_part_rows(struct kv_slice payload)
{
    const size_t size = 7 * sizeof(uint64_t);
    struct stream_group g;
    if (payload.size < size) return 0;
    group_decode(NULL, kv_str(""), kv_slice(payload.data + payload.size - size, size), &g);
    return g.consumer_count + 2 * g.pending_count;
}

bool stream_group_get(struct collection *c, struct kv_slice name, struct stream_group *out)
{
    struct element_key key;
    struct kv_slice payload;
    group_key(c, name, &key);
    if (!element_get(c, &key, &payload)) return false;
    group_decode(c, name, payload, out);
    return true;
}

bool stream_group_open(struct collection *c, struct kv_slice key, struct kv_slice name, const char *suffix,
                       struct stream_group *out)
{
    if (stream_group_get(c, name, out)) return true;
    exec_refuse(c->x, KV_NOT_FOUND, "NOGROUP No such key '%.*s' or consumer group '%.*s'%s", ARGS_QUOTED(key),
                ARGS_QUOTED(name), suffix);
    return false;
}

bool stream_group_refuse_missing(struct exec *x, struct kv_slice key, struct kv_slice name)
{
    return exec_refuse(x, KV_NOT_FOUND, "NOGROUP No such consumer group '%.*s' for key name '%.*s'", ARGS_QUOTED(name),
                       ARGS_QUOTED(key));
}

void stream_group_save(const struct stream_group *g)
{
    struct element_key key;
    const uint64_t words[] = {g->number,        g->last_id.ms,     g->last_id.sequence, (uint64_t)g->entries_read,
                              g->pending_count, g->consumer_count, g->next_consumer};
    group_key(g->c, g->name, &key);
    put_words(g->c, &key, words, sizeof words / sizeof words[0], kv_slice(NULL, 0));
}

void stream_group_delete_parts(const struct stream_group *g)
{
    struct element_key key;
    element_key_of(g->c, TAG_OF_GROUP, &key);
    element_key_add_u64(&key, g->number);
    delete_all_below(g->c, &key);
}

void stream_group_delete(const struct stream_group *g)
{
    struct element_key key;
    group_key(g->c, g->name, &key);
    element_delete(g->c, &key);
    stream_group_delete_parts(g);
    g->c->head.group_count--;
}

void stream_groups_open(struct element_cursor *cursor, struct collection *c)
{
    struct element_key start;
    element_key_of(c, TAG_GROUP, &start);
    element_cursor_open(cursor, c, &start, false, 0);
}

bool stream_groups_next(struct element_cursor *cursor, struct stream_group *out)
{
    struct element e;
    if (!element_next(cursor, &e)) return false;
    struct kv_slice name = element_take_name(&e, 0);
    group_decode(cursor->c, name, e.payload, out);
    return true;
}

/* ---- counting what was read. XDEL leaves holes, across which no distance is known. ---- */

static bool has_holes_from(const union collection_head *h, struct stream_id id)
{
    return h->count > 0 && stream_id_cmp(h->max_deleted_id, h->first_id) >= 0 &&
           stream_id_cmp(id, h->max_deleted_id) <= 0;
}

static int64_t entries_up_to(const struct collection *c, struct stream_id id)
{
    const union collection_head *h = &c->head;
    int to_last = stream_id_cmp(id, h->last_id), to_first = stream_id_cmp(id, h->first_id);
    if (h->entries_added == 0 || (h->count == 0 && to_last <= 0)) return (int64_t)h->entries_added;
    bool is_before_hole = stream_id_cmp(id, STREAM_ID_MIN) > 0 && stream_id_cmp(id, h->max_deleted_id) < 0;
    if (is_before_hole && entry_has(c->x, ENTRY_GROUP_PROGRESS)) return STREAM_READ_UNKNOWN;
    if (to_last == 0) return (int64_t)h->entries_added;
    if (to_last > 0 || to_first > 0 || has_holes_from(h, STREAM_ID_MIN)) return STREAM_READ_UNKNOWN;
    return (int64_t)(h->entries_added - h->count + (to_first == 0));
}

/* Whether the group's count can be trusted. `next` is the entry that it is being given; NULL: none. */
static bool is_counted(const struct stream_group *g, const struct stream_id *next)
{
    const union collection_head *h = &g->c->head;
    if (g->entries_read == STREAM_READ_UNKNOWN) return false;
    if (!entry_has(g->c->x, ENTRY_GROUP_PROGRESS)) return !has_holes_from(h, next != NULL ? *next : g->last_id);
    if (next != NULL && stream_id_cmp(g->last_id, h->first_id) < 0) return false; /* a trim may have overtaken it */
    return h->count == 0 || stream_id_cmp(h->max_deleted_id, STREAM_ID_MIN) == 0 ||
           stream_id_cmp(g->last_id, h->max_deleted_id) > 0;
}

void stream_group_advance(struct stream_group *g, struct stream_id id)
{
    g->entries_read = is_counted(g, &id) ? (int64_t)((uint64_t)g->entries_read + 1) : entries_up_to(g->c, id);
    g->last_id = id;
}

bool stream_group_lag(const struct stream_group *g, int64_t *out)
{
    const union collection_head *h = &g->c->head;
    bool precedes_all = stream_id_cmp(g->last_id, h->first_id) < 0 && !has_holes_from(h, STREAM_ID_MIN);
    if (entry_has(g->c->x, ENTRY_LAG_AFTER_TRIMS) && (h->count == 0 || precedes_all)) {
        *out = (int64_t)h->count; /* The group's counter knows nothing of entries that were removed unread. */
        return true;
    }
    int64_t read = h->entries_added > 0 && is_counted(g, NULL) ? g->entries_read : entries_up_to(g->c, g->last_id);
    *out = (int64_t)(h->entries_added - (uint64_t)read);
    return read != STREAM_READ_UNKNOWN;
}

/* ---- consumers ---- */

static void consumer_key(const struct stream_group *g, struct kv_slice name, struct element_key *out)
{
    part_key(g, PART_CONSUMER, out);
    element_key_add_name(out, name);
}

static void consumer_decode(struct kv_slice name, struct kv_slice payload, struct stream_consumer *out)
{
    *out = (struct stream_consumer){.name = name, .number = take_word(&payload)};
    out->seen_ms = take_word(&payload);
    out->pending_count = take_word(&payload);
    out->active_ms = payload.size >= WORD_BYTES ? take_word(&payload) : out->seen_ms;
}

void stream_consumer_save(const struct stream_group *g, const struct stream_consumer *consumer)
{
    struct element_key key;
    const uint64_t words[] = {consumer->number, consumer->seen_ms, consumer->pending_count, consumer->active_ms};
    size_t count = sizeof words / sizeof words[0] - !entry_has(g->c->x, ENTRY_GROUP_PROGRESS);
    consumer_key(g, consumer->name, &key);
    put_words(g->c, &key, words, count, kv_slice(NULL, 0));
}

bool stream_consumer_get(const struct stream_group *g, struct kv_slice name, struct stream_consumer *out)
{
    struct element_key key;
    struct kv_slice payload;
    consumer_key(g, name, &key);
    if (!element_get(g->c, &key, &payload)) return false;
    consumer_decode(name, payload, out);
    return true;
}

static void consumer_note(struct stream_group *g, struct kv_slice name, uint64_t seen_ms, bool is_active)
{
    struct stream_consumer consumer;
    if (!stream_consumer_get(g, name, &consumer)) {
        consumer = (struct stream_consumer){.name = name, .number = g->next_consumer++, .active_ms = STREAM_NEVER};
        g->consumer_count++;
        events_mark(g->c->x, &g->c->entry.key, EVENT_MARK_NEW_CONSUMER);
    }
    consumer.seen_ms = seen_ms;
    if (is_active) consumer.active_ms = seen_ms;
    stream_consumer_save(g, &consumer);
}

void stream_consumer_touch(struct stream_group *g, struct kv_slice name, bool is_active)
{
    consumer_note(g, name, g->c->x->clock_ms, is_active);
}

void stream_consumer_seen(struct stream_group *g, struct kv_slice name, uint64_t seen_ms)
{
    consumer_note(g, name, seen_ms, true);
}

bool stream_consumer_attempt(struct stream_group *g, struct kv_slice name)
{
    struct stream_consumer consumer;
    if (!entry_has(g->c->x, ENTRY_GROUP_PROGRESS)) return false;
    if (stream_consumer_get(g, name, &consumer) && stream_idle_ms(g->c->x, consumer.seen_ms) < STREAM_SEEN_STEP_MS)
        return false;
    stream_consumer_touch(g, name, false);
    return true;
}

static void pending_key(const struct stream_group *g, struct stream_id id, struct element_key *out)
{
    part_key(g, PART_PENDING, out);
    stream_id_add_to_key(out, id);
}

static void owned_start(const struct stream_group *g, const struct stream_consumer *consumer, struct element_key *out)
{
    part_key(g, PART_OWNED, out);
    element_key_add_u64(out, consumer->number);
}

void stream_consumer_delete(struct stream_group *g, const struct stream_consumer *consumer)
{
    struct element_key key;
    struct element_cursor owned;
    owned_start(g, consumer, &key);
    element_cursor_open(&owned, g->c, &key, false, 0);
    if (consumer->pending_count > 0) delete_all_below(g->c, &key);
    for (struct element e; element_next(&owned, &e);) {
        pending_key(g, stream_id_of_subkey(e.subkey), &key);
        element_delete(g->c, &key);
    }
    consumer_key(g, consumer->name, &key);
    element_delete(g->c, &key);
    g->pending_count -= consumer->pending_count;
    g->consumer_count--;
}

void stream_consumers_open(struct element_cursor *cursor, const struct stream_group *g)
{
    struct element_key start;
    part_key(g, PART_CONSUMER, &start);
    element_cursor_open(cursor, g->c, &start, false, 0);
}

void stream_consumer_of_element(struct element e, struct stream_consumer *out)
{
    struct kv_slice name = element_take_name(&e, CONSUMER_NAME_AT);
    consumer_decode(name, e.payload, out);
}

bool stream_consumers_next(struct element_cursor *cursor, struct stream_consumer *out)
{
    struct element e;
    if (!element_next(cursor, &e)) return false;
    stream_consumer_of_element(e, out);
    return true;
}

/* ---- pending entries ---- */

static void pending_decode(struct stream_id id, struct kv_slice payload, struct stream_pending *out)
{
    *out = (struct stream_pending){.id = id, .delivered_ms = take_word(&payload)};
    out->deliveries = take_word(&payload);
    out->consumer = payload;
}

void stream_pending_of_element(struct element e, struct stream_pending *out)
{
    pending_decode(stream_id_of_subkey(e.subkey), e.payload, out);
}

bool stream_pending_get(const struct stream_group *g, struct stream_id id, struct stream_pending *out)
{
    struct element_key key;
    struct kv_slice payload;
    pending_key(g, id, &key);
    if (!element_get(g->c, &key, &payload)) return false;
    pending_decode(id, payload, out);
    return true;
}

const struct stream_consumer stream_nobody = {.number = UINT64_MAX};

/* Adds the entry to its consumer's index and count, or removes it. */
static void set_owned(struct stream_group *g, const struct stream_pending *p, bool is_owned)
{
    struct stream_consumer consumer = stream_nobody;
    struct element_key key;
    if (!stream_pending_is_released(p) && !stream_consumer_get(g, p->consumer, &consumer)) {
        element_missing(g->c);
        return;
    }
    owned_start(g, &consumer, &key);
    stream_id_add_to_key(&key, p->id);
    if (is_owned) element_put(g->c, &key, kv_slice(NULL, 0), kv_slice(NULL, 0));
    else element_delete(g->c, &key);
    if (stream_pending_is_released(p)) return;
    consumer.pending_count = is_owned ? consumer.pending_count + 1 : consumer.pending_count - 1;
    stream_consumer_save(g, &consumer);
}

static void pending_save(const struct stream_group *g, const struct stream_pending *p)
{
    struct element_key key;
    const uint64_t words[] = {p->delivered_ms, p->deliveries};
    pending_key(g, p->id, &key);
    put_words(g->c, &key, words, sizeof words / sizeof words[0], p->consumer);
}

void stream_pending_add(struct stream_group *g, const struct stream_pending *p, struct stream_consumer *consumer)
{
    struct element_key key;
    pending_save(g, p);
    assert((consumer == NULL) == stream_pending_is_released(p));
    owned_start(g, consumer == NULL ? &stream_nobody : consumer, &key);
    stream_id_add_to_key(&key, p->id);
    element_put(g->c, &key, kv_slice(NULL, 0), kv_slice(NULL, 0));
    if (consumer != NULL) consumer->pending_count++;
    g->pending_count++;
}

void stream_pending_put(struct stream_group *g, const struct stream_pending *p, const struct stream_pending *old)
{
    pending_save(g, p);
    if (old != NULL && kv_slice_eq(old->consumer, p->consumer) &&
        stream_pending_is_released(old) == stream_pending_is_released(p))
        return;
    if (old != NULL) set_owned(g, old, false);
    else g->pending_count++;
    set_owned(g, p, true);
}

void stream_pending_delete(struct stream_group *g, const struct stream_pending *p)
{
    struct element_key key;
    pending_key(g, p->id, &key);
    element_delete(g->c, &key);
    set_owned(g, p, false);
    g->pending_count--;
}

static int owner_order(const void *a, const void *b)
{
    const struct stream_pending *x = a, *y = b;
    int order = stream_pending_is_released(x) - stream_pending_is_released(y);
    return order != 0 ? order : kv_slice_cmp(x->consumer, y->consumer);
}

static void delete_ids(struct collection *c, const struct element_key *start, struct stream_range ids)
{
    struct element_key from = *start, to = *start;
    stream_id_add_to_key(&from, ids.start);
    stream_id_add_to_key(&to, ids.end);
    element_key_add_u8(&to, 0);
    element_delete_range(c, &from, &to);
}

void stream_pendings_delete(struct stream_group *g, struct stream_pending *run, size_t count)
{
    if (count <= STREAM_SINGLE_DELETES_MAX) {
        for (size_t i = 0; i < count; i++) stream_pending_delete(g, &run[i]);
        return;
    }
    struct element_key start;
    struct stream_range ids = {run[0].id, run[count - 1].id};
    assert(stream_id_cmp(ids.start, ids.end) < 0);
    part_key(g, PART_PENDING, &start);
    delete_ids(g->c, &start, ids);
    g->pending_count -= count;
    qsort(run, count, sizeof *run, owner_order);
    for (size_t first = 0, end = 0; first < count; first = end) {
        struct stream_consumer owner = stream_nobody;
        while (end < count && owner_order(&run[first], &run[end]) == 0) end++;
        if (!stream_pending_is_released(&run[first])) {
            if (!stream_consumer_get(g, run[first].consumer, &owner)) {
                element_missing(g->c);
                return;
            }
            owner.pending_count -= end - first;
            stream_consumer_save(g, &owner);
        }
        owned_start(g, &owner, &start);
        delete_ids(g->c, &start, ids);
    }
}

void stream_pendings_open(struct pending_cursor *cursor, const struct stream_group *g,
                          const struct stream_consumer *consumer, struct stream_range range, uint64_t expected)
{
    struct element_key start;
    if (consumer == NULL) part_key(g, PART_PENDING, &start);
    else owned_start(g, consumer, &start);
    element_cursor_open(&cursor->rows, g->c, &start, false, expected);
    if (g->pending_count == 0) range = (struct stream_range){STREAM_ID_MAX, STREAM_ID_MIN}; /* skips deleted rows */
    stream_cursor_narrow(&cursor->rows, range);
    cursor->group = g;
    cursor->is_of_consumer = consumer != NULL;
}

bool stream_pendings_next(struct pending_cursor *cursor, struct stream_pending *out)
{
    struct element e;
    if (!element_next(&cursor->rows, &e)) return false;
    struct stream_id id = stream_id_of_subkey(e.subkey);
    if (!cursor->is_of_consumer) pending_decode(id, e.payload, out);
    else if (!stream_pending_get(cursor->group, id, out)) return element_missing(cursor->group->c);
    return true;
}

bool stream_pending_end(const struct stream_group *g, bool is_last, struct stream_id *out)
{
    struct element_key start;
    struct element_cursor cursor;
    struct element e;
    part_key(g, PART_PENDING, &start);
    element_cursor_open(&cursor, g->c, &start, is_last, 1);
    if (g->pending_count == 0 || !element_next(&cursor, &e)) return false;
    *out = stream_id_of_subkey(e.subkey);
    return true;
}
