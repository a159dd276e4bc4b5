/* Limits, concurrent writes and partition boundaries refuse a transaction or repeat it. They stop no node. */
#include <stdarg.h>

#include "server/commands/collection/element_key.h"
#include "storage/format/backup_record.h"
#include "tests/unit/sim/old_rows.h"
#include "tests/unit/sim/transactions.h"

#define TEXT_OF(...) text_of((char[1024]){0}, __VA_ARGS__)

static const char HSET_SCRIPT[] = "return(redis.call('hset',KEYS[1],'f','v'))";

__attribute__((format(printf, 2, 3))) static const char *text_of(char out[1024], const char *format, ...)
{
    va_list list;
    va_start(list, format);
    ck_assert_int_lt(vsnprintf(out, 1024, format, list), 1024);
    va_end(list);
    return out;
}

static void assert_has(const char *text, const char *part)
{
    ck_assert_msg(strstr(text, part) != NULL, "'%s' is not in: %s", part, text);
}

static void begin(void)
{
    server_limits = server_limits_default;
    start_partitioned();
}

static void end(void)
{
    settle();
    RUN_UNTIL(lock_rows() == 0)
    for (uint32_t node = 1; node <= 3; node++) ck_assert(!cluster_worker(cluster, node)->poisoned);
    finish();
    server_limits = server_limits_default;
}

/* ---- limits ---- */

START_TEST(a_reply_that_overflows_refuses_the_whole_transaction)
{
    begin();
    server_limits.command_reply_bytes = server_limits.txn_reply_bytes = 128;
    for (int i = 0; i < 10; i++) ask(1, TEXT_OF("ZADD a %d %040d", i, i));
    assert_has(ask(1, "ZPOPMIN a 10"), "command returns more than 128 bytes");
    assert_has(ask_txn(1, "SET b 1;ZPOPMIN a 10"), "transaction returns more than 128 bytes");
    assert_has(ask_txn(1, "SET z 1;ZPOPMIN a 10"), "transaction returns more than 128 bytes");
    options.flags = KV_TXN_ROLLBACK;
    assert_has(ask_txn(1, "SET b 1;ZPOPMIN a 10"), "transaction returns more than 128 bytes");
    ck_assert_str_eq(ask(1, "ZCARD a"), ":10\r\n");
    ck_assert_str_eq(ask(1, "EXISTS b z"), ":0\r\n");
    end();
}
END_TEST

START_TEST(an_element_over_its_limit_is_refused)
{
    static const char *const writes[] = {"HSET a f", "RPUSH a", "XADD a * f"};
    begin();
    server_limits.element_bytes = 128;
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        assert_has(ask(1, TEXT_OF("%s %0200d", writes[i], 0)), "an element and its key take more than 128 bytes");
        ck_assert_str_eq(ask(1, "EXISTS a"), ":0\r\n");
    }
    ck_assert_str_eq(ask(1, "HSET a f v"), ":1\r\n");
    end();
}
END_TEST

START_TEST(the_work_limit_may_be_passed_at_any_read)
{
    begin();
    uint32_t refused = 0, committed = 0;
    for (uint32_t bytes = 256; bytes < 1800; bytes += 16) {
        server_limits.txn_work_bytes = bytes;
        ask(1, "ZADD a 1 x 2 y 3 z");
        bool is_refused =
            ask_txn(1, bytes % 32 == 0 ? "BZPOPMIN a 0;BZPOPMAX a 0" : "BZPOPMIN a z 0;BZPOPMAX a 0")[0] == '-';
        if (is_refused) assert_has((const char *)last.text.data, "transaction processes more than");
        ck_assert_str_eq(ask(1, "ZCARD a"), is_refused ? ":3\r\n" : ":1\r\n");
        refused += is_refused;
        committed += !is_refused;
    }
    ck_assert(refused > 0 && committed > 0);
    end();
}
END_TEST

