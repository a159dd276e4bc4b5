#include "tools/recovery/archive/chunk.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/wire/feed.h"
#include "tools/recovery/archive/pack.h"

#define MAGIC "kvarchive\n"
enum { MAGIC_BYTES = sizeof MAGIC - 1, TIME_DIGITS = 14 };

/* Chunks are written in FORMAT_TIMELINES. One in FORMAT_PLAIN is of timeline 1, and has no lags. */
enum { FORMAT_PLAIN = 1, FORMAT_TIMELINES = 2 };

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

const struct archive_base *archive_base_newest_of(const struct archive_state *s, uint32_t timeline)
{
    for (uint32_t i = s->base_count; i-- > 0;)
        if (s->bases[i].timeline == timeline && archive_base_is_ready(&s->bases[i])) return &s->bases[i];
    return NULL;
}

uint32_t archive_timeline_of(const struct archive_state *s, uint32_t generation)
{
    if (generation > s->fork_generation) return s->timeline;
    for (uint32_t i = 0; i < s->base_count; i++)
        if (s->bases[i].generation == generation) return s->bases[i].timeline;
    return 0;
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
    (void)snprintf(out, ARCHIVE_NAME_BYTES, ARCHIVE_LOG "%0*" PRIu64, ARCHIVE_SEQUENCE_DIGITS, sequence);
}

uint64_t archive_sequence_parse(const char *name, const char *folder)
{
    const char *digits = name + strlen(folder);
    bool is_number = strlen(digits) == ARCHIVE_SEQUENCE_DIGITS && strspn(digits, "0123456789") == strlen(digits);
    return is_number ? strtoull(digits, NULL, 10) : 0;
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
    b->timeline = 1;
}

static void state_put(struct kv_buf *out, const struct archive_state *s)
{
    kv_feed_put_number(out, FORMAT_TIMELINES);
    kv_feed_put_bytes(out, kv_slice(s->id, sizeof s->id));
    kv_feed_put_bytes(out, kv_slice(s->cluster, sizeof s->cluster));
    kv_feed_put_bytes(out, kv_slice(s->previous, sizeof s->previous));
    const uint64_t numbers[] = {s->sequence, s->generation, s->complete_ms, s->oldest, s->base_count};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) kv_feed_put_number(out, numbers[i]);
    for (const struct archive_base *b = s->bases; b < s->bases + s->base_count; b++) base_put(out, b);
    base_put(out, &s->restart);
    kv_feed_put_number(out, s->timeline);
    kv_feed_put_number(out, s->fork_generation);
    for (uint32_t i = 0; i < s->base_count; i++) kv_feed_put_number(out, s->bases[i].timeline);
    kv_feed_put_number(out, s->restart.timeline);
    archive_lags_put(out, &s->lags);
}

static void array_get(struct kv_feed_input *in, uint8_t *out, size_t size)
{
    struct kv_slice bytes = kv_feed_get_bytes(in, size);
    if (bytes.size == size) memcpy(out, bytes.data, size);
    else in->failed = true;
}

static void state_get(struct kv_feed_input *in, uint64_t format, struct archive_state *s)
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
    s->timeline = 1;
    s->fork_generation = s->lags.count = 0;
    if (format == FORMAT_PLAIN) return;
    s->timeline = (uint32_t)kv_feed_get_number(in, INT32_MAX);
    s->fork_generation = (uint32_t)kv_feed_get_number(in, s->generation);
    for (uint32_t i = 0; i < s->base_count; i++) s->bases[i].timeline = (uint32_t)kv_feed_get_number(in, s->timeline);
    s->restart.timeline = (uint32_t)kv_feed_get_number(in, s->timeline);
    archive_lags_get(in, &s->lags);
    in->failed |= s->timeline == 0;
}

static void hash_of(struct kv_slice bytes, uint8_t out[ARCHIVE_HASH_BYTES])
{
    (void)crypto_generichash(out, ARCHIVE_HASH_BYTES, bytes.data, bytes.size, NULL, 0);
}

