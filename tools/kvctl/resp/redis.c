#include "tools/kvctl/resp/redis.h"

#include <inttypes.h>
#include <stdlib.h>
#include <strings.h>

#include "client/kv_txn.h"
#include "client/wire/resp.h"
#include "tools/kvctl/data/quorum.h"
#include "tools/kvctl/data/txn.h"
#include "tools/kvctl/resp/reply.h"

enum { SHOWN_ELEMENTS_MAX = 1000 };

static bool has_word(const struct redis_call *c, uint32_t from, const char *word)
{
    for (uint32_t i = from; i < c->arg_count; i++)
        if (strcasecmp((const char *)c->args[i].data, word) == 0) return true;
    return false;
}

/* A null mostly means that there was nothing. From a script, or as the old value of a write, it is no failure. */
static int null_exit(struct kvctl *k, const struct redis_call *c)
{
    enum kv_op op = c->command.op;
    if (op == KV_OP_SET && !has_word(c, 2, "GET")) {
        kvctl_say(k, "the condition does not hold (applied: no)");
        return EXIT_CONDITION;
    }
    if (kv_op_is_script(op) || (kv_op_writes(op) && !kv_op_has(op, KV_CMD_ELEMENTS | KV_CMD_LOOKUP))) return EXIT_OK;
    kvctl_say(k, "not found");
    return EXIT_NOT_FOUND;
}

/* A write that may be sent again needs a key for its dedup record. A script that declares none runs in a transaction
 * behind a read of one, which leaves its KEYS empty. */
static int keyless_script_run(struct kvctl *k, const struct args *a, const struct redis_call *c)
{
    struct kv_slice anchor = kv_str("kvctl:script");
    struct kv_txn_command steps[] = {{KV_OP_EXISTS, &anchor, 1}, {c->command.op, c->args, c->arg_count}};
    struct kv_txn_body body = {.commands = steps, .command_count = 2};
    struct kv_buf bytes = {0};
    struct kv_result r = {.err = KV_NO_MEMORY, .text = "out of memory"};
    if (!txn_key_parse(k, a, &body.idempotency_key)) return EXIT_USAGE;
    (void)kv_set_idempotency_key(k->kv, kv_str("")); /* the body carries it */
    kv_txn_encode(&body, &bytes);
    if (!bytes.failed) (void)kv_command(k->kv, KV_OP_TXN, (struct kv_slice[]){anchor, kv_buf_slice(&bytes)}, 2, &r);
    kv_buf_free(&bytes);
    if (r.err != KV_OK) return kvctl_fail(k, &r);
    struct resp_value v = {0};
    for (int i = 0; i < 2; i++) (void)resp_next(&r.value, SIZE_MAX, &v); /* the array, and the reply to EXISTS */
    struct kv_slice reply = r.value;
    if (resp_next(&r.value, SIZE_MAX, &v) != KV_OK || v.type != RESP_ERROR) return reply_print(k, reply);
    kvctl_say(k, "%.*s", (int)v.text.size, (const char *)v.text.data);
    return v.text.size > 9 && memcmp(v.text.data, "WRONGTYPE", 9) == 0 ? EXIT_CONDITION : EXIT_USAGE;
}

static int call_run(struct kvctl *k, const struct args *a, struct redis_call *c)
{
    const struct redis_name *n = &c->command;
    int code;
    if (n->unsupported != NULL) return kvctl_usage(k, "kvd does not support %s", n->unsupported);
    if ((int64_t)c->arg_count < n->arity_min)
        return kvctl_usage(k, "wrong number of arguments: it takes at least %d, not %u", n->arity_min, c->arg_count);
    if (n->arity_max >= 0 && (int64_t)c->arg_count > n->arity_max)
        return kvctl_usage(k, "wrong number of arguments: it takes at most %d, not %u", n->arity_max, c->arg_count);
    bool blocks = kv_op_has(n->op, KV_CMD_BLOCKS);
    if (args_get(a, "idempotency-key") != NULL && (!kv_op_writes(n->op) || blocks || redis_multi_is_open(k)))
        return kvctl_usage(k, "--idempotency-key is for a single write that does not block; next: kvctl txn --help");
    if (redis_multi_run(k, a, c, &code)) return code;
    bool lacks_key =
        kv_op_has(n->op, KV_CMD_SUBCOMMANDS) && kv_op_route(n->op) == KV_CMD_ROUTE_KEYS && c->arg_count < 2;
    if (lacks_key && !has_word(c, 0, "HELP")) return kvctl_usage(k, "takes a subcommand and a key");
    if (n->op == KV_OP_NONE || lacks_key) return redis_gateway_run(k, a, c);
    code = quorum_open(k, a);
    if (code != EXIT_OK) return code;
    if (blocks) return redis_blocking_run(k, c);
    if (kv_op_is_script(n->op) && kv_op_writes(n->op) && kv_slice_eq(c->args[1], kv_str("0")))
        return keyless_script_run(k, a, c);
    struct kv_result r;
    if (kv_command(k->kv, n->op, c->args, c->arg_count, &r) != KV_OK) return kvctl_fail(k, &r);
    code = reply_print(k, r.value);
    return code == EXIT_OK && reply_is_null(r.value) ? null_exit(k, c) : code;
}

