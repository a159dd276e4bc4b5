/* Wall clocks that are a day off, and setting time back. */
#include <inttypes.h>

#include "server/keys/expiry/clock_reset.h"
#include "server/keys/expiry/expiry.h"
#include "server/protocol/http/http.h"
#include "server/replica/group/group.h"
#include "tests/unit/sim/access/clients.h"
#include "tests/unit/sim/ap_cluster.h"

enum { KEYS = 24, DAY_S = 86400, HOUR_S = 3600 };

static void jump(uint32_t first, uint32_t last_node, int64_t seconds)
{
    for (uint32_t node = first; node <= last_node; node++)
        sim_host_wall_jump(cluster_host(cluster, node), seconds * 1000000000);
}

static void restart(uint32_t first, uint32_t last_node)
{
    for (uint32_t node = first; node <= last_node; node++)
        if (cluster_up(cluster, node)) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = first; node <= last_node; node++) ck_assert(cluster_start(cluster, node));
    run_ms(4000);
}

/* Runs "VERB PREFIX<i>REST" in all partitions, and counts the replies that are `wanted`. */
static uint32_t each(const char *verb_and_prefix, const char *rest, const char *wanted)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < KEYS; i++) {
        char command[96];
        (void)snprintf(command, sizeof command, "%s%u%s", verb_and_prefix, i, rest);
        count += strcmp(ask(1, command), wanted) == 0;
    }
    return count;
}

static uint32_t set_until_next_hour(void)
{
    char rest[48];
    (void)snprintf(rest, sizeof rest, " v EXAT %" PRIu64, UINT64_C(1767225600) + HOUR_S);
    ck_assert_uint_eq(each("SET absolute", rest, "+OK\r\n"), KEYS);
    return each("EXISTS absolute", "", ":1\r\n");
}

static void begin(uint32_t nodes)
{
    start((struct cluster_options){.nodes = nodes});
    ck_assert_uint_eq(each("SET old", " v EX 3600", "+OK\r\n"), KEYS);
}

static void end(void)
{
    char why[256];
    settle();
    ck_assert_msg(cluster_check(cluster, why, sizeof why), "%s", why);
    finish();
}

static void reset_clocks(void)
{
    for (uint32_t id = 0; id <= KV_PARTITIONS_DEFAULT; id++) {
        char command[32];
        (void)snprintf(command, sizeof command, "KVCLOCK %u RESET", id);
        RUN_UNTIL(strcmp(ask(1, command), ":0\r\n") == 0)
    }
}

START_TEST(one_wrong_clock_with_a_node_down_deletes_nothing)
{
    for (uint32_t i = 0; i < 4; i++) {
        int64_t error_s = i % 2 == 0 ? DAY_S : -DAY_S;
        begin(3);
        cluster_crash(cluster, 3, SIM_KILL);
        jump(2, 2, error_s);
        restart(i < 2 ? 2 : 1, 2);
        ck_assert(cluster_worker(cluster, 2)->clock.alarm);
        ck_assert_uint_eq(each("SET new", " v EX 60", "+OK\r\n"), KEYS);
        jump(2, 2, -error_s);
        restart(2, 3);
        ck_assert_uint_eq(each("EXISTS old", "", ":1\r\n") + each("EXISTS new", "", ":1\r\n"), KEYS + KEYS);
        ck_assert_uint_eq(set_until_next_hour(), KEYS);
        end();
    }
}
END_TEST

START_TEST(keys_expire_during_a_long_stop)
{
    for (uint32_t nodes = 1; nodes <= 3; nodes += 2) {
        begin(nodes);
        for (uint32_t node = 1; node <= nodes; node++) cluster_crash(cluster, node, SIM_KILL);
        jump(1, nodes, DAY_S);
        for (uint32_t node = 1; node <= nodes; node++) ck_assert(cluster_start(cluster, node));
        RUN_UNTIL(cluster_up(cluster, 1))
        ck_assert_uint_eq(each("SET new", " v EX 60", "+OK\r\n"), KEYS);
        ck_assert_uint_eq(each("EXISTS old", "", ":0\r\n"), KEYS);
        run_ms(3000);
        ck_assert_uint_eq(each("EXISTS new", "", ":1\r\n"), KEYS);
        end();
    }
}
END_TEST

