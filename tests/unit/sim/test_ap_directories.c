/* test: soak */
#include "server/replica/reshape/leave.h"
#include "tests/unit/sim/ap_owners.h"

/* AP keyspaces on data directories that are older copies, were emptied, or no longer belong to the cluster. */

static void restart(uint32_t node)
{
    cluster_crash(cluster, node, SIM_POWER);
    ck_assert(cluster_start(cluster, node));
}

static void set_quorums(uint8_t quorum)
{
    defaults.read_quorum = defaults.write_quorum = quorum;
}

static uint32_t rows_at(uint32_t node)
{
    struct ap_page page = {.rows_max = UINT32_MAX, .bytes_max = SIZE_MAX};
    uint32_t count = 0;
    (void)ap_page_read(ap_at(node), ap_shard_range(shard_at(1)), &page);
    for (struct kv_slice pairs = kv_buf_slice(&page.pairs), key, row; ap_pair_next(&pairs, &key, &row);) count++;
    kv_buf_free(&page.pairs);
    return count;
}

/* The loop varies whether node 5 ran without its volume meanwhile or is rolled back, and whether it loses power as
 * it finds that out. */
START_TEST(a_directory_that_missed_a_purge_revives_no_key)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    struct cluster_copy *volume = cluster_copy_take(cluster, 5);
    if (_i % 2 == 0) {
        lose_disk(5);
        ck_assert(cluster_start(cluster, 5));
    }
    delete_and_purge(KEYS / 2);
    /* A repair that is under way may bring the tombstones back once, and they would hide the old rows. */
    RUN_UNTIL((run_ms(300), rows_at(1) == KEYS / 2 && rows_at(4) == KEYS / 2 && rows_at(5) == KEYS / 2))
    ck_assert_str_eq(ask(2, "SET later 1"), "+OK\r\n");
    ck_assert_uint_eq(rows_at(1), KEYS / 2 + 1);
    restore_and_start(5, volume);
    if (_i >= 2) {
        RUN_UNTIL(ap_at(5)->horizon.outdatings > 0)
        run_ms(2);
        cluster_crash(cluster, 5, SIM_POWER);
        ck_assert(cluster_start(cluster, 5));
    }
    for (uint32_t ms = 0; ms < 5000; ms += 50) {
        const char *reply = ask(5, "GET k1");
        ck_assert_msg(last.err != KV_OK || strstr(reply, "v1") == NULL, "a deleted key is back");
        run_ms(50);
    }
    ck_assert_str_eq(ask(2, "DBSIZE"), ":21\r\n");
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 4, SIM_KILL);
    defaults.read_quorum = 1;
    run_ms(1000);
    ck_assert_str_eq(ask(5, "DBSIZE"), ":21\r\n");
    cluster_copy_free(volume);
    finish();
}
END_TEST

START_TEST(outdated_rows_stay_while_they_may_be_the_last_ones)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    struct cluster_copy *volume = cluster_copy_take(cluster, 5);
    delete_and_purge(1);
    run_ms(1000);
    lose_disk(1);
    lose_disk(4);
    restore_and_start(5, volume);
    ck_assert(cluster_start(cluster, 1) && cluster_start(cluster, 4));
    run_ms(10000);
    assert_lost();
    give_up(shard_at(2)->descriptor.id);
    RUN_UNTIL(strcmp(ask(2, "DBSIZE"), ":40\r\n") == 0)
    cluster_copy_free(volume);
    finish();
}
END_TEST

static void write_alone(uint32_t node, const char *command, const char *reply)
{
    set_quorums(1);
    ck_assert_str_eq(ask(node, command), reply);
    set_quorums(KV_QUORUM_DEFAULT);
}