int redis_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    struct redis_call c = {.arg_count = count - 1};
    if (!redis_name_find(words[0], &c.command))
        return kvctl_usage(k, "unknown command %.100s; the manual's reference/redis-commands.md lists them", words[0]);
    k->command = c.command.name;
    c.args = calloc(count, sizeof *c.args);
    if (c.args == NULL) {
        kvctl_say(k, "out of memory");
        return EXIT_INTERNAL;
    }
    for (uint32_t i = 1; i < count; i++) c.args[i - 1] = kv_str(words[i]);
    int code = call_run(k, a, &c);
    free(c.args);
    return code;
}

/* ---- get of a collection ---- */

static const struct collection {
    const char *type;
    enum kv_op count, read;
    const char *args[3]; /* of `read`, behind the key */
} collections[] = {
    {"hash", KV_OP_HLEN, KV_OP_HGETALL, {NULL}},      {"set", KV_OP_SCARD, KV_OP_SMEMBERS, {NULL}},
    {"list", KV_OP_LLEN, KV_OP_LRANGE, {"0", "-1"}},  {"zset", KV_OP_ZCARD, KV_OP_ZRANGE, {"0", "-1", "WITHSCORES"}},
    {"stream", KV_OP_XLEN, KV_OP_XRANGE, {"-", "+"}},
};

static bool ask(struct kvctl *k, enum kv_op op, struct kv_slice key, struct resp_value *out)
{
    struct kv_result r;
    return kv_command(k->kv, op, &key, 1, &r) == KV_OK && resp_next(&r.value, SIZE_MAX, out) == KV_OK;
}

/* Scripts rely on `get` printing a string or failing, so only a terminal gets the elements. */
int redis_get_collection(struct kvctl *k, struct kv_slice key, bool may_show, const struct kv_result *refusal)
{
    struct resp_value v;
    const struct collection *c = NULL;
    if (!ask(k, KV_OP_TYPE, key, &v)) return kvctl_fail(k, refusal);
    for (size_t i = 0; i < sizeof collections / sizeof collections[0]; i++)
        if (kv_slice_eq(v.text, kv_str(collections[i].type))) c = &collections[i];
    if (c == NULL || !ask(k, c->count, key, &v)) return kvctl_fail(k, refusal);
    struct kv_slice args[4] = {key};
    uint32_t count = 1;
    char rest[32] = "";
    for (; count < 4 && c->args[count - 1] != NULL; count++) {
        args[count] = kv_str(c->args[count - 1]);
        (void)snprintf(rest + strlen(rest), sizeof rest - strlen(rest), " %s", c->args[count - 1]);
    }
    if (may_show && k->is_terminal && v.number <= SHOWN_ELEMENTS_MAX) {
        struct kv_result r;
        if (kv_command(k->kv, c->read, args, count, &r) != KV_OK) return kvctl_fail(k, &r);
        if (!k->quiet) fprintf(stderr, "(%s)\n", c->type);
        return reply_print(k, r.value);
    }
    struct kv_buf word = {0};
    kvctl_quote(&word, key);
    kvctl_say(k, "WRONGTYPE: the key holds a %s of %" PRId64 " element%s; next: kvctl %s%s%s%s %.*s%s", c->type,
              v.number, v.number == 1 ? "" : "s", k->keyspace[0] != 0 ? "--keyspace " : "", k->keyspace,
              k->keyspace[0] != 0 ? " " : "", kv_op_info(c->read)->name, (int)word.size, (const char *)word.data, rest);
    kv_buf_free(&word);
    return EXIT_CONDITION;
}
