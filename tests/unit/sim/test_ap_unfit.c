#include "tests/unit/sim/commands.h"

/* Owners of an AP keyspace that cannot serve as usual: one has lost its disk, or has filled it. */
static bool is_unsure;

static void keep_receipt(struct request *r, const struct kv_reply *reply)
{
    is_unsure = reply->is_unsure;
    keep_answer(r, reply);
}

static const char *get(uint32_t node, const char *key)
{
    static struct kv_slice arg;
    struct request *r = request_make(cluster_worker(cluster, node));
    ck_assert_ptr_nonnull(r);
    worker_clock_forget(r->w);
    arg = kv_str(key);
    r->body = (struct kv_request){.op = KV_OP_GET, .keyspace = defaults.keyspace, .args = &arg, .arg_count = 1};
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
    k.replicas = 3;
    k.mode = KV_MODE_AP;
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
        ck_assert_str_eq(get(3, "k"), "$1\r\nv\r\n");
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
    ck_assert_str_eq(get(other, "k"), "$1\r\nv\r\n");
    ck_assert(!is_unsure);
    for (uint32_t node = 1; node <= 4; node++)
        if (node != other) cluster_crash(cluster, node, SIM_KILL);
    pass(1000);
    ck_assert_str_eq(get(other, "k"), "_\r\n");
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

UNIT_MAIN("ap_unfit", a_wiped_owner_waits_for_slow_owners, a_read_without_owners_says_that_it_is_unsure,
          one_full_disk_stops_no_write)
