#ifndef KVCTL_ACCESS_H
#define KVCTL_ACCESS_H
#include "server/core/access_table.h"
#include "server/core/passwd.h"
#include "tools/kvctl/kvctl.h"

/* What the commands about users and rate limits share. All return an exit code, and have explained a failure. */

int access_read(struct kvctl *k, struct access_table *out);
/* Sends ACCESSEDIT with these words, then waits until the nodes that answer enforce the change. */
int access_edit(struct kvctl *k, const char *const *words, uint32_t count);
/* The same for a change that ends rights. It returns EXIT_NO_QUORUM unless every node has confirmed the change. */
int access_revoke(struct kvctl *k, const char *const *words, uint32_t count);
/* For a command that makes several changes. If `is_unconfirmed` is given, the change ends rights, and a node that has
 * not confirmed it sets that flag instead of failing the call. The command then ends with the report, an exit code. */
int access_change(struct kvctl *k, const char *const *words, uint32_t count, bool *is_unconfirmed);
int access_unconfirmed_report(struct kvctl *k);
/* Whether the cluster admits a key or a user that is in the files of that node alone. False also if it cannot tell. */
bool access_has_files_of(struct kvctl *k, uint32_t node);
/* Asks for a new password, or reads one line of stdin, and hashes it. */
int passwd_ask(const struct kvctl *k, char line[PASSWD_LINE_BYTES]);
#endif
