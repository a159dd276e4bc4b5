#ifndef SERVER_CORE_MEMBERS_H
#define SERVER_CORE_MEMBERS_H
#include "server/core/node.h"

/* The list of the cluster's nodes, read-only. cluster/nodes.h keeps it current. */
struct nodes_entry {
    uint32_t id;
    char host[64];
    uint16_t native, resp, resp_cluster;
    uint8_t key[32];
    char zone[KV_NAME_BYTES_MAX + 1];
    char machine[KV_NAME_BYTES_MAX + 1]; /* See machine.h. */
    uint32_t roles;    /* bits of enum kv_node_role; 0: all */
    uint32_t capacity; /* 0: KV_NODE_CAPACITY_DEFAULT */
    enum kv_node_state state;
};

struct membership {
    uint32_t node;
    uint8_t cluster[16];
    char name[65];
    uint64_t version;
    uint32_t count;
    struct nodes_entry list[KV_NODES_MAX];
};

/* In ascending order, removed ones too; NULL at the end. Valid until the next turn. */
const struct nodes_entry *nodes_at(const struct worker *w, uint32_t index);
const struct nodes_entry *nodes_find(const struct worker *w, uint32_t id); /* NULL: never heard of */
uint64_t nodes_serial(const struct worker *w);              /* another whenever the list is */
void nodes_put(const struct worker *w, struct kv_buf *out); /* an encoded Map, for other nodes */
uint64_t nodes_version(const struct worker *w);
struct kv_node_info nodes_info(const struct nodes_entry *n); /* borrows from `n` */
void membership_encode(const struct membership *m, struct kv_buf *out);
#endif
