#include <stdatomic.h>
#include <stdlib.h>

#include "client/base/prefetch.h"
#include "storage/store/store_impl.h"
#include "storage/store/store_sweep.h"

/* Which idempotency records there may be. Before an entry is applied its record is looked for, and hardly ever is there one: nearly
 * all requests come for the first time. To find that out in the checkpoint costs more than all else of a small write, as each lies at
 * another key. So a Bloom filter says of most that they are nowhere. The bits of a record are all in one word (Putze, Sanders, Singler:
 * Cache-, Hash- and Space-Efficient Bloom Filters, 2007, section 3), which store_hint() fetches.
 *
 * (1) `whole` has every record that may be found, and others that are gone by now.
 * (2) So it fills up. Then `young` begins at the cut of a checkpoint, and gets all records from there on. Once that checkpoint is
 *     durable the records in it are added, some at a time; then it takes over. So it does behind a start, when the tables are empty.
 * While none is whole, tables and checkpoint are asked. */
enum { ROOM_MIN = 64 << 10, /* records */
       RECORDS_A_WORD = 3,  /* when it is full; one in a hundred is looked for in vain then */
       WORDS_MAX = 1 << 20, /* 8 MiB, for 3 M records; of 8 M one in thirty is looked for in vain */
       WALK_RECORDS = 32 << 10 /* at a time: other work of that thread waits for it */ };

struct seen_filter {
    uint64_t word_count, room; /* room: for so many more records */
    _Atomic uint64_t words[];  /* the checkpoint thread adds to those of `young`, while the loop does */
};
struct seen_walk {
    struct job job;
    struct checkpoint *checkpoint;
    struct checkpoint_view *view;
    struct seen_filter *into;
    struct record_place at; /* where the next part begins: at the first record, also behind the end */
};

/* ---- the filter ---- */

static struct seen_filter *filter_make(uint64_t records)
{
    uint64_t room = records + ROOM_MIN, words = (records + room) / RECORDS_A_WORD;
    if (words > WORDS_MAX) words = WORDS_MAX;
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

/* ---- on the loop ---- */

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
        if (f == NULL) continue;
        if (f->room > 0) f->room--;
        filter_add(f, hash);
    }
}

bool seen_never(const struct seen *n, uint32_t hash)
{
    if (n->whole == NULL) return false;
    uint64_t bits, word = filter_place(n->whole, hash, &bits);
    return (atomic_load_explicit(&n->whole->words[word], memory_order_relaxed) & bits) != bits;
}

void seen_cut(struct store *s, uint64_t records_frozen)
{
    struct seen *n = &s->seen;
    if (n->young != NULL || (n->whole != NULL && n->whole->room > 0)) return;
    uint64_t records = s->o.checkpoint->ops->rows(s->view, STORE_DEDUP) + records_frozen;
    n->young = filter_make(records); /* no memory: at the next cut */
}

void seen_free(struct seen *n)
{
    free(n->whole);
    free(n->young);
    *n = (struct seen){0};
}

/* ---- what the checkpoint holds ---- */

static enum kv_err walk_add(void *context, const struct store_row *record)
{
    filter_add(context, memtable_hash(STORE_DEDUP, record->key, record->sub));
    return KV_OK;
}

static void walk_run(struct job *j)
{
    struct seen_walk *w = container_of(j, struct seen_walk, job);
    j->err = records_look(w->checkpoint, w->view, &w->at, WALK_RECORDS, walk_add, w->into);
}

static void walk_discard(struct job *j)
{
    struct seen_walk *w = container_of(j, struct seen_walk, job);
    if (w->view != NULL) w->checkpoint->ops->view_close(w->view);
    j->store->seen.walk = NULL;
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
    else walk_end(w); /* the next checkpoint begins it again */
}

static void walk_done(struct job *j)
{
    struct seen_walk *w = container_of(j, struct seen_walk, job);
    struct seen *n = &j->store->seen;
    w->checkpoint->ops->view_close(w->view);
    w->view = NULL;
    if (j->err == KV_CORRUPT || j->err == KV_IO) store_poison(j->store, j->err);
    if (j->err == KV_OK && w->at.key.size > 0) {
        walk_on(w);
        return;
    }
    if (j->err == KV_OK) {
        free(n->whole);
        n->whole = n->young;
        n->young = NULL;
    }
    walk_end(w);
}

void seen_checkpointed(struct store *s)
{
    struct seen *n = &s->seen;
    if (n->young == NULL || n->walk != NULL) return;
    struct seen_walk *w = calloc(1, sizeof *w);
    if (w == NULL) return;
    w->job = (struct job){.run = walk_run, .done = walk_done, .discard = walk_discard};
    w->checkpoint = s->o.checkpoint;
    w->into = n->young;
    n->walk = w;
    job_begin(s, &w->job);
    walk_on(w);
}

void seen_begin(struct store *s)
{
    uint64_t records = s->o.checkpoint->ops->rows(s->view, STORE_DEDUP);
    struct seen_filter *f = filter_make(records);
    if (records == 0) {
        s->seen.whole = f;
    } else {
        s->seen.young = f;
        seen_checkpointed(s);
    }
}
