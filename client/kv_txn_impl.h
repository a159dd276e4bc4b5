#ifndef KV_KV_TXN_IMPL_H
#define KV_KV_TXN_IMPL_H
#include "client/kv_client.h"
#include "client/kv_txn.h"

/* A write under the caller's idempotency key travels as a transaction of one command. */
struct kv_keyed {
    uint8_t key[KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX];
    size_t key_size; /* 0: the next write has no key */
    uint64_t ttl_ms; /* of the last kv_put(), whose deadline differs in each repeat */
    struct kv_buf body;
    struct kv_slice args[2];
};
struct kv_keyed *kv_keyed_of(struct kv *kv);
/* If a key is set and the call is a write, uses the key up and rewrites the call. On an error `out` is filled in. */
enum kv_err kv_keyed_wrap(struct kv_keyed *k, struct kv_call *call, struct kv_result *out);
void kv_keyed_free(struct kv_keyed *k);
/* The result of a call that was not sent. Returns `err`. */
enum kv_err kv_txn_refuse(struct kv_result *out, enum kv_err err, const char *why);

#endif
