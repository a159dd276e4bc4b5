/* The requests of a connection keep their order, and succeed, whatever their partitions do. */
#include "server/cluster/net/peer.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/sim/transactions.h"

enum { NODES = 5, KEYS = 3 };
static const char *const keys[KEYS] = {"a", "j", "t"};

/* A client that increments a key of its own without waiting for replies. */
static struct stream {
    char key[8];
    uint64_t sent, answered;
} streams[NODES][KEYS];
static uint32_t only_writer; /* 0: all nodes write */

static void check_count(struct request *r, const struct kv_reply *reply)
{
    struct stream *s = r->owner;
    s->answered++;
    ck_assert_msg(reply->err == KV_OK, "%s: %s", s->key, kv_err_name(reply->err));
    uint64_t count = strtoull((const char *)reply->value.data + 1, NULL, 10);
    ck_assert_msg(count == r->owner_id, "write %d of %s ran as number %d", (int)r->owner_id, s->key, (int)count);
}

static void increment_all(void)
{
    for (uint32_t i = 0; i < NODES * KEYS; i++) {
        struct stream *s = &streams[i / KEYS][i % KEYS];
        if (only_writer != 0 && only_writer != 1 + i / KEYS) continue;
        struct kv_slice key = kv_str(s->key);
        struct request *r = request_make(cluster_worker(cluster, 1 + i / KEYS));
        worker_clock_forget(r->w);
        r->body = (struct kv_request){.op = KV_OP_INCR, .args = &key, .arg_count = 1, .keyspace = defaults.keyspace};
        r->done = check_count;
        r->owner = s;
        r->owner_id = ++s->sent;
        start_on_connection(r, 1 + i % KEYS);
    }
}

static void write_for(uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++, run_for(KV_MS(1))) increment_all();
}

/* A merge is refused while a side is still being born. */
static void reshape_under_writes(enum kv_op op, const char *key)
{
    for (int tries = 0; tries == 0 || last.err != KV_OK; tries++) {
        ck_assert_msg(tries < 20, "%s", (const char *)last.text.data);
        send_reshape(1, op, key, &last);
        for (int ms = 0; !last.done; ms++, write_for(1)) ck_assert_int_lt(ms, 10000);
        write_for(last.err == KV_OK ? 10 : 100);
    }
}

/* Two of the nodes hold no replica. */
static void start_writing(void)
{
    start((struct cluster_options){.nodes = NODES, .replicas = 3, .tune = keep_placement});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("t"), .partitions = 1, .replicas = 3});
    for (uint32_t i = 0; i < NODES * KEYS; i++) {
        struct stream *s = &streams[i / KEYS][i % KEYS];
        *s = (struct stream){0};
        (void)snprintf(s->key, sizeof s->key, "%s%u", keys[i % KEYS], i / KEYS);
    }
    write_for(20);
}

static void finish_writing(void)
{
    for (uint32_t i = 0; i < NODES * KEYS; i++)
        RUN_UNTIL(streams[i / KEYS][i % KEYS].answered == streams[i / KEYS][i % KEYS].sent)
    only_writer = 0;
    finish();
}

START_TEST(through_splits_and_merges)
{
    start_writing();
    for (int round = 0; round < 3; round++) {
        reshape_under_writes(KV_OP_KVSPLIT, "h");
        reshape_under_writes(KV_OP_KVSPLIT, "p");
        write_for(100);
        reshape_under_writes(KV_OP_KVMERGE, round % 2 == 0 ? "h" : "p");
        reshape_under_writes(KV_OP_KVMERGE, round % 2 == 0 ? "p" : "h");
    }
    finish_writing();
}
END_TEST

START_TEST(beside_a_large_command)
{
    server_limits.command_write_bytes = 512;
    server_limits.bulk_chunk_bytes = 800;
    start_writing();
    for (int i = 0; i < 10; i++) ask(1, "RPUSH source an-element-of-a-list-that-is-copied-in-chunks");
    for (uint32_t node = 1; node <= NODES; node++) {
        write_for(10);
        send_args(node, KV_OP_COPY, (struct kv_slice[]){kv_str("source"), kv_str("copy"), kv_str("REPLACE")}, 3, &last);
        for (int ms = 0; !last.done; ms++, write_for(1)) ck_assert_int_lt(ms, 10000);
        ck_assert_int_eq(last.err, KV_OK);
    }
    finish_writing();
    server_limits = server_limits_default;
}
END_TEST

