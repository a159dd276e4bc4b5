#include "server/backup/archive/client/archiver.h"

#include <stdio.h>

#include "client/base/mutant.h"

enum {
    CHUNK_BYTES = 8 << 20,
    SPARE_MS = 5000,
    PAGES_MS = 700,        /* of a round */
    DELETIONS_MAX = 16,    /* of a round */
    RESTART_MS = 300000,   /* between restart points, */
    RESTARTS_MIN = 8,      /* unless that leaves fewer between two bases */
    CLOCK_AHEAD_MS = 60000 /* beyond it a new generation takes the time anew */
};

static enum kv_err out_of_memory(struct archiver *a)
{
    return archive_fail(a->link, KV_NO_MEMORY, "out of memory");
}

/* ---- chunks ---- */

static enum kv_err event_write(struct archiver *a, const struct archive_keyspace *k, uint64_t time_ms, bool is_drop)
{
    struct archive_event e = {.time_ms = time_ms, .is_drop = is_drop};
    char name[ARCHIVE_NAME_BYTES];
    memcpy(e.keyspace, k->name, sizeof e.keyspace);
    archive_event_name(&e, name);
    enum kv_err err = a->link->store->create(a->link->context, name, kv_str("\n"));
    return err == KV_CONFLICT ? KV_OK : err;
}

/* Between generations a chunk must prove that no other process has taken over, whose generation this one would end. */
static enum kv_err chunk_write(struct archiver *a)
{
    struct archive_chunk *c = &a->chunk;
    struct kv_buf cursors = {0};
    enum kv_err err = KV_OK;
    for (struct archive_keyspace *k = a->cursors.keyspaces; k < a->cursors.keyspaces + a->cursors.count; k++) {
        if (k->flush_ms != 0 && err == KV_OK) err = event_write(a, k, k->flush_ms - 1, false);
        k->flush_ms = 0;
    }
    archive_cursors_encode(&a->cursors, &cursors);
    c->state.sequence++;
    memcpy(c->state.previous, c->hash, sizeof c->hash);
    c->cursors = kv_buf_slice(&cursors);
    c->frames = kv_buf_slice(&a->frames);
    if (err == KV_OK) err = cursors.failed || a->frames.failed ? out_of_memory(a) : archive_chunk_write(a->link, c);
    if (err == KV_OK && a->cursors.count == 0) err = archive_chunk_confirm(a->link, c);
    if (err == KV_OK) archive_cursors_mark_stored(&a->cursors);
    a->has_failed |= err != KV_OK;
    c->cursors = c->frames = kv_slice(NULL, 0);
    kv_buf_clear(&a->frames);
    kv_buf_free(&cursors);
    return err;
}

enum kv_err archiver_write_if_full(struct archiver *a)
{
    return a->frames.size < CHUNK_BYTES ? KV_OK : chunk_write(a);
}

/* ---- the note ---- */

/* KV_CONDITION: the note is another archive's, and fresh. */
static enum kv_err rival_check(struct archiver *a)
{
    struct archive_note other;
    uint64_t now_ms = kv_client_wall_ms(a->link->client);
    if (!archive_note_decode(kv_buf_slice(&a->note), &other) ||
        memcmp(other.id, a->chunk.state.id, sizeof other.id) == 0 || other.heard_ms + ARCHIVER_SILENCE_MS <= now_ms ||
        other.heard_ms >= now_ms + CLOCK_AHEAD_MS)
        return KV_OK;
    return archive_fail(a->link, KV_CONDITION,
                        "the cluster is being archived to another place; next: kvctl backup unfollow");
}

/* Writes the note unless another archive's is fresh, or it has been removed since this one wrote it. */
static enum kv_err note_write(struct archiver *a)
{
    struct archive_link *l = a->link;
    const struct archive_base *newest = archive_base_newest(&a->chunk.state);
    struct archive_note own = {.heard_ms = kv_client_wall_ms(l->client), .moment_ms = newest ? newest->to_ms : 0};
    struct kv_buf bytes = {0};
    memcpy(own.id, a->chunk.state.id, sizeof own.id);
    archive_note_encode(&own, &bytes);
    struct kv_slice wanted = kv_buf_slice(&bytes);
    enum kv_err err = bytes.failed ? out_of_memory(a) : KV_OK;
    if (a->has_had_note && a->note.size == 0) kv_buf_append_u8(&a->note, 0); /* matches no note, nor the lack of one */
    for (uint32_t tries = 0; err == KV_OK && tries < 2; tries++) {
        err = archive_note_swap(l, ARCHIVE_NOTE_ARCHIVER, kv_buf_slice(&a->note), &wanted, &a->note);
        if (err != KV_OK || kv_slice_eq(kv_buf_slice(&a->note), wanted)) break;
        if (a->note.size == 0 && a->has_had_note)
            err = archive_fail(l, KV_CONDITION, "kvctl backup unfollow has ended it");
        else err = rival_check(a);
    }
    a->has_had_note |= err == KV_OK;
    kv_buf_free(&bytes);
    return err;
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
    s->complete_ms = 0;
    err = chunk_write(a);
    struct archive_keyspace *catalog = err == KV_OK ? archive_keyspace_add(&a->cursors) : NULL;
    if (catalog == NULL) return err == KV_OK ? out_of_memory(a) : err;
    err = fetch_discover(a, catalog, false);
    if (err != KV_OK) archive_keyspace_remove(&a->cursors, 0);
    return err;
}

