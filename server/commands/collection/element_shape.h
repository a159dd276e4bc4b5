#ifndef SERVER_ELEMENT_SHAPE_H
#define SERVER_ELEMENT_SHAPE_H
#include "storage/format/value.h"

/* The byte that follows a collection's prefix in the key of an element row. */
enum element_tag {
    TAG_MEMBER = 'm',   /* members.h */
    TAG_SCORE = 's',    /* zset.h */
    TAG_TREE = 't',     /* zset_node.h */
    TAG_POSITION = 'l', /* list.h */
    TAG_ENTRY = 'e',    /* stream.h */
    TAG_GROUP = 'g',    /* stream_group.h, as are the next and its parts */
    TAG_OF_GROUP = 'G',
    TAG_PIECE = 'p', /* types/pieces.h */
    TAG_RUN = '~'    /* bulk/sorter.h; only staged */
};
enum group_part { PART_CONSUMER = 'c', PART_PENDING = 'p', PART_OWNED = 'o' };

enum { ELEMENT_NAME_SIZE_BYTES = 4 }; /* in front of a shortened name, at the start of the row's value */

/* Whether a row is long enough for everything that the commands of `type` decode from it. `suffix` is its key from the
 * tag on, and `value` is without the checksum. A row with a good checksum can still belong to another type: a read
 * without locks may get it from a later version of the key, and an interrupted restore leaves rows without a head. */
bool element_is_well_formed(enum value_type type, struct kv_slice suffix, struct kv_slice value);

/* A sorted set's rank tree is derived data, which backups leave out. It consists of some element rows, and of the tail
 * of the head: what follows its words. */
enum { HEAD_TAIL_BYTES_MAX = 512 };
bool element_is_derived(struct kv_slice suffix);
struct kv_slice head_tail(const struct value *head);
#endif
