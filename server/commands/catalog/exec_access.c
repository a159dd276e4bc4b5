#include "server/commands/catalog/exec_access.h"

#include <assert.h>
#include <stdio.h>

#include "client/wire/channel.h"
#include "server/commands/catalog/exec_nodes.h"
#include "server/commands/exec_command.h"
#include "server/core/access_bulk.h"
#include "server/core/users.h"

/* Every change parses the table, edits it and writes it whole.
 * (1) A key or a grant belongs to a user of the table.
 * (2) Names and keys in the nodes' files take precedence, so the table does not accept them for a user.
 * (3) Removing the last password does not admit anonymous clients: the row `closed` stays.
 * (4) A user's first grants fix the keyspace that it starts in. For users from below feature level 5, the first change
 *     at that level records the keyspace that their grants imply.
 * (5) No grant changes what a user's database 0 is. */

enum {
    EDIT_WORDS_MAX = 3 + 3 * 64,
    WORD_BYTES_MAX = PASSWD_LINE_BYTES - 1,
    FILES_BYTES_MAX = ACCESS_TABLE_BYTES_MAX / 4 * 3 /* the rest stays free for administrators */
};

struct edit {
    struct exec *x;
    struct access_table table;
    const char *const *words; /* after the verb */
    uint32_t count;
    struct kv_arena names; /* of attributes */
    char letters[16];      /* This holds the new value of notify-keyspace-events. */
};

static bool is(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

static const struct access_row *find(const struct edit *e, enum access_kind kind, const char *first, const char *second)
{
    return access_table_find(&e->table, kind, first, second);
}

static bool put(struct edit *e, struct access_row row)
{
    if (access_table_put(&e->table, row)) return true;
    e->x->failed = KV_NO_MEMORY;
    return false;
}

static uint32_t count_rows(const struct edit *e, enum access_kind kind)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < e->table.count; i++) count += e->table.rows[i].kind == kind;
    return count;
}

static bool check_name(struct edit *e, const char *what, const char *name)
{
    return kv_name_is_valid(kv_str(name)) ||
           exec_deny(e->x, KV_BAD_ARGUMENT,
                     "%s '%s' is not a name: a letter, then letters, digits, - _ . up to %d bytes", what, name,
                     KV_NAME_BYTES_MAX);
}

static bool check_keyspace(struct edit *e, const char *name)
{
    return is(name, ACCESS_ALL) || check_name(e, "keyspace", name);
}

static bool check_right(struct edit *e, const char *right)
{
    return access_right_parse(right) != RIGHT_NONE ||
           exec_deny(e->x, KV_BAD_ARGUMENT, "'%s' is not a right; the rights are read, write and admin", right);
}

static bool check_not_in_file(struct edit *e, const char *name)
{
    const struct access_row *file = find(e, ACCESS_ROW_FILE_USER, name, NULL);
    return file == NULL || exec_deny(e->x, KV_CONDITION,
                                     "user '%s' comes from %s of node %s; next: change it there, or use another name",
                                     name, is(name, USER_DEFAULT) ? "resp.password" : "resp.users", file->words[1]);
}

static bool check_user(struct edit *e, const char *name)
{
    if (find(e, ACCESS_ROW_USER, name, NULL) != NULL) return true;
    return check_not_in_file(e, name) &&
           exec_deny(e->x, KV_NOT_FOUND, "there is no user '%s'; next: kvctl user list", name);
}

/* ---- attributes ---- */

static bool attribute_put(struct edit *e, const char *prefix, const char *user, const char *value)
{
    size_t size = strlen(prefix) + strlen(user) + 1;
    char *name = kv_arena_alloc(&e->names, size);
    if (name == NULL) {
        e->x->failed = KV_NO_MEMORY;
        return false;
    }
    (void)snprintf(name, size, "%s%s", prefix, user);
    return put(e, (struct access_row){ACCESS_ROW_SETTING, {name, value}});
}

static bool attribute_remove(struct edit *e, const char *prefix, const char *user)
{
    const struct access_row *row = access_table_attribute(&e->table, prefix, user);
    if (row != NULL) access_table_remove(&e->table, row);
    return row != NULL;
}

