#include "client/wire/txn.h"
#include "client/wire/zone.h"
#include "server/backup/restore_plan.h"
#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/keyspace/budget.h"
#include "tools/kvctl/keyspace/layout.h"
#include "tools/kvctl/keyspace/settings.h"
#include "tools/kvctl/keyspace/value_limit.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/archive/timeline.h"
#include "tools/recovery/commands/standby_job.h"

/* Creates, alters and drops a standby's keyspaces, and fills its AP keyspaces. */
enum { CONFIGURE_RETRY_MS = 30000, HOLD_WAIT_MS = 10000 };
#define NAME(k) (int)(k)->name.size, (const char *)(k)->name.data

static struct standby_job *job_of(struct standby *s)
{
    return container_of(s, struct standby_job, standby);
}

enum kv_err standby_require_empty(struct standby *s)
{
    struct standby_job *j = job_of(s);
    struct kvctl *k = j->session->k;
    struct kv_arena arena = {};
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    int code = keyspaces_read(k, &arena, &list, &count);
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++) {
        uint64_t keys = 0;
        code = backup_keys_count(k, list[i].name, false, &keys);
        if (code != EXIT_OK || keys == 0) continue;
        kvctl_say(k,
                  "nothing is replayed: keyspace %.*s is not empty; next: --force, to delete all keys of the cluster",
                  NAME(&list[i]));
        code = EXIT_CONDITION;
    }
    kv_arena_free(&arena);
    return standby_job_result(j, code);
}

/* ---- creating and dropping ---- */

/* Counts the nodes that may take a replica of the keyspace. */
static int nodes_count(struct kvctl *k, const struct kv_keyspace *keyspace, uint32_t *out)
{
    uint32_t count = 0;
    int code = EXIT_OK;
    struct node *nodes = nodes_read(k, &count, &code);
    if (nodes == nullptr) return code;
    *out = 0;
    for (const struct node *n = nodes; n < nodes + count; n++)
        *out += n->state == KV_NODE_UP && (n->roles == 0 || (n->roles & KV_NODE_STORAGE) != 0) &&
                kv_zone_is_allowed(keyspace, kv_str(n->zone));
    nodes_free(nodes, count);
    if (*out > 0) return EXIT_OK;
    kvctl_say(k, "keyspace %.*s has no node in its zones here; next: start one with --zone, or give --zones",
              NAME(keyspace));
    return EXIT_CONDITION;
}

static int definition_fit(struct standby_job *j, const struct kv_keyspace *source, struct kv_keyspace *out)
{
    struct kvctl *k = j->session->k;
    struct kv_keyspace model = *source;
    uint32_t nodes = 0;
    if (!zones_parse(k, j->zones, &model)) return EXIT_USAGE;
    int code = nodes_count(k, &model, &nodes);
    if (code == EXIT_OK) *out = restore_definition(&model, nodes);
    return code;
}

/* Tells backups that an AP keyspace has all its keys. */
static int ap_release(struct standby_job *j, struct kv_slice name)
{
    struct session *s = j->session;
    struct loader l = {.link = &s->link, .patience_ms = HOLD_WAIT_MS};
    struct kv_arena arena = {};
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    int code = session_connect(s);
    if (code == EXIT_OK) code = keyspaces_read(s->k, &arena, &list, &count);
    const struct kv_keyspace *k = archive_keyspace_named(list, count, name);
    enum kv_err err = k != nullptr ? loader_open(&l) : KV_OK;
    if (k != nullptr && err == KV_OK) err = loader_mark(&l, k, HOLD_RELEASED);
    loader_close(&l);
    kv_arena_free(&arena);
    return err == KV_OK ? code : session_fail(s, err);
}

static int keyspace_create(struct standby_job *j, const struct kv_keyspace *source)
{
    struct kv_keyspace wanted = {};
    int code = definition_fit(j, source, &wanted);
    wanted.is_born_held = true;
    if (code == EXIT_OK) code = backup_define(j->session->k, KV_OP_KSCREATE, &wanted);
    return code == EXIT_OK && source->mode == KV_MODE_AP ? ap_release(j, source->name) : code;
}

enum kv_err standby_keyspace_create(struct standby *s, const struct kv_keyspace *source)
{
    return standby_job_result(job_of(s), keyspace_create(job_of(s), source));
}

