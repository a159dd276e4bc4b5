#include "client/base/hash.h"
#include "storage/store/store_impl.h"

/* Each group's running tally. To keep it exact, a write has to look up the row it replaces. That is done for
 * LOOKUPS_PER_MS writes, and beyond that rate one write in SAMPLE_GAP stands for all. A cold store looks up only rows
 * that are in memory. The next checkpoint corrects the estimate from its key index. So does store_count(), with at
 * most 1 / REST_FACTOR of the time while writes go on. A metered group (store_size.c) looks up every write. */
enum { LOOKUPS_PER_MS = 20, LOOKUPS_MAX = 8192, SAMPLE_GAP = 64, LARGE_VALUE_BYTES = 2048, REST_FACTOR = 50 };
enum { FLOOD_FACTOR = 4 }; /* at so many times that rate, exact lookups would hardly improve the estimate */
#define ROUND_REST_NS UINT64_C(1000000000)

static void estimate(struct store *s, struct group *g)
{
    g->tally.is_exact = false;
    g->tally.estimates++;
    s->tallies.has_work = s->tallies.is_disturbed = true;
}

static void forget(struct store *s, struct group *g)
{
    g->tally.is_known = false;
    g->tally.generation = ++s->tallies.generation;
    s->tallies.rest_until_ns = 0;
    estimate(s, g);
}

void tally_forget(struct store *s, struct group *g)
{
    forget(s, g);
    meter_forget(s, g);
}

static void range_deleted(struct store *s, struct group *g, struct kv_range range)
{
    struct kv_range own = {g->from, g->to};
    if (!kv_range_meets(range, own)) return;
    bool ends_later = range.to.size == 0 || (own.to.size != 0 && kv_slice_cmp(own.to, range.to) <= 0);
    forget(s, g);
    if (!ends_later || kv_slice_cmp(range.from, own.from) > 0) return;
    s->budget.deleted_bytes += store_tally(s, g->group).bytes;
    if (g->is_metered) meter_note(g, -(int64_t)store_tally(s, g->group).bytes);
    g->tally.sum = (struct store_tally){0};
    g->tally.is_known = g->tally.is_exact = true;
}

/* For how many writes this one stands; 0: it is not looked at. */
static int64_t weight_of(struct store *s, struct group *g, const struct store_op *op)
{
    struct tallies *t = &s->tallies;
    if (op->row.value.size >= LARGE_VALUE_BYTES || g->is_metered) return 1;
    t->writes++;
    if (t->lookups_spent < LOOKUPS_MAX) {
        t->lookups_spent++;
        return 1;
    }
    estimate(s, g);
    if (t->countdown-- > 0) return 0;
    t->countdown = (uint32_t)(kv_random_next(&t->random) % (2 * SAMPLE_GAP - 1));
    return SAMPLE_GAP;
}

void tally_applying(struct store *s, struct group *g, const struct store_op *op)
{
    if (op->kind == STORE_DELETE_RANGE) {
        range_deleted(s, g, op->range);
        return;
    }
    int64_t weight = weight_of(s, g, op);
    if (weight == 0) return;
    struct store_row old = op->row;
    struct row_summary before = {0}, after = {0};
    enum kv_err err = store_peek(s, &old);
    if (err == KV_BUSY && store_is_cold(s) && !g->is_metered) {
        cold_note_skipped(s);
        estimate(s, g);
        return;
    }
    if (err == KV_BUSY) err = store_checkpoint_get(s, STORE_DATA, old.key, old.sub, &old.value);
    if (err == KV_OK) before = row_summary(old.key, old.value);
    if (op->kind == STORE_PUT) after = row_summary(op->row.key, op->row.value);
    else s->budget.deleted_bytes += before.tally.bytes * (uint64_t)weight;
    tally_add(&g->tally.sum, &before.tally, -weight);
    tally_add(&g->tally.sum, &after.tally, weight);
    if (g->is_metered) meter_note(g, (int64_t)after.tally.bytes - (int64_t)before.tally.bytes);
}

static uint64_t at_least_zero(uint64_t estimated)
{
    return estimated > INT64_MAX ? 0 : estimated;
}

struct store_tally store_tally(const struct store *s, uint32_t group)
{
    const struct group *g = group_find(s, group);
    if (g == NULL) return (struct store_tally){0};
    const struct store_tally *t = &g->tally.sum;
    uint64_t keys = at_least_zero(t->keys), expiring = at_least_zero(t->expiring);
    return (struct store_tally){keys, expiring < keys ? expiring : keys, at_least_zero(t->bytes)};
}

bool store_tally_is_known(const struct store *s, uint32_t group)
{
    const struct group *g = group_find(s, group);
    return g != NULL && g->tally.is_known;
}

/* ---- checkpoints ---- */

static bool needs_recount(const struct group *g)
{
    return !g->tally.is_exact && g->state == CHECKPOINT_GROUP_LIVE && g->has_range && !g->installing && !g->unborn;
}

struct tally_cut tally_cut(const struct group *g)
{
    return (struct tally_cut){.is_wanted = needs_recount(g),
                              .generation = g->tally.generation,
                              .estimates = g->tally.estimates,
                              .before = g->tally.sum};
}

