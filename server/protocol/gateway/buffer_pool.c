#include "server/protocol/gateway/buffer_pool.h"

#include <stdlib.h>

#include "client/env/env.h"

constexpr uint64_t SWEEP_NS = KV_SECONDS(1);
constexpr uint32_t SWEEPS = 2;

void buffer_pool_put(struct buffer_pool *p, struct kv_buf *b, size_t bytes_max)
{
    if (b->size != 0 || b->capacity <= BUFFER_POOL_SMALL_BYTES || p->sweeps_left == 0) return;
    if (bytes_max > BUFFER_POOL_BYTES_MAX) bytes_max = BUFFER_POOL_BYTES_MAX;
    if (p->count == BUFFER_POOL_BLOCKS_MAX || p->bytes + b->capacity > bytes_max) return;
    p->blocks[p->count++] = (struct buffer_block){b->data, b->capacity};
    p->bytes += b->capacity;
    b->data = nullptr;
    b->start = b->capacity = 0;
}

static struct buffer_block take(struct buffer_pool *p, struct buffer_block *at)
{
    struct buffer_block block = *at;
    assert(p->count > 0 && p->bytes >= block.capacity);
    p->bytes -= block.capacity;
    *at = p->blocks[--p->count];
    return block;
}

void buffer_pool_reserve(struct buffer_pool *p, struct kv_buf *b, size_t size, size_t capacity_max)
{
    size_t needed = b->size + size;
    if (needed <= BUFFER_POOL_SMALL_BYTES || needed <= b->capacity || b->failed) return;
    p->sweeps_left = SWEEPS;
    if (p->count == 0) return;
    struct buffer_block *best = nullptr;
    for (struct buffer_block *at = p->blocks; at < p->blocks + p->count; at++) {
        bool fits = at->capacity >= needed && at->capacity <= capacity_max;
        if (fits && (best == nullptr || at->capacity > best->capacity)) best = at;
    }
    if (best == nullptr) { /* Blocks of the wrong size must not keep those of the right size out. */
        free(take(p, p->blocks).data);
        return;
    }
    struct buffer_block block = take(p, best);
    if (b->size > 0) memcpy(block.data, b->data + b->start, b->size);
    free(b->data);
    b->data = block.data;
    b->capacity = block.capacity;
    b->start = 0;
}

void buffer_pool_tick(struct buffer_pool *p, uint64_t now_ns)
{
    if (now_ns < p->sweep_ns) return;
    p->sweep_ns = now_ns + SWEEP_NS;
    if (p->sweeps_left > 0 && --p->sweeps_left == 0) buffer_pool_free(p);
}

void buffer_pool_free(struct buffer_pool *p)
{
    while (p->count > 0) free(p->blocks[--p->count].data);
    p->bytes = 0;
}
