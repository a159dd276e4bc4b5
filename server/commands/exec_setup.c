#include "server/commands/exec_setup.h"

#include <assert.h>

max_align_t exec_absent;

static bool is_provided(const void *input)
{
    assert(input != NULL); /* the path has not said whether it provides this */
    return input != EXEC_ABSENT;
}

void exec_init(struct exec *x, const struct exec_setup *setup)
{
    assert(setup->scope != 0 && setup->rule != NULL);
    x->may_reserve = setup->scope == EXEC_SCOPE_ENTRY;
    x->reaches_all_keys = setup->scope == EXEC_SCOPE_ALL_KEYS;
    x->rule = setup->rule;
    x->feature = setup->feature;
    x->value_bytes_max = setup->value_bytes_max;
    x->clock_ms = setup->clock_ms;
    x->latest_ms = setup->latest_ms;
    x->dedup_retention_ms = setup->dedup_retention_ms;
    x->feeds_whole_strings = setup->has_feed && !entry_has(x, ENTRY_BRIEF_EVENTS);
    x->state = is_provided(setup->state) ? setup->state : NULL;
    x->place = is_provided(setup->place) ? setup->place : NULL;
    x->range = is_provided(setup->range) ? *setup->range : (struct kv_range){0};
    x->locked = is_provided(setup->locked) ? setup->locked : NULL;
    x->events = is_provided(setup->events) ? setup->events : NULL;
    x->unranked = is_provided(setup->unranked) ? setup->unranked : NULL;
    x->uses = is_provided(setup->uses) ? setup->uses : NULL;

    x->wall_ms = 0;
    x->scratch.size_max = 0;
    x->known_key = NULL;
    x->deletions = NULL;
    /* Some entries are applied without exec_run(), and must not find the results of an earlier command. */
    x->op_count = x->born_count = 0;
    x->read_version = (struct kv_version){0};
    x->expire_ms = 0;
    x->needs_clock = x->is_oversized = false;
    x->err = x->failed = x->refused = KV_OK;
}
