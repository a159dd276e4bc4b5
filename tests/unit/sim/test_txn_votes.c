/* Transactions that execute first and commit by votes. Some tests play the home themselves, to choose the order in
 * which its steps arrive. */
#include "client/base/endian.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_clock.h"
#include "server/commands/collection/element_key.h"
#include "server/core/archive_clock.h"
#include "server/txn/commit/cache.h"
#include "tests/unit/sim/transactions.h"

static struct answer answer, receipt;

static void end(void)
{
    RUN_UNTIL(lock_rows() == 0)
    kv_buf_free(&answer.text);
    kv_buf_free(&receipt.text);
    finish();
}

static void delay_link(uint32_t from, uint32_t to, uint64_t ms)
{
    sim_link_delay(sim, cluster_host(cluster, from), cluster_host(cluster, to), KV_MS(ms));
}

static void delay_all_links(uint64_t ms)
{
    for (uint32_t i = 0; i < 6; i++) delay_link(1 + i / 2, 1 + (i / 2 + 1 + i % 2) % 3, ms);
}

static void set_link(uint32_t from, uint32_t to, bool is_open)
{
    (is_open ? sim_link_open : sim_link_block)(sim, cluster_host(cluster, from), cluster_host(cluster, to));
}

static void set_links_of(uint32_t node, bool is_open)
{
    for (uint32_t other = 1; other <= 3; other++) {
        if (other != node) set_link(other, node, is_open);
        if (other != node) set_link(node, other, is_open);
    }
}

static void keep_with_receipt(struct request *r, const struct kv_reply *reply)
{
    keep_answer(r, reply);
    r->owner = &receipt;
    keep_answer(r, &(struct kv_reply){.value = reply->detail});
}

/* Runs a script that declares the keys "a" and "z", and keeps its receipt. */
static const char *ask_script(uint32_t node, const char *source)
{
    struct kv_slice args[] = {kv_str(source), kv_str("2"), kv_str("a"), kv_str("z")};
    struct kv_txn_command eval = {KV_OP_EVAL, args, 4};
    uint64_t place = 0;
    send_body(node, &(struct kv_txn_body){.commands = &eval, .command_count = 1, .flags = KV_TXN_RECEIPT}, &answer);
    for (struct request *r; (r = request_open_next(cluster_worker(cluster, node), &place)) != NULL;)
        if (r->owner == &answer) r->done = keep_with_receipt;
    return wait_for(&answer);
}

/* `phases` is like "commit prepare ". */
static void check_phases(const char *phases)
{
    char names[128] = "";
    const char *at = strstr((const char *)receipt.text.data, "phases_us\":") + strlen("phases_us\":");
    for (; (at = strchr(at, '"')) != NULL; at += strcspn(at + 1, "\"") + 2)
        (void)snprintf(names + strlen(names), sizeof names - strlen(names), "%.*s ", (int)strcspn(at + 1, "\""),
                       at + 1);
    ck_assert_str_eq(names, phases);
}

