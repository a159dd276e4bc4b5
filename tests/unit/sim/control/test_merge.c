#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/control/jobs_impl.h"
#include "server/control/state.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/sim/transactions.h"

static bool is_frozen(uint32_t node)
{
    const struct partition *p;
    for (uint32_t i = 0; (p = map_at(cluster_worker(cluster, node), i)) != NULL; i++)
        if (map_descriptor(p)->frozen_merge != 0) return true;
    return false;
}

/* The follower dies before it has confirmed the freeze, so the merge cannot go on. */
START_TEST(a_follower_that_dies_in_a_merge_costs_no_client_an_error)
{
    struct answer merge = {0};
    start_partitioned();
    uint32_t driver = leader_of("h"), victim = 1;
    while (victim == driver || victim == leader_of("a")) victim++;
    defaults.deadline_ms = 10000; /* a job waits longer than a client */
    send_reshape(driver, KV_OP_KVMERGE, "h", &merge);
    defaults.deadline_ms = 0;
    RUN_UNTIL(is_frozen(driver))
    cluster_crash(cluster, victim, (enum sim_death)_i);
    ck_assert_str_eq(ask(driver, "SET i 1"), "+OK\r\n");
    const char *why = wait_for(&merge);
    ck_assert_msg(merge.err == KV_UNAVAILABLE && strstr(why, "is down") != NULL, "%s: %s", kv_err_name(merge.err), why);
    kv_buf_free(&merge.text);
}
END_TEST

static void open_job(struct worker *w, enum kv_job_kind kind, const struct kv_key *at, bool is_automatic)
{
    const struct descriptor *d = map_descriptor(map_find(w, kv_key_slice(at)));
    struct kv_job j = {.kind = kind,
                       .partition = d->id,
                       .other = kind == KV_JOB_MERGE ? map_ending(w, kv_key_slice(at))->id : 0,
                       .keyspace = d->keyspace,
                       .key = kv_key_slice(at),
                       .range_epoch = d->range_epoch,
                       .automatic = is_automatic,
                       .reason = kv_str("a test")};
    struct kv_buf bytes = {0};
    kv_job_encode(&j, &bytes);
    defaults.keyspace = KV_KEYSPACE_SYSTEM;
    struct kv_slice args[] = {kv_str(kv_job_kind_text(kind)), kv_buf_slice(&bytes)};
    const char *reply = ask_args(w->node_id, KV_OP_JOBOPEN, args, 2);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    kv_buf_free(&bytes);
}

static void write_for(uint32_t node, uint32_t ms)
{
    for (uint64_t end_ns = sim_now_ns(sim) + KV_MS(ms); sim_now_ns(sim) < end_ns; run_for(KV_MS(50))) {
        const char *reply = ask(node, "MSET a 1 i 1");
        ck_assert_msg(last.err == KV_OK, "%s: %s", kv_err_name(last.err), reply);
        reply = ask(node, "GET i");
        ck_assert_msg(last.err == KV_OK, "%s: %s", kv_err_name(last.err), reply);
    }
}

/* The follower answers, so it counts as healthy. An automatic merge that was given up is planned again. The loop varies
 * who asks, and whether the follower's checkpoints hang or each of its syncs takes 1.5 s. */
