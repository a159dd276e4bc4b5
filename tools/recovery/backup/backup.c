#include "tools/recovery/backup/backup.h"

#include <inttypes.h>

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

int backup_in_default(struct kvctl *k, const struct args *a, const char *path,
                      int (*run)(struct kvctl *k, const struct args *a, const char *path))
{
    char chosen[sizeof k->keyspace];
    memcpy(chosen, k->keyspace, sizeof chosen);
    kvctl_close(k);
    k->keyspace[0] = '\0';
    int code = run(k, a, path);
    kvctl_close(k);
    memcpy(k->keyspace, chosen, sizeof chosen);
    return code;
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

int backup_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    struct dest dest;
    struct backup_dir d = {0};
    struct progress clock;
    progress_start(&clock, false, "", 0);
    int code = backup_dest_open(k, a, words[0], false, &dest);
    bool is_archive = false;
    if (code == EXIT_OK) code = archive_detect(k, &dest, &is_archive);
    if (code == EXIT_OK && is_archive) code = archive_verify(k, &dest);
    else if (code == EXIT_OK) code = backup_dir_open(&d, &dest, "") ? backup_check(k, &d, NULL) : backup_fail(k, &d);
    if (code == EXIT_OK && !is_archive) backup_report(k, &d, backup_totals_of(&d), "intact:", progress_seconds(&clock));
    backup_dir_close(&d);
    dest_close(&dest);
    return code;
}
