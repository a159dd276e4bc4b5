#ifndef KV_KV_TXN_H
#define KV_KV_TXN_H
#include "client/kv.h"
#include "client/wire/txn.h"

/* Transactions and idempotency keys in libkv (docs/guide/transactions.md). Both need a CP keyspace.
 *
 *     static enum kv_err move(struct kv_txn *t, void *context, struct kv_result *r)
 *     {
 *         if (kv_txn_get(t, kv_str("inbox"), r) != KV_OK) return r->err;
 *         kv_txn_put(t, kv_str("archive"), r->value, 0);
 *         return kv_txn_del(t, kv_str("inbox"));
 *     }
 *     if (kv_txn_run(kv, move, NULL, 0, &r) != KV_OK) fprintf(stderr, "%s\n", r.text);
 *
 * Transactions are optimistic. Reads take no locks, writes are buffered, and the commit is one request that checks
 * the version of every key read. Committed transactions are strictly serializable. One that will fail its commit may
 * see values from different moments. Until the commit the cluster holds nothing of a transaction. */
struct kv_txn;

/* KV_NO_MEMORY. A handle may have several transactions open; end them all before kv_close(). */
enum kv_err kv_txn_begin(struct kv *kv, struct kv_txn **out);

/* As kv_get(), but it sees this transaction's puts and deletes, and the same value each time. out->value is valid
 * until the transaction ends. KV_BAD_ARGUMENT: kv_txn_command() wrote the key, so its value is not known yet. */
enum kv_err kv_txn_get(struct kv_txn *t, struct kv_slice key, struct kv_result *out);

/* These copy their arguments and send nothing. They fail with KV_TOO_BIG past a limit of client/wire/txn.h, or with
 * KV_NO_MEMORY. The commit then fails in the same way, so it is enough to check that. */
enum kv_err kv_txn_put(struct kv_txn *t, struct kv_slice key, struct kv_slice value,
                       uint64_t ttl_ms); /* 0: no expiry */
enum kv_err kv_txn_del(struct kv_txn *t, struct kv_slice key);
/* Any data command that names its keys. It runs at the commit, so INCRBY, for one, never conflicts. */
enum kv_err kv_txn_command(struct kv_txn *t, enum kv_op op, const struct kv_slice *args, uint32_t arg_count);
/* A condition that is checked at the commit, before any write. */
enum kv_err kv_txn_require(struct kv_txn *t, const struct kv_txn_condition *condition);

/* Makes the transaction take effect at most once, also across processes: a later commit under the same key gets the
 * first one's reply. KV_CONFLICT and KV_CONDITION leave the key unused. A different request gets KV_KEY_REUSED.
 * `request` is any text that identifies the request. If it is empty, all conditions and commands do; or, in a
 * transaction that called kv_txn_get(), the keys that it writes, because a repeat reads other values. */
enum kv_err kv_txn_set_idempotency_key(struct kv_txn *t, struct kv_slice key, struct kv_slice request);

/* Ends the transaction and frees it, whatever the result.
 *   KV_OK            out->value is a RESP3 array with a reply for each put, delete and command
 *   KV_CONFLICT      a key that it read has changed; nothing is applied
 *   KV_CONDITION     out->number is the index of the kv_txn_require() that did not hold; nothing is applied
 *   KV_ROLLED_BACK   the command of index out->number failed, and out->value is its error text; nothing is applied
 *   others           out->applied says what is known */
enum kv_err kv_txn_commit(struct kv_txn *t, struct kv_result *out);
void kv_txn_abort(struct kv_txn *t); /* frees it; NULL is fine */

/* Runs `body` in a transaction and commits it. After a conflict it pauses for a random, growing time and starts again,
 * at most `tries_max` times in all (0: KV_TXN_TRIES_DEFAULT). If `body` returns an error, nothing is applied, and that
 * error is returned once its reads have proved consistent. `body` must not end the transaction. */
enum { KV_TXN_TRIES_DEFAULT = 100 };
typedef enum kv_err kv_txn_function(struct kv_txn *t, void *context, struct kv_result *out);
enum kv_err kv_txn_run(struct kv *kv, kv_txn_function *body, void *context, uint32_t tries_max, struct kv_result *out);

/* Gives the next kv_put(), kv_del(), kv_incr(), kv_cas_*() or writing kv_command() an idempotency key. A repeat of
 * that write under the key changes nothing and returns the first result; a different write gets KV_KEY_REUSED. An
 * empty key clears it. KV_TOO_BIG: over 255 bytes. */
enum kv_err kv_set_idempotency_key(struct kv *kv, struct kv_slice key);
#endif
