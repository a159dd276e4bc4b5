#include "server/ap/ap.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/history.h"
#include "server/cluster/net/peer_codec.h"
#include "server/core/members.h"

/* A directory that has lost synced writes: its AP log was damaged, or it is an older copy (net/history.h). Its rows
 * stay, but no shard is intact until it is filled again (sync.c).
 *
 * (1) It may also have lost descriptors. So the shards that it learns are marked too, until it knows what its peers do.
 * (2) The evidence is cleared only after all marks are logged, so a restart finds either it or them. */

void ap_loss_begin(struct ap *ap)
{
    uint32_t cursor = 0;
    ap->has_lost = true;
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != NULL;) {
        if (s->self < 0) continue;
        ap_repair_cancel(ap, s);
        ap_sync_forget(ap, s);
    }
    ap_gossip_greet_again(ap);
}

void quorum_rolled_back(struct worker *w)
{
    if (w->ap->is_loaded) ap_loss_begin(w->ap);
}

static bool knows_all_shards(const struct ap *ap)
{
    const struct worker *w = ap->w;
    const struct nodes_entry *n;
    uint32_t count, others = 0, heard = 0;
    uint64_t version;
    (void)keyspaces_all(w, &count, &version);
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || n->state == KV_NODE_REMOVED) continue;
        const struct peer_beat *beat = peer_latest_beat(w->peers, n->id);
        const struct ap_peer *p = ap_gossip_peer(ap, n->id);
        others++;
        if (beat == NULL) continue;
        bool is_agreed = p != NULL && p->has_reported && p->digest == ap->layout.digest;
        if (beat->directory > version || (ap_has_keyspaces(w) && !is_agreed)) return false;
        heard++;
    }
    return heard > 0 || others == 0;
}

void ap_loss_tick(struct ap *ap)
{
    struct history *history = peers_history(ap->w->peers);
    if (!ap->is_loaded) {
        bool has_no_rows = ap->table.state == AP_TABLE_ABSENT && ap->layout.count == 0;
        if (history_is_rolled_back(history) && has_no_rows && knows_all_shards(ap)) history_resume(history);
    } else if (ap->has_lost) {
        if (ap->layout.is_dirty || !knows_all_shards(ap) || !ap_layout_save_generation(ap)) return;
        ap->has_lost = false;
        ap->loss_index = ap->table.applied;
    } else if (history_is_rolled_back(history) && ap->table.durable >= ap->loss_index) {
        history_resume(history);
    }
}
