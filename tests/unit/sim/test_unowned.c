/* Rows without an owner: a replica leaves none when it narrows, and the scrub removes those of earlier releases. */
#include "client/base/endian.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/strays.h"
#include "server/core/limits.h"
#include "server/replica/snapshot/orphans.h"
#include "storage/format/backup_record.h"
#include "storage/store/key_index.h"
#include "storage/store/store_iterator.h"
#include "tests/unit/sim/old_rows.h"

enum { ORPHANS = 300, CROWD = 200, NO_KEYSPACE = 77, OVER_A_PAGE = 4100 };

static void keep_little_log(void *context, struct config *c)
{
    (void)context;
    c->raft_log_keep = 4 << 10;
    c->storage_segment = c->storage_segment_max = 64 << 10;
    c->storage_memtable = 64 << 10;
    c->coordinator_enabled = false;
}

static void scrub_often(void *context, struct config *c)
{
    (void)context;
    c->storage_scrub = KV_SECONDS(2);
}

static void run_s(uint64_t seconds)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(seconds));
}

static uint64_t sum_over_nodes(uint64_t (*count)(const struct worker *w))
{
    uint64_t sum = 0;
    for (uint32_t i = 1; i <= cluster_size(cluster); i++) sum += count(cluster_worker(cluster, i));
    return sum;
}

static void assert_all_owned(void)
{
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
}

static struct group *replica_of(uint32_t node, uint32_t partition)
{
    return worker_group(cluster_worker(cluster, node), partition);
}

static uint32_t partition_of(uint32_t node, uint16_t slot)
{
    return map_slot(cluster_worker(cluster, node), slot)->id;
}

static void fill(uint32_t node, const char *tag)
{
    char command[300];
    for (int i = 0; i < 400; i++) {
        (void)snprintf(command, sizeof command, "SET {%s}%d %0200d", tag, i, i);
        ck_assert_str_eq(ask(node, command), "+OK\r\n");
    }
}

/* The slots of "b" and "f" lie in one partition. Its right side is moved away from the node that is down. */
START_TEST(a_replica_that_missed_a_split_keeps_no_row_of_the_other_side)
{
    const uint16_t left_slot = kv_slot(kv_str("f")), right_slot = kv_slot(kv_str("b"));
    uint32_t absent = 0, spare = 0;
    char command[64];
    start((struct cluster_options){.nodes = 4, .replicas = 3, .tune = keep_little_log});
    uint32_t parent = partition_of(1, left_slot);
    ck_assert(left_slot < right_slot && partition_of(1, right_slot) == parent);
    for (uint32_t node = 1; node <= 4; node++) *(replica_of(node, parent) != NULL ? &absent : &spare) = node;
    uint32_t other = leader_of("f") != absent ? leader_of("f") : spare;
    fill(other, "b");
    store_checkpoint(replica_of(absent, parent)->w->store, NULL);
    run_s(1);

    cluster_crash(cluster, absent, SIM_KILL);
    run_s(2);
    cluster_divide(cluster, other, right_slot);
    RUN_UNTIL(partition_of(other, right_slot) != parent)
    uint32_t child = partition_of(other, right_slot);
    run_s(2);
    (void)snprintf(command, sizeof command, "KVMOVE %u %u %u", child, absent, spare);
    ask(other, command);
    ck_assert_int_eq(last.err, KV_OK);
    for (int round = 0; round < 3; round++) fill(other, "f"), run_s(1);

    ck_assert(cluster_start(cluster, absent));
    assert_all_owned();
    ck_assert_ptr_null(replica_of(absent, child));
    ck_assert_str_eq(ask(absent, "DBSIZE"), ":800\r\n");
    finish();
}
END_TEST

/* Into the checkpoint of a node that is down, as a release that leaked them has left it. */
static void plant_strays(struct checkpoint *c, uint32_t more)
{
    static const uint8_t sub[STORE_SUB_BYTES];
    uint8_t row[VALUE_HEADER_BYTES];
    struct indexer x;
    struct kv_key key;
    kv_key_range(NO_KEYSPACE, kv_str("stray"), &key);
    value_header_write(kv_key_slice(&key), &(struct value){.type = VALUE_STRING}, row);
    ck_assert_int_eq(indexer_begin(&x, c), KV_OK);
    for (int k = 0; k < STORE_REPLICATED_CLASSES; k++) {
        struct store_row stray = {.class = (enum store_class)k,
                                  .key = kv_key_slice(&key),
                                  .sub = kv_slice(sub, k == STORE_DEDUP ? sizeof sub : 0),
                                  .value = kv_slice(row, sizeof row)};
        ck_assert_int_eq(indexer_put(&x, &stray), KV_OK);
    }
    for (uint32_t i = 0; i < more; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "stray%u", i);
        kv_key_range(NO_KEYSPACE, kv_str(name), &key);
        value_header_write(kv_key_slice(&key), &(struct value){.type = VALUE_STRING}, row);
        struct store_row stray = {.class = STORE_DATA, .key = kv_key_slice(&key), .value = kv_slice(row, sizeof row)};
        ck_assert_int_eq(indexer_put(&x, &stray), KV_OK);
    }
    ck_assert_int_eq(indexer_commit(&x), KV_OK);
}

