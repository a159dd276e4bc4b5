#include "tools/recovery/backup/backup.h"

#include <inttypes.h>

#include "client/wire/resp.h"
#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/output.h"
#include "tools/recovery/commands/archive.h"

static int exit_code(const struct dest *dest, enum kv_err err)
{
    if (err == KV_CORRUPT) return EXIT_CONDITION;
    if (err == KV_AUTH || err == KV_DENIED) return EXIT_AUTH;
    if (err == KV_UNAVAILABLE) return EXIT_TIMEOUT;
    if (err == KV_CLOSED) return EXIT_INTERRUPTED;
    if (err == KV_BAD_ARGUMENT || err == KV_CONFLICT || err == KV_VERSION) return EXIT_USAGE;
    return err == KV_IO ? kvctl_file_exit(dest->error) : EXIT_INTERNAL;
}

int backup_dest_fail(const struct kvctl *k, const struct dest *dest, enum kv_err err)
{
    kvctl_say(k, "%s", dest->why);
    return exit_code(dest, err);
}

int backup_fail(const struct kvctl *k, const struct backup_dir *d)
{
    kvctl_say(k, "%s", d->why);
    return exit_code(d->dest, d->err);
}

int backup_dest_open(const struct kvctl *k, const struct args *a, const char *location, bool creates, struct dest *out)
{
    enum kv_err err = dest_open(out, &(struct dest_options){.location = location,
                                                            .key_file = args_get(a, "key-file"),
                                                            .creates = creates,
                                                            .patience_ms = k->timeout_given ? k->timeout_ms : 0});
    return err == KV_OK ? EXIT_OK : backup_dest_fail(k, out, err);
}

struct backup_totals backup_totals_of(const struct backup_dir *d)
{
    return (struct backup_totals){backup_dir_count(d, "keyspaces"), backup_dir_total(d, "keys"),
                                  backup_dir_total(d, "bytes")};
}

void backup_report(const struct kvctl *k, const struct backup_dir *d, struct backup_totals totals, const char *verb,
                   double seconds)
{
    char size[24];
    size_t keyspaces = totals.keyspaces, warnings = backup_dir_count(d, "warnings");
    uint64_t keys = totals.keys, bytes = totals.bytes;
    for (size_t i = 0; i < warnings; i++) kvctl_say(k, "%s", json_string_value(backup_dir_item(d, "warnings", i)));
    nodes_size_text(bytes, size);
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "keyspaces", keyspaces);
        kv_json_u64(&json, "keys", keys);
        kv_json_u64(&json, "bytes", bytes);
        kv_json_u64(&json, "warnings", warnings);
        kv_json_double(&json, "seconds", seconds, 3);
        (void)nodes_record_print(k, &json);
        return;
    }
    printf("%s %" PRIu64 " keys of %zu keyspace%s, %s, in %.1f s\n", verb, keys, keyspaces, keyspaces == 1 ? "" : "s",
           size, seconds);
}

int backup_use(struct kvctl *k, struct kv_slice keyspace)
{
    kvctl_close(k);
    (void)snprintf(k->keyspace, sizeof k->keyspace, "%.*s", (int)keyspace.size, (const char *)keyspace.data);
    return kvctl_open(k);
}

int backup_keys_count(struct kvctl *k, struct kv_slice keyspace, bool asks_all_owners, uint64_t *count)
{
    struct kv_result result;
    struct resp_value keys;
    int code = backup_use(k, keyspace);
    if (code != EXIT_OK) return code;
    if (asks_all_owners) kv_set_quorums(k->kv, KV_QUORUM_ALL, KV_QUORUM_DEFAULT);
    if (kv_command(k->kv, KV_OP_DBSIZE, nullptr, 0, &result) != KV_OK) return kvctl_fail(k, &result);
    if (resp_next(&result.value, SIZE_MAX, &keys) != KV_OK || keys.type != RESP_INTEGER) {
        kvctl_say(k, "keyspace %s cannot be counted; next: kvctl status", k->keyspace);
        return EXIT_CONDITION;
    }
    *count = (uint64_t)keys.number;
    return EXIT_OK;
}

int backup_define(struct kvctl *k, enum kv_op op, const struct kv_keyspace *wanted)
{
    struct kv_buf bytes = {};
    struct kv_result result;
    kv_keyspace_encode(wanted, &bytes);
    enum kv_err err = kv_command(k->kv, op, (struct kv_slice[]){wanted->name, kv_buf_slice(&bytes)}, 2, &result);
    kv_buf_free(&bytes);
    return err == KV_OK ? keyspace_await_catalog(k, result.version.index + 1) : kvctl_fail(k, &result);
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

int backup_check(struct kvctl *k, struct backup_dir *d, const char *only)
{
    bool has_it = only == NULL;
    for (size_t i = 0; !has_it && i < backup_dir_count(d, "keyspaces"); i++)
        has_it = strcmp(nodes_text(backup_dir_item(d, "keyspaces", i), "name"), only) == 0;
    if (!has_it) {
        kvctl_say(k, "the backup has no keyspace %s; next: see the names in %s/manifest.json", only, d->dest->location);
        return EXIT_NOT_FOUND;
    }
    struct checking c = {.bytes_total = backup_dir_total(d, "bytes") + 1};
    int code = EXIT_OK;
    progress_start(&c.bar, k->progress, "verify", 0);
    for (size_t i = 0; i < backup_dir_count(d, "files"); i++) {
        if (only != NULL && !backup_dir_is_of(d, i, kv_str(only))) continue;
        if (backup_dir_read(d, i, record_seen, &c)) continue;
        progress_end(&c.bar);
        code = backup_fail(k, d);
        if (d->err != KV_CORRUPT && d->err != KV_IO) break; /* the other files would fail alike */
    }
    progress_end(&c.bar);
    return code;
}

static int verify(struct session *s, const struct args *)
{
    struct backup_dir d = {0};
    struct progress clock;
    bool is_archive;
    progress_start(&clock, false, "", 0);
    int code = archive_detect(s->k, s->dest, &is_archive);
    if (code != EXIT_OK || is_archive) return code == EXIT_OK ? archive_verify(s->k, s->dest) : code;
    code = backup_dir_open(&d, s->dest, "") ? backup_check(s->k, &d, NULL) : backup_fail(s->k, &d);
    if (code == EXIT_OK) backup_report(s->k, &d, backup_totals_of(&d), "intact:", progress_seconds(&clock));
    backup_dir_close(&d);
    return code;
}

int backup_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_OPENS_DEST, verify);
}
