#include "server/core/acl/commands.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#include "server/core/gateway_commands.h"

#define IN(category)   (UINT32_C(1) << ACL_CATEGORY_##category)
#define ADMINISTRATIVE (IN(ADMIN) | IN(DANGEROUS))

struct acl_command acl_commands[ACL_COMMANDS_MAX];
static uint16_t command_count = ACL_GATEWAY_FIRST;

#define X(name, text) text,
const char *const acl_category_names[ACL_CATEGORY_COUNT] = {ACL_CATEGORIES(X)};
#undef X

/* The rows of one command are adjacent. Every subcommand is also in @slow. A name is followed by ":N" if the subcommand
 * takes N arguments, and by "+" if it may take more. */
static const struct {
    const char *command;
    uint32_t categories;
    const char *names;
} subcommands[] = {
    {"acl", 0, "cat+ genpass+ help whoami"},
    {"acl", ADMINISTRATIVE, "deluser:1+ dryrun:2+ getuser:1 list load log+ save setuser:1+ users"},
    {"client", IN(CONNECTION),
     "caching:1 capa:1+ getname getredir help id import-source:1 info no-touch:1 reply:1 setinfo:2 setname:1 "
     "tracking:1+ trackinginfo"},
    {"client", IN(CONNECTION) | ADMINISTRATIVE, "kill:1+ list+ no-evict:1 pause:1+ unblock:1+ unpause"},
    {"cluster", 0,
     "countkeysinslot:1 getkeysinslot:2 help info keyslot:1 links myid myshardid nodes shards slot-stats:2+ slots"},
    {"cluster", ADMINISTRATIVE,
     "addslots:1+ addslotsrange:2+ bumpepoch cancelslotmigrations count-failure-reports:1 delslots:1+ "
     "delslotsrange:2+ failover+ flushslots forget:1 getslotmigrations meet:2+ migrateslots:2+ migration:2+ "
     "replicas:1 replicate:1+ reset+ saveconfig set-config-epoch:1 setslot:2+ slaves:1 syncslots:1+"},
    {"cluster", ADMINISTRATIVE | IN(KEYSPACE) | IN(WRITE), "flushslot:1+"},
    {"command", IN(CONNECTION), "count docs+ getkeys:1+ getkeysandflags:1+ help info+ list+"},
    {"commandlog", 0, "help"},
    {"commandlog", ADMINISTRATIVE, "get:2 len:1 reset:1"},
    {"config", 0, "help"},
    {"config", ADMINISTRATIVE, "get:1+ resetstat rewrite set:2+"},
    {"function", IN(SCRIPTING), "dump help kill list+ stats"},
    {"function", IN(SCRIPTING) | IN(WRITE), "delete:1 flush+ load:1+ restore:1+"},
    {"latency", 0, "help"},
    {"latency", ADMINISTRATIVE, "doctor graph:1 histogram+ history:1 latest reset+"},
    {"memory", 0, "doctor help malloc-stats purge stats"},
    {"memory", IN(READ), "usage:1+"},
    {"module", 0, "help"},
    {"module", ADMINISTRATIVE, "list load:1+ loadex:1+ unload:1"},
    {"object", IN(KEYSPACE), "help"},
    {"object", IN(KEYSPACE) | IN(READ), "encoding:1 freq:1 idletime:1 refcount:1"},
    {"pubsub", 0, "help"},
    {"pubsub", IN(PUBSUB), "channels+ numpat numsub+ shardchannels+ shardnumsub+"},
    {"script", IN(SCRIPTING), "debug:1+ exists:1+ flush+ help kill load:1 show:1"},
    {"slowlog", 0, "help"},
    {"slowlog", ADMINISTRATIVE, "get+ len reset"},
    {"xgroup", IN(STREAM), "help"},
    {"xgroup", IN(STREAM) | IN(WRITE), "create:3+ createconsumer:3 delconsumer:3 destroy:2 setid:3+"},
    {"xinfo", IN(STREAM), "help"},
    {"xinfo", IN(STREAM) | IN(READ), "consumers:2 groups:1 stream:1+"}};

#define READS   "RO access"
#define UPDATES "RW access update"
#define STORES  "OW update"

