#include "server/cluster/net/peer_impl.h"
#include "server/commands/evict.h"
#include "server/keys/eviction/quota.h"
#include "server/replica/group/group_impl.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/world/env_sim_impl.h"
#include "tests/unit/sim/transactions.h"

/* Budgets and eviction, in a range keyspace whose partitions begin at "h" and "p". Sizes are read from the rows. */
enum { BUDGET = 128 << 10, VALUE_BYTES = 200, FITTING = BUDGET / (VALUE_BYTES + 40), WINDOW = 64 };
#define OOM "-OOM " OVER_BUDGET_TEXT "\r\n"

static uint64_t peak_bytes; /* that write_keys() has seen */

static void set_budget(uint32_t node, uint64_t max_bytes, const char *policy)
{
    char command[64];
    (void)snprintf(command, sizeof command, "KSSET t BUDGET %llu,%s", (unsigned long long)max_bytes, policy);
    const char *reply = ask(node, command);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    run_ms(300);
}

static void begin(const char *policy)
{
    start_partitioned();
    set_budget(1, BUDGET, policy);
    peak_bytes = 0;
}

static uint64_t stored_bytes(uint32_t node)
{
    struct kv_key from, to;
    uint64_t bytes = 0;
    kv_key_start(KV_KEY_RANGE, defaults.keyspace, &from);
    kv_key_end(KV_KEY_RANGE, defaults.keyspace, &to);
    for (int i = 0; i < 2; i++) {
        struct store_iterator rows;
        store_iterator_open(&rows, cluster_worker(cluster, node)->store, i == 0 ? STORE_DATA : STORE_ELEMENTS,
                            (struct kv_range){kv_key_slice(&from), kv_key_slice(&to)}, STORE_ASCENDING);
        for (struct store_row row; store_iterator_next(&rows, &row) == KV_OK;) bytes += row.key.size + row.value.size;
        store_iterator_close(&rows);
    }
    return bytes;
}

static struct quota_status status_on(uint32_t node)
{
    struct quota_status status;
    ck_assert(quota_status(cluster_worker(cluster, node), defaults.keyspace, &status));
    return status;
}

struct writes {
    const char *initials; /* key i is the next of these, and i */
    uint32_t first, count;
    const char *seconds; /* NULL: no deadline */
    bool are_elements;   /* i / 50 names a list */
};

static const char *key_of(const char *initials, uint32_t i)
{
    static char key[16];
    (void)snprintf(key, sizeof key, "%c%06u", initials[i % strlen(initials)], i);
    return key;
}

/* Through node 1, WINDOW at a time. Returns how many were refused with OOM; nothing else may fail. */
static uint32_t write_keys(struct writes w)
{
    static const char value[VALUE_BYTES];
    static struct answer answers[WINDOW];
    uint32_t refused = 0;
    for (uint32_t done = 0; done < w.count; done += WINDOW) {
        uint32_t count = w.count - done < WINDOW ? w.count - done : WINDOW;
        for (uint32_t i = 0, n = w.first + done; i < count; i++, n++) {
            struct kv_slice args[] = {kv_str(key_of(w.initials, w.are_elements ? n / 50 : n)),
                                      kv_slice(value, sizeof value), kv_str("EX"), kv_str(w.seconds ? w.seconds : "")};
            send_args(1, w.are_elements ? KV_OP_RPUSH : KV_OP_SET, args, w.seconds != NULL ? 4 : 2, &answers[i]);
        }
        for (struct answer *a = answers; a < answers + count; a++) {
            const char *text = wait_for(a);
            ck_assert_msg(a->err == KV_OK || a->err == KV_OVER_BUDGET, "%s: %s", kv_err_name(a->err), text);
            refused += a->err == KV_OVER_BUDGET;
            kv_buf_free(&a->text);
        }
        uint64_t bytes = stored_bytes(1);
        if (bytes > peak_bytes) peak_bytes = bytes;
    }
    return refused;
}

static uint32_t count_keys(enum kv_op op, const char *initials, uint32_t first, uint32_t count)
{
    uint32_t found = 0;
    for (uint32_t i = first; i < first + count; i++)
        found += ask_args(1, op, (struct kv_slice[]){kv_str(key_of(initials, i))}, 1)[1] != '0';
    return found;
}

