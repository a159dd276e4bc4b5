#include "server/gateway/blocking_command.h"

#include <assert.h>

#include "client/base/text.h"
#include "server/commands/exec_impl.h"
#include "server/commands/types/exec_blocking.h"

enum timeout_place { TIMEOUT_FIRST, TIMEOUT_LAST, TIMEOUT_OPTION };

/* One row for each command that blocks. */
static const struct syntax {
    enum kv_op op;
    enum value_type type;
    enum timeout_place timeout;
    bool has_destination; /* its second key */
    bool in_group;
} syntaxes[] = {
    {KV_OP_BLPOP, VALUE_LIST, .timeout = TIMEOUT_LAST},
    {KV_OP_BRPOP, VALUE_LIST, .timeout = TIMEOUT_LAST},
    {KV_OP_BLMOVE, VALUE_LIST, .timeout = TIMEOUT_LAST, .has_destination = true},
    {KV_OP_BRPOPLPUSH, VALUE_LIST, .timeout = TIMEOUT_LAST, .has_destination = true},
    {KV_OP_BLMPOP, VALUE_LIST, .timeout = TIMEOUT_FIRST},
    {KV_OP_BZPOPMIN, VALUE_ZSET, .timeout = TIMEOUT_LAST},
    {KV_OP_BZPOPMAX, VALUE_ZSET, .timeout = TIMEOUT_LAST},
    {KV_OP_BZMPOP, VALUE_ZSET, .timeout = TIMEOUT_FIRST},
    {KV_OP_XREAD, VALUE_STREAM, .timeout = TIMEOUT_OPTION},
    {KV_OP_XREADGROUP, VALUE_STREAM, .timeout = TIMEOUT_OPTION, .in_group = true},
};

static const struct syntax *syntax_of(enum kv_op op)
{
    for (size_t i = 0; i < sizeof syntaxes / sizeof syntaxes[0]; i++)
        if (syntaxes[i].op == op) return &syntaxes[i];
    return NULL;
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
    const struct syntax *syntax = syntax_of(request->op);
    assert(syntax != NULL);
    struct blocking_command c = {.type = syntax->type,
                                 .keys = kv_op_key_args(kv_op_info(request->op), request->args, request->arg_count),
                                 .in_group = syntax->in_group};
    if (syntax->has_destination) c.keys.count = 1;
    if (syntax->timeout == TIMEOUT_OPTION) {
        parse_stream_options(request->args, &c);
    } else {
        uint32_t at = syntax->timeout == TIMEOUT_FIRST ? 0 : request->arg_count - 1;
        c.has_timeout = blocking_timeout_parse(request->args[at], &c.timeout_ms) == NULL;
    }
    return c;
}
