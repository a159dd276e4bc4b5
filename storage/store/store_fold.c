#include "storage/store/store_fold.h"

#include <assert.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "storage/store/fold_rows.h"
#include "storage/store/store_impl.h"
#include "storage/store/store_sweep.h"

/* A checkpoint, called a fold:
 *
 *   cut      at one instant for all groups: the active table is frozen, marks are copied
 *   barrier  until every entry applied so far is durable in this node's own log (R8)
 *   running  on the checkpoint thread: swept records, then group by group deleted ranges, rows in
 *            key order, and the mark. LMDB holds the dirty pages of a transaction in memory, and
 *            a table of random keys touches nearly every page; so large tables take several
 *            transactions, each with all of one or more groups. A crash in between leaves some
 *            groups further on than others, as replay knows them anyway
 *   retry    no space: the frozen table stays, and so does everything it shadows. Each group then has
 *            a transaction of its own, and one that fails holds up no other. If the shortage lasts,
 *            the active table is merged in and the fold is cut again, so that deletions cancel its rows
 *
 * and back on the loop: the view is renewed, only then the table dropped (R6). Its
 * memory is given back off the loop, as unmapping takes milliseconds. */
enum fold_state { FOLD_CUT,
                  FOLD_BARRIER,
                  FOLD_RUNNING,
                  FOLD_RETRY };
enum { FOLD_STEP_ROWS = 4096 };
#define FOLD_RENEW_NS UINT64_C(20000000)
#define FOLD_RETRY_NS UINT64_C(1000000000)
#define FOLD_TRIM_NS  UINT64_C(5000000000)

struct fold {
    struct job job;
    enum fold_state state;
    struct checkpoint *checkpoint;
    struct indexer indexer;
    const struct memtable *table; /* the store's frozen one; NULL: only marks */
    struct fold_part {
        struct kv_slice from;        /* in `bytes`; rows up to the next part's are of this group, if of any */
        struct kv_slice to;          /* likewise, the end of its range */
        struct checkpoint_mark mark; /* its descriptor too */
        struct tally_cut tally;
        bool is_heavy;               /* budget_is_heavy() */
    } * parts;                       /* of groups that changed, by `from` */
    uint32_t part_count, format;
    uint8_t *bytes;
    bool is_whole; /* parts may not be told apart: one transaction */
    bool is_short; /* an attempt before has found no room */
    uint64_t floor_bytes; /* space_floor_bytes() */
    struct sweep sweep;
    struct kv_buf floors; /* The records below these floors were released after they had reached the memtable. */
    struct store_wait *waiters;
    struct log_append barrier;
    uint64_t started_ns, renewed_ns, rows;
    uint64_t rows_passed;   /* by this attempt, those of deleted ranges too */
    _Atomic uint32_t steps; /* of FOLD_STEP_ROWS, by the attempt that came furthest; the loop reads it meanwhile */
};

/* Off the loop */

static struct kv_slice later(struct kv_slice a, struct kv_slice b)
{
    return kv_slice_cmp(a, b) >= 0 ? a : b;
}

/* Of ends, of which an empty one is the latest. */
static struct kv_slice earlier_end(struct kv_slice a, struct kv_slice b)
{
    if (a.size == 0 || b.size == 0) return a.size == 0 ? b : a;
    return kv_slice_cmp(a, b) <= 0 ? a : b;
}

static bool is_out_of_room(enum kv_err err)
{
    return err == KV_NO_SPACE || err == KV_MAP_FULL;
}

/* An earlier attempt has committed the row. To write it again would take room. */
static bool is_written(struct fold *f, const struct store_row *row)
{
    return f->is_short && row->class != STORE_DEDUP && indexer_has(&f->indexer, row);
}

static bool rows_are_before(const struct fold_rows *rows, struct kv_slice end)
{
    return rows->valid && (end.size == 0 || kv_slice_cmp(rows->row.key, end) < 0);
}

static void row_passed(struct fold *f)
{
    if (++f->rows_passed % FOLD_STEP_ROWS == 0 && f->rows_passed / FOLD_STEP_ROWS > f->steps) f->steps++;
}

