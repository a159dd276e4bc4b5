#include "server/txn/placeholders.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/list.h"
#include "client/wire/resp.h"
#include "server/replica/group/group.h"
#include "server/request/request.h"
#include "server/txn/commit/state.h"
#include "server/txn/txn.h"

struct mark {
    struct kv_list in_all;
    uint64_t hash, until_ns;
    uint16_t size;
    uint8_t key[]; /* encoded */
};

struct placeholders {
    struct kv_list all; /* the oldest first */
    struct kv_map by_hash;
};

static void forget(struct placeholders *p, struct mark *m)
{
    (void)kv_map_remove(&p->by_hash, m->hash);
    kv_list_remove(&m->in_all);
    free(m);
}

void placeholders_free(struct placeholders *p)
{
    if (p == NULL) return;
    kv_list_each(at, &p->all) free(container_of(at, struct mark, in_all));
    kv_map_free(&p->by_hash);
    free(p);
}

static void remember(struct placeholders *p, struct kv_slice key, uint64_t now_ns)
{
    uint64_t hash = kv_hash64(key, 0) | 1;
    struct mark *m = kv_map_get(&p->by_hash, hash);
    if (m == NULL && p->by_hash.count >= server_limits.watch_hints) m = container_of(p->all.next, struct mark, in_all);
    if (m != NULL) forget(p, m);
    m = malloc(sizeof *m + key.size);
    if (m == NULL || !kv_map_put(&p->by_hash, hash, m)) {
        free(m);
        return;
    }
    *m = (struct mark){.hash = hash, .until_ns = now_ns + KV_MS(STORE_PLACEHOLDER_MS), .size = (uint16_t)key.size};
    memcpy(m->key, key.data, key.size);
    kv_list_append(&p->all, &m->in_all);
}

bool txn_before_mark(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    struct txn_state *s = g->w->txn;
    struct kv_key key;
    if (s->placeholders == NULL) {
        s->placeholders = calloc(1, sizeof *s->placeholders);
        if (s->placeholders == NULL) return true;
        kv_list_init(&s->placeholders->all);
    }
    if (kv_key_encode(&g->rule, r->body.args[0], &key) == KV_OK)
        remember(s->placeholders, kv_key_slice(&key), worker_event_now_ns(g->w));
    return true;
}

bool txn_before_clear(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)r;
    struct placeholders *p = g->w->txn->placeholders;
    if (p == NULL) return true;
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    kv_list_each(at, &p->all)
    {
        struct mark *m = container_of(at, struct mark, in_all);
        if (m->until_ns <= worker_event_now_ns(g->w)) forget(p, m);
        else if (kv_range_has(range, kv_slice(m->key, m->size))) resp_put_bulk(argument, kv_slice(m->key, m->size));
    }
    return true;
}
