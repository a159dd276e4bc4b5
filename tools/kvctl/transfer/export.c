#include <errno.h>
#include <fcntl.h>
#include <sodium.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/base/key.h"
#include "client/base/text.h"
#include "client/kv_client.h"
#include "tools/kvctl/data/key_values.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/progress.h"
#include "tools/kvctl/redis/rdb_file.h"
#include "tools/kvctl/transfer/export_format.h"

/* Export: pages of rows to a file, in bounded memory. The file appears under its name only when it
 * is whole and synced; until then it is FILE.part. What exists and is no regular file (a pipe, a
 * device, a link) is written as it stands: a rename would put a file in its place. */
enum { EXPORT_CHUNK_BYTES = 256 << 10 };

struct export
{
    struct kvctl *k;
    const char *path;
    char part[1100]; /* "": written in place */
    FILE *out;
    struct export_format format;
    struct kv_scan_options options;
    struct kv_scan *scan;
    uint64_t rows, bytes;
    double seconds;
};

static bool chunk_write(struct export *e, struct kv_buf *b)
{
    struct kv_slice s = kv_buf_slice(b);
    if (b->failed || (s.size > 0 && fwrite(s.data, 1, s.size, e->out) != s.size)) {
        kvctl_say(e->k, "%s: %s", e->path, b->failed ? "out of memory" : strerror(errno));
        return false;
    }
    e->bytes += s.size;
    kv_buf_clear(b);
    return true;
}

struct collection_job {
    struct collection_exporter exporter;
    struct export *export;
    struct kv_buf *out;
    struct collection_row row;
    uint64_t wall_ms;
    struct kv_result result; /* of the last call */
};

static enum kv_err collection_call(struct collection_exporter *exporter, enum kv_op op, const struct kv_slice *args,
                                   uint32_t count, struct kv_slice *reply)
{
    struct collection_job *job = container_of(exporter, struct collection_job, exporter);
    enum kv_err err = kv_command(job->export->k->kv, op, args, count, &job->result);
    *reply = job->result.value;
    exporter->version = job->result.version;
    return err;
}

static bool collection_row(struct collection_exporter *exporter, const char *type, struct kv_slice items)
{
    struct collection_job *job = container_of(exporter, struct collection_job, exporter);
    job->row.type = kv_str(type);
    job->row.items = items;
    export_format_collection(&job->export->format, &job->row, job->wall_ms, job->out);
    return job->out->size <= EXPORT_CHUNK_BYTES || chunk_write(job->export, job->out);
}

static int export_collection(struct export *e, const struct kv_row *row, uint64_t wall_ms, struct kv_buf *out)
{
    if (!export_format_holds_collections(&e->format))
        return kvctl_usage(e->k, "the keyspace holds a %s%.*s; next: --columns key,value,expires_at_ms,type",
                           kv_slice_eq(row->type, kv_str("string")) ? "long " : "", (int)row->type.size,
                           (const char *)row->type.data);
    struct collection_job job = {.exporter = {.call = collection_call, .row = collection_row},
                                 .export = e,
                                 .out = out,
                                 .row = {.key = row->key, .expire_ms = row->expire_ms, .version = row->version},
                                 .wall_ms = wall_ms};
    if (export_format_has_lifetimes(&e->format)) job.exporter.lifetimes_from_ms = wall_ms;
    enum kv_err err = collection_export(&job.exporter, row->key, row->type);
    if (err == KV_OK) return EXIT_OK;
    if (job.result.err != KV_OK) return collection_export_fail(e->k, row->key, &job.result);
    if (err == KV_CONFLICT) return collection_export_conflict(e->k, row->key);
    if (err != KV_IO) kvctl_say(e->k, "a collection: %s", kv_err_text(err));
    return EXIT_INTERNAL;
}

