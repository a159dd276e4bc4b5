#ifndef SERVER_GATEWAY_SENTINEL_IMPL_H
#define SERVER_GATEWAY_SENTINEL_IMPL_H
#include "server/cluster/client_address.h"
#include "server/protocol/sentinel/sentinel.h"

enum { SENTINEL_SUBSCRIPTIONS_MAX = 64, SENTINEL_ID_BYTES = 41 };

struct sentinel { /* worker.sentinel */
    struct sentinel_master master;
    bool is_listening, is_replica_listening;
    bool awaits_other_nodes; /* before it opens the default replica port */
    bool was_master;         /* At the last tick, the cluster was a primary. */
    uint64_t asked_ns;       /* of the latest command; 0: there was none */
    uint32_t subscriber_count;
    uint32_t announced[TRANSPORT_COUNT];           /* the master, as subscribers know it */
    uint32_t serving[KV_NODES_MAX], serving_count; /* likewise the nodes that can serve */
    uint64_t stopping_ns;                          /* since when one of those is stopping; 0: none is */
    struct address_check address_check;
    struct sentinel_names names;
};

/* sentinel.c */
/* As client_address_of(), without the ports that this node could not open. */
struct client_address sentinel_address(const struct worker *w, const struct nodes_entry *n);
const char *sentinel_host(struct gate *g, const struct nodes_entry *n); /* as own_address_for() */
void sentinel_id(const struct nodes_entry *n, char id[SENTINEL_ID_BYTES]);
void sentinel_put_port(struct kv_buf *out, uint16_t port); /* as a bulk string */
bool sentinel_is_recent(const struct worker *w, uint64_t asked_ns); /* within SENTINEL_REFUSED_S */

/* replicas.c */
struct sentinel_replicas {
    uint32_t count;
    const struct nodes_entry *at[KV_NODES_MAX];
};
/* The nodes other than `master` that can serve that transport, and have a replica port. */
void sentinel_replicas(const struct worker *w, uint32_t master, enum transport transport,
                       struct sentinel_replicas *out);

/* events.c */
void sentinel_subscribe(struct gate *g, bool is_pattern, const struct kv_slice *names, uint32_t count,
                        struct kv_buf *out);
void sentinel_unsubscribe(struct gate *g, bool is_pattern, const struct kv_slice *names, uint32_t count,
                          struct kv_buf *out);
void sentinel_deliver(struct gate *g, const char *channel, struct kv_slice payload); /* if it subscribes to that */
#endif
