/* A coordinator that was away decides by the ownership rows, and not by what it has heard. */
/* test: soak */
#include "client/base/text.h"
#include "server/cluster/nodes.h"
#include "server/cluster/ownership.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/control/jobs.h"
#include "server/core/feature.h"
#include "server/replica/group/group.h"
#include "server/replica/reshape/ownership_ask.h"
#include "tests/unit/sim/commands.h"

enum { NODES = 7, REPLICAS = 3, ABSENT = 1, OLD = 4, NEW = 6, PARTNER = 5 };
enum absence { RESTARTED, CUT_OFF, PAUSED_AS_LEADER, PAUSED_AND_TOLD, PAUSED_TWICE, ABSENCES };

static uint32_t partition;
static struct kv_keyspace keyspace;

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

static void until_accepted(uint32_t node, const char *verb, uint32_t id, uint32_t first, const char *rest)
{
    char command[64];
    (void)snprintf(command, sizeof command, "%s %u %u%s", verb, id, first, rest);
    RUN_UNTIL((ask(node, command), last.err == KV_OK))
    run_ms(4000);
}

static void move(uint32_t from, uint32_t to)
{
    char rest[16];
    (void)snprintf(rest, sizeof rest, " %u", to);
    until_accepted(2, "KVMOVE", partition, from, rest);
}

static const struct descriptor *known_to(uint32_t node)
{
    return map_newest_descriptor(map_get(cluster_worker(cluster, node), partition));
}