/* The loop varies whether node 5 is an owner or takes hints, and whether it restarts before it finds out. */
START_TEST(an_outdated_directory_keeps_what_it_has_acknowledged)
{
    begin(_i % 2 == 0 ? NODES_1_4_5 : NODES_1_2_3, KV_KEY_HASH);
    run_ms(1000);
    struct cluster_copy *volume = cluster_copy_take(cluster, 5);
    delete_and_purge(KEYS / 2);
    run_ms(1000);
    cut_off(1 << 5);
    restore_and_start(5, volume);
    run_ms(2000);
    write_alone(5, "SET first 1", "+OK\r\n");
    write_alone(5, "SET k30 new", "+OK\r\n");
    if (_i >= 2) restart(5);
    run_ms(2000);
    write_alone(5, "SET second 2", "+OK\r\n");
    cut_off(0);
    RUN_UNTIL(ap_at(5)->horizon.outdatings > 0)
    run_ms(_i >= 2 ? 5 : 3000);
    restart(5);
    run_ms(4000);
    cluster_crash(cluster, 5, SIM_KILL);
    run_ms(1000);
    ck_assert_str_eq(ask(2, "MGET first second k30"), "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$3\r\nnew\r\n");
    ck_assert_str_eq(ask(2, "DBSIZE"), ":22\r\n");
    cluster_copy_free(volume);
    finish();
}
END_TEST

/* The loop varies whether nodes 4 and 5 are owners or take hints, and whether node 5 restarts while it is cut off. */
START_TEST(removed_nodes_hand_over_what_they_have_acknowledged)
{
    begin(_i % 2 == 0 ? NODES_1_4_5 : NODES_1_2_3, KV_KEY_HASH);
    run_ms(2000);
    cut_off(NODES_4_5);
    write_alone(5, "SET at_once 1", "+OK\r\n");
    run_ms(3000);
    for (uint32_t node = 4; node <= 5; node++) RUN_UNTIL((remove_node(node, " FORCE"), last.err == KV_OK))
    RUN_UNTIL(ap_shard_member(shard_at(2), 5) < 0)
    write_alone(2, "DEL k0", ":1\r\n");
    ck_assert_str_eq(ask(4, "SET later 2"), "+OK\r\n");
    if (_i >= 2) {
        cluster_crash(cluster, 4, SIM_POWER);
        for (uint32_t node = 1; node <= 3; node++) restart(node);
        restart(5);
        run_ms(2000);
    }
    write_alone(5, "SET k1 new", "+OK\r\n");
    cut_off(0);
    run_ms(8000);
    ask(5, "SET refused 1");
    assert_refused(KV_UNAVAILABLE, "removed");
    ck_assert_str_eq(ask(2, "MGET at_once later k1"), "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$3\r\nnew\r\n");
    ck_assert_str_eq(ask(2, "DBSIZE"), ":41\r\n");
    if (_i < 2) RUN_UNTIL(ap_at(1)->stats.purged >= 1)
    finish();
}
END_TEST

/* For each conflict rule: what the keys `gone` and `kept` hold at first, what is done to both while a node is cut off,
 * and what they hold in the end. The cluster deletes `gone` meanwhile. */
static const struct {
    enum kv_conflict conflict;
    const char *first, *apart[2], *read, *gone, *kept;
} stories[] = {{KV_CONFLICT_SET, "SADD %s a b c", {"SADD %s new", "SREM %s b"}, "SCARD %s", ":1", ":3"},
               {KV_CONFLICT_COUNTER, "INCRBY %s 100", {"INCR %s", "INCR %s"}, "GET %s", "$1\r\n2", "$3\r\n102"},
               {KV_CONFLICT_LWW, "SET %s a EX 5000", {"EXPIRE %s 9000", "PERSIST %s"}, "TTL %s", ":-2", ":-1"}};
enum { STORIES = sizeof stories / sizeof stories[0] };

static const char *tell(uint32_t node, const char *format, const char *key)
{
    char command[64];
    size_t at = strcspn(format, "%");
    (void)snprintf(command, sizeof command, "%.*s%s%s", (int)at, format, key, format + at + 2);
    const char *reply = ask(node, command);
    ck_assert_msg(last.err == KV_OK, "%s: %s", command, reply);
    return reply;
}

