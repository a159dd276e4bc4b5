#include "storage/store/store_cold.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "storage/store/store_impl.h"

/* Cold reads. The checkpoint is a memory map, so reading a page that is not in the page cache stops the thread.
 *
 * Asking the kernel before each read would cost more than the read. Instead the loop looks at its count of major page
 * faults after every few reads. A fault adds its duration to a debt, and each read pays off what handing it to a thread
 * would have cost. So rare faults are tolerated, and frequent or slow ones make the store cold: callers then have
 * threads fetch their rows first, and read them on the loop afterwards. It is warm again when the debt is paid.
 *
 * A fetched row joins the row cache. It is still current if no memtable has it now, and none has been dropped since it
 * was asked for: whatever was written meanwhile would be in one of them.
 *
 * If the machine has memory for the whole file, a cold store also reads it once in order, which costs far less for each
 * page than a fault does. */
enum {
    CHECK_EVERY_READS = 8,
    HAND_OVER_NS = 4000,
    SKIP_NS = 40, /* A lookup that needs no page pays this, so that writes or cache hits alone also end the cold. */
    FAULT_NS_MIN = 100 * 1000,
    DEBT_COLD_NS = 1000 * 1000,
    DEBT_NS_MAX = 20 * 1000 * 1000,
    BATCHES_MAX = 16, /* under way, as many as DISK_LANE_READ has threads */
    BATCH_ROWS_MAX = 16,
    FILE_STEP_BYTES = 1 << 20, /* one at a time, so that a sync of the log waits behind no more */
    FILE_REST_FACTOR = 10,
};
#define FILE_REST_NS_MIN UINT64_C(60000000000)

struct warm_row {
    struct warm_row *next;
    struct store_warm *user; /* It is NULL if nobody waits for the row. */
    enum store_class class;
    size_t key_size, sub_size;
    store_warm_fn *read; /* takes the key as its input; NULL: the row itself is read */
    uint64_t view_changes; /* when it was asked for */
    bool is_fetched, exists;
    struct kv_slice value; /* owned */
    uint8_t bytes[];
};

struct warm_batch {
    struct job job;
    struct checkpoint *checkpoint;
    struct warm_row *rows;
    uint64_t count, faults;
};

static void account(struct cold *c, uint64_t stalled_ns, uint64_t paid_ns)
{
    uint64_t debt_ns = c->debt_ns + stalled_ns;
    debt_ns = debt_ns > paid_ns ? debt_ns - paid_ns : 0;
    c->debt_ns = debt_ns < DEBT_NS_MAX ? debt_ns : DEBT_NS_MAX;
    c->is_cold = c->debt_ns >= (c->is_cold ? 1 : DEBT_COLD_NS);
}

void cold_note_read(struct store *s, size_t bytes, uint32_t steps)
{
    struct cold *c = &s->cold;
    c->reads_unchecked += steps + bytes / CHECKPOINT_PAGE_BYTES * COLD_SEARCH_STEPS;
    if (c->reads_unchecked < (uint64_t)CHECK_EVERY_READS * COLD_SEARCH_STEPS) return;
    uint64_t now_ns = store_now(s), faults = s->o.checkpoint->ops->faults(s->view) - c->loop_faults;
    if (faults > 0 && c->checked_ns != 0) c->fault_ns += (now_ns - c->checked_ns) / faults / 4 - c->fault_ns / 4;
    if (c->fault_ns < FAULT_NS_MIN) c->fault_ns = FAULT_NS_MIN;
    account(c, faults * c->fault_ns, c->is_cold ? 0 : CHECK_EVERY_READS * HAND_OVER_NS);
    c->loop_faults += faults;
    c->checked_ns = now_ns;
    c->reads_unchecked = 0;
}

void cold_note_skipped(struct store *s)
{
    account(&s->cold, 0, SKIP_NS);
}

bool store_is_cold(const struct store *s)
{
    return s->cold.is_cold;
}

void store_expect(struct store *s, enum store_class class, struct kv_range range)
{
    const struct checkpoint_ops *ops = s->o.checkpoint->ops;
    if (s->cold.is_cold && s->view != NULL && ops->read_range_ahead != NULL)
        ops->read_range_ahead(s->view, class, range);
}

/* ---- off the loop ---- */

static struct store_row row_of(const struct warm_row *r)
{
    return (struct store_row){.class = r->class,
                              .key = kv_slice(r->bytes, r->key_size),
                              .sub = kv_slice(r->bytes + r->key_size, r->sub_size),
                              .value = r->value};
}

