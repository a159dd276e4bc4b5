#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/mutant.h"
#include "client/base/prefetch.h"
#include "storage/store/store_impl.h"

/* The store:
 * (1) State as of now = checkpoint, shadowed by the frozen memtable, shadowed by the active one.
 * (2) Both memtables hold only applied log entries; losing them loses nothing, since
 *     entries above a group's committed mark are never released from the log.
 * (3) The loop's view stands at or after the commit that dropped the last frozen table,
 *     and is renewed before a frozen table is dropped, in the same turn (R6). */
#define MEMTABLE_BYTES_DEFAULT (UINT64_C(64) << 20)
#define RESERVE_DEFAULT        (UINT64_C(64) << 20)
#define FREE_INLINE_BYTES      (UINT64_C(16) << 20)

/* Jobs */

void job_begin(struct store *s, struct job *j)
{
    j->store = s;
    j->next = s->jobs;
    j->link = &s->jobs;
    if (s->jobs != NULL) s->jobs->link = &j->next;
    s->jobs = j;
    s->job_count++;
}

void job_end(struct job *j)
{
    *j->link = j->next;
    if (j->next != NULL) j->next->link = j->link;
    j->store->job_count--;
}

static void job_ran(struct disk_request *q)
{
    struct job *j = container_of(q, struct job, io);
    if (j->run != NULL) j->run(j);
}

static void job_done(struct disk_request *q, enum kv_err err)
{
    struct job *j = container_of(q, struct job, io);
    if (err != KV_OK) j->err = err;
    j->done(j);
}

void job_work(struct job *j)
{
    job_work_in(j, DISK_LANE_CHECKPOINT);
}

void job_work_in(struct job *j, enum disk_lane lane)
{
    j->io.lane = lane;
    j->err = KV_OK;
    j->io.run = job_ran;
    j->io.done = job_done;
    j->store->o.disk->ops->work(j->store->o.disk, &j->io);
}

static void nothing(struct disk_request *q)
{
    (void)q;
}

void store_refuse(struct store *s, struct disk_request *io,
                  void (*done)(struct disk_request *q, enum kv_err err))
{
    io->lane = DISK_LANE_FILES;
    io->run = nothing;
    io->done = done;
    s->o.disk->ops->work(s->o.disk, io);
}

struct freeing {
    struct job job;
    void (*destroy)(void *memory);
    void *memory; /* NULL: done */
};

static void freeing_run(struct job *j)
{
    struct freeing *f = container_of(j, struct freeing, job);
    if (f->memory != NULL) f->destroy(f->memory);
    f->memory = NULL;
}

static void freeing_discard(struct job *j)
{
    freeing_run(j);
    free(container_of(j, struct freeing, job));
}

static void freeing_done(struct job *j)
{
    job_end(j);
    freeing_discard(j);
}

void store_free_memory(struct store *s, void (*destroy)(void *memory), void *memory, size_t bytes)
{
    struct freeing *f = bytes < FREE_INLINE_BYTES ? NULL : malloc(sizeof *f);
    if (f == NULL) {
        destroy(memory);
        return;
    }
    *f = (struct freeing){{.run = freeing_run, .done = freeing_done, .discard = freeing_discard}, destroy, memory};
    job_begin(s, &f->job);
    job_work_in(&f->job, DISK_LANE_READ);
}

/* Opening and closing */

void store_poison(struct store *s, enum kv_err err)
{
    if (s->poisoned) return;
    s->poisoned = true;
    if (s->o.poisoned != NULL) s->o.poisoned(s->o.context, err);
}

static void log_poisoned(void *context, enum kv_err err)
{
    store_poison(context, err);
}

void store_damage_set(struct store *s, const char *format, ...)
{
    if (s->damage[0] != '\0') return; /* the first is the cause */
    va_list args;
    va_start(args, format);
    vsnprintf(s->damage, sizeof s->damage, format, args);
    va_end(args);
}

static void mark_seen(void *context, const struct checkpoint_mark *m)
{
    (void)m;
    *(bool *)context = false;
}

struct leftovers {
    char (*names)[SNAPSHOT_FILE_BYTES];
    size_t count;
    bool failed;
};

static void leftover_note(void *context, const char *name, uint64_t size)
{
    (void)size;
    struct leftovers *l = context;
    size_t length = strlen(name);
    if (length < 5 || length >= SNAPSHOT_FILE_BYTES || strcmp(name + length - 5, ".snap") != 0)
        return;
    void *grown = realloc(l->names, (l->count + 1) * sizeof *l->names);
    if (grown == NULL) {
        l->failed = true;
        return;
    }
    l->names = grown;
    memcpy(l->names[l->count++], name, length + 1);
}

