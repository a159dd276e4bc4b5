#include "client/base/hash.h"
#include "client/kv_client.h"
#include "client/wire/resp.h"
#include "client/wire/txn.h"
#include "jepsen/run.h"
#include "jepsen/clients/steps.h"
#include <stdlib.h>

/* The native door: a libkv client per worker, so that each has connections of its own. libkv
 * retries under its idempotency key until the deadline; what it then says is the outcome. */

struct native {
    struct kv_client *client;
    struct kv_call call;
    struct kv_slice args[4];
    char texts[3][48];
    struct step_command commands[STEPS_MAX];
    struct step_script script;
    struct kv_buf txn;
    bool is_closed;
};

static bool native_open(struct worker *w)
{
    struct run *r = w->run;
    struct native *n = calloc(1, sizeof *n);
    if (n == NULL) return false;
    struct kv_client_options o = {.env = r->env, .from = w->from, .timeout_ms = WORKER_TIMEOUT_MS};
    if (r->options.workload->ap != NULL) strcpy(o.keyspace_name, WORKLOAD_KEYSPACE);
    channel_identity_make(&o.identity, r->nodes.client_key);
    for (uint32_t i = 0; i < r->nodes.count && i < KV_ADDRESSES_MAX; i++)
        o.seeds[o.seed_count++] = nodes_native(&r->nodes.node[(i + w->number) % r->nodes.count]);
    if (kv_client_create(&o, &n->client) != KV_OK) {
        free(n);
        return false;
    }
    w->state = n;
    return true;
}

static bool native_is_ready(const struct worker *w)
{
    (void)w;
    return true;
}

static void native_done(struct kv_call *call)
{
    struct worker *w = call->context;
    const struct kv_result *k = &call->result;
    struct answer a = {.outcome = HISTORY_OK, .bytes = k->value, .version = k->version, .stale_ms = k->stale_ms};
    bool refused = w->op.f == HISTORY_CAS && (k->err == KV_CONDITION || k->err == KV_NOT_FOUND);
    if (k->err == KV_OK || (k->applied == KV_APPLIED_YES && !refused)) {
        a.has_result = k->err == KV_OK;
        a.result = k->number;
    } else if (w->op.f == HISTORY_READ && k->err == KV_NOT_FOUND) {
        a.is_null = true;
    } else {
        a.outcome = k->applied == KV_APPLIED_MAYBE ? HISTORY_INFO : HISTORY_FAIL;
        a.error = refused && a.outcome == HISTORY_FAIL ? NULL : kv_err_name(k->err);
    }
    if (w->op.f == HISTORY_TXN) {
        if (k->err != KV_OK && a.outcome == HISTORY_OK) a.outcome = HISTORY_INFO; /* applied, and its reply is lost */
        if (call->op == KV_OP_KVRESOLVE) a.bytes = kv_str("+OK\r\n");              /* libkv has unwrapped it */
    } else if (call->op == KV_OP_GET && k->err == KV_OK) {
        struct kv_slice in = k->value;
        struct resp_value v;
        bool good = resp_next(&in, SIZE_MAX, &v) == KV_OK;
        a.bytes = good ? v.text : kv_str("not a RESP3 value");
        a.is_null = good && v.is_null;
    }
    worker_answer(w, &a);
}

static struct kv_slice number(struct native *n, uint32_t i, int64_t value, const char *behind)
{
    snprintf(n->texts[i], sizeof n->texts[i], "%lld%s", (long long)value, behind);
    return kv_str(n->texts[i]);
}

