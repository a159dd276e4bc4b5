#include "server/ap/command.h"
#include "tests/unit/sim/ap_cluster.h"

/* An AP replica hides what has expired, and destroys it only once no node can have extended its deadline. */

static void tune(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
    c->ap_repair = KV_SECONDS(1);
}

static void begin(enum kv_conflict conflict, uint8_t quorum)
{
    start((struct cluster_options){.nodes = 3, .tune = tune});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("ap"),
                                                          .kind = KV_KEY_HASH,
                                                          .partitions = 1,
                                                          .replicas = 3,
                                                          .mode = KV_MODE_AP,
                                                          .conflict = conflict,
                                                          .strict = true,
                                                          .read_quorum = quorum,
                                                          .write_quorum = quorum});
}

static struct kv_slice encoded_key(void)
{
    static struct kv_key key;
    ck_assert_int_eq(kv_key_hash(defaults.keyspace, kv_str("k"), &key), KV_OK);
    return kv_key_slice(&key);
}

static void restart(uint32_t node)
{
    cluster_crash(cluster, node, SIM_KILL);
    ck_assert(cluster_start(cluster, node));
    run_ms(2000);
}

constexpr uint64_t POLL_MS = 250; /* Decoding a large row in every millisecond would take most of the time. */

/* How many entries the node stores for the key "k"; -1: it has no row. */
static int entries_at(uint32_t node)
{
    struct ap_stored stored;
    struct ap_row row;
    struct kv_arena arena = {0};
    ck_assert_int_eq(ap_table_get(&ap_at(node)->table, encoded_key(), &stored), KV_OK);
    ck_assert_int_eq(ap_row_decode(stored.row, &arena, &row), KV_OK);
    kv_arena_free(&arena);
    return stored.row.size == 0 ? -1 : (int)row.entry_count;
}

static void add_large(uint32_t node, int name, size_t bytes)
{
    static char member[1 << 20];
    member[0] = (char)name;
    ck_assert_str_eq(ask_args(node, KV_OP_SADD, (struct kv_slice[]){kv_str("k"), kv_slice(member, bytes)}, 2),
                     ":1\r\n");
}

static void fill_disk(uint32_t node)
{
    static char value[32 << 10];
    struct disk_mem *d = disk_sim_mem(cluster_disk(cluster, node));
    disk_mem_capacity_set(d, disk_mem_bytes(d) + 1);
    for (uint32_t i = 0; !store_is_full(cluster_worker(cluster, node)->store); i++) {
        char key[32];
        ck_assert_uint_lt(i, 2000);
        (void)snprintf(key, sizeof key, "filler%u.%u", node, i);
        (void)ask_args(node % 3 + 1, KV_OP_SADD, (struct kv_slice[]){kv_str(key), kv_slice(value, sizeof value)}, 2);
    }
}

START_TEST(the_purge_spares_a_set_whose_extension_the_first_owner_could_not_store)
{
    begin(KV_CONFLICT_SET, 2);
    uint32_t first = shard_at(1)->members[0].node, other = first % 3 + 1;
    ck_assert_str_eq(ask(other, "SADD k milk eggs"), ":2\r\n");
    ck_assert_str_eq(ask(other, "EXPIRE k 15"), ":1\r\n");
    run_ms(5000);
    fill_disk(first);
    ck_assert_str_eq(ask(other, "SADD k tea"), ":1\r\n");
    ck_assert_str_eq(ask(other, "EXPIRE k 3600"), ":1\r\n");
    run_ms(16000);
    ck_assert_int_eq(entries_at(first), 2);
    ck_assert_uint_lt(ap_settled_ms(ap_at(first), shard_at(first)), ap_now_ms(ap_at(first)) - 10000);
    ck_assert_str_eq(ask(other, "SCARD k"), ":3\r\n");
    finish();
}
END_TEST

/* Each owner has missed writes that it has no room for. Only the expired set can make that room. */
START_TEST(full_disks_free_an_expired_set)
{
    begin(KV_CONFLICT_SET, 1);
    uint32_t first = shard_at(1)->members[0].node;
    add_large(1, 'a', 10000);
    ck_assert_str_eq(ask(1, "EXPIRE k 25"), ":1\r\n");
    run_ms(500);
    for (uint32_t i = 0; i < 3; i++) fill_disk((first + i) % 3 + 1);
    restart(first % 3 + 1);
    ck_assert_int_eq(entries_at(first), 1);
    RUN_UNTIL((run_ms(POLL_MS), entries_at(1) <= 0 && entries_at(2) <= 0 && entries_at(3) <= 0))
    finish();
}
END_TEST

