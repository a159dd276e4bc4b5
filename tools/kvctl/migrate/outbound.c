/* The commands of `kvctl migrate --to`: which databases they copy, and who owns the copy. */
#include "tools/kvctl/migrate/outbound.h"

#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

enum { ROUND_MS = 100, SURVEY_MS = 5000, SHOW_MS = 1000, RECONNECT_MS = 500, QUIET_MS = 1000, HANDOVER_MS = 2000 };

#define FOR_EACH_DATABASE(db, o)                                                                                       \
    for (struct outbound_database *db = (o)->databases; db <= (o)->databases + KV_DATABASE_MAX; db++)

static void outbound_init(struct outbound *o, struct migration *m, bool is_finisher)
{
    *o = (struct outbound){.m = m, .owner = (m->owner & INT64_MAX) - is_finisher};
    m->outbound = o;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++)
        o->databases[i] = (struct outbound_database){
            .o = o, .number = i == 0 ? m->databases.only : i, .keyspace = &m->destinations[i]};
}

struct outbound_database *outbound_database_of(struct outbound *o, uint32_t number)
{
    if (migration_selection(o->m) == SELECTION_ALL) return number <= KV_DATABASE_MAX ? &o->databases[number] : NULL;
    return number == o->databases[0].number ? &o->databases[0] : NULL;
}

static void database_close(struct outbound_database *db)
{
    uint32_t cursor = 0;
    uint64_t slot;
    for (void *large; kv_map_next(&db->large_keys, &cursor, &slot, &large);) free(large);
    kv_map_free(&db->large_keys);
    kv_watch_close(db->watch);
    kv_scan_close(db->scan);
    connection_close(&db->redis);
    transaction_free(&db->batch);
    kv_buf_free(&db->cursor);
    kv_buf_free(&db->scan_cursor);
    kv_buf_free(&db->postponed);
    kv_buf_free(&db->verified);
    *db = (struct outbound_database){.o = db->o, .number = db->number, .keyspace = db->keyspace};
}

/* Closes all databases. Turns the MIGRATION_ codes of the way back into a message and an exit code. */
static int outbound_end(struct outbound *o, int code)
{
    FOR_EACH_DATABASE(db, o) database_close(db);
    o->m->outbound = NULL;
    if (code == MIGRATION_DISCONNECTED) kvctl_say(o->m->k, "%s", o->why);
    if (code == MIGRATION_REFUSED) kvctl_say(o->m->k, "Redis refuses a command: %s", o->m->refusal);
    if (code == MIGRATION_EXPIRED)
        return migration_stop(o->m, "the feed has been turned off; next: kvctl migrate --to");
    return code == MIGRATION_DISCONNECTED ? EXIT_NO_QUORUM : code == MIGRATION_REFUSED ? EXIT_CONDITION : code;
}

/* ---- what is copied ---- */

static int server_check(struct outbound *o)
{
    struct outbound_database *home = &o->databases[0];
    struct kv_slice info, section = kv_str("memory");
    if (o->m->source.is_cluster)
        return migration_stop(
            o->m, "--to takes one server, not a Redis Cluster; next: copy to one, and redis-cli --cluster import");
    if (!connection_call(&home->redis, "INFO", &section, 1, &info)) return outbound_failed(home);
    if (word_is(source_info_field(info, "maxmemory"), "0") ||
        word_is(source_info_field(info, "maxmemory_policy"), "noeviction"))
        return EXIT_OK;
    return migration_stop(o->m,
                          "Redis may evict copied keys; next: set its maxmemory-policy to noeviction until the finish");
}

static int library_refuse(void *context, const char *difference, struct kv_slice name)
{
    struct outbound *o = context;
    bool is_deleted = strcmp(difference, "missing") == 0 && migration_selection(o->m) == SELECTION_ALL;
    if (!is_deleted && strcmp(difference, "value") != 0) return EXIT_OK;
    kvctl_say(o->m->k, "Redis has its own function library %.*s; next: FUNCTION DELETE, if nobody needs it",
              (int)name.size, (const char *)name.data);
    return EXIT_CONDITION;
}

