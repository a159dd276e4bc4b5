#ifndef STORAGE_LMDB_SYNC_H
#define STORAGE_LMDB_SYNC_H
#include <errno.h>
#include <lmdb.h>

/* LMDB ends a commit with one fdatasync() of all its pages. Thousands of them, from all over the file, are in the device's queue at
 * once then, and each sync of a log on that device waits behind them: 80 ms were seen, for a write that takes half of one. Here the
 * pages go out in portions, each waited for, before that sync finds little left to do. In all it takes no longer, or half a second at most.
 *
 * LMDB has no hook for it. But a program's own function stands for that of a shared library wherever any library calls it, as long as
 * they have the same name (ELF: symbol interposition), so lmdb_sync.c has an fdatasync(). Outside of such a commit it only hands on. */
int lmdb_sync_commit(MDB_txn *txn); /* mdb_txn_commit() */

/* Takes the result of a call that may have written pages: a commit, or a put or delete that spilled some. LMDB also
 * says EIO of a write that a full file system cut short, though no system call failed with it. That becomes ENOSPC:
 * the pages belong to nobody yet. Call it before anything else can change errno. */
static inline int lmdb_write_result(int rc)
{
    return rc == EIO && errno != EIO ? ENOSPC : rc;
}
#endif
