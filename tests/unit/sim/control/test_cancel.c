/* A job that ends as cancelled has changed nothing, whenever it was cancelled. */
/* test: soak */
#include "client/base/text.h"
#include "server/control/jobs.h"
#include "server/replica/group/group.h"
#include "tests/unit/sim/commands.h"

enum { NODES = 7, REPLICAS = 3 };
enum change { MOVE, ADD, REMOVE, SPLIT, MERGE, CHANGES };
/* What keeps the partition's followers from confirming an entry. Only hung disks leave its leader in place for long. */
enum hold { SHORT_PAUSE, LONG_PAUSE, PAUSE_AND_NEW_COORDINATOR, HUNG_DISKS, HOLDS };

static struct descriptor before;
static struct kv_key key;
static char job_id[21];

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

static struct worker *coordinator(void)
{
    RUN_UNTIL(cluster_coordinator(cluster) != 0)
    return cluster_worker(cluster, cluster_coordinator(cluster));
}

/* One that shares no node with partition 0, so that either can be held up alone. */
static const struct descriptor *partition_apart(void)
{
    const struct worker *w = coordinator();
    const struct descriptor *system = map_descriptor(map_get(w, KV_PARTITION_SYSTEM));
    for (uint32_t i = 0;; i++) {
        ck_assert_ptr_nonnull(map_at(w, i));
        const struct descriptor *d = map_descriptor(map_at(w, i));
        uint32_t shared = 0;
        for (uint32_t r = 0; r < d->replica_count; r++) shared += has_member(system, d->replicas[r].node);
        if (shared == 0) return d;
    }
}

static struct kv_job plan(enum change change)
{
    start((struct cluster_options){.nodes = NODES, .replicas = REPLICAS, .tune = tune});
    before = *partition_apart();
    kv_key_slot_start(before.keyspace, (uint16_t)(kv_key_slot(kv_key_slice(&before.from)) + 1), &key);
    struct kv_job j = {.kind = change == SPLIT ? KV_JOB_SPLIT : KV_JOB_MOVE, .keyspace = before.keyspace};
    if (change >= SPLIT) j.key = kv_key_slice(&key);
    if (change == MERGE) {
        ask_args(1, KV_OP_KVSPLIT, &j.key, 1);
        ck_assert_int_eq(last.err, KV_OK);
        run_ms(5000);
        j.kind = KV_JOB_MERGE;
        j.other = before.id;
        before = *map_descriptor(map_find(coordinator(), j.key));
    }
    uint32_t leader = map_leader(map_get(coordinator(), before.id));
    if (change == MOVE || change == REMOVE) j.from = before.replicas[before.replicas[0].node == leader].node;
    if (change == MOVE || change == ADD) j.to = coordinator()->node_id % REPLICAS + 1;
    ck_assert(!has_member(&before, j.to));
    j.partition = before.id;
    j.range_epoch = before.range_epoch;
    j.conf_epoch = before.conf_epoch;
    return j;
}

static uint32_t open_jobs(void)
{
    uint32_t count;
    (void)jobs_listed(coordinator(), &count);
    return count;
}

static void begin(const struct kv_job *j)
{
    struct kv_buf bytes = {0};
    uint32_t count;
    kv_job_encode(j, &bytes);
    struct kv_slice args[2] = {kv_str(kv_job_kind_text(j->kind)), kv_buf_slice(&bytes)};
    defaults.keyspace = KV_KEYSPACE_SYSTEM;
    const char *text = ask_args(coordinator()->node_id, KV_OP_JOBOPEN, args, 2);
    ck_assert_msg(last.err == KV_OK, "%s", text);
    kv_buf_free(&bytes);
    RUN_UNTIL(open_jobs() == 1 && jobs_listed(coordinator(), &count)->state == KV_JOB_RUNNING)
    job_id[kv_format_i64((int64_t)jobs_listed(coordinator(), &count)->id, job_id)] = '\0';
    run_ms(50); /* its request reaches the leader */
}

static void cancel(void)
{
    struct kv_slice args[2] = {kv_str(job_id), kv_str("cancel")};
    const char *text = ask_args(coordinator()->node_id, KV_OP_JOBSET, args, 2);
    ck_assert_msg(last.err == KV_OK, "%s", text);
}

