#include "server/keys/feed/wakeups.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/list.h"
#include "server/request/request.h"

enum { LOOK_MS = 20, GRACE_MS = 30, ANSWER_MS = 200 /* before the request's deadline */ };

struct topic {
    uint64_t name;
    struct kv_list waiters;
    uint32_t passed_count; /* of those that are passed over */
};

struct waiter {
    struct kv_list in_topic, in_state;
    struct topic *topic; /* NULL: woken */
    struct request *request;
    uint32_t partition, range_epoch;
    uint32_t turn;
    bool is_passed_over;
    uint64_t until_ns;
};

struct wakeups { /* worker.wakeups; made when the first request waits */
    struct kv_map topics;
    struct kv_list waiting, woken;
    uint32_t key_topics;
    uint64_t look_ns;
};

static bool is_of_key(uint64_t topic)
{
    return topic > UINT32_MAX;
}

uint64_t wakeups_topic_of_key(struct kv_slice encoded)
{
    return kv_hash64(encoded, 0) | UINT64_C(1) << 63;
}

static void leave_topic(struct wakeups *all, struct waiter *waiter)
{
    struct topic *topic = waiter->topic;
    kv_list_remove(&waiter->in_topic);
    waiter->topic = NULL;
    if (topic != NULL) topic->passed_count -= waiter->is_passed_over;
    if (topic == NULL || !kv_list_is_empty(&topic->waiters)) return;
    all->key_topics -= is_of_key(topic->name);
    free(kv_map_remove(&all->topics, topic->name));
}

static void waiter_free(struct wakeups *all, struct waiter *waiter)
{
    leave_topic(all, waiter);
    kv_list_remove(&waiter->in_state);
    free(waiter);
}

static void abandon(struct request *r, void *holder)
{
    waiter_free(r->w->wakeups, holder);
}

static struct topic *topic_make(struct worker *w, uint64_t name)
{
    if (w->wakeups == NULL) {
        w->wakeups = calloc(1, sizeof *w->wakeups);
        if (w->wakeups == NULL) return NULL;
        kv_list_init(&w->wakeups->waiting);
        kv_list_init(&w->wakeups->woken);
    }
    struct topic *topic = kv_map_get(&w->wakeups->topics, name);
    if (topic != NULL) return topic;
    topic = malloc(sizeof *topic);
    if (topic == NULL || !kv_map_put(&w->wakeups->topics, name, topic)) {
        free(topic);
        return NULL;
    }
    *topic = (struct topic){.name = name};
    kv_list_init(&topic->waiters);
    w->wakeups->key_topics += is_of_key(name);
    return topic;
}

bool wakeups_has_time(const struct request *r)
{
    return worker_event_now_ns(r->w) + KV_MS(ANSWER_MS) < r->deadline_ns;
}

bool wakeups_may_wait(const struct request *r)
{
    return r->tries == 0 && !r->w->stopping && wakeups_has_time(r);
}

void wakeups_forbid(struct request *r)
{
    uint64_t timeout_ns = KV_MS(ANSWER_MS - 1); /* forwarding rounds up */
    if (r->deadline_ns > worker_event_now_ns(r->w) + timeout_ns) request_set_timeout(r, timeout_ns);
}

void wakeups_wait(struct group *g, struct request *r, uint64_t topic, uint32_t turn, uint32_t wait_ms)
{
    assert(wakeups_may_wait(r));
    if (!request_own(r)) return;
    struct waiter *waiter = calloc(1, sizeof *waiter);
    if (waiter != NULL) waiter->topic = topic_make(g->w, topic);
    if (waiter == NULL || waiter->topic == NULL) {
        free(waiter);
        request_fail(r, KV_BUSY, "out of memory");
        return;
    }
    waiter->request = r;
    waiter->turn = turn;
    waiter->partition = g->id;
    waiter->range_epoch = g->descriptor.range_epoch;
    waiter->until_ns = worker_event_now_ns(g->w) + KV_MS(wait_ms);
    if (waiter->until_ns > r->deadline_ns - KV_MS(ANSWER_MS)) waiter->until_ns = r->deadline_ns - KV_MS(ANSWER_MS);
    kv_list_append(&waiter->topic->waiters, &waiter->in_topic);
    kv_list_append(&g->w->wakeups->waiting, &waiter->in_state);
    r->tries++;
    r->partition = g->id;
    request_suspend(r, waiter, abandon);
}

