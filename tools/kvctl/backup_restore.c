#include <errno.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/wire/resp.h"
#include "tools/kvctl/backup.h"
#include "tools/kvctl/feed.h"
#include "tools/kvctl/progress.h"

/* Everything that can be checked is checked before anything is changed. */
enum { KVLOG_DAMAGED = 4 };

struct restore {
    struct kvctl *k;
    struct backup_dir dir;
    bool replaces;
    struct kv_arena arena;
    struct kv_keyspace *saved, *present;
    uint32_t saved_count, present_count;
    struct node *nodes;
    uint32_t node_count;
    struct progress bar;
    uint64_t bytes;
};

static const struct kv_keyspace *present(const struct restore *r, struct kv_slice name)
{
    for (uint32_t i = 0; i < r->present_count; i++)
        if (kv_slice_eq(r->present[i].name, name)) return &r->present[i];
    return NULL;
}

static int use(struct kvctl *k, struct kv_slice name)
{
    kvctl_close(k);
    (void)snprintf(k->keyspace, sizeof k->keyspace, "%.*s", (int)name.size, (const char *)name.data);
    return kvctl_open(k);
}

static int command(struct kvctl *k, enum kv_op op, const struct kv_slice *args, uint32_t count, struct kv_result *out)
{
    return kv_command(k->kv, op, args, count, out) == KV_OK ? EXIT_OK : kvctl_fail(k, out);
}

static int check_target(struct restore *r, const struct kv_keyspace *saved)
{
    const struct kv_keyspace *there = present(r, saved->name);
    struct kv_result result;
    struct resp_value keys = {0};
    if (there == NULL) return EXIT_OK;
    int code = use(r->k, saved->name);
    if (code != EXIT_OK) return code;
    if (there->mode != saved->mode || there->conflict != saved->conflict) {
        kvctl_say(r->k, "keyspace %s exists with another mode or conflict rule; next: drop it", r->k->keyspace);
        return EXIT_CONDITION;
    }
    if (r->replaces) return EXIT_OK;
    code = command(r->k, KV_OP_DBSIZE, NULL, 0, &result);
    if (code != EXIT_OK || (resp_next(&result.value, SIZE_MAX, &keys) == KV_OK && keys.number == 0)) return code;
    kvctl_say(
        r->k,
        "keyspace %s is not empty, so nothing is restored; next: use an empty cluster, or --force to delete its keys",
        r->k->keyspace);
    return EXIT_CONDITION;
}

/* A level 1 cluster could not take the records, and would say so only after keyspaces were emptied. */
static int check_level(struct kvctl *k)
{
    const struct kv_slice probe[] = {kv_str("key"), kv_str("")};
    struct kv_result result;
    int code = use(k, kv_str("default"));
    if (code != EXIT_OK) return code;
    return kv_command(k->kv, KV_OP_KVRESTORE, probe, 2, &result) == KV_BAD_ARGUMENT ? EXIT_OK : kvctl_fail(k, &result);
}

static uint32_t storage_nodes(const struct restore *r, const struct kv_keyspace *k)
{
    uint32_t count = 0;
    for (const struct node *n = r->nodes; n < r->nodes + r->node_count; n++) {
        bool is_in_zone = k->zone_count == 0;
        for (uint32_t i = 0; i < k->zone_count; i++) is_in_zone |= kv_slice_eq(k->zones[i], kv_str(n->zone));
        count += is_in_zone && n->state == KV_NODE_UP && (n->roles == 0 || (n->roles & KV_NODE_STORAGE) != 0);
    }
    return count;
}

/* The definition as this cluster can have it. Its feed begins after the load. */
static struct kv_keyspace fitted(const struct restore *r, const struct kv_keyspace *saved)
{
    struct kv_keyspace k = *saved;
    k.id = k.first_partition = k.node_count = 0;
    k.has_stores = false;
    k.feed_ms = k.feed_version = 0;
    if (k.zone_count > 0 && storage_nodes(r, &k) < k.replicas) {
        kvctl_say(r->k, "keyspace %s: its zones have too few nodes here, so it may be anywhere", r->k->keyspace);
        k.zone_count = 0;
    }
    uint32_t nodes = storage_nodes(r, &k);
    if (k.replicas <= nodes) return k;
    kvctl_say(r->k, "keyspace %s: %u of its %u replicas, for want of nodes", r->k->keyspace, nodes, k.replicas);
    k.replicas = nodes;
    if (k.read_quorum > nodes) k.read_quorum = (uint8_t)nodes;
    if (k.write_quorum > nodes) k.write_quorum = (uint8_t)nodes;
    return k;
}

static int define(struct kvctl *k, enum kv_op op, const struct kv_keyspace *keyspace)
{
    struct kv_buf bytes = {0};
    struct kv_result result;
    kv_keyspace_encode(keyspace, &bytes);
    int code = command(k, op, (struct kv_slice[]){keyspace->name, kv_buf_slice(&bytes)}, 2, &result);
    kv_buf_free(&bytes);
    return code == EXIT_OK ? keyspace_await_catalog(k, result.version.index + 1) : code;
}