/* The commands whose keys are neither all READS, for a read, nor all UPDATES. */
static const struct {
    const char *first, *others; /* Without `others`, all keys are like the first. */
    const char *commands;
} key_uses[] = {
    {"RO", nullptr,
     "EXISTS HEXISTS HLEN HSTRLEN LLEN SCARD SISMEMBER STRLEN TOUCH TYPE WATCH XLEN ZCARD MEMORY|USAGE "
     "OBJECT|ENCODING OBJECT|FREQ OBJECT|IDLETIME OBJECT|REFCOUNT"},
    {READS, nullptr, "XREADGROUP"},
    {READS, STORES, "COPY GEORADIUS GEORADIUSBYMEMBER SORT"},
    {"RW access", nullptr, "HGETEX PFCOUNT"},
    {"RW access insert", READS, "PFMERGE"},
    {"RW update", nullptr,
     "EXPIRE EXPIREAT GEOADD HEXPIRE HEXPIREAT HMSET HPERSIST HPEXPIRE HPEXPIREAT HSET LSET PERSIST PEXPIRE "
     "PEXPIREAT SETRANGE XACK XADD XCLAIM XGROUP|SETID XNACK XSETID ZADD"},
    {"RW update delete", nullptr, "XACKDEL"},
    {"RW insert", nullptr,
     "APPEND HSETEX HSETNX LINSERT LPUSH LPUSHX PFADD RPUSH RPUSHX SADD XGROUP|CREATE XGROUP|CREATECONSUMER"},
    {"RW delete", nullptr,
     "DELEX HDEL LREM LTRIM SREM XAUTOCLAIM XDEL XDELEX XGROUP|DELCONSUMER XGROUP|DESTROY XTRIM ZREM ZREMRANGEBYLEX "
     "ZREMRANGEBYRANK ZREMRANGEBYSCORE"},
    {"RW access delete", nullptr,
     "BLMPOP BLPOP BRPOP BZMPOP BZPOPMAX BZPOPMIN GETDEL HGETDEL LMPOP LPOP RPOP SPOP ZMPOP ZPOPMAX ZPOPMIN"},
    {"RW access delete", "RW insert", "BLMOVE BRPOPLPUSH LMOVE RPOPLPUSH SMOVE"},
    {"RW access delete", STORES, "RENAME"},
    {"RW access delete", "OW insert", "RENAMENX"},
    {"RM delete", nullptr, "DEL DELIFEQ UNLINK"},
    {"OW insert", nullptr, "MSETNX SETNX"},
    {STORES, nullptr, "MSET MSETEX PSETEX RESTORE SETEX"},
    {STORES, READS,
     "BITOP GEOSEARCHSTORE SDIFFSTORE SINTERSTORE SUNIONSTORE ZDIFFSTORE ZINTERSTORE ZRANGESTORE ZUNIONSTORE"}};

/* ---- words ---- */

bool acl_word_is(struct kv_slice word, const char *text)
{
    return word.size == strlen(text) && (word.size == 0 || strncasecmp((const char *)word.data, text, word.size) == 0);
}

bool acl_word_next(struct kv_slice *text, struct kv_slice *word)
{
    size_t start = 0, end;
    while (start < text->size && isspace(text->data[start])) start++;
    if (start == text->size) return false;
    for (end = start; end < text->size && !isspace(text->data[end]);) end++;
    *word = kv_slice(text->data + start, end - start);
    *text = kv_slice(text->data + end, text->size - end);
    return true;
}

bool acl_list_has(const char *list, struct kv_slice wanted)
{
    for (struct kv_slice rest = kv_str(list), word; acl_word_next(&rest, &word);)
        if (word.size == wanted.size && strncasecmp((const char *)word.data, (const char *)wanted.data, word.size) == 0)
            return true;
    return false;
}

/* ---- properties ---- */

enum acl_category acl_category_find(struct kv_slice name)
{
    enum acl_category category = 0;
    while (category < ACL_CATEGORY_COUNT && !acl_word_is(name, acl_category_names[category])) category++;
    return category;
}

