#include "server/keys/eviction/victims.h"

#include <stdlib.h>

#include "client/base/mutant.h"
#include "client/wire/eviction.h"
#include "server/commands/collection/element_shape.h"
#include "server/commands/evict.h"
#include "server/keys/eviction/growth.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rest.h"
#include "server/txn/locks/locks.h"
#include "storage/checkpoint/deadlines.h"

enum {
    SAMPLE_WORTHS = 128,
    KEYS_PER_VICTIM = 6,
    PAGE_ROWS_MIN = 256,
    PAGE_ROWS_MAX = 4096,
    PAGE_BYTES_MAX = 1 << 20,
    ENTRY_KEYS_MAX = 2048,
    ENTRY_BYTES = 512 << 10, /* an entry ends with the key that passes this */
    CANDIDATES_MAX = 2 * ENTRY_KEYS_MAX + PAGE_ROWS_MAX,
    FRESH_MS = 1000,
};
static const double unknown_worth_max = 1e-10; /* below that of any key whose use is known */

struct candidate {
    double worth;
    uint16_t size;
    uint8_t key[]; /* encoded */
};

struct page {
    struct store_scan io;
    struct worker_job job;
    struct victims *owner; /* NULL: it has ended */
    struct kv_key from, to;
    bool is_first; /* It begins a sweep. */
};

struct victims {
    struct worker *w;
    const struct recency *recency;
    enum kv_eviction policy;
    uint32_t group, version_epoch;
    uint64_t life;
    uint64_t keys;
    uint64_t index;  /* of its last entry */
    uint32_t demand; /* candidates that the next entry may need */

    struct page *page; /* being read */
    struct kv_key next; /* The sweep goes on at this row. If it is empty, a new sweep begins. */
    bool is_by_deadline;
    /* The index keeps the deadlines of evicted keys until the next checkpoint. They are mostly the earliest, so for a
     * while after a sweep of all deadlines, the next ones begin at the first that was still in use. */
    uint64_t floor_ms, next_floor_ms, floor_until_ns;
    uint64_t paged_ns;
    double sample[SAMPLE_WORTHS], bar;
    uint32_t sample_count;
    struct candidate **candidates; /* the last is worth least */
    uint32_t count;
};

struct victims *victims_create(struct group *g, const struct recency *recency, enum kv_eviction policy)
{
    assert(policy != KV_EVICTION_NONE);
    struct victims *v = malloc(sizeof *v);
    if (v == NULL) return NULL;
    *v = (struct victims){.w = g->w,
                          .recency = recency,
                          .policy = policy,
                          .group = g->id,
                          .version_epoch = descriptor_version_epoch(&g->descriptor),
                          .life = g->life};
    return v;
}

static void drop_candidates(struct victims *v)
{
    while (v->count > 0) free(v->candidates[--v->count]);
}

void victims_destroy(struct victims *v)
{
    if (v == NULL) return;
    if (v->page != NULL) v->page->owner = NULL;
    drop_candidates(v);
    free(v->candidates);
    free(v);
}

bool victims_are_of(const struct victims *v, const struct group *g)
{
    return v->life == g->life && v->version_epoch == descriptor_version_epoch(&g->descriptor);
}

double victims_worth(const struct victims *v)
{
    return worker_event_now_ns(v->w) - v->paged_ns < KV_MS(2 * FRESH_MS) ? v->bar : 0;
}

bool victims_are_ready(const struct victims *v)
{
    return v->count > 0 && victims_worth(v) > 0;
}

bool victims_are_looking(const struct victims *v)
{
    return v->page != NULL;
}

bool victims_are_evicting(const struct victims *v)
{
    const struct group *g = worker_group(v->w, v->group);
    return g != NULL && g->applied < v->index;
}

static double random_fraction(struct worker *w)
{
    return (double)(worker_random(w) >> 11) / (double)(UINT64_C(1) << 53);
}