/* (4). Settings sort behind grants, so adding one moves no grant. */
static bool starts_record(struct edit *e)
{
    static_assert(ACCESS_ROW_GRANT < ACCESS_ROW_SETTING, "the order of the rows");
    for (uint32_t i = 0; entry_has(e->x, ENTRY_USER_ATTRIBUTES) && i < e->table.count; i++) {
        const char *user = e->table.rows[i].words[0];
        if (e->table.rows[i].kind == ACCESS_ROW_GRANT &&
            access_table_attribute(&e->table, ACCESS_START, user) == NULL &&
            !attribute_put(e, ACCESS_START, user, access_table_start_implied(&e->table, user)))
            return false;
    }
    return true;
}

/* (5) */
static bool own_zero_record(struct edit *e, const char *user)
{
    return !entry_has(e->x, ENTRY_OWN_DATABASE_ZERO) || is(access_table_start(&e->table, user), "default") ||
           attribute_put(e, ACCESS_OWN_ZERO, user, "yes");
}

static bool put_start(struct edit *e, const char *user, const char *keyspace)
{
    if (is(find(e, ACCESS_ROW_USER, user, NULL)->words[1], ACCESS_NO_PASSWORD) && is(user, USER_DEFAULT) &&
        !is(keyspace, "default"))
        return exec_deny(e->x, KV_CONDITION, "anonymous clients always start in keyspace 'default'");
    return check_name(e, "keyspace", keyspace) && attribute_put(e, ACCESS_START, user, keyspace) &&
           own_zero_record(e, user);
}

/* ---- users ---- */

static bool set_password(struct edit *e, const char *user, const char *password)
{
    static const char argon2id[] = "$argon2id$";
    bool has_rules = entry_has(e->x, ENTRY_ACCESS_RULES);
    bool is_wrapped = has_rules && strncmp(password, PASSWD_WRAPPED, strlen(PASSWD_WRAPPED)) == 0;
    bool is_line = strncmp(password + (is_wrapped ? strlen(PASSWD_WRAPPED) : 0), argon2id, strlen(argon2id)) == 0;
    if (is(password, ACCESS_NO_PASSWORD) && !is(user, USER_DEFAULT) && !has_rules)
        return exec_deny(e->x, KV_BAD_ARGUMENT, "only user 'default' can stand for clients without a password");
    if (!is_line && !is(password, ACCESS_NO_PASSWORD) && !is(password, ACCESS_NO_LOGIN))
        return exec_deny(e->x, KV_BAD_ARGUMENT, "the password is not an Argon2id line; next: kvctl passwd");
    bool closes = is_line || is(user, USER_DEFAULT) || is(password, ACCESS_NO_PASSWORD);
    return (!closes || put(e, (struct access_row){.kind = ACCESS_ROW_CLOSED})) &&
           put(e, (struct access_row){ACCESS_ROW_USER, {user, password}});
}

static bool put_key(struct edit *e, const char *user, const char *key)
{
    if (strlen(key) != (size_t)2 * CHANNEL_KEY_BYTES || key[strspn(key, "0123456789abcdef")] != '\0')
        return exec_deny(e->x, KV_BAD_ARGUMENT, "a public key has 64 hex digits, as kvd --make-key prints them");
    const struct access_row *other = find(e, ACCESS_ROW_KEY, key, NULL);
    if (other != NULL && !is(other->words[1], user))
        return exec_deny(e->x, KV_CONDITION, "that key belongs to user '%s'", other->words[1]);
    other = find(e, ACCESS_ROW_FILE_KEY, key, NULL);
    if (other != NULL)
        return exec_deny(e->x, KV_CONDITION,
                         "that key has full rights, because it is in client.keys of node %s; next: remove it there and "
                         "send SIGHUP, or use a new key",
                         other->words[1]);
    return put(e, (struct access_row){ACCESS_ROW_KEY, {key, user}});
}

static bool put_grant(struct edit *e, const char *user, const char *right, const char *keyspace)
{
    if (!check_right(e, right) || !check_keyspace(e, keyspace)) return false;
    const struct access_row *held = find(e, ACCESS_ROW_GRANT, user, keyspace);
    if (held != NULL && access_right_parse(held->words[2]) >= access_right_parse(right)) return true;
    return put(e, (struct access_row){ACCESS_ROW_GRANT, {user, keyspace, right}});
}

