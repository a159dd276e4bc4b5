#include "server/cluster/client_address.h"

#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"

/* A port without a setting of its own keeps its distance from the Redis port. */
static uint16_t announced_port(const struct config *c, uint64_t listening, uint64_t given)
{
    if (listening == 0) return 0;
    if (given != 0) return (uint16_t)given;
    uint64_t shifted = c->resp_advertise_port == 0 ? listening : listening + c->resp_advertise_port - c->resp_port;
    return shifted <= UINT16_MAX ? (uint16_t)shifted : 0;
}

struct client_address client_address_configured(const struct config *c)
{
    return (struct client_address){
        .host = c->resp_advertise,
        .resp = announced_port(c, c->resp_port, c->resp_advertise_port),
        .cluster = announced_port(c, c->resp_cluster_port, c->resp_advertise_cluster_port),
        .sentinel = announced_port(c, c->resp_sentinel_port, c->resp_advertise_sentinel_port),
        .replica = announced_port(c, c->resp_replica_port, c->resp_advertise_replica_port),
    };
}

static struct client_address announced_by(const struct worker *w, uint32_t node)
{
    if (node == w->node_id) {
        struct client_address own = client_address_configured(w->config);
        bool is_unadvertised = nodes_are_one(w) && w->config->native_advertise[0] == '\0';
        if (own.host[0] == '\0' && is_unadvertised) own.host = w->config->resp_host;
        return own;
    }
    const struct peer_clients *told = peer_clients(w->peers, node);
    if (told == nullptr) return (struct client_address){.host = ""};
    return (struct client_address){told->host, told->resp, told->cluster, told->sentinel, told->replica};
}

struct client_address client_address_of(const struct worker *w, const struct nodes_entry *n)
{
    struct client_address a = announced_by(w, n->id);
    const struct nodes_entry *listed = peers_locate(w->peers, n);
    if (a.host[0] == '\0') a.host = listed->host;
    /* The list decides whether a node has these ports, because all nodes must agree on that. */
    if (a.resp == 0 || listed->resp == 0) a.resp = listed->resp;
    if (a.cluster == 0 || listed->resp_cluster == 0) a.cluster = listed->resp_cluster;
    return a;
}