/* Keyspace `k` has one partition, on these two nodes. Nodes NEW and NODES hold nothing. */
static void place_as(enum kv_mode mode, uint32_t a, uint32_t b)
{
    start((struct cluster_options){.nodes = NODES, .replicas = REPLICAS, .tune = tune});
    cluster_coordinate(cluster, true);
    ask(1, "KSNODE 6 draining");
    ask(1, "KSNODE 7 draining");
    RUN_UNTIL(nodes_replicas(cluster_worker(cluster, 1), NEW) + nodes_replicas(cluster_worker(cluster, 1), NODES) == 0)
    run_ms(5000);
    cluster_coordinate(cluster, false);
    keyspace = (struct kv_keyspace){.name = kv_str("k"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 2};
    keyspace.mode = mode;
    keyspace.sloppy = true;
    define_keyspace(KV_OP_KSCREATE, &keyspace);
    keyspace.id = defaults.keyspace;
    partition = keyspaces_find(cluster_worker(cluster, 1), keyspace.id)->first_partition;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(1, "KSNODE 6 cordoned");
    for (uint32_t node = 1; node <= NODES; node++)
        if (node != a && node != b && has_member(known_to(2), node)) move(node, has_member(known_to(2), a) ? b : a);
    ck_assert(has_member(known_to(2), a) && has_member(known_to(2), b));
}

static void place(uint32_t a, uint32_t b)
{
    place_as(KV_MODE_CP, a, b);
}

static void set_links(void (*set)(struct sim *s, struct sim_host *from, struct sim_host *to))
{
    for (uint32_t node = 2; node <= NODES; node++) {
        set(sim, cluster_host(cluster, ABSENT), cluster_host(cluster, node));
        set(sim, cluster_host(cluster, node), cluster_host(cluster, ABSENT));
    }
}

static void lead_again(void)
{
    run_ms(3000);
    until_accepted(2, "KVLEAD", KV_PARTITION_SYSTEM, ABSENT, "");
    RUN_UNTIL(cluster_coordinator(cluster) == ABSENT)
    run_ms(100);
}

static void restart(void)
{
    cluster_crash(cluster, ABSENT, SIM_KILL);
    ck_assert(cluster_start(cluster, ABSENT));
    lead_again();
}

static uint32_t open_jobs(void)
{
    uint32_t count;
    ck_assert_uint_ne(cluster_coordinator(cluster), 0);
    (void)jobs_listed(cluster_worker(cluster, cluster_coordinator(cluster)), &count);
    return count;
}

static void expect_job_to_wait(const char *note)
{
    uint32_t count;
    run_ms(40000);
    const struct kv_job *j = jobs_listed(cluster_worker(cluster, ABSENT), &count);
    ck_assert_msg(count == 1, "the job has ended");
    ck_assert_msg(kv_slice_eq(j->note, kv_str(note)), "%.*s", (int)j->note.size, (const char *)j->note.data);
}

static void expect_refusal(const char *command, const char *why)
{
    const char *reply = ask(ABSENT, command);
    ck_assert_msg(last.err != KV_OK && strstr(reply, why) != NULL, "%s", reply);
}

static void expect_success(uint32_t node, const char *command)
{
    const char *reply = ask(node, command);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
}

static bool is_listed(uint32_t node)
{
    const struct worker *w = cluster_worker(cluster, cluster_coordinator(cluster));
    const struct owner_row *row;
    for (uint32_t cursor = 0; (row = ownership_next(w, &cursor)) != NULL;)
        if (row->descriptor.keyspace == keyspace.id && owner_row_lists(row, node)) return true;
    return false;
}

static void resume(uint64_t at_ns, bool stops_again)
{
    struct worker *w = cluster_worker(cluster, ABSENT);
    uint64_t listened_ns = w->listened_ns;
    sim_run_until(sim, at_ns - KV_MS(1));
    while (w->listened_ns == listened_ns) ck_assert(sim_step(sim)); /* its first tick */
    if (!stops_again) return;
    sim_host_pause(cluster_host(cluster, ABSENT), KV_SECONDS(2));
    map_tell_again(w); /* as when a link comes up */
}

/* While the node is away, a replica moves to node NEW, which then fails. */
START_TEST(a_node_that_may_hold_a_replica_is_neither_drained_nor_removed)
{
    place(OLD, PARTNER);
    if (_i != PAUSED_AND_TOLD) move(0, ABSENT);
    if (_i == PAUSED_AS_LEADER || _i == PAUSED_TWICE) until_accepted(2, "KVLEAD", partition, ABSENT, "");
    uint64_t resume_ns = sim_now_ns(sim) + KV_SECONDS(15);
    if (_i == RESTARTED) cluster_crash(cluster, ABSENT, SIM_KILL);
    else if (_i == CUT_OFF) set_links(sim_link_block);
    else sim_host_pause(cluster_host(cluster, ABSENT), resume_ns - sim_now_ns(sim));
    for (uint32_t node = OLD; _i == PAUSED_AND_TOLD && node <= PARTNER; node++)
        map_tell_again(cluster_worker(cluster, node)); /* it waits in the socket */
    run_ms(5000);
    move(OLD, NEW);
    ck_assert(has_member(known_to(2), NEW));
    cluster_crash(cluster, NEW, SIM_KILL);
    cluster_crash(cluster, PARTNER, SIM_KILL);
    if (_i == RESTARTED) ck_assert(cluster_start(cluster, ABSENT));
    else if (_i >= PAUSED_AS_LEADER) resume(resume_ns, _i == PAUSED_TWICE);
    else set_links(sim_link_open), sim_cut_connections(sim, cluster_host(cluster, ABSENT), NULL);
    lead_again();
    run_ms(1000 * (uint64_t)MAP_TELL_AGAIN_S); /* all other partitions are announced */

    expect_refusal("KSNODE 6 removed", "still holds 1 replica");
    expect_refusal("KSNODE 6 removed FORCE", "still holds 1 replica");
    expect_refusal("KSREPLACE 0123456789abcdef0123456789abcdef 60000 6", "has no majority without node 6");
    expect_success(ABSENT, "KSNODE 6 draining JOB");
    expect_job_to_wait("");

    ck_assert(cluster_start(cluster, NEW) && cluster_start(cluster, PARTNER));
    cluster_coordinate(cluster, true);
    run_ms(20000);
    ck_assert_uint_eq(open_jobs(), 0);
    ck_assert(!has_member(known_to(2), NEW));
    finish();
}
END_TEST

/* Partition 0 lists the node, and hears nothing of the partition afterwards. */
static void list_new_node_and_fail(void)
{
    char command[64];
    place(OLD, PARTNER);
    until_accepted(2, "KVLEAD", partition, OLD, "");
    lead_again();
    cluster_crash(cluster, PARTNER, SIM_KILL);
    (void)snprintf(command, sizeof command, "KVMOVE %u 0 %u", partition, NEW);
    expect_success(OLD, command);
    cluster_crash(cluster, OLD, SIM_POWER);
    ck_assert(is_listed(NEW) && !has_member(known_to(ABSENT), NEW));
}

START_TEST(a_listed_node_stays_until_the_partition_has_gone_on_without_it)
{
    list_new_node_and_fail();
    expect_refusal("KSNODE 6 removed", "may hold a replica of partition");
    expect_refusal("KSNODE 6 removed FORCE", "may hold a replica of partition");
    expect_success(ABSENT, "KSNODE 7 removed");
    ck_assert(cluster_start(cluster, OLD) && cluster_start(cluster, PARTNER));
    RUN_UNTIL(!is_listed(NEW))
    ck_assert(!has_member(known_to(2), NEW));
    expect_success(ABSENT, "KSNODE 6 removed");
    finish();
}
END_TEST

START_TEST(no_replica_is_added_without_partition_0)
{
    char command[64];
    place(OLD, PARTNER);
    const struct descriptor *catalog = map_descriptor(map_get(cluster_worker(cluster, OLD), KV_PARTITION_SYSTEM));
    for (uint32_t node = 1; node < OLD; node++) ck_assert(has_member(catalog, node));
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 2, SIM_KILL);
    (void)snprintf(command, sizeof command, "KVMOVE %u 0 %u", partition, NEW);
    ck_assert_ptr_nonnull(strstr(ask(OLD, command), "partition 0 has to record the move first"));
    ck_assert(!has_member(known_to(OLD), NEW));
    finish();
}
END_TEST

