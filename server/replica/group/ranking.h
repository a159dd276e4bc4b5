#ifndef SERVER_GROUP_RANKING_H
#define SERVER_GROUP_RANKING_H
#include "server/commands/exec.h"

/* Builds rank trees in the background (commands/collection/zset_tree.h). A command that meets a sorted set with a
 * missing or unfinished tree leaves its key here. The worker then sends KVRANKSTEP as an
 * ordinary write, one at a time. A step that leaves work names the key again.
 *
 * Only the latest key is kept. One that is forgotten, by a restart or a failed step too, returns with its next use. */
struct worker;
struct ranking {
    struct exec_unranked wanted;
    bool is_stepping;
    uint64_t rest_until_ns;
};

void ranking_tick(struct worker *w, uint64_t now_ns);
#endif
