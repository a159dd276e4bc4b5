#include "server/replica/group/logged.h"

#include "server/commands/logged_read.h"

enum kv_err logged_read_execute(struct group *, const struct command *c, struct exec *x)
{
    if (c->sequence == 0) return KV_OK;
    x->uses = NULL; /* eviction hears of the use where the read is answered */
    return exec_run(x, c->op, c->args, c->arg_count);
}

void logged_read_answer(struct applying *a, bool is_repeat)
{
    struct kv_txn_command read;
    if (a->reply.err != KV_OK || (is_repeat && a->reply.value.size > 0)) return;
    if (!logged_read_parse(a->command->args, a->command->arg_count, &read)) return;
    if (a->reply.value.size > 0 && !a->g->w->replicas->has_budgets) return;
    struct kv_version recorded = a->reply.version;
    const struct command c = {.op = read.op, .args = read.args, .arg_count = read.arg_count};
    apply_read_in_log(a->g, &c, &a->reply);
    a->reply.applied = KV_APPLIED_YES;
    bool has_changed = is_repeat && kv_version_cmp(a->reply.version, recorded) != 0;
    if (has_changed && !MUTANT(logged_read_runs_late)) a->reply = (struct kv_reply){.applied = KV_APPLIED_YES};
}
