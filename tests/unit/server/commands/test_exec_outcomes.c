/* Refusals and faults of single commands, and fetches of a key that has changed. */
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "server/commands/txn/deletions.h"
#include "server/commands/txn/overlay.h"
#include "server/commands/txn/txn_step.h"
#include "tests/unit/unit.h"

static struct overlay rows;
static struct kv_buf reply, memory;
static struct exec x;

static void begin(void)
{
    static const struct deletions deletions;
    server_limits = server_limits_default;
    overlay_init(&rows, NULL);
    x = (struct exec){.state = &rows.state,
                      .rule = &kv_key_rule_default,
                      .value_bytes_max = 1 << 20,
                      .feature = COMMAND_FEATURE,
                      .deletions = &deletions,
                      .reply = &reply,
                      .rows = &memory};
}

static void end(void)
{
    exec_free(&x);
    overlay_clear(&rows);
    kv_buf_free(&reply);
    kv_buf_free(&memory);
    reply.size_max = 0;
    server_limits = server_limits_default;
}

static enum kv_err run_args(enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    kv_buf_clear(&memory);
    x.version.index++;
    enum kv_err err = exec_run(&x, op, args, count);
    for (uint32_t i = 0; i < x.op_count; i++) ck_assert_ptr_nonnull(overlay_apply(&rows, &x.ops[i]));
    return err;
}

/* Appends to `reply`. */
static enum kv_err run(const char *line)
{
    struct kv_slice words[8];
    uint32_t count = 0;
    do {
        words[count] = kv_slice(line, strcspn(line, " "));
        line += words[count++].size;
    } while (*line++ == ' ' && count < 8);
    return run_args(kv_op_find(words[0]), words + 1, count - 1);
}

START_TEST(a_write_whose_reply_lacks_memory_is_a_fault)
{
    begin();
    ck_assert_int_eq(run("SET s 1"), KV_OK);
    reply.failed = true; /* as a failed allocation leaves it */
    const char *const writes[] = {"INCR s", "GETDEL s", "RPUSH l a b", "MSET a 1 b 2"};
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        ck_assert_int_eq(run(writes[i]), KV_NO_MEMORY);
        ck_assert_uint_eq(x.op_count, 0);
    }
    ck_assert_int_eq(run("GET s"), KV_NO_MEMORY); /* its caller can answer with an error */
    end();
}
END_TEST

START_TEST(a_write_whose_reply_passes_the_buffer_changes_nothing)
{
    begin();
    run("SET s 0123456789");
    reply.size_max = reply.size + 8;
    ck_assert_int_eq(run("GETDEL s"), KV_OK);
    ck_assert(reply.is_over_limit);
    ck_assert_uint_eq(x.op_count, 0);
    end();
}
END_TEST

START_TEST(a_pop_stops_building_a_reply_that_it_will_refuse)
{
    begin();
    static uint8_t member[1000];
    for (int i = 0; i < 200; i++) {
        member[0] = (uint8_t)i;
        run_args(KV_OP_ZADD, (struct kv_slice[]){kv_str("z"), kv_str("1"), kv_slice(member, sizeof member)}, 3);
    }
    server_limits.command_reply_bytes = sizeof member;
    const char *const pops[] = {"ZPOPMIN z 200", "ZMPOP 1 z MAX COUNT 200"};
    for (size_t i = 0; i < sizeof pops / sizeof pops[0]; i++) {
        kv_buf_free(&reply);
        ck_assert_int_eq(run(pops[i]), KV_OK);
        ck_assert(reply.data[0] == RESP_ERROR && x.op_count == 0);
        ck_assert_uint_lt(reply.capacity, 8 * sizeof member);
    }
    end();
}
END_TEST

START_TEST(an_exhausted_state_refuses_and_hides_nothing)
{
    begin();
    run("SADD k m");
    rows.touched_bytes_max = 1;
    const char *const lines[] = {"EXISTS k", "SETNX k v", "SET k v", "SMEMBERS k"};
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        kv_buf_clear(&reply);
        ck_assert_int_eq(run(lines[i]), KV_OK);
        ck_assert(reply.data[0] == RESP_ERROR && x.op_count == 0);
    }
    end();
}
END_TEST

