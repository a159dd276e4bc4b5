#include "tools/recovery/archive/archiver.h"

#include <stdio.h>

#include "client/base/mutant.h"
#include "server/commands/catalog/restore_record.h"
#include "tools/recovery/archive/fetch.h"
#include "tools/recovery/standby/handover.h"
#include "tools/recovery/standby/pairing.h"

enum {
    CHUNK_BYTES = 8 << 20,
    PAGES_MS = 700,         /* of a round */
    UPKEEP_MS = 5000,       /* between looks at the addresses, the retention and the stored chunks */
    IDLE_UPKEEP_MS = 60000, /* The store is looked at this seldom once the cluster has long been idle. */
    RESTART_MS = 300000,    /* between restart points, */
    RESTARTS_MIN = 8        /* unless that leaves fewer between two bases */
};

static uint64_t wall_ms(const struct archiver *a)
{
    return env_wall_ms(kv_client_env(a->link->client));
}

uint64_t archiver_lag_after_ms(const struct archiver *a)
{
    return a->options.lag_after_ms != 0 ? a->options.lag_after_ms : ARCHIVE_LAG_AFTER_MS;
}

/* ---- chunks ---- */

static enum kv_err event_store(struct archiver *a, const struct archive_event *e)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_event_name(e, name);
    enum kv_err err = a->link->store->create(a->link->context, name, kv_str("\n"));
    a->lacks_room |= err == KV_IO;
    return err == KV_CONFLICT ? KV_OK : err;
}

static enum kv_err event_write(struct archiver *a, const struct archive_keyspace *k, uint64_t time_ms,
                               enum archive_event_kind kind)
{
    struct archive_event e = {.time_ms = time_ms, .kind = kind};
    memcpy(e.keyspace, k->name, sizeof e.keyspace);
    return event_store(a, &e);
}

static enum kv_err restore_events_write(struct archiver *a)
{
    struct archive_event e;
    enum kv_err err = a->restore_events.failed ? archive_no_memory(a->link) : KV_OK;
    for (size_t at = 0; err == KV_OK && at < a->restore_events.size; at += sizeof e) {
        memcpy(&e, a->restore_events.data + at, sizeof e);
        err = event_store(a, &e);
    }
    kv_buf_free(&a->restore_events);
    return err;
}

static enum kv_err chunk_claim(struct archiver *a)
{
    if (a->chunk.state.sequence == 1) return KV_OK;
    return (a->chunk.state.timeline == a->timeline.number ? timeline_claim : timeline_fork)(&a->timeline, &a->chunk);
}

static enum kv_err chunk_store(struct archiver *a)
{
    enum kv_err err = archive_chunk_seal(a->link, &a->chunk);
    if (err == KV_OK) err = chunk_claim(a);
    if (err != KV_OK) return err;
    err = archive_chunk_create(a->link, &a->chunk);
    a->lacks_room = err == KV_IO;
    if (err == KV_OK) timeline_set_head(&a->timeline, &a->chunk);
    archive_audit_credit(&a->audit, a->chunk.bytes.size);
    return err;
}

static uint64_t ready_first(const struct archive_state *s)
{
    const struct archive_base *newest = archive_base_newest(s);
    return newest != NULL ? newest->first : 0;
}

static void stored_note(struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    archive_cursors_mark_stored(&a->cursors);
    a->idle_due_ms = archive_idle_due_ms(&a->chunk, a->stored.complete_ms);
    a->stored.complete_ms = s->complete_ms;
    a->stored.ready_first = ready_first(s);
    a->stored.lag_count = s->lags.count;
    a->has_stored = true;
}

/* Returns `err`. KV_CONFLICT means that another archiver has taken over, so this one first deletes its stray chunks.
 * A failure to do so is ignored: it only leaves expired chunks behind, and the caller must still hear of the rival. */
static enum kv_err give_way(struct archiver *a, enum kv_err err)
{
    if (err != KV_CONFLICT) return err;
    (void)retention_delete_strays(a->link, a->timeline.head.sequence, wall_ms(a));
    return archive_fail(a->link, KV_CONFLICT, ARCHIVE_RIVAL_WHY);
}

