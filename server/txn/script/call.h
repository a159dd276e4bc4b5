#ifndef SERVER_SCRIPT_CALL_H
#define SERVER_SCRIPT_CALL_H
#include "server/txn/script/script_impl.h"

/* A SCRIPT or FUNCTION under way. It is answered with `value` when all that it has opened has been released. */
struct script_call;
typedef void script_subcommand(struct script_call *c, const struct kv_slice *a, uint32_t n);

struct script_change { /* of the libraries */
    enum { SCRIPT_APPEND, SCRIPT_REPLACE, SCRIPT_FLUSH } policy;
    struct libraries added;
    const struct kv_slice *deleted; /* an argument of the request; NULL: none */
    script_subcommand *go_on;       /* once the libraries are fetched */
};

struct script_call {
    struct worker_job job;
    struct script_errand errand;
    struct request *request; /* NULL: answered */
    uint32_t open;
    bool may_change; /* it has sent a write to the catalog */
    struct kv_buf value;
    struct script_change change;
};

void script_call_release(struct script_call *c);
void script_call_fail(struct script_call *c, const struct kv_reply *failure); /* answers at once */
/* Sends SCRIPTRELAY to the nodes that are connected, and waits a short time for them. */
void script_call_relay(struct script_call *c, const struct kv_slice *args, uint32_t count);
#define SCRIPT_RELAY_FUNCTIONS "FUNCTIONS" /* version: the libraries have changed */

script_subcommand function_command_run;
#endif
