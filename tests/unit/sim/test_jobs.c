#include "client/base/text.h"
#include "server/control/jobs_impl.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/nodes.h"
#include "server/request/request.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/unit.h"
#include "server/control/state.h"
#include <sodium.h>

/* Who runs a job judges by its map, which may be behind: that a partition's replicas once were as a move wants them, or that one began
 * or did not begin at a key, says nothing about a job that was planned later, after that had changed again. */
enum { NODES = 5,
       REPLICAS = 3 };

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false; /* no jobs but the test's */
}

static struct sim *sim;
static struct cluster *c;

static void run_for(uint64_t seconds)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(seconds));
}

static void setup(void)
{
    sim = sim_create(&(struct sim_options){.seed = 9, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 300000}});
    ck_assert_ptr_nonnull(sim);
    c = cluster_create(&(struct cluster_options){
        .sim = sim, .nodes = NODES, .replicas = REPLICAS, .seed = 9, .tune = tune, .sync_min_ns = 100000, .sync_max_ns = 200000});
    ck_assert_ptr_nonnull(c);
    for (uint32_t i = 1; i <= NODES; i++) ck_assert(cluster_start(c, i));
    run_for(10);
}

static void teardown(void)
{
    cluster_destroy(c);
    sim_destroy(sim);
}

static struct worker *coordinator(void)
{
    uint32_t node = cluster_coordinator(c);
    ck_assert_msg(node != 0, "nobody leads partition 0");
    return cluster_worker(c, node);
}

static void ck_assert_runs(const struct worker *w, uint64_t fence)
{
    ck_assert_uint_eq(w->control->placements->open_count, 1);
    ck_assert_int_eq(w->control->placements->open[0].state, KV_JOB_RUNNING);
    ck_assert_uint_eq(w->control->placements->open[0].fence, fence);
}

/* From a node that has none to one that has a voter: as if that had been done. */
static struct kv_job done_before(const struct descriptor *d)
{
    struct kv_job j = {.kind = KV_JOB_MOVE, .partition = d->id, .keyspace = d->keyspace, .to = d->replicas[0].node, .range_epoch = d->range_epoch, .reason = kv_str("a test")};
    for (uint32_t node = 1; node <= NODES; node++) {
        uint32_t at = 0;
        while (at < d->replica_count && d->replicas[at].node != node) at++;
        if (at == d->replica_count) j.from = node;
    }
    return j;
}

START_TEST(a_move_is_not_done_by_an_earlier_epoch)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 1));
    struct kv_job j = done_before(d);
    ck_assert_uint_ne(j.from, 0);
    j.conf_epoch = d->conf_epoch + 1; /* which this node has yet to hear of */
    jobs_open(w, &j);
    run_for(5);
    ck_assert(coordinator() == w);
    ck_assert_runs(w, 1);
    d = map_descriptor(map_get(w, 2));
    j = done_before(d);
    j.conf_epoch = d->conf_epoch;
    jobs_open(w, &j);
    run_for(5);
    ck_assert_uint_eq(w->control->placements->open_count, 1); /* that one was done, and is */
    ck_assert_uint_eq(w->control->placements->open[0].partition, 1);
}
END_TEST

/* The second runner cannot know what the first one asked for, so it goes by the map alone. */
static struct worker *succeeded(struct worker *w)
{
    uint32_t before = w->node_id;
    cluster_crash(c, before, SIM_KILL);
    run_for(10);
    ck_assert_uint_ne(coordinator()->node_id, before);
    return coordinator();
}

START_TEST(a_split_is_not_done_by_an_earlier_epoch)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 2));
    struct kv_job j = {.kind = KV_JOB_SPLIT, .partition = d->id, .keyspace = d->keyspace, .key = kv_key_slice(&d->from), .reason = kv_str("a test")};
    j.range_epoch = d->range_epoch + 1; /* it was merged with the one before it, and this node has yet to hear of that */
    jobs_open(w, &j);
    run_for(5);
    ck_assert_runs(w, 1);
    w = succeeded(w);
    ck_assert_runs(w, 2);
    run_for(60); /* nobody ever tells */
    ck_assert_uint_eq(coordinator()->control->placements->open_count, 0);
}
END_TEST

