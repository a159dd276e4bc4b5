#include "server/backup/archive/client/standby.h"

#include "client/wire/database.h"
#include "client/wire/feed.h"

enum { RETRY_MS = 100, RECHECK_MS = 10000 /* an archive that stands still for so long may have lost a chunk */ };

/* ---- the note ---- */

static void note_encode(const struct standby *s, struct kv_buf *out)
{
    struct archive_note note = {.heard_ms = kv_client_wall_ms(s->replay.link->client), .moment_ms = s->moment_ms};
    note.is_read_only = s->phase != STANDBY_RELEASING;
    memcpy(note.id, s->id, sizeof note.id);
    archive_note_encode(&note, out);
    kv_feed_put_number(out, s->replay.loader.token); /* no other process writes the same */
    kv_feed_put_number(out, s->phase);
    kv_feed_put_number(out, s->generation);
    kv_feed_put_number(out, s->position);
    kv_feed_put_number(out, s->keyspace_next);
    for (uint32_t i = 0; i < s->pair_count; i++) {
        kv_feed_put_number(out, s->pairs[i].source);
        kv_feed_put_number(out, s->pairs[i].id);
    }
}

static enum kv_err note_decode(struct standby *s)
{
    struct archive_note note;
    struct kv_feed_input in = {.failed = !archive_note_decode(kv_buf_slice(&s->note), &note)};
    if (!in.failed && memcmp(note.id, s->id, sizeof s->id) != 0)
        return archive_fail(s->replay.link, KV_WRONG_CLUSTER, "the cluster is the standby of another archive");
    in.rest = note.rest;
    (void)kv_feed_get_number(&in, UINT64_MAX);
    s->moment_ms = note.moment_ms;
    s->phase = (enum standby_phase)kv_feed_get_number(&in, STANDBY_RELEASING);
    s->generation = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    s->position = kv_feed_get_number(&in, INT64_MAX);
    s->keyspace_next = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    for (s->pair_count = 0; !in.failed && in.rest.size > 0 && s->pair_count <= KV_KEYSPACES_MAX; s->pair_count++) {
        s->pairs[s->pair_count].source = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
        s->pairs[s->pair_count].id = (uint32_t)kv_feed_get_number(&in, UINT32_MAX);
    }
    return in.failed ? archive_fail(s->replay.link, KV_VERSION, "the standby's note does not parse") : KV_OK;
}

/* An unanswered write may have happened, so the same one is sent until it is answered. */
static enum kv_err note_swap(struct standby *s, struct kv_slice wanted)
{
    struct archive_link *l = s->replay.link;
    uint64_t until_ms = archive_now_ms(l) + s->replay.loader.patience_ms;
    enum kv_err err;
    while (archive_is_transient(
        err = archive_note_swap(l, ARCHIVE_NOTE_STANDBY, kv_buf_slice(&s->note), &wanted, &s->note)))
        if (archive_now_ms(l) >= until_ms || (err = archive_pause(l, RETRY_MS)) != KV_OK) break;
    if (err != KV_OK || kv_slice_eq(kv_buf_slice(&s->note), wanted)) return err;
    return archive_fail(l, KV_CONDITION, "a promotion, or another process, has taken the standby over");
}

static enum kv_err note_write(struct standby *s)
{
    struct kv_buf bytes = {0};
    note_encode(s, &bytes);
    enum kv_err err =
        bytes.failed ? archive_fail(s->replay.link, KV_NO_MEMORY, "out of memory") : note_swap(s, kv_buf_slice(&bytes));
    kv_buf_free(&bytes);
    return err;
}

enum kv_err standby_end(struct standby *s)
{
    return note_swap(s, kv_str(""));
}

/* ---- keyspaces ---- */

struct catalogs {
    struct kv_arena arena;
    struct kv_keyspace *sources, *present;
    uint32_t source_count, present_count;
};

static enum kv_err present_read(struct standby *s, struct catalogs *c)
{
    struct archive_call call = {.op = KV_OP_KSLIST};
    enum kv_err err = archive_call_run(s->replay.link, &call);
    if (err == KV_OK &&
        kv_keyspace_list_decode(kv_buf_slice(&call.reply), &c->arena, &c->present, &c->present_count) != KV_OK)
        err = archive_fail(s->replay.link, KV_MALFORMED, "the list of keyspaces does not parse");
    archive_call_free(&call);
    return err;
}

