#ifndef KVCTL_TXN_SYNTAX_H
#define KVCTL_TXN_SYNTAX_H
#include "client/wire/txn.h"

/* The node's own checks of a command, so that a file's error can name its line. */
bool txn_syntax_allows(enum kv_op op);
bool txn_syntax_check(const struct kv_txn_command *c, char *why, size_t why_size);
#endif
