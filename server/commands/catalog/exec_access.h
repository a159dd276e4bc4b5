#ifndef SERVER_COMMANDS_EXEC_ACCESS_H
#define SERVER_COMMANDS_EXEC_ACCESS_H
#include "client/base/slice.h"

/* The access table (core/access_table.h) as a row of partition 0. Each command is one atomic change, and replies with
 * the table's version afterwards. KEYSPACE may be "*", and so may the USER of a limit.
 *
 *   ACCESSEDIT add USER PASSWORD [KEY RIGHT KEYSPACE]...   "-" for a PASSWORD, KEY or RIGHT that is not given
 *                                                          the RIGHT "start" names the keyspace that it starts in
 *   ACCESSEDIT password USER PASSWORD                      the only one from now on
 *   ACCESSEDIT add-password USER PASSWORD                  the present one stays valid, as the old one
 *   ACCESSEDIT remove-old-password USER
 *   ACCESSEDIT start USER KEYSPACE
 *   ACCESSEDIT add-key | remove-key USER KEY
 *   ACCESSEDIT grant | revoke USER RIGHT KEYSPACE          revoking a right leaves those below it
 *   ACCESSEDIT remove USER                                 with its keys, grants and limits
 *   ACCESSEDIT limit USER KEYSPACE REQUESTS PERIOD_MS BURST
 *   ACCESSEDIT unlimit USER KEYSPACE
 *   ACCESSEDIT forget NODE                                 what that node has published
 *   ACCESSEDIT replace-users USER.. PATCH                  core/acl/patch.h; it replies 0 if a user has changed since
 *   ACCESSEDIT add-events LETTERS                          adds them to notify-keyspace-events
 *   ACCESSFILES NODE TABLE                                 replaces what that node has published; nodes only
 *   ACCESSLIST                                             replies with the table */
#define EXEC_ROW_ACCESS "a/access"

/* Removes all grants on a keyspace that is being dropped, and leaves the reply alone. False: the command has failed. */
struct exec;
bool exec_access_end_grants(struct exec *x, struct kv_slice keyspace);
/* Removes the keys and users that a node has published, because it is being removed or replaced. Those without which no
 * administrator would be left stay, as *keeps_keys tells. It leaves the reply alone. False: the command has failed. */
bool exec_access_end_files(struct exec *x, uint32_t node, bool *keeps_keys);
#endif
