/* Blocking commands and polls over Redis connections: what they cost, and what a fault at each step does to them. */
#include "client/wire/resp.h"
#include "server/core/limits.h"
#include "server/keys/feed/wakeups.h"
#include "server/protocol/gateway/blocking_impl.h"
#include "server/replica/group/group.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/sim/redis_clients.h"

enum { STEP_US = 150, STEPS = 30 /* together longer than a probe and a commit */ };

static struct client *dial(uint32_t node)
{
    struct client *c = connect_to(node);
    say(c, "SELECT q\n");
    expect(c, "+OK\r\n");
    return c;
}

/* The keys a, h, p and w lie in four partitions. */
static void begin_with(uint32_t replicas, struct cluster_options options)
{
    struct kv_slice splits[] = {kv_str("g"), kv_str("o"), kv_str("v")};
    options.nodes = 3;
    options.seed = 1;
    start(options);
    cluster_coordinate(cluster, false);
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("q"),
                                                          .kind = KV_KEY_RANGE,
                                                          .replicas = replicas,
                                                          .partitions = 4,
                                                          .splits = splits,
                                                          .split_count = 3});
    clients_begin();
}

static void begin(uint32_t replicas)
{
    begin_with(replicas, (struct cluster_options){0});
}

/* Of the keyspace, on node 1. */
static uint64_t entries(void)
{
    uint64_t sum = 0, id;
    uint32_t cursor = 0;
    run_us(300000);
    for (void *g; kv_map_next(&cluster_worker(cluster, 1)->groups, &cursor, &id, &g);)
        if (((struct group *)g)->descriptor.keyspace == defaults.keyspace) sum += ((struct group *)g)->applied;
    return sum;
}

static uint64_t reads(void)
{
    uint64_t sum = 0;
    for (uint32_t node = 1; node <= 3; node++)
        sum += cluster_worker(cluster, node)->replicas->reads[KV_LEVEL_LINEARIZABLE];
    return sum;
}

static uint32_t clients_with(const char *text)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < client_count; i++) count += has(&clients[i], text);
    return count;
}

static uint32_t follower_of(const char *key)
{
    return leader_of(key) % 3 + 1;
}

/* ---- cost ---- */

START_TEST(idle_workers_log_nothing)
{
    begin(3);
    for (uint32_t i = 0; i < 300; i++) dial(1 + i % 3)->again = "BRPOP a h p w 0.05\n";
    uint64_t before = entries(), reads_before = reads();
    for (uint32_t i = 0; i < client_count; i++) say(&clients[i], clients[i].again);
    ck_assert_uint_eq(entries(), before);
    ck_assert_uint_gt(timeouts, 1000);
    ck_assert_uint_lt(reads() - reads_before, timeouts); /* not one for each key of each command */
    ck_assert_uint_eq(clients_with("-"), 0);
    end();
}
END_TEST

/* Clients that arrive while the element is still there must not all go for it. */
START_TEST(arrivals_send_one_pop_for_one_element)
{
    begin(3);
    for (uint32_t i = 0; i < 50; i++) dial(follower_of("a"));
    ask(1, "RPUSH a job");
    uint64_t before = entries();
    for (uint32_t i = 0; i < client_count; i++, run_us(20)) say(&clients[i], "BRPOP a h p w 0\n");
    ck_assert_uint_eq(entries(), before + 1);
    ck_assert_uint_eq(clients_with("job"), 1);
    end();
}
END_TEST

static const struct herd {
    const char *wait, *push;
    uint32_t served;
} herds[] = {
    {"BRPOP a h p w 0\n", "RPUSH a job", 1},
    {"BLMPOP 0 2 a h LEFT\n", "RPUSH a job job job job job job job job", 8},
    {"BZPOPMIN a w 0\n", "ZADD a 1 job", 1},
    {"XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >\n", "XADD s * f job", 1},
};

