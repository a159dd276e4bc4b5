/* Writes that follow each other through one node keep their order, and succeed, whatever their partition does. */
#include "server/cluster/net/peer.h"
#include "server/request/pace.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/sim/transactions.h"

enum { NODES = 5, KEYS = 3 };
static const char *const keys[KEYS] = {"a", "j", "t"};

/* A client that increments a key of its own without waiting for replies. */
static struct stream {
    char key[8];
    uint64_t sent, answered, refused;
    uint64_t latest, highest; /* the latest write that has succeeded, and its count */
} streams[NODES][KEYS];
static uint32_t only_writer; /* it may refuse writes once it leads no more; 0: all nodes write */

static void check_count(struct request *r, const struct kv_reply *reply)
{
    struct stream *s = r->owner;
    s->answered++;
    if (only_writer != 0 && reply->err == KV_NOT_LEADER && reply->applied == KV_APPLIED_NO) {
        s->refused++;
        return;
    }
    ck_assert_msg(reply->err == KV_OK, "%s: %s", s->key, kv_err_name(reply->err));
    uint64_t count = strtoull((const char *)reply->value.data + 1, NULL, 10);
    bool is_in_order = only_writer == 0 ? count == r->owner_id : (r->owner_id > s->latest) == (count > s->highest);
    ck_assert_msg(is_in_order, "write %d of %s ran as number %d", (int)r->owner_id, s->key, (int)count);
    if (r->owner_id < s->latest) return;
    s->latest = r->owner_id;
    s->highest = count;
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
        r->body.roams = i % KEYS == KEYS - 1; /* as over HTTP: refused at once if the node seems cut off */
        r->done = check_count;
        r->owner = s;
        r->owner_id = ++s->sent;
        request_start(r);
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
    only_writer = leader; /* the others would fence the new partition for their own writes */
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
    ck_assert_uint_gt(streams[leader - 1][0].latest, streams[leader - 1][0].sent - 20); /* later ones do not wait */
    g->fetching = false;
    write_for(100);
    ck_assert(split.done && split.err == KV_OK);
    ck_assert_uint_gt(streams[leader - 1][0].refused, 0);
    kv_buf_free(&split.text);
    finish_writing();
}
END_TEST

enum { SENDERS_LINE = 999 };

static void check_line(struct request *r, const struct kv_reply *reply)
{
    if (reply->err == KV_OK) return;
    ck_assert_uint_eq(r->body.line, SENDERS_LINE);
    ck_assert_uint_eq(reply->partition, SENDERS_LINE);
    ++*(uint32_t *)r->owner;
}

/* The sender may know the key's partition by an older id. Only by that id are the writes behind it refused too. */
START_TEST(a_refusal_names_the_senders_line)
{
    uint32_t refused = 0;
    start_writing();
    reshape_under_writes(KV_OP_KVSPLIT, "h");
    run_for(KV_SECONDS(10));
    for (uint32_t target = 1; target <= 3; target++, run_for(KV_MS(100))) {
        transfer_all(target);
        for (uint32_t i = 0; i < 3 * KEYS; i++) {
            struct kv_slice key = kv_str(keys[i % KEYS]);
            struct request *r = request_make(cluster_worker(cluster, 1 + i / KEYS));
            worker_clock_forget(r->w);
            r->body = (struct kv_request){.op = KV_OP_INCR, .args = &key, .arg_count = 1, .hops = 1};
            r->body.keyspace = defaults.keyspace;
            r->body.line = SENDERS_LINE;
            r->done = check_line;
            r->owner = &refused;
            request_start(r);
        }
    }
    ck_assert_uint_gt(refused, 0);
    finish_writing();
}
END_TEST

static void limit_rate(void *context, struct config *c)
{
    (void)context;
    c->service_rate = 100;
}

/* The writes behind a failed one are held back only from its reply on. */
START_TEST(a_limited_rate_delays_no_refusal)
{
    start((struct cluster_options){.nodes = 1, .tune = limit_rate});
    for (uint32_t i = 0; i < 2; i++) {
        struct request *r = request_make(cluster_worker(cluster, 1));
        r->body = (struct kv_request){.op = KV_OP_INCR, .keyspace = defaults.keyspace, .hops = 1, .round = i};
        r->done = keep_answer;
        r->owner = &last;
        r->deadline_ns = UINT64_MAX;
        last.done = false;
        ck_assert(pace_admit(r) && r->is_admitted);
        if (i == 0) request_send_back_to_wait(r);
        else request_finish(r, &(struct kv_reply){.err = KV_NO_SPACE});
        ck_assert(last.done && last.err == (i == 0 ? KV_NOT_LEADER : KV_NO_SPACE));
    }
    finish();
}
END_TEST

