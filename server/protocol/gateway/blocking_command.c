#include "server/protocol/gateway/blocking_command.h"

#include <assert.h>

#include "client/base/text.h"
#include "server/commands/exec_command.h"
#include "server/commands/types/exec_blocking.h"

static enum value_type type_of(enum kv_op op)
{
    enum kv_cmd_group group = kv_op_group(op);
    if (group == KV_CMD_GROUP_LIST) return VALUE_LIST;
    if (group == KV_CMD_GROUP_ZSET) return VALUE_ZSET;
    assert(group == KV_CMD_GROUP_STREAM);
    return VALUE_STREAM;
}

/* 0 or less stands for all. */
static uint32_t count_of(struct kv_slice text)
{
    uint64_t count;
    return kv_parse_u64(text, &count) && count > 0 && count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
}

/* The options stand before the word STREAMS, which is followed by the keys. */
static void parse_stream_options(const struct kv_slice *args, struct blocking_command *c)
{
    for (uint32_t at = 0; at + 1 < c->keys.first;) {
        if (exec_word(args[at], "BLOCK")) c->has_timeout = kv_parse_u64(args[at + 1], &c->timeout_ms);
        if (exec_word(args[at], "COUNT")) c->count = count_of(args[at + 1]);
        if (exec_word(args[at], "GROUP")) {
            c->want.group = args[at + 1];
            if (at + 2 < c->keys.first) c->consumer = args[at + 2];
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
    struct blocking_command c = {.want = {.type = type_of(op), .consumes = kv_op_writes(op)},
                                 .keys = kv_op_key_args(kv_op_info(op), request->args, request->arg_count)};
    if (kv_op_has(op, KV_CMD_MOVES)) c.keys.count = 1;
    if (c.want.type == VALUE_STREAM) {
        c.count = UINT32_MAX;
        parse_stream_options(request->args, &c);
        for (uint32_t i = 0; c.want.consumes && i < c.keys.count; i++)
            if (!kv_slice_eq(request->args[c.keys.first + c.keys.count + i], kv_str(">"))) c.reads_history = true;
    } else {
        uint32_t last = request->arg_count - 1;
        bool is_counted = c.keys.first > 0; /* timeout numkeys key.. end [COUNT count], else key.. timeout */
        c.has_timeout = blocking_timeout_parse(request->args[is_counted ? 0 : last], &c.timeout_ms) == NULL;
        c.count = is_counted && last > c.keys.first + c.keys.count ? count_of(request->args[last]) : 1;
    }
    return c;
}

void blocking_command_narrow(struct kv_request *request, struct kv_slice *args, uint32_t key_count)
{
    struct kv_keys keys = kv_op_key_args(kv_op_info(request->op), args, request->arg_count);
    assert(args == request->args && key_count > 0 && key_count <= keys.count);
    assert(type_of(request->op) != VALUE_STREAM && !kv_op_has(request->op, KV_CMD_MOVES));
    uint32_t end = keys.first + keys.count;
    memmove(&args[keys.first + key_count], &args[end], (request->arg_count - end) * sizeof *args);
    request->arg_count -= keys.count - key_count;
    if (keys.first == 0) return;
    char digits[21];
    struct kv_slice *number = &args[keys.first - 1];
    size_t size = kv_format_i64(key_count, digits);
    assert(size <= number->size);
    memcpy((uint8_t *)args + (number->data - (const uint8_t *)args), digits, size);
    number->size = size;
}
