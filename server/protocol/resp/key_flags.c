#include "server/protocol/resp/key_flags.h"

#include "server/protocol/resp/gate_resp.h"

#define READS   "RO access"
#define UPDATES "RW access update"
#define STORES  "OW update"

/* The commands whose keys are neither all READS, for a read, nor all UPDATES. */
static const struct {
    const char *first, *others; /* NULL: as the first */
    const char *commands;
} kinds[] = {
    {"RO", NULL,
     "EXISTS HEXISTS HLEN HSTRLEN LLEN SCARD SISMEMBER STRLEN TOUCH TYPE WATCH XLEN ZCARD MEMORY|USAGE "
     "OBJECT|ENCODING OBJECT|FREQ OBJECT|IDLETIME OBJECT|REFCOUNT"},
    {READS, NULL, "XREADGROUP"},
    {READS, STORES, "COPY GEORADIUS GEORADIUSBYMEMBER SORT"},
    {"RW access", NULL, "HGETEX PFCOUNT"},
    {"RW access insert", READS, "PFMERGE"},
    {"RW update", NULL,
     "EXPIRE EXPIREAT GEOADD HEXPIRE HEXPIREAT HMSET HPERSIST HPEXPIRE HPEXPIREAT HSET LSET PERSIST PEXPIRE "
     "PEXPIREAT SETRANGE XACK XADD XCLAIM XGROUP|SETID XNACK XSETID ZADD"},
    {"RW update delete", NULL, "XACKDEL"},
    {"RW insert", NULL,
     "APPEND HSETEX HSETNX LINSERT LPUSH LPUSHX PFADD RPUSH RPUSHX SADD XGROUP|CREATE XGROUP|CREATECONSUMER"},
    {"RW delete", NULL,
     "DELEX HDEL LREM LTRIM SREM XAUTOCLAIM XDEL XDELEX XGROUP|DELCONSUMER XGROUP|DESTROY XTRIM ZREM ZREMRANGEBYLEX "
     "ZREMRANGEBYRANK ZREMRANGEBYSCORE"},
    {"RW access delete", NULL,
     "BLMPOP BLPOP BRPOP BZMPOP BZPOPMAX BZPOPMIN GETDEL HGETDEL LMPOP LPOP RPOP SPOP ZMPOP ZPOPMAX ZPOPMIN"},
    {"RW access delete", "RW insert", "BLMOVE BRPOPLPUSH LMOVE RPOPLPUSH SMOVE"},
    {"RW access delete", STORES, "RENAME"},
    {"RW access delete", "OW insert", "RENAMENX"},
    {"RM delete", NULL, "DEL DELIFEQ UNLINK"},
    {"OW insert", NULL, "MSETNX SETNX"},
    {STORES, NULL, "MSET MSETEX PSETEX RESTORE SETEX"},
    {STORES, READS,
     "BITOP GEOSEARCHSTORE SDIFFSTORE SINTERSTORE SUNIONSTORE ZDIFFSTORE ZINTERSTORE ZRANGESTORE ZUNIONSTORE"}};

static bool has_option(const struct kv_slice *args, uint32_t arg_count, uint32_t from, const char *upper)
{
    for (uint32_t i = from; i < arg_count; i++)
        if (resp_word(args[i], upper)) return true;
    return false;
}

static const char *flags_of(const char *name, bool writes, const struct kv_slice *args, uint32_t n, uint32_t index)
{
    if (strcmp(name, "SET") == 0) return has_option(args, n, 2, "GET") ? UPDATES : STORES;
    if (strcmp(name, "DELEX") == 0 && n == 1) name = "DEL";
    if (strcmp(name, "BITFIELD") == 0) writes = has_option(args, n, 1, "SET") || has_option(args, n, 1, "INCRBY");
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
        if (resp_list_has(kinds[i].commands, kv_str(name)))
            return index > 0 && kinds[i].others != NULL ? kinds[i].others : kinds[i].first;
    return writes ? UPDATES : READS;
}

void resp_put_key_flags(const char *name, bool writes, const struct kv_slice *args, uint32_t arg_count, uint32_t index,
                        struct kv_buf *out)
{
    const char *flags = flags_of(name, writes, args, arg_count, index);
    size_t count = 1;
    for (const char *at = flags; *at != '\0'; at++) count += *at == ' ';
    resp_put_set(out, count);
    for (size_t size; count > 0; count--, flags += size + 1) {
        size = strcspn(flags, " ");
        kv_buf_printf(out, "+%.*s\r\n", (int)size, flags);
    }
}
