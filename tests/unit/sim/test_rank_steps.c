/* A sorted set without a rank tree gains one in a running cluster, whatever happens between the steps. */
#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/collection/zset.h"
#include "server/commands/collection/zset_node.h"
#include "server/replica/group/group.h"
#include "storage/format/backup_record.h"
#include "storage/store/store_iterator.h"
#include "tests/sim/row_check.h"
#include "tests/unit/sim/transactions.h"

enum { MEMBERS = 600, STEP_ROWS = 20 };

static void restore(struct kv_buf *data)
{
    ck_assert_str_eq(ask_args(1, KV_OP_KVRESTORE, (struct kv_slice[]){kv_str("k"), kv_buf_slice(data)}, 2), "+OK\r\n");
    kv_buf_free(data);
}

/* The key "k" as a backup holds it: member mI has the score I. */
static void start_with_old_set(void)
{
    start_partitioned();
    server_limits.rank_leaf_members = 4;
    server_limits.rank_node_children = 4;
    server_limits.rank_pending_bytes = 40;
    server_limits.rank_step_rows = STEP_ROWS;
    struct kv_buf data = {0};
    kv_buf_append_u8(&data, BACKUP_ELEMENTS);
    for (uint32_t i = 0; i < MEMBERS; i++) {
        char name[16];
        double score = i;
        struct element_key member = {0}, indexed = {0};
        (void)snprintf(name, sizeof name, "m%u", i);
        element_key_add_u8(&member, TAG_MEMBER);
        element_key_add_u32(&member, kv_hash32(kv_str(name), 0));
        element_key_add(&member, kv_str(name));
        element_key_add_u8(&indexed, TAG_SCORE);
        element_key_add_u64(&indexed, zset_sortable(score));
        element_key_add(&indexed, kv_str(name));
        backup_put_element(&data, element_key_slice(&member), kv_slice(&score, sizeof score));
        backup_put_element(&data, element_key_slice(&indexed), kv_slice(&score, sizeof score));
    }
    restore(&data);
    uint8_t head[24];
    le64_put(head, MEMBERS);
    le64_put(head + 8, zset_sortable(0));
    le64_put(head + 16, zset_sortable(MEMBERS - 1));
    backup_put_value(&data, kv_str(""), &(struct value){.type = VALUE_ZSET, .payload = kv_slice(head, sizeof head)});
    kv_buf_consume(&data, BACKUP_HEADER_BYTES);
    restore(&data);
    run_for(KV_SECONDS(1)); /* a follower may have the elements, and not yet the head */
}

/* Checks the rows of the keyspace on a node, and returns the root of the only sorted set. */
static struct zset_root root_at(uint32_t node)
{
    struct kv_key from, to;
    struct zset_root root = {0};
    struct row_check check = {.kind = KV_KEY_RANGE};
    const enum store_class classes[] = {STORE_DATA, STORE_ELEMENTS};
    kv_key_start(KV_KEY_RANGE, defaults.keyspace, &from);
    kv_key_end(KV_KEY_RANGE, defaults.keyspace, &to);
    for (size_t i = 0; i < 2; i++) {
        struct store_iterator rows;
        store_iterator_open(&rows, cluster_worker(cluster, node)->store, classes[i],
                            (struct kv_range){kv_key_slice(&from), kv_key_slice(&to)}, STORE_ASCENDING);
        for (struct store_row row; store_iterator_next(&rows, &row) == KV_OK;) {
            struct value head;
            row.class = classes[i];
            row_check_add(&check, &row);
            if (i == 0 && value_read(row.key, row.value, &head) == KV_OK && head.type == VALUE_ZSET)
                root = zset_root_read(head_tail(&head));
        }
        store_iterator_close(&rows);
    }
    ck_assert_msg(row_check_end(&check), "%s", check.why);
    return root;
}

static bool is_built(uint32_t node)
{
    struct zset_root root = root_at(node);
    return root.height > 0 && !root.has_oversized;
}

static void await_tree(void)
{
    for (int i = 0; !is_built(1) || !is_built(2) || !is_built(3); i++) {
        ck_assert_msg(i < 100, "the tree is not built");
        run_for(KV_MS(200));
    }
}

static void end(void)
{
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    finish();
    server_limits = server_limits_default;
}

enum { BY_LEADER, BY_FOLLOWER, BY_TRANSACTION, BY_WRITE, BY_SCRIPT, BY_SCRIPT_ACROSS, TRIGGERS };

START_TEST(one_use_builds_the_whole_tree)
{
    start_with_old_set();
    ck_assert_str_eq(ask(1, "ZSCORE k m7"), ",7\r\n");
    run_for(KV_SECONDS(2));
    ck_assert_uint_eq(root_at(1).height, 0);
    if (_i == BY_FOLLOWER) defaults.level = KV_LEVEL_ANY;
    if (_i == BY_WRITE) ck_assert_str_eq(ask(1, "ZADD k 1000 last"), ":1\r\n");
    else if (_i == BY_SCRIPT) ck_assert_str_eq(ask(1, "EVAL return(redis.call('zrank','k','m300')) 1 k"), ":300\r\n");
    else if (_i == BY_SCRIPT_ACROSS) ck_assert_str_eq(ask(1, "EVAL return(redis.call('zrank','k','m3')) 0"), ":3\r\n");
    else if (_i == BY_TRANSACTION) ck_assert_str_eq(ask_txn(1, "ZRANK k m300;EXISTS a"), "*2\r\n:300\r\n:0\r\n");
    else ck_assert_str_eq(ask(_i == BY_FOLLOWER ? leader_of("k") % 3 + 1 : leader_of("k"), "ZRANK k m300"), ":300\r\n");
    await_tree();
    ck_assert_str_eq(ask(2, "ZRANK k m301"), ":301\r\n");
    end();
}
END_TEST

