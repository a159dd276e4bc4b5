/* A leader whose disk has failed refuses what it is sent. The healthy node that sent it asks the next leader. */
#include "tests/unit/sim/transactions.h"

static bool is_poisoned(uint32_t node, uint32_t workers)
{
    for (uint32_t k = 0; k < workers; k++)
        if (node_of(cluster, node)->desks[k].worker->poisoned) return true;
    return false;
}

/* Returns a healthy node that still takes the failed one for the leader of "a", which holds "x". */
static uint32_t fail_the_leaders_disk(uint32_t workers)
{
    start_partitioned(workers);
    ck_assert_str_eq(ask(1, "SET a x"), "+OK\r\n");
    settle();
    uint32_t leader = leader_of("a"), healthy = leader % 3 + 1;
    for (uint32_t k = 0; k < workers; k++)
        disk_mem_faults_set(disk_sim_mem(cluster_disk_of(cluster, leader, k)),
                            &(struct disk_mem_faults){.fail_write_at = 1});
    send_args(leader, KV_OP_SET, (struct kv_slice[]){kv_str("b"), kv_str("1")}, 2, &last);
    for (uint32_t step = 0; step < 1000 && !is_poisoned(leader, workers); step++)
        sim_run_until(sim, sim_now_ns(sim) + 10000);
    ck_assert(is_poisoned(leader, workers));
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

static void read_through_a_healthy_node(uint32_t workers)
{
    struct answer read = {0};
    send_args(fail_the_leaders_disk(workers), KV_OP_GET, (struct kv_slice[]){kv_str("a")}, 1, &read);
    expect(&read, "$1\r\nx\r\n");
    finish();
}

START_TEST(a_read_goes_to_the_next_leader)
{
    read_through_a_healthy_node(1);
    read_through_a_healthy_node(2);
}
END_TEST

/* The writes go on until the next leader has long been known, so the first are refused and the last are not. */
static void write_through_a_healthy_node(uint32_t workers)
{
    enum { WRITES = 26 };
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz";
    struct answer writes[WRITES] = {0};
    uint32_t healthy = fail_the_leaders_disk(workers);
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

START_TEST(writes_go_to_the_next_leader_once_and_in_order)
{
    write_through_a_healthy_node(1);
    write_through_a_healthy_node(2);
}
END_TEST

static void commit_through_a_healthy_node(uint32_t workers)
{
    struct answer txn = {0};
    uint32_t healthy = fail_the_leaders_disk(workers);
    send_txn(healthy, "APPEND a y;INCR z", &txn);
    expect(&txn, "*2\r\n:2\r\n:1\r\n");
    ck_assert_str_eq(ask(healthy, "MGET a z"), "*2\r\n$2\r\nxy\r\n$1\r\n1\r\n");
    finish();
}

START_TEST(a_transaction_across_partitions_goes_to_the_next_leader)
{
    commit_through_a_healthy_node(1);
    commit_through_a_healthy_node(2);
}
END_TEST

START_TEST(the_failed_node_tells_its_own_clients_why)
{
    struct answer read = {0};
    uint32_t failed = (fail_the_leaders_disk(1) + 1) % 3 + 1;
    send_args(failed, KV_OP_GET, (struct kv_slice[]){kv_str("a")}, 1, &read);
    expect(&read, "this node's disk failed; ask another node");
    ck_assert_int_eq(read.err, KV_POISONED);
    finish();
}
END_TEST

UNIT_MAIN("failed disk", a_read_goes_to_the_next_leader, writes_go_to_the_next_leader_once_and_in_order,
          a_transaction_across_partitions_goes_to_the_next_leader, the_failed_node_tells_its_own_clients_why)