static bool edit_add(struct edit *e)
{
    const char *user = e->words[0];
    if (!check_name(e, "user", user) || !check_not_in_file(e, user)) return false;
    if (find(e, ACCESS_ROW_USER, user, NULL) != NULL)
        return exec_deny(e->x, KV_CONDITION, "user '%s' exists; next: kvctl user alter or kvctl user grant", user);
    if (count_rows(e, ACCESS_ROW_USER) >= USERS_MAX)
        return exec_deny(e->x, KV_CONDITION, "there are %d users, the limit; next: kvctl user remove", USERS_MAX);
    if (!set_password(e, user, e->words[1])) return false;
    for (const char *const *more = e->words + 2; more + 3 <= e->words + e->count; more += 3) {
        if (!is(more[0], "-") && !put_key(e, user, more[0])) return false;
        if (is(more[1], "-")) continue;
        bool is_start = is(more[1], "start") && entry_has(e->x, ENTRY_USER_ATTRIBUTES);
        if (!(is_start ? put_start(e, user, more[2]) : put_grant(e, user, more[1], more[2]))) return false;
    }
    return true;
}

static bool edit_password(struct edit *e)
{
    if (entry_has(e->x, ENTRY_USER_ATTRIBUTES)) (void)attribute_remove(e, ACCESS_OLD_PASSWORD, e->words[0]);
    return check_user(e, e->words[0]) && set_password(e, e->words[0], e->words[1]);
}

static bool edit_add_password(struct edit *e)
{
    const char *user = e->words[0];
    if (!check_user(e, user)) return false;
    const char *present = find(e, ACCESS_ROW_USER, user, NULL)->words[1];
    if (present[0] != '$' || e->words[1][0] != '$')
        return exec_deny(e->x, KV_CONDITION, "user '%s' has no password to keep; next: kvctl user alter %s --password",
                         user, user);
    if (access_table_attribute(&e->table, ACCESS_OLD_PASSWORD, user) != NULL)
        return exec_deny(e->x, KV_CONDITION,
                         "user '%s' has two passwords, the limit; next: kvctl user alter %s --remove-old-password",
                         user, user);
    return attribute_put(e, ACCESS_OLD_PASSWORD, user, present) && set_password(e, user, e->words[1]);
}

static bool edit_remove_old_password(struct edit *e)
{
    return check_user(e, e->words[0]) &&
           (attribute_remove(e, ACCESS_OLD_PASSWORD, e->words[0]) ||
            exec_deny(e->x, KV_NOT_FOUND, "user '%s' has no old password; next: kvctl user list", e->words[0]));
}

static bool edit_start(struct edit *e)
{
    return check_user(e, e->words[0]) && put_start(e, e->words[0], e->words[1]);
}

static bool edit_add_key(struct edit *e)
{
    return check_user(e, e->words[0]) && put_key(e, e->words[0], e->words[1]);
}

static bool edit_remove_key(struct edit *e)
{
    if (!check_user(e, e->words[0])) return false;
    const struct access_row *key = find(e, ACCESS_ROW_KEY, e->words[1], NULL);
    if (key == NULL || !is(key->words[1], e->words[0]))
        return exec_deny(e->x, KV_NOT_FOUND, "user '%s' has no such key; next: kvctl user list", e->words[0]);
    access_table_remove(&e->table, key);
    return true;
}

static bool edit_grant(struct edit *e)
{
    const char *user = e->words[0], *keyspace = e->words[2];
    if (!check_user(e, user)) return false;
    bool covers_default = is(keyspace, ACCESS_ALL) || is(keyspace, "default");
    if (covers_default && access_table_has_own_zero(&e->table, user) && !own_zero_record(e, user)) return false;
    return put_grant(e, user, e->words[1], keyspace);
}

static enum access_right granted(const struct access_row *grant)
{
    return grant == NULL ? RIGHT_NONE : access_right_parse(grant->words[2]);
}

static void lower_grant(struct edit *e, const struct access_row *grant, enum access_right revoked)
{
    assert(revoked != RIGHT_NONE && granted(grant) >= revoked);
    if (revoked == RIGHT_READ) access_table_remove(&e->table, grant);
    else e->table.rows[grant - e->table.rows].words[2] = access_right_text((enum access_right)(revoked - 1));
}

