/* Whatever a request says, and whatever a row holds, it meets no assertion on its way. */
#include <malloc.h>

#include "server/replica/group/group.h"
#include "server/replica/snapshot/scrub.h"
#include "server/replica/snapshot/state.h"
#include "server/txn/locks/locks.h"
#include "tests/unit/sim/transactions.h"

static struct partition *partition_of(uint32_t node, const char *key)
{
    struct worker *w = cluster_worker(cluster, node);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return p;
}

static void pin_to(const char *key)
{
    const struct partition *p = partition_of(1, key);
    defaults.pinned = true;
    defaults.partition = p->id;
    defaults.range_epoch = p->range_epoch;
}

static void assert_all_serve(void)
{
    settle();
    for (uint32_t node = 1; node <= 3; node++) ck_assert(!cluster_worker(cluster, node)->poisoned);
    finish();
}

START_TEST(a_command_on_the_whole_keyspace_ignores_a_named_partition)
{
    start_partitioned();
    ask(1, "MSET a 1 z 1");
    pin_to("a");
    for (uint32_t node = 1; node <= 3; node++) ck_assert_str_eq(ask(node, "DBSIZE"), ":2\r\n");
    ck_assert_str_eq(ask(1, "KEYS z"), "*1\r\n$1\r\nz\r\n");
    ck_assert_str_eq(ask(1, "FLUSHDB"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    assert_all_serve();
}
END_TEST

/* With the fewest arguments and with one more. Those of the node itself and of the catalog never use a partition that
 * the request names. */
static void ask_every_operation(void)
{
    enum { ARGS_MAX = 16 };
    struct kv_slice args[ARGS_MAX];
    for (uint32_t i = 0; i < ARGS_MAX; i++) args[i] = kv_str("1");
    defaults.deadline_ms = 200;
    for (enum kv_op op = 1; op <= KV_OP_CODE_MAX; op++) {
        const struct kv_op_info *info = kv_op_info(op);
        if (info == NULL || info->kind == KV_OP_KIND_A || kv_op_is_directory(op)) continue;
        ck_assert_int_lt(info->arity_min, ARGS_MAX);
        for (uint32_t more = 0; more < 2; more++) ask_args(1 + op % 3, op, args, (uint32_t)info->arity_min + more);
    }
}

START_TEST(every_operation_may_name_a_partition)
{
    start_partitioned();
    pin_to("1");
    ask_every_operation();
    pin_to("z"); /* which does not hold the key */
    ask_every_operation();
    assert_all_serve();
}
END_TEST

START_TEST(a_named_partition_refuses_the_key_of_another)
{
    start_partitioned();
    ask(1, "SET a 1");
    pin_to("z");
    for (uint32_t node = 1; node <= 3; node++) {
        ask(node, "SET a 2");
        ck_assert_int_eq(last.err, KV_WRONG_SHARD);
        ck_assert_int_eq(last.applied, KV_APPLIED_NO);
        ask(node, "GET a");
        ck_assert_int_eq(last.err, KV_WRONG_SHARD);
        ck_assert_str_eq(ask(node, "SET z 2"), "+OK\r\n");
    }
    assert_all_serve();
}
END_TEST

START_TEST(every_operation_may_be_sent_to_an_ap_keyspace)
{
    static const enum kv_conflict conflicts[] = {KV_CONFLICT_LWW, KV_CONFLICT_SIBLINGS, KV_CONFLICT_COUNTER,
                                                 KV_CONFLICT_SET};
    start((struct cluster_options){.nodes = 3, .tune = keep_placement});
    for (size_t i = 0; i < sizeof conflicts / sizeof conflicts[0]; i++) {
        struct kv_keyspace k = {.name = kv_str(kv_conflict_text(conflicts[i])), .partitions = 1, .replicas = 3};
        k.mode = KV_MODE_AP;
        k.conflict = conflicts[i];
        defaults = (struct kv_request){.keyspace = KV_KEYSPACE_DEFAULT};
        define_keyspace(KV_OP_KSCREATE, &k);
        ask_every_operation();
    }
    assert_all_serve();
}
END_TEST

START_TEST(a_read_that_finds_a_damaged_lock_ends_only_its_replica)
{
    start_partitioned();
    ask(1, "SET a 1");
    uint32_t leader = leader_of("a");
    struct group *g = group_of(partition_of(leader, "a"));
    struct kv_key key;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str("b"), &key), KV_OK);
    struct store_op op = {.kind = STORE_PUT, .row = {.class = STORE_LOCKS, .key = kv_key_slice(&key)}};
    op.row.value = kv_str("?");
    store_apply(g->w->store, g->id, g->applied + 1, raft_term_now(g->raft), g->clock_ms, &op, 1);
    locks_reload(g);
    uint64_t life = g->life;
    uint32_t id = g->id;
    ck_assert_str_eq(ask(leader, "GET a"), "$1\r\n1\r\n");
    g = worker_group(cluster_worker(cluster, leader), id);
    ck_assert(g == NULL || g->life != life);
    ck_assert(!cluster_worker(cluster, leader)->poisoned);
    finish();
}
END_TEST

START_TEST(entries_before_a_scrub_take_no_memory)
{
    start_partitioned();
    struct group *g = group_of(partition_of(1, "a"));
    g->snapshots->scrub.index = g->applied + 1;
    size_t before = mallinfo2().uordblks;
    for (int i = 0; i < 100; i++) scrub_applied(g);
    ck_assert_uint_eq(mallinfo2().uordblks, before);
    finish();
}
END_TEST

SHARED_START_MAIN("any_request", partitioned_options, a_named_partition_refuses_the_key_of_another,
                  a_command_on_the_whole_keyspace_ignores_a_named_partition, every_operation_may_name_a_partition,
                  every_operation_may_be_sent_to_an_ap_keyspace, a_read_that_finds_a_damaged_lock_ends_only_its_replica,
                  entries_before_a_scrub_take_no_memory)
