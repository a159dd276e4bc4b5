#ifndef UNIT_SIM_ACCESS_PATHS_H
#define UNIT_SIM_ACCESS_PATHS_H
/* A node with one user, and the paths by which that user can send a command. */
#include <inttypes.h>
#include <stdarg.h>

#include "client/wire/saga.h"
#include "server/protocol/http/http.h"
#include "server/protocol/resp/gate_resp.h"
#include "server/replica/group/group.h"
#include "tests/sim/commands/grammar.h"
#include "tests/unit/sim/access/clients.h"

/* Commands go to the keyspace `mine`. Every user also administers `other`, which must not help. */
static const struct tenant {
    const char *name;
    enum access_right on_mine, on_all;
    bool is_spent; /* its rate limit on `mine` */
} tenants[] = {{"stranger", RIGHT_NONE, RIGHT_NONE, false}, {"reader", RIGHT_READ, RIGHT_NONE, false},
               {"writer", RIGHT_WRITE, RIGHT_NONE, false},  {"owner", RIGHT_ADMIN, RIGHT_NONE, false},
               {"monitor", RIGHT_NONE, RIGHT_READ, false},  {"spender", RIGHT_WRITE, RIGHT_NONE, true}};
enum { TENANTS = sizeof tenants / sizeof tenants[0], WRITER = 2, WORDS_MAX = GRAMMAR_ARGS_MAX + 4 };
enum { COUNTER_MS = 10000 }; /* what a request adds to the backlog of its user's limit; no trial takes half as long */

struct need {
    enum { OF_NOBODY, OF_DATA, OF_MINE, OF_ALL, OF_MONITORS } scope; /* only OF_DATA is limited */
    enum access_right right;
};

struct trial {
    enum kv_op op; /* KV_OP_NONE: a command of the Redis gateway */
    uint64_t flags;
    struct need need;
    struct kv_slice words[WORDS_MAX]; /* its name first */
    uint32_t count;
};

static const struct tenant *user;
static struct access_caller caller;
static struct kv_client *native;
static struct test_socket connection, listener;
static struct http_server *http;
static uint32_t mine, other;
static char password[crypto_pwhash_STRBYTES];

/* ---- the cluster ---- */

__attribute__((format(printf, 1, 2))) static void edit(const char *format, ...)
{
    char command[400] = "ACCESSEDIT ";
    va_list list;
    va_start(list, format);
    (void)vsnprintf(command + strlen(command), sizeof command - strlen(command), format, list);
    va_end(list);
    const char *reply = ask(1, command);
    ck_assert_msg(last.err == KV_OK, "%s: %s", command, reply);
    run_ms(2);
}

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
    c->http_port = HTTP_PORT;
}

static uint32_t create(const char *name, uint32_t partitions)
{
    struct kv_keyspace k = {.name = kv_str(name), .kind = KV_KEY_HASH, .partitions = partitions, .feed_ms = 3600000};
    define_keyspace(KV_OP_KSCREATE, &k);
    return defaults.keyspace;
}

static void grant_rights(void)
{
    edit("grant %s admin other", user->name);
    if (user->on_mine != RIGHT_NONE) edit("grant %s %s mine", user->name, access_right_text(user->on_mine));
    if (user->on_all != RIGHT_NONE) edit("grant %s %s *", user->name, access_right_text(user->on_all));
}

static struct channel_identity identity;

