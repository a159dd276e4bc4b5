/* What Redis clients see of one failure: elections, a paused leader, resent scripts, and the master that Sentinel
 * names. */
#include "server/protocol/sentinel/sentinel_impl.h"
#include "tests/unit/sim/redis_clients.h"

static void begin(void (*tune)(void *context, struct config *c))
{
    start((struct cluster_options){.nodes = 3, .seed = 1, .tune = tune});
    cluster_coordinate(cluster, false);
    clients_begin();
}

static void impatient(void *context, struct config *c)
{
    (void)context;
    c->resp_deadline = KV_MS(400); /* long enough to notice the failure, but not to elect */
}

START_TEST(a_command_waits_out_an_election)
{
    begin(impatient);
    uint32_t leader = leader_of("a"), follower = leader % 3 + 1;
    struct client *writer = connect_to(follower), *reader = connect_to(follower);
    sim_host_pause(cluster_host(cluster, leader), KV_SECONDS(5));
    run_ms((uint64_t)_i * 150); /* before the follower notices, and after */
    say(writer, "INCR a\n");
    say(reader, "STRLEN {a}b\n");
    expect(writer, ":1\r\n");
    expect(reader, ":0\r\n");
    end();
}
END_TEST

static void hold_links(uint32_t node, bool holds)
{
    for (uint32_t other = 1; other <= 3; other++) {
        struct sim_host *a = cluster_host(cluster, node), *b = cluster_host(cluster, other);
        if (other == node) continue;
        (holds ? sim_link_block : sim_link_open)(sim, a, b);
        (holds ? sim_link_block : sim_link_open)(sim, b, a);
    }
}

/* A library that times out closes its connection, and sends the write again on another. */
START_TEST(a_write_does_not_outlast_both_its_deadline_and_its_client)
{
    begin(impatient);
    uint32_t gateway = leader_of("a") % 3 + 1;
    struct client *leaving = connect_to(gateway), *staying = connect_to(gateway);
    hold_links(gateway, true);
    RUN_UNTIL(reach_state(cluster_worker(cluster, gateway)) == REACH_OUT_OF_TOUCH)
    say(leaving, "INCR a\n");
    say(staying, "INCR a\n");
    run_ms(500);
    env->ops->close(env, &leaving->conn);
    run_ms(60);
    hold_links(gateway, false);
    expect(staying, ":1\r\n");
    end();
}
END_TEST

/* The first writes enter its log and are overwritten there. The last comes at any time around its return. */
START_TEST(a_deposed_leader_routes_its_clients_writes_again)
{
    bool pauses = _i % 2 == 0;
    begin(NULL);
    uint32_t leader = leader_of("a");
    struct client *c = connect_to(leader);
    hold_links(leader, true);
    say(c, "RPUSH a 1\nRPUSH a 2\n");
    run_ms(5);
    if (pauses) sim_host_pause(cluster_host(cluster, leader), KV_SECONDS(4));
    run_ms(pauses ? 3995 : 1000);
    hold_links(leader, false);
    run_ms((uint64_t)_i / 2 * 10);
    size_t replied = c->in.size;
    say(c, "RPUSH a 3\n");
    expect(c, &":1\r\n:2\r\n:3\r\n"[replied]);
    ck_assert_str_eq(ask(leader, "LRANGE a 0 -1"), "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n");
    end();
}
END_TEST

static const struct {
    const char *commands, *replies;
} kinds[] = {
    {"MULTI\nINCR a\nINCR {a}b\nEXEC\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:1\r\n"},
    {"MULTI\nINCR a\nINCR b\nINCR c\nEXEC\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n:1\r\n:1\r\n:1\r\n"},
    {"EVAL \"return redis.call('incr',KEYS[1])\" 1 a\n", ":1\r\n"},
    {"MSET a 1 b 2 c 3\n", "+OK\r\n"},
    {"DEL a b c\n", ":0\r\n"},
    {"MGET a b c\n", "*3\r\n$-1\r\n$-1\r\n$-1\r\n"},
    {"DBSIZE\n", ":0\r\n"},
    {"FLUSHDB\n", "+OK\r\n"},
    {"INCR a\nGET a\nINCR a\n", ":1\r\n$1\r\n1\r\n:2\r\n"},
    {"GET a\n", "$-1\r\n"}};
enum { KINDS_OF_COMMANDS = sizeof kinds / sizeof kinds[0] };