START_TEST(the_work_limit_may_be_passed_inside_a_long_string)
{
    begin();
    server_limits.string_piece_bytes = 500;
    ask(1, TEXT_OF("SET a %0200d", 0));
    for (uint32_t i = 0; i < 10; i++) ask(1, TEXT_OF("APPEND a %0200d", 0));
    uint32_t refused = 0, committed = 0;
    for (uint32_t bytes = 256; bytes < 4000; bytes += 128) {
        server_limits.txn_work_bytes = bytes;
        ask(1, "DEL {a}b");
        bool is_refused =
            ask_txn(1, "SET {a}b 1;BITFIELD_RO a GET u8 0 GET u8 4800 GET u8 9600 GET u8 14400")[0] == '-';
        assert_has((const char *)last.text.data, is_refused ? "transaction processes more than" : ":48\r\n:48\r\n");
        ck_assert_str_eq(ask(1, "EXISTS {a}b"), is_refused ? ":0\r\n" : ":1\r\n");
        refused += is_refused;
        committed += !is_refused;
    }
    ck_assert(refused > 0 && committed > 0);
    end();
}
END_TEST

/* ---- rows of another type ---- */

START_TEST(a_read_without_locks_survives_a_change_of_type)
{
    begin();
    server_limits.fetch_ahead_elements = 0;
    ask(1, "SADD b m");
    uint32_t leader = leader_of("a"), scores = 0, wrong_types = 0;
    for (int64_t head_start_us = -1500; head_start_us < 3000; head_start_us += 50) { /* of the write */
        struct answer write = {0};
        ask(leader, "ZUNIONSTORE a 1 b");
        uint32_t reader = leader % 3 + 1;
        if (head_start_us < 0) {
            send_txn(reader, "ZSCORE a m", &last);
            run_for(1000 * (uint64_t)-head_start_us);
        }
        send_args(leader, KV_OP_SUNIONSTORE, (struct kv_slice[]){kv_str("a"), kv_str("b")}, 2, &write);
        if (head_start_us >= 0) {
            run_for(1000 * (uint64_t)head_start_us);
            send_txn(reader, "ZSCORE a m", &last);
        }
        const char *reply = wait_for(&last);
        bool has_score = strcmp(reply, "*1\r\n,1\r\n") == 0;
        if (!has_score) assert_has(reply, "*1\r\n-WRONGTYPE");
        scores += has_score;
        wrong_types += !has_score;
        wait_for(&write);
        kv_buf_free(&write.text);
    }
    ck_assert_msg(scores > 0 && wrong_types > 0, "%u scores, %u wrong types", scores, wrong_types);
    end();
}
END_TEST

static const char *restore_element(const char *key, struct kv_slice suffix)
{
    struct kv_buf data = {0};
    kv_buf_append_u8(&data, BACKUP_ELEMENTS);
    backup_put_element(&data, suffix, kv_str(""));
    const char *reply = ask_args(1, KV_OP_KVRESTORE, (struct kv_slice[]){kv_str(key), kv_buf_slice(&data)}, 2);
    kv_buf_free(&data);
    return reply;
}

START_TEST(an_element_of_another_type_is_refused)
{
    begin();
    server_limits.pack_rows = 0;
    old_rows_begin();
    old_rows_plant_element("a", kv_slice("m\0\0\0\0x", 6));
    old_rows_plant_element("b", kv_str("gx"));
    old_rows_end();
    ck_assert_str_eq(ask(1, "HSET a f v"), ":1\r\n");
    assert_has(ask(1, "HGETALL a"), "not of its type");
    ask(1, "XADD b 1 f v");
    assert_has(ask(1, "XGROUP DESTROY b x"), "not of its type");
    ck_assert_str_eq(ask(1, "DEL a b"), ":2\r\n");
    end();
}
END_TEST

/* ---- boundaries ---- */

/* Keys that share their anchor. Their elements sort among them by a digest. */
static const char *anchored(char out[1024], const char *rest)
{
    return text_of(out, "i%0*d%s", ELEMENT_ANCHOR_BYTES - 1, 0, rest);
}
#define ANCHORED(rest) anchored((char[1024]){0}, rest)

