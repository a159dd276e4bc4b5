#include <stdlib.h>

#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/restore_record.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/recovery/backup/backup_catalog.h"
#include "tools/recovery/commands/archive.h"

/* The catalog at the moment becomes the manifest of a backup, and an ordinary restore of that makes the keyspaces and
 * brings all but the CP keys. */
#define NAME(k) (int)(k)->name.size, (const char *)(k)->name.data

static bool has_keyspace(struct restore *r, struct replay *replay, const struct kv_keyspace *k)
{
    struct kv_keyspace saved;
    for (size_t i = 0; i < backup_dir_count(&r->dir, "keyspaces"); i++)
        if (backup_dir_keyspace(&r->dir, i, &r->arena, &saved) && kv_slice_eq(saved.name, k->name) &&
            replay_continues(replay, saved.id, k))
            return saved.conflict == k->conflict && restore_rows_fit(&saved, k);
    return false;
}

/* The backup's files stay with a keyspace only if it has not been dropped since. */
static void ap_match(struct restore *r, struct replay *replay, const struct kv_keyspace *k, const struct ap_backup *ap)
{
    bool is_saved = has_keyspace(r, replay, k);
    for (size_t i = 0; !is_saved && i < backup_dir_count(&r->dir, "files"); i++)
        if (backup_dir_is_of(&r->dir, i, k->name)) json_object_del(backup_dir_item(&r->dir, "files", i), "keyspace");
    if (k->mode != KV_MODE_AP || (r->only != NULL && !kv_slice_eq(k->name, kv_str(r->only)))) return;
    if (is_saved)
        kvctl_say(r->k, "keyspace %.*s is AP, so it is only saved hourly: the archive has its keys of %s", NAME(k),
                  moment_text(ap->time_ms).text);
    else kvctl_say(r->k, "keyspace %.*s is AP, and had not been saved yet: the archive has none of its keys", NAME(k));
}

static int row_order(const void *a, const void *b)
{
    return kv_slice_cmp(((const struct archive_row *)a)->key, ((const struct archive_row *)b)->key);
}

static bool rows_describe(const struct archive_rows *catalog, struct backup_dir *d)
{
    struct kv_buf list = {0};
    uint32_t cursor = 0;
    for (const struct archive_row *row = NULL; (row = archive_rows_next(catalog, &cursor, row)) != NULL;)
        kv_buf_append(&list, row, sizeof *row);
    bool ok = (!list.failed && json_object_set_new(d->manifest, "catalog", json_object()) == 0) ||
              backup_dir_fail(d, KV_NO_MEMORY, "out of memory");
    struct archive_row *rows = (void *)list.data;
    size_t count = list.size / sizeof *rows;
    if (count > 0) qsort(rows, count, sizeof *rows, row_order);
    for (size_t i = 0; ok && i < count; i++) {
        struct value v;
        if (value_read(rows[i].key, rows[i].value, &v) != KV_OK)
            ok = backup_dir_fail(d, KV_CORRUPT, "damaged: a row of the catalog does not parse");
        else ok = backup_catalog_add(d, 0, value_user_key(KV_KEY_RANGE, rows[i].key, &v), v.payload);
    }
    kv_buf_free(&list);
    return ok;
}

int archive_catalog_describe(const struct replay *replay, struct restore *r)
{
    struct access_table table = {0};
    struct kv_slice text;
    if (r->dir.manifest == NULL) r->dir.manifest = json_pack("{s:[],s:[],s:[]}", "keyspaces", "files", "warnings");
    if (!rows_describe(&replay->catalog, &r->dir)) return backup_fail(r->k, &r->dir);
    if (!replay_catalog_get(replay, kv_str(EXEC_ROW_ACCESS), &text)) return EXIT_OK;
    enum kv_err err = access_table_parse(text, &table);
    if (err == KV_OK) backup_dir_set_access(&r->dir, &table);
    else kvctl_say(r->k, "the archive's list of users does not parse; next: use the kvctl of the nodes' version");
    access_table_free(&table);
    return err == KV_OK ? EXIT_OK : EXIT_INTERNAL;
}