/* The leader is paused with the command in hand: that of its own client, or one that it was forwarded. */
START_TEST(no_kind_of_command_fails_for_a_paused_leader)
{
    begin(NULL);
    uint32_t leader = leader_of("a");
    struct client *c = connect_to(_i < KINDS_OF_COMMANDS ? leader : leader % 3 + 1);
    hold_links(leader, true);
    say(c, kinds[_i % KINDS_OF_COMMANDS].commands);
    run_ms(5);
    sim_host_pause(cluster_host(cluster, leader), KV_SECONDS(_i < KINDS_OF_COMMANDS ? 20 : 2));
    run_ms(_i < KINDS_OF_COMMANDS ? 19995 : 1995);
    hold_links(leader, false);
    expect(c, kinds[_i % KINDS_OF_COMMANDS].replies);
    end();
}
END_TEST

/* The leader's event loop stands still beyond resp.deadline, but within raft.busy_max, so no election follows. */
START_TEST(no_kind_of_command_fails_for_a_busy_leader)
{
    begin(NULL);
    uint32_t leader = leader_of("a");
    struct client *c = connect_to(leader % 3 + 1);
    sim_host_stall(cluster_host(cluster, leader), KV_SECONDS(4));
    say(c, kinds[_i].commands);
    expect(c, kinds[_i].replies);
    ck_assert_uint_eq(leader_of("a"), leader);
    end();
}
END_TEST

static void pause_all(uint64_t duration_ns)
{
    for (uint32_t node = 1; node <= 3; node++) sim_host_pause(cluster_host(cluster, node), duration_ns);
}

/* All nodes stop at once, as on one stalled machine. The leader has the command, but no follower has its entry. */
START_TEST(no_kind_of_command_fails_for_a_pause_of_all_nodes)
{
    begin(NULL);
    uint32_t leader = leader_of("a");
    struct client *c = connect_to(leader % 3 + 1);
    for (uint32_t node = 1; node <= 3; node++)
        if (node != leader) sim_link_block(sim, cluster_host(cluster, leader), cluster_host(cluster, node));
    say(c, kinds[_i % KINDS_OF_COMMANDS].commands);
    run_ms(5);
    uint64_t pause_ms = _i < KINDS_OF_COMMANDS ? 3000 : 20000;
    pause_all(KV_MS(pause_ms));
    run_ms(pause_ms + 1);
    hold_links(leader, false);
    expect(c, kinds[_i % KINDS_OF_COMMANDS].replies);
    end();
}
END_TEST

/* The flush waits for the MSET's lock on its own node. The loop index chooses the node. */
START_TEST(a_flush_behind_a_lock_outlasts_a_pause_of_all_nodes)
{
    begin(NULL);
    struct client *writer = connect_to(1), *flusher = connect_to((uint32_t)_i + 1);
    say(writer, "MSET a 1 b 2 c 3\n");
    run_us(1000);
    say(flusher, "FLUSHDB\n");
    run_us(1000);
    pause_all(KV_SECONDS(3));
    run_ms(3000);
    expect(writer, "+OK\r\n");
    expect(flusher, "+OK\r\n");
    end();
}
END_TEST

/* Each command comes before the node is cut off, and would wait beyond that. */
START_TEST(a_node_that_is_cut_off_refuses_what_it_has_not_sent)
{
    static const char *const commands[] = {"INCR a\n", "GET a\n", "MSET a 1 b 2 c 3\n", "DEL a b c\n", "BLPOP a b 0\n",
                                           "EVAL \"return redis.call('incr',KEYS[1])\" 1 a\n"};
    enum { COMMANDS = sizeof commands / sizeof commands[0] };
    begin(NULL);
    uint32_t leader = leader_of("a");
    struct client *early[COMMANDS], *late[COMMANDS];
    for (int i = 0; i < COMMANDS; i++) early[i] = connect_to(leader), late[i] = connect_to(leader);
    hold_links(leader, true);
    say(early[0], commands[0]);
    run_ms(1); /* It is then in the log before a transaction locks its key. */
    for (int i = 1; i < COMMANDS; i++) say(early[i], commands[i]);
    run_ms(1500);
    for (int i = 0; i < COMMANDS; i++) say(late[i], commands[i]);
    run_ms(1200);
    for (int i = 0; i < COMMANDS; i++) {
        ck_assert_msg(!early[i]->is_open && !late[i]->is_open, "still open after %s", commands[i]);
        ck_assert(!has(early[i], "UNCERTAIN") && !has(late[i], "UNCERTAIN"));
    }
    ck_assert(early[0]->in.size == 0 && has(late[0], "-LOADING") && has(late[0], "(applied: no)"));
    hold_links(leader, false);
    settle();
    end();
}
END_TEST

