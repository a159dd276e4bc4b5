#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/base/text.h"
#include "client/base/version.h"
#include "client/env/streams.h"
#include "client/wire/message.h"
#include "server/node/migrate/worker_record.h"
#include "storage/checkpoint/checkpoint_lmdb.h"
#include "storage/disk/disk_uv.h"
#include "tools/kvlog/kvlog.h"
#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* Looks into the data directory of a node that does not run. Changes nothing in it. */
static const char usage[] =
    "usage: kvlog dump DIR [GROUP]   every log record and checkpoint mark, one line each\n"
    "       kvlog verify DIR         what is wrong, and in which file at which offset\n"
    "       kvlog pages DIR          every page of the state, one line each\n"
    "       kvlog salvage DIR [KEYSPACE]   what can be read, as JSON lines for kvctl import; on stderr what is\n"
    "                                lost, and which other keyspaces there are\n"
    "       kvlog backup DIR.. BACKUP   what can be read, of all keyspaces and of one or more nodes of a cluster,\n"
    "                                as a backup for kvctl backup restore\n"
    "       kvlog --help | --version\n"
    "\n"
    "salvage --diverged and backup --diverged read the replicas that a node has set aside in its files\n"
    "diverged-*, in place of those that replaced them. Without it, salvage adds the keys that only they have.\n"
    "\n"
    "DIR is the data directory (node.data) of a stopped node, or a state.damaged in one. If a release before\n"
    "0.4.0 left worker-K/ in it, those are read too, and DIR may be one of them. Nothing in it is changed.\n"
    "exit codes: 0 ok, 1 cannot look, 2 usage, 4 damaged\n";

enum what { DUMP, VERIFY, PAGES, SALVAGE, BACKUP, NOTHING };

static void on_wake(void *context)
{
    (void)context; /* everything here is blocking */
}

static bool exists(const char *directory, const char *name, uint64_t *bytes)
{
    char path[KVLOG_PATH_BYTES + 32];
    struct stat st;
    int size = snprintf(path, sizeof path, "%s%s%s", directory, name[0] != '\0' ? "/" : "", name);
    if (size <= 0 || (size_t)size >= sizeof path || stat(path, &st) != 0) return false;
    *bytes = (uint64_t)st.st_size;
    return true;
}

size_t kvlog_file_read(const struct kvlog *k, const char *name, uint8_t *bytes, size_t room)
{
    struct disk_file f;
    size_t got = 0;
    if (k->disk->ops->open(k->disk, name, false, &f) != KV_OK) return 0;
    enum kv_err err = k->disk->ops->read(k->disk, f, 0, bytes, room, &got);
    k->disk->ops->close(k->disk, f);
    return err == KV_OK ? got : 0;
}

static void identity_take(struct kvlog *k)
{
    struct store_identity identity;
    enum kv_err err = identity_read(k->disk, 0, &identity, NULL, 0);
    if (err != KV_OK && err != KV_CONFLICT) return; /* it may be any node's */
    k->node_id = identity.node;
    k->store_id = identity.id;
}

/* The layout is in server/cluster/nodes.h. */
static void cluster_read(struct kvlog *k)
{
    enum { ID_AT = 16, BYTES_MAX = 1 << 20 };
    uint8_t *b = malloc(BYTES_MAX);
    size_t size = b == NULL ? 0 : kvlog_file_read(k, "membership", b, BYTES_MAX);
    if (size >= ID_AT + sizeof k->cluster_id + 8 && le64_get(b + size - 8) == kv_hash64(kv_slice(b, size - 8), 0))
        memcpy(k->cluster_id, b + ID_AT, sizeof k->cluster_id);
    free(b);
}

/* Releases before 0.4.0 kept a store for each worker, and their number in the file `workers`, until kvd merges them.
 * Returns that number; 0: the file is damaged. */
static uint32_t unmerged_stores_count(struct kvlog *k, bool *is_half_merged)
{
    struct worker_record record;
    enum kv_err err = worker_record_read(k->disk, &record);
    free(record.steps);
    *is_half_merged = err == KV_OK && record.phase == RECORD_COPYING;
    if (err == KV_NOT_FOUND || (err == KV_OK && record.phase == RECORD_REMOVING)) return 1;
    return err == KV_OK ? record.store_count : 0;
}

/* The state is read page by page, never through LMDB, which writes to its directory and trusts every page. */
static enum kv_err format_check(const struct kvlog *k)
{
    struct checkpoint_lmdb_summary state;
    enum kv_err err = checkpoint_lmdb_summarize(k->directory, &state);
    if (err != KV_VERSION && (err != KV_OK || state.format <= STORE_FORMAT_LATEST)) return KV_OK;
    (void)fprintf(stderr, "kvlog: %s/state: %s\n", k->directory, kv_err_text(KV_VERSION));
    return KV_VERSION;
}