/* Checks how the node's batches have ended since the last call, in the form "votes=1 failed=2 ". */
static void check_endings(uint32_t node, const char *expected)
{
    uint64_t *endings = cluster_worker(cluster, node)->txn->endings;
    char text[128] = "";
#define X(symbol, label)                                                                                               \
    if (endings[TXN_ENDING_##symbol] > 0)                                                                              \
        (void)snprintf(text + strlen(text), sizeof text - strlen(text), label "=%d ",                                  \
                       (int)endings[TXN_ENDING_##symbol]);
    TXN_ENDINGS(X)
#undef X
    ck_assert_str_eq(text, expected);
    memset(endings, 0, TXN_ENDING_COUNT * sizeof *endings);
}

/* An element of this size gives its collection element rows. */
#define LONG_VALUE "string.rep('x', 9000)"

/* ---- the home ---- */

START_TEST(a_write_across_partitions_takes_as_long_as_one_write)
{
    start_partitioned();
    delay_all_links(20);
    run_for(KV_SECONDS(1));
    uint32_t home = leader_of("a") % 3 + 1;
    uint64_t began_ns = sim_now_ns(sim);
    ck_assert_str_eq(ask(home, "SET a 0"), "+OK\r\n");
    uint64_t one_write_ns = sim_now_ns(sim) - began_ns;
    run_for(KV_MS(200));
    for (int i = 0; i < 5; i++) { /* Each one meets the locks of the one before it. */
        began_ns = sim_now_ns(sim);
        ck_assert_str_eq(ask(home, "MSET a 1 k 1 z 1"), "+OK\r\n");
        ck_assert_uint_le(sim_now_ns(sim) - began_ns, one_write_ns + KV_MS(3));
    }
    end();
}
END_TEST

START_TEST(each_batch_is_counted_once_by_its_ending)
{
    start_partitioned();
    uint32_t home = leader_of("a");
    (void)ask(home, "EVAL return(redis.call('incr',KEYS[1])) 1 a");
    check_endings(home, "one_phase=1 ");
    ck_assert_str_eq(ask(home, "MSET a 1 z 1"), "+OK\r\n");
    RUN_UNTIL(lock_rows() == 0)
    check_endings(home, "votes=1 ");
    send_locking_first(home, "INCR a;INCR z", &answer);
    (void)wait_for(&answer);
    RUN_UNTIL(lock_rows() == 0)
    check_endings(home, "locks=1 ");
    ck_assert_str_eq(ask(home, "MGET a z"), "*2\r\n$1\r\n2\r\n$1\r\n2\r\n");
    check_endings(home, "reads=1 ");
    /* The script begins in one phase, and meets a key of another partition there. */
    ck_assert_str_eq(ask(home, "EVAL return(redis.call('incr','z')) 1 a"), ":3\r\n");
    RUN_UNTIL(lock_rows() == 0)
    check_endings(home, "votes=1 failed=1 ");
    end();
}
END_TEST

START_TEST(scripts_follow_each_other_on_keys_that_they_find)
{
    const char *script = "local n = redis.call('rpush', KEYS[1], " LONG_VALUE ") redis.call('set', 'k' .. n, n) "
                         "return n + #redis.call('lindex', KEYS[1], n - 1) + (redis.call('get', 'k' .. n - 1) or 0)";
    start_partitioned();
    delay_all_links(5);
    (void)ask_script(1, script); /* A script first has to prove that it is quick. */
    check_phases("lock commit ");
    for (int n = 2; n < 10; n++) {
        char expected[32];
        (void)snprintf(expected, sizeof expected, "*1\r\n:%d\r\n", 9000 + 2 * n - 1);
        ck_assert_str_eq(ask_script(1, script), expected);
        check_phases("prepare ");
    }
    end();
}
END_TEST

/* The home has not heard of `change` when it runs `script`. That must write "a" only over the old rows. */
static void run_over_stale_rows(const char *before, const char *change, const char *script, const char *expected)
{
    start_partitioned();
    uint32_t leader = leader_of("z"), home = leader % 3 + 1;
    (void)ask_script(home, before);
    (void)ask_script(home, script);
    ck_assert_str_eq(ask(home, "DEL a"), ":1\r\n");
    run_for(KV_MS(300));
    delay_link(leader, home, 30);
    (void)ask(leader, change);
    ck_assert_str_eq(ask_script(home, script), expected);
    check_phases("commit prepare ");
    ck_assert_str_eq(ask(home, "EXISTS a"), ":0\r\n");
    end();
}

START_TEST(a_stale_read_costs_one_more_round_and_leaves_no_trace)
{
    const char *of_string = "local z = redis.call('get', 'z') if z == '1' then redis.call('set', 'a', z) end return z";
    run_over_stale_rows("redis.call('set', 'z', 1)", "SET z 2", of_string, "*1\r\n$1\r\n2\r\n");
    run_over_stale_rows("redis.call('set', 'z', 1)", "DEL z", of_string, "*1\r\n_\r\n");
    run_over_stale_rows(
        "redis.call('hset', 'z', 'f', 1, 'g', " LONG_VALUE ")", "HSET z f 2",
        "local f = redis.call('hget', 'z', 'f') if f == '1' then redis.call('set', 'a', f) end return f",
        "*1\r\n$1\r\n2\r\n");
}
END_TEST

START_TEST(a_retry_finds_its_record)
{
    start_partitioned();
    defaults.sequence = 7;
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert_str_eq(ask_txn(node, "INCR a;INCR z"), "*2\r\n:1\r\n:1\r\n");
        run_for(KV_MS(300));
    }
    end();
}
END_TEST

/* The key is alive when the home reads it, and has expired when its partition votes. */
START_TEST(a_key_that_expires_on_the_way_is_read_again)
{
    start_partitioned();
    uint32_t leader = leader_of("z"), home = leader % 3 + 1;
    ck_assert_str_eq(ask(leader, "SET z 5 PX 500"), "+OK\r\n");
    run_for(KV_MS(490));
    delay_link(home, leader, 9);
    ck_assert_str_eq(ask_txn(home, "INCR a;INCR z"), "*2\r\n:1\r\n:1\r\n");
    end();
}
END_TEST

START_TEST(a_chain_of_batches_lets_other_requests_in)
{
    struct answer other = {0};
    start_partitioned();
    static const char *const commands[] = {"GET z", "INCR z", "DBSIZE", "FLUSHDB"};
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        for (int round = 0; round < 3 || !other.done; round++) {
            ck_assert_int_lt(round, 10);
            send_txn(1, "INCR a;INCR z", &answer);
            if (round == 2) send_line(2, commands[i], &other);
            STEP_UNTIL(answer.done)
        }
        ck_assert_int_eq(other.err, KV_OK);
    }
    kv_buf_free(&other.text);
    end();
}
END_TEST

/* A script in one partition takes no place in the lock queue. It only runs when it finds its keys free. */
START_TEST(a_chain_of_batches_lets_a_script_in_one_partition_in)
{
    struct answer other = {0};
    start_partitioned();
    struct kv_slice args[] = {kv_str("return redis.call('incr', KEYS[1])"), kv_str("1"), kv_str("z")};
    for (uint32_t home = 1; home <= 3; home++) {
        for (int round = 0; round < 3 || !other.done; round++) {
            ck_assert_int_lt(round, 7);
            send_txn(home, "INCR a;INCR z", &answer);
            if (round == 2) send_args(2, KV_OP_EVAL, args, 3, &other);
            STEP_UNTIL(answer.done)
        }
        ck_assert_int_eq(other.err, KV_OK);
        run_for(KV_MS(500));
    }
    kv_buf_free(&other.text);
    end();
}
END_TEST

START_TEST(a_command_across_partitions_returns_the_version_that_it_wrote)
{
    static const char *const commands[] = {"MSET a 1 z 2", "RENAME a z", "COPY z a", "SMOVE b y m"};
    static const char *const reads[] = {"KVGET z", "KVGET z", "KVGET a", "SCARD y"};
    start_partitioned();
    ck_assert_str_eq(ask(1, "SADD b m"), ":1\r\n");
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        run_for(KV_MS(300));
        send_line(1, commands[i], &answer);
        STEP_UNTIL(phase_at(1) == TXN_VOTE)
        (void)wait_for(&answer);
        (void)ask(1, reads[i]);
        ck_assert_uint_ne(last.version.index, 0);
        ck_assert_msg(kv_version_cmp(answer.version, last.version) == 0, "%s", commands[i]);
    }
    end();
}
END_TEST

/* Each partition has one replica, on a node of its own. Returns the node that has neither "a" nor "k". */
static uint32_t start_apart(void)
{
    start_partitioned();
    struct kv_slice splits[] = {kv_str("h"), kv_str("p")};
    struct kv_keyspace k = {.name = kv_str("u"), .partitions = 3, .splits = splits, .split_count = 2, .replicas = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
    uint32_t home = leader_of("z");
    ck_assert(home != leader_of("a") && home != leader_of("k") && leader_of("a") != leader_of("k"));
    return home;
}

/* Returns the home, which has just sent its prepares. With a companion the batch is a mixed one, and soon gives up on a
 * silent partition. */
static uint32_t start_voting_apart(struct answer *companion)
{
    uint32_t home = start_apart();
    send_txn(home, "INCR a;INCR k", &answer);
    if (companion != NULL) send_txn(home, "INCR b;INCR l", companion);
    STEP_UNTIL(phase_at(home) == TXN_VOTE)
    run_for(500000);
    return home;
}

static void check_values(uint32_t node, bool has_committed)
{
    ck_assert_str_eq(ask(node, "MGET a k"), has_committed ? "*2\r\n$1\r\n1\r\n$1\r\n1\r\n" : "*2\r\n_\r\n_\r\n");
}

START_TEST(a_lost_partition_does_not_keep_the_other_keys_locked)
{
    for (int lost = 0; lost < 2; lost++) { /* It is that of the primary, and then the other. */
        uint32_t home = start_voting_apart(NULL), victim = leader_of(lost == 0 ? "a" : "k");
        run_for(500000);
        set_link(victim, home, false);
        run_for(KV_MS(5));
        cluster_crash(cluster, victim, SIM_KILL);
        (void)wait_for(&answer);
        ck_assert(answer.err != KV_OK && answer.applied == KV_APPLIED_NO);
        check_endings(home, "withdrawal=1 ");
        ck_assert_str_eq(ask(home, lost == 0 ? "GET k" : "GET a"), "_\r\n");
        set_link(victim, home, true);
        ck_assert(cluster_start(cluster, victim));
        RUN_UNTIL(lock_rows() == 0)
        check_values(home, false);
        end();
    }
}
END_TEST

START_TEST(a_home_that_cannot_withdraw_leaves_the_outcome_open)
{
    uint32_t home = start_voting_apart(NULL);
    for (int is_open = 0; is_open < 2; is_open++) {
        set_links_of(home, is_open);
        (void)wait_for(&answer);
    }
    ck_assert_int_eq(answer.applied, KV_APPLIED_MAYBE);
    RUN_UNTIL(lock_rows() == 0)
    run_for(KV_SECONDS(3));
    check_values(home, true);
    end();
}
END_TEST

START_TEST(a_batch_that_its_home_cannot_finish_counts_as_recovery)
{
    uint32_t home = start_voting_apart(NULL);
    set_links_of(home, false);
    RUN_UNTIL(phase_at(home) == TXN_PHASES)
    set_links_of(home, true);
    RUN_UNTIL(lock_rows() == 0)
    for (uint32_t node = 1; node <= 3; node++) check_endings(node, node == home ? "recovery=1 " : "");
    end();
}
END_TEST

START_TEST(a_batch_that_recovery_has_aborted_counts_as_recovery)
{
    uint32_t home = start_apart();
    send_locking_first(home, "INCR a;INCR k", &answer);
    STEP_UNTIL(phase_at(home) == TXN_COMMIT)
    set_links_of(home, false);
    RUN_UNTIL(lock_rows() == 0)
    set_links_of(home, true);
    (void)wait_for(&answer);
    ck_assert_int_eq(answer.err, KV_OK);
    check_endings(home, "locks=1 recovery=1 "); /* The transaction has run again in a second batch. */
    end();
}
END_TEST

/* Returns the nodes that have a replica of a key, as bits. */
static uint32_t holders_of(const char *key)
{
    struct kv_key encoded;
    uint32_t nodes = 0;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str(key), &encoded), KV_OK);
    for (uint32_t node = 1; node <= cluster_size(cluster); node++)
        if (txn_local_replica(cluster_worker(cluster, node), kv_key_slice(&encoded)) != NULL) nodes |= 1u << node;
    return nodes;
}