/* The node is paused while its script runs on the leader, and until after the sending would have timed out. */
START_TEST(a_paused_node_learns_the_outcome_of_a_script_that_it_forwarded)
{
    static const char script[] = "EVAL \"return redis.call('incr',KEYS[1])\" 1 a\n";
    begin(NULL);
    uint32_t gateway = leader_of("a") % 3 + 1;
    struct client *c = connect_to(gateway);
    say(c, script); /* the leader learns the source */
    expect(c, ":1\r\n");
    run_ms(100);
    hold_links(gateway, _i == 0);
    sim_link_block(sim, cluster_host(cluster, leader_of("a")), cluster_host(cluster, gateway));
    say(c, script);
    run_ms(20);
    sim_host_pause(cluster_host(cluster, gateway), KV_SECONDS(20));
    run_ms(19990);
    hold_links(gateway, false);
    expect(c, ":2\r\n");
    end();
}
END_TEST

static char key_led_by(uint32_t node)
{
    char key[] = "a";
    while (key[0] < 'z' && leader_of(key) != node) key[0]++;
    ck_assert_uint_eq(leader_of(key), node);
    return key[0];
}

/* The partition of key ? is lost, and that of # is not. Libraries repeat a whole pipeline after LOADING, and a node
 * cannot tell where one begins. The commands come at once, or each after the reply to the one before. */
START_TEST(a_connection_that_stays_is_not_told_to_repeat)
{
    static const char *const pipelines[] = {"INCR #\nINCR ?\n", "INCR #\nGET ?\n", "INCR ?\nINCR #\n",
                                            "DBSIZE\nINCR #\n", "PUBLISH c m\nMSET # 1 ? 1\n"};
    start((struct cluster_options){.nodes = 3, .replicas = 1, .seed = 1});
    cluster_coordinate(cluster, false);
    clients_begin();
    char good = key_led_by(1), lost = key_led_by(3), commands[64];
    cluster_crash(cluster, 3, SIM_KILL);
    run_ms(1000);
    for (size_t i = 0; i < 2 * sizeof pipelines / sizeof pipelines[0]; i++) {
        (void)snprintf(commands, sizeof commands, "%s", pipelines[i / 2]);
        for (char *at = commands; (at = strpbrk(at, "#?")) != NULL;) *at = (char)(*at == '#' ? good : lost);
        struct client *c = connect_to(1);
        char *second = strchr(commands, '\n') + 1;
        char first[sizeof commands] = "";
        say(c, i % 2 == 0 ? commands : memcpy(first, commands, (size_t)(second - commands)));
        if (i % 2 == 1) {
            RUN_UNTIL(c->in.size > 0)
            if (!has(c, ", node ")) say(c, second);
        }
        RUN_UNTIL(has(c, ", node "))
        ck_assert_msg(has(c, "-NOQUORUM") && c->is_open, "case %zu: %.*s", i, (int)c->in.size,
                      kv_buf_slice(&c->in).data);
    }
    ck_assert(cluster_start(cluster, 3));
    settle();
    end();
}
END_TEST

/* Each ends in a PING. # is a key that only this client uses, and x, y and z are common to all. */
static const char *const crowd[] = {"MULTI\nINCR #\nINCR x\nINCR y\nINCR z\nEXEC\nPING\n",
                                    "MULTI\nINCR #\nINCR #1\nINCR #2\nINCR #3\nEXEC\nPING\n",
                                    "EVAL \"redis.call('incr',KEYS[2]) redis.call('incr',KEYS[1])\" 2 # x\nPING\n",
                                    "EVAL \"redis.call('incr',KEYS[1])\" 1 #\nPING\n",
                                    "WATCH #4 #5 #6\nMULTI\nINCR #\nDBSIZE\nEXEC\nPING\n",
                                    "MSET #1 1 #2 2 #3 3\nINCR #\nPING\n",
                                    "INCR y\nPING\n",
                                    "GET x\nGET y\nGET z\nPING\n",
                                    "MGET x y z\nPING\n",
                                    "KEYS *\nPING\n",
                                    "DBSIZE\nPING\n",
                                    "INCR #1\nINCR #1\nINCR x\nINCR #2\nINCR #\nPING\n"};