void tally_checkpointed(struct store *s, struct group *g, const struct tally_cut *cut)
{
    if (!cut->is_counted || g->tally.generation != cut->generation) return;
    tally_add(&g->tally.sum, &cut->counted, 1);
    tally_add(&g->tally.sum, &cut->before, -1);
    g->tally.is_known = true;
    g->tally.is_exact = g->tally.estimates == cut->estimates;
    g->tally.generation = ++s->tallies.generation;
}

/* ---- counting again ---- */

static void recount_next(struct store *s);

static void recount_page(struct store *s, struct kv_slice from)
{
    struct tallies *t = &s->tallies;
    row_key_set(&t->from, from);
    t->count.range = (struct kv_range){row_key_slice(&t->from), row_key_slice(&t->to)};
    t->pages++;
    t->is_counting = store_count(s, &t->count) == KV_OK;
}

static void recount_rest(struct store *s)
{
    struct tallies *t = &s->tallies;
    if (t->is_disturbed) t->rest_until_ns = store_now(s) + (store_now(s) - t->started_ns) * REST_FACTOR;
}

static void recount_finish(struct store *s, struct group *g)
{
    struct tallies *t = &s->tallies;
    if (t->pages == 1) { /* of one instant: what was applied since then comes on top */
        tally_add(&t->counted, &g->tally.sum, 1);
        tally_add(&t->counted, &t->before, -1);
    }
    if (t->pages > 1 && g->applied != t->applied) estimate(s, g);
    else g->tally.is_exact = !t->is_disturbed;
    g->tally.sum = t->counted;
    g->tally.generation = ++t->generation;
    if (g->tally.is_known) recount_rest(s);
    g->tally.is_known = true;
}

static void recount_paged(struct store_count *count, enum kv_err err)
{
    struct store *s = container_of(count, struct store, tallies.count);
    struct tallies *t = &s->tallies;
    struct group *g = group_find(s, t->group);
    t->is_counting = false;
    if (err != KV_OK) return;
    if (g->tally.generation != t->group_generation) {
        if (g->tally.is_known) recount_rest(s);
        return;
    }
    tally_add(&t->counted, &count->live, 1);
    if (count->next.size > 0) {
        recount_page(s, row_key_slice(&count->next));
        return;
    }
    recount_finish(s, g);
    recount_next(s);
}

static void recount_begin(struct store *s, const struct group *g)
{
    struct tallies *t = &s->tallies;
    t->count = (struct store_count){.done = recount_paged};
    t->group = g->group;
    t->group_generation = g->tally.generation;
    t->applied = g->applied;
    t->before = g->tally.sum;
    t->counted = (struct store_tally){0};
    t->pages = 0;
    t->started_ns = store_now(s);
    t->is_disturbed = false;
    row_key_set(&t->to, g->to);
    recount_page(s, g->from);
}

/* Groups without a tally come first. The others take turns, with a rest after each round. */
static void recount_next(struct store *s)
{
    struct tallies *t = &s->tallies;
    if (!t->has_work || t->is_counting || s->poisoned || store_now(s) < t->rest_until_ns) return;
    uint32_t next = s->group_count;
    t->has_work = false;
    for (uint32_t i = 0; i < s->group_count; i++) {
        const struct group *g = s->ordered[i];
        if (!needs_recount(g)) continue;
        t->has_work = true;
        if (!g->tally.is_known) {
            recount_begin(s, g);
            return;
        }
        if (i >= t->cursor && i < next) next = i;
    }
    if (s->fold != NULL) return; /* it corrects most of them */
    t->cursor = next < s->group_count ? next + 1 : 0;
    if (next < s->group_count) recount_begin(s, s->ordered[next]);
    else t->rest_until_ns = store_now(s) + ROUND_REST_NS;
}

bool store_count_at_once(struct store *s, uint32_t group, struct kv_range range, uint64_t now_ms, uint64_t *keys)
{
    struct group *g = group_find(s, group);
    if (g == NULL || !g->has_range || !kv_slice_eq(range.from, g->from) || !kv_slice_eq(range.to, g->to)) return false;
    if (needs_recount(g) && g->tally.asked_at == g->tally.estimates && !s->tallies.is_counting && !s->poisoned)
        recount_begin(s, g);
    g->tally.asked_at = g->tally.estimates;
    *keys = g->tally.sum.keys;
    return g->tally.is_exact && (g->tally.sum.expiring == 0 || now_ms < s->expiry.floor_ms);
}

void tally_step(struct store *s)
{
    struct tallies *t = &s->tallies;
    uint64_t now_ms = store_now(s) / 1000000, earned = (now_ms - t->refilled_ms) * LOOKUPS_PER_MS;
    bool is_flooded = t->lookups_spent == LOOKUPS_MAX && t->writes > earned * FLOOD_FACTOR;
    if (is_flooded) earned = 0;
    t->refilled_ms = now_ms;
    t->writes = 0;
    t->lookups_spent -= earned < t->lookups_spent ? (uint32_t)earned : t->lookups_spent;
    recount_next(s);
}
