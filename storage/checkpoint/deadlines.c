#include "storage/checkpoint/deadlines.h"

#include <assert.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/proto_wire.h"

/* A run is a row with the key of a single deadline, and the value
 *
 *   u8 RUN_MARK, u32 checksum; for each deadline: varint ms since the one before, or since the time in the row's key;
 *   varint of twice the size of its key plus is_key; that key
 *
 * Invariant: a run holds the deadlines from its row's key up to the next row's. It keeps its key when its first
 * deadline is removed. A single deadline's value begins with is_key, so it cannot be taken for a run. */
enum {
    TAG_DEADLINE = 'd',
    TIME_END = 1 + 8, /* in a row's key */
    RUN_MARK = 0xB6,
    RUN_HEADER_BYTES = 1 + ROW_CHECKSUM_BYTES,
    RUN_KEY_BYTES_MAX = 600, /* a run with more is split */
    ENTRY_BYTES_MAX = 10 + 2 + STORE_KEY_BYTES_MAX,
};
static const uint8_t deadlines_end[] = {TAG_DEADLINE + 1};

/* ---- single deadlines ---- */

static void time_put(uint8_t key[DEADLINE_KEY_BYTES], uint64_t ms)
{
    key[0] = TAG_DEADLINE;
    be32_put(key + 1, (uint32_t)(ms >> 32));
    be32_put(key + 5, (uint32_t)ms);
}

static void key_put(uint8_t key[DEADLINE_KEY_BYTES], const struct deadline *d)
{
    time_put(key, d->remove_ms);
    le64_put(key + TIME_END, kv_hash64(d->key, 0));
}

static bool is_deadline_key(struct kv_slice key)
{
    return key.size == DEADLINE_KEY_BYTES && key.data[0] == TAG_DEADLINE;
}

void deadline_row_make(struct deadline_row *out, const struct deadline *d)
{
    assert(d->key.size <= STORE_KEY_BYTES_MAX);
    key_put(out->key, d);
    out->value[0] = d->is_key;
    memcpy(out->value + 1, d->key.data, d->key.size);
    out->row = (struct store_row){.class = STORE_INDEX,
                                  .key = kv_slice(out->key, sizeof out->key),
                                  .value = kv_slice(out->value, 1 + d->key.size)};
}

bool deadline_read(const struct store_row *row, struct deadline *out)
{
    if (!is_deadline_key(row->key) || row->value.size < 2 || row->value.size > 1 + STORE_KEY_BYTES_MAX ||
        row->value.data[0] > 1)
        return false;
    *out = (struct deadline){.remove_ms = be64_get(row->key.data + 1),
                             .is_key = row->value.data[0] != 0,
                             .key = kv_slice(row->value.data + 1, row->value.size - 1)};
    return true;
}

struct kv_range deadline_range(uint64_t from_ms, uint8_t memory[DEADLINE_KEY_BYTES])
{
    time_put(memory, from_ms);
    return (struct kv_range){kv_slice(memory, TIME_END), kv_slice(deadlines_end, sizeof deadlines_end)};
}

/* ---- runs ---- */

bool deadline_run_read(const struct store_row *row, struct deadline_run *out)
{
    struct kv_slice entries;
    out->count = deadline_read(row, &out->entries[0]);
    if (out->count > 0) return true;
    if (!is_deadline_key(row->key) || row->value.size <= RUN_HEADER_BYTES || row->value.data[0] != RUN_MARK ||
        row_unseal(row->key, kv_slice(row->value.data + 1, row->value.size - 1), &entries) != KV_OK)
        return false;
    struct kv_wire_cursor c = kv_wire_cursor(entries);
    for (uint64_t ms = be64_get(row->key.data + 1); c.at < c.end;) {
        ms += kv_varint_get(&c);
        uint64_t word = kv_varint_get(&c);
        struct kv_slice key = kv_wire_bytes_get(&c, word / 2);
        if (c.failed || key.size == 0 || key.size > STORE_KEY_BYTES_MAX || out->count == DEADLINE_RUN_ENTRIES_MAX)
            return false;
        out->entries[out->count++] = (struct deadline){.remove_ms = ms, .is_key = word % 2 != 0, .key = key};
    }
    return true;
}

/* Returns the end of the value. */
static uint8_t *run_write(const uint8_t key[DEADLINE_KEY_BYTES], const struct deadline *entries, uint32_t count,
                          uint8_t *value)
{
    uint64_t ms = be64_get(key + 1);
    uint8_t *at = value + RUN_HEADER_BYTES;
    for (const struct deadline *d = entries; d < entries + count; ms = d++->remove_ms) {
        at = kv_varint_put(kv_varint_put(at, d->remove_ms - ms), 2 * d->key.size + d->is_key);
        memcpy(at, d->key.data, d->key.size);
        at += d->key.size;
    }
    value[0] = RUN_MARK;
    row_seal(kv_slice(key, DEADLINE_KEY_BYTES), value + 1, (size_t)(at - value) - 1);
    return at;
}

static bool run_is_too_large(const struct deadline_run *run)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < run->count; i++) bytes += run->entries[i].key.size;
    return run->count > DEADLINE_RUN_ENTRIES_MAX || (run->count > 1 && bytes > RUN_KEY_BYTES_MAX);
}