static int unprotect(struct kvctl *k, const struct kv_keyspace *present)
{
    return present->is_protected ? settings_set(k, present->name, "PROTECT", "OFF") : EXIT_OK;
}

enum kv_err standby_keyspace_drop(struct standby *s, const struct kv_keyspace *present)
{
    struct kvctl *k = job_of(s)->session->k;
    struct kv_result result;
    int code = unprotect(k, present);
    if (code != EXIT_OK) return standby_job_result(job_of(s), code);
    if (kv_command(k->kv, KV_OP_KSDROP, (struct kv_slice[]){present->name, kv_str("FORCE")}, 2, &result) != KV_OK)
        return standby_job_result(job_of(s), kvctl_fail(k, &result));
    return standby_job_result(job_of(s), keyspace_await_catalog(k, result.version.index + 1));
}

/* ---- settings ---- */

/* A number cannot change while a node is away, so any failure may pass. */
enum kv_err standby_keyspace_renumber(struct standby *s, const struct kv_keyspace *present, uint32_t database)
{
    char number[16] = "none";
    if (database != KV_DATABASE_NONE) (void)snprintf(number, sizeof number, "%u", database);
    int code = settings_set(job_of(s)->session->k, present->name, "DATABASE", number);
    return standby_job_result(job_of(s), code == EXIT_CONDITION ? EXIT_NO_QUORUM : code);
}

/* Nobody creates `default`, so it gets its zones by an alteration, unless it was altered here. */
static int default_place(struct standby_job *j, const struct kv_keyspace *source, const struct kv_keyspace *present)
{
    struct kv_keyspace fitted = {};
    int code = definition_fit(j, source, &fitted);
    if (code != EXIT_OK) return code;
    struct kv_keyspace wanted = restore_default_alteration(present, 1, &fitted);
    return backup_define(j->session->k, KV_OP_KSALTER, &wanted);
}

static int definition_alter(struct standby_job *j, const struct kv_keyspace *source, const struct kv_keyspace *present)
{
    struct kvctl *k = j->session->k;
    struct kv_keyspace wanted = *present, asked = *source;
    uint64_t retention_ms = kv_txn_retention_ms(source);
    if (!zones_parse(k, j->zones, &asked)) return EXIT_USAGE;
    if (kv_keyspace_is_default(present) && present->replicas == 0 && asked.zone_count > 0)
        return default_place(j, source, present);
    if (retention_ms == kv_txn_retention_ms(present)) return EXIT_OK;
    wanted.based_on = kv_keyspace_digest(present);
    wanted.idempotency_retention_ms = retention_ms;
    return backup_define(k, KV_OP_KSALTER, &wanted);
}

/* A feed waits for the promotion, since a replay's changes are no events. */
static int options_alter(struct standby_job *j, const struct kv_keyspace *source, const struct kv_keyspace *present)
{
    struct kvctl *k = j->session->k;
    struct kv_keyspace feed = *present, strictness = *present;
    int code = EXIT_OK;
    feed.feed_ms = source->feed_ms;
    feed.alters_feed = source->feed_ms != present->feed_ms && j->standby.row.role.state != ROLE_FOLLOWING;
    strictness.strict = source->strict;
    strictness.sloppy = !source->strict;
    strictness.alters_strict = source->mode == KV_MODE_AP && source->strict != present->strict;
    if (feed.alters_feed) code = backup_define(k, KV_OP_KSALTER, &feed);
    if (code == EXIT_OK && strictness.alters_strict) code = backup_define(k, KV_OP_KSALTER, &strictness);
    if (code == EXIT_OK && kv_keyspace_may_adapt(present) && source->layout != KV_LAYOUT_UNSET &&
        source->layout != present->layout)
        code = layout_alter(k, present, (enum kv_layout)source->layout, false);
    return code;
}

static int settings_copy(struct kvctl *k, const struct kv_keyspace *source, const struct kv_keyspace *present)
{
    int code = EXIT_OK;
    if (source->is_protected != present->is_protected)
        code = settings_set(k, present->name, "PROTECT", source->is_protected ? "ON" : "OFF");
    if (code == EXIT_OK && source->allows_flushall != present->allows_flushall)
        code = settings_set(k, present->name, "FLUSHALL", source->allows_flushall ? "ON" : "OFF");
    if (code == EXIT_OK &&
        (kv_keyspace_budget(source) != kv_keyspace_budget(present) || source->eviction != present->eviction))
        code = budget_set(k, present->name, kv_keyspace_budget(source), (enum kv_eviction)source->eviction);
    if (code == EXIT_OK && source->value_bytes_max > present->value_bytes_max)
        code = value_limit_ensure(k, present->name, source->value_bytes_max);
    return code;
}