START_TEST(a_merge_is_not_refused_by_an_earlier_epoch)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 2));
    struct kv_key inside;
    kv_key_slot_start(d->keyspace, (uint16_t)(kv_key_slot(kv_key_slice(&d->from)) + 1), &inside);
    struct kv_job j = {.kind = KV_JOB_MERGE, .partition = 99, .other = d->id, .keyspace = d->keyspace, .key = kv_key_slice(&inside), .reason = kv_str("a test")};
    j.range_epoch = d->range_epoch + 1; /* it was split there, and this node has yet to hear of that */
    jobs_open(w, &j);
    run_for(5);
    ck_assert_runs(w, 1);
    w = succeeded(w);
    ck_assert_runs(w, 2);
    run_for(60);
    ck_assert_uint_eq(coordinator()->control->placements->open_count, 0);
}
END_TEST

/* It was absorbed before this runner began, and nobody tells of what is no more; but the partitions it heard of have all keys. */
START_TEST(a_move_of_a_partition_that_is_no_more_ends)
{
    struct worker *w = coordinator();
    struct kv_job j = done_before(map_descriptor(map_get(w, 1)));
    j.partition = 99;
    j.automatic = true;
    jobs_open(w, &j);
    run_for(10);
    ck_assert_uint_eq(coordinator()->control->placements->open_count, 0);
}
END_TEST

/* The replica that it was to move has gone another way since; the coordinator, whose plan it was, makes another. */
START_TEST(a_plan_whose_replica_has_left_is_given_up_at_once)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 1));
    struct kv_job j = done_before(d);
    j.to = 0;
    for (uint32_t node = 1; node <= NODES; node++) {
        uint32_t at = 0;
        while (at < d->replica_count && d->replicas[at].node != node) at++;
        if (at == d->replica_count && node != j.from) j.to = node;
    }
    ck_assert_uint_ne(j.to, 0);
    j.conf_epoch = d->conf_epoch;
    j.automatic = true;
    jobs_open(w, &j);
    run_for(10);
    ck_assert_uint_eq(coordinator()->control->placements->open_count, 0);
}
END_TEST

static enum kv_err said;
static char why_not[256];

static void answered(struct request *r, const struct kv_reply *reply)
{
    (void)r;
    said = reply->err;
    snprintf(why_not, sizeof why_not, "%.*s", (int)reply->detail.size, reply->detail.size == 0 ? "" : (const char *)reply->detail.data);
}

/* The answer stands in `said` once it is there; before that `said` is KV_BUSY. */
static void ask(struct worker *w, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    struct request *r = request_make(w);
    ck_assert_ptr_nonnull(r);
    said = KV_BUSY;
    r->done = answered;
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = count, .keyspace = KV_KEYSPACE_DEFAULT};
    request_start(r);
}

START_TEST(a_paused_merge_is_not_refused_by_an_earlier_epoch)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 2));
    struct kv_key inside;
    char id[21];
    kv_key_slot_start(d->keyspace, (uint16_t)(kv_key_slot(kv_key_slice(&d->from)) + 1), &inside);
    struct kv_job j = {.kind = KV_JOB_MERGE, .partition = 99, .other = d->id, .keyspace = d->keyspace};
    j.key = kv_key_slice(&inside);
    j.range_epoch = d->range_epoch + 1;
    j.reason = kv_str("a test");
    jobs_open(w, &j);
    run_for(1);
    ck_assert_runs(w, 1);
    struct kv_slice job = kv_slice(id, kv_format_i64((int64_t)w->control->placements->open[0].id, id));
    ask(w, KV_OP_JOBSET, (struct kv_slice[]){job, kv_str("pause")}, 2);
    run_for(40);
    ck_assert_msg(said == KV_OK, "%s", why_not);
    ck_assert_uint_eq(w->control->placements->open_count, 1);
}
END_TEST

