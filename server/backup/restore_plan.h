#ifndef SERVER_BACKUP_RESTORE_PLAN_H
#define SERVER_BACKUP_RESTORE_PLAN_H
#include "client/wire/message.h"

/* The decisions of a backup and a restore, as pure functions. kvctl and the simulator carry them out. */

/* The request that creates a keyspace like `saved` on so many storage nodes, with what it lacks as its target. Its
 * feed is off, to begin after the load. The result borrows from `saved`. */
struct kv_keyspace restore_definition(const struct kv_keyspace *saved, uint32_t nodes);

/* The alteration that gives an unaltered `default`, which has so many replicas, the settings of `fitted`, a result of
 * restore_definition(). If it keeps its replicas, those of the result are 0. */
struct kv_keyspace restore_default_alteration(const struct kv_keyspace *present, uint32_t replicas,
                                              const struct kv_keyspace *fitted);
static inline uint32_t restore_saved_replicas(const struct kv_keyspace *fitted)
{
    return fitted->target.replicas != 0 ? fitted->target.replicas : fitted->replicas;
}

/* The fewest of these ranges of encoded keys, which may overlap and come in any order, that hold any one key of the
 * keyspace. Such a key is in *where. */
uint32_t backup_copies_min(const struct kv_keyspace *k, const struct kv_range *ranges, uint32_t count,
                           struct kv_key *where);
#endif