START_TEST(keys_expire_on_a_node_that_restarts_cut_off)
{
    begin(3);
    ck_assert_uint_eq(each("SET brief", " v EX 3", "+OK\r\n"), KEYS);
    run_ms(1000);
    cut_off(1 << 1);
    restart(1, 1);
    defaults.level = KV_LEVEL_ANY;
    ck_assert_uint_eq(each("EXISTS brief", "", ":0\r\n"), KEYS);
    ck_assert_uint_gt(each("EXISTS old", "", ":1\r\n"), KEYS / 2); /* it may not know its last entries as committed */
    cut_off(0);
    end();
}
END_TEST

/* Its repair begins, and the others send it rows, before it has heard their clocks. */
START_TEST(a_wrong_start_leaves_no_trace_in_later_ap_writes)
{
    begin(3);
    create_ap("a", KV_KEY_HASH);
    cut_off(1 << 2);
    jump(2, 2, DAY_S);
    restart(2, 2);
    defaults.read_quorum = defaults.write_quorum = 1;
    ck_assert_str_eq(ask(2, "SET other v"), "+OK\r\n");
    cut_off(0);
    jump(2, 2, -DAY_S);
    run_ms(4000);

    cut_off(1 << 2);
    run_ms(3000);
    ck_assert_str_eq(ask(2, "SET k first"), "+OK\r\n");
    run_ms(1000);
    ck_assert_str_eq(ask(1, "SET k second"), "+OK\r\n");
    cut_off(0);
    run_ms(5000);
    defaults.read_quorum = KV_QUORUM_ALL;
    ck_assert_str_eq(ask(1, "GET k"), "$6\r\nsecond\r\n");
    end();
}
END_TEST

START_TEST(a_lone_node_survives_a_jump_and_is_reset_after_a_wrong_start)
{
    begin(1);
    jump(1, 1, DAY_S);
    run_ms(2000);
    ck_assert(cluster_worker(cluster, 1)->clock.alarm);
    ck_assert_uint_eq(each("EXISTS old", "", ":1\r\n"), KEYS);
    restart(1, 1);
    jump(1, 1, -DAY_S);
    ck_assert_uint_eq(set_until_next_hour(), 0);
    ck_assert_str_ne(ask(1, "KVCLOCK 1"), ":0\r\n"); /* a dry run tells what the reset will do */
    reset_clocks();
    ck_assert(!cluster_worker(cluster, 1)->clock.alarm);
    ck_assert_uint_eq(set_until_next_hour(), KEYS);
    end();
}
END_TEST

static const char *increment(uint64_t sequence)
{
    defaults.client[0] = 1;
    defaults.sequence = sequence;
    const char *reply = ask(1, "INCR counter");
    defaults.sequence = 0;
    return reply;
}

START_TEST(a_reset_revives_no_key_and_no_dedup_record)
{
    begin(3);
    ck_assert_str_eq(increment(1), ":1\r\n");
    jump(1, 3, DAY_S);
    run_ms(2000);
    ck_assert_uint_eq(each("SET brief", " v EX 2", "+OK\r\n"), KEYS);
    ck_assert_uint_eq(each("SET lasting", " v EX 600", "+OK\r\n"), KEYS);
    ck_assert_str_eq(increment(2), ":2\r\n");
    jump(1, 3, -DAY_S); /* background expiry finds nothing from here on */
    run_ms(4000);
    ck_assert_uint_gt(clock_reset_lead_s(cluster_worker(cluster, 1)), DAY_S - 10);
    ck_assert_uint_eq(each("EXISTS brief", "", ":0\r\n"), KEYS);
    cluster_crash(cluster, 3, SIM_POWER);
    run_ms(3000);
    reset_clocks();
    restart(1, 3);
    ck_assert_uint_eq(each("EXISTS brief", "", ":0\r\n") + each("EXISTS old", "", ":0\r\n"), KEYS + KEYS);
    ck_assert_uint_eq(each("EXISTS lasting", "", ":1\r\n"), KEYS);
    ck_assert_uint_eq(set_until_next_hour(), KEYS);
    ck_assert_str_eq(increment(2), ":2\r\n");
    ck_assert_str_eq(increment(1), ":3\r\n");
    for (uint32_t node = 1; node <= 3; node++) ck_assert_uint_eq(clock_reset_lead_s(cluster_worker(cluster, node)), 0);
    ask(1, "CLOCKSTEP set 1");
    ck_assert_int_eq(last.err, KV_BAD_ARGUMENT);
    end();
}
END_TEST

