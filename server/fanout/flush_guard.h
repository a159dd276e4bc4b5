#ifndef SERVER_FANOUT_FLUSH_GUARD_H
#define SERVER_FANOUT_FLUSH_GUARD_H
#include "server/request/handler.h"

/* What a flush may delete. op_handler.refuse of every operation with KV_CMD_FLUSH.
 *
 * (1) No flush of a protected keyspace starts. The node that takes it may have missed the protection, so it first
 *     compares its list with partition 0.
 * (2) FLUSHALL in `default` or dbN succeeds only if it leaves all of these empty. Those that it may not flush are
 *     counted first, and if one has keys it is refused with nothing deleted. It never touches another named keyspace.
 *
 * A transaction deletes the keys itself, in its own keyspace. It asks first with a request that has `is_trial` set,
 * which flushes nothing and replies 0. */
bool flush_guard(struct request *r);
bool flush_guard_all(struct request *r); /* of FLUSHALL */
#endif