START_TEST(one_element_wakes_one_waiter)
{
    const struct herd *h = &herds[_i];
    begin(3);
    ask(1, "XGROUP CREATE s g 0 MKSTREAM");
    for (uint32_t i = 0; i < 90; i++) say(dial(1 + i % 3), h->wait);
    for (uint32_t round = 1; round <= 4; round++) {
        uint64_t before = entries(), reads_before = reads();
        ask(1, h->push);
        run_us(15000); /* less than the leader's grace period */
        ck_assert_uint_eq(clients_with("job"), round * h->served);
        ck_assert_uint_le(entries(), before + 2 + 3 * (h->served - 1)); /* the nodes may race in a burst */
        ck_assert_uint_le(reads() - reads_before, 12 * h->served);
    }
    end();
}
END_TEST

START_TEST(each_group_and_each_reader_gets_an_entry)
{
    begin(3);
    ask(1, "XGROUP CREATE s g 0 MKSTREAM");
    ask(1, "XGROUP CREATE s other 0");
    for (uint32_t i = 0; i < 6; i++) {
        say(dial(1 + i % 3), "XREADGROUP GROUP g c BLOCK 0 STREAMS s >\n");
        say(dial(1 + i % 3), "XREADGROUP GROUP other c BLOCK 0 STREAMS s >\n");
        say(dial(1 + i % 3), "XREAD BLOCK 0 STREAMS s $\n");
    }
    uint64_t before = entries();
    ask(1, "XADD s * f job");
    run_us(15000);
    ck_assert_uint_eq(clients_with("job"), 1 + 1 + 6);
    ck_assert_uint_eq(entries(), before + 3);
    end();
}
END_TEST

/* Whatever its node sends for the consumer reaches the leader after the consumer has closed and the job has come. */
START_TEST(a_group_notes_a_consumer_and_gives_it_nothing_once_it_has_closed)
{
    begin(3);
    ask(1, "XGROUP CREATE s g 0 MKSTREAM");
    uint32_t leader = leader_of("s"), node = follower_of("s");
    struct client *idle = dial(node), *gone = dial(node);
    say(idle, "XREADGROUP GROUP g idle BLOCK 20 STREAMS s >\n");
    expect(idle, NIL);
    ck_assert_ptr_nonnull(strstr(ask(1, "XINFO CONSUMERS s g"), "name\r\n$4\r\nidle"));
    sim_link_delay(sim, cluster_host(cluster, node), cluster_host(cluster, leader), KV_MS(50));
    say(gone, "XREADGROUP GROUP g gone BLOCK 0 NOACK STREAMS s >\n");
    run_us(5000 + 50000 * (uint64_t)_i);
    env->ops->close(env, &gone->conn);
    run_us(5000);
    ask(leader, "XADD s * f job");
    run_us(300000);
    ck_assert_ptr_nonnull(strstr(ask(leader, "XREADGROUP GROUP g next STREAMS s >"), "job"));
    end();
}
END_TEST

START_TEST(waiters_outlast_a_pause_beyond_their_probes_deadlines)
{
    begin(1);
    uint32_t leader = leader_of("a");
    for (uint32_t node = 1; node <= 3; node++) say(dial(node), "BLPOP a 0\n");
    RUN_UNTIL(wakeups_have_keys(cluster_worker(cluster, leader)))
    sim_host_pause(cluster_host(cluster, leader), KV_SECONDS(15));
    run_ms(20000);
    ck_assert_str_eq(ask(leader, "RPUSH a job job job"), ":3\r\n");
    for (uint32_t i = 0; i < 3; i++) expect(&clients[i], "*2\r\n$1\r\na\r\n$3\r\njob\r\n");
    RUN_UNTIL(!wakeups_have_keys(cluster_worker(cluster, leader)))
    end();
}
END_TEST

