/* The commands, and who owns a migration. */
#include <inttypes.h>
#include <poll.h>
#include <sodium.h>
#include <stdlib.h>

#include "tools/kvctl/migrate/check.h"
#include "tools/kvctl/migrate/eviction.h"
#include "tools/kvctl/output.h"

enum {
    POLL_MS = 50,
    OWNER_SILENCE_MS = 2000, /* after which its migration is taken over; a wrong guess only stops it */
    QUIET_MS = 1000,         /* without a write in the source, before a cut-over */
    CATCH_UP_MS = 60000,
    CATCH_UP_BRIEF_MS = 2000,
    HANDOVER_MS = 5000
};

volatile sig_atomic_t migration_must_stop;

static void stop_request(int number)
{
    (void)number;
    migration_must_stop = 1;
}

static int refuse(const struct migration *m, const char *why)
{
    kvctl_say(m->k, "%s", why);
    return EXIT_CONDITION;
}

/* Lets a moment pass: applies writes as the owner, or else reads the checkpoint again. */
static int advance(struct migration *m)
{
    if (m->is_owner) return migration_follow(m);
    (void)poll(NULL, 0, POLL_MS);
    return migration_must_stop ? MIGRATION_INTERRUPTED : destination_read(m, &m->destinations[0]);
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
        code = advance(m);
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

static int layout_check(const struct migration *m)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    if (c->layout == source_layout(&m->source) && c->shard_count == m->source.shard_count) return EXIT_OK;
    return refuse(m, "the source has moved slots since the copy, or is another one; next: kvctl migrate --restart");
}

int migration_catch_up(struct migration *m, bool is_strict)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    uint64_t start_ms = kvctl_now_ms();
    int code = EXIT_OK;
    for (uint32_t i = 0; i < m->source.shard_count && code == EXIT_OK; i++) {
        struct position goal;
        if (!source_position(&m->source, i, is_strict, goal.id, &goal.offset))
            return migration_source_failed(m, &m->source.failed);
        const struct position *p = &c->positions[i];
        while (code == EXIT_OK && (strcmp(p->id, goal.id) != 0 || p->offset < goal.offset)) {
            if (kvctl_now_ms() - start_ms > (is_strict ? CATCH_UP_MS : CATCH_UP_BRIEF_MS))
                return is_strict ? refuse(m, "kvd has not caught up with this source in 60 s") : EXIT_OK;
            code = advance(m);
        }
    }
    return code;
}

/* ---- migrate ---- */

static int follow(struct migration *m, const struct args *a)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    bool is_alive = false;
    int code = owner_watch(m, &is_alive);
    if (code != EXIT_OK) return code;
    if (is_alive) return refuse(m, "another kvctl migrate is running");
    if (c->phase == PHASE_FINISH) return refuse(m, "the cut-over has begun; next: kvctl migrate finish");
    bool must_be_empty = c->phase == PHASE_NONE && args_get(a, "force") == NULL;
    bool resumes = c->phase == PHASE_FOLLOW && args_get(a, "restart") == NULL;
    code = eviction_check_migration(m);
    if (code == EXIT_OK && resumes) code = layout_check(m);
    if (code == EXIT_OK && c->phase == PHASE_NONE) code = migration_check_preface(m);
    if (code == EXIT_OK && c->phase != PHASE_NONE) code = claim(m);
    if (code == EXIT_OK && !resumes) code = migration_copy(m, must_be_empty);
    if (code == EXIT_OK && !resumes) code = eviction_check_migration(m);
    m->shows_lag = !m->k->quiet;
    while (code == EXIT_OK) code = migration_follow(m);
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
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    int code = layout_check(m);
    if (code == EXIT_OK) code = eviction_check_migration(m);
    if (code == EXIT_OK && !is_followed) code = claim(m);
    if (code == EXIT_OK) code = migration_catch_up(m, true);
    uint64_t updates = c->updates;
    for (uint64_t start_ms = kvctl_now_ms(); code == EXIT_OK && kvctl_now_ms() - start_ms < QUIET_MS;)
        code = advance(m);
    if (code == EXIT_OK) code = migration_catch_up(m, true);
    if (code != EXIT_OK) return code;
    if (c->updates != updates) return refuse(m, "the source is still being written to; next: stop its clients");
    code = migration_verify_cut_over(m);
    if (code != EXIT_OK) return code;
    if (!source_discover(&m->source) || !source_is_settled(&m->source, true))
        return migration_source_failed(m, &m->source.failed);
    return layout_check(m);
}

