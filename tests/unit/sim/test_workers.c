#include "server/cluster/map.h"
#include "server/cluster/seats.h"
#include "server/control/seats_plan.h"
#include "server/net/peer_impl.h"
#include "server/net/siblings.h"
#include "server/request/request.h"
#include "server/reshape/birth.h"
#include "server/worker/loop.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/sim/workers.h"

/* Nodes of several workers, without faults: where replicas are, what moves them, what a full way does, and which
 * directories are refused. */

static void begin(uint32_t nodes, uint32_t workers)
{
    begin_tuned(nodes, workers, NULL);
}

/* The worker that has the only replica of the partition on that node; UINT32_MAX: none, or two. */
static uint32_t place(uint32_t node, uint32_t partition)
{
    uint32_t at = UINT32_MAX;
    for (uint32_t k = 0; k < workers_of(cluster); k++) {
        if (worker_group(worker_of(node, k), partition) == NULL) continue;
        if (at != UINT32_MAX) return UINT32_MAX;
        at = k;
    }
    return at;
}

START_TEST(partitions_are_spread_from_the_start)
{
    begin(3, 3);
    for (uint32_t node = 1; node <= 3; node++) {
        uint32_t count[3] = {0}, leads[3] = {0};
        ck_assert_uint_eq(place(node, KV_PARTITION_SYSTEM), 0);
        for (uint32_t p = 0; p <= KV_PARTITIONS_DEFAULT; p++) {
            uint32_t at = place(node, p);
            ck_assert_uint_lt(at, 3);
            count[at]++;
            leads[at] += group_leads(worker_group(node_of(cluster, node)->desks[at].worker, p));
        }
        for (uint32_t k = 0; k < 3; k++) ck_assert(count[k] == 3 && leads[k] == 1);
        for (uint32_t k = 1; k < 3; k++) { /* and worker 0 knows */
            const struct seat_counts *told = seats_counts(cluster_worker(cluster, node), k);
            ck_assert(told->replicas == 3 && told->leads == 1 && told->led_by == 3);
        }
    }
    end();
}
END_TEST

static void move(uint32_t partition, uint32_t from, uint32_t to)
{
    char text[3][16];
    const uint32_t numbers[3] = {partition, from, to};
    for (uint32_t i = 0; i < 3; i++) snprintf(text[i], sizeof text[i], "%u", numbers[i]);
    ask(1, KV_OP_KVMOVE, text[0], text[1], text[2]);
    run(4000);
    ck_assert_msg(last == KV_OK, "partition %u from node %u to %u: %s", partition, from, to, said);
}

/* Moved on its own node: copied to the other worker, then swapped; its leader is asked wherever it is. */
START_TEST(a_replica_moves_to_the_other_worker)
{
    begin(3, 2);
    for (uint32_t node = 1; node <= 3; node++) {
        move(1, node, node);
        ck_assert_uint_eq(place(node, 1), 0);
    }
    ask(2, KV_OP_SET, "a", "1", NULL);
    run(1000);
    ck_assert_int_eq(last, KV_OK);
    end();
}
END_TEST

START_TEST(a_move_by_hand_right_after_one_for_balance_holds)
{
    uint32_t before[KV_PARTITIONS_DEFAULT + 1], balanced = 0;
    char text[16];
    begin(3, 2);
    for (uint32_t p = 1; p <= KV_PARTITIONS_DEFAULT; p++) before[p] = place(1, p);
    ask(1, KV_OP_KVMOVE, "1", "1", "1");
    for (uint32_t ms = 0; balanced == 0; ms++) {
        ck_assert_uint_lt(ms, 30000);
        run(1);
        for (uint32_t p = 2; p <= KV_PARTITIONS_DEFAULT; p++)
            if (place(1, p) == 1 - before[p]) balanced = p;
    }
    snprintf(text, sizeof text, "%u", balanced);
    ask(1, KV_OP_KVMOVE, text, "1", "1");
    run(4000);
    ck_assert_int_eq(last, KV_OK);
    ck_assert_uint_eq(place(1, balanced), before[balanced]);
    end();
}
END_TEST

