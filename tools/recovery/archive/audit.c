#include "tools/recovery/archive/audit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tools/recovery/archive/pack.h"

enum {
    PAGE_DIGITS = 3, /* a step lists the chunks whose names differ only in so many last digits */
    PAGE_CHUNKS = 1000,
    PAGES_AHEAD = 32,
    READS_MAX = 16,
    MARKS_MAX = 16, /* One step deletes, and a survey checks, at most so many marks. */
    STEP_BYTES = 64 << 10,
    CREDIT_BYTES_MAX = 16 << 20
};

static void mark_name(uint64_t sequence, char out[ARCHIVE_NAME_BYTES])
{
    (void)snprintf(out, ARCHIVE_NAME_BYTES, ARCHIVE_DAMAGE "%0*" PRIu64, ARCHIVE_SEQUENCE_DIGITS, sequence);
}

/* ---- pages ---- */

struct page {
    struct archive_link *link;
    uint64_t from, to; /* the chunks that are looked for, all of one page */
    bool exists[PAGE_CHUNKS];
};

static void page_prefix(const char *folder, uint64_t sequence, char out[ARCHIVE_NAME_BYTES])
{
    (void)snprintf(out, ARCHIVE_NAME_BYTES, "%s%0*" PRIu64, folder, ARCHIVE_SEQUENCE_DIGITS - PAGE_DIGITS,
                   sequence / PAGE_CHUNKS);
}

static void chunk_note(void *argument, const char *name)
{
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_LOG);
    if (sequence != 0) ((struct page *)argument)->exists[sequence % PAGE_CHUNKS] = true;
}

static void pack_note(void *argument, const char *name)
{
    struct page *p = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_PACKS);
    struct archive_group g = archive_group_of(p->link, sequence);
    for (uint64_t n = g.first; sequence == g.last && n <= g.last; n++) p->exists[n % PAGE_CHUNKS] = true;
}

/* Returns the last chunk of the page that has not been seen. 0: there is none. */
static uint64_t page_missing(const struct page *p)
{
    for (uint64_t n = p->to; n >= p->from && n > 0; n--)
        if (!p->exists[n % PAGE_CHUNKS]) return n;
    return 0;
}

static struct page page_of(struct archive_link *l, uint64_t from, uint64_t newest)
{
    uint64_t last = from - from % PAGE_CHUNKS + PAGE_CHUNKS - 1;
    return (struct page){.link = l, .from = from, .to = last < newest ? last : newest};
}

static void page_begin(struct archive_link *l, uint64_t sequence)
{
    char prefix[ARCHIVE_NAME_BYTES];
    page_prefix(ARCHIVE_LOG, sequence, prefix);
    archive_store_begin(l, ARCHIVE_STORE_LIST, prefix);
    page_prefix(ARCHIVE_PACKS, sequence, prefix);
    archive_store_begin(l, ARCHIVE_STORE_LIST, prefix);
}

/* A chunk may have moved into a pack between two listings that were begun together, so the packs are listed again. */
static enum kv_err page_read(struct page *p)
{
    char prefix[ARCHIVE_NAME_BYTES];
    struct archive_link *l = p->link;
    page_prefix(ARCHIVE_LOG, p->from, prefix);
    enum kv_err err = l->store->list(l->context, prefix, NULL, chunk_note, p);
    page_prefix(ARCHIVE_PACKS, p->from, prefix);
    for (uint32_t i = 0; err == KV_OK && i < 2 && page_missing(p) != 0; i++)
        err = l->store->list(l->context, prefix, NULL, pack_note, p);
    return err;
}

/* ---- the archiver's audit ---- */

void archive_audit_credit(struct archive_audit *a, size_t written_bytes)
{
    a->credit_bytes += (int64_t)written_bytes;
    if (a->credit_bytes > CREDIT_BYTES_MAX) a->credit_bytes = CREDIT_BYTES_MAX;
}

