#ifndef KVCTL_WORKER_CALL_H
#define KVCTL_WORKER_CALL_H
#include "tools/kvctl/nodes.h"

/* A node command for one worker of one node, whose index becomes the first argument. Several may be open at once. */
enum { WORKER_CALL_ARGS_MAX = 6 };
struct worker_call {
    uint32_t node, worker;
    bool is_open;
    struct kv_result result; /* without its value */
    struct kv_buf value;     /* of the last reply; free it at the end */
    /* private */
    struct kv_call call;
    struct kv_slice args[1 + WORKER_CALL_ARGS_MAX];
    char index[12];
};
/* The bytes of `args` are borrowed until the call has ended. */
void worker_call_send(struct kvctl *k, struct worker_call *c, enum kv_op op, const struct kv_slice *args,
                      uint32_t count);
enum kv_err worker_call_wait(struct kvctl *k, struct worker_call *c);
json_t *worker_call_json(const struct worker_call *c); /* the caller's; NULL: the reply is not JSON */
int worker_call_fail(const struct kvctl *k, const struct worker_call *c); /* explains, and returns the exit code */
#endif
