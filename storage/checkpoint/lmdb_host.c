#include "storage/checkpoint/lmdb_host.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <lmdb.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "storage/checkpoint/checkpoint_lmdb.h"

/* ---- version and file system ---- */

/* The development line of 1.0 calls itself 0.9.90, and already has the other page layout. */
bool lmdb_version_is_supported(int major, int minor, int patch)
{
    return major == 0 && minor == 9 && patch < 90;
}

bool lmdb_handles_large_pages(void)
{
    int patch = 0;
    (void)mdb_version(NULL, NULL, &patch);
    return patch >= 30;
}

const char *lmdb_remote_file_system(uint32_t type)
{
    static const uint32_t cifs = 0xFF534D42, smb2 = 0xFE534D42;
    if (type == NFS_SUPER_MAGIC) return "NFS";
    return type == cifs || type == smb2 ? "SMB" : NULL;
}

enum kv_err checkpoint_lmdb_check_version(char *why, size_t why_size)
{
    int major = 0, minor = 0, patch = 0;
    (void)mdb_version(&major, &minor, &patch);
    if (lmdb_version_is_supported(major, minor, patch)) return KV_OK;
    if (why != NULL)
        (void)snprintf(why, why_size, "LMDB %d.%d.%d has another file format; next: build and run with LMDB 0.9", major,
                       minor, patch);
    return KV_VERSION;
}

enum kv_err checkpoint_lmdb_check_host(const char *directory, char *why, size_t why_size)
{
    char state[4096];
    struct statfs disk;
    (void)snprintf(state, sizeof state, "%s/state", directory); /* it may be a link or a mount point */
    bool is_known = statfs(state, &disk) == 0 || statfs(directory, &disk) == 0;
    const char *remote = is_known ? lmdb_remote_file_system((uint32_t)disk.f_type) : NULL;
    if (remote == NULL) return checkpoint_lmdb_check_version(why, why_size);
    (void)snprintf(why, why_size, "data directory %s is on %s, where LMDB can lose data; next: move it to a local disk",
                   directory, remote);
    return KV_BAD_ARGUMENT;
}

/* ---- address space ---- */

#define MAP_BYTES_DEFAULT_MIN (UINT64_C(1) << 40) /* a disk may be enlarged while the node runs */
#define MAP_BYTES_MAX         (UINT64_C(1) << 46)
#define MAP_BYTES_MIN         (UINT64_C(16) << 20)

/* Room for the file, for its copy, and as much again for everything else. */
static bool maps_fit(uint64_t bytes)
{
    enum { MAPS = 3 };
    void *maps[MAPS];
    int count = 0;
    for (; count < MAPS; count++) {
        maps[count] = mmap(NULL, bytes, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        if (maps[count] == MAP_FAILED) break;
    }
    for (int i = 0; i < count; i++) munmap(maps[i], bytes);
    return count == MAPS;
}

uint64_t lmdb_map_bytes(const char *directory, uint64_t wanted_bytes, uint64_t file_bytes)
{
    uint64_t bytes = wanted_bytes, least_bytes = MAP_BYTES_MIN + file_bytes + file_bytes / 4;
    if (bytes == 0) {
        struct statfs disk;
        uint64_t disk_bytes = statfs(directory, &disk) == 0 ? disk.f_blocks * (uint64_t)disk.f_frsize : 0;
        for (bytes = MAP_BYTES_DEFAULT_MIN; bytes < MAP_BYTES_MAX && bytes / 2 < disk_bytes;) bytes *= 2;
    }
    while (bytes > least_bytes && !maps_fit(bytes)) {
        bytes = bytes / 4 * 3 / MAP_BYTES_MIN * MAP_BYTES_MIN;
        if (bytes < least_bytes) bytes = least_bytes;
    }
    return bytes;
}

/* ---- files ---- */

/* As mdb_env_init_meta() writes it; lmdb_walk.c describes the layout. */
static void meta_page_write(uint8_t *page, uint64_t number)
{
    enum { META = 16, FREE_DB = META + 24, DB_BYTES = 48, DB_ROOT = 40, PAGE_META = 0x08, DATA_VERSION = 1 };
    le64_put(page, number);
    le16_put(page + 10, PAGE_META);
    le32_put(page + META, 0xBEEFC0DE);
    le32_put(page + META + 4, DATA_VERSION);
    le64_put(page + META + 16, MAP_BYTES_MIN);
    le32_put(page + FREE_DB, CHECKPOINT_PAGE_BYTES);
    le16_put(page + FREE_DB + 4, MDB_INTEGERKEY);
    le64_put(page + FREE_DB + DB_ROOT, UINT64_MAX);
    le64_put(page + FREE_DB + DB_BYTES + DB_ROOT, UINT64_MAX);
    le64_put(page + FREE_DB + 2 * DB_BYTES, 1); /* the last page in use */
}

static int meta_pages_write(int file)
{
    uint8_t pages[2][CHECKPOINT_PAGE_BYTES] = {{0}};
    meta_page_write(pages[0], 0);
    meta_page_write(pages[1], 1);
    ssize_t written = pwrite(file, pages, sizeof pages, 0);
    if (written == (ssize_t)sizeof pages) return 0;
    int code = written < 0 ? errno : ENOSPC;
    return ftruncate(file, 0) == 0 ? code : errno; /* half a file would count as damaged */
}

int lmdb_data_file_prepare(const char *path)
{
    struct stat st;
    int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0) return errno;
    int code = fstat(file, &st) == 0 ? 0 : errno;
    if (code == 0 && st.st_size == 0) code = meta_pages_write(file);
    close(file);
    return code;
}

/* btrfs needs a new block for each write, unless the file is marked while it is empty. */
static void copy_on_write_disable(int file)
{
    struct statfs disk;
    int flags = 0;
    if (fstatfs(file, &disk) != 0 || (uint32_t)disk.f_type != BTRFS_SUPER_MAGIC) return;
    if (ioctl(file, FS_IOC_GETFLAGS, &flags) != 0 || (flags & FS_NOCOW_FL) != 0 || ftruncate(file, 0) != 0) return;
    flags |= FS_NOCOW_FL;
    (void)ioctl(file, FS_IOC_SETFLAGS, &flags);
}

/* LMDB hands out the lowest free slot. On a disk that is full already, the one block that an existing lock file has
 * must do. */
int lmdb_lock_file_prepare(const char *path, uint32_t *readers)
{
    enum { FILE_BYTES = 32 << 10, FILE_BYTES_MIN = 4 << 10, HEADER_BYTES_MAX = 256, SLOT_BYTES = 64 };
    int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0) return errno;
    copy_on_write_disable(file);
    uint32_t bytes = FILE_BYTES;
    int code = posix_fallocate(file, 0, bytes);
    if (code == ENOSPC || code == EDQUOT) {
        bytes = FILE_BYTES_MIN;
        code = posix_fallocate(file, 0, bytes);
    }
    close(file);
    *readers = (bytes - HEADER_BYTES_MAX) / SLOT_BYTES;
    return code;
}
