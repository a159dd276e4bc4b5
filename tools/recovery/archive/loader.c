#include "tools/recovery/archive/loader.h"

#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "server/commands/txn/txn_step.h"
#include "tools/recovery/archive/cursors.h"

enum {
    WINDOW = 32,
    RANGE_BYTES = 512 << 10, /* from which a round is sent, as from QUEUE_BYTES in all */
    QUEUE_BYTES = 8 << 20,
    RANGE_BYTES_MAX = 8 << 20, /* but for a single change. A larger element is sent in halves. */
    RETRY_MS = 100,
    NO_BUCKET = UINT16_MAX
};

struct loader_range {
    struct kv_key from, to;
    struct kv_key next; /* in a round: the keys before it are done */
    struct kv_buf changes;
};

enum kv_err loader_open(struct loader *l)
{
    struct kv_buf note = {0};
    uint8_t wanted[8 + 8];
    struct kv_slice bytes = kv_slice(wanted, sizeof wanted);
    struct env *env = kv_client_env(l->link->client);
    le64_put(wanted + 8, env->ops->random(env)); /* tells its own write from another's of the same number */
    enum kv_err err;
    do {
        le64_put(wanted, 1 + (note.size >= 8 ? le64_get(kv_buf_slice(&note).data) : 0));
        err = archive_note_swap(l->link, ARCHIVE_NOTE_REPLAYS, kv_buf_slice(&note), &bytes, &note);
    } while (err == KV_OK && !kv_slice_eq(kv_buf_slice(&note), bytes));
    l->token = le64_get(wanted) << HOLD_ROUND_BITS;
    kv_buf_free(&note);
    return err;
}

/* ---- targets ---- */

static void ranges_free(struct loader_target *t)
{
    for (uint32_t i = 0; i < t->range_count; i++) kv_buf_free(&t->ranges[i].changes);
    free(t->ranges);
    t->ranges = NULL;
    t->range_count = 0;
}

static int range_order(const void *a, const void *b)
{
    return kv_slice_cmp(kv_key_slice(&((const struct loader_range *)a)->from),
                        kv_key_slice(&((const struct loader_range *)b)->from));
}

/* The map only spreads the work: ranges tile the keyspace whatever it says. */
static bool ranges_make(struct loader *l, struct loader_target *t)
{
    const struct kv_map_info *map = kv_client_map(l->link->client);
    uint32_t partitions = map == NULL ? 0 : map->partition_count, count = 1;
    for (uint32_t i = 0; i < partitions; i++) count += map->partitions[i].keyspace == t->id;
    ranges_free(t);
    t->ranges = calloc(count, sizeof *t->ranges);
    if (t->ranges == NULL) return false;
    t->ranges[t->range_count++].from = t->from;
    for (uint32_t i = 0; i < partitions; i++) {
        struct kv_slice from = map->partitions[i].from;
        if (map->partitions[i].keyspace == t->id && kv_slice_cmp(from, kv_key_slice(&t->from)) > 0 &&
            kv_slice_cmp(from, kv_key_slice(&t->to)) < 0)
            archive_key_set(&t->ranges[t->range_count++].from, from);
    }
    qsort(t->ranges, t->range_count, sizeof *t->ranges, range_order);
    for (uint32_t i = 0; i < t->range_count; i++)
        t->ranges[i].to = i + 1 < t->range_count ? t->ranges[i + 1].from : t->to;
    return true;
}

static enum kv_err ranges_renew(struct loader *l)
{
    assert(l->queued_bytes == 0);
    enum kv_err err = archive_map_refresh(l->link);
    if (archive_is_transient(err)) err = KV_OK;
    for (uint32_t i = 0; err == KV_OK && i < l->target_count; i++)
        if (!ranges_make(l, &l->targets[i])) err = archive_no_memory(l->link);
    return err;
}

/* Labels are sorted by their text. */
bool loader_fits(const struct kv_keyspace *source, const struct kv_keyspace *target)
{
    const struct kv_key_rule *a = &source->rule, *b = &target->rule;
    if (source->kind != target->kind || target->mode != KV_MODE_CP) return false;
    if (source->kind != KV_KEY_LIST) return true;
    if (a->delimiter != b->delimiter || a->has_rest != b->has_rest || a->label_count != b->label_count) return false;
    for (uint32_t i = 0; i < a->label_count; i++)
        if (!kv_slice_eq(a->labels[i].text, b->labels[i].text)) return false;
    return true;
}

