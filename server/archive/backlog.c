#include <inttypes.h>

#include "server/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/request/request.h"

/* An absent archiver never fills a disk. A node whose replicas keep too much for it ends the generation. Its clock
 * spreads that, and each partition then deletes its stream and records no more. */
enum { CHECK_MS = 1000, DEADLINE_MS = 1000, SHORT_DISK_BYTES_MIN = 16 << 20 };

static struct group *recorder_next(const struct worker *w, uint32_t *cursor)
{
    uint64_t id;
    for (void *value; kv_map_next(&w->groups, cursor, &id, &value);) {
        struct group *g = value;
        if (archive_is_on(g->descriptor.archive_clock) && !g->dead && g->state != REPLICA_REMOVED && !g->installing &&
            !g->rowless && !keyspaces_is_gone(w, g->descriptor.keyspace))
            return g;
    }
    return NULL;
}

static uint64_t backlog_bytes(const struct worker *w)
{
    uint64_t bytes = 0;
    uint32_t cursor = 0;
    for (struct group *g; (g = recorder_next(w, &cursor)) != NULL;) {
        struct exec x = {0};
        struct segment s = {.store = w->store, .x = &x, .is_of_archive = true};
        if (archive_generation(g->descriptor.archive_clock) != archive_generation(w->archive_clock)) continue;
        while (segment_next(&s, g)) bytes += s.head - s.floor;
    }
    return bytes;
}

static void backlog_limit(struct worker *w)
{
    struct store_stats stats;
    uint64_t bytes = backlog_bytes(w);
    store_stats(w->store, &stats);
    if (bytes <= w->config->archive_backlog && (bytes <= stats.free_bytes || bytes <= SHORT_DISK_BYTES_MIN)) return;
    JOURNAL(w->journal, store, WARN, "archive-gap",
            "backlog_bytes=%" PRIu64 " action=\"changes are not kept until kvctl backup follow runs again\"", bytes);
    w->archive_clock = archive_clock_make(archive_generation(w->archive_clock) + 1, 0);
}

/* A lost request is sent again by a later tick. */
static void synced(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply;
}

static void end_stream(struct group *g)
{
    struct kv_buf position = {0};
    archive_position_encode(&(struct archive_position){.generation = archive_generation(g->w->archive_clock)},
                            &position);
    struct kv_slice args[] = {kv_key_slice(&g->descriptor.from), kv_buf_slice(&position)};
    struct request *r = position.failed ? NULL : request_make(g->w);
    if (r != NULL) {
        r->body = (struct kv_request){.op = KV_OP_ARCHIVESYNC, .args = args, .arg_count = 2};
        r->body.keyspace = KV_KEYSPACE_DEFAULT;
        r->body.deadline_ms = DEADLINE_MS;
        r->internal = true;
        r->done = synced;
        if (request_own(r)) request_start(r);
    }
    kv_buf_free(&position);
}

void archive_tick(struct worker *w, uint64_t now_ns)
{
    if (w->archive_clock == 0 || now_ns < w->archive_check_ns || w->stopping || w->poisoned) return;
    w->archive_check_ns = now_ns + KV_MS(CHECK_MS);
    if (archive_is_on(w->archive_clock)) backlog_limit(w);
    uint32_t cursor = 0;
    for (struct group *g; !archive_is_on(w->archive_clock) && (g = recorder_next(w, &cursor)) != NULL;)
        if (g->descriptor.archive_clock < w->archive_clock) end_stream(g);
}
