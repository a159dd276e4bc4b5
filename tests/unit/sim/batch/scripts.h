#ifndef UNIT_SIM_BATCH_SCRIPTS_H
#define UNIT_SIM_BATCH_SCRIPTS_H
/* Scripts with one declared key, in the keyspace of transactions.h. */
#include "server/replica/group/group.h"
#include "tests/unit/sim/transactions.h"

#define INCR "return redis.call('incr', KEYS[1])"

static inline void send_script(uint32_t node, enum kv_op op, const char *source, const char *key, struct answer *a)
{
    send_args(node, op, (struct kv_slice[]){kv_str(source), kv_str("1"), kv_str(key)}, 3, a);
}

static inline const char *ask_script(uint32_t node, enum kv_op op, const char *source, const char *key)
{
    send_script(node, op, source, key, &last);
    return wait_for(&last);
}

/* Storing a source takes a commit, which would set its first requests apart. */
static inline void teach(const char *source)
{
    for (uint32_t node = 1; node <= 3; node++)
        ask_args(node, KV_OP_SCRIPT, (struct kv_slice[]){kv_str("LOAD"), kv_str(source)}, 2);
}

static inline int number_of(struct answer *a)
{
    const char *reply = wait_for(a);
    ck_assert_msg(a->err == KV_OK && reply[0] == ':', "%s: %s", kv_err_name(a->err), reply);
    int number = (int)strtol(reply + 1, NULL, 10);
    kv_buf_free(&a->text);
    return number;
}

/* Of the key's partition, at its leader. */
static inline uint64_t applied_at(const char *key)
{
    struct worker *w = cluster_worker(cluster, leader_of(key));
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return group_of(p)->applied;
}

static inline void finish_alike(void)
{
    char why[256];
    RUN_UNTIL(lock_rows() == 0)
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    server_limits = server_limits_default;
    finish();
}
#endif