static void begin(const struct tenant *t)
{
    char why[256], key[2 * CHANNEL_KEY_BYTES + 1];
    user = t;
    start((struct cluster_options){.nodes = 1, .tune = tune});
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
    other = create("other", 1);
    mine = create("mine", 3);
    ck_assert_int_eq(crypto_pwhash_str(password, "pw", 2, crypto_pwhash_OPSLIMIT_MIN, crypto_pwhash_MEMLIMIT_MIN), 0);
    channel_identity_make(&identity, (uint8_t[CHANNEL_KEY_BYTES]){1, 2, 3});
    sodium_bin2hex(key, sizeof key, identity.public_key, CHANNEL_KEY_BYTES);
    edit("add root %s - admin *", password);
    edit("add %s %s %s read mine", user->name, password, key);
    native = native_open(&identity, mine); /* it learns the map while it may see it */
    ck_assert_int_eq(native_ask(native, KV_OP_EXISTS, (struct kv_slice[]){kv_str("k")}, 1), SERVED);
    edit("revoke %s read mine", user->name);
    grant_rights();
    edit("limit %s * 1 %d 8000", user->name, COUNTER_MS); /* never reached: it is the counter */
    struct worker *w = cluster_worker(cluster, 1);
    ck_assert_msg(http_start(w, why, sizeof why) == KV_OK, "%s", why);
    http = w->http;
    ck_assert(access_key_caller(w, identity.public_key, &caller));
    redis_open(&listener, "root", "mine");
    ck_assert_int_eq(redis_text(&listener, "PSUBSCRIBE *"), SERVED);
    ck_assert_int_eq(redis_text(&listener, "SSUBSCRIBE 0"), SERVED);
    if (!user->is_spent) return;
    edit("limit %s mine 1 86400000 1", user->name);
    ck_assert_int_eq(native_ask(native, KV_OP_EXISTS, (struct kv_slice[]){kv_str("k")}, 1), SERVED);
}

static void end(void)
{
    socket_close(&listener);
    native_close(native);
    finish();
    http_destroy(http);
}

/* ---- judging ---- */

/* Grows with every log entry and every message that is published. */
static uint64_t effects(void)
{
    uint64_t sum = listener.in.size, id;
    void *group;
    for (uint32_t cursor = 0; kv_map_next(&cluster_worker(cluster, 1)->groups, &cursor, &id, &group);)
        sum += ((struct group *)group)->applied;
    return sum;
}

static uint32_t backlog_ms(void)
{
    struct access_quota quota;
    ck_assert(access_quota(cluster_worker(cluster, 1), &caller, other, &quota));
    return quota.reset_ms;
}

static uint64_t effects_before;
static uint32_t backlog_before_ms;

static void mark(void)
{
    effects_before = effects();
    backlog_before_ms = backlog_ms();
}

/* ---- paths ---- */

static enum outcome by_redis(const struct trial *t)
{
    redis_open(&connection, user->name, "mine");
    return redis_words(&connection, t->words, t->count);
}

static enum outcome queued; /* This is the reply to the last command that queue() has sent. */

static void queue(const struct trial *t, const char *keyspace, const char *first, const char *second)
{
    redis_open(&connection, user->name, keyspace);
    ck_assert_int_eq(redis_text(&connection, "MULTI"), SERVED);
    if (first != NULL) ck_assert_int_eq(redis_text(&connection, first), SERVED);
    if (second != NULL) ck_assert_int_eq(redis_text(&connection, second), SERVED);
    queued = redis_words(&connection, t->words, t->count);
}

static enum outcome by_multi(const struct trial *t)
{
    queue(t, "mine", NULL, NULL);
    return redis_text(&connection, "EXEC");
}

static enum outcome by_multi_select(const struct trial *t)
{
    queue(t, "other", "SELECT mine", NULL);
    ck_assert_int_eq(redis_text(&connection, "SELECT other"), SERVED);
    return redis_text(&connection, "EXEC");
}

/* What the user may do in `other` must not happen either, if the command is refused. */
static enum outcome by_multi_behind_a_write(const struct trial *t)
{
    queue(t, "other", t->op == KV_OP_NONE ? "INCR n" : "PUBLISH news 1", "SELECT mine");
    return redis_text(&connection, "EXEC");
}

static enum outcome by_multi_revoked(const struct trial *t)
{
    edit("grant %s admin *", user->name);
    queue(t, "mine", NULL, NULL);
    edit("revoke %s read *", user->name);
    grant_rights();
    mark();
    return redis_text(&connection, "EXEC");
}

