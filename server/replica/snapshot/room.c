#include "server/replica/snapshot/room.h"

#include "server/replica/snapshot/state.h"

enum {
    EXPORT_RETRY_SECONDS = 20, /* Each attempt fills the disk for a moment, so attempts are rare. */
    SHORTAGE_SECONDS = 60      /* A leader that still needs the snapshot fails again within this time. */
};

static void note_shortage(struct worker *w, uint32_t group, uint64_t needed_bytes)
{
    if (room_shortage(w) == nullptr)
        JOURNAL(w->journal, raft, WARN, "snapshot-no-room", "group=%u direction=%s", group,
                needed_bytes == 0 ? "send" : "receive");
    w->snapshots->shortage =
        (struct snapshot_shortage){.group = group, .needed_bytes = needed_bytes, .noted_ns = env_now_ns(w->env)};
}

static void end_shortage(struct worker *w, uint32_t group)
{
    if (w->snapshots->shortage.group == group) w->snapshots->shortage.noted_ns = 0;
}

bool room_allows_export(const struct group *g)
{
    return env_now_ns(g->w->env) >= g->snapshots->export_after_ns;
}

void room_note_export(struct group *g, enum kv_err err)
{
    if (err != KV_NO_SPACE) {
        end_shortage(g->w, g->id);
        return;
    }
    g->snapshots->export_after_ns = env_now_ns(g->w->env) + KV_SECONDS(EXPORT_RETRY_SECONDS);
    note_shortage(g->w, g->id, 0);
}

bool room_allows_receiving(struct worker *w, uint32_t group, struct snapshot_need need)
{
    struct store_stats stats;
    store_stats(w->store, &stats);
    uint64_t needed_bytes = snapshot_room_needed(w->store, need);
    bool fits = needed_bytes <= stats.free_bytes;
    if (fits) end_shortage(w, group);
    else note_shortage(w, group, needed_bytes);
    return fits;
}

const struct snapshot_shortage *room_shortage(const struct worker *w)
{
    const struct snapshot_shortage *s = &w->snapshots->shortage;
    return s->noted_ns != 0 && env_now_ns(w->env) - s->noted_ns < KV_SECONDS(SHORTAGE_SECONDS) ? s : nullptr;
}
