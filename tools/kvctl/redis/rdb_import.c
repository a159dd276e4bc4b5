/* Import reads an RDB file twice: first to check it, then to store it. The progress file counts the keys that are
 * done. A run that resumes stores the later keys again from their first element, which needs no idempotency key. */
#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/kv_client.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/load/load.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/progress.h"
#include "tools/kvctl/redis/append_only.h"
#include "tools/kvctl/redis/loader.h"
#include "tools/kvctl/redis/rdb_file.h"
#include "tools/kvctl/transfer/journey.h"

enum { CHUNK_BYTES = 64 << 10, SAVE_NS = 500 * 1000000, END_MARK_BYTES = 40 };

struct rdb_import {
    struct kvctl *k;
    const char *path, *journey_path;
    FILE *file;
    uint64_t size_bytes;
    uint64_t digest; /* of the bytes read in this pass */
    struct databases databases;
    struct loader check, load, *running;
    struct progress bar;
    struct journey journey;
    uint64_t saved_ns;
    bool is_base; /* of append-only files */
    uint8_t chunk[CHUNK_BYTES];
};

bool rdb_import_is_wanted(const struct args *a, const char *path, FILE *file)
{
    if (rdb_file_is_named(a, path)) return true;
    uint8_t head[RDB_SIGNATURE_BYTES];
    size_t size = 0;
    for (int c = 0; size < sizeof head && c != '\n' && (c = getc(file)) != EOF;) head[size++] = (uint8_t)c;
    bool is_rdb = rdb_has_signature(kv_slice(head, size));
    clearerr(file); /* the next read meets the error again */
    /* C promises one byte of pushback, and glibc has no limit. */
    while (size > 0 && ungetc(head[size - 1], file) != EOF) size--;
    return size > 0 || (is_rdb && args_get(a, "format") == NULL);
}

static int file_failed(const struct rdb_import *m, const char *path)
{
    kvctl_say(m->k, "%s: %s", path, strerror(errno));
    return EXIT_INTERNAL;
}

static void journey_note(struct rdb_import *m)
{
    char why[JOURNEY_WHY_BYTES];
    m->journey.sequence = m->load.keys_done;
    if (m->journey_path == NULL || journey_save(m->journey_path, &m->journey, why) == KV_OK) return;
    m->journey_path = NULL;
    if (!m->k->quiet) kvctl_say(m->k, "%s; importing anyway, but this run cannot be resumed", why);
}

static void tick(void *context)
{
    struct rdb_import *m = context;
    uint64_t now_ns = env_now_ns(kv_client_env(kv_client_of(m->k->kv)));
    progress_show(&m->bar, (double)m->running->reader.offset / (double)(m->size_bytes + 1), m->running->keys_done);
    if (m->running != &m->load || now_ns - m->saved_ns < SAVE_NS) return;
    m->saved_ns = now_ns;
    journey_note(m);
}

static enum kv_err fill(void *context, struct kv_slice *bytes)
{
    struct rdb_import *m = context;
    *bytes = kv_slice(m->chunk, fread(m->chunk, 1, sizeof m->chunk, m->file));
    m->digest = kv_hash64(*bytes, m->digest);
    tick(m);
    if (!ferror(m->file)) return KV_OK;
    (void)file_failed(m, m->path);
    return KV_IO;
}

static void aux(void *context, struct kv_slice name, struct kv_slice value)
{
    struct rdb_import *m = context;
    m->is_base = m->is_base || append_only_is_marked(name, value);
}

static int pass_run(struct rdb_import *m, struct loader *l, const char *label)
{
    l->databases = &m->databases;
    l->source = m->path;
    l->fill = fill;
    l->aux = aux;
    l->tick = tick;
    l->context = m;
    m->running = l;
    m->digest = 0;
    if (fseeko(m->file, 0, SEEK_SET) != 0) return file_failed(m, m->path);
    progress_start(&m->bar, m->k->progress, label, 0);
    int code = loader_run(l);
    progress_end(&m->bar);
    return code;
}

/* Replaces the file by a copy that can be read twice. */
static int spool(struct rdb_import *m, FILE **copy)
{
    *copy = rdb_spool_open(m->k);
    if (*copy == NULL) return EXIT_INTERNAL;
    for (size_t size; (size = fread(m->chunk, 1, sizeof m->chunk, m->file)) > 0;)
        if (fwrite(m->chunk, 1, size, *copy) != size) return file_failed(m, "a temporary file");
    if (ferror(m->file)) return file_failed(m, m->path);
    m->file = *copy;
    return fflush(*copy) == 0 ? EXIT_OK : file_failed(m, "a temporary file");
}

