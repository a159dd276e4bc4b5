#ifndef SERVER_GROUP_WITNESSES_H
#define SERVER_GROUP_WITNESSES_H
#include "server/replica/group/group.h"

/* The nodes that the receipt of a CP request names. `out` must be zeroed, and stays so where they are not known. */

/* The voters that have synced entry `index`, by their match indexes. A leader that has stepped down does not know. */
void witnesses_of_write(const struct group *g, uint64_t index, struct kv_quorum_receipt *out);
/* This replica alone. `g` is NULL if it was removed during a scan. */
void witnesses_of_read(const struct group *g, struct kv_quorum_receipt *out);
#endif