/* The loop varies the rule, and whether node 5 is an older copy, is removed, or both. */
START_TEST(a_write_that_was_taken_apart_revives_nothing)
{
    const int s = _i % STORIES, fate = (_i + _i / STORIES) % 3;
    bool is_copy = fate != 1, is_removed = fate != 0;
    begin(NODES_1_2_3, KV_KEY_HASH);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    struct kv_keyspace k = {.name = kv_str("b"), .kind = KV_KEY_HASH, .partitions = 1, .replicas = 3, .sloppy = true};
    k.mode = KV_MODE_AP;
    k.conflict = stories[s].conflict;
    define_keyspace(KV_OP_KSCREATE, &k);
    place_on(NODES_1_4_5);
    set_quorums(KV_QUORUM_ALL);
    tell(5, stories[s].first, "gone");
    tell(5, stories[s].first, "kept");
    set_quorums(KV_QUORUM_DEFAULT);
    run_ms(200);
    struct cluster_copy *volume = cluster_copy_take(cluster, 5);
    if (is_copy) {
        ck_assert_str_eq(ask(2, "DEL gone"), ":1\r\n");
        RUN_UNTIL((run_ms(300), rows_at(1) == 1 && rows_at(4) == 1))
    }
    cut_off(1 << 5);
    if (is_copy) restore_and_start(5, volume);
    run_ms(2000);
    set_quorums(1);
    for (int i = 0; i < 4; i++) tell(5, stories[s].apart[i / 2], i % 2 == 0 ? "gone" : "kept");
    set_quorums(KV_QUORUM_DEFAULT);
    if (is_removed) {
        place_on(1 << 1 | 1 << 2 | 1 << 4);
        RUN_UNTIL((remove_node(5, " FORCE"), last.err == KV_OK))
    }
    if (!is_copy) {
        ck_assert_str_eq(ask(2, "DEL gone"), ":1\r\n");
        run_ms(10000);
    }
    cut_off(0);
    run_ms(8000);
    const char *wanted[] = {stories[s].gone, stories[s].kept};
    for (int i = 0; i < 2; i++) {
        const char *reply = tell(2, stories[s].read, i == 0 ? "gone" : "kept");
        ck_assert_msg(strncmp(reply, wanted[i], strlen(wanted[i])) == 0, "%s, not %s", reply, wanted[i]);
    }
    cluster_copy_free(volume);
    finish();
}
END_TEST

static void write_while_node_3_is_down(void)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    cluster_crash(cluster, 3, SIM_KILL);
    run_ms(2000);
    for (uint32_t i = 0; i < KEYS; i++) ck_assert_str_eq(askf(5, "SET k%u again", i), "+OK\r\n");
    run_ms(500);
}

static void delete_half_and_purge(void)
{
    for (uint32_t i = 0; i < KEYS / 2; i++) ck_assert_str_eq(askf(2, "DEL k%u", i), ":1\r\n");
    RUN_UNTIL((run_ms(300), rows_at(1) == KEYS / 2 && rows_at(4) == KEYS / 2))
    run_ms(2000);
}

START_TEST(a_copy_from_an_outage_revives_no_key)
{
    write_while_node_3_is_down();
    struct cluster_copy *volume = cluster_copy_take(cluster, 5);
    ck_assert(cluster_start(cluster, 3));
    delete_half_and_purge();
    restore_and_start(5, volume);
    run_ms(8000);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":20\r\n");
    cluster_copy_free(volume);
    finish();
}
END_TEST

/* The loop varies whether node 5 is down or only cut off while it is removed. */
START_TEST(a_node_removed_after_an_outage_revives_no_key)
{
    write_while_node_3_is_down();
    if (_i == 0) cluster_crash(cluster, 5, SIM_KILL);
    else cut_off(1 << 5);
    ck_assert(cluster_start(cluster, 3));
    run_ms(3000);
    place_on(1 << 1 | 1 << 2 | 1 << 4);
    RUN_UNTIL((remove_node(5, " FORCE"), last.err == KV_OK))
    for (uint32_t i = 0; i < KEYS / 2; i++) ck_assert_str_eq(askf(2, "DEL k%u", i), ":1\r\n");
    run_ms(8000);
    ck_assert_str_eq(quorum_stats(cluster_worker(cluster, 2))->purge_hold, "handover");
    if (_i == 0) ck_assert(cluster_start(cluster, 5));
    else cut_off(0);
    run_ms(8000);
    ck_assert_str_eq(ask(2, "DBSIZE"), ":20\r\n");
    RUN_UNTIL(rows_at(1) == KEYS / 2)
    finish();
}
END_TEST