/* Recovery could not count the vote of a partition that is down, so the home must not ask for any. */
START_TEST(a_home_that_dies_leaves_no_lock_for_a_partition_that_was_down_before)
{
    start((struct cluster_options){.nodes = 5, .tune = keep_placement});
    struct kv_slice splits[] = {kv_str("b"), kv_str("c"), kv_str("d"), kv_str("e")};
    struct kv_keyspace k = {.name = kv_str("t"), .partitions = 5, .splits = splits, .split_count = 4, .replicas = 3};
    define_keyspace(KV_OP_KSCREATE, &k);
    options = (struct kv_txn_body){0};
    char text[] = "INCR a;INCR b", *far_key = &text[sizeof text - 2];
    uint32_t healthy = holders_of("a");
    while (__builtin_popcount(healthy & holders_of(far_key)) > 1) ck_assert_int_le(++*far_key, 'e');
    uint32_t lost = holders_of(far_key), home = (uint32_t)__builtin_ctz(healthy & lost);
    for (uint32_t node = 1; node <= 5; node++)
        if (((lost & ~healthy) >> node & 1) != 0) cluster_crash(cluster, node, SIM_KILL);
    run_for(KV_SECONDS(5));
    send_txn(home, text, &answer);
    run_for(KV_MS(100));
    cluster_crash(cluster, home, SIM_KILL);
    run_for(KV_SECONDS(5));
    ck_assert_str_eq(ask((uint32_t)__builtin_ctz(healthy & ~lost), "GET a"), "_\r\n");
    for (uint32_t node = 1; node <= 5; node++) ck_assert(cluster_up(cluster, node) || cluster_start(cluster, node));
    end();
}
END_TEST

