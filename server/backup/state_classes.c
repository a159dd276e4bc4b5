#include "server/backup/state_classes.h"

#include "server/backup/archive/protocol.h"
#include "server/commands/catalog/exec_access.h"
#include "server/commands/catalog/exec_directory.h"
#include "server/commands/catalog/exec_jobs.h"
#include "server/commands/catalog/exec_nodes.h"
#include "server/commands/catalog/exec_owners.h"
#include "server/commands/catalog/exec_scripts.h"
#include "server/commands/catalog/restore_record.h"

enum state_saving state_of_class(enum store_class class)
{
    switch (class) {
    case STORE_DATA:
    case STORE_ELEMENTS:
    case STORE_AP: return STATE_KEYS;
    case STORE_DEDUP: return STATE_KEYED_RECORDS; /* the others answer resends on connections that a restore ends */
    case STORE_LOCKS:                             /* at a cut, no transaction that holds one has committed */
    case STORE_FEED: return STATE_LEFT_OUT;       /* its cursors name this cluster's partitions */
    case STORE_CLASSES: break;
    }
    return STATE_UNKNOWN;
}

/* The first match counts. A name that ends with '/' is a prefix. */
static const struct catalog_class {
    const char *name;
    enum state_saving saving;
} catalog_classes[] = {
    {"k/", STATE_KEYSPACE},
    {EXEC_ROW_KEYSPACE, STATE_LEFT_OUT},
    {EXEC_ROW_PARTITION, STATE_LEFT_OUT},
    {EXEC_ROW_NAMES, STATE_LEFT_OUT},
    {EXEC_ROW_HIDDEN, STATE_LEFT_OUT},
    {EXEC_ROW_RESTORES, STATE_LEFT_OUT},
    {EXEC_ROW_IDS, STATE_LEFT_OUT},
    {EXEC_ROW_UNDO, STATE_LEFT_OUT},
    {EXEC_ROW_NODES, STATE_LEFT_OUT},
    {"n/", STATE_LEFT_OUT},
    {"t/", STATE_LEFT_OUT},
    {"a/merge", STATE_LEFT_OUT},
    {EXEC_ROW_OWNERS_PREFIX, STATE_LEFT_OUT},
    {EXEC_ROW_ADOPTED, STATE_LEFT_OUT},
    {ARCHIVE_NOTE_ARCHIVER, STATE_LEFT_OUT},
    {ARCHIVE_NOTE_STANDBY, STATE_LEFT_OUT},
    {ARCHIVE_ROLE_ROWS, STATE_LEFT_OUT},
    {ARCHIVE_NOTE_REPLAYS, STATE_LEFT_OUT},
    {EXEC_ROW_ACCESS, STATE_ACCESS},
    {EXEC_ROW_JOBS, STATE_LEFT_OUT},
    {"j/on/", STATE_LEFT_OUT},
    {"j/", STATE_JOB},
    {EXEC_ROW_SCRIPTS, STATE_LEFT_OUT},
    {EXEC_ROW_SCRIPTS "/q/", STATE_LEFT_OUT},
    {EXEC_ROW_SCRIPTS "/s/", STATE_SCRIPT},
    {EXEC_ROW_SCRIPTS "/t/", STATE_SCRIPT_TICKET},
    {EXEC_ROW_FUNCTIONS, STATE_LIBRARIES},
};

enum state_saving state_of_catalog_row(struct kv_slice user_key)
{
    for (size_t i = 0; i < sizeof catalog_classes / sizeof catalog_classes[0]; i++) {
        struct kv_slice name = kv_str(catalog_classes[i].name);
        bool is_prefix = name.data[name.size - 1] == '/' && user_key.size > name.size;
        if (kv_slice_eq(name, is_prefix ? kv_slice(user_key.data, name.size) : user_key))
            return catalog_classes[i].saving;
    }
    return STATE_UNKNOWN;
}
