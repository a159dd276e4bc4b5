/* Replicas that move between nodes, without faults: what waits for a move, and what is known after one. */
#include "server/cluster/map.h"
#include "server/cluster/net/peer_impl.h"
#include "server/node/loop.h"
#include "tests/unit/sim/calm_cluster.h"

enum { SNAPSHOT_RATE = 1 << 20, VALUE_BYTES = 500 << 10 };

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
    c->snapshot_rate = SNAPSHOT_RATE;
}

static struct group *replica_of(uint32_t node, uint32_t partition)
{
    return worker_group(cluster_worker(cluster, node), partition);
}

/* The first node that has a replica of the partition, or that has none. */
static uint32_t first_node(uint32_t partition, bool has_replica)
{
    uint32_t node = 1;
    while ((replica_of(node, partition) != NULL) != has_replica) ck_assert_uint_lt(node++, cluster_size(cluster));
    return node;
}

static void ask_move(uint32_t partition, uint32_t from, uint32_t to)
{
    char text[3][16];
    const uint32_t numbers[3] = {partition, from, to};
    for (uint32_t i = 0; i < 3; i++) (void)snprintf(text[i], sizeof text[i], "%u", numbers[i]);
    ask(1, KV_OP_KVMOVE, text[0], text[1], text[2]);
}

static void move(uint32_t partition, uint32_t from, uint32_t to, uint64_t within_ms)
{
    ask_move(partition, from, to);
    run(within_ms);
    ck_assert_msg(last == KV_OK, "partition %u from node %u to %u: %s", partition, from, to, said);
    ck_assert(replica_of(from, partition) == NULL && replica_of(to, partition) != NULL);
}

START_TEST(a_replica_does_not_move_to_its_own_node)
{
    begin_tuned(3, tune);
    uint32_t epoch = replica_of(1, 2)->descriptor.conf_epoch;
    ask_move(2, 1, 1);
    run(1000);
    ck_assert_msg(answers == 1 && last == KV_CONDITION, "%s: %s", kv_err_name(last), said);
    ck_assert_uint_eq(replica_of(1, 2)->descriptor.conf_epoch, epoch);
    end();
}
END_TEST

/* A member that was added later is not waited for as if it were still to be born. */
START_TEST(what_was_just_split_off_moves_at_once)
{
    enum { SLOT = 100 };
    begin_tuned(4, tune);
    uint32_t parent = map_slot(cluster_worker(cluster, 1), SLOT)->id, child = parent;
    uint32_t from = first_node(parent, true), to = first_node(parent, false);
    cluster_divide(cluster, 1, SLOT);
    for (uint32_t i = 0; i < 1000 && child == parent; i++) {
        run(1);
        child = map_slot(cluster_worker(cluster, from), SLOT)->id;
    }
    ck_assert_uint_ne(child, parent);
    run(200);
    move(child, from, to, 2000);
    end();
}
END_TEST

START_TEST(a_replica_returns_to_the_node_that_founded_it)
{
    begin_tuned(4, tune);
    uint32_t founder = first_node(1, true), other = first_node(1, false);
    move(1, founder, other, 4000);
    move(1, other, founder, 4000);
    end();
}
END_TEST

START_TEST(a_node_that_lost_its_replica_does_not_take_itself_for_the_leader)
{
    begin_tuned(4, tune);
    uint32_t from = first_node(1, true);
    move(1, from, first_node(1, false), 4000);
    map_learn_leader(cluster_worker(cluster, from), 1, from);
    uint32_t before = answers;
    ask(from, KV_OP_DBSIZE, NULL, NULL, NULL);
    run(500);
    ck_assert(answers == before + 1 && last == KV_OK);
    end();
}
END_TEST

/* A refusal that was long under way names a former leader. */
START_TEST(a_stale_leader_hint_hides_no_replica)
{
    char key[16];
    begin_tuned(3, tune);
    for (uint32_t hint = 1; hint <= 3; hint++) {
        for (uint32_t node = 1; node <= 3; node++)
            for (uint32_t p = 1; p <= KV_PARTITIONS_DEFAULT; p++)
                map_learn_leader(cluster_worker(cluster, node), p, hint);
        for (uint32_t i = 0; i < 60; i++) {
            uint32_t before = answers;
            (void)snprintf(key, sizeof key, "k%u", i / 3);
            ask(1 + i % 3, KV_OP_GET, key, NULL, NULL);
            run(30);
            ck_assert_msg(answers == before + 1 && last == KV_OK, "node %u cannot read %s", 1 + i % 3, key);
        }
    }
    end();
}
END_TEST

/* Who leads already looks for replicas that are still being made: "lost" would have them replaced. */
START_TEST(what_is_being_made_is_not_lost)
{
    sim = sim_create(&(struct sim_options){
        .seed = 17, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = KV_MS(1), .delay_max_ns = KV_MS(2)}});
    cluster = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = 3, .seed = 17, .sync_min_ns = KV_SECONDS(5), .sync_max_ns = KV_SECONDS(5)});
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
    run(1000);
    struct worker *w = cluster_worker(cluster, 3);
    const struct peer *first = peer_find(w->peers, 1);
    ck_assert(first != NULL && first->state == LINK_UP);
    for (uint32_t partition = 0; partition <= KV_PARTITIONS_DEFAULT; partition++) {
        struct kv_buf parts = {0}, reply = {0};
        size_t before = first->batch.size;
        ck_assert_ptr_null(worker_group(w, partition));
        peer_put_raft(&parts, partition, &(struct raft_msg){.type = RAFT_HEARTBEAT, .from = 1, .to = 3, .term = 1},
                      NULL, 0);
        ck_assert_int_eq(peer_receive(w, 1, kv_buf_slice(&parts), &reply), KV_OK);
        ck_assert_uint_eq(first->batch.size, before);
        kv_buf_free(&parts);
        kv_buf_free(&reply);
    }
    cluster_destroy(cluster);
    sim_destroy(sim);
}
END_TEST

