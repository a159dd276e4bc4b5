#ifndef SERVER_REQUEST_COPY_DB_H
#define SERVER_REQUEST_COPY_DB_H
#include "client/base/slice.h"

/* To a client, the DB option of COPY names a keyspace as SELECT does. In the log, "DB 0" means the entry's own
 * keyspace. This rewrites the arguments (without the command's name) from the first form into the second, and must run
 * exactly once per command. Returns NULL, or the text of a Redis error if they name another keyspace. */
const char *copy_db_resolve(uint32_t database, struct kv_slice *args, uint32_t count);
#endif
