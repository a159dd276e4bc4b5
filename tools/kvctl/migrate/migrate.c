/* The commands, and who owns a migration. */
#include <inttypes.h>
#include <poll.h>
#include <sodium.h>
#include <stdlib.h>

#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/migrate/eviction.h"
#include "tools/kvctl/migrate/outbound.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

enum {
    OWNER_SILENCE_MS = 2000, /* after which its migration is taken over; a wrong guess only stops it */
    HANDOVER_MS = 5000
};

volatile sig_atomic_t migration_must_stop;

static void stop_request(int number)
{
    (void)number;
    migration_must_stop = 1;
}

/* The last transaction of an owner that was killed may still arrive, so one change is no sign of life. An owner that
 * waits for kvd is silent, but the source still hears from it. It gets the time of two calls. */
static int owner_watch(struct migration *m, bool *is_alive)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    uint64_t first = c->sequence, heard_ms = kvctl_now_ms(), end_ms = heard_ms + 2ULL * migration_timeout_ms(m);
    int code = EXIT_OK;
    while (code == EXIT_OK && c->owner != 0 && c->sequence < first + 2) {
        if (kvctl_now_ms() - heard_ms >= OWNER_SILENCE_MS) {
            if (kvctl_now_ms() >= end_ms || !source_has_migrator(&m->source, c->positions[0].offset)) break;
            if (!m->k->quiet) kvctl_say(m->k, "waiting for a migrator that is still connected to the source");
            heard_ms = kvctl_now_ms();
        }
        code = migration_advance(m);
    }
    *is_alive = c->owner != 0 && c->sequence >= first + 2;
    return code == EXIT_OK && !*is_alive ? destinations_open(m) : code;
}

static int claim(struct migration *m)
{
    m->destinations[0].checkpoint.owner = m->owner;
    int code = destination_commit(m, &m->destinations[0], DIVIDE_NEVER);
    m->is_owner = code == EXIT_OK;
    return code;
}

static int selection_check(const struct migration *m)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    if (c->phase == PHASE_NONE || c->selection == migration_selection(m)) return EXIT_OK;
    if (c->selection == SELECTION_ALL) return kvctl_usage(m->k, "this migration was begun without --db and --keyspace");
    if (c->selection == SELECTION_NAMED)
        return kvctl_usage(m->k, "this migration was begun with --keyspace and without --db");
    return kvctl_usage(m->k, "this migration was begun with --db %" PRIu64, c->selection - 1);
}

/* ---- migrate ---- */

static int follow(struct migration *m, const struct args *a)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    bool is_alive = false;
    int code = owner_watch(m, &is_alive);
    if (code != EXIT_OK) return code;
    if (is_alive) return migration_stop(m, "another kvctl migrate is running");
    if (c->phase == PHASE_FINISH) return migration_stop(m, "the cut-over has begun; next: kvctl migrate finish");
    bool resumes = c->phase == PHASE_FOLLOW && args_get(a, "restart") == NULL;
    if (resumes) code = eviction_check_migration(m);
    if (code == EXIT_OK && resumes) code = migration_layout_check(m);
    if (code == EXIT_OK && c->phase == PHASE_NONE) code = migration_check_preface(m);
    if (code == EXIT_OK && c->phase != PHASE_NONE) code = claim(m);
    if (code == EXIT_OK && !resumes) code = migration_copy(m);
    if (code == EXIT_OK && !resumes) code = eviction_check_migration(m);
    m->shows_lag = !m->k->quiet;
    m->may_copy_again = source_has_sentinel(&m->source);
    while (code == EXIT_OK) {
        code = migration_follow(m);
        if (code != MIGRATION_DIVERGED) continue;
        kvctl_say(m->k, "the new master cannot continue where kvd stands; copying all keys again");
        link_close(&m->shards[0].link);
        code = migration_copy(m);
    }
    if (code == MIGRATION_INTERRUPTED && c->phase == PHASE_FOLLOW) {
        kvctl_say(m->k, "stopped; the same command resumes. Keys do not expire until kvctl migrate finish");
        return EXIT_OK;
    }
    if (code != MIGRATION_FINISHED) return code;
    m->is_owner = true; /* to tell `migrate finish` that this process has stopped */
    if (!m->k->quiet) kvctl_say(m->k, "stopped by kvctl migrate finish");
    return EXIT_OK;
}