/* Snapshot files serve one process: a stream that was cut begins anew. */
static enum kv_err leftovers_remove(struct disk *d)
{
    struct leftovers l = {0};
    enum kv_err err = d->ops->list(d, leftover_note, &l);
    if (err == KV_OK && l.failed) err = KV_NO_MEMORY;
    for (size_t i = 0; err == KV_OK && i < l.count; i++)
        err = d->ops->remove(d, l.names[i]);
    free(l.names);
    return err;
}

static enum kv_err log_open(struct store *s)
{
    struct log_options o = s->o.log;
    o.disk = s->o.disk;
    o.store_id = s->identity.id;
    o.poisoned = log_poisoned;
    if (o.reserve_bytes == 0) o.reserve_bytes = s->o.reserve_bytes / 4; /* of what is given back, the rest is for checkpoints */
    o.context = s;
    enum kv_err err = log_create(&o, &s->log);
    if (err != KV_OK) return err;
    err = log_recover(s->log);
    if (err != KV_CORRUPT && err != KV_VERSION) return err;
    const struct log_damage *d = log_damage(s->log);
    if (d != NULL)
        store_damage_set(s, "%s at %llu: %s", d->file, (unsigned long long)d->offset, d->what);
    else
        store_damage_set(s, "log: %s", kv_err_text(err));
    /* Damage is the groups' affair: those that may have lost something are marked and
     * neither vote nor serve, the others go on (R4). */
    return err == KV_CORRUPT ? KV_OK : err;
}

/* Short of room it stays without: starting comes first. */
static enum kv_err state_begin(struct store *s)
{
    struct checkpoint *c = s->o.checkpoint;
    struct checkpoint_mark m = {.group = CHECKPOINT_NO_GROUP, .state = CHECKPOINT_GROUP_TOMBSTONE};
    enum kv_err err = c->ops->begin(c);
    if (err == KV_OK) err = c->ops->mark(c, &m);
    if (err == KV_OK) err = c->ops->commit(c);
    if (err != KV_OK) c->ops->abort(c);
    if (err == KV_OK) return c->ops->view_renew(s->view);
    return disk_error_is_shortage(err) ? KV_OK : err;
}

static enum kv_err store_recover(struct store *s, uint64_t id_seed)
{
    struct checkpoint *c = s->o.checkpoint;
    enum kv_err err = c->ops->view_open(c, &s->view);
    if (err != KV_OK) return err;
    bool state_is_empty = true;
    err = c->ops->marks(s->view, mark_seen, &state_is_empty);
    if (err != KV_OK) {
        store_damage_set(s, "state/: %s", kv_err_text(err));
        return err;
    }
    err = identity_load(s, id_seed, state_is_empty);
    if (err == KV_OK && !s->fresh && state_is_empty) err = identity_impair(s); /* tombstones are gone with it */
    if (err == KV_OK && state_is_empty) err = state_begin(s);
    if (err == KV_OK) err = c->ops->format(s->view, &s->format);
    if (err == KV_OK) err = leftovers_remove(s->o.disk);
    if (err == KV_OK) err = log_open(s);
    if (err == KV_OK && log_damage(s->log) != NULL) err = identity_impair(s);
    if (err == KV_OK) err = log_start(s->log);
    /* Starting comes first, also on a full disk: what the process before kept free is there for that. */
    if (err == KV_NO_SPACE && s->o.disk->ops->claim(s->o.disk, 0) == KV_OK) err = log_start(s->log);
    if (err == KV_OK) space_open(s);
    if (err == KV_OK) err = groups_recover(s);
    return err;
}

enum kv_err store_open(const struct store_options *o, uint64_t store_id_seed, uint32_t node_id,
                       struct store **out)
{
    *out = NULL;
    struct store *s = calloc(1, sizeof *s);
    if (s == NULL) return KV_NO_MEMORY;
    s->o = *o;
    if (s->o.memtable_bytes_max == 0) s->o.memtable_bytes_max = MEMTABLE_BYTES_DEFAULT;
    if (s->o.cache_bytes_max == 0) s->o.cache_bytes_max = s->o.memtable_bytes_max / 8;
    if (s->o.cache_bytes_max < ROW_CACHE_BYTES_MIN) s->o.cache_bytes_max = ROW_CACHE_BYTES_MIN;
    if (s->o.reserve_bytes == 0) s->o.reserve_bytes = RESERVE_DEFAULT;
    s->identity.node = node_id;
    s->waiting_end = &s->waiting;
    kv_map_init(&s->groups);
    kv_slab_init(&s->groups_slab, sizeof(struct group));
    enum kv_err err = store_recover(s, store_id_seed);
    if (err == KV_OK) store_view_changed(s);
    s->active = memtable_create(budget_table_bytes(s, 0));
    if (err == KV_OK && s->active == NULL) err = KV_NO_MEMORY;
    if (err == KV_OK) seen_begin(s);
    if (err == KV_OK) cache_step(s);
    s->fill.is_pass_due = true;
    *out = s; /* also on an error: it knows the damage */
    return err;
}

