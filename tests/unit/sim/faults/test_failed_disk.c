/* A node whose store has failed refuses what it is sent. The healthy node that sent it asks another, if a repeat is
 * harmless. */
#include "storage/memtable/memtable.h"
#include "tests/unit/sim/ap_cluster.h"
#include "tests/unit/sim/transactions.h"

static uint32_t puts_to_failure; /* counts rows of the AP keyspace down; the one that leaves 0 finds no memory */

/* The Makefile has the linker send the store's calls of memtable_put() here. */
bool put_or_fail(struct memtable *t, const struct store_row *row) __asm__("__wrap_memtable_put");
bool put(struct memtable *t, const struct store_row *row) __asm__("__real_memtable_put");

bool put_or_fail(struct memtable *t, const struct store_row *row)
{
    bool counts = puts_to_failure > 0 && row->class == STORE_AP && kv_key_keyspace(row->key) == defaults.keyspace;
    if (counts && --puts_to_failure == 0) return false;
    return put(t, row);
}

static void fail_next_write(uint32_t node)
{
    disk_mem_faults_set(disk_sim_mem(cluster_disk(cluster, node)), &(struct disk_mem_faults){.fail_write_at = 1});
}

/* Returns a healthy node that still takes the failed one for the leader of "a", which holds "x". */
static uint32_t fail_the_leaders_disk(void)
{
    start_partitioned();
    ck_assert_str_eq(ask(1, "SET a x"), "+OK\r\n");
    settle();
    uint32_t leader = leader_of("a"), healthy = leader % 3 + 1;
    fail_next_write(leader);
    send_args(leader, KV_OP_SET, (struct kv_slice[]){kv_str("b"), kv_str("1")}, 2, &last);
    for (uint32_t step = 0; step < 1000 && !cluster_worker(cluster, leader)->poisoned; step++)
        sim_run_until(sim, sim_now_ns(sim) + 10000);
    ck_assert(cluster_worker(cluster, leader)->poisoned);
    struct worker *w = cluster_worker(cluster, healthy);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str("a"), &p), KV_OK);
    ck_assert_uint_eq(map_leader(p), leader);
    return healthy;
}

static void expect(struct answer *a, const char *reply)
{
    ck_assert_str_eq(wait_for(a), reply);
    kv_buf_free(&a->text);
}

START_TEST(a_read_goes_to_the_next_leader)
{
    struct answer read = {0};
    send_args(fail_the_leaders_disk(), KV_OP_GET, (struct kv_slice[]){kv_str("a")}, 1, &read);
    expect(&read, "$1\r\nx\r\n");
    finish();
}
END_TEST

/* The writes go on until the next leader has long been known, so the first are refused and the last are not. */
START_TEST(writes_go_to_the_next_leader_once_and_in_order)
{
    enum { WRITES = 26 };
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz";
    struct answer writes[WRITES] = {0};
    uint32_t healthy = fail_the_leaders_disk();
    for (uint32_t i = 0; i < WRITES; i++, run_ms(2))
        send_args(healthy, KV_OP_APPEND, (struct kv_slice[]){kv_str("a"), kv_slice(letters + i, 1)}, 2, &writes[i]);
    for (uint32_t i = 0; i < WRITES; i++) {
        char length[16];
        (void)snprintf(length, sizeof length, ":%u\r\n", i + 2);
        expect(&writes[i], length);
    }
    ck_assert_str_eq(ask(healthy, "GET a"), "$27\r\nxabcdefghijklmnopqrstuvwxyz\r\n");
    finish();
}
END_TEST

START_TEST(a_transaction_across_partitions_goes_to_the_next_leader)
{
    struct answer txn = {0};
    uint32_t healthy = fail_the_leaders_disk();
    send_txn(healthy, "APPEND a y;INCR z", &txn);
    expect(&txn, "*2\r\n:2\r\n:1\r\n");
    ck_assert_str_eq(ask(healthy, "MGET a z"), "*2\r\n$2\r\nxy\r\n$1\r\n1\r\n");
    finish();
}
END_TEST

