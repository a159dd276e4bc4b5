#ifndef SERVER_CLUSTER_ACCIDENT_H
#define SERVER_CLUSTER_ACCIDENT_H
#include "server/core/node.h"

/* Notices a cluster that was founded by accident. A member that has lost its directory and its key cannot know that it
 * was one, and founds a cluster of its own. But its old peers keep dialling it, and say why they refuse it.
 *
 * (1) Only a node that is alone takes notice.
 * (2) If it founded its cluster seconds ago, it stops and leaves ACCIDENT_FILE, which first_start.h checks.
 * (3) The caller is not authenticated, so any other node keeps serving. It is not ready while the calls go on.
 * (4) A node is not ready before its old peers have had the time to dial it.
 *
 * All functions are for worker 0. */
#define ACCIDENT_FILE "founded-by-accident"

void accident_open(struct worker *w); /* after lineage_open(), before the first replicas are created */
/* A handshake that `from` dialled has failed with this text. */
void accident_refused(struct worker *w, const char *refusal, const struct env_addr *from);
const char *accident_doubt(const struct worker *w); /* why the node is not ready, static; NULL: no doubt */
#endif
