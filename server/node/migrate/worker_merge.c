#include "server/node/migrate/worker_merge.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "server/node/migrate/worker_record.h"
#include "server/replica/quarantine/suspects.h"
#include "server/replica/quarantine/voids.h"

/* (1) The plan is durable before store 0 changes, and a merge that resumes follows the same plan.
 * (2) The other stores are only read, and stay until store 0 is complete. So any step can be done again.
 * (3) Store 0 gives up all keys that it is to lose before it takes any.
 * (4) A replica's mark is written after its rows and its log, and shows that its step is done. */

struct merge {
    const struct worker_merge_options *o;
    struct worker_record record;
    struct store_offline stores[WORKERS_MERGED_MAX];
    struct voids voids, other_voids;
    struct suspects suspects, other_suspects;
    char *why;
    size_t why_size;
};

#define REPLACE_NEXT                                                                                                   \
    "or, while the other nodes hold all of this one's partitions, move %s away and run kvctl node replace"

/* ---- reading ---- */

static enum kv_err store_load(struct merge *m, uint32_t k)
{
    const struct worker_merge_options *o = m->o;
    struct offline_options options = o->top;
    struct store_identity identity;
    char folder[24] = "", what[256] = "";
    if (k > 0) snprintf(folder, sizeof folder, "/worker-%u", k);
    enum kv_err err = k > 0 ? o->open_disk(o->top.context, k, &options.disk) : KV_OK;
    if (err == KV_OK) err = identity_read(options.disk, options.node, &identity, what, sizeof what);
    if (err == KV_NOT_FOUND || (err == KV_OK && identity.id != m->record.store_ids[k])) {
        snprintf(m->why, m->why_size,
                 "%s%s is not the store that belongs there: it was lost or replaced; next: put it back, " REPLACE_NEXT,
                 o->directory, folder, o->directory);
        return KV_CONFLICT;
    }
    if (err == KV_OK && k > 0) err = o->open_state(o->top.context, k, &options.checkpoint, m->why, m->why_size);
    if (err == KV_OK) err = offline_open(&m->stores[k], &options);
    const char *detail = what[0] != '\0' ? what : m->stores[k].damage;
    if (err != KV_OK && m->why[0] == '\0')
        snprintf(m->why, m->why_size, "cannot open the store in %s%s: %s; next: mend that, " REPLACE_NEXT, o->directory,
                 folder, detail[0] != '\0' ? detail : disk_error_text(err), o->directory);
    return err;
}

/* A promise binds whichever replica of the partition the node has. */
static enum kv_err voids_load(struct merge *m, uint32_t k)
{
    enum kv_err err = voids_read(&m->other_voids, m->stores[k].o.disk);
    for (uint32_t i = 0; err == KV_OK && i < m->other_voids.count; i++)
        if (!voids_raise(&m->voids, m->other_voids.at[i])) err = KV_TOO_BIG;
    if (err != KV_OK)
        snprintf(m->why, m->why_size,
                 "cannot take over the file `voided` of worker %u in %s: %s; next: see docs/guide/quarantine.md", k,
                 m->o->directory, disk_error_text(err));
    return err;
}

/* Rows that go between others leave their pages half full. */
static enum kv_err space_check(struct merge *m)
{
    const struct offline_options *top = &m->o->top;
    uint64_t free_bytes, needed_bytes = 4 * (top->segment_bytes != 0 ? top->segment_bytes : LOG_SEGMENT_BYTES_MIN);
    for (uint32_t k = 1; k < m->record.store_count; k++) needed_bytes += offline_bytes(&m->stores[k]) / 2 * 3;
    enum kv_err err = top->disk->ops->space(top->disk, &free_bytes);
    if (err != KV_OK || free_bytes >= needed_bytes) return err;
    snprintf(m->why, m->why_size,
             "%s: merging its workers needs %" PRIu64 " MiB of free space, and there are %" PRIu64
             "; nothing was merged; next: free some, or move the directory to a larger disk",
             m->o->directory, (needed_bytes >> 20) + 1, free_bytes >> 20);
    return KV_NO_SPACE;
}

static enum kv_err merge_plan(struct merge *m)
{
    struct worker_record *r = &m->record;
    const char *directory = m->o->directory;
    char what[400] = "";
    enum kv_err err =
        plan_make(m->stores, r->store_count, m->o->has_peers, &r->steps, &r->step_count, what, sizeof what);
    if (err == KV_CONDITION)
        snprintf(m->why, m->why_size,
                 "%s: its workers cannot be merged yet: %s; nothing was merged; next: run kvd 0.3.0 with --workers %u "
                 "until no partition moves, run kvctl node compact on this node, and stop it; " REPLACE_NEXT,
                 directory, what, r->store_count, directory);
    else if (what[0] != '\0')
        snprintf(m->why, m->why_size, "%s: %s; nothing was merged; next: kvlog salvage %s, or restore a backup",
                 directory, what, directory);
    if (err == KV_OK) err = space_check(m);
    if (err != KV_OK) return err;
    r->phase = RECORD_COPYING;
    return worker_record_write(m->o->top.disk, r);
}