static void wake(struct worker *w, struct waiter *waiter)
{
    leave_topic(w->wakeups, waiter);
    kv_list_append(&w->wakeups->woken, &waiter->in_state);
    worker_turn(w);
}

static void pass_over(struct worker *w, struct waiter *waiter)
{
    uint64_t until_ns = worker_event_now_ns(w) + KV_MS(GRACE_MS);
    waiter->topic->passed_count += !waiter->is_passed_over;
    waiter->is_passed_over = true;
    if (until_ns < waiter->until_ns) waiter->until_ns = until_ns;
}

void wakeups_wake(struct worker *w, uint64_t topic)
{
    struct topic *t = w->wakeups == NULL ? NULL : kv_map_get(&w->wakeups->topics, topic);
    if (t == NULL) return;
    uint32_t served[64] = {0}; /* by hash; a collision only wakes one more */
    struct kv_list woken;
    kv_list_init(&woken);
    kv_list_each(at, &t->waiters)
    {
        struct waiter *waiter = container_of(at, struct waiter, in_topic);
        uint32_t *last = &served[waiter->turn / 2 % (sizeof served / sizeof served[0])];
        if (waiter->turn != 0) waiter->request->tries = 0; /* the change may be undone before it looks */
        if (waiter->turn != 0 && *last == waiter->turn) pass_over(w, waiter);
        else kv_list_append(&woken, &waiter->in_state);
        if (waiter->turn != 0) *last = waiter->turn;
    }
    kv_list_each(at, &woken) wake(w, container_of(at, struct waiter, in_state)); /* the last may free the topic */
}

void wakeups_pass(struct worker *w, uint64_t topic, uint32_t turn)
{
    struct topic *t = w->wakeups == NULL ? NULL : kv_map_get(&w->wakeups->topics, topic);
    if (t == NULL || t->passed_count == 0) return;
    kv_list_each(at, &t->waiters)
    {
        struct waiter *waiter = container_of(at, struct waiter, in_topic);
        if (waiter->turn != turn || !waiter->is_passed_over) continue;
        wake(w, waiter);
        return;
    }
}

bool wakeups_have_keys(const struct worker *w)
{
    return w->wakeups != NULL && w->wakeups->key_topics > 0;
}

void wakeups_run(struct worker *w)
{
    if (w->wakeups == NULL) return;
    for (struct kv_list *at; (at = kv_list_pop(&w->wakeups->woken)) != NULL;) {
        struct waiter *waiter = container_of(at, struct waiter, in_state);
        struct request *r = waiter->request;
        request_resume(r, waiter);
        free(waiter);
        request_reroute(r);
    }
}

bool wakeups_have_work(const struct worker *w)
{
    return w->wakeups != NULL && !kv_list_is_empty(&w->wakeups->woken);
}

void wakeups_tick(struct worker *w, uint64_t now_ns)
{
    if (w->wakeups == NULL || now_ns < w->wakeups->look_ns) return;
    w->wakeups->look_ns = now_ns + KV_MS(LOOK_MS);
    kv_list_each(at, &w->wakeups->waiting)
    {
        struct waiter *waiter = container_of(at, struct waiter, in_state);
        const struct group *g = worker_group(w, waiter->partition);
        bool has_moved = g == NULL || !group_leads(g) || g->descriptor.range_epoch != waiter->range_epoch;
        if (has_moved || w->stopping || waiter->until_ns <= now_ns) wake(w, waiter);
    }
}

void wakeups_free(struct worker *w)
{
    struct wakeups *all = w->wakeups;
    if (all == NULL) return;
    kv_list_each(at, &all->waiting) waiter_free(all, container_of(at, struct waiter, in_state));
    kv_list_each(at, &all->woken) waiter_free(all, container_of(at, struct waiter, in_state));
    kv_map_free(&all->topics);
    free(all);
    w->wakeups = NULL;
}
