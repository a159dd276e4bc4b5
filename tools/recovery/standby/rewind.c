#include "tools/recovery/standby/rewind.h"

#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/standby/mirror.h"

struct rewind {
    struct standby *standby;
    struct kv_arena arena;
    struct rewound {
        const struct kv_keyspace *present;
        uint32_t source;
        bool is_swapped; /* A swap was interrupted in this keyspace, and no step of reloading it has failed. */
    } *at;
    uint32_t count;
    uint32_t restore;
    uint64_t moment_ms; /* This is the last moment before that restore's swap. */
};

bool rewind_is_due(const struct role_pair *pair)
{
    return pair->is_hidden && !pair->is_staged;
}

static const struct kv_keyspace *by_id(const struct kv_keyspace *list, uint32_t count, uint32_t id)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].id == id) return &list[i];
    return nullptr;
}

/* The operator may have dropped or restored a keyspace since an earlier promotion was cut short. */
static enum kv_err closed_find(struct rewind *w)
{
    struct archive_link *l = w->standby->replay.link;
    const struct role *role = &w->standby->row.role;
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    w->at = kv_arena_alloc(&w->arena, (role->pair_count + 1) * sizeof *w->at);
    if (w->at == nullptr) return archive_fail(l, KV_NO_MEMORY, "out of memory");
    enum kv_err err = archive_keyspaces_read(l, &w->arena, &list, &count);
    for (const struct role_pair *p = role->pairs; err == KV_OK && p < role->pairs + role->pair_count; p++) {
        const struct kv_keyspace *present = by_id(list, count, p->id);
        uint32_t partitions, closed;
        if (!rewind_is_due(p) || present == nullptr) continue;
        err = fetch_count_closed(l, present, &partitions, &closed);
        if (err == KV_OK && closed == partitions) w->at[w->count++] = (struct rewound){present, p->source, false};
    }
    return err;
}

static void event_seen(void *argument, const char *name)
{
    struct rewind *w = argument;
    struct archive_event e;
    if (archive_event_parse(name, &e) && e.kind == ARCHIVE_EVENT_RESTORE && e.time_ms < w->standby->row.role.moment_ms)
        archive_clock_raise(&w->moment_ms, e.time_ms);
}

/* Only one restore swaps at a time, so the newest event is that of the swap, unless it is missing. */
static enum kv_err moment_plan(struct rewind *w)
{
    struct replay *r = &w->standby->replay;
    struct archive_link *l = r->link;
    for (struct rewound *k = w->at; k < w->at + w->count; k++) {
        uint32_t restore = replay_omits(r, k->source) ? 0 : replay_swap_of(r, k->source);
        k->is_swapped = restore != 0;
        if (restore != 0) w->restore = restore;
    }
    if (w->restore == 0) return KV_OK;
    uint32_t timeline = r->base.timeline;
    uint64_t horizon = r->last;
    enum kv_err err = l->store->list(l->context, ARCHIVE_EVENTS, nullptr, event_seen, w);
    if (err == KV_OK) err = archive_chunk_read_newest(l, &r->chunk);
    if (err != KV_OK) return err;
    const struct archive_base *base = archive_base_at(&r->chunk.state, w->moment_ms);
    bool is_covered = base != nullptr && base->timeline == timeline;
    if (is_covered) {
        replay_begin(r, base);
        r->goes_on = false;
        r->horizon = horizon;
        err = replay_plan(r, w->moment_ms);
    }
    if (err != KV_OK || (is_covered && replay_knows_restore(r, w->restore))) return err;
    return archive_fail(l, KV_NOT_FOUND, "the archive lacks the moment before that restore");
}

static enum kv_err keys_load(struct rewind *w, const struct promotion *p)
{
    struct replay *r = &w->standby->replay;
    struct loader *l = &r->loader;
    struct kv_keyspace *sources = nullptr;
    uint32_t count = 0;
    enum kv_err err = replay_keyspaces(r, &w->arena, &sources, &count);
    mirror_remove_targets(w->standby);
    l->absence_ms = 0;
    l->is_loading = true;
    for (struct rewound *k = w->at; err == KV_OK && k < w->at + w->count; k++) {
        const struct kv_keyspace *source = by_id(sources, count, k->source);
        k->is_swapped &= source != nullptr && loader_fits(source, k->present) && !replay_is_held(r, k->source);
        if (!k->is_swapped) continue;
        if (p->tell_rewind != nullptr) p->tell_rewind(w->standby, k->present, replay_moment_of(r, k->source));
        err = loader_add_target(l, source, k->present);
        if (err == KV_OK) err = loader_clear(l, loader_target(l, k->source));
    }
    if (err == KV_OK) err = replay_load(r);
    return err == KV_OK ? replay_settle(r) : err;
}

static void pairs_update(const struct rewind *w)
{
    struct role *role = &w->standby->row.role;
    for (uint32_t i = role->pair_count; i-- > 0;) {
        for (const struct rewound *k = w->at; k < w->at + w->count; k++)
            role->pairs[i].is_hidden &= !k->is_swapped || k->source != role->pairs[i].source;
        if (rewind_is_due(&role->pairs[i])) role->pairs[i] = role->pairs[--role->pair_count];
    }
}

/* The role is written first, so that no later promotion touches the released keyspaces. It is written again before the
 * loaded ones are released, so that none of them is loaded over a client's write. */
enum kv_err rewind_run(struct standby *s, const struct promotion *p)
{
    struct archive_link *l = s->replay.link;
    struct rewind w = {.standby = s};
    enum kv_err err = role_write(l, &s->row, kv_str(""));
    if (err == KV_OK) err = closed_find(&w);
    enum kv_err loaded = err == KV_OK && w.count > 0 ? standby_recall(s) : KV_OK;
    if (err == KV_OK && loaded == KV_OK) loaded = moment_plan(&w);
    if (err == KV_OK && loaded == KV_OK && w.restore != 0) loaded = keys_load(&w, p);
    if (loaded == KV_CLOSED) err = loaded;
    if (loaded == KV_OK) l->why[0] = '\0';
    for (uint32_t i = 0; err == KV_OK && i < w.count; i++) {
        w.at[i].is_swapped &= loaded == KV_OK;
        if (!w.at[i].is_swapped && p->tell_rewind != nullptr) p->tell_rewind(s, w.at[i].present, 0);
    }
    if (err == KV_OK) pairs_update(&w);
    s->has_begun = false;
    kv_arena_free(&w.arena);
    return err == KV_OK ? role_write(l, &s->row, kv_str("")) : err;
}