START_TEST(no_partition_freezes_for_a_slow_follower)
{
    enum { SECONDS = 20, PAUSE_S_MAX = 64 };
    bool is_automatic = _i % 2 == 1;
    uint32_t slow = 1;
    struct kv_key at;
    start_partitioned();
    uint32_t keyspace = defaults.keyspace;
    struct worker *w = cluster_worker(cluster, cluster_coordinator(cluster));
    while (slow == w->node_id) slow++;
    ck_assert_int_eq(kv_key_range(keyspace, kv_str("h"), &at), KV_OK);
    cluster_transfer(cluster, slow);
    if (_i < 2) disk_sim_hang(cluster_disk(cluster, slow), false, true);
    else disk_sim_slow(cluster_disk(cluster, slow), 1500, 1500);
    run_for(KV_MS(500));
    for (int step = 0; step < 10 * SECONDS; step++) {
        if (step == 0 || (is_automatic && w->control->placements->open_count == 0))
            open_job(w, KV_JOB_MERGE, &at, is_automatic);
        defaults.keyspace = keyspace;
        write_for(w->node_id, 100);
        ck_assert_uint_eq(map_descriptor(map_find(w, kv_key_slice(&at)))->frozen_merge, 0);
    }
    RUN_UNTIL(jobs_pause_merges(w))
    ck_assert_msg(!jobs_advance_on(w, map_find(w, kv_key_slice(&at))->id), "it uses up coordinator.moves");

    disk_sim_hang(cluster_disk(cluster, slow), false, false);
    disk_sim_slow(cluster_disk(cluster, slow), 1, 1);
    for (int second = 0; second < PAUSE_S_MAX && map_ending(w, kv_key_slice(&at)) != NULL; second++) {
        if (is_automatic && w->control->placements->open_count == 0) open_job(w, KV_JOB_MERGE, &at, true);
        run_for(KV_SECONDS(1));
    }
    ck_assert_msg(map_ending(w, kv_key_slice(&at)) == NULL, "no merge after the disk is back");
}
END_TEST

/* No rehearsal foresees these: a follower's disk hangs, or the driver dies. */
START_TEST(a_freeze_ends_within_the_deadline_of_clients)
{
    struct answer merge = {0};
    start_partitioned();
    uint32_t client = leader_of("h"), victim = 1;
    while (victim == client || victim == leader_of("a")) victim++;
    defaults.deadline_ms = 10000;
    send_reshape(_i == 0 ? client : victim, KV_OP_KVMERGE, "h", &merge);
    defaults.deadline_ms = 0;
    RUN_UNTIL(is_frozen(client))
    if (_i == 0) disk_sim_hang(cluster_disk(cluster, victim), true, true);
    else cluster_crash(cluster, victim, SIM_POWER);
    ck_assert_str_eq(ask(client, "SET i 1"), "+OK\r\n");
    if (_i == 0) ck_assert_ptr_nonnull(strstr(wait_for(&merge), "made none in time"));
    kv_buf_free(&merge.text);
}
END_TEST

/* The loop varies the job: a split, a move between two healthy nodes, a move to the slow node, and one from it. */
START_TEST(splits_and_moves_beside_a_slow_disk_cost_no_client_an_error)
{
    struct kv_key at;
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_placement});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("t"), .kind = KV_KEY_RANGE, .replicas = 3});
    uint32_t keyspace = defaults.keyspace, leader = leader_of("a"), follower = 1, outsider = 1;
    struct worker *w = cluster_worker(cluster, leader);
    ck_assert_int_eq(kv_key_range(keyspace, kv_str("h"), &at), KV_OK);
    struct descriptor before = *map_descriptor(map_find(w, kv_key_slice(&at)));
    while (follower == leader || !has_member(&before, follower)) follower++;
    while (has_member(&before, outsider)) outsider++;
    uint32_t slow = _i == 2 ? outsider : follower;
    cluster_transfer(cluster, slow);
    disk_sim_slow(cluster_disk(cluster, slow), 1500, 1500);
    write_for(leader, 1000);
    struct kv_job move = {.kind = KV_JOB_MOVE,
                          .partition = before.id,
                          .keyspace = keyspace,
                          .from = _i == 3 ? slow : leader,
                          .to = outsider,
                          .reason = kv_str("a test")};
    if (_i == 0) open_job(w, KV_JOB_SPLIT, &at, true);
    else job_ask(node_of(cluster, leader), &move);
    defaults.keyspace = keyspace;
    write_for(leader, 25000);
    const struct descriptor *after = map_descriptor(map_find(w, kv_key_slice(&at)));
    ck_assert(_i == 0 ? after->id != before.id : has_member(after, outsider) && !has_member(after, move.from));
}
END_TEST

