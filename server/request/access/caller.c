#include <assert.h>
#include <stdio.h>

#include "client/base/hash.h"
#include "client/base/host.h"
#include "server/cluster/keyspaces.h"
#include "server/cluster/map.h"
#include "server/cluster/nodes.h"
#include "server/commands/entry_rules.h"
#include "server/core/feature.h"
#include "server/request/access/access_impl.h"

/* A key or a name is looked up in this order:
 * (1) the node's own client.keys, resp.password and resp.users;
 * (2) the users of the table;
 * (3) the files of other nodes, if this node has no such setting of its own.
 * A key from a file and resp.password have all rights. A user of resp.users may write its keyspace. */

enum { KEY_DIGITS = 2 * CHANNEL_KEY_BYTES };

static const struct access_row *find(const struct worker *w, enum access_kind kind, const char *first,
                                     const char *second)
{
    return access_table_find(&w->access->table, kind, first, second);
}

static bool has_own_passwords(const struct worker *w)
{
    return w->config->resp_password[0] != '\0' || w->config->resp_users[0] != '\0';
}

static bool is_off(const struct worker *w, const char *user)
{
    return access_table_attribute(&w->access->table, ACCESS_OFF, user) != nullptr;
}

/* ---- keys ---- */

/* False: unknown. *user is NULL for a key from a file. */
static bool key_owner(const struct worker *w, const uint8_t key[CHANNEL_KEY_BYTES], const char **user)
{
    char hex[KEY_DIGITS + 1];
    *user = NULL;
    if (keys_allowed_has(w->o.clients, key)) return true;
    keys_hex(key, hex);
    const struct access_table *t = &w->access->table;
    const struct access_row *row = find(w, ACCESS_ROW_KEY, hex, NULL);
    if (row != NULL) {
        *user = row->words[1];
        return !is_off(w, *user);
    }
    if (w->config->client_keys[0] != '\0') return false;
    char self[16];
    (void)snprintf(self, sizeof self, "%u", w->node_id);
    for (row = find(w, ACCESS_ROW_FILE_KEY, hex, NULL); row != NULL; row = access_table_next(t, row, hex))
        if (strcmp(row->words[1], self) != 0) return true; /* what this node published may be out of date */
    return false;
}

bool access_key_caller(const struct worker *w, const uint8_t key[CHANNEL_KEY_BYTES], struct access_caller *out)
{
    const char *user;
    char hex[KEY_DIGITS + 1];
    if (!key_owner(w, key, &user)) return false;
    *out = (struct access_caller){.kind = CALLER_KEY};
    memcpy(out->key, key, sizeof out->key);
    keys_hex(key, hex);
    if (user != NULL) (void)snprintf(out->name, sizeof out->name, "%s", user);
    else (void)snprintf(out->name, sizeof out->name, "key:%.16s", hex);
    return true;
}

/* ---- passwords ---- */

static void password_add(struct access_login *login, const char *line)
{
    assert(login->password_count < ACCESS_PASSWORDS_MAX);
    uint64_t mark = kv_hash64(kv_str(line), kv_hash64(kv_str(login->bound), login->is_of_file)) | 1;
    login->passwords[login->password_count++] = (struct access_password){line, mark};
}

static bool file_login(const char *name, const char *line, const char *keyspace, bool is_own, struct access_login *out)
{
    const char *bound = strcmp(keyspace, ACCESS_ALL) == 0 ? "" : keyspace;
    *out = (struct access_login){.name = name, .bound = bound, .is_of_file = true, .is_of_own_file = is_own};
    out->start = bound[0] != '\0' ? bound : "default";
    out->has_own_zero = strcmp(out->start, "default") != 0;
    password_add(out, line);
    return true;
}

