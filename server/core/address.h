#ifndef SERVER_CORE_ADDRESS_H
#define SERVER_CORE_ADDRESS_H
#include "server/core/members.h"

/* Where a node listens, and the address that it gives to other nodes and to clients. */

/* With native.advertise, the hosts that are not configured listen on all interfaces, and Redis clients must then
 * authenticate. Call it once all keys are set. */
void address_defaults(struct config *c);
/* Finds native.advertise for a member that has no address configured: the name that it had, else its own address on
 * the route to cluster.join, else the address that it had. `stored` is its entry in the data directory, or NULL.
 * Blocking. False: cluster.join cannot be resolved or reached, and `why` says so. */
bool address_discover(struct config *c, const struct nodes_entry *stored, char *why, size_t why_size);
/* Sets resp.advertise to resp.host if it is empty and the Redis ports listen on a second network. Blocking. */
void address_discover_clients(struct config *c);

/* native.advertise, else the node's entry of cluster.nodes, else native.host. */
struct env_addr address_advertised(const struct config *c);
/* False: Redis listens on loopback although the node is advertised beyond it, and no proxy is announced. */
bool address_reaches_redis(const struct config *c);
struct env_addr address_dialled_from(const struct config *c); /* an empty host: any */
/* Whether the configuration gives this node another address than the list of nodes has. */
bool address_has_moved(const struct worker *w, struct env_addr *now);
#endif