void store_close(struct store *s)
{
    if (s == NULL) return;
    s->o.disk->ops->drain(s->o.disk);
    if (s->log != NULL) log_destroy(s->log);
    while (s->jobs != NULL) {
        struct job *j = s->jobs;
        job_end(j);
        j->discard(j);
    }
    memtable_destroy(s->active);
    memtable_destroy(s->frozen);
    memtable_destroy(s->spare);
    row_cache_destroy(s->cache);
    cache_fill_free(s);
    seen_free(&s->records);
    seen_free(&s->heads);
    sessions_free(s);
    cold_free(&s->cold);
    plain_free(s);
    if (s->view != NULL) s->o.checkpoint->ops->view_close(s->view);
    groups_free(s);
    free(s);
}

uint64_t store_id(const struct store *s)
{
    return s->identity.id;
}

uint32_t store_format(const struct store *s)
{
    return s->format;
}

void store_format_raise(struct store *s, uint32_t format, struct store_wait *w)
{
    assert(format <= STORE_FORMAT_LATEST);
    if (format > s->format_wanted) s->format_wanted = format;
    store_checkpoint(s, w);
}

bool store_is_unused(const struct store *s)
{
    uint32_t cursor = 0, group;
    return !store_group_next_known(s, &cursor, &group);
}

bool store_is_fresh(const struct store *s)
{
    return s->fresh;
}

const char *store_damage(const struct store *s)
{
    return s->damage[0] == '\0' ? NULL : s->damage;
}

bool store_is_idle(const struct store *s)
{
    return s->job_count == 0 && s->fold == NULL && log_bytes_undurable(s->log) == 0;
}

struct log *store_log(struct store *s)
{
    return s->log;
}

/* Appending */

enum kv_err store_append(struct store *s, struct log_append *a)
{
    if (s->poisoned) return KV_POISONED;
    enum kv_err err = log_append(s->log, a);
    if (err == KV_OK) s->stats.appends++;
    return err;
}

bool store_append_with(struct store *s, const struct log_append *a, const struct log_append *told)
{
    if (s->poisoned || !log_append_with(s->log, a, told)) return false;
    s->stats.appends++;
    return true;
}

void store_flush(struct store *s, bool inline_ok)
{
    store_rows_release(s);
    cold_step(s);
    cache_step(s);
    cache_fill_step(s, false);
    budget_step(s);
    fold_step(s);
    if (s->o.now_ns != NULL) space_step(s);
    if (!s->poisoned) log_flush(s->log, inline_ok);
}

void store_upkeep(struct store *s)
{
    if (s->poisoned) return;
    tally_step(s);
    meter_step(s);
    seen_step(s);
    cache_step(s);
    cache_fill_step(s, true);
    expiry_step(s);
    garbage_step(s);
    compaction_step(s);
    reclaim_step(s);
}

/* State */

void store_view_changed(struct store *s)
{
    s->layering++;
    memtable_shadows_forget(s->active);
    memtable_shadows_forget(s->frozen);
    s->view_changes++;
    s->classes_stored = 0;
    for (int k = 0; k < STORE_CLASSES; k++)
        if (s->o.checkpoint->ops->rows(s->view, (enum store_class)k) > 0) s->classes_stored |= 1u << k;
    budget_measure(s);
    expiry_look(s);
}

void store_prefetch(const struct store *s, uint32_t group)
{
    kv_prefetch(s->near[group % GROUPS_NEAR]); /* not looked at: that would wait for it */
    log_prefetch_group(s->log, group);
}

bool store_table_put(struct store *s, const struct store_row *row)
{
    if (seen_takes(row)) seen_add(seen_for(s, row->class), memtable_hash(row->class, row->key, row->sub));
    return memtable_put(s->active, row);
}

