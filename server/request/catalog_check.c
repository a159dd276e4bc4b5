#include "server/request/catalog_check.h"

#include "server/cluster/keyspaces.h"
#include "server/request/request.h"

static bool knows_all(const struct worker *w, struct kv_slice listing)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    uint32_t count = 0;
    bool knows = kv_keyspace_list_decode(listing, &arena, &list, &count) == KV_OK;
    for (uint32_t i = 0; knows && i < count; i++)
        knows = keyspaces_find(w, list[i].id) != NULL || keyspaces_is_gone(w, list[i].id);
    kv_arena_free(&arena);
    return knows;
}

static void listed(struct request *r, const struct kv_reply *reply)
{
    struct catalog_check *c = &r->w->routing->catalog;
    assert(c->is_open);
    c->is_open = false;
    if (reply->err != KV_OK || !knows_all(r->w, reply->value)) return;
    c->has_passed = true;
    c->passed_ns = c->opened_ns;
}

static bool covers(const struct catalog_check *c, uint64_t since_ns)
{
    return c->has_passed && c->passed_ns >= since_ns;
}

enum catalog_verdict catalog_check(struct worker *w, uint64_t since_ns)
{
    struct catalog_check *c = &w->routing->catalog;
    uint64_t now_ns = env_now_ns(w->env);
    if (covers(c, since_ns)) return CATALOG_CURRENT;
    if (now_ns - since_ns >= KV_MS(CATALOG_WAIT_MS)) return CATALOG_IN_DOUBT;
    struct request *r = c->is_open ? NULL : request_make(w);
    if (r == NULL) return CATALOG_PENDING;
    c->is_open = true;
    c->opened_ns = now_ns;
    r->done = listed;
    r->internal = true;
    r->body = (struct kv_request){.op = KV_OP_KSLIST, .deadline_ms = CATALOG_WAIT_MS};
    request_start(r);
    return covers(c, since_ns) ? CATALOG_CURRENT : CATALOG_PENDING;
}
