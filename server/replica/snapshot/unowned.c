#include "server/replica/snapshot/unowned.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "server/core/limits.h"
#include "server/replica/group/group.h"
#include "server/replica/group/rest.h"
#include "server/replica/snapshot/orphans.h"
#include "server/replica/snapshot/state.h"
#include "server/replica/snapshot/stray_search.h"

enum { PAGE_ROWS = 4096, PAGE_BYTES = 1 << 20, PROOF_WAIT_S = 60 };
enum { SOON = 16 }; /* the first pass, and one that checks on orphans, begin after this fraction of the interval */

struct unowned {
    struct worker *w;
    enum { PASS_RESTS, PASS_WALKS, PASS_COUNTS, PASS_STRAYS, PASS_SEARCHES, PASS_PROVES } phase;
    bool is_waiting; /* for the store */
    uint64_t due_ns;

    /* Of the pass under way, or else the last one: */
    uint64_t left;  /* rows that it cannot remove */
    uint64_t stray_keys; /* also those that are set aside */
    bool has_found, has_checkpoint;
    struct store_wait checkpoint;
    struct row_key from, to; /* the interval that it is at: one owner's, or nobody's */

    /* PASS_COUNTS */
    struct store_scan scan;
    struct row_key page_from;
    uint64_t rows;

    /* PASS_STRAYS */
    struct stray_search strays;

    /* PASS_SEARCHES */
    uint32_t group; /* also of PASS_STRAYS */
    struct store_pin_read read;
    struct orphan_search search;

    /* PASS_PROVES: that the orphans which the search has found in a crowded anchor have no owner now. An owner has
     * either been there all along, so that `proof` meets it, or an entry of this leadership has written it. */
    struct owner_search proof;
    uint64_t life, term, range_epoch; /* of the replica */
    uint64_t proof_until_ns;          /* when it stops waiting for a moment at which every entry is applied */
    bool is_looking, has_owner;
};

static void interval_end(struct unowned *u)
{
    uint64_t interval_ns = u->w->config->storage_scrub;
    u->from = u->to;
    u->phase = u->to.size > 0 ? PASS_WALKS : PASS_RESTS;
    if (u->phase == PASS_WALKS) return;
    store_scrubbed(u->w->store, u->left);
    u->w->snapshots->stray_keys = u->stray_keys;
    u->due_ns = env_now_ns(u->w->env) + (u->has_found ? interval_ns / SOON : interval_ns);
}

/* ---- outside every range ---- */

static void counted(struct store_scan *scan, enum kv_err err)
{
    struct unowned *u = container_of(scan, struct unowned, scan);
    struct element_key next;
    u->is_waiting = false;
    if (err != KV_OK) { /* the next pass tries again */
        interval_end(u);
        return;
    }
    u->rows += scan->row_count;
    if (scan->more && scan->row_count > 0) {
        element_key_set(&next, scan->rows[scan->row_count - 1].key);
        element_key_advance(&next);
        row_key_set(&u->page_from, element_key_slice(&next));
    } else {
        scan->class = (enum store_class)(scan->class + 1);
        u->page_from = u->from;
    }
    store_scan_free(scan);
}

static void count_step(struct unowned *u)
{
    struct worker *w = u->w;
    struct kv_range range = {row_key_slice(&u->from), row_key_slice(&u->to)};
    struct kv_slice until;
    if (store_owner(w->store, range.from, &until) != STORE_NO_OWNER || !kv_slice_eq(until, range.to)) {
        u->phase = PASS_WALKS; /* a replica has come or gone */
    } else if ((int)u->scan.class < STORE_REPLICATED_CLASSES) {
        u->scan.range = (struct kv_range){row_key_slice(&u->page_from), range.to};
        u->is_waiting = true;
        store_scan(w->store, &u->scan);
    } else {
        if (u->rows > 0) {
            JOURNAL(w->journal, store, WARN, "unowned-rows", "rows=%" PRIu64 " action=removed", u->rows);
            store_wipe_unowned(w->store, range);
            store_checkpoint(w->store, NULL);
            worker_turn(w);
        }
        interval_end(u);
    }
}