/* Between generations a chunk must prove that no other process has taken over, whose generation this one would end. */
static enum kv_err chunk_write(struct archiver *a)
{
    struct archive_chunk *c = &a->chunk;
    struct kv_buf cursors = {0};
    enum kv_err err = restore_events_write(a);
    c->state.omits_keyspaces = archive_cursors_omit(&a->cursors);
    for (struct archive_keyspace *k = a->cursors.keyspaces; k < a->cursors.keyspaces + a->cursors.count; k++) {
        if (k->flush_ms != 0 && err == KV_OK) err = event_write(a, k, k->flush_ms - 1, ARCHIVE_EVENT_FLUSH);
        k->flush_ms = 0;
    }
    archive_cursors_encode(&a->cursors, &cursors);
    c->state.sequence++;
    memcpy(c->state.previous, c->hash, sizeof c->hash);
    c->cursors = kv_buf_slice(&cursors);
    c->frames = kv_buf_slice(&a->frames);
    if (err == KV_OK) err = cursors.failed || a->frames.failed ? archive_no_memory(a->link) : chunk_store(a);
    if (err == KV_OK && a->cursors.count == 0) err = archive_chunk_confirm(a->link, c);
    if (err == KV_OK) stored_note(a);
    a->has_failed |= err != KV_OK;
    c->cursors = c->frames = kv_slice(NULL, 0);
    kv_buf_clear(&a->frames);
    kv_buf_free(&cursors);
    return give_way(a, err);
}

enum kv_err archiver_write_if_full(struct archiver *a)
{
    return a->frames.size < CHUNK_BYTES ? KV_OK : chunk_write(a);
}

enum kv_err archiver_store(struct archiver *a)
{
    enum kv_err err = chunk_write(a);
    return err == KV_OK ? archive_head_write(a->link, a->chunk.state.sequence) : err;
}

/* ---- the report ---- */

/* Finds the newest gap of the present timeline. */
static void gap_find(const struct archiver *a, struct archive_health *out)
{
    const struct archive_state *s = &a->chunk.state;
    uint32_t generation = a->cursors.count > 0 ? s->generation : 0;
    uint64_t to_ms = 0;
    for (uint32_t i = s->base_count; i-- > 0 && s->bases[i].timeline == s->timeline && out->gap_from_ms == 0;) {
        const struct archive_base *b = &s->bases[i];
        if (!archive_base_is_ready(b)) continue;
        if (b->generation == generation) to_ms = b->from_ms;
        else out->gap_from_ms = b->to_ms;
    }
    if (out->gap_from_ms != 0) out->gap_to_ms = to_ms;
}

/* The reported moment is the one up to which the archive has every change. In an idle cluster it is ahead of the newest
 * chunk. While the newest base is damaged, it stands still. */
static enum kv_err report_write(struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    const struct archive_base *newest = archive_base_newest_of(s, s->timeline);
    struct archive_health health = {.lags = s->lags,
                                    .damaged = a->audit.damaged,
                                    .ap_saved_ms = a->options.ap_saved_ms,
                                    .ap_due_ms = a->options.ap_due_ms,
                                    .cp_keyspace_max = a->keyspace_max,
                                    .ap_keyspace_max = a->options.ap_keyspace_max,
                                    .loss = a->audit.is_emptied ? ARCHIVE_LOSS_HISTORY : ARCHIVE_LOSS_NONE,
                                    .ap_lost_ms = a->options.ap_lost_ms};
    gap_find(a, &health);
    for (const struct archive_keyspace *k = a->cursors.keyspaces; k < a->cursors.keyspaces + a->cursors.count; k++)
        if (archive_keyspace_is_omitted(k) && health.lags.count < ARCHIVE_KEYSPACES_MAX)
            health.lags.at[health.lags.count++] = (struct archive_lag){.keyspace = k->id};
    bool is_restorable = newest != NULL && a->audit.damaged < newest->first;
    health.is_newest_damaged = newest != NULL && !is_restorable;
    return give_way(a, timeline_report(&a->timeline, is_restorable ? newest->to_ms : 0, &health));
}

/* ---- generations and keyspaces ---- */

