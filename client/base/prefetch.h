#ifndef KV_PREFETCH_H
#define KV_PREFETCH_H

/* Starts to load the cache line at `address`, which need not be valid.
 *
 * To gcc a bare __builtin_prefetch has no effect: a function that does nothing else counts as pure,
 * and calls of it are deleted without a word. The empty asm is the effect that keeps them. */
static inline void kv_prefetch(const void *address)
{
    __builtin_prefetch(address);
    __asm__ volatile("");
}
#endif
