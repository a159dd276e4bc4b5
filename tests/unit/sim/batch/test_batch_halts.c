/* A transaction applies all of its commands or none, however its script ends. */
#include "server/commands/txn/txn_plan.h"
#include "tests/sim/commands/model.h"
#include "tests/unit/sim/batch/scripts.h"

START_TEST(help_in_a_script_is_an_ordinary_reply)
{
    static const char *const commands[] = {"object", "xinfo", "xgroup"};
    start_partitioned();
    for (int i = 0; i < 6; i++) {
        char text[120], expected[80];
        const char *to = i % 2 == 0 ? "b" : "z"; /* in a batch, and across partitions */
        (void)snprintf(text, sizeof text, "DECR a;EVAL return(redis.pcall('%s','help')[1].ok:sub(-4)) 0;INCR %s",
                       commands[i / 2], to);
        (void)snprintf(expected, sizeof expected, "*3\r\n:%d\r\n$4\r\nare:\r\n:%d\r\n", -i - 1, i / 2 + 1);
        ck_assert_str_eq(ask_txn(1, text), expected);
    }
    finish_alike();
}
END_TEST

static enum kv_err halt(struct txn_scripts *s, struct txn_execution *e, const struct kv_txn_command *eval,
                        struct kv_buf *reply)
{
    (void)s, (void)e, (void)eval, (void)reply;
    return KV_CLOSED;
}

START_TEST(a_script_that_halts_without_a_reason_undoes_its_transaction)
{
    struct kv_slice key = kv_str("a"), eval[] = {kv_str("return 1"), kv_str("0")};
    struct kv_txn_command commands[] = {{KV_OP_DECR, &key, 1}, {KV_OP_EVAL, eval, 2}, {KV_OP_INCR, &key, 1}};
    struct kv_buf bytes = {0};
    struct model m;
    struct txn_plan plan;
    struct txn_result result;
    model_init(&m, KV_KEY_HASH);
    kv_txn_encode(&(struct kv_txn_body){.commands = commands, .command_count = 3}, &bytes);
    struct kv_slice args[] = {key, kv_buf_slice(&bytes)};
    ck_assert_int_eq(txn_plan_make(&plan, &m.rule, &(struct kv_txn_command){KV_OP_TXN, args, 2}), KV_OK);
    plan.scripts = &(struct txn_scripts){.run = halt};
    struct exec context = model_context(&m);
    ck_assert_int_eq(txn_execute(&plan, &context, NULL, &result), KV_OK);
    ck_assert_ptr_null(result.effects.first);
    ck_assert(result.reply.err != KV_OK && reply_is_error_with(result.reply.value, "(applied: no)"));
    txn_result_free(&result);
    txn_plan_free(&plan);
    kv_buf_free(&bytes);
    model_clear(&m);
}
END_TEST

UNIT_MAIN("batch_halts", help_in_a_script_is_an_ordinary_reply,
          a_script_that_halts_without_a_reason_undoes_its_transaction)
