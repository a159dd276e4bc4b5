#include "tools/kvctl/migrate/check.h"

#include <inttypes.h>
#include <stdarg.h>

#include "client/base/text.h"
#include "client/wire/eviction.h"
#include "server/pubsub/notify_letters.h"
#include "tools/kvctl/output.h"
#include "tools/kvctl/redis/loader.h"

/* ---- findings ---- */

void check_report(struct check *c, enum check_level level, const char *topic, const char *format, ...)
{
    static const char *const levels[] = {"problem", "unchecked", "note", "run"};
    const struct kvctl *k = c->m->k;
    char end[1024];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(end, sizeof end, format, args);
    va_end(args);
    kv_buf_append(&c->text, end, strlen(end) + 1);
    if (c->text.failed && c->code == EXIT_OK) c->code = migration_out_of_memory(c->m);
    if (c->code != EXIT_OK) return;
    const char *text = (const char *)kv_buf_slice(&c->text).data;
    struct kv_buf line = {};
    c->counts[level]++;
    if (c->is_preface) {
        if (level == CHECK_PROBLEM || !k->quiet) kvctl_say(k, "%s: %s: %s", levels[level], topic, text);
    } else if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_str(&json, "level", levels[level]);
        kv_json_str(&json, "topic", topic);
        kv_json_str(&json, "text", text);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "%-9s  %-13s  %s\n", levels[level], topic, text);
    }
    if (!c->is_preface) c->code = kvctl_print(k, &line);
    kv_buf_free(&line);
    kv_buf_clear(&c->text);
}

static void failure_report(struct check *c, const char *topic, const struct connection *failed, const char *advice)
{
    output_escaped(&c->text, kv_str(failed->why));
    check_report(c, CHECK_UNCHECKED, topic, "%s", advice);
}

bool check_strip(struct kv_slice *text, const char *prefix)
{
    size_t size = strlen(prefix);
    if (text->size < size || !word_is(kv_slice(text->data, size), prefix)) return false;
    *text = kv_slice(text->data + size, text->size - size);
    return true;
}

bool check_quote(struct check *c, struct kv_slice word)
{
    for (size_t i = 0; i < word.size; i++)
        if (word.data[i] < ' ' || word.data[i] > '~') return false;
    kv_buf_append_u8(&c->text, ' ');
    kvctl_quote(&c->text, word);
    return true;
}

bool check_ask(struct check *c, const char *topic, const char *command, struct kv_slice *reply)
{
    enum { ARGS_MAX = 3 };
    struct kv_slice rest = kv_str(command), first = text_split(&rest, ' '), args[ARGS_MAX];
    char name[16];
    uint32_t count = 0;
    (void)snprintf(name, sizeof name, "%.*s", (int)first.size, (const char *)first.data);
    while (rest.size > 0 && count < ARGS_MAX) args[count++] = text_split(&rest, ' ');
    assert(rest.size == 0);
    if (c->code == EXIT_OK && migration_must_stop) c->code = MIGRATION_INTERRUPTED;
    if (c->code != EXIT_OK) return false;
    *reply = kv_str("");
    if (connection_call(&c->connection, name, args, count, reply)) return true;
    /* Without a reply, the connection is broken or out of step. */
    if (reply->size == 0) c->code = migration_source_failed(c->m, &c->connection);
    else failure_report(c, topic, &c->connection, "");
    return false;
}

/* ---- settings, which all shards are presumed to share ---- */

static void modules_check(struct check *c)
{
    struct kv_slice reply;
    if (!check_ask(c, "modules", "INFO modules", &reply)) return;
    for (struct kv_slice info = reply_take(&reply).text; info.size > 0;) {
        struct kv_slice line = text_split(&info, '\n');
        if (!check_strip(&line, "module:name=")) continue;
        struct kv_slice name = text_split(&line, ',');
        if (word_is(name, "lua") || word_is(name, "vectorset")) continue; /* these are built into the servers */
        output_name(&c->text, name);
        check_report(c, CHECK_NOTE, "modules",
                     " is loaded, and kvd has no modules; its commands and keys are listed "
                     "as problems if they are in use");
    }
}