/* Hands the partitions of the keyspace to NODE. */
static void transfer_all(uint32_t node)
{
    for (uint32_t from = 1; from <= 3; from++) {
        struct worker *w = cluster_worker(cluster, from);
        for (uint32_t at = 0; w != NULL && at < w->map->range_count; at++) {
            struct group *g = worker_group(w, w->map->ranges[at]->id);
            if (g == NULL || g->descriptor.keyspace != defaults.keyspace || !group_leads(g)) continue;
            for (uint32_t k = 0; k < g->descriptor.replica_count; k++)
                if (g->descriptor.replicas[k].node == node && w->node_id != node)
                    raft_transfer(g->raft, g->descriptor.replicas[k].id, env_now_ns(w->env));
            group_touch(g);
        }
    }
}

/* A node takes over while its writes are still on their way to the leader before last. */
START_TEST(through_changes_of_leader)
{
    start_writing();
    reshape_under_writes(KV_OP_KVSPLIT, "h");
    sim_link_delay(sim, cluster_host(cluster, 1), cluster_host(cluster, 2), KV_MS(60));
    sim_link_delay(sim, cluster_host(cluster, 2), cluster_host(cluster, 1), KV_MS(60));
    for (uint32_t round = 0; round < 4; round++) {
        transfer_all(3);
        write_for(20);
        transfer_all(1 + round % 2);
        write_for(300);
    }
    finish_writing();
}
END_TEST

static uint32_t partition_at(uint32_t node, const char *key)
{
    struct worker *w = cluster_worker(cluster, node);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return p->id;
}

static bool is_led(uint32_t partition)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        const struct group *g = worker_group(cluster_worker(cluster, node), partition);
        if (g != NULL && group_has_caught_up(g)) return true;
    }
    return false;
}

/* Its followers elect a leader of the new partition, which announces it. */
START_TEST(through_a_split_that_the_leader_applies_last)
{
    struct answer split = {0};
    start_writing();
    uint32_t leader = leader_of("a");
    struct group *g = worker_group(cluster_worker(cluster, leader), partition_at(leader, "a"));
    only_writer = leader;
    run_for(KV_MS(100));
    g->fetching = true;
    send_reshape(leader, KV_OP_KVSPLIT, "h", &split);
    write_for(50);
    RUN_UNTIL(partition_at(leader, "t") != g->id && is_led(partition_at(leader, "t")))
    write_for(200);
    ck_assert(!split.done && group_leads(g));
    g->fetching = false;
    group_touch(g);
    write_for(100);
    ck_assert(split.done && split.err == KV_OK);
    kv_buf_free(&split.text);
    finish_writing();
}
END_TEST

/* Its followers commit the split and the writes behind it. It learns only later that those had no effect. */
START_TEST(through_a_split_that_a_former_leader_applies_late)
{
    struct answer split = {0};
    start_writing();
    uint32_t leader = leader_of("a");
    struct group *g = worker_group(cluster_worker(cluster, leader), partition_at(leader, "a"));
    only_writer = leader;
    run_for(KV_MS(100));
    g->fetching = true; /* it applies nothing, as if it waited for its disk */
    send_reshape(leader, KV_OP_KVSPLIT, "h", &split);
    write_for(50);
    transfer_all(1 + leader % 3);
    write_for(100);
    ck_assert_uint_eq(leader_of("a"), 1 + leader % 3);
    ck_assert(!split.done);
    g->fetching = false;
    write_for(100);
    ck_assert(split.done && split.err == KV_OK);
    kv_buf_free(&split.text);
    finish_writing();
}
END_TEST

enum { SPREAD_KEYS = 32 }; /* some for each node */

static void send_to_each_key(enum kv_op op, struct answer answers[SPREAD_KEYS])
{
    for (uint32_t i = 0; i < SPREAD_KEYS; i++) {
        char key[8];
        (void)snprintf(key, sizeof key, "k%u", i);
        connection_number = 1 + i;
        if (leader_of(key) != 1) send_args(1, op, (struct kv_slice[]){kv_str(key)}, 1, &answers[i]);
        else answers[i] = (struct answer){.done = true, .err = KV_CLOSED};
    }
    connection_number = 0;
}

