#include "server/group/execute.h"

#include <assert.h>

#include "server/commands/catalog/exec_directory.h"
#include "server/commands/txn/txn_step.h"
#include "server/group/work_limit.h"

struct exec *execute_prepare(struct group *g, enum kv_op op, uint64_t clock_ms)
{
    struct worker *w = g->w;
    struct exec *x = &w->replicas->exec;
    kv_buf_clear(&w->replicas->exec_reply);
    kv_buf_clear(&w->replicas->exec_rows);
    x->state = &w->replicas->exec_state;
    x->rule = &g->rule;
    x->clock_ms = clock_ms;
    x->wall_ms = 0;
    x->value_bytes_max = g->descriptor.value_bytes_max;
    x->feature = descriptor_feature(&g->descriptor);
    x->place = g->id == KV_PARTITION_SYSTEM ? exec_place_read(&g->descriptor, &w->replicas->place) : NULL;
    x->reply = &w->replicas->exec_reply;
    x->rows = &w->replicas->exec_rows;
    x->known_key = NULL;
    x->events = NULL;
    x->op_count = x->born_count = 0;
    x->read_version = (struct kv_version){0};
    x->expire_ms = 0;
    x->needs_clock = x->is_oversized = false;
    x->may_reserve = true;
    x->err = KV_OK;
    x->failed = KV_OK;
    /* Cold parts of the descriptor, which only transactions and collections outside hash keyspaces need. */
    enum kv_cmd_route route = kv_op_route(op); /* that of a batch of scripts is OWN */
    if (g->rule.kind != KV_KEY_HASH || route == KV_CMD_ROUTE_TXN || route == KV_CMD_ROUTE_OWN || txn_is_step(op)) {
        x->range = (struct kv_range){kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
        x->dedup_retention_ms = g->descriptor.dedup_retention_ms;
    }
    return x;
}

enum kv_err execute_run(struct group *g, const struct command *c, struct exec *x)
{
    assert(x == &g->w->replicas->exec && x->op_count == 0);
    const struct group_op *own = &g->w->group_ops[c->op];
    enum kv_err err = own->execute != NULL ? own->execute(g, c, x) : exec_run(x, c->op, c->args, c->arg_count);
    work_charge(g, x);
    return err;
}

/* A row that rotted is this replica's affair. All else, and what the store itself stumbled over, is
 * the node's: it stops. */
void execute_fault(struct group *g, const char *what, uint64_t index, enum kv_err err)
{
    struct worker *w = g->w;
    assert(err != KV_OK);
    if (w->poisoned) return;
    if (err == KV_CORRUPT) {
        group_corrupt(g, "a row is not what was written", index);
        return;
    }
    JOURNAL(w->journal, store, ERROR, what, "group=%u index=%llu err=%s", g->id, (unsigned long long)index,
            kv_err_name(err));
    w->poisoned = true;
    if (w->o.stop_wanted != NULL) w->o.stop_wanted(w->o.context);
}
