#ifndef SERVER_STREAM_REFERENCES_H
#define SERVER_STREAM_REFERENCES_H
#include "server/commands/collection/stream_group.h"

/* A group refers to an entry that is pending in it, or that it has not been given yet. A command that removes entries
 * has one of three policies for those references. They are named after their options. */
enum reference_policy { REFERENCES_KEEPREF, REFERENCES_DELREF, REFERENCES_ACKED };
bool references_find_policy(struct kv_slice option, enum reference_policy *out); /* false: it is none of them */

struct references { /* all groups of a stream, until the command ends */
    struct stream_group *groups;
    uint64_t *stored_counts; /* of each group's pending entries */
    size_t count;
    struct stream_id delivered; /* every group has been given the entries up to this one */
};

/* Reads the groups, and calls collection_read_own_writes(). False: the command has ended. */
bool references_open(struct references *r, struct collection *c);
struct stream_group *references_group(const struct references *r, struct kv_slice name); /* NULL: there is none */
bool references_exist(const struct references *r, struct stream_id id);
/* Makes an id pending in no group. */
void references_delete(const struct references *r, struct stream_id id);
/* The same for each entry of the stream in a range. An id whose entry was deleted earlier stays pending. */
void references_delete_range(const struct references *r, struct stream_range range);
/* Saves the groups that have lost pending entries. */
void references_save(const struct references *r);
#endif