/* ---- migrate finish ---- */

static int quiet_await(struct migration *m, bool is_followed)
{
    if (m->source.shard_count == 0) return migration_go_without(m, NULL);
    int code = migration_layout_check(m);
    if (code == EXIT_OK && !m->is_forced) code = eviction_check_migration(m);
    if (code == EXIT_OK && !is_followed) code = claim(m);
    if (code == EXIT_OK) code = migration_await_all(m);
    if (code == EXIT_CONDITION && m->is_forced)
        kvctl_say(m->k, "the source answers, and kvd may lack its writes; --force without --from gives them up");
    return code;
}

/* Ends the following for good, and waits until a running migrator has noticed. */
static int seal(struct migration *m, bool is_followed)
{
    struct destination *home = &m->destinations[0];
    int code = MIGRATION_TAKEN;
    uint64_t updates = home->checkpoint.updates;
    m->is_owner = false;
    while (code == MIGRATION_TAKEN && home->checkpoint.phase == PHASE_FOLLOW) {
        if (home->checkpoint.updates != updates && !m->has_gone_on) return migration_stop(m, STILL_WRITTEN_TEXT);
        home->checkpoint.phase = PHASE_FINISH;
        if (!is_followed) home->checkpoint.owner = 0;
        code = destination_commit(m, home, DIVIDE_NEVER);
    }
    uint64_t start_ms = kvctl_now_ms();
    while (code == EXIT_OK && home->checkpoint.owner != 0 && kvctl_now_ms() - start_ms < HANDOVER_MS)
        code = migration_advance(m);
    return code;
}

static int finish(struct migration *m, const struct args *)
{
    struct destination *home = &m->destinations[0];
    bool is_followed = false;
    int code = owner_watch(m, &is_followed);
    if (code != EXIT_OK) return code;
    if (home->checkpoint.phase == PHASE_NONE) return migration_stop(m, "there is no migration to finish");
    if (home->checkpoint.phase == PHASE_COPY) return migration_stop(m, "the copy is not complete; next: kvctl migrate");
    if (home->checkpoint.phase == PHASE_FOLLOW) {
        code = quiet_await(m, is_followed);
        if (code == EXIT_OK) code = seal(m, is_followed);
    }
    if (code == EXIT_OK) code = destinations_open(m);
    uint64_t deadlines = 0, writes = home->checkpoint.writes;
    for (struct destination *d = home + KV_DATABASE_MAX; d >= home && code == EXIT_OK; d--) {
        if (d->kv != NULL) code = destination_resume_deadlines(m, d, &deadlines);
        if (d == home && code == EXIT_OK) code = eviction_switch(m, true);
        if (d->kv != NULL && code == EXIT_OK) code = destination_forget(m, d);
    }
    if (code != EXIT_OK) return code;
    struct kv_buf line = {0};
    if (m->k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "writes", writes);
        kv_json_u64(&json, "with_ttl", deadlines);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "finished: %" PRIu64 " keys have their deadlines; clients can use kvd now\n", deadlines);
    }
    return nodes_buf_print(m->k, &line);
}

static int verify(struct migration *m, const struct args *a)
{
    (void)a;
    return migration_verify(m);
}

static int check(struct migration *m, const struct args *a)
{
    return migration_check(m, args_get(a, "apply") != NULL);
}

/* ---- what they share ---- */

/* Other users can read a process's arguments. The strings of argv, and of the prompt's line, are writable. */
static void password_hide(const char *url)
{
    char *start = url != NULL ? strstr(url, "://") : NULL, *end = url != NULL ? strrchr(url, '@') : NULL;
    if (start != NULL && end != NULL && end > start + 3) memset(start + 3, '*', (size_t)(end - start - 3));
}

