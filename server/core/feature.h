#ifndef SERVER_CORE_FEATURE_H
#define SERVER_CORE_FEATURE_H
#include "server/core/node.h"

/* The feature level says which formats and operations every node of the cluster understands. */
enum { FEATURE_LEVEL_FIRST = 1, FEATURE_LEVEL_TOP = 2 };

#define FEATURE_REFUSAL "this needs feature level 2: upgrade every node, then run kvctl upgrade finalize"

static inline uint32_t feature_level(const struct worker *w)
{
    return w->feature_level;
}
#endif
