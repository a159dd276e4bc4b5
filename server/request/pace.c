#include "server/request/pace.h"

#include "server/request/request_impl.h"

static uint64_t service_ns(const struct worker *w)
{
    return KV_SECONDS(1) / w->config->service_rate;
}

/* What nodes ask among themselves, and what is asked of nodes, is not an operation of users. */
static bool is_users(const struct request *r)
{
    bool is_data = !kv_op_is_maintenance(r->body.op) && !kv_op_is_directory(r->body.op) && r->body.keyspace != KV_KEYSPACE_SYSTEM;
    return !r->internal && is_data && kv_op_route(r->body.op) != KV_CMD_ROUTE_AWAIT;
}

bool pace_admit(struct request *r)
{
    struct worker *w = r->w;
    struct pace *p = &w->routing->pace;
    if (w->config->service_rate == 0 || r->is_admitted || !is_users(r)) return true;
    uint64_t wait_ns = service_ns(w) * p->admitted;
    if (worker_event_now_ns(w) + wait_ns > r->deadline_ns) {
        w->routing->refused++;
        request_fail(r, KV_BUSY, "limit.service_rate: its turn would come after its deadline");
        return false;
    }
    r->is_admitted = true;
    p->admitted++;
    return true;
}

void pace_excuse(struct request *r)
{
    r->w->routing->pace.admitted--;
    r->is_admitted = false;
}

static void give_head(struct pace *p)
{
    struct request *r = p->head;
    p->head = r->queue_next;
    if (p->head == NULL) p->tail = NULL;
    request_release_reply(r);
}

static void timer_set(struct worker *w, uint64_t now_ns)
{
    struct pace *p = &w->routing->pace;
    w->env->ops->timer_start(w->env, &p->timer, p->next_ns > now_ns ? p->next_ns - now_ns : 0);
}

/* A timer that came late gives all that is due since: the rate holds however coarse the clock of the loop is. */
static void due(struct env_timer *t)
{
    struct worker *w = container_of(t, struct routing, pace.timer)->w;
    struct pace *p = &w->routing->pace;
    worker_clock_forget(w);
    uint64_t now_ns = env_now_ns(w->env);
    while (p->head != NULL && p->next_ns <= now_ns) {
        p->next_ns += service_ns(w);
        give_head(p);
    }
    if (p->head != NULL) timer_set(w, now_ns);
    worker_turn(w);
}

void pace_init(struct worker *w)
{
    w->routing->pace.timer.fire = due;
}

bool pace_hold(struct request *r, const struct kv_reply *reply)
{
    struct worker *w = r->w;
    struct pace *p = &w->routing->pace;
    if (w->stopping || !request_hold_reply(r, reply)) return false;
    if (p->tail != NULL) {
        p->tail->queue_next = r;
    } else {
        uint64_t now_ns = env_now_ns(w->env);
        p->head = r;
        if (p->next_ns < now_ns + service_ns(w)) p->next_ns = now_ns + service_ns(w);
        timer_set(w, now_ns);
    }
    p->tail = r;
    return true;
}

void pace_close(struct worker *w)
{
    struct pace *p = &w->routing->pace;
    if (p->timer.heap_index != 0) w->env->ops->timer_stop(w->env, &p->timer);
    p->head = p->tail = NULL;
}

void pace_drain(struct worker *w)
{
    while (w->routing->pace.head != NULL) give_head(&w->routing->pace);
    pace_close(w);
}
