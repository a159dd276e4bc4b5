#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/keyspace/budget.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/redis/append_only.h"
#include "tools/kvctl/redis/rdb_file.h"
#include "tools/kvctl/transfer/collection_rows.h"
#include "tools/kvctl/transfer/import.h"

/* Import: loads the rows of a file that is read in bounded memory. A position in the load is the number of a row.
 * (1) `journey.offset` lies behind the last row before which all are acknowledged.
 * (2) Row n goes alone, under the idempotency key (journey.client, n), in every run (journey.h). AP keyspaces have no
 *     such keys: there a resumed import writes the rows behind the saved offset again. */
enum { IMPORT_WINDOW_DEFAULT = 256, IMPORT_SAVE_NS = 500 * 1000000 /* between two saves of the journey */ };

void import_advance(struct import *m)
{
    uint64_t done = load_position(&m->load, m->sequence + 1) - 1;
    if (done == m->journey.sequence) return;
    m->journey.sequence = done;
    m->journey.offset = m->marks[done % m->load.window].offset;
    m->journey.digest = m->marks[done % m->load.window].digest;
}

static double share_read(const struct import *m)
{
    return (double)m->source.reader.file_bytes / (m->size_bytes > 0 ? (double)m->size_bytes : 1);
}

static void tick(void *context)
{
    struct import *m = context;
    uint64_t now_ns = env_now_ns(kv_client_env(kv_client_of(m->k->kv)));
    import_advance(m);
    progress_show(&m->bar, share_read(m), m->load.keys);
    if (now_ns - m->saved_ns < IMPORT_SAVE_NS) return;
    m->saved_ns = now_ns;
    import_save(m);
}

static void collection_send(struct import *m, const struct lines_row *row, struct load_item item)
{
    struct kv_buf writes = {0};
    struct kv_arena memory = {0};
    const struct collection_row whole = {row->key, kv_str(row->type), row->value, row->expires_at_ms, {0}, row->ttl_ms};
    collection_row_commands(&whole, &writes, &memory);
    uint32_t count = (uint32_t)(writes.size / sizeof(struct kv_txn_command));
    if (writes.failed) load_out_of_memory(&m->load);
    else load_alone(&m->load, row->key, (const void *)writes.data, count, item);
    kv_buf_free(&writes);
    kv_arena_free(&memory);
}

uint64_t import_wall_ms(const struct import *m)
{
    return kv_client_wall_ms(kv_client_of(m->k->kv));
}

bool import_has_expired(const struct import *m, const struct lines_row *row)
{
    return row->expires_at_ms != 0 && row->expires_at_ms <= import_wall_ms(m);
}

void import_put(struct import *m, const struct lines_row *row, struct load_item item)
{
    char text[KV_LIFETIME_BYTES];
    struct kv_slice args[] = {row->key, row->value, kv_lifetime_argument(row->ttl_ms, text)};
    if (row->expires_at_ms != 0) args[2] = kv_slice(text, kv_format_i64((int64_t)row->expires_at_ms, text));
    load_alone(&m->load, row->key, &(struct kv_txn_command){KV_OP_KVPUT, args, 3}, 1, item);
}

void import_send(struct import *m, const struct import_row *r)
{
    const struct lines_row *row = &r->row;
    while (m->load.code == EXIT_OK && m->sequence - m->journey.sequence == m->load.window) load_turn(&m->load);
    if (m->load.code != EXIT_OK) return;
    struct load_item item = {.position = m->sequence + 1,
                             .line = r->line,
                             .bytes = r->bytes,
                             .ends_key = true,
                             .expires = r->expire_ms != 0};
    const char *keyspace = m->k->keyspace[0] != '\0' ? m->k->keyspace : "default";
    m->marks[item.position % m->load.window] = r->mark;
    if (import_has_expired(m, row)) m->expired++;
    else if (row->type[0] != '\0' && m->evicts) m->load.code = budget_refuse_load(m->k, keyspace);
    else if (row->type[0] != '\0') collection_send(m, row, item);
    else import_put(m, row, item);
    m->sequence += m->load.code == EXIT_OK;
    import_advance(m);
}

static void parked_take(struct import *m)
{
    const struct lines_row *row = &m->parked_row;
    struct import_row r = {.row = *row,
                           .line = m->source.line,
                           .bytes = m->parked.size,
                           .expire_ms = row->ttl_ms != 0 ? import_wall_ms(m) + row->ttl_ms : row->expires_at_ms,
                           .mark = {m->source.reader.offset, m->digest}};
    if (m->is_multivalue) import_values_add(m, &r);
    else import_send(m, &r);
}

static const struct {
    const char *name, *text;
} warnings[WARNING_COUNT] = {
#define X(name, text) {#name, text},
    SOURCE_WARNINGS(X)
#undef X
};