/* Returns the categories of a row that has no subcommands, as one bit for each. */
static uint32_t categories_of(enum kv_op_kind kind, const struct kv_op_row *row)
{
    static const uint32_t of_group[] = {[KV_CMD_GROUP_STRING] = IN(STRING),
                                        [KV_CMD_GROUP_BITMAP] = IN(BITMAP),
                                        [KV_CMD_GROUP_SET] = IN(SET),
                                        [KV_CMD_GROUP_HASH] = IN(HASH),
                                        [KV_CMD_GROUP_LIST] = IN(LIST),
                                        [KV_CMD_GROUP_ZSET] = IN(SORTEDSET),
                                        [KV_CMD_GROUP_STREAM] = IN(STREAM),
                                        [KV_CMD_GROUP_SCRIPTING] = IN(SCRIPTING),
                                        [KV_CMD_GROUP_TRANSACTIONS] = IN(TRANSACTION),
                                        [KV_CMD_GROUP_PUBSUB] = IN(PUBSUB),
                                        [KV_CMD_GROUP_CONNECTION] = IN(CONNECTION),
                                        [KV_CMD_GROUP_HYPERLOGLOG] = IN(HYPERLOGLOG),
                                        [KV_CMD_GROUP_GEO] = IN(GEO)};
    bool is_data = (kind == KV_OP_KIND_R || kind == KV_OP_KIND_W) && (row->flags & KV_CMD_EVALS) == 0;
    bool is_typeless = row->group == KV_CMD_GROUP_GENERIC || row->group == KV_CMD_GROUP_SERVER;
    uint32_t in = of_group[row->group] | ((row->flags & KV_CMD_FAST) != 0 ? IN(FAST) : IN(SLOW));
    if (is_data) in |= kind == KV_OP_KIND_W ? IN(WRITE) : IN(READ);
    if ((row->flags & KV_CMD_PATTERNS) != 0) in |= IN(SET) | IN(SORTEDSET) | IN(LIST);
    else if (is_data && is_typeless) in |= IN(KEYSPACE);
    if ((kind == KV_OP_KIND_A && row->right == KV_CMD_RIGHT_ADMIN) || (row->flags & KV_CMD_ADMIN) != 0) in |= IN(ADMIN);
    if ((row->flags & KV_CMD_BLOCKS) != 0) in |= IN(BLOCKING);
    if ((row->flags & KV_CMD_DANGEROUS) != 0) in |= IN(DANGEROUS);
    if ((row->flags & KV_CMD_CONNECTION) != 0) in |= IN(CONNECTION);
    return in;
}

static bool has_option(const struct kv_slice *args, uint32_t from, uint32_t end, const char *options)
{
    for (uint32_t i = from; i < end; i++)
        if (acl_list_has(options, args[i])) return true;
    return false;
}

const char *acl_key_flags(const struct acl_command *c, const struct kv_slice *args, uint32_t count, uint32_t index)
{
    if (c == &acl_commands[KV_OP_SET]) return has_option(args, 2, count, "GET") ? UPDATES : STORES;
    if (c == &acl_commands[KV_OP_BITFIELD]) return has_option(args, 1, count, "SET INCRBY") ? UPDATES : READS;
    if (c == &acl_commands[KV_OP_HGETEX] && has_option(args, 1, count, "EX PX EXAT PXAT PERSIST")) return UPDATES;
    if (c == &acl_commands[KV_OP_DELEX] && count == 1) c = &acl_commands[KV_OP_DEL];
    return c->key_flags[index > 0];
}

uint8_t acl_access_of(const char *flags)
{
    bool writes = strstr(flags, "update") || strstr(flags, "insert") || strstr(flags, "delete");
    return (strstr(flags, "access") ? ACL_READS : 0) | (writes ? ACL_WRITES : 0);
}

/* ---- the list ---- */

const struct acl_command *acl_command_find(struct kv_slice name)
{
    enum kv_op op = kv_op_find(name);
    if (kv_op_is_redis(op)) return &acl_commands[op];
    for (uint32_t i = ACL_GATEWAY_FIRST; i < command_count && acl_commands[i].parent == 0; i++)
        if (acl_word_is(name, acl_commands[i].name)) return &acl_commands[i];
    return nullptr;
}

const struct acl_command *acl_subcommand(const struct acl_command *c, const struct kv_slice *args, uint32_t count)
{
    for (uint32_t i = 0; i < c->subcommand_count && count > 0; i++) {
        const struct acl_command *subcommand = &acl_commands[c->first_subcommand + i];
        if (acl_word_is(args[0], subcommand->name + strlen(c->name) + 1)) return subcommand;
    }
    return c;
}

