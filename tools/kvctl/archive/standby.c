#include "server/backup/archive/client/standby.h"

#include <stdlib.h>

#include "client/base/text.h"
#include "tools/kvctl/archive/archive.h"
#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/keyspace/settings.h"
#include "tools/kvctl/output.h"

enum { STEP_MS = 250, WAIT_MS = 1000, RETRY_MS = 2000, PATIENCE_MS = 60000 };

struct job {
    struct standby standby;
    struct session *session;
    const struct args *args;
    int code; /* of a failure that has been explained */
};

/* Such a failure may pass, if the cluster was only out of reach. */
static enum kv_err explained(struct job *j, int code)
{
    int connected = session_connect(j->session);
    j->code = code != EXIT_OK ? code : connected;
    if (j->code == EXIT_OK) return KV_OK;
    bool may_pass = connected == EXIT_OK && (code == EXIT_NO_QUORUM || code == EXIT_TIMEOUT || code == EXIT_THROTTLED);
    return archive_fail(&j->session->link, may_pass ? KV_UNAVAILABLE : KV_CONDITION, "a keyspace cannot be changed");
}

/* Protection, budgets and feeds wait for the promotion: only the source says what is dropped or evicted. */
static enum kv_err keyspaces_create(struct standby *s, const struct kv_keyspace *list, uint32_t count)
{
    struct job *j = container_of(s, struct job, standby);
    struct restore r = {.k = j->session->k, .is_silent = true, .omits_users = true, .holds_new = true};
    struct kv_keyspace *plain = kv_arena_alloc(&r.arena, count * sizeof *plain);
    for (uint32_t i = 0; plain != NULL && i < count; i++) {
        plain[i] = list[i];
        plain[i].is_protected = false;
        plain[i].feed_ms = 0;
        kv_keyspace_set_budget(&plain[i], 0);
    }
    int code = plain == NULL ? EXIT_INTERNAL : archive_describe(j->session, &s->replay, &r, plain, count, NULL);
    if (code == EXIT_OK) code = restore_run(&r, j->args);
    backup_dir_close(&r.dir);
    kv_arena_free(&r.arena);
    return explained(j, code);
}

static enum kv_err keyspace_drop(struct standby *s, const struct kv_keyspace *present)
{
    struct job *j = container_of(s, struct job, standby);
    struct kvctl *k = j->session->k;
    struct kv_result result;
    if (kv_command(k->kv, KV_OP_KSDROP, (struct kv_slice[]){present->name, kv_str("FORCE")}, 2, &result) != KV_OK)
        return explained(j, kvctl_fail(k, &result));
    return explained(j, keyspace_await_catalog(k, result.version.index + 1));
}

/* A number cannot change while a node is away, so any failure may pass. */
static enum kv_err keyspace_renumber(struct standby *s, const struct kv_keyspace *present, uint32_t database)
{
    struct job *j = container_of(s, struct job, standby);
    char number[16] = "none";
    if (database != KV_DATABASE_NONE) (void)snprintf(number, sizeof number, "%u", database);
    int code = settings_set(j->session->k, present->name, "DATABASE", number);
    return explained(j, code == EXIT_CONDITION ? EXIT_NO_QUORUM : code);
}

static int run(struct session *s, const struct args *a, int (*work)(struct job *j))
{
    if (args_get(a, "keyspace") != NULL || args_get(a, "as") != NULL || args_get(a, "at") != NULL)
        return kvctl_usage(s->k,
                           "a standby holds all keyspaces at the newest moment: leave out --keyspace, --as and --at");
    const char *text = args_get(a, "timeline");
    uint64_t timeline = 0;
    if (text != NULL && (!kv_parse_u64(kv_str(text), &timeline) || timeline == 0 || timeline > INT32_MAX))
        return kvctl_usage(s->k, "--timeline %s: not the number of a timeline; next: kvctl backup list", text);
    struct job *j = calloc(1, sizeof *j);
    if (j == NULL) return EXIT_INTERNAL;
    j->session = s;
    j->args = a;
    j->standby.wanted_timeline = (uint32_t)timeline;
    j->standby.create = keyspaces_create;
    j->standby.drop = keyspace_drop;
    j->standby.renumber = keyspace_renumber;
    j->standby.replay.link = j->standby.replay.loader.link = &s->link;
    j->standby.replay.loader.patience_ms = PATIENCE_MS;
    int code = session_connect(s);
    if (code == EXIT_OK) code = work(j);
    standby_close(&j->standby);
    free(j);
    return code;
}

/* ---- following ---- */

