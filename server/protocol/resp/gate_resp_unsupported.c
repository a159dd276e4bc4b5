#include "server/protocol/resp/gate_resp_unsupported.h"

#include <strings.h>

#include "server/protocol/resp/gate_resp.h"

static bool is_of_module(struct kv_slice name)
{
    static const char *const prefixes[] = {"JSON.", "FT.", "TS.", "BF.", "CF.", "CMS.", "TOPK.", "TDIGEST.", "GRAPH."};
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++)
        if (name.size > strlen(prefixes[i]) && resp_word(kv_slice(name.data, strlen(prefixes[i])), prefixes[i]))
            return true;
    return false;
}

bool resp_refuse_unsupported(struct kv_slice name, struct kv_buf *out)
{
    static const struct {
        const char *name, *feature;
    } commands[] = {
#define X(command, feature) {command, feature},
        RESP_UNSUPPORTED_COMMANDS(X)
#undef X
    };
    const char *feature = is_of_module(name) ? LACKS_MODULES : NULL;
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++)
        if (resp_word(name, commands[i].name)) feature = commands[i].feature;
    if (feature == NULL) return false;
    /* Libraries that probe for a feature look for the first two words. */
    resp_put_error(out, "ERR unknown command '%.*s': kvd does not support %s", (int)(name.size < 64 ? name.size : 64),
                   (const char *)name.data, feature);
    return true;
}

bool resp_refuse_unsupported_subcommand(const char *command, struct kv_slice name, struct kv_buf *out)
{
    static const struct {
        const char *command, *names, *feature;
    } rows[] = {
#define X(command, names, feature) {command, names, feature},
        RESP_UNSUPPORTED_SUBCOMMANDS(X)
#undef X
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strcmp(command, rows[i].command) != 0 || !acl_list_has(rows[i].names, name)) continue;
        resp_put_error(out, "ERR unknown subcommand '%.*s': kvd does not support %s", (int)name.size,
                       (const char *)name.data, rows[i].feature);
        return true;
    }
    return false;
}
