#include <sodium.h>
#include <unistd.h>

#include "client/base/text.h"
#include "server/core/acl/rules.h"
#include "server/core/keys.h"
#include "server/core/users.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

/* kvctl user add alter grant revoke remove forget list. */

enum { KEY_TEXT_BYTES = 2 * CHANNEL_KEY_BYTES + 1, GRANTS_MAX = 63 };

/* ---- credentials ---- */

static int key_parse(struct kvctl *k, const char *text, char hex[KEY_TEXT_BYTES])
{
    uint8_t key[CHANNEL_KEY_BYTES];
    if (!kv_hex_decode(kv_str(text), key, sizeof key))
        return kvctl_usage(k,
                           "a public key has 64 hex digits, as kvd --make-key prints them and kvctl user list shows");
    keys_hex(key, hex);
    return EXIT_OK;
}

static int key_create(struct kvctl *k, const char *path, char hex[KEY_TEXT_BYTES])
{
    uint8_t secret[CHANNEL_KEY_BYTES];
    struct channel_identity identity;
    char why[512];
    if (sodium_init() < 0) return EXIT_INTERNAL;
    randombytes_buf(secret, sizeof secret);
    channel_identity_make(&identity, secret);
    keys_hex(identity.public_key, hex);
    enum kv_err err = keys_make(path, secret, why, sizeof why);
    sodium_memzero(secret, sizeof secret);
    sodium_memzero(&identity, sizeof identity);
    return err == KV_OK ? EXIT_OK : kvctl_usage(k, "--new-key %s", why);
}

/* The key that --public-key or --new-key gives, or "-". */
static int key_wanted(struct kvctl *k, const struct args *a, char hex[KEY_TEXT_BYTES])
{
    const char *given = args_get(a, "public-key"), *path = args_get(a, "new-key");
    (void)snprintf(hex, KEY_TEXT_BYTES, "-");
    if (given != NULL && path != NULL) return kvctl_usage(k, "takes --public-key or --new-key, not both");
    if (given != NULL) return key_parse(k, given, hex);
    return path != NULL ? key_create(k, path, hex) : EXIT_OK;
}

/* Puts the user of an `add` edit (server/commands/catalog/exec_access.h) into the patch. */
static int new_user_put(struct kvctl *k, struct acl_patch *p, const char *const *edit, uint32_t count)
{
    const char *user = edit[1];
    if (p->table.count > 0) {
        kvctl_say(k, "user '%s' exists; next: kvctl user alter or kvctl user grant", user);
        return EXIT_CONDITION;
    }
    acl_patch_put(p, (struct access_row){ACCESS_ROW_USER, {user, edit[2]}});
    for (const char *const *more = edit + 3; more < edit + count; more += 3) {
        if (strcmp(more[0], "-") != 0) acl_patch_put(p, (struct access_row){ACCESS_ROW_KEY, {more[0], user}});
        if (strcmp(more[1], "-") == 0) continue;
        bool is_start = strcmp(more[1], "start") == 0;
        if (!kv_name_is_valid(kv_str(more[2])) && (is_start || strcmp(more[2], ACCESS_ALL) != 0))
            return kvctl_usage(k, "no keyspace can have the name '%.80s'", more[2]);
        if (is_start) user_start_put(p, user, more[2]);
        else acl_patch_put(p, (struct access_row){ACCESS_ROW_GRANT, {user, more[2], more[1]}});
    }
    return EXIT_OK;
}

/* Replaces the rules of a user. With an `add` edit, it creates that user in the same change. */
static int rules_set(struct kvctl *k, const char *user, const char *rules, const char *const *add, uint32_t count)
{
    struct access_table t = {};
    struct acl_patch p = {};
    struct kv_buf why = {};
    if (!kv_name_is_valid(kv_str(user))) return kvctl_usage(k, "no user can have the name '%.80s'", user);
    int code = access_read(k, &t);
    bool has_rules = false;
    if (code == EXIT_OK) code = access_has_rules(k, &has_rules);
    if (code == EXIT_OK && !has_rules) code = access_refuse_rules(k);
    (void)acl_patch_begin_user(&p, &t, user);
    if (code == EXIT_OK && add != nullptr) code = new_user_put(k, &p, add, count);
    if (code == EXIT_OK && p.table.count == 0) {
        kvctl_say(k, "there is no user '%s'; next: kvctl user list", user);
        code = EXIT_NOT_FOUND;
    }
    const char *blank = "clearselectors resetkeys resetchannels alldbs nocommands";
    if (code == EXIT_OK && !user_rules_apply(&p, user, blank, kv_str(rules), kv_str(""), &why))
        code = kvctl_usage(k, "--rules: %.*s", (int)why.size, (const char *)why.data);
    if (code == EXIT_OK) code = access_replace(k, &p, add == nullptr);
    kv_buf_free(&why);
    acl_patch_free(&p);
    access_table_free(&t);
    return code;
}

