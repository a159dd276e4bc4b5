#include "tests/unit/storage/store/node.h"
#include "tests/unit/unit.h"

static void restart(struct node *n)
{
    node_stop(n);
    ck_assert_int_eq(node_open(n), KV_OK);
}

/* Replicas that are being removed have no range, so they all sort first among the parts of a checkpoint. */
START_TEST(rows_written_after_a_range_delete_survive_the_removal_of_other_replicas)
{
    static struct node n;
    one_group(&n, 1);
    for (uint32_t group = 1; group < NODE_GROUPS; group++) ck_assert_int_eq(node_create_group(&n, group, 1), KV_OK);
    node_append(&n, 0, 2);
    node_settle(&n);

    uint8_t bounds[8];
    struct store_op flush = {.kind = STORE_DELETE_RANGE, .row = {.class = STORE_DATA}};
    node_range(0, bounds, &flush.range);
    store_apply(n.store, 0, 1, 1, 10, &flush, 1);
    node_put(&n, 0, 2, "kept");
    for (uint32_t group = 1; group < NODE_GROUPS; group++) node_destroy_group(&n, group);
    node_settle(&n);
    restart(&n);

    struct kv_key key;
    struct kv_slice value;
    kv_key_range(1, kv_str("kept"), &key);
    ck_assert_int_eq(store_get(n.store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &value), KV_OK);
    node_free(&n);
}
END_TEST

UNIT_MAIN("store_fold", rows_written_after_a_range_delete_survive_the_removal_of_other_replicas)