START_TEST(empty_polls_log_nothing)
{
    static const char *const polls[][2] = {
        {"LPOP a\n", "$-1\r\n"},
        {"RPOP a 2\n", NIL},
        {"LMOVE a a2 LEFT LEFT\n", "$-1\r\n"},
        {"RPOPLPUSH a w\n", "$-1\r\n"},
        {"LMPOP 3 a h w LEFT\n", NIL},
        {"SPOP h\n", "$-1\r\n"},
        {"SPOP h 3\n", "*0\r\n"},
        {"ZPOPMIN p\n", "*0\r\n"},
        {"ZMPOP 2 p w MAX\n", NIL},
        {"XREADGROUP GROUP g c STREAMS s >\n", NIL},
        {"XREADGROUP GROUP g both STREAMS s x > >\n", NIL},
        {"LPOP a\nLLEN h\nRPOP h\nZPOPMAX w\n", "$-1\r\n:0\r\n$-1\r\n*0\r\n"},
    };
    begin(3);
    ask(1, "XGROUP CREATE s g 0 MKSTREAM");
    ask(1, "XGROUP CREATE x g 0 MKSTREAM");
    for (uint32_t node = 1; node <= 3; node++) {
        struct client *c = dial(node);
        run_us(20000000); /* the groups become quiet, and their leases end */
        uint64_t before = entries();
        say(c, polls[0][0]);
        expect(c, polls[0][1]);
        ck_assert_uint_eq(entries(), before);
        say(c, "XREADGROUP GROUP g c STREAMS s >\n"); /* each group notes that its consumer is still there */
        expect(c, NIL);
        say(c, "XREADGROUP GROUP g c STREAMS x >\n");
        expect(c, NIL);
        ck_assert_uint_eq(entries(), before + 2);
        say(c, "XREADGROUP GROUP g both STREAMS s x > >\n");
        expect(c, NIL);
        ck_assert_ptr_nonnull(strstr(ask(1, "XINFO CONSUMERS x g"), "both"));
        run_us(100000);
        before = entries();
        for (size_t i = 0; i < sizeof polls / sizeof polls[0]; i++) {
            say(c, polls[i][0]);
            expect(c, polls[i][1]);
        }
        ck_assert_uint_eq(entries(), before);
    }
    say(clients, "RPUSH a 1 2\nLPOP a\nRPOPLPUSH a w\nLPOP a\nLMPOP 2 a w LEFT\n");
    expect(clients, ":2\r\n$1\r\n1\r\n$1\r\n2\r\n$-1\r\n*2\r\n$1\r\nw\r\n*1\r\n$1\r\n2\r\n");
    end();
}
END_TEST

static uint64_t stored_rows_read(uint32_t node)
{
    struct store_stats stats;
    store_stats(cluster_worker(cluster, node)->store, &stats);
    return stats.cache_hits + stats.cache_misses;
}

/* Every replica runs the write, so what the leader reads beyond a follower is the poll's. */
START_TEST(a_poll_stops_at_its_first_entry)
{
    enum { ENTRIES = 100 };
    begin(3);
    ask(1, "XGROUP CREATE s g 0 MKSTREAM");
    for (uint32_t i = 0; i < ENTRIES; i++) ask(1, "XADD s * f v");
    ask(1, "XREADGROUP GROUP g c STREAMS s >");
    run_us(300000);
    for (uint32_t node = 1; node <= 3; node++) store_checkpoint(cluster_worker(cluster, node)->store, NULL);
    run_us(300000);
    uint32_t leader = leader_of("s"), follower = leader % 3 + 1;
    struct client *c = dial(leader);
    uint64_t on_leader = stored_rows_read(leader), on_follower = stored_rows_read(follower);
    say(c, "XREADGROUP GROUP g c STREAMS s 0\n");
    run_us(300000);
    ck_assert(has(c, "*100\r\n"));
    on_leader = stored_rows_read(leader) - on_leader;
    on_follower = stored_rows_read(follower) - on_follower;
    ck_assert_uint_ge(on_follower, ENTRIES);
    ck_assert_uint_lt(on_leader, on_follower + ENTRIES / 4);
    end();
}
END_TEST

/* ---- pipelined pops ---- */

static void say_repeated(struct client *c, const char *command, uint32_t count, const char *behind)
{
    struct kv_buf text = {0};
    for (uint32_t i = 0; i < count; i++) kv_buf_append_text(&text, command);
    kv_buf_append(&text, behind, strlen(behind) + 1);
    say(c, (const char *)text.data);
    kv_buf_free(&text);
}

/* `reply` has a '#' for the job's number. */
static void expect_jobs(struct client *c, const char *reply, uint32_t count)
{
    struct kv_buf text = {0};
    int before = (int)strcspn(reply, "#");
    for (uint32_t i = 0; i < count; i++) kv_buf_printf(&text, "%.*s%03u%s", before, reply, i, reply + before + 1);
    kv_buf_append_u8(&text, 0);
    expect(c, (const char *)text.data);
    kv_buf_free(&text);
}

