#include "storage/store/offline.h"

#include <stdio.h>
#include <stdlib.h>

#include "storage/format/command.h"
#include "storage/store/store_impl.h"

/* Memory is bounded by one step of rows or entries, beside the index of each log. */
enum { STEP_BYTES = 4 << 20, AHEAD_PAGES = 2048 };

/* ---- opening ---- */

static struct offline_group *group_make(struct store_offline *s, uint32_t id)
{
    struct offline_group *g = kv_map_get(&s->groups, id);
    if (g != NULL) return g;
    g = calloc(1, sizeof *g);
    if (g != NULL && kv_map_put(&s->groups, id, g)) {
        g->id = id;
        return g;
    }
    free(g);
    s->result = KV_NO_MEMORY;
    return NULL;
}

static void damage_note(struct store_offline *s, struct offline_group *g, const char *why)
{
    g->is_damaged = true;
    if (s->damage[0] == '\0') snprintf(s->damage, sizeof s->damage, "group %u: %s", g->id, why);
}

static bool key_set(struct kv_key *key, struct kv_slice bytes)
{
    if (bytes.size > sizeof key->bytes) return false;
    key->size = (uint16_t)bytes.size;
    if (bytes.size > 0) memmove(key->bytes, bytes.data, bytes.size);
    return true;
}

static bool mark_parse(struct offline_group *g)
{
    struct kv_range wipe = {0};
    struct descriptor d;
    bool is_installing = g->mark.state == CHECKPOINT_GROUP_INSTALLING;
    g->descriptor = g->mark.descriptor;
    if (is_installing && !install_mark_read(g->mark.descriptor, &wipe, &g->descriptor)) return false;
    if (descriptor_decode(g->descriptor, &d) != KV_OK) return false;
    struct kv_range held = {kv_key_slice(&d.from), kv_key_slice(&d.to)};
    if (is_installing) held = range_span(held, wipe);
    return key_set(&g->from, held.from) && key_set(&g->to, held.to);
}

static void mark_load(void *context, const struct checkpoint_mark *m)
{
    struct store_offline *s = context;
    s->may_have_forgotten = false;
    struct offline_group *g =
        m->group == CHECKPOINT_NO_GROUP || m->group == STORE_GROUP_AP ? NULL : group_make(s, m->group);
    if (g == NULL) return;
    g->has_mark = true;
    g->replica = m->replica;
    g->mark = *m;
    g->mark.descriptor = kv_slice(NULL, 0);
    if (!slice_dup(m->descriptor, &g->mark.descriptor)) {
        s->result = KV_NO_MEMORY;
    } else if (!offline_is_tombstone(g) && !mark_parse(g)) {
        damage_note(s, g, "its mark does not parse");
        s->result = KV_CORRUPT;
    }
}

static void rotten_found(void *context, struct kv_slice key, const char *where)
{
    struct store_offline *s = context;
    uint64_t id;
    void *v;
    for (uint32_t cursor = 0; kv_map_next(&s->groups, &cursor, &id, &v);) {
        struct offline_group *g = v;
        if (g->mark.state == CHECKPOINT_GROUP_LIVE && kv_range_has(offline_range(g), key)) damage_note(s, g, where);
    }
}

/* Judges as store_recover.c does, but mends nothing. */
static void group_judge(struct store_offline *s, struct offline_group *g, bool has_lost_state)
{
    const struct log_group *l = &g->log;
    g->tail_first = 1;
    if (offline_is_tombstone(g)) return;
    bool is_live = g->has_mark && g->mark.state == CHECKPOINT_GROUP_LIVE;
    uint64_t applied = g->has_mark ? g->mark.index : l->compacted_index;
    if (!g->has_log || l->replica != g->replica) damage_note(s, g, "the log knows nothing of this replica");
    else if (l->damaged) damage_note(s, g, "it was found not intact before");
    else if (has_lost_state) damage_note(s, g, "the checkpoint knows nothing of it");
    else if (is_live && l->compacted_index > applied) damage_note(s, g, "the log begins behind the checkpoint");
    if (!g->has_log || l->replica != g->replica || applied < l->compacted_index || applied > l->last) return;
    uint64_t term = applied == l->compacted_index ? l->compacted_term : log_term(s->log, g->id, applied);
    if (g->has_mark && (!is_live || term != g->mark.term)) return; /* an install was interrupted */
    g->tail_first = applied + 1;
    g->tail_last = l->last;
}

