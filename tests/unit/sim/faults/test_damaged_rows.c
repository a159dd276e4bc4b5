/* R21: whichever command meets a damaged row, only that replica ends. No client sees the damage or loses a write, and
 * the replica is rebuilt from the others. */
#include "storage/store/store_iterator.h"
#include "tests/unit/sim/faults/text.h"

enum { LEADER = 1, FOLLOWER = 2, CLIENT = 3 };

static const struct scenario {
    uint32_t node;
    enum store_class class; /* the first row of that class in the partition of "a" is damaged */
    const char *before, *command;
    const char *witness, *reply; /* of a read afterwards */
} scenarios[] = {
    {LEADER, STORE_DATA, "SET a 1", "GET a", "GET a", "$1\r\n1\r\n"},
    {LEADER, STORE_DATA, "SET a 1", "KVSCAN @a @b 10 1000", "GET a", "$1\r\n1\r\n"},
    {LEADER, STORE_DATA, "SET a 1", "KVSCAN @a @b 10 0", "GET a", "$1\r\n1\r\n"},
    {LEADER, STORE_DATA, "SET a 1", "MGET a z", "GET a", "$1\r\n1\r\n"},
    {LEADER, STORE_DATA, "SET a 1", "INCR a", "GET a", "$1\r\n2\r\n"},
    {FOLLOWER, STORE_DATA, "SET a 1", "INCR a", "GET a", "$1\r\n2\r\n"},
    {LEADER, STORE_DATA, "SET a 1", "RENAME a z", "MGET a z", "*2\r\n_\r\n$1\r\n1\r\n"},
    {LEADER, STORE_DATA, "SET a 1", "EVAL return(redis.call('INCR',KEYS[1])) 1 a", "GET a", "$1\r\n2\r\n"},
    {LEADER, STORE_ELEMENTS, "HSET a f 1", "HGET a f", "HGET a f", "$1\r\n1\r\n"},
    {LEADER, STORE_ELEMENTS, "HSET a f 1", "HGETALL a", "HGET a f", "$1\r\n1\r\n"},
    {FOLLOWER, STORE_ELEMENTS, "HSET a f 1", "HINCRBY a f 1", "HGET a f", "$1\r\n2\r\n"},
    {LEADER, STORE_FEED, "SET a 1", "INCR a", "GET a", "$1\r\n2\r\n"},
    {FOLLOWER, STORE_FEED, "SET a 1", "INCR a", "GET a", "$1\r\n2\r\n"},
    {CLIENT, STORE_DATA, "SET a 1", "COPY a z", "GET z", "$1\r\n1\r\n"}, /* A home reads its own replica. */
    {CLIENT, STORE_ELEMENTS, "HSET a f 1", "COPY a z", "HGET z f", "$1\r\n1\r\n"},
    {LEADER, STORE_ELEMENTS, "HSET a f 1", "EVAL return(redis.call('HINCRBY',KEYS[1],'f',1)) 1 a", "HGET a f",
     "$1\r\n2\r\n"},
    {LEADER, STORE_ELEMENTS, "HSET a f 1", "EVAL return(redis.call('HINCRBY',KEYS[1],'f',1)) 2 a z", "HGET a f",
     "$1\r\n2\r\n"},
    {LEADER, STORE_DATA, "HSET a f 1", "HGET a f", "HGET a f", "$1\r\n1\r\n"},
    {FOLLOWER, STORE_DATA, "HSET a f 1", "HINCRBY a f 1", "HGET a f", "$1\r\n2\r\n"},
    {LEADER, STORE_DATA, "HSET a f 1", "COPY a z", "HGET z f", "$1\r\n1\r\n"},
};

static void flip_last_bit(struct kv_slice value)
{
    ((uint8_t *)(uintptr_t)value.data)[value.size - 1] ^= 1;
}

/* In the memtable or the checkpoint, and in the row cache if that has a copy. */
static void damage(struct group *g, enum store_class class, const struct kv_key *from)
{
    struct store_iterator rows;
    struct store_row row;
    struct kv_slice cached;
    struct kv_range range = {kv_key_slice(from), kv_key_slice(&g->descriptor.to)};
    store_iterator_open(&rows, g->w->store, class, range, STORE_ASCENDING);
    ck_assert_int_eq(store_iterator_next(&rows, &row), KV_OK);
    flip_last_bit(row.value);
    struct checkpoint *c = g->w->o.checkpoint;
    struct checkpoint_view *view;
    ck_assert_int_eq(c->ops->view_open(c, &view), KV_OK);
    if (c->ops->get(view, class, row.key, row.sub, &cached) == KV_OK && cached.data != row.value.data)
        flip_last_bit(cached); /* the iterator may have given a decoded copy */
    c->ops->view_close(view);
    ck_assert_int_eq(store_get(g->w->store, class, row.key, row.sub, &cached), KV_OK);
    if (!kv_slice_eq(cached, row.value)) flip_last_bit(cached);
    store_iterator_close(&rows);
}

static bool has_ended(uint32_t node, raft_id replica)
{
    const struct group *g = replica_of(node, "a");
    return g == NULL || g->dead || g->replica != replica;
}

