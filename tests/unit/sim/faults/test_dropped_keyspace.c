/* A node deletes the replica of a dropped keyspace without waiting for the sender of a snapshot. */
#include "server/replica/snapshot/transfer.h"
#include "tests/unit/sim/commands.h"
#include "tests/unit/sim/snapshot_chunk.h"

enum { KEYSPACE_REPLICAS = 3, SNAPSHOT_BYTES = 100 << 10 };

static struct group *replica_in_keyspace(uint32_t node)
{
    uint64_t id;
    void *value;
    for (uint32_t cursor = 0; kv_map_next(&cluster_worker(cluster, node)->groups, &cursor, &id, &value);) {
        struct group *g = value;
        if (g->descriptor.keyspace == defaults.keyspace) return g;
    }
    return NULL;
}

START_TEST(an_unfinished_snapshot_does_not_keep_the_replica)
{
    start((struct cluster_options){.nodes = KEYSPACE_REPLICAS});
    struct kv_keyspace k = {.name = kv_str("t"), .kind = KV_KEY_RANGE, .partitions = 1, .replicas = KEYSPACE_REPLICAS};
    define_keyspace(KV_OP_KSCREATE, &k);
    run_ms(5000);
    struct group *leader = NULL, *follower = NULL;
    for (uint32_t node = 1; node <= KEYSPACE_REPLICAS; node++) {
        struct group *g = replica_in_keyspace(node);
        ck_assert_ptr_nonnull(g);
        if (group_leads(g)) leader = g;
        else follower = g;
    }
    ck_assert(leader != NULL && follower != NULL);
    struct worker *w = follower->w;
    uint32_t group = follower->id;
    bool is_writing = _i == 1;
    if (is_writing) disk_sim_slow(cluster_disk(cluster, w->node_id), 1, 400000); /* 0.4 s for a microsecond's work */
    receive_first_chunk(follower, leader, leader->applied + 1000, SNAPSHOT_BYTES);
    if (!is_writing) run_ms(1000);
    ck_assert(transfer_is_inbound(w, group));

    ask(leader->w->node_id, "KSDROP t");
    ck_assert_int_eq(last.err, KV_OK);
    if (is_writing) { /* the disk still uses the chunk */
        run_ms(100);
        ck_assert(keyspaces_is_gone(w, defaults.keyspace));
        ck_assert(transfer_is_inbound(w, group));
        ck_assert_ptr_nonnull(worker_group(w, group));
        disk_sim_slow(cluster_disk(cluster, w->node_id), 1, 1);
    }
    run_ms(5000);
    ck_assert(!transfer_is_inbound(w, group));
    ck_assert_ptr_null(worker_group(w, group));
    struct store_group stored;
    ck_assert(!store_group_get(w->store, group, &stored) || stored.state == CHECKPOINT_GROUP_TOMBSTONE);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("dropped_keyspace");
    TCase *c = tcase_create("dropped_keyspace");
    tcase_add_loop_test(c, an_unfinished_snapshot_does_not_keep_the_replica, 0, 2);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
