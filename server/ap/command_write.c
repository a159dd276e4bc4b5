#include <assert.h>
#include <stdckdint.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "client/wire/resp.h"
#include "server/ap/command.h"

/* A write removes entries in place, and adds them by joining the row with a delta that holds only the new dots. */

static enum kv_err join(struct ap_command *c, struct ap_row *row, const struct ap_row *other)
{
    struct ap_row before = *row;
    return ap_row_join(&before, other, c->arena, row);
}

/* `entries` lie in the arena. Their dots are set here. */
static enum kv_err add_entries(struct ap_command *c, struct ap_row *row, struct ap_entry *entries, uint32_t count,
                               struct ap_dot dot)
{
    for (uint32_t i = 0; i < count; i++) entries[i].dot = (struct ap_dot){dot.actor, dot.stamp + i};
    struct ap_dot last = entries[count - 1].dot;
    struct ap_row delta = {.conflict = row->conflict, .clock = &last, .entry_count = row->entry_count + count};
    /* The delta's clock covers the actor's earlier entries, so it must repeat them. */
    delta.entries = kv_arena_alloc(c->arena, delta.entry_count * sizeof *delta.entries);
    if (delta.entries == NULL) return KV_NO_MEMORY;
    delta.clock_count = 1;
    delta.entry_count = 0;
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (row->entries[i].dot.actor == dot.actor) delta.entries[delta.entry_count++] = row->entries[i];
    memcpy(delta.entries + delta.entry_count, entries, count * sizeof *entries);
    delta.entry_count += count;
    return join(c, row, &delta);
}

/* ---- the size of a set, or of siblings ---- */

static size_t entry_bytes(const struct ap_entry *e)
{
    return sizeof(struct ap_dot) + e->value.size;
}

struct extent {
    uint32_t count;
    size_t bytes;
};

static struct extent live_extent(const struct ap_command *c, const struct ap_row *row)
{
    struct extent live = {0};
    for (const struct ap_entry *e = row->entries; e < row->entries + row->entry_count; e++)
        if (ap_entry_is_live(row, e, c->now_ms)) live = (struct extent){live.count + 1, live.bytes + entry_bytes(e)};
    return live;
}

struct hidden {
    uint64_t expire_ms, stamp;
    uint32_t at;
};

static int oldest_first(const void *a, const void *b)
{
    const struct hidden *x = a, *y = b;
    if (x->expire_ms != y->expire_ms) return x->expire_ms < y->expire_ms ? -1 : 1;
    if (x->stamp != y->stamp) return x->stamp < y->stamp ? -1 : 1;
    return (x->at > y->at) - (x->at < y->at);
}

/* Hidden entries have a budget of their own. They also give way before the row grows too large to be stored. */
static bool is_over_budget(size_t hidden_bytes, struct extent all)
{
    enum { DEADLINE_AND_SIZE_BYTES_MAX = 20, HEADROOM_BYTES = 1 << 20 };
    return hidden_bytes > (MUTANT(ap_write_trims_large_set) ? 16 << 10 : AP_HIDDEN_BYTES_MAX) ||
           all.bytes + (size_t)all.count * DEADLINE_AND_SIZE_BYTES_MAX > AP_ROW_BYTES_MAX - HEADROOM_BYTES;
}

/* Removes the expired entries whose deadlines are settled, and the oldest of the others beyond their budget. */
static enum kv_err trim(struct ap_command *c, struct ap_row *row)
{
    (void)ap_row_trim(row, c->settled_ms);
    struct extent live = live_extent(c, row), all = {.count = row->entry_count};
    for (uint32_t i = 0; i < row->entry_count; i++) all.bytes += entry_bytes(&row->entries[i]);
    if (!is_over_budget(all.bytes - live.bytes, all)) return KV_OK;
    struct hidden *hidden = kv_arena_alloc(c->arena, row->entry_count * sizeof *hidden);
    if (hidden == NULL) return KV_NO_MEMORY;
    uint32_t count = 0, kept = 0;
    for (uint32_t i = 0; i < row->entry_count; i++) {
        uint64_t expire_ms = ap_entry_hidden_by(row, &row->entries[i], c->now_ms).ms;
        if (expire_ms != 0) hidden[count++] = (struct hidden){expire_ms, row->entries[i].dot.stamp, i};
    }
    qsort(hidden, count, sizeof *hidden, oldest_first);
    for (uint32_t i = 0; i < count && is_over_budget(all.bytes - live.bytes, all); i++) {
        struct ap_entry *e = &row->entries[hidden[i].at];
        all = (struct extent){all.count - 1, all.bytes - entry_bytes(e)};
        e->dot.stamp = AP_STAMP_MAX; /* no write has it */
        c->dropped++;
    }
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (row->entries[i].dot.stamp != AP_STAMP_MAX) row->entries[kept++] = row->entries[i];
    row->entry_count = kept;
    return KV_OK;
}