static int scan_open(struct export *e, const struct kv_scan_options *options)
{
    if (e->scan != NULL) kv_scan_close(e->scan);
    e->scan = NULL;
    enum kv_err err = kv_scan_open(e->k->kv, options, &e->scan);
    if (err != KV_OK) kvctl_say(e->k, "%s", kv_err_text(err));
    return err == KV_OK ? EXIT_OK : EXIT_INTERNAL;
}

/* ---- an AP key whose values do not fit a page of a scan, which repeats the key for each ---- */

struct key_search {
    struct kv_call call;
    struct kv_key found; /* encoded; size 0: none yet */
    bool is_open;
};

static void search_answered(struct kv_call *call)
{
    struct key_search *s = container_of(call, struct key_search, call);
    const struct kv_key_rule *rule = kv_client_rule(call->context);
    struct kv_slice rows, cursor;
    struct kv_row row;
    s->is_open = false;
    if (call->result.err == KV_OK && kv_scan_rows(call->result.value, &rows, &cursor) == KV_OK &&
        kv_scan_row(&rows, &row) == KV_OK && rule != NULL && kv_key_encode(rule, row.key, &s->found) != KV_OK)
        s->found.size = 0;
}

/* The key at which the scan has stopped. False: it cannot be found. */
static bool next_key_find(struct export *e, struct kv_key *out)
{
    struct key_search s = {.call = {.done = search_answered, .context = kv_client_of(e->k->kv)}};
    struct kv_range range;
    struct kv_result r;
    if (kv_scan_range(e->scan, &range, &r) != KV_OK) return false;
    s.call.read_quorum = e->k->read_quorum;
    s.call.node = e->k->via;
    do {
        s.is_open = true;
        kv_client_scan(kv_client_of(e->k->kv), &s.call, range.from, range.to, 1, 0);
        while (s.is_open) kv_turn(e->k->kv);
        range.from = kv_key_slice(&s.call.next);
    } while (s.call.result.err == KV_OK && s.found.size == 0 && range.from.size > 0);
    *out = s.found;
    return s.found.size > 0;
}

static bool is_selected(const struct kv_scan_options *o, struct kv_slice key)
{
    struct kv_slice start = kv_slice(key.data, key.size < o->prefix.size ? key.size : o->prefix.size);
    return kv_slice_eq(start, o->prefix) && kv_range_has((struct kv_range){o->from, o->to}, key);
}

static int values_export(struct export *e, struct kv_slice key, uint64_t wall_ms, struct kv_buf *out)
{
    struct key_values v = {0};
    struct kv_result r;
    struct kv_slice value;
    int code = key_values_read(e->k->kv, key, &v, &r) == KV_OK ? EXIT_OK : collection_export_fail(e->k, key, &r);
    for (uint32_t i = 0; code == EXIT_OK && kv_siblings_next(&v.siblings, &value); i++, e->rows++) {
        struct output_row row = {key, value, r.version, key_values_deadline(&v, i)};
        export_format_row(&e->format, &row, wall_ms, out);
        if (out->size > EXPORT_CHUNK_BYTES && !chunk_write(e, out)) code = EXIT_INTERNAL;
    }
    key_values_free(&v);
    return code;
}

/* Writes its values, and opens the scan again behind it. */
static int large_key_export(struct export *e, const struct kv_result *refusal, uint64_t wall_ms, struct kv_buf *out)
{
    const struct kv_keyspace *keyspace = kv_client_keyspace(kv_client_of(e->k->kv));
    if (keyspace == NULL || keyspace->mode != KV_MODE_AP) return kvctl_fail(e->k, refusal);
    enum kv_key_kind kind = keyspace->kind;
    struct kv_key encoded;
    if (!next_key_find(e, &encoded)) return kvctl_fail(e->k, refusal);
    struct kv_slice key = kv_key_user(kind, kv_key_slice(&encoded));
    int code = is_selected(&e->options, key) ? values_export(e, key, wall_ms, out) : EXIT_OK;
    if (code != EXIT_OK) return code;
    char cursor[2 * sizeof encoded.bytes + sizeof "00"];
    (void)sodium_bin2hex(cursor, sizeof cursor, encoded.bytes, encoded.size);
    memcpy(cursor + 2 * (size_t)encoded.size, "00", sizeof "00"); /* a zero byte makes it the least key above */
    struct kv_scan_options options = e->options;
    options.cursor = kv_str(cursor);
    return scan_open(e, &options);
}

