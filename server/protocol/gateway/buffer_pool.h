#ifndef SERVER_GATEWAY_BUFFER_POOL_H
#define SERVER_GATEWAY_BUFFER_POOL_H
#include "client/base/buf.h"

/* Large output buffers that connections have finished with. Freed memory of that size goes back to the kernel, so
 * without the pool every large reply would fault its pages in again. */
constexpr size_t BUFFER_POOL_SMALL_BYTES = 64 << 10; /* A buffer up to this size is not pooled. */
constexpr size_t BUFFER_POOL_BYTES_MAX = 32 << 20;
constexpr uint32_t BUFFER_POOL_BLOCKS_MAX = 64;

struct buffer_pool { /* A zeroed pool is empty. */
    struct buffer_block {
        uint8_t *data; /* The pool owns this memory. */
        size_t capacity;
    } blocks[BUFFER_POOL_BLOCKS_MAX];
    uint32_t count;
    size_t bytes;
    uint32_t sweeps_left; /* The pool is emptied after so many sweeps. At 0, it accepts no blocks. */
    uint64_t sweep_ns;
};

/* Takes the memory of `b`, if that is empty and large, blocks are in demand, and the pool then holds
 * at most `bytes_max`. */
void buffer_pool_put(struct buffer_pool *p, struct kv_buf *b, size_t bytes_max);
/* Moves `b` into the largest block of at most `capacity_max` bytes, if it needs one to take `size` more bytes. Without
 * such a block, `b` stays as it is and grows by itself. */
void buffer_pool_reserve(struct buffer_pool *p, struct kv_buf *b, size_t size, size_t capacity_max);
/* Frees the blocks once none has been needed for one or two seconds. */
void buffer_pool_tick(struct buffer_pool *p, uint64_t now_ns);
void buffer_pool_free(struct buffer_pool *p); /* The pool stays usable. */
#endif
