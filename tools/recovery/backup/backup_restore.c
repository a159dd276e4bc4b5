#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/kvctl/cluster/jobs.h"
#include "tools/kvctl/keyspace/layout.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/commands/archive.h"

/* After the plan's checks, the keys are loaded into hidden keyspaces. Only then are missing keyspaces created, and the
 * cluster is told to swap. Users come last, so that no restored limit or password stands in the way. */
enum { KVLOG_DAMAGED = 4, ZONES_WAIT_MS = 120000 };

/* Sends KSCREATE or KSALTER, and returns once all partitions of the keyspace answer. */
static int restore_keyspace_define(struct kvctl *k, enum kv_op op, const struct kv_keyspace *wanted)
{
    int code = backup_use(k, kv_str("default"));
    if (code == EXIT_OK) code = backup_define(k, op, wanted);
    if (code == EXIT_OK) code = backup_keys_count(k, wanted->name, false, &(uint64_t){});
    if (code != EXIT_OK || wanted->target.replicas == 0) return code;
    kvctl_say(k, "keyspace %.*s: %u of its %u replicas, for want of nodes; it gains the others as nodes join",
              (int)wanted->name.size, (const char *)wanted->name.data, wanted->replicas, wanted->target.replicas);
    return EXIT_OK;
}

/* Waits for an open alteration, so that no key is loaded outside the zones. An earlier restore may have left one. */
static int zones_await(struct restore *r, const struct kv_keyspace *wanted)
{
    struct kv_job job = {.id = 0};
    int code = wanted->zone_count == 0 ? EXIT_OK : jobs_find(r->k, KV_JOB_ALTER, wanted->id, &r->arena, &job);
    if (code != EXIT_OK || job.id == 0 || kv_job_has_ended(&job)) return code;
    uint32_t timeout_ms = r->k->timeout_ms;
    if (!r->k->timeout_given) r->k->timeout_ms = ZONES_WAIT_MS;
    code = jobs_wait(r->k, job.id, &r->arena, &job);
    r->k->timeout_ms = timeout_ms;
    return code;
}

/* Makes kv_client_keyspace() its present definition. */
static int keyspace_look_up(struct kvctl *k, struct kv_slice name)
{
    const struct kv_map_info *map;
    struct kv_result result;
    int code = backup_use(k, name);
    return code != EXIT_OK || kv_map_read(k->kv, true, &map, &result) == KV_OK ? code : kvctl_fail(k, &result);
}

static int feed_restore(struct kvctl *k, const struct restore_item *item)
{
    const struct kv_keyspace *current = kv_client_keyspace(kv_client_of(k->kv));
    if (current == NULL || item->saved.feed_ms == 0 || current->feed_ms != 0) return EXIT_OK;
    struct kv_keyspace wanted = item->saved;
    wanted.name = item->wanted.name;
    wanted.id = current->id;
    wanted.alters_feed = true;
    return backup_define(k, KV_OP_KSALTER, &wanted);
}

/* A keyspace that was kept keeps the layout that someone chose for it. Nobody creates `default`, so that gets the saved
 * one unless it was pinned. A backup that was made below feature level 4 has none. */
static int layout_restore(const struct restore *r, const struct restore_item *item)
{
    const struct kv_keyspace *current = kv_client_keyspace(kv_client_of(r->k->kv));
    enum kv_layout saved = (enum kv_layout)item->saved.layout;
    if (current == NULL || !kv_keyspace_may_adapt(current) || saved == KV_LAYOUT_UNSET || saved == current->layout)
        return EXIT_OK;
    struct kv_keyspace named = *current;
    named.name = item->wanted.name; /* the client's map may be replaced meanwhile */
    bool is_chosen = !kv_keyspace_is_default(current) || current->layout == KV_LAYOUT_PINNED;
    return is_chosen ? EXIT_OK : layout_alter(r->k, &named, saved, false);
}

/* ---- keys ---- */

