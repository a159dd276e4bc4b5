#ifndef SERVER_REPLICA_SNAPSHOT_ROOM_H
#define SERVER_REPLICA_SNAPSHOT_ROOM_H
#include "server/core/node.h"
#include "storage/store/snapshot_room.h"

/* Disk space for snapshots. The sender keeps a snapshot as a file, and so does the receiver until it has installed the
 * rows. A node that lacks the room gives up before its disk is full, and remembers that for kvctl doctor. */
struct snapshot_shortage {
    uint32_t group;
    uint64_t needed_bytes; /* A receiver needs at least so much. A sender does not know the size, and has 0 here. */
    uint64_t noted_ns;     /* A transfer last failed for lack of room at this time. 0 means that none has. */
};

/* Returns false for a while after an export of the group has found no room. */
struct group;
bool room_allows_export(const struct group *g);
/* Records how an export of the group has ended. */
void room_note_export(struct group *g, enum kv_err err);
/* Returns false, and notes the shortage, if the disk is sure to lack the room to receive and install a snapshot. */
bool room_allows_receiving(struct worker *w, uint32_t group, struct snapshot_need need);
/* Returns the shortage that has recently held up a snapshot, or nullptr. */
const struct snapshot_shortage *room_shortage(const struct worker *w);
#endif
