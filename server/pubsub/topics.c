#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/keyspaces.h"
#include "server/core/limits.h"
#include "server/pubsub/pubsub.h"

/* The subscriptions of this node. A topic is a channel or a pattern, and exists while it has a subscription. */
enum { SUBSCRIPTION_OVERHEAD_BYTES = 200, AUDIENCE_OVERHEAD_BYTES = 24 };
enum { MATCH_STEPS_PER_BYTE = 64, MATCH_STEPS_MIN = 4096 }; /* of a pattern on a channel */

struct topic {
    struct topic *chain; /* of the same hash */
    struct kv_list in_kind, subscriptions;
    uint64_t hash, id;
    enum pubsub_kind kind;
    struct kv_slice name;
    uint8_t bytes[];
};

struct subscription {
    struct kv_list in_topic, in_subscriber;
    struct topic *topic;
    struct subscriber *subscriber;
    uint32_t keyspace; /* the subscriber's, when it was made */
};

struct pubsub { /* worker.pubsub; made by the first subscription or message */
    struct kv_map by_hash;
    struct kv_list topics[PUBSUB_KINDS];
    uint32_t counts[PUBSUB_KINDS];
    uint32_t event_counts[PUBSUB_NAMES_EVENTS + 1];
    uint64_t seed, last_id;
    uint64_t tick, tick_steps; /* of matching patterns */
    uint32_t tick_payers;      /* subscribers that those were charged to */
    struct kv_list costly;     /* subscribers that the message at hand has dropped */
    bool is_others_event;      /* that message is not for subscribers that hear only their node's share */
    bool is_event, has_own_zero;
    const struct pubsub_message *original; /* The event that is being delivered again under the name of database 0. */
    struct pubsub_relays relays;
};

/* ---- topics ---- */

static uint64_t hash_of(const struct pubsub *p, enum pubsub_kind kind, struct kv_slice name)
{
    return kv_hash64(name, p->seed + kind);
}

static struct topic *topic_find(const struct pubsub *p, enum pubsub_kind kind, struct kv_slice name)
{
    struct topic *t = p == NULL || p->counts[kind] == 0 ? NULL : kv_map_get(&p->by_hash, hash_of(p, kind, name));
    while (t != NULL && (t->kind != kind || !kv_slice_eq(t->name, name))) t = t->chain;
    return t;
}

enum pubsub_events pubsub_events_of(enum pubsub_kind kind, struct kv_slice name)
{
    static const char start[] = "__key";
    size_t same = 0;
    if (kind != PUBSUB_CHANNEL && kind != PUBSUB_PATTERN) return PUBSUB_NO_EVENTS;
    while (same < sizeof start - 1 && same < name.size && name.data[same] == (uint8_t)start[same]) same++;
    if (same == sizeof start - 1) return PUBSUB_NAMES_EVENTS;
    bool is_wild = kind == PUBSUB_PATTERN && same < name.size && strchr("*?[\\", name.data[same]) != NULL;
    return is_wild ? PUBSUB_MAY_MATCH_EVENTS : PUBSUB_NO_EVENTS;
}

static struct pubsub *pubsub_of(struct worker *w)
{
    if (w->pubsub != NULL) return w->pubsub;
    w->pubsub = calloc(1, sizeof *w->pubsub);
    if (w->pubsub == NULL) return NULL;
    for (int kind = 0; kind < PUBSUB_KINDS; kind++) kv_list_init(&w->pubsub->topics[kind]);
    w->pubsub->seed = worker_random(w);
    w->pubsub->tick = 1;
    kv_list_init(&w->pubsub->costly);
    kv_list_init(&w->pubsub->relays.waiting);
    kv_list_init(&w->pubsub->relays.arrived);
    return w->pubsub;
}

struct pubsub_relays *pubsub_relays(struct worker *w)
{
    return pubsub_of(w) != NULL ? &w->pubsub->relays : NULL;
}

uint64_t pubsub_lost_count(const struct worker *w)
{
    return w->pubsub != NULL ? w->pubsub->relays.lost_count : 0;
}

