/* No entrance gets around a user's rules. tests/e2e/acl.py compares ACL DRYRUN with Valkey, and here every path must
 * agree with ACL DRYRUN. The other tests take the entrances that are no Redis commands, one by one. */
#include "server/pubsub/pubsub.h"
#include "tests/unit/sim/access/paths.h"

static const struct tenant ruled = {"ruled", RIGHT_ADMIN, RIGHT_ADMIN, false}; /* Only its rules limit it. */
static struct test_socket root;

static void as_root(const char *command)
{
    enum outcome got = redis_text(&root, command);
    ck_assert_msg(got == SERVED, "%s: %.*s", command, (int)root.in.size, kv_buf_slice(&root.in).data);
}

/* The helpers for Redis connections need SELECT, and those for paths need MULTI and EVAL. */
static void set_rules(const char *rules)
{
    char command[512];
    (void)snprintf(
        command, sizeof command,
        "ACL SETUSER ruled clearselectors resetkeys resetchannels alldbs -@all %s (+select +multi +exec +eval)", rules);
    as_root(command);
}

static void begin_with(const char *rules)
{
    begin(&ruled);
    redis_open(&root, "root", "mine");
    set_rules(rules);
}

static void close_connection()
{
    if (connection.is_open) socket_close(&connection);
    connection = (struct test_socket){};
}

static void end_all()
{
    close_connection();
    socket_close(&root);
    end();
}

static enum outcome redis(const char *command)
{
    close_connection();
    redis_open(&connection, "ruled", "mine");
    return redis_text(&connection, command);
}

