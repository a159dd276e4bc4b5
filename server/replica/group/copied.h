#ifndef SERVER_GROUP_COPIED_H
#define SERVER_GROUP_COPIED_H
#include "server/core/node.h"

/* A data directory that is a copy (cluster/original.h) may lack writes that it has acknowledged. Each of its replicas
 * votes freely again only once it has caught up with a leader. Until then it waits for all other voters, as
 * raft_distrust() says. That holds for new replicas too, since the original may have had them. */

void copied_begin(struct worker *w);  /* Call it before worker_start(). */
void copied_review(struct worker *w); /* Notes when all replicas have caught up, and logs what the others wait for. */
bool copied_is_pending(const struct worker *w); /* Some replica has not caught up yet. */

struct copied_wait {
    uint32_t partitions; /* So many replicas here have not caught up, and have no leader. */
    char peers[96];      /* They wait for these, as in "nodes 2, 3". */
};
struct copied_wait copied_wait(const struct worker *w);
#endif