enum { CROWD_KINDS = sizeof crowd / sizeof crowd[0], CROWD = 3 * CROWD_KINDS };
static uint32_t crowd_sent[CROWD], crowd_aborted[CROWD];

/* A new leader does not know the watched keys that are missing, so EXEC may return nil, and then has no effect. */
static uint32_t crowd_aborts(uint32_t i)
{
    return crowd_aborted[i] + (crowd_sent[i] > 0 && has(&clients[i], "*-1\r\n"));
}

/* Client i is connected to node i % 3 + 1, and its key is a capital and a digit. */
static void crowd_key(uint32_t i, char key[3])
{
    (void)snprintf(key, 3, "%c%u", 'A' + i / 3, i % 3);
}

/* Pipelined writes that were on their way to a failed leader outlast only an election within resp.deadline. */
static bool crowd_takes_part(uint32_t i)
{
    return i / 3 != CROWD_KINDS - 1 || cluster_config(cluster, 1)->resp_deadline >= KV_SECONDS(2);
}

static bool crowd_is_answered(uint32_t i)
{
    const struct client *c = &clients[i];
    const char *in = (const char *)kv_buf_slice(&c->in).data;
    ck_assert_msg(c->is_open && !has(c, ", node "), "node %u, %s: %.*s", i % 3 + 1, crowd[i / 3], (int)c->in.size, in);
    return crowd_sent[i] == 0 || has(c, "+PONG");
}

static void crowd_run(uint32_t us, uint32_t absent)
{
    for (uint32_t at_us = 0; at_us < us; at_us += 200, run_us(200))
        for (uint32_t i = 0; i < CROWD; i++) {
            if (i % 3 + 1 == absent || !crowd_is_answered(i) || !crowd_takes_part(i)) continue;
            char key[3], commands[128] = "";
            crowd_key(i, key);
            for (const char *at = crowd[i / 3]; *at != '\0'; at++)
                strncat(commands, *at == '#' ? key : at, *at == '#' ? 2 : 1);
            crowd_aborted[i] = crowd_aborts(i);
            say(&clients[i], commands);
            crowd_sent[i]++;
        }
}

/* `paused` is asked nothing, since its client may have had its reply before the pause. */
static void crowd_audit(uint32_t absent, uint32_t paused)
{
    /* A listing that waits for the failed node's locks holds up all writes, and ask() does not outlast its deadline. */
    for (uint32_t i = 0; i < CROWD; i++) RUN_UNTIL(i % 3 + 1 == absent || crowd_is_answered(i))
    for (uint32_t i = 0; i < CROWD; i++) {
        if (i % 3 + 1 == absent || strchr(crowd[i / 3], '#') == NULL) continue;
        char key[3], command[32], count[32];
        crowd_key(i, key);
        (void)snprintf(command, sizeof command, "INCRBY %s 0", key);
        (void)snprintf(count, sizeof count, ":%u\r\n", crowd_sent[i] - crowd_aborts(i));
        ck_assert_str_eq(ask(i % 3 + 1 == paused ? paused % 3 + 1 : i % 3 + 1, command), count);
    }
}

/* The node fails with transactions in every phase. For the impatient, an election takes longer than resp.deadline. */
START_TEST(one_failure_gives_no_error_and_repeats_nothing)
{
    enum { KILL, CUT, PAUSE, KINDS };
    uint32_t kind = (uint32_t)_i % KINDS, round = (uint32_t)_i / KINDS, victim = round % 3 + 1;
    begin(round % 2 == 1 ? impatient : NULL);
    memset(crowd_sent, 0, sizeof crowd_sent);
    memset(crowd_aborted, 0, sizeof crowd_aborted);
    for (uint32_t i = 0; i < CROWD; i++) (void)connect_to(i % 3 + 1);
    crowd_run(20000 + round * 1400, 0);
    if (kind == KILL) cluster_crash(cluster, victim, SIM_KILL);
    else if (kind == CUT) hold_links(victim, true);
    else sim_host_pause(cluster_host(cluster, victim), KV_SECONDS(round % 4 < 2 ? 12 : 3));
    crowd_run(10000, victim);
    crowd_audit(kind == PAUSE ? 0 : victim, kind == PAUSE ? victim : 0);
    if (kind == KILL) ck_assert(cluster_start(cluster, victim));
    hold_links(victim, false);
    end();
}
END_TEST

