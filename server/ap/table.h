#ifndef SERVER_QUORUM_TABLE_H
#define SERVER_QUORUM_TABLE_H
#include "server/ap/summary.h"
#include "server/core/node.h"
#include "storage/store/store_iterator.h"

/* The rows of class STORE_AP on this node. Each change is one entry of the reserved log group STORE_GROUP_AP, without
 * Raft. It holds the row's after-image, so replay is idempotent. A change is visible at once, and durable when
 * `durable` has reached its index. */
enum { AP_STORED_HEADER_BYTES = 20 }; /* checksum, actor, stamp */

struct ap_stored {  /* the header is local: it is never sent to another node */
    uint64_t actor; /* under which this node wrote to the row; 0: none */
    uint64_t stamp; /* this node's clock when the row last changed */
    struct kv_slice row;
};

struct ap_table {
    struct worker *w;
    void (*synced)(struct ap_table *t); /* `durable` has grown */
    enum { AP_TABLE_ABSENT, AP_TABLE_WAITING, AP_TABLE_REPLAYING, AP_TABLE_READY } state;
    uint32_t generation; /* of the log group; above 1, an earlier one was damaged and its last changes are lost */
    uint64_t applied, durable, checkpointed;
    uint64_t rotten_reads; /* how often a row has failed its checksum */
    struct ap_summary summary;
    /* private */
    struct ap_batch *batches, *newest;
    struct kv_buf record;
    struct log_append creation;
    struct store_destroy destruction;
    struct log_fetch fetch;
    bool is_fetching;
};

void ap_table_open(struct ap_table *t);  /* `w` and `synced` are set */
void ap_table_close(struct ap_table *t); /* after store_close() */
/* Replays the log, replaces a damaged one, releases what is checkpointed, and creates the group if it `is_wanted`. */
void ap_table_tick(struct ap_table *t, bool is_wanted);
/* Whether users' writes may be taken: KV_OK, KV_BUSY or KV_NO_SPACE. A full disk still takes those that free space. */
enum kv_err ap_table_room(const struct ap_table *t, bool frees);

/* `out` is all zero if there is no row, and valid until the next change. KV_CORRUPT: the row is rotten; KV_IO. */
enum kv_err ap_table_get(struct ap_table *t, struct kv_slice key, struct ap_stored *out);
/* The next intact row. Errors as store_iterator_next(), but KV_BUSY if memory ran out. */
enum kv_err ap_table_next(struct ap_table *t, struct store_iterator *it, struct kv_slice *key, struct ap_stored *out);
/* Errors as store_append(); nothing has changed then. */
enum kv_err ap_table_put(struct ap_table *t, struct kv_slice key, const struct ap_stored *stored);
/* A put without its lookup. `old_row` is what ap_table_get() has just given for the key. */
enum kv_err ap_table_replace(struct ap_table *t, struct kv_slice key, struct kv_slice old_row,
                             const struct ap_stored *stored);
enum kv_err ap_table_delete(struct ap_table *t, struct kv_slice key);
enum kv_err ap_table_delete_range(struct ap_table *t, struct kv_range range);
#endif