static void set_some(uint32_t count) /* in all partitions */
{
    for (uint32_t i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%u", i);
        ask(1, KV_OP_SET, key, "1", NULL);
    }
}

START_TEST(the_only_replica_moves_too)
{
    enum { SOME = 20 };
    begin(1, 2);
    set_some(SOME);
    run(500);
    uint64_t rows = worker_group(cluster_worker(cluster, 1), 2)->applied;
    ask(1, KV_OP_KVMOVE, "2", "1", "1");
    for (uint32_t i = 0; i < 5000 && (i < 10 || place(1, 2) != 1); i++) run(1);
    ck_assert_int_eq(last, KV_OK);
    ck_assert_uint_eq(place(1, 2), 1);
    answers = 0;
    set_some(SOME); /* at once: it is known where it went */
    run(200);
    ck_assert_uint_eq(answers, SOME);
    const struct group *g = worker_group(node_of(cluster, 1)->desks[1].worker, 2);
    ck_assert(group_leads(g) && g->applied > rows && g->descriptor.replica_count == 1);
    struct worker *w = cluster_worker(cluster, 1);
    ck_assert_uint_eq(map_leader(map_get(w, 2)), 1); /* worker 0 has none of it any more, and knows who leads */
    end();
}
END_TEST

/* A successor whose place was chosen when nothing was there, before the replica that it succeeds was born on that worker. */
START_TEST(a_place_that_is_taken_by_then_costs_an_id)
{
    begin(3, 2);
    struct worker *w = cluster_worker(cluster, 1);
    ck_assert_uint_eq(place(1, 2), 0);
    raft_id next = worker_group(w, 2)->descriptor.replica_next;
    seats_placed_here(w, 2, next);
    ask(1, KV_OP_KVMOVE, "2", "1", "1");
    run(5000);
    ck_assert_int_eq(last, KV_OK);
    ck_assert_uint_eq(place(1, 2), 1);
    ck_assert_uint_eq(worker_group(node_of(cluster, 1)->desks[1].worker, 2)->replica, next + 1);
    end();
}
END_TEST

/* Who was added later is not waited for as if it were still to be born. */
START_TEST(what_was_just_split_off_moves_at_once)
{
    enum { SLOT = 100 };
    begin(3, 2);
    uint32_t parent = map_slot(cluster_worker(cluster, 1), SLOT)->id, child = parent;
    cluster_divide(cluster, 1, SLOT);
    for (uint32_t i = 0; i < 1000 && child == parent; i++) {
        run(1);
        const struct partition *p = map_slot(cluster_worker(cluster, 1), SLOT); /* NULL: worker 0 has yet to be told of it */
        if (p != NULL) child = p->id;
    }
    ck_assert_uint_ne(child, parent);
    run(200);
    uint32_t at = place(1, child);
    char text[16];
    snprintf(text, sizeof text, "%u", child);
    ask(1, KV_OP_KVMOVE, text, "1", "1");
    run(2000);
    ck_assert_int_eq(last, KV_OK);
    ck_assert_uint_eq(place(1, child), 1 - at);
    end();
}
END_TEST

START_TEST(a_node_of_one_worker_has_nowhere_to_move_to)
{
    begin(3, 1);
    ask(1, KV_OP_KVMOVE, "2", "1", "1");
    run(1000);
    ck_assert_int_eq(last, KV_CONDITION);
    ck_assert_ptr_nonnull(strstr(said, "one worker"));
    end();
}
END_TEST

/* Of partitions 1 and 2, neighbours on workers 1 and 0 of each node. */
static void merge(void)
{
    struct kv_key edge;
    kv_key_slot_start(KV_KEYSPACE_DEFAULT, KV_SLOTS / KV_PARTITIONS_DEFAULT, &edge);
    struct kv_slice arg = kv_key_slice(&edge);
    struct request *r = request_make(cluster_worker(cluster, 1));
    ck_assert_ptr_nonnull(r);
    r->done = answered;
    r->body = (struct kv_request){.op = KV_OP_KVMERGE, .args = &arg, .arg_count = 1, .keyspace = KV_KEYSPACE_DEFAULT, .deadline_ms = 10000};
    request_start(r);
}

