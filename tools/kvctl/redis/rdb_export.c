/* Export writes each key aside first, since its count precedes its elements and it may turn out to be gone. A large
 * key overflows from memory into a temporary file.
 *
 * Unless --rdb-for says otherwise, a file has the oldest format that holds its keys. So the first hash with field
 * deadlines changes the file's header to Valkey's. No format suits all servers if a stream has a string of some exact
 * sizes (server/commands/rdb/packed.h), so such a stream needs a named server. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/text.h"
#include "client/kv_client.h"
#include "client/wire/database.h"
#include "client/wire/resp.h"
#include "server/commands/rdb/writer.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/progress.h"
#include "tools/kvctl/redis/databases.h"
#include "tools/kvctl/redis/libraries.h"
#include "tools/kvctl/redis/rdb_file.h"
#include "tools/kvctl/transfer/collection_rows.h"

enum { CHUNK_BYTES = 64 << 10, KEY_BYTES_HELD = 4 << 20, LIBRARIES_TIMEOUT_MS = 2500 };

struct run {
    struct rdb_export *e;
    struct kv *kv;
    int code;
    uint64_t checksum;
    struct progress bar;
    struct collection_exporter exporter;
    struct kv_result result; /* of the last call */
    struct rdb_writer writer;
    struct kv_buf key, words;
    FILE *spool; /* holds the first writer.taken bytes of the key */
    bool has_field_deadlines; /* the key has turned out to, and is written so from its start */
    bool must_repeat_key;
    const char *server; /* --rdb-for, or NULL */
    bool has_version;   /* --rdb-for names a version of that server. */
};

static void failed(struct run *run, const char *what, const char *why)
{
    if (run->code != EXIT_OK) return;
    kvctl_say(run->e->k, "%s: %s", what, why);
    run->code = EXIT_INTERNAL;
}

static void file_write(struct run *run, struct kv_slice bytes)
{
    if (run->code != EXIT_OK || bytes.size == 0) return;
    if (fwrite(bytes.data, 1, bytes.size, run->e->out) != bytes.size) failed(run, run->e->path, strerror(errno));
    run->checksum = rdb_checksum(run->checksum, bytes);
    run->e->bytes += bytes.size;
}

static void spool_write(struct run *run, uint64_t offset, struct kv_slice bytes)
{
    if (run->code == EXIT_OK && run->spool == NULL) run->spool = rdb_spool_open(run->e->k);
    if (run->spool == NULL) run->code = EXIT_INTERNAL;
    else if (fseeko(run->spool, (off_t)offset, SEEK_SET) != 0 ||
             fwrite(bytes.data, 1, bytes.size, run->spool) != bytes.size || fflush(run->spool) != 0)
        failed(run, "a temporary file", strerror(errno));
}

static void spool_overwrite(struct rdb_writer *writer, uint64_t offset, struct kv_slice bytes)
{
    spool_write(container_of(writer, struct run, writer), offset, bytes);
}

/* Moves what was written aside into the file, or throws it away. */
static void key_flush(struct run *run, bool is_kept)
{
    uint8_t chunk[CHUNK_BYTES];
    if (run->key.failed) failed(run, run->e->path, "out of memory");
    for (uint64_t at = 0, size = run->writer.taken; is_kept && at < size && run->code == EXIT_OK;) {
        ssize_t got = pread(fileno(run->spool), chunk, size - at < sizeof chunk ? size - at : sizeof chunk, (off_t)at);
        if (got <= 0) failed(run, "a temporary file", strerror(got == 0 ? EIO : errno));
        else file_write(run, kv_slice(chunk, (size_t)got));
        at += (uint64_t)got;
    }
    if (is_kept) file_write(run, kv_buf_slice(&run->key));
    run->writer.taken = 0;
    kv_buf_clear(&run->key);
}

