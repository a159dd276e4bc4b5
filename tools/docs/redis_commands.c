/* Prints one Markdown table row for each Redis command that a node accepts or refuses by name. Used by tools/docs/generate. */
#include <stdio.h>

#include "client/base/op.h"
#include "server/gateway/resp/gate_resp.h"
#include "server/gateway/resp/gate_resp_unsupported.h"

static void print_row(const char *name, int arity_min, int arity_max, const char *kind)
{
    printf("| `%s` | %d", name, arity_min);
    if (arity_max < 0) printf(" or more");
    else if (arity_max > arity_min) printf(" to %d", arity_max);
    printf(" | %s |\n", kind);
}

int main(void)
{
    for (uint32_t code = 0; code <= KV_OP_CODE_MAX; code++) {
        const struct kv_op_info *op = kv_op_info(code);
        if (op == NULL || !kv_op_is_redis((enum kv_op)code)) continue;
        print_row(op->name, op->arity_min, op->arity_max, op->kind == KV_OP_KIND_W ? "write" : "read");
    }
#define X(name, function, arity_min, arity_max, flags, group, ...) print_row(name, arity_min, arity_max, group);
    RESP_LOCAL_COMMANDS(X)
#undef X
#define X(name, feature) printf("| `%s` | | not supported: %s |\n", name, feature);
    RESP_UNSUPPORTED_COMMANDS(X)
#undef X
    return fflush(stdout) != 0;
}