/* A hash also ends with its last field, but that is no deadline of the key. */
static bool has_own_deadline(const struct victims *v, struct kv_slice key, const struct value *header)
{
    struct kv_slice row;
    struct value whole;
    if (header->expire_ms == 0 || !value_has_field_deadlines(header)) return header->expire_ms != 0;
    return store_get(v->w->store, STORE_DATA, key, kv_slice(NULL, 0), &row) == KV_OK &&
           value_read(key, row, &whole) == KV_OK && value_own_expire_ms(&whole) != 0;
}

/* 0: the policy spares it. Keys that this node has not seen in use go first, in the order of their last writes. */
static double worth_of(const struct victims *v, const struct group *g, struct kv_slice key, struct kv_slice row)
{
    struct value value;
    if (row.size < VALUE_HEADER_BYTES) return 0;
    value_peek(row, &value);
    bool is_placeholder = (value.flags & VALUE_FLAG_PLACEHOLDER) != 0;
    bool needs_deadline = kv_eviction_needs_deadline(v->policy);
    if (is_placeholder && (value.type != VALUE_STRING || needs_deadline)) return 0;
    if (needs_deadline && !has_own_deadline(v, key, &value) && !MUTANT(eviction_ignores_deadline)) return 0;
    if (v->policy == KV_EVICTION_TTL) {
        uint64_t now_ms = worker_event_wall_ms(v->w);
        return 1 + (value.expire_ms > now_ms ? (double)(value.expire_ms - now_ms) : 0);
    }
    double worth = recency_worth(v->recency, key, (uint32_t)(worker_event_now_ns(v->w) / KV_MS(1)));
    if (worth > 0) return worth;
    double index = (double)value.version_index, order = index / (index + (double)g->applied + 1);
    return unknown_worth_max * (1 + (value.version_epoch == v->version_epoch) + order) / 3;
}

/* ---- the sweep ---- */

static int worth_cmp(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static int candidate_cmp(const void *a, const void *b)
{
    return worth_cmp(&(*(struct candidate *const *)b)->worth, &(*(struct candidate *const *)a)->worth);
}

/* A sweep replaces about every value once. */
static void worth_sample(struct victims *v, double worth, uint64_t population)
{
    uint64_t at = v->sample_count;
    if (at < SAMPLE_WORTHS) v->sample_count++;
    else at = worker_random(v->w) % (population > SAMPLE_WORTHS ? population : SAMPLE_WORTHS);
    if (at < SAMPLE_WORTHS) v->sample[at] = worth;
}

static void candidate_add(struct victims *v, struct kv_slice key, double worth)
{
    struct candidate *c = v->count < CANDIDATES_MAX ? malloc(sizeof *c + key.size) : NULL;
    if (c == NULL) return;
    c->worth = worth;
    c->size = (uint16_t)key.size;
    memcpy(c->key, key.data, key.size);
    v->candidates[v->count++] = c;
}

/* Replaces a row of the index of deadlines by the header of its key. Returns false if the deadline is outdated, or is
 * not that of a key of this partition. */
static bool follow_deadline(struct victims *v, const struct group *g, struct store_row *row)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct deadline d;
    struct value value;
    size_t row_bytes;
    if (!deadline_read(row, &d) || !d.is_key || !kv_range_has(range, d.key)) return false;
    row->key = d.key;
    if (store_get_header(v->w->store, d.key, &row->value, &row_bytes) != KV_OK) return false;
    value_peek(row->value, &value);
    if (value.expire_ms != d.remove_ms) return false;
    if (d.remove_ms < v->next_floor_ms) v->next_floor_ms = d.remove_ms;
    return true;
}

static void advance(struct victims *v, const struct store_scan *io)
{
    v->next.size = 0;
    if (!io->more || io->row_count == 0) {
        v->floor_ms = v->next_floor_ms;
        return;
    }
    struct kv_slice last = io->rows[io->row_count - 1].key; /* is read again, as a key may have the maximum size */
    memcpy(v->next.bytes, last.data, last.size);
    v->next.size = (uint16_t)last.size;
}

