#include "tools/recovery/archive/pack.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/mutant.h"

#define MAGIC "kvpack\n"
enum {
    MAGIC_BYTES = sizeof MAGIC - 1,
    CHECKSUM_BYTES = sizeof(uint64_t),
    AHEAD_OBJECTS = 32,
    AHEAD_BYTES = 64 << 20,
    POLLS_PER_PACK = 16 /* A reader that waits for a new chunk looks for its pack only this seldom. */
};

struct archive_group archive_group_of(const struct archive_link *l, uint64_t sequence)
{
    uint64_t size = l->group_chunks != 0 ? l->group_chunks : ARCHIVE_GROUP_CHUNKS, start = sequence - sequence % size;
    return (struct archive_group){.first = start > 0 ? start : 1, .last = start + size - 1};
}

void archive_pack_name(struct archive_group g, char out[ARCHIVE_NAME_BYTES])
{
    (void)snprintf(out, ARCHIVE_NAME_BYTES, ARCHIVE_PACKS "%0*" PRIu64, ARCHIVE_SEQUENCE_DIGITS, g.last);
}

void archive_group_prefix(struct archive_group g, char out[ARCHIVE_NAME_BYTES])
{
    archive_chunk_name(g.last, out);
    for (uint64_t span = g.last - g.first; span > 0; span /= 10) out[strlen(out) - 1] = '\0';
}

/* ---- the format ---- */

void archive_pack_begin(struct kv_buf *out, struct archive_group g)
{
    kv_buf_append_text(out, MAGIC);
    kv_feed_put_number(out, g.first);
}

void archive_pack_add(struct kv_buf *out, struct kv_slice chunk)
{
    kv_feed_put_bytes(out, chunk);
}

void archive_pack_end(struct kv_buf *out)
{
    uint8_t checksum[CHECKSUM_BYTES];
    le64_put(checksum, kv_hash64(kv_buf_slice(out), 0));
    kv_buf_append(out, checksum, sizeof checksum);
}

static bool is_pack(struct kv_slice object)
{
    return object.size >= MAGIC_BYTES + CHECKSUM_BYTES && memcmp(object.data, MAGIC, MAGIC_BYTES) == 0;
}

/* False: the object is no pack, or lacks that chunk. */
static bool pack_find(struct kv_slice object, uint64_t sequence, struct kv_slice *out)
{
    if (!is_pack(object)) return false;
    struct kv_feed_input in = {.rest = kv_slice(object.data + MAGIC_BYTES, object.size - MAGIC_BYTES - CHECKSUM_BYTES)};
    for (uint64_t n = kv_feed_get_number(&in, INT64_MAX); n <= sequence && !in.failed; n++) {
        struct kv_slice chunk = kv_feed_get_bytes(&in, SIZE_MAX);
        if (n != sequence || in.failed) continue;
        *out = chunk;
        return true;
    }
    return false;
}

enum kv_err archive_pack_get(struct archive_link *l, struct archive_group g, struct kv_buf *out)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_pack_name(g, name);
    enum kv_err err = l->store->get(l->context, name, out);
    if (err != KV_OK) return err;
    struct kv_slice object = kv_buf_slice(out), chunk;
    bool is_whole = pack_find(object, g.first, &chunk) && pack_find(object, g.last, &chunk) &&
                    le64_get(object.data + object.size - CHECKSUM_BYTES) ==
                        kv_hash64(kv_slice(object.data, object.size - CHECKSUM_BYTES), 0);
    return is_whole ? KV_OK : archive_fail(l, KV_CORRUPT, "%s is cut short or altered", name);
}

/* ---- reading ---- */

bool archive_chunk_is_packed(const struct archive_chunk *c)
{
    return is_pack(kv_buf_slice(&c->bytes));
}

/* Begins to read the objects after the one that `c` holds, taking them to be of its kind and size. The number grows
 * with each chunk that is read in order, so a standby that reads one new chunk asks for nothing more. */
