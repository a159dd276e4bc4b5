#ifndef KV_WIRE_TXN_H
#define KV_WIRE_TXN_H
#include "client/wire/message.h"

/* A transaction is one request: the operation TXN with the arguments kv_txn_first_key() and kv_txn_encode().
 * If all conditions hold, the commands run in order as one atomic step. The reply:
 *
 *   err              value                                  effect
 *   KV_OK            array, one reply per command           committed
 *   KV_CONDITION     index of the first failed condition    none
 *   KV_ROLLED_BACK   [index of the command, its reply]      none; only with KV_TXN_ROLLBACK
 *   KV_KEY_REUSED    a Redis error                          none; the idempotency key named another request
 *   KV_TOO_BIG, KV_BAD_ARGUMENT   a Redis error             none
 *   any other        empty                                  as `applied` says */
enum {
    KV_TXN_KEYS_MAX = 20000,     /* distinct keys */
    KV_TXN_ITEMS_MAX = 100000,   /* conditions and commands together */
    KV_TXN_BYTES_MAX = 15 << 20, /* each of: the request, its writes, its reply, the values fetched from partitions */
    KV_TXN_IDEMPOTENCY_KEY_BYTES_MAX = 255
};

/* How long an idempotency key is kept. */
#define KV_TXN_RETENTION_MS_MIN     UINT64_C(1000)
#define KV_TXN_RETENTION_MS_DEFAULT (UINT64_C(24) * 3600 * 1000)
#define KV_TXN_RETENTION_MS_MAX     (90 * KV_TXN_RETENTION_MS_DEFAULT)
static inline uint64_t kv_txn_retention_ms(const struct kv_keyspace *k)
{
    return k->idempotency_retention_ms != 0 ? k->idempotency_retention_ms : KV_TXN_RETENTION_MS_DEFAULT;
}

enum kv_txn_test {
    KV_TXN_VERSION,     /* the key has `version`; {0, 0}: it does not exist */
    KV_TXN_PLACEHOLDER, /* it has not existed since TXWATCH returned `version` for it */
    KV_TXN_EXISTS,
    KV_TXN_EQUALS,   /* it holds `value` */
    KV_TXN_AT_LEAST, /* it holds an integer >= `number`; a missing key counts as 0 */
    KV_TXN_AT_MOST
};

enum kv_txn_flag {
    KV_TXN_ROLLBACK = 1,        /* a failed command undoes all; without it the others take effect, as in Redis */
    KV_TXN_BARE = 2,            /* one command, no condition: err, value, version and expire_ms are that command's */
    KV_TXN_VERSIONS = 4,        /* each reply is [reply, "epoch:index" of its key afterwards] */
    KV_TXN_FORGET_CONFLICT = 8, /* a failed condition does not use up the idempotency key */
    KV_TXN_RECEIPT = 16,        /* if a node coordinated it, `detail` is JSON with participants and phases */
    KV_TXN_FLAGS_ALL = 31
};

struct kv_txn_condition {
    enum kv_txn_test test;
    struct kv_slice key, value;
    struct kv_version version;
    int64_t number;
};

struct kv_txn_command {
    enum kv_op op; /* any data command that names its keys */
    const struct kv_slice *args;
    uint32_t arg_count;
};

struct kv_txn_body {
    const struct kv_txn_condition *conditions;
    const struct kv_txn_command *commands;
    uint32_t condition_count, command_count;
    uint32_t flags;
    struct kv_slice idempotency_key; /* empty: none */
    struct kv_slice fingerprint;     /* requests under one key are the same if this is; empty: if all else is */
    uint64_t retention_ms;           /* of the key; 0: as the keyspace says */
    struct kv_slice owner;           /* of the key; only a node sets it. Empty: the key is shared by all users */
};

/* The key that routes the request: the first one of a command, else of a condition. Empty if there is none. */
struct kv_slice kv_txn_first_key(const struct kv_txn_body *t);
/* Appends to `out`; sets out->failed when memory runs out. Limits are checked by the node. */
void kv_txn_encode(const struct kv_txn_body *t, struct kv_buf *out);
/* The result lives in the arena. KV_MALFORMED; KV_BAD_ARGUMENT: an unknown operation, test or flag; KV_TOO_BIG: the
 * arena refused. */
enum kv_err kv_txn_decode(struct kv_slice bytes, struct kv_arena *arena, struct kv_txn_body *out);
struct kv_txn_ownership {
    bool is_malformed, has_key, has_owner;
};
struct kv_txn_ownership kv_txn_ownership(struct kv_slice bytes); /* looks at the outer fields only */
#endif
