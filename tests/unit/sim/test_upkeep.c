#include "server/protocol/admin/compact.h"
#include "server/replica/group/group.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/unit/sim/commands.h"

/* Background expiry and cold reads, as clients and operators see them. */

static uint64_t keys_stored(uint32_t node)
{
    struct worker *w = cluster_worker(cluster, node);
    uint64_t keys = 0;
    for (uint32_t group = 1; group <= KV_PARTITIONS_DEFAULT; group++) keys += store_tally(w->store, group).keys;
    return keys;
}

static void set_keys(const char *prefix, unsigned count, const char *options)
{
    for (unsigned i = 0; i < count; i++) {
        char command[64];
        (void)snprintf(command, sizeof command, "SET %s%u 7%s", prefix, i, options);
        ck_assert_str_eq(ask(1, command), "+OK\r\n");
    }
}

/* Twice, so that no memtable has the rows any more. */
static void checkpoint_all(void)
{
    for (int round = 0; round < 2; round++) {
        set_keys("filler", 1, "");
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(200));
        for (uint32_t node = 1; node <= 3; node++) store_checkpoint(cluster_worker(cluster, node)->store, NULL);
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(200));
    }
}

START_TEST(expired_keys_leave_every_replica_without_being_read)
{
    start((struct cluster_options){.nodes = 3});
    set_keys("old", 50, " PX 8000");
    ck_assert_str_eq(ask(1, "SADD oldset x y"), ":2\r\n");
    ck_assert_str_eq(ask(1, "EXPIRE oldset 8"), ":1\r\n");
    checkpoint_all();
    set_keys("new", 50, " PX 8000");
    set_keys("late", 20, " EX 3600");
    ck_assert_str_eq(ask(1, "PERSIST old1"), ":1\r\n");
    ck_assert_str_eq(ask(1, "EXPIRE new1 3600"), ":1\r\n");
    RUN_UNTIL(keys_stored(1) == 122)
    cluster_crash(cluster, 2, SIM_KILL);
    RUN_UNTIL(keys_stored(1) == 23 && keys_stored(3) == 23)
    ck_assert(cluster_start(cluster, 2));
    settle();
    RUN_UNTIL(keys_stored(2) == 23)
    checkpoint_all();
    ck_assert(!store_may_have(cluster_worker(cluster, 2)->store, STORE_ELEMENTS));
    ck_assert_str_eq(ask(2, "DBSIZE"), ":23\r\n");
    ck_assert_str_eq(ask(2, "MGET old1 new1 old2"), "*3\r\n$1\r\n7\r\n$1\r\n7\r\n_\r\n");
    finish();
}
END_TEST

/* One that stayed would be found again by every pass. */
START_TEST(an_expired_row_of_partition_0_is_removed_too)
{
    start((struct cluster_options){.nodes = 3});
    struct store *store = cluster_worker(cluster, 1)->store;
    struct request *r = request_make(cluster_worker(cluster, 1));
    const struct kv_slice args[] = {kv_str("brief"), kv_str("v"), kv_str("PX"), kv_str("1000")};
    r->body = (struct kv_request){.op = KV_OP_SET, .args = args, .arg_count = 4, .keyspace = KV_KEYSPACE_SYSTEM};
    r->internal = true;
    r->done = keep_answer;
    r->owner = &last;
    request_start(r);
    RUN_UNTIL(store_tally(store, KV_PARTITION_SYSTEM).expiring == 1)
    RUN_UNTIL(store_tally(store, KV_PARTITION_SYSTEM).expiring == 0)
    finish();
}
END_TEST

START_TEST(an_expiry_entry_spares_live_keys)
{
    start((struct cluster_options){.nodes = 3});
    ck_assert_str_eq(ask(1, "SET a 1 EX 100"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "KVEXPIRE a"), ":0\r\n");
    ck_assert_str_eq(ask(1, "EXISTS a"), ":1\r\n");
    finish();
}
END_TEST

