#ifndef STORAGE_SNAPSHOT_ROOM_H
#define STORAGE_SNAPSHOT_ROOM_H
#include "storage/disk/disk.h"

/* Snapshots leave some of the free disk space alone, so that the node keeps taking writes. This *spare* space is as
 * large as the reserve, or half of what is free on a disk that is nearly full. */

/* An export or an install checks the disk before each of its steps, because it cannot know how much it will write. */
struct snapshot_room {
    uint64_t reserve_bytes; /* The caller sets this field, and zeroes the others. */
    uint64_t spare_bytes;   /* The first check computes the spare space. */
    bool is_measured;
};

/* Returns KV_NO_SPACE once less than the spare space is free. Otherwise sets *step_bytes to the size of the rows that
 * may be written before the next check; at least one row always may. It blocks, so call it off the loop. */
[[nodiscard]] enum kv_err snapshot_room_check(struct snapshot_room *room, struct disk *d, uint64_t *step_bytes);

struct snapshot_need {
    uint64_t file_bytes;    /* The size of the snapshot's file. */
    uint64_t awaited_bytes; /* Other snapshots that are being received will still write so much. */
    bool has_replica;       /* The group has rows here, or those of an interrupted install, and they will be deleted. */
};

/* Returns the least free space with which the store can receive and install a snapshot. It may need more, because the
 * rows can take more room in the checkpoint than in the file. */
struct store;
uint64_t snapshot_room_needed(const struct store *s, struct snapshot_need need);
#endif