static bool buckets_make(struct loader_target *t, const struct kv_key_rule *source, const struct kv_key_rule *target)
{
    t->bucket_count = source->has_rest ? source->rest + 1U : 0;
    for (uint32_t i = 0; i < source->label_count; i++)
        if (source->labels[i].bucket >= t->bucket_count) t->bucket_count = source->labels[i].bucket + 1U;
    t->buckets = malloc((t->bucket_count + 1) * sizeof *t->buckets);
    if (t->buckets == NULL) return false;
    for (uint32_t i = 0; i < t->bucket_count; i++) t->buckets[i] = NO_BUCKET;
    for (uint32_t i = 0; i < source->label_count; i++) t->buckets[source->labels[i].bucket] = target->labels[i].bucket;
    if (source->has_rest) t->buckets[source->rest] = target->rest;
    return true;
}

enum kv_err loader_add_range(struct loader *l, const struct kv_keyspace *source, const struct kv_keyspace *target,
                             struct kv_range range)
{
    enum kv_err err = loader_flush(l);
    if (err != KV_OK) return err;
    struct loader_target *all = realloc(l->targets, (l->target_count + 1) * sizeof *all);
    if (all == NULL) return archive_no_memory(l->link);
    l->targets = all;
    struct loader_target *t = &all[l->target_count++];
    *t = (struct loader_target){.source = source->id, .id = target->id, .kind = source->kind};
    archive_key_set(&t->from, range.from);
    archive_key_set(&t->to, range.to);
    if (t->kind == KV_KEY_LIST && !buckets_make(t, &source->rule, &target->rule)) return archive_no_memory(l->link);
    return ranges_make(l, t) ? KV_OK : archive_no_memory(l->link);
}

enum kv_err loader_add_target(struct loader *l, const struct kv_keyspace *source, const struct kv_keyspace *target)
{
    struct kv_key from, to;
    assert(source == target || loader_fits(source, target));
    kv_key_start(target->kind, target->id, &from);
    kv_key_end(target->kind, target->id, &to);
    enum kv_err err = archive_map_refresh(l->link);
    if (err != KV_OK && !archive_is_transient(err)) return err;
    return loader_add_range(l, source, target, (struct kv_range){kv_key_slice(&from), kv_key_slice(&to)});
}

struct loader_target *loader_target(const struct loader *l, uint32_t source)
{
    for (uint32_t i = 0; i < l->target_count; i++)
        if (l->targets[i].source == source) return &l->targets[i];
    return NULL;
}

void loader_remove_target(struct loader *l, uint32_t source)
{
    struct loader_target *t = loader_target(l, source);
    ranges_free(t);
    free(t->buckets);
    *t = l->targets[--l->target_count];
}

void loader_close(struct loader *l)
{
    while (l->target_count > 0) loader_remove_target(l, l->targets[0].source);
    free(l->targets);
    *l = (struct loader){.link = l->link, .patience_ms = l->patience_ms};
}

/* ---- rounds ---- */

struct round {
    struct archive_call calls[WINDOW];
    struct loader_range *ranges[WINDOW];
    uint32_t count;
    char digits[3][21];
    struct kv_slice holds[2]; /* by `is_hidden` */
    enum kv_err waits;        /* why some range is not done */
    bool has_rest, is_outdated;
};

static void successor_skip(struct loader *l, struct loader_range *range)
{
    l->has_met_successor = true;
    for (struct loader_target *t = l->targets; t < l->targets + l->target_count; t++)
        t->is_skipped |= t->id == kv_key_keyspace(kv_key_slice(&range->from));
    range->next = range->to;
}

