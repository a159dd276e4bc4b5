#ifndef UNIT_SIM_OLD_ROWS_H
#define UNIT_SIM_OLD_ROWS_H
/* Plants rows that only log entries of old feature levels write, into a cluster that has a replica of every partition
 * on every node. Between old_rows_begin() and old_rows_end() all nodes are down. */
#include "storage/format/backup_record.h"
#include "storage/store/key_index.h"
#include "tests/sim/commands/model.h"
#include "tests/unit/sim/commands.h"

static struct kv_key_rule old_rows_rule; /* of `defaults.keyspace` */

static inline void old_rows_begin(void)
{
    old_rows_rule = keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace)->rule;
    settle();
    for (uint32_t node = 1; node <= cluster_size(cluster); node++)
        store_checkpoint(cluster_worker(cluster, node)->store, NULL);
    run_ms(1000);
    for (uint32_t node = 1; node <= cluster_size(cluster); node++) cluster_crash(cluster, node, SIM_KILL);
}

/* Plants what a command of that feature level writes into an empty keyspace with that rule. */
static inline void old_rows_plant(struct kv_key_rule rule, uint32_t level, const struct kv_txn_command *c)
{
    struct model m;
    struct kv_buf reply = {0}, rows = {0};
    model_init(&m, rule.kind);
    m.rule = rule;
    struct exec x = model_context(&m);
    x.feature = level;
    x.reply = &reply;
    x.rows = &rows;
    ck_assert_int_eq(exec_run(&x, c->op, c->args, c->arg_count), KV_OK);
    ck_assert_uint_gt(x.op_count, 0);
    for (uint32_t node = 1; node <= cluster_size(cluster); node++) {
        struct indexer indexer;
        ck_assert_int_eq(indexer_begin(&indexer, node_of(cluster, node)->checkpoint), KV_OK);
        for (const struct store_op *op = x.ops; op < x.ops + x.op_count; op++) {
            ck_assert(op->kind == STORE_PUT && (c->op != KV_OP_KVRESTORE || op->row.class == STORE_ELEMENTS));
            ck_assert_int_eq(indexer_put(&indexer, &op->row), KV_OK);
        }
        ck_assert_int_eq(indexer_commit(&indexer), KV_OK);
    }
    exec_free(&x);
    kv_buf_free(&reply);
    kv_buf_free(&rows);
    model_clear(&m);
}

/* What KVRESTORE wrote at level 2: elements that have no head, even where a partition boundary cuts their anchor. */
static inline void old_rows_plant_restore(const char *key, struct kv_slice record)
{
    struct kv_slice args[] = {kv_str(key), record};
    old_rows_plant(old_rows_rule, 2, &(struct kv_txn_command){KV_OP_KVRESTORE, args, 2});
}

static inline void old_rows_plant_element(const char *key, struct kv_slice suffix)
{
    struct kv_buf record = {0};
    kv_buf_append_u8(&record, BACKUP_ELEMENTS);
    backup_put_element(&record, suffix, kv_str(""));
    old_rows_plant_restore(key, kv_buf_slice(&record));
    kv_buf_free(&record);
}

static inline void old_rows_end(void)
{
    for (uint32_t node = 1; node <= cluster_size(cluster); node++) ck_assert(cluster_start(cluster, node));
    run_ms(3000);
    settle();
}
#endif
