#include "client/base/mutant.h"
#include "tools/recovery/archive/archiver.h"

/* Decides up to which moment the archive is complete, and which keyspaces lag behind that (lags.h) or are omitted
 * (cursors.h). */

static bool has_base(const struct archive_state *s)
{
    const struct archive_base *newest = archive_base_newest(s);
    return newest != NULL && newest->generation == s->generation;
}

/* A keyspace can lag only behind a base that holds it. */
static bool allows_lags(const struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < s->lags.count; i++) bytes += s->lags.at[i].bytes;
    return has_base(s) && bytes < ARCHIVE_LAG_BYTES_MAX;
}

/* A keyspace that is available again stays behind until it has nearly caught up. */
static bool is_left_behind(const struct archiver *a, const struct archive_keyspace *k, uint64_t catalog_ms)
{
    uint64_t after_ms = archiver_lag_after_ms(a);
    if (k->id == KV_KEYSPACE_SYSTEM) return false;
    if (archive_lag_find(&a->chunk.state.lags, k->id) != NULL)
        return k->is_unavailable || archive_keyspace_clock_ms(k) + after_ms < catalog_ms;
    return k->is_unavailable && archive_now_ms(a->link) >= k->available_ms + after_ms;
}

static void omit(struct archiver *a, struct archive_keyspace *k)
{
    archive_keyspace_clear(k);
    k->is_unavailable = false;
    a->probe_ms = archive_now_ms(a->link) + 2 * archiver_lag_after_ms(a);
}

/* `before_ms` was complete for every keyspace that did not lag. */
static void lags_update(struct archiver *a, uint64_t before_ms)
{
    struct archive_state *s = &a->chunk.state;
    struct archive_lags lags = {0};
    for (struct archive_keyspace *k = a->cursors.keyspaces; k < a->cursors.keyspaces + a->cursors.count; k++) {
        const struct archive_lag *old = archive_lag_find(&s->lags, k->id);
        struct archive_lag lag = old != NULL ? *old : (struct archive_lag){.keyspace = k->id, .complete_ms = before_ms};
        uint64_t clock_ms = archive_keyspace_clock_ms(k);
        if (clock_ms > lag.complete_ms) lag.complete_ms = clock_ms - 1;
        lag.bytes += k->fetched_bytes;
        k->fetched_bytes = 0;
        if ((old == NULL && !k->is_left_behind) || lag.complete_ms >= s->complete_ms) continue;
        assert(lags.count < sizeof lags.at / sizeof lags.at[0]);
        lags.at[lags.count++] = lag;
    }
    s->lags = lags;
}

bool complete_advance(struct archiver *a, uint64_t catalog_ms)
{
    struct archive_state *s = &a->chunk.state;
    uint64_t clock_ms = catalog_ms, before_ms = s->complete_ms;
    bool may_lag = allows_lags(a), may_omit = !has_base(s);
    bool are_all_available = true, is_any_pending = false;
    for (struct archive_keyspace *k = a->cursors.keyspaces; k < a->cursors.keyspaces + a->cursors.count; k++) {
        if (!k->is_unavailable || k->available_ms == 0) k->available_ms = archive_now_ms(a->link);
        if (may_omit && is_left_behind(a, k, catalog_ms)) omit(a, k);
        uint64_t own_ms = archive_keyspace_clock_ms(k);
        is_any_pending |= archive_keyspace_is_pending(k);
        are_all_available &= !k->is_unavailable;
        k->is_left_behind = may_lag && is_left_behind(a, k, catalog_ms);
        if (own_ms < clock_ms && !k->is_left_behind && !MUTANT(archive_complete_early)) clock_ms = own_ms;
    }
    /* Records of a cursor's own millisecond may still come. */
    if (clock_ms > s->complete_ms && clock_ms > a->cursors.resume_ms) s->complete_ms = clock_ms - 1;
    lags_update(a, before_ms);
    /* The pages of a base may hold changes up to its `from_ms`, so every keyspace must reach that first. */
    uint64_t common_ms = archive_lags_moment_of_all(&s->lags, s->complete_ms);
    for (struct archive_base *b = s->bases; b < s->bases + s->base_count; b++)
        if (b->generation == s->generation && b->from_ms <= common_ms) b->to_ms = s->complete_ms;
    return s->lags.count == 0 && !is_any_pending && (are_all_available || !has_base(s));
}
