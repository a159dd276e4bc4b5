#ifndef KVCTL_NODE_CALL_H
#define KVCTL_NODE_CALL_H
#include "tools/kvctl/nodes.h"

/* A call of KVBACKUP, KVCOMPACT or KVQUARANTINE, whose first argument is always "0". Several may be open at once. */
enum { NODE_CALL_ARGS_MAX = 6 };
struct node_call {
    uint32_t node;
    bool is_open;
    struct kv_result result; /* without its value */
    struct kv_buf value;     /* of the last reply; free it at the end */
    /* private */
    struct kv_call call;
    struct kv_slice args[1 + NODE_CALL_ARGS_MAX];
};
/* The bytes of `args` are borrowed until the call has ended. */
void node_call_send(struct kvctl *k, struct node_call *c, enum kv_op op, const struct kv_slice *args, uint32_t count);
enum kv_err node_call_wait(struct kvctl *k, struct node_call *c);
json_t *node_call_json(const struct node_call *c);                    /* the caller's; NULL: the reply is not JSON */
int node_call_fail(const struct kvctl *k, const struct node_call *c); /* explains, and returns the exit code */
#endif
