/* test: soak */
#include "server/cluster/nodes.h"
#include "server/cluster/owners.h"
#include "tests/unit/sim/ap_owners.h"
#include "tests/unit/sim/transactions.h"

/* AP keyspaces whose owners are away, empty or dead. */

START_TEST(a_scan_fails_without_owners)
{
    static const char *const scans[] = {"DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY"};
    begin(NODES_1_2_3, KV_KEY_HASH);
    cut_off(NODES_4_5);
    run_ms(2000);
    for (size_t i = 0; i < sizeof scans / sizeof scans[0]; i++) {
        ask(4, scans[i]);
        assert_refused(KV_UNAVAILABLE, "is out of reach");
    }
    ck_assert_str_eq(ask(1, "DBSIZE"), ":40\r\n");
    cut_off(NODES_1_4_5);
    run_ms(3000);
    ask(4, "DBSIZE");
    assert_refused(KV_UNAVAILABLE, "smaller read quorum");
    defaults.read_quorum = 1;
    ck_assert_str_eq(ask(4, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

START_TEST(a_scan_does_not_trust_a_wiped_owner)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 4, SIM_KILL);
    cluster_wipe(cluster, 4);
    cluster_crash(cluster, 5, SIM_KILL);
    ck_assert(cluster_start(cluster, 4));
    run_ms(5000);
    defaults.read_quorum = 1;
    ask(2, "DBSIZE");
    ck_assert_msg(last.err != KV_OK, "%s", last.text.data);
    ck_assert(cluster_start(cluster, 1) && cluster_start(cluster, 5));
    run_ms(5000);
    ck_assert_str_eq(ask(4, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

/* The second write is made without the row of the first, which its node has handed off. */
START_TEST(a_write_after_a_handoff_does_not_cover_the_one_before)
{
    begin(NODES_1_2_3, KV_KEY_HASH);
    struct kv_keyspace k = {.name = kv_str("counters"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 3};
    k.mode = KV_MODE_AP;
    k.sloppy = true;
    k.conflict = KV_CONFLICT_COUNTER;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    define_keyspace(KV_OP_KSCREATE, &k);
    place_on(NODES_1_2_3);
    for (int round = 0; round < 2; round++) {
        cut_off(NODES_4_5);
        run_ms(2000);
        ck_assert_str_eq(ask(4, "INCR c"), ":1\r\n");
        ck_assert_uint_gt(ap_at(4)->stats.hints, 0);
        cut_off(0);
        RUN_UNTIL(ap_at(4)->stats.hints + ap_at(5)->stats.hints == 0)
    }
    ck_assert_str_eq(ask(1, "GET c"), "$1\r\n2\r\n");
    finish();
}
END_TEST

START_TEST(an_owner_acknowledges_only_what_is_on_its_disk)
{
    struct answer a = {0};
    begin(NODES_1_2_3, KV_KEY_HASH);
    run_ms(1000);
    uint64_t applied = ap_at(2)->table.applied;
    disk_sim_hang(cluster_disk(cluster, 2), true, false);
    defaults.write_quorum = KV_QUORUM_ALL;
    send_args(1, KV_OP_SET, (struct kv_slice[]){kv_str("k"), kv_str("v")}, 2, &a);
    run_ms(100);
    ck_assert_uint_gt(ap_at(2)->table.applied, applied);
    ck_assert(!a.done);
    disk_sim_hang(cluster_disk(cluster, 2), false, false);
    ck_assert_str_eq(wait_for(&a), "+OK\r\n");
    kv_buf_free(&a.text);
    finish();
}
END_TEST

START_TEST(known_hints_keep_a_node_that_is_away)
{
    begin(NODES_1_2_3, KV_KEY_HASH);
    cluster_crash(cluster, 3, SIM_KILL);
    run_ms(2000);
    ck_assert_str_eq(ask(1, "SET hinted 1"), "+OK\r\n");
    run_ms(1000);
    uint32_t holder = ap_at(4)->stats.hints > 0 ? 4 : 5;
    cut_off(1u << holder);
    run_ms(2000);
    remove_node(holder, "");
    assert_refused(KV_CONDITION, "1 hints");
    remove_node(holder, " FORCE");
    ck_assert_int_eq(last.err, KV_OK);
    finish();
}
END_TEST

/* The loop varies the kind of keyspace and when the survivor loses power. */
START_TEST(a_partition_recovers_from_its_last_owner)
{
    begin(NODES_1_4_5, _i % 2 == 0 ? KV_KEY_HASH : KV_KEY_RANGE);
    uint32_t id = shard_at(1)->descriptor.id, keyspace = defaults.keyspace;
    cluster_crash(cluster, 4, SIM_POWER);
    cluster_crash(cluster, 5, SIM_POWER);
    run_ms(3000);
    ck_assert_str_eq(quorum_stats(cluster_worker(cluster, 2))->purge_hold, "unreachable");
    remove_node(4, "");
    assert_refused(KV_CONDITION, "--force");
    for (uint32_t node = 4; node <= 5; node++) {
        const char *reply = remove_node(node, " FORCE");
        ck_assert_msg(last.err == KV_OK, "%s", reply);
    }
    if (_i > 0) {
        const struct worker *w = cluster_worker(cluster, 1);
        RUN_UNTIL(map_replica(w, id) == NULL)
        run_ms((uint64_t)(_i - 1) * 65);
        cluster_crash(cluster, 1, SIM_POWER);
        ck_assert(cluster_start(cluster, 1));
    }
    RUN_UNTIL(shard_at(2)->member_count == 1 && map_leader(map_get(cluster_worker(cluster, 2), id)) == 1)
    for (uint32_t to = 2; to <= 3; to++) {
        defaults.keyspace = KV_KEYSPACE_DEFAULT;
        RUN_UNTIL((askf(2, "KVMOVE %u 0 %u", id, to), last.err == KV_OK))
        defaults.keyspace = keyspace;
        RUN_UNTIL(shard_at(2)->owner_count == to && !descriptor_is_changing(&shard_at(2)->descriptor))
    }
    (void)cluster_start(cluster, 4); /* the old majority returns, and must change nothing */
    (void)cluster_start(cluster, 5);
    ck_assert_str_eq(ask(2, "DEL k0"), ":1\r\n");
    RUN_UNTIL(ap_at(3)->stats.purged == 1)
    ck_assert_ptr_null(quorum_stats(cluster_worker(cluster, 2))->purge_hold);
    cluster_crash(cluster, 1, SIM_POWER);
    run_ms(2000);
    ck_assert_str_eq(ask(3, "DBSIZE"), ":39\r\n");
    ck_assert_str_eq(ask(3, "GET k7"), "$2\r\nv7\r\n");
    finish();
}
END_TEST

/* Repeats a command about the first partition, such as "KVMOVE" with "1 0", until it is accepted. */
static void reshape(const char *command, const char *arguments)
{
    uint32_t id = shard_at(2)->descriptor.id, keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    RUN_UNTIL((askf(2, "%s %u %s", command, id, arguments), last.err == KV_OK))
    defaults.keyspace = keyspace;
}

/* Returns the number of nodes on which the group began again. */
static uint32_t await_recovery(uint32_t id, uint32_t replica_next)
{
    uint32_t nodes = 0;
    for (uint32_t rest_ms = 5000, step = 0; rest_ms > 0; step++) {
        ck_assert_msg(step < 30000, "nobody recovers partition %u", id);
        for (uint32_t node = 1; node <= cluster_size(cluster); node++) {
            const struct worker *w = cluster_worker(cluster, node);
            const struct group *g = w == NULL ? NULL : worker_group(w, id);
            if (g != NULL && g->replica > replica_next) nodes |= 1u << node;
        }
        rest_ms -= nodes != 0;
        run_ms(1);
    }
    return (uint32_t)__builtin_popcount(nodes);
}

/* Node 1 is to leave, and the other owners are to stay. Returns its descriptor. */
static struct descriptor begin_leaving(bool until_demoted)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    reshape("KVLEAD", "1");
    reshape("KVMOVE", "1 0");
    const struct descriptor *d = &worker_group(cluster_worker(cluster, 1), shard_at(1)->descriptor.id)->descriptor;
    RUN_UNTIL(until_demoted ? descriptor_has_demoted(d) : descriptor_is_joint(d))
    ck_assert_uint_eq(d->replicas[0].node, 1);
    return *d;
}

/* It is the first survivor, but no longer campaigns, and so cannot tell whether the group is lost. */
START_TEST(a_demoted_owner_leaves_the_recovery_to_a_voter)
{
    struct descriptor d = begin_leaving(true);
    lose_disk(5);
    ck_assert(cluster_start(cluster, 5));
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_uint_eq(shard_at(2)->descriptor.replicas[0].node, 4);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

START_TEST(an_outgoing_owner_recovers_if_all_others_are_removed)
{
    struct descriptor d = begin_leaving(_i == 1);
    lose_disk(4);
    lose_disk(5);
    run_ms(3000);
    ck_assert(descriptor_is_joint(&shard_at(2)->descriptor));
    for (uint32_t node = 4; node <= 5; node++) {
        const char *reply = remove_node(node, " FORCE");
        ck_assert_msg(last.err == KV_OK, "%s", reply);
    }
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

START_TEST(an_emptied_outgoing_owner_is_no_survivor)
{
    begin_leaving(false);
    cluster_crash(cluster, 4, SIM_KILL);
    cluster_crash(cluster, 5, SIM_KILL);
    lose_disk(1);
    ck_assert(cluster_start(cluster, 1));
    run_ms(5000);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(2, "KSNODE 4 removed FORCE");
    assert_refused(KV_CONDITION, "still holds 1 replica");
    finish();
}
END_TEST

/* The emptied owner is connected, but gives the group no majority. The loop varies which owner led it, and whether
 * the leader of partition 0, which decides, is an owner. */
START_TEST(a_dead_owner_can_be_removed_beside_an_emptied_one)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    reshape("KVLEAD", (const char *[]){"1", "4", "5"}[_i % 3]);
    lead_catalog(_i < 3 ? 1 : 2);
    run_ms(2000);
    struct descriptor d = shard_at(1)->descriptor;
    lose_disk(4);
    lose_disk(5);
    ck_assert(cluster_start(cluster, 4));
    RUN_UNTIL((remove_node(5, " FORCE"), last.err == KV_OK))
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_uint_eq(shard_at(2)->descriptor.replicas[0].node, 1);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

START_TEST(a_majority_of_emptied_owners_does_not_let_the_only_copy_go)
{
    leave_only_copy_down();
    ck_assert(cluster_start(cluster, 4));
    run_ms(5000);
    uint32_t keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    ask(2, "KSNODE 5 removed FORCE");
    assert_refused(KV_CONDITION, "still holds 1 replica");
    askf(2, "KSREPLACE %032d 1000 5", 0);
    assert_refused(KV_CONDITION, "no other node in reach has the rows");
    askf(2, "KSREPLACE %032d 1000 5 FORCE", 0);
    assert_refused(KV_CONDITION, "kvctl partition give-up");
    defaults.keyspace = keyspace;
    ck_assert(cluster_start(cluster, 5));
    RUN_UNTIL(strcmp(ask(2, "DBSIZE"), ":40\r\n") == 0)
    finish();
}
END_TEST

static void remove_by_force(uint32_t node)
{
    uint32_t keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    askf(2, "KSNODE %u removed", node);
    assert_refused(KV_CONDITION, "--force gives up the writes that only dead nodes have");
    askf(2, "KSNODE %u removed FORCE", node);
    ck_assert_msg(last.err == KV_OK, "%s", last.text.data);
    defaults.keyspace = keyspace;
}

/* The loop varies whether the last copy turns up after all. Giving up deletes nothing. */
START_TEST(a_lone_emptied_owner_begins_again_only_once_it_is_given_up)
{
    leave_only_copy_down();
    struct descriptor d = shard_at(2)->descriptor;
    for (uint32_t node = 4; node <= 5; node++) {
        remove_node(node, " FORCE");
        assert_refused(KV_CONDITION, "still holds 1 replica");
    }
    give_up(d.id);
    ck_assert_int_eq(last.err, KV_OK);
    run_ms(1000);
    remove_by_force(4);
    if (_i == 0) remove_by_force(5);
    else ck_assert(cluster_start(cluster, 5));
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_str_eq(ask(2, "DBSIZE"), _i == 0 ? ":0\r\n" : ":40\r\n");
    ck_assert_str_eq(ask(2, "SET k v"), "+OK\r\n");
    finish();
}
END_TEST

/* The loop varies whether one disk comes back, or the operator gives up. */
START_TEST(emptied_owners_do_not_fill_each_other)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    struct descriptor d = shard_at(2)->descriptor;
    give_up(d.id);
    assert_refused(KV_CONDITION, "has its rows");
    give_up(1);
    assert_refused(KV_NOT_FOUND, "no AP keyspace");
    struct cluster_copy *disk = cluster_copy_take(cluster, 5);
    static const uint32_t owners[] = {1, 4, 5};
    for (uint32_t i = 0; i < 3; i++) lose_disk(owners[i]);
    for (uint32_t i = 0; i < 3; i++) ck_assert(cluster_start(cluster, owners[i]));
    run_ms(10000);
    assert_lost();
    if (_i == 0) {
        cluster_crash(cluster, 5, SIM_KILL);
        cluster_copy_restore(cluster, disk);
        ck_assert(cluster_start(cluster, 5));
    } else {
        give_up(d.id);
    }
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_str_eq(ask(2, "DBSIZE"), _i == 0 ? ":40\r\n" : ":0\r\n");
    cluster_copy_free(disk);
    finish();
}
END_TEST

START_TEST(giving_up_lapses_when_an_owner_returns)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    const struct descriptor d = shard_at(2)->descriptor;
    cut_off(NODES_1_4_5);
    run_ms(2000);
    give_up(d.id);
    ck_assert(last.err == KV_OK && quorum_is_given_up(cluster_worker(cluster, 2), &d));
    cut_off(0);
    RUN_UNTIL(!quorum_is_given_up(cluster_worker(cluster, 2), &d))
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

/* Both survivors may recover, and ask at once. The winner is then lost before it has begun. */
START_TEST(one_survivor_recovers_and_another_only_after_its_loss)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    reshape("KVMOVE", "0 2");
    RUN_UNTIL(shard_at(1)->owner_count == 4 && !descriptor_is_changing(&shard_at(1)->descriptor))
    lead_catalog(3);
    struct descriptor d = shard_at(1)->descriptor;
    lose_disk(4);
    lose_disk(5);
    ck_assert(cluster_start(cluster, 4) && cluster_start(cluster, 5));
    RUN_UNTIL((shard_at(1)->recoverer | shard_at(2)->recoverer) != 0)
    uint32_t winner = shard_at(1)->recoverer | shard_at(2)->recoverer;
    ck_assert(winner == 1 || winner == 2);
    if (_i == 1) {
        lose_disk(winner);
        ck_assert(cluster_start(cluster, winner));
    }
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert(_i == 1 || shard_at(3)->descriptor.replicas[0].node == winner);
    ck_assert_str_eq(ask(3, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

/* Damage gives it another birthmark, as an empty directory would. Its rows are in its checkpoint. */
START_TEST(a_lone_damaged_owner_recovers_its_rows)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    struct descriptor d = shard_at(2)->descriptor;
    ck_assert_uint_eq(d.replicas[0].node, 1);
    lose_disk(4);
    lose_disk(5);
    cluster_stop(cluster, 1);
    RUN_UNTIL((cluster_reap(cluster), !cluster_up(cluster, 1)))
    struct disk_sim *disk = cluster_disk(cluster, 1);
    disk_sim_restart(disk);
    for (uint64_t offset = 8192; offset < 16384; offset += 64)
        ck_assert(disk_mem_flip(disk_sim_mem(disk), "log-0000000000000001", offset, 1));
    ck_assert(cluster_start(cluster, 1));
    run_ms(5000);
    ck_assert(owners_has_other_directory(cluster_worker(cluster, 2), &d.replicas[0]));
    remove_by_force(4);
    remove_by_force(5);
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

/* Node 2 has no replica. Once the followers are dead, the leader steps down but stays connected. */
START_TEST(a_leader_is_believed_while_it_announces_itself)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    reshape("KVLEAD", "1");
    run_ms(2000);
    const struct worker *w = cluster_worker(cluster, 2);
    uint32_t id = shard_at(2)->descriptor.id;
    for (int second = 0; second < 6 * MAP_TELL_AGAIN_S; second++) {
        ck_assert(map_is_led_lately(w, map_get(w, id)));
        run_ms(1000);
    }
    cluster_crash(cluster, 4, SIM_KILL);
    cluster_crash(cluster, 5, SIM_KILL);
    run_ms(3 * MAP_TELL_AGAIN_S * 1000);
    ck_assert(!map_is_led_lately(w, map_get(w, id)));
    finish();
}
END_TEST

/* Of four owners, two are removed and the first returns empty. Its disk stalls while a recovery is due. */
START_TEST(an_empty_owner_and_a_survivor_do_not_both_recover)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    reshape("KVMOVE", "0 2");
    RUN_UNTIL(shard_at(1)->owner_count == 4 && !descriptor_is_changing(&shard_at(1)->descriptor))
    reshape("KVLEAD", "2");
    run_ms(2000);
    struct descriptor d = shard_at(1)->descriptor;
    ck_assert_uint_eq(d.replicas[0].node, 2);
    lose_disk(2);
    lose_disk(4);
    lose_disk(5);
    run_ms(3000);
    for (uint32_t node = 4; node <= 5; node++) RUN_UNTIL((remove_node(node, " FORCE"), last.err == KV_OK))
    ck_assert(cluster_start(cluster, 2));
    RUN_UNTIL(ap_gossip_is_agreed(ap_at(1)))
    run_ms(1500);
    disk_sim_hang(cluster_disk(cluster, 2), true, true);
    run_ms(1500);
    disk_sim_hang(cluster_disk(cluster, 2), false, false);
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_uint_eq(shard_at(3)->descriptor.replicas[0].node, 1);
    ck_assert_str_eq(ask(3, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

START_TEST(a_survivor_that_missed_a_descriptor_recovers)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    reshape("KVLEAD", "4");
    run_ms(2000);
    cluster_crash(cluster, 1, SIM_KILL);
    uint64_t missed = shard_at(2)->epoch + 1;
    reshape("KVLEAD", "5");
    RUN_UNTIL(shard_at(2)->epoch >= missed)
    struct descriptor d = shard_at(2)->descriptor;
    lose_disk(4);
    lose_disk(5);
    ck_assert(cluster_start(cluster, 1) && cluster_start(cluster, 4) && cluster_start(cluster, 5));
    ck_assert_uint_eq(await_recovery(d.id, d.replica_next), 1);
    ck_assert_uint_eq(shard_at(2)->descriptor.replicas[0].node, 1);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

static void split_at(const char *key)
{
    RUN_UNTIL((send_reshape(2, KV_OP_KVSPLIT, key, &last), wait_for(&last), last.err == KV_OK))
    run_ms(2000);
}

static const struct partition *partition_of(uint32_t node, const char *key)
{
    struct kv_key at;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str(key), &at), KV_OK);
    return map_find(cluster_worker(cluster, node), kv_key_slice(&at));
}

/* Node 1 has the right side frozen, and hears no more. No later partition has all keys of that side. */
START_TEST(partitions_recover_from_an_owner_that_missed_a_merge)
{
    struct answer merged = {0};
    begin(NODES_1_4_5, KV_KEY_RANGE);
    split_at("k2");
    cluster_crash(cluster, 1, SIM_KILL); /* so that it leads nothing */
    run_ms(3000);
    ck_assert(cluster_start(cluster, 1));
    run_ms(3000);
    uint32_t right = partition_of(1, "k2")->id, slow = map_leader(partition_of(1, "k2")) == 4 ? 5 : 4;
    send_reshape(2, KV_OP_KVMERGE, "k2", &merged);
    RUN_UNTIL(map_descriptor(partition_of(1, "k2"))->frozen_merge != 0)
    disk_sim_hang(cluster_disk(cluster, slow), true, true);
    run_ms(300);
    cut_off(1 << 1);
    disk_sim_hang(cluster_disk(cluster, slow), false, false);
    const char *reply = wait_for(&merged);
    ck_assert_msg(merged.err == KV_OK, "%s", reply);
    kv_buf_free(&merged.text);
    if (_i == 1) split_at("k2");
    split_at("k3");
    cluster_crash(cluster, 4, SIM_POWER);
    cluster_crash(cluster, 5, SIM_POWER);
    cut_off(0);
    run_ms(3000);
    ck_assert_ptr_nonnull(map_replica(cluster_worker(cluster, 1), right));
    for (uint32_t node = 4; node <= 5; node++) RUN_UNTIL((remove_node(node, " FORCE"), last.err == KV_OK))
    static const char *const keys[] = {"k1", "k2", "k3"};
    for (uint32_t i = 0; i < 3; i++) RUN_UNTIL(map_leader(partition_of(2, keys[i])) == 1)
    run_ms(2000);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

/* Of four owners, nodes 1 and 2 survive. Only node 2 has the last write, and the passes that bring it are slow. */
START_TEST(recovery_waits_for_the_rows_of_other_survivors)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    reshape("KVMOVE", "0 2");
    RUN_UNTIL(shard_at(1)->owner_count == 4 && !descriptor_is_changing(&shard_at(1)->descriptor))
    run_ms(2000);
    cut_off(1 << 1 | 1 << 3);
    run_ms(3000);
    ck_assert_str_eq(ask(2, "SET late 1"), "+OK\r\n");
    cluster_crash(cluster, 4, SIM_POWER);
    cluster_crash(cluster, 5, SIM_POWER);
    run_ms(500);
    shard_at(2)->rest_ns = env_now_ns(cluster_worker(cluster, 2)->env) + KV_SECONDS(15);
    cut_off(0);
    run_ms(3000);
    for (uint32_t node = 4; node <= 5; node++) RUN_UNTIL((remove_node(node, " FORCE"), last.err == KV_OK))
    RUN_UNTIL(shard_at(1)->member_count == 1)
    ck_assert_str_eq(ask(1, "DBSIZE"), ":41\r\n");
    finish();
}
END_TEST

/* They never learn of their removal, and have a write quorum between them. */
START_TEST(removed_owners_that_still_run_take_no_writes)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    cut_off(NODES_4_5);
    run_ms(3000);
    for (uint32_t node = 4; node <= 5; node++) RUN_UNTIL((remove_node(node, " FORCE"), last.err == KV_OK))
    RUN_UNTIL(shard_at(1)->member_count == 1)
    cut_off(0);
    run_ms(5000);
    ask(4, "SET lost 1");
    assert_refused(KV_UNAVAILABLE, "removed");
    ask(5, "GET k1");
    assert_refused(KV_UNAVAILABLE, "removed");
    ck_assert_str_eq(ask(2, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

/* The other machines were set up anew at their old addresses, with other keys, and then stopped. */
START_TEST(a_node_that_refuses_the_others_still_serves)
{
    static struct channel_identity other;
    start((struct cluster_options){.nodes = 3, .replicas = 3, .tune = tune});
    create_ap("a", KV_KEY_HASH);
    fill(1, KEYS);
    cluster_client_identity(cluster, &other);
    for (uint32_t node = 2; node <= 3; node++) cluster_worker(cluster, node)->o.identity = &other;
    cut_off(1 << 1);
    cut_off(0);
    run_ms(3000);
    defaults.read_quorum = defaults.write_quorum = 1;
    ck_assert_str_eq(ask(1, "GET k1"), "$2\r\nv1\r\n");
    for (uint32_t node = 2; node <= 3; node++) cluster_crash(cluster, node, SIM_KILL);
    run_ms(3000);
    ck_assert_str_eq(ask(1, "SET alone 1"), "+OK\r\n");
    finish();
}
END_TEST

START_TEST(force_does_not_remove_a_replica_that_can_move)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    remove_node(4, " FORCE");
    assert_refused(KV_CONDITION, "drain");
    cluster_crash(cluster, 4, SIM_POWER);
    run_ms(3000);
    remove_node(4, " FORCE");
    assert_refused(KV_CONDITION, "drain");
    finish();
}
END_TEST

/* A hint is planted again at every step, as by an owner that cannot take it. */
START_TEST(hints_hold_up_the_purge_of_their_keyspace_only)
{
    struct kv_key key;
    struct ap_stored stored;
    struct kv_buf row = {0};
    begin(NODES_1_2_3, KV_KEY_HASH);
    uint32_t hinted = defaults.keyspace;
    ck_assert_int_eq(kv_key_hash(hinted, kv_str("k1"), &key), KV_OK);
    ck_assert_int_eq(ap_table_get(&ap_at(1)->table, kv_key_slice(&key), &stored), KV_OK);
    kv_buf_append_slice(&row, stored.row);
    struct ap_shard *s = shard_at(4);
    create_ap("b", KV_KEY_HASH);
    place_on(NODES_1_2_3);
    fill(1, 1);
    ck_assert_str_eq(ask(1, "DEL k0"), ":1\r\n");
    defaults.keyspace = hinted;
    ck_assert_str_eq(ask(1, "DEL k1 k2"), ":2\r\n");
    for (uint32_t step = 0; step < 400; step++) {
        ck_assert_int_eq(ap_replica_merge(ap_at(4), s, kv_key_slice(&key), kv_buf_slice(&row), 0), KV_OK);
        run_ms(50);
    }
    ck_assert_uint_eq(ap_at(1)->stats.purged, 1);
    RUN_UNTIL(ap_at(1)->stats.purged == 3)
    ck_assert_str_eq(ask(1, "EXISTS k1"), ":0\r\n");
    kv_buf_free(&row);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("ap_owners");
    TCase *tc = tcase_create("ap_owners");
    tcase_set_timeout(tc, 120);
    tcase_add_test(tc, a_scan_fails_without_owners);
    tcase_add_test(tc, a_scan_does_not_trust_a_wiped_owner);
    tcase_add_test(tc, known_hints_keep_a_node_that_is_away);
    tcase_add_loop_test(tc, a_partition_recovers_from_its_last_owner, 0, unit_sized(4, 8));
    tcase_add_loop_test(tc, partitions_recover_from_an_owner_that_missed_a_merge, 0, 2);
    tcase_add_test(tc, a_demoted_owner_leaves_the_recovery_to_a_voter);
    tcase_add_loop_test(tc, an_outgoing_owner_recovers_if_all_others_are_removed, 0, 2);
    tcase_add_test(tc, an_emptied_outgoing_owner_is_no_survivor);
    tcase_add_loop_test(tc, a_dead_owner_can_be_removed_beside_an_emptied_one, 0, 6);
    tcase_add_test(tc, a_majority_of_emptied_owners_does_not_let_the_only_copy_go);
    tcase_add_loop_test(tc, a_lone_emptied_owner_begins_again_only_once_it_is_given_up, 0, 2);
    tcase_add_loop_test(tc, emptied_owners_do_not_fill_each_other, 0, 2);
    tcase_add_test(tc, giving_up_lapses_when_an_owner_returns);
    tcase_add_loop_test(tc, one_survivor_recovers_and_another_only_after_its_loss, 0, 2);
    tcase_add_test(tc, a_lone_damaged_owner_recovers_its_rows);
    tcase_add_test(tc, a_leader_is_believed_while_it_announces_itself);
    tcase_add_test(tc, an_empty_owner_and_a_survivor_do_not_both_recover);
    tcase_add_test(tc, a_survivor_that_missed_a_descriptor_recovers);
    tcase_add_test(tc, recovery_waits_for_the_rows_of_other_survivors);
    tcase_add_test(tc, removed_owners_that_still_run_take_no_writes);
    tcase_add_test(tc, a_node_that_refuses_the_others_still_serves);
    tcase_add_test(tc, a_write_after_a_handoff_does_not_cover_the_one_before);
    tcase_add_test(tc, an_owner_acknowledges_only_what_is_on_its_disk);
    tcase_add_test(tc, force_does_not_remove_a_replica_that_can_move);
    tcase_add_test(tc, hints_hold_up_the_purge_of_their_keyspace_only);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
