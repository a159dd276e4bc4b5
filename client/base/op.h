#ifndef KV_OP_H
#define KV_OP_H
#include "client/base/op_collections.h"
#include "client/base/slice.h"

/* Every operation a node can be asked for, once, for all front doors, for the
 * router and for the log. `code` stands in log entries and on the native wire:
 * never renumber, never reuse. Arguments follow the Redis command of that name,
 * without the name; KV* operations are kvd's own.
 *
 *   X(NAME, code, kind, arity_min, arity_max, first, last, step)
 *
 * kind: R reads, W writes through the log, A a command of the node itself (never
 * in the log). arity counts the arguments behind the name (-1: no upper bound).
 * first..last step: which arguments are keys, 1-based; 0 = none, a negative last
 * counts from the end (-1 is the last argument). */
#define KV_OPS_FIRST(X)                                                                                                                      \
    X(GET, 1, R, 1, 1, 1, 1, 1)                                                                                                              \
    X(SET, 2, W, 2, -1, 1, 1, 1)                                                                                                             \
    X(SETNX, 3, W, 2, 2, 1, 1, 1)                                                                                                            \
    X(SETEX, 4, W, 3, 3, 1, 1, 1)                                                                                                            \
    X(PSETEX, 5, W, 3, 3, 1, 1, 1)                                                                                                           \
    X(GETSET, 6, W, 2, 2, 1, 1, 1)                                                                                                           \
    X(GETDEL, 7, W, 1, 1, 1, 1, 1)                                                                                                           \
    X(GETEX, 8, W, 1, -1, 1, 1, 1)                                                                                                           \
    X(MGET, 9, R, 1, -1, 1, -1, 1)                                                                                                           \
    X(MSET, 10, W, 2, -1, 1, -1, 2)                                                                                                          \
    X(MSETNX, 11, W, 2, -1, 1, -1, 2)                                                                                                        \
    X(DEL, 12, W, 1, -1, 1, -1, 1)                                                                                                           \
    X(UNLINK, 13, W, 1, -1, 1, -1, 1)                                                                                                        \
    X(EXISTS, 14, R, 1, -1, 1, -1, 1)                                                                                                        \
    X(APPEND, 15, W, 2, 2, 1, 1, 1)                                                                                                          \
    X(STRLEN, 16, R, 1, 1, 1, 1, 1)                                                                                                          \
    X(GETRANGE, 17, R, 3, 3, 1, 1, 1)                                                                                                        \
    X(SUBSTR, 18, R, 3, 3, 1, 1, 1)                                                                                                          \
    X(SETRANGE, 19, W, 3, 3, 1, 1, 1)                                                                                                        \
    X(INCR, 20, W, 1, 1, 1, 1, 1)                                                                                                            \
    X(DECR, 21, W, 1, 1, 1, 1, 1)                                                                                                            \
    X(INCRBY, 22, W, 2, 2, 1, 1, 1)                                                                                                          \
    X(DECRBY, 23, W, 2, 2, 1, 1, 1)                                                                                                          \
    X(INCRBYFLOAT, 24, W, 2, 2, 1, 1, 1)                                                                                                     \
    X(EXPIRE, 25, W, 2, -1, 1, 1, 1)                                                                                                         \
    X(PEXPIRE, 26, W, 2, -1, 1, 1, 1)                                                                                                        \
    X(EXPIREAT, 27, W, 2, -1, 1, 1, 1)                                                                                                       \
    X(PEXPIREAT, 28, W, 2, -1, 1, 1, 1)                                                                                                      \
    X(TTL, 29, R, 1, 1, 1, 1, 1)                                                                                                             \
    X(PTTL, 30, R, 1, 1, 1, 1, 1)                                                                                                            \
    X(EXPIRETIME, 31, R, 1, 1, 1, 1, 1)                                                                                                      \
    X(PEXPIRETIME, 32, R, 1, 1, 1, 1, 1)                                                                                                     \
    X(PERSIST, 33, W, 1, 1, 1, 1, 1)                                                                                                         \
    X(TYPE, 34, R, 1, 1, 1, 1, 1)                                                                                                            \
    X(RENAME, 35, W, 2, 2, 1, 2, 1)                                                                                                          \
    X(RENAMENX, 36, W, 2, 2, 1, 2, 1)                                                                                                        \
    X(COPY, 37, W, 2, -1, 1, 2, 1)                                                                                                           \
    X(TOUCH, 38, R, 1, -1, 1, -1, 1)                                                                                                         \
    X(SETBIT, 39, W, 3, 3, 1, 1, 1)                                                                                                          \
    X(GETBIT, 40, R, 2, 2, 1, 1, 1)                                                                                                          \
    X(BITCOUNT, 41, R, 1, -1, 1, 1, 1)                                                                                                       \
    X(BITPOS, 42, R, 2, -1, 1, 1, 1)                                                                                                         \
    X(BITOP, 43, W, 3, -1, 2, -1, 1)                                                                                                         \
    X(BITFIELD, 44, W, 1, -1, 1, 1, 1)                                                                                                       \
    X(BITFIELD_RO, 45, R, 1, -1, 1, 1, 1)                                                                                                    \
    X(LCS, 46, R, 2, -1, 1, 2, 1)                                                                                                            \
    X(OBJECT, 47, R, 1, -1, 2, 2, 1)                                                                                                         \
    X(SCAN, 48, R, 1, -1, 0, 0, 0)                                                                                                           \
    X(KEYS, 49, R, 1, 1, 0, 0, 0)                                                                                                            \
    X(DBSIZE, 50, R, 0, 0, 0, 0, 0)                                                                                                          \
    X(RANDOMKEY, 51, R, 0, 0, 0, 0, 0)                                                                                                       \
    X(FLUSHALL, 52, W, 0, 1, 0, 0, 0)                                                                                                        \
    X(FLUSHDB, 53, W, 0, 1, 0, 0, 0)                                                                                                         \
    /* kvd's own, over the native face and inside the cluster */                                                                             \
    X(KVGET, 64, R, 1, 1, 1, 1, 1)    /* key; the reply carries version and deadline */                                                      \
    X(KVPUT, 65, W, 3, 4, 1, 1, 1)    /* key, value, deadline ms or "0", ["NX"] */                                                           \
    X(KVCAS, 66, W, 4, 4, 1, 1, 1)    /* key, new, "VERSION" "epoch:index" | "OLD" old */                                                    \
    X(KVDEL, 67, W, 1, 2, 1, 1, 1)    /* key, [version "epoch:index"] */                                                                     \
    X(KVINCR, 68, W, 2, 2, 1, 1, 1)   /* key, signed delta */                                                                                \
    X(KVSCAN, 69, R, 4, 4, 0, 0, 0)   /* from, to (encoded keys), rows max, bytes max; one partition */                                      \
    X(KVFLUSH, 70, W, 0, 1, 0, 0, 0)  /* [encoded key]: deletes every key of its partition, and says where that ends */                      \
    X(KVCOUNT, 71, R, 2, 2, 0, 0, 0)  /* from, to (encoded keys): live keys of one partition */                                              \
    X(KVAWAIT, 72, R, 2, -1, 0, 0, 0) /* replicas, wait ms, [partition, index].. : how many followers hold them */                           \
    /* keyspaces: rows of partition 0, and answered by it, whatever keyspace is asked in */                                                  \
    X(KSCREATE, 80, W, 2, 2, 1, 1, 1) /* name, an encoded Keyspace: what is wanted; the reply is what became of it */                        \
    X(KSDROP, 81, W, 1, 2, 1, 1, 1)   /* name, [JOB: it is one | FORCE: so, and jobs of it that people asked for end too] */                 \
    X(KSALTER, 82, W, 2, 2, 1, 1, 1)  /* name, an encoded Keyspace as it is to be: its replicas and zones are taken */                       \
    X(KSLIST, 83, R, 0, 0, 0, 0, 0)   /* encoded Keyspaces, `default` first */                                                               \
    X(KSSHOW, 84, R, 1, 1, 1, 1, 1)   /* name; an encoded Keyspace */                                                                        \
    /* nodes: likewise (server/commands/catalog/exec_nodes.h) */                                                                                              \
    X(KSTOKEN, 85, W, 2, 2, 1, 1, 1) /* hash of a join token, how long it is good in ms; until when it is */                                 \
    X(KSJOIN, 86, W, 2, 2, 1, 1, 1)  /* hash of a join token, an encoded Node: asked by nodes only; an encoded Map of nodes */               \
    X(KSNODE, 87, W, 2, 3, 1, 1, 1)  /* node id, its new state, [JOB: a drain is one | FORCE: also with nowhere to go]; the state before. */ \
    /* Or node id, "self", an encoded Node: nodes only */                                                                                    \
    X(KSSEED, 88, W, 1, 1, 0, 0, 0)    /* an encoded Map of the nodes a cluster begins with: asked by nodes only */                          \
    X(KSWELCOME, 89, R, 2, 2, 0, 0, 0) /* as KSJOIN, and only says what that would */                                                        \
    /* jobs: likewise (server/commands/catalog/exec_jobs.h); the reply is the encoded Job */                                                                  \
    X(JOBOPEN, 90, W, 2, 2, 1, 1, 1)  /* kind, an encoded Job: what is wanted; or the same one that is there */                              \
    X(JOBCLAIM, 91, W, 3, 3, 1, 1, 1) /* id, node, the fence it has: that node runs it, under the next. Asked by nodes only */               \
    X(JOBSTEP, 92, W, 2, 2, 1, 1, 1)  /* id, an encoded Job: how it stands, under its fence. Asked by nodes only */                          \
    X(JOBSET, 93, W, 2, 2, 1, 1, 1)   /* id, pause | resume | cancel */                                                                      \
    X(JOBLIST, 94, R, 0, 1, 0, 0, 0)  /* ["saga": those alone]; encoded Jobs */                                                              \
    X(JOBSHOW, 95, R, 1, 1, 1, 1, 1)  /* id */                                                                                               \
    /* in the log only: written by the node itself */                                                                                        \
    X(NOOP, 96, W, 0, 0, 0, 0, 0)      /* a leader's first entry of its term */                                                              \
    X(CLOCK, 97, W, 0, 0, 0, 0, 0)     /* moves the group clock to the entry's stamp (R14) */                                                \
    X(DESCRIBE, 98, W, 1, 1, 0, 0, 0)  /* a new partition descriptor; a raft configuration entry */                                          \
    X(SPLIT, 99, W, 2, 2, 0, 0, 0)     /* encoded key, partition id: from that key on it is a partition of its own */                        \
    X(FREEZE, 100, W, 4, 4, 0, 0, 0)   /* encoded key, merge id, left id, left range_epoch: serves nothing (R9) */                           \
    X(UNFREEZE, 101, W, 2, 2, 0, 0, 0) /* encoded key, merge id: it serves again */                                                          \
    X(ABSORB, 102, W, 3, 3, 0, 0, 0)   /* encoded key, the right's descriptor as of its FREEZE, own conf_epoch */                            \
    X(VOID, 103, W, 5, 5, 0, 0, 0)     /* as FREEZE, right range_epoch: no such ABSORB takes effect from then on */                          \
    /* of the node, never in the log */                                                                                                      \
    X(KVMAP, 112, A, 0, 0, 0, 0, 0)      /* the partitions, their leaders, the nodes */                                                      \
    X(KVSTATUS, 113, A, 0, 0, 0, 0, 0)   /* this node's view of its groups, as JSON */                                                       \
    X(KVLOGLEVEL, 114, A, 1, 1, 0, 0, 0) /* "module=level" */                                                                                \
    X(KVREPLACE, 115, A, 1, 1, 0, 0, 0)  /* node id: give its replicas new ids */                                                            \
    X(KVPING, 116, A, 0, 1, 0, 0, 0)     /* echoes its argument */                                                                           \
    X(KVHOT, 122, A, 1, 2, 0, 0, 0)      /* how many, [keyspace id]: the hottest keys this node serves, as JSON */                           \
    X(KVMOVE, 119, R, 3, 4, 0, 0, 0)     /* partition, node, node: a replica goes from here (0: a new one) to there (0: it ends), */         \
    /* [conf_epoch: if nothing changed since]; the reply says how much of it is there */                                                     \
    X(KVLEAD, 120, R, 2, 2, 0, 0, 0)   /* partition, node: its voter there is to lead when it can */                                         \
    X(KVSPLIT, 117, A, 1, 1, 0, 0, 0)  /* encoded key: splits its partition there; the new partition's id */                                 \
    X(KVMERGE, 118, A, 1, 1, 0, 0, 0)  /* encoded key: the partition that begins there ends in the one before; the id of that */             \
    X(KVLEFT, 121, A, 1, 1, 0, 0, 0)   /* keyspace id: how many replicas of it this node still has */                                        \
    X(KVLABELS, 123, R, 2, 2, 0, 0, 0) /* partition, an encoded List: the last partition of a list keyspace lists these too */

