#include "tools/kvctl/node_call.h"

#include <assert.h>

static void answered(struct kv_call *call)
{
    struct node_call *c = container_of(call, struct node_call, call);
    c->is_open = false;
    c->result = call->result;
    c->result.value = kv_slice(NULL, 0);
    kv_buf_clear(&c->value);
    kv_buf_append_slice(&c->value, call->result.value);
    if (c->value.failed) c->result = (struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"};
}

void node_call_send(struct kvctl *k, struct node_call *c, enum kv_op op, const struct kv_slice *args, uint32_t count)
{
    assert(!c->is_open && count <= NODE_CALL_ARGS_MAX);
    c->args[0] = kv_str("0");
    for (uint32_t i = 0; i < count; i++) c->args[1 + i] = args[i];
    c->call = (struct kv_call){.op = op, .args = c->args, .arg_count = 1 + count, .node = c->node, .done = answered};
    c->is_open = true;
    kv_client_call(kv_client_of(k->kv), &c->call);
}

enum kv_err node_call_wait(struct kvctl *k, struct node_call *c)
{
    while (c->is_open) kv_turn(k->kv);
    return c->result.err;
}

json_t *node_call_json(const struct node_call *c)
{
    struct kv_slice text = kv_buf_slice(&c->value);
    return json_loadb((const char *)text.data, text.size, 0, NULL);
}

int node_call_fail(const struct kvctl *k, const struct node_call *c)
{
    char place[32];
    (void)snprintf(place, sizeof place, "node %u: ", c->node);
    return kvctl_fail_at(k, place, &c->result);
}