/* Ends the following for good, and waits until a running migrator has noticed. */
static int seal(struct migration *m, bool is_followed)
{
    struct destination *home = &m->destinations[0];
    int code = MIGRATION_TAKEN;
    m->is_owner = false;
    while (code == MIGRATION_TAKEN && home->checkpoint.phase == PHASE_FOLLOW) {
        home->checkpoint.phase = PHASE_FINISH;
        if (!is_followed) home->checkpoint.owner = 0;
        code = destination_commit(m, home, DIVIDE_NEVER);
    }
    uint64_t start_ms = kvctl_now_ms();
    while (code == EXIT_OK && home->checkpoint.owner != 0 && kvctl_now_ms() - start_ms < HANDOVER_MS) code = advance(m);
    return code;
}

static int finish(struct migration *m, const struct args *a)
{
    struct destination *home = &m->destinations[0];
    bool is_followed = false;
    int code = owner_watch(m, &is_followed);
    if (code != EXIT_OK) return code;
    if (home->checkpoint.phase == PHASE_NONE) return refuse(m, "there is no migration to finish");
    if (home->checkpoint.phase == PHASE_COPY) return refuse(m, "the copy is not complete; next: kvctl migrate");
    if (home->checkpoint.phase == PHASE_FOLLOW) {
        if (args_get(a, "force") == NULL) code = quiet_await(m, is_followed);
        if (code == EXIT_OK) code = seal(m, is_followed);
    }
    if (code == EXIT_OK) code = destinations_open(m);
    uint64_t deadlines = 0, writes = home->checkpoint.writes;
    for (struct destination *d = home + KV_DATABASE_MAX; d >= home && code == EXIT_OK; d--) {
        if (d->kv != NULL) code = destination_resume_deadlines(m, d, &deadlines);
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
    code = kvctl_print(m->k, &line);
    kv_buf_free(&line);
    return code;
}

static int verify(struct migration *m, const struct args *a)
{
    (void)a;
    return migration_verify(m);
}

static int check(struct migration *m, const struct args *)
{
    return migration_check(m);
}

/* ---- what they share ---- */

/* Other users can read a process's arguments. The strings of argv, and of the prompt's line, are writable. */
static void password_hide(const struct args *a)
{
    const char *url = args_get(a, "from");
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

static int run(struct kvctl *k, const struct args *a, int (*work)(struct migration *m, const struct args *a),
               bool needs_source)
{
    if (args_get(a, "level") != NULL) return kvctl_usage(k, "--level does not apply to a migration");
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
    int code = needs_source ? credentials_parse(k, a, &m->source.seed, &m->source.credentials) : EXIT_OK;
    password_hide(a);
    /* A second signal ends the process at once, which is safe too. */
    struct sigaction action = {.sa_handler = stop_request, .sa_flags = (int)(SA_RESETHAND | SA_RESTART)}, before[2];
    migration_must_stop = 0;
    (void)sigaction(SIGINT, &action, &before[0]);
    (void)sigaction(SIGTERM, &action, &before[1]);
    if (code == EXIT_OK && needs_source && !source_discover(&m->source))
        code = migration_source_failed(m, &m->source.failed);
    bool is_check = work == check; /* it opens no destination, since that could create a keyspace */
    if (code == EXIT_OK && m->source.is_sentinel && !is_check)
        code = kvctl_usage(k, "--from names a Sentinel; next: give its master, which kvctl migrate check shows");
    if (code == EXIT_OK) code = databases_open(&m->databases, k, a);
    m->databases.timeout_ms = migration_timeout_ms(m);
    if (code == EXIT_OK && !is_check) code = destinations_open(m);
    if (code == EXIT_OK) code = selection_check(m);
    if (code == EXIT_OK) code = work(m, a);
    if (m->is_owner) {
        migration_must_stop = 1; /* do not wait for kvd */
        transaction_clear(&m->destinations[0].txn);
        m->destinations[0].checkpoint.owner = 0;
        (void)destination_commit(m, &m->destinations[0], DIVIDE_NEVER);
    }
    if (code == MIGRATION_INTERRUPTED) code = refuse(m, "interrupted; next: the same command");
    else if (code < 0) code = refuse(m, "another process has changed the checkpoint " CHECKPOINT_KEY "; stopping");
    migration_free(m);
    (void)sigaction(SIGINT, &before[0], NULL);
    (void)sigaction(SIGTERM, &before[1], NULL);
    return code;
}

int migrate_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    return run(k, a, follow, true);
}

int migrate_check_run(struct kvctl *k, const struct args *a, const char *const *, uint32_t)
{
    return run(k, a, check, true);
}

int migrate_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    return run(k, a, verify, true);
}

int migrate_finish_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)words, (void)count;
    return run(k, a, finish, args_get(a, "force") == NULL);
}
