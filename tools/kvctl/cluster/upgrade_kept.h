#ifndef KVCTL_UPGRADE_KEPT_H
#define KVCTL_UPGRADE_KEPT_H
#include "client/base/json.h"
#include "tools/kvctl/kvctl.h"

/* The settings that a cluster has kept from an earlier release, where a new cluster has other defaults. */
struct kept_list {
    struct kv_buf texts; /* for each setting what it does, and the command that changes it; each ends with a NUL */
    bool is_whole;       /* false: something could not be read, which has been said */
};

void kept_read(struct kvctl *k, struct kept_list *out);
void kept_text(const struct kept_list *list, struct kv_buf *out);
void kept_json(const struct kept_list *list, struct kv_json *json); /* the member "kept"; null unless it is whole */
void kept_free(struct kept_list *list);
#endif