/* A refused request must also have no effect. */
#define EXPECT(is_allowed, call)                                                                                       \
    do {                                                                                                               \
        run_ms(30);                                                                                                    \
        mark();                                                                                                        \
        enum outcome got_ = (call);                                                                                    \
        ck_assert_msg((got_ == DENIED) != (is_allowed), "%s gives outcome %d", #call, got_);                           \
        ck_assert((is_allowed) || effects() == effects_before);                                                        \
    } while (0)
#define CALL(op, ...) native_words(KV_OP_##op, (const char *[]){__VA_ARGS__ __VA_OPT__(, ) nullptr})

static enum outcome native_words(enum kv_op op, const char *const *words)
{
    struct kv_slice args[8];
    uint32_t count = 0;
    for (; words[count] != nullptr; count++) args[count] = kv_str(words[count]);
    return native_ask(native, op, args, count);
}

static enum outcome web(const char *request, const char *headers, const char *body)
{
    close_connection();
    return http_ask(&connection, "ruled", request, headers, kv_str(body));
}

static enum outcome websocket(const char *members)
{
    char message[200];
    close_connection();
    (void)snprintf(message, sizeof message, "{\"id\":1,\"keyspace\":\"mine\",%s}", members);
    return websocket_ask(&connection, "ruled", kv_str(message));
}

/* ---- Redis commands ---- */

static bool dry_run_allows(const struct trial *t)
{
    struct kv_slice words[WORDS_MAX + 3] = {kv_str("ACL"), kv_str("DRYRUN"), kv_str("ruled")};
    memcpy(words + 3, t->words, t->count * sizeof *words);
    ck_assert_int_eq(redis_words(&root, words, t->count + 3), SERVED);
    return socket_has(&root, "+OK");
}

START_TEST(every_path_agrees_with_the_dry_run)
{
    static const char *const rule_sets[] = {"+@all -@dangerous -@hash -xinfo|stream ~a %R~b %W~c",
                                            "+@read +@string ~[ab] (+@write -@list %W~*) (+@scripting ~c)"};
    static struct grammar_command generated;
    uint32_t counts[2] = {};
    begin_with(rule_sets[_i]);
    for (enum kv_op op = 1; op <= KV_OP_CODE_MAX; op++) {
        struct trial t = {op, kv_op_row(op)->flags, .count = 1};
        if (!kv_op_is_redis(op) || kv_op_has(op, KV_CMD_PATTERNS) || !arguments_from_grammar(&t, &generated)) continue;
        t.words[0] = kv_str(kv_op_info(op)->name);
        bool is_allowed = dry_run_allows(&t);
        for (const struct path *p = paths; p < paths + sizeof paths / sizeof paths[0]; p++) {
            bool is_about_rights = p->send == by_multi_revoked || p->send == by_multi_behind_a_write;
            if (is_about_rights || (t.flags & p->flag) != p->flag) continue;
            /* The saga's other steps increment `n`, which these rules forbid. */
            if (p->send == by_saga) as_root("ACL SETUSER ruled (+incr +decr ~n)");
            run_ms(10);
            mark();
            queued = SERVED;
            enum outcome got = p->send(&t);
            bool is_denied = got == DENIED || queued == DENIED;
            ck_assert_msg(is_denied != is_allowed, "%s by %s: %d", kv_op_info(op)->name, p->name, got);
            ck_assert_msg(is_allowed || p->send == by_eval || effects() == effects_before, "%s by %s has an effect",
                          kv_op_info(op)->name, p->name);
            if (p->send == by_saga) set_rules(rule_sets[_i]);
            close_connection();
            counts[is_allowed]++;
        }
    }
    ck_assert(counts[0] > 300 && counts[1] > 300);
    kv_buf_free(&generated.bytes);
    end_all();
}
END_TEST

START_TEST(exec_follows_the_rules_of_its_own_time)
{
    static const char *const commands[] = {"SET app:1 v", "PUBLISH news v", "MEMORY USAGE app:1"};
    begin_with("+@all ~app:* &news");
    ck_assert_int_eq(redis("MULTI"), SERVED);
    ck_assert_int_eq(redis_text(&connection, "SET app:kept v"), SERVED);
    ck_assert_int_eq(redis_text(&connection, commands[_i]), SERVED);
    set_rules("+@all ~app:kept");
    EXPECT(false, redis_text(&connection, "EXEC"));
    end_all();
}
END_TEST

START_TEST(scripts_and_functions_reach_only_what_the_rules_allow)
{
    begin_with("+@all -del ~app:* &news");
    as_root("SET secret 1");
    as_root("FUNCTION LOAD \"#!lua name=l\\nredis.register_function('f', function(k, a) return redis.call(unpack(a)) "
            "end)\"");
    static const char *const calls[] = {"FCALL f 0", "EVAL \"return redis.call(unpack(ARGV))\" 0"};
    static const struct {
        const char *words;
        bool is_allowed;
    } cases[] = {{"SET app:1 v", true},       {"GET secret", false},
                 {"DEL app:1", false},        {"PUBLISH news m", true},
                 {"PUBLISH jobs m", false},   {"MEMORY USAGE secret", false},
                 {"SORT app:l", true},        {"SORT app:l GET secre*", false},
                 {"COPY secret app:2", false}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0] * 2; i++) {
        char command[128];
        (void)snprintf(command, sizeof command, "%s %s", calls[i % 2], cases[i / 2].words);
        ck_assert_msg(redis(command) == (cases[i / 2].is_allowed ? SERVED : DENIED), "%s", command);
    }
    /* A script is also checked when another protocol or a saga carries it. */
    struct trial get = {KV_OP_GET, .words = {kv_str("GET"), kv_str("secret")}, .count = 2},
                 script = in_script(&get, KV_OP_EVAL);
    ck_assert_int_eq(by_native(&script), FAILED);
    close_connection();
    (void)by_http(&script);
    RUN_UNTIL(socket_has(&connection, "ACL failure"))
    set_rules("+@all ~n");
    ck_assert_int_eq(by_saga(&script), SERVED);
    ck_assert_msg(strstr(saga_reason, "ACL failure") != nullptr, "%s", saga_reason);
    end_all();
}
END_TEST

START_TEST(the_patterns_of_sort_need_all_keys)
{
    begin_with("+@all ~app:*");
    EXPECT(true, redis("SORT_RO app:l BY nosort LIMIT 0 1"));
    EXPECT(false, redis("SORT app:l BY app:*"));
    EXPECT(false, redis("SORT app:l STORE other"));
    EXPECT(false, CALL(SORT_RO, "app:l", "GET", "*"));
    set_rules("+@all ~app:* %R~*");
    EXPECT(true, redis("SORT app:l BY w* GET o* STORE app:m"));
    end_all();
}
END_TEST

