#include <assert.h>
#include <strings.h>

#include "client/base/text.h"
#include "client/wire/database.h"
#include "client/wire/saga.h"
#include "server/request/access/access_impl.h"

/* The right that an operation needs, and whether it is logged, stand in its row of the table of operations. This file
 * finds the keyspace that the right is about, and knows the few operations whose arguments change the right. */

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

static enum need_audit audit_of(const struct kv_request *q)
{
    /* KVBACKUP is sent thousands of times, so only the start of a backup is logged. */
    if (q->op == KV_OP_KVBACKUP)
        return q->arg_count > 1 && kv_slice_eq(q->args[1], kv_str("PIN")) ? AUDIT_SAMPLED : AUDIT_NEVER;
    if (kv_op_has(q->op, KV_CMD_POLLS) && q->arg_count == 1) return AUDIT_NEVER;
    if (q->op == KV_OP_TXN || (kv_op_is_script(q->op) && kv_op_writes(q->op))) return AUDIT_FLUSH;
    if (kv_op_has(q->op, KV_CMD_SAMPLED)) return AUDIT_SAMPLED;
    return kv_op_has(q->op, KV_CMD_AUDIT) ? AUDIT_ALWAYS : AUDIT_NEVER;
}

static struct need need_on(const struct kv_request *q, enum access_right right, uint32_t keyspace)
{
    return (struct need){.scope = NEED_KEYSPACE, .right = right, .keyspace = keyspace, .audit = audit_of(q)};
}

static struct need need_data(const struct kv_request *q, enum access_right right)
{
    uint32_t keyspace = q->keyspace == KV_KEYSPACE_SYSTEM ? KV_KEYSPACE_DEFAULT : q->keyspace;
    return (struct need){.scope = NEED_DATA, .right = right, .keyspace = keyspace, .audit = audit_of(q)};
}

/* The router goes by the key, or by a partition of the request's keyspace, so the two must agree. */
static struct need need_data_by_key(const struct kv_request *q, enum access_right right)
{
    struct need data = need_data(q, right);
    return keyspace_of_key(q) == data.keyspace ? data : need_on(q, RIGHT_ADMIN, ACCESS_CLUSTER);
}

static struct need need_named(const struct kv_request *q, enum access_right right)
{
    if (q->arg_count == 0) return (struct need){NEED_KEYSPACE, RIGHT_ADMIN, .keyspace = ACCESS_CLUSTER};
    return (struct need){.scope = NEED_NAMED, .right = right, .name = q->args[0], .audit = audit_of(q)};
}

/* Whoever takes a database number receives the writes of all clients that select it. */
static bool concerns_cluster(const struct kv_request *q)
{
    if (q->op == KV_OP_KSSET) return q->arg_count < 2 || !kv_slice_eq(q->args[1], kv_str("PROTECT"));
    if (q->op != KV_OP_KSCREATE || q->arg_count != 2) return false;
    struct kv_arena arena = {0};
    struct kv_keyspace k;
    bool takes_number = kv_keyspace_decode(q->args[1], &arena, &k) == KV_OK && k.database != 0 &&
                        k.database != KV_DATABASE_NONE && k.database != kv_database_number(q->args[0]);
    kv_arena_free(&arena);
    return takes_number;
}

/* A function runs with the rights of whoever calls it, in any keyspace. All keyspaces share the script cache. */
static bool changes_shared_code(const struct kv_request *q)
{
    if (q->op == KV_OP_SCRIPT) return begins_with(q, "flush");
    return q->op == KV_OP_FUNCTION &&
           (begins_with(q, "load") || begins_with(q, "restore") || begins_with(q, "delete") || begins_with(q, "flush"));
}

/* `kvctl ready` counts an empty range. That is no access to data, so no rate limit applies. */
static bool is_probe(const struct kv_request *q)
{
    return q->op == KV_OP_KVCOUNT && q->arg_count == 2 && kv_slice_eq(q->args[0], q->args[1]) &&
           keyspace_of_key(q) == need_data(q, RIGHT_READ).keyspace;
}

