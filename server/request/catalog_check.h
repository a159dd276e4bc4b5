#ifndef SERVER_CATALOG_CHECK_H
#define SERVER_CATALOG_CHECK_H
#include "server/core/node.h"

/* A node's list of keyspaces may be stale, so a keyspace that is not in it may still exist. Before the node says that
 * one does not, it compares its list with a linearizable read of partition 0. A worker has one such read open at most. */
struct catalog_check {
    bool is_open, has_passed;
    bool is_awaited;    /* by a parked request */
    uint64_t opened_ns; /* of the open read, or the last */
    uint64_t passed_ns; /* the list holds every keyspace that existed then and was not dropped since */
};

/* How far a request has come with that comparison. It only advances. */
enum catalog_progress : uint8_t { CATALOG_UNCHECKED, CATALOG_AWAITED, CATALOG_CHECKED };

enum { CATALOG_POLL_MS = 20, CATALOG_WAIT_MS = 2000 };
enum catalog_verdict {
    CATALOG_CURRENT, /* a keyspace that is not in the list does not exist */
    CATALOG_PENDING, /* look for the keyspace again in CATALOG_POLL_MS, then ask again */
    CATALOG_IN_DOUBT /* CATALOG_WAIT_MS have passed: refuse with KV_LOADING and CATALOG_DOUBT */
};
#define CATALOG_DOUBT "this node does not know the keyspace, and could not get the current list from partition 0"

/* For a request that first missed its keyspace at `since_ns`. */
enum catalog_verdict catalog_check(struct worker *w, uint64_t since_ns);
/* The same for the request that is being routed. True: CATALOG_CURRENT. False: it is parked, or has been refused. */
bool catalog_await(struct request *r);
#endif
