#ifndef TOOLS_KVLOG_H
#define TOOLS_KVLOG_H
#include <stdio.h>

#include "storage/checkpoint/checkpoint.h"
#include "storage/disk/disk.h"
#include "storage/checkpoint/lmdb_walk.h"
#include "storage/log/log.h"

enum {
    KVLOG_OK = 0,
    KVLOG_FAILED = 1,
    KVLOG_USAGE = 2,
    KVLOG_DAMAGED = 4,
    KVLOG_STORES_MAX = 16, /* of a directory that a release before 0.4.0 wrote, and that was never merged */
    KVLOG_PATH_BYTES = 4096
};

struct kvlog { /* one store, opened for looking */
    char directory[KVLOG_PATH_BYTES];
    char place[KVLOG_PATH_BYTES]; /* in front of the names of its files: "", "worker-1/"; of several nodes, the path */
    char state_file[KVLOG_PATH_BYTES + 16];
    struct disk_uv *uv;
    struct disk *disk;
    uint64_t store_id;             /* 0: the identity file does not say */
    uint32_t node_id;
    bool is_unmerged;       /* a worker-K/ inside the data directory that was named */
    bool is_set_aside;      /* a state.damaged */
    bool is_diverged;       /* It stands for the files diverged-* of the directory, and shares its `disk`. */
    uint8_t cluster_id[16]; /* all zero: the directory does not say */
};

/* Every record of the log and every mark of the checkpoint, one line each. group NULL: of all. */
int kvlog_dump(struct kvlog *k, const uint32_t *group);
/* One line for each thing that is wrong, and where; then a summary. */
int kvlog_verify(struct kvlog *k);

/* state.c: every page of state/data.mdb, one line each; damage among them. */
int kvlog_pages(struct kvlog *k);
/* Calls `each` with the marks that can be read. */
enum kv_err kvlog_marks(const struct kvlog *k, void (*each)(void *context, const struct checkpoint_mark *m),
                        void *context);
/* One line for each thing wrong in state/data.mdb; how many there are in `*count`. */
enum kv_err kvlog_state(struct kvlog *k, uint64_t *count);
void kvlog_damage_print(FILE *to, const struct kvlog *k, const struct lmdb_damage *d); /* a line: where, what, which keys were there */
/* salvage.c: every row that can be read in any of the stores, the log behind the checkpoint included, as JSON lines to
 * stdout in the format of kvctl export; on stderr what is lost, and where. `keyspace`: name or id; NULL: default.
 * If the last store `is_diverged`, it only adds the keys that the others lack, unless `prefers_diverged`. */
int kvlog_salvage(struct kvlog *stores, uint32_t count, const char *keyspace, bool prefers_diverged);
/* The same rows, of all keyspaces, as a backup in the directory `path`. The stores may be of several nodes. */
int kvlog_backup(struct kvlog *stores, uint32_t count, const char *path);
/* Up to `room` bytes of a file of the store; 0: it cannot be read. */
size_t kvlog_file_read(const struct kvlog *k, const char *name, uint8_t *bytes, size_t room);
/* Printable bytes as they are, others as \xNN, at most 64 of them; `size` 270 holds any. */
void kvlog_key_text(struct kv_slice key, char *out, size_t size);

/* diverged.c: the replicas that a node has set aside (server/replica/group/diverged.h), read as one store. */
bool kvlog_has_diverged(const struct kvlog *k);
/* As lmdb_walk(), with plain rows. Damage is told for each file that cannot be read to its end. */
enum kv_err kvlog_diverged_walk(const struct kvlog *k, struct lmdb_walk *w);
/* Calls `each` for the entries behind the rows, and counts in *lost the files that it had to leave out. */
enum kv_err kvlog_diverged_scan(const struct kvlog *k, void (*each)(void *context, const struct log_record *r),
                                void *context, uint64_t *lost);

/* describe.c: "SET user:1 (2 arguments)"; KV_MALFORMED or KV_VERSION if it cannot be read. */
enum kv_err kvlog_describe(uint32_t group, struct kv_slice entry, char *out, size_t size);
struct store_op;
bool kvlog_ap_change(struct kv_slice entry, struct store_op *out); /* of STORE_GROUP_AP; false: it does not parse */
#endif
