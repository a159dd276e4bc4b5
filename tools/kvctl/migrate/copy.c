/* The full copy. Every snapshot is received and checked before the first key in kvd is deleted. */
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

#include "client/base/text.h"
#include "tools/kvctl/migrate/eviction.h"
#include "tools/kvctl/migrate/migration.h"
#include "tools/kvctl/redis/loader.h"

enum { CHUNK_BYTES = 64 << 10, MARK_BYTES = 40, HEADER_BYTES_MAX = 64, WAIT_MS = 10, SHOW_MS = 2000 };

struct snapshot {
    struct migration *m;
    struct link *link;
    struct loader loader;
    struct library_names *own; /* as in the loader */
    struct kv_buf chunk;
    uint64_t start, size_bytes; /* in the link's file; the size is 0 until it is known */
    uint32_t database;          /* that the commands begin in */
    int code;
};

/* Replaces the chunk by at least one byte. */
static bool chunk_read(struct snapshot *s, uint64_t bytes_max)
{
    kv_buf_clear(&s->chunk);
    while (s->code == EXIT_OK && s->chunk.size == 0) {
        bool had_ended = s->link->has_ended;
        s->code = migration_beat(s->m);
        if (s->code != EXIT_OK) break;
        if (!link_read(s->link, &s->chunk, bytes_max)) {
            kvctl_say(s->m->k, "a temporary file: %s", strerror(errno));
            s->code = EXIT_INTERNAL;
        } else if (s->chunk.size == 0 && had_ended) {
            s->code = migration_source_failed(s->m, &s->link->connection);
        } else if (s->chunk.size == 0) {
            (void)poll(NULL, 0, WAIT_MS);
        }
    }
    return s->code == EXIT_OK;
}

static bool byte_read(struct snapshot *s, char *out)
{
    if (!chunk_read(s, 1)) return false;
    struct kv_slice bytes = kv_buf_slice(&s->chunk);
    assert(bytes.size == 1 && bytes.data != NULL);
    *out = (char)bytes.data[0];
    return true;
}

static void tick(void *context)
{
    struct snapshot *s = context;
    struct migration *m = s->m;
    if (s->code == EXIT_OK) s->code = migration_beat(m);
    if (m->k->quiet || kvctl_now_ms() - m->shown_ms < SHOW_MS) return;
    m->shown_ms = kvctl_now_ms();
    const struct loader *l = &s->loader;
    const char *name = s->link->connection.name;
    if (l->mode == LOADER_CHECK) kvctl_say(m->k, "%s: received %" PRIu64 " keys", name, l->keys_done);
    else
        kvctl_say(m->k, "%s: copied %" PRIu64 " keys, %" PRIu64 "%%", name, l->keys_done,
                  100 * l->reader.offset / s->size_bytes);
}

static enum kv_err fill(void *context, struct kv_slice *bytes)
{
    struct snapshot *s = context;
    tick(s);
    if (!chunk_read(s, CHUNK_BYTES)) return KV_CLOSED;
    *bytes = kv_buf_slice(&s->chunk);
    return KV_OK;
}

static void aux(void *context, struct kv_slice name, struct kv_slice value)
{
    struct snapshot *s = context;
    uint64_t number = 0;
    if (word_is(name, "repl-stream-db") && kv_parse_u64(value, &number)) s->database = (uint32_t)number;
}

static int pass_run(struct snapshot *s, enum loader_mode mode)
{
    s->link->position = s->start;
    s->loader = (struct loader){.databases = &s->m->databases,
                                .source = s->link->connection.name,
                                .mode = mode,
                                .ignores_eviction = mode == LOADER_CHECK,
                                .has_checkpoint = true,
                                .fill = fill,
                                .aux = aux,
                                .tick = tick,
                                .deadline = deadline_suspend,
                                .brought = &s->m->destinations[0].checkpoint.brought,
                                .own = s->own,
                                .context = s};
    int code = loader_run(&s->loader);
    return s->code != EXIT_OK ? s->code : code;
}