START_TEST(a_damaged_row_ends_only_its_replica)
{
    const struct scenario *s = &scenarios[_i];
    start_partitioned();
    server_limits.pack_rows = s->class == STORE_ELEMENTS ? 0 : server_limits_default.pack_rows;
    if (s->class == STORE_FEED) enable_feed();
    lead_at(LEADER, "a");
    ask_text(CLIENT, s->before, 0);
    settle();
    struct group *g = replica_of(s->node, "a");
    raft_id replica = g->replica;
    damage(g, s->class, &g->descriptor.from);
    send_text(CLIENT, s->command, 0, &last);
    const char *reply = wait_for(&last);
    ck_assert_msg(last.err != KV_OK || reply[0] != '-', "%s: %s", s->command, reply);
    bool must_repeat = last.err != KV_OK && last.applied == KV_APPLIED_NO;
    run_for(KV_MS(100));
    ck_assert_msg(has_ended(s->node, replica), "%s: %s, and the replica serves on", s->command, kv_err_name(last.err));
    settle();
    if (must_repeat) ask_text(CLIENT, s->command, 0);
    ck_assert_str_eq(ask_text(CLIENT, s->witness, 0), s->reply);
    finish_with_same_rows();
    server_limits = server_limits_default;
}
END_TEST

static const char *const catalog_rows[] = {"a/access", "a/nodes", "n/1", "k/t"};

/* The leader or a follower reads it when the catalog changes. */
START_TEST(a_damaged_catalog_row_ends_only_its_replica)
{
    struct kv_key key;
    start_partitioned();
    ask(CLIENT, "ACCESSEDIT add user -");
    settle();
    uint32_t leader = map_leader(map_get(cluster_worker(cluster, 1), KV_PARTITION_SYSTEM));
    uint32_t node = _i % 2 == 0 ? leader : leader % 3 + 1;
    struct group *g = worker_group(cluster_worker(cluster, node), KV_PARTITION_SYSTEM);
    raft_id replica = g->replica;
    ck_assert_int_eq(kv_key_range(KV_KEYSPACE_SYSTEM, kv_str(catalog_rows[_i / 2]), &key), KV_OK);
    damage(g, STORE_DATA, &key);
    ask(CLIENT, "ACCESSEDIT add other -");
    ask(CLIENT, "KSNODE 2 cordoned");
    ask(CLIENT, "KSNODE 2 up");
    RUN_UNTIL((g = worker_group(cluster_worker(cluster, node), KV_PARTITION_SYSTEM)) != NULL && g->replica != replica)
    settle();
    ask_text(node, "ACCESSEDIT remove other", 0);
    ask_text(node, "SET a 1", 0);
    finish_with_same_rows();
}
END_TEST

/* With a valid checksum, so that only a comparison finds it. */
static void scrub_often(void *context, struct config *c)
{
    keep_placement(context, c);
    c->storage_scrub = KV_SECONDS(2);
}

static void expect_scrub_to_end_changed_replica(uint32_t node)
{
    struct kv_key key;
    ask_text(CLIENT, "SET a 2", 0);
    settle();
    struct group *g = replica_of(node, "a");
    raft_id replica = g->replica;
    ck_assert_int_eq(kv_key_encode(&g->rule, kv_str("a"), &key), KV_OK);
    struct store_iterator rows;
    struct store_row row;
    struct value v;
    store_iterator_open(&rows, g->w->store, STORE_DATA, (struct kv_range){.from = kv_key_slice(&key)}, STORE_ASCENDING);
    ck_assert_int_eq(store_iterator_next(&rows, &row), KV_OK);
    ck_assert_int_eq(value_read(row.key, row.value, &v), KV_OK);
    flip_last_bit(v.payload);
    value_header_write(row.key, &v, (uint8_t *)(uintptr_t)row.value.data);
    store_iterator_close(&rows);
    RUN_UNTIL(has_ended(node, replica))
    settle();
    ck_assert_str_eq(ask_text(CLIENT, "GET a", 0), "$1\r\n2\r\n");
    finish_with_same_rows();
}

START_TEST(the_scrub_ends_a_replica_that_differs)
{
    start((struct cluster_options){.nodes = 3, .tune = scrub_often});
    lead_at(LEADER, "a");
    expect_scrub_to_end_changed_replica((uint32_t)_i);
}
END_TEST

START_TEST(the_scrub_does_not_wait_for_a_node_that_was_down)
{
    start((struct cluster_options){.nodes = 3, .tune = scrub_often});
    lead_at(LEADER, "a");
    cluster_crash(cluster, FOLLOWER, SIM_KILL);
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(5));
    ck_assert(cluster_start(cluster, FOLLOWER));
    settle();
    expect_scrub_to_end_changed_replica(FOLLOWER);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("damaged_rows");
    TCase *c = tcase_create("damaged_rows");
    tcase_add_loop_test(c, a_damaged_row_ends_only_its_replica, 0, sizeof scenarios / sizeof scenarios[0]);
    tcase_add_loop_test(c, a_damaged_catalog_row_ends_only_its_replica, 0,
                        2 * (sizeof catalog_rows / sizeof catalog_rows[0]));
    tcase_add_loop_test(c, the_scrub_ends_a_replica_that_differs, LEADER, FOLLOWER + 1);
    tcase_add_test(c, the_scrub_does_not_wait_for_a_node_that_was_down);
    tcase_set_timeout(c, 60);
    share_start(c, partitioned_options);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