struct swapping {
    struct restore *r;
    struct session session;
    struct staging staging;
};

static int staging_code(struct swapping *w, enum kv_err err)
{
    if (err != KV_OK && restore_watch_code(w->r->watch, NULL) == EXIT_OK) return session_fail(&w->session, err);
    return err == KV_OK ? EXIT_OK : EXIT_CONDITION;
}

static int staging_start(struct swapping *w)
{
    struct restore *r = w->r;
    struct restore_part *names = kv_arena_alloc(&r->arena, (r->item_count + 1) * sizeof *names);
    uint32_t count = 0;
    if (names == NULL) return EXIT_INTERNAL;
    for (const struct restore_item *item = r->items; item < r->items + r->item_count; item++)
        names[count++] = (struct restore_part){.name = item->wanted.name};
    int code = session_connect(&w->session);
    if (code == EXIT_OK) code = staging_code(w, archive_map_refresh(&w->session.link));
    if (code == EXIT_OK) code = staging_code(w, staging_begin(&w->staging, names, count, 0));
    if (code == EXIT_OK && (r->watch = restore_watch_start(r->k, w->staging.record.id, r->confirm == NULL)) == NULL)
        code = EXIT_INTERNAL;
    return code == EXIT_OK && r->confirm != NULL ? r->confirm(r) : code;
}

/* The keys go first, since the operator gives them up to make room. */
/* An AP keyspace cannot be flushed, so its keys are deleted only by the swap. */
static int keys_discard(struct restore *r, const struct restore_item *item)
{
    struct kv_result result;
    int code = backup_use(r->k, item->wanted.name);
    if (code == EXIT_OK && kv_command(r->k->kv, KV_OP_FLUSHDB, NULL, 0, &result) != KV_OK)
        code = kvctl_fail(r->k, &result);
    if (code == EXIT_OK)
        kvctl_say(r->k, "the keys of keyspace %.*s are deleted", (int)item->wanted.name.size,
                  (const char *)item->wanted.name.data);
    return code;
}

static int hidden_load(struct swapping *w, struct restore_item *item, struct progress *bar, struct backup_totals *sent)
{
    struct restore *r = w->r;
    struct kv_keyspace model = item->wanted;
    if (model.mode == KV_MODE_CP && item->present != NULL) model.id = item->present->id;
    int code = item->discards && !item->is_empty && model.mode == KV_MODE_CP ? keys_discard(r, item) : EXIT_OK;
    if (code == EXIT_OK) code = session_connect(&w->session);
    if (code == EXIT_OK) code = staging_code(w, staging_create(&w->staging, &model, &item->hidden));
    if (code == EXIT_OK) code = restore_await_nodes(r->k);
    if (code == EXIT_OK) code = backup_keys_count(r->k, item->hidden.name, false, &(uint64_t){});
    return code == EXIT_OK ? restore_load(r, &item->saved, bar, sent) : code;
}

/* A keyspace that has keys is not replaced by an incomplete one. */
static int refusals_judge(const struct restore *r)
{
    for (const struct restore_item *item = r->items; r->refusals > 0 && item < r->items + r->item_count; item++) {
        if (item->present == NULL || item->is_empty || (item->discards && item->saved.mode == KV_MODE_CP)) continue;
        kvctl_say(r->k, "the cluster refused %" PRIu64 " of the records; to get the others: restore --as another name",
                  r->refusals);
        return EXIT_CONDITION;
    }
    return EXIT_OK;
}

static int targets_define(struct restore *r)
{
    int code = EXIT_OK;
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < r->items + r->item_count; item++) {
        if (item->present == NULL) code = restore_keyspace_define(r->k, KV_OP_KSCREATE, &item->wanted);
        else if (item->is_altered) code = restore_keyspace_define(r->k, KV_OP_KSALTER, &item->wanted);
        if (code == EXIT_OK && item->present != NULL && item->saved.mode == KV_MODE_CP)
            code = zones_await(r, &item->wanted);
        if (code == EXIT_OK) code = restore_settings_before_load(r, item);
    }
    return code;
}