static void assert_near_budget(uint64_t budget)
{
    ck_assert_uint_le(peak_bytes, budget + budget / 10);
    ck_assert_uint_ge(stored_bytes(1), budget - budget / 10);
}

static void end(void)
{
    char why[256];
    run_ms(1500);
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    for (uint32_t node = 1; node <= 3; node++) ck_assert_uint_eq(status_on(node).used_bytes, stored_bytes(node));
    finish();
}

START_TEST(without_a_policy_growth_is_refused_and_nothing_is_lost)
{
    begin("none");
    ck_assert_str_eq(ask(1, "RPUSH queue 1 2 3 4"), ":4\r\n");
    uint32_t refused = write_keys((struct writes){.initials = "ahp", .count = 2 * FITTING});
    assert_near_budget(BUDGET);
    ck_assert_uint_eq(count_keys(KV_OP_EXISTS, "ahp", 0, 2 * FITTING), 2 * FITTING - refused);
    for (uint32_t node = 1; node <= 3; node++) {
        ask(node, "SET a 1");
        ck_assert_msg(last.err == KV_OVER_BUDGET && last.applied == KV_APPLIED_NO, "%s", last.text.data);
        ck_assert_str_eq(ask_txn(node, "DEL a000000;SET z 1"), OOM);
        ask_txn(node, "DEL a000000;SET b 1");
        ck_assert_int_eq(last.err, KV_OVER_BUDGET);
    }
    ck_assert_str_eq(ask_txn(2, "LPOP queue;EXISTS a000000"), "*2\r\n$1\r\n1\r\n:1\r\n");
    ck_assert_str_eq(ask(1, "TXMARK missing"), ":0\r\n"); /* WATCH */
    ck_assert_str_eq(ask(1, "GETEX missing EX 9"), "_\r\n");
    ck_assert_str_eq(ask_txn(3, "RENAME queue b;PERSIST b;RENAMENX b queue"), "*3\r\n+OK\r\n:0\r\n:1\r\n");
    ck_assert_str_eq(ask(1, "LPOP queue"), "$1\r\n2\r\n");

    ck_assert_str_eq(ask(1, "EVAL return(redis.pcall('set','b',1).err) 0"), "$55\r\nOOM " OVER_BUDGET_TEXT "\r\n");
    ck_assert_str_eq(ask(1, "EVAL return(redis.call('llen','queue')) 0"), ":2\r\n");
    ck_assert_str_eq(ask(1, "EVAL return(redis.call('lpush','active',redis.call('lpop','queue'))) 0"), ":1\r\n");
    ck_assert_str_eq(ask(1, "EVAL #!lua\nreturn(1) 0"), OOM);
    ck_assert_str_eq(ask(1, "EVAL #!lua\tflags=no-writes\nreturn(1) 0"), ":1\r\n");
    ck_assert_str_eq(ask(1, "EVAL #!lua\tflags=allow-oom\nreturn(redis.call('incr','b')) 0"), ":1\r\n");

    options.idempotency_key = kv_str("once");
    ck_assert_str_eq(ask_txn(1, "INCR c;EXISTS z"), OOM);
    uint32_t keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ck_assert_str_eq(ask(1, "SET a 1"), "+OK\r\n");
    defaults.keyspace = keyspace;
    count_keys(KV_OP_DEL, "ahp", 0, FITTING / 5);
    run_ms(30);
    ck_assert_str_eq(ask_txn(1, "INCR c;EXISTS z"), "*2\r\n:1\r\n:0\r\n");
    end();
}
END_TEST