/* Nodes 3, 4 and 5 are a majority, so none of them is apart. */
START_TEST(an_outdated_majority_keeps_what_it_has_acknowledged)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    struct cluster_copy *volumes[6];
    for (uint32_t node = 3; node <= 5; node++) volumes[node] = cluster_copy_take(cluster, node);
    delete_half_and_purge();
    cut_off(1 << 3 | NODES_4_5);
    for (uint32_t node = 3; node <= 5; node++) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 3; node <= 5; node++) restore_and_start(node, volumes[node]);
    run_ms(3000);
    ck_assert_str_eq(ask(5, "SET later 1"), "+OK\r\n");
    cut_off(0);
    run_ms(8000);
    ck_assert_str_eq(ask(2, "GET later"), "$1\r\n1\r\n");
    ck_assert_str_eq(ask(2, "DBSIZE"), ":21\r\n");
    for (uint32_t node = 3; node <= 5; node++) cluster_copy_free(volumes[node]);
    finish();
}
END_TEST

START_TEST(a_replaced_machine_hands_over_what_it_has_acknowledged)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    cut_off(1 << 5);
    run_ms(2000);
    write_alone(5, "SET alone 1", "+OK\r\n");
    struct cluster_copy *machine = cluster_copy_take(cluster, 5);
    struct channel_identity old_key = node_of(cluster, 5)->identity;
    lose_disk(5);
    cut_off(0);
    cluster_replace(cluster, 5);
    RUN_UNTIL((cluster_reap(cluster), cluster_runs(cluster, 5) || cluster_start(cluster, 5), cluster_up(cluster, 5)))
    run_ms(3000);
    struct channel_identity new_key = node_of(cluster, 5)->identity;
    node_of(cluster, 5)->identity = old_key;
    ck_assert(cluster_clone_start(cluster, machine, false));
    node_of(cluster, 5)->identity = new_key;
    run_ms(5000);
    ck_assert_str_eq(ask(2, "GET alone"), "$1\r\n1\r\n");
    cluster_copy_free(machine);
    finish();
}
END_TEST

/* The loop varies whether the copy knows the keyspace, and whether the nodes that heard the original have restarted. */
START_TEST(a_rolled_back_owner_is_no_survivor)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    struct cluster_copy *volume = cluster_copy_take(cluster, 5);
    if (_i % 2 == 1) {
        defaults.keyspace = KV_KEYSPACE_DEFAULT;
        create_ap("later", KV_KEY_HASH);
        place_on(NODES_1_4_5);
    }
    fill(1, KEYS + 1);
    run_ms(200);
    for (uint32_t node = 4; node <= 5; node++) cluster_crash(cluster, node, SIM_KILL);
    cluster_crash(cluster, 1, SIM_KILL);
    run_ms(2000);
    for (uint32_t node = 2; _i >= 2 && node <= 3; node++) restart(node);
    cluster_copy_restore(cluster, volume);
    ck_assert(cluster_start(cluster, 5));
    set_quorums(1);
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 2; i++) {
            ask(i == 0 ? 5 : 2, "DBSIZE");
            ck_assert_msg(last.err != KV_OK, "%s", last.text.data);
        }
        run_ms(3000);
        ck_assert(!ap_sync_is_complete(ap_at(5), shard_at(5))); /* by which a backup goes */
        set_quorums(KV_QUORUM_DEFAULT);
        remove_node(4, " FORCE");
        assert_refused(KV_CONDITION, "still holds");
        set_quorums(1);
        restart(5);
    }
    ck_assert(cluster_start(cluster, 1) && cluster_start(cluster, 4));
    RUN_UNTIL(ap_at(5)->is_loaded && ap_sync_is_complete(ap_at(5), shard_at(5)))
    run_ms(1000);
    cluster_crash(cluster, 1, SIM_KILL);
    cluster_crash(cluster, 4, SIM_KILL);
    restart(5);
    run_ms(2000);
    ck_assert_str_eq(ask(5, "DBSIZE"), ":41\r\n");
    cluster_copy_free(volume);
    finish();
}
END_TEST

/* Without partition 0 their group stays lost, so no descriptor names their new directories. */
START_TEST(a_refilled_owner_stays_intact_in_a_restart)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    for (uint32_t node = 2; node <= 3; node++) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 4; node <= 5; node++) lose_disk(node);
    ck_assert(cluster_start(cluster, 4) && cluster_start(cluster, 5));
    run_ms(8000);
    cluster_crash(cluster, 1, SIM_KILL);
    for (uint32_t node = 4; node <= 5; node++) restart(node);
    run_ms(2000);
    ck_assert_str_eq(ask(4, "DBSIZE"), ":40\r\n");
    finish();
}
END_TEST