START_TEST(a_pause_of_all_nodes_gives_no_error_and_repeats_nothing)
{
    uint32_t round = (uint32_t)_i;
    begin(NULL);
    memset(crowd_sent, 0, sizeof crowd_sent);
    for (uint32_t i = 0; i < CROWD; i++) (void)connect_to(i % 3 + 1);
    crowd_run(20000 + round * 1400, 0);
    uint64_t pause_ms = round % 2 == 0 ? 3000 : 15000;
    pause_all(KV_MS(pause_ms));
    run_ms(pause_ms);
    crowd_audit(0, 0);
    end();
}
END_TEST

/* Transactions end on the node until it closes its links. What they still had to send must not hold it up. */
START_TEST(a_planned_stop_waits_for_no_deadline)
{
    uint32_t victim = (uint32_t)_i % 3 + 1;
    begin(NULL);
    memset(crowd_sent, 0, sizeof crowd_sent);
    memset(crowd_aborted, 0, sizeof crowd_aborted);
    for (uint32_t i = 0; i < CROWD; i++) (void)connect_to(i % 3 + 1);
    crowd_run(20000 + (uint32_t)_i * 1400, 0);
    cluster_stop(cluster, victim);
    crowd_run(10000, victim);
    uint64_t began_ns = sim_now_ns(sim);
    RUN_UNTIL((cluster_reap(cluster), !cluster_up(cluster, victim)))
    crowd_audit(victim, 0);
    ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_SECONDS(1)); /* nor do its locks wait for recovery */
    ck_assert(cluster_start(cluster, victim));
    end();
}
END_TEST

/* The reply is lost after the script has committed. */
START_TEST(a_resent_script_publishes_once)
{
    bool is_large = _i == 1;
    begin(NULL);
    uint32_t leader = leader_of("a"), gateway = leader % 3 + 1;
    struct sim_host *from = cluster_host(cluster, leader), *to = cluster_host(cluster, gateway);
    struct client *c = connect_to(gateway), *subscriber = connect_to(gateway);
    char script[160];
    (void)snprintf(script, sizeof script,
                   "EVAL \"redis.call('publish','news',('x'):rep(%d)) return redis.call('incr',KEYS[1])\" 1 a\n",
                   is_large ? 100000 : 1);
    say(subscriber, "SUBSCRIBE news\n");
    RUN_UNTIL(has(subscriber, ":1\r\n"))
    say(c, script); /* the leader learns the source */
    expect(c, ":1\r\n");
    run_ms(100);
    kv_buf_clear(&subscriber->in);
    sim_link_block(sim, from, to);
    say(c, script);
    run_ms(50);
    (void)sim_cut_connections(sim, from, to);
    sim_link_open(sim, from, to);
    expect(c, ":2\r\n");
    run_ms(500);
    if (is_large) ck_assert(!subscriber->is_open);
    else expect(subscriber, "*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\nx\r\n");
    end();
}
END_TEST

/* 0: those nodes do not name the same. */
static uint32_t common_master(uint32_t absent)
{
    uint32_t master = 0;
    for (uint32_t node = 1; node <= 3; node++) {
        if (node == absent) continue;
        const struct sentinel_master *m = &cluster_worker(cluster, node)->sentinel->master;
        if (!m->vouches || (master != 0 && m->node != master)) return 0;
        master = m->node;
    }
    return master;
}

START_TEST(the_master_changes_only_when_it_fails)
{
    enum { KILL, PAUSE, CUT, KINDS };
    begin(NULL);
    for (uint32_t round = 0; round < 3 * KINDS; round++) {
        RUN_UNTIL(common_master(0) != 0)
        uint32_t before = common_master(0), victim = (before + round / KINDS + 2) % 3 + 1, kind = round % KINDS;
        for (uint32_t node = 1; node <= 3; node++) cluster_worker(cluster, node)->sentinel->subscriber_count = 1;
        if (kind == KILL) cluster_crash(cluster, victim, SIM_KILL);
        else if (kind == PAUSE) sim_host_pause(cluster_host(cluster, victim), KV_SECONDS(1));
        else hold_links(victim, true);
        run_ms(990);
        uint32_t after = common_master(victim);
        ck_assert(after != 0 && after != victim && (after == before || victim == before));
        if (kind == KILL) ck_assert(cluster_start(cluster, victim));
        hold_links(victim, false);
        run_ms(3000);
        ck_assert_uint_eq(common_master(0), after);
    }
    end();
}
END_TEST

