/* Applies the replication streams. A unit is one command, or MULTI up to EXEC. Whole units are collected into one
 * transaction for each keyspace, and leave a shard's input only when the home's checkpoint has passed them.
 * A MULTI that no transaction holds is divided: each of its commands is then a unit. */
#include <errno.h>
#include <inttypes.h>
#include <poll.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "tools/kvctl/migrate/migration.h"
#include "tools/kvctl/output.h"

enum {
    READ_BYTES = 2 << 20,
    UNIT_BYTES_MAX = 32 << 20, /* more than any transaction holds */
    IDLE_MS = 5,
    RECONNECT_MS = 500,
    SURVEY_MS = 5000,
    SHOW_MS = 1000,
    ARRIVAL_MS = 20,
    ARRIVALS_MAX = 1 << 16,
    SKIPPED_NAMES_MAX = 256
};

/* What has been collected from a shard and is not yet committed. */
struct round {
    struct migration *m;
    uint32_t index;
    struct position at;
    uint64_t writes, updates, units;
    bool is_full, has_multi;
};

static struct position *position_of(struct migration *m, uint32_t shard)
{
    return &m->destinations[0].checkpoint.positions[shard];
}

static int must_copy(struct migration *m, const char *name, const char *why)
{
    kvctl_say(m->k, "%s: %s; next: --restart, which deletes the keys in kvd and copies them again", name, why);
    return EXIT_CONDITION;
}

/* Keys that move between shards appear in two streams, whose order is unknown. */
static int resharded(struct migration *m)
{
    struct destination *home = &m->destinations[0];
    home->checkpoint.layout = 0;
    int code = destination_commit(m, home, DIVIDE_NEVER);
    return code != EXIT_OK ? code : must_copy(m, "the source", "slots have moved between its primaries");
}

/* ---- commands ---- */

/* With `words` NULL it only steps over the command, and finds its name. KV_BUSY: it is incomplete. */
static enum kv_err write_parse(struct kv_slice *in, struct kv_buf *words, struct write *out)
{
    struct resp_value head, word;
    enum kv_err err = in->size == 0 ? KV_BUSY : resp_next(in, UNIT_BYTES_MAX, &head);
    if (err != KV_OK) return err;
    if (head.type != RESP_ARRAY || head.number < 1) return KV_MALFORMED;
    if (words != NULL) kv_buf_clear(words);
    for (int64_t i = 0; i < head.number; i++) {
        err = resp_next(in, UNIT_BYTES_MAX, &word);
        if (err != KV_OK) return err;
        if (word.type != RESP_BULK || word.is_null) return KV_MALFORMED;
        if (i == 0) out->name = word.text;
        else if (words != NULL) kv_buf_append(words, &word.text, sizeof word.text);
    }
    out->count = words != NULL ? (uint32_t)head.number - 1 : 0;
    out->args = words != NULL ? (const void *)words->data : NULL;
    return words != NULL && words->failed ? KV_NO_MEMORY : KV_OK;
}

static enum kv_err unit_find(struct kv_slice in, bool is_divided, struct kv_slice *unit)
{
    struct kv_slice rest = in;
    struct write w;
    enum kv_err err = write_parse(&rest, NULL, &w);
    if (err == KV_OK && !is_divided && word_is(w.name, "MULTI"))
        while (err == KV_OK && !word_is(w.name, "EXEC")) err = write_parse(&rest, NULL, &w);
    *unit = kv_slice(in.data, in.size - rest.size);
    return err == KV_BUSY && in.size > UNIT_BYTES_MAX ? KV_TOO_BIG : err;
}

static bool begins_with_multi(struct kv_slice in)
{
    struct write w;
    return write_parse(&in, NULL, &w) == KV_OK && word_is(w.name, "MULTI");
}

