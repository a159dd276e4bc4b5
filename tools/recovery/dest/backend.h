#ifndef KVCTL_DEST_BACKEND_H
#define KVCTL_DEST_BACKEND_H
#include "tools/recovery/dest/dest.h"

/* What keeps the bytes of a dest. Names are valid, and dest.c has done the encryption. Errors are those of dest.h. */
struct dest_range {
    uint64_t offset;
    size_t size; /* at least 1 */
};
struct dest_backend {
    enum kv_err (*open)(struct dest *d, const struct dest_options *o); /* sets d->state */
    void (*close)(struct dest *d);
    /* With `is_exclusive`, KV_CONFLICT: it exists, perhaps from an attempt of this call whose reply was lost. */
    enum kv_err (*write)(struct dest *d, const char *name, struct kv_slice bytes, bool is_exclusive);
    /* Appends to `out`, which is empty. `range` may be NULL; then KV_TOO_BIG if it is over DEST_STORED_BYTES_MAX. */
    enum kv_err (*read)(struct dest *d, const char *name, const struct dest_range *range, struct kv_buf *out);
    enum kv_err (*remove)(struct dest *d, const char *name);
    enum kv_err (*list)(struct dest *d, const struct dest_listing *l); /* `prefix` and `after` are not NULL */
    bool is_remote; /* Its calls wait for the network, so dest_begin() runs them in parallel. */
};
enum { DEST_STORED_BYTES_MAX = DEST_OBJECT_BYTES_MAX + 64 };

enum kv_err dest_open_on(struct dest *d, const struct dest_options *o, const struct dest_backend *backend);
enum kv_err dest_open_again(const struct dest *d, struct dest *out); /* for another thread */
bool dest_goes_on(struct dest *d);                                   /* asks `waiting` */
uint64_t dest_now_ms(void);                                          /* monotonic */
#endif
