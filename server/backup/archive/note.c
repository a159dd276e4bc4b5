#include "client/wire/job.h"
#include "server/backup/archive/archive.h"
#include "server/backup/archive/client/report.h"
#include "server/commands/exec_command.h"
#include "server/request/request.h"

static bool is_note(struct kv_slice key)
{
    static const char *const names[] = {ARCHIVE_NOTE_ARCHIVER, ARCHIVE_NOTE_STANDBY, ARCHIVE_NOTE_REPLAYS};
    struct kv_key own;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        archive_note_key(names[i], &own);
        if (kv_slice_eq(key, kv_key_slice(&own))) return true;
    }
    return false;
}

static void note_put(const struct applying *a, struct kv_slice key, struct kv_slice note)
{
    struct value v = {.type = VALUE_STRING, .version_epoch = a->g->descriptor.range_epoch, .payload = note};
    v.version_index = a->index;
    if (note.size == 0) {
        exec_emit(a->x, &(struct store_op){.kind = STORE_DELETE, .row = {.class = STORE_DATA, .key = key}});
        return;
    }
    uint8_t *row = exec_add_change(a->x, STORE_PUT, STORE_DATA, key, VALUE_HEADER_BYTES + note.size);
    if (row == NULL) return;
    value_header_write(key, &v, row);
    memcpy(row + VALUE_HEADER_BYTES, note.data, note.size);
}

void archive_note_apply(struct applying *a)
{
    const struct command *c = a->command;
    struct exec *x = a->x;
    struct value v = {0};
    bool sets = c->arg_count == 3;
    if ((!sets && c->arg_count != 1) || !is_note(c->args[0]) || (sets && c->args[2].size > ARCHIVE_NOTE_BYTES_MAX)) {
        apply_refuse(a, KV_BAD_ARGUMENT, "ARCHIVENOTE key [old new]");
        return;
    }
    struct store_row row = {.class = STORE_DATA, .key = c->args[0]};
    if (exec_get_row(x, &row) && value_read(row.key, row.value, &v) != KV_OK) x->failed = KV_CORRUPT;
    sets = sets && kv_slice_eq(v.payload, c->args[1]);
    if (sets) note_put(a, row.key, c->args[2]);
    exec_seal(x);
    resp_put_bulk(x->reply, sets ? c->args[2] : v.payload);
    a->reply.value = kv_buf_slice(x->reply);
}

/* The bytes are borrowed from the store. */
static bool note_get(const struct worker *w, const char *name, struct kv_slice *bytes)
{
    const struct group *g = worker_group(w, KV_PARTITION_SYSTEM);
    struct kv_key key;
    struct kv_slice row;
    struct value v;
    if (g == NULL || g->dead || g->installing || g->rowless || w->poisoned) return false;
    archive_note_key(name, &key);
    if (store_get(w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &row) != KV_OK ||
        value_read(kv_key_slice(&key), row, &v) != KV_OK)
        return false;
    *bytes = v.payload;
    return true;
}

bool archive_note_find(const struct worker *w, const char *name, struct archive_note *out)
{
    struct kv_slice bytes;
    bool is_found = note_get(w, name, &bytes) && archive_note_decode(bytes, out);
    out->rest = kv_slice(NULL, 0);
    return is_found;
}

bool archive_report_find(const struct worker *w, struct archive_report *out)
{
    struct kv_slice bytes;
    return note_get(w, ARCHIVE_NOTE_ARCHIVER, &bytes) && archive_report_decode(bytes, out) && !out->is_retired;
}

static bool is_born_held(struct kv_slice keyspace)
{
    struct kv_arena arena = {0};
    struct kv_keyspace k;
    bool is_held = kv_keyspace_decode(keyspace, &arena, &k) == KV_OK && k.is_born_held && k.mode == KV_MODE_CP;
    kv_arena_free(&arena);
    return is_held;
}

bool archive_before_catalog_write(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    struct archive_note note;
    if (!archive_note_find(g->w, ARCHIVE_NOTE_STANDBY, &note) || !note.is_read_only) return true;
    request_fail(r, KV_DENIED, HOLD_READ_ONLY_WHY);
    return false;
}

bool archive_before_create(struct group *g, struct request *r, struct kv_buf *argument)
{
    return is_born_held(r->body.args[1]) || archive_before_catalog_write(g, r, argument);
}

bool archive_before_job(struct group *g, struct request *r, struct kv_buf *argument)
{
    return !kv_slice_eq(r->body.args[0], kv_str(kv_job_kind_text(KV_JOB_SAGA))) ||
           archive_before_catalog_write(g, r, argument);
}