/* A new key file is kept unless the cluster certainly has not taken its key. */
static int edit_with_key(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    const char *rules = args_get(a, "rules");
    int code = rules != nullptr ? rules_set(k, words[1], rules, words, count) : access_edit(k, words, count);
    if (code != EXIT_OK && code != EXIT_TIMEOUT && args_get(a, "new-key") != NULL) (void)unlink(args_get(a, "new-key"));
    return code;
}

static int password_wanted(struct kvctl *k, const struct args *a, const char *user, bool asks,
                           char line[PASSWD_LINE_BYTES])
{
    bool is_open = args_get(a, "anonymous") != NULL;
    if (is_open && args_get(a, "password") != NULL) return kvctl_usage(k, "takes --password or --anonymous, not both");
    if (is_open && strcmp(user, USER_DEFAULT) != 0)
        return kvctl_usage(k, "only user 'default' can stand for clients without a password");
    (void)snprintf(line, PASSWD_LINE_BYTES, "%s", is_open ? ACCESS_NO_PASSWORD : ACCESS_NO_LOGIN);
    return !is_open && (asks || args_get(a, "password") != NULL) ? passwd_ask(k, line) : EXIT_OK;
}

/* ---- changes ---- */

/* Where the user's Redis connections start. "": it has no password or no grant, so no program can depend on that. */
static int start_read(struct kvctl *k, const char *name, char start[KV_NAME_BYTES_MAX + 1])
{
    struct access_table t;
    int code = access_read(k, &t);
    start[0] = '\0';
    if (code != EXIT_OK) return code;
    const struct access_row *user = access_table_find(&t, ACCESS_ROW_USER, name, NULL);
    if (user != NULL && user->words[1][0] == '$' && access_table_find(&t, ACCESS_ROW_GRANT, name, NULL) != NULL)
        (void)snprintf(start, KV_NAME_BYTES_MAX + 1, "%s", access_table_start(&t, name));
    access_table_free(&t);
    return EXIT_OK;
}

int user_add_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    char line[PASSWD_LINE_BYTES], key[KEY_TEXT_BYTES];
    const char *edit[3 * (GRANTS_MAX + 2)] = {"add", words[0], line, key, "-", "-"};
    uint32_t used = 6;
    if (count % 2 == 0 || count / 2 > GRANTS_MAX || args_get(a, "keyspace") != NULL)
        return kvctl_usage(k, "the name is followed by up to %d pairs of a right and a keyspace, as in: write orders",
                           GRANTS_MAX);
    for (uint32_t i = 1; i < count; i += 2) {
        if (access_right_parse(words[i]) == RIGHT_NONE)
            return kvctl_usage(k, "'%.40s' is not a right; the rights are read, write and admin", words[i]);
        edit[used++] = "-";
        edit[used++] = words[i];
        edit[used++] = words[i + 1];
    }
    if (args_get(a, "start-in") != NULL) {
        edit[4] = "start";
        edit[5] = args_get(a, "start-in");
    }
    bool has_key = args_get(a, "public-key") != NULL || args_get(a, "new-key") != NULL;
    bool has_no_password = args_get(a, "no-password") != NULL;
    if (has_no_password && (args_get(a, "password") != NULL || args_get(a, "anonymous") != NULL))
        return kvctl_usage(k, "takes only one of --password, --no-password and --anonymous");
    int code = password_wanted(k, a, words[0], !has_key && !has_no_password, line);
    if (code == EXIT_OK) code = key_wanted(k, a, key);
    if (code == EXIT_OK) code = edit_with_key(k, a, edit, used);
    if (code == EXIT_OK && count == 1 && !k->quiet && k->format == FORMAT_TABLE)
        fprintf(stderr, "the user has no rights yet; next: kvctl user grant %s read|write|admin KEYSPACE\n", words[0]);
    char start[KV_NAME_BYTES_MAX + 1];
    if (code == EXIT_OK && count > 3 && !k->quiet && args_get(a, "start-in") == NULL &&
        start_read(k, words[0], start) == EXIT_OK && start[0] != '\0')
        kvctl_say(k,
                  "its Redis connections start in keyspace '%s'; to change that: kvctl user alter %s --start-in NAME",
                  start, words[0]);
    return code;
}

