#include "server/cluster/cluster_face.h"
#include "server/cluster/keyspaces.h"
#include "server/pubsub/changes_impl.h"
#include "server/pubsub/pubsub.h"
#include "server/request/access/access.h"

/* Keyspace notifications. The setting is applied where the subscriber is, since a source may learn of it later. */

const char *notify_setting(const struct worker *w)
{
    return access_setting(w, NOTIFY_SETTING);
}

/* A subscriber that names such a channel counts even while the setting is off, so it misses nothing once it is on. */
bool notify_has_listener(const struct worker *w)
{
    return pubsub_topics_of_events(w, PUBSUB_NAMES_EVENTS) > 0 ||
           (pubsub_topics_of_events(w, PUBSUB_MAY_MATCH_EVENTS) > 0 && notify_setting(w)[0] != '\0');
}

static void publish(struct worker *w, const struct change_record *record, const struct event *e, bool is_by_key,
                    bool is_own)
{
    const char *family = is_by_key ? "keyspace" : "keyevent";
    struct kv_slice suffix = is_by_key ? e->key : e->name, payload = is_by_key ? e->name : e->key;
    struct kv_buf *channel = &w->changes->channel;
    kv_buf_clear(channel);
    if (record->place == KV_DATABASE_NONE) {
        const struct kv_keyspace *k = keyspaces_current(w, record->keyspace);
        if (k == NULL) return;
        kv_buf_printf(channel, "__%s@%.*s__:", family, (int)k->name.size, (const char *)k->name.data);
    } else {
        kv_buf_printf(channel, "__%s@%u__:", family, record->place);
    }
    kv_buf_append_slice(channel, suffix);
    uint32_t first_id = keyspaces_first_id(w, record->keyspace);
    struct pubsub_message m = {
        .keyspace = first_id, .channel = kv_buf_slice(channel), .payload = payload, .key = &e->key};
    if (channel->failed) return;
    pubsub_deliver_event(w, &m, is_own);
    if (first_id == KV_KEYSPACE_DEFAULT || !pubsub_has_own_zero(w)) return;
    struct kv_buf of_zero = {};
    kv_buf_printf(&of_zero, "__%s@0__:", family);
    kv_buf_append_slice(&of_zero, suffix);
    if (!of_zero.failed) pubsub_deliver_event_of_zero(w, &m, kv_buf_slice(&of_zero));
    kv_buf_free(&of_zero);
}

bool notify_is_on(const struct worker *w, char class)
{
    struct kv_slice setting = kv_str(notify_setting(w));
    return notify_has_class(setting, class);
}

void notify_deliver(struct worker *w, uint32_t source, const struct change_record *record)
{
    struct kv_slice setting = kv_str(notify_setting(w)), bytes = record->data;
    struct event e;
    if (!events_next(&bytes, &e) || !notify_is_on(w, e.class)) return;
    bool is_own = cluster_face_for(w, source, source) == w->node_id;
    if (notify_has(setting, 'K')) publish(w, record, &e, true, is_own);
    if (notify_has(setting, 'E')) publish(w, record, &e, false, is_own);
}