static int libraries_copy(struct outbound *o)
{
    struct outbound_database *home = &o->databases[0];
    struct kv_result r;
    while (libraries_call(o->m->k, (struct kv_slice[]){kv_str("DUMP")}, 1, &r) != KV_OK &&
           migration_waits_out(o->m, &r))
        continue;
    if (r.err != KV_OK) return kvctl_fail_at(o->m->k, "function libraries: ", &r);
    struct kv_slice reply = r.value, payload = reply_take(&reply).text;
    uint64_t digest = kv_hash64(payload, 0);
    if (digest == o->libraries_digest) return EXIT_OK;
    const char *policy = migration_selection(o->m) == SELECTION_ALL ? "FLUSH" : "REPLACE";
    transaction_command(&home->batch, KV_OP_FUNCTION, (struct kv_slice[]){kv_str("RESTORE"), payload, kv_str(policy)},
                        3);
    int code = outbound_commit(home, NULL);
    if (code == MIGRATION_REFUSED)
        code = migration_unsupported(o->m, home->number, kv_str("FUNCTION"), kv_str("RESTORE"), o->m->refusal);
    if (code == EXIT_OK) o->libraries_digest = digest;
    return code;
}

/* Decides whether a database is copied, and changes nothing. An empty keyspace needs no feed until it gets a key. */
static int database_inspect(struct outbound_database *db)
{
    struct outbound *o = db->o;
    const struct destination *d = db->keyspace;
    char name[KV_NAME_BYTES_MAX + 1];
    (void)databases_name(&o->m->databases, db->number, name);
    int code = outbound_checkpoint_read(db);
    bool is_lacking = code == MIGRATION_REFUSED;
    if (code != EXIT_OK && !is_lacking) return code;
    if (o->has_claimed && db->owner != 0 && db->owner != o->owner)
        return owner_is_finish(db->owner) ? MIGRATION_FINISHED : MIGRATION_TAKEN;
    if (db == o->databases && owner_is_finish(db->owner) && !owner_is_finish(o->owner))
        return migration_stop(o->m, "the cut-over has begun; next: kvctl migrate finish --to");
    if (d->checkpoint.phase != PHASE_NONE)
        return migration_stop(o->m, "a migration into kvd is not finished; next: kvctl migrate finish --from");
    db->is_wanted = d->kv != NULL && (db == o->databases || db->owner != 0 || (d->has_feed && !is_lacking));
    if (d->kv != NULL && !db->is_wanted) {
        struct kv_result r;
        if (destination_call(o->m, db->keyspace, &(struct kv_txn_command){.op = KV_OP_DBSIZE}, &r) != KV_OK)
            return kvctl_fail(o->m->k, &r);
        db->is_wanted = reply_take(&r.value).number > 0;
    }
    if (db->is_wanted && is_lacking)
        kvctl_say(o->m->k, "Redis has no database %u; next: raise its setting databases", db->number);
    else if (db->is_wanted && !d->has_feed)
        kvctl_say(o->m->k, "keyspace %s has no change feed; next: kvctl keyspace alter %s --feed 1h", name, name);
    else if (db->has_keys && (db->owner == 0 || !db->is_wanted))
        kvctl_say(o->m->k, "database %u of Redis has other keys; next: FLUSHDB, if nobody needs them", db->number);
    else return EXIT_OK;
    return EXIT_CONDITION;
}

static int database_claim(struct outbound_database *db)
{
    struct outbound *o = db->o;
    if (!db->is_wanted) {
        database_close(db);
        return EXIT_OK;
    }
    if (o->copies_all) kv_buf_clear(&db->cursor);
    outbound_checkpoint_put_number(db, "owner", o->owner);
    if (!owner_is_finish(o->owner)) outbound_checkpoint_put_number(db, "running", 1);
    if (db->cursor.size == 0) {
        outbound_checkpoint_put(db, "cursor", kv_str(""));
        outbound_checkpoint_put(db, "verified", kv_str(""));
    }
    int code = outbound_commit(db, NULL);
    db->owner = o->owner;
    db->current_ms = kvctl_now_ms();
    for (struct kv_slice rest = kv_buf_slice(&db->postponed); rest.size > 0;)
        outbound_postpone(db, reply_take(&rest).text, 0, true);
    return code;
}

/* Claims and opens the databases that are not yet being copied. If one of them is refused, none is claimed. */
static int survey(struct outbound *o)
{
    struct migration *m = o->m;
    struct outbound_database *home = &o->databases[0];
    bool is_first = home->watch == NULL;
    int code = destinations_open(m);
    FOR_EACH_DATABASE(db, o)
    {
        bool is_new = db->watch == NULL && outbound_database_of(o, db->number) == db;
        if (code == EXIT_OK && is_new && (is_first || db->keyspace->kv != NULL)) code = database_inspect(db);
        if (code == EXIT_OK && is_first && db == home) code = server_check(o);
    }
    if (code == EXIT_OK && home->owner == 0) code = functions_compare(m, &home->redis, library_refuse, o);
    FOR_EACH_DATABASE(db, o)
    {
        if (code == EXIT_OK && db->watch == NULL) code = database_claim(db);
    }
    if (code != EXIT_OK) return code;
    o->has_claimed = true;
    o->copies_all = false;
    code = libraries_copy(o);
    FOR_EACH_DATABASE(db, o)
    {
        if (code == EXIT_OK && db->watch == NULL && db->is_wanted) code = outbound_copy_open(db);
    }
    m->surveyed_ms = kvctl_now_ms();
    return code;
}

