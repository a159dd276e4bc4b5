/* Copies of nodes that are started beside them, and nodes that really move (server/cluster/net/admission.h). */
#include <stdio.h>

#include "server/cluster/accident.h"
#include "server/cluster/net/peer.h"
#include "server/core/members.h"
#include "server/protocol/admin/status.h"
#include "tests/sim/cluster_copy.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/sim/commands.h"

enum { NODES = 3 };

static void clone_node(uint32_t node, bool follows_clones)
{
    struct cluster_copy *copy = cluster_copy_take(cluster, node);
    ck_assert(cluster_clone_start(cluster, copy, follows_clones));
    cluster_copy_free(copy);
}

static void assert_all_serve(void)
{
    char reply[16];
    ck_assert_str_eq(ask(1, "SET n 0"), "+OK\r\n");
    for (uint32_t node = 1; node <= NODES; node++) {
        (void)snprintf(reply, sizeof reply, ":%u\r\n", node);
        ck_assert_str_eq(ask(node, "INCR n"), reply);
    }
}

static bool is_listed_at(const struct worker *w, uint32_t node, const char *host)
{
    return strcmp(nodes_find(w, node)->host, host) == 0;
}

/* With a list of its own addresses the copy is a cluster. Without one it dials the original, which refuses it. */
START_TEST(a_copy_of_the_cluster_leaves_the_original_alone)
{
    bool has_own_list = _i == 1;
    start((struct cluster_options){.nodes = NODES});
    for (uint32_t node = 1; node <= NODES; node++) {
        clone_node(node, has_own_list);
        run_ms(1000); /* meanwhile its dials to the other copies fail */
    }
    run_ms(3000);
    assert_all_serve();
    ck_assert_uint_eq(links_dropped, 0);
    for (uint32_t node = 1; node <= NODES; node++) {
        const struct worker *copy = cluster_clone_worker(cluster, node);
        ck_assert_uint_eq(peer_connected_count(copy->peers), has_own_list ? NODES - 1 : 0);
        ck_assert(peers_shun(copy->peers) == !has_own_list);
        ck_assert(is_listed_at(copy, 2, has_own_list ? "10.0.1.2" : "10.0.0.2"));
        ck_assert(is_listed_at(cluster_worker(cluster, node), 2, "10.0.0.2"));
    }

    cluster_crash(cluster, 2, SIM_POWER); /* its copy does not step in */
    run_ms(5000);
    ck_assert(!peer_is_heard(cluster_worker(cluster, 1)->peers, 2) && cluster_start(cluster, 2));
    settle();
    assert_all_serve();
    finish();
}
END_TEST

/* Node 1 knows no process of node 2 yet, and cannot dial it. Node 3 can. */
START_TEST(a_copy_is_found_out_through_a_tunnel)
{
    start((struct cluster_options){.nodes = NODES});
    sim_link_block(sim, cluster_host(cluster, 1), cluster_host(cluster, 2));
    sim_link_block(sim, cluster_host(cluster, 2), cluster_host(cluster, 1));
    cluster_crash(cluster, 1, SIM_KILL);
    ck_assert(cluster_start(cluster, 1));
    clone_node(2, false);
    struct node *copy = &cluster->clones[1];
    sim_link_block(sim, copy->host, cluster_host(cluster, 3));
    run_ms(3000);
    ck_assert(peers_shun(copy->worker->peers) && peer_via(cluster_worker(cluster, 1)->peers, 2) == 3);
    assert_all_serve();
    finish();
}
END_TEST

/* After a power loss the others still have their links to the old process. */
START_TEST(a_restart_is_no_copy)
{
    start((struct cluster_options){.nodes = NODES});
    cluster_crash(cluster, 2, (enum sim_death)_i);
    ck_assert(cluster_start(cluster, 2));
    run_ms(500);
    const struct peers *peers = cluster_worker(cluster, 2)->peers;
    ck_assert(peer_is_heard(peers, 1) && peer_is_heard(peers, 3));
    assert_all_serve();
    finish();
}
END_TEST

