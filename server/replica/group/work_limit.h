#ifndef SERVER_GROUP_WORK_LIMIT_H
#define SERVER_GROUP_WORK_LIMIT_H
#include "server/core/limits.h"
#include "server/replica/group/rest.h"

/* A command cannot be interrupted, but a pipeline can. A group that has done group_work_per_tick since the last tick
 * runs no further read or entry before the next, so heartbeats and other groups get in between. Unit: exec.work. */

static inline void work_charge(struct group *g, struct exec *x)
{
    if (x->work == 0) return;
    if (!g->w->is_alone) g->work += x->work; /* a single node has no election to lose */
    x->work = 0;
    g->is_spent = g->work >= server_limits.group_work_per_tick;
    if (g->is_spent) rest_activate(g);
}

static inline void work_tick(struct group *g)
{
    if (g->work == 0) return;
    if (g->is_spent) group_touch_pumped(g);
    g->is_spent = false;
    g->work = 0;
}
#endif
