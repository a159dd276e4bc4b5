#include "server/keys/expiry/clock_reset.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/text.h"
#include "client/wire/resp.h"
#include "server/cluster/net/peer_clock.h"
#include "server/cluster/nodes.h"
#include "server/commands/clock_step.h"
#include "server/commands/txn/txn_step.h"
#include "server/keys/expiry/expiry.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rest.h"
#include "server/request/request.h"
#include "server/txn/locks/locks.h"

enum {
    PAGE_ROWS = 4096,
    PAGE_ROWS_MAX = 1 << 20, /* a page grows until it holds all records of a key */
    ROW_BYTES = 512,
    ENTRY_KEYS_MAX = 256,
    ENTRY_BYTES = 1 << 20, /* an entry ends with the key that passes this */
    STALL_MS = 20000,
    WATCH_MS = 1000,
    WATCH_UNKNOWN_MS = 50, /* requests may be waiting for the group clocks to decide the time */
    ALARM_LEAD_MS = 5000
};

struct page {
    struct store_scan io;
    struct worker *w;
    uint64_t serial;
    struct kv_key from, to;
};

static struct clock_reset *state_of(const struct worker *w)
{
    return &w->expiry->reset;
}

/* ---- the fence ---- */

static bool clock_reset_fences(const struct group *g)
{
    const struct clock_reset *s = state_of(g->w);
    return s->phase != RESET_NONE && s->life == g->life && s->term == raft_term_now(g->raft);
}

enum clock_fence clock_reset_fence(const struct group *g)
{
    if (!clock_reset_fences(g)) return CLOCK_FENCE_NONE;
    enum clock_reset_phase phase = state_of(g->w)->phase;
    if (phase == RESET_DRAINING) return CLOCK_FENCE_DRAINING;
    return phase == RESET_COMMITTING ? CLOCK_FENCE_COMMITTING : CLOCK_FENCE_CLOSED;
}

/* ---- steps ---- */

/* NULL: there is no reset, or it has just ended. */
static struct group *group_in_reset(struct worker *w)
{
    struct clock_reset *s = state_of(w);
    struct group *g = s->phase == RESET_NONE ? NULL : worker_group(w, s->group);
    bool leads = g != NULL && clock_reset_fences(g) && group_leads(g) && !w->poisoned;
    bool keeps_range = leads && g->descriptor.range_epoch == s->range_epoch && g->descriptor.frozen_merge == 0;
    if (leads && s->phase == RESET_COMMITTING ? g->applied < s->index : keeps_range && !w->stopping) return g;
    s->phase = RESET_NONE;
    return NULL;
}

static void fail(struct worker *w, const char *why)
{
    struct clock_reset *s = state_of(w);
    JOURNAL(w->journal, raft, WARN, "clock-reset-failed", "group=%u why=\"%s\"", s->group, why);
    s->phase = RESET_NONE;
    s->failure = why;
}

static void enter(struct group *g, enum clock_reset_phase phase)
{
    struct clock_reset *s = state_of(g->w);
    s->phase = phase;
    s->from = g->descriptor.from;
    s->page_rows = PAGE_ROWS;
    s->until_ns = env_now_ns(g->w->env) + KV_MS(STALL_MS);
}

static enum kv_err propose_step(struct group *g, const struct kv_slice *args, uint32_t count)
{
    struct command c = {.op = KV_OP_CLOCKSTEP, .args = args, .arg_count = count};
    rest_wake(g);
    return group_propose_own(g, &c, &state_of(g->w)->index);
}

/* One entry may not remove them all, so the page is read again until it has none. True: it had some. */
static bool remove_due_fields(struct group *g, const struct page *p, uint32_t end)
{
    struct kv_slice args[1 + ENTRY_KEYS_MAX] = {kv_str(CLOCK_STEP_FIELDS)};
    uint32_t count = 1;
    for (size_t at = 0, bytes = 0; at < end && count <= ENTRY_KEYS_MAX && bytes < ENTRY_BYTES; at++) {
        struct value v;
        value_peek(p->io.rows[at].value, &v);
        if (!value_has_due_fields(&v, g->clock_ms)) continue;
        args[count] = expiry_user_key(g, p->io.rows[at].key);
        bytes += args[count++].size;
    }
    if (count > 1 && propose_step(g, args, count) == KV_OK)
        state_of(g->w)->until_ns = env_now_ns(g->w->env) + KV_MS(STALL_MS);
    return count > 1;
}