/* The leader is stopped, loses its replica to node NEW, and resumes when all others that know of it have failed. */
static void resume_deposed_leader(void)
{
    place(OLD, PARTNER);
    ask(1, "KSNODE 7 cordoned");
    move(0, NODES);
    until_accepted(2, "KVLEAD", partition, OLD, "");
    ck_assert(group_leads(worker_group(cluster_worker(cluster, OLD), partition)));
    uint64_t resume_ns = sim_now_ns(sim) + KV_SECONDS(25);
    sim_host_pause(cluster_host(cluster, OLD), resume_ns - sim_now_ns(sim));
    cluster_crash(cluster, ABSENT, SIM_KILL);
    run_ms(5000);
    move(OLD, NEW);
    ck_assert(has_member(known_to(2), NEW));
    for (uint32_t node = PARTNER; node <= NODES; node++) cluster_crash(cluster, node, SIM_KILL);
    ck_assert(cluster_start(cluster, ABSENT));
    lead_again();
    ck_assert_uint_lt(sim_now_ns(sim), resume_ns);
    sim_run_until(sim, resume_ns);
}

START_TEST(a_deposed_leader_unlists_no_member)
{
    resume_deposed_leader();
    run_ms(1000 * (uint64_t)MAP_TELL_AGAIN_S);
    expect_refusal("KSNODE 6 removed", "still holds 1 replica");
    finish();
}
END_TEST

START_TEST(a_deposed_leader_confirms_no_cancel)
{
    char command[64];
    resume_deposed_leader();
    const struct group *g = worker_group(cluster_worker(cluster, OLD), partition);
    unsigned long long epochs = descriptor_epochs(&g->descriptor);
    (void)snprintf(command, sizeof command, "KVMOVE %u 0 0 %llu", partition, epochs);
    ck_assert(group_leads(g));
    ask(OLD, command);
    ck_assert_int_ne(last.err, KV_OK);
    finish();
}
END_TEST

/* It may be the leader still, and whoever does not hear of a new member could remove that node. */
START_TEST(a_resumed_leader_announces_new_members_at_once)
{
    char command[64];
    place(OLD, PARTNER);
    move(PARTNER, 0);
    sim_host_pause(cluster_host(cluster, OLD), KV_SECONDS(6));
    run_ms(6000);
    (void)snprintf(command, sizeof command, "KVMOVE %u 0 %u", partition, NEW);
    RUN_UNTIL((ask(OLD, command), last.err == KV_OK))
    run_ms(300);
    ck_assert(has_member(known_to(2), NEW));
    finish();
}
END_TEST

