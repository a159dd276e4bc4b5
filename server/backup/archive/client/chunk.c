#include "server/backup/archive/client/chunk.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/wire/feed.h"

#define MAGIC     "kvarchive\n"
#define RIVAL_WHY "another process is writing this archive"
enum { FORMAT = 1, MAGIC_BYTES = sizeof MAGIC - 1, SEQUENCE_DIGITS = 12, TIME_DIGITS = 14 };

const struct archive_base *archive_base_at(const struct archive_state *s, uint64_t time_ms)
{
    for (uint32_t i = s->base_count; i-- > 0;)
        if (s->bases[i].from_ms <= time_ms && time_ms <= s->bases[i].to_ms) return &s->bases[i];
    return NULL;
}

const struct archive_base *archive_base_newest(const struct archive_state *s)
{
    for (uint32_t i = s->base_count; i-- > 0;)
        if (archive_base_is_ready(&s->bases[i])) return &s->bases[i];
    return NULL;
}

/* ---- frames ---- */

void archive_frame_put(struct kv_buf *out, const struct archive_frame *f)
{
    kv_feed_put_number(out, f->kind);
    kv_feed_put_number(out, f->keyspace);
    kv_feed_put_bytes(out, f->records);
}

void archive_frame_put_record(struct kv_buf *out, enum archive_frame_kind kind, uint32_t keyspace,
                              const struct archive_record *r)
{
    uint8_t header[ARCHIVE_RECORD_HEADER_BYTES];
    archive_record_header(r, header);
    kv_feed_put_number(out, kind);
    kv_feed_put_number(out, keyspace);
    kv_feed_put_number(out, sizeof header + r->changes.size);
    kv_buf_append(out, header, sizeof header);
    kv_buf_append_slice(out, r->changes);
}

bool archive_frame_next(struct kv_slice *frames, struct archive_frame *out)
{
    struct kv_feed_input in = {.rest = *frames};
    if (frames->size == 0) return false;
    out->kind = (enum archive_frame_kind)kv_feed_get_number(&in, ARCHIVE_FRAME_DROPPED);
    out->keyspace = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    out->records = kv_feed_get_bytes(&in, SIZE_MAX);
    if (!in.failed) *frames = in.rest;
    return !in.failed;
}

/* ---- chunks ---- */

void archive_chunk_name(uint64_t sequence, char out[ARCHIVE_NAME_BYTES])
{
    (void)snprintf(out, ARCHIVE_NAME_BYTES, ARCHIVE_LOG "%0*" PRIu64, SEQUENCE_DIGITS, sequence);
}

static void base_put(struct kv_buf *out, const struct archive_base *b)
{
    const uint64_t numbers[] = {b->generation, b->first, b->last, b->from_ms, b->to_ms};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) kv_feed_put_number(out, numbers[i]);
}

static void base_get(struct kv_feed_input *in, uint64_t sequence, struct archive_base *b)
{
    b->generation = (uint32_t)kv_feed_get_number(in, ARCHIVE_GENERATION_MAX);
    b->first = kv_feed_get_number(in, sequence);
    b->last = kv_feed_get_number(in, sequence);
    b->from_ms = kv_feed_get_number(in, ARCHIVE_TIME_MS_MAX);
    b->to_ms = kv_feed_get_number(in, ARCHIVE_TIME_MS_MAX);
}

static void state_put(struct kv_buf *out, const struct archive_state *s)
{
    kv_feed_put_bytes(out, kv_slice(s->id, sizeof s->id));
    kv_feed_put_bytes(out, kv_slice(s->cluster, sizeof s->cluster));
    kv_feed_put_bytes(out, kv_slice(s->previous, sizeof s->previous));
    const uint64_t numbers[] = {s->sequence, s->generation, s->complete_ms, s->oldest, s->base_count};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) kv_feed_put_number(out, numbers[i]);
    for (const struct archive_base *b = s->bases; b < s->bases + s->base_count; b++) base_put(out, b);
    base_put(out, &s->restart);
}

static void array_get(struct kv_feed_input *in, uint8_t *out, size_t size)
{
    struct kv_slice bytes = kv_feed_get_bytes(in, size);
    if (bytes.size == size) memcpy(out, bytes.data, size);
    else in->failed = true;
}

