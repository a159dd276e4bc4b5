#include <inttypes.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "client/base/text.h"
#include "tools/kvctl/output.h"
#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/archive/drain.h"
#include "tools/recovery/commands/archive.h"
#include "tools/recovery/standby/handover.h"
#include "tools/recovery/standby/role_row.h"

/* The archiver keeps nothing in memory that it needs, so a signal simply ends the process. */
enum { RETRY_MS = 2000, DRAIN_MS = 15000, THIN_RETRY_MS = 60000, DELETION_RETRY_MS = 3600 * 1000 };

#define NO_OBJECT "deletion-check" /* Deleting it shows whether the store allows deletions. */

struct follower {
    struct session *session;
    const struct args *args;
    struct archiver archiver;
    struct ap_saver *saver;
    uint64_t oldest_ms, announced_ms; /* the start of the oldest base, and of the newest, as last seen */
    uint64_t pruned_first;            /* The oldest base began with this chunk when objects were last pruned. */
    bool has_yielded;                 /* A switchover has begun, so the archiver is opened again at once. */
    uint64_t damaged;                 /* the chunk that was last told of */
    uint64_t thinned_ms, thin_retry_ms; /* the newest AP backup when they were last thinned out, and the next attempt */
    uint64_t refused_ms;                /* when the store last refused a deletion; 0: it has not */
    uint32_t omitted_count;             /* of keyspaces, as last told */
};

static int duration_get(struct kvctl *k, const struct args *a, const char *name, uint64_t *ms)
{
    const char *text = args_get(a, name);
    uint64_t ns;
    if (text == NULL) return EXIT_OK;
    if (!kv_parse_duration(text, &ns) || ns < KV_SECONDS(1))
        return kvctl_usage(k, "--%s %s: not a duration of at least 1s, such as 12h or 7d", name, text);
    *ms = ns / KV_MS(1);
    return EXIT_OK;
}

static int options_read(struct kvctl *k, const struct args *a, struct retention *out)
{
    if (args_get(a, "keyspace") != NULL) return kvctl_usage(k, "an archive holds all keyspaces: leave out --keyspace");
    int code = duration_get(k, a, "keep", &out->keep_ms);
    if (code == EXIT_OK) code = duration_get(k, a, "base-every", &out->base_every_ms);
    if (code != EXIT_OK || retention_is_valid(*out)) return code;
    return kvctl_usage(k, "--keep may be at most %d times --base-every", RETENTION_BASES_MAX);
}

static int place_check(struct session *s)
{
    bool is_archive = false, has_objects = false;
    enum kv_err err = dest_has_objects(s->dest, "", &has_objects);
    int code = err == KV_OK ? archive_detect(s->k, s->dest, &is_archive) : backup_dest_fail(s->k, s->dest, err);
    if (code != EXIT_OK || is_archive || !has_objects) return code;
    return kvctl_usage(s->k, "%s is neither empty nor an archive; next: name a new directory", s->dest->location);
}

/* Checks that the store keeps two writers apart, before the archive or the cluster is changed. A new place or a full
 * store gives no proof here, and then the session takes it from the first object that it creates. */
static enum kv_err exclusion_check(struct session *s)
{
    char name[ARCHIVE_NAME_BYTES];
    struct kv_buf chunk = {0};
    uint64_t newest;
    enum kv_err err = archive_newest_find(&s->link, &newest);
    archive_chunk_name(newest, name);
    if (err == KV_OK) err = s->link.store->get(s, name, &chunk);
    if (err == KV_OK) err = session_stored(s, dest_prove_exclusive(s->dest, name, kv_buf_slice(&chunk)));
    s->is_exclusive = err == KV_OK;
    kv_buf_free(&chunk);
    return err == KV_NOT_FOUND || err == KV_IO ? KV_OK : err;
}