static enum kv_err window_run(struct loader *l, struct round *r)
{
    enum kv_err err = archive_calls_run(l->link, r->calls, r->count);
    for (uint32_t i = 0; i < r->count && err == KV_OK; i++) {
        struct loader_range *range = r->ranges[i];
        struct kv_slice end = kv_buf_slice(&r->calls[i].reply);
        err = r->calls[i].err;
        if (archive_is_transient(err)) {
            r->waits = err;
            r->has_rest = true;
            err = KV_OK;
        } else if (err == KV_CURSOR_EXPIRED && l->absence_ms != 0) {
            successor_skip(l, range);
            err = KV_OK;
        } else if (err == KV_OK && (end.size > KV_KEY_BYTES_MAX || kv_slice_cmp(end, r->calls[i].args[0]) <= 0)) {
            err = archive_bad_reply(l->link);
        } else if (err == KV_OK) {
            archive_key_set(&range->next, end);
            bool is_split = !kv_slice_eq(end, kv_key_slice(&range->to));
            r->has_rest |= is_split;
            r->is_outdated |= is_split;
        }
    }
    r->count = 0;
    return err;
}

static enum kv_err pass_run(struct loader *l, struct round *r)
{
    enum kv_err err = KV_OK;
    r->has_rest = false;
    r->waits = KV_OK;
    for (struct loader_target *t = l->targets; t < l->targets + l->target_count; t++)
        for (struct loader_range *at = t->ranges; at < t->ranges + t->range_count && err == KV_OK; at++) {
            if (kv_slice_cmp(kv_key_slice(&at->next), kv_key_slice(&at->to)) >= 0) continue;
            struct archive_call *c = &r->calls[r->count];
            r->ranges[r->count++] = at;
            c->op = KV_OP_ARCHIVELOAD;
            c->args[0] = kv_key_slice(&at->next);
            c->args[1] = kv_key_slice(&at->to);
            c->args[2] = r->holds[t->is_hidden];
            c->args[3] = kv_buf_slice(&at->changes);
            c->args[4] = kv_slice(r->digits[2], kv_format_i64(l->version_epoch, r->digits[2]));
            c->arg_count = l->version_epoch != 0 ? 5 : 4;
            if (at->changes.failed) err = archive_no_memory(l->link);
            else if (r->count == WINDOW) err = window_run(l, r);
        }
    return err == KV_OK ? window_run(l, r) : err;
}

static void unfinished_skip(struct loader *l)
{
    for (struct loader_target *t = l->targets; t < l->targets + l->target_count; t++)
        for (const struct loader_range *at = t->ranges; at < t->ranges + t->range_count; at++)
            t->is_skipped |= kv_slice_cmp(kv_key_slice(&at->next), kv_key_slice(&at->to)) < 0;
}

static enum kv_err round_run(struct loader *l, enum hold_state state, bool reaches_all)
{
    struct round *r = calloc(1, sizeof *r);
    if (r == NULL) return archive_no_memory(l->link);
    int64_t token = (int64_t)(++l->token * HOLD_STATES);
    r->holds[0] = kv_slice(r->digits[0], kv_format_i64(token + state, r->digits[0]));
    r->holds[1] = kv_slice(r->digits[1], kv_format_i64(token + HOLD_LOADING, r->digits[1]));
    for (struct loader_target *t = l->targets; t < l->targets + l->target_count; t++)
        for (struct loader_range *at = t->ranges; at < t->ranges + t->range_count; at++)
            at->next =
                !t->is_skipped && (reaches_all || at->changes.size > 0 || at->changes.failed) ? at->from : at->to;
    uint32_t patience_ms = l->patience_ms != 0 ? l->patience_ms : ARCHIVE_PATIENCE_MS;
    uint64_t until_ms = archive_now_ms(l->link) + (l->absence_ms != 0 ? l->absence_ms : patience_ms);
    enum kv_err err;
    while ((err = pass_run(l, r)) == KV_OK && r->has_rest) {
        if (r->waits == KV_OK) continue;
        if (archive_now_ms(l->link) >= until_ms) err = l->absence_ms != 0 ? KV_OK : r->waits;
        else if ((err = archive_pause(l->link, RETRY_MS)) == KV_OK) continue;
        if (err == KV_OK) unfinished_skip(l);
        break;
    }
    for (struct loader_target *t = l->targets; t < l->targets + l->target_count; t++)
        for (struct loader_range *at = t->ranges; at < t->ranges + t->range_count; at++) kv_buf_free(&at->changes);
    l->queued_bytes = l->range_bytes_max = 0;
    if (err == KV_OK && r->is_outdated) err = ranges_renew(l);
    for (uint32_t i = 0; i < WINDOW; i++) archive_call_free(&r->calls[i]);
    free(r);
    return err;
}

