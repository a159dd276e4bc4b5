#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "tools/kvctl/archive/archive.h"

/* AP keyspaces have no order of changes to archive. They get an ordinary backup as often as the others get a base, and
 * when one is created. A thread makes it, so that the streams go on meanwhile. */
#define AP_PREFIX "ap/"
enum { RETRY_MS = 60000 };

/* *file is what follows the prefix. */
static bool name_parse(const char *name, struct ap_backup *out, const char **file)
{
    char *end;
    out->time_ms = strtoull(name + strlen(AP_PREFIX), &end, 10);
    if (*end != '.') return false;
    out->keyspace = (uint32_t)strtoul(end + 1, &end, 10);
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
    uint64_t time_ms;
    struct ap_backup *out;
};

static void choose(void *context, const struct ap_backup *b)
{
    const struct choice *c = context;
    if (b->time_ms <= c->time_ms) *c->out = *b;
}

enum kv_err ap_backup_at(struct session *s, uint64_t time_ms, struct ap_backup *out)
{
    *out = (struct ap_backup){0};
    return ap_backups_list(s, choose, &(struct choice){time_ms, out});
}

struct pruning {
    struct session *session;
    uint64_t before_ms;
    enum kv_err err;
};

static void prune(void *argument, const char *name)
{
    struct pruning *p = argument;
    struct ap_backup b;
    const char *file;
    if (p->err == KV_OK && name_parse(name, &b, &file) && b.time_ms < p->before_ms)
        p->err = p->session->link.store->remove(p->session, name);
}

enum kv_err ap_backups_prune(struct session *s, uint64_t oldest_ms)
{
    struct ap_backup kept;
    enum kv_err err = ap_backup_at(s, oldest_ms, &kept);
    struct pruning p = {.session = s, .before_ms = kept.time_ms};
    if (err == KV_OK) err = s->link.store->list(s, AP_PREFIX, NULL, prune, &p);
    return err == KV_OK ? p.err : err;
}

/* ---- saving ---- */

struct ap_saver {
    struct ap_backup last, next;
    uint64_t retry_ms;
    pthread_t thread;
    bool is_running;
    /* the thread's own, until `has_ended` */
    atomic_bool has_ended;
    int code;
    struct kvctl k;
    struct dest dest;
};

static void *save(void *argument)
{
    struct ap_saver *v = argument;
    struct backup_order order = {.dest = &v->dest, .prefix = v->next.prefix, .only_ap = true};
    bool is_incomplete; /* its manifest has the warning */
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
}

int ap_saver_tick(struct ap_saver **saver, struct session *s, const struct args *a, uint32_t keyspace,
                  uint64_t round_ms, uint64_t every_ms)
{
    struct ap_saver *v = *saver;
    if (v == NULL) {
        struct ap_backup last;
        if (keyspace == 0 || ap_backup_at(s, UINT64_MAX, &last) != KV_OK || (v = calloc(1, sizeof *v)) == NULL)
            return EXIT_OK;
        v->last = last;
        *saver = v;
    }
    if (v->is_running && atomic_load(&v->has_ended)) saver_join(v);
    if (!v->is_running && v->code == EXIT_INTERRUPTED) return v->code;
    bool is_due = keyspace > v->last.keyspace || round_ms >= v->last.time_ms + every_ms;
    if (v->is_running || keyspace == 0 || !is_due || kvctl_now_ms() < v->retry_ms) return EXIT_OK;
    v->next = (struct ap_backup){.time_ms = round_ms, .keyspace = keyspace};
    (void)snprintf(v->next.prefix, sizeof v->next.prefix, AP_PREFIX "%014" PRIu64 ".%u/", round_ms, keyspace);
    v->k = *s->k;
    v->k.kv = NULL;
    v->k.progress = false;
    atomic_store(&v->has_ended, false);
    v->is_running = backup_dest_open(s->k, a, s->dest->location, false, &v->dest) == EXIT_OK &&
                    pthread_create(&v->thread, NULL, save, v) == 0;
    if (!v->is_running) dest_close(&v->dest);
    if (!v->is_running) v->retry_ms = kvctl_now_ms() + RETRY_MS;
    return EXIT_OK;
}

void ap_saver_free(struct ap_saver *saver)
{
    if (saver != NULL && saver->is_running) saver_join(saver);
    free(saver);
}
