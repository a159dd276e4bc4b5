#include "server/backup/archive/archive.h"
#include "server/commands/bulk/archive_load.h"
#include "storage/store/store_iterator.h"

enum { READS_WAIT_MS = 1000 };

void archive_load(struct applying *a)
{
    struct group *g = a->g;
    struct kv_range own = {kv_key_slice(&g->descriptor.from), kv_key_slice(&g->descriptor.to)};
    struct store_row row;
    uint64_t hold;
    enum kv_err err = store_first(g->w->store, STORE_LOCKS, own, STORE_ASCENDING, &row);
    if (err != KV_OK && err != KV_NOT_FOUND) {
        a->x->failed = err;
        return;
    }
    struct entry e = {
        .descriptor = &g->descriptor, .command = a->command, .index = a->index, .x = a->x, .reply = &a->reply};
    if (!archive_load_run(&e, err == KV_OK, &hold)) return;
    a->is_replay = hold_is_of_restore(g->descriptor.hold) || hold_is_of_restore(hold);
    if (hold % HOLD_STATES != g->descriptor.hold % HOLD_STATES) map_tell(g);
    if (hold % HOLD_STATES == HOLD_LOADING && !group_hides_rows(g) && archive_is_standby(g->w))
        g->hidden_until_ns = env_now_ns(g->w->env) + KV_MS(READS_WAIT_MS);
    g->descriptor.hold = hold;
    apply_store_descriptor(g, &g->descriptor);
}