/* Makes one round in each database. */
static int rounds_make(struct outbound *o, bool is_urgent, bool *have_caught_up)
{
    int code = EXIT_OK;
    *have_caught_up = true;
    FOR_EACH_DATABASE(db, o)
    {
        bool has_caught_up = true;
        if (code == EXIT_OK && db->watch != NULL) code = outbound_round(db, is_urgent, &has_caught_up);
        *have_caught_up = *have_caught_up && has_caught_up;
        if (code != MIGRATION_EXPIRED) continue;
        kvctl_say(o->m->k, "database %u: its feed has expired, or it was restored; copying all keys again", db->number);
        outbound_checkpoint_put(db, "cursor", kv_str(""));
        code = outbound_commit(db, NULL);
        database_close(db);
        if (code == EXIT_OK) code = survey(o);
    }
    return code;
}

/* ---- migrate --to ---- */

/* Prints one line a second, if anything has changed. */
static int lag_show(struct outbound *o)
{
    struct migration *m = o->m;
    uint64_t now_ms = kvctl_now_ms(), oldest_ms = now_ms, postponed = 0, slot;
    bool is_complete = true;
    FOR_EACH_DATABASE(db, o)
    {
        is_complete = is_complete && db->scan == NULL;
        if (db->watch != NULL && db->current_ms < oldest_ms) oldest_ms = db->current_ms;
        uint32_t cursor = 0;
        for (void *value; kv_map_next(&db->large_keys, &cursor, &slot, &value);) {
            const struct large_key *l = value;
            postponed += l->changed_ms != 0;
            if (l->changed_ms != 0 && l->changed_ms < oldest_ms) oldest_ms = l->changed_ms;
        }
    }
    const char *state = is_complete ? "following" : "copying";
    uint64_t digest = 1 + is_complete + o->copied + postponed + (now_ms - oldest_ms) / SHOW_MS;
    if (m->k->quiet || digest == m->shown_digest || (now_ms - m->shown_ms < SHOW_MS && m->shown_digest != 0))
        return EXIT_OK;
    m->shown_ms = now_ms;
    m->shown_digest = digest;
    struct kv_buf line = {};
    if (m->k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_str(&json, "state", state);
        kv_json_u64(&json, "lag_ms", now_ms - oldest_ms);
        kv_json_u64(&json, "keys", o->copied);
        kv_json_u64(&json, "postponed", postponed);
        kv_json_u64(&json, "skipped", m->skipped);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "%s: lag %" PRIu64 " ms; %" PRIu64 " keys copied, %" PRIu64 " large keys wait", state,
                      now_ms - oldest_ms, o->copied, postponed);
        if (m->skipped > 0) kv_buf_printf(&line, ", %" PRIu64 " skipped", m->skipped);
        kv_buf_append_text(&line, "\n");
    }
    return nodes_buf_print(m->k, &line);
}

static int follow_step(struct outbound *o)
{
    struct source *s = &o->m->source;
    struct outbound_database *home = &o->databases[0];
    uint64_t start_ms = kvctl_now_ms();
    bool have_caught_up = false;
    int code = EXIT_OK;
    if (home->watch == NULL || start_ms - o->m->surveyed_ms > SURVEY_MS) {
        struct endpoint before = s->shards[0];
        if (source_has_sentinel(s) && source_discover(s) && !endpoint_eq(&before, &s->shards[0])) {
            (void)snprintf(o->why, sizeof o->why, "the Sentinels have chosen another master");
            return MIGRATION_DISCONNECTED;
        }
        code = survey(o);
    }
    if (code == EXIT_OK && home->asked != home->served) code = libraries_copy(o);
    if (code == EXIT_OK) code = rounds_make(o, false, &have_caught_up);
    if (code == EXIT_OK) code = lag_show(o);
    uint64_t spent_ms = kvctl_now_ms() - start_ms;
    if (code == EXIT_OK && have_caught_up && spent_ms < ROUND_MS) (void)poll(NULL, 0, (int)(ROUND_MS - spent_ms));
    return code;
}