/* ---- the file ---- */

static int export_rows(struct export *e)
{
    struct progress bar;
    struct kv_row row;
    struct kv_result r;
    struct kv_buf b;
    enum kv_err err = KV_OK;
    int code = EXIT_OK;
    kv_buf_init(&b, 0);
    e->format.to_terminal = isatty(fileno(e->out)) && e->k->format != FORMAT_RAW;
    export_format_header(&e->format, &b);
    progress_start(&bar, e->k->progress && e->out != stdout, "export", 0);
    while (code == EXIT_OK && ((err = kv_scan_next(e->scan, &row, &r)) == KV_OK || err == KV_TOO_BIG)) {
        uint64_t wall_ms = kv_client_wall_ms(kv_client_of(e->k->kv));
        if (err == KV_TOO_BIG) {
            code = large_key_export(e, &r, wall_ms, &b);
            continue;
        }
        struct output_row out = {row.key, row.value, row.version, row.expire_ms};
        if (row.type.size == 0) export_format_row(&e->format, &out, wall_ms, &b);
        else code = export_collection(e, &row, wall_ms, &b);
        if (code != EXIT_OK) break;
        e->rows++;
        if ((b.size > EXPORT_CHUNK_BYTES || b.failed) && !chunk_write(e, &b)) {
            code = EXIT_INTERNAL;
            break;
        }
        /* In a hash keyspace rows come in the order of slots, and keys spread evenly over them. */
        const struct kv_key_rule *rule = kv_client_rule(kv_client_of(e->k->kv));
        bool is_hash = rule != NULL && rule->kind == KV_KEY_HASH;
        if (e->rows % 256 == 0) progress_show(&bar, is_hash ? (double)kv_slot(row.key) / KV_SLOTS : 0, e->rows);
    }
    progress_end(&bar);
    e->seconds = progress_seconds(&bar);
    if (code == EXIT_OK && !chunk_write(e, &b)) code = EXIT_INTERNAL;
    if (code == EXIT_OK && err != KV_NOT_FOUND) code = kvctl_fail(e->k, &r);
    kv_buf_free(&b);
    return code;
}

/* Creates FILE.part with the owner and mode of the file it will replace, or else private, before a row is written. */
static FILE *part_create(const char *path, const struct stat *target)
{
    (void)unlink(path); /* left by an export that was killed */
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) return NULL;
    if (target != NULL) {
        bool same_group = fchown(fd, target->st_uid, target->st_gid) == 0 || fchown(fd, (uid_t)-1, target->st_gid) == 0;
        (void)fchmod(fd, target->st_mode & (same_group ? 0777 : 0707)); /* on failure it stays private */
    }
    FILE *file = fdopen(fd, "wb");
    if (file == NULL) close(fd);
    return file;
}

static int open_failed(const struct export *e)
{
    int error = errno;
    kvctl_say(e->k, "%s: %s", e->path, strerror(error));
    return kvctl_file_exit(error);
}

static int export_open(struct export *e)
{
    if (strcmp(e->path, "-") == 0) {
        e->out = stdout;
        e->path = "stdout";
        return EXIT_OK;
    }
    struct stat st;
    bool exists = lstat(e->path, &st) == 0;
    if (exists && !S_ISREG(st.st_mode)) {
        e->out = fopen(e->path, "wbe");
        return e->out != NULL ? EXIT_OK : open_failed(e);
    }
    int n = snprintf(e->part, sizeof e->part, "%s.part", e->path);
    if (n < 0 || (size_t)n >= sizeof e->part) return kvctl_usage(e->k, "the file's name is too long");
    e->out = part_create(e->part, exists ? &st : NULL);
    return e->out != NULL ? EXIT_OK : open_failed(e);
}