enum { LEADER_DIES, ALL_DIE, SPLIT, RENAMED, TRANSACTIONS, DISTURBANCES };

START_TEST(the_build_survives_what_happens_between_its_steps)
{
    struct answer a = {0};
    start_with_old_set();
    uint32_t leader = leader_of("k");
    ck_assert_str_eq(ask(leader, "ZRANK k m300"), ":300\r\n");
    RUN_UNTIL(root_at(leader).height > 1)
    ck_assert(!is_built(leader));
    for (uint32_t node = 1; node <= 3; node++)
        if (_i == ALL_DIE || (_i == LEADER_DIES && node == leader)) cluster_crash(cluster, node, SIM_KILL);
    for (uint32_t node = 1; node <= 3; node++)
        if (!cluster_up(cluster, node)) ck_assert(cluster_start(cluster, node));
    if (_i == LEADER_DIES || _i == ALL_DIE) settle();
    if (_i == SPLIT) {
        send_reshape(1, KV_OP_KVSPLIT, "j", &a);
        wait_for(&a);
        ck_assert_int_eq(a.err, KV_OK);
    }
    if (_i == RENAMED) {
        ck_assert_str_eq(ask(1, "RENAME k z"), "+OK\r\n");
        ck_assert_str_eq(ask(1, "RENAME z k"), "+OK\r\n");
    }
    for (uint32_t i = 0; _i == TRANSACTIONS && i < 60; i++) {
        char text[120];
        (void)snprintf(text, sizeof text, "ZINCRBY k 0.5 m%u;ZADD k %u.25 n%u;ZREM k n%u;SET a 1", 10 * i, i, i, i);
        ck_assert_ptr_nonnull(strstr(ask_txn(1 + i % 3, text), ":1\r\n:1\r\n+OK\r\n"));
        ck_assert_str_eq(ask_txn(1, "ZRANK k m555;EXISTS a"), "*2\r\n:555\r\n:1\r\n");
    }
    ck_assert_str_eq(ask(1, "ZCOUNT k 101 (501"), ":400\r\n");
    await_tree();
    ck_assert_str_eq(ask(3, "ZREVRANGE k 200 200"), "*1\r\n$4\r\nm399\r\n");
    kv_buf_free(&a.text);
    end();
}
END_TEST

START_TEST(steps_keep_the_version)
{
    start_with_old_set();
    struct kv_key key;
    struct kv_slice row;
    struct value head;
    ck_assert_int_eq(
        kv_key_encode(&(struct kv_key_rule){.kind = KV_KEY_RANGE, .keyspace = defaults.keyspace}, kv_str("k"), &key),
        KV_OK);
    ck_assert_int_eq(store_get(cluster_worker(cluster, 1)->store, STORE_DATA, kv_key_slice(&key), kv_str(""), &row),
                     KV_OK);
    value_peek(row, &head);
    struct kv_txn_condition unchanged = {
        .test = KV_TXN_VERSION, .key = kv_str("k"), .version = {head.version_epoch, head.version_index}};
    ck_assert_str_eq(ask(1, "ZRANK k m300"), ":300\r\n");
    await_tree();
    options = (struct kv_txn_body){.conditions = &unchanged, .condition_count = 1};
    ck_assert_str_eq(ask_txn(1, "ZADD k 1000 last;SET a 1"), "*2\r\n:1\r\n+OK\r\n");
    ck_assert_str_eq(ask_txn(1, "ZADD k 1001 last;SET a 1"), ":0\r\n");
    options = (struct kv_txn_body){0};
    end();
}
END_TEST

/* A coordinator cuts only a few leaves, so the steps must do the rest. */
START_TEST(a_set_that_only_transactions_write_keeps_small_leaves)
{
    start_with_old_set();
    ck_assert_str_eq(ask(1, "ZRANK k m300"), ":300\r\n");
    await_tree();
    const char *script = "for i = 1, 1500 do redis.call('zadd', KEYS[1], i / 5, 'n' .. i) end "
                         "redis.call('set', KEYS[2], 1) return redis.call('zrank', KEYS[1], 'm400')";
    struct kv_slice args[] = {kv_str(script), kv_str("2"), kv_str("k"), kv_str("a")};
    ck_assert_str_eq(ask_args(1, KV_OP_EVAL, args, 4), ":1900\r\n");
    ck_assert_str_eq(ask_txn(1, "ZRANK k m200;EXISTS a"), "*2\r\n:1199\r\n:1\r\n");
    await_tree();
    end();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("rank_steps");
    TCase *tests = tcase_create("rank_steps");
    tcase_set_timeout(tests, 120);
    share_start(tests, partitioned_options);
    tcase_add_loop_test(tests, one_use_builds_the_whole_tree, 0, TRIGGERS);
    tcase_add_loop_test(tests, the_build_survives_what_happens_between_its_steps, 0, DISTURBANCES);
    tcase_add_test(tests, a_set_that_only_transactions_write_keeps_small_leaves);
    tcase_add_test(tests, steps_keep_the_version);
    suite_add_tcase(suite, tests);
    return unit_finish(suite);
}