static void eviction_check(struct check *c)
{
    struct kv_slice info;
    uint64_t bytes = 0;
    enum kv_eviction policy;
    if (!check_ask(c, "eviction", "INFO memory", &info)) return;
    struct kv_slice name = source_info_field(info, "maxmemory_policy");
    if (!kv_parse_u64(source_info_field(info, "maxmemory"), &bytes) || bytes == 0) return;
    check_report(c, CHECK_NOTE, "eviction",
                 "Redis's replication backlog counts towards maxmemory; if you enlarge it, first raise maxmemory by "
                 "as much, or Redis evicts keys or refuses writes");
    if (!kv_eviction_parse(name, &policy)) {
        policy = KV_EVICTION_LRU;
        output_name(&c->text, name);
        check_report(c, CHECK_PROBLEM, "eviction",
                     " is no policy of kvd; next: choose another, such as %s, which may "
                     "evict any key",
                     kv_eviction_text(policy));
    }
    if (policy == KV_EVICTION_NONE) return; /* kvd keeps its keys on disk, so it needs no such limit */
    bytes *= c->m->source.shard_count;
    check_report(c, CHECK_NOTE, "eviction", "a budget holds for one keyspace; set it after the migration has finished");
    check_report(c, CHECK_SETUP, "eviction", "kvctl keyspace alter %s --max-bytes %" PRIu64 " --eviction %s",
                 c->keyspace, bytes > KV_BUDGET_BYTES_MIN ? bytes : KV_BUDGET_BYTES_MIN, kv_eviction_text(policy));
}

static void notifications_check(struct check *c)
{
    struct kv_slice reply;
    char letters[NOTIFY_TEXT_BYTES];
    if (!check_ask(c, "notifications", "CONFIG GET notify-keyspace-events", &reply)) return;
    (void)reply_take(&reply);
    (void)reply_take(&reply);
    struct kv_slice given = reply_take(&reply).text;
    struct kv_buf kept = {};
    for (size_t i = 0; i < given.size; i++) {
        struct kv_slice letter = kv_slice(given.data + i, 1);
        if (notify_parse(letter, letters) == NULL) {
            kv_buf_append_slice(&kept, letter);
            continue;
        }
        kv_buf_append_text(&c->text, "kvd sends no events of the class ");
        output_name(&c->text, letter);
        check_report(c, CHECK_PROBLEM, "notifications", "; next: see whether a subscriber needs them");
    }
    /* The setting belongs to the whole cluster, so the command keeps the letters of other applications. */
    const struct access_row *present = access_table_find(&c->access, ACCESS_ROW_SETTING, NOTIFY_SETTING, NULL);
    if (kept.size > 0 && present != NULL) kv_buf_append_text(&kept, present->words[1]);
    if (kept.size > 0 && notify_parse(kv_buf_slice(&kept), letters) == NULL) {
        kv_buf_append_text(&c->text, "redis-cli -p 7400 config set notify-keyspace-events");
        (void)check_quote(c, kv_str(letters));
        check_report(c, CHECK_SETUP, "notifications", "%s", "");
    }
    kv_buf_free(&kept);
}

static void settings_check(struct check *c)
{
    struct source *s = &c->m->source;
    check_commands(c);
    if (c->code == EXIT_OK && !connection_open(&c->connection, &s->shards[0], &s->credentials))
        c->code = migration_source_failed(c->m, &c->connection);
    if (c->code != EXIT_OK) return;
    modules_check(c);
    eviction_check(c);
    notifications_check(c);
    check_functions(c);
    check_users(c);
    if (s->is_cluster) check_report(c, CHECK_NOTE, "cluster", "give Redis Cluster clients kvd's port 7402, not 7400");
    else check_master_names(c);
    connection_close(&c->connection);
}

/* ---- keys ---- */

