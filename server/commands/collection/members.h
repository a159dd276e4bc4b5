#ifndef SERVER_MEMBERS_H
#define SERVER_MEMBERS_H
#include "server/commands/collection/collection.h"

/* The rows that hashes, sets and sorted sets find by name. The subkey is a 32-bit hash of the name, then the name.
 * A hash therefore serves as the cursor of a scan, and a random one leads to a random member.
 *
 *   type          payload
 *   set           empty, or in a numbered set (element_shape.h) perhaps a u32 sequence number
 *   hash          u32 sequence number of the field, then its value
 *   sorted set    the score, a little-endian double */
enum { MEMBER_SEQUENCE_BYTES = 4, MEMBER_SCORE_BYTES = 8 };

struct member {
    struct kv_slice name, payload;
};
struct members { /* in memory that lasts until the command ends */
    struct member *at;
    size_t count;
};

void member_key(struct collection *c, struct kv_slice name, struct element_key *out);
void member_key_of_tag(struct collection *c, enum element_tag tag, struct kv_slice name, struct element_key *out);
/* `payload` may be NULL. Like all that follow, it does not see the due fields of a hash (field_deadlines.h). */
bool member_get(struct collection *c, struct kv_slice name, struct kv_slice *payload);
/* Adds a member that the set lacks. With `keeps_order`, a small set lists it behind those that it has. */
void member_add_to_set(struct collection *c, const struct element_key *key, struct kv_slice name, bool keeps_order);
/* Deletes the member of a hash or set if it is there. */
bool member_remove(struct collection *c, struct kv_slice name);
/* Sets COLLECTION_FLAG_LARGE where Redis would change the encoding. Call it after counting a member that was put. */
void member_weigh(struct collection *c, struct kv_slice name, struct kv_slice value);

struct kv_slice member_value(struct kv_slice payload); /* of a hash */
double member_score(struct kv_slice payload);          /* of a sorted set */

struct member member_of_element(struct element e); /* of a row with TAG_MEMBER */
struct members members_all(struct collection *c);

/* Looks up the members of one set or sorted set in another. Large ones are stored in the same order, so where both are
 * of about one size it walks the other, which is several times as fast as member_get(). */
struct member_finder {
    struct collection *c;
    bool is_walking, has_ahead;
    struct element ahead;
    struct element_cursor cursor;
};
void member_finder_open(struct member_finder *f, struct collection *c, const struct collection *source);
/* The names must come in the order of members_all() of the source. The payload is valid until the next call. */
bool member_finder_get(struct member_finder *f, struct kv_slice name, struct kv_slice *payload);

/* How many members of sets[0] are in all of the others. It stops reading at `limit`. */
uint64_t members_count_common(struct collection *const *sets, uint32_t count, uint64_t limit);
/* Random members: at most `count` distinct ones, or exactly -count that may repeat. */
struct members members_random(struct collection *c, int64_t count);
/* `m` was empty, or made by this function alone. */
void members_append(struct exec *x, struct members *m, struct member added);
void members_reverse(struct members m);
void members_sort_by_name(struct members m);
/* Sorts the members of a set as Redis lists them, if they are few and all integers. */
void members_sort_integers(struct members m);
/* Sorts few members as a small set lists those that were added without `keeps_order`. */
void members_sort_for_set(struct members m);

/* Commands that differ only in the type. */
void members_reply_count(struct exec *x, struct kv_slice key, enum value_type type);
void members_reply_removed(struct exec *x, const struct kv_slice *a, uint32_t n, enum value_type type);
void members_reply_scan(struct exec *x, const struct kv_slice *a, uint32_t n, enum value_type type);
/* key [count [WITHVALUES | WITHSCORES]], of which a set takes no third argument. */
void members_reply_random(struct exec *x, const struct kv_slice *a, uint32_t n, enum value_type type);
#endif
