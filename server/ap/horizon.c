#include "server/ap/ap.h"
#include "server/commands/entry_rules.h"
#include "server/core/feature.h"

/* Keeps an older copy of a data directory from bringing back rows whose tombstones have been purged since.
 *
 * The *horizon* is a counter that only grows. A pass that confirms tombstones raises it, every node stores the highest
 * that it has heard, and the barrier of gossip.c ends only when all have checkpointed that. The purge then records its
 * horizon as *purged*, which spreads and is stored in the same way. So a directory whose horizon is below the cluster's
 * `purged` took no part in that purge, and is outdated.
 *
 * (1) The first AP message on every link is an AP_STATUS, which has both numbers.
 * (2) A node takes nothing from one that is outdated.
 * (3) An outdated node marks its shards that have rows as stale, durably, before it takes the cluster's horizon. It
 *     neither serves nor sends stale rows. Its empty shards are not intact either.
 * (4) Stale rows are deleted only while another voter is intact (copies.c). A sole owner keeps them, since nobody else
 *     can have purged any. Otherwise the partition is lost, and giving it up keeps them.
 * (5) Rows that it has written before it knew are never deleted, but their older entries are doubted (apart.c). */

static bool has_rows(struct ap *ap, const struct ap_shard *s)
{
    struct ap_page page = {.rows_max = 1};
    bool has = ap_page_read(ap, ap_shard_range(s), &page) != KV_OK || page.pairs.size > 0;
    kv_buf_free(&page.pairs);
    return has;
}

static void mark_stale(struct ap *ap)
{
    uint32_t cursor = 0, count = 0;
    ap_apart_log_floor(ap);
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        ap_repair_cancel(ap, s);
        if (!has_rows(ap, s)) { /* a new directory has no horizon, and has missed nothing */
            if (ap->horizon.own != 0 && s->self >= 0 && s->member_count > 1) ap_sync_forget(ap, s);
            continue;
        }
        s->is_stale = true;
        s->is_filled = false;
        s->swept_to.size = 0;
        ap_shard_changed(&ap->layout, s);
        count++;
    }
    ap_gossip_greet_again(ap);
    if (count == 0) return;
    ap->horizon.outdatings++;
    JOURNAL(ap->w->journal, store, ERROR, "ap-rows-outdated", "partitions=%u why=\"%s\" action=\"%s\"", count,
            "this directory is an older copy", "its AP rows are replaced by those of the other owners");
}

void ap_horizon_hear(struct ap *ap, uint64_t horizon, uint64_t purged)
{
    struct ap_horizon *h = &ap->horizon;
    h->is_dirty |= horizon > h->heard || purged > h->purged;
    if (horizon > h->heard) h->heard = horizon;
    if (purged > h->purged) h->purged = purged;
    if (!ap->is_loaded || !h->is_dirty) return;
    if (h->own < h->purged && !MUTANT(ap_outdated_unnoticed)) mark_stale(ap);
    h->own = h->heard;
    ap_layout_save(ap); /* ahead of the rows that follow on the link */
}

bool ap_horizon_distrusts(const struct ap *ap, const struct ap_peer *p)
{
    return p != NULL && p->horizon < ap->horizon.purged;
}

uint64_t ap_horizon_raise(struct ap *ap)
{
    ap_horizon_hear(ap, ap->horizon.heard + 1, 0);
    return ap->horizon.own;
}

bool ap_horizon_admits_purge(struct ap *ap, uint64_t horizon)
{
    ap_horizon_hear(ap, horizon, horizon);
    return !ap->horizon.is_dirty;
}

static enum kv_err sweep_row(struct ap *ap, struct kv_slice key, uint64_t floor)
{
    struct ap_stored old;
    enum kv_err err = ap_table_get(&ap->table, key, &old);
    if (err != KV_OK) return err;
    if (old.stamp < floor) return ap_table_delete(&ap->table, key);
    err = ap_apart_doubt(ap, old.row, floor);
    if (err != KV_OK || kv_slice_eq(old.row, kv_buf_slice(&ap->merged))) return err == KV_MALFORMED ? KV_OK : err;
    return ap_table_replace(&ap->table, key, old.row,
                            &(struct ap_stored){old.actor, old.stamp, kv_buf_slice(&ap->merged)});
}

/* Takes some more of what is from before the floor out of the rows. True: nothing is left. */
static bool sweep(struct ap *ap, struct ap_shard *s)
{
    enum { ROWS_PER_TICK = 512 };
    struct store_iterator it;
    struct kv_slice key, nothing;
    struct ap_stored stored;
    struct kv_buf keys = {0};
    struct kv_key next;
    struct kv_range range = ap_shard_range(s);
    enum kv_err err;
    uint64_t floor = ap_apart_written_floor(ap);
    if (floor == 0) return ap_table_delete_range(&ap->table, range) == KV_OK;
    if (s->swept_to.size > 0) range.from = kv_key_slice(&s->swept_to);
    store_iterator_open(&it, ap->w->store, STORE_AP, range, STORE_ASCENDING);
    for (uint32_t rows = 0; (err = ap_table_next(&ap->table, &it, &key, &stored)) == KV_OK && rows < ROWS_PER_TICK;
         rows++)
        ap_pair_put(&keys, key, kv_slice(NULL, 0));
    ap_key_set(&next, err == KV_OK ? key : range.to);
    store_iterator_close(&it);
    bool is_swept = (err == KV_OK || err == KV_NOT_FOUND) && !keys.failed;
    for (struct kv_slice pairs = kv_buf_slice(&keys); is_swept && ap_pair_next(&pairs, &key, &nothing);)
        is_swept = sweep_row(ap, key, floor) == KV_OK;
    kv_buf_free(&keys);
    if (is_swept) s->swept_to = next;
    return is_swept && err == KV_NOT_FOUND;
}

void ap_horizon_tick(struct ap *ap, struct ap_shard *s)
{
    if (!s->is_stale || !ap_shard_is_whole(&ap->layout, s)) return;
    bool is_sole_owner = s->self >= 0 && s->member_count == 1;
    if (is_sole_owner && ap_gossip_is_agreed(ap)) {
        s->is_stale = false;
        ap_shard_changed(&ap->layout, s);
    } else if (ap_copies_best(ap, s, ap->w->node_id) == AP_COPY_INTACT && !ap->layout.is_dirty &&
               ap_table_room(&ap->table, true) == KV_OK && sweep(ap, s)) {
        s->is_stale = false;
        ap_sync_forget(ap, s);
        ap_layout_save(ap);
        ap_hints_recount(ap, s);
        s->due |= ap_shard_others(s); /* the rows that it has kept */
    }
}
