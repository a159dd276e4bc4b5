#include "storage/checkpoint/checkpoint_mem.h"
#include "storage/checkpoint/checkpoint_mem_rows.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/disk/disk_mem.h"
#include "storage/format/stored_row.h"

/* The model of a checkpoint:
 * (1) A version is the whole state: per class its rows in order, and the marks.
 * (2) A committed version is never written again; views share it by counting.
 * (3) A transaction edits a copy, which shares what it does not touch (checkpoint_mem_rows.h).
 * Simple on purpose: what LMDB does is judged by it. Single-threaded. */
enum { LARGE_PUTS = 8192 };
struct mem_mark {
    struct checkpoint_mark mark; /* descriptor owned */
};
struct mem_version {
    uint32_t references, format;
    struct mem_rows classes[STORE_TABLES];
    struct mem_mark *marks; /* by group */
    size_t mark_count, mark_room;
};

struct checkpoint_mem {
    struct checkpoint base;
    struct mem_version *current, *open; /* open: of the transaction, or NULL */
    struct checkpoint_view *views;
    uint32_t puts; /* of `open` */
    uint64_t reads, reads_per_fault;
    struct disk_mem *disk; /* NULL: its rows take no room */
};
struct checkpoint_view {
    struct checkpoint_mem *owner;
    struct mem_version *version;
    struct checkpoint_view *next;
    struct checkpoint_cursor *cursors;
};
struct checkpoint_cursor {
    struct checkpoint_view *view;
    struct checkpoint_cursor *next;
    enum store_class class;
    struct mem_place at;
    bool descends;
};

static struct checkpoint_mem *mem(const struct checkpoint *c)
{
    return container_of((struct checkpoint *)(uintptr_t)c, struct checkpoint_mem, base);
}

static void version_release(struct mem_version *v)
{
    if (v == NULL || --v->references > 0) return;
    for (int c = 0; c < STORE_TABLES; c++) mem_rows_free(&v->classes[c]);
    for (size_t i = 0; i < v->mark_count; i++)
        free((void *)(uintptr_t)v->marks[i].mark.descriptor.data);
    free(v->marks);
    free(v);
}

static bool descriptor_copy(struct kv_slice from, struct kv_slice *to)
{
    *to = kv_slice(NULL, 0);
    if (from.size == 0) return true;
    uint8_t *copy = malloc(from.size);
    if (copy == NULL) return false;
    memcpy(copy, from.data, from.size);
    *to = kv_slice(copy, from.size);
    return true;
}

static struct mem_version *version_copy(const struct mem_version *from)
{
    struct mem_version *v = calloc(1, sizeof *v);
    if (v == NULL) return NULL;
    v->references = 1;
    v->format = from->format;
    for (int c = 0; c < STORE_TABLES; c++)
        if (!mem_rows_share(&from->classes[c], &v->classes[c])) goto fail;
    if (from->mark_count > 0) {
        v->marks = calloc(from->mark_count, sizeof *v->marks);
        if (v->marks == NULL) goto fail;
        v->mark_room = from->mark_count;
        for (; v->mark_count < from->mark_count; v->mark_count++) {
            struct mem_mark *m = &v->marks[v->mark_count];
            *m = from->marks[v->mark_count];
            if (!descriptor_copy(m->mark.descriptor, &m->mark.descriptor)) goto fail;
        }
    }
    return v;
fail:
    version_release(v);
    return NULL;
}

/* Transactions */

static void mem_abort(struct checkpoint *c)
{
    version_release(mem(c)->open);
    mem(c)->open = NULL;
}

static enum kv_err mem_begin(struct checkpoint *c)
{
    struct checkpoint_mem *m = mem(c);
    assert(m->open == NULL);
    m->open = version_copy(m->current);
    m->puts = 0;
    return m->open == NULL ? KV_BUSY : KV_OK;
}

static enum kv_err mem_format_raise(struct checkpoint *c, uint32_t format)
{
    if (format > mem(c)->open->format) mem(c)->open->format = format;
    return KV_OK;
}

static enum kv_err mem_format_written(struct checkpoint *c, uint32_t *format)
{
    *format = mem(c)->open->format;
    return KV_OK;
}

static enum kv_err mem_put(struct checkpoint *c, const struct store_row *row)
{
    assert((row->class == STORE_DEDUP) == (row->sub.size == STORE_SUB_BYTES));
    assert(row->key.size > 0 && row->key.size <= STORE_KEY_BYTES_MAX);
    mem_format_raise(c, row->class == STORE_INDEX ? STORE_INDEX_FORMAT : row_classes[row->class].format);
    mem(c)->puts++;
    return mem_rows_put(&mem(c)->open->classes[row->class], row) ? KV_OK : KV_BUSY;
}

