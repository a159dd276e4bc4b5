#include <sodium.h>
#include <stdlib.h>

#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/gateway/own_address.h"
#include "server/protocol/sentinel/sentinel_impl.h"
#include "server/request/reach.h"

/* ---- names and addresses ---- */

/* An event is a line of words, so only a word can be a name in it. */
static bool is_word(struct kv_slice name)
{
    for (size_t i = 0; i < name.size; i++)
        if (name.data[i] <= ' ' || name.data[i] == 0x7F) return false;
    return name.size > 0 && name.size <= SENTINEL_NAME_BYTES_MAX;
}

void sentinel_note_name(struct sentinel *s, struct kv_slice name)
{
    uint32_t at = 0;
    while (at < s->name_count && !kv_slice_eq(sentinel_name(&s->names[at]), name)) at++;
    if (at < s->configured_count || !is_word(name)) return;
    if (at == s->configured_count + SENTINEL_NAMES_MAX) at = s->configured_count; /* the oldest makes room */
    if (at == s->name_count) s->name_count++;
    memmove(&s->names[at], &s->names[at + 1], (s->name_count - 1 - at) * sizeof *s->names);
    struct sentinel_name *last = &s->names[s->name_count - 1];
    last->size = (uint32_t)name.size;
    memcpy(last->bytes, name.data, name.size);
}

static void configure_names(struct sentinel *s, const char *list)
{
    for (const char *at = list + strspn(list, ", "); *at != '\0'; at += strspn(at, ", ")) {
        size_t size = strcspn(at, ", ");
        sentinel_note_name(s, kv_slice(at, size));
        s->configured_count = s->name_count;
        at += size;
    }
}

const char *sentinel_host(struct gate *g, const struct nodes_entry *n)
{
    const struct worker *w = host_worker(g);
    bool is_untold = nodes_are_one(w) && w->config->native_advertise[0] == '\0';
    return own_address_for(g, is_untold ? w->config->resp_host : peers_locate(w->peers, n)->host);
}

void sentinel_id(const struct nodes_entry *n, char id[SENTINEL_ID_BYTES])
{
    (void)sodium_bin2hex(id, SENTINEL_ID_BYTES, n->key, SENTINEL_ID_BYTES / 2); /* as on the cluster port */
}

/* ---- its life ---- */

bool sentinel_init(struct worker *w)
{
    w->sentinel = calloc(1, sizeof *w->sentinel);
    return w->sentinel != NULL;
}

void sentinel_free(struct worker *w)
{
    if (w->sentinel != NULL) free(w->sentinel->names);
    free(w->sentinel);
}

enum kv_err sentinel_listen(struct worker *w, char *why, size_t why_size)
{
    const struct config *c = w->config;
    struct sentinel *s = w->sentinel;
    if (c->resp_sentinel_port == 0 || !nodes_takes_clients(w)) return KV_OK;
    s->names = calloc(CONFIG_TEXT_BYTES / 2 + SENTINEL_NAMES_MAX, sizeof *s->names);
    if (s->names == NULL) {
        (void)snprintf(why, why_size, "out of memory");
        return KV_NO_MEMORY;
    }
    configure_names(s, c->resp_sentinel_names);
    bool is_optional = c->places[CONFIG_ROW_resp_sentinel_port] == CONFIG_PLACE_DEFAULT;
    enum kv_err err =
        host_add_front(w->host, &gate_sentinel, c->resp_host, c->resp_sentinel_port, is_optional, why, why_size);
    if (err == KV_OK) s->port = (uint16_t)c->resp_sentinel_port;
    if (err == KV_OK) JOURNAL(w->journal, main, INFO, "sentinel-serving", "address=%s:%u", c->resp_host, s->port);
    if (err == KV_OK || !is_optional) return err;
    JOURNAL(w->journal, main, WARN, "sentinel-off", "why=\"%s\" next=\"set resp.sentinel_port\"", why);
    why[0] = '\0';
    return KV_OK;
}

void sentinel_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    const struct sentinel *s = w->sentinel;
    beat->serves_redis = master_can_serve(w, w->node_id);
    beat->sentinel_port = s->port;
    beat->has_sentinel_subscribers = s->subscriber_count > 0;
    beat->master_epoch = s->master.epoch;
    beat->master = s->master.vouches ? s->master.node : 0;
}

/* ---- events ---- */

struct event {
    enum { EVENT_SWITCH, EVENT_DOWN, EVENT_UP } kind;
    const struct nodes_entry *node, *master; /* EVENT_SWITCH: the old master, and the new one */
};

static void put_address(struct gate *g, const struct nodes_entry *n, struct kv_buf *out)
{
    kv_buf_printf(out, " %s %u", sentinel_host(g, n), n->resp);
}

