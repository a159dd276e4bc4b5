/* One fault at each moment of two batches in a row: while a script is sent, waits, is logged, and is answered. */
#include "server/txn/script/script_impl.h"
#include "server/txn/txn.h"
#include "tests/unit/sim/batch/scripts.h"

enum fault { KILL_LEADER, KILL_ORIGIN, POWER_LOSS, PAUSE_LEADER, RESET_LINKS, HAND_OVER, SPLIT, MERGE };
enum { SCRIPTS = 3 };
/* A message takes 0.1 ms and a sync 1 ms. */
static const uint64_t moments_us[] = {50, 150, 700, 1350, 1450, 2000, 2750};

/* Its two keys are equal unless it is applied in part. A split at "b" parts them. */
static const char SCRIPT[] = "local n = redis.call('incr', KEYS[1]) return redis.call('incr', 'c') == n and n or -1";

static void reshape(enum kv_op op, const char *key)
{
    send_reshape(leader_of("a"), op, key, &last);
    const char *reply = wait_for(&last);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
}

static void strike(enum fault fault, uint32_t leader, uint32_t origin)
{
    switch (fault) {
    case KILL_LEADER: cluster_crash(cluster, leader, SIM_POWER); break;
    case KILL_ORIGIN: cluster_crash(cluster, origin, SIM_KILL); break;
    case POWER_LOSS:
        for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_POWER);
        for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
        break;
    case PAUSE_LEADER: sim_host_pause(cluster_host(cluster, leader), KV_MS(2500)); break;
    case RESET_LINKS: sim_cut_connections(sim, cluster_host(cluster, origin), NULL); break;
    case HAND_OVER: cluster_transfer(cluster, leader); break;
    case SPLIT: reshape(KV_OP_KVSPLIT, "b"); break;
    case MERGE: reshape(KV_OP_KVMERGE, "h"); break;
    }
}

static void restore(enum fault fault)
{
    for (uint32_t node = 1; node <= 3; node++)
        if (!cluster_up(cluster, node)) ck_assert(cluster_start(cluster, node));
    run_for(KV_MS(300));
    settle();
    if (fault == SPLIT) reshape(KV_OP_KVMERGE, "b");
    if (fault == MERGE) reshape(KV_OP_KVSPLIT, "h");
    run_for(KV_MS(300));
}

/* A script that its origin cannot answer has a sequence number of its client's, who sends it again. */
static void send_numbered(uint32_t node, uint64_t sequence, struct answer *a)
{
    defaults.sequence = sequence;
    send_script(node, KV_OP_EVAL, SCRIPT, "a", a);
    defaults.sequence = 0;
}

static void strike_every_moment(enum fault fault)
{
    bool loses_origin = fault == KILL_ORIGIN || fault == POWER_LOSS;
    struct answer answers[SCRIPTS] = {0};
    int count = 0;
    start_partitioned();
    defaults.deadline_ms = 10000;
    for (size_t moment = 0; moment < sizeof moments_us / sizeof moments_us[0]; moment++) {
        teach(SCRIPT);
        uint32_t leader = leader_of("a"), origin = leader % 3 + 1;
        uint64_t first = (uint64_t)count + 1, wait_ns = moments_us[moment] * 1000, lead_ns = KV_MS(1) / 25;
        for (uint64_t i = 0; i < SCRIPTS; i++) {
            send_numbered(origin, loses_origin ? first + i : 0, &answers[i]);
            if (i == 0) run_for(lead_ns); /* the others wait for its batch */
        }
        run_for(wait_ns - lead_ns);
        strike(fault, leader, origin);
        if (!loses_origin) RUN_UNTIL(answers[0].done && answers[1].done && answers[2].done)
        restore(fault);

        unsigned seen = 0;
        for (uint64_t i = 0; i < SCRIPTS; i++) {
            int before = answers[i].done ? number_of(&answers[i]) : 0;
            if (loses_origin) send_numbered(2, first + i, &answers[i]);
            int number = loses_origin ? number_of(&answers[i]) : before;
            ck_assert_msg(number > count && number <= count + SCRIPTS, "moment %zu: %d", moment, number);
            ck_assert(before == 0 || before == number);
            seen |= 1U << (number - count - 1);
        }
        ck_assert_uint_eq(seen, (1U << SCRIPTS) - 1);
        count += SCRIPTS;
    }
    send_numbered(1, 0, answers);
    ck_assert_int_eq(number_of(answers), count + 1);
    finish_alike();
}

