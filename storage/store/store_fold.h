#ifndef STORAGE_STORE_FOLD_H
#define STORAGE_STORE_FOLD_H
#include <stdint.h>

struct store;

/* A number that changes whenever a checkpoint ends, and while one runs, with every few thousand rows that it writes or
 * deletes. Work that is repeated after a failure does not count. On the loop. */
uint64_t store_checkpoint_progress(const struct store *s);
#endif
