#include "server/gateway/resp/gate_resp_subcommand.h"

#include "server/commands/exec.h"

static const char *const object_help[] = {
    "ENCODING <key>",
    "    Return the kind of internal representation used in order to store the value",
    "    associated with a <key>.",
    "FREQ <key>",
    "    Always an error: access frequencies are not tracked.",
    "REFCOUNT <key>",
    "    Always 1: values are not shared.",
    NULL};
static const char *const xgroup_help[] = {"CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <count>]",
                                          "SETID <key> <group> <id|$> [ENTRIESREAD <count>]",
                                          "DESTROY <key> <group>",
                                          "CREATECONSUMER <key> <group> <consumer>",
                                          "DELCONSUMER <key> <group> <consumer>",
                                          NULL};
static const char *const xinfo_help[] = {"CONSUMERS <key> <group>", "GROUPS <key>",
                                         "STREAM <key> [FULL [COUNT <count>]]", NULL};

static const struct container {
    enum kv_op op;
    bool is_checked_early;
    const char *const *help;
} containers[] = {
    {KV_OP_OBJECT, .is_checked_early = true, .help = object_help},
    {KV_OP_XGROUP, .help = xgroup_help},
    {KV_OP_XINFO, .help = xinfo_help},
};

static const struct container *container_find(enum kv_op op)
{
    for (size_t i = 0; i < sizeof containers / sizeof containers[0]; i++)
        if (containers[i].op == op) return &containers[i];
    return NULL;
}

bool resp_subcommand_answer(enum kv_op op, struct kv_slice subcommand, struct kv_buf *out)
{
    const struct container *c = container_find(op);
    if (c == NULL) return false;
    if (resp_word(subcommand, "HELP")) resp_help(out, kv_op_info(op)->name, c->help);
    else if (c->is_checked_early) (void)exec_check(op, &subcommand, 1, UINT32_MAX, out);
    else return false;
    return true;
}

bool resp_subcommand_is_checked_early(enum kv_op op)
{
    const struct container *c = container_find(op);
    return c != NULL && c->is_checked_early;
}