/* The write itself makes the disk fail, so the leader has proposed it when it stops. */
static void stop_with_a_write_in_doubt(const char *commands, const char *reply)
{
    struct answer write = {0};
    start_partitioned();
    uint32_t leader = leader_of("a"), healthy = leader % 3 + 1;
    fail_next_write(leader);
    send_txn(healthy, commands, &write);
    RUN_UNTIL(cluster_worker(cluster, leader)->poisoned)
    ck_assert(!write.done);
    cluster_stop(cluster, leader);
    expect(&write, reply);
    ck_assert_str_eq(ask(healthy, "GET a"), "$1\r\n1\r\n");
    finish();
}

START_TEST(a_write_in_doubt_is_sent_again_when_the_node_stops)
{
    stop_with_a_write_in_doubt("INCR a", "*1\r\n:1\r\n");
    stop_with_a_write_in_doubt("INCR a;INCR z", "*2\r\n:1\r\n:1\r\n");
}
END_TEST

/* Memory runs out at the third increment. It is in the log batch of the second, which follows that of the first,
 * unless the first two arrive together. Returns whether it was logged. */
static bool fail_an_increment(uint64_t gap_us)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_placement});
    struct kv_keyspace k = {.name = kv_str("counters"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 3};
    k.mode = KV_MODE_AP;
    k.sloppy = true;
    k.conflict = KV_CONFLICT_COUNTER;
    define_keyspace(KV_OP_KSCREATE, &k);
    place_on(1 << 1 | 1 << 2 | 1 << 3);
    struct answer answers[3] = {0};
    puts_to_failure = 3;
    for (uint32_t i = 0; i < 3; i++, sim_run_until(sim, sim_now_ns(sim) + 1000 * gap_us))
        send_args(4, KV_OP_INCR, (struct kv_slice[]){kv_slice(&"abc"[i], 1)}, 1, &answers[i]);
    RUN_UNTIL(puts_to_failure == 0)
    run_ms(20);
    ck_assert_uint_eq(cluster_reap(cluster), 1);
    RUN_UNTIL(answers[0].done && answers[1].done && answers[2].done)
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_up(cluster, node) || cluster_start(cluster, node));
    run_ms(5000);
    defaults.read_quorum = KV_QUORUM_ALL;
    bool was_logged = strcmp(ask(4, "GET c"), "_\r\n") != 0;
    if (was_logged) {
        ck_assert_str_eq((const char *)last.text.data, "$1\r\n1\r\n");
        ck_assert_int_eq(answers[2].applied, KV_APPLIED_MAYBE);
    }
    ck_assert_int_ne(answers[2].err, KV_OK);
    for (uint32_t i = 0; i < 3; i++) kv_buf_free(&answers[i].text);
    finish();
    return was_logged;
}

START_TEST(an_increment_that_was_logged_is_neither_denied_nor_repeated)
{
    for (uint64_t gap_us = 20; !fail_an_increment(gap_us); gap_us += 10) ck_assert_uint_lt(gap_us, 100);
}
END_TEST

START_TEST(the_failed_node_tells_its_own_clients_why)
{
    struct answer read = {0};
    uint32_t failed = (fail_the_leaders_disk() + 1) % 3 + 1;
    send_args(failed, KV_OP_GET, (struct kv_slice[]){kv_str("a")}, 1, &read);
    expect(&read, "this node's disk failed; ask another node");
    ck_assert_int_eq(read.err, KV_POISONED);
    finish();
}
END_TEST

UNIT_MAIN("failed disk", a_read_goes_to_the_next_leader, writes_go_to_the_next_leader_once_and_in_order,
          a_transaction_across_partitions_goes_to_the_next_leader, a_write_in_doubt_is_sent_again_when_the_node_stops,
          an_increment_that_was_logged_is_neither_denied_nor_repeated, the_failed_node_tells_its_own_clients_why)