/* In steps, all in the open transaction. Millions of rows take seconds, which must not look like a hung disk. */
static enum kv_err fold_range(struct fold *f, enum store_class class, struct kv_range range)
{
    struct checkpoint *c = f->checkpoint;
    while (class != STORE_DEDUP) {
        struct store_row row;
        struct row_key end;
        uint32_t count = 0;
        enum kv_err err = c->ops->find(c, class, range.from, CHECKPOINT_AT_OR_AFTER, &row);
        for (; err == KV_OK && kv_range_has(range, row.key) && count < FOLD_STEP_ROWS; count++) {
            row_passed(f);
            err = c->ops->find(c, class, row.key, CHECKPOINT_AFTER, &row);
        }
        if (err != KV_OK && err != KV_NOT_FOUND) return err;
        if (count == 0) return KV_OK;
        if (err == KV_NOT_FOUND || !kv_range_has(range, row.key)) break;
        row_key_set(&end, row.key);
        err = indexer_delete_range(&f->indexer, class, (struct kv_range){range.from, row_key_slice(&end)});
        if (err != KV_OK) return err;
    }
    return indexer_delete_range(&f->indexer, class, range);
}

static enum kv_err fold_class(struct fold *f, enum store_class class, struct kv_range part, struct fold_rows *rows)
{
    struct memtable_cursor at = memtable_ranges_seek(f->table, class, part.from);
    for (struct kv_range r; memtable_ranges_next(&at, &r);) { /* beneath the rows: those are newer */
        r = (struct kv_range){later(r.from, part.from), earlier_end(r.to, part.to)};
        if (r.to.size != 0 && kv_slice_cmp(r.from, r.to) >= 0) break;
        enum kv_err err = fold_range(f, class, r);
        if (err != KV_OK) return err;
    }
    for (; rows_are_before(rows, part.to); fold_rows_next(rows)) {
        row_passed(f);
        if (!rows->deleted && is_written(f, &rows->row)) continue;
        if (!rows->deleted && class == STORE_DEDUP && sessions_have_released(kv_buf_slice(&f->floors), rows->row.sub))
            continue;
        enum kv_err err = rows->deleted ? indexer_del(&f->indexer, &rows->row) : indexer_put(&f->indexer, &rows->row);
        if (err != KV_OK) return err;
        f->rows++;
    }
    return KV_OK;
}

static enum kv_err fold_commit(struct fold *f)
{
    struct checkpoint *c = f->checkpoint;
    enum kv_err err = KV_OK;
    if (f->floor_bytes > 0 && c->ops->floor_check != NULL) err = c->ops->floor_check(c, f->floor_bytes);
    return err == KV_OK ? indexer_commit(&f->indexer) : err;
}

/* A mark and all rows of its group stand in one transaction; so do all of a fold that is whole. */
static enum kv_err fold_parts(struct fold *f, struct fold_rows *rows)
{
    struct checkpoint *c = f->checkpoint;
    const struct checkpoint_mark *ap_mark = NULL;
    enum kv_err skipped = KV_OK; /* why some part did not commit */
    for (uint32_t i = 0; i == 0 || i < f->part_count; i++) {
        bool last = i + 1 >= f->part_count;
        struct kv_range part = {i == 0 ? kv_slice(NULL, 0) : f->parts[i].from,
                                last ? kv_slice(NULL, 0) : f->parts[i + 1].from};
        /* A part that ends at the empty key holds nothing, but as a kv_range it would be unbounded. Parts must not
         * overlap: a later one would repeat range deletes over the newer rows that an earlier one wrote. */
        bool is_empty = !last && part.to.size == 0 && !MUTANT(range_delete_repeated);
        enum kv_err err = KV_OK;
        for (int k = 0; k < STORE_CLASSES && err == KV_OK && f->table != NULL && !is_empty; k++)
            err = fold_class(f, (enum store_class)k, part, &rows[k]);
        if (i < f->part_count && f->parts[i].mark.group == STORE_GROUP_AP) ap_mark = &f->parts[i].mark;
        else if (err == KV_OK && i < f->part_count) err = c->ops->mark(c, &f->parts[i].mark);
        bool is_full = !last && err == KV_OK && (f->parts[i + 1].is_heavy || c->ops->is_large(c));
        bool ends = !f->is_whole && (last ? skipped != KV_OK : f->is_short || is_full);
        if (err == KV_OK && ends) err = fold_commit(f);
        if (is_out_of_room(err) && f->is_short && ends) {
            c->ops->abort(c);
            for (int k = 0; k < STORE_CLASSES && !is_empty; k++)
                while (rows_are_before(&rows[k], part.to)) fold_rows_next(&rows[k]);
            skipped = err;
            err = KV_OK;
        }
        if (err == KV_OK && ends) err = indexer_begin(&f->indexer, c);
        if (err == KV_OK && ends) err = c->ops->format_raise(c, f->format);
        if (err != KV_OK) return err;
    }
    if (skipped != KV_OK) return skipped;
    return ap_mark == NULL ? KV_OK : c->ops->mark(c, ap_mark);
}

