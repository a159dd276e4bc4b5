/* kvctl user apply reads a JSON object of users, or a users.acl of Redis. It checks all of it before it connects. */
#include <errno.h>
#include <sodium.h>

#include "client/env/secret.h"
#include "server/core/acl/rules.h"
#include "server/core/users.h"
#include "tools/kvctl/access/access.h"
#include "tools/kvctl/transfer/lines.h"

constexpr size_t FILE_BYTES_MAX = 16 << 20;

struct user_file {
    struct kvctl *k;
    const char *path;
    struct kv_buf text; /* Every line ends with LF. */
    json_t *json;
    uint32_t count;
    struct wanted_user users[USERS_MAX];
    uint8_t passwords[USERS_MAX][1 + SECRET_PASSWORD_BYTES_MAX];
};

static int text_read(struct user_file *f)
{
    struct lines_reader lines = {.file = fopen(f->path, "re")};
    if (lines.file == nullptr) return kvctl_usage(f->k, "%s: %s", f->path, strerror(errno));
    enum kv_err err;
    kv_buf_init(&f->text, FILE_BYTES_MAX);
    for (struct kv_slice line; (err = lines_next(&lines, &line)) == KV_OK && !f->text.failed;) {
        if (line.size > 0 && memchr(line.data, '\0', line.size) != nullptr) break;
        kv_buf_append_slice(&f->text, line);
        kv_buf_append_u8(&f->text, '\n');
    }
    int code = EXIT_OK;
    if (f->text.failed || err == KV_TOO_BIG) code = kvctl_usage(f->k, "%s: it has more than 16 MiB", f->path);
    else if (err == KV_IO) code = kvctl_usage(f->k, "%s: %s", f->path, strerror(errno));
    else if (err != KV_NOT_FOUND) code = kvctl_usage(f->k, "%s: it is not text; next: save it as UTF-8", f->path);
    (void)fclose(lines.file);
    lines_free(&lines);
    return code;
}

/* `where` is the line of the user in a users.acl, and otherwise empty. */
static int user_add(struct user_file *f, struct wanted_user u, const char *where)
{
    struct kv_buf why = {};
    for (uint32_t i = 0; i < f->count && why.size == 0; i++)
        if (strcmp(f->users[i].name, u.name) == 0) kv_buf_append_text(&why, "it is defined twice");
    int code = EXIT_OK;
    if (why.size == 0 && wanted_user_check(&u, &why)) f->users[f->count++] = u;
    else
        code =
            kvctl_usage(f->k, "%s%s: user %.80s: %.*s", f->path, where, u.name, (int)why.size, (const char *)why.data);
    kv_buf_free(&why);
    return code;
}

static int json_user_add(struct user_file *f, const char *name, json_t *entry)
{
    json_error_t error;
    const char *password_file = nullptr, *rules = ACL_RULES_UNRESTRICTED;
    struct wanted_user u = {.name = name, .is_on = true};
    if (json_unpack_ex(entry, &error, JSON_STRICT, "{s?s, s:o, s?s, s?s}", "password_file", &password_file, "rights",
                       &u.rights, "rules", &rules, "starts_in", &u.starts_in) != 0)
        return kvctl_usage(f->k, "%s: user %.80s: %s", f->path, name, error.text);
    if (!json_is_object(u.rights)) return kvctl_usage(f->k, "%s: user %.80s: rights must be an object", f->path, name);
    u.rules = kv_str(rules);
    if (password_file == nullptr) return user_add(f, u, "");
    struct secret password;
    char why[512];
    uint8_t *rule = f->passwords[f->count];
    bool is_read = secret_load(password_file, &secret_password, &password, why, sizeof why) == KV_OK;
    if (is_read) {
        rule[0] = '>';
        memcpy(rule + 1, password.text.data, password.text.size);
        u.password = kv_slice(rule, 1 + password.text.size);
    }
    secret_free(&password);
    return is_read ? user_add(f, u, "") : kvctl_usage(f->k, "%s", why);
}

static int json_parse(struct user_file *f)
{
    json_error_t error;
    const char *name;
    json_t *entry;
    f->json = json_loadb((const char *)f->text.data, f->text.size, JSON_REJECT_DUPLICATES, &error);
    if (f->json == nullptr) return kvctl_usage(f->k, "%s: line %d: %s", f->path, error.line, error.text);
    if (!json_is_object(f->json) || json_object_size(f->json) > USERS_MAX)
        return kvctl_usage(f->k, "%s: not an object of up to %d users", f->path, USERS_MAX);
    int code = EXIT_OK;
    json_object_foreach(f->json, name, entry) if (code == EXIT_OK) code = json_user_add(f, name, entry);
    return code;
}

static int acl_parse(struct user_file *f)
{
    int code = EXIT_OK;
    for (size_t start = 0, end, number = 1; code == EXIT_OK && start < f->text.size; start = end + 1, number++) {
        for (end = start; f->text.data[end] != '\n';) end++;
        struct kv_slice rest = kv_slice(f->text.data + start, end - start), word, name;
        char where[32];
        (void)snprintf(where, sizeof where, ": line %zu", number);
        if (!acl_word_next(&rest, &word) || word.data[0] == '#') continue;
        if (!acl_word_is(word, "user") || !acl_word_next(&rest, &name))
            return kvctl_usage(f->k, "%s%s: expected 'user NAME RULE..' as in Redis's users.acl, or a JSON object",
                               f->path, where);
        if (f->count == USERS_MAX)
            return kvctl_usage(f->k, "%s%s: there are more than %d users", f->path, where, USERS_MAX);
        f->text.data[rest.data - f->text.data] = '\0'; /* A NUL replaces the blank behind the name. */
        if (rest.size > 0) rest = kv_slice(rest.data + 1, rest.size - 1);
        code = user_add(f, (struct wanted_user){.name = (const char *)name.data, .rules = rest}, where);
    }
    return code == EXIT_OK && f->count == 0 ? kvctl_usage(f->k, "%s: it defines no user", f->path) : code;
}

int user_apply_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t)
{
    struct user_file *f = calloc(1, sizeof *f);
    if (f == nullptr) return kvctl_fail(k, &(struct kv_result){.err = KV_NO_MEMORY, .text = "out of memory"});
    f->k = k;
    f->path = words[0];
    int code = text_read(f);
    struct kv_slice text = kv_buf_slice(&f->text), first;
    bool is_json = acl_word_next(&text, &first) && (first.data[0] == '{' || first.data[0] == '[');
    if (code == EXIT_OK) code = is_json ? json_parse(f) : acl_parse(f);
    if (code == EXIT_OK) code = users_apply(k, f->users, f->count, args_get(a, "prune") != nullptr);
    json_decref(f->json);
    kv_buf_free(&f->text);
    sodium_memzero(f->passwords, sizeof f->passwords);
    free(f);
    return code;
}
