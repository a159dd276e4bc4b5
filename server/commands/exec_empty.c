#include "server/commands/exec_empty.h"

#include <assert.h>

#include "server/commands/exec_setup.h"
#include "server/commands/help.h"

/* The commands that walk over partitions have no function to run. */
static const char *const empty_walks[KV_OP_CODE_MAX + 1] = {[KV_OP_DBSIZE] = ":0\r\n",
                                                            [KV_OP_KEYS] = "*0\r\n",
                                                            [KV_OP_SCAN] = "*2\r\n$1\r\n0\r\n*0\r\n",
                                                            [KV_OP_RANDOMKEY] = "_\r\n"};

bool exec_empty_runs(enum kv_op op)
{
    if (!kv_op_reads(op) || kv_op_has(op, KV_CMD_BLOCKS) || kv_op_group(op) == KV_CMD_GROUP_SCRIPTING) return false;
    return exec_runs(op) || empty_walks[op] != NULL;
}

static enum kv_err no_key(struct exec_state *s, struct kv_slice key, struct kv_slice *row)
{
    (void)s, (void)key, (void)row;
    return KV_NOT_FOUND;
}

static enum kv_err no_row(struct exec_state *s, struct store_row *row)
{
    (void)s, (void)row;
    return KV_NOT_FOUND;
}

static enum kv_err no_page(struct exec_state *s, struct exec_page *page)
{
    (void)s;
    page->row_count = 0;
    return KV_OK;
}

void exec_empty_run(const struct kv_txn_command *c, uint32_t value_bytes_max, struct kv_buf *reply)
{
    assert(exec_empty_runs(c->op));
    if (help_answer(c->op, c->args, c->arg_count, reply)) return;
    if (exec_check(c->op, c->args, c->arg_count, value_bytes_max, reply) != KV_OK) return;
    if (!exec_runs(c->op)) {
        kv_buf_append_text(reply, empty_walks[c->op]);
        return;
    }
    struct exec_state state = {.get = no_key, .get_row = no_row, .get_page = no_page};
    struct kv_buf rows = {0};
    struct exec x = {.reply = reply, .rows = &rows};
    exec_init(&x, &(struct exec_setup){.scope = EXEC_SCOPE_ALL_KEYS,
                                       .rule = &kv_key_rule_default,
                                       .feature = COMMAND_FEATURE,
                                       .value_bytes_max = value_bytes_max,
                                       .state = &state,
                                       .place = EXEC_ABSENT,
                                       .range = EXEC_ABSENT,
                                       .locked = EXEC_ABSENT,
                                       .events = EXEC_ABSENT,
                                       .unranked = EXEC_ABSENT,
                                       .uses = EXEC_ABSENT});
    if (exec_run(&x, c->op, c->args, c->arg_count) != KV_OK) reply->failed = true;
    exec_free(&x);
    kv_buf_free(&rows);
}
