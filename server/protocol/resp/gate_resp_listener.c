#include "server/protocol/resp/gate_resp_listener.h"

#include <stdlib.h>

#include "server/core/feature.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/gate_resp_pubsub.h"

static void wake(struct changes_waiter *waiter)
{
    struct resp_listener *l = container_of(waiter, struct resp_listener, waiter);
    if (l->setting.is_pending) resp_notify_finish(l);
    host_touch(l->gate);
}

struct resp_listener *resp_listener_of(struct gate *g, struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    if (c->listener != NULL) return c->listener;
    c->listener = malloc(sizeof *c->listener);
    if (c->listener == NULL) {
        resp_put_error(out, "BUSY out of memory");
        return NULL;
    }
    *c->listener = (struct resp_listener){.gate = g, .waiter.wake = wake};
    subscriber_init(&c->listener->monitor, g->services->node);
    return c->listener;
}

void resp_listener_reset(struct resp_conn *c)
{
    struct resp_listener *l = c->listener;
    if (l == NULL) return;
    kv_list_remove(&l->waiter.link);
    resp_tracking_end(l);
    subscriber_free(&l->monitor);
    free(l);
    c->listener = NULL;
}

size_t resp_listener_bytes(const struct resp_listener *l)
{
    return sizeof *l + (l->tracking == NULL ? 0 : resp_tracking_bytes(l->tracking));
}

bool resp_listener_holds(struct gate *g)
{
    const struct resp_listener *l = resp_conn(g)->listener;
    return l->setting.is_pending || kv_list_is_linked(&l->waiter.link) ||
           (l->tracking != NULL && resp_tracking_holds(g));
}

bool resp_listener_is_ready(struct resp_listener *l, enum change_interest interest)
{
    struct worker *w = l->gate->services->node;
    if (changes_prepare(w, interest) || resp_conn(l->gate)->in_exec) return true;
    changes_wait(w, &l->waiter);
    return false;
}

bool resp_listener_has_cluster(struct gate *g, struct kv_buf *out)
{
    const struct worker *w = resp_worker(g);
    if (w != NULL && feature_is_known(w)) return true;
    resp_put_error(out, "LOADING this node has not heard from its cluster yet");
    return false;
}

bool resp_listener_has_room(struct resp_listener *l)
{
    struct gate *g = l->gate;
    if (l->is_dropped || g->closing) return false;
    l->is_dropped = resp_pubsub_drop_if_slow(g);
    return !l->is_dropped;
}