START_TEST(sides_of_a_merge_come_together_first)
{
    begin(3, 2);
    for (int tries = 0; tries < 5 && (answers == 0 || last != KV_OK); tries++) {
        merge();
        run(8000);
    }
    ck_assert_msg(last == KV_OK, "%s", said);
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert_uint_eq(place(node, 1), 1);
        ck_assert_uint_eq(place(node, 2), UINT32_MAX);
    }
    end();
}
END_TEST

/* The node is still linked when the merge begins. A job takes KV_CONDITION for a refusal, and would not ask again. */
START_TEST(a_merge_that_meets_a_silent_node_is_unavailable)
{
    begin(3, 2);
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
    begin(3, 2);
    const struct group *g = worker_group(cluster_worker(cluster, 1), 2);
    ask(1, KV_OP_KVMOVE, "2", "2", "2");
    for (uint32_t i = 0; i < 5000 && !descriptor_is_changing(&g->descriptor); i++) run(1);
    ck_assert(descriptor_is_changing(&g->descriptor));
    answers = 0;
    merge();
    ck_assert_uint_eq(answers, 1);
    ck_assert_int_eq(last, KV_CONDITION);
    ck_assert_msg(strstr(said, "being changed; try again") != NULL, "%s", said);
    run(5000);
    end();
}
END_TEST

/* What one worker has for another piles up while that does not run; then requests are refused, unapplied. */
START_TEST(a_full_way_refuses)
{
    enum { VALUE_BYTES = 1 << 20,
           TRIES = 70 };
    begin(1, 2);
    struct worker *w = cluster_worker(cluster, 1);
    char *value = calloc(1, VALUE_BYTES + 1);
    memset(value, 'x', VALUE_BYTES);
    uint32_t refused = 0;
    char key[16] = "";
    for (int i = 0; key[0] == '\0' || map_slot(w, kv_slot(kv_str(key)))->id % 2 == 0; i++) snprintf(key, sizeof key, "k%d", i);
    for (int i = 0; i < TRIES; i++) { /* no event in between: the other worker does not get to run */
        last = KV_OK;
        ask(1, KV_OP_SET, key, value, NULL);
        refused += last == KV_BUSY;
    }
    ck_assert_uint_gt(refused, 0);
    ck_assert_uint_lt(refused, TRIES);
    run(10000);
    ask(1, KV_OP_SET, key, "1", NULL);
    run(1000);
    ck_assert_int_eq(last, KV_OK);
    ck_assert_uint_eq(w->routing->open.count, 0);
    free(value);
    end();
}
END_TEST

START_TEST(a_directory_is_of_so_many_workers)
{
    begin(3, 2);
    cluster_crash(cluster, 2, SIM_KILL);
    /* One part of it is another one. */
    struct desk *d = &cluster->nodes[1].desks[1];
    disk_sim_destroy(d->disk);
    d->checkpoint->ops->destroy(d->checkpoint);
    d->checkpoint = checkpoint_mem_create();
    d->disk = disk_sim_create(&(struct disk_sim_options){.sim = sim, .host = d->host, .seed = 5, .sync_min_ns = KV_MS(1), .sync_max_ns = KV_MS(1)});
    ck_assert(!cluster_start(cluster, 2));
    ck_assert_ptr_nonnull(strstr(cluster_why(cluster, 2), "worker-1 is not the directory that belongs there"));
    /* Another number of them. */
    cluster->o.workers = 1;
    ck_assert(!cluster_start(cluster, 2));
    ck_assert_ptr_nonnull(strstr(cluster_why(cluster, 2), "holds the data of 2 workers, not of 1"));
    cluster->o.workers = 2;
    cluster_destroy(cluster);
    sim_destroy(sim);
}
END_TEST

