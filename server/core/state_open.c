#include "server/core/state_open.h"

#include <stdio.h>

#include "storage/checkpoint/checkpoint_lmdb.h"
#include "storage/disk/disk.h"
#include "storage/format/stored_row.h"

enum kv_err state_open(const struct config *c, const char *directory, bool has_others, struct journal *j,
                       struct checkpoint **out, char *why, size_t why_size)
{
    char what[256] = "";
    struct checkpoint_lmdb_findings found = {0};
    struct checkpoint_lmdb_options o = {
        .directory = directory, .map_bytes = c->storage_map, .is_intact = stored_row_is_intact, .findings = &found};
    enum kv_err err = checkpoint_lmdb_create(&o, out, what, sizeof what);
    if (found.was_mended)
        JOURNAL(j, store, WARN, "state-mended", "what=\"%s/state: the list of free pages was damaged\"", directory);
    if (err == KV_CORRUPT && (c->node_count > 1 || has_others) && !found.has_only_copy) {
        char name[CHECKPOINT_ASIDE_NAME_BYTES] = "";
        err = checkpoint_lmdb_set_aside(directory, name);
        if (err != KV_OK) {
            (void)snprintf(why, why_size,
                           "%s/state is damaged, and cannot be set aside with a copy of the log: %s. Next: mend that; "
                           "or, if the other nodes serve all partitions, delete it",
                           directory, disk_error_text(err));
            return err;
        }
        JOURNAL(j, store, ERROR, "state-damaged",
                "what=\"%s\" action=\"all replicas are rebuilt from other nodes; the files are kept in %s/%s\"", what,
                directory, name);
        err = checkpoint_lmdb_create(&o, out, what, sizeof what);
    }
    if (err == KV_CORRUPT)
        (void)snprintf(why, why_size, "%s/%s; no other node has a copy. Next: kvlog salvage %s, or restore a backup",
                       directory, what[0] != '\0' ? what : "state: damaged", c->node_data);
    else if (err != KV_OK)
        (void)snprintf(why, why_size, "%s/state: %s", directory, what[0] != '\0' ? what : disk_error_text(err));
    return err;
}