/* The first partition has only keys in use, and the second only cold ones. All writes go to the third. */
START_TEST(keys_in_use_stay_wherever_they_are)
{
    begin(_i == 0 ? "lru" : "lfu");
    write_keys((struct writes){.initials = "a", .count = 40});
    write_keys((struct writes){.initials = "h", .count = FITTING / 2});
    for (uint32_t round = 0; round < 12; round++) {
        ck_assert_uint_ge(count_keys(KV_OP_STRLEN, "a", 0, 40), 38);
        count_keys(KV_OP_EXISTS, "h", 0, 20); /* is no use */
        ck_assert_uint_eq(write_keys((struct writes){"p", round * FITTING / 4, FITTING / 4, NULL, false}), 0);
    }
    assert_near_budget(BUDGET);
    ck_assert_uint_le(count_keys(KV_OP_EXISTS, "h", 0, 20), 4);
    ck_assert_uint_ge(count_keys(KV_OP_EXISTS, "p", 3 * FITTING - 50, 40), 38);
    ck_assert_uint_gt(status_on(1).evicted_keys + status_on(2).evicted_keys + status_on(3).evicted_keys, 2 * FITTING);
    end();
}
END_TEST

START_TEST(the_policy_ttl_takes_only_keys_with_deadlines_and_the_nearest_first)
{
    begin("ttl");
    ck_assert_str_eq(ask(1, "HSETEX fields EX 600 FIELDS 1 f v"), ":1\r\n");
    write_keys((struct writes){.initials = "ahp", .count = FITTING / 2});
    write_keys((struct writes){.initials = "biq", .count = 60, .seconds = "9000"});
    ck_assert_uint_eq(write_keys((struct writes){.initials = "cjr", .count = 2 * FITTING, .seconds = "900"}), 0);
    ck_assert_uint_eq(count_keys(KV_OP_EXISTS, "biq", 0, 60), 60);
    ck_assert_uint_gt(write_keys((struct writes){.initials = "d", .count = FITTING}), 0);
    assert_near_budget(BUDGET);
    ck_assert_uint_eq(count_keys(KV_OP_EXISTS, "biq", 0, 60), 0);
    ck_assert_str_eq(ask(1, "EXISTS fields"), ":1\r\n");
    ck_assert_uint_eq(count_keys(KV_OP_EXISTS, "ahp", 0, FITTING / 2), FITTING / 2);
    end();
}
END_TEST

START_TEST(volatile_policies_take_the_coldest_keys_with_deadlines)
{
    begin(_i == 0 ? "volatile-lru" : "volatile-lfu");
    write_keys((struct writes){.initials = "ahp", .count = FITTING / 2});
    write_keys((struct writes){.initials = "biq", .count = 30, .seconds = "600"});
    for (uint32_t round = 0; round < 24; round++) {
        ck_assert_uint_ge(count_keys(KV_OP_STRLEN, "biq", 0, 30), 28);
        ck_assert_uint_eq(write_keys((struct writes){"cjr", round * FITTING / 12, FITTING / 12, "9000", false}), 0);
    }
    ck_assert_uint_gt(write_keys((struct writes){.initials = "d", .count = FITTING}), 0);
    assert_near_budget(BUDGET);
    ck_assert_uint_eq(count_keys(KV_OP_EXISTS, "ahp", 0, FITTING / 2), FITTING / 2);
    end();
}
END_TEST

/* Returns the simulator's events for 100 writes that each evict one of 30 keys with a deadline. */
static uint64_t eviction_events(uint32_t permanent_keys)
{
    begin("none");
    set_budget(1, 1 << 30, "none");
    write_keys((struct writes){.initials = "a", .count = permanent_keys});
    write_keys((struct writes){.initials = "b", .count = 30, .seconds = "600"});
    run_ms(1000);
    set_budget(1, status_on(leader_of("a")).used_bytes, "volatile-lru");
    uint64_t before = sim->dispatched;
    for (uint32_t i = 0; i < 100; i++) {
        ck_assert_uint_eq(write_keys((struct writes){"c", i, 1, "9000", false}), 0);
        run_ms(20);
    }
    uint64_t events = sim->dispatched - before;
    ck_assert_uint_ge(status_on(leader_of("a")).evicted_keys, 90);
    ck_assert_uint_eq(count_keys(KV_OP_EXISTS, "a", 0, 500), 500);
    end();
    return events;
}

START_TEST(permanent_keys_add_nothing_to_the_work_of_a_volatile_policy)
{
    uint64_t few = eviction_events(500), many = eviction_events(10000);
    ck_assert_uint_lt(many, few + few / 20);
}
END_TEST

