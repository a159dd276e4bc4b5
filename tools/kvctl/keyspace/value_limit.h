#ifndef KVCTL_VALUE_LIMIT_H
#define KVCTL_VALUE_LIMIT_H
#include "tools/kvctl/kvctl.h"

/* Reads the value of --max-value, which may be NULL. False: it is wrong, as has been explained. */
bool value_limit_parse(struct kvctl *k, const char *size, uint32_t *bytes);
/* kvctl keyspace alter NAME --max-value SIZE. Returns an exit code, and has explained it. */
int value_limit_raise(struct kvctl *k, const char *name, const char *size);
/* Raises a limit that is below `bytes`, unless the cluster's feature level cannot. Returns an exit code likewise. */
int value_limit_ensure(struct kvctl *k, struct kv_slice name, uint32_t bytes);
#endif
