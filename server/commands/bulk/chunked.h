#ifndef SERVER_COMMANDS_CHUNKED_H
#define SERVER_COMMANDS_CHUNKED_H
#include "server/commands/bulk/chunks.h"
#include "server/commands/collection/members.h"
#include "server/commands/collection/stream_group.h"

/* What commands do in chunks (chunks.h). A function named chunked_* is the rest of its command, reply included. The
 * structs are parts of a command's state, and begin zeroed. A `next` that returns false has come to the end if
 * chunks_go_on() is still true. */

/* ---- chunked_copy.c ---- */

/* Replaces `to` with the collection and the deadline of `from`. It does not reply. False: the command has ended. */
bool chunked_copy(struct exec *x, struct kv_slice from, struct kv_slice to);
void chunked_list_remove(struct collection *list, struct kv_slice key, struct kv_slice value, uint64_t count_max,
                         bool is_backward);
void chunked_list_insert(struct collection *list, struct kv_slice key, struct kv_slice pivot, bool is_after,
                         struct kv_slice value);

/* ---- chunked_zset.c ---- */

struct zset_walk { /* members by score and name */
    struct chunk_reader *reader;
    struct kv_buf *tied, *order; /* long names that the score index does not order (zset.c) */
    bool is_descending;
};
void zset_walk_open(struct zset_walk *w, struct collection *c, uint64_t low, uint64_t high, bool is_descending);
bool zset_walk_next(struct exec *x, struct zset_walk *w, struct member *out);

struct zset_selection {
    uint64_t low, high;                                          /* sortable and inclusive */
    bool (*has_name)(const void *context, struct kv_slice name); /* may be NULL */
    const void *context;
    uint64_t skipped, count_max; /* of the members that pass both tests */
    bool is_descending;
};
void chunked_zset_store(struct collection *source, struct kv_slice target_key, struct zset_selection s);
void chunked_zset_remove(struct collection *c, struct kv_slice key, struct zset_selection s);

/* ---- merge.c ---- */

struct merge { /* of readers that are each in order */
    int (*compare)(const struct element *a, const struct element *b);
    struct chunk_reader **readers; /* a heap, then those whose next row has not been seen yet */
    uint32_t heap_count, count;
};
/* Equal rows come in the order in which their readers were added. */
bool merge_init(struct exec *x, struct merge *m, uint32_t readers_max);
void merge_add(struct merge *m, struct chunk_reader *r);
bool merge_next(struct exec *x, struct merge *m, struct element *out);

struct merged_member {
    struct kv_slice name;
    struct member_source {
        uint32_t source;
        struct kv_slice payload;
    } * at; /* the sources that have it, in their order */
    uint32_t count;
};
/* The members of sets and sorted sets. It is the command's state. Only the first run opens and adds the sources. */
struct member_merge;
struct member_merge *member_merge_begin(struct exec *x, uint32_t source_count, void *context);
void member_merge_add(struct member_merge *m, struct collection *c);
struct member_merge *member_merge_resume(struct exec *x); /* NULL: no earlier run has begun one */
void *member_merge_context(const struct member_merge *m);
struct zset_builder *member_merge_builder(struct member_merge *m); /* room for one in the same state */
bool member_merge_next(struct exec *x, struct member_merge *m, struct merged_member *out);

/* ---- sorter.c ---- */

struct sort_record { /* ordered by key, tie and name */
    uint64_t key, tie;
    double score;
    struct kv_slice name;
};
/* A merge sort. Its runs are rows with TAG_RUN, staged with the target. */
struct sorter {
    struct kv_buf *records; /* that are in no run yet */
    size_t run_bytes;       /* what their rows will take */
    uint32_t run_count;
    uint8_t number; /* set by a command that has several */
    struct merge merge;
};
void sorter_add(struct sorter *s, struct collection *target, struct sort_record record, bool is_descending);
bool sorter_next(struct sorter *s, struct collection *target, struct sort_record *out); /* after the last was added */
void sorter_end(const struct sorter *s, struct collection *target);                     /* in every run */

/* ---- zset_builder.c ---- */

/* Writes a sorted set. The members come in the order of one of its two indexes, and it sorts the rows of the other:
 * rows in random order would make every checkpoint rewrite most pages of that index. */
struct zset_builder {
    struct sorter sorter;
    bool is_by_score; /* else they come by name, as from a member_merge */
};
void zset_builder_add(struct zset_builder *b, struct collection *target, struct kv_slice name, double score);
void zset_builder_end(struct zset_builder *b, struct collection *target); /* in every run */

/* ---- group_rewrite.c ---- */

struct group_change {
    enum { GROUP_DELIVER_NEW, GROUP_DELIVER_AGAIN, GROUP_DELETE_CONSUMER } kind;
    struct kv_slice consumer;
    struct stream_id after; /* GROUP_DELIVER_AGAIN */
    uint64_t count_max;
    bool skips_ack;
    bool is_first; /* the reply has no entry yet */
};

/* Copies the consumers and pending entries of a group to the stream's next group number, with a change. Entries that it
 * delivers are appended to the reply, as many as chunks.reply_bytes_max allows. */
struct group_rewrite {
    bool is_changed;
    uint64_t delivered;
    /* Private. */
    struct stream_group group;
    struct chunk_reader *entries, *consumers, *pendings;
    struct stream_id next_id; /* of `entries`, unless it has passed the highest */
    bool is_past_highest;
    struct stream_consumer **table;
    size_t table_size, saved;
    bool has_consumers, is_new_consumer, has_stopped;
};
bool group_rewrite_run(struct group_rewrite *r, const struct stream_group *old, const struct group_change *change);
/* In the last run, after group_rewrite_run() has returned true. */
void group_rewrite_commit(struct group_rewrite *r, const struct stream_group *old);
#endif