/* Runs commands like "INCR a;GET z" as one log entry, and returns the reply. */
static const char *run_txn(uint32_t flags, const char *text)
{
    struct kv_slice words[32], *name = words, *word = words;
    struct kv_txn_command commands[8];
    struct kv_txn_body body = {.commands = commands, .flags = flags};
    do {
        *word = kv_slice(text, strcspn(text, " ;"));
        text += word++->size;
        if (*text == ' ') continue;
        commands[body.command_count++] =
            (struct kv_txn_command){kv_op_find(*name), name + 1, (uint32_t)(word - name - 1)};
        name = word;
    } while (*text++ != '\0');
    struct kv_buf bytes = {0};
    kv_txn_encode(&body, &bytes);
    kv_buf_clear(&reply);
    ck_assert_int_eq(run_args(KV_OP_TXN, (struct kv_slice[]){kv_txn_first_key(&body), kv_buf_slice(&bytes)}, 2), KV_OK);
    ck_assert_uint_eq(x.op_count, 0);
    kv_buf_free(&bytes);
    kv_buf_append_u8(&reply, 0);
    return (const char *)reply.data;
}

/* If it went on, MGET would return two values and a nil, and so pass the reply's limit too. */
START_TEST(a_command_stops_at_the_work_limit_of_its_transaction)
{
    begin();
    run("SETRANGE s 999 x");
    server_limits.txn_work_bytes = 1500;
    server_limits.txn_reply_bytes = 1600;
    ck_assert_ptr_nonnull(strstr(run_txn(0, "SET a 1;MGET s s s"), "transaction processes more"));
    end();
}
END_TEST

/* Replies are kept in dedup rows, so they must be those of the replicas that have only level 2. */
START_TEST(level_2_notices_limits_as_its_release_does)
{
    begin();
    x.feature = 2;
    run("SETRANGE s 999 x");
    for (uint8_t i = 0; i < 9; i++) {
        const uint8_t member[100] = {i};
        run_args(KV_OP_ZADD, (struct kv_slice[]){kv_str("z"), kv_str("1"), kv_slice(member, sizeof member)}, 3);
    }
    server_limits.txn_work_bytes = 1500;
    server_limits.txn_reply_bytes = 1600;
    ck_assert_ptr_nonnull(strstr(run_txn(0, "SET a 1;MGET s s s"), "transaction returns more"));

    server_limits.txn_work_bytes = 8000;
    server_limits.command_reply_bytes = server_limits.txn_reply_bytes = 128;
    ck_assert_ptr_nonnull(strstr(run_txn(0, "ZPOPMIN z 9;EXISTS s s s s s s s s"), "transaction processes more"));
    ck_assert_str_eq(run_txn(KV_TXN_ROLLBACK, "ZPOPMIN z 9"), "*2\r\n:0\r\n");
    ck_assert_int_eq(x.err, KV_ROLLED_BACK);

    /* These two stopped the release. */
    ck_assert_ptr_nonnull(strstr(run_txn(0, "SET a 1;ZPOPMIN z 9"), "transaction returns more"));
    server_limits.txn_reply_bytes = server_limits.command_reply_bytes = 1000;
    for (server_limits.txn_work_bytes = 1000; server_limits.txn_work_bytes < 1400; server_limits.txn_work_bytes += 8)
        ck_assert_ptr_nonnull(strstr(run_txn(0, "EXISTS s;BZPOPMIN z 0"), "transaction processes more"));
    end();
}
END_TEST

/* A step without locks for the key "k". Returns its outcome, and leaves the answer's token in *token. */
static enum kv_err read_step(enum kv_op op, struct kv_version *token)
{
    struct kv_key key;
    struct kv_buf message = {0};
    ck_assert_int_eq(kv_key_encode(x.rule, kv_str("k"), &key), KV_OK);
    txn_step_put(&message, &(struct txn_step){0});
    txn_item_put(&message, &(struct txn_item){.key = kv_key_slice(&key), .grant = *token});
    kv_buf_clear(&reply);
    ck_assert_int_eq(run_args(op, (struct kv_slice[]){kv_key_slice(&key), kv_buf_slice(&message)}, 2), KV_OK);
    kv_buf_free(&message);
    if (x.err != KV_OK) return x.err;
    struct txn_answer answer;
    struct txn_item item;
    ck_assert(txn_answer_parse(kv_buf_slice(&reply), &answer) && txn_item_next(&answer.items, &item));
    *token = item.grant;
    return KV_OK;
}

START_TEST(a_fetch_without_a_lock_notices_every_change)
{
    begin();
    const char *const changes[] = {"SADD k n", "SUNIONSTORE k k", "ZUNIONSTORE k 1 k", "DEL k"};
    run("SADD k m");
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        struct kv_version token = {0};
        ck_assert_int_eq(read_step(KV_OP_TXREAD, &token), KV_OK);
        ck_assert_int_eq(read_step(KV_OP_TXFETCH, &token), KV_OK);
        run(changes[i]);
        ck_assert_int_eq(read_step(KV_OP_TXFETCH, &token), KV_CONFLICT);
    }
    end();
}
END_TEST