/* `redis-cli --rdb -` leaves the mark that ends a transfer. Anything else would be data that is not imported. */
static bool has_trailing_data(const struct rdb_import *m)
{
    uint8_t mark[END_MARK_BYTES], decoded[END_MARK_BYTES / 2];
    uint64_t end = m->check.reader.offset;
    if (m->size_bytes - end != sizeof mark) return m->size_bytes != end;
    return pread(fileno(m->file), mark, sizeof mark, (off_t)end) != (ssize_t)sizeof mark ||
           !kv_hex_decode(kv_slice(mark, sizeof mark), decoded, sizeof decoded);
}

static int check(struct rdb_import *m, bool skips)
{
    if (fseeko(m->file, 0, SEEK_END) != 0) return file_failed(m, m->path);
    m->size_bytes = (uint64_t)ftello(m->file);
    m->check.mode = LOADER_CHECK;
    int code = pass_run(m, &m->check, "check");
    if (code == EXIT_OK && m->is_base) code = append_only_refuse(m->k, m->path);
    if (code == EXIT_OK && m->journey_path != NULL) append_only_warn_if_newer(m->k, m->path);
    if (code == EXIT_OK && has_trailing_data(m))
        code = kvctl_usage(m->k, "%s goes on behind its snapshot, as an append-only file does; next: SAVE in Redis",
                           m->path);
    bool is_refused = code == EXIT_OK && !skips && loader_obstacle_count(&m->check) > 0;
    if (is_refused || (code == EXIT_OK && !m->k->quiet)) loader_report(&m->check);
    if (is_refused) code = EXIT_CONDITION;
    if (code != EXIT_OK) kvctl_say(m->k, "nothing was stored%s", is_refused ? "; next: --skip-unsupported" : "");
    else if (!m->check.reader.has_checksum && !m->k->quiet) kvctl_say(m->k, "note: %s has no checksum", m->path);
    return code;
}

static int resume(struct rdb_import *m, bool restart)
{
    const struct kv_map_info *map = NULL;
    struct kv_result r;
    struct journey saved;
    char why[JOURNEY_WHY_BYTES];
    if (kv_map_read(m->k->kv, false, &map, &r) != KV_OK) return kvctl_fail(m->k, &r);
    const struct kv_key_rule *rule = kv_client_rule(kv_client_of(m->k->kv));
    const uint32_t selection[] = {m->databases.has_only, m->databases.only};
    m->journey = (struct journey){.digest = kv_hash64(kv_slice(selection, sizeof selection), m->digest),
                                  .stamp = m->size_bytes | 1,
                                  .keyspace = rule != NULL ? rule->keyspace : 0};
    static const uint8_t unnamed[sizeof saved.cluster];
    (void)kv_client_cluster(kv_client_of(m->k->kv), m->journey.cluster);
    if (memcmp(m->journey.cluster, unnamed, sizeof unnamed) == 0 && map->nodes[0].key.size >= sizeof unnamed)
        memcpy(m->journey.cluster, map->nodes[0].key.data, sizeof unnamed); /* a node without a cluster id has a key */
    enum kv_err err = m->journey_path == NULL || restart ? KV_NOT_FOUND : journey_load(m->journey_path, &saved, why);
    if (err == KV_NOT_FOUND) return EXIT_OK;
    if (err != KV_OK) return kvctl_usage(m->k, "%s; next: --restart", why);
    if (saved.digest != m->journey.digest || saved.keyspace != m->journey.keyspace ||
        memcmp(saved.cluster, m->journey.cluster, sizeof saved.cluster) != 0)
        return kvctl_usage(m->k, "%s is of another file, --db, keyspace or cluster; next: --restart", m->journey_path);
    m->load.keys_before = saved.sequence;
    return EXIT_OK;
}

