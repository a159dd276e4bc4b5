#include "client/base/text.h"
#include "client/wire/database.h"
#include "client/wire/eviction.h"
#include "server/commands/catalog/exec_directory_impl.h"

/* A keyspace's database number, its protection, its budget, and the reach of FLUSHALL: KSSET, and what creating and
 * dropping a keyspace has to do with them. From ENTRY_KEYSPACE_SETTINGS on, no entry but KSSET of a keyspace changes
 * its number. */

static bool decode(struct exec *x, struct kv_slice row, struct kv_arena *arena, struct kv_keyspace *out)
{
    if (kv_keyspace_decode(row, arena, out) != KV_OK) x->failed = KV_CORRUPT;
    return x->failed == KV_OK;
}

bool directory_list_load(struct exec *x, const char *names_row, struct kv_arena *arena, struct directory_list *out)
{
    struct exec_entry names, e;
    if (!exec_load(x, kv_str(names_row), &names)) return false;
    *out = (struct directory_list){.list = kv_arena_alloc(arena, KV_KEYSPACES_MAX * sizeof *out->list)};
    if (out->list == NULL) x->failed = KV_NO_MEMORY;
    struct kv_slice rest = names.live ? names.value.payload : kv_slice(NULL, 0), name = {0};
    while (x->failed == KV_OK && out->count < KV_KEYSPACES_MAX && exec_names_next(&rest, &name)) {
        uint8_t row[EXEC_ROW_NAME_BYTES_MAX];
        if (!exec_load(x, exec_keyspace_row(name, row), &e)) return false;
        if (e.live && decode(x, e.value.payload, arena, &out->list[out->count])) out->count++;
    }
    return x->failed == KV_OK;
}

bool directory_put_keyspace(struct exec *x, const struct kv_keyspace *k)
{
    uint8_t row[EXEC_ROW_NAME_BYTES_MAX];
    struct kv_key key;
    struct kv_buf bytes = {0};
    kv_keyspace_encode(k, &bytes);
    if (bytes.failed) x->failed = KV_NO_MEMORY;
    bool ok = !bytes.failed && exec_key(x, exec_keyspace_row(k->name, row), &key) &&
              exec_put(x, &key, kv_buf_slice(&bytes), 0, 0);
    kv_buf_free(&bytes);
    return ok;
}

static bool refuse_unreleased(struct exec *x, uint32_t number)
{
    return exec_deny(x, KV_CONDITION, "database %u was given up, but not every node knows yet; next: kvctl status",
                     number);
}

/* `k->database` is what it asks for. */
static bool check_number(struct exec *x, const struct kv_keyspace *k, struct kv_arena *arena)
{
    struct directory_list all;
    if (kv_is_plain_database(k) && k->database != kv_database_number(k->name))
        return exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is always database %u", SHOWN(k->name),
                         kv_database_number(k->name));
    if (k->database == KV_DATABASE_NONE) return true;
    if (k->database > KV_DATABASE_NUMBER_MAX)
        return exec_deny(x, KV_BAD_ARGUMENT, "a database number is from 1 to %d", KV_DATABASE_NUMBER_MAX);
    if (!directory_list_load(x, EXEC_ROW_NAMES, arena, &all)) return false;
    for (const struct kv_keyspace *other = all.list; other < all.list + all.count; other++)
        if (other->former_database == k->database && !kv_slice_eq(other->name, k->name))
            return refuse_unreleased(x, k->database);
    const struct kv_keyspace *holder = kv_database_holder(k->database, all.list, all.count);
    if (holder == NULL || kv_slice_eq(holder->name, k->name)) return true;
    if (kv_is_plain_database(k)) /* who creates dbN may have no right to see the holder */
        return exec_deny(x, KV_CONDITION, "database %u is another keyspace; next: kvctl keyspace list", k->database);
    if (kv_is_plain_database(holder))
        return exec_deny(x, KV_CONDITION, "database %u is keyspace '%.*s'; next: choose another number, or drop it",
                         k->database, SHOWN(holder->name));
    return exec_deny(x, KV_CONDITION, "database %u is keyspace '%.*s'; next: kvctl keyspace alter %.*s --database none",
                     k->database, SHOWN(holder->name), (int)holder->name.size, (const char *)holder->name.data);
}