START_TEST(a_blocked_client_that_loses_its_key_is_closed)
{
    static const char *const commands[][2] = {{"BLPOP app:q 0\r\n", "RPUSH app:q job"},
                                              {"XREAD BLOCK 0 STREAMS app:s $\r\n", "XADD app:s * f job"}};
    begin_with("+blpop +xread ~app:*"); /* It need not be allowed what the node runs to serve these. */
    for (int round = 0; round < 2; round++) {
        redis_open(&connection, "ruled", "mine");
        kv_buf_append_text(&connection.out, commands[_i][0]);
        socket_flush(&connection);
        run_ms(100);
        set_rules(round == 0 ? "+blpop +xread ~app:* ~more" : "+blpop +xread ~other");
        as_root(commands[_i][1]);
        RUN_UNTIL(connection.in.size > 0 || connection.is_closed)
        ck_assert(socket_has(&connection, "job") == (round == 0) && connection.is_closed == (round == 1));
        close_connection();
    }
    if (_i == 0) ck_assert_str_eq(ask(1, "LLEN app:q"), ":1\r\n");
    end_all();
}
END_TEST

START_TEST(a_subscriber_that_loses_its_right_is_closed)
{
    static const char *const commands[] = {"SUBSCRIBE news.eu", "PSUBSCRIBE news.*", "SSUBSCRIBE news.eu"};
    begin_with("+@pubsub &news.*");
    EXPECT(false, redis("PSUBSCRIBE *"));
    EXPECT(false, redis("SUBSCRIBE news.eu __keyevent@0__:set"));
    ck_assert_int_eq(redis(commands[_i % 3]), SERVED);
    set_rules("&news.* &more"); /* As in Redis, losing the command ends no subscription. */
    run_ms(50);
    ck_assert(!connection.is_closed);
    if (_i < 3) set_rules("+@pubsub &news.us");
    else edit("revoke ruled read *");
    RUN_UNTIL(connection.is_closed)
    end_all();
}
END_TEST

/* The right is back before the node's next tick. */
START_TEST(a_subscriber_that_has_missed_a_message_is_closed)
{
    begin_with("+@pubsub &news");
    ck_assert_int_eq(redis("SUBSCRIBE news"), SERVED);
    struct worker *w = cluster_worker(cluster, 1);
    ask(1, "ACCESSEDIT revoke ruled read *");
    ck_assert(!access_allows(w, &caller, mine, RIGHT_READ));
    (void)pubsub_deliver(w, &(struct pubsub_message){mine, false, kv_str("news"), .payload = kv_str("missed")});
    ask(1, "ACCESSEDIT grant ruled read *");
    RUN_UNTIL(connection.is_closed)
    ck_assert(!socket_has(&connection, "missed"));
    end_all();
}
END_TEST

START_TEST(notifications_follow_the_channel_patterns)
{
    begin_with("+@pubsub &__keyspace@0__:app:*");
    as_root("CONFIG SET notify-keyspace-events KEA");
    EXPECT(false, redis("PSUBSCRIBE __key*"));
    ck_assert_int_eq(redis("PSUBSCRIBE __keyspace@0__:app:*"), SERVED);
    as_root("MSET secret 1 app:1 1");
    RUN_UNTIL(socket_has(&connection, "app:1"))
    run_ms(500);
    ck_assert(!socket_has(&connection, "secret"));
    end_all();
}
END_TEST

START_TEST(all_channels_cover_only_notifications_of_readable_keys)
{
    static const char *const commands[] = {"PSUBSCRIBE *", "PSUBSCRIBE __keyspace@*", "PSUBSCRIBE __keyevent@*:set"};
    begin_with("+@pubsub &*");
    as_root("CONFIG SET notify-keyspace-events KEA");
    EXPECT(false, redis("SUBSCRIBE __keyevent@0__:expired")); /* The user would never hear anything. */
    set_rules("+@pubsub &* ~app:* %W~secret");
    ck_assert_int_eq(redis(commands[_i]), SERVED);
    as_root("MSET secret 1 app:1 1");
    RUN_UNTIL(socket_has(&connection, "app:1"))
    run_ms(500);
    ck_assert(!socket_has(&connection, "secret"));
    set_rules("+@pubsub &* ~app:* (&__key*)");
    as_root("SET secret 2");
    RUN_UNTIL(socket_has(&connection, "secret"))
    end_all();
}
END_TEST

