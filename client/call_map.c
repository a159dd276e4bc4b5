/* Fetches the partition map for the calls that wait for it.
 * (1) One KVMAP request is open at a time, however many calls want the map.
 * (2) When it ends, every MAPPING call becomes READY; the client's task steps them. */
#include <assert.h>
#include <stdio.h>

#include "client/kv_client_impl.h"
#include "client/wire/resp.h"

/* A silent node is soon left for another. But all may be far, so the next gets time to connect and to answer. */
enum { NEAR_MS = 400, FAR_MS = 3000 };

static enum kv_err map_read(struct kv_client *c, const struct kv_reply *reply)
{
    struct kv_slice in = reply->value;
    struct resp_value v;
    struct kv_map_info map;
    if (resp_next(&in, SIZE_MAX, &v) != KV_OK || v.type != RESP_BULK || v.is_null) return KV_MALFORMED;
    kv_arena_reset(&c->arena);
    enum kv_err err = kv_map_decode(v.text, &c->arena, &map);
    return err != KV_OK ? err : router_learn_map(c->router, &map);
}

static void map_done(struct pool_call *w, enum kv_err err, const struct kv_reply *reply, const char *why)
{
    struct kv_client *c = container_of(w, struct kv_client, map_call);
    char text[320];
    snprintf(text, sizeof text, "%s", why);
    assert(c->map_open);
    c->map_open = false;
    if (err == KV_TIMEOUT) c->map_may_be_far = true;
    if (err == KV_OK) c->map_may_be_far = env_now_ns(c->env) - w->sent_ns > KV_MS(NEAR_MS / 4);
    err = call_connection_error(c, &c->map_from, false, err, why);
    call_record_outcome(c, &c->map_from, err, reply);
    if (is_unreached(err) || err == KV_TIMEOUT) router_learn_failure(c->router, &c->map_from, env_now_ns(c->env));
    if (err == KV_OK) {
        err = reply->err;
        if (err == KV_OK) err = map_read(c, reply);
        if (err == KV_OK) c->map_node = reply->node;
        if (err == KV_OK) router_learn_admission(c->router, &c->map_from);
        if (err != KV_OK)
            snprintf(text, sizeof text, "%s:%u gave no partitions (%s)", c->map_from.host, (unsigned)c->map_from.port,
                     kv_err_text(err));
    }
    struct call_list *mapping = &c->lists[KV_CALL_MAPPING];
    while (mapping->head != NULL) {
        struct kv_call *call = mapping->head;
        assert(call->client == c && call->state == KV_CALL_MAPPING);
        c->env->ops->timer_stop(c->env, &call->timer);
        if (err == KV_OK) {
            call->attempt.rested = true;
        } else {
            call->attempt.tries++;
            call->attempt.retry_after_ns = 0;
            call_unheard(call, err, text);
        }
        call_enter(call, KV_CALL_READY);
    }
    client_post(c);
}

void call_want_map(struct kv_call *call, const struct route *from)
{
    struct kv_client *c = call->client;
    assert(!c->is_closing);
    uint64_t now_ns = env_now_ns(c->env);
    call_enter(call, KV_CALL_MAPPING);
    c->env->ops->timer_start(c->env, &call->timer,
                             call->attempt.deadline_ns > now_ns ? call->attempt.deadline_ns - now_ns : 0);
    if (c->map_open) return;
    assert(c->map_call.pool == NULL);
    c->map_open = true;
    c->map_from = from->to;
    c->map_call.request = (struct kv_request){.op = KV_OP_KVMAP, .keyspace = c->options.keyspace};
    c->map_call.deadline_ns = now_ns + KV_MS(c->map_may_be_far ? FAR_MS : NEAR_MS);
    c->map_call.done = map_done;
    router_breaker_sent(c->router, &from->to, now_ns);
    pool_call(c->pool, &from->to, from->key, &c->map_call);
}