/* Succeeds only if the user is left without the right there, whichever grant gave it. */
static bool edit_revoke(struct edit *e)
{
    const char *user = e->words[0], *keyspace = e->words[2];
    if (!check_user(e, user) || !check_right(e, e->words[1]) || !check_keyspace(e, keyspace)) return false;
    enum access_right right = access_right_parse(e->words[1]);
    bool is_all = is(keyspace, ACCESS_ALL), found = false;
    if (!is_all && granted(find(e, ACCESS_ROW_GRANT, user, ACCESS_ALL)) >= right)
        return exec_deny(e->x, KV_CONDITION, "user '%s' has the right %s on all keyspaces; next: revoke it on '*'",
                         user, e->words[1]);
    for (uint32_t i = e->table.count; i-- > 0;) {
        const struct access_row *row = &e->table.rows[i];
        if (row->kind != ACCESS_ROW_GRANT || !is(row->words[0], user) || granted(row) < right) continue;
        if (!is_all && !is(row->words[1], keyspace)) continue;
        lower_grant(e, row, right);
        found = true;
    }
    return found || exec_deny(e->x, KV_NOT_FOUND, "user '%s' does not have the right %s on '%s'; next: kvctl user list",
                              user, e->words[1], keyspace);
}

static bool edit_remove(struct edit *e)
{
    const char *user = e->words[0];
    if (!check_user(e, user)) return false;
    access_table_remove_user(&e->table, user);
    return !entry_has(e->x, ENTRY_REMOVED_USERS) ||
           put(e, (struct access_row){ACCESS_ROW_SETTING, {ACCESS_HAD_USERS, "yes"}});
}

/* ---- rate limits ---- */

static bool is_number(const char *text, uint64_t max, uint64_t *out)
{
    return kv_parse_u64(kv_str(text), out) && *out >= 1 && *out <= max;
}

static bool edit_limit(struct edit *e)
{
    const char *const *w = e->words;
    uint64_t requests, period_ms, burst;
    bool is_known = is(w[0], ACCESS_ALL) || is(w[0], USER_DEFAULT) || find(e, ACCESS_ROW_FILE_USER, w[0], NULL) != NULL;
    if ((!is_known && !check_user(e, w[0])) || !check_keyspace(e, w[1])) return false;
    if (!is_number(w[2], UINT32_MAX, &requests) || !is_number(w[3], ACCESS_PERIOD_MS_MAX, &period_ms) ||
        requests * 1000 > period_ms * ACCESS_RATE_MAX)
        return exec_deny(e->x, KV_BAD_ARGUMENT, "a rate lies between 1 request a day and %d a second", ACCESS_RATE_MAX);
    if (!is_number(w[4], UINT32_MAX, &burst) || burst * period_ms > requests * ACCESS_PERIOD_MS_MAX)
        return exec_deny(e->x, KV_BAD_ARGUMENT, "a burst lies between 1 request and what the rate allows in a day");
    if (find(e, ACCESS_ROW_LIMIT, w[0], w[1]) == NULL && count_rows(e, ACCESS_ROW_LIMIT) >= ACCESS_LIMITS_MAX)
        return exec_deny(e->x, KV_CONDITION, "there are %d limits, the maximum; next: kvctl limit remove",
                         ACCESS_LIMITS_MAX);
    return put(e, (struct access_row){ACCESS_ROW_LIMIT, {w[0], w[1], w[2], w[3], w[4]}});
}

static bool edit_unlimit(struct edit *e)
{
    const struct access_row *limit = find(e, ACCESS_ROW_LIMIT, e->words[0], e->words[1]);
    if (limit == NULL)
        return exec_deny(e->x, KV_NOT_FOUND,
                         "there is no limit for user '%s' and keyspace '%s'; next: kvctl limit list", e->words[0],
                         e->words[1]);
    access_table_remove(&e->table, limit);
    return true;
}

/* ---- settings ---- */

