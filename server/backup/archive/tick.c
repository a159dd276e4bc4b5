#include <inttypes.h>

#include "client/base/text.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/net/peer_clock.h"
#include "server/commands/entry_rules.h"
#include "server/request/request.h"

/* An absent archiver never fills a disk. A node whose replicas keep too much for it ends the generation. Its clock
 * spreads that, and each partition then deletes its stream and records no more. */
enum { CHECK_MS = 1000, DEADLINE_MS = 1000, SHORT_DISK_BYTES_MIN = 16 << 20, LAPSE_SECONDS_MAX = 60 };

static struct group *group_next(const struct worker *w, uint32_t *cursor)
{
    uint64_t id;
    for (void *value; kv_map_next(&w->groups, cursor, &id, &value);) {
        struct group *g = value;
        if (!g->dead && g->state != REPLICA_REMOVED && !g->installing && !g->rowless &&
            !keyspaces_is_gone(w, g->descriptor.keyspace))
            return g;
    }
    return NULL;
}

static uint64_t backlog_bytes(const struct worker *w)
{
    uint64_t bytes = 0;
    uint32_t cursor = 0;
    for (struct group *g; (g = group_next(w, &cursor)) != NULL;) {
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
static void answered(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply;
}

static void ask(struct worker *w, enum kv_op op, const struct kv_slice *args, uint32_t arg_count)
{
    struct request *r = request_make(w);
    if (r == NULL) return;
    r->body = (struct kv_request){.op = op, .args = args, .arg_count = arg_count};
    r->body.keyspace = KV_KEYSPACE_DEFAULT;
    r->body.deadline_ms = DEADLINE_MS;
    r->internal = true;
    r->done = answered;
    if (request_own(r)) request_start(r);
}

static void end_stream(struct group *g)
{
    struct kv_buf position = {0};
    archive_position_encode(&(struct archive_position){.generation = archive_generation(g->w->archive_clock)},
                            &position);
    struct kv_slice args[] = {kv_key_slice(&g->descriptor.from), kv_buf_slice(&position)};
    if (!position.failed) ask(g->w, KV_OP_ARCHIVESYNC, args, 2);
    kv_buf_free(&position);
}

/* A lapse that is far ahead shows that the time has been set back. */
static bool has_lapsed(const struct group *g)
{
    if (g->descriptor.hold % HOLD_STATES != HOLD_CLOSED) return false;
    uint64_t lapse_s = g->descriptor.hold / HOLD_STATES & HOLD_ROUND_MASK, now_s = peer_clock_now_ms(g->w) / 1000;
    return now_s > lapse_s || now_s + LAPSE_SECONDS_MAX < lapse_s;
}

/* The new hold has the next token, so it undoes no later one. */
static void hold_change(struct group *g, enum hold_state state)
{
    char digits[21];
    struct kv_key end;
    kv_key_end(g->rule.kind, g->descriptor.keyspace, &end);
    uint64_t next = (g->descriptor.hold / HOLD_STATES + 1) * HOLD_STATES + state;
    struct kv_slice hold = kv_slice(digits, kv_format_i64((int64_t)next, digits));
    ask(g->w, KV_OP_ARCHIVELOAD,
        (struct kv_slice[]){kv_key_slice(&g->descriptor.from), kv_key_slice(&end), hold, kv_str("")}, 4);
}

/* A standby is read-only as a whole, also where no replay has come, and even if kvctl was killed while it closed it. */
static bool is_open_on_standby(const struct group *g)
{
    return g->descriptor.hold % HOLD_STATES == HOLD_RELEASED && g->id != KV_PARTITION_SYSTEM &&
           keyspaces_find(g->w, g->descriptor.keyspace) != NULL && !keyspaces_is_ap(g->w, g->descriptor.keyspace);
}

/* Replaces the note of the role by itself. That entry puts the role into the access table, which AP keyspaces and nodes
 * without partition 0 go by. Since the bytes stay the same, a kvctl that holds the role is not disturbed. */
static void role_publish(struct worker *w)
{
    struct kv_key key;
    struct kv_slice note;
    if (!archive_role_is_unpublished(w) || !archive_note_get(w, ARCHIVE_NOTE_STANDBY, &note)) return;
    archive_note_key(ARCHIVE_NOTE_STANDBY, &key);
    ask(w, KV_OP_ARCHIVENOTE, (struct kv_slice[]){kv_key_slice(&key), note, note}, 3);
}

void archive_tick(struct worker *w, uint64_t now_ns)
{
    if (now_ns < w->archive_check_ns || w->stopping || w->poisoned) return;
    w->archive_check_ns = now_ns + KV_MS(CHECK_MS);
    if (archive_is_on(w->archive_clock)) backlog_limit(w);
    bool is_standby = archive_is_standby(w);
    uint32_t cursor = 0;
    for (struct group *g; (g = group_next(w, &cursor)) != NULL;) {
        uint64_t clock = g->descriptor.archive_clock;
        if (!archive_is_on(w->archive_clock) && archive_is_on(clock) && clock < w->archive_clock) end_stream(g);
        if (group_leads(g) && g->id == KV_PARTITION_SYSTEM) role_publish(w);
        if (group_leads(g) && (is_standby ? is_open_on_standby(g) : has_lapsed(g)))
            hold_change(g, is_standby ? HOLD_CLOSED : HOLD_RELEASED);
    }
}
