#include "server/replica/group/stall.h"

#include "server/cluster/net/peer.h"
#include "server/core/members.h"
#include "server/replica/group/group.h"
#include "storage/store/store_fold.h"

enum {
    LOG_MS = 2000,
    WRITERS_MS = 5000,
    CHECKPOINT_MS = 30000, /* a checkpoint that blocks no writer still holds up moves and merges */
    CLEAR_MS = 3000,       /* longer than LOG_MS: a disk that completes one sync now and then stays stalled */
    TICK_MS_MAX = 100      /* of a longer gap between ticks only this counts: the process stood still, not the disk */
};

const char *stall_text(enum stall s)
{
    switch (s) {
    case STALL_NONE: return "none";
    case STALL_LOG: return "log";
    case STALL_CHECKPOINT: return "checkpoint";
    }
    return "unknown";
}

/* How long work has been waiting without any completing. */
static uint64_t waited_ns(struct stall_timer *t, bool waits, uint64_t completed, uint64_t step_ns)
{
    t->waited_ns = waits && completed == t->completed ? t->waited_ns + step_ns : 0;
    t->completed = completed;
    return t->waited_ns;
}

static enum stall observe(struct worker *w, uint64_t step_ns)
{
    struct stall_watch *s = &w->replicas->stall;
    uint64_t progress = store_checkpoint_progress(w->store);
    bool has_room = !store_is_full(w->store); /* a full disk is handled, and reported, as that */
    bool appends_wait = has_room && log_bytes_undurable(store_log(w->store)) > 0;
    bool writers_wait = has_room && (store_is_behind(w->store) || store_pressure(w->store) > 100);
    bool is_checkpointing = has_room && store_is_checkpointing(w->store);
    bool log = waited_ns(&s->log, appends_wait, log_syncs(store_log(w->store)), step_ns) >= KV_MS(LOG_MS);
    bool writers = waited_ns(&s->writers, writers_wait, progress, step_ns) >= KV_MS(WRITERS_MS);
    bool checkpoint = waited_ns(&s->checkpoint, is_checkpointing, progress, step_ns) >= KV_MS(CHECKPOINT_MS);
    return log ? STALL_LOG : writers || checkpoint ? STALL_CHECKPOINT : STALL_NONE;
}

static void hand_over_all(struct worker *w, uint64_t now_ns)
{
    uint32_t cursor = 0;
    uint64_t id;
    void *g;
    while (kv_map_next(&w->groups, &cursor, &id, &g))
        if (group_leads(g)) (void)group_hand_over(g, now_ns);
}

/* Their heartbeats say so, as they do of a node that stops. */
static bool are_all_others_stalled(const struct worker *w)
{
    const struct nodes_entry *n;
    uint32_t count = 0;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++) {
        if (n->id == w->node_id || !peer_is_heard(w->peers, n->id)) continue;
        if (!peer_is_stopping(w->peers, n->id)) return false;
        count++;
    }
    return count > 0;
}

void stall_tick(struct worker *w, uint64_t now_ns)
{
    struct stall_watch *s = &w->replicas->stall;
    uint64_t gap_ns = now_ns - s->tick_ns;
    s->tick_ns = now_ns;
    enum stall seen = observe(w, gap_ns < KV_MS(TICK_MS_MAX) ? gap_ns : KV_MS(TICK_MS_MAX));
    if (seen != STALL_NONE) {
        if (s->state == STALL_NONE) {
            JOURNAL(w->journal, store, ERROR, "disk-stalled", "what=%s action=\"%s\"", stall_text(seen),
                    "hands its leaderships to other nodes; check the disk");
            s->hand_over_ns = now_ns + w->config->raft_election;
        }
        s->state = seen;
        s->clear_ns = now_ns + KV_MS(CLEAR_MS);
    } else if (s->state != STALL_NONE && now_ns >= s->clear_ns) {
        JOURNAL(w->journal, store, INFO, "disk-recovered", "what=%s", stall_text(s->state));
        s->state = STALL_NONE;
    }
    if (s->state == STALL_NONE || !w->is_beat) return;
    if (are_all_others_stalled(w)) s->hand_over_ns = now_ns + KV_MS(CLEAR_MS);
    if (now_ns >= s->hand_over_ns) hand_over_all(w, now_ns);
}