static void push_jobs(const char *push, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        char command[32];
        (void)snprintf(command, sizeof command, "%s %03u", push, i);
        ask(1, command);
    }
}

static const struct pipelined_pop {
    const char *push, *pop, *reply;
} pipelined_pops[] = {
    {"LPUSH a", "BRPOPLPUSH a b 5\n", "$3\r\n#\r\n"},
    {"LPUSH a", "BRPOPLPUSH a w 5\n", "$3\r\n#\r\n"},
    {"RPUSH h", "BLPOP a h w 0\n", "*2\r\n$1\r\nh\r\n$3\r\n#\r\n"},
    {"ZADD a 1", "BZPOPMIN a 0\n", "*3\r\n$1\r\na\r\n$3\r\n#\r\n$1\r\n1\r\n"},
};

START_TEST(pipelined_pops_share_entries)
{
    enum { JOBS = 200 };
    const struct pipelined_pop *p = &pipelined_pops[_i / 2];
    begin(3);
    push_jobs(p->push, JOBS);
    struct client *c = dial(_i % 2 == 0 ? leader_of("a") : follower_of("a"));
    uint64_t before = entries();
    say_repeated(c, p->pop, JOBS, "");
    expect_jobs(c, p->reply, JOBS);
    ck_assert_uint_le(entries() - before, JOBS / 10);
    end();
}
END_TEST

START_TEST(pipelined_pops_stop_at_the_first_that_must_wait)
{
    begin(3);
    push_jobs("LPUSH a", 5);
    struct client *c = dial(follower_of("a")), *later = dial(follower_of("a"));
    say_repeated(c, "BRPOPLPUSH a b 0\n", 7, "RPUSH behind 1\n");
    run_us(300000);
    expect_jobs(c, "$3\r\n#\r\n", 5);
    say(later, "BRPOP a 0\n");
    run_us(300000);
    ask(1, "LPUSH a 005 next");
    expect(later, "*2\r\n$1\r\na\r\n$4\r\nnext\r\n"); /* It waited before the seventh pop began. */
    expect_jobs(c, "$3\r\n#\r\n", 6);
    ck_assert_str_eq(ask(1, "LLEN behind"), ":0\r\n");
    kv_buf_clear(&c->in);
    ask(1, "LPUSH a last");
    expect(c, "$4\r\nlast\r\n:1\r\n");
    end();
}
END_TEST

START_TEST(pipelined_pops_beyond_the_limits_of_a_transaction_run_alone)
{
    begin(3);
    push_jobs("LPUSH a", 30);
    server_limits.txn_items = 4;
    struct client *c = dial(follower_of("a"));
    say_repeated(c, "BRPOPLPUSH a b 0\n", 30, "");
    expect_jobs(c, "$3\r\n#\r\n", 30);
    server_limits = server_limits_default;
    end();
}
END_TEST

/* ---- a fault at each step ---- */

enum fault { FAULT_CUT, FAULT_LOST_REPLY, FAULT_CRASH, FAULTS };

/* Between the gateway and the leader. The cluster is whole again afterwards. */
static void strike(enum fault fault, uint32_t gateway, uint32_t leader)
{
    struct sim_host *from = cluster_host(cluster, leader), *to = cluster_host(cluster, gateway);
    if (fault == FAULT_LOST_REPLY) {
        sim_link_block(sim, from, to);
        run_us(10000);
    }
    if (fault == FAULT_CRASH) cluster_crash(cluster, leader, SIM_KILL);
    else (void)sim_cut_connections(sim, from, to);
    sim_link_open(sim, from, to);
    if (fault == FAULT_CRASH) ck_assert(cluster_start(cluster, leader));
    run_us(1500000);
    settle();
}