enum kv_err archive_chunk_seal(struct archive_link *l, struct archive_chunk *c)
{
    kv_buf_clear(&c->bytes);
    kv_buf_append_text(&c->bytes, MAGIC);
    state_put(&c->bytes, &c->state);
    kv_feed_put_bytes(&c->bytes, c->cursors);
    kv_buf_append_slice(&c->bytes, c->frames);
    hash_of(kv_buf_slice(&c->bytes), c->hash);
    kv_buf_append(&c->bytes, c->hash, sizeof c->hash);
    return c->bytes.failed ? archive_no_memory(l) : KV_OK;
}

enum kv_err archive_chunk_create(struct archive_link *l, const struct archive_chunk *sealed)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_chunk_name(sealed->state.sequence, name);
    enum kv_err err = l->store->create(l->context, name, kv_buf_slice(&sealed->bytes));
    return err == KV_CONFLICT ? archive_fail(l, err, ARCHIVE_RIVAL_WHY) : err;
}

static enum kv_err chunk_decode(struct archive_link *l, const char *name, struct archive_chunk *c)
{
    struct kv_slice bytes = c->stored;
    if (bytes.size < MAGIC_BYTES + ARCHIVE_HASH_BYTES) return archive_fail(l, KV_CORRUPT, "%s is cut short", name);
    bytes.size -= ARCHIVE_HASH_BYTES;
    hash_of(bytes, c->hash);
    if (memcmp(c->hash, bytes.data + bytes.size, sizeof c->hash) != 0 || memcmp(bytes.data, MAGIC, MAGIC_BYTES) != 0)
        return archive_fail(l, KV_CORRUPT, "%s is cut short or altered: its checksum does not match", name);
    struct kv_feed_input in = {.rest = kv_slice(bytes.data + MAGIC_BYTES, bytes.size - MAGIC_BYTES)};
    uint64_t format = kv_feed_get_number(&in, UINT32_MAX);
    if (format != FORMAT_PLAIN && format != FORMAT_TIMELINES)
        return archive_fail(l, KV_VERSION, "%s was written by a later version of kvctl", name);
    state_get(&in, format, &c->state);
    c->cursors = kv_feed_get_bytes(&in, SIZE_MAX);
    c->frames = in.rest;
    return in.failed ? archive_fail(l, KV_CORRUPT, "%s does not parse", name) : KV_OK;
}

/* An archiver begins a new archive in a place that has been emptied, and its chunks have the same names. */
static enum kv_err archive_check(struct archive_link *l, const struct archive_chunk *c)
{
    if (!l->is_bound || memcmp(l->bound_id, c->state.id, sizeof l->bound_id) == 0) return KV_OK;
    return archive_fail(l, KV_WRONG_CLUSTER, "that place holds another archive than the cluster has followed");
}

enum kv_err archive_chunk_read(struct archive_link *l, uint64_t sequence, struct archive_chunk *c)
{
    char name[ARCHIVE_NAME_BYTES];
    uint8_t before[ARCHIVE_HASH_BYTES];
    assert(sequence > 0);
    if (c->state.sequence == sequence) return archive_check(l, c);
    bool follows = c->state.sequence != 0 && c->state.sequence + 1 == sequence;
    memcpy(before, c->hash, sizeof before);
    archive_chunk_name(sequence, name);
    enum kv_err err = archive_chunk_fetch(l, sequence, c);
    if (err != KV_OK) return err; /* `c` stays as it was */
    err = chunk_decode(l, name, c);
    if (err == KV_OK) err = archive_check(l, c);
    if (err == KV_OK &&
        (c->state.sequence != sequence || (follows && memcmp(before, c->state.previous, sizeof before) != 0)))
        err = archive_fail(l, KV_CORRUPT, "%s does not follow the chunk before it", name);
    if (err != KV_OK) c->state.sequence = 0;
    return err;
}

void archive_chunk_forget(struct archive_chunk *c)
{
    kv_buf_free(&c->bytes);
    c->state.sequence = 0;
    c->reading = (struct archive_reading){0};
}

static void newest_note(void *argument, const char *name)
{
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_LOG);
    if (sequence != 0) *(uint64_t *)argument = sequence;
}

enum { NUMBERS_MAX = 2, NUMBERS_BYTES_MAX = NUMBERS_MAX * sizeof(uint64_t) + ARCHIVE_HASH_BYTES };