static uint32_t count_answers(struct answer answers[SPREAD_KEYS], enum kv_err err)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < SPREAD_KEYS; i++) {
        wait_for(&answers[i]);
        count += answers[i].err == err;
        kv_buf_free(&answers[i].text);
    }
    return count;
}

static void set_disks_full(bool is_full)
{
    for (uint32_t node = 2; node <= 3; node++) {
        struct disk_mem *disk = disk_sim_mem(cluster_disk(cluster, node));
        disk_mem_capacity_set(disk, disk_mem_bytes(disk) + (is_full ? 1U << 20 : 1U << 30));
    }
    RUN_UNTIL(peer_is_full(cluster_worker(cluster, 2)->peers, 3) == is_full &&
              peer_is_full(cluster_worker(cluster, 3)->peers, 2) == is_full)
    run_ms(300);
}

static void set_queues_full(bool is_full, uint32_t except)
{
    static struct config limited[2];
    static const struct config *usual[2];
    for (uint32_t i = 0; i < 2; i++) {
        struct worker *w = cluster_worker(cluster, (except + i) % 3 + 1);
        if (is_full) usual[i] = w->config;
        limited[i] = *usual[i];
        limited[i].queue_max = 0;
        w->config = is_full ? &limited[i] : usual[i];
    }
}

/* Node 1 sends INCR and then DEL for each key. Each INCR fails, and the replies are lost with the link. */
static void check_lost_failures(bool fills_disks, uint32_t gap_ms)
{
    struct answer increments[SPREAD_KEYS] = {0}, deletes[SPREAD_KEYS] = {0};
    start((struct cluster_options){.nodes = 3});
    run_for(KV_SECONDS(10));
    defaults.deadline_ms = 30000;
    if (fills_disks) set_disks_full(true);
    else set_queues_full(true, 1);
    send_to_each_key(KV_OP_INCR, increments);
    ck_assert_uint_gt(count_answers(increments, fills_disks ? KV_NO_SPACE : KV_BUSY), SPREAD_KEYS / 4);

    struct sim_host *sender = cluster_host(cluster, 1);
    for (uint32_t node = 2; node <= 3; node++) sim_link_block(sim, cluster_host(cluster, node), sender);
    send_to_each_key(KV_OP_INCR, increments);
    if (gap_ms > 0) run_ms(gap_ms);
    if (!fills_disks) set_queues_full(false, 1);
    send_to_each_key(KV_OP_DEL, deletes);
    run_ms(50);
    if (fills_disks) set_disks_full(false);
    sim_cut_connections(sim, sender, NULL);
    for (uint32_t node = 2; node <= 3; node++) sim_link_open(sim, cluster_host(cluster, node), sender);

    ck_assert_uint_gt(count_answers(increments, KV_OK), SPREAD_KEYS / 4);
    ck_assert_uint_gt(count_answers(deletes, KV_OK), SPREAD_KEYS / 4);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    finish();
}

START_TEST(behind_a_lost_failure_in_the_same_turn)
{
    check_lost_failures(true, 0);
}
END_TEST

START_TEST(behind_a_lost_failure_for_a_full_disk)
{
    check_lost_failures(true, 30);
}
END_TEST

START_TEST(behind_a_lost_failure_for_a_full_queue)
{
    check_lost_failures(false, 30);
}
END_TEST

struct outcome {
    uint32_t tries; /* 0: it is open */
    enum kv_err err;
    enum kv_applied applied;
};

static void keep_outcome(struct request *r, const struct kv_reply *reply)
{
    *(struct outcome *)r->owner = (struct outcome){r->tries, reply->err, reply->applied};
}

static struct request *increment_a(uint32_t node, uint32_t deadline_ms, struct outcome *out)
{
    struct kv_slice key = kv_str("a");
    struct request *r = request_make(cluster_worker(cluster, node));
    worker_clock_forget(r->w);
    r->body = (struct kv_request){.op = KV_OP_INCR, .args = &key, .arg_count = 1, .keyspace = defaults.keyspace};
    r->body.deadline_ms = deadline_ms;
    r->done = keep_outcome;
    r->owner = out;
    *out = (struct outcome){0};
    start_on_connection(r, 1);
    return r;
}

