#include "server/replica/quarantine/suspects.h"

#include <assert.h>

#include "client/base/endian.h"
#include "client/base/hash.h"

/* The file is an array of slots (docs/reference/storage-formats.md): the note, then the suspects, up to the first slot
 * that is not valid. Its first page is allocated in advance, so that a full disk still takes the note. */
#define FILE_NAME "applying"
enum { SLOT_BYTES = 32, FIRST_PAGE_BYTES = 4096 };
enum { FLAG_CRASHED = 1, FLAG_REPLAYING = 2 };

static void slot_write(const struct suspects *s, uint32_t slot, const struct suspect *x)
{
    uint8_t bytes[SLOT_BYTES] = {0};
    if (s->file.handle < 0) return;
    le32_put(bytes + 8, x->group);
    le32_put(bytes + 12, (uint32_t)(x->last - x->first));
    le64_put(bytes + 16, x->first);
    le32_put(bytes + 24, x->deaths);
    bytes[28] = (uint8_t)((x->has_crashed ? FLAG_CRASHED : 0) | (slot == 0 && s->is_replaying ? FLAG_REPLAYING : 0));
    le64_put(bytes, kv_hash64(kv_slice(bytes + 8, SLOT_BYTES - 8), 0));
    (void)s->disk->ops->write(s->disk, s->file, (uint64_t)slot * SLOT_BYTES, kv_slice(bytes, sizeof bytes));
}

/* False: it names no entry. */
static bool slot_read(struct suspects *s, uint32_t slot, struct suspect *out)
{
    uint8_t bytes[SLOT_BYTES];
    size_t got = 0;
    enum kv_err err = s->disk->ops->read(s->disk, s->file, (uint64_t)slot * SLOT_BYTES, bytes, sizeof bytes, &got);
    if (err != KV_OK || got < sizeof bytes) return false;
    if (le64_get(bytes) != kv_hash64(kv_slice(bytes + 8, SLOT_BYTES - 8), 0)) return false;
    *out = (struct suspect){.group = le32_get(bytes + 8),
                            .first = le64_get(bytes + 16),
                            .last = le64_get(bytes + 16) + le32_get(bytes + 12),
                            .deaths = le32_get(bytes + 24),
                            .has_crashed = (bytes[28] & FLAG_CRASHED) != 0};
    if (slot == 0) s->was_interrupted = (bytes[28] & FLAG_REPLAYING) != 0;
    return out->first != 0;
}

static void table_write(const struct suspects *s)
{
    for (uint32_t i = 0; i < s->count; i++) slot_write(s, 1 + i, &s->at[i]);
    slot_write(s, 1 + s->count, &(struct suspect){0});
}

static void note_clear(struct suspects *s)
{
    s->has_note = false;
    if (!s->is_final) slot_write(s, 0, &(struct suspect){0});
}

static void count_death(struct suspects *s, const struct suspect *note)
{
    struct suspect *x = suspects_find(s, note->group, note->first, note->last);
    uint32_t deaths = x == NULL ? 0 : x->deaths;
    if (x == NULL && s->count == SUSPECTS_MAX) return;
    if (x == NULL) x = &s->at[s->count++];
    *x = *note;
    x->deaths = deaths + 1;
}

static void table_read(struct suspects *s)
{
    struct suspect note;
    while (s->count < SUSPECTS_MAX && slot_read(s, 1 + s->count, &s->at[s->count])) s->count++;
    if (slot_read(s, 0, &note)) count_death(s, &note);
}

void suspects_read(struct suspects *s, struct disk *disk)
{
    s->disk = disk;
    if (disk->ops->open(disk, FILE_NAME, false, &s->file) != KV_OK) return;
    table_read(s);
    (void)disk->ops->close(disk, s->file);
    s->file.handle = -1;
}

void suspects_open(struct suspects *s, struct disk *disk, bool replays)
{
    static const uint8_t zeros[FIRST_PAGE_BYTES];
    uint64_t size = 0;
    s->disk = disk;
    s->is_replaying = replays;
    if (disk->ops->open(disk, FILE_NAME, true, &s->file) != KV_OK) {
        s->file.handle = -1;
        return;
    }
    if (disk->ops->size(disk, s->file, &size) == KV_OK && size < sizeof zeros)
        (void)disk->ops->write(disk, s->file, size, kv_slice(zeros, sizeof zeros - size));
    if (replays) table_read(s);
    note_clear(s); /* first: a death in between must not be counted twice */
    table_write(s);
}

void suspects_adopt(struct suspects *s, const struct suspects *other)
{
    for (const struct suspect *x = other->at; x < other->at + other->count; x++) {
        struct suspect *own = suspects_find(s, x->group, x->first, x->last);
        if (own == NULL && s->count < SUSPECTS_MAX) s->at[s->count++] = *x;
        else if (own != NULL && own->deaths < x->deaths) *own = *x;
    }
    table_write(s);
    if (s->file.handle >= 0) (void)s->disk->ops->sync(s->disk, s->file);
}

void suspects_end_replay(struct suspects *s)
{
    s->is_replaying = s->was_interrupted = false;
    note_clear(s);
}

void suspects_close(struct suspects *s)
{
    if (s->is_replaying) suspects_end_replay(s);
    if (s->file.handle >= 0) (void)s->disk->ops->close(s->disk, s->file);
}

void suspects_note(struct suspects *s, uint32_t group, uint64_t first, uint64_t last)
{
    assert(first != 0 && first <= last);
    s->has_note = true;
    if (!s->is_final) slot_write(s, 0, &(struct suspect){.group = group, .first = first, .last = last});
}

void suspects_withdraw_note(struct suspects *s)
{
    if (s->has_note) note_clear(s);
}

void suspects_note_crash(struct suspects *s, uint32_t group, uint64_t index)
{
    if (s->is_final) return;
    s->is_final = true;
    slot_write(s, 0, &(struct suspect){.group = group, .first = index, .last = index, .has_crashed = true});
}

struct suspect *suspects_find(struct suspects *s, uint32_t group, uint64_t first, uint64_t last)
{
    for (struct suspect *x = s->at; x < s->at + s->count; x++)
        if (x->group == group && x->first <= last && first <= x->last) return x;
    return NULL;
}

void suspects_acquit(struct suspects *s, uint32_t group, uint64_t applied)
{
    uint32_t before = s->count;
    for (uint32_t i = s->count; i-- > 0;)
        if (s->at[i].group == group && s->at[i].last <= applied) s->at[i] = s->at[--s->count];
    if (s->count != before) table_write(s);
}