/* A node loses the answer to a write that it has forwarded, and is suspended until the leader has forgotten the write.
 * A jump of the wall clocks stands for a long suspension. */
static void suspend_origin(const char *increment, bool has_own_clock_moved)
{
    uint32_t origin = start_apart(), leader = leader_of("a");
    (void)ask(origin, "EVAL return(redis.call('incr',KEYS[1])) 1 b"); /* The leader learns the script. */
    send_line(origin, increment, &answer);
    run_for(500000);
    set_link(leader, origin, false);
    peer_drop_link(cluster_worker(cluster, origin)->peers, leader, "the test drops it");
    sim_host_freeze(cluster_host(cluster, origin), KV_SECONDS(8));
    run_for(KV_SECONDS(5));
    ck_assert_str_eq(ask(leader, "GET a"), "$1\r\n1\r\n");
    for (uint32_t node = 1; node <= 3; node++)
        if (node != origin || has_own_clock_moved)
            sim_host_wall_jump(cluster_host(cluster, node), (int64_t)KV_MS(3 * KV_DEDUP_MS));
    set_link(leader, origin, true);
    (void)wait_for(&answer);
    ck_assert_str_eq(ask(leader, "GET a"), "$1\r\n1\r\n");
    ck_assert_int_eq(answer.applied, KV_APPLIED_MAYBE);
    end();
}