/* Makes r->dir a backup of these keyspaces at the replay's moment, without CP keys. `ap` must outlive it. */
static int archive_describe(struct session *s, struct replay *replay, struct restore *r, const struct kv_keyspace *list,
                            uint32_t count, struct ap_backup *ap)
{
    enum kv_err err = ap_backup_at(s, replay->base.timeline, replay->moment_ms, ap);
    if (err != KV_OK) return session_fail(s, err);
    r->dir = (struct backup_dir){.dest = s->dest, .prefix = ""};
    if (ap->prefix[0] != '\0' && !backup_dir_open(&r->dir, s->dest, ap->prefix)) return backup_fail(s->k, &r->dir);
    int code = archive_catalog_describe(replay, r);
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++) ap_match(r, replay, &list[i], ap);
    json_array_clear(json_object_get(r->dir.manifest, "keyspaces"));
    for (uint32_t i = 0; i < count; i++) backup_dir_add_keyspace(&r->dir, &list[i]);
    if (code != EXIT_OK || r->dir.manifest != NULL) return code;
    kvctl_say(s->k, "out of memory");
    return EXIT_INTERNAL;
}

static int misfit(const struct kvctl *k, struct kv_slice name)
{
    kvctl_say(k,
              "keyspace %.*s exists with another kind of partitioning, or other labels; next: drop it, or restore --as "
              "another name",
              (int)name.size, (const char *)name.data);
    return EXIT_CONDITION;
}

void archive_lag_tell(const struct kvctl *k, const struct replay *replay, const struct kv_keyspace *keyspace)
{
    uint64_t moment_ms = replay_moment_of(replay, keyspace->id);
    if (moment_ms < replay->moment_ms)
        kvctl_say(k, "keyspace %.*s was unavailable to the archiver: it has its keys of %s", NAME(keyspace),
                  moment_text(moment_ms).text);
}

/* Takes the keyspaces that the base omits out of the list. Returns EXIT_NO_QUORUM if one of them was wanted among
 * others, and EXIT_CONDITION if it was the only one. */
static int omitted_remove(const struct kvctl *k, const struct replay *replay, const char *only,
                          struct kv_keyspace *list, uint32_t *count)
{
    int code = EXIT_OK;
    for (uint32_t i = *count; i-- > 0;) {
        if (!replay_omits(replay, list[i].id)) continue;
        if (only == NULL || kv_slice_eq(list[i].name, kv_str(only))) {
            kvctl_say(k,
                      "keyspace %.*s was unavailable when the base was taken, so it is not restored; next: restore it "
                      "--at a moment of another range of kvctl backup list",
                      NAME(&list[i]));
            code = only == NULL ? EXIT_NO_QUORUM : EXIT_CONDITION;
        }
        memmove(list + i, list + i + 1, (--*count - i) * sizeof *list);
    }
    return code;
}

/* ---- to one moment ---- */

struct job {
    struct session session;
    struct replay replay;
    struct size_sample sizes;
    struct restore *restore;
    bool (*turn)(void *context); /* the session's own */
};

static void change_seen(struct replay *r, uint32_t, const struct store_op *op)
{
    size_sample_take(&container_of(r, struct job, replay)->sizes, op);
}

static uint64_t keys_bytes(struct restore *r, const struct restore_item *item)
{
    return size_sample_bytes(&((struct job *)r->context)->sizes, item->saved.id);
}

static bool turn_unless_cancelled(void *context)
{
    struct job *j = container_of(context, struct job, session);
    return j->turn(context) && restore_watch_code(j->restore->watch, NULL) == EXIT_OK;
}

static int keys_replay(struct restore *r, struct backup_totals *sent)
{
    struct job *j = r->context;
    struct session *s = &j->session;
    struct loader *l = &j->replay.loader;
    int code = session_connect(s);
    if (code != EXIT_OK) return code;
    j->restore = r;
    j->turn = s->link.turn;
    s->link.turn = turn_unless_cancelled;
    enum kv_err err = loader_open(l);
    for (const struct restore_item *item = r->items; err == KV_OK && item < r->items + r->item_count; item++) {
        if (item->saved.mode != KV_MODE_CP) continue;
        if (loader_fits(&item->saved, &item->hidden)) err = loader_add_target(l, &item->saved, &item->hidden);
        else code = misfit(s->k, item->wanted.name);
    }
    if (err == KV_OK && code == EXIT_OK) err = loader_announce(l, HOLD_LOADING);
    if (err == KV_OK && code == EXIT_OK) err = replay_load(&j->replay);
    if (err == KV_OK && code == EXIT_OK) err = replay_settle(&j->replay);
    if (err == KV_OK && code == EXIT_OK) err = loader_announce(l, HOLD_READABLE);
    s->link.turn = j->turn;
    sent->bytes += l->bytes;
    if (code == EXIT_OK) code = restore_watch_code(r->watch, NULL);
    if (code == EXIT_OK && err != KV_OK) code = session_fail(s, err);
    for (const struct restore_item *item = r->items; code == EXIT_OK && item < r->items + r->item_count; item++) {
        uint64_t keys = 0;
        if (item->saved.mode == KV_MODE_CP) code = backup_keys_count(r->k, item->hidden.name, false, &keys);
        sent->keys += keys;
    }
    return code;
}

