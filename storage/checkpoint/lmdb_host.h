#ifndef STORAGE_LMDB_HOST_H
#define STORAGE_LMDB_HOST_H
#include <stdbool.h>
#include <stdint.h>

#include "storage/checkpoint/checkpoint.h"

/* What LMDB needs of its host: its own version, the file system, address space and its two files. Functions that
 * return int return 0 or an errno. */

/* Whether this is a version whose pages lmdb_walk.c and lmdb_ahead.c can read. */
bool lmdb_version_is_supported(int major, int minor, int patch);
/* Whether the LMDB in use splits pages over 4 KiB correctly. Before 0.9.30 it can fail with MDB_PAGE_FULL. */
bool lmdb_handles_large_pages(void);
/* The name of the file system with this statfs() type if it is a remote one, which LMDB forbids; else NULL. */
const char *lmdb_remote_file_system(uint32_t type);

/* The size of the map for the file in `directory`. It is `wanted_bytes`, or if that is 0, enough for the whole disk.
 * It is lower if the address space would not also hold a compaction's map and the rest of the process. */
uint64_t lmdb_map_bytes(const char *directory, uint64_t wanted_bytes, uint64_t file_bytes);

/* Writes an empty environment with pages of CHECKPOINT_PAGE_BYTES, unless the file has content. LMDB would choose the
 * kernel's page size for a new file, but keeps that of an existing one. */
int lmdb_data_file_prepare(const char *path);
/* Gives the lock file all its blocks. LMDB writes it through a shared mapping, where a hole means SIGBUS on a full
 * disk. Sets *readers to the number of reader slots that may be used. */
int lmdb_lock_file_prepare(const char *path, uint32_t *readers);
#endif
