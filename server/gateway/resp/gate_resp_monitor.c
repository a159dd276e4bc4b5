#include "client/base/text.h"
#include "server/gateway/resp/gate_resp.h"
#include "server/gateway/traffic.h"

/* SLOWLOG and MEMORY. */

/* Arguments that were not kept are summed up in Redis' words. */
static void slowlog_put(const struct slowlog_entry *e, struct kv_buf *out)
{
    struct kv_buf text = {0};
    resp_put_array(out, 6);
    resp_put_integer(out, (int64_t)e->id);
    resp_put_integer(out, (int64_t)(e->wall_ms / 1000));
    resp_put_integer(out, (int64_t)(e->took_ns / 1000));
    resp_put_array(out, 1 + (e->arg_count < 2 ? e->arg_count : 2));
    resp_put_bulk(out, kv_str(kv_op_info(e->op)->name));
    if (e->arg_count > 0) {
        kv_buf_append(&text, e->key, e->key_size < sizeof e->key ? e->key_size : sizeof e->key);
        if (e->key_size > sizeof e->key) kv_buf_printf(&text, "... (%zu more bytes)", e->key_size - sizeof e->key);
        resp_put_bulk(out, kv_buf_slice(&text));
    }
    if (e->arg_count > 1) {
        kv_buf_clear(&text);
        kv_buf_printf(&text, "... (%u more arguments)", e->arg_count - 1);
        resp_put_bulk(out, kv_buf_slice(&text));
    }
    kv_buf_clear(&text);
    kv_buf_printf(&text, "%s:%u", e->peer.host, e->peer.port);
    resp_put_bulk(out, kv_buf_slice(&text));
    resp_put_bulk(out, kv_str(""));
    kv_buf_free(&text);
}

static void slowlog_get(const struct traffic *t, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    int64_t wanted = 10;
    uint64_t count = traffic_slowlog_length(t);
    if (n == 2 && (!kv_parse_i64(a[1], &wanted) || wanted < -1)) {
        resp_put_error(out, "ERR count should be greater than or equal to -1");
        return;
    }
    if (wanted >= 0 && (uint64_t)wanted < count) count = (uint64_t)wanted;
    resp_put_array(out, count);
    for (uint64_t i = 1; i <= count; i++) slowlog_put(&t->slowlog[(t->slow_count - i) % SLOWLOG_ENTRIES], out);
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
        slowlog_get(t, a, n, out);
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

enum resp_ran resp_run_memory(struct gate *g, const struct kv_slice *a, uint32_t n, struct kv_buf *out)
{
    static const char *const help[] = {"USAGE <key> [SAMPLES <count>]",
                                       "    The bytes that one replica stores for the key. SAMPLES is ignored.", NULL};
    int64_t samples;
    if (resp_word(a[0], "HELP") && n == 1) {
        resp_help(out, "MEMORY", help);
    } else if (!resp_word(a[0], "USAGE")) {
        resp_bad_subcommand(out, "MEMORY", a[0]);
    } else if (n == 1) {
        resp_bad_arity(out, "MEMORY", "USAGE");
    } else if (n != 2 && (n != 4 || !resp_word(a[2], "SAMPLES"))) {
        resp_put_error(out, "ERR syntax error");
    } else if (n == 2 || resp_integer(a[3], &samples, out)) {
        struct kv_request request = {
            .op = KV_OP_KVUSAGE, .args = a + 1, .arg_count = 1, .keyspace = resp_conn(g)->keyspace};
        return resp_submit(g, kv_op_info(KV_OP_KVUSAGE), &request) == KV_OK ? RESP_LATER : RESP_WAITS;
    }
    return RESP_RAN;
}
