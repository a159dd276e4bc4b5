/* Every path that matches a client's glob stops at a limit, and says so. */
#include "tests/sim/commands/model.h"
#include "tests/unit/sim/access/clients.h"
#include "tests/unit/sim/transactions.h"

#define TOO_COSTLY "matching the pattern takes more than"
enum { NAME_BYTES = 100, CLASS_BYTES = 300, STEPS = 20000 }; /* so one name is over the limit */

static char name[NAME_BYTES + 1], pattern[CLASS_BYTES + 4], line[4096];

#define LINE(...) ((void)snprintf(line, sizeof line, __VA_ARGS__), line)
#define EXPECT_IN(reply, text)                                                                                         \
    do {                                                                                                               \
        const char *got = (reply);                                                                                     \
        ck_assert_msg(strstr(got, text) != NULL, "%s", got);                                                           \
    } while (0)

static void make_inputs(void)
{
    memset(name, 'n', NAME_BYTES);
    (void)snprintf(pattern, sizeof pattern, "*[%0*d]", CLASS_BYTES, 0);
    server_limits.glob_steps = STEPS;
}

static void begin(void)
{
    make_inputs();
    start_partitioned();
    client_env = sim_host_env(sim_host_add(sim, "10.0.1.1"));
}

static void end(void)
{
    server_limits = server_limits_default;
    finish();
}

START_TEST(scans_of_collections_are_refused)
{
    begin();
    ask(1, LINE("HSET a %s 1", name));
    ask(1, LINE("SADD b %s", name));
    ask(1, LINE("ZADD c 1 %s", name));
    for (const char *const *scan = (const char *const[]){"HSCAN a", "SSCAN b", "ZSCAN c", NULL}; *scan; scan++) {
        EXPECT_IN(ask(2, LINE("%s 0 MATCH %s", *scan, pattern)), TOO_COSTLY);
        EXPECT_IN(ask_txn(2, LINE("SET d 1;%s 0 MATCH %s", *scan, pattern)), TOO_COSTLY);
        EXPECT_IN(ask_txn(2, LINE("SET z 1;%s 0 MATCH %s", *scan, pattern)), TOO_COSTLY);
        EXPECT_IN(ask(2, LINE("%s 0 MATCH *[m-o]", *scan)), name);
    }
    EXPECT_IN(ask(2, LINE("EVAL return(redis.call('hscan','a',0,'match',ARGV[1])) 1 a %s", pattern)), TOO_COSTLY);
    end();
}
END_TEST

START_TEST(the_steps_of_all_commands_count_towards_a_transaction)
{
    begin();
    ask(1, LINE("HSET a %s 1", name));
    server_limits.glob_steps = server_limits_default.glob_steps;
    server_limits.txn_work_bytes = 100000;
    EXPECT_IN(ask_txn(1, LINE("INCR b;HSCAN a 0 MATCH %s", pattern)), "*2\r\n:1\r\n");
    EXPECT_IN(ask_txn(1, LINE("INCR b;HSCAN a 0 MATCH %s;HSCAN a 0 MATCH %s", pattern, pattern)),
              "processes more than");
    ck_assert_str_eq(ask(1, "GET b"), "$1\r\n1\r\n");
    end();
}
END_TEST

START_TEST(listings_of_keys_are_refused)
{
    begin();
    EXPECT_IN(ask_txn(1, LINE("SET %s 1;KEYS %s", name, pattern)), TOO_COSTLY); /* its own key */
    EXPECT_IN(ask(1, LINE("KEYS %s", pattern)), TOO_COSTLY);
    EXPECT_IN(ask(1, LINE("SCAN 0 MATCH %s", pattern)), TOO_COSTLY);
    EXPECT_IN(ask_txn(1, LINE("SET a 1;KEYS %s", pattern)), TOO_COSTLY);
    for (int i = 0; i < 2 * STEPS / NAME_BYTES; i++) ask(1, LINE("SET %s%d 1", name, i));
    EXPECT_IN(ask(1, "KEYS *n[7]"), "*1\r\n"); /* more steps in all, but few for each key */
    end();
}
END_TEST

