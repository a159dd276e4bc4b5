#ifndef SERVER_ELEMENT_SHAPE_H
#define SERVER_ELEMENT_SHAPE_H
#include "storage/format/value.h"

/* The byte that follows a collection's prefix in the key of an element row. */
enum element_tag {
    TAG_MEMBER = 'm', /* members.h */
    TAG_DUE = 'd',    /* field_deadlines.h, as is the next */
    TAG_DEADLINE = 'f',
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

bool element_is_block(struct kv_slice suffix); /* of a stream's entries */

/* ---- heads ---- */

struct stream_id {
    uint64_t ms, sequence;
};

/* Stored as little-endian 64-bit words, as many as the type uses. */
union collection_head {
    uint64_t words[10];
    struct {
        uint64_t count;
        union {
            struct {
                uint64_t next_sequence; /* hash: numbers the fields in the order they were added */
                /* The rest is stored only while some fields have deadlines: their number, and the latest. */
                uint64_t timed_count, last_ms;
                struct value_trailer trailer;
            };
            uint64_t first; /* list: the position of the first element */
            struct {
                uint64_t low, high; /* sorted set: no sortable score lies outside, so seeks skip deleted rows */
            };
            struct {
                struct stream_id last_id, first_id, max_deleted_id;
                uint64_t entries_added, group_count, next_group;
            };
        };
    };
};

/* In the flags of a set: it has had a member that is no integer while it was small. Its head and its pack then have the
 * form of a hash's, whose values are empty, so that its members are numbered in the order of their arrival. */
enum { COLLECTION_FLAG_NUMBERED = 1 };
/* Returns the type whose form of head and pack a collection has. */
static inline enum value_type head_form(enum value_type type, uint8_t flags)
{
    return type == VALUE_SET && (flags & COLLECTION_FLAG_NUMBERED) != 0 ? VALUE_HASH : type;
}

/* `type` is the head's form. Returns the size of what it wrote. */
size_t head_words_put(enum value_type type, const union collection_head *words, uint8_t *to);
/* Of a head that is no pack. Words that it lacks are 0. */
union collection_head head_words_get(const struct value *head);

/* In the flags of a hash, set, list or sorted set: the payload is a pack (pack.h) instead of words. In those of a
 * stream: it may have blocks (stream.h). */
enum { COLLECTION_FLAG_PACKED = 8 };
static inline bool head_is_pack(const struct value *head)
{
    return (head->flags & COLLECTION_FLAG_PACKED) != 0 && head->type >= VALUE_LIST && head->type <= VALUE_HASH;
}

/* The bytes of elements that a key's row holds itself, as a pack or an open block. */
size_t head_packed_bytes(const struct value *head);

/* Whether the key may have element rows that its head shows. */
static inline bool head_has_rows(const struct value *head)
{
    return value_may_have_elements(head) && !head_is_pack(head);
}

/* A sorted set's rank tree is derived data, which backups leave out. It consists of some element rows, and of the tail
 * of the head: what follows its words. The tail of a stream is its open block. */
enum { HEAD_TAIL_BYTES_MAX = 512 }; /* of a sorted set */
bool element_is_derived(struct kv_slice suffix);
struct kv_slice head_tail(const struct value *head);
#endif
