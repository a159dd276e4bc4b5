#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "client/base/prefetch.h"
#include "storage/format/value.h"
#include "storage/store/store_impl.h"
#include "storage/store/store_sweep.h"

/* Two questions come with most writes, and the answer is nearly always no: whether its idempotency record exists,
 * and whether the key that it overwrites holds a collection. Asking the checkpoint would cost more than the write, so
 * a Bloom filter answers each. The bits of a row are all in one word (Putze, Sanders, Singler: Cache-, Hash- and
 * Space-Efficient Bloom Filters, 2007, section 3), which store_hint() fetches.
 *
 * (1) `whole` has every such row that may be found, and others that are gone by now.
 * (2) So it fills up. Then `young` begins at the cut of a checkpoint, and gets all rows from there on. Once that
 *     checkpoint is durable its rows are added, some at a time, and `young` takes over. The same follows a start.
 * (3) Finding the heads means reading all keys, so it waits until somebody asks.
 * While none is whole, tables and checkpoint are asked. */
enum {
    ROOM_MIN = 64 << 10,   /* rows */
    ROWS_A_WORD = 3,       /* when it is full; one in a hundred is looked for in vain then */
    WORDS_MAX = 1 << 20,   /* 8 MiB, for 3 M records; of 8 M one in thirty is looked for in vain */
    HEADS_SHARE = 16,      /* the filter of heads may be this part of the row cache's size instead */
    WALK_ROWS = 32 << 10,  /* at a time: other work of that thread waits for it */
    WALK_PAGE_ROWS = 1024, /* keys are read ahead by WALK_PAGES after so many */
    WALK_PAGES = 256,
};

struct seen_filter {
    uint64_t word_count, room; /* room: for so many more rows */
    _Atomic uint64_t words[];  /* the checkpoint thread adds to those of `young`, while the loop does */
};
struct seen_walk {
    struct job job;
    struct checkpoint *checkpoint;
    struct checkpoint_view *view;
    enum store_class class;
    struct seen_filter *into;
    struct record_place at; /* where the next part begins: at the first record, also behind the end */
    struct row_key next_key; /* the same among keys */
};

/* ---- the filter ---- */

/* Any key may be a head, for all that is known before the walk. */
static struct seen_filter *filter_make(const struct store *s, const struct seen *n)
{
    uint64_t rows = s->o.checkpoint->ops->rows(s->view, n->class);
    if (s->frozen != NULL) rows += memtable_rows(s->frozen, n->class);
    uint64_t words_max = n->class == STORE_DEDUP ? WORDS_MAX : s->o.cache_bytes_max / HEADS_SHARE / sizeof(uint64_t);
    uint64_t room = rows + (words_max / 8 < ROOM_MIN ? words_max / 8 : ROOM_MIN), words = (rows + room) / ROWS_A_WORD;
    if (words > words_max) words = words_max;
    assert(words > 0);
    struct seen_filter *f = calloc(1, sizeof *f + words * sizeof f->words[0]);
    if (f == NULL) return NULL;
    f->word_count = words;
    f->room = room;
    return f;
}

/* Four bits of a word, and which one that is. */
static uint64_t filter_place(const struct seen_filter *f, uint32_t hash, uint64_t *bits)
{
    uint64_t x = (hash + UINT64_C(1)) * UINT64_C(0x9E3779B97F4A7C15); /* SplitMix64's steps make 64 of the 32 bits */
    x = (x ^ x >> 30) * UINT64_C(0xBF58476D1CE4E5B9);
    x ^= x >> 27;
    *bits = UINT64_C(1) << (x & 63) | UINT64_C(1) << (x >> 6 & 63) | UINT64_C(1) << (x >> 12 & 63) | UINT64_C(1) << (x >> 18 & 63);
    return (x >> 32) * f->word_count >> 32;
}

static void filter_add(struct seen_filter *f, uint32_t hash)
{
    uint64_t bits, word = filter_place(f, hash, &bits);
    atomic_fetch_or_explicit(&f->words[word], bits, memory_order_relaxed);
}

static bool filter_has(const struct seen_filter *f, uint32_t hash)
{
    uint64_t bits, word = filter_place(f, hash, &bits);
    return (atomic_load_explicit(&f->words[word], memory_order_relaxed) & bits) == bits;
}

bool seen_takes(const struct store_row *row)
{
    if (row->class != STORE_DATA) return row->class == STORE_DEDUP;
    struct value v;
    if (stored_row_peek(row->value, &v) < VALUE_HEADER_BYTES) return false;
    return value_may_have_elements(&v);
}

/* ---- on the loop ---- */

struct seen *seen_for(struct store *s, enum store_class class)
{
    return class == STORE_DEDUP ? &s->records : &s->heads;
}

void seen_hint(const struct seen *n, uint32_t hash)
{
    uint64_t bits;
    if (n->whole != NULL) kv_prefetch((const void *)&n->whole->words[filter_place(n->whole, hash, &bits)]);
    if (n->young != NULL) kv_prefetch((const void *)&n->young->words[filter_place(n->young, hash, &bits)]);
}

