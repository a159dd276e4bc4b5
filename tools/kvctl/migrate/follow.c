/* Follows the replication streams: keeps the links open, feeds round.c, and shows the lag. */
#include <errno.h>
#include <inttypes.h>
#include <poll.h>

#include "client/base/hash.h"
#include "tools/kvctl/migrate/migration.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

enum {
    READ_BYTES = 2 << 20,
    IDLE_MS = 5,
    RECONNECT_MS = 500,
    SURVEY_MS = 5000,
    SENTINEL_SURVEY_MS = 1000,
    SHOW_MS = 1000,
    ARRIVAL_MS = 20,
    ARRIVALS_MAX = 1 << 16
};

static struct position *position_of(struct migration *m, uint32_t shard)
{
    return &m->destinations[0].checkpoint.positions[shard];
}

int migration_must_copy(struct migration *m, const char *name, const char *why)
{
    kvctl_say(m->k, "%s: %s; next: --restart, which deletes the keys in kvd and copies them again", name, why);
    return EXIT_CONDITION;
}

/* Keys that move between shards appear in two streams, whose order is unknown. */
int migration_resharded(struct migration *m)
{
    struct destination *home = &m->destinations[0];
    home->checkpoint.layout = 0;
    int code = destination_commit(m, home, DIVIDE_NEVER);
    return code != EXIT_OK ? code : migration_must_copy(m, "the source", "slots have moved between its primaries");
}

/* ---- links ---- */

/* A source that does not answer is asked again later. */
int migration_survey(struct migration *m)
{
    m->surveyed_ms = kvctl_now_ms();
    struct endpoint before = m->source.shards[0], *now = &m->source.shards[0];
    bool answers = source_discover(&m->source);
    if (source_has_sentinel(&m->source) && !endpoint_eq(&before, now)) {
        kvctl_say(m->k, "the Sentinels have made %s:%u the master", now->host, now->port);
        link_close(&m->shards[0].link);
        kv_buf_clear(&m->shards[0].input);
    }
    if (!answers) return EXIT_OK;
    bool is_same = source_layout(&m->source) == m->destinations[0].checkpoint.layout;
    return is_same && source_is_settled(&m->source, false) ? EXIT_OK : migration_resharded(m);
}

static void loss_report(struct migration *m, struct shard *s)
{
    if (!s->is_lost) kvctl_say(m->k, "%s; connecting again", s->link.connection.why);
    s->is_lost = true;
    s->retry_ms = kvctl_now_ms() + RECONNECT_MS;
}

/* After a failover, moves the position back to the offset at which the new master's history diverges. That is safe if
 * the old master sent only pings and messages from there on. Returns whether the shard has had such a failover. */
static bool position_rewind(struct migration *m, uint32_t index)
{
    struct position *p = position_of(m, index);
    uint64_t fork = m->source.is_cluster ? 0 : source_fork_offset(&m->source, index, p->id);
    if (fork != 0 && fork < p->offset && fork >= m->destinations[0].checkpoint.written_offset && p->progress == 0)
        p->offset = fork;
    return fork != 0;
}

static int shard_connect(struct migration *m, uint32_t index)
{
    struct shard *s = &m->shards[index];
    const struct connection *c = &s->link.connection;
    int code = m->source.is_cluster && s->is_lost ? migration_survey(m) : EXIT_OK;
    if (code != EXIT_OK) return code;
    struct position *p = position_of(m, index);
    uint64_t offset = p->offset;
    bool has_succeeded = position_rewind(m, index),
         is_open = link_open(&s->link, m->k, &m->source, index, p->id, p->offset);
    if (!is_open || s->link.is_full) p->offset = offset;
    if (!is_open) {
        if (c->code != EXIT_NO_QUORUM && c->code != EXIT_TIMEOUT) return migration_source_failed(m, c);
        loss_report(m, s);
        return EXIT_OK;
    }
    if (s->link.is_full && has_succeeded && m->may_copy_again) return MIGRATION_DIVERGED;
    if (s->link.is_full)
        return migration_must_copy(m, c->name, "it cannot resume: its backlog has moved on, or it has another history");
    if (!m->k->quiet) kvctl_say(m->k, "%s: resuming at offset %" PRIu64, c->name, p->offset);
    s->is_lost = false;
    if (strcmp(p->id, s->link.id) == 0) return EXIT_OK;
    /* The new primary has vouched only for the home's offset. */
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) {
        const struct position *other = &m->destinations[i].checkpoint.positions[index];
        if (other->offset + (other->progress != 0) > p->offset)
            return migration_must_copy(m, c->name, "after its failover it may lack writes that kvd has");
    }
    memcpy(p->id, s->link.id, sizeof p->id);
    return destination_commit(m, &m->destinations[0], DIVIDE_NEVER);
}