static void take_page(struct victims *v, const struct group *g, struct page *p, double *worths)
{
    struct store_scan *io = &p->io;
    bool is_whole = !io->more && p->is_first;
    uint64_t now_ns = worker_event_now_ns(v->w), seen = 0;
    if (is_whole || now_ns - v->paged_ns >= KV_MS(FRESH_MS)) drop_candidates(v);
    if (is_whole) v->sample_count = 0;
    v->paged_ns = now_ns;
    for (uint32_t i = 0; i < io->row_count; i++) {
        struct store_row row = io->rows[i];
        worths[i] = !v->is_by_deadline || follow_deadline(v, g, &row) ? worth_of(v, g, row.key, row.value) : 0;
        if (worths[i] > 0) worth_sample(v, worths[i], is_whole ? ++seen : v->keys);
        store_rows_release(v->w->store);
    }
    qsort(v->sample, v->sample_count, sizeof *v->sample, worth_cmp);
    v->bar = v->sample_count == 0 ? 0 : v->sample[v->sample_count / KEYS_PER_VICTIM];
    for (uint32_t i = 0; i < io->row_count; i++) {
        struct deadline d = {.key = io->rows[i].key};
        if (worths[i] > 0 && worths[i] <= v->bar && (!v->is_by_deadline || deadline_read(&io->rows[i], &d)))
            candidate_add(v, d.key, worths[i]);
    }
    qsort(v->candidates, v->count, sizeof(struct candidate *), candidate_cmp);
    advance(v, io);
}

static void page_discard(struct worker_job *job)
{
    struct page *p = container_of(job, struct page, job);
    if (p->owner != NULL) p->owner->page = NULL;
    store_scan_free(&p->io);
    free(p);
}

static void paged(struct store_scan *io, enum kv_err err)
{
    struct page *p = container_of(io, struct page, io);
    struct victims *v = p->owner;
    struct group *g = v == NULL || err != KV_OK || v->w->stopping ? NULL : worker_group(v->w, v->group);
    double *worths = g != NULL && victims_are_of(v, g) ? malloc((io->row_count + 1) * sizeof *worths) : NULL;
    bool goes_on = worths != NULL && io->more; /* a new sweep waits for the next round */
    if (worths != NULL) {
        worker_clock_forget(v->w);
        take_page(v, g, p, worths);
        worker_turn(v->w);
    }
    if (v != nullptr && err != KV_OK) v->next.size = 0;
    free(worths);
    worker_job_end(&p->job);
    page_discard(&p->job);
    if (goes_on) victims_look(v, g, v->keys);
}

/* The index has the deadlines of all partitions, and each costs a lookup. So it pays only if it is much shorter. */
static struct kv_range begin_sweep(struct victims *v, const struct group *g, struct page *p)
{
    constexpr uint64_t KEYS_PER_DEADLINE = 4;
    const struct store *store = v->w->store;
    v->is_by_deadline = kv_eviction_needs_deadline(v->policy) &&
                        store_deadline_count(store) <= store_tally(store, g->id).keys / KEYS_PER_DEADLINE;
    if (v->floor_ms == UINT64_MAX || worker_event_now_ns(v->w) >= v->floor_until_ns) {
        v->floor_ms = 0;
        v->floor_until_ns = worker_event_now_ns(v->w) + KV_MS(FRESH_MS);
    }
    v->next_floor_ms = UINT64_MAX;
    p->from = g->descriptor.from;
    if (v->is_by_deadline) return deadline_range(v->floor_ms, p->from.bytes);
    return (struct kv_range){kv_key_slice(&p->from), kv_key_slice(&p->to)};
}

static struct kv_range next_range(struct victims *v, const struct group *g, struct page *p)
{
    p->to = g->descriptor.to;
    p->is_first = v->next.size == 0;
    if (p->is_first) return begin_sweep(v, g, p);
    struct kv_slice to = v->is_by_deadline ? deadline_range(0, p->from.bytes).to : kv_key_slice(&p->to);
    p->from = v->next;
    return (struct kv_range){kv_key_slice(&p->from), to};
}

