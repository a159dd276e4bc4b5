#include "storage/checkpoint/lmdb_sync.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/disk/disk_uv.h"

/* Of a large file the portions are larger: most of it is clean, and to ask about each part takes its time, too. */
enum { PORTION_BYTES_MIN = 256 << 10,
       PORTIONS_MAX = 1024,
       PORTIONS_NS_MAX = 500000000 };

static thread_local bool is_committing;

int lmdb_sync_commit(MDB_txn *txn)
{
    is_committing = true;
    int rc = mdb_txn_commit(txn);
    is_committing = false;
    return rc;
}

/* On a device that many keep busy each portion waits for its turn, and memtables wait for the commit: what half a second does not suffice for is left to the sync.
 * An error is told once for each open file: what fails here the sync behind it would not know of. */
static int write_in_portions(int file)
{
    struct stat st;
    if (fstat(file, &st) != 0) return -1;
    off_t portion = st.st_size / PORTIONS_MAX;
    if (portion < PORTION_BYTES_MIN) portion = PORTION_BYTES_MIN;
    uint64_t end_ns = disk_uv_now_ns() + PORTIONS_NS_MAX;
    for (off_t at = 0; at < st.st_size && disk_uv_now_ns() < end_ns; at += portion)
        if (sync_file_range(file, at, portion, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER) != 0)
            return errno == ENOSYS ? 0 : -1;
    return 0;
}

int fdatasync(int file)
{
    static _Atomic(int (*)(int)) next; /* the C library's, or that of a test which injects faults */
    int (*sync)(int) = next;
    if (sync == NULL) {
        *(void **)&sync = dlsym(RTLD_NEXT, "fdatasync");
        next = sync;
    }
    return is_committing && write_in_portions(file) != 0 ? -1 : sync(file);
}