START_TEST(an_expired_key_leaves_every_disk)
{
    begin((enum kv_conflict)_i, 2);
    (void)askf(1, "KVPUT k 1 %llu", (unsigned long long)ap_now_ms(ap_at(1)) + 500);
    run_ms(100);
    ck_assert_int_eq(entries_at(1), 1);
    RUN_UNTIL(entries_at(1) < 0 && entries_at(2) < 0 && entries_at(3) < 0)
    finish();
}
END_TEST

/* As by a repair page that was under way during the purge. No routine pass follows, so the owner must act by itself. */
START_TEST(a_tombstone_that_returns_to_one_owner_reaches_all)
{
    struct ap_stored stored;
    struct kv_buf tombstone = {0};
    begin(KV_CONFLICT_LWW, 3);
    ck_assert_str_eq(ask(1, "DEL k"), ":0\r\n");
    ck_assert_int_eq(ap_table_get(&ap_at(1)->table, encoded_key(), &stored), KV_OK);
    kv_buf_append_slice(&tombstone, stored.row);
    RUN_UNTIL(ap_at(1)->stats.purged == 1 && ap_at(2)->stats.purged == 1 && ap_at(3)->stats.purged == 1)
    for (uint32_t node = 1; node <= 3; node++) shard_at(node)->periodic_ns = UINT64_MAX;
    run_ms(1000);
    ck_assert_int_eq(entries_at(2), -1);
    ck_assert_int_eq(ap_replica_merge(ap_at(2), shard_at(2), encoded_key(), kv_buf_slice(&tombstone), 0), KV_OK);
    RUN_UNTIL(entries_at(1) == 0 && entries_at(2) == 0 && entries_at(3) == 0)
    kv_buf_free(&tombstone);
    finish();
}
END_TEST

START_TEST(a_cut_off_owner_keeps_a_large_set_that_was_made_persistent)
{
    begin(KV_CONFLICT_SET, 1);
    for (int name = 'a'; name < 'f'; name++) add_large(1, name, 10000);
    ck_assert_str_eq(ask(1, "EXPIRE k 3"), ":1\r\n");
    run_ms(500);
    cut_off(1u << 1);
    ck_assert_str_eq(ask(2, "PERSIST k"), ":1\r\n");
    run_ms(8000);
    ck_assert_str_eq(ask(1, "SADD k newcomer"), ":1\r\n");
    ck_assert_str_eq(ask(1, "SCARD k"), ":1\r\n");
    cut_off(0);
    RUN_UNTIL(entries_at(3) == 6)
    ck_assert_str_eq(ask(3, "SCARD k"), ":6\r\n");
    finish();
}
END_TEST

START_TEST(hidden_members_refuse_no_write_and_go_once_settled)
{
    enum { MEMBER_BYTES = (1 << 20) - 100 };
    begin(KV_CONFLICT_SET, 1);
    cut_off(1u << 1);
    run_ms(2000);
    for (int name = 'a'; name < 'j'; name++) {
        add_large(1, name, MEMBER_BYTES);
        if (name != 'd' && name != 'h') continue;
        ck_assert_str_eq(ask(1, "PEXPIRE k 100"), ":1\r\n");
        run_ms(200);
    }
    ck_assert_int_eq(entries_at(1), 5);
    ck_assert_uint_eq(ap_at(1)->stats.dropped, 4);
    cut_off(0);
    RUN_UNTIL((run_ms(POLL_MS), entries_at(1) == 1 && entries_at(2) == 1 && entries_at(3) == 1))
    finish();
}
END_TEST