static bool edit_setting(struct edit *e)
{
    const struct access_row *old = find(e, ACCESS_ROW_SETTING, e->words[0], NULL);
    if (!is(e->words[1], ACCESS_UNSET))
        return put(e, (struct access_row){ACCESS_ROW_SETTING, {e->words[0], e->words[1]}});
    if (old != NULL) access_table_remove(&e->table, old);
    return true;
}

static bool edit_add_events(struct edit *e)
{
    static const char known[] = "Ag$lshzxetdnKE";
    const struct access_row *old = find(e, ACCESS_ROW_SETTING, NOTIFY_SETTING, nullptr);
    if (e->words[0][strspn(e->words[0], known)] != '\0')
        return exec_deny(e->x, KV_BAD_ARGUMENT, "the letters of notifications are %s", known);
    size_t count = 0;
    for (const char *letter = known; *letter != '\0'; letter++)
        if (strchr(e->words[0], *letter) || (old != nullptr && strchr(old->words[1], *letter)))
            e->letters[count++] = *letter;
    return put(e, (struct access_row){ACCESS_ROW_SETTING, {NOTIFY_SETTING, e->letters}});
}

/* ---- what nodes publish ---- */

static uint32_t remove_files(struct edit *e, const char *node)
{
    return access_table_remove_where(&e->table, ACCESS_ROW_FILE_CLOSED, 0, node) +
           access_table_remove_where(&e->table, ACCESS_ROW_FILE_KEY, 1, node) +
           access_table_remove_where(&e->table, ACCESS_ROW_FILE_USER, 1, node);
}

static bool edit_forget(struct edit *e)
{
    const char *node = e->words[0];
    if (find(e, ACCESS_ROW_FILE_CLOSED, node, NULL) != NULL && !put(e, (struct access_row){.kind = ACCESS_ROW_CLOSED}))
        return false;
    return remove_files(e, node) > 0 ||
           exec_deny(e->x, KV_NOT_FOUND, "node %s has published no keys or users; next: kvctl user list", node);
}

/* ---- the row ---- */

static bool load(struct edit *e, struct exec_entry *entry)
{
    if (!exec_load(e->x, kv_str(EXEC_ROW_ACCESS), entry)) return false;
    if (e->x->place == NULL) return exec_deny(e->x, KV_BAD_ARGUMENT, "users belong to partition 0");
    enum kv_err err = entry->live ? access_table_parse(entry->value.payload, &e->table) : KV_OK;
    if (err != KV_OK) e->x->failed = err == KV_NO_MEMORY ? err : KV_CORRUPT;
    return err == KV_OK;
}

static void edit_free(struct edit *e)
{
    access_table_free(&e->table);
    kv_arena_free(&e->names);
}

/* The version follows the clock, so it also rises in a cluster that was rebuilt from an older copy. */
static bool store(struct edit *e, const struct exec_entry *entry, uint32_t bytes_max)
{
    struct exec *x = e->x;
    bool is_stored = false;
    struct kv_buf text = {0};
    e->table.version = e->table.version < x->clock_ms ? x->clock_ms : e->table.version + 1;
    access_table_encode(&e->table, &text);
    if (text.failed) {
        x->failed = KV_NO_MEMORY;
    } else if (text.size > bytes_max && (!entry->live || text.size > entry->value.payload.size)) {
        exec_deny(x, KV_TOO_BIG, "users, keys, grants and limits would take more than %u KiB; next: remove some",
                  bytes_max >> 10);
    } else {
        uint32_t value_bytes_max = x->value_bytes_max; /* limit.value is for users' values */
        x->value_bytes_max = ACCESS_TABLE_BYTES_MAX;
        is_stored = exec_put(x, &entry->key, kv_buf_slice(&text), 0, 0);
        x->value_bytes_max = value_bytes_max;
    }
    kv_buf_free(&text);
    return is_stored;
}

static bool word_copy(struct exec *x, struct kv_slice from, char to[WORD_BYTES_MAX + 1])
{
    bool is_word = from.size > 0 && from.size <= WORD_BYTES_MAX;
    for (size_t i = 0; is_word && i < from.size; i++) is_word = from.data[i] > ' ' && from.data[i] <= '~';
    if (!is_word)
        return exec_deny(x, KV_BAD_ARGUMENT, "names, keys and rights are 1 to %d printable characters without spaces",
                         WORD_BYTES_MAX);
    memcpy(to, from.data, from.size);
    to[from.size] = '\0';
    return true;
}

