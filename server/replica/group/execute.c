#include "server/replica/group/execute.h"

#include <assert.h>

#include "server/commands/entry.h"
#include "server/replica/group/work_limit.h"

struct exec *execute_prepare(struct group *g, enum kv_op op, uint64_t clock_ms, struct exec_events *events)
{
    struct group_state *shared = g->w->replicas;
    struct exec *x = &shared->exec;
    entry_exec_init(x,
                    &(struct entry_partition){.descriptor = &g->descriptor,
                                              .rule = &g->rule,
                                              .state = &shared->exec_state,
                                              .place = g->id == KV_PARTITION_SYSTEM ? &shared->place : NULL,
                                              .events = events,
                                              .unranked = &shared->ranking.wanted,
                                              .uses = shared->has_budgets ? shared->uses : NULL},
                    op, clock_ms);
    x->reply = &shared->exec_reply;
    x->rows = &shared->exec_rows;
    kv_buf_clear(x->reply);
    kv_buf_clear(x->rows);
    return x;
}

void execute_trim(struct worker *w)
{
    enum { KEPT_BYTES_MAX = 4 << 20 };
    struct group_state *shared = w->replicas;
    if (shared->exec_reply.capacity > KEPT_BYTES_MAX) kv_buf_free(&shared->exec_reply);
    if (shared->exec_rows.capacity > KEPT_BYTES_MAX) kv_buf_free(&shared->exec_rows);
    if (shared->exec.op_capacity > KEPT_BYTES_MAX / sizeof *shared->exec.ops) exec_free(&shared->exec);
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