static int part_add(struct swapping *w, const struct restore_item *item, const struct kv_keyspace *target)
{
    const struct kv_keyspace *budgeted = restore_budget_model(w->r, item);
    bool is_new_ap = item->present == NULL && item->saved.mode == KV_MODE_AP;
    struct staging_order o = {.target = target,
                              .source = item->hidden.id,
                              .keeping = w->r->refills    ? RESTORE_REFILLS
                                         : item->discards ? RESTORE_DISCARDS
                                         : is_new_ap      ? RESTORE_FINDS_NONE
                                                          : RESTORE_KEEPS,
                              .budget = kv_keyspace_budget(budgeted),
                              .eviction = budgeted->eviction};
    if (target != NULL) return staging_code(w, staging_add(&w->staging, &o));
    kvctl_say(w->r->k, "keyspace %.*s was dropped meanwhile", (int)item->wanted.name.size,
              (const char *)item->wanted.name.data);
    return EXIT_CONDITION;
}

static int swap(struct swapping *w)
{
    struct restore *r = w->r;
    struct kv_keyspace *now = NULL;
    uint32_t count = 0;
    int code = session_connect(&w->session);
    if (code == EXIT_OK) code = staging_code(w, archive_map_refresh(&w->session.link));
    if (code == EXIT_OK) code = staging_code(w, staging_await_turn(&w->staging));
    if (code == EXIT_OK && r->item_count > 0) code = restore_sagas_check(r);
    if (code == EXIT_OK) code = keyspaces_read(r->k, &r->arena, &now, &count);
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < r->items + r->item_count; item++)
        code = part_add(w, item, archive_keyspace_named(now, count, item->wanted.name));
    if (code == EXIT_OK) code = staging_code(w, staging_commit(&w->staging));
    if (code == EXIT_OK) code = staging_code(w, staging_await(&w->staging));
    return code;
}

/* Says why it has failed, and what has become of the present keys. */
static int keys_fail(struct swapping *w, int code)
{
    struct restore *r = w->r;
    const struct restore_record *record = &w->staging.record;
    struct kv_arena arena = {0};
    struct restore_list list = {0};
    const char *why = NULL;
    int stopped = restore_watch_code(r->watch, &why);
    if (record->id != 0 && session_connect(&w->session) == EXIT_OK &&
        restores_read(&w->session.link, &arena, &list) == KV_OK && restore_list_find(&list, record->id) != NULL)
        record = restore_list_find(&list, record->id);
    if (why != NULL) kvctl_say(r->k, "the restore is cancelled: %s", why);
    else if (record->is_cancelled && !w->staging.record.is_cancelled)
        kvctl_say(r->k, "the restore is cancelled: %.*s", (int)record->why.size, (const char *)record->why.data);
    if (record->phase != RESTORE_LOADING && !record->is_cancelled)
        kvctl_say(r->k,
                  "the cluster goes on with the swap; next: kvctl backup restores, then restore again with --force");
    else if (w->staging.has_filled) kvctl_say(r->k, "the restore is incomplete; next: run it again");
    else kvctl_say(r->k, "nothing is restored%s", r->discarded == NULL ? ", and no key is deleted" : "");
    code = stopped != EXIT_OK ? stopped : record->is_cancelled ? EXIT_CONDITION : code;
    kv_arena_free(&arena);
    return code;
}

