#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "server/backup/restore_plan.h"
#include "tools/kvctl/archive/archive.h"
#include "tools/kvctl/cluster/jobs.h"
#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/keyspace/layout.h"
#include "tools/kvctl/keyspace/zones.h"

/* After the plan's checks, missing keyspaces are created, since that may fail and deletes nothing. Only then are the
 * others emptied, one at a time. Users come last, so that no restored limit or password stands in the way. */
enum { KVLOG_DAMAGED = 4, ZONES_WAIT_MS = 120000, HOLD_WAIT_MS = 60000 };

static int command(struct kvctl *k, enum kv_op op, const struct kv_slice *args, uint32_t count, struct kv_result *out)
{
    return kv_command(k->kv, op, args, count, out) == KV_OK ? EXIT_OK : kvctl_fail(k, out);
}

static int define(struct kvctl *k, enum kv_op op, const struct kv_keyspace *keyspace)
{
    struct kv_buf bytes = {0};
    struct kv_result result;
    kv_keyspace_encode(keyspace, &bytes);
    int code = command(k, op, (struct kv_slice[]){keyspace->name, kv_buf_slice(&bytes)}, 2, &result);
    kv_buf_free(&bytes);
    return code == EXIT_OK ? keyspace_await_catalog(k, result.version.index + 1) : code;
}

/* Returns once all its partitions answer. */
static int keyspace_define(struct kvctl *k, enum kv_op op, const struct kv_keyspace *wanted)
{
    struct kv_result result;
    int code = backup_use(k, kv_str("default"));
    if (code == EXIT_OK) code = define(k, op, wanted);
    if (code == EXIT_OK) code = backup_use(k, wanted->name);
    if (code == EXIT_OK) code = command(k, KV_OP_DBSIZE, NULL, 0, &result);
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

static int keyspace_empty(struct restore *r, const struct restore_item *item)
{
    struct kvctl *k = r->k;
    struct kv_result result;
    enum restore_step step = restore_step_for(item->present);
    int code = backup_use(k, step == RESTORE_RECREATE ? kv_str("default") : item->wanted.name);
    if (code != EXIT_OK || item->present == NULL) return code;
    if (r->replays_cp && step == RESTORE_KEEP) return EXIT_OK;
    if (step == RESTORE_KEEP) code = restore_keyed_clear(r); /* first: it would delete the dedup records of the flush */
    if (code != EXIT_OK || item->present->is_protected) return code; /* the plan found that one empty */
    if (step == RESTORE_KEEP) return command(k, KV_OP_FLUSHDB, NULL, 0, &result);
    struct kv_keyspace wanted = item->wanted;
    wanted.based_on = item->present->id; /* in one step, or a write could take its number */
    return keyspace_define(k, KV_OP_KSCREATE, &wanted);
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
    return define(k, KV_OP_KSALTER, &wanted);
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
    bool is_chosen = current->id != KV_KEYSPACE_DEFAULT || current->layout == KV_LAYOUT_PINNED;
    return is_chosen && !r->is_promotion ? EXIT_OK : layout_alter(r->k, &named, saved, false);
}

/* A standby has made its keyspaces as it first saw them. */
static int retention_promote(const struct restore *r, const struct restore_item *item)
{
    const struct kv_keyspace *current = item->present;
    uint64_t saved_ms = item->saved.idempotency_retention_ms;
    if (current == NULL || item->is_altered || saved_ms == 0 || saved_ms == current->idempotency_retention_ms)
        return EXIT_OK;
    struct kv_keyspace wanted = *current;
    wanted.based_on = kv_keyspace_digest(current);
    wanted.idempotency_retention_ms = saved_ms;
    return define(r->k, KV_OP_KSALTER, &wanted);
}

/* A keyspace is in HOLD_FILLING while it lacks keys, so that no backup takes it for whole. An AP keyspace is created
 * in that state, and a replay holds its keyspaces itself. */
static int hold_set(struct restore *r, struct loader *l, const struct restore_item *item, enum hold_state state)
{
    bool is_ap = item->saved.mode == KV_MODE_AP;
    if (is_ap ? state == HOLD_FILLING : r->replays_cp) return EXIT_OK;
    struct session *s = container_of(l->link, struct session, link);
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    uint32_t count = 0;
    int code = session_connect(s);
    if (code == EXIT_OK) code = keyspaces_read(r->k, &arena, &list, &count);
    const struct kv_keyspace *k = backup_keyspace_named(list, count, item->wanted.name);
    enum kv_err err = k != NULL && l->token == 0 ? loader_open(l) : KV_OK;
    if (k != NULL && err == KV_OK) err = loader_mark(l, k, state);
    kv_arena_free(&arena);
    return err == KV_OK ? code : session_fail(s, err);
}

/* A keyspace that has keys is held only when its turn comes: until then it can still be saved. */
static int keys_restore(struct restore *r, struct progress *bar, struct backup_totals *sent)
{
    const struct restore_item *end = r->items + r->item_count;
    struct session s;
    struct loader l = {.link = &s.link, .patience_ms = HOLD_WAIT_MS};
    int code = EXIT_OK;
    session_init(&s, r->k, NULL);
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < end; item++)
        if (item->present == NULL || item->is_empty) code = hold_set(r, &l, item, HOLD_FILLING);
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < end; item++) {
        if (item->present != NULL && !item->is_empty) code = hold_set(r, &l, item, HOLD_FILLING);
        if (code == EXIT_OK) code = keyspace_empty(r, item);
        if (code == EXIT_OK) code = restore_budget_lift(r, item);
        if (code == EXIT_OK) code = restore_load(r, &item->saved, bar, sent);
    }
    if (code == EXIT_OK && r->replay != NULL) code = r->replay(r, sent);
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < end; item++)
        code = hold_set(r, &l, item, HOLD_RELEASED);
    loader_close(&l);
    return code;
}