/* The checksum is linear, so it changes by that of the difference between the two files. */
static void header_replace(struct run *run, enum rdb_dialect dialect)
{
    static const uint8_t zeros[CHUNK_BYTES];
    struct kv_buf old = {0}, new = {0};
    int fd = fileno(run->e->out);
    rdb_write_file_begin(&old, run->writer.dialect);
    rdb_write_file_begin(&new, dialect);
    run->writer.dialect = dialect;
    if (fflush(run->e->out) != 0 || old.failed || new.failed) failed(run, run->e->path, strerror(errno));
    off_t start = lseek(fd, 0, SEEK_CUR) - (off_t)run->e->bytes;
    if (run->code == EXIT_OK && (start < 0 || (fcntl(fd, F_GETFL) & O_APPEND) != 0))
        run->code = kvctl_usage(run->e->k, "a hash has field deadlines, which need another header than was sent; "
                                           "next: --rdb-for valkey or --rdb-for redis");
    if (run->code == EXIT_OK && pwrite(fd, new.data, new.size, start) != (ssize_t) new.size)
        failed(run, run->e->path, strerror(errno));
    uint64_t change = rdb_checksum(0, kv_buf_slice(&old)) ^ rdb_checksum(0, kv_buf_slice(&new));
    for (uint64_t at = new.size; run->code == EXIT_OK &&at < run->e->bytes; at += sizeof zeros)
        change = rdb_checksum(change,
                              kv_slice(zeros, run->e->bytes - at < sizeof zeros ? run->e->bytes - at : sizeof zeros));
    run->checksum ^= change;
    if (run->code == EXIT_OK && !run->e->k->quiet)
        kvctl_say(run->e->k,
                  "note: a hash has field deadlines, so the file needs Valkey 9; for Redis, add --rdb-for redis");
    kv_buf_free(&old);
    kv_buf_free(&new);
}

/* ---- the rows of collection_export() as items ---- */

static struct kv_slice take(struct kv_slice *items)
{
    struct resp_value v = {0};
    if (resp_next(items, SIZE_MAX, &v) != KV_OK) items->size = 0;
    return v.text;
}

static int64_t take_number(struct kv_slice *items)
{
    int64_t number = 0;
    (void)kv_parse_i64(take(items), &number);
    return number;
}

static struct rdb_id take_id(struct kv_slice *items)
{
    struct kv_slice text = take(items);
    struct rdb_id id = {0};
    const uint8_t *dash = text.size == 0 ? NULL : memchr(text.data, '-', text.size);
    if (dash == NULL) return id;
    size_t at = (size_t)(dash - text.data);
    (void)kv_parse_u64(kv_slice(text.data, at), &id.ms);
    (void)kv_parse_u64(kv_slice(dash + 1, text.size - at - 1), &id.sequence);
    return id;
}

static double take_score(struct kv_slice *items)
{
    struct kv_slice text = take(items);
    char copy[RESP_DOUBLE_BYTES] = "";
    if (text.size > 0 && text.size < sizeof copy) memcpy(copy, text.data, text.size);
    return strtod(copy, NULL);
}

static uint64_t take_idle_since(const struct run *run, struct kv_slice *items)
{
    uint64_t now_ms = kv_client_wall_ms(kv_client_of(run->kv)), idle_ms = (uint64_t)take_number(items);
    return idle_ms < now_ms ? now_ms - idle_ms : 0;
}

static uint64_t take_deadline(struct kv_slice *items)
{
    struct kv_slice text = take(items);
    uint64_t ms = 0;
    if (text.size > 0) (void)kv_parse_u64(kv_slice(text.data + 1, text.size - 1), &ms); /* behind the "@" */
    return ms;
}

static void take_entry(struct run *run, struct kv_slice *items, struct rdb_item *entry)
{
    entry->id = take_id(items);
    kv_buf_clear(&run->words);
    for (int64_t left = 2 * take_number(items); left > 0 && items->size > 0; left--) {
        struct kv_slice word = take(items);
        kv_buf_append(&run->words, &word, sizeof word);
    }
    if (run->words.failed) run->key.failed = true;
    entry->words = (const void *)run->words.data;
    entry->word_count = run->words.size / sizeof *entry->words;
}

static struct rdb_item take_item(struct run *run, enum rdb_item_kind kind, struct kv_slice *items)
{
    struct rdb_item item = {.kind = kind};
    if (kind == RDB_CONSUMER || kind == RDB_PENDING) (void)take(items); /* the group */
    if (kind == RDB_ELEMENT && run->writer.type == RDB_ZSET) item.score = take_score(items);
    if (run->writer.type == RDB_STRING) {
        item.part_offset = (uint64_t)take_number(items);
        item.string_bytes = run->exporter.string_bytes;
    }
    if (kind != RDB_ENTRY && kind != RDB_STATE) item.name = take(items);
    if (kind == RDB_ELEMENT && run->writer.type == RDB_HASH) item.value = take(items);
    if (kind == RDB_ENTRY) take_entry(run, items, &item);
    bool is_counted = kind == RDB_STATE || kind == RDB_GROUP || kind == RDB_PENDING;
    if (is_counted) item.id = take_id(items);
    if (kind == RDB_STATE) item.max_deleted_id = take_id(items);
    if (kind == RDB_CONSUMER || kind == RDB_PENDING) item.time_ms = take_idle_since(run, items);
    if (is_counted) item.count = take_number(items);
    return item;
}

