#ifndef SERVER_CLUSTER_ACCIDENT_H
#define SERVER_CLUSTER_ACCIDENT_H
#include "server/core/node.h"

/* Notices a cluster that was founded by accident. A member that has lost its directory and its key cannot know that it
 * was one, and founds a cluster of its own. But its old peers keep dialling it, and say why they refuse it.
 *
 * (1) Only a node that is alone takes notice.
 * (2) The caller is not authenticated, so it never stops the node, and an established node only logs the call.
 * (3) A node that is called within a minute of its first start is suspect, which a file remembers. It is not ready and
 *     refuses requests for data for as long as the calls go on.
 * (4) A new node is not ready before its old peers have had the time to dial it.
 *
 * It also notices a copy of the founder's directory from before the first join. Nothing in such a copy tells it from
 * a node that has always been alone, so the evidence is from outside: cluster.nodes, the mark beside the key
 * (first_start.h), or a former peer. Then it refuses requests for data until the operator removes that evidence. */
#define ACCIDENT_TEXT "another cluster expects one of its nodes at this address"

void accident_open(struct worker *w); /* after lineage_open(), before the first replicas are created */
/* A handshake that `from` dialled has failed with this text. */
void accident_refused(struct worker *w, const char *refusal, const struct env_addr *from);
void accident_outgrown(struct worker *w, const char *evidence);      /* the node has had peers */
void accident_proven(struct worker *w, const struct env_addr *from); /* `from` was one, which a file remembers */
bool accident_is_disputed(const struct worker *w);
const char *accident_doubt(const struct worker *w); /* why the node is not ready, static; NULL: no doubt */
#endif
