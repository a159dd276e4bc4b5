#include "tests/sim/workloads/archive_chunks.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "tools/recovery/archive/replay.h"

struct check {
    struct workload_context *x;
    uint32_t keyspace;
    struct archive_chunk chunk;
    struct archive_state newest;
    struct replay whole, resumed;
    uint64_t bound_ms, complete_ms;
    bool has_records; /* a keyspace's first may be dated before its creation */
};

static void records_check(struct check *c)
{
    const struct archive_state *s = &c->chunk.state;
    struct kv_slice frames = c->chunk.frames;
    if (s->complete_ms == 0) c->bound_ms = c->has_records = 0; /* a generation begins */
    for (struct archive_frame f; archive_frame_next(&frames, &f);) {
        struct archive_record first;
        if (f.kind != ARCHIVE_FRAME_RECORDS || f.keyspace != c->keyspace) continue;
        c->has_records = true;
        if (archive_record_next(&f.records, &first) && first.time_ms <= c->bound_ms)
            workload_fail(c->x, "chunk %" PRIu64 " has a record of %" PRIu64 ", though %" PRIu64 " was complete",
                          s->sequence, first.time_ms, c->bound_ms);
    }
    uint64_t complete_ms = archive_lags_moment_of(&s->lags, c->keyspace, s->complete_ms);
    if (c->has_records && complete_ms > c->complete_ms) c->bound_ms = complete_ms;
    c->complete_ms = complete_ms;
}

static uint64_t rows_digest(const struct archive_rows *rows)
{
    uint64_t digest = 0;
    uint32_t cursor = 0;
    for (const struct archive_row *row = NULL; (row = archive_rows_next(rows, &cursor, row)) != NULL;)
        digest += kv_hash64(row->value, kv_hash64(row->key, 0));
    return digest;
}

/* Sends nothing to the cluster. */
static enum kv_err replay_to(struct replay *r, uint64_t moment_ms, uint64_t *digest)
{
    r->sends_from = UINT64_MAX;
    enum kv_err err = replay_plan(r, moment_ms);
    if (err == KV_OK) err = replay_load(r);
    *digest = rows_digest(&r->catalog) + rows_digest(&r->locks);
    return err;
}

static void restart_check(struct check *c, const struct archive_base *point)
{
    const struct archive_base *base = archive_base_at(&c->newest, point->from_ms);
    uint64_t expected, found;
    if (base == NULL || base->generation != point->generation || base->first > point->first) return;
    if (c->whole.base.first != base->first || c->whole.moment_ms > point->from_ms) replay_begin(&c->whole, base);
    enum kv_err err = replay_to(&c->whole, point->from_ms, &expected);
    if (err == KV_OK && archive_lags_moment_of_all(&c->whole.lags, point->from_ms) < point->from_ms) return;
    if (err == KV_OK) err = replay_resume(&c->resumed, *base, point->last + 1, point->from_ms);
    if (err == KV_OK) err = replay_to(&c->resumed, point->from_ms, &found);
    if (err != KV_OK || found != expected || c->resumed.base.first != point->first)
        workload_fail(c->x, "the restart point in chunk %" PRIu64 " differs from its base: %s", point->first,
                      kv_err_text(err));
    c->x->checked++;
}

void archive_chunks_check(struct workload_context *x, struct archive_link *l, uint32_t keyspace)
{
    struct check *c = calloc(1, sizeof *c);
    struct kv_keyspace k = {.id = keyspace, .kind = KV_KEY_RANGE};
    assert(c != NULL);
    c->x = x;
    c->keyspace = keyspace;
    enum kv_err err = keyspace != 0 ? archive_chunk_read_newest(l, &c->chunk) : KV_NOT_FOUND;
    c->newest = c->chunk.state;
    c->whole = c->resumed = (struct replay){.link = l, .loader.link = l, .goes_on = true};
    if (err == KV_OK) err = loader_add_target(&c->whole.loader, &k, &k);
    if (err == KV_OK) err = loader_add_target(&c->resumed.loader, &k, &k);
    for (uint64_t n = c->newest.bases[0].first; err == KV_OK && n > 0 && n <= c->newest.sequence; n++) {
        if ((err = archive_chunk_read(l, n, &c->chunk)) != KV_OK) {
            workload_fail(x, "the archive cannot be read: %s", l->why);
            break;
        }
        records_check(c);
        if (c->chunk.state.restart.last == n) restart_check(c, &c->chunk.state.restart);
    }
    replay_close(&c->whole);
    replay_close(&c->resumed);
    kv_buf_free(&c->chunk.bytes);
    free(c);
}