int user_alter_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    static const char *const changes[] = {"password",    "add-password", "remove-old-password",
                                          "no-password", "anonymous",    "public-key",
                                          "new-key",     "remove-key",   "start-in",
                                          "rules",       "no-rules"};
    char value[PASSWD_LINE_BYTES];
    uint32_t given = 0;
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) given += args_get(a, changes[i]) != NULL;
    if (given != 1) return kvctl_usage(k, "takes exactly one change; next: kvctl user alter --help");
    const char *edit[3] = {"password", words[0], value};
    int code = EXIT_OK;
    if (args_get(a, "rules") != nullptr) return rules_set(k, words[0], args_get(a, "rules"), nullptr, 0);
    if (args_get(a, "no-rules") != nullptr) return rules_set(k, words[0], ACL_RULES_UNRESTRICTED, nullptr, 0);
    if (args_get(a, "remove-old-password") != NULL)
        return access_revoke(k, (const char *[]){"remove-old-password", words[0]}, 2);
    if (args_get(a, "start-in") != NULL) {
        edit[0] = "start";
        edit[2] = args_get(a, "start-in");
    } else if (args_get(a, "add-password") != NULL) {
        edit[0] = "add-password";
        code = passwd_ask(k, value);
    } else if (args_get(a, "remove-key") != NULL) {
        edit[0] = "remove-key";
        code = key_parse(k, args_get(a, "remove-key"), value);
    } else if (args_get(a, "public-key") != NULL || args_get(a, "new-key") != NULL) {
        edit[0] = "add-key";
        code = key_wanted(k, a, value);
    } else {
        code = password_wanted(k, a, words[0], false, value);
    }
    if (code != EXIT_OK) return code;
    bool revokes = strcmp(edit[0], "password") == 0 || strcmp(edit[0], "remove-key") == 0;
    return revokes ? access_revoke(k, edit, 3) : edit_with_key(k, a, edit, 3);
}

int user_right_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    const char *option = args_get(a, "keyspace");
    if ((count == 3) == (option != NULL))
        return kvctl_usage(k, "takes a user, a right and one keyspace, or '*' in quotes for all keyspaces");
    const char *edit[4] = {k->command + strlen("user "), words[0], words[1], count == 3 ? words[2] : option};
    return strcmp(edit[0], "revoke") == 0 ? access_revoke(k, edit, 4) : access_edit(k, edit, 4);
}

int user_remove_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)count;
    const char *edit[2] = {k->command + strlen("user "), words[0]};
    return access_revoke(k, edit, 2);
}

/* ---- the list ---- */

static json_t *entry_make(const char *name, const char *login, const char *node)
{
    return json_pack("{s:s?, s:s, s:[], s:{}, s:o}", "name", name, "password", login, "keys", "rights", "files_of_node",
                     node == NULL ? json_null() : json_integer(strtol(node, NULL, 10)));
}

static json_t *rules_json(const char *stored)
{
    if (stored == nullptr) return json_null();
    struct acl_rules rules = {};
    struct kv_buf text = {}, shown = {};
    if (acl_rules_load(&rules, stored)) acl_rules_describe(&rules, &text);
    else kv_buf_append_text(&text, "(unknown to this kvctl)");
    kv_escape(&shown, kv_buf_slice(&text), KV_ESCAPE_CONTROLS, "");
    json_t *json = json_stringn((const char *)shown.data, shown.size);
    acl_rules_free(&rules);
    kv_buf_free(&text);
    kv_buf_free(&shown);
    return json;
}

static json_t *user_entry(const struct access_table *t, const struct access_row *user)
{
    const char *name = user->words[0], *password = user->words[1];
    const char *open = strcmp(name, USER_DEFAULT) == 0 ? "anonymous" : "any";
    json_t *entry = entry_make(name,
                               password[0] == '$'                          ? "yes"
                               : strcmp(password, ACCESS_NO_PASSWORD) == 0 ? open
                                                                           : "no",
                               NULL);
    json_object_set_new(entry, "enabled", json_boolean(access_table_attribute(t, ACCESS_OFF, name) == nullptr));
    json_object_set_new(entry, "rules", rules_json(access_table_rules(t, name)));
    json_object_set_new(entry, "old_password",
                        json_boolean(access_table_attribute(t, ACCESS_OLD_PASSWORD, name) != NULL));
    json_object_set_new(entry, "starts_in", json_string(access_table_start(t, name)));
    const struct access_row *row = access_table_find(t, ACCESS_ROW_KEY, NULL, NULL);
    for (; row != NULL; row = access_table_next(t, row, NULL))
        if (strcmp(row->words[1], name) == 0)
            json_array_append_new(json_object_get(entry, "keys"), json_string(row->words[0]));
    for (row = access_table_find(t, ACCESS_ROW_GRANT, name, NULL); row != NULL; row = access_table_next(t, row, name))
        json_object_set_new(json_object_get(entry, "rights"), row->words[1], json_string(row->words[2]));
    return entry;
}

