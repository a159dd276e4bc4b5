#include "tools/kvctl/backup.h"

#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "client/wire/resp.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/progress.h"

enum { BUSY_US = 50 * 1000, BUSY_SECONDS_MAX = 600, EXIT_INTERRUPTED = 130 };

int backup_fail(const struct kvctl *k, const struct backup_dir *d)
{
    kvctl_say(k, "%s", d->why);
    return d->is_damaged ? EXIT_CONDITION : EXIT_USAGE;
}

void backup_report(const struct kvctl *k, const struct backup_dir *d, const char *verb, double seconds)
{
    char size[24];
    size_t keyspaces = backup_dir_count(d, "keyspaces"), warnings = backup_dir_count(d, "warnings");
    uint64_t keys = backup_dir_total(d, "keys"), bytes = backup_dir_total(d, "bytes");
    for (size_t i = 0; i < warnings; i++) kvctl_say(k, "%s", json_string_value(backup_dir_item(d, "warnings", i)));
    nodes_size_text(bytes, size);
    if (k->format == FORMAT_JSON)
        printf("{\"keyspaces\":%zu,\"keys\":%" PRIu64 ",\"bytes\":%" PRIu64 ",\"warnings\":%zu,\"seconds\":%.3f}\n",
               keyspaces, keys, bytes, warnings, seconds);
    else
        printf("%s %" PRIu64 " keys of %zu keyspace%s, %s, in %.1f s\n", verb, keys, keyspaces,
               keyspaces == 1 ? "" : "s", size, seconds);
}

int backup_keyspaces(struct kvctl *k, struct kv_arena *arena, struct kv_keyspace **out, uint32_t *count)
{
    struct kv_result r;
    struct resp_value v;
    if (kv_command(k->kv, KV_OP_KSLIST, NULL, 0, &r) != KV_OK) return kvctl_fail(k, &r);
    struct kv_slice rest = kv_arena_copy(arena, r.value);
    bool ok = rest.data != NULL && resp_next(&rest, SIZE_MAX, &v) == KV_OK && v.type == RESP_ARRAY;
    ok = ok && v.number > 0 && v.number <= KV_KEYSPACES_MAX + 1;
    *count = ok ? (uint32_t)v.number : 0;
    *out = kv_arena_alloc(arena, (*count + 1) * sizeof **out);
    for (uint32_t i = 0; ok && i < *count; i++)
        ok = *out != NULL && resp_next(&rest, SIZE_MAX, &v) == KV_OK &&
             kv_keyspace_decode(v.text, arena, &(*out)[i]) == KV_OK;
    if (!ok) kvctl_say(k, "the node's answer does not parse");
    return ok ? EXIT_OK : EXIT_INTERNAL;
}

/* ---- verify ---- */

struct checking {
    struct progress bar;
    uint64_t bytes, bytes_total, records;
};

static bool record_seen(void *context, struct kv_slice record)
{
    struct checking *c = context;
    c->bytes += record.size;
    if (++c->records % 1024 == 0) progress_show(&c->bar, (double)c->bytes / (double)c->bytes_total, c->records);
    return true;
}

int backup_check(struct kvctl *k, struct backup_dir *d, const char *path)
{
    if (!backup_dir_open(d, path)) return backup_fail(k, d);
    struct checking c = {.bytes_total = backup_dir_total(d, "bytes") + 1};
    int code = EXIT_OK;
    progress_start(&c.bar, k->progress, "verify", 0);
    for (size_t i = 0; i < backup_dir_count(d, "files"); i++) {
        if (backup_dir_read(d, i, record_seen, &c)) continue;
        progress_end(&c.bar);
        code = backup_fail(k, d);
    }
    progress_end(&c.bar);
    return code;
}

int backup_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)count;
    struct backup_dir d;
    struct progress clock;
    progress_start(&clock, false, "", 0);
    int code = backup_check(k, &d, words[0]);
    if (code == EXIT_OK) backup_report(k, &d, "intact:", progress_seconds(&clock));
    backup_dir_close(&d);
    return code;
}

/* ---- create ---- */

struct creation {
    struct cut cut;
    struct backup_dir dir;
    struct progress bar;
    uint64_t bytes, bytes_expected;
};

static volatile sig_atomic_t is_interrupted;

static void interrupt(int signal)
{
    (void)signal;
    is_interrupted = true;
}

static bool key_take(struct kv_slice *page, struct kv_buf *out)
{
    size_t size = page->size < 2 ? SIZE_MAX : le16_get(page->data);
    if (size == SIZE_MAX || size > page->size - 2) return false;
    kv_buf_clear(out);
    kv_buf_append(out, page->data + 2, size);
    *page = kv_slice(page->data + 2 + size, page->size - 2 - size);
    return !out->failed;
}