/* The keys in use are the oldest by their writes, and are not read again under the new leader. In the first run the
 * leader crashes. In the second each node restarts in turn. */
START_TEST(a_new_leader_knows_which_keys_were_read)
{
    begin("lru");
    write_keys((struct writes){.initials = "h", .count = 40});
    write_keys((struct writes){.initials = "i", .count = FITTING - 80});
    run_ms(100);
    ck_assert_uint_eq(count_keys(KV_OP_STRLEN, "h", 0, 40), 40);
    run_ms(100);
    for (uint32_t turn = 1; turn <= (_i == 0 ? 1 : 3); turn++) {
        uint32_t node = _i == 0 ? leader_of("h") : turn;
        cluster_crash(cluster, node, SIM_KILL);
        run_ms(3000);
        ck_assert(cluster_start(cluster, node));
        run_ms(3000);
    }
    ck_assert_uint_eq(write_keys((struct writes){.initials = "j", .count = FITTING / 3}), 0);
    run_ms(500);
    ck_assert_uint_ge(count_keys(KV_OP_EXISTS, "h", 0, 40), 38);
    assert_near_budget(BUDGET);
    end();
}
END_TEST

START_TEST(elements_count_and_go_with_their_keys)
{
    begin("lru");
    ck_assert_uint_eq(write_keys((struct writes){.initials = "ahp", .count = 3 * FITTING, .are_elements = true}), 0);
    ck_assert_uint_le(peak_bytes, BUDGET + BUDGET / 10);
    ck_assert_uint_ge(stored_bytes(1), BUDGET * 2 / 3); /* a list is a tenth of it */
    end();
}
END_TEST

START_TEST(short_commands_that_add_much_are_paced_too)
{
    static struct answer answers[WINDOW];
    begin("lru");
    for (uint32_t first = 0; first < 4 * WINDOW; first += WINDOW) {
        for (uint32_t i = 0; i < WINDOW; i++)
            send_args(1, KV_OP_SETRANGE,
                      (struct kv_slice[]){kv_str(key_of("a", first + i)), kv_str("2000"), kv_str("x")}, 3, &answers[i]);
        for (struct answer *a = answers; a < answers + WINDOW; a++) {
            ck_assert_str_eq(wait_for(a), ":2001\r\n");
            ck_assert_uint_le(stored_bytes(1), BUDGET + BUDGET / 10);
            kv_buf_free(&a->text);
        }
    }
    end();
}
END_TEST

/* All are sent at once, to the leaders of all partitions. They add 17 times the budget. */
START_TEST(a_flood_of_short_commands_stays_within_the_budget)
{
    enum { COUNT = 1500 };
    static struct answer answers[COUNT];
    begin(_i == 0 ? "none" : "lru");
    for (uint32_t i = 0; i < COUNT; i++)
        send_args(1, KV_OP_SETBIT, (struct kv_slice[]){kv_str(key_of("ahp", i)), kv_str("12000"), kv_str("1")}, 3,
                  &answers[i]);
    for (struct answer *a = answers; a < answers + COUNT; a++) {
        const char *text = wait_for(a);
        ck_assert_msg(a->err == KV_OK || (_i == 0 && a->err == KV_OVER_BUDGET), "%s", text);
        if ((a - answers) % 50 == 0) ck_assert_uint_le(stored_bytes(1), BUDGET + BUDGET / 10);
        kv_buf_free(&a->text);
    }
    end();
}
END_TEST

/* Through each node in turn, to one partition and to all, as plain writes and as transactions. Rounds of
 * evictions that wait for ticks free about twice the budget in a second. */