/* Worker 0 may be offered a replica that another worker founds, before that has told it. One node has no replica twice. */
START_TEST(what_is_founded_beside_is_not_born_here)
{
    begin_tuned(3, 2, NULL);
    struct worker *face = worker_of(1, 0), *beside = worker_of(1, 1);
    uint32_t cursor = 0, tried = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&beside->groups, &cursor, &id, &v)) {
        const struct group *g = v;
        struct partition *p = map_get(face, (uint32_t)id);
        struct seats *told = p->seats;
        struct kv_buf descriptor = {0};
        descriptor_encode(&g->descriptor, &descriptor);
        p->seats = NULL; /* as before it was told */
        birth_receive(face, kv_buf_slice(&descriptor), g->replica, false);
        run(5);
        ck_assert_ptr_null(worker_group(face, (uint32_t)id));
        struct seats *now = p->seats;
        p->seats = told;
        if (now != NULL) {
            seats_free(p);
            p->seats = now;
        }
        kv_buf_free(&descriptor);
        tried++;
    }
    ck_assert_uint_gt(tried, 0);
    end();
}
END_TEST

/* Its worker may still have to apply the merge that ends it, and the split that cuts its keys off again. */
START_TEST(the_right_side_of_a_merge_keeps_its_keys_for_what_is_split_off_later)
{
    begin(3, 3);
    struct worker *face = worker_of(1, 0);
    for (uint32_t partition = 2; partition <= KV_PARTITIONS_DEFAULT; partition++) {
        uint32_t at = place(1, partition);
        if (at == 0) continue;
        const struct group *right = worker_group(worker_of(1, at), partition);
        struct descriptor later = right->descriptor;
        struct kv_buf bytes = {0};
        later.id += 100;
        later.range_epoch += 2;
        descriptor_encode(&later, &bytes);
        ck_assert(seats_forbid_birth(face, &later, right->replica));
        ck_assert_uint_eq(seats_place(face, later.id, right->replica, kv_buf_slice(&bytes)), at);
        kv_buf_free(&bytes);
    }
    end();
}
END_TEST

static bool is_unborn(uint32_t node, uint32_t worker, uint32_t partition)
{
    struct store_group sg;
    return store_group_get(worker_of(node, worker)->store, partition, &sg) && sg.unborn;
}

static void keep_little_log(void *context, struct config *c)
{
    (void)context;
    c->storage_segment = c->storage_segment_max = c->storage_memtable = c->raft_log_keep = 64 << 10;
}

static void outgrow_logs(void)
{
    char key[16], value[4096] = {0};
    memset(value, 'v', sizeof value - 1);
    for (uint32_t i = 0; i < 400; i++) {
        (void)snprintf(key, sizeof key, "k%u", i);
        ask(1, KV_OP_SET, key, value, NULL);
        run(20);
        ck_assert_int_eq(last, KV_OK);
    }
}

/* Node 3 dies before it has checkpointed two splits on each sibling. The parents come back damaged. */
START_TEST(replicas_that_stay_unborn_keep_no_snapshot_from_other_workers)
{
    enum { SPLITS = 4 };
    uint32_t parents[SPLITS], children[SPLITS];
    uint16_t slots[3] = {100, 100, 100}; /* by worker: in the next partition to try */
    begin_tuned(3, 3, keep_little_log);
    for (uint32_t i = 0; i < SPLITS; i++) {
        uint32_t k = 1 + i % 2;
        while (place(3, map_slot(cluster_worker(cluster, 1), slots[k])->id) != k) slots[k] += 2048;
        disk_sim_hang(node_of(cluster, 3)->desks[k].disk, false, true);
        parents[i] = map_slot(cluster_worker(cluster, 1), slots[k])->id;
        cluster_divide(cluster, 1, slots[k]);
        run(100);
        children[i] = map_slot(cluster_worker(cluster, 1), slots[k])->id;
        slots[k] += 2048;
    }
    for (uint32_t node = 3; node > 0; node--) cluster_crash(cluster, node, SIM_KILL);
    ck_assert(cluster_start(cluster, 1) && cluster_start(cluster, 2));
    run(3000);
    outgrow_logs();
    for (uint32_t k = 1; k < 3; k++) disk_sim_hang(node_of(cluster, 3)->desks[k].disk, false, false);
    ck_assert(cluster_start(cluster, 3));
    for (uint32_t i = 0; i < SPLITS; i++)
        group_corrupt(worker_group(worker_of(3, 1 + i % 2), parents[i]), "a test says so", 1);
    run(3000);
    for (uint32_t i = 0; i < SPLITS; i++) ck_assert(is_unborn(3, 1 + i % 2, children[i]));
    run(30000);
    for (uint32_t i = 0; i < SPLITS; i++) ck_assert_uint_ne(place(3, children[i]), UINT32_MAX);
    end();
}
END_TEST