static void fold_count(struct fold *f)
{
    struct checkpoint *c = f->checkpoint;
    struct checkpoint_view *view = NULL;
    for (struct fold_part *p = f->parts; p < f->parts + f->part_count; p++) {
        if (!p->tally.is_wanted) continue;
        if (view == NULL && c->ops->view_open(c, &view) != KV_OK) return;
        p->tally.is_counted = index_tally(c, view, (struct kv_range){p->from, p->to}, &p->tally.counted);
    }
    c->ops->view_close(view);
}

static void fold_run(struct job *j)
{
    struct fold *f = container_of(j, struct fold, job);
    struct checkpoint *c = f->checkpoint;
    struct fold_rows rows[STORE_CLASSES] = {{.valid = false}};
    f->rows = f->rows_passed = 0;
    enum kv_err err = KV_OK;
    for (int k = 0; k < STORE_CLASSES && err == KV_OK && f->table != NULL; k++)
        if (!fold_rows_open(&rows[k], c, f->table, (enum store_class)k)) err = KV_NO_MEMORY;
    if (err == KV_OK) err = indexer_begin(&f->indexer, c);
    if (err == KV_OK) err = c->ops->format_raise(c, f->format);
    if (err == KV_OK) err = sweep_run(&f->sweep, c);
    sweep_free(&f->sweep); /* a second attempt sweeps nothing */
    if (err == KV_OK) err = fold_parts(f, rows);
    if (err == KV_OK) err = fold_commit(f);
    if (err == KV_OK) fold_count(f);
    else c->ops->abort(c);
    for (int k = 0; k < STORE_CLASSES; k++) fold_rows_close(&rows[k]);
    j->err = err;
}

/* Once writes have become rare, the memory of the checkpoints behind goes back too. While they
 * keep coming it would only have to be fetched again. */

static void table_destroy(void *table)
{
    memtable_destroy(table);
}

static void spare_drop(struct store *s)
{
    if (s->spare != NULL) store_free_memory(s, table_destroy, s->spare, memtable_bytes_mapped(s->spare));
    s->spare = NULL;
}

static void trim_run(struct job *j)
{
    (void)j;
    malloc_trim(0);
}

static void trim_discard(struct job *j)
{
    free(j);
}

static void trim_done(struct job *j)
{
    job_end(j);
    free(j);
}

static void fold_trim(struct store *s)
{
    if (s->trim_ns == 0 || store_now(s) < s->trim_ns || s->job_count > 0 || !s->budget.is_idle) return;
    struct job *j = calloc(1, sizeof *j);
    if (j == NULL) return;
    s->trim_ns = 0;
    spare_drop(s);
    const struct checkpoint_ops *ops = s->o.checkpoint->ops;
    ops->view_close(s->view);
    s->view = NULL;
    enum kv_err err = ops->trim(s->o.checkpoint);
    if (err == KV_OK) err = ops->view_open(s->o.checkpoint, &s->view);
    if (err != KV_OK) store_poison(s, err);
    /* Only now is free what is to go back: asked before, malloc would find nothing. */
    *j = (struct job){.run = trim_run, .done = trim_done, .discard = trim_discard};
    job_begin(s, j);
    job_work(j);
}

/* On the loop again */