START_TEST(the_slow_log_shows_keys_only_to_readers_of_all_keys)
{
    begin_with("+slowlog ~app:*");
    as_root("CONFIG SET slowlog-log-slower-than 0");
    as_root("SET secret 1");
    ck_assert_int_eq(redis("SLOWLOG GET"), SERVED);
    ck_assert(socket_has(&connection, "(2 more arguments)") && !socket_has(&connection, "secret"));
    set_rules("+slowlog %R~*");
    ck_assert_int_eq(redis("SLOWLOG GET"), SERVED);
    ck_assert(socket_has(&connection, "secret"));
    end_all();
}
END_TEST

START_TEST(tracking_and_monitor_need_a_pattern_that_covers_them)
{
    begin_with("+@all ~app:*");
    EXPECT(false, redis("MONITOR"));
    (void)redis("HELLO 3");
    EXPECT(false, redis_text(&connection, "CLIENT TRACKING ON BCAST"));
    EXPECT(false, redis_text(&connection, "CLIENT TRACKING ON BCAST PREFIX app: PREFIX se"));
    EXPECT(false, redis_text(&connection, "CLIENT TRACKING ON BCAST PREFIX app"));
    ck_assert_int_eq(redis_text(&connection, "CLIENT TRACKING ON BCAST PREFIX app:"), SERVED);
    set_rules("+@all ~app:public:*");
    as_root("MSET app:secret 1 app:public:1 1");
    RUN_UNTIL(socket_has(&connection, "app:public:1"))
    run_ms(500);
    ck_assert(!socket_has(&connection, "secret"));

    set_rules("+monitor %R~*");
    ck_assert_int_eq(redis("MONITOR"), SERVED);
    as_root("ACL SETUSER ruled resetkeys ~app:*");
    RUN_UNTIL(connection.is_closed)
    end_all();
}
END_TEST

/* ---- other entrances ---- */

START_TEST(native_operations_count_as_their_redis_commands)
{
    begin_with("+get +set +del +incrby +watch +publish ~app:* %R~ro %W~wo &news");
    EXPECT(true, CALL(KVGET, "ro"));
    EXPECT(false, CALL(KVGET, "wo"));
    EXPECT(true, CALL(KVPUT, "wo", "1", "0"));
    EXPECT(false, CALL(KVPUT, "ro", "1", "0"));
    EXPECT(true, CALL(KVCAS, "app:1", "2", "OLD", "1"));
    EXPECT(false, CALL(KVCAS, "wo", "2", "OLD", "1"));
    EXPECT(false, CALL(KVINCR, "wo", "1"));
    EXPECT(false, CALL(KVDEL, "ro"));
    EXPECT(true, CALL(TXWATCH, "app:1"));
    EXPECT(false, CALL(TXWATCH, "app:1", "secret"));
    EXPECT(false, CALL(KVUSAGE, "app:1"));
    EXPECT(true, CALL(KVPUBLISH, "publish", "0", "news", "m"));
    EXPECT(false, CALL(KVPUBLISH, "publish", "0", "jobs", "m"));
    EXPECT(false, CALL(KVPUBLISH, "publish", "2", "news", "m"));
    (void)CALL(KVREDIS, "ACL", "LIST");
    ck_assert(memmem(last.text.data, last.text.size, "NOPERM", 6) != nullptr);

    /* With no command allowed, only what a client needs to find its way is left. A new operation starts refused. */
    set_rules("");
    for (enum kv_op op = 1; (int)op < KV_OP_REDIS_MORE; op++) {
        static const enum kv_op free[] = {KV_OP_KSLIST,   KV_OP_KSSHOW,  KV_OP_KVMAP,  KV_OP_KVPING,
                                          KV_OP_KVACCESS, KV_OP_JOBSHOW, KV_OP_KVREDIS};
        struct kv_slice args[] = {kv_str("1"), kv_str("2"), kv_str("3"), kv_str("4")};
        struct kv_request q = {.op = op, .args = args, .arg_count = 4, .keyspace = mine};
        bool is_free = kv_op_info(op) == nullptr;
        for (size_t i = 0; i < sizeof free / sizeof free[0]; i++) is_free |= free[i] == op;
        ck_assert_msg(access_permits(cluster_worker(cluster, 1), &caller, nullptr, &q, nullptr) == is_free, "%d", op);
    }
    set_rules("+@all -@admin ~*");
    EXPECT(false, CALL(ACCESSEDIT, "setuser", "ruled", "+@all"));
    set_rules("+@all -acl|setuser -acl|list ~*");
    EXPECT(false, CALL(ACCESSEDIT, "grant", "ruled", "read", "mine"));
    EXPECT(false, CALL(ACCESSLIST));
    set_rules("+@all -acl|deluser ~*");
    EXPECT(false, CALL(ACCESSEDIT, "remove", "root"));
    EXPECT(true, CALL(ACCESSLIST));
    set_rules("+@all ~app:*"); /* A backup would show all keys. */
    EXPECT(false, CALL(KVBACKUP, "0", "PIN", "1"));
    end_all();
}
END_TEST

