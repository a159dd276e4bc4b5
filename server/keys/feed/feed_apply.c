#include <stdlib.h>

#include "client/base/text.h"
#include "server/commands/txn/overlay.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/pieces.h"
#include "server/keys/feed/feed_segment.h"
#include "server/keys/feed/wakeups.h"
#include "storage/store/store_iterator.h"

/* What an entry does to the feed. Events are derived from the entry's changes to STORE_DATA, so no command knows of
 * feeds, and a command that changes nothing reports nothing. All of it is a pure function of state and entry (R7).
 * The Raft log cannot serve as the feed: it holds commands, is truncated, and stays behind when a range moves. */
enum { TRIM_SLACK_MS_MIN = 500, TRIM_SLACK_MS_MAX = 10000 };

static bool open_current(struct segment *s, struct group *g, struct exec *x)
{
    return segment_open(s, g, x, kv_key_slice(&g->descriptor.from), g->descriptor.range_epoch);
}

/* ---- events ---- */

/* Deleting a row, or putting a placeholder in its place. False: nobody could see the row. */
static bool removal_event(struct group *g, struct exec *x, const struct store_op *op, const struct store_op *earlier,
                          struct kv_event *e)
{
    struct store_row row = {.class = STORE_DATA, .key = op->row.key};
    struct value old;
    e->type = KV_EVENT_DELETE;
    if (earlier != NULL) row = earlier->row;
    bool existed = earlier != NULL ? earlier->kind == STORE_PUT : exec_get_row(x, &row);
    if (!existed) return false; /* a transaction created and deleted it; only its last change is here */
    value_peek(row.value, &old);
    e->key = value_user_key(g->rule.kind, row.key, &old);
    if (old.expire_ms != 0 && old.expire_ms <= g->clock_ms) e->type = KV_EVENT_EXPIRE;
    return (old.flags & VALUE_FLAG_PLACEHOLDER) == 0;
}

/* What a transaction across partitions writes has the version of its lock. Its batch may put a key again that it has
 * deleted, so the deletion must not be later than that. */
static void take_version_of_lock(const struct applying *a, struct kv_slice key, struct kv_event *e)
{
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    struct txn_lock lock;
    if (txn_is_step(a->command->op) && entry_has(a->x, ENTRY_BATCHES) && exec_get_row(a->x, &row) &&
        txn_lock_parse(&row, &lock))
        e->version = lock.grant;
}

/* A swap loads each key once into an emptied partition, and the pieces of a string before its head. */
static bool is_of_swap(const struct applying *a)
{
    return a->is_replay && hold_is_of_swap(a->g->descriptor.hold) && entry_has(a->x, ENTRY_SWAPS);
}

static bool is_loaded_again(const struct applying *a, struct kv_slice key)
{
    return is_of_swap(a) && exec_get_row(a->x, &(struct store_row){.class = STORE_DATA, .key = key});
}

static bool event_of(const struct applying *a, struct kv_map *latest, const struct store_op *op, struct kv_event *e)
{
    struct group *g = a->g;
    struct exec *x = a->x;
    /* The keys of a retired partition only get new versions, and its listing then has them. */
    if (op->row.class != STORE_DATA || hold_is_retired(g->descriptor.hold)) return false;
    const struct store_op *earlier = apply_earlier_change(a, latest, op);
    if (op->kind == STORE_DELETE_RANGE) {
        e->type = KV_EVENT_FLUSH;
        e->range = op->range;
        return true;
    }
    e->range.from = op->row.key;
    if (op->kind == STORE_DELETE) take_version_of_lock(a, op->row.key, e);
    e->key = kv_key_user(g->rule.kind, op->row.key);
    if (op->kind == STORE_DELETE) return removal_event(g, x, op, earlier, e);
    struct value v;
    value_peek(op->row.value, &v);
    if ((v.flags & VALUE_FLAG_PLACEHOLDER) != 0) return removal_event(g, x, op, earlier, e);
    if (is_loaded_again(a, op->row.key)) return false;
    e->type = KV_EVENT_PUT;
    e->version = (struct kv_version){v.version_epoch, v.version_index};
    e->expire_ms = value_own_expire_ms(&v);
    e->has_value = v.type == VALUE_STRING && !value_is_string_head(&v);
    e->key = value_user_key(g->rule.kind, op->row.key, &v);
    e->value = v.payload;
    return true;
}

