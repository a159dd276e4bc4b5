#include "server/request/path.h"

#include "tests/unit/unit.h"

static struct kv_slice args[PATH_ATOMIC_KEYS_MAX + 2];

/* Two arguments, in a CP keyspace, unless `f` says otherwise. */
static enum path choose(struct path_facts f)
{
    for (size_t i = 0; i < sizeof args / sizeof args[0]; i++) args[i] = kv_str("1");
    if (f.args == NULL) f.args = args;
    if (f.arg_count == 0) f.arg_count = 2;
    return path_choose(&f);
}
#define EXPECT(path, ...) ck_assert_int_eq(choose((struct path_facts){__VA_ARGS__}), path)

START_TEST(keys_of_one_partition_go_to_it)
{
    EXPECT(PATH_PARTITION, .op = KV_OP_GET, .arg_count = 1);
    EXPECT(PATH_PARTITION, .op = KV_OP_SET);
    EXPECT(PATH_PARTITION, .op = KV_OP_RENAME);
    EXPECT(PATH_PARTITION, .op = KV_OP_MGET);
    EXPECT(PATH_PARTITION, .op = KV_OP_KEYS, .arg_count = 1);
}
END_TEST

START_TEST(keys_of_several_partitions_need_a_transaction)
{
    EXPECT(PATH_TRANSACTION, .op = KV_OP_RENAME, .spans_partitions = true);
    EXPECT(PATH_TRANSACTION, .op = KV_OP_BLPOP, .arg_count = 3, .spans_partitions = true);
    EXPECT(PATH_TRANSACTION, .op = KV_OP_MSET, .arg_count = PATH_ATOMIC_KEYS_MAX + 2, .spans_partitions = true);
    EXPECT(PATH_PARTITION, .op = KV_OP_KVRESTORE, .arg_count = 4, .spans_partitions = true);
}
END_TEST

START_TEST(bulk_operations_and_stale_reads_run_key_by_key)
{
    static const enum kv_op ops[] = {KV_OP_MGET, KV_OP_EXISTS, KV_OP_TOUCH, KV_OP_DEL, KV_OP_UNLINK};
    for (size_t i = 0; i < sizeof ops / sizeof ops[0]; i++) {
        EXPECT(PATH_TRANSACTION, .op = ops[i], .arg_count = PATH_ATOMIC_KEYS_MAX, .spans_partitions = true);
        EXPECT(PATH_PARTITION, .op = ops[i], .arg_count = PATH_ATOMIC_KEYS_MAX + 1, .spans_partitions = true);
    }
    EXPECT(PATH_PARTITION, .op = KV_OP_MGET, .spans_partitions = true, .is_anywhere = true);
    EXPECT(PATH_TRANSACTION, .op = KV_OP_SUNION, .spans_partitions = true, .is_anywhere = true);
}
END_TEST

START_TEST(undeclared_keys_need_a_transaction)
{
    const struct kv_slice by_pattern[] = {kv_str("k"), kv_str("BY"), kv_str("weight_*")};
    const struct kv_slice by_nothing[] = {kv_str("k"), kv_str("BY"), kv_str("nosort")};
    EXPECT(PATH_TRANSACTION, .op = KV_OP_TXN);
    EXPECT(PATH_TRANSACTION, .op = KV_OP_EVAL);
    EXPECT(PATH_TRANSACTION, .op = KV_OP_EVALSHA_RO);
    EXPECT(PATH_TRANSACTION, .op = KV_OP_SORT_RO, .args = by_pattern, .arg_count = 3);
    EXPECT(PATH_PARTITION, .op = KV_OP_SORT_RO, .args = by_nothing, .arg_count = 3);
    EXPECT(PATH_PARTITION, .op = KV_OP_TXLOCK);
}
END_TEST

START_TEST(quorums_take_what_is_of_ap_keyspaces)
{
    EXPECT(PATH_QUORUM, .op = KV_OP_SET, .is_ap = true);
    EXPECT(PATH_QUORUM, .op = KV_OP_MGET, .is_ap = true, .spans_partitions = true);
    EXPECT(PATH_QUORUM, .op = KV_OP_EVAL, .is_ap = true);
    EXPECT(PATH_QUORUM, .op = KV_OP_SET, .names_quorum = true);
    EXPECT(PATH_QUORUM, .op = KV_OP_KVSIBLINGS, .arg_count = 1);
    EXPECT(PATH_QUORUM, .op = KV_OP_KVRESOLVE, .arg_count = 4);
    EXPECT(PATH_QUORUM, .op = KV_OP_KVRETRACT);
    EXPECT(PATH_QUORUM, .op = KV_OP_KVMERGEROW);
}
END_TEST

START_TEST(the_catalog_and_maintenance_always_go_to_a_partition)
{
    EXPECT(PATH_PARTITION, .op = KV_OP_KSCREATE, .is_system = true, .is_ap = true, .names_quorum = true);
    EXPECT(PATH_PARTITION, .op = KV_OP_TXN, .is_system = true);
    EXPECT(PATH_PARTITION, .op = KV_OP_SPLIT, .is_ap = true);
    EXPECT(PATH_PARTITION, .op = KV_OP_KVLEAD, .is_ap = true, .names_quorum = true);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("path");
    TCase *tc = tcase_create("path");
    suite_add_tcase(suite, tc);
    tcase_add_test(tc, keys_of_one_partition_go_to_it);
    tcase_add_test(tc, keys_of_several_partitions_need_a_transaction);
    tcase_add_test(tc, bulk_operations_and_stale_reads_run_key_by_key);
    tcase_add_test(tc, undeclared_keys_need_a_transaction);
    tcase_add_test(tc, quorums_take_what_is_of_ap_keyspaces);
    tcase_add_test(tc, the_catalog_and_maintenance_always_go_to_a_partition);
    return unit_finish(suite);
}
