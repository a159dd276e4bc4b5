#include "tools/recovery/archive/retention.h"
#include "tools/recovery/archive/timeline.h"
#include "tools/recovery/commands/archive.h"

/* Each AP backup is a full copy, so keeping all of them would take 24 times the room of the daily bases. The newest
 * few stay. Of the others, the first one of each period stays: a quarter of the time between two bases while they are
 * younger than that time, and all of it afterwards. Periods are counted from 1970, so a backup that is to stay in the
 * end has never been deleted before. */
enum { RECENT_COUNT = 4, PERIODS_PER_BASE = 4 };

static void backup_add(void *context, const struct ap_backup *b)
{
    kv_buf_append(context, b, sizeof *b);
}

/* The backups on both sides of a new timeline or keyspace stay too, since the others cannot stand in for them. */
static bool are_alike(const struct ap_backup *a, const struct ap_backup *b)
{
    return a->timeline == b->timeline && a->keyspace == b->keyspace;
}

static bool is_spare(const struct ap_backup *b, uint64_t newest_ms, uint64_t base_every_ms)
{
    uint64_t period_ms = base_every_ms / PERIODS_PER_BASE;
    if (b->time_ms + base_every_ms < newest_ms) period_ms *= PERIODS_PER_BASE;
    return period_ms > 0 && b[-1].time_ms / period_ms == b->time_ms / period_ms && are_alike(b - 1, b) &&
           are_alike(b, b + 1);
}

static enum kv_err backup_delete(struct session *s, const struct ap_backup *b)
{
    bool is_leased = false;
    enum kv_err err = archive_is_leased(&s->link, moment_now_ms(), &is_leased);
    if (err != KV_OK || is_leased) return err != KV_OK ? err : KV_BUSY;
    return ap_backups_prune(s, b->timeline, b->time_ms - 1, b->time_ms + 1);
}

static enum kv_err series_thin(struct session *s, const struct ap_backup *all, size_t count, uint64_t base_every_ms)
{
    enum kv_err err = KV_OK;
    for (size_t i = 1; err == KV_OK && !s->link.refuses_deletions && i + RECENT_COUNT < count; i++)
        if (is_spare(&all[i], all[count - 1].time_ms, base_every_ms)) err = backup_delete(s, &all[i]);
    return err;
}

/* Backups that are dated in the future are a series of their own, so that they make no other one look old. */
enum kv_err ap_backups_thin(struct session *s, uint64_t base_every_ms, uint64_t now_ms)
{
    struct kv_buf list = {0};
    enum kv_err err = ap_backups_list(s, backup_add, &list);
    const struct ap_backup *all = (const void *)list.data;
    size_t count = list.failed ? 0 : list.size / sizeof *all, past = 0;
    while (past < count && all[past].time_ms <= now_ms + TIMELINE_CLOCK_AHEAD_MS) past++;
    if (err == KV_OK) err = series_thin(s, all, past, base_every_ms);
    if (err == KV_OK && past < count) err = series_thin(s, all + past, count - past, base_every_ms);
    kv_buf_free(&list);
    return err;
}
