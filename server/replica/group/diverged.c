#include "server/replica/group/diverged.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/replica/group/group.h"

/* The steps: a checkpoint, an export of the replica's rows, fetching the entries behind it, and putting both files in
 * place. After a failure or a restart all are taken again, since the replica is unchanged until the last has ended. */

constexpr uint64_t RETRY_S = 5;
constexpr size_t FETCH_BYTES = 4 << 20;
constexpr size_t NAME_BYTES = 64;

struct diverged { /* There is one for each replica that has diverged since the start. */
    struct diverged *next;
    struct worker *w;
    uint32_t group;
    raft_id replica;
    enum { DIVERGED_FAILED, DIVERGED_SAVING, DIVERGED_SAVED } state;
    enum kv_err err; /* of the last attempt that has ended */
    uint64_t retry_ns;
    uint64_t last, last_term; /* The end of the log when the attempt began. */
    bool was_saved;
    char export_file[NAME_BYTES];
    struct kv_buf tail;
    enum kv_err write_err;
    struct store_wait checkpoint;
    struct store_export export;
    struct log_fetch fetch;
    struct disk_request write;
};

static void finish(struct diverged *d, enum kv_err err)
{
    struct worker *w = d->w;
    assert(d->state == DIVERGED_SAVING);
    kv_buf_free(&d->tail);
    if (err != KV_OK && d->export_file[0] != '\0') store_file_remove(w->store, d->export_file);
    d->export_file[0] = '\0';
    d->state = err == KV_OK ? DIVERGED_SAVED : DIVERGED_FAILED;
    d->err = err;
    d->was_saved |= err == KV_OK;
    d->retry_ns = env_now_ns(w->env) + KV_SECONDS(RETRY_S);
    w->replicas->diverged_saved += err == KV_OK;
    if (err == KV_OK)
        JOURNAL(w->journal, raft, WARN, "replica-set-aside", "group=%u replica=%u last=%llu next=\"kvctl doctor\"",
                d->group, d->replica, (unsigned long long)d->last);
    else
        JOURNAL(w->journal, raft, ERROR, "replica-not-set-aside", "group=%u replica=%u err=%s action=\"%s\"", d->group,
                d->replica, kv_err_name(err), "it is not rebuilt until that succeeds");
}

static enum kv_err file_sync(struct disk *disk, const char *name)
{
    struct disk_file file;
    enum kv_err err = disk->ops->open(disk, name, false, &file);
    if (err != KV_OK) return err;
    err = disk->ops->sync(disk, file);
    (void)disk->ops->close(disk, file);
    return err;
}

static void write_run(struct disk_request *q)
{
    struct diverged *d = container_of(q, struct diverged, write);
    struct disk *disk = d->w->o.disk;
    char rows[NAME_BYTES], tail[NAME_BYTES];
    unsigned long long term = d->last_term, index = d->last;
    (void)snprintf(rows, sizeof rows, DIVERGED_PREFIX "%u-%llu-%llu" DIVERGED_ROWS, d->group, term, index);
    (void)snprintf(tail, sizeof tail, DIVERGED_PREFIX "%u-%llu-%llu" DIVERGED_TAIL, d->group, term, index);
    enum kv_err err = disk_replace(disk, tail, DIVERGED_PREFIX "tail.tmp", kv_buf_slice(&d->tail));
    if (err == KV_OK) err = file_sync(disk, d->export_file);
    if (err == KV_OK) err = disk->ops->rename(disk, d->export_file, rows);
    d->write_err = err == KV_OK ? disk->ops->sync_dir(disk) : err;
}

static void write_done(struct disk_request *q, enum kv_err err)
{
    struct diverged *d = container_of(q, struct diverged, write);
    finish(d, err == KV_OK ? d->write_err : err);
}

static void write_files(struct diverged *d)
{
    uint8_t checksum[sizeof(uint64_t)];
    le64_put(checksum, kv_hash64(kv_buf_slice(&d->tail), 0));
    kv_buf_append(&d->tail, checksum, sizeof checksum);
    if (d->tail.failed) {
        finish(d, KV_NO_MEMORY);
        return;
    }
    d->write = (struct disk_request){.run = write_run, .done = write_done, .lane = DISK_LANE_BULK};
    d->w->o.disk->ops->work(d->w->o.disk, &d->write);
}

static void fetch_from(struct diverged *d, uint64_t first);

static void fetched(struct log_fetch *f, enum kv_err err)
{
    struct diverged *d = container_of(f, struct diverged, fetch);
    uint64_t index = f->first;
    for (uint32_t i = 0; err == KV_OK && i < f->entry_count; i++, index++) {
        uint8_t header[DIVERGED_ENTRY_HEADER_BYTES];
        le64_put(header, index);
        le64_put(header + 8, f->entries[i].term);
        le32_put(header + 16, (uint32_t)f->entries[i].bytes.size);
        kv_buf_append(&d->tail, header, sizeof header);
        kv_buf_append_slice(&d->tail, f->entries[i].bytes);
    }
    if (err == KV_OK && index == f->first) err = KV_NOT_FOUND;
    log_fetch_free(f);
    if (err == KV_OK) fetch_from(d, index);
    else finish(d, err);
}

