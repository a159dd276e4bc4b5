/* An entry of feature level 4 keeps the replies of Redis 7.0, since dedup records store them. */
#include <sodium.h>

#include "tests/sim/commands/model.h"
#include "tests/unit/unit.h"

static const struct {
    enum kv_op op;
    const char *args, *replies[2]; /* parts of them, at level 4 and at level 5 */
} steps[] = {{KV_OP_ZINCRBY, "z 0.1 a", {"0.10000000000000001", "$3\r\n0.1\r\n"}},
             {KV_OP_ZINCRBY, "z 1e17 b", {"1e+17", "100000000000000000"}},
             {KV_OP_ZSCAN, "z 0 NOSCORES", {"syntax error", "*2\r\n$1\r\na"}},
             {KV_OP_SET, "s a", {"OK", "OK"}},
             {KV_OP_BITCOUNT, "s 0", {"syntax error", ":3"}},
             {KV_OP_XGROUP, "CREATE x g 0 MKSTREAM", {"OK", "OK"}},
             {KV_OP_XREADGROUP, "GROUP g c STREAMS x >", {"*-1", "*-1"}},
             {KV_OP_XINFO, "CONSUMERS x g", {"*0", "inactive\r\n:-1"}},
             {KV_OP_XADD, "x 1 f v", {"1-0", "1-0"}},
             {KV_OP_XREADGROUP, "GROUP g c STREAMS x >", {"1-0", "1-0"}},
             {KV_OP_XADD, "x 2 f v", {"2-0", "2-0"}},
             {KV_OP_XADD, "x MAXLEN 1 3 f v", {"3-0", "3-0"}},
             {KV_OP_XREADGROUP, "GROUP g c STREAMS x >", {"3-0", "3-0"}},
             {KV_OP_XINFO, "GROUPS x", {"lag\r\n:1", "lag\r\n:0"}}};

START_TEST(each_level_keeps_its_replies)
{
    static struct grammar_command c;
    struct kv_buf reply = {0};
    ck_assert_int_ge(sodium_init(), 0);
    for (uint32_t is_new = 0; is_new < 2; is_new++) {
        struct model m;
        model_init(&m, KV_KEY_HASH);
        m.feature = ENTRY_VALKEY_REPLIES - 1 + is_new;
        for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
            grammar_expand(&(struct grammar){0}, steps[i].op, steps[i].args, &c);
            kv_buf_clear(&reply);
            ck_assert_msg(model_run(&m, c.op, c.args, c.arg_count, &reply), "%s", m.why);
            kv_buf_append_u8(&reply, 0);
            ck_assert_msg(strstr((const char *)reply.data, steps[i].replies[is_new]) != NULL, "level %u, %s: %s",
                          m.feature, steps[i].args, (const char *)reply.data);
        }
        model_clear(&m);
    }
    kv_buf_free(&reply);
    kv_buf_free(&c.bytes);
}
END_TEST

UNIT_MAIN("old_replies", each_level_keeps_its_replies)
