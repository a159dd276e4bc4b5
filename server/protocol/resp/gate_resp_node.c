#include "client/base/key.h"
#include "client/base/text.h"
#include "client/wire/eviction.h"
#include "server/core/limits.h"
#include "server/protocol/gateway/traffic.h"
#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include "server/protocol/sentinel/sentinel.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Commands about the node: CONFIG, INFO, TIME, BGSAVE, LASTSAVE, ROLE, WAIT, WAITAOF. */

typedef void fact_writer(struct gate *g, char out[GATE_SETTING_BYTES]);

static void setting(struct gate *g, const char *key, char out[GATE_SETTING_BYTES])
{
    const char *name;
    for (uint32_t cursor = 0; g->services->config_next(g->services->node, &cursor, &name, out);)
        if (strcmp(name, key) == 0) return;
    out[0] = '\0';
}

static void put_bind(struct gate *g, char out[GATE_SETTING_BYTES])
{
    setting(g, "resp.host", out);
}

static void put_cluster_enabled(struct gate *g, char out[GATE_SETTING_BYTES])
{
    snprintf(out, GATE_SETTING_BYTES, "%s", resp_conn(g)->is_face ? "yes" : "no");
}

static void put_maxclients(struct gate *g, char out[GATE_SETTING_BYTES])
{
    setting(g, "limit.connections", out);
}

static const struct kv_keyspace *selected_settings(struct gate *g)
{
    static const struct kv_keyspace defaults;
    const struct gate_services *s = g->services;
    const struct resp_conn *c = resp_conn(g);
    const struct kv_keyspace *k = s->settings == NULL ? NULL : s->settings(s->node, c->keyspace, c->database);
    return k != NULL ? k : &defaults;
}

static void put_maxmemory(struct gate *g, char out[GATE_SETTING_BYTES])
{
    snprintf(out, GATE_SETTING_BYTES, "%" PRIu64, kv_keyspace_budget(selected_settings(g)));
}

static void put_maxmemory_policy(struct gate *g, char out[GATE_SETTING_BYTES])
{
    snprintf(out, GATE_SETTING_BYTES, "%s", kv_eviction_redis_text(selected_settings(g)->eviction));
}

static void put_notify_events(struct gate *g, char out[GATE_SETTING_BYTES])
{
    if (notify_parse(kv_str(resp_notify_setting(g)), out) != nullptr) out[0] = '\0';
}

static void put_port(struct gate *g, char out[GATE_SETTING_BYTES])
{
    setting(g, resp_conn(g)->is_face ? "resp.cluster_port" : "resp.port", out);
}

static void put_bulk_max(struct gate *g, char out[GATE_SETTING_BYTES])
{
    snprintf(out, GATE_SETTING_BYTES, "%u", g->services->value_bytes_max);
}

static void put_slowlog_threshold(struct gate *g, char out[GATE_SETTING_BYTES])
{
    uint64_t ns;
    setting(g, "slowlog.threshold", out);
    if (kv_parse_duration(out, &ns)) snprintf(out, GATE_SETTING_BYTES, "%" PRIu64, ns / 1000);
    else snprintf(out, GATE_SETTING_BYTES, "-1");
}

static void put_slowlog_length(struct gate *g, char out[GATE_SETTING_BYTES])
{
    (void)g;
    snprintf(out, GATE_SETTING_BYTES, "%d", SLOWLOG_ENTRIES);
}

/* Redis settings that tools ask for, with what holds here. Setting one to what it is succeeds, as start scripts do.
 * Only NOTIFY_SETTING and the threshold of the slow log can change. */