START_TEST(a_reset_revives_no_field_and_ends_none_early)
{
    begin(3);
    server_limits.expired_fields = 1; /* so that a hash takes several entries */
    jump(1, 3, DAY_S);
    run_ms(2000);
    ck_assert_uint_eq(each("HSETEX h", " EX 2 FIELDS 5 a 1 b 1 c 1 d 1 e 1", ":1\r\n"), KEYS);
    ck_assert_uint_eq(each("HSETEX h", " EX 60 FIELDS 1 lasting 1", ":1\r\n"), KEYS);
    jump(1, 3, -DAY_S); /* background expiry finds nothing from here on */
    run_ms(4000);
    ck_assert_uint_eq(each("HLEN h", "", ":1\r\n"), KEYS);
    reset_clocks();
    ck_assert_uint_eq(each("HKEYS h", "", "*1\r\n$7\r\nlasting\r\n"), KEYS);
    end();
    server_limits = server_limits_default;
}
END_TEST

/* One entry deletes at most 256 keys, and one page holds 4,096 records unless they belong to one key. */
START_TEST(a_reset_takes_many_long_keys_and_records_in_pages)
{
    enum { LONG_KEYS = 300, RECORDS = 4200 };
    static struct answer answers[RECORDS];
    char key[KV_SHORT_KEY_BYTES_MAX + 32];
    start((struct cluster_options){.nodes = 3});
    jump(1, 3, DAY_S);
    run_ms(2000);
    for (uint32_t i = 0; i < LONG_KEYS; i++) {
        (void)snprintf(key, sizeof key, "{counter}%0*u", KV_SHORT_KEY_BYTES_MAX, i);
        ask_args(1, KV_OP_SETEX, (struct kv_slice[]){kv_str(key), kv_str("3"), kv_str("v")}, 3);
    }
    defaults.client[0] = 1;
    for (uint32_t i = 0; i < RECORDS; i++) {
        defaults.sequence = i + 1;
        send_args(1, KV_OP_INCR, (struct kv_slice[]){kv_str("counter")}, 1, &answers[i]);
        if (i % 100 == 99) wait_for(&answers[i]);
    }
    defaults.sequence = 0;
    for (uint32_t i = 0; i < RECORDS; i++) kv_buf_free(&answers[i].text);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":301\r\n");
    jump(1, 3, -DAY_S); /* background expiry finds nothing from here on */
    run_ms(5000);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":1\r\n");
    reset_clocks();
    ck_assert_str_eq(ask(1, "DBSIZE"), ":1\r\n");
    ck_assert_str_eq(increment(1), ":1\r\n");
    ck_assert_str_eq(increment(RECORDS), ":4200\r\n");
    end();
}
END_TEST

/* The next leader proposes its first entry before it has applied the reset. */
START_TEST(a_reset_outlives_its_leader)
{
    begin(3);
    jump(1, 3, DAY_S);
    run_ms(2000);
    ck_assert_uint_eq(each("SET other", " v", "+OK\r\n"), KEYS);
    jump(1, 3, -DAY_S);
    run_ms(2000);
    uint32_t leader = map_leader(map_get(cluster_worker(cluster, 1), 1)), survivor = leader % 3 + 1;
    ask(leader, "KVCLOCK 1 RESET");
    const struct group *g = worker_group(cluster_worker(cluster, leader), 1);
    for (uint64_t ahead_ms = g->clock_ms; g->clock_ms >= ahead_ms;) ck_assert(sim_step(sim));
    cluster_crash(cluster, leader, SIM_POWER);
    run_ms(5000);
    ck_assert_str_eq(ask(survivor, "KVCLOCK 1"), ":0\r\n");
    restart(leader, leader);
    end();
}
END_TEST

/* Its first entry has no stamp of the group clock, and no write follows. */
START_TEST(keys_expire_under_a_new_leader_whose_group_clock_is_ahead)
{
    begin(3);
    jump(1, 3, -HOUR_S);
    run_ms(2000);
    ck_assert_uint_eq(each("SET brief", " v EX 6", "+OK\r\n"), KEYS);
    restart(1, 3);
    ck_assert_uint_eq(each("EXISTS brief", "", ":1\r\n"), KEYS);
    run_ms(7000);
    ck_assert_uint_eq(each("EXISTS brief", "", ":0\r\n"), KEYS);
    ck_assert_uint_eq(each("EXISTS old", "", ":1\r\n"), KEYS);
    end();
}
END_TEST

