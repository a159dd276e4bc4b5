#include "server/request/request_impl.h"

#include "client/wire/resp.h"
#include "server/cluster/accident.h"
#include "server/cluster/keyspaces.h"
#include "server/commands/copy_db.h"
#include "server/commands/exec.h"
#include "server/commands/txn/txn_step.h"
#include "server/commands/types/long_value.h"
#include "server/core/feature.h"

/* These checks run once for each request, before it is routed. From here on its operation exists, the cluster's
 * feature level has it, and its arity fits. */

static void finish_resp_error(struct request *r, enum kv_err err, struct kv_buf *text)
{
    struct kv_reply reply = {.err = err,
                             .applied = KV_APPLIED_NO,
                             .phase = KV_PHASE_PARSE,
                             .node = r->w->node_id,
                             .value = kv_buf_slice(text)};
    request_finish(r, &reply);
}

static bool is_trusted(const struct request *r)
{
    return r->internal || r->body.hops > 0;
}

static bool may_be_requested(const struct request *r)
{
    if (kv_op_route(r->body.op) == KV_CMD_ROUTE_LOG) return false;
    return !kv_op_has(r->body.op, KV_CMD_RESHAPES) || is_trusted(r);
}

/* Returns false if it has ended the request. */
static bool resolve_copy(struct request *r)
{
    if (!request_own(r)) return false;
    if (copy_db_resolve(keyspaces_database(r->w, r->body.keyspace), r->memory, &r->body.arg_count)) return true;
    struct kv_buf *text = &r->w->routing->check_reply;
    kv_buf_clear(text);
    resp_put_error(text, "ERR " COPY_DB_REFUSAL " (applied: no)");
    finish_resp_error(r, KV_OK, text);
    return false;
}

bool request_needs_feature(struct request *r, uint32_t level)
{
    if (level <= feature_level(r->w)) return false;
    if (r->body.hops > 0) request_park(r, 0); /* Its origin has heard of the upgrade first, and asks again. */
    else if (feature_is_known(r->w)) request_fail(r, KV_VERSION, FEATURE_REFUSAL);
    else request_refuse(r, KV_LOADING, "this node has not heard from its cluster yet");
    return true;
}

/* Returns false if it has ended the request. */
static bool check_arguments(struct request *r)
{
    assert(r->body.hops == 0); /* The origin checks them, and only it may rewrite them. */
    if (kv_op_has(r->body.op, KV_CMD_NAMES_DB) && !resolve_copy(r)) return false;
    if (kv_op_is_maintenance(r->body.op)) return true;
    size_t long_bytes = long_value_size(r->body.op, r->body.args, r->body.arg_count);
    if (long_bytes != 0 && long_bytes <= config_string_accepted(r->w->config)) {
        r->reason = PLAN_LONG_VALUE;
        return true;
    }
    struct kv_buf *text = &r->w->routing->check_reply;
    kv_buf_clear(text);
    enum kv_err err =
        exec_check(r->body.op, r->body.args, r->body.arg_count, config_string_accepted(r->w->config), text);
    if (err == KV_OK) return true;
    bool is_redis_error = text->size > 0 && text->data[text->start] == '-' && kv_op_is_redis(r->body.op);
    finish_resp_error(r, is_redis_error ? KV_OK : err, text);
    return false;
}

void request_start(struct request *r)
{
    struct worker *w = r->w;
    enum kv_op op = r->body.op;
    const struct kv_op_info *info = kv_op_info(op);
    assert(r->state == REQUEST_ROUTING && r->done != nullptr);
    r->phase = KV_PHASE_ROUTE;
    if (info == NULL || !may_be_requested(r)) {
        request_fail(r, KV_BAD_ARGUMENT, "no such operation");
        return;
    }
    request_update_deadline(r, DEADLINE_STARTED);
    r->is_write = info->kind == KV_OP_KIND_W;
    if (r->body.keyspace == KV_KEYSPACE_SYSTEM && !is_trusted(r)) r->body.keyspace = KV_KEYSPACE_DEFAULT;
    if (r->body.arg_count < (uint32_t)info->arity_min ||
        (info->arity_max >= 0 && r->body.arg_count > (uint32_t)info->arity_max)) {
        request_fail(r, KV_BAD_ARGUMENT, "wrong number of arguments");
        return;
    }
    if (accident_is_disputed(w) && info->kind != KV_OP_KIND_A && !is_trusted(r)) {
        request_fail(r, KV_UNAVAILABLE, ACCIDENT_TEXT "; next: see this node's log");
        return;
    }
    if (request_needs_feature(r, kv_op_feature(op))) return;
    if (w->handlers[op].start != NULL) {
        if (order_admit_start(r)) w->handlers[op].start(r);
        return;
    }
    if (info->kind == KV_OP_KIND_A) {
        request_fail(r, KV_BAD_ARGUMENT, "no such operation");
        return;
    }
    /* A Redis client knows of no other node, so it is served as long as its connection lasts. */
    if (w->stopping && r->is_write && (r->body.roams || r->internal) && !txn_is_step(op)) {
        request_fail(r, KV_UNAVAILABLE, "this node is shutting down; ask another");
        return;
    }
    if (r->body.hops == 0 && !check_arguments(r)) return;
    request_dispatch(r);
}