/* Of `default` nobody declared how many: on the map it is one more wherever a replica is on its way. */
START_TEST(an_alteration_without_a_number_means_as_many_as_are_wanted)
{
    struct worker *w = coordinator();
    struct kv_job j = done_before(map_descriptor(map_get(w, 1)));
    j.to = j.from;
    j.from = 0;
    jobs_open(w, &j);
    run_for(5);
    ck_assert_uint_eq(map_descriptor(map_get(w, 1))->replica_count, REPLICAS + 1);

    struct kv_keyspace k = *keyspaces_find(w, KV_KEYSPACE_DEFAULT);
    struct kv_buf bytes = {0};
    ck_assert_uint_eq(k.replicas, 0);
    kv_keyspace_encode(&k, &bytes);
    struct kv_slice args[2] = {k.name, kv_buf_slice(&bytes)};
    ask(w, KV_OP_KSALTER, args, 2);
    kv_buf_free(&bytes);
    run_for(5);
    ck_assert_msg(said == KV_OK, "%s", why_not);
    ck_assert_uint_eq(keyspaces_find(w, KV_KEYSPACE_DEFAULT)->replicas, REPLICAS);
}
END_TEST

/* kvctl looks before it asks; others may not, or the map has changed since. Of two nodes that are left for replicas both hold one of partition 1. */
START_TEST(a_drain_that_could_not_end_is_refused)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 1));
    uint32_t left = d->replicas[0].node, other = d->replicas[1].node;
    for (uint32_t node = 1; node <= NODES; node++) {
        char digits[2] = {(char)('0' + node), 0};
        if (node == left || node == other) continue;
        ask(w, KV_OP_KSNODE, (struct kv_slice[]){kv_str(digits), kv_str("cordoned")}, 2);
        run_for(1);
        ck_assert_msg(said == KV_OK, "%s", why_not);
    }
    char digits[2] = {(char)('0' + left), 0};
    ask(w, KV_OP_KSNODE, (struct kv_slice[]){kv_str(digits), kv_str("draining"), kv_str("JOB")}, 3);
    run_for(1);
    ck_assert_int_eq(said, KV_CONDITION);
    ck_assert_ptr_nonnull(strstr(why_not, "no other node to go to"));
    ask(w, KV_OP_KSNODE, (struct kv_slice[]){kv_str(digits), kv_str("draining"), kv_str("FORCE")}, 3);
    run_for(1);
    ck_assert_msg(said == KV_OK, "%s", why_not);
}
END_TEST

/* Between two configurations there is no way back, for whoever asks just then; a moment later it is done. */
START_TEST(a_move_between_configurations_is_not_taken_back)
{
    struct worker *w = coordinator();
    struct kv_job j = done_before(map_descriptor(map_get(w, 1)));
    uint32_t to = j.from;
    j.from = j.to;
    j.to = to;
    j.conf_epoch = map_descriptor(map_get(w, 1))->conf_epoch;
    jobs_open(w, &j);
    for (uint32_t steps = 0; !descriptor_is_joint(map_descriptor(map_get(w, 1))); steps++) {
        ck_assert_uint_lt(steps, 100000);
        sim_run_until(sim, sim_now_ns(sim) + 100000);
    }
    ck_assert_uint_eq(w->control->placements->open_count, 1);
    char digits[21];
    struct kv_slice args[2] = {kv_slice(digits, kv_format_i64((int64_t)w->control->placements->open[0].id, digits)), kv_str("cancel")};
    ask(w, KV_OP_JOBSET, args, 2);
    ck_assert_int_eq(said, KV_CONDITION);
    ck_assert_ptr_nonnull(strstr(why_not, "cannot be taken back"));
    run_for(5);
    ck_assert_uint_eq(w->control->placements->open_count, 0);
    const struct descriptor *d = map_descriptor(map_get(w, 1));
    uint32_t at = 0;
    while (at < d->replica_count && d->replicas[at].node != to) at++;
    ck_assert_uint_lt(at, d->replica_count);
}
END_TEST

/* It is removed just as a replica is to set out for it, without a job. Partition 0 orders the two. */
START_TEST(no_replica_sets_out_for_a_node_that_is_being_removed)
{
    char why[256];
    struct worker *w = coordinator();
    uint32_t left = w->node_id % NODES + 1;
    char digits[2] = {(char)('0' + left), 0};
    cluster_coordinate(c, true);
    ask(w, KV_OP_KSNODE, (struct kv_slice[]){kv_str(digits), kv_str("draining")}, 2);
    run_for(20);
    ck_assert_msg(cluster_drained(c, why, sizeof why), "%s", why);
    cluster_coordinate(c, false);

    w = coordinator();
    uint32_t before = map_descriptor(map_get(w, 1))->conf_epoch;
    ask(w, KV_OP_KVMOVE, (struct kv_slice[]){kv_str("1"), kv_str("0"), kv_str(digits)}, 3);
    ask(w, KV_OP_KSNODE, (struct kv_slice[]){kv_str(digits), kv_str("removed")}, 2);
    run_for(5);
    ck_assert_msg(said == KV_CONDITION, "%s", why_not);
    ck_assert_int_eq(nodes_find(w, left)->state, KV_NODE_REMOVED);
    const struct descriptor *d = map_descriptor(map_get(w, 1));
    ck_assert_uint_eq(d->conf_epoch, before);
    ck_assert_uint_eq(d->replica_count, REPLICAS);
}
END_TEST