static void summary_json(const struct import *m, double seconds)
{
    struct kv_buf line = {0};
    struct kv_json json = output_record(&line);
    kv_json_u64(&json, "rows", m->load.keys);
    kv_json_u64(&json, "resumed", m->resumed);
    kv_json_u64(&json, "bytes", m->load.bytes);
    kv_json_u64(&json, "tries", m->load.tries);
    kv_json_double(&json, "seconds", seconds, 3);
    kv_json_bool(&json, "complete", m->load.code == EXIT_OK);
    kv_json_u64(&json, "with_ttl", m->load.expiring);
    kv_json_u64(&json, "expired", m->expired);
    kv_json_object(&json, "warnings");
    for (uint32_t i = 0; i < WARNING_COUNT; i++)
        if (m->source.warnings[i].rows > 0) kv_json_u64(&json, warnings[i].name, m->source.warnings[i].rows);
    kv_json_object_end(&json);
    (void)nodes_record_print(m->k, &json);
}

static void summary_text(const struct import *m, double seconds)
{
    for (uint32_t i = 0; i < WARNING_COUNT; i++) {
        uint64_t rows = m->source.warnings[i].rows;
        if (rows == 0) continue;
        kvctl_say(m->k, "%s:%" PRIu64 ": warning (%" PRIu64 " row%s): %s", m->path, m->source.warnings[i].first_line,
                  rows, rows == 1 ? "" : "s", warnings[i].text);
    }
    fprintf(stderr, "imported %" PRIu64 " rows, %" PRIu64 " bytes in %.1f s (%.0f/s), %" PRIu64 " requests",
            m->load.keys, m->load.bytes, seconds, seconds > 0 ? (double)m->load.keys / seconds : 0, m->load.tries);
    if (m->load.expiring > 0) fprintf(stderr, "; %" PRIu64 " rows got a TTL", m->load.expiring);
    if (m->expired > 0) fprintf(stderr, "; %" PRIu64 " rows had expired", m->expired);
    if (m->resumed > 0)
        fprintf(stderr, "; %" PRIu64 " rows were imported earlier (--restart sends them again)", m->resumed);
    fputc('\n', stderr);
}

static void import_loop(struct import *m)
{
    progress_start(&m->bar, m->k->progress && m->size_bytes > 0, "import", share_read(m));
    m->saved_ns = env_now_ns(kv_client_env(kv_client_of(m->k->kv)));
    m->sequence = m->journey.sequence;
    if (m->load.code == EXIT_OK) load_open(&m->load, m->k->kv);
    while (m->load.code == EXIT_OK && (m->is_parked || !m->at_end)) {
        if (!m->is_parked) import_read(m);
        if (m->is_parked) parked_take(m);
        m->is_parked = false;
    }
    import_values_send(m);
    load_drain(&m->load);
    import_advance(m);
    progress_end(&m->bar);
    import_save(m);
    if (m->k->format == FORMAT_JSON) summary_json(m, progress_seconds(&m->bar));
    else if (!m->k->quiet) summary_text(m, progress_seconds(&m->bar));
    if (m->load.code == EXIT_OK && m->sequence == 0 && !m->k->quiet)
        kvctl_say(m->k, "%s: warning: the input is empty or has no rows, so nothing was imported", m->path);
    if (m->load.code != EXIT_OK && m->has_journey && m->journey.sequence > 0)
        kvctl_say(m->k, "stopped after row %" PRIu64 "; the same command goes on from there", m->journey.sequence);
}

/* Returns NULL, or what is wrong. */
static const char *import_options(struct import *m, const struct args *a)
{
    const char *format = args_get(a, "format"), *window = args_get(a, "in-flight");
    const char *delimiter = args_get(a, "delimiter"), *skip = args_get(a, "skip");
    bool header = args_get(a, "header") != NULL, no_header = args_get(a, "no-header") != NULL;
    struct source_options *o = &m->options;
    *o = (struct source_options){.format = delimiter != NULL ? LINES_CSV : lines_format_of(m->path),
                                 .format_is_given = format != NULL || delimiter != NULL,
                                 .columns = args_get(a, "columns"),
                                 .encoding = args_get(a, "encoding"),
                                 .has_escaped_formulas = args_get(a, "spreadsheet") != NULL,
                                 .no_escapes = args_get(a, "no-escapes") != NULL};
    if (header && no_header) return "takes --header or --no-header, not both";
    if (header || no_header) o->header = header ? HEADER_PRESENT : HEADER_ABSENT;
    if (format != NULL && !rdb_file_is_named(a, m->path) && !lines_format_find(format, &o->format))
        return "--format takes tsv, csv, jsonl or rdb";
    if (delimiter != NULL && o->format != LINES_CSV) return "--delimiter needs --format csv";
    if (delimiter != NULL && !lines_delimiter_find(delimiter, &o->delimiter))
        return "--delimiter takes , ; | : a space or tab";
    if (skip != NULL && !kv_parse_u64(kv_str(skip), &o->skip_lines)) return "--skip takes a number of lines";
    uint64_t n = IMPORT_WINDOW_DEFAULT;
    if (window != NULL && (!kv_parse_u64(kv_str(window), &n) || n < 1 || n > LOAD_WINDOW_MAX))
        return "--in-flight takes a number from 1 to 1024";
    m->load.window = (uint32_t)n;
    return NULL;
}

