#include "server/commands/txn/txn_batch.h"
#include "server/commands/txn/txn_plan.h"
#include "server/commands/txn/txn_step.h"
#include "tools/kvlog/salvage.h"

/* Transactions in a salvage. Lock rows are kept in `newer` from the start, so that it holds all that are left. */

void salvage_txn_keys(struct salvage *s, const struct kv_key_rule *rule, const struct command *c)
{
    struct txn_step step;
    struct txn_item item;
    struct store_op read;
    if (c->op == KV_OP_TXBATCH && c->arg_count == TXN_BATCH_ARGS)
        for (struct kv_slice reads = c->args[TXN_BATCH_READS]; txn_change_next(&reads, &read);)
            salvage_want(s, rule->kind, read.row.key);
    if (c->arg_count != 2) return;
    if (txn_is_step(c->op) && txn_step_parse(c->args[1], &step))
        while (txn_item_next(&step.items, &item)) salvage_want(s, rule->kind, item.key);
    if (c->op != KV_OP_TXN) return;
    struct txn_plan plan;
    if (txn_plan_make(&plan, rule, &(struct kv_txn_command){c->op, c->args, c->arg_count}) == KV_OK)
        for (uint32_t i = 0; i < plan.key_count; i++) salvage_want(s, rule->kind, plan.keys[i].key);
    txn_plan_free(&plan);
}

bool salvage_txn_has_lock(struct salvage *s, const struct salvage_group *g, uint32_t flags)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct memtable_cursor cursor;
    struct store_row row;
    struct txn_lock lock;
    bool is_deleted;
    if (!memtable_seek(s->newer, STORE_LOCKS, range.from, &cursor)) s->out_of_memory = true;
    while (!s->out_of_memory && memtable_next(&cursor, &row, &is_deleted) && kv_range_has(range, row.key))
        if (!is_deleted && txn_lock_parse(&row, &lock) && (lock.step.flags & flags) == flags) return true;
    return false;
}

bool salvage_txn_is_held_back(struct salvage *s, const struct salvage_group *g, const struct command *c)
{
    const struct kv_op_info *info = kv_op_info(c->op);
    return info != NULL && (info->key_first != 0 || kv_op_has(c->op, KV_CMD_FLUSH)) &&
           salvage_txn_has_lock(s, g, TXN_STEP_RESERVES);
}

static bool collect_committed(struct salvage *s, struct kv_buf *items)
{
    struct memtable_cursor cursor;
    struct store_row row;
    struct txn_lock lock;
    bool is_deleted;
    if (!memtable_seek(s->newer, STORE_LOCKS, kv_slice(NULL, 0), &cursor)) return false;
    while (memtable_next(&cursor, &row, &is_deleted))
        if (!is_deleted && txn_lock_parse(&row, &lock)) kv_buf_append_slice(items, txn_lock_items(&lock));
    return !items->failed;
}

static bool resolve(struct salvage *s, struct txn_item item)
{
    struct store_row row = {.class = STORE_LOCKS, .key = item.key};
    struct txn_lock lock;
    if (memtable_get(s->newer, row.class, row.key, row.sub, &row.value) != MEMTABLE_VALUE) return true;
    if (!txn_lock_parse(&row, &lock) || kv_version_cmp(lock.grant, item.grant) != 0) return true;
    struct kv_slice effects = item.data.size > 0 ? item.data : txn_lock_effects(&lock);
    for (struct store_op op; txn_change_next(&effects, &op);)
        if (!salvage_apply(s, &op, 1, false)) return false;
    return true;
}

enum kv_err salvage_txn_complete(struct salvage *stores, uint32_t count)
{
    struct kv_buf items = {0};
    struct txn_item item;
    bool ok = true;
    for (uint32_t i = 0; i < count && ok; i++) ok = collect_committed(&stores[i], &items);
    for (struct kv_slice rest = kv_buf_slice(&items); ok && txn_item_next(&rest, &item);)
        for (uint32_t i = 0; i < count && ok; i++) ok = resolve(&stores[i], item);
    kv_buf_free(&items);
    return ok ? KV_OK : KV_BUSY;
}
