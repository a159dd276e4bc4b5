#include "tools/kvctl/keyspace/zones.h"

int keyspaces_read(struct kvctl *k, struct kv_arena *arena, struct kv_keyspace **list, uint32_t *count)
{
    struct kv_result r;
    *count = 0;
    if (kv_command(k->kv, KV_OP_KSLIST, NULL, 0, &r) != KV_OK) return kvctl_fail(k, &r);
    if (kv_keyspace_list_decode(r.value, arena, list, count) == KV_OK) return EXIT_OK;
    kvctl_say(k, "the node's answer does not parse");
    return EXIT_INTERNAL;
}

int keyspace_missing(struct kvctl *k, const char *name)
{
    struct kv_arena arena = {0};
    struct kv_keyspace *list;
    uint32_t count;
    bool exists = false;
    int code = keyspaces_read(k, &arena, &list, &count);
    for (uint32_t i = 0; code == EXIT_OK && i < count; i++) exists = exists || kv_slice_eq(list[i].name, kv_str(name));
    kv_arena_free(&arena);
    if (code != EXIT_OK) return code;
    if (exists) kvctl_say(k, "the node has not heard of keyspace %s yet; next: again, or --addr of another node", name);
    else kvctl_say(k, "no such keyspace: %s; next: kvctl keyspace list", name);
    return exists ? EXIT_NO_QUORUM : EXIT_NOT_FOUND;
}

bool zones_parse(struct kvctl *k, const char *word, struct kv_keyspace *s)
{
    if (word == NULL) return true;
    s->zone_count = 0;
    if (strcmp(word, "any") == 0) return true;
    for (const char *at = word;; at++) {
        size_t size = strcspn(at, ",");
        struct kv_slice zone = kv_slice(at, size);
        if (!kv_name_is_valid(zone) || s->zone_count == KV_ZONES_MAX) {
            kvctl_say(k, "--zones %s: not names of zones with commas between, at most %d; or any", word, KV_ZONES_MAX);
            return false;
        }
        s->zones[s->zone_count++] = zone;
        at += size;
        if (*at == '\0') return true;
    }
}

static bool is_among(const struct kv_slice *zones, uint32_t count, const char *zone)
{
    for (uint32_t i = 0; i < count; i++)
        if (kv_slice_eq(zones[i], kv_str(zone))) return true;
    return count == 0;
}

bool zones_allow(const struct kv_keyspace *list, uint32_t count, uint32_t keyspace, const char *zone)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].id == keyspace) return is_among(list[i].zones, list[i].zone_count, zone);
    return true;
}

enum kv_node_role zones_role_for(const struct kv_partition_info *p)
{
    return p->keyspace == KV_KEYSPACE_SYSTEM ? KV_NODE_COORDINATOR : KV_NODE_STORAGE;
}

bool zones_is_on(const struct kv_partition_info *p, uint32_t node)
{
    for (uint32_t i = 0; i < p->node_count; i++)
        if (p->nodes[i] == node) return true;
    return false;
}

static bool keeps(const struct kv_partition_info *p, uint32_t node)
{
    return zones_is_on(p, node) && p->leaving != node;
}

uint32_t zones_places(const struct node *nodes, uint32_t count, const struct kv_partition_info *p, uint32_t id, const struct kv_keyspace *list, uint32_t list_count)
{
    if (!keeps(p, id)) return 1; /* it has its place already */
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++)
        found += nodes[i].state == KV_NODE_UP && kv_node_has(nodes[i].roles, zones_role_for(p)) && !keeps(p, nodes[i].id) &&
                 zones_allow(list, list_count, p->keyspace, nodes[i].zone);
    return found;
}

static uint32_t places(const struct node *nodes, uint32_t count, const struct kv_slice *zones, uint32_t zone_count)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < count; i++)
        found += nodes[i].json != NULL && nodes[i].state == KV_NODE_UP && kv_node_has(nodes[i].roles, KV_NODE_STORAGE) && is_among(zones, zone_count, nodes[i].zone);
    return found;
}

void zones_blocker(const struct kv_keyspace *s, const struct node *nodes, uint32_t count, struct kv_buf *out)
{
    uint32_t found = places(nodes, count, s->zones, s->zone_count);
    if (found >= s->replicas) return;
    kv_buf_printf(out, "%u replicas need as many nodes with the role storage that are up;", s->replicas);
    if (s->zone_count == 0) kv_buf_printf(out, " there are %u", found);
    for (uint32_t i = 0; i < s->zone_count; i++)
        kv_buf_printf(out, "%s %.*s has %u", i == 0 ? " zone" : ",", (int)s->zones[i].size, (const char *)s->zones[i].data, places(nodes, count, &s->zones[i], 1));
    kv_buf_append_text(out, "; next: add nodes there, or kvctl keyspace alter");
}