/* The rows before *end are dealt with, or all of the partition if that is row_count. */
static enum kv_err delete_expired(struct group *g, const struct page *p, uint32_t *end)
{
    struct kv_slice args[1 + ENTRY_KEYS_MAX] = {kv_str(CLOCK_STEP_KEYS)};
    uint32_t count = 1, at = 0;
    for (size_t bytes = 0; at < *end && count <= ENTRY_KEYS_MAX && bytes < ENTRY_BYTES; at++) {
        struct value v = {0};
        if (p->io.rows[at].value.size >= VALUE_HEADER_BYTES) value_peek(p->io.rows[at].value, &v);
        if (v.expire_ms == 0 || v.expire_ms > g->clock_ms || MUTANT(clock_reset_revives)) continue;
        args[count] = expiry_user_key(g, p->io.rows[at].key);
        bytes += args[count++].size;
    }
    *end = at;
    return count == 1 ? KV_OK : propose_step(g, args, count);
}

/* Likewise. Other replicas may hold old records that this one has dropped, so every range is logged. */
static enum kv_err keep_live_records(struct group *g, const struct page *p, uint32_t *end)
{
    const struct store_row *rows = p->io.rows;
    struct kv_slice *args = malloc((3 + 3 * (size_t)*end) * sizeof *args);
    if (args == NULL) return KV_BUSY;
    uint32_t count = 3, at = 0;
    for (size_t bytes = 0; at < *end && (bytes < ENTRY_BYTES || kv_slice_eq(rows[at].key, rows[at - 1].key)); at++) {
        bool is_live = rows[at].value.size >= sizeof(uint64_t) &&
                       le64_get(rows[at].value.data) + g->descriptor.dedup_retention_ms >= g->clock_ms;
        if (!is_live) continue;
        args[count++] = rows[at].key;
        args[count++] = rows[at].sub;
        args[count++] = rows[at].value;
        bytes += rows[at].key.size + rows[at].sub.size + rows[at].value.size;
    }
    *end = at;
    args[0] = kv_str(CLOCK_STEP_RECORDS);
    args[1] = p->io.range.from;
    args[2] = at < p->io.row_count ? rows[at].key : p->io.range.to;
    enum kv_err err = propose_step(g, args, count);
    free(args);
    return err;
}

/* A page that is not logged is read again. */
static void take_page(struct group *g, const struct page *p)
{
    static const char too_many[] = "one key has too many dedup records; next: stop writing to it for five minutes";
    struct clock_reset *s = state_of(g->w);
    const struct store_row *rows = p->io.rows;
    uint32_t end = p->io.row_count;
    while (p->io.more && end > 0 && kv_slice_eq(rows[end - 1].key, rows[p->io.row_count - 1].key)) end--;
    if (p->io.more && end == 0) { /* the last key of a page may have further rows */
        s->page_rows *= 4;
        if (s->page_rows > PAGE_ROWS_MAX) fail(g->w, too_many);
        return;
    }
    if (s->phase == RESET_KEYS && remove_due_fields(g, p, end)) return;
    enum kv_err err = s->phase == RESET_KEYS ? delete_expired(g, p, &end) : keep_live_records(g, p, &end);
    if (err == KV_TOO_BIG) fail(g->w, too_many);
    if (err != KV_OK) return;
    if (end == p->io.row_count) {
        enter(g, s->phase == RESET_KEYS ? RESET_RECORDS : RESET_SETTING);
        return;
    }
    enter(g, s->phase);
    assert(rows[end].key.size <= sizeof s->from.bytes);
    s->from.size = (uint16_t)rows[end].key.size;
    memcpy(s->from.bytes, rows[end].key.data, s->from.size);
}

static void scanned(struct store_scan *io, enum kv_err err)
{
    struct page *p = container_of(io, struct page, io);
    if (err != KV_CLOSED && !p->w->stopping) {
        struct group *g = group_in_reset(p->w);
        state_of(p->w)->is_scanning = false;
        worker_clock_forget(p->w);
        if (g != NULL && err == KV_OK && p->serial == state_of(p->w)->serial) take_page(g, p);
    }
    store_scan_free(io);
    free(p);
}