static void fill_cas(struct native *n, const struct op *op)
{
    struct kv_call *c = &n->call;
    bool by_version = op->version.index != 0;
    snprintf(n->texts[2], sizeof n->texts[2], "%u:%llu", op->version.epoch, (unsigned long long)op->version.index);
    if (op->new_is_null) {
        c->op = KV_OP_KVDEL;
        n->args[1] = kv_str(n->texts[2]);
        c->arg_count = 2;
        return;
    }
    n->args[1] = number(n, 0, op->value, "");
    if (op->old_is_null) {
        c->op = KV_OP_KVPUT;
        n->args[2] = kv_str("0");
        n->args[3] = kv_str("NX");
    } else {
        c->op = KV_OP_KVCAS;
        n->args[2] = kv_str(by_version ? "VERSION" : "OLD");
        n->args[3] = by_version ? kv_str(n->texts[2]) : number(n, 1, op->old, "");
    }
    c->arg_count = 4;
}

static void fill_steps(struct native *n, const struct worker *w)
{
    struct kv_txn_command commands[STEPS_MAX];
    if (w->op.is_script) {
        steps_script(&w->op, &n->script);
        n->call.op = KV_OP_EVAL;
        n->call.args = n->script.args;
        n->call.arg_count = n->script.arg_count;
        return;
    }
    for (uint32_t i = 0; i < w->op.step_count; i++) {
        const struct step_command *c = &n->commands[i];
        step_command(&w->op.steps[i], &w->chooser, &n->commands[i]);
        commands[i] = (struct kv_txn_command){.op = c->op, .args = c->args, .arg_count = c->arg_count};
    }
    if (w->op.step_count == 1) {
        n->call.op = n->commands[0].op;
        n->call.args = n->commands[0].args;
        n->call.arg_count = n->commands[0].arg_count;
        return;
    }
    kv_buf_clear(&n->txn);
    kv_txn_encode(&(struct kv_txn_body){.commands = commands, .command_count = w->op.step_count}, &n->txn);
    n->call.op = KV_OP_TXN;
    n->args[1] = kv_buf_slice(&n->txn);
    n->call.arg_count = 2;
}

static void native_ask(struct worker *w)
{
    struct native *n = w->state;
    const struct op *op = &w->op;
    n->call = (struct kv_call){.done = native_done, .context = w, .args = n->args, .arg_count = 1};
    n->args[0] = kv_str(op->key);
    switch (op->f) {
    case HISTORY_READ: /* half by either command */
        n->call.level = op->level;
        n->call.bounded_ms = op->bounded_ms;
        n->call.op = kv_random_next(&w->chooser.random) % 2 == 0 ? KV_OP_KVGET : KV_OP_GET;
        break;
    case HISTORY_WRITE:
        if (op->ttl_ms != 0) {
            n->call.op = KV_OP_PSETEX;
            n->args[1] = number(n, 0, op->ttl_ms, "");
            n->args[2] = number(n, 1, op->value, "");
        } else {
            n->call.op = KV_OP_KVPUT;
            n->args[1] = number(n, 0, op->value, "");
            n->args[2] = kv_str("0");
        }
        n->call.arg_count = 3;
        break;
    case HISTORY_CAS: fill_cas(n, op); break;
    case HISTORY_ADD:
        n->call.op = KV_OP_SETBIT;
        n->args[1] = number(n, 0, op->value, "");
        n->args[2] = kv_str("1");
        n->call.arg_count = 3;
        break;
    case HISTORY_INCR:
        n->call.op = KV_OP_KVINCR;
        n->args[1] = number(n, 0, op->value, "");
        n->call.arg_count = 2;
        break;
    case HISTORY_APPEND:
        n->call.op = KV_OP_APPEND;
        n->args[1] = number(n, 0, op->value, ",");
        n->call.arg_count = 2;
        break;
    case HISTORY_TXN: fill_steps(n, w); break;
    }
    kv_client_call(n->client, &n->call);
}

static void native_closed(void *context)
{
    *(bool *)context = true;
}

static void native_close(struct worker *w)
{
    struct native *n = w->state;
    kv_client_cancel(n->client, &n->call);
    kv_client_close(n->client, native_closed, &n->is_closed);
    while (!n->is_closed) env_uv_run_once(w->run->uv);
    kv_buf_free(&n->txn);
    free(n);
    w->state = NULL;
}

const struct door door_native = {"native", native_open, native_is_ready, native_ask, native_close};