static int malformed(const struct snapshot *s)
{
    return kvctl_usage(s->m->k, "%s: its snapshot is framed wrongly", s->link->connection.name);
}

/* A snapshot is "$SIZE\r\n" and so many bytes; or "$EOF:MARK\r\n", the bytes and the mark. Moves the link past it. */
static int receive(struct snapshot *s)
{
    char header[HEADER_BYTES_MAX];
    size_t size = 0;
    while (size < 2 || header[size - 1] != '\n') {
        if (size == sizeof header) return malformed(s);
        if (!byte_read(s, &header[size])) return s->code;
        size += size > 0 || header[0] != '\n';
    }
    uint64_t announced = 0;
    bool has_mark = size == 5 + MARK_BYTES + 2 && memcmp(header, "$EOF:", 5) == 0;
    if (!has_mark && (size < 4 || header[0] != '$' || !kv_parse_u64(kv_slice(header + 1, size - 3), &announced)))
        return malformed(s);
    s->start = s->link->position;
    int code = pass_run(s, LOADER_CHECK);
    if (code != EXIT_OK) return code;
    s->size_bytes = s->loader.reader.offset;
    s->link->position = s->start + s->size_bytes;
    if (!has_mark && announced != s->size_bytes) return malformed(s);
    for (size_t i = 0; has_mark && i < MARK_BYTES; i++) {
        char byte = 0;
        if (!byte_read(s, &byte)) return s->code;
        if (byte != header[5 + i]) return malformed(s);
    }
    return EXIT_OK;
}

static int check(struct snapshot *s)
{
    int code = receive(s);
    if (code != EXIT_OK) return code;
    loader_report(&s->loader);
    if (s->m->skips || loader_obstacle_count(&s->loader) == 0) return EXIT_OK;
    kvctl_say(s->m->k, "nothing was stored; next: --skip-unsupported");
    return EXIT_CONDITION;
}

int migration_inspect(struct migration *m, uint32_t shard, struct loader *out)
{
    struct link *link = &m->shards[shard].link;
    struct snapshot s = {.m = m, .link = link};
    if (!link_open(link, m->k, &m->source, shard, NULL, 0)) return MIGRATION_REFUSED;
    m->shown_ms = kvctl_now_ms();
    int code = receive(&s);
    *out = s.loader;
    link_close(link);
    kv_buf_free(&s.chunk);
    return code;
}

static int row_refuse(struct migration *m, struct destination *d, const struct kv_row *row, void *context)
{
    (void)row, (void)context;
    char name[KV_NAME_BYTES_MAX + 1];
    (void)databases_name(&m->databases, d->number, name);
    kvctl_say(m->k, "keyspace %s has keys; next: choose another with --db and --keyspace, or empty it with FLUSHDB",
              name);
    return EXIT_CONDITION;
}

static int emptiness_check(struct migration *m)
{
    int code = EXIT_OK;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX && code == EXIT_OK; i++)
        if (m->destinations[i].kv != NULL) code = destination_scan(m, &m->destinations[i], row_refuse, NULL);
    return code;
}

static int destinations_reset(struct migration *m)
{
    struct destination *home = &m->destinations[0];
    uint64_t copies = home->checkpoint.sequence / SEQUENCES_PER_COPY + 1;
    struct checkpoint next = {.phase = PHASE_COPY,
                              .owner = m->owner,
                              .sequence = copies * SEQUENCES_PER_COPY,
                              .layout = source_layout(&m->source),
                              .selection = migration_selection(m),
                              .brought = home->checkpoint.brought};
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++)
        next.lifted[i] = home[i].budget.eviction != KV_EVICTION_NONE ? home[i].budget : home->checkpoint.lifted[i];
    home->checkpoint = next;
    int code = destination_commit(m, home, DIVIDE_NEVER);
    m->is_owner = code == EXIT_OK;
    if (code == EXIT_OK) code = eviction_switch(m, false);
    for (struct destination *d = home; d <= home + KV_DATABASE_MAX && code == EXIT_OK; d++) {
        if (d->kv != NULL) code = destination_clear(m, d, SOURCE_SHARDS_MAX, KV_SLOTS);
        if (d->kv != NULL && d != home && code == EXIT_OK) code = destination_forget(m, d);
    }
    return code;
}