static enum kv_err generation_begin(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    uint32_t generation;
    enum kv_err err = fetch_generation(a->link, &generation);
    if (err != KV_OK) return err;
    if (generation < s->generation) generation = s->generation;
    if (generation + 2 >= ARCHIVE_GENERATION_MAX)
        return archive_fail(a->link, KV_TOO_BIG, "the cluster has used up its archive generations");
    s->generation = (generation + 1) | 1;
    s->complete_ms = s->lags.count = 0;
    err = chunk_write(a);
    struct archive_keyspace *catalog = err == KV_OK ? archive_keyspace_add(&a->cursors) : NULL;
    if (catalog == NULL) return err == KV_OK ? archive_no_memory(a->link) : err;
    err = fetch_discover(a, catalog, false);
    if (err != KV_OK) archive_keyspace_remove(&a->cursors, 0);
    return err;
}

static void generation_end(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    memcpy(a->trouble, a->link->why, sizeof a->trouble);
    a->has_gap = true;
    a->base_first = 0;
    if (s->base_count > 0 && !archive_base_is_ready(&s->bases[s->base_count - 1])) s->base_count--;
    archive_cursors_free(&a->cursors);
}

static const struct archive_base *base_current(const struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    return s->base_count > 0 && s->bases[s->base_count - 1].generation == s->generation ? &s->bases[s->base_count - 1]
                                                                                        : NULL;
}

/* Its last changes went with it. A second reading of the catalog tells a time by which it was gone. */
static enum kv_err keyspace_dropped(struct archiver *a, uint32_t index, bool was_replaced)
{
    enum kv_err err = fetch_streams(a, 0, 1);
    if (err != KV_OK || a->trouble[0] != '\0') return err == KV_OK ? KV_UNAVAILABLE : err;
    struct archive_keyspace *k = &a->cursors.keyspaces[index];
    uint64_t clock_ms = archive_keyspace_clock_ms(k), last_ms = clock_ms > 0 ? clock_ms - 1 : 0;
    archive_clock_raise(&last_ms, archive_lags_moment_of(&a->chunk.state.lags, k->id, a->chunk.state.complete_ms));
    if (archive_keyspace_is_omitted(k)) last_ms = 0;
    archive_frame_put_record(&a->frames, ARCHIVE_FRAME_DROPPED, k->id, &(struct archive_record){.time_ms = last_ms});
    a->cursors.resume_ms = archive_keyspace_clock_ms(a->cursors.keyspaces);
    if (k->flush_ms != 0) err = event_write(a, k, k->flush_ms - 1, ARCHIVE_EVENT_FLUSH);
    if (was_replaced) (void)hidden_name(RESTORE_OF_STANDBY, 0, k->name); /* It lost its name unseen. */
    if (last_ms != 0 && err == KV_OK) err = event_write(a, k, last_ms, ARCHIVE_EVENT_DROP);
    a->has_failed |= err != KV_OK;
    archive_keyspace_remove(&a->cursors, index);
    return err;
}

/* Opens the streams of a new or pending keyspace. It stays pending if they do not answer. */
static enum kv_err keyspace_open(struct archiver *a, struct archive_keyspace *k)
{
    archive_keyspace_clear(k);
    enum kv_err err = fetch_discover(a, k, a->base_first != 0 || base_current(a) != NULL);
    if (err == KV_OK) return KV_OK;
    archive_keyspace_clear(k);
    struct archive_cursor *whole = archive_cursor_insert(k, 0);
    a->has_failed |= whole == NULL;
    if (whole == NULL) return archive_no_memory(a->link);
    kv_key_start(k->kind, k->id, &whole->from);
    kv_key_end(k->kind, k->id, &whole->to);
    return err;
}

/* No base of this generation holds an omitted keyspace, so its return ends the generation. */
static enum kv_err keyspace_probe(struct archiver *a, struct archive_keyspace *k)
{
    enum kv_err err = fetch_discover(a, k, false);
    archive_keyspace_clear(k);
    if (err == KV_OK || err == KV_CURSOR_EXPIRED)
        return archive_fail(a->link, KV_CURSOR_EXPIRED, "keyspace %s is available again", k->name);
    return archive_is_transient(err) ? KV_OK : err;
}

