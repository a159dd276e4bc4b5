#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/cluster/ownership.h"
#include "server/core/feature.h"
#include "server/replica/group/group.h"

/* Announces local replicas: leaders send their descriptors to all nodes. */

enum { TELL_MAX = 256 }; /* descriptors a tick, to each node */

void map_tell(struct group *g)
{
    if (!group_leads(g)) return;
    g->is_to_tell = g->w->replicas->is_telling = true;
}

void map_tell_stepped_down(struct group *g)
{
    g->is_to_tell = g->w->replicas->is_telling = true;
}

void map_tell_again(struct worker *w)
{
    uint32_t cursor = 0;
    uint64_t id;
    void *v;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) map_tell(v);
}

static void tell(struct group *g, struct kv_buf *bytes)
{
    kv_buf_clear(bytes);
    struct descriptor d = g->descriptor;
    d.list = kv_slice(NULL, 0);
    descriptor_encode(&d, bytes);
    if (bytes->failed) return; /* short of memory: again with the next change */
    struct peer_told told = {.descriptor = kv_buf_slice(bytes),
                             .term = raft_term_now(g->raft),
                             .is_leaderless = !group_leads(g),
                             .obstacle = group_obstacle(g)};
    peers_send_descriptor(g->w->peers, &told);
    ownership_hear(g->w, &d);
}

/* It leads, or has stepped down and knows of no successor. */
static bool has_news(const struct group *g)
{
    if (g->w->hooks->holds_leader(g)) return false;
    if (group_leads(g)) return true;
    return g->leader == 0 && group_descriptor_is_durable(g);
}

void map_tick(struct worker *w, uint64_t now_ns)
{
    if (now_ns - w->replicas->told_ns > KV_SECONDS(MAP_TELL_AGAIN_S)) { /* a full link drops what it is told */
        w->replicas->told_ns = now_ns;
        map_tell_again(w);
    }
    if (!w->replicas->is_telling || w->poisoned) return;
    struct kv_buf bytes = {0};
    uint32_t cursor = 0, told = 0;
    uint64_t id;
    void *v;
    w->replicas->is_telling = false;
    while (kv_map_next(&w->groups, &cursor, &id, &v)) {
        struct group *g = v;
        if (!g->is_to_tell) continue;
        if (told == TELL_MAX) {
            w->replicas->is_telling = true;
            break;
        }
        if (group_leads(g) && !group_descriptor_is_durable(g)) { /* in a moment */
            w->replicas->is_telling = true;
            continue;
        }
        g->is_to_tell = false;
        if (!has_news(g)) continue;
        if (g->id == KV_PARTITION_SYSTEM && group_leads(g)) keyspaces_tell(w, 0);
        tell(g, &bytes);
        told++;
    }
    kv_buf_free(&bytes);
}