/* ---- in a partition ---- */

static struct group *led_group(const struct worker *w, uint32_t id)
{
    struct group *g = worker_group(w, id);
    return g != NULL && group_is_running(g) && group_leads(g) && group_has_caught_up(g) ? g : NULL;
}

static bool may_sweep(const struct group *g)
{
    return !group_holds_back(g, KV_OP_SWEEP);
}

static bool removal_propose(struct group *g, const struct orphan_search *s, bool is_proven)
{
    uint8_t applied[sizeof g->applied];
    le64_put(applied, g->applied);
    struct kv_slice args[] = {element_key_slice(&s->prefix), kv_slice(applied, sizeof applied)};
    struct command c = {.op = KV_OP_SWEEP, .args = args, .arg_count = is_proven ? 2 : 1};
    uint64_t index;
    if (!may_sweep(g)) return false;
    rest_wake(g);
    return group_propose_own(g, &c, &index) == KV_OK;
}

static void orphans_report(struct unowned *u, bool is_proposed)
{
    JOURNAL(u->w->journal, store, WARN, "orphaned-elements", "group=%u rows=%" PRIu64 " action=%s", u->group,
            u->search.rows, is_proposed ? "removing" : "kept");
    u->has_found = true;
    if (!is_proposed) u->left += u->search.rows;
}

static void proof_begin(struct unowned *u, const struct group *g)
{
    u->phase = PASS_PROVES;
    u->proof = (struct owner_search){.prefix = u->search.prefix};
    u->life = g->life;
    u->term = g->lead_term;
    u->range_epoch = g->descriptor.range_epoch;
    u->is_looking = true;
    u->has_owner = false;
}

void unowned_observe(const struct applying *a)
{
    struct unowned *u = a->g->w->snapshots->unowned;
    if (u != NULL && u->phase == PASS_PROVES && u->group == a->g->id && !MUTANT(sweep_unwatched))
        u->has_owner |= orphans_gain_owner(a, element_key_slice(&u->proof.prefix));
}

static void proof_step(struct unowned *u, uint64_t now_ns)
{
    struct group *g = led_group(u->w, u->group);
    struct raft_status raft;
    if (g == NULL || g->life != u->life || g->lead_term != u->term || g->descriptor.range_epoch != u->range_epoch) {
        orphans_report(u, false);
        interval_end(u);
        return;
    }
    uint32_t rows_max = server_limits.sweep_rows < PAGE_ROWS ? server_limits.sweep_rows : PAGE_ROWS;
    enum kv_err err = u->has_owner ? KV_OK : orphans_find_owner(g, &u->proof, rows_max);
    if (u->is_looking) u->proof_until_ns = now_ns + KV_SECONDS(PROOF_WAIT_S);
    u->is_looking = err == KV_TOO_BIG;
    raft_status(g->raft, now_ns, &raft);
    bool is_proven = err == KV_NOT_FOUND && raft.last == g->applied;
    if (u->is_looking || (err == KV_NOT_FOUND && !is_proven && now_ns < u->proof_until_ns)) return;
    if (err != KV_OK) orphans_report(u, is_proven && removal_propose(g, &u->search, true));
    u->phase = PASS_SEARCHES;
}

static enum kv_err search_run(struct store_pin_read *r, const struct checkpoint_ops *ops, struct checkpoint_view *view)
{
    return orphans_search(&container_of(r, struct unowned, read)->search, ops, view);
}

static void searched(struct store_pin_read *r, enum kv_err err)
{
    struct unowned *u = container_of(r, struct unowned, read);
    struct worker *w = u->w;
    struct group *g = w->stopping || w->poisoned ? NULL : led_group(w, u->group);
    u->is_waiting = false;
    if (err == KV_OK && g != NULL && u->search.rows > 0) {
        worker_clock_forget(w);
        if (u->search.is_crowded && may_sweep(g)) proof_begin(u, g);
        else orphans_report(u, removal_propose(g, &u->search, false));
    }
    if (err != KV_OK || g == NULL || u->search.next.size == 0) interval_end(u);
}

