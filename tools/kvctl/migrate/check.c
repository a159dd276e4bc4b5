#include "tools/kvctl/migrate/check.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#include "client/base/text.h"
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
    if (c->mode == CHECK_CONFIRMS && level != CHECK_SETUP) {
        /* The pass that applied the plan has already printed this finding. */
    } else if (c->mode == CHECK_PREFACE) {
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
    FILE *muted = stdout;
    stdout = c->output;
    if (line.size > 0 || line.failed) c->code = kvctl_print(k, &line);
    stdout = muted;
    kv_buf_free(&line);
    kv_buf_clear(&c->text);
}

/* Runs the line as the prompt would, so that the plan does exactly what it prints. */
static int line_run(const struct check *c, const char *line)
{
    enum { WORDS_MAX = ACCESS_MASTERS_MAX + 8 };
    struct kvctl k = *c->m->k;
    const char *words[WORDS_MAX];
    char why[ARGS_WHY_BYTES] = "out of memory", *storage = malloc(strlen(line) + 1);
    struct args *a = malloc(sizeof *a);
    int count = storage != NULL && a != NULL ? args_split(line, storage, strlen(line) + 1, words, WORDS_MAX, why) : -1;
    int code =
        count > 0 && command_parse(a, count - 1, words + 1, why) ? command_run(&k, a) : kvctl_usage(&k, "%s", why);
    free(a);
    free(storage);
    return code;
}

void check_step(struct check *c, const char *topic, const char *format, ...)
{
    char *end = NULL, *line = NULL;
    va_list args;
    va_start(args, format);
    if (vasprintf(&end, format, args) < 0) end = NULL;
    va_end(args);
    if (end != NULL) kv_buf_append_text(&c->text, end);
    struct kv_slice text = kv_buf_slice(&c->text);
    if (end != NULL && !c->text.failed && text.data != NULL) line = strndup((const char *)text.data, text.size);
    c->text.failed = line == NULL;
    check_report(c, CHECK_SETUP, topic, "%s", "");
    if (c->code == EXIT_OK && c->mode == CHECK_APPLIES && line != NULL) c->code = line_run(c, line);
    free(line);
    free(end);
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
    enum { ARGS_MAX = CHECK_QUESTION_BYTES_MAX / 2 };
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
    if (kept.size > 0 && notify_parse(kv_buf_slice(&kept), letters) == NULL &&
        (present == NULL || strcmp(present->words[1], letters) != 0)) {
        kv_buf_append_text(&c->text, "kvctl CONFIG SET " NOTIFY_SETTING);
        (void)check_quote(c, kv_str(letters));
        check_step(c, "notifications", "%s", "");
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
    check_budgets(c);
    notifications_check(c);
    check_functions(c);
    check_users(c);
    if (s->is_cluster) check_report(c, CHECK_NOTE, "cluster", "give Redis Cluster clients kvd's resp.cluster_port");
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

/* Reports a string that kvd can store, but that GET cannot return because of limit.output. */
static void longest_string_check(struct check *c, const struct loader *l)
{
    enum { FRAMING_BYTES = 32 };
    const struct kv_slice args[] = {kv_str("CONFIG"), kv_str("GET"), kv_str("limit.output")};
    struct kv_result r;
    char text[32];
    uint64_t limit = 0;
    if (l->longest_string_bytes == 0) return;
    if (kv_admin(c->m->k->kv, 0, KV_OP_KVREDIS, args, 3, &r) == KV_OK) {
        (void)reply_take(&r.value);
        (void)reply_take(&r.value);
        struct kv_slice value = reply_take(&r.value).text;
        (void)snprintf(text, sizeof text, "%.*s", (int)value.size, (const char *)value.data);
        (void)kv_parse_size(text, &limit);
    }
    if (limit != 0 && l->longest_string_bytes + FRAMING_BYTES <= limit) return;
    check_report(c, limit != 0 ? CHECK_PROBLEM : CHECK_UNCHECKED, "keys",
                 "%s, the longest string, has %" PRIu64
                 " bytes, and GET returns no more than limit.output; next: raise "
                 "that setting on every node, unless the applications read such strings only in parts",
                 l->longest_string, l->longest_string_bytes);
}

static void keys_check(struct check *c)
{
    struct migration *m = c->m;
    for (uint32_t i = 0; i < m->source.shard_count && c->code == EXIT_OK; i++) {
        struct loader loader = {};
        int code = migration_inspect(m, i, &loader);
        if (code == EXIT_OK) longest_string_check(c, &loader);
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
    other.kv = NULL;
    other.keyspace[0] = '\0';
    if (c->code == EXIT_OK) c->code = kvctl_open(&other);
    if (other.kv == NULL) return;
    c->set_aside = k->kv;
    k->kv = other.kv;
    check_step(c, "keyspace", "kvctl keyspace create %s", c->keyspace);
}

static void destination_check(struct check *c)
{
    struct databases *d = &c->m->databases;
    struct database_limits limits = {};
    struct kv_result r;
    d->may_lack_keyspace = c->mode != CHECK_PREFACE;
    if (c->m->k->keyspace[0] != '\0') {
        c->code = databases_limits(d, d->only, &limits);
        if (c->code == EXIT_OK && !limits.exists) keyspace_propose(c);
    }
    if (kv_command(c->m->k->kv, KV_OP_ACCESSLIST, NULL, 0, &r) != KV_OK ||
        access_table_parse(r.value, &c->access) != KV_OK)
        check_report(c, CHECK_UNCHECKED, "users",
                     "kvd does not list its users and master names, which the plan may replace; next: "
                     "repeat the check as kvd's administrator");
}

static struct check check_run(struct migration *m, enum check_mode mode)
{
    struct check c = {.m = m, .mode = mode, .output = stdout};
    FILE *sink = mode == CHECK_APPLIES ? fopen("/dev/null", "we") : NULL; /* It hides the output of the steps. */
    if (sink != NULL) stdout = sink;
    (void)databases_name(&m->databases, m->databases.only, c.keyspace);
    destination_check(&c);
    if (c.code == EXIT_OK) settings_check(&c);
    if (mode == CHECK_PRINTS || mode == CHECK_APPLIES) keys_check(&c);
    if (c.set_aside != NULL) {
        kv_close(m->k->kv);
        m->k->kv = c.set_aside;
    }
    stdout = c.output;
    if (sink != NULL) (void)fclose(sink);
    access_table_free(&c.access);
    kv_buf_free(&c.text);
    return c;
}

int migration_check(struct migration *m, bool applies)
{
    struct check c = check_run(m, applies ? CHECK_APPLIES : CHECK_PRINTS), after = {};
    uint32_t steps = c.counts[CHECK_SETUP];
    if (c.code == EXIT_OK && applies && steps > 0) after = check_run(m, CHECK_CONFIRMS);
    if (c.code != EXIT_OK || after.code != EXIT_OK) return c.code != EXIT_OK ? c.code : after.code;
    uint32_t left = applies ? after.counts[CHECK_SETUP] : steps;
    if (!m->k->quiet || (applies && left > 0))
        kvctl_say(m->k, "problems: %u; not checked: %u; steps applied: %u; steps left: %u%s", c.counts[CHECK_PROBLEM],
                  c.counts[CHECK_UNCHECKED], applies ? steps : 0, left, left > 0 ? "; next: --apply" : "");
    return c.counts[CHECK_PROBLEM] > 0 || (applies && left > 0) ? EXIT_CONDITION : EXIT_OK;
}

int migration_check_preface(struct migration *m)
{
    return check_run(m, CHECK_PREFACE).code;
}