static struct answer locking;

/* Keeps "a" locked for that long. Returns the node that neither leads it nor coordinates. */
static uint32_t start_locked(uint32_t ms)
{
    start_partitioned();
    run_for(KV_SECONDS(5));
    uint32_t coordinator = leader_of("a") % 3 + 1;
    send_locking_first(coordinator, "INCR a;INCR z", &locking);
    RUN_UNTIL(phase_at(coordinator) == TXN_LOCK && lock_rows() > 0)
    sim_host_pause(cluster_host(cluster, coordinator), KV_MS(ms));
    run_ms(20);
    return coordinator % 3 + 1;
}

static void finish_locked(void)
{
    wait_for(&locking);
    kv_buf_free(&locking.text);
    finish();
}

static void keep_count(struct request *r, const struct kv_reply *reply)
{
    ck_assert_int_eq(reply->err, KV_OK);
    *(uint64_t *)r->owner = strtoull((const char *)reply->value.data + 1, NULL, 10);
}

static struct request *count_a(uint32_t node, uint32_t deadline_ms, uint64_t *count)
{
    struct outcome unused;
    struct request *r = increment_a(node, deadline_ms, &unused);
    r->done = keep_count;
    r->owner = count;
    return r;
}

/* The leader's patience ends between the deadlines of a write's second sending and of its first. */
START_TEST(a_resent_write_that_is_told_to_wait_is_not_overtaken)
{
    uint64_t first = 0, second = 0;
    uint32_t sender = start_locked(900);
    struct node_patience *leaders = &cluster_worker(cluster, leader_of("a"))->routing->patience;
    struct request *r = count_a(sender, 500, &first);
    uint64_t deadline_ns = r->deadline_ns;
    r->body.deadline_ms = 0;
    client_command_begin(r)->started_ns = env_now_ns(r->w->env);
    count_a(sender, 10000, &second);
    run_ms(20);
    sim_cut_connections(sim, cluster_host(cluster, sender), NULL);
    RUN_UNTIL(r->deadline_ns > deadline_ns)
    leaders->disturbed_ns = 0;
    RUN_UNTIL(*&first != 0 && second != 0) /* clang warns of a loop over plain variables */
    ck_assert_uint_lt(first, second);
    finish_locked();
}
END_TEST

static void allow_long_values(void *, struct config *c)
{
    c->value_max = 512 << 20;
}

/* The flush holds back the first SET. */
START_TEST(a_long_value_waits_for_its_predecessors)
{
    enum { LONG_BYTES = 9 << 20 };
    struct answer answers[3] = {};
    start((struct cluster_options){.nodes = 3, .tune = allow_long_values});
    ask(1, "SET m old");
    struct kv_slice args[] = {kv_str("m"), kv_slice(calloc(1, LONG_BYTES), LONG_BYTES)};
    connection_number = 1;
    send_line(1, "FLUSHDB", &answers[0]);
    send_line(1, "SET m short", &answers[1]);
    send_args(1, KV_OP_SET, args, 2, &answers[2]);
    free((void *)args[1].data);
    connection_number = 0;
    for (int i = 0; i < 3; i++) ck_assert_str_eq(wait_for(&answers[i]), "+OK\r\n");
    ck_assert_uint_eq(strtoull(ask(1, "STRLEN m") + 1, NULL, 10), LONG_BYTES);
    for (int i = 0; i < 3; i++) kv_buf_free(&answers[i].text);
    finish();
}
END_TEST

static uint32_t reply_count;

static void count_reply(struct request *, const struct kv_reply *)
{
    reply_count++;
}

