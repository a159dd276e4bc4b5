#include <inttypes.h>
#include <stdio.h>

#include "client/base/text.h"
#include "server/commands/types/exec_usage.h"
#include "server/protocol/gateway/traffic.h"
#include "server/protocol/resp/gate_resp_rights.h"

/* SLOWLOG, LATENCY and MEMORY. */

/* Arguments that were not kept, or that the user may not see, are summed up in Redis' words. */
static void slowlog_put(const struct slowlog_entry *e, bool shows_key, struct kv_buf *out)
{
    uint32_t shown = shows_key && e->arg_count > 0;
    struct kv_buf text = {0};
    resp_put_array(out, 6);
    resp_put_integer(out, (int64_t)e->id);
    resp_put_integer(out, (int64_t)(e->wall_ms / 1000));
    resp_put_integer(out, (int64_t)(e->took_ns / 1000));
    resp_put_array(out, 1 + shown + (e->arg_count > shown));
    resp_put_bulk(out, kv_str(kv_op_info(e->op)->name));
    if (shown > 0) {
        kv_buf_append(&text, e->key, e->key_size < sizeof e->key ? e->key_size : sizeof e->key);
        if (e->key_size > sizeof e->key) kv_buf_printf(&text, "... (%zu more bytes)", e->key_size - sizeof e->key);
        resp_put_bulk(out, kv_buf_slice(&text));
    }
    if (e->arg_count > shown) {
        kv_buf_clear(&text);
        kv_buf_printf(&text, "... (%u more arguments)", e->arg_count - shown);
        resp_put_bulk(out, kv_buf_slice(&text));
    }
    kv_buf_clear(&text);
    kv_buf_printf(&text, "%s:%u", e->peer.host, e->peer.port);
    resp_put_bulk(out, kv_buf_slice(&text));
    resp_put_bulk(out, kv_str(""));
    kv_buf_free(&text);
}

static void slowlog_get(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    const struct traffic *t = g->services->traffic;
    bool shows_keys = resp_rules_show_all_keys(g);
    int64_t wanted = 10;
    uint64_t count = traffic_slowlog_length(t);
    if (n == 2 && (!kv_parse_i64(a[1], &wanted) || wanted < -1)) {
        resp_put_error(out, "ERR count should be greater than or equal to -1");
        return;
    }
    if (wanted >= 0 && (uint64_t)wanted < count) count = (uint64_t)wanted;
    resp_put_array(out, count);
    for (uint64_t i = 1; i <= count; i++)
        slowlog_put(&t->slowlog[(t->slow_count - i) % SLOWLOG_ENTRIES], shows_keys, out);
}

enum resp_ran resp_run_slowlog(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    static const char *const help[] = {"GET [<count>]",
                                       "    The newest slow requests: 10 by default, all with -1.",
                                       "LEN",
                                       "    How many are kept.",
                                       "RESET",
                                       "    Forget them.",
                                       NULL};
    struct traffic *t = g->services->traffic;
    if (t == NULL) {
        resp_put_error(out, "ERR this node keeps no slow log");
    } else if (resp_word(a[0], "GET") && n <= 2) {
        slowlog_get(g, a, n, out);
    } else if (resp_word(a[0], "LEN") && n == 1) {
        resp_put_integer(out, (int64_t)traffic_slowlog_length(t));
    } else if (resp_word(a[0], "RESET") && n == 1) {
        t->slow_cleared = t->slow_count;
        resp_put_status(out, "OK");
    } else if (resp_word(a[0], "HELP") && n == 1) {
        resp_help(out, "SLOWLOG", help);
    } else {
        resp_bad_subcommand(out, "SLOWLOG", a[0]);
    }
    return RESP_RAN;
}

/* ---- LATENCY. Its one event is `command`, whose samples are the entries of the slow log. ---- */

struct latency {
    struct latency_sample { /* the slowest of one second */
        uint64_t seconds, ms;
    } samples[SLOWLOG_ENTRIES];
    uint32_t count;
    uint64_t highest_ms;
};

