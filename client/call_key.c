/* Finds the keyspace of a call and encodes its key.
 * (1) A call stays unresolved, and is not sent, until a map has described its keyspace.
 * (2) A call is outdated only after a node said that its keyspace is gone, which it believes once.
 * (3) A map may be stale, so only partition 0 says that a keyspace does not exist. */
#include <assert.h>
#include <stdio.h>

#include "client/kv_answer.h"
#include "client/kv_client_impl.h"

void call_key_explain(struct kv_call *call, enum kv_err err)
{
    assert(err != KV_OK);
    const struct kv_client *c = call->client;
    const struct kv_key_rule *rule = kv_client_rule(c);
    char *text = call->result.text;
    size_t size = sizeof call->result.text;
    if (call->arg_count > KV_ARGS_MAX) {
        snprintf(text, size, "a command has up to %d arguments", KV_ARGS_MAX);
    } else if (err == KV_TOO_BIG) {
        snprintf(text, size, "the key");
    } else if (err == KV_NOT_FOUND && rule != NULL) {
        struct kv_keys keys = kv_op_key_args(kv_op_info((uint32_t)call->op), call->args, call->arg_count);
        struct kv_slice label = kv_key_label(rule, kv_keys_at(&keys, 0));
        snprintf(text, size, "label '%.*s' is in no group of keyspace %s, which has no default group",
                 (int)(label.size < 40 ? label.size : 40), label.size == 0 ? "" : (const char *)label.data,
                 c->options.keyspace_name);
    } else {
        snprintf(text, size, "the operation's arguments");
    }
}

const struct kv_key_rule *kv_client_rule(const struct kv_client *c)
{
    struct kv_slice name = kv_str(c->options.keyspace_name);
    const struct kv_keyspace *k = router_keyspace(c->router, c->options.keyspace, name);
    if (k != NULL) return &k->rule;
    return name.size == 0 && c->options.keyspace == KV_KEYSPACE_DEFAULT ? &kv_key_rule_default : NULL;
}

const struct kv_keyspace *kv_client_keyspace(const struct kv_client *c)
{
    return router_keyspace(c->router, c->options.keyspace, kv_str(c->options.keyspace_name));
}

bool call_set_mode(struct kv_call *call)
{
    assert(!call->unresolved);
    struct kv_request *q = &call->wire.request;
    bool is_admin = kv_op_is_directory(call->op) || kv_op_is_maintenance(call->op);
    if (is_admin || kv_op_info((uint32_t)call->op)->kind == KV_OP_KIND_A) return true;
    q->read_quorum = call->read_quorum;
    q->write_quorum = call->write_quorum;
    q->wants_receipt = call->wants_receipt;
    const struct kv_keyspace *k = q->keyspace == KV_KEYSPACE_DEFAULT ? NULL : kv_client_keyspace(call->client);
    call->result.mode = k == NULL ? KV_MODE_CP : k->mode;
    call->attempt.is_ap = call->result.mode == KV_MODE_AP;
    if (!call->attempt.is_ap || !kv_answer_mutates(call->op)) return true;
    call->attempt.idempotent = call->may_repeat;
    if (call->idempotency_client == NULL) return true;
    snprintf(call->result.text, sizeof call->result.text,
             "an AP keyspace cannot honour an idempotency key; next: leave it out, or use a CP keyspace");
    return false;
}

/* Where the call goes: by its first key, by the start of its scan, or to any or one node. */
enum kv_err call_key(struct kv_client *c, struct kv_call *call)
{
    const struct kv_op_info *info = kv_op_info((uint32_t)call->op);
    const struct kv_key_rule *rule = kv_op_is_directory(call->op) ? &kv_key_rule_system : kv_client_rule(c);
    uint32_t first = 0, step = 0;
    call->key.size = 0;
    if (info == NULL || (int64_t)call->arg_count < info->arity_min ||
        (info->arity_max >= 0 && (int64_t)call->arg_count > info->arity_max))
        return KV_BAD_ARGUMENT;
    if (call->arg_count > KV_ARGS_MAX) return KV_TOO_BIG;
    call->unresolved = rule == NULL && info->kind != KV_OP_KIND_A;
    if (rule == NULL) return KV_OK;
    call->wire.request.keyspace = rule->keyspace == KV_KEYSPACE_SYSTEM ? KV_KEYSPACE_DEFAULT : rule->keyspace;
    if (call->op == KV_OP_KVSCAN) {
        if (call->args[0].size > sizeof call->key.bytes) return KV_TOO_BIG;
        if (call->args[0].size > 0) memmove(call->key.bytes, call->args[0].data, call->args[0].size);
        call->key.size = (uint16_t)call->args[0].size;
        if (call->scan_from_start) kv_key_start(rule->kind, rule->keyspace, &call->key);
        if (call->scan_to_end) kv_key_end(rule->kind, rule->keyspace, &call->scan_to);
        if (call->args == call->scan_args) call->scan_args[0] = kv_key_slice(&call->key);
        return KV_OK;
    }
    if (call->op == KV_OP_KSLIST) return kv_key_encode(rule, kv_slice(NULL, 0), &call->key);
    if (kv_op_keys(info, call->arg_count, &first, &step) == 0) return KV_OK;
    if (info->key_step == 0) first = kv_op_key_args(info, call->args, call->arg_count).first;
    return kv_key_encode(rule, call->args[first], &call->key);
}

bool call_resolve(struct kv_call *call)
{
    struct kv_client *c = call->client;
    assert(call->unresolved);
    assert(!call->outdated || call->renewed);
    enum kv_err err = call->outdated ? KV_OK : call_key(c, call);
    if (call->outdated) call->outdated = false;
    else if (err == KV_OK && !call->unresolved) {
        call->attempt.key = kv_key_slice(&call->key);
        if (call_set_mode(call)) return true;
        call_give_up(call, KV_BAD_ARGUMENT);
        return false;
    }
    if (err == KV_OK && call->attempt.rested && call->attempt.last_err == KV_OK) {
        call_want_listing(call);
        return false;
    }
    if (err != KV_OK) {
        call_key_explain(call, err);
        call_give_up(call, err == KV_NOT_FOUND ? KV_BAD_ARGUMENT : err);
        return false;
    }
    struct route to = router_next(c->router, &call->attempt, env_now_ns(c->env));
    switch (to.action) {
    case ROUTE_SEND:
    case ROUTE_REFRESH:
        call->attempt.last_err = KV_OK;
        call_want_map(call, &to);
        break;
    case ROUTE_WAIT:
        call_enter(call, KV_CALL_RESTING);
        c->env->ops->timer_start(c->env, &call->timer, to.delay_ns);
        break;
    case ROUTE_GIVE_UP: call_unrouted(call, &to); break;
    }
    return false;
}
