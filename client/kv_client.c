/* The asynchronous client: its lifetime, the lists of its open calls, and the task that steps them.
 * (1) Between callbacks, an open call is in exactly one list, which its state names: ASKED (the pool has it), RESTING
 *     (its timer runs), MAPPING (it waits for the one map request), READY (the task will step it).
 * (2) The task is posted at most once at a time.
 * (3) The client is freed by its task, after the pool has closed and the last call has ended. */
#include "client/kv_client.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/version.h"
#include "client/kv_client_impl.h"
#include "client/wire/client_id.h"

enum { CLIENT_MAP_BYTES_MAX = 64 << 20 };

/* ---- lists ---- */

void call_leave(struct kv_call *call)
{
    struct call_list *l = &call->client->lists[call->state];
    if (call->state == KV_CALL_IDLE) return;
    assert((call->prev == NULL) == (l->head == call));
    assert((call->following == NULL) == (l->tail == call));
    if (call->prev == NULL)
        l->head = call->following;
    else
        call->prev->following = call->following;
    if (call->following == NULL)
        l->tail = call->prev;
    else
        call->following->prev = call->prev;
    call->prev = call->following = NULL;
    call->state = KV_CALL_IDLE;
}

void call_enter(struct kv_call *call, enum kv_call_state state)
{
    assert(state != KV_CALL_IDLE);
    call_leave(call);
    struct call_list *l = &call->client->lists[state];
    assert((l->head == NULL) == (l->tail == NULL));
    call->state = state;
    call->prev = l->tail;
    if (l->tail == NULL)
        l->head = call;
    else
        l->tail->following = call;
    l->tail = call;
}

void client_post(struct kv_client *c)
{
    if (c->task_posted) return;
    c->task_posted = true;
    c->env->ops->post(c->env, &c->task);
}

static void client_free(struct kv_client *c)
{
    assert(c->is_closing && c->pool_gone && !c->task_posted);
    for (int state = KV_CALL_IDLE; state <= KV_CALL_READY; state++) assert(c->lists[state].head == NULL);
    void (*closed)(void *context) = c->closed;
    void *context = c->closed_context;
    router_destroy(c->router);
    kv_arena_free(&c->arena);
    memset(&c->options.identity, 0, sizeof c->options.identity);
    free(c);
    if (closed != NULL) closed(context);
}

static void client_run(struct env_task *t)
{
    struct kv_client *c = container_of(t, struct kv_client, task);
    assert(c->task_posted);
    c->task_posted = false;
    uint32_t count = 0; /* only those of now: done() may start a call that fails at once, for ever */
    for (struct kv_call *call = c->lists[KV_CALL_READY].head; call != NULL; call = call->following) count++;
    for (; count > 0 && c->lists[KV_CALL_READY].head != NULL; count--) {
        struct kv_call *call = c->lists[KV_CALL_READY].head;
        call_leave(call);
        call_step(call);
    }
    if (c->lists[KV_CALL_READY].head != NULL) client_post(c);
    if (c->is_closing && c->pool_gone && !c->task_posted) client_free(c);
}

/* ---- the face ---- */

static void client_drained(void *context, const struct env_addr *node)
{
    struct kv_client *c = context;
    router_learn_failure(c->router, node, env_now_ns(c->env));
}