static const struct {
    const char *name, *value;
    fact_writer *write; /* if `value` is NULL */
} facts[] = {
    {"appendfsync", "always", NULL},
    {"appendonly", "yes", NULL},
    {"bind", NULL, put_bind},
    {"cluster-enabled", NULL, put_cluster_enabled},
    {"databases", "16", NULL},
    {"maxclients", NULL, put_maxclients},
    {"maxmemory", NULL, put_maxmemory},
    {"maxmemory-policy", NULL, put_maxmemory_policy},
    {NOTIFY_SETTING, NULL, put_notify_events},
    {"port", NULL, put_port},
    {"proto-max-bulk-len", NULL, put_bulk_max},
    {"save", "", NULL},
    {"slowlog-log-slower-than", NULL, put_slowlog_threshold},
    {"slowlog-max-len", NULL, put_slowlog_length},
    {"timeout", "0", NULL},
};
enum { FACTS = sizeof facts / sizeof facts[0] };

static void fact_value(struct gate *g, size_t i, char out[GATE_SETTING_BYTES])
{
    if (facts[i].value != NULL) snprintf(out, GATE_SETTING_BYTES, "%s", facts[i].value);
    else facts[i].write(g, out);
}

static bool is_glob(struct kv_slice pattern)
{
    for (size_t i = 0; i < pattern.size; i++)
        if (strchr("*?[", pattern.data[i]) != NULL) return true;
    return false;
}

/* A name that was asked for literally comes back as it was spelled, as in Redis. */
static bool any_matches(const struct kv_slice *patterns, uint32_t n, const char *name, uint64_t *steps,
                        struct kv_slice *shown)
{
    for (uint32_t i = 0; *steps > 0 && i < n; i++) {
        if (kv_glob_try(patterns[i], kv_str(name), true, steps) != KV_GLOB_MATCHES) continue;
        *shown = is_glob(patterns[i]) ? kv_str(name) : patterns[i];
        return true;
    }
    return false;
}

static void config_get_all(struct gate *g, const struct kv_slice *patterns, uint32_t n,
                           struct kv_buf *out)
{
    struct kv_buf pairs;
    kv_buf_init(&pairs, 0);
    size_t count = 0;
    char value[GATE_SETTING_BYTES];
    struct kv_slice shown;
    uint64_t steps = server_limits.glob_steps;
    for (size_t i = 0; i < FACTS; i++) {
        if (!any_matches(patterns, n, facts[i].name, &steps, &shown)) continue;
        fact_value(g, i, value);
        resp_put_bulk(&pairs, shown);
        resp_put_bulk(&pairs, kv_str(value));
        count++;
    }
    uint32_t cursor = 0;
    const char *name;
    while (g->services->config_next(g->services->node, &cursor, &name, value)) {
        if (!any_matches(patterns, n, name, &steps, &shown)) continue;
        resp_put_bulk(&pairs, shown);
        resp_put_bulk(&pairs, kv_str(value));
        count++;
    }
    if (steps == 0) {
        resp_put_error(out, "ERR " LIMIT_GLOB_FORMAT, server_limits.glob_steps);
    } else {
        resp_put_map(out, count);
        kv_buf_append_slice(out, kv_buf_slice(&pairs));
    }
    out->failed = out->failed || pairs.failed;
    kv_buf_free(&pairs);
}

/* The name as the node spells it, and what it is set to; NULL: nobody knows it. */
static const char *config_find(struct gate *g, struct kv_slice word, bool *is_fact, char value[GATE_SETTING_BYTES])
{
    for (size_t i = 0; i < FACTS; i++) {
        struct kv_slice name = kv_str(facts[i].name);
        if (word.size != name.size || !kv_glob_match(name, word, true)) continue;
        *is_fact = true;
        fact_value(g, i, value);
        return facts[i].name;
    }
    uint32_t cursor = 0;
    const char *name;
    *is_fact = false;
    while (g->services->config_next(g->services->node, &cursor, &name, value))
        if (word.size == strlen(name) && kv_glob_match(kv_str(name), word, true)) return name;
    return NULL;
}