static enum kv_err log_load(struct store_offline *s)
{
    bool has_lost_state = s->may_have_forgotten;
    struct log_options o = {.disk = s->o.disk, .store_id = s->identity.id, .segment_bytes = s->o.segment_bytes};
    o.segment_bytes_max = 1; /* segments do not grow, so that the spare ones need little room */
    enum kv_err err = log_create(&o, &s->log);
    if (err != KV_OK) return err;
    err = log_recover(s->log);
    const struct log_damage *d = log_damage(s->log);
    if (d != NULL) {
        snprintf(s->damage, sizeof s->damage, "%s at %llu: %s", d->file, (unsigned long long)d->offset, d->what);
        s->may_have_forgotten = true;
    }
    if (err != KV_OK && err != KV_CORRUPT) return err;
    struct log_group l;
    for (uint32_t cursor = 0, id; log_group_next(s->log, &cursor, &id) && log_group_get(s->log, id, &l);) {
        bool was_never_created = offline_group(s, id) == NULL && l.last == 0 && l.vote == 0;
        struct offline_group *g = id == STORE_GROUP_AP || was_never_created ? NULL : group_make(s, id);
        if (g == NULL) continue;
        g->has_log = true;
        g->log = l;
        g->log.runs = NULL;
        g->log.run_count = 0;
        if (!g->has_mark) g->replica = l.replica;
    }
    uint64_t id;
    void *g;
    for (uint32_t cursor = 0; kv_map_next(&s->groups, &cursor, &id, &g);) group_judge(s, g, has_lost_state);
    return s->result;
}

enum kv_err offline_open(struct store_offline *s, const struct offline_options *o)
{
    struct checkpoint *c = o->checkpoint;
    *s = (struct store_offline){.o = *o, .may_have_forgotten = true}; /* until a mark is found */
    kv_map_init(&s->groups);
    enum kv_err err = identity_read(o->disk, o->node, &s->identity, s->damage, sizeof s->damage);
    if (err == KV_OK) err = c->ops->view_open(c, &s->view);
    if (err == KV_OK) err = c->ops->format(s->view, &s->format);
    if (err == KV_OK) err = c->ops->marks(s->view, mark_load, s);
    if (err == KV_OK) err = s->result;
    if (err != KV_OK) return err;
    c->ops->rotten(c, rotten_found, s);
    return log_load(s);
}

void offline_close(struct store_offline *s)
{
    uint64_t id;
    void *v;
    log_destroy(s->log);
    log_fetch_free(&s->fetch);
    if (s->view != NULL) s->o.checkpoint->ops->view_close(s->view);
    for (uint32_t cursor = 0; kv_map_next(&s->groups, &cursor, &id, &v);) {
        slice_free(&((struct offline_group *)v)->mark.descriptor);
        free(v);
    }
    kv_map_free(&s->groups);
    *s = (struct store_offline){0};
}

const struct offline_group *offline_group(const struct store_offline *s, uint32_t id)
{
    return kv_map_get(&s->groups, id);
}

uint64_t offline_bytes(const struct store_offline *s)
{
    return s->o.checkpoint->ops->bytes_used(s->view) + log_bytes_live(s->log);
}

/* ---- the log ---- */

