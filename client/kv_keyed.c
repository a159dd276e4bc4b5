#include <sodium.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/kv_answer.h"
#include "client/kv_txn_impl.h"

/* Idempotency keys on single writes. */

enum kv_err kv_txn_refuse(struct kv_result *out, enum kv_err err, const char *why)
{
    *out = (struct kv_result){.err = err};
    (void)snprintf(out->text, sizeof out->text, "%s: %s (applied: no)", kv_err_text(err), why);
    return err;
}

enum kv_err kv_set_idempotency_key(struct kv *kv, struct kv_slice key)
{
    struct kv_keyed *k = kv_keyed_of(kv);
    k->key_size = 0;
    k->ttl_ms = 0;
    if (key.size > sizeof k->key) return KV_TOO_BIG;
    if (key.size > 0) memcpy(k->key, key.data, key.size);
    k->key_size = key.size;
    return KV_OK;
}

/* A put is the same request if its time to live is, whenever it is sent. */
static void put_fingerprint(const struct kv_call *call, uint64_t ttl_ms, uint8_t out[crypto_generichash_BYTES_MIN])
{
    uint8_t numbers[24];
    le64_put(numbers, ttl_ms);
    le64_put(numbers + 8, call->arg_count);
    le64_put(numbers + 16, call->args[0].size);
    crypto_generichash_state hash;
    crypto_generichash_init(&hash, NULL, 0, crypto_generichash_BYTES_MIN);
    crypto_generichash_update(&hash, numbers, sizeof numbers);
    for (int i = 0; i < 2; i++) crypto_generichash_update(&hash, call->args[i].data, call->args[i].size);
    crypto_generichash_final(&hash, out, crypto_generichash_BYTES_MIN);
}

enum kv_err kv_keyed_wrap(struct kv_keyed *k, struct kv_call *call, struct kv_result *out)
{
    if (k->key_size == 0 || !kv_answer_mutates(call->op)) return KV_OK;
    struct kv_txn_command command = {call->op, call->args, call->arg_count};
    struct kv_txn_body body = {.commands = &command,
                               .command_count = 1,
                               .flags = KV_TXN_BARE,
                               .idempotency_key = kv_slice(k->key, k->key_size)};
    k->key_size = 0;
    uint8_t fingerprint[crypto_generichash_BYTES_MIN];
    if (call->op == KV_OP_KVPUT && k->ttl_ms != 0 && call->arg_count >= 2) {
        put_fingerprint(call, k->ttl_ms, fingerprint);
        body.fingerprint = kv_slice(fingerprint, sizeof fingerprint);
    }
    kv_buf_clear(&k->body);
    kv_txn_encode(&body, &k->body);
    if (k->body.failed) return kv_txn_refuse(out, KV_NO_MEMORY, "the request cannot be encoded");
    k->args[0] = kv_txn_first_key(&body);
    k->args[1] = kv_buf_slice(&k->body);
    call->bare_op = call->op;
    call->op = KV_OP_TXN;
    call->args = k->args;
    call->arg_count = 2;
    return KV_OK;
}

void kv_keyed_free(struct kv_keyed *k)
{
    kv_buf_free(&k->body);
}
