#include "server/core/users.h"
#include "tools/kvctl/access/access.h"
#include "tools/recovery/backup/backup.h"

/* A cluster that has had users may have removed one, or changed a password, because it leaked. So it gets none from a
 * backup without --users.
 *
 * Users and limits that the cluster lacks are added, and none of its others is removed. Those that it has in another
 * form are replaced only with --force, and the user who restores never is. One walk over the saved table serves both
 * the check and the restore: it edits a copy of the cluster's table, and in the restore the cluster too. */
enum { EDIT_WORDS_MAX = 1 + ACCESS_WORDS_MAX };

struct walk {
    struct restore *r;
    bool sends;
    struct access_table saved, table;
    const char *self; /* the user who restores; "": a key from a file */
    uint32_t changes, left_out;          /* `left_out` counts the users that only --users restores */
    const char *pending[EDIT_WORDS_MAX]; /* an edit is sent when the next is known, so that the last can be awaited */
    uint32_t pending_count;
    bool has_rival; /* One of those exists here with other credentials or rights. */
    int code;
};

int restore_access_edit(struct kvctl *k, const char *const *words, uint32_t count)
{
    enum kvctl_format format = k->format;
    bool was_quiet = k->quiet;
    k->format = FORMAT_TABLE;
    k->quiet = true;
    int code = access_edit(k, words, count);
    k->format = format;
    k->quiet = was_quiet;
    return code;
}

static void edit_flush(struct walk *w, bool is_last)
{
    struct kvctl *k = w->r->k;
    struct kv_slice args[EDIT_WORDS_MAX];
    struct kv_result result;
    if (!w->sends || w->pending_count == 0 || w->code != EXIT_OK) return;
    if (is_last) {
        w->code = restore_access_edit(k, w->pending, w->pending_count);
        return;
    }
    for (uint32_t i = 0; i < w->pending_count; i++) args[i] = kv_str(w->pending[i]);
    if (kv_command(k->kv, KV_OP_ACCESSEDIT, args, w->pending_count, &result) != KV_OK) w->code = kvctl_fail(k, &result);
}

/* `words` begin with the verb, and end at the first NULL. */
static void edit(struct walk *w, const char *const words[EDIT_WORDS_MAX])
{
    edit_flush(w, false);
    for (w->pending_count = 0; w->pending_count < EDIT_WORDS_MAX && words[w->pending_count] != NULL; w->pending_count++)
        w->pending[w->pending_count] = words[w->pending_count];
}
#define EDIT(w, ...) edit(w, (const char *const[EDIT_WORDS_MAX]){__VA_ARGS__})

static void put(struct walk *w, const struct access_row *row)
{
    if (access_table_put(&w->table, *row) || w->code != EXIT_OK) return;
    kvctl_say(w->r->k, "out of memory");
    w->code = EXIT_INTERNAL;
}

static void skip(const struct walk *w, const char *what, const char *user, const char *why)
{
    if (w->sends) kvctl_say(w->r->k, "%s '%s' is not restored: %s", what, user, why);
}

/* A removed user or an old password may come back, so each is named, even with --quiet. */
static void announce(const struct walk *w, const char *user, const char *how)
{
    if (w->sends) kvctl_say(w->r->k, "user '%s' is %s, with the credentials and rights of the backup", user, how);
}

static const struct access_row *find(const struct walk *w, enum access_kind kind, const char *first)
{
    return access_table_find(&w->table, kind, first, NULL);
}

/* ---- users ---- */

/* Its passwords, keys and grants. */
static bool is_of(const struct access_row *row, const char *user)
{
    const char *owner = access_row_user(row);
    bool is_start = row->kind == ACCESS_ROW_SETTING && strncmp(row->words[0], ACCESS_START, strlen(ACCESS_START)) == 0;
    bool is_zero =
        row->kind == ACCESS_ROW_SETTING && strncmp(row->words[0], ACCESS_OWN_ZERO, strlen(ACCESS_OWN_ZERO)) == 0;
    return owner != NULL && strcmp(owner, user) == 0 && row->kind != ACCESS_ROW_LIMIT && !is_start && !is_zero;
}

static const struct access_row *counterpart(const struct access_table *t, const struct access_row *row)
{
    bool has_two = row->kind == ACCESS_ROW_GRANT || row->kind == ACCESS_ROW_LIMIT;
    return access_table_find(t, row->kind, row->words[0], has_two ? row->words[1] : NULL);
}