int restore_keys(struct restore *r, struct progress *bar, struct backup_totals *sent)
{
    struct swapping w = {.r = r, .staging = {.link = &w.session.link, .is_of_standby = r->confirm != NULL}};
    session_init(&w.session, r->k, NULL);
    int code = staging_start(&w);
    for (struct restore_item *item = r->items; code == EXIT_OK && item < r->items + r->item_count; item++)
        code = hidden_load(&w, item, bar, sent);
    if (code == EXIT_OK && r->replay != NULL && r->item_count > 0) code = r->replay(r, sent);
    progress_end(bar);
    if (code == EXIT_OK) code = restore_watch_code(r->watch, NULL);
    if (code == EXIT_OK) code = refusals_judge(r);
    if (code == EXIT_OK && !r->refills) code = targets_define(r);
    if (code == EXIT_OK) code = swap(&w);
    r->id = w.staging.record.id;
    if (code != EXIT_OK) code = keys_fail(&w, code);
    else restore_kept_tell(r->k, &w.staging.record);
    staging_close(&w.staging);
    return code;
}

/* ---- the whole ---- */

/* Has the cluster keep the users and the functions for an undo. `verb` is BEFORE or AFTER. */
static int state_keep(struct restore *r, const char *verb)
{
    struct session s;
    struct restore_record record;
    session_init(&s, r->k, NULL);
    int code = session_connect(&s);
    enum kv_err err = code == EXIT_OK ? archive_map_refresh(&s.link) : KV_OK;
    if (code == EXIT_OK && err == KV_OK && archive_swaps_names(&s.link) && r->only == NULL && r->as == NULL)
        err = restore_call(&s.link, verb, &(struct restore_record){.id = r->id}, &r->arena, &record);
    return err == KV_OK || err == KV_NOT_FOUND ? code : session_fail(&s, err); /* The operator may have forgotten it. */
}

static int rest_restore(struct restore *r)
{
    int code = restore_await_nodes(r->k);
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < r->items + r->item_count; item++) {
        code = keyspace_look_up(r->k, item->wanted.name);
        if (code == EXIT_OK) code = feed_restore(r->k, item);
        if (code == EXIT_OK) code = layout_restore(r, item);
        if (code == EXIT_OK) code = restore_settings_after_load(r, item);
    }
    if (code == EXIT_OK) code = state_keep(r, "BEFORE");
    if (code == EXIT_OK) {
        code = r->has_only_users ? EXIT_OK : restore_state(r, RESTORE_SCRIPTS_AND_SETTINGS);
        if (code == EXIT_OK && r->has_users) code = restore_users(r);
        int kept = state_keep(r, "AFTER");
        if (code == EXIT_OK) code = kept;
    }
    if (r->has_only_users) return code;
    if (code == EXIT_OK) code = restore_state(r, RESTORE_SAGAS); /* their steps need their users' rights */
    if (code == EXIT_OK) restore_grants_advise(r);
    if (code != EXIT_OK) kvctl_say(r->k, "the restore is incomplete; next: run it again with --force");
    return code;
}

static int carry_out(struct restore *r, struct progress *bar, struct backup_totals *sent)
{
    int code = restore_keys(r, bar, sent);
    if (code == EXIT_OK && !r->refills) code = rest_restore(r);
    restore_watch_end(r->watch);
    r->watch = NULL;
    if (code != EXIT_OK || r->refusals == 0) return code;
    kvctl_say(r->k, "the restore is incomplete: the cluster refused %" PRIu64 " of its records, and has all others",
              r->refusals);
    return EXIT_CONDITION;
}

static int options_read(struct restore *r, const struct args *a)
{
    r->args = a;
    r->only = args_get(a, "keyspace");
    r->as = args_get(a, "as");
    r->zones = args_get(a, "zones");
    r->discarded = args_get(a, "discard");
    r->replaces = args_get(a, "force") != NULL;
    r->refills = args_get(a, "lost") != NULL;
    r->has_only_users = args_get(a, "only-users") != NULL;
    r->has_users = !r->refills && r->only == NULL && r->as == NULL && args_get(a, "no-users") == NULL;
    r->adds_users = args_get(a, "users") != NULL || r->has_only_users;
    if (r->adds_users && !r->has_users)
        return kvctl_usage(r->k, "--%susers excludes --no-users, --keyspace, --as and --lost",
                           r->has_only_users ? "only-" : "");
    if (r->refills && (r->as != NULL || r->replaces || r->discarded != NULL || r->zones != NULL))
        return kvctl_usage(r->k, "--lost excludes --as, --force, --discard and --zones");
    if (r->has_only_users && r->discarded != NULL) return kvctl_usage(r->k, "--only-users excludes --discard");
    return EXIT_OK;
}