static struct topic *topic_make(struct pubsub *p, enum pubsub_kind kind, struct kv_slice name)
{
    struct topic *t = malloc(sizeof *t + name.size);
    if (t == NULL) return NULL;
    *t = (struct topic){.hash = hash_of(p, kind, name), .id = ++p->last_id, .kind = kind};
    struct topic *first = kv_map_get(&p->by_hash, t->hash);
    if (first != NULL) {
        t->chain = first->chain;
        first->chain = t;
    } else if (!kv_map_put(&p->by_hash, t->hash, t)) {
        free(t);
        return NULL;
    }
    if (name.size > 0) memcpy(t->bytes, name.data, name.size);
    t->name = kv_slice(t->bytes, name.size);
    kv_list_init(&t->subscriptions);
    kv_list_append(&p->topics[kind], &t->in_kind);
    p->counts[kind]++;
    p->event_counts[pubsub_events_of(kind, name)]++;
    return t;
}

static void topic_release(struct pubsub *p, struct topic *t)
{
    if (!kv_list_is_empty(&t->subscriptions)) return;
    struct topic *before = kv_map_get(&p->by_hash, t->hash);
    if (before == t) {
        kv_map_remove(&p->by_hash, t->hash);
        if (t->chain != NULL && !kv_map_put(&p->by_hash, t->hash, t->chain)) abort(); /* its place is free */
    } else {
        while (before->chain != t) before = before->chain;
        before->chain = t->chain;
    }
    kv_list_remove(&t->in_kind);
    p->counts[t->kind]--;
    p->event_counts[pubsub_events_of(t->kind, t->name)]--;
    free(t);
}

void pubsub_free(struct worker *w)
{
    if (w->pubsub == NULL) return;
    assert(w->pubsub->by_hash.count == 0);
    kv_map_free(&w->pubsub->by_hash);
    free(w->pubsub);
}

/* ---- subscribers ---- */

void subscriber_init(struct subscriber *s, struct worker *w)
{
    *s = (struct subscriber){.w = w};
    for (int kind = 0; kind < PUBSUB_KINDS; kind++) kv_list_init(&s->subscriptions[kind]);
}

static bool has_own_zero(const struct subscriber *s)
{
    return s->own_zero != nullptr && s->own_zero[0] != '\0';
}

enum kv_err subscriber_add(struct subscriber *s, enum pubsub_kind kind, struct kv_slice name)
{
    struct pubsub *p = pubsub_of(s->w);
    if (p == NULL) return KV_NO_MEMORY;
    p->has_own_zero |= has_own_zero(s);
    struct topic *t = topic_find(p, kind, name);
    if (t != NULL && kv_map_get(&s->by_topic, t->id) != NULL) return KV_OK;
    if (s->size_bytes + name.size + SUBSCRIPTION_OVERHEAD_BYTES > SUBSCRIBER_BYTES_MAX) return KV_TOO_BIG;
    if (t == NULL) t = topic_make(p, kind, name);
    if (t == NULL) return KV_NO_MEMORY;
    struct subscription *made = malloc(sizeof *made);
    if (made == NULL || !kv_map_put(&s->by_topic, t->id, made)) {
        free(made);
        topic_release(p, t);
        return KV_NO_MEMORY;
    }
    *made = (struct subscription){.topic = t, .subscriber = s, .keyspace = s->keyspace};
    kv_list_append(&t->subscriptions, &made->in_topic);
    kv_list_append(&s->subscriptions[kind], &made->in_subscriber);
    s->counts[kind]++;
    s->size_bytes += name.size + SUBSCRIPTION_OVERHEAD_BYTES;
    return KV_OK;
}

static void subscription_end(struct subscription *ended)
{
    struct subscriber *s = ended->subscriber;
    struct topic *t = ended->topic;
    kv_map_remove(&s->by_topic, t->id);
    kv_list_remove(&ended->in_topic);
    kv_list_remove(&ended->in_subscriber);
    free(ended);
    s->counts[t->kind]--;
    s->size_bytes -= t->name.size + SUBSCRIPTION_OVERHEAD_BYTES;
    topic_release(s->w->pubsub, t);
}

void subscriber_remove(struct subscriber *s, enum pubsub_kind kind, struct kv_slice name)
{
    const struct topic *t = topic_find(s->w->pubsub, kind, name);
    struct subscription *found = t == NULL ? NULL : kv_map_get(&s->by_topic, t->id);
    if (found != NULL) subscription_end(found);
}

bool subscriber_first(const struct subscriber *s, enum pubsub_kind kind, struct kv_slice *name)
{
    if (s->counts[kind] == 0) return false;
    *name = container_of(s->subscriptions[kind].next, struct subscription, in_subscriber)->topic->name;
    return true;
}

bool subscriber_has(const struct subscriber *s, enum pubsub_kind kind, struct kv_slice name)
{
    const struct topic *t = topic_find(s->w->pubsub, kind, name);
    return t != NULL && kv_map_get(&s->by_topic, t->id) != NULL;
}