static bool has_row(const struct access_table *t, const struct access_row *row)
{
    const struct access_row *other = counterpart(t, row);
    uint32_t words = row->kind == ACCESS_ROW_LIMIT ? 5 : row->kind == ACCESS_ROW_GRANT ? 3 : 2;
    for (uint32_t i = 0; other != NULL && i < words; i++)
        if (strcmp(row->words[i], other->words[i]) != 0) return false;
    return other != NULL;
}

static bool has_rows_of(const struct access_table *t, const struct access_table *from, const char *user)
{
    for (const struct access_row *row = from->rows; row < from->rows + from->count; row++)
        if (is_of(row, user) && !has_row(t, row)) return false;
    return strcmp(access_table_start(t, user), access_table_start(from, user)) == 0 &&
           access_table_has_own_zero(t, user) == access_table_has_own_zero(from, user);
}

static void user_remove(struct walk *w, const char *user)
{
    EDIT(w, "remove", user);
    access_table_remove_user(&w->table, user);
}

/* The first grant decides where a user starts. So the user is added with the grant that implies its keyspace, or
 * with that keyspace itself if no grant does. */
static void user_create(struct walk *w, const char *user, const char *password)
{
    const char *start = access_table_start(&w->saved, user);
    const struct access_row *grant = access_table_find(&w->saved, ACCESS_ROW_GRANT, user, start);
    if (grant == NULL) grant = access_table_find(&w->saved, ACCESS_ROW_GRANT, user, NULL);
    if (strcmp(start, access_table_start_implied(&w->saved, user)) != 0) {
        EDIT(w, "add", user, password, "-", "start", start);
    } else if (grant != NULL) {
        EDIT(w, "add", user, password, "-", grant->words[2], grant->words[1]);
    } else {
        EDIT(w, "add", user, password);
    }
    if (password[0] == '$' || strcmp(user, USER_DEFAULT) == 0) put(w, &(struct access_row){.kind = ACCESS_ROW_CLOSED});
}

/* Adding a user makes its starting keyspace its database 0, which it was not for every user of 0.4.0. */
static void zero_restore(struct walk *w, const char *user)
{
    enum { SETTING_BYTES = sizeof ACCESS_OWN_ZERO + KV_NAME_BYTES_MAX };
    if (strcmp(access_table_start(&w->saved, user), "default") == 0) return;
    char *setting = kv_arena_alloc(&w->r->arena, SETTING_BYTES); /* the edit is sent later */
    if (setting == nullptr) {
        kvctl_say(w->r->k, "out of memory");
        w->code = EXIT_INTERNAL;
        return;
    }
    (void)snprintf(setting, SETTING_BYTES, ACCESS_OWN_ZERO "%s", user);
    bool is_saved = access_table_attribute(&w->saved, ACCESS_OWN_ZERO, user) != nullptr;
    EDIT(w, "setting", setting, is_saved ? "yes" : ACCESS_UNSET);
}

static bool key_is_free(const struct walk *w, const struct access_row *key)
{
    if (find(w, ACCESS_ROW_KEY, key->words[0]) == NULL && find(w, ACCESS_ROW_FILE_KEY, key->words[0]) == NULL)
        return true;
    skip(w, "a key of user", key->words[1], "another user or a node's client.keys has it");
    return false;
}

