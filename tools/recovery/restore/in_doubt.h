#ifndef TOOLS_RECOVERY_IN_DOUBT_H
#define TOOLS_RECOVERY_IN_DOUBT_H
#include "tools/recovery/archive/link.h"

/* Ends the transactions that wait for a partition that was given up (docs/design/transactions.md).
 *
 * The successor of such a partition answers no question about a vote, so the nodes' own recovery keeps these
 * transactions locked. Once a restore has opened the successor, it would deny them all. So this must succeed first. */

/* Commits each transaction of keyspace `k` whose surviving votes are all yes, and aborts those whose primary is lost
 * and that have any other lock. Either may be wrong, so the link's `guessed` hears of each beforehand. It takes some
 * seconds if there is such a transaction, and may be repeated after any failure.
 * Fails if a partition of the keyspace does not answer, since that one may hold locks too. */
enum kv_err in_doubt_resolve(struct archive_link *l, const struct kv_keyspace *k);
#endif
