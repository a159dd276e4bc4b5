#include "server/ap/census.h"

#include "server/ap/ap.h"

constexpr uint64_t WANTED_S = 60;
/* A tick reads about 500 small rows on the event loop, and fewer if they may have to come from the disk. */
constexpr size_t TICK_BYTES = 128 << 10;
constexpr size_t COLD_TICK_BYTES = 16 << 10;
constexpr size_t ROW_COST_BYTES = 200;
/* After a round, the census rests for REST_MS plus REST_FACTOR times as long as the round took. */
constexpr uint64_t REST_MS = 2000;
constexpr uint64_t REST_FACTOR = 3;

void ap_census_want(struct worker *w)
{
    w->ap->census.wanted_until_ns = env_now_ns(w->env) + KV_SECONDS(WANTED_S);
}

static bool is_countable(const struct ap *ap, const struct ap_shard *s)
{
    return ap_sync_has_rows(ap, s) && ap_shard_is_whole(&ap->layout, s);
}

bool ap_census_next(const struct worker *w, uint32_t *cursor, struct ap_census_result *out)
{
    for (const struct ap_shard *s; (s = ap_layout_next(&w->ap->layout, cursor)) != nullptr;) {
        if (!s->has_census || !is_countable(w->ap, s)) continue;
        *out = (struct ap_census_result){.partition = s->descriptor.id,
                                         .keyspace = s->descriptor.keyspace,
                                         .keys = s->census_keys,
                                         .bytes = s->census_bytes};
        return true;
    }
    return false;
}

/* Counts rows from census.next on, and moves that key forward. Returns KV_OK if the budget has run out, KV_NOT_FOUND at
 * the end of the shard, or the error of the store. */
static enum kv_err rows_count(struct ap *ap, const struct ap_shard *s, size_t budget)
{
    struct ap_census *c = &ap->census;
    struct store_iterator it;
    struct kv_slice key;
    struct ap_stored stored;
    struct ap_row row;
    enum kv_err err;
    const struct kv_key from = c->next;
    uint64_t now_ms = ap_now_ms(ap);
    store_iterator_open(&it, ap->w->store, STORE_AP,
                        (struct kv_range){kv_key_slice(&from), kv_key_slice(&s->descriptor.to)}, STORE_ASCENDING);
    while ((err = ap_table_next(&ap->table, &it, &key, &stored)) == KV_OK && budget > 0) {
        size_t cost = ROW_COST_BYTES + stored.row.size;
        budget -= cost < budget ? cost : budget;
        kv_arena_reset(&ap->scratch);
        if (ap_row_decode(stored.row, &ap->scratch, &row) != KV_OK || !ap_row_is_live(&row, now_ms)) continue;
        c->keys++;
        c->bytes += key.size + stored.row.size;
    }
    if (err == KV_OK) ap_key_set(&c->next, key);
    store_iterator_close(&it);
    return err;
}

/* Returns the first shard from census.next on that this node can count, or nullptr if there is none. A count that was
 * begun under another descriptor starts again. */
static struct ap_shard *shard_due(struct ap *ap)
{
    struct ap_census *c = &ap->census;
    uint32_t cursor = 0;
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != nullptr;) {
        if (kv_slice_cmp(kv_key_slice(&s->descriptor.to), kv_key_slice(&c->next)) <= 0 || !is_countable(ap, s))
            continue;
        if (s->serial != c->shard_serial) {
            c->shard_serial = s->serial;
            c->next = s->descriptor.from;
            c->keys = c->bytes = 0;
        }
        return s;
    }
    return nullptr;
}

/* Withdraws the figures too, since they would be old when somebody next asks. */
static void census_stop(struct ap *ap)
{
    uint32_t cursor = 0;
    for (struct ap_shard *s; (s = ap_layout_next(&ap->layout, &cursor)) != nullptr;) s->has_census = false;
    ap->census = (struct ap_census){0};
}

void ap_census_tick(struct ap *ap, uint64_t now_ns)
{
    struct ap_census *c = &ap->census;
    if (c->wanted_until_ns != 0 && now_ns >= c->wanted_until_ns) census_stop(ap);
    if (c->wanted_until_ns == 0 || now_ns < c->rest_until_ns) return;
    if (c->begun_ns == 0) c->begun_ns = now_ns;
    struct ap_shard *s = shard_due(ap);
    if (s == nullptr) {
        *c = (struct ap_census){.wanted_until_ns = c->wanted_until_ns,
                                .rest_until_ns = now_ns + KV_MS(REST_MS) + REST_FACTOR * (now_ns - c->begun_ns)};
        return;
    }
    enum kv_err err = rows_count(ap, s, store_is_cold(ap->w->store) ? COLD_TICK_BYTES : TICK_BYTES);
    if (err == KV_OK) return;
    c->next = s->descriptor.to;
    s->has_census = err == KV_NOT_FOUND;
    s->census_keys = c->keys;
    s->census_bytes = c->bytes;
}
