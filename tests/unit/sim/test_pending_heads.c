/* A restore that stops between the elements of a collection and its head leaves nothing that a client can meet. */
#include "client/base/endian.h"
#include "client/base/hash.h"
#include "server/commands/collection/element_key.h"
#include "server/commands/collection/element_shape.h"
#include "storage/format/backup_record.h"
#include "storage/store/store_iterator.h"
#include "tests/unit/sim/transactions.h"

static const char *restore(struct kv_buf *data)
{
    const char *reply = ask_args(1, KV_OP_KVRESTORE, (struct kv_slice[]){kv_str("k"), kv_buf_slice(data)}, 2);
    kv_buf_free(data);
    return reply;
}

static void restore_element(const struct element_key *suffix, struct kv_slice payload)
{
    struct kv_buf data = {0};
    kv_buf_append_u8(&data, BACKUP_ELEMENTS);
    backup_put_element(&data, element_key_slice(suffix), payload);
    ck_assert_str_eq(restore(&data), "+OK\r\n");
}

static void restore_member(const char *name)
{
    struct element_key suffix = {0};
    element_key_add_u8(&suffix, TAG_MEMBER);
    element_key_add_u32(&suffix, kv_hash32(kv_str(name), 0));
    element_key_add(&suffix, kv_str(name));
    restore_element(&suffix, kv_str(""));
}

static enum kv_err restore_head(enum value_type type, const uint64_t *words, size_t count)
{
    struct kv_buf data = {0};
    uint8_t head[10 * sizeof *words];
    for (size_t i = 0; i < count; i++) le64_put(head + i * sizeof *words, words[i]);
    backup_put_value(&data, kv_str(""),
                     &(struct value){.type = type, .payload = kv_slice(head, count * sizeof *words)});
    kv_buf_consume(&data, BACKUP_HEADER_BYTES);
    (void)restore(&data);
    return last.err;
}

static enum kv_err restore_set_head(uint64_t members)
{
    return restore_head(VALUE_SET, &members, 1);
}

static uint32_t element_rows(void)
{
    struct kv_key from, to;
    struct store_iterator rows;
    uint32_t count = 0;
    run_for(KV_SECONDS(1));
    kv_key_start(KV_KEY_RANGE, defaults.keyspace, &from);
    kv_key_end(KV_KEY_RANGE, defaults.keyspace, &to);
    store_iterator_open(&rows, cluster_worker(cluster, 2)->store, STORE_ELEMENTS,
                        (struct kv_range){kv_key_slice(&from), kv_key_slice(&to)}, STORE_ASCENDING);
    for (struct store_row row; store_iterator_next(&rows, &row) == KV_OK;) count++;
    store_iterator_close(&rows);
    return count;
}

START_TEST(every_write_of_the_key_deletes_the_elements)
{
    static const struct {
        const char *commands; /* in one partition or across two */
        uint32_t rows;        /* of elements, afterwards, unless packed; the set "a" has one */
    } writes[] = {{"SADD k new", 2},
                  {"HSET k f v", 2},
                  {"RPUSH k e", 2},
                  {"ZADD k 1 m", 3},
                  {"XADD k 1 field long-value", 2},
                  {"SET k v", 1},
                  {"INCR k", 1},
                  {"DEL k", 1},
                  {"COPY a k", 2},
                  {"SUNIONSTORE k a", 2},
                  {"MSET k v b v", 1},
                  {"SADD k new;SET b v", 2},
                  {"SETBIT k 1 1", 1},
                  {"SORT a STORE k", 2},
                  {"RENAME a k", 1}};
    start_partitioned();
    for (size_t i = 0; i < 4 * sizeof writes / sizeof writes[0]; i++) {
        const char *commands = writes[i / 4].commands;
        bool packs = i % 4 >= 2;
        ask(1, "FLUSHDB");
        ck_assert_uint_eq(element_rows(), 0); /* all replicas have applied that, so the limits may change */
        server_limits = server_limits_default;
        if (!packs) server_limits.pack_rows = 0;
        if (!packs) server_limits.stream_block_bytes = server_limits_least.stream_block_bytes;
        ask(1, "SADD a 1");
        restore_member("old");
        ck_assert_str_eq(ask(2, "EXISTS k"), ":0\r\n");
        ck_assert_str_eq(ask(2, "SISMEMBER k old"), ":0\r\n");
        ck_assert_str_eq(ask(2, "DBSIZE"), ":1\r\n");
        if (i % 2 == 0 && strchr(commands, ';') == NULL) ask(3, commands);
        else ask_txn(3, commands);
        ck_assert_msg(element_rows() == (packs ? 0 : writes[i / 4].rows), "%s leaves %u rows", commands,
                      element_rows());
        ck_assert_str_ne(ask(2, "SISMEMBER k old"), ":1\r\n");
    }
    finish();
}
END_TEST

