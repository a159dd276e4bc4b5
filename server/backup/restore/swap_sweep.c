#include "server/backup/restore/swap_impl.h"

#include <stdio.h>

#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/backup/archive/archive.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"

/* A *sweep* gives every partition of the swapped CP keyspaces the hold of the record's phase. It asks the partitions at
 * the same time, so a keyspace refuses commands no longer for being larger. The keys that an undo brings back have
 * older versions than those that it replaces, so they get new ones first, while the targets still serve.
 *
 * (1) Every request carries the record's step in its fencing token, so a late one cannot undo a later step.
 * (2) A request may be repeated. Each page of a listing has a token of its own, by which a partition knows a repeat. */
enum { WINDOW = 256, RETRY_MS = 10, PAGE_BITS = 24, STEPS = HOLD_ROUND_RETIRES >> PAGE_BITS };

struct sweep_range {        /* one partition, as far as the map tells */
    struct kv_key from, to; /* `from` moves up as the range is done */
    uint32_t part, version_epoch;
    bool has_feed, is_open, may_skip;
    uint64_t due_ns;
};

static struct sweep_range *range_at(const struct sweep *sweep, size_t index)
{
    return index < sweep->ranges.size / sizeof(struct sweep_range) ? (struct sweep_range *)sweep->ranges.data + index
                                                                   : nullptr;
}

static bool is_done(const struct sweep_range *range)
{
    return kv_slice_cmp(kv_key_slice(&range->from), kv_key_slice(&range->to)) >= 0;
}

void sweep_reset(struct swap *s)
{
    kv_buf_free(&s->sweep.ranges);
    s->sweep = (struct sweep){.progressed_ns = env_now_ns(s->w->env)};
    s->sweeps++;
}

/* Returns the keyspace of the part that this phase holds or releases, or NULL. A follower holds those of a standby. */
static const struct kv_keyspace *swept(const struct swap *s, const struct restore_record *r,
                                       const struct restore_part *p)
{
    if (r->phase != RESTORE_OPENING) return keyspaces_find(s->w, r->phase == RESTORE_PREPARING ? p->source : p->target);
    const struct kv_keyspace *k = keyspaces_named(s->w, p->name);
    bool stays_closed = (r->is_cancelled && p->keeping == RESTORE_REFILLS) || archive_is_replayed(s->w);
    return k != nullptr && (k->id == p->target || k->id == p->source) && !stays_closed ? k : nullptr;
}

static uint32_t highest_version_epoch(const struct worker *w, uint32_t keyspace)
{
    const struct partition *p;
    uint32_t highest = 0;
    for (uint32_t i = 0; (p = map_at(w, i)) != nullptr; i++) {
        uint32_t epoch = descriptor_version_epoch(map_newest_descriptor(p));
        if (p->keyspace == keyspace && epoch > highest) highest = epoch;
    }
    return highest;
}

static void ranges_make(struct swap *s, const struct restore_record *r)
{
    bool renews = r->phase == RESTORE_PREPARING && r->undoes != 0;
    if (s->sweep.pass == SWEEP_RENEWS && !renews) s->sweep.pass = SWEEP_HOLDS;
    kv_buf_free(&s->sweep.ranges);
    for (uint32_t i = 0; i < r->part_count; i++) {
        const struct kv_keyspace *k = swept(s, r, &r->parts[i]);
        if (k == nullptr || k->mode != KV_MODE_CP || (s->sweep.pass == SWEEP_LISTS && k->feed_ms == 0)) continue;
        struct sweep_range range = {.part = i, .has_feed = k->feed_ms != 0, .may_skip = r->phase == RESTORE_OPENING};
        struct kv_key end;
        range.version_epoch = highest_version_epoch(s->w, r->parts[i].target) + HOLD_EPOCHS_AHEAD;
        restore_part_bounds(&r->parts[i], k, &range.from, &end);
        for (; kv_slice_cmp(kv_key_slice(&range.from), kv_key_slice(&end)) < 0; range.from = range.to) {
            const struct partition *p = map_find(s->w, kv_key_slice(&range.from));
            range.to = p != nullptr ? map_descriptor(p)->to : end;
            if (is_done(&range) || kv_slice_cmp(kv_key_slice(&range.to), kv_key_slice(&end)) > 0) range.to = end;
            kv_buf_append(&s->sweep.ranges, &range, sizeof range);
        }
    }
    s->sweep.has_begun = !s->sweep.ranges.failed;
}

