#ifndef KV_ENV_FILTER_H
#define KV_ENV_FILTER_H
#include "client/base/buf.h"
#include "client/base/err.h"

/* A transformation of an accepted connection's bytes, such as TLS. The env calls it on the thread that has the socket,
 * so its owner must not touch it between accept() and on_close().
 *
 * The owner reads and writes plain bytes. It gets on_open() when the handshake is complete. When the peer ends its
 * stream, on_bytes() comes once with no bytes, so the listener must allow half-closing. It also comes, with `why` set,
 * after input that the filter refuses. The owner should then make a write that `is_last`, and close when it is done. */
struct env_filter { /* embed it */
    const struct env_filter_ops *ops;
};

struct env_filter_ops {
    /* Appends to `plain` what these bytes of the peer complete. KV_CLOSED: the peer has finished; KV_MALFORMED, with a
     * static `why`. It is not called after either. */
    enum kv_err (*open)(struct env_filter *f, struct kv_slice bytes, struct kv_buf *plain, const char **why);
    /* Appends to `out` its own pending messages and `plain`, transformed; if `is_last`, also the end of the stream,
     * once. Sets out->failed on an error. */
    void (*seal)(struct env_filter *f, struct kv_slice plain, bool is_last, struct kv_buf *out);
    size_t (*pending_bytes)(struct env_filter *f); /* of its own messages, which wait for seal() */
    bool (*is_established)(struct env_filter *f);
};
#endif
