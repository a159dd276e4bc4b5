#include "server/group/execute.h"

#include <assert.h>

#include "server/commands/catalog/exec_directory.h"
#include "server/commands/exec_setup.h"
#include "server/commands/txn/txn_step.h"
#include "server/group/work_limit.h"

/* The range is a cold part of the descriptor, which only transactions and collections outside hash keyspaces need. */
static bool needs_range(const struct group *g, enum kv_op op)
{
    enum kv_cmd_route route = kv_op_route(op); /* that of a batch of scripts is OWN */
    return g->rule.kind != KV_KEY_HASH || route == KV_CMD_ROUTE_TXN || route == KV_CMD_ROUTE_OWN || txn_is_step(op) ||
           kv_op_has(op, KV_CMD_RECORDS);
}

struct exec *execute_prepare(struct group *g, enum kv_op op, uint64_t clock_ms, struct exec_events *events)
{
    struct group_state *shared = g->w->replicas;
    const struct descriptor *d = &g->descriptor;
    const struct exec_place *place = g->id == KV_PARTITION_SYSTEM ? exec_place_read(d, &shared->place) : NULL;
    bool has_range = needs_range(g, op);
    struct exec *x = &shared->exec;
    exec_init(x,
              &(struct exec_setup){.scope = EXEC_SCOPE_ENTRY,
                                   .rule = &g->rule,
                                   .feature = descriptor_feature(d),
                                   .value_bytes_max = d->value_bytes_max,
                                   .clock_ms = clock_ms,
                                   .dedup_retention_ms = has_range ? d->dedup_retention_ms : 0,
                                   .has_feed = d->feed_ms != 0,
                                   .state = &shared->exec_state,
                                   .place = place != NULL ? place : EXEC_ABSENT,
                                   .range = has_range ? &(struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)}
                                                      : EXEC_ABSENT,
                                   .locked = EXEC_ABSENT,
                                   .events = events != NULL ? events : EXEC_ABSENT,
                                   .unranked = &shared->ranking.wanted});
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
    g->w->replicas->is_inspecting = kv_op_has(c->op, KV_CMD_NO_TOUCH);
    enum kv_err err = own->execute != NULL ? own->execute(g, c, x) : exec_run(x, c->op, c->args, c->arg_count);
    g->w->replicas->is_inspecting = false;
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
