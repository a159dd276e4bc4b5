#include <strings.h>

#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/resp/gate_resp_unsupported.h"
#include "tools/kvctl/resp/redis.h"

/* Every Redis command that a node knows, from the node's own tables. */
static const struct redis_name names[] = {
/* clang-format off */
#define X(name, code, kind, amin, amax, ...) {#name, KV_OP_##name, amin, amax, NULL},
    KV_TABLE_REDIS(X)
#undef X
#define X(name, function, amin, amax, ...) {name, KV_OP_NONE, amin, amax, NULL},
    RESP_LOCAL_COMMANDS(X)
#undef X
#define X(name, feature) {name, KV_OP_NONE, 0, -1, feature},
    RESP_UNSUPPORTED_COMMANDS(X)
#undef X
    /* clang-format on */
};

bool redis_name_at(uint32_t index, struct redis_name *out)
{
    if (index >= sizeof names / sizeof names[0]) return false;
    *out = names[index];
    return true;
}

bool redis_name_find(const char *word, struct redis_name *out)
{
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcasecmp(names[i].name, word) != 0) continue;
        if (out != NULL) *out = names[i];
        return true;
    }
    return false;
}

void redis_name_help(const struct redis_name *n, FILE *out)
{
    if (n->unsupported != NULL) {
        fprintf(out, "%s: kvd does not support %s\n\n", n->name, n->unsupported);
        return;
    }
    fprintf(out, "%s is a Redis command; arguments, as in Redis: %d", n->name, n->arity_min);
    if (n->arity_max < 0) fprintf(out, " or more");
    else if (n->arity_max > n->arity_min) fprintf(out, " to %d", n->arity_max);
    fprintf(out, "\n\n");
}
