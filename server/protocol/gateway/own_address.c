#include "server/protocol/gateway/own_address.h"

#include "client/base/host.h"
#include "server/protocol/gateway/host_impl.h"
#include "server/request/request.h"

const char *own_address_for(struct gate *g, const char *host)
{
    static thread_local struct env_addr local;
    if (kv_host_kind(kv_str(host)) != KV_HOST_WILDCARD) return kv_host_name(host);
    const struct conn *c = container_of(g, struct conn, gate);
    const struct worker *w = host_worker(g);
    return w->o.local_address != NULL && w->o.local_address(&c->socket, &local) ? local.host : host;
}

const char *own_address_for_request(const struct request *r, const char *host)
{
    bool has_connection = r->body.roams && r->owner != NULL && r->w->o.local_address != NULL;
    return has_connection ? own_address_for(&((struct conn *)r->owner)->gate, host) : host;
}