static enum kv_err directory_open(struct kvlog *k)
{
    enum kv_err err = disk_uv_open_read_only(k->directory, on_wake, NULL, &k->uv);
    if (err != KV_OK) {
        fprintf(stderr, "kvlog: %s: %s\n", k->directory,
                err == KV_BUSY ? "in use by a running kvd; stop it first" : kv_err_text(err));
        return err;
    }
    k->disk = disk_uv_disk(k->uv);
    identity_take(k);
    cluster_read(k);
    uint64_t bytes;
    k->is_set_aside = exists(k->directory, "data.mdb", &bytes) && !exists(k->directory, "state", &bytes);
    (void)snprintf(k->state_file, sizeof k->state_file, "%s/%sdata.mdb", k->directory, k->is_set_aside ? "" : "state/");
    return format_check(k);
}

/* The directory's own store, then any that are not merged yet. KVLOG_DAMAGED: some are not there. */
static int stores_open(const char *directory, struct kvlog *stores, uint32_t *count)
{
    uint64_t bytes;
    int code = KVLOG_OK;
    int length = snprintf(stores[0].directory, sizeof stores[0].directory, "%s", directory);
    if (length <= 0 || (size_t)length >= sizeof stores[0].directory || !exists(directory, "", &bytes)) {
        fprintf(stderr, "kvlog: %s: no such directory\n", directory);
        return KVLOG_FAILED;
    }
    DIR *listing = opendir(directory);
    if (listing == NULL) {
        fprintf(stderr, "kvlog: %s: %s\n", directory, strerror(errno));
        return KVLOG_FAILED;
    }
    closedir(listing);
    if (directory_open(&stores[0]) != KV_OK) return KVLOG_FAILED;
    *count = 1;
    bool is_half_merged;
    uint32_t workers = unmerged_stores_count(&stores[0], &is_half_merged);
    if (is_half_merged) fprintf(stderr, "workers: their merge was interrupted; the next start of kvd resumes it\n");
    if (workers == 0) {
        fprintf(stderr, "workers: damaged: whether the directories of all workers are here is not known\n");
        code = KVLOG_DAMAGED;
    }
    for (uint32_t i = 1; i < (workers == 0 ? KVLOG_STORES_MAX : workers); i++) {
        struct kvlog *k = &stores[*count];
        int size = snprintf(k->directory, sizeof k->directory, "%s/worker-%" PRIu32, directory, i);
        snprintf(k->place, sizeof k->place, "worker-%" PRIu32 "/", i);
        if (size > 0 && (size_t)size < sizeof k->directory && exists(k->directory, "", &bytes)) {
            if (directory_open(k) != KV_OK) return KVLOG_FAILED;
            k->is_unmerged = true;
            ++*count;
        } else if (workers != 0) {
            fprintf(stderr, "%s: no such directory, though the node was of %" PRIu32 " workers: what they held is lost\n", k->place, workers);
            code = KVLOG_DAMAGED;
        }
    }
    return code;
}

/* Appends the directory's diverged replicas as one more store, if it has any. */
static bool diverged_add(struct kvlog *stores, uint32_t *count)
{
    if (*count == KVLOG_STORES_MAX || !kvlog_has_diverged(&stores[0])) return false;
    struct kvlog *k = &stores[(*count)++];
    *k = stores[0];
    k->uv = NULL;
    k->is_diverged = true;
    return true;
}

static int diverged_missing(void)
{
    (void)fprintf(stderr, "kvlog: --diverged: no files diverged-*.rows; next: kvctl doctor names the node\n");
    return KVLOG_FAILED;
}

static int look(struct kvlog *k, enum what what, const uint32_t *group)
{
    if (what == PAGES) return kvlog_pages(k);
    return what == DUMP ? kvlog_dump(k, group) : kvlog_verify(k);
}

/* Damage is worse than nothing, and not to know worse than that. */
static int worse(int a, int b)
{
    if (a == KVLOG_FAILED || b == KVLOG_FAILED) return KVLOG_FAILED;
    return a > b ? a : b;
}

static void stores_close(struct kvlog *stores, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (stores[i].uv != NULL) disk_uv_destroy(stores[i].uv);
}

static int run(const char *directory, struct kvlog *stores, enum what what, const uint32_t *group, const char *operand,
               bool prefers_diverged)
{
    uint32_t count = 0;
    int code = stores_open(directory, stores, &count);
    if (code != KVLOG_FAILED && what == SALVAGE && !diverged_add(stores, &count) && prefers_diverged)
        code = diverged_missing();
    if (code != KVLOG_FAILED && what == SALVAGE)
        code = worse(code, kvlog_salvage(stores, count, operand, prefers_diverged));
    else if (code != KVLOG_FAILED)
        for (uint32_t i = 0; i < count; i++) code = worse(code, look(&stores[i], what, group));
    stores_close(stores, KVLOG_STORES_MAX);
    return code;
}

static bool are_of_one_cluster(const struct kvlog *stores, uint32_t count)
{
    static const uint8_t unknown[sizeof stores->cluster_id];
    const struct kvlog *first = NULL;
    for (const struct kvlog *k = stores; k < stores + count; k++) {
        if (memcmp(k->cluster_id, unknown, sizeof unknown) == 0) continue;
        if (first == NULL) first = k;
        if (memcmp(k->cluster_id, first->cluster_id, sizeof unknown) == 0) continue;
        (void)fprintf(stderr, "kvlog: %s and %s are of different clusters\n", first->directory, k->directory);
        return false;
    }
    return true;
}