/* A first start died when worker 0 had its directory and worker 1 had none. At the next one the others offer the node its replicas at once. */
START_TEST(half_a_first_start_makes_nothing_twice)
{
    prepare(3, 2, NULL);
    ck_assert(cluster_start(cluster, 1) && cluster_start(cluster, 2));
    run(1000);
    const struct desk *first = &node_of(cluster, 3)->desks[0];
    struct store_options o = {.disk = disk_sim_disk(first->disk), .checkpoint = first->checkpoint, .is_original = true};
    struct store *store;
    ck_assert_int_eq(store_open(&o, 77, 3, &store), KV_OK);
    store_close(store);

    ck_assert(cluster_start(cluster, 3));
    for (uint32_t p = 0; p <= KV_PARTITIONS_DEFAULT; p++) {
        struct kv_buf descriptor = {0};
        descriptor_encode(&worker_group(worker_of(1, place(1, p)), p)->descriptor, &descriptor);
        birth_receive(worker_of(3, 0), kv_buf_slice(&descriptor), 3, false);
        kv_buf_free(&descriptor);
    }
    run(30000);
    for (uint32_t p = 0; p <= KV_PARTITIONS_DEFAULT; p++) ck_assert_uint_ne(place(3, p), UINT32_MAX);
    end();
}
END_TEST

/* Who leads already looks for replicas that are still being made: "lost" would have them replaced. */
START_TEST(what_is_being_made_is_not_lost)
{
    for (uint32_t workers = 1; workers <= 2; workers++) {
        sim = sim_create(&(struct sim_options){
            .seed = 17, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = KV_MS(1), .delay_max_ns = KV_MS(2)}});
        cluster = cluster_create(&(struct cluster_options){
            .sim = sim, .nodes = 3, .workers = workers, .seed = 17, .sync_min_ns = KV_SECONDS(5), .sync_max_ns = KV_SECONDS(5)});
        for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
        run(1000);
        struct worker *face = worker_of(3, 0);
        const struct peer *first = peer_find(face->peers, 1);
        ck_assert(first != NULL && first->state == LINK_UP);
        for (uint32_t partition = 0; partition <= KV_PARTITIONS_DEFAULT; partition++) {
            struct kv_buf parts = {0}, reply = {0};
            size_t before = first->batch.size;
            ck_assert_ptr_null(worker_group(face, partition));
            peer_put_raft(&parts, partition, &(struct raft_msg){.type = RAFT_HEARTBEAT, .from = 1, .to = 3, .term = 1}, NULL, 0);
            ck_assert_int_eq(peer_receive(face->peers, 1, kv_buf_slice(&parts), &reply), KV_OK);
            ck_assert_uint_eq(first->batch.size, before);
            kv_buf_free(&parts);
            kv_buf_free(&reply);
        }
        cluster_destroy(cluster);
        sim_destroy(sim);
    }
}
END_TEST

/* A sibling is asked for a replica that it had once, and says so, whoever founded the partition. */
START_TEST(what_has_left_is_lost)
{
    begin_tuned(3, 2, NULL);
    struct worker *face = worker_of(1, 0), *beside = worker_of(1, 1);
    uint32_t partition = 1;
    while (worker_group(face, partition) == NULL) ck_assert_uint_lt(++partition, KV_PARTITIONS_DEFAULT + 1);
    struct kv_buf parts = {0};
    peer_put_raft(&parts, partition, &(struct raft_msg){.type = RAFT_HEARTBEAT, .from = 2, .to = 77, .term = 1}, NULL, 0);
    size_t before = siblings_batch(beside, 0, 2)->size;
    ck_assert_int_eq(peer_receive(beside->peers, 2, kv_buf_slice(&parts), NULL), KV_OK);
    ck_assert_uint_gt(siblings_batch(beside, 0, 2)->size, before);
    kv_buf_free(&parts);
    cluster_destroy(cluster);
    sim_destroy(sim);
}
END_TEST