START_TEST(http_and_websocket_follow_the_rules)
{
    begin_with("+get +set +scan ~app:* %W~wo");
    EXPECT(true, web("PUT /v1/kv/mine/app:1", "", "1"));
    EXPECT(false, web("PUT /v1/kv/mine/secret", "", "1"));
    EXPECT(false, web("PUT /v1/kv/mine/secret", "Idempotency-Key: k\r\n", "1"));
    EXPECT(true, web("PUT /v1/kv/mine/wo", "If-None-Match: *\r\n", "1"));
    EXPECT(false, web("GET /v1/kv/mine/wo", "", ""));
    EXPECT(false, web("DELETE /v1/kv/mine/app:1", "", ""));
    EXPECT(false, web("POST /v1/kv/mine/app:1?incr=1", "", ""));
    EXPECT(true, websocket("\"op\":\"get\",\"key\":\"app:1\""));
    EXPECT(false, websocket("\"op\":\"get\",\"key\":\"secret\""));
    EXPECT(false, websocket("\"op\":\"put\",\"key\":\"secret\",\"value\":\"1\""));

    /* A condition would tell the user about a key. */
    struct kv_txn_condition conditions[] = {{KV_TXN_EQUALS, kv_str("wo"), .value = kv_str("1")},
                                            {KV_TXN_EXISTS, .key = kv_str("secret")}};
    for (size_t i = 0; i < 2; i++) {
        struct kv_buf bytes = {};
        kv_txn_encode(&(struct kv_txn_body){.conditions = &conditions[i], .condition_count = 1}, &bytes);
        EXPECT(false, native_ask(native, KV_OP_TXN, (struct kv_slice[]){conditions[i].key, kv_buf_slice(&bytes)}, 2));
        kv_buf_free(&bytes);
    }
    end_all();
}
END_TEST

static bool may_scan(uint32_t keyspace, const char *from, const char *to)
{
    struct kv_key keys[2];
    ck_assert(kv_key_range(keyspace, kv_str(from), &keys[0]) == KV_OK &&
              kv_key_range(keyspace, kv_str(to), &keys[1]) == KV_OK);
    struct kv_slice args[] = {kv_key_slice(&keys[0]), kv_key_slice(&keys[1]), kv_str("10"), kv_str("1000")};
    struct kv_request scan = {.op = KV_OP_KVSCAN, .args = args, .arg_count = 4, .keyspace = keyspace};
    return access_permits(cluster_worker(cluster, 1), &caller, nullptr, &scan, nullptr);
}

