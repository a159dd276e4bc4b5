#include "tools/kvctl/redis/databases.h"

#include "client/base/text.h"
#include "client/wire/database.h"
#include "tools/kvctl/keyspace/zones.h"

static void holders_note(struct databases *d, const struct kv_keyspace *list, uint32_t count)
{
    for (const struct kv_keyspace *s = list; s < list + count; s++) {
        if (s->database == 0 || s->database > KV_DATABASE_MAX) continue;
        (void)snprintf(d->holders[s->database], sizeof d->holders[0], "%.*s", (int)s->name.size,
                       (const char *)s->name.data);
    }
}

/* Partition 0 is asked first, since a map may be stale. Without it the map must do, and limits_confirm() fails for a
 * database that is not there. */
static int holders_read(struct databases *d)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list;
    struct kv_result r;
    const struct kv_map_info *map;
    uint32_t count;
    if (d->k->keyspace[0] != '\0' || (d->has_only && d->only == 0)) return EXIT_OK;
    bool is_listed = kv_command(d->k->kv, KV_OP_KSLIST, NULL, 0, &r) == KV_OK &&
                     kv_keyspace_list_decode(r.value, &arena, &list, &count) == KV_OK;
    if (is_listed) holders_note(d, list, count);
    kv_arena_free(&arena);
    if (is_listed) return EXIT_OK;
    if (kv_map_read(d->k->kv, true, &map, &r) != KV_OK) return kvctl_fail(d->k, &r);
    holders_note(d, map->keyspaces, map->keyspace_count);
    return EXIT_OK;
}

int databases_open(struct databases *d, struct kvctl *k, const struct args *a)
{
    const char *only = args_get(a, "db");
    uint64_t number = 0;
    *d = (struct databases){.k = k, .has_only = only != NULL, .timeout_ms = k->timeout_ms};
    if (only != NULL && (!kv_parse_u64(kv_str(only), &number) || number > INT32_MAX))
        return kvctl_usage(k, "--db takes the number of a database");
    d->only = (uint32_t)number;
    if (number > KV_DATABASE_MAX && k->keyspace[0] == '\0')
        return kvctl_usage(k, "only databases 0 to %d have a keyspace; next: name one with --keyspace",
                           KV_DATABASE_MAX);
    int code = kvctl_open(k);
    return code == EXIT_OK ? holders_read(d) : code;
}

void databases_close(struct databases *d)
{
    for (uint32_t i = 0; i <= KV_DATABASE_MAX; i++) {
        kv_close(d->handles[i]);
        d->handles[i] = NULL;
    }
}

bool databases_is_left_out(const struct databases *d, uint32_t number)
{
    return d->has_only && number != d->only;
}

static bool is_own_keyspace(const struct databases *d, uint32_t number)
{
    return d->k->keyspace[0] != '\0' || number == 0;
}

bool databases_name(const struct databases *d, uint32_t number, char name[KV_NAME_BYTES_MAX + 1])
{
    bool is_named = d->k->keyspace[0] != '\0';
    if (is_own_keyspace(d, number)) snprintf(name, KV_NAME_BYTES_MAX + 1, "%s", is_named ? d->k->keyspace : "default");
    else if (number <= KV_DATABASE_MAX && d->holders[number][0] != '\0')
        memcpy(name, d->holders[number], KV_NAME_BYTES_MAX + 1);
    else snprintf(name, KV_NAME_BYTES_MAX + 1, "db%u", number);
    return is_named ? number == d->only : number <= KV_DATABASE_MAX;
}

static void limits_take(const struct kv_keyspace *keyspace, struct database_limits *out)
{
    out->exists = true;
    out->is_ap = keyspace->mode == KV_MODE_AP;
    out->is_protected = keyspace->is_protected;
    out->budget_bytes = kv_keyspace_budget(keyspace);
    out->eviction = keyspace->eviction;
    out->has_feed = keyspace->feed_ms != 0;
    out->is_multivalue = keyspace->conflict == KV_CONFLICT_SIBLINGS || keyspace->conflict == KV_CONFLICT_SET;
    if (keyspace->value_bytes_max != 0) out->value_bytes_max = keyspace->value_bytes_max;
}

