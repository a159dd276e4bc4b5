#ifndef SERVER_QUARANTINE_VOIDS_H
#define SERVER_QUARANTINE_VOIDS_H
#include "storage/disk/disk.h"

/* The committed entries that an administrator voids, as one node has them in the file `voided`. It takes two rounds:
 *
 *   promised   this node has not applied the entry, and will never execute it
 *   voided     every member has promised, so the entry is applied as a refusal
 *
 * A promise is never taken back. If another member has executed the entry, the replica here ends by a snapshot instead.
 * A record binds every replica of the group that the node has or gets, and is needed until a checkpoint covers it. */
enum { VOIDS_MAX = 1024 };
enum void_state { VOID_NONE, VOID_PROMISED, VOID_VOIDED };

struct void_record {
    uint32_t group;
    enum void_state state;
    uint64_t index;
};

struct voids {
    uint32_t count;
    struct void_record at[VOIDS_MAX];
};

/* Blocking. No file means no record. KV_CORRUPT, and the errors of the disk. */
enum kv_err voids_read(struct voids *v, struct disk *disk);
enum kv_err voids_write(const struct voids *v, struct disk *disk); /* blocking and durable */

enum void_state voids_state(const struct voids *v, uint32_t group, uint64_t index);
bool voids_have_any(const struct voids *v, uint32_t group, uint64_t first, uint64_t last);
/* Adds the record, or raises its state. False: there are VOIDS_MAX already. */
bool voids_raise(struct voids *v, struct void_record record);
#endif