static const struct kv_keyspace *by_id(const struct kv_keyspace *list, uint32_t count, uint32_t id)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].id == id) return &list[i];
    return NULL;
}

static const struct standby_pair *pair_of(const struct standby *s, uint32_t source)
{
    for (uint32_t i = 0; i < s->pair_count; i++)
        if (s->pairs[i].source == source) return &s->pairs[i];
    return NULL;
}

/* Drops what the source has dropped. A keyspace that was dropped here, or whose source has gained labels, is made anew,
 * and that takes a base. */
static enum kv_err pairs_prune(struct standby *s, const struct catalogs *c, bool *needs_base)
{
    enum kv_err err = KV_OK;
    for (uint32_t i = s->pair_count; err == KV_OK && i-- > 0;) {
        const struct kv_keyspace *source = by_id(c->sources, c->source_count, s->pairs[i].source);
        const struct kv_keyspace *present = by_id(c->present, c->present_count, s->pairs[i].id);
        if (source != NULL && present != NULL && kv_slice_eq(source->name, present->name) &&
            loader_fits(source, present))
            continue;
        if (source != NULL && s->position != 0) {
            *needs_base = true;
            return KV_OK;
        }
        if (loader_target(&s->replay.loader, s->pairs[i].source) != NULL)
            loader_remove_target(&s->replay.loader, s->pairs[i].source);
        if (present != NULL) err = s->drop(s, present);
        s->pairs[i] = s->pairs[--s->pair_count];
    }
    return err;
}

/* All give their old numbers up first, since they may have swapped them. */
static enum kv_err pairs_renumber(struct standby *s, const struct catalogs *c)
{
    enum kv_err err = KV_OK;
    for (uint32_t n = 0; err == KV_OK && n < 2 * s->pair_count; n++) {
        const struct standby_pair *p = &s->pairs[n % s->pair_count];
        const struct kv_keyspace *present = by_id(c->present, c->present_count, p->id);
        uint32_t wanted = kv_database_of(by_id(c->sources, c->source_count, p->source), c->sources, c->source_count);
        if (wanted != kv_database_of(present, c->present, c->present_count))
            err = s->renumber(s, present, n < s->pair_count ? KV_DATABASE_NONE : wanted);
    }
    return err;
}

static enum kv_err pairs_add(struct standby *s, struct catalogs *c)
{
    struct kv_keyspace *added = kv_arena_alloc(&c->arena, c->source_count * sizeof *added);
    uint32_t count = 0;
    if (added == NULL) return archive_fail(s->replay.link, KV_NO_MEMORY, "out of memory");
    for (const struct kv_keyspace *k = c->sources; k < c->sources + c->source_count; k++)
        if (k->mode == KV_MODE_CP && pair_of(s, k->id) == NULL) added[count++] = *k;
    if (count == 0) return KV_OK;
    enum kv_err err = s->create(s, added, count);
    if (err == KV_OK) err = present_read(s, c);
    for (const struct kv_keyspace *k = added; err == KV_OK && k < added + count; k++) {
        const struct kv_keyspace *made = c->present;
        while (made < c->present + c->present_count && !kv_slice_eq(made->name, k->name)) made++;
        if (made == c->present + c->present_count || !loader_fits(k, made))
            return archive_fail(
                s->replay.link, KV_CONDITION,
                "keyspace %.*s exists with another kind of partitioning, or other labels; next: drop it",
                (int)k->name.size, (const char *)k->name.data);
        s->pairs[s->pair_count++] = (struct standby_pair){k->id, made->id};
    }
    s->is_new = false;
    return err == KV_OK ? note_write(s) : err;
}

/* *has_new: the loader has got a target, which is not held yet. */
static enum kv_err keyspaces_match(struct standby *s, bool *needs_base, bool *has_new)
{
    struct loader *l = &s->replay.loader;
    struct catalogs c = {0};
    enum kv_err err = replay_keyspaces(&s->replay, &c.arena, &c.sources, &c.source_count);
    if (err == KV_OK) err = present_read(s, &c);
    if (err == KV_OK) err = pairs_prune(s, &c, needs_base);
    if (err == KV_OK && !*needs_base) err = pairs_renumber(s, &c);
    if (err == KV_OK && !*needs_base) err = pairs_add(s, &c);
    for (const struct standby_pair *p = s->pairs; err == KV_OK && !*needs_base && p < s->pairs + s->pair_count; p++) {
        const struct kv_keyspace *present = by_id(c.present, c.present_count, p->id);
        if (loader_target(l, p->source) != NULL) continue;
        if (present == NULL) err = archive_fail(l->link, KV_BUSY, "a keyspace of the standby has just been dropped");
        else err = loader_add_target(l, by_id(c.sources, c.source_count, p->source), present);
        *has_new = true;
    }
    kv_arena_free(&c.arena);
    return err;
}