static bool row_take(struct collection_exporter *exporter, const char *type, struct kv_slice items)
{
    static const char *const types[] = {[RDB_ENTRY] = "stream",
                                        [RDB_STATE] = "stream-state",
                                        [RDB_GROUP] = "stream-groups",
                                        [RDB_CONSUMER] = "stream-consumers",
                                        [RDB_PENDING] = "stream-pending"};
    struct run *run = container_of(exporter, struct run, exporter);
    enum rdb_item_kind kind = RDB_PENDING;
    while (kind > RDB_ELEMENT && !kv_slice_eq(kv_slice(type, strcspn(type, "+")), kv_str(types[kind]))) kind--;
    if (kind > RDB_STATE && run->writer.is_empty) return true; /* the stream was gone when its state was read */
    bool is_expiring = kv_slice_eq(kv_slice(type, strcspn(type, "+")), kv_str(COLLECTION_EXPIRING));
    run->must_repeat_key = is_expiring && !run->has_field_deadlines;
    if (run->must_repeat_key) return false;
    while (items.size > 0) {
        struct rdb_item item = take_item(run, kind, &items);
        if (is_expiring) item.time_ms = take_deadline(&items);
        rdb_write(&run->writer, &item);
    }
    if (run->key.size >= KEY_BYTES_HELD && !run->key.failed) {
        spool_write(run, run->writer.taken, kv_buf_slice(&run->key));
        run->writer.taken += run->key.size;
        kv_buf_clear(&run->key);
    }
    return run->code == EXIT_OK;
}

static enum kv_err call(struct collection_exporter *exporter, enum kv_op op, const struct kv_slice *args,
                        uint32_t count, struct kv_slice *reply)
{
    struct run *run = container_of(exporter, struct run, exporter);
    enum kv_err err = kv_command(run->kv, op, args, count, &run->result);
    *reply = run->result.value;
    exporter->version = run->result.version;
    return err;
}

/* ---- keys ---- */

static enum kv_err key_write(struct run *run, struct rdb_item key, const struct kv_row *row, bool has_field_deadlines)
{
    enum kv_err err = KV_OK;
    key.has_field_deadlines = run->has_field_deadlines = has_field_deadlines;
    run->must_repeat_key = false;
    rdb_write(&run->writer, &key);
    if (row->type.size == 0) rdb_write(&run->writer, &(struct rdb_item){.kind = RDB_ELEMENT, .name = row->value});
    else err = collection_export(&run->exporter, row->key, row->type);
    rdb_write(&run->writer, &(struct rdb_item){.kind = RDB_KEY_END});
    return err;
}

/* Ends the export at a key that the file's server could not read. */
static void key_refuse(struct run *run, struct kv_slice key, const char *why)
{
    struct kv_buf name = {};
    output_name(&name, key);
    kvctl_say(run->e->k, "key %.*s: %s", (int)name.size, name.size == 0 ? "" : (const char *)name.data, why);
    kv_buf_free(&name);
    run->code = EXIT_CONDITION;
}

static void disputed_check(struct run *run, struct kv_slice key)
{
    char why[256];
    bool is_compact = run->writer.dialect == RDB_VALKEY_9_1;
    if (run->code != EXIT_OK || run->writer.disputed_bytes == 0 || run->has_version) return;
    if (is_compact) {
        kvctl_say(run->e->k,
                  "warning: a stream has a string of %zu bytes, so the file needs Valkey 9.1 or later; for "
                  "9.0, give --rdb-for valkey-9.0",
                  run->writer.disputed_bytes);
        run->has_version = true;
        return;
    }
    (void)snprintf(why, sizeof why,
                   "this stream has a string of %zu bytes, which versions of Redis and Valkey store differently; next: "
                   "name yours, as in --rdb-for redis-8.8 or --rdb-for valkey-9.1",
                   run->writer.disputed_bytes);
    key_refuse(run, key, why);
}

