#include "server/commands/flush.h"

#include <assert.h>

/* KVCLEAR names its range and has a dedup record. KVFLUSH takes the whole partition and has none. */
static bool names_range(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_FLUSH) && kv_op_route(op) == KV_CMD_ROUTE_ENCODED && !kv_op_has(op, KV_CMD_NO_RESEND);
}

static bool is_well_formed(const struct command *c)
{
    return c->arg_count == 2 && c->args[0].size > 0 && c->args[0].size <= KV_KEY_BYTES_MAX &&
           c->args[1].size <= KV_KEY_BYTES_MAX;
}

bool flush_range(const struct descriptor *d, const struct command *c, struct kv_range *out)
{
    assert(kv_op_has(c->op, KV_CMD_FLUSH) && kv_op_route(c->op) == KV_CMD_ROUTE_ENCODED);
    *out = (struct kv_range){kv_key_slice(&d->from), kv_key_slice(&d->to)};
    if (!names_range(c->op)) return true;
    if (!is_well_formed(c) || kv_slice_cmp(c->args[0], out->from) < 0) return false;
    out->from = c->args[0];
    if (out->to.size == 0 || kv_slice_cmp(c->args[1], out->to) < 0) out->to = c->args[1];
    return kv_slice_cmp(out->from, out->to) < 0;
}

bool flush_dedup_key(const struct command *c, struct kv_key *out)
{
    if (!names_range(c->op) || !is_well_formed(c)) return false;
    out->size = (uint16_t)c->args[0].size;
    memcpy(out->bytes, c->args[0].data, out->size);
    return true;
}
