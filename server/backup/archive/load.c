#include "server/backup/archive/archive.h"
#include "server/commands/bulk/archive_load.h"
#include "server/txn/locks/locks.h"

enum { READS_WAIT_MS = 1000 };

/* Votes guard no key, and a partition under load always has some. */
static bool has_locks(struct group *g)
{
    uint32_t cursor = 0;
    for (const struct lock *lock = NULL; (lock = locks_next(g, &cursor, lock)) != NULL;)
        if (!lock_is_vote(lock)) return true;
    return false;
}

void archive_load(struct applying *a)
{
    struct group *g = a->g;
    uint64_t hold;
    struct entry e = {
        .descriptor = &g->descriptor, .command = a->command, .index = a->index, .x = a->x, .reply = &a->reply};
    if (!archive_load_run(&e, has_locks(g), &hold)) return;
    a->is_replay = hold_is_of_restore(g->descriptor.hold) || hold_is_of_restore(hold);
    if (hold % HOLD_STATES != g->descriptor.hold % HOLD_STATES) map_tell(g);
    if (hold % HOLD_STATES == HOLD_LOADING && !group_hides_rows(g) && archive_is_standby(g->w))
        g->hidden_until_ns = env_now_ns(g->w->env) + KV_MS(READS_WAIT_MS);
    g->descriptor.hold = hold;
    apply_store_descriptor(g, &g->descriptor);
}