static int round_commit(struct round *r)
{
    struct migration *m = r->m;
    struct destination *home = &m->destinations[0];
    enum division division = r->units > 1 ? DIVIDE_ALWAYS : r->has_multi ? DIVIDE_IF_TOO_BIG : DIVIDE_NEVER;
    int code = EXIT_OK;
    for (struct destination *d = home + KV_DATABASE_MAX; d >= home; d--) {
        if (code == EXIT_OK && (d == home || transaction_count(&d->txn) > 0)) {
            d->checkpoint.shard_count = m->source.shard_count;
            d->checkpoint.positions[r->index] = r->at;
            d->checkpoint.writes += r->writes;
            d->checkpoint.updates += r->updates;
            code = destination_commit(m, d, division);
        }
        transaction_clear(&d->txn);
    }
    r->writes = r->updates = r->units = 0;
    return code;
}

static int unsupported(struct round *r, const struct write *w, const char *why)
{
    struct migration *m = r->m;
    uint64_t name = kv_hash64(w->name, 0);
    if (!m->skips && r->units > 1) return MIGRATION_REFUSED; /* apply the units before it first */
    m->skipped++;
    if (m->skips && (m->skipped_names.count == SKIPPED_NAMES_MAX || kv_map_get(&m->skipped_names, name) != NULL))
        return EXIT_OK;
    (void)kv_map_put(&m->skipped_names, name, m);
    struct kv_buf text = {0};
    migration_describe(&text, r->at.database, w->name, w->count > 0 ? w->args[0] : kv_str(""));
    kvctl_say(m->k, "%s %.*s: %s%s", m->skips ? "skipping writes such as" : "cannot apply", (int)text.size,
              text.failed ? "" : (const char *)text.data, why,
              m->skips ? "" : "; next: --restart copies past it, --skip-unsupported leaves it out");
    kv_buf_free(&text);
    return m->skips ? EXIT_OK : EXIT_CONDITION;
}

/* The checkpoint stands just before the flush while keys are deleted, and just behind it before any later write. */
static int flush(struct round *r, bool is_of_all, uint64_t end)
{
    struct migration *m = r->m;
    int code = round_commit(r);
    for (struct destination *d = m->destinations; d <= m->destinations + KV_DATABASE_MAX && code == EXIT_OK; d++)
        if (d->kv != NULL && (is_of_all || d->number == r->at.database)) code = destination_clear(m, d, r->index);
    if (code != EXIT_OK) return code;
    r->at.offset = end;
    r->writes = r->updates = 1;
    r->is_full = true;
    code = round_commit(r);
    r->units = 1;
    return code;
}

/* Of a write that treats each key alone and may be repeated: the arguments for one key. Else 0. */
static uint32_t stride_of(struct kv_slice name)
{
    if (word_is(name, "DEL") || word_is(name, "UNLINK")) return 1;
    return word_is(name, "MSET") || word_is(name, "MSETNX") ? 2 : 0;
}

/* Applies such a write in parts. The checkpoint stands just before it until the last part, which ends the round. */
static int parts_take(struct round *r, struct destination *d, const struct write *w, uint32_t stride)
{
    int code = round_commit(r);
    for (uint32_t at = 0; at + stride <= w->count && code == EXIT_OK; at += stride) {
        transaction_command(&d->txn, stride == 1 ? KV_OP_UNLINK : KV_OP_SET, w->args + at, stride);
        if (transaction_is_full(&d->txn)) code = destination_commit(r->m, d, DIVIDE_NEVER);
    }
    r->units = 1;
    r->is_full = true;
    return code;
}

