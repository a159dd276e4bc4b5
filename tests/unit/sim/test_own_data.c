#include <sodium.h>
#include <stdio.h>

#include "client/base/hash.h"
#include "server/request/request.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/sim/cluster.h"
#include "tests/unit/unit.h"

/* The cluster's own data against its disks and its log: rows fill the disks until they are deleted, and writes outrun
 * raft.log_keep while a snapshot is on its way. */
enum { NODES = 3, ROW_BYTES = 8000, DISK_BYTES = 6 << 20, ROWS_MAX = DISK_BYTES / ROW_BYTES };

static struct {
    struct sim *sim;
    struct cluster *cluster;
    uint32_t installs;
    bool is_answered;
    enum kv_err err;
    size_t reply_bytes;
} w;

static void tune(void *context, struct config *c)
{
    c->storage_reserve = 1 << 20;
    c->storage_segment = c->storage_segment_max = 128 << 10;
    c->storage_memtable = 256 << 10;
    c->raft_log_keep = *(const uint64_t *)context;
    c->snapshot_rate = 1 << 20;
}

static void on_event(void *context, uint32_t node, const char *event)
{
    (void)context;
    w.installs += node == NODES && strcmp(event, "snapshot-installed") == 0;
}

static void run(uint64_t ms)
{
    sim_run_until(w.sim, sim_now_ns(w.sim) + KV_MS(ms));
}

static void on_answer(struct request *r, const struct kv_reply *reply)
{
    (void)r;
    w.is_answered = true;
    w.err = reply->err;
    w.reply_bytes = reply->value.size;
}

static enum kv_err ask(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    struct request *r = request_make(cluster_worker(w.cluster, 1));
    ck_assert_ptr_nonnull(r);
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = arg_count};
    r->done = on_answer;
    w.is_answered = false;
    request_start(r);
    worker_turn(cluster_worker(w.cluster, 1));
    for (uint32_t ms = 0; ms < 30000 && !w.is_answered; ms++) run(1);
    ck_assert(w.is_answered);
    return w.err;
}

static enum kv_err ask_row(enum kv_op op, const char *prefix, uint32_t n)
{
    static uint8_t row[ROW_BYTES]; /* incompressible */
    for (uint64_t i = 0, seed = 1; i < sizeof row; i++) row[i] = (uint8_t)kv_random_next(&seed);
    char key[32];
    snprintf(key, sizeof key, "%s%u", prefix, n);
    return ask(op, (struct kv_slice[]){kv_str(key), kv_slice(row, sizeof row)}, op == KV_OP_SET ? 2 : 1);
}

static void world_make(uint64_t seed, uint64_t *log_keep_bytes)
{
    struct sim_options o = {.seed = seed, .wall_start_ms = 1767225600000};
    o.net.delay_min_ns = o.net.delay_max_ns = 200000;
    w.installs = 0;
    w.sim = sim_create(&o);
    w.cluster = cluster_create(&(struct cluster_options){.sim = w.sim,
                                                         .nodes = NODES,
                                                         .seed = seed,
                                                         .tune = tune,
                                                         .context = log_keep_bytes,
                                                         .event = on_event,
                                                         .sync_min_ns = 100000,
                                                         .sync_max_ns = 200000,
                                                         .work_max_ns = KV_MS(2)});
    for (uint32_t node = 1; node <= NODES; node++) ck_assert(cluster_start(w.cluster, node));
    run(8000);
}

static void world_end(void)
{
    char why[256];
    for (uint32_t i = 0; i < 100 && !cluster_settled(w.cluster, why, sizeof why); i++) run(100);
    ck_assert_msg(cluster_settled(w.cluster, why, sizeof why), "%s", why);
    ck_assert_msg(cluster_same_rows(w.cluster, why, sizeof why), "%s", why);
    cluster_destroy(w.cluster);
    sim_destroy(w.sim);
}