START_TEST(scans_and_exports_need_a_pattern_that_covers_them)
{
    begin_with("+get +scan ~app:*");
    as_root("MSET app:1 shown secret hidden");
    EXPECT(false, web("GET /v1/kv/mine", "", ""));
    EXPECT(false, web("GET /v1/kv/mine?prefix=app", "", ""));
    EXPECT(false, websocket("\"op\":\"scan\""));
    EXPECT(true, web("GET /v1/kv/mine?prefix=app:", "", ""));
    RUN_UNTIL(socket_has(&connection, "shown"))
    ck_assert(!socket_has(&connection, "hidden"));

    /* Exports and libkv's scans read ranges of encoded keys. */
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("sorted"), .kind = KV_KEY_RANGE, .partitions = 1});
    uint32_t sorted = defaults.keyspace;
    ck_assert(may_scan(sorted, "app:", "app;") && may_scan(sorted, "app:5", "app;") &&
              may_scan(sorted, "app:1", "app:2"));
    ck_assert(!may_scan(sorted, "app", "app;") && !may_scan(sorted, "app:", "app;0") && !may_scan(sorted, "", "app;"));
    ck_assert(!may_scan(mine, "app:", "app;"));
    set_rules("+scan %R~*");
    ck_assert(!may_scan(mine, "", "z"));
    set_rules("+scan +get %R~*");
    ck_assert(may_scan(mine, "", "z"));
    end_all();
}
END_TEST

static void feed_answered(struct request *r, const struct kv_reply *reply)
{
    struct answer *a = r->owner;
    *a = (struct answer){.done = true, .err = reply->err};
    kv_buf_append_slice(&a->text, reply->value);
}

static void feed_ask(struct kv_slice cursor, struct answer *a)
{
    static const struct env_addr peer = {"10.0.1.1", 1};
    struct kv_slice args[] = {cursor, kv_str("app:"), kv_str("5000"), kv_str("0")};
    struct request *r = request_make(cluster_worker(cluster, 1));
    r->body =
        (struct kv_request){.op = KV_OP_KVWATCH, .args = args, .arg_count = 4, .keyspace = mine, .deadline_ms = 9000};
    r->done = feed_answered;
    r->owner = a;
    access_start(r, &caller, &peer);
    worker_turn(cluster_worker(cluster, 1));
}

START_TEST(feeds_need_a_pattern_that_covers_them)
{
    struct answer first = {}, waiting = {};
    struct resp_value cursor;
    begin_with("+get ~app:*");
    EXPECT(false, web("GET /v1/watch/mine", "", ""));
    EXPECT(false, websocket("\"op\":\"watch\",\"prefix\":\"a\""));
    EXPECT(false, CALL(KVWATCH, "", "", "0", "0"));
    ck_assert_int_eq(web("GET /v1/watch/mine?prefix=app:", "", ""), SERVED);
    feed_ask(kv_str(""), &first);
    RUN_UNTIL(first.done)
    struct kv_slice page = kv_buf_slice(&first.text);
    ck_assert(first.err == KV_OK && resp_next(&page, SIZE_MAX, &cursor) == KV_OK &&
              resp_next(&page, SIZE_MAX, &cursor) == KV_OK);
    feed_ask(cursor.text, &waiting);
    run_ms(100);
    ck_assert(!waiting.done);
    set_rules("+get ~other");
    as_root("SET app:1 secret");
    RUN_UNTIL(waiting.done && socket_has(&connection, "may no longer read"))
    ck_assert(waiting.err == KV_DENIED && !socket_has(&connection, "secret"));
    kv_buf_free(&first.text);
    end_all();
}
END_TEST

static enum outcome open_saga_undone_by(const struct trial *t)
{
    struct kv_buf action = {}, undo = {}, steps = {}, job = {};
    (void)encode(&(struct trial){KV_OP_INCR, .words[1] = kv_str("n"), .count = 2}, &action);
    (void)encode(t, &undo);
    kv_saga_encode(&(struct kv_saga){{{kv_str("a"), mine, kv_buf_slice(&action), kv_buf_slice(&undo)}}, 1}, &steps);
    kv_job_encode(&(struct kv_job){.kind = KV_JOB_SAGA, .saga = kv_buf_slice(&steps)}, &job);
    enum outcome got = native_ask(native, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("saga"), kv_buf_slice(&job)}, 2);
    struct kv_buf *all[] = {&action, &undo, &steps, &job};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) kv_buf_free(all[i]);
    return got;
}