static enum kv_err generation_end(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    memcpy(a->trouble, a->link->why, sizeof a->trouble);
    a->has_gap = true;
    a->base_first = 0;
    if (s->base_count > 0 && !archive_base_is_ready(&s->bases[s->base_count - 1])) s->base_count--;
    archive_cursors_free(&a->cursors);
    return KV_OK;
}

static const struct archive_base *base_current(const struct archiver *a)
{
    const struct archive_state *s = &a->chunk.state;
    return s->base_count > 0 && s->bases[s->base_count - 1].generation == s->generation ? &s->bases[s->base_count - 1]
                                                                                        : NULL;
}

/* Its last changes went with it. A second reading of the catalog tells a time by which it was gone. */
static enum kv_err keyspace_dropped(struct archiver *a, uint32_t index)
{
    enum kv_err err = fetch_streams(a, 0, 1);
    if (err != KV_OK || a->trouble[0] != '\0') return err == KV_OK ? KV_UNAVAILABLE : err;
    struct archive_keyspace *k = &a->cursors.keyspaces[index];
    uint64_t clock_ms = archive_keyspace_clock_ms(k), last_ms = clock_ms > 0 ? clock_ms - 1 : 0;
    if (last_ms < a->chunk.state.complete_ms) last_ms = a->chunk.state.complete_ms;
    archive_frame_put_record(&a->frames, ARCHIVE_FRAME_DROPPED, k->id, &(struct archive_record){.time_ms = last_ms});
    a->cursors.resume_ms = archive_keyspace_clock_ms(a->cursors.keyspaces);
    if (k->flush_ms != 0) err = event_write(a, k, k->flush_ms - 1, false);
    if (last_ms != 0 && err == KV_OK) err = event_write(a, k, last_ms, true);
    a->has_failed |= err != KV_OK;
    archive_keyspace_remove(&a->cursors, index);
    return err;
}

static enum kv_err keyspace_found(struct archiver *a, const struct kv_keyspace *found)
{
    for (uint32_t i = 0; i < a->cursors.count; i++)
        if (a->cursors.keyspaces[i].id == found->id) return KV_OK;
    struct archive_keyspace *k = archive_keyspace_add(&a->cursors);
    if (k == NULL) return out_of_memory(a);
    *k = (struct archive_keyspace){.id = found->id, .kind = found->kind};
    (void)snprintf(k->name, sizeof k->name, "%.*s", (int)found->name.size, (const char *)found->name.data);
    enum kv_err err = fetch_discover(a, k, a->base_first != 0 || base_current(a) != NULL);
    if (err != KV_OK) archive_keyspace_remove(&a->cursors, a->cursors.count - 1);
    return err;
}

/* The catalog's stream has just been read, so a keyspace that this misses is created after its cursor's time. */
static enum kv_err keyspaces_update(struct archiver *a)
{
    struct archive_call c = {.op = KV_OP_KSLIST};
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    uint32_t count = 0;
    enum kv_err err = archive_call_run(a->link, &c);
    if (err == KV_OK && kv_keyspace_list_decode(kv_buf_slice(&c.reply), &arena, &list, &count) != KV_OK)
        err = archive_fail(a->link, KV_MALFORMED, "the list of keyspaces does not parse");
    for (uint32_t i = a->cursors.count; err == KV_OK && i-- > 1;) {
        bool is_listed = false;
        for (uint32_t n = 0; n < count; n++) is_listed |= list[n].id == a->cursors.keyspaces[i].id;
        if (!is_listed) err = keyspace_dropped(a, i);
    }
    if (err == KV_OK) a->ap_keyspace = 0;
    for (uint32_t n = 0; err == KV_OK && n < count; n++) {
        if (list[n].mode == KV_MODE_CP) err = keyspace_found(a, &list[n]);
        else if (list[n].id > a->ap_keyspace) a->ap_keyspace = list[n].id;
    }
    kv_arena_free(&arena);
    archive_call_free(&c);
    return err;
}