START_TEST(listings_of_settings_and_channels_are_refused)
{
    struct test_socket listener, asker;
    begin();
    socket_open(&listener, CLUSTER_RESP_PORT);
    socket_open(&asker, CLUSTER_RESP_PORT);
    redis_text(&listener, LINE("SUBSCRIBE %s", name));
    redis_text(&asker, LINE("CONFIG GET %s", pattern));
    ck_assert(socket_has(&asker, "-ERR " TOO_COSTLY));
    redis_text(&asker, LINE("PUBSUB CHANNELS %s", pattern));
    ck_assert(socket_has(&asker, "-ERR " TOO_COSTLY) && kv_buf_slice(&asker.in).data[0] == '-');
    socket_close(&listener);
    socket_close(&asker);
    end();
}
END_TEST

START_TEST(a_costly_subscription_ends_alone)
{
    struct test_socket costly, cheap, publisher;
    begin();
    socket_open(&costly, CLUSTER_RESP_PORT);
    socket_open(&cheap, CLUSTER_RESP_PORT);
    socket_open(&publisher, CLUSTER_RESP_PORT);
    redis_text(&costly, LINE("PSUBSCRIBE %s", pattern));
    redis_text(&cheap, "PSUBSCRIBE *0");
    redis_text(&publisher, "PUBLISH 10 short");
    ck_assert(socket_has(&publisher, ":2\r\n"));
    redis_text(&publisher, LINE("PUBLISH %0100d long", 0));
    ck_assert(socket_has(&publisher, ":1\r\n"));
    RUN_UNTIL(costly.is_closed && socket_has(&cheap, "long"))
    socket_close(&costly);
    socket_close(&cheap);
    socket_close(&publisher);
    end();
}
END_TEST

/* Each pattern is cheap. They meet one long channel, or many short ones in a transaction, which cannot wait. */
static void outlast_many_patterns(bool is_one_message)
{
    enum { PATTERNS = 300, MESSAGES = 50 };
    struct test_socket costly, cheap, publisher;
    begin();
    socket_open(&costly, CLUSTER_RESP_PORT);
    socket_open(&cheap, CLUSTER_RESP_PORT);
    socket_open(&publisher, CLUSTER_RESP_PORT);
    for (int i = 0; i < PATTERNS; i++) redis_text(&costly, LINE("PSUBSCRIBE *:%d", i));
    redis_text(&cheap, "PSUBSCRIBE *0");
    if (is_one_message) {
        redis_text(&publisher, LINE("PUBLISH %0100d last", 0));
    } else {
        redis_text(&publisher, "MULTI");
        for (int i = 1; i <= MESSAGES; i++) redis_text(&publisher, i < MESSAGES ? "PUBLISH 10 x" : "PUBLISH 10 last");
        redis_text(&publisher, "EXEC");
    }
    run_ms(100);
    ck_assert(costly.is_closed && !cheap.is_closed && socket_has(&cheap, "last"));
    socket_close(&costly);
    socket_close(&cheap);
    socket_close(&publisher);
    end();
}

START_TEST(many_patterns_end_their_subscriber_on_a_long_channel)
{
    outlast_many_patterns(true);
}
END_TEST

START_TEST(many_patterns_end_their_subscriber_in_a_transaction)
{
    outlast_many_patterns(false);
}
END_TEST

/* It takes longer than a request's deadline. */
START_TEST(a_pipeline_waits_for_many_patterns)
{
    enum { PATTERNS = 300, MESSAGES = 300 };
    struct test_socket listener, publisher;
    begin();
    socket_open(&listener, CLUSTER_RESP_PORT);
    socket_open(&publisher, CLUSTER_RESP_PORT);
    for (int i = 0; i < PATTERNS; i++) redis_text(&listener, LINE("PSUBSCRIBE *:%d", i));
    for (int i = 0; i < MESSAGES; i++) kv_buf_printf(&publisher.out, "PUBLISH channel:0 x\r\n");
    socket_flush(&publisher);
    RUN_UNTIL(publisher.in.size >= MESSAGES * strlen(":1\r\n"))
    ck_assert(!listener.is_closed && !socket_has(&publisher, "-") && !socket_has(&publisher, ":0"));
    socket_close(&listener);
    socket_close(&publisher);
    end();
}
END_TEST