static const struct story {
    const char *before, *commands, *replies, *length;
} stories[] = {
    {"RPUSH a job", "LPOP a\n", "$3\r\njob\r\n", ":0\r\n"},
    {"RPUSH a job", "BLPOP a w 0\n", "*2\r\n$1\r\na\r\n$3\r\njob\r\n", ":0\r\n"},
    {"RPUSH a 5 4 3 2 1", "BRPOPLPUSH a b 0\nBRPOPLPUSH a b 0\nBRPOPLPUSH a b 0\nBRPOPLPUSH a b 0\n",
     "$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n$1\r\n4\r\n", ":1\r\n"},
    {"LLEN a", "LPOP a\nRPUSH a job\n", "$-1\r\n:1\r\n", ":1\r\n"},
};

START_TEST(a_pop_that_is_sent_again_runs_once_and_in_order)
{
    const struct story *s = &stories[_i / FAULTS];
    begin(3);
    for (uint32_t step = 0; step < STEPS; step += 1 + step / 4) {
        uint32_t leader = leader_of("a"), gateway = follower_of("a");
        struct client *c = dial(gateway);
        ask(leader, s->before);
        say(c, s->commands);
        run_us(step * STEP_US);
        strike((enum fault)_i, gateway, leader);
        expect(c, s->replies);
        ck_assert_str_eq(ask(gateway, "LLEN a"), s->length);
        ask(gateway, "DEL a");
    }
    end();
}
END_TEST

/* Its dedup record may be gone by then, and a second run would lose an element. */
START_TEST(a_pop_in_doubt_is_not_sent_again_for_ever)
{
    /* Its probe passes by a lease. Each node alone holds a part of `default`, so none sends its clients away. */
    begin_with(3, (struct cluster_options){.replicas = 1, .tune = read_by_leases});
    uint32_t leader = leader_of("a");
    struct client *c = dial(leader);
    ask(leader, "RPUSH a first second");
    for (uint32_t node = 1; node <= 3; node++)
        if (node != leader) sim_host_pause(cluster_host(cluster, node), KV_MS(KV_REPEAT_MS_MAX + 5000));
    say(c, "BLPOP a 0\n");
    run_us((KV_REPEAT_MS_MAX + UINT64_C(5000)) * 1000);
    ck_assert(has(c, "-UNCERTAIN") && has(c, "(applied: maybe)"));
    RUN_UNTIL(strcmp(ask(leader, "LINDEX a -1"), "$6\r\nsecond\r\n") == 0)
    end();
}
END_TEST

/* Else its later pops would run again, and the elements that they have taken would be lost without a word. */
START_TEST(each_pop_of_a_batch_in_doubt_is_uncertain)
{
    begin_with(3, (struct cluster_options){.replicas = 1, .tune = read_by_leases});
    uint32_t leader = leader_of("a");
    struct client *c = dial(leader);
    push_jobs("LPUSH a", 5);
    say(c, "BRPOPLPUSH a b 0\n");
    expect_jobs(c, "$3\r\n#\r\n", 1);
    for (uint32_t node = 1; node <= 3; node++)
        if (node != leader) sim_host_pause(cluster_host(cluster, node), KV_MS(KV_REPEAT_MS_MAX + 5000));
    say_repeated(c, "BRPOPLPUSH a b 0\n", 3, "ECHO end\n");
    run_us((KV_REPEAT_MS_MAX + UINT64_C(5000)) * 1000);
    struct kv_slice replies = kv_buf_slice(&c->in);
    struct resp_value v;
    for (uint32_t i = 0; i < 2; i++) /* The network may have cut the third pop off the batch. */
        ck_assert(resp_next(&replies, SIZE_MAX, &v) == KV_OK && memcmp(v.text.data, "UNCERTAIN", 9) == 0);
    RUN_UNTIL(has(c, "end"))
    RUN_UNTIL(strcmp(ask(leader, "LINDEX a 0"), "$3\r\n004\r\n") == 0)
    end();
}
END_TEST

START_TEST(no_wakeup_is_lost)
{
    begin(3);
    for (uint32_t step = 0; step < STEPS; step += 2 + step / 3) {
        uint32_t leader = leader_of("h"), gateway = follower_of("h"), served = clients_with("job");
        struct client *producer = dial(gateway);
        for (uint32_t i = 0; i < 4; i++) say(dial(i % 2 ? gateway : gateway % 3 + 1), "BLPOP a h w 0\n");
        run_us(10000);
        say(producer, "RPUSH h job job job job\n");
        run_us(2 * step * STEP_US);
        strike((enum fault)_i, gateway, leader);
        RUN_UNTIL(clients_with("job") == served + 4)
    }
    end();
}
END_TEST

