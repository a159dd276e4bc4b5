#include "server/backup/restore/swap_impl.h"

#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_clock.h"
#include "server/cluster/nodes.h"
#include "server/commands/catalog/exec_directory.h"

enum { DROPS_MAX = 16 }; /* at one time */

/* Returns a node in reach whose disk is full, or 0. */
static uint32_t full_node(const struct worker *w)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != nullptr; i++) {
        if (n->state == KV_NODE_REMOVED || !kv_node_has(n->roles, KV_NODE_STORAGE)) continue;
        if (n->id == w->node_id ? store_is_full(w->store)
                                : peer_connected(w->peers, n->id) && peer_is_full(w->peers, n->id))
            return n->id;
    }
    return 0;
}

/* A lease runs on the coordinator's monotonic clock, from when it first saw the last renewal. */
static bool has_lapsed(struct swap_lease *lease, const struct restore_record *r, uint64_t now_ns)
{
    if (lease->restore != r->id || lease->renewals != r->renewals)
        *lease = (struct swap_lease){r->id, r->renewals, now_ns};
    return now_ns - lease->seen_ns > KV_SECONDS(RESTORE_LEASE_SECONDS);
}

static void record_review(struct swap *s, const struct restore_record *r, struct swap_lease *lease, uint64_t now_ns)
{
    constexpr uint64_t kept_ms = UINT64_C(3600000) * RESTORE_KEPT_HOURS;
    uint32_t node = r->phase <= RESTORE_SAVING || r->phase == RESTORE_PREPARING ? full_node(s->w) : 0;
    if (node != 0) swap_cancel(s, r, "the disk of node %u is full", node);
    else if (r->phase == RESTORE_LOADING && has_lapsed(lease, r, now_ns))
        swap_cancel(s, r, "its client was silent for %d seconds", RESTORE_LEASE_SECONDS);
    else if (r->phase == RESTORE_ENDED && peer_clock_now_ms(s->w) > r->time_ms + kept_ms)
        swap_record(s, "FORGET", (struct restore_record){.id = r->id, .step = r->step});
}

/* Replaced storage that no undo needs may still have readers. The archiver gets some time for its last writes, and its
 * change feed lasts as long as the record. */
static bool is_still_read(const struct swap *s, const struct restore_list *list, const struct kv_keyspace *k)
{
    constexpr uint64_t grace_ms = 3000;
    uint64_t now_ms = peer_clock_now_ms(s->w);
    for (const struct restore_record *r = list->records; r < list->records + list->count; r++) {
        bool is_recent =
            r->phase != RESTORE_ENDED || (now_ms < r->time_ms + grace_ms && r->time_ms < now_ms + grace_ms);
        for (uint32_t i = 0; k->mode == KV_MODE_CP && r->undone_by == 0 && i < r->part_count; i++)
            if (r->parts[i].target == k->id && (is_recent || k->feed_ms != 0)) return true;
    }
    return false;
}

void swap_upkeep(struct swap *s, const struct restore_list *list, struct kv_slice hidden_names, uint64_t now_ns)
{
    for (uint32_t i = 0; i < list->count; i++) record_review(s, &list->records[i], &s->leases[i], now_ns);
    struct kv_slice name;
    for (uint32_t drops = 0; drops < DROPS_MAX && exec_names_next(&hidden_names, &name);) {
        const struct kv_keyspace *k = keyspaces_named(s->w, name);
        if (k == nullptr || restore_list_needs(list, k) || is_still_read(s, list, k)) continue;
        const struct kv_slice args[] = {name, kv_str("FORCE")};
        struct kv_request drop = {.op = KV_OP_KSDROP, .args = args, .arg_count = swap_is_read_only(s) ? 2 : 1};
        (void)swap_send(s, drop, nullptr, 0);
        drops++;
    }
}