/* A partition that worker 1 of a node founded, and whose latest replica there was on worker 0: that answers for it by then. */
START_TEST(what_was_founded_beside_may_come_back)
{
    begin(4, 2);
    uint32_t partition = 0, node, other;
    do { /* its first node is followed by two others that have it */
        ck_assert_uint_lt(partition++, KV_PARTITIONS_DEFAULT);
        node = partition % 4 + 1;
        other = (partition + 3) % 4 + 1;
    } while (place(node, partition) != 1);
    move(partition, node, node);
    ck_assert_uint_eq(place(node, partition), 0);
    move(partition, node, other);
    ck_assert_uint_eq(place(node, partition), UINT32_MAX);
    move(partition, other, node);
    ck_assert_uint_ne(place(node, partition), UINT32_MAX);
    end();
}
END_TEST

/* A refusal that was long under way names a former leader. */
START_TEST(a_stale_leader_hint_hides_no_replica_on_a_sibling)
{
    char key[16];
    begin(3, 2);
    for (uint32_t hint = 1; hint <= 3; hint++) {
        for (uint32_t node = 1; node <= 3; node++)
            for (uint32_t p = 1; p <= KV_PARTITIONS_DEFAULT; p++) map_learn_leader(worker_of(node, 0), p, hint);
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

START_TEST(a_node_that_lost_its_replica_does_not_take_itself_for_the_leader)
{
    begin(4, 2);
    uint32_t partition = 1;
    while (place(1, partition) != 1) ck_assert_uint_lt(partition++, KV_PARTITIONS_DEFAULT);
    uint32_t to = 2;
    while (place(to, partition) != UINT32_MAX) to++;
    move(partition, 1, to);
    ck_assert_uint_eq(place(1, partition), UINT32_MAX);
    map_learn_leader(worker_of(1, 0), partition, 1);
    uint32_t before = answers;
    ask(1, KV_OP_DBSIZE, NULL, NULL, NULL);
    run(500);
    ck_assert(answers == before + 1 && last == KV_OK);
    end();
}
END_TEST

/* As when a snapshot ends with no entry left to apply, and the group rests before the next heartbeat. */
START_TEST(worker_0_hears_of_a_change_to_a_group_that_rests)
{
    begin(3, 2);
    uint32_t partition = 1;
    while (place(1, partition) != 1 || group_leads(worker_group(worker_of(1, 1), partition)))
        ck_assert_uint_lt(partition++, KV_PARTITIONS_DEFAULT);
    struct group *g = worker_group(worker_of(1, 1), partition);
    const struct worker *face = worker_of(1, 0);
    for (uint32_t round = 0; round < 10; round++) { /* at different times between heartbeats */
        g->installing = true;
        group_touch(g);
        run(510);
        ck_assert_uint_eq(seats_server(face, map_get(face, partition)), 0);
        g->installing = false;
        group_touch(g);
        run(500);
        ck_assert(!g->is_active);
        ck_assert_uint_ne(seats_server(face, map_get(face, partition)), 0);
    }
    end();
}
END_TEST

UNIT_MAIN("workers", worker_0_hears_of_a_change_to_a_group_that_rests,
          a_stale_leader_hint_hides_no_replica_on_a_sibling,
          a_node_that_lost_its_replica_does_not_take_itself_for_the_leader, what_was_founded_beside_may_come_back,
          what_has_left_is_lost, what_is_being_made_is_not_lost, what_is_founded_beside_is_not_born_here,
          the_right_side_of_a_merge_keeps_its_keys_for_what_is_split_off_later, partitions_are_spread_from_the_start,
          a_replica_moves_to_the_other_worker, a_move_by_hand_right_after_one_for_balance_holds,
          the_only_replica_moves_too, a_place_that_is_taken_by_then_costs_an_id, what_was_just_split_off_moves_at_once,
          a_node_of_one_worker_has_nowhere_to_move_to, sides_of_a_merge_come_together_first,
          half_a_first_start_makes_nothing_twice, a_merge_that_meets_a_silent_node_is_unavailable,
          a_merge_says_that_a_replica_is_on_its_way, a_full_way_refuses, a_directory_is_of_so_many_workers,
          replicas_that_stay_unborn_keep_no_snapshot_from_other_workers)
