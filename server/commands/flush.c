#include "server/commands/flush.h"

#include <assert.h>

#include "client/wire/resp.h"
#include "server/commands/exec.h"

/* KVCLEAR names its range and has a dedup record. KVFLUSH takes the whole partition and has none. */
static bool names_range(enum kv_op op)
{
    return kv_op_has(op, KV_CMD_FLUSH) && kv_op_route(op) == KV_CMD_ROUTE_ENCODED && !kv_op_has(op, KV_CMD_NO_RESEND);
}

static bool is_well_formed(const struct command *c)
{
    return (c->arg_count == 2 || c->arg_count == 3) && c->args[0].size > 0 && c->args[0].size <= KV_KEY_BYTES_MAX &&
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

void flush_keep_placeholders(struct exec *x, const struct command *c, struct kv_range range)
{
    if (!entry_has(x, ENTRY_WATCH_PLACEHOLDERS) || c->arg_count != 3) return;
    struct kv_slice keys = c->args[2];
    struct resp_value key;
    while (x->failed == KV_OK && resp_next(&keys, KV_KEY_BYTES_MAX, &key) == KV_OK) {
        struct store_row row = {.class = STORE_DATA, .key = key.text};
        struct value v;
        if (!kv_range_has(range, row.key) || !exec_get_row(x, &row)) continue;
        if (exec_found(x, value_read(row.key, row.value, &v)) && (v.flags & VALUE_FLAG_PLACEHOLDER) != 0 &&
            v.type == VALUE_STRING) /* a pending head goes with its elements */
            exec_emit(x, &(struct store_op){.kind = STORE_PUT, .row = row});
    }
}

bool flush_dedup_key(const struct command *c, struct kv_key *out)
{
    bool has_key = kv_op_has(c->op, KV_CMD_RECORDS)
                       ? c->arg_count > 0 && c->args[0].size > 0 && c->args[0].size <= KV_KEY_BYTES_MAX
                       : names_range(c->op) && is_well_formed(c);
    if (!has_key) return false;
    out->size = (uint16_t)c->args[0].size;
    memcpy(out->bytes, c->args[0].data, out->size);
    return true;
}
