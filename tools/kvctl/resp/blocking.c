#include <signal.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "tools/kvctl/resp/redis.h"
#include "tools/kvctl/resp/reply.h"

/* On the native port a blocking command tries once. Waiting is polling: by a read, where one can tell, so that an idle
 * wait writes nothing to the log. SIGINT takes effect between tries, so an element that was popped is printed. */
enum { PAUSE_MS_MIN = 5, PAUSE_MS_MAX = 200 };

static volatile sig_atomic_t is_interrupted;

static void interrupt(int number)
{
    (void)number;
    is_interrupted = 1;
}

static const char *arg(const struct redis_call *c, uint32_t i)
{
    return (const char *)c->args[i].data;
}

/* 0: for ever; negative: it does not wait. The node refuses a malformed timeout at the first try. */
static double timeout_seconds(const struct redis_call *c, const struct kv_keys *keys)
{
    if (kv_op_group(c->command.op) != KV_CMD_GROUP_STREAM)
        return strtod(arg(c, keys->first == 0 ? c->arg_count - 1 : 0), NULL);
    for (uint32_t at = 0; at + 1 < keys->first;) {
        if (strcasecmp(arg(c, at), "BLOCK") == 0) return strtod(arg(c, at + 1), NULL) / 1000;
        if (strcasecmp(arg(c, at), "GROUP") == 0) at += 3;
        else at += strcasecmp(arg(c, at), "NOACK") == 0 ? 1 : 2;
    }
    return -1;
}

/* Replaces each $ of XREAD by the stream's last id, so that later tries see what was added since. */
static enum kv_err pin_stream_ids(struct kvctl *k, struct redis_call *c, const struct kv_keys *keys,
                                  struct kv_arena *memory, struct kv_result *r)
{
    for (uint32_t i = 0; i < keys->count; i++) {
        struct kv_slice *id = &c->args[keys->first + keys->count + i];
        struct kv_slice args[] = {kv_keys_at(keys, i), kv_str("+"), kv_str("-"), kv_str("COUNT"), kv_str("1")};
        struct resp_value v = {0};
        if (!kv_slice_eq(*id, kv_str("$"))) continue;
        if (kv_command(k->kv, KV_OP_XREVRANGE, args, 5, r) != KV_OK) return r->err;
        while (v.type != RESP_BULK && resp_next(&r->value, SIZE_MAX, &v) == KV_OK) continue;
        *id = v.type == RESP_BULK ? kv_arena_copy(memory, v.text) : kv_str("0-0");
        if (id->data != NULL) continue;
        *r = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
        return r->err;
    }
    return KV_OK;
}

static bool may_have_element(struct kvctl *k, const struct redis_call *c, const struct kv_keys *keys)
{
    struct kv_result r;
    struct resp_value found;
    if (kv_op_group(c->command.op) == KV_CMD_GROUP_STREAM) return true;
    uint32_t count = kv_op_has(c->command.op, KV_CMD_MOVES) ? 1 : keys->count;
    if (kv_command(k->kv, KV_OP_EXISTS, c->args + keys->first, count, &r) != KV_OK) return true;
    return resp_next(&r.value, SIZE_MAX, &found) != KV_OK || found.number > 0;
}

static int poll_reply(struct kvctl *k, const struct redis_call *c, const struct kv_keys *keys, double seconds)
{
    struct env *env = kv_client_env(kv_client_of(k->kv));
    uint64_t start_ns = env_now_ns(env);
    struct kv_result r;
    for (uint32_t pause_ms = 0; !is_interrupted;) {
        if (pause_ms == 0 || may_have_element(k, c, keys)) {
            if (kv_command(k->kv, c->command.op, c->args, c->arg_count, &r) != KV_OK) return kvctl_fail(k, &r);
            if (!reply_is_null(r.value)) return reply_print(k, r.value);
        }
        if (seconds < 0 || (seconds > 0 && (double)(env_now_ns(env) - start_ns) / 1e9 >= seconds)) break;
        pause_ms = 2 * pause_ms + PAUSE_MS_MIN;
        if (pause_ms > PAUSE_MS_MAX) pause_ms = PAUSE_MS_MAX;
        usleep(pause_ms * 1000);
    }
    int code = reply_print(k, kv_str("_\r\n"));
    kvctl_say(k, "%s", is_interrupted ? "interrupted; nothing was taken" : "nothing arrived");
    return code == EXIT_OK ? EXIT_NOT_FOUND : code;
}

int redis_blocking_run(struct kvctl *k, struct redis_call *c)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(c->command.op), c->args, c->arg_count);
    double seconds = timeout_seconds(c, &keys);
    struct kv_arena memory = {0};
    struct kv_result r;
    struct sigaction handler = {.sa_handler = interrupt, .sa_flags = SA_RESTART | (int)SA_RESETHAND}, old;
    is_interrupted = 0;
    (void)sigaction(SIGINT, &handler, &old);
    bool is_ready = c->command.op != KV_OP_XREAD || pin_stream_ids(k, c, &keys, &memory, &r) == KV_OK;
    int code = is_ready ? poll_reply(k, c, &keys, seconds) : kvctl_fail(k, &r);
    (void)sigaction(SIGINT, &old, NULL);
    kv_arena_free(&memory);
    return code;
}