struct joining {
    struct overlay elements; /* the entry's changes over the state; its base is NULL until the first string */
    struct kv_arena memory;  /* of the last string */
    size_t bytes;            /* of all strings */
};

/* Gives an event the value of a string that the entry has written in pieces. A swap loads strings so. Below
 * ENTRY_BRIEF_EVENTS, the strings of a large command are joined too, and those of a coordinator that has not heard of
 * the feed yet. Only the last change of a key goes with the entry's pieces. */
static void join_value(const struct applying *a, struct joining *j, const struct store_op *op, struct kv_event *e)
{
    enum { JOINED_BYTES_MAX = 2 * VALUE_WHOLE_BYTES_MAX };
    struct exec *x = a->x;
    struct value v;
    value_peek(op->row.value, &v);
    if (!value_is_string_head(&v) || pieces_stay_apart(&v) || !entry_has(x, ENTRY_LONG_STRINGS)) return;
    if (a->is_replay ? !is_of_swap(a) : entry_has(x, ENTRY_BRIEF_EVENTS)) return;
    j->bytes += pieces_size(&v);
    if (j->bytes > JOINED_BYTES_MAX) return;
    for (const struct store_op *later = op + 1; later < x->ops + x->op_count; later++)
        if (later->row.class == STORE_DATA && kv_slice_eq(later->row.key, op->row.key)) return;
    if (j->elements.base == NULL) {
        overlay_init(&j->elements, x->state);
        for (const struct store_op *change = x->ops; change < x->ops + x->op_count; change++)
            if (change->row.class == STORE_ELEMENTS && overlay_apply(&j->elements, change) == NULL)
                x->failed = KV_NO_MEMORY;
    }
    kv_arena_free(&j->memory);
    e->has_value = exec_found(x, pieces_join(&j->elements.state, a->g->rule.kind, op->row.key, &v, &j->memory));
    e->value = v.payload;
}

/* All events are encoded before any is emitted, since emitting moves the rows that x->ops point to. */
static void record_changes(const struct applying *a)
{
    struct group *g = a->g;
    struct exec *x = a->x;
    struct kv_map latest = {0};
    struct kv_buf events = {0};
    struct joining joining = {0};
    for (uint32_t i = 0; i < x->op_count; i++) {
        struct kv_event e = {.version = {descriptor_version_epoch(&g->descriptor), a->index}, .time_ms = g->clock_ms};
        if (!event_of(a, &latest, &x->ops[i], &e)) continue;
        if (e.type == KV_EVENT_PUT && !e.has_value) join_value(a, &joining, &x->ops[i], &e);
        size_t start = events.size, size = 0;
        kv_buf_append(&events, &size, sizeof size);
        kv_event_encode(&e, &events);
        size = events.size - start - sizeof size;
        if (!events.failed) memcpy(events.data + start, &size, sizeof size);
    }
    kv_map_free(&latest);
    overlay_clear(&joining.elements);
    kv_arena_free(&joining.memory);
    struct segment s;
    if (events.failed) {
        x->failed = KV_NO_MEMORY;
    } else if (events.size > 0 && open_current(&s, g, x)) {
        for (size_t at = 0, size = 0; at < events.size; at += sizeof size + size) {
            memcpy(&size, events.data + at, sizeof size);
            segment_append(&s, kv_slice(events.data + at + sizeof size, size));
        }
        segment_save(&s);
        wakeups_wake(g->w, wakeups_topic_of_feed(g->id));
    }
    kv_buf_free(&events);
}

