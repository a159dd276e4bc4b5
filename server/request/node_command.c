#include "server/request/node_command.h"

#include "client/wire/resp.h"

bool request_check_reserved(struct request *r)
{
    if (kv_slice_eq(r->body.args[0], kv_str("0"))) return true;
    request_fail(r, KV_BAD_ARGUMENT, "the first argument must be 0");
    return false;
}

void request_finish_bulk(struct request *r, const struct kv_buf *bytes)
{
    struct kv_buf value = {0};
    resp_put_bulk(&value, kv_buf_slice(bytes));
    struct kv_reply reply = {.applied = KV_APPLIED_YES, .node = r->w->node_id, .value = kv_buf_slice(&value)};
    if (bytes->has_bug) {
        reply.err = KV_INTERNAL;
        reply.value = kv_slice(NULL, 0);
        reply.detail = kv_str("the request was carried out");
    }
    if (!bytes->has_bug && (bytes->failed || value.failed)) request_fail(r, KV_BUSY, "out of memory");
    else request_finish(r, &reply);
    kv_buf_free(&value);
}
