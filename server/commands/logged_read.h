#ifndef SERVER_COMMANDS_LOGGED_READ_H
#define SERVER_COMMANDS_LOGGED_READ_H
#include "client/base/endian.h"
#include "client/wire/txn.h"
#include "server/commands/dedup.h"

/* KVREAD takes a read of one key through the log, so that it keeps its place among the writes of its pipeline. It is
 * routed, queued and resent as a write. Its arguments are the key, the read's operation in 2 bytes, and the read's own.
 *
 * The node that proposed the entry runs the read right after applying it. A forwarded one may be sent again after later
 * writes, so it has a dedup record, for which every replica runs it. The record holds the key's version, and the reply
 * if that of a write would be kept. Without the reply, a repeat is answered only if the version is still the same. */
enum { LOGGED_READ_KEY, LOGGED_READ_OP, LOGGED_READ_OWN };
enum {
    LOGGED_READ_OP_BYTES = 2,
    /* A replica reads at most so many bytes of rows for one logged read. */
    LOGGED_READ_ROW_BYTES_MAX = 2 * DEDUP_LONG_REPLY_BYTES,
    LOGGED_READ_SCRATCH_BYTES_MAX = 4 << 20                 /* the working memory that a replica spends on it */
};

static inline bool logged_read_allows(enum kv_op op)
{
    return kv_op_route(op) == KV_CMD_ROUTE_KEYS && kv_op_has(op, KV_CMD_MULTI) && !kv_op_writes(op);
}

/* OBJECT does, and replicas differ in the answer, so no log entry may depend on it. */
static inline bool read_may_ask_about_uses(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_SUBCOMMANDS) && kv_op_has(op, KV_CMD_NO_TOUCH);
}

/* The read inside the arguments of a KVREAD, which it borrows. False: there is none. */
static inline bool logged_read_parse(const struct kv_slice *args, uint32_t count, struct kv_txn_command *out)
{
    if (count <= LOGGED_READ_OWN || args[LOGGED_READ_OP].size != LOGGED_READ_OP_BYTES) return false;
    *out = (struct kv_txn_command){(enum kv_op)le16_get(args[LOGGED_READ_OP].data), args + LOGGED_READ_OWN,
                                   count - LOGGED_READ_OWN};
    if (!logged_read_allows(out->op)) return false;
    const struct kv_op_info *info = kv_op_info(out->op);
    return out->arg_count >= (uint32_t)info->arity_min &&
           (info->arity_max < 0 || out->arg_count <= (uint32_t)info->arity_max);
}
#endif
