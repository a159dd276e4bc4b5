#include <ctype.h>
#include <stdlib.h>

#include "server/commands/collection/collection_args.h"
#include "server/commands/help.h"
#include "server/pubsub/pubsub.h"

/* The subcommands of PUBSUB, for clients and for scripts. */

static const struct subcommand {
    const char *name, *form, *kind;
    uint32_t args_max;
} subcommands[] = {{"CHANNELS", PUBSUB_FORM_NAMES, "0", 1},
                   {"SHARDCHANNELS", PUBSUB_FORM_NAMES, "2", 1},
                   {"NUMPAT", PUBSUB_FORM_UNIQUE, "1", 0},
                   {"NUMSUB", PUBSUB_FORM_COUNTS, "0", UINT32_MAX},
                   {"SHARDNUMSUB", PUBSUB_FORM_COUNTS, "2", UINT32_MAX}};
static_assert(PUBSUB_CHANNEL == 0 && PUBSUB_PATTERN == 1 && PUBSUB_SHARD_CHANNEL == 2, "as digits");

static const char *const help[] = {"CHANNELS [<pattern>]",
                                   "    List the channels that have a subscriber: on any node, or on the cluster "
                                   "port on this one.",
                                   "NUMPAT",
                                   "    Count the distinct patterns.",
                                   "NUMSUB [<channel> ...]",
                                   "    Count the subscribers of each channel, without those by pattern.",
                                   "SHARDCHANNELS [<pattern>]",
                                   "    As CHANNELS, for shard channels.",
                                   "SHARDNUMSUB [<shardchannel> ...]",
                                   "    As NUMSUB, for shard channels.",
                                   NULL};

static bool build(struct pubsub_query *q, const struct subcommand *sub, const struct kv_slice *words, uint32_t count,
                  struct kv_buf *out)
{
    if (count > sub->args_max) {
        char lower[16] = "";
        for (size_t i = 0; sub->name[i] != '\0'; i++) lower[i] = (char)tolower(sub->name[i]);
        resp_put_error(out, "ERR wrong number of arguments for 'pubsub|%s' command", lower);
        return false;
    }
    q->args = malloc((count + 4) * sizeof *q->args);
    if (q->args == NULL) {
        resp_put_error(out, "BUSY out of memory");
        return false;
    }
    q->args[0] = kv_str(sub->form);
    q->args[1] = kv_str(sub->kind);
    q->args[2] = kv_str(q->scope);
    q->args[3] = kv_str("*");
    memcpy(q->args + 3, words, count * sizeof *words);
    q->arg_count = sub->args_max == UINT32_MAX ? 3 + count : 4;
    return true;
}

bool pubsub_query_parse(struct pubsub_query *q, uint32_t scope, const struct kv_slice *a, uint32_t n,
                        struct kv_buf *out)
{
    q->scope[kv_format_i64(scope, q->scope)] = '\0';
    for (size_t i = 0; i < sizeof subcommands / sizeof subcommands[0]; i++)
        if (exec_word(a[0], subcommands[i].name)) return build(q, &subcommands[i], a + 1, n - 1, out);
    if (exec_word(a[0], "HELP")) resp_help(out, "PUBSUB", help);
    else resp_put_error(out, "ERR unknown subcommand '%.*s'. Try PUBSUB HELP.", ARGS_QUOTED(a[0]));
    return false;
}
