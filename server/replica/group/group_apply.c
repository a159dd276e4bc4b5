#include "server/replica/group/group_impl.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/prefetch.h"
#include "server/commands/entry.h"
#include "server/commands/full_disk.h"
#include "server/replica/group/apply.h"
#include "server/replica/group/quarantine.h"
#include "server/request/request.h"
#include "storage/store/store_fold.h"

enum { CACHE_LINE_BYTES = 64, HINTED_KEYS_MAX = 8 /* of one command */ };
/* No further group joins a look-ahead of this size. Decoding takes up to 8 times an entry's bytes from one arena, which
 * has room for these and for one group's GROUP_FETCH_BYTES or largest entry. */
enum { SHARED_BYTES_MAX = 1 << 20 };

/* Committed entries, on their way to the state. They are decoded ahead, so that the rows of some are on the way from
 * memory while others execute. Where many groups have little to apply each, those that are settled next are looked at
 * together with the one whose turn it is. */
struct foreseen {
    struct group *of;
    uint64_t life, first; /* its life, and index of the first */
    uint32_t from, count; /* where they lie below */
};
struct foresight {
    struct log_entry entries[APPLY_AHEAD_MAX];
    struct apply_ahead ahead[APPLY_AHEAD_MAX];
    uint32_t hints[(HINTED_KEYS_MAX + 1) * APPLY_AHEAD_MAX];
    uint32_t count, hint_count;
    size_t bytes; /* of the entries */
    struct foreseen runs[APPLY_AHEAD_MAX]; /* of groups, in the order they are settled in */
    uint32_t run_count, run_next;
    uint64_t dropped; /* log_dropped(), when they were taken from the log */
};

struct foresight *foresight_create(void)
{
    return calloc(1, sizeof(struct foresight));
}

/* ---- looking ahead ---- */

static void forget(struct worker *w)
{
    struct foresight *f = w->replicas->foresight;
    f->count = f->hint_count = f->run_count = f->run_next = 0;
    f->bytes = 0;
    kv_arena_reset(&w->replicas->arena);
}

/* Where its answer will go, and the request behind it, which is returned. */
static const struct request *prefetch_answer(const struct request *r)
{
    const struct request *next = request_next_or_last(r);
    request_prefetch(next);
    r->w->routing->prefetch_owner(r);
    return next;
}

static void hint_further_keys(struct group *g, const struct command *c)
{
    struct foresight *f = g->w->replicas->foresight;
    const struct kv_op_info *info = kv_op_info(c->op);
    if (info->key_first == info->key_last) return;
    struct kv_keys keys = kv_op_key_args(info, c->args, c->arg_count);
    struct kv_key key;
    for (uint32_t i = 1; i < keys.count && i < HINTED_KEYS_MAX; i++)
        if (kv_keys_at(&keys, i).size <= KV_SHORT_KEY_BYTES_MAX &&
            kv_key_encode(&g->rule, kv_keys_at(&keys, i), &key) == KV_OK)
            f->hints[f->hint_count++] = store_hint(g->w->store, STORE_DATA, kv_key_slice(&key), kv_slice(NULL, 0));
}

static void decode(struct group *g, const struct log_entry *e, struct apply_ahead *to, uint32_t count)
{
    struct worker *w = g->w;
    struct foresight *f = w->replicas->foresight;
    const struct request *waiting = g->waiting_head;
    for (uint32_t i = 0; i < count; i++) {
        struct apply_ahead *a = &to[i];
        if (waiting != NULL) waiting = prefetch_answer(waiting);
        a->err = command_decode(e[i].bytes, &w->replicas->arena, &a->command);
        a->has_key = a->err == KV_OK && entry_first_key(&g->rule, &a->command, &a->user_key, &a->key);
        if (!a->has_key) continue;
        f->hints[f->hint_count++] = store_hint(w->store, STORE_DATA, kv_key_slice(&a->key), kv_slice(NULL, 0));
        hint_further_keys(g, &a->command);
        if (a->command.sequence == 0) continue;
        command_sub(&a->command, a->sub);
        f->hints[f->hint_count++] = store_hint(w->store, STORE_DEDUP, kv_key_slice(&a->key), kv_slice(a->sub, sizeof a->sub));
    }
}

static void fetch_rows(const struct worker *w)
{
    const struct foresight *f = w->replicas->foresight;
    for (uint32_t i = 0; i < f->hint_count; i++) store_hint_row(w->store, f->hints[i]);
    for (uint32_t i = 0; i < f->hint_count; i++) store_hint_next(w->store, f->hints[i]);
    struct kv_slice keys[APPLY_AHEAD_MAX]; /* whose rows are read, perhaps from the checkpoint */
    uint32_t count = 0;
    for (const struct apply_ahead *a = f->ahead; a < f->ahead + f->count; a++)
        if (a->has_key && !exec_overwrites(a->command.op, a->command.args, a->command.arg_count))
            keys[count++] = kv_key_slice(&a->key);
    if (count > 1) store_hint_reads(w->store, keys, count);
}