int restore_run(struct restore *r, const struct args *a)
{
    struct kvctl *k = r->k;
    struct progress bar;
    progress_start(&bar, k->progress, "restore", 0);
    int code = options_read(r, a);
    if (code == EXIT_OK && r->has_only_users) {
        code = backup_use(k, kv_str("default"));
        if (code == EXIT_OK) code = restore_users_check(r);
        if (code == EXIT_OK) code = carry_out(r, &bar, &(struct backup_totals){});
    } else if (code == EXIT_OK) {
        code = restore_plan(r);
        struct backup_totals sent = {.keyspaces = r->item_count};
        if (code == EXIT_OK) code = carry_out(r, &bar, &sent);
        if (code == EXIT_OK)
            backup_report(k, &r->dir, sent, r->refills ? "refilled the lost partitions from" : "restored",
                          progress_seconds(&bar));
    }
    backup_dir_close(&r->dir);
    kv_arena_free(&r->arena);
    return code;
}

static int restore(struct session *s, const struct args *a)
{
    struct restore r = {.k = s->k};
    bool is_archive = args_get(a, "at") != NULL || args_get(a, "follow") != NULL || args_get(a, "timeline") != NULL;
    int code = is_archive ? EXIT_OK : archive_detect(s->k, s->dest, &is_archive);
    if (code != EXIT_OK || is_archive) return code == EXIT_OK ? archive_restore(s, a) : code;
    code = backup_dir_open(&r.dir, s->dest, "") ? restore_run(&r, a) : backup_fail(s->k, &r.dir);
    backup_dir_close(&r.dir);
    return code;
}

int backup_restore_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_OPENS_DEST, restore);
}

/* ---- rebuild ---- */

/* Runs the kvlog beside this program, or else the one in PATH. Returns its exit code, or -1. */
static int kvlog_backup(struct kvctl *k, const char *const *words, uint32_t count)
{
    char path[PATH_MAX + sizeof "kvlog"] = "";
    char *slash = readlink("/proc/self/exe", path, PATH_MAX - 1) > 0 ? strrchr(path, '/') : NULL;
    if (slash != NULL) memcpy(slash + 1, "kvlog", sizeof "kvlog");
    if (slash == NULL || access(path, X_OK) != 0) memcpy(path, "kvlog", sizeof "kvlog");
    char verb[] = "backup", *argv[KV_NODES_MAX + 4] = {path, verb};
    assert(count <= KV_NODES_MAX + 1);
    memcpy((void *)(argv + 2), (const void *)words, count * sizeof *words); /* posix_spawnp() only reads them */
    pid_t pid;
    int status = 0, err = posix_spawnp(&pid, path, NULL, NULL, argv, environ);
    if (err == 0 && waitpid(pid, &status, 0) != pid) err = errno;
    if (err != 0) kvctl_say(k, "cannot run kvlog: %s", strerror(err));
    return err == 0 && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

int backup_rebuild_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    int salvaged = kvlog_backup(k, words, count);
    if (salvaged != 0 && salvaged != KVLOG_DAMAGED) return EXIT_INTERNAL;
    int code = backup_restore_run(k, a, words + count - 1, 1);
    if (code != EXIT_OK) kvctl_say(k, "the data is saved; next: kvctl backup restore %s", words[count - 1]);
    if (code != EXIT_OK || salvaged == 0) return code;
    kvctl_say(k, "what could be read is restored, but data may be lost as told above");
    return EXIT_CONDITION;
}