/* A restore exchanges names. */
static void name_take(struct archive_keyspace *k, const struct kv_keyspace *found)
{
    (void)snprintf(k->name, sizeof k->name, "%.*s", (int)found->name.size, (const char *)found->name.data);
}

static enum kv_err keyspace_found(struct archiver *a, const struct kv_keyspace *found, bool probes)
{
    struct archive_keyspace *k = a->cursors.keyspaces;
    while (k < a->cursors.keyspaces + a->cursors.count && k->id != found->id) k++;
    bool is_new = k == a->cursors.keyspaces + a->cursors.count;
    if (!is_new) name_take(k, found);
    if (!is_new && archive_keyspace_is_omitted(k)) return probes ? keyspace_probe(a, k) : KV_OK;
    if (!is_new && !archive_keyspace_is_pending(k)) return KV_OK;
    if (is_new && (k = archive_keyspace_add(&a->cursors)) == NULL) return archive_no_memory(a->link);
    k->id = found->id;
    k->kind = found->kind;
    name_take(k, found);
    enum kv_err err = keyspace_open(a, k);
    if (archive_is_transient(err) && !a->has_failed) {
        memcpy(a->trouble, a->link->why, sizeof a->trouble);
        return KV_OK;
    }
    if (err != KV_OK && is_new) archive_keyspace_remove(&a->cursors, a->cursors.count - 1);
    return err;
}

/* The highest id would not do, since undoing a restore brings a lower one back. */
static uint32_t ap_digest_add(uint32_t digest, uint32_t id)
{
    enum { PRIME = 65599 };
    digest = (uint32_t)((uint64_t)digest * PRIME + id);
    return digest != 0 ? digest : 1;
}

/* The catalog's stream has just been read, so a keyspace that this misses is created after its cursor's time. */
static enum kv_err keyspaces_update(struct archiver *a)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    uint32_t count = 0;
    enum kv_err err = archive_keyspaces_read_all(a->link, &arena, &list, &count);
    for (uint32_t i = a->cursors.count; err == KV_OK && i-- > 1;) {
        const struct archive_keyspace *k = &a->cursors.keyspaces[i];
        bool is_listed = false, was_replaced = false;
        for (uint32_t n = 0; n < count; n++) {
            is_listed |= list[n].id == k->id;
            was_replaced |= kv_slice_eq(list[n].name, kv_str(k->name)) && kv_keyspace_first_id(&list[n]) <= k->id;
        }
        if (!is_listed) err = keyspace_dropped(a, i, was_replaced);
    }
    if (err == KV_OK) a->ap_keyspace = 0;
    bool probes = archive_now_ms(a->link) >= a->probe_ms;
    for (uint32_t n = 0; err == KV_OK && n < count; n++) {
        if (list[n].mode == KV_MODE_CP) err = keyspace_found(a, &list[n], probes);
        else if (!keyspace_is_hidden(&list[n])) a->ap_keyspace = ap_digest_add(a->ap_keyspace, list[n].id);
        if (list[n].id > a->keyspace_max) a->keyspace_max = list[n].id;
    }
    if (probes) a->probe_ms = archive_now_ms(a->link) + 2 * archiver_lag_after_ms(a);
    kv_arena_free(&arena);
    return err;
}

/* ---- bases ---- */

static bool is_restart_due(const struct archiver *a, const struct archive_base *current)
{
    const struct archive_state *s = &a->chunk.state;
    uint64_t every_ms = retention_base_every_ms(a->retention) / RESTARTS_MIN;
    if (every_ms > RESTART_MS) every_ms = RESTART_MS;
    return s->complete_ms >= (s->restart.first > current->first ? &s->restart : current)->from_ms + every_ms;
}

