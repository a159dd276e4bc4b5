#ifndef UNIT_SIM_FAULTS_TEXT_H
#define UNIT_SIM_FAULTS_TEXT_H
/* Commands as templates, in the keyspace of transactions.h. In a word, '#' is a number that the caller gives and '$' is
 * the keyspace's id. "@k" is the encoded key k, and "-" is empty. */
#include "tests/unit/sim/transactions.h"

enum { WORDS_MAX = 12 };

struct words {
    struct kv_slice at[WORDS_MAX];
    uint32_t count;
    char text[WORDS_MAX][64];
    struct kv_key keys[WORDS_MAX];
};

static inline void words_add(struct words *w, const char *word, size_t size, uint32_t n)
{
    ck_assert_uint_lt(w->count, WORDS_MAX);
    char *text = w->text[w->count];
    size_t used = 0;
    for (const char *c = word; c < word + size; c++) {
        uint32_t number = *c == '#' ? n : defaults.keyspace;
        if (*c != '#' && *c != '$') text[used++] = *c;
        else used += (size_t)snprintf(text + used, sizeof w->text[0] - used, "%u", number);
    }
    struct kv_slice slice = kv_slice(text, text[0] == '-' ? 0 : used);
    if (text[0] == '@') {
        ck_assert_int_eq(kv_key_range(defaults.keyspace, kv_slice(text + 1, used - 1), &w->keys[w->count]), KV_OK);
        slice = kv_key_slice(&w->keys[w->count]);
    }
    w->at[w->count++] = slice;
}

static inline void send_text(uint32_t node, const char *command, uint32_t n, struct answer *a)
{
    struct words w = {0};
    do {
        size_t size = strcspn(command, " ");
        words_add(&w, command, size, n);
        command += size;
    } while (*command++ == ' ');
    send_args(node, kv_op_find(w.at[0]), w.at + 1, w.count - 1, a);
}

static inline const char *ask_text(uint32_t node, const char *command, uint32_t n)
{
    send_text(node, command, n, &last);
    const char *reply = wait_for(&last);
    ck_assert_msg(last.err == KV_OK && reply[0] != '-', "%s: %s %s", command, kv_err_name(last.err), reply);
    return reply;
}

static inline struct group *replica_of(uint32_t node, const char *key)
{
    struct worker *w = cluster_worker(cluster, node);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return worker_group(w, p->id);
}

static inline void lead_at(uint32_t node, const char *key)
{
    char command[32];
    (void)snprintf(command, sizeof command, "KVLEAD %u %u", replica_of(1, key)->id, node);
    for (int tries = 0; !group_leads(replica_of(node, key)) || leader_of(key) != node; tries++) {
        ck_assert_int_lt(tries, 50);
        ask(node, command); /* so that it stays there */
        for (uint32_t from = 1; from <= 3; from++) {
            struct group *g = replica_of(from, key);
            if (from == node || !group_leads(g)) continue;
            raft_transfer(g->raft, replica_of(node, key)->replica, env_now_ns(g->w->env));
            group_touch(g);
        }
        run_for(KV_MS(50));
    }
}

static inline void enable_feed(void)
{
    struct kv_keyspace k = *keyspaces_find(cluster_worker(cluster, 1), defaults.keyspace);
    k.name = kv_str("t");
    k.alters_feed = true;
    k.feed_ms = 60000;
    define_keyspace(KV_OP_KSALTER, &k);
    run_for(KV_SECONDS(1)); /* until the partitions have it */
}

static inline void finish_with_same_rows(void)
{
    char why[256];
    settle();
    ck_assert_msg(cluster_same_rows(cluster, why, sizeof why), "%s", why);
    for (uint32_t node = 1; node <= 3; node++) ck_assert(!cluster_worker(cluster, node)->poisoned);
    finish();
}
#endif
