#include "server/cluster/net/history.h"

#include <sodium.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/mutant.h"
#include "client/wire/channel.h"
#include "server/core/address.h"

enum { RUNS_MAX = 64, SAVE_MS = 10000, SAVE_SOON_MS = 1000 };
enum {
    HEADER_BYTES = 16,
    RUN_BYTES = 16,
    WITNESS_BYTES = 12 + HISTORY_MARK_BYTES,
    CHECKSUM_BYTES = 8,
    FILE_BYTES_MAX = HEADER_BYTES + RUNS_MAX * RUN_BYTES + KV_NODES_MAX * WITNESS_BYTES + CHECKSUM_BYTES
};
static const char file_name[] = "history", file_new[] = "history.tmp";
static const char file_magic[8] = {'k', 'v', 'h', 'i', 's', 't', 'o', '\n'};

struct history {
    struct worker *w;
    uint32_t epoch, run_count, witness_count;
    uint64_t seal;
    uint32_t next_epoch; /* not 0: the directory is rolled back */
    struct run {
        uint64_t id, after;
    } runs[RUNS_MAX]; /* oldest first; the last is this process */
    struct witness {
        uint32_t node;
        uint64_t listed;
        struct history_mark mark;
        bool was_rolled_back; /* This is not saved. */
    } witnesses[KV_NODES_MAX];

    bool has_changed, is_urgent, is_saving, has_failed;
    bool is_run_saved;
    uint64_t saved_ns;
    struct disk_request save;
    enum kv_err save_err;
    size_t file_size;
    uint8_t file[FILE_BYTES_MAX];
};

void history_mark_encode(const struct history_mark *m, uint8_t out[HISTORY_MARK_BYTES])
{
    le64_put(out, m->birthmark);
    le64_put(out + 8, m->run);
    le64_put(out + 16, m->position);
    le64_put(out + 24, m->address);
    le32_put(out + 32, m->epoch);
    le64_put(out + 36, m->seal);
}

struct history_mark history_mark_decode(struct kv_slice bytes)
{
    const uint8_t *p = bytes.data;
    if (bytes.size != HISTORY_MARK_BYTES) return (struct history_mark){0};
    return (struct history_mark){.birthmark = le64_get(p),
                                 .run = le64_get(p + 8),
                                 .position = le64_get(p + 16),
                                 .address = le64_get(p + 24),
                                 .epoch = le32_get(p + 32),
                                 .seal = le64_get(p + 36)};
}

/* ---- the file ---- */

static void file_encode(struct history *h)
{
    uint8_t *p = h->file + HEADER_BYTES;
    memcpy(h->file, file_magic, sizeof file_magic);
    le32_put(h->file + 8, h->epoch);
    le16_put(h->file + 12, (uint16_t)h->run_count);
    le16_put(h->file + 14, (uint16_t)h->witness_count);
    for (uint32_t i = 0; i < h->run_count; i++, p += RUN_BYTES) {
        le64_put(p, h->runs[i].id);
        le64_put(p + 8, h->runs[i].after);
    }
    for (uint32_t i = 0; i < h->witness_count; i++, p += WITNESS_BYTES) {
        le32_put(p, h->witnesses[i].node);
        le64_put(p + 4, h->witnesses[i].listed);
        history_mark_encode(&h->witnesses[i].mark, p + 12);
    }
    le64_put(p, kv_hash64(kv_slice(h->file, (size_t)(p - h->file)), 0));
    h->file_size = (size_t)(p - h->file) + CHECKSUM_BYTES;
}

static enum kv_err file_decode(struct history *h)
{
    const uint8_t *p = h->file + HEADER_BYTES;
    uint32_t runs = le16_get(h->file + 12), witnesses = le16_get(h->file + 14);
    size_t size = HEADER_BYTES + (size_t)runs * RUN_BYTES + (size_t)witnesses * WITNESS_BYTES;
    if (memcmp(h->file, file_magic, sizeof file_magic) != 0 || runs > RUNS_MAX || witnesses > KV_NODES_MAX ||
        h->file_size != size + CHECKSUM_BYTES || le64_get(h->file + size) != kv_hash64(kv_slice(h->file, size), 0))
        return KV_CORRUPT;
    h->epoch = le32_get(h->file + 8);
    for (; h->run_count < runs; p += RUN_BYTES) h->runs[h->run_count++] = (struct run){le64_get(p), le64_get(p + 8)};
    for (; h->witness_count < witnesses; p += WITNESS_BYTES)
        h->witnesses[h->witness_count++] =
            (struct witness){le32_get(p), le64_get(p + 4),
                             .mark = history_mark_decode(kv_slice(p + 12, HISTORY_MARK_BYTES))};
    return KV_OK;
}

