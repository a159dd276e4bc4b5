#include "client/base/hash.h"
#include "server/commands/bulk/chunked.h"

/* The consumers are held in memory, in a table with linear probing. The pending entries pass by in order, and give each
 * consumer its count and its index anew. */

enum { ENTRY_OVERHEAD_BYTES = STREAM_ID_TEXT_BYTES + 16 }; /* in a reply */

/* ---- consumers ---- */

static struct stream_consumer **slot_of(const struct group_rewrite *r, struct kv_slice name)
{
    size_t at = kv_hash64(name, 0) % r->table_size;
    while (r->table[at] != NULL && !kv_slice_eq(r->table[at]->name, name)) at = (at + 1) % r->table_size;
    return &r->table[at];
}

static void consumer_add(struct group_rewrite *r, struct stream_consumer consumer)
{
    struct exec *x = r->group.c->x;
    if (r->group.consumer_count + 1 >= r->table_size) element_missing(r->group.c); /* more than the group counts */
    struct stream_consumer *kept = chunks_alloc(x, sizeof *kept + consumer.name.size);
    if (kept == NULL) return;
    if (consumer.name.size > 0) memcpy(kept + 1, consumer.name.data, consumer.name.size);
    *kept = consumer;
    kept->name = kv_slice(kept + 1, consumer.name.size);
    kept->pending_count = 0;
    *slot_of(r, kept->name) = kept;
    r->group.consumer_count++;
}

static bool load_consumers(struct group_rewrite *r, const struct group_change *change)
{
    struct exec *x = r->group.c->x;
    bool deletes = change->kind == GROUP_DELETE_CONSUMER;
    struct stream_consumer consumer;
    for (struct element e; chunk_reader_next(x, r->consumers, &e);) {
        stream_consumer_of_element(e, &consumer);
        if (!deletes || !kv_slice_eq(consumer.name, change->consumer)) consumer_add(r, consumer);
    }
    if (!chunks_go_on(x) || deletes) return chunks_go_on(x);
    r->is_new_consumer = *slot_of(r, change->consumer) == NULL;
    if (r->is_new_consumer)
        consumer_add(r,
                     (struct stream_consumer){change->consumer, r->group.next_consumer++, .active_ms = STREAM_NEVER});
    if (!chunks_go_on(x)) return false;
    struct stream_consumer *reader = *slot_of(r, change->consumer);
    reader->seen_ms = x->clock_ms;
    if (change->kind == GROUP_DELIVER_NEW && !change->skips_ack) reader->active_ms = x->clock_ms;
    return true;
}

static bool save_consumers(struct group_rewrite *r)
{
    struct exec *x = r->group.c->x;
    for (; r->saved < r->table_size && chunks_have_room(x); r->saved++)
        if (r->table[r->saved] != NULL) stream_consumer_save(&r->group, r->table[r->saved]);
    return chunks_go_on(x);
}

/* ---- pending entries ---- */

static void keep(struct group_rewrite *r, const struct stream_pending *p)
{
    struct stream_consumer *consumer = *slot_of(r, p->consumer);
    if (stream_pending_is_released(p)) stream_pending_add(&r->group, p, NULL);
    else if (consumer == NULL) element_missing(r->group.c);
    else stream_pending_add(&r->group, p, consumer);
}

/* An empty list would say that nothing is pending, so a history has at least one entry. So has the whole reply. */
static bool may_deliver(struct group_rewrite *r, const struct group_change *change, const struct stream_entry *e)
{
    const struct exec *x = r->group.c->x;
    bool is_owed = r->delivered == 0 && (change->is_first || change->kind == GROUP_DELIVER_AGAIN);
    bool fits = x->reply->size + stream_entry_fields_bytes(e) + ENTRY_OVERHEAD_BYTES <= x->chunks->reply_bytes_max;
    if (!fits && !is_owed) r->has_stopped = true;
    return !r->has_stopped;
}

static void deliver(struct group_rewrite *r, const struct group_change *change, const struct stream_entry *e)
{
    stream_reply_entry(r->group.c, e);
    if (++r->delivered == change->count_max) r->has_stopped = true;
}

static bool peek_entry(struct group_rewrite *r, struct stream_entry *out)
{
    struct collection *c = r->group.c;
    if (r->has_stopped || r->is_past_highest) return false;
    for (struct element e; chunk_reader_peek(c->x, r->entries, &e); chunk_reader_skip(r->entries)) {
        struct stream_row row = stream_row_of(e);
        if (stream_row_find(c, &row, r->next_id, out)) return true;
    }
    struct stream_row open_block = {.is_block = true, .payload = c->tail};
    return chunks_go_on(c->x) && c->tail.size > 0 && stream_row_find(c, &open_block, r->next_id, out);
}

/* These take the next step. `old` is the next pending entry, or NULL. False: nothing is left, or the run must end. */
static bool step_new(struct group_rewrite *r, const struct group_change *change, const struct stream_pending *old)
{
    struct exec *x = r->group.c->x;
    struct stream_entry e;
    bool has_entry = peek_entry(r, &e) && may_deliver(r, change, &e);
    if (!chunks_go_on(x) || (!has_entry && old == NULL)) return false;
    int order = !has_entry ? 1 : old == NULL ? -1 : stream_id_cmp(e.id, old->id);
    if (order > 0) {
        keep(r, old);
        chunk_reader_skip(r->pendings);
        return true;
    }
    stream_group_advance(&r->group, e.id);
    deliver(r, change, &e);
    if (!change->skips_ack) keep(r, &(struct stream_pending){e.id, x->clock_ms, 1, change->consumer});
    if (!change->skips_ack && order == 0) chunk_reader_skip(r->pendings);
    r->next_id = e.id;
    r->is_past_highest = !stream_id_next(&r->next_id);
    return true;
}