static bool has_user(const struct access_table *t, const char *user)
{
    return user != nullptr && access_table_find(t, ACCESS_ROW_USER, user, nullptr) != nullptr;
}

/* Removes all rows of the named users, but keeps the limits of those that the patch has. */
static bool remove_named(struct edit *e, const struct access_table *named, const struct access_table *patch)
{
    uint32_t kept = 0;
    bool removes_user = false;
    for (uint32_t i = 0; i < e->table.count; i++) {
        const struct access_row *row = &e->table.rows[i];
        const char *user = access_row_user(row);
        bool is_named = has_user(named, user), stays = is_named && has_user(patch, user);
        removes_user |= is_named && !stays && row->kind == ACCESS_ROW_USER;
        if (!is_named || (stays && row->kind == ACCESS_ROW_LIMIT)) e->table.rows[kept++] = *row;
    }
    e->table.count = kept;
    return !removes_user || put(e, (struct access_row){ACCESS_ROW_SETTING, {ACCESS_HAD_USERS, "yes"}});
}

/* Adds the rows of the patch, with the checks of the other verbs. */
static bool put_patch(struct edit *e, const struct access_table *named, const struct access_table *patch)
{
    for (uint32_t i = 0; i < patch->count; i++) {
        const struct access_row *row = &patch->rows[i];
        const char *user = access_row_user(row);
        if (!has_user(named, user) || !has_user(patch, user) || row->kind == ACCESS_ROW_LIMIT)
            return exec_deny(e->x, KV_BAD_ARGUMENT, "a row does not describe one of the named users");
        if (row->kind == ACCESS_ROW_KEY && !put_key(e, user, row->words[0])) return false;
    }
    if (!access_table_merge(&e->table, patch)) {
        e->x->failed = KV_NO_MEMORY;
        return false;
    }
    for (uint32_t i = 0; i < patch->count; i++) {
        const char *const *words = patch->rows[i].words;
        if (patch->rows[i].kind == ACCESS_ROW_USER && !set_password(e, words[0], words[1])) return false;
        if (patch->rows[i].kind == ACCESS_ROW_GRANT && !(check_right(e, words[2]) && check_keyspace(e, words[1])))
            return false;
    }
    return count_rows(e, ACCESS_ROW_USER) <= USERS_MAX ||
           exec_deny(e->x, KV_CONDITION, "there would be more than %d users; next: kvctl user remove", USERS_MAX);
}

/* `named` gets a row for each name. */
static bool replace_users(struct edit *e, const struct kv_slice *names, uint32_t count, struct access_table *named,
                          const struct access_table *patch, const struct exec_entry *entry)
{
    uint64_t fingerprints = 0;
    for (uint32_t i = 0; i < count; i++) {
        char *user = kv_arena_alloc(&e->names, WORD_BYTES_MAX + 1);
        if (user != nullptr &&
            !(word_copy(e->x, names[i], user) && check_name(e, "user", user) && check_not_in_file(e, user)))
            return false;
        if (user == nullptr ||
            !access_table_put(named, (struct access_row){ACCESS_ROW_USER, {user, ACCESS_NO_LOGIN}})) {
            e->x->failed = KV_NO_MEMORY;
            return false;
        }
        fingerprints += access_table_fingerprint(&e->table, user);
    }
    if (patch->version != 0 && patch->version != fingerprints) {
        e->table.version = 0;
        return true;
    }
    return remove_named(e, named, patch) && put_patch(e, named, patch) && starts_record(e) &&
           store(e, entry, ACCESS_TABLE_BYTES_MAX);
}

static void run_replace_users(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct access_table patch, named = {};
    struct edit e = {.x = x};
    struct exec_entry entry;
    enum kv_err err = access_table_parse(a[n - 1], &patch);
    if (err == KV_NO_MEMORY && !x->probing) x->failed = KV_NO_MEMORY;
    else if (err != KV_OK || n - 2 > 2 * USERS_MAX)
        exec_deny(x, KV_BAD_ARGUMENT, "the users are more than %d, take more than 1 MiB, or do not parse", USERS_MAX);
    else if (load(&e, &entry) && replace_users(&e, a + 1, n - 2, &named, &patch, &entry))
        resp_put_integer(x->reply, (int64_t)e.table.version);
    edit_free(&e);
    access_table_free(&named);
    access_table_free(&patch);
}

