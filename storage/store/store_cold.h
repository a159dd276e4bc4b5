#ifndef STORAGE_STORE_COLD_H
#define STORAGE_STORE_COLD_H
#include "storage/store/store.h"

constexpr uint32_t STORE_AHEAD_WAITING_MAX = 1024;

/* Has threads fetch the rows of these keys of STORE_DATA into the row cache, for reads that will run in this order.
 * Nobody waits for the rows. The first row that is not in memory is left out, because its read asks for it next.
 * Keys are ignored while STORE_AHEAD_WAITING_MAX rows wait for a thread. */
void store_warm_ahead(struct store *s, const struct kv_slice *keys, uint32_t count);
#endif
