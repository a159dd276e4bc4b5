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

static bool list_has(const char *list, struct kv_slice word)
{
    for (size_t size; *list != '\0'; list += size + (list[size] == ' ')) {
        size = strcspn(list, " ");
        if (kv_slice_eq(kv_slice(list, size), word)) return true;
    }
    return false;
}

const char *redis_name_lack(struct kv_slice command, struct kv_slice subcommand)
{
    static const struct {
        const char *command, *names, *feature;
    } rows[] = {
#define X(command, names, feature) {command, names, feature},
        RESP_UNSUPPORTED_SUBCOMMANDS(X)
#undef X
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        if (kv_slice_eq(command, kv_str(rows[i].command)) && list_has(rows[i].names, subcommand))
            return rows[i].feature;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (kv_slice_eq(command, kv_str(names[i].name))) return names[i].unsupported;
    return memchr(command.data, '.', command.size) != NULL ? LACKS_MODULES : "";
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
