#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "storage/disk/mark.h"
#include "storage/format/command.h"
#include "storage/store/diverged_file.h"
#include "storage/store/snapshot_file.h"
#include "tools/kvlog/kvlog.h"

/* Presents the files of diverged replicas as the state and the log of a store. Within a class the rows must come in
 * order, so the files are read by ascending range. Of files whose ranges overlap, only the latest replica is read. */

constexpr size_t NAME_BYTES = 64;

struct replica_file {
    char name[NAME_BYTES];
    uint32_t group, replica;
    uint64_t index;
    struct kv_key from, to;
    enum kv_err err; /* Why its header cannot be read, or KV_OK. */
    bool is_hidden;  /* A later replica has some of its keys. */
};

static void name_collect(void *context, const char *name, uint64_t)
{
    struct replica_file file = {};
    if (!diverged_is_rows_file(name) || strlen(name) >= NAME_BYTES) return;
    memcpy(file.name, name, strlen(name));
    kv_buf_append(context, &file, sizeof file);
}

bool kvlog_has_diverged(const struct kvlog *k)
{
    struct kv_buf files = {};
    (void)k->disk->ops->list(k->disk, name_collect, &files);
    bool has_some = files.size > 0;
    kv_buf_free(&files);
    return has_some;
}

static struct kv_range range_of(const struct replica_file *f)
{
    return (struct kv_range){kv_key_slice(&f->from), kv_key_slice(&f->to)};
}

static int file_order(const void *a, const void *b)
{
    return kv_slice_cmp(range_of(a).from, range_of(b).from);
}

static void header_read(const struct kvlog *k, struct replica_file *f)
{
    struct snapshot_reader r = {};
    struct descriptor d;
    f->err = snapshot_open(&r, k->disk, f->name);
    if (f->err == KV_OK) f->err = descriptor_decode(r.mark.descriptor, &d);
    if (f->err == KV_OK) {
        f->group = r.mark.group;
        f->replica = r.mark.replica;
        f->index = r.mark.index;
        f->from = d.from;
        f->to = d.to;
    }
    snapshot_finish(&r);
}

struct listing {
    struct kv_buf memory;
    struct replica_file *first, *end;
};

static enum kv_err listing_read(const struct kvlog *k, struct listing *l)
{
    *l = (struct listing){};
    enum kv_err err = k->disk->ops->list(k->disk, name_collect, &l->memory);
    if (err != KV_OK || l->memory.failed || l->memory.size == 0) return l->memory.failed ? KV_BUSY : err;
    size_t count = l->memory.size / sizeof *l->first;
    l->first = (void *)l->memory.data;
    l->end = l->first + count;
    for (struct replica_file *f = l->first; f < l->end; f++) header_read(k, f);
    qsort(l->first, count, sizeof *l->first, file_order);
    for (struct replica_file *a = l->first; a < l->end; a++)
        for (struct replica_file *b = a + 1; a->err == KV_OK && b < l->end; b++) {
            if (b->err != KV_OK || !kv_range_meets(range_of(a), range_of(b))) continue;
            bool is_earlier = a->replica != b->replica ? a->replica < b->replica : a->index < b->index;
            (is_earlier ? a : b)->is_hidden = true;
        }
    return KV_OK;
}

/* LMDB keeps the `sub` of a row in front of its value. */
static enum kv_err row_tell(struct lmdb_walk *w, const struct store_row *row, struct kv_buf *scratch)
{
    const char *database = row_classes[row->class].name;
    if (w->is_wanted != nullptr && !w->is_wanted(database)) return KV_OK;
    if (row->sub.size == 0) return w->row(w->context, database, row->key, row->value, 0);
    kv_buf_clear(scratch);
    kv_buf_append_slice(scratch, row->sub);
    kv_buf_append_slice(scratch, row->value);
    return scratch->failed ? KV_BUSY : w->row(w->context, database, row->key, kv_buf_slice(scratch), 0);
}

