#include "server/core/feature.h"
#include "server/replica/group/apply.h"
#include "server/replica/group/execute.h"
#include "server/request/request.h"

/* A read on the applied state. It has no effects, and a lack of memory fails only the read. */

static void read_failed(struct group *g, enum kv_err err, struct kv_reply *reply)
{
    if (err == KV_NO_MEMORY) {
        *reply = (struct kv_reply){.err = err, .phase = KV_PHASE_READ, .detail = kv_str(REQUEST_MEMORY_WHY)};
        return;
    }
    execute_fault(g, "read-failed", g->applied, err);
    *reply = (struct kv_reply){.err = err, .phase = KV_PHASE_READ};
}

static void take_reply(const struct exec *x, struct kv_reply *reply)
{
    if (x->reply->failed) {
        *reply = (struct kv_reply){.err = KV_TOO_BIG, .phase = KV_PHASE_READ, .detail = kv_str(REQUEST_REPLY_TOO_BIG)};
        return;
    }
    *reply = (struct kv_reply){.err = x->err,
                               .value = kv_buf_slice(x->reply),
                               .version = x->read_version,
                               .expire_ms = x->expire_ms,
                               .phase = KV_PHASE_READ};
}

static enum kv_err run(struct group *g, const struct command *c, struct exec *x)
{
    /* A whole value always fits. What a transaction fetches has its own limit. */
    enum { WHOLE_REPLY_BYTES = VALUE_WHOLE_BYTES_MAX + 64 };
    bool is_limited = !kv_op_has(c->op, KV_CMD_FETCHES) && g->id != KV_PARTITION_SYSTEM;
    size_t bytes_max = g->w->config->output_max;
    if (kv_op_has(c->op, KV_CMD_POINT) && bytes_max < WHOLE_REPLY_BYTES) bytes_max = WHOLE_REPLY_BYTES;
    x->reply->size_max = is_limited ? bytes_max : 0;
    x->scratch.size_max = budget_working_bytes(&g->w->budget);
    enum kv_err err = execute_run(g, c, x);
    x->reply->size_max = 0;
    return err;
}

void apply_read_in_log(struct group *g, const struct command *c, struct kv_reply *reply)
{
    store_rows_release(g->w->store);
    struct exec *x = execute_prepare(g, c->op, g->clock_ms, NULL);
    x->wall_ms = g->clock_ms; /* the entry has just brought the time */
    enum kv_err err = run(g, c, x);
    if (err != KV_OK) read_failed(g, err, reply);
    else take_reply(x, reply);
}

bool apply_read(struct group *g, struct request *r, struct kv_reply *reply)
{
    const struct command c = {.op = r->body.op, .args = r->body.args, .arg_count = r->body.arg_count};
    uint64_t wall_ms = group_time_ms(g);
    store_rows_release(g->w->store);
    bool any = r->body.level == KV_LEVEL_ANY;
    struct exec *x = execute_prepare(g, c.op, any && wall_ms > g->clock_ms ? wall_ms : g->clock_ms, NULL);
    /* As in scan.c: otherwise a steady stream of expiring fields would keep the read from ever being answered. */
    bool has_waited = r->scan_wall_ms != 0 && r->scan_wall_ms < wall_ms;
    x->wall_ms = has_waited ? r->scan_wall_ms : wall_ms;
    if (x->feature < feature_level(g->w)) x->feature = feature_level(g->w); /* the partition learns it from a write */
    const struct group_op *own = &g->w->group_ops[c.op];
    if (own->answer != NULL) {
        own->answer(g, x, c.args, reply);
        if (x->failed != KV_OK) read_failed(g, x->failed, reply);
        return true;
    }
    enum kv_err err = run(g, &c, x);
    if (err != KV_OK) {
        read_failed(g, err, reply);
        return true;
    }
    if (x->needs_clock && !any) {
        r->scan_wall_ms = x->wall_ms;
        return false;
    }
    take_reply(x, reply);
    return true;
}