START_TEST(a_partition_stays_given_up_in_a_restart)
{
    leave_only_copy_down();
    const struct descriptor d = shard_at(2)->descriptor;
    give_up(d.id);
    run_ms(2000);
    ck_assert(!quorum_is_given_up(cluster_worker(cluster, 2), &d));
    restart(1);
    run_ms(2000);
    set_quorums(1);
    ck_assert_str_eq(ask(1, "DBSIZE"), ":0\r\n");
    finish();
}
END_TEST

/* Its copy is from before the first write, and no node that heard the original is left to say so. */
START_TEST(an_outdated_directory_is_not_intact_where_it_is_empty)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    delete_and_purge(KEYS);
    run_ms(1000);
    struct cluster_copy *volume = cluster_copy_take(cluster, 5);
    fill(1, KEYS);
    for (uint32_t i = 0; i < 2; i++) ck_assert_str_eq(askf(2, "DEL k%u", i), ":1\r\n");
    RUN_UNTIL(ap_at(4)->stats.purged == KEYS + 2)
    run_ms(1000);
    for (uint32_t node = 1; node <= 5; node++) cluster_crash(cluster, node, SIM_KILL);
    cluster_copy_restore(cluster, volume);
    for (uint32_t node = 2; node <= 3; node++) {
        struct disk *d = disk_sim_disk(cluster_disk(cluster, node));
        disk_sim_restart(cluster_disk(cluster, node));
        (void)d->ops->remove(d, "history");
        ck_assert(cluster_start(cluster, node));
    }
    ck_assert(cluster_start(cluster, 5));
    run_ms(3000);
    ck_assert(ap_at(5)->is_loaded && !ap_sync_is_complete(ap_at(5), shard_at(5)));
    cluster_copy_free(volume);
    finish();
}
END_TEST

/* The restored owners keep their votes, so the group has a majority without the intact one. */
START_TEST(the_only_intact_owner_is_not_dropped)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    lead_catalog(2);
    uint32_t id = shard_at(2)->descriptor.id, keyspace = defaults.keyspace;
    struct cluster_copy *volumes[] = {cluster_copy_take(cluster, 4), cluster_copy_take(cluster, 5)};
    fill(1, KEYS + 1);
    run_ms(200);
    cluster_crash(cluster, 1, SIM_KILL);
    for (uint32_t i = 0; i < 2; i++) restore_and_start(4 + i, volumes[i]);
    run_ms(3000);
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    askf(2, "KVMOVE %u 1 0", id);
    assert_refused(KV_CONDITION, "no other owner in reach has all its rows");
    defaults.keyspace = keyspace;
    ck_assert(cluster_start(cluster, 1));
    RUN_UNTIL(strcmp(ask(2, "DBSIZE"), ":41\r\n") == 0)
    for (uint32_t i = 0; i < 2; i++) cluster_copy_free(volumes[i]);
    finish();
}
END_TEST

static void check_holders(void *context)
{
    char why[256];
    (void)context;
    removals_see(cluster);
    if (!holders_check(cluster, why, sizeof why)) ck_abort_msg("%s", why);
}

/* The simulator's checker watches. */
START_TEST(the_last_owners_are_removed_only_once_they_are_given_up)
{
    begin(NODES_1_4_5, KV_KEY_HASH);
    sim_on_step(sim, check_holders, NULL);
    uint32_t id = shard_at(2)->descriptor.id, keyspace = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    RUN_UNTIL((askf(2, "KVMOVE %u 1 0", id), last.err == KV_OK))
    defaults.keyspace = keyspace;
    RUN_UNTIL(shard_at(2)->member_count == 2)
    run_ms(2000);
    lose_disk(5);
    cluster_crash(cluster, 4, SIM_POWER);
    run_ms(3000);
    remove_node(4, " FORCE");
    assert_refused(KV_CONDITION, "still holds");
    give_up(id);
    for (uint32_t node = 4; node <= 5; node++) {
        const char *reply = remove_node(node, " FORCE");
        ck_assert_msg(last.err == KV_OK, "%s", reply);
    }
    RUN_UNTIL(shard_at(2)->member_count == 1)
    run_ms(1000);
    set_quorums(1);
    ck_assert_str_eq(ask(2, "SET k v"), "+OK\r\n");
    ck_assert_str_eq(ask(3, "DBSIZE"), ":1\r\n");
    finish();
}
END_TEST