/* Both halves are encoded first, since a write invalidates the row that the entries point into. */
static enum kv_err run_store(struct checkpoint *c, const uint8_t key[DEADLINE_KEY_BYTES],
                             const struct deadline_run *run)
{
    uint8_t upper_key[DEADLINE_KEY_BYTES];
    uint8_t values[2 * RUN_HEADER_BYTES + (DEADLINE_RUN_ENTRIES_MAX + 1) * ENTRY_BYTES_MAX];
    struct store_row lower = {.class = STORE_INDEX, .key = kv_slice(key, DEADLINE_KEY_BYTES)};
    struct store_row upper = {.class = STORE_INDEX, .key = kv_slice(upper_key, DEADLINE_KEY_BYTES)};
    if (run->count == 0) return c->ops->del(c, &lower);
    uint32_t kept = run_is_too_large(run) ? (run->count + 1) / 2 : run->count;
    uint8_t *middle = run_write(key, run->entries, kept, values);
    lower.value = kv_slice(values, (size_t)(middle - values));
    if (kept == run->count) return c->ops->put(c, &lower);
    key_put(upper_key, &run->entries[kept]);
    uint8_t *end = run_write(upper_key, run->entries + kept, run->count - kept, middle);
    upper.value = kv_slice(middle, (size_t)(end - middle));
    enum kv_err err = c->ops->put(c, &lower);
    return err == KV_OK ? c->ops->put(c, &upper) : err;
}

/* Compares as the keys of their rows do. Only equal times need the hash. */
static int entry_cmp(const struct deadline *entry, const uint8_t key[DEADLINE_KEY_BYTES])
{
    uint8_t own[DEADLINE_KEY_BYTES];
    uint64_t ms = be64_get(key + 1);
    if (entry->remove_ms != ms) return entry->remove_ms < ms ? -1 : 1;
    key_put(own, entry);
    return memcmp(own, key, sizeof own);
}

/* The first entry at or after the key. */
static uint32_t run_find(const struct deadline_run *run, const uint8_t key[DEADLINE_KEY_BYTES])
{
    uint32_t low = 0;
    for (uint32_t high = run->count; low < high;) {
        uint32_t middle = (low + high) / 2;
        if (entry_cmp(&run->entries[middle], key) < 0) low = middle + 1;
        else high = middle;
    }
    return low;
}

enum kv_err deadline_change(struct checkpoint *c, const struct deadline *d, bool removes, bool makes_runs)
{
    struct deadline_row single;
    deadline_row_make(&single, d);
    if (!makes_runs) return (removes ? c->ops->del : c->ops->put)(c, &single.row);
    struct store_row row;
    struct deadline_run run;
    uint8_t key[DEADLINE_KEY_BYTES];
    enum kv_err err = c->ops->find(c, STORE_INDEX, single.row.key, CHECKPOINT_AT_OR_BEFORE, &row);
    if (err != KV_OK && err != KV_NOT_FOUND) return err;
    bool has_run = err == KV_OK && is_deadline_key(row.key);
    run.count = 0;
    if (has_run && !deadline_run_read(&row, &run)) return KV_CONDITION;
    memcpy(key, has_run ? row.key.data : single.key, sizeof key);
    uint32_t at = run_find(&run, single.key);
    bool is_there = at < run.count && entry_cmp(&run.entries[at], single.key) == 0;
    if (removes && !is_there) return KV_OK;
    uint32_t behind = at + is_there;
    memmove(run.entries + at + !removes, run.entries + behind, (run.count - behind) * sizeof *run.entries);
    run.count = run.count + !removes - is_there;
    if (!removes) run.entries[at] = *d;
    return run_store(c, key, &run);
}

/* ---- listing ---- */

enum kv_err deadline_cursor_open(struct deadline_cursor *i, const struct checkpoint_ops *ops,
                                 struct checkpoint_view *view, struct kv_slice from)
{
    struct checkpoint_cursor *back;
    struct store_row before;
    i->ops = ops;
    i->rows = NULL;
    i->run.count = i->next = 0;
    row_key_set(&i->from, from);
    enum kv_err err = ops->seek_before(view, STORE_INDEX, from, &back);
    if (err != KV_OK) return err;
    err = ops->next(back, &before);
    if (err == KV_OK && is_deadline_key(before.key)) from = before.key;
    if (err == KV_OK || err == KV_NOT_FOUND) err = ops->seek(view, STORE_INDEX, from, &i->rows);
    ops->close(back);
    return err;
}

enum kv_err deadline_cursor_next(struct deadline_cursor *i, struct store_row *row)
{
    do {
        if (i->next == i->run.count) {
            enum kv_err err = i->ops->next(i->rows, row);
            if (err != KV_OK || !is_deadline_key(row->key)) return err == KV_OK ? KV_NOT_FOUND : err;
            i->next = 0;
            if (!deadline_run_read(row, &i->run)) return KV_CONDITION;
        }
        deadline_row_make(&i->current, &i->run.entries[i->next++]);
    } while (kv_slice_cmp(i->current.row.key, row_key_slice(&i->from)) < 0);
    *row = i->current.row;
    return KV_OK;
}

void deadline_cursor_close(struct deadline_cursor *i)
{
    i->ops->close(i->rows);
    i->rows = NULL;
}
