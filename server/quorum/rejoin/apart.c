#include "server/quorum/ap.h"

/* Which rows may hold a write that the cluster has never seen.
 *
 * A node is *apart* while another has not reported on its current link. It may then be an outdated copy, or have
 * been removed, without knowing. It takes writes all the same, so it notes a *floor*: every row that a write has
 * changed since has a local stamp at or above it. Those rows survive when it finds out (horizon.c, handover.c).
 *
 * (1) The floor is logged ahead of the first such write, and later stamps are never below it, whatever the clock does.
 * (2) It is dropped only once all nodes have reported and no row is stale. From then on repair spreads the rows. */

/* A link is found dead only some time after the cut, so the floor goes back to when its node was still heard.
 * UINT64_MAX: this node is not apart. */
static uint64_t floor_wanted(struct ap *ap)
{
    uint64_t floor = UINT64_MAX;
    for (const struct ap_peer *p = ap->gossip.peers; p < ap->gossip.peers + ap->gossip.peer_count; p++) {
        if (p->has_reported) continue;
        uint64_t since = p->report_stamps[1] != 0 ? p->report_stamps[1] : ap_now_ms(ap) << AP_STAMP_SHIFT;
        if (since < floor) floor = since;
    }
    return floor;
}

uint64_t ap_apart_floor(struct ap *ap)
{
    return ap->apart.floor != 0 ? ap->apart.floor : floor_wanted(ap);
}

enum kv_err ap_apart_admit_write(struct ap *ap)
{
    if (ap->apart.expelled_by != 0) return KV_BUSY;
    if (ap->apart.floor != 0 || MUTANT(ap_apart_writes_dropped)) return KV_OK;
    uint64_t floor = floor_wanted(ap);
    if (floor == UINT64_MAX) return KV_OK;
    if (floor > ap->stamp) ap->stamp = floor;
    return ap_layout_save_apart(ap, (struct ap_apart){.floor = floor});
}

static bool has_stale_rows(const struct ap *ap)
{
    uint32_t cursor = 0;
    for (const struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;)
        if (s->is_stale) return true;
    return false;
}

/* A directory may join again under a new key, and is then heard by the node that expelled it. */
void ap_apart_tick(struct ap *ap)
{
    const struct ap_peer *expeller = ap_gossip_peer(ap, ap->apart.expelled_by);
    if (expeller != NULL && expeller->has_reported)
        (void)ap_layout_save_apart(ap, (struct ap_apart){.floor = ap->apart.floor});
    if (ap->apart.floor == 0 || ap->apart.expelled_by != 0 || floor_wanted(ap) != UINT64_MAX) return;
    if (!ap->layout.is_dirty && !has_stale_rows(ap)) (void)ap_layout_save_apart(ap, (struct ap_apart){0});
}