/* Below feature level 7 the reply is the key alone. */
static bool reply_parse(struct kv_slice value, struct kv_key *next, bool *has_rows)
{
    struct resp_value v;
    if (resp_next(&value, SIZE_MAX, &v) != KV_OK ||
        (v.type == RESP_ARRAY && resp_next(&value, SIZE_MAX, &v) != KV_OK) || v.type != RESP_BULK ||
        v.text.size > sizeof next->bytes)
        return false;
    next->size = (uint16_t)v.text.size;
    memcpy(next->bytes, v.text.data, v.text.size);
    *has_rows |= resp_next(&value, SIZE_MAX, &v) != KV_OK || v.number != 0;
    return true;
}

static void answered(struct request *request, const struct kv_reply *reply)
{
    struct swap *s = request->owner;
    struct sweep *sweep = &s->sweep;
    if (request->owner_id >> 32 != s->sweeps) return;
    struct sweep_range *range = range_at(sweep, (uint32_t)request->owner_id);
    uint64_t now_ns = env_now_ns(s->w->env);
    enum kv_err err = reply->err;
    bool is_refused = err == KV_CONDITION || err == KV_CURSOR_EXPIRED || err == KV_BAD_ARGUMENT;
    range->is_open = false;
    if (err == KV_OK && reply_parse(reply->value, &range->from, &sweep->has_rows[range->part])) {
        sweep->pages += sweep->pass == SWEEP_LISTS;
        sweep->progressed_ns = now_ns;
    } else if (range->may_skip &&
               (is_refused || keyspaces_is_gone(s->w, kv_key_keyspace(kv_key_slice(&range->from))))) {
        const struct partition *p = map_find(s->w, kv_key_slice(&range->from)); /* A later loader holds it. */
        range->from = p != nullptr && map_descriptor(p)->to.size > 0 ? map_descriptor(p)->to : range->to;
    } else {
        struct kv_slice why = reply->detail.size > 0 ? reply->detail : kv_str(kv_err_text(err));
        (void)snprintf(sweep->why, sizeof sweep->why, "%.*s", (int)why.size, (const char *)why.data);
        sweep->is_refused |= is_refused;
        range->due_ns = now_ns + KV_MS(RETRY_MS);
    }
    swap_run(s);
}

static void range_send(struct swap *s, const struct restore_record *r, size_t index)
{
    static const char *const tasks[] = {[SWEEP_RENEWS] = "RENEW", [SWEEP_HOLDS] = "FLUSH", [SWEEP_LISTS] = "LIST"};
    struct sweep_range *range = range_at(&s->sweep, index);
    uint64_t round = (r->step % STEPS << PAGE_BITS) + s->sweep.pass + s->sweep.pages; /* (1), (2) */
    uint64_t token = r->token + HOLD_ROUND_OF_SWAP + HOLD_ROUND_RETIRES + round;
    uint64_t hold = token * HOLD_STATES + (r->phase == RESTORE_OPENING ? HOLD_RELEASED : HOLD_READABLE);
    char digits[2][21];
    const struct kv_slice args[] = {kv_key_slice(&range->from),
                                    kv_key_slice(&range->to),
                                    kv_slice(digits[0], kv_format_i64((int64_t)hold, digits[0])),
                                    kv_str(""),
                                    kv_slice(digits[1], kv_format_i64(range->version_epoch, digits[1])),
                                    kv_str(tasks[s->sweep.pass])};
    struct kv_request body = {.op = KV_OP_ARCHIVELOAD, .args = args};
    body.arg_count = r->phase == RESTORE_PREPARING ? 5U + (range->has_feed || s->sweep.pass == SWEEP_RENEWS) : 4;
    range->is_open = true;
    if (!swap_send(s, body, answered, (uint64_t)s->sweeps << 32 | index)) range->is_open = false;
}

/* The pages of a listing go one at a time, since two ranges may come to lie in one partition. */
bool sweep_advance(struct swap *s, const struct restore_record *r)
{
    struct sweep *sweep = &s->sweep;
    if (!sweep->has_begun) ranges_make(s, r);
    bool is_listing = sweep->pass == SWEEP_LISTS;
    uint32_t open = 0, window = is_listing ? 1 : WINDOW;
    bool has_rest = !sweep->has_begun;
    const struct sweep_range *range;
    for (size_t i = 0; (range = range_at(sweep, i)) != nullptr; i++) open += range->is_open;
    for (size_t i = 0; sweep->has_begun && (range = range_at(sweep, i)) != nullptr; i++) {
        bool may_go = open < window && !(is_listing && has_rest);
        if (may_go && !is_done(range) && !range->is_open && range->due_ns <= env_now_ns(s->w->env)) {
            range_send(s, r, i);
            open += range->is_open;
        }
        has_rest |= !is_done(range);
    }
    if (has_rest || r->phase != RESTORE_PREPARING || is_listing) return !has_rest;
    sweep->pass++;
    sweep->has_begun = false;
    return sweep_advance(s, r);
}
