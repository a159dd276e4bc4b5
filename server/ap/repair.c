#include <stdlib.h>

#include "client/base/endian.h"
#include "server/ap/ap.h"

/* A pass sends this node's rows of one shard to some of its members, a page at a time:
 *
 *   AP_COMPARE   the page's range and the sum of its row hashes; the member answers "equal", or with its own hashes
 *   AP_PUT_ALL   the rows whose hashes it did not list
 *
 * A quick pass first sends AP_SUMMARY, the kept hashes of the next RANGES_MAX ranges, and reads pages only in those
 * that differ on some member. A full pass reads every row, and so finds corrupt ones and tombstones.
 *
 * The same pass is anti-entropy between owners, the copy to a learner, and hinted handoff: a node that is no member
 * deletes a page once all members have it. In a full pass the first member also buries what has expired, and purges the
 * tombstones that an earlier pass confirmed. */
enum { PAGE_ROWS = 1024, PAGE_BYTES = 256 << 10, PAGE_TIMEOUT_MS = 5000, PAGE_REPEATS_MAX = 3, REST_MS = 100 };
enum { RANGES_MAX = 512, SUMMARY_WAIT_S = 10 };

struct ranges { /* of the last AP_SUMMARY */
    struct kv_buf pairs;
    struct kv_slice rest; /* of `pairs`: those that the pass has not come to */
    uint32_t count, next;
    uint32_t bits; /* the most that any member has */
    bool differs[RANGES_MAX];
};

struct ap_pass {
    struct ap_shard *shard;
    uint32_t members;            /* that have acknowledged every page so far */
    uint32_t comparing, putting; /* whose answers this page waits for */
    uint32_t compared;           /* members that have told which rows of this page they lack */
    uint32_t full;               /* members that had no room for a row, and stay only to be told what they can free */
    bool is_lacked[PAGE_ROWS];   /* by some member, for each row of this page */
    uint64_t flushed_ms;         /* of the shard, when this page was read */
    uint64_t wishes[DESCRIPTOR_REPLICAS_MAX];
    uint64_t id, page_ns, stamp;
    bool is_periodic;
    bool has_all;            /* this node had every row when it began */
    bool is_routine;         /* nobody waits for it: one page a tick */
    bool is_open;            /* a page is under way */
    bool purges, is_partial; /* is_partial: a row was too large for a member */
    bool is_quick, is_summary; /* is_summary: the open page is an AP_SUMMARY */
    uint8_t ticket;
    uint8_t repeats; /* of the current page */
    enum kv_err refusal;
    uint32_t refused_by;
    struct kv_key from, to; /* what is left of the rows to be read next */
    struct ranges ranges;
    struct ap_page page;
};

static struct ap_message page_message(const struct ap_pass *p, enum ap_kind kind)
{
    return (struct ap_message){.kind = kind,
                               .id = p->id,
                               .epoch = p->shard->epoch,
                               .key = kv_key_slice(&p->from),
                               .to = kv_key_slice(&p->page.next)};
}

static bool reaches_all(const struct ap_pass *p)
{
    return p->members == ap_shard_others(p->shard) && !p->is_partial;
}

static void drop_members(struct ap_pass *p, uint32_t members)
{
    p->shard->due |= members & p->members;
    p->members &= ~members;
    p->comparing &= ~members;
    p->putting &= ~members;
}

static void pass_free(struct ap *ap, struct ap_pass *p)
{
    for (int i = 0; i < AP_PASSES_MAX; i++)
        if (ap->passes[i] == p) ap->passes[i] = NULL;
    if (p->is_open) ap_gossip_leave(ap, p->ticket);
    uint64_t now_ns = env_now_ns(ap->w->env);
    p->shard->pass = NULL;
    p->shard->rest_ns = now_ns + KV_MS(REST_MS);
    kv_buf_free(&p->page.pairs);
    kv_buf_free(&p->ranges.pairs);
    free(p);
}

void ap_repair_cancel(struct ap *ap, struct ap_shard *s)
{
    s->confirmed_stamp = 0;
    if (s->pass == NULL) return;
    drop_members(s->pass, UINT32_MAX);
    pass_free(ap, s->pass);
}