/* A setting that the cluster refuses holds up neither the keys nor a promotion. */
enum kv_err standby_keyspace_configure(struct standby *s, const struct kv_keyspace *source,
                                       const struct kv_keyspace *present)
{
    struct standby_job *j = job_of(s);
    struct kvctl *k = j->session->k;
    if (kvctl_now_ms() < j->configure_ms && s->row.role.state == ROLE_FOLLOWING) return KV_OK;
    const int codes[] = {definition_alter(j, source, present), options_alter(j, source, present),
                         settings_copy(k, source, present)};
    if (codes[0] == EXIT_OK && codes[1] == EXIT_OK && codes[2] == EXIT_OK) return KV_OK;
    kvctl_say(k, "keyspace %.*s lacks a setting of its source; next: kvctl keyspace show %.*s", NAME(present),
              NAME(present));
    j->configure_ms = kvctl_now_ms() + CONFIGURE_RETRY_MS;
    return KV_OK;
}

/* ---- AP keyspaces ---- */

struct sources {
    struct kv_arena arena;
    struct kv_keyspace *at; /* Only the AP keyspaces are kept. */
    uint32_t count;
};

static int sources_read(struct standby_job *j, struct sources *out)
{
    uint32_t count = 0;
    enum kv_err err = replay_keyspaces(&j->standby.replay, &out->arena, &out->at, &count);
    for (uint32_t i = 0; err == KV_OK && i < count; i++)
        if (out->at[i].mode == KV_MODE_AP) out->at[out->count++] = out->at[i];
    return err == KV_OK ? EXIT_OK : session_fail(j->session, err);
}

int standby_require_nodes(struct standby_job *j)
{
    struct sources sources = {};
    int code = sources_read(j, &sources);
    kv_arena_free(&sources.arena);
    return code == EXIT_OK && sources.count > 0 ? ap_require_nodes(j->session->k) : code;
}

static int ap_missing_create(struct standby_job *j, struct sources *sources)
{
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0;
    int code = keyspaces_read(j->session->k, &sources->arena, &list, &count);
    for (const struct kv_keyspace *k = sources->at; code == EXIT_OK && k < sources->at + sources->count; k++) {
        if (archive_keyspace_named(list, count, k->name) != nullptr) continue;
        j->standby.row.role.ap_ms = 0;
        code = keyspace_create(j, k);
    }
    return code;
}

static int ap_backup_find(struct standby_job *j, struct ap_backup *out)
{
    struct replay *r = &j->standby.replay;
    uint32_t timeline = r->base.timeline;
    enum kv_err err = j->standby.has_begun ? KV_OK : archive_chunk_read_newest(r->link, &r->chunk);
    if (!j->standby.has_begun) timeline = archive_timeline_of(&r->chunk.state, j->standby.row.role.generation);
    struct role *role = &j->standby.row.role;
    uint64_t now_ms = kv_client_wall_ms(r->link->client);
    archive_clock_raise(&now_ms, role->moment_ms); /* The standby's own clock may be behind. */
    if (err == KV_OK) err = ap_backup_newest(j->session, timeline, now_ms, out);
    if (err == KV_OK && out->time_ms != 0 && role->ap_ms > now_ms + 2 * TIMELINE_CLOCK_AHEAD_MS)
        role->ap_ms = 1; /* The loaded backup is dated in the future, so any other replaces it. */
    if (err == KV_OK && out->time_ms > j->standby.row.role.ap_ms) /* Only a chunk tells whose history it is. */
        err = standby_read_head(&j->standby);
    return err == KV_OK ? EXIT_OK : session_fail(j->session, err);
}

/* One AP backup on its way into the standby. It is a restore (docs/design/recovery.md), so the present keys serve until
 * all of the backup is loaded. */
struct ap_loading {
    struct restore restore;
    struct standby_job *job;
    enum kv_err err; /* of the role */
};

