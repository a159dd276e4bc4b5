#ifndef SERVER_COLLECTION_COMMANDS_H
#define SERVER_COLLECTION_COMMANDS_H

/* The function that runs each operation of client/base/op_collections.h: X(operation, name behind "exec_"). */
/* clang-format off */
#define EXEC_SETS(X) \
    X(SADD, sadd) X(SREM, srem) X(SMEMBERS, smembers) X(SISMEMBER, sismember) X(SCARD, scard) \
    X(SMISMEMBER, smismember) X(SPOP, spop) X(SRANDMEMBER, srandmember) X(SMOVE, smove) X(SSCAN, sscan) \
    X(SINTER, sinter) X(SUNION, sunion) X(SDIFF, sdiff) X(SINTERSTORE, sinterstore) X(SUNIONSTORE, sunionstore) \
    X(SDIFFSTORE, sdiffstore) X(SINTERCARD, sintercard)

#define EXEC_HASHES(X) \
    X(HSET, hset) X(HMSET, hmset) X(HSETNX, hsetnx) X(HGET, hget) X(HMGET, hmget) X(HDEL, hdel) X(HLEN, hlen) \
    X(HSTRLEN, hstrlen) X(HEXISTS, hexists) X(HKEYS, hkeys) X(HVALS, hvals) X(HGETALL, hgetall) X(HINCRBY, hincrby) \
    X(HINCRBYFLOAT, hincrbyfloat) X(HRANDFIELD, hrandfield) X(HSCAN, hscan)

#define EXEC_LISTS(X) \
    X(LPUSH, lpush) X(RPUSH, rpush) X(LPUSHX, lpushx) X(RPUSHX, rpushx) X(LPOP, lpop) X(RPOP, rpop) X(LLEN, llen) \
    X(LINDEX, lindex) X(LSET, lset) X(LRANGE, lrange) X(LTRIM, ltrim) X(LINSERT, linsert) X(LREM, lrem) \
    X(LPOS, lpos) X(LMOVE, lmove) X(RPOPLPUSH, rpoplpush) X(LMPOP, lmpop)

#define EXEC_ZSETS(X) \
    X(ZADD, zadd) X(ZINCRBY, zincrby) X(ZREM, zrem) X(ZCARD, zcard) X(ZSCORE, zscore) X(ZMSCORE, zmscore) \
    X(ZRANK, zrank) X(ZREVRANK, zrevrank) X(ZCOUNT, zcount) X(ZLEXCOUNT, zlexcount) X(ZRANGE, zrange) \
    X(ZREVRANGE, zrevrange) X(ZRANGEBYSCORE, zrangebyscore) X(ZREVRANGEBYSCORE, zrevrangebyscore) \
    X(ZRANGEBYLEX, zrangebylex) X(ZREVRANGEBYLEX, zrevrangebylex) X(ZRANGESTORE, zrangestore) \
    X(ZREMRANGEBYRANK, zremrangebyrank) X(ZREMRANGEBYSCORE, zremrangebyscore) X(ZREMRANGEBYLEX, zremrangebylex) \
    X(ZPOPMIN, zpopmin) X(ZPOPMAX, zpopmax) X(ZMPOP, zmpop) X(ZRANDMEMBER, zrandmember) X(ZSCAN, zscan) \
    X(ZUNION, zunion) X(ZINTER, zinter) X(ZDIFF, zdiff) X(ZINTERCARD, zintercard) X(ZUNIONSTORE, zunionstore) \
    X(ZINTERSTORE, zinterstore) X(ZDIFFSTORE, zdiffstore)

#define EXEC_STREAMS(X) \
    X(XADD, xadd) X(XLEN, xlen) X(XRANGE, xrange) X(XREVRANGE, xrevrange) X(XDEL, xdel) X(XTRIM, xtrim) \
    X(XSETID, xsetid) X(XREAD, xread) X(XREADGROUP, xreadgroup) X(XGROUP, xgroup) X(XACK, xack) \
    X(XPENDING, xpending) X(XCLAIM, xclaim) X(XAUTOCLAIM, xautoclaim) X(XINFO, xinfo)

#define EXEC_SORT(X) \
    X(SORT, sort) X(SORT_RO, sort_ro)

#define EXEC_COLLECTION_COMMANDS(X) \
    EXEC_SETS(X) EXEC_HASHES(X) EXEC_LISTS(X) EXEC_ZSETS(X) EXEC_STREAMS(X) EXEC_SORT(X)
/* clang-format on */
#endif
