#ifndef SERVER_HOST_H
#define SERVER_HOST_H
#include "server/core/node.h"
#include "server/protocol/gateway/gate.h"

/* The connections of all front doors: accepts, feeds the gates, sends their output at the
 * end of the turn, and enforces limits on connections, open requests and unread output. */
struct host;
struct request;
/* What the host needs from higher folders. node/wiring.c fills in every member. */
struct host_events {
    void (*info)(void *node, struct access_caller *caller, uint32_t keyspace, enum gate_port port, const char *section,
                 struct kv_buf *out); /* INFO */
    void (*memory_stats)(void *node, struct kv_buf *out);
    void (*info_reset)(void *node, struct traffic *t);
    void (*took)(struct worker *w, size_t bytes); /* input was consumed; may end the turn and close the connection */
};
enum kv_err host_create(struct worker *w, struct host **out);
enum kv_err host_listen(struct host *h, char *why, size_t why_size);
/* Listens for one more protocol, besides native and Redis. A port that `is_optional` was not asked for, and is refused
 * if another node on this address may want it. */
enum kv_err host_add_front(struct host *h, const struct gate_ops *ops, const char *host, uint64_t port,
                           bool is_optional, char *why, size_t why_size);
/* Every open connection of gates with this name; `each` returns false to stop. */
void host_each(struct host *h, const char *gate_name, bool (*each)(void *context, struct gate *g), void *context);
void host_flush(struct host *h);                 /* end of turn */
void host_tick(struct host *h, uint64_t now_ns); /* slow readers, strangers */
void host_stop(struct host *h);                  /* no new connections; drain notice; closes when answered */
bool host_is_empty(const struct host *h);
void host_close_all(struct host *h);
void host_drop(struct gate *g); /* closes it now, whatever it still has to say */
void host_destroy(struct host *h);
void host_touch(struct gate *g);    /* its `out` has bytes or it wants to close */
/* Fetches what a request's answer looks at of the connection that waits for it. Others than connections who wait are told all the same. */
void host_prefetch(const struct request *r);
bool host_answered(struct gate *g); /* one pending request less; false: whoever asked is gone, and the gate's state */
struct worker *host_worker(struct gate *g);
void host_recheck_clients(struct host *h); /* closes connections whose keys or users are not what they were */
struct plain_clients;
void host_plain_clients(const struct host *h, struct plain_clients *out); /* with those that are connected now */
uint32_t host_connections(const struct host *h);
/* For checkers, between events: limit.client_memory knows all that clients hold, and nothing of links to nodes. */
bool host_is_charged(const struct host *h);
const struct traffic *host_traffic(const struct host *h);
/* What INFO tells: since the start, but for `waiting`, the connections with a request unanswered now. */
struct host_stats {
    uint64_t connections, commands;
    uint64_t rejected;                  /* connections, for limit.connections */
    uint64_t input_bytes, output_bytes; /* of clients */
    uint64_t commands_per_second;       /* over about the last second */
    uint64_t checkpoint_ms;             /* as LASTSAVE */
    uint32_t waiting;
};
struct host_stats host_stats(const struct host *h);
/* A native handshake has shown who `g` is. False: a client beyond limit.connections, which nodes do not count towards. */
bool host_admit(struct gate *g);
bool host_is_surplus(struct gate *g);    /* it came beyond limit.connections, and has not been admitted since */
bool host_is_full(const struct host *h); /* at limit.connections, and more have come lately */
/* Its gate produces output only as it is taken, so a slow peer costs nothing and gets more patience. */
void host_stream(struct gate *g);
/* Appends bytes to its output that other connections get too. *copy is NULL for the first of them, and is valid until
 * the end of the event. The gate must append more to `out` afterwards. */
struct host_shared;
void host_put_shared(struct gate *g, struct kv_slice bytes, struct host_shared **copy);
size_t host_queued_bytes(struct gate *g); /* its `out`, and the shared bytes that belong in it */
/* True: the peer's machine has acknowledged all output, which it does not do for a closed socket. The next request then
 * runs even if the input has ended. */
bool host_confirm_listener(struct gate *g);
/* Escaping can make one reply larger than limit.output. A gate announces it, and the largest does not count. */
void host_excuse_reply(struct gate *g, size_t bytes);
uint64_t host_stalled_ns(struct gate *g); /* how long output has waited without a sign that the peer reads */
/* Whether the address can be listened on; port 0 is fine. Before the loop runs. */
enum kv_err host_probe(struct env *env, const char *host, uint64_t port, char *why, size_t why_size);
#endif
