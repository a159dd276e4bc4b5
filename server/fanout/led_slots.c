#include "server/fanout/led_slots.h"

#include <stdlib.h>

#include "client/base/hash.h"
#include "server/cluster/cluster_face.h"
#include "server/cluster/map.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/nodes.h"
#include "server/request/request.h"

enum {
    LOOK_MS = 50,
    SETTLE_MS = 150,           /* by then the other nodes have seen a change too, and have told of their walks */
    ROUND_MS = 1000,           /* a client asks all primaries within this time, also if it has to connect first */
    LINGER_MS = 10 * 60 * 1000 /* the longest scan that is safe from leader changes */
};
#define STILL_LED UINT64_MAX

struct led_slots {
    uint64_t look_ns;
    uint64_t leaders, masters;           /* a hash of who leads which slots; bit id % 64 of each of them */
    uint64_t changed_ns, own_changed_ns; /* when any slot last changed its leader; when one came here or left */
    uint64_t new_master_ns;              /* when a node that led nothing last began to */
    uint64_t left_ns;                    /* when a slot last left this node */
    uint64_t walked_ns;                  /* when a walk last began, here or by another node's word */
    uint64_t torn_ns;                    /* the last change here that may have fallen into a round */
    uint32_t walks, heard[KV_NODES_MAX]; /* heard: the others' counts, by their places in the list of nodes */
    uint32_t maps, heard_maps[KV_NODES_MAX]; /* likewise of the slot maps that clients were given */
    uint64_t own_mapped, mapped;             /* `masters` in the latest map of this node; of any node; 0: none */
    uint64_t until_ns[KV_SLOTS]; /* 0: never led */
};

static uint32_t first_slot(const struct partition *p)
{
    struct kv_slice from = kv_key_slice(&map_descriptor(p)->from);
    return from.size >= KV_KEY_PREFIX_BYTES_MAX ? kv_key_slot(from) : 0;
}

static uint32_t end_slot(const struct partition *p)
{
    struct kv_slice to = kv_key_slice(&map_descriptor(p)->to);
    bool is_inside = to.size >= KV_KEY_PREFIX_BYTES_MAX && kv_key_keyspace(to) == map_descriptor(p)->keyspace;
    return is_inside && kv_key_slot(to) < KV_SLOTS ? kv_key_slot(to) : KV_SLOTS;
}

/* The end of the slots from `slot` on that share its partition, or that have none. */
static uint32_t run_end(const struct worker *w, uint32_t slot)
{
    const struct partition *p = map_slot(w, slot);
    if (p != NULL && end_slot(p) > slot && map_slot(w, end_slot(p) - 1) == p) return end_slot(p);
    while (slot < KV_SLOTS && map_slot(w, slot) == p) slot++;
    return slot;
}

static void look_at_own(const struct worker *w, struct led_slots *s, uint64_t now_ns)
{
    for (uint32_t slot = 0, end; slot < KV_SLOTS; slot = end) {
        end = run_end(w, slot);
        bool leads = cluster_face_leads(w, slot);
        if ((s->until_ns[slot] == STILL_LED) == leads && (s->until_ns[end - 1] == STILL_LED) == leads) continue;
        s->own_changed_ns = now_ns;
        if (!leads) s->left_ns = now_ns;
        for (uint32_t i = slot; i < end; i++)
            if (leads || s->until_ns[i] == STILL_LED) s->until_ns[i] = leads ? STILL_LED : now_ns;
    }
}

/* A slot without a leader says nothing about who is a master. Returns those that lead now, as in `masters`. */
static uint64_t look_at_all(struct worker *w, struct led_slots *s, uint64_t now_ns)
{
    uint64_t leaders = 0, masters = 0;
    bool is_whole = true;
    for (uint32_t slot = 0, before = UINT32_MAX; slot < KV_SLOTS; slot = run_end(w, slot)) {
        uint32_t run[] = {slot, cluster_face_owner(w, (uint16_t)slot).leader};
        if (run[1] != before) leaders = kv_hash64(kv_slice(run, sizeof run), leaders);
        before = run[1];
        is_whole = is_whole && run[1] != 0;
        masters |= UINT64_C(1) << run[1] % 64;
    }
    if (leaders != s->leaders) s->changed_ns = now_ns;
    s->leaders = leaders;
    if (is_whole && (masters & ~s->masters) != 0) s->new_master_ns = now_ns;
    if (is_whole) s->masters = masters;
    return masters;
}

static void look(struct worker *w, struct led_slots *s, uint64_t now_ns)
{
    const struct nodes_entry *n;
    look_at_own(w, s, now_ns);
    (void)look_at_all(w, s, now_ns);
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        const struct peer_beat *beat = peer_latest_beat(w->peers, n->id);
        if (beat == NULL) continue;
        if (beat->walks != 0 && beat->walks != s->heard[i]) s->walked_ns = now_ns;
        if (beat->slot_maps != 0 && beat->slot_maps != s->heard_maps[i]) s->mapped = beat->mapped_masters;
        s->heard[i] = beat->walks;
        s->heard_maps[i] = beat->slot_maps;
    }
    bool is_settling = now_ns < s->own_changed_ns + KV_MS(SETTLE_MS) && !nodes_are_one(w);
    if (is_settling && s->walked_ns != 0 && s->walked_ns + KV_MS(ROUND_MS) > s->own_changed_ns)
        s->torn_ns = s->own_changed_ns;
}