START_TEST(a_node_that_returns_after_the_record_has_expired_does_not_resend)
{
    suspend_origin("INCR a", true);
    suspend_origin("INCR a", false);
    suspend_origin("EVAL return(redis.call('incr',KEYS[1])) 1 a", false);
}
END_TEST

/* The home loses the answers to the steps that commit, and recovery finishes the transaction. The home repeats those
 * steps only after the records of the outcome have expired. A jump of the wall clocks stands for a long suspension. */
START_TEST(a_home_that_returns_after_the_outcome_has_expired_does_not_run_again)
{
    for (int has_votes = 0; has_votes < 2; has_votes++) {
        uint32_t home = start_apart(), first = leader_of("a");
        (has_votes ? send_txn : send_locking_first)(home, "INCR a;INCR k", &answer);
        STEP_UNTIL(phase_at(home) == (has_votes ? TXN_VOTE : TXN_COMMIT))
        run_for(500000);
        for (uint32_t other = 1; other <= 3; other++) {
            if (other == home) continue;
            set_link(other, home, false);
            peer_drop_link(cluster_worker(cluster, home)->peers, other, "the test drops it");
        }
        sim_host_freeze(cluster_host(cluster, home), KV_SECONDS(8));
        run_for(KV_SECONDS(5));
        check_values(first, true);
        for (uint32_t node = 1; node <= 3; node++) {
            sim_host_wall_jump(cluster_host(cluster, node), (int64_t)KV_MS(3 * KV_DEDUP_MS));
            set_link(node, home, true);
        }
        (void)wait_for(&answer);
        RUN_UNTIL(lock_rows() == 0)
        check_values(first, true);
        ck_assert_int_eq(answer.applied, KV_APPLIED_MAYBE);
        end();
    }
}
END_TEST

/* ---- steps by hand ---- */

enum side { PRIMARY, SECONDARY };
static struct txn_step header;
static struct kv_key keys[2], votes[2];

static void begin_by_hand(void)
{
    start_partitioned();
    header = (struct txn_step){.id = {{7, 8}, TXN_PENDING}, .node = 1, .ttl_ms = 500};
    for (enum side side = PRIMARY; side <= SECONDARY; side++) {
        ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str(side == PRIMARY ? "a" : "k"), &keys[side]), KV_OK);
        votes[side] = keys[side];
        votes[side].bytes[keys[side].size] = 0;
        le64_put(votes[side].bytes + keys[side].size + 1, header.id.nonce[0]);
        votes[side].size += TXN_PRIMARY_SUFFIX_BYTES;
    }
    header.primary = kv_key_slice(&votes[PRIMARY]);
}

/* Returns the vote in the answer, or TXN_VOTE_MISSING if it has none. */
static enum txn_vote ask_step(uint32_t node, enum kv_op op, uint32_t flags, struct kv_slice items)
{
    struct txn_step step = header;
    struct txn_answer parsed;
    struct txn_item item;
    struct kv_buf bytes = {0};
    step.flags = flags;
    step.items = items;
    txn_step_put(&bytes, &step);
    ck_assert(txn_item_next(&items, &item));
    defaults.hops = 1;
    (void)ask_args(node, op, (struct kv_slice[]){item.key, kv_buf_slice(&bytes)}, 2);
    defaults.hops = 0;
    kv_buf_free(&bytes);
    if (last.err != KV_OK) return TXN_VOTE_MISSING;
    ck_assert(txn_answer_parse(kv_slice(last.text.data, last.text.size - 1), &parsed));
    return txn_item_next(&parsed.items, &item) ? (enum txn_vote)item.data.data[0] : TXN_VOTE_MISSING;
}

