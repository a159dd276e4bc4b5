/* Rebuilds of a running node's replica, whose snapshot ends the old voter, while other things go wrong. */
#include "server/protocol/admin/survey.h"
#include "server/replica/group/group.h"
#include "server/replica/reshape/member.h"
#include "server/replica/snapshot/transfer.h"
#include "tests/unit/sim/commands.h"

enum { COPY_MS = 4000 }; /* about so long takes a snapshot */
static uint32_t id, leader, rebuilt, other;
static raft_id old_voter;

static void tune(void *context, struct config *c)
{
    (void)context;
    c->storage_segment = c->storage_segment_max = c->storage_memtable = c->raft_log_keep = 64 << 10;
    c->snapshot_rate = 512 << 10;
}

static struct group *replica_on(uint32_t node)
{
    return worker_group(cluster_worker(cluster, node), id);
}

static void begin(uint32_t nodes)
{
    start((struct cluster_options){.nodes = nodes, .tune = tune});
    id = map_slot(cluster_worker(cluster, 1), kv_slot(kv_str("a")))->id;
    leader = leader_of("a");
    rebuilt = 1 + leader % nodes;
    other = 1 + rebuilt % nodes;
    old_voter = replica_on(rebuilt)->replica;
}

static void fill(void)
{
    static uint8_t value[8 << 10];
    for (uint32_t i = 0; i < 300; i++) {
        char key[16];
        randombytes_buf_deterministic(value, sizeof value, (uint8_t[randombytes_SEEDBYTES]){(uint8_t)i});
        (void)snprintf(key, sizeof key, "{a}%u", i);
        ask_args(leader, KV_OP_SET, (struct kv_slice[]){kv_str(key), kv_slice(value, sizeof value)}, 2);
        ck_assert_int_eq(last.err, KV_OK);
    }
    run_ms(2000);
}

static void begin_rebuild(void)
{
    ck_assert(member_rebuild(replica_on(leader), rebuilt));
    RUN_UNTIL(transfer_is_inbound(cluster_worker(cluster, rebuilt), id))
}

static void finish_rebuild(void)
{
    RUN_UNTIL(replica_on(rebuilt) != NULL && replica_on(rebuilt)->replica != old_voter)
    settle();
    ck_assert_str_eq(ask(rebuilt, "EXISTS {a}0 {a}299"), ":2\r\n");
    finish();
}

/* In the second round the other follower's disk is lost, so its own rebuild must come first. */
START_TEST(a_voter_stays_while_the_quorum_needs_it)
{
    begin(3);
    fill();
    begin_rebuild();
    cluster_crash(cluster, other, SIM_POWER);
    run_ms(3 * COPY_MS);
    ck_assert_str_eq(ask(leader, "SET a 1"), "+OK\r\n");
    ck_assert_uint_eq(replica_on(rebuilt)->replica, old_voter);
    if (_i == 1) cluster_wipe(cluster, other);
    ck_assert(cluster_start(cluster, other));
    finish_rebuild();
}
END_TEST

static bool is_ready(uint32_t node) /* as kvctl ready judges */
{
    struct survey *s = survey_create();
    for (uint32_t asked = 1; asked <= cluster_size(cluster); asked++) {
        if (!cluster_up(cluster, asked)) continue;
        json_t *status = json_loads(strchr(ask(asked, "KVSTATUS"), '\n') + 1, 0, NULL);
        ck_assert_ptr_nonnull(status);
        survey_add(s, status);
        json_decref(status);
    }
    bool is_yes = survey_is_whole(s, node).is_yes;
    survey_destroy(s);
    return is_yes;
}

START_TEST(a_node_is_not_ready_while_its_rebuild_is_postponed)
{
    begin(3);
    fill();
    begin_rebuild();
    cluster_crash(cluster, other, SIM_KILL);
    RUN_UNTIL(!descriptor_is_changing(&replica_on(leader)->descriptor))
    run_ms(2000);
    ck_assert(is_ready(leader));
    ck_assert(!is_ready(rebuilt));
    ck_assert(cluster_start(cluster, other));
    RUN_UNTIL((run_ms(20), is_ready(rebuilt)))
    ck_assert_uint_ne(replica_on(rebuilt)->replica, old_voter);
    finish_rebuild();
}
END_TEST

