#ifndef SERVER_CLUSTER_TRANSPORT_H
#define SERVER_CLUSTER_TRANSPORT_H
#include <stdint.h>

struct config;
struct worker;

/* How a Redis or HTTP client connects. Nodes differ in what they accept while TLS is being turned on, so each sends its
 * set in its heartbeats, with bit N for transport N. */
enum transport : uint8_t {
    TRANSPORT_PLAIN,
    TRANSPORT_TLS,        /* The client has shown no certificate. */
    TRANSPORT_MUTUAL_TLS, /* The client has shown a certificate. */
    TRANSPORT_COUNT
};

uint32_t transport_set_of(const struct config *c);
/* Returns the set of a node. It is 0 for a node that is not heard. */
uint32_t transport_set_at(const struct worker *w, uint32_t node);
/* Returns false only if the node is known to refuse that transport. */
bool transport_is_accepted(const struct worker *w, uint32_t node, enum transport transport);
#endif