static void put_event(struct gate *g, const struct event *e, struct kv_slice name, struct kv_buf *out)
{
    if (e->kind != EVENT_SWITCH && e->node == e->master) {
        kv_buf_append_text(out, "master ");
    } else if (e->kind != EVENT_SWITCH) {
        char id[SENTINEL_ID_BYTES];
        sentinel_id(e->node, id);
        kv_buf_printf(out, "sentinel %s %s %u @ ", id, sentinel_host(g, e->node),
                      peer_sentinel_port(host_worker(g)->peers, e->node->id));
    }
    kv_buf_append_slice(out, name);
    if (e->kind == EVENT_SWITCH) put_address(g, e->node, out);
    put_address(g, e->master, out);
}

static bool tell(void *context, struct gate *g)
{
    static const char *const channels[] = {
        [EVENT_SWITCH] = "+switch-master", [EVENT_DOWN] = "+sdown", [EVENT_UP] = "-sdown"};
    const struct event *e = context;
    const struct sentinel *s = host_worker(g)->sentinel;
    struct kv_buf payload = {0};
    for (uint32_t i = 0; i < s->name_count && resp_conn(g)->sentinel_topics != NULL; i++) {
        kv_buf_clear(&payload);
        put_event(g, e, sentinel_name(&s->names[i]), &payload);
        if (!payload.failed) sentinel_deliver(g, channels[e->kind], kv_buf_slice(&payload));
    }
    kv_buf_free(&payload);
    return true;
}

static void publish(struct worker *w, struct event e)
{
    if (w->sentinel->subscriber_count > 0 && e.node != NULL && e.master != NULL)
        host_each(w->host, gate_sentinel.name, tell, &e);
}

static bool was_serving(const struct sentinel *s, uint32_t node)
{
    for (uint32_t i = 0; i < s->serving_count; i++)
        if (s->serving[i] == node) return true;
    return false;
}

/* A client may use any node that was once named, and some look for the master again only on +sdown. */
static void publish_failures(struct worker *w, const struct nodes_entry *master)
{
    struct sentinel *s = w->sentinel;
    uint32_t serving[KV_NODES_MAX], count = 0;
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        bool serves = master_can_serve(w, n->id);
        if (serves) serving[count++] = n->id;
        if (serves != was_serving(s, n->id)) publish(w, (struct event){serves ? EVENT_UP : EVENT_DOWN, n, master});
    }
    memcpy(s->serving, serving, count * sizeof *serving);
    s->serving_count = count;
}

static bool drop_subscriber(void *context, struct gate *g)
{
    (void)context;
    if (resp_conn(g)->sentinel_topics != NULL) host_drop(g);
    return true;
}

/* Its connections stay to the end: a library that loses its Sentinel may drop its other connections at once. */
void sentinel_drain(struct gate *g)
{
    (void)g;
}

/* Libraries drop their connections on an event, and repeat the commands that were under way. A node that is stopping
 * answers those and closes the connections itself, so events wait for that. Questions get the new master at once. */
static bool awaits_stop(struct worker *w, uint64_t now_ns)
{
    enum { STOP_MS_MAX = 1000 };
    struct sentinel *s = w->sentinel;
    bool is_stopping = false;
    for (uint32_t i = 0; i < s->serving_count; i++)
        is_stopping |= peer_is_stopping(w->peers, s->serving[i]) && peer_connected(w->peers, s->serving[i]);
    if (!is_stopping) s->stopping_ns = 0;
    else if (s->stopping_ns == 0) s->stopping_ns = now_ns;
    return w->stopping || (is_stopping && now_ns - s->stopping_ns < KV_MS(STOP_MS_MAX));
}

void sentinel_tick(struct worker *w, uint64_t now_ns)
{
    struct sentinel *s = w->sentinel;
    uint32_t before = s->master.node;
    master_tick(w, &s->master, s->subscriber_count > 0, now_ns);
    if (s->master.node != before) JOURNAL(w->journal, client, INFO, "sentinel-master", "node=%u", s->master.node);
    if (s->port == 0 || awaits_stop(w, now_ns)) return;
    const struct nodes_entry *announced = nodes_find(w, s->announced);
    if (!reach_is_main_side(w)) { /* they would hear nothing here, and the news later would be old */
        if (s->subscriber_count > 0) host_each(w->host, gate_sentinel.name, drop_subscriber, NULL);
    } else {
        publish_failures(w, announced);
        if (s->master.node != s->announced)
            publish(w, (struct event){EVENT_SWITCH, announced, nodes_find(w, s->master.node)});
    }
    s->announced = s->master.node;
}