static bool table_login(const struct worker *w, const struct access_row *user, struct access_login *out)
{
    const struct access_table *t = &w->access->table;
    const char *name = user->words[0];
    const struct access_row *old = access_table_attribute(t, ACCESS_OLD_PASSWORD, name);
    *out = (struct access_login){.name = name, .bound = "", .start = access_table_start(t, name)};
    out->has_own_zero = access_table_has_own_zero(t, name);
    if (is_off(w, name)) return false;
    out->takes_any_password = strcmp(user->words[1], ACCESS_NO_PASSWORD) == 0 && strcmp(name, USER_DEFAULT) != 0;
    if (user->words[1][0] != '$' && !out->takes_any_password) return true;
    password_add(out, user->words[1]);
    if (old != NULL) password_add(out, old->words[1]);
    return true;
}

static bool account_find(const struct worker *w, struct kv_slice name, struct access_login *out)
{
    char text[KV_NAME_BYTES_MAX + 1] = {0};
    if (name.size == 0) name = kv_str(USER_DEFAULT);
    if (!kv_name_is_valid(name)) return false;
    memcpy(text, name.data, name.size);
    if (strcmp(text, USER_DEFAULT) == 0 && w->config->resp_password[0] != '\0')
        return file_login(USER_DEFAULT, w->config->resp_password, "", true, out);
    const struct user *own = w->o.users == NULL ? NULL : users_find(w->o.users, name);
    if (own != NULL) return file_login(own->name, own->line, own->keyspace, true, out);
    const struct access_row *row = find(w, ACCESS_ROW_USER, text, NULL);
    if (row != NULL) return table_login(w, row, out);
    row = has_own_passwords(w) ? NULL : find(w, ACCESS_ROW_FILE_USER, text, NULL);
    return row != NULL && file_login(row->words[0], row->words[3], row->words[2], false, out);
}

bool access_account(const struct worker *w, struct kv_slice name, struct access_login *out)
{
    if (!account_find(w, name, out)) return false;
    /* This mark is even and not 0, so it equals neither a password's mark nor that of an anonymous client. */
    out->certificate_mark = kv_hash64(kv_str(out->bound), out->is_of_file) << 2 | 2;
    return true;
}

bool access_login(const struct worker *w, struct kv_slice name, struct access_login *out)
{
    return access_account(w, name, out) && out->password_count > 0;
}

bool access_login_accepts(const struct access_login *login, uint64_t mark)
{
    if (mark == login->certificate_mark) return true;
    for (uint32_t i = 0; i < login->password_count; i++)
        if (login->passwords[i].mark == mark) return true;
    return false;
}

/* Partition 0's leader has the latest table, and sends it as soon as a link is up. */
bool access_is_informed(const struct worker *w)
{
    const struct partition *system = map_get(w, KV_PARTITION_SYSTEM);
    return feature_is_known(w) && (nodes_are_one(w) || (system != NULL && map_is_led(w, system)));
}

const char *access_any_password(const struct worker *w)
{
    const struct access_table *t = &w->access->table;
    if (w->config->resp_password[0] != '\0') return w->config->resp_password;
    if (w->o.users != NULL && w->o.users->count > 0) return w->o.users->list[0].line;
    const struct access_row *row = find(w, ACCESS_ROW_USER, NULL, NULL);
    for (; row != NULL; row = access_table_next(t, row, NULL))
        if (row->words[1][0] == '$') return row->words[1];
    row = find(w, ACCESS_ROW_FILE_USER, NULL, NULL);
    return row == NULL ? NULL : row->words[3];
}

bool access_has_passwords(const struct worker *w)
{
    return has_own_passwords(w) || config_requires_login(w->config) ||
           find(w, ACCESS_ROW_FILE_CLOSED, NULL, NULL) != NULL || find(w, ACCESS_ROW_CLOSED, NULL, NULL) != NULL;
}

bool access_may_have_passwords(const struct worker *w)
{
    return access_has_passwords(w) || !feature_is_known(w);
}

