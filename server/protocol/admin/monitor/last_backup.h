#ifndef SERVER_ADMIN_MONITOR_LAST_BACKUP_H
#define SERVER_ADMIN_MONITOR_LAST_BACKUP_H
#include "server/core/node.h"

/* When the last backup of all keyspaces was complete. kvctl tells the nodes, and heartbeats carry the latest time to
 * those that were away. It is not in the log, so it needs no quorum and no feature level.
 *
 * The file `last-backup`, little-endian and replaced whole: u64 milliseconds since 1970, u64 XXH3-64 over that.
 * A damaged file counts as none. */
struct last_backup {
    struct worker *w;
    uint64_t time_ms; /* 0: none */
    uint64_t saved_ms, saving_ms;
    struct disk_request save;
    enum kv_err save_err;
    bool is_saving;
    struct request *asker; /* waits until time_ms is saved; NULL: none */
};

void last_backup_open(struct last_backup *b, struct worker *w); /* blocking */
/* 0: none, or one in the future, which a wrong clock has recorded and which would hide the lack of later backups. */
uint64_t last_backup_ms(const struct last_backup *b);
void last_backup_tick(struct last_backup *b); /* learns from heartbeats, and saves */
/* Records the present, and finishes `r` once that is on the disk. False: `r` has been refused. */
bool last_backup_record(struct last_backup *b, struct request *r);
#endif