/* It learns that only from the entries behind its checkpoint, which it reads back from disk. */
START_TEST(keys_expire_under_a_new_leader_whose_log_is_ahead)
{
    begin(1);
    jump(1, 1, HOUR_S / 2);
    restart(1, 1);
    ck_assert_uint_eq(each("SET brief", " v EX 6", "+OK\r\n"), KEYS);
    jump(1, 1, -HOUR_S / 4);
    restart(1, 1);
    ck_assert_uint_eq(each("EXISTS brief", "", ":1\r\n"), KEYS);
    run_ms(7000);
    ck_assert_uint_eq(each("EXISTS brief", "", ":0\r\n"), KEYS);
    ck_assert_uint_eq(each("EXISTS old", "", ":1\r\n"), KEYS);
    end();
}
END_TEST

START_TEST(a_transaction_amid_a_reset_deletes_no_live_key)
{
    begin(3);
    jump(1, 3, DAY_S);
    run_ms(2000);
    ck_assert_uint_eq(each("SET other", " v", "+OK\r\n"), KEYS);
    jump(1, 3, -DAY_S);
    run_ms(2000);
    RUN_UNTIL(strcmp(ask(1, "KVCLOCK 1 RESET"), ":0\r\n") == 0)
    ck_assert_uint_eq(each("SET lock", " v EX 600", "+OK\r\n"), KEYS);
    uint32_t refused = 0;
    for (uint32_t i = 0; i < KEYS; i++) {
        ck_assert_str_ne(askf(1, "MSETNX lock%u w new%u w", i, i), ":1\r\n");
        refused += last.err == KV_BUSY;
    }
    ck_assert_uint_gt(refused, 0);
    reset_clocks();
    for (uint32_t i = 0; i < KEYS; i++) ck_assert_str_eq(askf(1, "MSETNX lock%u w new%u w", i, i), ":0\r\n");
    end();
}
END_TEST

static enum kv_err merge_first_two(void)
{
    struct kv_key at = map_descriptor(map_get(cluster_worker(cluster, 1), 1))->to;
    ask_args(1, KV_OP_KVMERGE, (struct kv_slice[]){kv_key_slice(&at)}, 1);
    run_ms(1000);
    return last.err;
}

START_TEST(a_merge_amid_a_reset_deletes_no_live_key)
{
    for (uint32_t first_reset = 1; first_reset <= 2; first_reset++) {
        begin(3);
        jump(1, 3, DAY_S);
        run_ms(2000);
        ck_assert_uint_eq(each("SET other", " v", "+OK\r\n"), KEYS);
        jump(1, 3, -DAY_S);
        run_ms(2000);
        RUN_UNTIL(strcmp(askf(1, "KVCLOCK %u RESET", first_reset), ":0\r\n") == 0)
        ck_assert_uint_eq(each("SET lock", " v EX 600", "+OK\r\n"), KEYS);
        enum kv_err err = merge_first_two();
        ck_assert_uint_eq(each("EXISTS lock", "", ":1\r\n"), KEYS);
        ck_assert_int_eq(err, KV_CONDITION);
        reset_clocks();
        ck_assert_int_eq(merge_first_two(), KV_OK);
        end();
    }
}
END_TEST

START_TEST(a_reset_that_stalls_says_so_and_lets_writes_go_on)
{
    begin(3);
    jump(1, 3, DAY_S);
    run_ms(2000);
    ck_assert_uint_eq(each("SET other", " v", "+OK\r\n"), KEYS);
    jump(1, 3, -DAY_S);
    run_ms(2000);
    uint32_t leader = map_leader(map_get(cluster_worker(cluster, 1), 1));
    ask(leader, "KVCLOCK 1 RESET");
    cluster_worker(cluster, leader)->expiry->reset.until_ns = 0;
    run_ms(100);
    ck_assert_uint_eq(each("SET other", " w", "+OK\r\n"), KEYS);
    ck_assert_ptr_nonnull(strstr(ask(leader, "KVCLOCK 1 RESET"), "; next: kvctl"));
    ck_assert_int_eq(last.err, KV_CONDITION);
    reset_clocks();
    end();
}
END_TEST

/* No majority agrees on the time, and the empty node has no group clock of its own to decide by. */
START_TEST(an_empty_node_gives_ap_keys_their_whole_lifetime)
{
    for (uint32_t wrong = 1; wrong <= 2; wrong++) {
        begin(3);
        struct kv_keyspace k = {
            .name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 1, .mode = KV_MODE_AP, .sloppy = true};
        define_keyspace(KV_OP_KSCREATE, &k);
        run_ms(2000);
        for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_KILL);
        cluster_wipe(cluster, 1);
        jump(wrong, wrong, -DAY_S);
        restart(1, 2);
        ck_assert_str_eq(ask(1, "SET new v EX 3600"), "+OK\r\n");
        restart(3, 3);
        ck_assert_str_eq(ask(3, "EXISTS new"), ":1\r\n");
        end();
    }
}
END_TEST

