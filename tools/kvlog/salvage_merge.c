#include "tools/kvlog/salvage.h"

/* The rows of one class as they are after the replay: those of the state, shadowed by those that the log made. */
struct merge {
    const struct salvage *s;
    struct salvage_visit *visit;
    struct memtable_cursor at;
    struct store_row next; /* of the newer rows */
    bool has_next, deleted;
};

/* The newer rows before `key`, or all of them. */
static bool newer_until(struct merge *m, const struct kv_slice *key)
{
    while (m->has_next && (key == NULL || kv_slice_cmp(m->next.key, *key) < 0)) {
        if (!m->deleted && !m->visit->row(m->visit->context, m->next.key, m->next.value)) return false;
        m->has_next = memtable_next(&m->at, &m->next, &m->deleted);
    }
    return true;
}

static enum kv_err on_row(void *context, const char *database, struct kv_slice key, struct kv_slice value,
                          uint64_t page)
{
    struct merge *m = context;
    (void)page;
    if (strcmp(database, row_classes[m->visit->class].name) != 0) return KV_OK;
    if (!newer_until(m, &key)) return KV_IO;
    if (m->has_next && kv_slice_eq(m->next.key, key)) return KV_OK; /* it comes with the next */
    if (memtable_range_has(m->s->newer, m->visit->class, key)) return KV_OK;
    return m->visit->row(m->visit->context, key, value) ? KV_OK : KV_IO;
}

static void on_damage(void *context, const struct lmdb_damage *d)
{
    const struct salvage_visit *v = ((struct merge *)context)->visit;
    if (v->gap == NULL || (d->database[0] != '\0' && strcmp(d->database, row_classes[v->class].name) != 0)) return;
    v->gap(v->context, d->has_range ? (struct kv_range){d->from, d->to} : (struct kv_range){0});
}

enum kv_err salvage_visit_stored(const struct salvage *s, struct salvage_visit *visit)
{
    struct merge m = {.s = s, .visit = visit};
    struct lmdb_walk walk = {.context = &m, .row = on_row, .damage = on_damage};
    if (!memtable_seek(s->newer, visit->class, kv_slice(NULL, 0), &m.at)) return KV_BUSY;
    m.has_next = memtable_next(&m.at, &m.next, &m.deleted);
    enum kv_err err = salvage_walk(s, &walk);
    return err == KV_OK && !newer_until(&m, NULL) ? KV_IO : err;
}

/* ---- whose rows count ---- */

static bool is_whole(const struct salvage_group *g)
{
    return g->has_mark && !g->installing;
}

bool salvage_is_ahead(const struct salvage_group *a, const struct salvage_group *b)
{
    if (!is_whole(a) || !is_whole(b)) return is_whole(a);
    if (a->is_diverged != b->is_diverged) return a->is_diverged;
    if (a->descriptor.range_epoch != b->descriptor.range_epoch)
        return a->descriptor.range_epoch > b->descriptor.range_epoch;
    /* A longer log of an earlier term may end in entries that were replaced (Raft 5.4.1). */
    if (a->group == b->group && a->applied_term != b->applied_term) return a->applied_term > b->applied_term;
    return a->applied > b->applied;
}

bool salvage_holds(const struct salvage_group *g, struct kv_slice key)
{
    struct kv_range range = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    return is_whole(g) && g->group != STORE_GROUP_AP && kv_range_has(range, key);
}

static const struct salvage_group *group_at(struct salvage_owners *o, uint32_t store, struct kv_slice key)
{
    const struct salvage *s = &o->stores[store];
    if (o->near[store] != NULL && salvage_holds(o->near[store], key)) return o->near[store];
    const struct salvage_group *best = NULL;
    for (size_t i = 0; i < s->group_count; i++)
        if (salvage_holds(s->groups[i], key) && (best == NULL || salvage_is_ahead(s->groups[i], best)))
            best = s->groups[i];
    return o->near[store] = best;
}

static int tie_rank(const struct salvage *s, const struct salvage_group *g)
{
    return 2 * !s->k->is_set_aside + !salvage_has_holes(s, g);
}

static const struct salvage_group *owner_find(struct salvage_owners *o, struct kv_slice key, bool must_be_intact,
                                              const struct salvage **store)
{
    const struct salvage_group *best = NULL;
    for (uint32_t i = 0; i < o->count; i++) {
        const struct salvage *s = &o->stores[i];
        const struct salvage_group *g = group_at(o, i, key);
        if (g == NULL || (must_be_intact && salvage_is_damaged(s, key))) continue;
        if (best != NULL && salvage_is_ahead(best, g)) continue;
        if (best != NULL && !salvage_is_ahead(g, best) && tie_rank(s, g) <= tie_rank(*store, best)) continue;
        best = g;
        *store = s;
    }
    return best;
}

const struct salvage_group *salvage_owner(struct salvage_owners *o, struct kv_slice key, const struct salvage **store)
{
    return owner_find(o, key, false, store);
}

bool salvage_is_anothers(struct salvage_owners *o, const struct salvage *s, struct kv_slice key)
{
    const struct salvage *owner = s;
    if (o->count > 1 && owner_find(o, key, true, &owner) == NULL) (void)salvage_owner(o, key, &owner);
    return owner != s;
}
