#ifndef UNIT_SIM_COMMANDS_H
#define UNIT_SIM_COMMANDS_H
/* A simulated cluster whose nodes take commands as text, for tests of what clients see. */
#include <sodium.h>

#include "client/base/hash.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/core/limits.h"
#include "server/request/request.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/unit.h"

static struct sim *sim;
static struct cluster *cluster;
static struct kv_request defaults; /* keyspace, level and idempotency key of the commands that follow */
static uint32_t links_dropped;
/* Unless it is 0, the commands that follow keep their order with the others of that number, as on a Redis connection. */
static uint32_t connection_number;
static struct order_connection connection_queues[8][64]; /* by node and number */

struct answer {
    bool done;
    enum kv_err err;
    enum kv_applied applied;
    struct kv_version version;
    struct kv_buf text; /* the value, or else the detail; ends in a zero byte */
};
static struct answer last; /* of ask() and ask_args() */

static inline void run_ms(uint64_t ms)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(ms));
}

#define RUN_UNTIL(condition)                                                                                           \
    for (uint64_t end_ns = sim_now_ns(sim) + KV_SECONDS(30); !(condition);) {                                          \
        ck_assert_msg(sim_now_ns(sim) < end_ns, "never happened: %s", #condition);                                     \
        sim_run_until(sim, sim_now_ns(sim) + KV_MS(1));                                                                \
    }

static inline void settle(void)
{
    char why[256];
    RUN_UNTIL(cluster_settled(cluster, why, sizeof why))
}

static inline bool has_member(const struct descriptor *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->replica_count; i++)
        if (d->replicas[i].node == node) return true;
    return false;
}

static inline void count_links_dropped(void *context, uint32_t node, const char *event)
{
    (void)context, (void)node;
    links_dropped += strcmp(event, "link-down") == 0;
}

/* A `tune`: leaders answer reads at once, and for a moment without a majority. */
static inline void read_by_leases(void *context, struct config *c)
{
    (void)context;
    c->raft_lease_reads = true;
}

/* A cluster that share_start() has started before Check forks the test cases, so that each of them has a copy. */
static struct {
    struct cluster_options options;
    struct sim *sim;
    struct cluster *cluster; /* nullptr: there is none, or this case has taken it. */
    uint64_t settings_hash;
} shared_start;

/* Creates `sim` and `cluster`, and returns a hash of all settings that decide how the cluster starts. */
static inline uint64_t create_cluster(struct cluster_options o)
{
    uint64_t hash = kv_hash64(kv_slice(&o, sizeof o), kv_hash64(kv_slice(&server_limits, sizeof server_limits), 0));
    ck_assert_int_ge(sodium_init(), 0);
    o.sim = sim = sim_create(&(struct sim_options){
        .seed = 1, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = 100000, .delay_max_ns = 100000}});
    o.sync_min_ns = o.sync_max_ns = KV_MS(1);
    o.event = count_links_dropped;
    cluster = cluster_create(&o);
    ck_assert_ptr_nonnull(cluster);
    for (uint32_t node = 1; node <= o.nodes; node++)
        hash = kv_hash64(kv_slice(cluster_config(cluster, node), sizeof(struct config)), hash);
    return hash;
}

static inline void start_nodes(void)
{
    for (uint32_t node = 1; node <= cluster->o.nodes - cluster->o.late; node++) ck_assert(cluster_start(cluster, node));
    sim_run_until(sim, KV_SECONDS(10)); /* leaders are balanced by then */
    settle();
}

static inline void start(struct cluster_options o)
{
    if (create_cluster(o) == shared_start.settings_hash && shared_start.cluster != nullptr) {
        cluster_destroy(cluster);
        sim_destroy(sim);
        sim = shared_start.sim;
        cluster = shared_start.cluster;
        shared_start.cluster = nullptr;
    } else {
        start_nodes();
    }
    defaults = (struct kv_request){.keyspace = KV_KEYSPACE_DEFAULT};
    links_dropped = connection_number = 0;
    memset(connection_queues, 0, sizeof connection_queues);
}

static inline void shared_start_make(void)
{
    shared_start.settings_hash = create_cluster(shared_start.options);
    start_nodes();
    shared_start.sim = sim;
    shared_start.cluster = cluster;
    sim = nullptr;
    cluster = nullptr;
}

static inline void shared_start_free(void)
{
    if (shared_start.cluster == nullptr) return;
    cluster_destroy(shared_start.cluster);
    sim_destroy(shared_start.sim);
    shared_start.cluster = nullptr;
}