/* clang-format off */
/* Parts of commands over a whole keyspace: codes 54 to 58.
 * KVCLEAR from to (encoded keys) deletes as much of that range as lies in the partition of `from`, and replies with the
 * key where it stopped. Unlike KVFLUSH it has a dedup record, at `from`. */
#define KV_OPS_FAN_OUT(X) X(KVCLEAR, 54, W, 2, 2, 0, 0, 0)

/* Storage upkeep: codes 124 to 127, 143 and 156. */
#define KV_OPS_STORAGE(X) \
    X(KVEXPIRE, 124, W, 1, -1, 1, -1, 1) /* keys: removes the rows of those that have expired */ \
    X(KVQUARANTINE, 143, A, 4, 4, 0, 0, 0) /* worker, step, partition, index: server/admin/quarantine_command.h */ \
    X(KVBACKUP, 126, A, 3, 7, 0, 0, 0)   /* worker, step, id, ..: server/backup/backup.h */ \
    X(KVLOADROWS, 156, A, 3, 3, 0, 0, 0) /* keyspace id, epoch, records: server/backup/ap_load.h */ \
    X(KVRESTORE, 127, W, 2, -1, 1, -1, 2) /* key, the data of a backup record, .. */ \
    X(KVCOMPACT, 125, A, 1, 2, 0, 0, 0)  /* worker, [START]: the state of its compaction, as JSON */