/* ---- moments ---- */

/* Returns the newest base of the timeline that the standby follows, and sets `left_for`. NULL: none is ready. */
static const struct archive_base *base_newest(struct standby *s, const struct archive_state *state)
{
    bool is_free = s->generation == 0 || s->wanted_timeline == state->timeline;
    uint32_t timeline = is_free ? state->timeline : archive_timeline_of(state, s->generation);
    s->left_for = timeline != state->timeline ? state->timeline : 0;
    return archive_base_newest_of(state, timeline);
}

/* A base from which the replay reaches the rows as they are, if there is one. Else the newest. NULL: none is ready. */
static const struct archive_base *base_choose(struct standby *s, const struct archive_state *state)
{
    const struct archive_base *newest = base_newest(s, state);
    bool is_fixed = s->phase != STANDBY_FOLLOWING;
    for (uint32_t i = state->base_count; newest != NULL && s->position != 0 && i-- > 0;) {
        const struct archive_base *b = &state->bases[i];
        if (b->generation == s->generation && b->first <= s->position && archive_base_is_ready(b) &&
            (is_fixed ? b->from_ms <= s->moment_ms : b->generation == newest->generation))
            return b;
    }
    if (newest == NULL || is_fixed) return NULL;
    s->position = s->moment_ms = 0;
    return newest;
}

/* Sets *moment_ms to 0 if no base is ready. */
static enum kv_err begin(struct standby *s, uint64_t *moment_ms)
{
    struct replay *r = &s->replay;
    enum kv_err err = archive_chunk_read_newest(r->link, &r->chunk);
    const struct archive_base *base = err == KV_OK ? base_choose(s, &r->chunk.state) : NULL;
    *moment_ms = 0;
    if (base == NULL) return err;
    *moment_ms = s->phase == STANDBY_FOLLOWING ? base->to_ms : s->moment_ms;
    s->generation = base->generation;
    r->goes_on = true;
    err = replay_resume(r, *base, s->position, *moment_ms);
    s->has_begun = err == KV_OK;
    return err;
}

/* Rows that are replayed again, or from a base, are in no state that a client may read until the load ends. */
static enum kv_err advance(struct standby *s, uint64_t moment_ms, bool is_first)
{
    struct replay *r = &s->replay;
    struct loader *l = &r->loader;
    bool needs_base = false, has_new = false;
    enum kv_err err = replay_plan(r, moment_ms);
    if (err == KV_OK && s->position == 0 && !s->is_new) err = note_write(s);
    if (err == KV_OK) err = keyspaces_match(s, &needs_base, &has_new);
    if (err != KV_OK || needs_base) {
        s->has_begun = false;
        if (needs_base) s->position = 0;
        return err;
    }
    s->has_reloaded = s->position == 0;
    if (is_first || has_new) err = loader_announce(l, is_first ? HOLD_LOADING : HOLD_READABLE);
    for (uint32_t i = 0; err == KV_OK && i < l->target_count; i++)
        if (s->position == 0 || l->targets[i].source >= s->keyspace_next) err = loader_clear(l, &l->targets[i]);
    if (err == KV_OK) err = replay_load(r);
    if (err == KV_OK && l->is_loading && s->phase == STANDBY_FOLLOWING) err = loader_announce(l, HOLD_READABLE);
    if (err != KV_OK) return err;
    s->position = replay_position(r);
    s->keyspace_next = r->keyspace_next;
    s->moment_ms = moment_ms;
    return note_write(s);
}

/* Whether the archive has moved on without this replay: to a later generation, or past a chunk that is gone. */
static enum kv_err recheck(struct standby *s, bool has_ended)
{
    struct replay *r = &s->replay;
    if (!has_ended && archive_now_ms(r->link) < s->advanced_ms + RECHECK_MS) return KV_OK;
    s->advanced_ms = archive_now_ms(r->link);
    enum kv_err err = archive_chunk_read_newest(r->link, &r->chunk);
    const struct archive_base *newest = err == KV_OK ? base_newest(s, &r->chunk.state) : NULL;
    uint64_t moment_ms = 0;
    if (newest == NULL || (newest->generation == s->generation && newest->to_ms <= s->moment_ms)) return err;
    if (newest->generation == s->generation) err = replay_look_ahead(r, &moment_ms, &has_ended);
    s->has_begun = moment_ms > s->moment_ms;
    return err;
}