void subscriber_truncate(struct subscriber *s, enum pubsub_kind kind, uint32_t count)
{
    uint32_t seen = 0;
    kv_list_each(at, &s->subscriptions[kind])
    {
        if (++seen > count) subscription_end(container_of(at, struct subscription, in_subscriber));
    }
}

void subscriber_names(const struct subscriber *s, enum pubsub_kind kind, struct kv_buf *out)
{
    kv_list_each(at, &s->subscriptions[kind])
        resp_put_bulk(out, container_of(at, struct subscription, in_subscriber)->topic->name);
}

static bool begins_with(struct kv_slice text, struct kv_slice start)
{
    return start.size <= text.size && kv_slice_eq(start, kv_slice(text.data, start.size));
}

bool subscriber_prefix_of(const struct subscriber *s, struct kv_slice key, bool or_longer, struct kv_slice *out)
{
    kv_list_each(at, &s->subscriptions[PUBSUB_PREFIX])
    {
        struct kv_slice prefix = container_of(at, struct subscription, in_subscriber)->topic->name;
        if (!begins_with(key, prefix) && !(or_longer && begins_with(prefix, key))) continue;
        if (out != NULL) *out = prefix;
        return true;
    }
    return false;
}

void subscriber_free(struct subscriber *s)
{
    for (int kind = 0; kind < PUBSUB_KINDS; kind++) subscriber_truncate(s, (enum pubsub_kind)kind, 0);
    kv_map_free(&s->by_topic);
}

/* ---- what patterns cost ---- */

/* The patterns of a node take glob_steps in a tick as they come. Beyond that, a subscriber may use an equal share of as
 * many, so the costly ones are dropped and the others go on. */

bool pubsub_is_busy(const struct worker *w)
{
    return w->pubsub != NULL && w->pubsub->tick_steps > server_limits.glob_steps / 8;
}

void pubsub_renew_steps(struct worker *w)
{
    w->pubsub->tick++;
    w->pubsub->tick_steps = w->pubsub->tick_payers = 0;
}

static uint64_t steps_left(struct pubsub *p, struct subscriber *s)
{
    if (s->tick != p->tick) {
        s->tick = p->tick;
        s->tick_steps = 0;
        p->tick_payers++;
    }
    uint64_t all = server_limits.glob_steps;
    uint64_t common = all > p->tick_steps ? all - p->tick_steps : 0, share = all / p->tick_payers;
    return share > s->tick_steps + common ? share - s->tick_steps : common;
}

/* Takes at least one of *steps. */
static enum kv_glob match_channel(struct kv_slice pattern, struct kv_slice channel, uint64_t *steps)
{
    if (*steps == 0) return KV_GLOB_UNDECIDED;
    --*steps;
    uint64_t allowed = MATCH_STEPS_PER_BYTE * (uint64_t)channel.size;
    if (allowed < MATCH_STEPS_MIN) allowed = MATCH_STEPS_MIN;
    if (allowed > *steps) allowed = *steps;
    *steps -= allowed;
    enum kv_glob result = kv_glob_try(pattern, channel, false, &allowed);
    *steps += allowed;
    return result;
}

/* The first subscriber that can pay does so for all. A long channel costs nothing to those who may not hear it. */
static bool topic_matches(struct pubsub *p, struct topic *t, const struct pubsub_message *m)
{
    enum { SHORT_BYTES_MAX = 256 };
    kv_list_each(at, &t->subscriptions)
    {
        struct subscriber *s = container_of(at, struct subscription, in_topic)->subscriber;
        if (kv_list_is_linked(&s->in_costly)) continue;
        bool is_exempt = m->channel.size > SHORT_BYTES_MAX && !s->may_hear(s, m->keyspace);
        uint64_t before = steps_left(p, s), left = before;
        enum kv_glob result = match_channel(t->name, is_exempt ? kv_str("") : m->channel, &left);
        s->tick_steps += before - left;
        p->tick_steps += before - left;
        if (result == KV_GLOB_UNDECIDED) {
            s->drop(s, "costly-pattern");
            kv_list_append(&p->costly, &s->in_costly);
        } else if (!is_exempt) {
            return result == KV_GLOB_MATCHES;
        }
    }
    return false;
}

/* Their connections close later, and until then each message would walk their patterns. */
static void forget_costly(struct pubsub *p)
{
    while (!kv_list_is_empty(&p->costly))
        subscriber_truncate(container_of(kv_list_pop(&p->costly), struct subscriber, in_costly), PUBSUB_PATTERN, 0);
}