static void fetch_from(struct diverged *d, uint64_t first)
{
    if (first > d->last) {
        write_files(d);
        return;
    }
    d->fetch = (struct log_fetch){.done = fetched, .group = d->group, .first = first, .bytes_max = FETCH_BYTES};
    log_fetch(store_log(d->w->store), &d->fetch);
}

static void exported(struct store_export *e, enum kv_err err)
{
    struct diverged *d = container_of(e, struct diverged, export);
    uint64_t index = e->out.index;
    static_assert(sizeof d->export_file == sizeof e->out.file);
    memcpy(d->export_file, e->out.file, sizeof d->export_file);
    e->out.file[0] = '\0'; /* The file is ours now. */
    store_export_free(d->w->store, e);
    if (err == KV_OK) fetch_from(d, index + 1);
    else finish(d, err);
}

/* The checkpoint only keeps the tail short, so the rest goes on without it. */
static void checkpointed(struct store_wait *wait, enum kv_err)
{
    struct diverged *d = container_of(wait, struct diverged, checkpoint);
    d->export = (struct store_export){.done = exported, .group = d->group};
    store_export(d->w->store, &d->export);
}

static uint64_t last_index(const struct group *g)
{
    struct raft_status status;
    raft_status(g->raft, env_now_ns(g->w->env), &status);
    return status.last;
}

static void begin(struct diverged *d, const struct group *g)
{
    struct worker *w = d->w;
    if (d->state == DIVERGED_SAVING || env_now_ns(w->env) < d->retry_ns || w->stopping || w->poisoned) return;
    d->state = DIVERGED_SAVING;
    d->last = last_index(g);
    d->last_term = log_term(store_log(w->store), g->id, d->last);
    d->checkpoint = (struct store_wait){.done = checkpointed};
    store_checkpoint(w->store, &d->checkpoint);
    worker_turn(w);
}

/* Returns the replica if it is still open and has something that the files lack. */
static struct group *unsaved_replica(const struct diverged *d)
{
    struct group *g = worker_group(d->w, d->group);
    return d->state != DIVERGED_SAVED && g != nullptr && g->replica == d->replica && !g->rowless ? g : nullptr;
}

static struct diverged *find(const struct group *g)
{
    struct diverged *d = g->w->replicas->diverged;
    while (d != nullptr && (d->group != g->id || d->replica != g->replica)) d = d->next;
    return d;
}

bool diverged_was_saved(const struct group *g)
{
    const struct diverged *d = find(g);
    return d != nullptr && d->was_saved;
}

bool diverged_save(struct group *g)
{
    struct group_state *s = g->w->replicas;
    if (g->rowless) return true;
    struct diverged *d = find(g);
    if (d == nullptr) {
        d = malloc(sizeof *d);
        if (d == nullptr) return false;
        *d = (struct diverged){.next = s->diverged, .w = g->w, .group = g->id, .replica = g->replica};
        s->diverged = d;
    }
    if (d->state == DIVERGED_SAVED && d->last == last_index(g)) return true;
    if (d->state == DIVERGED_SAVED) d->state = DIVERGED_FAILED; /* It has followed a leader of its own history since. */
    begin(d, g);
    return false;
}

bool diverged_protects(struct worker *w, struct kv_range range)
{
    bool protects = false;
    for (struct diverged *d = w->replicas->diverged; d != nullptr; d = d->next) {
        const struct group *g = unsaved_replica(d);
        if (g == nullptr) continue;
        struct kv_range held = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
        if (!kv_range_meets(range, held)) continue;
        begin(d, g);
        protects = true;
    }
    return protects;
}

bool diverged_is_saving(const struct worker *w)
{
    const struct diverged *d = w->replicas->diverged;
    while (d != nullptr && unsaved_replica(d) == nullptr) d = d->next;
    return d != nullptr;
}

enum kv_err diverged_error(const struct worker *w)
{
    for (const struct diverged *d = w->replicas->diverged; d != nullptr; d = d->next)
        if (d->err != KV_OK && unsaved_replica(d) != nullptr) return d->err;
    return KV_OK;
}

uint32_t diverged_saved_count(const struct worker *w)
{
    return w->replicas->diverged_saved;
}

void diverged_free(struct worker *w)
{
    for (struct diverged *d; (d = w->replicas->diverged) != nullptr;) {
        w->replicas->diverged = d->next;
        log_fetch_free(&d->fetch);
        kv_buf_free(&d->tail);
        free(d);
    }
}