/* The row of the whole stays until both sides have one, and lists their nodes meanwhile. */
START_TEST(a_split_needs_no_row_of_its_own)
{
    struct kv_key key;
    uint32_t cursor = 0;
    place(OLD, PARTNER);
    lead_again();
    kv_key_slot_start(keyspace.id, 8000, &key);
    ask_args(OLD, KV_OP_KVSPLIT, (struct kv_slice[]){kv_key_slice(&key)}, 1);
    ck_assert_int_eq(last.err, KV_OK);
    ck_assert(is_listed(OLD) && is_listed(PARTNER));
    run_ms(3000);
    const struct worker *w = cluster_worker(cluster, ABSENT);
    const struct owner_row *row;
    uint32_t rows = 0;
    while ((row = ownership_next(w, &cursor)) != NULL) rows += row->descriptor.keyspace == keyspace.id;
    ck_assert_uint_eq(rows, 2);
    cursor = 0;
    ck_assert_ptr_null(ownership_next_obsolete(w, &cursor));
    finish();
}
END_TEST

/* The new coordinator was not away, so what it heard of the partition still holds. */
START_TEST(a_change_of_coordinator_alone_holds_up_no_removal)
{
    place(ABSENT, PARTNER);
    lead_again();
    cluster_crash(cluster, ABSENT, SIM_KILL);
    run_ms(15000);
    const char *reply = ask(2, "KSNODE 7 removed");
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    finish();
}
END_TEST

START_TEST(a_partition_without_a_leader_holds_up_only_its_own_nodes)
{
    place_as(_i == 0 ? KV_MODE_CP : KV_MODE_AP, OLD, PARTNER);
    cluster_crash(cluster, PARTNER, SIM_KILL);
    run_ms(3000);
    restart();
    expect_success(ABSENT, "KSNODE 6 draining JOB");
    RUN_UNTIL(open_jobs() == 0)
    expect_success(ABSENT, "KSNODE 7 removed");
    expect_refusal("KSNODE 5 removed", "is down and still holds");
    finish();
}
END_TEST

/* Nodes without a replica of partition 0 or of the partition have it from the coordinator. */
START_TEST(a_restarted_node_hears_of_a_partition_without_a_leader)
{
    place(OLD, PARTNER);
    cluster_crash(cluster, OLD, SIM_KILL);
    cluster_crash(cluster, PARTNER, SIM_KILL);
    cluster_crash(cluster, NODES, SIM_KILL);
    ck_assert(cluster_start(cluster, NODES));
    run_ms(2000);
    ck_assert(has_member(known_to(NODES), OLD));
    finish();
}
END_TEST

/* The token was made while the partition could do without node OLD. In the second run it was forced. */
START_TEST(a_replacement_is_guarded_when_its_token_is_used)
{
    const char *hash = "0123456789abcdef0123456789abcdef";
    char command[80];
    uint8_t key[32] = {1};
    struct kv_buf machine = {0};
    place(OLD, PARTNER);
    move(0, NEW);
    cluster_crash(cluster, OLD, SIM_KILL);
    run_ms(3000);
    (void)snprintf(command, sizeof command, "KSREPLACE %s 60000 %d%s", hash, OLD, _i == 1 ? " FORCE" : "");
    expect_success(2, command);
    cluster_crash(cluster, NEW, SIM_KILL);
    run_ms(3000);
    kv_node_encode(
        &(struct kv_node_info){.id = OLD, .host = kv_str("10.0.9.9"), .port = 7401, .key = kv_slice(key, sizeof key)},
        &machine);
    const char *reply = ask_args(2, KV_OP_KSJOIN, (struct kv_slice[]){kv_str(hash), kv_buf_slice(&machine)}, 2);
    if (_i == 0) ck_assert_msg(last.err == KV_CONDITION && strstr(reply, "no majority without") != NULL, "%s", reply);
    else ck_assert_msg(last.err == KV_OK, "%s", reply);
    kv_buf_free(&machine);
    finish();
}
END_TEST

static enum kv_err recover(const struct descriptor *d, uint32_t node, uint32_t before)
{
    struct ownership_ask question = {OWNERSHIP_RECOVER, d, node, before, .done = keep_answer, .owner = &last};
    last.done = false;
    worker_clock_forget(cluster_worker(cluster, node));
    ck_assert(ownership_ask(cluster_worker(cluster, node), &question));
    (void)wait_for(&last);
    return last.err;
}