/* Upgrades: codes 128 to 135. */
#define KV_OPS_UPGRADE(X) \
    X(KVFINALIZE, 128, A, 0, 0, 0, 0, 0) /* begins to raise the cluster to the highest feature level */

/* AP keyspaces: codes 136 to 140. */
#define KV_OPS_QUORUM(X) \
    X(KVSIBLINGS, 136, R, 1, 1, 1, 1, 1) /* key; an array of the causal context and all values, newest first */ \
    X(KVRESOLVE, 137, W, 4, 4, 1, 1, 1)  /* key, value, deadline ms or "0", context: replaces what that covers */ \
    X(KVRETRACT, 138, W, 2, 2, 1, 1, 1)  /* key, context: deletes what that covers */ \
    X(KVREPAIR, 139, A, 1, 2, 0, 0, 0)   /* keyspace id, [START | FULL]: this node's repair progress, as JSON */ \
    X(KVMERGEROW, 140, W, 2, 2, 1, 1, 1) /* key, the value of a STORE_AP row: merges it into the key's replicas */

/* Transactions: codes 160 to 183. */
#define KV_OPS_TXN(X) \
    X(TXN, 160, W, 2, 2, 1, 1, 1)       /* first key, an encoded Txn (client/wire/txn.h) */ \
    X(TXWATCH, 161, R, 1, -1, 1, -1, 1) /* keys; for each a condition: test, version epoch, version index */ \
    X(TXMARK, 162, W, 1, 1, 1, 1, 1)    /* key; gives it a version if it is missing */ \
    X(TXLIST, 163, R, 1, 1, 0, 0, 0)    /* cursor or ""; the next one, then [id, key, state, age ms, node].. */ \
    X(TXLOCK, 164, W, 2, 2, 0, 0, 0)    /* from here on nodes only: server/commands/txn/txn_step.h */ \
    X(TXCOMMIT, 165, W, 2, 2, 0, 0, 0) \
    X(TXRESOLVE, 166, W, 2, 2, 0, 0, 0) \
    X(TXFORGET, 167, W, 2, 2, 0, 0, 0) \
    X(TXABORT, 168, W, 2, 2, 0, 0, 0) \
    X(TXSTATUS, 169, R, 2, 2, 0, 0, 0) \
    X(TXREAD, 170, R, 2, 2, 0, 0, 0) \
    X(TXFETCH, 171, R, 2, 2, 0, 0, 0) \
    X(SCRIPTRELAY, 172, A, 1, 2, 0, 0, 0) /* SCRIPT, for this node alone */

