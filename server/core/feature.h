#ifndef SERVER_CORE_FEATURE_H
#define SERVER_CORE_FEATURE_H
#include "server/core/node.h"

/* The feature level says which formats and operations every node of the cluster understands. It never falls, and
 * cluster/upgrade.h raises it. A node runs at the level of the previous release or at its own. A test of the level only
 * postpones something new until the upgrade is finalized, and the next release deletes that test.
 *
 * Code that applies a log entry must use the entry's level instead (commands/entry_rules.h), because nodes learn the
 * cluster's level at different times. */
enum { FEATURE_LEVEL_OLDEST = KV_FEATURE_LEVEL_OLDEST, FEATURE_LEVEL_TOP = COMMAND_FEATURE };
static_assert(FEATURE_LEVEL_TOP == FEATURE_LEVEL_OLDEST + 1, "a rolling upgrade starts from the previous release");

#define FEATURE_REFUSAL "this needs feature level 7; next: upgrade every node, then run kvctl upgrade finalize"

static_assert(STORE_FORMAT_LATEST == FEATURE_LEVEL_TOP + 1, "each feature level has its own store format");

static inline uint32_t feature_format_of_level(uint32_t level)
{
    return level + 1;
}

static inline uint32_t feature_level_of_format(uint32_t format)
{
    return format - 1;
}

/* A lower bound of the cluster's level. */
static inline uint32_t feature_level(const struct worker *w)
{
    return w->feature_level;
}

/* False on an empty node until it has founded the cluster or heard from it. */
static inline bool feature_is_known(const struct worker *w)
{
    return w->feature_floor != 0;
}

/* Takes note that the cluster has reached `level`. One that this program does not run at says nothing. */
static inline void feature_learn(struct worker *w, uint32_t level)
{
    if (level < FEATURE_LEVEL_OLDEST || level > FEATURE_LEVEL_TOP) return;
    if (level > w->feature_level) w->feature_level = level;
    if (level > w->feature_floor) w->feature_floor = level;
}
#endif
