#ifndef KVCTL_LEFT_OUT_H
#define KVCTL_LEFT_OUT_H
#include "tools/kvctl/nodes.h"

/* The nodes that --without names. */
struct left_out {
    uint32_t count, ids[KV_NODES_MAX];
    char digits[KV_NODES_MAX][16];
    struct kv_slice args[KV_NODES_MAX];
};
/* Fills a zeroed `out` from the option's value, which may be NULL. Returns false after explaining a bad list. */
bool left_out_parse(struct kvctl *k, const char *list, struct left_out *out);
bool left_out_has(const struct left_out *left_out, uint32_t node); /* NULL stands for an empty list. */
#endif