enum kv_err loader_flush(struct loader *l)
{
    return l->queued_bytes == 0 ? KV_OK : round_run(l, l->is_loading ? HOLD_LOADING : HOLD_READABLE, false);
}

enum kv_err loader_relieve(struct loader *l)
{
    if (l->diverted != NULL) return l->relieve_diverted != NULL ? l->relieve_diverted(l) : KV_OK;
    return l->range_bytes_max < RANGE_BYTES && l->queued_bytes < QUEUE_BYTES ? KV_OK : loader_flush(l);
}

enum kv_err loader_announce(struct loader *l, enum hold_state state)
{
    enum kv_err err = state == HOLD_RELEASED ? loader_flush(l) : KV_OK;
    l->is_loading = state == HOLD_LOADING;
    return err == KV_OK ? round_run(l, state, true) : err;
}

enum kv_err loader_mark(struct loader *l, const struct kv_keyspace *k, enum hold_state state)
{
    assert(l->target_count == 0);
    enum kv_err err = loader_add_target(l, k, k);
    if (err == KV_OK) err = round_run(l, state, true);
    if (l->target_count > 0) loader_remove_target(l, k->id);
    return err;
}

enum kv_err loader_close_targets(struct loader *l)
{
    uint64_t lapse_s = kv_client_wall_ms(l->link->client) / 1000 + HOLD_CLOSED_SECONDS;
    archive_clock_raise(&l->token, (l->token & ~HOLD_ROUND_MASK) | (lapse_s - 1));
    return round_run(l, HOLD_CLOSED, true);
}

/* ---- changes ---- */

/* The end of a range or list keyspace has the next id. */
static struct kv_slice rekey(const struct loader_target *t, struct kv_slice key, uint8_t out[STORE_KEY_BYTES_MAX])
{
    memcpy(out, key.data, key.size);
    be32_put(out, t->id + (kv_key_keyspace(key) != t->source));
    return kv_slice(out, key.size);
}

static bool is_key(struct kv_slice key)
{
    return key.size >= sizeof(uint32_t) && key.size <= STORE_KEY_BYTES_MAX;
}

static uint32_t range_find(const struct loader_target *t, struct kv_slice key)
{
    uint32_t low = 0;
    for (uint32_t high = t->range_count; high - low > 1;) {
        uint32_t middle = low + (high - low) / 2;
        if (kv_slice_cmp(kv_key_slice(&t->ranges[middle].from), key) <= 0) low = middle;
        else high = middle;
    }
    return low;
}

static void queue(struct loader *l, struct loader_range *range, const struct store_op *op)
{
    size_t before = range->changes.size;
    txn_change_put(&range->changes, op);
    l->queued_bytes += range->changes.size - before + range->changes.failed;
    l->bytes += range->changes.size - before;
    if (range->changes.size > l->range_bytes_max) l->range_bytes_max = range->changes.size;
}

/* The change has this cluster's keys. */
static void own_queue(struct loader *l, struct loader_target *t, const struct store_op *op)
{
    if (l->diverted != NULL) {
        txn_change_put(l->diverted, op);
        t->has_diverted = true;
    } else if (op->kind != STORE_DELETE_RANGE) {
        queue(l, &t->ranges[range_find(t, op->row.key)], op);
    } else {
        for (uint32_t i = range_find(t, op->range.from); i <= range_find(t, op->range.to); i++)
            queue(l, &t->ranges[i], op);
    }
}

static enum kv_err room_make(struct loader *l)
{
    l->is_loading = true;
    return loader_flush(l);
}

/* The whole element might not fit into a log entry. Its second half continues the stored row. */
static enum kv_err halves_put(struct loader *l, struct loader_target *t, struct store_op half)
{
    uint8_t offset[sizeof(uint32_t)];
    struct kv_slice whole = half.row.value;
    half.row.value.size /= 2;
    own_queue(l, t, &half);
    enum kv_err err = room_make(l);
    le32_put(offset, (uint32_t)half.row.value.size);
    half.row.sub = kv_slice(offset, sizeof offset);
    half.row.value = kv_slice(whole.data + half.row.value.size, whole.size - half.row.value.size);
    if (err == KV_OK) own_queue(l, t, &half);
    return err;
}

