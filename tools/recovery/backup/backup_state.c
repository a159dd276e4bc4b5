#include <inttypes.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "client/wire/saga.h"
#include "server/backup/state_classes.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/cluster/jobs.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/output.h"
#include "tools/recovery/backup/backup.h"
#include "tools/recovery/backup/backup_catalog.h"

/* Restores the saved rows of partition 0. Scripts and settings come with a whole cluster.
 *
 * A saga belongs to the data of its keyspaces. So none may be open in a keyspace that is restored, and those that have
 * ended there are forgotten, or their idempotency keys would swallow a retry. A saved saga comes back if all its
 * keyspaces do, under their own names. It may have committed a step that its row does not show yet; that step's
 * idempotency key is in the same backup. */

/* ---- the cluster's own sagas ---- */

static bool is_replaced(const struct restore *r, uint32_t keyspace)
{
    for (const struct restore_item *item = r->items; item < r->items + r->item_count; item++)
        if (item->present != NULL && (item->present->id == keyspace || kv_keyspace_first_id(item->present) == keyspace))
            return true;
    return false;
}

enum saga_action : uint8_t { SAGAS_CHECK, SAGAS_FORGET, SAGAS_DROP };

/* `brief` is as JOBLIST has it. */
static int present_judge(struct restore *r, const struct kv_job *brief, enum saga_action action, struct kv_arena *arena)
{
    char digits[21];
    bool forgets = action == SAGAS_FORGET, drops = action == SAGAS_DROP;
    struct kv_slice args[] = {kv_str(drops ? "drop" : "forget"),
                              kv_slice(digits, kv_format_i64((int64_t)brief->id, digits))};
    struct kv_result result;
    struct kv_job job;
    struct kv_saga saga;
    if (!drops && kv_job_has_ended(brief) != forgets) return EXIT_OK;
    enum kv_err err = drops ? kv_command(r->k->kv, KV_OP_SAGARESTORE, args, 2, &result)
                            : kv_command(r->k->kv, KV_OP_JOBSHOW, args + 1, 1, &result);
    if (err != KV_OK || drops) return err == KV_OK || err == KV_NOT_FOUND ? EXIT_OK : kvctl_fail(r->k, &result);
    if (kv_job_decode(kv_arena_copy(arena, result.value), arena, &job) != KV_OK ||
        kv_saga_decode(job.saga, arena, &saga) != KV_OK) {
        kvctl_say(r->k, "saga %" PRIu64 " does not parse", brief->id);
        return EXIT_INTERNAL;
    }
    uint32_t replaced = 0;
    for (uint32_t i = 0; i < saga.step_count; i++) replaced += is_replaced(r, saga.steps[i].keyspace);
    if (!forgets && replaced > 0 && !kv_job_has_ended(&job)) {
        kvctl_say(r->k,
                  "nothing is restored: saga %" PRIu64 " is %s, and would go on over the restored keys; next: wait for "
                  "it, or kvctl job cancel %" PRIu64,
                  job.id, kv_saga_state_text(&job), job.id);
        return EXIT_CONDITION;
    }
    if (!forgets || replaced < saga.step_count || job.key.size == 0) return EXIT_OK;
    return kv_command(r->k->kv, KV_OP_SAGARESTORE, args, 2, &result) == KV_OK ? EXIT_OK : kvctl_fail(r->k, &result);
}

static int present_walk(struct restore *r, enum saga_action action)
{
    struct kv_arena arena = {0};
    struct kv_result result;
    struct resp_value v;
    struct kv_job job;
    if (kv_command(r->k->kv, KV_OP_JOBLIST, (struct kv_slice[]){kv_str("saga")}, 1, &result) != KV_OK)
        return kvctl_fail(r->k, &result);
    struct kv_slice list = kv_arena_copy(&arena, result.value);
    int code = list.data != NULL && resp_next(&list, SIZE_MAX, &v) == KV_OK ? EXIT_OK : EXIT_INTERNAL;
    while (code == EXIT_OK && resp_next(&list, SIZE_MAX, &v) == KV_OK)
        code = kv_job_decode(v.text, &arena, &job) == KV_OK ? present_judge(r, &job, action, &arena) : EXIT_INTERNAL;
    kv_arena_free(&arena);
    return code;
}

/* ---- saved sagas ---- */

struct keyspaces { /* of the cluster, after the restore */
    struct kv_keyspace *list;
    uint32_t count;
};

/* Gives the steps the ids that their keyspaces have here, and returns how many have one. Sets *is_touched if any of the
 * keyspaces is restored, under whatever name. */