static enum kv_err split_at(const char *key)
{
    send_reshape(1, KV_OP_KVSPLIT, key, &last);
    wait_for(&last);
    enum kv_err err = last.err;
    run_for(KV_SECONDS(1));
    return err;
}

START_TEST(no_boundary_cuts_a_stream_whose_entries_are_in_its_head)
{
    begin();
    ask(1, TEXT_OF("SET %s string", ANCHORED("a")));
    ck_assert_str_eq(ask(1, TEXT_OF("XADD %s 1 f v", ANCHORED("c"))), "$3\r\n1-0\r\n");
    ck_assert_int_eq(split_at(ANCHORED("b")), KV_CONDITION);
    ck_assert_str_eq(ask(1, TEXT_OF("XADD %s 2 f v", ANCHORED("c"))), "$3\r\n2-0\r\n");
    ask(1, TEXT_OF("DEL %s", ANCHORED("c")));
    ck_assert_int_eq(split_at(ANCHORED("b")), KV_OK);
    end();
}
END_TEST

START_TEST(no_boundary_cuts_a_stream_behind_many_strings)
{
    begin();
    ask(1, TEXT_OF("EVAL for\ti=1,5000\tdo(redis.call)('set',KEYS[1]..i,1)end 1 %s", ANCHORED("a")));
    ck_assert_str_eq(ask(1, TEXT_OF("EXISTS %s", ANCHORED("a5000"))), ":1\r\n");
    ask(1, TEXT_OF("XADD %s 1 f v", ANCHORED("c")));
    ck_assert_int_eq(split_at(ANCHORED("b")), KV_CONDITION);
    ck_assert_str_eq(ask(1, TEXT_OF("XADD %s 2 f v", ANCHORED("c"))), "$3\r\n2-0\r\n");
    end();
}
END_TEST

START_TEST(no_path_makes_a_collection_of_a_key_that_a_boundary_cuts)
{
    begin();
    ck_assert_int_eq(split_at(ANCHORED("A")), KV_OK);
    ask(1, "SADD a m");
    for (int last_byte = 'a'; last_byte < 'i'; last_byte++) {
        const char *key = ANCHORED(TEXT_OF("%c", last_byte));
        assert_has(ask(1, TEXT_OF("HSET %s f v", key)), "partition boundary");
        assert_has(ask(2, TEXT_OF("EVAL %s 1 %s", HSET_SCRIPT, key)), "partition boundary");
        assert_has(ask(3, TEXT_OF("EVAL return(redis.call('sadd',ARGV[1],1)) 0 %s", key)), "partition boundary");
        assert_has(ask(1, TEXT_OF("COPY a %s", key)), "partition boundary");
        assert_has(ask(2, TEXT_OF("RENAME a %s", key)), "partition boundary");
        assert_has(ask(3, TEXT_OF("SUNIONSTORE %s a", key)), "partition boundary");
        assert_has(ask_txn(1, TEXT_OF("GET z;XADD %s * f v", key)), "partition boundary");
    }
    ck_assert_str_eq(ask(1, "DBSIZE"), ":1\r\n");
    end();
}
END_TEST

START_TEST(a_restore_writes_no_elements_of_a_key_that_a_boundary_cuts)
{
    begin();
    ck_assert_int_eq(split_at(ANCHORED("\x80")), KV_OK);
    for (int last_byte = 'a'; last_byte < 'q'; last_byte++)
        assert_has(restore_element(ANCHORED(TEXT_OF("\xF0%c", last_byte)), kv_slice("m\0\0\0\0x", 6)),
                   "partition boundary");
    end();
}
END_TEST

START_TEST(a_transaction_reads_collections_of_two_partitions)
{
    begin();
    ck_assert_str_eq(ask(1, "SADD a m n"), ":2\r\n");
    ck_assert_str_eq(ask(1, "SADD z n o"), ":2\r\n");
    ck_assert_str_eq(ask_txn(1, "SINTERSTORE b a z;SMOVE a z m;SCARD z"), "*3\r\n:1\r\n:1\r\n:3\r\n");
    end();
}
END_TEST

