#include "server/core/config_paths.h"

#include <errno.h>
#include <libgen.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/core/keys.h"
#include "server/core/users.h"

void config_problem(char *why, size_t why_size, const char *format, ...)
{
    size_t used = strlen(why);
    if (used > 0 && used + 1 < why_size) why[used++] = '\n';
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why + used, why_size - used, format, args);
    va_end(args);
}

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

/* NULL, or what is wrong. */
static const char *expand(char path[CONFIG_TEXT_BYTES], bool is_from_file, const char *home)
{
    bool is_null = is_from_file && (strcmp(path, "~") == 0 || strcasecmp(path, "null") == 0);
    if ((path[0] != '~' && !is_null) || exists(path)) return NULL;
    if (is_null) return "means \"no value\" in YAML; next: write a path, such as ~/kvd-data, or leave the key out";
    if (path[1] != '/') return "is expanded only as ~/NAME; next: write the full path";
    if (home == NULL || home[0] == '\0') return "cannot be expanded, because HOME is not set";
    char full[CONFIG_TEXT_BYTES];
    if (snprintf(full, sizeof full, "%s%s", home, path + 1) >= (int)sizeof full)
        return "is too long once it is expanded";
    memcpy(path, full, sizeof full);
    return NULL;
}

static const struct {
    const char *key;
    size_t offset;
    enum config_row_index row;
} paths[] = {
#define PATH(key, field)                                                                                               \
    {                                                                                                                  \
        key, offsetof(struct config, field), CONFIG_ROW_##field                                                        \
    }
    PATH("node.data", node_data),   PATH("node.key", node_key), PATH("client.keys", client_keys),
    PATH("resp.users", resp_users), PATH("tls.cert", tls_cert), PATH("tls.key", tls_key),
    PATH("tls.client_ca", tls_client_ca),
#undef PATH
};

bool config_is_path(const char *key)
{
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++)
        if (strcmp(paths[i].key, key) == 0) return true;
    return false;
}

enum kv_err config_paths_expand(struct config *c, const char *home, char *why, size_t why_size)
{
    enum kv_err err = KV_OK;
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        char *path = (char *)c + paths[i].offset;
        int32_t line = c->places[paths[i].row];
        bool is_from_file = line > CONFIG_PLACE_DEFAULT && line < CONFIG_PLACE_OPTION;
        const char *fault = expand(path, is_from_file, home);
        if (fault == NULL) continue;
        char place[320] = "";
        if (is_from_file) (void)snprintf(place, sizeof place, "%.300s:%d: ", c->file, (int)line);
        config_problem(why, why_size, "%s%s: \"%s\" %s", place, paths[i].key, path, fault);
        path[0] = '\0';
        err = KV_BAD_ARGUMENT;
    }
    return err;
}

/* For a file or directory that the first start creates. */
static void check_parent(const char *key, const char *path, const char *made_first, char *why, size_t why_size)
{
    char copy[CONFIG_TEXT_BYTES];
    struct stat st;
    memcpy(copy, path, sizeof copy);
    const char *parent = dirname(copy);
    if (strcmp(parent, made_first) == 0) return;
    if (stat(parent, &st) == 0 ? !S_ISDIR(st.st_mode) : errno != EACCES)
        config_problem(why, why_size, "%s: %s cannot be created: there is no directory %s", key, path, parent);
    else if (access(parent, W_OK | X_OK) != 0) config_problem(why, why_size, "%s: %s: %s", key, path, strerror(errno));
}

static void check_data(const char *path, char *why, size_t why_size)
{
    struct stat st;
    if (path[0] == '\0') return;
    if (stat(path, &st) != 0) check_parent("node.data", path, "", why, why_size);
    else if (!S_ISDIR(st.st_mode)) config_problem(why, why_size, "node.data: %s: not a directory", path);
    else if (access(path, W_OK | X_OK) != 0) config_problem(why, why_size, "node.data: %s: %s", path, strerror(errno));
}

enum kv_err config_paths_check(const struct config *c, char *why, size_t why_size)
{
    size_t before = strlen(why);
    char reason[512];
    struct channel_identity identity;
    struct keys_allowed clients = {0};
    struct users users = {0};
    check_data(c->node_data, why, why_size);
    if (c->node_key[0] != '\0' && !exists(c->node_key))
        check_parent("node.key", c->node_key, c->node_data, why, why_size);
    else if (c->node_key[0] != '\0' && keys_load(c->node_key, &identity, reason, sizeof reason) != KV_OK)
        config_problem(why, why_size, "node.key: %s", reason);
    if (c->client_keys[0] != '\0' && keys_allowed_load(c->client_keys, &clients, reason, sizeof reason) != KV_OK)
        config_problem(why, why_size, "client.keys: %s", reason);
    if (c->resp_users[0] != '\0' && users_load(c->resp_users, &users, reason, sizeof reason) != KV_OK)
        config_problem(why, why_size, "resp.users: %s", reason);
    explicit_bzero(&identity, sizeof identity);
    keys_allowed_free(&clients);
    users_free(&users);
    return strlen(why) == before ? KV_OK : KV_BAD_ARGUMENT;
}