static enum kv_err file_read(struct history *h)
{
    struct disk *d = h->w->o.disk;
    struct disk_file file;
    enum kv_err err = d->ops->open(d, file_name, false, &file);
    if (err != KV_OK) return err;
    err = d->ops->read(d, file, 0, h->file, sizeof h->file, &h->file_size);
    (void)d->ops->close(d, file);
    return err == KV_OK ? file_decode(h) : err;
}

static uint64_t position_of(const struct history *h)
{
    return log_position(store_log(h->w->store));
}

static uint64_t seal_of(const struct channel_identity *self)
{
    uint8_t hash[crypto_generichash_BYTES];
    (void)crypto_generichash(hash, sizeof hash, (const uint8_t *)file_magic, sizeof file_magic, self->secret_key,
                             sizeof self->secret_key);
    return le64_get(hash) | 1;
}

struct history *history_open(struct worker *w, uint64_t run)
{
    struct history *h = calloc(1, sizeof *h);
    if (h == NULL) return NULL;
    h->w = w;
    h->seal = seal_of(w->o.identity);
    enum kv_err err = file_read(h);
    if (err != KV_OK && err != KV_NOT_FOUND)
        JOURNAL(w->journal, store, WARN, "history-unread", "err=%s", kv_err_name(err));
    while (h->run_count > 0 && h->runs[h->run_count - 1].after >= position_of(h)) h->run_count--; /* wrote nothing */
    if (h->run_count == RUNS_MAX) memmove(h->runs, h->runs + 1, --h->run_count * sizeof *h->runs);
    h->runs[h->run_count++] = (struct run){run, position_of(h)};
    h->has_changed = h->is_urgent = true;
    return h;
}

static void save_run(struct disk_request *q)
{
    struct history *h = container_of(q, struct history, save);
    h->save_err = disk_replace(h->w->o.disk, file_name, file_new, kv_slice(h->file, h->file_size));
}

static void save_done(struct disk_request *q, enum kv_err err)
{
    struct history *h = container_of(q, struct history, save);
    if (err == KV_OK) err = h->save_err;
    if (err != KV_OK && !h->has_failed)
        JOURNAL(h->w->journal, store, WARN, "history-unsaved", "err=%s", kv_err_name(err));
    h->is_saving = false;
    h->has_failed = err != KV_OK;
    h->has_changed |= h->has_failed;
    h->is_run_saved |= !h->has_failed;
}

static void save(struct history *h, uint64_t now_ns)
{
    if (!h->has_changed || h->is_saving || h->w->poisoned) return;
    file_encode(h);
    h->has_changed = h->is_urgent = false;
    h->is_saving = true;
    h->saved_ns = now_ns;
    h->save = (struct disk_request){.run = save_run, .done = save_done};
    h->w->o.disk->ops->work(h->w->o.disk, &h->save);
}

void history_tick(struct history *h, uint64_t now_ns)
{
    if (h->saved_ns == 0 || now_ns >= h->saved_ns + KV_MS(h->is_urgent ? SAVE_SOON_MS : SAVE_MS)) save(h, now_ns);
}

void history_save_soon(struct history *h)
{
    h->is_urgent |= h->has_changed;
}

void history_stop(struct history *h)
{
    if (h->witness_count > 0) save(h, env_now_ns(h->w->env));
}

/* ---- as a witness ---- */

static uint64_t address_hash(const char *host, uint16_t port)
{
    return kv_hash64(kv_str(host), port) | 1;
}

static uint64_t listed_address(const struct history *h, uint32_t node)
{
    const struct config_node *n = config_node(h->w->config, node);
    return n == NULL ? 0 : address_hash(n->host, n->native);
}

static uint32_t witness_index(const struct history *h, uint32_t node) /* witness_count: there is none */
{
    uint32_t i = 0;
    while (i < h->witness_count && h->witnesses[i].node != node) i++;
    return i;
}