/* The increment comes just after the deadline, before the node has noticed that it is cut off. */
START_TEST(an_increment_that_races_an_extension_resets_nothing)
{
    begin(KV_CONFLICT_COUNTER, 1);
    ck_assert_str_eq(ask(1, "INCRBY k 100"), ":100\r\n");
    ck_assert_str_eq(ask(1, "PEXPIRE k 1000"), ":1\r\n");
    run_ms(960);
    for (uint32_t node = 2; node <= 3; node++)
        sim_link_block(sim, cluster_host(cluster, node), cluster_host(cluster, 1));
    ck_assert_str_eq(ask(2, "PERSIST k"), ":1\r\n");
    run_ms(50);
    ck_assert(ap_reaches(ap_at(1), 2) && ap_reaches(ap_at(1), 3));
    ck_assert_str_eq(ask(1, "INCR k"), ":1\r\n");
    cut_off(0);
    run_ms(3000);
    ck_assert_str_eq(ask(3, "GET k"), "$3\r\n101\r\n");
    finish();
}
END_TEST

static void count_one_window(uint32_t ms)
{
    ck_assert_str_eq(ask(1, "INCR k"), ":1\r\n");
    ck_assert_str_eq(askf(1, "PEXPIRE k %u", ms), ":1\r\n");
    ck_assert_str_eq(ask(1, "INCR k"), ":2\r\n");
    run_ms(ms);
}

START_TEST(a_rate_limiter_stays_small)
{
    begin(KV_CONFLICT_COUNTER, 2);
    for (int window = 0; window < 30; window++) count_one_window(500);
    ck_assert_int_le(entries_at(1), 8);
    ck_assert_uint_eq(ap_at(1)->stats.dropped, 0);
    cluster_crash(cluster, 3, SIM_KILL);
    run_ms(2000);
    for (int window = 0; window < AP_OWN_TALLIES_MAX + 10; window++) count_one_window(20);
    ck_assert_int_eq(entries_at(1), AP_OWN_TALLIES_MAX);
    ck_assert_uint_gt(ap_at(1)->stats.dropped, 0);
    finish();
}
END_TEST

START_TEST(the_later_deadline_wins)
{
    begin(KV_CONFLICT_LWW, 1);
    ck_assert_str_eq(ask(1, "SET k v EX 60"), "+OK\r\n");
    run_ms(100);
    cut_off(1u << 1);
    restart(1); /* it has heard no other node since */
    for (int i = 0; i < 2; i++) ck_assert_str_eq(ask(1, "EXPIRE k 2"), ":1\r\n");
    run_ms(1000);
    ck_assert_str_eq(ask(2, "PERSIST k"), ":1\r\n");
    cut_off(0);
    run_ms(4000);
    for (uint32_t node = 1; node <= 3; node++) ck_assert_str_eq(ask(node, "TTL k"), ":-1\r\n");
    finish();
}
END_TEST

/* Before feature level 3 an EXPIRE wrote the value again, under a dot that depends on the release. */
enum old_expire { FRESH_STAMP, NEXT_STAMP, TIMED_ACTOR, OLD_EXPIRES };

/* Gives node 1 the row that such an EXPIRE has left. */
static void plant_old_expire(enum old_expire form, uint64_t ms)
{
    struct ap *ap = ap_at(1);
    struct ap_stored stored;
    struct ap_row row;
    struct kv_arena arena = {0};
    struct kv_buf bytes = {0};
    ck_assert_int_eq(ap_table_get(&ap->table, encoded_key(), &stored), KV_OK);
    ck_assert_int_eq(ap_row_decode(stored.row, &arena, &row), KV_OK);
    if (form == TIMED_ACTOR) row.clock[0].actor = UINT64_C(3) << 62 | ap_now_ms(ap) << AP_STAMP_SHIFT;
    else row.clock[0].stamp = form == FRESH_STAMP ? ap_write_stamp(ap) : row.clock[0].stamp + 1;
    row.entries[0].dot = row.clock[0];
    row.entries[0].expire_stamp = row.expire_stamp = row.clock[0].stamp;
    row.entries[0].expire_ms = row.expire_ms = ap_now_ms(ap) + ms;
    ap_row_encode(&row, &bytes);
    ck_assert_int_eq(ap_replica_merge(ap, shard_at(1), encoded_key(), kv_buf_slice(&bytes), 0), KV_OK);
    kv_buf_free(&bytes);
    kv_arena_free(&arena);
}