static void read_ahead(struct archive_link *l, uint64_t sequence, const struct archive_chunk *c)
{
    char name[ARCHIVE_NAME_BYTES];
    const struct archive_reading *r = &c->reading;
    bool is_packed = archive_chunk_is_packed(c);
    uint64_t count = r->streak == 0 ? 0 : r->streak == 1 ? AHEAD_OBJECTS / 8 : AHEAD_OBJECTS;
    uint64_t fitting = 2 + AHEAD_BYTES / (c->bytes.size + 1);
    for (uint64_t i = 0; i < count && i < fitting; i++) {
        sequence = (is_packed ? archive_group_of(l, sequence).last : sequence) + 1;
        if (r->until != 0 && sequence > r->until) return;
        if (is_packed) archive_pack_name(archive_group_of(l, sequence), name);
        else archive_chunk_name(sequence, name);
        archive_store_begin(l, ARCHIVE_STORE_GET, name);
    }
}

static enum kv_err own_get(struct archive_link *l, uint64_t sequence, struct kv_buf *out)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_chunk_name(sequence, name);
    enum kv_err err = l->store->get(l->context, name, out);
    if (err == KV_OK && is_pack(kv_buf_slice(out))) return archive_fail(l, KV_CORRUPT, "%s is no chunk", name);
    return err == KV_NOT_FOUND ? archive_fail(l, err, "%s is missing", name) : err;
}

/* Replaces the error `err` of one place with that of the other, unless the chunk is merely not there. */
static enum kv_err other_get(struct archive_link *l, uint64_t sequence, bool is_packed, enum kv_err err,
                             struct kv_buf *out)
{
    char why[ARCHIVE_WHY_BYTES];
    memcpy(why, l->why, sizeof why);
    enum kv_err other = is_packed ? archive_pack_get(l, archive_group_of(l, sequence), out) : own_get(l, sequence, out);
    if (other != KV_NOT_FOUND) return other;
    memcpy(l->why, why, sizeof why);
    return err;
}

static enum kv_err object_get(struct archive_link *l, uint64_t sequence, struct archive_reading *r, struct kv_buf *out)
{
    struct archive_group g = archive_group_of(l, sequence);
    bool had_no_pack = r->unpacked == g.last;
    enum kv_err err = had_no_pack ? KV_NOT_FOUND : archive_pack_get(l, g, out);
    if (err == KV_OK || !archive_is_damage(err)) return err;
    if (err != KV_NOT_FOUND) {
        err = other_get(l, sequence, false, err, out);
        if (err == KV_OK) r->unpacked = g.last;
        return err;
    }
    r->unpacked = g.last;
    err = own_get(l, sequence, out);
    if (err != KV_NOT_FOUND) return err;
    r->misses = r->missed == sequence ? r->misses + 1 : 0;
    r->missed = sequence;
    if (r->misses % POLLS_PER_PACK != 0 || MUTANT(archive_misses_new_pack)) return err;
    err = other_get(l, sequence, true, err, out); /* (2) */
    if (err != KV_NOT_FOUND) r->unpacked = r->missed = 0;
    return err;
}

enum kv_err archive_chunk_fetch(struct archive_link *l, uint64_t sequence, struct archive_chunk *c)
{
    struct archive_reading *r = &c->reading;
    struct kv_buf object = {0};
    r->streak = r->next == sequence ? r->streak + 1 : 0;
    r->next = sequence + 1;
    if (pack_find(kv_buf_slice(&c->bytes), sequence, &c->stored)) return KV_OK;
    enum kv_err err = object_get(l, sequence, r, &object);
    if (err != KV_OK) {
        kv_buf_free(&object);
        return err;
    }
    kv_buf_free(&c->bytes);
    c->bytes = object;
    if (!pack_find(kv_buf_slice(&object), sequence, &c->stored)) c->stored = kv_buf_slice(&object);
    read_ahead(l, sequence, c);
    return KV_OK;
}
