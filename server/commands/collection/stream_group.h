#ifndef SERVER_STREAM_GROUP_H
#define SERVER_STREAM_GROUP_H
#include "server/commands/collection/stream.h"

/* The rows of consumer groups. Groups and consumers are numbered, so that a subkey has at most one name and a group's
 * rows form one range. Payloads are little-endian 64-bit words, in the order of the structs below.
 *
 *   tag   subkey                            row
 *   g     name                              group
 *   G     group, 'c', name                  consumer
 *   G     group, 'p', id                    pending entry; its consumer's name follows the words
 *   G     group, 'o', consumer, id          empty: the index of a consumer's pending entries
 *
 * A pending entry that XNACK has released has no consumer. Its time of delivery is STREAM_NEVER, its consumer's name is
 * empty, and its row of the index has the consumer number of `stream_nobody`.
 *
 * A command that changes pending entries must call collection_read_own_writes(), and stream_group_save() at the end. */
enum { STREAM_READ_UNKNOWN = -1 };
enum { STREAM_SEEN_STEP_MS = 5000 }; /* a consumer that gets nothing is noted this often, since that is a write */
#define STREAM_NEVER UINT64_MAX

struct stream_group {
    struct collection *c;
    struct kv_slice name;
    uint64_t number;
    struct stream_id last_id; /* delivered */
    int64_t entries_read;     /* up to last_id, since the stream began; or STREAM_READ_UNKNOWN */
    uint64_t pending_count, consumer_count, next_consumer;
};

struct stream_consumer {
    struct kv_slice name;
    uint64_t number, seen_ms, pending_count;
    uint64_t active_ms; /* when it last got a pending entry, or STREAM_NEVER. A row without this word means seen_ms */
};

struct stream_pending {
    struct stream_id id;
    uint64_t delivered_ms, deliveries;
    struct kv_slice consumer;
};

extern const struct stream_consumer stream_nobody; /* for stream_pendings_open(): the released entries */
static inline bool stream_pending_is_released(const struct stream_pending *p)
{
    return p->delivered_ms == STREAM_NEVER;
}
static inline bool stream_pending_belongs_to(const struct stream_pending *p, struct kv_slice consumer)
{
    return !stream_pending_is_released(p) && kv_slice_eq(p->consumer, consumer);
}
/* Counts one more delivery. The count stops at the highest, which is how XNACK marks a fatal failure. */
static inline uint64_t stream_count_delivery(const struct exec *x, uint64_t deliveries)
{
    return deliveries + (deliveries != INT64_MAX || !entry_has(x, ENTRY_REDIS_8_OPTIONS));
}

bool stream_group_get(struct collection *c, struct kv_slice name, struct stream_group *out);
/* Refuses with NOGROUP; `suffix` ends the text. */
bool stream_group_open(struct collection *c, struct kv_slice key, struct kv_slice name, const char *suffix,
                       struct stream_group *out);
bool stream_group_refuse_missing(struct exec *x, struct kv_slice key, struct kv_slice name); /* of XGROUP and XINFO */
void stream_group_save(const struct stream_group *g);
void stream_group_delete(const struct stream_group *g);
void stream_group_delete_parts(const struct stream_group *g); /* its consumers and pending entries */
uint64_t stream_group_part_rows(struct kv_slice payload);     /* how many rows those are, by the row of a group */
void stream_groups_open(struct element_cursor *cursor, struct collection *c);
bool stream_groups_next(struct element_cursor *cursor, struct stream_group *out);

/* Moves last_id to an entry that is being delivered. */
void stream_group_advance(struct stream_group *g, struct stream_id id);
/* How many entries it has not been given yet. False: that is not known. */
bool stream_group_lag(const struct stream_group *g, int64_t *out);

bool stream_consumer_get(const struct stream_group *g, struct kv_slice name, struct stream_consumer *out);
/* Creates the consumer if need be, and notes that it was seen now, and perhaps active. */
void stream_consumer_touch(struct stream_group *g, struct kv_slice name, bool is_active);
void stream_consumer_seen(struct stream_group *g, struct kv_slice name, uint64_t seen_ms); /* both, at that time */
/* The consumer asked and got nothing. True: it was touched, being new or not seen for STREAM_SEEN_STEP_MS. */
bool stream_consumer_attempt(struct stream_group *g, struct kv_slice name);
void stream_consumer_save(const struct stream_group *g, const struct stream_consumer *consumer);
void stream_consumer_of_element(struct element e, struct stream_consumer *out);
void stream_consumer_delete(struct stream_group *g, const struct stream_consumer *consumer);
void stream_consumers_open(struct element_cursor *cursor, const struct stream_group *g);
bool stream_consumers_next(struct element_cursor *cursor, struct stream_consumer *out);

bool stream_pending_get(const struct stream_group *g, struct stream_id id, struct stream_pending *out);
/* Makes the entry pending for p->consumer, which exists. `old`: as it is pending now; NULL: it is not. */
void stream_pending_put(struct stream_group *g, const struct stream_pending *p, const struct stream_pending *old);
/* The same for an entry that is not pending, without reading. The caller saves the consumer, which is NULL for a
 * released entry. */
void stream_pending_add(struct stream_group *g, const struct stream_pending *p, struct stream_consumer *consumer);
void stream_pending_of_element(struct element e, struct stream_pending *out);
void stream_pending_delete(struct stream_group *g, const struct stream_pending *p);
/* Deletes pending entries that ascend, and between which no other entry is pending. It may reorder `run`. */
void stream_pendings_delete(struct stream_group *g, struct stream_pending *run, size_t count);
constexpr size_t STREAM_SINGLE_DELETES_MAX = 16; /* More entries are deleted as a range. */

struct pending_cursor {
    struct element_cursor rows;
    const struct stream_group *group;
    bool is_of_consumer;
};
/* Over the pending entries of one consumer, or of all if that is NULL. */
void stream_pendings_open(struct pending_cursor *cursor, const struct stream_group *g,
                          const struct stream_consumer *consumer, struct stream_range range, uint64_t expected);
bool stream_pendings_next(struct pending_cursor *cursor, struct stream_pending *out);
bool stream_pending_end(const struct stream_group *g, bool is_last, struct stream_id *out);

static inline int64_t stream_idle_ms(const struct exec *x, uint64_t since_ms)
{
    return exec_now(x) > since_ms ? (int64_t)(exec_now(x) - since_ms) : 0;
}
#endif
