/* Fetches the partition map for the calls that wait for it, and the list of keyspaces if the map lacks theirs.
 * (1) One KVMAP request and one question to the catalog are open at a time, however many calls want them.
 * (2) When KVMAP ends, every MAPPING call becomes READY; the client's task steps them. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "client/base/version.h"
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
    /* An empty node has no partitions, and does not know the level of its cluster. */
    if (err == KV_OK && map.partition_count > 0 && map.feature_level != 0 &&
        map.feature_level < KV_FEATURE_LEVEL_OLDEST)
        return KV_VERSION;
    if (err == KV_OK) err = router_learn_map(c->router, &map);
    if (err != KV_OK) return err;
    if (map.wall_ms != 0) {
        c->wall_ms = map.wall_ms;
        c->wall_ns = c->map_call.sent_ns; /* the reply may have waited for a loop that stood still */
    }
    return KV_OK;
}

uint64_t kv_client_wall_ms(const struct kv_client *c)
{
    return c->wall_ms == 0 ? env_wall_ms(c->env) : c->wall_ms + (env_now_ns(c->env) - c->wall_ns) / KV_MS(1);
}

struct kv_slice kv_lifetime_argument(uint64_t ttl_ms, char text[KV_LIFETIME_BYTES])
{
    if (ttl_ms == 0) return kv_str("0");
    uint64_t ms = ttl_ms < INT64_MAX ? ttl_ms : INT64_MAX;
    return kv_slice(text, (size_t)snprintf(text, KV_LIFETIME_BYTES, "+%" PRIu64, ms));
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
        if (err == KV_VERSION && reply->err == KV_OK)
            (void)snprintf(text, sizeof text, "the cluster was never finalized under " KV_FEATURE_OLDEST_RELEASE);
        else if (err != KV_OK)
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

/* Returns the time that is left to it. */
static uint64_t call_await(struct kv_call *call, uint64_t now_ns)
{
    struct kv_client *c = call->client;
    assert(!c->is_closing);
    uint64_t left_ns = call->attempt.deadline_ns > now_ns ? call->attempt.deadline_ns - now_ns : 0;
    call_enter(call, KV_CALL_MAPPING);
    c->env->ops->timer_start(c->env, &call->timer, left_ns);
    return left_ns;
}

void call_want_map(struct kv_call *call, const struct route *from)
{
    struct kv_client *c = call->client;
    uint64_t now_ns = env_now_ns(c->env);
    (void)call_await(call, now_ns);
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

/* ---- a keyspace that the map lacks ---- */

static enum kv_err listing_find(struct kv_client *c)
{
    struct kv_keyspace *list = NULL;
    uint32_t count = 0;
    kv_arena_reset(&c->arena);
    enum kv_err err = kv_keyspace_list_decode(c->listing.result.value, &c->arena, &list, &count);
    for (uint32_t i = 0; err == KV_OK && i < count; i++)
        if (c->listed_name.size == 0 &&
            (list[i].id == c->options.keyspace || kv_keyspace_first_id(&list[i]) == c->options.keyspace))
            return KV_OK;
    return err == KV_OK ? KV_NO_KEYSPACE : err;
}

/* KV_NO_KEYSPACE; KV_DENIED; KV_LOADING if it exists, for then the map is stale; or why there is no answer. */
static enum kv_err listing_read(struct kv_client *c, char text[KV_TEXT_BYTES])
{
    const char *name = c->options.keyspace_name;
    enum kv_err err = c->listing.result.err;
    if (err == KV_OK && c->listing.op == KV_OP_KSLIST) err = listing_find(c);
    if (err == KV_OK) {
        (void)snprintf(text, KV_TEXT_BYTES, "node %u has not heard of the keyspace yet", c->map_node);
        router_learn_failure(c->router, &c->map_from, env_now_ns(c->env));
        return KV_LOADING;
    }
    if (err == KV_DENIED) (void)snprintf(text, KV_TEXT_BYTES, "the user lacks the right read on keyspace '%s'", name);
    else if (err != KV_NO_KEYSPACE)
        (void)snprintf(text, KV_TEXT_BYTES, "the keyspace is not in the map, and partition 0 gave no list");
    else if (name[0] != '\0') (void)snprintf(text, KV_TEXT_BYTES, "%s", name);
    else (void)snprintf(text, KV_TEXT_BYTES, "%u", c->options.keyspace);
    return err;
}

/* A call that came later than the request asks anew. For the others the outcome is that of a failed attempt. */
static void listing_done(struct kv_call *listing)
{
    struct kv_client *c = listing->context;
    char text[KV_TEXT_BYTES];
    enum kv_err err = listing_read(c, text);
    for (struct kv_call *call = c->lists[KV_CALL_MAPPING].head, *next; call != NULL; call = next) {
        next = call->following;
        if (!call->unresolved) continue;
        c->env->ops->timer_stop(c->env, &call->timer);
        if (call->listings > 0) {
            call->attempt.tries++;
            call->attempt.retry_after_ns = 0;
            call_unheard(call, err, text);
        }
        call_enter(call, KV_CALL_READY);
    }
    client_post(c);
}

void call_want_listing(struct kv_call *call)
{
    struct kv_client *c = call->client;
    assert(call->unresolved);
    uint64_t left_ns = call_await(call, env_now_ns(c->env));
    if (c->listing.client != NULL) return;
    for (int state = KV_CALL_RESTING; state <= KV_CALL_READY; state++) /* its answer is news to all that began before */
        for (struct kv_call *other = c->lists[state].head; other != NULL; other = other->following)
            other->listings += other->unresolved;
    /* Lists leave out what the user may not read, so only a question by name tells that from a missing keyspace. */
    c->listed_name = kv_str(c->options.keyspace_name);
    c->listing.op = kv_name_is_valid(c->listed_name) ? KV_OP_KSSHOW : KV_OP_KSLIST;
    c->listing.args = &c->listed_name;
    c->listing.arg_count = c->listing.op == KV_OP_KSSHOW;
    c->listing.timeout_ms = (uint32_t)(left_ns / KV_MS(1)) + 1;
    c->listing.done = listing_done;
    c->listing.context = c;
    kv_client_call(c, &c->listing);
}
