#include "client/wire/eviction.h"
#include "tools/kvctl/keyspace/settings.h"
#include "tools/recovery/backup/backup.h"

/* A restore changes neither what SELECT finds nor what FLUSHALL deletes. Under its own name a keyspace gets its saved
 * number, unless it exists with a number or with keys, and its saved protection. Protection comes after its keys, so
 * that an interrupted restore can be repeated. The budget changes with the swap. */

#define NAME(s) (int)(s)->name.size, (const char *)(s)->name.data

struct catalog {
    const struct kv_keyspace *list;
    uint32_t count;
};

static bool has_own_name(const struct restore_item *item)
{
    return kv_slice_eq(item->wanted.name, item->saved.name);
}

static int saved_read(struct restore *r, struct catalog *out)
{
    size_t count = backup_dir_count(&r->dir, "keyspaces");
    struct kv_keyspace *list = kv_arena_alloc(&r->arena, (count + 1) * sizeof *list);
    if (list == NULL) return EXIT_INTERNAL;
    for (size_t i = 0; i < count; i++)
        if (!backup_dir_keyspace(&r->dir, i, &r->arena, &list[i])) return backup_fail(r->k, &r->dir);
    *out = (struct catalog){list, (uint32_t)count};
    return EXIT_OK;
}

static int protection_check(const struct restore *r, const struct restore_item *item)
{
    const struct kv_keyspace *present = item->present;
    if (r->refills) return EXIT_OK;
    if (present != NULL && present->is_protected && !item->is_empty) {
        kvctl_say(r->k,
                  "nothing is restored: keyspace %.*s is protected; next: restore it --as another name, or kvctl "
                  "keyspace alter %.*s --unprotect",
                  NAME(present), NAME(present));
        return EXIT_CONDITION;
    }
    return EXIT_OK;
}

/* The number that it has once it is restored. */
static uint32_t number_for(const struct restore_item *item, struct catalog saved, struct catalog present)
{
    uint32_t now =
        item->present != NULL ? kv_database_of(item->present, present.list, present.count) : KV_DATABASE_NONE;
    if (kv_database_number(item->wanted.name) != 0) return kv_database_number(item->wanted.name);
    if (now != KV_DATABASE_NONE || !has_own_name(item)) return now;
    uint32_t before = kv_database_of(&item->saved, saved.list, saved.count);
    return item->present == NULL || item->is_empty ? before : KV_DATABASE_NONE;
}

static int number_plan(struct restore *r, struct restore_item *item, struct catalog saved, struct catalog present)
{
    uint32_t number = number_for(item, saved, present);
    const struct kv_keyspace *holder = kv_database_holder(number, present.list, present.count);
    if (number == KV_DATABASE_NONE || (holder != NULL && holder == item->present)) return EXIT_OK;
    bool is_plain = kv_database_number(item->wanted.name) != 0;
    /* An id was seldom used as a number, and a backup of one keyspace does not show whether dbN had taken it. */
    bool is_inherited = !is_plain && kv_database_is_inherited(&item->saved);
    if (holder == NULL) {
        if (item->present == NULL) item->wanted.database = number;
        else item->database = number;
        if (is_inherited)
            kvctl_say(r->k,
                      "SELECT %u finds keyspace %.*s, as before; to end that: kvctl keyspace alter %.*s "
                      "--database none",
                      number, NAME(&item->wanted), NAME(&item->wanted));
    } else if (is_inherited) {
        kvctl_say(r->k, "keyspace %.*s had id %u, but SELECT %u may not find it here; select it by name",
                  NAME(&item->wanted), number, number);
    } else {
        kvctl_say(r->k,
                  "nothing is restored: keyspace %.*s is database %u, which here is keyspace %.*s; next: restore it "
                  "--as another name, or free the number",
                  NAME(&item->wanted), number, NAME(holder));
        return EXIT_CONDITION;
    }
    return EXIT_OK;
}

/* Whether its programs may count on FLUSHALL to spare other databases. A backup of dbN alone shows only its age. */
static bool spared_others(const struct restore_item *item)
{
    if (!has_own_name(item) || !kv_is_plain_database(&item->saved)) return false;
    return kv_keyspace_is_default(&item->saved) ? !item->saved.allows_flushall : item->saved.database == 0;
}

int restore_settings_plan(struct restore *r, const struct kv_keyspace *present, uint32_t count)
{
    struct catalog saved = {0};
    int code = saved_read(r, &saved);
    bool was_allowed = saved.count > 0 && saved.list[0].allows_flushall;
    for (struct restore_item *item = r->items; code == EXIT_OK && item < r->items + r->item_count; item++) {
        code = protection_check(r, item);
        if (code == EXIT_OK && !r->refills) code = number_plan(r, item, saved, (struct catalog){present, count});
        r->refuses_flushall |= !was_allowed && spared_others(item);
    }
    return code;
}

int restore_settings_before_load(struct restore *r, const struct restore_item *item)
{
    char number[16];
    (void)snprintf(number, sizeof number, "%u", item->database);
    int code = item->database == 0 ? EXIT_OK : settings_set(r->k, item->wanted.name, "DATABASE", number);
    if (code != EXIT_OK || !r->refuses_flushall) return code;
    r->refuses_flushall = false;
    kvctl_say(r->k, "FLUSHALL spared other databases in the saved cluster, so it is refused while they have keys; to "
                    "allow it: kvctl keyspace alter default --flushall allow");
    return settings_set(r->k, kv_str("default"), "FLUSHALL", "OFF");
}

/* A keyspace that exists never takes the budget of another name. */
const struct kv_keyspace *restore_budget_model(const struct restore *r, const struct restore_item *item)
{
    if (item->present == NULL) return &item->saved;
    bool keeps_own = r->refills || !has_own_name(item) || (kv_keyspace_budget(item->present) != 0 && !r->replaces);
    return keeps_own ? item->present : &item->saved;
}

/* The swap has given the keyspace its budget already. */
static void budget_tell(struct restore *r, const struct restore_item *item)
{
    const struct kv_keyspace *model = restore_budget_model(r, item), *present = item->present;
    uint64_t budget = kv_keyspace_budget(model), before = present != NULL ? kv_keyspace_budget(present) : 0;
    if (budget == 0 && before != 0)
        kvctl_say(r->k, "keyspace %.*s loses its budget, since the saved one had none", NAME(&item->wanted));
    if (budget != 0 && present != NULL && model->eviction != present->eviction)
        kvctl_say(r->k, "keyspace %.*s gets its saved budget, with --eviction %s", NAME(&item->wanted),
                  kv_eviction_text(model->eviction));
}

int restore_settings_after_load(struct restore *r, const struct restore_item *item)
{
    budget_tell(r, item);
    if (!item->saved.is_protected || !has_own_name(item)) return EXIT_OK;
    return settings_set(r->k, item->wanted.name, "PROTECT", "ON");
}
