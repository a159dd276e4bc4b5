#include "server/commands/help.h"

#include "server/commands/exec_command.h"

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

static const struct {
    enum kv_op op;
    const char *const *lines;
} helps[] = {{KV_OP_OBJECT, object_help}, {KV_OP_XGROUP, xgroup_help}, {KV_OP_XINFO, xinfo_help}};

void resp_help(struct kv_buf *out, const char *command, const char *const *lines)
{
    size_t count = 0;
    while (lines[count] != NULL) count++;
    resp_put_array(out, count + 3);
    kv_buf_printf(out, "+%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:\r\n", command);
    for (size_t i = 0; i < count; i++) resp_put_status(out, lines[i]);
    resp_put_status(out, "HELP");
    resp_put_status(out, "    Print this help.");
}

bool help_answer(enum kv_op op, const struct kv_slice *args, uint32_t arg_count, struct kv_buf *out)
{
    for (size_t i = 0; arg_count == 1 && i < sizeof helps / sizeof helps[0]; i++) {
        if (helps[i].op != op || !exec_word(args[0], "HELP")) continue;
        resp_help(out, kv_op_info(op)->name, helps[i].lines);
        return true;
    }
    return false;
}