static bool can_apply(const struct group *g)
{
    bool waits = g->fetching || g->stalled != NULL || g->is_spent || g->awaits_memory || g->is_quarantined;
    return g->applied < g->apply_to && !waits && !g->dead && !g->installing;
}

static void fetch_entry(const struct log_entry *e)
{
    for (size_t at = 0; at < 3 * CACHE_LINE_BYTES && at < e->bytes.size; at += CACHE_LINE_BYTES) kv_prefetch(e->bytes.data + at);
}

/* Its next entries, as many as there is room for. Errors as log_cached(). */
static enum kv_err foresee_group(struct group *g)
{
    struct foresight *f = g->w->replicas->foresight;
    uint32_t room = APPLY_AHEAD_MAX - f->count, count = 0;
    uint64_t left = g->apply_to - g->applied;
    /* Entries that were committed while rows were being fetched need a fetch of their own. */
    if (g->warmed_to > g->applied && g->warmed_to < g->apply_to) left = g->warmed_to - g->applied;
    enum kv_err err = log_cached(store_log(g->w->store), g->id, g->applied + 1, left < room ? (uint32_t)left : room,
                                 GROUP_FETCH_BYTES, f->entries + f->count, &count);
    if (err != KV_OK) return err;
    if (g->waiting_head != NULL) request_prefetch(g->waiting_head);
    f->runs[f->run_count++] = (struct foreseen){.of = g, .life = g->life, .first = g->applied + 1, .from = f->count, .count = count};
    for (uint32_t end = f->count + count; f->count < end; f->count++) {
        fetch_entry(&f->entries[f->count]);
        f->bytes += f->entries[f->count].bytes.size;
    }
    return KV_OK;
}

/* What foresee_group() reads of it. */
static void prefetch_group(const struct group *g)
{
    kv_prefetch(&g->id);
    kv_prefetch(&g->waiting_head);
    kv_prefetch(&g->applied);
}

static enum kv_err foresee(struct group *g)
{
    struct worker *w = g->w;
    struct foresight *f = w->replicas->foresight;
    forget(w);
    f->dropped = log_dropped(store_log(w->store));
    enum kv_err err = foresee_group(g);
    const struct group_line *l = &w->settling;
    for (uint32_t i = l->next; err == KV_OK && i < l->count && f->count < APPLY_AHEAD_MAX; i++) {
        if (f->bytes > SHARED_BYTES_MAX) break;
        struct group *next = l->at[i];
        if (i + 1 < l->count) prefetch_group(l->at[i + 1]);
        if (can_apply(next) && foresee_group(next) != KV_OK) break;
    }
    for (uint32_t i = 0; i < f->run_count; i++) {
        const struct foreseen *r = &f->runs[i];
        decode(r->of, f->entries + r->from, f->ahead + r->from, r->count);
    }
    fetch_rows(w);
    return err;
}

/* What was foreseen of it; NULL: nothing, or not any more. */
static const struct foreseen *foreseen(const struct group *g)
{
    struct foresight *f = g->w->replicas->foresight;
    if (f->run_next == f->run_count || f->dropped != log_dropped(store_log(g->w->store))) return NULL;
    const struct foreseen *r = &f->runs[f->run_next];
    if (r->life != g->life || r->first != g->applied + 1) return NULL;
    f->run_next++;
    return r;
}

/* ---- applying ---- */

/* A Redis client cannot retry safely by itself, so group_propose_write() has kept the arguments of its write. */
static bool may_resend(const struct request *r)
{
    return r->patient_ns != 0 && r->body.hops == 0 && (r->memory != NULL || r->body.arg_count == 0);
}

/* Applies the next entry and answers whoever waits for its index. Terms never fall along a log, so what was proposed
 * further on in an older term can no longer be committed either. */
static bool apply_one(struct group *g, const struct log_entry *e, const struct apply_ahead *a)
{
    struct request *waiting = NULL;
    uint64_t index = g->applied + 1;
    while (g->waiting_head != NULL && (g->waiting_head->index <= index || g->waiting_head->term < e->term)) {
        struct request *r = g->waiting_head;
        g->waiting_head = r->queue_next;
        if (g->waiting_head == NULL) g->waiting_tail = NULL;
        r->queue_next = NULL;
        assert(r->index >= index); /* what a snapshot went past was answered then: group_restored() */
        if (r->term == e->term) {
            waiting = r;
        } else { /* another leader's entry stands at or before its index: it never took effect */
            request_attempt_refused(r);
            if (may_resend(r)) request_park(r, 1);
            else request_fail(r, KV_NOT_LEADER, "another leader took over before it was committed");
        }
    }
    if (!apply_entry(g, index, e, a, waiting)) return false;
    if (g->scrubs) g->w->hooks->applied(g);
    return true;
}

/* A leader slows its writers down before a transaction is full, but nothing slows them for a follower's checkpoint. */
bool apply_must_wait(const struct group *g)
{
    return store_apply_must_wait(g->w->store) || (!group_leads(g) && store_fills_transaction(g->w->store, g->id));
}

/* A small entry can write large rows, so the size of the log says nothing about the memory that apply needs. The
 * catalog and the entries that keep a partition going write little, and never wait. */