/* On a full disk an append waits for room, which nobody here will make. */
static enum kv_err log_step(struct store_offline *s)
{
    if (s->is_log_started) {
        log_flush(s->log, false);
        if (log_is_poisoned(s->log)) return KV_IO;
        if (log_is_full(s->log) && log_bytes_claimed(s->log) == 0) return log_shortage(s->log);
    }
    return s->o.poll(s->o.disk, s->o.context) ? KV_OK : KV_CLOSED;
}

static enum kv_err await(struct store_offline *s)
{
    enum kv_err err = KV_OK;
    while (err == KV_OK && s->is_waiting) err = log_step(s);
    if (err == KV_OK) err = s->result;
    return err == KV_POISONED ? KV_IO : err;
}

static void fetched(struct log_fetch *f, enum kv_err err)
{
    struct store_offline *s = container_of(f, struct store_offline, fetch);
    s->is_waiting = false;
    s->result = err;
}

static void appended(struct log_append *a, enum kv_err err)
{
    struct store_offline *s = container_of(a, struct store_offline, append);
    s->is_waiting = false;
    s->result = err;
}

/* Into s->fetch, until the next call. */
static enum kv_err entries_fetch(struct store_offline *s, uint32_t group, uint64_t first)
{
    log_fetch_free(&s->fetch);
    s->fetch = (struct log_fetch){.done = fetched, .group = group, .first = first, .bytes_max = STEP_BYTES};
    s->is_waiting = true;
    log_fetch(s->log, &s->fetch);
    return await(s);
}

enum kv_err offline_tail_read(struct store_offline *s, const struct offline_group *g,
                              void (*each)(void *context, uint64_t index, const struct log_entry *e), void *context)
{
    for (uint64_t index = g->tail_first; index <= g->tail_last;) {
        enum kv_err err = entries_fetch(s, g->id, index);
        if (err != KV_OK) return err;
        for (uint32_t i = 0; i < s->fetch.entry_count; i++) each(context, index++, &s->fetch.entries[i]);
    }
    return KV_OK;
}

static enum kv_err log_prepare(struct store_offline *s)
{
    enum kv_err err = s->is_log_started ? KV_OK : log_start(s->log);
    s->is_log_started = err == KV_OK;
    return err;
}

enum kv_err offline_log_append(struct store_offline *s, const struct log_append *a)
{
    s->append = *a;
    s->append.done = appended;
    s->is_waiting = true;
    enum kv_err err = log_prepare(s);
    if (err == KV_OK) err = log_append(s->log, &s->append);
    return err == KV_OK ? await(s) : err;
}

enum kv_err offline_log_copy(struct store_offline *to, struct store_offline *from, const struct offline_group *g)
{
    const struct log_group l = g->has_log && g->log.replica == g->replica ? g->log : (struct log_group){0};
    struct log_append a = {.group = g->id, .hard_changed = true, .term = l.term, .commit = l.commit, .vote = l.vote};
    enum kv_err err = log_prepare(to);
    if (err != KV_OK) return err;
    log_group_destroy(to->log, g->id);
    err = log_group_create(to->log, g->id, g->replica, l.compacted_index, l.compacted_term);
    for (a.first = l.compacted_index + 1; err == KV_OK && (a.hard_changed || a.first <= l.last);
         a.first += a.entry_count) {
        if (a.first <= l.last) err = entries_fetch(from, g->id, a.first);
        a.entries = from->fetch.entries;
        a.entry_count = a.first <= l.last ? from->fetch.entry_count : 0;
        if (err == KV_OK) err = offline_log_append(to, &a);
        a.hard_changed = false;
    }
    return err;
}

/* A damaged group takes no append, so there is none to wait for. */
enum kv_err offline_log_damage(struct store_offline *s, uint32_t group)
{
    enum kv_err err = log_prepare(s);
    if (err == KV_OK) err = log_group_damage(s->log, group);
    while (err == KV_OK && log_bytes_undurable(s->log) > 0) err = log_step(s);
    return err;
}