static bool has_row(const struct worker *w, enum store_class class, uint32_t keyspace)
{
    struct kv_key from, to;
    struct store_row row;
    kv_key_range(keyspace, kv_str(""), &from);
    kv_key_range(keyspace + 1, kv_str(""), &to);
    struct kv_range range = {kv_key_slice(&from), kv_key_slice(&to)};
    return store_first(w->store, class, range, STORE_ASCENDING, &row) == KV_OK;
}

START_TEST(the_scrub_removes_rows_outside_every_replica)
{
    char why[256];
    start((struct cluster_options){.nodes = 3, .tune = scrub_often});
    ck_assert_str_eq(ask(1, "SADD kept a b"), ":2\r\n");
    cluster_crash(cluster, 3, SIM_KILL);
    plant_strays(node_of(cluster, 3)->checkpoint, OVER_A_PAGE);
    ck_assert(cluster_start(cluster, 3));
    ck_assert(!owner_check_rows(cluster, why, sizeof why));
    RUN_UNTIL(sum_over_nodes(owner_count_strays) == 0)
    run_s(1);
    cluster_crash(cluster, 3, SIM_POWER);
    ck_assert(cluster_start(cluster, 3));
    ck_assert_uint_eq(sum_over_nodes(owner_count_strays), 0);
    assert_all_owned();
    ck_assert_str_eq(ask(3, "SCARD kept"), ":2\r\n");
    finish();
}
END_TEST

START_TEST(a_damaged_replica_and_ap_keyspaces_keep_their_rows)
{
    start((struct cluster_options){.nodes = 1, .tune = scrub_often});
    struct worker *w = cluster_worker(cluster, 1);
    ck_assert_str_eq(ask(1, "SET key value"), "+OK\r\n");
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("ap"), .mode = KV_MODE_AP, .partitions = 1});
    ck_assert_str_eq(ask(1, "SET key value"), "+OK\r\n");
    uint32_t partition = partition_of(1, kv_slot(kv_str("key")));
    group_corrupt(worker_group(w, partition), "for the test", 0);
    RUN_UNTIL(worker_group(w, partition) == NULL)
    run_s(6);
    ck_assert(has_row(w, STORE_DATA, KV_KEYSPACE_DEFAULT));
    ck_assert(has_row(w, STORE_AP, defaults.keyspace));
    finish();
}
END_TEST

/* What a restore sends before the head. */
static void put_elements(struct kv_buf *data)
{
    kv_buf_append_u8(data, BACKUP_ELEMENTS);
    for (int i = 0; i < ORPHANS; i++) {
        char suffix[32];
        (void)snprintf(suffix, sizeof suffix, "m1234member-%d", i);
        backup_put_element(data, kv_str(suffix), kv_str(""));
    }
}

static void restore_elements(const char *key)
{
    struct kv_buf data = {0};
    put_elements(&data);
    ck_assert_str_eq(ask_args(1, KV_OP_KVRESTORE, (struct kv_slice[]){kv_str(key), kv_buf_slice(&data)}, 2), "+OK\r\n");
    kv_buf_free(&data);
}

/* `keys` ends with NULL. */
static void plant_orphans(const char *const *keys)
{
    struct kv_buf data = {0};
    put_elements(&data);
    old_rows_begin();
    for (; *keys != NULL; keys++) old_rows_plant_restore(*keys, kv_buf_slice(&data));
    old_rows_end();
    kv_buf_free(&data);
}

static const char *ask_about(const char *name, const char *key, const char *rest)
{
    char command[2100];
    (void)snprintf(command, sizeof command, "%s %s%s", name, key, rest);
    return ask(1, command);
}

static bool doctor_finds(const char *check)
{
    for (uint32_t node = 1; node <= cluster_size(cluster); node++)
        if (strstr(ask_args(node, KV_OP_KVDOCTOR, NULL, 0), check) != NULL) return true;
    return false;
}

static bool doctor_reports(void)
{
    return doctor_finds("\"unowned_rows\"");
}