/* The right to delete may be granted later, so it is tried again now and then. */
static void deletions_review(struct follower *f)
{
    struct session *s = f->session;
    if (!s->link.refuses_deletions) return;
    if (f->refused_ms == 0) {
        kvctl_say(s->k,
                  "%s refuses deletions; archiving goes on, but expired objects stay; next: allow s3:DeleteObject, or "
                  "let a lifecycle rule remove them",
                  s->dest->location);
        f->refused_ms = kvctl_now_ms();
    } else if (kvctl_now_ms() >= f->refused_ms + DELETION_RETRY_MS) {
        f->refused_ms = 0;
        s->link.refuses_deletions = false;
        (void)archive_remove(&s->link, NO_OBJECT);
    }
}

static void event_prune(void *argument, const char *name)
{
    const struct follower *f = argument;
    struct archive_event e;
    if (archive_event_parse(name, &e) && e.time_ms + 1 < f->oldest_ms) (void)archive_remove(&f->session->link, name);
}

/* Events and AP backups are deleted after the chunks of their time, so a lease keeps them too. What fails to be deleted
 * is tried again with the next base. */
static void objects_prune(struct follower *f)
{
    const struct archive_state *state = &f->archiver.chunk.state;
    struct session *s = f->session;
    if (archive_base_newest(state) == NULL || retention_has_deletions(state) ||
        state->bases[0].first == f->pruned_first)
        return;
    bool has_expired = f->pruned_first != 0;
    f->pruned_first = state->bases[0].first;
    f->oldest_ms = UINT64_MAX;
    uint64_t latest_ms = kv_client_wall_ms(s->link.client);
    for (const struct archive_base *b = state->bases; b < state->bases + state->base_count; b++) {
        if (b->from_ms < f->oldest_ms)
            f->oldest_ms = b->from_ms; /* After a wrong clock their times are out of order. */
        archive_clock_raise(&latest_ms, b->to_ms);
    }
    (void)s->link.store->list(s, ARCHIVE_EVENTS, NULL, event_prune, f);
    struct ap_backup kept;
    if (ap_backup_at(s, state->bases[0].timeline, f->oldest_ms, &kept) == KV_OK)
        (void)ap_backups_prune(s, state->bases[0].timeline, 0, kept.time_ms);
    /* Backups that are dated in the future expire with the last base that has such a time. */
    if (has_expired) (void)ap_backups_prune(s, state->timeline, latest_ms + 3 * TIMELINE_CLOCK_AHEAD_MS, UINT64_MAX);
}

static void ap_thin(struct follower *f)
{
    const struct archiver *a = &f->archiver;
    if (a->options.ap_saved_ms == f->thinned_ms || kvctl_now_ms() < f->thin_retry_ms) return;
    uint64_t now_ms = kv_client_wall_ms(f->session->link.client);
    if (ap_backups_thin(f->session, retention_base_every_ms(a->retention), now_ms) == KV_OK)
        f->thinned_ms = a->options.ap_saved_ms;
    else f->thin_retry_ms = kvctl_now_ms() + THIN_RETRY_MS;
}

static void omissions_tell(struct follower *f)
{
    const struct archive_cursors *c = &f->archiver.cursors;
    uint32_t count = 0;
    for (uint32_t i = 0; i < c->count; i++) count += archive_keyspace_is_omitted(&c->keyspaces[i]);
    for (uint32_t i = 0; i < c->count && count > f->omitted_count; i++)
        if (archive_keyspace_is_omitted(&c->keyspaces[i]))
            kvctl_say(f->session->k, "keyspace %s is unavailable, and is not archived until it is back",
                      c->keyspaces[i].name);
    f->omitted_count = count;
}

static void news_tell(struct follower *f)
{
    struct archiver *a = &f->archiver;
    const struct archive_base *newest = archive_base_newest(&a->chunk.state);
    struct session *s = f->session;
    if (a->has_gap) kvctl_say(s->k, "the archive has a gap, and a new base begins: %s", a->trouble);
    else session_warn(s, a->trouble);
    if (a->audit.damaged > f->damaged)
        kvctl_say(s->k, "chunk %" PRIu64 " is missing or damaged; next: kvctl backup verify", a->audit.damaged);
    f->damaged = a->audit.damaged;
    if (newest == NULL) return;
    if (newest->from_ms != f->announced_ms && newest->generation == a->chunk.state.generation && !s->k->quiet)
        kvctl_say(s->k, "archiving to %s; its newest base is of %s", s->dest->location,
                  moment_text(newest->from_ms).text);
    f->announced_ms = newest->from_ms;
}

