#ifndef SERVER_ZSET_H
#define SERVER_ZSET_H
#include "server/commands/collection/members.h"

/* A sorted set has two rows for each member: one by name (members.h), and one in the score index, whose subkey is the
 * sortable score and then the name. A larger set also has a rank tree (zset_tree.h). Without one, a rank is found by
 * counting from an end. */

/* A number that sorts as the score does; both zeros give the same. */
uint64_t zset_sortable(double score);

/* `old` is the member's present score; NULL: it is new. */
void zset_put(struct collection *c, struct kv_slice name, double score, const double *old);
void zset_remove(struct collection *c, struct member m);

/* Over the score index. */
struct zset_cursor {
    struct element_cursor rows;
    /* private */
    struct members tied; /* long names of one score that share their stored prefix, in order */
    struct element ahead;
    bool has_ahead;
};
void zset_cursor_open(struct zset_cursor *cursor, struct collection *c, bool is_descending, uint64_t expected);
/* These narrow it, before the first zset_next(). The bounds are inclusive. */
void zset_cursor_scores(struct zset_cursor *cursor, uint64_t low, uint64_t high);
/* For one score; it may still yield names outside that share 256 bytes with a bound. NULL: no bound. */
void zset_cursor_names(struct zset_cursor *cursor, uint64_t score, const struct kv_slice *low,
                       const struct kv_slice *high);
bool zset_next(struct zset_cursor *cursor, struct member *out);

/* Whether the two functions below can be used. They cost O(log n). */
bool zset_has_ranks(struct collection *c);
/* The number of members with a lower sortable score. */
uint64_t zset_count_below_score(struct collection *c, uint64_t sortable);
/* The number of members below that score and name, and with `includes_it` also of the member that has both. */
uint64_t zset_count_below_name(struct collection *c, uint64_t sortable, struct kv_slice name, bool includes_it);

/* Members by rank, lowest first; if `is_reverse`, ranks count from the highest and it comes first. */
struct members zset_by_rank(struct collection *c, uint64_t first, uint64_t count, bool is_reverse);

/* An array of names, or of pairs with scores. */
void zset_reply(struct exec *x, struct members m, bool with_scores);
#endif
