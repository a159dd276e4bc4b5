#include <strings.h>

#include "client/base/text.h"
#include "client/wire/saga.h"
#include "server/access/access_impl.h"

/* The right that an operation needs follows from its row in the table of operations: a data command reads or writes
 * the request's keyspace. Any other operation needs an administrator of the cluster, unless `rules` asks for less. */

enum rule {
    RULE_DEFAULT,
    RULE_ANY_USER,
    RULE_MONITOR,
    RULE_DATA,          /* a data command, although it names no key */
    RULE_DATA_ENCODED,  /* a data command on the range that begins at its first argument, an encoded key */
    RULE_ADMIN_NAMED,   /* administers the keyspace named by its first argument */
    RULE_ADMIN_ENCODED, /* administers the keyspace of its first argument, an encoded key */
    RULE_ADMIN_READ,    /* for cluster administrators, but changes nothing */
    RULE_ADMIN_WRITE    /* for cluster administrators, and always logged */
};

static const uint8_t rules[KV_OP_CODE_MAX + 1] = {
    /* Clients route by the map, so every user sees the names and boundaries of all keyspaces. */
    [KV_OP_KVMAP] = RULE_ANY_USER,
    [KV_OP_KVPING] = RULE_ANY_USER,
    [KV_OP_KVAWAIT] = RULE_ANY_USER,
    [KV_OP_KSLIST] = RULE_ANY_USER,
    [KV_OP_KSSHOW] = RULE_ANY_USER,
    [KV_OP_KVACCESS] = RULE_ANY_USER,

    [KV_OP_KVSTATUS] = RULE_MONITOR,
    [KV_OP_KVLEFT] = RULE_MONITOR,
    [KV_OP_JOBLIST] = RULE_MONITOR,

    [KV_OP_KVWATCH] = RULE_DATA,
    [KV_OP_KVPUBLISH] = RULE_DATA,
    [KV_OP_KVPUBSUB] = RULE_DATA,
    [KV_OP_KVSCAN] = RULE_DATA_ENCODED,
    [KV_OP_KVCOUNT] = RULE_DATA_ENCODED,
    [KV_OP_KVFLUSH] = RULE_DATA_ENCODED,
    [KV_OP_KVCLEAR] = RULE_DATA_ENCODED,

    [KV_OP_KSCREATE] = RULE_ADMIN_NAMED,
    [KV_OP_KSALTER] = RULE_ADMIN_NAMED,
    [KV_OP_KSDROP] = RULE_ADMIN_NAMED,
    [KV_OP_KVSPLIT] = RULE_ADMIN_ENCODED,
    [KV_OP_KVMERGE] = RULE_ADMIN_ENCODED,

    [KV_OP_ACCESSLIST] = RULE_ADMIN_READ,
    [KV_OP_TXLIST] = RULE_ADMIN_READ,
    /* Sent thousands of times, so only the start of a backup and the flush before a restore are logged. */
    [KV_OP_KVBACKUP] = RULE_ADMIN_READ,
    [KV_OP_KVRESTORE] = RULE_ADMIN_READ,
    [KV_OP_KVMERGEROW] = RULE_ADMIN_READ,
    [KV_OP_KVLOADROWS] = RULE_ADMIN_READ,

    [KV_OP_KVFINALIZE] = RULE_ADMIN_WRITE,
    [KV_OP_KVLOGLEVEL] = RULE_ADMIN_WRITE,
    [KV_OP_KVQUARANTINE] = RULE_ADMIN_WRITE,
    [KV_OP_KVREPLACE] = RULE_ADMIN_WRITE,
    [KV_OP_KVFAULT] = RULE_ADMIN_WRITE,
};

static bool is_flush(enum kv_op op)
{
    return op == KV_OP_FLUSHALL || op == KV_OP_FLUSHDB || op == KV_OP_KVFLUSH || op == KV_OP_KVCLEAR;
}

static enum rule rule_of(enum kv_op op, const struct kv_op_info *info)
{
    if (rules[op] != RULE_DEFAULT) return (enum rule)rules[op];
    if (kv_op_is_directory(op)) return info->kind == KV_OP_KIND_W ? RULE_ADMIN_WRITE : RULE_ADMIN_READ;
    return info->kind != KV_OP_KIND_A && (info->key_first != 0 || kv_op_is_redis(op)) ? RULE_DATA : RULE_DEFAULT;
}

static uint32_t keyspace_of_key(const struct kv_request *q)
{
    return q->arg_count > 0 && q->args[0].size >= 4 ? kv_key_keyspace(q->args[0]) : ACCESS_CLUSTER;
}