/* The role is written after the restore has begun. So a promotion either stops this process, or finds its restore. */
static int role_confirm(struct restore *r)
{
    struct ap_loading *l = container_of(r, struct ap_loading, restore);
    struct archive_link *link = &l->job->session->link;
    link->client = kv_client_of(r->k->kv); /* The restore has connected anew. */
    l->err = role_write(link, &l->job->standby.row, kv_str(""));
    return l->err == KV_OK ? EXIT_OK : EXIT_CONDITION;
}

/* Chooses the saved keyspaces that the source still has. Their new storage is placed like the present one. */
static int ap_items_choose(struct ap_loading *l, struct sources *sources)
{
    struct restore *r = &l->restore;
    struct kv_keyspace *list = nullptr;
    uint32_t count = 0, nodes = 0;
    size_t saved_count = backup_dir_count(&r->dir, "keyspaces");
    r->items = kv_arena_alloc(&r->arena, (saved_count + 1) * sizeof *r->items);
    int code = r->items != nullptr ? keyspaces_read(r->k, &r->arena, &list, &count) : EXIT_INTERNAL;
    for (size_t i = 0; code == EXIT_OK && i < saved_count; i++) {
        struct restore_item item = {.discards = true};
        if (!backup_dir_keyspace(&r->dir, i, &r->arena, &item.saved)) return backup_fail(r->k, &r->dir);
        const struct kv_keyspace *source = archive_keyspace_named(sources->at, sources->count, item.saved.name);
        if (source == nullptr || source->conflict != item.saved.conflict ||
            !replay_continues(&l->job->standby.replay, item.saved.id, source))
            continue;
        item.present = archive_keyspace_named(list, count, source->name);
        if (item.present == nullptr) return keyspace_missing(r->k, "of the source");
        if ((code = nodes_count(r->k, item.present, &nodes)) == EXIT_OK)
            item.wanted = restore_definition(item.present, nodes);
        r->items[r->item_count++] = item;
    }
    return code;
}

static enum kv_err ap_backup_load(struct standby_job *j, const struct ap_backup *backup, struct sources *sources,
                                  int *code)
{
    struct session *s = j->session;
    struct ap_loading l = {.restore = {.k = s->k, .confirm = role_confirm}, .job = j};
    struct restore *r = &l.restore;
    struct progress bar;
    progress_start(&bar, false, "restore", 0);
    *code = backup_dir_open(&r->dir, s->dest, backup->prefix) ? ap_require_nodes(s->k) : backup_fail(s->k, &r->dir);
    if (*code == EXIT_OK) *code = ap_items_choose(&l, sources);
    if (*code == EXIT_OK) *code = restore_keys(r, &bar, &(struct backup_totals){});
    restore_watch_end(r->watch);
    if (*code == EXIT_OK) *code = restore_await_nodes(s->k);
    enum kv_err err = standby_job_result(j, EXIT_OK);
    if (l.err != KV_OK) err = l.err;
    if (*code == EXIT_OK && err == KV_OK) {
        for (size_t i = 0; i < backup_dir_count(&r->dir, "warnings"); i++)
            kvctl_say(s->k, "%s", json_string_value(backup_dir_item(&r->dir, "warnings", i)));
        (void)restore_call(&s->link, "FORGET", &(struct restore_record){.id = r->id}, &r->arena,
                           &(struct restore_record){});
        j->standby.row.role.ap_ms = backup->time_ms;
        err = role_write(&s->link, &j->standby.row, kv_str(""));
    }
    backup_dir_close(&r->dir);
    kv_arena_free(&r->arena);
    return err;
}

enum kv_err standby_ap_load(struct standby_job *j, int *code)
{
    struct sources sources = {};
    struct ap_backup backup = {};
    enum kv_err err = KV_OK;
    *code = sources_read(j, &sources);
    if (*code == EXIT_OK && sources.count > 0) *code = ap_missing_create(j, &sources);
    if (*code == EXIT_OK && sources.count > 0) *code = ap_backup_find(j, &backup);
    if (*code == EXIT_OK && backup.time_ms > j->standby.row.role.ap_ms)
        err = ap_backup_load(j, &backup, &sources, code);
    kv_arena_free(&sources.arena);
    return err == KV_OK ? standby_job_result(j, EXIT_OK) : err;
}