START_TEST(sagas_follow_the_rules)
{
    uint64_t id;
    char number[21];
    struct trial del = {KV_OP_DEL, .words = {kv_str("DEL"), kv_str("secret")}, .count = 2},
                 script = in_script(&del, KV_OP_EVAL);
    begin_with("+@all ~n ~step");
    EXPECT(false, open_saga_undone_by(&del));
    EXPECT(false, open_saga_undone_by(&script));

    ck_assert_int_eq(open_saga(&(struct trial){KV_OP_INCR, .words[1] = kv_str("step"), .count = 2}, &id), SERVED);
    ck_assert_uint_eq(ask_job("JOBSET", id, " pause").done, 0);
    set_rules("+@all ~n");
    (void)ask_job("JOBSET", id, " resume");
    ck_assert(await_saga(id).state == KV_JOB_FAILED);
    ck_assert_msg(strstr(saga_reason, "step b: No permissions") != nullptr, "%s", saga_reason);

    /* Its steps hold keys and values, which only its own user may see without a pattern for all keys. */
    (void)snprintf(number, sizeof number, "%" PRIu64, id);
    EXPECT(true, CALL(JOBSHOW, number));
    edit("add nosy %s - read *", password);
    as_root("ACL SETUSER nosy resetkeys ~n");
    char request[64];
    (void)snprintf(request, sizeof request, "GET /v1/jobs/%s", number);
    ck_assert_int_eq(http_ask(&connection, "nosy", request, "", kv_str("")), DENIED);
    end_all();
}
END_TEST

START_TEST(monitoring_needs_no_right_to_read_keys)
{
    static const char *const pages[] = {"GET /metrics", "GET /v1/status", "GET /v1/doctor", "GET /v1/history",
                                        "GET /v1/jobs"};
    begin_with("+info");
    edit("revoke ruled write *");
    for (size_t i = 0; i < sizeof pages / sizeof pages[0]; i++)
        ck_assert_msg(web(pages[i], "", "") == SERVED, "%s", pages[i]);
    EXPECT(true, web("GET /v1/may-stop", "", ""));
    EXPECT(false, web("GET /v1/hot", "", ""));
    EXPECT(false, CALL(KVHOT, "10"));
    EXPECT(false, web("GET /v1/kv/mine/k", "", ""));
    EXPECT(false, redis("SLOWLOG GET"));
    ck_assert_int_eq(web("GET /v1/cluster", "", ""), SERVED); /* The dashboard asks only for what this allows. */
    RUN_UNTIL(socket_has(&connection, "\"may_read_all\":true,\"may_see_hot_keys\":false"))
    set_rules("+info %R~*");
    EXPECT(true, web("GET /v1/hot", "", ""));
    set_rules("+@read ~*");
    for (size_t i = 0; i < sizeof pages / sizeof pages[0]; i++)
        ck_assert_msg(web(pages[i], "", "") == DENIED, "%s", pages[i]);
    end_all();
}
END_TEST

/* ---- users ---- */

START_TEST(a_rule_lets_a_user_add_notifications)
{
    begin_with("+@all");
    edit("revoke ruled admin *");
    as_root("CONFIG SET notify-keyspace-events Kl");
    EXPECT(false, redis("CONFIG SET notify-keyspace-events Egx"));
    set_rules("+config|set +config|get");
    ck_assert_int_eq(redis("CONFIG SET notify-keyspace-events Egx"), SERVED);
    ck_assert_int_eq(redis("CONFIG SET notify-keyspace-events \"\""), SERVED);
    ck_assert_int_eq(redis("CONFIG GET notify-keyspace-events"), SERVED);
    ck_assert(socket_has(&connection, "\r\nglxKE\r\n"));
    EXPECT(false, redis("CONFIG SET log.level debug"));
    EXPECT(false, redis("CONFIG SET notify-keyspace-events K slowlog-log-slower-than 0"));
    EXPECT(false, CALL(ACCESSEDIT, "setting", "notify-keyspace-events", "-"));
    end_all();
}
END_TEST

