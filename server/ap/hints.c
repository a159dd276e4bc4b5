#include "server/ap/ap.h"

/* A hint is a row in a shard of which this node is no member: one that a sloppy write left here, or that stayed behind
 * after a move. Hints lie in the table like other rows, so they take no memory. Their number is not stored. A scan
 * counts them after a start and when a shard changes, and writes behind its cursor keep the count exact. */
enum { COUNT_ROWS_PER_TICK = 4096 };

static void add(struct ap *ap, struct ap_shard *s, uint64_t rows, uint64_t bytes) /* modulo 2^64 */
{
    s->hints += rows;
    s->hint_bytes += bytes;
    ap->stats.hints += rows;
    ap->stats.hint_bytes += bytes;
}

void ap_hints_changed(struct ap *ap, struct ap_shard *s, struct kv_slice key, size_t old_bytes, size_t new_bytes)
{
    if (s->self >= 0) return;
    ap_gossip_hinted(ap, s->descriptor.keyspace);
    if (!s->is_counted && kv_slice_cmp(key, kv_key_slice(&s->counted_to)) >= 0) return;
    if (old_bytes > 0) add(ap, s, -UINT64_C(1), -(uint64_t)(key.size + old_bytes));
    if (new_bytes > 0) add(ap, s, 1, key.size + new_bytes);
}

void ap_hints_recount(struct ap *ap, struct ap_shard *s)
{
    add(ap, s, -s->hints, -s->hint_bytes);
    s->counted_to = s->descriptor.from;
    s->is_counted = s->self >= 0;
}

static void count_shard(struct ap *ap, struct ap_shard *s, uint32_t *budget)
{
    struct kv_slice end, key;
    if (ap_layout_find(&ap->layout, kv_key_slice(&s->counted_to), &end) == s) {
        struct store_iterator it;
        struct ap_stored stored;
        enum kv_err err;
        store_iterator_open(&it, ap->w->store, STORE_AP, (struct kv_range){kv_key_slice(&s->counted_to), end},
                            STORE_ASCENDING);
        for (; (err = ap_table_next(&ap->table, &it, &key, &stored)) == KV_OK && *budget > 1; --*budget)
            add(ap, s, 1, key.size + stored.row.size);
        store_iterator_close(&it);
        if (err == KV_OK) end = key;
        if (err != KV_OK && err != KV_NOT_FOUND) {
            ap_hints_recount(ap, s);
            *budget = 0;
            return;
        }
    }
    --*budget;
    ap_key_set(&s->counted_to, end);
    s->is_counted = kv_slice_cmp(kv_key_slice(&s->counted_to), kv_key_slice(&s->descriptor.to)) >= 0;
}

void ap_hints_tick(struct ap *ap)
{
    uint32_t cursor = 0, budget = COUNT_ROWS_PER_TICK;
    ap->stats.is_counting = false;
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        while (!s->is_counted && budget > 0) count_shard(ap, s, &budget);
        ap->stats.is_counting |= !s->is_counted;
        if (!s->is_counted || s->hints > 0) ap_gossip_hinted(ap, s->descriptor.keyspace);
    }
}
