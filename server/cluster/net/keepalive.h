#ifndef SERVER_NET_KEEPALIVE_H
#define SERVER_NET_KEEPALIVE_H
#include "server/core/options.h"

/* Tells a busy node from a dead one. An event loop that runs a long command, or waits for a page of the disk, sends no
 * heartbeats. The keepalive runs on a thread and connections of its own, watches the loop tick, and reports to the
 * other nodes for how long it has not. They leave that time out of their timeouts, up to raft.busy_max.
 *
 * Only liveness rests on it: leases run out by the clock as ever. It is silent while the loop ticks.
 *
 * Its thread also outlives the worker's crash for a moment, and tells the other nodes which request was running. */
struct keepalive;

struct keepalive_options { /* all outlive it */
    const struct config *config;
    const struct channel_identity *identity;
    struct env *env;              /* of its thread; it takes `owner` and `on_wake` */
    void (*ended)(void *context); /* on that thread, after keepalive_end(); may be NULL */
    void *context;
};
struct keepalive *keepalive_create(const struct keepalive_options *o); /* NULL: out of memory */
void keepalive_end(struct keepalive *k);                               /* from any thread */
void keepalive_destroy(struct keepalive *k);                           /* once its env runs no callbacks any more */

void keepalive_note_tick(struct keepalive *k, uint64_t now_ns); /* from the worker's thread */

struct keepalive_peer {
    uint32_t node;
    uint32_t link; /* changes when the node's link is dialled anew; so is this connection then */
    struct env_addr address;
    uint8_t key[CHANNEL_KEY_BYTES];
};
/* From the worker: replaces the nodes to report to, and the handshake's payload. False: try again later. */
bool keepalive_set_peers(struct keepalive *k, struct kv_slice hello, const struct keepalive_peer *peers,
                         uint32_t count);

/* A culprit is the hash of a request that has crashed a node. Every node refuses it for KEEPALIVE_CULPRIT_MS, which
 * outlasts the resends of a failover. All three are safe on any thread, and in a signal handler. */
enum { KEEPALIVE_CULPRIT_MS = 60000 };
void keepalive_report_culprit(struct keepalive *k, uint64_t culprit); /* waits until it is sent, or for a second */
void keepalive_note_culprit(struct keepalive *k, uint64_t culprit, uint64_t now_ns);
bool keepalive_has_culprit(const struct keepalive *k, const uint64_t *culprit, uint64_t now_ns); /* NULL: any */

/* The body of a KV_FRAME_BUSY: milliseconds as 32 bits, little-endian. False: it is malformed. */
bool keepalive_decode(struct kv_slice body, uint64_t *busy_ns);
#endif