static int load(struct migration *m, struct snapshot *snapshots)
{
    struct destination *home = &m->destinations[0];
    uint64_t keys = 0, libraries = 0;
    int code = EXIT_OK;
    for (uint32_t i = 0; i < m->source.shard_count && code == EXIT_OK; i++) {
        struct snapshot *s = &snapshots[i];
        uint64_t end = s->link->position;
        code = pass_run(s, m->skips ? LOADER_SKIP : LOADER_STRICT);
        s->link->position = end;
        keys += s->loader.stored;
        if (i == 0) libraries = s->loader.libraries; /* every shard has them */
        if (s->loader.pending_dropped > 0)
            kvctl_say(m->k, "note: left out %" PRIu64 " pending entries that were deleted from their streams",
                      s->loader.pending_dropped);
    }
    if (code == EXIT_OK) {
        home->checkpoint.phase = PHASE_FOLLOW;
        home->checkpoint.shard_count = m->source.shard_count;
        for (uint32_t i = 0; i < m->source.shard_count; i++) {
            struct position *p = &home->checkpoint.positions[i];
            *p = (struct position){.offset = snapshots[i].link->offset, .database = snapshots[i].database};
            memcpy(p->id, snapshots[i].link->id, sizeof p->id);
        }
        home->checkpoint.written_offset = snapshots[0].link->offset;
        code = destination_commit(m, home, DIVIDE_NEVER);
    }
    if (code == MIGRATION_TAKEN) migration_void(m); /* the loader's writes have no condition */
    if (code == EXIT_OK && !m->k->quiet) kvctl_say(m->k, "copied %" PRIu64 " keys", keys);
    if (code == EXIT_OK && !m->k->quiet && libraries > 0)
        kvctl_say(m->k, "copied %" PRIu64 " function libraries", libraries);
    return code == EXIT_OK ? destinations_open(m) : code; /* the loader may have created keyspaces */
}

int migration_copy(struct migration *m)
{
    bool must_be_empty = m->destinations[0].checkpoint.phase == PHASE_NONE;
    uint32_t count = m->source.shard_count;
    struct snapshot *snapshots = calloc(count, sizeof *snapshots);
    if (snapshots == NULL) return migration_out_of_memory(m);
    struct library_names own = {};
    int code = must_be_empty ? emptiness_check(m) : EXIT_OK;
    if (code == EXIT_OK && !source_is_settled(&m->source, true)) code = migration_source_failed(m, &m->source.failed);
    for (uint32_t i = 0; i < count && code == EXIT_OK; i++) {
        struct link *link = &m->shards[i].link;
        m->shards[i].is_lost = false;
        m->shards[i].divided = 0;
        kv_buf_clear(&m->shards[i].arrivals);
        snapshots[i] = (struct snapshot){.m = m, .link = link, .own = &own};
        if (!m->k->quiet)
            kvctl_say(m->k, "asking %s:%u for a snapshot", m->source.shards[i].host, m->source.shards[i].port);
        bool is_open = link_open(link, m->k, &m->source, i, NULL, 0);
        code = is_open ? migration_beat(m) : migration_source_failed(m, &link->connection);
    }
    m->shown_ms = kvctl_now_ms();
    for (uint32_t i = 0; i < count && code == EXIT_OK; i++) code = check(&snapshots[i]);
    if (code == EXIT_OK && must_be_empty) code = emptiness_check(m); /* a snapshot can take many minutes */
    if (code == EXIT_OK) code = destinations_reset(m);
    if (code == EXIT_OK) code = functions_reset(m, &own);
    if (code == EXIT_OK) code = load(m, snapshots);
    for (uint32_t i = 0; i < count; i++) kv_buf_free(&snapshots[i].chunk);
    free(snapshots);
    return code;
}
