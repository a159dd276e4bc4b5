#include "server/replica/reshape/ownership_ask.h"

#include "client/base/text.h"

bool ownership_ask(struct worker *w, const struct ownership_ask *ask)
{
    struct descriptor d = *ask->descriptor;
    struct kv_buf bytes = {0};
    char node[21], before[21];
    d.list = kv_slice(NULL, 0);
    descriptor_encode(&d, &bytes);
    struct kv_slice args[] = {kv_str(ask->verb == OWNERSHIP_LIST ? "LIST" : "RECOVER"), kv_buf_slice(&bytes),
                              kv_slice(node, kv_format_i64(ask->node, node)),
                              kv_slice(before, kv_format_i64(ask->before, before))};
    struct kv_request body = {.op = KV_OP_OWNERSET, .args = args, .arg_count = 4};
    if (ask->verb == OWNERSHIP_LIST) body.arg_count = 3;
    if (ask->verb == OWNERSHIP_KEEP) {
        args[0] = kv_str("KEEP");
        body.arg_count = 2;
    }
    if (ask->verb == OWNERSHIP_MAY_BEGIN || ask->verb == OWNERSHIP_GET)
        body = (struct kv_request){
            .op = ask->verb == OWNERSHIP_GET ? KV_OP_OWNERGET : KV_OP_MAYBEGIN, .args = args + 1, .arg_count = 1};
    body.keyspace = KV_KEYSPACE_SYSTEM;
    body.deadline_ms = ask->deadline_ms;
    struct request *r = bytes.failed ? NULL : request_make(w);
    if (r != NULL) {
        r->done = ask->done;
        r->owner = ask->owner;
        r->internal = true;
        r->body = body;
        request_start(r); /* keeps what it needs of the arguments */
    }
    kv_buf_free(&bytes);
    return r != NULL;
}