static struct kv_slice numbers_encode(const uint64_t *numbers, uint32_t count, uint8_t out[NUMBERS_BYTES_MAX])
{
    size_t size = count * sizeof *numbers;
    assert(count <= NUMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) le64_put(out + i * sizeof *numbers, numbers[i]);
    hash_of(kv_slice(out, size), out + size);
    return kv_slice(out, size + ARCHIVE_HASH_BYTES);
}

enum kv_err archive_numbers_write(struct archive_link *l, const char *name, const uint64_t *numbers, uint32_t count,
                                  bool replaces)
{
    uint8_t bytes[NUMBERS_BYTES_MAX];
    return (replaces ? l->store->put : l->store->create)(l->context, name, numbers_encode(numbers, count, bytes));
}

enum kv_err archive_numbers_read(struct archive_link *l, const char *name, uint64_t *numbers, uint32_t count)
{
    struct kv_buf bytes = {0};
    uint8_t expected[NUMBERS_BYTES_MAX];
    enum kv_err err = l->store->get(l->context, name, &bytes);
    bool has_size = err == KV_OK && bytes.size == count * sizeof *numbers + ARCHIVE_HASH_BYTES;
    for (uint32_t i = 0; i < count; i++)
        numbers[i] = has_size ? le64_get(kv_buf_slice(&bytes).data + i * sizeof *numbers) : 0;
    if (err == KV_NOT_FOUND) err = archive_fail(l, err, "%s is missing", name);
    if (err == KV_OK &&
        (numbers[0] == 0 || !kv_slice_eq(kv_buf_slice(&bytes), numbers_encode(numbers, count, expected))))
        err = archive_fail(l, KV_CORRUPT, "%s is cut short or altered", name);
    kv_buf_free(&bytes);
    return err;
}

enum kv_err archive_head_write(struct archive_link *l, uint64_t sequence)
{
    return archive_numbers_write(l, ARCHIVE_HEAD, &sequence, 1, true);
}

enum kv_err archive_head_read(struct archive_link *l, uint64_t *sequence)
{
    return archive_numbers_read(l, ARCHIVE_HEAD, sequence, 1);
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
    if (err != KV_OK) return err;
    c->reading.unpacked = archive_group_of(l, sequence).last; /* (4) of pack.h */
    c->reading.next = 0;                                      /* There is nothing to read ahead. */
    return archive_chunk_read(l, sequence, c);
}

enum kv_err archive_chunk_confirm(struct archive_link *l, struct archive_chunk *c)
{
    uint64_t newest;
    enum kv_err err = archive_newest_find(l, &newest);
    if (err != KV_OK || newest == c->state.sequence) return err;
    c->state.sequence = 0; /* the next one need not follow it */
    (void)archive_chunk_read(l, newest, c);
    return archive_fail(l, KV_CONFLICT, ARCHIVE_RIVAL_WHY);
}

/* ---- events ---- */

const char *archive_event_kind_text(enum archive_event_kind kind)
{
    static const char *const texts[] = {"flush", "drop", "restore"};
    static_assert(sizeof texts / sizeof *texts == ARCHIVE_EVENT_RESTORE + 1, "one for each");
    return texts[kind];
}

void archive_event_name(const struct archive_event *e, char out[ARCHIVE_NAME_BYTES])
{
    (void)snprintf(out, ARCHIVE_NAME_BYTES, ARCHIVE_EVENTS "%0*" PRIu64 ".%s.%s", TIME_DIGITS, e->time_ms,
                   archive_event_kind_text(e->kind), e->keyspace);
}

bool archive_event_parse(const char *name, struct archive_event *out)
{
    const char *at = name + sizeof ARCHIVE_EVENTS - 1;
    if (strspn(at, "0123456789") != TIME_DIGITS) return false;
    out->time_ms = strtoull(at, NULL, 10);
    at += TIME_DIGITS;
    if (*at++ != '.') return false;
    struct kv_slice kind = kv_slice(at, strcspn(at, "."));
    for (out->kind = ARCHIVE_EVENT_FLUSH; !kv_slice_eq(kind, kv_str(archive_event_kind_text(out->kind))); out->kind++)
        if (out->kind == ARCHIVE_EVENT_RESTORE) return false;
    if (at[kind.size] != '.') return false;
    at += kind.size + 1;
    (void)snprintf(out->keyspace, sizeof out->keyspace, "%s", at);
    return kv_name_is_valid(kv_str(at));
}