START_TEST(the_checker_finds_a_last_copy_that_is_deleted)
{
    char why[256] = "";
    start((struct cluster_options){.nodes = 1});
    struct kv_keyspace k = {.name = kv_str("a"), .kind = KV_KEY_HASH, .partitions = 1, .mode = KV_MODE_AP};
    k.replicas = 1;
    define_keyspace(KV_OP_KSCREATE, &k);
    ck_assert(holders_check(cluster, why, sizeof why));
    if (_i == 1) ap_sync_forget(ap_at(1), shard_at(1));
    else leave_group(worker_group(cluster_worker(cluster, 1), 1));
    RUN_UNTIL(!holders_check(cluster, why, sizeof why))
    ck_assert_ptr_nonnull(strstr(why, "last intact copy"));
    finish();
}
END_TEST

/* The loop varies how many owners are emptied, and which node is asked. */
START_TEST(no_read_says_absent_before_the_owners_have_reported)
{
    enum { READS = 300 };
    static const uint32_t owners[] = {5, 4, 1};
    static struct answer reads[READS];
    uint32_t emptied = _i / 2 == 0 ? 1 : 3, sent = 0, node = _i % 2 == 0 ? 2 : 5;
    begin(NODES_1_4_5, KV_KEY_HASH);
    for (uint32_t i = 0; i < emptied; i++) lose_disk(owners[i]);
    for (uint32_t i = 0; i < emptied; i++) ck_assert(cluster_start(cluster, owners[i]));
    RUN_UNTIL(ap_reaches(ap_at(2), 1) && ap_reaches(ap_at(2), 4) && ap_reaches(ap_at(2), 5))
    set_quorums(1);
    for (; sent < READS; run_ms(5)) send_args(node, KV_OP_GET, (struct kv_slice[]){kv_str("k1")}, 1, &reads[sent++]);
    for (struct answer *a = reads; a < reads + READS; a++) {
        const char *reply = wait_for(a);
        if (emptied == 1 && a->err == KV_OK) ck_assert_str_eq(reply, "$2\r\nv1\r\n");
        else ck_assert_msg(a->err != KV_OK, "read %d: %s", (int)(a - reads), reply);
        kv_buf_free(&a->text);
    }
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("ap_directories");
    TCase *tc = tcase_create("ap_directories");
    tcase_set_timeout(tc, 120);
    tcase_add_loop_test(tc, a_directory_that_missed_a_purge_revives_no_key, 0, 4);
    tcase_add_test(tc, outdated_rows_stay_while_they_may_be_the_last_ones);
    tcase_add_loop_test(tc, an_outdated_directory_keeps_what_it_has_acknowledged, unit_sized(2, 0), 4);
    tcase_add_loop_test(tc, removed_nodes_hand_over_what_they_have_acknowledged, unit_sized(2, 0), 4);
    tcase_add_loop_test(tc, a_write_that_was_taken_apart_revives_nothing, 0, unit_sized(STORIES, 3 * STORIES));
    tcase_add_test(tc, a_copy_from_an_outage_revives_no_key);
    tcase_add_loop_test(tc, a_node_removed_after_an_outage_revives_no_key, 0, 2);
    tcase_add_test(tc, an_outdated_majority_keeps_what_it_has_acknowledged);
    tcase_add_test(tc, a_replaced_machine_hands_over_what_it_has_acknowledged);
    tcase_add_loop_test(tc, a_rolled_back_owner_is_no_survivor, unit_sized(2, 0), 4);
    tcase_add_test(tc, a_refilled_owner_stays_intact_in_a_restart);
    tcase_add_test(tc, a_partition_stays_given_up_in_a_restart);
    tcase_add_loop_test(tc, no_read_says_absent_before_the_owners_have_reported, unit_sized(2, 0), 4);
    tcase_add_test(tc, an_outdated_directory_is_not_intact_where_it_is_empty);
    tcase_add_test(tc, the_last_owners_are_removed_only_once_they_are_given_up);
    tcase_add_loop_test(tc, the_checker_finds_a_last_copy_that_is_deleted, 0, 2);
    tcase_add_test(tc, the_only_intact_owner_is_not_dropped);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
