#include "server/request/led_slots.h"

#include <stdlib.h>

#include "server/cluster/cluster_face.h"
#include "server/cluster/map.h"
#include "server/request/request.h"

enum {
    LOOK_MS = 50,
    ROUND_MS = 1000,           /* a client asks all primaries within this time, also if it has to connect first */
    LINGER_MS = 10 * 60 * 1000 /* the longest scan that is safe from leader changes */
};
#define STILL_LED UINT64_MAX

struct led_slots {
    uint64_t look_ns;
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
    bool is_inside = to.size >= KV_KEY_PREFIX_BYTES_MAX && kv_key_keyspace(to) == KV_KEYSPACE_DEFAULT;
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

static void look(const struct worker *w, struct led_slots *s, uint64_t now_ns)
{
    for (uint32_t slot = 0, end; slot < KV_SLOTS; slot = end) {
        end = run_end(w, slot);
        bool leads = cluster_face_leads(w, slot);
        if ((s->until_ns[slot] == STILL_LED) == leads && (s->until_ns[end - 1] == STILL_LED) == leads) continue;
        for (uint32_t i = slot; i < end; i++)
            if (leads || s->until_ns[i] == STILL_LED) s->until_ns[i] = leads ? STILL_LED : now_ns;
    }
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

/* SCAN may repeat keys and a flush may be repeated, so they reach back to before the client connected. KEYS is expected
 * not to repeat any, and reaches back only one round. A count has no safe side. */
uint64_t led_slots_since_ns(const struct request *r)
{
    uint64_t now_ns = worker_event_now_ns(r->w);
    if (r->body.op == KV_OP_KEYS) return earlier_by(now_ns, ROUND_MS);
    if (r->body.op != KV_OP_SCAN && !r->is_write) return UINT64_MAX;
    uint64_t connected_ns = earlier_by(r->connected_ns, ROUND_MS), oldest_ns = earlier_by(now_ns, LINGER_MS);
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

bool led_slots_park(struct request *r)
{
    for (uint32_t slot = 0; slot < KV_SLOTS; slot = run_end(r->w, slot)) {
        if (cluster_face_owner(r->w, (uint16_t)slot).leader != 0) continue;
        request_absent(r);
        return true;
    }
    return false;
}