/* The rows of a large entry would each wait for memory alone. */
static void hint_ahead(const struct store *s, const struct store_op *ops, uint32_t op_count, uint32_t at)
{
    enum { BATCH = 16 };
    if (at % BATCH != 0 || op_count - at < BATCH) return;
    uint32_t hints[BATCH];
    for (uint32_t i = 0; i < BATCH; i++) {
        const struct store_row *row = &ops[at + i].row;
        hints[i] = memtable_hint(s->active, row->class, row->key, row->sub);
    }
    for (uint32_t i = 0; i < BATCH; i++) memtable_hint_row(s->active, hints[i]);
}

void store_apply(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t clock_ms,
                 const struct store_op *ops, uint32_t op_count)
{
    struct group *g = group_find(s, group);
    assert(g != NULL && g->state == CHECKPOINT_GROUP_LIVE && !g->creating && !g->installing);
    assert(index == g->applied + 1 && term >= g->applied_term);
    bool ok = true;
    uint64_t bytes_before = memtable_bytes(s->active);
    for (uint32_t i = 0; i < op_count && ok; i++) {
        const struct store_op *op = &ops[i];
        hint_ahead(s, ops, op_count, i);
        if (op->row.class == STORE_DATA) tally_applying(s, g, op);
        if (g->is_metered) meter_applying(s, g, op, i == 0);
        if (op->row.class == STORE_DEDUP && sessions_take(s, op)) continue;
        uint64_t rows_before = memtable_rows(s->active, op->row.class);
        cache_applying(s, op);
        switch (op->kind) {
        case STORE_PUT:
            ok = store_table_put(s, &op->row) && (op->row.class != STORE_DATA || expiry_applied(s, &op->row));
            break;
        case STORE_DELETE: ok = memtable_delete(s->active, &op->row); break;
        case STORE_DELETE_RANGE:
            ok = memtable_delete_range(s->active, op->row.class, op->range);
            break;
        }
        budget_applied(s, g, op, memtable_rows(s->active, op->row.class) - rows_before);
    }
    if (!ok) { /* half an entry is in memory: nothing may be served or checkpointed from here on */
        store_poison(s, KV_NO_MEMORY);
        return;
    }
    if (g->narrows && !MUTANT(split_leaves_rows)) store_wipe_unowned(s, (struct kv_range){g->to, g->former_to});
    g->narrows = false;
    uint64_t added_bytes = memtable_bytes(s->active) - bytes_before;
    if (added_bytes > s->stats.entry_bytes_max) s->stats.entry_bytes_max = added_bytes;
    g->applied = index;
    g->applied_term = term;
    g->clock_ms = clock_ms; /* an administrator can set it back */
    g->dirty = true;
    store_rows_release(s);
}

bool store_wipe(struct store *s, struct kv_range range)
{
    bool ok = sessions_spill(s);
    cache_forget(s, range);
    for (int k = 0; k < STORE_REPLICATED_CLASSES && ok; k++)
        ok = memtable_delete_range(s->active, (enum store_class)k, range);
    return ok;
}

/* Limits and numbers */

bool store_is_full(const struct store *s)
{
    return store_shortage(s) != KV_OK;
}

/* On a full disk only deletions get this far, and they must not wait for a checkpoint that waits for them. */
bool store_writes_must_wait(const struct store *s)
{
    return store_apply_must_wait(s) || (store_pressure(s) > 100 && s->fold_shortage == KV_OK);
}

enum kv_err store_shortage(const struct store *s)
{
    if (s->fold_shortage != KV_OK) return s->fold_shortage;
    if (log_is_full(s->log)) return log_shortage(s->log);
    return s->space_low ? KV_NO_SPACE : KV_OK;
}

void store_scrubbed(struct store *s, uint64_t unowned_rows)
{
    s->stats.unowned_rows = unowned_rows;
}

void store_stats(const struct store *s, struct store_stats *out)
{
    *out = s->stats;
    out->memtable_bytes = memtable_bytes(s->active);
    out->frozen_bytes = s->frozen == NULL ? 0 : memtable_bytes(s->frozen);
    out->cache_bytes = s->cache == NULL ? 0 : row_cache_bytes_used(s->cache);
    out->cache_bytes_max = s->cache_bytes_asked > s->o.cache_bytes_max ? s->cache_bytes_asked : s->o.cache_bytes_max;
    out->checkpoint_bytes = s->o.checkpoint->ops->bytes(s->o.checkpoint);
    out->log_bytes = log_bytes(s->log);
    out->free_bytes = s->space.free_bytes;
    out->syncs = log_syncs(s->log);
    out->compactions_running = s->compaction.is_running;
}
