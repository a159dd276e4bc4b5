/* Commands and options of feature level 3 are refused on every path until the cluster is at that level. */
#include "client/wire/saga.h"
#include "server/core/feature.h"
#include "tests/sim/commands/grammar.h"
#include "tests/unit/sim/transactions.h"

static const char *const commands[] = {"SET a v IFEQ w",
                                       "SET a v EX 100 GET ifeq w",
                                       "DELIFEQ a v",
                                       "ZRANK z m WITHSCORE",
                                       "ZREVRANK z m WITHSCORE",
                                       "HSCAN h 0 COUNT 5 NOVALUES",
                                       "XREAD STREAMS x +",
                                       "PFADD p a",
                                       "PFCOUNT p",
                                       "PFMERGE p",
                                       "GEOADD g 1 2 m",
                                       "GEOPOS g m",
                                       "GEODIST g m m",
                                       "GEOHASH g m",
                                       "GEOSEARCH g FROMMEMBER m BYRADIUS 1 m",
                                       "GEOSEARCHSTORE o g FROMMEMBER m BYRADIUS 1 m",
                                       "GEORADIUS g 1 2 3 m STORE o",
                                       "GEORADIUS_RO g 1 2 3 m",
                                       "GEORADIUSBYMEMBER g m 3 m",
                                       "GEORADIUSBYMEMBER_RO g m 3 m"};
static const char *const older_commands[] = {"SET IFEQ IFEQ NX GET", "HSCAN h 0 MATCH NOVALUES", "XREAD STREAMS + 0"};

static void stay_at_level_2(void *context, struct config *c)
{
    keep_placement(context, c);
    c->cluster_feature_level = 2;
}

static const char *plainly(const char *command)
{
    return ask(1, command);
}

static const char *in_transaction(const char *command)
{
    char text[128];
    (void)snprintf(text, sizeof text, "SET before 1;%s", command);
    return ask_txn(2, text);
}

static const char *in_script(const char *command)
{
    char text[160];
    (void)snprintf(text, sizeof text, "EVAL return(redis.call(unpack(ARGV))) 0 %s", command);
    return ask(3, text);
}

static const char *in_saga(const char *command, bool as_compensation)
{
    struct grammar_command c = {0};
    struct kv_buf given = {0}, other = {0}, steps = {0}, job = {0};
    size_t name_size = strcspn(command, " ");
    grammar_expand(&(struct grammar){0}, kv_op_find(kv_slice(command, name_size)), command + name_size, &c);
    struct kv_txn_command tried = {c.op, c.args, c.arg_count};
    struct kv_txn_command set = {KV_OP_SET, (struct kv_slice[]){kv_str("before"), kv_str("1")}, 2};
    kv_txn_encode(&(struct kv_txn_body){.commands = &tried, .command_count = 1}, &given);
    kv_txn_encode(&(struct kv_txn_body){.commands = &set, .command_count = 1}, &other);
    struct kv_saga saga = {.step_count = 1};
    saga.steps[0] =
        (struct kv_saga_step){kv_str("step"), defaults.keyspace, kv_buf_slice(as_compensation ? &other : &given),
                              kv_buf_slice(as_compensation ? &given : &other)};
    kv_saga_encode(&saga, &steps);
    kv_job_encode(&(struct kv_job){.kind = KV_JOB_SAGA, .saga = kv_buf_slice(&steps)}, &job);
    const char *reply = ask_args(1, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("saga"), kv_buf_slice(&job)}, 2);
    struct kv_buf *buffers[] = {&c.bytes, &given, &other, &steps, &job};
    for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) kv_buf_free(buffers[i]);
    return reply;
}

static const char *as_step(const char *command)
{
    return in_saga(command, false);
}

static const char *as_compensation(const char *command)
{
    return in_saga(command, true);
}

static void assert_on_every_path(const char *command, bool is_refused)
{
    static const char *(*const paths[])(const char *) = {plainly, in_transaction, in_script, as_step, as_compensation};
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        const char *reply = paths[i](command);
        bool is_expected = is_refused ? strstr(reply, "needs feature level 3") != NULL
                                      : last.err == KV_OK && strstr(reply, "-ERR") == NULL;
        ck_assert_msg(is_expected, "%s, path %zu: %s", command, i, reply);
    }
}

static bool all_are_at_level_3(void)
{
    for (uint32_t node = 1; node <= cluster_size(cluster); node++)
        if (feature_level(cluster_worker(cluster, node)) < 3) return false;
    return true;
}

START_TEST(later_commands_wait_for_the_upgrade)
{
    start((struct cluster_options){.nodes = 3, .workers = 1, .tune = stay_at_level_2});
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) assert_on_every_path(commands[i], true);
    run_for(KV_SECONDS(1));
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    for (size_t i = 0; i < sizeof older_commands / sizeof older_commands[0]; i++)
        assert_on_every_path(older_commands[i], false);
    ck_assert_str_eq(ask(1, "HSET h f v"), ":1\r\n");

    ask_args(1, KV_OP_KVFINALIZE, NULL, 0);
    ck_assert_msg(last.err == KV_OK, "%s", (const char *)last.text.data);
    RUN_UNTIL(all_are_at_level_3())
    /* No write has told this partition of the new level yet. */
    ck_assert_str_eq(ask(1, "HSCAN h 0 NOVALUES"), "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nf\r\n");
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) assert_on_every_path(commands[i], false);
    finish();
}
END_TEST

static void stay_at_level_1(void *context, struct config *c)
{
    keep_placement(context, c);
    c->cluster_feature_level = 1;
}

/* Without transactions, each partition deletes its own keys and keeps its own record. */
START_TEST(a_repeated_delete_across_partitions_deletes_once)
{
    start((struct cluster_options){.nodes = 3, .tune = stay_at_level_1});
    defaults.client[0] = 1;
    for (uint32_t node = 1; node <= 2; node++) {
        defaults.sequence = 0;
        ck_assert_str_eq(ask(node, "SET a 1"), "+OK\r\n");
        ck_assert_str_eq(ask(node, "SET b 1"), "+OK\r\n");
        defaults.sequence = 1;
        ck_assert_str_eq(ask(node, "DEL a b"), ":2\r\n");
        defaults.sequence = 0;
        ck_assert_str_eq(ask(node, "EXISTS a b"), node == 1 ? ":0\r\n" : ":2\r\n");
    }
    finish();
}
END_TEST

UNIT_MAIN("feature_level", later_commands_wait_for_the_upgrade, a_repeated_delete_across_partitions_deletes_once)