/* The first page waits until the pinned checkpoint is written. */
static int page_fetch(struct creation *c, struct worker_call *source, const struct kv_slice args[6])
{
    for (double start = progress_seconds(&c->bar); !is_interrupted; usleep(BUSY_US)) {
        cut_renew(&c->cut);
        worker_call_send(c->cut.k, source, KV_OP_KVBACKUP, args, 6);
        enum kv_err err = worker_call_wait(c->cut.k, source);
        if (err == KV_OK) return EXIT_OK;
        if (err == KV_BUSY && progress_seconds(&c->bar) < start + BUSY_SECONDS_MAX) continue;
        progress_end(&c->bar);
        return worker_call_fail(c->cut.k, source);
    }
    return EXIT_INTERRUPTED;
}

static int range_save(struct creation *c, const struct kv_keyspace *keyspace, const struct cut_range *range)
{
    char id[12];
    struct kv_buf from = {0}, element = {0};
    int code = EXIT_OK;
    (void)snprintf(id, sizeof id, "%u", keyspace->id);
    kv_buf_append_slice(&from, kv_key_slice(&range->from));
    do {
        const struct kv_slice args[] = {kv_str("READ"),      kv_str(c->cut.id),        kv_str(id),
                                        kv_buf_slice(&from), kv_key_slice(&range->to), kv_buf_slice(&element)};
        code = page_fetch(c, range->source, args);
        struct kv_slice page = kv_buf_slice(&range->source->value);
        if (code == EXIT_OK && (!key_take(&page, &from) || !key_take(&page, &element))) {
            kvctl_say(c->cut.k, "the node's answer does not parse");
            code = EXIT_INTERNAL;
        }
        if (code == EXIT_OK && !backup_dir_write(&c->dir, keyspace, page)) code = backup_fail(c->cut.k, &c->dir);
        c->bytes += page.size;
        double share = (double)c->bytes / (double)c->bytes_expected;
        progress_show(&c->bar, share < 1 ? share : 1, backup_dir_total(&c->dir, "keys") + c->dir.keys);
    } while (code == EXIT_OK && from.size > 0);
    kv_buf_free(&from);
    kv_buf_free(&element);
    return code != EXIT_OK || backup_dir_end_file(&c->dir) ? code : backup_fail(c->cut.k, &c->dir);
}

/* Any node may have the only copy of a write, so all copies and hints are saved. A restore merges them. */
static int ap_save(struct creation *c, const struct kv_keyspace *keyspace)
{
    struct cut_range all = {0};
    int code = EXIT_OK;
    for (uint32_t i = 0; i < c->cut.absent_count; i++) {
        char text[200];
        (void)snprintf(text, sizeof text,
                       "AP keyspace %.*s may lack writes that only node %u had, which did not answer",
                       (int)keyspace->name.size, (const char *)keyspace->name.data, c->cut.absent[i]);
        backup_dir_add_warning(&c->dir, text);
    }
    kv_key_start(keyspace->kind, keyspace->id, &all.from);
    kv_key_end(keyspace->kind, keyspace->id, &all.to);
    for (all.source = c->cut.workers; code == EXIT_OK && all.source < c->cut.workers + c->cut.worker_count;
         all.source++)
        code = range_save(c, keyspace, &all);
    return code;
}

static int keyspace_save(struct creation *c, const struct kv_keyspace *keyspace)
{
    int code = EXIT_OK;
    backup_dir_add_keyspace(&c->dir, keyspace);
    if (keyspace->mode == KV_MODE_AP) return ap_save(c, keyspace);
    for (const struct cut_range *r = c->cut.ranges; code == EXIT_OK && r < c->cut.ranges + c->cut.range_count; r++)
        if (kv_key_keyspace(kv_key_slice(&r->from)) == keyspace->id) code = range_save(c, keyspace, r);
    return code;
}

int backup_create_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)count;
    struct creation c = {.bytes_expected = 1};
    if (!backup_dir_create(&c.dir, words[0])) return backup_fail(k, &c.dir);
    progress_start(&c.bar, k->progress, "backup", 0);
    int code = cut_make(k, &c.cut);
    struct sigaction handler = {.sa_handler = interrupt, .sa_flags = (int)SA_RESETHAND}, on_int, on_term;
    is_interrupted = false;
    sigaction(SIGINT, &handler, &on_int);
    sigaction(SIGTERM, &handler, &on_term);
    for (uint32_t i = 0; i < c.cut.range_count; i++) c.bytes_expected += c.cut.ranges[i].bytes;
    for (uint32_t i = 0; code == EXIT_OK && i < c.cut.keyspace_count; i++)
        code = keyspace_save(&c, &c.cut.keyspaces[i]);
    progress_end(&c.bar);
    cut_end(&c.cut);
    if (code == EXIT_OK && !backup_dir_finish(&c.dir)) code = backup_fail(k, &c.dir);
    if (code == EXIT_OK) backup_report(k, &c.dir, "saved", progress_seconds(&c.bar));
    else backup_dir_remove(&c.dir);
    backup_dir_close(&c.dir);
    sigaction(SIGINT, &on_int, NULL);
    sigaction(SIGTERM, &on_term, NULL);
    return code;
}
