#ifndef KVCTL_MIGRATE_EVICTION_H
#define KVCTL_MIGRATE_EVICTION_H
#include "tools/kvctl/kvctl.h"

/* A keyspace must not evict during a migration. The source goes on changing a key that kvd has evicted, so kvd would
 * hold only a part of that key. Both functions return an exit code, and have explained a failure. */
struct migration;

/* Refuses a migration into a keyspace that evicts. If the copy is complete, the next run must repeat it. */
int eviction_check_migration(struct migration *m);
/* Refuses to turn eviction on in a keyspace that has an unfinished migration. If the checkpoint cannot be read, the
 * change is allowed, and eviction_check_migration() finds it. */
int eviction_check_alteration(struct kvctl *k, const char *keyspace);
#endif