/* What a drained node has leaves replica by replica, two at a time. Where nobody is served there is nothing to wait for between them. */
START_TEST(moves_follow_each_other_in_calm_times)
{
    enum { DRAINS_LAST = 4 * 8 }; /* as cluster_drain() draws it */
    char why[256];
    cluster_coordinate(c, true);
    run_for(10);
    ck_assert(cluster_drain(c, coordinator()->node_id, DRAINS_LAST));
    run_for(1);
    ck_assert(!cluster_drained(c, why, sizeof why));
    run_for(1); /* more than four if each move waited for the next look */
    ck_assert_msg(cluster_drained(c, why, sizeof why), "%s", why);
}
END_TEST

static void give_up_soon(void)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        node_of(c, node)->config.coordinator_dead = KV_SECONDS(5);
        node_of(c, node)->config.coordinator_moves = 1;
    }
}

START_TEST(a_merge_with_a_dead_replica_freezes_nothing_and_lets_it_heal)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 2));
    struct kv_key at;
    kv_key_slot_start(d->keyspace, (uint16_t)(kv_key_slot(kv_key_slice(&d->from)) + 1), &at);
    struct kv_job j = {.kind = KV_JOB_SPLIT, .partition = 2, .keyspace = d->keyspace, .key = kv_key_slice(&at)};
    j.range_epoch = d->range_epoch;
    j.reason = kv_str("a test");
    jobs_open(w, &j);
    run_for(3);
    const struct partition *right = map_find(w, j.key);
    ck_assert_uint_ne(right->id, 2);
    d = map_descriptor(right);
    uint32_t dead = d->replicas[d->replicas[0].node == w->node_id].node;
    const struct partition *replica = map_get(cluster_worker(c, d->replicas[2].node), right->id);
    give_up_soon();
    cluster_crash(c, dead, SIM_KILL);
    run_for(1);
    j.kind = KV_JOB_MERGE;
    j.partition = right->id;
    j.other = 2;
    j.range_epoch = map_descriptor(right)->range_epoch;
    jobs_open(w, &j);
    run_for(1);
    for (int step = 0; step < 30; step++) {
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(100));
        ck_assert_uint_eq(map_descriptor(replica)->frozen_merge, 0);
    }
    cluster_coordinate(c, true);
    run_for(40);
    ck_assert_uint_eq(nodes_replicas(coordinator(), dead), 0);
}
END_TEST

static void cancelled(struct request *r, const struct kv_reply *reply)
{
    (void)r;
    ck_assert_int_eq(reply->err, KV_OK);
}

static void cancel_running(struct worker *w, const struct kv_job *j)
{
    char id[21];
    jobs_open(w, j);
    run_for(1);
    ck_assert_runs(w, 1);
    struct kv_slice args[] = {kv_slice(id, kv_format_i64((int64_t)w->control->placements->open[0].id, id)),
                              kv_str("cancel")};
    struct request *r = request_make(w);
    ck_assert_ptr_nonnull(r);
    r->body = (struct kv_request){.op = KV_OP_JOBSET, .args = args, .arg_count = 2};
    r->done = cancelled;
    request_start(r);
    run_for(1);
    ck_assert_uint_eq(w->control->placements->open_count, 0);
}

