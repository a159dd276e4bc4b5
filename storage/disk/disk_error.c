#include <errno.h>

#include "storage/disk/disk.h"

enum kv_err disk_error(int code)
{
    switch (code) {
    case ENOENT: return KV_NOT_FOUND;
    case ENOSPC:
    case EDQUOT:
    case EFBIG: return KV_NO_SPACE;
    case EMFILE:
    case ENFILE: return KV_NO_FILES;
    case ENOMEM: return KV_NO_MEMORY;
    case EACCES:
    case EPERM:
    case EROFS: return KV_DENIED;
    default: return KV_IO;
    }
}

const char *disk_error_text(enum kv_err err)
{
    if (err == KV_NOT_FOUND) return "no such file";
    if (err == KV_DENIED) return "permission denied, or a read-only file system";
    if (err == KV_NO_SPACE) return "the device is full, or a quota or file size limit is reached";
    return kv_err_text(err);
}

bool disk_error_is_shortage(enum kv_err err)
{
    return err == KV_NO_SPACE || err == KV_NO_FILES || err == KV_NO_MEMORY || err == KV_MAP_FULL;
}