/* Lists leave out the keyspaces that the user may not read. */
static int hidden_check(struct kvctl *k, uint32_t number)
{
    struct kv_result r;
    char digits[21];
    struct kv_slice args[] = {kv_slice(digits, kv_format_i64(number, digits)), kv_str("FIND")};
    enum kv_err err = kv_command(k->kv, KV_OP_KVDATABASE, args, 2, &r);
    if (err != KV_OK) return err == KV_DENIED ? EXIT_OK : kvctl_fail(k, &r);
    if (r.number == 0) return EXIT_OK;
    kvctl_say(k, "the user lacks the right read on database %u; next: choose one with --db or --keyspace", number);
    return EXIT_AUTH;
}

/* A map may be stale, so only partition 0 says that a keyspace does not exist. An exit code. */
static int limits_confirm(struct databases *d, uint32_t number, const char *name, struct database_limits *out)
{
    struct kvctl *k = d->k;
    struct kv_arena arena = {0};
    struct kv_keyspace *list;
    uint32_t count;
    if (!k->timeout_given) kv_set_timeout(k->kv, CATALOG_TIMEOUT_MS);
    int code = keyspaces_read(k, &arena, &list, &count);
    kv_set_timeout(k->kv, d->timeout_ms);
    if (code != EXIT_OK) kvctl_say(k, "only partition 0 can say whether keyspace %s exists", name);
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++)
        if (kv_slice_eq(list[i].name, kv_str(name))) limits_take(&list[i], out);
    const struct kv_keyspace *holder = code == EXIT_OK && !out->exists ? kv_database_holder(number, list, count) : NULL;
    if (holder != NULL && !kv_database_is_inherited(holder)) {
        kvctl_say(k, "database %u has just become another keyspace; next: repeat the command", number);
        code = EXIT_CONDITION;
    }
    if (code == EXIT_OK && !out->exists && holder == NULL) code = hidden_check(k, number);
    kv_arena_free(&arena);
    return code;
}

int databases_limits(struct databases *d, uint32_t number, struct database_limits *out)
{
    const struct kv_map_info *map = NULL;
    struct kv_result r;
    char name[KV_NAME_BYTES_MAX + 1];
    (void)databases_name(d, number, name);
    if (kv_map_read(d->k->kv, true, &map, &r) != KV_OK) return kvctl_fail(d->k, &r);
    *out = (struct database_limits){.value_bytes_max = 1 << 20};
    for (uint32_t i = 0; i < map->keyspace_count && !out->exists; i++) {
        const struct kv_keyspace *keyspace = &map->keyspaces[i];
        if (kv_slice_eq(keyspace->name, kv_str(name))) limits_take(keyspace, out);
        else if (kv_keyspace_is_default(keyspace) && keyspace->value_bytes_max != 0)
            out->value_bytes_max = keyspace->value_bytes_max;
    }
    out->exists = out->exists || strcmp(name, "default") == 0;
    if (out->exists) return EXIT_OK;
    if (is_own_keyspace(d, number)) return d->may_lack_keyspace ? EXIT_OK : keyspace_missing(d->k, name);
    return d->k->level == KV_LEVEL_ANY ? EXIT_OK : limits_confirm(d, number, name, out);
}

static int database_create(struct databases *d, uint32_t number)
{
    struct database_limits limits = {0};
    int code = databases_limits(d, number, &limits);
    if (code != EXIT_OK || limits.exists) return code;
    char text[21];
    struct kv_slice arg = kv_slice(text, kv_format_i64(number, text));
    struct kv_result r;
    if (!d->k->timeout_given) kv_set_timeout(d->k->kv, CATALOG_TIMEOUT_MS);
    enum kv_err err = kv_command(d->k->kv, KV_OP_KVDATABASE, &arg, 1, &r);
    kv_set_timeout(d->k->kv, d->timeout_ms);
    return err == KV_OK ? EXIT_OK : kvctl_fail(d->k, &r);
}

int databases_handle(struct databases *d, uint32_t number, struct kv **out)
{
    *out = d->k->kv;
    if (is_own_keyspace(d, number)) return EXIT_OK;
    assert(number <= KV_DATABASE_MAX);
    int code = EXIT_OK;
    if (d->handles[number] == NULL) {
        struct kvctl other = *d->k;
        other.kv = NULL;
        (void)databases_name(d, number, other.keyspace);
        code = database_create(d, number);
        if (code == EXIT_OK) code = kvctl_open(&other);
        d->handles[number] = other.kv;
    }
    *out = d->handles[number];
    return code;
}
