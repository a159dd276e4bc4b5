#ifndef KVCTL_APPEND_ONLY_H
#define KVCTL_APPEND_ONLY_H
#include "tools/kvctl/kvctl.h"

/* Redis's append-only files. Their directory holds a manifest, a base in RDB format, and files with all later commands.
 * Import takes none of them, because the base alone is stale. */

/* Whether the path names such a file or directory, or a directory that contains one. */
bool append_only_is_named(const char *path);
/* Whether this property of an RDB file says that it is a base. */
bool append_only_is_marked(struct kv_slice name, struct kv_slice value);
/* Explains how to get a complete RDB file, and returns the exit code. */
int append_only_refuse(const struct kvctl *k, const char *path);
/* Warns if append-only files beside the RDB file were written after it. */
void append_only_warn_if_newer(const struct kvctl *k, const char *path);
#endif