/* Simulates start(o) once for all tests of `tc`. They get the same cluster as without this, only sooner. A test that
 * has other options, another configuration or other server_limits starts its own. */
static inline void share_start(TCase *tc, struct cluster_options o)
{
    shared_start.options = o;
    tcase_add_unchecked_fixture(tc, shared_start_make, shared_start_free);
    tcase_add_checked_fixture(tc, nullptr, shared_start_free);
}

/* UNIT_MAIN() with share_start(). */
#define SHARED_START_MAIN(name, options, ...)                                                                          \
    int main(void)                                                                                                     \
    {                                                                                                                  \
        const TTest *const tests[] = {__VA_ARGS__};                                                                    \
        Suite *suite = suite_create(name);                                                                             \
        TCase *tc = tcase_create(name);                                                                                \
        tcase_set_timeout(tc, 30);                                                                                     \
        share_start(tc, options);                                                                                      \
        for (size_t i = 0; i < sizeof tests / sizeof tests[0]; i++) tcase_add_test(tc, tests[i]);                      \
        suite_add_tcase(suite, tc);                                                                                    \
        return unit_finish(suite);                                                                                     \
    }

static inline void finish(void)
{
    cluster_destroy(cluster);
    sim_destroy(sim);
    kv_buf_free(&last.text);
}

static inline void keep_answer(struct request *r, const struct kv_reply *reply)
{
    struct answer *a = r->owner;
    kv_buf_free(&a->text);
    *a = (struct answer){.done = true, .err = reply->err, .applied = reply->applied, .version = reply->version};
    kv_buf_append_slice(&a->text, reply->value.size > 0 ? reply->value : reply->detail);
    kv_buf_append_u8(&a->text, 0);
}

/* Does for a request what a gateway does, and starts it. */
static inline void start_on_connection(struct request *r, uint32_t number)
{
    struct client_command *command = client_command_begin(r);
    if (number != 0) {
        struct order_connection *c = &connection_queues[r->w->node_id][number];
        if (r->owner_id == 0) r->owner_id = c->last_id + 1;
        command->started_ns = env_now_ns(r->w->env);
        if (r->body.deadline_ms == 0) r->patient_ns = command->started_ns;
        ck_assert(order_append(c, r, 0));
    }
    request_start(r);
}

static inline void send_args(uint32_t node, enum kv_op op, const struct kv_slice *args, uint32_t count,
                             struct answer *a)
{
    struct request *r = request_make(cluster_worker(cluster, node));
    ck_assert_ptr_nonnull(r);
    worker_clock_forget(r->w);
    r->body = defaults;
    r->body.op = op;
    r->body.args = args;
    r->body.arg_count = count;
    r->done = keep_answer;
    r->owner = a;
    a->done = false;
    start_on_connection(r, connection_number);
}

static inline const char *wait_for(const struct answer *a)
{
    RUN_UNTIL(a->done)
    return (const char *)a->text.data;
}

static inline const char *ask_args(uint32_t node, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    send_args(node, op, args, count, &last);
    return wait_for(&last);
}

static inline void send_line(uint32_t node, const char *command, struct answer *a)
{
    struct kv_slice words[16];
    uint32_t count = 0;
    do {
        words[count] = kv_slice(command, strcspn(command, " "));
        command += words[count++].size;
    } while (*command++ == ' ' && count < 16);
    send_args(node, kv_op_find(words[0]), words + 1, count - 1, a);
}

static inline const char *ask(uint32_t node, const char *command)
{
    send_line(node, command, &last);
    return wait_for(&last);
}

/* KSCREATE or KSALTER; the commands that follow go to that keyspace. */
static inline void define_keyspace(enum kv_op op, const struct kv_keyspace *k)
{
    struct kv_buf bytes = {0};
    kv_keyspace_encode(k, &bytes);
    const char *reply = ask_args(1, op, (struct kv_slice[]){k->name, kv_buf_slice(&bytes)}, 2);
    ck_assert_msg(last.err == KV_OK, "%s", reply);
    kv_buf_free(&bytes);
    if (op == KV_OP_KSCREATE) sim_run_until(sim, sim_now_ns(sim) + KV_SECONDS(3));
    defaults.keyspace = keyspaces_named(cluster_worker(cluster, 1), k->name)->id;
}

/* As node 1 knows it. */
static inline uint32_t leader_of(const char *key)
{
    struct worker *w = cluster_worker(cluster, 1);
    struct partition *p = NULL;
    ck_assert_int_eq(request_partition_of(w, &keyspaces_find(w, defaults.keyspace)->rule, kv_str(key), &p), KV_OK);
    return map_leader(p);
}
#endif
