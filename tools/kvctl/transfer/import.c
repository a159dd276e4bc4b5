#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/progress.h"
#include "tools/kvctl/redis/rdb_file.h"
#include "tools/kvctl/transfer/collection_rows.h"
#include "tools/kvctl/transfer/import.h"

/* Import: a window of open puts over a file read in bounded memory.
 * (1) Rows are acknowledged in any order, but count as done only without a gap: `journey.offset`
 *     lies behind the last row before which all are acknowledged.
 * (2) Two rows of one key are never open at once: the later one must win.
 * (3) Row n goes under the idempotency key (journey.client, n), in every run (journey.h). AP keyspaces have no
 *     such keys: there a resumed import writes the rows behind the saved offset again. */
enum {
    IMPORT_WINDOW_DEFAULT = 256,
    IMPORT_WINDOW_MAX = 1024,
    IMPORT_BYTES_MAX = 16 << 20,   /* of open rows; one larger row goes alone */
    IMPORT_TIMEOUT_MS = 30000,     /* of a row: longer than a failover */
    IMPORT_SAVE_NS = 500 * 1000000 /* between two saves of the journey */
};

struct import_row {
    struct kv_call call;
    struct import *import;
    struct kv_buf bytes, transaction; /* the latter for a row of a collection */
    struct kv_slice args[3];
    char deadline[21];
    uint64_t key_hash, end_offset, sequence, line, digest;
    bool expires, is_open, is_done;
};

static void journey_advance(struct import *m)
{
    while (m->first < m->next && m->rows[m->first % m->window].is_done) {
        const struct import_row *head = &m->rows[m->first++ % m->window];
        m->journey.offset = head->end_offset;
        m->journey.sequence = head->sequence;
        m->journey.digest = head->digest;
    }
}

/* `reply` is the index of the command that failed, and its error. */
static int row_refused(struct import *m, const char *place, struct kv_slice reply)
{
    struct resp_value v = {0};
    struct kv_buf text = {0};
    while (v.type != RESP_ERROR && resp_next(&reply, SIZE_MAX, &v) == KV_OK) continue;
    output_escaped(&text, v.text);
    kvctl_say(m->k, "%s%.*s", place, (int)text.size, text.size == 0 ? "" : (const char *)text.data);
    kv_buf_free(&text);
    return EXIT_USAGE;
}

static void row_done(struct kv_call *call)
{
    struct import_row *row = container_of(call, struct import_row, call);
    struct import *m = row->import;
    row->is_open = false;
    m->open_bytes -= row->bytes.size;
    m->tries += call->result.tries;
    kv_buf_free(&row->transaction);
    if (call->result.err == KV_OK) {
        row->is_done = true;
        m->done++;
        m->expiring += row->expires;
        m->bytes += row->bytes.size;
    } else if (m->code == EXIT_OK) {
        char place[1200];
        snprintf(place, sizeof place, "%.1100s:%llu: ", m->path, (unsigned long long)row->line);
        if (call->result.err == KV_ROLLED_BACK) m->code = row_refused(m, place, call->result.value);
        else m->code = kvctl_fail_at(m->k, place, &call->result);
    }
    journey_advance(m);
}

static bool key_is_open(const struct import *m, uint64_t hash)
{
    for (uint64_t n = m->first; n < m->next; n++) {
        const struct import_row *row = &m->rows[n % m->window];
        if (row->is_open && row->key_hash == hash) return true;
    }
    return false;
}

static void row_as_transaction(struct import_row *row, const struct lines_row *parsed, uint64_t expire_ms)
{
    collection_row_encode(&(struct collection_row){parsed->key, kv_str(parsed->type), parsed->value, expire_ms, {0}},
                          &row->transaction);
    row->args[1] = row->transaction.failed ? kv_str("?") : kv_buf_slice(&row->transaction); /* which is refused */
    row->call.op = KV_OP_TXN;
    row->call.arg_count = 2;
}