static void key_export(struct run *run, const struct kv_row *row)
{
    static const char *const types[] = {[RDB_STRING] = "string", [RDB_LIST] = "list", [RDB_SET] = "set",
                                        [RDB_ZSET] = "zset",     [RDB_HASH] = "hash", [RDB_STREAM] = "stream"};
    struct rdb_item key = {.kind = RDB_KEY, .name = row->key, .time_ms = row->expire_ms, .type = RDB_STRING};
    while (row->type.size > 0 && key.type < RDB_OTHER && !kv_slice_eq(row->type, kv_str(types[key.type]))) key.type++;
    if (key.type == RDB_OTHER) {
        failed(run, "a key", "its type is unknown to this kvctl");
        return;
    }
    enum kv_err err = key_write(run, key, row, false);
    if (run->must_repeat_key) {
        key_flush(run, false);
        if (run->writer.dialect == RDB_REDIS_7_0 && run->server != NULL)
            key_refuse(run, row->key, "this hash has field deadlines, which need Redis 7.4 or Valkey 9");
        else if (run->writer.dialect == RDB_REDIS_7_0) header_replace(run, RDB_VALKEY_9);
        if (run->code == EXIT_OK) err = key_write(run, key, row, true);
    }
    if (err != KV_OK && run->result.err != KV_OK && run->code == EXIT_OK)
        run->code = collection_export_fail(run->e->k, row->key, &run->result);
    if (err == KV_CONFLICT && run->code == EXIT_OK) run->code = collection_export_conflict(run->e->k, row->key);
    if (err != KV_OK) failed(run, "a collection", kv_err_text(err));
    disputed_check(run, row->key);
    run->e->keys += !run->writer.is_empty;
    key_flush(run, !run->writer.is_empty);
}

static void database_export(struct run *run, uint32_t number)
{
    static const struct kv_result several = {
        .err = KV_BAD_ARGUMENT, .text = "it has several values, which RDB cannot hold; next: --format jsonl"};
    struct kv_scan *scan = NULL;
    struct kv_row row;
    struct kv_result r;
    enum kv_err err = kv_scan_open(run->kv, run->e->options, &scan);
    if (err != KV_OK) {
        failed(run, "a scan", kv_err_text(err));
        return;
    }
    rdb_write_database(&run->key, number);
    key_flush(run, true);
    while (run->code == EXIT_OK && (err = kv_scan_next(scan, &row, &r)) == KV_OK) {
        const struct kv_key_rule *rule = kv_client_rule(kv_client_of(run->kv));
        double share = rule != NULL && rule->kind == KV_KEY_HASH ? (double)kv_slot(row.key) / KV_SLOTS : 0;
        if (kv_scan_key_has_more(scan)) run->code = collection_export_fail(run->e->k, row.key, &several);
        else key_export(run, &row);
        progress_show(&run->bar, share, run->e->keys);
    }
    if (run->code == EXIT_OK && err != KV_NOT_FOUND) run->code = kvctl_fail(run->e->k, &r);
    kv_scan_close(scan);
}

static void databases_export(struct run *run, struct databases *d)
{
    uint32_t last = d->has_only || d->k->keyspace[0] != '\0' ? d->only : KV_DATABASE_MAX;
    for (uint32_t number = d->only; number <= last && run->code == EXIT_OK; number++) {
        struct database_limits limits = {0};
        run->code = databases_limits(d, number, &limits);
        if (run->code == EXIT_OK && limits.exists) run->code = databases_handle(d, number, &run->kv);
        if (run->code == EXIT_OK && limits.exists) database_export(run, number);
    }
}

/* The libraries are in partition 0. An export of one keyspace, or at the level `any`, can do without that partition. It
 * then tries again behind the keys, and warns if that fails too. Returns whether the libraries were written. */
static bool libraries_export(struct run *run, const struct databases *d, bool is_last_try)
{
    struct kvctl *k = run->e->k;
    struct kv_result r;
    if (run->code != EXIT_OK) return false;
    bool is_optional = d->has_only || k->keyspace[0] != '\0' || k->level == KV_LEVEL_ANY;
    if (!k->timeout_given) kv_set_timeout(k->kv, is_optional ? LIBRARIES_TIMEOUT_MS : CATALOG_TIMEOUT_MS);
    bool is_dumped = libraries_dump(k, &run->key, &r) == KV_OK;
    kv_set_timeout(k->kv, d->timeout_ms);
    key_flush(run, is_dumped);
    if (!is_dumped && !is_optional) run->code = kvctl_fail_at(k, "function libraries, which partition 0 holds: ", &r);
    else if (!is_dumped && is_last_try)
        kvctl_say(k, "warning: the file lacks any function libraries, which cannot be read now: %s", r.text);
    return is_dumped;
}