START_TEST(one_node_wins_a_recovery_and_only_from_the_newest_descriptor)
{
    place_as(KV_MODE_AP, OLD, PARTNER);
    struct descriptor d = *known_to(OLD);
    ck_assert_int_eq(recover(&d, OLD, 0), KV_OK);
    ck_assert_int_eq(recover(&d, PARTNER, 0), KV_OK);
    ck_assert_str_eq((const char *)last.text.data, ":4\r\n");
    ck_assert_int_eq(recover(&d, PARTNER, OLD), KV_OK);
    ck_assert_str_eq((const char *)last.text.data, ":5\r\n");
    move(0, NEW);
    ck_assert_int_eq(recover(&d, OLD, 0), KV_CONFLICT);
    finish();
}
END_TEST

START_TEST(an_alteration_waits_for_a_partition_that_nobody_tells_of)
{
    struct kv_buf bytes = {0};
    place(OLD, PARTNER);
    cluster_crash(cluster, OLD, SIM_KILL);
    cluster_crash(cluster, PARTNER, SIM_KILL);
    restart();
    keyspace.replicas = 3;
    kv_keyspace_encode(&keyspace, &bytes);
    struct kv_slice args[] = {keyspace.name, kv_buf_slice(&bytes)};
    const char *reply = ask_args(ABSENT, KV_OP_KSALTER, args, 2);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    kv_buf_free(&bytes);
    expect_job_to_wait("waiting for a coordinator: coordinator.enabled is off on node 1");
    finish();
}
END_TEST

/* Its entry is in the log of the partition's leader when both replicas fail. */
START_TEST(a_move_waits_for_a_partition_that_nobody_tells_of)
{
    struct kv_buf bytes = {0};
    char text[64];
    uint32_t count;
    place(OLD, PARTNER);
    lead_again();
    struct kv_job j = {.kind = KV_JOB_MOVE, .partition = partition, .keyspace = keyspace.id, .from = OLD, .to = NEW};
    kv_job_encode(&j, &bytes);
    uint32_t leader = map_leader(map_get(cluster_worker(cluster, ABSENT), partition));
    cluster_crash(cluster, leader == OLD ? PARTNER : OLD, SIM_KILL);
    ask_args(ABSENT, KV_OP_JOBOPEN, (struct kv_slice[]){kv_str("move"), kv_buf_slice(&bytes)}, 2);
    kv_buf_free(&bytes);
    run_ms(100);
    cluster_crash(cluster, leader, SIM_KILL);
    ck_assert_uint_eq(open_jobs(), 1);
    unsigned long long id = jobs_listed(cluster_worker(cluster, ABSENT), &count)->id;
    (void)snprintf(text, sizeof text, "JOBSET %llu cancel", id);
    if (_i == 1) ask(ABSENT, text);
    ck_assert_int_eq(last.err, KV_OK);
    restart();
    run_ms(40000);
    ck_assert_uint_eq(open_jobs(), 1);
    ck_assert(cluster_start(cluster, OLD) && cluster_start(cluster, PARTNER));
    run_ms(20000);
    ck_assert_uint_eq(open_jobs(), 0);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("absent coordinator");
    TCase *tc = tcase_create("absent coordinator");
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, a_node_that_may_hold_a_replica_is_neither_drained_nor_removed, 0, ABSENCES);
    tcase_add_test(tc, a_listed_node_stays_until_the_partition_has_gone_on_without_it);
    tcase_add_test(tc, no_replica_is_added_without_partition_0);
    tcase_add_test(tc, a_deposed_leader_unlists_no_member);
    tcase_add_test(tc, a_deposed_leader_confirms_no_cancel);
    tcase_add_test(tc, a_resumed_leader_announces_new_members_at_once);
    tcase_add_test(tc, a_split_needs_no_row_of_its_own);
    tcase_add_test(tc, a_change_of_coordinator_alone_holds_up_no_removal);
    tcase_add_loop_test(tc, a_partition_without_a_leader_holds_up_only_its_own_nodes, 0, 2);
    tcase_add_test(tc, a_restarted_node_hears_of_a_partition_without_a_leader);
    tcase_add_loop_test(tc, a_replacement_is_guarded_when_its_token_is_used, 0, 2);
    tcase_add_test(tc, one_node_wins_a_recovery_and_only_from_the_newest_descriptor);
    tcase_add_test(tc, an_alteration_waits_for_a_partition_that_nobody_tells_of);
    tcase_add_loop_test(tc, a_move_waits_for_a_partition_that_nobody_tells_of, 0, 2);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