/* It has no element rows yet, but could never spill. */
START_TEST(a_split_does_not_cut_a_small_collection)
{
    begin();
    ck_assert_str_eq(ask(1, TEXT_OF("SADD %s m", ANCHORED(""))), ":1\r\n");
    ck_assert_int_eq(split_at(ANCHORED("A")), KV_CONDITION);
    ck_assert_str_eq(ask(1, TEXT_OF("RENAME %s %s", ANCHORED(""), ANCHORED("B"))), "+OK\r\n");
    ck_assert_int_eq(split_at(ANCHORED("A")), KV_CONDITION);
    ck_assert_str_eq(ask(1, TEXT_OF("SPOP %s", ANCHORED("B"))), "$1\r\nm\r\n");
    ck_assert_int_eq(split_at(ANCHORED("A")), KV_OK);
    end();
}
END_TEST

START_TEST(a_split_sees_collections_at_keys_that_are_cut_already)
{
    begin();
    ck_assert_int_eq(split_at(ANCHORED("\x80")), KV_OK);
    old_rows_begin();
    for (int last_byte = 'a'; last_byte < 'q'; last_byte++)
        old_rows_plant_element(ANCHORED(TEXT_OF("\xF0%c", last_byte)), kv_slice("m\0\0\0\0x", 6));
    old_rows_end();
    ck_assert_int_eq(split_at(ANCHORED("\xEF")), KV_CONDITION);
    end();
}
END_TEST

START_TEST(a_split_does_not_cut_a_locked_key)
{
    begin();
    struct answer write = {0};
    uint32_t node = leader_of("i") % 3 + 1;
    send_txn(node, TEXT_OF("HSET %s f v;SET z 1", ANCHORED("x")), &write);
    struct worker *w = cluster_worker(cluster, node);
    w->txn->pacing.lanes[TXN_LANE_CHEAP].rest_until_ns = env_now_ns(w->env) + KV_MS(500); /* it executes only then */
    RUN_UNTIL(lock_rows() > 0)
    ck_assert_int_eq(split_at(ANCHORED("A")), KV_CONDITION);
    ck_assert_str_eq(wait_for(&write), "*2\r\n:1\r\n+OK\r\n");
    kv_buf_free(&write.text);
    end();
}
END_TEST

START_TEST(scripts_without_keys_take_no_lock)
{
    begin();
    send_txn(1, "EVAL return(1) 0;EVAL return(2) 0", &last);
    while (!last.done) {
        ck_assert_int_ne(phase_at(1), TXN_LOCK);
        run_for(KV_MS(1));
    }
    ck_assert_str_eq(wait_for(&last), "*2\r\n:1\r\n:2\r\n");
    ck_assert_str_eq(ask_txn(1, "EVAL return(redis.call('incr','a')) 0;EVAL return(redis.call('incr','z')) 0"),
                     "*2\r\n:1\r\n:1\r\n");
    ck_assert_str_eq(ask(2, "MGET a z"), "*2\r\n$1\r\n1\r\n$1\r\n1\r\n");
    end();
}
END_TEST

SHARED_START_MAIN("refusals", partitioned_options, a_reply_that_overflows_refuses_the_whole_transaction,
                  the_work_limit_may_be_passed_at_any_read, the_work_limit_may_be_passed_inside_a_long_string,
                  an_element_over_its_limit_is_refused, a_read_without_locks_survives_a_change_of_type,
                  an_element_of_another_type_is_refused, no_boundary_cuts_a_stream_whose_entries_are_in_its_head,
                  no_boundary_cuts_a_stream_behind_many_strings,
                  no_path_makes_a_collection_of_a_key_that_a_boundary_cuts,
                  a_restore_writes_no_elements_of_a_key_that_a_boundary_cuts,
                  a_split_sees_collections_at_keys_that_are_cut_already, a_split_does_not_cut_a_locked_key,
                  a_split_does_not_cut_a_small_collection, scripts_without_keys_take_no_lock,
                  a_transaction_reads_collections_of_two_partitions)
