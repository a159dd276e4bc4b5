#ifndef KVCTL_MIGRATE_EVICTION_H
#define KVCTL_MIGRATE_EVICTION_H
#include "tools/kvctl/kvctl.h"

/* A keyspace must not evict during a migration. The source goes on changing a key that kvd has evicted, so kvd would
 * hold only a part of that key. Functions that return an exit code have explained a failure. */
struct migration;

/* Removes the budgets that the checkpoint lists as lifted, or sets them again. */
int eviction_switch(struct migration *m, bool is_on);
/* Refuses to go on in a keyspace that evicts. If the copy is complete, the next run must repeat it. */
int eviction_check_migration(struct migration *m);
/* Refuses to turn eviction on in a keyspace that has an unfinished migration. If the checkpoint cannot be read, the
 * change is allowed, and eviction_check_migration() finds it. */
int eviction_check_alteration(struct kvctl *k, const char *keyspace);
bool eviction_must_wait(struct kvctl *k, const char *keyspace); /* Returns whether a migration writes to it. */
#endif