START_TEST(doctor_finds_the_majority_lost_if_a_node_fails_once_the_old_voter_is_gone)
{
    begin(3);
    fill();
    begin_rebuild();
    while (replica_on(rebuilt) != NULL) ck_assert(sim_step(sim));
    cluster_crash(cluster, other, SIM_KILL);
    run_ms(3 * COPY_MS);
    ck_assert_int_ne((ask(leader, "SET a 1"), last.err), KV_OK);
    ck_assert_ptr_nonnull(strstr(ask(leader, "KVDOCTOR"), "\"check\":\"majority_lost\""));
    ck_assert_ptr_null(strstr(ask(leader, "KVDOCTOR"), "kvctl node replace")); /* its guard would refuse */
    ck_assert_ptr_null(strstr(ask(rebuilt, "KVDOCTOR"), "kvctl node replace"));
    ck_assert(cluster_start(cluster, other));
    finish_rebuild();
}
END_TEST

START_TEST(a_rebuild_outlasts_an_absence_of_its_node)
{
    begin(3);
    fill();
    begin_rebuild();
    cluster_crash(cluster, rebuilt, SIM_KILL);
    RUN_UNTIL(!descriptor_is_changing(&replica_on(leader)->descriptor))
    ck_assert(cluster_start(cluster, rebuilt));
    finish_rebuild();
}
END_TEST

START_TEST(two_rebuilds_outlast_an_absence_of_their_nodes)
{
    begin(5);
    fill();
    raft_id second_voter = replica_on(other)->replica;
    begin_rebuild();
    RUN_UNTIL(member_rebuild(replica_on(leader), other))
    RUN_UNTIL(replica_on(leader)->descriptor.replica_count == 7)
    cluster_crash(cluster, rebuilt, SIM_KILL);
    cluster_crash(cluster, other, SIM_KILL);
    RUN_UNTIL(!descriptor_is_changing(&replica_on(leader)->descriptor))
    ck_assert(member_wants(replica_on(leader))); /* so the group does not go quiet */
    ck_assert(cluster_start(cluster, rebuilt) && cluster_start(cluster, other));
    RUN_UNTIL(replica_on(other) != NULL && replica_on(other)->replica != second_voter)
    finish_rebuild();
}
END_TEST

/* In the second round the next leader is the very voter that is to be rebuilt. */
START_TEST(a_postponed_rebuild_outlasts_its_leader)
{
    begin(3);
    fill();
    begin_rebuild();
    cluster_crash(cluster, other, SIM_KILL);
    RUN_UNTIL(!descriptor_is_changing(&replica_on(leader)->descriptor))
    run_ms(1000);
    cluster_crash(cluster, leader, SIM_KILL);
    ck_assert(cluster_start(cluster, _i == 0 ? leader : other));
    RUN_UNTIL(group_leads(replica_on(rebuilt)) || (_i == 0 && group_leads(replica_on(leader))))
    ck_assert(cluster_start(cluster, _i == 0 ? other : leader));
    /* It adds its successor before it hands over, since a leader of an earlier release would not. */
    RUN_UNTIL(_i == 0 || !group_leads(replica_on(rebuilt)))
    ck_assert(_i == 0 || descriptor_is_changing(&replica_on(rebuilt)->descriptor));
    finish_rebuild();
}
END_TEST

static struct group *right_side_on(uint32_t node)
{
    struct worker *w = cluster_worker(cluster, node);
    const struct partition *p = map_slot(w, kv_slot(kv_str("a")));
    return p == NULL || p->id == id ? NULL : worker_group(w, p->id);
}

static void split(void)
{
    cluster_divide(cluster, leader, kv_slot(kv_str("a")));
    RUN_UNTIL(right_side_on(rebuilt) != NULL && right_side_on(leader) != NULL)
}

START_TEST(both_sides_of_a_split_are_rebuilt)
{
    begin(3);
    fill();
    begin_rebuild();
    split();
    ck_assert_uint_eq(right_side_on(rebuilt)->replica, old_voter);
    RUN_UNTIL(right_side_on(rebuilt) != NULL && right_side_on(rebuilt)->replica != old_voter)
    finish_rebuild();
}
END_TEST