static void pass_finish(struct ap *ap, struct ap_pass *p)
{
    struct ap_shard *s = p->shard;
    drop_members(p, p->full);
    for (uint32_t i = 0; i < s->member_count; i++)
        if ((p->members >> i & 1) != 0) ap_sync_served(ap, s, i, p->wishes[i], p->has_all);
    int refuser = ap_shard_member(s, s->refused_by);
    if (p->refusal != KV_OK || (refuser >= 0 && (p->members >> refuser & 1) != 0)) {
        s->refusal = p->refusal;
        s->refused_by = p->refused_by;
    }
    if (!p->is_quick && reaches_all(p) && p->stamp > s->full_due_stamp) s->full_due_stamp = 0;
    if (s->self < 0 && reaches_all(p))
        JOURNAL(ap->w->journal, store, DEBUG, "ap-handoff", "group=%u", s->descriptor.id);
    if (s->self >= 0 && reaches_all(p)) {
        ap->stats.last_repair_ms = ap_now_ms(ap);
        if (p->purges || s->confirmed_stamp == 0) {
            s->confirmed_stamp = p->stamp;
            s->confirmed_round = ap->gossip.round;
            s->confirmed_ms = ap->gossip.passed_ms;
            if (s->self == 0) s->confirmed_horizon = ap_horizon_raise(ap);
        }
    }
    if (s->self >= 0 && ap_sync_reachable(ap, s, s->due) == 0) s->wished_ns = 0; /* it may be ready now */
    pass_free(ap, p);
}

/* ---- the purge ---- */

/* True: the row is deleted. That wins over no other version of it, so its deadline need not be settled. An expired
 * counter or set must be buried first: on a replica that has not purged it yet, a new deadline would revive it. */
static bool purge_row(struct ap *ap, struct ap_shard *s, struct kv_slice key, struct kv_slice bytes)
{
    struct ap_row row;
    struct ap_stored stored;
    kv_arena_reset(&ap->scratch);
    if (ap_row_decode(bytes, &ap->scratch, &row) != KV_OK) return false;
    if (ap_row_is_live(&row, s->confirmed_ms) || ap_row_has_expired(&row, ap_now_ms(ap))) return false;
    if (ap_table_get(&ap->table, key, &stored) != KV_OK) return false;
    /* A stamp beyond this process's is from an earlier one, whose clock was ahead. */
    if (stored.stamp > s->confirmed_stamp && stored.stamp <= ap->stamp && !MUTANT(ap_purge_unconfirmed)) return false;
    return ap_horizon_admits_purge(ap, s->confirmed_horizon) &&
           ap_replica_delete(ap, s, key, ap_row_hash(key, bytes), true);
}

/* Nobody answers. What a member misses of it, a later pass mends. */
static void tell_members(struct ap *ap, const struct ap_pass *p, enum ap_kind kind, const struct kv_buf *pairs)
{
    struct ap_message m = page_message(p, kind);
    m.id = 0;
    m.number = p->shard->confirmed_horizon;
    m.body = kv_buf_slice(pairs);
    for (uint32_t i = 0; m.body.size > 0 && !pairs->failed && i < p->shard->member_count; i++)
        if ((p->members >> i & 1) != 0) (void)ap_send(ap, p->shard->members[i].node, &m);
}

/* Takes the purged rows out of the page. */
static void purge_page(struct ap *ap, struct ap_pass *p)
{
    struct kv_buf kept = {0}, purged = {0};
    for (struct kv_slice pairs = kv_buf_slice(&p->page.pairs), key, row; ap_pair_next(&pairs, &key, &row);) {
        if (!purge_row(ap, p->shard, key, row)) {
            ap_pair_put(&kept, key, row);
            continue;
        }
        uint8_t hash[sizeof(uint64_t)];
        le64_put(hash, ap_row_hash(key, row));
        ap_pair_put(&purged, key, kv_slice(hash, sizeof hash));
        ap->stats.purged++;
    }
    tell_members(ap, p, AP_PURGE, &purged);
    if (purged.size > 0) JOURNAL(ap->w->journal, store, DEBUG, "ap-purge", "group=%u", p->shard->descriptor.id);
    kv_buf_free(&purged);
    kv_buf_free(&p->page.pairs);
    p->page.pairs = kept;
}