/* Records of a cursor's own millisecond may still come. */
static void complete_advance(struct archiver *a, uint64_t catalog_ms)
{
    struct archive_state *s = &a->chunk.state;
    uint64_t clock_ms = catalog_ms;
    for (uint32_t i = 0; i < a->cursors.count; i++) {
        uint64_t own_ms = archive_keyspace_clock_ms(&a->cursors.keyspaces[i]);
        if (own_ms < clock_ms && !MUTANT(archive_complete_early)) clock_ms = own_ms;
    }
    if (clock_ms <= s->complete_ms || clock_ms <= a->cursors.resume_ms) return;
    s->complete_ms = clock_ms - 1;
    for (struct archive_base *b = s->bases; b < s->bases + s->base_count; b++)
        if (b->generation == s->generation) b->to_ms = s->complete_ms;
}

/* ---- bases ---- */

static bool is_restart_due(const struct archiver *a, const struct archive_base *current)
{
    const struct archive_state *s = &a->chunk.state;
    uint64_t every_ms = a->base_every_ms / RESTARTS_MIN < RESTART_MS ? a->base_every_ms / RESTARTS_MIN : RESTART_MS;
    return s->complete_ms >= (s->restart.first > current->first ? &s->restart : current)->from_ms + every_ms;
}

static enum kv_err base_advance(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    const struct archive_base *current = base_current(a);
    if (a->base_first == 0) {
        bool needs_base = current == NULL || s->complete_ms >= current->from_ms + a->base_every_ms;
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
    *taken = (struct archive_base){s->generation, a->base_first, s->sequence + 1, from_ms, 0};
    a->base_first = 0;
    return KV_OK;
}

/* The newest base that is ready stays. One wrong clock, here or in the cluster, deletes nothing early. */
static void bases_expire(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    uint64_t now_ms = env_wall_ms(kv_client_env(a->link->client));
    if (s->complete_ms < now_ms) now_ms = s->complete_ms;
    while (s->base_count > 1 && archive_base_is_ready(&s->bases[1])) {
        uint64_t needed_ms = s->bases[0].to_ms < s->bases[1].from_ms ? s->bases[0].to_ms : s->bases[1].from_ms;
        if (needed_ms + a->keep_ms >= now_ms) break;
        memmove(s->bases, s->bases + 1, --s->base_count * sizeof *s->bases);
    }
}

/* Only what the stored state no longer needs. */
static enum kv_err chunks_delete(struct archiver *a)
{
    struct archive_state *s = &a->chunk.state;
    char name[ARCHIVE_NAME_BYTES];
    enum kv_err err = KV_OK;
    for (uint32_t i = 0; err == KV_OK && i < DELETIONS_MAX && s->base_count > 0 && s->oldest < s->bases[0].first; i++) {
        archive_chunk_name(s->oldest, name);
        err = a->link->store->remove(a->link->context, name);
        s->oldest += err == KV_OK;
    }
    return err;
}

/* ---- rounds ---- */

static enum kv_err round_fetch(struct archiver *a)
{
    enum kv_err err = a->cursors.count == 0 ? generation_begin(a) : KV_OK;
    if (err == KV_OK) err = fetch_streams(a, 0, 1);
    if (err != KV_OK) return err;
    uint64_t catalog_ms = archive_keyspace_clock_ms(a->cursors.keyspaces);
    if (catalog_ms > kv_client_wall_ms(a->link->client) + CLOCK_AHEAD_MS &&
        (err = archive_map_refresh(a->link)) == KV_OK &&
        catalog_ms > kv_client_wall_ms(a->link->client) + CLOCK_AHEAD_MS)
        return archive_fail(a->link, KV_CURSOR_EXPIRED, "the cluster's time has been set back");
    if (err == KV_OK) err = keyspaces_update(a);
    bool has_all_keyspaces = err == KV_OK;
    if (archive_is_transient(err) && !a->has_failed) {
        memcpy(a->trouble, a->link->why, sizeof a->trouble);
        err = KV_OK;
    }
    if (err == KV_OK) err = fetch_streams(a, 1, a->cursors.count);
    if (err != KV_OK || !has_all_keyspaces) return err;
    complete_advance(a, catalog_ms);
    return base_advance(a);
}

/* What the cluster refuses for now is only trouble. A chunk that was not written leaves the cursors ahead of the
 * archive, so that ends it. */
static enum kv_err tolerate(struct archiver *a, enum kv_err err)
{
    if (a->has_failed || !archive_is_transient(err)) return err;
    memcpy(a->trouble, a->link->why, sizeof a->trouble);
    return KV_OK;
}

enum kv_err archiver_round(struct archiver *a)
{
    assert(!a->has_failed);
    a->has_more = a->has_gap = false;
    a->trouble[0] = '\0';
    uint64_t complete_ms = a->chunk.state.complete_ms;
    enum kv_err err = round_fetch(a);
    if (err == KV_CURSOR_EXPIRED) { /* `unfollow`, or another archive, may be the cause */
        (void)generation_end(a);
        err = note_write(a);
    }
    err = tolerate(a, err);
    bool has_news = a->frames.size > 0 || a->chunk.state.complete_ms != complete_ms || a->has_more || a->has_gap;
    if (err != KV_OK || !has_news) return err;
    bases_expire(a);
    err = chunk_write(a);
    if (err == KV_OK) err = tolerate(a, archive_head_write(a->link, a->chunk.state.sequence));
    if (err == KV_OK) err = tolerate(a, chunks_delete(a));
    return err == KV_OK ? tolerate(a, note_write(a)) : err;
}

/* A new archive's first chunk comes before its note. So a note that was there before the place was found empty is that
 * of another place, and of two processes that begin together, one becomes the spare. */
enum kv_err archiver_open(struct archiver *a)
{
    struct archive_link *l = a->link;
    struct archive_state *s = &a->chunk.state;
    uint8_t cluster[sizeof s->cluster] = {0};
    enum kv_err err = archive_map_refresh(l);
    if (err == KV_OK) err = archive_note_swap(l, ARCHIVE_NOTE_ARCHIVER, kv_str(""), NULL, &a->note);
    if (err != KV_OK) return err;
    (void)kv_client_cluster(l->client, cluster);
    uint64_t newest;
    err = archive_newest_find(l, &newest);
    if (err == KV_NOT_FOUND) {
        *s = (struct archive_state){.oldest = 1};
        memcpy(s->id, a->new_id, sizeof s->id);
        memcpy(s->cluster, cluster, sizeof cluster);
        err = rival_check(a);
        if (err == KV_OK) err = chunk_write(a);
        if (err == KV_OK) err = archive_head_write(l, s->sequence);
        return err == KV_OK ? note_write(a) : err;
    }
    uint64_t head = 0;
    if (err == KV_OK && archive_head_read(l, &head) == KV_OK && head > newest &&
        (err = archive_newest_find(l, &newest)) == KV_OK && head > newest)
        return archive_fail(l, KV_CORRUPT, "the newest chunks are missing; next: archive to a new place");
    if (err == KV_OK) err = archive_chunk_read(l, newest, &a->chunk);
    kv_buf_clear(&a->note); /* note_write() judges only a note that it has not expected */
    if (err != KV_OK) return err;
    if (memcmp(s->cluster, cluster, sizeof cluster) != 0)
        return archive_fail(l, KV_WRONG_CLUSTER, "the archive is of another cluster; next: choose a new place");
    if (!archive_cursors_decode(a->chunk.cursors, &a->cursors))
        return archive_fail(l, KV_CORRUPT, "the newest chunk does not parse");
    return note_write(a);
}

void archiver_close(struct archiver *a)
{
    archive_cursors_free(&a->cursors);
    kv_buf_free(&a->frames);
    kv_buf_free(&a->note);
    kv_buf_free(&a->chunk.bytes);
    *a = (struct archiver){.link = a->link, .keep_ms = a->keep_ms, .base_every_ms = a->base_every_ms};
}

enum kv_err archiver_await_turn(struct archive_link *l)
{
    uint64_t seen = 0, newest = 0;
    enum kv_err err = archive_newest_find(l, &newest);
    while (err == KV_OK && newest != seen) {
        seen = newest;
        err = archive_pause(l, SPARE_MS);
        if (err == KV_OK) err = archive_newest_find(l, &newest);
    }
    return err;
}

/* The note goes first, so that a running archiver stops instead of beginning a generation. */
enum kv_err archiver_retire(struct archive_link *l)
{
    enum { TRIES_MAX = 10 };
    struct kv_buf note = {0};
    struct kv_slice none = kv_str("");
    struct kv_key key;
    uint32_t generation = 0, tries = 0;
    enum kv_err err;
    do err = archive_note_swap(l, ARCHIVE_NOTE_ARCHIVER, kv_buf_slice(&note), &none, &note);
    while (err == KV_OK && note.size > 0 && ++tries < TRIES_MAX);
    if (err == KV_OK && note.size > 0) err = archive_fail(l, KV_BUSY, "the archiver goes on; next: stop it first");
    kv_buf_free(&note);
    if (err == KV_OK) err = fetch_generation(l, &generation);
    if (err != KV_OK || generation == 0) return err;
    err = archive_map_refresh(l);
    for (uint32_t i = 0; err == KV_OK && i < kv_client_map(l->client)->partition_count; i++) {
        archive_key_set(&key, kv_client_map(l->client)->partitions[i].from);
        err = fetch_sync_one(l, kv_key_slice(&key), generation + generation % 2);
    }
    return err;
}