static void waiters_finish(struct store_wait *w, enum kv_err err)
{
    for (struct store_wait *next; w != NULL; w = next) {
        next = w->next;
        if (w->done != NULL) w->done(w, err);
    }
}

static void fold_discard(struct job *j)
{
    struct fold *f = container_of(j, struct fold, job);
    sweep_free(&f->sweep);
    kv_buf_free(&f->floors);
    free(f->parts);
    free(f->bytes);
    free(f);
}

static void fold_finish(struct fold *f)
{
    struct store *s = f->job.store;
    enum kv_err err = s->o.checkpoint->ops->view_renew(s->view);
    if (err == KV_OK) err = s->o.checkpoint->ops->format(s->view, &s->format);
    if (err != KV_OK) {
        f->state = FOLD_RETRY;
        store_poison(s, err);
        return;
    }
    if (f->table != NULL) {
        spare_drop(s);
        s->spare = s->frozen;
        s->frozen = NULL;
    }
    for (const struct fold_part *p = f->parts; p < f->parts + f->part_count; p++) {
        group_checkpointed(s, &p->mark);
        tally_checkpointed(s, group_find(s, p->mark.group), &p->tally);
    }
    s->sweep = f->sweep.at;
    store_view_changed(s);
    seen_checkpointed(s);
    s->fold_shortage = KV_OK;
    s->space.failures = 0;
    s->stats.checkpoints++;
    s->stats.checkpoint_ns_last = store_now(s) - f->started_ns;
    s->stats.rows_folded += f->rows;
    s->trim_ns = store_now(s) + FOLD_TRIM_NS;
    struct store_wait *waiters = f->waiters;
    s->fold = NULL;
    job_end(&f->job);
    fold_discard(&f->job);
    waiters_finish(waiters, KV_OK);
}

static void fold_done(struct job *j)
{
    struct fold *f = container_of(j, struct fold, job);
    struct store *s = j->store;
    assert(f == s->fold && f->state == FOLD_RUNNING);
    space_checkpointed(s);
    if (j->err == KV_OK) {
        fold_finish(f);
        return;
    }
    f->state = FOLD_RETRY;
    if (disk_error_is_shortage(j->err) || j->err == KV_BUSY) {
        s->fold_shortage = j->err == KV_BUSY ? KV_OK : j->err;
        s->space.failures += is_out_of_room(j->err);
        bool is_first = is_out_of_room(j->err) && s->space.failures == 1; /* the reserve is free in a moment */
        s->retry_ns = store_now(s) + (is_first ? FOLD_RETRY_NS / 4 : FOLD_RETRY_NS);
        if (j->err == KV_NO_SPACE && f->is_short) log_spare_shed(s->log); /* the reserve was not enough */
    } else {
        store_poison(s, j->err);
    }
}

/* Starting */

static int part_cmp(const void *a, const void *b)
{
    const struct fold_part *x = a, *y = b;
    return kv_slice_cmp(x->from, y->from);
}

static struct kv_slice bytes_copy(uint8_t **at, struct kv_slice from)
{
    struct kv_slice to = kv_slice(*at, from.size);
    if (from.size > 0) memcpy(*at, from.data, from.size);
    *at += from.size;
    return to;
}

static bool parts_copy(struct fold *f, const struct store *s)
{
    size_t size = 0, count = 0;
    for (uint32_t i = 0; i < s->group_count; i++) {
        if (!s->ordered[i]->dirty) continue;
        count++;
        size += group_mark(s->ordered[i]).descriptor.size + s->ordered[i]->from.size + s->ordered[i]->to.size;
    }
    f->parts = calloc(count + 1, sizeof *f->parts);
    f->bytes = malloc(size + 1);
    if (f->parts == NULL || f->bytes == NULL) return false;
    uint8_t *at = f->bytes;
    for (uint32_t i = 0; i < s->group_count; i++) {
        const struct group *g = s->ordered[i];
        if (!g->dirty) continue;
        struct fold_part *p = &f->parts[f->part_count++];
        /* A group on its way in or out deletes a range that is not, or no longer, its own. */
        bool owns = g->state == CHECKPOINT_GROUP_LIVE && g->has_range;
        f->is_whole |= !owns && g->group != STORE_GROUP_AP;
        f->is_whole |= g->newborn; /* with its parent's mark, or the entry that it was born by is lost */
        p->mark = group_mark(g);
        p->mark.descriptor = bytes_copy(&at, p->mark.descriptor);
        if (owns) p->from = bytes_copy(&at, g->from);
        if (owns) p->to = bytes_copy(&at, g->to);
        p->tally = tally_cut(g);
        p->is_heavy = budget_is_heavy(s, g);
    }
    qsort(f->parts, f->part_count, sizeof *f->parts, part_cmp);
    return true;
}