/* ---- deadlines ---- */

static void entry_set_deadline(struct ap_entry *e, struct ap_deadline deadline)
{
    e->expire_stamp = deadline.stamp;
    e->expire_ms = deadline.ms;
}

/* An EXPIRE whose time has already passed is a delete, as in Redis. */
static bool expires_at_once(const struct ap_command *c)
{
    return c->action == AP_EXPIRE && c->expire_ms != 0 && c->expire_ms <= c->now_ms;
}

/* Turns expiry into deletion, which no concurrent EXPIRE undoes. False: out of memory. */
static bool entry_settle(struct ap_command *c, const struct ap_row *row, struct ap_entry *e)
{
    e->value = ap_tally_write(ap_entry_tally(row, e, c->now_ms), c->arena);
    return e->value.data != NULL;
}

/* The command changes the deadline of a key that lives on. */
static bool extends_life(const struct ap_command *c, const struct ap_row *row)
{
    return row->expire_actor != 0 && (row->expire_ms == 0 || row->expire_ms > c->now_ms) &&
           ap_row_is_live(row, c->now_ms);
}

/* Gives the key and its live entries a new deadline. The others keep the one that ended them. So does a tally whose
 * earlier part is hidden and not settled; the key's deadline applies to the rest of it. */
static bool set_deadline(struct ap_command *c, struct ap_row *row, struct ap_dot dot)
{
    uint64_t set_ms = dot.stamp >> AP_STAMP_SHIFT, since_ms = c->now_ms;
    if (extends_life(c, row) && ap_row_since_ms(row) < since_ms) since_ms = ap_row_since_ms(row);
    for (uint32_t i = 0; i < row->entry_count; i++) {
        struct ap_entry *e = &row->entries[i];
        bool is_live = ap_entry_is_live(row, e, c->now_ms);
        struct ap_deadline ended = is_live ? ap_entry_hidden_by(row, e, c->now_ms) : ap_entry_deadline(row, e);
        if (!is_live || ended.ms > c->settled_ms) {
            if (ended.stamp > e->expire_stamp) entry_set_deadline(e, ended);
            if (ended.ms > since_ms && ended.ms <= c->now_ms) since_ms = ended.ms;
            continue;
        }
        if (row->conflict == KV_CONFLICT_COUNTER && e->dot.actor != AP_ACTOR_SET) {
            if (!entry_settle(c, row, e)) return false;
            e->seen_stamp = e->dot.stamp;
            e->seen_total = ap_tally_read(e->value).total;
        }
        entry_set_deadline(e, (struct ap_deadline){dot.stamp, c->expire_ms});
    }
    row->expire_stamp = dot.stamp;
    row->expire_ms = c->expire_ms;
    row->expire_actor = dot.actor;
    row->expire_age_ms = since_ms < set_ms ? set_ms - since_ms : 0;
    return true;
}

/* The deadline of a write that keeps the key's. It has the stamp of the latest one that the write has read, so that any
 * concurrent EXPIRE wins. It may take the stamp of `dot`, which then moves on. */
static struct ap_deadline inherit_deadline(const struct ap_row *row, const struct ap_view *before, struct ap_dot *dot,
                                           uint32_t dots)
{
    struct ap_deadline deadline = {row->expire_stamp, before->expire_ms};
    if (ap_row_stamp(row) == 0) return (struct ap_deadline){0};
    if (before->count == 0) return (struct ap_deadline){dot->stamp++, 0}; /* the key begins again */
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (row->entries[i].expire_stamp > deadline.stamp) deadline.stamp = row->entries[i].expire_stamp;
    /* A fast clock elsewhere may have raised stamps beyond a deadline that has not passed. */
    if (deadline.ms != 0 && !ap_deadline_covers(deadline, dot->stamp + dots)) deadline.stamp = dot->stamp + dots;
    return deadline;
}

/* ---- the conflict rules ---- */

static enum ap_reply reply_of(const struct ap_command *c)
{
    return ap_handler_of(c->request->op)->reply;
}

/* Replies to a write that has no more to say. */
static enum kv_err done(struct ap_command *c, enum kv_err err, const struct ap_view *before)
{
    if (err != KV_OK) return err;
    assert(reply_of(c) != AP_REPLY_OUTCOME || c->action == AP_EXPIRE);
    if (reply_of(c) == AP_REPLY_EXISTS) resp_put_integer(c->reply, before->count > 0);
    else if (reply_of(c) == AP_REPLY_OUTCOME) resp_put_integer(c->reply, 1);
    else resp_put_status(c->reply, "OK");
    return KV_OK;
}