static enum kv_err handover_result(struct follower *f, int code)
{
    if (code == EXIT_OK) return KV_OK;
    return archive_fail(&f->session->link, code == EXIT_INTERRUPTED ? KV_CLOSED : KV_UNAVAILABLE,
                        "its AP keyspaces cannot be saved whole");
}

static enum kv_err handover_prepare(void *context)
{
    struct follower *f = context;
    ap_saver_await(f->saver);
    kvctl_say(f->session->k, "a standby asks for a switchover");
    return handover_result(f, f->archiver.ap_keyspace != 0 ? ap_require_nodes(f->session->k) : EXIT_OK);
}

/* Once every node knows the role, none acknowledges an AP write any more. */
static enum kv_err handover_save_ap(void *context)
{
    struct follower *f = context;
    int code = session_await_role(f->session, f->archiver.ap_keyspace != 0);
    if (code == EXIT_OK && f->archiver.ap_keyspace != 0) code = ap_save_now(f->saver, f->session, &f->archiver);
    return handover_result(f, code);
}

/* Returns KV_CLOSED after a signal. */
static enum kv_err rounds_run(struct follower *f)
{
    struct archiver *a = &f->archiver;
    struct session *s = f->session;
    enum kv_err err = KV_OK;
    if (a->replaced.keep_ms != 0)
        kvctl_say(s->k, "the archive now reaches back %s instead of %s", duration_text(a->retention.keep_ms).text,
                  duration_text(a->replaced.keep_ms).text);
    if (a->trouble[0] != '\0') session_warn(s, a->trouble);
    if (a->lacks_room) objects_prune(f);
    (void)archive_remove(&s->link, NO_OBJECT);
    while (err == KV_OK) {
        uint64_t began_ms = kvctl_now_ms(), wall_ms = kv_client_wall_ms(s->link.client);
        err = archiver_round(a);
        if (err != KV_OK) break;
        deletions_review(f);
        omissions_tell(f);
        news_tell(f);
        if (a->has_proof) objects_prune(f);
        if (a->has_proof && ap_saver_tick(&f->saver, s, f->args, a, wall_ms) != EXIT_OK) return KV_CLOSED;
        if (a->has_proof) ap_thin(f);
        if (a->has_proof) err = handover_offer(a, &(struct handover_ops){handover_prepare, handover_save_ap, f});
        f->has_yielded = err != KV_OK;
        if (err != KV_OK) break;
        uint64_t took_ms = kvctl_now_ms() - began_ms;
        if (!a->has_more && took_ms < ARCHIVER_ROUND_MS)
            err = archive_pause(&s->link, (uint32_t)(ARCHIVER_ROUND_MS - took_ms));
    }
    return err;
}

/* A first start fails at once, for whoever typed it. Later, an absent store or cluster is waited for. */
static int archive(struct follower *f)
{
    struct session *s = f->session;
    for (bool has_run = false;;) {
        randombytes_buf(f->archiver.new_id, sizeof f->archiver.new_id);
        enum kv_err err = exclusion_check(s);
        if (err == KV_OK) err = archiver_open(&f->archiver);
        has_run |= err == KV_OK;
        if (err == KV_OK) err = rounds_run(f);
        uint8_t id[ARCHIVE_ID_BYTES];
        uint32_t timeline = f->archiver.chunk.state.timeline;
        bool has_ended = false, has_yielded = f->has_yielded;
        memcpy(id, f->archiver.chunk.state.id, sizeof id);
        archiver_close(&f->archiver);
        f->has_yielded = false;
        if (err == KV_CONFLICT && timeline_find_end(&s->link, timeline, &has_ended) == KV_OK && !has_ended)
            kvctl_say(s->k, "another process is writing this archive; this one takes over if it stops");
        if (err == KV_CONFLICT && (err = archiver_await_turn(&s->link, timeline)) == KV_OK) continue;
        if (err == KV_CLOSED) return EXIT_INTERRUPTED;
        if (err == KV_CONDITION && session_must_swap(s, id, true)) return SITE_SWAPS;
        if (!has_run || !archive_is_transient(err)) return session_fail(s, err);
        session_warn(s, s->link.why);
        if (!has_yielded) (void)archive_pause(&s->link, RETRY_MS);
    }
}

