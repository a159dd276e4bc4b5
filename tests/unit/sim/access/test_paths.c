/* Every command of the tables, by every path that can carry it, for every right and with a spent rate limit. Arguments
 * come from the simulator's grammar. The checks:
 * (1) a command is refused exactly if its user lacks the right, or it is a data command and the limit is spent;
 * (2) a refused command adds no entry to any log, reaches no subscriber and counts against no limit;
 * (3) a data command that is served counts once. */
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

static enum outcome refusal_due(struct need need)
{
    enum access_right on_mine = user->on_mine > user->on_all ? user->on_mine : user->on_all;
    if (need.scope == OF_NOBODY || need.scope == OF_MONITORS) return SERVED; /* as it administers `other` */
    if ((need.scope == OF_ALL ? user->on_all : on_mine) < need.right) return DENIED;
    return need.scope == OF_DATA && user->is_spent ? THROTTLED : SERVED;
}

static uint32_t served, refused;

static void judge(const char *path, struct kv_slice name, struct need need, enum outcome got)
{
    static const char *const names[] = {"served", "failed", "denied", "throttled"};
    enum outcome due = refusal_due(need);
    char what[400];
    int shown = (int)(connection.in.size < 200 ? connection.in.size : 200);
    (void)snprintf(what, sizeof what, "%s, %s, %.*s: %s %.*s", user->name, path, (int)name.size,
                   (const char *)name.data, names[got], shown,
                   shown > 0 ? (const char *)kv_buf_slice(&connection.in).data : "");
    if (connection.is_open) socket_close(&connection);
    connection = (struct test_socket){0};
    for (uint64_t seen = effects_before, ms = 5; run_ms(ms), effects() != seen; ms = 30) seen = effects();
    uint32_t counted = (backlog_ms() + COUNTER_MS / 2 - backlog_before_ms) / COUNTER_MS;
    if (due == SERVED) {
        ck_assert_msg(got == SERVED || got == FAILED, "%s", what);
        ck_assert_msg(got == FAILED || need.scope != OF_DATA || counted == 1, "counted %u times: %s", counted, what);
        served += got == SERVED;
        return;
    }
    ck_assert_msg(got == due, "not %s: %s", names[due], what);
    ck_assert_msg(effects() == effects_before, "it had an effect: %s", what);
    ck_assert_msg(counted == 0, "it was counted: %s", what);
    refused++;
}

/* ---- paths ---- */

static enum outcome by_redis(const struct trial *t)
{
    redis_open(&connection, user->name, "mine");
    return redis_words(&connection, t->words, t->count);
}

