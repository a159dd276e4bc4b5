#ifndef STORAGE_ROW_CACHE_H
#define STORAGE_ROW_CACHE_H
#include "storage/memtable/memtable.h"

/* A cache of rows and of misses, in a fixed amount of memory. It may forget anything at any time, but what it says is
 * what it was told last. Its owner must therefore report every change of a row. Rows have no `sub`, and `hash` is their
 * memtable_hash(). Not thread-safe. */
struct row_cache;

enum { ROW_CACHE_BYTES_MIN = 4096, ROW_CACHE_VALUE_BYTES_MAX = 16 << 10 };

struct row_cache *row_cache_create(size_t bytes); /* of rows and index together; NULL: no memory */
void row_cache_destroy(struct row_cache *c);      /* NULL is fine; on any thread */
size_t row_cache_bytes(const struct row_cache *c);
size_t row_cache_bytes_used(const struct row_cache *c); /* at most this much has been touched */

/* Gives an empty cache the rows of `previous`, which has none of its own. It answers from both until row_cache_move()
 * has taken them all. The cache owns `previous` meanwhile, and counts it as used. */
void row_cache_succeed(struct row_cache *c, struct row_cache *previous);
bool row_cache_is_moving(const struct row_cache *c);
/* Moves about `bytes_max` of those rows, and drops any that find no room. It ends values as row_cache_evict() does.
 * After the last row it returns `previous` to the caller, and otherwise NULL. */
struct row_cache *row_cache_move(struct row_cache *c, size_t bytes_max);

/* MEMTABLE_DELETED: the row does not exist. `value` is valid until that row is written, or row_cache_evict(). */
enum memtable_found row_cache_get(struct row_cache *c, uint32_t hash, enum store_class class, struct kv_slice key,
                                  struct kv_slice *value);
/* Adds a row that row_cache_get() did not know, if there is room. A NULL `value` stands for a miss. */
void row_cache_add(struct row_cache *c, uint32_t hash, enum store_class class, struct kv_slice key,
                   const struct kv_slice *value);
/* Reports a change; a NULL `value` is a deletion. It never adds a row. */
void row_cache_write(struct row_cache *c, uint32_t hash, enum store_class class, struct kv_slice key,
                     const struct kv_slice *value);
/* Forgets the rows of the range, and perhaps others of that class, in constant time. */
void row_cache_forget(struct row_cache *c, enum store_class class, struct kv_range range);
/* Frees a sixteenth of the cache for the rows that are added until the next call. */
void row_cache_evict(struct row_cache *c);

/* Prefetch the place in the index, and once that has come, the row. False: it is not cached. */
void row_cache_hint(const struct row_cache *c, uint32_t hash);
bool row_cache_hint_row(const struct row_cache *c, uint32_t hash);
#endif