void seen_add(struct seen *n, uint32_t hash)
{
    struct seen_filter *const filters[] = {n->whole, n->young};
    for (size_t i = 0; i < sizeof filters / sizeof *filters; i++) {
        struct seen_filter *f = filters[i];
        if (f == NULL || (n->class == STORE_DATA && filter_has(f, hash))) continue; /* heads are put again and again */
        if (f->room > 0) f->room--;
        filter_add(f, hash);
    }
}

bool seen_never(const struct seen *n, uint32_t hash)
{
    return n->whole != NULL && !filter_has(n->whole, hash);
}

static void renew(struct store *s, struct seen *n)
{
    if (n->young != NULL || (n->whole != NULL && n->whole->room > 0)) return;
    n->young = filter_make(s, n); /* no memory: at the next cut */
    n->is_cut_durable = false;
}

void seen_cut(struct store *s)
{
    renew(s, &s->records);
    renew(s, &s->heads);
}

void seen_free(struct seen *n)
{
    free(n->whole);
    free(n->young);
    *n = (struct seen){0};
}

/* ---- what the checkpoint holds ---- */

static enum kv_err walk_add(void *context, const struct store_row *row)
{
    if (seen_takes(row)) filter_add(context, memtable_hash(row->class, row->key, row->sub));
    return KV_OK;
}

static enum kv_err keys_look(struct seen_walk *w)
{
    const struct checkpoint_ops *ops = w->checkpoint->ops;
    struct checkpoint_cursor *cursor;
    struct store_row row;
    enum kv_err err = ops->seek(w->view, STORE_DATA, row_key_slice(&w->next_key), &cursor);
    if (err != KV_OK) return err;
    for (uint32_t count = 0; (err = ops->next(cursor, &row)) == KV_OK && count < WALK_ROWS; count++) {
        if (count % WALK_PAGE_ROWS == 0 && ops->read_ahead != NULL)
            ops->read_ahead(w->view, &(struct checkpoint_ahead){STORE_DATA, &row.key, 1, WALK_PAGES});
        if (!MUTANT(filter_misses_stored_heads)) walk_add(w->into, &row);
    }
    row_key_set(&w->next_key, err == KV_OK ? row.key : kv_slice(NULL, 0));
    ops->close(cursor);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

static void walk_run(struct job *j)
{
    struct seen_walk *w = container_of(j, struct seen_walk, job);
    j->err = w->class == STORE_DATA ? keys_look(w)
                                    : records_look(w->checkpoint, w->view, &w->at, WALK_ROWS, walk_add, w->into);
}

static void walk_discard(struct job *j)
{
    struct seen_walk *w = container_of(j, struct seen_walk, job);
    if (w->view != NULL) w->checkpoint->ops->view_close(w->view);
    seen_for(j->store, w->class)->walk = NULL;
    free(w);
}

static void walk_end(struct seen_walk *w)
{
    job_end(&w->job);
    walk_discard(&w->job);
}

/* Each part in a view of its own: one held for long keeps old pages from reuse. What was there at the cut is in all of them, but for what a
 * sweep has taken away. */
static void walk_on(struct seen_walk *w)
{
    enum kv_err err = w->checkpoint->ops->view_open(w->checkpoint, &w->view);
    if (err == KV_OK) job_work_in(&w->job, DISK_LANE_BULK);
    else walk_end(w); /* seen_step() begins it again */
}

static void walk_done(struct job *j)
{
    struct seen_walk *w = container_of(j, struct seen_walk, job);
    struct seen *n = seen_for(j->store, w->class);
    w->checkpoint->ops->view_close(w->view);
    w->view = NULL;
    if (j->err == KV_CORRUPT || j->err == KV_IO) store_poison(j->store, j->err);
    if (j->err == KV_OK && (w->at.key.size > 0 || w->next_key.size > 0)) {
        walk_on(w);
        return;
    }
    if (j->err == KV_OK) {
        free(n->whole);
        n->whole = n->young;
        n->young = NULL;
        n->is_wanted = n->class == STORE_DEDUP;
    }
    walk_end(w);
}

static void walk_begin(struct store *s, struct seen *n)
{
    if (n->young == NULL || !n->is_cut_durable || !n->is_wanted || n->walk != NULL) return;
    struct seen_walk *w = calloc(1, sizeof *w);
    if (w == NULL) return;
    w->job = (struct job){.run = walk_run, .done = walk_done, .discard = walk_discard};
    w->checkpoint = s->o.checkpoint;
    w->class = n->class;
    w->into = n->young;
    n->walk = w;
    job_begin(s, &w->job);
    walk_on(w);
}

void seen_step(struct store *s)
{
    walk_begin(s, &s->records);
    walk_begin(s, &s->heads);
}

void seen_checkpointed(struct store *s)
{
    s->records.is_cut_durable = s->heads.is_cut_durable = true;
    seen_step(s);
}

static void begin(struct store *s, enum store_class class)
{
    struct seen *n = seen_for(s, class);
    *n = (struct seen){.class = class, .is_wanted = class == STORE_DEDUP};
    if (s->o.checkpoint->ops->rows(s->view, class) == 0) n->whole = filter_make(s, n);
    else n->young = filter_make(s, n);
}

void seen_begin(struct store *s)
{
    begin(s, STORE_DEDUP);
    begin(s, STORE_DATA);
    seen_checkpointed(s);
}