/* Reads SERVER or SERVER-MAJOR.MINOR. False: it is neither, or the server is too old. */
static bool server_parse(struct run *run, const char *server)
{
    static const struct {
        const char *name;
        uint64_t major, minor; /* the first version with this dialect */
        enum rdb_dialect dialect;
        bool is_default;
    } servers[] = {{"valkey", 9, 1, RDB_VALKEY_9_1, true}, {"valkey", 9, 0, RDB_VALKEY_9, false},
                   {"valkey", 7, 2, RDB_REDIS_7_0, false}, {"redis", 8, 8, RDB_REDIS_8_8, false},
                   {"redis", 7, 4, RDB_REDIS_7_4, true},   {"redis", 7, 0, RDB_REDIS_7_0, false}};
    size_t size = strcspn(server, "-");
    uint64_t major = 0, minor = 0;
    run->has_version = server[size] != '\0';
    if (run->has_version) {
        const char *version = server + size + 1, *dot = strchr(version, '.');
        if (dot == NULL || !kv_parse_u64(kv_slice(version, (size_t)(dot - version)), &major) ||
            !kv_parse_u64(kv_slice(dot + 1, strcspn(dot + 1, ".")), &minor))
            return false;
    }
    for (size_t i = 0; i < sizeof servers / sizeof servers[0]; i++) {
        bool is_as_new = major != servers[i].major ? major > servers[i].major : minor >= servers[i].minor;
        if (!kv_slice_eq(kv_slice(server, size), kv_str(servers[i].name))) continue;
        if (run->has_version ? !is_as_new : !servers[i].is_default) continue;
        run->writer.dialect = servers[i].dialect;
        return true;
    }
    return false;
}

static void others_report(struct kvctl *k)
{
    const struct kv_map_info *map = kv_client_map(kv_client_of(k->kv));
    uint32_t others = 0;
    for (uint32_t i = 0; map != NULL && i < map->keyspace_count; i++) {
        const struct kv_keyspace *s = &map->keyspaces[i];
        others += kv_database_is_inherited(s) || s->database > KV_DATABASE_MAX;
    }
    if (others > 0)
        kvctl_say(k, "note: left out %u keyspaces that are not databases 0 to 15; export each with --keyspace", others);
}

int rdb_export(struct rdb_export *e, const struct args *a)
{
    if (isatty(fileno(e->out))) return kvctl_usage(e->k, "an RDB file is binary; next: name a file or use a pipe");
    struct databases databases;
    struct run run = {.e = e, .exporter = {.call = call, .row = row_take, .is_for_rdb = true}};
    run.writer = (struct rdb_writer){.out = &run.key, .overwrite = spool_overwrite};
    run.server = args_get(a, "rdb-for");
    if (run.server != NULL && !server_parse(&run, run.server))
        return kvctl_usage(e->k, "--rdb-for takes valkey or redis, or one with a version from 7.0 on, as in redis-8.8");
    run.code = databases_open(&databases, e->k, a);
    progress_start(&run.bar, e->k->progress && e->out != stdout, "export", 0);
    rdb_write_file_begin(&run.key, run.writer.dialect);
    key_flush(&run, true);
    bool has_libraries = libraries_export(&run, &databases, false);
    databases_export(&run, &databases);
    if (!has_libraries) (void)libraries_export(&run, &databases, true);
    rdb_write_file_end(&run.key, run.checksum);
    key_flush(&run, true);
    progress_end(&run.bar);
    e->seconds = progress_seconds(&run.bar);
    if (run.code == EXIT_OK && !e->k->quiet && !databases.has_only && e->k->keyspace[0] == '\0') others_report(e->k);
    databases_close(&databases);
    rdb_writer_free(&run.writer);
    kv_buf_free(&run.key);
    kv_buf_free(&run.words);
    if (run.spool != NULL) (void)fclose(run.spool);
    return run.code;
}