/* ---- trimming ---- */

/* The first event at or behind `offset`: returns where it stands, or the head if there is none. */
static uint64_t seek(const struct segment *s, const struct group *g, uint64_t offset, uint64_t *time_ms)
{
    struct segment_key keys[2];
    struct store_row row;
    struct kv_slice bytes;
    struct kv_event e;
    *time_ms = UINT64_MAX;
    enum kv_err err = store_first(s->store, STORE_FEED, segment_range(s, offset, keys), STORE_ASCENDING, &row);
    if (err != KV_OK && err != KV_NOT_FOUND) s->x->failed = err;
    if (err != KV_OK || !segment_event(s, &row, &offset, &bytes)) return s->head;
    if (kv_event_decode(bytes, g->rule.kind, &e)) *time_ms = e.time_ms;
    else s->x->failed = KV_CORRUPT;
    return offset;
}

/* The offset of the oldest event to keep. Time does not fall within a segment, so bisection finds it. */
static uint64_t floor_wanted(const struct segment *s, const struct group *g, uint64_t oldest_ms)
{
    uint64_t low = s->head - s->floor > FEED_SEGMENT_BYTES_MAX ? s->head - FEED_SEGMENT_BYTES_MAX : s->floor;
    uint64_t time_ms;
    for (uint64_t high = s->head; low < high;) {
        uint64_t middle = low + (high - low) / 2;
        (void)seek(s, g, middle, &time_ms);
        if (time_ms >= oldest_ms) high = middle;
        else low = middle + 1;
    }
    return seek(s, g, low, &time_ms);
}

/* The header of the open segment stays, for invariant (3). */
static bool is_obsolete(const struct segment *s, const struct segment *current, uint64_t oldest_ms)
{
    return s->closed_ms < oldest_ms &&
           !kv_slice_eq(kv_slice(s->name, s->name_size), kv_slice(current->name, current->name_size));
}

static uint64_t oldest_to_keep_ms(const struct group *g, uint64_t now_ms)
{
    return now_ms > g->descriptor.feed_ms ? now_ms - g->descriptor.feed_ms : 0;
}

static void trim(struct group *g, struct exec *x)
{
    uint64_t oldest_ms = oldest_to_keep_ms(g, g->clock_ms);
    struct segment current, s = {.store = g->w->store, .x = x};
    (void)open_current(&current, g, x);
    while (x->failed == KV_OK && segment_next(&s, g)) {
        if (is_obsolete(&s, &current, oldest_ms)) {
            segment_delete(&s);
            continue;
        }
        uint64_t floor = floor_wanted(&s, g, oldest_ms);
        if (floor > s.floor && x->failed == KV_OK) segment_trim(&s, floor);
    }
}

/* Waits until a little is overdue, so that one entry trims many events. A damaged row is left for apply to report. */
bool feed_log_needs_trim(struct group *g)
{
    uint64_t slack_ms = g->descriptor.feed_ms / 16, time_ms;
    if (slack_ms < TRIM_SLACK_MS_MIN) slack_ms = TRIM_SLACK_MS_MIN;
    if (slack_ms > TRIM_SLACK_MS_MAX) slack_ms = TRIM_SLACK_MS_MAX;
    uint64_t oldest_ms = oldest_to_keep_ms(g, group_time_ms(g) - slack_ms);
    struct exec x = {0};
    struct segment current, s = {.store = g->w->store, .x = &x};
    (void)open_current(&current, g, &x);
    while (x.failed == KV_OK && segment_next(&s, g)) {
        if (is_obsolete(&s, &current, oldest_ms)) return true;
        if (s.head - s.floor > FEED_SEGMENT_BYTES_MAX + FEED_SEGMENT_BYTES_MAX / 64) return true;
        if (s.floor < s.head && seek(&s, g, s.floor, &time_ms) < s.head && time_ms < oldest_ms) return true;
    }
    return x.failed != KV_OK;
}

