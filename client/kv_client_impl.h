#ifndef KV_KV_CLIENT_IMPL_H
#define KV_KV_CLIENT_IMPL_H
#include "client/kv_client.h"

/* What the files of the asynchronous client share. Not installed. No name here begins with kv_, which libkv exports. */

struct call_list {
    struct kv_call *head, *tail;
};

struct kv_client {
    struct kv_client_options options;
    struct env *env;
    struct router *router;
    struct pool *pool;
    uint8_t id[KV_CLIENT_BYTES];
    uint64_t sequence;
    struct call_list lists[KV_CALL_READY + 1];
    struct env_task task;
    bool task_posted, is_closing, pool_gone;
    struct pool_call map_call;
    uint32_t map_node; /* that gave the last map */
    uint64_t wall_ms, wall_ns; /* the cluster's time as a map last told it, or 0; our monotonic time then */
    struct env_addr map_from;
    bool map_open, map_may_be_far;
    struct kv_call listing; /* KSSHOW or KSLIST, for the calls whose keyspace is in no map */
    struct kv_slice listed_name;
    struct kv_arena arena;
    void (*closed)(void *context);
    void *closed_context;
};

/* kv_client.c: the lists of open calls. */
void call_enter(struct kv_call *call, enum kv_call_state state); /* at the tail; leaves its former list */
void call_leave(struct kv_call *call);
void client_post(struct kv_client *c); /* the READY calls are stepped in the loop's next turn */

/* call.c: the attempts of a call. Whatever ends a call runs its done(), after which the call must not be touched. */
void call_step(struct kv_call *call); /* sends it, makes it wait, or ends it */
void call_give_up(struct kv_call *call, enum kv_err err);
void call_unrouted(struct kv_call *call, const struct route *route);       /* ends it, as the router gave up */
void call_unheard(struct kv_call *call, enum kv_err err, const char *why); /* notes an attempt that reached no node */
/* Tells the node's circuit breaker. `reply` is read only if `err` is KV_OK. */
void call_record_outcome(struct kv_client *c, const struct env_addr *node, enum kv_err err,
                         const struct kv_reply *reply);

static inline bool is_unreached(enum kv_err err)
{
    return err == KV_CLOSED || err == KV_UNAVAILABLE;
}

/* call_key.c: the keyspace and the encoded key of a call. */
/* Sets call->key, or call->unresolved if the keyspace is not known yet. KV_BAD_ARGUMENT, KV_TOO_BIG; KV_NOT_FOUND if
 * the key's label is in no group. */
enum kv_err call_key(struct kv_client *c, struct kv_call *call);
void call_key_explain(struct kv_call *call, enum kv_err err); /* puts an error of call_key() into result.text */
/* Sets what depends on the keyspace's mode. False: the call is not allowed there, and result.text says why. */
bool call_set_mode(struct kv_call *call);
/* Encodes the key once the keyspace is known. False: the call now waits, or has ended. */
bool call_resolve(struct kv_call *call);

/* call_map.c: makes the call wait for a fresh map, which `from` is asked for unless a request is open. */
void call_want_map(struct kv_call *call, const struct route *from);
/* Makes the call wait until partition 0 has said whether its keyspace exists, and ends it if not. */
void call_want_listing(struct kv_call *call);
/* The error that a failed connection counts as. A node that refuses the client counts as unreachable while others are
 * left to try, unless the call needs that node. One with another key than the map says may have been replaced, so the
 * map is fetched again too. */
enum kv_err call_connection_error(struct kv_client *c, const struct env_addr *node, bool needs_node, enum kv_err err,
                                  const char *why);
#endif