/* Scripts: codes 480 to 495. */
#define KV_OPS_SCRIPT(X) \
    X(EVAL, 480, W, 2, -1, 3, KV_KEYS_SCRIPT, 0) \
    X(EVALSHA, 481, W, 2, -1, 3, KV_KEYS_SCRIPT, 0) \
    X(EVAL_RO, 482, R, 2, -1, 3, KV_KEYS_SCRIPT, 0) \
    X(EVALSHA_RO, 483, R, 2, -1, 3, KV_KEYS_SCRIPT, 0) \
    X(SCRIPT, 484, R, 1, -1, 0, 0, 0)

/* Blocking commands: codes 496 to 503, and 211. */
#define KV_OPS_BLOCKING(X) \
    X(BLPOP, 496, W, 2, -1, 1, -2, 1) \
    X(BRPOP, 497, W, 2, -1, 1, -2, 1) \
    X(BLMOVE, 498, W, 5, 5, 1, 2, 1) \
    X(BRPOPLPUSH, 499, W, 3, 3, 1, 2, 1) \
    X(BLMPOP, 500, W, 4, -1, 3, KV_KEYS_COUNTED, 0) \
    X(BZPOPMIN, 501, W, 2, -1, 1, -2, 1) \
    X(BZPOPMAX, 502, W, 2, -1, 1, -2, 1) \
    X(BZMPOP, 503, W, 4, -1, 3, KV_KEYS_COUNTED, 0) \
    X(KEYWAIT, 211, R, 3, 3, 1, 1, 1) /* nodes only: key, epoch, index (server/feed/key_wait.c) */