void victims_look(struct victims *v, struct group *g, uint64_t keys)
{
    v->keys = keys;
    bool is_fresh = worker_event_now_ns(v->w) - v->paged_ns < KV_MS(FRESH_MS);
    if (v->page != NULL || (is_fresh && v->count > 2 * v->demand)) return;
    if (v->candidates == NULL) v->candidates = malloc(CANDIDATES_MAX * sizeof(struct candidate *));
    struct page *p = v->candidates == NULL ? NULL : malloc(sizeof *p);
    if (p == NULL) return;
    uint32_t rows = PAGE_ROWS_MIN + 2 * KEYS_PER_VICTIM * v->demand;
    *p = (struct page){.job.discard = page_discard, .owner = v};
    struct kv_range range = next_range(v, g, p);
    if (v->is_by_deadline) rows *= KEYS_PER_VICTIM; /* Many of its rows are outdated, or of other partitions. */
    p->io = (struct store_scan){.done = paged,
                                .class = v->is_by_deadline ? STORE_INDEX : STORE_DATA,
                                .range = range,
                                .rows_max = rows < PAGE_ROWS_MAX ? rows : PAGE_ROWS_MAX,
                                .bytes_max = PAGE_BYTES_MAX,
                                .keys_only = !v->is_by_deadline};
    v->page = p;
    worker_job_begin(v->w, &p->job);
    store_scan(v->w->store, &p->io);
}

/* ---- evicting ---- */

struct entry {
    struct kv_arena memory;
    struct kv_slice *args;
    uint32_t keys;
    size_t key_bytes;
};

/* Puts the key behind the entry's last, and returns its size. 0: it is gone, locked or has been used since. */
static uint64_t name_candidate(struct victims *v, struct group *g, const struct candidate *c, struct entry *e)
{
    struct kv_slice key = kv_slice(c->key, c->size), row;
    struct value value;
    size_t row_bytes;
    if (!g->is_unlocked && locks_find(g, key) != NULL) return 0;
    if (store_get_header(v->w->store, key, &row, &row_bytes) != KV_OK) return 0;
    double worth = worth_of(v, g, key, row);
    if (worth == 0 || (worth > c->worth && worth > v->bar) || value_read(key, row, &value) != KV_OK) return 0;
    uint8_t version[EVICT_VERSION_BYTES];
    evict_version_put(&value, version);
    struct kv_slice *pair = e->args + 2 * (size_t)e->keys;
    pair[0] = kv_arena_copy(&e->memory, value_user_key(g->rule.kind, key, &value));
    pair[1] = kv_arena_copy(&e->memory, kv_slice(version, sizeof version));
    if (pair[0].data == NULL || pair[1].data == NULL) return 0;
    uint64_t bytes = head_has_rows(&value) ? growth_key_bytes(g, pair[0]) : 0;
    return bytes > key.size + row_bytes ? bytes : key.size + row_bytes;
}

void victims_evict(struct victims *v, struct group *g, double bytes)
{
    if (g->applied < v->index || v->count == 0) return;
    struct entry e = {.args = calloc(2 * (size_t)v->count, sizeof *e.args)};
    if (e.args == NULL) return;
    uint32_t before = v->count;
    while (bytes > 0 && v->count > 0 && e.keys < ENTRY_KEYS_MAX && e.key_bytes < ENTRY_BYTES) {
        double size = (double)name_candidate(v, g, v->candidates[v->count - 1], &e);
        if (size > bytes && random_fraction(v->w) * size > bytes) break;
        free(v->candidates[--v->count]);
        store_rows_release(v->w->store);
        if (size > 0) e.key_bytes += e.args[2 * (size_t)e.keys++].size;
        bytes -= size;
    }
    v->demand = (before - v->count) * (v->count == 0 && bytes > 0 ? 2 : 1);
    if (v->demand > ENTRY_KEYS_MAX) v->demand = ENTRY_KEYS_MAX;
    if (e.keys > 0) {
        rest_wake(g);
        (void)group_propose_own(g, &(struct command){.op = KV_OP_KVEVICT, .args = e.args, .arg_count = 2 * e.keys},
                                &v->index);
    }
    kv_arena_free(&e.memory);
    free(e.args);
}