START_TEST(a_large_command_does_not_stage_among_them)
{
    server_limits.pack_rows = 4;
    start_partitioned();
    ask(1, "SADD a 1 2 3 4 5 6 7 8 9");
    restore_member("old");
    ck_assert_uint_eq(element_rows(), 10); /* all replicas have applied them, so the limit may change */
    server_limits.command_write_bytes = server_limits_least.command_write_bytes;
    ck_assert_str_eq(ask(1, "SUNIONSTORE k a"), ":9\r\n");
    ck_assert_uint_eq(element_rows(), 18);
    server_limits = server_limits_default;
    ck_assert_str_eq(ask(2, "SMISMEMBER k 1 9"), "*2\r\n:1\r\n:1\r\n");
    ck_assert_str_eq(ask(2, "SISMEMBER k old"), ":0\r\n");
    finish();
}
END_TEST

START_TEST(reads_and_watches_leave_a_restore_alone)
{
    start_partitioned();
    restore_member("one");
    ck_assert_str_eq(ask(2, "TXMARK k"), ":0\r\n");
    ask_txn(2, "SREM k one;SMEMBERS k;SET b v");
    restore_member("two");
    run_for(KV_SECONDS(30));
    ck_assert_int_eq(restore_set_head(2), KV_OK);
    ck_assert_str_eq(ask(2, "SMISMEMBER k one two"), "*2\r\n:1\r\n:1\r\n");
    finish();
}
END_TEST

START_TEST(a_head_is_refused_without_all_its_elements)
{
    start_partitioned();
    for (int flushes = 0; flushes < 2; flushes++) {
        ask(1, "FLUSHDB");
        ask(1, "TXMARK k");
        restore_member("one");
        ask(1, flushes ? "FLUSHDB" : "DEL k");
        restore_member("two");
        ck_assert_int_eq(restore_set_head(2), KV_CONDITION);
        ck_assert_str_eq(ask(2, "EXISTS k"), ":0\r\n");
    }
    ask(1, "FLUSHDB");
    struct element_key name = {0};
    uint8_t group[7 * sizeof(uint64_t)] = {[5 * sizeof(uint64_t)] = 1}; /* it has one consumer, whose row is lost */
    element_key_add(&name, kv_str("gworkers"));
    restore_element(&name, kv_slice(group, sizeof group));
    ck_assert_int_eq(restore_head(VALUE_STREAM, (uint64_t[10]){[8] = 1, [9] = 1}, 10), KV_CONDITION);
    finish();
}
END_TEST

static enum kv_err restore_half(bool is_second)
{
    struct kv_buf data = {0};
    struct element_key suffix = {0};
    element_key_add_u8(&suffix, TAG_MEMBER);
    element_key_add_u32(&suffix, kv_hash32(kv_str("f"), 0));
    element_key_add(&suffix, kv_str("f"));
    backup_put_half(&data, kv_str(""), element_key_slice(&suffix),
                    kv_str("rank"
                           "two halves"),
                    is_second);
    kv_buf_consume(&data, BACKUP_HEADER_BYTES);
    (void)restore(&data);
    return last.err;
}