static bool carries_no_data(struct kv_slice name)
{
    static const char *const names[] = {"MULTI", "EXEC", "PING", "REPLCONF", "PUBLISH", "SPUBLISH", "SCRIPT"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (word_is(name, names[i])) return true;
    return false;
}

/* Whether a write in a database that is left out reaches the one that is followed. */
static bool crosses_over(const struct write *w, uint32_t followed)
{
    bool is_swap = word_is(w->name, "SWAPDB"), is_move = word_is(w->name, "MOVE"), is_copy = word_is(w->name, "COPY");
    for (uint32_t i = 0; i < w->count && (is_swap || is_move || is_copy); i++) {
        uint64_t number = 0;
        bool is_database = is_swap || (is_move && i == 1) || (i > 2 && word_is(w->args[i - 1], "DB"));
        if (is_database && kv_parse_u64(w->args[i], &number) && number == followed) return true;
    }
    return false;
}

static int write_take(struct round *r, const struct write *w, uint64_t end, uint64_t wall_ms)
{
    struct migration *m = r->m;
    uint64_t number = 0;
    if (carries_no_data(w->name)) return EXIT_OK;
    if (word_is(w->name, "SELECT") && w->count == 1 && kv_parse_u64(w->args[0], &number) && number <= INT32_MAX) {
        r->at.database = (uint32_t)number;
        return EXIT_OK;
    }
    if (word_is(w->name, "FLUSHALL") || word_is(w->name, "FLUSHDB")) return flush(r, word_is(w->name, "FLUSHALL"), end);
    if (m->source.shard_count > 1 && word_is(w->name, "RESTORE-ASKING"))
        return r->units > 1 ? MIGRATION_REFUSED : resharded(m);
    if (databases_is_left_out(&m->databases, r->at.database))
        return crosses_over(w, m->databases.only) ? unsupported(r, w, "it spans databases") : EXIT_OK;
    struct destination *d = NULL;
    int code = destination_of(m, r->at.database, &d);
    if (code != EXIT_OK) return code;
    if (d == NULL) return unsupported(r, w, "its database has no keyspace (see --db)");
    if (w->count > 0 && kv_slice_eq(w->args[0], kv_str(CHECKPOINT_KEY)))
        return unsupported(r, w, "that key holds the checkpoint");
    r->writes++;
    r->updates += !word_is(w->name, "DEL") && !word_is(w->name, "UNLINK");
    if (end <= d->checkpoint.positions[r->index].offset) return EXIT_OK;
    uint32_t stride = stride_of(w->name);
    if (stride > 0 && w->count / stride >= KV_TXN_KEYS_MAX) return parts_take(r, d, w, stride);
    const char *why = translate(w, r->at.database, wall_ms, &d->txn);
    r->is_full = r->is_full || transaction_is_full(&d->txn);
    return why == NULL ? EXIT_OK : unsupported(r, w, why);
}

static int unit_take(struct round *r, struct kv_slice unit, uint64_t wall_ms)
{
    int code = EXIT_OK;
    r->units++;
    while (unit.size > 0 && code == EXIT_OK) {
        struct write w;
        size_t before = unit.size;
        if (write_parse(&unit, &r->m->words, &w) != KV_OK) {
            kvctl_say(r->m->k, "out of memory");
            return EXIT_INTERNAL;
        }
        uint64_t end = r->at.offset + before - unit.size;
        r->has_multi = r->has_multi || unit.size > 0;
        code = write_take(r, &w, end, wall_ms);
        r->at.offset = end;
    }
    return code;
}

/* Applies one round. *is_busy: there may be more. */
static int shard_apply(struct migration *m, uint32_t index, bool *is_busy)
{
    struct shard *s = &m->shards[index];
    struct round r = {.m = m, .index = index, .at = *position_of(m, index)};
    uint64_t start = r.at.offset, wall_ms = migration_wall_ms(m);
    struct kv_slice unit, rest = kv_buf_slice(&s->input);
    enum kv_err err = KV_OK;
    int code = EXIT_OK;
    while (code == EXIT_OK && !r.is_full && (err = unit_find(rest, s->divided == r.at.offset + 1, &unit)) == KV_OK) {
        rest = kv_slice(rest.data + unit.size, rest.size - unit.size);
        code = unit_take(&r, unit, wall_ms);
        r.is_full = r.is_full || start < s->careful_until;
    }
    if (code == EXIT_OK && r.at.offset > start) code = round_commit(&r);
    else if (code == EXIT_OK && err == KV_TOO_BIG && begins_with_multi(rest)) code = MIGRATION_TOO_BIG;
    else if (code == EXIT_OK && err != KV_BUSY)
        code = must_copy(m, s->link.connection.name,
                         err == KV_TOO_BIG ? "a command is over 32 MiB" : "its stream is malformed");
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) transaction_clear(&m->destinations[i].txn);
    if (code == MIGRATION_TOO_BIG) {
        if (!m->k->quiet) kvctl_say(m->k, "note: applying a MULTI or script in parts, since it is over the limits");
        s->divided = start + 1;
        s->careful_until = 0;
    } else if (code == MIGRATION_REFUSED) {
        s->careful_until = r.at.offset;
    } else if (code != EXIT_OK) {
        return code;
    }
    kv_buf_consume(&s->input, position_of(m, index)->offset - start);
    s->link.acknowledged = position_of(m, index)->offset;
    *is_busy = r.at.offset > start || code == MIGRATION_TOO_BIG;
    return EXIT_OK;
}