void archive_audit_close(struct archive_audit *a)
{
    archive_chunk_forget(&a->chunk);
}

static enum kv_err mark(struct archive_audit *a, struct archive_link *l, uint64_t sequence)
{
    char name[ARCHIVE_NAME_BYTES];
    if (sequence > a->damaged) a->damaged = sequence;
    if (sequence >= a->mended_from && sequence <= a->mended_to) a->mended_from = sequence + 1;
    mark_name(sequence, name);
    return l->store->put(l->context, name, kv_str("\n"));
}

/* A round begins at the newest base, which a restore needs most. */
static uint64_t cursor_place(uint64_t next, const struct archive_state *s)
{
    if (next == 0) return s->bases[s->base_count - 1].first;
    return next < s->bases[0].first || next > s->sequence ? s->bases[0].first : next;
}

/* Marks only the last missing chunk of the page, because a survey finds the others by itself. */
static enum kv_err page_list(struct archive_audit *a, struct archive_link *l, const struct archive_state *s)
{
    struct page p = page_of(l, cursor_place(a->next_listed, s), s->sequence);
    enum kv_err err = page_read(&p);
    if (err != KV_OK) return err;
    a->next_listed = p.to + 1;
    return page_missing(&p) != 0 ? mark(a, l, page_missing(&p)) : KV_OK;
}

/* A pack is one request, however many of its chunks are read. */
static enum kv_err chunks_read(struct archive_audit *a, struct archive_link *l, const struct archive_state *s)
{
    enum kv_err err = KV_OK;
    a->next_read = cursor_place(a->next_read, s);
    for (uint32_t left = READS_MAX; err == KV_OK && left > 0 && a->credit_bytes > 0 && a->next_read <= s->sequence;) {
        uint64_t paid = (uint64_t)a->credit_bytes / (a->chunk.stored.size + 1);
        uint64_t until = a->next_read + (paid < left ? paid : left - 1);
        a->chunk.reading.until = until < s->sequence ? until : s->sequence;
        err = archive_chunk_read(l, a->next_read, &a->chunk);
        if (err == KV_OK) a->credit_bytes -= (int64_t)a->chunk.stored.size;
        left -= err != KV_OK || !archive_chunk_is_packed(&a->chunk) ||
                a->next_read == archive_group_of(l, a->next_read).last;
        if (archive_is_damage(err)) err = mark(a, l, a->next_read);
        a->next_read++;
    }
    if (a->next_read > s->sequence) a->next_read = s->bases[0].first;
    return err;
}

struct marks {
    const struct archive_audit *audit;
    uint64_t first; /* the marks before it have expired */
    uint64_t expired[MARKS_MAX];
    uint32_t expired_count;
    uint64_t newest, second_newest;
};

static void mark_note(void *argument, const char *name)
{
    struct marks *m = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_DAMAGE);
    if (sequence >= m->audit->mended_from && sequence <= m->audit->mended_to) return;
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
    return archive_remove(l, name);
}

/* Reads the chunk before it too, since the damage may be that it does not follow that one. */
static bool is_mended(struct archive_link *l, uint64_t sequence, struct archive_chunk *c)
{
    archive_chunk_forget(c);
    c->reading.until = sequence;
    if (sequence > 1) (void)archive_chunk_read(l, sequence - 1, c);
    return archive_chunk_read(l, sequence, c) == KV_OK;
}

static bool is_missing(struct archive_link *l, uint64_t sequence, struct archive_chunk *c)
{
    archive_chunk_forget(c);
    c->reading.until = sequence;
    return archive_chunk_read(l, sequence, c) == KV_NOT_FOUND;
}

