#include "tests/unit/sim/ap_cluster.h"

/* Owners of an AP keyspace that cannot serve as usual: one has lost its disk, has filled it, or is cut off. */
static bool is_unsure;

static void keep_receipt(struct request *r, const struct kv_reply *reply)
{
    is_unsure = kv_reply_is_unsure(reply) && reply->quorum.replicas != 0; /* it travels in the receipt */
    keep_answer(r, reply);
}

/* Names the key "k" `count` times. */
static const char *read_keys(uint32_t node, enum kv_op op, uint32_t count)
{
    static struct kv_slice args[2];
    struct request *r = request_make(cluster_worker(cluster, node));
    ck_assert_ptr_nonnull(r);
    worker_clock_forget(r->w);
    args[0] = args[1] = kv_str("k");
    r->body = (struct kv_request){.op = op, .keyspace = defaults.keyspace, .args = args, .arg_count = count};
    r->done = keep_receipt;
    r->owner = &last;
    last.done = false;
    request_start(r);
    return wait_for(&last);
}

static void create(struct kv_keyspace k)
{
    k.name = kv_str("ap");
    k.kind = KV_KEY_HASH;
    k.partitions = 1;
    if (k.replicas == 0) k.replicas = 3;
    k.mode = KV_MODE_AP;
    k.sloppy = !k.strict;
    define_keyspace(KV_OP_KSCREATE, &k);
}

static void pass(uint64_t ms)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(ms));
}

START_TEST(a_wiped_owner_waits_for_slow_owners)
{
    start((struct cluster_options){.nodes = 3});
    create((struct kv_keyspace){.read_quorum = 1, .write_quorum = KV_QUORUM_ALL});
    ck_assert_str_eq(ask(1, "SET k v"), "+OK\r\n");
    cluster_crash(cluster, 3, SIM_KILL);
    cluster_wipe(cluster, 3);
    for (uint32_t node = 1; node <= 2; node++)
        sim_link_delay(sim, cluster_host(cluster, node), cluster_host(cluster, 3), KV_MS(120));
    ck_assert(cluster_start(cluster, 3));
    RUN_UNTIL(cluster_worker(cluster, 3) != NULL && keyspaces_find(cluster_worker(cluster, 3), defaults.keyspace))
    for (int i = 0; i < 100; i++) {
        ck_assert_str_eq(read_keys(3, KV_OP_GET, 1), "$1\r\nv\r\n");
        ck_assert(!is_unsure);
        pass(10);
    }
    finish();
}
END_TEST

static uint32_t an_owner(bool wanted)
{
    struct worker *w = cluster_worker(cluster, 1);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str("k"), &p), KV_OK);
    const struct descriptor *d = map_descriptor(p);
    uint32_t other = 1 + 2 + 3 + 4;
    for (uint32_t i = 0; i < d->replica_count; i++) other -= d->replicas[i].node;
    return wanted ? d->replicas[0].node : other;
}

START_TEST(a_read_without_owners_says_that_it_is_unsure)
{
    start((struct cluster_options){.nodes = 4, .replicas = 3});
    create((struct kv_keyspace){.read_quorum = 1, .write_quorum = KV_QUORUM_ALL});
    uint32_t other = an_owner(false);
    ck_assert_str_eq(ask(1, "SET k v"), "+OK\r\n");
    ck_assert_str_eq(read_keys(other, KV_OP_GET, 1), "$1\r\nv\r\n");
    ck_assert(!is_unsure);
    ck_assert_str_eq(read_keys(other, KV_OP_EXISTS, 2), ":2\r\n");
    ck_assert(!is_unsure);
    for (uint32_t node = 1; node <= 4; node++)
        if (node != other) cluster_crash(cluster, node, SIM_KILL);
    pass(1000);
    ck_assert_str_eq(read_keys(other, KV_OP_GET, 1), "_\r\n");
    ck_assert(is_unsure);
    ck_assert_str_eq(read_keys(other, KV_OP_MGET, 2), "*2\r\n_\r\n_\r\n");
    ck_assert(is_unsure);
    ck_assert_str_eq(read_keys(other, KV_OP_EXISTS, 2), ":0\r\n");
    ck_assert(is_unsure);
    finish();
}
END_TEST

/* Every write is tried through every node from before the disk fills, so also before the others have heard of it. */
START_TEST(one_full_disk_stops_no_write)
{
    static char value[32 << 10];
    for (enum kv_conflict conflict = KV_CONFLICT_SIBLINGS; conflict <= KV_CONFLICT_SET; conflict++) {
        start((struct cluster_options){.nodes = 4, .replicas = 3});
        create((struct kv_keyspace){.conflict = conflict, .strict = conflict == KV_CONFLICT_SET});
        uint32_t full = an_owner(true);
        struct disk_mem *d = disk_sim_mem(cluster_disk(cluster, full));
        disk_mem_capacity_set(d, disk_mem_bytes(d) + 1);
        for (uint32_t round = 0, rounds_full = 0; rounds_full < 20; round++) {
            char key[16];
            struct answer filler = {0};
            ck_assert_uint_lt(round, 2000);
            (void)snprintf(key, sizeof key, "k%u", round);
            struct kv_slice args[] = {kv_str(key), kv_slice(value, sizeof value)};
            uint32_t keyspace = defaults.keyspace;
            defaults.keyspace = KV_KEYSPACE_DEFAULT;
            send_args(1, KV_OP_SET, args, 2, &filler);
            defaults.keyspace = keyspace;
            for (uint32_t node = 1; node <= 4; node++) {
                const char *reply =
                    ask_args(node, KV_OP_KVPUT, (struct kv_slice[]){args[0], kv_str("1"), kv_str("0")}, 3);
                ck_assert_msg(last.err == KV_OK, "through node %u: %s %s", node, kv_err_name(last.err), reply);
            }
            (void)wait_for(&filler);
            kv_buf_free(&filler.text);
            rounds_full += store_is_full(cluster_worker(cluster, full)->store);
        }
        finish();
    }
}
END_TEST

