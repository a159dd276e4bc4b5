#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/map.h"
#include "server/request/request.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/unit.h"

/* A pipeline of small entries that write 40 times the memtable's budget. memory_check() judges every step. */
enum { KEYS = 100, MEMTABLE_BYTES = 256 << 10 };
#define ZEROS "{bits}zeros"
static struct cluster *cluster;
static struct sim *sim;
static uint32_t nodes, succeeded;
static uint64_t memtable_bytes, memory_bytes;
static const char *bit;

static void tune(void *context, struct config *c)
{
    (void)context;
    c->storage_memtable = memtable_bytes;
    if (memory_bytes != 0) c->memory = memory_bytes;
}

static void on_answer(struct request *r, const struct kv_reply *reply)
{
    (void)r;
    succeeded += reply->err == KV_OK && kv_slice_eq(reply->value, kv_str(r->owner));
}

static void run(uint64_t ms)
{
    char why[256];
    for (uint64_t end = sim_now_ns(sim) + KV_MS(ms); sim_now_ns(sim) < end && sim_step(sim);)
        for (uint32_t node = 1; node <= nodes; node++)
            if (!memory_check(node_of(cluster, node), why, sizeof why)) ck_abort_msg("%s", why);
}

static void send_one(enum kv_op op, const struct kv_slice *args, uint32_t arg_count, const char *expected)
{
    struct request *r = request_make(cluster_worker(cluster, 1));
    ck_assert_ptr_nonnull(r);
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = arg_count, .deadline_ms = 20000};
    r->done = on_answer;
    r->owner = (void *)(uintptr_t)expected;
    request_start(r);
}

static void send_to_all_keys(enum kv_op op, uint32_t arg_count, const char *expected)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "{bits}%u", i);
        send_one(op, (struct kv_slice[]){kv_str(key), kv_str(bit)}, arg_count, expected);
    }
}

/* Sets every bit of every key up to `bit`, by inverting a string of zeros. */
static void fill_all_keys(void)
{
    static char size[32];
    (void)snprintf(size, sizeof size, ":%lu\r\n", strtoul(bit, nullptr, 10) / 8 + 1);
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "{bits}%u", i);
        send_one(KV_OP_BITOP, (struct kv_slice[]){kv_str("NOT"), kv_str(key), kv_str(ZEROS)}, 3, size);
    }
}

static void begin_sized(uint32_t count, uint64_t budget_bytes, const char *last_bit)
{
    memtable_bytes = budget_bytes;
    bit = last_bit;
    nodes = count;
    succeeded = 0;
    sim = sim_create(&(struct sim_options){
        .seed = 1, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 300000}});
    cluster = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = nodes, .seed = 1, .tune = tune, .sync_min_ns = 100000, .sync_max_ns = 200000});
    for (uint32_t node = 1; node <= nodes; node++) ck_assert(cluster_start(cluster, node));
    run(6000);
    send_one(KV_OP_SETBIT, (struct kv_slice[]){kv_str(ZEROS), kv_str(bit), kv_str("0")}, 3, ":0\r\n");
    run(100);
    ck_assert_uint_eq(succeeded, 1);
    succeeded = 0;
}

static void begin(uint32_t count)
{
    begin_sized(count, MEMTABLE_BYTES, "800000");
}

static void end(void)
{
    char why[256];
    ck_assert_msg(cluster_settled(cluster, why, sizeof why), "%s", why);
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    cluster_destroy(cluster);
    sim_destroy(sim);
    memory_bytes = 0;
}

START_TEST(leaders_and_followers_wait_for_checkpoints)
{
    begin(_i == 0 ? 1 : 3);
    fill_all_keys();
    run(3000);
    ck_assert_uint_eq(succeeded, KEYS);
    end();
}
END_TEST