static void state_get(struct kv_feed_input *in, struct archive_state *s)
{
    array_get(in, s->id, sizeof s->id);
    array_get(in, s->cluster, sizeof s->cluster);
    array_get(in, s->previous, sizeof s->previous);
    s->sequence = kv_feed_get_number(in, INT64_MAX);
    s->generation = (uint32_t)kv_feed_get_number(in, ARCHIVE_GENERATION_MAX);
    s->complete_ms = kv_feed_get_number(in, ARCHIVE_TIME_MS_MAX);
    s->oldest = kv_feed_get_number(in, s->sequence);
    s->base_count = (uint32_t)kv_feed_get_number(in, ARCHIVE_BASES_MAX);
    for (struct archive_base *b = s->bases; b < s->bases + s->base_count; b++) base_get(in, s->sequence, b);
    base_get(in, s->sequence, &s->restart);
}

static void hash_of(struct kv_slice bytes, uint8_t out[ARCHIVE_HASH_BYTES])
{
    (void)crypto_generichash(out, ARCHIVE_HASH_BYTES, bytes.data, bytes.size, NULL, 0);
}

enum kv_err archive_chunk_write(struct archive_link *l, struct archive_chunk *c)
{
    char name[ARCHIVE_NAME_BYTES];
    kv_buf_clear(&c->bytes);
    kv_buf_append_text(&c->bytes, MAGIC);
    kv_feed_put_number(&c->bytes, FORMAT);
    state_put(&c->bytes, &c->state);
    kv_feed_put_bytes(&c->bytes, c->cursors);
    kv_buf_append_slice(&c->bytes, c->frames);
    hash_of(kv_buf_slice(&c->bytes), c->hash);
    kv_buf_append(&c->bytes, c->hash, sizeof c->hash);
    if (c->bytes.failed) return archive_fail(l, KV_NO_MEMORY, "out of memory");
    archive_chunk_name(c->state.sequence, name);
    enum kv_err err = l->store->create(l->context, name, kv_buf_slice(&c->bytes));
    return err == KV_CONFLICT ? archive_fail(l, err, RIVAL_WHY) : err;
}

static enum kv_err chunk_decode(struct archive_link *l, const char *name, struct archive_chunk *c)
{
    struct kv_slice bytes = kv_buf_slice(&c->bytes);
    if (bytes.size < MAGIC_BYTES + ARCHIVE_HASH_BYTES) return archive_fail(l, KV_CORRUPT, "%s is cut short", name);
    bytes.size -= ARCHIVE_HASH_BYTES;
    hash_of(bytes, c->hash);
    if (memcmp(c->hash, bytes.data + bytes.size, sizeof c->hash) != 0 || memcmp(bytes.data, MAGIC, MAGIC_BYTES) != 0)
        return archive_fail(l, KV_CORRUPT, "%s is cut short or altered: its checksum does not match", name);
    struct kv_feed_input in = {.rest = kv_slice(bytes.data + MAGIC_BYTES, bytes.size - MAGIC_BYTES)};
    if (kv_feed_get_number(&in, UINT32_MAX) != FORMAT)
        return archive_fail(l, KV_VERSION, "%s was written by a later version of kvctl", name);
    state_get(&in, &c->state);
    c->cursors = kv_feed_get_bytes(&in, SIZE_MAX);
    c->frames = in.rest;
    return in.failed ? archive_fail(l, KV_CORRUPT, "%s does not parse", name) : KV_OK;
}

enum kv_err archive_chunk_read(struct archive_link *l, uint64_t sequence, struct archive_chunk *c)
{
    char name[ARCHIVE_NAME_BYTES];
    uint8_t before[ARCHIVE_HASH_BYTES];
    assert(sequence > 0);
    if (c->state.sequence == sequence) return KV_OK;
    bool follows = c->state.sequence != 0 && c->state.sequence + 1 == sequence;
    memcpy(before, c->hash, sizeof before);
    archive_chunk_name(sequence, name);
    struct kv_buf bytes = {0};
    enum kv_err err = l->store->get(l->context, name, &bytes);
    if (err != KV_OK) { /* `c` stays as it was */
        kv_buf_free(&bytes);
        return err == KV_NOT_FOUND ? archive_fail(l, err, "%s is missing", name) : err;
    }
    kv_buf_free(&c->bytes);
    c->bytes = bytes;
    err = chunk_decode(l, name, c);
    if (err == KV_OK &&
        (c->state.sequence != sequence || (follows && memcmp(before, c->state.previous, sizeof before) != 0)))
        err = archive_fail(l, KV_CORRUPT, "%s does not follow the chunk before it", name);
    if (err != KV_OK) c->state.sequence = 0;
    return err;
}

static void newest_note(void *argument, const char *name)
{
    uint64_t *newest = argument;
    const char *digits = name + sizeof ARCHIVE_LOG - 1;
    if (strlen(digits) == SEQUENCE_DIGITS && strspn(digits, "0123456789") == SEQUENCE_DIGITS)
        *newest = strtoull(digits, NULL, 10);
}

enum { HEAD_BYTES = sizeof(uint64_t) + ARCHIVE_HASH_BYTES };

