#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/list.h"
#include "client/base/map.h"
#include "client/base/text.h"
#include "client/kv_cache_impl.h"
#include "client/kv_client.h"
#include "client/kv_watch.h"

/* A blocking handle has no thread that could receive invalidations, so a read that finds the cache older than the
 * bound first catches up with the feed. Invariants:
 * (1) An entry was read linearizably after the cursor was taken, so the feed has every later change of its key.
 * (2) Every change acknowledged before confirmed_ns has been applied to the entries.
 * (3) Without a cursor there are no entries. */
enum {
    BYTES_DEFAULT = 16 << 20,
    STALENESS_MS_DEFAULT = 100,
    BATCHES_MAX = 4, /* a longer backlog costs more than starting again */
    RETRY_MS = 1000,
    MAP_BYTES_PER_ENTRY = 2 * sizeof(struct kv_map_entry),
};
#define CATCH_UP_WAIT_MS "500"

struct entry {
    struct kv_list by_use;
    uint64_t hash, read_ns;
    struct kv_version version;
    uint64_t expire_ms;
    bool exists;
    size_t key_size, value_size;
    uint8_t bytes[]; /* the key, then the value */
};

struct near_cache {
    struct kv *kv;
    struct env *env;
    size_t bytes_max;
    uint64_t staleness_ns, confirmed_ns, retry_ns;
    bool has_written; /* keys that it cannot name */
    struct kv_batch batch;
    struct kv_map entries;
    struct kv_list by_use; /* the least recent first */
    struct kv_buf key, value;
    struct kv_cache_stats stats;
};

/* ---- entries ---- */

static size_t cost_of(size_t key_size, size_t value_size)
{
    return sizeof(struct entry) + MAP_BYTES_PER_ENTRY + key_size + value_size;
}

static struct entry *find(const struct near_cache *c, struct kv_slice key)
{
    struct entry *e = kv_map_get(&c->entries, kv_hash64(key, 0));
    return e != NULL && kv_slice_eq(kv_slice(e->bytes, e->key_size), key) ? e : NULL;
}

static void drop(struct near_cache *c, struct entry *e)
{
    if (e == NULL) return;
    kv_map_remove(&c->entries, e->hash);
    kv_list_remove(&e->by_use);
    c->stats.bytes -= cost_of(e->key_size, e->value_size);
    free(e);
}

static void flush(struct near_cache *c)
{
    kv_list_each(at, &c->by_use) drop(c, container_of(at, struct entry, by_use));
    c->stats.flushes++;
}

static void keep(struct near_cache *c, struct kv_slice key, const struct kv_result *r, uint64_t read_ns)
{
    uint64_t hash = kv_hash64(key, 0);
    size_t cost = cost_of(key.size, r->value.size);
    drop(c, kv_map_get(&c->entries, hash));
    if (cost > c->bytes_max) return;
    kv_list_each(at, &c->by_use)
    {
        if (c->stats.bytes + cost <= c->bytes_max) break;
        drop(c, container_of(at, struct entry, by_use));
        c->stats.evictions++;
    }
    struct entry *e = malloc(sizeof *e + key.size + r->value.size);
    if (e == NULL || !kv_map_put(&c->entries, hash, e)) {
        free(e);
        return;
    }
    *e = (struct entry){.hash = hash, .read_ns = read_ns, .version = r->version, .expire_ms = r->expire_ms};
    e->exists = r->err == KV_OK;
    e->key_size = key.size;
    e->value_size = r->value.size;
    if (key.size > 0) memcpy(e->bytes, key.data, key.size);
    if (r->value.size > 0) memcpy(e->bytes + key.size, r->value.data, r->value.size);
    kv_list_append(&c->by_use, &e->by_use);
    c->stats.bytes += cost;
}

/* ---- following the feed ---- */

static void invalidate(struct near_cache *c, const struct kv_event *event)
{
    if (event->type == KV_EVENT_FLUSH) {
        flush(c);
        return;
    }
    struct entry *e = find(c, event->key);
    if (e == NULL || kv_version_cmp(event->version, e->version) <= 0) return; /* it was read after that change */
    drop(c, e);
    c->stats.invalidations++;
}

/* One round trip. Without a cursor it takes one. */
static enum kv_err read_feed(struct near_cache *c, struct kv_result *out)
{
    struct kv_buf cursor = {0};
    char flags[21];
    if (c->batch.cursor.count > 0) kv_cursor_encode(&c->batch.cursor, &cursor);
    struct kv_slice args[4] = {kv_buf_slice(&cursor), kv_str(""), kv_str(CATCH_UP_WAIT_MS),
                               kv_slice(flags, kv_format_i64(KV_WATCH_NO_VALUES | KV_WATCH_CATCH_UP, flags))};
    enum kv_err err = cursor.failed ? KV_NO_MEMORY : kv_command(c->kv, KV_OP_KVWATCH, args, 4, out);
    kv_buf_free(&cursor);
    if (err != KV_OK) return err;
    err = kv_batch_take(&c->batch, out->value);
    for (struct kv_event e; err == KV_OK && (err = kv_batch_next(&c->batch, &e)) == KV_OK;) invalidate(c, &e);
    if (err != KV_NOT_FOUND) (void)snprintf(out->text, sizeof out->text, "the feed: %s", kv_err_text(err));
    return err == KV_NOT_FOUND ? KV_OK : err;
}