static bool config_set_one(struct gate *g, struct kv_slice word, struct kv_slice wanted,
                           struct kv_buf *out)
{
    char value[GATE_SETTING_BYTES];
    bool is_fact;
    const char *why = "can't set immutable config";
    const char *name = config_find(g, word, &is_fact, value);
    if (name == NULL) {
        char text[129];
        size_t size = word.size < sizeof text - 1 ? word.size : sizeof text - 1;
        for (size_t i = 0; i < size; i++)
            text[i] = isprint(word.data[i]) ? (char)word.data[i] : ' ';
        text[size] = '\0';
        resp_put_error(out, "ERR Unknown option or number of arguments for CONFIG SET - '%s'",
                       text);
        return false;
    }
    if (kv_slice_eq(wanted, kv_str(value))) return true;
    if (strncmp(name, "maxmemory", strlen("maxmemory")) == 0)
        why = "each keyspace has its own budget; next: kvctl keyspace alter NAME --max-bytes SIZE --eviction POLICY";
    int64_t threshold_us;
    if (strcmp(name, "slowlog-log-slower-than") == 0) {
        why = "argument couldn't be parsed into an integer";
        is_fact = !kv_parse_i64(wanted, &threshold_us);
        if (!is_fact)
            snprintf(value, sizeof value, "%" PRId64 ".%03" PRId64 "ms", threshold_us / 1000, threshold_us % 1000);
        if (!is_fact) wanted = kv_str(threshold_us < 0 ? "off" : value);
    }
    struct kv_slice own_name = kv_str(strcmp(name, "slowlog-log-slower-than") == 0 ? "slowlog.threshold" : name);
    if (!is_fact && g->services->config_set(g->services->node, own_name, wanted, &why) == KV_OK) return true;
    resp_put_error(out, "ERR CONFIG SET failed (possibly related to argument '%s') - %s", name,
                   why);
    return false;
}

/* The cluster's setting is checked first and changed last, because its reply comes later. */
static enum resp_ran config_set_all(struct gate *g, const struct kv_slice *pairs, uint32_t n, struct kv_buf *out)
{
    char letters[NOTIFY_TEXT_BYTES];
    bool has_letters = false;
    for (uint32_t i = 0; i < n; i += 2) {
        if (!resp_word(pairs[i], "NOTIFY-KEYSPACE-EVENTS")) continue;
        if (!resp_notify_check(g, pairs[i + 1], letters, out)) return RESP_RAN;
        has_letters = true;
    }
    for (uint32_t i = 0; i < n; i += 2)
        if (!resp_word(pairs[i], "NOTIFY-KEYSPACE-EVENTS") && !config_set_one(g, pairs[i], pairs[i + 1], out))
            return RESP_RAN;
    if (has_letters) return resp_notify_set(g, letters, out);
    resp_put_status(out, "OK");
    return RESP_RAN;
}

static const char *const config_usage[] = {"GET <pattern>",
                                           "    Return parameters matching the glob-like <pattern> and "
                                           "their values.",
                                           "SET <directive> <value>",
                                           "    Set the configuration <directive> to <value>.",
                                           "RESETSTAT",
                                           "    Reset the sections Stats and Commandstats of this node's INFO.",
                                           NULL};

static void config_reset_stats(struct gate *g, uint32_t n, struct kv_buf *out)
{
    if (n != 1) {
        resp_bad_arity(out, "CONFIG", "RESETSTAT");
    } else if (g->services->traffic == NULL) {
        resp_put_error(out, "ERR this node keeps no statistics");
    } else {
        g->services->info_reset(g->services->node, g->services->traffic);
        resp_put_status(out, "OK");
    }
}

enum resp_ran resp_run_config(struct gate *g, const struct kv_slice *a, uint32_t n,
                              struct kv_buf *out)
{
    if (resp_word(a[0], "GET")) {
        if (n < 2)
            resp_bad_arity(out, "CONFIG", "GET");
        else
            config_get_all(g, a + 1, n - 1, out);
    } else if (resp_word(a[0], "SET")) {
        if (n < 3 || n % 2 == 0) {
            resp_bad_arity(out, "CONFIG", "SET");
            return RESP_RAN;
        }
        return config_set_all(g, a + 1, n - 1, out);
    } else if (resp_word(a[0], "RESETSTAT")) {
        config_reset_stats(g, n, out);
    } else if (resp_word(a[0], "HELP")) {
        if (n != 1)
            resp_bad_arity(out, "CONFIG", "HELP");
        else resp_help(out, "CONFIG", config_usage);
    } else {
        resp_bad_subcommand(out, "CONFIG", a[0]);
    }
    return RESP_RAN;
}

