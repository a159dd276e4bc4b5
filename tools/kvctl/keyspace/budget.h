#ifndef KVCTL_BUDGET_H
#define KVCTL_BUDGET_H
#include "client/base/json.h"
#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/nodes.h"

/* --max-bytes and --eviction. What returns an int returns an exit code, and has explained it. */
bool budget_is_given(const struct args *a);
bool budget_parse(struct kvctl *k, const struct args *a, struct kv_keyspace *wanted); /* false: it has said why */
int budget_alter(struct kvctl *k, const struct args *a, const char *name);
int budget_set(struct kvctl *k, struct kv_slice name, uint64_t max_bytes, enum kv_eviction policy);
/* For a load that builds a key with several writes: an eviction between them would leave a part as the whole. */
int budget_refuse_load(struct kvctl *k, const char *name);

void budget_json(struct kv_json *json, const struct kv_keyspace *s);
/* The use of the budget, from the KVSTATUS of `nodes`. Nothing for a keyspace without one. */
void budget_use_json(struct kv_json *json, const struct kv_keyspace *s, const struct node *nodes, uint32_t count);
void budget_describe(struct kv_buf *out, const struct kv_keyspace *s, const struct node *nodes, uint32_t count);
#endif