void exec_accessedit(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (kv_slice_eq(a[0], kv_str(ACCESS_REPLACE_USERS)) && entry_has(x, ENTRY_ACCESS_RULES)) {
        run_replace_users(x, a, n);
        return;
    }
    static const struct verb {
        const char *name;
        uint32_t words;
        bool (*run)(struct edit *e);
        enum entry_rule since;
    } verbs[] = {{"add", 2, edit_add, ENTRY_USERS},
                 {"password", 2, edit_password, ENTRY_USERS},
                 {"add-password", 2, edit_add_password, ENTRY_USER_ATTRIBUTES},
                 {"remove-old-password", 1, edit_remove_old_password, ENTRY_USER_ATTRIBUTES},
                 {"start", 2, edit_start, ENTRY_USER_ATTRIBUTES},
                 {"add-key", 2, edit_add_key, ENTRY_USERS},
                 {"remove-key", 2, edit_remove_key, ENTRY_USERS},
                 {"grant", 3, edit_grant, ENTRY_USERS},
                 {"revoke", 3, edit_revoke, ENTRY_USERS},
                 {"remove", 1, edit_remove, ENTRY_USERS},
                 {"limit", 5, edit_limit, ENTRY_USERS},
                 {"unlimit", 2, edit_unlimit, ENTRY_USERS},
                 {ACCESS_ADD_EVENTS, 1, edit_add_events, ENTRY_ACCESS_RULES},
                 {"forget", 1, edit_forget, ENTRY_USERS},
                 {"setting", 2, edit_setting, ENTRY_CLUSTER_SETTINGS}};
    const struct verb *verb = NULL;
    for (size_t i = 0; i < sizeof verbs / sizeof verbs[0]; i++)
        if (kv_slice_eq(a[0], kv_str(verbs[i].name)) && entry_has(x, verbs[i].since)) verb = &verbs[i];
    bool has_triples = verb != NULL && verb->run == edit_add && n > 3 && n % 3 == 0 && n <= EDIT_WORDS_MAX;
    if (verb == NULL || (n != verb->words + 1 && !has_triples)) {
        exec_deny(x, KV_BAD_ARGUMENT, "not a change of users or limits, or the wrong number of arguments for it");
        return;
    }
    char text[EDIT_WORDS_MAX][WORD_BYTES_MAX + 1];
    const char *words[EDIT_WORDS_MAX];
    for (uint32_t i = 1; i < n; i++) {
        if (!word_copy(x, a[i], text[i])) return;
        words[i - 1] = text[i];
    }
    struct edit e = {.x = x, .words = words, .count = n - 1};
    struct exec_entry entry;
    if (load(&e, &entry) && starts_record(&e) && verb->run(&e) && starts_record(&e) &&
        store(&e, &entry, ACCESS_TABLE_BYTES_MAX))
        resp_put_integer(x->reply, (int64_t)e.table.version);
    edit_free(&e);
}

bool exec_access_end_grants(struct exec *x, struct kv_slice keyspace)
{
    char name[WORD_BYTES_MAX + 1];
    struct edit e = {.x = x};
    struct exec_entry entry;
    bool is_done = word_copy(x, keyspace, name) && load(&e, &entry) && starts_record(&e) &&
                   (access_table_remove_where(&e.table, ACCESS_ROW_GRANT, 1, name) == 0 ||
                    store(&e, &entry, ACCESS_TABLE_BYTES_MAX));
    edit_free(&e);
    return is_done;
}

static bool is_administrator(const struct edit *e, const char *user)
{
    return granted(find(e, ACCESS_ROW_GRANT, user, ACCESS_ALL)) == RIGHT_ADMIN;
}

/* Only a key lets an administrator use kvctl, and so add further keys and users. */
static bool has_other_admin_key(const struct edit *e, const char *node)
{
    for (uint32_t i = 0; i < e->table.count; i++) {
        const struct access_row *row = &e->table.rows[i];
        if (row->kind == ACCESS_ROW_FILE_KEY && !is(row->words[1], node)) return true;
        if (row->kind == ACCESS_ROW_KEY && is_administrator(e, row->words[1])) return true;
    }
    return false;
}