static enum kv_err base_advance(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    const struct archive_base *current = base_current(a);
    if (current != NULL && !archive_base_is_ready(current)) return KV_OK;
    if (a->base_first == 0) {
        bool needs_base = current == NULL || a->audit.damaged >= current->first ||
                          s->complete_ms >= current->from_ms + retention_base_every_ms(a->retention);
        if (!needs_base && !is_restart_due(a, current)) return KV_OK;
        a->base_first = s->sequence + 1;
        memset(&a->scan, 0, sizeof a->scan);
        a->scan.is_restart = !needs_base;
    }
    enum kv_err err = KV_OK;
    for (uint64_t until_ms = archive_now_ms(a->link) + PAGES_MS; err == KV_OK && archive_now_ms(a->link) < until_ms;)
        if ((err = fetch_page(a)) == KV_OK) err = archiver_write_if_full(a);
    a->has_more |= err == KV_OK || err == KV_NOT_FOUND;
    if (err != KV_NOT_FOUND) return err;
    if (!a->scan.is_restart && s->base_count == ARCHIVE_BASES_MAX)
        memmove(s->bases, s->bases + 1, --s->base_count * sizeof *s->bases);
    uint64_t from_ms = a->scan.latest_ms > s->complete_ms ? a->scan.latest_ms : s->complete_ms + 1;
    struct archive_base *taken = a->scan.is_restart ? &s->restart : &s->bases[s->base_count++];
    *taken = (struct archive_base){s->generation, a->base_first, s->sequence + 1, from_ms, 0, s->timeline};
    a->base_first = 0;
    return KV_OK;
}

/* ---- retention ---- */

/* Sets a->retention to the stored one, as `wanted` changes it. *read is the result of reading the stored one. */
static enum kv_err retention_choose(struct archiver *a, enum kv_err *read)
{
    struct retention wanted = a->options.wanted, stored = a->retention;
    if (stored.keep_ms == 0) stored = retention_infer(&a->chunk.state);
    *read = MUTANT(archive_forgets_retention) ? KV_NOT_FOUND : retention_read(a->link, &stored);
    if (*read != KV_OK && *read != KV_NOT_FOUND && *read != KV_CORRUPT) return *read;
    struct retention r = stored;
    if (wanted.keep_ms != 0) r.keep_ms = wanted.keep_ms;
    if (wanted.base_every_ms != 0) r.base_every_ms = wanted.base_every_ms;
    if (!retention_is_valid(r) && wanted.keep_ms != 0 && wanted.base_every_ms == 0) r.base_every_ms = 0;
    if (!retention_is_valid(r) && wanted.keep_ms == 0 && wanted.base_every_ms != 0)
        return archive_fail(a->link, KV_BAD_ARGUMENT, "--keep may be at most %d times --base-every",
                            RETENTION_BASES_MAX);
    if (*read == KV_OK && r.keep_ms != stored.keep_ms) a->replaced = stored;
    a->retention = r;
    return KV_OK;
}

/* Only a wanted retention may replace a stored one. */
static enum kv_err retention_store(struct archiver *a, enum kv_err read)
{
    bool is_wanted = a->options.wanted.keep_ms != 0 || a->options.wanted.base_every_ms != 0;
    if (read == KV_OK && !is_wanted) return KV_OK;
    enum kv_err err = retention_write(a->link, a->retention, is_wanted || read == KV_CORRUPT);
    if (err == KV_OK) a->options.wanted = (struct retention){0};
    a->lacks_room |= err == KV_IO;
    return err == KV_CONFLICT ? KV_OK : err;
}

/* Deletes all expired chunks before a stored chunk says that they have expired: see (2) of retention.h. */
static enum kv_err room_make(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    enum kv_err err = KV_OK;
    retention_expire(s, a->retention, wall_ms(a));
    while (err == KV_OK && retention_has_deletions(s) && !a->link->refuses_deletions)
        err = retention_delete(a->link, s, wall_ms(a));
    return err;
}

/* ---- rounds ---- */

static enum kv_err round_fetch(struct archiver *a)
{
    enum kv_err err = a->cursors.count == 0 ? generation_begin(a) : KV_OK;
    if (err == KV_OK) err = fetch_streams(a, 0, 1);
    if (err != KV_OK) return err;
    uint64_t catalog_ms = archive_keyspace_clock_ms(a->cursors.keyspaces);
    if (catalog_ms > kv_client_wall_ms(a->link->client) + TIMELINE_CLOCK_AHEAD_MS &&
        (err = archive_map_refresh(a->link)) == KV_OK &&
        catalog_ms > kv_client_wall_ms(a->link->client) + TIMELINE_CLOCK_AHEAD_MS)
        return archive_fail(a->link, KV_CURSOR_EXPIRED, "the cluster's time has been set back");
    if (err == KV_OK) err = keyspaces_update(a);
    bool has_all_keyspaces = err == KV_OK;
    if (archive_is_transient(err) && !a->has_failed) {
        memcpy(a->trouble, a->link->why, sizeof a->trouble);
        err = KV_OK;
    }
    if (err == KV_OK) err = fetch_streams(a, 1, a->cursors.count);
    if (err != KV_OK || !has_all_keyspaces) return err;
    return complete_advance(a, catalog_ms) ? base_advance(a) : KV_OK;
}

