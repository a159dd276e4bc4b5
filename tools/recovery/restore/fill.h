#ifndef TOOLS_RECOVERY_RESTORE_FILL_H
#define TOOLS_RECOVERY_RESTORE_FILL_H
#include "tools/recovery/archive/link.h"

/* Copies the rows of a hidden keyspace into partitions that have no keys to lose. A restore does this where it cannot
 * exchange names: for the partitions that were given up, and below feature level 7. The partitions refuse commands
 * meanwhile, and go on doing so if it fails. */
enum fill_scope : uint8_t {
    FILL_CLOSED, /* only the partitions that wait for a restore */
    FILL_EMPTY,  /* all partitions, unless one that serves has a key */
    FILL_ALL,
};
struct fill_order {
    const struct kv_keyspace *target;
    uint32_t source;        /* 0: no rows */
    struct kv_key from, to; /* These bound the target's keys that are filled. */
    enum fill_scope scope;
};
enum kv_err fill_run(struct archive_link *l, const struct fill_order *o);
#endif