/* ---- writing ---- */

/* Descriptors know the node by the incarnation id of store 0, hashed with that of each other store that has been
 * damaged. Damage that is found only now takes a new one, as at any start. */
static enum kv_err identity_merge(struct merge *m)
{
    struct store_identity identity = m->stores[0].identity;
    bool may_have_forgotten = m->stores[0].may_have_forgotten;
    identity.inherited = 0;
    for (const struct store_offline *s = m->stores + 1; s < m->stores + m->record.store_count; s++) {
        uint64_t before = identity_incarnation(&identity);
        if (s->identity.impairments > 0)
            identity.inherited = kv_hash64(kv_slice(&before, sizeof before), identity_incarnation(&s->identity));
        may_have_forgotten |= s->may_have_forgotten;
    }
    if (may_have_forgotten) identity_renew(&identity);
    return identity_write(m->o->top.disk, &identity);
}

static enum kv_err files_merge(struct merge *m)
{
    struct disk *top = m->o->top.disk;
    uint32_t format = 0;
    suspects_open(&m->suspects, top, true);
    for (uint32_t k = 1; k < m->record.store_count; k++) {
        if (m->stores[k].format > format) format = m->stores[k].format;
        m->other_suspects = (struct suspects){0};
        suspects_read(&m->other_suspects, m->stores[k].o.disk);
        suspects_adopt(&m->suspects, &m->other_suspects);
    }
    suspects_close(&m->suspects);
    enum kv_err err = m->voids.count > 0 ? voids_write(&m->voids, top) : KV_OK;
    if (err == KV_OK) err = identity_merge(m); /* its rename also makes the name `applying` durable */
    return err == KV_OK ? offline_format_raise(m->stores, format) : err;
}

static const struct offline_group *source(const struct merge *m, uint8_t store,
                                          const struct plan_step *step) /* NULL: none */
{
    return store == PLAN_TOMBSTONE ? NULL : offline_group(&m->stores[store], step->group);
}

/* False: it gets none, being unborn or having lost it. */
static bool step_mark(const struct merge *m, const struct plan_step *step, struct checkpoint_mark *out)
{
    const struct offline_group *state = source(m, step->state_from, step);
    *out = (struct checkpoint_mark){.group = step->group, .state = CHECKPOINT_GROUP_TOMBSTONE, .index = step->absorbed};
    if (state != NULL) *out = state->mark;
    out->replica = step->replica;
    return state == NULL ? step->state_from == PLAN_TOMBSTONE : state->has_mark;
}

static bool step_is_done(const struct merge *m, const struct plan_step *step)
{
    const struct offline_group *there = source(m, 0, step);
    struct checkpoint_mark mark;
    if (step->state_from == 0 && step->log_from == 0) return true;
    return step_mark(m, step, &mark) && there != NULL && there->has_mark && there->mark.replica == mark.replica &&
           there->mark.state == mark.state && there->mark.index == mark.index;
}

/* What concerns the replica that store 0 had. Its log stays, also beside a tombstone: nothing reconciles them yet. */
static enum kv_err step_clear(struct merge *m, const struct plan_step *step)
{
    const struct offline_group *there = source(m, 0, step);
    if (there == NULL || !there->has_mark || offline_is_tombstone(there)) return KV_OK;
    enum kv_err err = step->ends_move && step->log_from == 0 && !there->is_damaged
                          ? plan_end_move(m->stores, m->stores, there)
                          : KV_OK;
    if (err != KV_OK || step->state_from == 0 || step_is_done(m, step)) return err;
    struct checkpoint_mark tombstone = {
        .group = step->group, .replica = there->replica, .state = CHECKPOINT_GROUP_TOMBSTONE};
    err = offline_wipe(m->stores, offline_range(there));
    return err == KV_OK ? offline_mark(m->stores, &tombstone) : err;
}

static enum kv_err step_copy(struct merge *m, const struct plan_step *step)
{
    struct store_offline *top = m->stores;
    const struct offline_group *state = source(m, step->state_from, step), *logged = source(m, step->log_from, step);
    struct checkpoint_mark mark;
    bool has_mark = step_mark(m, step, &mark);
    uint64_t rotten = 0;
    enum kv_err err = KV_OK;
    if (state != NULL && has_mark && step->state_from != 0)
        err = offline_rows_copy(top, &m->stores[step->state_from], offline_range(state), &rotten);
    if (err == KV_OK && logged != NULL && step->log_from != 0) {
        err = offline_log_copy(top, &m->stores[step->log_from], logged);
        if (err == KV_OK && step->ends_move && !logged->is_damaged)
            err = plan_end_move(top, &m->stores[step->log_from], logged);
    }
    bool is_damaged = rotten > 0 || (logged != NULL && step->log_from != 0 && logged->is_damaged);
    if (err == KV_OK && is_damaged) err = offline_log_damage(top, step->group);
    if (err == KV_OK && rotten > 0) {
        m->record.damaged |= 1u << step->state_from;
        err = worker_record_write(top->o.disk, &m->record);
    }
    if (err == KV_OK && has_mark) err = offline_mark(top, &mark);
    if (err == KV_OK && logged != NULL)
        JOURNAL(m->o->journal, store, INFO, "replica-merged", "group=%u replica=%u worker=%u damaged=%d", step->group,
                step->replica, step->log_from, is_damaged);
    return err;
}