static void scan_page(struct group *g)
{
    struct clock_reset *s = state_of(g->w);
    struct page *p = malloc(sizeof *p);
    if (p == NULL) return;
    *p = (struct page){.w = g->w, .serial = s->serial, .from = s->from, .to = g->descriptor.to};
    p->io = (struct store_scan){.done = scanned,
                                .class = s->phase == RESET_KEYS ? STORE_DATA : STORE_DEDUP,
                                .range = {kv_key_slice(&p->from), kv_key_slice(&p->to)},
                                .rows_max = s->page_rows,
                                .bytes_max = (size_t)s->page_rows * ROW_BYTES,
                                .keys_only = s->phase == RESET_KEYS};
    s->is_scanning = true;
    store_scan(g->w->store, &p->io);
}

static void step(struct group *g)
{
    struct clock_reset *s = state_of(g->w);
    if (s->is_scanning || g->staged != NULL || g->applied < log_last(store_log(g->w->store), g->id)) return;
    if (s->phase == RESET_DRAINING && locks_of(g)->table.count == 0) enter(g, RESET_KEYS);
    if (s->phase == RESET_KEYS || s->phase == RESET_RECORDS) scan_page(g);
    if (s->phase != RESET_SETTING) return;
    char digits[21];
    struct kv_slice args[] = {kv_str(CLOCK_STEP_SET),
                              kv_slice(digits, kv_format_i64((int64_t)peer_clock_now_ms(g->w), digits))};
    if (propose_step(g, args, 2) == KV_OK) enter(g, RESET_COMMITTING);
}

enum kv_err clock_reset_apply(struct group *g, const struct command *c, struct exec *x)
{
    uint64_t before_ms = g->clock_ms;
    enum kv_err err = clock_step_run(x, c, &g->clock_ms);
    if (g->clock_ms == before_ms) return err;
    g->stamp = (struct clock_stamp){0};
    state_of(g->w)->watch_ns = 0;
    JOURNAL(g->w->journal, raft, WARN, "clock-reset", "group=%u from_ms=%" PRIu64 " to_ms=%" PRIu64, g->id, before_ms,
            g->clock_ms);
    return err;
}

bool clock_reset_before_absorb(struct group *g, struct request *r, struct kv_buf *argument)
{
    (void)argument;
    struct descriptor right;
    if (r->body.arg_count < 2 || descriptor_decode(r->body.args[1], &right) != KV_OK) return true;
    uint64_t now_ms = peer_clock_now_ms(g->w);
    uint64_t left_ms = g->clock_ms > now_ms ? g->clock_ms : now_ms;
    uint64_t right_ms = right.frozen_ms > now_ms ? right.frozen_ms : now_ms;
    if ((left_ms > right_ms ? left_ms - right_ms : right_ms - left_ms) <= CLOCK_GROUPS_APART_MS) return true;
    request_fail(r, KV_CONDITION, "the clocks of the two partitions differ; next: kvctl clock reset");
    return false;
}

/* ---- the alarm ---- */

/* An entry of this term comes after all that earlier leaders have committed. */
static bool is_current(const struct group *g)
{
    return g->leader != 0 && !catch_up_is_behind(&g->catch_up) &&
           log_term(store_log(g->w->store), g->id, g->applied) == raft_term_now(g->raft);
}

static void watch(struct worker *w)
{
    struct clock_reset *s = state_of(w);
    uint64_t latest_ms = 0, now_ms = peer_clock_now_ms(w), id;
    uint32_t cursor = 0;
    bool are_current = true;
    for (void *v; kv_map_next(&w->groups, &cursor, &id, &v);) {
        const struct group *g = v;
        if (g->clock_ms > latest_ms) latest_ms = g->clock_ms;
        are_current = are_current && is_current(g);
    }
    w->clock.floor_ms = latest_ms;
    w->clock.is_floor_current = are_current && latest_ms != 0;
    bool is_ahead = w->clock.trust != CLOCK_UNKNOWN && latest_ms >= now_ms + ALARM_LEAD_MS;
    uint64_t lead_s = is_ahead ? (latest_ms - now_ms) / 1000 : 0;
    if (is_ahead && s->lead_s == 0)
        JOURNAL(w->journal, main, WARN, "partition-clock-ahead", "ahead_s=%" PRIu64 " action=\"%s\"", lead_s,
                "check the wall clocks, then kvctl clock reset");
    s->lead_s = lead_s < UINT32_MAX ? (uint32_t)lead_s : UINT32_MAX;
}