START_TEST(only_an_administrator_of_all_keyspaces_manages_users)
{
    static const char *const commands[] = {
        "ACL SETUSER ruled +@all", "ACL DELUSER root", "ACL GETUSER root", "ACL LIST", "ACL USERS", "ACL LOG",
        "ACL DRYRUN root GET a"};
    begin_with("+@all ~* &news");
    edit("revoke ruled admin *");
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) EXPECT(false, redis(commands[i]));
    EXPECT(true, redis("ACL GENPASS"));
    as_root("ACL SETUSER new on nopass +@all ~*");
    const struct access_table *t = access_table_of(cluster_worker(cluster, 1));
    ck_assert(access_table_right(t, "new", "default") == RIGHT_WRITE &&
              access_table_right(t, "new", "db15") == RIGHT_WRITE);
    ck_assert(access_table_right(t, "new", "mine") == RIGHT_NONE);
    end_all();
}
END_TEST

START_TEST(a_disabled_user_has_no_way_in)
{
    struct access_caller by_key;
    begin_with("+@all ~*");
    ck_assert_int_eq(redis("PING"), SERVED);
    as_root("ACL SETUSER ruled off");
    RUN_UNTIL(connection.is_closed)
    ck_assert_int_eq(web("GET /v1/kv/mine/k", "", ""), FAILED);
    ck_assert(socket_has(&connection, " 401 "));
    ck_assert(!access_key_caller(cluster_worker(cluster, 1), identity.public_key, &by_key));
    as_root("ACL SETUSER ruled on");
    ck_assert_int_eq(redis("PING"), SERVED);
    end_all();
}
END_TEST

START_TEST(rules_wait_for_feature_level_7)
{
    begin_with("+@all");
    struct worker *w = cluster_worker(cluster, 1);
    uint64_t version = access_version(w);
    w->feature_level = 6;
    ck_assert_int_eq(redis_text(&root, "ACL SETUSER new on"), FAILED);
    ck_assert(socket_has(&root, "kvctl upgrade finalize") && access_version(w) == version);
    w->feature_level = 7;
    end_all();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("rules");
    TCase *t = tcase_create("rules");
    tcase_set_timeout(t, 120);
    tcase_add_loop_test(t, every_path_agrees_with_the_dry_run, 0, 2);
    tcase_add_loop_test(t, exec_follows_the_rules_of_its_own_time, 0, 3);
    tcase_add_test(t, scripts_and_functions_reach_only_what_the_rules_allow);
    tcase_add_test(t, the_patterns_of_sort_need_all_keys);
    tcase_add_loop_test(t, a_blocked_client_that_loses_its_key_is_closed, 0, 2);
    tcase_add_loop_test(t, a_subscriber_that_loses_its_right_is_closed, 0, 4);
    tcase_add_test(t, a_subscriber_that_has_missed_a_message_is_closed);
    tcase_add_test(t, notifications_follow_the_channel_patterns);
    tcase_add_loop_test(t, all_channels_cover_only_notifications_of_readable_keys, 0, 3);
    tcase_add_test(t, the_slow_log_shows_keys_only_to_readers_of_all_keys);
    tcase_add_test(t, tracking_and_monitor_need_a_pattern_that_covers_them);
    tcase_add_test(t, native_operations_count_as_their_redis_commands);
    tcase_add_test(t, http_and_websocket_follow_the_rules);
    tcase_add_test(t, scans_and_exports_need_a_pattern_that_covers_them);
    tcase_add_test(t, feeds_need_a_pattern_that_covers_them);
    tcase_add_test(t, sagas_follow_the_rules);
    tcase_add_test(t, monitoring_needs_no_right_to_read_keys);
    tcase_add_test(t, a_rule_lets_a_user_add_notifications);
    tcase_add_test(t, only_an_administrator_of_all_keyspaces_manages_users);
    tcase_add_test(t, a_disabled_user_has_no_way_in);
    tcase_add_test(t, rules_wait_for_feature_level_7);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