/* An EXPIRE that deletes takes the lowest stamp that beats what it has read: concurrent writes of values win, and no
 * concurrent EXPIRE does. */
static enum kv_err write_lww(struct ap_command *c, struct ap_row *row, const struct ap_view *before, struct ap_dot dot)
{
    bool is_expire = c->action == AP_EXPIRE;
    if (is_expire && !MUTANT(ap_expire_rewrites)) {
        if (!expires_at_once(c)) return done(c, set_deadline(c, row, dot) ? KV_OK : KV_NO_MEMORY, before);
        dot.stamp = ap_row_stamp(row) + 1;
    }
    struct ap_entry entry = {.dot = dot, .expire_stamp = dot.stamp, .expire_ms = c->expire_ms};
    if (c->action != AP_DELETE) entry.value = is_expire ? before->values[0].value : c->values[0];
    if (c->keeps_expiry && before->count > 0) {
        entry_set_deadline(&entry, inherit_deadline(row, before, &dot, 0));
    } else {
        row->expire_stamp = dot.stamp;
        row->expire_actor = dot.actor;
        row->expire_age_ms = 0;
        row->expire_ms = c->expire_ms;
    }
    row->clock = kv_arena_alloc(c->arena, sizeof dot);
    row->entries = kv_arena_alloc(c->arena, sizeof entry);
    if (row->clock == NULL || row->entries == NULL) return KV_NO_MEMORY;
    row->clock_count = 1;
    row->entry_count = c->action != AP_DELETE;
    row->clock[0] = dot;
    row->entries[0] = entry;
    return done(c, KV_OK, before);
}

static enum kv_err write_siblings(struct ap_command *c, struct ap_row *row, const struct ap_view *before,
                                  struct ap_dot dot)
{
    if (c->action == AP_ASSIGN || c->action == AP_DELETE) row->entry_count = 0;
    enum kv_err err = c->action == AP_RESOLVE ? join(c, row, &c->given) : KV_OK;
    if (err != KV_OK || c->value_count == 0) return done(c, err, before);
    struct extent live = live_extent(c, row);
    if (live.count >= AP_SIBLINGS_MAX || (live.count > 0 && live.bytes + c->values[0].size > AP_VALUES_BYTES_MAX))
        return ap_command_refuse(c, KV_TOO_BIG,
                                 "the key has %u siblings, and the limit is %d or %d MiB; next: get them, then put "
                                 "--context to replace them",
                                 live.count, AP_SIBLINGS_MAX, AP_VALUES_BYTES_MAX >> 20);
    uint64_t seen = ap_row_stamp(row); /* a context may be ahead of the row that was read */
    if (dot.stamp <= seen) dot.stamp = seen + 1;
    struct ap_entry entry = {.expire_ms = c->expire_ms, .value = c->values[0]};
    err = add_entries(c, row, &entry, 1, dot);
    return done(c, err == KV_OK ? trim(c, row) : err, before);
}

static enum kv_err write_counter(struct ap_command *c, struct ap_row *row, const struct ap_view *before,
                                 struct ap_dot dot, struct ap_deadline deadline)
{
    int64_t sum = c->number;
    if (c->action == AP_INCREMENT && ckd_add(&sum, before->number, c->number))
        return ap_command_refuse(c, KV_BAD_ARGUMENT, ARGS_OVERFLOW_TEXT);
    struct ap_tally tally = {0};
    if (c->action == AP_ASSIGN && !MUTANT(ap_counter_set_adds)) dot.actor = AP_ACTOR_SET;
    for (const struct ap_entry *e = row->entries; dot.actor != AP_ACTOR_SET && e < row->entries + row->entry_count;
         e++) {
        if (e->dot.actor != dot.actor) continue;
        tally = ap_entry_tally(row, e, c->now_ms);
        /* A tally that begins again supersedes all its earlier versions, also those that a restore may bring. */
        if (!ap_entry_is_live(row, e, c->now_ms)) tally.reset_stamp = dot.stamp - 1;
    }
    tally.total += (uint64_t)c->number;
    struct ap_entry entry = {.dot = dot, .value = ap_tally_write(tally, c->arena)};
    if (entry.value.data == NULL) return KV_NO_MEMORY;
    entry_set_deadline(&entry, deadline);
    enum kv_err err = join(c, row, &(struct ap_row){.conflict = row->conflict, .entries = &entry, .entry_count = 1});
    if (err != KV_OK || c->action != AP_INCREMENT) return done(c, err, before);
    resp_put_integer(c->reply, sum);
    return KV_OK;
}