static void formulas_report(const struct export *e)
{
    const struct export_format *f = &e->format;
    if (!f->for_spreadsheet && f->formulas > 0)
        kvctl_say(e->k,
                  "warning: %llu cell%s with =, +, - or @, which a spreadsheet runs as a formula; "
                  "--spreadsheet keeps such cells as text",
                  (unsigned long long)f->formulas, f->formulas == 1 ? " begins" : "s begin");
    if (f->for_spreadsheet && f->format == LINES_CSV && !f->has_header)
        kvctl_say(e->k, "note: the file has no header, so its import needs --spreadsheet too");
}

static int export_close(struct export *e, int code)
{
    bool good = fflush(e->out) == 0;
    if (e->out != stdout) {
        good = good && (fsync(fileno(e->out)) == 0 || e->part[0] == 0); /* a pipe cannot */
        good = fclose(e->out) == 0 && good;
        if (code == EXIT_OK && good && e->part[0] != 0) good = rename(e->part, e->path) == 0;
        int why = errno;
        if (e->part[0] != 0 && (code != EXIT_OK || !good)) (void)unlink(e->part);
        errno = why;
    }
    if (code != EXIT_OK) return code;
    if (!good) {
        kvctl_say(e->k, "%s: %s", e->path, strerror(errno));
        return EXIT_INTERNAL;
    }
    if (!e->k->quiet)
        fprintf(stderr, "exported %llu rows, %llu bytes in %.1f s\n", (unsigned long long)e->rows,
                (unsigned long long)e->bytes, e->seconds);
    if (!e->k->quiet) formulas_report(e);
    if (!e->k->quiet && e->k->level == KV_LEVEL_ANY)
        kvctl_say(e->k, "note: at level any, the replicas that answered may lack the latest writes");
    return EXIT_OK;
}

static int export_rdb(struct export *e, const struct args *a, const struct kv_scan_options *options)
{
    struct rdb_export rdb = {.k = e->k, .path = e->path, .out = e->out, .options = options};
    int code = rdb_export(&rdb, a);
    e->rows = rdb.keys;
    e->bytes = rdb.bytes;
    e->seconds = rdb.seconds;
    return code;
}

int export_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    const char *prefix = args_get(a, "prefix");
    const char *from = args_get(a, "from"), *to = args_get(a, "to");
    struct export e = {.k = k, .path = words[0]};
    static const char *const of_text[] = {"delimiter", "columns", "no-header", "spreadsheet", "relative-expiry", NULL};
    bool is_rdb = rdb_file_is_named(a, e.path);
    int code = is_rdb ? rdb_options_refuse(k, a, of_text, "does not apply to an RDB file")
                      : rdb_options_refuse(k, a, (const char *[]){"db", "rdb-for", NULL}, "applies only to RDB files");
    if (code != EXIT_OK) return code;
    const char *wrong = is_rdb ? NULL : export_format_parse(&e.format, a, e.path);
    if (wrong != NULL) return kvctl_usage(k, "%s", wrong);
    if (prefix != NULL && (from != NULL || to != NULL))
        return kvctl_usage(k, "takes --prefix or --from and --to, not both");
    code = quorum_open(k, a);
    if (code != EXIT_OK) return code;
    e.options = (struct kv_scan_options){.prefix = kv_str(prefix != NULL ? prefix : ""),
                                         .from = kv_str(from != NULL ? from : ""),
                                         .to = kv_str(to != NULL ? to : "")};
    code = export_open(&e);
    if (code != EXIT_OK) return code;
    if (is_rdb) return export_close(&e, export_rdb(&e, a, &e.options));
    code = scan_open(&e, &e.options);
    if (code == EXIT_OK) code = export_rows(&e);
    if (e.scan != NULL) kv_scan_close(e.scan);
    return export_close(&e, code);
}