enum kv_err kv_client_create(const struct kv_client_options *o, struct kv_client **out)
{
    if (o->seed_count == 0 || o->seed_count > KV_ADDRESSES_MAX) return KV_BAD_ARGUMENT;
    enum kv_err err = KV_NO_SPACE;
    struct kv_client *c = calloc(1, sizeof *c);
    if (c == NULL) return KV_NO_SPACE;
    c->options = *o;
    if (o->keyspace == 0) c->options.keyspace = KV_KEYSPACE_DEFAULT;
    if (o->timeout_ms == 0) c->options.timeout_ms = KV_TIMEOUT_MS_DEFAULT;
    c->env = o->env;
    c->task.run = client_run;
    kv_arena_init(&c->arena, CLIENT_MAP_BYTES_MAX);
    for (size_t i = 0; i < sizeof c->id; i += 8) le64_put(c->id + i, o->env->ops->random(o->env));
    kv_client_id_tag(c->id, KV_CLIENT_TAG_PROCESS);
    c->router = router_create(&(struct router_options){
        .seeds = o->seeds, .seed_count = o->seed_count, .seed = o->env->ops->random(o->env)});
    if (c->router == NULL) goto fail;
    struct pool_options pool = {
        .env = o->env,
        .from = o->from,
        .identity = o->identity,
        .pins = o->pins,
        .hello = {.role = HELLO_CLIENT, .level = KV_FEATURE_LEVEL, .name = kv_str(o->cluster_name)},
        .connections_max = o->connections_max != 0 ? o->connections_max : 1,
        .calls_max = o->in_flight_max != 0 ? o->in_flight_max : 1024,
        .connect_timeout_ns = KV_SECONDS(1),
        .ping_after_ns = KV_MS(250), /* with its timeout: a paused leader is left within 1.25 s */
        .ping_timeout_ns = KV_SECONDS(1),
        .ping_idle_ns = KV_SECONDS(5),
        .drained = client_drained,
        .context = c};
    memcpy(pool.hello.cluster, o->cluster_id, sizeof pool.hello.cluster);
    err = pool_create(&pool, &c->pool);
    memset(&pool.identity, 0, sizeof pool.identity);
    if (err != KV_OK) goto fail;
    *out = c;
    return KV_OK;
fail:
    router_destroy(c->router);
    kv_arena_free(&c->arena);
    free(c);
    return err;
}

static void client_pool_closed(void *context)
{
    struct kv_client *c = context;
    assert(c->is_closing && !c->pool_gone);
    c->pool_gone = true;
    client_post(c);
}

void kv_client_close(struct kv_client *c, void (*closed)(void *context), void *context)
{
    assert(!c->is_closing);
    c->is_closing = true;
    c->closed = closed;
    c->closed_context = context;
    static const enum kv_call_state paused[] = {KV_CALL_RESTING, KV_CALL_MAPPING};
    for (size_t i = 0; i < sizeof paused / sizeof paused[0]; i++)
        while (c->lists[paused[i]].head != NULL) {
            struct kv_call *call = c->lists[paused[i]].head;
            c->env->ops->timer_stop(c->env, &call->timer);
            call_enter(call, KV_CALL_READY);
        }
    client_post(c);
    pool_close(c->pool, client_pool_closed, c);
}

const struct kv_map_info *kv_client_map(const struct kv_client *c)
{
    return router_map(c->router);
}

uint32_t kv_client_nearest(struct kv_client *c, enum kv_level level, const struct kv_partition_info *p)
{
    return level == KV_LEVEL_LINEARIZABLE ? 0 : router_nearest(c->router, p, env_now_ns(c->env));
}

uint64_t kv_client_round_trip_ns(const struct kv_client *c)
{
    return pool_stats(c->pool).handshake_ns_max;
}

uint64_t kv_client_latency_ns(struct kv_client *c, uint32_t node)
{
    const struct kv_choice *choice = router_choice(c->router, node);
    return choice == NULL ? 0 : kv_choice_latency_ns(choice, env_now_ns(c->env));
}

void kv_client_set_fail_fast(struct kv_client *c, bool fails_fast)
{
    router_set_fail_fast(c->router, fails_fast);
}

bool kv_client_breaker(struct kv_client *c, uint32_t index, struct kv_breaker_info *out)
{
    return router_breaker(c->router, index, env_now_ns(c->env), out);
}

struct env *kv_client_env(struct kv_client *c)
{
    return c->env;
}

bool kv_client_cluster(const struct kv_client *c, uint8_t cluster_id[HELLO_CLUSTER_BYTES])
{
    const uint8_t *known = pool_cluster(c->pool);
    if (known != NULL) memcpy(cluster_id, known, HELLO_CLUSTER_BYTES);
    return known != NULL;
}