/* A forwarded transaction leaves its connection's queue when it is abandoned, and may be refused after that. */
START_TEST(a_request_that_has_left_its_queue_can_be_refused)
{
    start((struct cluster_options){.nodes = 3, .tune = keep_placement});
    ask(1, "SET a 0");
    uint32_t leader = leader_of("a"), origin = leader % 3 + 1;
    struct sim_host *from = cluster_host(cluster, origin), *to = cluster_host(cluster, leader);
    struct kv_slice key = kv_str("a");
    struct request *r = NULL;
    sim_link_block(sim, from, to);
    for (int i = 0; i < 2; i++) {
        r = request_make(cluster_worker(cluster, origin));
        worker_clock_forget(r->w);
        r->body = (struct kv_request){.op = KV_OP_INCR, .args = &key, .arg_count = 1, .keyspace = defaults.keyspace};
        r->done = count_reply;
        start_on_connection(r, 1);
    }
    run_for(KV_MS(1));
    ck_assert(r->state == REQUEST_FORWARDED && r->body.predecessor_gap != 0);
    order_leave(r, &(struct kv_reply){0});
    struct kv_buf refusal = {0};
    kv_reply_encode(&(struct kv_reply){.id = r->context, .err = KV_NOT_LEADER, .applied = KV_APPLIED_NO}, &refusal);
    peer_forward_reply(r->w, leader, kv_slice(refusal.data + 1, refusal.size - 1));
    kv_buf_free(&refusal);
    ck_assert_int_eq(r->state, REQUEST_PARKED);
    (void)sim_cut_connections(sim, from, to); /* The leader never gets the sending that it has refused. */
    sim_link_open(sim, from, to);
    RUN_UNTIL(reply_count == 2)
    ck_assert_str_eq(ask(1, "GET a"), "$1\r\n2\r\n");
    finish();
}
END_TEST

START_TEST(a_timeout_behind_a_lock_fails_no_other_key)
{
    struct answer locked[3] = {}, others[3] = {};
    uint32_t sender = start_locked(900);
    connection_number = 1;
    for (int i = 0; i < 3; i++) {
        defaults.deadline_ms = 100;
        send_args(sender, KV_OP_INCR, (struct kv_slice[]){kv_str("a")}, 1, &locked[i]);
        defaults.deadline_ms = 0;
        send_args(sender, KV_OP_INCR, (struct kv_slice[]){kv_str("b")}, 1, &others[i]);
    }
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(atoi(wait_for(&others[i]) + 1), i + 1);
        ck_assert(locked[i].done && locked[i].err != KV_OK);
        kv_buf_free(&locked[i].text);
        kv_buf_free(&others[i].text);
    }
    finish_locked();
}
END_TEST

/* Loses the partition of "j" for good, and returns a node that runs. */
static uint32_t start_with_lost_partition(void)
{
    start((struct cluster_options){.nodes = 3, .tune = keep_placement});
    struct kv_slice splits[] = {kv_str("h"), kv_str("p")};
    struct kv_keyspace k = {.name = kv_str("t"), .partitions = 3, .splits = splits, .split_count = 2, .replicas = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
    uint32_t lost = leader_of("j"), sender = leader_of("a");
    ck_assert(lost != sender && lost != leader_of("t"));
    sim_host_pause(cluster_host(cluster, lost), KV_SECONDS(60));
    run_for(KV_SECONDS(12));
    connection_number = 1;
    return sender;
}

/* The commands before the lost one would share a batch with it. */
START_TEST(a_lost_partition_holds_up_no_earlier_command)
{
    static const char *const names[] = {"a", "t", "b", "u", "c", "v", "j", "d"};
    static const enum kv_op ops[] = {KV_OP_INCR, KV_OP_GET};
    enum { COUNT = sizeof names / sizeof names[0], LOST = COUNT - 2 };
    struct answer answers[COUNT] = {};
    uint32_t sender = start_with_lost_partition();
    for (size_t op = 0; op < 2; op++) {
        uint64_t began_ns = sim_now_ns(sim);
        for (int i = 0; i < COUNT; i++)
            send_args(sender, ops[op], (struct kv_slice[]){kv_str(names[i])}, 1, &answers[i]);
        RUN_UNTIL(answers[LOST - 1].done)
        ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_SECONDS(2));
        RUN_UNTIL(answers[COUNT - 1].done)
        ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_SECONDS(6));
        for (int i = 0; i < COUNT; i++) ck_assert_int_eq(answers[i].err != KV_OK, i == LOST);
    }
    for (int i = 0; i < COUNT; i++) kv_buf_free(&answers[i].text);
    finish();
}
END_TEST

