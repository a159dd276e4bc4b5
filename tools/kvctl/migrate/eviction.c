#include "tools/kvctl/migrate/eviction.h"

#include <stdlib.h>

#include "client/wire/database.h"
#include "tools/kvctl/keyspace/budget.h"
#include "tools/kvctl/migrate/migration.h"

int eviction_check_migration(struct migration *m)
{
    char name[KV_NAME_BYTES_MAX + 1];
    for (const struct destination *d = m->destinations; d <= m->destinations + KV_DATABASE_MAX; d++) {
        if (d->budget.eviction == KV_EVICTION_NONE || !databases_name(&m->databases, d->number, name)) continue;
        if (m->destinations[0].checkpoint.phase == PHASE_FOLLOW) {
            kvctl_say(m->k, "kvd may have evicted migrated keys, so the next kvctl migrate copies all keys again");
            migration_void(m);
        }
        return budget_refuse_load(m->k, name);
    }
    return EXIT_OK;
}

int eviction_switch(struct migration *m, bool is_on)
{
    char name[KV_NAME_BYTES_MAX + 1];
    int code = EXIT_OK;
    for (uint32_t i = 0; i <= KV_DATABASE_MAX && code == EXIT_OK; i++) {
        struct destination *d = &m->destinations[i];
        struct budget lifted = m->destinations[0].checkpoint.lifted[i];
        if (lifted.eviction == KV_EVICTION_NONE || d->kv == NULL || !databases_name(&m->databases, d->number, name))
            continue;
        d->budget = is_on ? lifted : (struct budget){};
        code = budget_set(m->k, kv_str(name), d->budget.bytes, d->budget.eviction);
        if (code == EXIT_OK && !m->k->quiet)
            kvctl_say(m->k, "keyspace %s %s", name, is_on ? "has its budget again" : "has no budget until the finish");
    }
    return code;
}

/* Returns whether the keyspace holds a checkpoint. With `must_cover_all`, only a migration of all databases counts. */
static bool has_checkpoint(const struct kvctl *k, const char *keyspace, bool must_cover_all)
{
    struct kvctl other = *k;
    struct kv_result r;
    other.kv = NULL;
    (void)snprintf(other.keyspace, sizeof other.keyspace, "%s", keyspace);
    struct checkpoint *c = calloc(1, sizeof *c);
    bool is_found = c != NULL && kvctl_open(&other) == EXIT_OK &&
                    kv_get(other.kv, kv_str(CHECKPOINT_KEY), &r) == KV_OK && checkpoint_decode(r.value, c) &&
                    (!must_cover_all || c->selection == SELECTION_ALL);
    kv_close(other.kv);
    free(c);
    return is_found;
}

bool eviction_must_wait(struct kvctl *k, const char *keyspace)
{
    const struct kv_map_info *map;
    struct kv_result r;
    bool is_migrating = false;
    if (kv_map_read(k->kv, true, &map, &r) != KV_OK) return false;
    for (const struct kv_keyspace *s = map->keyspaces; s < map->keyspaces + map->keyspace_count; s++) {
        if (!kv_slice_eq(s->name, kv_str(keyspace))) continue;
        /* Databases 1 to 15 get a checkpoint of their own only with the first write after the copy. */
        uint32_t number = kv_database_of(s, map->keyspaces, map->keyspace_count);
        bool is_numbered = number != 0 && number <= KV_DATABASE_MAX && !kv_database_is_inherited(s);
        is_migrating = has_checkpoint(k, keyspace, false) || (is_numbered && has_checkpoint(k, "default", true));
    }
    return is_migrating;
}

int eviction_check_alteration(struct kvctl *k, const char *keyspace)
{
    if (!eviction_must_wait(k, keyspace)) return EXIT_OK;
    kvctl_say(k,
              "a migration writes to keyspace %s, and eviction could leave its keys incomplete; next: repeat this "
              "after kvctl migrate finish",
              keyspace);
    return EXIT_CONDITION;
}
