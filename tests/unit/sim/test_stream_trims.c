/* These tests cover what the comparison with Redis in redis_8.sh cannot: kvd's own bounds and feature levels. */
#include <sodium.h>

#include "tests/sim/commands/model.h"
#include "tests/unit/unit.h"

static struct model model;
static struct kv_buf reply;

static void begin(void)
{
    ck_assert_int_ge(sodium_init(), 0);
    model_init(&model, KV_KEY_HASH);
}

static void end(void)
{
    model_clear(&model);
    kv_buf_free(&reply);
}

/* Runs a command, and returns its reply, which is valid until the next call. */
static const char *run(enum kv_op op, const char *args)
{
    struct grammar_command c = {};
    grammar_expand(&(struct grammar){}, op, args, &c);
    kv_buf_clear(&reply);
    ck_assert_msg(model_run(&model, c.op, c.args, c.arg_count, &reply), "%s", model.why);
    kv_buf_free(&c.bytes);
    kv_buf_append_u8(&reply, 0);
    return (const char *)kv_buf_slice(&reply).data;
}

/* Dedup records store replies, so an entry of level 5 must keep the lag of release 0.4.0. */
START_TEST(the_lag_after_a_trim_follows_the_level)
{
    begin();
    run(KV_OP_XGROUP, "CREATE s g 0 MKSTREAM");
    run(KV_OP_XADD, "s 1 f v");
    run(KV_OP_XREADGROUP, "GROUP g c STREAMS s >");
    run(KV_OP_XADD, "s 2 f v");
    run(KV_OP_XADD, "s MAXLEN 1 3 f v");
    ck_assert_ptr_nonnull(strstr(run(KV_OP_XINFO, "GROUPS s"), "lag\r\n:1\r\n"));
    model.feature = 5;
    ck_assert_ptr_nonnull(strstr(run(KV_OP_XINFO, "GROUPS s"), "lag\r\n:2\r\n"));
    end();
}
END_TEST

/* Each of 1,000 groups costs a lookup for an entry, so the search ends after about 130 entries. */
START_TEST(an_approximate_trim_passes_a_bounded_number_of_pending_entries)
{
    char args[64];
    begin();
    run(KV_OP_XGROUP, "CREATE s g 0 MKSTREAM");
    for (int i = 1; i <= 400; i++) run(KV_OP_XADD, "s * f v");
    run(KV_OP_XREADGROUP, "GROUP g c COUNT 200 STREAMS s >");
    run(KV_OP_XGROUP, "SETID s g $");
    ck_assert_str_eq(run(KV_OP_XTRIM, "s MAXLEN ~ 0 LIMIT 100 ACKED"), ":100\r\n");
    for (int i = 1; i < 1000; i++) {
        snprintf(args, sizeof args, "CREATE s other%d $", i);
        run(KV_OP_XGROUP, args);
    }
    ck_assert_str_eq(run(KV_OP_XTRIM, "s MAXLEN ~ 0 LIMIT 100 ACKED"), ":0\r\n");
    ck_assert_str_eq(run(KV_OP_XTRIM, "s MAXLEN 0 ACKED"), ":100\r\n");
    end();
}
END_TEST

UNIT_MAIN("stream_trims", the_lag_after_a_trim_follows_the_level,
          an_approximate_trim_passes_a_bounded_number_of_pending_entries)