static void obstacles_report(struct check *c, const struct loader *l)
{
    for (enum loader_obstacle i = 0; i < OBSTACLE_COUNT; i++) {
        uint64_t count = l->obstacles[i].count;
        if (count == 0) continue;
        kv_buf_printf(&c->text, "kvd cannot hold %s: %" PRIu64 " (", loader_obstacle_text(i), count);
        for (uint64_t n = 0; n < count && n < LOADER_EXAMPLES; n++)
            kv_buf_printf(&c->text, "%s%s", n == 0 ? "" : "; ", l->obstacles[i].examples[n]);
        const char *advice = i == OBSTACLE_databases ? "move each database by itself, with --db N --keyspace NAME"
                                                     : "change them, or migrate with --skip-unsupported";
        check_report(c, CHECK_PROBLEM, i == OBSTACLE_functions ? "functions" : "keys", "%s); next: %s",
                     count > LOADER_EXAMPLES ? "; .." : "", advice);
    }
}

static void keys_check(struct check *c)
{
    struct migration *m = c->m;
    for (uint32_t i = 0; i < m->source.shard_count && c->code == EXIT_OK; i++) {
        struct loader loader = {};
        int code = migration_inspect(m, i, &loader);
        if (code == EXIT_OK) obstacles_report(c, &loader);
        else if (code != MIGRATION_REFUSED) c->code = code;
        else failure_report(c, "keys", &m->shards[i].link.connection, "; next: import an RDB file, which checks them");
    }
}

/* ---- the whole ---- */

/* kvd refuses even FUNCTION through the handle of a missing keyspace, so the check goes on with another handle. */
static void keyspace_propose(struct check *c)
{
    struct kvctl *k = c->m->k, other = *k;
    check_report(c, CHECK_SETUP, "keyspace", "kvctl keyspace create %s", c->keyspace);
    other.kv = NULL;
    other.keyspace[0] = '\0';
    if (c->code == EXIT_OK) c->code = kvctl_open(&other);
    if (other.kv == NULL) return;
    c->set_aside = k->kv;
    k->kv = other.kv;
}

static void destination_check(struct check *c)
{
    struct databases *d = &c->m->databases;
    struct database_limits limits = {};
    struct kv_result r;
    d->may_lack_keyspace = !c->is_preface;
    if (c->m->k->keyspace[0] != '\0') {
        c->code = databases_limits(d, d->only, &limits);
        if (c->code == EXIT_OK && !limits.exists) keyspace_propose(c);
    }
    if (kv_command(c->m->k->kv, KV_OP_ACCESSLIST, NULL, 0, &r) != KV_OK ||
        access_table_parse(r.value, &c->access) != KV_OK)
        check_report(c, CHECK_UNCHECKED, "users",
                     "kvd does not list its users and master names, which the commands below may replace; next: "
                     "repeat the check as kvd's administrator");
}

static struct check check_begin(struct migration *m, bool is_preface)
{
    struct check c = {.m = m, .is_preface = is_preface};
    (void)databases_name(&m->databases, m->databases.only, c.keyspace);
    destination_check(&c);
    if (c.code == EXIT_OK) settings_check(&c);
    access_table_free(&c.access);
    return c;
}

int migration_check(struct migration *m)
{
    struct check c = check_begin(m, false);
    keys_check(&c);
    if (c.set_aside != NULL) {
        kv_close(m->k->kv);
        m->k->kv = c.set_aside;
    }
    kv_buf_free(&c.text);
    if (c.code != EXIT_OK) return c.code;
    if (!m->k->quiet)
        kvctl_say(m->k, "problems: %u; not checked: %u; nothing was changed", c.counts[CHECK_PROBLEM],
                  c.counts[CHECK_UNCHECKED]);
    return c.counts[CHECK_PROBLEM] > 0 ? EXIT_CONDITION : EXIT_OK;
}

int migration_check_preface(struct migration *m)
{
    struct check c = check_begin(m, true);
    kv_buf_free(&c.text);
    return c.code;
}
