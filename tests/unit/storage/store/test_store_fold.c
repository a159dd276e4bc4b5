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

START_TEST(the_format_rises_only_on_request)
{
    static struct node n;
    one_group(&n, 1);
    node_destroy_group(&n, 0); /* deletes ranges of the newer classes too */
    node_settle(&n);
    store_format_raise(n.store, STORE_FORMAT_LATEST, NULL);
    ck_assert_uint_eq(store_format(n.store), STORE_FORMAT_BASE); /* not durable yet */
    node_settle(&n);
    ck_assert_uint_eq(store_format(n.store), STORE_FORMAT_LATEST);
    restart(&n);
    ck_assert_uint_eq(store_format(n.store), STORE_FORMAT_LATEST);
    node_free(&n);
}
END_TEST

START_TEST(leaderless_rows_outlive_the_replica)
{
    static struct node n;
    struct kv_key key;
    struct kv_slice value;
    one_group(&n, 1);
    kv_key_range(1, kv_str("k"), &key);
    struct store_op put = {.kind = STORE_PUT, .row = {.class = STORE_AP, .key = kv_key_slice(&key)}};
    store_apply(n.store, 0, 1, 1, 10, &put, 1);
    node_destroy_group(&n, 0);
    node_settle(&n);
    restart(&n);
    ck_assert_int_eq(store_get(n.store, STORE_AP, put.row.key, put.row.sub, &value), KV_OK);
    node_free(&n);
}
END_TEST

START_TEST(iterators_agree_with_the_model_at_every_stage_of_a_checkpoint)
{
    static struct node n;
    uint8_t from[16], to[16];
    uint64_t seed = 3;
    one_group(&n, 2);
    for (uint32_t group = 1; group < NODE_GROUPS; group++) ck_assert_int_eq(node_create_group(&n, group, 1), KV_OK);
    node_settle(&n);
    for (uint32_t turn = 0; turn < 1000; turn++) {
        node_turn(&n);
        struct kv_range range = {entry_key(&seed, 0, from), entry_key(&seed, turn % NODE_GROUPS, to)};
        if (turn % 5 == 0) range.from.size = 0;
        if (turn % 7 == 0) range.to.size = 0;
        node_check_iterator(&n, STORE_ELEMENTS, range, STORE_ASCENDING);
        node_check_iterator(&n, STORE_ELEMENTS, range, STORE_DESCENDING);
    }
    node_free(&n);
}
END_TEST

UNIT_MAIN("store_fold", the_format_rises_only_on_request, leaderless_rows_outlive_the_replica,
          iterators_agree_with_the_model_at_every_stage_of_a_checkpoint,
          rows_written_after_a_range_delete_survive_the_removal_of_other_replicas)