/* ---- messages ---- */

/* A subscriber with a database 0 of its own hears that keyspace under the number, and not `default`. */
static bool is_for_other_database(const struct subscriber *s, const struct pubsub_message *m)
{
    const struct pubsub *p = s->w->pubsub;
    if (p->original == nullptr) return p->is_event && has_own_zero(s) && m->keyspace == KV_KEYSPACE_DEFAULT;
    const struct kv_keyspace *k = has_own_zero(s) ? keyspaces_current(s->w, m->keyspace) : nullptr;
    return k == nullptr || !kv_slice_eq(k->name, kv_str(s->own_zero));
}

/* With `copy` NULL, both only count. */
static int64_t reach_topic(struct topic *t, const struct pubsub_message *m, struct host_shared **copy)
{
    int64_t receivers = 0;
    kv_list_each(at, &t->subscriptions)
    {
        struct subscriber *s = container_of(at, struct subscription, in_topic)->subscriber;
        if ((s->hears_own_share && s->w->pubsub->is_others_event) || !s->may_hear(s, m->keyspace)) continue;
        if (is_for_other_database(s, m)) continue;
        if (copy != NULL) s->deliver(s, m, t->kind == PUBSUB_PATTERN ? &t->name : NULL, copy);
        receivers++;
    }
    return receivers;
}

static int64_t reach(struct worker *w, const struct pubsub_message *m, struct host_shared **copy)
{
    struct topic *t = topic_find(w->pubsub, m->is_sharded ? PUBSUB_SHARD_CHANNEL : PUBSUB_CHANNEL, m->channel);
    int64_t receivers = t == NULL ? 0 : reach_topic(t, m, copy);
    if (w->pubsub == NULL || m->is_sharded) return receivers;
    kv_list_each(at, &w->pubsub->topics[PUBSUB_PATTERN])
    {
        t = container_of(at, struct topic, in_kind);
        if (w->pubsub->original != nullptr && topic_matches(w->pubsub, t, w->pubsub->original)) continue;
        if (topic_matches(w->pubsub, t, m)) receivers += reach_topic(t, m, copy);
    }
    forget_costly(w->pubsub);
    return receivers;
}

int64_t pubsub_deliver(struct worker *w, const struct pubsub_message *m)
{
    struct host_shared *copy = NULL;
    return reach(w, m, &copy);
}

void pubsub_deliver_event(struct worker *w, const struct pubsub_message *m, bool is_own)
{
    if (w->pubsub == NULL) return;
    w->pubsub->is_others_event = !is_own;
    w->pubsub->is_event = true;
    (void)pubsub_deliver(w, m);
    w->pubsub->is_others_event = w->pubsub->is_event = false;
}

bool pubsub_has_own_zero(const struct worker *w)
{
    return w->pubsub != nullptr && w->pubsub->has_own_zero;
}

void pubsub_deliver_event_of_zero(struct worker *w, const struct pubsub_message *m, struct kv_slice channel)
{
    struct pubsub_message renamed = *m;
    renamed.channel = channel;
    w->pubsub->original = m;
    (void)pubsub_deliver(w, &renamed);
    w->pubsub->original = nullptr;
}

int64_t pubsub_receivers(struct worker *w, const struct pubsub_message *m)
{
    return reach(w, m, NULL);
}

/* For each topic its kind, receivers and name, as RESP. */
bool pubsub_audience(struct worker *w, uint32_t keyspace, size_t bytes_max, struct kv_buf *out)
{
    size_t seen_bytes = 0; /* also of topics that nobody may hear, which bounds the walk */
    for (int kind = PUBSUB_CHANNEL; kind <= PUBSUB_SHARD_CHANNEL && w->pubsub != NULL; kind++) {
        kv_list_each(at, &w->pubsub->topics[kind])
        {
            struct topic *t = container_of(at, struct topic, in_kind);
            seen_bytes += AUDIENCE_OVERHEAD_BYTES + t->name.size;
            if (seen_bytes > bytes_max) return false;
            int64_t receivers = reach_topic(t, &(struct pubsub_message){.keyspace = keyspace}, NULL);
            if (receivers == 0) continue;
            resp_put_integer(out, kind);
            resp_put_integer(out, receivers);
            resp_put_bulk(out, t->name);
        }
    }
    return !out->failed;
}