START_TEST(a_partition_that_awaits_a_rebuild_is_not_merged_away)
{
    begin(3);
    fill();
    split();
    settle();
    uint32_t right = right_side_on(leader)->id;
    RUN_UNTIL(group_leads(right_side_on(leader)) && member_rebuild(right_side_on(leader), rebuilt))
    RUN_UNTIL(transfer_is_inbound(cluster_worker(cluster, rebuilt), right))
    cluster_crash(cluster, other, SIM_KILL);
    RUN_UNTIL(!descriptor_is_changing(&right_side_on(leader)->descriptor))
    const struct kv_key *from = &right_side_on(leader)->descriptor.from;
    ask_args(leader, KV_OP_KVMERGE, (struct kv_slice[]){kv_key_slice(from)}, 1);
    ck_assert_int_eq(last.err, KV_CONDITION);
    ck_assert(cluster_start(cluster, other));
    RUN_UNTIL(right_side_on(rebuilt) != NULL && right_side_on(rebuilt)->replica != old_voter)
    settle();
    finish();
}
END_TEST

START_TEST(a_node_forwards_while_it_installs)
{
    begin(3);
    fill();
    begin_rebuild();
    while (replica_on(rebuilt) == NULL || !replica_on(rebuilt)->installing) ck_assert(sim_step(sim));
    disk_sim_hang(cluster_disk(cluster, rebuilt), false, true);
    uint64_t began_ns = sim_now_ns(sim);
    ck_assert_str_eq(ask(rebuilt, "SET a 1"), "+OK\r\n");
    ck_assert(replica_on(rebuilt)->installing && sim_now_ns(sim) < began_ns + KV_MS(200));
    disk_sim_hang(cluster_disk(cluster, rebuilt), false, false);
    finish_rebuild();
}
END_TEST

static void lose_directory(uint32_t node)
{
    cluster_crash(cluster, node, SIM_KILL);
    cluster_wipe(cluster, node);
    ck_assert(cluster_start(cluster, node));
}

/* The leader checkpoints nothing meanwhile, so its snapshots do not list the learner. */
START_TEST(a_learner_is_not_made_again_on_a_new_directory)
{
    begin(3);
    fill();
    lose_directory(rebuilt);
    RUN_UNTIL(replica_on(rebuilt) != NULL && !replica_on(rebuilt)->installing)
    raft_id learner = replica_on(rebuilt)->replica;
    lose_directory(rebuilt);
    ck_assert(!group_descriptor_is_checkpointed(replica_on(leader)));
    RUN_UNTIL(replica_on(rebuilt) != NULL)
    ck_assert_uint_gt(replica_on(rebuilt)->replica, learner);
    finish_rebuild();
}
END_TEST

/* A node receives one snapshot of a partition at a time, and a second would displace the first. */
START_TEST(a_voter_that_needs_a_snapshot_can_be_rebuilt)
{
    begin(3);
    cluster_crash(cluster, rebuilt, SIM_KILL);
    fill();
    ck_assert(cluster_start(cluster, rebuilt));
    RUN_UNTIL(transfer_is_inbound(cluster_worker(cluster, rebuilt), id))
    begin_rebuild();
    finish_rebuild();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("rebuild");
    TCase *tc = tcase_create("rebuild");
    tcase_set_timeout(tc, 60);
    share_start(tc, (struct cluster_options){.nodes = 3, .tune = tune});
    tcase_add_loop_test(tc, a_voter_stays_while_the_quorum_needs_it, 0, 2);
    tcase_add_test(tc, a_node_is_not_ready_while_its_rebuild_is_postponed);
    tcase_add_test(tc, doctor_finds_the_majority_lost_if_a_node_fails_once_the_old_voter_is_gone);
    tcase_add_test(tc, a_rebuild_outlasts_an_absence_of_its_node);
    tcase_add_test(tc, two_rebuilds_outlast_an_absence_of_their_nodes);
    tcase_add_test(tc, a_voter_that_needs_a_snapshot_can_be_rebuilt);
    tcase_add_loop_test(tc, a_postponed_rebuild_outlasts_its_leader, 0, 2);
    tcase_add_test(tc, both_sides_of_a_split_are_rebuilt);
    tcase_add_test(tc, a_partition_that_awaits_a_rebuild_is_not_merged_away);
    tcase_add_test(tc, a_node_forwards_while_it_installs);
    tcase_add_test(tc, a_learner_is_not_made_again_on_a_new_directory);
    suite_add_tcase(s, tc);
    return unit_finish(s);
}