static enum kv_err mem_del(struct checkpoint *c, const struct store_row *row)
{
    struct mem_rows *rows = &mem(c)->open->classes[row->class];
    if (mem_rows_get(rows, row->key, row->sub) == NULL) return KV_OK;
    struct mem_place from = mem_rows_find(rows, row->key, row->sub), to = from;
    mem_rows_next(rows, &to);
    return mem_rows_remove(rows, from, to) ? KV_OK : KV_BUSY;
}

static enum kv_err mem_delete_range(struct checkpoint *c, enum store_class class, struct kv_range range)
{
    struct mem_rows *rows = &mem(c)->open->classes[class];
    struct kv_slice none = kv_slice(NULL, 0);
    struct mem_place from = mem_rows_find(rows, range.from, none), to = {.leaf = rows->count};
    if (range.to.size != 0) to = mem_rows_find(rows, range.to, none);
    return mem_rows_remove(rows, from, to) ? KV_OK : KV_BUSY;
}

static enum kv_err mem_find(struct checkpoint *c, enum store_class class, struct kv_slice key,
                            enum checkpoint_find where, struct store_row *row)
{
    const struct mem_rows *rows = &mem(c)->open->classes[class];
    struct mem_place before = mem_rows_find(rows, key, kv_slice(NULL, 0)), after = before;
    const struct mem_row *r = mem_rows_next(rows, &after);
    bool is_there = r != NULL && kv_slice_eq(mem_key(r), key);
    if (where == CHECKPOINT_AT && !is_there) r = NULL;
    if (where == CHECKPOINT_AFTER && is_there) r = mem_rows_next(rows, &after);
    if (where == CHECKPOINT_AT_OR_BEFORE && !is_there) r = mem_rows_previous(rows, &before);
    if (r == NULL) return KV_NOT_FOUND;
    *row = (struct store_row){.class = class, .key = mem_key(r), .value = mem_value(r)};
    return KV_OK;
}

/* As if each were in a page of its own. */
static bool mem_is_large(struct checkpoint *c)
{
    return mem(c)->puts >= LARGE_PUTS;
}

static enum kv_err mem_mark(struct checkpoint *c, const struct checkpoint_mark *mark)
{
    struct mem_version *v = mem(c)->open;
    struct mem_mark copy = {.mark = *mark};
    if (!descriptor_copy(mark->descriptor, &copy.mark.descriptor)) return KV_BUSY;
    size_t at = 0;
    while (at < v->mark_count && v->marks[at].mark.group < mark->group)
        at++;
    if (at < v->mark_count && v->marks[at].mark.group == mark->group) {
        free((void *)(uintptr_t)v->marks[at].mark.descriptor.data);
        v->marks[at] = copy;
        return KV_OK;
    }
    if (v->mark_count == v->mark_room) {
        size_t room = v->mark_room == 0 ? 16 : v->mark_room * 2;
        struct mem_mark *grown = realloc(v->marks, room * sizeof *grown);
        if (grown == NULL) {
            free((void *)(uintptr_t)copy.mark.descriptor.data);
            return KV_BUSY;
        }
        v->marks = grown;
        v->mark_room = room;
    }
    memmove(v->marks + at + 1, v->marks + at, (v->mark_count - at) * sizeof *v->marks);
    v->marks[at] = copy;
    v->mark_count++;
    return KV_OK;
}

void checkpoint_mem_place(struct checkpoint *c, struct disk_mem *disk)
{
    mem(c)->disk = disk;
}

static enum kv_err mem_commit(struct checkpoint *c)
{
    struct checkpoint_mem *m = mem(c);
    assert(m->open != NULL);
    uint64_t bytes = 0;
    for (int k = 0; k < STORE_TABLES; k++) bytes += m->open->classes[k].bytes;
    if (m->disk != NULL && !disk_mem_charge(m->disk, bytes)) {
        c->ops->abort(c);
        return KV_NO_SPACE;
    }
    version_release(m->current);
    m->current = m->open;
    m->open = NULL;
    return KV_OK;
}

/* Views */

static enum kv_err mem_view_open(struct checkpoint *c, struct checkpoint_view **out)
{
    struct checkpoint_mem *m = mem(c);
    struct checkpoint_view *v = calloc(1, sizeof *v);
    if (v == NULL) return KV_BUSY;
    v->owner = m;
    v->version = m->current;
    v->version->references++;
    v->next = m->views;
    m->views = v;
    *out = v;
    return KV_OK;
}

static enum kv_err mem_view_renew(struct checkpoint_view *v)
{
    assert(v->cursors == NULL); /* as LMDB: a cursor does not outlive its transaction */
    struct mem_version *old = v->version;
    v->version = v->owner->current;
    v->version->references++;
    version_release(old);
    return KV_OK;
}