/* What the cluster refuses for now is only trouble. A chunk that was not written leaves the cursors ahead of the
 * archive, so that ends it. */
static enum kv_err tolerate(struct archiver *a, enum kv_err err)
{
    if (a->has_failed || !archive_is_transient(err)) return err;
    memcpy(a->trouble, a->link->why, sizeof a->trouble);
    return KV_OK;
}

/* Runs when the state is as stored. */
static enum kv_err upkeep(struct archiver *a)
{
    enum kv_err read = KV_OK;
    if (archive_now_ms(a->link) < a->upkeep_ms) return KV_OK;
    enum kv_err err = retention_choose(a, &read);
    if (err == KV_OK) err = retention_store(a, read);
    if (err == KV_OK) err = archive_audit_step(&a->audit, a->link, &a->chunk.state);
    uint64_t now_ms = archive_now_ms(a->link), pause_ms = now_ms - a->changed_ms;
    a->upkeep_ms = now_ms + (pause_ms < UPKEEP_MS ? UPKEEP_MS : pause_ms < IDLE_UPKEEP_MS ? pause_ms : IDLE_UPKEEP_MS);
    return err;
}

static enum kv_err locate(struct archiver *a)
{
    if (archive_now_ms(a->link) < a->locate_ms) return KV_OK;
    a->locate_ms = archive_now_ms(a->link) + UPKEEP_MS;
    return tolerate(a, timeline_locate(&a->timeline));
}

static bool has_news(const struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    return a->frames.size > 0 || a->has_more || a->has_gap || ready_first(s) != a->stored.ready_first ||
           s->lags.count != a->stored.lag_count || (s->complete_ms != 0 && s->complete_ms >= a->idle_due_ms);
}

static enum kv_err round_store(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    retention_expire(s, a->retention, wall_ms(a));
    enum kv_err err = chunk_write(a);
    if (err == KV_OK) err = tolerate(a, archive_head_write(a->link, s->sequence));
    if (err == KV_OK) err = tolerate(a, retention_delete(a->link, s, wall_ms(a)));
    return err == KV_OK ? tolerate(a, upkeep(a)) : err;
}

enum kv_err archiver_round(struct archiver *a)
{
    assert(!a->has_failed);
    a->has_more = a->has_gap = a->has_proof = false;
    a->trouble[0] = '\0';
    enum kv_err err = round_fetch(a);
    if (err == KV_CURSOR_EXPIRED) { /* if the cause is `unfollow` or another history, the chunk's claim fails */
        generation_end(a);
        err = KV_OK;
    }
    err = tolerate(a, err);
    if (err == KV_OK && has_news(a)) err = round_store(a);
    if (err == KV_OK && !a->has_more && a->has_stored)
        err = tolerate(a, archive_packer_step(&a->packer, a->link, &a->chunk.state));
    if (err == KV_OK) err = locate(a);
    if (err != KV_OK) return err;
    err = report_write(a);
    a->has_proof = err == KV_OK;
    return tolerate(a, err);
}

/* ---- opening ---- */

static bool is_of_cluster(const struct archiver *a)
{
    uint8_t cluster[sizeof a->chunk.state.cluster] = {0};
    (void)kv_client_cluster(a->link->client, cluster);
    return memcmp(a->chunk.state.cluster, cluster, sizeof cluster) == 0;
}

