#include "server/request/request.h"
#include "server/txn/commit/state.h"
#include "server/txn/txn.h"

/* Replicas hear of a new retention at different times, so the leader logs the one it knows. Of a protobuf field that
 * occurs twice the last counts, so a retention that the request names itself still wins. */
bool txn_before_propose(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)g;
    uint64_t retention_ms = txn_retention_ms(r->w, r->body.keyspace);
    if (retention_ms == 0) return true;
    kv_txn_encode(&(struct kv_txn_body){.retention_ms = retention_ms}, argument);
    kv_buf_append_slice(argument, r->body.args[1]);
    if (!argument->failed) return true;
    request_fail(r, KV_BUSY, "out of memory");
    return false;
}

bool txn_refuse_retention(struct request *r)
{
    struct kv_arena arena = {0};
    struct kv_keyspace k;
    uint64_t retention_ms = kv_keyspace_decode(r->body.args[1], &arena, &k) == KV_OK ? k.idempotency_retention_ms : 0;
    kv_arena_free(&arena);
    if (retention_ms == 0) return false;
    if (retention_ms >= KV_TXN_RETENTION_MS_MIN && retention_ms <= KV_TXN_RETENTION_MS_MAX) return false;
    request_fail(r, KV_BAD_ARGUMENT, "the retention of idempotency keys is from 1s to 90d");
    return true;
}