int outbound_follow(struct migration *m, const struct args *a)
{
    struct outbound o;
    outbound_init(&o, m, false);
    o.copies_all = args_get(a, "restart") != NULL;
    int code = EXIT_OK;
    for (bool is_lost = false; code == EXIT_OK;) {
        code = follow_step(&o);
        bool was_lost = is_lost;
        is_lost = o.has_claimed && (code == MIGRATION_DISCONNECTED || code == EXIT_NO_QUORUM || code == EXIT_TIMEOUT);
        if (!is_lost) continue;
        if (!was_lost && code == MIGRATION_DISCONNECTED) kvctl_say(m->k, "%s; connecting again", o.why);
        FOR_EACH_DATABASE(db, &o) database_close(db);
        o.libraries_digest = 0;
        (void)poll(NULL, 0, RECONNECT_MS);
        code = migration_must_stop ? MIGRATION_INTERRUPTED : EXIT_OK;
    }
    struct connection *redis = &o.databases[0].redis;
    struct kv_slice reply, field[] = {kv_str(CHECKPOINT_KEY), kv_str("running")};
    if (o.has_claimed && redis->is_open && code != MIGRATION_TAKEN)
        (void)connection_call(redis, "HDEL", field, 2, &reply);
    if (code == MIGRATION_INTERRUPTED) kvctl_say(m->k, "stopped; the same command resumes");
    if (code == MIGRATION_FINISHED && !m->k->quiet) kvctl_say(m->k, "stopped by kvctl migrate finish");
    return outbound_end(&o, code == MIGRATION_INTERRUPTED || code == MIGRATION_FINISHED ? EXIT_OK : code);
}

/* ---- migrate verify --to ---- */

static int checkpoints_read(struct outbound *o)
{
    FOR_EACH_DATABASE(db, o)
    {
        int code = outbound_database_of(o, db->number) == db ? outbound_checkpoint_read(db) : EXIT_OK;
        if (code != EXIT_OK && code != MIGRATION_REFUSED) return code;
        if (db->owner != 0 && (db->cursor.size == 0 || db->scan_cursor.size > 0))
            return migration_stop(o->m,
                                  "the copy is not complete; next: kvctl migrate --to, until it prints following");
    }
    return EXIT_OK;
}

int outbound_catch_up(struct outbound *o, uint32_t number)
{
    struct outbound_database *home = &o->databases[0], *db = outbound_database_of(o, number);
    if (!home->is_running || owner_is_finish(home->owner)) return MIGRATION_UNFOLLOWED;
    if (db == NULL || db->owner == 0) return EXIT_OK;
    const struct kv_slice args[] = {kv_str(CHECKPOINT_KEY), kv_str("asked"), kv_str("1")};
    transaction_command(&db->batch, KV_OP_HINCRBY, args, 3);
    int code = outbound_commit(db, NULL);
    uint64_t goal = db->asked + 1, end_ms = kvctl_now_ms() + migration_timeout_ms(o->m);
    while (code == EXIT_OK && db->served < goal && kvctl_now_ms() < end_ms) {
        (void)poll(NULL, 0, ROUND_MS / 4);
        code = migration_must_stop ? MIGRATION_INTERRUPTED : outbound_checkpoint_read(db);
    }
    return code == EXIT_OK && db->served < goal ? MIGRATION_BEHIND : code;
}

static int verified_mark(struct outbound_database *db)
{
    int code = outbound_watch_open(db, kv_str(""), &db->watch);
    const char *cursor = code == EXIT_OK ? kv_watch_cursor(db->watch) : NULL;
    if (cursor == NULL) return code;
    outbound_checkpoint_put(db, "verified", kv_str(cursor));
    return outbound_commit(db, NULL);
}

int outbound_verify(struct migration *m, const struct args *)
{
    struct outbound o;
    outbound_init(&o, m, false);
    int code = checkpoints_read(&o), marking = EXIT_OK;
    if (code == EXIT_OK) code = migration_verify(m);
    FOR_EACH_DATABASE(db, &o)
    {
        if (marking == EXIT_OK && m->is_verified && db->owner != 0 && db->keyspace->has_feed)
            marking = verified_mark(db);
    }
    return outbound_end(&o, marking != EXIT_OK ? marking : code);
}

/* ---- migrate finish --to ---- */

