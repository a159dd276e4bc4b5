/* Where the replicas of a node that is to be drained could go. */
#include "tests/unit/unit.h"
#include "tools/kvctl/keyspace/zones.c"

/* Nothing here talks to a cluster. */
int kvctl_fail(const struct kvctl *k, const struct kv_result *r)
{
    (void)k;
    (void)r;
    abort();
}

void kvctl_say(const struct kvctl *k, const char *format, ...)
{
    (void)k;
    (void)format;
    abort();
}

static uint32_t places_among(uint32_t count, const struct kv_partition_info *p, uint32_t drained)
{
    struct node nodes[4];
    for (uint32_t i = 0; i < count; i++) nodes[i] = (struct node){.id = i + 1, .state = KV_NODE_UP};
    return zones_places(nodes, count, p, drained, NULL, 0);
}

START_TEST(a_place_is_a_node_without_a_replica)
{
    struct kv_partition_info p = {.nodes = {1, 2, 3}, .node_count = 3};
    ck_assert_uint_eq(places_among(3, &p, 1), 0);
    ck_assert_uint_eq(places_among(4, &p, 1), 1);
}
END_TEST

START_TEST(a_move_to_the_only_free_node_blocks_no_drain)
{
    struct kv_partition_info p = {.nodes = {1, 2, 3, 4}, .node_count = 4, .leaving = 3};
    for (uint32_t node = 1; node <= 4; node++) ck_assert_uint_eq(places_among(4, &p, node), 1);
}
END_TEST

UNIT_MAIN("kvctl_zones", a_place_is_a_node_without_a_replica, a_move_to_the_only_free_node_blocks_no_drain)
