/* A partition's only voter comes back from an older copy of its directory. Partition 0 begins on nodes 1 to 3. */
#include "server/core/feature.h"
#include "server/replica/group/group.h"
#include "tests/sim/cluster_copy.h"
#include "tests/unit/sim/commands.h"

enum { NODES = 7, HOME = 4, OTHER = 5, KEYS = 24, THIRD = KV_SLOTS / 3 };

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

static const struct partition *partition_at(uint16_t slot) /* as node 1 knows it */
{
    struct kv_key key;
    kv_key_slot_start(defaults.keyspace, slot, &key);
    return map_find(cluster_worker(cluster, 1), kv_key_slice(&key));
}

static const struct descriptor *descriptor_at(uint16_t slot)
{
    return map_newest_descriptor(partition_at(slot));
}

static void begin_move(uint16_t slot, uint32_t from, uint32_t to)
{
    char command[64];
    (void)snprintf(command, sizeof command, "KVMOVE %u %u %u", descriptor_at(slot)->id, from, to);
    RUN_UNTIL((ask(from == 0 ? 1 : from, command), last.err == KV_OK))
}

static void move(uint16_t slot, uint32_t from, uint32_t to)
{
    begin_move(slot, from, to);
    run_ms(2000);
}

static void reshape(enum kv_op op, uint16_t slot)
{
    struct kv_key key;
    kv_key_slot_start(defaults.keyspace, slot, &key);
    const char *reply = ask_args(1, op, (struct kv_slice[]){kv_key_slice(&key)}, 1);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    run_ms(2000);
}

static const char *ask_key(uint32_t node, const char *verb, unsigned key, const char *rest)
{
    char command[64];
    (void)snprintf(command, sizeof command, "%s key%u%s", verb, key, rest);
    return ask(node, command);
}

static void write_all(const char *value)
{
    for (unsigned i = 0; i < KEYS; i++) ck_assert_str_eq(ask_key(1 + i % NODES, "SET", i, value), "+OK\r\n");
}

