#include <inttypes.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "server/backup/state_classes.h"
#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/exec_scripts.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/cluster/jobs.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/backup/backup_catalog.h"
#include "tools/recovery/commands/standby_job.h"

/* What a standby takes from its source's catalog through commands: scripts all along, and sagas at the promotion. */
#define NAME(k) (int)(k)->name.size, (const char *)(k)->name.data

struct catalog_walk {
    const struct archive_row *row;
    uint32_t cursor;
    struct kv_slice name, payload;
};

/* Goes to the next row of that class. False: there is no more. */
static bool catalog_next(const struct replay *r, enum state_saving saving, struct catalog_walk *w)
{
    while ((w->row = archive_rows_next(&r->catalog, &w->cursor, w->row)) != nullptr) {
        struct value v;
        w->name = kv_key_user(KV_KEY_RANGE, w->row->key);
        if (state_of_catalog_row(w->name) != saving || value_read(w->row->key, w->row->value, &v) != KV_OK) continue;
        w->payload = v.payload;
        return true;
    }
    return false;
}

/* ---- scripts ---- */

/* Tickets rise until a SCRIPT FLUSH begins the next generation (exec_scripts.c). */
enum kv_err standby_scripts_load(struct standby *s)
{
    struct standby_job *j = container_of(s, struct standby_job, standby);
    struct kvctl *k = j->session->k;
    struct kv_slice head, source;
    if (!replay_catalog_get(&s->replay, kv_str(EXEC_ROW_SCRIPTS), &head) || head.size < sizeof(uint64_t)) return KV_OK;
    uint64_t generation = le64_get(head.data);
    uint64_t first = generation == j->script_generation && !s->has_reloaded ? j->script_tickets : 0, end = first;
    for (struct catalog_walk w = {}; catalog_next(&s->replay, STATE_SCRIPT_TICKET, &w);) {
        char name[sizeof EXEC_ROW_SCRIPTS "/s/" + EXEC_SCRIPTS_SHA_BYTES];
        struct kv_result result;
        if (!exec_scripts_is_loaded(w.payload) || le64_get(w.payload.data) < first || w.name.size != sizeof name - 1)
            continue;
        (void)snprintf(name, sizeof name, EXEC_ROW_SCRIPTS "/s/%.*s", EXEC_SCRIPTS_SHA_BYTES,
                       (const char *)w.name.data + w.name.size - EXEC_SCRIPTS_SHA_BYTES);
        if (replay_catalog_get(&s->replay, kv_str(name), &source) &&
            archive_is_transient(
                kv_command(k->kv, KV_OP_SCRIPT, (struct kv_slice[]){kv_str("LOAD"), source}, 2, &result)))
            return archive_fail(s->replay.link, result.err, "a script: %s", result.text);
        archive_clock_raise(&end, le64_get(w.payload.data) + 1);
    }
    j->script_generation = generation;
    j->script_tickets = end;
    return KV_OK;
}

/* ---- sagas ---- */

struct lists {
    struct kv_arena arena;
    struct kv_keyspace *sources, *present;
    uint32_t source_count, present_count;
};

/* The sagas of a former primary have gone on at the other site, so they must not go on here too. */
static int own_sagas_drop(struct kvctl *k, struct kv_arena *arena)
{
    struct kv_result result;
    struct resp_value v;
    struct kv_job job;
    if (kv_command(k->kv, KV_OP_JOBLIST, (struct kv_slice[]){kv_str("saga")}, 1, &result) != KV_OK)
        return kvctl_fail(k, &result);
    struct kv_slice list = kv_arena_copy(arena, result.value);
    if (list.data == nullptr || resp_next(&list, SIZE_MAX, &v) != KV_OK) return EXIT_INTERNAL;
    while (resp_next(&list, SIZE_MAX, &v) == KV_OK) {
        char digits[21];
        if (kv_job_decode(v.text, arena, &job) != KV_OK) return EXIT_INTERNAL;
        struct kv_slice args[] = {kv_str("drop"), kv_slice(digits, kv_format_i64((int64_t)job.id, digits))};
        enum kv_err err = kv_command(k->kv, KV_OP_SAGARESTORE, args, 2, &result);
        if (err != KV_OK && err != KV_NOT_FOUND) return kvctl_fail(k, &result);
    }
    return EXIT_OK;
}

