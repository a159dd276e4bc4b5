#ifndef SERVER_ARCHIVE_CLIENT_REWIND_H
#define SERVER_ARCHIVE_CLIENT_REWIND_H
#include "tools/recovery/standby/promotion.h"

/* A primary that is lost in the middle of a swap leaves the standby with parts of the keyspaces that were being
 * restored. The swap was not decided, and those keyspaces took no write during it. So a promotion loads them again from
 * the archive, as they were at the last moment before the swap.
 *
 * It runs in ROLE_RELEASING, after the other keyspaces were released, and takes the pairs that are hidden and not
 * staged. A pair that is loaded is no longer hidden, and waits for its release. Any other is removed from the role, and
 * its keyspace stays as it is. The role is then written, and the replay must begin again. A failure to read or load
 * the archive's keys is only told, and is no error. */
enum kv_err rewind_run(struct standby *s, const struct promotion *p);
bool rewind_is_due(const struct role_pair *pair);
#endif