/* The others' cluster.nodes keeps the old address, also after one of them restarts. */
START_TEST(a_node_that_has_moved_gets_back_in)
{
    start((struct cluster_options){.nodes = NODES});
    cluster_crash(cluster, 2, (enum sim_death)_i);
    (void)snprintf(node_of(cluster, 2)->config.nodes[1].host, sizeof node_of(cluster, 2)->config.nodes[1].host,
                   "10.0.1.2");
    clone_node(2, false);
    const struct worker *moved = cluster_clone_worker(cluster, 2);
    RUN_UNTIL(is_listed_at(cluster_worker(cluster, 1), 2, "10.0.1.2"))
    cluster_crash(cluster, 3, SIM_KILL);
    ck_assert(cluster_start(cluster, 3));
    run_ms(4000);
    ck_assert(peer_is_heard(moved->peers, 1) && peer_is_heard(moved->peers, 3));
    cluster_crash(cluster, 3, SIM_KILL);
    run_ms(2000);
    ck_assert_str_eq(ask(1, "SET a 1"), "+OK\r\n");
    finish();
}
END_TEST

static void list_at_clone(uint32_t on, uint32_t node)
{
    struct config_node *listed = &node_of(cluster, on)->config.nodes[node - 1];
    (void)snprintf(listed->host, sizeof listed->host, "10.0.1.%u", node);
}

static void restart(uint32_t node)
{
    cluster_crash(cluster, node, SIM_POWER);
    ck_assert(cluster_start(cluster, node));
}

/* The loop varies whether the copy tells its own address or the original's, and whether the others have restarted. */
START_TEST(an_older_copy_does_not_step_in_for_a_node_that_is_down)
{
    start((struct cluster_options){.nodes = NODES});
    struct cluster_copy *copy = cluster_copy_take(cluster, 2);
    struct config_node listed = node_of(cluster, 2)->config.nodes[1];
    assert_all_serve();
    run_ms(200);
    cluster_crash(cluster, 2, SIM_POWER);
    run_ms(2000);
    for (uint32_t node = 1; _i >= 2 && node <= NODES; node += 2) restart(node);
    if (_i % 2 == 0) list_at_clone(2, 2);
    ck_assert(cluster_clone_start(cluster, copy, false));
    for (uint32_t ms = 0; ms < 5000; ms++, run_ms(1))
        ck_assert_uint_eq(peer_connected_count(cluster_clone_worker(cluster, 2)->peers), 0);
    ck_assert(is_listed_at(cluster_worker(cluster, 1), 2, "10.0.0.2"));
    node_of(cluster, 2)->config.nodes[1] = listed;
    ck_assert(cluster_start(cluster, 2));
    settle();
    assert_all_serve();
    cluster_copy_free(copy);
    finish();
}
END_TEST

/* Node 3 restarts, so it dials the old address, and the original reaches nobody else. */
START_TEST(the_original_does_not_count_beside_a_copy_that_took_its_place)
{
    start((struct cluster_options){.nodes = NODES});
    struct config_node listed = node_of(cluster, 2)->config.nodes[1];
    cluster_crash(cluster, 2, SIM_KILL);
    list_at_clone(2, 2);
    clone_node(2, false);
    RUN_UNTIL(is_listed_at(cluster_worker(cluster, 1), 2, "10.0.1.2"))
    run_ms(12000);
    cluster_crash(cluster, 3, SIM_KILL);
    for (uint32_t node = 2; node <= NODES; node++) {
        sim_link_block(sim, cluster_host(cluster, 1), cluster_host(cluster, node));
        sim_link_block(sim, cluster_host(cluster, node), cluster_host(cluster, 1));
    }
    node_of(cluster, 2)->config.nodes[1] = listed;
    ck_assert(cluster_start(cluster, 2) && cluster_start(cluster, 3));
    for (uint32_t ms = 0; ms < 4000; ms++, run_ms(1))
        ck_assert_uint_eq(peer_connected_count(cluster_worker(cluster, 2)->peers), 0);
    ck_assert(peers_shun(cluster_worker(cluster, 2)->peers));
    ck_assert(peer_is_heard(cluster_clone_worker(cluster, 2)->peers, 3));
    finish();
}
END_TEST

