#include "tools/kvctl/keyspace/settings.h"

#include <time.h>

#include "tools/kvctl/data/feed.h"
#include "tools/kvctl/keyspace/budget.h"
#include "tools/kvctl/keyspace/value_limit.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/nodes.h"
#include "tools/kvctl/output.h"

static bool database_parse(struct kvctl *k, const char *word, uint32_t *number)
{
    if (word == NULL || kv_database_parse(kv_str(word), number)) return true;
    kvctl_say(k, "--database %s: not a number from 1 to %d, or none", word, KV_DATABASE_NUMBER_MAX);
    return false;
}

bool settings_parse(struct kvctl *k, const struct args *a, struct kv_keyspace *wanted)
{
    wanted->is_protected = args_get(a, "protect") != NULL;
    return database_parse(k, args_get(a, "database"), &wanted->database) && budget_parse(k, a, wanted) &&
           value_limit_parse(k, args_get(a, "max-value"), &wanted->value_bytes_max);
}

/* Waits until the number that the keyspace has given up, if any, is free. */
static int release_await(struct kvctl *k, struct kv_slice name)
{
    uint64_t deadline_ms = kvctl_now_ms() + k->timeout_ms;
    for (;;) {
        struct kv_arena arena = {0};
        struct kv_keyspace *list;
        uint32_t count, former = 0;
        int code = keyspaces_read(k, &arena, &list, &count);
        for (uint32_t i = 0; code == EXIT_OK && i < count; i++)
            if (kv_slice_eq(list[i].name, name)) former = list[i].former_database;
        kv_arena_free(&arena);
        if (former == 0) return code;
        if (kvctl_now_ms() >= deadline_ms) {
            kvctl_say(k, "it is changed, but database %u stays reserved until every node knows; next: kvctl status",
                      former);
            return EXIT_NO_QUORUM;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 20000000}, NULL);
    }
}

int settings_set(struct kvctl *k, struct kv_slice name, const char *setting, const char *value)
{
    struct kv_result r;
    struct kv_slice args[] = {name, kv_str(setting), kv_str(value)};
    if (kv_command(k->kv, KV_OP_KSSET, args, 3, &r) != KV_OK) return kvctl_fail(k, &r);
    uint64_t version = r.version.index + 1;
    int code = strcmp(setting, "DATABASE") == 0 ? release_await(k, name) : EXIT_OK;
    return code == EXIT_OK ? keyspace_await_catalog(k, version) : code;
}

static int given_count(const struct args *a)
{
    static const char *const options[] = {"database", "protect", "unprotect", "flushall", "max-value"};
    int count = budget_is_given(a);
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++) count += args_get(a, options[i]) != NULL;
    return count;
}

bool settings_are_given(const struct args *a)
{
    return given_count(a) > 0;
}

static void database_json(struct kv_json *json, uint32_t database)
{
    if (database == KV_DATABASE_NONE) kv_json_null(json, "database");
    else kv_json_u64(json, "database", database);
}

void settings_json(struct kv_json *json, const struct kv_keyspace *s, uint32_t database)
{
    database_json(json, database);
    kv_json_bool(json, "protected", s->is_protected);
    budget_json(json, s);
    if (s->value_bytes_max != 0) kv_json_u64(json, "max_value_bytes", s->value_bytes_max);
    if (kv_keyspace_is_default(s)) kv_json_str(json, "flushall", s->allows_flushall ? "allow" : "refuse");
}

int settings_alter(struct kvctl *k, const struct args *a, const char *name)
{
    const char *number = args_get(a, "database"), *flushall = args_get(a, "flushall");
    bool is_on = flushall != NULL ? strcmp(flushall, "allow") == 0 : args_get(a, "protect") != NULL;
    uint32_t database = 0;
    if (given_count(a) > 1) return kvctl_usage(k, SETTINGS_ALONE_TEXT); /* one could fail after the other */
    if (budget_is_given(a)) return budget_alter(k, a, name);
    if (args_get(a, "max-value") != NULL) return value_limit_raise(k, name, args_get(a, "max-value"));
    if (!database_parse(k, number, &database)) return EXIT_USAGE;
    if (flushall != NULL && !is_on && strcmp(flushall, "refuse") != 0)
        return kvctl_usage(k, "--flushall %s: not allow or refuse", flushall);
    int code = kvctl_open(k);
    if (code != EXIT_OK) return code;
    if (number != NULL) code = settings_set(k, kv_str(name), "DATABASE", number);
    else code = settings_set(k, kv_str(name), flushall != NULL ? "FLUSHALL" : "PROTECT", is_on ? "ON" : "OFF");
    if (code != EXIT_OK) return code;
    struct kv_buf out = {0};
    if (k->format != FORMAT_JSON) {
        if (number != NULL) kv_buf_printf(&out, "database: %s\n", number);
        else if (flushall != NULL) kv_buf_printf(&out, "flushall: %s\n", flushall);
        else kv_buf_printf(&out, "protected: %s\n", is_on ? "yes" : "no");
        return nodes_buf_print(k, &out);
    }
    struct kv_json json = output_record(&out);
    kv_json_str(&json, "name", name);
    if (number != NULL) database_json(&json, database);
    else if (flushall != NULL) kv_json_str(&json, "flushall", flushall);
    else kv_json_bool(&json, "protected", is_on);
    return nodes_record_print(k, &json);
}