static uint32_t steps_translate(const struct restore *r, struct keyspaces now, struct kv_saga *saga, bool *is_touched)
{
    uint32_t translated = 0;
    for (struct kv_saga_step *step = saga->steps; step < saga->steps + saga->step_count; step++) {
        const struct restore_item *item = r->items;
        while (item < r->items + r->item_count && item->saved.id != step->keyspace &&
               kv_keyspace_first_id(&item->saved) != step->keyspace)
            item++;
        if (item == r->items + r->item_count) continue;
        *is_touched = true;
        const struct kv_keyspace *here = archive_keyspace_named(now.list, now.count, item->wanted.name);
        if (here == NULL || !kv_slice_eq(item->wanted.name, item->saved.name)) continue;
        step->keyspace = kv_keyspace_first_id(here);
        translated++;
    }
    return translated;
}

static int saga_restore(struct restore *r, struct keyspaces now, struct kv_slice row)
{
    struct kv_job job, restored;
    struct kv_saga saga;
    bool is_touched = false;
    const char *origin = r->is_promotion ? "former primary" : "backup";
    if (kv_job_decode(row, &r->arena, &job) != KV_OK || kv_saga_decode(job.saga, &r->arena, &saga) != KV_OK) {
        kvctl_say(r->k, "a saga of the %s does not parse", origin);
        return EXIT_CONDITION;
    }
    if (steps_translate(r, now, &saga, &is_touched) < saga.step_count) {
        if (is_touched && !kv_job_has_ended(&job))
            kvctl_say(r->k,
                      "saga %" PRIu64 " of the %s stays half done, with %" PRIu64
                      " or one more of its %u steps: not all its keyspaces are restored under their names",
                      job.id, origin, job.done - (job.result != 0), saga.step_count);
        return EXIT_OK;
    }
    struct kv_buf steps = {0}, bytes = {0};
    kv_saga_encode(&saga, &steps);
    job.saga = kv_buf_slice(&steps);
    kv_job_encode(&job, &bytes);
    const struct kv_slice args[] = {kv_str("add"), kv_buf_slice(&bytes)};
    int code = steps.failed || bytes.failed ? EXIT_INTERNAL
                                            : jobs_call(r->k, KV_OP_SAGARESTORE, args, 2, &r->arena, &restored);
    if (code == EXIT_OK && !kv_job_has_ended(&job) && !r->k->quiet)
        kvctl_say(r->k, "saga %" PRIu64 " of the %s is saga %" PRIu64 " here, and is %s", job.id, origin, restored.id,
                  kv_saga_state_text(&restored));
    kv_buf_free(&steps);
    kv_buf_free(&bytes);
    return code;
}

/* ---- scripts and settings ---- */

static int script_restore(struct kvctl *k, struct kv_slice source)
{
    struct kv_result result;
    if (kv_command(k->kv, KV_OP_SCRIPT, (struct kv_slice[]){kv_str("LOAD"), source}, 2, &result) != KV_OK)
        return kvctl_fail_at(k, "a script: ", &result);
    if (result.value.size > 0 && result.value.data[0] != RESP_ERROR) return EXIT_OK;
    struct kv_buf text = {0};
    output_name(&text, result.value);
    kvctl_say(k, "a script is refused: %.*s", (int)text.size, text.size > 0 ? (const char *)text.data : "");
    kv_buf_free(&text);
    return EXIT_CONDITION;
}

static int library_restore(struct restore *r, struct kv_slice name, struct kv_slice code)
{
    bool replaces = r->replaces;
    struct kv_slice args[] = {kv_str("LOAD"), replaces ? kv_str("REPLACE") : code, code};
    struct kv_result result;
    if (kv_command(r->k->kv, KV_OP_FUNCTION, args, replaces ? 3 : 2, &result) == KV_OK) return EXIT_OK;
    if (!kv_glob_match(kv_str("Library '*' already exists*"), kv_str(result.text), false))
        return kvctl_fail_at(r->k, "a function library: ", &result);
    struct kv_buf text = {0};
    output_name(&text, name);
    kvctl_say(r->k, "library %.*s is not restored: one of that name is here; --force replaces it", (int)text.size,
              text.size > 0 ? (const char *)text.data : "");
    kv_buf_free(&text);
    return EXIT_OK;
}

