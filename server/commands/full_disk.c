#include "server/commands/full_disk.h"

#include <assert.h>
#include <strings.h>

#include "client/wire/job.h"
#include "client/wire/txn.h"
#include "server/commands/txn/txn_batch.h"
#include "server/commands/txn/txn_step.h"

typedef bool command_test(enum kv_op op, const struct kv_slice *args, uint32_t arg_count);

static bool txn_adds_data(struct kv_slice bytes, command_test *adds_data)
{
    struct kv_arena arena = {0};
    struct kv_txn_body t;
    bool adds = kv_txn_decode(bytes, &arena, &t) != KV_OK;
    for (uint32_t i = 0; !adds && i < t.command_count; i++) {
        const struct kv_txn_command *c = &t.commands[i];
        adds = c->op == KV_OP_TXN || adds_data(c->op, c->args, c->arg_count);
    }
    kv_arena_free(&arena);
    return adds;
}

static bool is_word(struct kv_slice arg, const char *word)
{
    return arg.size == strlen(word) && strncasecmp((const char *)arg.data, word, arg.size) == 0;
}

static bool changes_add_data(struct kv_slice changes)
{
    for (struct store_op op; txn_change_next(&changes, &op);)
        if (op.kind == STORE_PUT) return true;
    return false;
}

bool command_adds_data(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    struct txn_step step;
    struct txn_batch_header batch;
    if (!kv_op_has(op, KV_CMD_ADDS)) return false;
    assert(kv_op_writes(op));
    if (arg_count == 0) return true;
    const struct kv_op_info *info = kv_op_info(op);
    if (info->key_last == KV_KEYS_RADIUS) return kv_op_key_args(info, args, arg_count).count > 1; /* it stores */
    if (op == KV_OP_XGROUP) return !is_word(args[0], "destroy") && !is_word(args[0], "delconsumer");
    if (op == KV_OP_ARCHIVELOAD && arg_count >= 4) return changes_add_data(args[3]);
    if (op == KV_OP_JOBOPEN) return is_word(args[0], kv_job_kind_text(KV_JOB_SAGA));
    if (op == KV_OP_TXN && arg_count == 2) return txn_adds_data(args[1], command_adds_data);
    if (op == KV_OP_TXBATCH) return !txn_batch_header_parse(args[TXN_BATCH_HEADER], &batch) || batch.adds_data;
    if ((op == KV_OP_TXLOCK || op == KV_OP_TXPREPARE) && arg_count == 2)
        return !txn_step_parse(args[1], &step) || (step.flags & TXN_STEP_ADDS_DATA) != 0;
    return true;
}

bool command_needs_budget(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    if (op == KV_OP_TXN && arg_count == 2) return txn_adds_data(args[1], command_needs_budget);
    if (op == KV_OP_TXMARK) return false;
    bool is_free_in_redis = kv_op_is_redis(op) && !kv_op_has(op, KV_CMD_OOM | KV_CMD_SUBCOMMANDS);
    return !is_free_in_redis && command_adds_data(op, args, arg_count);
}

uint64_t command_stager(enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    struct txn_step step;
    bool is_chunk = op == KV_OP_TXSTAGE && arg_count == 2 && txn_step_parse(args[1], &step);
    return is_chunk && (step.flags & TXN_STEP_NEEDS_BUDGET) != 0 ? step.id.nonce[0] : 0;
}

enum write_source command_source(enum kv_op op)
{
    enum kv_cmd_route route = kv_op_route(op);
    if (route == KV_CMD_ROUTE_STEP || op == KV_OP_TXBATCH) return WRITE_OF_TXN;
    bool is_of_keys = route == KV_CMD_ROUTE_KEYS || route == KV_CMD_ROUTE_TXN;
    return is_of_keys && op != KV_OP_KVRANKSTEP ? WRITE_OF_CLIENT : WRITE_OF_UPKEEP;
}
