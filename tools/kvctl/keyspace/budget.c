#include "tools/kvctl/keyspace/budget.h"

#include <inttypes.h>

#include "client/base/text.h"
#include "client/wire/eviction.h"
#include "tools/kvctl/keyspace/settings.h"
#include "tools/kvctl/keyspace/zones.h"
#include "tools/kvctl/migrate/eviction.h"
#include "tools/kvctl/output.h"

bool budget_is_given(const struct args *a)
{
    return args_get(a, "max-bytes") != NULL || args_get(a, "eviction") != NULL;
}

bool budget_parse(struct kvctl *k, const struct args *a, struct kv_keyspace *wanted)
{
    const char *size = args_get(a, "max-bytes"), *policy = args_get(a, "eviction");
    uint64_t max_bytes = 0;
    enum kv_eviction eviction = KV_EVICTION_NONE;
    if (size != NULL && strcmp(size, "none") != 0 && !kv_parse_size(size, &max_bytes)) {
        kvctl_say(k, "--max-bytes %s: not a size such as 512MiB, or none", size);
        return false;
    }
    if (policy != NULL && !kv_eviction_parse(kv_str(policy), &eviction)) {
        kvctl_say(k, "--eviction %s: not " KV_EVICTION_NAMES, policy);
        return false;
    }
    kv_keyspace_set_budget(wanted, max_bytes);
    wanted->eviction = (uint8_t)eviction;
    return true;
}

int budget_set(struct kvctl *k, struct kv_slice name, uint64_t max_bytes, enum kv_eviction policy)
{
    char value[48];
    (void)snprintf(value, sizeof value, "%" PRIu64 ",%s", max_bytes, kv_eviction_text(policy));
    return settings_set(k, name, "BUDGET", value);
}

int budget_refuse_load(struct kvctl *k, const char *name)
{
    kvctl_say(k,
              "keyspace %s evicts, which could leave keys incomplete; next: kvctl keyspace alter %s --max-bytes none, "
              "and set its budget again afterwards",
              name, name);
    return EXIT_CONDITION;
}

void budget_json(struct kv_json *json, const struct kv_keyspace *s)
{
    output_json_nonzero(json, "max_bytes", kv_keyspace_budget(s));
    kv_json_str(json, "eviction", kv_eviction_text(s->eviction));
}

static void budget_line(struct kv_buf *out, const struct kv_keyspace *s)
{
    char size[24] = "none";
    if (kv_keyspace_budget(s) != 0) nodes_size_text(kv_keyspace_budget(s), size);
    kv_buf_printf(out, "budget: %s, eviction: %s\n", size, kv_eviction_text(s->eviction));
}

static int budget_print(struct kvctl *k, const struct kv_keyspace *s)
{
    struct kv_buf out = {0};
    if (k->format != FORMAT_JSON) {
        budget_line(&out, s);
        return nodes_buf_print(k, &out);
    }
    struct kv_json json = output_record(&out);
    kv_json_bytes(&json, "name", s->name);
    budget_json(&json, s);
    return nodes_record_print(k, &json);
}

int budget_alter(struct kvctl *k, const struct args *a, const char *name)
{
    struct kv_keyspace wanted = {0}, *list = NULL;
    const char *policy = args_get(a, "eviction");
    char bytes[24] = "", value[48];
    if (!budget_parse(k, a, &wanted)) return EXIT_USAGE;
    if (args_get(a, "max-bytes") != NULL) (void)snprintf(bytes, sizeof bytes, "%" PRIu64, kv_keyspace_budget(&wanted));
    (void)snprintf(value, sizeof value, "%s,%s", bytes, policy != NULL ? kv_eviction_text(wanted.eviction) : "");
    struct kv_arena arena = {0};
    uint32_t count = 0;
    int code = kvctl_open(k);
    if (code == EXIT_OK && wanted.eviction != KV_EVICTION_NONE) code = eviction_check_alteration(k, name);
    if (code == EXIT_OK) code = settings_set(k, kv_str(name), "BUDGET", value);
    if (code == EXIT_OK) code = keyspaces_read(k, &arena, &list, &count);
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++)
        if (kv_slice_eq(list[i].name, kv_str(name))) code = budget_print(k, &list[i]);
    kv_arena_free(&arena);
    return code;
}

struct use {
    uint64_t bytes, hits, misses, evicted_keys;
};

/* Each node knows the whole size, but counts only its own clients and evictions. */
static struct use use_of(const struct kv_keyspace *s, const struct node *nodes, uint32_t count)
{
    struct use use = {0};
    size_t at;
    json_t *budget;
    for (uint32_t i = 0; i < count; i++) json_array_foreach(json_object_get(nodes[i].json, "budgets"), at, budget)
        {
            if (nodes_number(budget, "keyspace") != s->id) continue;
            if (nodes_number(budget, "used_bytes") > use.bytes) use.bytes = nodes_number(budget, "used_bytes");
            use.hits += nodes_number(budget, "hits");
            use.misses += nodes_number(budget, "misses");
            use.evicted_keys += nodes_number(budget, "evicted_keys");
        }
    return use;
}

void budget_use_json(struct kv_json *json, const struct kv_keyspace *s, const struct node *nodes, uint32_t count)
{
    if (kv_keyspace_budget(s) == 0) return;
    struct use use = use_of(s, nodes, count);
    kv_json_u64(json, "used_bytes", use.bytes);
    kv_json_u64(json, "hits", use.hits);
    kv_json_u64(json, "misses", use.misses);
    kv_json_u64(json, "evicted_keys", use.evicted_keys);
}

void budget_describe(struct kv_buf *out, const struct kv_keyspace *s, const struct node *nodes, uint32_t count)
{
    if (kv_keyspace_budget(s) == 0) return;
    struct use use = use_of(s, nodes, count);
    char size[24];
    nodes_size_text(use.bytes, size);
    budget_line(out, s);
    kv_buf_printf(out, "used: %s (%.0f%%), hits: %" PRIu64 ", misses: %" PRIu64 ", evicted keys: %" PRIu64 "\n", size,
                  100 * (double)use.bytes / (double)kv_keyspace_budget(s), use.hits, use.misses, use.evicted_keys);
}
