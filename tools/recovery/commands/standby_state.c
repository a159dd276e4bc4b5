#include "client/base/endian.h"
#include "server/backup/state_classes.h"
#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/exec_scripts.h"
#include "tools/kvctl/access/access.h"
#include "tools/recovery/commands/standby_job.h"

/* What a standby takes from its source's catalog through commands: scripts all along, and sagas at the promotion. */
#define NAME(k) (int)(k)->name.size, (const char *)(k)->name.data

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
    const struct archive_row *row = nullptr;
    for (uint32_t cursor = 0; (row = archive_rows_next(&s->replay.catalog, &cursor, row)) != nullptr;) {
        struct kv_slice key = kv_key_user(KV_KEY_RANGE, row->key), ticket;
        char name[sizeof EXEC_ROW_SCRIPTS "/s/" + EXEC_SCRIPTS_SHA_BYTES];
        struct kv_result result;
        if (state_of_catalog_row(key) != STATE_SCRIPT_TICKET || !replay_catalog_get(&s->replay, key, &ticket)) continue;
        if (!exec_scripts_is_loaded(ticket) || le64_get(ticket.data) < first || key.size != sizeof name - 1) continue;
        (void)snprintf(name, sizeof name, EXEC_ROW_SCRIPTS "/s/%.*s", EXEC_SCRIPTS_SHA_BYTES,
                       (const char *)key.data + key.size - EXEC_SCRIPTS_SHA_BYTES);
        if (replay_catalog_get(&s->replay, kv_str(name), &source) &&
            archive_is_transient(
                kv_command(k->kv, KV_OP_SCRIPT, (struct kv_slice[]){kv_str("LOAD"), source}, 2, &result)))
            return archive_fail(s->replay.link, result.err, "a script: %s", result.text);
        archive_clock_raise(&end, le64_get(ticket.data) + 1);
    }
    j->script_generation = generation;
    j->script_tickets = end;
    return KV_OK;
}

/* ---- sagas and users ---- */

struct lists {
    struct kv_arena arena;
    struct kv_keyspace *sources, *present;
    uint32_t source_count, present_count;
};

/* Restores the source's sagas as from a backup. Those of a former primary have gone on at the other site, so they must
 * not go on here too. A promotion that was decided below feature level 6 has mirrored neither users nor functions, so
 * it restores those as well. */
static int catalog_restore(struct standby_job *j, struct lists *l)
{
    const struct role *role = &j->standby.row.role;
    struct restore r = {
        .k = j->session->k, .replaces = true, .has_users = true, .adds_users = true, .is_promotion = true};
    r.dir = (struct backup_dir){.dest = j->session->dest, .prefix = ""};
    r.items = kv_arena_alloc(&r.arena, l->source_count * sizeof *r.items);
    int code = r.items != nullptr ? archive_catalog_describe(&j->standby.replay, &r) : EXIT_INTERNAL;
    for (const struct kv_keyspace *k = l->sources; code == EXIT_OK && k < l->sources + l->source_count; k++)
        r.items[r.item_count++] = (struct restore_item){.saved = *k, .wanted.name = k->name};
    if (code == EXIT_OK)
        code = role->is_whole ? restore_sagas_drop(&r) : restore_state(&r, RESTORE_SCRIPTS_AND_SETTINGS);
    if (code == EXIT_OK && !role->is_whole && !role->omits_users) code = restore_users(&r);
    if (code == EXIT_OK) code = restore_state(&r, RESTORE_SAGAS);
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
    err = standby_job_result(j, code);
    if (err == KV_OK) err = replay_keyspaces(&s->replay, &l.arena, &l.sources, &l.source_count);
    if (err == KV_OK) err = archive_keyspaces_read(s->replay.link, &l.arena, &l.present, &l.present_count);
    if (err == KV_OK) err = standby_job_result(j, catalog_restore(j, &l));
    if (err == KV_OK) keyspaces_tell(j, &l);
    if (err == KV_OK) logins_tell(j);
    kv_arena_free(&l.arena);
    return err;
}