/* Gives the steps the ids that their keyspaces have here. False: one of them has been dropped. */
static bool steps_translate(struct lists *l, struct kv_saga *saga)
{
    for (struct kv_saga_step *step = saga->steps; step < saga->steps + saga->step_count; step++) {
        const struct kv_keyspace *source = l->sources;
        while (source < l->sources + l->source_count && source->id != step->keyspace) source++;
        if (source == l->sources + l->source_count) return false;
        const struct kv_keyspace *present = archive_keyspace_named(l->present, l->present_count, source->name);
        if (present == nullptr) return false;
        step->keyspace = present->id;
    }
    return true;
}

/* A saga that has ended matters only for its idempotency key. */
static int saga_add(struct kvctl *k, struct lists *l, struct kv_slice row)
{
    struct kv_job job, added;
    struct kv_saga saga;
    if (kv_job_decode(row, &l->arena, &job) != KV_OK || job.kind != KV_JOB_SAGA ||
        (kv_job_has_ended(&job) && job.key.size == 0))
        return EXIT_OK;
    if (kv_saga_decode(job.saga, &l->arena, &saga) != KV_OK || !steps_translate(l, &saga)) {
        if (!kv_job_has_ended(&job))
            kvctl_say(k, "saga %" PRIu64 " of the source stays half done: one of its keyspaces is gone", job.id);
        return EXIT_OK;
    }
    struct kv_buf steps = {}, bytes = {};
    kv_saga_encode(&saga, &steps);
    job.saga = kv_buf_slice(&steps);
    kv_job_encode(&job, &bytes);
    const struct kv_slice args[] = {kv_str("add"), kv_buf_slice(&bytes)};
    int code =
        steps.failed || bytes.failed ? EXIT_INTERNAL : jobs_call(k, KV_OP_SAGARESTORE, args, 2, &l->arena, &added);
    if (code == EXIT_OK && !kv_job_has_ended(&job) && !k->quiet)
        kvctl_say(k, "saga %" PRIu64 " of the source goes on as saga %" PRIu64, job.id, added.id);
    kv_buf_free(&steps);
    kv_buf_free(&bytes);
    return code;
}

static int sagas_replace(struct standby_job *j, struct lists *l)
{
    struct kvctl *k = j->session->k;
    int code = j->standby.row.role.is_whole ? own_sagas_drop(k, &l->arena) : EXIT_OK;
    for (struct catalog_walk w = {}; code == EXIT_OK && catalog_next(&j->standby.replay, STATE_JOB, &w);)
        code = saga_add(k, l, w.payload);
    return code;
}

/* ---- users ---- */

/* Finishes a promotion that was decided below feature level 6. Such a standby has mirrored neither users nor functions,
 * so they are restored as from a backup. */
static int unmirrored_restore(struct standby_job *j)
{
    const struct replay *replay = &j->standby.replay;
    struct restore r = {.k = j->session->k, .replaces = true, .has_users = true, .adds_users = true};
    struct access_table table = {};
    struct kv_slice users = {}, functions;
    r.dir = (struct backup_dir){.dest = j->session->dest, .prefix = ""};
    r.dir.manifest = json_pack("{s:[],s:[],s:[],s:{}}", "keyspaces", "files", "warnings", "catalog");
    bool is_read = r.dir.manifest != nullptr;
    if (is_read && replay_catalog_get(replay, kv_str(EXEC_ROW_FUNCTIONS), &functions))
        is_read = backup_catalog_add(&r.dir, 0, kv_str(EXEC_ROW_FUNCTIONS), functions);
    if (is_read && replay_catalog_get(replay, kv_str(EXEC_ROW_ACCESS), &users))
        is_read =
            backup_catalog_add(&r.dir, 0, kv_str(EXEC_ROW_ACCESS), users) && access_table_parse(users, &table) == KV_OK;
    if (is_read) backup_dir_set_access(&r.dir, &table);
    int code = is_read ? restore_state(&r, RESTORE_SCRIPTS_AND_SETTINGS) : backup_fail(r.k, &r.dir);
    if (code == EXIT_OK && !j->standby.row.role.omits_users) code = restore_users(&r);
    access_table_free(&table);
    backup_dir_close(&r.dir);
    kv_arena_free(&r.arena);
    return code;
}

