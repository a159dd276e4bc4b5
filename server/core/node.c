#include <stdlib.h>

#include "server/core/node.h"

/* Services of a worker that every folder uses: its event clock, its table of groups and its pending disk jobs. */

uint64_t worker_random(struct worker *w)
{
    return w->env->ops->random(w->env);
}

void worker_job_begin(struct worker *w, struct worker_job *j)
{
    j->next = w->jobs;
    j->link = &w->jobs;
    if (w->jobs != NULL) w->jobs->link = &j->next;
    w->jobs = j;
}

void worker_job_end(struct worker_job *j)
{
    *j->link = j->next;
    if (j->next != NULL) j->next->link = j->link;
}

struct group *worker_group(const struct worker *w, uint32_t partition)
{
    return kv_map_get(&w->groups, partition);
}

void worker_open_failed(struct worker *w, uint32_t partition, enum kv_err err)
{
    JOURNAL(w->journal, store, ERROR, "group-failed", "group=%u err=%s", partition, kv_err_name(err));
    w->poisoned = true;
    if (w->o.stop_wanted != NULL) w->o.stop_wanted(w->o.context);
}

void worker_poison(struct worker *w, enum kv_err err)
{
    JOURNAL(w->journal, store, ERROR, "poisoned",
            "err=%s action=\"stops acknowledging; restart after checking the %s\"", kv_err_name(err),
            err == KV_NO_MEMORY || err == KV_NO_FILES ? "limits of the process" : "disk");
    if (w->poisoned) return;
    w->poisoned = true;
    if (w->o.stop_wanted != NULL) w->o.stop_wanted(w->o.context);
}

void worker_turn(struct worker *w)
{
    if (!w->in_turn && !w->turn.queued) w->env->ops->post(w->env, &w->turn);
}

static void clock_look(struct worker *w)
{
    if (w->event_now_ns != 0) return;
    w->event_now_ns = env_now_ns(w->env);
    w->event_wall_ms = env_wall_ms(w->env);
    worker_end_idle(w, w->event_now_ns);
    worker_turn(w); /* its end forgets them */
}

uint64_t worker_event_now_ns(struct worker *w)
{
    clock_look(w);
    return w->event_now_ns;
}

uint64_t worker_event_wall_ms(struct worker *w)
{
    clock_look(w);
    return w->event_wall_ms;
}

static bool line_reserve(struct group_line *l, uint32_t count)
{
    struct group **grown = count > l->room ? realloc(l->at, count * sizeof(struct group *)) : l->at;
    if (grown == NULL) return false;
    l->at = grown;
    if (count > l->room) l->room = count;
    return true;
}

void group_line_put(struct group_line *l, struct group *g)
{
    if (l->count == l->room) { /* the room of those taken */
        l->count -= l->next;
        memmove(l->at, l->at + l->next, l->count * sizeof(struct group *));
        l->next = 0;
    }
    l->at[l->count++] = g;
}

bool turn_reserve(struct worker *w, uint32_t groups)
{
    return line_reserve(&w->dirty, groups) && line_reserve(&w->settling, groups) && line_reserve(&w->active, groups);
}

static void line_leave(struct group_line *l, const struct group *g)
{
    uint32_t i = l->next;
    while (i < l->count && l->at[i] != g) i++;
    if (i == l->count) return;
    l->count--;
    for (; i < l->count; i++) l->at[i] = l->at[i + 1];
}

void turn_forget(struct worker *w, const struct group *g)
{
    line_leave(&w->dirty, g);
    line_leave(&w->settling, g);
}