/* Node 2's copy is older than what the other copies remember of it, but their cluster.nodes names its address. */
START_TEST(copies_of_different_age_form_a_cluster_of_their_own)
{
    start((struct cluster_options){.nodes = NODES});
    struct cluster_copy *copy = cluster_copy_take(cluster, 2);
    assert_all_serve();
    run_ms(12000);
    ck_assert(cluster_clone_start(cluster, copy, true));
    for (uint32_t node = 1; node <= NODES; node += 2) clone_node(node, true);
    run_ms(3000);
    ck_assert_uint_eq(peer_connected_count(cluster_clone_worker(cluster, 2)->peers), NODES - 1);
    cluster_copy_free(copy);
    finish();
}
END_TEST

/* Its list of nodes stays the original's. The loop varies whether it is refused, or has a list but no majority. */
START_TEST(a_copy_sends_no_client_to_the_original)
{
    struct kv_buf bytes = {0};
    struct kv_arena arena = {0};
    struct kv_map_info map;
    start((struct cluster_options){.nodes = NODES});
    if (_i == 0) list_at_clone(1, 1);
    clone_node(1, _i == 1);
    if (_i == 0) run_ms(1000);
    status_map(cluster_clone_worker(cluster, 1), NULL, &bytes);
    ck_assert_int_eq(kv_map_decode(kv_buf_slice(&bytes), &arena, &map), KV_OK);
    ck_assert_uint_eq(map.node_count, _i == 0 ? 1 : NODES);
    for (uint32_t i = 0; i < map.node_count; i++) ck_assert_mem_eq(map.nodes[i].host.data, "10.0.1.", 7);
    kv_arena_free(&arena);
    kv_buf_free(&bytes);
    finish();
}
END_TEST

/* It dials nobody, and knows no key of those that dial it. */
START_TEST(a_founder_that_is_put_back_from_when_it_was_alone_serves_no_data)
{
    start((struct cluster_options){.nodes = NODES, .replicas = NODES, .late = NODES - 1});
    ck_assert_str_eq(ask(1, "SET k old"), "+OK\r\n");
    struct cluster_copy *copy = cluster_copy_take(cluster, 1);
    for (uint32_t node = 2; node <= NODES; node++) {
        RUN_UNTIL((cluster_reap(cluster), cluster_join(cluster, 1)))
        RUN_UNTIL((cluster_reap(cluster), cluster_up(cluster, node)))
    }
    run_ms(2000);
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_copy_restore(cluster, copy);
    ck_assert(cluster_start(cluster, 1));
    for (int round = 0; round < 3; round++) {
        run_ms(round == 1 ? 10000 : 500);
        ask(1, "SET k lost");
        ck_assert(last.err == KV_UNAVAILABLE && accident_is_disputed(cluster_worker(cluster, 1)));
        for (uint32_t node = 2; round == 0 && node <= NODES; node++) cluster_crash(cluster, node, SIM_KILL);
        if (round == 1) restart(1);
    }
    cluster_copy_free(copy);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("clones");
    TCase *c = tcase_create("clones");
    tcase_set_timeout(c, 60);
    share_start(c, (struct cluster_options){.nodes = NODES});
    tcase_add_loop_test(c, a_copy_of_the_cluster_leaves_the_original_alone, 0, 2);
    tcase_add_test(c, a_copy_is_found_out_through_a_tunnel);
    tcase_add_loop_test(c, a_restart_is_no_copy, SIM_KILL, SIM_POWER + 1);
    tcase_add_loop_test(c, a_node_that_has_moved_gets_back_in, SIM_KILL, SIM_POWER + 1);
    tcase_add_loop_test(c, an_older_copy_does_not_step_in_for_a_node_that_is_down, 0, 4);
    tcase_add_test(c, the_original_does_not_count_beside_a_copy_that_took_its_place);
    tcase_add_test(c, copies_of_different_age_form_a_cluster_of_their_own);
    tcase_add_loop_test(c, a_copy_sends_no_client_to_the_original, 0, 2);
    tcase_add_test(c, a_founder_that_is_put_back_from_when_it_was_alone_serves_no_data);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