static void latency_collect(const struct traffic *t, struct latency *out)
{
    uint64_t first = t->slow_count > SLOWLOG_ENTRIES ? t->slow_count - SLOWLOG_ENTRIES : 0;
    *out = (struct latency){0};
    for (uint64_t i = first > t->latency_cleared ? first : t->latency_cleared; i < t->slow_count; i++) {
        const struct slowlog_entry *e = &t->slowlog[i % SLOWLOG_ENTRIES];
        struct latency_sample sample = {e->wall_ms / 1000, e->took_ns / KV_MS(1)};
        bool is_new_second = out->count == 0 || out->samples[out->count - 1].seconds != sample.seconds;
        if (is_new_second) out->samples[out->count++] = sample;
        else if (out->samples[out->count - 1].ms < sample.ms) out->samples[out->count - 1] = sample;
        if (out->highest_ms < sample.ms) out->highest_ms = sample.ms;
    }
}

static void put_sample(struct latency_sample sample, struct kv_buf *out)
{
    resp_put_integer(out, (int64_t)sample.seconds);
    resp_put_integer(out, (int64_t)sample.ms);
}

static void latency_latest(const struct latency *l, struct kv_buf *out)
{
    resp_put_array(out, l->count > 0);
    if (l->count == 0) return;
    resp_put_array(out, 4);
    resp_put_bulk(out, kv_str("command"));
    put_sample(l->samples[l->count - 1], out);
    resp_put_integer(out, (int64_t)l->highest_ms);
}

static void latency_doctor(const struct latency *l, struct kv_buf *out)
{
    char text[256] = "No recent request to this node was slower than slowlog.threshold.\n";
    if (l->count > 0)
        (void)snprintf(text, sizeof text,
                       "Recent requests to this node were slower than slowlog.threshold, up to %" PRIu64 " ms. "
                       "SLOWLOG GET lists them, and kvctl doctor looks for causes.\n",
                       l->highest_ms);
    kv_buf_printf(out, "=%zu\r\ntxt:%s\r\n", strlen(text) + 4, text);
}

enum resp_ran resp_run_latency(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    static const char *const help[] = {"LATEST",
                                       "    The latest and the highest latency among the requests of the slow log.",
                                       "HISTORY command",
                                       "    The highest one of each second.",
                                       "DOCTOR",
                                       "    The same in words.",
                                       "RESET [command]",
                                       "    Forget them.",
                                       NULL};
    struct traffic *t = g->services->traffic;
    struct latency l = {0};
    bool names_event = n == 1;
    if (t != NULL) latency_collect(t, &l);
    for (uint32_t i = 1; i < n; i++) names_event |= kv_slice_eq(a[i], kv_str("command"));
    if (resp_word(a[0], "LATEST") && n == 1) {
        latency_latest(&l, out);
    } else if (resp_word(a[0], "HISTORY") && n == 2) {
        resp_put_array(out, names_event ? l.count : 0);
        for (uint32_t i = 0; names_event && i < l.count; i++) resp_put_array(out, 2), put_sample(l.samples[i], out);
    } else if (resp_word(a[0], "RESET")) {
        if (names_event && t != NULL) t->latency_cleared = t->slow_count;
        resp_put_integer(out, names_event && l.count > 0);
    } else if (resp_word(a[0], "DOCTOR") && n == 1) {
        latency_doctor(&l, out);
    } else if (resp_word(a[0], "HELP") && n == 1) {
        resp_help(out, "LATENCY", help);
    } else {
        resp_bad_subcommand(out, "LATENCY", a[0]);
    }
    return RESP_RAN;
}

/* ---- MEMORY ---- */

enum resp_ran resp_run_memory(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    static const char *const help[] = {"USAGE <key> [SAMPLES <count>]",
                                       "    The bytes that one replica stores for the key. SAMPLES is ignored.",
                                       "STATS", "    What this node's memory holds.", NULL};
    if (resp_word(a[0], "HELP") && n == 1) {
        resp_help(out, "MEMORY", help);
    } else if (resp_word(a[0], "STATS") && n == 1 && resp_worker(g) != NULL) {
        g->services->memory_stats(g->services->node, out);
    } else if (!usage_is_meant(a, n)) {
        resp_bad_subcommand(out, "MEMORY", a[0]);
    } else if (usage_check(a, n, out)) {
        struct kv_request request = {
            .op = KV_OP_KVUSAGE, .args = a + 1, .arg_count = 1, .keyspace = resp_conn(g)->keyspace};
        return resp_submit(g, kv_op_info(KV_OP_KVUSAGE), &request) == KV_OK ? RESP_LATER : RESP_WAITS;
    }
    return RESP_RAN;
}