static void checkpointed(struct store_wait *wait, enum kv_err err)
{
    (void)err; /* an older checkpoint only makes for worse suspicions */
    container_of(wait, struct unowned, checkpoint)->is_waiting = false;
}

static void search_step(struct unowned *u)
{
    struct store *store = u->w->store;
    u->is_waiting = true;
    if (u->has_checkpoint || store_is_full(store)) {
        if (store_checkpoint_read(store, &u->read) != KV_OK) u->is_waiting = false;
        return;
    }
    u->has_checkpoint = true;
    store_checkpoint(store, &u->checkpoint);
    worker_turn(u->w);
}

static void search_begin(struct unowned *u, const struct group *g)
{
    if (g == NULL || g->id == KV_PARTITION_SYSTEM || !store_may_have(u->w->store, STORE_ELEMENTS)) {
        interval_end(u);
        return;
    }
    u->phase = PASS_SEARCHES;
    u->group = g->id;
    u->search = (struct orphan_search){
        .kind = g->rule.kind, .from = g->descriptor.from, .to = g->descriptor.to, .next = u->from};
}

static void strays_step(struct unowned *u)
{
    struct group *g = led_group(u->w, u->group);
    if (g != NULL && stray_search_step(&u->strays, g)) return;
    if (u->strays.strays > 0)
        JOURNAL(u->w->journal, store, WARN, "stray-keys", "group=%u keys=%" PRIu64, u->group, u->strays.strays);
    u->stray_keys += u->strays.strays + u->strays.set_aside;
    u->has_found |= u->stray_keys > 0;
    search_begin(u, g);
}

/* ---- the walk ---- */

static void walk_step(struct unowned *u)
{
    struct store *store = u->w->store;
    struct kv_slice until;
    uint32_t owner = store_owner(store, row_key_slice(&u->from), &until);
    const struct group *g = led_group(u->w, owner);
    row_key_set(&u->to, until);
    if (owner == STORE_NO_OWNER) {
        u->phase = PASS_COUNTS;
        u->scan = (struct store_scan){.done = counted, .rows_max = PAGE_ROWS, .bytes_max = PAGE_BYTES};
        u->page_from = u->from;
        u->rows = 0;
    } else if (g != NULL && stray_search_applies(g)) {
        u->phase = PASS_STRAYS;
        u->group = g->id;
        u->strays = (struct stray_search){0};
    } else {
        search_begin(u, g);
    }
}

static void pass_begin_if_due(struct unowned *u, uint64_t now_ns)
{
    if (now_ns < u->due_ns) return;
    u->phase = PASS_WALKS;
    u->from.size = 0;
    u->left = u->stray_keys = 0;
    u->has_found = u->has_checkpoint = false;
}

void unowned_tick(struct worker *w, uint64_t now_ns)
{
    struct unowned *u = w->snapshots->unowned;
    if (w->config->storage_scrub == 0 || w->stopping || w->poisoned) return;
    if (u == NULL) {
        u = w->snapshots->unowned = malloc(sizeof *u);
        if (u == NULL) return;
        *u = (struct unowned){.w = w,
                              .due_ns = now_ns + w->config->storage_scrub / SOON,
                              .checkpoint.done = checkpointed,
                              .read = {.run = search_run, .done = searched}};
    }
    if (u->is_waiting || w->backup != NULL) return; /* a checkpoint would delay the backup's cut */
    switch (u->phase) {
    case PASS_RESTS: pass_begin_if_due(u, now_ns); break;
    case PASS_WALKS: walk_step(u); break;
    case PASS_COUNTS: count_step(u); break;
    case PASS_STRAYS: strays_step(u); break;
    case PASS_SEARCHES: search_step(u); break;
    case PASS_PROVES: proof_step(u, now_ns); break;
    }
}

void unowned_drop(struct worker *w)
{
    if (w->snapshots != NULL) free(w->snapshots->unowned);
}