START_TEST(a_command_that_reads_one_row_over_and_over_is_refused)
{
    static const enum kv_op ops[] = {KV_OP_EXISTS, KV_OP_SUNION, KV_OP_BITOP};
    static const char *const keys[] = {"string", "set", "missing"};
    static uint8_t large[100000];
    struct kv_slice args[100];
    begin();
    server_limits.command_read_bytes = server_limits_least.command_read_bytes;
    run_args(KV_OP_SET, (struct kv_slice[]){kv_str("string"), kv_slice(large, sizeof large)}, 2);
    run_args(KV_OP_SADD, (struct kv_slice[]){kv_str("set"), kv_slice(large, sizeof large)}, 2);
    for (size_t kind = 0; kind < 3; kind++) {
        for (size_t i = 0; i < 100; i++) args[i] = kv_str(keys[kind]);
        if (ops[kind] == KV_OP_BITOP) args[0] = kv_str("OR"), args[1] = kv_str("sum"), args[2] = kv_str("string");
        ck_assert_int_eq(run_args(ops[kind], args, 10), KV_OK);
        ck_assert_int_eq(x.refused, KV_OK);
        ck_assert_int_eq(run_args(ops[kind], args, 100), KV_OK);
        ck_assert_int_eq(x.refused, KV_TOO_BIG);
        ck_assert_uint_eq(x.op_count, 0);
    }
    end();
}
END_TEST

/* The log may hold these commands from before level 3, alone or in a transaction. */
START_TEST(a_level_2_entry_knows_no_later_option)
{
    static const struct {
        const char *command, *reply;
    } cases[] = {{"SET k new IFEQ old", "-ERR syntax error\r\n"},
                 {"SET k new IFEQ old EX x", "-ERR syntax error\r\n"},
                 {"HSCAN h 0 NOVALUES", "-ERR syntax error\r\n"},
                 {"XREAD STREAMS x +", "-ERR Invalid stream ID specified as stream command argument\r\n"}};
    begin();
    x.feature = 2;
    ck_assert_int_eq(run("SET k old"), KV_OK);
    ck_assert_int_eq(run("HSET h f v"), KV_OK);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        kv_buf_clear(&reply);
        ck_assert_int_eq(run(cases[i].command), KV_OK);
        ck_assert_msg(kv_slice_eq(kv_buf_slice(&reply), kv_str(cases[i].reply)), "%s", cases[i].command);
        ck_assert_uint_eq(x.op_count, 0);
    }
    end();
}
END_TEST

START_TEST(a_fetch_without_a_lock_notices_each_step_of_a_rank_tree)
{
    begin();
    for (int i = 0; i < 40; i++) {
        char line[32];
        (void)snprintf(line, sizeof line, "ZADD k %d m%d", i, i);
        run(line);
    }
    struct kv_version written = x.read_version;
    server_limits.rank_leaf_members = 2; /* so the set lacks a tree */
    server_limits.rank_step_rows = server_limits.element_page_rows = 1;
    x.may_reserve = true;
    for (int i = 0; i < 3; i++) {
        struct kv_version token = {0};
        ck_assert_int_eq(read_step(KV_OP_TXREAD, &token), KV_OK);
        ck_assert_int_eq(read_step(KV_OP_TXFETCH, &token), KV_OK);
        run("KVRANKSTEP k");
        ck_assert_int_eq(kv_version_cmp(x.read_version, written), 0);
        ck_assert_int_eq(read_step(KV_OP_TXFETCH, &token), KV_CONFLICT);
    }
    end();
}
END_TEST

UNIT_MAIN("exec_outcomes", a_level_2_entry_knows_no_later_option, a_command_that_reads_one_row_over_and_over_is_refused,
          a_write_whose_reply_lacks_memory_is_a_fault, a_write_whose_reply_passes_the_buffer_changes_nothing,
          a_pop_stops_building_a_reply_that_it_will_refuse, an_exhausted_state_refuses_and_hides_nothing,
          a_command_stops_at_the_work_limit_of_its_transaction, level_2_notices_limits_as_its_release_does,
          a_fetch_without_a_lock_notices_every_change, a_fetch_without_a_lock_notices_each_step_of_a_rank_tree)