static void scrub_never(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
    c->storage_scrub = 0;
}

/* Its first pass begins after a sixteenth of the interval. */
static void begin_scrub(void)
{
    for (uint32_t node = 1; node <= cluster_size(cluster); node++) scrub_often(NULL, &node_of(cluster, node)->config);
}

/* All keys share one anchor. */
START_TEST(the_scrub_removes_orphans)
{
    enum { SETS = 8 };
    char keys[SETS + 2][200];
    start((struct cluster_options){.nodes = _i == 0 ? 1 : 3, .tune = scrub_never});
    if (_i == 2) define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("range"), .kind = KV_KEY_RANGE});
    for (int i = 0; i < SETS + 2; i++) (void)snprintf(keys[i], sizeof keys[i], "{tag}%0150d", i);
    for (int i = 0; i < SETS; i++) ck_assert_str_eq(ask_about("SADD", keys[i], " a b c"), ":3\r\n");
    plant_orphans((const char *[]){keys[SETS], keys[SETS + 1], NULL});
    ck_assert_str_eq(ask_about("SET", keys[SETS + 1], " string"), "+OK\r\n");

    ck_assert_uint_eq(sum_over_nodes(owner_count_orphans), 2 * (uint64_t)ORPHANS * cluster_size(cluster));
    begin_scrub();
    RUN_UNTIL(sum_over_nodes(owner_count_orphans) == 0 && !doctor_reports())
    assert_all_owned();
    for (int i = 0; i < SETS; i++) ck_assert_str_eq(ask_about("SISMEMBER", keys[i], " b"), ":1\r\n");
    ck_assert_str_eq(ask_about("GET", keys[SETS + 1], ""), "$6\r\nstring\r\n");
    finish();
}
END_TEST

/* Level 2 stored elements under an anchor that a boundary cuts. Their head may be in the other partition. */
START_TEST(the_scrub_passes_over_elements_that_a_boundary_cuts)
{
    enum { CUT_KEYS = 8 };
    char key[ELEMENT_ANCHOR_BYTES + 3];
    struct kv_key at;
    start((struct cluster_options){.nodes = 1, .tune = scrub_never});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("range"), .kind = KV_KEY_RANGE});
    (void)snprintf(key, sizeof key, "%0*d\x80", ELEMENT_ANCHOR_BYTES, 0);
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str(key), &at), KV_OK);
    ask_args(1, KV_OP_KVSPLIT, (struct kv_slice[]){kv_key_slice(&at)}, 1);
    ck_assert_int_eq(last.err, KV_OK);
    run_s(1);
    char cut[CUT_KEYS][ELEMENT_ANCHOR_BYTES + 3];
    const char *keys[1 + CUT_KEYS + 1] = {"orphan"};
    for (int i = 0; i < CUT_KEYS; i++) {
        (void)snprintf(cut[i], sizeof cut[i], "%0*d\xF0%c", ELEMENT_ANCHOR_BYTES, 0, 'a' + i);
        keys[1 + i] = cut[i];
    }
    plant_orphans(keys);
    ck_assert_uint_eq(sum_over_nodes(owner_count_orphans), (1 + CUT_KEYS) * (uint64_t)ORPHANS);
    begin_scrub();
    run_s(10);
    ck_assert_uint_eq(sum_over_nodes(owner_count_orphans), CUT_KEYS * (uint64_t)ORPHANS);
    ck_assert(!doctor_reports());
    finish();
}
END_TEST

/* More collections than a search holds digests of, and more keys than an entry looks at. */
static void crowd_slot(void)
{
    server_limits.sweep_rows = server_limits_least.sweep_rows;
    start((struct cluster_options){.nodes = 3, .tune = scrub_never});
    for (int i = 0; i < CROWD; i++) {
        char key[20];
        (void)snprintf(key, sizeof key, "{tag}m%d", i);
        ck_assert_str_eq(ask_about("SADD", key, " a"), ":1\r\n");
    }
}

START_TEST(orphans_go_from_a_crowded_slot_under_writes)
{
    crowd_slot();
    plant_orphans((const char *[]){"{tag}a", "{tag}m", "{tag}z", NULL});
    ck_assert_uint_eq(sum_over_nodes(owner_count_orphans), 3 * (uint64_t)ORPHANS * cluster_size(cluster));
    begin_scrub();
    for (int round = 0; sum_over_nodes(owner_count_orphans) > 0; round++) {
        ck_assert_int_lt(round, 1000);
        ask(1, round % 2 == 0 ? "SADD {tag}busy a" : "DEL {tag}busy");
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(20));
    }
    RUN_UNTIL(!doctor_reports())
    for (int i = 0; i < CROWD; i++) {
        char key[20];
        (void)snprintf(key, sizeof key, "{tag}m%d", i);
        ck_assert_str_eq(ask_about("SMEMBERS", key, ""), "~1\r\n$1\r\na\r\n");
    }
    assert_all_owned();
    finish();
    server_limits = server_limits_default;
}
END_TEST

