#include <stdlib.h>

#include "client/base/text.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/sentinel/sentinel_impl.h"

/* Subscriptions on the Sentinel port. Events are rare, so each is offered to every connection. Nobody can publish. */

struct sentinel_topics { /* resp_conn.sentinel_topics; it exists while count > 0 */
    uint32_t count;
    struct topic {
        bool is_pattern;
        struct sentinel_name name;
    } at[];
};

static uint32_t count_of(struct gate *g)
{
    const struct sentinel_topics *t = resp_conn(g)->sentinel_topics;
    return t == NULL ? 0 : t->count;
}

/* The first of that kind, if `name` is NULL. count_of() if there is none. */
static uint32_t find(struct gate *g, bool is_pattern, const struct kv_slice *name)
{
    const struct sentinel_topics *t = resp_conn(g)->sentinel_topics;
    uint32_t i = 0;
    while (i < count_of(g) &&
           (t->at[i].is_pattern != is_pattern || (name != NULL && !kv_slice_eq(sentinel_name(&t->at[i].name), *name))))
        i++;
    return i;
}

static bool add(struct gate *g, bool is_pattern, struct kv_slice name)
{
    struct resp_conn *c = resp_conn(g);
    uint32_t count = count_of(g);
    if (find(g, is_pattern, &name) < count) return true;
    if (count == SENTINEL_SUBSCRIPTIONS_MAX || name.size > SENTINEL_NAME_BYTES_MAX) return false;
    struct sentinel_topics *t = realloc(c->sentinel_topics, sizeof *t + (count + 1) * sizeof *t->at);
    if (t == NULL) return false;
    t->at[count] = (struct topic){.is_pattern = is_pattern, .name.size = (uint32_t)name.size};
    if (name.size > 0) memcpy(t->at[count].name.bytes, name.data, name.size);
    t->count = count + 1;
    c->sentinel_topics = t;
    host_worker(g)->sentinel->subscriber_count += count == 0;
    return true;
}

void sentinel_unsubscribe_all(struct gate *g)
{
    struct resp_conn *c = resp_conn(g);
    if (c->sentinel_topics == NULL) return;
    assert(host_worker(g)->sentinel->subscriber_count > 0);
    host_worker(g)->sentinel->subscriber_count--;
    free(c->sentinel_topics);
    c->sentinel_topics = NULL;
}

static void remove_at(struct gate *g, uint32_t i)
{
    struct sentinel_topics *t = resp_conn(g)->sentinel_topics;
    if (i == count_of(g)) return;
    memmove(&t->at[i], &t->at[i + 1], (--t->count - i) * sizeof *t->at);
    if (t->count == 0) sentinel_unsubscribe_all(g);
}

static void put_push(struct gate *g, int count, const char *what, struct kv_buf *out)
{
    kv_buf_printf(out, "%c%d\r\n", resp_conn(g)->protocol == 3 ? RESP_PUSH : RESP_ARRAY, count);
    resp_put_bulk(out, kv_str(what));
}

void sentinel_subscribe(struct gate *g, bool is_pattern, const struct kv_slice *names, uint32_t count,
                        struct kv_buf *out)
{
    for (uint32_t i = 0; i < count; i++) {
        if (!add(g, is_pattern, names[i])) {
            resp_put_error(out, "ERR a connection to the Sentinel port may have %d subscriptions of up to %d bytes",
                           SENTINEL_SUBSCRIPTIONS_MAX, SENTINEL_NAME_BYTES_MAX);
            return;
        }
        put_push(g, 3, is_pattern ? "psubscribe" : "subscribe", out);
        resp_put_bulk(out, names[i]);
        resp_put_integer(out, count_of(g));
    }
}

static void unsubscribe_one(struct gate *g, bool is_pattern, const struct kv_slice *name, struct kv_buf *out)
{
    uint32_t i = find(g, is_pattern, name);
    put_push(g, 3, is_pattern ? "punsubscribe" : "unsubscribe", out);
    if (name != NULL) resp_put_bulk(out, *name);
    else if (i < count_of(g)) resp_put_bulk(out, sentinel_name(&resp_conn(g)->sentinel_topics->at[i].name));
    else resp_put_null(out);
    remove_at(g, i);
    resp_put_integer(out, count_of(g));
}

void sentinel_unsubscribe(struct gate *g, bool is_pattern, const struct kv_slice *names, uint32_t count,
                          struct kv_buf *out)
{
    for (uint32_t i = 0; i < count; i++) unsubscribe_one(g, is_pattern, &names[i], out);
    if (count > 0) return;
    do unsubscribe_one(g, is_pattern, NULL, out);
    while (find(g, is_pattern, NULL) < count_of(g));
}

static bool matches(const struct topic *t, struct kv_slice channel)
{
    enum { MATCH_STEPS_MAX = 4096 };
    uint64_t steps = MATCH_STEPS_MAX;
    if (!t->is_pattern) return kv_slice_eq(sentinel_name(&t->name), channel);
    return kv_glob_try(sentinel_name(&t->name), channel, false, &steps) == KV_GLOB_MATCHES;
}

void sentinel_deliver(struct gate *g, const char *channel, struct kv_slice payload)
{
    for (uint32_t i = 0; i < count_of(g); i++) {
        const struct topic *t = &resp_conn(g)->sentinel_topics->at[i];
        if (!matches(t, kv_str(channel))) continue;
        put_push(g, t->is_pattern ? 4 : 3, t->is_pattern ? "pmessage" : "message", g->out);
        if (t->is_pattern) resp_put_bulk(g->out, sentinel_name(&t->name));
        resp_put_bulk(g->out, kv_str(channel));
        resp_put_bulk(g->out, payload);
        host_touch(g);
    }
}
