#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/base/text.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/commands/standby_job.h"

enum { STEP_MS = 250, WAIT_MS = 1000, RETRY_MS = 2000, STOP_SECONDS = 2 };
enum { AP_FIRST_POLL_MS = 2000, AP_POLL_MS = 15000 };
#define ROW_ZONES ARCHIVE_ROLE_ROWS "zones" /* It holds the text of the last --zones. */

/* Such a failure may pass, if the cluster was only out of reach. */
enum kv_err standby_job_result(struct standby_job *j, int code)
{
    struct session *s = j->session;
    bool is_connected = s->k->kv != NULL && s->link.client == kv_client_of(s->k->kv) &&
                        strcmp(s->k->keyspace, "default") == 0 && kv_client_map(s->link.client) != NULL;
    int connected = is_connected ? EXIT_OK : session_connect(s);
    j->code = code != EXIT_OK ? code : connected;
    if (j->code == EXIT_OK) return is_connected ? KV_OK : archive_map_refresh(&s->link);
    bool may_pass = connected == EXIT_OK && (code == EXIT_NO_QUORUM || code == EXIT_TIMEOUT || code == EXIT_THROTTLED);
    return archive_fail(&s->link, may_pass ? KV_UNAVAILABLE : KV_CONDITION, "the cluster has refused a change");
}

static enum kv_err role_spread(struct standby *s)
{
    struct standby_job *j = container_of(s, struct standby_job, standby);
    (void)session_await_role(j->session, false);
    return KV_OK;
}

/* Sets j->zones, which may borrow from `stored`. */
static int zones_recall(struct standby_job *j, struct kv_buf *stored)
{
    j->zones = args_get(j->args, "zones");
    if (j->zones != nullptr)
        return zones_parse(j->session->k, j->zones, &(struct kv_keyspace){}) ? EXIT_OK : EXIT_USAGE;
    enum kv_err err = fetch_catalog_row(&j->session->link, kv_str(ROW_ZONES), stored);
    if (err != KV_OK) return session_fail(j->session, err);
    kv_buf_append_u8(stored, '\0');
    if (stored->size > 1) j->zones = (const char *)stored->data;
    return stored->failed ? EXIT_INTERNAL : EXIT_OK;
}

static enum kv_err zones_store(struct standby_job *j)
{
    struct kv_buf change = {};
    if (args_get(j->args, "zones") == nullptr) return KV_OK;
    role_change_put(&change, ROW_ZONES, kv_str(j->zones));
    return role_write_changes(&j->session->link, &j->standby.row, &change);
}

int standby_job_run(struct session *s, const struct args *a, int (*work)(struct standby_job *j))
{
    static const struct standby_ops ops = {.require_empty = standby_require_empty,
                                           .create = standby_keyspace_create,
                                           .drop = standby_keyspace_drop,
                                           .renumber = standby_keyspace_renumber,
                                           .configure = standby_keyspace_configure,
                                           .load_scripts = standby_scripts_load,
                                           .complete = standby_complete,
                                           .spread_role = role_spread};
    if (args_get(a, "keyspace") != NULL || args_get(a, "as") != NULL || args_get(a, "at") != NULL)
        return kvctl_usage(s->k,
                           "a standby holds all keyspaces at the newest moment: leave out --keyspace, --as and --at");
    if (args_get(a, "lost") != NULL || args_get(a, "discard") != NULL || args_get(a, "only-users") != NULL)
        return kvctl_usage(s->k, "--follow excludes --lost, --discard and --only-users");
    const char *text = args_get(a, "timeline");
    uint64_t timeline = 0;
    if (text != NULL && (!kv_parse_u64(kv_str(text), &timeline) || timeline == 0 || timeline > INT32_MAX))
        return kvctl_usage(s->k, "--timeline %s: not the number of a timeline; next: kvctl backup list", text);
    struct standby_job *j = calloc(1, sizeof *j);
    if (j == NULL) return EXIT_INTERNAL;
    j->session = s;
    j->args = a;
    j->standby.ops = &ops;
    j->standby.wanted_timeline = (uint32_t)timeline;
    if (args_get(a, "users") != nullptr) j->standby.users = USERS_MIRRORED;
    if (args_get(a, "no-users") != nullptr) j->standby.users = USERS_OMITTED;
    j->standby.replay.link = j->standby.replay.loader.link = &s->link;
    struct kv_buf zones = {};
    int code = session_connect(s);
    if (code == EXIT_OK) code = zones_recall(j, &zones);
    if (code == EXIT_OK) code = work(j);
    standby_close(&j->standby);
    kv_buf_free(&zones);
    free(j);
    return code;
}

/* ---- signals ---- */

/* A follower that ends in the middle of a moment leaves partitions that refuse reads until the next one starts. So a
 * signal gives the step a little time. */
static volatile sig_atomic_t stop_signal;

static void stop_now(int)
{
    (void)signal(stop_signal, SIG_DFL);
    (void)raise(stop_signal);
    _exit(128 + stop_signal); /* Process 1 survives the signal. */
}

static void stop_soon(int number)
{
    stop_signal = number;
    (void)signal(SIGALRM, stop_now);
    (void)alarm(STOP_SECONDS);
}

