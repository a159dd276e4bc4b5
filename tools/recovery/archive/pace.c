#include "tools/recovery/archive/pace.h"

enum { OVERDUE_MS = 5000, POLL_MS = 1000 };

/* The due time lies half a round early, so that a round that comes a little early does not miss it. */
uint64_t archive_idle_due_ms(const struct archive_chunk *stored, uint64_t before_ms)
{
    uint64_t complete_ms = stored->state.complete_ms;
    if (stored->frames.size > 0 || before_ms == 0 || before_ms >= complete_ms) return complete_ms + 1;
    uint64_t span_ms = complete_ms - before_ms + ARCHIVER_ROUND_MS;
    return complete_ms + (span_ms < ARCHIVE_IDLE_MS ? span_ms : ARCHIVE_IDLE_MS) - ARCHIVER_ROUND_MS / 2;
}

/* Sets *pause_ms to how long the archiver may wait after that chunk. If it cannot be told, the longest pause counts. */
static enum kv_err pause_find(struct archive_link *l, uint64_t newest, uint64_t *pause_ms)
{
    struct archive_chunk c = {};
    enum kv_err err = newest > 1 ? archive_chunk_read(l, newest - 1, &c) : KV_OK;
    uint64_t before_ms = c.state.complete_ms;
    if (err == KV_OK) err = archive_chunk_read(l, newest, &c);
    *pause_ms = err == KV_OK ? archive_idle_due_ms(&c, before_ms) - c.state.complete_ms : ARCHIVE_IDLE_MS;
    archive_chunk_forget(&c);
    return err == KV_NOT_FOUND || err == KV_CORRUPT ? KV_OK : err;
}

enum kv_err archive_watch_growth(struct archive_link *l, bool *grows)
{
    uint64_t seen = 0, pause_ms = 0;
    enum kv_err err = archive_newest_find(l, &seen);
    uint64_t began_ms = archive_now_ms(l), newest = seen;
    if (err == KV_OK) err = pause_find(l, seen, &pause_ms);
    for (bool is_overdue = false; err == KV_OK && newest == seen && !is_overdue;) {
        err = archive_pause(l, POLL_MS);
        is_overdue = archive_now_ms(l) + POLL_MS / 2 >= began_ms + pause_ms + OVERDUE_MS;
        if (err == KV_OK) err = archive_newest_find(l, &newest);
    }
    *grows = err == KV_OK && newest != seen;
    return err;
}