enum resp_ran resp_run_info(struct gate *g, const struct kv_slice *a, uint32_t n,
                            struct kv_buf *out)
{
    enum { NAME_BYTES = 32, NAMES_MAX = 32 }; /* both more than INFO has */
    char known[NAMES_MAX][NAME_BYTES];        /* the names answered so far: a repeat costs nothing */
    uint32_t known_count = 0;
    struct kv_buf text;
    enum gate_port port = g->ops == &gate_resp_replica ? GATE_PORT_REPLICA : GATE_PORT_PLAIN;
    if (resp_conn(g)->is_face) port = GATE_PORT_CLUSTER;
    uint32_t keyspace = selected_settings(g)->id;
    kv_buf_init(&text, 0);
    if (n == 0) g->services->info(g->services->node, &g->caller, keyspace, port, "default", &text);
    for (uint32_t i = 0; i < n; i++) {
        char section[NAME_BYTES] = "";
        if (a[i].size >= sizeof section) continue; /* no section has such a name */
        for (size_t j = 0; j < a[i].size; j++)
            section[j] = (char)tolower(a[i].data[j]);
        section[a[i].size] = '\0';
        bool is_repeat = false;
        for (uint32_t k = 0; k < known_count; k++) is_repeat = is_repeat || strcmp(known[k], section) == 0;
        if (is_repeat) continue;
        size_t size = text.size;
        g->services->info(g->services->node, &g->caller, keyspace, port, section, &text);
        if (text.size > size && known_count < NAMES_MAX) memcpy(known[known_count++], section, NAME_BYTES);
    }
    resp_put_verbatim(out, &text);
    kv_buf_free(&text);
    return RESP_RAN;
}

enum resp_ran resp_run_time(struct gate *g, const struct kv_slice *a, uint32_t n,
                            struct kv_buf *out)
{
    (void)a, (void)n;
    uint64_t now_us = g->services->env->ops->wall_ns(g->services->env) / 1000;
    char text[21];
    resp_put_array(out, 2);
    resp_put_bulk(out, kv_slice(text, kv_format_i64((int64_t)(now_us / 1000000), text)));
    resp_put_bulk(out, kv_slice(text, kv_format_i64((int64_t)(now_us % 1000000), text)));
    return RESP_RAN;
}

enum resp_ran resp_run_bgsave(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    if (n > 0 && !resp_word(a[0], "SCHEDULE")) {
        resp_put_error(out, "ERR syntax error");
        return RESP_RAN;
    }
    g->services->checkpoint(g->services->node);
    resp_put_status(out, "Background saving started");
    return RESP_RAN;
}

enum resp_ran resp_run_lastsave(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)a, (void)n;
    resp_put_integer(out, (int64_t)(g->services->checkpoint_ms(g->services->node) / 1000));
    return RESP_RAN;
}

/* No Redis server replicates a node, so there is no offset and no replica. */
enum resp_ran resp_run_role(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)a, (void)n;
    sentinel_put_role(resp_worker(g), g->ops == &gate_resp_replica, out);
    return RESP_RAN;
}

/* The first number of WAITAOF's reply is 1, because a write is acknowledged only when a majority has synced it. */
static const char waitaof_head[] = "*2\r\n:1\r\n";

static bool has_open_write(struct resp_conn *c)
{
    for (uint64_t id = c->head; id != c->tail; id++)
        if (resp_slot(c, id)->is_write && !resp_slot(c, id)->is_done) return true;
    return false;
}

/* How many followers hold what this connection has written, asked of the partitions' leaders once the
 * connection's own writes are answered. */
