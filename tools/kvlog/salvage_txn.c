#include <inttypes.h>
#include <stdio.h>

#include "server/commands/txn/txn_batch.h"
#include "server/commands/txn/txn_outcome.h"
#include "server/commands/txn/txn_plan.h"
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
        if (!is_deleted && txn_lock_parse(&row, &lock) && !txn_lock_is_vote(&lock) &&
            (lock.step.flags & flags) == flags)
            return true;
    return false;
}

bool salvage_txn_is_held_back(struct salvage *s, const struct salvage_group *g, const struct command *c)
{
    const struct kv_op_info *info = kv_op_info(c->op);
    if (c->op == KV_OP_SPLIT) return salvage_txn_has_lock(s, g, TXN_STEP_FLUSHES);
    return info != NULL && (info->key_first != 0 || kv_op_has(c->op, KV_CMD_FLUSH)) &&
           salvage_txn_has_lock(s, g, TXN_STEP_RESERVES);
}

/* These are the locks of one store. Without a store, each lock is that of the store whose replica is ahead. */
struct salvage_cut {
    struct txn_cut cut;
    const struct salvage *store;
    struct salvage_owners *owners;
};

static bool lock_find(struct txn_cut *cut, struct kv_slice key, struct txn_lock *out)
{
    const struct salvage_cut *c = container_of(cut, struct salvage_cut, cut);
    const struct salvage *s = c->store;
    struct store_row row = {.class = STORE_LOCKS, .key = key};
    if (s == NULL && salvage_owner(c->owners, key, &s) == NULL) return false;
    return memtable_get(s->newer, row.class, row.key, row.sub, &row.value) == MEMTABLE_VALUE &&
           txn_lock_parse(&row, out);
}

static bool lacks_partition(struct txn_cut *cut, struct kv_slice key)
{
    const struct salvage *store;
    return salvage_owner(container_of(cut, struct salvage_cut, cut)->owners, key, &store) == NULL;
}

/* Lists the rows of the primaries whose transactions have committed. A commit record is final in any store, but a
 * store that is behind may show a vote that has since been withdrawn. */
static bool collect_committed(struct salvage *s, struct salvage_owners *owners, struct kv_buf *primaries)
{
    struct salvage_cut newest = {{lock_find, lacks_partition}, .owners = owners};
    struct memtable_cursor cursor;
    struct store_row row;
    struct txn_lock lock;
    bool is_deleted;
    if (!memtable_seek(s->newer, STORE_LOCKS, kv_slice(NULL, 0), &cursor)) return false;
    while (memtable_next(&cursor, &row, &is_deleted)) {
        const struct salvage *owner = s;
        if (is_deleted || !txn_lock_parse(&row, &lock)) continue;
        enum txn_outcome outcome = txn_cut_outcome(&newest.cut, &lock);
        if (outcome == TXN_OUTCOME_IN_DOUBT)
            (void)fprintf(stderr,
                          "%stransaction %016" PRIx64 " is left out: it may have committed, but no directory has "
                          "one of its partitions\n",
                          s->k->place, lock.step.id.nonce[0]);
        if (outcome != TXN_OUTCOME_COMMITTED) continue;
        if (!txn_lock_is_committed(&lock)) (void)salvage_owner(owners, row.key, &owner);
        if (owner == s) txn_item_put(primaries, &(struct txn_item){.key = row.key, .data = row.value});
    }
    return !primaries->failed;
}

static bool apply_effects(struct salvage *s, struct kv_slice effects)
{
    for (struct store_op op; txn_change_next(&effects, &op);)
        if (!salvage_apply(s, &op, 1, false)) return false;
    return true;
}

static bool resolve(struct salvage *s, const struct txn_lock *primary)
{
    struct salvage_cut own = {{.find = lock_find}, .store = s};
    struct kv_slice items = txn_lock_items(primary), effects;
    for (struct txn_item item; txn_item_next(&items, &item);)
        if (txn_cut_effects(&own.cut, primary, &item, &effects) &&
            !(apply_effects(s, effects) && apply_effects(s, item.data)))
            return false;
    return true;
}

enum kv_err salvage_txn_complete(struct salvage *stores, uint32_t count)
{
    struct salvage_owners owners = {.stores = stores, .count = count};
    struct kv_buf primaries = {0};
    struct txn_item row;
    struct txn_lock primary;
    bool ok = true;
    for (uint32_t i = 0; i < count && ok; i++) ok = collect_committed(&stores[i], &owners, &primaries);
    for (struct kv_slice rest = kv_buf_slice(&primaries); ok && txn_item_next(&rest, &row);) {
        ok = txn_lock_parse(&(struct store_row){.class = STORE_LOCKS, .key = row.key, .value = row.data}, &primary);
        for (uint32_t i = 0; i < count && ok; i++) ok = resolve(&stores[i], &primary);
    }
    kv_buf_free(&primaries);
    return ok ? KV_OK : KV_BUSY;
}