static void row_fetch(struct warm_row *r, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct store_row row = row_of(r);
    enum kv_err err = ops->get(view, row.class, row.key, row.sub, &row.value);
    r->exists = err == KV_OK;
    if (r->exists) ops->touch(row.value);
    r->is_fetched = err == KV_NOT_FOUND;
    if (!r->exists || stored_row_plain_bytes(row.class, row.value, row.value.size) > ROW_CACHE_VALUE_BYTES_MAX) return;
    struct kv_arena memory = {0};
    r->is_fetched = stored_row_decode(row.class, row.key, &row.value, &memory) && slice_dup(row.value, &r->value);
    kv_arena_free(&memory);
}

static int key_cmp(const void *a, const void *b)
{
    return kv_slice_cmp(*(const struct kv_slice *)a, *(const struct kv_slice *)b);
}

/* Requests the pages of the keys from `r` on together, so that the thread waits for the disk once and not for each. */
static void rows_read_ahead(const struct warm_row *r, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    struct kv_slice keys[BATCH_ROWS_MAX];
    uint32_t count = 0;
    for (; r != nullptr; r = r->next) {
        assert(count < BATCH_ROWS_MAX);
        if (r->read == nullptr && r->class == STORE_DATA) keys[count++] = row_of(r).key;
    }
    if (count < 2) return;
    qsort(keys, count, sizeof *keys, key_cmp);
    ops->read_ahead(view, &(struct checkpoint_ahead){.class = STORE_DATA, .keys = keys, .key_count = count});
}

/* Reading ahead begins only after a fault, which account() must see to keep the store cold. Errors are left to the
 * read on the loop, which meets them again. */
static void batch_run(struct job *j)
{
    struct warm_batch *b = container_of(j, struct warm_batch, job);
    const struct checkpoint_ops *ops = b->checkpoint->ops;
    struct checkpoint_view *view;
    if (ops->view_open(b->checkpoint, &view) != KV_OK) return;
    uint64_t faults_before = ops->faults(view);
    bool may_read_ahead = ops->read_ahead != nullptr;
    for (struct warm_row *r = b->rows; r != NULL; r = r->next) {
        if (r->read != NULL) r->read(row_of(r).key, ops, view);
        else row_fetch(r, ops, view);
        if (!may_read_ahead || r->next == nullptr || ops->faults(view) == faults_before) continue;
        rows_read_ahead(r->next, ops, view);
        may_read_ahead = false;
    }
    b->faults = ops->faults(view) - faults_before;
    ops->view_close(view);
}

/* ---- on the loop ---- */

static void rows_free(struct warm_row *r)
{
    for (struct warm_row *next; r != NULL; r = next) {
        next = r->next;
        slice_free(&r->value);
        free(r);
    }
}

static void batch_discard(struct job *j)
{
    struct warm_batch *b = container_of(j, struct warm_batch, job);
    rows_free(b->rows);
    free(b);
}

static void batch_done(struct job *j)
{
    struct warm_batch *b = container_of(j, struct warm_batch, job);
    struct store *s = j->store;
    job_end(j);
    s->cold.batches--;
    cold_step(s);
    account(&s->cold, b->faults * s->cold.fault_ns, b->count * HAND_OVER_NS);
    for (const struct warm_row *r = b->rows; r != NULL; r = r->next) {
        struct store_row row = row_of(r);
        bool is_current = r->view_changes == s->view_changes || MUTANT(cache_takes_outdated_fetch);
        if (!r->is_fetched || !is_current || !cache_offer(s, &row, r->exists)) continue;
        s->stats.cache_misses++;
        if (r->exists && r->class == STORE_DATA) cache_fill_fetched(s);
    }
    for (struct warm_row *r = b->rows; r != NULL; r = r->next)
        if (r->user != nullptr && --r->user->pending == 0) r->user->done(r->user);
    batch_discard(j);
}

struct file_ahead {
    struct job job;
    struct checkpoint *checkpoint;
    uint64_t offset, file_bytes_max, started_ns;
    bool has_more;
};

static void file_ahead_run(struct job *j)
{
    struct file_ahead *a = container_of(j, struct file_ahead, job);
    const struct checkpoint_ops *ops = a->checkpoint->ops;
    struct checkpoint_view *view;
    if (ops->view_open(a->checkpoint, &view) != KV_OK) return;
    a->has_more = ops->read_file_ahead(view, a->offset, FILE_STEP_BYTES, a->file_bytes_max);
    ops->view_close(view);
}