static int uncovered(const struct session *s, const struct archive_state *state, uint64_t moment_ms)
{
    struct kv_buf text = {0};
    uint64_t from_ms, to_ms;
    for (uint32_t at = 0; moment_range_next(state, &at, &from_ms, &to_ms);)
        kv_buf_printf(&text, "%s%s to %s", text.size > 0 ? ", and " : "", moment_text(from_ms).text,
                      moment_text(to_ms).text);
    if (text.size == 0) kvctl_say(s->k, "nothing is restored: the archive's first base is not complete");
    else
        kvctl_say(s->k, "nothing is restored: the archive does not cover %s; it covers %.*s",
                  moment_text(moment_ms).text, (int)text.size, (const char *)text.data);
    kv_buf_free(&text);
    return EXIT_CONDITION;
}

static enum kv_err moment_plan(struct job *j, const struct archive_base *base, uint64_t moment_ms)
{
    size_sample_free(&j->sizes);
    j->replay.survey = change_seen;
    replay_begin(&j->replay, base);
    return replay_plan(&j->replay, moment_ms);
}

/* Whether some keyspace waited for a restore at the planned moment. */
static bool has_held_keyspace(struct replay *r)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    uint32_t count = 0;
    bool is_held = false;
    if (replay_keyspaces(r, &arena, &list, &count) != KV_OK) count = 0;
    for (uint32_t i = 0; i < count; i++) is_held |= replay_is_held(r, list[i].id);
    kv_arena_free(&arena);
    return is_held;
}

/* A new base begins when a partition is given up. The last moment that has the partition ends the base before. */
static enum kv_err last_whole_plan(struct job *j)
{
    struct archive_state *state = malloc(sizeof *state); /* A plan reads other chunks. */
    if (state == NULL) return archive_no_memory(&j->session.link);
    *state = j->replay.chunk.state;
    enum kv_err err = KV_OK;
    for (uint32_t i = state->base_count; err == KV_OK && i-- > 0;) {
        if (!archive_base_is_ready(&state->bases[i])) continue;
        err = moment_plan(j, &state->bases[i], state->bases[i].to_ms);
        if (err == KV_OK && !has_held_keyspace(&j->replay)) break;
    }
    free(state);
    return err;
}

/* Reads every chunk that is needed, so damage is found before anything is changed. */
static int plan(struct job *j, const char *at, bool refills)
{
    struct session *s = &j->session;
    struct replay *r = &j->replay;
    uint64_t moment_ms = 0;
    if (at != NULL && !moment_parse(at, moment_now_ms(), &moment_ms))
        return kvctl_usage(s->k, "--at %s: not a time with its zone, as 2027-01-05T14:02:00Z, nor one as '10m ago'",
                           at);
    enum kv_err err = archive_chunk_read_newest(&s->link, &r->chunk);
    if (err != KV_OK) return session_fail(s, err);
    const struct archive_state *state = &r->chunk.state;
    const struct archive_base *base = at != NULL ? archive_base_at(state, moment_ms) : archive_base_newest(state);
    if (base == NULL) return uncovered(s, state, moment_ms);
    r->horizon = state->sequence;
    err = refills && at == NULL ? last_whole_plan(j) : moment_plan(j, base, at != NULL ? moment_ms : base->to_ms);
    return err == KV_OK ? EXIT_OK : session_fail(s, err);
}