static void waiting_tell(struct job *j)
{
    char text[ARCHIVE_WHY_BYTES] = "";
    if (j->standby.left_for != 0)
        (void)snprintf(text, sizeof text,
                       "a cluster has adopted the archive, and the standby keeps its keys; next: kvctl backup promote, "
                       "or add --timeline %u to give them up",
                       j->standby.left_for);
    else if (j->standby.moment_ms == 0) (void)snprintf(text, sizeof text, "waiting for a base of the archive");
    session_warn(j->session, text);
}

static enum kv_err steps_run(struct job *j)
{
    struct standby *standby = &j->standby;
    struct session *s = j->session;
    enum kv_err err = KV_OK;
    for (bool has_told = false; err == KV_OK;) {
        uint64_t before_ms = standby->moment_ms;
        /* Only a first step reads old chunks. */
        struct lease *lease = standby->has_begun ? NULL : lease_take(s, j->args);
        err = standby_step(standby);
        lease_release(lease);
        if (err != KV_OK) break;
        if (standby->has_begun && (standby->has_reloaded || !has_told) && !s->k->quiet)
            kvctl_say(s->k, "the standby holds %s, and follows %s", moment_text(standby->moment_ms).text,
                      s->dest->location);
        has_told |= standby->has_begun;
        waiting_tell(j);
        bool is_waiting = !standby->has_begun || standby->left_for != 0;
        if (standby->moment_ms == before_ms) err = archive_pause(&s->link, is_waiting ? WAIT_MS : STEP_MS);
    }
    return err;
}

/* A first start fails at once, for whoever typed it. Later, an absent store or cluster is waited for. */
static int follow(struct job *j)
{
    struct session *s = j->session;
    for (bool has_run = false, is_standby = false;;) {
        j->code = EXIT_OK;
        enum kv_err err = standby_open(&j->standby, is_standby ? STANDBY_RESUMES : STANDBY_BEGINS);
        has_run |= err == KV_OK;
        if (err == KV_OK) err = steps_run(j);
        is_standby |= j->standby.note.size > 0;
        standby_close(&j->standby);
        if (!has_run || !archive_is_transient(err)) return j->code != EXIT_OK ? j->code : session_fail(s, err);
        session_warn(s, s->link.why);
        (void)archive_pause(&s->link, RETRY_MS);
    }
}

int standby_follow(struct session *s, const struct args *a)
{
    return run(s, a, follow);
}

/* ---- promotion ---- */

static int rest_restore(struct job *j)
{
    struct session *s = j->session;
    struct restore r = {.k = s->k, .is_silent = true, .is_promotion = true};
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    struct ap_backup ap;
    uint32_t count = 0;
    enum kv_err err = replay_keyspaces(&j->standby.replay, &arena, &list, &count);
    for (uint32_t i = count; err == KV_OK && i-- > 0;) {
        archive_lag_tell(s->k, &j->standby.replay, &list[i]);
        if (!replay_is_held(&j->standby.replay, list[i].id)) continue;
        kvctl_say(s->k,
                  "keyspace %.*s was being restored at that moment, and refuses commands; next: drop it, or "
                  "restore it --at an earlier one with --force",
                  (int)list[i].name.size, (const char *)list[i].name.data);
        memmove(list + i, list + i + 1, (--count - i) * sizeof *list);
    }
    int code = err == KV_OK ? archive_describe(s, &j->standby.replay, &r, list, count, &ap) : session_fail(s, err);
    if (code == EXIT_OK) code = restore_run(&r, j->args);
    backup_dir_close(&r.dir);
    kv_arena_free(&r.arena);
    kv_arena_free(&arena);
    return code == EXIT_OK ? session_connect(s) : code;
}

static int promote(struct job *j)
{
    struct session *s = j->session;
    enum kv_err err = standby_open(&j->standby, STANDBY_PROMOTES);
    if (err == KV_OK) err = standby_promote(&j->standby);
    if (err != KV_OK) return j->code != EXIT_OK ? j->code : session_fail(s, err);
    struct moment_text moment = moment_text(j->standby.moment_ms);
    int code = rest_restore(j);
    if (code == EXIT_OK && (err = standby_end(&j->standby)) != KV_OK) code = session_fail(s, err);
    if (code != EXIT_OK) {
        kvctl_say(s->k, "the CP keyspaces hold %s and take writes; next, for the rest: kvctl backup promote again",
                  moment.text);
    } else if (s->k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_bytes(&json, "promoted", kv_str(moment.text));
        code = nodes_record_print(s->k, &json);
    } else {
        printf("promoted at %s: the cluster takes writes\n", moment.text);
    }
    return code;
}

static int promotion_run(struct session *s, const struct args *a)
{
    struct lease *lease = lease_take(s, a);
    int code = run(s, a, promote);
    lease_release(lease);
    return code;
}

int archive_promote_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    return session_run(k, a, words[0], false, promotion_run);
}