static enum resp_ran await_followers(struct gate *g, const struct kv_slice a[2], bool is_waitaof, struct kv_buf *out)
{
    enum { ARGS = 3 + 2 * RESP_MARKS_MAX, DIGITS = 24 };
    struct resp_conn *c = resp_conn(g);
    struct kv_slice args[ARGS];
    char digits[ARGS][DIGITS];
    int64_t replicas, timeout;
    uint64_t id;
    if (!resp_integer(a[0], &replicas, out)) return RESP_RAN;
    if (!kv_parse_i64(a[1], &timeout))
        resp_put_error(out, "ERR timeout is not an integer or out of range");
    else if (timeout < 0)
        resp_put_error(out, "ERR timeout is negative");
    else if (resp_ap_keyspace(g) != NULL)
        resp_put_error(out, "ERR an AP write already waits for W nodes; next: KV.QUORUM r w");
    if (out->size > 0) return RESP_RAN;
    if (has_open_write(c)) return RESP_WAITS;
    if (c->marks.count == 0 && !c->marks.all) {
        if (is_waitaof) kv_buf_append_text(out, waitaof_head);
        resp_put_integer(out, g->services->followers_of(g->services->node, selected_settings(g)->id));
        return RESP_RAN;
    }
    if (timeout == 0 || timeout > RESP_WAIT_MS_MAX) timeout = RESP_WAIT_MS_MAX;
    uint64_t numbers[ARGS] = {replicas > 0 ? (uint64_t)replicas : 0, (uint64_t)timeout};
    uint32_t count = 2;
    for (uint32_t i = 0; i < c->marks.count && !c->marks.all; i++) {
        numbers[count++] = c->marks.partitions[i];
        numbers[count++] = c->marks.indexes[i];
    }
    if (c->marks.keyspace != 0 && !c->marks.spans_keyspaces) numbers[count++] = c->marks.keyspace;
    for (uint32_t i = 0; i < count; i++)
        args[i] = kv_slice(digits[i], (size_t)snprintf(digits[i], DIGITS, "%llu", (unsigned long long)numbers[i]));
    if (resp_slot_open(c, false, &id) != KV_OK) return RESP_WAITS;
    struct kv_request request = {
        .id = id, .op = KV_OP_KVAWAIT, .args = args, .arg_count = count, .keyspace = KV_KEYSPACE_DEFAULT};
    if (is_waitaof) c->waitaof_end = id + 1;
    if (g->services->submit(g, &request) == KV_OK) {
        if (resp_is_tracking(c)) resp_tracking_submitted(g, &request);
        return RESP_LATER;
    }
    if (is_waitaof) c->waitaof_end = 0;
    resp_slot_cancel(c, id);
    return RESP_WAITS;
}

enum resp_ran resp_run_wait(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)n;
    return await_followers(g, a, false, out);
}

/* A follower confirms an entry only after syncing it, so the question is that of WAIT. */
enum resp_ran resp_run_waitaof(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    (void)n;
    const struct resp_conn *c = resp_conn(g);
    int64_t local, replicas;
    if (!resp_integer(a[0], &local, out)) return RESP_RAN;
    if (local < 0 || local > 1) resp_put_error(out, "ERR value is out of range, value must between 0 and 1");
    else if (!kv_parse_i64(a[1], &replicas) || replicas < 0)
        resp_put_error(out, "ERR value is out of range, must be positive");
    else return c->head < c->waitaof_end ? RESP_WAITS : await_followers(g, a + 1, true, out);
    return RESP_RAN;
}

void resp_waitaof_answer(struct gate *g, uint64_t id, struct kv_slice followers)
{
    char text[64];
    int size = snprintf(text, sizeof text, "%s%.*s", waitaof_head, (int)followers.size, (const char *)followers.data);
    assert(size > 0 && size < (int)sizeof text); /* `followers` is one integer */
    resp_slot_answer(g, id, kv_slice(text, (size_t)size));
}
