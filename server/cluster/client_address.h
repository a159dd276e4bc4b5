#ifndef SERVER_CLUSTER_CLIENT_ADDRESS_H
#define SERVER_CLUSTER_CLIENT_ADDRESS_H
#include "server/core/members.h"

/* Where Redis clients reach a node: what Sentinel, MOVED and CLUSTER name. It differs from the node's entry in the list
 * of nodes if resp.host is on a second network, or if the resp.advertise settings are given.
 *
 * Each node sends its own in every heartbeat, so a change takes effect with the restart and needs no quorum. The list
 * of nodes stands in for a node that has not been heard from. */
struct client_address {
    const char *host; /* as the field of a nodes_entry; valid until the next turn */
    uint16_t resp, cluster, sentinel, replica; /* 0: the node has no such port */
};

struct client_address client_address_of(const struct worker *w, const struct nodes_entry *n);
/* The ports that this node announces if it listens on all of them. The host is resp.advertise, and may be empty. */
struct client_address client_address_configured(const struct config *c);
#endif
