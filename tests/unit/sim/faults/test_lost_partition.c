/* What needs a lost partition fails soon, and holds up nothing else. */
#include <stdio.h>

#include "tests/unit/sim/transactions.h"

enum { PARTITIONS = 12, LOST_NODE = 3, DEADLINE_MS = 2000 };
static char lost[PARTITIONS + 1], healthy[PARTITIONS + 1]; /* Each letter is a key of another partition. */

static void start_with_one_replica(void)
{
    static const char letters[] = "abcdefghijkl";
    struct kv_slice splits[PARTITIONS - 1];
    for (int i = 1; i < PARTITIONS; i++) splits[i - 1] = kv_slice(letters + i, 1);
    start(partitioned_options);
    define_keyspace(
        KV_OP_KSCREATE,
        &(struct kv_keyspace){.name = kv_str("one"), .replicas = 1, .splits = splits, .split_count = PARTITIONS - 1});
    for (int i = 0; i < PARTITIONS; i++) {
        char key[] = {letters[i], 0};
        char *list = leader_of(key) == LOST_NODE ? lost : healthy;
        list[strlen(list)] = letters[i];
    }
    ck_assert(strlen(lost) >= 3 && healthy[0] < lost[strlen(lost) - 1]);
    ck_assert_uint_eq(cluster_config(cluster, 1)->resp_deadline, KV_MS(DEADLINE_MS));
}

/* The first %c is a healthy key, and the second a lost one. The last script does not declare that one. */
static const char *const commands[] = {"MSET %c 1 %c 1", "EVAL redis.call('mset',KEYS[1],1,KEYS[2],1) 2 %c %c",
                                       "EVAL redis.call('mset',KEYS[1],1,ARGV[1],1) 1 %c %c"};

/* The clients begin at the moment of the loss, when it is not yet known to last. */
START_TEST(failing_transactions_do_not_hold_healthy_keys)
{
    struct answer failing[2] = {{.done = true, .err = KV_BUSY}, {.done = true, .err = KV_BUSY}};
    char line[96], increment[16];
    start_with_one_replica();
    (void)snprintf(line, sizeof line, commands[_i], healthy[0], lost[strlen(lost) - 1]);
    (void)snprintf(increment, sizeof increment, "INCR %c", healthy[0]);
    cluster_crash(cluster, LOST_NODE, SIM_KILL);
    run_ms(10);
    for (int round = 0; round < 50; round++) {
        for (uint32_t i = 0; i < 2; i++) {
            if (!failing[i].done) continue;
            ck_assert(failing[i].err != KV_OK && failing[i].applied == KV_APPLIED_NO);
            connection_number = 1;
            send_line(1 + i, line, &failing[i]);
        }
        run_ms(100);
        uint64_t began_ns = sim_now_ns(sim);
        connection_number = 2;
        ck_assert_int_eq(ask(1, increment)[0], ':');
        ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_MS(50));
    }
    for (int i = 0; i < 2; i++) {
        (void)wait_for(&failing[i]);
        kv_buf_free(&failing[i].text);
    }
    finish();
}
END_TEST

/* The pipeline is sent at the moment of the loss, or after the loss has become known. */
START_TEST(a_pipeline_fails_within_one_deadline)
{
    enum { COMMANDS = 40 };
    static const char *const forms[] = {"GET %c",
                                        "SET %c 1",
                                        "MGET %c a",
                                        "MSET %c 1 a 1",
                                        "EVAL return(redis.call('get',KEYS[1])) 1 %c",
                                        "EVAL_RO return(redis.call('get',ARGV[1])) 0 %c"};
    struct answer answers[COMMANDS] = {};
    bool is_known = _i % 2 == 1;
    char line[64];
    start_with_one_replica();
    ck_assert_int_eq(healthy[0], 'a');
    cluster_crash(cluster, LOST_NODE, SIM_KILL);
    run_ms(is_known ? DEADLINE_MS + 100 : 10);
    uint64_t began_ns = sim_now_ns(sim);
    connection_number = 1;
    for (size_t i = 0; i < COMMANDS; i++) {
        const char *keys = i % 2 == 0 ? lost : healthy;
        (void)snprintf(line, sizeof line, forms[_i / 2], keys[i / 2 % strlen(keys)]);
        send_line(1, line, &answers[i]);
    }
    for (size_t i = 0; i < COMMANDS; i++) {
        const char *reply = wait_for(&answers[i]);
        ck_assert_msg((answers[i].err == KV_OK) == (i % 2 == 1), "command %zu: %d %s", i, answers[i].err, reply);
        if (i % 2 == 0) ck_assert_int_eq(answers[i].applied, KV_APPLIED_NO);
        kv_buf_free(&answers[i].text);
    }
    ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_MS((is_known ? 0 : DEADLINE_MS) + 700));
    finish();
}
END_TEST

START_TEST(a_short_outage_is_waited_out)
{
    struct answer write = {}, read = {};
    char line[32];
    start_with_one_replica();
    cluster_crash(cluster, LOST_NODE, SIM_KILL);
    run_ms(100);
    connection_number = 1;
    (void)snprintf(line, sizeof line, "MSET %c 1 %c 1", healthy[0], lost[0]);
    send_line(1, line, &write);
    (void)snprintf(line, sizeof line, "GET %c", lost[1]);
    send_line(2, line, &read);
    run_ms(300);
    ck_assert(cluster_start(cluster, LOST_NODE));
    ck_assert_str_eq(wait_for(&write), "+OK\r\n");
    (void)wait_for(&read);
    ck_assert_int_eq(read.err, KV_OK);
    kv_buf_free(&write.text);
    kv_buf_free(&read.text);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("lost_partition");
    TCase *t = tcase_create("lost_partition");
    tcase_set_timeout(t, 60);
    share_start(t, partitioned_options);
    tcase_add_loop_test(t, failing_transactions_do_not_hold_healthy_keys, 0, 3);
    tcase_add_loop_test(t, a_pipeline_fails_within_one_deadline, 0, 12);
    tcase_add_test(t, a_short_outage_is_waited_out);
    suite_add_tcase(suite, t);
    return unit_finish(suite);
}