static struct trial in_script(const struct trial *t, enum kv_op eval)
{
    struct trial script = {.op = eval, .count = t->count + 3};
    script.words[0] = kv_str(kv_op_info(eval)->name);
    script.words[1] = kv_str("return redis.call(unpack(ARGV))");
    script.words[2] = kv_str("0");
    memcpy(script.words + 3, t->words, t->count * sizeof *t->words);
    return script;
}

static enum outcome by_eval(const struct trial *t)
{
    struct trial script = in_script(t, KV_OP_EVAL);
    return by_redis(&script);
}

static enum outcome by_native(const struct trial *t)
{
    /* A new map would take `mine` from a client that may not read it, and it would send nothing more. */
    struct kv_client *kv = t->op == KV_OP_KVMAP ? native_open(&identity, KV_KEYSPACE_DEFAULT) : native;
    enum outcome got = native_ask(kv, t->op, t->words + 1, t->count - 1);
    if (kv != native) native_close(kv);
    return got;
}

static struct kv_slice encode(const struct trial *t, struct kv_buf *out)
{
    struct kv_txn_command command = {t->op, t->words + 1, t->count - 1};
    struct kv_txn_body body = {.commands = &command, .command_count = 1};
    kv_txn_encode(&body, out);
    return kv_txn_first_key(&body);
}

static enum outcome by_native_txn(const struct trial *t)
{
    struct kv_buf bytes = {0};
    struct kv_slice key = encode(t, &bytes);
    enum outcome got = native_ask(native, KV_OP_TXN, (struct kv_slice[]){key, kv_buf_slice(&bytes)}, 2);
    kv_buf_free(&bytes);
    return got;
}

static char saga_reason[KV_JOB_TEXT_BYTES_MAX + 1];

/* Only its numbers are valid; its reason is in saga_reason. */
static struct kv_job job_of(struct kv_slice bytes)
{
    struct kv_arena arena = {0};
    struct kv_job j;
    ck_assert_int_eq(kv_job_decode(bytes, &arena, &j), KV_OK);
    (void)snprintf(saga_reason, sizeof saga_reason, "%.*s", (int)j.reason.size,
                   j.reason.size > 0 ? (const char *)j.reason.data : "");
    kv_arena_free(&arena);
    return j;
}

static struct kv_job ask_job(const char *op, uint64_t id, const char *rest)
{
    char command[64];
    struct resp_value v;
    (void)snprintf(command, sizeof command, "%s %" PRIu64 "%s", op, id, rest);
    ask(1, command);
    struct kv_slice value = kv_buf_slice(&last.text);
    ck_assert_msg(last.err == KV_OK && resp_next(&value, SIZE_MAX, &v) == KV_OK, "%s", command);
    return job_of(v.text);
}

static struct kv_job await_saga(uint64_t id)
{
    struct kv_job j;
    RUN_UNTIL((j = ask_job("JOBSHOW", id, "")).state >= KV_JOB_DONE)
    return j;
}

/* Three steps: INCR n in `other`, undone by DECR; the command in `mine`; and the first again. */
static enum outcome open_saga(const struct trial *t, uint64_t *id)
{
    struct kv_buf up = {0}, down = {0}, action = {0}, steps = {0}, job = {0};
    (void)encode(&(struct trial){KV_OP_INCR, .words[1] = kv_str("n"), .count = 2}, &up);
    (void)encode(&(struct trial){KV_OP_DECR, .words[1] = kv_str("n"), .count = 2}, &down);
    (void)encode(t, &action);
    struct kv_saga saga = {.step_count = 3};
    saga.steps[0] = saga.steps[2] = (struct kv_saga_step){kv_str("a"), other, kv_buf_slice(&up), kv_buf_slice(&down)};
    saga.steps[1] = (struct kv_saga_step){kv_str("b"), mine, .action = kv_buf_slice(&action)};
    kv_saga_encode(&saga, &steps);
    /* It claims to be another user's, in vain. */
    kv_job_encode(&(struct kv_job){.kind = KV_JOB_SAGA, .saga = kv_buf_slice(&steps), .before = kv_str("root")}, &job);
    enum outcome got = native_ask(native, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("saga"), kv_buf_slice(&job)}, 2);
    if (got == SERVED) *id = job_of(kv_buf_slice(&last.text)).id;
    struct kv_buf *all[] = {&up, &down, &action, &steps, &job};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) kv_buf_free(all[i]);
    return got;
}

