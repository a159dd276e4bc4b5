#include "server/gateway/blocking_command.h"

#include <assert.h>

#include "client/base/text.h"
#include "server/commands/exec_impl.h"
#include "server/commands/types/exec_blocking.h"

static enum value_type type_of(enum kv_op op)
{
    enum kv_cmd_group group = kv_op_group(op);
    if (group == KV_CMD_GROUP_LIST) return VALUE_LIST;
    if (group == KV_CMD_GROUP_ZSET) return VALUE_ZSET;
    assert(group == KV_CMD_GROUP_STREAM);
    return VALUE_STREAM;
}

/* The options stand before the word STREAMS, which is followed by the keys. */
static void parse_stream_options(const struct kv_slice *args, struct blocking_command *c)
{
    for (uint32_t at = 0; at + 1 < c->keys.first;) {
        if (exec_word(args[at], "BLOCK")) c->has_timeout = kv_parse_u64(args[at + 1], &c->timeout_ms);
        if (exec_word(args[at], "GROUP")) {
            c->group = args[at + 1];
            at += 3;
        } else {
            at += exec_word(args[at], "NOACK") ? 1 : 2;
        }
    }
}

struct blocking_command blocking_command_parse(const struct kv_request *request)
{
    enum kv_op op = request->op;
    assert(kv_op_has(op, KV_CMD_BLOCKS));
    struct blocking_command c = {.type = type_of(op),
                                 .keys = kv_op_key_args(kv_op_info(op), request->args, request->arg_count)};
    if (kv_op_has(op, KV_CMD_MOVES)) c.keys.count = 1;
    if (c.type == VALUE_STREAM) {
        c.in_group = kv_op_writes(op); /* reading changes only a consumer group */
        parse_stream_options(request->args, &c);
        for (uint32_t i = 0; c.in_group && i < c.keys.count; i++)
            if (!kv_slice_eq(request->args[c.keys.first + c.keys.count + i], kv_str(">"))) c.reads_history = true;
    } else {
        uint32_t at = c.keys.first == 0 ? request->arg_count - 1 : 0; /* the timeout is at the end that has no keys */
        c.has_timeout = blocking_timeout_parse(request->args[at], &c.timeout_ms) == NULL;
    }
    return c;
}