START_TEST(a_cut_off_owner_keeps_increments_whose_deadline_was_extended)
{
    start((struct cluster_options){.nodes = 3});
    create((struct kv_keyspace){.conflict = KV_CONFLICT_COUNTER, .read_quorum = 1, .write_quorum = 1});
    ck_assert_str_eq(ask(1, "INCRBY k 100"), ":100\r\n");
    ck_assert_str_eq(ask(1, "EXPIRE k 4"), ":1\r\n");
    pass(500);
    cut_off(1u << 1);
    pass(2000);
    ck_assert_str_eq(ask(1, "INCRBY k 10"), ":110\r\n");
    ck_assert_str_eq(ask(2, "EXPIRE k 100"), ":1\r\n");
    pass(2000);
    ck_assert_str_eq(ask(1, "INCR k"), ":1\r\n");
    cut_off(0);
    pass(5000);
    ck_assert_str_eq(ask(3, "GET k"), "$3\r\n111\r\n");
    finish();
}
END_TEST

static void keep_owners(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

/* W follows N at once, and the surplus owners leave later. */
START_TEST(a_sloppy_read_misses_no_write_while_a_keyspace_shrinks)
{
    start((struct cluster_options){.nodes = 5, .replicas = 3, .tune = keep_owners});
    create((struct kv_keyspace){.replicas = 5, .read_quorum = 1, .write_quorum = KV_QUORUM_ALL});
    ck_assert_str_eq(ask(1, "SET k old"), "+OK\r\n");
    struct kv_keyspace fewer = *keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    fewer.name = kv_str("ap");
    fewer.replicas = 3;
    define_keyspace(KV_OP_KSALTER, &fewer);
    pass(1000);
    sim_link_delay(sim, cluster_host(cluster, 1), cluster_host(cluster, 5), KV_MS(120));
    ck_assert_str_eq(ask(1, "SET k new"), "+OK\r\n");
    ck_assert_str_eq(ask(5, "GET k"), "$3\r\nnew\r\n");
    pass(500);
    cut_off(1u << 5);
    pass(2000);
    ck_assert_str_eq(read_keys(5, KV_OP_GET, 1), "$3\r\nnew\r\n");
    finish();
}
END_TEST

static void large_values(void *context, struct config *c)
{
    (void)context;
    c->value_max = 4 << 20;
}

/* Four siblings of the largest size make a row that no owner stores. */
START_TEST(a_write_that_reads_all_owners_ends_an_oversized_row)
{
    static const uint8_t value[4 << 20];
    static const char *const ways_out[][2] = {{"SET k v", "$1\r\nv\r\n"}, {"KVDEL k", "_\r\n"}};
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = large_values});
    create((struct kv_keyspace){.replicas = 4,
                                .conflict = KV_CONFLICT_SIBLINGS,
                                .read_quorum = 1,
                                .write_quorum = 1,
                                .value_bytes_max = sizeof value});
    pass(2000);
    defaults.deadline_ms = 20000;
    for (uint32_t way = 0; way < 2; way++) {
        struct answer puts[4] = {0};
        defaults.read_quorum = 1;
        for (uint32_t node = 1; node <= 4; node++)
            send_args(node, KV_OP_SET, (struct kv_slice[]){kv_str("k"), kv_slice(value, sizeof value)}, 2,
                      &puts[node - 1]);
        for (uint32_t i = 0; i < 4; i++) {
            ck_assert_str_eq(wait_for(&puts[i]), "+OK\r\n");
            kv_buf_free(&puts[i].text);
        }
        pass(3000);
        uint32_t refused = 1; /* Which owners repair depends on the order in which the siblings arrive. */
        while (refused < 4 && shard_at(refused)->refusal == KV_OK) refused++;
        ck_assert_int_eq(shard_at(refused)->refusal, KV_TOO_BIG);
        defaults.read_quorum = KV_QUORUM_ALL;
        ck_assert_str_eq(ask(1, "STRLEN k"), ":4194304\r\n");
        (void)ask(1, ways_out[way][0]);
        ck_assert_int_eq(last.err, KV_OK);
        pass(3000);
        defaults.read_quorum = 1;
        for (uint32_t node = 1; node <= 4; node++) ck_assert_str_eq(ask(node, "GET k"), ways_out[way][1]);
    }
    finish();
}
END_TEST

UNIT_MAIN("ap_unfit", a_wiped_owner_waits_for_slow_owners, a_read_without_owners_says_that_it_is_unsure,
          one_full_disk_stops_no_write, a_cut_off_owner_keeps_increments_whose_deadline_was_extended,
          a_sloppy_read_misses_no_write_while_a_keyspace_shrinks, a_write_that_reads_all_owners_ends_an_oversized_row)
