#ifndef TESTS_UNIT_SIM_CALM_CLUSTER_H
#define TESTS_UNIT_SIM_CALM_CLUSTER_H
#include "server/request/request.h"
#include "tests/sim/cluster_impl.h"
#include "tests/unit/unit.h"
#include <stdio.h>

/* A simulated cluster without faults, whose requests return at once and are answered as time passes. */
static struct sim *sim;
static struct cluster *cluster;
static uint32_t answers;
static enum kv_err last;
static char said[4096]; /* the last answer's value, or why there is none */

static void run(uint64_t ms)
{
    sim_run_until(sim, sim_now_ns(sim) + KV_MS(ms));
}

/* No node runs yet. */
static inline void prepare(uint32_t nodes, void (*tune)(void *context, struct config *c))
{
    answers = 0;
    sim = sim_create(&(struct sim_options){
        .seed = 17, .wall_start_ms = 1767225600000, .net = {.delay_min_ns = KV_MS(1), .delay_max_ns = KV_MS(2)}});
    cluster = cluster_create(&(struct cluster_options){.sim = sim,
                                                       .nodes = nodes,
                                                       .replicas = nodes < 3 ? nodes : 3,
                                                       .seed = 17,
                                                       .sync_min_ns = KV_MS(1),
                                                       .sync_max_ns = KV_MS(1),
                                                       .tune = tune});
}

static inline void begin_tuned(uint32_t nodes, void (*tune)(void *context, struct config *c))
{
    prepare(nodes, tune);
    for (uint32_t node = 1; node <= nodes; node++) ck_assert(cluster_start(cluster, node));
    run(5000);
}

static inline void end(void)
{
    char why[256];
    ck_assert_msg(cluster_check(cluster, why, sizeof why), "%s", why);
    cluster_destroy(cluster);
    sim_destroy(sim);
}

static void answered(struct request *r, const struct kv_reply *reply)
{
    struct kv_slice text = reply->err == KV_OK ? reply->value : reply->detail;
    (void)r;
    answers++;
    last = reply->err;
    snprintf(said, sizeof said, "%.*s", (int)text.size, text.size == 0 ? "" : (const char *)text.data);
}

static inline void ask(uint32_t node, enum kv_op op, const char *a, const char *b, const char *c)
{
    struct kv_slice args[3] = {kv_str(a == NULL ? "" : a), kv_str(b == NULL ? "" : b), kv_str(c == NULL ? "" : c)};
    struct request *r = request_make(cluster_worker(cluster, node));
    ck_assert_ptr_nonnull(r);
    r->done = answered;
    r->body = (struct kv_request){.op = op,
                                  .args = args,
                                  .arg_count = 0u + (a != NULL) + (b != NULL) + (c != NULL),
                                  .keyspace = KV_KEYSPACE_DEFAULT};
    request_start(r);
}
#endif