enum kv_err loader_put_own(struct loader *l, struct loader_target *t, const struct store_op *op)
{
    size_t size = op->row.value.size;
    enum kv_err err = l->range_bytes_max > 0 && l->range_bytes_max + size > RANGE_BYTES_MAX ? room_make(l) : KV_OK;
    if (err != KV_OK) return err;
    if (op->row.class == STORE_ELEMENTS && size > RANGE_BYTES_MAX && l->diverted == nullptr)
        return halves_put(l, t, *op);
    own_queue(l, t, op);
    return KV_OK;
}

/* The buckets of a range need not be neighbours here. Its keys have this cluster's id already. */
static void buckets_queue(struct loader *l, struct loader_target *t, const struct store_op *op)
{
    for (uint32_t bucket = 0; bucket < t->bucket_count; bucket++) {
        struct kv_key start, end;
        uint8_t keys[2][STORE_KEY_BYTES_MAX];
        kv_key_bucket_start(t->id, (uint16_t)bucket, &start);
        kv_key_bucket_start(t->id, (uint16_t)(bucket + 1), &end);
        struct kv_slice from =
            kv_slice_cmp(op->range.from, kv_key_slice(&start)) > 0 ? op->range.from : kv_key_slice(&start);
        struct kv_slice to = kv_slice_cmp(op->range.to, kv_key_slice(&end)) < 0 ? op->range.to : kv_key_slice(&end);
        if (t->buckets[bucket] == NO_BUCKET || kv_slice_cmp(from, to) >= 0 || from.size < KV_KEY_PREFIX_BYTES_MAX ||
            to.size < KV_KEY_PREFIX_BYTES_MAX)
            continue;
        memcpy(keys[0], from.data, from.size);
        memcpy(keys[1], to.data, to.size);
        be16_put(keys[0] + sizeof t->id, t->buckets[bucket]);
        be16_put(keys[1] + sizeof t->id, (uint16_t)(t->buckets[bucket] + (kv_key_slot(to) != bucket)));
        struct store_op part = *op;
        part.range = (struct kv_range){kv_slice(keys[0], from.size), kv_slice(keys[1], to.size)};
        own_queue(l, t, &part);
    }
}

static bool has_bucket(const struct loader_target *t, struct kv_slice key)
{
    return key.size >= KV_KEY_PREFIX_BYTES_MAX && kv_key_slot(key) < t->bucket_count &&
           t->buckets[kv_key_slot(key)] != NO_BUCKET;
}

enum kv_err loader_put(struct loader *l, struct loader_target *t, const struct store_op *op)
{
    uint8_t keys[2][STORE_KEY_BYTES_MAX];
    struct store_op own = *op;
    struct kv_key end;
    bool is_range = op->kind == STORE_DELETE_RANGE;
    if (is_range && op->range.to.size == 0) {
        kv_key_end(t->kind, t->source, &end);
        own.range.to = kv_key_slice(&end);
    }
    if (is_range ? !is_key(own.range.from) || !is_key(own.range.to)
                 : !is_key(own.row.key) || (t->buckets != NULL && !has_bucket(t, own.row.key)))
        return archive_fail(l->link, KV_CORRUPT, "a key of the archive is malformed");
    if (!is_range) {
        own.row.key = rekey(t, own.row.key, keys[0]);
        if (t->buckets != NULL) be16_put(keys[0] + sizeof t->id, t->buckets[kv_key_slot(op->row.key)]);
        return loader_put_own(l, t, &own);
    }
    own.range = (struct kv_range){rekey(t, own.range.from, keys[0]), rekey(t, own.range.to, keys[1])};
    (t->buckets != NULL ? buckets_queue : own_queue)(l, t, &own);
    return KV_OK;
}

/* The successor of a lost partition requires its whole range in one deletion, so this does not go by buckets. */
void loader_clear(struct loader *l, struct loader_target *t)
{
    static const enum store_class classes[] = {STORE_DATA, STORE_ELEMENTS, STORE_DEDUP};
    struct kv_range all = {kv_key_slice(&t->from), kv_key_slice(&t->to)};
    for (size_t i = 0; i < sizeof classes / sizeof classes[0]; i++)
        own_queue(l, t, &(struct store_op){.kind = STORE_DELETE_RANGE, .row.class = classes[i], .range = all});
}