START_TEST(an_element_in_halves_counts_only_when_it_is_whole)
{
    const uint64_t fields = 1;
    start_partitioned();
    ck_assert_int_eq(restore_half(true), KV_CONDITION);
    ck_assert_int_eq(restore_half(false), KV_OK);
    ck_assert_int_eq(restore_head(VALUE_HASH, &fields, 1), KV_CONDITION);
    ck_assert_int_eq(restore_half(true), KV_OK);
    ck_assert_int_eq(restore_half(true), KV_CONDITION);
    ck_assert_int_eq(restore_head(VALUE_HASH, &fields, 1), KV_OK);
    ck_assert_str_eq(ask(2, "HGET k f"), "$10\r\ntwo halves\r\n");
    finish();
}
END_TEST

static void let_minutes_pass(int64_t minutes)
{
    for (uint32_t node = 1; node <= cluster_size(cluster); node++)
        sim_host_wall_jump(cluster_host(cluster, node), minutes * (int64_t)KV_SECONDS(60));
    run_for(KV_SECONDS(15));
}

static void restore_string(const char *key)
{
    struct kv_buf data = {0};
    backup_put_value(&data, kv_str(""), &(struct value){.type = VALUE_STRING, .payload = kv_str("v")});
    kv_buf_consume(&data, BACKUP_HEADER_BYTES);
    ck_assert_str_eq(ask_args(1, KV_OP_KVRESTORE, (struct kv_slice[]){kv_str(key), kv_buf_slice(&data)}, 2), "+OK\r\n");
    kv_buf_free(&data);
}

START_TEST(the_reaper_deletes_what_nobody_claims)
{
    start_partitioned();
    restore_member("old");
    ck_assert_uint_eq(element_rows(), 1);
    uint32_t abandoned = defaults.keyspace;
    defaults.keyspace = KV_KEYSPACE_DEFAULT;
    for (int i = 0; i < 4; i++) { /* a restore of another keyspace claims nothing */
        let_minutes_pass(40);
        restore_string("other");
        run_for(KV_SECONDS(1));
    }
    defaults.keyspace = abandoned;
    ck_assert_uint_eq(element_rows(), 0);
    finish();
}
END_TEST

/* A released kvlog writes all heads last. Each partition has one replica, so only a message tells of the others. */
START_TEST(elements_wait_for_as_long_as_their_keyspace_is_being_restored)
{
    start((struct cluster_options){.nodes = 3, .tune = keep_placement});
    struct kv_slice splits[] = {kv_str("b"), kv_str("c"), kv_str("d"), kv_str("h"), kv_str("p")};
    struct kv_keyspace k = {.name = kv_str("t"), .partitions = 6, .splits = splits, .split_count = 5, .replicas = 1};
    define_keyspace(KV_OP_KSCREATE, &k);
    restore_member("one");
    for (const char *key = "aabbccddzz"; *key != '\0'; key++) {
        let_minutes_pass(45);
        restore_string((char[]){*key, '\0'});
        run_for(KV_SECONDS(1));
    }
    ck_assert_int_eq(restore_set_head(1), KV_OK);
    ck_assert_str_eq(ask(2, "SISMEMBER k one"), ":1\r\n");
    finish();
}
END_TEST

SHARED_START_MAIN("pending_heads", partitioned_options, every_write_of_the_key_deletes_the_elements,
                  a_large_command_does_not_stage_among_them, reads_and_watches_leave_a_restore_alone,
                  a_head_is_refused_without_all_its_elements, an_element_in_halves_counts_only_when_it_is_whole,
                  the_reaper_deletes_what_nobody_claims, elements_wait_for_as_long_as_their_keyspace_is_being_restored)