static enum txn_vote ask_about(uint32_t node, enum kv_op op, uint32_t flags, struct kv_slice vote)
{
    struct kv_buf items = {0};
    txn_item_put(&items, &(struct txn_item){.key = vote});
    enum txn_vote result = ask_step(node, op, flags, kv_buf_slice(&items));
    kv_buf_free(&items);
    return result;
}

static uint32_t leader_of_side(enum side side)
{
    return leader_of(side == PRIMARY ? "a" : "k");
}

static enum txn_vote fence(enum side side, uint32_t flags)
{
    return ask_about(leader_of_side(side), KV_OP_TXABORT, TXN_STEP_FENCES | flags, kv_key_slice(&votes[side]));
}

static void put_write(struct kv_buf *effects, const struct kv_key *key)
{
    uint8_t row[VALUE_HEADER_BYTES + 1] = {[VALUE_HEADER_BYTES] = '1'};
    value_header_write(kv_key_slice(key), &(struct value){.type = VALUE_STRING, .payload = kv_str("1")}, row);
    struct store_row written = {.class = STORE_DATA, .key = kv_key_slice(key), .value = kv_slice(row, sizeof row)};
    txn_change_put(effects, &(struct store_op){.kind = STORE_PUT, .row = written});
}

/* The prepare has the vote of `side`, and sets the missing keys from there to `last_side` to 1. */
static enum txn_vote prepare_to(enum side side, enum side last_side)
{
    struct worker *w = cluster_worker(cluster, leader_of_side(side));
    struct kv_buf items = {0}, data = {0};
    worker_clock_forget(w);
    uint32_t value_bytes_max = txn_local_replica(w, kv_key_slice(&keys[side]))->descriptor.value_bytes_max;
    txn_ballot_put(&data, &(struct txn_ballot){peer_clock_now_ms(w), value_bytes_max, {0}});
    const struct kv_key *others[] = {&keys[PRIMARY], &votes[SECONDARY], &keys[SECONDARY]};
    for (int i = 0; i < 3 && side == PRIMARY; i++)
        txn_item_put(&data, &(struct txn_item){.key = kv_key_slice(others[i])});
    txn_item_put(&items, &(struct txn_item){.key = kv_key_slice(&votes[side]), .data = kv_buf_slice(&data)});
    for (enum side at = side; at <= last_side; at++) {
        kv_buf_clear(&data);
        txn_proposal_put(&data, &(struct txn_proposal){0});
        put_write(&data, &keys[at]);
        txn_item_put(&items, &(struct txn_item){.key = kv_key_slice(&keys[at]), .data = kv_buf_slice(&data)});
    }
    enum txn_vote vote = ask_step(w->node_id, KV_OP_TXLOCK, TXN_STEP_VOTE | TXN_STEP_TRY, kv_buf_slice(&items));
    kv_buf_free(&items);
    kv_buf_free(&data);
    return vote;
}

static enum txn_vote prepare(enum side side)
{
    return prepare_to(side, side);
}

START_TEST(recovery_commits_what_all_have_prepared_and_tells_a_repeat)
{
    begin_by_hand();
    for (uint32_t i = 0; i < 4; i++) ck_assert_int_eq(prepare(i % 2), TXN_VOTE_YES);
    RUN_UNTIL(lock_rows() == 0)
    check_values(1, true);
    ck_assert_str_eq(ask(1, "DEL a k"), ":2\r\n");
    for (enum side side = PRIMARY; side <= SECONDARY; side++) ck_assert_int_eq(prepare(side), TXN_VOTE_COMMITTED);
    check_values(1, false);
    end();
}
END_TEST

START_TEST(a_prepare_that_recovery_has_missed_cannot_come_late)
{
    for (enum side first = PRIMARY; first <= SECONDARY; first++) {
        begin_by_hand();
        ck_assert_int_eq(prepare(first), TXN_VOTE_YES);
        RUN_UNTIL(lock_rows() == 0)
        for (enum side side = PRIMARY; side <= SECONDARY; side++) ck_assert_int_eq(prepare(side), TXN_VOTE_ABORTED);
        check_values(1, false);
        end();
    }
}
END_TEST

