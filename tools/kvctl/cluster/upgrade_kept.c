#include "tools/kvctl/cluster/upgrade_kept.h"

#include "client/wire/database.h"
#include "server/core/access_table.h"
#include "tools/kvctl/keyspace/zones.h"

enum { TEXT_BYTES = 256 };

struct catalog {
    struct kvctl *k;
    struct kv_keyspace *keyspaces; /* `default` first */
    uint32_t count;
};

static void kept_add(struct kept_list *list, const char *what, const char *command)
{
    kv_buf_append(&list->texts, what, strlen(what) + 1);
    kv_buf_append(&list->texts, command, strlen(command) + 1);
}

static void add_keyspace(struct kept_list *list, const struct kv_keyspace *s, const char *trait, const char *option)
{
    char what[TEXT_BYTES], command[TEXT_BYTES];
    int size = (int)s->name.size;
    (void)snprintf(what, sizeof what, "keyspace %.*s %s", size, (const char *)s->name.data, trait);
    (void)snprintf(command, sizeof command, "kvctl keyspace alter %.*s %s", size, (const char *)s->name.data, option);
    kept_add(list, what, command);
}

/* ---- sources ---- */

static void inherited_numbers(const struct catalog *c, struct kept_list *list)
{
    for (const struct kv_keyspace *s = c->keyspaces; s < c->keyspaces + c->count; s++) {
        char trait[64];
        if (!kv_database_is_inherited(s) || kv_database_of(s, c->keyspaces, c->count) == KV_DATABASE_NONE) continue;
        (void)snprintf(trait, sizeof trait, "is what SELECT %u finds", s->id);
        add_keyspace(list, s, trait, "--database none");
    }
}

static void flushall(const struct catalog *c, struct kept_list *list)
{
    for (const struct kv_keyspace *s = c->keyspaces; s < c->keyspaces + c->count; s++)
        if (kv_keyspace_is_default(s) && !s->allows_flushall)
            kept_add(list, "FLUSHALL is refused while another database has keys",
                     "kvctl keyspace alter default --flushall allow");
}

static void weak_replication(const struct catalog *c, struct kept_list *list)
{
    for (const struct kv_keyspace *s = c->keyspaces; s < c->keyspaces + c->count; s++) {
        if (s->database != 0) continue; /* it was created at feature level 5, so these were chosen */
        if (s->mode == KV_MODE_AP && !s->strict) add_keyspace(list, s, "has sloppy quorums", "--strict");
        if (!kv_keyspace_is_default(s) && s->replicas < KV_REPLICAS_DEFAULT && s->target.replicas == 0)
            add_keyspace(list, s, "does not grow to three replicas", "--replicas 3");
    }
}

/* Only an administrator of the cluster may list users, so for others this is left out. */
static void starting_keyspaces(const struct catalog *c, struct kept_list *list)
{
    struct kv_result r;
    struct access_table t;
    if (kv_command(c->k->kv, KV_OP_ACCESSLIST, NULL, 0, &r) != KV_OK || access_table_parse(r.value, &t) != KV_OK)
        return;
    const struct access_row *user = access_table_find(&t, ACCESS_ROW_USER, NULL, NULL);
    for (; user != NULL; user = access_table_next(&t, user, NULL)) {
        char what[TEXT_BYTES], command[TEXT_BYTES];
        const char *name = user->words[0], *start = access_table_start(&t, name);
        if (user->words[1][0] != '$' || strcmp(start, "default") == 0) continue;
        if (access_table_attribute(&t, ACCESS_START, name) != NULL) continue; /* kvctl user list shows it */
        (void)snprintf(what, sizeof what, "user %s starts in keyspace %s", name, start);
        (void)snprintf(command, sizeof command, "kvctl user alter %s --start-in KEYSPACE", name);
        kept_add(list, what, command);
    }
    access_table_free(&t);
}

static void (*const sources[])(const struct catalog *c, struct kept_list *list) = {
    inherited_numbers, flushall, weak_replication, starting_keyspaces};

/* ---- the list ---- */

void kept_read(struct kvctl *k, struct kept_list *out)
{
    struct kv_arena arena = {0};
    struct catalog c = {.k = k};
    *out = (struct kept_list){.is_whole = keyspaces_read(k, &arena, &c.keyspaces, &c.count) == EXIT_OK};
    for (size_t i = 0; out->is_whole && i < sizeof sources / sizeof sources[0]; i++) sources[i](&c, out);
    if (out->texts.failed) out->is_whole = false;
    if (!out->is_whole) kvctl_say(k, "the settings that are kept from earlier releases cannot be listed");
    kv_arena_free(&arena);
}

static bool kept_next(const struct kept_list *list, size_t *at, const char **what, const char **command)
{
    if (list->texts.failed || *at == list->texts.size) return false;
    *what = (const char *)list->texts.data + *at;
    *command = *what + strlen(*what) + 1;
    *at += strlen(*what) + strlen(*command) + 2;
    return true;
}

void kept_text(const struct kept_list *list, struct kv_buf *out)
{
    const char *what, *command;
    if (list->texts.size == 0) return;
    kv_buf_append_text(out, "kept from an earlier release, with the command that changes each:\n");
    for (size_t at = 0; kept_next(list, &at, &what, &command);) kv_buf_printf(out, "  %s: %s\n", what, command);
}

void kept_json(const struct kept_list *list, struct kv_json *json)
{
    const char *what, *command;
    if (!list->is_whole) {
        kv_json_null(json, "kept");
        return;
    }
    kv_json_array(json, "kept");
    for (size_t at = 0; kept_next(list, &at, &what, &command);) {
        kv_json_object(json, NULL);
        kv_json_str(json, "setting", what);
        kv_json_str(json, "command", command);
        kv_json_object_end(json);
    }
    kv_json_array_end(json);
}

void kept_free(struct kept_list *list)
{
    kv_buf_free(&list->texts);
}
