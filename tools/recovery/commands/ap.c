#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "tools/recovery/archive/archiver.h"
#include "tools/recovery/commands/archive.h"

/* AP keyspaces have no order of changes to archive. They get an ordinary backup every hour, or with each base if that
 * is more often, and when one is created or restored. A thread makes it, so that the streams go on meanwhile. */
#define AP_PREFIX "ap/"
enum { RETRY_MS = 60000, CHECK_MS = 10000 };

/* *file is what follows the prefix. */
static bool name_parse(const char *name, struct ap_backup *out, const char **file)
{
    char *end;
    out->time_ms = strtoull(name + strlen(AP_PREFIX), &end, 10);
    if (*end != '.') return false;
    out->keyspace = (uint32_t)strtoul(end + 1, &end, 10);
    out->timeline = *end == '.' ? (uint32_t)strtoul(end + 1, &end, 10) : 1;
    if (*end != '/' || (size_t)(end - name) + 2 > sizeof out->prefix) return false;
    *file = end + 1;
    (void)snprintf(out->prefix, sizeof out->prefix, "%.*s", (int)(*file - name), name);
    return true;
}

struct listing {
    void (*each)(void *context, const struct ap_backup *b);
    void *context;
};

static void manifest_found(void *argument, const char *name)
{
    const struct listing *l = argument;
    struct ap_backup b;
    const char *file;
    if (name_parse(name, &b, &file) && strcmp(file, "manifest.json") == 0) l->each(l->context, &b);
}

enum kv_err ap_backups_list(struct session *s, void (*each)(void *context, const struct ap_backup *b), void *context)
{
    return s->link.store->list(s, AP_PREFIX, NULL, manifest_found, &(struct listing){each, context});
}

struct choice {
    uint32_t timeline;
    uint64_t time_ms;
    struct ap_backup *out;
};

static void choose(void *context, const struct ap_backup *b)
{
    const struct choice *c = context;
    if (b->timeline == c->timeline && b->time_ms <= c->time_ms) *c->out = *b;
}

enum kv_err ap_backup_at(struct session *s, uint32_t timeline, uint64_t time_ms, struct ap_backup *out)
{
    *out = (struct ap_backup){0};
    return ap_backups_list(s, choose, &(struct choice){timeline, time_ms, out});
}

enum kv_err ap_backup_newest(struct session *s, uint32_t timeline, uint64_t now_ms, struct ap_backup *out)
{
    return ap_backup_at(s, timeline, now_ms + TIMELINE_CLOCK_AHEAD_MS, out);
}

struct pruning {
    struct session *session;
    uint32_t timeline;
    uint64_t after_ms, before_ms; /* With `after_ms` 0, earlier timelines go too. */
    const char *only_file; /* NULL: all */
    enum kv_err err;
};

static void prune(void *argument, const char *name)
{
    struct pruning *p = argument;
    struct ap_backup b;
    const char *file;
    if (p->err != KV_OK || !name_parse(name, &b, &file)) return;
    if (p->only_file != NULL && strcmp(file, p->only_file) != 0) return;
    if (b.timeline == p->timeline ? b.time_ms > p->after_ms && b.time_ms < p->before_ms
                                  : b.timeline < p->timeline && p->after_ms == 0)
        p->err = archive_remove(&p->session->link, name);
}

/* The manifests go first, so that an interruption leaves no backup that lacks files. */
enum kv_err ap_backups_prune(struct session *s, uint32_t timeline, uint64_t after_ms, uint64_t before_ms)
{
    struct pruning p = {s, timeline, after_ms, before_ms, .only_file = "manifest.json"};
    enum kv_err err = s->link.store->list(s, AP_PREFIX, NULL, prune, &p);
    p.only_file = NULL;
    if (err == KV_OK) err = s->link.store->list(s, AP_PREFIX, NULL, prune, &p);
    return err == KV_OK ? p.err : err;
}

/* A backup that is dated in the future is older than `saved`, and would pass for newer once its time comes. So it is
 * deleted if that may happen before the next backup. */
static void overtaken_prune(struct session *s, const struct ap_backup *saved, uint64_t every_ms)
{
    (void)ap_backups_prune(s, saved->timeline, saved->time_ms, saved->time_ms + every_ms + 3 * TIMELINE_CLOCK_AHEAD_MS);
}

/* ---- saving ---- */

struct ap_saver {
    struct ap_backup last, next;
    uint64_t retry_ms, check_ms;
    pthread_t thread;
    bool is_running;
    bool has_future;  /* The archive has backups that a wrong clock has dated in the future. */
    bool misses_swap; /* The last backup may be older than a restore. Undoing an undo leaves the same ids. */
    /* the thread's own, until `has_ended` */
    atomic_bool has_ended;
    int code;
    struct ap_backup earlier; /* a copy of `last` */
    struct kvctl k;
    struct dest dest;
};