START_TEST(the_leader_dies)
{
    strike_every_moment(KILL_LEADER);
}
END_TEST

START_TEST(the_client_sends_it_again)
{
    strike_every_moment(KILL_ORIGIN);
    strike_every_moment(POWER_LOSS);
}
END_TEST

START_TEST(leadership_moves)
{
    strike_every_moment(PAUSE_LEADER);
    strike_every_moment(HAND_OVER);
}
END_TEST

START_TEST(the_origin_sends_it_again)
{
    strike_every_moment(RESET_LINKS);
}
END_TEST

START_TEST(partitions_split_and_merge)
{
    strike_every_moment(SPLIT);
    strike_every_moment(MERGE);
}
END_TEST

/* The first leader commits it and dies. The next one lacks its source, unless that is the origin. */
START_TEST(a_script_that_is_resent_and_returned_runs_once)
{
    struct script_sha sha = script_sha_of(kv_str(INCR));
    struct answer answer = {0};
    for (uint32_t i = 0; i < 2; i++) {
        start_partitioned();
        uint32_t leader = leader_of("a"), origin = (leader + i) % 3 + 1;
        ask_args(origin, KV_OP_EVAL_RO, (struct kv_slice[]){kv_str(INCR), kv_str("0")}, 2); /* only it has the source */
        ck_assert_str_eq(ask_script(origin, KV_OP_EVALSHA, sha.text, "a"), ":1\r\n");
        send_script(origin, KV_OP_EVALSHA, sha.text, "a", &answer);
        run_for(KV_MS(1) * 3 / 4); /* its entry is with the followers */
        ck_assert(!answer.done);
        cluster_crash(cluster, leader, SIM_KILL);
        ck_assert_int_eq(number_of(&answer), 2);
        finish();
    }
}
END_TEST

START_TEST(a_leader_that_is_cut_off_answers_no_read)
{
    struct answer stale = {0};
    start_partitioned();
    teach("return redis.call('get', KEYS[1])");
    ask(1, "SET a old");
    uint32_t leader = leader_of("a"), other = leader % 3 + 1;
    for (uint32_t node = 1; node <= 3; node++) {
        if (node == leader) continue;
        sim_link_block(sim, cluster_host(cluster, leader), cluster_host(cluster, node));
        sim_link_block(sim, cluster_host(cluster, node), cluster_host(cluster, leader));
    }
    sim_host_pause(cluster_host(cluster, leader), KV_SECONDS(5));
    run_for(KV_SECONDS(3));
    ck_assert_str_eq(ask(other, "SET a new"), "+OK\r\n");
    struct worker *w = cluster_worker(cluster, leader);
    w->txn->scripts->check_ns = UINT64_MAX; /* else it would first ask partition 0 about its scripts */
    send_script(leader, KV_OP_EVAL_RO, "return redis.call('get', KEYS[1])", "a", &stale);
    txn_run(w); /* before a tick tells it that it leads no more */
    ck_assert_ptr_null(strstr(wait_for(&stale), "old"));
    kv_buf_free(&stale.text);
    finish();
}
END_TEST

SHARED_START_MAIN("batch_faults", partitioned_options, the_leader_dies, the_client_sends_it_again, leadership_moves,
                  the_origin_sends_it_again, a_script_that_is_resent_and_returned_runs_once, partitions_split_and_merge,
                  a_leader_that_is_cut_off_answers_no_read)
