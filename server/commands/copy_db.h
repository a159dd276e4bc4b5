#ifndef SERVER_COMMANDS_COPY_DB_H
#define SERVER_COMMANDS_COPY_DB_H
#include "client/wire/txn.h"

/* To a client, the DB option of COPY names a keyspace as SELECT does. To the command, which knows no numbers, "DB 0"
 * means its own keyspace. So the node that takes a COPY from a client or a script checks the option and removes it.
 * Doing so twice is harmless. `args` are without the command's name. `database` is the number of the command's
 * keyspace, or KV_DATABASE_NONE. */
#define COPY_DB_REFUSAL "COPY to another keyspace is not supported"

bool copy_db_names_other(uint32_t database, const struct kv_slice *args, uint32_t count); /* only checks */
/* False: it names another keyspace. */
bool copy_db_resolve(uint32_t database, struct kv_slice *args, uint32_t *count);
/* The same for each COPY of a transaction. If any has changed, it encodes the transaction into `out`. */
bool copy_db_resolve_all(uint32_t database, const struct kv_txn_body *body, struct kv_buf *out);
#endif