static void queue(const struct trial *t, const char *keyspace, const char *first, const char *second)
{
    redis_open(&connection, user->name, keyspace);
    ck_assert_int_eq(redis_text(&connection, "MULTI"), SERVED);
    if (first != NULL) ck_assert_int_eq(redis_text(&connection, first), SERVED);
    if (second != NULL) ck_assert_int_eq(redis_text(&connection, second), SERVED);
    (void)redis_words(&connection, t->words, t->count);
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

/* A reader is admitted, so the script itself must refuse a write. */
static void try_read_only_script(const struct trial *t)
{
    struct trial script = in_script(t, KV_OP_EVAL_RO);
    struct need need = {OF_DATA, RIGHT_READ};
    for (const struct path *p = paths; p < paths + sizeof paths / sizeof paths[0]; p++) {
        if (p->send != by_redis && p->send != by_http) continue;
        mark();
        enum outcome got = p->send(&script);
        bool must_stop = t->need.right > RIGHT_READ && refusal_due(need) == SERVED;
        ck_assert_msg(!must_stop || got == DENIED, "%s runs in EVAL_RO", (const char *)t->words[0].data);
        judge("EVAL_RO", t->words[0], need, must_stop ? FAILED : got);
        ck_assert_msg(effects() == effects_before, "%s has an effect in EVAL_RO", (const char *)t->words[0].data);
    }
}

static void try_all_paths(const struct trial *t)
{
    uint32_t kind = t->op == KV_OP_NONE ? GATEWAY : kv_op_is_redis(t->op) ? REDIS : NATIVE;
    for (const struct path *p = paths; p < paths + sizeof paths / sizeof paths[0]; p++) {
        if ((p->kinds & kind) == 0 || (t->flags & p->flag) != p->flag) continue;
        struct need need = p->needs_write ? (struct need){OF_DATA, RIGHT_WRITE} : t->need;
        /* With made-up arguments, administration that is allowed could harm the cluster. */
        if (kind == NATIVE && need.right == RIGHT_ADMIN && refusal_due(need) == SERVED) continue;
        mark();
        judge(p->name, t->words[0], need, p->send(t));
    }
    if ((t->flags & KV_CMD_LUA) != 0) try_read_only_script(t);
}

/* ---- commands ---- */

static struct need need_of_row(const struct kv_op_row *row)
{
    switch ((enum kv_cmd_right)row->right) {
    case KV_CMD_RIGHT_READ:
    case KV_CMD_RIGHT_READ_BY_KEY: /* a row that writes under this right is a mistake */
        return (struct need){OF_DATA, row->kind == KV_OP_KIND_W ? RIGHT_WRITE : RIGHT_READ};
    case KV_CMD_RIGHT_WRITE:
    case KV_CMD_RIGHT_WRITE_BY_KEY: return (struct need){OF_DATA, RIGHT_WRITE};
    case KV_CMD_RIGHT_READ_ALL: return (struct need){OF_ALL, RIGHT_READ};
    case KV_CMD_RIGHT_READ_BY_NAME:
    case KV_CMD_RIGHT_READ_BY_ID: return (struct need){OF_MINE, RIGHT_READ};
    case KV_CMD_RIGHT_ADMIN_BY_NAME:
    case KV_CMD_RIGHT_ADMIN_BY_KEY:
    case KV_CMD_RIGHT_ADMIN_BY_ID: return (struct need){OF_MINE, RIGHT_ADMIN};
    case KV_CMD_RIGHT_WRITE_ALL: return (struct need){OF_ALL, RIGHT_WRITE};
    case KV_CMD_RIGHT_ADMIN:
    case KV_CMD_RIGHT_NODE: return (struct need){OF_ALL, RIGHT_ADMIN};
    case KV_CMD_RIGHT_MONITOR: return (struct need){OF_MONITORS, RIGHT_NONE};
    case KV_CMD_RIGHT_JOB:
    case KV_CMD_RIGHT_USER:
    case KV_CMD_RIGHT_NONE: break;
    }
    ck_assert_int_ne(row->kind, KV_OP_KIND_W);
    return (struct need){OF_NOBODY, RIGHT_NONE};
}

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

/* Each argument names `mine` in the way that the right of the operation looks for. */
static void arguments_from_row(struct trial *t)
{
    static struct kv_key key;
    static char id[21];
    enum kv_cmd_right right = kv_op_right(t->op);
    struct kv_slice word = kv_slice(id, kv_format_i64(mine, id));
    kv_key_slot_start(mine, 0, &key);
    if (right == KV_CMD_RIGHT_ADMIN_BY_NAME || right == KV_CMD_RIGHT_READ_BY_NAME) word = kv_str("mine");
    if (right == KV_CMD_RIGHT_READ_BY_KEY || right == KV_CMD_RIGHT_WRITE_BY_KEY || right == KV_CMD_RIGHT_ADMIN_BY_KEY)
        word = kv_key_slice(&key);
    const struct kv_op_info *info = kv_op_info(t->op);
    bool has_options = right == KV_CMD_RIGHT_READ_BY_ID || right == KV_CMD_RIGHT_WRITE_BY_KEY;
    while (t->count <= (uint32_t)(has_options ? info->arity_max : info->arity_min)) t->words[t->count++] = word;
    if (t->op == KV_OP_KVCOUNT) t->words[t->count - 1] = kv_str(""); /* An empty range is a probe, which is free. */
}

static void try_operations(void)
{
    static struct grammar_command generated;
    for (enum kv_op op = 1; op <= KV_OP_CODE_MAX; op++) {
        if (kv_op_info(op) == NULL) continue;
        struct trial t = {op, kv_op_row(op)->flags, need_of_row(kv_op_row(op)), {kv_str(kv_op_info(op)->name)}, 1};
        if (op == KV_OP_KEYWAIT) continue; /* its handler refuses every client that is admitted */
        if (kv_op_has(op, KV_CMD_NODES)) t.need = (struct need){OF_ALL, RIGHT_ADMIN};
        if (op == KV_OP_FUNCTION) t.need = (struct need){OF_ALL, RIGHT_WRITE}; /* the grammar begins with LOAD */
        if (!arguments_from_grammar(&t, &generated)) arguments_from_row(&t);
        try_all_paths(&t);
    }
    kv_buf_free(&generated.bytes);
}

/* Forms that need more or less than their row says, or that are nonsense with zeros as arguments. */
static const struct {
    const char *words[4];
    struct need need;
} forms[] = {{{"PUBSUB", "CHANNELS"}, {OF_DATA, RIGHT_READ}},
             {{"PUBSUB", "NUMSUB", "0"}, {OF_DATA, RIGHT_READ}},
             {{"WATCH", "a"}, {OF_DATA, RIGHT_READ}},
             {{"MEMORY", "USAGE", "a"}, {OF_DATA, RIGHT_READ}},
             {{"CLIENT", "LIST"}, {OF_NOBODY, RIGHT_NONE}},
             {{"CLIENT", "UNBLOCK", "0"}, {OF_ALL, RIGHT_ADMIN}},
             {{"CLIENT", "ID"}, {OF_NOBODY, RIGHT_NONE}},
             {{"CONFIG", "SET", "log.level", "info"}, {OF_ALL, RIGHT_ADMIN}},
             {{"CONFIG", "GET", "log.level"}, {OF_NOBODY, RIGHT_NONE}},
             {{"LATENCY", "LATEST"}, {OF_ALL, RIGHT_READ}},
             {{"LATENCY", "RESET"}, {OF_ALL, RIGHT_ADMIN}},
             {{"SLOWLOG", "GET"}, {OF_ALL, RIGHT_READ}},
             {{"SLOWLOG", "RESET"}, {OF_ALL, RIGHT_ADMIN}}};

static void try_gateway_command(const struct resp_command *c)
{
    struct trial t = {KV_OP_NONE, c->row.flags, need_of_row(&c->row), {kv_str(c->name)}, 1};
    while (t.count <= (uint32_t)c->arity_min) t.words[t.count++] = kv_str("0");
    bool has_forms = false;
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        if (strcmp(forms[i].words[0], c->name) != 0) continue;
        has_forms = true;
        t.need = forms[i].need;
        for (t.count = 0; t.count < 4 && forms[i].words[t.count] != NULL; t.count++)
            t.words[t.count] = kv_str(forms[i].words[t.count]);
        try_all_paths(&t);
    }
    if (!has_forms && c->row.right != KV_CMD_RIGHT_NONE) try_all_paths(&t); /* those log in and out */
}

