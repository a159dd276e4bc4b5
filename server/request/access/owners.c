#include <stdlib.h>

#include "client/wire/txn.h"
#include "server/cluster/bootstrap.h"
#include "server/core/feature.h"
#include "server/request/access/access_impl.h"
#include "server/request/request.h"

/* Two users may choose the same idempotency key. So the node that admits a transaction with such a key adds its owner,
 * which no client can name itself. */

void owner_start(struct request *r, const struct access_caller *caller)
{
    struct kv_txn_ownership found = {0};
    if (r->body.arg_count == 2) found = kv_txn_ownership(r->body.args[1]);
    if (found.has_owner || found.is_malformed) { /* a field that is cut short would swallow the owner */
        request_fail(r, KV_BAD_ARGUMENT, "the transaction is malformed");
        return;
    }
    if (!found.has_key) {
        request_start(r);
        return;
    }
    struct kv_buf body = {0};
    kv_buf_append_slice(&body, r->body.args[1]);
    kv_txn_encode(&(struct kv_txn_body){.owner = kv_str(caller_owner(r->w, caller))}, &body); /* messages merge */
    struct kv_slice args[] = {r->body.args[0], kv_buf_slice(&body)};
    void *before = r->memory; /* of a request that has waited for its rights */
    r->memory = NULL;
    r->body.args = args;
    if (body.failed) request_fail(r, KV_BUSY, "out of memory");
    else if (before == NULL || request_own(r)) request_start(r);
    free(before);
    kv_buf_free(&body);
}
