/* Gives users exactly the passwords, rights, rules and starting keyspace that are wanted, in one change. Their keys and
 * rate limits stay. A password that a user has already keeps its hash, so a repeat closes no connection. */
#include "server/core/acl/rules.h"
#include "server/core/users.h"
#include "tools/kvctl/access/access.h"

bool user_rules_apply(struct acl_patch *p, const char *user, const char *first, struct kv_slice rules,
                      struct kv_slice password, struct kv_buf *why)
{
    struct kv_buf words = {};
    struct kv_slice texts[] = {kv_str(first), rules}, word;
    for (size_t i = 0; i < 2; i++)
        while (acl_word_next(&texts[i], &word)) kv_buf_append(&words, &word, sizeof word);
    if (password.size > 0) kv_buf_append(&words, &password, sizeof password);
    p->has_failed |= words.failed;
    bool is_set = acl_patch_set_user(p, user, (const void *)words.data, (uint32_t)(words.size / sizeof word), why);
    kv_buf_free(&words);
    return is_set;
}

void user_start_put(struct acl_patch *p, const char *user, const char *keyspace)
{
    acl_patch_attribute(p, ACCESS_START, user, keyspace);
    acl_patch_attribute(p, ACCESS_OWN_ZERO, user,
                        keyspace != nullptr && strcmp(keyspace, "default") != 0 ? "yes" : nullptr);
}

static bool refuse(struct kv_buf *why, const char *text, const char *word)
{
    kv_buf_printf(why, "%s '%.80s'", text, word);
    return false;
}

static bool rights_put(struct acl_patch *p, const struct wanted_user *u, struct kv_buf *why)
{
    const char *keyspace;
    json_t *right;
    (void)access_table_remove_where(&p->table, ACCESS_ROW_GRANT, 0, u->name);
    if (u->rights == nullptr) acl_patch_grant_databases(p, u->name);
    json_object_foreach(u->rights, keyspace, right)
    {
        if (strcmp(keyspace, ACCESS_ALL) != 0 && !kv_name_is_valid(kv_str(keyspace)))
            return refuse(why, "no keyspace can have the name", keyspace);
        if (!json_is_string(right) || access_right_parse(json_string_value(right)) == RIGHT_NONE)
            return refuse(why, "the right must be read, write or admin on", keyspace);
        acl_patch_put(p, (struct access_row){ACCESS_ROW_GRANT, {u->name, keyspace, json_string_value(right)}});
    }
    if (u->starts_in != nullptr &&
        (!kv_name_is_valid(kv_str(u->starts_in)) || access_table_right(&p->table, u->name, u->starts_in) == RIGHT_NONE))
        return refuse(why, "it has no right on its starting keyspace", u->starts_in);
    user_start_put(p, u->name, u->starts_in); /* Without `starts_in`, the rights imply the starting keyspace. */
    return true;
}

static bool user_put(struct acl_patch *p, const struct access_table *t, const struct wanted_user *u, struct kv_buf *why)
{
    if (!kv_name_is_valid(kv_str(u->name)))
        return refuse(why, "a name is a letter, then letters, digits, - _ . up to 64 bytes, unlike", u->name);
    if (!acl_patch_begin_user(p, t, u->name)) return refuse(why, "there are two users named", u->name);
    return rights_put(p, u, why) &&
           user_rules_apply(p, u->name, u->is_on ? "reset on" : "reset", u->rules, u->password, why);
}

bool wanted_user_check(const struct wanted_user *u, struct kv_buf *why)
{
    struct acl_patch p = {.skips_hashing = true};
    bool is_good = user_put(&p, &(struct access_table){}, u, why);
    acl_patch_free(&p);
    return is_good;
}

static int users_put(struct kvctl *k, struct acl_patch *p, const struct access_table *t,
                     const struct wanted_user *users, uint32_t count)
{
    struct kv_buf why = {};
    int code = EXIT_OK;
    for (uint32_t i = 0; i < count && code == EXIT_OK; i++)
        if (!user_put(p, t, &users[i], &why))
            code = kvctl_usage(k, "user %.80s: %.*s", users[i].name, (int)why.size, (const char *)why.data);
    kv_buf_free(&why);
    return code;
}

static bool is_unchanged(const struct acl_patch *p, const struct access_table *t, const char *user)
{
    return access_table_fingerprint(&p->table, user) == access_table_fingerprint(t, user);
}

int users_compare(struct kvctl *k, const struct wanted_user *users, uint32_t count, bool *is_same)
{
    struct access_table t = {};
    struct acl_patch p = {};
    int code = access_read(k, &t);
    if (code == EXIT_OK) code = users_put(k, &p, &t, users, count);
    for (uint32_t i = 0; i < count && code == EXIT_OK; i++) is_same[i] = is_unchanged(&p, &t, users[i].name);
    acl_patch_free(&p);
    access_table_free(&t);
    return code;
}

int users_apply(struct kvctl *k, const struct wanted_user *users, uint32_t count, bool prunes)
{
    struct access_table t = {};
    struct acl_patch p = {};
    const char *self = "";
    bool has_rules = false, differs = false, ends_rights = false;
    int code = access_read(k, &t);
    if (code == EXIT_OK) code = access_has_rules(k, &has_rules);
    p.avoids_wrapping = !has_rules;
    if (code == EXIT_OK && prunes) code = access_self(k, &t, &self);
    if (code == EXIT_OK) code = users_put(k, &p, &t, users, count);
    for (uint32_t i = 0; i < count; i++) differs |= !is_unchanged(&p, &t, users[i].name);
    const struct access_row *first =
        code == EXIT_OK ? access_table_find(&t, ACCESS_ROW_USER, nullptr, nullptr) : nullptr;
    for (const struct access_row *row = first; row != nullptr; row = access_table_next(&t, row, nullptr)) {
        const char *name = row->words[0];
        bool is_listed = access_table_find(&p.table, ACCESS_ROW_USER, name, nullptr) != nullptr;
        if (prunes && !is_listed && strcmp(name, self) != 0 && acl_patch_begin_user(&p, &t, name)) {
            access_table_remove_user(&p.table, name);
            is_listed = true;
        }
        ends_rights |= is_listed && !is_unchanged(&p, &t, name);
    }
    if (code == EXIT_OK && (differs || ends_rights))
        code = has_rules ? access_replace(k, &p, ends_rights) : users_replace_at_level_6(k, &p);
    for (const struct access_row *row = first; code == EXIT_OK && row != nullptr;
         row = access_table_next(&t, row, nullptr)) {
        const char *name = row->words[0], *start = access_table_start(&p.table, name);
        if (access_table_find(&p.table, ACCESS_ROW_USER, name, nullptr) == nullptr) {
            if (prunes)
                kvctl_say(
                    k, strcmp(name, self) == 0 ? "user '%s' stays, since it runs this command" : "user '%s' is removed",
                    name);
        } else if (strcmp(start, access_table_start(&t, name)) != 0) {
            kvctl_say(k, "new connections of user '%s' start in keyspace '%s', no longer in '%s'", name, start,
                      access_table_start(&t, name));
        }
    }
    acl_patch_free(&p);
    access_table_free(&t);
    return code;
}