/* Of partitions 1 and 2. */
static void merge(void)
{
    struct kv_key edge;
    kv_key_slot_start(KV_KEYSPACE_DEFAULT, KV_SLOTS / KV_PARTITIONS_DEFAULT, &edge);
    struct kv_slice arg = kv_key_slice(&edge);
    struct request *r = request_make(cluster_worker(cluster, 1));
    ck_assert_ptr_nonnull(r);
    r->done = answered;
    r->body = (struct kv_request){
        .op = KV_OP_KVMERGE, .args = &arg, .arg_count = 1, .keyspace = KV_KEYSPACE_DEFAULT, .deadline_ms = 10000};
    request_start(r);
}

/* The node is still linked when the merge begins. A job takes KV_CONDITION for a refusal, and would not ask again. */
START_TEST(a_merge_that_meets_a_silent_node_is_unavailable)
{
    begin_tuned(3, tune);
    sim_host_pause(cluster_host(cluster, 3), KV_SECONDS(20));
    merge();
    ck_assert_uint_eq(answers, 0);
    run(10000);
    ck_assert_uint_eq(answers, 1);
    ck_assert_msg(last == KV_UNAVAILABLE && strstr(said, "node 3 is down") != NULL, "%s: %s", kv_err_name(last), said);
    end();
}
END_TEST

START_TEST(a_merge_says_that_a_replica_is_on_its_way)
{
    begin_tuned(4, tune);
    const struct group *g = replica_of(1, 2) != NULL ? replica_of(1, 2) : replica_of(2, 2);
    ask_move(2, 3, first_node(2, false));
    for (uint32_t i = 0; i < 5000 && !descriptor_is_changing(&g->descriptor); i++) run(1);
    ck_assert(descriptor_is_changing(&g->descriptor));
    answers = 0;
    merge();
    for (uint32_t i = 0; i < 100 && answers == 0; i++) run(1);
    ck_assert_uint_eq(answers, 1);
    ck_assert_int_eq(last, KV_CONDITION);
    ck_assert_msg(strstr(said, "being changed; try again") != NULL, "%s", said);
    run(5000);
    end();
}
END_TEST

static void fill(uint32_t node, uint32_t partition)
{
    char *value = malloc(VALUE_BYTES + 1), key[16];
    for (uint32_t i = 0; i < VALUE_BYTES; i++) /* A snapshot is as large as its rows are after compression. */
        value[i] = (char)('0' + worker_random(cluster_worker(cluster, node)) % 64);
    value[VALUE_BYTES] = '\0';
    for (uint32_t i = 0, found = 0; found < 4; i++) {
        snprintf(key, sizeof key, "k%u", i);
        if (map_slot(cluster_worker(cluster, node), kv_slot(kv_str(key)))->id != partition) continue;
        found++;
        ask(node, KV_OP_SET, key, value, NULL);
        run(500);
        ck_assert_int_eq(last, KV_OK);
    }
    free(value);
}

/* One node sends two snapshots at once, 2 MB each. */
START_TEST(snapshots_share_a_rate)
{
    uint32_t ids[2], to[2], count = 0;
    begin_tuned(4, tune);
    for (uint32_t id = 1; id <= KV_PARTITIONS_DEFAULT && count < 2; id++)
        if (replica_of(1, id) != NULL && group_leads(replica_of(1, id))) ids[count++] = id;
    ck_assert_uint_eq(count, 2);
    for (uint32_t i = 0; i < 2; i++) fill(1, ids[i]);
    uint64_t from_ns = sim_now_ns(sim);
    for (uint32_t i = 0; i < 2; i++) {
        to[i] = first_node(ids[i], false);
        ask_move(ids[i], 0, to[i]);
    }
    for (uint32_t i = 0; i < 2; i++)
        for (const struct group *g; (g = replica_of(to[i], ids[i])) == NULL || g->rowless || g->installing; run(1))
            ck_assert_uint_lt(sim_now_ns(sim) - from_ns, KV_SECONDS(20));
    uint64_t took_ms = (sim_now_ns(sim) - from_ns) / KV_MS(1), least_ms = 2 * 3 * VALUE_BYTES / (SNAPSHOT_RATE / 1000);
    ck_assert_uint_ge(took_ms, least_ms);
    ck_assert_uint_lt(took_ms, 2 * least_ms);
    end();
}
END_TEST

UNIT_MAIN("moves", a_replica_does_not_move_to_its_own_node, what_was_just_split_off_moves_at_once,
          a_replica_returns_to_the_node_that_founded_it,
          a_node_that_lost_its_replica_does_not_take_itself_for_the_leader, a_stale_leader_hint_hides_no_replica,
          what_is_being_made_is_not_lost, a_merge_that_meets_a_silent_node_is_unavailable,
          a_merge_says_that_a_replica_is_on_its_way, snapshots_share_a_rate)
