#ifndef SERVER_COMMANDS_TRANSITIONS_H
#define SERVER_COMMANDS_TRANSITIONS_H
#include "storage/format/command.h"

/* What entries make of a descriptor, as pure functions (R7). Replicas apply them, and kvlog replays them. The results
 * borrow their list of labels from `now` or from the entry. Errors are KV_CONDITION and KV_BAD_ARGUMENT, with `why`. */

/* False: a DESCRIBE does not follow from `now`, as one of before a split, and does nothing. */
bool transition_describe(const struct descriptor *now, const struct command *c, struct descriptor *next);
/* The left side keeps the id, the log and the learners. The right side begins with the voters, by the same ids, and
 * finds out by itself which of them are not there. */
enum kv_err transition_split(const struct descriptor *now, const struct command *c, struct descriptor *left,
                             struct descriptor *right, const char **why);
/* RECLAIM (reshape/recheck.h) is a split that leaves the left side's range epoch as it is, and names that of the right
 * side. With 0 that side has no replicas. At the first key the whole gets that epoch, and the right side's id is 0. */
enum kv_err transition_reclaim(const struct descriptor *now, const struct command *c, struct descriptor *left,
                               struct descriptor *right, const char **why);

/* What a merge is: its id, from partition 0; who is to absorb, as of which range epoch; and the right side's. */
struct merge_name {
    uint64_t id;
    uint32_t left, epoch, right_epoch;
};
/* A repeat of either leaves `next` equal to `now`. The caller of the first notes index and time in a new freeze. */
enum kv_err transition_freeze(const struct descriptor *now, const struct command *c, struct descriptor *next,
                              const char **why);
enum kv_err transition_unfreeze(const struct descriptor *now, const struct command *c, struct descriptor *next,
                                const char **why);

bool merge_has_same_nodes(const struct descriptor *a, const struct descriptor *b); /* voters alone, of the same nodes */
/* `right`: the side that the entry names, as it was frozen. KV_CONFLICT: it has taken effect before. */
enum kv_err transition_absorb(const struct descriptor *now, const struct command *c, uint64_t index,
                              struct descriptor *right, struct descriptor *next, const char **why);
enum merge_outcome { MERGE_VOIDED, MERGE_DONE };
enum kv_err transition_void(const struct descriptor *now, const struct command *c, struct merge_name *merge,
                            struct descriptor *next, enum merge_outcome *outcome, const char **why);
#endif