static enum kv_err step_run(struct standby *standby)
{
    struct sigaction handler = {.sa_handler = stop_soon, .sa_flags = SA_RESTART}, on_int, on_term;
    (void)sigaction(SIGINT, NULL, &on_int);
    if (on_int.sa_handler != SIG_IGN) (void)sigaction(SIGINT, &handler, NULL);
    (void)sigaction(SIGTERM, &handler, &on_term);
    enum kv_err err = standby_step(standby);
    (void)sigaction(SIGINT, &on_int, NULL);
    (void)sigaction(SIGTERM, &on_term, NULL);
    if (stop_signal != 0) stop_now(0);
    return err;
}

/* ---- following ---- */

static void waiting_tell(struct standby_job *j)
{
    const struct role *role = &j->standby.row.role;
    char text[ARCHIVE_WHY_BYTES] = "";
    if (j->standby.left_for != 0)
        (void)snprintf(text, sizeof text,
                       "another cluster continues the archive, and the standby keeps its keys; next: kvctl backup "
                       "promote, or add --timeline %u to give them up",
                       j->standby.left_for);
    else if (role->state != ROLE_FOLLOWING || role->moment_ms == 0)
        (void)snprintf(text, sizeof text, "waiting for a base of the archive");
    else if (j->standby.pairing.is_read_only)
        (void)snprintf(text, sizeof text,
                       "this follower may not write standbys/ in the archive, so a promotion cannot fence the primary");
    for (uint32_t i = 0; i < role->pair_count; i++)
        if (role->pairs[i].is_behind)
            (void)snprintf(text, sizeof text, "a keyspace of the standby does not answer; next: kvctl doctor");
    session_warn(j->session, text);
}

/* A backup that cannot be loaded now holds up no CP keyspace. */
static enum kv_err ap_follow(struct standby_job *j)
{
    const struct role *role = &j->standby.row.role;
    int code = EXIT_OK;
    if (!j->standby.has_begun || kvctl_now_ms() < j->ap_poll_ms) return KV_OK;
    enum kv_err err = standby_ap_load(j, &code);
    j->ap_poll_ms = kvctl_now_ms() + (role->ap_ms == 0 && code == EXIT_OK ? AP_FIRST_POLL_MS : AP_POLL_MS);
    return err;
}

static enum kv_err steps_run(struct standby_job *j)
{
    struct standby *standby = &j->standby;
    const struct role *role = &standby->row.role;
    struct session *s = j->session;
    enum kv_err err = KV_OK;
    for (bool has_told = false; err == KV_OK;) {
        uint64_t before_ms = role->moment_ms, ap_before_ms = role->ap_ms;
        /* Only a first step reads old chunks. */
        struct lease *lease = standby->has_begun ? NULL : lease_take(s, j->args);
        err = standby->has_begun ? step_run(standby) : standby_step(standby);
        lease_release(lease);
        if (role->ap_ms != ap_before_ms) j->ap_poll_ms = 0;
        if (err == KV_OK && standby->has_begun && !has_told) err = zones_store(j);
        if (err == KV_OK) err = ap_follow(j);
        if (err != KV_OK) break;
        if (standby->has_begun && (standby->has_reloaded || !has_told) && !s->k->quiet)
            kvctl_say(s->k, "the standby holds %s, and follows %s", moment_text(role->moment_ms).text,
                      s->dest->location);
        has_told |= standby->has_begun;
        waiting_tell(j);
        bool is_waiting = !standby->has_begun || standby->left_for != 0;
        if (role->moment_ms == before_ms) err = archive_pause(&s->link, is_waiting ? WAIT_MS : STEP_MS);
    }
    return err;
}

/* A first start fails at once, for whoever typed it. Later, an absent store or cluster is waited for. A follower that
 * another one has displaced waits as a spare. After a promotion it opens the standby again, to learn the outcome. */
static int follow(struct standby_job *j)
{
    struct session *s = j->session;
    j->standby.replaces = args_get(j->args, "force") != NULL;
    for (bool has_run = false, is_standby = false;;) {
        j->code = EXIT_OK;
        enum kv_err err = standby_open(&j->standby, is_standby ? STANDBY_RESUMES : STANDBY_BEGINS);
        bool is_open = err == KV_OK;
        has_run |= is_open || err == KV_BUSY;
        if (is_open) err = steps_run(j);
        is_standby |= is_open && j->standby.row.role.moment_ms != 0 && j->standby.row.role.state == ROLE_FOLLOWING;
        bool is_displaced = err == KV_CONDITION && j->code == EXIT_OK && s->link.client != nullptr && is_open &&
                            standby_is_displaced(&j->standby);
        bool is_paired = j->standby.row.role.is_paired;
        standby_close(&j->standby);
        if (j->standby.is_half_promoted) {
            has_run = true;
            if (standby_finish_promotion(j, is_paired) != EXIT_OK) (void)sleep(RETRY_MS / 1000);
            int code = session_connect(s);
            if (code != EXIT_OK) return code;
            continue;
        }
        if (is_displaced) session_warn(s, "another process has taken the standby over; this one goes on if that stops");
        if (is_displaced && (err = standby_await_turn(&s->link)) == KV_OK) continue;
        if (is_open && err == KV_WRONG_CLUSTER) continue; /* Opening refuses the other archive, with advice. */
        if (!is_open && !archive_is_transient(err) && session_must_swap(s, j->standby.id, false)) return SITE_SWAPS;
        if (!has_run || !archive_is_transient(err)) return j->code != EXIT_OK ? j->code : session_fail(s, err);
        session_warn(s, s->link.why);
        (void)archive_pause(&s->link, err == KV_BUSY ? STEP_MS : RETRY_MS);
    }
}

int standby_serve(struct session *s, const struct args *a)
{
    return standby_job_run(s, a, follow);
}