START_TEST(a_timeout_is_not_blamed_on_the_first_key)
{
    struct answer across = {};
    uint32_t sender = start_with_lost_partition();
    send_args(sender, KV_OP_RENAME, (struct kv_slice[]){kv_str("a"), kv_str("j")}, 2, &across);
    ck_assert_str_eq(ask(sender, "INCR b"), ":1\r\n");
    ck_assert(across.done && across.err != KV_OK);
    kv_buf_free(&across.text);
    finish();
}
END_TEST

/* Each write would wait for resp.deadline by itself. */
START_TEST(a_lost_partition_fails_only_its_own_commands_and_all_at_once)
{
    enum { COUNT = 60 };
    static const char *const names[] = {"a", "j", "t"};
    struct answer answers[COUNT] = {};
    uint32_t sender = start_with_lost_partition();
    uint64_t began_ns = sim_now_ns(sim);
    for (int i = 0; i < COUNT; i++) send_args(sender, KV_OP_INCR, (struct kv_slice[]){kv_str(names[i % 3])}, 1, &answers[i]);
    for (int i = 0; i < COUNT; i++) {
        const char *reply = wait_for(&answers[i]);
        if (i % 3 == 1) ck_assert(answers[i].err != KV_OK && answers[i].applied == KV_APPLIED_NO);
        else ck_assert_msg(answers[i].err == KV_OK && atoi(reply + 1) == 1 + i / 3, "command %d: %s", i, reply);
        kv_buf_free(&answers[i].text);
    }
    ck_assert_uint_lt(sim_now_ns(sim) - began_ns, KV_SECONDS(8));
    finish();
}
END_TEST

static uint64_t log_entries(uint32_t node)
{
    uint64_t count = 0;
    struct worker *w = cluster_worker(cluster, node);
    for (uint32_t i = 0; i < w->map->range_count; i++) count += worker_group(w, w->map->ranges[i]->id)->applied;
    return count;
}

START_TEST(a_scattered_pipeline_shares_a_commit)
{
    enum { COUNT = 90 };
    static const char *const names[] = {"a", "j", "t"};
    struct answer answers[COUNT] = {};
    start_partitioned();
    run_for(KV_SECONDS(1));
    uint64_t entries = log_entries(1);
    connection_number = 1;
    for (int i = 0; i < COUNT; i++)
        send_args(1, i % 2 == 0 ? KV_OP_INCR : KV_OP_GET, (struct kv_slice[]){kv_str(names[i / 2 % 3])}, 1, &answers[i]);
    for (int i = 0; i < COUNT; i++) {
        const char *reply = wait_for(&answers[i]);
        ck_assert_int_eq(atoi(i % 2 == 0 ? reply + 1 : strchr(reply, '\n') + 1), 1 + i / 6);
        kv_buf_free(&answers[i].text);
    }
    ck_assert_uint_lt(log_entries(1) - entries, 16);
    finish();
}
END_TEST

static uint32_t open_count, unbatched_count;

static void count_unbatched(struct request *r, const struct kv_reply *reply)
{
    ck_assert_int_eq(reply->err, KV_OK);
    ck_assert_uint_eq(strtoull((const char *)reply->value.data + 1, NULL, 10), 1 + (r->owner_id - 1) / KEYS);
    unbatched_count += !plan_is_pipelined(r->reason);
    open_count--;
}

/* Increments the keys in turn, on one connection. */
static void send_scattered(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++, open_count++) {
        struct kv_slice key = kv_str(keys[connection_queues[1][1].last_id % KEYS]);
        struct request *r = request_make(cluster_worker(cluster, 1));
        worker_clock_forget(r->w);
        r->body = (struct kv_request){.op = KV_OP_INCR, .args = &key, .arg_count = 1, .keyspace = defaults.keyspace};
        r->done = count_unbatched;
        start_on_connection(r, 1);
    }
}

/* Returns how many writes have run outside a batch since the last call. */
static uint32_t wait_for_scattered(void)
{
    RUN_UNTIL(open_count == 0)
    uint32_t count = unbatched_count;
    unbatched_count = 0;
    return count;
}

