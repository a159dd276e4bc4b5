#ifndef SERVER_MIGRATE_WORKER_MERGE_H
#define SERVER_MIGRATE_WORKER_MERGE_H
#include "server/core/journal.h"
#include "storage/store/offline.h"

/* Releases up to 0.3.0 could run several workers. Worker 0 had its store at the top of the data directory, and each
 * other worker K a complete one in the folder worker-K/. This merges them into the store at the top. */

struct worker_merge_options {
    const char *directory;      /* for messages */
    struct offline_options top; /* its node, poll and context also serve the other stores */
    bool has_peers;             /* the cluster has other nodes */
    struct journal *journal;
    /* The folders; they get top.context. What is opened stays so until that folder is removed or the merge returns.
     * open_disk creates nothing: KV_NOT_FOUND. open_state sets `why` on an error. */
    enum kv_err (*open_disk)(void *context, uint32_t worker, struct disk **out);
    enum kv_err (*open_state)(void *context, uint32_t worker, struct checkpoint **out, char *why, size_t why_size);
    /* Durably, and again after a crash in the middle. `is_damaged`: it gets another name instead. */
    enum kv_err (*remove)(void *context, uint32_t worker, bool is_damaged);
};

/* Blocking; before the store is opened. KV_OK: the directory has one store, perhaps as it had before. Every error sets
 * `why`, with a next step, and loses nothing: the next call goes on, as it does after a crash. Until it logs
 * `workers-merging` it has changed nothing; from then until it ends, earlier releases refuse the directory. */
enum kv_err worker_merge(const struct worker_merge_options *o, char *why, size_t why_size);
#endif