static json_t *file_entry(const struct access_row *row)
{
    bool is_key = row->kind == ACCESS_ROW_FILE_KEY, is_root = is_key || strcmp(row->words[0], USER_DEFAULT) == 0;
    json_t *entry = entry_make(is_key ? NULL : row->words[0], is_key ? "no" : "yes", row->words[1]);
    if (is_key) json_array_append_new(json_object_get(entry, "keys"), json_string(row->words[0]));
    json_object_set_new(json_object_get(entry, "rights"), is_root ? ACCESS_ALL : row->words[2],
                        json_string(is_root ? "admin" : "write"));
    return entry;
}

static void cell_of(struct output_table *table, struct kv_buf *text)
{
    struct kv_slice cell = text->size == 0 ? kv_str("-") : kv_buf_slice(text);
    output_table_cell(table, "%.*s", (int)cell.size, (const char *)cell.data);
    kv_buf_free(text);
}

static void table_row(struct output_table *table, json_t *entry, bool shows_rules)
{
    struct kv_buf rights = {0}, keys = {0};
    const char *name = nodes_text(entry, "name"), *keyspace;
    uint64_t node = nodes_number(entry, "files_of_node");
    json_t *value;
    size_t index;
    json_object_foreach(json_object_get(entry, "rights"), keyspace, value)
        kv_buf_printf(&rights, "%s%s %s", rights.size == 0 ? "" : ", ", json_string_value(value), keyspace);
    json_array_foreach(json_object_get(entry, "keys"), index, value)
        kv_buf_printf(&keys, "%s%s", index == 0 ? "" : ", ", json_string_value(value));
    output_table_cell(table, "%s", name[0] == '\0' ? "-" : name);
    if (node == 0) output_table_cell(table, "cluster");
    else output_table_cell(table, "files of node %llu", (unsigned long long)node);
    bool has_two = json_is_true(json_object_get(entry, "old_password"));
    const char *start = nodes_text(entry, "starts_in");
    output_table_cell(table, "%s", has_two ? "two" : nodes_text(entry, "password"));
    cell_of(table, &rights);
    cell_of(table, &keys);
    output_table_cell(table, "%s", start[0] == '\0' ? "-" : start);
    const char *rules = nodes_text(entry, "rules"),
               *off = json_is_false(json_object_get(entry, "enabled")) ? "off " : "";
    if (rules[0] == '\0' && off[0] == '\0') rules = "-";
    if (shows_rules)
        output_table_cell(table, "%s%.400s%s", off, rules, strlen(rules) > 400 ? "... (-o json has all)" : "");
}

int user_list_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a, (void)words, (void)count;
    static const char *const heads[] = {"USER", "FROM", "PASSWORD", "RIGHTS", "KEYS", "STARTS IN", "RULES"};
    struct access_table t;
    int code = access_read(k, &t);
    if (code != EXIT_OK) return code;
    json_t *list = json_array();
    for (uint32_t i = 0; i < t.count; i++) {
        const struct access_row *row = &t.rows[i];
        if (row->kind == ACCESS_ROW_USER) json_array_append_new(list, user_entry(&t, row));
        if (row->kind == ACCESS_ROW_FILE_KEY || row->kind == ACCESS_ROW_FILE_USER)
            json_array_append_new(list, file_entry(row));
    }
    bool shows_rules = access_table_next_name(&t, ACCESS_RULES, &(uint32_t){0}) != nullptr ||
                       access_table_next_name(&t, ACCESS_OFF, &(uint32_t){0}) != nullptr;
    access_table_free(&t);
    struct kv_buf out = {0};
    if (k->format == FORMAT_JSON) {
        struct kv_json json = output_record(&out);
        nodes_json_put(&json, "users", list);
        json_decref(list);
        return nodes_record_print(k, &json);
    }
    struct output_table table;
    output_table_init(&table, 6U + shows_rules, "");
    for (size_t i = 0; i < 6U + shows_rules; i++) output_table_cell(&table, "%s", heads[i]);
    for (size_t i = 0; i < json_array_size(list); i++) table_row(&table, json_array_get(list, i), shows_rules);
    output_table_print(&table, &out);
    json_decref(list);
    return nodes_buf_print(k, &out);
}
