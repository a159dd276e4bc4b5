#include <ctype.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/exec_command.h"
#include "server/pubsub/pubsub.h"
#include "server/txn/script/script_impl.h"

/* The commands of the Redis gateway that a script may call. None of them names a key. */

/* False: the script must halt. */
typedef bool keyless_run(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply);

static bool run_ping(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    (void)r;
    if (n == 0) resp_put_status(reply, "PONG");
    else resp_put_bulk(reply, a[0]);
    return true;
}

static bool run_time(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    (void)a, (void)n;
    uint64_t now_ms = r->session->time_ms;
    char digits[21];
    r->session->has_read_time = true;
    resp_put_array(reply, 2);
    resp_put_bulk(reply, kv_slice(digits, kv_format_i64((int64_t)(now_ms / 1000), digits)));
    resp_put_bulk(reply, kv_slice(digits, kv_format_i64((int64_t)(now_ms % 1000 * 1000), digits)));
    return true;
}

static bool queue_message(struct script_run *r, bool is_sharded, const struct kv_slice *a, struct kv_buf *reply)
{
    if (r->is_read_only) {
        resp_put_error(reply, SCRIPT_READ_ONLY);
        return true;
    }
    struct kv_buf *queue = &r->session->runner.messages;
    struct pubsub_message m = {r->session->keyspace, is_sharded, a[0], .payload = a[1]};
    resp_put_integer(queue, m.is_sharded);
    resp_put_bulk(queue, m.channel);
    resp_put_bulk(queue, m.payload);
    const struct kv_slice *audience = r->session->audience;
    resp_put_integer(reply,
                     audience != NULL ? pubsub_audience_count(*audience, &m) : pubsub_receivers(r->scripts->w, &m));
    if (queue->failed || queue->size > server_limits.txn_reply_bytes) r->limit = "publishes more than 15 MiB";
    return r->limit == NULL;
}

static bool run_publish(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    (void)n;
    return queue_message(r, false, a, reply);
}

static bool run_spublish(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    (void)n;
    return queue_message(r, true, a, reply);
}

/* Until the other nodes have answered, the execution is moot, and goes on with this node's subscribers. */
static bool run_pubsub(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    struct pubsub_query q;
    uint32_t scope = script_client_has(r, true, RIGHT_READ) ? 0 : r->session->keyspace;
    if (!pubsub_query_parse(&q, scope, a, n, reply)) return true;
    struct kv_slice answer;
    if (!txn_execution_ask(r->execution, &(struct kv_txn_command){KV_OP_KVPUBSUB, q.args, q.arg_count}, &answer))
        r->limit = "asks PUBSUB too many different questions; next: name several channels in one NUMSUB";
    else if (answer.size > 0) kv_buf_append_slice(reply, answer);
    else pubsub_query_here(r->scripts->w, q.args, q.arg_count, reply);
    free(q.args);
    return r->limit == NULL;
}

static bool run_select(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    (void)n;
    const struct kv_keyspace *named = keyspaces_named(r->scripts->w, a[0]);
    uint64_t number;
    if (kv_parse_u64(a[0], &number))
        named = number < UINT32_MAX ? keyspaces_of_database(r->scripts->w, (uint32_t)number) : NULL;
    if (named != NULL && named->id == r->session->keyspace) resp_put_status(reply, "OK");
    else resp_put_error(reply, "ERR a script can select only the database that it runs in");
    return true;
}

static bool run_info(struct script_run *r, const struct kv_slice *a, uint32_t n, struct kv_buf *reply)
{
    struct scripts *s = r->scripts;
    struct kv_buf text = {0};
    if (n == 0) s->host->info(s->w, r->session->keyspace, "default", &text);
    for (uint32_t i = 0; i < n; i++) {
        char section[32] = "";
        for (size_t k = 0; k < a[i].size && k < sizeof section - 1; k++) section[k] = (char)tolower(a[i].data[k]);
        if (section[0] != '\0') s->host->info(s->w, r->session->keyspace, section, &text);
    }
    resp_put_verbatim(reply, &text);
    kv_buf_free(&text);
    return true;
}

bool script_run_keyless(struct script_run *r, const struct kv_slice *words, uint32_t count, struct kv_buf *reply)
{
    static const struct {
        const char *name;
        uint32_t arity_min, arity_max;
        keyless_run *run;
    } commands[] = {{"PUBLISH", 2, 2, run_publish}, {"SPUBLISH", 2, 2, run_spublish},
                    {"TIME", 0, 0, run_time},       {"PING", 0, 1, run_ping},
                    {"ECHO", 1, 1, run_ping},       {"PUBSUB", 1, UINT32_MAX, run_pubsub},
                    {"SELECT", 1, 1, run_select},   {"INFO", 0, 32, run_info}};
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        if (!exec_word(words[0], commands[i].name)) continue;
        if (count - 1 >= commands[i].arity_min && count - 1 <= commands[i].arity_max)
            return commands[i].run(r, words + 1, count - 1, reply);
        resp_put_error(reply, SCRIPT_WRONG_ARITY);
        return true;
    }
    struct script_need need;
    if (r->scripts->host->need_of(words, count, &need))
        resp_put_error(reply, "ERR This Redis command is not allowed from script");
    else resp_put_error(reply, "ERR Unknown Redis command called from script");
    return true;
}
