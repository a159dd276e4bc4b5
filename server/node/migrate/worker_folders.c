#include "server/node/migrate/worker_folders.h"

#include <dirent.h>
#include <errno.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>

#include "server/core/state_open.h"
#include "server/node/migrate/worker_merge.h"
#include "server/node/migrate/worker_plan.h"

enum { POLL_NS = 100000, OPEN_DIRECTORIES_MAX = 8 };

struct folders {
    const struct config *config;
    struct journal *journal;
    bool has_peers;
    struct disk_uv *disks[WORKERS_MERGED_MAX]; /* [0] is the caller's */
    struct checkpoint *states[WORKERS_MERGED_MAX];
};

struct path {
    char text[PATH_MAX];
};

static struct path path_of(const struct folders *f, uint32_t worker, const char *joint, const char *name)
{
    struct path p;
    snprintf(p.text, sizeof p.text, "%s/worker-%u%s%s", f->config->node_data, worker, joint, name);
    return p;
}

static void wake_nobody(void *context)
{
    (void)context; /* the merge polls */
}

static bool disk_poll(struct disk *disk, void *context)
{
    struct folders *f = context;
    (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
    for (uint32_t k = 0; k < WORKERS_MERGED_MAX; k++)
        if (f->disks[k] != NULL && disk_uv_disk(f->disks[k]) == disk) disk_uv_poll(f->disks[k]);
    return true;
}

static enum kv_err open_disk(void *context, uint32_t worker, struct disk **out)
{
    struct folders *f = context;
    struct path folder = path_of(f, worker, "", "");
    struct stat st;
    if (stat(folder.text, &st) != 0) return disk_error(errno);
    enum kv_err err = disk_uv_create(folder.text, wake_nobody, NULL, &f->disks[worker]);
    if (err == KV_OK) *out = disk_uv_disk(f->disks[worker]);
    return err;
}

/* Has every page checked, whatever the file's size: all are about to be read, and the plan must know of damage. */
static void state_suspect(const struct folders *f, uint32_t worker)
{
    FILE *suspect = fopen(path_of(f, worker, "/", "state/suspect").text, "r+e");
    if (suspect == NULL) return; /* there is no state, or opening it will fail too */
    (void)fputc('1', suspect);
    (void)fclose(suspect);
}

static enum kv_err open_state(void *context, uint32_t worker, struct checkpoint **out, char *why, size_t why_size)
{
    struct folders *f = context;
    struct path folder = path_of(f, worker, "", "");
    state_suspect(f, worker);
    enum kv_err err = state_open(f->config, folder.text, f->has_peers, f->journal, out, why, why_size);
    if (err == KV_OK) f->states[worker] = *out;
    return err;
}

static void folder_close(struct folders *f, uint32_t worker)
{
    if (f->disks[worker] != NULL) disk_uv_destroy(f->disks[worker]);
    if (f->states[worker] != NULL) f->states[worker]->ops->destroy(f->states[worker]);
    f->disks[worker] = NULL;
    f->states[worker] = NULL;
}

/* KV_NOT_FOUND: there is no `from`. */
static enum kv_err damage_keep(const struct folders *f, const struct path *from, const struct path *to)
{
    struct disk *top = disk_uv_disk(f->disks[0]);
    if (rename(from->text, to->text) != 0) return disk_error(errno);
    JOURNAL(f->journal, store, WARN, "damage-kept", "folder=\"%s\" next=\"delete it once all partitions are whole\"",
            to->text);
    return top->ops->sync_dir(top);
}

/* Moves each worker-K/state.damaged[.N] to worker-K.state.damaged[.N]. */
static enum kv_err damaged_states_keep(const struct folders *f, uint32_t worker)
{
    DIR *folder = opendir(path_of(f, worker, "", "").text);
    if (folder == NULL) return disk_error(errno);
    enum kv_err err = KV_OK;
    for (const struct dirent *e; err == KV_OK && (errno = 0, e = readdir(folder)) != NULL;) {
        struct path from = path_of(f, worker, "/", e->d_name), to = path_of(f, worker, ".", e->d_name);
        if (strncmp(e->d_name, "state.damaged", strlen("state.damaged")) == 0) err = damage_keep(f, &from, &to);
    }
    if (err == KV_OK && errno != 0) err = disk_error(errno);
    (void)closedir(folder);
    return err;
}

/* A mount point stays, empty. */
static int entry_remove(const char *path, const struct stat *st, int kind, struct FTW *at)
{
    (void)st, (void)kind;
    return remove(path) == 0 || (errno == EBUSY && at->level == 0) ? 0 : -1;
}

static enum kv_err folder_remove(void *context, uint32_t worker, bool is_damaged)
{
    struct folders *f = context;
    struct disk *top = disk_uv_disk(f->disks[0]);
    struct path folder = path_of(f, worker, "", ""), kept = path_of(f, worker, ".", "damaged");
    folder_close(f, worker);
    enum kv_err err = is_damaged ? damage_keep(f, &folder, &kept) : damaged_states_keep(f, worker);
    if (err == KV_OK && !is_damaged && nftw(folder.text, entry_remove, OPEN_DIRECTORIES_MAX, FTW_DEPTH | FTW_PHYS) != 0)
        err = disk_error(errno);
    if (err == KV_OK || err == KV_NOT_FOUND) return top->ops->sync_dir(top);
    JOURNAL(f->journal, store, ERROR, "folder-not-removed",
            "folder=\"%s\" why=\"%s\" next=\"it is merged; move it away\"", folder.text, strerror(errno));
    return err;
}

enum kv_err worker_folders_merge(const struct config *c, struct disk_uv *disk, struct checkpoint *state, bool has_peers,
                                 struct journal *journal, char *why, size_t why_size)
{
    struct folders f = {.config = c, .journal = journal, .has_peers = has_peers, .disks = {disk}};
    struct worker_merge_options o = {.directory = c->node_data,
                                     .top = {.disk = disk_uv_disk(disk),
                                             .checkpoint = state,
                                             .node = (uint32_t)c->node_id,
                                             .segment_bytes = c->storage_segment,
                                             .poll = disk_poll,
                                             .context = &f},
                                     .has_peers = has_peers,
                                     .journal = journal,
                                     .open_disk = open_disk,
                                     .open_state = open_state,
                                     .remove = folder_remove};
    enum kv_err err = worker_merge(&o, why, why_size);
    for (uint32_t k = 1; k < WORKERS_MERGED_MAX; k++) folder_close(&f, k);
    return err;
}
