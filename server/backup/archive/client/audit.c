#include "server/backup/archive/client/audit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    PAGE_DIGITS = 3, /* a step lists the chunks whose names differ only in so many last digits */
    PAGE_CHUNKS = 1000,
    READS_MAX = 16,
    MARKS_MAX = 16, /* One step deletes at most so many marks. */
    STEP_BYTES = 64 << 10,
    CREDIT_BYTES_MAX = 16 << 20
};

static void mark_name(uint64_t sequence, char out[ARCHIVE_NAME_BYTES])
{
    (void)snprintf(out, ARCHIVE_NAME_BYTES, ARCHIVE_DAMAGE "%0*" PRIu64, ARCHIVE_SEQUENCE_DIGITS, sequence);
}

/* The newest chunk has been read with the key, so a chunk that needs another key is damaged. */
static bool is_damage(enum kv_err err)
{
    return err == KV_CORRUPT || err == KV_NOT_FOUND || err == KV_AUTH || err == KV_TOO_BIG;
}

/* ---- the archiver's audit ---- */

void archive_audit_credit(struct archive_audit *a, size_t written_bytes)
{
    a->credit_bytes += (int64_t)written_bytes;
    if (a->credit_bytes > CREDIT_BYTES_MAX) a->credit_bytes = CREDIT_BYTES_MAX;
}

void archive_audit_close(struct archive_audit *a)
{
    kv_buf_free(&a->chunk.bytes);
    a->chunk.state.sequence = 0;
}

static enum kv_err mark(struct archive_audit *a, struct archive_link *l, uint64_t sequence)
{
    char name[ARCHIVE_NAME_BYTES];
    if (sequence > a->damaged) a->damaged = sequence;
    mark_name(sequence, name);
    return l->store->put(l->context, name, kv_str("\n"));
}

/* A round begins at the newest base, which a restore needs most. */
static uint64_t cursor_place(uint64_t next, const struct archive_state *s)
{
    if (next == 0) return s->bases[s->base_count - 1].first;
    return next < s->bases[0].first || next > s->sequence ? s->bases[0].first : next;
}

static void page_note(void *argument, const char *name)
{
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_LOG);
    if (sequence != 0) ((bool *)argument)[sequence % PAGE_CHUNKS] = true;
}

/* Marks only the last missing chunk of the page, because a survey finds the others by itself. */
static enum kv_err page_list(struct archive_audit *a, struct archive_link *l, const struct archive_state *s)
{
    bool exists[PAGE_CHUNKS] = {0};
    char prefix[ARCHIVE_NAME_BYTES];
    uint64_t from = cursor_place(a->next_listed, s), end = (from / PAGE_CHUNKS + 1) * PAGE_CHUNKS, missing = 0;
    archive_chunk_name(from, prefix);
    prefix[strlen(prefix) - PAGE_DIGITS] = '\0';
    enum kv_err err = l->store->list(l->context, prefix, NULL, page_note, exists);
    if (err != KV_OK) return err;
    for (uint64_t n = from; n < end && n <= s->sequence; n++)
        if (!exists[n % PAGE_CHUNKS]) missing = n;
    a->next_listed = end;
    return missing != 0 ? mark(a, l, missing) : KV_OK;
}

static enum kv_err chunks_read(struct archive_audit *a, struct archive_link *l, const struct archive_state *s)
{
    enum kv_err err = KV_OK;
    a->next_read = cursor_place(a->next_read, s);
    for (uint32_t i = 0; err == KV_OK && i < READS_MAX && a->credit_bytes > 0 && a->next_read <= s->sequence; i++) {
        err = archive_chunk_read(l, a->next_read, &a->chunk);
        if (err == KV_OK) a->credit_bytes -= (int64_t)a->chunk.bytes.size;
        if (is_damage(err)) err = mark(a, l, a->next_read);
        a->next_read++;
    }
    if (a->next_read > s->sequence) a->next_read = s->bases[0].first;
    return err;
}

struct marks {
    uint64_t first; /* the marks before it have expired */
    uint64_t expired[MARKS_MAX];
    uint32_t expired_count;
    uint64_t newest, second_newest;
};

static void mark_note(void *argument, const char *name)
{
    struct marks *m = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_DAMAGE);
    if (sequence >= m->first) {
        m->second_newest = m->newest;
        m->newest = sequence;
    } else if (sequence != 0 && m->expired_count < MARKS_MAX) {
        m->expired[m->expired_count++] = sequence;
    }
}