static void mem_close(struct checkpoint_cursor *i)
{
    if (i == NULL) return;
    struct checkpoint_cursor **p = &i->view->cursors;
    while (*p != i)
        p = &(*p)->next;
    *p = i->next;
    free(i);
}

static void mem_view_close(struct checkpoint_view *v)
{
    if (v == NULL) return;
    assert(v->cursors == NULL);
    struct checkpoint_view **p = &v->owner->views;
    while (*p != v)
        p = &(*p)->next;
    *p = v->next;
    version_release(v->version);
    free(v);
}

static enum kv_err mem_get(struct checkpoint_view *v, enum store_class class, struct kv_slice key,
                           struct kv_slice sub, struct kv_slice *value)
{
    v->owner->reads++;
    const struct mem_row *r = mem_rows_get(&v->version->classes[class], key, sub);
    if (r == NULL) return KV_NOT_FOUND;
    *value = mem_value(r);
    return KV_OK;
}

static enum kv_err mem_seek(struct checkpoint_view *v, enum store_class class, struct kv_slice from,
                            struct checkpoint_cursor **out)
{
    struct checkpoint_cursor *i = malloc(sizeof *i);
    if (i == NULL) return KV_BUSY;
    *i = (struct checkpoint_cursor){
        .view = v,
        .next = v->cursors,
        .class = class,
        .at = mem_rows_find(&v->version->classes[class], from, kv_slice(NULL, 0)),
    };
    v->cursors = i;
    *out = i;
    return KV_OK;
}

static enum kv_err mem_seek_before(struct checkpoint_view *v, enum store_class class, struct kv_slice to,
                                   struct checkpoint_cursor **out)
{
    enum kv_err err = mem_seek(v, class, to, out);
    if (err != KV_OK) return err;
    (*out)->descends = true;
    if (to.size == 0) (*out)->at = (struct mem_place){.leaf = v->version->classes[class].count};
    return KV_OK;
}

static enum kv_err mem_seek_run(struct checkpoint_view *v, uint32_t run, struct kv_slice from, struct checkpoint_cursor **out)
{
    (void)run; /* there is one, without a number */
    return mem_seek(v, STORE_DEDUP, from, out);
}

static enum kv_err mem_seek_record(struct checkpoint_view *v, struct kv_slice from, struct kv_slice sub,
                                   struct checkpoint_cursor **out)
{
    enum kv_err err = mem_seek(v, STORE_DEDUP, from, out);
    if (err == KV_OK) (*out)->at = mem_rows_find(&v->version->classes[STORE_DEDUP], from, sub);
    return err;
}

static enum kv_err mem_next(struct checkpoint_cursor *i, struct store_row *row)
{
    const struct mem_rows *rows = &i->view->version->classes[i->class];
    const struct mem_row *r = i->descends ? mem_rows_previous(rows, &i->at) : mem_rows_next(rows, &i->at);
    if (r == NULL) return KV_NOT_FOUND;
    *row = (struct store_row){.class = i->class, .key = mem_key(r), .sub = mem_sub(r), .value = mem_value(r)};
    return KV_OK;
}

static void mem_touch(struct kv_slice value)
{
    (void)value;
}

static uint64_t mem_faults(struct checkpoint_view *v)
{
    return v->owner->reads_per_fault == 0 ? 0 : v->owner->reads / v->owner->reads_per_fault;
}

void checkpoint_mem_chill(struct checkpoint *c, uint64_t reads_per_fault)
{
    mem(c)->reads_per_fault = reads_per_fault;
}

static uint64_t mem_rows_total(struct checkpoint_view *v, enum store_class class)
{
    return v->version->classes[class].total;
}

static uint64_t mem_bytes_used(struct checkpoint_view *v)
{
    uint64_t bytes = 0;
    for (int k = 0; k < STORE_CLASSES; k++) bytes += v->version->classes[k].bytes;
    return bytes;
}

static enum kv_err mem_format(struct checkpoint_view *v, uint32_t *format)
{
    *format = v->version->format;
    return KV_OK;
}

static enum kv_err mem_marks(struct checkpoint_view *v,
                             void (*each)(void *context, const struct checkpoint_mark *m),
                             void *context)
{
    for (size_t i = 0; i < v->version->mark_count; i++)
        each(context, &v->version->marks[i].mark);
    return KV_OK;
}

static void mem_rotten(const struct checkpoint *c, void (*each)(void *context, struct kv_slice key, const char *where),
                       void *context)
{
    (void)c; /* memory does not rot */
    (void)each;
    (void)context;
}