static enum kv_err marks_review(struct archive_audit *a, struct archive_link *l, const struct archive_state *s)
{
    struct marks m = {.audit = a, .first = s->bases[0].first};
    enum kv_err err = l->store->list(l->context, ARCHIVE_DAMAGE, NULL, mark_note, &m);
    if (err != KV_OK) return err;
    a->damaged = m.newest;
    a->is_emptied = m.newest > m.first && is_missing(l, m.first, &a->chunk) &&
                    is_missing(l, (m.first + m.newest) / 2, &a->chunk) && is_missing(l, m.newest, &a->chunk);
    for (uint32_t i = 0; err == KV_OK && i < m.expired_count; i++) err = mark_remove(l, m.expired[i]);
    if (err != KV_OK || m.newest == 0 || !is_mended(l, m.newest, &a->chunk)) return err;
    a->damaged = m.second_newest;
    err = mark_remove(l, m.newest);
    if (!l->refuses_deletions) return err;
    if (m.newest > a->mended_to) a->mended_to = m.newest;
    a->mended_from = m.newest;
    return err;
}

enum kv_err archive_audit_step(struct archive_audit *a, struct archive_link *l, const struct archive_state *stored)
{
    if (stored->base_count == 0) return KV_OK;
    archive_audit_credit(a, STEP_BYTES);
    if (!l->refuses_deletions) a->mended_from = a->mended_to = 0;
    enum kv_err err = page_list(a, l, stored);
    if (err == KV_OK) err = chunks_read(a, l, stored);
    return err == KV_OK ? marks_review(a, l, stored) : err;
}

/* ---- a reader's survey ---- */

struct survey {
    struct archive_link *link;
    const struct archive_state *state;
    uint64_t expected, damaged;
    uint32_t marks_checked;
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

static enum kv_err pages_survey(struct survey *v)
{
    uint64_t newest = v->state->sequence;
    enum kv_err err = KV_OK;
    for (uint64_t from = v->expected, begun = from; err == KV_OK && from <= newest;) {
        for (; begun <= newest && begun / PAGE_CHUNKS < from / PAGE_CHUNKS + PAGES_AHEAD;
             begun += PAGE_CHUNKS - begun % PAGE_CHUNKS)
            page_begin(v->link, begun);
        struct page p = page_of(v->link, from, newest);
        for (err = page_read(&p); from <= p.to; from++) {
            if (!p.exists[from % PAGE_CHUNKS]) continue;
            if (from > v->expected) bad_note(v, v->expected, from - 1);
            v->expected = from + 1;
        }
    }
    return err;
}

static void mark_surveyed(void *argument, const char *name)
{
    struct survey *v = argument;
    uint64_t sequence = archive_sequence_parse(name, ARCHIVE_DAMAGE);
    if (sequence < v->state->bases[0].first || sequence > v->state->sequence) return;
    if (v->marks_checked++ < MARKS_MAX && is_mended(v->link, sequence, &v->chunk)) return;
    bad_note(v, sequence, sequence);
    if (sequence > v->damaged) v->damaged = sequence;
}

/* The base keeps the moments that were complete before the bad chunk. */
static enum kv_err base_cut(struct survey *v, struct archive_link *l, struct archive_base *b, uint64_t bad)
{
    const struct archive_state *before = &v->chunk.state;
    for (; bad > b->last; bad--) {
        enum kv_err err = archive_chunk_read(l, bad - 1, &v->chunk);
        if (archive_is_damage(err)) continue;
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
    if (v == NULL) return archive_no_memory(l);
    v->link = l;
    v->state = s;
    v->expected = s->bases[0].first;
    enum kv_err err = pages_survey(v);
    if (err == KV_OK) err = l->store->list(l->context, ARCHIVE_DAMAGE, NULL, mark_surveyed, v);
    for (uint32_t i = 0; err == KV_OK && i < s->base_count; i++)
        if (v->first_bad[i] != 0) err = base_cut(v, l, &s->bases[i], v->first_bad[i]);
    *damaged = v->damaged;
    kv_buf_free(&v->chunk.bytes);
    free(v);
    return err;
}
