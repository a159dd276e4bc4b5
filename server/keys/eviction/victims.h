#ifndef SERVER_EVICTION_VICTIMS_H
#define SERVER_EVICTION_VICTIMS_H
#include "server/keys/eviction/recency.h"
#include "server/replica/group/group.h"

/* How a leader chooses what to evict. It sweeps over its partition's keys, a page at a time and off the loop, and keeps
 * a sample of their worths that spans one sweep. The keys in the lowest sixth of that sample become candidates. So
 * neighbours that are all in use, as in a range keyspace, are passed over. If the policy spares keys without a
 * deadline, and those are the most, it sweeps over the store's index of deadlines instead.
 *
 * An eviction is a KVEVICT entry that names keys with their versions. Apply skips a key that has changed since. */
struct victims;

/* For one policy and one range of the group. `recency` outlives it. NULL: out of memory. */
struct victims *victims_create(struct group *g, const struct recency *recency, enum kv_eviction policy);
void victims_destroy(struct victims *v);                             /* takes NULL */
bool victims_are_of(const struct victims *v, const struct group *g); /* it has that life and range */

/* Reads another page if candidates are short or old. `keys` is about how many the partition has. */
void victims_look(struct victims *v, struct group *g, uint64_t keys);
/* The worth up to which it would evict now; 0: it has not looked lately, or has found nothing. */
double victims_worth(const struct victims *v);
bool victims_are_ready(const struct victims *v);    /* it has candidates */
bool victims_are_looking(const struct victims *v);  /* a page is being read; a turn follows its arrival */
bool victims_are_evicting(const struct victims *v); /* its last entry is not applied yet */
/* Proposes to evict `bytes` on average: a larger key goes with the matching probability. It does nothing until its last
 * entry is applied. */
void victims_evict(struct victims *v, struct group *g, double bytes);
#endif