static bool rows_fit(struct group *g, const struct apply_ahead *a)
{
    const struct command *c = &a->command;
    bool must_wait = apply_must_wait(g);
    if ((!must_wait && !store_is_exhausted(g->w->store)) || MUTANT(apply_ignores_budget)) return true;
    if (g->id == KV_PARTITION_SYSTEM || a->err != KV_OK || kv_op_is_maintenance(c->op)) return true;
    if (!must_wait && !command_adds_data(c->op, c->args, c->arg_count)) return true;
    g->awaits_memory = true;
    return false;
}

/* The keys were encoded ahead by a list of labels that an entry before them may have replaced. */
static void encode_keys_again(struct group *g, struct apply_ahead *ahead, uint32_t count)
{
    for (struct apply_ahead *a = ahead; a < ahead + count; a++) {
        a->has_key = a->err == KV_OK && entry_first_key(&g->rule, &a->command, &a->user_key, &a->key);
        command_sub(&a->command, a->sub);
    }
}

/* The log has room for its births, the right side of a merge is far enough, there is memory for its rows, and the group
 * has not done its work for this tick. */
static bool is_ready(struct group *g, const struct apply_ahead *a)
{
    if (g->is_spent || !rows_fit(g, a)) return false;
    if (a->err != KV_OK) return true;
    const struct group_op *own = &g->w->group_ops[a->command.op];
    return own->must_wait == NULL || !own->must_wait(g, &a->command);
}

/* False: one has to wait, or the group is dead, or the node poisoned. A run of cached entries also ends early, but with
 * true, once the log has given memory back: a birth appends to it, and the entries that follow may have lain there. */
static bool apply_run(struct group *g, const struct log_entry *e, struct apply_ahead *ahead, uint32_t count,
                      bool is_cached)
{
    const struct log *log = store_log(g->w->store);
    uint64_t dropped = log_dropped(log);
    struct quarantine_batch batch;
    uint32_t i = 0;
    if (g->w->poisoned || g->is_quarantined) return false;
    quarantine_batch_begin(&batch, g, count);
    for (; i < count && !g->w->poisoned; i++) {
        enum quarantine_verdict verdict = quarantine_batch_next(&batch, &ahead[i]);
        ahead[i].is_voided = verdict == QUARANTINE_VOID;
        if (verdict == QUARANTINE_WAIT || !is_ready(g, &ahead[i]) || !apply_one(g, &e[i], &ahead[i])) break;
        if (is_cached && log_dropped(log) != dropped && i + 1 < count) {
            JOURNAL(g->w->journal, raft, DEBUG, "entries-reread", "group=%u count=%u", g->id, count - i - 1);
            if (!MUTANT(apply_reads_freed_entries)) count = i + 1;
        }
        if (kv_op_has(ahead[i].command.op, KV_CMD_DESCRIBES)) encode_keys_again(g, ahead + i + 1, count - i - 1);
    }
    quarantine_batch_end(&batch);
    raft_applied(g->raft, g->applied);
    return i == count;
}

static bool awaits_cold_rows(struct group *g, const struct log_entry *e, uint32_t count)
{
    return quarantine_allows_rehearsal(g, count) && cold_apply_waits(g, e, count);
}

void apply_fetched(struct group *g, const struct log_entry *e, uint32_t count)
{
    struct foresight *f = g->w->replicas->foresight;
    if (store_is_cold(g->w->store) && awaits_cold_rows(g, e, count)) return;
    while (request_route_next(g->w)) continue;
    for (uint32_t done = 0, n; done < count; done += n) {
        n = count - done < APPLY_AHEAD_MAX ? count - done : APPLY_AHEAD_MAX;
        forget(g->w);
        decode(g, e + done, f->ahead, n);
        fetch_rows(g->w);
        if (!apply_run(g, e + done, f->ahead, n, false)) return;
    }
}

static bool waits_for_rows(struct group *g)
{
    enum { ENTRIES_MAX = 256 };
    struct log_entry entries[ENTRIES_MAX];
    uint64_t left = g->apply_to - g->applied;
    uint32_t count = left < ENTRIES_MAX ? (uint32_t)left : ENTRIES_MAX;
    const struct log *log = store_log(g->w->store);
    return log_cached(log, g->id, g->applied + 1, count, GROUP_FETCH_BYTES, entries, &count) == KV_OK &&
           awaits_cold_rows(g, entries, count);
}

void apply_pump(struct group *g)
{
    struct foresight *f = g->w->replicas->foresight;
    while (can_apply(g)) {
        const struct foreseen *r = foreseen(g);
        if (store_is_cold(g->w->store) && waits_for_rows(g)) break;
        enum kv_err err = r == NULL ? foresee(g) : KV_OK;
        if (err == KV_BUSY) {
            g->fetching = fetch_start(g, g->applied + 1, NULL);
            break;
        }
        if (g->w->poisoned) return;
        if (r == NULL) r = foreseen(g);
        assert(err == KV_OK && r != NULL); /* a committed entry is in the log */
        if (!apply_run(g, f->entries + r->from, f->ahead + r->from, r->count, true)) return;
    }
}