static const struct {
    const char *request, *body, *message; /* the last for a WebSocket; NULL: not offered there */
    struct need need;
} routes[] = {{"PUT /v1/kv/mine/n", "1", "\"op\":\"put\",\"key\":\"n\",\"value\":\"1\"", {OF_DATA, RIGHT_WRITE}},
              {"POST /v1/kv/mine/n?incr=1", "", "\"op\":\"incr\",\"key\":\"n\",\"incr\":1", {OF_DATA, RIGHT_WRITE}},
              {"GET /v1/kv/mine/n", "", "\"op\":\"get\",\"key\":\"n\"", {OF_DATA, RIGHT_READ}},
              {"DELETE /v1/kv/mine/n", "", "\"op\":\"delete\",\"key\":\"n\"", {OF_DATA, RIGHT_WRITE}},
              {"GET /v1/kv/mine", "", "\"op\":\"scan\"", {OF_DATA, RIGHT_READ}},
              {"GET /v1/watch/mine", "", "\"op\":\"watch\"", {OF_DATA, RIGHT_READ}},
              {"GET /metrics", "", NULL, {OF_ALL, RIGHT_READ}},
              {"GET /v1/hot", "", NULL, {OF_ALL, RIGHT_READ}},
              {"GET /v1/status", "", NULL, {OF_MONITORS, RIGHT_NONE}}};

static void try_routes(void)
{
    for (size_t i = 0; i < sizeof routes / sizeof routes[0]; i++) {
        char message[128];
        struct kv_slice name = kv_str(routes[i].request);
        mark();
        judge("HTTP", name, routes[i].need,
              http_ask(&connection, user->name, routes[i].request, "", kv_str(routes[i].body)));
        if (routes[i].message == NULL) continue;
        (void)snprintf(message, sizeof message, "{\"id\":1,\"keyspace\":\"mine\",%s}", routes[i].message);
        mark();
        judge("WebSocket", name, routes[i].need, websocket_ask(&connection, user->name, kv_str(message)));
    }
}

