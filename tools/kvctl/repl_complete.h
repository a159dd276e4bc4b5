#ifndef KVCTL_REPL_COMPLETE_H
#define KVCTL_REPL_COMPLETE_H
#include "tools/kvctl/kvctl.h"

/* Appends to `out` what the last word of `line` can become, each with a NUL behind it: a command, an option, or the
 * name of a keyspace, for which it asks the cluster. Returns where in `line` that word begins. */
size_t repl_complete(struct kvctl *k, const char *line, struct kv_buf *out);
#endif