/* The user must never exist without its rules, so it is added in one change. */
static void ruled_user_add(struct walk *w, const char *user)
{
    struct acl_patch patch = {};
    struct kv_result result;
    uint32_t count;
    (void)acl_patch_begin_user(&patch, &w->saved, user);
    patch.table.version = 0; /* It replaces whatever the cluster has. */
    for (const struct access_row *row = w->saved.rows; row < w->saved.rows + w->saved.count; row++) {
        if (!access_row_describes(row, user)) continue;
        if (row->kind != ACCESS_ROW_KEY || key_is_free(w, row)) put(w, row);
        else access_table_remove(&patch.table, counterpart(&patch.table, row));
    }
    if (strcmp(access_table_find(&w->saved, ACCESS_ROW_USER, user, nullptr)->words[1], ACCESS_NO_LOGIN) != 0 ||
        strcmp(user, USER_DEFAULT) == 0)
        put(w, &(struct access_row){.kind = ACCESS_ROW_CLOSED});
    const struct kv_slice *args = acl_patch_finish(&patch, &count);
    if (args == nullptr && w->code == EXIT_OK)
        w->code = kvctl_fail(w->r->k, &(struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"});
    edit_flush(w, false);
    w->pending_count = 0;
    if (w->sends && w->code == EXIT_OK && kv_command(w->r->k->kv, KV_OP_ACCESSEDIT, args, count, &result) != KV_OK)
        w->code = kvctl_fail(w->r->k, &result);
    acl_patch_free(&patch);
    EDIT(w, "setting", ACCESS_HAD_USERS, "yes"); /* The nodes' confirmation of the last edit covers this user too. */
}

static void user_add(struct walk *w, const char *user)
{
    const struct access_row *old = access_table_attribute(&w->saved, ACCESS_OLD_PASSWORD, user);
    w->changes++;
    if (access_table_rules(&w->saved, user) != nullptr ||
        access_table_attribute(&w->saved, ACCESS_OFF, user) != nullptr) {
        ruled_user_add(w, user);
        return;
    }
    for (const struct access_row *row = w->saved.rows; row < w->saved.rows + w->saved.count; row++) {
        if (!is_of(row, user)) continue;
        if (row->kind == ACCESS_ROW_USER) {
            user_create(w, user, old != NULL ? old->words[1] : row->words[1]);
            if (old != NULL) EDIT(w, "add-password", user, row->words[1]);
        } else if (row->kind == ACCESS_ROW_GRANT) {
            EDIT(w, "grant", user, row->words[2], row->words[1]);
        } else if (row->kind == ACCESS_ROW_KEY) {
            if (!key_is_free(w, row)) continue;
            EDIT(w, "add-key", user, row->words[0]);
        }
        put(w, row);
    }
    zero_restore(w, user);
}

static void user_restore(struct walk *w, const char *user)
{
    if (find(w, ACCESS_ROW_FILE_USER, user) != NULL) {
        skip(w, "user", user, "a node's file has that name");
    } else if (has_rows_of(&w->table, &w->saved, user) && has_rows_of(&w->saved, &w->table, user)) {
        return;
    } else if (!w->r->adds_users) {
        skip(w, "user", user, "this cluster has had users, and may have changed or removed it");
        w->left_out++;
        w->has_rival |= find(w, ACCESS_ROW_USER, user) != NULL && strcmp(user, w->self) != 0;
    } else if (find(w, ACCESS_ROW_USER, user) == NULL) {
        announce(w, user, "added");
        user_add(w, user);
    } else if (strcmp(user, w->self) == 0) {
        skip(w, "user", user, "it runs this restore, and keeps its credentials and rights");
    } else if (!w->r->replaces) {
        skip(w, "user", user, "it exists with other credentials or rights; --force replaces it");
    } else {
        announce(w, user, "replaced");
        user_remove(w, user);
        user_add(w, user);
    }
}

/* A cluster that has had a password refuses anonymous clients, even without users. Adding `default` sets that. */
static void closed_restore(struct walk *w)
{
    if (access_table_find(&w->saved, ACCESS_ROW_CLOSED, NULL, NULL) == NULL) return;
    if (find(w, ACCESS_ROW_CLOSED, NULL) != NULL || find(w, ACCESS_ROW_FILE_CLOSED, NULL) != NULL) return;
    EDIT(w, "add", USER_DEFAULT, ACCESS_NO_LOGIN);
    user_remove(w, USER_DEFAULT);
}

/* ---- limits ---- */

static void limit_restore(struct walk *w, const struct access_row *row)
{
    const char *user = row->words[0];
    if (has_row(&w->table, row)) return;
    if (strcmp(user, ACCESS_ALL) != 0 && strcmp(user, USER_DEFAULT) != 0 && find(w, ACCESS_ROW_USER, user) == NULL &&
        find(w, ACCESS_ROW_FILE_USER, user) == NULL) {
        skip(w, "a rate limit of", user, "there is no such user here");
    } else if (counterpart(&w->table, row) != NULL && !w->r->replaces) {
        skip(w, "a rate limit of", user, "another one is set; --force replaces it");
    } else {
        EDIT(w, "limit", user, row->words[1], row->words[2], row->words[3], row->words[4]);
        put(w, row);
        w->changes++;
    }
}

/* ---- the walk ---- */

static int size_check(const struct walk *w)
{
    struct kv_buf text = {0};
    uint32_t counts[ACCESS_KIND_COUNT] = {0};
    for (uint32_t i = 0; i < w->table.count; i++) counts[w->table.rows[i].kind]++;
    access_table_encode(&w->table, &text);
    bool fits = !text.failed && text.size <= ACCESS_TABLE_BYTES_MAX && counts[ACCESS_ROW_USER] <= USERS_MAX &&
                counts[ACCESS_ROW_LIMIT] <= ACCESS_LIMITS_MAX;
    kv_buf_free(&text);
    if (fits) return EXIT_OK;
    kvctl_say(w->r->k,
              "nothing is restored: there would be more than %d users, %d rate limits or %d KiB of them; next: remove "
              "some, or restore with --no-users",
              USERS_MAX, ACCESS_LIMITS_MAX, ACCESS_TABLE_BYTES_MAX >> 10);
    return EXIT_CONDITION;
}

/* Below feature level 5, the removal of a user without a password leaves no trace. */
static bool had_users(const struct walk *w)
{
    return find(w, ACCESS_ROW_USER, NULL) != NULL || find(w, ACCESS_ROW_CLOSED, NULL) != NULL ||
           find(w, ACCESS_ROW_SETTING, ACCESS_HAD_USERS) != NULL;
}

static void option_repeat(struct kv_buf *command, const struct args *a, const char *name)
{
    if (args_get(a, name) == NULL) return;
    kv_buf_printf(command, " --%s ", name);
    kvctl_quote(command, kv_str(args_get(a, name)));
}

static void left_out_advise(const struct walk *w)
{
    struct kv_buf command = {0};
    kvctl_quote(&command, kv_str(w->r->dir.dest->location));
    option_repeat(&command, w->r->args, "at");
    option_repeat(&command, w->r->args, "key-file");
    if (!command.failed)
        kvctl_say(w->r->k,
                  "to let them log in as in the backup, without changing any key; next: kvctl backup restore %.*s "
                  "--only-users%s",
                  (int)command.size, (const char *)command.data, w->has_rival ? " --force" : "");
    kv_buf_free(&command);
}

static int walk(struct restore *r, bool sends)
{
    struct walk w = {.r = r, .sends = sends};
    if (!backup_dir_access(&r->dir, &w.saved)) return backup_fail(r->k, &r->dir);
    if (w.saved.count > 0) w.code = access_read(r->k, &w.table);
    if (w.saved.count > 0 && w.code == EXIT_OK) w.code = access_self(r->k, &w.table, &w.self);
    if (!sends && !had_users(&w)) r->adds_users = true;
    for (uint32_t i = 0; w.code == EXIT_OK && i < w.saved.count; i++)
        if (w.saved.rows[i].kind == ACCESS_ROW_USER) user_restore(&w, w.saved.rows[i].words[0]);
    closed_restore(&w);
    for (uint32_t i = 0; w.code == EXIT_OK && i < w.saved.count; i++)
        if (w.saved.rows[i].kind == ACCESS_ROW_LIMIT) limit_restore(&w, &w.saved.rows[i]);
    edit_flush(&w, true);
    if (w.code == EXIT_OK && !sends) w.code = size_check(&w);
    if (w.code == EXIT_OK && sends && w.changes > 0 && !r->k->quiet)
        kvctl_say(r->k, "users and rate limits restored: %u; next: kvctl user list", w.changes);
    if (w.code == EXIT_OK && sends && w.left_out > 0) left_out_advise(&w);
    if (w.code == EXIT_OK && sends && w.changes == 0 && r->has_only_users)
        kvctl_say(r->k, w.saved.count == 0 ? "the backup has no users" : "no user or rate limit is changed");
    access_table_free(&w.table);
    access_table_free(&w.saved);
    return w.code;
}

int restore_users_check(struct restore *r)
{
    return walk(r, false);
}

int restore_users(struct restore *r)
{
    return walk(r, true);
}

/* ---- rights that ended with a drop ---- */

static void grants_advise(struct walk *w, struct kv_slice keyspace)
{
    const struct access_row *grant = access_table_find(&w->saved, ACCESS_ROW_GRANT, NULL, NULL);
    for (; grant != NULL; grant = access_table_next(&w->saved, grant, NULL)) {
        if (kv_slice_eq(kv_str(grant->words[1]), keyspace) && find(w, ACCESS_ROW_USER, grant->words[0]) != NULL &&
            !has_row(&w->table, grant))
            kvctl_say(w->r->k, "a right of the saved keyspace is not restored; next: kvctl user grant %s %s %s",
                      grant->words[0], grant->words[2], grant->words[1]);
    }
}

void restore_grants_advise(struct restore *r)
{
    struct walk w = {.r = r};
    bool is_read = backup_dir_access(&r->dir, &w.saved) && access_read(r->k, &w.table) == EXIT_OK;
    for (const struct restore_item *item = r->items; is_read && item < r->items + r->item_count; item++) {
        struct kv_slice name = item->wanted.name;
        if (item->present != NULL || !kv_slice_eq(name, item->saved.name)) continue;
        grants_advise(&w, name);
        if (w.saved.count == 0 && find(&w, ACCESS_ROW_GRANT, NULL) != NULL)
            kvctl_say(r->k,
                      "this backup has no users, and rights on keyspace %.*s ended if it was dropped; next: kvctl "
                      "user grant",
                      (int)name.size, (const char *)name.data);
    }
    access_table_free(&w.table);
    access_table_free(&w.saved);
}