/* Short of memory nothing changes, and the next flush tries again. */
void fold_cut(struct store *s)
{
    struct fold *f = sessions_spill(s) ? calloc(1, sizeof *f) : NULL;
    if (f == NULL) return;
    struct memtable *fresh = NULL;
    bool has_table = !memtable_is_empty(s->active);
    size_t table_bytes = budget_table_bytes(s, memtable_bytes(s->active));
    if (has_table && s->spare != NULL && (s->budget.is_idle || !memtable_is_sized_for(s->spare, table_bytes)))
        spare_drop(s);
    if (has_table && s->spare == NULL) fresh = memtable_create(table_bytes);
    if ((has_table && s->spare == NULL && fresh == NULL) || !parts_copy(f, s)) {
        memtable_destroy(fresh);
        free(f->parts);
        free(f->bytes);
        free(f);
        return;
    }
    for (uint32_t i = 0; i < s->group_count; i++)
        s->ordered[i]->dirty = false;
    f->job = (struct job){.run = fold_run, .done = fold_done, .discard = fold_discard};
    f->checkpoint = s->o.checkpoint;
    f->format = s->format_wanted;
    f->started_ns = store_now(s);
    uint64_t dedup_rows = 0;
    space_cut(s);
    if (has_table) {
        assert(s->frozen == NULL);
        if (fresh == NULL) { /* its pages are warm, and need no zeroing */
            fresh = s->spare;
            s->spare = NULL;
            size_t likely_bytes = 2 * memtable_bytes(s->active);
            memtable_reset(fresh, likely_bytes < table_bytes ? likely_bytes : table_bytes);
        }
        memtable_succeed(fresh, s->active);
        memtable_freeze(s->active);
        dedup_rows = memtable_rows(s->active, STORE_DEDUP);
        f->table = s->frozen = s->active;
        s->active = fresh;
        s->layering++;
        cache_fill_frozen(s);
    }
    sweep_prepare(&f->sweep, s, dedup_rows);
    if (dedup_rows > 0) sessions_copy_floors(s, &f->floors);
    budget_cut(s);
    seen_cut(s);
    f->waiters = s->waiting;
    s->waiting = NULL;
    s->waiting_end = &s->waiting;
    s->fold_asked = false;
    s->log_bytes_cut = log_bytes_appended(s->log);
    s->fold = f;
    job_begin(s, &f->job);
}

static void fold_start(struct fold *f)
{
    f->state = FOLD_RUNNING;
    f->is_short = is_out_of_room(f->job.store->fold_shortage);
    f->floor_bytes = space_floor_bytes(f->job.store);
    job_work(&f->job);
}

/* Gives the frozen table, the marks and the waiters back to the store. False: no memory; the fold must not run. */
static bool fold_undo(struct store *s, struct fold *f)
{
    if (f->table != NULL) {
        if (!memtable_merge(s->frozen, s->active)) return false;
        memtable_destroy(s->active);
        s->active = s->frozen;
        s->layering++;
        s->frozen = NULL;
    }
    for (uint32_t i = 0; i < f->part_count; i++) group_find(s, f->parts[i].mark.group)->dirty = true;
    struct store_wait *exact = NULL, *later_waiters = s->waiting;
    s->waiting = NULL;
    s->waiting_end = &s->waiting;
    struct store_wait *lists[] = {f->waiters, later_waiters};
    for (size_t i = 0; i < 2; i++)
        for (struct store_wait *w = lists[i], *next; w != NULL; w = next) {
            next = w->next;
            w->next = exact;
            if (w->is_exact) exact = w;
            else store_checkpoint(s, w);
        }
    s->fold_asked = true;
    s->fold = NULL;
    job_end(&f->job);
    fold_discard(&f->job);
    waiters_finish(exact, KV_NO_SPACE);
    return true;
}

