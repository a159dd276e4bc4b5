#include "server/replica/group/poll.h"

#include "server/replica/group/apply.h"

static bool holds_collection(const struct group *g, struct kv_slice user_key)
{
    struct kv_key key;
    struct kv_slice row;
    struct value v;
    if (kv_key_encode(&g->rule, user_key, &key) != KV_OK) return false;
    if (store_get(g->w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0), &row) != KV_OK) return false;
    if (row.size < VALUE_HEADER_BYTES) return false;
    value_peek(row, &v);
    return v.type != VALUE_STRING;
}

bool poll_may_be_read(const struct request *r)
{
    return kv_op_has(r->body.op, KV_CMD_POPS) && r->body.level == KV_LEVEL_LINEARIZABLE &&
           (!request_may_have_applied(r) || MUTANT(poll_resent_unlogged));
}

/* Only a stream can exist and have nothing to take. */
bool poll_looks_empty(struct group *g, struct request *r)
{
    struct kv_reply reply = {0};
    if (g->dead) return false;
    if (kv_op_group(r->body.op) == KV_CMD_GROUP_STREAM) return !apply_read(g, r, &reply) || poll_was_empty(g, &reply);
    struct kv_keys keys = kv_op_key_args(kv_op_info(r->body.op), r->body.args, r->body.arg_count);
    if (kv_op_has(r->body.op, KV_CMD_MOVES)) keys.count = 1;
    for (uint32_t i = 0; i < keys.count; i++)
        if (holds_collection(g, kv_keys_at(&keys, i))) return false;
    return true;
}

bool poll_was_empty(const struct group *g, const struct kv_reply *reply)
{
    bool is_refused = reply->err != KV_OK || reply->value.size == 0 || reply->value.data[0] == '-';
    return !is_refused && g->w->replicas->exec.op_count == 0;
}

void poll_write(struct group *g, struct request *r)
{
    assert(r->is_write);
    r->body.is_poll = false;
    request_enter(r, REQUEST_ROUTING);
    if (g->dead || !group_leads(g)) request_park(r, 1);
    else group_write(g, r);
}