/* The leader looks at one key a tick. The new key lies behind its position, and beyond what the entry looks at. */
START_TEST(a_head_that_is_written_during_the_look_keeps_its_elements)
{
    crowd_slot();
    plant_orphans((const char *[]){"{tag}m0x", NULL});
    begin_scrub();
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(CROWD * NODE_TICK_MS * 3 / 4));
    ck_assert_uint_gt(sum_over_nodes(owner_count_orphans), 0);
    ck_assert_str_eq(ask(1, "SADD {tag}m0x new"), ":1\r\n");
    run_s(5);
    ck_assert_str_eq(ask(1, "SISMEMBER {tag}m0x new"), ":1\r\n");
    ck_assert_str_eq(ask(1, "DEL {tag}m0x"), ":1\r\n");
    finish();
    server_limits = server_limits_default;
}
END_TEST

static bool a_group_is_spent(void)
{
    uint32_t cursor = 0;
    uint64_t id;
    for (void *g; kv_map_next(&cluster_worker(cluster, 1)->groups, &cursor, &id, &g);)
        if (((struct group *)g)->is_spent) return true;
    return false;
}

START_TEST(the_search_for_an_owner_counts_as_work)
{
    start((struct cluster_options){.nodes = 3, .tune = scrub_never});
    for (uint32_t i = 0; i < server_limits_least.group_work_per_tick; i++) {
        char key[20];
        (void)snprintf(key, sizeof key, "{tag}%u", i);
        ck_assert_str_eq(ask_about("SET", key, " v"), "+OK\r\n");
    }
    plant_orphans((const char *[]){"{tag}orphan", NULL});
    server_limits.group_work_per_tick = server_limits_least.group_work_per_tick;
    begin_scrub();
    RUN_UNTIL(a_group_is_spent())
    server_limits = server_limits_default;
    RUN_UNTIL(sum_over_nodes(owner_count_orphans) == 0)
    finish();
}
END_TEST

static enum kv_err restore_head(const char *key)
{
    struct kv_buf bytes = {0};
    struct backup_record record;
    uint8_t count[sizeof(uint64_t)];
    le64_put(count, ORPHANS);
    backup_put_value(&bytes, kv_str(key), &(struct value){.type = VALUE_SET, .payload = kv_slice(count, sizeof count)});
    struct kv_slice rest = kv_buf_slice(&bytes);
    ck_assert(backup_record_next(&rest, &record));
    ask_args(1, KV_OP_KVRESTORE, (struct kv_slice[]){record.key, record.data}, 2);
    kv_buf_free(&bytes);
    return last.err;
}

/* One that began below level 4 loses its elements, and must not go on as if it had them. */
START_TEST(a_paused_restore_outlasts_the_scrub_or_fails)
{
    start((struct cluster_options){.nodes = 3, .tune = scrub_never});
    plant_orphans((const char *[]){"early", NULL});
    begin_scrub();
    RUN_UNTIL(sum_over_nodes(owner_count_orphans) == 0)
    restore_elements("late");
    run_s(6);
    ck_assert_int_eq(restore_head("early"), KV_CONDITION);
    ck_assert_int_eq(restore_head("late"), KV_OK);
    ck_assert_ptr_nonnull(strstr(ask(1, "SMEMBERS late"), "member-299"));
    assert_all_owned();
    finish();
}
END_TEST

static enum kv_err sweep(const char *key, size_t bytes_cut)
{
    struct kv_key encoded;
    struct element_key prefix;
    ck_assert_int_eq(kv_key_encode(&kv_key_rule_default, kv_str(key), &encoded), KV_OK);
    element_prefix(KV_KEY_HASH, kv_key_slice(&encoded), &prefix);
    static const uint8_t old_index[sizeof(uint64_t)] = {1};
    struct kv_slice args[] = {kv_slice(prefix.bytes, prefix.size - bytes_cut), kv_slice(old_index, sizeof old_index)};
    ask_args(1, KV_OP_SWEEP, args, 2);
    return last.err;
}