static bool is_closed(const struct access_table *t)
{
    return access_table_find(t, ACCESS_ROW_CLOSED, nullptr, nullptr) != nullptr ||
           access_table_find(t, ACCESS_ROW_FILE_CLOSED, nullptr, nullptr) != nullptr;
}

/* The nodes' files are each site's own, and a cluster with a password is never opened by a replay. */
static void logins_tell(struct standby_job *j)
{
    struct kvctl *k = j->session->k;
    struct access_table source = {}, own = {};
    struct kv_slice text = {};
    (void)replay_catalog_get(&j->standby.replay, kv_str(EXEC_ROW_ACCESS), &text);
    bool is_read = access_table_parse(text, &source) == KV_OK && access_read(k, &own) == EXIT_OK;
    if (is_read && !is_closed(&source) && is_closed(&own) &&
        access_table_find(&own, ACCESS_ROW_USER, "default", nullptr) == nullptr)
        kvctl_say(k, "the source served clients without a password, and this cluster does not; next, if they need "
                     "that: kvctl user add default write '*' --anonymous");
    const struct access_row *row =
        is_read ? access_table_find(&source, ACCESS_ROW_FILE_USER, nullptr, nullptr) : nullptr;
    for (const char *last = ""; row != nullptr; last = row->words[0], row = access_table_next(&source, row, nullptr))
        if (strcmp(last, row->words[0]) != 0 &&
            access_table_find(&own, ACCESS_ROW_FILE_USER, row->words[0], nullptr) == nullptr &&
            access_table_find(&own, ACCESS_ROW_USER, row->words[0], nullptr) == nullptr)
            kvctl_say(k,
                      "user '%s' comes from the files of the source's nodes, and is missing here; next: kvctl user add",
                      row->words[0]);
    access_table_free(&own);
    access_table_free(&source);
}

/* ---- the promotion ---- */

static void keyspaces_tell(struct standby_job *j, struct lists *l)
{
    const struct role *role = &j->standby.row.role;
    struct kvctl *k = j->session->k;
    for (const struct kv_keyspace *source = l->sources; source < l->sources + l->source_count; source++) {
        archive_lag_tell(k, &j->standby.replay, source);
        const struct kv_keyspace *present = archive_keyspace_named(l->present, l->present_count, source->name);
        for (const struct role_pair *p = role->pairs; p < role->pairs + role->pair_count; p++)
            if (p->source == source->id && (p->is_stale || (present != nullptr && present->id != p->id)))
                kvctl_say(k, "keyspace %.*s was unavailable to the archiver: it has older keys", NAME(source));
        if (source->mode != KV_MODE_AP || j->needs_ap) continue;
        if (role->ap_ms == 0)
            kvctl_say(k, "keyspace %.*s is AP, and may lack keys: no backup of it is loaded", NAME(source));
        else
            kvctl_say(k, "keyspace %.*s is AP, so it is only saved hourly: it has its keys of %s", NAME(source),
                      moment_text(role->ap_ms).text);
    }
}

enum kv_err standby_complete(struct standby *s)
{
    struct standby_job *j = container_of(s, struct standby_job, standby);
    struct lists l = {};
    int code = EXIT_OK;
    enum kv_err err = restores_settle(s->replay.link);
    if (err == KV_OK) err = standby_ap_load(j, &code);
    if (err != KV_OK) return err;
    if (!j->needs_ap) code = EXIT_OK;
    if (code == EXIT_OK && !s->row.role.is_whole) code = unmirrored_restore(j);
    err = standby_job_result(j, code);
    if (err == KV_OK) err = replay_keyspaces(&s->replay, &l.arena, &l.sources, &l.source_count);
    if (err == KV_OK) err = archive_keyspaces_read(s->replay.link, &l.arena, &l.present, &l.present_count);
    if (err == KV_OK) err = standby_job_result(j, sagas_replace(j, &l));
    if (err == KV_OK) keyspaces_tell(j, &l);
    if (err == KV_OK) logins_tell(j);
    kv_arena_free(&l.arena);
    return err;
}
