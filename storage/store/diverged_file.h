#ifndef STORAGE_DIVERGED_FILE_H
#define STORAGE_DIVERGED_FILE_H
#include <string.h>

/* The two files of a replica that was set aside. NAME is diverged-GROUP-TERM-INDEX, after the last entry of its log.
 *
 *   NAME.rows  A snapshot file (snapshot_file.h). It is put in place last.
 *   NAME.tail  The entries behind that snapshot, which may be committed too. Little-endian:
 *              u64 index, u64 term, u32 size and the bytes of each, then the XXH3-64 of all that. */
#define DIVERGED_PREFIX "diverged-"
#define DIVERGED_ROWS   ".rows"
#define DIVERGED_TAIL   ".tail"
constexpr size_t DIVERGED_ENTRY_HEADER_BYTES = 20;

static inline bool diverged_is_rows_file(const char *name)
{
    const char *suffix = strrchr(name, '.');
    return strncmp(name, DIVERGED_PREFIX, strlen(DIVERGED_PREFIX)) == 0 && suffix != nullptr &&
           strcmp(suffix, DIVERGED_ROWS) == 0;
}
#endif