static bool has_key_of(const struct edit *e, const char *node)
{
    for (const struct access_row *row = e->table.rows; row < e->table.rows + e->table.count; row++)
        if (row->kind == ACCESS_ROW_FILE_KEY && is(row->words[1], node)) return true;
    return false;
}

static bool end_files(struct edit *e, const char *node, bool keeps_keys, const struct exec_entry *entry)
{
    if (keeps_keys && !has_key_of(e, node)) return true; /* Its resp.password may be the last administrator. */
    if (find(e, ACCESS_ROW_FILE_CLOSED, node, NULL) != NULL && !put(e, (struct access_row){.kind = ACCESS_ROW_CLOSED}))
        return false;
    uint32_t count = access_table_remove_where(&e->table, ACCESS_ROW_FILE_CLOSED, 0, node) +
                     access_table_remove_where(&e->table, ACCESS_ROW_FILE_USER, 1, node);
    if (!keeps_keys) count += access_table_remove_where(&e->table, ACCESS_ROW_FILE_KEY, 1, node);
    return count == 0 || store(e, entry, ACCESS_TABLE_BYTES_MAX);
}

bool exec_access_end_files(struct exec *x, uint32_t node, bool *keeps_keys)
{
    char id[16];
    struct edit e = {.x = x};
    struct exec_entry entry;
    *keeps_keys = true;
    if (!entry_has(x, ENTRY_ENDED_FILES)) return true;
    (void)snprintf(id, sizeof id, "%u", node);
    bool is_done = load(&e, &entry);
    *keeps_keys = !has_other_admin_key(&e, id);
    if (is_done && entry.live) is_done = end_files(&e, id, *keeps_keys, &entry);
    edit_free(&e);
    return is_done;
}

/* A node that is removed while it runs sees its rows vanish, and would publish them again. */
static bool check_publisher(struct exec *x, struct kv_slice node)
{
    uint64_t id;
    bool is_removed = false;
    if (!entry_has(x, ENTRY_ENDED_FILES) || !kv_parse_u64(node, &id) || id > UINT32_MAX) return true;
    return exec_node_is_removed(x, (uint32_t)id, &is_removed) &&
           (!is_removed || exec_deny(x, KV_CONDITION, "node %u was removed, for good", (uint32_t)id));
}

static bool replace_files(struct edit *e, const char *node, const struct access_table *files)
{
    remove_files(e, node);
    for (uint32_t i = 0; i < files->count; i++) {
        const struct access_row *row = &files->rows[i];
        if (row->kind < ACCESS_ROW_FILE_CLOSED || !is(row->words[row->kind != ACCESS_ROW_FILE_CLOSED], node))
            return exec_deny(e->x, KV_BAD_ARGUMENT, "a node publishes only its own files");
        if (!put(e, *row)) return false;
    }
    return true;
}

void exec_accessfiles(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    char node[WORD_BYTES_MAX + 1];
    struct access_table files;
    struct edit e = {.x = x};
    struct exec_entry entry;
    if (!word_copy(x, a[0], node)) return;
    enum kv_err err = access_table_parse(a[1], &files);
    if (err == KV_NO_MEMORY && !x->probing) x->failed = KV_NO_MEMORY;
    else if (err != KV_OK) exec_deny(x, err, "the files' keys and users are too many, or do not parse");
    else if (load(&e, &entry) && check_publisher(x, a[0]) && replace_files(&e, node, &files) &&
             store(&e, &entry, FILES_BYTES_MAX))
        resp_put_integer(x->reply, (int64_t)e.table.version);
    edit_free(&e);
    access_table_free(&files);
}

void exec_accesslist(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)a, (void)n;
    struct exec_entry entry;
    struct edit e = {.x = x};
    struct kv_buf text = {0};
    if (load(&e, &entry)) {
        if (entry.live) access_table_encode(&e.table, &text);
        if (text.failed) x->failed = KV_NO_MEMORY;
        else resp_put_bulk(x->reply, kv_buf_slice(&text));
    }
    kv_buf_free(&text);
    edit_free(&e);
}