/* Returns the error of w->row, and leaves that of the file in f->err. */
static enum kv_err file_walk(const struct kvlog *k, struct replica_file *f, struct lmdb_walk *w)
{
    struct snapshot_reader r = {};
    struct kv_buf scratch = {};
    struct store_row row;
    uint8_t key[MARK_KEY_BYTES];
    enum kv_err err = KV_OK;
    f->err = snapshot_open(&r, k->disk, f->name);
    if (f->err == KV_OK) err = mark_write(&r.mark, key, &scratch);
    if (f->err == KV_OK && err == KV_OK)
        err = w->row(w->context, "marks", kv_slice(key, sizeof key), kv_buf_slice(&scratch), 0);
    while (f->err == KV_OK && err == KV_OK) {
        enum kv_err next = snapshot_next(&r, &row);
        if (next == KV_NOT_FOUND) break;
        if (next == KV_OK) err = row_tell(w, &row, &scratch);
        else f->err = next;
    }
    kv_buf_free(&scratch);
    snapshot_finish(&r);
    return err;
}

enum kv_err kvlog_diverged_walk(const struct kvlog *k, struct lmdb_walk *w)
{
    struct listing l;
    enum kv_err err = listing_read(k, &l);
    for (struct replica_file *f = l.first; err == KV_OK && f < l.end; f++) {
        if (f->err == KV_OK && !f->is_hidden) err = file_walk(k, f, w);
        if (f->err == KV_OK) continue;
        struct lmdb_damage d = {.database = "", .what = f->name, .has_range = f->from.size > 0};
        d.from = range_of(f).from;
        d.to = range_of(f).to;
        w->damages++;
        if (w->damage != nullptr) w->damage(w->context, &d);
    }
    kv_buf_free(&l.memory);
    return err;
}

/* Returns false if the file is missing or damaged. */
static bool tail_read(const struct kvlog *k, const char *name, struct kv_buf *out)
{
    struct disk_file file;
    uint64_t size = 0;
    if (k->disk->ops->open(k->disk, name, false, &file) != KV_OK) return false;
    (void)k->disk->ops->size(k->disk, file, &size);
    (void)k->disk->ops->close(k->disk, file);
    uint8_t *bytes = size < sizeof(uint64_t) ? nullptr : kv_buf_reserve(out, size);
    if (bytes == nullptr || kvlog_file_read(k, name, bytes, size) != size) return false;
    kv_buf_commit(out, size - sizeof(uint64_t));
    return le64_get(bytes + out->size) == kv_hash64(kv_buf_slice(out), 0);
}

static bool tail_scan(const struct kvlog *k, const struct replica_file *f,
                      void (*each)(void *context, const struct log_record *r), void *context)
{
    char name[NAME_BYTES];
    struct kv_buf tail = {};
    (void)snprintf(name, sizeof name, "%.*s" DIVERGED_TAIL, (int)(strlen(f->name) - strlen(DIVERGED_ROWS)), f->name);
    bool is_whole = tail_read(k, name, &tail);
    struct kv_slice rest = kv_buf_slice(&tail);
    while (is_whole && rest.size > 0) {
        is_whole = rest.size >= DIVERGED_ENTRY_HEADER_BYTES &&
                   le32_get(rest.data + 16) <= rest.size - DIVERGED_ENTRY_HEADER_BYTES;
        if (!is_whole) break;
        struct log_record r = {.kind = LOG_RECORD_ENTRY,
                               .group = f->group,
                               .index = le64_get(rest.data),
                               .term = le64_get(rest.data + 8),
                               .bytes = kv_slice(rest.data + DIVERGED_ENTRY_HEADER_BYTES, le32_get(rest.data + 16))};
        each(context, &r);
        rest = kv_slice(r.bytes.data + r.bytes.size, rest.size - DIVERGED_ENTRY_HEADER_BYTES - r.bytes.size);
    }
    if (!is_whole) (void)fprintf(stderr, "%s%s: missing or damaged: the last writes may be lost\n", k->place, name);
    kv_buf_free(&tail);
    return is_whole;
}

enum kv_err kvlog_diverged_scan(const struct kvlog *k, void (*each)(void *context, const struct log_record *r),
                                void *context, uint64_t *lost)
{
    struct listing l;
    enum kv_err err = listing_read(k, &l);
    for (const struct replica_file *f = l.first; err == KV_OK && f < l.end; f++) {
        if (f->is_hidden)
            (void)fprintf(stderr, "%s%s is not read, since a later file has its keys; next: move that away\n", k->place,
                          f->name);
        if (f->err == KV_OK) *lost += f->is_hidden || !tail_scan(k, f, each, context);
    }
    kv_buf_free(&l.memory);
    return err;
}