/* An add gives a member a new dot even if it is there, so that it wins over a concurrent remove. */
static enum kv_err write_set(struct ap_command *c, struct ap_row *row, const struct ap_view *before, struct ap_dot dot,
                             struct ap_deadline deadline)
{
    struct ap_entry *members = kv_arena_alloc(c->arena, c->value_count * sizeof *members);
    uint32_t count = 0, present = 0, kept = 0;
    if (members == NULL) return KV_NO_MEMORY;
    for (uint32_t i = 0; i < c->value_count; i++)
        members[i] = (struct ap_entry){.expire_stamp = deadline.stamp, .expire_ms = deadline.ms, .value = c->values[i]};
    qsort(members, c->value_count, sizeof *members, ap_entry_value_order);
    for (uint32_t i = 0; i < c->value_count; i++) {
        if (count > 0 && kv_slice_eq(members[i].value, members[count - 1].value)) continue;
        present += bsearch(&members[i], before->values, before->count, sizeof *members, ap_entry_value_order) != NULL;
        members[count++] = members[i];
    }
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (bsearch(&row->entries[i], members, count, sizeof *members, ap_entry_value_order) == NULL)
            row->entries[kept++] = row->entries[i];
    row->entry_count = kept;
    enum kv_err err = c->action == AP_ADD ? add_entries(c, row, members, count, dot) : KV_OK;
    if (err == KV_OK) err = trim(c, row);
    if (row->entry_count == 0) ap_row_clear_deadline(row);
    if (err == KV_OK && c->action == AP_ADD && live_extent(c, row).bytes > AP_VALUES_BYTES_MAX)
        return ap_command_refuse(c, KV_TOO_BIG, "a set in an AP keyspace holds %d MiB at most; next: use several keys",
                                 AP_VALUES_BYTES_MAX >> 20);
    if (err != KV_OK || reply_of(c) != AP_REPLY_OUTCOME) return done(c, err, before);
    resp_put_integer(c->reply, c->action == AP_ADD ? count - present : present);
    return KV_OK;
}

/* Counters and sets. A key that has become empty loses its deadline, as in Redis. */
static enum kv_err write_parts(struct ap_command *c, struct ap_row *row, const struct ap_view *before,
                               struct ap_dot dot)
{
    if (c->action == AP_DELETE || expires_at_once(c))
        return done(c, ap_row_clear(row, c->arena) ? KV_OK : KV_NO_MEMORY, before);
    bool names_deadline = c->action == AP_EXPIRE || (!c->keeps_expiry && (c->action == AP_ASSIGN || c->expire_ms != 0));
    struct ap_deadline deadline = {0};
    if (!names_deadline) {
        deadline = inherit_deadline(row, before, &dot, c->value_count);
        c->expire_ms = before->expire_ms;
    } else {
        deadline = (struct ap_deadline){dot.stamp, c->expire_ms};
    }
    if (c->action == AP_ASSIGN && !ap_row_clear_values(row, c->arena)) return KV_NO_MEMORY;
    if (names_deadline && !set_deadline(c, row, dot)) return KV_NO_MEMORY;
    if (c->action == AP_EXPIRE) return done(c, KV_OK, before);
    if (c->conflict == KV_CONFLICT_COUNTER) return write_counter(c, row, before, dot, deadline);
    return write_set(c, row, before, dot, deadline);
}

enum kv_err ap_command_write(struct ap_command *c, struct ap_row *row, struct ap_dot dot)
{
    assert(c->action != AP_READ);
    assert(c->value_count > 0 || (c->action != AP_ASSIGN && c->action != AP_ADD && c->action != AP_REMOVE));
    struct ap_view before;
    if (!ap_view(row, c->now_ms, c->arena, &before)) return KV_NO_MEMORY;
    if (c->action == AP_MERGE) return done(c, join(c, row, &c->given), &before);
    if (c->action == AP_EXPIRE && (before.count == 0 || (c->expire_ms == 0 && before.expire_ms == 0))) {
        resp_put_integer(c->reply, 0);
        return KV_CONDITION;
    }
    if (c->keeps_expiry) c->expire_ms = before.expire_ms;
    if (c->conflict == KV_CONFLICT_LWW) return write_lww(c, row, &before, dot);
    if (c->conflict == KV_CONFLICT_SIBLINGS) return write_siblings(c, row, &before, dot);
    return write_parts(c, row, &before, dot);
}