static void migration_free(struct migration *m)
{
    for (uint32_t i = 0; i < SOURCE_SHARDS_MAX; i++) {
        link_close(&m->shards[i].link);
        kv_buf_free(&m->shards[i].input);
        kv_buf_free(&m->shards[i].arrivals);
    }
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) {
        transaction_free(&m->destinations[i].txn);
        kv_buf_free(&m->destinations[i].stored);
    }
    if (m->k->kv != NULL) kv_set_timeout(m->k->kv, m->k->timeout_ms);
    databases_close(&m->databases);
    credentials_free(&m->source.credentials);
    kv_map_free(&m->skipped_names);
    kv_buf_free(&m->words);
    kv_buf_free(&m->request);
    free(m);
}

static int run(struct kvctl *k, const struct args *a, int (*work)(struct migration *m, const struct args *a))
{
    if (args_get(a, "level") != NULL) return kvctl_usage(k, "--level does not apply to a migration");
    if (args_get(a, "from") != NULL && args_get(a, "to") != NULL) return kvctl_usage(k, "give either --from or --to");
    struct migration *m = calloc(1, sizeof *m);
    if (m == NULL || sodium_init() < 0) {
        free(m);
        kvctl_say(k, "out of memory");
        return EXIT_INTERNAL;
    }
    m->k = k;
    m->skips = args_get(a, "skip-unsupported") != NULL;
    randombytes_buf(&m->owner, sizeof m->owner);
    m->owner |= 1;
    bool is_finish = work == finish || work == outbound_finish;
    m->is_outbound = args_get(a, "to") != NULL;
    m->is_forced = is_finish && args_get(a, "force") != NULL;
    m->source.needs_majority = is_finish;
    bool needs_source = !m->is_forced || m->is_outbound || args_get(a, "from") != NULL;
    const char *option = m->is_outbound ? "to" : "from";
    int code = needs_source ? credentials_parse(k, a, option, &m->source.seed, &m->source.credentials) : EXIT_OK;
    password_hide(args_get(a, "from"));
    password_hide(args_get(a, "to"));
    /* A second signal ends the process at once, which is safe too. */
    struct sigaction action = {.sa_handler = stop_request, .sa_flags = (int)(SA_RESETHAND | SA_RESTART)}, before[2];
    migration_must_stop = 0;
    (void)sigaction(SIGINT, &action, &before[0]);
    (void)sigaction(SIGTERM, &action, &before[1]);
    if (code == EXIT_OK && needs_source && !source_discover(&m->source))
        code =
            m->is_outbound ? migration_source_failed(m, &m->source.failed) : migration_go_without(m, &m->source.failed);
    bool has_redis = code == EXIT_OK;
    bool is_check = work == check; /* it opens no destination, since that could create a keyspace */
    if (code == EXIT_OK) code = databases_open(&m->databases, k, a);
    m->databases.timeout_ms = migration_timeout_ms(m);
    if (code == EXIT_OK && !is_check) code = destinations_open(m);
    if (code == EXIT_OK) code = selection_check(m);
    if (code == EXIT_OK) code = work(m, a);
    if (has_redis && m->is_outbound && m->is_forced && (code == EXIT_NO_QUORUM || code == EXIT_TIMEOUT))
        code = outbound_abandon(m);
    if (m->is_owner) {
        migration_must_stop = 1; /* do not wait for kvd */
        transaction_clear(&m->destinations[0].txn);
        m->destinations[0].checkpoint.owner = 0;
        (void)destination_commit(m, &m->destinations[0], DIVIDE_NEVER);
    }
    if (code == MIGRATION_INTERRUPTED) code = migration_stop(m, "interrupted; next: the same command");
    else if (code < 0)
        code = migration_stop(m, "another process has changed the checkpoint " CHECKPOINT_KEY "; stopping");
    migration_free(m);
    (void)sigaction(SIGINT, &before[0], NULL);
    (void)sigaction(SIGTERM, &before[1], NULL);
    return code;
}

int migrate_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    return run(k, a, args_get(a, "to") != NULL ? outbound_follow : follow);
}

int migrate_check_run(struct kvctl *k, const struct args *a, const char *const *, uint32_t)
{
    return run(k, a, check);
}

int migrate_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    return run(k, a, args_get(a, "to") != NULL ? outbound_verify : verify);
}

int migrate_finish_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    return run(k, a, args_get(a, "to") != NULL ? outbound_finish : finish);
}
