#ifndef STORAGE_CHECKPOINT_LMDB_H
#define STORAGE_CHECKPOINT_LMDB_H
#include "storage/checkpoint/checkpoint.h"

struct checkpoint_lmdb_findings {
    bool was_mended;    /* the list of free pages was damaged, and has been replaced */
    bool has_only_copy; /* of some partition, as far as the marks can be read */
};
struct checkpoint_lmdb_options {
    const char *directory;
    uint64_t map_bytes;   /* the most address space to claim; 0: enough for the disk */
    uint64_t run_records; /* of idempotency records, about (lmdb_runs.h); 0 = 128 Ki */
    /* Whether a row is what was written, from what stands in it; NULL: any is. */
    bool (*is_intact)(enum store_class class, struct kv_slice key, struct kv_slice value);
    struct checkpoint_lmdb_findings *findings; /* out, also after KV_CORRUPT. NULL: nothing is mended */
};
/* KV_VERSION if the LMDB in use has another file format than 0.9. `why` may be NULL. */
enum kv_err checkpoint_lmdb_check_version(char *why, size_t why_size);
/* The same, and KV_BAD_ARGUMENT if the directory is on a remote file system. It writes nothing. */
enum kv_err checkpoint_lmdb_check_host(const char *directory, char *why, size_t why_size);
/* The checkpoint in one LMDB environment: `DIRECTORY/state/` (data.mdb, lock.mdb), flags
 * MDB_NOTLS | MDB_NORDAHEAD | MDB_NOMEMINIT, synced at commit. KV_CORRUPT,
 * KV_VERSION, KV_IO, KV_NO_SPACE.
 * The file is walked first, so that LMDB meets no damaged page (R21): KV_CORRUPT says in `why`
 * (may be NULL) what is wrong where. A few rows that are not intact do not fail it: see
 * checkpoint_ops.rotten. Nor does damage to the list of free pages alone, which is mended. */
enum kv_err checkpoint_lmdb_create(const struct checkpoint_lmdb_options *o, struct checkpoint **out, char *why,
                                   size_t why_size);
struct checkpoint_lmdb_summary {
    uint32_t format; /* as stored, so possibly 1; 0: it cannot be read */
    bool has_groups; /* there is a mark or tombstone of a group, or damage that may hide one */
};
/* Reads the summary of `DIRECTORY/state/` without LMDB, so that no file is created or changed. Nobody may be writing
 * it. A missing state is empty, and a damaged one gives what can be read. Errors: KV_VERSION, KV_DENIED, KV_IO,
 * KV_NO_MEMORY. */
enum kv_err checkpoint_lmdb_summarize(const char *directory, struct checkpoint_lmdb_summary *out);
/* A byte written here (and synced) makes the next start read everything: for the handler of a
 * crash, which may have happened inside LMDB. Open as long as the checkpoint. */
int checkpoint_lmdb_suspect_fd(const struct checkpoint *c);
/* Renames a damaged `state` to the first unused `name` of state.damaged, state.damaged.2, and so on, with a copy of the
 * store's log in it. The next create begins with an empty one, and every replica of this node is rebuilt. */
enum { CHECKPOINT_ASIDE_NAME_BYTES = 32 };
enum kv_err checkpoint_lmdb_set_aside(const char *directory, char name[CHECKPOINT_ASIDE_NAME_BYTES]);
#endif