static bool step_again(struct group_rewrite *r, const struct group_change *change, const struct stream_pending *old)
{
    struct collection *c = r->group.c;
    struct stream_pending p = *old;
    if (!r->has_stopped && stream_pending_belongs_to(&p, change->consumer) && stream_id_cmp(p.id, change->after) > 0) {
        struct element_key key;
        struct stream_entry e;
        stream_entry_key(c, p.id, &key);
        chunk_reader_seek(r->entries, &key);
        if (stream_id_cmp(p.id, r->next_id) > 0) r->next_id = p.id;
        bool exists = peek_entry(r, &e) && stream_id_cmp(e.id, p.id) == 0;
        if (!chunks_go_on(c->x)) return false;
        if (!exists) e = (struct stream_entry){.id = p.id, .fields = kv_str("*-1\r\n")};
        if (may_deliver(r, change, &e)) {
            deliver(r, change, &e);
            if (exists)
                p = (struct stream_pending){p.id, c->x->clock_ms, stream_count_delivery(c->x, p.deliveries),
                                            p.consumer};
        }
    }
    keep(r, &p);
    chunk_reader_skip(r->pendings);
    return true;
}

static bool step(struct group_rewrite *r, const struct group_change *change)
{
    struct element e;
    struct stream_pending p;
    bool has_pending = chunk_reader_peek(r->group.c->x, r->pendings, &e);
    if (has_pending) stream_pending_of_element(e, &p);
    if (r->has_stopped) chunk_reader_close(r->entries);
    if (change->kind == GROUP_DELIVER_NEW) return step_new(r, change, has_pending ? &p : NULL);
    if (!has_pending) return false;
    if (change->kind == GROUP_DELIVER_AGAIN) return step_again(r, change, &p);
    if (!stream_pending_belongs_to(&p, change->consumer)) keep(r, &p);
    chunk_reader_skip(r->pendings);
    return true;
}

/* ---- the whole group ---- */

static void open_entries(struct group_rewrite *r, const struct stream_group *old, const struct group_change *change)
{
    struct stream_cursor cursor;
    struct stream_range range = {change->kind == GROUP_DELIVER_NEW ? old->last_id : change->after, STREAM_ID_MAX};
    if (change->kind == GROUP_DELETE_CONSUMER || !stream_id_next(&range.start))
        range = (struct stream_range){STREAM_ID_MAX, STREAM_ID_MIN};
    stream_cursor_open(&cursor, old->c, range, false, 0);
    r->entries = chunk_reader_open(&cursor.rows);
    r->next_id = cursor.range.start;
    r->is_past_highest = stream_id_cmp(cursor.range.start, cursor.range.end) > 0;
    r->group = *old;
    r->group.number = old->c->head.next_group;
    r->group.pending_count = r->group.consumer_count = 0;
}

static void open_group(struct group_rewrite *r, const struct stream_group *old)
{
    struct exec *x = old->c->x;
    struct element_cursor consumers;
    struct pending_cursor pendings;
    if (!chunks_expect(x, old->pending_count + old->consumer_count)) return;
    stream_consumers_open(&consumers, old);
    stream_pendings_open(&pendings, old, NULL, (struct stream_range){STREAM_ID_MIN, STREAM_ID_MAX}, 0);
    r->consumers = chunk_reader_open(&consumers);
    r->pendings = chunk_reader_open(&pendings.rows);
    r->table_size = 2 * old->consumer_count + 3;
    r->table = chunks_alloc(x, r->table_size * sizeof(struct stream_consumer *));
    r->is_changed = true;
}

bool group_rewrite_run(struct group_rewrite *r, const struct stream_group *old, const struct group_change *change)
{
    struct exec *x = old->c->x;
    struct stream_entry e;
    if (r->entries == NULL) open_entries(r, old, change);
    r->group.c = old->c;
    if (!r->is_changed) {
        if (change->kind == GROUP_DELIVER_NEW && !(peek_entry(r, &e) && may_deliver(r, change, &e))) {
            if (chunks_go_on(x)) chunk_reader_close(r->entries);
            return chunks_go_on(x);
        }
        open_group(r, old);
    }
    if (!r->has_consumers) r->has_consumers = chunks_go_on(x) && load_consumers(r, change);
    while (r->has_consumers && step(r, change)) continue;
    if (chunks_go_on(x)) chunk_reader_close(r->entries);
    return chunks_go_on(x) && save_consumers(r);
}

void group_rewrite_commit(struct group_rewrite *r, const struct stream_group *old)
{
    struct collection *c = old->c;
    if (!r->is_changed) return;
    if (r->is_new_consumer) events_mark(c->x, &c->entry.key, EVENT_MARK_NEW_CONSUMER);
    r->group.c = c;
    r->group.name = old->name;
    c->head.next_group++;
    stream_group_delete_parts(old);
    stream_group_save(&r->group);
    collection_save(c);
}