static uint64_t cold_reads(uint32_t node)
{
    struct store_stats stats;
    store_stats(cluster_worker(cluster, node)->store, &stats);
    return stats.cold_reads;
}

START_TEST(cold_rows_are_fetched_off_the_loop_for_reads_and_for_apply)
{
    char command[64];
    server_limits.pack_rows = 2;
    start((struct cluster_options){.nodes = 3, .work_max_ns = KV_MS(2)});
    set_keys("{a}", 200, "");
    ck_assert_str_eq(ask(1, "RPUSH {a}list x y z"), ":3\r\n");
    checkpoint_all();
    ck_assert_uint_eq(cold_reads(1) + cold_reads(2) + cold_reads(3), 0);
    for (uint32_t node = 1; node <= 3; node++) checkpoint_mem_chill(cluster_worker(cluster, node)->o.checkpoint, 1);
    for (unsigned i = 0; i < 100; i++) {
        (void)snprintf(command, sizeof command, "GET {a}%u", i);
        ck_assert_str_eq(ask(1, command), "$1\r\n7\r\n");
    }
    ck_assert_uint_ge(cold_reads(leader_of("a")), 80);
    for (unsigned i = 100; i < 200; i++) {
        (void)snprintf(command, sizeof command, "INCR {a}%u", i);
        ck_assert_str_eq(ask(1, command), ":8\r\n");
    }
    settle();
    for (uint32_t node = 1; node <= 3; node++) ck_assert_uint_ge(cold_reads(node), 80);
    uint64_t before = cold_reads(leader_of("a"));
    ck_assert_str_eq(ask(1, "RPOP {a}list"), "$1\r\nz\r\n");
    ck_assert_str_eq(ask(1, "LRANGE {a}list 1 -1"), "*1\r\n$1\r\ny\r\n");
    ck_assert_uint_ge(cold_reads(leader_of("a")), before + 2);
    finish();
    server_limits = server_limits_default;
}
END_TEST

START_TEST(a_cold_read_follows_a_leader_that_moved_meanwhile)
{
    start((struct cluster_options){.nodes = 3});
    set_keys("{a}", 200, "");
    checkpoint_all();
    uint32_t old = leader_of("a");
    struct worker *w = cluster_worker(cluster, old);
    checkpoint_mem_chill(w->o.checkpoint, 1);
    for (unsigned i = 0; i < 100; i++) {
        char command[64];
        (void)snprintf(command, sizeof command, "GET {a}%u", i);
        ask(old, command);
    }
    struct answer answer = {0};
    disk_sim_hang(cluster_disk(cluster, old), false, true);
    send_args(old, KV_OP_GET, (struct kv_slice[]){kv_str("{a}missing")}, 1, &answer);
    cluster_transfer(cluster, old);
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(100));
    ck_assert(!answer.done && leader_of("a") != old);
    disk_sim_hang(cluster_disk(cluster, old), false, false);
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(50));
    ck_assert(answer.done && answer.err == KV_OK);
    kv_buf_free(&answer.text);
    finish();
}
END_TEST

static void make_cold(void)
{
    checkpoint_all();
    for (uint32_t node = 1; node <= 3; node++) checkpoint_mem_chill(cluster_worker(cluster, node)->o.checkpoint, 1);
}

/* Runs a command with each number from 100 to 199 between its parts. Returns the rows fetched off the loop. */
static uint64_t fetched_for(const char *first, const char *second, const char *reply)
{
    char command[96];
    uint64_t before = cold_reads(1) + cold_reads(2) + cold_reads(3);
    for (unsigned i = 100; i < 200; i++) {
        (void)snprintf(command, sizeof command, "%s%u%s", first, i, second);
        ck_assert_str_eq(ask(1 + i % 3, command), reply);
    }
    settle();
    return cold_reads(1) + cold_reads(2) + cold_reads(3) - before;
}

