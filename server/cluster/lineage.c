#include "server/cluster/lineage.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/cluster/net/peer.h"
#include "server/core/feature.h"

enum { FORMAT = 1, HEADER_BYTES = 24, FOUNDER_BYTES = 12, SUM_BYTES = 8 };
enum { FILE_BYTES_MAX = HEADER_BYTES + KV_NODES_MAX * FOUNDER_BYTES + SUM_BYTES };
static const char file_name[] = "lineage", file_new[] = "lineage.tmp";
static const char magic[8] = {'k', 'v', 'l', 'i', 'n', 'e', 'a', '\n'};

uint64_t lineage_founder(const struct lineage_record *r, uint32_t node)
{
    for (uint32_t i = 0; i < r->founder_count; i++)
        if (r->founders[i].node == node) return r->founders[i].store;
    return 0;
}

static enum kv_err record_write(struct disk *d, const struct lineage_record *r)
{
    uint8_t bytes[FILE_BYTES_MAX];
    size_t size = HEADER_BYTES;
    memcpy(bytes, magic, sizeof magic);
    le32_put(bytes + 8, FORMAT);
    le32_put(bytes + 12, r->feature_level);
    le16_put(bytes + 16, (uint16_t)r->role);
    le16_put(bytes + 18, (uint16_t)r->partitions);
    le32_put(bytes + 20, r->founder_count);
    for (uint32_t i = 0; i < r->founder_count; i++, size += FOUNDER_BYTES) {
        le32_put(bytes + size, r->founders[i].node);
        le64_put(bytes + size + 4, r->founders[i].store);
    }
    le64_put(bytes + size, kv_hash64(kv_slice(bytes, size), 0));
    return disk_replace(d, file_name, file_new, kv_slice(bytes, size + SUM_BYTES));
}

static enum kv_err record_decode(const uint8_t *p, size_t size, struct lineage_record *out)
{
    if (size < HEADER_BYTES + SUM_BYTES || memcmp(p, magic, sizeof magic) != 0) return KV_CORRUPT;
    size -= SUM_BYTES;
    if (le64_get(p + size) != kv_hash64(kv_slice(p, size), 0)) return KV_CORRUPT;
    uint32_t level = le32_get(p + 12), role = le16_get(p + 16), count = le32_get(p + 20);
    if (le32_get(p + 8) > FORMAT || level > FEATURE_LEVEL_TOP) return KV_VERSION;
    if (role > LINEAGE_FOUNDER || count > KV_NODES_MAX || size != HEADER_BYTES + (size_t)count * FOUNDER_BYTES)
        return KV_CORRUPT;
    *out = (struct lineage_record){.feature_level = level, .role = (enum lineage_role)role, .founder_count = count};
    out->partitions = le16_get(p + 18);
    p += HEADER_BYTES;
    for (uint32_t i = 0; i < count; i++, p += FOUNDER_BYTES) {
        out->founders[i].node = le32_get(p);
        out->founders[i].store = le64_get(p + 4);
    }
    return KV_OK;
}

enum kv_err lineage_read(struct disk *d, struct lineage_record *out)
{
    uint8_t bytes[FILE_BYTES_MAX];
    struct disk_file file;
    size_t size = 0;
    enum kv_err err = d->ops->open(d, file_name, false, &file);
    if (err != KV_OK) return err;
    err = d->ops->read(d, file, 0, bytes, sizeof bytes, &size);
    (void)d->ops->close(d, file);
    return err == KV_OK ? record_decode(bytes, size, out) : err;
}

enum kv_err lineage_open(struct worker *w, char *why, size_t why_size)
{
    struct lineage *l = w->lineage = calloc(1, sizeof *l);
    if (l == NULL) {
        (void)snprintf(why, why_size, "out of memory");
        return KV_NO_SPACE;
    }
    l->w = w;
    enum kv_err err = lineage_read(w->o.disk, &l->durable);
    if (err == KV_VERSION) {
        (void)snprintf(why, why_size, "%s/%s was written by a later version of kvd", w->config->node_data, file_name);
        return err;
    }
    if (err != KV_OK && err != KV_NOT_FOUND)
        JOURNAL(w->journal, store, WARN, "lineage-unread", "err=%s", kv_err_name(err));
    l->now = l->durable;
    return KV_OK;
}

void lineage_save_blocking(struct lineage *l)
{
    if (record_write(l->w->o.disk, &l->now) == KV_OK) l->durable = l->now;
}

static void save_run(struct disk_request *q)
{
    struct lineage *l = container_of(q, struct lineage, save);
    l->save_err = record_write(l->w->o.disk, &l->saving);
}

static void save_done(struct disk_request *q, enum kv_err err)
{
    struct lineage *l = container_of(q, struct lineage, save);
    l->is_saving = false;
    if (err == KV_OK) err = l->save_err;
    if (err != KV_OK) {
        JOURNAL(l->w->journal, store, WARN, "lineage-unsaved", "err=%s", kv_err_name(err));
        l->retry_ns = env_now_ns(l->w->env) + KV_SECONDS(1);
        return;
    }
    l->durable = l->saving;
    peers_beat_soon(l->w->peers);
}

void lineage_save(struct lineage *l)
{
    bool is_saved = l->now.feature_level == l->durable.feature_level && l->now.role == l->durable.role &&
                    l->now.partitions == l->durable.partitions && l->now.founder_count == l->durable.founder_count;
    if (is_saved || l->is_saving || l->w->poisoned || env_now_ns(l->w->env) < l->retry_ns) return;
    l->saving = l->now;
    l->is_saving = true;
    l->save = (struct disk_request){.run = save_run, .done = save_done};
    l->w->o.disk->ops->work(l->w->o.disk, &l->save);
}