/* The checkpoints keep these group clocks, whatever the logs say later. */
static void stop_node_2_after_a_checkpoint(void)
{
    ck_assert_uint_eq(each("SET stamp", " v", "+OK\r\n"), KEYS);
    run_ms(1000);
    for (uint32_t node = 1; node <= 3; node++) store_checkpoint(cluster_worker(cluster, node)->store, NULL);
    run_ms(1000);
    cluster_crash(cluster, 2, SIM_KILL);
}

static void restart_with_node_2_and_expect_the_time_of_node_1(void)
{
    ck_assert_uint_eq(each("SET live", " v EX 3600", "+OK\r\n"), KEYS);
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 3, SIM_KILL);
    for (uint32_t node = 1; node <= 2; node++) ck_assert(cluster_start(cluster, node));
    RUN_UNTIL(cluster_up(cluster, 1) && cluster_up(cluster, 2))
    for (uint32_t ms = 0; ms < 5000; ms += 10) {
        for (uint32_t node = 1; node <= 2; node++) {
            const struct worker *w = cluster_worker(cluster, node);
            if (w->clock.trust == CLOCK_UNKNOWN && ms < 2000) continue;
            ck_assert_int_eq(w->clock.trust, CLOCK_ESTIMATED);
            uint64_t believed_ms = clock_believed_ms(&w->clock, env_now_ns(w->env), env_wall_ms(w->env));
            ck_assert_int_lt(llabs((int64_t)(believed_ms - env_wall_ms(cluster_worker(cluster, 1)->env))), 1000);
        }
        run_ms(10);
    }
    ck_assert_uint_eq(each("SET new", " v EX 3600", "+OK\r\n"), KEYS);
    restart(3, 3);
    ck_assert_uint_eq(each("EXISTS live", "", ":1\r\n") + each("EXISTS new", "", ":1\r\n"), KEYS + KEYS);
}

START_TEST(a_node_that_starts_with_the_time_of_its_stop_misleads_nobody)
{
    begin(3);
    stop_node_2_after_a_checkpoint();
    jump(1, 1, DAY_S);
    jump(3, 3, DAY_S);
    run_ms(4000);
    restart_with_node_2_and_expect_the_time_of_node_1();
    end();
}
END_TEST

START_TEST(a_node_that_missed_a_reset_misleads_nobody)
{
    begin(3);
    jump(1, 3, DAY_S);
    run_ms(4000);
    stop_node_2_after_a_checkpoint();
    jump(1, 1, -DAY_S);
    jump(3, 3, -DAY_S);
    run_ms(4000);
    reset_clocks();
    restart_with_node_2_and_expect_the_time_of_node_1();
    end();
}
END_TEST

/* Nothing tells whether the later clock is ahead, or the earlier one stood still during the stop. */
static void cut_power_for_an_hour_and_start_node_2_with_the_time_of_the_cut(void)
{
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_POWER);
    jump(1, 1, HOUR_S);
    jump(3, 3, HOUR_S);
    restart(1, 2);
}

START_TEST(lifetimes_count_from_the_later_of_two_clocks)
{
    static const char *const writes[][2] = {
        {"SET a v EX 600", "+OK\r\n"},
        {"SETEX b 600 v", "+OK\r\n"},
        {"MSET c v d v e v f v gone v", "+OK\r\n"},
        {"EXPIRE c 600", ":1\r\n"},
        {"GETEX d PX 600000", "$1\r\nv\r\n"},
        {"EVAL return(redis.call('expire',KEYS[1],600)) 1 e", ":1\r\n"},
        {"EVAL redis.call('setex',KEYS[1],600,1);redis.call('setex',KEYS[2],600,1) 2 f g", "_\r\n"},
        {"EXPIRE gone 0", ":1\r\n"},
        {"EXISTS gone", ":0\r\n"}};
    start((struct cluster_options){.nodes = 3});
    ck_assert_uint_eq(each("SET old", " v EX 600", "+OK\r\n"), KEYS);
    cut_power_for_an_hour_and_start_node_2_with_the_time_of_the_cut();
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) ck_assert_str_eq(ask(1, writes[i][0]), writes[i][1]);
    ck_assert_uint_eq(each("EXISTS old", "", ":1\r\n"), KEYS);
    restart(3, 3);
    ck_assert_uint_eq(each("EXISTS old", "", ":0\r\n"), KEYS);
    ck_assert_str_eq(ask(1, "EXISTS a b c d e f g"), ":7\r\n");
    ck_assert_int_le(strtol(ask(1, "TTL a") + 1, NULL, 10), 600);
    end();
}
END_TEST