START_TEST(replay_waits_for_checkpoints)
{
    begin(_i == 0 ? 1 : 3);
    for (uint32_t node = 1; node <= nodes; node++) disk_sim_hang(cluster_disk(cluster, node), false, true);
    fill_all_keys();
    run(500);
    ck_assert_uint_lt(succeeded, KEYS);
    for (uint32_t node = 1; node <= nodes; node++) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 1; node <= nodes; node++) {
        disk_sim_hang(cluster_disk(cluster, node), false, false);
        ck_assert(cluster_start(cluster, node));
    }
    run(6000);
    succeeded = 0;
    send_to_all_keys(KV_OP_GETBIT, 2, ":1\r\n");
    run(1000);
    ck_assert_uint_eq(succeeded, KEYS);
    end();
}
END_TEST

static enum kv_err refuse_commit(struct checkpoint *c)
{
    (void)c;
    return KV_NO_SPACE;
}

static void set_disks_full(bool are_full)
{
    static const struct checkpoint_ops *sound;
    static struct checkpoint_ops full;
    if (are_full) {
        sound = node_of(cluster, 1)->checkpoint->ops;
        full = *sound;
        full.commit = refuse_commit;
    }
    for (uint32_t node = 1; node <= nodes; node++) node_of(cluster, node)->checkpoint->ops = are_full ? &full : sound;
}

static const struct group *group_of_keys(void)
{
    return group_of(map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("bits"))));
}

static void delete_key(const char *name)
{
    struct kv_slice key = kv_str(name);
    struct request *r = request_make(cluster_worker(cluster, 1));
    ck_assert_ptr_nonnull(r);
    r->body = (struct kv_request){.op = KV_OP_DEL, .args = &key, .arg_count = 1, .deadline_ms = 4000};
    r->done = on_answer;
    r->owner = (void *)(uintptr_t) ":0\r\n";
    succeeded = 0;
    request_start(r);
    run(5000);
    ck_assert_uint_eq(succeeded, 1);
}

/* The deletions are committed behind entries that do not fit, and no checkpoint succeeds. */
START_TEST(deletions_are_applied_on_a_full_disk)
{
    begin(1);
    set_disks_full(true);
    const struct group *g = group_of_keys();
    uint64_t before = g->applied;
    fill_all_keys();
    send_to_all_keys(KV_OP_DEL, 1, ":1\r\n");
    run(1000);
    ck_assert_uint_lt(g->applied, before + KEYS / 2);
    run(45000);
    ck_assert_uint_ge(g->applied, before + UINT64_C(2) * KEYS);
    set_disks_full(false);
    run(3000);
    end();
}
END_TEST

/* 100 MB of rows wait. Another partition still takes deletions, which may make room. */
START_TEST(a_full_disk_does_not_lift_the_budget)
{
    struct store_stats stats;
    begin_sized(1, 8 << 20, "8000000");
    set_disks_full(true);
    fill_all_keys();
    run(25000);
    store_stats(cluster_worker(cluster, 1)->store, &stats);
    ck_assert_uint_le(stats.memtable_bytes + stats.frozen_bytes, 2 * memtable_bytes + (66 << 20));
    ck_assert_ptr_ne(group_of_keys(), group_of(map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("other")))));
    delete_key("other");
    set_disks_full(false);
    run(5000);
    succeeded = 0;
    send_to_all_keys(KV_OP_GETBIT, 2, ":1\r\n");
    run(1000);
    ck_assert_uint_eq(succeeded, KEYS);
    end();
}
END_TEST

START_TEST(followers_over_their_budget_take_deletions)
{
    begin(3);
    set_disks_full(true);
    fill_all_keys();
    run(45000);
    delete_key("{bits}none");
    set_disks_full(false);
    run(5000);
    end();
}
END_TEST