START_TEST(a_running_split_or_merge_is_cancelled)
{
    struct worker *w = coordinator();
    const struct descriptor d = *map_descriptor(map_get(w, 2));
    struct kv_key inside;
    kv_key_slot_start(d.keyspace, (uint16_t)(kv_key_slot(kv_key_slice(&d.from)) + 1), &inside);
    struct kv_job j = {.kind = KV_JOB_SPLIT, .partition = 2, .keyspace = d.keyspace, .key = kv_key_slice(&inside)};
    j.range_epoch = d.range_epoch + 1; /* so that it waits */
    j.reason = kv_str("a test");
    cancel_running(w, &j);
    j.kind = KV_JOB_MERGE;
    j.other = 1;
    j.key = kv_key_slice(&d.from);
    cancel_running(w, &j);
    ck_assert_uint_eq(map_descriptor(map_get(w, 2))->range_epoch, d.range_epoch);
}
END_TEST

static void reshaped(struct request *r, const struct kv_reply *reply)
{
    *(int *)r->owner = (int)reply->err;
}

/* As soon as the job has taken effect, and before its runner looks again. */
static void undo_job(struct worker *w, struct kv_job *j, enum kv_op opposite)
{
    j->range_epoch = map_descriptor(map_find(w, j->key))->range_epoch;
    jobs_open(w, j);
    int err = KV_CONDITION;
    for (int ms = 0; ms < 5000 && err != KV_OK; ms++) {
        const struct partition *p = map_find(w, j->key);
        if (err > 0 && p != NULL && map_descriptor(p)->range_epoch > j->range_epoch) {
            struct request *r = request_make(w);
            r->done = reshaped;
            r->owner = &err;
            r->internal = true;
            r->body = (struct kv_request){
                .op = opposite, .args = &j->key, .arg_count = 1, .keyspace = j->keyspace, .deadline_ms = 1000};
            err = -1;
            request_start(r);
        }
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(1));
    }
    ck_assert_int_eq(err, KV_OK);
    ck_assert_runs(w, 1);
    run_for(5);
    ck_assert_uint_eq(w->control->placements->open_count, 0);
    ck_assert_uint_eq(map_descriptor(map_find(w, j->key))->range_epoch, j->range_epoch + 2);
}

START_TEST(a_split_or_merge_that_was_undone_is_not_repeated)
{
    struct worker *w = coordinator();
    const struct descriptor *d = map_descriptor(map_get(w, 2));
    struct kv_key inside;
    kv_key_slot_start(d->keyspace, (uint16_t)(kv_key_slot(kv_key_slice(&d->from)) + 1), &inside);
    struct kv_job j = {.kind = KV_JOB_SPLIT, .partition = 2, .keyspace = d->keyspace, .key = kv_key_slice(&inside)};
    j.range_epoch = d->range_epoch;
    j.reason = kv_str("a test");
    if (_i == 1) {
        jobs_open(w, &j);
        run_for(3);
        j.kind = KV_JOB_MERGE;
        j.partition = map_find(w, j.key)->id;
        j.other = 2;
    }
    undo_job(w, &j, _i == 0 ? KV_OP_KVMERGE : KV_OP_KVSPLIT);
}
END_TEST

int main(void)
{
    if (sodium_init() < 0) return EXIT_FAILURE;
    Suite *suite = suite_create("jobs");
    TCase *tc = tcase_create("jobs");
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, a_move_is_not_done_by_an_earlier_epoch);
    tcase_add_test(tc, a_split_is_not_done_by_an_earlier_epoch);
    tcase_add_test(tc, a_merge_is_not_refused_by_an_earlier_epoch);
    tcase_add_test(tc, a_paused_merge_is_not_refused_by_an_earlier_epoch);
    tcase_add_test(tc, a_move_of_a_partition_that_is_no_more_ends);
    tcase_add_test(tc, a_plan_whose_replica_has_left_is_given_up_at_once);
    tcase_add_test(tc, an_alteration_without_a_number_means_as_many_as_are_wanted);
    tcase_add_test(tc, a_drain_that_could_not_end_is_refused);
    tcase_add_test(tc, a_move_between_configurations_is_not_taken_back);
    tcase_add_test(tc, no_replica_sets_out_for_a_node_that_is_being_removed);
    tcase_add_test(tc, moves_follow_each_other_in_calm_times);
    tcase_add_test(tc, a_merge_with_a_dead_replica_freezes_nothing_and_lets_it_heal);
    tcase_add_test(tc, a_running_split_or_merge_is_cancelled);
    tcase_add_loop_test(tc, a_split_or_merge_that_was_undone_is_not_repeated, 0, 2);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