uint32_t clock_reset_lead_s(const struct worker *w)
{
    return state_of(w)->lead_s;
}

void clock_reset_tick(struct worker *w, uint64_t now_ns)
{
    struct clock_reset *s = state_of(w);
    if (now_ns >= s->watch_ns) {
        s->watch_ns = now_ns + KV_MS(w->clock.trust == CLOCK_UNKNOWN ? WATCH_UNKNOWN_MS : WATCH_MS);
        watch(w);
    }
    struct group *g = group_in_reset(w);
    if (g == NULL || s->phase == RESET_COMMITTING) return;
    if (now_ns < s->until_ns) step(g);
    else if (s->phase == RESET_DRAINING) fail(w, "a transaction keeps its locks; next: kvctl txn list");
    else fail(w, "the partition takes no writes; next: kvctl status");
}

/* ---- KVCLOCK ---- */

static void begin(struct group *g)
{
    struct clock_reset *s = state_of(g->w);
    s->group = g->id;
    s->range_epoch = g->descriptor.range_epoch;
    s->life = g->life;
    s->term = raft_term_now(g->raft);
    s->serial++;
    s->failure = NULL;
    enter(g, RESET_DRAINING);
}

static void answer(struct group *g, struct request *r, bool resets)
{
    struct clock_reset *s = state_of(g->w);
    bool is_idle = group_in_reset(g->w) == NULL;
    /* A reset would make a lone node accept its wall clock first. */
    uint64_t now_ms = !resets && nodes_are_one(g->w) ? worker_event_wall_ms(g->w) : peer_clock_now_ms(g->w);
    int64_t lead_ms = (int64_t)(group_time_ms(g) - now_ms);
    if (lead_ms <= CLOCK_SKEW_MS_MAX) lead_ms = 0;
    if (resets && lead_ms > 0 && is_idle && s->failure != NULL && s->group == g->id) {
        const char *why = s->failure;
        s->failure = NULL;
        request_fail(r, KV_CONDITION, why);
        return;
    }
    if (resets && lead_ms > 0 && is_idle) begin(g);
    struct kv_buf value = {0};
    resp_put_integer(&value, lead_ms);
    if (value.failed) request_fail(r, KV_BUSY, "out of memory");
    else request_finish(r, &(struct kv_reply){.value = kv_buf_slice(&value), .node = g->w->node_id});
    kv_buf_free(&value);
}

/* A lone node has only the administrator to tell it that a jump of its wall clock was a correction. */
static void accept_wall_clock(struct worker *w)
{
    if (nodes_are_one(w) && peer_clock_now_ms(w) != worker_event_wall_ms(w))
        clock_accept(&w->clock, worker_event_now_ns(w), worker_event_wall_ms(w));
}

enum route_choice clock_reset_route(struct request *r, const struct kv_key_rule *rule, struct partition **out)
{
    (void)rule;
    struct worker *w = r->w;
    uint64_t id;
    bool resets = r->body.arg_count > 1;
    if (!kv_parse_u64(r->body.args[0], &id) || id > UINT32_MAX || r->body.level != KV_LEVEL_LINEARIZABLE ||
        (resets && !kv_slice_eq(r->body.args[1], kv_str("RESET")))) {
        request_fail(r, KV_BAD_ARGUMENT, "KVCLOCK partition [RESET], at level linearizable");
        return ROUTE_TAKEN;
    }
    *out = map_get(w, (uint32_t)id);
    if (*out == NULL || map_descriptor(*out) == NULL) {
        request_fail(r, KV_NOT_FOUND, "no such partition; next: kvctl status");
        return ROUTE_TAKEN;
    }
    struct group *g = group_of(*out);
    r->partition = (uint32_t)id;
    if (resets) accept_wall_clock(w);
    if (g == NULL || !group_leads(g)) return ROUTE_TO;
    if (!group_has_caught_up(g) || peer_clock_is_awaited(w)) request_park(r, KV_MS(10));
    else if (w->clock.trust != CLOCK_CONFIRMED && !nodes_are_one(w))
        request_fail(r, KV_CONDITION, "no majority of the nodes agrees on the time; next: set their clocks");
    else answer(g, r, resets);
    return ROUTE_TAKEN;
}

void clock_reset_refuse_step(struct request *r)
{
    request_fail(r, KV_BAD_ARGUMENT, "no such operation");
}