/* An element of h wakes the client and is taken by a rival. The attempt has found a empty and still waits for h's
 * leader when a gets an element. No further change follows. */
START_TEST(news_during_an_attempt_is_kept)
{
    begin(3);
    uint32_t gateway = leader_of("a"), far = leader_of("h"), during = 0;
    ck_assert_uint_ne(gateway, far);
    struct client *c = dial(gateway), *rival = dial(far);
    sim_link_delay(sim, cluster_host(cluster, gateway), cluster_host(cluster, far), KV_MS(20));
    for (uint32_t step = 0; step < STEPS; step++) {
        say(c, "BLPOP a h 0\n");
        run_us(200000);
        say(rival, "RPUSH h bait\n");
        run_us(5000);
        say(rival, "LPOP h\n");
        run_us(step * 2000);
        expect(rival, "$4\r\nbait\r\n");
        const struct kv_list *trying = &cluster_worker(cluster, gateway)->blocking->trying;
        bool was_trying = !kv_list_is_empty(trying);
        ask(gateway, "RPUSH a job");
        run_us(1000);
        during += was_trying && !kv_list_is_empty(trying);
        RUN_UNTIL(has(c, "job"))
    }
    ck_assert_uint_gt(during, 0);
    end();
}
END_TEST

START_TEST(a_narrowed_pop_that_loses_its_element_tries_the_other_keys)
{
    begin(3);
    struct client *c = dial(follower_of("a")), *rival = dial(leader_of("a"));
    uint32_t losses = 0;
    for (uint32_t step = 0; step < STEPS; step++) {
        ask(1, "RPUSH a first");
        ask(1, "RPUSH w second");
        say(rival, "LPOP a\n");
        run_us(step * STEP_US);
        say(c, "BLPOP a w 0.001\n");
        run_us(50000);
        ck_assert(has(rival, "first") ? has(c, "second") : has(c, "first"));
        losses += has(c, "second");
    }
    ck_assert_uint_gt(losses, 0);
    end();
}
END_TEST

/* The first waiter is on another node than the second. It closes, or its node stands still. */
/* The groups acknowledge one after the other, so each change meets all the others waiting. */
START_TEST(an_entry_costs_each_waiting_group_a_few_reads)
{
    enum { GROUPS = 60 };
    char text[160];
    begin(3);
    for (uint32_t i = 0; i < GROUPS; i++) {
        (void)snprintf(text, sizeof text, "XGROUP CREATE a g%u $ MKSTREAM", i);
        ask(1, text);
        (void)snprintf(text, sizeof text, "XREADGROUP GROUP g%u c BLOCK 0 STREAMS a >\n", i);
        say(dial(1 + i % 3), text);
    }
    run_us(100000);
    uint64_t before = reads();
    ask(1, "XADD a 1-1 job one");
    RUN_UNTIL(clients_with("one") == GROUPS)
    for (uint32_t i = 0; i < GROUPS; i++, run_us(5000)) {
        (void)snprintf(text, sizeof text, "XACK a g%u 1-1\nXREADGROUP GROUP g%u c BLOCK 0 STREAMS a >\n", i, i);
        say(&clients[i], text);
    }
    run_us(3000000);
    ck_assert_uint_le(reads() - before, 4 * GROUPS);
    ask(1, "XGROUP SETID a g7 0");
    run_us(10000);
    ck_assert(clients_with("one") == 1 && has(&clients[7], "one"));
    ask(1, "XGROUP DESTROY a g8");
    run_us(10000);
    ck_assert(clients_with("NOGROUP") == 1 && has(&clients[8], "NOGROUP"));
    ask(1, "DEL a");
    run_us(10000);
    ck_assert_uint_eq(clients_with("\n-"), GROUPS - 1);
    end();
}
END_TEST

