#ifndef KVCTL_ZONES_H
#define KVCTL_ZONES_H
#include "client/wire/message.h"
#include "tools/kvctl/nodes.h"

/* Keyspaces, and the zones in which their replicas have to be. */

/* All of them; an exit code, the reason is on stderr. The arena holds them. */
int keyspaces_read(struct kvctl *k, struct kv_arena *arena, struct kv_keyspace **list, uint32_t *count);
/* Reports a keyspace that the map lacks. The map may be stale, so partition 0 is asked. An exit code. */
int keyspace_missing(struct kvctl *k, const char *name);
/* Takes the value of --zones, which `s` then borrows; NULL changes nothing. False: the reason is on stderr. */
bool zones_parse(struct kvctl *k, const char *word, struct kv_keyspace *s);
/* May replicas of the keyspace be in that zone? Also of one that is not in the list. */
bool zones_allow(const struct kv_keyspace *list, uint32_t count, uint32_t keyspace, const char *zone);
enum kv_node_role zones_role_for(const struct kv_partition_info *p); /* which a node needs to hold it */
bool zones_is_on(const struct kv_partition_info *p, uint32_t node);  /* whether it has a replica there */
/* How many nodes could take the partition's replica from node `id`. A move in joint consensus counts as done: there is no way back. */
uint32_t zones_places(const struct node *nodes, uint32_t count, const struct kv_partition_info *p, uint32_t id, const struct kv_keyspace *list, uint32_t list_count);
/* Appends why not all replicas of the keyspace have a node, by what nodes say that answered KVSTATUS; nothing if they have. */
void zones_blocker(const struct kv_keyspace *s, const struct node *nodes, uint32_t count, struct kv_buf *out);
#endif