static enum kv_job_state job_state(void)
{
    struct kv_arena arena = {0};
    struct resp_value v;
    struct kv_job j;
    ask_args(coordinator()->node_id, KV_OP_JOBSHOW, (struct kv_slice[]){kv_str(job_id)}, 1);
    struct kv_slice reply = kv_buf_slice(&last.text);
    ck_assert_int_eq(last.err, KV_OK);
    ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &v), KV_OK);
    ck_assert_int_eq(kv_job_decode(v.text, &arena, &j), KV_OK);
    kv_arena_free(&arena);
    return j.state;
}

static bool has_changed(void)
{
    const struct descriptor *d = map_descriptor(map_find(coordinator(), kv_key_slice(&key)));
    bool is_same = d->id == before.id && d->replica_count == before.replica_count;
    for (uint32_t i = 0; i < before.replica_count; i++) is_same = is_same && has_member(d, before.replicas[i].node);
    return !is_same;
}

START_TEST(a_job_cancelled_before_its_entry_commits_tells_what_happened)
{
    enum hold hold = (enum hold)(_i / CHANGES);
    struct kv_job j = plan((enum change)(_i % CHANGES));
    uint32_t leader = map_leader(map_get(coordinator(), before.id));
    static const uint32_t hold_ms[HOLDS] = {400, 5000, 15000, 4500};
    for (uint32_t i = 0; i < before.replica_count; i++) {
        uint32_t node = before.replicas[i].node;
        if (node == leader) continue;
        if (hold == HUNG_DISKS) disk_sim_hang(cluster_disk(cluster, node), true, false);
        else sim_host_pause(cluster_host(cluster, node), KV_MS(hold_ms[hold]));
    }
    begin(&j);
    cancel();
    if (hold == PAUSE_AND_NEW_COORDINATOR) cluster_crash(cluster, coordinator()->node_id, SIM_KILL);
    run_ms(hold_ms[hold]);
    for (uint32_t i = 0; i < before.replica_count; i++)
        disk_sim_hang(cluster_disk(cluster, before.replicas[i].node), false, false);
    run_ms(15000);
    ck_assert_int_eq(job_state(), has_changed() ? KV_JOB_DONE : KV_JOB_CANCELLED);
    /* After a stall a small replica may be complete before the coordinator hears of it. */
    if (j.to != 0 && hold == SHORT_PAUSE) ck_assert_msg(!has_changed(), "the replica was not taken back");
    finish();
}
END_TEST

START_TEST(a_job_that_no_leader_can_have_heard_of_is_cancelled_at_once)
{
    struct kv_job j = plan((enum change)_i);
    for (uint32_t i = 0; i < before.replica_count; i++) cluster_crash(cluster, before.replicas[i].node, SIM_KILL);
    run_ms(3000);
    begin(&j);
    cancel();
    run_ms(4000); /* its request times out */
    ck_assert_int_eq(job_state(), KV_JOB_CANCELLED);
    finish();
}
END_TEST

/* _i: whether the request is forwarded. */
START_TEST(a_quiet_leader_confirms_a_cancel_at_the_first_try)
{
    char command[64];
    (void)plan(MOVE);
    run_ms(10000);
    uint32_t leader = map_leader(map_get(coordinator(), before.id));
    ck_assert(raft_is_quiet(worker_group(cluster_worker(cluster, leader), before.id)->raft));
    (void)snprintf(command, sizeof command, "KVMOVE %u 0 0 %llu", before.id,
                   (unsigned long long)descriptor_epochs(&before));
    ck_assert_str_eq(ask(_i ? cluster_coordinator(cluster) : leader, command), "+OK\r\n");
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("cancel");
    TCase *tc = tcase_create("cancel");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_job_cancelled_before_its_entry_commits_tells_what_happened, 0, CHANGES * HOLDS);
    tcase_add_loop_test(tc, a_job_that_no_leader_can_have_heard_of_is_cancelled_at_once, 0, CHANGES);
    tcase_add_loop_test(tc, a_quiet_leader_confirms_a_cancel_at_the_first_try, 0, 2);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