static enum kv_err mem_verify(struct checkpoint *c, char *why, size_t why_size)
{
    const struct mem_version *v = mem(c)->current;
    for (int k = 0; k < STORE_CLASSES; k++) {
        struct mem_place at = {0};
        const struct mem_row *a = NULL, *b;
        for (size_t i = 0; (b = mem_rows_next(&v->classes[k], &at)) != NULL; a = b, i++) {
            int order = a == NULL ? -1 : kv_slice_cmp(mem_key(a), mem_key(b));
            if (order < 0 || (order == 0 && kv_slice_cmp(mem_sub(a), mem_sub(b)) < 0)) continue;
            snprintf(why, why_size, "class %d: row %zu is out of order", k, i);
            return KV_CORRUPT;
        }
    }
    return KV_OK;
}

static uint64_t mem_bytes(const struct checkpoint *c)
{
    uint64_t bytes = 0;
    for (int k = 0; k < STORE_CLASSES; k++) bytes += mem(c)->current->classes[k].bytes;
    return bytes;
}

static uint64_t plain_bytes(enum store_class class, const struct mem_row *r)
{
    return r->key_size + stored_row_plain_bytes(class, mem_value(r), r->value_size);
}

/* Returns the bytes of the range in one class, and offers each place between its rows as the middle. */
static uint64_t class_size(const struct mem_rows *rows, enum store_class class, struct checkpoint_size *of)
{
    struct mem_place first = mem_rows_find(rows, of->range.from, kv_slice(NULL, 0)), at = first;
    const struct mem_row *r, *previous = NULL;
    uint64_t bytes = 0, before = 0;
    while ((r = mem_rows_next(rows, &at)) != NULL && kv_range_has(of->range, mem_key(r)))
        bytes += plain_bytes(class, r);
    for (at = first; before < bytes; previous = r) {
        r = mem_rows_next(rows, &at);
        if (previous != NULL) checkpoint_size_offer(of, mem_key(previous), mem_key(r), before, bytes - before);
        before += plain_bytes(class, r);
    }
    return bytes;
}

static enum kv_err mem_sizes(struct checkpoint *c, struct checkpoint_size *of, uint32_t count)
{
    const struct mem_rows *classes = mem(c)->current->classes;
    for (uint32_t i = 0; i < count; i++) {
        of[i].other_bytes = of[i].side_bytes = of[i].middle.size = 0;
        of[i].bytes = class_size(&classes[STORE_DATA], STORE_DATA, &of[i]);
        for (int k = STORE_DATA + 1; k < STORE_CLASSES; k++)
            if (row_classes[k].is_sized) of[i].other_bytes += class_size(&classes[k], (enum store_class)k, &of[i]);
    }
    return KV_OK;
}

static enum kv_err mem_trim(struct checkpoint *c)
{
    assert(mem(c)->views == NULL && mem(c)->open == NULL);
    return KV_OK;
}

void checkpoint_mem_crash(struct checkpoint *c)
{
    struct checkpoint_mem *m = mem(c);
    mem_abort(c);
    while (m->views != NULL) {
        while (m->views->cursors != NULL)
            mem_close(m->views->cursors);
        mem_view_close(m->views);
    }
}

static void mem_destroy(struct checkpoint *c)
{
    checkpoint_mem_crash(c);
    version_release(mem(c)->current);
    free(mem(c));
}

struct checkpoint *checkpoint_mem_create(void)
{
    static const struct checkpoint_ops ops = {
        .begin = mem_begin,
        .put = mem_put,
        .del = mem_del,
        .delete_range = mem_delete_range,
        .find = mem_find,
        .mark = mem_mark,
        .format_raise = mem_format_raise,
        .format_written = mem_format_written,
        .is_large = mem_is_large,
        .commit = mem_commit,
        .abort = mem_abort,
        .view_open = mem_view_open,
        .view_renew = mem_view_renew,
        .view_close = mem_view_close,
        .get = mem_get,
        .seek = mem_seek,
        .seek_before = mem_seek_before,
        .seek_run = mem_seek_run,
        .seek_record = mem_seek_record,
        .next = mem_next,
        .close = mem_close,
        .touch = mem_touch,
        .faults = mem_faults,
        .rows = mem_rows_total,
        .bytes_used = mem_bytes_used,
        .format = mem_format,
        .marks = mem_marks,
        .verify = mem_verify,
        .rotten = mem_rotten,
        .bytes = mem_bytes,
        .sizes = mem_sizes,
        .trim = mem_trim,
        .destroy = mem_destroy,
    };
    struct checkpoint_mem *m = calloc(1, sizeof *m);
    if (m == NULL) return NULL;
    m->base.ops = &ops;
    m->current = calloc(1, sizeof *m->current);
    if (m->current == NULL) {
        free(m);
        return NULL;
    }
    m->current->references = 1;
    m->current->format = STORE_FORMAT_BASE;
    return &m->base;
}