static int keyspaces_check(struct job *j, const struct args *a, struct kv_keyspace *list, uint32_t count,
                           struct kv_arena *arena)
{
    struct kvctl *k = j->session.k;
    const char *only = args_get(a, "keyspace"), *as = args_get(a, "as");
    struct kv_keyspace *present;
    uint32_t present_count;
    uint64_t last_ms;
    if (only != NULL && archive_keyspace_named(list, count, kv_str(only)) == NULL) {
        kvctl_say(k, "there was no keyspace %s at %s; next: kvctl backup list", only,
                  moment_text(j->replay.moment_ms).text);
        return EXIT_NOT_FOUND;
    }
    int code = session_connect(&j->session);
    if (code == EXIT_OK) code = keyspaces_read(k, arena, &present, &present_count);
    for (const struct kv_keyspace *s = list; code == EXIT_OK && s < list + count; s++) {
        if (s->mode != KV_MODE_CP || (only != NULL && !kv_slice_eq(s->name, kv_str(only)))) continue;
        const struct kv_keyspace *target =
            archive_keyspace_named(present, present_count, as != NULL ? kv_str(as) : s->name);
        if (target != NULL && !loader_fits(s, target) && (as == NULL || only != NULL)) return misfit(k, target->name);
        if (replay_is_held(&j->replay, s->id)) {
            kvctl_say(k,
                      "nothing is restored: keyspace %.*s was itself being restored at that moment; next: kvctl "
                      "backup list shows the last moment before that restore",
                      NAME(s));
            return EXIT_CONDITION;
        }
        archive_lag_tell(k, &j->replay, s);
        if (!replay_lacks(&j->replay, s->id, &last_ms)) continue;
        char why[128] = "changes were archived; next: choose another moment, or another --keyspace";
        if (last_ms != 0)
            (void)snprintf(why, sizeof why, "last changes were archived; it can be restored up to %s",
                           moment_text(last_ms).text);
        kvctl_say(k, "nothing is restored: keyspace %.*s was dropped before its %s", NAME(s), why);
        code = EXIT_CONDITION;
    }
    return code;
}

static int restore_at(struct job *j, const struct args *a)
{
    struct session *s = &j->session;
    struct restore r = {.k = s->k, .replay = keys_replay, .replay_bytes = keys_bytes, .context = j};
    r.only = args_get(a, "keyspace");
    struct kv_arena arena = {0};
    struct kv_keyspace *list = NULL;
    struct ap_backup ap;
    uint32_t count = 0;
    if (args_get(a, "timeline") != NULL)
        return kvctl_usage(s->k, "--timeline needs --follow; --at chooses a moment of any timeline");
    struct lease *lease = lease_take(s, a);
    int code = plan(j, args_get(a, "at"), args_get(a, "lost") != NULL);
    enum kv_err err = code == EXIT_OK ? replay_keyspaces(&j->replay, &arena, &list, &count) : KV_OK;
    int omission = code == EXIT_OK && err == KV_OK ? omitted_remove(s->k, &j->replay, r.only, list, &count) : EXIT_OK;
    if (omission == EXIT_CONDITION) code = omission;
    if (err != KV_OK) code = session_fail(s, err);
    if (code == EXIT_OK && args_get(a, "only-users") == NULL) code = keyspaces_check(j, a, list, count, &arena);
    if (code == EXIT_OK) code = archive_describe(s, &j->replay, &r, list, count, &ap);
    if (code == EXIT_OK) code = restore_run(&r, a);
    if (code == EXIT_OK && !s->k->quiet)
        kvctl_say(s->k, "the restored moment is %s", moment_text(j->replay.moment_ms).text);
    lease_release(lease);
    backup_dir_close(&r.dir);
    kv_arena_free(&r.arena);
    kv_arena_free(&arena);
    return code == EXIT_OK ? omission : code;
}

int archive_restore(struct session *s, const struct args *a)
{
    if (args_get(a, "follow") != NULL) return site_serve(s, a, false);
    struct job *j = calloc(1, sizeof *j);
    if (j == NULL) return EXIT_INTERNAL;
    session_init(&j->session, s->k, s->dest);
    j->replay.link = j->replay.loader.link = &j->session.link;
    int code = restore_at(j, a);
    replay_close(&j->replay);
    size_sample_free(&j->sizes);
    free(j);
    return code;
}