START_TEST(ap_lifetimes_count_from_the_later_of_two_clocks)
{
    begin(3);
    struct kv_keyspace k = {.name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 1, .mode = KV_MODE_AP};
    define_keyspace(KV_OP_KSCREATE, &k);
    run_ms(2000);
    cut_power_for_an_hour_and_start_node_2_with_the_time_of_the_cut();
    ck_assert_str_eq(ask(1, "SET a v EX 600"), "+OK\r\n");
    ck_assert_str_eq(ask(2, "SET b v"), "+OK\r\n");
    ck_assert_str_eq(ask(2, "EXPIRE b 600"), ":1\r\n");
    restart(3, 3);
    ck_assert_str_eq(ask(3, "EXISTS a b"), ":2\r\n");
    end();
}
END_TEST

static void put_over_http(const char *wanted)
{
    struct test_socket s;
    socket_open(&s, HTTP_PORT);
    kv_buf_append_text(&s.out, "PUT /v1/kv/a/k?ttl=1h HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1\r\n\r\nv");
    socket_flush(&s);
    run_ms(100);
    cut_off(0);
    RUN_UNTIL(socket_has(&s, "\r\n\r\n"))
    ck_assert_msg(socket_has(&s, wanted), "%.*s", (int)s.in.size, (const char *)kv_buf_slice(&s.in).data);
    socket_close(&s);
}

START_TEST(a_sibling_gets_no_deadline_from_an_unchecked_clock)
{
    char why[256];
    begin(3);
    struct kv_keyspace k = {
        .name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 1, .mode = KV_MODE_AP, .sloppy = true};
    k.conflict = KV_CONFLICT_SIBLINGS;
    define_keyspace(KV_OP_KSCREATE, &k);
    run_ms(2000);
    store_checkpoint(cluster_worker(cluster, 1)->store, NULL);
    run_ms(1000);
    cluster_crash(cluster, 1, SIM_KILL);
    cut_off(1 << 1);
    jump(1, 1, -DAY_S);
    ck_assert(cluster_start(cluster, 1));
    RUN_UNTIL(cluster_up(cluster, 1))
    struct worker *w = cluster_worker(cluster, 1);
    struct config *c = &node_of(cluster, 1)->config;
    (void)snprintf(c->http_host, sizeof c->http_host, "127.0.0.1");
    c->http_port = HTTP_PORT;
    ck_assert_msg(http_start(w, why, sizeof why) == KV_OK, "%s", why);
    struct http_server *http = w->http;
    client_env = w->env;
    put_over_http("has not checked its clock");
    run_ms(4000);
    put_over_http("HTTP/1.1 200");
    ck_assert_str_eq(ask(2, "EXISTS k"), ":1\r\n");
    end();
    http_destroy(http);
}
END_TEST

SHARED_START_MAIN("wall_clocks", (struct cluster_options){.nodes = 3}, one_wrong_clock_with_a_node_down_deletes_nothing,
                  keys_expire_during_a_long_stop, keys_expire_on_a_node_that_restarts_cut_off,
                  a_wrong_start_leaves_no_trace_in_later_ap_writes,
                  a_lone_node_survives_a_jump_and_is_reset_after_a_wrong_start,
                  a_reset_revives_no_field_and_ends_none_early, a_reset_revives_no_key_and_no_dedup_record,
                  a_reset_outlives_its_leader, a_transaction_amid_a_reset_deletes_no_live_key,
                  a_merge_amid_a_reset_deletes_no_live_key, keys_expire_under_a_new_leader_whose_group_clock_is_ahead,
                  keys_expire_under_a_new_leader_whose_log_is_ahead, a_reset_takes_many_long_keys_and_records_in_pages,
                  a_reset_that_stalls_says_so_and_lets_writes_go_on, an_empty_node_gives_ap_keys_their_whole_lifetime,
                  a_node_that_starts_with_the_time_of_its_stop_misleads_nobody,
                  a_node_that_missed_a_reset_misleads_nobody, a_sibling_gets_no_deadline_from_an_unchecked_clock,
                  lifetimes_count_from_the_later_of_two_clocks, ap_lifetimes_count_from_the_later_of_two_clocks)
