#ifndef KV_OP_H
#define KV_OP_H
#include "client/base/op_collections.h"
#include "client/base/ops/op_lists.h"
#include "client/base/ops/op_row.h"
#include "client/base/ops/op_table_native.h"
#include "client/base/ops/op_table_redis.h"
#include "client/base/slice.h"

/* Every operation a node can be asked for, once, for all gateways, for the router and for the log. op_row.h explains
 * the columns. */
#define KV_OP_TABLE(X) KV_TABLE_REDIS(X) KV_TABLE_NATIVE(X)

/* The first eight columns: X(NAME, code, kind, arity_min, arity_max, first, last, step). */
#define KV_OPS(X) KV_OP_RESCAN(KV_OP_TABLE(X KV_OP_EIGHT))

enum kv_op {
    KV_OP_NONE = 0,
#define X(name, code, ...) KV_OP_##name = code,
    KV_OP_TABLE(X)
#undef X
        KV_OP_CODE_MAX = 511
};
enum { KV_OP_REDIS_MORE = 256 }; /* codes from here on are reserved for Redis commands */

enum kv_op_kind { KV_OP_KIND_NONE, KV_OP_KIND_R, KV_OP_KIND_W, KV_OP_KIND_A };

extern const struct kv_op_row kv_op_rows[KV_OP_CODE_MAX + 1];

/* Takes any number. The row of an unused code is all zero. */
static inline const struct kv_op_row *kv_op_row(enum kv_op op)
{
    return &kv_op_rows[(uint32_t)op <= KV_OP_CODE_MAX ? (uint32_t)op : 0];
}
/* Whether it has at least one of these KV_CMD_ flags. */
static inline bool kv_op_has(enum kv_op op, uint64_t flags)
{
    return (kv_op_row(op)->flags & flags) != 0;
}
static inline enum kv_cmd_route kv_op_route(enum kv_op op)
{
    return (enum kv_cmd_route)kv_op_row(op)->route;
}
static inline enum kv_cmd_group kv_op_group(enum kv_op op)
{
    return (enum kv_cmd_group)kv_op_row(op)->group;
}
static inline enum kv_cmd_right kv_op_right(enum kv_op op)
{
    return (enum kv_cmd_right)kv_op_row(op)->right;
}
/* The feature level that introduced the operation. */
static inline uint32_t kv_op_feature(enum kv_op op)
{
    return kv_op_row(op)->level;
}
static inline bool kv_op_reads(enum kv_op op)
{
    return kv_op_row(op)->kind == KV_OP_KIND_R;
}
static inline bool kv_op_writes(enum kv_op op)
{
    return kv_op_row(op)->kind == KV_OP_KIND_W;
}
static inline bool kv_op_is_redis(enum kv_op op)
{
    return kv_op_group(op) != KV_CMD_GROUP_NONE;
}
static inline bool kv_op_is_script(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_EVALS);
}
static inline bool kv_op_is_collection(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_ELEMENTS);
}
/* Whether the argument at this 0-based index may be over limit.value. */
static inline bool kv_op_is_payload(enum kv_op op, uint32_t index)
{
    return index == 2 && kv_op_has(op, KV_CMD_PAYLOAD);
}
static inline bool kv_op_is_maintenance(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_UPKEEP);
}
static inline bool kv_op_is_directory(enum kv_op op)
{
    return kv_op_route(op) == KV_CMD_ROUTE_CATALOG;
}
static inline bool kv_op_is_of_merges(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_MERGES);
}
static inline bool kv_op_is_of_jobs(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_OF_JOBS);
}
static inline bool kv_op_is_of_keyspaces(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_OF_KEYSPACES);
}
/* The name of a group in Redis, such as "sorted-set"; "" for KV_CMD_GROUP_NONE. */
const char *kv_cmd_group_name(enum kv_cmd_group group);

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
