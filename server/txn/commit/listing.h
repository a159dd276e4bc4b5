#ifndef SERVER_TXN_COMMIT_LISTING_H
#define SERVER_TXN_COMMIT_LISTING_H
#include "server/txn/commit/driver.h"
#include "server/txn/commit/member.h"

/* Fetches the listings of keys that a transaction needs (commands/txn/txn_listing.h), for one attempt, and makes them
 * serializable with partition locks (locks/partition_lock.h):
 *
 *   reach all partitions -> lock them in key order -> list     listing_begin()
 *   the coordinator locks or reads its keys, and executes
 *   check all partitions                                       listing_check()
 *   unlock them, while the coordinator commits                 listing_end()
 *
 * If the check passes, no key has changed from before the listing until the check began. At that moment the transaction
 * also held all its key locks, so that is where it stands in the serial order.
 *
 * Two kinds of commands take the same steps (txn_plan_make_whole()). A divided read locks only the partitions of its
 * keys, and its listing is the read itself. A flush lists nothing. It locks the first key of each partition with
 * TXN_STEP_FLUSHES, which keeps the whole partition locked until the commit is resolved, whichever nodes fail.
 *
 * It locks nothing before all partitions have answered, so that one which is down holds up no write to the others. */
struct txn_listing_attempt;

/* `m` and `owner` must last until listing_end(). The owner is woken when a result is there. NULL: out of memory. */
struct txn_listing_attempt *listing_begin(struct txn_member *m, struct txn_driver *owner);
void listing_check(struct txn_listing_attempt *a);
void listing_end(struct txn_listing_attempt *a); /* At any time; takes NULL. It frees itself later. */

bool listing_is_pending(const struct txn_listing_attempt *a);
/* The result of the beginning or the check, with its detail. KV_CONFLICT: the transaction should try again.
 * KV_TOO_BIG: it breaks the limit that the detail names. */
struct kv_reply listing_result(const struct txn_listing_attempt *a);
/* Returns txn_items with the first key of each partition, as far as this node's map had them. They may be more than
 * there are partitions, but no partition begins between two of them. */
struct kv_slice listing_partitions(const struct txn_listing_attempt *a);
/* Its partition locks let the key locks with this id pass. NULL: there is no attempt. */
const struct txn_id *listing_lock_id(const struct txn_listing_attempt *a);
#endif
