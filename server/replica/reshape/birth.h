#ifndef SERVER_BIRTH_H
#define SERVER_BIRTH_H
#include "server/replica/group/group.h"

/* Partitions that come to life by an entry of another one: the right side of a split. Every replica of the
 * parent makes its own of the child when it applies that entry, without waiting for any disk (store_group_birth), and the
 * node that leads the parent campaigns for the child at once, so that the gap is hardly more than two rounds of votes. */

/* Room in the log for so many; else the entry is applied later: group_tick() comes back to it. */
bool birth_has_room(const struct group *parent, uint32_t count);
/* Makes this node's replica of `child`, if it has one by the descriptor. Part of applying the parent's entry. */
void birth_apply(struct group *parent, const struct descriptor *child);
/* Its log is here, and its parent has still to apply its birth again. */
bool birth_is_pending(const struct worker *w, uint32_t group, raft_id replica);
/* The partitions of a new keyspace are born by the catalog's entry. */
bool birth_keyspace_must_wait(const struct group *g, const struct command *c); /* group_op.must_wait */

/* A replica may be born without its node: the parent's snapshot went past the entry. It has rows to come, but never voted nor
 * acknowledged anything, which its directory can prove (store_birthmark()), so it votes as soon as it hears of itself. Without
 * that a partition would have no quorum when other nodes were merely slow, and nobody could make it whole. */
bool birth_is_unknown(const struct worker *w, uint32_t group);                 /* no replica of it was ever here */
bool birth_is_due(const struct group *g, raft_id replica, uint64_t birthmark); /* there, in the directory it was given to */
void birth_send(struct group *g, raft_id replica);
struct peer_birth;
void birth_receive(struct worker *w, const struct peer_birth *offer); /* also from control/place.h */

/* Who is to lead a young group asks again with each tick: others may have been born a little later. */
void birth_tick(struct group *g, uint64_t now_ns);
/* Another node holds no replica of the group: perhaps only because it has not got to its birth yet. */
bool birth_excuses(const struct group *g);

#endif