/* Nodes 1 to 5 are split into a pair and the rest. The pair has a majority of some partitions. */
START_TEST(only_one_side_of_a_split_names_a_master)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3, .seed = 1});
    cluster_coordinate(cluster, false);
    const struct descriptor *d = map_descriptor(map_slot(cluster_worker(cluster, 1), 0));
    uint32_t pair = 1U << d->replicas[0].node | 1U << d->replicas[1].node, master = 0;
    for (uint32_t a = 1; a <= 5; a++)
        for (uint32_t b = 1; b <= 5; b++)
            if ((pair >> a & 1) != (pair >> b & 1))
                sim_link_block(sim, cluster_host(cluster, a), cluster_host(cluster, b));
    run_ms(3000);
    for (uint32_t node = 1; node <= 5; node++) {
        const struct worker *w = cluster_worker(cluster, node);
        const struct nodes_entry *named = master_address(w, &w->sentinel->master, TRANSPORT_PLAIN);
        ck_assert_int_eq(reach_state(w), REACH_IN_TOUCH);
        ck_assert_msg((named == NULL) == (pair >> node & 1), "node %u", node);
        if (named == NULL) continue;
        ck_assert((pair >> named->id & 1) == 0 && (master == 0 || master == named->id));
        master = named->id;
    }
    finish();
}
END_TEST

/* Node 2 refuses the question, as one of an earlier release does. Node 3 fails, and its clients with it. */
START_TEST(client_list_and_kill_leave_out_only_a_failed_node)
{
    begin(NULL);
    struct client *c = connect_to(1), *other = connect_to(2);
    struct config *config = (struct config *)cluster_worker(cluster, 2)->config;
    uint64_t usual = config->queue_max;
    config->queue_max = 0;
    for (int kills = 0; kills < 2; kills++) {
        say(c, kills ? "CLIENT KILL TYPE normal\n" : "CLIENT LIST\n");
        RUN_UNTIL(c->in.size > 0)
        ck_assert(has(c, "-ERR node 2 "));
    }
    config->queue_max = usual;
    sim_host_pause(cluster_host(cluster, 3), KV_SECONDS(2));
    say(c, "CLIENT KILL TYPE normal\n");
    expect(c, ":1\r\n");
    ck_assert(!other->is_open);
    end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("failover");
    TCase *t = tcase_create("failover");
    tcase_set_timeout(t, 60);
    share_start(t, (struct cluster_options){.nodes = 3, .seed = 1});
    tcase_add_loop_test(t, a_command_waits_out_an_election, 0, 4);
    tcase_add_test(t, a_write_does_not_outlast_both_its_deadline_and_its_client);
    tcase_add_loop_test(t, a_deposed_leader_routes_its_clients_writes_again, 0, 12);
    tcase_add_loop_test(t, no_kind_of_command_fails_for_a_paused_leader, 0, 2 * KINDS_OF_COMMANDS);
    tcase_add_loop_test(t, no_kind_of_command_fails_for_a_busy_leader, 0, KINDS_OF_COMMANDS);
    tcase_add_loop_test(t, no_kind_of_command_fails_for_a_pause_of_all_nodes, 0, 2 * KINDS_OF_COMMANDS);
    tcase_add_loop_test(t, a_flush_behind_a_lock_outlasts_a_pause_of_all_nodes, 0, 3);
    tcase_add_test(t, a_node_that_is_cut_off_refuses_what_it_has_not_sent);
    tcase_add_loop_test(t, a_paused_node_learns_the_outcome_of_a_script_that_it_forwarded, 0, 2);
    tcase_add_test(t, a_connection_that_stays_is_not_told_to_repeat);
    tcase_add_loop_test(t, one_failure_gives_no_error_and_repeats_nothing, 0, unit_sized(9, 72));
    tcase_add_loop_test(t, a_pause_of_all_nodes_gives_no_error_and_repeats_nothing, 90, unit_sized(95, 100));
    tcase_add_loop_test(t, a_planned_stop_waits_for_no_deadline, unit_sized(9, 0), 12);
    tcase_add_loop_test(t, a_resent_script_publishes_once, 0, 2);
    tcase_add_test(t, the_master_changes_only_when_it_fails);
    tcase_add_test(t, only_one_side_of_a_split_names_a_master);
    tcase_add_test(t, client_list_and_kill_leave_out_only_a_failed_node);
    suite_add_tcase(suite, t);
    return unit_finish(suite);
}