static uint32_t keyspace_of_number(const struct kv_request *q, uint32_t at)
{
    uint64_t id;
    return at < q->arg_count && kv_parse_u64(q->args[at], &id) && id <= UINT32_MAX ? (uint32_t)id : ACCESS_CLUSTER;
}

static bool begins_with(const struct kv_request *q, const char *word)
{
    return q->arg_count > 0 && q->args[0].size == strlen(word) &&
           strncasecmp((const char *)q->args[0].data, word, q->args[0].size) == 0;
}

struct need need_of(const struct kv_request *q)
{
    const struct kv_op_info *info = kv_op_info(q->op);
    struct need cluster = {.scope = NEED_KEYSPACE, .right = RIGHT_ADMIN, .keyspace = ACCESS_CLUSTER};
    if (info == NULL) return cluster;
    struct need data = {.scope = NEED_DATA,
                        .right = info->kind == KV_OP_KIND_W ? RIGHT_WRITE : RIGHT_READ,
                        .keyspace = q->keyspace == KV_KEYSPACE_SYSTEM ? KV_KEYSPACE_DEFAULT : q->keyspace,
                        .audit = is_flush(q->op) ? AUDIT_ALWAYS : AUDIT_NEVER};
    if (q->op == KV_OP_JOBSHOW) return (struct need){.scope = NEED_JOB};
    if (q->op == KV_OP_JOBOPEN && q->arg_count == 2 && begins_with(q, kv_job_kind_text(KV_JOB_SAGA)))
        return (struct need){.scope = NEED_SAGA};
    if (q->op == KV_OP_JOBLIST && q->arg_count > 0)
        return (struct need){NEED_KEYSPACE, RIGHT_READ, .keyspace = ACCESS_CLUSTER};
    if (q->op == KV_OP_SCRIPT && begins_with(q, "flush")) data.right = RIGHT_WRITE;
    switch (rule_of(q->op, info)) {
    case RULE_DATA: return data;
    case RULE_ANY_USER: return (struct need){.scope = NEED_NOTHING};
    case RULE_MONITOR: return (struct need){.scope = NEED_MONITOR};
    case RULE_DATA_ENCODED:
        /* The router goes by the key, or by a partition of the request's keyspace, so the two must agree. */
        if (keyspace_of_key(q) == data.keyspace) return data;
        cluster.audit = data.audit;
        return cluster;
    case RULE_ADMIN_NAMED:
        if (q->arg_count == 0) return cluster;
        return (struct need){.scope = NEED_NAMED, .right = RIGHT_ADMIN, .name = q->args[0], .audit = AUDIT_ALWAYS};
    case RULE_ADMIN_ENCODED:
        cluster.keyspace = keyspace_of_key(q);
        cluster.audit = AUDIT_ALWAYS;
        return cluster;
    case RULE_ADMIN_READ:
        if (q->op == KV_OP_KVBACKUP && q->arg_count > 1 && kv_slice_eq(q->args[1], kv_str("PIN")))
            cluster.audit = AUDIT_SAMPLED;
        return cluster;
    case RULE_ADMIN_WRITE: cluster.audit = AUDIT_ALWAYS; return cluster;
    case RULE_DEFAULT: break;
    }
    if (q->op == KV_OP_KVDATABASE) cluster.right = RIGHT_WRITE; /* whoever may write every keyspace */
    if (q->op == KV_OP_KVHOT) return (struct need){NEED_KEYSPACE, RIGHT_READ, .keyspace = keyspace_of_number(q, 1)};
    if (q->op == KV_OP_KVREPAIR) cluster.keyspace = keyspace_of_number(q, 0);
    bool is_polling = (q->op == KV_OP_KVREPAIR || q->op == KV_OP_KVCOMPACT) && q->arg_count == 1;
    cluster.audit = is_polling ? AUDIT_NEVER : AUDIT_SAMPLED;
    return cluster;
}

bool need_is_read_only(const struct kv_request *q)
{
    struct kv_arena arena;
    struct kv_txn_body txn;
    if (q->op != KV_OP_TXN || q->arg_count != 2) return false;
    kv_arena_init(&arena, KV_REQUEST_ARENA_BYTES);
    /* An idempotency key would store a record, and could shadow a writer's. */
    bool only_reads = kv_txn_decode(q->args[1], &arena, &txn) == KV_OK && txn.idempotency_key.size == 0;
    for (uint32_t i = 0; only_reads && i < txn.command_count; i++)
        only_reads = kv_op_info(txn.commands[i].op)->kind == KV_OP_KIND_R;
    kv_arena_free(&arena);
    return only_reads;
}