static void *save(void *argument)
{
    struct ap_saver *v = argument;
    struct backup_order order = {.dest = &v->dest, .prefix = v->next.prefix, .only_ap = true};
    bool is_incomplete; /* its manifest has the warning */
    if (v->code != EXIT_OK) { /* After one failure, a keyspace that is lost no longer stops the others. */
        order.earlier = v->earlier.prefix;
        order.earlier_ms = v->earlier.time_ms;
    }
    v->code = backup_save(&v->k, &order, &is_incomplete);
    kvctl_close(&v->k);
    atomic_store(&v->has_ended, true);
    return NULL;
}

static void saver_join(struct ap_saver *v)
{
    (void)pthread_join(v->thread, NULL);
    dest_close(&v->dest);
    v->is_running = false;
    if (v->code == EXIT_OK) v->last = v->next;
    else v->retry_ms = kvctl_now_ms() + RETRY_MS;
    v->misses_swap |= v->code != EXIT_OK;
}

static void prefix_set(struct ap_backup *b)
{
    char timeline[12] = "";
    if (b->timeline > 1) (void)snprintf(timeline, sizeof timeline, ".%u", b->timeline);
    (void)snprintf(b->prefix, sizeof b->prefix, AP_PREFIX "%014" PRIu64 ".%u%s/", b->time_ms, b->keyspace, timeline);
}

static uint64_t period_ms(const struct archiver *archiver)
{
    uint64_t every_ms = retention_base_every_ms(archiver->retention);
    return every_ms < AP_BACKUP_EVERY_MS ? every_ms : AP_BACKUP_EVERY_MS;
}

/* A last backup in the future says nothing about its age, so another one is due. */
static enum kv_err future_skip(struct ap_saver *v, struct session *s, uint64_t round_ms)
{
    struct ap_backup last;
    if (v->last.time_ms <= round_ms + TIMELINE_CLOCK_AHEAD_MS) return KV_OK;
    enum kv_err err = ap_backup_newest(s, v->last.timeline, round_ms, &last);
    if (err != KV_OK) return err;
    kvctl_say(s->k, "a backup of the AP keyspaces is dated %s, so a clock was wrong; a new one is saved",
              moment_text(v->last.time_ms).text);
    last.timeline = v->last.timeline;
    v->last = last;
    v->has_future = v->misses_swap = true;
    return KV_OK;
}

/* Returns when the next backup is due. 0: there is no AP keyspace. */
static uint64_t due_ms(const struct ap_saver *v, const struct archiver *archiver, uint64_t round_ms)
{
    uint64_t before_ms = archiver->options.ap_due_ms;
    if (archiver->ap_keyspace == 0) return 0;
    if (archiver->ap_keyspace != v->last.keyspace || v->misses_swap)
        return before_ms != 0 && before_ms < round_ms ? before_ms : round_ms;
    return v->last.time_ms + period_ms(archiver);
}

static void object_count(void *count, const char *)
{
    ++*(size_t *)count;
}

/* A failure of the store proves nothing, so it counts as whole. */
static bool lacks_files(struct session *s, const struct ap_backup *b)
{
    struct backup_dir d = {};
    size_t count = 0;
    if (b->prefix[0] == '\0' || s->link.store->list(s, b->prefix, nullptr, object_count, &count) != KV_OK) return false;
    bool lacks = count == 0 || (backup_dir_open(&d, s->dest, b->prefix) ? count <= backup_dir_count(&d, "files")
                                                                        : d.err == KV_BAD_ARGUMENT);
    backup_dir_close(&d);
    return lacks;
}

/* Finds the newest backup of the timeline. If the one that was reported is gone, that is a loss, and another is due. */
static enum kv_err last_find(struct ap_saver *v, struct session *s, struct archiver_options *o, uint32_t timeline,
                             uint64_t round_ms)
{
    struct ap_backup last;
    enum kv_err err = ap_backup_at(s, timeline, UINT64_MAX, &last);
    if (err != KV_OK) return err;
    bool was_reported = v->last.timeline == 0 || v->last.timeline == timeline;
    if ((was_reported && last.time_ms < o->ap_saved_ms) || lacks_files(s, &last)) {
        kvctl_say(s->k, "the newest backup of the AP keyspaces was deleted from the archive, so a new one is saved");
        o->ap_lost_ms = round_ms;
        last = (struct ap_backup){};
    }
    v->last = last;
    v->last.timeline = timeline;
    return KV_OK;
}