START_TEST(eviction_keeps_pace_with_a_flood)
{
    enum { BUDGETS = 3, SIZE = 1000, COUNT = BUDGETS * BUDGET / SIZE };
    static struct answer answers[COUNT];
    static const char value[SIZE];
    begin("lru");
    uint64_t began_ns = sim_now_ns(sim);
    for (uint32_t node = 1; node <= 3; node++) {
        for (uint32_t i = 0; i < COUNT; i++) {
            struct kv_slice args[] = {kv_str("redis.call('set',KEYS[1],ARGV[1])"), kv_str("1"),
                                      kv_str(key_of(_i % 2 == 0 ? "a" : "ahp", node * COUNT + i)),
                                      kv_slice(value, sizeof value)};
            if (_i < 2) send_args(node, KV_OP_SET, args + 2, 2, &answers[i]);
            else send_args(node, KV_OP_EVAL, args, 4, &answers[i]);
        }
        for (struct answer *a = answers; a < answers + COUNT; a++) {
            const char *text = wait_for(a);
            ck_assert_msg(a->err == KV_OK, "%s", text);
            if ((a - answers) % 16 == 0) ck_assert_uint_le(stored_bytes(1), BUDGET + BUDGET / 10);
            kv_buf_free(&a->text);
        }
        ck_assert_uint_ge(stored_bytes(1), BUDGET - BUDGET / 10);
    }
    ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_MS(250) * 3 * BUDGETS);
    end();
}
END_TEST

/* Its size is learned only by a scan, and no other key may go for it meanwhile. */
/* Waits for writes that each add `write_bytes`, and checks the size of the keyspace. A cache has no bound meanwhile,
 * because the writes have locked its keys. */
static void await_large_writes(struct answer *answers, uint32_t count, uint64_t write_bytes, bool evicts)
{
    uint32_t stored = 0;
    for (struct answer *a = answers; a < answers + count; a++) {
        for (int ms = 0; !a->done; ms++, run_ms(1)) {
            ck_assert_int_lt(ms, 60000);
            if (!evicts) ck_assert_uint_le(stored_bytes(1), BUDGET + BUDGET / 10 + write_bytes);
        }
        ck_assert_msg(a->err == KV_OK || (!evicts && a->err == KV_OVER_BUDGET), "%s", wait_for(a));
        stored += a->err == KV_OK;
        kv_buf_free(&a->text);
    }
    run_ms(evicts ? 3000 : 100);
    ck_assert_uint_le(stored_bytes(1), BUDGET + BUDGET / 20 + write_bytes);
    ck_assert_uint_gt(stored, 0);
}

/* Each BITOP makes a long string from one of zeros, which are not stored. The strings lie in one partition or in three,
 * and the last run evicts. */
START_TEST(only_one_large_command_exceeds_the_budget)
{
    enum { WRITES = 6, STRING_BYTES = 60000 };
    static struct answer answers[WRITES];
    char line[64];
    begin(_i == 2 ? "lru" : "none");
    server_limits.command_write_bytes = 4096;
    server_limits.bulk_chunk_bytes = server_limits.string_piece_bytes = 1024;
    for (uint32_t i = 0; i < WRITES; i++) {
        (void)snprintf(line, sizeof line, "SETRANGE %s %d x", key_of(_i == 1 ? "ahp" : "a", i), STRING_BYTES);
        ask(1, line);
    }
    for (uint32_t i = 0; i < WRITES; i++) {
        const char *key = key_of(_i == 1 ? "ahp" : "a", i);
        (void)snprintf(line, sizeof line, "BITOP NOT %s %s", key, key);
        send_line(1 + i % 3, line, &answers[i]);
    }
    await_large_writes(answers, WRITES, STRING_BYTES + STRING_BYTES / 8, _i == 2);
    server_limits = server_limits_default;
    end();
}
END_TEST

START_TEST(transactions_across_partitions_reserve_their_room)
{
    enum { WRITES = 8, HALF_BYTES = 34 << 10 }; /* Each is too large to share a batch. */
    static const char value[HALF_BYTES];
    static struct answer answers[WRITES];
    begin("none");
    for (uint32_t i = 0; i < WRITES; i++) {
        char first[16];
        (void)snprintf(first, sizeof first, "%s", key_of("a", i));
        struct kv_slice half = kv_slice(value, sizeof value);
        send_args(1, KV_OP_MSET, (struct kv_slice[]){kv_str(first), half, kv_str(key_of("p", i)), half}, 4,
                  &answers[i]);
    }
    await_large_writes(answers, WRITES, 2 * HALF_BYTES + 1024, false);
    end();
}
END_TEST

