#ifndef SERVER_COMMANDS_COMPARISON_H
#define SERVER_COMMANDS_COMPARISON_H
#include "server/commands/exec_command.h"

/* The conditions of SET, DELEX and DELIFEQ on the value of a string. `e` is a string or not live. */

/* Compares the string with a value or a digest. A missing key differs from everything. False also if the command has
 * ended. */
bool comparison_holds(struct exec *x, struct exec_entry *e, enum args_comparison comparison, struct kv_slice operand);

/* Writes the digest of a live string as Redis does: XXH3 in hexadecimal. False: the command has ended. */
enum { COMPARISON_DIGEST_BYTES = 16 };
bool comparison_digest(struct exec *x, const struct exec_entry *e, char out[COMPARISON_DIGEST_BYTES + 1]);
#endif