static void summary_json(const struct rdb_import *m, bool is_complete)
{
    const struct loader *l = &m->load;
    struct kv_buf line = {0};
    struct kv_json json = output_record(&line);
    kv_json_u64(&json, "rows", l->stored);
    kv_json_u64(&json, "resumed", l->keys_before);
    kv_json_u64(&json, "bytes", l->bytes);
    kv_json_u64(&json, "tries", l->tries);
    kv_json_double(&json, "seconds", progress_seconds(&m->bar), 3);
    kv_json_bool(&json, "complete", is_complete);
    kv_json_u64(&json, "with_ttl", l->expiring);
    kv_json_u64(&json, "expired", l->expired);
    kv_json_u64(&json, "libraries", l->libraries);
    kv_json_object(&json, "warnings");
    if (l->pending_dropped > 0) kv_json_u64(&json, "deleted_pending", l->pending_dropped);
    kv_json_object_end(&json);
    kv_json_object(&json, "unsupported");
    for (enum loader_obstacle i = 0; i < OBSTACLE_COUNT; i++) {
        uint64_t count = (i == OBSTACLE_functions ? l : &m->check)->obstacles[i].count;
        if (count > 0) kv_json_u64(&json, loader_obstacle_name(i), count);
    }
    kv_json_object_end(&json);
    (void)nodes_record_print(m->k, &json);
}

static void summary_text(const struct rdb_import *m)
{
    const struct loader *l = &m->load;
    double seconds = progress_seconds(&m->bar);
    fprintf(stderr, "imported %" PRIu64 " keys, %" PRIu64 " bytes in %.1f s (%.0f/s)", l->stored, l->bytes, seconds,
            seconds > 0 ? (double)l->stored / seconds : 0);
    if (l->libraries > 0) fprintf(stderr, "; %" PRIu64 " function libraries", l->libraries);
    if (l->expiring > 0) fprintf(stderr, "; %" PRIu64 " keys have a deadline", l->expiring);
    if (l->expired > 0) fprintf(stderr, "; %" PRIu64 " keys had expired", l->expired);
    if (l->pending_dropped > 0)
        fprintf(stderr, "; left out %" PRIu64 " pending entries that were deleted from their streams",
                l->pending_dropped);
    if (l->keys_before > 0)
        fprintf(stderr, "; %" PRIu64 " keys were imported earlier (--restart sends them again)", l->keys_before);
    fputc('\n', stderr);
}

static int load(struct rdb_import *m)
{
    uint64_t checked = m->digest;
    int code = pass_run(m, &m->load, "import");
    if (code == EXIT_OK && m->digest != checked)
        code = kvctl_usage(m->k, "%s changed during the import; next: --restart", m->path);
    if (code != EXIT_OK) journey_note(m);
    else if (m->journey_path != NULL) (void)unlink(m->journey_path);
    if (m->k->format == FORMAT_JSON) summary_json(m, code == EXIT_OK);
    else if (!m->k->quiet) summary_text(m);
    if (code != EXIT_OK && m->journey_path != NULL)
        kvctl_say(m->k, "stopped after key %" PRIu64 "; the same command goes on from there", m->load.keys_done);
    return code;
}

/* The map tells the cluster's time, which decides whether a key has expired. */
static int time_learn(struct kvctl *k)
{
    const struct kv_map_info *map;
    struct kv_result r;
    return kv_map_read(k->kv, false, &map, &r) == KV_OK ? EXIT_OK : kvctl_fail(k, &r);
}

int rdb_import(struct kvctl *k, const struct args *a, const char *path, FILE *file, const char *journey_path)
{
    static const char *const of_text[] = {"delimiter", "columns",    "header",      "no-header", "skip",
                                          "encoding",  "no-escapes", "spreadsheet", NULL};
    struct rdb_import m = {.k = k, .path = path, .journey_path = journey_path, .file = file};
    const char *window = args_get(a, "in-flight");
    bool skips = args_get(a, "skip-unsupported") != NULL;
    uint64_t count = 0;
    FILE *copy = NULL;
    struct kv_buf oversized = {0};
    m.check.oversized = m.load.oversized = &oversized;
    if (window != NULL && kv_parse_u64(kv_str(window), &count) && count <= LOAD_WINDOW_MAX)
        m.load.window = (uint32_t)count;
    m.load.mode = skips ? LOADER_SKIP : LOADER_STRICT;
    int code = rdb_options_refuse(k, a, of_text, "does not apply to an RDB file");
    if (code == EXIT_OK) code = databases_open(&m.databases, k, a);
    if (code == EXIT_OK) code = quorum_open(k, a);
    if (code == EXIT_OK && journey_path == NULL) code = spool(&m, &copy);
    if (code == EXIT_OK) code = time_learn(k);
    if (code == EXIT_OK) code = check(&m, skips);
    if (code == EXIT_OK) code = resume(&m, args_get(a, "restart") != NULL);
    if (code == EXIT_OK) code = load(&m);
    databases_close(&m.databases);
    kv_buf_free(&oversized);
    if (copy != NULL) (void)fclose(copy);
    return code;
}
