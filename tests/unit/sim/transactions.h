#ifndef UNIT_SIM_TRANSACTIONS_H
#define UNIT_SIM_TRANSACTIONS_H
/* Transactions as text, in a range keyspace whose partitions begin at "h" and "p". */
#include "client/wire/txn.h"
#include "server/replica/group/group.h"
#include "server/txn/commit/driver.h"
#include "storage/checkpoint/checkpoint_mem.h"
#include "tests/sim/workloads/txn_locks.h"
#include "tests/unit/sim/commands.h"

static struct kv_txn_body options; /* conditions, flags and idempotency key of the transactions that follow */

static inline void keep_placement(void *context, struct config *c)
{
    (void)context;
    c->coordinator_enabled = false;
}

/* Transactions across partitions that the running nodes have coordinated. */
static inline uint64_t crossed(void)
{
    uint64_t count = 0;
    for (uint32_t node = 1; node <= cluster_size(cluster); node++)
        if (cluster_up(cluster, node)) count += cluster_worker(cluster, node)->replicas->loads.crossed;
    return count;
}

static const struct cluster_options partitioned_options = {.nodes = 3, .tune = keep_placement};

/* Its partitions stay: a range keyspace does not adapt, and the coordinator is off. */
static inline void start_partitioned(void)
{
    start(partitioned_options);
    struct kv_slice splits[] = {kv_str("h"), kv_str("p")};
    struct kv_keyspace k = {.name = kv_str("t"), .partitions = 3, .splits = splits, .split_count = 2, .replicas = 3};
    define_keyspace(KV_OP_KSCREATE, &k);
    options = (struct kv_txn_body){0};
}

static inline void send_body(uint32_t node, const struct kv_txn_body *body, struct answer *a)
{
    struct kv_buf bytes = {0};
    kv_txn_encode(body, &bytes);
    send_args(node, KV_OP_TXN, (struct kv_slice[]){kv_txn_first_key(body), kv_buf_slice(&bytes)}, 2, a);
    kv_buf_free(&bytes);
}

/* `text` is like "INCR a;GET z". */
static inline void send_txn(uint32_t node, const char *text, struct answer *a)
{
    struct kv_slice words[32], *name = words, *word = words;
    struct kv_txn_command commands[8];
    struct kv_txn_body body = options;
    body.commands = commands;
    do {
        *word = kv_slice(text, strcspn(text, " ;"));
        text += word++->size;
        if (*text == ' ') continue;
        commands[body.command_count++] =
            (struct kv_txn_command){kv_op_find(*name), name + 1, (uint32_t)(word - name - 1)};
        name = word;
    } while (*text++ != '\0');
    send_body(node, &body, a);
}

/* The transaction asks for versions, so it locks its keys before it executes. Its reply has them too. */
static inline void send_locking_first(uint32_t node, const char *text, struct answer *a)
{
    options.flags |= KV_TXN_VERSIONS;
    send_txn(node, text, a);
    options.flags &= ~(uint32_t)KV_TXN_VERSIONS;
}

/* Makes the store of a node cold for the next few transactions, whose batches then lock before they execute. */
static inline void make_cold(uint32_t node)
{
    struct worker *w = cluster_worker(cluster, node);
    struct kv_slice row;
    checkpoint_mem_chill(w->o.checkpoint, 1);
    for (uint32_t i = 0; i < 1000; i++)
        ck_assert_int_eq(store_get(w->store, STORE_DATA, kv_slice(&i, sizeof i), kv_str(""), &row), KV_NOT_FOUND);
    checkpoint_mem_chill(w->o.checkpoint, 0);
    ck_assert(store_is_cold(w->store));
}

static inline const char *ask_txn(uint32_t node, const char *text)
{
    send_txn(node, text, &last);
    return wait_for(&last);
}

static inline void run_for(uint64_t duration_ns)
{
    sim_run_until(sim, sim_now_ns(sim) + duration_ns);
}

/* Unlike RUN_UNTIL, it stops at the very event that makes the condition true. */
#define STEP_UNTIL(condition)                                                                                          \
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(10); !(condition);)                                            \
        if (!sim_step(sim) || sim_now_ns(sim) >= end_ns) ck_abort_msg("never happened: %s", #condition);

static inline uint32_t lock_rows(void)
{
    return cluster_lock_rows(cluster, defaults.keyspace);
}

/* Of the newest transaction that the node drives; TXN_PHASES: there is none. */
static inline enum txn_phase phase_at(uint32_t node)
{
    const struct txn_driver *d = cluster_worker(cluster, node)->txn->all;
    return d == NULL ? TXN_PHASES : d->phase;
}

/* KVSPLIT or KVMERGE at a key. */
static inline void send_reshape(uint32_t node, enum kv_op op, const char *key, struct answer *a)
{
    struct kv_key at;
    ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_str(key), &at), KV_OK);
    send_args(node, op, (struct kv_slice[]){kv_key_slice(&at)}, 1, a);
}
#endif
