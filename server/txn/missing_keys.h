#ifndef SERVER_TXN_MISSING_KEYS_H
#define SERVER_TXN_MISSING_KEYS_H
#include "server/replica/group/apply.h"

/* A missing key has no version, so WATCH could not tell that it was created and deleted again. Its leader therefore
 * gives it a random token, in memory, and forgets the token when an entry writes the key. The transaction locks the key
 * before it executes. The answer to that step has the current token, which the condition compares with its own.
 *
 * (1) No row and no log entry depends on a token. Only replies carry them.
 * (2) A token that is lost aborts the transaction, which is safe. That happens when the partition gets another leader
 *     or range, after an hour, and after server_limits.watched_keys further keys have been watched on this node. */
struct missing_keys;

struct missing_keys *missing_keys_create(); /* Returns nullptr if memory is short. */
void missing_keys_destroy(struct missing_keys *m);
void missing_keys_tick(struct missing_keys *m, uint64_t now_ns);

/* Executes TXPEEK. The version of a missing key is then its token, under TXN_WATCH_TOKEN_EPOCH. */
enum kv_err missing_keys_execute_peek(struct group *g, const struct command *c, struct exec *x);
void missing_keys_add_tokens(struct group *g, const struct command *c, struct exec *x); /* The command is a TXLOCK. */
void missing_keys_observe(const struct applying *a);
#endif
