/* Prints one Markdown table row for each Redis command that a node accepts, or with an argument for each that it
 * refuses by name. Used by tools/docs/generate. */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "client/base/op.h"
#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/resp/gate_resp_unsupported.h"

static const char *right_text(enum kv_cmd_right right)
{
    if (right == KV_CMD_RIGHT_READ) return "read";
    if (right == KV_CMD_RIGHT_WRITE) return "write";
    if (right == KV_CMD_RIGHT_ADMIN) return "admin";
    assert(right == KV_CMD_RIGHT_USER || right == KV_CMD_RIGHT_NONE); /* the others are for kvd's own operations */
    return right == KV_CMD_RIGHT_USER ? "any user" : "none";
}

static const char *yes_if(const struct kv_op_row *row, uint64_t flag)
{
    return (row->flags & flag) != 0 ? " yes" : "";
}

static void print_row(const char *name, int arity_min, int arity_max, const struct kv_op_row *row)
{
    printf("| `%s` | %d", name, arity_min);
    if (arity_max < 0) printf(" or more");
    else if (arity_max > arity_min) printf(" to %d", arity_max);
    printf(" | %s | %s |%s |%s |%s |\n", kv_cmd_group_name((enum kv_cmd_group)row->group),
           right_text((enum kv_cmd_right)row->right), yes_if(row, KV_CMD_MULTI), yes_if(row, KV_CMD_LUA),
           yes_if(row, KV_CMD_AP));
}

static int print_unsupported(void)
{
    static const struct {
        const char *name, *feature;
    } rows[] = {
#define X(name, feature) {name, feature},
        RESP_UNSUPPORTED_COMMANDS(X)
#undef X
    };
    for (size_t i = 0, count = sizeof rows / sizeof rows[0]; i < count; i++) { /* one line for each feature */
        printf("| `%s`", rows[i].name);
        while (i + 1 < count && strcmp(rows[i + 1].feature, rows[i].feature) == 0) printf(", `%s`", rows[++i].name);
        printf(" | %s |\n", rows[i].feature);
    }
#define X(command, names, feature) printf("| `%s` with %s | %s |\n", command, names, feature);
    RESP_UNSUPPORTED_SUBCOMMANDS(X)
#undef X
#define X(command, before, option, feature)                                                                            \
    printf("| `%s` with %s%s%s | %s |\n", #command, before, (before)[0] == '\0' ? "" : " ", option, feature);
    MISSING_OPTIONS(X)
#undef X
    return fflush(stdout) != 0;
}

int main(int argc, char **argv)
{
    (void)argv;
    if (argc > 1) return print_unsupported();
    for (enum kv_op op = KV_OP_NONE; op <= KV_OP_CODE_MAX; op++) {
        const struct kv_op_info *info = kv_op_info(op);
        if (kv_op_is_redis(op)) print_row(info->name, info->arity_min, info->arity_max, kv_op_row(op));
    }
#define X(name, function, amin, amax, first, last, step, GROUP, RIGHT, since, summary, ...)                            \
    print_row(name, amin, amax,                                                                                        \
              &(struct kv_op_row){                                                                                     \
                  .flags = KV_CMD_FLAGS(__VA_ARGS__), .group = KV_CMD_GROUP_##GROUP, .right = KV_CMD_RIGHT_##RIGHT});
    RESP_LOCAL_COMMANDS(X)
#undef X
    return fflush(stdout) != 0;
}