START_TEST(cold_rows_are_fetched_off_the_loop_for_transactions)
{
    start((struct cluster_options){.nodes = 3, .work_max_ns = KV_MS(2)});
    set_keys("{a}", 200, "");
    set_keys("{b}", 200, "");
    make_cold();
    ck_assert_uint_ge(fetched_for("MGET {a}", " {b}missing", "*2\r\n$1\r\n7\r\n_\r\n"), 80);
    ck_assert_uint_ge(fetched_for("RENAME {b}", " {a}target", "+OK\r\n"), UINT64_C(3) * 80);
    finish();
}
END_TEST

START_TEST(a_cold_store_fetches_nothing_for_hot_rows_and_overwrites)
{
    start((struct cluster_options){.nodes = 3, .work_max_ns = KV_MS(2)});
    set_keys("{a}r", 200, "");
    set_keys("{a}w", 200, "");
    ck_assert_str_eq(ask(1, "SADD {a}set x y"), ":2\r\n");
    (void)fetched_for("HSET {a}h", " field v", ":1\r\n");
    make_cold();
    ck_assert_uint_ge(fetched_for("INCR {a}r", "", ":8\r\n"), UINT64_C(3) * 80);
    ck_assert_uint_ge(fetched_for("HGET {a}h", " field", "$1\r\nv\r\n"), 80);
    checkpoint_all();
    ck_assert_uint_le(fetched_for("GET {a}r", "", "$1\r\n8\r\n"), 5);
    ck_assert_uint_le(fetched_for("HGET {a}h", " field", "$1\r\nv\r\n"), 5);
    ck_assert_uint_le(fetched_for("SET {a}w", " 1 EX 1000", "+OK\r\n"), 15);
    ck_assert_uint_ge(fetched_for("SET {a}new", " 1 NX", "+OK\r\n"), UINT64_C(3) * 80);
    ck_assert_str_eq(ask(1, "SET {a}set 1"), "+OK\r\n");
    ck_assert_str_eq(ask(1, "DEL {a}set"), ":1\r\n");
    ck_assert_str_eq(ask(1, "SADD {a}set x y"), ":2\r\n");
    finish();
}
END_TEST

START_TEST(cold_rows_are_fetched_off_the_loop_in_an_ap_keyspace)
{
    start((struct cluster_options){.nodes = 3, .work_max_ns = KV_MS(2)});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("ap"),
                                                          .kind = KV_KEY_HASH,
                                                          .partitions = 2,
                                                          .replicas = 3,
                                                          .mode = KV_MODE_AP,
                                                          .sloppy = true,
                                                          .read_quorum = 3,
                                                          .write_quorum = 3});
    make_cold();
    ck_assert_uint_ge(fetched_for("GET a", "", "_\r\n"), UINT64_C(3) * 80);
    ck_assert_uint_ge(fetched_for("SET b", " 1", "+OK\r\n"), UINT64_C(3) * 80);
    (void)fetched_for("GET b", "", "$1\r\n1\r\n");
    finish();
}
END_TEST

static void splits_early(void *context, struct config *c)
{
    (void)context;
    c->coordinator_split_load = 10;
}

START_TEST(load_that_names_no_key_is_no_hot_key)
{
    start((struct cluster_options){.nodes = 3, .tune = splits_early});
    struct worker *w = cluster_worker(cluster, cluster_coordinator(cluster));
    const struct partition *p = map_slot(w, 0);
    struct kv_key from = map_descriptor(p)->from, to = map_descriptor(p)->to;
    for (unsigned i = 0; i < 400; i++) {
        ask_args(1, KV_OP_KVCOUNT, (struct kv_slice[]){kv_key_slice(&from), kv_key_slice(&to)}, 2);
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(30));
    }
    const struct load_report *report = load_report_of(w, p, env_now_ns(w->env));
    ck_assert(report != NULL && report->rate > 10 && !report->is_lone);
    finish();
}
END_TEST

static bool is_compaction_over;

