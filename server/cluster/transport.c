#include "server/cluster/transport.h"

#include "server/cluster/net/peer_codec.h"

uint32_t transport_set_of(const struct config *c)
{
    if (c->tls_cert[0] == '\0') return 1U << TRANSPORT_PLAIN;
    uint32_t set = 1U << TRANSPORT_MUTUAL_TLS;
    if (c->tls_client_ca[0] == '\0' || c->tls_client_optional) set |= 1U << TRANSPORT_TLS;
    if (c->tls_allow_plain) set |= 1U << TRANSPORT_PLAIN;
    return set;
}

uint32_t transport_set_at(const struct worker *w, uint32_t node)
{
    if (node == w->node_id) return transport_set_of(w->config);
    const struct peer_beat *beat = peer_latest_beat(w->peers, node);
    return beat == nullptr ? 0 : beat->transports;
}

bool transport_is_accepted(const struct worker *w, uint32_t node, enum transport transport)
{
    uint32_t set = transport_set_at(w, node);
    return set == 0 || (set >> transport & 1) != 0;
}