/* Turns what had expired by `ms` into a deletion, and appends the new row to `buried`. */
static void bury_row(struct ap *ap, struct ap_shard *s, struct kv_slice key, struct kv_slice bytes, uint64_t ms,
                     struct kv_buf *buried)
{
    struct ap_row row;
    struct kv_buf encoded = {0};
    kv_arena_reset(&ap->scratch);
    if (ap_row_decode(bytes, &ap->scratch, &row) != KV_OK) return;
    bool has_ended = ap_row_has_expired(&row, ms) && !ap_row_is_live(&row, ms);
    if (!(has_ended ? ap_row_clear(&row, &ap->scratch) : ap_row_trim(&row, ms))) return;
    ap_row_encode(&row, &encoded);
    if (!encoded.failed && ap_replica_merge(ap, s, key, kv_buf_slice(&encoded), 0) == KV_OK)
        ap_pair_put(buried, key, kv_buf_slice(&encoded));
    kv_buf_free(&encoded);
}

/* Every extension of a deadline up to `flushed_ms` had reached some owner before the page was read. So a row that all
 * of them hold lacks none. Unlike settling, this needs no room on any disk. */
static void bury_page(struct ap *ap, struct ap_pass *p)
{
    struct ap_shard *s = p->shard;
    struct kv_buf buried = {0};
    struct kv_slice pairs = kv_buf_slice(&p->page.pairs), key, row;
    uint64_t ms = ap_flushed_ms(ap, s) < p->flushed_ms ? ap_flushed_ms(ap, s) : p->flushed_ms;
    if (MUTANT(ap_purge_buries_unsettled)) ms = ap_now_ms(ap);
    for (uint32_t i = 0; ap_pair_next(&pairs, &key, &row); i++)
        if ((p->compared == ap_shard_others(s) && !p->is_lacked[i]) || MUTANT(ap_purge_buries_unsettled))
            bury_row(ap, s, key, row, ms, &buried);
    tell_members(ap, p, AP_PUT_ALL, &buried);
    kv_buf_free(&buried);
}

/* ---- summaries ---- */

static struct ap_message summary_make(struct ap *ap, struct ap_pass *p)
{
    const struct ap_summary *summary = &ap->table.summary;
    struct ranges *r = &p->ranges;
    struct kv_slice at = kv_key_slice(&p->from), end = kv_key_slice(&p->shard->descriptor.to);
    if (r->bits < summary->bits) r->bits = summary->bits;
    kv_buf_clear(&r->pairs);
    for (r->count = r->next = 0; r->count < RANGES_MAX && !kv_slice_eq(at, end); r->count++) {
        struct kv_range range = {at, ap_summary_boundary(summary, (struct kv_range){at, end}, r->bits)};
        uint64_t hash;
        uint8_t bytes[sizeof hash];
        bool is_known = ap_summary_hash(summary, range, &hash);
        le64_put(bytes, hash);
        ap_pair_put(&r->pairs, range.to, kv_slice(bytes, is_known ? sizeof bytes : 0));
        r->differs[r->count] = !is_known;
        at = range.to;
    }
    r->rest = kv_buf_slice(&r->pairs);
    ap_key_set(&p->page.next, at);
    struct ap_message m = page_message(p, AP_SUMMARY);
    m.number = r->bits;
    m.body = r->rest;
    return m;
}

/* Like the answer to AP_COMPARE, it vouches for rows, and so waits until they are durable. */
void ap_repair_serve_summary(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    uint8_t equal[RANGES_MAX];
    uint32_t count = 0;
    struct kv_range range = {.from = m->key};
    for (struct kv_slice pairs = m->body, theirs; count < RANGES_MAX && ap_pair_next(&pairs, &range.to, &theirs);) {
        uint64_t hash;
        equal[count++] = theirs.size == sizeof hash && ap_summary_hash(&ap->table.summary, range, &hash) &&
                         hash == le64_get(theirs.data);
        range.from = range.to;
    }
    struct ap_message reply = {
        .kind = AP_REPLY, .id = m->id, .number = ap->table.summary.bits, .body = kv_slice(equal, count)};
    ap_send_synced(ap, node, &reply);
}

static void summary_absorb(struct ranges *r, const struct ap_message *m)
{
    if (m->number > r->bits && m->number < 64) { /* it lacks some of these boundaries: ask again with fewer */
        r->bits = (uint32_t)m->number;
        r->count = 0;
    }
    for (uint32_t i = 0; i < r->count; i++) r->differs[i] |= i >= m->body.size || m->body.data[i] != 1;
}

