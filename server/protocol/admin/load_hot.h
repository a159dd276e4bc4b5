#ifndef SERVER_ADMIN_LOAD_HOT_H
#define SERVER_ADMIN_LOAD_HOT_H
#include "server/core/node.h"

/* The hottest keys that a node serves. */
struct hot_query {
    uint32_t limit;    /* 1 to REQUEST_HOT_MAX */
    uint32_t keyspace; /* UINT32_MAX: all */
};

void load_hot_json(const struct worker *w, struct hot_query q, struct kv_buf *out);
#endif