START_TEST(every_command_by_every_path)
{
    begin(&tenants[_i]);
    try_routes();
    for (uint32_t i = 0; i < resp_command_count; i++) try_gateway_command(&resp_commands[i]);
    try_operations();
    ck_assert_uint_gt(served, user->on_mine >= RIGHT_WRITE && !user->is_spent ? 1000 : 50);
    ck_assert_uint_gt(refused, 50);
    end();
}
END_TEST

/* ---- commands that outlast their start ---- */

static void take_away(int how)
{
    if (how == 0) edit("revoke writer read mine");
    else edit("remove writer");
}

START_TEST(a_saga_stops_at_a_revoked_step_and_is_compensated)
{
    uint64_t id;
    begin(&tenants[WRITER]);
    ck_assert_int_eq(open_saga(&(struct trial){KV_OP_INCR, .words[1] = kv_str("n"), .count = 2}, &id), SERVED);
    ck_assert_uint_eq(ask_job("JOBSET", id, " pause").done, 0);
    take_away(_i);
    (void)ask_job("JOBSET", id, " resume");
    struct kv_job j = await_saga(id);
    ck_assert(j.state == KV_JOB_FAILED && j.done == 0);
    ck_assert_msg(strstr(saga_reason, _i == 0 ? "step b: user 'writer' lacks the right write" : "was removed") != NULL,
                  "%s", saga_reason);
    ck_assert_str_eq(ask(1, "EXISTS n"), ":0\r\n");
    defaults.keyspace = other;
    ck_assert_str_eq(ask(1, "INCR n"), ":1\r\n");
    end();
}
END_TEST

START_TEST(those_that_wait_get_nothing_after_a_revocation)
{
    struct test_socket popper, subscriber, watcher, root;
    begin(&tenants[WRITER]);
    redis_open(&popper, "writer", "mine");
    kv_buf_append_text(&popper.out, "BLPOP queue 0\r\n");
    socket_flush(&popper);
    redis_open(&subscriber, "writer", "mine");
    ck_assert_int_eq(redis_text(&subscriber, "SUBSCRIBE news"), SERVED);
    ck_assert_int_eq(http_ask(&watcher, "writer", "GET /v1/watch/mine", "", kv_str("")), SERVED);
    take_away(_i);
    redis_open(&root, "root", "mine");
    ck_assert_int_eq(redis_text(&root, "RPUSH queue secret"), SERVED);
    ck_assert_int_eq(redis_text(&root, "SET secret secret"), SERVED);
    ck_assert_int_eq(redis_text(&root, "PUBLISH news secret"), SERVED);
    run_ms(3000);
    ck_assert(socket_has(&listener, "secret"));
    ck_assert(!socket_has(&popper, "secret") && !socket_has(&subscriber, "secret") && !socket_has(&watcher, "secret"));
    ck_assert_str_eq(ask(1, "LLEN queue"), ":1\r\n");
    if (_i == 0) ck_assert_int_eq(redis_text(&subscriber, "UNSUBSCRIBE"), SERVED);
    struct test_socket *all[] = {&popper, &subscriber, &watcher, &root};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) socket_close(all[i]);
    end();
}
END_TEST

START_TEST(a_blocked_command_counts_once)
{
    static const char *const commands[][2] = {{"BLPOP queue 0\r\n", "RPUSH queue job"},
                                              {"XREAD BLOCK 0 STREAMS s t $ $\r\n", "XADD t * f job"}};
    begin(&tenants[WRITER]);
    edit("limit writer mine 1 86400000 1");
    redis_open(&connection, "writer", "mine");
    kv_buf_append_text(&connection.out, commands[_i][0]);
    socket_flush(&connection);
    run_ms(100);
    ask(1, commands[_i][1]);
    RUN_UNTIL(connection.in.size > 0)
    ck_assert(socket_has(&connection, "job"));
    ck_assert_int_eq(redis_text(&connection, "GET k"), THROTTLED);
    socket_close(&connection);
    end();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("paths");
    TCase *t = tcase_create("paths");
    tcase_set_timeout(t, 120);
    tcase_add_loop_test(t, every_command_by_every_path, 0, TENANTS);
    tcase_add_loop_test(t, a_saga_stops_at_a_revoked_step_and_is_compensated, 0, 2);
    tcase_add_loop_test(t, those_that_wait_get_nothing_after_a_revocation, 0, 2);
    tcase_add_loop_test(t, a_blocked_command_counts_once, 0, 2);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