/* Pub/sub (server/pubsub/pubsub.h), never in the log: codes 212 to 214. */
#define KV_OPS_PUBSUB(X) \
    X(KVPUBLISH, 212, W, 4, 4, 0, 0, 0) /* "publish", kind, channel, payload */ \
    X(KVPUBSUB, 213, R, 3, -1, 0, 0, 0) /* form, kind, scope, ..: asked by the Redis gateway only */ \
    X(KVRELAY, 214, A, 3, -1, 0, 0, 0)  /* nodes only: either of them, for the subscribers of one node */

/* Change feeds: codes 208 to 210. */
#define KV_OPS_FEED(X) \
    X(KVWATCH, 208, R, 4, 4, 0, 0, 0)  /* cursor, prefix, wait ms, flags (client/wire/feed.h) */ \
    X(FEEDREAD, 209, R, 3, 3, 0, 0, 0) /* nodes only: two encoded keys, query (server/feed/feed_log.h) */ \
    X(FEEDSYNC, 210, W, 3, 3, 0, 0, 0) /* nodes only: encoded key, version and retention ms of the feed; trims it */

/* Setting time back (server/expiry/clock_reset.h): codes 147 to 150. */
#define KV_OPS_CLOCK(X) \
    X(KVCLOCK, 147, R, 1, 2, 0, 0, 0)    /* partition, [RESET]; how many ms its clock is ahead, or 0 */ \
    X(CLOCKSTEP, 148, W, 2, -1, 0, 0, 0) /* in the log only: server/commands/clock_step.h */

/* Numbered databases. */
#define KV_OPS_DATABASES(X) X(KVDATABASE, 240, R, 1, 1, 0, 0, 0) /* server/control/databases.h */

/* Fault injection: codes 184 to 187. */
#define KV_OPS_FAULT(X) X(KVFAULT, 184, A, 1, 4, 0, 0, 0) /* server/admin/fault_command.h */

/* Monitoring: codes 200 to 207. */
#define KV_OPS_MONITOR(X) X(KVUSAGE, 200, R, 1, 1, 1, 1, 1) /* key; its stored size in bytes, or null */

/* Users, rights and rate limits: codes 224 to 239.
 * The first three go to partition 0 (server/commands/catalog/exec_access.h). */
#define KV_OPS_ACCESS(X) \
    X(ACCESSEDIT, 224, W, 2, -1, 1, 1, 1) /* verb, words..; the table's new version */ \
    X(ACCESSFILES, 225, W, 2, 2, 1, 1, 1) /* node id, its keys and users. Asked by nodes only */ \
    X(ACCESSLIST, 226, R, 0, 0, 0, 0, 0)  /* the table */ \
    X(KVACCESS, 227, A, 0, 0, 0, 0, 0)    /* the version of the table that this node enforces */

#define KV_OPS(X) \
    KV_OPS_FAN_OUT(X) \
    KV_OPS_STORAGE(X) \
    KV_OPS_UPGRADE(X) \
    KV_OPS_FEED(X) \
    KV_OPS_BLOCKING(X) \
    KV_OPS_PUBSUB(X) \
    KV_OPS_ACCESS(X) \
    KV_OPS_QUORUM(X) \
    KV_OPS_TXN(X) \
    KV_OPS_SCRIPT(X) \
    KV_OPS_DATABASES(X) \
    KV_OPS_CLOCK(X) \
    KV_OPS_COLLECTIONS(X) \
    KV_OPS_FAULT(X) \
    KV_OPS_MONITOR(X) \
    KV_OPS_FIRST(X)