int ap_saver_tick(struct ap_saver **saver, struct session *s, const struct args *a, struct archiver *archiver,
                  uint64_t round_ms)
{
    struct archiver_options *o = &archiver->options;
    uint32_t timeline = archiver->chunk.state.timeline;
    if (*saver == NULL && (archiver->ap_keyspace == 0 || (*saver = calloc(1, sizeof **saver)) == NULL)) return EXIT_OK;
    struct ap_saver *v = *saver;
    v->misses_swap |= archiver->has_ap_swap;
    archiver->has_ap_swap = false;
    bool has_ended = v->is_running && atomic_load(&v->has_ended);
    if (has_ended) saver_join(v);
    if (has_ended && v->code == EXIT_OK && v->has_future) overtaken_prune(s, &v->last, period_ms(archiver));
    if (!v->is_running && v->code == EXIT_INTERRUPTED) return v->code;
    bool checks = !v->is_running && kvctl_now_ms() >= v->check_ms;
    if (checks) v->check_ms = kvctl_now_ms() + CHECK_MS;
    if ((v->last.timeline != timeline || (checks && lacks_files(s, &v->last))) &&
        last_find(v, s, o, timeline, round_ms) != KV_OK)
        return EXIT_OK;
    if (future_skip(v, s, round_ms) != KV_OK) return EXIT_OK;
    o->ap_saved_ms = v->last.time_ms;
    if (v->last.keyspace == archiver->ap_keyspace) o->ap_keyspace_max = archiver->keyspace_max;
    o->ap_due_ms = due_ms(v, archiver, round_ms);
    if (v->is_running || o->ap_due_ms == 0 || round_ms < o->ap_due_ms || kvctl_now_ms() < v->retry_ms) return EXIT_OK;
    v->next = (struct ap_backup){.time_ms = round_ms, .keyspace = archiver->ap_keyspace, .timeline = timeline};
    prefix_set(&v->next);
    v->earlier = v->last;
    v->k = *s->k;
    v->k.kv = NULL;
    v->k.progress = false;
    atomic_store(&v->has_ended, false);
    v->is_running = backup_dest_open(s->k, a, s->dest->location, false, &v->dest) == EXIT_OK &&
                    pthread_create(&v->thread, NULL, save, v) == 0;
    if (v->is_running) v->misses_swap = false;
    else dest_close(&v->dest);
    if (!v->is_running) v->retry_ms = kvctl_now_ms() + RETRY_MS;
    return EXIT_OK;
}

void ap_saver_await(struct ap_saver *saver)
{
    if (saver != NULL && saver->is_running) saver_join(saver);
}

int ap_require_nodes(struct kvctl *k)
{
    uint32_t count = 0;
    int code = EXIT_OK;
    struct node *nodes = nodes_read_status(k, &count, &code);
    if (nodes == NULL) return code;
    code = EXIT_OK;
    for (const struct node *n = nodes; n < nodes + count && code == EXIT_OK; n++) {
        if (n->json != NULL || n->state == KV_NODE_REMOVED) continue;
        kvctl_say(k, "AP keyspaces need all nodes, and node %u does not answer; next: start or remove it", n->id);
        code = EXIT_NO_QUORUM;
    }
    nodes_free(nodes, count);
    return code;
}

/* A standby must take it for the newest backup, whatever the clock has done. */
int ap_save_now(struct ap_saver *saver, struct session *s, const struct archiver *archiver)
{
    struct ap_backup b;
    struct kvctl k = *s->k;
    bool is_incomplete = false;
    uint32_t timeline = archiver->chunk.state.timeline;
    ap_saver_await(saver);
    enum kv_err err = ap_backup_newest(s, timeline, kv_client_wall_ms(s->link.client), &b);
    if (err != KV_OK) return session_fail(s, err);
    b = (struct ap_backup){.time_ms = b.time_ms + 1, .keyspace = archiver->ap_keyspace, .timeline = timeline};
    archive_clock_raise(&b.time_ms, kv_client_wall_ms(s->link.client));
    prefix_set(&b);
    k.kv = NULL;
    k.progress = false;
    int code =
        backup_save(&k, &(struct backup_order){.dest = s->dest, .prefix = b.prefix, .only_ap = true}, &is_incomplete);
    kvctl_close(&k);
    if (code == EXIT_OK) overtaken_prune(s, &b, period_ms(archiver));
    return code == EXIT_OK && is_incomplete ? EXIT_NO_QUORUM : code;
}

void ap_saver_free(struct ap_saver *saver)
{
    ap_saver_await(saver);
    free(saver);
}