/* The search reads a checkpoint, so a key may have gained a head by the time that its entry is applied. */
START_TEST(an_entry_removes_no_elements_that_have_a_head)
{
    start((struct cluster_options){.nodes = 3});
    ck_assert_str_eq(ask(1, "SADD set a b"), ":2\r\n");
    ck_assert_int_eq(sweep("set", 0), KV_CONDITION);
    ck_assert_int_eq(sweep("set", ELEMENT_DIGEST_BYTES), KV_BAD_ARGUMENT);
    ck_assert_int_eq(sweep("{set}missing", 0), KV_OK);
    ck_assert_str_eq(ask(1, "SISMEMBER set a"), ":1\r\n");
    assert_all_owned();
    ck_assert_str_eq(ask(1, "SADD {set}later a"), ":1\r\n");
    server_limits.sweep_rows = 1;
    ck_assert_int_eq(sweep("{set}missing", 0), KV_CONDITION); /* its index is not that of the entry before */
    assert_all_owned();
    finish();
    server_limits = server_limits_default;
}
END_TEST

static void plant_stray_key(enum kv_op op, const char *key, const char *value)
{
    struct kv_slice args[] = {kv_str(key), kv_str(value)};
    old_rows_plant(stray_rule(old_rows_rule.keyspace, old_rows_rule.rest), 5, &(struct kv_txn_command){op, args, 2});
}

START_TEST(the_scrub_sets_stray_keys_aside)
{
    char long_member[1000] = {0};
    memset(long_member, 'm', sizeof long_member - 1);
    struct kv_label labels[] = {{.text = kv_str("de")}, {.text = kv_str("fr")}};
    struct kv_label_group groups[] = {{.name = kv_str("eu"), .labels = labels, .label_count = 2},
                                      {.name = kv_str("rest")}};
    start((struct cluster_options){.nodes = 3, .tune = scrub_never});
    define_keyspace(KV_OP_KSCREATE, &(struct kv_keyspace){.name = kv_str("users"),
                                                          .kind = KV_KEY_LIST,
                                                          .delimiter = '/',
                                                          .groups = groups,
                                                          .group_count = 2,
                                                          .default_group = kv_str("rest")});
    ck_assert_str_eq(ask(1, "MSET de/anna 100 dex/anna 1 de. 2"), "+OK\r\n");
    old_rows_begin();
    plant_stray_key(KV_OP_SET, "de/anna", "5");
    plant_stray_key(KV_OP_SET, "fr", "6");
    plant_stray_key(KV_OP_SADD, "fr/set", long_member);
    old_rows_end();
    ck_assert_str_eq(ask(1, "KEYS de/*"), "*1\r\n$7\r\nde/anna\r\n");

    begin_scrub();
    RUN_UNTIL(strcmp(ask(1, "EXISTS de~stray/anna fr~stray fr~stray/set"), ":3\r\n") == 0)
    run_s(3);
    ck_assert(doctor_finds("found 3 keys"));
    ck_assert_str_eq(ask(1, "MGET de/anna de~stray/anna dex/anna"), "*3\r\n$3\r\n100\r\n$1\r\n5\r\n$1\r\n1\r\n");
    ck_assert_str_eq(ask(1, "SCARD fr~stray/set"), ":1\r\n");
    ck_assert_str_eq(ask(1, "DEL de~stray/anna fr~stray fr~stray/set"), ":3\r\n");
    ck_assert_str_eq(ask(1, "DBSIZE"), ":3\r\n");
    RUN_UNTIL(!doctor_finds("\"stray_keys\""))
    ck_assert_uint_eq(sum_over_nodes(owner_count_orphans), 0);
    assert_all_owned();
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("unowned");
    TCase *c = tcase_create("unowned");
    tcase_add_test(c, a_replica_that_missed_a_split_keeps_no_row_of_the_other_side);
    tcase_add_test(c, the_scrub_removes_rows_outside_every_replica);
    tcase_add_test(c, a_damaged_replica_and_ap_keyspaces_keep_their_rows);
    tcase_add_loop_test(c, the_scrub_removes_orphans, 0, 3);
    tcase_add_test(c, the_scrub_passes_over_elements_that_a_boundary_cuts);
    tcase_add_test(c, orphans_go_from_a_crowded_slot_under_writes);
    tcase_add_test(c, a_head_that_is_written_during_the_look_keeps_its_elements);
    tcase_add_test(c, a_paused_restore_outlasts_the_scrub_or_fails);
    tcase_add_test(c, the_search_for_an_owner_counts_as_work);
    tcase_add_test(c, an_entry_removes_no_elements_that_have_a_head);
    tcase_add_test(c, the_scrub_sets_stray_keys_aside);
    tcase_set_timeout(c, 120);
    suite_add_tcase(suite, c);
    return unit_finish(suite);
}
