#ifndef KV_OP_COLLECTIONS_H
#define KV_OP_COLLECTIONS_H

/* The Redis commands on collections: codes 256 to 479. op.h explains the columns.
 *
 * A key step of 0 says that the arguments decide which of them are keys. `last` then names the rule that
 * kv_op_key_args() follows, and `first` is the lowest position that a key can have. */
enum kv_keys_rule {
    KV_KEYS_SCRIPT = -16,        /* script numkeys [key ..] */
    KV_KEYS_COUNTED = -1,        /* numkeys key [key ..] */
    KV_KEYS_TARGET_COUNTED = -2, /* destination numkeys key [key ..] */
    KV_KEYS_STREAMS = -3,        /* [option ..] STREAMS key [key ..] id [id ..] */
    KV_KEYS_SORT = -4            /* key [option ..] [STORE destination] */
};

/* clang-format off */
#define KV_OPS_SETS(X) \
    X(SADD, 256, W, 2, -1, 1, 1, 1) \
    X(SREM, 257, W, 2, -1, 1, 1, 1) \
    X(SMEMBERS, 258, R, 1, 1, 1, 1, 1) \
    X(SISMEMBER, 259, R, 2, 2, 1, 1, 1) \
    X(SCARD, 260, R, 1, 1, 1, 1, 1) \
    X(SMISMEMBER, 261, R, 2, -1, 1, 1, 1) \
    X(SPOP, 262, W, 1, -1, 1, 1, 1) \
    X(SRANDMEMBER, 263, R, 1, -1, 1, 1, 1) \
    X(SMOVE, 264, W, 3, 3, 1, 2, 1) \
    X(SSCAN, 265, R, 2, -1, 1, 1, 1) \
    X(SINTER, 266, R, 1, -1, 1, -1, 1) \
    X(SUNION, 267, R, 1, -1, 1, -1, 1) \
    X(SDIFF, 268, R, 1, -1, 1, -1, 1) \
    X(SINTERSTORE, 269, W, 2, -1, 1, -1, 1) \
    X(SUNIONSTORE, 270, W, 2, -1, 1, -1, 1) \
    X(SDIFFSTORE, 271, W, 2, -1, 1, -1, 1) \
    X(SINTERCARD, 272, R, 2, -1, 2, KV_KEYS_COUNTED, 0)

#define KV_OPS_HASHES(X) \
    X(HSET, 288, W, 3, -1, 1, 1, 1) \
    X(HMSET, 289, W, 3, -1, 1, 1, 1) \
    X(HSETNX, 290, W, 3, 3, 1, 1, 1) \
    X(HGET, 291, R, 2, 2, 1, 1, 1) \
    X(HMGET, 292, R, 2, -1, 1, 1, 1) \
    X(HDEL, 293, W, 2, -1, 1, 1, 1) \
    X(HLEN, 294, R, 1, 1, 1, 1, 1) \
    X(HSTRLEN, 295, R, 2, 2, 1, 1, 1) \
    X(HEXISTS, 296, R, 2, 2, 1, 1, 1) \
    X(HKEYS, 297, R, 1, 1, 1, 1, 1) \
    X(HVALS, 298, R, 1, 1, 1, 1, 1) \
    X(HGETALL, 299, R, 1, 1, 1, 1, 1) \
    X(HINCRBY, 300, W, 3, 3, 1, 1, 1) \
    X(HINCRBYFLOAT, 301, W, 3, 3, 1, 1, 1) \
    X(HRANDFIELD, 302, R, 1, -1, 1, 1, 1) \
    X(HSCAN, 303, R, 2, -1, 1, 1, 1)

#define KV_OPS_LISTS(X) \
    X(LPUSH, 320, W, 2, -1, 1, 1, 1) \
    X(RPUSH, 321, W, 2, -1, 1, 1, 1) \
    X(LPUSHX, 322, W, 2, -1, 1, 1, 1) \
    X(RPUSHX, 323, W, 2, -1, 1, 1, 1) \
    X(LPOP, 324, W, 1, -1, 1, 1, 1) \
    X(RPOP, 325, W, 1, -1, 1, 1, 1) \
    X(LLEN, 326, R, 1, 1, 1, 1, 1) \
    X(LINDEX, 327, R, 2, 2, 1, 1, 1) \
    X(LSET, 328, W, 3, 3, 1, 1, 1) \
    X(LRANGE, 329, R, 3, 3, 1, 1, 1) \
    X(LTRIM, 330, W, 3, 3, 1, 1, 1) \
    X(LINSERT, 331, W, 4, 4, 1, 1, 1) \
    X(LREM, 332, W, 3, 3, 1, 1, 1) \
    X(LPOS, 333, R, 2, -1, 1, 1, 1) \
    X(LMOVE, 334, W, 4, 4, 1, 2, 1) \
    X(RPOPLPUSH, 335, W, 2, 2, 1, 2, 1) \
    X(LMPOP, 336, W, 3, -1, 2, KV_KEYS_COUNTED, 0)