/* Its memtables have room for all rows, but one LMDB transaction has a quarter of `memory`. */
START_TEST(a_slow_follower_keeps_its_transactions_within_their_share)
{
    struct store_stats stats;
    memory_bytes = 8 << 20;
    begin_sized(3, 64 << 20, "800000");
    uint32_t follower = group_leader_node(group_of_keys()) % 3 + 1;
    disk_sim_hang(cluster_disk(cluster, follower), false, true);
    fill_all_keys();
    run(3000);
    ck_assert_uint_eq(succeeded, KEYS);
    store_stats(cluster_worker(cluster, follower)->store, &stats);
    ck_assert_uint_gt(stats.frozen_bytes, 0);
    ck_assert_uint_le(stats.frozen_bytes, memory_bytes / 4);
    ck_assert_uint_le(stats.memtable_bytes, memory_bytes / 4);
    disk_sim_hang(cluster_disk(cluster, follower), false, false);
    run(3000);
    end();
}
END_TEST

/* Among much data, each small row may dirty a page of its own. */
START_TEST(a_slow_follower_counts_a_page_for_each_row)
{
    enum { ROWS = 3000 };
    memory_bytes = 8 << 20;
    static char incompressible[100001];
    for (uint64_t i = 0, seed = 1; i + 1 < sizeof incompressible; i++)
        incompressible[i] = (char)('0' + kv_random_next(&seed) % 64);
    begin_sized(3, 64 << 20, "0");
    bit = incompressible;
    send_to_all_keys(KV_OP_APPEND, 2, ":100000\r\n");
    run(5000);
    uint32_t follower = group_leader_node(group_of_keys()) % 3 + 1;
    disk_sim_hang(cluster_disk(cluster, follower), false, true);
    for (uint32_t i = 0; i < ROWS; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "{bits}small%u", i);
        struct kv_slice arg = kv_str(key);
        struct request *r = request_make(cluster_worker(cluster, 1));
        ck_assert_ptr_nonnull(r);
        r->body = (struct kv_request){.op = KV_OP_INCR, .args = &arg, .arg_count = 1, .deadline_ms = 20000};
        r->done = on_answer;
        r->owner = (void *)(uintptr_t) ":1\r\n";
        request_start(r);
        if (i % 100 == 99) run(100);
    }
    run(2000);
    ck_assert_uint_eq(succeeded, KEYS + ROWS);
    ck_assert(worker_group(cluster_worker(cluster, follower), group_of_keys()->id)->awaits_memory);
    disk_sim_hang(cluster_disk(cluster, follower), false, false);
    run(3000);
    end();
}
END_TEST

static void on_large_answer(struct request *r, const struct kv_reply *reply)
{
    *(size_t *)r->owner = reply->value.size;
}

START_TEST(the_buffers_of_a_large_command_are_freed)
{
    enum { READ_KEYS = 60 };
    struct kv_slice keys[READ_KEYS];
    size_t reply_bytes = 0;
    begin_sized(1, 64 << 20, "800000");
    fill_all_keys();
    run(1000);
    for (uint32_t i = 0; i < READ_KEYS; i++) keys[i] = kv_str("{bits}0");
    struct worker *w = cluster_worker(cluster, 1);
    struct request *r = request_make(w);
    ck_assert_ptr_nonnull(r);
    r->body = (struct kv_request){.op = KV_OP_MGET, .args = keys, .arg_count = READ_KEYS};
    r->done = on_large_answer;
    r->owner = &reply_bytes;
    request_start(r);
    run(1000);
    ck_assert_uint_gt(reply_bytes, 5 << 20);
    ck_assert_uint_lt(w->replicas->exec_reply.capacity, 1 << 20);
    end();
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("apply_budget");
    TCase *c = tcase_create("apply_budget");
    tcase_add_loop_test(c, leaders_and_followers_wait_for_checkpoints, 0, 2);
    tcase_add_loop_test(c, replay_waits_for_checkpoints, 0, 2);
    tcase_add_test(c, deletions_are_applied_on_a_full_disk);
    tcase_add_test(c, a_full_disk_does_not_lift_the_budget);
    tcase_add_test(c, followers_over_their_budget_take_deletions);
    tcase_add_test(c, a_slow_follower_keeps_its_transactions_within_their_share);
    tcase_add_test(c, a_slow_follower_counts_a_page_for_each_row);
    tcase_add_test(c, the_buffers_of_a_large_command_are_freed);
    tcase_set_timeout(c, 60);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