static int carry_out(struct restore *r, struct progress *bar, struct backup_totals *sent)
{
    const struct restore_item *end = r->items + r->item_count;
    int code = EXIT_OK;
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < end; item++) {
        enum restore_step step = restore_step_for(item->present);
        if (step == RESTORE_CREATE) code = keyspace_define(r->k, KV_OP_KSCREATE, &item->wanted);
        else if (item->is_altered) code = keyspace_define(r->k, KV_OP_KSALTER, &item->wanted);
        if (code == EXIT_OK && step == RESTORE_KEEP) code = zones_await(r, &item->wanted);
        if (code == EXIT_OK) code = restore_settings_before_load(r, item);
    }
    if (code != EXIT_OK) {
        kvctl_say(r->k, "nothing is restored, and no key is deleted");
        return code;
    }
    code = keys_restore(r, bar, sent);
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < end; item++) {
        code = keyspace_look_up(r->k, item->wanted.name);
        if (code == EXIT_OK) code = feed_restore(r->k, item);
        if (code == EXIT_OK) code = layout_restore(r, item);
        if (code == EXIT_OK && r->is_promotion) code = retention_promote(r, item);
        if (code == EXIT_OK) code = restore_settings_after_load(r, item);
    }
    progress_end(bar);
    if (code == EXIT_OK) code = restore_state(r, RESTORE_SCRIPTS_AND_SETTINGS);
    if (code == EXIT_OK && r->has_users) code = restore_users(r);
    if (code == EXIT_OK) code = restore_state(r, RESTORE_SAGAS); /* their steps need their users' rights */
    if (code == EXIT_OK) restore_grants_advise(r);
    if (code != EXIT_OK) kvctl_say(r->k, "the restore is incomplete; next: run it again with --force");
    if (code != EXIT_OK || r->refusals == 0) return code;
    kvctl_say(r->k, "the restore is incomplete: the cluster refused %" PRIu64 " of its records, and has all others",
              r->refusals);
    return EXIT_CONDITION;
}

int restore_run(struct restore *r, const struct args *a)
{
    struct kvctl *k = r->k;
    struct progress bar;
    enum kv_level level = k->level;
    k->level = KV_LEVEL_LINEARIZABLE; /* a stale count could take a keyspace for empty */
    r->only = args_get(a, "keyspace");
    r->as = args_get(a, "as");
    r->zones = args_get(a, "zones");
    r->replaces = args_get(a, "force") != NULL;
    r->has_users = !r->omits_users && r->only == NULL && r->as == NULL && args_get(a, "no-users") == NULL;
    r->adds_users = args_get(a, "users") != NULL;
    progress_start(&bar, k->progress, "restore", 0);
    int code = r->adds_users && !r->has_users ? kvctl_usage(k, "--users excludes --no-users, --keyspace and --as")
                                              : restore_plan(r);
    struct backup_totals sent = {.keyspaces = r->item_count};
    if (code == EXIT_OK) code = carry_out(r, &bar, &sent);
    if (code == EXIT_OK && !r->is_silent) backup_report(k, &r->dir, sent, "restored", progress_seconds(&bar));
    backup_dir_close(&r->dir);
    kv_arena_free(&r->arena);
    k->level = level;
    return code;
}

static int restore(struct kvctl *k, const struct args *a, const char *location)
{
    struct dest dest;
    struct restore r = {.k = k};
    int code = backup_dest_open(k, a, location, false, &dest);
    bool is_archive = args_get(a, "at") != NULL || args_get(a, "follow") != NULL || args_get(a, "timeline") != NULL;
    if (code == EXIT_OK && !is_archive) code = archive_detect(k, &dest, &is_archive);
    if (code == EXIT_OK && is_archive) code = archive_restore(k, a, &dest);
    else if (code == EXIT_OK) code = backup_dir_open(&r.dir, &dest, "") ? restore_run(&r, a) : backup_fail(k, &r.dir);
    backup_dir_close(&r.dir);
    dest_close(&dest);
    return code;
}

int backup_restore_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    return backup_in_default(k, a, words[0], restore);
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