enum kv_err standby_step(struct standby *s)
{
    uint64_t moment_ms = 0;
    bool has_ended = false, is_first = !s->has_begun;
    s->has_reloaded = false;
    enum kv_err err = is_first ? begin(s, &moment_ms) : replay_look_ahead(&s->replay, &moment_ms, &has_ended);
    if (err != KV_OK || moment_ms == 0) return err;
    if (!is_first && moment_ms == s->moment_ms) return recheck(s, has_ended);
    s->advanced_ms = archive_now_ms(s->replay.link);
    return advance(s, moment_ms, is_first);
}

enum kv_err standby_open(struct standby *s, enum standby_intent intent)
{
    enum { TRIES_MAX = 10 };
    struct replay *r = &s->replay;
    uint8_t cluster[sizeof r->chunk.state.cluster] = {0};
    enum kv_err err = archive_chunk_read_newest(r->link, &r->chunk);
    if (err == KV_OK) err = archive_map_refresh(r->link);
    if (err != KV_OK) return err;
    memcpy(s->id, r->chunk.state.id, sizeof s->id);
    if (s->wanted_timeline > r->chunk.state.timeline)
        return archive_fail(r->link, KV_BAD_ARGUMENT, "the archive has no timeline %u; next: kvctl backup list",
                            s->wanted_timeline);
    if (kv_client_cluster(r->link->client, cluster) && memcmp(cluster, r->chunk.state.cluster, sizeof cluster) == 0)
        return archive_fail(r->link, KV_WRONG_CLUSTER,
                            "this is the archived cluster itself; next: name the standby's nodes");
    err = archive_note_swap(r->link, ARCHIVE_NOTE_STANDBY, kv_str(""), NULL, &s->note);
    if (err == KV_OK) err = loader_open(&r->loader);
    for (uint32_t tries = 0; err == KV_OK;) {
        s->is_new = s->note.size == 0;
        if (s->is_new)
            return intent == STANDBY_BEGINS && tries == 0
                       ? KV_OK
                       : archive_fail(r->link, KV_CONDITION, "the cluster is no standby");
        err = note_decode(s);
        if (err == KV_OK && intent != STANDBY_PROMOTES && s->phase != STANDBY_FOLLOWING)
            return archive_fail(r->link, KV_CONDITION, "a promotion has begun; next: kvctl backup promote");
        if (err == KV_OK) err = note_write(s);
        if (err != KV_CONDITION || ++tries == TRIES_MAX) break;
        err = KV_OK; /* its owner was quicker */
    }
    return err;
}

/* Whatever may fail for want of chunks comes before the moment is fixed. */
enum kv_err standby_promote(struct standby *s)
{
    struct replay *r = &s->replay;
    enum kv_err err = KV_OK;
    uint64_t moment_ms = 0;
    bool needs_base = false, has_new = false;
    if (s->phase == STANDBY_RELEASING) {
        err = begin(s, &moment_ms);
        if (err == KV_OK && s->has_begun) err = replay_plan(r, moment_ms);
        if (err == KV_OK && s->has_begun) err = keyspaces_match(s, &needs_base, &has_new);
    } else {
        for (uint32_t tries = 0; err == KV_OK && !s->has_begun && tries < 2; tries++) err = standby_step(s);
    }
    if (err == KV_OK && !s->has_begun) return archive_fail(r->link, KV_CONDITION, "the archive has no complete base");
    if (err == KV_OK && s->phase != STANDBY_RELEASING) {
        s->phase = STANDBY_SETTLING;
        err = note_write(s);
        if (err == KV_OK) err = replay_settle(r);
        s->phase = STANDBY_RELEASING;
        if (err == KV_OK) err = note_write(s);
    }
    for (uint32_t i = 0; i < r->loader.target_count; i++)
        r->loader.targets[i].is_hidden = replay_is_held(r, r->loader.targets[i].source);
    return err == KV_OK ? loader_announce(&r->loader, HOLD_RELEASED) : err;
}

void standby_close(struct standby *s)
{
    replay_close(&s->replay);
    kv_buf_free(&s->note);
    s->has_begun = false;
    s->phase = STANDBY_FOLLOWING;
    s->position = s->moment_ms = s->pair_count = s->generation = 0;
}