static bool is_among(const struct stat *directory, const struct kvlog *stores, uint32_t count)
{
    struct stat st;
    for (const struct kvlog *k = stores; k < stores + count; k++)
        if (stat(k->directory, &st) == 0 && st.st_dev == directory->st_dev && st.st_ino == directory->st_ino)
            return true;
    return false;
}

/* They are read only on request, because they may be of any age. */
static void unread_states_report(const struct kvlog *stores, uint32_t count)
{
    static const char prefix[] = "state.damaged";
    for (const struct kvlog *k = stores; k < stores + count; k++) {
        DIR *listing = opendir(k->directory);
        if (listing == NULL) continue;
        for (const struct dirent *entry; (entry = readdir(listing)) != NULL;) {
            struct stat st;
            if (strncmp(entry->d_name, prefix, sizeof prefix - 1) != 0) continue;
            if (fstatat(dirfd(listing), entry->d_name, &st, 0) != 0 || is_among(&st, stores, count)) continue;
            (void)fprintf(stderr, "kvlog: %s/%s was not read, and may have what is missing; next: name it too\n",
                          k->directory, entry->d_name);
        }
        (void)closedir(listing);
    }
}

static int run_backup(char *const *directories, uint32_t nodes, struct kvlog *stores, const char *path,
                      bool prefers_diverged)
{
    uint32_t total = 0;
    int code = KVLOG_OK;
    bool has_diverged = false;
    for (uint32_t i = 0, count = 0; i < nodes && code != KVLOG_FAILED; i++, total += count) {
        code = worse(code, stores_open(directories[i], stores + total, &count));
        if (code == KVLOG_FAILED) continue;
        if (prefers_diverged) has_diverged |= diverged_add(stores + total, &count);
        else if (kvlog_has_diverged(stores + total))
            (void)fprintf(stderr, "kvlog: %s/diverged-* were not read; --diverged reads them\n", directories[i]);
    }
    if (code != KVLOG_FAILED && prefers_diverged && !has_diverged) code = diverged_missing();
    for (struct kvlog *k = stores; code != KVLOG_FAILED && nodes > 1 && k < stores + total; k++)
        (void)snprintf(k->place, sizeof k->place, "%.*s/", (int)sizeof k->place - 2, k->directory);
    if (code != KVLOG_FAILED && !are_of_one_cluster(stores, total)) code = KVLOG_FAILED;
    if (code != KVLOG_FAILED) code = worse(code, kvlog_backup(stores, total, path));
    if (code == KVLOG_DAMAGED) unread_states_report(stores, total);
    stores_close(stores, (size_t)nodes * KVLOG_STORES_MAX);
    return code;
}

static int run_arguments(int argc, char **argv)
{
    uint64_t group = 0;
    static const char *const verbs[] = {"dump", "verify", "pages", "salvage", "backup"};
    enum what what = DUMP;
    while (what < NOTHING && (argc < 2 || strcmp(argv[1], verbs[what]) != 0)) what++;
    if (argc == 2 && strcmp(argv[1], "--version") == 0) {
        puts("kvlog " KVD_VERSION);
        return KVLOG_OK;
    }
    if (argc == 2 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0)) {
        fputs(usage, stdout);
        return KVLOG_OK;
    }
    bool prefers_diverged = (what == SALVAGE || what == BACKUP) && argc > 2 && strcmp(argv[2], "--diverged") == 0;
    argv += prefers_diverged;
    argc -= prefers_diverged;
    bool has_group = what == DUMP && argc == 4, has_operand = what == SALVAGE && argc == 4;
    if (what == BACKUP) has_operand = argc >= 4 && argc <= 3 + KV_NODES_MAX;
    if (what == BACKUP && !has_operand) what = NOTHING;
    if (has_group && (!kv_parse_u64(kv_str(argv[3]), &group) || group > UINT32_MAX)) what = NOTHING;
    if (what == NOTHING || (argc != 3 && !has_group && !has_operand)) {
        fputs(usage, stderr);
        return KVLOG_USAGE;
    }
    uint32_t only = (uint32_t)group;
    uint32_t nodes = what == BACKUP ? (uint32_t)argc - 3 : 1;
    struct kvlog *stores = calloc((size_t)nodes * KVLOG_STORES_MAX, sizeof *stores);
    if (stores == NULL) {
        fprintf(stderr, "kvlog: out of memory\n");
        return KVLOG_FAILED;
    }
    int code = what == BACKUP ? run_backup(argv + 2, nodes, stores, argv[argc - 1], prefers_diverged)
                              : run(argv[2], stores, what, has_group ? &only : NULL, has_operand ? argv[3] : NULL,
                                    prefers_diverged);
    free(stores);
    return code;
}

int main(int argc, char **argv)
{
    kv_streams_reserve();
    return kv_stdout_finish("kvlog", run_arguments(argc, argv));
}