/* Refuses if a client has written to kvd since the watches were opened. */
static int quiet_check(struct outbound *o, struct kv_watch *const *watches)
{
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) {
        struct kv_event e = {.type = KV_EVENT_EXPIRE};
        int code = watches[i] != NULL ? EXIT_OK : MIGRATION_CAUGHT_UP;
        while (code == EXIT_OK && e.type == KV_EVENT_EXPIRE)
            code = outbound_event_read(&o->databases[i], watches[i], &e);
        if (code == MIGRATION_CAUGHT_UP) continue;
        if (code != EXIT_OK) return code;
        kvctl_say(o->m->k, "kvd is still being written to%s; next: stop its clients",
                  o->has_claimed ? ", and the migrator has stopped" : "");
        return EXIT_CONDITION;
    }
    return EXIT_OK;
}

/* Copies all that Redis lacks, including new databases and libraries. */
static int rest_copy(struct outbound *o)
{
    int code = survey(o);
    for (bool have_caught_up = false; code == EXIT_OK && !have_caught_up;) code = rounds_make(o, true, &have_caught_up);
    return code;
}

static int last_rounds_make(struct outbound *o)
{
    struct outbound_database *home = &o->databases[0];
    uint64_t handover_ms = kvctl_now_ms() + HANDOVER_MS;
    int code = rest_copy(o);
    /* Without an earlier verify, the keys of these rounds are compared. `cursor` is still the one of the claim. */
    FOR_EACH_DATABASE(db, o)
    {
        if (db->verified.size == 0) kv_buf_append_slice(&db->verified, kv_buf_slice(&db->cursor));
    }
    if (code == EXIT_OK) code = migration_verify_cut_over(o->m);
    while (code == EXIT_OK && home->is_running && kvctl_now_ms() < handover_ms) {
        (void)poll(NULL, 0, ROUND_MS / 4);
        code = outbound_checkpoint_read(home);
    }
    return code;
}

static int finished_print(struct outbound *o)
{
    struct kv_buf line = {};
    if (o->m->k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "keys", o->copied);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "finished: copied the last %" PRIu64 " keys; clients can use Redis now\n", o->copied);
    }
    return nodes_buf_print(o->m->k, &line);
}

static int finish_begin(struct outbound *o, struct migration *m)
{
    outbound_init(o, m, true);
    int code = checkpoints_read(o);
    return code == EXIT_OK && o->databases[0].owner == 0 ? migration_stop(o->m, "there is no migration to finish")
                                                         : code;
}

/* Lets a migrator claim the copy again after a cut-over that has failed. */
static void finish_release(struct outbound_database *home)
{
    if (!owner_is_finish(home->owner) || !home->redis.is_open) return;
    outbound_checkpoint_put_number(home, "owner", home->owner + 1);
    (void)outbound_commit(home, NULL);
}

int outbound_finish(struct migration *m, const struct args *)
{
    struct outbound o;
    struct kv_watch *watches[KV_DATABASE_MAX + 1] = {};
    int code = finish_begin(&o, m);
    for (uint32_t i = 0; i <= KV_DATABASE_MAX && code == EXIT_OK; i++)
        if (m->destinations[i].has_feed) code = outbound_watch_open(&o.databases[i], kv_str(""), &watches[i]);
    if (code == EXIT_OK) (void)poll(NULL, 0, QUIET_MS);
    if (code == EXIT_OK) code = quiet_check(&o, watches);
    if (code == EXIT_OK) code = last_rounds_make(&o);
    if (code == EXIT_OK) code = rest_copy(&o); /* The comparison may have taken long. */
    if (code == EXIT_OK) code = quiet_check(&o, watches);
    if (code == EXIT_OK) code = outbound_checkpoints_delete(&o);
    else if (code != MIGRATION_DISCONNECTED) finish_release(&o.databases[0]);
    if (code == EXIT_OK) code = finished_print(&o);
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) kv_watch_close(watches[i]);
    m->is_forced = m->is_forced && code != MIGRATION_DISCONNECTED; /* --force goes on only without kvd */
    return outbound_end(&o, code);
}

int outbound_abandon(struct migration *m)
{
    struct outbound o;
    int code = finish_begin(&o, m);
    if (code == EXIT_OK) code = outbound_checkpoints_delete(&o);
    if (code == EXIT_OK)
        kvctl_say(m->k, "warning: kvd does not answer; Redis lacks the changes within the migrator's last lag, so its "
                        "keys may be of different moments");
    return outbound_end(&o, code == EXIT_OK ? finished_print(&o) : code);
}