/* ---- the checkpoint ---- */

/* A view that lagged would keep the pages that were freed since from being used again. */
static enum kv_err transaction_end(struct store_offline *s, struct indexer *x, enum kv_err err)
{
    if (err == KV_OK) err = indexer_commit(x);
    if (err == KV_OK) return x->c->ops->view_renew(s->view);
    x->c->ops->abort(x->c);
    return err;
}

enum kv_err offline_format_raise(struct store_offline *s, uint32_t format)
{
    struct indexer x;
    enum kv_err err = indexer_begin(&x, s->o.checkpoint);
    if (err == KV_OK) err = x.c->ops->format_raise(x.c, format);
    return transaction_end(s, &x, err);
}

enum kv_err offline_mark(struct store_offline *s, const struct checkpoint_mark *mark)
{
    struct indexer x;
    enum kv_err err = indexer_begin(&x, s->o.checkpoint);
    if (err == KV_OK) err = x.c->ops->mark(x.c, mark);
    return transaction_end(s, &x, err);
}

enum kv_err offline_wipe(struct store_offline *s, struct kv_range range)
{
    struct checkpoint *c = s->o.checkpoint;
    enum kv_err err = range_wipe(c, s->view, range);
    return err == KV_OK ? c->ops->view_renew(s->view) : err;
}

static enum kv_err row_next(const struct checkpoint_ops *ops, struct checkpoint_cursor *cursor, struct kv_range range,
                            struct store_row *row, bool *has_row)
{
    enum kv_err err = ops->next(cursor, row);
    *has_row = err == KV_OK && kv_range_has(range, row->key);
    return err == KV_NOT_FOUND ? KV_OK : err;
}

/* One transaction, from `row` on. Leaves the next row there, or clears *has_row at the end of the range. */
static enum kv_err rows_step(struct store_offline *to, struct store_offline *from, struct checkpoint_cursor *cursor,
                             struct kv_range range, struct store_row *row, bool *has_row, uint64_t *rotten)
{
    const struct checkpoint_ops *ops = from->o.checkpoint->ops;
    struct checkpoint_ahead ahead = {
        .class = row->class, .keys = &row->key, .key_count = 1, .pages_after = AHEAD_PAGES};
    if (ops->read_ahead != NULL && row->class != STORE_DEDUP) ops->read_ahead(from->view, &ahead);
    struct indexer x;
    struct kv_arena plain = {0};
    enum kv_err err = indexer_begin(&x, to->o.checkpoint);
    for (size_t bytes = 0; err == KV_OK && *has_row && bytes < STEP_BYTES;) {
        bytes += row->key.size + row->sub.size + row->value.size;
        if (!stored_row_decode(row->class, row->key, &row->value, &plain)) err = KV_NO_MEMORY;
        else if (row_is_intact(row->class, row->key, row->value)) err = indexer_put(&x, row);
        else ++*rotten;
        kv_arena_free(&plain);
        if (err == KV_OK) err = row_next(ops, cursor, range, row, has_row);
    }
    return transaction_end(to, &x, err);
}

enum kv_err offline_rows_copy(struct store_offline *to, struct store_offline *from, struct kv_range range,
                              uint64_t *rotten)
{
    const struct checkpoint_ops *ops = from->o.checkpoint->ops;
    enum kv_err err = offline_wipe(to, range);
    for (int class = 0; err == KV_OK && class < STORE_REPLICATED_CLASSES; class ++) {
        struct checkpoint_cursor *cursor;
        struct store_row row;
        bool has_row = false;
        err = ops->seek(from->view, (enum store_class) class, range.from, &cursor);
        if (err != KV_OK) return err;
        err = row_next(ops, cursor, range, &row, &has_row);
        while (err == KV_OK && has_row) err = rows_step(to, from, cursor, range, &row, &has_row, rotten);
        ops->close(cursor);
    }
    return err;
}
