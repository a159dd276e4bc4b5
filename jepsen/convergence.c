#include "jepsen/convergence.h"

#include "jepsen/clients/steps.h"

enum { REPAIR_S = 40, AGAIN_MS = 300, CALL_MS = 10000, OUTPUT_BYTES = 1024 };

bool convergence_keyspace_create(struct run *r)
{
    const struct ap_keyspace *k = r->options.workload->ap;
    char out[OUTPUT_BYTES];
    const char *const words[] = {"keyspace",
                                 "create",
                                 WORKLOAD_KEYSPACE,
                                 "--partition",
                                 "hash:8",
                                 "--mode",
                                 "ap",
                                 "--conflict",
                                 k->conflict,
                                 "--read-quorum",
                                 k->quorum,
                                 "--write-quorum",
                                 k->quorum,
                                 k->is_strict ? "--strict" : "--sloppy",
                                 NULL};
    if (run_kvctl(r, words, out, sizeof out)) return true;
    run_fail(r, "kvctl keyspace create: %.240s", out);
    return false;
}

static bool repair(struct run *r)
{
    char out[OUTPUT_BYTES];
    uint64_t until_ns = run_now_ns(r) + KV_SECONDS(REPAIR_S);
    while (
        !run_kvctl(r, (const char *const[]){"repair", WORKLOAD_KEYSPACE, "--timeout", "10s", NULL}, out, sizeof out)) {
        if (run_now_ns(r) > until_ns || r->interrupted) {
            run_fail(r, "convergence: kvctl repair does not finish in %d s: %.200s", REPAIR_S, out);
            return false;
        }
        run_until(r, run_never, KV_MS(AGAIN_MS));
    }
    return true;
}

struct reader {
    struct run *run;
    struct kv_client *client;
    struct kv_call call;
    struct kv_buf reply;
    bool is_answered, is_closed;
};

static void answered(struct kv_call *call)
{
    struct reader *x = call->context;
    x->is_answered = true;
    kv_buf_clear(&x->reply);
    kv_buf_append_slice(&x->reply, call->result.value);
}

static void closed(void *context)
{
    *(bool *)context = true;
}

static bool read_at(struct reader *x, const struct step *s, uint32_t node)
{
    struct step_command c;
    step_command(s, NULL, &c);
    x->call = (struct kv_call){.op = c.op,
                               .args = c.args,
                               .arg_count = c.arg_count,
                               .node = node,
                               .read_quorum = 1,
                               .timeout_ms = CALL_MS,
                               .done = answered,
                               .context = x};
    x->is_answered = false;
    kv_client_call(x->client, &x->call);
    while (!x->is_answered) env_uv_run_once(x->run->uv);
    if (x->call.result.err == KV_OK) return true;
    run_fail(x->run, "convergence: %s through node %u: %.200s", s->key, node, x->call.result.text);
    return false;
}

static bool key_agrees(struct reader *x, uint32_t i)
{
    struct run *r = x->run;
    struct op op;
    struct kv_buf first = {0};
    bool agrees = true;
    plan_final_read(&r->plan, i, &op);
    for (uint32_t node = 1; node <= r->nodes.count && agrees; node++) {
        agrees = read_at(x, &op.steps[0], node);
        if (node == 1) kv_buf_append_slice(&first, kv_buf_slice(&x->reply));
        if (!agrees || kv_slice_eq(kv_buf_slice(&first), kv_buf_slice(&x->reply))) continue;
        run_fail(r, "convergence: after the repair, nodes 1 and %u differ on %s", node, op.key);
        agrees = false;
    }
    kv_buf_free(&first);
    return agrees;
}

bool convergence_judge(struct run *r)
{
    struct reader x = {.run = r};
    struct kv_client_options o = {.env = r->env,
                                  .from = {.host = "127.0.1.203"},
                                  .seed_count = 1,
                                  .seeds = {nodes_native(&r->nodes.node[0])},
                                  .keyspace_name = WORKLOAD_KEYSPACE};
    channel_identity_make(&o.identity, r->nodes.client_key);
    if (!repair(r)) return false;
    if (kv_client_create(&o, &x.client) != KV_OK) {
        run_fail(r, "convergence: out of memory");
        return false;
    }
    bool agrees = true;
    for (uint32_t i = 0; i < plan_keys(&r->plan) && agrees; i++) agrees = key_agrees(&x, i);
    kv_client_close(x.client, closed, &x.is_closed);
    while (!x.is_closed) env_uv_run_once(r->uv);
    kv_buf_free(&x.reply);
    return agrees;
}
