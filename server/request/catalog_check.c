#include "server/request/catalog_check.h"

#include "client/wire/database.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/request/request.h"

#define FLUSH_DOUBT "a flush needs the current list of keyspaces, which this node could not get from partition 0"

static bool knows_all(const struct worker *w, struct kv_slice listing)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    uint32_t count = 0;
    bool knows = kv_keyspace_list_decode(listing, &arena, &list, &count) == KV_OK;
    for (const struct kv_keyspace *k = list; knows && k < list + count; k++) {
        const struct kv_keyspace *own = keyspaces_find(w, k->id);
        knows = own != NULL ? kv_keyspace_has_settings_of(own, k) : keyspaces_is_gone(w, k->id);
    }
    kv_arena_free(&arena);
    return knows;
}

static void listed(struct request *r, const struct kv_reply *reply)
{
    struct catalog_check *c = &r->w->routing->catalog;
    assert(c->is_open);
    c->is_open = false;
    if (reply->err != KV_OK || !knows_all(r->w, reply->value)) return;
    keyspaces_confirm(r->w);
    c->has_passed = true;
    c->passed_ns = c->opened_ns;
    if (c->is_awaited) request_wake(r->w);
    c->is_awaited = false;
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

bool catalog_await(struct request *r)
{
    struct worker *w = r->w;
    if (r->catalog == CATALOG_UNCHECKED || !keyspaces_are_known(w)) r->asked_ns = env_now_ns(w->env);
    if (r->catalog == CATALOG_UNCHECKED) r->catalog = CATALOG_AWAITED;
    if (env_now_ns(w->env) >= r->asked_ns + KV_MS(CATALOG_WAIT_MS) &&
        patience_lasts(w, map_get(w, KV_PARTITION_SYSTEM), r->patient_ns))
        r->asked_ns = env_now_ns(w->env);
    switch (catalog_check(w, r->asked_ns)) {
    case CATALOG_CURRENT: /* an error from here on is not about this wait */
        r->catalog = CATALOG_CHECKED;
        r->phase = KV_PHASE_ROUTE;
        r->partition = 0;
        return true;
    case CATALOG_IN_DOUBT:
        request_refuse(r, KV_LOADING, kv_op_has(r->body.op, KV_CMD_FLUSH) ? FLUSH_DOUBT : CATALOG_DOUBT);
        break;
    case CATALOG_PENDING:
        w->routing->catalog.is_awaited = true;
        r->partition = UINT32_MAX;
        request_park(r, KV_MS(CATALOG_POLL_MS));
        break;
    }
    return false;
}