/* Changes with anything that can change the rows. Never 0. */
static uint64_t stamp_of(const struct stat *st, const struct source_options *o)
{
    const int64_t facts[] = {st->st_size,  st->st_mtim.tv_sec, st->st_mtim.tv_nsec,    o->format,    o->format_is_given,
                             o->delimiter, o->header,          (int64_t)o->skip_lines, o->no_escapes};
    uint64_t hash = kv_hash64(kv_slice(facts, sizeof facts), 0);
    if (o->columns != NULL) hash = kv_hash64(kv_str(o->columns), hash);
    if (o->encoding != NULL) hash = kv_hash64(kv_str(o->encoding), hash);
    if (o->has_escaped_formulas) hash = kv_hash64(kv_str("spreadsheet"), hash);
    return hash | 1;
}

static int import_file(struct import *m)
{
    struct stat st;
    m->file = m->has_journey ? fopen(m->path, "rbe") : stdin;
    if (m->file == NULL || fstat(fileno(m->file), &st) != 0)
        return kvctl_usage(m->k, "%s: %s", m->path, strerror(errno));
    if (S_ISDIR(st.st_mode)) return kvctl_usage(m->k, "%s: %s", m->path, strerror(EISDIR));
    if ((fcntl(fileno(m->file), F_GETFL) & O_ACCMODE) == O_WRONLY)
        return kvctl_usage(m->k, "stdin: %s", strerror(EBADF));
    m->has_journey = m->has_journey && S_ISREG(st.st_mode); /* a pipe cannot be resumed */
    m->size_bytes = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
    m->stamp = stamp_of(&st, &m->options);
    source_init(&m->source, m->file, &m->options);
    /* Two imports of one file would overwrite each other's journey. */
    if (m->has_journey && flock(fileno(m->file), LOCK_EX | LOCK_NB) != 0) {
        kvctl_say(m->k, "%s: another import of it is running", m->path);
        return EXIT_CONDITION;
    }
    int n = snprintf(m->journey_path, sizeof m->journey_path, "%s.kvprogress", m->path);
    if (n > 0 && (size_t)n < sizeof m->journey_path) return EXIT_OK;
    return kvctl_usage(m->k, "the file's name is too long");
}

int import_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    struct import m = {.k = k, .path = words[0], .has_journey = strcmp(words[0], "-") != 0};
    m.load = (struct load){.k = k, .source = m.path, .tick = tick, .context = &m};
    const char *wrong = import_options(&m, a);
    if (wrong != NULL) return kvctl_usage(k, "%s", wrong);
    bool is_text = args_get(a, "format") != NULL && !rdb_file_is_named(a, m.path);
    if (!is_text && append_only_is_named(m.path)) return append_only_refuse(k, m.path);
    int code = import_file(&m);
    if (code != EXIT_OK) goto done;
    if (rdb_import_is_wanted(a, m.path, m.file)) {
        code = rdb_import(k, a, m.path, m.file, m.has_journey ? m.journey_path : NULL);
        goto done;
    }
    code = rdb_options_refuse(k, a, (const char *[]){"db", "skip-unsupported", NULL}, "applies only to RDB files");
    if (code != EXIT_OK) goto done;
    m.marks = calloc(m.load.window, sizeof *m.marks);
    code = EXIT_INTERNAL;
    if (m.marks == NULL) {
        kvctl_say(k, "out of memory");
        goto done;
    }
    code = quorum_open(k, a);
    if (code == EXIT_OK) code = import_resume(&m, args_get(a, "restart") != NULL);
    if (code != EXIT_OK) goto done;
    import_loop(&m);
    code = m.load.code;
done:
    load_free(&m.load);
    free(m.marks);
    kv_buf_free(&m.values);
    kv_map_free(&m.begun_keys);
    kv_arena_free(&m.values_memory);
    kv_buf_free(&m.parked);
    source_free(&m.source);
    if (m.file != NULL && m.file != stdin) fclose(m.file);
    return code;
}
