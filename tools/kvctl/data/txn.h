#ifndef KVCTL_TXN_H
#define KVCTL_TXN_H
#include "client/wire/txn.h"
#include "tools/kvctl/kvctl.h"

/* Idempotency keys, for the commands that take them. What fails has been explained on stderr. */

/* Gives the next write on the open handle its --idempotency-key, or none. Returns an exit code. */
int txn_key_apply(struct kvctl *k, const struct args *a);
bool txn_key_parse(struct kvctl *k, const struct args *a, struct kv_slice *out); /* empty if not given */
/* `del` of several keys under one idempotency key, which takes a transaction. */
int txn_del_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
/* Takes --idempotency-retention, if given. */
bool txn_retention_parse(struct kvctl *k, const struct args *a, struct kv_keyspace *keyspace);
#endif
