#ifndef KV_OP_LISTS_H
#define KV_OP_LISTS_H
#include "client/base/ops/op_table_native.h"
#include "client/base/ops/op_table_redis.h"

/* Parts of the table of operations, with its first eight columns as in KV_OPS. Programs built on libkv may use these
 * names, so an operation stays in the list that has it. */

/* clang-format off */
#define KV_OPS_OF(table, X) KV_OP_RESCAN(KV_TABLE_##table(X KV_OP_EIGHT))
#define KV_OP_EIGHT(name, code, kind, amin, amax, first, last, step, ...) \
    (name, code, kind, amin, amax, first, last, step)
#define KV_OP_RESCAN(...) __VA_ARGS__

#define KV_OPS_FIRST(X) \
    KV_OPS_OF(STRINGS, X) KV_OPS_OF(DATA, X) KV_OPS_OF(KEYSPACES, X) KV_OPS_OF(NODES, X) \
    KV_OPS_OF(JOBS, X) KV_OPS_OF(LOG, X) KV_OPS_OF(ADMIN, X)
#define KV_OPS_FAN_OUT(X) KV_OPS_OF(CLEAR, X)
#define KV_OPS_STORAGE(X) KV_OPS_OF(STORAGE, X)
#define KV_OPS_UPGRADE(X) KV_OPS_OF(UPGRADE, X)
#define KV_OPS_QUORUM(X) KV_OPS_OF(QUORUM, X)
#define KV_OPS_TXN(X) KV_OPS_OF(TXN, X)
#define KV_OPS_SCRIPT(X) KV_OPS_OF(SCRIPTS, X)
#define KV_OPS_BLOCKING(X) KV_OPS_OF(BLOCKING, X) KV_OPS_OF(WAIT, X)
#define KV_OPS_PUBSUB(X) KV_OPS_OF(PUBSUB, X)
#define KV_OPS_FEED(X) KV_OPS_OF(FEED, X)
#define KV_OPS_DATABASES(X) KV_OPS_OF(DATABASES, X)
#define KV_OPS_FAULT(X) KV_OPS_OF(FAULT, X)
#define KV_OPS_MONITOR(X) KV_OPS_OF(MONITOR, X)
#define KV_OPS_ACCESS(X) KV_OPS_OF(ACCESS, X)
#define KV_OPS_SETS(X) KV_OPS_OF(SETS, X)
#define KV_OPS_HASHES(X) KV_OPS_OF(HASHES, X)
#define KV_OPS_LISTS(X) KV_OPS_OF(LISTS, X)
#define KV_OPS_ZSETS(X) KV_OPS_OF(ZSETS, X)
#define KV_OPS_STREAMS(X) KV_OPS_OF(STREAMS, X)
#define KV_OPS_SORT(X) KV_OPS_OF(SORT, X)
#define KV_OPS_COLLECTIONS(X) \
    KV_OPS_OF(SETS, X) KV_OPS_OF(HASHES, X) KV_OPS_OF(LISTS, X) KV_OPS_OF(ZSETS, X) \
    KV_OPS_OF(STREAMS, X) KV_OPS_OF(SORT, X)
/* clang-format on */
#endif