static void dropped_log(const struct merge *m, const struct plan_step *step)
{
    for (uint32_t k = 0; k < m->record.store_count; k++) {
        const struct offline_group *g = source(m, (uint8_t)k, step);
        if (g != NULL && !offline_is_tombstone(g) && (g->replica != step->replica || step->log_from == PLAN_TOMBSTONE))
            JOURNAL(m->o->journal, store, INFO, "replica-dropped", "group=%u replica=%u worker=%u why=%s", g->id,
                    g->replica, k, step->log_from == PLAN_TOMBSTONE ? "outdated" : "move-between-workers");
    }
}

static enum kv_err merge_copy(struct merge *m)
{
    struct worker_record *r = &m->record;
    bool resumes = r->phase == RECORD_COPYING;
    enum kv_err err = KV_OK;
    for (uint32_t k = 0; err == KV_OK && k < r->store_count; k++) {
        err = store_load(m, k);
        if (err == KV_OK) err = voids_load(m, k);
        if (k > 0 && (m->stores[k].may_have_forgotten || m->stores[k].damage[0] != '\0')) r->damaged |= 1u << k;
    }
    if (err == KV_OK && !resumes) err = merge_plan(m);
    if (err != KV_OK) return err;
    JOURNAL(m->o->journal, store, INFO, "workers-merging", "workers=%u partitions=%u resumed=%d", r->store_count,
            r->step_count, resumes);
    err = files_merge(m);
    for (uint32_t i = 0; err == KV_OK && i < r->step_count; i++) {
        dropped_log(m, &r->steps[i]);
        err = step_clear(m, &r->steps[i]);
    }
    for (uint32_t i = 0; err == KV_OK && i < r->step_count; i++)
        if (!step_is_done(m, &r->steps[i])) err = step_copy(m, &r->steps[i]);
    if (err != KV_OK) return err;
    r->phase = RECORD_REMOVING;
    return worker_record_write(m->o->top.disk, r);
}

static enum kv_err merge_remove(struct merge *m)
{
    const struct worker_merge_options *o = m->o;
    enum kv_err err = KV_OK;
    for (uint32_t k = 1; err == KV_OK && k < m->record.store_count; k++)
        err = o->remove(o->top.context, k, (m->record.damaged >> k & 1) != 0);
    if (err == KV_OK) err = worker_record_remove(o->top.disk);
    if (err == KV_OK) JOURNAL(o->journal, store, INFO, "workers-merged", "workers=%u", m->record.store_count);
    return err;
}

/* The file is written before any worker takes a replica, so a first start that was interrupted leaves empty folders. */
static enum kv_err unrecorded_check(struct merge *m)
{
    const struct worker_merge_options *o = m->o;
    struct offline_options options = o->top;
    struct store_identity identity;
    enum kv_err err = o->open_disk(o->top.context, 1, &options.disk);
    if (err == KV_OK) err = identity_read(options.disk, options.node, &identity, NULL, 0);
    if (err == KV_NOT_FOUND) return KV_OK;
    if (err == KV_OK) err = o->open_state(o->top.context, 1, &options.checkpoint, m->why, m->why_size);
    if (err == KV_OK) err = offline_open(&m->stores[1], &options);
    return err == KV_OK && m->stores[1].groups.count > 0 ? KV_NOT_FOUND : err;
}

enum kv_err worker_merge(const struct worker_merge_options *o, char *why, size_t why_size)
{
    struct merge *m = calloc(1, sizeof *m);
    why[0] = '\0';
    if (m == NULL) return KV_NO_MEMORY;
    m->o = o;
    m->why = why;
    m->why_size = why_size;
    enum kv_err err = worker_record_read(o->top.disk, &m->record);
    bool has_record = err == KV_OK;
    if (err == KV_NOT_FOUND) err = unrecorded_check(m);
    if (err != KV_OK && why[0] == '\0')
        snprintf(why, why_size,
                 "%s/workers, which lists the folders worker-K: %s; next: put it back from a copy, or run kvlog "
                 "salvage %s, " REPLACE_NEXT,
                 o->directory, err == KV_NOT_FOUND ? "it is missing" : disk_error_text(err), o->directory,
                 o->directory);
    if (has_record && m->record.phase != RECORD_REMOVING) err = merge_copy(m);
    for (uint32_t k = 0; k < WORKERS_MERGED_MAX; k++) offline_close(&m->stores[k]);
    if (has_record && err == KV_OK) err = merge_remove(m);
    if (err != KV_OK && why[0] == '\0')
        snprintf(why, why_size,
                 "%s: merging its workers stopped: %s; nothing is lost; next: %s and start again, which resumes it",
                 o->directory, err == KV_MAP_FULL ? "storage.map is too small" : disk_error_text(err),
                 err == KV_NO_SPACE ? "free some space" : "mend that");
    free(m->record.steps);
    free(m);
    return err;
}
