/* Every command of the tables, by every path that can carry it, for every right and with a spent rate limit. Arguments
 * come from the simulator's grammar. The checks:
 * (1) a command is refused exactly if its user lacks the right, or it is a data command and the limit is spent;
 * (2) a refused command adds no entry to any log, reaches no subscriber and counts against no limit;
 * (3) a data command that is served counts once. */
#include "tests/unit/sim/access/paths.h"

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
             {{"ACL", "WHOAMI"}, {OF_NOBODY, RIGHT_NONE}},
             {{"ACL", "LIST"}, {OF_ALL, RIGHT_ADMIN}},
             {{"ACL", "SETUSER", "eve", "on"}, {OF_ALL, RIGHT_ADMIN}},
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
    ck_assert(popper.is_closed && subscriber.is_closed);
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