#define KV_OPS_ZSETS(X) \
    X(ZADD, 352, W, 3, -1, 1, 1, 1) \
    X(ZINCRBY, 353, W, 3, 3, 1, 1, 1) \
    X(ZREM, 354, W, 2, -1, 1, 1, 1) \
    X(ZCARD, 355, R, 1, 1, 1, 1, 1) \
    X(ZSCORE, 356, R, 2, 2, 1, 1, 1) \
    X(ZMSCORE, 357, R, 2, -1, 1, 1, 1) \
    X(ZRANK, 358, R, 2, 2, 1, 1, 1) \
    X(ZREVRANK, 359, R, 2, 2, 1, 1, 1) \
    X(ZCOUNT, 360, R, 3, 3, 1, 1, 1) \
    X(ZLEXCOUNT, 361, R, 3, 3, 1, 1, 1) \
    X(ZRANGE, 362, R, 3, -1, 1, 1, 1) \
    X(ZREVRANGE, 363, R, 3, -1, 1, 1, 1) \
    X(ZRANGEBYSCORE, 364, R, 3, -1, 1, 1, 1) \
    X(ZREVRANGEBYSCORE, 365, R, 3, -1, 1, 1, 1) \
    X(ZRANGEBYLEX, 366, R, 3, -1, 1, 1, 1) \
    X(ZREVRANGEBYLEX, 367, R, 3, -1, 1, 1, 1) \
    X(ZRANGESTORE, 368, W, 4, -1, 1, 2, 1) \
    X(ZREMRANGEBYRANK, 369, W, 3, 3, 1, 1, 1) \
    X(ZREMRANGEBYSCORE, 370, W, 3, 3, 1, 1, 1) \
    X(ZREMRANGEBYLEX, 371, W, 3, 3, 1, 1, 1) \
    X(ZPOPMIN, 372, W, 1, -1, 1, 1, 1) \
    X(ZPOPMAX, 373, W, 1, -1, 1, 1, 1) \
    X(ZMPOP, 374, W, 3, -1, 2, KV_KEYS_COUNTED, 0) \
    X(ZRANDMEMBER, 375, R, 1, -1, 1, 1, 1) \
    X(ZSCAN, 376, R, 2, -1, 1, 1, 1) \
    X(ZUNION, 377, R, 2, -1, 2, KV_KEYS_COUNTED, 0) \
    X(ZINTER, 378, R, 2, -1, 2, KV_KEYS_COUNTED, 0) \
    X(ZDIFF, 379, R, 2, -1, 2, KV_KEYS_COUNTED, 0) \
    X(ZINTERCARD, 380, R, 2, -1, 2, KV_KEYS_COUNTED, 0) \
    X(ZUNIONSTORE, 381, W, 3, -1, 1, KV_KEYS_TARGET_COUNTED, 0) \
    X(ZINTERSTORE, 382, W, 3, -1, 1, KV_KEYS_TARGET_COUNTED, 0) \
    X(ZDIFFSTORE, 383, W, 3, -1, 1, KV_KEYS_TARGET_COUNTED, 0)

#define KV_OPS_STREAMS(X) \
    X(XADD, 400, W, 4, -1, 1, 1, 1) \
    X(XLEN, 401, R, 1, 1, 1, 1, 1) \
    X(XRANGE, 402, R, 3, -1, 1, 1, 1) \
    X(XREVRANGE, 403, R, 3, -1, 1, 1, 1) \
    X(XDEL, 404, W, 2, -1, 1, 1, 1) \
    X(XTRIM, 405, W, 3, -1, 1, 1, 1) \
    X(XSETID, 406, W, 2, -1, 1, 1, 1) \
    X(XREAD, 407, R, 3, -1, 2, KV_KEYS_STREAMS, 0) \
    X(XREADGROUP, 408, W, 6, -1, 5, KV_KEYS_STREAMS, 0) \
    X(XGROUP, 409, W, 1, -1, 2, 2, 1) \
    X(XACK, 410, W, 3, -1, 1, 1, 1) \
    X(XPENDING, 411, R, 2, -1, 1, 1, 1) \
    X(XCLAIM, 412, W, 5, -1, 1, 1, 1) \
    X(XAUTOCLAIM, 413, W, 5, -1, 1, 1, 1) \
    X(XINFO, 414, R, 1, -1, 2, 2, 1)

#define KV_OPS_SORT(X) \
    X(SORT, 432, W, 1, -1, 1, KV_KEYS_SORT, 0) \
    X(SORT_RO, 433, R, 1, -1, 1, 1, 1)

#define KV_OPS_COLLECTIONS(X) \
    KV_OPS_SETS(X) KV_OPS_HASHES(X) KV_OPS_LISTS(X) KV_OPS_ZSETS(X) KV_OPS_STREAMS(X) KV_OPS_SORT(X)
/* clang-format on */

enum { KV_OP_COLLECTIONS_FIRST = 256, KV_OP_COLLECTIONS_LAST = 479 };
#endif
