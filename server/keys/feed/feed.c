#include "server/keys/feed/feed.h"

#include <stdlib.h>

#include "client/base/text.h"
#include "server/cluster/keyspaces.h"
#include "server/keys/feed/pages.h"
#include "server/keys/feed/wakeups.h"

/* The folder's place in the worker's loop, and what leaders do for feeds: they log the catalog's setting in their
 * partitions, and trim. Both are a FEEDSYNC entry. */
enum { SYNC_MS = 50, TRIM_MS = 500, DEADLINE_MS = 1000 };

bool feed_init(struct worker *w)
{
    struct feed_state *s = w->feed = calloc(1, sizeof *s);
    if (s == NULL) return false;
    struct kv_list *lists[] = {&s->unsent, &s->sent, &s->resting, &s->fetched, &s->watches, &s->ready, &s->polls};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) kv_list_init(lists[i]);
    return true;
}

void feed_free(struct worker *w)
{
    wakeups_free(w);
    if (w->feed == NULL) return;
    feed_polls_free(w);
    assert(w->feed->watch_count == 0);
    pages_free(w);
    free(w->feed);
}

bool feed_has_work(const struct worker *w)
{
    return wakeups_have_work(w) || !kv_list_is_empty(&w->feed->unsent) || !kv_list_is_empty(&w->feed->ready);
}

/* One pass only, so that a reader with a long backlog does not hold up the loop. */
void feed_run(struct worker *w)
{
    if (!feed_has_work(w)) return;
    wakeups_run(w);
    feed_watches_run(w);
    pages_evict(w);
    pages_send(w);
}

enum route_choice feed_route(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    struct kv_slice key = r->body.args[0];
    if (!r->internal && r->body.hops == 0) {
        request_fail(r, KV_DENIED, "only a node asks that; next: KVWATCH");
        return ROUTE_TAKEN;
    }
    if (key.size < sizeof(uint32_t) || key.size > KV_KEY_BYTES_MAX || kv_key_keyspace(key) != rule->keyspace) {
        request_fail(r, KV_BAD_ARGUMENT, "not an encoded key of this keyspace");
        return ROUTE_TAKEN;
    }
    *out = request_partition(r->w, key);
    struct group *g = *out == NULL || r->is_write ? NULL : worker_group(r->w, (*out)->id);
    struct feed_query q;
    if (g == NULL || !group_leads(g) || !wakeups_may_wait(r) || !feed_query_decode(r->body.args[2], &q) ||
        q.wait_ms == 0 || !feed_log_is_at_head(g, key, &q))
        return ROUTE_TO;
    wakeups_wait(g, r, wakeups_topic_of_feed(g->id), 0, q.wait_ms);
    return ROUTE_TAKEN;
}

/* A lost entry is proposed again by a later tick. */
static void synced(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply;
}

static void propose_sync(struct group *g, const struct kv_keyspace *k)
{
    char version[21], feed_ms[21];
    struct kv_slice args[3] = {kv_key_slice(&g->descriptor.from),
                               kv_slice(version, kv_format_i64((int64_t)k->feed_version, version)),
                               kv_slice(feed_ms, kv_format_i64((int64_t)k->feed_ms, feed_ms))};
    struct request *r = request_make(g->w);
    if (r == NULL) return;
    r->body = (struct kv_request){.op = KV_OP_FEEDSYNC, .args = args, .arg_count = 3, .keyspace = k->id};
    r->body.deadline_ms = DEADLINE_MS;
    r->internal = true;
    r->done = synced;
    if (request_own(r)) request_start(r);
}

static bool has_any_setting(const struct worker *w)
{
    uint32_t count;
    uint64_t directory;
    const struct kv_keyspace *all = keyspaces_all(w, &count, &directory);
    for (uint32_t i = 0; i < count; i++)
        if (all[i].feed_version != 0) return true;
    return false;
}

static void sync_partitions(struct worker *w, uint64_t now_ns)
{
    bool trims = now_ns >= w->feed->trim_ns;
    if (trims) w->feed->trim_ns = now_ns + KV_MS(TRIM_MS);
    uint32_t cursor = 0;
    uint64_t id;
    for (void *value; kv_map_next(&w->groups, &cursor, &id, &value);) {
        struct group *g = value;
        if (!group_leads(g) || !group_has_caught_up(g) || g->descriptor.frozen_merge != 0) continue;
        const struct kv_keyspace *k = keyspaces_find(w, g->descriptor.keyspace);
        if (k == NULL || k->feed_version == 0) continue;
        bool is_listing = k->based_on == 0 && hold_is_retired(g->descriptor.hold); /* Nobody can read that yet. */
        if (k->feed_version > g->descriptor.feed_version ||
            (trims && !is_listing && g->descriptor.feed_ms != 0 && feed_log_needs_trim(g)))
            propose_sync(g, k);
    }
}

void feed_tick(struct worker *w, uint64_t now_ns)
{
    wakeups_tick(w, now_ns);
    feed_polls_tick(w, now_ns);
    pages_retry(w, now_ns);
    if (kv_list_is_empty(&w->feed->ready)) pages_evict(w); /* else a watch has yet to see its page */
    if (w->stopping) feed_watches_stop(w);
    if (w->stopping || w->poisoned || now_ns < w->feed->sync_ns) return;
    w->feed->sync_ns = now_ns + KV_MS(SYNC_MS);
    feed_watches_tick(w);
    if (has_any_setting(w)) sync_partitions(w, now_ns);
}