/* Neither a long channel nor the patterns of others make a pattern costly. */
START_TEST(an_ordinary_subscription_outlasts_long_channels)
{
    enum { PATTERNS = 300, LONG_BYTES = 5000, HUGE_BYTES = 500000 };
    struct test_socket listener, publisher;
    begin();
    server_limits = server_limits_default;
    socket_open(&listener, CLUSTER_RESP_PORT);
    socket_open(&publisher, CLUSTER_RESP_PORT);
    kv_buf_printf(&listener.out, "PSUBSCRIBE *00:end\r\n");
    socket_flush(&listener);
    RUN_UNTIL(socket_has(&listener, ":1\r\n"))
    kv_buf_printf(&publisher.out, "*3\r\n$7\r\nPUBLISH\r\n$%d\r\n%0*d:end\r\n$1\r\nx\r\n", HUGE_BYTES + 4, HUGE_BYTES,
                  0);
    ck_assert(redis_reply(&publisher) == SERVED && socket_has(&publisher, ":1\r\n"));
    for (int i = 0; i < PATTERNS; i++) kv_buf_printf(&listener.out, "PSUBSCRIBE *:%d\r\n", i);
    socket_flush(&listener);
    RUN_UNTIL(socket_has(&listener, ":301\r\n") || listener.is_closed)
    kv_buf_printf(&publisher.out, "PUBLISH %0*d:end arrived\r\n", LONG_BYTES, 0);
    socket_flush(&publisher);
    RUN_UNTIL(socket_has(&listener, "arrived") || listener.is_closed)
    ck_assert(!listener.is_closed);
    socket_close(&listener);
    socket_close(&publisher);
    end();
}
END_TEST

/* A replica that replays an old entry must record the reply that the others once recorded. */
START_TEST(an_entry_below_the_level_has_no_limit)
{
    struct model m;
    struct kv_buf reply = {0}, rows = {0};
    make_inputs();
    model_init(&m, KV_KEY_HASH);
    ck_assert(model_run(&m, KV_OP_SADD, (struct kv_slice[]){kv_str("a"), kv_str(name)}, 2, &reply));
    for (uint32_t level = ENTRY_METERED_PATTERNS - 1; level <= ENTRY_METERED_PATTERNS; level++) {
        struct exec x = model_context(&m);
        x.feature = level;
        x.reaches_all_keys = false;
        x.reply = &reply;
        x.rows = &rows;
        kv_buf_clear(&reply);
        struct kv_slice args[] = {kv_str("a"), kv_str("0"), kv_str("MATCH"), kv_str(pattern)};
        ck_assert_int_eq(exec_run(&x, KV_OP_SSCAN, args, 4), KV_OK);
        ck_assert(reply_is_error_with(kv_buf_slice(&reply), TOO_COSTLY) == (level == ENTRY_METERED_PATTERNS));
        exec_free(&x);
    }
    kv_buf_free(&reply);
    kv_buf_free(&rows);
    model_clear(&m);
    server_limits = server_limits_default;
}
END_TEST

SHARED_START_MAIN("patterns", partitioned_options, scans_of_collections_are_refused,
                  the_steps_of_all_commands_count_towards_a_transaction, listings_of_keys_are_refused,
                  listings_of_settings_and_channels_are_refused, a_costly_subscription_ends_alone,
                  many_patterns_end_their_subscriber_on_a_long_channel,
                  many_patterns_end_their_subscriber_in_a_transaction, a_pipeline_waits_for_many_patterns,
                  an_ordinary_subscription_outlasts_long_channels, an_entry_below_the_level_has_no_limit)