static enum outcome by_saga(const struct trial *t)
{
    uint64_t id;
    enum outcome got = open_saga(t, &id);
    if (got == SERVED) (void)await_saga(id);
    return got;
}

static enum outcome by_json(const struct trial *t, bool is_websocket)
{
    struct kv_buf json = {0};
    kv_buf_printf(&json, "{%s\"keyspace\":\"mine\",\"commands\":[[\"%s\"",
                  is_websocket ? "\"id\":1,\"op\":\"txn\"," : "", kv_op_info(t->op)->name);
    for (uint32_t i = 1; i < t->count; i++) {
        kv_buf_append_text(&json, ",{\"base64\":\"");
        kv_base64_encode(&json, t->words[i]);
        kv_buf_append_text(&json, "\"}");
    }
    kv_buf_append_text(&json, "]]}");
    enum outcome got = is_websocket ? websocket_ask(&connection, user->name, kv_buf_slice(&json))
                                    : http_ask(&connection, user->name, "POST /v1/txn", "", kv_buf_slice(&json));
    kv_buf_free(&json);
    return got;
}

static enum outcome by_http(const struct trial *t)
{
    return by_json(t, false);
}

static enum outcome by_websocket(const struct trial *t)
{
    return by_json(t, true);
}

enum { GATEWAY = 1, REDIS = 2, NATIVE = 4 }; /* kinds of commands */
static const struct path {
    const char *name;
    enum outcome (*send)(const struct trial *t);
    uint32_t kinds;
    uint64_t flag;    /* that the command must have */
    bool needs_write; /* whatever the command */
} paths[] = {{"Redis", by_redis, GATEWAY | REDIS, 0, false},
             {"MULTI", by_multi, GATEWAY | REDIS, KV_CMD_MULTI, false},
             {"MULTI with SELECT", by_multi_select, GATEWAY | REDIS, KV_CMD_MULTI, false},
             {"MULTI behind a write", by_multi_behind_a_write, GATEWAY | REDIS, KV_CMD_MULTI, false},
             {"MULTI before a revocation", by_multi_revoked, GATEWAY | REDIS, KV_CMD_MULTI, false},
             {"EVAL", by_eval, GATEWAY | REDIS, KV_CMD_LUA, true},
             {"native", by_native, REDIS | NATIVE, 0, false},
             {"native transaction", by_native_txn, REDIS | NATIVE, KV_CMD_MULTI, false},
             {"saga", by_saga, REDIS | NATIVE, KV_CMD_MULTI, true},
             {"HTTP", by_http, REDIS, KV_CMD_MULTI, false},
             {"WebSocket", by_websocket, REDIS, KV_CMD_MULTI, false}};

/* Valid until the next call. False: the grammar has no rule for it. */
static bool arguments_from_grammar(struct trial *t, struct grammar_command *c)
{
    static uint64_t random = 1;
    const struct grammar_rule *rule = grammar_rules;
    while (rule->op != KV_OP_NONE && rule->op != t->op) rule++;
    if (rule->op == KV_OP_NONE) return false;
    char form[256];
    const char *first = rule->forms + strspn(rule->forms, "?!");
    (void)snprintf(form, sizeof form, "%.*s", (int)strcspn(first, ";"), first);
    struct kv_slice keys[] = {kv_str("a"), kv_str("b"), kv_str("c")};
    struct grammar g = {.random = random++, .keys = keys, .key_count = 3, .is_repeatable = true};
    grammar_expand(&g, t->op, form, c);
    memcpy(t->words + 1, c->args, c->arg_count * sizeof *c->args);
    t->count = 1 + c->arg_count;
    return true;
}
#endif
