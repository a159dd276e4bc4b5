/* The leaders of adaptive keyspaces and Sentinel's master. */
#include "server/cluster/net/peer_codec.h"
#include "server/control/coordinator.h"
#include "server/control/state.h"
#include "server/protocol/sentinel/sentinel_impl.h"
#include "server/replica/group/group.h"
#include "tests/unit/sim/commands.h"

constexpr uint32_t KEYSPACES = 4;
constexpr uint32_t CLIENTS = 24;
constexpr uint32_t SERVICE_RATE = 300;

static struct answer clients[CLIENTS];
static uint32_t keyspaces[KEYSPACES];

static void limit_rate(void *, struct config *c)
{
    c->service_rate = SERVICE_RATE;
}

static void begin(void)
{
    start((struct cluster_options){.nodes = 3, .partitions = 1, .tune = limit_rate});
    keyspaces[0] = KV_KEYSPACE_DEFAULT;
    for (uint32_t i = 1; i < KEYSPACES; i++) {
        char name[] = {(char)('a' + i), '\0'};
        define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str(name), .kind = KV_KEY_HASH});
        keyspaces[i] = defaults.keyspace;
    }
    run_ms(10000);
}

static void end(void)
{
    for (uint32_t i = 0; i < CLIENTS; i++) {
        kv_buf_free(&clients[i].text);
        clients[i] = (struct answer){};
    }
    finish();
}

static struct worker *coordinator(void)
{
    ck_assert_uint_ne(cluster_coordinator(cluster), 0);
    return cluster_worker(cluster, cluster_coordinator(cluster));
}

static uint32_t master(void)
{
    return sentinel_master_node(coordinator());
}

static uint32_t led_elsewhere(void)
{
    uint32_t count = 0;
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(coordinator(), i)) != nullptr; i++)
        count += p->id != KV_PARTITION_SYSTEM && map_leader(p) != master();
    return count;
}

/* Each client writes one key in one of the first `count` keyspaces, so no split can spread the load. */
static uint64_t write_for(uint64_t seconds, uint32_t count, uint32_t client_count, uint32_t pause_ms)
{
    uint64_t written = 0;
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(seconds); sim_now_ns(sim) < end_ns; run_ms(pause_ms))
        for (uint32_t i = 0; i < client_count; i++) {
            struct answer *a = &clients[i];
            if (a->text.size > 0 && !a->done) continue;
            ck_assert_int_eq(a->err, KV_OK);
            kv_buf_append_u8(&a->text, 0);
            defaults.keyspace = keyspaces[i % count];
            send_args(1 + i % 3, KV_OP_SET, (struct kv_slice[]){kv_str("k"), kv_str("1")}, 2, a);
            written++;
        }
    for (uint32_t i = 0; i < client_count; i++) wait_for(&clients[i]);
    return written / seconds;
}

static void prefer(uint32_t partition, uint32_t node)
{
    char command[32];
    (void)snprintf(command, sizeof command, "KVLEAD %u %u", partition, node);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ck_assert_str_eq(ask(1, command), "+OK\r\n");
}

START_TEST(leaders_stay_on_a_master_that_keeps_up)
{
    begin();
    uint32_t first = master();
    ck_assert_uint_eq(led_elsewhere(), 0);
    for (uint32_t node = 1; node <= 3; node++) node_of(cluster, node)->config.coordinator_balance_load = 10;
    ck_assert_uint_gt(write_for(20, KEYSPACES, KEYSPACES, 40), 50);
    ck_assert_uint_eq(led_elsewhere(), 0);
    ck_assert_uint_eq(master(), first);
}
END_TEST

START_TEST(leaders_follow_the_next_master_and_do_not_return)
{
    begin();
    uint32_t first = master();
    if (_i == 0) cluster_crash(cluster, first, SIM_KILL);
    else ck_assert(master_fail_over(coordinator(), &coordinator()->sentinel->master));
    run_ms(15000);
    uint32_t next = master();
    ck_assert_uint_ne(next, first);
    ck_assert_uint_eq(led_elsewhere(), 0);
    if (_i == 0) ck_assert(cluster_start(cluster, first));
    run_ms(25000);
    ck_assert_uint_eq(master(), next);
    ck_assert_uint_eq(led_elsewhere(), 0);
}
END_TEST

START_TEST(a_saturated_master_sheds_leaders_until_the_load_ends)
{
    begin();
    (void)write_for(30, KEYSPACES, CLIENTS, 2);
    ck_assert_uint_gt(led_elsewhere(), 0);
    prefer(KV_PARTITION_SYSTEM, cluster_coordinator(cluster) % 3 + 1); /* The next coordinator leaves them apart. */
    for (uint32_t i = 0; i < 10; i++) ck_assert_uint_gt(write_for(2, KEYSPACES, CLIENTS, 2), 3 * SERVICE_RATE / 2);
    run_ms(90000);
    ck_assert_uint_eq(led_elsewhere(), 0);
}
END_TEST

START_TEST(a_partition_that_saturates_the_master_alone_stays)
{
    begin();
    uint32_t first = master();
    (void)write_for(25, 1, CLIENTS, 2);
    ck_assert_uint_eq(leader_of("k"), first);
    ck_assert_uint_eq(master(), first);
}
END_TEST

START_TEST(the_operators_choice_is_kept)
{
    begin();
    uint32_t other = master() % 3 + 1, id = keyspaces_find(coordinator(), keyspaces[1])->first_partition;
    prefer(id, other);
    run_ms(20000);
    ck_assert_uint_eq(map_leader(map_get(coordinator(), id)), other);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("gather");
    TCase *tc = tcase_create("gather");
    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, nullptr, end);
    tcase_add_test(tc, leaders_stay_on_a_master_that_keeps_up);
    tcase_add_loop_test(tc, leaders_follow_the_next_master_and_do_not_return, 0, 2);
    tcase_add_test(tc, a_saturated_master_sheds_leaders_until_the_load_ends);
    tcase_add_test(tc, a_partition_that_saturates_the_master_alone_stays);
    tcase_add_test(tc, the_operators_choice_is_kept);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