static struct kv_slice head_encode(uint64_t sequence, uint8_t out[HEAD_BYTES])
{
    le64_put(out, sequence);
    hash_of(kv_slice(out, sizeof sequence), out + sizeof sequence);
    return kv_slice(out, HEAD_BYTES);
}

enum kv_err archive_head_write(struct archive_link *l, uint64_t sequence)
{
    uint8_t bytes[HEAD_BYTES];
    return l->store->put(l->context, ARCHIVE_HEAD, head_encode(sequence, bytes));
}

enum kv_err archive_head_read(struct archive_link *l, uint64_t *sequence)
{
    struct kv_buf bytes = {0};
    uint8_t expected[HEAD_BYTES];
    enum kv_err err = l->store->get(l->context, ARCHIVE_HEAD, &bytes);
    *sequence = err == KV_OK && bytes.size == HEAD_BYTES ? le64_get(kv_buf_slice(&bytes).data) : 0;
    if (err == KV_NOT_FOUND) err = archive_fail(l, err, ARCHIVE_HEAD " is missing");
    if (err == KV_OK && (*sequence == 0 || !kv_slice_eq(kv_buf_slice(&bytes), head_encode(*sequence, expected))))
        err = archive_fail(l, KV_CORRUPT, ARCHIVE_HEAD " is cut short or altered");
    kv_buf_free(&bytes);
    return err;
}

enum kv_err archive_newest_find(struct archive_link *l, uint64_t *sequence)
{
    char after[ARCHIVE_NAME_BYTES];
    uint64_t head;
    *sequence = 0;
    enum kv_err err = archive_head_read(l, &head);
    if (err == KV_OK) {
        archive_chunk_name(head - 1, after);
        err = l->store->list(l->context, ARCHIVE_LOG, after, newest_note, sequence);
    }
    if ((err == KV_OK && *sequence == 0) || err == KV_NOT_FOUND || err == KV_CORRUPT)
        err = l->store->list(l->context, ARCHIVE_LOG, NULL, newest_note, sequence);
    return err == KV_OK && *sequence == 0 ? archive_fail(l, KV_NOT_FOUND, "there is no archive") : err;
}

enum kv_err archive_chunk_read_newest(struct archive_link *l, struct archive_chunk *c)
{
    uint64_t sequence;
    enum kv_err err = archive_newest_find(l, &sequence);
    return err == KV_OK ? archive_chunk_read(l, sequence, c) : err;
}

static void oldest_note(void *argument, const char *name)
{
    uint64_t *oldest = argument;
    if (*oldest == 0) newest_note(oldest, name);
}

enum kv_err archive_chunk_confirm(struct archive_link *l, struct archive_chunk *c)
{
    char name[ARCHIVE_NAME_BYTES];
    uint64_t own = c->state.sequence, newest, oldest = 0;
    enum kv_err err = archive_newest_find(l, &newest);
    if (err != KV_OK || newest == own) return err;
    c->state.sequence = 0; /* the next one need not follow it */
    err = archive_chunk_read(l, newest, c);
    if (err == KV_OK) err = l->store->list(l->context, ARCHIVE_LOG, NULL, oldest_note, &oldest);
    uint64_t needed = c->state.base_count > 0 ? c->state.bases[0].first : 0;
    for (uint64_t stray = oldest; err == KV_OK && stray <= own && stray < needed; stray++) {
        archive_chunk_name(stray, name);
        err = l->store->remove(l->context, name);
    }
    return archive_fail(l, KV_CONFLICT, RIVAL_WHY);
}

/* ---- events ---- */

void archive_event_name(const struct archive_event *e, char out[ARCHIVE_NAME_BYTES])
{
    (void)snprintf(out, ARCHIVE_NAME_BYTES, ARCHIVE_EVENTS "%0*" PRIu64 ".%s.%s", TIME_DIGITS, e->time_ms,
                   e->is_drop ? "drop" : "flush", e->keyspace);
}

bool archive_event_parse(const char *name, struct archive_event *out)
{
    const char *at = name + sizeof ARCHIVE_EVENTS - 1;
    if (strspn(at, "0123456789") != TIME_DIGITS) return false;
    out->time_ms = strtoull(at, NULL, 10);
    at += TIME_DIGITS;
    out->is_drop = strncmp(at, ".drop.", strlen(".drop.")) == 0;
    if (!out->is_drop && strncmp(at, ".flush.", strlen(".flush.")) != 0) return false;
    at = strchr(at + 1, '.') + 1;
    (void)snprintf(out->keyspace, sizeof out->keyspace, "%s", at);
    return kv_name_is_valid(kv_str(at));
}