/* The slow follower holds the merge up, and the merge holds both of its partitions. */
START_TEST(a_merge_that_keeps_timing_out_gives_way_to_a_drain)
{
    struct kv_key at;
    char drain[32];
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_placement});
    struct worker *w = cluster_worker(cluster, cluster_coordinator(cluster));
    kv_key_slot_start(KV_KEYSPACE_DEFAULT, 1, &at);
    open_job(w, KV_JOB_SPLIT, &at, false);
    run_for(KV_SECONDS(3));
    const struct descriptor *d = map_descriptor(map_find(w, kv_key_slice(&at)));
    uint32_t right = d->id, slow = d->replicas[d->replicas[0].node == w->node_id].node;
    disk_sim_hang(cluster_disk(cluster, slow), false, true);
    open_job(w, KV_JOB_MERGE, &at, false);
    RUN_UNTIL(jobs_pause_merges(w))
    cluster_coordinate(cluster, true);
    (void)snprintf(drain, sizeof drain, "KSNODE %u draining JOB", slow);
    const char *reply = ask(w->node_id, drain);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    run_for(KV_SECONDS(60));
    d = map_descriptor(map_get(w, right));
    for (uint32_t i = 0; i < d->replica_count; i++) ck_assert_uint_ne(d->replicas[i].node, slow);
}
END_TEST

static void assert_job_is_done(const struct worker *w, uint64_t id)
{
    char text[21];
    struct resp_value v;
    struct kv_arena arena = {0};
    struct kv_job j;
    struct kv_slice arg = kv_slice(text, kv_format_i64((int64_t)id, text));
    ask_args(w->node_id, KV_OP_JOBSHOW, &arg, 1);
    struct kv_slice reply = kv_buf_slice(&last.text);
    ck_assert_int_eq(resp_next(&reply, SIZE_MAX, &v), KV_OK);
    ck_assert_int_eq(kv_job_decode(v.text, &arena, &j), KV_OK);
    ck_assert_msg(j.state == KV_JOB_DONE, "%s %s: %.*s", kv_job_kind_text(j.kind), kv_job_state_text(j.state),
                  (int)j.note.size, (const char *)j.note.data);
    kv_arena_free(&arena);
}

static bool met_gap; /* no partition in the runner's map had the key */

static void run_job(enum kv_job_kind kind, uint16_t slot)
{
    struct kv_key at;
    struct worker *w = cluster_worker(cluster, cluster_coordinator(cluster));
    struct jobs *jobs = w->control->placements;
    kv_key_slot_start(KV_KEYSPACE_DEFAULT, slot, &at);
    open_job(w, kind, &at, false);
    RUN_UNTIL(jobs->open_count == 1)
    uint64_t id = jobs->open[0].id;
    for (int ms = 0; jobs->open_count > 0; ms++) {
        ck_assert_int_lt(ms, 30000);
        if (map_find(w, kv_key_slice(&at)) == NULL && !jobs->runs[0].asks) {
            met_gap = true;
            jobs->runs[0].again_ns = 0; /* its next look is due just now */
            jobs_changed(w);
            jobs_tick(w, env_now_ns(w->env));
        }
        run_for(KV_MS(1));
    }
    assert_job_is_done(w, id);
}

/* The runner hears of a split's parent before its child. */
START_TEST(splits_and_merges_succeed_in_a_healthy_cluster)
{
    enum { SPLITS = 8 };
    start((struct cluster_options){.nodes = 5, .replicas = 3, .tune = keep_placement});
    run_for(KV_SECONDS(30)); /* the runner expects to have heard of all partitions by then */
    met_gap = false;
    for (int slot = SPLITS; slot > 0; slot--) run_job(KV_JOB_SPLIT, (uint16_t)slot);
    run_for(KV_SECONDS(10));
    for (int slot = 1; slot <= SPLITS; slot++) run_job(KV_JOB_MERGE, (uint16_t)slot);
    ck_assert(met_gap);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("merge");
    TCase *tc = tcase_create("merge");
    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, NULL, finish);
    tcase_add_loop_test(tc, a_follower_that_dies_in_a_merge_costs_no_client_an_error, SIM_KILL, SIM_POWER + 1);
    tcase_add_loop_test(tc, no_partition_freezes_for_a_slow_follower, 0, 4);
    tcase_add_loop_test(tc, a_freeze_ends_within_the_deadline_of_clients, 0, 2);
    tcase_add_loop_test(tc, splits_and_moves_beside_a_slow_disk_cost_no_client_an_error, 0, 4);
    tcase_add_test(tc, a_merge_that_keeps_timing_out_gives_way_to_a_drain);
    tcase_add_test(tc, splits_and_merges_succeed_in_a_healthy_cluster);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
