#include "client/wire/job.h"
#include "server/backup/archive/archive.h"
#include "server/backup/archive/report.h"
#include "server/backup/archive/role.h"
#include "server/commands/catalog/restore_record.h"
#include "server/commands/exec_command.h"
#include "server/core/keys.h"
#include "server/request/access/access.h"
#include "server/request/request.h"

static bool is_note_named(struct kv_slice key, const char *name)
{
    struct kv_key own;
    archive_note_key(name, &own);
    return kv_slice_eq(key, kv_key_slice(&own));
}

static bool is_note(struct kv_slice key)
{
    return is_note_named(key, ARCHIVE_NOTE_ARCHIVER) || is_note_named(key, ARCHIVE_NOTE_STANDBY) ||
           is_note_named(key, ARCHIVE_NOTE_REPLAYS);
}

struct kv_slice archive_row_get(struct exec *x, struct kv_slice key)
{
    struct store_row row = {.class = STORE_DATA, .key = key};
    struct value v = {0};
    if (exec_get_row(x, &row) && value_read(row.key, row.value, &v) != KV_OK) x->failed = KV_CORRUPT;
    return v.payload;
}

void archive_row_put(const struct applying *a, struct kv_slice key, struct kv_slice payload)
{
    struct value v = {.type = VALUE_STRING, .version_epoch = a->g->descriptor.range_epoch, .payload = payload};
    v.version_index = a->index;
    if (payload.size == 0) {
        exec_emit(a->x, &(struct store_op){.kind = STORE_DELETE, .row = {.class = STORE_DATA, .key = key}});
        return;
    }
    uint8_t *row = exec_add_change(a->x, STORE_PUT, STORE_DATA, key, VALUE_HEADER_BYTES + payload.size);
    if (row == NULL) return;
    value_header_write(key, &v, row);
    memcpy(row + VALUE_HEADER_BYTES, payload.data, payload.size);
}

void archive_note_apply(struct applying *a)
{
    const struct command *c = a->command;
    struct exec *x = a->x;
    bool is_role = c->arg_count > 0 && entry_has(x, ENTRY_ROLES) && is_note_named(c->args[0], ARCHIVE_NOTE_STANDBY);
    bool sets = c->arg_count == 3 || (is_role && c->arg_count == 4);
    if ((!sets && c->arg_count != 1) || !is_note(c->args[0]) || (sets && c->args[2].size > ARCHIVE_NOTE_BYTES_MAX)) {
        apply_refuse(a, KV_BAD_ARGUMENT, "ARCHIVENOTE key [old new]");
        return;
    }
    struct kv_slice note = archive_row_get(x, c->args[0]);
    if (sets && kv_slice_eq(note, c->args[1])) {
        note = c->args[2];
        const char *why = is_role ? archive_role_apply(a, note, c->arg_count == 4 ? c->args[3] : kv_str("")) : NULL;
        if (why != NULL) {
            apply_refuse(a, KV_BAD_ARGUMENT, why);
            return;
        }
        archive_row_put(a, c->args[0], note);
    }
    exec_seal(x);
    resp_put_bulk(x->reply, note);
    a->reply.value = kv_buf_slice(x->reply);
}

bool archive_note_get(const struct worker *w, const char *name, struct kv_slice *bytes)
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
    bool is_found = archive_note_get(w, name, &bytes) && archive_note_decode(bytes, out);
    out->rest = kv_slice(NULL, 0);
    return is_found;
}

bool archive_report_find(const struct worker *w, struct archive_report *out)
{
    struct kv_slice bytes;
    return archive_note_get(w, ARCHIVE_NOTE_ARCHIVER, &bytes) && archive_report_decode(bytes, out) && !out->is_retired;
}

bool archive_role_is_unpublished(const struct worker *w)
{
    struct role role;
    return access_setting(w, ACCESS_ROLE)[0] == '\0' && archive_role_find(w, &role) && role_is_read_only(&role);
}

bool archive_is_standby(const struct worker *w)
{
    return access_role_is_read_only(access_setting(w, ACCESS_ROLE)) || archive_role_is_unpublished(w);
}

bool archive_is_master(const struct worker *w)
{
    return access_setting(w, ACCESS_ROLE)[0] == '\0' && !archive_is_standby(w);
}

bool archive_role_find(const struct worker *w, struct role *out)
{
    struct kv_slice bytes;
    return archive_note_get(w, ARCHIVE_NOTE_STANDBY, &bytes) && role_decode(bytes, out);
}

bool archive_is_replayed(const struct worker *w)
{
    struct role role;
    return archive_role_find(w, &role) && role_is_of_replay(&role) && role_is_read_only(&role);
}

static const char *standby_key_right(const struct worker *w, const uint8_t *key)
{
    char name[sizeof ACCESS_STANDBY_KEY + 2 * CHANNEL_KEY_BYTES] = ACCESS_STANDBY_KEY;
    keys_hex(key, name + strlen(ACCESS_STANDBY_KEY));
    return access_setting(w, name);
}

bool archive_is_standby_key(const struct worker *w, const uint8_t *key)
{
    return standby_key_right(w, key)[0] != '\0';
}

bool archive_standby_may_note(const struct worker *w, const uint8_t *key, const struct kv_request *r)
{
    if (r->arg_count == 0 || !is_note_named(r->args[0], ARCHIVE_NOTE_STANDBY)) return false;
    if (r->arg_count == 1) return true;
    return r->arg_count == 3 && strcmp(standby_key_right(w, key), ACCESS_MAY_FENCE) == 0 &&
           role_change_fences(r->args[1], r->args[2]);
}

static bool is_for_follower(struct kv_slice name, struct kv_slice keyspace)
{
    struct kv_arena arena = {0};
    struct kv_keyspace k;
    bool is_for_it = kv_keyspace_decode(keyspace, &arena, &k) == KV_OK &&
                     (k.is_born_held || (k.mode == KV_MODE_AP && hidden_name_restore(name) != 0));
    kv_arena_free(&arena);
    return is_for_it;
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
    return is_for_follower(r->body.args[0], r->body.args[1]) || archive_before_catalog_write(g, r, argument);
}

bool archive_before_restore(struct group *g, struct request *r, struct kv_buf *argument)
{
    struct kv_arena arena = {0};
    struct restore_record asked;
    if (!exec_word(r->body.args[0], "COMMIT")) return true;
    bool is_of_follower = restore_record_decode(r->body.args[1], &arena, &asked) == KV_OK && asked.token == 0;
    kv_arena_free(&arena);
    if (!is_of_follower) return archive_before_catalog_write(g, r, argument);
    if (archive_is_replayed(g->w)) return true;
    request_fail(r, KV_CONDITION, "the cluster is no standby");
    return false;
}

bool archive_before_job(struct group *g, struct request *r, struct kv_buf *argument)
{
    return !kv_slice_eq(r->body.args[0], kv_str(kv_job_kind_text(KV_JOB_SAGA))) ||
           archive_before_catalog_write(g, r, argument);
}

bool archive_before_ksdrop(struct group *g, struct request *r, struct kv_buf *argument)
{
    return (r->body.arg_count == 2 && exec_word(r->body.args[1], "FORCE")) ||
           archive_before_catalog_write(g, r, argument);
}

bool archive_before_setting(struct group *g, struct request *r, struct kv_buf *argument)
{
    struct role role;
    return !archive_role_find(g->w, &role) || role.state != ROLE_YIELDING ||
           archive_before_catalog_write(g, r, argument);
}
