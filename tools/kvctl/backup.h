#ifndef KVCTL_BACKUP_H
#define KVCTL_BACKUP_H
#include "tools/kvctl/backup_dir.h"
#include "tools/kvctl/worker_call.h"

/* kvctl backup (docs/backup.md):
 *
 *   backup.c          create and verify
 *   backup_cut.c      brings all workers to one cut
 *   backup_restore.c  restore and rebuild: checks and keyspaces
 *   backup_load.c     sends records to the cluster */
int backup_create_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_verify_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_restore_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);
int backup_rebuild_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count);

/* Functions that return an exit code have explained it. */
int backup_fail(const struct kvctl *k, const struct backup_dir *d);
int backup_check(struct kvctl *k, struct backup_dir *d, const char *path); /* opens it, and reads all of it */
void backup_report(const struct kvctl *k, const struct backup_dir *d, const char *verb, double seconds);
int backup_keyspaces(struct kvctl *k, struct kv_arena *arena, struct kv_keyspace **out, uint32_t *count);

struct cut_range { /* a partition, and the worker that has it pinned */
    struct kv_key from, to;
    uint64_t bytes;
    struct worker_call *source;
};
struct cut {
    struct kvctl *k;
    char id[24];
    struct worker_call *workers; /* of the nodes that answered */
    uint32_t worker_count;
    uint32_t absent[KV_NODES_MAX], absent_count; /* the other nodes */
    struct cut_range *ranges;                    /* in key order; they cover all CP keyspaces */
    uint32_t range_count;
    struct kv_arena arena;
    struct kv_keyspace *keyspaces;
    uint32_t keyspace_count;
    double renewed;
};
int cut_make(struct kvctl *k, struct cut *c);
void cut_renew(struct cut *c); /* often: keeps the workers from giving up while others are read */
void cut_end(struct cut *c);   /* also after a failure */

/* Loads the files of one keyspace, which `k` is open for. *bytes counts what has been sent. */
struct progress;
int backup_load(struct kvctl *k, struct backup_dir *d, struct progress *bar, uint64_t *bytes);
#endif