/* Keyspace `k` has one partition, whose only replica is on node HOME. */
static void place(void)
{
    struct kv_keyspace k = {.name = kv_str("k"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 1};
    start((struct cluster_options){.nodes = NODES, .replicas = 3, .tune = tune});
    define_keyspace(KV_OP_KSCREATE, &k);
    uint32_t first = descriptor_at(0)->replicas[0].node;
    if (first != HOME) move(0, first, HOME);
    write_all(" old");
}

static void restart_from(struct cluster_copy *copy)
{
    cluster_crash(cluster, HOME, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    cluster_copy_free(copy);
    ck_assert(cluster_start(cluster, HOME));
}

static void set_catalog(bool is_up)
{
    for (uint32_t node = 2; node <= 3; node++)
        if (is_up) ck_assert(cluster_start(cluster, node));
        else cluster_crash(cluster, node, SIM_KILL);
}

static void expect_no_service(uint64_t seconds)
{
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(seconds); sim_now_ns(sim) < end_ns; run_ms(50)) {
        ask(HOME, "SET key0 lost");
        ck_assert_int_ne(last.err, KV_OK);
        ck_assert_str_ne(ask(HOME, "GET key0"), "$3\r\nold\r\n");
    }
}

START_TEST(a_moved_partition_is_not_served_without_partition_0)
{
    place();
    RUN_UNTIL((ask(1, "KVMOVE 0 1 4"), last.err == KV_OK)) /* so it knows the keyspace by itself */
    run_ms(5000);
    struct cluster_copy *copy = cluster_copy_take(cluster, HOME);
    run_ms(2000);
    move(0, HOME, OTHER);
    write_all(" new");
    set_catalog(false);
    cluster_crash(cluster, OTHER, SIM_KILL);
    restart_from(copy);
    expect_no_service(20);
    set_catalog(true);
    ck_assert(cluster_start(cluster, OTHER));
    RUN_UNTIL(strcmp(ask(HOME, "GET key0"), "$3\r\nnew\r\n") == 0)
    finish();
}
END_TEST

START_TEST(a_partition_that_has_gained_a_voter_is_not_served_alone)
{
    place();
    struct cluster_copy *copy = cluster_copy_take(cluster, HOME);
    move(0, 0, OTHER);
    if (_i == 1) move(0, 0, 1);
    write_all(" new");
    cluster_crash(cluster, OTHER, SIM_KILL);
    restart_from(copy);
    expect_no_service(10);
    ck_assert(cluster_start(cluster, OTHER));
    RUN_UNTIL(strcmp(ask(HOME, "GET key0"), "$3\r\nnew\r\n") == 0)
    run_ms(5000);
    move(0, OTHER, 0);
    write_all(" end");
    finish();
}
END_TEST

/* Otherwise the row would not show that the copy is outdated. */
START_TEST(the_last_step_of_a_move_waits_for_partition_0)
{
    place();
    struct cluster_copy *copy = cluster_copy_take(cluster, HOME);
    uint32_t id = descriptor_at(0)->id;
    begin_move(0, HOME, OTHER);
    set_catalog(false);
    run_ms(5000);
    ck_assert(descriptor_is_joint(&worker_group(cluster_worker(cluster, OTHER), id)->descriptor));
    ck_assert_str_eq(ask(OTHER, "SET key0 new"), "+OK\r\n");
    set_catalog(true);
    RUN_UNTIL(descriptor_at(0)->replica_count == 1)
    cluster_crash(cluster, OTHER, SIM_KILL);
    restart_from(copy);
    expect_no_service(5);
    finish();
}
END_TEST

/* The row may be ahead of what it knows to be committed. */
START_TEST(a_power_cut_in_a_split_or_a_move_is_no_rollback)
{
    struct kv_key key;
    struct answer asked = {0};
    place();
    kv_key_slot_start(defaults.keyspace, THIRD, &key);
    if (_i % 2 == 0) send_args(1, KV_OP_KVSPLIT, (struct kv_slice[]){kv_key_slice(&key)}, 1, &asked);
    else begin_move(0, HOME, OTHER);
    uint64_t epochs = descriptor_epochs(descriptor_at(0));
    RUN_UNTIL(descriptor_epochs(descriptor_at(0)) > epochs + (_i == 3))
    cluster_crash(cluster, HOME, SIM_POWER);
    run_ms(_i == 0 ? 0 : 3000);
    ck_assert(cluster_start(cluster, HOME));
    run_ms(10000);
    for (unsigned i = 0; i < KEYS; i++) ck_assert_str_eq(ask_key(1, "GET", i, ""), "$3\r\nold\r\n");
    ck_assert_ptr_null(store_damage(cluster_worker(cluster, HOME)->store));
    kv_buf_free(&asked.text);
    finish();
}
END_TEST

/* Keys that have moved keep their later values. The others come back as the copy has them. */
static void expect_reclaimed(const bool has_moved[3])
{
    char why[256];
    run_ms(12000);
    for (unsigned i = 0; i < KEYS; i++) {
        char name[16];
        struct kv_key key;
        (void)snprintf(name, sizeof name, "key%u", i);
        const struct kv_keyspace *k = keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
        ck_assert_int_eq(kv_key_encode(&k->rule, kv_str(name), &key), KV_OK);
        bool is_new = has_moved[kv_key_slot(kv_key_slice(&key)) / THIRD];
        ck_assert_str_eq(ask_key(1 + i % NODES, "GET", i, ""), is_new ? "$3\r\nnew\r\n" : "$3\r\nold\r\n");
    }
    write_all(" end");
    ck_assert_msg(cluster_check(cluster, why, sizeof why), "%s", why);
    for (unsigned third = 0; third < 3; third++) {
        uint16_t slot = (uint16_t)(third * THIRD);
        ck_assert(map_is_led_lately(cluster_worker(cluster, 1), partition_at(slot)));
        move(slot, descriptor_at(slot)->replicas[0].node, 1);
    }
    cluster_crash(cluster, HOME, SIM_POWER);
    cluster_crash(cluster, OTHER, SIM_POWER);
    for (unsigned i = 0; i < KEYS; i++) ck_assert_str_eq(ask_key(2, "GET", i, ""), "$3\r\nend\r\n");
}

/* A bit of `_i` for each third that has moved away. */
START_TEST(a_copy_from_before_splits_serves_the_keys_that_have_stayed)
{
    bool has_moved[] = {(_i & 1) != 0, (_i & 2) != 0, (_i & 4) != 0};
    place();
    struct cluster_copy *copy = cluster_copy_take(cluster, HOME);
    reshape(KV_OP_KVSPLIT, THIRD);
    reshape(KV_OP_KVSPLIT, 2 * THIRD);
    for (unsigned third = 0; third < 3; third++)
        if (has_moved[third]) move((uint16_t)(third * THIRD), HOME, OTHER);
    write_all(" new");
    restart_from(copy);
    expect_reclaimed(has_moved);
    finish();
}
END_TEST

/* In the second run it has only been away and back. */
START_TEST(a_copy_from_before_a_merge_serves_again)
{
    place();
    reshape(KV_OP_KVSPLIT, THIRD);
    reshape(KV_OP_KVSPLIT, 2 * THIRD);
    struct cluster_copy *copy = cluster_copy_take(cluster, HOME);
    if (_i == 0) reshape(KV_OP_KVMERGE, THIRD);
    if (_i == 1) move(0, HOME, OTHER);
    if (_i == 1) move(0, OTHER, HOME);
    write_all(" new");
    restart_from(copy);
    expect_reclaimed((const bool[3]){false});
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("only voter");
    TCase *tc = tcase_create("only voter");
    tcase_set_timeout(tc, 60);
    share_start(tc, (struct cluster_options){.nodes = NODES, .replicas = 3, .tune = tune});
    tcase_add_test(tc, a_moved_partition_is_not_served_without_partition_0);
    tcase_add_loop_test(tc, a_partition_that_has_gained_a_voter_is_not_served_alone, 0, 2);
    tcase_add_test(tc, the_last_step_of_a_move_waits_for_partition_0);
    tcase_add_loop_test(tc, a_power_cut_in_a_split_or_a_move_is_no_rollback, 0, 4);
    tcase_add_loop_test(tc, a_copy_from_before_splits_serves_the_keys_that_have_stayed, 0, (int)unit_sized(3, 8));
    tcase_add_loop_test(tc, a_copy_from_before_a_merge_serves_again, 0, 2);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