/* clang-format on */

enum kv_op {
    KV_OP_NONE = 0,
#define X(name, code, kind, amin, amax, first, last, step) KV_OP_##name = code,
    KV_OPS(X)
#undef X
        KV_OP_CODE_MAX = 511
};

/* The feature level that introduced the operation. */
enum { KV_OP_LEVEL_3_FIRST = 141, KV_OP_LEVEL_3_LAST = 159 };
static inline uint32_t kv_op_feature(enum kv_op op)
{
    if ((int)op >= KV_OP_LEVEL_3_FIRST && (int)op <= KV_OP_LEVEL_3_LAST) return 3;
    return op > KV_OP_KVLABELS || (op > KV_OP_FLUSHDB && op < KV_OP_KVGET) ? 2 : 1;
}
/* A Redis command. Codes from KV_OP_REDIS_MORE on are reserved for further ones. */
enum { KV_OP_REDIS_MORE = 256 };
static inline bool kv_op_is_redis(enum kv_op op)
{
    return op != KV_OP_NONE && op != KV_OP_KVCLEAR && (op < KV_OP_KVGET || (int)op >= KV_OP_REDIS_MORE);
}
static inline bool kv_op_is_script(enum kv_op op)
{
    return op >= KV_OP_EVAL && op <= KV_OP_EVALSHA_RO;
}
static inline bool kv_op_is_collection(enum kv_op op)
{
    return (int)op >= KV_OP_COLLECTIONS_FIRST && (int)op <= KV_OP_COLLECTIONS_LAST;
}
/* Keeps a partition or a node going, so it is exempt from backpressure and rate limits. */
static inline bool kv_op_is_maintenance(enum kv_op op)
{
    return op >= KV_OP_NOOP && op <= KV_OP_KVLABELS;
}

static inline bool kv_op_is_directory(enum kv_op op)
{
    if (op >= KV_OP_ACCESSEDIT && op <= KV_OP_ACCESSLIST) return true;
    return op >= KV_OP_KSCREATE && op <= KV_OP_JOBSHOW;
}
static inline bool kv_op_is_of_merges(enum kv_op op)
{
    return op >= KV_OP_FREEZE && op <= KV_OP_VOID;
}
static inline bool kv_op_is_of_jobs(enum kv_op op)
{
    return op >= KV_OP_JOBOPEN && op <= KV_OP_JOBSHOW;
}
static inline bool kv_op_is_of_keyspaces(enum kv_op op)
{
    return op >= KV_OP_KSCREATE && op <= KV_OP_KSSHOW;
}

enum kv_op_kind { KV_OP_KIND_NONE,
                  KV_OP_KIND_R,
                  KV_OP_KIND_W,
                  KV_OP_KIND_A };
struct kv_op_info {
    const char *name; /* upper case; NULL for an unused code */
    enum kv_op_kind kind;
    int16_t arity_min, arity_max; /* arguments behind the name; arity_max -1: unbounded */
    int16_t key_first, key_last, key_step;
};
/* NULL for an unused code. */
const struct kv_op_info *kv_op_info(uint32_t code);
/* KV_OP_NONE if unknown; case does not matter. */
enum kv_op kv_op_find(struct kv_slice name);

/* The keys among `arg_count` arguments: *first is the 0-based index of the first,
 * the return value how many there are, *step how far apart. 0 keys: whole-keyspace
 * or partition operations. Not for a key step of 0, which needs kv_op_key_args(). */
uint32_t kv_op_keys(const struct kv_op_info *info, uint32_t arg_count, uint32_t *first, uint32_t *step);

/* The keys of any operation. Malformed arguments may give any of them as a key, since the command is refused anyway. */
struct kv_keys {
    const struct kv_slice *args;
    uint32_t count;
    uint32_t first, second, step; /* indexes into args; the step is from the second key on */
};
struct kv_keys kv_op_key_args(const struct kv_op_info *info, const struct kv_slice *args, uint32_t arg_count);
static inline struct kv_slice kv_keys_at(const struct kv_keys *keys, uint32_t i)
{
    return keys->args[i == 0 ? keys->first : keys->second + (i - 1) * keys->step];
}
#endif
