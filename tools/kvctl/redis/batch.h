#ifndef KVCTL_BATCH_H
#define KVCTL_BATCH_H
#include "client/base/buf.h"
#include "client/kv_client.h"

/* Collects small strings, and hands them out in groups that one log entry can store. */
struct batch {
    struct kv_buf strings, bytes; /* private */
    size_t taken;                 /* private */
};

struct batch_group {
    enum kv_op op; /* MSET, or TXN if the keys have deadlines */
    uint32_t key_count;
    bool expires;
};

/* False: out of memory. */
bool batch_add(struct batch *b, struct kv_slice key, struct kv_slice value, uint64_t deadline_ms);
size_t batch_count(const struct batch *b);
bool batch_is_large(const struct batch *b);
/* Orders the strings by partition. A map that is out of date only makes their requests slower. */
void batch_sort(struct batch *b, const struct kv_client *client);
/* Fills two empty buffers with the next request: `args` with slices that point into `bytes`. Either may have failed.
 * The batch is empty after its last group. */
struct batch_group batch_take(struct batch *b, struct kv_buf *bytes, struct kv_buf *args);
void batch_free(struct batch *b);
#endif