static enum kv_err mark_remove(struct archive_link *l, uint64_t sequence)
{
    char name[ARCHIVE_NAME_BYTES];
    mark_name(sequence, name);
    return l->store->remove(l->context, name);
}

/* Reads the chunk before it too, since the damage may be that it does not follow that one. */
static bool is_mended(struct archive_link *l, uint64_t sequence, struct archive_chunk *c)
{
    c->state.sequence = 0;
    if (sequence > 1) (void)archive_chunk_read(l, sequence - 1, c);
    return archive_chunk_read(l, sequence, c) == KV_OK;
}

static enum kv_err marks_review(struct archive_audit *a, struct archive_link *l, const struct archive_state *s)
{
    struct marks m = {.first = s->bases[0].first};
    enum kv_err err = l->store->list(l->context, ARCHIVE_DAMAGE, NULL, mark_note, &m);
    if (err != KV_OK) return err;
    a->damaged = m.newest;
    for (uint32_t i = 0; err == KV_OK && i < m.expired_count; i++) err = mark_remove(l, m.expired[i]);
    if (err != KV_OK || m.newest == 0 || !is_mended(l, m.newest, &a->chunk)) return err;
    a->damaged = m.second_newest;
    return mark_remove(l, m.newest);
}

enum kv_err archive_audit_step(struct archive_audit *a, struct archive_link *l, const struct archive_state *stored)
{
    if (stored->base_count == 0) return KV_OK;
    archive_audit_credit(a, STEP_BYTES);
    enum kv_err err = page_list(a, l, stored);
    if (err == KV_OK) err = chunks_read(a, l, stored);
    return err == KV_OK ? marks_review(a, l, stored) : err;
}

/* ---- a reader's survey ---- */

struct survey {
    const struct archive_state *state;
    uint64_t expected, damaged;
    uint64_t first_bad[ARCHIVE_BASES_MAX]; /* for each base; 0: none */
    struct archive_chunk chunk;
};

static void bad_note(struct survey *v, uint64_t from, uint64_t to)
{
    for (uint32_t i = 0; i < v->state->base_count; i++) {
        uint64_t first = v->state->bases[i].first, bad = from > first ? from : first;
        if (bad <= to && (v->first_bad[i] == 0 || bad < v->first_bad[i])) v->first_bad[i] = bad;
    }
    if (from > v->state->bases[0].first && to > v->damaged) v->damaged = to;
}

static void chunk_surveyed(void *argument, const char *name)
{
    struct survey *v = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_LOG);
    if (sequence < v->expected || sequence > v->state->sequence) return;
    if (sequence > v->expected) bad_note(v, v->expected, sequence - 1);
    v->expected = sequence + 1;
}

static void mark_surveyed(void *argument, const char *name)
{
    struct survey *v = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_DAMAGE);
    if (sequence < v->state->bases[0].first || sequence > v->state->sequence) return;
    bad_note(v, sequence, sequence);
    if (sequence > v->damaged) v->damaged = sequence;
}

/* The base keeps the moments that were complete before the bad chunk. */
static enum kv_err base_cut(struct survey *v, struct archive_link *l, struct archive_base *b, uint64_t bad)
{
    const struct archive_state *before = &v->chunk.state;
    for (; bad > b->last; bad--) {
        enum kv_err err = archive_chunk_read(l, bad - 1, &v->chunk);
        if (is_damage(err)) continue;
        uint64_t complete_ms = archive_lags_moment_of_all(&before->lags, before->complete_ms);
        if (err == KV_OK && before->generation == b->generation && complete_ms < b->to_ms) b->to_ms = complete_ms;
        return err;
    }
    b->to_ms = 0;
    return KV_OK;
}

enum kv_err archive_survey(struct archive_link *l, struct archive_state *s, uint64_t *damaged)
{
    *damaged = 0;
    if (s->base_count == 0) return KV_OK;
    struct survey *v = calloc(1, sizeof *v);
    if (v == NULL) return archive_fail(l, KV_NO_MEMORY, "out of memory");
    v->state = s;
    v->expected = s->bases[0].first;
    enum kv_err err = l->store->list(l->context, ARCHIVE_LOG, NULL, chunk_surveyed, v);
    if (err == KV_OK) err = l->store->list(l->context, ARCHIVE_DAMAGE, NULL, mark_surveyed, v);
    for (uint32_t i = 0; err == KV_OK && i < s->base_count; i++)
        if (v->first_bad[i] != 0) err = base_cut(v, l, &s->bases[i], v->first_bad[i]);
    *damaged = v->damaged;
    kv_buf_free(&v->chunk.bytes);
    free(v);
    return err;
}