START_TEST(a_very_large_victim_is_the_only_one)
{
    enum { PUSHES = 20, ELEMENTS = 1000 };
    static struct kv_slice args[1 + ELEMENTS];
    start_partitioned();
    for (uint32_t i = 0; i <= ELEMENTS; i++) args[i] = kv_str("a");
    for (uint32_t i = 0; i < PUSHES; i++) ask_args(1, KV_OP_RPUSH, args, 1 + ELEMENTS);
    write_keys((struct writes){.initials = "b", .count = 100});
    set_budget(1, stored_bytes(1) - 100000, "lru");
    RUN_UNTIL(stored_bytes(1) < BUDGET)
    run_ms(1000);
    ck_assert_uint_eq(count_keys(KV_OP_EXISTS, "b", 0, 100), 100);
    end();
}
END_TEST

START_TEST(it_holds_through_a_split_a_merge_and_a_failover)
{
    struct answer reshaped = {0};
    struct kv_key at;
    uint32_t first = 0;
    begin("lru");
    ck_assert_int_eq(
        kv_key_encode(&keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace)->rule, kv_str("d"), &at), KV_OK);
    for (uint32_t step = 0; step < 5; step++, first += FITTING + 50) {
        if (step == 1 || step == 2)
            send_args(1, step == 1 ? KV_OP_KVSPLIT : KV_OP_KVMERGE, (struct kv_slice[]){kv_key_slice(&at)}, 1,
                      &reshaped);
        uint32_t victim = leader_of("h") != 1 ? leader_of("h") : leader_of("p");
        ck_assert(step != 3 || victim != 1);
        if (step == 3) cluster_crash(cluster, victim, SIM_KILL);
        for (uint32_t node = 2; step == 4 && node <= 3; node++)
            if (!cluster_up(cluster, node)) ck_assert(cluster_start(cluster, node));
        ck_assert_uint_eq(write_keys((struct writes){"aehp", first, FITTING + 50, NULL, false}), 0);
        assert_near_budget(BUDGET);
        if (step == 1 || step == 2)
            ck_assert_msg(wait_for(&reshaped) && reshaped.err == KV_OK, "%s", reshaped.text.data);
    }
    kv_buf_free(&reshaped.text);
    end();
}
END_TEST

START_TEST(a_lowered_budget_is_reached_under_traffic)
{
    begin("lfu");
    set_budget(1, 8 * BUDGET, "");
    write_keys((struct writes){.initials = "ahp", .count = 7 * FITTING});
    ask(1, "KSSET t BUDGET 131072,");
    uint32_t written = 0;
    for (; stored_bytes(1) > BUDGET + BUDGET / 20; written += WINDOW) {
        ck_assert_uint_lt(written, 12 * FITTING);
        ck_assert_uint_eq(write_keys((struct writes){"biq", written, WINDOW, NULL, false}), 0);
    }
    ck_assert_uint_gt(written, WINDOW);
    run_ms(500);
    peak_bytes = 0;
    assert_near_budget(BUDGET);
    end();
}
END_TEST

START_TEST(an_eviction_spares_a_key_that_has_changed)
{
    uint8_t version[EVICT_VERSION_BYTES];
    struct kv_key key;
    struct kv_slice row;
    struct value v;
    begin("none");
    ask(1, "SET a 1");
    ask(1, "SET b 1");
    struct worker *w = cluster_worker(cluster, leader_of("a"));
    ck_assert_int_eq(kv_key_encode(&keyspaces_find(w, defaults.keyspace)->rule, kv_str("a"), &key), KV_OK);
    ck_assert_int_eq(store_get(w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &row), KV_OK);
    value_peek(row, &v);
    evict_version_put(&v, version);
    struct kv_slice args[] = {kv_str("b"), kv_slice(version, sizeof version), kv_str("a"),
                              kv_slice(version, sizeof version)};
    uint64_t index;
    struct command evict = {.op = KV_OP_KVEVICT, .args = args, .arg_count = 4};
    ck_assert_int_eq(group_propose_own(group_of(map_find(w, kv_key_slice(&key))), &evict, &index), KV_OK);
    ask(1, "SET c 1");
    ck_assert_str_eq(ask(1, "MGET a b"), "*2\r\n_\r\n$1\r\n1\r\n");
    end();
}
END_TEST