static uint32_t witness_add(struct history *h, uint32_t node) /* KV_NODES_MAX: no room */
{
    uint32_t i = 0;
    while (i < h->witness_count && nodes_find(h->w, h->witnesses[i].node) != NULL) i++;
    if (i == KV_NODES_MAX) return i;
    h->witness_count += i == h->witness_count;
    h->witnesses[i] = (struct witness){.node = node};
    return i;
}

void history_witness(struct history *h, uint32_t node, const struct history_mark *m)
{
    if (m->run == 0) return;
    uint32_t i = witness_index(h, node);
    if (i == h->witness_count && (i = witness_add(h, node)) == KV_NODES_MAX) return;
    struct witness *x = &h->witnesses[i];
    uint64_t listed = listed_address(h, node);
    bool is_new = m->run != x->mark.run || m->address != x->mark.address || m->epoch != x->mark.epoch;
    h->is_urgent |= is_new;
    h->has_changed |= is_new || m->position != x->mark.position || listed != x->listed;
    bool is_rolled_back = x->mark.run != 0 && m->birthmark == x->mark.birthmark && m->epoch > x->mark.epoch;
    *x = (struct witness){node, listed, *m, x->was_rolled_back || is_rolled_back};
}

bool history_saw_rollback(const struct history *h, uint32_t node)
{
    uint32_t i = witness_index(h, node);
    return i < h->witness_count && h->witnesses[i].was_rolled_back;
}

bool history_saw_any_rollback(const struct history *h)
{
    for (uint32_t i = 0; i < h->witness_count; i++)
        if (h->witnesses[i].was_rolled_back) return true;
    return false;
}

void history_forget_rollbacks(struct history *h)
{
    for (uint32_t i = 0; i < h->witness_count; i++) h->witnesses[i].was_rolled_back = false;
}

struct history_mark history_mark_of(const struct history *h, uint32_t node)
{
    uint32_t i = witness_index(h, node);
    if (i == h->witness_count) return (struct history_mark){0};
    struct history_mark m = h->witnesses[i].mark;
    if (h->witnesses[i].listed != listed_address(h, node)) m.address = 0;
    return m;
}

/* ---- of this directory ---- */

static uint64_t run_at(const struct history *h, uint64_t position) /* 0: one before those that are listed */
{
    uint32_t i = h->run_count;
    while (i > 0 && h->runs[i - 1].after >= position) i--;
    return i == 0 ? 0 : h->runs[i - 1].id;
}

static uint64_t own_address(const struct history *h)
{
    struct env_addr now;
    (void)address_has_moved(h->w, &now);
    return address_hash(now.host, now.port);
}

struct history_mark history_own_mark(const struct history *h)
{
    if (!h->is_run_saved || history_is_rolled_back(h)) return (struct history_mark){0};
    return (struct history_mark){.birthmark = store_birthmark(h->w->store),
                                 .run = run_at(h, position_of(h)),
                                 .position = position_of(h),
                                 .address = own_address(h),
                                 .epoch = h->epoch,
                                 .seal = h->seal};
}

enum history_verdict history_judge(const struct history *h, const struct history_mark *m)
{
    if (m->run == 0 || m->birthmark != store_birthmark(h->w->store) || m->epoch < h->epoch) return HISTORY_CURRENT;
    uint64_t run = run_at(h, m->position);
    bool has_mark = m->position <= position_of(h) && (run == 0 || run == m->run);
    if (has_mark || MUTANT(older_directory_unnoticed)) return HISTORY_CURRENT;
    return m->address == 0 || m->address == own_address(h) ? HISTORY_RESTORED : HISTORY_COPY;
}

bool history_is_outgrown(const struct history *h, uint64_t seal)
{
    return h->w->members->count == 1 && seal == h->seal;
}

bool history_note_rollback(struct history *h, const struct history_mark *m)
{
    bool is_news = !history_is_rolled_back(h);
    if (m->epoch >= h->next_epoch) h->next_epoch = m->epoch + 1;
    return is_news;
}

bool history_is_rolled_back(const struct history *h)
{
    return h->next_epoch != 0;
}

void history_resume(struct history *h)
{
    assert(h->next_epoch > h->epoch);
    h->epoch = h->next_epoch;
    h->next_epoch = 0;
    h->has_changed = h->is_urgent = true;
}