static void fold_retry(struct store *s, struct fold *f)
{
    if (!space_shortage_lasts(s) || memtable_is_empty(s->active)) fold_start(f);
    else if (!fold_undo(s, f)) s->retry_ns = store_now(s) + FOLD_RETRY_NS;
}

static void barrier_done(struct log_append *a, enum kv_err err)
{
    struct fold *f = container_of(a, struct fold, barrier);
    assert(f->state == FOLD_BARRIER);
    f->state = FOLD_CUT;
    if (err == KV_OK) fold_start(f); /* else poisoned: fold_step() tells the waiters */
}

/* Batches become durable in order, so any record behind the cut will do: a group's hard state
 * as it stands. If the log takes none, the turn in which nothing is undurable comes. */
static void fold_barrier(struct store *s, struct fold *f)
{
    if (log_bytes_undurable(s->log) == 0 || MUTANT(checkpoint_ahead_of_log)) {
        fold_start(f);
        return;
    }
    struct log_group lg;
    uint32_t cursor = 0, group;
    if (!log_group_next(s->log, &cursor, &group) || !log_group_get(s->log, group, &lg)) return;
    f->barrier = (struct log_append){.done = barrier_done,
                                     .group = group,
                                     .hard_changed = true,
                                     .term = lg.term,
                                     .vote = lg.vote,
                                     .commit = lg.commit};
    f->state = FOLD_BARRIER;
    if (log_append(s->log, &f->barrier) != KV_OK) f->state = FOLD_CUT;
}

static void spare_bound(struct store *s)
{
    if (s->spare == NULL) return;
    uint64_t held = memtable_bytes_mapped(s->active) + memtable_bytes_mapped(s->frozen);
    held += memtable_bytes_mapped(s->spare);
    if (held <= s->o.memtable_bytes_max + s->o.memtable_bytes_max / 8) return;
    spare_drop(s);
}

/* An old view would pin every page that the checkpoint replaces, and double the file. Any newer view is as good: the
 * frozen table shadows whatever part of it has been committed. */
static void fold_follow(struct store *s, struct fold *f)
{
    if (store_now(s) - f->renewed_ns < FOLD_RENEW_NS) return;
    f->renewed_ns = store_now(s);
    enum kv_err err = s->o.checkpoint->ops->view_renew(s->view);
    if (err != KV_OK) store_poison(s, err);
}

void fold_step(struct store *s)
{
    struct fold *f = s->fold;
    if (s->poisoned) {
        struct store_wait *waiting = s->waiting;
        s->waiting = NULL;
        s->waiting_end = &s->waiting;
        waiters_finish(waiting, KV_POISONED);
        if (f != NULL && f->state != FOLD_RUNNING) { /* it never will */
            waiting = f->waiters;
            f->waiters = NULL;
            waiters_finish(waiting, KV_POISONED);
        }
        return;
    }
    spare_bound(s);
    if (f != NULL && f->state == FOLD_RETRY && store_now(s) >= s->retry_ns) fold_retry(s, f);
    if (s->fold == NULL &&
        (s->fold_asked || space_wants_checkpoint(s) || (budget_wants_checkpoint(s) && !checkpoints_are_deferred(s))))
        fold_cut(s);
    f = s->fold;
    if (f == NULL) {
        fold_trim(s);
        return;
    }
    switch (f->state) {
    case FOLD_CUT: fold_barrier(s, f); break;
    case FOLD_RUNNING: fold_follow(s, f); break;
    case FOLD_RETRY:
    case FOLD_BARRIER: break;
    }
}

uint64_t store_checkpoint_progress(const struct store *s)
{
    return s->stats.checkpoints << 32 | (s->fold == NULL ? 0 : s->fold->steps);
}

bool store_is_checkpointing(const struct store *s)
{
    return s->fold != NULL;
}

void store_checkpoint(struct store *s, struct store_wait *w)
{
    s->fold_asked = true;
    if (w == NULL) return;
    w->next = NULL;
    *s->waiting_end = w;
    s->waiting_end = &w->next;
}