/* Such a node may not have heard that eviction was turned off. */
START_TEST(a_node_with_an_outdated_list_evicts_nothing)
{
    begin("none");
    write_keys((struct writes){.initials = "a", .count = FITTING * 3 / 4});
    struct worker *w = cluster_worker(cluster, leader_of("a"));
    set_budget(1, BUDGET, "lru");
    uint64_t before = stored_bytes(w->node_id);
    struct kv_keyspace *listed = (struct kv_keyspace *)keyspaces_find(w, defaults.keyspace);
    kv_keyspace_set_budget(listed, BUDGET / 2);
    for (uint32_t step = 0; step < 50000; step++) { /* half a second, in which each real beat is overwritten */
        peer_find(w->peers, w->node_id % 3 + 1)->beat.directory = UINT64_MAX;
        peer_find(w->peers, (w->node_id + 1) % 3 + 1)->beat.directory = UINT64_MAX;
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(1) / 100);
    }
    ck_assert_uint_eq(stored_bytes(w->node_id), before);
    RUN_UNTIL(stored_bytes(w->node_id) <= BUDGET / 2)
    finish();
}
END_TEST

START_TEST(mistakes_are_refused)
{
    start_partitioned();
    ck_assert_ptr_nonnull(strstr(ask(1, "KSSET t BUDGET ,lru"), "needs a budget"));
    ck_assert_ptr_nonnull(strstr(ask(1, "KSSET t BUDGET 512,lru"), "not 512 bytes"));
    ck_assert_ptr_nonnull(strstr(ask(1, "KSSET t BUDGET 9999,random"), "is not none, lru"));
    ck_assert_ptr_nonnull(strstr(ask(1, "KSSET t BUDGET 9999"), "BYTES,POLICY"));
    set_budget(1, BUDGET, "lru");
    set_budget(1, 0, "");
    set_budget(1, BUDGET, "");
    ck_assert_int_eq(status_on(2).policy, KV_EVICTION_NONE);
    define_keyspace(KV_OP_KSCREATE,
                    &(struct kv_keyspace){.name = kv_str("ap"), .kind = KV_KEY_HASH, .mode = KV_MODE_AP});
    ck_assert_ptr_nonnull(strstr(ask(1, "KSSET ap BUDGET 9999,"), "only a CP keyspace"));
    finish();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("eviction");
    TCase *tc = tcase_create("eviction");
    tcase_set_timeout(tc, 120);
    share_start(tc, partitioned_options);
    tcase_add_test(tc, without_a_policy_growth_is_refused_and_nothing_is_lost);
    tcase_add_loop_test(tc, keys_in_use_stay_wherever_they_are, 0, 2);
    tcase_add_test(tc, the_policy_ttl_takes_only_keys_with_deadlines_and_the_nearest_first);
    tcase_add_loop_test(tc, volatile_policies_take_the_coldest_keys_with_deadlines, 0, 2);
    tcase_add_test(tc, permanent_keys_add_nothing_to_the_work_of_a_volatile_policy);
    tcase_add_loop_test(tc, a_new_leader_knows_which_keys_were_read, 0, 2);
    tcase_add_test(tc, elements_count_and_go_with_their_keys);
    tcase_add_test(tc, short_commands_that_add_much_are_paced_too);
    tcase_add_loop_test(tc, a_flood_of_short_commands_stays_within_the_budget, 0, 2);
    tcase_add_loop_test(tc, eviction_keeps_pace_with_a_flood, 0, 4);
    tcase_add_loop_test(tc, only_one_large_command_exceeds_the_budget, 0, 3);
    tcase_add_test(tc, transactions_across_partitions_reserve_their_room);
    tcase_add_test(tc, a_very_large_victim_is_the_only_one);
    tcase_add_test(tc, it_holds_through_a_split_a_merge_and_a_failover);
    tcase_add_test(tc, a_lowered_budget_is_reached_under_traffic);
    tcase_add_test(tc, an_eviction_spares_a_key_that_has_changed);
    tcase_add_test(tc, a_node_with_an_outdated_list_evicts_nothing);
    tcase_add_test(tc, mistakes_are_refused);
    suite_add_tcase(s, tc);
    return unit_finish(s);
}
