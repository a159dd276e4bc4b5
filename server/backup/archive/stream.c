#include <stdlib.h>

#include "server/backup/archive/archive.h"
#include "server/commands/txn/txn_step.h"
#include "server/request/request.h"
#include "storage/store/store_iterator.h"

/* What an entry does to the stream: a pure function of state and entry (R7), but for raising the node's clock. */
enum { ROW_BYTES_MAX = 64 << 10 }; /* a longer record takes several rows */

static struct kv_range range_of(const struct group *g)
{
    return (struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
}

bool archive_segment_current(struct segment *s, struct group *g, struct exec *x)
{
    bool is_open = segment_open(s, g, x, range_of(g).from, g->descriptor.range_epoch | SEGMENT_OF_ARCHIVE);
    archive_clock_raise(&s->archive_clock, g->descriptor.archive_clock);
    return is_open;
}

static void describe(struct group *g, uint64_t clock)
{
    g->descriptor.archive_clock = clock;
    apply_store_descriptor(g, &g->descriptor);
}

/* The entry's clock counts only within the partition's generation. */
static void advance(uint64_t *clock, const struct applying *a)
{
    uint64_t stamp = a->command->archive_clock;
    if (archive_generation(stamp) == archive_generation(*clock)) archive_clock_raise(clock, stamp);
}

/* ---- generations ---- */

static bool is_empty(struct group *g, struct exec *x)
{
    static const enum store_class classes[] = {STORE_DATA, STORE_ELEMENTS, STORE_LOCKS};
    struct store_row row;
    for (size_t i = 0; i < sizeof classes / sizeof classes[0]; i++) {
        enum kv_err err = store_first(g->w->store, classes[i], range_of(g), STORE_ASCENDING, &row);
        if (err != KV_OK && err != KV_NOT_FOUND) x->failed = err;
        if (err != KV_NOT_FOUND) return false;
    }
    return true;
}

/* (3). False: nothing is recorded from now on. Otherwise `s` is the new segment, which the caller saves. */
static bool generation_begin(struct segment *s, struct group *g, struct exec *x, uint64_t clock)
{
    segment_delete_all(g, x, true);
    describe(g, clock);
    if (!archive_is_on(clock) || !archive_segment_current(s, g, x)) return false;
    s->floor = s->head = 0;
    s->archive_clock = clock;
    s->origin = is_empty(g, x) ? ARCHIVE_BEGAN_EMPTY : ARCHIVE_BEGAN;
    s->first_to = range_of(g).to;
    return true;
}

/* ---- splits and merges ---- */

/* (2): the descriptor takes the time to a split's child, and to the partition that absorbs this one. */
void archive_before_reshape(struct applying *a)
{
    struct group *g = a->g;
    struct segment s;
    if (!archive_is_on(g->descriptor.archive_clock) || g->descriptor.frozen_merge != 0) return;
    (void)archive_segment_current(&s, g, a->x);
    advance(&s.archive_clock, a);
    describe(g, s.archive_clock);
}

static void segment_close(const struct applying *a, struct kv_slice from, uint32_t epoch, struct kv_slice split_at)
{
    struct group *g = a->g;
    struct segment s;
    if (!segment_open(&s, g, a->x, from, epoch | SEGMENT_OF_ARCHIVE)) return;
    s.archive_clock = g->descriptor.archive_clock;
    s.next_epoch = g->descriptor.range_epoch;
    s.next_from = range_of(g).from;
    s.split_at = split_at;
    segment_save(&s);
}

static void absorbed(const struct applying *a)
{
    struct group *g = a->g;
    struct descriptor right;
    struct segment s;
    if (descriptor_decode(a->command->args[1], &right) != KV_OK) abort(); /* it has just been absorbed */
    uint64_t left_clock = g->descriptor.archive_clock, clock = left_clock;
    archive_clock_raise(&clock, right.archive_clock);
    if (archive_generation(left_clock) != archive_generation(right.archive_clock)) {
        if (generation_begin(&s, g, a->x, clock)) segment_save(&s);
    } else if (archive_is_on(clock)) {
        describe(g, clock);
        segment_close(a, range_of(g).from, a->range_epoch_before, kv_slice(NULL, 0));
        segment_close(a, kv_key_slice(&right.from), right.range_epoch, kv_slice(NULL, 0));
    }
}

/* ---- records ---- */

static const uint8_t blank[ARCHIVE_RECORD_HEADER_BYTES]; /* append() fills it in */

/* Leaves `out` empty if the entry has no effects. */
static void effects_encode(const struct exec *x, struct kv_buf *out, bool *flushes)
{
    for (const struct store_op *op = x->ops; op < x->ops + x->op_count; op++) {
        if (op->row.class == STORE_FEED) continue;
        if (out->size == 0) kv_buf_append(out, blank, sizeof blank);
        *flushes |= op->kind == STORE_DELETE_RANGE && op->row.class == STORE_DATA;
        txn_change_put(out, op);
    }
}

static void append(struct segment *s, struct kv_buf *bytes, struct archive_record r)
{
    r.time_ms = archive_time_ms(s->archive_clock);
    r.changes.size = bytes->size - ARCHIVE_RECORD_HEADER_BYTES;
    archive_record_header(&r, bytes->data);
    for (size_t at = 0; at < bytes->size; at += ROW_BYTES_MAX)
        segment_append(s,
                       kv_slice(bytes->data + at, bytes->size - at < ROW_BYTES_MAX ? bytes->size - at : ROW_BYTES_MAX));
}

static void hold_append(struct segment *s, const struct group *g)
{
    struct kv_buf bytes = {0};
    struct kv_key end = g->descriptor.to;
    if (end.size == 0) kv_key_end(g->rule.kind, g->descriptor.keyspace, &end);
    kv_buf_append(&bytes, blank, sizeof blank);
    struct archive_hold hold = {hold_is_of_restore(g->descriptor.hold), {range_of(g).from, kv_key_slice(&end)}};
    archive_hold_encode(&hold, &bytes);
    if (bytes.failed) s->x->failed = KV_NO_MEMORY;
    else append(s, &bytes, (struct archive_record){.is_hold = true});
    kv_buf_free(&bytes);
}

/* An archiver reaches the current segment only through all the closed ones that lie in its range. */
static void trim(struct segment *current, const struct applying *a)
{
    struct group *g = a->g;
    struct archive_position p;
    if (!archive_position_decode(a->command->args[1], &p) || !kv_slice_eq(a->command->args[0], range_of(g).from) ||
        p.generation != archive_generation(current->archive_clock) || p.epoch != g->descriptor.range_epoch)
        return;
    struct segment s = {.store = g->w->store, .x = a->x, .is_of_archive = true};
    while (a->x->failed == KV_OK && segment_next(&s, g))
        if (s.next_epoch != 0) segment_delete(&s);
    if (p.offset > current->floor && p.offset <= current->head) segment_trim(current, p.offset);
}

static void record(const struct applying *a)
{
    struct group *g = a->g;
    struct exec *x = a->x;
    struct kv_buf *bytes = &g->w->replicas->archive_record;
    struct segment s;
    bool flushes = false;
    bool begins = archive_generation(a->command->archive_clock) > archive_generation(g->descriptor.archive_clock);
    if (!begins && !archive_is_on(g->descriptor.archive_clock)) return;
    kv_buf_clear(bytes);
    effects_encode(x, bytes, &flushes); /* first, since emitting moves the rows that x->ops point to */
    if (bytes->failed) x->failed = KV_NO_MEMORY;
    if (begins ? !generation_begin(&s, g, x, a->command->archive_clock) : !archive_segment_current(&s, g, x)) return;
    if (x->failed != KV_OK) return;
    bool syncs = a->is_archive_sync;
    /* A sync completes the millisecond before it, also while the clock is ahead of the time. */
    if (syncs && archive_time_ms(s.archive_clock) < ARCHIVE_TIME_MS_MAX) s.archive_clock++;
    advance(&s.archive_clock, a);
    archive_clock_raise(&g->w->archive_clock, s.archive_clock);
    if (syncs && !begins && a->command->arg_count == 2) trim(&s, a);
    bool loads = a->is_replay;
    if (loads) hold_append(&s, g);
    /* The archiver finds a restore in the catalog. */
    flushes &= entry_has(x, ENTRY_SWAPPED_NAMES) ? !loads : !hold_is_of_swap(g->descriptor.hold);
    if (bytes->size > 0) append(&s, bytes, (struct archive_record){.flushes = flushes});
    if (bytes->size > 0 || begins || syncs || loads) segment_save(&s);
    kv_buf_clear(bytes);
    kv_buf_shrink(bytes, ROW_BYTES_MAX);
}

/* A frozen partition's rows and descriptor must stay as its FREEZE left them. */
void archive_record(struct applying *a)
{
    struct group *g = a->g;
    enum kv_op op = a->command->op;
    if (g->descriptor.range_epoch == a->range_epoch_before) {
        if (g->descriptor.frozen_merge == 0 && !kv_op_has(op, KV_CMD_RESHAPES)) record(a);
    } else if (kv_op_is_of_merges(op)) {
        absorbed(a);
    } else if (archive_is_on(g->descriptor.archive_clock)) {
        segment_close(a, range_of(g).from, a->range_epoch_before, range_of(g).to);
    }
    archive_clock_raise(&g->w->archive_clock, g->descriptor.archive_clock);
    exec_seal(a->x);
}

void archive_sync(struct applying *a)
{
    a->is_archive_sync = true;
}

bool archive_before_sync(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    struct archive_position p;
    if (!archive_position_decode(r->body.args[1], &p)) {
        request_fail(r, KV_BAD_ARGUMENT, "the position does not parse");
        return false;
    }
    archive_clock_raise(&g->w->archive_clock, archive_clock_make(p.generation, 0));
    return true;
}