/* Returns how many rows were taken before writes were refused for seconds. */
static uint32_t disks_fill(void)
{
    uint32_t rows = 0;
    for (uint32_t node = 1; node <= NODES; node++) {
        struct disk_mem *disk = disk_sim_mem(cluster_disk(w.cluster, node));
        checkpoint_mem_place(cluster_worker(w.cluster, node)->o.checkpoint, disk);
        disk_mem_capacity_set(disk, DISK_BYTES);
    }
    for (uint32_t refusals = 0; refusals < 4;) {
        bool is_taken = ask_row(KV_OP_SET, "row", rows) == KV_OK;
        rows += is_taken;
        refusals = is_taken ? 0 : refusals + 1;
        ck_assert_uint_lt(rows, ROWS_MAX);
        run(is_taken ? 10 : 1500);
    }
    ck_assert_int_eq(w.err, KV_NO_SPACE);
    ck_assert_uint_gt(rows, ROWS_MAX / 2);
    return rows;
}

static enum kv_err script(const char *text)
{
    return ask(KV_OP_EVAL, (struct kv_slice[]){kv_str(text), kv_str("1"), kv_str("queue")}, 3);
}

START_TEST(deleting_brings_writes_back)
{
    uint64_t log_keep_bytes = _i % 2 == 0 ? 64 << 10 : 256 << 20;
    bool flushes = _i % 3 == 0, restarts = _i % 4 >= 2;
    world_make((uint64_t)_i, &log_keep_bytes);
    ck_assert_int_eq(ask(KV_OP_RPUSH, (struct kv_slice[]){kv_str("queue"), kv_str("a"), kv_str("b")}, 3), KV_OK);
    uint32_t rows = disks_fill();
    ck_assert_int_eq(script("return redis.call('lpop', KEYS[1])"), KV_OK);
    ck_assert_int_eq(script("return redis.call('lpush', KEYS[1], 'c')"), KV_NO_SPACE);
    ck_assert_int_eq(ask(KV_OP_LREM, (struct kv_slice[]){kv_str("queue"), kv_str("0"), kv_str("b")}, 3), KV_OK);
    for (uint32_t node = 1; node <= NODES && restarts; node++) {
        cluster_crash(w.cluster, node, SIM_POWER);
        ck_assert_msg(cluster_start(w.cluster, node), "%s", cluster_why(w.cluster, node));
    }
    run(5000);
    if (flushes) ck_assert_int_eq(ask(KV_OP_FLUSHALL, NULL, 0), KV_OK);
    for (uint32_t n = 0; n < rows && !flushes; n += 3) ck_assert_int_eq(ask_row(KV_OP_DEL, "row", n), KV_OK);
    run(10000);
    for (uint32_t n = 0; n < 10; n++) ck_assert_int_eq(ask_row(KV_OP_SET, "new", n), KV_OK);
    for (uint32_t n = 0; n < rows; n++) {
        ck_assert_int_eq(ask_row(KV_OP_GET, "row", n), KV_OK);
        ck_assert_int_eq(w.reply_bytes > ROW_BYTES, !flushes && n % 3 != 0);
    }
    world_end();
}
END_TEST

/* One partition of 4 MB takes four seconds to send, in which twenty times raft.log_keep is written. */
START_TEST(a_transfer_keeps_its_log)
{
    enum { ROWS = 500 };
    uint64_t log_keep_bytes = 64 << 10;
    world_make(1, &log_keep_bytes);
    cluster_crash(w.cluster, NODES, SIM_KILL);
    run(3000);
    for (uint32_t n = 0; n < ROWS; n++) ck_assert_int_eq(ask_row(KV_OP_SET, "{one}", n), KV_OK);
    ck_assert(cluster_start(w.cluster, NODES));
    uint32_t installs = 0;
    for (uint32_t n = 0; n < 2 * ROWS; n++) {
        if (n == ROWS) installs = w.installs;
        ck_assert_int_eq(ask_row(KV_OP_SET, "{one}", n % ROWS), KV_OK);
        run(20);
    }
    ck_assert_uint_gt(installs, 0);
    ck_assert_uint_eq(w.installs, installs);
    for (uint32_t node = 1; node <= NODES; node++)
        ck_assert_uint_lt(log_bytes_live(store_log(cluster_worker(w.cluster, node)->store)), 1 << 20);
    world_end();
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return 1;
    Suite *suite = suite_create("own data");
    TCase *c = tcase_create("own data");
    tcase_add_loop_test(c, deleting_brings_writes_back, 1, unit_sized(5, 25));
    tcase_add_test(c, a_transfer_keeps_its_log);
    tcase_set_timeout(c, 120);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
