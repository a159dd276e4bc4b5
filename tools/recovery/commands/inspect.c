#include <inttypes.h>
#include <stdlib.h>

#include "tools/kvctl/output.h"
#include "tools/recovery/archive/audit.h"
#include "tools/recovery/archive/cursors.h"
#include "tools/recovery/archive/retention.h"
#include "tools/recovery/commands/archive.h"

/* ---- list ---- */

enum { SAME_FLUSH_MS = 1000 }; /* the partitions of one flush may be archived in two chunks */

struct listing {
    const struct archive_state *state;
    struct kv_buf text;
    struct kv_json json;
    bool is_json;
    struct archive_event last;
};

static void event_print(void *argument, const char *name)
{
    struct listing *l = argument;
    struct archive_event e;
    if (!archive_event_parse(name, &e) || l->state->base_count == 0 || e.time_ms < l->state->bases[0].from_ms) return;
    if (hidden_name_restore(kv_str(e.keyspace)) != 0) return;
    if (e.kind == ARCHIVE_EVENT_FLUSH && l->last.kind == ARCHIVE_EVENT_FLUSH &&
        strcmp(e.keyspace, l->last.keyspace) == 0 && e.time_ms < l->last.time_ms + SAME_FLUSH_MS)
        return;
    l->last = e;
    const char *what = archive_event_kind_text(e.kind);
    if (!l->is_json) {
        kv_buf_printf(&l->text, "%-11s %s  is the last moment before a %s of %s\n", what, moment_text(e.time_ms).text,
                      what, e.keyspace);
        return;
    }
    kv_json_object(&l->json, NULL);
    kv_json_bytes(&l->json, "event", kv_str(what));
    kv_json_bytes(&l->json, "keyspace", kv_str(e.keyspace));
    kv_json_bytes(&l->json, "before", kv_str(moment_text(e.time_ms).text));
    kv_json_object_end(&l->json);
}

static void ranges_print(struct listing *l)
{
    uint64_t from_ms, to_ms, last_ms = 0;
    uint32_t last_timeline = 0;
    for (uint32_t at = 0; moment_range_next(l->state, &at, &from_ms, &to_ms); last_ms = to_ms) {
        uint32_t timeline = l->state->bases[at - 1].timeline;
        if (l->is_json) {
            kv_json_object(&l->json, NULL);
            kv_json_bytes(&l->json, "from", kv_str(moment_text(from_ms).text));
            kv_json_bytes(&l->json, "to", kv_str(moment_text(to_ms).text));
            kv_json_u64(&l->json, "timeline", timeline);
            kv_json_object_end(&l->json);
            continue;
        }
        if (timeline == last_timeline)
            kv_buf_printf(&l->text, "gap         %s  to %s\n", moment_text(last_ms).text, moment_text(from_ms).text);
        kv_buf_printf(&l->text, "restorable  %s  to %s", moment_text(from_ms).text, moment_text(to_ms).text);
        if (l->state->timeline > 1) kv_buf_printf(&l->text, "  in timeline %u", timeline);
        kv_buf_append_u8(&l->text, '\n');
        last_timeline = timeline;
    }
    if (last_ms == 0 && !l->is_json) kv_buf_append_text(&l->text, "no moment is restorable yet: no base is complete\n");
}

static void lags_print(struct listing *l, struct kv_slice encoded_cursors)
{
    struct archive_cursors cursors = {0};
    (void)archive_cursors_decode(encoded_cursors, &cursors);
    for (const struct archive_keyspace *k = cursors.keyspaces; k < cursors.keyspaces + cursors.count; k++) {
        const struct archive_lag *lag = archive_lag_find(&l->state->lags, k->id);
        if (hidden_name_restore(kv_str(k->name)) != 0) continue;
        if ((lag == NULL && !archive_keyspace_is_omitted(k)) || !kv_name_is_valid(kv_str(k->name))) continue;
        if (!l->is_json && lag == NULL) {
            kv_buf_printf(&l->text, "omitted     %s is unavailable, and is not in the newest base\n", k->name);
            continue;
        }
        if (!l->is_json) {
            kv_buf_printf(&l->text, "behind      %s  is the newest moment of %s\n", moment_text(lag->complete_ms).text,
                          k->name);
            continue;
        }
        kv_json_object(&l->json, NULL);
        kv_json_bytes(&l->json, "keyspace", kv_str(k->name));
        if (lag != NULL) kv_json_bytes(&l->json, "to", kv_str(moment_text(lag->complete_ms).text));
        kv_json_object_end(&l->json);
    }
    archive_cursors_free(&cursors);
}