bool settings_check_budget(struct exec *x, const struct kv_keyspace *k)
{
    const uint64_t budget = kv_keyspace_budget(k), budget_max = UINT64_C(1) << 60;
    if (budget != 0 && k->mode != KV_MODE_CP) return exec_deny(x, KV_BAD_ARGUMENT, "only a CP keyspace has a budget");
    if (budget == 0 && k->eviction != KV_EVICTION_NONE)
        return exec_deny(x, KV_BAD_ARGUMENT, "--eviction %s needs a budget; next: add --max-bytes SIZE",
                         kv_eviction_text(k->eviction));
    if (budget != 0 && (budget < KV_BUDGET_BYTES_MIN || budget > budget_max))
        return exec_deny(x, KV_BAD_ARGUMENT,
                         "a budget is from 4KiB to 1EiB, not %llu bytes; next: a size such as 512MiB",
                         (unsigned long long)budget);
    return true;
}

bool settings_before_create(struct exec *x, struct kv_keyspace *k, struct kv_arena *arena)
{
    k->allows_flushall = false;
    k->former_database = 0;
    if (!entry_has(x, ENTRY_KEYSPACE_SETTINGS)) {
        k->database = 0;
        k->is_protected = false;
        kv_keyspace_set_budget(k, 0);
        k->eviction = KV_EVICTION_NONE;
        return true;
    }
    if (k->eviction > KV_EVICTION_TTL && !entry_has(x, ENTRY_VOLATILE_POLICIES))
        k->eviction = KV_EVICTION_TTL; /* as 0.4.0 decoded it */
    if (k->database == 0) k->database = kv_is_plain_database(k) ? kv_database_number(k->name) : KV_DATABASE_NONE;
    return settings_check_budget(x, k) && check_number(x, k, arena);
}

bool settings_before_drop(struct exec *x, const struct kv_keyspace *k, struct kv_arena *arena)
{
    struct directory_list all;
    if (!entry_has(x, ENTRY_KEYSPACE_SETTINGS)) return true;
    if (k->is_protected)
        return exec_deny(x, KV_CONDITION, EXEC_PROTECTED_FORMAT, (int)k->name.size, (const char *)k->name.data,
                         (int)k->name.size, (const char *)k->name.data);
    uint32_t number = kv_database_number(k->name);
    if (number == 0) return true;
    if (!directory_list_load(x, EXEC_ROW_NAMES, arena, &all)) return false;
    for (struct kv_keyspace *heir = all.list; heir < all.list + all.count; heir++) {
        if (heir->id != number || !kv_database_is_inherited(heir)) continue;
        heir->database = KV_DATABASE_NONE; /* or the number would fall back to it */
        return directory_put_keyspace(x, heir);
    }
    return true;
}

static bool parse_switch(struct exec *x, struct kv_slice word, bool *out)
{
    *out = exec_word(word, "ON");
    return *out || exec_word(word, "OFF") || exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is not ON or OFF", SHOWN(word));
}

/* Rule (4) of database.h. A keyspace may take its own former number back at once. */
static bool renumber(struct exec *x, struct kv_keyspace *k, struct kv_slice word, struct kv_arena *arena)
{
    struct directory_list all;
    if (!directory_list_load(x, EXEC_ROW_NAMES, arena, &all)) return false;
    uint32_t before = kv_database_of(k, all.list, all.count);
    if (!kv_database_parse(word, &k->database))
        return exec_deny(x, KV_BAD_ARGUMENT, "a database number is from 1 to %d, or none", KV_DATABASE_NUMBER_MAX);
    if (!check_number(x, k, arena)) return false;
    if (k->former_database == k->database) k->former_database = 0;
    if (before == k->database || before == KV_DATABASE_NONE) return true;
    if (k->former_database != 0) return refuse_unreleased(x, k->former_database);
    k->former_database = before;
    return true;
}

/* All nodes have the catalog of `version`, as keyspaces_all() counts. That says nothing of a later change. */
static bool release(struct exec *x, struct kv_keyspace *k, struct kv_slice version)
{
    struct exec_entry names;
    uint64_t known;
    if (!kv_parse_u64(version, &known)) return exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is no version", SHOWN(version));
    if (!exec_load(x, kv_str(EXEC_ROW_NAMES), &names)) return false;
    if (names.live && names.value.version_index >= known) return exec_deny(x, KV_CONDITION, "the catalog has changed");
    k->former_database = 0;
    return true;
}

