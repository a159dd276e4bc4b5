#include "server/node/migrate/data_level.h"

#include <limits.h>
#include <stdio.h>

#include "client/base/arena.h"
#include "server/cluster/lineage.h"
#include "server/core/feature.h"
#include "storage/checkpoint/checkpoint_lmdb.h"
#include "storage/format/command.h"
#include "storage/store/store.h"

/* A directory's level is the highest that its `lineage` file, a state format or a log entry shows.
 * (1) Each of them is a lower bound: none is written before the whole cluster is committed to that level.
 * (2) Any of them may lag after a crash, or be lost. So a directory is old only if none shows the level.
 * (3) A directory without groups is new, whatever level it has heard of. */
enum { STORES_MAX = 16, ENTRY_ARENA_BYTES = 64 << 20 };

struct evidence {
    uint32_t level; /* 0: nothing shows it */
    bool has_data;
};

static void level_note(struct evidence *e, uint32_t level)
{
    if (level > e->level) e->level = level;
}

static bool is_current(const struct evidence *e)
{
    return e->level >= FEATURE_LEVEL_OLDEST;
}

static void lineage_examine(struct disk *d, struct evidence *e)
{
    struct lineage_record record;
    enum kv_err err = lineage_read(d, &record);
    if (err == KV_OK) level_note(e, record.feature_level);
    if (err == KV_VERSION) level_note(e, FEATURE_LEVEL_TOP); /* lineage_open() refuses it */
}

/* A node of several workers has a store in worker-K/ for each but the first. */
static enum kv_err states_examine(const char *directory, struct evidence *e)
{
    for (uint32_t k = 0; k < STORES_MAX && !is_current(e); k++) {
        char store[PATH_MAX];
        struct checkpoint_lmdb_summary summary;
        if (k == 0) (void)snprintf(store, sizeof store, "%s", directory);
        else (void)snprintf(store, sizeof store, "%s/worker-%u", directory, k);
        enum kv_err err = checkpoint_lmdb_summarize(store, &summary);
        if (err != KV_OK) return err;
        e->has_data |= summary.has_groups;
        if (summary.format != 0) level_note(e, feature_level_of_format(summary.format));
    }
    return KV_OK;
}

/* A group without entries or a vote was being created, and the store forgets it. */
static void on_record(void *context, const struct log_record *r)
{
    struct evidence *e = context;
    e->has_data |= r->kind == LOG_RECORD_ENTRY || r->index != 0 || r->vote != 0;
    if (r->kind != LOG_RECORD_ENTRY || r->group == STORE_GROUP_AP) return;
    struct kv_arena arena;
    struct command command;
    kv_arena_init(&arena, ENTRY_ARENA_BYTES);
    if (command_decode(r->bytes, &arena, &command) == KV_OK) level_note(e, command.feature);
    kv_arena_free(&arena);
}

static void on_log_damage(void *context, const struct log_damage *damage, bool is_tail)
{
    struct evidence *e = context;
    (void)damage;
    e->has_data |= !is_tail;
}

static enum kv_err examine(const char *directory, struct disk *d, struct evidence *e)
{
    lineage_examine(d, e);
    enum kv_err err = states_examine(directory, e);
    return err != KV_OK || is_current(e) ? err : log_scan(d, on_record, on_log_damage, e);
}

enum kv_err data_level_check(const struct config *c, struct disk *d, bool *needs_raise, char *why, size_t why_size)
{
    struct evidence e = {0};
    enum kv_err err = examine(c->node_data, d, &e);
    if (err != KV_OK) {
        (void)snprintf(why, why_size, "%s: cannot read its feature level: %s", c->node_data, disk_error_text(err));
        return err;
    }
    bool is_old = e.has_data && !is_current(&e);
    *needs_raise = is_old && c->cluster_upgrade_data;
    if (!is_old || *needs_raise) return KV_OK;
    (void)snprintf(why, why_size,
                   "%s holds data below feature level %d, and was left unchanged; next: upgrade every node to kvd %s "
                   "and run its kvctl upgrade finalize; or stop all nodes and start each once with "
                   "cluster.upgrade_data (--cluster-upgrade-data true), which cannot be undone",
                   c->node_data, FEATURE_LEVEL_OLDEST, KV_FEATURE_OLDEST_RELEASE);
    return KV_CONFLICT;
}

enum kv_err data_level_raise(const struct config *c, struct checkpoint *state, struct journal *j, char *why,
                             size_t why_size)
{
    assert(c->cluster_upgrade_data);
    enum kv_err err = state->ops->begin(state);
    if (err == KV_OK) err = state->ops->format_raise(state, feature_format_of_level(FEATURE_LEVEL_OLDEST));
    if (err == KV_OK) err = state->ops->commit(state);
    if (err == KV_OK) {
        JOURNAL(j, store, INFO, "data-upgraded", "feature_level=%d", FEATURE_LEVEL_OLDEST);
        return KV_OK;
    }
    state->ops->abort(state);
    (void)snprintf(why, why_size, "%s/state: cannot raise its format: %s", c->node_data, disk_error_text(err));
    return err;
}