static bool is_local_only(const struct config *c)
{
    return kv_host_kind(kv_str(c->resp_host)) == KV_HOST_LOOPBACK &&
           (c->http_host[0] == '\0' || kv_host_kind(kv_str(c->http_host)) == KV_HOST_LOOPBACK);
}

bool access_needs_password(const struct worker *w)
{
    /* Also with an empty file: taking the last user out opens no door. */
    if (has_own_passwords(w) || config_requires_login(w->config)) return true;
    const struct access_row *anonymous = find(w, ACCESS_ROW_USER, USER_DEFAULT, NULL);
    bool is_open =
        anonymous != NULL && strcmp(anonymous->words[1], ACCESS_NO_PASSWORD) == 0 && is_local_only(w->config);
    return access_has_passwords(w) && (!is_open || is_off(w, USER_DEFAULT));
}

struct access_caller access_password_caller(const char *name, uint64_t mark)
{
    struct access_caller caller = {.kind = CALLER_PASSWORD, .mark = mark};
    (void)snprintf(caller.name, sizeof caller.name, "%s", name);
    return caller;
}

/* ---- rights ---- */

struct identity {
    enum { IDENTITY_GONE, IDENTITY_ROOT, IDENTITY_FILE_USER, IDENTITY_USER } kind;
    const char *bound; /* IDENTITY_FILE_USER */
    bool is_local;     /* It does not rest on this node's copy of the table. */
};

static struct identity identity_of(const struct worker *w, const struct access_caller *caller)
{
    struct access_caller now;
    struct access_login login;
    switch (caller->kind) {
    case CALLER_NOBODY: break;
    case CALLER_NODE: return (struct identity){IDENTITY_ROOT, .is_local = true};
    case CALLER_ANONYMOUS:
        if (access_needs_password(w)) break;
        if (access_has_passwords(w)) return (struct identity){.kind = IDENTITY_USER};
        return (struct identity){IDENTITY_ROOT, .is_local = true};
    case CALLER_KEY:
        if (!access_key_caller(w, caller->key, &now) || strcmp(now.name, caller->name) != 0) break;
        if (kv_name_is_valid(kv_str(now.name))) return (struct identity){.kind = IDENTITY_USER};
        return (struct identity){IDENTITY_ROOT, .is_local = keys_allowed_has(w->o.clients, caller->key)};
    case CALLER_SAGA:
        if (find(w, ACCESS_ROW_USER, caller->name, NULL) == NULL || is_off(w, caller->name)) break;
        return (struct identity){.kind = IDENTITY_USER};
    case CALLER_PASSWORD:
        if (!access_account(w, kv_str(caller->name), &login) || !access_login_accepts(&login, caller->mark)) break;
        if (!login.is_of_file) return (struct identity){.kind = IDENTITY_USER};
        if (strcmp(login.name, USER_DEFAULT) == 0) return (struct identity){IDENTITY_ROOT, "", login.is_of_own_file};
        return (struct identity){IDENTITY_FILE_USER, login.bound, login.is_of_own_file};
    }
    return (struct identity){.kind = IDENTITY_GONE};
}

bool access_is_current(const struct worker *w, const struct access_caller *caller)
{
    return identity_of(w, caller).kind != IDENTITY_GONE;
}

bool caller_is_distrusted(const struct worker *w, const struct access_caller *caller)
{
    if (!access_is_distrusted(w)) return false;
    struct identity who = identity_of(w, caller);
    return who.kind != IDENTITY_GONE && !who.is_local;
}

bool caller_is_of_file(const struct worker *w, const struct access_caller *caller)
{
    return identity_of(w, caller).kind == IDENTITY_FILE_USER && !caller_is_distrusted(w, caller);
}

bool caller_is_user(const struct worker *w, const struct access_caller *caller)
{
    return identity_of(w, caller).kind == IDENTITY_USER;
}

const char *caller_owner(const struct worker *w, const struct access_caller *caller)
{
    return identity_of(w, caller).kind == IDENTITY_ROOT ? ACCESS_ALL : caller->name;
}