int64_t pubsub_audience_count(struct kv_slice audience, const struct pubsub_message *m)
{
    int64_t count = 0, own_kind = m->is_sharded ? PUBSUB_SHARD_CHANNEL : PUBSUB_CHANNEL;
    struct resp_value kind, receivers, name;
    uint64_t steps = server_limits.glob_steps;
    while (resp_next(&audience, SIZE_MAX, &kind) == KV_OK && resp_next(&audience, SIZE_MAX, &receivers) == KV_OK &&
           resp_next(&audience, SIZE_MAX, &name) == KV_OK) {
        bool matches = kind.number == PUBSUB_PATTERN
                           ? !m->is_sharded && match_channel(name.text, m->channel, &steps) == KV_GLOB_MATCHES
                           : kind.number == own_kind && kv_slice_eq(name.text, m->channel);
        if (matches) count += receivers.number;
    }
    return count;
}

void pubsub_deliver_to(struct worker *w, enum pubsub_kind kind, struct kv_slice name, const struct pubsub_change *c)
{
    struct topic *t = topic_find(w->pubsub, kind, name);
    struct host_shared *copy = NULL;
    if (t != NULL) (void)reach_topic(t, &c->message, &copy);
}

void pubsub_deliver_by_prefix(struct worker *w, struct kv_slice key, const struct pubsub_change *c)
{
    struct host_shared *copy = NULL;
    if (w->pubsub == NULL) return;
    kv_list_each(at, &w->pubsub->topics[PUBSUB_PREFIX])
    {
        struct topic *t = container_of(at, struct topic, in_kind);
        if (begins_with(key, t->name)) (void)reach_topic(t, &c->message, &copy);
    }
}

uint64_t pubsub_channel_bit(struct kv_slice channel)
{
    return UINT64_C(1) << kv_hash64(channel, 0) % 64;
}

static void drop_subscribers_of(struct topic *t)
{
    kv_list_each(at, &t->subscriptions)
    {
        struct subscriber *s = container_of(at, struct subscription, in_topic)->subscriber;
        s->drop(s, "messages-missed");
    }
}

void pubsub_drop_subscribers(struct worker *w, uint64_t channel_bits)
{
    for (int kind = PUBSUB_CHANNEL; kind <= PUBSUB_SHARD_CHANNEL && w->pubsub != NULL; kind++) {
        kv_list_each(at, &w->pubsub->topics[kind])
        {
            struct topic *t = container_of(at, struct topic, in_kind);
            if (pubsub_events_of(t->kind, t->name) == PUBSUB_NAMES_EVENTS) continue; /* those are not relayed */
            if (kind == PUBSUB_PATTERN || (pubsub_channel_bit(t->name) & channel_bits) != 0) drop_subscribers_of(t);
        }
    }
}

/* ---- introspection ---- */

uint32_t pubsub_topics_of_events(const struct worker *w, enum pubsub_events relation)
{
    return w->pubsub == NULL ? 0 : w->pubsub->event_counts[relation];
}

static int64_t count_in_scope(const struct topic *t, uint32_t scope)
{
    int64_t count = 0;
    kv_list_each(at, &t->subscriptions)
    {
        count += scope == 0 || container_of(at, struct subscription, in_topic)->keyspace == scope;
    }
    return count;
}

int64_t pubsub_count(const struct worker *w, uint32_t scope, enum pubsub_kind kind, struct kv_slice name)
{
    const struct topic *t = topic_find(w->pubsub, kind, name);
    return t == NULL ? 0 : count_in_scope(t, scope);
}

void pubsub_names(const struct worker *w, uint32_t scope, enum pubsub_kind kind, struct kv_slice pattern,
                  struct kv_buf *out)
{
    if (w->pubsub == NULL) return;
    bool takes_all = kv_slice_eq(pattern, kv_str("*")); /* even the empty name */
    uint64_t steps = server_limits.glob_steps;
    kv_list_each(at, &w->pubsub->topics[kind])
    {
        const struct topic *t = container_of(at, struct topic, in_kind);
        enum kv_glob result = takes_all ? KV_GLOB_MATCHES : kv_glob_try(pattern, t->name, false, &steps);
        if (result == KV_GLOB_MATCHES && count_in_scope(t, scope) > 0) resp_put_bulk(out, t->name);
        if (result != KV_GLOB_UNDECIDED) continue;
        resp_put_error(out, "ERR " LIMIT_GLOB_FORMAT, server_limits.glob_steps);
        return;
    }
}

uint32_t pubsub_topics(const struct worker *w, enum pubsub_kind kind)
{
    return w->pubsub == NULL ? 0 : w->pubsub->counts[kind];
}