struct need need_of(const struct kv_request *q)
{
    if (q->op == KV_OP_JOBOPEN && q->arg_count == 2 && begins_with(q, kv_job_kind_text(KV_JOB_SAGA)))
        return (struct need){.scope = NEED_SAGA};
    if (q->op == KV_OP_ACCESSEDIT && begins_with(q, ACCESS_ADD_EVENTS))
        return (struct need){NEED_EVENTS, RIGHT_ADMIN, .keyspace = ACCESS_CLUSTER, .audit = AUDIT_ALWAYS};
    if (is_probe(q)) return need_on(q, RIGHT_READ, keyspace_of_key(q));
    if (q->op == KV_OP_JOBLIST && q->arg_count > 0) return need_on(q, RIGHT_READ, ACCESS_CLUSTER);
    if (changes_shared_code(q))
        return (struct need){NEED_KEYSPACE, RIGHT_WRITE, .keyspace = ACCESS_CLUSTER, .audit = AUDIT_ALWAYS};
    if (q->op == KV_OP_KVDATABASE && q->arg_count == 2) return (struct need){.scope = NEED_NOTHING}; /* See `denied`. */
    if (kv_op_is_of_keyspaces(q->op) && concerns_cluster(q)) return need_on(q, RIGHT_ADMIN, ACCESS_CLUSTER);
    enum kv_cmd_right right = kv_op_right(q->op);
    assert(right != KV_CMD_RIGHT_NONE); /* only gateway commands have it */
    switch (right) {
    case KV_CMD_RIGHT_READ: return need_data(q, RIGHT_READ);
    case KV_CMD_RIGHT_WRITE: return need_data(q, RIGHT_WRITE);
    case KV_CMD_RIGHT_READ_BY_KEY: return need_data_by_key(q, RIGHT_READ);
    case KV_CMD_RIGHT_WRITE_BY_KEY: return need_data_by_key(q, RIGHT_WRITE);
    case KV_CMD_RIGHT_READ_BY_ID: return need_on(q, RIGHT_READ, keyspace_of_number(q, 1));
    case KV_CMD_RIGHT_WRITE_ALL: return need_on(q, RIGHT_WRITE, ACCESS_CLUSTER);
    case KV_CMD_RIGHT_READ_ALL: return need_on(q, RIGHT_READ, ACCESS_CLUSTER);
    case KV_CMD_RIGHT_READ_BY_NAME: return need_named(q, RIGHT_READ);
    case KV_CMD_RIGHT_ADMIN_BY_NAME: return need_named(q, RIGHT_ADMIN);
    case KV_CMD_RIGHT_ADMIN_BY_KEY: return need_on(q, RIGHT_ADMIN, keyspace_of_key(q));
    case KV_CMD_RIGHT_ADMIN_BY_ID: return need_on(q, RIGHT_ADMIN, keyspace_of_number(q, 0));
    case KV_CMD_RIGHT_MONITOR: return (struct need){.scope = NEED_MONITOR};
    case KV_CMD_RIGHT_JOB: /* view.c judges the reply */
    case KV_CMD_RIGHT_USER: return (struct need){.scope = NEED_NOTHING};
    case KV_CMD_RIGHT_ADMIN:
    case KV_CMD_RIGHT_NODE: /* admit.c refuses it */
    case KV_CMD_RIGHT_NONE: break;
    }
    return need_on(q, RIGHT_ADMIN, ACCESS_CLUSTER);
}

enum access_right access_right_needed(const struct kv_request *q, bool *is_on_cluster)
{
    struct need need = need_of(q);
    *is_on_cluster = need.scope != NEED_DATA;
    return need.right;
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
        only_reads = kv_op_right(txn.commands[i].op) == KV_CMD_RIGHT_READ;
    kv_arena_free(&arena);
    return only_reads;
}

bool need_changes_users(const struct kv_request *q)
{
    return q->op == KV_OP_ACCESSEDIT && q->arg_count >= 2 &&
           (kv_slice_eq(q->args[0], kv_str(ACCESS_SET_USER)) || kv_slice_eq(q->args[0], kv_str(ACCESS_DELETE_USER)));
}