static enum kv_err compact_slowly(struct checkpoint *c, struct checkpoint_compaction *step)
{
    (void)c;
    step->is_over = is_compaction_over;
    return KV_OK;
}

/* In how many of the next 60 seconds the worker may begin. */
static uint32_t turns_to_compact(const struct worker *w)
{
    uint32_t count = 0;
    for (uint32_t second = 0; second < 60; second++) {
        sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(1));
        count += compact_is_own_turn(w);
    }
    return count;
}

START_TEST(no_compaction_begins_while_another_node_compacts)
{
    start((struct cluster_options){.nodes = 3});
    const struct worker *slow = cluster_worker(cluster, 2), *other = cluster_worker(cluster, 3);
    struct checkpoint_ops ops = *slow->o.checkpoint->ops;
    ops.compact = compact_slowly;
    slow->o.checkpoint->ops = &ops;
    is_compaction_over = false;
    store_compact(slow->store);
    ck_assert_uint_eq(turns_to_compact(other), 0);
    is_compaction_over = true;
    ck_assert_uint_gt(turns_to_compact(other), 0);
    finish();
}
END_TEST

START_TEST(rare_page_faults_do_not_slow_all_reads_down)
{
    char command[64];
    start((struct cluster_options){.nodes = 3});
    set_keys("{a}", 600, "");
    checkpoint_all();
    checkpoint_mem_chill(cluster_worker(cluster, leader_of("a"))->o.checkpoint, 100);
    for (unsigned i = 0; i < 600; i++) {
        (void)snprintf(command, sizeof command, "GET {a}%u", i);
        ck_assert_str_eq(ask(1, command), "$1\r\n7\r\n");
    }
    ck_assert_uint_lt(cold_reads(leader_of("a")), 300);
    finish();
}
END_TEST

START_TEST(a_command_that_may_be_large_outlasts_its_cold_rows)
{
    start((struct cluster_options){.nodes = 3});
    set_keys("{a}", 200, "");
    ck_assert_str_eq(ask(1, "RPUSH {a}list x y z"), ":3\r\n");
    make_cold();
    ck_assert_uint_gt(fetched_for("INCR {a}", "", ":8\r\n"), 0);
    uint32_t leader = leader_of("a");
    struct worker *w = cluster_worker(cluster, leader);
    struct answer answer = {0};
    disk_sim_hang(cluster_disk(cluster, leader), false, true);
    send_args(leader, KV_OP_LREM, (struct kv_slice[]){kv_str("{a}list"), kv_str("0"), kv_str("y")}, 3, &answer);
    uint64_t place = 0;
    for (struct request *r; (r = request_open_next(w, &place)) != NULL;)
        if (r->owner == &answer) client_command_begin(r)->started_ns = env_now_ns(w->env); /* as a gateway does */
    sim_run_until(sim, sim_now_ns(sim) + 2 * w->config->resp_deadline);
    ck_assert(!answer.done);
    disk_sim_hang(cluster_disk(cluster, leader), false, false);
    ck_assert_str_eq(wait_for(&answer), ":1\r\n");
    kv_buf_free(&answer.text);
    finish();
}
END_TEST

SHARED_START_MAIN("upkeep", (struct cluster_options){.nodes = 3}, a_command_that_may_be_large_outlasts_its_cold_rows,
                  a_cold_store_fetches_nothing_for_hot_rows_and_overwrites,
                  an_expired_row_of_partition_0_is_removed_too, expired_keys_leave_every_replica_without_being_read,
                  an_expiry_entry_spares_live_keys, rare_page_faults_do_not_slow_all_reads_down,
                  cold_rows_are_fetched_off_the_loop_for_reads_and_for_apply,
                  cold_rows_are_fetched_off_the_loop_for_transactions,
                  cold_rows_are_fetched_off_the_loop_in_an_ap_keyspace,
                  no_compaction_begins_while_another_node_compacts, load_that_names_no_key_is_no_hot_key,
                  a_cold_read_follows_a_leader_that_moved_meanwhile)