START_TEST(a_connection_keeps_its_scattered_writes_in_batches)
{
    start_partitioned();
    run_for(KV_SECONDS(1));
    send_scattered(9);
    (void)wait_for_scattered();

    send_scattered(9);
    ck_assert_uint_eq(wait_for_scattered(), 0);

    send_scattered(9);
    run_for(KV_MS(1) / 2);
    ck_assert_uint_eq(open_count, 9);
    send_scattered(2);
    ck_assert_uint_eq(wait_for_scattered(), 0);

    send_scattered(9);
    (void)wait_for_scattered();
    send_scattered(1);
    ck_assert_uint_eq(wait_for_scattered(), 1);
    finish();
}
END_TEST

START_TEST(capped_lists_share_a_commit)
{
    enum { COUNT = 60 };
    static const char *const names[] = {"a", "j", "t"};
    struct answer answers[COUNT] = {};
    start_partitioned();
    run_for(KV_SECONDS(1));
    uint64_t entries = log_entries(1);
    connection_number = 1;
    for (int i = 0; i < COUNT; i++) {
        struct kv_slice args[] = {kv_str(names[i / 2 % 3]), kv_str("0"), kv_str("2")};
        send_args(1, i % 2 == 0 ? KV_OP_LPUSH : KV_OP_LTRIM, args, 3, &answers[i]);
    }
    ck_assert_str_eq(ask(1, "LLEN t"), ":3\r\n");
    ck_assert_uint_lt(log_entries(1) - entries, 16);
    for (int i = 0; i < COUNT; i++) kv_buf_free(&answers[i].text);
    finish();
}
END_TEST

/* Forwards a write to the leader. It follows the request whose id is `gap` lower, unless that is 0. */
static void send_forwarded(struct order_link *link, uint64_t id, uint32_t gap, const char *key, struct answer *a)
{
    struct request *r = request_make(cluster_worker(cluster, leader_of("a")));
    struct kv_slice arg = kv_str(key);
    worker_clock_forget(r->w);
    r->body = (struct kv_request){.id = id, .op = KV_OP_INCR, .args = &arg, .arg_count = 1, .hops = 1};
    r->body.predecessor_gap = gap;
    r->body.keyspace = defaults.keyspace;
    r->body.deadline_ms = 100 * (uint32_t)id;
    r->done = keep_answer;
    r->owner = a;
    r->owner_id = id;
    ck_assert(order_link_append(link, r));
    request_start(r);
}

START_TEST(a_forwarded_run_ends_with_its_first_failure)
{
    struct order_link link = {};
    struct answer answers[4] = {};
    (void)start_locked(900);
    send_forwarded(&link, 1, 0, "a", &answers[0]);
    send_forwarded(&link, 2, 1, "b", &answers[1]);
    RUN_UNTIL(answers[0].done && answers[1].done)
    send_forwarded(&link, 3, 1, "b", &answers[2]);
    send_forwarded(&link, 4, 0, "b", &answers[3]);
    ck_assert_str_eq(wait_for(&answers[3]), ":1\r\n");
    ck_assert(answers[0].err == KV_BUSY && answers[1].err == KV_NOT_LEADER && answers[2].err == KV_NOT_LEADER);
    for (int i = 0; i < 4; i++) kv_buf_free(&answers[i].text);
    order_link_free(&link);
    finish_locked();
}
END_TEST

SHARED_START_MAIN("request order", partitioned_options, through_splits_and_merges, beside_a_large_command,
                  through_changes_of_leader, through_a_split_that_a_former_leader_applies_late,
                  behind_a_lost_failure_in_the_same_turn, behind_a_lost_failure_for_a_full_disk,
                  behind_a_lost_failure_for_a_full_queue, through_a_split_that_the_leader_applies_last,
                  a_resent_write_that_is_told_to_wait_is_not_overtaken,
                  a_request_that_has_left_its_queue_can_be_refused, a_timeout_behind_a_lock_fails_no_other_key,
                  a_lost_partition_fails_only_its_own_commands_and_all_at_once,
                  a_lost_partition_holds_up_no_earlier_command, a_timeout_is_not_blamed_on_the_first_key,
                  capped_lists_share_a_commit, a_scattered_pipeline_shares_a_commit,
                  a_connection_keeps_its_scattered_writes_in_batches, a_forwarded_run_ends_with_its_first_failure,
                  a_long_value_waits_for_its_predecessors)