int archiver_serve(struct session *s, const struct args *a)
{
    struct follower *f = calloc(1, sizeof *f);
    if (f == NULL) return EXIT_INTERNAL;
    f->session = s;
    f->args = a;
    f->archiver.link = &s->link;
    s->link.place = kv_hash64(kv_str(s->dest->location), 0);
    int code = options_read(s->k, a, &f->archiver.options.wanted);
    if (code == EXIT_OK) code = place_check(s);
    if (code == EXIT_OK) code = session_connect(s);
    if (code == EXIT_OK) code = archive(f);
    ap_saver_free(f->saver);
    free(f);
    return code;
}

static int follow(struct session *s, const struct args *a)
{
    return site_serve(s, a, true);
}

int archive_follow_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    return session_run(k, a, words[0], SESSION_CREATES_DEST, follow);
}

static int adoption_print(struct kvctl *k, uint32_t timeline, bool has_forked)
{
    if (k->format == FORMAT_JSON) {
        struct kv_buf line = {0};
        struct kv_json json = output_record(&line);
        kv_json_u64(&json, "timeline", timeline);
        kv_json_bool(&json, "new", has_forked);
        return nodes_record_print(k, &json);
    }
    if (has_forked) printf("timeline %u begins, and earlier moments stay; next: kvctl backup follow\n", timeline);
    else printf("nothing is changed: timeline %u is this cluster's already\n", timeline);
    return EXIT_OK;
}

static int adopt(struct session *s, const struct args *)
{
    bool has_forked = false;
    struct archiver *archiver = calloc(1, sizeof *archiver);
    if (archiver == NULL) return EXIT_INTERNAL;
    archiver->link = &s->link;
    int code = session_connect(s);
    enum kv_err err = code == EXIT_OK ? archiver_adopt(archiver, &has_forked) : KV_OK;
    if (err != KV_OK) code = session_fail(s, err);
    if (code == EXIT_OK) code = adoption_print(s->k, archiver->chunk.state.timeline, has_forked);
    archiver_close(archiver);
    free(archiver);
    return code;
}

int archive_adopt_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    return session_run(k, a, words[0], SESSION_OPENS_DEST, adopt);
}

static int unfollow(struct session *s, const struct args *)
{
    int code = session_connect(s);
    enum kv_err err = code == EXIT_OK ? archiver_retire(&s->link) : KV_OK;
    if (code == EXIT_OK && err == KV_OK) err = role_waive_archiver(&s->link);
    if (err != KV_OK) return session_fail(s, err);
    if (code == EXIT_OK && s->k->format != FORMAT_JSON) puts("the cluster is not archived any more");
    return code;
}

int archive_unfollow_run(struct kvctl *k, const struct args *a, const char *const *, uint32_t)
{
    return session_run(k, a, nullptr, SESSION_NO_DEST, unfollow);
}

int archive_before_drop(struct kvctl *k, const struct kv_keyspace *keyspace, bool force)
{
    struct session s;
    if (keyspace->mode != KV_MODE_CP || keyspace->is_protected || kv_keyspace_is_default(keyspace)) return EXIT_OK;
    session_init(&s, k, NULL);
    if (archive_drain(&s.link, keyspace, k->timeout_given ? k->timeout_ms : DRAIN_MS) == KV_OK) return EXIT_OK;
    if (force) kvctl_say(k, "%s; dropping it all the same", s.link.why);
    else kvctl_say(k, "nothing is dropped: %s; next: kvctl doctor, or --force to give them up", s.link.why);
    return force ? EXIT_OK : EXIT_CONDITION;
}