static bool parse_policy(struct exec *x, struct kv_slice text, enum kv_eviction *out)
{
    bool is_known = kv_eviction_parse(text, out);
    if (entry_has(x, ENTRY_VOLATILE_POLICIES))
        return is_known || exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is not " KV_EVICTION_NAMES, SHOWN(text));
    return (is_known && *out <= KV_EVICTION_TTL && kv_slice_eq(text, kv_str(kv_eviction_text(*out)))) ||
           exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is not none, lru, lfu or ttl", SHOWN(text));
}

/* "BYTES,POLICY". An empty part stays as it is, except that the policy ends with the budget. */
static bool set_budget(struct exec *x, struct kv_keyspace *k, struct kv_slice text)
{
    const uint8_t *comma = text.size == 0 ? NULL : memchr(text.data, ',', text.size);
    if (comma == NULL) return exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is not BYTES,POLICY", SHOWN(text));
    struct kv_slice bytes = kv_slice(text.data, (size_t)(comma - text.data));
    struct kv_slice policy = kv_slice(comma + 1, text.size - bytes.size - 1);
    uint64_t budget = kv_keyspace_budget(k);
    if (bytes.size > 0 && !kv_parse_u64(bytes, &budget))
        return exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is no number of bytes", SHOWN(bytes));
    enum kv_eviction eviction = budget == 0 ? KV_EVICTION_NONE : k->eviction;
    if (policy.size > 0 && !parse_policy(x, policy, &eviction)) return false;
    kv_keyspace_set_budget(k, budget);
    k->eviction = (uint8_t)eviction;
    return settings_check_budget(x, k);
}

/* The partitions of a CP keyspace enforce their own limits, which the caller has raised before with VALUELIMIT. */
static bool raise_value_limit(struct exec *x, struct kv_keyspace *k, struct kv_slice text)
{
    uint32_t before = k->value_bytes_max != 0 ? k->value_bytes_max : x->value_bytes_max; /* `default` had none */
    uint32_t bytes_max = k->mode == KV_MODE_AP ? VALUE_WHOLE_BYTES_MAX : VALUE_STRING_BYTES_MAX;
    uint64_t bytes;
    if (!kv_parse_u64(text, &bytes) || bytes < before || bytes > bytes_max)
        return exec_deny(x, KV_BAD_ARGUMENT, "the limit of this keyspace's values can be raised from %u up to %u bytes",
                         before, bytes_max);
    k->value_bytes_max = (uint32_t)bytes;
    return true;
}

static bool change(struct exec *x, struct kv_keyspace *k, const struct kv_slice *a, struct kv_arena *arena)
{
    if (exec_word(a[1], "PROTECT")) return parse_switch(x, a[2], &k->is_protected);
    if (exec_word(a[1], "FLUSHALL") && !kv_keyspace_is_default(k))
        return exec_deny(x, KV_BAD_ARGUMENT, "the reach of FLUSHALL is a setting of keyspace 'default'");
    if (exec_word(a[1], "FLUSHALL")) return parse_switch(x, a[2], &k->allows_flushall);
    if (exec_word(a[1], "DATABASE")) return renumber(x, k, a[2], arena);
    if (exec_word(a[1], "BUDGET")) return set_budget(x, k, a[2]);
    if (exec_word(a[1], "MAXVALUE") && entry_has(x, ENTRY_LONG_STRINGS)) return raise_value_limit(x, k, a[2]);
    if (exec_word(a[1], "RELEASE")) return release(x, k, a[2]);
    return exec_deny(x, KV_BAD_ARGUMENT, "'%.*s' is no setting", SHOWN(a[1]));
}

void exec_ksset(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    (void)n;
    struct kv_arena arena = {0};
    struct kv_keyspace k = exec_keyspace_default;
    struct exec_entry e;
    if (directory_load(x, a[0], &e) && (!e.live || decode(x, e.value.payload, &arena, &k)) &&
        change(x, &k, a, &arena) && directory_put_keyspace(x, &k) && directory_touch_names(x))
        directory_reply(x, &k);
    kv_arena_free(&arena);
}
