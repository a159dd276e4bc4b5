#include "server/replica/group/group_impl.h"

/* What the core's pacing (raft/pace.c) needs of a group: a timer that is finer than the tick, and a log that syncs a
 * batch when it is sent. While `defers_sync` is set, the timer runs.
 *
 * Only a group that has the node's log to itself is paced. Beside other busy groups, every node syncs and sends in
 * each turn anyway. */
enum { APPENDS_IN_ROW = 16 };

static void sync_deferred(struct group *g)
{
    if (!g->defers_sync) return;
    g->defers_sync = false;
    log_hurry(store_log(g->w->store));
    worker_turn(g->w);
}

/* Not raft_tick(): a stall of the loop must be excused before any timeout is looked at. */
static void pace_fire(struct env_timer *t)
{
    struct group *g = container_of(t, struct group, pace_timer);
    g->pace_ns = 0;
    if (group_is_free(g)) raft_pace(g->raft, env_now_ns(g->w->env));
    else sync_deferred(g);
    group_touch(g);
}

void group_pace_count(struct group *g)
{
    struct group_state *s = g->w->replicas;
    if (s->appender != g->id) s->appends_in_row = 0;
    if (s->appends_in_row < APPENDS_IN_ROW) s->appends_in_row++;
    s->appender = g->id;
}

void group_pace_begin(struct group *g)
{
    const struct group_state *s = g->w->replicas;
    if (g->role == RAFT_LEADER && (s->appender != g->id || s->appends_in_row < APPENDS_IN_ROW)) raft_unpace(g->raft);
}

void group_pace_end(struct group *g)
{
    struct env *env = g->w->env;
    uint64_t at_ns = group_is_free(g) ? raft_pace_deadline(g->raft) : UINT64_MAX;
    if (at_ns == UINT64_MAX || !raft_is_holding(g->raft)) sync_deferred(g);
    if (at_ns == UINT64_MAX) group_pace_stop(g);
    if (at_ns == UINT64_MAX || at_ns == g->pace_ns) return;
    uint64_t now_ns = env_now_ns(env);
    g->pace_ns = at_ns;
    g->pace_timer.fire = pace_fire;
    env->ops->timer_start(env, &g->pace_timer, at_ns > now_ns ? at_ns - now_ns : 0);
}

void group_pace_stop(struct group *g)
{
    if (g->pace_ns != 0) g->w->env->ops->timer_stop(g->w->env, &g->pace_timer);
    g->pace_ns = 0;
}
