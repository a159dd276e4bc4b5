#include "client/wire/resp.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/data/txn_syntax.h"
#include "tools/kvctl/resp/redis.h"
#include "tools/kvctl/resp/reply.h"

/* MULTI at the prompt. The queue is kept here, and EXEC sends it as one transaction. As in Redis, a command that fails
 * at EXEC does not undo the others. */

void redis_multi_reset(struct redis_multi *m)
{
    kv_buf_free(&m->conditions);
    kv_buf_free(&m->commands);
    kv_arena_free(&m->memory);
    *m = (struct redis_multi){0};
}

static struct kv_txn_body body_of(const struct redis_multi *m)
{
    return (struct kv_txn_body){.conditions = (const void *)m->conditions.data,
                                .condition_count = (uint32_t)(m->conditions.size / sizeof(struct kv_txn_condition)),
                                .commands = (const void *)m->commands.data,
                                .command_count = (uint32_t)(m->commands.size / sizeof(struct kv_txn_command))};
}

/* A copy that outlives the line. NULL: said why. */
static struct kv_slice *keep_args(struct kvctl *k, const struct redis_call *c)
{
    struct redis_multi *m = k->multi;
    struct kv_txn_body body = body_of(m);
    m->memory.size_max = 4 * (size_t)KV_TXN_BYTES_MAX;
    struct kv_slice *args = kv_arena_alloc(&m->memory, (c->arg_count + 1) * sizeof *args);
    for (uint32_t i = 0; args != NULL && i < c->arg_count; i++) {
        args[i] = kv_arena_copy(&m->memory, c->args[i]);
        if (args[i].size != c->args[i].size || (args[i].size > 0 && args[i].data == NULL)) args = NULL;
    }
    if (args != NULL && body.condition_count + body.command_count < KV_TXN_ITEMS_MAX) return args;
    kvctl_say(k, "a transaction has up to %d commands and %d MiB", KV_TXN_ITEMS_MAX, KV_TXN_BYTES_MAX >> 20);
    return NULL;
}

static int queue(struct kvctl *k, const struct redis_call *c)
{
    if (!txn_syntax_allows(c->command.op)) return kvctl_usage(k, "kvctl queues only commands on keys inside MULTI");
    struct kv_txn_command command = {c->command.op, keep_args(k, c), c->arg_count};
    if (command.args == NULL) return EXIT_USAGE;
    kv_buf_append(&k->multi->commands, &command, sizeof command);
    return reply_print(k, kv_str("+QUEUED\r\n"));
}

static int64_t next_number(struct kv_slice *in)
{
    struct resp_value v = {0};
    return resp_next(in, SIZE_MAX, &v) == KV_OK ? v.number : 0;
}

static int watch(struct kvctl *k, const struct args *a, const struct redis_call *c)
{
    struct kv_result r;
    struct kv_slice *keys = keep_args(k, c);
    int code = keys == NULL ? EXIT_USAGE : quorum_open(k, a);
    if (code == EXIT_OK && kv_command(k->kv, KV_OP_TXWATCH, keys, c->arg_count, &r) != KV_OK) code = kvctl_fail(k, &r);
    if (code != EXIT_OK) {
        k->multi->has_failed = true; /* a pasted EXEC must not run unguarded */
        return code;
    }
    (void)next_number(&r.value);
    for (uint32_t i = 0; i < c->arg_count; i++) {
        struct kv_txn_condition condition = {.key = keys[i], .test = (enum kv_txn_test)next_number(&r.value)};
        condition.version.epoch = (uint32_t)next_number(&r.value);
        condition.version.index = (uint64_t)next_number(&r.value);
        kv_buf_append(&k->multi->conditions, &condition, sizeof condition);
    }
    return reply_print(k, kv_str("+OK\r\n"));
}

static int print_results(struct kvctl *k, struct kv_slice results)
{
    int code = reply_print(k, results);
    for (struct resp_value v; code == EXIT_OK && resp_next(&results, SIZE_MAX, &v) == KV_OK;) {
        if (v.type != RESP_ERROR) continue;
        kvctl_say(k, "a command failed, and the others took effect; kvctl txn would undo them");
        code = EXIT_CONDITION;
    }
    return code;
}

static int exec(struct kvctl *k, const struct args *a)
{
    const struct redis_multi *m = k->multi;
    struct kv_txn_body body = body_of(m);
    if (m->has_failed || m->conditions.failed || m->commands.failed)
        return kvctl_usage(k, "EXECABORT: discarded because of an earlier error (applied: no)");
    if (body.condition_count + body.command_count == 0) return reply_print(k, kv_str("*0\r\n"));
    int code = quorum_open(k, a);
    if (code != EXIT_OK) return code;
    struct kv_buf bytes = {0};
    struct kv_result r;
    kv_txn_encode(&body, &bytes);
    struct kv_slice args[] = {kv_txn_first_key(&body), kv_buf_slice(&bytes)};
    if (bytes.failed || bytes.size > KV_TXN_BYTES_MAX) {
        code = kvctl_usage(k, "the transaction exceeds %d MiB (applied: no)", KV_TXN_BYTES_MAX >> 20);
    } else if (kv_command(k->kv, KV_OP_TXN, args, 2, &r) == KV_OK) {
        code = print_results(k, r.value);
    } else if (r.err == KV_CONDITION) {
        kvctl_say(k, "a watched key has changed (applied: no)");
        code = EXIT_CONDITION;
    } else {
        code = kvctl_fail(k, &r);
    }
    kv_buf_free(&bytes);
    return code;
}

enum step { STEP_MULTI, STEP_WATCH, STEP_UNWATCH, STEP_EXEC, STEP_DISCARD, STEP_QUEUE };

static int step_run(struct kvctl *k, const struct args *a, const struct redis_call *c, enum step step)
{
    struct redis_multi *m = k->multi;
    if (m == NULL) return kvctl_usage(k, "needs one session; next: kvctl without a command, or kvctl txn --help");
    if (step < STEP_EXEC && m->is_open) return kvctl_usage(k, "is not allowed inside MULTI");
    if (step >= STEP_EXEC && !m->is_open) return kvctl_usage(k, "there is no MULTI");
    bool forgets = step == STEP_UNWATCH || step == STEP_DISCARD;
    bool is_elsewhere = (m->is_open || m->conditions.size > 0) && strcmp(m->keyspace, k->keyspace) != 0;
    if (step == STEP_MULTI) m->is_open = true; /* even if refused, or the next lines would run one by one */
    if (is_elsewhere && !forgets) return kvctl_usage(k, "a transaction stays in the keyspace where it began");
    memcpy(m->keyspace, k->keyspace, sizeof m->keyspace);
    if (step == STEP_WATCH) return watch(k, a, c);
    if (step == STEP_QUEUE) return queue(k, c);
    int code = step == STEP_EXEC ? exec(k, a) : reply_print(k, kv_str("+OK\r\n"));
    if (step != STEP_MULTI) redis_multi_reset(m);
    return code;
}

bool redis_multi_run(struct kvctl *k, const struct args *a, const struct redis_call *c, int *code)
{
    static const char *const names[STEP_QUEUE] = {"MULTI", "WATCH", "UNWATCH", "EXEC", "DISCARD"};
    uint32_t step = 0;
    while (step < STEP_QUEUE && strcmp(names[step], c->command.name) != 0) step++;
    if (step == STEP_QUEUE && !redis_multi_is_open(k)) return false;
    *code = step_run(k, a, c, (enum step)step);
    return true;
}
