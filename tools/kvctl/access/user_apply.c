#include <errno.h>
#include <sodium.h>

#include "client/env/secret.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/nodes.h"

/* kvctl user apply: gives the users of a file their passwords and exactly their rights. Other users are left alone.
 * Only differences are sent, so a repeat closes no connection. */
constexpr size_t RIGHTS_MAX = 63;
constexpr size_t EDITS_MAX = 256; /* of one user's rights */

struct wanted {
    const char *name, *password_file;
    json_t *rights; /* keyspace: right */
};

static int wanted_parse(struct kvctl *k, const char *name, json_t *entry, struct wanted *out)
{
    json_error_t error;
    const char *keyspace;
    json_t *right;
    *out = (struct wanted){.name = name};
    if (json_unpack_ex(entry, &error, JSON_STRICT, "{s:s, s:o}", "password_file", &out->password_file, "rights",
                       &out->rights) != 0)
        return kvctl_usage(k, "user %.80s: %s", name, error.text);
    if (!json_is_object(out->rights) || json_object_size(out->rights) > RIGHTS_MAX)
        return kvctl_usage(k, "user %.80s: rights must be an object of up to %zu keyspaces", name, RIGHTS_MAX);
    json_object_foreach(out->rights, keyspace, right)
    {
        if (!json_is_string(right) || access_right_parse(json_string_value(right)) == RIGHT_NONE)
            return kvctl_usage(k, "user %.80s: the right on %.80s must be read, write or admin", name, keyspace);
    }
    return EXIT_OK;
}

/* Hashes the wanted password. `line` stays empty if `present` is a hash of that password already. */
static int password_hash(struct kvctl *k, const struct wanted *w, const char *present, char line[PASSWD_LINE_BYTES])
{
    struct secret password;
    char why[KV_TEXT_BYTES];
    int code = EXIT_OK;
    line[0] = '\0';
    if (secret_load(w->password_file, &secret_password, &password, why, sizeof why) != KV_OK) {
        code = kvctl_usage(k, "%s", why);
    } else if ((!passwd_line_valid(present) || passwd_check(present, password.text) != KV_OK) &&
               passwd_make(password.text, line) != KV_OK) {
        kvctl_say(k, "out of memory: hashing a password takes 64 MiB");
        code = EXIT_INTERNAL;
    }
    secret_free(&password);
    return code;
}

static int user_create(struct kvctl *k, const struct wanted *w, const char *line)
{
    const char *edit[3 * (RIGHTS_MAX + 2)] = {"add", w->name, line, "-", "-", "-"}, *keyspace;
    uint32_t used = 6;
    json_t *right;
    json_object_foreach(w->rights, keyspace, right)
    {
        edit[used++] = "-";
        edit[used++] = json_string_value(right);
        edit[used++] = keyspace;
    }
    return access_edit(k, edit, used);
}

/* Finds the next edit that brings the user's rights closer to the wanted ones. The words are borrowed. */
static bool edit_find(const struct access_table *t, const struct wanted *w, const char *edit[4])
{
    const struct access_row *row = access_table_find(t, ACCESS_ROW_GRANT, w->name, nullptr);
    const char *keyspace;
    json_t *value;
    edit[1] = w->name;
    for (; row != nullptr; row = access_table_next(t, row, w->name)) {
        const char *kept = json_string_value(json_object_get(w->rights, row->words[1]));
        if (kept != nullptr && access_right_parse(kept) >= access_right_parse(row->words[2])) continue;
        edit[0] = "revoke";
        edit[2] = kept == nullptr ? "read" : strcmp(kept, "read") == 0 ? "write" : "admin";
        edit[3] = row->words[1];
        return true;
    }
    json_object_foreach(w->rights, keyspace, value)
    {
        row = access_table_find(t, ACCESS_ROW_GRANT, w->name, keyspace);
        edit[0] = "grant";
        edit[2] = json_string_value(value);
        edit[3] = keyspace;
        if (row == nullptr || access_right_parse(row->words[2]) < access_right_parse(edit[2])) return true;
    }
    return false;
}

/* Reads the table again after each edit, because a revocation on '*' also lowers the user's other rights. */
static int rights_apply(struct kvctl *k, const struct wanted *w, bool *is_unconfirmed)
{
    for (size_t i = 0; i < EDITS_MAX; i++) {
        struct access_table t;
        const char *edit[4];
        int code = access_read(k, &t);
        if (code != EXIT_OK) return code;
        bool differs = edit_find(&t, w, edit);
        if (differs) code = access_change(k, edit, 4, strcmp(edit[0], "revoke") == 0 ? is_unconfirmed : nullptr);
        access_table_free(&t);
        if (!differs || code != EXIT_OK) return code;
    }
    kvctl_say(k, "the rights of user %s still differ after %zu changes; next: again", w->name, EDITS_MAX);
    return EXIT_CONDITION;
}

static int user_apply(struct kvctl *k, const struct wanted *w, bool *is_unconfirmed)
{
    struct access_table t;
    char line[PASSWD_LINE_BYTES];
    int code = access_read(k, &t);
    if (code != EXIT_OK) return code;
    const struct access_row *user = access_table_find(&t, ACCESS_ROW_USER, w->name, nullptr);
    code = password_hash(k, w, user == nullptr ? "" : user->words[1], line);
    if (code == EXIT_OK && user == nullptr) {
        code = user_create(k, w, line);
    } else if (code == EXIT_OK) {
        if (line[0] != '\0') code = access_change(k, (const char *[]){"password", w->name, line}, 3, is_unconfirmed);
        if (code == EXIT_OK) code = rights_apply(k, w, is_unconfirmed);
    }
    access_table_free(&t);
    return code;
}

int user_apply_run(struct kvctl *k, const struct args *, const char *const *words, uint32_t)
{
    json_error_t error;
    json_t *users = json_load_file(words[0], JSON_REJECT_DUPLICATES, &error), *entry;
    const char *name;
    bool is_unconfirmed = false;
    if (users == nullptr) return kvctl_usage(k, "%s: %s", words[0], error.text);
    int code = json_is_object(users) ? EXIT_OK : kvctl_usage(k, "%s: not an object of users", words[0]);
    for (int pass = 0; pass < 2; pass++) /* The first pass only checks, so a malformed file changes nothing. */
        json_object_foreach(users, name, entry)
        {
            struct wanted w;
            if (code == EXIT_OK) code = wanted_parse(k, name, entry, &w);
            if (code == EXIT_OK && pass == 1) code = user_apply(k, &w, &is_unconfirmed);
        }
    json_decref(users);
    return code == EXIT_OK && is_unconfirmed ? access_unconfirmed_report(k) : code;
}