static void file_ahead_discard(struct job *j)
{
    free(container_of(j, struct file_ahead, job));
}

static void file_ahead_done(struct job *j)
{
    struct file_ahead *a = container_of(j, struct file_ahead, job);
    struct store *s = j->store;
    if (a->has_more && !s->poisoned) {
        a->has_more = false;
        a->offset += FILE_STEP_BYTES;
        job_work_in(j, DISK_LANE_READ);
        return;
    }
    s->cold.file_ahead_ns = store_now(s) + FILE_REST_NS_MIN + (store_now(s) - a->started_ns) * FILE_REST_FACTOR;
    job_end(j);
    file_ahead_discard(j);
}

static void file_ahead_begin(struct store *s)
{
    if (s->o.spare_bytes == NULL || s->o.checkpoint->ops->read_file_ahead == NULL || s->poisoned) return;
    struct file_ahead *a = store_now(s) < s->cold.file_ahead_ns ? NULL : malloc(sizeof *a);
    if (a == NULL) return;
    *a = (struct file_ahead){.job = {.run = file_ahead_run, .done = file_ahead_done, .discard = file_ahead_discard},
                             .checkpoint = s->o.checkpoint,
                             .file_bytes_max = s->o.spare_bytes(),
                             .started_ns = store_now(s)};
    s->cold.file_ahead_ns = UINT64_MAX;
    job_begin(s, &a->job);
    job_work_in(&a->job, DISK_LANE_READ);
}

void cold_step(struct store *s)
{
    struct cold *c = &s->cold;
    if (c->is_cold) file_ahead_begin(s);
    c->checked_ns = 0; /* the loop may sleep before the next check */
    while (c->waiting_count > 0 && c->batches < BATCHES_MAX) {
        struct warm_batch *b = malloc(sizeof *b);
        if (b == NULL) return;
        *b = (struct warm_batch){.job = {.run = batch_run, .done = batch_done, .discard = batch_discard},
                                 .checkpoint = s->o.checkpoint,
                                 .rows = c->waiting};
        uint32_t share = 1 + (c->waiting_count - 1) / BATCHES_MAX;
        if (share > BATCH_ROWS_MAX) share = BATCH_ROWS_MAX;
        struct warm_row *last = c->waiting;
        for (uint32_t i = 1; i < share; i++) last = last->next;
        c->waiting = last->next;
        c->waiting_count -= share;
        last->next = NULL;
        b->count = share;
        c->batches++;
        job_begin(s, &b->job);
        job_work_in(&b->job, DISK_LANE_READ);
    }
}

static void enqueue(struct store *s, struct store_warm *w, const struct store_row *row, store_warm_fn *read)
{
    struct cold *c = &s->cold;
    struct warm_row *r = malloc(sizeof *r + row->key.size + row->sub.size);
    if (r == NULL) return; /* it is read on the loop */
    *r = (struct warm_row){.user = w,
                           .class = row->class,
                           .key_size = row->key.size,
                           .sub_size = row->sub.size,
                           .read = read,
                           .view_changes = s->view_changes};
    memcpy(r->bytes, row->key.data, row->key.size);
    if (row->sub.size > 0) memcpy(r->bytes + row->key.size, row->sub.data, row->sub.size);
    if (c->waiting_count++ == 0) c->waiting = r;
    else c->waiting_last->next = r;
    c->waiting_last = r;
    if (w != nullptr) w->pending++;
    s->stats.cold_reads++;
}

void store_warm_row(struct store *s, struct store_warm *w, const struct store_row *row)
{
    struct store_row known = *row;
    if (store_peek(s, &known) == KV_BUSY) enqueue(s, w, row, NULL);
    else cold_note_skipped(s);
}

void store_warm_ahead(struct store *s, const struct kv_slice *keys, uint32_t count)
{
    bool is_first = true;
    for (uint32_t i = 0; i < count && s->cold.waiting_count < STORE_AHEAD_WAITING_MAX; i++) {
        struct store_row row = {.class = STORE_DATA, .key = keys[i]};
        if (store_peek(s, &row) != KV_BUSY) continue;
        if (!is_first) enqueue(s, nullptr, &row, nullptr);
        is_first = false;
    }
}

void store_warm_run(struct store *s, struct store_warm *w, store_warm_fn *read, struct kv_slice input)
{
    enqueue(s, w, &(struct store_row){.key = input}, read);
}

void cold_free(struct cold *c)
{
    rows_free(c->waiting);
}