/* `encoded` is as server/txn/script/library.h describes. Loading a library finds its functions anew. */
static int libraries_restore(struct restore *r, struct kv_slice encoded)
{
    enum { FUNCTION_VALUES = 4 };
    struct resp_value all, name, code, functions, skipped;
    bool parses = resp_next(&encoded, SIZE_MAX, &all) == KV_OK;
    for (int64_t left = parses ? all.number : 0; left > 0 && parses; left--) {
        parses = resp_next(&encoded, SIZE_MAX, &skipped) == KV_OK && resp_next(&encoded, SIZE_MAX, &name) == KV_OK &&
                 resp_next(&encoded, SIZE_MAX, &code) == KV_OK && resp_next(&encoded, SIZE_MAX, &functions) == KV_OK;
        for (int64_t i = 0; parses && i / FUNCTION_VALUES < functions.number; i++)
            parses = resp_next(&encoded, SIZE_MAX, &skipped) == KV_OK;
        int exit_code = parses ? library_restore(r, name.text, code.text) : EXIT_OK;
        if (exit_code != EXIT_OK) return exit_code;
    }
    if (!parses) kvctl_say(r->k, "the function libraries of the backup do not parse");
    return parses ? EXIT_OK : EXIT_CONDITION;
}

/* Like a rate limit, a setting that the cluster has already is replaced only with --force. */
static int settings_restore(struct restore *r, struct kv_slice text)
{
    struct access_table saved, present = {0};
    if (access_table_parse(text, &saved) != KV_OK) {
        kvctl_say(r->k, "the settings of the backup do not parse");
        return EXIT_CONDITION;
    }
    access_table_remove_transient(&saved); /* The kvctl of 0.5.0 saves the claims on the restart lock. */
    int code = access_read(r->k, &present);
    for (const struct access_row *row = saved.rows; code == EXIT_OK && row < saved.rows + saved.count; row++) {
        const struct access_row *own = access_table_find(&present, ACCESS_ROW_SETTING, row->words[0], NULL);
        if (row->kind != ACCESS_ROW_SETTING || (own != NULL && strcmp(own->words[1], row->words[1]) == 0)) continue;
        if (own != NULL && !r->replaces)
            kvctl_say(r->k, "%s is not restored: it is set to %s here; --force replaces it", own->words[0],
                      own->words[1]);
        else code = restore_access_edit(r->k, (const char *const[]){"setting", row->words[0], row->words[1]}, 3);
    }
    access_table_free(&present);
    access_table_free(&saved);
    return code;
}

/* ---- the whole ---- */

int restore_sagas_check(struct restore *r)
{
    return r->refills ? EXIT_OK : present_walk(r, SAGAS_CHECK);
}

int restore_sagas_drop(struct restore *r)
{
    return present_walk(r, SAGAS_DROP);
}

int restore_state_check(struct restore *r)
{
    struct backup_catalog_row *rows;
    size_t count;
    if (!backup_catalog_read(&r->dir, &r->arena, &rows, &count)) return backup_fail(r->k, &r->dir);
    for (size_t i = 0; i < count; i++) {
        if (state_of_catalog_row(rows[i].key) != STATE_UNKNOWN) continue;
        kvctl_say(r->k, "nothing is restored: the backup has state that this version of kvd does not know");
        return EXIT_CONDITION;
    }
    if (json_object_get(r->dir.manifest, "catalog") == NULL && !r->k->quiet)
        kvctl_say(r->k, "this backup is of an earlier release, so it has no idempotency keys, sagas or scripts");
    return restore_sagas_check(r);
}

int restore_state(struct restore *r, enum restore_state_part part)
{
    struct backup_catalog_row *rows;
    size_t count;
    struct keyspaces now = {0};
    bool has_sagas = part == RESTORE_SAGAS, is_whole = !has_sagas && r->only == NULL && r->as == NULL;
    if (!backup_catalog_read(&r->dir, &r->arena, &rows, &count)) return backup_fail(r->k, &r->dir);
    int code = backup_use(r->k, kv_str("default"));
    if (code == EXIT_OK && has_sagas) code = keyspaces_read(r->k, &r->arena, &now.list, &now.count);
    if (code == EXIT_OK && has_sagas) code = present_walk(r, SAGAS_FORGET);
    for (const struct backup_catalog_row *row = rows; code == EXIT_OK && row < rows + count; row++) {
        enum state_saving saving = state_of_catalog_row(row->key);
        if (saving == STATE_JOB && has_sagas) code = saga_restore(r, now, row->payload);
        if (saving == STATE_SCRIPT && is_whole) code = script_restore(r->k, row->payload);
        if (saving == STATE_LIBRARIES && is_whole) code = libraries_restore(r, row->payload);
        if (saving == STATE_ACCESS && is_whole) code = settings_restore(r, row->payload);
    }
    return code;
}
