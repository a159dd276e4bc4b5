#include <stdlib.h>

#include "server/ap/ap.h"

/* Which rows may hold a write that the cluster has never seen.
 *
 * A node may be an outdated copy, or have been removed, without knowing. It takes writes all the same, so it notes a
 * *floor*: every row that a write has changed since has a local stamp at or above it. Those rows survive when it finds
 * out (horizon.c, handover.c). In an outdated copy, their older entries survive only as doubted ones (row.h).
 *
 * (1) A node is *apart* while it has no reports from a majority. That floor is logged ahead of the first write.
 * (2) A majority can be outdated together. So writes also have a floor until this process has heard every node. That
 *     one is logged only when the node finds out: a copy of the directory must not inherit it.
 * (3) Later stamps are never below a floor, whatever the clock does. Dots follow the clock, so it lowers a floor.
 * (4) Floors are dropped only while no row is stale. From then on repair spreads the rows. */

static int stamp_order(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* A link is found dead only some time after the cut, so the floor goes back to when a majority was still heard.
 * UINT64_MAX: this node is not apart. */
static uint64_t floor_wanted(struct ap *ap)
{
    uint64_t since[KV_NODES_MAX];
    uint32_t silent = 0, spare = ap->gossip.peer_count / 2;
    for (const struct ap_peer *p = ap->gossip.peers; p < ap->gossip.peers + ap->gossip.peer_count; p++)
        if (!p->has_reported)
            since[silent++] = p->report_stamps[1] != 0 ? p->report_stamps[1] : ap_now_ms(ap) << AP_STAMP_SHIFT;
    if (silent <= spare) return UINT64_MAX;
    qsort(since, silent, sizeof *since, stamp_order);
    return since[spare];
}

static bool has_heard_all(const struct ap *ap)
{
    for (const struct ap_peer *p = ap->gossip.peers; p < ap->gossip.peers + ap->gossip.peer_count; p++)
        if (p->report_stamps[0] == 0) return false;
    return true;
}

static uint64_t lower_floor(uint64_t a, uint64_t b) /* 0: none */
{
    return a == 0 || (b != 0 && b < a) ? b : a;
}

uint64_t ap_apart_written_floor(const struct ap *ap)
{
    return lower_floor(ap->apart.floor, ap->unlogged_floor);
}

uint64_t ap_apart_floor(struct ap *ap)
{
    return lower_floor(ap->apart.floor != 0 ? ap->apart.floor : floor_wanted(ap), ap->unlogged_floor);
}

enum kv_err ap_apart_admit_write(struct ap *ap)
{
    if (ap->apart.expelled_by != 0) return KV_BUSY;
    if (MUTANT(ap_apart_writes_dropped)) return KV_OK;
    uint64_t now = ap_now_ms(ap) << AP_STAMP_SHIFT;
    if (ap->unlogged_floor == 0 ? !has_heard_all(ap) : now < ap->unlogged_floor) {
        ap->unlogged_floor = now;
        if (now > ap->stamp) ap->stamp = now;
    }
    uint64_t floor = ap->apart.floor != 0 ? ap->apart.floor : floor_wanted(ap);
    if (floor == UINT64_MAX) return KV_OK;
    floor = lower_floor(floor, now);
    if (floor == ap->apart.floor) return KV_OK;
    if (floor > ap->stamp) ap->stamp = floor;
    return ap_layout_save_apart(ap, (struct ap_apart){.floor = floor});
}

/* A dot is from the clock of the write's coordinator, which may be behind. The margin spares nothing that was purged
 * before the copy started: routine passes are at least half of ap.repair apart, and a purge takes two. */
enum kv_err ap_apart_doubt(struct ap *ap, struct kv_slice row, uint64_t floor)
{
    enum { MARGIN_MS_MAX = 60000 };
    uint64_t margin_ms = ap->w->config->ap_repair / 2 / KV_MS(1);
    uint64_t margin = ((margin_ms < MARGIN_MS_MAX ? margin_ms : MARGIN_MS_MAX) + CLOCK_SKEW_MS_MAX) << AP_STAMP_SHIFT;
    kv_arena_reset(&ap->scratch);
    kv_buf_clear(&ap->merged);
    return ap_row_doubt(row, floor > margin ? floor - margin : 0, &ap->scratch, &ap->merged);
}

void ap_apart_log_floor(struct ap *ap)
{
    struct ap_apart wanted = {.floor = ap_apart_written_floor(ap), .expelled_by = ap->apart.expelled_by};
    if (wanted.floor != ap->apart.floor) (void)ap_layout_save_apart(ap, wanted); /* else it is still in memory */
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
    if (ap_apart_written_floor(ap) == 0 || ap->apart.expelled_by != 0 || floor_wanted(ap) != UINT64_MAX) return;
    if (ap->layout.is_dirty || has_stale_rows(ap)) return;
    ap->unlogged_floor = has_heard_all(ap) ? 0 : ap_apart_written_floor(ap);
    if (ap->apart.floor != 0) (void)ap_layout_save_apart(ap, (struct ap_apart){0});
}