START_TEST(a_turn_is_passed_on)
{
    begin(3);
    uint32_t leader = leader_of("a"), first_node = follower_of("a");
    struct client *first = dial(first_node), *second = dial(first_node % 3 + 1);
    say(first, "BLPOP a 0\n");
    run_us(10000);
    say(second, "BLPOP a 0\n");
    run_us(10000);
    if (_i == 0) env->ops->close(env, &first->conn);
    else sim_host_pause(cluster_host(cluster, first_node), KV_MS(200));
    run_us(1000);
    ask(leader, "RPUSH a job");
    run_us(_i == 0 ? 10000 : 100000);
    ck_assert(has(second, "job"));
    run_us(200000);
    end();
}
END_TEST

START_TEST(waiters_with_an_unavailable_key_starve_nobody)
{
    static const char *const stuck[] = {"BLPOP a h 0\n", "BLMOVE h a LEFT LEFT 0\n", "BRPOPLPUSH h w 0\n"};
    begin(1);
    uint32_t down = leader_of(_i == 2 ? "w" : "a"), up = leader_of("h");
    ck_assert_uint_ne(down, up);
    for (uint32_t i = 0; i < 100; i++) say(dial(up), stuck[_i]);
    struct client *healthy = dial(up);
    say(healthy, "BLPOP h 0\n");
    run_us(10000);
    cluster_crash(cluster, down, SIM_POWER);
    ask(up, "RPUSH h job");
    run_us(3000000);
    ck_assert(has(healthy, "job"));
    end();
}
END_TEST

static void shrink_queue(void *context, struct config *c)
{
    (void)context;
    c->queue_max = 64;
    c->requests_max = 8;
}

/* Far more keys are waited for than limit.queue has room for, on one node or on all. */
START_TEST(waiting_keys_take_turns_in_a_small_queue)
{
    enum { WAITERS = 150 };
    char command[32];
    begin_with(3, (struct cluster_options){.tune = shrink_queue});
    uint32_t leader = leader_of("a");
    for (uint32_t i = 0; i < WAITERS; i++, run_us(3000)) {
        (void)snprintf(command, sizeof command, "BLPOP a%u 0\n", i);
        say(dial(_i == 0 ? leader : 1 + i % 3), command);
    }
    run_us(2000000);
    for (uint32_t i = WAITERS; i > WAITERS - 6; i--) {
        (void)snprintf(command, sizeof command, "RPUSH a%u job", i - 1);
        ck_assert_str_eq(ask(leader, command), ":1\r\n");
    }
    run_us(7000000);
    ck_assert_uint_eq(clients_with("-"), 0);
    ck_assert_uint_eq(clients_with("job"), 6);
    end();
}
END_TEST

/* Each poll waits for its rows, and the write behind it must wait too. */
START_TEST(cold_polls_keep_their_order)
{
    char command[96];
    struct store_stats stats;
    begin_with(3, (struct cluster_options){.work_max_ns = KV_MS(2)});
    for (uint32_t i = 0; i < 120; i += 2) {
        (void)snprintf(command, sizeof command, "RPUSH a%u old", i);
        ask(1, command);
    }
    for (uint32_t i = 0; i < 6; i++, run_us(200000)) { /* twice, so that the memtables forget the rows */
        ask(1, "INCR filler");
        store_checkpoint(cluster_worker(cluster, 1 + i % 3)->store, NULL);
    }
    for (uint32_t node = 1; node <= 3; node++) checkpoint_mem_chill(cluster_worker(cluster, node)->o.checkpoint, 1);
    for (uint32_t node = 1; node <= 3; node++) dial(node);
    for (uint32_t i = 0; i < 120; i++) {
        (void)snprintf(command, sizeof command, "LPOP a%u\nRPUSH a%u new\nBLPOP a%u 0\nLPOP a%u\n", i, i, i, i);
        say(&clients[i % 3], command);
        RUN_UNTIL(has(&clients[i % 3], "new\r\n$-1\r\n"))
        ck_assert(has(&clients[i % 3], i % 2 == 0 ? "old\r\n:1\r\n" : "$-1\r\n:1\r\n"));
    }
    store_stats(cluster_worker(cluster, leader_of("a"))->store, &stats);
    ck_assert_uint_gt(stats.cold_reads, 0);
    end();
}
END_TEST

