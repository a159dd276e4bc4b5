#ifndef SERVER_REQUEST_PATH_H
#define SERVER_REQUEST_PATH_H
#include "client/base/op.h"

/* The three ways in which a request runs. The choice is made anew each time it is routed, since partitions split and
 * merge. */
enum path {
    PATH_PARTITION,  /* at one partition's Raft group, or as independent requests to several (fan.c) */
    PATH_QUORUM,     /* at the replicas of an AP keyspace; ap/ refuses it in any other keyspace */
    PATH_TRANSACTION /* atomically by a plan of txn/: as one log entry if it can, else by two-phase commit */
};

enum { PATH_ATOMIC_KEYS_MAX = 1024 }; /* a larger MGET, EXISTS or DEL is a bulk operation, and runs key by key */

/* All that the choice depends on. */
struct path_facts {
    enum kv_op op;
    const struct kv_slice *args; /* as many as the operation's arity allows */
    uint32_t arg_count;
    bool is_system;        /* it concerns partition 0 */
    bool is_ap;            /* its keyspace is an AP keyspace */
    bool names_quorum;     /* it gives R or W */
    bool is_anywhere;      /* a read that any replica may serve */
    bool spans_partitions; /* its keys lie in several known partitions */
    bool is_pipelined;     /* kv_request */
};

enum path path_choose(const struct path_facts *f);

struct worker;
struct kv_request;
struct kv_key_rule;
/* Then no key needs to be located. Only `default` is looked at. */
bool request_has_one_partition(const struct worker *w, const struct kv_key_rule *rule);
/* False also if a key is invalid or has no known partition: request_locate() deals with that. */
bool request_spans_partitions(const struct worker *w, const struct kv_request *body, const struct kv_key_rule *rule);
#endif