static void confirm(struct near_cache *c)
{
    struct kv_result r;
    bool had_cursor = c->batch.cursor.count > 0;
    if (!had_cursor && env_now_ns(c->env) < c->retry_ns) return;
    enum kv_err err = KV_OK;
    for (int i = 0; i < BATCHES_MAX && err == KV_OK; i++) {
        uint64_t asked_ns = env_now_ns(c->env);
        err = read_feed(c, &r);
        if (err == KV_OK && (c->batch.has_caught_up || !had_cursor)) {
            c->confirmed_ns = asked_ns;
            c->has_written = false;
            return;
        }
        if (env_now_ns(c->env) - asked_ns > KV_MS(RETRY_MS) / 4) err = KV_TIMEOUT; /* a partition does not answer */
    }
    if (had_cursor) flush(c);
    kv_batch_free(&c->batch);
    c->retry_ns = err == KV_OK ? 0 : env_now_ns(c->env) + KV_MS(RETRY_MS);
}

/* ---- reads and writes ---- */

/* A key expires before its event is logged, so an entry with a deadline is only as recent as its own read. */
static bool serve(struct near_cache *c, struct kv_slice key, struct kv_result *out)
{
    struct entry *e = c->has_written ? NULL : find(c, key);
    if (e == NULL) return false;
    uint64_t since_ns = e->expire_ms == 0 && c->confirmed_ns > e->read_ns ? c->confirmed_ns : e->read_ns;
    uint64_t age_ns = env_now_ns(c->env) - since_ns;
    if (age_ns >= c->staleness_ns || (e->expire_ms != 0 && env_wall_ms(c->env) >= e->expire_ms)) return false;
    kv_buf_clear(&c->value); /* a copy, since the caller may pass it to a write that drops the entry */
    kv_buf_append(&c->value, e->bytes + e->key_size, e->value_size);
    if (c->value.failed) return false;
    kv_list_append(&c->by_use, &e->by_use);
    memset(out, 0, offsetof(struct kv_result, text));
    out->err = e->exists ? KV_OK : KV_NOT_FOUND;
    out->value = kv_buf_slice(&c->value);
    out->version = e->version;
    out->expire_ms = e->expire_ms;
    out->level = KV_LEVEL_BOUNDED;
    out->stale_ms = (uint32_t)(age_ns / KV_MS(1)) + 1;
    const char *text = e->exists ? "" : kv_err_text(KV_NOT_FOUND);
    memcpy(out->text, text, strlen(text) + 1);
    c->stats.hits++;
    return true;
}

enum kv_err near_cache_get(struct near_cache *c, struct kv_slice key, struct kv_result *out)
{
    if (serve(c, key, out)) return out->err;
    kv_buf_clear(&c->key); /* it may be the value of the handle's last call */
    kv_buf_append_slice(&c->key, key);
    if (c->key.failed) return kv_command(c->kv, KV_OP_KVGET, &key, 1, out);
    key = kv_buf_slice(&c->key);
    if (c->has_written || env_now_ns(c->env) - c->confirmed_ns >= c->staleness_ns) {
        confirm(c);
        if (serve(c, key, out)) return out->err;
    }
    c->stats.misses++;
    uint64_t read_ns = env_now_ns(c->env);
    enum kv_err err = kv_command(c->kv, KV_OP_KVGET, &key, 1, out);
    if (c->batch.cursor.count > 0 && (err == KV_OK || err == KV_NOT_FOUND)) keep(c, key, out, read_ns);
    return err;
}

void near_cache_before_write(struct near_cache *c, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    bool names_its_key = op >= KV_OP_KVPUT && op <= KV_OP_KVINCR && arg_count > 0;
    if (names_its_key) drop(c, find(c, args[0]));
    else c->has_written = true;
}

/* ---- life ---- */

enum kv_err near_cache_open(struct kv *kv, const struct kv_cache_options *o, struct near_cache **cache,
                            struct kv_result *out)
{
    struct near_cache *c = calloc(1, sizeof *c);
    (void)snprintf(out->text, sizeof out->text, "%s", kv_err_text(KV_NO_MEMORY));
    out->err = KV_NO_MEMORY;
    if (c == NULL) return out->err;
    c->kv = kv;
    c->env = kv_client_env(kv_client_of(kv));
    c->bytes_max = o->bytes_max != 0 ? o->bytes_max : BYTES_DEFAULT;
    c->staleness_ns = KV_MS(o->staleness_ms != 0 ? o->staleness_ms : STALENESS_MS_DEFAULT);
    c->confirmed_ns = env_now_ns(c->env);
    kv_list_init(&c->by_use);
    out->err = read_feed(c, out);
    if (out->err == KV_OK) *cache = c;
    else near_cache_close(c);
    return out->err;
}

void near_cache_close(struct near_cache *c)
{
    if (c == NULL) return;
    flush(c);
    kv_map_free(&c->entries);
    kv_batch_free(&c->batch);
    kv_buf_free(&c->key);
    kv_buf_free(&c->value);
    free(c);
}

struct kv_cache_stats near_cache_stats(const struct near_cache *c)
{
    struct kv_cache_stats stats = c->stats;
    stats.entries = c->entries.count;
    return stats;
}