START_TEST(a_vote_is_either_counted_or_withdrawn)
{
    begin_by_hand();
    for (enum side side = PRIMARY; side <= SECONDARY; side++) ck_assert_int_eq(prepare(side), TXN_VOTE_YES);
    ck_assert_int_eq(fence(SECONDARY, 0), TXN_VOTE_YES);
    ck_assert_int_eq(fence(SECONDARY, TXN_STEP_WITHDRAWS), TXN_VOTE_YES);
    ck_assert_int_eq(fence(PRIMARY, TXN_STEP_WITHDRAWS), TXN_VOTE_NO);
    ck_assert_int_eq(fence(PRIMARY, 0), TXN_VOTE_NO);
    ck_assert_int_eq(prepare(PRIMARY), TXN_VOTE_NO);
    (void)ask_about(leader_of("a"), KV_OP_TXCOMMIT, TXN_STEP_BY_VOTES, header.primary);
    ck_assert_int_eq(last.err, KV_NOT_FOUND);
    check_values(1, false);
    end();
}
END_TEST

START_TEST(an_archived_vote_is_not_withdrawn)
{
    begin_by_hand();
    for (uint32_t node = 1; node <= 3; node++) cluster_worker(cluster, node)->archive_clock = archive_clock_make(1, 0);
    for (enum side side = PRIMARY; side <= SECONDARY; side++) ck_assert_int_eq(prepare(side), TXN_VOTE_YES);
    ck_assert_int_eq(fence(PRIMARY, TXN_STEP_WITHDRAWS), TXN_VOTE_YES);
    check_values(1, true);
    end();
}
END_TEST

START_TEST(a_prepare_that_a_split_has_divided_is_refused)
{
    begin_by_hand();
    ck_assert_int_eq(prepare_to(PRIMARY, SECONDARY), TXN_VOTE_NO);
    ck_assert_uint_eq(lock_rows(), 1);
    end();
}
END_TEST

/* The first withdrawal is applied, but its answer is lost. The other vote has been counted meanwhile. */
START_TEST(a_yes_from_before_a_withdrawal_does_not_count)
{
    uint32_t home = start_voting_apart(&receipt), first = leader_of("a"), second = leader_of("k");
    const struct txn_driver *d = cluster_worker(cluster, home)->txn->all;
    set_link(second, home, false);
    STEP_UNTIL(phase_at(home) == TXN_WITHDRAW)
    set_link(first, home, false);
    header = (struct txn_step){.id = d->header.id};
    ck_assert_int_eq(ask_about(second, KV_OP_TXABORT, TXN_STEP_FENCES, d->slots[3].item.key), TXN_VOTE_YES);
    set_link(second, home, true);
    STEP_UNTIL(d->slots[3].vote == TXN_VOTE_YES)
    STEP_UNTIL(d->open == 0) /* This round ends without an answer from the first. */
    run_for(KV_MS(1));
    ck_assert(!answer.done);
    set_link(first, home, true);
    ck_assert_str_eq(wait_for(&answer), "*2\r\n:1\r\n:1\r\n"); /* It has run again. */
    check_values(first, true);
    end();
}
END_TEST

static bool find_at_leader(struct txn_cut *, struct kv_slice key, struct txn_lock *out)
{
    struct worker *w = cluster_worker(cluster, map_leader(request_partition(cluster_worker(cluster, 1), key)));
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    return store_read(w->store, &row) == KV_OK && txn_lock_parse(&row, out);
}

/* Returns how many keys get effects if an archive is cut now. */
static int writes_in_cut(void)
{
    struct txn_cut cut = {.find = find_at_leader};
    struct txn_lock primary;
    struct txn_item item;
    struct kv_slice effects;
    int count = 0;
    ck_assert(find_at_leader(&cut, header.primary, &primary));
    for (struct kv_slice rest = txn_cut_committed(&cut, &primary); txn_item_next(&rest, &item);)
        count += txn_cut_effects(&cut, &primary, &item, &effects) && effects.size > 0;
    return count;
}

START_TEST(a_cut_holds_a_transaction_once_it_has_all_votes)
{
    begin_by_hand();
    ck_assert_int_eq(prepare(PRIMARY), TXN_VOTE_YES);
    ck_assert_int_eq(writes_in_cut(), 0);
    ck_assert_int_eq(prepare(SECONDARY), TXN_VOTE_YES);
    ck_assert_int_eq(writes_in_cut(), 2);
    ck_assert_int_eq(fence(SECONDARY, TXN_STEP_WITHDRAWS), TXN_VOTE_NO);
    ck_assert_int_eq(writes_in_cut(), 0);
    end();
}
END_TEST