/* ---- settings, splits and merges ---- */

static void adopt_setting(struct group *g, uint64_t version, uint64_t feed_ms)
{
    struct kv_buf bytes = {0};
    g->descriptor.feed_version = version;
    g->descriptor.feed_ms = feed_ms;
    descriptor_encode(&g->descriptor, &bytes);
    if (bytes.failed) abort(); /* mid-apply: the log replays it exactly */
    store_describe(g->w->store, g->id, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
}

/* Changes go unreported from here on. Skipping an offset expires even a cursor that stands at the head. */
static void turn_off(struct group *g, struct exec *x)
{
    struct kv_range all = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct segment s;
    if (g->descriptor.archive_clock != 0) segment_delete_all(g, x, false);
    else exec_emit(x, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = STORE_FEED, .range = all});
    if (!open_current(&s, g, x)) return;
    s.head++;
    s.floor = s.head;
    segment_save(&s);
}

static void sync_apply(struct group *g, struct exec *x, const struct command *c)
{
    uint64_t version, feed_ms;
    if (c->arg_count != 3 || !kv_parse_u64(c->args[1], &version) || !kv_parse_u64(c->args[2], &feed_ms)) return;
    if (version > g->descriptor.feed_version) {
        if (feed_ms == 0 && g->descriptor.feed_ms != 0) turn_off(g, x);
        adopt_setting(g, version, feed_ms);
        wakeups_wake(g->w, wakeups_topic_of_feed(g->id));
    }
    if (g->descriptor.feed_ms != 0) trim(g, x);
}

static void close_segment(struct group *g, struct exec *x, struct kv_slice from, uint32_t epoch,
                          struct kv_slice split_at)
{
    struct segment s;
    if (!segment_open(&s, g, x, from, epoch)) return;
    s.closed_ms = g->clock_ms;
    s.next_epoch = g->descriptor.range_epoch;
    s.next_from = kv_key_slice(&g->descriptor.from);
    s.split_at = split_at;
    segment_save(&s);
}

/* The sides may have different settings; the newer one holds. */
static void absorbed(struct group *g, struct exec *x, const struct applying *entry)
{
    struct descriptor right;
    if (descriptor_decode(entry->command->args[1], &right) != KV_OK) abort(); /* it has just been absorbed */
    bool left_was_on = g->descriptor.feed_ms != 0, right_was_on = right.feed_ms != 0;
    if (right.feed_version > g->descriptor.feed_version) adopt_setting(g, right.feed_version, right.feed_ms);
    if (g->descriptor.feed_ms == 0) {
        if (left_was_on || right_was_on) turn_off(g, x);
        return;
    }
    struct kv_slice none = {0};
    if (left_was_on) close_segment(g, x, kv_key_slice(&g->descriptor.from), entry->range_epoch_before, none);
    if (right_was_on) close_segment(g, x, kv_key_slice(&right.from), right.range_epoch, none);
    wakeups_wake(g->w, wakeups_topic_of_feed(right.id));
}

void feed_log_apply(struct applying *a)
{
    struct group *g = a->g;
    struct exec *x = a->x;
    const struct descriptor *d = &g->descriptor;
    enum kv_op op = a->command->op;
    if (d->feed_ms == 0 && op != KV_OP_FEEDSYNC && op != KV_OP_ABSORB) return;
    if (d->range_epoch != a->range_epoch_before) {
        if (op == KV_OP_ABSORB) absorbed(g, x, a);
        else close_segment(g, x, kv_key_slice(&d->from), a->range_epoch_before, kv_key_slice(&d->to));
        wakeups_wake(g->w, wakeups_topic_of_feed(g->id));
    } else if (op == KV_OP_FEEDSYNC) {
        sync_apply(g, x, a->command);
    } else if (d->feed_ms != 0 && !a->is_upkeep) {
        record_changes(a);
    }
    exec_seal(x);
}