void led_slots_tick(struct worker *w, uint64_t now_ns)
{
    if (w->config->resp_cluster_port == 0 || w->map->is_stale) return;
    if (w->routing->led_slots == NULL) w->routing->led_slots = calloc(1, sizeof *w->routing->led_slots);
    struct led_slots *s = w->routing->led_slots;
    if (s == NULL || now_ns < s->look_ns) return;
    s->look_ns = now_ns + KV_MS(LOOK_MS);
    look(w, s, now_ns);
}

void led_slots_free(struct worker *w)
{
    free(w->routing->led_slots);
    w->routing->led_slots = NULL;
}

static uint64_t earlier_by(uint64_t ns, uint64_t ms)
{
    return ns > KV_MS(ms) ? ns - KV_MS(ms) : 0;
}

/* SCAN reaches back to before the client connected. */
uint64_t led_slots_since_ns(const struct request *r)
{
    uint64_t now_ns = worker_event_now_ns(r->w);
    if (r->body.op != KV_OP_SCAN) return UINT64_MAX;
    uint64_t connected_ns = earlier_by(request_client(r)->connected_ns, ROUND_MS),
             oldest_ns = earlier_by(now_ns, LINGER_MS);
    return connected_ns > oldest_ns ? connected_ns : oldest_ns;
}

bool led_slots_cover(const struct worker *w, const struct partition *p, uint64_t since_ns)
{
    const struct led_slots *s = w->routing->led_slots;
    uint32_t first = first_slot(p), end = end_slot(p);
    if (cluster_face_leads(w, first)) return true;
    /* Both ends, since a merge may have joined partitions of different leaders. */
    return s != NULL && first < end && (s->until_ns[first] > since_ns || s->until_ns[end - 1] > since_ns);
}

void led_slots_note_map(struct worker *w)
{
    struct led_slots *s = w->routing->led_slots;
    if (s == NULL) return;
    look(w, s, env_now_ns(w->env));
    s->maps++;
    s->mapped = s->own_mapped = look_at_all(w, s, env_now_ns(w->env));
    peers_beat_soon(w->peers);
}

void led_slots_fill_beat(const struct worker *w, struct peer_beat *beat)
{
    const struct led_slots *s = w->routing->led_slots;
    if (s == NULL) return;
    beat->walks = s->walks;
    beat->slot_maps = s->maps;
    beat->mapped_masters = s->own_mapped;
}

static bool leads_any(const struct worker *w)
{
    for (uint32_t slot = 0; slot < KV_SLOTS; slot = run_end(w, slot))
        if (cluster_face_leads(w, slot)) return true;
    return false;
}

static bool is_map_outdated(const struct led_slots *s)
{
    return s->mapped != 0 && (s->masters & ~s->mapped) != 0;
}

/* The client may not know of a node that has taken over slots, and so would not ask it. */
static bool may_lack_a_master(const struct request *r, const struct led_slots *s, uint64_t now_ns)
{
    if (is_map_outdated(s) || (s->left_ns > earlier_by(now_ns, LINGER_MS) && !leads_any(r->w))) return true;
    return s->new_master_ns > request_client(r)->connected_ns &&
           (s->mapped != 0 || s->left_ns > request_client(r)->connected_ns);
}

static bool intercept_walk(struct request *r, struct led_slots *s)
{
    uint64_t now_ns = env_now_ns(r->w->env);
    look(r->w, s, now_ns);
    bool awaits_map = r->is_write && is_map_outdated(s) && now_ns < request_client(r)->started_ns + KV_MS(SETTLE_MS);
    if ((now_ns < s->changed_ns + KV_MS(SETTLE_MS) || awaits_map) && !nodes_are_one(r->w)) {
        request_absent(r);
        return true;
    }
    bool is_torn = s->torn_ns != 0 && now_ns < s->torn_ns + KV_MS(SETTLE_MS + ROUND_MS);
    if (is_torn || (r->is_write && may_lack_a_master(r, s, now_ns))) {
        request_fail(r, KV_CONFLICT,
                     "slots have just changed their master; next: repeat it on every master of "
                     "CLUSTER SHARDS, or once on resp.port");
        return true;
    }
    s->walks++;
    s->walked_ns = now_ns;
    peers_beat_soon(r->w->peers);
    return false;
}

bool led_slots_intercept(struct request *r)
{
    for (uint32_t slot = 0; slot < KV_SLOTS; slot = run_end(r->w, slot)) {
        if (cluster_face_owner(r->w, (uint16_t)slot).leader != 0) continue;
        request_absent(r);
        return true;
    }
    bool is_walk = r->body.op == KV_OP_KEYS || r->is_write;
    return is_walk && r->w->routing->led_slots != NULL && intercept_walk(r, r->w->routing->led_slots);
}