/* Skips the ranges that are equal, and makes [from, to) the run of those after them that differ. It may be empty. */
static void next_difference(struct ap_pass *p)
{
    struct ranges *r = &p->ranges;
    struct kv_slice end, hash;
    for (; r->next < r->count && !r->differs[r->next] && ap_pair_next(&r->rest, &end, &hash); r->next++)
        ap_key_set(&p->from, end);
    p->to = p->from;
    for (; r->next < r->count && r->differs[r->next] && ap_pair_next(&r->rest, &end, &hash); r->next++)
        ap_key_set(&p->to, end);
}

bool ap_repair_awaits_summary(const struct ap *ap, uint64_t now_ns)
{
    return !ap->table.summary.is_built && now_ns - ap->w->started_ns < KV_SECONDS(SUMMARY_WAIT_S);
}

/* ---- pages ---- */

static enum kv_err compare_make(struct ap *ap, struct ap_pass *p, struct ap_message *m)
{
    enum kv_err err = ap_page_read(ap, (struct kv_range){kv_key_slice(&p->from), kv_key_slice(&p->to)}, &p->page);
    if (err == KV_OK && p->purges) purge_page(ap, p);
    p->flushed_ms = ap_flushed_ms(ap, p->shard);
    p->compared = 0;
    memset(p->is_lacked, 0, sizeof p->is_lacked);
    *m = page_message(p, AP_COMPARE);
    for (struct kv_slice pairs = kv_buf_slice(&p->page.pairs), key, row; ap_pair_next(&pairs, &key, &row);) {
        m->number += ap_row_hash(key, row);
        ap->stats.compared++;
    }
    return err;
}

static void page_begin(struct ap *ap, struct ap_pass *p)
{
    struct ap_shard *s = p->shard;
    struct ap_message m;
    enum kv_err err = KV_OK;
    p->id = ++ap->id_next;
    p->is_summary = kv_slice_eq(kv_key_slice(&p->from), kv_key_slice(&p->to));
    if (p->is_summary) m = summary_make(ap, p);
    else err = compare_make(ap, p, &m);
    if (err != KV_OK || p->page.pairs.failed || p->ranges.pairs.failed) {
        ap_repair_cancel(ap, s);
        return;
    }
    p->is_open = true;
    p->ticket = ap_gossip_enter(ap);
    p->page_ns = env_now_ns(ap->w->env);
    p->comparing = p->is_summary || p->page.pairs.size > 0 ? p->members : 0;
    for (uint32_t i = 0; i < s->member_count; i++)
        if ((p->comparing >> i & 1) != 0 && !ap_send(ap, s->members[i].node, &m)) drop_members(p, 1u << i);
}

static void page_end(struct ap *ap, struct ap_pass *p)
{
    struct ap_shard *s = p->shard;
    bool hands_off = s->self < 0 && (reaches_all(p) || MUTANT(ap_hint_dropped));
    for (struct kv_slice pairs = kv_buf_slice(&p->page.pairs), key, row; hands_off && ap_pair_next(&pairs, &key, &row);)
        ap->stats.handed_off += ap_replica_delete(ap, s, key, ap_row_hash(key, row), false);
    if (s->self == 0 && !p->is_quick) bury_page(ap, p);
    ap_gossip_leave(ap, p->ticket);
    p->is_open = false;
    p->repeats = 0;
    if (!p->is_summary) p->from = p->page.next;
    if (p->is_quick && kv_slice_eq(kv_key_slice(&p->from), kv_key_slice(&p->to))) next_difference(p);
    bool is_alone = p->members == 0 && ap_shard_others(s) != 0;
    if (is_alone || kv_slice_eq(kv_key_slice(&p->from), kv_key_slice(&s->descriptor.to))) pass_finish(ap, p);
    else if (!p->is_routine) page_begin(ap, p);
}