enum { SPREAD_KEYS = 32 }; /* some for each node */

static void send_to_each_key(enum kv_op op, struct answer answers[SPREAD_KEYS])
{
    for (uint32_t i = 0; i < SPREAD_KEYS; i++) {
        char key[8];
        (void)snprintf(key, sizeof key, "k%u", i);
        if (leader_of(key) != 1) send_args(1, op, (struct kv_slice[]){kv_str(key)}, 1, &answers[i]);
        else answers[i] = (struct answer){.done = true, .err = KV_CLOSED};
    }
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
    if (fills_disks) { /* begins a new round */
        send_to_each_key(KV_OP_DEL, deletes);
        ck_assert_uint_gt(count_answers(deletes, KV_OK), SPREAD_KEYS / 4);
    }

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

static void check_not_applied(struct request *r, const struct kv_reply *reply)
{
    ck_assert_int_eq(reply->err, KV_NO_SPACE);
    ck_assert_int_eq(reply->applied, KV_APPLIED_NO);
    ck_assert_uint_eq(r->tries, 1);
    *(uint32_t *)r->owner += 1;
}

/* Each DEL behind a failed INCR is refused. The INCRs behind that must not need another round to fail. */
START_TEST(a_full_disk_fails_a_mixed_pipeline_in_one_round)
{
    struct answer deletes[SPREAD_KEYS] = {0};
    uint32_t failed = 0;
    start((struct cluster_options){.nodes = 3});
    run_for(KV_SECONDS(10));
    set_disks_full(true);
    struct kv_slice key = kv_str("a");
    uint32_t sender = leader_of("a") % 3 + 1;
    sim_link_delay(sim, cluster_host(cluster, leader_of("a")), cluster_host(cluster, sender), KV_MS(80));
    for (uint32_t i = 0; i < SPREAD_KEYS; i++, run_for(KV_MS(2))) {
        struct request *r = request_make(cluster_worker(cluster, sender));
        worker_clock_forget(r->w);
        r->body = (struct kv_request){.op = KV_OP_INCR, .args = &key, .arg_count = 1, .keyspace = defaults.keyspace};
        r->done = check_not_applied;
        r->owner = &failed;
        request_start(r);
        send_args(sender, KV_OP_DEL, &key, 1, &deletes[i]);
    }
    ck_assert_uint_eq(count_answers(deletes, KV_OK), SPREAD_KEYS);
    ck_assert_uint_eq(failed, SPREAD_KEYS);
    finish();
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
    request_start(r);
    return r;
}

static struct answer locking;

/* Keeps "a" locked for that long. Returns the node that neither leads it nor coordinates. */
static uint32_t start_locked(uint32_t ms)
{
    start_partitioned();
    run_for(KV_SECONDS(5));
    uint32_t coordinator = leader_of("a") % 3 + 1;
    send_txn(coordinator, "INCR a;INCR z", &locking);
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

START_TEST(a_timeout_behind_a_lock_disturbs_no_other_write)
{
    struct outcome brief, patient;
    uint32_t sender = start_locked(900);
    increment_a(sender, 100, &brief);
    increment_a(sender, 10000, &patient);
    RUN_UNTIL(brief.tries != 0)
    ck_assert_int_eq(brief.err, KV_BUSY);
    ck_assert_str_eq(ask(sender, "INCR b"), ":1\r\n");
    ck_assert_uint_eq(patient.tries, 0);
    RUN_UNTIL(patient.tries != 0)
    ck_assert(patient.err == KV_OK && patient.tries == 1);
    finish_locked();
}
END_TEST

START_TEST(a_refused_line_waits_for_no_lock_and_leaves_no_doubt)
{
    struct outcome waiter;
    uint32_t sender = start_locked(900);
    increment_a(sender, 400, &waiter);
    run_ms(20);
    set_queues_full(true, sender);
    ck_assert_int_eq((ask(sender, "INCR b"), last.err), KV_BUSY);
    set_queues_full(false, sender);
    ck_assert_str_eq(ask(sender, "INCR b"), ":1\r\n");
    ck_assert_uint_eq(waiter.tries, 0);
    RUN_UNTIL(waiter.tries != 0)
    ck_assert(waiter.tries > 1 && waiter.err == KV_BUSY && waiter.applied == KV_APPLIED_NO);
    finish_locked();
}
END_TEST

START_TEST(behind_a_lost_timeout)
{
    struct outcome first, second;
    uint32_t sender = start_locked(150), leader = leader_of("a");
    sim_link_block(sim, cluster_host(cluster, leader), cluster_host(cluster, sender));
    increment_a(sender, 10000, &second); /* so that the next one is sent at once */
    run_ms(1);
    increment_a(sender, 100, &first)->deadline_ns += KV_SECONDS(5); /* as for a slow link */
    increment_a(sender, 10000, &second);
    run_ms(250);
    ck_assert_str_eq(ask(leader, "GET a"), "$1\r\n3\r\n");
    sim_cut_connections(sim, cluster_host(cluster, sender), NULL);
    sim_link_open(sim, cluster_host(cluster, leader), cluster_host(cluster, sender));
    run_ms(1000);
    ck_assert(second.tries > 1 && second.err == KV_OK && first.applied == KV_APPLIED_MAYBE);
    ck_assert_str_eq(ask(leader, "GET a"), "$1\r\n3\r\n");
    finish_locked();
}
END_TEST

START_TEST(a_resent_write_may_still_wait_for_a_large_command)
{
    struct outcome waiter;
    uint32_t sender = start_locked(900);
    struct request *r = increment_a(sender, 0, &waiter);
    uint64_t deadline_ns = r->deadline_ns;
    r->trace.started_ns = env_now_ns(r->w->env);
    run_ms(20);
    sim_cut_connections(sim, cluster_host(cluster, sender), NULL);
    RUN_UNTIL(r->deadline_ns < deadline_ns)
    ck_assert(request_prolong(r));
    ck_assert_uint_gt(r->deadline_ns, deadline_ns);
    RUN_UNTIL(waiter.tries != 0)
    ck_assert_int_eq(waiter.err, KV_OK);
    finish_locked();
}
END_TEST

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
    r->trace.started_ns = env_now_ns(r->w->env);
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

/* Returns what the request's deadline gains in 200 ms during which its node sees a slow link. */
static uint64_t gain_from_slow_link(const struct request *r, uint32_t node)
{
    uint64_t before_ns = r->deadline_ns;
    peer_inbound_slow(r->w->peers, node, env_now_ns(r->w->env));
    run_ms(200);
    return r->deadline_ns - before_ns;
}

START_TEST(a_slow_link_gives_a_resent_write_no_more_time)
{
    struct outcome waiter;
    uint32_t sender = start_locked(900), leader = leader_of("a");
    const struct request *r = increment_a(sender, 0, &waiter);
    ck_assert_uint_gt(gain_from_slow_link(r, leader), 0);
    sim_cut_connections(sim, cluster_host(cluster, sender), NULL);
    RUN_UNTIL(r->tries > 1 && r->state == REQUEST_FORWARDED)
    ck_assert_uint_eq(gain_from_slow_link(r, leader), 0);
    ck_assert_uint_eq(waiter.tries, 0);
    RUN_UNTIL(waiter.tries != 0)
    ck_assert_int_eq(waiter.err, KV_OK);
    finish_locked();
}
END_TEST

UNIT_MAIN("write order", through_splits_and_merges, beside_a_large_command, through_changes_of_leader,
          through_a_split_that_a_former_leader_applies_late, a_refusal_names_the_senders_line,
          a_limited_rate_delays_no_refusal, behind_a_lost_failure_in_the_same_turn,
          behind_a_lost_failure_for_a_full_disk, behind_a_lost_failure_for_a_full_queue,
          through_a_split_that_the_leader_applies_last, a_full_disk_fails_a_mixed_pipeline_in_one_round,
          a_timeout_behind_a_lock_disturbs_no_other_write, a_refused_line_waits_for_no_lock_and_leaves_no_doubt,
          behind_a_lost_timeout, a_resent_write_may_still_wait_for_a_large_command,
          a_resent_write_that_is_told_to_wait_is_not_overtaken, a_slow_link_gives_a_resent_write_no_more_time)