/* Reads the newest chunk, and then the report. KV_NOT_FOUND: there is no archive. */
static enum kv_err head_read(struct archiver *a)
{
    struct archive_link *l = a->link;
    uint64_t newest, head = 0;
    enum kv_err err = archive_newest_find(l, &newest);
    if (err == KV_OK && archive_head_read(l, &head) == KV_OK && head > newest &&
        (err = archive_newest_find(l, &newest)) == KV_OK && head > newest)
        return archive_fail(l, KV_CORRUPT,
                            "the newest chunks are missing; next: kvctl backup unfollow, and archive to a new place");
    if (err != KV_OK) return err;
    a->chunk.reading.unpacked = archive_group_of(l, newest).last;
    err = archive_chunk_read(l, newest, &a->chunk);
    if (err != KV_OK) return err == KV_NOT_FOUND ? KV_CORRUPT : err;
    timeline_set_head(&a->timeline, &a->chunk);
    return timeline_read(&a->timeline);
}

/* A new archive's first chunk comes before its report. So a report that was there before the place was found empty is
 * that of another archive, and of two processes that begin together, one becomes the spare. */
static enum kv_err archive_begin(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    *s = (struct archive_state){.oldest = 1, .timeline = 1};
    memcpy(s->id, a->new_id, sizeof s->id);
    (void)kv_client_cluster(a->link->client, s->cluster);
    enum kv_err err = timeline_require_unarchived(&a->timeline);
    if (err == KV_OK) err = chunk_write(a);
    return err == KV_OK ? archive_head_write(a->link, s->sequence) : err;
}

static enum kv_err archive_resume(struct archiver *a)
{
    if (!is_of_cluster(a))
        return archive_fail(a->link, KV_WRONG_CLUSTER,
                            "the archive is of another cluster; next: choose a new place, or kvctl backup adopt");
    bool parses = archive_cursors_decode(a->chunk.cursors, &a->cursors);
    a->chunk.state.omits_keyspaces = archive_cursors_omit(&a->cursors);
    if (parses) return KV_OK;
    return archive_fail(a->link, KV_CORRUPT, "the newest chunk does not parse");
}

/* Only the report remembers a backup of the AP keyspaces that was deleted while no archiver ran. */
static void ap_times_recall(struct archiver *a)
{
    struct archive_report r;
    if (a->options.ap_saved_ms != 0 || !archive_report_decode(kv_buf_slice(&a->timeline.note), &r)) return;
    a->options.ap_saved_ms = r.health.ap_saved_ms;
    a->options.ap_lost_ms = r.health.ap_lost_ms;
}

enum kv_err archiver_publish(struct archiver *a)
{
    enum kv_err err = pairing_publish(a->link, a->chunk.state.id, a->chunk.state.timeline, &a->pairing_digest);
    return err == KV_CLOSED ? err : KV_OK;
}

enum kv_err archiver_open(struct archiver *a)
{
    enum kv_err read = KV_OK;
    a->timeline.link = a->link;
    a->changed_ms = archive_now_ms(a->link);
    enum kv_err err = timeline_locate(&a->timeline);
    if (err == KV_OK) err = timeline_read(&a->timeline);
    if (err != KV_OK) return err;
    err = head_read(a);
    bool is_new = err == KV_NOT_FOUND;
    if (err == KV_OK || is_new) err = handover_check_role(a, !is_new);
    if (err == KV_OK) err = retention_choose(a, &read);
    if (err == KV_OK) err = is_new ? archive_begin(a) : archive_resume(a);
    if (err == KV_OK) err = timeline_prove(&a->timeline);
    if (err == KV_OK) ap_times_recall(a);
    if (err == KV_OK) err = handover_withdraw(a);
    if (err == KV_OK) err = tolerate(a, retention_store(a, read));
    if (err == KV_OK) err = archiver_publish(a); /* A standby that finds a base then finds the addresses too. */
    return err == KV_OK && a->lacks_room ? tolerate(a, room_make(a)) : err;
}

void archiver_close(struct archiver *a)
{
    archive_cursors_free(&a->cursors);
    kv_buf_free(&a->frames);
    kv_buf_free(&a->restore_events);
    archive_chunk_forget(&a->chunk);
    timeline_close(&a->timeline);
    archive_audit_close(&a->audit);
    *a = (struct archiver){.link = a->link,
                           .options = a->options,
                           .timeline = a->timeline,
                           .audit = a->audit,
                           .lacks_room = a->lacks_room};
}

