#include <stdlib.h>

#include "client/wire/resp.h"
#include "server/quorum/command.h"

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

static size_t values_bytes(const struct ap_row *row)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < row->entry_count; i++) bytes += sizeof(struct ap_dot) + row->entries[i].value.size;
    return bytes;
}

static void set_expiry(struct ap_row *row, uint64_t expire_ms, struct ap_dot dot)
{
    row->expire_stamp = dot.stamp;
    row->expire_ms = expire_ms;
}

/* Replies to a write that has no more to say. */
static enum kv_err done(struct ap_command *c, enum kv_err err, const struct ap_view *before)
{
    if (err != KV_OK) return err;
    if (c->action == AP_DELETE || c->request->op == KV_OP_KVRETRACT) resp_put_integer(c->reply, before->count > 0);
    else if (c->action == AP_EXPIRE) resp_put_integer(c->reply, 1);
    else resp_put_status(c->reply, "OK");
    return KV_OK;
}

static enum kv_err write_lww(struct ap_command *c, struct ap_row *row, const struct ap_view *before, struct ap_dot dot)
{
    struct ap_entry entry = {.dot = dot, .expire_ms = c->expire_ms};
    if (c->action != AP_DELETE) entry.value = c->action == AP_EXPIRE ? before->values[0].value : c->values[0];
    *row = (struct ap_row){.conflict = KV_CONFLICT_LWW,
                           .clock = kv_arena_alloc(c->arena, sizeof dot),
                           .entries = kv_arena_alloc(c->arena, sizeof entry),
                           .clock_count = 1,
                           .entry_count = c->action != AP_DELETE};
    if (row->clock == NULL || row->entries == NULL) return KV_NO_MEMORY;
    row->clock[0] = dot;
    row->entries[0] = entry;
    return done(c, KV_OK, before);
}

static enum kv_err write_siblings(struct ap_command *c, struct ap_row *row, const struct ap_view *before,
                                  struct ap_dot dot)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < row->entry_count && c->action != AP_ASSIGN && c->action != AP_DELETE; i++)
        if (ap_entry_is_live(row, &row->entries[i], c->now_ms)) row->entries[kept++] = row->entries[i];
    row->entry_count = kept;
    enum kv_err err = c->action == AP_RESOLVE ? join(c, row, &c->given) : KV_OK;
    if (err != KV_OK || c->value_count == 0) return done(c, err, before);
    if (row->entry_count >= AP_SIBLINGS_MAX ||
        (row->entry_count > 0 && values_bytes(row) + c->values[0].size > AP_VALUES_BYTES_MAX))
        return ap_command_refuse(c, KV_TOO_BIG,
                                 "the key has %u siblings, and the limit is %d or %d MiB; next: get them, then put "
                                 "--context to replace them",
                                 row->entry_count, AP_SIBLINGS_MAX, AP_VALUES_BYTES_MAX >> 20);
    uint64_t seen = ap_row_stamp(row); /* a context may be ahead of the row that was read */
    if (dot.stamp <= seen) dot.stamp = seen + 1;
    struct ap_entry entry = {.expire_ms = c->expire_ms, .value = c->values[0]};
    return done(c, add_entries(c, row, &entry, 1, dot), before);
}

static enum kv_err write_counter(struct ap_command *c, struct ap_row *row, const struct ap_view *before,
                                 struct ap_dot dot)
{
    int64_t sum = c->number;
    if (c->action == AP_INCREMENT && __builtin_add_overflow(before->number, c->number, &sum))
        return ap_command_refuse(c, KV_BAD_ARGUMENT, "increment or decrement would overflow");
    struct ap_tally tally = {0};
    for (uint32_t i = 0; i < row->entry_count; i++)
        if (row->entries[i].dot.actor == dot.actor) tally = ap_tally_read(row->entries[i].value);
    tally.total += (uint64_t)c->number;
    struct ap_entry entry = {.dot = dot, .value = ap_tally_write(tally, c->arena)};
    if (entry.value.data == NULL) return KV_NO_MEMORY;
    enum kv_err err = join(c, row, &(struct ap_row){.conflict = row->conflict, .entries = &entry, .entry_count = 1});
    if (err != KV_OK || c->action != AP_INCREMENT) return done(c, err, before);
    resp_put_integer(c->reply, sum);
    return KV_OK;
}

/* An add gives a member a new dot even if it is there, so that it wins over a concurrent remove. */
static enum kv_err write_set(struct ap_command *c, struct ap_row *row, const struct ap_view *before, struct ap_dot dot)
{
    struct ap_entry *members = kv_arena_alloc(c->arena, c->value_count * sizeof *members);
    uint32_t count = 0, present = 0, kept = 0;
    if (members == NULL) return KV_NO_MEMORY;
    for (uint32_t i = 0; i < c->value_count; i++) members[i] = (struct ap_entry){.value = c->values[i]};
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
    if (err == KV_OK && c->action == AP_ADD && values_bytes(row) > AP_VALUES_BYTES_MAX)
        return ap_command_refuse(c, KV_TOO_BIG, "a set in an AP keyspace holds %d MiB at most; next: use several keys",
                                 AP_VALUES_BYTES_MAX >> 20);
    if (err != KV_OK || c->request->op == KV_OP_KVPUT) return done(c, err, before);
    resp_put_integer(c->reply, c->action == AP_ADD ? count - present : present);
    return KV_OK;
}

enum kv_err ap_command_write(struct ap_command *c, struct ap_row *row, struct ap_dot dot)
{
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
    /* A counter or set that has become empty loses its lifetime, as in Redis. */
    bool clears = c->action == AP_ASSIGN || c->action == AP_DELETE || before.count == 0;
    if (clears && !ap_row_clear(row, c->arena)) return KV_NO_MEMORY;
    if (c->expire_ms != 0 || c->action == AP_EXPIRE) set_expiry(row, c->expire_ms, dot);
    c->expire_ms = row->expire_ms;
    if (c->action == AP_DELETE || c->action == AP_EXPIRE) return done(c, KV_OK, &before);
    return c->conflict == KV_CONFLICT_COUNTER ? write_counter(c, row, &before, dot) : write_set(c, row, &before, dot);
}