/* Sends the parked row if the window, the memory and its key allow. */
static bool row_send(struct import *m)
{
    uint64_t hash = kv_hash64(m->parked_row.key, 0);
    if (m->next - m->first == m->window) return false;
    if (m->open_bytes > 0 && m->open_bytes + m->parked.size > IMPORT_BYTES_MAX) return false;
    if (key_is_open(m, hash)) return false;
    struct import_row *row = &m->rows[m->next % m->window];
    struct kv_buf swap = row->bytes;
    row->bytes = m->parked;
    m->parked = swap;
    m->is_parked = false;
    uint64_t wall_ms = env_wall_ms(kv_client_env(kv_client_of(m->k->kv)));
    uint64_t expire = m->parked_row.ttl_ms != 0 ? wall_ms + m->parked_row.ttl_ms : m->parked_row.expires_at_ms;
    row->import = m;
    row->key_hash = hash;
    row->end_offset = m->source.reader.offset;
    row->line = m->source.line;
    row->digest = m->digest;
    row->sequence = m->journey.sequence + (m->next - m->first) + 1;
    row->expires = expire != 0;
    row->is_done = row->expires && expire <= wall_ms;
    row->is_open = !row->is_done;
    m->next++;
    if (row->is_done) {
        m->expired++;
        journey_advance(m);
        return true;
    }
    row->args[0] = m->parked_row.key;
    row->args[1] = m->parked_row.value;
    row->args[2] = kv_slice(row->deadline, kv_format_i64((int64_t)expire, row->deadline));
    row->call.op = KV_OP_KVPUT;
    row->call.args = row->args;
    row->call.arg_count = 3;
    if (m->parked_row.type[0] != '\0') row_as_transaction(row, &m->parked_row, expire);
    row->call.timeout_ms = m->k->timeout_given ? m->k->timeout_ms : IMPORT_TIMEOUT_MS;
    row->call.node = m->k->via;
    row->call.write_quorum = m->k->write_quorum;
    row->call.may_repeat = m->may_repeat;
    row->call.idempotency_client = m->is_ap ? NULL : m->journey.client;
    row->call.idempotency_sequence = row->sequence;
    row->call.done = row_done;
    m->open_bytes += row->bytes.size;
    kv_client_call(kv_client_of(m->k->kv), &row->call);
    return true;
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
    kv_json_u64(&json, "rows", m->done);
    kv_json_u64(&json, "resumed", m->resumed);
    kv_json_u64(&json, "bytes", m->bytes);
    kv_json_u64(&json, "tries", m->tries);
    kv_json_double(&json, "seconds", seconds, 3);
    kv_json_bool(&json, "complete", m->code == EXIT_OK);
    kv_json_u64(&json, "with_ttl", m->expiring);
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
    fprintf(stderr, "imported %" PRIu64 " rows, %" PRIu64 " bytes in %.1f s (%.0f/s), %" PRIu64 " requests", m->done,
            m->bytes, seconds, seconds > 0 ? (double)m->done / seconds : 0, m->tries);
    if (m->expiring > 0) fprintf(stderr, "; %" PRIu64 " rows got a TTL", m->expiring);
    if (m->expired > 0) fprintf(stderr, "; %" PRIu64 " rows had expired", m->expired);
    if (m->resumed > 0)
        fprintf(stderr, "; %" PRIu64 " rows were imported earlier (--restart sends them again)", m->resumed);
    fputc('\n', stderr);
}

static void import_loop(struct import *m)
{
    struct progress bar;
    struct env *env = kv_client_env(kv_client_of(m->k->kv));
    double total = m->size_bytes > 0 ? (double)m->size_bytes : 1;
    progress_start(&bar, m->k->progress && m->size_bytes > 0, "import", (double)m->source.reader.file_bytes / total);
    uint64_t saved_ns = env_now_ns(env);
    for (;;) {
        while (m->code == EXIT_OK && (m->is_parked || !m->at_end)) {
            if (!m->is_parked) import_read(m);
            if (!m->is_parked || m->code != EXIT_OK || !row_send(m)) break;
        }
        bool open = false;
        for (uint64_t n = m->first; n < m->next && !open; n++) open = m->rows[n % m->window].is_open;
        if (!open && (m->code != EXIT_OK || (m->at_end && !m->is_parked))) break;
        kv_turn(m->k->kv);
        if (env_now_ns(env) - saved_ns >= IMPORT_SAVE_NS) {
            saved_ns = env_now_ns(env);
            import_save(m);
        }
        progress_show(&bar, (double)m->source.reader.file_bytes / total, m->done);
    }
    progress_end(&bar);
    import_save(m);
    if (m->k->format == FORMAT_JSON) summary_json(m, progress_seconds(&bar));
    else if (!m->k->quiet) summary_text(m, progress_seconds(&bar));
    if (m->code != EXIT_OK && m->has_journey && m->journey.sequence > 0)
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
    if (window != NULL && (!kv_parse_u64(kv_str(window), &n) || n < 1 || n > IMPORT_WINDOW_MAX))
        return "--in-flight takes a number from 1 to 1024";
    m->window = (uint32_t)n;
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
    const char *wrong = import_options(&m, a);
    if (wrong != NULL) return kvctl_usage(k, "%s", wrong);
    int code = import_file(&m);
    if (code != EXIT_OK) goto done;
    if (rdb_import_is_wanted(a, m.path, m.file)) {
        code = rdb_import(k, a, m.path, m.file, m.has_journey ? m.journey_path : NULL);
        goto done;
    }
    code = rdb_options_refuse(k, a, (const char *[]){"db", "skip-unsupported", NULL}, "applies only to RDB files");
    if (code != EXIT_OK) goto done;
    m.rows = calloc(m.window, sizeof *m.rows);
    code = EXIT_INTERNAL;
    if (m.rows == NULL) {
        kvctl_say(k, "out of memory");
        goto done;
    }
    code = quorum_open(k, a);
    if (code == EXIT_OK) code = import_resume(&m, args_get(a, "restart") != NULL);
    if (code != EXIT_OK) goto done;
    import_loop(&m);
    code = m.code;
done:
    for (uint32_t i = 0; m.rows != NULL && i < m.window; i++) kv_buf_free(&m.rows[i].bytes);
    free(m.rows);
    kv_buf_free(&m.parked);
    source_free(&m.source);
    if (m.file != NULL && m.file != stdin) fclose(m.file);
    return code;
}