static enum kv_err adoption_check(struct archiver *a)
{
    struct archive_link *l = a->link;
    bool grows = false;
    enum kv_err err = role_require_primary(l, "nothing is adopted");
    if (err == KV_OK) err = archive_watch_growth(l, &grows);
    if (err == KV_OK && grows)
        err = archive_fail(l, KV_CONDITION, "nothing is adopted: the archive still grows; next: stop its archiver");
    if (err == KV_OK) err = timeline_locate(&a->timeline);
    if (err == KV_OK) err = head_read(a);
    return err == KV_OK ? timeline_rival_check(&a->timeline, a->chunk.state.id) : err;
}

static bool is_own_timeline(const struct archiver *a)
{
    return is_of_cluster(a) && timeline_judge(&a->timeline) == TIMELINE_OWN;
}

/* The chunk has no cursors, so the next archiver begins a generation, and takes a base. */
static enum kv_err fork_write(struct archiver *a, enum timeline_cause cause)
{
    struct archive_state *s = &a->chunk.state;
    generation_end(a);
    s->timeline++;
    s->fork_generation = s->generation;
    (void)kv_client_cluster(a->link->client, s->cluster);
    enum kv_err err = timeline_cause_write(a->link, s->timeline, cause);
    return err == KV_OK ? archiver_store(a) : err;
}

enum kv_err archiver_adopt(struct archiver *a, bool *has_forked)
{
    a->timeline.link = a->link;
    enum kv_err err = adoption_check(a);
    *has_forked = err == KV_OK && !is_own_timeline(a);
    return *has_forked ? fork_write(a, TIMELINE_BY_ADOPTION) : err;
}

/* A primary that has yielded forks even from its own timeline, since that withdraws its offer. */
enum kv_err archiver_succeed(struct archiver *a, uint64_t offered)
{
    enum { TRIES_MAX = 20 };
    const struct archive_state *s = &a->chunk.state;
    enum kv_err err = KV_CONFLICT;
    for (uint32_t tries = 0; err == KV_CONFLICT && tries < (offered != 0 ? 1 : TRIES_MAX); tries++) {
        archiver_close(a);
        a->timeline.link = a->link;
        err = timeline_locate(&a->timeline);
        if (err == KV_OK) err = head_read(a);
        if (err != KV_OK || (is_own_timeline(a) && s->fork_generation == s->generation)) break;
        if (offered != 0 && s->sequence != offered) err = KV_CONFLICT;
        else err = fork_write(a, offered != 0 ? TIMELINE_BY_SWITCHOVER : TIMELINE_BY_PROMOTION);
    }
    if (err == KV_CONFLICT)
        err = archive_fail(a->link, err, offered != 0 ? "the primary has withdrawn its offer" : ARCHIVE_RIVAL_WHY);
    if (err != KV_CLOSED && a->timeline.note.size > 0) {
        char why[ARCHIVE_WHY_BYTES];
        memcpy(why, a->link->why, sizeof why);
        (void)timeline_retire(a->link, false);
        memcpy(a->link->why, why, sizeof why);
    }
    return err;
}

enum kv_err archiver_await_turn(struct archive_link *l, uint32_t timeline)
{
    for (bool grows = true, has_ended = false;;) {
        enum kv_err err = timeline_find_end(l, timeline, &has_ended);
        if (err == KV_OK && !has_ended) err = archive_watch_growth(l, &grows);
        if (err != KV_OK || has_ended || !grows) return err;
    }
}

/* The report goes first, so that a running archiver stops instead of beginning a generation. */
enum kv_err archiver_retire(struct archive_link *l)
{
    struct kv_key key;
    uint32_t generation = 0;
    enum kv_err err = timeline_retire(l, true);
    if (err == KV_OK) err = pairing_revoke(l);
    if (err == KV_OK) err = fetch_generation(l, &generation);
    if (err != KV_OK || generation == 0) return err;
    err = archive_map_refresh(l);
    for (uint32_t i = 0; err == KV_OK && i < kv_client_map(l->client)->partition_count; i++) {
        archive_key_set(&key, kv_client_map(l->client)->partitions[i].from);
        err = fetch_sync_one(l, kv_key_slice(&key), generation + generation % 2);
    }
    return err;
}
