#include "server/core/members.h"

#include "client/base/host.h"

const struct nodes_entry *nodes_at(const struct worker *w, uint32_t index)
{
    return index < w->members->count ? &w->members->list[index] : NULL;
}

const struct nodes_entry *nodes_find(const struct worker *w, uint32_t id)
{
    const struct nodes_entry *n;
    for (uint32_t i = 0; (n = nodes_at(w, i)) != NULL; i++)
        if (n->id == id) return n;
    return NULL;
}

uint64_t nodes_serial(const struct worker *w)
{
    return w->members_serial;
}

uint64_t nodes_version(const struct worker *w)
{
    return w->members->version;
}

struct kv_node_info nodes_info(const struct nodes_entry *n)
{
    return (struct kv_node_info){.id = n->id,
                                 .host = kv_str(kv_host_name(n->host)),
                                 .port = n->native,
                                 .resp = n->resp,
                                 .resp_cluster = n->resp_cluster,
                                 .key = kv_slice(n->key, sizeof n->key),
                                 .zone = kv_str(n->zone),
                                 .machine = kv_str(n->machine),
                                 .roles = n->roles,
                                 .capacity = n->capacity,
                                 .state = n->state};
}

void membership_encode(const struct membership *m, struct kv_buf *out)
{
    struct kv_node_info nodes[KV_NODES_MAX];
    for (uint32_t i = 0; i < m->count; i++) nodes[i] = nodes_info(&m->list[i]);
    kv_map_encode(&(struct kv_map_info){.nodes = nodes, .node_count = m->count, .nodes_version = m->version}, out);
}

void nodes_put(const struct worker *w, struct kv_buf *out)
{
    membership_encode(w->members, out);
}