static int keyspace_restore(struct restore *r, const struct kv_keyspace *saved)
{
    struct kvctl *k = r->k;
    struct kv_result result;
    int code = use(k, saved->name);
    bool drops = r->replaces && saved->mode == KV_MODE_AP && present(r, saved->name) != NULL; /* it has no flush */
    if (code == EXIT_OK && (drops || present(r, saved->name) == NULL)) {
        struct kv_keyspace wanted = fitted(r, saved);
        code = use(k, kv_str("default"));
        if (code == EXIT_OK && drops) code = command(k, KV_OP_KSDROP, &saved->name, 1, &result);
        if (code == EXIT_OK) code = define(k, KV_OP_KSCREATE, &wanted);
        if (code == EXIT_OK) code = use(k, saved->name);
    }
    /* Also of an empty keyspace: an interrupted restore may have left elements without a key. */
    if (code == EXIT_OK) code = command(k, saved->mode == KV_MODE_AP ? KV_OP_DBSIZE : KV_OP_FLUSHDB, NULL, 0, &result);
    if (code == EXIT_OK) code = backup_load(k, &r->dir, &r->bar, &r->bytes);
    const struct kv_keyspace *current = code == EXIT_OK ? kv_client_keyspace(kv_client_of(k->kv)) : NULL;
    if (current == NULL || saved->feed_ms == 0 || current->feed_ms != 0) return code;
    struct kv_keyspace wanted = *saved;
    wanted.id = current->id;
    wanted.alters_feed = true;
    return define(k, KV_OP_KSALTER, &wanted);
}

static int plan(struct restore *r, const char *path)
{
    int code = backup_check(r->k, &r->dir, path);
    if (code != EXIT_OK) return code;
    r->saved_count = (uint32_t)backup_dir_count(&r->dir, "keyspaces");
    r->saved = kv_arena_alloc(&r->arena, (r->saved_count + 1) * sizeof *r->saved);
    if (r->saved == NULL) return EXIT_INTERNAL;
    for (uint32_t i = 0; i < r->saved_count; i++)
        if (!backup_dir_keyspace(&r->dir, i, &r->arena, &r->saved[i])) return backup_fail(r->k, &r->dir);
    code = check_level(r->k);
    if (code == EXIT_OK) code = backup_keyspaces(r->k, &r->arena, &r->present, &r->present_count);
    if (code == EXIT_OK) r->nodes = nodes_read(r->k, &r->node_count, &code);
    if (r->nodes == NULL) return code;
    code = EXIT_OK;
    for (uint32_t i = 0; code == EXIT_OK && i < r->saved_count; i++) code = check_target(r, &r->saved[i]);
    return code;
}

int backup_restore_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    struct restore r = {.k = k, .replaces = args_get(a, "force") != NULL};
    char chosen[sizeof k->keyspace];
    memcpy(chosen, k->keyspace, sizeof chosen);
    if (args_get(a, "keyspace") != NULL) return kvctl_usage(k, "restores all keyspaces, and takes no --keyspace");
    progress_start(&r.bar, k->progress, "restore", 0);
    int code = plan(&r, words[0]);
    for (uint32_t i = 0; code == EXIT_OK && i < r.saved_count; i++) {
        code = keyspace_restore(&r, &r.saved[i]);
        if (code != EXIT_OK) kvctl_say(k, "the restore is incomplete; next: run it again with --force");
    }
    progress_end(&r.bar);
    if (code == EXIT_OK) backup_report(k, &r.dir, "restored", progress_seconds(&r.bar));
    if (r.nodes != NULL) nodes_free(r.nodes, r.node_count);
    backup_dir_close(&r.dir);
    kv_arena_free(&r.arena);
    kvctl_close(k);
    memcpy(k->keyspace, chosen, sizeof chosen);
    return code;
}

/* ---- rebuild ---- */

/* Runs the kvlog beside this program, or else the one in PATH. Returns its exit code, or -1. */
static int kvlog_backup(struct kvctl *k, const char *data, const char *backup)
{
    char path[PATH_MAX + sizeof "kvlog"] = "";
    char *slash = readlink("/proc/self/exe", path, PATH_MAX - 1) > 0 ? strrchr(path, '/') : NULL;
    if (slash != NULL) memcpy(slash + 1, "kvlog", sizeof "kvlog");
    if (slash == NULL || access(path, X_OK) != 0) memcpy(path, "kvlog", sizeof "kvlog");
    char *argv[] = {path, strdup("backup"), strdup(data), strdup(backup), NULL};
    pid_t pid;
    int status = 0, err = ENOMEM;
    if (argv[1] != NULL && argv[2] != NULL && argv[3] != NULL)
        err = posix_spawnp(&pid, path, NULL, NULL, argv, environ);
    if (err == 0 && waitpid(pid, &status, 0) != pid) err = errno;
    for (int i = 1; i <= 3; i++) free(argv[i]);
    if (err != 0) kvctl_say(k, "cannot run kvlog: %s", strerror(err));
    return err == 0 && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

int backup_rebuild_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)count;
    int salvaged = kvlog_backup(k, words[0], words[1]);
    if (salvaged != 0 && salvaged != KVLOG_DAMAGED) return EXIT_INTERNAL;
    int code = backup_restore_run(k, a, words + 1, 1);
    if (code != EXIT_OK) kvctl_say(k, "the survivor's data is saved; next: kvctl backup restore %s", words[1]);
    return code;
}