static void describe(struct acl_command *c, struct kv_op_info info, uint32_t categories)
{
    assert(c < acl_commands + ACL_COMMANDS_MAX && strlen(info.name) < sizeof c->name);
    for (size_t i = 0; info.name[i] != '\0'; i++) c->name[i] = (char)tolower((unsigned char)info.name[i]);
    c->info = info;
    c->info.name = c->name;
    c->categories = categories;
    c->key_flags[0] = c->key_flags[1] = info.kind == KV_OP_KIND_W ? UPDATES : READS;
    for (size_t i = 0; info.key_first != 0 && i < sizeof key_uses / sizeof key_uses[0]; i++) {
        if (!acl_list_has(key_uses[i].commands, kv_str(c->name))) continue;
        c->key_flags[0] = key_uses[i].first;
        c->key_flags[1] = key_uses[i].others != nullptr ? key_uses[i].others : key_uses[i].first;
    }
    for (size_t i = 0; i < 2; i++) c->access[i] = acl_access_of(c->key_flags[i]);
    c->has_key_option = acl_list_has("set bitfield hgetex delex", kv_str(c->name));
}

static void add_gateway_command(struct kv_op_info info, struct kv_op_row row)
{
    struct acl_command *c = &acl_commands[command_count++];
    if (row.group == KV_CMD_GROUP_PUBSUB) info.key_first = 0; /* A shard channel is no key. */
    describe(c, info, (row.flags & KV_CMD_SUBCOMMANDS) != 0 ? IN(SLOW) : categories_of(info.kind, &row));
    c->is_exempt = row.right == KV_CMD_RIGHT_NONE;
    if (acl_list_has("publish spublish", kv_str(c->name))) c->channels = ACL_FIRST_IS_CHANNEL;
    if (acl_list_has("subscribe ssubscribe", kv_str(c->name))) c->channels = ACL_ALL_ARE_CHANNELS;
    if (strcmp(c->name, "psubscribe") == 0) c->channels = ACL_ALL_ARE_PATTERNS;
}

static void add_subcommand(struct acl_command *parent, struct kv_slice word, uint32_t categories)
{
    char name[2 * sizeof parent->name];
    struct kv_op_info info = parent->info;
    const char *text = (const char *)word.data, *end = text + strcspn(text, ":+ ");
    (void)snprintf(name, sizeof name, "%s|%.*s", parent->name, (int)(end - text), text);
    info.name = name;
    info.arity_min = (int16_t)(*end == ':' ? 1 + end[1] - '0' : 1);
    info.arity_max = text[word.size - 1] == '+' ? -1 : info.arity_min;
    if ((categories & IN(READ)) != 0) info.kind = KV_OP_KIND_R, info.key_first = info.key_last = 2, info.key_step = 1;
    else if ((categories & IN(WRITE)) == 0) info.key_first = 0;
    if (parent->subcommand_count++ == 0) parent->first_subcommand = command_count;
    describe(&acl_commands[command_count], info, categories | IN(SLOW));
    acl_commands[command_count++].parent = (uint16_t)(parent - acl_commands);
}

/* A native operation counts as administrative, unless request/access/rules.c judges it as a Redis command. */
[[gnu::constructor(102)]] static void list_commands()
{
    for (enum kv_op op = 1; op <= KV_OP_CODE_MAX; op++) {
        const struct kv_op_info *info = kv_op_info(op);
        if (info == nullptr) continue;
        if (!kv_op_is_redis(op))
            describe(&acl_commands[op], (struct kv_op_info){.name = info->name}, ADMINISTRATIVE | IN(SLOW));
        else if (kv_op_has(op, KV_CMD_SUBCOMMANDS)) describe(&acl_commands[op], *info, IN(SLOW));
        else describe(&acl_commands[op], *info, categories_of(info->kind, kv_op_row(op)));
    }
#define X(name, function, amin, amax, first, last, step, group_, right_, since, summary, ...)                          \
    add_gateway_command((struct kv_op_info){name, KV_OP_KIND_A, amin, amax, first, last, step},                        \
                        (struct kv_op_row){KV_CMD_FLAGS(__VA_ARGS__), .group = KV_CMD_GROUP_##group_,                  \
                                           .right = KV_CMD_RIGHT_##right_});
    RESP_LOCAL_COMMANDS(X)
#undef X
#define X(text, why) describe(&acl_commands[command_count++], (struct kv_op_info){.name = (text), .arity_max = -1}, 0);
    RESP_UNSUPPORTED_COMMANDS(X)
#undef X
    for (size_t i = 0; i < sizeof subcommands / sizeof subcommands[0]; i++) {
        struct acl_command *parent = &acl_commands[acl_command_find(kv_str(subcommands[i].command)) - acl_commands];
        for (struct kv_slice rest = kv_str(subcommands[i].names), word; acl_word_next(&rest, &word);)
            add_subcommand(parent, word, subcommands[i].categories);
    }
}