/* Prints the newest AP backup, the retention and the newest damaged chunk, as far as there are any. */
static enum kv_err summary_print(struct listing *l, struct session *s, uint64_t damaged)
{
    struct ap_backup ap;
    struct retention retention = {0};
    char chunk[ARCHIVE_NAME_BYTES];
    const struct archive_base *newest = archive_base_newest(l->state);
    uint64_t now_ms = moment_now_ms();
    if (newest != NULL) archive_clock_raise(&now_ms, newest->to_ms);
    enum kv_err err = ap_backup_newest(s, l->state->timeline, now_ms, &ap);
    if (err == KV_OK) err = retention_read(&s->link, &retention);
    archive_chunk_name(damaged, chunk);
    if (l->is_json) {
        kv_json_u64(&l->json, "timeline", l->state->timeline);
        if (ap.time_ms != 0) kv_json_bytes(&l->json, "ap_saved", kv_str(moment_text(ap.time_ms).text));
        if (retention.keep_ms != 0) kv_json_u64(&l->json, "keep_ms", retention.keep_ms);
        if (damaged != 0) kv_json_bytes(&l->json, "damaged", kv_str(chunk));
    } else {
        if (ap.time_ms != 0)
            kv_buf_printf(&l->text, "ap          %s  is the newest moment of the AP keyspaces\n",
                          moment_text(ap.time_ms).text);
        if (retention.keep_ms != 0) kv_buf_printf(&l->text, "keep        %s\n", duration_text(retention.keep_ms).text);
        if (damaged != 0)
            kv_buf_printf(&l->text, "damaged     %s is missing or damaged; next: kvctl backup verify\n", chunk);
    }
    return err == KV_NOT_FOUND || err == KV_CORRUPT ? KV_OK : err;
}

/* Chunks that expire during a survey look like damage, so it is repeated while the oldest base keeps changing. */
static enum kv_err newest_survey(struct archive_link *l, struct archive_chunk *newest, uint64_t *damaged)
{
    enum { TRIES_MAX = 10 };
    struct archive_state *s = &newest->state;
    for (uint64_t tries = 1, first = 0;; tries++, first = s->bases[0].first) {
        archive_chunk_forget(newest);
        enum kv_err err = archive_chunk_read_newest(l, newest);
        if (err == KV_OK) err = archive_survey(l, s, damaged);
        if (err != KV_OK || s->base_count == 0 || s->bases[0].first == first || tries == TRIES_MAX) return err;
        if (*damaged == 0 && archive_base_newest(s) != nullptr) return KV_OK;
    }
}

static int list(struct session *s, const struct args *a)
{
    (void)a;
    struct archive_chunk newest = {};
    struct listing l = {.state = &newest.state, .is_json = s->k->format == FORMAT_JSON};
    uint64_t damaged = 0;
    enum kv_err err = newest_survey(&s->link, &newest, &damaged);
    if (l.is_json) l.json = output_record(&l.text);
    if (l.is_json) kv_json_array(&l.json, "ranges");
    if (err == KV_OK) ranges_print(&l);
    if (l.is_json) kv_json_array_end(&l.json);
    if (l.is_json) kv_json_array(&l.json, "behind");
    if (err == KV_OK) lags_print(&l, newest.cursors);
    if (l.is_json) kv_json_array_end(&l.json);
    if (l.is_json) kv_json_array(&l.json, "events");
    if (err == KV_OK) err = s->link.store->list(s, ARCHIVE_EVENTS, NULL, event_print, &l);
    if (l.is_json) kv_json_array_end(&l.json);
    if (err == KV_OK) err = summary_print(&l, s, damaged);
    if (l.is_json) output_record_end(&l.json);
    int code = err == KV_OK ? kvctl_print(s->k, &l.text) : session_fail(s, err);
    kv_buf_free(&l.text);
    archive_chunk_forget(&newest);
    return code;
}

int archive_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    return session_run(k, a, words[0], SESSION_OPENS_DEST, list);
}

/* ---- verify ---- */

struct check {
    struct session session;
    struct archive_chunk chunk;
    struct archive_state newest;
    struct kv_map events; /* the times that an event names, plus one */
    uint64_t bytes;
    int code;
};

/* Damage is told and the check goes on. False: the store has failed. */
static bool passes(struct check *c, enum kv_err err)
{
    bool is_damage = err == KV_CORRUPT || err == KV_NOT_FOUND;
    if (err != KV_OK) c->code = session_fail(&c->session, is_damage ? KV_CORRUPT : err);
    return err == KV_OK || is_damage;
}

static void event_check(void *argument, const char *name)
{
    struct check *c = argument;
    struct archive_link *l = &c->session.link;
    struct archive_event e;
    struct kv_buf bytes = {0};
    bool is_event = archive_event_parse(name, &e);
    enum kv_err err = is_event ? l->store->get(l->context, name, &bytes) : KV_NOT_FOUND;
    if (err == KV_OK && !kv_slice_eq(kv_buf_slice(&bytes), kv_str("\n")))
        err = archive_fail(l, KV_CORRUPT, "%s is cut short or altered", name);
    if (is_event && !kv_map_put(&c->events, e.time_ms + 1, c)) err = archive_no_memory(l);
    if (err != KV_NOT_FOUND) (void)passes(c, err);
    kv_buf_free(&bytes);
}