/* ---- links ---- */

/* Finds the new primaries after a failover. A source that does not answer is asked again later. */
static int survey(struct migration *m)
{
    m->surveyed_ms = monotonic_ms();
    if (!source_discover(&m->source)) return EXIT_OK;
    bool is_same = source_layout(&m->source) == m->destinations[0].checkpoint.layout;
    return is_same && source_is_settled(&m->source, false) ? EXIT_OK : resharded(m);
}

static void loss_report(struct migration *m, struct shard *s)
{
    if (!s->is_lost) kvctl_say(m->k, "%s; connecting again", s->link.connection.why);
    s->is_lost = true;
    s->retry_ms = monotonic_ms() + RECONNECT_MS;
}

static int shard_connect(struct migration *m, uint32_t index)
{
    struct shard *s = &m->shards[index];
    const struct connection *c = &s->link.connection;
    int code = m->source.is_cluster && s->is_lost ? survey(m) : EXIT_OK;
    if (code != EXIT_OK) return code;
    struct position *p = position_of(m, index);
    if (!link_open(&s->link, m->k, &m->source, index, p->id, p->offset)) {
        if (c->code != EXIT_NO_QUORUM && c->code != EXIT_TIMEOUT) return migration_source_failed(m, c);
        loss_report(m, s);
        return EXIT_OK;
    }
    if (s->link.is_full)
        return must_copy(m, c->name, "it cannot resume: its backlog has moved on, or it has another history");
    if (!m->k->quiet) kvctl_say(m->k, "%s: resuming at offset %" PRIu64, c->name, p->offset);
    s->is_lost = false;
    if (strcmp(p->id, s->link.id) == 0) return EXIT_OK;
    /* The new primary has vouched only for the home's offset. */
    for (uint32_t i = 1; i <= KV_DATABASE_MAX; i++)
        if (m->destinations[i].checkpoint.positions[index].offset > p->offset)
            return must_copy(m, c->name, "after its failover it may lack writes that kvd has");
    memcpy(p->id, s->link.id, sizeof p->id);
    return destination_commit(m, &m->destinations[0], DIVIDE_NEVER);
}

static int shard_step(struct migration *m, uint32_t index, bool *is_busy)
{
    struct shard *s = &m->shards[index];
    if (!s->link.is_running) return monotonic_ms() < s->retry_ms ? EXIT_OK : shard_connect(m, index);
    bool is_drained = s->link.has_ended && s->link.position == s->link.received_bytes, has_applied = false;
    int code = shard_apply(m, index, &has_applied);
    if (code != EXIT_OK) return code;
    size_t before = s->input.size;
    if ((!has_applied || before < READ_BYTES) && !link_read(&s->link, &s->input, READ_BYTES)) {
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
    uint64_t now_ms = monotonic_ms(), offset = position_of(m, index)->offset, behind = lag_bytes_of(s);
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
    uint64_t now_ms = monotonic_ms();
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
    int code = kvctl_print(m->k, &line);
    kv_buf_free(&line);
    return code;
}

int migration_follow(struct migration *m)
{
    bool is_busy = false;
    int code = migration_beat(m);
    if (code == EXIT_OK && m->source.is_cluster && monotonic_ms() - m->surveyed_ms > SURVEY_MS) code = survey(m);
    for (uint32_t i = 0; i < m->source.shard_count && code == EXIT_OK; i++) {
        code = shard_step(m, i, &is_busy);
        lag_note(m, i);
    }
    if (code == EXIT_OK) code = lag_show(m);
    if (code == EXIT_OK && !is_busy) (void)poll(NULL, 0, IDLE_MS);
    return code;
}
