#ifndef SERVER_GATE_RESP_PREFETCH_H
#define SERVER_GATE_RESP_PREFETCH_H
#include "server/protocol/gateway/gate.h"

/* Prefetches the rows of the reads at the start of `in`, which begins with a command. It changes no result. Returns
 * after how many bytes it is worth calling again. */
size_t resp_prefetch(struct gate *g, struct kv_slice in);

enum { RESP_PREFETCH_READS_MAX = 16 };
/* The first keys of the reads at the start of `in`, and further ones of such as MGET.
 * Returns how many there are, and moves `in` behind those reads. */
uint32_t resp_read_keys_take(struct kv_slice *in, struct kv_slice keys[RESP_PREFETCH_READS_MAX]);
#endif
