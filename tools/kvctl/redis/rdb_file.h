#ifndef KVCTL_RDB_FILE_H
#define KVCTL_RDB_FILE_H
#include "tools/kvctl/kvctl.h"

/* `kvctl import` and `kvctl export` for RDB files. */

/* Whether --format or else the extension says RDB. */
bool rdb_file_is_named(const struct args *a, const char *path);
/* The same, or the file begins as an RDB file does. Leaves the file at its start. */
bool rdb_import_is_wanted(const struct args *a, const char *path, FILE *file);
/* Returns an exit code. `journey_path` is NULL if the file can be read only once. */
int rdb_import(struct kvctl *k, const struct args *a, const char *path, FILE *file, const char *journey_path);

struct rdb_export {
    struct kvctl *k;
    const char *path; /* for messages */
    FILE *out;
    const struct kv_scan_options *options;
    uint64_t keys, bytes; /* results */
    double seconds;
};
/* Returns an exit code. Does not flush `out`. */
int rdb_export(struct rdb_export *e, const struct args *a);

/* Opens a file without a name in TMPDIR. NULL: said why. */
FILE *rdb_spool_open(const struct kvctl *k);
/* Refuses the first of these options, ended by NULL, that was given. Returns an exit code. */
int rdb_options_refuse(const struct kvctl *k, const struct args *a, const char *const *names, const char *why);
#endif