/* The replica lacks a write between its own rows and those on which a recent write rests. */
START_TEST(a_view_takes_no_write_that_rests_on_other_elements)
{
    struct kv_buf effects = {0};
    struct txn_view view;
    struct kv_slice row;
    begin_by_hand();
    (void)ask_script(1, "redis.call('hset', 'a', 'f', " LONG_VALUE ")");
    run_for(KV_MS(300));
    struct worker *w = cluster_worker(cluster, 1);
    struct txn_recent_write write = {.grant = {UINT32_MAX, 2}, .key = kv_key_slice(&keys[PRIMARY])};
    put_write(&effects, &keys[PRIMARY]);
    write.effects = kv_buf_slice(&effects);
    write.basis = (struct txn_basis){.exists = true, .has_rows = true};
    for (int fits = 0; fits < 2; fits++) {
        txn_recent_add(w, &write);
        txn_view_init(&view, w, KV_KEY_RANGE, 1);
        ck_assert(txn_view_load(&view, write.key, &row));
        write.basis = txn_basis_of(row);
        ck_assert(write.basis.has_rows == !fits);
        txn_view_free(&view);
    }
    kv_buf_free(&effects);
    end();
}
END_TEST

START_TEST(a_cache_takes_no_elements_from_a_view_with_another_head)
{
    struct txn_cache cache;
    struct txn_view view;
    struct kv_buf head = {0};
    struct element_key prefix;
    begin_by_hand();
    (void)ask_script(1, "redis.call('hset', 'a', 'f', " LONG_VALUE ")");
    run_for(KV_MS(300));
    struct worker *w = cluster_worker(cluster, 1);
    struct txn_key key = {.key = kv_key_slice(&keys[PRIMARY])};
    struct txn_plan plan = {.keys = &key, .key_count = 1};
    struct store_op locked = {.kind = STORE_PUT, .row = {.class = STORE_DATA, .key = key.key}};
    ck_assert_int_eq(store_read(w->store, &locked.row), KV_OK);
    txn_change_put(&head, &locked);
    txn_cache_init(&cache, &plan, KV_KEY_RANGE);
    ck_assert_int_eq(txn_cache_add(&cache, kv_buf_slice(&head)), KV_OK);
    element_prefix(KV_KEY_RANGE, key.key, &prefix);
    for (int has_changed = 0; has_changed < 2; has_changed++) {
        txn_view_init(&view, w, KV_KEY_RANGE, 1);
        txn_cache_use_view(&cache, &view);
        ck_assert(txn_view_has_element(&view, element_key_slice(&prefix)) == !has_changed);
        txn_view_free(&view);
        (void)ask(1, "HSET a f 1");
        run_for(KV_MS(300));
    }
    txn_cache_clear(&cache);
    kv_buf_free(&head);
    end();
}
END_TEST

SHARED_START_MAIN(
    "txn_votes", partitioned_options, a_write_across_partitions_takes_as_long_as_one_write,
    each_batch_is_counted_once_by_its_ending, a_batch_that_its_home_cannot_finish_counts_as_recovery,
    a_batch_that_recovery_has_aborted_counts_as_recovery, scripts_follow_each_other_on_keys_that_they_find,
    a_stale_read_costs_one_more_round_and_leaves_no_trace, a_retry_finds_its_record,
    a_key_that_expires_on_the_way_is_read_again, a_chain_of_batches_lets_other_requests_in,
    a_lost_partition_does_not_keep_the_other_keys_locked, a_home_that_cannot_withdraw_leaves_the_outcome_open,
    a_chain_of_batches_lets_a_script_in_one_partition_in, a_command_across_partitions_returns_the_version_that_it_wrote,
    a_home_that_dies_leaves_no_lock_for_a_partition_that_was_down_before,
    a_home_that_returns_after_the_outcome_has_expired_does_not_run_again,
    a_node_that_returns_after_the_record_has_expired_does_not_resend,
    recovery_commits_what_all_have_prepared_and_tells_a_repeat, a_prepare_that_recovery_has_missed_cannot_come_late,
    a_vote_is_either_counted_or_withdrawn, an_archived_vote_is_not_withdrawn,
    a_prepare_that_a_split_has_divided_is_refused, a_yes_from_before_a_withdrawal_does_not_count,
    a_cut_holds_a_transaction_once_it_has_all_votes, a_view_takes_no_write_that_rests_on_other_elements,
    a_cache_takes_no_elements_from_a_view_with_another_head)