enum access_right caller_right_listed(const struct worker *w, const struct access_caller *caller, const char *keyspace)
{
    struct identity who = identity_of(w, caller);
    switch (who.kind) {
    case IDENTITY_GONE: return RIGHT_NONE;
    case IDENTITY_ROOT: return RIGHT_ADMIN;
    case IDENTITY_FILE_USER: return who.bound[0] == '\0' || strcmp(who.bound, keyspace) == 0 ? RIGHT_WRITE : RIGHT_NONE;
    case IDENTITY_USER: break;
    }
    return access_table_right(&w->access->table, caller->name, keyspace);
}

/* AP keyspaces exist to be used on a node that is cut off. */
enum access_right caller_right_named(const struct worker *w, const struct access_caller *caller, const char *keyspace)
{
    if (caller_is_distrusted(w, caller)) {
        const struct kv_keyspace *k = keyspaces_named(w, kv_str(keyspace));
        if (k == nullptr || k->mode != KV_MODE_AP) return RIGHT_NONE;
    }
    return caller_right_listed(w, caller, keyspace);
}

void caller_look_up(const struct worker *w, struct access_caller *caller, uint32_t keyspace)
{
    if (caller->serial == w->access->serial && caller->keyspace == keyspace) return;
    char name[KV_NAME_BYTES_MAX + 1] = ACCESS_ALL;
    const struct kv_keyspace *k = keyspaces_current(w, keyspace);
    if (k != NULL) (void)snprintf(name, sizeof name, "%.*s", (int)k->name.size, (const char *)k->name.data);
    caller->right = caller_right_named(w, caller, name);
    limits_look_up(w->access, caller, name);
    caller->keyspace = keyspace;
    caller->serial = k != NULL || keyspace == ACCESS_CLUSTER ? w->access->serial : 0; /* its name may be learned yet */
}

bool access_allows(const struct worker *w, struct access_caller *caller, uint32_t keyspace, enum access_right right)
{
    caller_look_up(w, caller, keyspace);
    return caller->right >= right;
}

/* Each name ends with a NUL. Dropping a keyspace ends the grants on it, but nobody misses its messages. */
bool access_renew_reads(const struct worker *w, struct access_caller *caller, struct kv_buf *names)
{
    for (size_t at = 0; at < names->size; at += strlen((const char *)names->data + at) + 1) {
        const char *name = (const char *)names->data + at;
        bool exists = strcmp(name, ACCESS_ALL) == 0 || keyspaces_named(w, kv_str(name)) != nullptr;
        if (exists && caller_right_named(w, caller, name) < RIGHT_READ) return false;
    }
    struct identity who = identity_of(w, caller);
    const struct access_row *grant = find(w, ACCESS_ROW_GRANT, caller->name, nullptr);
    const char *only = who.kind == IDENTITY_FILE_USER && who.bound[0] != '\0' ? who.bound : ACCESS_ALL;
    kv_buf_clear(names);
    if (who.kind != IDENTITY_USER) kv_buf_append(names, only, strlen(only) + 1);
    for (; who.kind == IDENTITY_USER && grant != nullptr;
         grant = access_table_next(&w->access->table, grant, caller->name))
        if (caller_right_named(w, caller, grant->words[1]) >= RIGHT_READ)
            kv_buf_append(names, grant->words[1], strlen(grant->words[1]) + 1);
    return !names->failed;
}

bool access_may_monitor(const struct worker *w, struct access_caller *caller)
{
    if (access_allows(w, caller, ACCESS_CLUSTER, RIGHT_READ)) return true;
    if (!caller_is_user(w, caller) || caller_is_distrusted(w, caller)) return false;
    const struct access_row *grant = find(w, ACCESS_ROW_GRANT, caller->name, NULL);
    for (; grant != NULL; grant = access_table_next(&w->access->table, grant, caller->name))
        if (access_right_parse(grant->words[2]) == RIGHT_ADMIN) return true;
    return false;
}