static int hash_order(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

static void send_missing(struct ap *ap, struct ap_pass *p, uint32_t member, struct kv_slice hashes)
{
    struct kv_buf sorted = {0}, missing = {0};
    uint8_t hash[sizeof(uint64_t)];
    kv_buf_append_slice(&sorted, hashes);
    size_t count = sorted.size / sizeof hash;
    if (count > 0) qsort(sorted.data, count, sizeof hash, hash_order);
    struct kv_slice pairs = kv_buf_slice(&p->page.pairs), key, row;
    for (uint32_t i = 0; ap_pair_next(&pairs, &key, &row); i++) {
        le64_put(hash, ap_row_hash(key, row));
        if (count > 0 && bsearch(hash, sorted.data, count, sizeof hash, hash_order) != NULL) continue;
        ap_pair_put(&missing, key, row);
        p->is_lacked[i] = true;
    }
    struct ap_message m = page_message(p, AP_PUT_ALL);
    m.body = kv_buf_slice(&missing);
    if (m.body.size > 0) p->putting |= 1u << member;
    if (missing.failed || (m.body.size > 0 && !ap_send(ap, p->shard->members[member].node, &m)))
        drop_members(p, 1u << member);
    kv_buf_free(&sorted);
    kv_buf_free(&missing);
}

void ap_repair_reply(struct ap *ap, uint32_t node, const struct ap_message *m)
{
    struct ap_pass *p = NULL;
    for (int i = 0; i < AP_PASSES_MAX; i++)
        if (ap->passes[i] != NULL && ap->passes[i]->is_open && ap->passes[i]->id == m->id) p = ap->passes[i];
    int member = p == NULL ? -1 : ap_shard_member(p->shard, node);
    if (member < 0) return;
    uint32_t bit = 1u << member;
    bool has_compared = (p->comparing & bit) != 0;
    p->comparing &= ~bit;
    p->putting &= ~bit;
    if (m->status != KV_OK && m->status != KV_BUSY && m->status != KV_WRONG_SHARD) {
        p->refusal = m->status;
        p->refused_by = node;
    }
    if (m->status == KV_OK && has_compared) p->compared |= bit;
    if (m->status == KV_TOO_BIG) p->is_partial = true;
    else if (m->status == KV_NO_SPACE && p->is_periodic && p->shard->self == 0) p->full |= bit;
    else if (m->status != KV_OK) drop_members(p, bit);
    else if (has_compared && p->is_summary) summary_absorb(&p->ranges, m);
    else if (has_compared && !m->flag) send_missing(ap, p, (uint32_t)member, m->body);
    if ((p->comparing | p->putting) == 0) page_end(ap, p);
}

/* The next tick sends the page again under a new id, so no late answer is taken for another. A congested link reports
 * losses all the time; there a page is left to its timeout. */
void ap_repair_repeat(struct ap *ap, uint32_t node)
{
    for (int i = 0; i < AP_PASSES_MAX; i++) {
        struct ap_pass *p = ap->passes[i];
        int member = p == NULL || !p->is_open ? -1 : ap_shard_member(p->shard, node);
        if (member < 0 || ((p->comparing | p->putting) >> member & 1) == 0 || p->repeats == PAGE_REPEATS_MAX) continue;
        p->repeats++;
        p->comparing = p->putting = 0;
        p->is_open = false;
        ap_gossip_leave(ap, p->ticket);
    }
}

void ap_repair_tick(struct ap *ap, uint64_t now_ns)
{
    for (int i = 0; i < AP_PASSES_MAX; i++) {
        struct ap_pass *p = ap->passes[i];
        if (p == NULL) continue;
        drop_members(p, p->members & ~ap_sync_reachable(ap, p->shard, p->members));
        if (p->is_open && now_ns > p->page_ns + KV_MS(PAGE_TIMEOUT_MS)) drop_members(p, p->comparing | p->putting);
        if (ap_sync_reachable(ap, p->shard, p->shard->due) != 0) p->is_routine = false;
        if (!p->is_open) page_begin(ap, p);
        p = ap->passes[i];
        if (p != NULL && (p->comparing | p->putting) == 0) page_end(ap, p);
    }
}

/* ---- starting ---- */

bool ap_repair_serves(const struct ap_shard *s, uint32_t member, uint64_t wish)
{
    return s->pass != NULL && (s->pass->members >> member & 1) != 0 && s->pass->wishes[member] == wish;
}

/* A full pass was asked for, has not ended, and can reach all members. There may be none but this node. */
static bool owes_full_pass(const struct ap *ap, const struct ap_shard *s)
{
    if (s->full_due_stamp == 0 || s->self < 0 || s->refusal != KV_OK) return false;
    return ap_sync_reachable(ap, s, ap_shard_others(s)) == ap_shard_others(s);
}

bool ap_repair_is_awaited(const struct ap *ap, const struct ap_shard *s)
{
    return (s->pass != NULL && !s->pass->is_routine) || owes_full_pass(ap, s);
}

static bool may_purge(struct ap *ap, const struct ap_pass *p)
{
    struct ap_shard *s = p->shard;
    if (s->self != 0 || s->is_changing || ap->w->clock.trust == CLOCK_UNKNOWN) return false;
    if (MUTANT(ap_purge_unconfirmed)) return p->members == ap_sync_reachable(ap, s, ap_shard_others(s));
    enum ap_verdict verdict =
        s->confirmed_stamp == 0 ? AP_BARRIER_VOID : ap_gossip_saved(ap, s->descriptor.keyspace, s->confirmed_round);
    if (verdict == AP_BARRIER_VOID) s->confirmed_stamp = 0;
    return verdict == AP_BARRIER_PASSED && reaches_all(p);
}

/* Routine passes leave half of the slots to those that somebody waits for. */
static struct ap_pass **free_slot(struct ap *ap, bool is_routine)
{
    for (int i = 0; i < (is_routine ? AP_PASSES_MAX / 2 : AP_PASSES_MAX); i++)
        if (ap->passes[i] == NULL) return &ap->passes[i];
    return NULL;
}

void ap_repair_consider(struct ap *ap, struct ap_shard *s, uint64_t now_ns)
{
    uint64_t interval_ns = ap->w->config->ap_repair;
    if (s->periodic_ns == 0) s->periodic_ns = now_ns + interval_ns / 2 + worker_random(ap->w) % (interval_ns / 2);
    if (s->pass != NULL || now_ns < s->rest_ns || !s->is_counted) return;
    if (s->self < 0 && s->hints == 0) s->due = 0;
    bool is_periodic = (now_ns >= s->periodic_ns || owes_full_pass(ap, s)) && (s->self >= 0 || s->hints > 0);
    if (s->due == 0 && s->hints == 0 && !is_periodic) return;
    uint32_t others = ap_shard_others(s), reachable = ap_sync_reachable(ap, s, others);
    bool is_urgent = (s->due & reachable) != 0 || (s->hints > 0 && reachable == others);
    if ((!is_urgent && !is_periodic) || !ap_shard_is_whole(&ap->layout, s)) return;
    bool is_full = is_periodic || s->full_due_stamp != 0;
    bool is_quick = !is_full && s->self >= 0;
    if (is_quick && ap_repair_awaits_summary(ap, now_ns)) return;
    struct ap_pass **slot = free_slot(ap, !is_urgent), *p = slot == NULL ? NULL : calloc(1, sizeof *p);
    if (p == NULL) return;
    /* Two owners whose passes stayed in step would undo each purge. */
    if (is_periodic) s->periodic_ns = now_ns + interval_ns - worker_random(ap->w) % (interval_ns / 8);
    *p = (struct ap_pass){.shard = s,
                          .members = is_full || s->self < 0 ? reachable : s->due & reachable,
                          .stamp = ap_stamp(ap),
                          .is_periodic = is_periodic,
                          .has_all = ap_sync_has_rows(ap, s),
                          .is_routine = !is_urgent,
                          .is_quick = is_quick,
                          .from = s->descriptor.from,
                          .to = is_quick ? s->descriptor.from : s->descriptor.to,
                          .page = {.rows_max = PAGE_ROWS, .bytes_max = PAGE_BYTES}};
    for (uint32_t i = 0; i < s->member_count; i++) p->wishes[i] = s->members[i].wish;
    p->purges = may_purge(ap, p) && !is_quick;
    s->due &= ~p->members;
    s->pass = *slot = p;
    page_begin(ap, p);
}

void ap_repair_free(struct ap *ap)
{
    for (int i = 0; i < AP_PASSES_MAX; i++) {
        if (ap->passes[i] == NULL) continue;
        kv_buf_free(&ap->passes[i]->page.pairs);
        kv_buf_free(&ap->passes[i]->ranges.pairs);
        free(ap->passes[i]);
    }
}