/* A row with a new stamp is a write of the value, which beats a concurrent PERSIST. So node 2 must have received it. */
START_TEST(a_later_persist_beats_the_expire_of_an_old_release)
{
    begin(KV_CONFLICT_LWW, 1);
    ck_assert_str_eq(ask(1, "SET k v EX 60"), "+OK\r\n");
    run_ms(100);
    cut_off(1u << 1);
    plant_old_expire((enum old_expire)_i, 5000);
    run_ms(1000);
    if (_i != TIMED_ACTOR) {
        cut_off(0);
        RUN_UNTIL(strtol(ask(2, "TTL k") + 1, NULL, 10) <= 5)
    }
    ck_assert_str_eq(ask(2, "EXPIRE k 600"), ":1\r\n");
    ck_assert_str_eq(ask(2, "PERSIST k"), ":1\r\n");
    cut_off(0);
    run_ms(6000);
    ck_assert_str_eq(ask(1, "TTL k"), ":-1\r\n");
    finish();
}
END_TEST

static void set_clocks(int64_t error_ns)
{
    for (uint32_t node = 1; node <= 3; node++) sim_host_wall_set(cluster_host(cluster, node), error_ns);
    run_ms(3000);
}

/* No node restarts. The increments of nodes 2 and 3 do not see the deadline. */
START_TEST(deadlines_hold_after_all_clocks_were_a_day_ahead)
{
    begin(KV_CONFLICT_COUNTER, 1);
    set_clocks((int64_t)KV_SECONDS(86400));
    ck_assert_str_eq(ask(1, "INCR k"), ":1\r\n");
    run_ms(500);
    ck_assert_str_eq(ask(3, "INCR other"), ":1\r\n");
    set_clocks(0);
    cut_off(1u << 1);
    ck_assert_str_eq(ask(1, "PEXPIRE k 500"), ":1\r\n");
    for (uint32_t i = 0; i < 6; i++) ck_assert_int_eq(ask(2 + i % 2, "INCR k")[0], ':');
    cut_off(0);
    run_ms(3000);
    for (uint32_t node = 1; node <= 3; node++) ck_assert_str_eq(ask(node, "TTL k"), ":-2\r\n");
    finish();
}
END_TEST

START_TEST(a_tombstone_from_a_clock_that_was_ahead_is_purged)
{
    begin(KV_CONFLICT_LWW, 3);
    set_clocks((int64_t)KV_SECONDS(86400));
    ck_assert_str_eq(ask(1, "DEL k"), ":0\r\n");
    for (uint32_t node = 1; node <= 3; node++) cluster_crash(cluster, node, SIM_KILL);
    set_clocks(0);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(cluster_start(cluster, node));
    run_ms(2000);
    RUN_UNTIL(entries_at(1) < 0 && entries_at(2) < 0 && entries_at(3) < 0)
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("ap_expiry");
    TCase *tc = tcase_create("ap_expiry");
    tcase_set_timeout(tc, 120);
    share_start(tc, (struct cluster_options){.nodes = 3, .tune = tune});
    tcase_add_test(tc, the_purge_spares_a_set_whose_extension_the_first_owner_could_not_store);
    tcase_add_test(tc, full_disks_free_an_expired_set);
    tcase_add_loop_test(tc, an_expired_key_leaves_every_disk, KV_CONFLICT_LWW, KV_CONFLICT_SET + 1);
    tcase_add_test(tc, a_tombstone_that_returns_to_one_owner_reaches_all);
    tcase_add_test(tc, a_cut_off_owner_keeps_a_large_set_that_was_made_persistent);
    tcase_add_test(tc, hidden_members_refuse_no_write_and_go_once_settled);
    tcase_add_test(tc, an_increment_that_races_an_extension_resets_nothing);
    tcase_add_test(tc, a_rate_limiter_stays_small);
    tcase_add_test(tc, the_later_deadline_wins);
    tcase_add_loop_test(tc, a_later_persist_beats_the_expire_of_an_old_release, 0, OLD_EXPIRES);
    tcase_add_test(tc, deadlines_hold_after_all_clocks_were_a_day_ahead);
    tcase_add_test(tc, a_tombstone_from_a_clock_that_was_ahead_is_purged);
    suite_add_tcase(suite, tc);
    return unit_finish(suite);
}