/* The chunk's first flush, and each of its drops, has an event. */
static enum kv_err frames_check(struct check *c)
{
    struct kv_slice frames = c->chunk.frames;
    uint64_t flush_ms = UINT64_MAX, missing_ms = 0,
             oldest_ms = c->newest.base_count > 0 ? c->newest.bases[0].from_ms : 0;
    for (struct archive_frame f; archive_frame_next(&frames, &f);)
        for (struct archive_record r; archive_record_next(&f.records, &r);) {
            if (r.flushes && r.time_ms < flush_ms) flush_ms = r.time_ms;
            if (f.kind == ARCHIVE_FRAME_DROPPED && kv_map_get(&c->events, r.time_ms + 1) == NULL)
                missing_ms = r.time_ms;
        }
    if (flush_ms != UINT64_MAX && kv_map_get(&c->events, flush_ms) == NULL) missing_ms = flush_ms - 1;
    if (missing_ms <= oldest_ms) return KV_OK;
    return archive_fail(&c->session.link, KV_CORRUPT, "the object in " ARCHIVE_EVENTS " for %s is missing",
                        moment_text(missing_ms).text);
}

static void ap_check(void *context, const struct ap_backup *b)
{
    struct check *c = context;
    struct kvctl *k = c->session.k;
    struct backup_dir d = {0};
    int code = backup_dir_open(&d, c->session.dest, b->prefix) ? backup_check(k, &d, NULL) : backup_fail(k, &d);
    if (code != EXIT_OK) c->code = code;
    backup_dir_close(&d);
}

/* A running archiver may have deleted it meanwhile. */
static bool has_expired(struct check *c, uint64_t sequence)
{
    char why[ARCHIVE_WHY_BYTES];
    memcpy(why, c->session.link.why, sizeof why);
    bool is_read = archive_chunk_read_newest(&c->session.link, &c->chunk) == KV_OK;
    memcpy(c->session.link.why, why, sizeof why);
    return is_read && c->chunk.state.base_count > 0 && c->chunk.state.bases[0].first > sequence;
}

static void chunks_check(struct check *c, uint64_t newest)
{
    struct archive_link *l = &c->session.link;
    struct progress bar;
    uint64_t first = c->newest.base_count > 0 ? c->newest.bases[0].first : c->newest.oldest;
    progress_start(&bar, c->session.k->progress, "verify", 0);
    c->chunk.reading.until = newest;
    for (uint64_t n = first; n <= newest; n++) {
        enum kv_err err = archive_chunk_read(l, n, &c->chunk);
        if (err == KV_NOT_FOUND && has_expired(c, n)) continue;
        if (err == KV_OK) err = frames_check(c);
        c->bytes += c->chunk.stored.size;
        if (!passes(c, err)) break;
        progress_show(&bar, (double)(n - first) / (double)(newest - first + 1), n - first);
    }
    progress_end(&bar);
}

static int report(const struct check *c)
{
    const struct archive_base *base = archive_base_newest(&c->newest);
    struct kv_buf text = {0};
    char size[24];
    nodes_size_text(c->bytes, size);
    if (c->session.k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&text);
        kv_json_u64(&json, "bytes", c->bytes);
        if (base != NULL) kv_json_bytes(&json, "newest", kv_str(moment_text(base->to_ms).text));
        return nodes_record_print(c->session.k, &json);
    }
    printf("intact: %s; the newest restorable moment is %s\n", size,
           base != NULL ? moment_text(base->to_ms).text : "none");
    return EXIT_OK;
}

int archive_verify(struct kvctl *k, struct dest *dest)
{
    struct check *c = calloc(1, sizeof *c);
    if (c == NULL) return EXIT_INTERNAL;
    struct archive_link *l = &c->session.link;
    uint64_t head = 0, newest = 0;
    session_init(&c->session, k, dest);
    enum kv_err err = archive_head_read(l, &head);
    if (passes(c, err)) err = archive_newest_find(l, &newest);
    if (err == KV_OK) err = archive_chunk_read(l, newest, &c->chunk);
    c->newest = c->chunk.state;
    if (err == KV_OK) err = l->store->list(l->context, ARCHIVE_EVENTS, NULL, event_check, c);
    if (err == KV_OK) chunks_check(c, head > newest ? head : newest);
    if (err == KV_OK) err = ap_backups_list(&c->session, ap_check, c);
    if (err == KV_OK && (err = retention_read(l, &(struct retention){0})) == KV_NOT_FOUND) err = KV_OK;
    if (c->code == EXIT_OK || c->code == EXIT_CONDITION) (void)passes(c, err);
    int code = c->code == EXIT_OK ? report(c) : c->code;
    kv_map_free(&c->events);
    kv_buf_free(&c->chunk.bytes);
    free(c);
    return code;
}
