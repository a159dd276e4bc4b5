#include "server/protocol/gateway/blocking_command.h"
#include "tests/unit/unit.h"

enum { ARGS_MAX = 12 };
static const struct example {
    enum kv_op op;
    enum value_type type;
    const char *keys;   /* one letter each */
    int64_t timeout_ms; /* -1: it does not wait */
    const char *group;
    const char *args[ARGS_MAX];
} examples[] = {
    {KV_OP_BLPOP, VALUE_LIST, "ab", 1500, NULL, {"a", "b", "1.5"}},
    {KV_OP_BRPOP, VALUE_LIST, "a", 0, NULL, {"a", "0"}},
    {KV_OP_BLMOVE, VALUE_LIST, "a", 2000, NULL, {"a", "b", "LEFT", "RIGHT", "2"}},
    {KV_OP_BRPOPLPUSH, VALUE_LIST, "a", 2000, NULL, {"a", "b", "2"}},
    {KV_OP_BLMPOP, VALUE_LIST, "ab", 3000, NULL, {"3", "2", "a", "b", "LEFT", "COUNT", "9"}},
    {KV_OP_BZPOPMIN, VALUE_ZSET, "ab", 1000, NULL, {"a", "b", "1"}},
    {KV_OP_BZPOPMAX, VALUE_ZSET, "a", 1000, NULL, {"a", "1"}},
    {KV_OP_BZMPOP, VALUE_ZSET, "a", 3000, NULL, {"3", "1", "a", "MIN", "COUNT", "9"}},
    {KV_OP_XREAD, VALUE_STREAM, "a", -1, NULL, {"STREAMS", "a", "0"}},
    {KV_OP_XREAD, VALUE_STREAM, "ab", 7, NULL, {"COUNT", "1", "block", "7", "STREAMS", "a", "b", "$", "0"}},
    {KV_OP_XREADGROUP, VALUE_STREAM, "a", -1, "BLOCK", {"GROUP", "BLOCK", "5", "STREAMS", "a", ">"}},
    {KV_OP_XREADGROUP,
     VALUE_STREAM,
     "a",
     7,
     "h",
     {"GROUP", "g", "c", "NOACK", "BLOCK", "7", "GROUP", "h", "c", "STREAMS", "a", ">"}},
};
enum { EXAMPLE_COUNT = sizeof examples / sizeof examples[0] };

START_TEST(finds_keys_and_timeout)
{
    const struct example *e = &examples[_i];
    struct kv_slice args[ARGS_MAX];
    uint32_t count = 0;
    for (; count < ARGS_MAX && e->args[count] != NULL; count++) args[count] = kv_str(e->args[count]);
    struct kv_request request = {.op = e->op, .args = args, .arg_count = count};
    struct blocking_command c = blocking_command_parse(&request);
    ck_assert_int_eq(c.want.type, e->type);
    ck_assert_uint_eq(c.keys.count, strlen(e->keys));
    for (uint32_t i = 0; i < c.keys.count; i++)
        ck_assert(kv_slice_eq(kv_keys_at(&c.keys, i), kv_slice(e->keys + i, 1)));
    ck_assert_int_eq(c.has_timeout ? (int64_t)c.timeout_ms : -1, e->timeout_ms);
    ck_assert(blocked_want_hears_removal(c.want) == (e->group != NULL));
    if (e->group != NULL) ck_assert(kv_slice_eq(c.want.group, kv_str(e->group)));
}
END_TEST

static const struct narrowing {
    enum kv_op op;
    const char *before, *after; /* with two keys left */
    uint32_t count;
} narrowings[] = {
    {KV_OP_BRPOP, "a b c d 1", "a b 1", 1},
    {KV_OP_BZPOPMIN, "a b 1", "a b 1", 1},
    {KV_OP_BLMPOP, "1 10 a b c d e f g h i j LEFT COUNT 7", "1 2 a b LEFT COUNT 7", 7},
    {KV_OP_BZMPOP, "1 3 a b c MIN", "1 2 a b MIN", 1},
};

START_TEST(narrows_to_the_first_keys)
{
    const struct narrowing *n = &narrowings[_i];
    struct {
        struct kv_slice args[16];
        char bytes[64];
    } memory;
    struct kv_request request = {.op = n->op, .args = memory.args};
    memcpy(memory.bytes, n->before, strlen(n->before) + 1);
    for (char *word = strtok(memory.bytes, " "); word != NULL; word = strtok(NULL, " "))
        memory.args[request.arg_count++] = kv_str(word);
    for (int round = 0; round < 2; round++) { /* it runs each time the request is routed */
        struct kv_buf text = {0};
        blocking_command_narrow(&request, memory.args, 2);
        for (uint32_t i = 0; i < request.arg_count; i++) {
            if (i > 0) kv_buf_append_u8(&text, ' ');
            kv_buf_append_slice(&text, request.args[i]);
        }
        ck_assert(kv_slice_eq(kv_buf_slice(&text), kv_str(n->after)));
        ck_assert_uint_eq(blocking_command_parse(&request).count, n->count);
        kv_buf_free(&text);
    }
}
END_TEST

START_TEST(every_blocking_command_has_an_example)
{
    bool has_example[KV_OP_CODE_MAX + 1] = {false};
    for (size_t i = 0; i < EXAMPLE_COUNT; i++) has_example[examples[i].op] = true;
    for (int op = 0; op <= KV_OP_CODE_MAX; op++)
        ck_assert_msg(has_example[op] == kv_op_has((enum kv_op)op, KV_CMD_BLOCKS), "operation %d", op);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("blocking_command");
    TCase *t = tcase_create("parse");
    tcase_add_loop_test(t, finds_keys_and_timeout, 0, EXAMPLE_COUNT);
    tcase_add_loop_test(t, narrows_to_the_first_keys, 0, sizeof narrowings / sizeof narrowings[0]);
    tcase_add_test(t, every_blocking_command_has_an_example);
    suite_add_tcase(s, t);
    return unit_finish(s);
}
