#ifndef STORAGE_STORE_FOLD_H
#define STORAGE_STORE_FOLD_H
#include <stdbool.h>
#include <stdint.h>

struct store;

/* A number that changes whenever a checkpoint ends, and while one runs, with every few thousand rows that it writes or
 * deletes. Work that is repeated after a failure does not count. On the loop. */
uint64_t store_checkpoint_progress(const struct store *s);
bool store_is_checkpointing(const struct store *s); /* one has begun and not ended */
/* The group's rows in the active memtable may fill an LMDB transaction. It ends by itself, when the next checkpoint
 * begins. */
bool store_fills_transaction(const struct store *s, uint32_t group);
#endif
