#ifndef SERVER_ARCHIVE_CLIENT_STAGE_H
#define SERVER_ARCHIVE_CLIENT_STAGE_H
#include "tools/recovery/standby/standby.h"

/* A standby's redo log. The changes from one moment to the next are stored as *pieces*, which are rows of partition 0.
 *
 * (1) The entry that stores a moment's last piece also gives the role that moment. Pieces of a moment that never got
 *     its last one are ignored, and no keyspace has seen them.
 * (2) A partition hides its rows from its first change of a moment until all partitions have all of theirs.
 * (3) A keyspace that does not answer is left behind, and the pieces stay until it has them.
 * (4) The pieces also change a copy of the source's catalog, so that a promotion needs no archive. */
enum { STAGE_PIECE_BYTES = 256 << 10, STAGE_PIECES_MAX = 4096 /* may wait for a keyspace that is behind */ };

enum kv_err stage_open(struct standby *s); /* reads the copy */
void stage_close(struct standby *s);
/* Writes the role without any staged moment. `is_new`: the cluster has not been a standby just before. */
enum kv_err stage_reset(struct standby *s, bool is_new);

/* Between these two, what the loader is given goes into pieces. The role then gets the replay's moment and position. */
void stage_begin(struct standby *s);
enum kv_err stage_commit(struct standby *s);
/* Applies the committed pieces that the keyspaces and the copy lack, except for keyspaces that are behind. */
enum kv_err stage_apply(struct standby *s);
/* Applies all pieces to those keyspaces, unless it has tried shortly before. */
enum kv_err stage_retry(struct standby *s);

/* Returns the id of the source's keyspace of that name, by the copy. 0: there is none. */
uint32_t stage_copied_keyspace(const struct standby *s, struct kv_slice name);
/* Makes the copy the replay's catalog, and the users in it the cluster's. */
enum kv_err stage_adopt_copy(struct standby *s);
/* Queues the changes that end the transactions which are open at the moment, for the targets that are not skipped. */
enum kv_err stage_abort_transactions(struct standby *s);
/* Appends the changes that delete the pieces and the copy. The users stay, to tell them from the cluster's own. */
void stage_put_removal(struct kv_buf *changes);
#endif