/* It says 1 and the element stays, or 0 and the client gets it. With a rival, the pop may come back empty. */
START_TEST(unblock_never_misses)
{
    static const char *const waits[] = {"BLPOP a h 0\n", "BLPOP a h 0\n", "BLPOP a h 0\n",
                                        "XREAD BLOCK 0 STREAMS a $\n"};
    char unblock[64];
    uint32_t served = 0;
    begin(3);
    struct client *c = dial(follower_of("a")), *admin = dial(follower_of("a")), *rival = dial(leader_of("a"));
    say(c, "CLIENT ID\n");
    RUN_UNTIL(has(c, "\n"))
    long id = strtol((const char *)kv_buf_slice(&c->in).data + 1, NULL, 10);
    (void)snprintf(unblock, sizeof unblock, "CLIENT UNBLOCK %ld\n", id);
    for (uint32_t step = 1; step < STEPS; step++) {
        if (_i == 1 || _i == 2) ask(1, "RPUSH a job");
        if (_i == 2) say(rival, "LPOP a\n");
        say(c, waits[_i]);
        run_us(step * STEP_US);
        say(admin, unblock);
        run_us(20000);
        ck_assert(has(admin, ":1") ? has(c, NIL) : has(admin, ":0") && has(c, "job"));
        if (_i == 1) ck_assert_str_eq(ask(1, "DEL a"), has(c, "job") ? ":0\r\n" : ":1\r\n");
        served += has(c, "job");
    }
    ck_assert(_i == 1 ? served > 0 : served == 0);
    end();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("blocking");
    TCase *t = tcase_create("blocking");
    tcase_set_timeout(t, 120);
    share_start(t, (struct cluster_options){.nodes = 3, .seed = 1});
    tcase_add_test(t, idle_workers_log_nothing);
    tcase_add_test(t, arrivals_send_one_pop_for_one_element);
    tcase_add_loop_test(t, one_element_wakes_one_waiter, 0, sizeof herds / sizeof herds[0]);
    tcase_add_loop_test(t, a_group_notes_a_consumer_and_gives_it_nothing_once_it_has_closed, 0, 3);
    tcase_add_test(t, each_group_and_each_reader_gets_an_entry);
    tcase_add_test(t, waiters_outlast_a_pause_beyond_their_probes_deadlines);
    tcase_add_test(t, empty_polls_log_nothing);
    tcase_add_test(t, a_poll_stops_at_its_first_entry);
    tcase_add_loop_test(t, pipelined_pops_share_entries, 0, 2 * sizeof pipelined_pops / sizeof pipelined_pops[0]);
    tcase_add_test(t, pipelined_pops_stop_at_the_first_that_must_wait);
    tcase_add_test(t, pipelined_pops_beyond_the_limits_of_a_transaction_run_alone);
    tcase_add_loop_test(t, a_pop_that_is_sent_again_runs_once_and_in_order, 0,
                        FAULTS * sizeof stories / sizeof stories[0]);
    tcase_add_test(t, a_pop_in_doubt_is_not_sent_again_for_ever);
    tcase_add_test(t, each_pop_of_a_batch_in_doubt_is_uncertain);
    tcase_add_loop_test(t, no_wakeup_is_lost, 0, FAULTS);
    tcase_add_test(t, news_during_an_attempt_is_kept);
    tcase_add_test(t, a_narrowed_pop_that_loses_its_element_tries_the_other_keys);
    tcase_add_test(t, an_entry_costs_each_waiting_group_a_few_reads);
    tcase_add_loop_test(t, a_turn_is_passed_on, 0, 2);
    tcase_add_loop_test(t, waiters_with_an_unavailable_key_starve_nobody, 0, 3);
    tcase_add_loop_test(t, unblock_never_misses, 0, 4);
    suite_add_tcase(s, t);
    t = tcase_create("limits");
    tcase_set_timeout(t, 120);
    tcase_add_loop_test(t, waiting_keys_take_turns_in_a_small_queue, 0, 2);
    tcase_add_test(t, cold_polls_keep_their_order);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