static int shard_step(struct migration *m, uint32_t index, bool *is_busy)
{
    struct shard *s = &m->shards[index];
    if (!s->link.is_running) return kvctl_now_ms() < s->retry_ms ? EXIT_OK : shard_connect(m, index);
    bool is_drained = s->link.has_ended && s->link.position == s->link.received_bytes, has_applied = false;
    int code = round_apply(m, index, &has_applied);
    if (code != EXIT_OK) return code;
    size_t before = s->input.size; /* an incomplete command is parsed again, so its reads grow with it */
    if ((!has_applied || before < READ_BYTES) && !link_read(&s->link, &s->input, READ_BYTES + before)) {
        kvctl_say(m->k, "a temporary file: %s", strerror(errno));
        return EXIT_INTERNAL;
    }
    link_release(&s->link);
    *is_busy = *is_busy || has_applied || s->input.size > before;
    if (!is_drained || has_applied) return EXIT_OK;
    link_close(&s->link);
    kv_buf_clear(&s->input);
    if (s->link.connection.code == EXIT_INTERNAL) return migration_source_failed(m, &s->link.connection);
    loss_report(m, s);
    return EXIT_OK;
}

/* ---- the lag ---- */

static uint64_t lag_bytes_of(const struct shard *s)
{
    return s->link.is_running ? s->input.size + s->link.received_bytes - s->link.position : 0;
}

static void lag_note(struct migration *m, uint32_t index)
{
    struct shard *s = &m->shards[index];
    uint64_t now_ms = kvctl_now_ms(), offset = position_of(m, index)->offset, behind = lag_bytes_of(s);
    struct arrival {
        uint64_t offset, time_ms;
    } arrival = {offset + behind, now_ms};
    if (behind > 0 && now_ms - s->noted_ms >= ARRIVAL_MS && s->arrivals.size < ARRIVALS_MAX * sizeof arrival) {
        kv_buf_append(&s->arrivals, &arrival, sizeof arrival);
        s->noted_ms = now_ms;
    }
    while (s->arrivals.size > 0) {
        memcpy(&arrival, kv_buf_slice(&s->arrivals).data, sizeof arrival);
        if (arrival.offset > offset) break;
        s->current_ms = arrival.time_ms;
        kv_buf_consume(&s->arrivals, sizeof arrival);
    }
    if (s->current_ms == 0 || (s->link.is_running && behind == 0)) s->current_ms = now_ms;
}

/* One line a second, if anything has changed. */
static int lag_show(struct migration *m)
{
    uint64_t now_ms = kvctl_now_ms();
    if (!m->shows_lag || now_ms - m->shown_ms < SHOW_MS) return EXIT_OK;
    m->shown_ms = now_ms;
    struct {
        uint64_t writes, bytes, ms, connected;
    } lag = {.writes = m->destinations[0].checkpoint.writes};
    for (const struct shard *s = m->shards; s < m->shards + m->source.shard_count; s++) {
        bool is_connected = s->link.is_running && !s->link.has_ended;
        lag.bytes += lag_bytes_of(s);
        lag.connected += is_connected;
        if ((!is_connected || lag_bytes_of(s) > 0) && now_ms - s->current_ms > lag.ms) lag.ms = now_ms - s->current_ms;
    }
    uint64_t digest = kv_hash64(kv_slice(&lag, sizeof lag), m->skipped);
    if (digest == m->shown_digest) return EXIT_OK;
    m->shown_digest = digest;
    const char *state = lag.connected == m->source.shard_count ? "following" : "disconnected";
    struct kv_buf line = {0};
    if (m->k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&line);
        kv_json_str(&json, "state", state);
        kv_json_u64(&json, "lag_ms", lag.ms);
        kv_json_u64(&json, "lag_bytes", lag.bytes);
        kv_json_u64(&json, "writes", lag.writes);
        kv_json_u64(&json, "skipped", m->skipped);
        output_record_end(&json);
    } else {
        kv_buf_printf(&line, "%s: lag %" PRIu64 " ms, %" PRIu64 " bytes; %" PRIu64 " writes applied", state, lag.ms,
                      lag.bytes, lag.writes);
        if (m->skipped > 0) kv_buf_printf(&line, ", %" PRIu64 " skipped", m->skipped);
        kv_buf_append_text(&line, "\n");
    }
    return nodes_buf_print(m->k, &line);
}

int migration_follow(struct migration *m)
{
    bool is_busy = false;
    int code = migration_beat(m);
    uint64_t age_ms = kvctl_now_ms() - m->surveyed_ms;
    if (code == EXIT_OK &&
        (m->source.is_cluster ? age_ms > SURVEY_MS : source_has_sentinel(&m->source) && age_ms > SENTINEL_SURVEY_MS))
        code = migration_survey(m);
    for (uint32_t i = 0; i < m->source.shard_count && code == EXIT_OK; i++) {
        code = shard_step(m, i, &is_busy);
        lag_note(m, i);
    }
    if (code == EXIT_OK) code = lag_show(m);
    if (code == EXIT_OK && !is_busy) (void)poll(NULL, 0, IDLE_MS);
    return code;
}
